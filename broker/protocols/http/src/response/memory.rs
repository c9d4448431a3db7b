//! Responses that are in memory as a whole until their clients have read them, and the limit of all of them together.
//!
//! Not here: records that are read from the log in pieces, which the engine counts.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use http::{Method, Uri};
use http_body::{Body as HttpBody, Frame, SizeHint};
use levada_api::{ErrorCode, Problem};
use levada_model::limits::ANSWER_BYTES_FREE;
use levada_model::{ByteBudget, HeldBytes, Principal};

use super::ProblemResponse;

/// A body that keeps its memory until the client has read it.
struct HeldBody {
    body: Body,
    held: Arc<HeldBytes>,
}

/// Bytes with their memory. hyper drops a body when it has taken the last piece, which may then wait long for the
/// client.
pub(crate) struct CountedPiece {
    pub(crate) bytes: Bytes,
    pub(crate) _held: Option<Arc<HeldBytes>>,
}

impl CountedPiece {
    pub(crate) fn new(bytes: impl Into<Bytes>, held: impl Into<Arc<HeldBytes>>) -> Self {
        Self { bytes: bytes.into(), _held: Some(held.into()) }
    }
}

impl AsRef<[u8]> for CountedPiece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl HttpBody for HeldBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        polled.map_ok(|frame| frame.map_data(|bytes| Bytes::from_owner(CountedPiece::new(bytes, self.held.clone()))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Marks a response whose memory is already counted.
#[derive(Clone, Copy)]
pub(crate) struct IsCounted;

/// The memory of a response until its client has read it.
pub(crate) struct ResponseMemory(HeldBytes);

impl ResponseMemory {
    /// Reserves memory for a response of this size.
    ///
    /// # Errors
    /// 503 if unread responses use all of it.
    pub(crate) fn reserve(all: &ByteBudget, size_bytes: usize) -> Result<Self, Problem> {
        let mut held = all.join();
        if held.set(size_bytes) {
            return Ok(Self(held));
        }
        let detail = "the memory for responses that clients have not read is full; try again";
        Err(Problem::new(ErrorCode::Overloaded, detail))
    }

    /// The response, which keeps this memory from now on.
    pub(crate) fn with(self, response: Response) -> Response {
        let mut response = response.map(|body| Body::new(HeldBody { body, held: Arc::new(self.0) }));
        response.extensions_mut().insert(IsCounted);
        response
    }
}

/// Counts a large response until its client has read it. If the memory is full, an error replaces it. A response that
/// reports a change must stay. It counts in `incoming` instead, so that further large requests are rejected before they
/// change anything.
pub(crate) fn count_memory(
    response: Response,
    all: &ByteBudget,
    incoming: &ByteBudget,
    who: Option<&Principal>,
    method: &Method,
    uri: &Uri,
) -> Response {
    let size = response.body().size_hint().exact().and_then(|size| usize::try_from(size).ok()).unwrap_or(0);
    let is_counted = response.extensions().get::<IsCounted>().is_some();
    if size <= ANSWER_BYTES_FREE || is_counted {
        return response;
    }
    if has_effect(method, uri) {
        let mut held = who.map_or_else(|| incoming.join(), |who| incoming.of(who).join());
        let _ = held.set(size);
        return ResponseMemory(held).with(response);
    }
    match ResponseMemory::reserve(&who.map_or_else(|| all.clone(), |who| all.of(who)), size) {
        Ok(memory) => memory.with(response),
        Err(problem) => {
            let mut overloaded = ProblemResponse(problem).into_response();
            *overloaded.extensions_mut() = response.into_parts().0.extensions;
            overloaded
        }
    }
}

fn has_effect(method: &Method, uri: &Uri) -> bool {
    !method.is_safe() && !uri.path().ends_with("/dry-run")
}

#[cfg(test)]
mod tests {
    use http::StatusCode;
    use http_body_util::BodyExt;

    use super::*;

    fn respond(all: &ByteBudget, method: Method, path: &'static str, size: usize) -> Response {
        count_memory(
            vec![b'x'; size].into_response(),
            all,
            &ByteBudget::default(),
            None,
            &method,
            &Uri::from_static(path),
        )
    }

    #[tokio::test]
    async fn the_response_of_a_write_counts_as_input_until_its_bytes_are_sent() {
        let incoming = ByteBudget::new(1, 0);
        let size = 2 * ANSWER_BYTES_FREE;
        let uri = Uri::from_static("/v1/topics/t/records");
        let response = vec![b'x'; size].into_response();
        let unread = count_memory(response, &ByteBudget::default(), &incoming, None, &Method::POST, &uri);
        let piece = unread.into_body().frame().await;
        assert_eq!(incoming.used_bytes(), size);
        drop(piece);
        assert_eq!(incoming.used_bytes(), 0);
    }

    #[test]
    fn large_responses_are_rejected_once_unread_ones_fill_the_memory_but_never_those_of_writes() {
        let all = ByteBudget::new(4 * ANSWER_BYTES_FREE, ANSWER_BYTES_FREE);
        let large = 2 * ANSWER_BYTES_FREE;
        let unread = [respond(&all, Method::GET, "/v1/topics", large), respond(&all, Method::GET, "/v1/topics", large)];
        assert!(unread.iter().all(|response| response.status() == StatusCode::OK));
        assert_eq!(respond(&all, Method::GET, "/v1/topics", large).status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(
            respond(&all, Method::POST, "/v1/modules/m/dry-run", large).status(),
            StatusCode::SERVICE_UNAVAILABLE
        );
        assert_eq!(respond(&all, Method::GET, "/v1/topics", ANSWER_BYTES_FREE).status(), StatusCode::OK, "it is small");
        assert_eq!(respond(&all, Method::POST, "/v1/topics/t/records", large).status(), StatusCode::OK, "it is stored");
        drop(unread);
        assert_eq!(all.used_bytes(), 0);
        assert_eq!(respond(&all, Method::GET, "/v1/topics", large).status(), StatusCode::OK);
    }
}
