//! The JSON of a schema, as a tree. Unlike the JSON of a record, it may have comments, because Java's parser allows
//! them. It can also be deeper: a record in a union needs four levels. Not here: what the JSON means (`parser`).

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use levada_model::json::{self, Cursor, JsonError};
use levada_model::limits::SCHEMA_DEPTH_MAX;
use levada_model::parse_integer;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

use crate::error::{schema_too_deep, shorten};

pub(super) type Attributes = BTreeMap<String, Json>;

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Json {
    /// A number, `true`, `false` or `null`, as it was written.
    Literal(#[serde(serialize_with = "serialize_literal")] String),
    String(String),
    Array(Vec<Json>),
    Object(Attributes),
}

enum ReadError {
    Syntax(JsonError),
    Depth,
}

impl Json {
    /// Parses JSON. The error says what is wrong, and where.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let bytes = without_comments(text);
        let read = Cursor::new(&bytes).map_err(ReadError::from).and_then(|mut cursor| {
            let document = Self::read(&mut cursor, 0)?;
            cursor.end()?;
            Ok(document)
        });
        read.map_err(|error| match error {
            ReadError::Depth => schema_too_deep(),
            ReadError::Syntax(error) => {
                let line = 1 + bytes.iter().take(error.position()).filter(|byte| **byte == b'\n').count();
                let examples = r#"{"type": "record", …} or "string", with its quotes"#;
                format!("the text is not JSON: {error}, in line {line}; an Avro schema looks like {examples}")
            }
        })
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// A whole number from 0 that fits Avro's `int`.
    pub(super) fn as_count(&self) -> Option<u32> {
        let Self::Literal(text) = self else { return None };
        i32::try_from(parse_integer(text).ok()?).ok()?.try_into().ok()
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self, Self::Literal(text) if text == "null")
    }

    /// Compact JSON with sorted members, and with one spelling for each string and each number.
    pub(super) fn to_text(&self) -> String {
        serde_json::to_string(self).expect("its names are strings")
    }

    /// The start of its text, for a message.
    pub(super) fn echo(&self) -> String {
        shorten(&self.to_text()).to_owned()
    }

    fn read(cursor: &mut Cursor<'_>, depth: usize) -> Result<Self, ReadError> {
        if depth > 5 * SCHEMA_DEPTH_MAX {
            return Err(ReadError::Depth);
        }
        let mut members = Attributes::new();
        if cursor.take_object(|cursor, name| {
            Self::read(cursor, depth + 1).map(|value| drop(members.insert(name.to_owned(), value)))
        })? {
            return Ok(Self::Object(members));
        }
        let mut elements = Vec::new();
        if cursor.take_array(|cursor| Self::read(cursor, depth + 1).map(|element| elements.push(element)))? {
            return Ok(Self::Array(elements));
        }
        let scalar = cursor.take_value()?;
        Ok(json::string(scalar).map_or_else(|| Self::Literal(scalar.to_owned()), |text| Self::String(text.into())))
    }
}

impl From<JsonError> for ReadError {
    fn from(error: JsonError) -> Self {
        Self::Syntax(error)
    }
}

/// A number that is equal for equal definitions in the normal form. Docs do not count, and an inner definition counts
/// as its name.
pub(super) fn fingerprint(definition: &Attributes) -> u64 {
    let mut hasher = DefaultHasher::new();
    hash_members(definition, &mut hasher);
    hasher.finish()
}

fn hash_members(members: &Attributes, hasher: &mut DefaultHasher) {
    for (name, value) in members.iter().filter(|(name, _)| *name != "doc") {
        name.hash(hasher);
        hash_value(value, hasher);
    }
    '}'.hash(hasher);
}

fn hash_value(json: &Json, hasher: &mut DefaultHasher) {
    match json {
        Json::Literal(_) | Json::String(_) => json.to_text().hash(hasher),
        Json::Array(elements) => {
            elements.len().hash(hasher);
            elements.iter().for_each(|element| hash_value(element, hasher));
        }
        Json::Object(members) => match (members.get("type").and_then(Json::as_str), members.get("name")) {
            (Some("record" | "error" | "enum" | "fixed"), Some(name)) => hash_value(name, hasher),
            _ => hash_members(members, hasher),
        },
    }
}

fn serialize_literal<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    match (parse_integer(text), text.parse::<f64>()) {
        (Ok(0), _) if text.starts_with("-0.") => serializer.serialize_f64(-0.0),
        (Ok(integer), _) => serializer.serialize_i64(integer),
        (_, Ok(double)) if double.is_finite() => serializer.serialize_f64(double),
        _ => RawValue::from_string(text.to_owned()).expect("it was read as JSON").serialize(serializer),
    }
}

/// Spaces replace the comments, so that an error has its place in the text. A comment without an end stays, and is an
/// error.
fn without_comments(text: &str) -> Vec<u8> {
    let mut bytes = text.as_bytes().to_vec();
    let mut is_in_string = false;
    let mut at = 0;
    while at < bytes.len() {
        let mut comment_length = 0;
        match bytes[at..] {
            [b'"', ..] => is_in_string = !is_in_string,
            [b'\\', ..] => at += 1,
            _ if is_in_string => (),
            [b'/', b'/', ..] => comment_length = text[at..].find(['\n', '\r']).unwrap_or(text.len() - at),
            [b'/', b'*', ..] => match text[at + 2..].find("*/") {
                Some(length) => comment_length = length + 4,
                None => break,
            },
            _ => (),
        }
        bytes.iter_mut().skip(at).take(comment_length).filter(|byte| **byte != b'\n').for_each(|byte| *byte = b' ');
        at += comment_length.max(1);
    }
    bytes
}
