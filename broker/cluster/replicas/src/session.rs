//! The leader's end of a lane. The position of each partition waits in a session until it gets a reply, also over
//! several fetches. So a fetch costs only as much as the partitions that have moved.
//!
//! A session may be lost at any time: the follower then names all its partitions again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_model::{ClusterError, NodeId, limits};
use levada_partition::{ChangedPartitions, FetchPosition, Fetcher, Partition, PartitionKey};
use levada_replication::FetchVerdict;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};

use crate::fetch::{FetchCall, FetchReplies, LaneKind};
use crate::{Replica, Replicas};

/// How long new marks wait for batches to travel with. Readers at the follower wait for them.
const MARKS_WAIT: Duration = Duration::from_millis(10);

/// The sessions between two fetches, each with its last fetch.
#[derive(Default)]
pub(crate) struct Sessions(Mutex<BTreeMap<(NodeId, LaneKind), (Fetcher, Session)>>);

#[derive(Default)]
struct Session {
    /// Positions that are decided again when roles change: the follower's image may be newer than this node's.
    undecided: Vec<(PartitionKey, Fetcher, FetchPosition)>,
    /// The count of assignments at which they were tried.
    assignments: u64,
    waiting: BTreeMap<PartitionKey, WaitingPosition>,
    changes: Arc<ChangedPartitions>,
    /// The waiting positions for which there is a reply.
    ready: BTreeSet<PartitionKey>,
    last_sent: Option<PartitionKey>,
}

struct WaitingPosition {
    partition: Arc<Partition>,
    is_internal: bool,
    position: FetchPosition,
    verdict: FetchVerdict,
}

impl Replicas {
    /// Answers a follower when there is something to send, or its wait has ended. `catch_up` makes the roles current.
    pub async fn serve_fetch(
        &self,
        call: FetchCall,
        catch_up: impl Future<Output = Result<(), ClusterError>>,
    ) -> (Option<FetchReplies>, Vec<Bytes>) {
        if !self.counts_as_contact(&call, catch_up).await {
            return (None, Vec::new());
        }
        let Some(mut session) = self.sessions.take(&call) else { return (None, Vec::new()) };
        for (topic, positions) in &call.topics {
            for (index, position) in positions {
                self.decide(&mut session, (*topic, *index), call.fetcher, *position);
            }
        }
        let deadline = Instant::now() + Duration::from_millis(call.wait_ms_max.min(self.directory.timing().contact_ms));
        loop {
            self.wait_for_replies(&mut session, deadline).await;
            let (replies, parts) = session.take_replies(&call).await;
            if !replies.is_empty() || Instant::now() >= deadline {
                self.sessions.put(&call, session);
                return (Some(replies), parts);
            }
        }
    }

    /// After a silence, a fetch may have been delayed since before another leader was elected, and must not settle this
    /// one. So the roles are made current first. Without a controller, only the follower's next fetch counts.
    async fn counts_as_contact(
        &self,
        call: &FetchCall,
        catch_up: impl Future<Output = Result<(), ClusterError>>,
    ) -> bool {
        let lane = (call.fetcher.node, call.lane);
        let contact = Duration::from_millis(self.directory.timing().contact_ms);
        let was_silent = self.fetched_at.lock().get(&lane).is_some_and(|at| at.elapsed() >= contact);
        let counts = !was_silent || matches!(timeout(contact / 4, catch_up).await, Ok(Ok(())));
        self.fetched_at.lock().insert(lane, Instant::now());
        counts
    }

    fn decide(&self, session: &mut Session, key: PartitionKey, fetcher: Fetcher, position: FetchPosition) {
        let replica = self.state.lock().replicas.get(&key).cloned();
        if let Some(Replica { partition, row, is_internal, .. }) = replica
            && let Some(verdict @ (FetchVerdict::Batches | FetchVerdict::Diverged(_) | FetchVerdict::Restart)) =
                partition.decide_fetch(fetcher, &position, &session.changes)
        {
            // The proposal begins now: under load the high watermark passes the follower again a moment later.
            if !row.isr.contains(&fetcher.node) && partition.isr_proposal().is_some() {
                self.directory.proposal_due().notify_one();
            }
            session.waiting.insert(key, WaitingPosition { partition, is_internal, position, verdict });
            session.check(key);
        } else {
            session.undecided.push((key, fetcher, position));
        }
    }

    async fn wait_for_replies(&self, session: &mut Session, mut deadline: Instant) {
        loop {
            let assignments = self.assignments.read(|count| *count);
            if std::mem::replace(&mut session.assignments, assignments) != assignments {
                for (key, fetcher, position) in std::mem::take(&mut session.undecided) {
                    self.decide(session, key, fetcher, position);
                }
            }
            session.changes.take().into_iter().for_each(|key| session.check(key));
            if session.ready.iter().any(|key| session.waiting[key].is_urgent()) {
                return;
            }
            if !session.ready.is_empty() {
                deadline = deadline.min(Instant::now() + MARKS_WAIT);
            }
            let assigned = self.assignments.wait_for(|count| (*count != assignments).then_some(()));
            tokio::select! {
                biased;
                () = session.changes.wait() => (),
                () = assigned, if !session.undecided.is_empty() => (),
                () = sleep_until(deadline) => return,
            }
        }
    }
}

impl Sessions {
    fn take(&self, call: &FetchCall) -> Option<Session> {
        let previous = self.0.lock().remove(&(call.fetcher.node, call.lane));
        let Some(serial) = call.continues else {
            return Some(Session {
                last_sent: previous.and_then(|(_, session)| session.last_sent),
                ..Session::default()
            });
        };
        let (last, session) = previous?;
        (last == Fetcher { serial, ..call.fetcher }).then_some(session)
    }

    fn put(&self, call: &FetchCall, session: Session) {
        let mut sessions = self.0.lock();
        let lane = (call.fetcher.node, call.lane);
        // A fetch that the follower has given up can end after its successor.
        if sessions.get(&lane).is_none_or(|(last, _)| *last < call.fetcher) {
            sessions.insert(lane, (call.fetcher, session));
        }
    }
}

impl Session {
    fn check(&mut self, key: PartitionKey) {
        if self.waiting.get(&key).is_some_and(|waiting| waiting.is_urgent() || waiting.has_old_marks()) {
            self.ready.insert(key);
        }
    }

    /// The replies that fit into a response. The others stay ready for the next fetch.
    async fn take_replies(&mut self, call: &FetchCall) -> (FetchReplies, Vec<Bytes>) {
        let mut keys: Vec<_> = self.ready.iter().copied().collect();
        let mut bytes_left = call.bytes_max.min(limits::REPLICA_FETCH_BYTES_MAX);
        let mut partitions_left = usize::MAX;
        let mut share_bytes = bytes_left;
        match call.lane {
            // Equal shares, and another partition is first each time: one batch can be larger than a share.
            LaneKind::InSync => {
                share_bytes /= keys.iter().filter(|key| self.waiting[*key].is_urgent()).count().max(1);
                let first = keys.partition_point(|key| Some(*key) <= self.last_sent);
                keys.rotate_left(first);
            }
            // One copy after another, so that each is in sync as early as possible. Groups and transactions come first,
            // then the shortest copy: a partition that grows faster than it is copied must not stop the others.
            LaneKind::CatchingUp => {
                partitions_left = limits::CATCH_UP_PARTITIONS_MAX;
                keys.sort_by_cached_key(|key| (!self.waiting[key].is_internal, self.waiting[key].lag()));
            }
        }
        let mut replies = Vec::new();
        let mut parts = Vec::new();
        for key in keys {
            if !replies.is_empty() && (bytes_left == 0 || partitions_left == 0) {
                break;
            }
            self.ready.remove(&key);
            let WaitingPosition { partition, position, verdict, .. } = self.waiting.remove(&key).expect("it was ready");
            if let Some((reply, bytes)) =
                partition.reply_to_fetch(&position, verdict, share_bytes.min(bytes_left)).await
            {
                bytes_left = bytes_left.saturating_sub(bytes.len());
                partitions_left -= usize::from(!bytes.is_empty());
                self.last_sent = Some(key);
                replies.push((key, reply));
                parts.push(bytes);
            }
        }
        (replies, parts)
    }
}

impl WaitingPosition {
    fn is_urgent(&self) -> bool {
        self.verdict != FetchVerdict::Batches || self.partition.log_end() > self.position.from
    }

    fn lag(&self) -> u64 {
        self.partition.log_end().0.saturating_sub(self.position.from.0)
    }

    fn has_old_marks(&self) -> bool {
        self.partition.high_watermark() > self.position.high_watermark
            || self.partition.local_start() > self.position.log_start
    }
}
