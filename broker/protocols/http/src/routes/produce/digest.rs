//! The digest by which a retry with an `Idempotency-Key` is recognized, where the body alone does not decide the
//! records.

use levada_engine::{InvalidRecord, ProduceRecord};
use sha2::{Digest, Sha256};

/// The SHA-256 of all parts of the records, each with its length before it.
pub(super) fn digest(records: &[ProduceRecord], unreadable: &[InvalidRecord]) -> [u8; 32] {
    let mut digest = Sha256::new();
    for sent in records {
        add_part(&mut digest, sent.record.key.as_deref());
        add_part(&mut digest, sent.record.value.as_deref());
        add_part(&mut digest, sent.partition.map(|p| p.0.to_be_bytes()).as_ref().map(|bytes| bytes.as_slice()));
        add_part(&mut digest, sent.timestamp.map(|t| t.0.to_be_bytes()).as_ref().map(|bytes| bytes.as_slice()));
        for header in &sent.record.headers {
            add_part(&mut digest, Some(header.name.as_bytes()));
            add_part(&mut digest, header.value.as_deref());
        }
    }
    unreadable.iter().for_each(|invalid| add_part(&mut digest, invalid.record.value.as_deref()));
    digest.finalize().into()
}

/// Adds bytes with their length, so that no other parts give the same digest.
pub(crate) fn add_part(digest: &mut Sha256, bytes: Option<&[u8]>) {
    match bytes {
        None => digest.update([0]),
        Some(bytes) => {
            digest.update([1]);
            digest.update((bytes.len() as u64).to_be_bytes());
            digest.update(bytes);
        }
    }
}
