//! The built-in step that picks and sets fields of JSON values. It parses only the objects that it changes, so all
//! other values keep their text.

use levada_model::json;
use thiserror::Error;

use crate::JsonPointer;

/// Makes a new JSON value from each input.
#[derive(Clone, Debug)]
pub struct JsonMap {
    /// Whether it begins with the input, and not with an empty object.
    keeps_all: bool,
    fields: Vec<(JsonPointer, MappedValue)>,
}

/// The new value of a field.
#[derive(Clone, Debug)]
pub enum MappedValue {
    /// This JSON text.
    Constant(String),
    /// What the input has at this pointer. If it has nothing, the field is not set.
    Input(JsonPointer),
}

/// Why a value cannot be mapped.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JsonMapError {
    /// The input is not JSON.
    #[error("the value is not JSON")]
    NotJson,
    /// A field would be inside of a value that has no fields.
    #[error("cannot set {0}: a value on its path is not an object")]
    NotAnObject(JsonPointer),
    /// The output exceeds the limit.
    #[error("the new value has more than {0} bytes")]
    TooLarge(usize),
}

enum Node<'a> {
    Text(&'a str),
    Object(Vec<(String, Node<'a>)>),
}

impl JsonMap {
    /// A map that keeps the fields of `pick` (none: all fields), and then sets those of `set` in order. Missing objects
    /// on the path to a field are created. The caller limits the depth of the pointers.
    pub fn new(pick: Option<Vec<JsonPointer>>, set: Vec<(JsonPointer, MappedValue)>) -> Self {
        let keeps_all = pick.is_none();
        let picked = pick.into_iter().flatten().map(|pointer| (pointer.clone(), MappedValue::Input(pointer)));
        Self { keeps_all, fields: picked.chain(set).collect() }
    }

    /// The pointers into the input, each with the index of its field.
    pub fn inputs(&self) -> impl Iterator<Item = (usize, &JsonPointer)> {
        self.fields.iter().enumerate().filter_map(|(index, (_, source))| match source {
            MappedValue::Input(pointer) => Some((index, pointer)),
            MappedValue::Constant(_) => None,
        })
    }

    /// The new value for `value`. Adds to `missing` the indexes of the [inputs](Self::inputs) that it lacks.
    ///
    /// # Errors
    /// See [`JsonMapError`]. It stops as soon as the new value exceeds `bytes_max`.
    pub fn apply(&self, value: &[u8], bytes_max: usize, missing: &mut Vec<usize>) -> Result<Vec<u8>, JsonMapError> {
        let input = json::check(value).map_err(|_| JsonMapError::NotJson)?;
        let mut root = Node::Text(if self.keeps_all { input } else { "{}" });
        for (index, (target, source)) in self.fields.iter().enumerate() {
            let text = match source {
                MappedValue::Constant(text) => Some(text.as_str()),
                MappedValue::Input(pointer) => pointer.find(value),
            };
            let Some(text) = text else {
                missing.push(index);
                continue;
            };
            let field = target.names().try_fold(&mut root, Node::member);
            *field.ok_or_else(|| JsonMapError::NotAnObject(target.clone()))? = Node::Text(text);
        }
        let mut out = Vec::new();
        root.write(&mut out, bytes_max)?;
        Ok(out)
    }
}

impl Node<'_> {
    /// The member with this name, which is added if it is missing. None if this is neither an object nor null.
    fn member(&mut self, name: &str) -> Option<&mut Self> {
        if let Self::Text(text) = *self {
            if text != "null" && !text.starts_with('{') {
                return None;
            }
            *self =
                Self::Object(json::members(text).map(|(name, json)| (name.into_owned(), Self::Text(json))).collect());
        }
        let Self::Object(members) = self else { return None };
        let index = members.iter().rposition(|(other, _)| other == name).unwrap_or_else(|| {
            members.push((name.to_owned(), Self::Text("null")));
            members.len() - 1
        });
        Some(&mut members[index].1)
    }

    fn write(&self, out: &mut Vec<u8>, bytes_max: usize) -> Result<(), JsonMapError> {
        match self {
            Self::Text(text) => out.extend_from_slice(text.as_bytes()),
            Self::Object(members) => {
                out.push(b'{');
                for (index, (name, member)) in members.iter().enumerate() {
                    if index > 0 {
                        out.push(b',');
                    }
                    json::write_string(name, out);
                    out.push(b':');
                    member.write(out, bytes_max)?;
                }
                out.push(b'}');
            }
        }
        if out.len() > bytes_max { Err(JsonMapError::TooLarge(bytes_max)) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(pointer: &str) -> JsonPointer {
        pointer.parse().expect("a pointer")
    }

    fn apply(map: &JsonMap, value: &str) -> Result<String, JsonMapError> {
        map.apply(value.as_bytes(), 60, &mut Vec::new()).map(|out| String::from_utf8(out).expect("JSON"))
    }

    #[test]
    fn picked_fields_keep_their_place_and_their_digits() {
        let set = vec![(at("/first"), MappedValue::Input(at("/list/0")))];
        let map = JsonMap::new(Some(vec![at("/a/n"), at("/missing")]), set);
        let mapped = apply(&map, r#"{"a":{"n":12345678901234567890.10,"m":2},"list":[1e2]}"#);
        assert_eq!(mapped.as_deref(), Ok(r#"{"a":{"n":12345678901234567890.10},"first":1e2}"#));
        assert_eq!(apply(&map, "7").as_deref(), Ok("{}"));
    }

    #[test]
    fn a_field_is_set_in_objects_only_and_within_the_limit() {
        let map = JsonMap::new(None, vec![(at("/a/b~1\""), MappedValue::Constant("true".to_owned()))]);
        for value in [r#"{"z":1.0}"#, r#"{"z":1.0,"a":null}"#, r#"{"z":1.0,"a":{"b/\"":0}}"#] {
            assert_eq!(apply(&map, value).as_deref(), Ok(r#"{"z":1.0,"a":{"b/\"":true}}"#));
        }
        assert_eq!(apply(&map, r#"{"a":[]}"#), Err(JsonMapError::NotAnObject(at("/a/b~1\""))));
        assert_eq!(apply(&map, "words"), Err(JsonMapError::NotJson));
        assert_eq!(apply(&map, &format!(r#"{{"z":{}}}"#, "1".repeat(40))), Err(JsonMapError::TooLarge(60)));
    }
}
