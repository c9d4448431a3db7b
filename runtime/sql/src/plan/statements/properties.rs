//! What follows `WITH`.

use std::ops::RangeInclusive;

use levada_api::{KeyFormatWord, OnError, RowFormat, ThenWord, ValueFormatWord, echo, read_time};
use levada_model::TopicName;

use crate::error::{Span, SqlError};
use crate::plan::catalog::{NamedSchema, NamedSchemas};
use crate::syntax::Property;

/// The properties of a stream or table.
pub(in crate::plan) const OF_DECLARATIONS: [&str; 16] = [
    "KAFKA_TOPIC",
    "PARTITIONS",
    "REPLICAS",
    "FORMAT",
    "KEY_FORMAT",
    "VALUE_FORMAT",
    "VALUE_DELIMITER",
    "WRAP_SINGLE_VALUE",
    "TIMESTAMP",
    "TIMESTAMP_FORMAT",
    "KEY_SCHEMA_ID",
    "VALUE_SCHEMA_ID",
    "KEY_SCHEMA_FULL_NAME",
    "VALUE_SCHEMA_FULL_NAME",
    "VALUE_AVRO_SCHEMA_FULL_NAME",
    "CONNECT_TYPES",
];
/// The properties of a persistent query.
pub(in crate::plan) const OF_QUERIES: [&str; 7] =
    ["START", "IDLE", "SHARED_TIME", "LATE_TOPIC", "ON_ERROR", "DEAD_LETTER_TOPIC", "TABLE_HISTORY"];

const KEY_FORMATS: [(&str, KeyFormatWord); 8] = [
    ("TEXT", KeyFormatWord::Text),
    ("JSON", KeyFormatWord::Json),
    ("KAFKA", KeyFormatWord::Kafka),
    ("DELIMITED", KeyFormatWord::Delimited),
    ("NONE", KeyFormatWord::None),
    ("AVRO", KeyFormatWord::Avro),
    ("PROTOBUF", KeyFormatWord::Protobuf),
    ("JSON_SR", KeyFormatWord::JsonSr),
];
const VALUE_FORMATS: [(&str, ValueFormatWord); 6] = [
    ("JSON", ValueFormatWord::Json),
    ("DELIMITED", ValueFormatWord::Delimited),
    ("KAFKA", ValueFormatWord::Kafka),
    ("AVRO", ValueFormatWord::Avro),
    ("PROTOBUF", ValueFormatWord::Protobuf),
    ("JSON_SR", ValueFormatWord::JsonSr),
];

/// Properties that are known, each once.
#[derive(Clone, Copy, Default)]
pub(in crate::plan) struct Properties<'a>(&'a [Property]);

impl<'a> Properties<'a> {
    pub(in crate::plan) fn new(list: &'a [Property], allowed: &[&str]) -> Result<Self, SqlError> {
        for (index, property) in list.iter().enumerate() {
            let name = &property.name;
            let word = property.name.text.to_ascii_uppercase();
            let error = if Self(&list[..index]).get(&word).is_some() {
                SqlError::invalid(name.span, format!("{word} is set twice: remove one"))
            } else if allowed.contains(&word.as_str()) {
                continue;
            } else if OF_QUERIES.contains(&word.as_str()) {
                SqlError::invalid(name.span, format!("{word} belongs to a query: remove it, or add AS SELECT"))
            } else if word == "WINDOW_TYPE" || word == "WINDOW_SIZE" {
                SqlError::unsupported(name.span, "Kafka Streams' window keys are", "compute the windows with WINDOW")
            } else {
                name.unknown("property", allowed.iter().copied())
            };
            return Err(error);
        }
        Ok(Self(list))
    }

    pub(in crate::plan) fn get(self, name: &str) -> Option<&'a Property> {
        self.0.iter().find(|property| property.name.text.eq_ignore_ascii_case(name))
    }

    pub(in crate::plan) fn number(self, name: &str, range: RangeInclusive<u32>) -> Result<Option<u32>, SqlError> {
        let Some(property) = self.get(name) else { return Ok(None) };
        match property.value.parse() {
            Ok(number) if range.contains(&number) => Ok(Some(number)),
            _ => Err(invalid(property, &format!("expected a number from {} to {}", range.start(), range.end()))),
        }
    }

    /// Reads a duration that must not be 0.
    pub(in crate::plan) fn duration_ms(self, name: &str) -> Result<Option<u64>, SqlError> {
        let Some(property) = self.get(name) else { return Ok(None) };
        match property.duration_ms()? {
            0 => Err(invalid(property, "expected at least 1 MILLISECOND")),
            ms => Ok(Some(ms)),
        }
    }

    pub(in crate::plan) fn is_true(self, name: &str) -> Result<bool, SqlError> {
        self.get(name).map_or(Ok(false), |property| word(property, &[("true", true), ("false", false)]))
    }

    pub(in crate::plan) fn topic(self, name: &str) -> Result<Option<String>, SqlError> {
        self.get(name).map(|property| topic_name(&property.value, property.span)).transpose()
    }

    /// `ON_ERROR` and `DEAD_LETTER_TOPIC`; none without both.
    pub(in crate::plan) fn on_error(self) -> Result<Option<OnError>, SqlError> {
        let words = [("dead_letter", ThenWord::DeadLetter), ("skip", ThenWord::Skip), ("pause", ThenWord::Pause)];
        let then = match (
            self.get("ON_ERROR").map(|property| word(property, &words)).transpose()?,
            self.get("DEAD_LETTER_TOPIC"),
        ) {
            (None, None) => return Ok(None),
            (Some(ThenWord::Skip | ThenWord::Pause), Some(topic)) => {
                return Err(invalid(topic, "it needs ON_ERROR='dead_letter'"));
            }
            (then, _) => then.unwrap_or(ThenWord::DeadLetter),
        };
        Ok(Some(OnError { attempts: None, then, topic: self.topic("DEAD_LETTER_TOPIC")? }))
    }

    /// The formats, where they differ from the default.
    pub(in crate::plan) fn format(self, default: RowFormat) -> Result<RowFormat, SqlError> {
        if let (Some(_), Some(other)) = (self.get("FORMAT"), self.get("KEY_FORMAT").or(self.get("VALUE_FORMAT"))) {
            return Err(SqlError::invalid(
                other.name.span,
                "FORMAT sets both formats: write KEY_FORMAT and VALUE_FORMAT",
            ));
        }
        let [key, value] = ["KEY_FORMAT", "VALUE_FORMAT"].map(|name| self.get(name).or(self.get("FORMAT")));
        let mut format = RowFormat {
            value: value.map_or(Ok(default.value), |property| word(property, &VALUE_FORMATS))?,
            key: key.map_or(Ok(default.key), |property| word(property, &KEY_FORMATS))?,
            ..RowFormat::default()
        };
        let is_delimited = format.value == ValueFormatWord::Delimited;
        format.delimiter = match self.get("VALUE_DELIMITER") {
            Some(property) if !is_delimited => return Err(invalid(property, "it needs VALUE_FORMAT='DELIMITED'")),
            Some(property) => Some(delimiter(property)?),
            None if is_delimited => default.delimiter,
            None => None,
        };
        if let Some(property) = self.get("WRAP_SINGLE_VALUE") {
            format.unwrapped = word(property, &[("true", false), ("false", true)])?;
            if matches!(format.value, ValueFormatWord::Delimited | ValueFormatWord::Kafka) {
                return Err(invalid(property, "it needs VALUE_FORMAT='JSON'"));
            }
            if format.value == ValueFormatWord::Protobuf && format.unwrapped {
                return Err(invalid(property, "a value in PROTOBUF always is a message"));
            }
        }
        Ok(format)
    }

    /// Reads the schema properties. Returns `None` unless one of the formats has schemas.
    pub(in crate::plan) fn schemas(self, format: RowFormat) -> Result<Option<NamedSchemas>, SqlError> {
        let [has_key, has_value] = format.schema_types().map(|kind| kind.is_some());
        let schemas = NamedSchemas { key: self.schema("KEY", has_key)?, value: self.schema("VALUE", has_value)? };
        Ok((has_key || has_value).then_some(schemas))
    }

    fn schema(self, part: &str, has_schemas: bool) -> Result<NamedSchema, SqlError> {
        let id = format!("{part}_SCHEMA_ID");
        let [name, old_name] = ["", "_AVRO"].map(|infix| self.get(&format!("{part}{infix}_SCHEMA_FULL_NAME")));
        if let Some(second) = name.and(old_name) {
            return Err(invalid(second, "VALUE_SCHEMA_FULL_NAME means the same, so remove one"));
        }
        let connect = if part == "VALUE" { self.get("CONNECT_TYPES") } else { None };
        if let Some(property) = self.get(&id).and(connect) {
            return Err(invalid(property, "it applies to a new schema, so remove it or VALUE_SCHEMA_ID"));
        }
        match self.get(&id).or(name).or(old_name).or(connect) {
            Some(property) if !has_schemas => {
                Err(invalid(property, &format!("it needs the {part}_FORMAT AVRO, PROTOBUF or JSON_SR")))
            }
            _ => Ok(NamedSchema {
                id: self.number(&id, 1..=i32::MAX.cast_unsigned())?,
                full_name: name.or(old_name).map(|name| name.value.clone()),
                has_connect_types: connect.is_some() && self.is_true("CONNECT_TYPES")?,
            }),
        }
    }
}

pub(in crate::plan) fn invalid(property: &Property, remedy: &str) -> SqlError {
    let name = property.name.text.to_ascii_uppercase();
    SqlError::invalid(property.span, format!("invalid {name} '{}': {remedy}", echo(&property.value)))
}

/// The check of the document would find it too, but could not name its place.
pub(in crate::plan) fn check_start(start: &Property) -> Result<(), SqlError> {
    let is_valid = match start.value.split_once(':') {
        Some(("time", time)) => read_time(time).is_ok(),
        Some(("tail", count)) => count.parse::<u64>().is_ok(),
        _ => ["earliest", "latest"].contains(&&*start.value),
    };
    if is_valid { Ok(()) } else { Err(invalid(start, "expected earliest, latest, time:MS, time:DATE or tail:N")) }
}

/// Checks the name of a topic that a statement may create. Streams and tables have such names too.
pub(in crate::plan) fn topic_name(text: &str, span: Span) -> Result<String, SqlError> {
    match TopicName::new(text) {
        Ok(name) if name.is_internal() => {
            Err(SqlError::invalid(span, format!("{text} is reserved for the broker's own topics: choose another name")))
        }
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(SqlError::invalid(span, error.to_string())),
    }
}

fn word<T: Copy>(property: &Property, words: &[(&str, T)]) -> Result<T, SqlError> {
    if property.value.eq_ignore_ascii_case("PROTOBUF_NOSR") {
        let remedy = "use PROTOBUF, whose records name their schema";
        return Err(SqlError::unsupported(property.span, "PROTOBUF_NOSR is", remedy));
    }
    let names: Vec<_> = words.iter().map(|word| word.0).collect();
    let found = words.iter().find(|word| word.0.eq_ignore_ascii_case(&property.value));
    found.map(|word| word.1).ok_or_else(|| invalid(property, &format!("expected one of {}", names.join(", "))))
}

fn delimiter(property: &Property) -> Result<char, SqlError> {
    match (property.value.to_ascii_uppercase().as_str(), property.value.parse::<char>()) {
        ("TAB" | "\\T", _) => Ok('\t'),
        ("SPACE", _) => Ok(' '),
        (_, Ok(c)) if c.is_ascii() && !"\"\r\n".contains(c) => Ok(c),
        _ => Err(invalid(property, "expected TAB, SPACE, or one ASCII character that is no quote")),
    }
}
