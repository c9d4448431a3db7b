//! Receives the calls of other nodes. They pass neither the router nor the metrics of clients.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{Method, StatusCode, header};
use hyper::body::Incoming;
use levada_engine::{Engine, PeerMessage, PeerRejection};
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::{MESSAGE, MessageBody, REJECTION, read_body};
use crate::options::ClusterSecret;

/// Longest time for the body of a call. The caller has given up long before.
const BODY_TIMEOUT: Duration = Duration::from_secs(120);
/// Browsers add at least one of these headers to a POST, and a page cannot remove them.
const BROWSER_HEADERS: [&str; 2] = ["origin", "sec-fetch-site"];
/// Headers with which a proxy on this machine says that it passes on the request of another machine.
const PROXY_HEADERS: [&str; 3] = ["forwarded", "x-forwarded-for", "x-real-ip"];

/// Decides who is a node, and gives its calls to the engine.
pub(crate) struct PeerEndpoint {
    secret: Option<ClusterSecret>,
    engine: Arc<SetOnce<Engine>>,
}

impl PeerEndpoint {
    pub(crate) fn new(secret: Option<ClusterSecret>, engine: Arc<SetOnce<Engine>>) -> Self {
        Self { secret, engine }
    }

    /// Checks that a request from the address `from` is the call of a node.
    pub(crate) fn authorize(&self, head: &Parts, from: IpAddr) -> Result<(), PeerRejection> {
        let is_call = head.method == Method::POST
            && head.headers.get(header::CONTENT_TYPE).is_some_and(|media| media == MESSAGE)
            && !has_any(head, &BROWSER_HEADERS);
        let reason = match (&self.secret, head.headers.get(header::AUTHORIZATION)) {
            _ if !is_call => "this path is only for the nodes of the cluster",
            (Some(secret), Some(sent)) if secret.matches(sent) => return Ok(()),
            (None, None) if from.to_canonical().is_loopback() && !has_any(head, &PROXY_HEADERS) => return Ok(()),
            (None, None) => {
                "nodes on different machines need a secret: start all nodes with the same --cluster-secret-file"
            }
            _ => "the nodes do not have the same secret: start all nodes with the same --cluster-secret-file",
        };
        Err(PeerRejection::Forbidden(reason.to_owned()))
    }

    /// Runs an authorized call.
    pub(crate) async fn respond(&self, name: &str, body: Incoming) -> Result<Response, PeerRejection> {
        let body = timeout(BODY_TIMEOUT, read_body(body)).await.map_err(malformed)?.map_err(malformed)?;
        let engine = self.engine.get().ok_or(PeerRejection::NotReady)?;
        let message = engine.serve_peer(name, PeerMessage::decode(body)?).await?;
        let body = Body::new(MessageBody(message.into_chunks().into_iter()));
        Ok(([(header::CONTENT_TYPE, MESSAGE)], body).into_response())
    }
}

/// The response to a call that was not run. It closes the connection, so that a client keeps no permit of the nodes.
pub(crate) fn reject(rejection: &PeerRejection) -> Response {
    tracing::debug!(%rejection, "rejected a call of another node");
    let status = match rejection {
        PeerRejection::Forbidden(_) => StatusCode::FORBIDDEN,
        PeerRejection::NotReady => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::BAD_REQUEST,
    };
    let body = serde_json::to_vec(rejection).expect("a rejection is plain data");
    (status, [(header::CONTENT_TYPE, REJECTION), (header::CONNECTION, "close")], body).into_response()
}

fn has_any(head: &Parts, headers: &[&str]) -> bool {
    headers.iter().any(|name| head.headers.contains_key(*name))
}

fn malformed(error: impl ToString) -> PeerRejection {
    PeerRejection::Malformed(error.to_string())
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    const HERE: [u8; 4] = [127, 0, 0, 1];
    const ELSEWHERE: [u8; 4] = [192, 0, 2, 1];

    #[test]
    fn a_node_has_the_secret_or_is_on_this_machine_and_is_never_a_web_page() {
        let [ours, other] = [b"0123456789abcdef", b"0123456789abcdeg"].map(|text| ClusterSecret::new(text).ok());
        for (own, sent, from, header, is_node) in [
            (&None, &None, HERE, "accept", true),
            (&None, &None, ELSEWHERE, "accept", false),
            (&None, &None, HERE, "x-forwarded-for", false),
            (&None, &None, HERE, "origin", false),
            (&None, &ours, HERE, "accept", false),
            (&ours, &ours, ELSEWHERE, "x-forwarded-for", true),
            (&ours, &ours, HERE, "sec-fetch-site", false),
            (&ours, &other, HERE, "accept", false),
            (&ours, &None, HERE, "accept", false),
        ] {
            let request = Request::post("/").header("content-type", MESSAGE).header(header, "x");
            let (mut head, ()) = request.body(()).expect("a request").into_parts();
            head.headers.extend(sent.iter().map(|secret| (header::AUTHORIZATION, secret.authorization().clone())));
            let endpoint = PeerEndpoint::new(own.clone(), Arc::default());
            assert_eq!(endpoint.authorize(&head, from.into()).is_ok(), is_node, "{own:?} {from:?} {head:?}");
            head.headers.remove("content-type");
            assert!(endpoint.authorize(&head, from.into()).is_err());
        }
    }
}
