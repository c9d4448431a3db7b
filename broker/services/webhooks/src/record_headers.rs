//! The headers of a record that its request also has: the trace, and the attributes of a CloudEvent. Producers choose
//! them, so no other header passes, and each header of the webhook itself wins.

use levada_model::{Record, json};
use percent_encoding::{AsciiSet, CONTROLS, percent_encode};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};

/// CloudEvents 1.0.2, HTTP binding §3.1.3.2.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
/// Servers refuse requests with more or longer headers.
const ATTRIBUTES_MAX: usize = 64;
const VALUE_BYTES_MAX: usize = 4096;

/// W3C Trace Context. A state belongs to its parent.
pub(crate) fn add_trace(record: &Record, headers: &mut HeaderMap) {
    if headers.contains_key("traceparent") {
        return;
    }
    for name in ["traceparent", "tracestate"] {
        let Some(value) = find(record, name).and_then(header_value) else { return };
        headers.entry(name).or_insert(value);
    }
}

/// Converts a CloudEvent's headers from the Kafka binding to the HTTP binding, for a request whose body is the value.
pub(crate) fn add_cloud_event(record: &Record, headers: &mut HeaderMap) {
    let content_type = find(record, "content-type").or_else(|| find(record, "ce_datacontenttype"));
    let is_structured = content_type.is_some_and(|media_type| media_type.starts_with(b"application/cloudevents"));
    if !is_structured && find(record, "ce_specversion").is_none() {
        return;
    }
    let attributes = record.headers.iter().rev().filter_map(|header| {
        let name = header.name.strip_prefix("ce_").filter(|name| *name != "datacontenttype")?;
        let value = percent_encode(header.value.as_deref()?, ENCODED).to_string();
        Some((HeaderName::try_from(format!("ce-{name}")).ok()?, header_value(value.as_bytes())?))
    });
    for (name, value) in attributes.take(ATTRIBUTES_MAX) {
        headers.entry(name).or_insert(value);
    }
    let body = record.value.as_deref().unwrap_or_default();
    if let Some(value) = content_type.and_then(header_value).filter(|value| still_describes(value, body)) {
        headers.entry(CONTENT_TYPE).or_insert(value);
    }
}

/// A schema or a step can have made JSON of the data.
fn still_describes(content_type: &HeaderValue, body: &[u8]) -> bool {
    content_type.to_str().is_ok_and(|text| text.contains("json") || text.starts_with("text/plain"))
        || !json::check(body).is_ok_and(|json| json.starts_with(['{', '[']))
}

/// The last header of a name counts, as in Kafka.
fn find<'a>(record: &'a Record, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().rfind(|header| header.name.eq_ignore_ascii_case(name))?.value.as_deref()
}

fn header_value(bytes: &[u8]) -> Option<HeaderValue> {
    if bytes.len() <= VALUE_BYTES_MAX { HeaderValue::from_bytes(bytes).ok() } else { None }
}
