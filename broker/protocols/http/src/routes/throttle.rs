//! The quotas of bytes for records and logs, and how a stream waits for a quota.
//!
//! Work begins only while its balance is positive, and its bytes are subtracted as they pass. A request that finds no
//! balance gets 429. A stream calls [`pause`] and tries again, with all its checks. Not here: the quotas of HTTP
//! requests and connections, which count before a route runs, and that of module time, which the engine counts.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::{FromRequestParts, Request};
use axum::response::Response;
use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use http::request::Parts;
use http_body::{Body as HttpBody, Frame, SizeHint};
use levada_access::{Quota, QuotaExceeded};
use levada_engine::{Engine, Meter};
use levada_model::Principal;
use tokio::time::sleep;

use crate::problems::access::{quota_exceeded, too_large_for_subject};
use crate::response::ProblemResponse;
use crate::state::{AppState, Caller, HasQuota};

/// The quotas of one client. Each call uses the current ones, so a change also reaches open streams.
#[derive(Clone)]
pub(super) struct Throttle {
    engine: Engine,
    who: Principal,
}

/// Extracts the quotas for a response with records, or with what is computed from them; 429 if that balance is used up.
pub(super) struct ReadQuota(pub(super) Throttle);

/// A body whose bytes count against a quota.
struct CountedBody {
    body: Body,
    throttle: Throttle,
    quota: Quota,
}

impl Throttle {
    pub(super) fn new(engine: &Engine, who: &Principal) -> Self {
        Self { engine: engine.clone(), who: who.clone() }
    }

    /// The quotas for a request that may begin.
    ///
    /// # Errors
    /// 429 if the balance of this quota is used up.
    pub(super) fn admit(engine: &Engine, who: &Principal, quota: Quota) -> Result<Self, ProblemResponse> {
        let throttle = Self::new(engine, who);
        throttle.check(quota).map_err(|exceeded| quota_exceeded(&exceeded))?;
        Ok(throttle)
    }

    /// Lets a request begin whose body is no stream, and counts that body if the principal had a quota when the request
    /// arrived.
    ///
    /// # Errors
    /// 429 if the balance of incoming bytes is used up, and 413 if the body is too large for the subject of a ticket.
    pub(super) fn admit_body(engine: &Engine, who: &Principal, request: Request) -> Result<Request, ProblemResponse> {
        if request.extensions().get::<HasQuota>().is_none() {
            return Ok(request);
        }
        if who.subject().is_some()
            && let meter = engine.meter(who)
            && let Some(bytes_max) = meter.request_bytes_max()
        {
            let length =
                request.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
            if length.is_some_and(|length| length > bytes_max) || request.headers().contains_key(TRANSFER_ENCODING) {
                return Err(too_large_for_subject(bytes_max).into());
            }
            // The whole body counts at once. Otherwise many requests could pass together, before any of their bytes
            // arrive.
            if let Some(bytes) = length.map(|length| length as usize) {
                meter.check_amount(Quota::BytesIn, bytes).map_err(|exceeded| quota_exceeded(&exceeded))?;
                meter.charge(Quota::BytesIn, bytes);
                return Ok(request);
            }
        }
        Ok(Self::admit(engine, who, Quota::BytesIn)?.count_request(request))
    }

    /// The current quotas, for several calls in a row.
    pub(super) fn meter(&self) -> Meter {
        self.engine.meter(&self.who)
    }

    /// Checks that the next step of a stream may begin.
    ///
    /// # Errors
    /// When the balance of this quota is used up.
    pub(super) fn check(&self, quota: Quota) -> Result<(), QuotaExceeded> {
        self.meter().check(quota)
    }

    /// Counts a frame of a WebSocket as a request.
    ///
    /// # Errors
    /// When the balance of requests is used up.
    pub(super) fn admit_request(&self) -> Result<(), QuotaExceeded> {
        self.meter().admit_request()
    }

    /// Counts bytes that pass in no body.
    pub(super) fn charge(&self, quota: Quota, bytes: usize) {
        self.meter().charge(quota, bytes);
    }

    /// Counts the body as it is read, before its decompression.
    pub(super) fn count_request(self, request: Request) -> Request {
        request.map(|body| Body::new(CountedBody { body, throttle: self, quota: Quota::BytesIn }))
    }

    /// Counts the body as it is sent.
    pub(super) fn count_response(self, response: Response) -> Response {
        response.map(|body| Body::new(CountedBody { body, throttle: self, quota: Quota::BytesOut }))
    }
}

impl FromRequestParts<AppState> for ReadQuota {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, ProblemResponse> {
        let Caller(who) = Caller::from_request_parts(parts, state).await?;
        Throttle::admit(state.engine()?, &who, Quota::BytesOut).map(Self)
    }
}

/// Waits before a stream tries again.
#[expect(clippy::disallowed_methods, reason = "a balance grows with the time, without a notification")]
pub(super) async fn pause(exceeded: QuotaExceeded) {
    sleep(exceeded.pause()).await;
}

impl HttpBody for CountedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.throttle.charge(self.quota, data.len());
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
