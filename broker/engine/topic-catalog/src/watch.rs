//! How readers on a node without an in-sync replica learn of new records. One long poll for each leader names all
//! partitions that readers need there, however many readers wait. A partition without readers leaves it.

use std::sync::Arc;
use std::time::Duration;

use levada_model::{NodeId, Offset};
use levada_partition::Isolation;
use levada_peers::PeerCall;
use levada_threads::boxed;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use crate::Catalog;
use crate::handle::{PartitionHandle, RETRY_BACKOFF, View, Watch, Watches};
use crate::messages::{Marks, Target};
use crate::routes::Routes;

/// How long the leader waits for a mark to move.
const POLL_WAIT: Duration = Duration::from_secs(1);
/// Replaces `POLL_WAIT` while the leader's image or the caller's is behind.
const LAGGING_POLL_WAIT: Duration = Duration::from_millis(50);
/// The time after which a poll counts as lost.
const CALL_WAIT: Duration = Duration::from_secs(3);
/// The shortest time between two polls. Under load, one poll reports many appends.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a partition stays in the watch after its last reader.
const IDLE_WAIT: Duration = Duration::from_secs(10);

/// Waits for marks beyond these: log start, last stable offset and high watermark. Without them, any marks are news.
#[derive(Serialize, Deserialize)]
pub struct WatchMarks(Vec<(Target, Option<[Offset; 3]>)>);

/// New marks, each with the index of its partition in the request.
#[derive(Serialize, Deserialize)]
pub struct MovedMarks(Vec<(usize, Marks)>);

impl PeerCall for WatchMarks {
    const NAME: &'static str = "watch-marks";
    type Response = MovedMarks;
}

impl PartitionHandle {
    /// Keeps the marks moving for a while, and for as long as readers wait.
    pub fn watch(&self) {
        let Some(node) = self.view.read().node_to_watch() else { return };
        // A partition that is being opened has no readers.
        if self.topic_readers.get().is_none() {
            return;
        }
        let before = self.view.write().watched.replace((node, Instant::now()));
        if before.is_some_and(|(watched, _)| watched == node) {
            return;
        }
        let mut watches = self.watches.0.lock();
        let watch = watches.entry(node).or_insert_with(|| {
            let watch = Watch::default();
            self.routes.spawn(self.watches.clone().run(self.routes.clone(), node, watch.added.clone()));
            watch
        });
        watch.partitions.insert((self.topic_id(), self.index()), self.this.clone());
        watch.added.notify_waiters();
    }

    /// Returns the partition's entry in the next poll at `node`, or `None` if it leaves that watch.
    fn poll_entry(&self, node: NodeId) -> Option<(Target, Option<[Offset; 3]>)> {
        let has_readers = self.waiters.count() > 0 || self.topic_readers.get().is_some_and(|all| all.count() > 0);
        let has_ended = self.has_ended();
        let mut view = self.view.write();
        let (_, needed_at) = view.watched.filter(|(watched, _)| *watched == node)?;
        if has_ended || view.node_to_watch() != Some(node) || (!has_readers && needed_at.elapsed() > IDLE_WAIT) {
            view.watched = None;
            return None;
        }
        let Marks { log_start, last_stable, high_watermark, .. } = view.reported;
        let target = Target { topic: self.topic_id(), partition: self.index(), epoch: view.row.leader_epoch };
        Some((target, (!view.is_stalled).then_some([log_start, last_stable, high_watermark])))
    }
}

impl View {
    /// The leader, unless a replica on this node reports its marks.
    fn node_to_watch(&self) -> Option<NodeId> {
        self.leader().filter(|leader| !leader.is_here && self.current().is_none()).map(|leader| leader.node)
    }
}

impl Watches {
    async fn run(self: Arc<Self>, routes: Arc<Routes>, node: NodeId, added: Arc<Notify>) {
        let mut backoff = RETRY_BACKOFF;
        loop {
            let began = Instant::now();
            let added = added.notified();
            let Some((partitions, poll)) = self.next_poll(node) else { return };
            let response = tokio::select! {
                biased;
                response = routes.peers.call(node, &poll, began + CALL_WAIT) => response,
                () = added => Ok(MovedMarks(Vec::new())),
            };
            let Ok(MovedMarks(moved)) = response else {
                sleep_until(Instant::now() + backoff.next_wait()).await;
                continue;
            };
            for (index, marks) in moved {
                if let Some(partition) = partitions.get(index) {
                    partition.note(poll.0[index].0.epoch, marks);
                }
            }
            backoff.reset();
            sleep_until(began + POLL_INTERVAL).await;
        }
    }

    /// Builds the next poll at `node`. If the watch has no partitions, removes it and returns `None`.
    fn next_poll(&self, node: NodeId) -> Option<(Vec<Arc<PartitionHandle>>, WatchMarks)> {
        let mut watches = self.0.lock();
        let mut partitions = Vec::new();
        let mut poll = Vec::new();
        watches.get_mut(&node)?.partitions.retain(|_, partition| {
            let Some(partition) = partition.upgrade() else { return false };
            let Some(entry) = partition.poll_entry(node) else { return false };
            partitions.push(partition);
            poll.push(entry);
            true
        });
        if poll.is_empty() {
            watches.remove(&node);
            return None;
        }
        Some((partitions, WatchMarks(poll)))
    }
}

impl Catalog {
    /// Answers the long poll of another node. These marks are committed, so the leader need not be settled.
    #[boxed]
    pub async fn serve_watch(&self, WatchMarks(watched): WatchMarks) -> MovedMarks {
        let woken = Arc::new(Notify::new());
        let mut waiters = Vec::new();
        let mut wait = POLL_WAIT;
        for (target, known) in &watched {
            match (self.find(*target), known) {
                (Some(partition), Some([_, last_stable, high_watermark])) => waiters.extend([
                    partition.waiters.register(Isolation::ReadCommitted, *last_stable, &woken),
                    partition.waiters.register(Isolation::ReadUncommitted, *high_watermark, &woken),
                ]),
                _ => wait = LAGGING_POLL_WAIT,
            }
        }
        let moved = self.moved_marks(&watched);
        if !moved.0.is_empty() {
            return moved;
        }
        // The marks are read again with or without a notification.
        let _ = timeout(wait, woken.notified()).await;
        self.moved_marks(&watched)
    }

    fn moved_marks(&self, watched: &[(Target, Option<[Offset; 3]>)]) -> MovedMarks {
        let moved = watched.iter().enumerate().filter_map(|(index, (target, known))| {
            let replica = self.find(*target)?.leading()?;
            let now = [replica.log_start(), replica.last_stable_offset(), replica.high_watermark()];
            let has_moved = known.is_none_or(|known| now.iter().zip(&known).any(|(now, known)| now > known));
            has_moved.then(|| (index, Marks::of(&replica)))
        });
        MovedMarks(moved.collect())
    }
}
