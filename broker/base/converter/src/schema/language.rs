//! Notices a schema whose text is of another language than its request says. Without `schemaType`, a request says Avro.

use levada_model::{SchemaType, json};

/// A sentence with the remedy, if the text does not look like a schema of this language.
pub(super) fn doubt(stated: SchemaType, text: &str) -> Option<String> {
    let seen = language_of(text.trim()).filter(|seen| *seen != stated)?;
    let name = match seen {
        SchemaType::Avro => "Avro",
        SchemaType::Protobuf => "Protobuf",
        SchemaType::Json => "a JSON Schema",
    };
    Some(format!("the text looks like {name}: if it is, set schemaType to {seen} (--type on the command line)"))
}

/// Guesses the language of a schema. Returns `None` if it is unclear: `{"type":"string"}` is valid in two languages.
fn language_of(text: &str) -> Option<SchemaType> {
    if json::check(text.as_bytes()).is_err() {
        let mut first_words = text.lines().filter_map(|line| line.trim_start().split([' ', '=']).next());
        return first_words
            .any(|word| matches!(word, "syntax" | "edition" | "message"))
            .then_some(SchemaType::Protobuf);
    }
    let mut seen = None;
    for (name, value) in json::members(text) {
        match (&*name, value.trim_matches('"')) {
            ("type", "record" | "enum" | "fixed") => return Some(SchemaType::Avro),
            ("type", "object" | "integer" | "number") => return Some(SchemaType::Json),
            ("$schema" | "$ref" | "properties" | "allOf" | "anyOf" | "oneOf" | "pattern", _) => {
                seen = Some(SchemaType::Json)
            }
            ("fields", _) if value.starts_with('[') => seen = seen.or(Some(SchemaType::Avro)),
            _ => {}
        }
    }
    seen
}
