//! Reads JSON as a tree. Nothing else in the program may read a [`Value`].
//!
//! The `Deserialize` of `Value` treats an object whose first key is `$serde_json::private::RawValue` as a wrapper. It
//! parses the wrapped string as JSON, with a new depth limit. So 52 kB of valid JSON can overflow the stack, and an
//! ordinary object can turn into another value. `broker/program/cli/tests/it/json_readers.rs` fails if the binary
//! contains that code.

use std::collections::BTreeMap;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::{Cursor, JsonError, string};
use crate::CollectTree as _;
use crate::limits::JSON_DEPTH_MAX;

/// A value that serde reads with [`read_tree`]. It needs a deserializer of `serde_json`, so it cannot be part of an
/// untagged enum or a flattened field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree(pub Value);

/// The type of a field that holds trees: see [`trees`].
pub trait Trees {
    /// The same type with [`Tree`] in place of [`Value`].
    type Read: DeserializeOwned;

    fn from_read(read: Self::Read) -> Self;
}

/// Converts the text of a number. `None` rejects the number.
type ReadNumber = fn(&str) -> Option<Value>;

/// Reads a setting, a definition or a message, of which no part may change.
///
/// # Errors
/// If the bytes are not JSON or nest too deeply, or if a tree cannot hold a part of them: a number beyond the range of
/// doubles, or half of a surrogate pair.
pub fn read_tree(json: impl AsRef<[u8]>) -> Result<Value, JsonError> {
    let json = json.as_ref();
    let tree = read(json, |number| number.parse().ok().map(Value::Number))?;
    match find_half_surrogate(json) {
        Some(at) => Err(JsonError { at, cause: "expected both halves of a surrogate pair" }),
        None => Ok(tree),
    }
}

/// Reads any JSON that a record may hold, for comparisons. Equal numbers give equal values, so `1.0` is an integer. A
/// number beyond the range of doubles becomes the nearest double, and half of a surrogate pair becomes U+FFFD.
///
/// # Errors
/// If the bytes are not JSON, or nest too deeply.
pub fn read_record_tree(json: impl AsRef<[u8]>) -> Result<Value, JsonError> {
    read(json.as_ref(), number_by_value)
}

/// Takes the place of `json!` and `to_value` for data with a [`RawValue`], which they would read as a [`Value`].
///
/// # Errors
/// If a [`RawValue`] nests too deeply.
pub fn to_tree(data: &impl Serialize) -> Result<Value, JsonError> {
    let json = serde_json::to_vec(data).expect("plain data has a JSON form");
    read(&json, |number| number.parse().ok().map(Value::Number).or_else(|| number_by_value(number)))
}

/// For `#[serde(deserialize_with)]` on every field that has a [`Value`].
///
/// # Errors
/// As for [`read_tree`].
pub fn trees<'de, T: Trees, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::Read::deserialize(deserializer).map(T::from_read)
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        read_tree(json.get()).map(Self).map_err(|error| D::Error::custom(error.cause))
    }
}

impl Trees for Value {
    type Read = Tree;

    fn from_read(Tree(value): Tree) -> Self {
        value
    }
}

impl<T: Trees> Trees for Option<T> {
    type Read = Option<T::Read>;

    fn from_read(read: Self::Read) -> Self {
        read.map(T::from_read)
    }
}

impl<T: Trees> Trees for Vec<T> {
    type Read = Vec<T::Read>;

    fn from_read(read: Self::Read) -> Self {
        read.into_iter().map(T::from_read).collect()
    }
}

impl<T: Trees> Trees for BTreeMap<String, T> {
    type Read = BTreeMap<String, T::Read>;

    fn from_read(read: Self::Read) -> Self {
        read.into_iter().map(|(name, value)| (name, T::from_read(value))).collect_tree()
    }
}

fn read(json: &[u8], read_number: ReadNumber) -> Result<Value, JsonError> {
    let mut cursor = Cursor::new(json)?;
    let tree = take(&mut cursor, JSON_DEPTH_MAX, read_number)?;
    cursor.end().map(|()| tree)
}

fn take(cursor: &mut Cursor<'_>, depth_max: usize, read_number: ReadNumber) -> Result<Value, JsonError> {
    match cursor.peek() {
        Some(b'{') if depth_max > 0 => {
            let mut fields = Map::new();
            cursor.take_object(|cursor, name| {
                fields.insert(name.to_owned(), take(cursor, depth_max - 1, read_number)?);
                Ok(())
            })?;
            Ok(fields.into())
        }
        Some(b'[') if depth_max > 0 => {
            let mut elements = Vec::new();
            cursor.take_array(|cursor| take(cursor, depth_max - 1, read_number).map(|value| elements.push(value)))?;
            Ok(elements.into())
        }
        _ => {
            let out_of_range = cursor.error("expected a number within the range of doubles");
            match cursor.value(0)? {
                "null" => Ok(Value::Null),
                "true" => Ok(true.into()),
                "false" => Ok(false.into()),
                scalar => string(scalar).map(Value::from).or_else(|| read_number(scalar)).ok_or(out_of_range),
            }
        }
    }
}

fn number_by_value(text: &str) -> Option<Value> {
    if let Ok(integer) = text.parse::<i64>().map(Value::from).or_else(|_| text.parse::<u64>().map(Value::from)) {
        return Some(integer);
    }
    let number = text.parse::<f64>().ok()?.clamp(f64::MIN, f64::MAX);
    let is_integer = number.fract() == 0.0 && number.abs() < i64::MAX as f64;
    Some(if is_integer { (number as i64).into() } else { number.into() })
}

/// The position of the first escape in valid JSON that is half of a surrogate pair.
fn find_half_surrogate(json: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        at += json[at..].iter().position(|byte| *byte == b'\\')?;
        match (escaped_unit(json, at), escaped_unit(json, at + 6)) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => at += 12,
            (Some(0xd800..=0xdfff), _) => return Some(at),
            _ => at += 2,
        }
    }
}

/// The UTF-16 code unit of the escape `\uXXXX` at this position.
fn escaped_unit(json: &[u8], at: usize) -> Option<u16> {
    let digits = json.get(at..at + 6)?.strip_prefix(br"\u")?;
    u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{Just, Strategy, any};
    use proptest::test_runner::TestRunner;
    use proptest::{collection, prop_oneof};
    use serde_json::json;

    use super::*;

    const WRAPPER_KEY: &str = "$serde_json::private::RawValue";

    fn values() -> impl Strategy<Value = Value> {
        let strings = prop_oneof![Just(WRAPPER_KEY.to_owned()), Just("[1]".to_owned()), any::<String>()];
        let scalars = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<u64>().prop_map(Value::from),
            any::<f64>().prop_map(Value::from),
            strings.clone().prop_map(Value::from),
        ];
        scalars.prop_recursive(4, 32, 4, move |value| {
            prop_oneof![
                collection::vec(value.clone(), 0..4).prop_map(Value::from),
                collection::vec((strings.clone(), value), 0..4).prop_map(|fields| fields.into_iter().collect()),
            ]
        })
    }

    #[test]
    fn a_written_tree_is_read_back_whatever_its_keys_are() {
        let result = TestRunner::deterministic().run(&values(), |value| {
            assert_eq!(read_tree(format!("{value:#}")), Ok(value.clone()));
            assert_eq!(to_tree(&serde_json::value::to_raw_value(&value).expect("JSON")), Ok(value.clone()));
            assert_eq!(serde_json::from_str::<Tree>(&value.to_string()).expect("a tree"), Tree(value));
            Ok(())
        });
        result.expect("they agree");
    }

    #[test]
    fn a_tree_has_as_many_levels_as_a_record() {
        for (open, close) in [("[", "]"), (r#"{"a":"#, "}")] {
            for depth in [JSON_DEPTH_MAX, JSON_DEPTH_MAX + 1, 100_000] {
                let text = format!("{}1{}", open.repeat(depth), close.repeat(depth));
                assert_eq!(read_tree(&text).is_ok(), depth == JSON_DEPTH_MAX, "{depth} times {open}");
                assert_eq!(read_record_tree(&text).is_ok(), depth == JSON_DEPTH_MAX, "{depth} times {open}");
            }
        }
    }

    #[test]
    fn what_a_tree_cannot_hold_is_an_error_except_in_a_record() {
        for (text, error, of_record) in [
            ("[1e999]", "expected a number within the range of doubles at byte 2", json!([f64::MAX])),
            (r#""a\ud83d""#, "expected both halves of a surrogate pair at byte 3", json!("a\u{fffd}")),
            (r#"{"\ude00":1.0}"#, "expected both halves of a surrogate pair at byte 3", json!({"\u{fffd}": 1})),
        ] {
            assert_eq!(read_tree(text).expect_err(text).to_string(), error);
            assert_eq!(read_record_tree(text), Ok(of_record));
        }
        assert_eq!(read_tree(r#""\\ud83d\ud83d\ude00""#), Ok(json!(r"\ud83d😀")));
    }
}
