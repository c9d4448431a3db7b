//! The four codecs of a batch's records, with Kafka's framing of snappy, each bounded when it unpacks.
//!
//! Nothing here allocates by a size that a stream declares: output grows with what truly comes out. The exceptions are
//! bounded by constants: a zstd window, of which only the unpacked bytes are touched, and an LZ4 block (4 MiB by its
//! format).

mod lz4;
mod snappy;
mod zstd_window;

use std::fmt;
use std::io::{self, BufRead, Read, Write};

use bytes::buf::Writer;
use bytes::{BufMut, BytesMut};
use levada_model::Compression;
use thiserror::Error;

/// Why records could not be compressed or decompressed.
#[derive(Debug, Error)]
pub enum CompressionError {
    /// The stream is damaged.
    #[error("{codec} stream is damaged: {detail}")]
    Damaged { codec: &'static str, detail: String },
    /// The data decompresses to more than the limit, or needs a larger window.
    #[error("{codec} stream needs more than {limit_bytes} bytes to decompress")]
    TooLarge { codec: &'static str, limit_bytes: usize },
    /// A client has sent an LZ4 frame whose blocks refer to earlier ones.
    #[error("the lz4 frame has linked blocks, which Kafka's Java consumers cannot read; use independent blocks")]
    LinkedBlocks,
}

/// The minimum capacity of a buffer for decompressed records.
const ROOM_BYTES_MIN: usize = 1 << 10;
/// The largest block of LZ4, and of snappy as producers write it.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// The codec of compressed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Codec {
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl Codec {
    /// Returns the codec, or `None` for uncompressed records.
    pub(super) fn of(compression: Compression) -> Option<Self> {
        match compression {
            Compression::None => None,
            Compression::Gzip => Some(Self::Gzip),
            Compression::Snappy => Some(Self::Snappy),
            Compression::Lz4 => Some(Self::Lz4),
            Compression::Zstd => Some(Self::Zstd),
        }
    }

    /// Packs what lies after the first `room_bytes` of `bytes`, after the same room.
    pub(super) fn pack(self, bytes: &[u8], room_bytes: usize) -> Result<BytesMut, CompressionError> {
        let (room, records) = bytes.split_at(room_bytes);
        let mut packed = BytesMut::with_capacity(room_bytes + records.len() / 2);
        packed.put_slice(room);
        let packed = packed.writer();
        let result = match self {
            Self::Gzip => pack_gzip(packed, records),
            Self::Snappy => snappy::pack(packed, records),
            Self::Lz4 => lz4::pack(packed, records),
            Self::Zstd => pack_zstd(packed, records),
        };
        result.map(Writer::into_inner).map_err(|error| self.damaged(&error))
    }

    /// Rejects what this broker can decompress but some Kafka consumers cannot. Stored batches are not checked again.
    pub(super) fn check_portable(self, packed: &[u8]) -> Result<(), CompressionError> {
        if self == Self::Lz4 { lz4::check_portable(packed) } else { Ok(()) }
    }

    /// Decompresses the whole stream, to at most `limit_bytes`. No bytes may follow the stream.
    pub(super) fn unpack(self, packed: &[u8], limit_bytes: usize) -> Result<Vec<u8>, CompressionError> {
        let mut unpacker = self.unpacker(packed, limit_bytes)?;
        let mut unpacked = Vec::with_capacity(packed.len().min(unpacker.left_bytes_max()));
        while unpacker.fill(&mut unpacked)? {
            unpacked.reserve_exact(unpacked.len().max(ROOM_BYTES_MIN).min(unpacker.left_bytes_max()));
        }
        Ok(unpacked)
    }

    /// Decompresses at most `limit_bytes` in pieces. `packed` is in memory: its `fill_buf` returns all that is left.
    pub(super) fn unpacker<'a>(
        self,
        mut packed: impl BufRead + Send + Sync + 'a,
        limit_bytes: usize,
    ) -> Result<Unpacker<'a>, CompressionError> {
        let start = packed.fill_buf().map_err(|error| self.error(error))?;
        let (reader, window_bytes_max): (Box<dyn Read + Send + Sync + 'a>, usize) = match self {
            // RFC 1952 allows several members, and Java's reader accepts them.
            Self::Gzip => (Box::new(flate2::bufread::MultiGzDecoder::new(packed)), 32 << 10),
            Self::Snappy => (Box::new(snappy::Blocks::new(packed, limit_bytes)?), BLOCK_BYTES_MAX),
            Self::Lz4 if !start.starts_with(&lz4::MAGIC) => return Err(self.damaged("it does not start as a frame")),
            Self::Lz4 => (Box::new(lz4::Frame::new(packed).map_err(|error| self.error(error))?), BLOCK_BYTES_MAX),
            Self::Zstd => {
                let window_log = zstd_window::allowed_log(start);
                let mut decoder =
                    zstd::stream::read::Decoder::with_buffer(packed).map_err(|error| self.error(error))?;
                decoder.window_log_max(window_log).map_err(|error| self.error(error))?;
                (Box::new(decoder), 1 << window_log)
            }
        };
        Ok(Unpacker { codec: self, reader, unpacked_bytes: 0, limit_bytes, window_bytes_max })
    }

    /// Converts an error of a codec's reader.
    fn error(self, error: io::Error) -> CompressionError {
        error.downcast().unwrap_or_else(|error| self.damaged(&error))
    }

    fn damaged(self, detail: &(impl ToString + ?Sized)) -> CompressionError {
        CompressionError::Damaged { codec: self.name(), detail: detail.to_string() }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// A stream that is decompressed in pieces. It uses memory for the current piece and the codec's window.
pub(super) struct Unpacker<'a> {
    codec: Codec,
    reader: Box<dyn Read + Send + Sync + 'a>,
    unpacked_bytes: usize,
    limit_bytes: usize,
    window_bytes_max: usize,
}

impl Unpacker<'_> {
    /// The number of bytes that were decompressed so far.
    pub(super) fn unpacked_bytes(&self) -> usize {
        self.unpacked_bytes
    }

    /// The maximum of its output that the codec keeps to decompress what follows.
    pub(super) fn window_bytes(&self) -> usize {
        self.unpacked_bytes.min(self.window_bytes_max)
    }

    /// Bytes after which the stream has ended or exceeded the limit.
    pub(super) fn left_bytes_max(&self) -> usize {
        self.limit_bytes.saturating_add(1) - self.unpacked_bytes
    }

    /// Appends bytes until `out` is full, without making it larger; returns false at the end of the stream.
    ///
    /// # Errors
    /// When the stream is damaged or exceeds the limit.
    pub(super) fn fill(&mut self, out: &mut Vec<u8>) -> Result<bool, CompressionError> {
        let room = out.capacity() - out.len();
        let read = self.reader.by_ref().take(room as u64).read_to_end(out).map_err(|error| self.error(error))?;
        self.unpacked_bytes += read;
        if self.unpacked_bytes > self.limit_bytes {
            return Err(CompressionError::TooLarge { codec: self.codec.name(), limit_bytes: self.limit_bytes });
        }
        Ok(read == room)
    }

    fn error(&self, error: io::Error) -> CompressionError {
        if self.codec == Codec::Zstd && error.to_string() == zstd_window::TOO_LARGE {
            return CompressionError::TooLarge { codec: self.codec.name(), limit_bytes: self.window_bytes_max };
        }
        self.codec.error(error)
    }
}

impl fmt::Debug for Unpacker<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { codec, unpacked_bytes, .. } = self;
        f.debug_struct("Unpacker").field("codec", codec).field("unpacked_bytes", unpacked_bytes).finish_non_exhaustive()
    }
}

type Packed = Writer<BytesMut>;

fn pack_gzip(packed: Packed, records: &[u8]) -> io::Result<Packed> {
    let mut encoder = flate2::write::GzEncoder::new(packed, flate2::Compression::default());
    encoder.write_all(records)?;
    encoder.finish()
}

fn pack_zstd(packed: Packed, records: &[u8]) -> io::Result<Packed> {
    let mut encoder = zstd::stream::write::Encoder::new(packed, zstd::DEFAULT_COMPRESSION_LEVEL)?;
    encoder.write_all(records)?;
    encoder.finish()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use levada_model::limits;

    use super::*;

    const ALL: [Codec; 4] = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

    fn packed(codec: Codec, bytes: &[u8]) -> BytesMut {
        codec.pack(bytes, 0).expect("packs into memory")
    }

    fn sample(len: usize) -> Vec<u8> {
        (0..len).map(|n| (n * n / 7) as u8).collect()
    }

    #[test]
    fn what_is_packed_comes_out_at_exactly_the_limit_and_not_below_it() {
        for codec in ALL {
            for len in [1, 100, 32 << 10, (32 << 10) + 1, 300_000] {
                let bytes = sample(len);
                let packed = packed(codec, &bytes);
                assert_eq!(codec.unpack(&packed, len).expect("within the limit"), bytes, "{codec:?} {len}");
                let error = codec.unpack(&packed, len - 1).expect_err("above the limit");
                let limit = len - 1;
                assert_matches!(error, CompressionError::TooLarge { limit_bytes, .. } if limit_bytes == limit,
                    "{error}");
            }
        }
    }

    #[test]
    fn the_room_in_front_is_kept() {
        for codec in ALL {
            let all = codec.pack(b"roomrecords", 4).expect("packs into memory");
            assert_eq!(&all[..4], b"room");
            assert_eq!(codec.unpack(&all[4..], 100).expect("unpacks"), b"records");
        }
    }

    #[test]
    fn bytes_behind_the_stream_are_damage() {
        for codec in ALL {
            let mut packed = packed(codec, &sample(1000));
            packed.put_slice(b"more");
            let error = codec.unpack(&packed, 10_000).expect_err("something is left over");
            assert_matches!(error, CompressionError::Damaged { .. }, "{error}");
        }
    }

    #[test]
    fn snappy_is_written_in_kafkas_framing_and_read_with_and_without_it() {
        let bytes = sample(70_000);
        let framed = packed(Codec::Snappy, &bytes);
        // SnappyOutputStream's header: magic, version 1, oldest version that can read it 1.
        assert_eq!(&framed[..16], b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01");
        assert_eq!(Codec::Snappy.unpack(&framed, bytes.len()).expect("framed"), bytes);
        let plain = snap::raw::Encoder::new().compress_vec(&bytes).expect("packs");
        assert_eq!(Codec::Snappy.unpack(&plain, bytes.len()).expect("plain"), bytes);
    }

    #[test]
    fn a_snappy_block_that_declares_more_than_it_can_hold_is_refused_unread() {
        // The declared length is a varint: 2^32 - 1, then 100 million, which a limit alone would allow.
        for lie in [&b"\xff\xff\xff\xff\x0f\0a"[..], b"\x80\xc2\xd7\x2f\0a"] {
            let error = Codec::Snappy.unpack(lie, limits::BATCH_BYTES_MAX).expect_err("a lie");
            assert_matches!(error, CompressionError::Damaged { .. }, "{error}");
        }
        let mut framed = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
        framed.extend_from_slice(b"\x7f\xff\xff\xff\x01\0a");
        let error = Codec::Snappy.unpack(&framed, limits::BATCH_BYTES_MAX).expect_err("a lie");
        assert_matches!(error, CompressionError::Damaged { .. }, "{error}");
    }

    #[test]
    fn lz4_is_written_with_independent_blocks_of_64_kib_as_kafkas_java_reader_needs() {
        let framed = packed(Codec::Lz4, &sample(200_000));
        assert_eq!(&framed[..4], &lz4::MAGIC);
        let flags = framed[4];
        let block = framed[5];
        assert_eq!(flags & 0b1110_0000, 0b0110_0000, "version 1, independent blocks");
        assert_eq!(block >> 4, 4, "64 KiB");
    }

    #[test]
    fn a_zstd_window_above_the_limit_is_refused_before_it_is_allocated() {
        // Frame head: magic, no single segment, window descriptor 2^(10 + 19) = 512 MiB.
        let frame = b"\x28\xb5\x2f\xfd\0\x98\x01\0\0";
        let error = Codec::Zstd.unpack(frame, limits::BATCH_BYTES_MAX).expect_err("too large a window");
        assert_matches!(error, CompressionError::TooLarge { limit_bytes: 0x800_0000, .. }, "{error}");
    }

    #[test]
    fn a_stream_of_every_zstd_level_is_read_and_counts_as_much_memory_as_has_come_out() {
        // The windows of the levels 3, 19, 20, 21 and 22. One raw last block of one byte follows the header.
        for window_log in [21_u8, 23, 25, 26, 27] {
            let frame = [b"\x28\xb5\x2f\xfd\0", &[(window_log - 10) << 3][..], b"\x09\0\0x"].concat();
            let mut unpacker = Codec::Zstd.unpacker(&frame[..], 10).expect("a frame");
            let mut out = Vec::with_capacity(9);
            assert!(!unpacker.fill(&mut out).expect("an allowed window"));
            assert_eq!((&out[..], unpacker.window_bytes()), (&b"x"[..], 1));
        }
    }
}
