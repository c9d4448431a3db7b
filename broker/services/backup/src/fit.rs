//! Which records a restore of a backup has, and whether the states and positions of processors fit them. No I/O.

use std::collections::BTreeSet;
use std::ops::Range;

use levada_engine::split_reset_epoch;
use levada_metadata::{BadObject, ObjectKind, RestoreMismatch, SourcePosition, StateLayout, TopicImage};
use levada_model::{GroupName, Offset, PartitionIndex, ProcessorName, TopicId};

use crate::format::Backup;

/// A backup whose rows include its tails, and the objects that a restore goes without.
#[derive(Clone, Copy)]
pub(crate) struct Fit<'a> {
    pub(crate) backup: &'a Backup,
    pub(crate) bad: &'a [BadObject],
}

impl Fit<'_> {
    /// The log start and the end of a partition, as its saved range has them.
    pub(crate) fn saved_offsets(self, topic: &TopicImage, partition: PartitionIndex) -> Range<Offset> {
        let range = self.backup.positions.saved_range(topic.id, partition);
        let first = topic.partitions[partition.0 as usize].start_at;
        let log_start = range.map_or(first, |range| range.log_start.max(first));
        log_start..range.map_or(log_start, |range| range.high_watermark.max(log_start))
    }

    /// The offsets that a restore takes from the store; none if the partition has no objects yet, or no tier.
    pub(crate) fn stored(self, topic: &TopicImage, partition: PartitionIndex) -> Option<Range<Offset>> {
        let row = self.backup.image.tier(topic.id, partition)?;
        let saved_offsets = self.saved_offsets(topic, partition);
        // The row of a compacted topic does not follow its log start.
        let start = row.start?.max(saved_offsets.start);
        let end = if self.is_cut(topic.id, partition) { row.end.min(saved_offsets.end) } else { row.end };
        Some(start..end.max(start))
    }

    /// The offsets of a restored partition. One whose records are all lost begins after them, so that no offset gets a
    /// second record.
    pub(crate) fn offsets(self, topic: &TopicImage, partition: PartitionIndex) -> Range<Offset> {
        let end = self.saved_offsets(topic, partition).end;
        self.stored(topic, partition).unwrap_or(end..end)
    }

    /// Whether the states of a processor, and of all other stages of its query, belong to their positions.
    pub(crate) fn has_state(self, name: &ProcessorName) -> bool {
        let image = &self.backup.image;
        let stages = if image.processors.contains_key(name) { image.stages(name) } else { vec![name.clone()] };
        let names: Vec<_> = stages.iter().flat_map(StateLayout::topic_names).collect();
        let mut topics = names.iter().filter_map(|name| image.topics.get(name));
        stages.iter().all(|stage| self.is_held(stage))
            && !self.bad.iter().any(|bad| bad.topic.as_ref().is_some_and(|topic| names.contains(topic)))
            && topics.all(|topic| {
                topic.rows().all(|(at, _)| {
                    self.is_cut(topic.id, at) && self.offsets(topic, at) == self.saved_offsets(topic, at)
                })
            })
    }

    /// Whether a processor or its query has a state that a restore must discard.
    pub(crate) fn loses_state(self, name: &ProcessorName) -> bool {
        let image = &self.backup.image;
        let has_state = image.states.contains_key(name)
            || (image.processors.contains_key(name)
                && image.stages(name).iter().any(|stage| image.states.contains_key(stage)));
        has_state && !self.has_state(name)
    }

    /// What is wrong if a processor continues at its positions, apart from what it reads of other processors.
    pub(crate) fn mismatches(self, name: &ProcessorName) -> BTreeSet<RestoreMismatch> {
        let image = &self.backup.image;
        let mut mismatches = BTreeSet::new();
        let spec = &image.processors[name].spec;
        let mut may_write = spec.has_state();
        for source in spec.sources.iter().map(|source| &source.topic) {
            let Some(topic) = image.topics.get(source) else { continue };
            for (partition, _) in topic.rows() {
                let offsets = self.offsets(topic, partition);
                let first = self.saved_offsets(topic, partition).start;
                let position = self.position(name, topic.id, partition).map_or(first, |next| next.max(first));
                may_write |= position < offsets.end;
                if position < offsets.start {
                    mismatches.insert(RestoreMismatch::MissesRecords(source.clone()));
                } else if position > offsets.end {
                    mismatches.insert(RestoreMismatch::AheadOfSource(source.clone()));
                }
            }
        }
        for rules in spec.rules_topics() {
            if let Some(topic) = image.topics.get(rules)
                && !image.has_tier(topic.id)
                && topic.rows().any(|(partition, _)| !self.saved_offsets(topic, partition).is_empty())
            {
                mismatches.insert(RestoreMismatch::EmptyRules(rules.clone()));
            }
        }
        for output in spec.outputs().into_iter().filter(|output| !output.is_internal()) {
            let Some(topic) = image.topics.get(&output) else { continue };
            for (partition, _) in topic.rows() {
                if !image.has_tier(topic.id) {
                    if spec.has_sink(&output) && !self.saved_offsets(topic, partition).is_empty() {
                        mismatches.insert(RestoreMismatch::EmptySink(output.clone()));
                    }
                } else if self.backup.positions.behind.contains(&(topic.id, partition)) {
                    mismatches.insert(RestoreMismatch::LacksRows(output.clone()));
                } else if may_write && !(self.is_held(name) && self.is_cut(topic.id, partition)) {
                    mismatches.insert(RestoreMismatch::RepeatsRows(output.clone()));
                }
            }
        }
        mismatches
    }

    /// The processors that a better backup would restore better. A topic without a tier is in no backup, and does not
    /// count.
    pub(crate) fn behind_processors(self) -> Vec<ProcessorName> {
        let is_behind = |name: &&ProcessorName| {
            self.loses_state(name)
                || self.mismatches(name).iter().any(|mismatch| {
                    !matches!(
                        mismatch,
                        RestoreMismatch::EmptySink(_)
                            | RestoreMismatch::EmptyRules(_)
                            | RestoreMismatch::MissesRecords(_)
                    )
                })
        };
        self.backup.image.processors.keys().filter(is_behind).cloned().collect()
    }

    /// Whether no partition and no processor is behind.
    pub(crate) fn is_complete(self) -> bool {
        self.backup.positions.behind.is_empty() && self.behind_processors().is_empty()
    }

    fn is_held(self, name: &ProcessorName) -> bool {
        self.backup.positions.cut.as_ref().is_some_and(|cut| cut.held.contains(name))
    }

    /// Whether a partition ends with its saved range. A restore must read the manifest and the last object for that.
    fn is_cut(self, topic: TopicId, partition: PartitionIndex) -> bool {
        let Backup { positions, image, .. } = self.backup;
        let end = positions.saved_range(topic, partition).map_or(Offset(0), |range| range.high_watermark);
        let name = image.topics.by_id(topic).map(|(name, _)| name);
        let mut bad = self.bad.iter().filter(|bad| bad.topic.as_ref() == name && bad.partition == Some(partition));
        let is_in_the_way = |bad: &BadObject| {
            bad.kind == ObjectKind::Manifest
                || bad.offsets.as_ref().is_some_and(|offsets| offsets.start < end && end <= offsets.end)
        };
        positions.cut.as_ref().is_some_and(|cut| cut.ends.contains(&(topic, partition)))
            && (image.tier(topic, partition).is_none_or(|row| row.end <= end) || !bad.any(is_in_the_way))
    }

    /// Returns a processor's position in a partition, or `None` if it has not begun there.
    fn position(self, name: &ProcessorName, topic: TopicId, partition: PartitionIndex) -> Option<Offset> {
        let Backup { positions, image, .. } = self.backup;
        let group = GroupName::of_processor(name);
        let mut offsets = positions.groups.iter().filter(|saved| saved.name == group).flat_map(|saved| &saved.offsets);
        let committed = offsets.find(|(at, committed)| {
            (at.topic, at.partition) == (topic, partition) && split_reset_epoch(committed).1 == image.reset_epoch(name)
        });
        committed.map(|(_, committed)| committed.offset).or_else(|| {
            let of_state = image.states.get(name).map(|state| &state.layout.positions);
            let first = of_state.or_else(|| image.resets.get(name).map(|reset| &reset.positions))?;
            Some(SourcePosition::find(first, topic, partition)?.next)
        })
    }
}
