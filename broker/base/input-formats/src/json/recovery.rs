//! Finds where an invalid value ends. An invalid line of NDJSON must cost only that line. But the lines of an invalid
//! indented value must not be read as values, although some of them are valid JSON.

use super::fault::Fault;
use super::nesting::Nesting;
use crate::InputError;
use crate::source::Source;

/// Cut lines of NDJSON and the line after them can look like the start of one value, for at most this many lines.
const CUT_LINES_MAX: usize = 3;

/// Moves the source to after the invalid value that begins in `lines`, which were read last. Returns the value's last
/// line and its bytes, up to about `bytes_max`. None if it has only one line.
pub(super) fn skip_value(
    source: &mut Source<'_>,
    lines: &[u8],
    fault: &Fault,
    has_had_values: bool,
    bytes_max: usize,
) -> Result<Option<(u64, Vec<u8>)>, InputError> {
    let first = split(lines).next().unwrap_or_default();
    let valid = &lines[..lines[..fault.at].iter().rposition(|&byte| byte == b'\n').map_or(0, |at| at + 1)];
    let is_long = split(valid).filter(|line| !is_blank(line)).count() > CUT_LINES_MAX;
    let known = if is_long { valid } else { first };
    source.unread(&lines[known.len()..]);

    // `tail` can begin inside of an indented value.
    let is_inside = !has_had_values && indentation(first) > 0 && !begins_with(first, b"{[");
    let mut value = InvalidValue {
        margin: if is_inside { 0 } else { indentation(first) },
        nesting: Nesting::default(),
        is_list: !has_had_values && begins_with(first, b"["),
        takes_object: false,
    };
    split(known).for_each(|line| value.add(line));
    if value.nesting.depth <= 0 && !is_inside && !is_long {
        return Ok(None);
    }
    let is_cut_list = !has_had_values && ends_with(first, b"[") && (value.is_list || fault.is_at_end);
    let is_spread = is_long || is_cut_list || split(lines).skip(1).any(|line| value.shows_spread(first, line));
    let mut last = is_long.then_some(source.line - 1);
    let mut text = known.to_vec();
    loop {
        let number = source.line;
        let Some(line) = source.read_line(b"\n", bytes_max)? else { break };
        if is_blank(&line) {
            continue;
        }
        if !(is_spread || last.is_some() || value.shows_spread(first, &line)) || value.ends_before(&line) {
            source.unread(&line);
            break;
        }
        value.add(&line);
        last = Some(number);
        if text.len() <= bytes_max {
            text.extend(line);
        }
    }
    Ok(last.map(|last| (last, text)))
}

struct InvalidValue {
    /// The indentation of its first line.
    margin: usize,
    nesting: Nesting,
    /// Whether it is an array that may be the whole input.
    is_list: bool,
    /// Whether its last line is at the margin, and an element can follow.
    takes_object: bool,
}

impl InvalidValue {
    fn add(&mut self, line: &[u8]) {
        self.nesting.read_lines(line);
        self.takes_object = indentation(line) <= self.margin && ends_with(line, b",[");
    }

    /// Whether a line after the first is none that NDJSON would have.
    fn shows_spread(&self, first: &[u8], line: &[u8]) -> bool {
        let is_member = begins_with(line, b"\"") && line.windows(2).any(|pair| pair == b"\":");
        let is_element = first.contains(&b'[') && ends_with(line, b",]") && !begins_with(line, b"[");
        !is_blank(line) && (indentation(line) > self.margin || begins_with(line, b"}],") || is_member || is_element)
    }

    fn ends_before(&self, line: &[u8]) -> bool {
        let begins_other = begins_with(line, b"{") && !self.is_list && !self.takes_object;
        indentation(line) <= self.margin && !begins_with(line, b"}]") && (self.nesting.depth <= 0 || begins_other)
    }
}

fn split(lines: &[u8]) -> impl Iterator<Item = &[u8]> {
    lines.split_inclusive(|&byte| byte == b'\n')
}

fn is_blank(line: &[u8]) -> bool {
    line.trim_ascii().is_empty()
}

fn indentation(line: &[u8]) -> usize {
    line.len() - line.trim_ascii_start().len()
}

fn begins_with(line: &[u8], any_of: &[u8]) -> bool {
    line.trim_ascii().first().is_some_and(|byte| any_of.contains(byte))
}

fn ends_with(line: &[u8], any_of: &[u8]) -> bool {
    line.trim_ascii().last().is_some_and(|byte| any_of.contains(byte))
}
