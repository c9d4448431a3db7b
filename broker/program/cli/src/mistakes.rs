//! Mistakes in flags, variables and the configuration file that the parsers report in Rust's words, or not at all. Not
//! here: the rules of single settings (`levada_node`).

use std::env;

use crate::failure::Usage;

const PREFIX: &str = "LEVADA_";
const NUMBER: &str = "expected a whole number from 0, without a unit";
const ADDRESS: &str = "expected an IP address and a port, such as 127.0.0.1:8080";

/// What the standard library, serde and toml say, and what the user reads instead.
const TRANSLATIONS: [(&str, &str); 15] = [
    ("invalid digit found in string", NUMBER),
    ("cannot parse integer from empty string", NUMBER),
    ("expected u32", "expected a whole number from 0 to 4294967295"),
    ("expected u64", NUMBER),
    ("expected usize", NUMBER),
    ("number too large to fit in target type", "the number is too large"),
    ("number too small to fit in target type", "the number is too small"),
    ("number would be zero for non-zero type", "expected 1 or more"),
    ("invalid float literal", "expected a number"),
    ("invalid socket address syntax", ADDRESS),
    ("expected socket address", ADDRESS),
    ("expected a sequence", r#"expected a list, such as ["a", "b"]"#),
    ("expected a boolean", "expected true or false, without quotes"),
    ("wanted string or table", "expected a word in quotes"),
    ("unknown variant", "unknown value"),
];

/// The byte at which a text of TOML is wrong, and why.
pub(crate) fn toml_mistake(text: &str, mut error: toml::de::Error) -> (usize, String) {
    // The error would quote the line, which can have a secret.
    error.set_input(None);
    let byte = text.floor_char_boundary(error.span().unwrap_or_default().start);
    let value = error.span().and_then(|span| text.get(span)).unwrap_or_default().trim_matches(['"', '\'']);
    let cause = match text[byte..].chars().next() {
        Some('‘' | '’' | '“' | '”' | '„') => "TOML has no curly quotes; use straight ones".to_owned(),
        Some('\u{a0}') => "TOML has no non-breaking spaces; use a plain one".to_owned(),
        _ if text.starts_with("```") => "this line belongs to Markdown; remove it".to_owned(),
        _ if may_have_password(value) => error.to_string().replace(value, "…"),
        _ => error.to_string(),
    };
    (byte, in_plain_words(cause.trim_end()))
}

/// Whether a message must not quote this value.
pub(crate) fn may_have_password(text: &str) -> bool {
    let is_address = text.contains('@') && !text.starts_with('@');
    is_address || text.contains("://") || text.to_lowercase().contains("password=")
}

/// The message of a parser, without Rust's words.
pub(crate) fn in_plain_words(message: &str) -> String {
    TRANSLATIONS.iter().fold(message.to_owned(), |message, (theirs, ours)| message.replace(theirs, ours))
}

/// Rejects a variable whose name is one slip away from that of a flag of this command. Other names pass: Kubernetes
/// sets `LEVADA_PORT` for a service of that name, and a script may have `LEVADA_DATA_DIR2`.
pub(crate) fn check_variables(command: &clap::Command) -> Result<(), Usage> {
    let known: Vec<_> = command.get_arguments().filter_map(|flag| flag.get_env()?.to_str()).collect();
    for name in env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
        if !name.starts_with(PREFIX) || name.contains(char::is_numeric) || known.contains(&name.as_str()) {
            continue;
        }
        if let Some(meant) = known.iter().find(|meant| is_slip(name.as_bytes(), meant.as_bytes())) {
            return Err(Usage(format!("there is no variable {name}: write {meant}, or remove it")));
        }
    }
    Ok(())
}

/// Whether one character is added, missing or replaced, or two neighbours are swapped.
fn is_slip(typed: &[u8], meant: &[u8]) -> bool {
    match (typed, meant) {
        ([a, typed @ ..], [b, meant @ ..]) | ([typed @ .., a], [meant @ .., b]) if a == b => is_slip(typed, meant),
        ([a, b], [c, d]) => (a, b) == (d, c),
        _ => typed.len() <= 1 && meant.len() <= 1,
    }
}
