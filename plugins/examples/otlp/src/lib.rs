//! The decoder of an inlet for OpenTelemetry's logs and spans in Protobuf (OTLP/HTTP). Each of them becomes a record
//! with a JSON object.

mod messages;

use levada_plugin::{Emitted, Fields, Module, NoConfig, Record, Transform, Verdict};
use prost::{DecodeError, Message as _};
use serde_json::{Value, json};

use messages::{AnyValue, Export, KeyValue, Kind, LogRecord, Span};

/// The decoder.
pub struct Otlp;

impl Module for Otlp {
    type Config = NoConfig;
    const FIELDS: Fields = Fields::VALUE.union(Fields::HEADERS);

    fn new(_: NoConfig) -> Result<Self, String> {
        Ok(Self)
    }
}

impl Transform for Otlp {
    fn transform(&self, request: &Record<'_>) -> Verdict {
        let body = request.value.unwrap_or_default();
        let decoded = match request.header(":path") {
            Some(b"/v1/logs") => records(body, log_record),
            Some(b"/v1/traces") => records(body, span),
            _ => return Verdict::Reject("unknown path: expected /v1/logs or /v1/traces below the inlet".to_owned()),
        };
        match decoded {
            Ok(mut records) => {
                // An empty message means that all items are accepted.
                let media = ("content-type".to_owned(), Some(b"application/x-protobuf".to_vec()));
                records.push(Emitted::new().to("response").value("").headers(vec![media]));
                Verdict::Emit(records)
            }
            Err(error) => Verdict::Reject(format!("{error}; set the exporter's protocol to http/protobuf")),
        }
    }
}

levada_plugin::export!(Otlp: transform);

fn records(body: &[u8], read_item: fn(&[u8]) -> Result<Value, DecodeError>) -> Result<Vec<Emitted>, DecodeError> {
    let mut records = Vec::new();
    for of_resource in Export::decode(body)?.resources {
        let resource = object(of_resource.resource.unwrap_or_default().pairs);
        for of_scope in of_resource.scopes {
            let scope = of_scope.scope.unwrap_or_default();
            let scope = json!({ "name": scope.name, "version": scope.version, "attributes": object(scope.attributes) });
            for item in of_scope.items {
                let mut value = read_item(&item)?;
                value["resource"] = resource.clone();
                value["scope"] = scope.clone();
                let record = Emitted::new().json(&value);
                records.push(match value["trace_id"].as_str() {
                    Some(trace_id) => record.key(trace_id),
                    None => record,
                });
            }
        }
    }
    Ok(records)
}

fn log_record(bytes: &[u8]) -> Result<Value, DecodeError> {
    let log = LogRecord::decode(bytes)?;
    Ok(json!({
        "signal": "log",
        "time_ns": if log.time_ns == 0 { log.observed_ns } else { log.time_ns },
        "severity": log.severity,
        "severity_number": log.severity_number,
        "event_name": log.event_name,
        "body": log.body.map(plain),
        "attributes": object(log.attributes),
        "trace_id": id(&log.trace_id),
        "span_id": id(&log.span_id),
    }))
}

fn span(bytes: &[u8]) -> Result<Value, DecodeError> {
    let span = Span::decode(bytes)?;
    let status = span.status.unwrap_or_default();
    let events = span
        .events
        .into_iter()
        .map(|event| json!({ "time_ns": event.time_ns, "name": event.name, "attributes": object(event.attributes) }));
    let links = span.links.into_iter().map(|link| {
        json!({
            "trace_id": id(&link.trace_id),
            "span_id": id(&link.span_id),
            "attributes": object(link.attributes),
        })
    });
    Ok(json!({
        "signal": "span",
        "time_ns": span.start_ns,
        "duration_ns": span.end_ns.saturating_sub(span.start_ns),
        "name": span.name,
        "kind": span.kind,
        "status": { "code": status.code, "message": status.message },
        "attributes": object(span.attributes),
        "events": events.collect::<Value>(),
        "links": links.collect::<Value>(),
        "trace_id": id(&span.trace_id),
        "trace_state": span.trace_state,
        "span_id": id(&span.span_id),
        "parent_span_id": id(&span.parent_span_id),
    }))
}

fn object(pairs: Vec<KeyValue>) -> Value {
    pairs.into_iter().map(|pair| (pair.key, plain(pair.value.unwrap_or_default()))).collect()
}

fn plain(value: AnyValue) -> Value {
    match value.kind {
        None => Value::Null,
        Some(Kind::Text(text)) => text.into(),
        Some(Kind::Boolean(boolean)) => boolean.into(),
        Some(Kind::Integer(number)) => number.into(),
        Some(Kind::Double(number)) if number.is_finite() => number.into(),
        Some(Kind::Double(number)) => number.to_string().into(),
        Some(Kind::Array(array)) => array.values.into_iter().map(plain).collect(),
        Some(Kind::Map(map)) => object(map.pairs),
        Some(Kind::Bytes(bytes)) => hex(&bytes).into(),
    }
}

/// An id of only zeros is no id.
fn id(bytes: &[u8]) -> Option<String> {
    bytes.iter().any(|byte| *byte != 0).then(|| hex(bytes))
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}
