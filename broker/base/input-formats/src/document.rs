//! Reads one document as a whole, such as a config or a processor. Not here: its syntax.

use std::borrow::Cow;
use std::io::Read;

use levada_model::limits::BODY_BYTES_MAX;

use crate::source::{Source, line_breaks};
use crate::{InputError, encoding, packing};

/// The text of a file, which may be packed. See [`decode_document`].
///
/// # Errors
/// If reading fails, or the file is no text, or has more than [`BODY_BYTES_MAX`] bytes.
pub fn read_document(input: impl Read + Send) -> Result<String, InputError> {
    let limit = BODY_BYTES_MAX as u64;
    let mut bytes = Vec::new();
    packing::unpack(Source::new(input), limit)?.take(limit + 1).read_to_end(&mut bytes)?;
    if bytes.len() > BODY_BYTES_MAX {
        return Err(InputError::too_large("the document", limit));
    }
    decode_document(&bytes).map(Cow::into_owned)
}

/// The text of UTF-8, or of UTF-16 with a byte order mark. It removes the mark, and does not copy UTF-8.
///
/// # Errors
/// If the bytes are neither.
pub fn decode_document(bytes: &[u8]) -> Result<Cow<'_, str>, InputError> {
    let (encoding, mark_bytes) = encoding::detect(bytes, None);
    if mark_bytes == 0 && encoding::may_be_utf16(bytes) {
        return Err(encoding::unmarked_utf16().and("save it as UTF-8"));
    }
    let bytes = &bytes[mark_bytes..];
    encoding.decode_without_bom_handling_and_without_replacement(bytes).ok_or_else(|| {
        let error = InputError::value(format!("not {}; save the file as UTF-8", encoding.name())).fatal();
        match std::str::from_utf8(bytes) {
            Err(invalid) if encoding == encoding_rs::UTF_8 => {
                error.at(1 + line_breaks(&bytes[..invalid.valid_up_to()]))
            }
            _ => error,
        }
    })
}
