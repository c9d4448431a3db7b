//! Kafka's share groups (KIP-932): members, workers that name records by offsets and get whole batches, and the offsets
//! of tools.

use std::collections::{BTreeMap, BTreeSet};

use levada_coordinator::{QueueReceive, QueueRefusal, QueueScope, QueueStart, ShareAssignment, ShareHeartbeat, Start};
use levada_engine_errors::{QueueError, SharePartitionError};
use levada_extension::TopicPartition;
use levada_log::Batch;
use levada_model::{
    CollectTree, GroupName, Offset, OffsetReset, Operation, Principal, Resource, Timestamp, TopicId, TopicName, limits,
    ordered,
};
use levada_reads::{Content, RangeForm};
use levada_threads::boxed;

use super::changes::new_queue;
use super::locks::{TakenPart, TakenRecords, Worker};
use super::{
    Acquired, Queues, ShareFetch, ShareFetched, ShareGroup, ShareOffset, SharePartition, queue_result, topics_of,
};
use crate::queue_types::Outcomes;

impl Queues {
    /// A heartbeat of a member of a share group (KIP-932), which also joins and leaves.
    #[boxed]
    pub async fn share_heartbeat(
        &self,
        who: &Principal,
        queue: &GroupName,
        heartbeat: ShareHeartbeat,
    ) -> Result<Option<ShareAssignment>, QueueError> {
        let heartbeat = ShareHeartbeat { principal: self.groups.principal_of_member(who), ..heartbeat };
        self.authorize_subscription(who, queue, heartbeat.topics.as_deref().unwrap_or_default()).await?;
        let route = self.ensure_route(queue).await?;
        let mut reply = route.share_heartbeat(queue.clone(), new_queue(who), heartbeat.clone(), Vec::new()).await;
        if let Ok(Err(QueueRefusal::StartsNeeded(topics))) = &reply {
            let start = match route.queue_config(queue.clone()).await?.offset_reset {
                OffsetReset::Earliest => Start::Earliest,
                OffsetReset::Latest => Start::Latest,
                OffsetReset::ByDuration(ms) => {
                    Start::Time(Timestamp(self.context.directory.now().0.saturating_sub(ms)))
                }
            };
            let mut starts = Vec::new();
            for topic in topics {
                starts.extend(self.find_start(who, topic, start).await?);
            }
            reply = route.share_heartbeat(queue.clone(), new_queue(who), heartbeat, starts).await;
        }
        queue_result(queue, reply)
    }

    /// Applies the acknowledgements of a member of a share group, and locks records for it.
    #[boxed]
    pub async fn share_fetch(
        &self,
        who: &Principal,
        queue: &GroupName,
        fetch: ShareFetch,
    ) -> Result<ShareFetched, QueueError> {
        let ShareFetch { lock, acknowledgements, partitions, max_records, max_bytes, whole_batches, wait, may_map } =
            fetch;
        let route = self.route(queue).await?;
        self.context.learn_partitions(&partitions, |at| *at).await?;
        self.context.learn_partitions(&acknowledgements, |ranges| ranges.partition).await?;
        let mut checked = Vec::new();
        let mut ranges = Vec::new();
        for acknowledged in acknowledgements {
            let partition = acknowledged.partition;
            let topic = self.readable_topic(who, partition);
            if topic.is_ok() {
                ranges.push(acknowledged);
            }
            checked.push((partition, topic));
        }
        let mut scope = BTreeSet::new();
        let mut topics = BTreeSet::new();
        let mut results = Vec::new();
        for partition in partitions {
            match self.readable_topic(who, partition) {
                Ok(topic) => {
                    scope.insert(partition);
                    topics.insert(topic);
                }
                Err(error) => results.push((partition, Err(error))),
            }
        }
        let outcomes = Outcomes::Ranges(lock, ranges, Vec::new());
        let taken = if scope.is_empty() || max_records == 0 {
            TakenRecords {
                refusals: queue_result(queue, route.acknowledge(queue.clone(), outcomes).await)?,
                ..TakenRecords::default()
            }
        } else {
            let request = QueueReceive {
                scope: QueueScope::Partitions(scope),
                lock,
                lock_ms: None,
                max_records: max_records.min(limits::QUEUE_RECEIPTS_MAX) as u64,
                max_bytes: max_bytes.min(limits::READ_BYTES_MAX) as u64,
                whole_batches,
            };
            let check = &|| self.authorize_worker(who, queue, &topics);
            let form = if may_map { RangeForm::Mapped } else { RangeForm::Batches };
            // The acknowledgements are stored, so an error of the wait is left to the next request.
            self.take(Worker { who, check, queue, route, request, form, wait }, outcomes).await?
        };
        let acknowledged = checked.into_iter().map(|(partition, topic)| match topic {
            Ok(_) if taken.refusals.partitions.contains(&partition) => Err(SharePartitionError::LockLost),
            topic => topic.map(drop),
        });
        let acknowledged = acknowledged.collect();
        results.extend(taken.failed.into_iter().map(|(partition, error)| (partition, Err(error.into()))));
        let mut memory = self.context.directory.reads().of(who).join();
        for part in taken.parts {
            let bytes = part.read.memory.bytes();
            results.push((part.runs[0].partition, Ok(share_partition(part))));
            // The read has had room for them.
            let _ = memory.set(memory.bytes() + bytes);
        }
        Ok(ShareFetched { acknowledged, partitions: results, lock_ms: taken.refusals.lock_ms, memory })
    }

    /// A queue as a share group, with its members.
    #[boxed]
    pub async fn share_group(&self, who: &Principal, queue: &GroupName) -> Result<ShareGroup, QueueError> {
        let view = self.report(queue).await?.view;
        let members = self.route(queue).await?.share_members(queue.clone()).await?.into_iter().map(|mut member| {
            member.topics.retain(|topic| self.sees(who, topic));
            let partitions = view.partitions.iter().filter(|part| member.topics.binary_search(&part.topic).is_ok());
            let partitions = partitions.map(|part| (part.topic.clone(), part.partition)).collect();
            (member, partitions)
        });
        Ok(ShareGroup { epoch: view.generation, members: members.collect() })
    }

    /// The start offsets of a share group.
    #[boxed]
    pub async fn share_offsets(&self, who: &Principal, queue: &GroupName) -> Result<Vec<ShareOffset>, QueueError> {
        let report = self.report(queue).await?;
        self.refresh_ends(std::slice::from_ref(&report)).await;
        let visible = report.view.partitions.iter().filter(|part| self.sees(who, &part.topic));
        let offsets = visible.map(|part| ShareOffset {
            topic: part.topic.clone(),
            partition: part.partition,
            start: part.start,
            lag: self.lag(&report.view.config, part),
        });
        let mut offsets: Vec<_> = offsets.collect();
        ordered::sort_by(&mut offsets, |a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        Ok(offsets)
    }

    /// Sets the start offsets of a share group.
    #[boxed]
    pub async fn alter_share_offsets(
        &self,
        who: &Principal,
        queue: &GroupName,
        offsets: Vec<(TopicPartition, Offset)>,
    ) -> Result<(), QueueError> {
        // The reset invalidates the receipts of all its topics.
        self.find(queue).await?.map_or(Ok(()), |view| self.authorize_topics_of(who, &view))?;
        let mut by_topic = BTreeMap::<_, Vec<_>>::new();
        for (at, offset) in offsets {
            let (topic, partition) = self.locate(at).await?;
            // Records that were removed before are not lost to the queue.
            let offset = offset.max(partition.log_start());
            by_topic.entry(topic.name().clone()).or_default().push((at, offset, partition.leader_epoch()));
        }
        let starts = by_topic.into_iter().map(|(topic, offsets)| QueueStart { topic, offsets }).collect();
        queue_result(
            queue,
            self.ensure_route(queue).await?.reset_queue(queue.clone(), Some(new_queue(who)), starts).await,
        )?;
        self.audit(who, queue, "reset queue");
        Ok(())
    }

    /// Deletes the state that a share group has for these topics.
    #[boxed]
    pub async fn delete_share_offsets(
        &self,
        who: &Principal,
        queue: &GroupName,
        topics: Vec<TopicId>,
    ) -> Result<(), QueueError> {
        queue_result(queue, self.route(queue).await?.delete_queue_offsets(queue.clone(), topics).await)?;
        self.audit(who, queue, "delete offsets of queue");
        Ok(())
    }

    /// A further topic changes a queue that has its own one: it stays in the queue, and its dead letters go to the
    /// queue's topic for them. So a worker may not add one.
    async fn authorize_subscription(
        &self,
        who: &Principal,
        queue: &GroupName,
        topics: &[TopicName],
    ) -> Result<(), QueueError> {
        if topics.is_empty() || self.context.allows(who, Operation::Alter, Resource::Group(queue)) {
            return Ok(());
        }
        let Some(view) = self.find(queue).await?.filter(|view| view.topic.is_some()) else { return Ok(()) };
        let known: BTreeSet<_> = topics_of(&view).collect_tree();
        if topics.iter().all(|topic| known.contains(topic)) {
            return Ok(());
        }
        Ok(self.context.authorize(who, Operation::Alter, Resource::Group(queue))?)
    }

    fn readable_topic(&self, who: &Principal, at: TopicPartition) -> Result<TopicName, SharePartitionError> {
        let topic =
            self.context.catalog.topics().by_id(at.topic).cloned().ok_or(SharePartitionError::UnknownPartition)?;
        self.context.authorize(who, Operation::Read, Resource::Topic(topic.name()))?;
        topic.state().partition(at.partition).ok_or(SharePartitionError::UnknownPartition)?;
        Ok(topic.name().clone())
    }
}

fn share_partition(TakenPart { runs, read, .. }: TakenPart) -> SharePartition {
    let mut batches = Vec::<Batch>::new();
    let mut acquired = Vec::<Acquired>::new();
    let mut mapped = None;
    for span in read.spans {
        match span.content {
            Content::Batch(part) => batches.push(part.batch.clone()),
            Content::Mapped(bytes) => mapped = Some(bytes),
            _ => continue,
        }
        let first = span.offsets.start;
        let last = Offset(span.offsets.end.0 - 1);
        let delivery_count = runs[span.range].delivery_count.into();
        match acquired.last_mut() {
            Some(before) if (before.last.advance(1), before.delivery_count) == (first, delivery_count) => {
                before.last = last
            }
            _ => acquired.push(Acquired { first, last, delivery_count }),
        }
    }
    batches.dedup_by_key(|batch| batch.header().base_offset);
    SharePartition { pieces: mapped.into_iter().chain(Batch::pieces(&batches)).collect(), acquired }
}
