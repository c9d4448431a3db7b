//! Converts input to UTF-8 without a byte order mark. Bytes that an encoding does not have are an error, and are never
//! replaced.

use std::io::{self, BufRead as _, Read};
use std::str::FromStr;

use encoding_rs::{Decoder, DecoderResult, UTF_8, UTF_16BE, UTF_16LE};

use crate::InputError;
use crate::source::Source;

/// A character encoding, by one of its names in the WHATWG Encoding Standard, such as `windows-1252` or `shift_jis`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl FromStr for Encoding {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let encoding = encoding_rs::Encoding::for_label_no_replacement(name.as_bytes());
        encoding.map(Self).ok_or_else(|| "expected an encoding such as utf-8, utf-16le or windows-1252".to_owned())
    }
}

/// The input as UTF-8. Input that is taken as UTF-8 is not checked, so that lines of text can have any bytes.
pub(crate) fn decode(mut source: Source<'_>, stated: Option<Encoding>) -> Result<Source<'_>, InputError> {
    let (encoding, mark_bytes) = detect(&source.head()?, stated);
    source.consume(mark_bytes);
    if encoding == UTF_8 {
        return Ok(source);
    }
    Ok(Source::new(Decoded { source, decoder: encoding.new_decoder_without_bom_handling(), is_finished: false }))
}

/// The encoding, and the length of the byte order mark.
pub(crate) fn detect(head: &[u8], stated: Option<Encoding>) -> (&'static encoding_rs::Encoding, usize) {
    let stated = stated.map(|stated| stated.0);
    // Binary lines can begin like UTF-16. Real UTF-16 has a zero byte in each line break, space and digit.
    let marked = encoding_rs::Encoding::for_bom(head)
        .filter(|&(marked, _)| marked == UTF_8 || head.contains(&0) || head.len() == 2 || stated == Some(marked));
    marked.unwrap_or_else(|| (stated.or_else(|| unmarked_utf16(head)).unwrap_or(UTF_8), 0))
}

/// UTF-16 without a mark begins with ASCII characters, each with a zero byte. Its line breaks have one too.
fn unmarked_utf16(head: &[u8]) -> Option<&'static encoding_rs::Encoding> {
    let (encoding, ascii) = match *head {
        [first, 0, second, 0, ..] => (UTF_16LE, [first, second]),
        [0, first, 0, second, ..] => (UTF_16BE, [first, second]),
        _ => return None,
    };
    let (text, _) = encoding.decode_without_bom_handling(head);
    // The head can end in the middle of its line break.
    let has_line_break = text.contains('\n') || head.len() % 2 == 1 && head.ends_with(b"\0\n");
    let is_text = ascii.iter().all(|byte| byte.is_ascii_graphic() || byte.is_ascii_whitespace())
        && !text.contains('\0')
        && (has_line_break || text.starts_with(['{', '[']) || text.is_ascii() && head.len() >= 16);
    is_text.then_some(encoding)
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
