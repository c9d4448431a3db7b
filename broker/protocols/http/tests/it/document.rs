//! Rules for the OpenAPI document, so that generated clients work without changes and send only what their caller has
//! set. `.ci/clients` runs the generators; these rules find errors earlier.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::contract::Contract;

/// The allowed first words of an operation's name, because methods of generated clients have this name.
const VERBS: &[&str] = &[
    "abort",
    "accept",
    "acknowledge",
    "activate",
    "add",
    "alter",
    "apply",
    "begin",
    "check",
    "commit",
    "compact",
    "copy",
    "create",
    "delete",
    "describe",
    "download",
    "drain",
    "dry",
    "elect",
    "execute",
    "explain",
    "find",
    "finish",
    "forget",
    "heartbeat",
    "join",
    "leave",
    "list",
    "open",
    "pause",
    "produce",
    "put",
    "read",
    "reassign",
    "receive",
    "redrive",
    "reject",
    "remove",
    "reset",
    "restore",
    "resume",
    "secure",
    "revoke",
    "rotate",
    "run",
    "set",
    "take",
    "truncate",
];

/// A schema of the document, with its path.
type Placed<'d> = (String, &'d Value);

/// Adds a schema and all schemas in it.
fn collect<'d>(place: String, schema: &'d Value, found: &mut Vec<Placed<'d>>) {
    for (name, part) in schema.as_object().into_iter().flatten() {
        let place = format!("{place}/{name}");
        match name.as_str() {
            "properties" => {
                for (property, schema) in part.as_object().expect("properties are an object") {
                    collect(format!("{place}/{property}"), schema, found);
                }
            }
            "oneOf" | "anyOf" | "allOf" | "prefixItems" => {
                for (index, schema) in part.as_array().expect("a list of schemas").iter().enumerate() {
                    collect(format!("{place}/{index}"), schema, found);
                }
            }
            "items" | "additionalProperties" => collect(place, part, found),
            _ => {}
        }
    }
    found.push((place, schema));
}

/// All schemas of components, parameters, bodies and responses.
fn schemas(document: &Value) -> Vec<Placed<'_>> {
    let mut found = Vec::new();
    for (name, schema) in document["components"]["schemas"].as_object().expect("schemas") {
        collect(name.clone(), schema, &mut found);
    }
    let mut rest = vec![("paths".to_owned(), &document["paths"])];
    while let Some((place, value)) = rest.pop() {
        match value {
            Value::Object(object) => {
                for (name, part) in object {
                    let place = format!("{place}{name} ");
                    if name == "schema" { collect(place, part, &mut found) } else { rest.push((place, part)) }
                }
            }
            Value::Array(list) => rest.extend(list.iter().map(|part| (place.clone(), part))),
            _ => {}
        }
    }
    found
}

fn assert_none<'d>(rule: &str, broken: impl Iterator<Item = Placed<'d>>) {
    let broken: Vec<_> = broken.map(|(place, schema)| format!("{place}: {schema}")).collect();
    assert!(broken.is_empty(), "{rule}\n{}", broken.join("\n"));
}

#[test]
fn schemas_suit_generated_clients() {
    let contract = Contract::load();
    let schemas = schemas(contract.document());
    let with = |test: fn(&Value) -> bool| schemas.iter().filter(move |(_, schema)| test(schema)).cloned();
    assert!(schemas.len() > 1000, "the walk finds them");
    assert_none(
        "clients send a default for what is absent: put it in the description",
        with(|schema| schema["default"] != Value::Null),
    );
    assert_none(
        "openapi-python-client stops at `items: false`: say `maxItems`",
        with(|schema| schema["items"] == false),
    );
    assert_none(
        "clients in Java send {} for a map that is absent",
        with(|schema| schema["additionalProperties"] == true),
    );
    let equals = schemas.iter().filter(|(place, _)| place.ends_with("properties/equals")).cloned();
    assert_none("no class in Java can have a property `equals`", equals);
    assert_none(
        "clients in Java and C# read 32 bits of an integer without a format",
        with(|schema| is_of_type(schema, "integer") && schema["format"].is_null()),
    );
}

#[test]
fn no_setting_of_a_topic_takes_null() {
    let contract = Contract::load();
    let settings = contract.document()["components"]["schemas"]["TopicSettings"]["properties"].as_object();
    let nullable = settings.expect("settings").iter().filter(|(_, schema)| is_of_type(schema, "null"));
    let nullable = nullable.map(|(name, schema)| (name.clone(), schema));
    assert_none("some clients send null for each nullable property that is absent, which resets the setting", nullable);
}

#[test]
fn each_form_of_an_object_has_its_own_title() {
    let contract = Contract::load();
    let mut names: BTreeSet<&str> =
        contract.document()["components"]["schemas"].as_object().expect("schemas").keys().map(String::as_str).collect();
    let schemas = schemas(contract.document());
    let forms = schemas.iter().flat_map(|(place, schema)| {
        let forms = ["oneOf", "anyOf"].iter().filter_map(|of| schema[*of].as_array()).flatten();
        forms.map(move |form| (place.clone(), form))
    });
    let nameless = forms.filter(|(_, form)| {
        form["properties"].is_object() && !form["title"].as_str().is_some_and(|title| names.insert(title))
    });
    assert_none("a form needs a title that nothing else has, or its class is called OneOf1", nameless);
}

#[test]
fn operations_are_named_by_verbs_and_have_one_media_type_for_each_body_and_answer() {
    let contract = Contract::load();
    for (path, method, operation) in contract.operations() {
        let name = operation["operationId"].as_str().expect("a name");
        let verb = name.split('_').next().expect("a first word");
        assert!(VERBS.contains(&verb), "{method} {path}: {name} begins with no verb");
        let answers = operation["responses"].as_object().expect("responses").values();
        for message in answers.chain([&operation["requestBody"]]) {
            let types = message["content"].as_object().map_or(0, serde_json::Map::len);
            assert!(types <= 1, "{name}: a client has one type for each body: {message}");
        }
    }
}

#[test]
fn the_page_begins_with_writing_and_reading_and_ends_with_error_codes() {
    let contract = Contract::load();
    let tags = contract.document()["tags"].as_array().expect("tags");
    let names: Vec<_> = tags.iter().map(|tag| tag["name"].as_str().expect("a name")).collect();
    assert_eq!((&names[..3], names.last()), (&["Produce", "Read", "Topics"][..], Some(&"Errors")));
    assert!(
        tags[names.len() - 1]["description"].as_str().is_some_and(|text| text.contains("| `topic-not-found` | 404 |"))
    );
    for (path, _, operation) in contract.operations() {
        let tag = operation["tags"][0].as_str().expect("a tag");
        assert!(names.contains(&tag), "{path}: the page shows {tag} after all others");
    }
}

fn is_of_type(schema: &Value, name: &str) -> bool {
    let kind = &schema["type"];
    kind == name || kind.as_array().is_some_and(|kinds| kinds.iter().any(|kind| kind == name))
}
