//! The forms of JSON Schema that generators write: `$ref`, `allOf`, `anyOf`, `oneOf`, `enum` and `const`. They only say
//! which columns there are, and of which type. Not here: the validation of values, which a table does not do.

use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use serde_json::{Value, json};

use super::{ColumnType, EXAMPLE, SchemaError, as_list, invalid, shorten};

/// The maximum number of steps from a property to its type. Beyond that, the column has JSON text.
const DEPTH_MAX: usize = 32;

/// The type that takes all values of a schema. None if it allows only null, which every column takes.
type Kind = Option<ColumnType>;

struct Resolver<'a> {
    root: &'a Value,
    /// The type of each reference. Each is followed once, so cycles end and the work grows only with the schema's size.
    kinds: BTreeMap<&'a str, Kind>,
}

/// The properties of a schema and of all that it is made of, by name.
pub(super) fn columns(root: &Value) -> Result<BTreeMap<&str, ColumnType>, SchemaError> {
    let mut resolver = Resolver { root, kinds: BTreeMap::new() };
    let all: Vec<_> = resolver.parts()?.into_iter().filter_map(|part| part["properties"].as_object()).collect();
    if all.is_empty() {
        return Err(SchemaError(format!("it has no object \"properties\": write it like {EXAMPLE}")));
    }
    let mut columns = BTreeMap::new();
    for (name, property) in all.into_iter().flatten() {
        // The schema's own type of a property wins.
        let own = ColumnType::of_plain(&root["properties"][name]).ok().filter(|own| *own != ColumnType::Json);
        let kind = resolver.kind(property, 0).map_err(|cause| invalid(name, &cause))?;
        let known = columns.entry(name.as_str()).or_default();
        // A part often repeats the name of a property without its type.
        *known = own.or(widest([*known, kind.filter(|kind| *kind != ColumnType::Json)]));
    }
    Ok(columns.into_iter().map(|(name, kind)| (name, kind.unwrap_or(ColumnType::Json))).collect())
}

impl<'a> Resolver<'a> {
    /// The root, and all schemas that also describe the whole value.
    fn parts(&self) -> Result<Vec<&'a Value>, SchemaError> {
        let mut parts = vec![self.root];
        let mut done = 0;
        let mut known = BTreeSet::from([ptr::from_ref(self.root)]);
        while let Some(&part) = parts.get(done) {
            let target = part["$ref"].as_str().map(|reference| self.find(reference)).transpose();
            let target = target.map_err(|cause| SchemaError(format!("it {cause}")))?.flatten();
            let lists = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|keyword| part[keyword].as_array());
            parts.extend(lists.flatten().chain(target).filter(|other| known.insert(ptr::from_ref(*other))));
            done += 1;
        }
        Ok(parts)
    }

    fn kind(&mut self, schema: &'a Value, depth: usize) -> Result<Kind, String> {
        let plain = ColumnType::of_plain(schema)?;
        if plain != ColumnType::Json || depth == DEPTH_MAX {
            return Ok(Some(plain));
        }
        if *schema == false || *schema == json!({"not": {}}) {
            return Ok(None);
        }
        // A value must fit each keyword, so any of them can give the type.
        let mut kinds = Vec::new();
        if let Some(names) = schema.get("type") {
            let named: Result<Vec<_>, _> = as_list(names).iter().map(|name| ColumnType::named(name, schema)).collect();
            kinds.push(widest(named?));
        }
        kinds.extend(schema["enum"].as_array().map(|values| widest(values.iter().map(kind_of_value))));
        kinds.extend(schema.get("const").map(kind_of_value));
        for choices in ["anyOf", "oneOf"].into_iter().filter_map(|keyword| schema[keyword].as_array()) {
            let choices: Result<Vec<_>, _> = choices.iter().map(|choice| self.kind(choice, depth + 1)).collect();
            kinds.push(widest(choices?));
        }
        for part in schema["allOf"].as_array().into_iter().flatten() {
            kinds.push(self.kind(part, depth + 1)?);
        }
        if let Some(reference) = schema["$ref"].as_str() {
            kinds.push(self.follow(reference, depth)?);
        }
        Ok(match kinds.into_iter().find(|kind| *kind != Some(ColumnType::Json)) {
            Some(Some(ColumnType::String)) => Some(ColumnType::of_string(schema)),
            Some(Some(ColumnType::Date)) if schema["format"] == "date-time" => Some(ColumnType::DateTime),
            kind => kind.unwrap_or(Some(ColumnType::Json)),
        })
    }

    fn follow(&mut self, reference: &'a str, depth: usize) -> Result<Kind, String> {
        if !self.kinds.contains_key(reference) {
            self.kinds.insert(reference, Some(ColumnType::Json));
            if let Some(target) = self.find(reference)? {
                let kind = self.kind(target, depth + 1)?;
                self.kinds.insert(reference, kind);
            }
        }
        Ok(self.kinds[reference])
    }

    /// Resolves a reference. Returns `None` for another document, which the broker never fetches.
    fn find(&self, reference: &str) -> Result<Option<&'a Value>, String> {
        let definitions = ["$defs", "definitions"].into_iter().filter_map(|keyword| self.root[keyword].as_object());
        let mut definitions = definitions.flat_map(|definitions| definitions.values());
        let Some(fragment) = reference.strip_prefix('#') else {
            return Ok(definitions.find(|definition| definition["$id"] == reference));
        };
        let target = self.root.pointer(&decode_percents(fragment));
        let target = target.or_else(|| {
            definitions.find(|definition| definition["$anchor"] == fragment || definition["$id"] == reference)
        });
        let missing = format!("refers to {:?}, which the schema does not have: correct it", shorten(reference));
        target.map(Some).ok_or(missing)
    }
}

fn widest(kinds: impl IntoIterator<Item = Kind>) -> Kind {
    kinds.into_iter().flatten().reduce(ColumnType::widen)
}

fn kind_of_value(value: &Value) -> Kind {
    Some(match value {
        Value::Null => return None,
        Value::Bool(_) => ColumnType::Boolean,
        Value::Number(number) if number.is_i64() => ColumnType::Integer,
        Value::Number(_) => ColumnType::Number,
        Value::String(_) => ColumnType::String,
        Value::Array(_) | Value::Object(_) => ColumnType::Json,
    })
}

/// A reference is a URI, so the name `Id<User>` is written `Id%3CUser%3E`.
fn decode_percents(fragment: &str) -> String {
    let mut pieces = fragment.split('%');
    let mut bytes = pieces.next().unwrap_or_default().as_bytes().to_vec();
    for piece in pieces {
        match piece.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(piece[2..].bytes())),
            None => bytes.extend(std::iter::once(b'%').chain(piece.bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
