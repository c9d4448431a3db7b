//! PostgreSQL's text of one value as JSON. Not here: rows and keys (`converter`).

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use levada_model::json;
use levada_model::limits::JSON_DEPTH_MAX;

use crate::ColumnKind;

/// The maximum nesting depth of arrays in a value. PostgreSQL allows 6 dimensions, and arrays of domains of arrays.
const ARRAY_DEPTH_MAX: usize = 16;

/// Writes values. It keeps its buffers, so that a value needs no allocation.
#[derive(Default)]
pub(crate) struct ValueWriter {
    /// Spare buffers for array elements that have escapes.
    spare: Vec<String>,
    /// The number of arrays around the current value.
    depth: usize,
}

impl ValueWriter {
    /// Writes a value as JSON. Returns `None` if PostgreSQL does not write such a text for this kind. A value without a
    /// form in JSON, such as `NaN` or `infinity`, becomes a string with PostgreSQL's text.
    pub(crate) fn write(&mut self, kind: &ColumnKind, text: &str, out: &mut Vec<u8>) -> Option<()> {
        self.depth = 0;
        self.write_value(kind, text, out)
    }

    fn write_value(&mut self, kind: &ColumnKind, text: &str, out: &mut Vec<u8>) -> Option<()> {
        match kind {
            ColumnKind::Boolean => out.extend_from_slice(match text {
                "t" => b"true",
                "f" => b"false",
                _ => return None,
            }),
            ColumnKind::Int | ColumnKind::BigInt | ColumnKind::Double | ColumnKind::Decimal { .. } => match text {
                _ if is_number(text.as_bytes()) => out.extend_from_slice(text.as_bytes()),
                "NaN" | "Infinity" | "-Infinity" => json::write_string(text, out),
                _ => return None,
            },
            ColumnKind::Date if let Some(date) = text.strip_suffix(" BC") => write_early_date(date, out)?,
            ColumnKind::String | ColumnKind::Date | ColumnKind::Time => json::write_string(text, out),
            ColumnKind::Bytes => write_base64(text.strip_prefix("\\x")?.as_bytes(), out)?,
            ColumnKind::Timestamp => write_timestamp(text, out),
            ColumnKind::Json => match json::check(text.as_bytes()) {
                // The row adds a level. A record that nests too deeply would lose all its columns.
                Ok(value) if !is_deeper(value, JSON_DEPTH_MAX - 1 - self.depth) => json::write_compact(value, out),
                _ => json::write_string(text, out),
            },
            // A JSON array would lose bounds such as those of `[0:1]={7,8}`, and give other elements for a position.
            ColumnKind::Array { .. } if text.starts_with('[') || has_arrays_for_strings(kind, text) => {
                json::write_string(text, out);
            }
            ColumnKind::Array { element, delimiter } => {
                let mut rest = text;
                self.write_array(element, char::from(*delimiter), &mut rest, out)?;
                if !rest.is_empty() {
                    return None;
                }
            }
        }
        Some(())
    }

    /// Takes one array from the start of `rest`. A value can have other dimensions than its column declares.
    fn write_array(&mut self, kind: &ColumnKind, delimiter: char, rest: &mut &str, out: &mut Vec<u8>) -> Option<()> {
        *rest = rest.strip_prefix('{')?;
        if self.depth == ARRAY_DEPTH_MAX {
            return None;
        }
        self.depth += 1;
        out.push(b'[');
        if !rest.starts_with('}') {
            self.write_element(kind, delimiter, rest, out)?;
            while let Some(next) = rest.strip_prefix(delimiter) {
                *rest = next;
                out.push(b',');
                self.write_element(kind, delimiter, rest, out)?;
            }
        }
        *rest = rest.strip_prefix('}')?;
        out.push(b']');
        self.depth -= 1;
        Some(())
    }

    fn write_element(&mut self, kind: &ColumnKind, delimiter: char, rest: &mut &str, out: &mut Vec<u8>) -> Option<()> {
        if rest.starts_with('{') {
            return self.write_array(element_of(kind).unwrap_or(kind), delimiter, rest, out);
        }
        let mut unquoted = self.spare.pop().unwrap_or_default();
        let text = if rest.starts_with('"') {
            take_quoted(rest, &mut unquoted)?;
            Some(unquoted.as_str())
        } else {
            let (text, after) = rest.split_at(rest.find([delimiter, '}'])?);
            *rest = after;
            (text != "NULL").then_some(text)
        };
        match text {
            None => out.extend_from_slice(b"null"),
            Some(text) => {
                let mut kind = kind;
                while let Some(element) = element_of(kind)
                    && !text.starts_with(['{', '['])
                {
                    kind = element;
                }
                self.write_value(kind, text, out)?;
            }
        }
        self.spare.push(unquoted);
        Some(())
    }
}

fn element_of(kind: &ColumnKind) -> Option<&ColumnKind> {
    if let ColumnKind::Array { element, .. } = kind { Some(element) } else { None }
}

/// Whether an array of strings has more dimensions than its column. SQL would read the inner arrays as strings without
/// a warning, so the record gets PostgreSQL's text, which is no array.
fn has_arrays_for_strings(kind: &ColumnKind, text: &str) -> bool {
    text.strip_prefix('{').is_some_and(|rest| match element_of(kind) {
        Some(element) => has_arrays_for_strings(element, rest),
        None => *kind == ColumnKind::String,
    })
}

/// Takes a text in double quotes from the start of `rest`, and puts it into `out` without its escapes.
fn take_quoted(rest: &mut &str, out: &mut String) -> Option<()> {
    out.clear();
    *rest = &rest[1..];
    loop {
        let (plain, after) = rest.split_at(memchr::memchr2(b'"', b'\\', rest.as_bytes())?);
        out.push_str(plain);
        let mut chars = after.chars();
        let is_end = chars.next() == Some('"');
        if !is_end {
            out.push(chars.next()?);
        }
        *rest = chars.as_str();
        if is_end {
            return Some(());
        }
    }
}

/// Whether it is a number of JSON.
fn is_number(text: &[u8]) -> bool {
    let whole = text.trim_prefix(b"-");
    let mut rest = if let [b'0', rest @ ..] = whole { Some(rest) } else { after_digits(whole) };
    if let Some([b'.', fraction @ ..]) = rest {
        rest = after_digits(fraction);
    }
    if let Some([b'e', b'+' | b'-', exponent @ ..]) = rest {
        rest = after_digits(exponent);
    }
    matches!(rest, Some([]))
}

/// Returns the rest after the leading digits, or `None` if there are no such digits.
fn after_digits(text: &[u8]) -> Option<&[u8]> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then(|| &text[count..])
}

/// A date before Christ gets the year of ISO 8601, in which 1 BC is the year 0. SQL would ignore a `BC` after a date.
fn write_early_date(date: &str, out: &mut Vec<u8>) -> Option<()> {
    let (year, rest) = date.split_once('-')?;
    let iso = match year.parse::<u16>().ok()?.checked_sub(1)? {
        0 => format!("0000-{rest}"),
        year => format!("-{year:06}-{rest}"),
    };
    json::write_string(&iso, out);
    Some(())
}

/// RFC 3339 has no form for `infinity`, for years before Christ, and for those after 9999.
fn write_timestamp(text: &str, out: &mut Vec<u8>) {
    let start = out.len();
    let plain = text.trim_suffix("+00").as_bytes();
    if plain.get(10) != Some(&b' ') || !plain.last().is_some_and(u8::is_ascii_digit) {
        return json::write_string(text, out);
    }
    json::write_string(&text[..plain.len()], out);
    if out.len() == start + plain.len() + 2 {
        out[start + 11] = b'T';
    }
    out.pop();
    out.extend_from_slice(b"Z\"");
}

fn write_base64(hex: &[u8], out: &mut Vec<u8>) -> Option<()> {
    // A multiple of 3, so that only the last piece gets padding.
    const PIECE_BYTES: usize = 192;
    let mut bytes = [0; PIECE_BYTES];
    let mut encoded = [0; PIECE_BYTES / 3 * 4];
    out.push(b'"');
    for piece in hex.chunks(2 * PIECE_BYTES) {
        let (pairs, []) = piece.as_chunks() else { return None };
        for (byte, [high, low]) in bytes.iter_mut().zip(pairs) {
            *byte = (char::from(*high).to_digit(16)? << 4 | char::from(*low).to_digit(16)?) as u8;
        }
        let length = BASE64_STANDARD.encode_slice(&bytes[..pairs.len()], &mut encoded).ok()?;
        out.extend_from_slice(&encoded[..length]);
    }
    out.push(b'"');
    Some(())
}

/// Whether valid JSON has more levels than these.
fn is_deeper(value: &str, levels: usize) -> bool {
    if memchr::memchr2_iter(b'[', b'{', value.as_bytes()).count() <= levels {
        return false;
    }
    let mut depth = 0;
    let mut is_in_string = false;
    let mut bytes = value.bytes();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            _ if is_in_string => (),
            b'[' | b'{' if depth == levels => return true,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            _ => (),
        }
    }
    false
}
