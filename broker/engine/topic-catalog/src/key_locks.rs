//! Key locks, with which the statements of all nodes change the same key one after another. One node keeps the queue
//! of a topic.
//!
//! A lock only saves retries: the condition of each append is what prevents a lost change. So a lock may end early, and
//! a statement continues without one if that node does not answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use levada_model::{NodeId, TopicId};
use levada_peers::{PeerCall, PeerClient};
use levada_threads::{WatchedValue, boxed, random_id, spawn_task};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

/// The time after which the lock of another node ends, because that node may have died.
const LOCK_LEASE: Duration = Duration::from_secs(3);
/// How long a statement waits for its lock at another node.
const CALL_WAIT: Duration = Duration::from_secs(10);

/// The key locks of a node.
pub struct KeyLocks {
    peers: Arc<PeerClient>,
    runtime: Handle,
    /// The statements of this node queue here first. So a node that dies leaves at most one entry for a key at another
    /// node.
    own: Arc<WatchedValue<Queue>>,
    /// The cluster-wide queue of the topics for which this node is the keeper.
    common: Arc<WatchedValue<Queue>>,
    /// The entries of other nodes in `common`.
    lent: Mutex<BTreeMap<Uuid, QueueEntry>>,
}

/// A lock on some keys, which ends when it is dropped.
pub struct KeyLock {
    locks: Arc<KeyLocks>,
    entries: Vec<QueueEntry>,
    borrowed: Option<(NodeId, Uuid)>,
}

/// Takes or ends a lock at the node that keeps its queue.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyLockCall {
    /// Answered when the lock is granted.
    Take(Uuid, TopicId, Vec<u64>),
    /// Ends the lock, or leaves the queue if the lock has not been granted.
    End(Uuid),
}

impl PeerCall for KeyLockCall {
    const NAME: &'static str = "key-turn";
    type Response = ();
}

#[derive(Default)]
struct Queue {
    /// A key with the number of each entry that wants it.
    waiting: BTreeSet<(TopicId, u64, u64)>,
    last_number: u64,
}

/// An entry in a queue, until it is dropped. It waits only for earlier entries, so none waits in a cycle.
struct QueueEntry {
    queue: Arc<WatchedValue<Queue>>,
    topic: TopicId,
    keys: Arc<[u64]>,
    number: u64,
}

impl KeyLocks {
    pub(crate) fn new(peers: Arc<PeerClient>) -> Arc<Self> {
        let runtime = Handle::current();
        Arc::new(Self { peers, runtime, own: Arc::default(), common: Arc::default(), lent: Mutex::default() })
    }

    /// Waits for a lock on all these hashes of keys. `keeper` is the node with the topic's queue, unless that is this
    /// node.
    #[boxed]
    pub async fn take(self: &Arc<Self>, topic: TopicId, keys: Vec<u64>, keeper: Option<NodeId>) -> KeyLock {
        let own = QueueEntry::new(&self.own, topic, &keys);
        own.until_first().await;
        let mut lock = KeyLock { locks: self.clone(), entries: vec![own], borrowed: None };
        let Some(keeper) = keeper else {
            let common = QueueEntry::new(&self.common, topic, &keys);
            common.until_first().await;
            lock.entries.push(common);
            return lock;
        };
        let id = random_id();
        lock.borrowed = Some((keeper, id));
        self.call(keeper, KeyLockCall::Take(id, topic, keys)).await;
        lock
    }

    /// Answers another node.
    #[boxed]
    pub async fn serve(self: &Arc<Self>, call: KeyLockCall) {
        match call {
            KeyLockCall::Take(id, topic, keys) => {
                let entry = QueueEntry::new(&self.common, topic, &keys);
                let begun = entry.until_first();
                let begun_for_task = entry.until_first();
                self.lent.lock().insert(id, entry);
                let locks = self.clone();
                spawn_task(&self.runtime, async move {
                    begun_for_task.await;
                    sleep_until(Instant::now() + LOCK_LEASE).await;
                    locks.lent.lock().remove(&id);
                });
                begun.await;
            }
            KeyLockCall::End(id) => drop(self.lent.lock().remove(&id)),
        }
    }

    async fn call(&self, node: NodeId, call: KeyLockCall) {
        if let Err(error) = self.peers.call(node, &call, Instant::now() + CALL_WAIT).await {
            tracing::debug!(%node, %error, "a call about the lock of a key got no response");
        }
    }
}

impl Drop for KeyLock {
    fn drop(&mut self) {
        if let Some((keeper, id)) = self.borrowed {
            let locks = self.locks.clone();
            spawn_task(&self.locks.runtime, async move { locks.call(keeper, KeyLockCall::End(id)).await });
        }
    }
}

impl QueueEntry {
    fn new(queue: &Arc<WatchedValue<Queue>>, topic: TopicId, keys: &[u64]) -> Self {
        let number = queue.modify(|queue| {
            queue.last_number += 1;
            let number = queue.last_number;
            queue.waiting.extend(keys.iter().map(|key| (topic, *key, number)));
            number
        });
        Self { queue: queue.clone(), topic, keys: keys.into(), number }
    }

    /// Returns when no earlier entry wants one of its keys.
    fn until_first(&self) -> impl Future<Output = ()> + use<> {
        let Self { topic, number, .. } = *self;
        let queue = self.queue.clone();
        let keys = self.keys.clone();
        async move {
            let first = queue.wait_for(|queue| {
                let mut earlier =
                    keys.iter().flat_map(|key| queue.waiting.range((topic, *key, 0)..(topic, *key, number)));
                earlier.next().is_none().then_some(())
            });
            first.await;
        }
    }
}

impl Drop for QueueEntry {
    fn drop(&mut self) {
        self.queue.modify(|queue| {
            for key in self.keys.iter() {
                queue.waiting.remove(&(self.topic, *key, self.number));
            }
        });
    }
}
