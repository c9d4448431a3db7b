//! Receives the calls of other nodes. They pass neither the router nor the metrics of clients.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{Method, StatusCode, header};
use hyper::body::Incoming;
use levada_access::{Fingerprint, Prover};
use levada_engine::{Engine, JOIN_SECRET_CALLS, PeerMessage, PeerRejection, REDEEM_CALL, STANDING_CALL};
use levada_model::limits::PEER_BODY_BYTES_MAX;
use levada_tls::NodeTls;
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::{JOIN_PROOF, MESSAGE, MessageBody, PATH_PREFIX, REJECTION, join_proof, read_body};
use crate::login::is_from_proxy;
use crate::options::ClusterSecret;
use crate::other_nodes;
use crate::state::AppState;

/// Longest time for the body of a call. The caller has given up long before.
const BODY_TIMEOUT: Duration = Duration::from_secs(120);
/// The limits of a call that anyone can make.
const GUEST_BODY_BYTES_MAX: usize = 4 << 10;
const GUEST_BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Browsers add at least one of these headers to a POST, and a page cannot remove them.
const BROWSER_HEADERS: [&str; 2] = ["origin", "sec-fetch-site"];

/// Decides who is a node, and gives its calls to the engine.
pub(crate) struct PeerEndpoint {
    secret: Option<ClusterSecret>,
    tls: Option<Arc<NodeTls>>,
    engine: Arc<SetOnce<Engine>>,
    state: AppState,
}

/// What the caller has proved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PeerCaller {
    Node,
    /// Nothing: its call has an invitation, or asks whether it belongs to this cluster.
    Guest,
    /// The caller has a join secret. The response needs this proof.
    Joining(String),
}

impl PeerEndpoint {
    pub(crate) fn new(secret: Option<ClusterSecret>, tls: Option<Arc<NodeTls>>, state: AppState) -> Self {
        Self { secret, tls, engine: state.engine_for_peers(), state }
    }

    /// Checks that a request is the call of a node. `key` is that of the caller, if the connection has the TLS of
    /// nodes.
    pub(crate) fn authorize(
        &self,
        head: &Parts,
        from: IpAddr,
        key: Option<&Fingerprint>,
    ) -> Result<PeerCaller, PeerRejection> {
        let is_call = head.method == Method::POST
            && !call_name(head).is_empty()
            && head.headers.get(header::CONTENT_TYPE).is_some_and(|media| media == MESSAGE)
            && !BROWSER_HEADERS.iter().any(|name| head.headers.contains_key(*name));
        // Only the open engine knows the keys, and whether it needs a login.
        if is_call && self.tls.is_some() && self.engine.get().is_none() {
            return Err(PeerRejection::NotReady);
        }
        let keys = self.tls.as_ref().map(|tls| tls.keys()).unwrap_or_default();
        let reason = match key {
            _ if !is_call => "this path is only for the nodes of the cluster",
            Some(key) if JOIN_SECRET_CALLS.contains(&call_name(head)) => match self.answer_join_proof(head, key) {
                Some(proof) => return Ok(PeerCaller::Joining(proof)),
                None => "the nodes have no join secret in common: start all nodes with the same --join-secret-file",
            },
            Some(key) if call_name(head) == STANDING_CALL => {
                return Ok(self.answer_join_proof(head, key).map_or(PeerCaller::Guest, PeerCaller::Joining));
            }
            Some(key) if keys.contains(key) => return Ok(PeerCaller::Node),
            Some(_) if call_name(head) == REDEEM_CALL => return Ok(PeerCaller::Guest),
            Some(_) => {
                "the cluster does not know the key of the caller: it was removed, or needs `levada cluster invite`"
            }
            None if keys.is_required => {
                "the nodes of this cluster use TLS: start a new one with the file of `levada cluster invite`, or with --join-secret-file"
            }
            None => match self.check_secret(head, from) {
                Ok(()) => return Ok(PeerCaller::Node),
                Err(reason) => reason,
            },
        };
        Err(PeerRejection::Forbidden(reason.to_owned()))
    }

    /// Runs an authorized call.
    pub(crate) async fn respond(
        &self,
        head: &Parts,
        body: Incoming,
        caller: PeerCaller,
    ) -> Result<Response, PeerRejection> {
        let engine = self.engine.get().ok_or(PeerRejection::NotReady)?;
        let (bytes_max, time_max) = match caller {
            PeerCaller::Node => (PEER_BODY_BYTES_MAX, BODY_TIMEOUT),
            PeerCaller::Guest | PeerCaller::Joining(_) => (GUEST_BODY_BYTES_MAX, GUEST_BODY_TIMEOUT),
        };
        let body = timeout(time_max, read_body(body, bytes_max)).await.map_err(malformed)?.map_err(malformed)?;
        let name = call_name(head);
        let message = PeerMessage::decode(body)?;
        let message = match other_nodes::is_for_server(name) {
            true => Box::pin(other_nodes::serve(&self.state, name, message)).await?,
            false => engine.serve_peer(name, message).await?,
        };
        let body = Body::new(MessageBody(message.into_chunks().into_iter()));
        // A guest may have the permit of a node, which it must not keep.
        let close = (caller != PeerCaller::Node).then_some([(header::CONNECTION, "close")]);
        let proof = if let PeerCaller::Joining(proof) = caller { Some([(JOIN_PROOF, proof)]) } else { None };
        Ok(([(header::CONTENT_TYPE, MESSAGE)], close, proof, body).into_response())
    }

    /// This node's proof of the join secret, if the caller's is valid.
    fn answer_join_proof(&self, head: &Parts, caller: &Fingerprint) -> Option<String> {
        let tls = self.tls.as_ref()?;
        let secrets = tls.join_secrets()?;
        let receiver = tls.own_key().ok()?;
        let is_proved = secrets.accepts(join_proof(&head.headers), Prover::Caller, caller, &receiver);
        is_proved.then(|| secrets.prove(Prover::Receiver, caller, &receiver))
    }

    /// The rule until the cluster is secured. If programs on this machine need a login, they are no nodes either.
    fn check_secret(&self, head: &Parts, from: IpAddr) -> Result<(), &'static str> {
        let is_local = from.to_canonical().is_loopback() && !is_from_proxy(&head.headers);
        match (&self.secret, head.headers.get(header::AUTHORIZATION)) {
            (Some(secret), Some(sent)) if secret.matches(sent) => Ok(()),
            (None, None) if self.engine.get().is_some_and(Engine::needs_login) => Err(
                "this node requires authentication: start a new node with the file of `levada cluster invite`, or all nodes with --join-secret-file",
            ),
            (None, None) if is_local => Ok(()),
            (None, None) => {
                Err("nodes on different machines need a secret: start all nodes with the same --cluster-secret-file")
            }
            _ => Err("the nodes do not have the same secret: start all nodes with the same --cluster-secret-file"),
        }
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

fn call_name(head: &Parts) -> &str {
    head.uri.path().strip_prefix(PATH_PREFIX).unwrap_or_default()
}

fn malformed(error: impl ToString) -> PeerRejection {
    PeerRejection::Malformed(error.to_string())
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;
    use crate::options::ServerOptions;

    const HERE: [u8; 4] = [127, 0, 0, 1];
    const ELSEWHERE: [u8; 4] = [192, 0, 2, 1];

    #[test]
    fn a_node_has_the_secret_or_is_on_this_machine_and_is_never_a_web_page() {
        let [ours, other] = [b"0123456789abcdef", b"0123456789abcdeg"].map(|text| ClusterSecret::new(text).ok());
        for (own, sent, from, header, is_node) in [
            (&None, &None, HERE, "accept", true),
            (&None, &None, ELSEWHERE, "accept", false),
            (&None, &None, HERE, "x-forwarded-for", false),
            // Each request of a webhook has this header.
            (&None, &None, HERE, "via", false),
            (&None, &None, HERE, "origin", false),
            (&None, &ours, HERE, "accept", false),
            (&ours, &ours, ELSEWHERE, "x-forwarded-for", true),
            (&ours, &ours, HERE, "sec-fetch-site", false),
            (&ours, &other, HERE, "accept", false),
            (&ours, &None, HERE, "accept", false),
        ] {
            let request = Request::post("/peer/v1/x").header("content-type", MESSAGE).header(header, "x");
            let (mut head, ()) = request.body(()).expect("a request").into_parts();
            head.headers.extend(sent.iter().map(|secret| (header::AUTHORIZATION, secret.authorization().clone())));
            let endpoint =
                PeerEndpoint::new(own.clone(), None, AppState::new(&ServerOptions::default(), Arc::default()));
            assert_eq!(endpoint.authorize(&head, from.into(), None).is_ok(), is_node, "{own:?} {from:?} {head:?}");
            head.headers.remove("content-type");
            assert!(endpoint.authorize(&head, from.into(), None).is_err());
        }
    }
}
