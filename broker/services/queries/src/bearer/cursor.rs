//! The cursor that the bearer of a ticket gets: the query's own cursor with numbers of a fixed width, encrypted. So
//! neither its text nor its length says how many records others have written.

use bytes::Buf;
use levada_access::QuerySecret;
use levada_engine::random;
use levada_model::limits::CURSOR_CHARS_MAX;
use levada_model::{Offset, PartitionIndex};

use crate::query::{Cursor, StreamPosition};

/// The partition number that marks the start of the next stream.
const NEXT_STREAM: u32 = u32::MAX;

/// Encrypts the cursors of one viewer.
pub(super) struct BearerCursors {
    /// The last position of the query, as its own cursor.
    pub(super) position: Option<String>,
    /// Counts from a random start. Equal positions get different texts, so a bearer does not see whether others have
    /// written.
    nonce: u128,
}

impl BearerCursors {
    pub(super) fn new() -> Self {
        Self { position: None, nonce: u128::from_le_bytes(random()) }
    }

    /// Encrypts the query's cursor. Returns `None` if there is none, or if it would be too long for a request.
    pub(super) fn seal(&mut self, secret: &QuerySecret) -> Option<String> {
        let mut bytes = Vec::new();
        for StreamPosition { topic, offsets } in Cursor::parse(self.position.as_ref()?)?.0 {
            if !bytes.is_empty() {
                bytes.extend(NEXT_STREAM.to_be_bytes());
            }
            bytes.extend(topic.to_be_bytes());
            for (partition, next) in offsets {
                bytes.extend(partition.0.to_be_bytes());
                bytes.extend(next.0.to_be_bytes());
            }
        }
        self.nonce = self.nonce.wrapping_add(1);
        let [nonce @ .., _, _, _, _] = self.nonce.to_le_bytes();
        let text = secret.seal_cursor(bytes, nonce);
        (text.len() <= CURSOR_CHARS_MAX).then_some(text)
    }
}

/// The query's own cursor; none if the text was not sealed with this secret.
pub(super) fn open(secret: &QuerySecret, text: &str) -> Option<String> {
    if text.len() > CURSOR_CHARS_MAX {
        return None;
    }
    let bytes = secret.open_cursor(text)?;
    let mut rest = &bytes[..];
    let mut streams = Vec::new();
    while let Ok(topic) = rest.try_get_u128() {
        let mut offsets = Vec::new();
        while let Ok(partition) = rest.try_get_u32()
            && partition != NEXT_STREAM
        {
            offsets.push((PartitionIndex(partition), Offset(rest.try_get_u64().ok()?)));
        }
        streams.push(StreamPosition { topic, offsets });
    }
    Some(Cursor(streams).to_string())
}
