//! The JSON that the engine encodes with a sink's schema. Times are text there, because a number would be in the
//! schema's unit.

use levada_api::SinkSchema;
use levada_model::{Timestamp, json};

use crate::calendar::DAY_MS;
use crate::syntax::Name;
use crate::types::Type;
use crate::value::{Value, write_list, write_object};

/// Writes a record with these fields. `as_text` is that of the schema.
pub(crate) fn write_record<'a>(
    fields: impl Iterator<Item = (&'a str, &'a Value<'a>)>,
    as_text: &[String],
    out: &mut Vec<u8>,
) {
    let fields = fields.map(|(name, value)| (name, (value, as_text.iter().any(|field| field == name))));
    write_object(fields, out, |(value, is_json_text), out| write(value, is_json_text, out));
}

/// Writes one value. A time beyond the calendar stays a number.
pub(crate) fn write(value: &Value<'_>, is_json_text: bool, out: &mut Vec<u8>) {
    match value {
        Value::Timestamp(ms, _) if Timestamp(*ms).is_in_calendar() => json::write_string(&Timestamp(*ms).to_iso(), out),
        Value::Date(days, _) if !Timestamp(i64::from(*days) * DAY_MS).is_in_calendar() => value.write_json(out),
        Value::Json(_) if !is_json_text => value.write_json(out),
        Value::Date(..) | Value::Time(_) | Value::Json(_) => {
            value.borrowed().cast(&Type::String).unwrap_or_default().write_json(out)
        }
        Value::Array(values) => write_list(values.iter(), out, |value, out| write(value, is_json_text, out)),
        Value::Map(members) | Value::Struct(members) => {
            let members = members.iter().map(|(name, value)| (&**name, value));
            write_object(members, out, |value, out| write(value, is_json_text, out));
        }
        _ => value.write_json(out),
    }
}

/// The field of a schema that a column is written to, if the schema names one.
pub(crate) fn field_of<'a>(schema: &'a SinkSchema, column: &str) -> Option<&'a str> {
    let name = Name { is_quoted: false, ..Name::exact(column) };
    Some(&schema.fields[name.find(schema.fields.iter().map(String::as_str)).ok()??])
}
