//! The checksum of batches and of the log's other files.

pub(crate) const CRC_BYTES: usize = 4;

/// CRC-32C (Castagnoli).
///
/// The library's function is compiled in each crate that calls it, and is many times slower in one that is less
/// optimised. So other crates call this one.
#[inline(never)]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// Returns the bytes before the checksum that ends `bytes`; none if that checksum is wrong.
pub(crate) fn strip_crc(bytes: &[u8]) -> Option<&[u8]> {
    let (body, stored) = bytes.split_last_chunk::<CRC_BYTES>()?;
    (u32::from_be_bytes(*stored) == crc32c(body)).then_some(body)
}
