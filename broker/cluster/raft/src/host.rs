//! What the quorum needs from the program around it: a state machine, a disk and a network.

use std::any::Any;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use levada_model::NodeId;
use tokio::time::Instant;

use crate::error::WriteError;

/// The result of all commands up to some point. It never changes, so it is its own snapshot.
pub trait State: Any + Send + Sync {
    /// The state after a command, and the answer for its proposer. Both must be the same on every node.
    ///
    /// # Errors
    /// When this version does not know the command. The node stops.
    fn apply(self: Arc<Self>, command: &str) -> Result<(Arc<dyn State>, String), String>;

    /// The bytes for [`Host::decode`] on another node.
    fn encode(&self) -> Vec<u8>;
}

/// The surroundings of one node. No method may call the quorum.
pub trait Host: Send + Sync {
    /// Stores all of a write durably, or nothing of it. Blocks. There is one write at a time.
    ///
    /// # Errors
    /// When it is not known to be durable.
    fn write(&self, write: &Write) -> Result<(), WriteError>;

    /// Gives a request to [`Quorum::serve`](crate::Quorum::serve) of another node. Returns at the deadline at the
    /// latest.
    fn send(self: Arc<Self>, to: NodeId, request: Vec<Bytes>, deadline: Instant) -> SendFuture;

    /// Reads what [`State::encode`] wrote.
    ///
    /// # Errors
    /// When this version cannot read it. The node stops.
    fn decode(&self, snapshot: &[u8]) -> Result<Arc<dyn State>, String>;

    /// Receives each new state, before a proposer gets its answer.
    fn publish(&self, state: &Arc<dyn State>);

    /// Called after the state, the leader or the members changed.
    fn notify(&self);

    /// Reports that the node cannot continue.
    fn fail(&self, reason: String);
}

/// A request in flight.
pub type SendFuture = Pin<Box<dyn Future<Output = Result<Bytes, SendError>> + Send>>;

/// A request got no response.
#[derive(Clone, Copy, Debug)]
pub struct SendError {
    /// Whether the other node may have received it.
    pub possible: bool,
}

/// One change of the disk.
pub struct Write {
    /// Replaces [`Stored::head`].
    pub head: Vec<u8>,
    /// The stored entries with other indexes are removed first.
    pub keep: Range<u64>,
    /// New entries, with their indexes.
    pub entries: Vec<(u64, Vec<u8>)>,
    /// Replaces [`Stored::applied`] and [`Stored::state`].
    pub state: Option<(Vec<u8>, Arc<dyn State>)>,
}

/// What the writes have left on the disk.
pub struct Stored {
    /// The vote, and where the log begins. None before the first write.
    pub head: Option<Vec<u8>>,
    /// The log, in order.
    pub entries: Vec<Vec<u8>>,
    /// The record of which entries the state includes. `None` before the first write.
    pub applied: Option<Vec<u8>>,
    pub state: Arc<dyn State>,
}
