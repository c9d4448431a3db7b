//! JSON pointers (RFC 6901), which find a value without a change of its digits.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::encoding::string_form::string_form;

/// The path to a value in a JSON document. The empty pointer is the whole document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct JsonPointer {
    tokens: Vec<Token>,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "invalid JSON pointer {pointer:?}: expected one like /id or /user/id, or an empty string, with ~ only as ~0 and ~1 (RFC 6901)"
)]
pub struct JsonPointerError {
    pointer: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Token {
    name: String,
    /// The index in an array, if the name is one.
    index: Option<usize>,
}

impl JsonPointer {
    /// The names on its path, from the outside.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.tokens.iter().map(|token| token.name.as_str())
    }

    /// The JSON text at the pointer's path in `document`; none if the path does not exist or `document` is not JSON. Of
    /// several members with the same name, the last one counts.
    pub fn find<'a>(&self, document: &'a [u8]) -> Option<&'a str> {
        let mut found = [None];
        find_all(std::slice::from_ref(self), document, &mut found);
        found[0]
    }

    /// Where the path ends in a `document` that lacks it: the last value on the path, and the name that this value does
    /// not have.
    pub fn find_missing<'a>(&self, document: &'a [u8]) -> Option<(&'a str, &str)> {
        let mut parent = super::check(document).ok()?;
        for token in &self.tokens {
            let Some(child) = token.find(parent) else { return Some((parent, &token.name)) };
            parent = child;
        }
        None
    }
}

/// Several pointers whose values are found with one scan of a document.
#[derive(Clone, Debug, Default)]
pub struct JsonPointers(Vec<JsonPointer>);

impl JsonPointers {
    /// Adds a pointer if it is new, and returns its index.
    pub fn add(&mut self, pointer: &JsonPointer) -> usize {
        self.0.iter().position(|known| known == pointer).unwrap_or_else(|| {
            self.0.push(pointer.clone());
            self.0.len() - 1
        })
    }

    /// The pointer with this index.
    pub fn get(&self, index: usize) -> &JsonPointer {
        &self.0[index]
    }

    /// Replaces the contents of `found` by the result of [`JsonPointer::find`] for each pointer.
    pub fn find<'a>(&self, document: &'a [u8], found: &mut Vec<Option<&'a str>>) {
        found.clear();
        found.resize(self.0.len(), None);
        if !self.0.is_empty() {
            find_all(&self.0, document, found);
        }
    }
}

impl FromStr for JsonPointer {
    type Err = JsonPointerError;

    fn from_str(pointer: &str) -> Result<Self, Self::Err> {
        if pointer.is_empty() {
            return Ok(Self { tokens: Vec::new() });
        }
        let wrong = JsonPointerError { pointer: pointer.to_owned() };
        let Some(rest) = pointer.strip_prefix('/') else { return Err(wrong) };
        let mut tokens = Vec::new();
        for token in rest.split('/') {
            if !token.split('~').skip(1).all(|rest| rest.starts_with(['0', '1'])) {
                return Err(wrong);
            }
            let name = token.replace("~1", "/").replace("~0", "~");
            let canonical = name == "0" || !name.starts_with(['0', '+']);
            let index = if canonical { name.parse().ok() } else { None };
            tokens.push(Token { name, index });
        }
        Ok(Self { tokens })
    }
}

impl fmt::Display for JsonPointer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tokens.iter().try_for_each(|token| write!(f, "/{}", token.name.replace('~', "~0").replace('/', "~1")))
    }
}

string_form!(JsonPointer);

impl Token {
    /// The member or the element that it names in valid JSON.
    fn find<'a>(&self, json: &'a str) -> Option<&'a str> {
        if json.starts_with('[') {
            return super::elements(json).nth(self.index?);
        }
        super::members(json).filter(|(name, _)| *name == self.name).last().map(|(_, value)| value)
    }
}

/// Writes the result of each pointer to `found`, which has only none.
fn find_all<'a>(pointers: &[JsonPointer], document: &'a [u8], found: &mut [Option<&'a str>]) {
    let scanned = super::scan(document, &mut |member| {
        let name = member.name();
        for (pointer, found) in pointers.iter().zip(&mut *found) {
            if pointer.tokens.first().is_some_and(|token| token.name == name) {
                *found = Some(member.value);
            }
        }
    });
    let Ok(json) = scanned else { return find_beside_other_bytes(pointers, document, found) };
    for (pointer, found) in pointers.iter().zip(found) {
        let (start, tokens) = match &pointer.tokens[..] {
            [_, rest @ ..] if json.starts_with('{') => (*found, rest),
            all => (Some(json), all),
        };
        *found = start.and_then(|start| tokens.iter().try_fold(start, |json, token| token.find(json)));
    }
}

/// A text in another encoding than UTF-8, such as a name in Latin-1, does not hide the other fields of its record.
#[cold]
fn find_beside_other_bytes<'a>(pointers: &[JsonPointer], document: &'a [u8], found: &mut [Option<&'a str>]) {
    found.fill(None);
    if str::from_utf8(document).is_ok() {
        return;
    }
    let chunks = document.utf8_chunks().map(|chunk| chunk.valid().to_owned() + &"?".repeat(chunk.invalid().len()));
    let copy: String = chunks.collect();
    let mut in_copy = vec![None; pointers.len()];
    find_all(pointers, copy.as_bytes(), &mut in_copy);
    for (found, json) in found.iter_mut().zip(in_copy) {
        *found = json.and_then(|json| {
            let start = json.as_ptr().addr() - copy.as_ptr().addr();
            str::from_utf8(&document[start..start + json.len()]).ok()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pointers_find_the_last_member_of_a_name_and_nothing_in_invalid_json() {
        let mut all = JsonPointers::default();
        let indexes = ["/a", "/a/b", "/a/0", "/c", "/0", "/a"].map(|text| all.add(&text.parse().expect(text)));
        assert_eq!(indexes, [0, 1, 2, 3, 4, 0]);
        let mut found = Vec::new();
        for (document, expected) in [
            (&br#"{"a":{"b":1.50},"c":"x"}"#[..], [r#"{"b":1.50}"#, "1.50", "", r#""x""#, ""]),
            (br#"{"a":{"b":1},"a":[ 2 ]}"#, ["[ 2 ]", "", "2", "", ""]),
            (br#" {"c":1,"\u0061":{"b":1,"b":2}} "#, [r#"{"b":1,"b":2}"#, "2", "", "1", ""]),
            (b"[7]", ["", "", "", "", "7"]),
            (b"\xef\xbb\xbf{\"a\":1}", ["1", "", "", "", ""]),
            (b"{\"c\":\"Zo\xeb\",\"a\":1}", ["1", "", "", "", ""]),
            (br#"{"a":1} more"#, [""; 5]),
            (br#"{"a":1,"c":"#, [""; 5]),
            (b"", [""; 5]),
        ] {
            all.find(document, &mut found);
            let texts: Vec<_> = found.iter().map(|json| json.unwrap_or_default()).collect();
            assert_eq!(texts, expected, "{}", document.escape_ascii());
        }
    }
}
