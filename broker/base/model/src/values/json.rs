//! The one reader of JSON in records. It reads in place and without recursion: one pass checks a value and finds its
//! members. Produces, reads, filters, aggregates, SQL and tables all use it. UTF-8 and strings are checked with vector
//! instructions.
//!
//! The file is long because it has the whole grammar of JSON, with the searches that make the reader fast.

mod choice;
mod pointer;
mod rewrite;
mod spelling;
mod tree;

use std::borrow::Cow;
use std::fmt;

use wide::u8x16;

use crate::Unmarked as _;
use crate::limits::JSON_DEPTH_MAX;
pub use choice::{Choice, differs_only_by_case};
pub use pointer::{JsonPointer, JsonPointerError, JsonPointers};
pub use rewrite::rewrite_parts;
pub use spelling::{in_one_line, is_same_json};
pub use tree::{Tree, Trees, read_record_tree, read_tree, to_tree, trees};

// `Cursor::nested` has a bit for each level, and names the limit.
const _: () = assert!(JSON_DEPTH_MAX == u128::BITS as usize);

/// The number of plain bytes after which a string is read in blocks, and the size of these blocks.
const LONG_BYTES: usize = 64;

/// Why bytes are not JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JsonError {
    /// The index of the first wrong byte, from 0.
    at: usize,
    cause: &'static str,
}

/// A member of an object.
#[derive(Clone, Copy)]
pub struct Member<'a> {
    /// The name without its quotes, and still escaped.
    raw_name: &'a str,
    has_escapes: bool,
    /// The JSON text of the value.
    pub value: &'a str,
}

/// A position in JSON text. It checks what it passes, so a caller can read a known structure in one pass.
pub struct Cursor<'a> {
    text: &'a str,
    at: usize,
}

impl JsonError {
    /// The index of the first wrong byte.
    pub fn position(&self) -> usize {
        self.at
    }

    /// What the reader expected at that byte.
    pub fn cause(&self) -> &'static str {
        self.cause
    }
}

impl fmt::Display for JsonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at byte {}", self.cause, self.at + 1)
    }
}

impl std::error::Error for JsonError {}

impl<'a> Member<'a> {
    /// Returns the unescaped name.
    #[inline]
    pub fn name(&self) -> Cow<'a, str> {
        if self.has_escapes { unescape(self.raw_name) } else { self.raw_name.into() }
    }
}

/// The JSON text in these bytes, without a byte order mark and without the space around it.
///
/// # Errors
/// If the bytes are not JSON, or nest too deeply.
pub fn check(bytes: &[u8]) -> Result<&str, JsonError> {
    scan(bytes, &mut |_| ())
}

/// Like [`check`], but also calls `visit` with each field if the text is an object.
///
/// # Errors
/// As for [`check`]. `visit` has then got the members before the error.
pub fn scan<'a>(bytes: &'a [u8], visit: &mut (impl FnMut(Member<'a>) + ?Sized)) -> Result<&'a str, JsonError> {
    let mut cursor = Cursor::new(bytes)?;
    cursor.peek();
    let start = cursor.at;
    if !cursor.take_list(*b"{}", |cursor| cursor.member().map(&mut *visit))? {
        cursor.at = value_end(cursor.text, cursor.at, JSON_DEPTH_MAX)?;
    }
    let json = &cursor.text[start..cursor.at];
    cursor.end().map(|()| json)
}

/// The names and values of a valid JSON object; nothing for other JSON.
pub fn members(object: &str) -> impl Iterator<Item = (Cow<'_, str>, &str)> {
    let mut cursor = Cursor { text: if object.starts_with('{') { object } else { "{}" }, at: 1 };
    std::iter::from_fn(move || {
        let member = cursor.member().ok()?;
        cursor.take(b',');
        Some((member.name(), member.value))
    })
}

/// The value of the first of the [`members`] with this name.
pub fn member<'a>(object: &'a str, name: &str) -> Option<&'a str> {
    members(object).find(|member| member.0 == name).map(|member| member.1)
}

/// The elements of a valid array; nothing for other JSON.
pub fn elements(array: &str) -> impl Iterator<Item = &str> {
    let mut cursor = Cursor { text: if array.starts_with('[') { array } else { "[]" }, at: 1 };
    std::iter::from_fn(move || {
        let element = cursor.value(JSON_DEPTH_MAX).ok()?;
        cursor.take(b',');
        Some(element)
    })
}

/// The text of a valid string; none for other JSON.
#[inline]
pub fn string(json: &str) -> Option<Cow<'_, str>> {
    let raw = json.strip_circumfix('"', '"')?;
    Some(if plain_length(raw.as_bytes()) < raw.len() { unescape(raw) } else { raw.into() })
}

/// What a valid value is as a key or a time: the text of a string, and the unchanged JSON of another value. None for
/// null.
pub fn text(json: &str) -> Option<Cow<'_, str>> {
    (json != "null").then(|| string(json).unwrap_or(json.into()))
}

/// Writes a text as a JSON string.
pub fn write_string(text: &str, out: &mut Vec<u8>) {
    if plain_length(text.as_bytes()) < text.len() {
        return serde_json::to_writer(out, text).expect("a text has a JSON form");
    }
    out.push(b'"');
    out.extend_from_slice(text.as_bytes());
    out.push(b'"');
}

/// Writes valid JSON without the space between its tokens, so that a row is one line.
pub fn write_compact(json: &str, out: &mut Vec<u8>) {
    // Unlike a search, the fold reads many bytes at once.
    if !json.starts_with(['{', '[']) || json.bytes().fold(u8::MAX, u8::min) > b' ' {
        return out.extend_from_slice(json.as_bytes());
    }
    let mut cursor = Cursor { text: json, at: 0 };
    while let Some(byte) = cursor.peek() {
        let start = cursor.at;
        if byte != b'"' || cursor.string().is_err() {
            cursor.at = start + 1;
        }
        out.extend_from_slice(&json.as_bytes()[start..cursor.at]);
    }
}

impl<'a> Cursor<'a> {
    /// The start of the text in these bytes, after a byte order mark.
    ///
    /// # Errors
    /// If they are not UTF-8.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Result<Self, JsonError> {
        let text = to_text(bytes)?;
        Ok(Self { text, at: text.len() - text.unmarked().len() })
    }

    /// The text from here on.
    pub fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    /// Takes the next value, and returns its text.
    ///
    /// # Errors
    /// If it is not JSON, or nests too deeply.
    pub fn take_value(&mut self) -> Result<&'a str, JsonError> {
        self.value(JSON_DEPTH_MAX)
    }

    /// Takes the next value if it is an object, and returns whether it is one. `read` gets each name, and must take its
    /// value.
    ///
    /// # Errors
    /// The first one of the text or of `read`.
    pub fn take_object<E: From<JsonError>>(
        &mut self,
        mut read: impl FnMut(&mut Self, &str) -> Result<(), E>,
    ) -> Result<bool, E> {
        self.take_list(*b"{}", |cursor| {
            let (raw_name, has_escapes) = cursor.name()?;
            read(cursor, &if has_escapes { unescape(raw_name) } else { raw_name.into() })
        })
    }

    /// Takes the next value if it is an array, and returns whether it is one. `read` must take one element per call.
    ///
    /// # Errors
    /// The first one of the text or of `read`.
    pub fn take_array<E: From<JsonError>>(&mut self, read: impl FnMut(&mut Self) -> Result<(), E>) -> Result<bool, E> {
        self.take_list(*b"[]", read)
    }

    /// Checks that only space is left.
    ///
    /// # Errors
    /// If there is more.
    #[inline]
    pub fn end(&mut self) -> Result<(), JsonError> {
        if self.peek().is_some() { Err(self.error("expected the end")) } else { Ok(()) }
    }

    #[inline(always)]
    fn take_list<E: From<JsonError>>(
        &mut self,
        [start, end]: [u8; 2],
        mut read: impl FnMut(&mut Self) -> Result<(), E>,
    ) -> Result<bool, E> {
        if !self.take(start) {
            return Ok(false);
        }
        let mut has_more = !self.take(end);
        while has_more {
            read(self)?;
            has_more = self.has_more(end)?;
        }
        Ok(true)
    }
}

/// The steps for one member are inlined, so that its position and its result stay in registers.
impl<'a> Cursor<'a> {
    #[inline]
    fn byte(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips space, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.byte() {
                Some(byte @ b'!'..) => return Some(byte),
                Some(b' ' | b'\n' | b'\r' | b'\t') => self.at += 1,
                other => return other,
            }
        }
    }

    #[inline(always)]
    fn take(&mut self, byte: u8) -> bool {
        let is_there = self.is_at(byte);
        if is_there {
            self.at += 1;
        }
        is_there
    }

    /// Skips space, and tests the next byte. Most JSON has no space.
    #[inline(always)]
    fn is_at(&mut self, byte: u8) -> bool {
        self.byte() == Some(byte) || self.peek() == Some(byte)
    }

    #[inline]
    fn error(&self, cause: &'static str) -> JsonError {
        JsonError { at: self.at, cause }
    }

    /// Takes a comma, or the bracket that ends a list.
    #[inline(always)]
    fn has_more(&mut self, end: u8) -> Result<bool, JsonError> {
        match self.take(b',') {
            false if !self.take(end) => Err(self.error("expected a comma or a closing bracket")),
            has_more => Ok(has_more),
        }
    }

    #[inline(always)]
    fn member(&mut self) -> Result<Member<'a>, JsonError> {
        let (raw_name, has_escapes) = self.name()?;
        Ok(Member { raw_name, has_escapes, value: self.value(JSON_DEPTH_MAX - 1)? })
    }

    /// Takes a name and its colon.
    #[inline(always)]
    fn name(&mut self) -> Result<(&'a str, bool), JsonError> {
        if !self.is_at(b'"') {
            return Err(self.error("expected a name in double quotes"));
        }
        let start = self.at + 1;
        let has_escapes = self.string()?;
        let name = &self.text[start..self.at - 1];
        if self.take(b':') { Ok((name, has_escapes)) } else { Err(self.error("expected a colon")) }
    }

    #[inline(always)]
    fn value(&mut self, depth_max: usize) -> Result<&'a str, JsonError> {
        let is_nested = matches!(self.peek(), Some(b'{' | b'['));
        let start = self.at;
        match is_nested {
            true => self.at = value_end(self.text, start, depth_max)?,
            false => self.scalar()?,
        }
        Ok(&self.text[start..self.at])
    }

    #[inline(always)]
    fn nested(&mut self, depth_max: usize) -> Result<(), JsonError> {
        // A bit for each open list, set for an object. The lowest bit is that of the innermost list.
        let mut objects = 0_u128;
        let mut depth = 0;
        loop {
            let mut expects_value = false;
            if let Some(bracket @ (b'{' | b'[')) = self.peek() {
                if depth == depth_max {
                    return Err(self.error("expected at most 128 levels"));
                }
                self.at += 1;
                expects_value = !self.take(if bracket == b'{' { b'}' } else { b']' });
                if expects_value {
                    objects = objects << 1 | u128::from(bracket == b'{');
                    depth += 1;
                }
            } else {
                self.scalar()?;
            }
            while !expects_value {
                if depth == 0 {
                    return Ok(());
                }
                expects_value = self.has_more(if objects & 1 == 1 { b'}' } else { b']' })?;
                if !expects_value {
                    objects >>= 1;
                    depth -= 1;
                }
            }
            if objects & 1 == 1 {
                self.name()?;
            }
        }
    }

    #[inline(always)]
    fn scalar(&mut self) -> Result<(), JsonError> {
        let word = match self.byte() {
            Some(b'"') => return self.string().map(drop),
            Some(b'-' | b'0'..=b'9') => return self.number(),
            Some(b't') => "true",
            Some(b'f') => "false",
            _ => "null",
        };
        if !self.text.as_bytes()[self.at..].starts_with(word.as_bytes()) {
            return Err(self.error("expected a value"));
        }
        self.at += word.len();
        Ok(())
    }

    /// Takes a string, from its first quote. Returns whether it has escapes.
    #[inline(always)]
    fn string(&mut self) -> Result<bool, JsonError> {
        let bytes = self.text.as_bytes();
        self.at += 1;
        // Most strings are short, and have no escapes.
        let end = self.skip_unmarked(mark_special);
        if bytes.get(end) == Some(&b'"') {
            self.at = end + 1;
            return Ok(false);
        }
        let has_escapes;
        (self.at, has_escapes) = string_end(bytes, end)?;
        Ok(has_escapes)
    }

    #[inline(always)]
    fn number(&mut self) -> Result<(), JsonError> {
        self.at += usize::from(self.byte() == Some(b'-'));
        match self.byte() {
            Some(b'0') => self.at += 1,
            _ => self.digits()?,
        }
        if self.byte() == Some(b'.') {
            self.at += 1;
            self.digits()?;
        }
        if let Some(b'e' | b'E') = self.byte() {
            self.at += 1;
            self.at += usize::from(matches!(self.byte(), Some(b'+' | b'-')));
            self.digits()?;
        }
        Ok(())
    }

    #[inline(always)]
    fn digits(&mut self) -> Result<(), JsonError> {
        let start = self.at;
        self.at = self.skip_unmarked(mark_non_digits);
        while let Some(b'0'..=b'9') = self.byte() {
            self.at += 1;
        }
        if self.at > start { Ok(()) } else { Err(self.error("expected a digit")) }
    }

    /// A position up to which `mark` marks no byte. It is that of the next marked byte, unless that is far or the text
    /// is short.
    #[inline(always)]
    fn skip_unmarked(&self, mark: impl Fn([u8; 16]) -> u8x16) -> usize {
        let bytes = self.text.as_bytes();
        let rest = &bytes[self.at..];
        // The bit after those of the block ends the search.
        let marks = match (rest.first_chunk(), bytes.last_chunk()) {
            (Some(block), _) => mark(*block).to_bitmask() | 1 << 16,
            (None, Some(last)) => (mark(*last).to_bitmask() | 1 << 16) >> (16 - rest.len()),
            (None, None) => 1,
        };
        self.at + marks.trailing_zeros() as usize
    }
}

/// The position after the value at `at`. It has a cursor of its own, so that neither this one nor the caller's must be
/// in memory.
#[inline(never)]
fn value_end(text: &str, at: usize, depth_max: usize) -> Result<usize, JsonError> {
    let mut cursor = Cursor { text, at };
    cursor.nested(depth_max)?;
    Ok(cursor.at)
}

/// The position after the string that continues at `at`, and whether this part has escapes.
#[inline(never)]
fn string_end(bytes: &[u8], mut at: usize) -> Result<(usize, bool), JsonError> {
    let mut has_escapes = false;
    loop {
        at += plain_length(&bytes[at..]);
        at += match bytes[at..] {
            [b'"', ..] => return Ok((at + 1, has_escapes)),
            [b'\\', b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
            [b'\\', b'u', a, b, c, d, ..] if [a, b, c, d].iter().all(u8::is_ascii_hexdigit) => 6,
            [b'\\', ..] => return Err(JsonError { at, cause: "expected an escape" }),
            _ => return Err(JsonError { at, cause: "expected a closing quote" }),
        };
        has_escapes = true;
    }
}

fn to_text(bytes: &[u8]) -> Result<&str, JsonError> {
    simdutf8::compat::from_utf8(bytes).map_err(|error| JsonError { at: error.valid_up_to(), cause: "expected UTF-8" })
}

/// The number of bytes before the first quote, backslash or control character. It tests 16 bytes at once.
#[inline(always)]
fn plain_length(bytes: &[u8]) -> usize {
    let mut at = 0;
    while let Some(chunk) = bytes[at..].first_chunk() {
        if let Some(found) = find_special(*chunk) {
            return at + found;
        }
        at += chunk.len();
        if at == LONG_BYTES {
            at += plain_blocks_length(&bytes[at..]);
        }
    }
    let rest = &bytes[at..];
    let (Some(first), Some(last)) = (rest.first_chunk(), rest.last_chunk()) else {
        return at + rest.iter().take_while(|byte| !matches!(byte, ..b' ' | b'"' | b'\\')).count();
    };
    // The rest has 8 to 15 bytes, so these two halves overlap.
    let halves = u128::from(u64::from_le_bytes(*first)) | u128::from(u64::from_le_bytes(*last)) << 64;
    match find_special(halves.to_le_bytes()) {
        Some(found @ ..8) => at + found,
        Some(found) => bytes.len() + found - 16,
        None => bytes.len(),
    }
}

/// Like `plain_length`, but rounded down to blocks of [`LONG_BYTES`].
fn plain_blocks_length(bytes: &[u8]) -> usize {
    let plain = bytes.as_chunks::<LONG_BYTES>().0.iter().take_while(|block| {
        let chunks = block.as_chunks().0.iter();
        !chunks.fold(u8x16::splat(0), |found, chunk| found | mark_special(*chunk)).any()
    });
    plain.count() * LONG_BYTES
}

/// The index of the first quote, backslash or control character.
#[inline(always)]
fn find_special(bytes: [u8; 16]) -> Option<usize> {
    let found = mark_special(bytes);
    found.any().then(|| found.to_bitmask().trailing_zeros() as usize)
}

#[inline(always)]
fn mark_special(bytes: [u8; 16]) -> u8x16 {
    let block = u8x16::from_array(bytes);
    // This exchanges the quote with the space, which follows the control characters.
    let exchanged = block ^ u8x16::splat(b'"' ^ b' ');
    exchanged.min(u8x16::splat(b' ')).simd_eq(exchanged) | block.simd_eq(u8x16::splat(b'\\'))
}

#[inline(always)]
fn mark_non_digits(bytes: [u8; 16]) -> u8x16 {
    let digits = u8x16::from_array(bytes) ^ u8x16::splat(b'0');
    digits.max(u8x16::splat(10)).simd_eq(digits)
}

/// The text between the quotes of a valid string. Half of a surrogate pair, as a cut JavaScript string has it, gives
/// U+FFFD.
fn unescape(mut raw: &str) -> Cow<'static, str> {
    let mut text = String::with_capacity(raw.len());
    let mut units = Vec::new();
    while let Some(at) = raw.find('\\') {
        text.push_str(&raw[..at]);
        raw = &raw[at..];
        while let Some(unit) = raw.strip_prefix("\\u").and_then(|rest| u16::from_str_radix(rest.get(..4)?, 16).ok()) {
            units.push(unit);
            raw = &raw[6..];
        }
        if units.is_empty() {
            let mut chars = raw[1..].chars();
            text.extend(chars.next().map(|letter| match letter {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            }));
            raw = chars.as_str();
        }
        text.extend(char::decode_utf16(units.drain(..)).map(|char| char.unwrap_or(char::REPLACEMENT_CHARACTER)));
    }
    (text + raw).into()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::any;
    use proptest::test_runner::TestRunner;
    use serde::de::IgnoredAny;

    use super::*;

    const DOCUMENT: &str =
        r#" { "a\u00e9" : [ 1, -0.5e+3, {"b": null, "c": [[], {}]} ], "long text, é\n": "x\\\" y", "t":true } "#;

    #[test]
    fn changed_text_is_valid_exactly_if_serde_accepts_it() {
        let edits = proptest::collection::vec((0..DOCUMENT.len(), any::<proptest::sample::Index>()), 0..3);
        let result = TestRunner::deterministic().run(&edits, |edits| {
            let mut bytes = DOCUMENT.as_bytes().to_vec();
            edits.iter().for_each(|(at, byte)| bytes[*at] = *byte.get(b" \n\"\\{}[],:01-.eu\x01\xff"));
            let is_valid = str::from_utf8(&bytes).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok());
            assert_eq!(check(&bytes).is_ok(), is_valid, "{}", bytes.escape_ascii());
            Ok(())
        });
        result.expect("they agree");
    }

    #[test]
    fn members_have_their_names_and_lose_only_their_space() {
        let mut out = Vec::new();
        for (name, value) in members(check(DOCUMENT.as_bytes()).expect("valid")) {
            write_string(&name, &mut out);
            write_compact(value, &mut out);
        }
        let expected = r#""aé"[1,-0.5e+3,{"b":null,"c":[[],{}]}]"long text, é\n""x\\\" y""t"true"#;
        assert_eq!(String::from_utf8_lossy(&out), expected);
        assert_eq!(string(r#""\ud83d\ude00\/\ud83d!""#).as_deref(), Some("😀/\u{fffd}!"));
    }

    #[test]
    fn the_first_quote_is_found_at_each_place_of_each_length() {
        for length in 0..220 {
            for position in 0..=length {
                let text = "a".repeat(position) + &"\"".repeat(length - position);
                assert_eq!(plain_length(text.as_bytes()), position, "{text}");
            }
        }
    }

    #[test]
    fn each_byte_at_each_place_of_a_string_or_a_number_is_judged_as_serde_does() {
        for length in [1, 7, 12, 13, 14, 15, 16, 17, 33, 150] {
            let digits = "1".repeat(length);
            for text in [format!(r#"["{digits}"]"#), format!("[{digits}]"), digits] {
                for (position, byte) in (0..text.len()).flat_map(|position| (0..0x80).map(move |byte| (position, byte)))
                {
                    let mut bytes = text.clone().into_bytes();
                    bytes[position] = byte;
                    let is_valid = serde_json::from_slice::<IgnoredAny>(&bytes).is_ok();
                    assert_eq!(check(&bytes).is_ok(), is_valid, "{}", bytes.escape_ascii());
                }
            }
        }
    }

    #[test]
    fn objects_and_arrays_have_the_same_deepest_level() {
        for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
            for depth in [JSON_DEPTH_MAX, JSON_DEPTH_MAX + 1] {
                let text = format!("{}1{}", open.repeat(depth), close.repeat(depth));
                assert_eq!(check(text.as_bytes()).is_ok(), depth == JSON_DEPTH_MAX, "{depth} times {open}");
            }
        }
    }

    #[test]
    fn an_error_names_the_place() {
        let deep = "[".repeat(100_000);
        for (text, error) in [
            ("", "expected a value at byte 1"),
            ("{'a':1}", "expected a name in double quotes at byte 2"),
            (r#"{"a":1,}"#, "expected a name in double quotes at byte 8"),
            (r#"{"a":NaN}"#, "expected a value at byte 6"),
            ("{} {}", "expected the end at byte 4"),
            (&deep, "expected at most 128 levels at byte 129"),
        ] {
            assert_eq!(check(text.as_bytes()).expect_err(text).to_string(), error);
        }
    }
}
