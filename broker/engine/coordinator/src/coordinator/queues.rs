//! The requests to queues: finds the queue, keeps one name space with consumer groups, and collects the effects.
//!
//! Not here: the rules (`queue`).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::ops::Range;
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{
    ByteBudget, GroupName, LeaderEpoch, LockId, Offset, Principal, QueueConfig, QueueEpoch, QueueReceipt, ShareUse,
    Tick, TopicId, TopicName, check_share, limits,
};

use super::Coordinator;
use crate::queue::Queue;
use crate::queue::host::QueueHost;
use crate::records::QueueKey;
use crate::{
    ConsumerAction, DeadRecords, KafkaMemberError, LockRefusal, MissingRecords, NewQueue, Now, Outline, OutlineRequest,
    Producer, QueueDelivery, QueueOwner, QueueReceive, QueueRefusal, QueueScope, QueueStart, QueueView,
    RangeAcknowledgements, ReceiptAcknowledgement, ReturnedRecord, ShareAssignment, ShareHeartbeat, ShareMember, Step,
    TopicsView, TransactionOutcome, TransactionalAppend,
};

/// A step of a queue.
type QueueStep<T> = Step<Result<T, QueueRefusal>>;

/// Changes by operators.
impl Coordinator {
    /// Makes the coordinator's queues count their memory in `budget`. Call it before the replay.
    #[must_use]
    pub fn with_queue_memory(mut self, budget: ByteBudget) -> Self {
        self.queue_resources.memory = budget;
        self
    }

    /// Lets the coordinator's queues move their waiting records out of memory. Call it before the replay.
    #[must_use]
    pub fn with_queue_host(mut self, host: Arc<dyn QueueHost>) -> Self {
        self.queue_resources.host = host;
        self
    }

    /// Creates a queue for the topic of `start`, or replaces its settings. The result is true if the queue is new. A
    /// queue that reads the topic already keeps its offsets.
    pub fn put_queue(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        name: &GroupName,
        new: NewQueue,
        config: QueueConfig,
        start: &QueueStart,
    ) -> QueueStep<bool> {
        self.at_new_queue(now, name, &new, |queue| queue.put(topics, &new, config, start))
    }

    /// Replaces the settings of a name. As in Kafka, they can be set before the queue exists. `principal` makes the
    /// request, and `owner` is as in [`NewQueue`].
    pub fn configure_queue(
        &mut self,
        now: Now,
        name: &GroupName,
        principal: &Arc<str>,
        owner: Option<QueueOwner>,
        config: QueueConfig,
    ) -> QueueStep<()> {
        if let Err(refusal) = self.check_queue_config(name, principal, &config) {
            return Step::empty(Err(refusal));
        }
        self.queue_entry(name);
        self.at_entry(now, name, |queue| queue.configure(principal, owner, config)).map(Ok)
    }

    /// Checks what [`configure_queue`](Self::configure_queue) would check.
    ///
    /// # Errors
    /// Why it would reject the settings.
    pub fn check_queue_config(
        &self,
        name: &GroupName,
        principal: &str,
        config: &QueueConfig,
    ) -> Result<(), QueueRefusal> {
        match self.queues.get(name) {
            Some(queue) => queue.check_config(config),
            None if config.set().is_empty() => Ok(()),
            None => self.check_queue_room(principal),
        }
    }

    /// Stops or continues the delivery. Acknowledgements, timers and dead letters continue in any case.
    pub fn pause_queue(&mut self, now: Now, name: &GroupName, is_paused: bool) -> QueueStep<()> {
        self.at_queue(now, name, |queue| {
            queue.pause(is_paused);
            Ok(())
        })
    }

    /// Moves the listed partitions to other offsets, drops their open records, and invalidates all receipts. With
    /// `new`, a missing queue is created, as by Kafka's AlterShareGroupOffsets.
    pub fn reset_queue(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        name: &GroupName,
        new: Option<NewQueue>,
        starts: &[QueueStart],
    ) -> QueueStep<()> {
        match new {
            Some(new) => self.at_new_queue(now, name, &new, |queue| queue.reset(topics, Some(&new), starts)),
            None => self.at_queue(now, name, |queue| queue.reset(topics, None, starts)),
        }
    }

    /// Drops open records before a reset to `starts`, or without them before a deletion, so that no step grows with the
    /// queue. Repeat it while the result is true.
    pub fn shrink_queue(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        name: &GroupName,
        starts: Option<&[QueueStart]>,
    ) -> QueueStep<bool> {
        self.at_queue(now, name, |queue| queue.shrink(topics, starts))
    }

    /// Opens a finished record again, with all its deliveries. The result is false if the record is not finished.
    pub fn return_record(&mut self, now: Now, name: &GroupName, record: &ReturnedRecord) -> QueueStep<bool> {
        self.at_queue(now, name, |queue| queue.return_record(record))
    }

    /// Forgets topics, so that the next member that subscribes to them starts again. The queue's own topic is refused.
    pub fn delete_queue_offsets(&mut self, now: Now, name: &GroupName, topics: &[TopicId]) -> QueueStep<()> {
        self.at_queue(now, name, |queue| queue.forget_topics(topics))
    }

    /// Deletes a queue without members. As in Kafka, its settings stay if only Kafka clients have used it.
    pub fn delete_queue(&mut self, now: Now, name: &GroupName) -> QueueStep<()> {
        self.at_queue(now, name, Queue::delete)
    }
}

/// The work of workers.
impl Coordinator {
    /// Locks ready records, of the partitions that were served least recently. A paused queue delivers none.
    pub fn receive(&mut self, now: Now, name: &GroupName, request: &QueueReceive) -> QueueStep<QueueDelivery> {
        self.at_queue(now, name, |queue| queue.receive(now, request))
    }

    /// Estimates how many records receives could lock, up to `most`. The result is 0 exactly if they could lock none.
    /// Locks nothing, but opens the records of the outlines that must wait.
    pub fn count_ready(&mut self, now: Now, name: &GroupName, scope: &QueueScope, most: u64) -> QueueStep<u64> {
        self.at_queue(now, name, |queue| queue.count_ready(now, scope, most))
    }

    /// Acknowledges records of the queue's own topic, each for itself. Returns the refused receipts, in their order.
    pub fn acknowledge(
        &mut self,
        now: Now,
        name: &GroupName,
        acknowledgements: &[ReceiptAcknowledgement],
    ) -> QueueStep<Vec<(QueueReceipt, LockRefusal)>> {
        self.at_queue(now, name, |queue| {
            Ok(acknowledgements.iter().flat_map(|acknowledgement| queue.acknowledge(now, acknowledgement)).collect())
        })
    }

    /// Acknowledges records by their offsets. A partition fails as a whole if `lock` lacks the lock of an open record
    /// in its ranges. Finished offsets pass, except in a release or an extension. The caller checks
    /// [`QueueConfig::allows_renew`].
    pub fn acknowledge_ranges(
        &mut self,
        now: Now,
        name: &GroupName,
        lock: LockId,
        partitions: &[RangeAcknowledgements],
    ) -> QueueStep<Vec<Result<(), LockRefusal>>> {
        self.at_queue(now, name, |queue| {
            Ok(partitions.iter().map(|ranges| queue.acknowledge_ranges(now, lock, ranges)).collect())
        })
    }

    /// Accepts records when the transaction commits: all or none. Until its marker they cannot change or expire. The
    /// same call again has no effect. This step cannot be [joined](Step::and) with another one.
    pub fn accept_in_transaction(
        &mut self,
        name: &GroupName,
        producer: Producer,
        receipts: &[QueueReceipt],
    ) -> QueueStep<()> {
        let Some(queue) = self.queues.get_mut(name).filter(|queue| queue.exists()) else {
            return Step::empty(Err(QueueRefusal::NotFound));
        };
        let checked = self.producers.check_offsets(producer).map_err(QueueRefusal::from);
        match checked.and_then(|()| queue.accept_in_transaction(producer.id, receipts)) {
            Ok(Some(record)) => {
                let lost = self.producers.add(producer, name);
                assert!(lost.is_empty(), "it was checked");
                let transactional = Some(TransactionalAppend::Offsets { producer, records: vec![record] });
                Step { transactional, ..Step::empty(Ok(())) }
            }
            unchanged => Step::empty(unchanged.map(drop)),
        }
    }

    /// Ends all locks of a holder, as if their time were over.
    pub fn expire_locks(&mut self, now: Now, name: &GroupName, lock: LockId) -> Step<()> {
        self.at_existing(now, name, |queue| queue.expire_locks(lock))
    }

    /// A Kafka client joins, stays, or leaves. The result is none if it leaves. The first join creates the queue.
    ///
    /// Pass no `starts` at first. If the refusal is [`QueueRefusal::StartsNeeded`], find them by
    /// [`QueueConfig::offset_reset`], and call again.
    pub fn share_heartbeat(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        name: &GroupName,
        new: NewQueue,
        heartbeat: ShareHeartbeat,
        starts: &[QueueStart],
    ) -> QueueStep<Option<ShareAssignment>> {
        if heartbeat.action != ConsumerAction::Join && !self.is_queue(name) {
            return Step::empty(Err(KafkaMemberError::UnknownMember(heartbeat.member_id).into()));
        }
        self.at_new_queue(now, name, &new, |queue| queue.heartbeat(now, topics, &new, heartbeat, starts))
    }
}

/// What the engine reads and writes for queues.
impl Coordinator {
    /// One entry for each partition of a scope. A partition wants an outline if its own is short, and it can open
    /// records.
    pub fn wanted_outlines(&self, name: &GroupName, scope: &QueueScope) -> Vec<OutlineRequest> {
        self.existing_queue(name).map(|queue| queue.wanted_outlines(scope)).unwrap_or_default()
    }

    /// Adds the outline for a request. It is ignored if the queue has meanwhile got another position or other settings.
    pub fn add_outline(&mut self, now: Now, name: &GroupName, request: &OutlineRequest, outline: Outline) -> Step<()> {
        self.at_existing(now, name, |queue| queue.add_outline(now, request, outline))
    }

    /// Finishes open records that do not exist. Locked ones stay, unless `lock` holds them: their workers may have read
    /// them. Pass `0..log_start` as lost to apply retention to a partition that wants no outline.
    pub fn finish_missing(
        &mut self,
        now: Now,
        name: &GroupName,
        lock: Option<LockId>,
        missing: &[MissingRecords],
    ) -> Step<()> {
        self.at_existing(now, name, |queue| missing.iter().for_each(|range| queue.finish_missing(lock, range)))
    }

    /// Truncates the queue after an unclean election that only the offsets below `end` have survived, and reads the
    /// others again. If the queue had reached them, all receipts become invalid. The call is ignored unless the queue
    /// still has the leader epoch `since`, which `leader_epoch` replaces.
    pub fn truncate_queue(
        &mut self,
        now: Now,
        name: &GroupName,
        partition: TopicPartition,
        since: LeaderEpoch,
        end: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Step<()> {
        self.at_existing(now, name, |queue| queue.truncate(partition, since, end, leader_epoch))
    }

    /// The offsets from which retention must keep the records of partitions, because queues have delayed records there.
    /// A partition can occur once for each queue.
    pub fn retention_holds(&self, now: Tick) -> Vec<(TopicPartition, Offset)> {
        self.queues.values().flat_map(|queue| queue.retention_holds(now)).collect()
    }

    /// Up to `most` dead records of each partition, so that an unreadable one does not stop the others; `None` if there
    /// are none. Store their letters only when the steps so far are durable.
    pub fn dead_records(&self, name: &GroupName, most: u64) -> Option<DeadRecords> {
        self.dead_records_from(name, &BTreeMap::new(), most)
    }

    /// Works like `dead_records`, without the records before these offsets.
    pub fn dead_records_from(
        &self,
        name: &GroupName,
        from: &BTreeMap<TopicPartition, Offset>,
        most: u64,
    ) -> Option<DeadRecords> {
        self.existing_queue(name)?.dead_records(from, most)
    }

    /// Finishes dead records whose letters are stored. It is ignored if the queue has another epoch.
    pub fn finish_dead(
        &mut self,
        now: Now,
        name: &GroupName,
        epoch: QueueEpoch,
        stored: &[(TopicPartition, Range<Offset>)],
    ) -> Step<()> {
        self.at_existing(now, name, |queue| queue.finish_dead(epoch, stored))
    }
}

/// Descriptions.
impl Coordinator {
    /// Whether a queue has this name.
    pub fn is_queue(&self, name: &GroupName) -> bool {
        self.existing_queue(name).is_some()
    }

    /// One queue; `None` if it does not exist.
    pub fn queue(&self, name: &GroupName) -> Option<QueueView> {
        self.queues.get(name)?.view()
    }

    /// The first `count` queues after a name, in order.
    pub fn queues_after(&self, after: Option<&GroupName>, count: usize) -> Vec<QueueView> {
        let later = self.queues.range::<GroupName, _>((after.map_or(Unbounded, Excluded), Unbounded));
        later.filter_map(|(_, queue)| queue.view()).take(count).collect()
    }

    /// The topic of a queue's HTTP workers.
    ///
    /// # Errors
    /// If the queue does not exist, or has no such topic.
    pub fn queue_topic(&self, name: &GroupName) -> Result<&TopicName, QueueRefusal> {
        self.existing_queue(name).ok_or(QueueRefusal::NotFound)?.own_topic()
    }

    /// The settings of a name; `None` if it has neither a queue nor settings.
    pub fn queue_config(&self, name: &GroupName) -> Option<&QueueConfig> {
        self.queues.get(name).map(Queue::config)
    }

    /// The Kafka clients of a queue, by id.
    pub fn share_members(&self, name: &GroupName) -> Vec<ShareMember> {
        self.queues.get(name).map(Queue::members).unwrap_or_default()
    }
}

impl Coordinator {
    /// The queue of a name, which may have no state yet.
    pub(super) fn queue_entry(&mut self, name: &GroupName) -> &mut Queue {
        self.queues.entry(name.clone()).or_insert_with(|| Queue::new(name.clone(), &self.queue_resources))
    }

    /// Applies an accept of a transactional batch.
    pub(super) fn replay_accept(
        &mut self,
        producer: Producer,
        name: &GroupName,
        key: QueueKey,
        value: Option<&[u8]>,
    ) -> Result<(), String> {
        let value = value.ok_or("an accept in a transaction has a value")?;
        let lost = self.producers.add(producer, name);
        self.load_end(producer, TransactionOutcome::Abort, lost);
        self.queue_entry(name).replay(key, Some(value), Some(producer.id))
    }

    /// Applies an event to an entry of `queues`, after its timers, and collects the effects.
    pub(super) fn at_entry<T>(&mut self, now: Now, name: &GroupName, event: impl FnOnce(&mut Queue) -> T) -> Step<T> {
        let queue = self.queues.get_mut(name).expect("the caller has checked");
        queue.advance(now);
        let result = event(queue);
        let (records, has_changed) = queue.take_changes();
        self.queues_due.set(name, queue.next_due());
        if queue.is_unused() {
            self.queues.remove(name);
        }
        let mut queues = BTreeSet::new();
        if has_changed {
            queues.insert(name.clone());
        }
        Step { records, queues, ..Step::empty(result) }
    }

    fn existing_queue(&self, name: &GroupName) -> Option<&Queue> {
        self.queues.get(name).filter(|queue| queue.exists())
    }

    fn at_queue<T>(
        &mut self,
        now: Now,
        name: &GroupName,
        event: impl FnOnce(&mut Queue) -> Result<T, QueueRefusal>,
    ) -> QueueStep<T> {
        if self.is_queue(name) { self.at_entry(now, name, event) } else { Step::empty(Err(QueueRefusal::NotFound)) }
    }

    /// Applies an event that means nothing after the queue was deleted.
    pub(super) fn at_existing(&mut self, now: Now, name: &GroupName, event: impl FnOnce(&mut Queue)) -> Step<()> {
        if self.is_queue(name) { self.at_entry(now, name, event) } else { Step::empty(()) }
    }

    /// Applies an event that may create the queue.
    fn at_new_queue<T>(
        &mut self,
        now: Now,
        name: &GroupName,
        new: &NewQueue,
        event: impl FnOnce(&mut Queue) -> Result<T, QueueRefusal>,
    ) -> QueueStep<T> {
        if self.groups.contains_key(name) {
            return Step::empty(Err(QueueRefusal::ConsumerGroup));
        }
        if !self.is_queue(name) && self.queue_resources.memory.of(&Principal::named(&new.creator)).is_exceeded() {
            return Step::empty(Err(QueueRefusal::MemoryFull));
        }
        if !self.queues.contains_key(name) {
            if let Err(refusal) = self.check_queue_room(&new.creator) {
                return Step::empty(Err(refusal));
            }
            self.queue_entry(name);
        }
        self.at_entry(now, name, event)
    }

    fn check_queue_room(&self, creator: &str) -> Result<(), QueueRefusal> {
        let all = self.queues.len();
        let own = self.queues.values().filter(|queue| queue.creator() == creator).count();
        let share =
            check_share(&Principal::named(creator), "queues", limits::QUEUES_MAX, ShareUse { all, own, new: 1 });
        if all < limits::QUEUES_MAX && share.is_ok() {
            Ok(())
        } else {
            Err(QueueRefusal::TooManyQueues(limits::QUEUES_MAX))
        }
    }
}
