//! How a coordinator learns of the records of its queues: it reads outlines, and only while workers ask.
//!
//! Not here: what an outline has (`levada_reads`).

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use levada_coordinator::{Coordinator, MissingRecords, OutlineRequest, QueueScope};
use levada_engine_errors::{ClusterError, GroupError, QueryError};
use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, PartitionIndex, Principal};
use levada_reads::{ReadOutline, isolation_of};
use levada_topic_catalog::PartitionHandle;

use crate::groups::{GroupCoordinator, surviving_soon};

/// The bytes of batches that one round reads, of all partitions together.
const ROUND_BYTES: usize = 2 << 20;
/// The least that it reads of one partition.
const PARTITION_BYTES_MIN: usize = 64 << 10;
/// The maximum number of partitions of a queue that are read at the same time.
const READS_AT_ONCE_MAX: usize = 8;

/// What a queue wants to know of a partition.
pub(super) struct WantedOutline {
    pub(super) request: OutlineRequest,
    pub(super) partition: Arc<PartitionHandle>,
}

/// Why a partition has got no outline.
pub(super) enum Obstacle {
    /// The records come from the store. The readers of the partition are notified when they are there.
    Loading(Box<WantedOutline>),
    Failed(PartitionIndex, QueryError),
}

impl WantedOutline {
    /// Whether the queue knows no further record of the partition, and could open one.
    pub(super) fn is_exhausted(&self) -> bool {
        self.request.is_exhausted && self.request.spans_max > 0
    }

    /// Whether the partition has offsets after the outline, as far as this node knows.
    pub(super) fn has_more(&self) -> bool {
        self.request.spans_max > 0 && self.partition.bound(isolation_of(&self.request.form)) > self.request.from
    }

    fn removed_records(&self) -> Option<MissingRecords> {
        let offsets = Offset(0)..self.partition.log_start();
        (!offsets.is_empty()).then_some(MissingRecords { partition: self.request.partition, offsets, is_lost: true })
    }

    fn had_unclean_election(&self) -> bool {
        self.request.leader_epoch.is_some_and(|epoch| self.partition.is_unclean_since(epoch))
    }
}

impl GroupCoordinator {
    /// Returns an entry for each partition of the scope.
    pub(super) fn wanted_outlines(
        &self,
        machine: &Coordinator,
        queue: &GroupName,
        scope: &QueueScope,
    ) -> Vec<WantedOutline> {
        let requests = machine.wanted_outlines(queue, scope).into_iter();
        let wanted = requests.filter_map(|request| {
            Some(WantedOutline { partition: self.context().partition_at(request.partition)?, request })
        });
        wanted.collect()
    }

    /// Reads one round of outlines, if a receive of `max_records` needs them. One partition does not delay the others.
    pub(super) async fn extend_outlines(
        &self,
        queue: &GroupName,
        scope: &QueueScope,
        max_records: u64,
    ) -> Result<Vec<Obstacle>, GroupError> {
        if self.due_outlines(queue, scope, max_records).await?.is_empty() {
            return Ok(Vec::new());
        }
        // Of many receives that come together, only the first one reads.
        let _permit = self.set().kind().outline_permits.of(queue.clone()).take(&Principal::broker()).await;
        let due = self.due_outlines(queue, scope, max_records).await?;
        let max_bytes = (ROUND_BYTES / due.len().max(1)).max(PARTITION_BYTES_MIN);
        let reads: Vec<_> = due
            .into_iter()
            .map(|wanted| async move {
                let partition = wanted.request.partition;
                let obstacle = self.extend_outline(queue, wanted, max_bytes).await?;
                self.note_obstacle(queue, partition, obstacle.as_ref());
                Ok(obstacle)
            })
            .collect();
        let results: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE_MAX).collect().await;
        results.into_iter().filter_map(Result::transpose).collect()
    }

    /// Keeps the result of a try to read a partition, for the description of the queue.
    pub(super) fn note_obstacle(&self, queue: &GroupName, partition: TopicPartition, obstacle: Option<&Obstacle>) {
        let errors = &self.set().kind().outline_errors;
        match obstacle {
            Some(Obstacle::Failed(_, error)) => errors.add(queue, partition, error),
            Some(Obstacle::Loading(_)) => {}
            None => errors.remove(queue, partition),
        }
    }

    /// The partitions to read now. Each one gets an outline, so that none starves. A longer one is read only if too few
    /// records are ready.
    async fn due_outlines(
        &self,
        queue: &GroupName,
        scope: &QueueScope,
        max_records: u64,
    ) -> Result<Vec<WantedOutline>, GroupError> {
        let step = self.step_without_waiting(|machine, now, _| {
            let ready = machine.count_ready(now, queue, scope, max_records);
            let wanted = self.wanted_outlines(machine, queue, scope);
            // A partition at its limit reads no outline, and continues only if retention frees it.
            let removed: Vec<_> = wanted.iter().filter_map(WantedOutline::removed_records).collect();
            ready
                .and(machine.finish_missing(now, queue, None, &removed))
                .map(|(ready, ())| (ready.unwrap_or(0), wanted))
        });
        let (ready, mut wanted) = step.await?.result;
        wanted.iter().for_each(|wanted| wanted.partition.watch());
        wanted.retain(|outline| {
            outline.had_unclean_election() || (outline.has_more() && (outline.is_exhausted() || ready < max_records))
        });
        Ok(wanted)
    }

    async fn extend_outline(
        &self,
        queue: &GroupName,
        wanted: WantedOutline,
        max_bytes: usize,
    ) -> Result<Option<Obstacle>, GroupError> {
        if wanted.had_unclean_election() {
            return self.truncate_queue(queue, &wanted).await;
        }
        let WantedOutline { request, partition } = &wanted;
        let index = partition.index();
        let from = request.from;
        let form = request.form.clone();
        match partition.try_load(from) {
            Ok(true) => {}
            Ok(false) => return Ok(Some(Obstacle::Loading(Box::new(wanted)))),
            Err(error) => return Ok(Some(Obstacle::Failed(index, error.into()))),
        }
        let isolation = isolation_of(&form);
        let spans_max = request.spans_max as usize;
        let owner = Principal::named(&request.creator);
        let read = ReadOutline { partition: request.partition, from, max_bytes, spans_max, form, owner };
        let outline = match partition.unless_stalled(from, isolation, read.run(self.context(), partition)).await {
            Some(Ok(outline)) => outline,
            Some(Err(error)) => return Ok(Some(Obstacle::Failed(index, error))),
            None => return Ok(Some(Obstacle::without_leader(index))),
        };
        // An outline from after the election would give the queue the new epoch, and so hide the election.
        if wanted.had_unclean_election() {
            return self.truncate_queue(queue, &wanted).await;
        }
        self.step_without_waiting(|machine, now, _| machine.add_outline(now, queue, request, outline)).await?;
        Ok(None)
    }

    /// Drops the records that an unclean election has lost, since new records get their offsets.
    async fn truncate_queue(&self, queue: &GroupName, wanted: &WantedOutline) -> Result<Option<Obstacle>, GroupError> {
        let WantedOutline { request, partition } = wanted;
        let Some(since) = request.leader_epoch else { return Ok(None) };
        let epoch = partition.leader_epoch();
        let Some(end) = surviving_soon(partition, request.from, since).await else {
            return Ok(Some(Obstacle::without_leader(partition.index())));
        };
        self.step_without_waiting(|machine, now, _| {
            machine.truncate_queue(now, queue, request.partition, since, end, epoch)
        })
        .await?;
        Ok(None)
    }
}

impl Obstacle {
    fn without_leader(partition: PartitionIndex) -> Self {
        Self::Failed(partition, ClusterError::no_leader(partition).into())
    }
}
