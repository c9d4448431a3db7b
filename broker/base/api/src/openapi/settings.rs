//! The schemas of the settings of topics and queues, which follow from the rules of the settings.

use std::collections::BTreeMap;

use levada_model::limits::{JSON_INTEGER_MAX, NODES_MAX};
use levada_model::{ConfigKey, KafkaSetting, QueueConfig, TopicName};
use serde_json::Value;
use utoipa::openapi::schema::{AdditionalProperties, KnownFormat, ObjectBuilder, SchemaFormat, SchemaType, Type};
use utoipa::openapi::{RefOr, Schema};

use super::schemas;
use crate::queues::QueueSettings;
use crate::topics::TopicSettings;

schemas! {
    QueueSettings = queue_settings_schema;
    TopicSettings = topic_settings_schema;
}

fn queue_settings_schema() -> RefOr<Schema> {
    let topic = TopicName::new("TOPIC").expect("it is a name");
    let defaults = QueueConfig::for_topic(&topic, BTreeMap::new()).expect("the defaults are valid").effective();
    let mut settings = ObjectBuilder::new().description(Some("Queue settings by name"));
    for key in QueueConfig::keys() {
        let default = &defaults[key.name];
        let setting = ObjectBuilder::new()
            .description(Some(format!("{}; allowed: {}; default: {default}", key.effect, key.rule)))
            .schema_type(kind(default))
            .format(default.is_number().then_some(SchemaFormat::KnownFormat(KnownFormat::Int64)));
        settings = settings.property(key.name, setting);
    }
    settings.into()
}

fn topic_settings_schema() -> RefOr<Schema> {
    let object = ObjectBuilder::new()
        .description(Some("Topic settings by name"))
        .additional_properties(Some(AdditionalProperties::<Schema>::FreeForm(false)));
    let object = KafkaSetting::all().iter().fold(object, |object, key| {
        let text = ObjectBuilder::new().schema_type(Type::String);
        object.property(key.name, text.description(Some("stored only for Kafka tools; it has no effect")))
    });
    let object = ConfigKey::all().iter().fold(object, |object, key| {
        let typed = setting(key);
        let types = [kind(&key.default_value()), Type::String];
        object.property(
            key.name,
            if key.takes_text() { typed.schema_type(types.into_iter().collect::<SchemaType>()) } else { typed },
        )
    });
    object.into()
}

/// The schema of all settings in responses. Later versions may add settings.
pub(crate) fn all_settings() -> ObjectBuilder {
    ConfigKey::all()
        .iter()
        .fold(ObjectBuilder::new(), |object, key| object.property(key.name, setting(key)).required(key.name))
}

/// The schema of one setting: an integer, a number, an object, a word or a module, as its default and its rule say,
/// with the limits of the rule.
fn setting(key: &ConfigKey) -> ObjectBuilder {
    let default = key.default_value();
    let schema = ObjectBuilder::new()
        .description(Some(format!("{}; allowed: {}; default: {default}", key.effect, key.rule)))
        .schema_type(kind(&default));
    if default.is_number() {
        let (least, most) = bounds(key.rule);
        // Without a format, generated clients in Java and C# use 32 bits.
        let format = if default.is_f64() { KnownFormat::Double } else { KnownFormat::Int64 };
        let format = SchemaFormat::KnownFormat(format);
        return schema.format(Some(format)).minimum(Some(least)).maximum(Some(most));
    }
    if default.is_boolean() {
        return schema;
    }
    if default.is_object() {
        return schema.additional_properties(Some(AdditionalProperties::<Schema>::FreeForm(true)));
    }
    // A rule has every allowed word in quotation marks.
    let words = key.rule.split('"').skip(1).step_by(2);
    if let Some(word) = words.clone().next()
        && words.clone().any(|word| word.starts_with("module:"))
    {
        return schema.pattern(Some(format!("^({word}|module:[a-zA-Z0-9._-]{{1,249}}(@[1-9][0-9]*)?)$")));
    }
    schema.enum_values(Some(words))
}

fn kind(default: &Value) -> Type {
    match default {
        Value::Number(number) if number.is_f64() => Type::Number,
        Value::Number(_) => Type::Integer,
        Value::Object(_) => Type::Object,
        Value::Bool(_) => Type::Boolean,
        _ => Type::String,
    }
}

/// The limits in a rule such as `-1 (unlimited) or an integer from 0 to 2^53 - 1`.
fn bounds(rule: &str) -> (i64, i64) {
    let range = rule.split(", ").next().unwrap_or(rule);
    let (least, most) = range.split_once("from ").and_then(|(_, range)| range.split_once(" to ")).expect("a range");
    let special = rule.split_once(" (").and_then(|(special, _)| special.parse().ok());
    let least = special.unwrap_or_else(|| least.parse().expect("a number"));
    let most = match most {
        "2^53 - 1" => JSON_INTEGER_MAX.cast_signed(),
        "the number of nodes" => NODES_MAX as i64,
        number => number.parse().expect("a number"),
    };
    (least, most)
}

#[cfg(test)]
mod tests {
    use levada_model::TopicConfig;
    use serde_json::json;

    use super::*;

    /// Whether the rule accepts the value, and whether its schema does.
    fn takes(key: &ConfigKey, schema: &Value, value: &Value) -> (bool, bool) {
        let by_rule = TopicConfig::new(&BTreeMap::from([(key.name.to_owned(), value.clone())])).is_ok();
        let by_schema = match value.as_f64() {
            Some(n) => schema["minimum"].as_f64() <= Some(n) && Some(n) <= schema["maximum"].as_f64(),
            None if schema["type"] == "object" => value.is_object(),
            None if schema["type"] == "boolean" => value.is_boolean(),
            None => match (schema["enum"].as_array(), schema["pattern"].as_str(), value.as_str()) {
                (Some(words), ..) => words.contains(value),
                (None, Some(pattern), Some(text)) => {
                    let (word, _) = pattern["^(".len()..].split_once('|').expect("a word or a module");
                    text == word || text.starts_with("module:")
                }
                _ => false,
            },
        };
        (by_rule, by_schema)
    }

    #[test]
    fn the_schema_of_a_setting_takes_what_its_rule_takes() {
        for key in ConfigKey::all() {
            let schema = serde_json::to_value(setting(key).build()).expect("plain data");
            let mut values = vec![key.default_value()];
            match (schema["minimum"].as_i64(), schema["maximum"].as_i64()) {
                (Some(least), Some(most)) => values.extend([least - 1, least, most, most + 1].map(Value::from)),
                _ if schema["type"] == "object" => {
                    values.extend([json!({"properties": {}}), json!([]), json!("other")])
                }
                _ if schema["type"] == "boolean" => values.extend([json!(true), json!([])]),
                _ if schema["pattern"].is_string() => {
                    values.extend(["module:m", "module:m@2", "other"].map(Value::from))
                }
                _ => values.extend(schema["enum"].as_array().expect("words").iter().cloned().chain([json!("other")])),
            }
            for value in values {
                let (by_rule, by_schema) = takes(key, &schema, &value);
                assert_eq!(by_rule, by_schema, "{}: {value}", key.name);
            }
        }
    }
}
