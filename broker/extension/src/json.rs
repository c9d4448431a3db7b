//! What native transforms and aggregators read in JSON values: the value at a pointer (RFC 6901) and exact numbers. The document is
//! not parsed into memory.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde::de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use thiserror::Error;

/// What some programs write at the start of UTF-8 text. It is no part of the JSON.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// The path to a value in a JSON document. The empty pointer is the whole document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct JsonPointer {
    tokens: Vec<Token>,
}

/// An invalid pointer.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "invalid JSON pointer {pointer:?}: expected an empty text, or one that starts with /, with ~ only as ~0 and ~1 (RFC 6901)"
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

    /// The JSON text at the pointer's path in `document`; none if the path does not exist or `document` is not JSON. Of several
    /// members with the same name, the last one counts.
    #[must_use]
    pub fn find<'a>(&self, document: &'a [u8]) -> Option<&'a str> {
        find_below(&self.tokens, without_byte_order_mark(document))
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
    #[must_use]
    pub fn get(&self, index: usize) -> &JsonPointer {
        &self.0[index]
    }

    /// Replaces the contents of `found` by the result of [`JsonPointer::find`] for each pointer.
    pub fn find<'a>(&self, document: &'a [u8], found: &mut Vec<Option<&'a str>>) {
        found.clear();
        found.resize(self.0.len(), None);
        if self.0.is_empty() {
            return;
        }
        let is_scanned = self.scan_object(document, found).is_some();
        for (pointer, found) in self.0.iter().zip(found) {
            match &pointer.tokens[..] {
                [_] if is_scanned => (),
                [_, rest @ ..] if is_scanned => *found = found.and_then(|member| find_below(rest, member.as_bytes())),
                _ => *found = pointer.find(document),
            }
        }
    }

    /// Finds the members at which the pointers begin; none if the document is not an object.
    fn scan_object<'a>(&self, document: &'a [u8], found: &mut [Option<&'a str>]) -> Option<()> {
        let text = str::from_utf8(document).ok().filter(|text| text.starts_with('{'))?;
        let mut deserializer = serde_json::Deserializer::from_str(text);
        deserializer.deserialize_map(Members { pointers: &self.0, found }).ok()?;
        deserializer.end().ok()
    }
}

/// Whether JSON text is a number that a sum can use: one within the range of doubles, also in quotes.
#[must_use]
pub fn is_json_number(text: &str) -> bool {
    match JsonNumber::parse_with_quotes(text) {
        Some(JsonNumber::Double(double)) => double.is_finite(),
        other => other.is_some(),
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
            let index = name.parse().ok().filter(|_| canonical);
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

impl TryFrom<String> for JsonPointer {
    type Error = JsonPointerError;

    fn try_from(pointer: String) -> Result<Self, JsonPointerError> {
        pointer.parse()
    }
}

impl From<JsonPointer> for String {
    fn from(pointer: JsonPointer) -> Self {
        pointer.to_string()
    }
}

pub(crate) fn without_byte_order_mark(document: &[u8]) -> &[u8] {
    document.strip_prefix(BYTE_ORDER_MARK).unwrap_or(document)
}

/// The text between the quotes of a JSON string, without the spaces around it. Escapes stay.
pub(crate) fn between_quotes(json: &str) -> Option<&str> {
    Some(json.strip_prefix('"')?.strip_suffix('"')?.trim_ascii())
}

fn find_below<'a>(tokens: &[Token], document: &'a [u8]) -> Option<&'a str> {
    let mut deserializer = serde_json::Deserializer::from_slice(document);
    let found = Below(tokens).deserialize(&mut deserializer).ok()?;
    deserializer.end().ok()?;
    found.map(RawValue::get)
}

/// Keeps the members of an object at which pointers begin. It fails at a name with an escape.
struct Members<'p, 'de> {
    pointers: &'p [JsonPointer],
    found: &'p mut [Option<&'de str>],
}

impl<'de> Visitor<'de> for Members<'_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some((name, value)) = map.next_entry::<&str, &RawValue>()? {
            for (pointer, found) in self.pointers.iter().zip(&mut *self.found) {
                if pointer.tokens.first().is_some_and(|token| token.name == name) {
                    *found = Some(value.get());
                }
            }
        }
        Ok(())
    }
}

/// Follows the path and skips everything else.
struct Below<'p>(&'p [Token]);

impl<'de> DeserializeSeed<'de> for Below<'_> {
    type Value = Option<&'de RawValue>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        match self.0 {
            [] => <&RawValue>::deserialize(deserializer).map(Some),
            _ => deserializer.deserialize_any(self),
        }
    }
}

impl<'de> Visitor<'de> for Below<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let (token, rest) = self.0.split_first().expect("only values on the path are visited");
        let mut found = None;
        while let Some(wanted) = map.next_key_seed(Is(&token.name))? {
            if wanted {
                found = map.next_value_seed(Below(rest))?;
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Self::Value, A::Error> {
        let (token, rest) = self.0.split_first().expect("only values on the path are visited");
        let mut before = token.index.unwrap_or(usize::MAX);
        while before > 0 {
            if sequence.next_element::<IgnoredAny>()?.is_none() {
                return Ok(None);
            }
            before -= 1;
        }
        let found = sequence.next_element_seed(Below(rest))?.flatten();
        while sequence.next_element::<IgnoredAny>()?.is_some() {}
        Ok(found)
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self::Value, E> {
        Ok(None)
    }
}

/// Whether the name of a member is this one.
struct Is<'p>(&'p str);

impl<'de> DeserializeSeed<'de> for Is<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<bool, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Is<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<bool, E> {
        Ok(name == self.0)
    }
}

/// A number.
#[derive(Clone, Copy, Debug)]
pub(crate) enum JsonNumber {
    /// Between -2^63 and 2^64 - 1.
    Integer(i128),
    /// All other numbers. A number beyond the range of doubles is infinite.
    Double(f64),
}

impl JsonNumber {
    /// Reads a number from JSON text; none if it is something else.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if !text.starts_with(|first: char| first == '-' || first.is_ascii_digit()) {
            return None;
        }
        let signed = text.parse::<i64>().map(i128::from);
        match signed.or_else(|_| text.parse::<u64>().map(i128::from)) {
            Ok(integer) => Some(Self::Integer(integer)),
            Err(_) => text.parse().ok().map(Self::Double),
        }
    }

    /// The same, and a string with a decimal number too, as CSV converters and forms write it: `"19.5"`, `"+5"`, `"007"`.
    pub(crate) fn parse_with_quotes(json: &str) -> Option<Self> {
        let Some(text) = between_quotes(json) else { return Self::parse(json) };
        let number = Self::parse(text.strip_prefix('+').unwrap_or(text))?;
        // Rust also reads `-inf` and `-NaN`.
        Some(number).filter(|number| !matches!(number, Self::Double(double) if !double.is_finite()))
    }

    /// The same for a parsed number.
    pub(crate) fn of(number: &serde_json::Number) -> Self {
        let integer = number.as_i64().map(i128::from).or_else(|| number.as_u64().map(i128::from));
        integer.map_or_else(|| Self::Double(number.as_f64().unwrap_or(f64::INFINITY)), Self::Integer)
    }

    /// Compares the exact values; integers are never rounded.
    pub(crate) fn compare(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => a.cmp(&b),
            (Self::Double(a), Self::Double(b)) => a.partial_cmp(&b).unwrap_or(Ordering::Equal),
            (Self::Integer(a), Self::Double(b)) => compare_mixed(a, b),
            (Self::Double(a), Self::Integer(b)) => compare_mixed(b, a).reverse(),
        }
    }
}

fn compare_mixed(integer: i128, double: f64) -> Ordering {
    let whole = double.trunc();
    // The conversion saturates. Beyond 2^64 this does not change the order.
    integer.cmp(&(whole as i128)).then_with(|| 0.0.partial_cmp(&(double - whole)).unwrap_or(Ordering::Equal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(a: &str, b: &str) -> Ordering {
        let parsed = [a, b].map(|text| JsonNumber::parse(text).expect(text));
        parsed[0].compare(parsed[1])
    }

    #[test]
    fn numbers_compare_by_value_and_without_rounding() {
        let ascending = [
            "-1e400",
            "-9223372036854775808",
            "-2.5",
            "-2",
            "-1.5",
            "0",
            "0.5",
            "1",
            "1.5",
            "9007199254740992",
            "9007199254740993",
            "9223372036854775807",
            "18446744073709551615",
            "1e300",
            "1e400",
        ];
        for (i, a) in ascending.iter().enumerate() {
            for (j, b) in ascending.iter().enumerate() {
                assert_eq!(compare(a, b), i.cmp(&j), "{a} and {b}");
            }
        }
        assert_eq!(compare("1", "1.0"), Ordering::Equal);
        assert_eq!(compare("-0", "0.0"), Ordering::Equal);
        assert_eq!(compare("10", "1e1"), Ordering::Equal);
    }

    #[test]
    fn one_scan_finds_the_same_as_each_pointer_alone() {
        let each = ["", "/a", "/a/b", "/a/0", "/c", "/0", "/a"].map(|text| text.parse::<JsonPointer>().expect(text));
        let mut all = JsonPointers::default();
        let indexes = each.each_ref().map(|pointer| all.add(pointer));
        let mut found = Vec::new();
        for document in [
            &br#"{"a":{"b":1.50},"c":"x"}"#[..],
            br#"{"a":{"b":1},"a":[ 2 ]}"#,
            br#"{"c":1,"\u0061":2}"#,
            br#" {"a":1} "#,
            br#"{"a":1} more"#,
            br#"{"a":1,"c":"#,
            b"{\"a\":1,\"z\":\"\xff\"}",
            b"[7]",
            b"\xef\xbb\xbf{\"a\":1}",
            b"",
        ] {
            all.find(document, &mut found);
            assert_eq!(indexes.map(|index| found[index]), each.each_ref().map(|pointer| pointer.find(document)));
        }
    }

    #[test]
    fn a_byte_order_mark_hides_no_field() {
        assert_eq!("/a".parse::<JsonPointer>().expect("valid").find(b"\xef\xbb\xbf{\"a\":1}"), Some("1"));
    }

    #[test]
    fn a_string_is_a_number_only_if_all_of_it_is_a_decimal_one() {
        for (text, number) in [("19.5", "19.5"), (" 5 ", "5"), ("+5", "5"), ("-007", "-7"), ("1e3", "1000")] {
            let read = JsonNumber::parse_with_quotes(&format!("\"{text}\"")).expect(text);
            assert_eq!(read.compare(JsonNumber::parse(number).expect(number)), Ordering::Equal, "{text}");
        }
        for text in ["", "1,5", "1 000", "5 EUR", "0x10", "NaN", "-NaN", "-inf", "1e400"] {
            assert!(!is_json_number(&format!("\"{text}\"")), "{text}");
        }
    }

    #[test]
    fn other_json_values_are_no_numbers() {
        for text in ["true", "null", "\"1\"", "[1]", "inf", "NaN", "+1", ""] {
            assert!(JsonNumber::parse(text).is_none(), "{text}");
        }
    }
}
