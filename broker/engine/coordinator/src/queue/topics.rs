//! The topics of a queue, and where it starts in them.
//!
//! The caller finds the start in a topic that the queue begins to read. Partitions that are added later are read from
//! their start. So is a topic that is created, or created again, while it is the queue's own or a member subscribes to
//! it.

use std::collections::{BTreeMap, BTreeSet};

use levada_extension::TopicPartition;
use levada_model::{CollectTree, Offset, PartitionIndex, QueueConfig, TopicId, TopicName, limits};

use super::Queue;
use crate::records::PositionRecord;
use crate::{NewQueue, QueueRefusal, QueueStart, TopicInfo, TopicsView};

/// The number of runs that one step drops from a queue that is being reset or deleted.
const DROPPED_RUNS_MAX: usize = 65_536;

impl Queue {
    /// Whether a change of these topics may concern the queue.
    pub(crate) fn is_affected(&self, changed: &[TopicId]) -> bool {
        !self.members.is_empty()
            || self.head.topic.as_ref().is_some_and(|own| !self.topics.contains_key(own))
            || self.topics.values().any(|id| changed.contains(id))
    }

    /// Drops deleted topics, and adds new partitions.
    pub(crate) fn follow_topics(&mut self, topics: &dyn TopicsView) {
        if self.own_topic_id().is_some_and(|own| !topics.has(own)) {
            self.invalidate_receipts();
        }
        self.head.counts.lost += self.remove_topics(|topic| !topics.has(topic));
        for name in self.all_topics() {
            self.update_partitions(topics, &name);
        }
    }

    /// Works like [`follow_topics`](Self::follow_topics), unless the deleted topics have too many runs for one step. It
    /// then drops some of these runs, and returns false.
    pub(crate) fn try_follow_topics(&mut self, topics: &dyn TopicsView) -> bool {
        let dropped = self.drop_last_runs(&|partition| (!topics.has(partition.topic)).then_some(Offset(u64::MAX)));
        self.head.counts.lost += dropped;
        if dropped == 0 {
            self.follow_topics(topics);
        }
        dropped == 0
    }

    /// Prepares a reset to `starts`, or without them a deletion, if the queue has too many runs for one step. Returns
    /// whether it has dropped some.
    pub(crate) fn shrink(
        &mut self,
        topics: &dyn TopicsView,
        starts: Option<&[QueueStart]>,
    ) -> Result<bool, QueueRefusal> {
        self.check_idle()?;
        let Some(starts) = starts else { return Ok(self.drop_last_runs(&|_| Some(Offset(u64::MAX))) > 0) };
        self.check_starts(topics, starts)?;
        let offsets = starts.iter().flat_map(|start| &start.offsets);
        let offsets: BTreeMap<_, _> = offsets.map(|&(partition, offset, _)| (partition, offset)).collect_tree();
        Ok(self.drop_last_runs(&|partition| offsets.get(&partition).copied()) > 0)
    }

    /// Moves partitions to other offsets. With `new`, the queue need not exist.
    pub(crate) fn reset(
        &mut self,
        topics: &dyn TopicsView,
        new: Option<&NewQueue>,
        starts: &[QueueStart],
    ) -> Result<(), QueueRefusal> {
        self.check_idle()?;
        self.follow_topics(topics);
        self.check_starts(topics, starts)?;
        if let Some(new) = new {
            self.create(new);
        }
        self.invalidate_receipts();
        starts.iter().for_each(|start| self.start_at(topics, start));
        Ok(())
    }

    pub(crate) fn forget_topics(&mut self, ids: &[TopicId]) -> Result<(), QueueRefusal> {
        self.check_idle()?;
        if let Some(own) = &self.head.topic
            && self.own_topic_id().is_some_and(|id| ids.contains(&id))
        {
            return Err(QueueRefusal::OtherTopic(own.clone()));
        }
        self.remove_topics(|topic| ids.contains(&topic));
        Ok(())
    }

    /// Returns the id of the queue's own topic, or `None` while that topic does not exist.
    pub(super) fn own_topic_id(&self) -> Option<TopicId> {
        self.topics.get(self.head.topic.as_ref()?).copied()
    }

    /// The partitions that the queue has of a topic.
    pub(super) fn partitions(&self, topic: TopicId) -> impl Iterator<Item = TopicPartition> {
        let [first, last] = [0, u32::MAX].map(|index| TopicPartition { topic, partition: PartitionIndex(index) });
        self.positions.range(first..=last).filter(|(_, position)| !position.is_absent).map(|(partition, _)| *partition)
    }

    /// Returns the position in a partition, or `None` unless the partition exists and the queue reads it.
    pub(super) fn position(&self, partition: TopicPartition) -> Option<&PositionRecord> {
        self.positions.get(&partition).filter(|position| !position.is_absent)
    }

    /// Checks that a queue with these settings can read its topics, and `more`.
    pub(super) fn check_topics<'a>(
        &self,
        config: &QueueConfig,
        more: impl IntoIterator<Item = &'a TopicName>,
    ) -> Result<(), QueueRefusal> {
        let mut all = self.all_topics();
        let known = all.len();
        all.extend(more.into_iter().cloned());
        if let Some(topic) = config.dead_letter_topic.as_ref().filter(|topic| all.contains(topic)) {
            return Err(QueueRefusal::OwnDeadLetters(topic.clone()));
        }
        if all.len() > limits::QUEUE_TOPICS_MAX {
            return Err(QueueRefusal::TooManyTopics(limits::QUEUE_TOPICS_MAX));
        }
        if all.len() > known && self.memory.0.budget().is_exceeded() {
            return Err(QueueRefusal::MemoryFull);
        }
        Ok(())
    }

    /// Sets the positions of a [checked](check_start) start, and drops the open records of these partitions.
    pub(super) fn start_at(&mut self, topics: &dyn TopicsView, start: &QueueStart) {
        self.update_partitions(topics, &start.topic);
        for &(partition, next, leader_epoch) in &start.offsets {
            self.runs.finish_from(partition, Offset(0));
            self.outlines.remove(partition);
            self.positions.insert(partition, PositionRecord::new(&start.topic, next, Some(leader_epoch)));
        }
    }

    /// Returns the number of their open records.
    pub(super) fn remove_topics(&mut self, is_removed: impl Fn(TopicId) -> bool) -> u64 {
        let removed: Vec<_> = self.positions.keys().copied().filter(|partition| is_removed(partition.topic)).collect();
        let mut open = 0;
        for partition in &removed {
            open += self.runs.finish_from(*partition, Offset(0));
            self.positions.remove(partition);
            self.outlines.remove(*partition);
            self.rounds.remove(partition);
        }
        if !removed.is_empty() {
            self.index_topics();
            self.change_assignments();
        }
        open
    }

    pub(super) fn index_topics(&mut self) {
        self.topics = self.positions.iter().map(|(at, position)| (position.topic.clone(), at.topic)).collect_tree();
    }

    fn check_starts(&self, topics: &dyn TopicsView, starts: &[QueueStart]) -> Result<(), QueueRefusal> {
        self.check_topics(self.config(), starts.iter().map(|start| &start.topic))?;
        starts.iter().try_for_each(|start| check_start(topics, start))
    }

    /// Drops the last runs of the partitions that get a new start, if one step cannot drop all. Returns the number of
    /// their records. The queue will read the dropped records from the new start on again, so a reset that is
    /// interrupted loses none of them.
    fn drop_last_runs(&mut self, new_start: &dyn Fn(TopicPartition) -> Option<Offset>) -> u64 {
        if self.runs.run_count() <= DROPPED_RUNS_MAX {
            return 0;
        }
        let mut runs_left = DROPPED_RUNS_MAX;
        let mut count = 0;
        for partition in self.runs.partitions() {
            let Some(start) = new_start(partition) else { continue };
            while runs_left > 0
                && let Some(offsets) = self.runs.last(partition).map(|run| run.record.offsets.clone())
            {
                runs_left -= 1;
                count += self.runs.finish((partition, offsets.start));
                if offsets.end > start {
                    self.outlines.remove(partition);
                    self.positions.get_mut(&partition).expect("a run has a position").next = offsets.start.max(start);
                }
            }
        }
        if count > 0 {
            self.invalidate_receipts();
        }
        count
    }

    /// The topics that the queue reads, and those that it will read as soon as they exist.
    fn all_topics(&self) -> BTreeSet<TopicName> {
        let mut all: BTreeSet<_> = self.topics.keys().chain(&self.head.topic).collect_tree();
        all.extend(self.members.values().flat_map(|member| &member.topics));
        all.into_iter().cloned().collect_tree()
    }

    /// A partition that the topic lacks keeps its state: this node may only not have opened it yet, and a topic can
    /// grow again.
    fn update_partitions(&mut self, topics: &dyn TopicsView, name: &TopicName) {
        let Some(TopicInfo { id, partitions }) = topics.topic(name) else { return };
        if *self.topics.entry(name.clone()).or_insert(id) != id {
            return;
        }
        let listed: BTreeSet<_> =
            partitions.into_iter().map(|partition| TopicPartition { topic: id, partition }).collect_tree();
        let known: BTreeSet<_> = self.partitions(id).collect_tree();
        for partition in listed.symmetric_difference(&known) {
            match self.positions.get_mut(partition) {
                Some(position) => position.is_absent = !position.is_absent,
                None => self.positions.insert(*partition, PositionRecord::new(name, Offset(0), None)),
            }
            self.outlines.remove(*partition);
        }
        if listed != known {
            self.change_assignments();
        }
    }
}

/// Checks that the topic has not changed since the caller found a start in it.
pub(super) fn check_start(topics: &dyn TopicsView, start: &QueueStart) -> Result<(), QueueRefusal> {
    let is_current = topics.topic(&start.topic).is_some_and(|info| {
        start.offsets.iter().all(|(at, ..)| at.topic == info.id && info.partitions.binary_search(&at.partition).is_ok())
    });
    if is_current { Ok(()) } else { Err(QueueRefusal::StartsNeeded(vec![start.topic.clone()])) }
}
