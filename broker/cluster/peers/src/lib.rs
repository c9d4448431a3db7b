//! How a node calls the other nodes: the transport ([`Peers`]), and typed calls over it ([`PeerClient`]).
//!
//! Not here: the calls themselves, which each part declares beside its code, and who answers them (the engine).

mod client;
mod message;

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use levada_access::{Fingerprint, NodeKeys};
use levada_model::{ClusterError, ClusterId, NodeId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use client::{PeerCall, PeerClient, PeerRequest};
pub use message::PeerMessage;

/// A transport sends the calls whose names begin with this over TLS, also while [`NodeKeys::is_required`] is false.
pub const TLS_CALL_PREFIX: &str = "quorum-tls-";
/// Carries an invitation. A transport accepts it from any key.
pub const REDEEM_CALL: &str = "quorum-tls-redeem";
/// Asks a node whether it has a cluster.
pub const FOUNDING_CALL: &str = "quorum-founding";
/// Asks a cluster to accept the caller's key.
pub const ENROLL_CALL: &str = "quorum-tls-enroll";
/// Asks a node whether the caller belongs to its cluster. A transport with TLS accepts it from any key and sends it to
/// any key. Without a known key or the join secret, the response is [`PeerError::Unproved`].
pub const STANDING_CALL: &str = "quorum-standing";
/// The calls in which a transport with a join secret recognises its peer by that secret, and not by a known key.
pub const JOIN_SECRET_CALLS: [&str; 2] = [FOUNDING_CALL, ENROLL_CALL];

/// The transport between nodes: HTTP in the program, a seeded network in the simulation.
///
/// Duties: a message arrives whole or not at all; a call that waits delays no other call; an error never says "not
/// sent" of a message that may arrive. Messages may be late, lost and reordered. A transport never sends one again:
/// only the caller knows whether that is safe.
pub trait Peers: Send + Sync {
    /// Gives `message` to `Engine::serve_peer` of the node at `address` (`host:port`), and
    /// returns its response. It needs no time-out: the caller drops the future at its deadline.
    fn call(&self, address: &str, name: &'static str, message: PeerMessage) -> PeerFuture;

    /// Returns the transport's TLS, if it has any.
    fn tls(&self) -> Option<Arc<dyn PeerTls>> {
        None
    }
}

/// The keys with which a transport recognises nodes.
pub trait PeerTls: Send + Sync {
    /// The key of this node. The first call creates it, and blocks.
    ///
    /// # Errors
    /// When it cannot be stored.
    fn own_key(&self) -> Result<Fingerprint, String>;

    /// The newest list that was offered.
    fn keys(&self) -> Arc<NodeKeys>;

    /// Uses a list from now on, if it is newer.
    fn offer_keys(&self, keys: &Arc<NodeKeys>);
}

/// A call in flight.
pub type PeerFuture = Pin<Box<dyn Future<Output = Result<PeerMessage, PeerError>> + Send>>;

/// Why a call to another node has no response.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PeerError {
    /// The machine refused the connection: no process listens at the address.
    #[error("the connection was refused")]
    Refused,
    /// The call did not leave this node, for the given reason.
    #[error("the call was not sent: {0}")]
    NotSent(String),
    /// The node received the call and did not run it.
    #[error(transparent)]
    Rejected(#[from] PeerRejection),
    /// The connection broke or the deadline passed. The node may have run the call, or may still run it.
    #[error("the call got no response: {0}")]
    MaybeSent(String),
    /// The head of a response that anyone may have sent.
    #[error("the other end has not proved the join secret")]
    Unproved(Bytes),
}

impl PeerError {
    /// Whether the other node may have run the call, or may still run it.
    pub fn may_have_run(&self) -> bool {
        matches!(self, Self::MaybeSent(_) | Self::Unproved(_))
    }

    /// The error for a request that needed `node`.
    pub fn at(&self, node: NodeId) -> ClusterError {
        ClusterError::unreachable(node, self).or_possible(self.may_have_run())
    }
}

/// Why a node did not run a call that it received. A transport returns it to the caller unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PeerRejection {
    /// The node does not know a call of this name.
    #[error("the node does not know the call `{0}`: it runs another version of Levada")]
    UnknownCall(String),
    /// The message cannot be read.
    #[error("invalid message between nodes: {0}")]
    Malformed(String),
    /// The caller belongs to another cluster.
    #[error("the node belongs to cluster {receiver}, the caller to cluster {sender}: check the address")]
    OtherCluster {
        /// The caller's cluster.
        sender: ClusterId,
        /// The cluster of the node that was called.
        receiver: ClusterId,
    },
    /// Another node than the intended one has the address now.
    #[error("the call was for node {intended}, but node {receiver} has this address")]
    OtherNode {
        /// The node that the caller meant.
        intended: NodeId,
        /// The node that was called.
        receiver: NodeId,
    },
    /// The caller may not make the call, for the given reason.
    #[error("{0}")]
    Forbidden(String),
    /// The node is starting or stopping.
    #[error("the node is starting or stopping")]
    NotReady,
}
