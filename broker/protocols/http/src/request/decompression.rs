//! Streaming decompression in bounded steps: gzip (RFC 1952, also several members) and zstd (RFC 8878, several frames).

use std::io::{self, Write};

use bytes::BytesMut;
use flate2::write::MultiGzDecoder;
use levada_model::limits::ZSTD_WINDOW_LOG_MAX;
use zstd::zstd_safe::{DCtx, DParameter, InBuffer, OutBuffer, get_error_name};

/// A supported Content-Encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Gzip,
    Zstd,
}

/// The name of the encoding whose magic number begins these bytes.
pub(crate) fn compression_of(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x1f, 0x8b, ..] => Some("gzip"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Some("zstd"),
        _ => None,
    }
}

/// The compressed bytes are damaged, or end early.
#[derive(Debug)]
pub(crate) struct Damaged(pub(crate) String);

impl From<io::Error> for Damaged {
    fn from(error: io::Error) -> Self {
        Self(error.to_string())
    }
}

/// Decompresses a stream; its own memory is bounded by the codec's window.
pub(crate) enum Decompressor {
    Gzip(Box<MultiGzDecoder<BoundedSink>>),
    Zstd { decoder: DCtx<'static>, output_bytes: usize, frame_done: bool },
}

impl Decompressor {
    pub(crate) fn new(encoding: Encoding) -> Self {
        match encoding {
            Encoding::Gzip => Self::Gzip(Box::new(MultiGzDecoder::new(BoundedSink::default()))),
            Encoding::Zstd => {
                let mut decoder = DCtx::create();
                let window = DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX);
                decoder.set_parameter(window).expect("the limit is within zstd's bounds");
                Self::Zstd { decoder, output_bytes: 0, frame_done: false }
            }
        }
    }

    /// Reads from `input` and appends at most `room` bytes to `out`. Returns whether more output follows from what was
    /// read; then call it again, also with an empty `input`.
    pub(crate) fn step(&mut self, input: &mut &[u8], out: &mut BytesMut, room: usize) -> Result<bool, Damaged> {
        match self {
            Self::Gzip(decoder) => step_gzip(decoder, input, out, room),
            Self::Zstd { decoder, output_bytes, frame_done } => {
                let start = out.len();
                out.resize(start + room, 0);
                let mut source = InBuffer::around(input);
                let mut target = OutBuffer::around(&mut out[start..]);
                let hint = decoder.decompress_stream(&mut target, &mut source);
                let hint = hint.map_err(|code| Damaged(get_error_name(code).to_owned()))?;
                let read = source.pos();
                let written = target.pos();
                // An empty step at the end of a frame would look like the start of the next one.
                if read > 0 || written > 0 {
                    *frame_done = hint == 0;
                }
                out.truncate(start + written);
                *output_bytes = output_bytes.saturating_add(written);
                *input = &input[read..];
                Ok(written == room && !*frame_done)
            }
        }
    }

    /// How much output it keeps to decompress what follows: gzip almost nothing, zstd as much as the stream declares
    /// (at most `ZSTD_WINDOW_LOG_MAX`), but never more than its output so far.
    pub(crate) fn window_bytes(&self) -> usize {
        match self {
            Self::Gzip(_) => 0,
            Self::Zstd { decoder, output_bytes, .. } => decoder.sizeof().min(*output_bytes),
        }
    }

    /// # Errors
    /// When the stream has not ended.
    pub(crate) fn finish(&mut self) -> Result<(), Damaged> {
        match self {
            Self::Gzip(decoder) => Ok(decoder.try_finish()?),
            Self::Zstd { frame_done: true, .. } => Ok(()),
            Self::Zstd { .. } => Err(Damaged("it ends early".to_owned())),
        }
    }
}

fn step_gzip(
    decoder: &mut MultiGzDecoder<BoundedSink>,
    input: &mut &[u8],
    out: &mut BytesMut,
    room: usize,
) -> Result<bool, Damaged> {
    decoder.get_mut().left = room;
    let full = loop {
        let written = if input.is_empty() { decoder.flush().map(|()| 0) } else { decoder.write(input) };
        match written {
            Ok(0) if input.is_empty() => break false,
            Ok(read) => *input = &input[read..],
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break true,
            Err(error) => return Err(error.into()),
        }
    };
    out.unsplit(std::mem::take(&mut decoder.get_mut().bytes));
    Ok(full)
}

/// A sink that accepts a number of bytes and then would block.
#[derive(Debug, Default)]
pub(crate) struct BoundedSink {
    bytes: BytesMut,
    left: usize,
}

impl Write for BoundedSink {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.left == 0 && !data.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let accepted = data.len().min(self.left);
        self.bytes.extend_from_slice(&data[..accepted]);
        self.left -= accepted;
        Ok(accepted)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::write::GzEncoder;
    use proptest::prelude::*;

    use super::*;

    fn gzip(data: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(data).expect("in memory");
        encoder.finish().expect("in memory")
    }

    fn compress(encoding: Encoding, data: &[u8]) -> Vec<u8> {
        match encoding {
            Encoding::Gzip => gzip(data),
            Encoding::Zstd => zstd::encode_all(data, 1).expect("in memory"),
        }
    }

    /// Feeds `input` in pieces of `feed` bytes, with at most `room` bytes of output for each step.
    fn decompress(encoding: Encoding, input: &[u8], feed: usize, room: usize) -> Result<Vec<u8>, Damaged> {
        let mut decompressor = Decompressor::new(encoding);
        let mut out = Vec::new();
        for mut piece in input.chunks(feed) {
            loop {
                let mut step = BytesMut::new();
                let more = decompressor.step(&mut piece, &mut step, room)?;
                assert!(step.len() <= room, "a step keeps its limit");
                out.extend_from_slice(&step);
                if piece.is_empty() && !more {
                    break;
                }
            }
        }
        decompressor.finish()?;
        Ok(out)
    }

    proptest! {
        #[test]
        fn any_split_gives_the_same_output_and_a_cut_is_found(
            data in proptest::collection::vec(0_u8..4, 0..5000), feed in 1_usize..700, room in 1_usize..700,
            zstd: bool, members in 1_usize..3, cut in 1_usize..30,
        ) {
            let encoding = if zstd { Encoding::Zstd } else { Encoding::Gzip };
            let input = compress(encoding, &data).repeat(members);
            prop_assert_eq!(decompress(encoding, &input, feed, room).expect("valid"), data.repeat(members));
            let cut = cut.min(compress(encoding, &data).len() - 1);
            prop_assert!(decompress(encoding, &input[..input.len() - cut], feed, room).is_err());
        }
    }

    #[test]
    fn a_zstd_frame_that_declares_a_huge_window_is_rejected() {
        // RFC 8878 §3.1.1: no single segment, window descriptor 19 << 3 declares 2^29 bytes.
        let input = [0x28, 0xB5, 0x2F, 0xFD, 0x00, 19 << 3, 0x01, 0x00, 0x00];
        let error = decompress(Encoding::Zstd, &input, 100, 100).expect_err("the window is rejected").0;
        assert!(error.contains("memory"), "{error}");
    }
}
