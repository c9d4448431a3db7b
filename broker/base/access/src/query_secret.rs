//! The keys that hide from a ticket's bearer what the lines of a query would say about other rows.
//!
//! All nodes derive them from the key of tickets and from the query, so they are the same for each ticket with that
//! query.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};

/// The bytes of a key's hash. Two of 2^32 rows have the same one with a probability of 2^-57.
const HASH_BYTES: usize = 15;

/// The keys of one query with its parameters. The struct is small, because each subscriber keeps one.
pub struct QuerySecret {
    for_keys: [u8; 32],
    for_cursors: [u8; 32],
}

impl QuerySecret {
    pub(crate) fn derive(ticket_key: &[u8], parts: &mut dyn Iterator<Item = &str>) -> Self {
        // Tickets are signed with SHA-256, so no signature is such a key.
        let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA512, ticket_key));
        for part in parts {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part.as_bytes());
        }
        let tag = context.sign();
        let (&[for_keys, for_cursors], []) = tag.as_ref().as_chunks::<32>() else {
            unreachable!("SHA-512 has 64 bytes")
        };
        Self { for_keys, for_cursors }
    }

    /// A function from the key of a row to a text that reveals nothing but which keys are equal. Keep it only for some
    /// rows: it needs more than 1 KiB.
    pub fn key_hasher(&self) -> impl Fn(&[u8]) -> String + use<> {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, &self.for_keys);
        move |key| BASE64_URL_SAFE_NO_PAD.encode(&hmac::sign(&secret, key).as_ref()[..HASH_BYTES])
    }

    /// Encrypts a position. The text reveals only the position's length, if no `nonce` is used twice.
    pub fn seal_cursor(&self, mut position: Vec<u8>, nonce: [u8; NONCE_LEN]) -> String {
        let unique = Nonce::assume_unique_for_key(nonce);
        self.cipher().seal_in_place_append_tag(unique, Aad::empty(), &mut position).expect("a cursor is short");
        position.extend_from_slice(&nonce);
        BASE64_URL_SAFE_NO_PAD.encode(position)
    }

    /// The position in a text of [`seal_cursor`](Self::seal_cursor); none if the text is changed, or belongs to another
    /// query.
    pub fn open_cursor(&self, text: &str) -> Option<Vec<u8>> {
        let mut bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (sealed, nonce) = bytes.split_last_chunk_mut()?;
        Some(self.cipher().open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed).ok()?.to_vec())
    }

    fn cipher(&self) -> LessSafeKey {
        LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &self.for_cursors).expect("the key has 256 bits"))
    }
}
