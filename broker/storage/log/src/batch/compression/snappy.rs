//! Snappy as Kafka frames it, which is how snappy-java's `SnappyOutputStream` (xerial) does: a header of 16 bytes, then
//! blocks, each a length (i32, big-endian) and a raw snappy block. Some producers send one raw block without a frame.

use std::io::{self, BufRead, Read};

use bytes::{Buf, BufMut};
use snap::raw::{Decoder, Encoder, decompress_len, max_compress_len};

use super::{Codec, CompressionError, Packed};

const MAGIC: &[u8; 8] = b"\x82SNAPPY\0";
/// The version that is written, and the oldest whose readers can read it.
const VERSION: i32 = 1;
const HEAD_BYTES: usize = 16;
const LENGTH_BYTES: usize = 4;
/// What snappy-java packs at a time.
const BLOCK_BYTES: usize = 32 << 10;
/// A raw block's densest element makes 64 bytes out of 3, so what declares more for each of its bytes is a lie.
const EXPANSION_MAX: usize = 22;

pub(super) fn pack(mut packed: Packed, records: &[u8]) -> io::Result<Packed> {
    let out = packed.get_mut();
    out.put_slice(MAGIC);
    out.put_i32(VERSION);
    out.put_i32(VERSION);
    let mut encoder = Encoder::new();
    let mut block = vec![0; max_compress_len(records.len().min(BLOCK_BYTES))];
    for part in records.chunks(BLOCK_BYTES) {
        let size = encoder.compress(part, &mut block)?;
        out.put_i32(i32::try_from(size).expect("a block is small"));
        out.put_slice(&block[..size]);
    }
    Ok(packed)
}

/// Decompresses block by block.
pub(super) struct Blocks<R> {
    packed: R,
    is_framed: bool,
    /// The current block, and how much of it was read.
    block: Vec<u8>,
    taken: usize,
    /// Bytes that the remaining blocks may have together.
    left_bytes: usize,
    limit_bytes: usize,
}

impl<R: BufRead> Blocks<R> {
    /// Reads the blocks of `packed`, whose `fill_buf` must return all that is left.
    pub(super) fn new(mut packed: R, limit_bytes: usize) -> Result<Self, CompressionError> {
        let all = packed.fill_buf().map_err(|error| damaged(&error))?;
        let is_framed = all.starts_with(MAGIC);
        if is_framed {
            let head = all.get(..HEAD_BYTES).ok_or_else(|| damaged("it ends in its head"))?;
            let readable_from = (&head[HEAD_BYTES - 4..]).get_i32();
            if readable_from > VERSION {
                return Err(damaged(&format!("only version {readable_from} can read it")));
            }
            packed.consume(HEAD_BYTES);
        }
        Ok(Self { packed, is_framed, block: Vec::new(), taken: 0, left_bytes: limit_bytes, limit_bytes })
    }

    /// Decompresses the next block. Returns false at the end.
    fn next_block(&mut self) -> Result<bool, CompressionError> {
        let all = self.packed.fill_buf().map_err(|error| damaged(&error))?;
        if all.is_empty() {
            return Ok(false);
        }
        let mut left = all;
        if self.is_framed {
            let size = left.try_get_i32().map_err(|_| damaged("it ends in the length of a block"))?;
            let block = usize::try_from(size).ok().and_then(|size| left.get(..size));
            left = block.ok_or_else(|| damaged(&format!("a block of {size} bytes, and {} are left", left.len())))?;
        }
        let used = if self.is_framed { LENGTH_BYTES + left.len() } else { left.len() };
        let size = decompress_len(left).map_err(|error| damaged(&error))?;
        if size > left.len().saturating_mul(EXPANSION_MAX) {
            return Err(damaged(&format!("a block of {} bytes declares {size}", left.len())));
        }
        if size > self.left_bytes {
            return Err(CompressionError::TooLarge { codec: Codec::Snappy.name(), limit_bytes: self.limit_bytes });
        }
        self.left_bytes -= size;
        self.block.resize(size, 0);
        self.taken = 0;
        Decoder::new().decompress(left, &mut self.block).map_err(|error| damaged(&error))?;
        self.packed.consume(used);
        Ok(true)
    }
}

impl<R: BufRead> Read for Blocks<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.taken == self.block.len() {
            if !self.next_block().map_err(io::Error::other)? {
                return Ok(0);
            }
        }
        let read = (&self.block[self.taken..]).read(out)?;
        self.taken += read;
        Ok(read)
    }
}

fn damaged(detail: &(impl ToString + ?Sized)) -> CompressionError {
    Codec::Snappy.damaged(detail)
}
