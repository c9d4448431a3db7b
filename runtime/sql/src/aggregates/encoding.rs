//! The integers in accumulators, and the errors of operations on accumulators.

use levada_extension::ModuleCallError;
use levada_model::varint;

use crate::limits::SQL_VALUE_BYTES_MAX;

/// Why an accumulator cannot be read or changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateError {
    Damaged,
    /// A subtracted value is not there. The record that added it has failed.
    NotAdded,
    TooManyBytes,
    /// The accumulator has too many bytes of values that a call with entries would not keep in it.
    TooManyBytesWithoutEntries,
    /// A call without entries has got an accumulator with a set.
    NeedsEntries,
}

impl StateError {
    /// `subject` is a call, or a group.
    pub(crate) fn of(self, subject: &str) -> ModuleCallError {
        match self {
            Self::Damaged => {
                failed(format!("the accumulator of {subject} is damaged or of another query: reset the query"))
            }
            Self::NotAdded => failed(format!("{subject} cannot subtract an old row, because that row was never added")),
            Self::TooManyBytes => too_large(&format!(
                "{subject} would keep more than {SQL_VALUE_BYTES_MAX} bytes: use smaller groups, windows or values"
            )),
            Self::TooManyBytesWithoutEntries => too_large(&format!(
                "{subject} would keep more than {SQL_VALUE_BYTES_MAX} bytes: replace a sliding window by a hopping one, or \
                 use smaller groups; after an upgrade, the limit stays for older hopping \
                 windows until a reset"
            )),
            Self::NeedsEntries => {
                failed(format!("{subject} has values outside its accumulator, which this call lacks: reset the query"))
            }
        }
    }
}

pub(super) fn failed(reason: String) -> ModuleCallError {
    ModuleCallError::Failed { reason }
}

pub(crate) fn too_large(detail: &str) -> ModuleCallError {
    ModuleCallError::BeyondSqlLimit { reason: detail.to_owned() }
}

/// Writes seven bits a byte, the lowest first.
#[inline]
pub(crate) fn put(out: &mut Vec<u8>, number: impl Into<u128>) {
    let mut rest: u128 = number.into();
    if let Ok(short) = u64::try_from(rest) {
        return varint::put(out, short);
    }
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Writes 0, -1, 1, -2 as 0, 1, 2, 3.
#[inline]
pub(super) fn put_signed(out: &mut Vec<u8>, number: i128) {
    if let Ok(short) = i64::try_from(number) {
        return varint::put_signed(out, short);
    }
    put(out, ((number << 1) ^ (number >> 127)).cast_unsigned());
}

/// Writes bytes after their length.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The rest of an accumulator.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    #[inline(always)]
    pub(crate) fn number(&mut self) -> Result<u64, StateError> {
        let mut length = 0;
        let number = varint::read(self.0, &mut length).map_err(|_| StateError::Damaged)?;
        self.0 = &self.0[length..];
        Ok(number)
    }

    #[inline(always)]
    pub(super) fn signed(&mut self) -> Result<i128, StateError> {
        if let Ok(number) = self.number() {
            return Ok(varint::signed(number).into());
        }
        let number = self.wide_number()?;
        Ok((number >> 1).cast_signed() ^ -(number & 1).cast_signed())
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], StateError> {
        let length = usize::try_from(self.number()?).map_err(|_| StateError::Damaged)?;
        self.0.split_off(..length).ok_or(StateError::Damaged)
    }

    /// Reads a varint of at most 18 bytes, which hold 126 bits.
    #[cold]
    fn wide_number(&mut self) -> Result<u128, StateError> {
        let mut number = 0;
        for (index, byte) in self.0.iter().take(18).enumerate() {
            number |= u128::from(byte & 0x7f) << (7 * index);
            if *byte < 0x80 {
                self.0 = &self.0[index + 1..];
                return Ok(number);
            }
        }
        Err(StateError::Damaged)
    }
}
