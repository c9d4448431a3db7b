//! Shows the line of an error, with carets under the wrong part.

use levada_sql::Position;
use unicode_width::UnicodeWidthStr as _;

use crate::output::one_line;

/// The maximum number of characters that are shown before the wrong part, of it, and after it.
const SHOWN_CHARS_MAX: usize = 60;

/// Two indented lines that are safe for a terminal.
pub(crate) fn mark(text: &str, at: Position) -> String {
    let text = text.replace("\r\n", "\n");
    let line = text.split(['\n', '\r']).nth(at.line as usize - 1).unwrap_or_default();
    let line: Vec<char> = line.chars().collect();
    let (before, rest) = line.split_at((at.column as usize - 1).min(line.len()));
    let (wrong, after) = rest.split_at((at.length as usize).min(rest.len()).min(SHOWN_CHARS_MAX));
    let (hidden_before, before) = before.split_at(before.len().saturating_sub(SHOWN_CHARS_MAX));
    let (after, hidden_after) = after.split_at(after.len().min(SHOWN_CHARS_MAX));
    let [start, end] = [hidden_before, hidden_after].map(|hidden| if hidden.is_empty() { "" } else { "…" });
    let [before, wrong, after] = [before, wrong, after].map(shown);
    let indent = " ".repeat(start.width() + before.width());
    let carets = "^".repeat(wrong.width().max(1));
    format!("  {start}{before}{wrong}{after}{end}\n  {indent}{carets}")
}

fn shown(chars: &[char]) -> String {
    one_line(chars.iter().collect::<String>().replace('\t', " ").as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_carets_are_under_the_wrong_part_as_a_terminal_shows_it() {
        let long = format!("{0}bad{0}", "x".repeat(100));
        let cut = format!("  …{0}bad{0}…\n  {1}^^^", "x".repeat(60), " ".repeat(61));
        for (text, line, column, length, expected) in [
            ("SELECT totl FROM t", 1, 8, 4, "  SELECT totl FROM t\n         ^^^^"),
            ("a\r\n\tb c\r\nd", 2, 4, 1, "   b c\n     ^"),
            ("'日本' 語", 1, 6, 1, "  '日本' 語\n         ^^"),
            ("'\x1b' x", 1, 5, 1, "  '\\u{1b}' x\n           ^"),
            ("SELECT", 1, 7, 0, "  SELECT\n        ^"),
            ("'open\nmore", 1, 1, 10, "  'open\n  ^^^^^"),
            ("a", 9, 9, 9, "  \n  ^"),
            (&long, 1, 101, 3, &cut),
        ] {
            assert_eq!(mark(text, Position { line, column, length }), expected);
        }
    }
}
