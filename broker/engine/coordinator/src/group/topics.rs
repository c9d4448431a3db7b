//! The topics of a group: which ones exist, and where the group starts to read them.
//!
//! The start in partitions without a committed offset is fixed once for each topic, when the group starts to read it.
//! So all later owners of a partition start at the same offset, and no record is skipped.
//!
//! A group starts to read a topic when a member joins with it, at the first commit of a classic member, or at the first
//! commit by a client that is not a member. Partitions that are added later are read from their start. So is a topic
//! that replaces another one of the same name while members read it. When the group's offsets expire, the group starts
//! again.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use levada_extension::TopicPartition;
use levada_model::{CollectTree, LeaderEpoch, MemberId, PartitionIndex, Rate, Timestamp, TopicId, TopicName, ordered};
use uuid::Uuid;

use super::{Context, Group};
use crate::records::{OffsetRecord, StartRecord};
use crate::{Committed, PartitionStart, Start, TopicInfo, TopicsView, UncommittedPartition};

impl Group {
    /// Some topics or assignors have changed, perhaps also those of this group. Each group gets this after a load, too.
    pub(crate) fn topics_changed(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView) {
        self.drop_offsets(topics);
        self.follow_assignor(ctx, topics);
        self.follow_module(ctx, topics);
        if self.refresh_topics(ctx, topics) {
            self.request_rebalance(ctx);
        }
    }

    /// Reads the subscribed topics again and takes deleted partitions from their owners. Returns whether anything has
    /// changed.
    pub(super) fn refresh_topics(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView) -> bool {
        let seen: BTreeMap<_, _> =
            self.subscribed.keys().filter_map(|name| Some((name.clone(), topics.topic(name)?))).collect_tree();
        for info in seen.values() {
            let start = self.start_under_readers(info.id);
            self.fix_start(ctx, topics, info.id, Some(start));
        }
        if seen == self.known_topics {
            return false;
        }
        let by_id: BTreeMap<TopicId, &TopicInfo> = seen.values().map(|info| (info.id, info)).collect_tree();
        let mut deleted = Vec::new();
        for partition in self.owners.keys().chain(self.next_owners.keys()) {
            let exists = match by_id.get(&partition.topic) {
                Some(info) => info.partitions.binary_search(&partition.partition).is_ok(),
                None => topics.has(partition.topic),
            };
            if !exists {
                deleted.push(*partition);
            }
        }
        deleted.into_iter().for_each(|partition| self.remove_partition(ctx, partition));
        let watched: Vec<_> = ctx.changed.iter().filter(|member| self.members.contains(member)).cloned().collect();
        watched.iter().for_each(|member| self.set_member_timer(member));
        self.known_topics = seen;
        true
    }

    /// Derives the known topics after a restart from the partitions that members own or wait for. These are all
    /// partitions, unless a rebalance is due.
    pub(super) fn restore_topics(&mut self) {
        for member in self.members.values() {
            for (partition, entry) in &member.partitions {
                let info = self.known_topics.entry(entry.topic.clone());
                let info = info.or_insert_with(|| TopicInfo { id: partition.topic, partitions: Vec::new() });
                info.partitions.push(partition.partition);
            }
        }
        for info in self.known_topics.values_mut() {
            ordered::sort(&mut info.partitions);
            info.partitions.dedup();
        }
    }

    /// Removes the offsets of deleted topics, including those of open transactions.
    fn drop_offsets(&mut self, topics: &dyn TopicsView) {
        self.drop_pending(|partition| !topics.has(partition.topic));
        self.forget_starts(|topic| !topics.has(topic));
        for topic in self.topics_with_offsets().filter(|topic| !topics.has(*topic)).collect::<Vec<_>>() {
            while let Some(first) = self.first_offset_from(topic).filter(|first| first.topic == topic) {
                self.offsets.remove(&first);
            }
        }
    }

    /// The topics of which it has a start or offsets, including those of open transactions.
    pub(crate) fn stored_topics(&self) -> BTreeSet<TopicId> {
        let pending = distinct_topics(|topic| self.pending.first_from(topic));
        self.topics_with_offsets().chain(self.starts.keys().copied()).chain(pending).collect_tree()
    }

    /// Whether it has a start or offsets of a topic, or a member that subscribes to it.
    pub(crate) fn uses_topic(&self, name: &TopicName, id: TopicId) -> bool {
        self.has_start(id)
            || self.first_offset_from(id).is_some_and(|first| first.topic == id)
            || self.subscribed.contains_key(name)
            || self.has_classic_subscriber(name)
    }

    fn topics_with_offsets(&self) -> impl Iterator<Item = TopicId> {
        distinct_topics(|topic| self.first_offset_from(topic))
    }

    /// The first partition with an offset, of this topic or of a later one.
    fn first_offset_from(&self, topic: TopicId) -> Option<TopicPartition> {
        self.offsets.key_from(&TopicPartition { topic, partition: PartitionIndex(0) }).copied()
    }
}

/// The topics of sorted partitions, with one search for each. `first_from` returns the first partition of a topic or a
/// later one.
fn distinct_topics(first_from: impl Fn(TopicId) -> Option<TopicPartition>) -> impl Iterator<Item = TopicId> {
    let first = first_from(TopicId(Uuid::nil()));
    successors(first, move |at| first_from(TopicId(Uuid::from_u128(at.topic.0.as_u128().checked_add(1)?))))
        .map(|at| at.topic)
}

/// The leader epoch of an offset that no client has committed: unknown, as in Kafka.
const NO_LEADER_EPOCH: LeaderEpoch = LeaderEpoch(-1);

impl Group {
    /// Where the group would start in these topics if a member joined with `start`.
    pub(super) fn starts_with(
        &self,
        topics: &dyn TopicsView,
        names: &[TopicName],
        start: Start,
    ) -> Vec<(TopicId, Start)> {
        let mut starts = Vec::with_capacity(names.len());
        for name in names {
            let Some(TopicInfo { id, .. }) = topics.topic(name) else { continue };
            starts.push((id, if self.subscribed.contains_key(name) { self.start_under_readers(id) } else { start }));
        }
        starts
    }

    /// The start in a topic that members subscribe to, but whose start is not fixed: the topic has replaced one of the
    /// same name, so it is read from its start. If members own partitions of it, they joined before the broker stored
    /// starts.
    pub(super) fn start_under_readers(&self, topic: TopicId) -> Start {
        let owner = self.owners_of(topic).next().and_then(|(_, member)| self.members.get(member));
        owner.map_or(Start::Earliest, |member| member.start)
    }

    /// Fixes where the group starts in a topic, if this is not fixed yet. Without a `start` only the ends are stored;
    /// the first member will set the start.
    pub(super) fn fix_start(
        &mut self,
        ctx: &mut Context<'_>,
        topics: &dyn TopicsView,
        topic: TopicId,
        start: Option<Start>,
    ) {
        let known = self.starts.get(&topic);
        if known.is_some_and(|known| known.start.is_some() || start.is_none()) || !topics.has(topic) {
            return;
        }
        let (fixed_at, ends) = match known {
            Some(known) => (known.fixed_at, known.ends.clone()),
            None => (ctx.now.time.latest, topics.ends(topic)),
        };
        let ends = if start == Some(Start::Earliest) { Vec::new() } else { ends };
        self.starts.insert(topic, StartRecord { start, fixed_at, ends });
        let owners: Vec<_> = self.owners_of(topic).map(|(_, member)| member.clone()).collect();
        ctx.changed.extend(owners);
    }

    pub(crate) fn has_start(&self, topic: TopicId) -> bool {
        self.starts.get(&topic).is_some()
    }

    /// Where the group starts in a partition; `None` before this is fixed.
    pub(super) fn start_in(&self, at: TopicPartition) -> Option<PartitionStart> {
        self.starts.get(&at.topic)?.in_partition(at.partition)
    }

    /// The committed offsets by topic and partition. Partitions without a commit have the end at which the group
    /// started.
    pub(crate) fn committed(&self) -> BTreeMap<TopicPartition, Committed> {
        let mut in_force = BTreeMap::new();
        for (topic, record) in self.starts.iter().filter(|(_, record)| record.start == Some(Start::Latest)) {
            for (partition, offset) in &record.ends {
                let committed = Committed {
                    offset: *offset,
                    leader_epoch: NO_LEADER_EPOCH,
                    committed_at: record.fixed_at,
                    metadata: String::new(),
                };
                in_force.insert(TopicPartition { topic: *topic, partition: *partition }, committed);
            }
        }
        let committed = self.offsets.iter().filter_map(|(at, record)| Some((*at, record.committed()?.clone())));
        in_force.extend(committed);
        in_force
    }

    /// The partitions that the group reads without a [committed](Self::committed) offset, in order.
    pub(crate) fn uncommitted(&self, topics: &dyn TopicsView, now: Timestamp) -> Vec<UncommittedPartition> {
        let has_kafka_members =
            !self.classic.members.is_empty() || self.members.values().any(|member| member.consumer.is_some());
        let mut uncommitted = Vec::new();
        for topic in self.topics_to_read(topics) {
            let age_ms = self.starts.get(&topic).map(|record| now.0.saturating_sub(record.fixed_at.0).unsigned_abs());
            let is_new = age_ms.is_some_and(|age_ms| age_ms < Rate::STOPPED.patience_ms());
            for (partition, _) in topics.ends(topic) {
                let at = TopicPartition { topic, partition };
                let start = self.start_in(at);
                // The end at which the group started counts as a commit.
                if self.last_commit(at).is_none() && !matches!(start, Some(PartitionStart::Offset(_))) {
                    let start = if has_kafka_members { None } else { start };
                    uncommitted.push(UncommittedPartition { at, start, is_new });
                }
            }
        }
        uncommitted
    }

    /// The topics of which the group reads all partitions: those of its members or, without members, those that its
    /// members have begun. A client that commits without being a member may read only some partitions.
    fn topics_to_read(&self, topics: &dyn TopicsView) -> BTreeSet<TopicId> {
        if self.has_members() {
            let classic = self.classic_topics().unwrap_or_default();
            self.subscribed.keys().chain(&classic).filter_map(|name| Some(topics.topic(name)?.id)).collect_tree()
        } else if self.head.empty_since.is_some() {
            // A start that only a commit has fixed stays when the offsets of its topic are deleted.
            let begun = self.starts.iter().filter(|(_, record)| record.start.is_some());
            begun
                .map(|(topic, _)| *topic)
                .chain(self.topics_with_offsets().filter(|id| self.has_start(*id)))
                .collect_tree()
        } else {
            BTreeSet::new()
        }
    }

    /// Whether the group has any committed offset.
    pub(super) fn has_committed(&self) -> bool {
        self.offsets.values().any(|record| matches!(record, OffsetRecord::Committed(_)))
            || self.starts.values().any(|record| record.start == Some(Start::Latest) && !record.ends.is_empty())
    }

    /// Removes the starts of some topics, so that the group starts again there.
    pub(super) fn forget_starts(&mut self, is_forgotten: impl Fn(TopicId) -> bool) {
        let forgotten: Vec<_> = self.starts.keys().copied().filter(|topic| is_forgotten(*topic)).collect();
        forgotten.iter().for_each(|topic| drop(self.starts.remove(topic)));
    }

    /// The owned partitions of a topic, with their owners.
    fn owners_of(&self, topic: TopicId) -> impl Iterator<Item = (&TopicPartition, &MemberId)> {
        let first = TopicPartition { topic, partition: PartitionIndex(0) };
        self.owners.range(first..=TopicPartition { partition: PartitionIndex(u32::MAX), ..first })
    }
}
