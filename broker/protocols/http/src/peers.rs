//! Calls between nodes over HTTP, on the port that clients use: `POST /peer/v1/CALL`, with one message as each body. In
//! a secured cluster they have the TLS of nodes, whatever the clients have.
//!
//! Not here: what the calls mean (`levada_engine`), and the permits of their connections (`connection`).

mod client;
mod endpoint;

pub(crate) use client::HttpPeers;
pub(crate) use endpoint::{PeerCaller, PeerEndpoint, reject};

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;

/// The path of a call, without its name.
pub(crate) const PATH_PREFIX: &str = "/peer/v1/";
/// The media type of a message. A web page cannot send it to another origin without a preflight, which is rejected.
const MESSAGE: &str = "application/vnd.levada.peer";
/// The media type of a rejection. It distinguishes the node's own response from that of a proxy.
const REJECTION: &str = "application/vnd.levada.peer-rejection+json";
/// The header in which each end of a call proves a join secret.
const JOIN_PROOF: &str = "levada-join-proof";

/// The chunks of a message as a body of known length. They reach the socket without a copy.
struct MessageBody(std::vec::IntoIter<Bytes>);

impl http_body::Body for MessageBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        Poll::Ready(self.0.next().map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_slice().is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.0.as_slice().iter().map(|chunk| chunk.len() as u64).sum())
    }
}

/// The proof of a join secret in a request or a response; empty if there is none.
fn join_proof(headers: &http::HeaderMap) -> &str {
    headers.get(JOIN_PROOF).and_then(|proof| proof.to_str().ok()).unwrap_or_default()
}

/// Reads a whole body, with one copy. Even a single piece is copied: it is a part of the connection's buffer, and a
/// small batch in the tail cache would keep all of that.
async fn read_body(body: Incoming, bytes_max: usize) -> Result<Bytes, axum::BoxError> {
    let mut body = Limited::new(body, bytes_max);
    let mut pieces = Vec::new();
    while let Some(frame) = body.frame().await {
        pieces.extend(frame?.into_data().ok());
    }
    Ok(pieces.concat().into())
}
