//! How the replica on this node answers the queries of any node. It never passes one on: the caller retries elsewhere.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use levada_engine_errors::{ClusterError, QueryError};
use levada_log::{Batch, ReadChunk};
use levada_model::{LeaderEpoch, Offset, limits};
use levada_partition::{AppendResults, Isolation, Partition, PartitionError};
use levada_peers::{PeerCall, PeerRequest};
use levada_threads::{CpuWork, boxed, run_blocking, run_for};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until, timeout};
use uuid::Uuid;

use crate::Catalog;
use crate::handle::PartitionHandle;
use crate::messages::{
    Answer, AppendOptions, LogQuery, Marks, PartitionCalls, Query, QueueKind, Reply, Request, Target,
};
use crate::outbox::check_compared;
use crate::queries::reaches_soon;

/// The maximum number of queries of one call that block threads at the same time.
const CALL_THREADS_MAX: usize = 4;
/// The time after which a leader accepts keyless records again: the node that changed the topic may have died.
pub const KEY_HOLD: Duration = Duration::from_mins(2);

impl Catalog {
    /// Answers the requests of another node, all at the same time.
    #[boxed]
    pub async fn serve_partitions(
        &self,
        request: PeerRequest<PartitionCalls>,
    ) -> (<PartitionCalls as PeerCall>::Response, Vec<Bytes>) {
        let mut parts = request.parts.into_iter();
        let threads = Semaphore::new(CALL_THREADS_MAX);
        let mut served = Vec::new();
        for (request, count) in request.call.0 {
            served.push(self.serve(request, parts.by_ref().take(count).collect(), &threads));
        }
        let mut replies = Vec::new();
        let mut parts = Vec::new();
        for result in join_all(served).await {
            let count = result.as_ref().map_or(0, |(_, own)| own.len());
            let reply = result.map(|(reply, own)| {
                parts.extend(own);
                reply
            });
            replies.push((reply, count));
        }
        (replies, parts)
    }

    async fn serve(
        &self,
        Request { target, query, topic_version }: Request,
        parts: Vec<Bytes>,
        threads: &Semaphore,
    ) -> Result<(Reply, Vec<Bytes>), ClusterError> {
        let partition =
            self.find(target).filter(|partition| Some(partition.view.read().topic_version) >= topic_version);
        let partition = partition.ok_or_else(|| ClusterError::leader_moved(target.partition))?;
        let replica = partition.wait_until_able(target.epoch, &query).await?;
        let only_waits = matches!(query, Query::Append(_) | Query::Committed | Query::FinalRepeats(_));
        let _thread = if only_waits { None } else { threads.acquire().await.ok() };
        partition.answer(replica, target.epoch, query, parts).await
    }

    /// The partition, if this node serves it in the caller's epoch.
    pub(crate) fn find(&self, target: Target) -> Option<Arc<PartitionHandle>> {
        let partition = self.topics().by_id(target.topic)?.state().partition(target.partition)?.clone();
        (partition.leader_epoch() == target.epoch && !self.routes.is_closed()).then_some(partition)
    }
}

impl PartitionHandle {
    /// The replica on this node, if it can answer now.
    pub(crate) fn replica_for(&self, query: &Query) -> Option<Arc<Partition>> {
        if matches!(query, Query::Append(_)) || self.is_fresh() {
            return self.leading();
        }
        // A leader whose followers have full disks may settle only after the truncation.
        if let Query::Log(LogQuery::TruncateFront(before)) = query {
            return self.leading().filter(|replica| replica.high_watermark() >= *before);
        }
        let (isolation, end) = query.needs()?;
        self.view.read().current().filter(|replica| replica.bound(isolation) >= end).cloned()
    }

    /// The replica on this node. One that cannot answer yet waits a moment, for the high watermark or until it is
    /// settled.
    pub(crate) async fn wait_until_able(
        &self,
        epoch: LeaderEpoch,
        query: &Query,
    ) -> Result<Arc<Partition>, ClusterError> {
        if let Some(replica) = self.replica_for(query) {
            return Ok(replica);
        }
        if let (Some(replica), Some((isolation, end))) = (self.readable_replica(), query.needs())
            && reaches_soon(&replica, end, isolation).await
        {
            return Ok(replica);
        }
        let replica = self.leading().ok_or_else(|| ClusterError::leader_moved(self.index()))?;
        if replica.wait_until_settled().await? == epoch {
            Ok(replica)
        } else {
            Err(ClusterError::leader_moved(self.index()))
        }
    }

    pub(crate) async fn answer(
        &self,
        replica: Arc<Partition>,
        epoch: LeaderEpoch,
        query: Query,
        parts: Vec<Bytes>,
    ) -> Result<(Reply, Vec<Bytes>), ClusterError> {
        let mut read_parts = Vec::new();
        let answer = match query {
            Query::Append(options) => Ok(Answer::Appended(self.store(&replica, epoch, options, parts).await?)),
            Query::Read { from, max_bytes, bound, isolation } => {
                let max_bytes = max_bytes.min(limits::FORWARD_CALL_BYTES_MAX);
                let bound = bound.min(replica.bound(isolation));
                let read = match replica.check_available() {
                    Err(error) => Err(error.into()),
                    // The caller's marks are from before an unclean election.
                    Ok(()) if from >= bound => Err(ClusterError::leader_moved(self.index()).into()),
                    Ok(()) => replica.read(from, max_bytes, bound, isolation).await.map_err(QueryError::from),
                };
                // The next leader has what this read may have skipped.
                if replica.must_resign() {
                    return Err(ClusterError::leader_moved(self.index()));
                }
                read.map(|ReadChunk { batches, gaps, next_offset, aborted }| {
                    read_parts.push(Batch::join(&batches));
                    Answer::Chunk { gaps, next_offset, aborted }
                })
            }
            Query::StartsAt(start) if replica.log_start() < start => {
                return Err(ClusterError::leader_settling(self.index()));
            }
            Query::Committed => {
                let committed = timeout(QueueKind::Memory.call_wait(), replica.wait_until_committed()).await;
                committed.map_err(|_| ClusterError::leader_settling(self.index()))??;
                Ok(Answer::Nothing)
            }
            Query::FinalRepeats(all) => Ok(Answer::Repeats(replica.find_final_repeats(&all).await?)),
            Query::StartsAt(_) => Ok(Answer::Offset(replica.log_start())),
            Query::Marks => Ok(Answer::Nothing),
            Query::Log(query) => self.query_log(replica.clone(), query).await,
        };
        Ok((Reply { marks: Marks::of(&replica), answer }, read_parts))
    }

    /// Stores the appends of another node in their order.
    async fn store(
        &self,
        replica: &Arc<Partition>,
        epoch: LeaderEpoch,
        options: Vec<AppendOptions>,
        parts: Vec<Bytes>,
    ) -> Result<Vec<AppendResults>, ClusterError> {
        check_compared(replica)?;
        let appends: Result<Vec<_>, _> =
            options.iter().zip(&parts).map(|(options, bytes)| options.append(bytes, epoch)).collect();
        let appends = appends.map_err(|error| ClusterError::unreachable(self.routes.metadata.node(), &error))?;
        drop(parts);
        let mut accepted = Vec::with_capacity(appends.len());
        for (append, options) in appends.into_iter().zip(options) {
            accepted.push((append.batches.len(), self.push_to(replica, append, options.admission)));
        }
        let mut all = Vec::with_capacity(accepted.len());
        for (batches, pending) in accepted {
            all.push(match pending {
                Ok(pending) => pending.results().await,
                Err(error) => vec![Err(error); batches],
            });
        }
        // This node stops. The caller does not, and finds the next leader.
        for error in all.iter_mut().flatten().filter_map(|result| result.as_mut().err()) {
            let possible = matches!(error, PartitionError::Uncommitted(_));
            if possible || matches!(error, PartitionError::Closing) {
                *error = ClusterError::leader_moved(self.index()).or_possible(possible).into();
            }
        }
        Ok(all)
    }

    pub(crate) async fn query_log(&self, replica: Arc<Partition>, query: LogQuery) -> Result<Answer, QueryError> {
        let this = self.this.upgrade().expect("the caller has a reference");
        match query {
            LogQuery::FindRepeats(all) => {
                replica.check_searchable()?;
                let mut found = Vec::with_capacity(all.len());
                for numbers in all {
                    found.push(replica.find_repeat(numbers).await);
                }
                Ok(Answer::Repeats(found))
            }
            LogQuery::TruncateFront(before) => Ok(Box::pin(self.truncate_replica(replica, before)).await?),
            // It unpacks a batch, which may be much larger than its stored bytes.
            LogQuery::OffsetForTime(.., ref owner) => {
                let who = owner.clone();
                run_for(&who, CpuWork::Unpack, usize::MAX, move || this.search_log(&replica, &query)).await
            }
            _ if query.searches_all() => run_blocking(move || this.search_log(&replica, &query)).await,
            _ => run_blocking(move || this.query_blocking(&replica, query)).await,
        }
    }

    /// Searches the log from its start, and says if there are cold records before that. Blocks.
    fn search_log(self: &Arc<Self>, replica: &Arc<Partition>, query: &LogQuery) -> Result<Answer, QueryError> {
        loop {
            let local_start = replica.local_start();
            let answer = self.query_blocking(replica, query.clone());
            // Retention has moved the start during the search.
            if replica.local_start() != local_start {
                continue;
            }
            let has_cold_records = replica.log_start() < local_start;
            return if has_cold_records { Ok(Answer::Local(local_start, Box::new(answer?))) } else { answer };
        }
    }

    fn query_blocking(self: &Arc<Self>, replica: &Arc<Partition>, query: LogQuery) -> Result<Answer, QueryError> {
        let answer = match query {
            LogQuery::OffsetForTime(time, bound, isolation, _) => {
                let bound = bound.min(replica.bound(isolation));
                let found = match isolation {
                    Isolation::ReadCommitted => replica.reader().committed_offset_for_time(time, bound)?,
                    Isolation::ReadUncommitted => replica.reader().offset_for_time(time, bound)?,
                };
                found.map(|(offset, time)| Answer::Record(offset, time))
            }
            LogQuery::OffsetOfLast { count, end, isolation, max_bytes } => {
                let end = end.min(replica.bound(isolation));
                let is_committed = isolation == Isolation::ReadCommitted;
                Some(Answer::Offset(replica.reader().offset_of_last(count, end, is_committed, max_bytes)?))
            }
            LogQuery::EpochAt(offset) => replica.reader().epoch_at(offset).map(|epoch| Answer::Epoch(epoch, offset)),
            LogQuery::EndOfEpoch(epoch) => {
                replica.reader().end_of_epoch(epoch)?.map(|(epoch, end)| Answer::Epoch(epoch, end))
            }
            LogQuery::EndOfBatch(base_offset) => {
                let header =
                    replica.reader().header_at(base_offset)?.filter(|header| header.base_offset == base_offset);
                header.map(|header| Answer::Offset(header.next_offset()))
            }
            LogQuery::FirstKeyless(from, to) => replica.reader().first_keyless(from, to)?.map(Answer::Offset),
            LogQuery::FindRepeats(_) | LogQuery::TruncateFront(_) => unreachable!("`query_log` answers it"),
            LogQuery::ProducerStates => Some(Answer::Producers(replica.producer_states())),
            LogQuery::RequireKeys(hold, required) => Some(Answer::Offset(self.hold_keys(replica, hold, required))),
        };
        Ok(answer.unwrap_or(Answer::Nothing))
    }

    /// Records need keys while any change holds that. Returns the end of the log. Blocks.
    fn hold_keys(self: &Arc<Self>, replica: &Partition, hold: Uuid, required: bool) -> Offset {
        if let Some(holds) = &mut self.view.write().key_holds {
            holds.retain(|other| *other != hold);
            if required {
                holds.push(hold);
            }
        }
        if required {
            self.routes.spawn(Self::end_hold_later(self.this.clone(), hold));
        }
        let is_required = self.view.read().key_holds.as_ref().is_none_or(|holds| !holds.is_empty());
        replica.require_keys(is_required)
    }

    async fn end_hold_later(this: std::sync::Weak<Self>, hold: Uuid) {
        sleep_until(Instant::now() + KEY_HOLD).await;
        let Some(this) = this.upgrade() else { return };
        let is_held = this.view.read().key_holds.as_ref().is_some_and(|holds| holds.contains(&hold));
        if is_held && let Some(replica) = this.replica() {
            run_blocking(move || this.hold_keys(&replica, hold, false)).await;
        }
    }
}
