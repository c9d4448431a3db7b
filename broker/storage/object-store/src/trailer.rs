//! The end of every file of a tier: JSON, its length, its CRC-32C and `LVOB`. Format:
//! `broker/docs/internals/formats/store.md`.

use bytes::{BufMut, Bytes};
use levada_log::crc32c;
use levada_model::{PartitionIndex, TopicId};

/// The number of the format of footers and manifests.
pub(crate) const FORMAT: u32 = 1;
const MAGIC: [u8; 4] = *b"LVOB";
/// The size of a trailer.
pub(crate) const BYTES: usize = 12;

/// Appends the trailer to a JSON text.
pub(crate) fn seal(mut json: Vec<u8>) -> Bytes {
    let length = u32::try_from(json.len()).expect("far below 4 GiB");
    let crc = crc32c(&json);
    json.put_u32(length);
    json.put_u32(crc);
    json.put_slice(&MAGIC);
    json.into()
}

/// Returns the JSON of what [`seal`] made, or says what is wrong.
pub(crate) fn open(sealed: &[u8]) -> Result<&[u8], String> {
    let Some((json, trailer)) = sealed.split_last_chunk::<BYTES>().filter(|(_, trailer)| trailer.ends_with(&MAGIC))
    else {
        return Err("it does not end with LVOB".to_owned());
    };
    let [length, crc, _] = [0, 1, 2].map(|index| u32::from_be_bytes(trailer.as_chunks().0[index]));
    if length as usize != json.len() {
        return Err(format!("its JSON has {} bytes, and the trailer declares {length}", json.len()));
    }
    check_crc(json, crc).map(|()| json)
}

/// The size of the JSON and the trailer, as a trailer declares it.
pub(crate) fn sealed_bytes(trailer: &[u8]) -> Option<u64> {
    Some(u64::from(u32::from_be_bytes(*trailer.first_chunk()?)) + BYTES as u64)
}

pub(crate) fn check_crc(bytes: &[u8], declared: u32) -> Result<(), String> {
    if crc32c(bytes) == declared { Ok(()) } else { Err("a checksum is wrong".to_owned()) }
}

/// Checks the fields with which footers and manifests begin. A checksum does not show that a file is in the right
/// place.
pub(crate) fn check_head(
    format: u32,
    found: (TopicId, PartitionIndex),
    expected: (TopicId, PartitionIndex),
) -> Result<(), String> {
    if format != FORMAT {
        return Err(format!("it has the format {format}, which needs a newer version of Levada"));
    }
    if found != expected {
        return Err(format!("it belongs to partition {} of the topic {}", found.1, found.0));
    }
    Ok(())
}

/// The cause for JSON whose CRC is right. It does not quote the text, which may be long.
pub(crate) fn unknown_json(error: serde_json::Error) -> String {
    format!("its JSON is unknown at byte {}, so it may need a newer version of Levada", error.column())
}
