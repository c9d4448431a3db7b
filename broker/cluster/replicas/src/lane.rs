//! A follower's lane to one leader: one fetch at a time, and all replies are stored before the next.
//!
//! A round begins with a fetch that names all partitions, which shows the leader that the follower is alive. The other
//! fetches of the round name only the partitions that have moved.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use levada_model::{Backoff, NodeId, Vital, limits};
use levada_partition::{FetchPosition, Fetcher, Partition, PartitionKey};
use levada_peers::PeerError;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use crate::Replicas;
use crate::fetch::{FetchCall, FetchReplies, LaneKind};

/// This number of rounds fits into the time after which a leader misses its followers.
const ROUNDS_PER_CONTACT: u64 = 4;
/// The waits after failed fetches.
const RETRY: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// The time for a response to arrive. It is short at first, because a lost one delays acknowledgements, and grows for
/// slow links.
const TRANSFER: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(8));
/// How long a fetch continues after a partition was added. A failover adds many, one topic after another.
const ADDED_DELAY: Duration = Duration::from_millis(5);
/// A throttled node may be ahead by this time, so that the last small fetches of a copy do not wait.
const THROTTLE_BURST: Duration = Duration::from_millis(100);
/// How often a node that waits for its limit checks whether the limit has changed.
const THROTTLE_CHECK: Duration = Duration::from_secs(1);

/// The partitions that this node copies from one leader with the same calls.
pub(crate) struct Lane {
    leader: NodeId,
    kind: LaneKind,
    partitions: Mutex<BTreeMap<PartitionKey, Arc<Partition>>>,
    added: Notify,
}

/// The limit of all lanes that catch up.
pub(crate) struct Throttle {
    bytes_per_second: Option<u64>,
    /// When the bytes so far are within the limit. Locked while a response is stored, which limits the partitions that
    /// copy at once.
    paid_at: tokio::sync::Mutex<Instant>,
}

/// The positions that the leader has not replied to, each with the serial of its fetch.
type Unanswered = BTreeMap<PartitionKey, (Arc<Partition>, u64, FetchPosition)>;

impl Lane {
    pub(crate) fn new(leader: NodeId, kind: LaneKind) -> Self {
        Self { leader, kind, partitions: Mutex::default(), added: Notify::new() }
    }

    pub(crate) fn add(&self, partition: Arc<Partition>) {
        self.partitions.lock().insert(partition.key(), partition);
        self.added.notify_one();
    }

    pub(crate) fn remove(&self, key: PartitionKey) {
        self.partitions.lock().remove(&key);
    }

    pub(crate) fn len(&self) -> usize {
        self.partitions.lock().len()
    }

    /// Fetches until the future is dropped.
    pub(crate) async fn run(self: Arc<Self>, replicas: Arc<Replicas>) {
        let _vital = Vital;
        let mut failures = 0;
        loop {
            while self.len() == 0 {
                self.added.notified().await;
                failures = 0;
            }
            match self.fetch_round(&replicas, TRANSFER.wait_after(failures + 1)).await {
                Ok(()) => failures = 0,
                Err(error) => {
                    tracing::debug!(node = %replicas.metadata.node(), leader = %self.leader, %error, "a fetch failed");
                    failures += 1;
                    let _ = timeout(RETRY.wait_after(failures), self.added.notified()).await;
                }
            }
        }
    }

    /// Fetches until the leader needs the positions of all partitions again, or one was added.
    async fn fetch_round(&self, replicas: &Replicas, transfer: Duration) -> Result<(), PeerError> {
        let end = Instant::now() + Duration::from_millis(replicas.directory.timing().contact_ms / ROUNDS_PER_CONTACT);
        // The first fetch has all that were added so far.
        std::pin::pin!(self.added.notified()).enable();
        let mut added = std::pin::pin!(async {
            self.added.notified().await;
            sleep_until(Instant::now() + ADDED_DELAY).await;
        });
        let mut keys: Vec<_> = self.partitions.lock().keys().copied().collect();
        let mut unanswered = Unanswered::new();
        let mut continues = None;
        let rate = if self.kind == LaneKind::CatchingUp { replicas.throttle.rate(replicas) } else { None };
        loop {
            let call = FetchCall { continues, ..self.begin_fetch(replicas, &keys, end, rate, &mut unanswered) };
            let (replies, parts) = tokio::select! {
                biased;
                () = &mut added => return Ok(()),
                response = replicas.peers.call_with_parts(self.leader, &call, Vec::new(), end + transfer) => response?,
            };
            let Some(replies) = replies.filter(|replies| !replies.is_empty()) else { return Ok(()) };
            keys = match self.kind {
                LaneKind::InSync => store(replies, parts, &mut unanswered).await,
                LaneKind::CatchingUp => replicas.throttle.store(replicas, replies, parts, &mut unanswered).await,
            };
            if Instant::now() >= end {
                return Ok(());
            }
            continues = Some(call.fetcher.serial);
        }
    }

    fn begin_fetch(
        &self,
        replicas: &Replicas,
        keys: &[PartitionKey],
        end: Instant,
        rate: Option<u64>,
        unanswered: &mut Unanswered,
    ) -> FetchCall {
        // Locked before the serial is taken: the next lane of a partition must have a higher one.
        let partitions = self.partitions.lock();
        let serial = replicas.next_serial.fetch_add(1, Ordering::Relaxed);
        let mut call = FetchCall {
            fetcher: Fetcher { node: replicas.metadata.node(), incarnation: replicas.metadata.incarnation(), serial },
            lane: self.kind,
            continues: None,
            wait_ms_max: end.saturating_duration_since(Instant::now()).as_millis() as u64,
            bytes_max: fetch_bytes_max(rate),
            topics: Vec::new(),
        };
        for partition in keys.iter().filter_map(|key| partitions.get(key)) {
            if let Some(position) = partition.begin_fetch(serial) {
                call.push(partition.key(), position);
                unanswered.insert(partition.key(), (partition.clone(), serial, position));
            }
        }
        call
    }
}

impl Throttle {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second, paid_at: Instant::now().into() }
    }

    /// The bytes per second that apply now.
    fn rate(&self, replicas: &Replicas) -> Option<u64> {
        self.bytes_per_second.into_iter().chain(replicas.rebalance_limit()).filter(|rate| *rate > 0).min()
    }

    /// Calls [`store`], then waits until the bytes are within the limit.
    async fn store(
        &self,
        replicas: &Replicas,
        replies: FetchReplies,
        parts: Vec<Bytes>,
        unanswered: &mut Unanswered,
    ) -> Vec<PartitionKey> {
        let mut paid_at = self.paid_at.lock().await;
        let bytes = parts.iter().map(Bytes::len).sum::<usize>();
        let rate = self.rate(replicas);
        let cost = rate.map(|rate| Duration::from_secs_f64(bytes as f64 / rate as f64));
        *paid_at = Instant::now().max(*paid_at) + cost.unwrap_or_default();
        let stored = store(replies, parts, unanswered).await;
        while *paid_at > Instant::now() + THROTTLE_BURST {
            sleep_until((*paid_at - THROTTLE_BURST).min(Instant::now() + THROTTLE_CHECK)).await;
            // The debt of a low limit must not hold up a repair, or outlast its rebalance.
            if self.rate(replicas) != rate {
                *paid_at = Instant::now();
            }
        }
        stored
    }
}

fn fetch_bytes_max(rate: Option<u64>) -> usize {
    let burst = rate.map(|rate| (rate as f64 * THROTTLE_BURST.as_secs_f64()) as usize);
    burst.unwrap_or(usize::MAX).clamp(1, limits::REPLICA_FETCH_BYTES_MAX)
}

/// Stores all replies at the same time. Returns the partitions to fetch again; one that has failed waits for the next
/// round.
async fn store(replies: FetchReplies, parts: Vec<Bytes>, unanswered: &mut Unanswered) -> Vec<PartitionKey> {
    let storing = replies.into_iter().zip(parts).filter_map(|((key, reply), bytes)| {
        let (partition, serial, position) = unanswered.remove(&key)?;
        Some((key, partition.store_reply(serial, position, reply, bytes)))
    });
    let storing: Vec<_> = storing.collect();
    let mut keys = Vec::with_capacity(storing.len());
    for (key, is_stored) in storing {
        if is_stored.await {
            keys.push(key);
        }
    }
    keys
}
