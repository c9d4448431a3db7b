//! Says why text is not JSON, in the words of the mistakes that people and programs often make.

use crate::InputError;
use crate::error::Remedy;
use crate::source::line_breaks;

const NOT_A_NUMBER: &str = "JSON has no NaN; write null instead";
const INFINITY: &str = "JSON has no Infinity; write null instead";

/// The first place at which a text is not JSON.
#[derive(Debug)]
pub(super) struct Fault {
    /// The position of the byte.
    pub(super) at: usize,
    /// Whether more text could make it valid.
    pub(super) is_at_end: bool,
    cause: String,
}

/// The mistake at the place of a syntax error in `text`, with its remedy, if it is a well-known one.
pub fn explain_json(text: &[u8], error: &serde_json::Error) -> Option<&'static str> {
    error.is_syntax().then(|| explain(text, Fault::new(text, 0, error).at))?
}

impl Fault {
    /// The fault of an error in `text[start..]`.
    pub(super) fn new(text: &[u8], start: usize, error: &serde_json::Error) -> Self {
        let lines = text[start..].split_inclusive(|&byte| byte == b'\n').take(error.line().saturating_sub(1));
        let after = start + lines.map(<[u8]>::len).sum::<usize>() + error.column();
        let message = error.to_string();
        let cause = message.rsplit_once(" at line ").map_or(&*message, |(cause, _)| cause).to_owned();
        let at = if error.is_eof() { text.len() } else { after.saturating_sub(1).min(text.len()) };
        Self { at, is_at_end: error.is_eof(), cause }
    }

    pub(super) fn trailing(at: usize) -> Self {
        Self { at, is_at_end: false, cause: "trailing characters".to_owned() }
    }

    /// Whether the brackets and strings of the text are as they seem.
    pub(super) fn is_in_one_token(&self, text: &[u8]) -> bool {
        matches!(explain(text, self.at), Some(NOT_A_NUMBER | INFINITY))
    }

    /// The error for a text of whole lines, of which the first has this number.
    pub(super) fn error(&self, text: &[u8], line: u64) -> InputError {
        let before = text[..self.at].rsplit(|&byte| byte == b'\n').next().unwrap_or_default();
        let column = String::from_utf8_lossy(before).chars().count() + 1;
        self.describe(text, line, &format!(" at column {column}"))
    }

    /// The error for a text that begins somewhere in this line.
    pub(super) fn element_error(&self, text: &[u8], line: u64) -> InputError {
        self.describe(text, line, "")
    }

    /// The error for one line, with the format that the line may have instead.
    pub(super) fn line_error(&self, line: &[u8]) -> InputError {
        let error = self.error(line, 1);
        let is_like_json = matches!(line.trim_ascii().first(), Some(b'{' | b'['));
        if is_like_json && explain(line, self.at).is_some() {
            error
        } else if !is_like_json && line.iter().any(|byte| b",;\t".contains(byte)) {
            error.with(Remedy { option: "format", value: "csv", effect: "reads a table" }).with(AS_TEXT)
        } else {
            error.with(AS_TEXT)
        }
    }

    fn describe(&self, text: &[u8], line: u64, column: &str) -> InputError {
        if let Err(invalid) = std::str::from_utf8(text) {
            return InputError::not_utf8().at(line + line_breaks(&text[..invalid.valid_up_to()]));
        }
        if self.is_at_end {
            return InputError::value("not JSON (the value is not complete)").at(line);
        }
        let error = match explain(text, self.at) {
            Some(mistake) => format!("not JSON{column}: {mistake}"),
            None => format!("not JSON ({}{column})", self.cause),
        };
        InputError::value(error).at(line + line_breaks(&text[..self.at]))
    }
}

const AS_TEXT: Remedy = Remedy { option: "format", value: "text", effect: "accepts any line" };

fn explain(text: &[u8], at: usize) -> Option<&'static str> {
    let (before, rest) = text.split_at(at);
    let start = at - before.iter().rev().take_while(|byte| byte.is_ascii_alphabetic()).count();
    let end = at + rest.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
    Some(match (&text[start..end], rest) {
        (b"NaN" | b"nan", _) => NOT_A_NUMBER,
        (b"Infinity" | b"inf" | b"Inf", _) => INFINITY,
        (b"undefined", _) => "JSON has no undefined; write null instead",
        (b"None" | b"True" | b"False", _) => "JSON has null, true and false; in Python, write with json.dumps",
        (_, [b'\'', ..]) => "JSON has no single quotes; use double quotes, or json.dumps in Python",
        (_, [0xe2, 0x80, 0x98..=0x9e, ..]) => "JSON has no curly quotes; use straight double quotes",
        (_, [0xc2, 0xa0, ..]) => "this is a no-break space; use a plain space",
        (_, [b'`', b'`', b'`', ..]) => "this is a code fence of Markdown; remove it",
        (_, [b'/', b'/' | b'*', ..]) => "JSON has no comments; remove them",
        (_, [b'}' | b']', ..]) if before.trim_ascii_end().ends_with(b",") => {
            "JSON has no trailing comma; remove the comma before the bracket"
        }
        _ => return None,
    })
}
