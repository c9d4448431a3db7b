//! The way to partitions on other nodes. Requests of one kind for one node share a peer call, so that a request over
//! thousands of partitions costs a few calls.
//!
//! Not here: which node to ask and when to retry (`handle`), and what the other node does (`serving`).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine_errors::ClusterError;
use levada_membership::Metadata;
use levada_model::{NodeId, RareWarning, limits};
use levada_object_store::StoreRoot;
use levada_partition::LogDirectory;
use levada_peers::PeerClient;
use levada_threads::{Opaque, WatchedValue, boxed};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::key_locks::KeyLocks;
use crate::messages::{PartitionCalls, QueueKind, Reply, Request};

/// The maximum number of calls of one queue that wait for their responses.
const QUEUE_CALLS_MAX: usize = 8;
/// The maximum number of requests in one call.
const CALL_REQUESTS_MAX: usize = 1_024;
/// How long a node that stops waits for the appends that it has accepted for other nodes.
const DRAIN_WAIT: Duration = Duration::from_secs(2);
/// The shortest time between two warnings of a node about failed reads from the store.
const STORE_WARNING_PERIOD: Duration = Duration::from_secs(10);

/// What the partitions of a node share to reach other nodes and the store.
pub struct Routes {
    pub(crate) directory: Opaque<LogDirectory>,
    pub(crate) metadata: Arc<dyn Metadata>,
    pub(crate) peers: Arc<PeerClient>,
    /// The key locks of the statements that change rows.
    pub key_locks: Arc<KeyLocks>,
    pub(crate) store: Option<StoreRoot>,
    pub(crate) store_warning: RareWarning,
    /// The bytes in the outboxes of all partitions.
    pub(crate) queued_bytes: WatchedValue<usize>,
    queues: Mutex<BTreeMap<(NodeId, QueueKind), CallQueue>>,
    /// Appends also begin on threads outside of the runtime.
    runtime: Handle,
    is_closed: WatchedValue<bool>,
}

/// The requests of one kind that wait for a call to one node. Their callers limit their number.
#[derive(Default)]
struct CallQueue {
    waiting: VecDeque<WaitingRequest>,
    senders: usize,
    /// Whether a sender is about to take the waiting requests.
    is_scheduled: bool,
}

struct WaitingRequest {
    request: Request,
    parts: Vec<Bytes>,
    reply: oneshot::Sender<Result<(Reply, Vec<Bytes>), ClusterError>>,
}

impl Routes {
    pub(crate) fn new(
        directory: Arc<LogDirectory>,
        metadata: Arc<dyn Metadata>,
        peers: Arc<PeerClient>,
        store: Option<StoreRoot>,
    ) -> Self {
        Self {
            directory: directory.into(),
            metadata,
            key_locks: KeyLocks::new(peers.clone()),
            peers,
            store,
            store_warning: RareWarning::new(1, STORE_WARNING_PERIOD),
            queued_bytes: WatchedValue::default(),
            queues: Mutex::default(),
            runtime: Handle::current(),
            is_closed: WatchedValue::default(),
        }
    }

    /// Waits a short time until all accepted appends have their results. With `acks=none` no client waits for them.
    #[boxed]
    pub async fn drain(&self) {
        if timeout(DRAIN_WAIT, self.queued_bytes.wait_for(|bytes| (*bytes == 0).then_some(()))).await.is_err() {
            tracing::warn!("the node stops although appends wait for their leaders");
        }
    }

    /// Ends all tasks, and with them all waits for other nodes.
    pub fn close(&self) {
        self.is_closed.modify(|is_closed| *is_closed = true);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.read(|is_closed| *is_closed)
    }

    /// Runs `work` until it ends or the engine closes.
    pub(crate) async fn until_closed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.is_closed.wait_for(|is_closed| is_closed.then_some(())) => None,
            value = work => Some(value),
        }
    }

    pub(crate) fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task));
    }

    /// Spawns a task. The function is not generic, so that tokio's code for a task is compiled once.
    fn spawn_boxed(self: &Arc<Self>, task: futures_util::future::BoxFuture<'static, ()>) {
        let routes = self.clone();
        self.runtime.spawn(async move {
            // After a panic, an outbox would never send again.
            let _vital = levada_model::Vital;
            routes.until_closed(task).await
        });
    }

    /// Sends a request once. It is not sent if this future is dropped before a call takes it.
    pub(crate) async fn send(
        self: &Arc<Self>,
        node: NodeId,
        request: Request,
        parts: Vec<Bytes>,
    ) -> Result<(Reply, Vec<Bytes>), ClusterError> {
        let kind = request.query.queue();
        let (reply, replied) = oneshot::channel();
        {
            let mut queues = self.queues.lock();
            let queue = queues.entry((node, kind)).or_default();
            queue.waiting.push_back(WaitingRequest { request, parts, reply });
            self.schedule(queue, node, kind);
        }
        match self.until_closed(replied).await {
            Some(Ok(reply)) => reply,
            Some(Err(_)) | None => Err(ClusterError::unreachable(node, &"this node is stopping").or_possible(true)),
        }
    }

    fn schedule(self: &Arc<Self>, queue: &mut CallQueue, node: NodeId, kind: QueueKind) {
        if !queue.is_scheduled && !queue.waiting.is_empty() && queue.senders < QUEUE_CALLS_MAX {
            (queue.is_scheduled, queue.senders) = (true, queue.senders + 1);
            self.spawn(self.clone().send_waiting(node, kind));
        }
    }

    /// Changes a queue, and starts another sender if it needs one then.
    fn change_queue<T>(self: &Arc<Self>, node: NodeId, kind: QueueKind, change: impl FnOnce(&mut CallQueue) -> T) -> T {
        let mut queues = self.queues.lock();
        let queue = queues.entry((node, kind)).or_default();
        let result = change(queue);
        self.schedule(queue, node, kind);
        result
    }

    async fn send_waiting(self: Arc<Self>, node: NodeId, kind: QueueKind) {
        // The other partitions of the same client request are ready to run, and add their requests meanwhile.
        tokio::task::yield_now().await;
        let taken = self.change_queue(node, kind, CallQueue::take_call);
        if !taken.is_empty() {
            self.call(node, kind, taken).await;
        }
        self.change_queue(node, kind, |queue| queue.senders -= 1);
    }

    async fn call(&self, node: NodeId, kind: QueueKind, taken: Vec<WaitingRequest>) {
        let mut call = PartitionCalls(Vec::new());
        let mut parts = Vec::new();
        let mut callers = Vec::new();
        for waiting in taken {
            call.0.push((waiting.request, waiting.parts.len()));
            parts.extend(waiting.parts);
            callers.push(waiting.reply);
        }
        match self.peers.call_with_parts(node, &call, parts, Instant::now() + kind.call_wait()).await {
            Ok((replies, parts)) => {
                let mut parts = parts.into_iter();
                for (caller, (reply, count)) in callers.into_iter().zip(replies) {
                    let parts = parts.by_ref().take(count).collect();
                    // The caller may use another leader by now.
                    drop(caller.send(reply.map(|reply| (reply, parts))));
                }
            }
            Err(error) => {
                tracing::debug!(%node, ?kind, %error, "requests for partitions got no response");
                let error = error.at(node);
                callers.into_iter().for_each(|caller| drop(caller.send(Err(error.clone()))));
            }
        }
    }
}

impl CallQueue {
    /// Removes the requests of the next call.
    fn take_call(&mut self) -> Vec<WaitingRequest> {
        self.is_scheduled = false;
        self.waiting.retain(|waiting| !waiting.reply.is_closed());
        let mut bytes = 0;
        let fitting = self.waiting.iter().take(CALL_REQUESTS_MAX).take_while(|waiting| {
            bytes += waiting.parts.iter().map(Bytes::len).sum::<usize>() + waiting.request.query.response_bytes();
            bytes <= limits::FORWARD_CALL_BYTES_MAX
        });
        let count = fitting.count().max(1).min(self.waiting.len());
        self.waiting.drain(..count).collect()
    }
}
