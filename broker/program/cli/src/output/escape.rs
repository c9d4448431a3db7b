//! Keeps users' text text: it cannot begin a line, send a command to a terminal, or reverse the text around it.

use std::fmt::Write as _;

/// Bytes as one line that is safe for a terminal: control characters are escaped, and all bytes that are not ASCII if
/// the bytes are not UTF-8.
pub(crate) fn one_line(bytes: &[u8]) -> String {
    std::str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), |text| escape_except(text, &[]))
}

/// Escapes like [`one_line`], but keeps line breaks and tabs.
pub(super) fn safe_lines(text: &str) -> String {
    escape_except(text, &['\n', '\t'])
}

/// A text with its own lines within other output. Each line begins with a bar, so that none can pass for a line of the
/// command.
pub(crate) fn quoted_lines(text: &str) -> String {
    text.lines().map(|line| format!("| {}", safe_lines(line))).collect::<Vec<_>>().join("\n")
}

/// Puts a JSON value on one line. A line break in JSON is white space between tokens.
pub(crate) fn json_line(json: &str) -> String {
    json.replace(['\n', '\r'], " ")
}

/// Makes a JSON value safe to print on a terminal. JSON requires escapes only for characters below the space.
pub(crate) fn safe_json(json: &str) -> String {
    let mut safe = String::with_capacity(json.len());
    for char in json.chars() {
        match char {
            // These can only be white space between tokens.
            '\n' | '\t' => safe.push(char),
            '\r' => safe.push(' '),
            _ if is_control(char) => write!(safe, "\\u{:04x}", u32::from(char)).expect("a string can grow"),
            _ => safe.push(char),
        }
    }
    safe
}

fn escape_except(text: &str, kept: &[char]) -> String {
    let mut safe = String::with_capacity(text.len());
    for char in text.chars() {
        if is_control(char) && !kept.contains(&char) { safe.extend(char.escape_default()) } else { safe.push(char) }
    }
    safe
}

/// Includes Unicode's separators of lines and paragraphs, and its overrides of the writing direction.
fn is_control(char: char) -> bool {
    char.is_control() || matches!(char, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_line_has_no_control_characters() {
        assert_eq!(one_line("ü {\"a\":1}".as_bytes()), "ü {\"a\":1}");
        assert_eq!(one_line(b"a\r\nb\x1b[2J"), "a\\r\\nb\\u{1b}[2J");
        assert_eq!(one_line("\u{9b}\u{2028}\u{202e}".as_bytes()), "\\u{9b}\\u{2028}\\u{202e}");
        assert_eq!(one_line(b"\xffa\n"), "\\xffa\\n");
    }

    #[test]
    fn lines_keep_only_their_layout() {
        assert_eq!(safe_lines("a\tb\nc\r\x07"), "a\tb\nc\\r\\u{7}");
    }

    #[test]
    fn no_line_of_a_quoted_text_begins_with_its_own_words() {
        assert_eq!(quoted_lines("SELECT 'a\r\nwarning: b\rc'"), "| SELECT 'a\n| warning: b\\rc'");
    }

    #[test]
    fn json_keeps_its_value() {
        let json = "{\"a\":\r\"ü\u{7f}\u{9b}\u{202e}\\n\"}";
        assert_eq!(safe_json(json), r#"{"a": "ü\u007f\u009b\u202e\n"}"#);
        let [safe, original] = [&safe_json(json), json].map(|json| serde_json::from_str::<Value>(json).expect("JSON"));
        assert_eq!(safe, original);
    }
}
