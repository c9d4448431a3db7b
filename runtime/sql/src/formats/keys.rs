//! The key columns of a record, in each format. `TEXT` is the form of group keys: the text of one value, or a JSON
//! array.

use std::borrow::Cow;

use levada_api::{KeyFormatWord, RowFormat, SinkSchema};
use levada_model::NULL_KEY;
use levada_model::json::{self, Choice};

use super::{UNDECODED, delimited, delimiter, encoded, invalid, is_frame, kafka};
use crate::cast::expected;
use crate::connect::decimal_in_key;
use crate::error::SqlError;
use crate::faults::excerpt;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::{Failure, Value, write_list, write_object};

/// The columns of a key, and their format.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KeyLayout {
    pub(crate) format: KeyFormatWord,
    delimiter: u8,
    /// The key columns. If none are declared, the only one is `ROWKEY`: the whole key as a string.
    pub(crate) columns: Vec<(String, Type)>,
    pub(crate) is_declared: bool,
    pub(crate) is_windowed: bool,
    /// Whether a key with a schema is a record, and not the bare value of its only column.
    is_record: bool,
    /// The `as_text` list of the schema with which the key is written.
    as_text: Vec<String>,
}

impl KeyLayout {
    pub(crate) fn new(
        format: RowFormat,
        mut columns: Vec<(String, Type)>,
        is_windowed: bool,
    ) -> Result<Self, SqlError> {
        let is_declared = !columns.is_empty();
        match format.key {
            KeyFormatWord::Text => (),
            _ if is_windowed => return Err(invalid("the keys of windows have only the KEY_FORMAT TEXT")),
            KeyFormatWord::None if is_declared => {
                return Err(invalid(format!("{} is a key column: choose another KEY_FORMAT than NONE", columns[0].0)));
            }
            KeyFormatWord::Kafka if is_declared => kafka::check(&columns, "key")?,
            _ => (),
        }
        if !is_declared {
            columns.push(("ROWKEY".to_owned(), Type::String));
        }
        let is_record = is_declared && format.key.schema_type().is_some() && (format.wrapped_key || columns.len() > 1);
        Ok(Self {
            format: format.key,
            delimiter: delimiter(format)?,
            columns,
            is_declared,
            is_windowed,
            is_record,
            as_text: Vec::new(),
        })
    }

    /// Whether it has declared columns, in a format with schemas.
    pub(crate) fn has_schema(&self) -> bool {
        self.is_declared && self.format.schema_type().is_some()
    }

    /// The keys of the rows that are read from such records. One with a schema becomes text, which is the same for all
    /// versions.
    pub(crate) fn of_rows(&self) -> Self {
        let format = if self.format.schema_type().is_some() { KeyFormatWord::Text } else { self.format };
        Self { format, is_record: false, ..self.clone() }
    }

    /// Returns the layout with the names that a schema has for the columns.
    pub(crate) fn written_with(mut self, schema: Option<&SinkSchema>) -> Self {
        let Some(schema) = schema else { return self };
        self.as_text.clone_from(&schema.as_text);
        for (name, _) in &mut self.columns {
            if let Some(field) = encoded::field_of(schema, name) {
                field.clone_into(name);
            }
        }
        self
    }

    /// Whether equal values have the same bytes in both.
    pub(crate) fn has_format_of(&self, other: &Self) -> bool {
        self.format == other.format
            && self.format.schema_type().is_none()
            && (self.format != KeyFormatWord::Delimited || self.delimiter == other.delimiter)
    }

    /// Replaces `values` by those of the key. The error says what is wrong with the key.
    pub(crate) fn read<'a>(
        &self,
        key: &'a [u8],
        values: &mut Vec<Value<'a>>,
        doubts: &mut Doubts<'_>,
    ) -> Result<(), String> {
        values.clear();
        self.read_values(key, values, doubts).map_err(|cause| {
            let names = self.columns.iter().map(|column| &*column.0).collect::<Vec<_>>().join(", ");
            let remedy = match self.likely_format(key) {
                Some(KeyFormatWord::Kafka) => "; for Java's serializers, set KEY_FORMAT='KAFKA'".to_owned(),
                Some(format) => format!("; set KEY_FORMAT='{}'", format_name(format)),
                None => String::new(),
            };
            let key = excerpt(&String::from_utf8_lossy(key));
            format!("the key {key:?} does not fit {}: {cause}{remedy}", excerpt(&names))
        })
    }

    /// The other format that a key plainly has, if this one cannot read it, or reads it as a value that nobody means.
    pub(crate) fn likely_format(&self, key: &[u8]) -> Option<KeyFormatWord> {
        use KeyFormatWord::{Delimited, Json, Kafka, Text};
        if self.format.schema_type().is_some() {
            return None;
        }
        let own = if self.is_declared { self.format } else { Text };
        let is_text = matches!((own, &self.columns[..]), (Text | Kafka, [(_, Type::String)]));
        let json = json::check(key).ok().filter(|json| json.starts_with(['{', '"']));
        let (likely, is_misread) = if let Some(json) = json {
            (Json, is_text || (own == Text && json.starts_with('"')))
        } else if key.iter().any(u8::is_ascii_control) || str::from_utf8(key).is_err() {
            (Kafka, is_text && matches!(key.len(), 4 | 8))
        } else {
            let fitting =
                [Text, Delimited].into_iter().find(|format| Self { format: *format, ..self.clone() }.fits(key));
            (fitting?, own == Kafka && !is_text && key.iter().all(u8::is_ascii_digit))
        };
        (likely != own && !self.is_windowed && (is_misread || !self.fits(key))).then_some(likely)
    }

    /// Like [`write`](Self::write), for a row of a stream, which has no key if all its key columns are NULL.
    pub(crate) fn write_unless_null(&self, values: &[Value<'_>], out: &mut Vec<u8>) -> bool {
        !values.iter().all(Value::is_null) && self.write(values, out)
    }

    /// Writes the key with these values. Returns false if there is none.
    pub(crate) fn write(&self, values: &[Value<'_>], out: &mut Vec<u8>) -> bool {
        match (self.format, values) {
            (KeyFormatWord::None, _) | (_, []) => return false,
            (KeyFormatWord::Text, _) => write_partition_key(values, out),
            _ if !self.is_declared => write_partition_key(values, out),
            (KeyFormatWord::Kafka, [Value::Null]) if self.columns[0].1 == Type::String => {
                write_partition_key(values, out)
            }
            // Each bit pattern of a number has a meaning.
            (KeyFormatWord::Kafka, [Value::Null]) => return false,
            (KeyFormatWord::Kafka, _) => kafka::write(&values[0], &self.columns[0].1, out),
            (KeyFormatWord::Delimited, _) => {
                delimited::write(&mut values.iter(), delimited::LineRole::Key, self.delimiter, out)
            }
            (KeyFormatWord::Avro | KeyFormatWord::Protobuf | KeyFormatWord::JsonSr, _) => match self.is_record {
                true => {
                    encoded::write_record(self.columns.iter().map(|column| &*column.0).zip(values), &self.as_text, out)
                }
                false => encoded::write(&values[0], !self.as_text.is_empty(), out),
            },
            (KeyFormatWord::Json, [value]) => write_key_json(value, out),
            (KeyFormatWord::Json, _) => {
                write_object(self.columns.iter().map(|column| &*column.0).zip(values), out, write_key_json);
            }
        }
        true
    }

    fn fits(&self, key: &[u8]) -> bool {
        self.read_values(key, &mut Vec::new(), &mut Doubts::Settled).is_ok()
    }

    fn read_values<'a>(
        &self,
        key: &'a [u8],
        values: &mut Vec<Value<'a>>,
        doubts: &mut Doubts<'_>,
    ) -> Result<(), String> {
        let types = &mut self.columns.iter().map(|column| &column.1);
        match self.format {
            _ if self.is_windowed => {
                let (text, _) = read_window(key).map_err(describe)?;
                let mut inner = Vec::new();
                read_text_key(&text, types, &mut inner, doubts).map_err(describe)?;
                values.extend(inner.into_iter().map(|value| -> Value<'a> { value.into_owned() }));
            }
            KeyFormatWord::Kafka if self.is_declared && key != NULL_KEY.as_bytes() => {
                values.push(kafka::read(key, &self.columns[0].1, doubts).map_err(describe)?)
            }
            KeyFormatWord::Json if self.is_declared => self.read_json(key, values, doubts)?,
            _ if self.is_record => self.read_record(key, values, doubts)?,
            _ if self.has_schema() && is_frame(key) => return Err(UNDECODED.to_owned()),
            KeyFormatWord::Delimited if self.is_declared => {
                let mut cells = Vec::new();
                delimited::split(key, delimited::LineRole::Key, self.delimiter, self.columns.len(), &mut cells)?;
                for (cell, ty) in cells.iter().zip(types) {
                    values.push(delimited::read(cell, ty, doubts).map_err(describe)?);
                }
            }
            _ => {
                let text = str::from_utf8(key).map_err(|_| expected(&Type::String));
                text.and_then(|text| read_text_key(text, types, values, doubts)).map_err(describe)?;
            }
        }
        Ok(())
    }

    /// A field that an earlier version of the schema lacks is NULL.
    fn read_record<'a>(
        &self,
        key: &'a [u8],
        values: &mut Vec<Value<'a>>,
        doubts: &mut Doubts<'_>,
    ) -> Result<(), String> {
        let record = json::check(key).ok().filter(|json| json.starts_with('{'));
        let record = record.ok_or(if is_frame(key) { UNDECODED } else { "expected a record" })?;
        let mut has_field = false;
        for (name, ty) in &self.columns {
            let field = Choice::among(json::members(record), name, false).get()?.copied();
            has_field |= field.is_some();
            values.push(Value::read_json(field.unwrap_or("null"), ty, doubts).map_err(describe)?);
        }
        if has_field { Ok(()) } else { Err("the record has no such field".to_owned()) }
    }

    /// Unwraps the `{"schema":…,"payload":…}` envelope that Kafka Connect writes with schemas. The object is not an
    /// envelope if a column has one of these names.
    fn connect_payload<'a>(&self, key: &'a str) -> Option<&'a str> {
        let mut members = json::members(key);
        let schema = members.next().filter(|first| first.0 == "schema")?;
        let payload = members.next()?;
        let is_column = self
            .columns
            .iter()
            .any(|(name, _)| [&schema.0, &payload.0].iter().any(|member| name.eq_ignore_ascii_case(member)));
        (payload.0 == "payload" && members.next().is_none() && !is_column).then_some(payload.1)
    }

    /// An object with a member for each column, or the value of the only column.
    fn read_json<'a>(&self, key: &'a [u8], values: &mut Vec<Value<'a>>, doubts: &mut Doubts<'_>) -> Result<(), String> {
        let whole = json::check(key).map_err(|error| format!("it is not JSON ({error})"))?;
        let text = self.connect_payload(whole).unwrap_or(whole);
        for (name, ty) in &self.columns {
            let takes_object = matches!(ty, Type::Json | Type::Map(_) | Type::Struct(_));
            let member = match Choice::among(json::members(text), name, false).get()? {
                _ if self.columns.len() == 1 && (!text.starts_with('{') || (takes_object && *ty != Type::Json)) => text,
                Some(member) => member,
                None if self.columns.len() == 1 && takes_object => text,
                None => return Err(format!("expected an object with the field {name}")),
            };
            let value =
                Value::read_json(member, ty, doubts).or_else(|failure| decimal_in_key(whole, name, ty).ok_or(failure));
            values.push(value.map_err(describe)?);
        }
        Ok(())
    }
}

/// The word after `KEY_FORMAT`.
pub(crate) fn format_name(format: KeyFormatWord) -> String {
    format!("{format:?}").to_uppercase().replace("JSONSR", "JSON_SR")
}

/// Adds the values of a key in the format `TEXT`.
pub(crate) fn read_text_key<'a>(
    key: &'a str,
    types: &mut dyn ExactSizeIterator<Item = &Type>,
    values: &mut Vec<Value<'a>>,
    doubts: &mut Doubts<'_>,
) -> Result<(), Failure> {
    const NO_ARRAY: Failure = Failure::Invalid("expected a JSON array with a value for each key column");
    if types.len() == 1 {
        let ty = types.next().ok_or(NO_ARRAY)?;
        values.push(match (key, ty) {
            // A full join has a row with this key for each side, and the second one ends with a space.
            _ if key.trim_ascii_end() == NULL_KEY => Value::Null,
            (_, Type::Json) => guess_json(key),
            _ => Value::read_text(key.into(), ty, doubts)?,
        });
        return Ok(());
    }
    let array = json::check(key.as_bytes()).ok().filter(|json| json.starts_with('[')).ok_or(NO_ARRAY)?;
    let mut elements = json::elements(array);
    for ty in types {
        values.push(Value::read_json(elements.next().ok_or(NO_ARRAY)?, ty, doubts)?);
    }
    if elements.next().is_some() { Err(NO_ARRAY) } else { Ok(()) }
}

/// Writes a key in the format `TEXT`.
pub(crate) fn write_text_key(values: &[Value<'_>], out: &mut Vec<u8>) {
    if let [value] = values {
        return delimited::write_text(value, write_key_json, out);
    }
    write_list(values.iter(), out, write_key_json);
}

/// Writes the key of a group or a partition, which may be NULL, in the format `TEXT`.
pub(crate) fn write_partition_key(values: &[Value<'_>], out: &mut Vec<u8>) {
    match values {
        [value] if value.is_null() => out.extend_from_slice(NULL_KEY.as_bytes()),
        _ => write_text_key(values, out),
    }
}

/// The group key in the key of a window's row, and the window's start and end.
pub(crate) fn read_window(key: &[u8]) -> Result<(Cow<'_, str>, [i64; 2]), Failure> {
    let mut group = None;
    let mut start = None;
    let mut end = None;
    let scanned = json::scan(key, &mut |member| match &*member.name() {
        "key" if member.value == "null" => group = Some(NULL_KEY.into()),
        "key" => group = json::string(member.value),
        "window_start" => start = member.value.parse().ok(),
        "window_end" => end = member.value.parse().ok(),
        _ => (),
    });
    match (scanned, group, start, end) {
        (Ok(_), Some(group), Some(start), Some(end)) => Ok((group, [start, end])),
        _ => Err(Failure::Invalid("expected an object with key, window_start and window_end")),
    }
}

/// A text in which a JSON string has no quotes. So `1` is a number, although it could have been a string.
pub(super) fn guess_json(text: &str) -> Value<'_> {
    match json::check(text.as_bytes()) {
        Ok(json) if json.len() == text.len() && !json.starts_with(['"', 'n']) => Value::Json(json.into()),
        _ => Value::Json(Value::String(text.into()).to_json().into()),
    }
}

/// A number with a type has one text already, and keeps it: a key then looks like its column.
fn write_key_json(value: &Value<'_>, out: &mut Vec<u8>) {
    match value {
        // The sum turns -0 into 0.
        Value::Double(number) => Value::Double(number + 0.0).write_json(out),
        Value::Decimal(_) => value.write_json(out),
        _ => value.write_key(out),
    }
}

fn describe(failure: Failure) -> String {
    failure.cause().to_owned()
}
