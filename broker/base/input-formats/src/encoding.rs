//! Converts input to UTF-8 without a byte order mark. Bytes that an encoding does not have are an error, and are never
//! replaced.

use std::io::{self, BufRead as _, Read};
use std::str::FromStr;

use encoding_rs::{Decoder, DecoderResult, UTF_8};

use crate::error::Remedy;
use crate::source::Source;
use crate::{InputError, Options};

/// A character encoding, by one of its names in the WHATWG Encoding Standard, such as `windows-1252` or `shift_jis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Encoding {
    pub(crate) const UTF_8: Self = Self(UTF_8);
}

impl FromStr for Encoding {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let encoding = encoding_rs::Encoding::for_label_no_replacement(name.as_bytes());
        encoding.map(Self).ok_or_else(|| "expected an encoding such as utf-8, utf-16le or windows-1252".to_owned())
    }
}

/// The input as UTF-8. Input that is taken as UTF-8 is not checked, so that lines of text can have any bytes.
pub(crate) fn decode<'a>(mut source: Source<'a>, options: &Options) -> Result<Source<'a>, InputError> {
    let head = source.head()?;
    let (encoding, mark_bytes) = detect(&head, options.encoding);
    let ends_lines_with_zero = options.terminator.as_ref().is_some_and(|terminator| terminator.contains(&0));
    if mark_bytes == 0 && options.encoding.is_none() && !ends_lines_with_zero && may_be_utf16(&head) {
        let utf16 = Remedy { option: "encoding", value: "utf-16le|utf-16be", effect: "reads it as such" };
        let bytes = Remedy { option: "encoding", value: "utf-8", effect: "keeps its bytes" };
        return Err(unmarked_utf16().with(utf16).with(bytes));
    }
    source.consume(mark_bytes);
    if encoding == UTF_8 {
        return Ok(source);
    }
    Ok(Source::new(Decoded { source, decoder: encoding.new_decoder_without_bom_handling(), is_finished: false }))
}

/// The encoding, and the length of the byte order mark.
pub(crate) fn detect(head: &[u8], stated: Option<Encoding>) -> (&'static encoding_rs::Encoding, usize) {
    encoding_rs::Encoding::for_bom(head).unwrap_or((stated.map_or(UTF_8, |stated| stated.0), 0))
}

/// Whether the first line or its line break has a zero byte. ASCII in UTF-16 is valid UTF-8, so no decoder rejects it.
pub(crate) fn may_be_utf16(head: &[u8]) -> bool {
    let line_bytes = head.iter().position(|&byte| byte == b'\n').map_or(head.len(), |end| end + 2);
    head[..line_bytes.min(head.len())].contains(&0)
}

pub(crate) fn unmarked_utf16() -> InputError {
    InputError::value("the input has a zero byte, like UTF-16 without a byte order mark").at(1).fatal()
}

struct Decoded<'a> {
    source: Source<'a>,
    decoder: Decoder,
    is_finished: bool,
}

impl Read for Decoded<'_> {
    /// `to` is the buffer of a [`Source`], so it has room for a character.
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while !self.is_finished {
            let from = self.source.fill_buf()?;
            self.is_finished = from.is_empty();
            let (result, read, written) = self.decoder.decode_to_utf8_without_replacement(from, to, self.is_finished);
            self.source.consume(read);
            if matches!(result, DecoderResult::Malformed(..)) {
                let cause = format!("the input is not valid {}", self.decoder.encoding().name());
                return Err(io::Error::other(InputError::value(cause).fatal()));
            }
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}
