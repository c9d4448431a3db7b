//! Reads JSON objects strictly: unknown, repeated and invalid fields are errors with a JSON pointer to the field. Not
//! here: records, whose values are never parsed into trees.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeInclusive;

use levada_model::CollectTree;
use levada_model::json::{Tree, Trees};
use levada_model::limits::JSON_INTEGER_MAX;
use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_path_to_error::{Segment, Track};

use crate::{ErrorCode, Problem, SecretText, echo};

/// Reads a whole body as an object.
///
/// # Errors
/// 400 `invalid-json` if the body is not JSON, 422 `invalid-field` with a JSON pointer if a field is invalid.
pub fn from_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    let mut reader = serde_json::Deserializer::from_slice(body);
    let mut track = Track::new();
    Object::deserialize(serde_path_to_error::Deserializer::new(&mut reader, &mut track))
        .and_then(|Object(read)| reader.end().map(|()| read))
        .map_err(|error| problem_of(body, &track.path(), &error))
}

fn problem_of(body: &[u8], path: &serde_path_to_error::Path, error: &serde_json::Error) -> Problem {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Problem::new(ErrorCode::InvalidJson, "the body is empty; expected a JSON object");
    }
    if !error.is_data() && !is_valid_json(body, error) {
        return Problem::new(ErrorCode::InvalidJson, format!("the body is not JSON: {error}"));
    }
    let mut pointer = pointer(path);
    let detail = detail_of(error);
    // serde reports a repetition after it has left the field.
    if let Some(name) = detail.strip_circumfix("duplicate field `", '`') {
        pointer = format!("{pointer}/{}", pointer_token(&echo(name)));
    }
    Problem::new(ErrorCode::InvalidField, format!("{}: {detail}", shown(&pointer))).at(pointer, detail)
}

/// The message of serde_json for a syntax error, and also for a value of the wrong type instead of an enum.
const EXPECTED_VALUE: &str = "expected value";

/// Whether the JSON is valid although serde_json reports a syntax error: for a value of the wrong type, or a number
/// that does not fit into a double.
fn is_valid_json(body: &[u8], error: &serde_json::Error) -> bool {
    let detail = without_place(&error.to_string());
    matches!(&*detail, EXPECTED_VALUE | "number out of range")
        && str::from_utf8(body).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

/// Reads a field of an object whose JSON is valid.
///
/// # Errors
/// 422 `invalid-field` with a JSON pointer, which begins at the object.
pub(crate) fn member<'de, T: Deserialize<'de>>(name: &str, json: &'de str) -> Result<T, Problem> {
    if let Ok(read) = serde_json::from_str(json) {
        return Ok(read);
    }
    let mut reader = serde_json::Deserializer::from_str(json);
    let error = serde_path_to_error::deserialize::<_, T>(&mut reader).err().expect("it failed before");
    let pointer = format!("/{name}{}", pointer(error.path()));
    let detail = detail_of(&error.into_inner());
    Err(Problem::new(ErrorCode::InvalidField, format!("{pointer}: {detail}")).at(pointer, detail))
}

/// Escapes a name for use in a JSON pointer (RFC 6901).
pub fn pointer_token(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

fn shown(pointer: &str) -> &str {
    if pointer.is_empty() { "the body" } else { pointer }
}

fn pointer(path: &serde_path_to_error::Path) -> String {
    let mut text = String::new();
    for segment in path {
        let token = match segment {
            Segment::Seq { index } => index.to_string(),
            Segment::Map { key } | Segment::Enum { variant: key } => pointer_token(&echo(key)),
            Segment::Unknown => continue,
        };
        text.push('/');
        text.push_str(&token);
    }
    text
}

/// The message for an error in valid JSON.
fn detail_of(error: &serde_json::Error) -> String {
    match without_place(&error.to_string()) {
        detail if detail == EXPECTED_VALUE => "the value has the wrong type".to_owned(),
        // The string may be a credential that was sent without its object.
        detail if detail.starts_with("invalid type: string") && detail.ends_with("expected an object") => {
            "invalid type: a string, expected an object".to_owned()
        }
        detail => detail,
    }
}

/// Removes serde_json's " at line 1 column 20", because the JSON pointer is clearer.
pub(crate) fn without_place(text: &str) -> String {
    text.rfind(" at line ").map_or(text, |at| &text[..at]).to_owned()
}

/// An object. serde's derive would also accept an array of the fields.
pub(crate) struct Object<T>(pub(crate) T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Only<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Only<T> {
            type Value = Object<T>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map)).map(Object)
            }
        }
        deserializer.deserialize_map(Only(PhantomData))
    }
}

/// Reads an object.
pub(crate) fn object<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    Object::deserialize(deserializer).map(|Object(read)| read)
}

/// Like `object`, for a field that may be absent. Null is an error.
pub(crate) fn object_if_there<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    object(deserializer).map(Some)
}

/// Reads `word` as none, or an object. `form` describes the object in errors.
pub(crate) fn word_or_object<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
    word: &'static str,
    form: &'static str,
) -> Result<Option<T>, D::Error> {
    struct Either<T> {
        word: &'static str,
        form: &'static str,
        object: PhantomData<T>,
    }
    impl<'de, T: Deserialize<'de>> Visitor<'de> for Either<T> {
        type Value = Option<T>;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "{:?} or {}", self.word, self.form)
        }
        fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
            if text == self.word { Ok(None) } else { Err(E::invalid_value(serde::de::Unexpected::Str(text), &self)) }
        }
        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
            T::deserialize(MapAccessDeserializer::new(map)).map(Some)
        }
    }
    deserializer.deserialize_any(Either { word, form, object: PhantomData })
}

/// A list of objects.
pub(crate) fn objects<'de, T: Deserialize<'de>, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    let list = Vec::<Object<T>>::deserialize(deserializer)?;
    Ok(list.into_iter().map(|Object(item)| item).collect())
}

/// A map of objects, without repeated names.
pub(crate) fn named_objects<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, T>, D::Error> {
    Ok(unique_names(deserializer)?.into_iter().map(|(name, Object(item))| (name, item)).collect_tree())
}

/// A map of trees, without repeated names.
pub(crate) fn named_trees<'de, T: Trees, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, T>, D::Error> {
    unique_names(deserializer).map(Trees::from_read)
}

/// An integer that is read with [`whole`], for use as a type.
pub(crate) struct Whole<T>(pub(crate) T);

impl<'de, T: TryFrom<u64>> Deserialize<'de> for Whole<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        whole(deserializer).map(Self)
    }
}

/// Reads an integer from 0 to the largest value of `T`, below 2^53.
pub(crate) fn whole<'de, T: TryFrom<u64>, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    struct WholeVisitor<T>(PhantomData<T>);
    impl<T: TryFrom<u64>> Visitor<'_> for WholeVisitor<T> {
        type Value = T;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            let bits = u32::try_from(8 * size_of::<T>()).expect("integers are small");
            let most = JSON_INTEGER_MAX.min(u64::MAX >> (64 - bits));
            write!(f, "an integer from 0 to {most}")
        }
        fn visit_u64<E: Error>(self, n: u64) -> Result<T, E> {
            match T::try_from(n) {
                Ok(integer) if n <= JSON_INTEGER_MAX => Ok(integer),
                _ => Err(E::invalid_value(serde::de::Unexpected::Unsigned(n), &self)),
            }
        }
    }
    deserializer.deserialize_u64(WholeVisitor(PhantomData))
}

/// Like `whole`, for a field that may be absent. Null is an error.
pub(crate) fn whole_if_there<'de, T: TryFrom<u64>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    whole(deserializer).map(Some)
}

/// Like `whole`, for a field that may be null.
pub(crate) fn required_whole_or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::<Whole<u64>>::deserialize(deserializer)?.map(|Whole(n)| n))
}

/// Like `whole`, for a field in which absent and null have different meanings.
pub(crate) fn whole_or_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Option<u64>>, D::Error> {
    required_whole_or_null(deserializer).map(Some)
}

/// Reads an integer with these limits.
pub(crate) fn whole_within<'de, D: Deserializer<'de>>(
    deserializer: D,
    bounds: RangeInclusive<u64>,
) -> Result<u64, D::Error> {
    struct Within(RangeInclusive<u64>);
    impl Visitor<'_> for Within {
        type Value = u64;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "an integer from {} to {}", self.0.start(), self.0.end())
        }
        fn visit_u64<E: Error>(self, n: u64) -> Result<u64, E> {
            if self.0.contains(&n) { Ok(n) } else { Err(E::invalid_value(serde::de::Unexpected::Unsigned(n), &self)) }
        }
    }
    deserializer.deserialize_u64(Within(bounds))
}

/// Reads a string. For a value of another type, serde's own error would quote the value.
pub(crate) fn secret_text(Tree(value): Tree) -> Result<SecretText, &'static str> {
    match value {
        Value::String(text) => Ok(SecretText(text)),
        _ => Err("expected a string"),
    }
}

/// Reads a secret.
pub(crate) fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SecretText, D::Error> {
    secret_text(Tree::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// Reads an optional secret.
pub(crate) fn secret_if_there<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<SecretText>, D::Error> {
    Option::<Tree>::deserialize(deserializer)?.map(secret_text).transpose().map_err(D::Error::custom)
}

/// Reads a map without repeated names.
pub(crate) fn unique_names<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<BTreeMap<String, T>, D::Error> {
    struct Unique<T>(PhantomData<T>);
    impl<'de, T: Deserialize<'de>> Visitor<'de> for Unique<T> {
        type Value = BTreeMap<String, T>;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }
        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut read = BTreeMap::new();
            while let Some(name) = map.next_key::<String>()? {
                if read.contains_key(&name) {
                    return Err(A::Error::custom(format_args!("duplicate field `{name}`")));
                }
                let value = map.next_value()?;
                read.insert(name, value);
            }
            Ok(read)
        }
    }
    deserializer.deserialize_map(Unique(PhantomData))
}
