//! A partition as every node has it, with or without a replica: where it is, and the marks that this node knows.
//!
//! Not here: appends (`outbox`), reads and lookups (`cold`, `queries`), and how marks of other nodes arrive (`watch`).
//!
//! The file is long because most of its short methods read or change one locked view of the partition.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use levada_engine_errors::{ClusterCause, ClusterError, ColdReadError};
use levada_log::Removal;
use levada_metadata::PartitionImage;
use levada_model::{Backoff, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicConfig, TopicId, limits};
use levada_partition::{Isolation, Partition, PartitionUnavailable, WaitingReaders};
use levada_replication::{TierFacts, TopicRules};
use levada_threads::Opaque;
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

use crate::messages::Marks;
use crate::queued::Outbox;
use crate::routes::Routes;

/// The waits between two tries at the same leader. A new leader is tried at once.
pub(crate) const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));
/// How long a call still waits for a leader that was replaced. A live one answers, and says whether the call had an
/// effect.
const REPLACED_LEADER_WAIT: Duration = Duration::from_millis(250);

/// A partition, wherever its replicas are. It stays the same while leaders and replicas change.
///
/// Its marks are committed, but on a node that does not lead they can be old. Call [`refresh`](Self::refresh) before
/// saying that something is not there.
pub struct PartitionHandle {
    topic: TopicId,
    index: PartitionIndex,
    pub(crate) this: Weak<Self>,
    pub(crate) routes: Arc<Routes>,
    pub(crate) watches: Arc<Watches>,
    pub(crate) view: Opaque<RwLock<View>>,
    /// Notified when the row or the replica changes, the partition or a load ends, or its leader fails to answer.
    pub(crate) changed: Notify,
    /// Whether its topic has a tier. Readers of other topics check nothing else.
    pub(crate) is_tiered: AtomicBool,
    pub(crate) loads: Mutex<Vec<Load>>,
    pub(crate) outbox: Mutex<Outbox>,
    pub(crate) waiters: Arc<WaitingReaders>,
    pub(crate) topic_readers: OnceLock<Arc<WaitingReaders>>,
}

/// What this node knows of a partition.
pub(crate) struct View {
    node: NodeId,
    pub(crate) row: Arc<PartitionImage>,
    replica: Option<Arc<Partition>>,
    /// The records and bytes that earlier replicas on this node have appended.
    appended_earlier: (u64, u64),
    /// The highest marks that other replicas have reported.
    pub(crate) reported: Marks,
    /// Whether the last try to reach the leader failed.
    pub(crate) is_stalled: bool,
    /// Whether it was dropped, or its topic deleted.
    has_ended: bool,
    /// The node whose watch has this partition, and when a reader last needed that.
    pub(crate) watched: Option<(NodeId, Instant)>,
    /// The changes of the topic for which the leader rejects records without a key. None if the topic is compacted.
    pub(crate) key_holds: Option<Vec<Uuid>>,
    pub(crate) topic_version: u64,
    /// The version of the topic since which its active partitions and its partitioner are known to be unchanged.
    pub(crate) placement_version: Option<u64>,
}

/// Brings the cold records at an offset into the cache of the store.
pub(crate) struct Load {
    pub(crate) from: Offset,
    /// How it has ended, and until when readers get that result.
    pub(crate) result: Option<(Result<(), ColdReadError>, Instant)>,
}

/// The watches of a node, by leader.
#[derive(Default)]
pub(crate) struct Watches(pub(crate) Mutex<BTreeMap<NodeId, Watch>>);

/// The partitions that are watched at one leader. Its task runs while it exists.
#[derive(Default)]
pub(crate) struct Watch {
    pub(crate) partitions: BTreeMap<(TopicId, PartitionIndex), Weak<PartitionHandle>>,
    pub(crate) added: Arc<Notify>,
}

/// The leader of a partition in this node's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: NodeId,
    /// The epoch in which it leads.
    pub epoch: LeaderEpoch,
    pub(crate) is_here: bool,
}

/// When a request that begins now stops waiting for leaders.
pub fn leader_deadline() -> Instant {
    Instant::now() + Duration::from_millis(limits::LEADER_WAIT_MS)
}

impl PartitionHandle {
    /// A partition without a replica on this node.
    pub(crate) fn new(
        routes: &Arc<Routes>,
        watches: &Arc<Watches>,
        topic: TopicId,
        index: PartitionIndex,
        row: Arc<PartitionImage>,
    ) -> Arc<Self> {
        let view = View {
            node: routes.metadata.node(),
            reported: Marks::empty_at(row.start_at),
            row,
            replica: None,
            appended_earlier: (0, 0),
            is_stalled: false,
            has_ended: false,
            watched: None,
            key_holds: None,
            topic_version: 0,
            placement_version: None,
        };
        Arc::new_cyclic(|this| Self {
            topic,
            index,
            this: this.clone(),
            routes: routes.clone(),
            watches: watches.clone(),
            view: Opaque::new(RwLock::new(view)),
            changed: Notify::new(),
            is_tiered: AtomicBool::new(false),
            loads: Mutex::default(),
            outbox: Mutex::default(),
            waiters: Arc::default(),
            topic_readers: OnceLock::new(),
        })
    }

    /// Sets the row. A replica on this node has its new role already.
    pub fn set_row(&self, row: Arc<PartitionImage>) {
        self.change(|view| {
            // Only an unclean election takes committed records back.
            if row.unclean != view.row.unclean {
                view.reported = Marks::empty_at(row.start_at);
            }
            !Arc::ptr_eq(&std::mem::replace(&mut view.row, row), &view.row)
        });
    }

    /// The list of waiting readers that a replica on this node must share.
    pub fn replica_waiters(&self) -> Arc<WaitingReaders> {
        self.waiters.clone()
    }

    /// Sets the replica on this node.
    pub fn set_replica(&self, replica: Option<Arc<Partition>>) {
        if let (Some(replica), Some(readers)) = (&replica, self.topic_readers.get()) {
            replica.join_topic(readers);
        }
        self.change(|view| {
            let is_new = replica.as_ref().map(Arc::as_ptr) != view.replica.as_ref().map(Arc::as_ptr);
            if is_new {
                (view.appended_earlier, view.replica) = (view.appended(), replica);
            }
            is_new
        });
    }

    /// `change` returns whether it has changed something.
    fn change(&self, change: impl FnOnce(&mut View) -> bool) {
        let mut view = self.view.write();
        // The marks must not fall when this replica is no longer read.
        if let Some(replica) = view.current()
            && view.is_replicated()
        {
            let marks = Marks::of(replica);
            view.reported.raise(marks);
        }
        if change(&mut view) {
            view.is_stalled = false;
            drop(view);
            self.changed.notify_waiters();
            self.watch();
            self.wake_readers();
        }
    }

    /// Makes a leader on this node reject requests with an idempotency key that an earlier version of the topic has
    /// placed.
    pub fn set_placement_version(&self, version: u64) {
        self.view.write().placement_version = Some(version);
    }

    /// Called for each new state of its topic.
    pub(crate) fn join_topic(&self, readers: &Arc<WaitingReaders>, config: &TopicConfig, version: u64) {
        self.is_tiered.store(config.tier.is_some(), Ordering::Relaxed);
        self.topic_readers.get_or_init(|| readers.clone());
        let mut view = self.view.write();
        view.topic_version = version;
        view.placement_version.get_or_insert(version);
        view.key_holds = (!config.cleanup.compact).then(|| view.key_holds.take().unwrap_or_default());
        if let Some(replica) = &view.replica {
            replica.join_topic(readers);
        }
    }

    /// Ends all waits for its leader, because it was dropped or its topic deleted.
    pub(crate) fn end(&self) {
        self.change(|view| !std::mem::replace(&mut view.has_ended, true));
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.view.read().has_ended
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic
    }

    /// Returns the partition's number in the topic.
    pub fn index(&self) -> PartitionIndex {
        self.index
    }

    /// What the metadata say of it, as far as this node knows.
    pub fn row(&self) -> Arc<PartitionImage> {
        self.view.read().row.clone()
    }

    /// The leader in that row; `None` while the partition has no leader.
    pub fn leader(&self) -> Option<NodeId> {
        self.view.read().row.leader
    }

    /// The epoch in the metadata, as far as this node knows them.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.view.read().row.leader_epoch
    }

    /// Whether this node is its leader.
    pub fn is_led_here(&self) -> bool {
        self.view.read().is_led_here()
    }

    /// The replica on this node, in any role.
    pub fn replica(&self) -> Option<Arc<Partition>> {
        self.view.read().replica.clone()
    }

    /// The records and bytes that this node has appended as its leader since the start, also to replicas that have
    /// moved away.
    pub fn appended(&self) -> (u64, u64) {
        self.view.read().appended()
    }

    /// The replica on this node, if it may serve reads up to its own marks.
    pub fn readable_replica(&self) -> Option<Arc<Partition>> {
        self.view.read().current().cloned()
    }

    /// The replica on this node, if it leads.
    pub fn leading(&self) -> Option<Arc<Partition>> {
        self.view.read().leading().cloned()
    }

    /// Whether the marks need no [`refresh`](Self::refresh): this node is the settled leader.
    pub fn is_fresh(&self) -> bool {
        let view = self.view.read();
        view.leading().is_some_and(|replica| !view.is_replicated() || replica.settled_in().is_some())
    }

    /// Whether it has a live leader and its minimum of in-sync replicas, as far as this node knows.
    pub fn can_commit(&self, rules: TopicRules) -> bool {
        let view = self.view.read();
        view.row.isr.len() >= view.row.minimum(rules)
            && (view.is_led_here() || view.row.live_leader(&self.routes.metadata.image().nodes).is_some())
    }

    /// The end of the committed appends. It can be old before a [`refresh`](Self::refresh).
    pub fn high_watermark(&self) -> Offset {
        self.bound(Isolation::ReadUncommitted)
    }

    /// The end of the decided transactions. It can be old before a [`refresh`](Self::refresh).
    pub fn last_stable_offset(&self) -> Offset {
        self.bound(Isolation::ReadCommitted)
    }

    /// The offset that a reader of this isolation must not pass.
    pub fn bound(&self, isolation: Isolation) -> Offset {
        let view = self.view.read();
        view.local_bound(isolation).max(match isolation {
            Isolation::ReadCommitted => view.reported.last_stable,
            Isolation::ReadUncommitted => view.reported.high_watermark,
        })
    }

    /// The first offset that is not removed, as far as this node knows.
    pub fn log_start(&self) -> Offset {
        let view = self.view.read();
        let own = view.current().filter(|replica| view.is_led_here() || !self.may_lack_first_row(replica));
        own.map(|replica| replica.log_start()).unwrap_or_default().max(view.reported.log_start)
    }

    /// Whether a follower's start may be only the local one: its copy can begin again before its image has the first
    /// upload.
    fn may_lack_first_row(&self, replica: &Partition) -> bool {
        self.is_tiered.load(Ordering::Relaxed)
            && matches!(replica.tier(), TierFacts { is_tiered: true, stored: None, .. })
    }

    /// The first offset that a read gets from a disk, as far as this node knows. Only the store has the records before
    /// it.
    pub fn local_start(&self) -> Offset {
        let view = self.view.read();
        let own = view.current().map(|replica| replica.local_start()).unwrap_or_default();
        let reported = if view.is_led_here() { Offset(0) } else { view.reported.local_start };
        own.max(reported).max(view.reported.log_start)
    }

    /// The offset after the last tombstone that compaction has removed, as far as this node knows. A read updates it.
    pub fn dropped_end(&self) -> Offset {
        let view = self.view.read();
        view.current().map(|replica| replica.dropped_end()).unwrap_or_default().max(view.reported.dropped_end)
    }

    /// What compaction has removed from the replicas that this node has read or asked. A read updates it.
    pub fn removal(&self) -> Removal {
        let view = self.view.read();
        let reported = view.reported.removal;
        view.current().map_or(reported, |replica| replica.removal().union(reported))
    }

    /// Offsets between a reader's position and its bound, without removed ones.
    pub fn lag(&self, next: Offset, isolation: Isolation) -> u64 {
        // A caller that cannot wait for the leader asks again and again.
        self.watch();
        self.bound(isolation).0.saturating_sub(next.max(self.log_start()).0)
    }

    /// The bytes of one replica.
    pub fn size_bytes(&self) -> u64 {
        let view = self.view.read();
        view.current().map_or(view.reported.size_bytes, |replica| replica.size_bytes())
    }

    /// Checks that the leader has its own log, as far as this node knows.
    pub fn check_available(&self) -> Result<(), PartitionUnavailable> {
        let view = self.view.read();
        match view.current() {
            Some(replica) => replica.check_available(),
            None => view.reported.unavailable.clone().map_or(Ok(()), Err),
        }
    }

    /// Returns whether [`check_available`](Self::check_available) succeeds.
    pub fn is_available(&self) -> bool {
        self.check_available().is_ok()
    }

    /// The readers that wait on this node. They are also notified of records on other nodes, and of a new row.
    pub fn waiters(&self) -> &Arc<WaitingReaders> {
        self.watch();
        &self.waiters
    }

    /// Whether a read at `from` needs the leader, and the leader did not answer last time.
    pub fn is_stalled_at(&self, from: Offset, isolation: Isolation) -> bool {
        self.view.read().is_stalled_at(from, isolation)
    }

    /// Runs a read at `from`; none as soon as it [is stalled](Self::is_stalled_at). Readers of many partitions use
    /// this, so that one missing leader does not delay the others.
    pub async fn unless_stalled<T>(
        &self,
        from: Offset,
        isolation: Isolation,
        read: impl Future<Output = T>,
    ) -> Option<T> {
        tokio::select! {
            biased;
            value = read => Some(value),
            () = self.wait_for(|view| view.is_stalled_at(from, isolation)) => None,
        }
    }

    /// Runs `attempt` for the leader, and again after each error, for a new leader too, until the deadline. After an
    /// error with a possible effect it continues only if `is_idempotent`. An attempt at another node ends when that
    /// leader is replaced.
    ///
    /// # Errors
    /// The last error, with a possible effect if any attempt had one. Too few replicas are reported at once.
    pub async fn at_leader<T, F: Future<Output = Result<T, ClusterError>>>(
        &self,
        deadline: Instant,
        is_idempotent: bool,
        mut attempt: impl FnMut(Leader) -> F,
    ) -> Result<T, ClusterError> {
        let mut backoff = RETRY_BACKOFF;
        let mut possible = false;
        loop {
            let leader = self.view.read().leader();
            let result = match leader {
                None => Err(ClusterError::no_leader(self.index)),
                Some(leader) => tokio::select! {
                    biased;
                    result = attempt(leader) => result,
                    error = self.replaced(leader), if !leader.is_here => Err(error),
                },
            };
            let error = match result {
                Ok(value) => return Ok(value),
                Err(error) => error.or_possible(possible),
            };
            possible = error.possible;
            if !may_retry(&error, is_idempotent) || !self.wait_for_retry(leader, &mut backoff, deadline).await {
                return Err(error);
            }
        }
    }

    /// Waits after a failed try at `tried`. Returns false if no further try makes sense.
    pub(crate) async fn wait_for_retry(&self, tried: Option<Leader>, backoff: &mut Backoff, deadline: Instant) -> bool {
        let has_stalled = {
            let mut view = self.view.write();
            view.leader() == tried && !std::mem::replace(&mut view.is_stalled, true)
        };
        if has_stalled {
            self.changed.notify_waiters();
            // A new poll returns as soon as the leader answers again.
            if self.view.write().watched.take().is_some() {
                self.watch();
            }
        }
        let until = deadline.min(Instant::now() + backoff.next_wait());
        if timeout_at(until, self.wait_for(|view| view.leader() != tried || view.has_ended)).await.is_ok() {
            backoff.reset();
        }
        Instant::now() < deadline && !self.has_ended() && !self.routes.is_closed()
    }

    /// Waits until a call to `leader` is not worth waiting for.
    pub(crate) async fn replaced(&self, leader: Leader) -> ClusterError {
        self.wait_for(|view| view.leader() != Some(leader) || view.has_ended).await;
        sleep_until(Instant::now() + REPLACED_LEADER_WAIT).await;
        ClusterError::leader_moved(self.index).or_possible(true)
    }

    /// Notes the marks that a replica had in `epoch`, and notifies the readers for which they are news.
    pub(crate) fn note(&self, epoch: LeaderEpoch, marks: Marks) {
        let mut view = self.view.write();
        if epoch != view.row.leader_epoch {
            return;
        }
        let before = view.reported.clone();
        view.reported.raise(marks);
        let Marks { log_start, last_stable, high_watermark, .. } = view.reported;
        let was_stalled = std::mem::take(&mut view.is_stalled);
        drop(view);
        if was_stalled || log_start > before.log_start {
            return self.wake_readers();
        }
        self.waiters.wake(high_watermark, last_stable);
        if let Some(readers) = self.topic_readers.get() {
            readers.wake_moved(high_watermark > before.high_watermark, last_stable > before.last_stable);
        }
    }

    pub(crate) fn wake_readers(&self) {
        self.waiters.wake_all();
        if let Some(readers) = self.topic_readers.get() {
            readers.wake_all();
        }
    }

    pub(crate) async fn wait_for(&self, condition: impl Fn(&View) -> bool) {
        self.wait_until(|| condition(&self.view.read())).await;
    }

    pub(crate) async fn wait_until(&self, condition: impl Fn() -> bool) {
        loop {
            // Created before the check, so that no change is missed.
            let changed = self.changed.notified();
            if condition() {
                return;
            }
            changed.await;
        }
    }
}

impl View {
    fn appended(&self) -> (u64, u64) {
        let (records, bytes) = self.appended_earlier;
        let Some(replica) = &self.replica else { return (records, bytes) };
        (records + replica.appended().records.get(), bytes + replica.appended().bytes.get())
    }

    pub(crate) fn leader(&self) -> Option<Leader> {
        self.row.leader.map(|node| Leader { node, epoch: self.row.leader_epoch, is_here: node == self.node })
    }

    pub(crate) fn is_replicated(&self) -> bool {
        self.row.replicas.len() > 1
    }

    fn is_led_here(&self) -> bool {
        self.row.leader == Some(self.node)
    }

    pub(crate) fn leading(&self) -> Option<&Arc<Partition>> {
        if self.is_led_here() { self.replica.as_ref() } else { None }
    }

    /// The replica on this node, if readers may use it. One that is not in sync can be far behind, or have records that
    /// an unclean election has taken back.
    pub(crate) fn current(&self) -> Option<&Arc<Partition>> {
        self.replica
            .as_ref()
            .filter(|replica| self.is_led_here() || (replica.is_available() && self.row.has_committed(self.node)))
    }

    fn local_bound(&self, isolation: Isolation) -> Offset {
        self.current().map(|replica| replica.bound(isolation)).unwrap_or_default()
    }

    fn is_stalled_at(&self, from: Offset, isolation: Isolation) -> bool {
        self.is_stalled && self.local_bound(isolation) <= from
    }
}

/// Whether another try is safe, and can succeed without an operator.
pub(crate) fn may_retry(error: &ClusterError, is_idempotent: bool) -> bool {
    error.cause != ClusterCause::NotEnoughReplicas && (is_idempotent || !error.possible)
}
