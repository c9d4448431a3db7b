//! The cursor that the holder of a ticket gets: the query's own cursor with numbers of a fixed width, encrypted. So neither its text
//! nor its length says how many records others have written.

use std::fmt::Write;

use levada_access::QuerySecret;
use levada_engine::random;
use levada_model::limits::CURSOR_CHARS_MAX;

/// Encrypts the cursors of one viewer.
pub(super) struct HolderCursors {
    /// The last position of the query, as its own cursor.
    pub(super) position: Option<String>,
    /// Counts from a random start. Equal positions get different texts, so a holder does not see whether others have written.
    nonce: u128,
}

impl HolderCursors {
    pub(super) fn new() -> Self {
        Self { position: None, nonce: u128::from_le_bytes(random()) }
    }

    /// None if the query has no cursor, or if it would be too long for a request.
    pub(super) fn seal(&mut self, secret: &QuerySecret) -> Option<String> {
        let mut parts = self.position.as_ref()?.split('.');
        let mut bytes = u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes().to_vec();
        for part in parts {
            let (partition, next) = part.split_once('-')?;
            bytes.extend(partition.parse::<u32>().ok()?.to_be_bytes());
            bytes.extend(next.parse::<u64>().ok()?.to_be_bytes());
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
    let (topic, positions) = bytes.split_first_chunk()?;
    let mut cursor = format!("{:032x}", u128::from_be_bytes(*topic));
    for &[a, b, c, d, next @ ..] in positions.as_chunks::<12>().0 {
        write!(cursor, ".{}-{}", u32::from_be_bytes([a, b, c, d]), u64::from_be_bytes(next))
            .expect("a string takes any text");
    }
    Some(cursor)
}
