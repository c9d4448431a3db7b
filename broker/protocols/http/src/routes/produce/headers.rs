//! The headers of a request that are stored as headers of its records.

use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use levada_api::Problem;
use levada_model::Header;
use percent_encoding::percent_decode;

use crate::request::Params;

/// Request headers with this prefix are stored without it.
const RECORD_HEADER: &str = "record-header-";
/// The prefix of the attributes of a binary CloudEvent, in its HTTP binding and in its Kafka binding.
const CLOUD_EVENT: (&str, &str) = ("ce-", "ce_");

/// The headers `Record-Header-NAME` as NAME, and the attributes of a CloudEvent as its Kafka binding has them. Of two
/// with the same name, the first kind wins.
pub(super) fn record_headers(headers: &HeaderMap) -> Vec<Header> {
    let named = headers.iter().filter_map(|(name, value)| {
        Some(header(name.as_str().strip_prefix(RECORD_HEADER)?.to_owned(), value.as_bytes()))
    });
    let attributes = headers.iter().filter_map(|(name, value)| {
        let name = format!("{}{}", CLOUD_EVENT.1, name.as_str().strip_prefix(CLOUD_EVENT.0)?);
        (!headers.contains_key(format!("{RECORD_HEADER}{name}"))).then(|| header(name, &attribute(value.as_bytes())))
    });
    named.chain(attributes).collect()
}

/// The headers of the request that `keep_headers=` names.
pub(super) fn kept_headers(params: &mut Params, headers: &HeaderMap) -> Result<Vec<Header>, Problem> {
    let names = params.value("keep_headers", |text| {
        let names = text.split(',').map(|name| name.trim().parse::<HeaderName>());
        names.collect::<Result<Vec<_>, _>>().map_err(|_| "names of headers, separated by commas")
    })?;
    let kept = headers.iter().filter(|(name, _)| names.as_ref().is_some_and(|names| names.contains(name)));
    Ok(kept.map(|(name, value)| header(name.to_string(), value.as_bytes())).collect())
}

/// A header with a value.
pub(super) fn header(name: String, value: &[u8]) -> Header {
    Header { name, value: Some(Bytes::copy_from_slice(value)) }
}

/// The text of an attribute: without quotes, then percent-decoded once (CloudEvents 1.0.2, HTTP binding §3.1.3.2). Text
/// that would not be UTF-8 then was not encoded, and stays.
fn attribute(value: &[u8]) -> Vec<u8> {
    let text = match value {
        [b'"', quoted @ .., b'"'] => {
            let mut bytes = quoted.iter().copied();
            std::iter::from_fn(|| bytes.next().and_then(|byte| if byte == b'\\' { bytes.next() } else { Some(byte) }))
                .collect()
        }
        _ => value.to_vec(),
    };
    percent_decode(&text).decode_utf8().map(|decoded| decoded.as_bytes().to_vec()).unwrap_or(text)
}
