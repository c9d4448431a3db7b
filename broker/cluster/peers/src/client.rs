//! Typed calls: each request names its cluster, its sender and its receiver, and the receiver checks them.
//!
//! The metadata's quorum uses these calls, so nothing here reads the image: the metadata report the addresses.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use levada_model::{ClusterId, NodeId};
use parking_lot::RwLock;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout_at};

use super::{PeerError, PeerMessage, PeerRejection, PeerTls, Peers};

/// A request to another node. It and its response travel as JSON, so keys of maps must be strings or numbers.
pub trait PeerCall: Serialize + DeserializeOwned + Sync {
    /// The name on the wire: lowercase words with hyphens.
    const NAME: &'static str;
    /// Whether the call may come from, or go to, a node that has no cluster yet.
    const BEFORE_JOINING: bool = false;
    /// Whether the call may come from a node of another cluster.
    const BETWEEN_CLUSTERS: bool = false;
    /// What the other node returns; a `Result` if the call can fail there.
    type Response: Serialize + DeserializeOwned + Send;
}

/// A call that arrived and passed the checks.
pub struct PeerRequest<C> {
    /// The caller. None only in calls that are allowed before joining.
    pub sender: Option<NodeId>,
    pub call: C,
    /// The raw bytes beside the request.
    pub parts: Vec<Bytes>,
}

/// This node's end of the calls between nodes.
pub struct PeerClient {
    transport: Arc<dyn Peers>,
    identity: OnceLock<Identity>,
    addresses: RwLock<BTreeMap<NodeId, Arc<str>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Identity {
    cluster: ClusterId,
    node: NodeId,
}

/// The head of a request.
#[derive(Serialize, Deserialize)]
struct Envelope<C> {
    from: Option<Identity>,
    to: Option<NodeId>,
    call: C,
}

impl PeerClient {
    /// A client that knows neither its identity nor an address yet.
    pub fn new(transport: Arc<dyn Peers>) -> Self {
        Self { transport, identity: OnceLock::new(), addresses: RwLock::default() }
    }

    /// Sets who this node is, as soon as that is known. It never changes afterwards.
    pub fn set_identity(&self, cluster: ClusterId, node: NodeId) {
        let identity = Identity { cluster, node };
        assert_eq!(*self.identity.get_or_init(|| identity), identity, "a node keeps its identity");
    }

    /// The TLS of the transport, if it has one.
    pub fn tls(&self) -> Option<Arc<dyn PeerTls>> {
        self.transport.tls()
    }

    /// Sets where a node is called.
    pub fn set_address(&self, node: NodeId, address: &str) {
        self.addresses.write().insert(node, address.into());
    }

    /// Calls a node once, and waits for its response until the deadline.
    pub async fn call<C: PeerCall>(&self, node: NodeId, call: &C, deadline: Instant) -> Result<C::Response, PeerError> {
        let request = self.request(Some(node), call, Vec::new());
        Ok(read_response(self.send_to_node(node, C::NAME, request, deadline).await?)?.0)
    }

    /// Like [`call`](Self::call), with raw bytes beside the request and beside the response.
    pub async fn call_with_parts<C: PeerCall>(
        &self,
        node: NodeId,
        call: &C,
        parts: Vec<Bytes>,
        deadline: Instant,
    ) -> Result<(C::Response, Vec<Bytes>), PeerError> {
        let request = self.request(Some(node), call, parts);
        read_response(self.send_to_node(node, C::NAME, request, deadline).await?)
    }

    /// Calls whichever node has an address. The result also has the raw bytes beside the response.
    pub async fn call_address<C: PeerCall>(
        &self,
        address: &str,
        call: &C,
        deadline: Instant,
    ) -> Result<(C::Response, Vec<Bytes>), PeerError> {
        let request = self.request(None, call, Vec::new());
        read_response(self.send(address, C::NAME, request, deadline).await?)
    }

    /// Reads and checks a request, and returns the response of `handler`.
    pub async fn serve<C: PeerCall, F: Future<Output = C::Response>>(
        &self,
        message: PeerMessage,
        handler: impl FnOnce(C) -> F,
    ) -> Result<PeerMessage, PeerRejection> {
        // Boxed, so that the dispatch is not as large as its largest call.
        let response = Box::pin(handler(self.accept(message)?));
        Ok(PeerMessage::new(&response.await, Vec::new()))
    }

    /// Like [`serve`](Self::serve), for a handler that needs the sender or raw bytes.
    pub async fn serve_with_parts<C: PeerCall, F: Future<Output = (C::Response, Vec<Bytes>)>>(
        &self,
        message: PeerMessage,
        handler: impl FnOnce(PeerRequest<C>) -> F,
    ) -> Result<PeerMessage, PeerRejection> {
        let response = Box::pin(handler(self.accept_with_parts(message)?));
        let (head, parts) = response.await;
        Ok(PeerMessage::new(&head, parts))
    }

    fn request(&self, to: Option<NodeId>, call: &impl Serialize, parts: Vec<Bytes>) -> PeerMessage {
        PeerMessage::new(&Envelope { from: self.identity.get().copied(), to, call }, parts)
    }

    async fn send_to_node(
        &self,
        node: NodeId,
        name: &'static str,
        request: PeerMessage,
        deadline: Instant,
    ) -> Result<PeerMessage, PeerError> {
        let address = self.addresses.read().get(&node).cloned();
        let address = address.ok_or_else(|| PeerError::NotSent(format!("the address of node {node} is not known")))?;
        self.send(&address, name, request, deadline).await
    }

    async fn send(
        &self,
        address: &str,
        name: &'static str,
        request: PeerMessage,
        deadline: Instant,
    ) -> Result<PeerMessage, PeerError> {
        if deadline <= Instant::now() {
            return Err(PeerError::NotSent("its deadline had passed".to_owned()));
        }
        let response = timeout_at(deadline, self.transport.call(address, name, request)).await;
        response.unwrap_or_else(|_| Err(PeerError::MaybeSent(format!("{address} did not answer in time"))))
    }

    /// Reads the envelope and the call in two passes, so that all types of calls share the code for the envelope.
    fn accept<C: PeerCall>(&self, message: PeerMessage) -> Result<C, PeerRejection> {
        let Envelope { from, to, call } = read_envelope(&message.head)?;
        let call = read_json(call.get().as_bytes())?;
        self.check(if C::BETWEEN_CLUSTERS { None } else { from }, to, C::BEFORE_JOINING)?;
        Ok(call)
    }

    /// Reads the head in one pass, because these calls carry records.
    fn accept_with_parts<C: PeerCall>(&self, message: PeerMessage) -> Result<PeerRequest<C>, PeerRejection> {
        let Envelope { from, to, call } = read_json(&message.head)?;
        let from = if C::BETWEEN_CLUSTERS { None } else { from };
        self.check(from, to, C::BEFORE_JOINING)?;
        Ok(PeerRequest { sender: from.map(|from| from.node), call, parts: message.parts })
    }

    fn check(&self, from: Option<Identity>, to: Option<NodeId>, before_joining: bool) -> Result<(), PeerRejection> {
        let Some(own) = self.identity.get() else {
            return if before_joining { Ok(()) } else { Err(PeerRejection::NotReady) };
        };
        match (from, to) {
            (None, _) if !before_joining => {
                Err(PeerRejection::Forbidden("the caller has not joined the cluster".to_owned()))
            }
            (Some(from), _) if from.cluster != own.cluster => {
                Err(PeerRejection::OtherCluster { sender: from.cluster, receiver: own.cluster })
            }
            (_, Some(intended)) if intended != own.node => {
                Err(PeerRejection::OtherNode { intended, receiver: own.node })
            }
            _ => Ok(()),
        }
    }
}

fn read_envelope(head: &[u8]) -> Result<Envelope<&RawValue>, PeerRejection> {
    read_json(head)
}

fn read_response<T: DeserializeOwned>(response: PeerMessage) -> Result<(T, Vec<Bytes>), PeerError> {
    let head = read_json(&response.head).map_err(|error| PeerError::MaybeSent(error.to_string()))?;
    Ok((head, response.parts))
}

fn read_json<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, PeerRejection> {
    serde_json::from_slice(json).map_err(|error| PeerRejection::Malformed(error.to_string()))
}
