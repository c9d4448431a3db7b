//! Bodies as the connection sends and receives them: responses in small pieces, and requests whose rest is read after
//! an error.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body::{Body as HttpBody, Frame, SizeHint};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::activity::Busy;

/// The time and byte limits for reading the rest of a rejected request, so that its client gets to read the response.
const LINGERING: (Duration, usize) = (Duration::from_secs(2), 64 << 20);
/// Largest piece of a response that hyper gets at once, so that the rest stays here, where it is counted.
const PIECE_BYTES: usize = 64 << 10;
/// A response yields to other tasks after this many bytes, because often no other thread polls the sockets meanwhile.
/// hyper polls twice in a row, so only every second yield has an effect.
const YIELD_BYTES: usize = 2 * PIECE_BYTES;

/// A response's body, which keeps the connection busy until it is sent. It is sent in small pieces, so that its memory
/// stays counted until the client has read most of it.
pub(super) struct ResponseBody {
    body: Body,
    /// The rest of a large piece.
    rest: Bytes,
    /// The bytes since the last pause.
    bytes_since_yield: usize,
    pause: Option<BoxFuture<'static, ()>>,
    _busy: Busy,
}

impl ResponseBody {
    pub(super) fn new(body: Body, busy: Busy) -> Self {
        Self { body, rest: Bytes::new(), bytes_since_yield: 0, pause: None, _busy: busy }
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.bytes_since_yield >= YIELD_BYTES {
            ready!(self.pause.get_or_insert_with(|| Box::pin(yield_now())).as_mut().poll(cx));
            (self.bytes_since_yield, self.pause) = (0, None);
        }
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(cx)).transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => self.rest = data,
                Some(Err(other)) => return Poll::Ready(Some(Ok(other))),
                None => return Poll::Ready(None),
            }
        }
        let piece_bytes = self.rest.len().min(PIECE_BYTES);
        self.bytes_since_yield += piece_bytes;
        Poll::Ready(Some(Ok(Frame::data(self.rest.split_to(piece_bytes)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let rest = self.rest.len() as u64;
        let body = self.body.size_hint();
        let mut hint = SizeHint::new();
        hint.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            hint.set_upper(upper + rest);
        }
        hint
    }
}

/// A request's body. When it is dropped before its end, the rest is still read for a while: closing a connection with
/// unread bytes would take the response away from the client.
pub(super) struct LingeringBody {
    body: Option<Incoming>,
    /// Whether the client waits for `100 Continue`, which hyper would send if the body was read.
    expects_continue: bool,
}

impl LingeringBody {
    pub(super) fn new(body: Incoming, expects_continue: bool) -> Self {
        Self { body: Some(body), expects_continue }
    }
}

impl HttpBody for LingeringBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        self.expects_continue = false;
        Pin::new(self.body.as_mut().expect("it is removed only when dropped")).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().expect("it is removed only when dropped").is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().expect("it is removed only when dropped").size_hint()
    }
}

impl Drop for LingeringBody {
    fn drop(&mut self) {
        let body = self.body.take().expect("dropped once");
        if body.is_end_stream() || self.expects_continue {
            return;
        }
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(read_rest(body));
        }
    }
}

async fn read_rest(mut body: Incoming) {
    let (time, bytes) = LINGERING;
    let mut left = bytes;
    let reading = async {
        while let Some(Ok(frame)) = body.frame().await {
            let read = frame.data_ref().map_or(0, Bytes::len);
            let Some(rest) = left.checked_sub(read) else { return };
            left = rest;
        }
    };
    // After this time the client has had its chance.
    let _ = timeout(time, reading).await;
}
