//! Streams as responses, and what all event streams have in common (WHATWG HTML §9.2). A browser connects again after a
//! stream that ended or broke, but never after a status other than 200. So an error that may pass is never returned as
//! a status.
//!
//! Not here: the events of each stream, which are beside its route.

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use levada_api::Problem;
use levada_api::media::EVENT_STREAM;

/// The cursor from which an event stream continues.
pub(crate) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// How long a browser waits before it connects again.
pub(crate) const RETRY_MS: u32 = 1_000;

/// Marks a response that continues until its client leaves. An event stream needs no mark.
#[derive(Clone, Copy)]
pub(crate) struct IsEndless;

/// A response of this media type whose pieces are sent as they come.
pub(crate) fn streamed(body: Body, media: &'static str) -> Response {
    let mut response = body.into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(media));
    // nginx would buffer them.
    headers.insert(HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));
    response
}

/// Writes an event about a problem, without its end. It is not named `error`, which browsers use for lost connections.
pub(crate) fn write_problem_event(out: &mut Vec<u8>, problem: &Problem) {
    out.extend_from_slice(b"event: problem\ndata: ");
    serde_json::to_writer(&mut *out, problem).expect("a problem is plain data");
    out.push(b'\n');
}

/// Whether a browser requests an event stream.
pub(crate) fn is_event_stream_request(request: &Request) -> bool {
    *request.method() == Method::GET
        && request.headers().get(header::ACCEPT).is_some_and(|accept| accept == EVENT_STREAM)
        && request.uri().path().starts_with("/v1/")
}

/// A response after which the client connects again: 503 and 429 become a stream whose only event is the problem. The
/// exception is the 429 for one connection too many, since waiting does not end that.
pub(crate) async fn problem_as_event(response: Response) -> Response {
    let is_slowed =
        response.status() == StatusCode::TOO_MANY_REQUESTS && !response.headers().contains_key(header::CONNECTION);
    if response.status() != StatusCode::SERVICE_UNAVAILABLE && !is_slowed {
        return response;
    }
    let (parts, problem) = response.into_parts();
    let problem = to_bytes(problem, usize::MAX).await.expect("a problem is in memory");
    let text =
        [format!("retry: {RETRY_MS}\nevent: problem\ndata: ").as_bytes(), problem.trim_ascii_end(), b"\n\n"].concat();
    let mut stream = streamed(Body::from(text), EVENT_STREAM);
    // These have the route and the headers for CORS.
    *stream.extensions_mut() = parts.extensions;
    for (name, value) in &parts.headers {
        if !matches!(*name, header::CONTENT_TYPE | header::CONTENT_LENGTH | header::RETRY_AFTER) {
            stream.headers_mut().append(name, value.clone());
        }
    }
    stream
}
