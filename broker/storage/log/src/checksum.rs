//! The checksum of batches and of the log's other files.

/// CRC-32C (Castagnoli).
///
/// The library's function is compiled in each crate that calls it, and is many times slower in one that is less
/// optimised. So other crates call this one.
#[inline(never)]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}
