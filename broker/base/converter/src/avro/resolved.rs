//! Writes a schema as Java's parser holds it: each named type is defined at its first use, also one of a reference, and
//! a type has none of the attributes that only other kinds of types know. The input is normal forms, so all names are
//! full names.

use std::collections::HashMap;

use levada_model::limits::SCHEMA_DEPTH_MAX;

use super::Avro;
use super::document::{Attributes, Json};

/// The attributes that Java keeps only where they have a meaning.
const RESERVED: [&str; 9] = ["aliases", "doc", "fields", "items", "name", "namespace", "size", "symbols", "values"];

/// The definitions that are not written yet, by their names. They have only names for the named types within them.
#[derive(Default)]
struct Definitions(HashMap<String, Attributes>);

/// Returns the schema with its references written out, or `None` if the result is nested too deeply.
pub(crate) fn resolved(avro: &Avro) -> Option<String> {
    let mut definitions = Definitions::default();
    for form in &avro.reference_forms {
        definitions.take_from(&mut Json::parse(form).ok()?);
    }
    let mut root = Json::parse(str::from_utf8(&avro.normal_form).ok()?).ok()?;
    definitions.take_from(&mut root);
    definitions.put_into(&mut root, 0)?;
    Some(root.to_text())
}

impl Definitions {
    /// Replaces each definition in a type by its name.
    fn take_from(&mut self, json: &mut Json) {
        parts(json).into_iter().for_each(|part| self.take_from(part));
        let Json::Object(attributes) = json else { return };
        let keyword = attributes.get("type").and_then(Json::as_str).unwrap_or_default().to_owned();
        let known: &[&str] = match keyword.as_str() {
            "record" | "error" => &["aliases", "doc", "name", "fields"],
            "enum" => &["aliases", "doc", "name", "symbols"],
            "fixed" => &["aliases", "doc", "name", "size"],
            "array" => &["items"],
            "map" => &["values"],
            "null" | "boolean" | "int" | "long" | "float" | "double" | "bytes" | "string" => &[],
            _ => return *json = Json::String(keyword),
        };
        attributes.retain(|key, _| known.contains(&key.as_str()) || !RESERVED.contains(&key.as_str()));
        if let Some(name) = attributes.get("name").and_then(Json::as_str).map(str::to_owned) {
            self.0.insert(name.clone(), std::mem::take(attributes));
            *json = Json::String(name);
        } else if attributes.len() == 1 {
            *json = Json::String(keyword);
        }
    }

    /// Replaces the first use of each name by its definition. `depth` also counts unions.
    fn put_into(&mut self, json: &mut Json, depth: usize) -> Option<()> {
        if depth > 2 * SCHEMA_DEPTH_MAX {
            return None;
        }
        if let Some((name, mut attributes)) = json.as_str().and_then(|name| self.0.remove_entry(name)) {
            // Otherwise it would get the namespace of the record around it.
            if depth > 0 && !name.contains('.') {
                attributes.insert("namespace".to_owned(), Json::String(String::new()));
            }
            *json = Json::Object(attributes);
        }
        parts(json).into_iter().try_for_each(|part| self.put_into(part, depth + 1))
    }
}

/// The types directly within a type.
fn parts(json: &mut Json) -> Vec<&mut Json> {
    let attributes = match json {
        Json::Array(branches) => return branches.iter_mut().collect(),
        Json::Object(attributes) => attributes,
        Json::Literal(_) | Json::String(_) => return Vec::new(),
    };
    match attributes.get("type").and_then(Json::as_str) {
        Some("array") => attributes.get_mut("items").into_iter().collect(),
        Some("map") => attributes.get_mut("values").into_iter().collect(),
        Some("record" | "error") => {
            let Some(Json::Array(fields)) = attributes.get_mut("fields") else { return Vec::new() };
            fields
                .iter_mut()
                .filter_map(|field| if let Json::Object(field) = field { field.get_mut("type") } else { None })
                .collect()
        }
        _ => Vec::new(),
    }
}
