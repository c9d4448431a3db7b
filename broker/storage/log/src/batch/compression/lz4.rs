//! LZ4 frames, and which of them Kafka's Java consumers can read: those with independent blocks and an end mark.

use std::io::{self, BufRead, ErrorKind, Read, Write};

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
const END_MARK: [u8; 4] = [0; 4];

/// Decompresses a frame, and fails if any bytes follow it.
pub(super) struct Frame<R: Read> {
    decoder: FrameDecoder<R>,
    /// Earlier releases stored such frames, so they stay readable.
    lacks_end_mark: bool,
}

impl<R: BufRead> Frame<R> {
    /// `packed` is in memory: its `fill_buf` returns the whole frame.
    pub(super) fn new(mut packed: R) -> io::Result<Self> {
        let lacks_end_mark = after_blocks(packed.fill_buf()?).is_some_and(|rest| !rest.starts_with(&END_MARK));
        Ok(Self { decoder: FrameDecoder::new(packed), lacks_end_mark })
    }
}

impl<R: BufRead> Read for Frame<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let read = match self.decoder.read(out) {
            Err(error) if self.lacks_end_mark && is_missing_end_mark(&error) => 0,
            read => read?,
        };
        if read == 0 && !out.is_empty() {
            let left = self.decoder.get_mut().fill_buf()?.len();
            if left > 0 {
                return Err(io::Error::other(format!("{left} bytes follow the frame")));
            }
        }
        Ok(read)
    }
}

/// Whether the decoder has found the end of its input, or an empty block, where it expected a block or the end mark.
fn is_missing_end_mark(error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
    error.kind() == ErrorKind::UnexpectedEof || matches!(cause, Some(lz4_flex::frame::Error::InvalidBlockInfo))
}

pub(super) fn pack(packed: Packed, records: &[u8]) -> io::Result<Packed> {
    let info = FrameInfo::new().block_mode(BlockMode::Independent).block_size(BlockSize::Max64KB);
    let mut encoder = FrameEncoder::with_frame_info(info, packed);
    encoder.write_all(records)?;
    Ok(encoder.finish()?)
}

/// Checks what [`Frame`] tolerates. It finds all other damage.
pub(super) fn check_portable(frame: &[u8]) -> Result<(), CompressionError> {
    let Some([flags, _block_size, ..]) = frame.strip_prefix(&MAGIC) else { return Ok(()) };
    if flags & INDEPENDENT_BLOCKS == 0 {
        return Err(CompressionError::LinkedBlocks);
    }
    let has_end_mark = after_blocks(frame).is_some_and(|rest| rest.starts_with(&END_MARK));
    has_end_mark.ok_or_else(|| Codec::Lz4.damaged("the frame has no end mark"))
}

/// Returns the bytes that follow the frame's last block, or `None` if the frame ends inside its header or a block.
fn after_blocks(frame: &[u8]) -> Option<&[u8]> {
    let [flags, _block_size, rest @ ..] = frame.strip_prefix(&MAGIC)? else { return None };
    let size_bytes = if flags & CONTENT_SIZE == 0 { 0 } else { 8 };
    let checksum_bytes = if flags & BLOCK_CHECKSUMS == 0 { 0 } else { 4 };
    // The header ends with one byte of a checksum.
    let mut blocks = rest.get(size_bytes + 1..)?;
    while let Some((length, rest)) = blocks.split_first_chunk()
        && *length != END_MARK
    {
        blocks = rest.get((u32::from_le_bytes(*length) & !PLAIN_BLOCK) as usize + checksum_bytes..)?;
    }
    Some(blocks)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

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
        let empty_block = [&cut[..], &PLAIN_BLOCK.to_le_bytes()].concat();
        for (frame, cause) in [(linked, "linked blocks"), (cut, "no end mark"), (empty_block, "no end mark")] {
            assert!(check_portable(&frame).expect_err(cause).to_string().contains(cause));
            assert_eq!(Codec::Lz4.unpack(&frame, RECORDS.len()).expect("a stored batch is read"), RECORDS);
        }
    }

    #[test]
    fn a_frame_that_ends_inside_a_block_is_not_read() {
        let whole = frame(FrameInfo::new());
        let cut = &whole[..whole.len() - END_MARK.len() - 1];
        assert_matches!(Codec::Lz4.unpack(cut, RECORDS.len()), Err(CompressionError::Damaged { .. }));
    }
}
