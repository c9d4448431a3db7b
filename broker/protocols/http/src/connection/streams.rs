//! The limit of the requests that keep their connection busy. They leave some connections to producers, health checks
//! and pages.
//!
//! A stream is an event stream, a WebSocket or a push query. Streams never take the last tenth of the connections, and
//! long polls only half of that tenth. Not here: the limit of all connections (`permits`).

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, header};
use http_body_util::BodyExt;
use levada_api::media::EVENT_STREAM;
use levada_api::{Effect, ErrorCode, Problem};
use levada_engine::{NoPermit, Permit, PermitPool};
use levada_model::{Principal, RareWarning};

use super::gate::Client;
use crate::metrics::GaugeGuard;
use crate::response::{IsEndless, ProblemResponse};
use crate::state::AppState;

/// The permits of the streams and long polls of a server.
pub(super) struct Streams {
    state: AppState,
    streams: PermitPool,
    /// The permits that streams and long polls share.
    waiting: PermitPool,
    warning: RareWarning,
}

/// Counts a stream until it is dropped.
pub(super) struct OpenStream {
    _permits: [Permit; 2],
    _counted: GaugeGuard,
}

impl Streams {
    pub(super) fn new(connections_max: usize, state: AppState) -> Self {
        let streams_max = (connections_max - connections_max.div_ceil(10)).max(1);
        Self {
            state,
            streams: PermitPool::new(streams_max, "connections that this node has for streams"),
            waiting: PermitPool::new(connections_max - connections_max / 20, "connections that may wait at this node"),
            warning: RareWarning::default(),
        }
    }

    /// The permit of a request that is a long poll, to be kept until it has its response.
    pub(super) fn admit_poll(&self, parts: &Parts, who: &Principal) -> Result<Option<Permit>, NoPermit> {
        let mut params = parts.uri.query().unwrap_or_default().split('&');
        let waits = match parts.method {
            Method::GET => params.any(|param| param.strip_prefix("wait_ms=").is_some_and(|ms| ms != "0")),
            // A worker of a queue has its wait in the body, which is not read yet.
            _ => parts.uri.path().starts_with("/v1/queues/") && parts.uri.path().ends_with("/receive"),
        };
        if waits { self.waiting.try_take(who).map(Some) } else { Ok(None) }
    }

    /// Counts a response for as long as it is sent, if it is a stream. Only the handler knows that, so this comes after
    /// it.
    pub(super) fn admit(&self, response: Response, who: &Principal, client: &Client) -> Result<Response, NoPermit> {
        // A browser hides why a socket did not open, so a page asks again without the upgrade.
        if response.status() == StatusCode::UPGRADE_REQUIRED {
            return self.streams.try_take(who).map(|_| response);
        }
        let is_socket = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let is_events = response.headers().get(header::CONTENT_TYPE).is_some_and(|media| media == EVENT_STREAM);
        if !is_socket && !is_events && response.extensions().get::<IsEndless>().is_none() {
            return Ok(response);
        }
        let permits = [self.streams.try_take(who)?, self.waiting.try_take(who)?];
        let open = OpenStream { _permits: permits, _counted: self.state.metrics().open_stream() };
        if is_socket {
            *client.socket.lock() = Some(open);
            return Ok(response);
        }
        Ok(response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                let _open = &open;
                frame
            }))
        }))
    }

    /// The response to a request without a permit. It closes the connection, which is then free for others.
    pub(super) fn refuse(&self, reason: &NoPermit, effect: Effect) -> Response {
        self.state.metrics().stream_refused();
        if self.warning.is_due() {
            tracing::warn!(%reason, "streams or long polls are refused; raise --max-connections, or add a node");
        }
        let detail = format!("{reason}; try again later, or raise --max-connections");
        let mut response = ProblemResponse(Problem::new(ErrorCode::Overloaded, detail).effect(effect)).into_response();
        response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        response
    }
}
