//! The cost of a queue for the coordinator, while one record is stuck and ten million others pass.
//!
//! `cargo bench -p levada-coordinator --bench queues`. The times include the outlines and the records for the log. The
//! memory, the keys in the log and the time of a load must be the same after each million.
#![expect(clippy::print_stdout, reason = "a bench reports on its standard output")]

use std::collections::BTreeMap;
use std::time::Instant;

use bytes::Bytes;
use levada_coordinator::{
    Acknowledgement, Coordinator, CoordinatorOptions, Due, NewQueue, Now, Outline, OutlineRequest, OutlineSpan,
    QueueReceive, QueueScope, QueueStart, Step, TopicInfo, TopicsView,
};
use levada_model::{
    ByteBudget, GroupName, LeaderEpoch, LockId, Offset, PartitionIndex, QueueConfig, QueueEpoch, QueueReceipt, Tick,
    Timestamp, TopicId, TopicName,
};
use uuid::Uuid;

const OPTIONS: CoordinatorOptions =
    CoordinatorOptions { initial_rebalance_delay_ms: 1, rebalance_interval_ms: 1, offsets_retention_ms: 1 };
const BATCH_RECORDS: u64 = 500;
const REPORT_RECORDS: u64 = 1_000_000;

/// One topic with one partition.
struct Topic;

impl TopicsView for Topic {
    fn version(&self) -> u64 {
        1
    }

    fn changed_since(&self, _: u64) -> Option<Vec<TopicId>> {
        None
    }

    fn topic(&self, _: &TopicName) -> Option<TopicInfo> {
        Some(TopicInfo { id: TopicId(Uuid::nil()), partitions: vec![PartitionIndex(0)] })
    }

    fn has(&self, _: TopicId) -> bool {
        true
    }

    fn ends(&self, _: TopicId) -> Vec<(PartitionIndex, Offset)> {
        Vec::new()
    }

    fn retains(&self, _: levada_extension::TopicPartition, _: Offset) -> bool {
        true
    }
}

struct Load {
    title: &'static str,
    max_records: u64,
    millions: u64,
    /// If set, the queue is ordered, and this many of the first records have the key of the stuck one.
    blocked: Option<u64>,
}

struct Queue {
    name: GroupName,
    coordinator: Coordinator,
    /// The compacted log, with its tombstones.
    log: BTreeMap<Bytes, Option<Bytes>>,
    memory: ByteBudget,
    blocked: Option<u64>,
}

impl Queue {
    fn new(blocked: Option<u64>) -> Self {
        let name = GroupName::new("jobs").expect("a name");
        let memory = ByteBudget::default();
        let mut coordinator = Coordinator::new(OPTIONS).with_queue_memory(memory.clone());
        let order = BTreeMap::from([("order".to_owned(), blocked.map(|_| "key".to_owned()))]);
        let config = QueueConfig::default().changed(&order).expect("valid");
        let start = QueueStart { topic: TopicName::new("jobs").expect("a name"), offsets: Vec::new() };
        let new = NewQueue { epoch: QueueEpoch(1), creator: "bench".into(), owner: None };
        let step = coordinator.put_queue(now(), &Topic, &name, new, config, &start);
        let mut queue = Self { name, coordinator, log: BTreeMap::new(), memory, blocked };
        queue.store(step).expect("the name is free");
        queue
    }

    fn store<T>(&mut self, step: Step<T>) -> T {
        self.log.extend(step.records.into_iter().map(|record| (record.key, record.value)));
        step.result
    }

    fn receive(&mut self, max_records: u64) -> Vec<QueueReceipt> {
        let wanted = self.coordinator.wanted_outlines(&self.name, &QueueScope::Topic).remove(0);
        if wanted.spans_max > 0 {
            let step = self.coordinator.add_outline(now(), &self.name, &wanted, outline(&wanted, self.blocked));
            self.store(step);
        }
        let scope = QueueScope::Topic;
        let lock = LockId(1);
        let request =
            QueueReceive { scope, lock, lock_ms: None, max_records, max_bytes: u64::MAX, whole_batches: false };
        let step = self.coordinator.receive(now(), &self.name, &request);
        let delivery = self.store(step).expect("the queue exists");
        let first = QueueReceipt {
            partition: PartitionIndex(0),
            offset: Offset(0),
            delivery_count: 1,
            epoch: delivery.epoch,
            lock,
        };
        let offsets = delivery.runs.iter().flat_map(|run| run.offsets.start.0..run.offsets.end.0);
        offsets.map(|offset| QueueReceipt { offset: Offset(offset), ..first }).collect()
    }

    fn work(&mut self, max_records: u64) {
        let mut accepted = 0;
        while accepted < REPORT_RECORDS {
            let receipts = self.receive(max_records);
            accepted += receipts.len() as u64;
            let step = self.coordinator.acknowledge(now(), &self.name, &[(receipts, Acknowledgement::Accept)]);
            assert_eq!(self.store(step), Ok(Vec::new()));
        }
    }

    fn load(&self) {
        let mut coordinator = Coordinator::new(OPTIONS);
        for (key, value) in &self.log {
            coordinator.replay(key, value.as_deref()).expect("it can be read");
        }
        assert!(coordinator.loaded(now()).records.is_empty());
    }
}

/// The time is stopped, so the lock of the stuck record never expires.
fn now() -> Now {
    Now { tick: Tick(0), time: Timestamp(0).into() }
}

/// Four batches of records of 1 KB. With keys, 10,000 take turns.
fn outline(request: &OutlineRequest, blocked: Option<u64>) -> Outline {
    let to = request.from.advance(4 * BATCH_RECORDS);
    let count = if blocked.is_some() { 1 } else { BATCH_RECORDS };
    let spans = (request.from.0..to.0).step_by(count as usize).map(|first| OutlineSpan {
        offsets: Offset(first)..Offset(first + count),
        size_bytes: count * 1_000,
        ends_batch: (first + count) % BATCH_RECORDS == 0,
        key: blocked.map(|blocked| if first < blocked { u64::MAX } else { first % 10_000 }),
        due: Due::Now,
    });
    Outline { log_start: Offset(0), to, leader_epoch: LeaderEpoch(0), spans: spans.collect() }
}

fn main() {
    for Load { title, max_records, millions, blocked } in [
        Load { title: "500 records a receive", max_records: 500, millions: 10, blocked: None },
        Load { title: "500 records a receive, ordered", max_records: 500, millions: 10, blocked: Some(1) },
        Load { title: "the same while 99,000 records wait", max_records: 500, millions: 2, blocked: Some(99_000) },
        Load { title: "single records", max_records: 1, millions: 2, blocked: None },
        Load {
            title: "single records, ordered, while 99,000 wait",
            max_records: 1,
            millions: 2,
            blocked: Some(99_000),
        },
    ] {
        println!("{title}");
        let mut queue = Queue::new(blocked);
        assert_eq!(queue.receive(1).len(), 1);
        for million in 1..=millions {
            let started = Instant::now();
            queue.work(max_records);
            let rate = REPORT_RECORDS as f64 / started.elapsed().as_secs_f64();
            let started = Instant::now();
            queue.load();
            let load = started.elapsed();
            let bytes = queue.memory.used_bytes();
            let keys = queue.log.len();
            println!(
                "  {million:2} million: {rate:10.0} records/s, {bytes:9} bytes, {keys:4} keys, a load takes {load:.1?}"
            );
        }
    }
}
