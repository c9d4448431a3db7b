//! Cuts the server's bytes into messages, in bounded memory and without I/O.
//!
//! A row can have 1 GB. Its large values never reach a record, so they are dropped while they arrive, and a mark takes
//! their place.

use bytes::{Buf, Bytes, BytesMut};
use levada_model::limits::MIRROR_ROW_BYTES_MAX;

use crate::PostgresError;

/// Largest message that is kept whole, and largest value in a longer one. The text of `bytea` and the escapes of `COPY`
/// can be twice as long as the value's JSON.
pub(crate) const MESSAGE_BYTES_MAX: usize = 2 * MIRROR_ROW_BYTES_MAX;
/// The mark of a dropped value in a line of `COPY`. PostgreSQL does not write this escape.
pub(crate) const DROPPED_FIELD: &[u8] = b"\\L";
/// The mark of a dropped value in a tuple of `pgoutput`.
pub(crate) const DROPPED_CELL: u8 = b'L';
/// The header of `XLogData`, the type of the change, and its table.
const CHANGE_HEADER_BYTES: usize = 25 + 1 + 4;
const READ_BYTES: usize = 128 << 10;

/// The received bytes that are no complete message yet.
pub struct Frames {
    input: BytesMut,
    message_bytes_max: usize,
    /// What `CopyData` contains, by the last response that has started a copy.
    form: Option<Form>,
    long_row: Option<LongRow>,
}

/// The state of the reader of a long row.
#[derive(Clone, Copy)]
enum Form {
    /// A line of `COPY`. The start of the current field, or none while that field is dropped.
    Line(Option<usize>),
    /// A change of `pgoutput`, with its current part and the number of bytes that this part still lacks.
    Change(ChangePart, usize),
}

#[derive(Clone, Copy, PartialEq)]
enum ChangePart {
    Header,
    TupleHeader,
    CellKind,
    CellLength,
    Value,
    DroppedValue,
}

struct LongRow {
    form: Form,
    missing_bytes: usize,
    kept: Vec<u8>,
    value_bytes_max: usize,
    /// A change can have an old and a new tuple.
    tuple_start: usize,
    missing_cells: u16,
}

impl Frames {
    /// Creates a reader with a size limit for messages. Only tests use another limit than connections do.
    pub fn new(message_bytes_max: usize) -> Self {
        Self { input: BytesMut::new(), message_bytes_max, form: None, long_row: None }
    }

    /// Where to append the next bytes. It has free space.
    pub fn input(&mut self) -> &mut BytesMut {
        if self.input.capacity() - self.input.len() < READ_BYTES / 8 {
            self.input.reserve(READ_BYTES);
        }
        &mut self.input
    }

    /// The type and the body of the next message, if it is complete.
    ///
    /// # Errors
    /// For an impossible length, and for a message above the limit that is no row.
    pub fn take(&mut self) -> Result<Option<(u8, Bytes)>, PostgresError> {
        if self.long_row.is_none() {
            let Some(&[tag, ref length @ ..]) = self.input.first_chunk::<5>() else { return Ok(None) };
            let length = usize::try_from(i32::from_be_bytes(*length)).ok().and_then(|length| length.checked_sub(4));
            let length = length.ok_or_else(|| PostgresError::protocol("a message has an impossible length"))?;
            if length <= self.message_bytes_max {
                return Ok(self.take_whole(tag, length));
            }
            let (b'd', Some(form)) = (tag, self.form) else { return Err(too_long()) };
            self.input.advance(5);
            self.long_row = Some(LongRow {
                form,
                missing_bytes: length,
                kept: Vec::new(),
                value_bytes_max: self.message_bytes_max,
                tuple_start: 0,
                missing_cells: 0,
            });
        }
        if let Some(row) = &mut self.long_row {
            let length = row.missing_bytes.min(self.input.len());
            row.add(&self.input[..length])?;
            row.missing_bytes -= length;
            self.input.advance(length);
        }
        let complete = self.long_row.take_if(|row| row.missing_bytes == 0);
        Ok(complete.map(|row| (b'd', row.kept.into())))
    }

    fn take_whole(&mut self, tag: u8, length: usize) -> Option<(u8, Bytes)> {
        if self.input.len() < 5 + length {
            return None;
        }
        match tag {
            b'H' => self.form = Some(Form::Line(Some(0))),
            b'W' => self.form = Some(Form::Change(ChangePart::Header, CHANGE_HEADER_BYTES)),
            _ => (),
        }
        self.input.advance(5);
        Some((tag, self.input.split_to(length).freeze()))
    }
}

impl LongRow {
    fn add(&mut self, bytes: &[u8]) -> Result<(), PostgresError> {
        self.form = match self.form {
            Form::Line(start) => Form::Line(self.add_to_line(start, bytes)),
            Form::Change(part, missing) => self.add_to_change(part, missing, bytes)?,
        };
        // With its at most 1,600 columns, a real row stays below this.
        if self.kept.len() > 8 * self.value_bytes_max { Err(too_long()) } else { Ok(()) }
    }

    /// Whether to keep a value of this size, which starts at this place. After much data, only small ones such as keys
    /// are kept.
    fn keeps(&self, start: usize, bytes: usize) -> bool {
        let is_full = start - self.tuple_start > self.value_bytes_max;
        bytes <= if is_full { self.value_bytes_max / 2048 } else { self.value_bytes_max }
    }

    fn add_to_line(&mut self, mut start: Option<usize>, mut bytes: &[u8]) -> Option<usize> {
        loop {
            let end = memchr::memchr(b'\t', bytes);
            if let Some(field_start) = start {
                self.kept.extend_from_slice(&bytes[..end.unwrap_or(bytes.len())]);
                if !self.keeps(field_start, self.kept.len() - field_start) && self.kept[field_start..] != *b"\\N" {
                    self.kept.truncate(field_start);
                    self.kept.extend_from_slice(DROPPED_FIELD);
                    start = None;
                }
            }
            let Some(end) = end else { return start };
            self.kept.push(b'\t');
            start = Some(self.kept.len());
            bytes = &bytes[end + 1..];
        }
    }

    fn add_to_change(
        &mut self,
        mut part: ChangePart,
        mut missing: usize,
        mut bytes: &[u8],
    ) -> Result<Form, PostgresError> {
        loop {
            let (taken, rest) = bytes.split_at(missing.min(bytes.len()));
            if part != ChangePart::DroppedValue {
                self.kept.extend_from_slice(taken);
            }
            if taken.len() < missing {
                return Ok(Form::Change(part, missing - taken.len()));
            }
            bytes = rest;
            (part, missing) = self.part_after(part)?;
        }
    }

    /// The part that follows a complete one, and its length.
    fn part_after(&mut self, part: ChangePart) -> Result<(ChangePart, usize), PostgresError> {
        match (part, &self.kept[..]) {
            (ChangePart::Header, [b'w', .., b'I' | b'U' | b'D', _, _, _, _]) => (),
            (ChangePart::Header, _) => return Err(too_long()),
            (ChangePart::TupleHeader, &[.., high, low]) => {
                self.missing_cells = u16::from_be_bytes([high, low]);
                self.tuple_start = self.kept.len();
            }
            (ChangePart::CellKind, [.., b't']) => return Ok((ChangePart::CellLength, 4)),
            (ChangePart::CellLength, &[.., a, b, c, d]) => {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if self.keeps(self.kept.len(), length) {
                    return Ok((ChangePart::Value, length));
                }
                self.kept.truncate(self.kept.len() - 5);
                self.kept.push(DROPPED_CELL);
                return Ok((ChangePart::DroppedValue, length));
            }
            _ => self.missing_cells -= 1,
        }
        Ok(if self.missing_cells == 0 { (ChangePart::TupleHeader, 3) } else { (ChangePart::CellKind, 1) })
    }
}

fn too_long() -> PostgresError {
    PostgresError::protocol("a message is too long")
}
