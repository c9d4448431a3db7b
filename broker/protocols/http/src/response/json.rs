//! JSON as a response. It ends with a line break, so that the prompt of a terminal begins on a line of its own.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, header};
use levada_api::media::JSON;
use serde::Serialize;
use serde_json::value::RawValue;

#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        json_response(to_line(&self.0))
    }
}

/// Builds a JSON response from a line that is already serialized.
pub(crate) fn json_response(line: Vec<u8>) -> Response {
    let mut response = Response::new(line.into());
    response.headers_mut().insert(header::CONTENT_TYPE, const { HeaderValue::from_static(JSON) });
    response
}

/// The value as JSON text with a line break at its end.
pub(crate) fn to_line(value: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(value).expect("a response is plain data");
    line.push(b'\n');
    line
}

/// JSON text that the broker has written, as a part of a response.
pub(crate) fn raw_json(json: Vec<u8>) -> Box<RawValue> {
    let text = String::from_utf8(json).expect("JSON is UTF-8");
    RawValue::from_string(text).expect("it is JSON")
}
