//! Reads the numbers and lengths of a record, which are zig-zag varints.

use std::ops::Range;

use levada_model::varint::{self, VarintError};

/// Reads numbers from `bytes`; every error names the one that could not be read.
pub(super) struct Cursor<'a> {
    bytes: &'a [u8],
    position: usize,
}

/// The steps are inlined: the call of one costs more than its work.
impl<'a> Cursor<'a> {
    pub(super) fn new(bytes: &'a [u8], position: usize) -> Self {
        Self { bytes, position }
    }

    pub(super) fn position(&self) -> usize {
        self.position
    }

    #[inline(always)]
    pub(super) fn byte(&mut self, what: &str) -> Result<u8, String> {
        let byte = *self.bytes.get(self.position).ok_or_else(|| explain(VarintError::Incomplete, what))?;
        self.position += 1;
        Ok(byte)
    }

    #[inline(always)]
    pub(super) fn varint_i32(&mut self, what: &str) -> Result<i32, String> {
        i32::try_from(self.varint_i64(what)?).map_err(|_| explain(VarintError::TooWide, what))
    }

    #[inline(always)]
    pub(super) fn varint_i64(&mut self, what: &str) -> Result<i64, String> {
        varint::read(self.bytes, &mut self.position).map(varint::signed).map_err(|error| explain(error, what))
    }

    /// Reads a length and steps over that many bytes, which must end at or before `end`; -1 means null.
    #[inline(always)]
    pub(super) fn length(&mut self, what: &str, end: usize) -> Result<Option<Range<usize>>, String> {
        let length = self.varint_i32(what)?;
        if length == -1 {
            return Ok(None);
        }
        let start = self.position;
        let left = end - start;
        let length = usize::try_from(length).ok().filter(|length| *length <= left);
        let length = length.ok_or_else(|| explain_length(what, left))?;
        self.position += length;
        Ok(Some(start..self.position))
    }
}

#[cold]
fn explain_length(what: &str, left: usize) -> String {
    format!("its {what} does not fit the {left} bytes that are left")
}

#[cold]
fn explain(error: VarintError, what: &str) -> String {
    match error {
        VarintError::Incomplete => format!("it ends in its {what}"),
        VarintError::TooWide => format!("its {what} is out of range"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_that_are_too_wide_or_cut_off_are_refused() {
        let mut above_i32 = Vec::new();
        varint::put_signed(&mut above_i32, i64::from(i32::MAX) + 1);
        assert!(Cursor::new(&above_i32, 0).varint_i32("number").is_err());
        assert!(Cursor::new(&[0xff; 11], 0).varint_i64("number").is_err());
        assert!(Cursor::new(&[0x80], 0).varint_i32("number").is_err());
    }
}
