//! Reads and lookups in a partition, wherever it is. Any current replica returns committed records: the one on this
//! node, else one in its rack, else the leader. Only the settled leader says that something is not there.
//!
//! Not here: how a replica answers (`serving`), and records that have left the disks (`cold`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use levada_engine_errors::{ClusterError, QueryError};
use levada_log::{AppendNumbers, Batch, BatchHeader, ProducerState, ReadChunk, ReadError};
use levada_model::{LeaderEpoch, NodeId, Offset, limits};
use levada_partition::{Isolation, MappedBatches, Partition, PartitionError, Repeat};
use levada_threads::boxed;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};
use uuid::Uuid;

use crate::handle::{Leader, PartitionHandle, leader_deadline};
use crate::messages::{Answer, LogQuery, Query, Request, Target};

/// How long a read waits for the follower on this node before it asks another node.
const FOLLOWER_WAIT: Duration = Duration::from_millis(25);
/// How long a read waits for another node if it has a second source.
const FIRST_CHOICE_WAIT: Duration = Duration::from_millis(500);
/// How long a read or lookup waits for a leader: longer than it takes to replace a silent one.
const QUERY_WAIT: Duration = Duration::from_millis(limits::LEADER_WAIT_MS / 2);
/// Enough for a leader whose image is a moment behind.
const SHORT_WAIT: Duration = Duration::from_millis(300);

/// What a replica answered, and the batches of a read.
pub(crate) type AnswerWithParts = (Result<Answer, QueryError>, Vec<Bytes>);

/// Which earlier attempts of an append a search finds. Each depth includes those before it, and can need more nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchDepth {
    /// Finds attempts below the high watermark. That is enough if the append then goes to the same partition, which
    /// checks it again.
    Committed,
    /// Finds attempts that any replica has stored, and that can still be committed.
    Stored,
    /// Finds attempts in the leader's queue. The search waits until everything before it is committed.
    Queued,
}

/// Like [`PartitionHandle::refresh`], for many partitions, with one call for each leader.
///
/// # Errors
/// The first error. The other partitions are still refreshed.
pub fn refresh_marks<'a>(
    partitions: impl IntoIterator<Item = &'a Arc<PartitionHandle>>,
) -> BoxFuture<'static, Result<(), ClusterError>> {
    let stale: Vec<_> = partitions.into_iter().filter(|partition| !partition.is_fresh()).cloned().collect();
    let refreshed = join_all(stale.into_iter().map(|partition| async move { partition.refresh().await }));
    Box::pin(async { refreshed.await.into_iter().collect() })
}

impl PartitionHandle {
    /// Learns the marks of the settled leader. After that they cover every append that was committed before this call.
    ///
    /// # Errors
    /// When no leader answers in time.
    #[boxed]
    pub async fn refresh(&self) -> Result<(), ClusterError> {
        if self.is_fresh() {
            return Ok(());
        }
        match self.ask_leader(&Query::Marks, QUERY_WAIT).await {
            // Its marks no longer move, and the caller finds out that it is gone.
            Err(_) if self.has_ended() => Ok(()),
            answered => answered.map(drop),
        }
    }

    /// Runs [`refresh`](Self::refresh) only if `offset` is beyond the high watermark that this node knows.
    #[boxed]
    pub async fn refresh_if_beyond(&self, offset: Offset) -> Result<(), ClusterError> {
        if offset > self.high_watermark() { self.refresh().await } else { Ok(()) }
    }

    /// Runs [`refresh`](Self::refresh) with a short wait, for descriptions, which must work while a leader is missing.
    #[boxed]
    pub async fn try_refresh(&self) -> Result<(), ClusterError> {
        if self.is_fresh() { Ok(()) } else { self.ask_leader(&Query::Marks, SHORT_WAIT).await.map(drop) }
    }

    /// The log start of the leader, settled or not, whose marks are noted too. None if it does not answer soon.
    #[boxed]
    pub async fn ask_log_start(&self) -> Option<Offset> {
        let (answer, _) = self.ask_leader(&Query::StartsAt(Offset(0)), SHORT_WAIT).await.ok()?;
        answer.ok()?.offset()
    }

    /// Runs [`Partition::map`], if the replica on this node has the whole range.
    pub fn map(&self, from: Offset, max_bytes: usize, bound: Offset, isolation: Isolation) -> Option<MappedBatches> {
        let replica = self.readable_replica()?;
        if from < self.log_start() || bound > replica.bound(isolation) {
            return None;
        }
        replica.map(from, max_bytes, bound)
    }

    /// Runs [`Partition::read_headers`] up to the bound of the replica on this node. Empty without a replica.
    pub fn read_headers(&self, from: Offset, max_bytes: usize, isolation: Isolation) -> Vec<BatchHeader> {
        match self.readable_replica() {
            Some(replica) if from >= self.log_start() => {
                replica.read_headers(from, max_bytes, replica.bound(isolation))
            }
            _ => Vec::new(),
        }
    }

    /// Works like [`Partition::read`], but the chunk may end earlier.
    pub(crate) async fn read_log(
        &self,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<ReadChunk, QueryError> {
        let (replica, log_start) = {
            let view = self.view.read();
            (view.current().cloned(), view.reported.log_start)
        };
        if from < log_start {
            return Err(ReadError::BelowStart { requested: from, log_start: self.log_start() }.into());
        }
        let mut beginning = None;
        if let Some(replica) = replica {
            for has_waited in [false, true] {
                let end = bound.min(replica.bound(isolation));
                if from < end {
                    let read = replica.read(from, max_bytes, end, isolation).await;
                    // What a follower cannot read, the leader may still have.
                    let is_sound = read.as_ref().is_ok_and(|chunk| chunk.gaps.is_empty());
                    if !is_sound && (!self.is_led_here() || replica.must_resign()) {
                        break;
                    }
                    let chunk = read?;
                    if end == bound || chunk.next_offset < end {
                        return Ok(chunk);
                    }
                    beginning = Some(chunk);
                }
                if has_waited || !Box::pin(reaches_soon(&replica, bound, isolation)).await {
                    break;
                }
            }
        }
        let max_bytes = max_bytes.min(limits::FORWARD_CALL_BYTES_MAX);
        Box::pin(self.read_elsewhere(Query::Read { from, max_bytes, bound, isolation }, beginning)).await
    }

    /// `beginning` is what the replica on this node has of the read. It is returned if the leader does not answer at
    /// once.
    async fn read_elsewhere(&self, query: Query, beginning: Option<ReadChunk>) -> Result<ReadChunk, QueryError> {
        let leader = match self.leader() {
            Some(_) if self.is_led_here() => None,
            leader => leader,
        };
        if let Some(node) = if beginning.is_some() { leader } else { self.follower_in_rack() } {
            let asked = self.ask_node(node, self.leader_epoch(), query.clone(), Vec::new());
            if let Ok(Ok(answered)) = timeout(FIRST_CHOICE_WAIT, asked).await
                && let Ok(chunk) = self.chunk_of(answered)
                && chunk.gaps.is_empty()
            {
                return Ok(chunk);
            }
        }
        match beginning {
            Some(chunk) => Ok(chunk),
            None => self.chunk_of(self.ask_leader(&query, QUERY_WAIT).await?),
        }
    }

    /// An in-sync follower in this node's rack, unless the leader is there.
    fn follower_in_rack(&self) -> Option<NodeId> {
        let image = self.routes.metadata.image();
        let own = self.routes.metadata.node();
        let row = self.row();
        let rack = image.nodes.rack(own)?;
        let near = row.isr.iter().copied().filter(|node| *node != own && image.nodes.rack(*node) == Some(rack));
        near.max_by_key(|node| Some(*node) == row.leader).filter(|node| Some(*node) != row.leader)
    }

    fn chunk_of(&self, (answer, parts): AnswerWithParts) -> Result<ReadChunk, QueryError> {
        let Answer::Chunk { gaps, next_offset, aborted } = answer? else { return Err(self.invalid_answer().into()) };
        let mut batches = Vec::new();
        for mut bytes in parts {
            while !bytes.is_empty() {
                batches.push(Batch::parse(&mut bytes).map_err(|_| self.invalid_answer())?);
            }
        }
        Ok(ReadChunk { batches, gaps, next_offset, aborted })
    }

    /// The offset after the batch that begins at `base_offset`, if the leader has one.
    #[boxed]
    pub async fn end_of_batch(&self, base_offset: Offset) -> Result<Option<Offset>, QueryError> {
        Ok(self.ask(LogQuery::EndOfBatch(base_offset)).await?.offset())
    }

    /// The first record without a key in these offsets.
    #[boxed]
    pub async fn first_keyless(&self, from: Offset, to: Offset) -> Result<Option<Offset>, QueryError> {
        Ok(self.ask(LogQuery::FirstKeyless(from, to)).await?.offset())
    }

    /// Runs [`Partition::find_repeat`] at the settled leader, for each append.
    #[boxed]
    pub async fn find_repeats(
        &self,
        numbers: Vec<AppendNumbers>,
        depth: SearchDepth,
    ) -> Result<Vec<Repeat>, ClusterError> {
        let depth = if self.view.read().is_replicated() { depth } else { SearchDepth::Committed };
        if depth == SearchDepth::Queued {
            drop(self.ask_leader(&Query::Committed, QUERY_WAIT).await?);
        }
        let needs_final_leader = depth != SearchDepth::Committed;
        let answer = if needs_final_leader {
            let answered = self.ask_leader(&Query::FinalRepeats(numbers), QUERY_WAIT).await;
            answered.map_err(QueryError::from).and_then(|(answer, _)| answer)
        } else {
            self.ask(LogQuery::FindRepeats(numbers)).await
        };
        match answer {
            Ok(Answer::Repeats(found)) => Ok(found),
            Err(QueryError::Cluster(error)) if !self.has_ended() => Err(error),
            // It has no log.
            _ => Ok(Vec::new()),
        }
    }

    /// The producers that the leader remembers, by id.
    #[boxed]
    pub async fn producer_states(&self) -> Result<Vec<ProducerState>, QueryError> {
        match self.ask(LogQuery::ProducerStates).await? {
            Answer::Producers(states) => Ok(states),
            _ => Err(self.invalid_answer().into()),
        }
    }

    /// Makes the leader reject records without a key for the change `hold`, or ends that. Returns the end of its log.
    #[boxed]
    pub async fn require_keys(&self, hold: Uuid, required: bool) -> Result<Offset, QueryError> {
        self.ask(LogQuery::RequireKeys(hold, required)).await?.offset().ok_or_else(|| self.invalid_answer().into())
    }

    /// Removes the records below a committed offset. Returns the log start when all in-sync replicas have it, so that
    /// no failover brings the records back.
    #[boxed]
    pub async fn truncate_front(&self, before: Offset) -> Result<Offset, PartitionError> {
        let truncated = self.at_leader(leader_deadline(), true, |leader| async move {
            let (answer, _) = self.ask_once(leader, Query::Log(LogQuery::TruncateFront(before))).await?;
            let answer = match answer {
                Ok(Answer::Truncated(answer)) => answer,
                Err(QueryError::Cluster(error)) => return Err(error),
                _ => return Err(self.invalid_answer().or_possible(true)),
            };
            let row = self.row();
            for node in row.isr.iter().copied().filter(|node| answer.is_ok() && *node != leader.node) {
                let follower = Leader { node, is_here: node == self.routes.metadata.node(), ..leader };
                drop(self.ask_once(follower, Query::StartsAt(before)).await.map_err(|error| error.or_possible(true))?);
            }
            Ok(answer)
        });
        truncated.await?
    }

    /// Asks the replica on this node if it can answer, else the leader.
    pub(crate) async fn ask(&self, query: LogQuery) -> Result<Answer, QueryError> {
        let query = Query::Log(query);
        if let (Some(replica), Query::Log(query)) = (self.replica_for(&query), &query) {
            return self.query_log(replica, query.clone()).await;
        }
        self.ask_leader(&query, QUERY_WAIT).await?.0
    }

    /// Boxed, so that the futures of requests on a single node stay small.
    fn ask_leader<'a>(
        &'a self,
        query: &'a Query,
        wait: Duration,
    ) -> BoxFuture<'a, Result<AnswerWithParts, ClusterError>> {
        Box::pin(async move {
            let asked = self.at_leader(Instant::now() + wait, true, |leader| self.ask_once(leader, query.clone()));
            asked.await.map_err(|error| ClusterError { possible: false, ..error })
        })
    }

    async fn ask_once(&self, at: Leader, query: Query) -> Result<AnswerWithParts, ClusterError> {
        if !at.is_here {
            return self.ask_node(at.node, at.epoch, query, Vec::new()).await;
        }
        let replica = self.wait_until_able(at.epoch, &query).await?;
        let (reply, parts) = self.answer(replica, at.epoch, query, Vec::new()).await?;
        self.note(at.epoch, reply.marks);
        Ok((reply.answer, parts))
    }

    /// Asks another node once, and notes its marks.
    pub(crate) async fn ask_node(
        &self,
        node: NodeId,
        epoch: LeaderEpoch,
        query: Query,
        parts: Vec<Bytes>,
    ) -> Result<AnswerWithParts, ClusterError> {
        let is_append = matches!(query, Query::Append(_));
        let target = Target { topic: self.topic_id(), partition: self.index(), epoch };
        // After a search, the leader must reject attempts that were placed by an earlier version of the topic.
        let topic_version = query.is_search(&parts).then(|| self.view.read().topic_version);
        let (reply, parts) =
            self.routes.send(node, Request { target, query, topic_version }, parts).await.map_err(|error| {
                // The only replica stays the leader in its row while its node is dead.
                let is_dead = self.row().live_leader(&self.routes.metadata.image().nodes).is_none();
                if is_dead { ClusterError::no_leader(self.index()).or_possible(error.possible) } else { error }
            })?;
        self.note(epoch, reply.marks);
        // The marks of a former epoch are not noted, so the caller could not rely on them.
        if !is_append && self.leader_epoch() != epoch {
            return Err(ClusterError::leader_moved(self.index()).or_possible(true));
        }
        Ok((reply.answer, parts))
    }

    pub(crate) fn invalid_answer(&self) -> ClusterError {
        ClusterError::unreachable(self.leader().unwrap_or_default(), &"its answer is damaged")
    }
}

/// Waits a moment until a follower may be read up to `end`. It has the records, and learns next that they are
/// committed.
pub(crate) async fn reaches_soon(replica: &Partition, end: Offset, isolation: Isolation) -> bool {
    let woken = Arc::new(Notify::new());
    let deadline = Instant::now() + FOLLOWER_WAIT;
    loop {
        let _waiter = replica.waiters().register(isolation, Offset(end.0.saturating_sub(1)), &woken);
        let has_reached = replica.bound(isolation) >= end;
        if has_reached || Instant::now() >= deadline || timeout_at(deadline, woken.notified()).await.is_err() {
            return has_reached;
        }
    }
}
