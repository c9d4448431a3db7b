//! What a queue knows of its partitions: the records from `next` on, and records that are gone.
//!
//! An outline is a cache. It is not stored, and the queue can drop it at any time. Not here: opening its records
//! (`receive`).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use levada_extension::TopicPartition;
use levada_model::{LeaderEpoch, LockId, Offset, QueueConfig, Tick, limits};

use super::{Queue, STEP_RUNS_MAX};
use crate::timers::after;
use crate::{Due, MissingRecords, Now, Outline, OutlineForm, OutlineRequest, OutlineSpan, QueueScope};

/// A queue reads ahead while it knows fewer offsets of a partition.
const READ_AHEAD_OFFSETS: u64 = 2_000;
/// A queue that has got no outline for so long frees the memory of all its outlines.
const IDLE_MS_MAX: u64 = 60_000;

/// The outlines that have spans. The first span of each starts at the partition's `next`.
#[derive(Clone, Debug, Default)]
pub(super) struct Outlines {
    known: BTreeMap<TopicPartition, KnownOutline>,
    expiry: Option<Tick>,
}

#[derive(Clone, Debug, Default)]
struct KnownOutline {
    spans: VecDeque<Span>,
    to: Offset,
}

/// The rest of an [`OutlineSpan`].
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) offsets: Range<Offset>,
    pub(super) record_bytes: u32,
    pub(super) ends_batch: bool,
    pub(super) key: Option<u64>,
    pub(super) due: Due,
}

impl Outlines {
    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.known.keys().copied()
    }

    pub(super) fn first(&self, partition: TopicPartition) -> Option<&Span> {
        self.known.get(&partition)?.spans.front()
    }

    /// The number of offsets that the outline of a partition covers.
    pub(super) fn offset_count(&self, partition: TopicPartition) -> u64 {
        self.known.get(&partition).map_or(0, |known| known.to.0 - known.spans[0].offsets.start.0)
    }

    /// Removes the offsets below `first`. Returns the partition's new `next`: the first record that is left, or else
    /// the end.
    fn pass(&mut self, partition: TopicPartition, first: Offset) -> Offset {
        let Some(KnownOutline { spans, to }) = self.known.get_mut(&partition) else { return first };
        while spans.pop_front_if(|span| span.offsets.end <= first).is_some() {}
        if let Some(span) = spans.front_mut() {
            span.offsets.start = span.offsets.start.max(first);
            return span.offsets.start;
        }
        let next = first.max(*to);
        self.remove(partition);
        next
    }

    pub(super) fn remove(&mut self, partition: TopicPartition) {
        self.known.remove(&partition);
    }

    pub(super) fn expiry(&self) -> Option<Tick> {
        if self.known.is_empty() { None } else { self.expiry }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.known.values().map(|known| known.spans.capacity() * size_of::<Span>()).sum()
    }
}

impl Queue {
    pub(crate) fn wanted_outlines(&self, scope: &QueueScope) -> Vec<OutlineRequest> {
        let partitions: Vec<_> = match scope {
            QueueScope::Topic | QueueScope::Untried | QueueScope::Probe => {
                self.own_topic_id().into_iter().flat_map(|topic| self.partitions(topic)).collect()
            }
            QueueScope::Retries => Vec::new(),
            QueueScope::Partitions(partitions) => partitions.iter().copied().collect(),
        };
        partitions.into_iter().filter_map(|partition| self.wanted_outline(partition)).collect()
    }

    pub(crate) fn add_outline(&mut self, now: Now, request: &OutlineRequest, outline: Outline) {
        let partition = request.partition;
        let Some(position) = self.position(partition) else { return };
        let from = position.next.advance(self.outlines.offset_count(partition));
        if (from, position.leader_epoch) != (request.from, request.leader_epoch)
            || request.form != form_of(self.config())
        {
            return;
        }
        if position.leader_epoch < Some(outline.leader_epoch) {
            self.positions.get_mut(&partition).expect("it was found").leader_epoch = Some(outline.leader_epoch);
        }
        self.finish_missing(None, &MissingRecords { partition, offsets: Offset(0)..outline.log_start, is_lost: true });
        let known = self.outlines.known.entry(partition).or_default();
        known.to = from.max(outline.log_start);
        let mut spans = outline.spans.iter().filter_map(|span| rest_of(span, from.max(outline.log_start)));
        for span in spans.by_ref().take(request.spans_max.try_into().unwrap_or(usize::MAX)) {
            assert!(known.to <= span.offsets.start, "spans are in order");
            known.to = span.offsets.end;
            known.spans.push_back(span);
            self.has_news = true;
        }
        known.to = spans.next().map_or(outline.to, |omitted| omitted.offsets.start).max(known.to);
        self.outlines.expiry = Some(after(now.tick, IDLE_MS_MAX));
        self.pass(partition, outline.log_start);
    }

    pub(crate) fn finish_missing(&mut self, lock: Option<LockId>, missing: &MissingRecords) {
        let MissingRecords { partition, offsets, is_lost } = missing;
        let Some(next) = self.positions.get(partition).map(|position| position.next) else { return };
        let runs = self.runs.overlapping(*partition, offsets);
        let gone = runs.filter(|run| run.accepted_by.is_none() && (run.lock().is_none() || run.lock() == lock));
        let gone: Vec<_> = gone.take(STEP_RUNS_MAX).map(|run| run.record.offsets.clone()).collect();
        let mut count = 0;
        for run in gone {
            for location in self.runs.isolate(*partition, &(run.start.max(offsets.start)..run.end.min(offsets.end))) {
                count += self.runs.finish(location);
            }
        }
        if offsets.contains(&next) {
            count += offsets.end.0 - next.0;
            self.pass(*partition, offsets.end);
        }
        if *is_lost {
            self.head.counts.lost += count;
        }
    }

    pub(crate) fn truncate(&mut self, partition: TopicPartition, since: LeaderEpoch, end: Offset, epoch: LeaderEpoch) {
        if self.positions.get(&partition).is_none_or(|position| position.leader_epoch != Some(since)) {
            return;
        }
        self.head.counts.lost += self.runs.finish_from(partition, end);
        self.outlines.remove(partition);
        let position = self.positions.get_mut(&partition).expect("it was found");
        position.leader_epoch = Some(epoch);
        if end < position.next {
            position.next = end;
            self.invalidate_receipts();
        }
    }

    /// Moves `next` to the first known record from an offset on.
    pub(super) fn pass(&mut self, partition: TopicPartition, first: Offset) {
        let next = self.outlines.pass(partition, first);
        if self.positions.get(&partition).is_some_and(|position| position.next != next) {
            self.positions.get_mut(&partition).expect("it was found").next = next;
        }
    }

    fn wanted_outline(&self, partition: TopicPartition) -> Option<OutlineRequest> {
        let position = self.position(partition)?;
        let known_spans = self.outlines.known.get(&partition).map_or(0, |known| known.spans.len() as u64);
        let known_offsets = self.outlines.offset_count(partition);
        let kept_max = self.room(partition).unwrap_or(0).min(self.even_part()).min(limits::QUEUE_OUTLINE_ENTRIES_MAX);
        let is_wanted = !self.head.is_paused && known_spans <= kept_max / 2 && known_offsets < READ_AHEAD_OFFSETS;
        Some(OutlineRequest {
            partition,
            from: position.next.advance(known_offsets),
            leader_epoch: position.leader_epoch,
            spans_max: if is_wanted { kept_max - known_spans } else { 0 },
            is_exhausted: known_spans == 0,
            form: form_of(self.config()),
            creator: self.head.creator.clone(),
        })
    }
}

pub(super) fn form_of(config: &QueueConfig) -> OutlineForm {
    OutlineForm {
        reads_committed: config.reads_committed,
        has_keys: config.is_ordered,
        delay_header: config.delay_header.clone(),
    }
}

/// The records of a span from an offset on. The first batch of an outline can start before the requested offset.
fn rest_of(span: &OutlineSpan, from: Offset) -> Option<Span> {
    let OutlineSpan { offsets, size_bytes, ends_batch, key, due } = span.clone();
    let rest = offsets.start.max(from)..offsets.end;
    (!rest.is_empty()).then(|| {
        let record_bytes = size_bytes.div_ceil(offsets.end.0 - offsets.start.0).try_into().unwrap_or(u32::MAX);
        Span { offsets: rest, record_bytes, ends_batch, key, due }
    })
}
