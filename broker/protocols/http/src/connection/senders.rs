//! What the service does for programs that write records. It covers the responses of the gate too, which no route sees.

use axum::response::Response;
use http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use levada_model::TopicName;

use crate::rejections::Causes;
use crate::state::AppState;

/// Some senders, such as collectd, send their password only after this.
const BASIC_CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"levada\"");

/// The client of a request that may write records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sender {
    /// After a Basic challenge, a browser would ask its user for a password, and then send it automatically.
    Browser,
    Program,
}

impl Sender {
    pub(super) fn of(method: &Method, headers: &HeaderMap) -> Option<Self> {
        // A browser adds `Origin` to each request with these methods.
        let may_write = matches!(*method, Method::POST | Method::PUT);
        may_write.then(|| if headers.contains_key(header::ORIGIN) { Self::Browser } else { Self::Program })
    }

    /// Reports the causes of a write's problems, and offers Basic authentication. Other responses stay unchanged.
    pub(super) fn finish(self, response: &mut Response, path: &str, state: &AppState) {
        let Some(causes) = response.extensions_mut().remove::<Causes>() else { return };
        let topic = written_topic(path);
        let is_write = topic.is_some() || path.starts_with("/in/");
        if is_write && self == Self::Program && response.status() == StatusCode::UNAUTHORIZED {
            response.headers_mut().append(header::WWW_AUTHENTICATE, BASIC_CHALLENGE);
        }
        if let Some(topic) = topic {
            state.note_rejections(&topic, causes);
        }
    }
}

fn written_topic(path: &str) -> Option<TopicName> {
    let segments: Vec<&str> = path.trim_prefix("/kafka").split('/').skip(1).collect();
    match segments[..] {
        ["v1", "topics", topic, "records" | "values" | "raw"]
        | ["topics", topic]
        | ["topics", topic, "partitions", _]
        | ["v3", "clusters", _, "topics", topic, "records"] => TopicName::new(topic).ok(),
        _ => None,
    }
}
