//! Reads the token that a user gives to a command, from a file or the environment. No error repeats a part of it.

use std::env;
use std::path::Path;

use levada_model::is_blank;

use super::read_secret;
use crate::failure::Usage;
use crate::input::QUOTES;

/// How a token and a JWT begin.
const PREFIXES: [&str; 2] = ["lvd_", "eyJ"];

/// The token in the file, else in `LEVADA_TOKEN`.
pub(super) fn read(file: Option<&Path>) -> Result<Option<String>, Usage> {
    match (file, env::var_os("LEVADA_TOKEN")) {
        (Some(path), _) if !path.exists() && PREFIXES.iter().any(|start| path.to_string_lossy().starts_with(start)) => {
            Err(Usage("--token-file expects the name of a file; put the token itself into LEVADA_TOKEN".to_owned()))
        }
        (Some(path), _) => {
            let token = read_secret("--token-file", path)?;
            check(&token).map_err(|cause| Usage(format!("cannot use {} for --token-file: {cause}", path.display())))?;
            Ok(Some(token))
        }
        // An empty value is an error too. It is what a failed command leaves, and must not lead to the operator token.
        (None, Some(value)) => {
            let value = value.to_string_lossy();
            let token = only_word(&value).and_then(|token| check(token).map(|()| token.to_owned()));
            token.map(Some).map_err(|cause| Usage(format!("cannot use LEVADA_TOKEN: {cause}")))
        }
        (None, None) => Ok(None),
    }
}

/// The only line that is not empty, without the spaces and the quotes around it.
pub(super) fn only_word(text: &str) -> Result<&str, String> {
    let mut lines =
        text.split(['\n', '\r']).map(|line| line.trim_matches(is_invisible)).filter(|line| !line.is_empty());
    match (lines.next(), lines.count()) {
        (None, _) => Err("it is empty".to_owned()),
        (Some(line), 0) => {
            let unquoted = QUOTES.iter().find_map(|(open, close)| line.strip_circumfix(*open, *close));
            Ok(unquoted.unwrap_or(line).trim_matches(is_invisible))
        }
        (Some(_), more) => Err(format!("it has {} lines; expected one line with only the secret", more + 1)),
    }
}

/// Whether a character is blank, NUL, or the end-of-file mark of DOS.
fn is_invisible(char: char) -> bool {
    is_blank(char) || matches!(char, '\u{1a}' | '\0')
}

/// Tokens, JWTs and tickets have only the characters of base64url, and dots.
fn check(token: &str) -> Result<(), String> {
    match token.chars().enumerate().find(|(_, char)| !char.is_ascii_alphanumeric() && !matches!(char, '_' | '-' | '.'))
    {
        Some((index, char)) => {
            Err(format!("character {} is {char:?}; expected only a token, which begins with lvd_, or a JWT", index + 1))
        }
        None if token.is_empty() => Err("it is empty".to_owned()),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::{check, only_word};

    #[test]
    fn a_token_is_found_between_spaces_empty_lines_and_quotes() {
        for text in ["lvd_1", "lvd_1\r\n\r\n", "\n \"lvd_1\" \n", "'lvd_1'", "“lvd_1”", "lvd_1\u{a0}\u{200b}\r\u{1a}"]
        {
            assert_eq!(only_word(text), Ok("lvd_1"), "{text:?}");
        }
    }

    #[test]
    fn other_text_is_named_without_the_token() {
        for (text, cause) in [
            (" \n", "it is empty"),
            ("\"\"", "it is empty"),
            ("# sensor\nlvd_hidden\n", "it has 2 lines"),
            ("Bearer lvd_hidden", "character 7 is ' '"),
            ("TOKEN=lvd_hidden", "character 6 is '='"),
            ("{\"token\":\"lvd_hidden\"}", "character 1 is '{'"),
        ] {
            let error = only_word(text).and_then(check).expect_err(text);
            assert!(error.starts_with(cause) && !error.contains("hidden"), "{error}");
        }
    }
}
