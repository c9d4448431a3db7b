//! Splits input into JSON values. A value ends with the line that closes its brackets, so NDJSON and indented values
//! need no option. The elements of an array are read byte by byte, because a long array often has one line.
//!
//! Not here: the syntax, which `serde_json` checks.

mod fault;
mod nesting;
mod recovery;

use std::io::BufRead as _;
use std::ops::Range;

use levada_model::BYTE_ORDER_MARK;
use serde_json::value::RawValue;

use self::fault::Fault;
pub use self::fault::explain_json;
pub use self::nesting::Nesting;
use crate::error::Remedy;
use crate::source::{Source, line_breaks};
use crate::{ErrorKind, Format, InputError, Options};

/// The byte before each value of a JSON text sequence (RFC 7464).
const RECORD_SEPARATOR: u8 = 0x1e;

/// The number of bytes of a line that decide whether its `[` begins an array.
const LOG_PREFIX_BYTES_MAX: usize = 128;

/// A value with the line in which it begins.
type LocatedValue = (u64, Box<RawValue>);

pub(crate) struct JsonValues<'a> {
    source: Source<'a>,
    splits_arrays: bool,
    /// Whether the user has not said what an array means.
    is_format_assumed: bool,
    stops_at_array_faults: bool,
    bytes_max: usize,
    /// Whole lines with valid values, of which those from `at` on are not returned yet.
    lines: Vec<u8>,
    at: usize,
    /// The number of the line that has the byte `at`.
    line: u64,
    /// The first line of the array whose elements come next.
    array_line: Option<u64>,
    has_had_values: bool,
    has_had_array: bool,
}

impl<'a> JsonValues<'a> {
    pub(crate) fn new(source: Source<'a>, options: &Options) -> Self {
        Self {
            source,
            splits_arrays: options.format == Format::Array,
            is_format_assumed: options.is_format_assumed,
            stops_at_array_faults: options.stops_at_array_faults,
            bytes_max: options.value_bytes_max,
            lines: Vec::new(),
            at: 0,
            line: 1,
            array_line: None,
            has_had_values: false,
            has_had_array: false,
        }
    }

    pub(crate) fn read(&mut self, notes: &mut Vec<String>) -> Result<Option<LocatedValue>, InputError> {
        loop {
            if let Some(found) = self.take_value() {
                return Ok(Some(found));
            }
            if let Some(array_line) = self.array_line {
                match self.read_element(array_line)? {
                    Some(found) => return Ok(Some(found)),
                    None => continue,
                }
            }
            let is_first = !self.has_had_values;
            if self.splits_arrays && self.enter_array()? {
                if !is_first {
                    self.check_array_is_alone(self.source.line)?;
                }
                continue;
            }
            let line = self.source.line;
            let Some(first) = self.source.read_line(b"\n", self.bytes_max).map_err(advise_array)? else {
                return Ok(None);
            };
            if self.splits_arrays && line == 1 && !self.has_had_values && first.starts_with(b"{") {
                notes.push("the input begins with an object, not an array, so the object is one record".to_owned());
            }
            let may_be_list = is_first && self.is_format_assumed && !self.splits_arrays;
            let may_be_list = may_be_list && first.trim_ascii_start().starts_with(b"[");
            if !may_be_list && let Ok(json) = serde_json::from_slice::<&RawValue>(&first) {
                self.check_array_is_alone(line)?;
                self.has_had_values = true;
                return Ok(Some((line, json.to_owned())));
            }
            let lines = self.complete(first, line)?;
            if is_list_of_objects(&lines) {
                if !self.has_had_values {
                    notes.push("the input is an array of several lines, so each element is a record".to_owned());
                }
                self.has_had_values = true;
                self.source.unread(&lines);
                self.enter_array()?;
            } else if may_be_list && self.is_whole_list(&lines, line)? {
                self.source.unread(&lines);
                self.source.line = line;
                self.enter_array()?;
            } else if !lines.trim_ascii().is_empty() {
                self.check_array_is_alone(line)?;
                self.has_had_values = true;
                (self.lines, self.at, self.line) = (lines, 0, line);
            }
        }
    }

    /// Decides about the array with which `lines` and the input begin. An array of objects is a list of values if it is
    /// the whole input. Any other array is a row if other values follow.
    fn is_whole_list(&mut self, lines: &[u8], line: u64) -> Result<bool, InputError> {
        let array = next_value(lines, 0).expect("the lines were checked").expect("they begin with an array");
        let is_whole = skip_gap(lines, array.end) == lines.len() && self.skip_space()?.is_none();
        let array = str::from_utf8(&lines[array]).expect("JSON is UTF-8");
        let has_only_objects = levada_model::json::elements(array).all(|element| element.starts_with('{'));
        if is_whole == has_only_objects { Ok(is_whole) } else { Err(ambiguous_array().at(line)) }
    }

    /// Rejects a value that shares the input with a split array, unless the user has asked for the split. That array
    /// may be a line of NDJSON.
    fn check_array_is_alone(&self, line: u64) -> Result<(), InputError> {
        if self.splits_arrays && self.is_format_assumed && self.has_had_array {
            return Err(ambiguous_array().at(line));
        }
        Ok(())
    }

    /// The next value of the lines that were read before.
    fn take_value(&mut self) -> Option<LocatedValue> {
        let range = next_value(&self.lines, self.at).expect("the lines were checked")?;
        let line = self.line + line_breaks(&self.lines[self.at..range.start]);
        let text = &self.lines[range.clone()];
        (self.at, self.line) = (range.end, line + line_breaks(text));
        Some((line, in_one_line(text)))
    }

    /// Adds lines until they are whole values. If that fails, it skips what belongs to the invalid value.
    fn complete(&mut self, mut lines: Vec<u8>, line: u64) -> Result<Vec<u8>, InputError> {
        let mut nesting = Nesting::default();
        nesting.read_lines(&lines);
        let mut count = 1_u64;
        let fault = loop {
            // A cut line of NDJSON never closes, so the first lines are checked at once. Later checks are rare, to stay
            // linear.
            if nesting.depth <= 0 || count <= 4 || count.is_power_of_two() {
                match check_values(&lines) {
                    Ok(()) => return Ok(lines),
                    Err(fault) if !fault.is_at_end => break fault,
                    Err(_) => {}
                }
            }
            let Some(next) = self.source.read_line(b"\n", self.bytes_max)? else {
                match check_values(&lines) {
                    Ok(()) => return Ok(lines),
                    Err(fault) => break fault,
                }
            };
            nesting.read_lines(&next);
            lines.extend(next);
            count += 1;
            if lines.len() > self.bytes_max {
                return Err(advise_array(InputError::too_large("the value", self.bytes_max).at(line)));
            }
        };
        let last = recovery::skip_value(&mut self.source, &lines, &fault, self.has_had_values, self.bytes_max)?;
        Err(match last {
            Some((last, text)) => {
                fault.error(&lines, line).and(format!("lines {line} to {last} are skipped")).about(&text)
            }
            None => {
                let first = lines.split_inclusive(|&byte| byte == b'\n').next().unwrap_or_default();
                check_values(first).err().unwrap_or(fault).line_error(first).at(line).about(first)
            }
        })
    }

    /// Reads the `[` if an array is next.
    fn enter_array(&mut self) -> Result<bool, InputError> {
        let is_array =
            self.skip_space()? == Some(b'[') && (self.stops_at_array_faults || !is_line_of_log(&self.peek_line()?));
        if is_array {
            self.has_had_values = true;
            self.has_had_array = true;
            self.source.consume(1);
            self.array_line = Some(self.source.line);
        }
        Ok(is_array)
    }

    /// The start of the present line, which stays unread. Unlike [`Source::head`], it copies only these bytes.
    fn peek_line(&mut self) -> Result<Vec<u8>, InputError> {
        let mut start = Vec::new();
        while start.len() < LOG_PREFIX_BYTES_MAX
            && let Some(&byte) = self.source.buffer()?.first()
            && byte != b'\n'
        {
            start.push(byte);
            self.source.consume(1);
            // A line of a log has none of them in its brackets, and live input may pause after them.
            if matches!(byte, b'{' | b'"') {
                break;
            }
        }
        self.source.unread(&start);
        Ok(start)
    }

    /// Reads an element and the `,` or `]` after it. None if the array ends without one.
    fn read_element(&mut self, array_line: u64) -> Result<Option<LocatedValue>, InputError> {
        self.skip_space()?;
        let line = self.source.line;
        let mut text = Vec::new();
        let mut nesting = Nesting::default();
        let end = loop {
            let bytes = self.source.buffer()?;
            let end = bytes.iter().position(|&byte| nesting.ends_element(byte));
            let length = end.map_or(bytes.len(), |end| end + 1);
            text.extend_from_slice(&bytes[..length]);
            self.source.consume(length);
            if end.is_some() || length == 0 {
                break end.and_then(|_| text.pop());
            }
            if text.len() > self.bytes_max {
                return Err(InputError::too_large("the element", self.bytes_max).at(line));
            }
        };
        self.source.line += line_breaks(&text);
        if end == Some(b']') {
            self.array_line = None;
            if text.is_empty() {
                return Ok(None);
            }
        }
        match (serde_json::from_slice::<&RawValue>(&text), end) {
            (Ok(json), Some(_)) => Ok(Some((line, in_one_line(json.get().as_bytes())))),
            (Err(error), _) if end.is_some() || !error.is_eof() => {
                let fault = Fault::new(&text, 0, &error);
                let error = fault.element_error(&text, line).about(&text);
                let is_enclosed = !self.stops_at_array_faults && end.is_some() && is_enclosed(&text);
                Err(if is_enclosed || fault.is_in_one_token(&text) { error } else { error.fatal() })
            }
            _ => {
                let cause = format!("the input ends inside of the array that begins in line {array_line}");
                Err(InputError::value(cause).at(line).fatal())
            }
        }
    }

    /// The next byte that is no white space. It stays unread.
    fn skip_space(&mut self) -> Result<Option<u8>, InputError> {
        loop {
            match self.source.buffer()?.first().copied() {
                Some(byte) if byte.is_ascii_whitespace() => {
                    self.source.line += u64::from(byte == b'\n');
                    self.source.consume(1);
                }
                other => return Ok(other),
            }
        }
    }
}

/// The one value of a line.
pub(crate) fn parse_line(line: &[u8]) -> Result<Box<RawValue>, InputError> {
    match serde_json::from_slice::<&RawValue>(line) {
        Ok(json) => Ok(in_one_line(json.get().as_bytes())),
        Err(error) => Err(Fault::new(line, 0, &error).line_error(line).about(line)),
    }
}

pub(crate) fn begins_list_of_objects(text: &[u8]) -> bool {
    text.trim_ascii_start().strip_prefix(b"[").is_some_and(|rest| rest.trim_ascii_start().starts_with(b"{"))
}

/// Checks that the text is one value, or objects and arrays in a row. Other values in a row, like `1 2`, are more
/// likely a table.
fn check_values(text: &[u8]) -> Result<(), Fault> {
    let mut at = 0;
    let mut has_scalar = false;
    while let Some(range) = next_value(text, at)? {
        has_scalar |= !b"{[".contains(&text[range.start]);
        let next = skip_gap(text, range.end);
        if has_scalar && (at > 0 || next < text.len()) {
            return Err(Fault::trailing(if at > 0 { range.start } else { next }));
        }
        at = range.end;
    }
    Ok(())
}

/// Where the first value from `at` on is.
fn next_value(text: &[u8], at: usize) -> Result<Option<Range<usize>>, Fault> {
    let start = skip_gap(text, at);
    match serde_json::Deserializer::from_slice(&text[start..]).into_iter::<&RawValue>().next() {
        None => Ok(None),
        Some(Ok(json)) => Ok(Some(start..start + json.get().len())),
        Some(Err(error)) => Err(Fault::new(text, start, &error)),
    }
}

/// Skips what can be between values: a comma after an object, white space, and the byte order marks of joined files.
fn skip_gap(text: &[u8], mut at: usize) -> usize {
    at += usize::from(text[..at].ends_with(b"}") && text[at..].starts_with(b","));
    loop {
        match text.get(at) {
            Some(&(b' ' | b'\t' | b'\r' | b'\n' | RECORD_SEPARATOR)) => at += 1,
            _ if text[at..].starts_with(BYTE_ORDER_MARK.as_bytes()) => at += BYTE_ORDER_MARK.len(),
            _ => return at,
        }
    }
}

/// Whether brackets or quotes show that an invalid element ends where it seems to. In `'a, 2, b'`, the 2 only looks
/// like an element.
fn is_enclosed(element: &[u8]) -> bool {
    match element.trim_ascii() {
        [b'{', .., b'}'] | [b'[', .., b']'] => true,
        [open @ .., b'"'] => {
            let mut nesting = Nesting::default();
            !open.is_empty() && open.iter().all(|&byte| nesting.read(byte))
        }
        _ => false,
    }
}

/// Whether a line that begins with `[` is like `[warn]` or `[1234] started`.
fn is_line_of_log(start: &[u8]) -> bool {
    let Some(end) = start.iter().position(|&byte| byte == b']') else { return false };
    let (brackets, after) = start.split_at(end + 1);
    let is_word = !brackets.contains(&b',') && check_values(brackets).is_err();
    !brackets[1..].contains(&b'[') && (is_word || !matches!(after.trim_ascii(), [] | [b'[' | b'{', ..]))
}

/// Whether valid lines begin with an array of objects that has several lines: the form in which programs export
/// records.
fn is_list_of_objects(lines: &[u8]) -> bool {
    lines.trim_ascii().contains(&b'\n') && begins_list_of_objects(lines)
}

/// A valid value. One with several lines loses its white space, so that it can be printed as a line.
fn in_one_line(json: &[u8]) -> Box<RawValue> {
    let mut bytes = json.to_vec();
    if json.contains(&b'\n') {
        let mut nesting = Nesting::default();
        bytes.retain(|&byte| nesting.read(byte) || !byte.is_ascii_whitespace());
    }
    RawValue::from_string(String::from_utf8(bytes).expect("JSON is UTF-8")).expect("the value was checked")
}

fn ambiguous_array() -> InputError {
    InputError::value("the input is ambiguous: an array can be one record, or a list of records")
        .with(Remedy { option: "format", value: "json", effect: "stores each array as one record" })
        .with(Remedy { option: "format", value: "array", effect: "stores each element as a record" })
        .fatal()
}

fn advise_array(error: InputError) -> InputError {
    match error.kind {
        ErrorKind::TooLarge if error.line.is_some() => {
            error.with(Remedy { option: "format", value: "array", effect: "reads an array of any length" })
        }
        _ => error,
    }
}
