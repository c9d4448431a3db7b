//! LZ4 frames, and which of them Kafka's Java consumers can read: those with independent blocks and an end mark.

use std::io::{self, BufRead, Read, Write};

use bytes::Buf;
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};

use super::{Codec, CompressionError, Packed};

/// What a frame starts with. Kafka knows neither the legacy frames nor the skippable ones.
pub(super) const MAGIC: [u8; 4] = 0x184d_2204_u32.to_le_bytes();

// The flags of a frame.
const INDEPENDENT_BLOCKS: u8 = 0x20;
const BLOCK_CHECKSUMS: u8 = 0x10;
const CONTENT_SIZE: u8 = 0x08;
/// The bit in a block's length that marks the block as uncompressed.
const PLAIN_BLOCK: u32 = 1 << 31;

/// Decompresses a frame, and fails if any bytes follow it.
pub(super) struct Frame<R: Read>(FrameDecoder<R>);

impl<R: Read> Frame<R> {
    pub(super) fn new(packed: R) -> Self {
        Self(FrameDecoder::new(packed))
    }
}

impl<R: BufRead> Read for Frame<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(out)?;
        if read == 0 && !out.is_empty() {
            let left = self.0.get_mut().fill_buf()?.len();
            if left > 0 {
                return Err(io::Error::other(format!("{left} bytes follow the frame")));
            }
        }
        Ok(read)
    }
}

pub(super) fn pack(packed: Packed, records: &[u8]) -> io::Result<Packed> {
    let info = FrameInfo::new().block_mode(BlockMode::Independent).block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, packed);
    encoder.write_all(records)?;
    Ok(encoder.finish()?)
}

/// Checks what [`Frame`] tolerates. It finds all other damage.
pub(super) fn check_portable(frame: &[u8]) -> Result<(), CompressionError> {
    let Some([flags, _block_size, rest @ ..]) = frame.strip_prefix(&MAGIC) else { return Ok(()) };
    if flags & INDEPENDENT_BLOCKS == 0 {
        return Err(CompressionError::LinkedBlocks);
    }
    find_end_mark(*flags, rest).ok_or_else(|| Codec::Lz4.damaged("the frame has no end mark"))
}

/// `rest` follows the flags and the block size.
fn find_end_mark(flags: u8, rest: &[u8]) -> Option<()> {
    let size_bytes = if flags & CONTENT_SIZE == 0 { 0 } else { 8 };
    let checksum_bytes = if flags & BLOCK_CHECKSUMS == 0 { 0 } else { 4 };
    // The header ends with one byte of a checksum.
    let mut blocks = rest.get(size_bytes + 1..)?;
    loop {
        match blocks.try_get_u32_le().ok()? & !PLAIN_BLOCK {
            0 => return Some(()),
            length => blocks = blocks.get(length as usize + checksum_bytes..)?,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    static RECORDS: [u8; 200_000] = [7; 200_000];

    fn frame(info: FrameInfo) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info.block_size(BlockSize::Max64KB), Vec::new());
        encoder.write_all(&RECORDS).expect("packs into memory");
        encoder.finish().expect("packs into memory")
    }

    #[test]
    fn independent_blocks_are_portable_with_all_optional_fields() {
        let all = FrameInfo::new().block_checksums(true).content_checksum(true).content_size(Some(200_000));
        for info in [FrameInfo::new(), all] {
            check_portable(&frame(info)).expect("Java reads it");
        }
    }

    #[test]
    fn linked_blocks_and_a_missing_end_mark_are_not_portable_but_stay_readable() {
        let linked = frame(FrameInfo::new().block_mode(BlockMode::Linked));
        let mut cut = frame(FrameInfo::new());
        cut.truncate(cut.len() - 4);
        for (frame, cause) in [(linked, "linked blocks"), (cut, "no end mark")] {
            assert!(check_portable(&frame).expect_err(cause).to_string().contains(cause));
            assert_eq!(Codec::Lz4.unpack(&frame, RECORDS.len()).expect("a stored batch is read"), RECORDS);
        }
    }
}
