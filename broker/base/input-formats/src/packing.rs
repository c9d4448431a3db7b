//! Tells the kind of a file by its first bytes: unpacks gzip and zstd, and names the kinds that contain no lines.

use std::io::{self, Read};

use flate2::bufread::MultiGzDecoder;
use levada_model::limits::ZSTD_WINDOW_LOG_MAX;

use crate::source::Source;
use crate::{ErrorKind, InputError};

/// The largest window that the `zstd` program accepts without an option.
const ZSTD_FILE_WINDOW_LOG_MAX: u32 = 27;

const UNPACK: &str = "decompress it first";
const EXTRACT: &str = "extract its files first";
const EXPORT: &str = "export it as CSV or JSON first";

/// The position of a mark, the mark, the kind of file that has it, and the remedy.
const OTHER_KINDS: &[(usize, &[u8], &str, &str)] = &[
    (0, b"PK\x03\x04", "a zip archive or a spreadsheet (xlsx, ods)", "extract its files, or save the sheet as CSV"),
    (0, b"\xd0\xcf\x11\xe0", "an Excel file (xls)", "save the sheet as CSV"),
    (0, b"PAR1\x15", "a Parquet file", EXPORT),
    (0, b"Obj\x01", "an Avro file", EXPORT),
    (0, b"ARROW1\0", "an Arrow file", EXPORT),
    (0, b"SQLite format 3\0", "an SQLite database", EXPORT),
    (0, b"%PDF-1.", "a PDF document", EXPORT),
    (4, b"1AY&SY", "compressed with bzip2", UNPACK),
    (0, b"\xfd7zXZ\0", "compressed with xz", UNPACK),
    (0, b"\x04\x22\x4d\x18", "compressed with LZ4", UNPACK),
    (0, b"7z\xbc\xaf\x27\x1c", "a 7-Zip archive", EXTRACT),
    (257, b"ustar\0", "a tar archive", EXTRACT),
    (257, b"ustar  \0", "a tar archive", EXTRACT),
    (0, b"\x1f\x8b\x08", "compressed twice", UNPACK),
    (0, b"\x28\xb5\x2f\xfd", "compressed twice", UNPACK),
    (0, b"\xff\xfe\0\0", "UTF-32", "save it as UTF-8"),
    (0, b"\0\0\xfe\xff", "UTF-32", "save it as UTF-8"),
];

/// Decompresses the input. More than `bytes_max` bytes are an error, but uncompressed input has no limit.
pub(crate) fn unpack(mut source: Source<'_>, bytes_max: u64) -> Result<Source<'_>, InputError> {
    let mut source = match source.head()?[..] {
        [0x1f, 0x8b, 0x08, ..] => Unpacked::source("gzip", MultiGzDecoder::new(source), bytes_max),
        // `pzstd` begins with a skippable frame.
        [0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50, 0x2a, 0x4d, 0x18, ..] => {
            let mut decoder = zstd::Decoder::with_buffer(source)?;
            decoder.window_log_max(bytes_max.max(1).ilog2().clamp(ZSTD_WINDOW_LOG_MAX, ZSTD_FILE_WINDOW_LOG_MAX))?;
            Unpacked::source("zstd", decoder, bytes_max)
        }
        _ => source,
    };
    let head = source.head()?;
    match OTHER_KINDS.iter().find(|(at, mark, ..)| head.get(*at..).is_some_and(|rest| rest.starts_with(mark))) {
        Some((.., kind, remedy)) => {
            Err(InputError::new(ErrorKind::Unsupported, format!("the input is {kind}; {remedy}")))
        }
        None => Ok(source),
    }
}

/// A decompressor with a size limit, whose errors name the compression format.
struct Unpacked<R> {
    packing: &'static str,
    decoder: R,
    bytes: u64,
    bytes_max: u64,
}

impl<R: Read + Send> Unpacked<R> {
    fn source<'a>(packing: &'static str, decoder: R, bytes_max: u64) -> Source<'a>
    where
        R: 'a,
    {
        Source::new(Self { packing, decoder, bytes: 0, bytes_max })
    }
}

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let length = self.decoder.read(to).map_err(|error| match error.kind() {
            io::ErrorKind::Interrupted => error,
            _ => io::Error::other(
                InputError::value(format!("cannot decompress the {} data: {error}", self.packing)).fatal(),
            ),
        })?;
        self.bytes += length as u64;
        if self.bytes > self.bytes_max {
            return Err(io::Error::other(InputError::too_large("the decompressed input", self.bytes_max)));
        }
        Ok(length)
    }
}
