//! One object of a request of version 3, and the record that it describes.

use levada_api::{Problem, strict};
use levada_engine::ProduceRecord;
use levada_model::{
    Counting, Header, Number, PartitionIndex, Record, RecordPart, SchemaId, Subject, TimeReading, TimeUnit, Timestamp,
    json,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::request::with_cause;
use crate::routes::rest_proxy::parts::{ProxyFormat, checked, invalid, number};
use crate::routes::rest_proxy::schemas::{Selection, SubjectChoice, SubjectNameStrategy, VersionChoice};

/// A record to store.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"key": {"type": "STRING", "data": "a"}, "value": {"type": "JSON", "data": {"total": 12}}}))]
pub(super) struct ProxyObject {
    /// The record's partition. If it is absent, the partitioner chooses one.
    #[serde(default, deserialize_with = "number")]
    partition_id: Option<u32>,
    headers: Option<Vec<ProxyHeader>>,
    key: Option<ProxyPart>,
    value: Option<ProxyPart>,
    /// The record's timestamp, like `2026-01-31T12:00:00Z`, or as a number of seconds since 1970; default: now.
    #[schema(value_type = Option<String>)]
    timestamp: Option<Box<RawValue>>,
}

/// A header of a record.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProxyHeader {
    name: String,
    /// The header's value in base64.
    #[schema(value_type = Option<String>)]
    value: Option<Box<RawValue>>,
}

/// A key or a value. If it has neither a `type` nor any schema field, it uses the latest schema of the topic's subject.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProxyPart {
    #[serde(rename = "type")]
    format: Option<ProxyFormat>,
    /// The subject of its schema.
    subject: Option<String>,
    subject_name_strategy: Option<SubjectNameStrategy>,
    /// The id of a schema of the subject.
    #[serde(default, deserialize_with = "number")]
    schema_id: Option<u32>,
    /// A version of the subject.
    #[serde(default, deserialize_with = "number")]
    schema_version: Option<u32>,
    /// A schema, as a string, to register under the subject. It requires `type`.
    schema: Option<String>,
    /// The key or the value; none if it is null or absent.
    #[schema(value_type = Option<Value>)]
    data: Option<Box<RawValue>>,
}

/// What an object says about the form of its key or its value.
pub(super) enum Form {
    Plain(ProxyFormat),
    Schema(Selection),
}

/// The record of an object, and the forms of its key and its value.
///
/// # Errors
/// `invalid-json` if the text is not JSON, and otherwise the first invalid field.
pub(super) fn parse(text: &[u8]) -> Result<(ProduceRecord, [Option<Form>; 2]), Problem> {
    let text = checked(text).map_err(|problem| with_cause(problem, text))?;
    let object: ProxyObject = strict::from_json(text.as_bytes())?;
    let mut record = Record::default();
    for (index, ProxyHeader { name, value }) in object.headers.into_iter().flatten().enumerate() {
        let value = value.map(|value| ProxyFormat::Binary.read(&value)).transpose();
        let value = value.map_err(|_| invalid(&format!("/headers/{index}"), "value", "expected a string in base64"))?;
        record.headers.push(Header { name, value });
    }
    let mut forms = [None, None];
    for (part, sent) in RecordPart::BOTH.into_iter().zip([object.key, object.value]) {
        let Some(mut sent) = sent else { continue };
        let pointer = format!("/{part}");
        let data = sent.data.take();
        let bytes = data.map(|data| sent.format.unwrap_or(ProxyFormat::Json).read(&data)).transpose();
        *record.part_mut(part) = bytes.map_err(|expected| invalid(&pointer, "data", expected))?;
        let form = sent.form().map_err(|(name, detail)| invalid(&pointer, name, &detail))?;
        // Null needs no schema.
        if record.part(part).is_some() || matches!(form, Form::Plain(_)) {
            forms[part as usize] = Some(form);
        }
    }
    let timestamp = object.timestamp.as_deref().map(time_of).transpose()?;
    Ok((ProduceRecord { record, timestamp, partition: object.partition_id.map(PartitionIndex) }, forms))
}

/// Parses a timestamp. REST Proxy, like Jackson, reads a number as seconds.
fn time_of(sent: &RawValue) -> Result<Timestamp, Problem> {
    let text = json::text(sent.get()).unwrap_or_default();
    let time = match TimeReading::of(&text, Counting::Field(TimeUnit::Seconds)).map(TimeReading::certain) {
        Ok(Ok(time)) if time.ms.is_usual() || Number::parse(text.trim()).is_none() => Ok(time.ms),
        Ok(_) => Err("a number means seconds since 1970, and this one is no usual time; send a date".to_owned()),
        Err(error) => Err(error.to_string()),
    };
    time.map_err(|detail| invalid("", "timestamp", &detail))
}

impl ProxyPart {
    /// The error names a field, and what is wrong with it.
    fn form(self) -> Result<Form, (&'static str, String)> {
        let kind = self.format.and_then(ProxyFormat::schema_type);
        let version = match (self.schema_id, self.schema_version, self.schema, kind) {
            (None, version, None, _) => VersionChoice::Number(version),
            (Some(id), None, None, _) => VersionChoice::Id(SchemaId(id)),
            (None, None, Some(text), Some(kind)) => VersionChoice::Text(kind, text.into()),
            (None, None, Some(_), None) => {
                return Err(("type", "schema needs AVRO, PROTOBUF or JSONSCHEMA".to_owned()));
            }
            _ => return Err(("schema", "expected only one of schema, schema_id and schema_version".to_owned())),
        };
        if let (Some(format), None) = (self.format, kind) {
            if version != VersionChoice::Number(None) || self.subject.is_some() || self.subject_name_strategy.is_some()
            {
                return Err(("type", "this type has no subject and no schema: remove them, or the type".to_owned()));
            }
            return Ok(Form::Plain(format));
        }
        let subject = match self.subject {
            Some(name) => SubjectChoice::Named(Subject::new(&name).map_err(|error| ("subject", error.to_string()))?),
            None => SubjectChoice::By(self.subject_name_strategy.unwrap_or_default()),
        };
        Ok(Form::Schema(Selection { subject, version, kind }))
    }
}
