//! Processors with state. Unless a test says otherwise, they count by key in tumbling windows of 10 ms without grace.
//!
//! `k@t` is a record with key `k` and time `t`. `k[0,10)=2` is a row.

mod cluster;
mod commits;
mod crashes;
mod errors;
mod failover;
mod held_time;
mod large_state;
mod load;
mod operation;
mod own_sources;
mod repartitioning;
mod resets;
mod schemas;
mod standbys;
mod stateful;
mod stateful_documents;
mod time;
mod unclean;
mod warnings;

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{AlterTopic, EngineOptions, ProduceRecord, TransactionOutcome};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::of;
use levada_harness::{Bench, Node, Pace, START, Wait, create, fetch, modules, offsets, p, produce, record};
use levada_log::{CrashPlan, SimStorage};
use levada_model::{Offset, Record, Timestamp};
use levada_processors::{
    EmitSpec, KeyPointers, OperatorKind, OperatorSpec, ProcessorReset, ResetOutcome, SinkKey, StateQuery, WindowShape,
    WindowSpec,
};
use levada_soak::quick_or_full;
use serde_json::json;

use super::*;

const STATE: &str = "__processor.p.state";
const GROUPS: &str = "__processor.p.groups";
const TUMBLING: WindowShape = WindowShape::Tumbling { size_ms: 10 };

/// An engine with the topics `in`, `out` and `late`, on a disk whose power can be cut.
struct Broker {
    engine: Node,
    bench: Bench,
    disk: SimStorage,
    host: HostHandle,
}

impl std::ops::Deref for Broker {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.engine
    }
}

impl Broker {
    async fn new(partitions: u32) -> Self {
        let (bench, disk) = Bench::sim();
        let host = HostHandle::default();
        let broker = Self { engine: modules::open(&bench, &host), bench, disk, host };
        for (topic, partitions) in [("in", partitions), ("out", 1), ("late", 1)] {
            broker.create(topic, partitions).await;
        }
        broker
    }

    /// Starts a broker with one partition and a processor.
    async fn running(spec: ProcessorSpec) -> Self {
        let broker = Self::new(1).await;
        put(&broker, spec).await;
        broker
    }

    async fn create(&self, topic: &str, partitions: u32) {
        create(self, topic, partitions, &[("retention.ms", json!(-1))]).await;
    }

    async fn resize_source(&self, partitions: u32) {
        let change = AlterTopic { partitions: Some(partitions), ..AlterTopic::default() };
        self.alter_topic(&me(), &name("in"), change).await.expect("changed");
    }

    /// Another engine with the same clock.
    fn start_on(&self, disk: SimStorage, streams_memory_bytes: u64) -> Self {
        let bench = self.bench.with(disk.clone());
        let host = self.host.clone();
        let options = EngineOptions { modules: Some(Arc::new(host.clone())), ..bench.options() };
        Self {
            engine: Node::open_with_memory(options, streams_memory_bytes).expect("the engine opens"),
            bench,
            disk,
            host,
        }
    }

    fn cut_power(&mut self) {
        *self = self.start_on(self.disk.crash(&CrashPlan::all_lost()), u64::MAX);
    }

    /// Produces records such as `a@1 b@2`, and waits until they are processed.
    async fn process(&self, text: &str) {
        produce(self, "in", records(text)).await;
        self.catch_up().await;
    }

    async fn catch_up(&self) {
        long_wait().until("the processor has caught up", async || has_caught_up(self).await).await;
    }

    /// The committed records of a topic's first partition.
    async fn read(&self, topic: &str) -> Vec<(Timestamp, Record)> {
        let mut found = Vec::new();
        let mut from = StartPosition::Earliest;
        loop {
            let fetched = fetch(self, topic, 0, from).await.expect("a read");
            found.extend(
                fetched.records().map(|stored| stored.expect("sound")).map(|stored| (stored.timestamp, stored.record)),
            );
            if fetched.next_offset >= fetched.last_stable_offset {
                return found;
            }
            from = StartPosition::Offset(fetched.next_offset);
        }
    }

    async fn rows(&self) -> Vec<String> {
        rows(self).await
    }

    /// The entries of a query, written like rows.
    async fn query(&self, query: StateQuery) -> (Vec<String>, bool) {
        long_wait().until("the state is restored", async || !info(self).await.tasks.is_empty()).await;
        let (entries, has_more) = self.processors.processor_state(&me(), &called(P), query).await.expect("an answer");
        let entries = entries.into_iter().map(|entry| {
            let window = entry.window.expect("a window");
            let value = entry.value.expect("a value");
            format!("{}[{},{})={}", entry.key, window.start.0, window.end.0, String::from_utf8_lossy(&value))
        });
        (entries.collect(), has_more)
    }

    async fn state(&self) -> Vec<String> {
        self.query(StateQuery { limit: 1_000, ..StateQuery::default() }).await.0
    }

    /// The sum of a count over all tasks.
    async fn total(&self, count: impl Fn(&ProcessorTask) -> u64) -> u64 {
        info(self).await.tasks.iter().map(count).sum()
    }

    async fn reset(&self, start: StartPosition, dry_run: bool) -> Result<ResetOutcome, ProcessorError> {
        self.processors.reset_processor(&me(), &called(P), ProcessorReset { start, dry_run }).await
    }

    /// Aborts the open transactions, as an operator can. Returns how many it aborted.
    async fn abort_transactions(&self) -> usize {
        let mut aborted = 0;
        for open in self.transactions(&me(), None, 100).await.map(|open| open.transactions).unwrap_or_default() {
            aborted +=
                usize::from(self.end_transaction(&me(), open.transaction, TransactionOutcome::Abort).await.is_ok());
        }
        aborted
    }

    /// Waits until the sink has rows that are not committed.
    async fn until_uncommitted_rows(&self) {
        long_wait().until("a row is stored", async || self.has_uncommitted_rows()).await;
    }

    fn has_uncommitted_rows(&self) -> bool {
        let sink = self.describe_topic(&me(), &name("out")).expect("there").partitions.remove(0);
        sink.last_stable_offset < sink.high_watermark
    }

    fn has_topic(&self, topic: &str) -> bool {
        self.describe_topic(&me(), &name(topic)).is_ok()
    }
}

async fn rows(engine: &Node) -> Vec<String> {
    let rows = out(engine, "out", 0).await.into_iter().map(|value| {
        let row: Value = serde_json::from_str(&value).expect("JSON");
        format!(
            "{}[{},{})={}",
            row["key"].as_str().expect("a key"),
            row["window_start"],
            row["window_end"],
            row["value"]
        )
    });
    rows.collect()
}

async fn has_caught_up(engine: &Node) -> bool {
    let info = info(engine).await;
    assert_eq!(info.state, ProcessorState::Running);
    !info.tasks.is_empty() && info.tasks.iter().all(|task| task.lag == 0)
}

/// A wait for work that needs the cores, and may take long on a busy machine.
fn long_wait() -> Wait {
    let pace = Pace::Slowing { first: Duration::from_millis(1), divisor: 50, max: Duration::from_secs(5) };
    Wait::within(Duration::from_secs(240) * soak()).at(pace)
}

/// The factor by which `LEVADA_SOAK` lengthens the random and the large tests.
fn soak() -> u32 {
    levada_soak::soak() as u32
}

fn count() -> OperatorSpec {
    windowed(TUMBLING, 0, EmitSpec::Changes)
}

fn final_count() -> OperatorSpec {
    windowed(TUMBLING, 0, EmitSpec::Final)
}

fn windowed(shape: WindowShape, grace_ms: u64, emit: EmitSpec) -> OperatorSpec {
    OperatorSpec {
        group_by: None,
        window: Some(WindowSpec { shape, grace_ms, offset_ms: 0 }),
        kind: OperatorKind::Count,
        emit,
        idle_ms: None,
        shared_time: false,
        has_default_grace: false,
        state_bytes_max: None,
        late: None,
        sink_key: SinkKey::Window,
    }
}

/// Groups by the key in the value, so that several partitions are repartitioned.
fn by_pointer(operator: OperatorSpec) -> OperatorSpec {
    OperatorSpec { group_by: Some(KeyPointers::One("/k".to_owned())), ..operator }
}

fn by_module(module: &str, operator: OperatorSpec) -> OperatorSpec {
    OperatorSpec { kind: OperatorKind::Module { module: of(module), config: "{}".to_owned() }, ..operator }
}

fn aggregating(operator: OperatorSpec) -> ProcessorSpec {
    ProcessorSpec { operator: Some(operator), ..spec(vec![]) }
}

/// A record that has its key and its time also in its value.
fn event(key: &str, time: i64) -> ProduceRecord {
    ProduceRecord { timestamp: Some(Timestamp(time)), ..record(key, &format!(r#"{{"k":"{key}","t":{time}}}"#)) }
}

fn records(text: &str) -> Vec<ProduceRecord> {
    let pairs = text.split(' ').map(|record| record.split_once('@').expect("key@time"));
    pairs.map(|(key, time)| event(key, time.parse().expect("a time"))).collect()
}

fn in_partition(partition: u32, records: impl IntoIterator<Item = ProduceRecord>) -> Vec<ProduceRecord> {
    records.into_iter().map(|record| ProduceRecord { partition: Some(p(partition)), ..record }).collect()
}

/// A key that the built-in partitioner sends to this one of so many partitions.
fn key_of_partition(partition: u32, count: u32) -> String {
    let mut keys = (0..).map(|n| format!("k{n}"));
    keys.find(|key| (levada_extension::murmur2(key.as_bytes()) & 0x7fff_ffff) % count == partition).expect("one")
}

fn state_files(disk: &SimStorage) -> Vec<String> {
    disk.paths().into_iter().filter(|path| path.contains("data/state/") && path.ends_with(".redb")).collect()
}

fn header<'a>(record: &'a Record, name: &str) -> &'a str {
    let header = record.headers.iter().find(|header| header.name == name).expect("the header");
    str::from_utf8(header.value.as_deref().expect("a value")).expect("text")
}
