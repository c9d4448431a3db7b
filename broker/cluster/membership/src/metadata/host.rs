//! What the quorum gets from the node: the image as its state, `metadata.redb` as its disk, a peer call as its network.
//!
//! An old copy of a directory has forgotten votes and entries, so Raft must never meet it. Therefore each call carries
//! what is needed to recognise one at either end. Not here: the receiver's check (`membership`).

use std::any::Any;
use std::sync::Arc;

use arc_swap::ArcSwap;
use bytes::Bytes;
use levada_metadata::{Command, Image, encode_result};
use levada_model::{NodeId, SharedMap};
use levada_peers::{PeerCall, PeerClient};
use levada_raft::{Host, SendError, SendFuture, State, Write, WriteError};
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::identity::{History, Identity, IncarnationId, WriteCounts, WriteId};
use super::store::Store;
use crate::error::NodeFailure;
use crate::options::ClusterOptions;

/// Called when a write of the metadata has failed.
pub type OnWriteError = Box<dyn Fn(&WriteError) + Send + Sync>;

/// The state, disk and network of this node's part of the quorum.
pub(crate) struct QuorumHost {
    pub(crate) options: ClusterOptions,
    pub(crate) peers: Arc<PeerClient>,
    /// The directory's identity, which each write stores.
    pub(crate) identity: Mutex<Identity>,
    /// The first reason why the node cannot continue.
    pub(crate) failure: WatchedValue<Option<NodeFailure>>,
    pub(super) store: Mutex<Store>,
    pub(super) image: ArcSwap<Image>,
    pub(super) changes: Arc<WatchedValue<Option<u64>>>,
    pub(super) on_write_error: OnWriteError,
}

/// Carries a request of the quorum in its parts. Without parts it is a greeting of a node that knows no controller.
#[derive(Serialize, Deserialize)]
pub(crate) struct QuorumCall {
    /// The sender's address. It may be new: the sender needs the quorum to register it.
    pub(crate) address: String,
    /// The sender's incarnations.
    pub(crate) history: History,
    /// The receiver's last registration in the sender's image.
    pub(crate) receiver: Option<IncarnationId>,
    /// The writes of the sender's incarnations.
    #[serde(default)]
    writes: WriteCounts,
    /// The last write that the receiver has reported to the sender.
    receiver_write: Option<WriteId>,
}

/// The response to a [`QuorumCall`].
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum QuorumResponse {
    /// The response of the quorum is the last part. Before it comes the receiver's last write.
    Served,
    /// The response to a greeting.
    Greeted { node: NodeId, address: String, controller_address: Option<String> },
    /// The sender's history lacks this registration.
    Registered(IncarnationId),
    /// The sender lacks this write, which it has reported earlier.
    LacksWrite(WriteId),
    /// Another process runs as the sender's node, at this address.
    RunsElsewhere(String),
    /// The sender was removed from the cluster.
    Removed(NodeId),
    /// The receiver takes no part in the quorum, or cannot read the request.
    Unavailable,
}

impl PeerCall for QuorumCall {
    const NAME: &'static str = "quorum-raft";
    type Response = QuorumResponse;
}

impl QuorumHost {
    /// The call for a node, or for an address whose node is not known.
    pub(crate) fn call_for(&self, node: Option<NodeId>) -> QuorumCall {
        let identity = self.identity.lock();
        let history = identity.history.clone();
        let writes = identity.writes.clone();
        let receiver_write = node.and_then(|node| identity.seen.get(&node).copied());
        let receiver = node.and_then(|node| self.registration_of(node));
        QuorumCall { address: self.options.advertise.clone(), history, receiver, writes, receiver_write }
    }

    pub(crate) fn registration_of(&self, node: NodeId) -> Option<IncarnationId> {
        self.image.load().nodes.get(node)?.registrations.last().copied()
    }

    /// Fails if another node knows a registration of this one that this directory has not made.
    pub(crate) fn check_own(&self, registered: &IncarnationId) {
        let identity = self.identity.lock();
        if let Some((_, node)) = identity.member
            && identity.history.lacks(registered)
        {
            self.set_failure(NodeFailure::OldCopy(node));
        }
    }

    /// Checks that neither end of a call lacks a write that it has reported, and notes the sender's last one.
    pub(crate) fn check_writes(&self, sender: NodeId, call: &QuorumCall) -> Result<(), QuorumResponse> {
        if let Some(write) = &call.receiver_write {
            self.check_own_write(write);
        }
        let mut identity = self.identity.lock();
        if let Some(seen) = identity.seen.get(&sender).filter(|seen| call.writes.lacks(&call.history, seen)) {
            return Err(QuorumResponse::LacksWrite(*seen));
        }
        if let Some(write) = call.writes.last(&call.history) {
            identity.note_write(sender, write);
        }
        Ok(())
    }

    /// The first part of [`QuorumResponse::Served`].
    pub(crate) fn encode_last_write(&self) -> Bytes {
        let identity = self.identity.lock();
        serde_json::to_vec(&identity.writes.last(&identity.history)).expect("plain data has a JSON form").into()
    }

    fn check_own_write(&self, write: &WriteId) {
        let identity = self.identity.lock();
        if let Some((_, node)) = identity.member
            && identity.writes.lacks(&identity.history, write)
        {
            self.set_failure(NodeFailure::OldCopy(node));
        }
    }

    /// Fails if the response says that this node must stop.
    pub(crate) fn check_response(&self, response: &QuorumResponse) {
        match response {
            // The node may have registered again during the call.
            QuorumResponse::Registered(registered) => self.check_own(registered),
            QuorumResponse::LacksWrite(write) => self.check_own_write(write),
            QuorumResponse::RunsElsewhere(address) => {
                let member = self.identity.lock().member;
                if let Some((_, node)) = member {
                    self.set_failure(NodeFailure::RunsElsewhere { node, address: address.clone() });
                }
            }
            QuorumResponse::Removed(node) => self.set_failure(NodeFailure::Removed(*node)),
            QuorumResponse::Served | QuorumResponse::Greeted { .. } | QuorumResponse::Unavailable => (),
        }
    }

    pub(crate) fn set_failure(&self, failure: NodeFailure) {
        self.failure.modify(|first| *first = first.take().or(Some(failure)));
    }
}

impl Host for QuorumHost {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        let mut identity = self.identity.lock().clone();
        identity.writes.add(&identity.history);
        let state = write.state.as_ref().map(|(applied, state)| (&applied[..], image_of(state)));
        let mut store = self.store.lock();
        let written = store.write(&identity, write, state);
        // Other nodes may learn only of a write that is durable.
        if written.is_ok() {
            self.identity.lock().writes = identity.writes;
        }
        if let Err(error) = &written
            && !store.is_closed()
        {
            (self.on_write_error)(error);
        }
        written
    }

    fn send(self: Arc<Self>, to: NodeId, request: Vec<Bytes>, deadline: Instant) -> SendFuture {
        Box::pin(async move {
            let sent = self.peers.call_with_parts(to, &self.call_for(Some(to)), request, deadline).await;
            let (response, mut parts) = sent.map_err(|error| SendError { possible: error.may_have_run() })?;
            self.check_response(&response);
            if let [write, _] = &parts[..]
                && let Ok(write) = serde_json::from_slice(write)
            {
                self.identity.lock().note_write(to, write);
            }
            parts.pop().ok_or(SendError { possible: false })
        })
    }

    fn decode(&self, snapshot: &[u8]) -> Result<Arc<dyn State>, String> {
        let mut new: Image = serde_json::from_slice(snapshot)
            .map_err(|error| format!("{error}; if other nodes run a newer version, upgrade this one"))?;
        let old = self.image.load();
        new.topics.change_all(|name, topic| share_value(topic, old.topics.get(name)));
        share(&mut new.modules, &old.modules);
        share(&mut new.processors, &old.processors);
        share(&mut new.states, &old.states);
        share(&mut new.resets, &old.resets);
        share(&mut new.declarations, &old.declarations);
        share(&mut new.functions, &old.functions);
        share(&mut new.stored, &old.stored);
        let registry = Arc::make_mut(&mut new.registry);
        share(&mut registry.schemas, &old.registry.schemas);
        share(&mut registry.subjects, &old.registry.subjects);
        Ok(state_of(Arc::new(new)))
    }

    fn publish(&self, state: &Arc<dyn State>) {
        let old = self.image.load();
        let new = image_of(state);
        for (id, node) in &new.nodes.0 {
            // An unchanged address must not replace a newer one from a call.
            if old.nodes.get(*id).is_none_or(|old| old.details.address != node.details.address) {
                self.peers.set_address(*id, &node.details.address);
            }
        }
        self.peers.tls().inspect(|tls| tls.offer_keys(&new.trust.nodes));
        self.image.store(new.clone());
        // Already here, so that the count includes the change when its proposer continues.
        self.notify();
    }

    fn notify(&self) {
        self.changes.modify(|count| *count = count.map(|count| count + 1));
    }

    fn fail(&self, reason: String) {
        self.set_failure(NodeFailure::Broken(reason));
    }
}

struct ImageState(Arc<Image>);

impl State for ImageState {
    fn apply(self: Arc<Self>, command: &str) -> Result<(Arc<dyn State>, String), String> {
        let command = Command::from_bytes(command.as_bytes()).map_err(|error| error.to_string())?;
        let mut image = Image::clone(&self.0);
        let result = image.apply(&command);
        let answer = String::from_utf8(encode_result(&result)).expect("JSON is UTF-8");
        Ok((if result.is_ok() { state_of(Arc::new(image)) } else { self }, answer))
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(&*self.0).expect("plain data has a JSON form")
    }
}

pub(super) fn state_of(image: Arc<Image>) -> Arc<dyn State> {
    Arc::new(ImageState(image))
}

pub(super) fn image_of(state: &Arc<dyn State>) -> &Arc<Image> {
    let state: &dyn Any = &**state;
    &state.downcast_ref::<ImageState>().expect("the quorum has only the states that it got here").0
}

/// Replaces what has not changed by the old value. The parts of the engine find changes by comparing pointers.
fn share<K: Ord + Clone, V: PartialEq>(new: &mut SharedMap<K, Arc<V>>, old: &SharedMap<K, Arc<V>>) {
    let keys = new.clone();
    keys.keys().zip(new.values_mut()).for_each(|(key, value)| share_value(value, old.get(key)));
}

fn share_value<V: PartialEq>(new: &mut Arc<V>, old: Option<&Arc<V>>) {
    if let Some(same) = old.filter(|old| **old == *new) {
        *new = same.clone();
    }
}
