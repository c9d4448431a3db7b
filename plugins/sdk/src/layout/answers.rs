//! The answers layout.

use super::LAYOUT_VERSION;
use super::reader::{LayoutError, Reader, len_u32, put_nullable};

/// Writes answers.
pub(crate) struct AnswerWriter {
    bytes: Vec<u8>,
    count: usize,
}

impl AnswerWriter {
    pub(crate) fn new() -> Self {
        Self { bytes: vec![LAYOUT_VERSION, 0, 0, 0, 0, 0, 0, 0], count: 0 }
    }

    /// Appends an answer. `None` is written as null.
    pub(crate) fn put(&mut self, answer: Option<&[u8]>) {
        put_nullable(&mut self.bytes, answer);
        self.count += 1;
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.bytes[4..8].copy_from_slice(&len_u32(self.count).to_le_bytes());
        self.bytes
    }
}

/// Reads answers, for tests.
pub(crate) fn decode_answers(bytes: &[u8]) -> Result<Vec<Option<Vec<u8>>>, LayoutError> {
    let mut reader = Reader::open(bytes)?;
    reader.array::<3>()?;
    let count = reader.u32()?;
    let mut answers = Vec::new();
    for _ in 0..count {
        answers.push(reader.nullable()?.map(<[u8]>::to_vec));
    }
    reader.close()?;
    Ok(answers)
}
