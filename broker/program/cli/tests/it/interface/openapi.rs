//! Lists an OpenAPI document: its operations, and the schemas that they use. Not listed: texts, examples and limits.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Listing, REQUIRES};

/// Who writes the values of a schema. A client must not have to send more, and must not get less.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sender {
    Client,
    Broker,
}

struct Lister<'a> {
    listing: &'a mut Listing,
    schemas: &'a Value,
    listed: BTreeSet<(&'a str, Sender)>,
}

pub(super) fn add_operations(listing: &mut Listing, document: &Value) {
    let mut lister = Lister { listing, schemas: &document["components"]["schemas"], listed: BTreeSet::new() };
    for (path, operations) in members(&document["paths"]) {
        for (method, operation) in members(operations) {
            lister.add_operation(&format!("{} {path}", method.to_uppercase()), operation);
        }
    }
}

impl<'a> Lister<'a> {
    fn add_operation(&mut self, item: &str, operation: &'a Value) {
        // Generated clients name their methods and classes after these.
        self.listing.add(item, [format!("operation {}", text(&operation["operationId"]))]);
        self.listing.add(item, elements(&operation["tags"]).map(|tag| format!("tag {}", text(tag))));
        for parameter in elements(&operation["parameters"]) {
            let name = format!("{} {}", text(&parameter["in"]), text(&parameter["name"]));
            self.listing.add(item, (parameter["required"] == true).then(|| format!("{REQUIRES}{name}")));
            self.add_schema(&format!("{item} {name}"), &parameter["schema"], Sender::Client);
        }
        let body = &operation["requestBody"];
        self.listing.add(item, (body["required"] == true).then(|| format!("{REQUIRES}body")));
        self.add_message(&format!("{item} body"), body, Sender::Client);
        for (status, response) in members(&operation["responses"]) {
            self.listing.add(item, [status]);
            self.add_message(&format!("{item} {status}"), response, Sender::Broker);
        }
    }

    fn add_message(&mut self, item: &str, message: &'a Value, sender: Sender) {
        for (name, part) in ["content", "x-other-content", "headers"].iter().flat_map(|key| members(&message[key])) {
            self.add_schema(&format!("{item} {name}"), &part["schema"], sender);
        }
    }

    fn add_schema(&mut self, item: &str, schema: &'a Value, sender: Sender) {
        self.listing.add(item, elements(&schema["type"]).map(text));
        self.listing.add(item, elements(&schema["enum"]).map(Value::to_string));
        let prefix = if sender == Sender::Client { REQUIRES } else { "always " };
        self.listing.add(item, elements(&schema["required"]).map(|field| format!("{prefix}{}", text(field))));
        if let Some((_, name)) = schema["$ref"].as_str().and_then(|reference| reference.rsplit_once('/')) {
            self.listing.add(item, [name]);
            if self.listed.insert((name, sender)) {
                self.add_schema(&format!("schema {name}"), &self.schemas[name], sender);
            }
        }
        for (name, field) in members(&schema["properties"]) {
            self.add_schema(&format!("{item}.{name}"), field, sender);
        }
        for inner in ["items", "prefixItems", "additionalProperties"].iter().flat_map(|key| elements(&schema[key])) {
            if inner.is_object() {
                self.add_schema(&format!("{item}[]"), inner, sender);
            }
        }
        for part in ["allOf", "anyOf", "oneOf"].iter().flat_map(|key| elements(&schema[key])) {
            let item = part["title"].as_str().map_or_else(|| item.to_owned(), |title| format!("{item} as {title}"));
            self.add_schema(&item, part, sender);
        }
    }
}

/// The members of an object that may be absent.
fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The elements of an array that may be absent. Any other value is one element.
fn elements(value: &Value) -> std::slice::Iter<'_, Value> {
    match value {
        Value::Null => [].iter(),
        Value::Array(elements) => elements.iter(),
        _ => std::slice::from_ref(value).iter(),
    }
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}
