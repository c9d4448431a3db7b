//! A coordinator with the queue `g` for the topic `t`, and the records of that topic.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use levada_coordinator::{
    Acknowledgement, Coordinator, Due, LockRefusal, NewQueue, Now, OffsetsMarker, Outline, OutlineRequest, OutlineSpan,
    PageLimits, Producer, QueueReceive, QueueRefusal, QueueScope, QueueStart, QueueView, Step, TopicsView,
    TransactionOutcome,
};
use levada_extension::TopicPartition;
use levada_model::{
    ByteBudget, LeaderEpoch, LockId, Offset, QueueConfig, QueueEpoch, QueueReceipt, Tick, Timestamp, TopicName,
};

use super::host::Host;
use crate::kit::{OPTIONS, Topics, group, next, partition, topic};
use crate::log::{COMPACTIONS, Log};

pub(super) const DEAD_LETTERS: (&str, &str) = (QueueConfig::DEAD_LETTER_TOPIC, "dead");
pub(super) const DISCARDS: (&str, &str) = (QueueConfig::DEAD_LETTER_TOPIC, "");
pub(super) const ORDERED: (&str, &str) = ("order", "key");
pub(super) const DELIVERIES: &str = "share.delivery.count.limit";
pub(super) const LOCK_MS: u64 = 30_000;
pub(super) const RECORD_BYTES: u64 = 100;
pub(super) const RELEASE: Acknowledgement = Acknowledgement::Release { delay_ms: None, jitter_percent: 0 };
pub(super) const EXTEND: Acknowledgement = Acknowledgement::Extend { lock_ms: None };

pub(super) struct World {
    pub(super) coordinator: Coordinator,
    pub(super) host: Arc<Host>,
    pub(super) memory: ByteBudget,
    pub(super) topics: Topics,
    pub(super) log: Log,
    /// The records of each partition.
    pub(super) spans: BTreeMap<TopicPartition, Vec<OutlineSpan>>,
    pub(super) log_start: Offset,
    pub(super) leader_epoch: LeaderEpoch,
    /// Whether the last step has notified the queue's workers.
    pub(super) has_notified: bool,
    /// Milliseconds since the start, which are also the time of day.
    pub(super) ms: u64,
    last_lock: u64,
    restarts: usize,
}

impl World {
    /// A topic with so many partitions, and no queue. The pages are so small that a few records need the host.
    pub(super) fn without_queue(partitions: u32) -> Self {
        Self::with_pages(partitions, PageLimits { entries_max: 4, cache_bytes_max: 0 })
    }

    /// One partition, and a queue whose pages have their usual size.
    pub(super) fn with_real_pages(settings: &[(&str, &str)]) -> Self {
        let mut world = Self::with_pages(1, PageLimits { entries_max: 128, cache_bytes_max: 256 << 10 });
        assert_eq!(world.put("t", settings), Ok(true));
        world
    }

    fn with_pages(partitions: u32, limits: PageLimits) -> Self {
        let host = Host::new(limits);
        let memory = ByteBudget::default();
        let mut topics = Topics::default();
        topics.set("t", 1, partitions);
        Self {
            coordinator: new_coordinator(&host, &memory),
            host,
            memory,
            topics,
            log: Log::default(),
            spans: BTreeMap::new(),
            log_start: Offset(0),
            leader_epoch: LeaderEpoch(0),
            has_notified: false,
            ms: 0,
            last_lock: 0,
            restarts: 0,
        }
    }

    /// A topic with this many partitions, and a queue that has Kafka's defaults and these settings.
    pub(super) fn new(partitions: u32, settings: &[(&str, &str)]) -> Self {
        let mut world = Self::without_queue(partitions);
        assert_eq!(world.put("t", settings), Ok(true));
        world
    }

    /// One partition with one batch of so many records.
    pub(super) fn with_records(count: u64, settings: &[(&str, &str)]) -> Self {
        let mut world = Self::new(1, settings);
        world.append(0, count);
        world
    }

    pub(super) fn now(&self) -> Now {
        Now { tick: Tick(self.ms), time: Timestamp(self.ms.cast_signed()).into() }
    }

    pub(super) fn put(&mut self, name: &str, settings: &[(&str, &str)]) -> Result<bool, QueueRefusal> {
        let start = self.start(&topic(name), 0);
        self.step(|coordinator, now, topics| {
            coordinator.put_queue(now, topics, &group(), new_queue(), config(settings), &start)
        })
    }

    pub(super) fn reset(&mut self, offset: u64) -> Result<(), QueueRefusal> {
        let start = self.start(&topic("t"), offset);
        self.step(|coordinator, now, topics| coordinator.reset_queue(now, topics, &group(), None, &[start]))
    }

    pub(super) fn delete(&mut self) -> Result<(), QueueRefusal> {
        self.step(|coordinator, now, _| coordinator.delete_queue(now, &group()))
    }

    /// A queue start at this offset in each partition of a topic.
    pub(super) fn start(&self, name: &TopicName, offset: u64) -> QueueStart {
        let partitions = self.topics.all().remove(name).unwrap_or_default();
        let offsets = partitions.into_iter().map(|at| (at, Offset(offset), self.leader_epoch)).collect();
        QueueStart { topic: name.clone(), offsets }
    }

    /// Appends a batch of records without keys.
    pub(super) fn append(&mut self, index: u32, count: u64) {
        self.append_span(index, count, None, Due::Now);
    }

    /// Appends one record for each key.
    pub(super) fn append_keys(&mut self, keys: impl IntoIterator<Item = u64>) {
        keys.into_iter().for_each(|key| self.append_span(0, 1, Some(key), Due::Now));
    }

    pub(super) fn append_span(&mut self, index: u32, count: u64, key: Option<u64>, due: Due) {
        let spans = self.spans.entry(partition(index)).or_default();
        let first = spans.last().map_or(Offset(0), |last| last.offsets.end);
        let offsets = first..first.advance(count);
        spans.push(OutlineSpan { offsets, size_bytes: count * RECORD_BYTES, ends_batch: true, key, due });
    }

    /// What a replica returns for a request. It is one span longer than the queue keeps.
    pub(super) fn outline(&self, request: &OutlineRequest) -> Outline {
        let all = self.spans.get(&request.partition).map_or(&[][..], Vec::as_slice);
        let later = all[all.partition_point(|span| span.offsets.end <= request.from)..].iter();
        let spans: Vec<_> = later.take(usize::try_from(request.spans_max).expect("small") + 1).cloned().collect();
        let to = spans.last().map_or(request.from, |last| last.offsets.end);
        Outline { log_start: self.log_start, to, leader_epoch: self.leader_epoch, spans }
    }

    /// Gives the queue the outlines that it wants.
    pub(super) fn read_ahead(&mut self, scope: &QueueScope) {
        for request in self.coordinator.wanted_outlines(&group(), scope).iter().filter(|request| request.spans_max > 0)
        {
            let outline = self.outline(request);
            self.step(|coordinator, now, _| coordinator.add_outline(now, &group(), request, outline));
        }
    }

    /// A request under a new lock id.
    pub(super) fn request(&mut self, max_records: u64) -> QueueReceive {
        self.last_lock += 1;
        let lock = LockId(self.last_lock);
        QueueReceive {
            scope: QueueScope::Topic,
            lock,
            lock_ms: None,
            max_records,
            max_bytes: u64::MAX,
            whole_batches: false,
        }
    }

    pub(super) fn receive(&mut self, max_records: u64) -> Vec<QueueReceipt> {
        let request = self.request(max_records);
        self.receive_with(&request)
    }

    pub(super) fn receive_with(&mut self, request: &QueueReceive) -> Vec<QueueReceipt> {
        self.read_ahead(&request.scope);
        let delivery =
            self.step(|coordinator, now, _| coordinator.receive(now, &group(), request)).expect("the queue exists");
        let receipts = delivery.runs.iter().flat_map(|run| {
            (run.offsets.start.0..run.offsets.end.0).map(|offset| QueueReceipt {
                partition: run.partition.partition,
                offset: Offset(offset),
                delivery_count: run.delivery_count,
                epoch: delivery.epoch,
                lock: request.lock,
            })
        });
        receipts.collect()
    }

    /// The offsets of a receive.
    pub(super) fn receive_offsets(&mut self, max_records: u64) -> Vec<u64> {
        offsets(&self.receive(max_records))
    }

    /// Returns the reasons for the refused receipts.
    pub(super) fn acknowledge(&mut self, receipts: &[QueueReceipt], how: Acknowledgement) -> Vec<LockRefusal> {
        let refused =
            self.step(|coordinator, now, _| coordinator.acknowledge(now, &group(), &[(receipts.to_vec(), how)]));
        refused.expect("the queue exists").into_iter().map(|(_, refusal)| refusal).collect()
    }

    pub(super) fn accept(&mut self, receipts: &[QueueReceipt]) {
        assert_eq!(self.acknowledge(receipts, Acknowledgement::Accept), []);
    }

    pub(super) fn accept_in(&mut self, producer: Producer, receipts: &[QueueReceipt]) -> Result<(), QueueRefusal> {
        self.step(|coordinator, _, _| coordinator.accept_in_transaction(&group(), producer, receipts))
    }

    pub(super) fn end(&mut self, producer: Producer, outcome: TransactionOutcome) {
        let marker = OffsetsMarker { producer: next(producer), coordinator_epoch: 1, outcome };
        self.step(|coordinator, now, _| coordinator.end_transaction(now, marker)).expect("the marker is new");
    }

    /// Stores all dead letters. Returns the partition, offset, delivery count and reason of each.
    pub(super) fn store_dead_letters(&mut self) -> Vec<(u32, u64, u16, String)> {
        let mut letters = Vec::new();
        while let Some(dead) = self.coordinator.dead_records(&group(), 2) {
            let stored: Vec<_> = dead.runs.iter().map(|run| (run.partition, run.offsets.clone())).collect();
            self.step(|coordinator, now, _| coordinator.finish_dead(now, &group(), dead.epoch, &stored));
            for run in dead.runs {
                let offsets = run.offsets.start.0..run.offsets.end.0;
                letters.extend(
                    offsets.map(|at| (run.partition.partition.0, at, run.delivery_count, run.reason.to_string())),
                );
            }
        }
        letters
    }

    /// Lets time pass, and does the pending work.
    pub(super) fn pass(&mut self, ms: u64) {
        self.ms += ms;
        loop {
            let before = self.log.0.len();
            self.step(Coordinator::tick);
            if self.coordinator.next_due().is_none_or(|due| due.0 > self.ms) {
                return;
            }
            assert!(self.log.0.len() - before > 10_000, "only a large tick leaves work");
        }
    }

    /// Loads a new coordinator from the log. In most cases the log is compacted first.
    pub(super) fn restart(&mut self) {
        self.restarts += 1;
        if let Some(how) = COMPACTIONS.get(self.restarts % (COMPACTIONS.len() + 1)) {
            self.log = self.log.compacted(*how);
        }
        self.reload();
    }

    /// Loads a new coordinator from the whole log.
    pub(super) fn reload(&mut self) {
        self.coordinator = self.log.replayed_into(new_coordinator(&self.host, &self.memory));
        self.step(|coordinator, now, _| coordinator.loaded(now));
    }

    /// Checks that the log has exactly the coordinator's state, after a plain step.
    pub(super) fn check_log(&mut self) {
        self.step(|coordinator, now, _| coordinator.expire_locks(now, &group(), LockId(0)));
        let known = self.coordinator.records().into_iter().map(|record| (record.key, record.value.expect("a value")));
        assert_eq!(known.collect::<BTreeMap<_, _>>(), self.log.visible());
    }

    pub(super) fn view(&self) -> QueueView {
        self.coordinator.queue(&group()).expect("the queue exists")
    }

    /// The open, locked and delayed records of the first partition.
    pub(super) fn open_locked_delayed(&self) -> [u64; 3] {
        let first = &self.view().partitions[0];
        [first.open, first.locked, first.delayed]
    }

    /// Runs a step, and stores its records.
    pub(super) fn step<T>(&mut self, step: impl FnOnce(&mut Coordinator, Now, &dyn TopicsView) -> Step<T>) -> T {
        let now = self.now();
        let step = step(&mut self.coordinator, now, &self.topics);
        self.log.append(&step);
        self.has_notified = step.queues.contains(&group());
        step.result
    }
}

fn new_coordinator(host: &Arc<Host>, memory: &ByteBudget) -> Coordinator {
    Coordinator::new(OPTIONS).with_queue_host(host.clone()).with_queue_memory(memory.clone())
}

pub(super) fn new_queue() -> NewQueue {
    NewQueue { epoch: QueueEpoch(7), creator: "alice".into(), owner: None }
}

pub(super) fn config(settings: &[(&str, &str)]) -> QueueConfig {
    let changes = settings.iter().map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned())));
    QueueConfig::default().changed(&changes.collect()).expect("valid settings")
}

pub(super) fn offsets(receipts: &[QueueReceipt]) -> Vec<u64> {
    receipts.iter().map(|receipt| receipt.offset.0).collect()
}

pub(super) fn range(offsets: Range<u64>) -> Range<Offset> {
    Offset(offsets.start)..Offset(offsets.end)
}

pub(super) fn scope(indexes: &[u32]) -> QueueScope {
    QueueScope::Partitions(indexes.iter().copied().map(partition).collect::<BTreeSet<_>>())
}

pub(super) fn reject(reason: &str) -> Acknowledgement {
    Acknowledgement::Reject { reason: reason.into() }
}
