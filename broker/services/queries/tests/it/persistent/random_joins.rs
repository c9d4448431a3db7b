//! Random joins against nested loops, with kills, aborted transactions, eviction, and the loss of a node.

use std::collections::BTreeMap;

use levada_engine::{Idempotence, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_harness::{me, name, offsets, p, produce, request, simulate};
use levada_history::Dice;
use levada_model::TransactionalId;
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use super::{Written, crash, current, results, run_for, seeds, total};
use crate::support::{Cluster, Node, record_at, set_streams_memory};

const KEYS: usize = 12;
const WAVES: usize = 4;
const WAVE_MS: usize = 1_000;
const WAVE_RECORDS: usize = 20;
/// The bounds of a stream-stream join.
const WITHIN_MS: (i64, i64) = (150, 400);
/// With this memory limit and padding, a part of the state is evicted.
const MEMORY_BYTES: u64 = 32 << 10;
const PAD_BYTES: usize = 1_500;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Shape {
    StreamTable,
    Streams,
    Tables,
    ForeignKey,
}

/// A record of a side. `id` is unique, and none for a tombstone.
#[derive(Clone, Debug)]
struct Event {
    key: usize,
    /// The join key of a stream, and the foreign key.
    refers: Option<usize>,
    id: Option<usize>,
    time: i64,
}

/// The ids of a joined row.
type Joined = (Option<usize>, Option<usize>);

struct Run {
    shape: Shape,
    kind: &'static str,
    dice: Dice,
    sides: [Vec<Event>; 2],
}

impl Run {
    fn is_table(&self, side: usize) -> bool {
        self.shape != Shape::Streams && (side == 1 || self.shape != Shape::StreamTable)
    }

    fn statements(&self) -> String {
        let [left, right] = [(0, "l", 3), (1, "r", 2)].map(|(side, name, partitions)| {
            let (kind, key) = if self.is_table(side) { ("TABLE", "PRIMARY KEY") } else { ("STREAM", "KEY") };
            format!("CREATE {kind} {name} (k INT {key}, refers INT, id INT, pad STRING) WITH (PARTITIONS={partitions})")
        });
        let (result, key, on) = match self.shape {
            Shape::StreamTable => ("STREAM", "", "ON l.refers = r.k".to_owned()),
            Shape::Streams => (
                "STREAM",
                "",
                format!(
                    "WITHIN ({} MILLISECONDS, {} MILLISECONDS) GRACE PERIOD 1 MINUTE ON l.refers = r.refers",
                    WITHIN_MS.0, WITHIN_MS.1
                ),
            ),
            Shape::Tables => (
                "TABLE",
                if self.kind == "FULL" { "COALESCE(l.k, r.k) AS k, " } else { "l.k, " },
                "ON l.k = r.k".to_owned(),
            ),
            Shape::ForeignKey => ("TABLE", "l.k, ", "ON l.refers = r.k".to_owned()),
        };
        let columns = "l.id AS a, r.id AS b, LEN(CONCAT(l.pad, r.pad)) AS bytes";
        let kind = self.kind;
        format!("{left}; {right}; CREATE {result} out AS SELECT {key}{columns} FROM l {kind} JOIN r {on}")
    }

    /// The next records of a side. Those of a stream are not in order. A table begins with a row for all keys but two.
    fn wave(&mut self, wave: usize, side: usize) -> Vec<ProduceRecord> {
        let is_table = self.is_table(side);
        let dice = &mut self.dice;
        let mut times: Vec<_> = (0..WAVE_RECORDS).map(|_| (wave * WAVE_MS + dice.below(WAVE_MS)) as i64).collect();
        if is_table {
            times.sort_unstable();
        }
        let events: Vec<_> = times
            .into_iter()
            .enumerate()
            .map(|(index, time)| {
                let is_first = wave == 0 && index < KEYS - 2;
                let key = side + if is_first { index } else { dice.below(KEYS - 2) };
                let id = (is_first || !dice.falls(15)).then_some(wave * WAVE_RECORDS + index);
                Event { key, refers: (!dice.falls(10)).then(|| dice.below(KEYS)), id, time }
            })
            .collect();
        let records = events.iter().map(|event| {
            // Any partitioner, as long as a table's key stays in its partition.
            let partition = if is_table { event.key % 2 } else { dice.below(2) };
            ProduceRecord { partition: Some(p(partition as u32)), ..event.record() }
        });
        let records = records.collect();
        self.sides[side].extend(events);
        records
    }

    /// Stores a wave of the right side, then one of the left. Some come after an aborted transaction.
    async fn write_wave(&mut self, node: &Node, wave: usize) {
        for (side, topic) in [(1, "r"), (0, "l")] {
            if self.dice.falls(50) {
                let time = (wave * WAVE_MS) as i64;
                abort(
                    node,
                    topic,
                    (0..KEYS).map(|key| Event { key, refers: Some(key), id: Some(999), time }.record()).collect(),
                )
                .await;
            }
            offsets(&produce(node, topic, self.wave(wave, side)).await);
        }
    }

    async fn check(&self, node: &Node) {
        if self.shape == Shape::Streams {
            // Late enough to close all earlier records, in each task.
            let ends = (0..KEYS).map(|key| Event { key, refers: Some(key), id: Some(999), time: 999_999 }.record());
            offsets(&produce(node, "l", ends.collect()).await);
        }
        let records = results(node, "out").await;
        let mut found: Vec<_> = match self.is_table(0) {
            true => current(&records).values().map(joined).collect(),
            false => records.iter().flat_map(|record: &Written| &record.value).map(joined).collect(),
        };
        let mut wanted = self.nested_loops();
        found.sort_unstable();
        wanted.sort_unstable();
        assert!(wanted.iter().any(|(left, right)| left.is_some() && right.is_some()));
        assert_eq!(found, wanted, "{:?} {}", self.shape, self.kind);
    }

    fn nested_loops(&self) -> Vec<Joined> {
        let [left, right] = [0, 1].map(|side| {
            let last: BTreeMap<_, _> = self.sides[side].iter().map(|event| (event.key, event)).collect();
            let is_current = self.is_table(0);
            let rows =
                if is_current { last.into_values().collect() } else { self.sides[side].iter().collect::<Vec<_>>() };
            rows.into_iter().filter(|event| event.id.is_some()).collect::<Vec<_>>()
        });
        let mut rows = Vec::new();
        for l in &left {
            rows.extend(right.iter().filter(|r| self.matches(l, r)).map(|r| (l.id, r.id)));
            if matches!(self.kind, "LEFT" | "FULL") && !right.iter().any(|r| self.matches(l, r)) {
                rows.push((l.id, None));
            }
        }
        let unmatched =
            right.iter().filter(|r| matches!(self.kind, "RIGHT" | "FULL") && !left.iter().any(|l| self.matches(l, r)));
        rows.extend(unmatched.map(|r| (None, r.id)));
        rows
    }

    fn matches(&self, l: &Event, r: &Event) -> bool {
        match self.shape {
            Shape::Tables => l.key == r.key,
            Shape::ForeignKey => l.refers == Some(r.key),
            Shape::Streams => {
                l.refers.is_some() && l.refers == r.refers && (-WITHIN_MS.0..=WITHIN_MS.1).contains(&(r.time - l.time))
            }
            Shape::StreamTable => {
                let mut versions = self.sides[1].iter().filter(|row| Some(row.key) == l.refers);
                let valid = versions.clone().rfind(|row| row.time <= l.time).or_else(|| versions.next());
                valid.is_some_and(|row| row.id == r.id)
            }
        }
    }
}

impl Event {
    fn record(&self) -> ProduceRecord {
        let value =
            self.id.map(|id| json!({ "refers": self.refers, "id": id, "pad": "x".repeat(PAD_BYTES) }).to_string());
        record_at(&self.key.to_string(), &value.unwrap_or_default(), self.time)
    }
}

fn joined(row: &Value) -> Joined {
    (row["a"].as_u64().map(|id| id as usize), row["b"].as_u64().map(|id| id as usize))
}

async fn abort(node: &Node, topic: &str, records: Vec<ProduceRecord>) {
    let id = TransactionalId::new("aborts").unwrap();
    let who = me();
    let producer = node.init_transactional_producer(&who, &id, 60_000).await.unwrap();
    let transaction = node.begin_transaction(&who, producer.id, producer.epoch).await.unwrap();
    let once = Idempotence::Transaction { transaction, sequence: None };
    node.produce(&who, &name(topic), ProduceRequest { once, ..request(records) }).await.unwrap();
    node.end_transaction(&who, transaction, TransactionOutcome::Abort).await.unwrap();
}

fn check_with_kills(shape: Shape, kinds: &[&'static str]) {
    let mut evicted_bytes = 0;
    for (seed, kind) in seeds(kinds.len() as u64).zip(kinds.iter().cycle()) {
        evicted_bytes += simulate(seed, async {
            set_streams_memory(MEMORY_BYTES);
            let cluster = Cluster::start(1).await;
            let mut run = Run { shape, kind, dice: Dice::new(seed), sides: Default::default() };
            let mut node = cluster.node(1);
            node.sql(&run.statements()).await;
            for wave in 0..WAVES {
                run.write_wave(&node, wave).await;
                run_for(*run.dice.pick(&[0, 0, 100, 1_000, 2_500]), run.dice.below(10)).await;
                if run.dice.falls(60) {
                    node = crash(&cluster).await;
                }
            }
            results(&node, "out").await;
            let evicted_bytes = total(&node, "out", |task| task.evicted_bytes).await;
            run.check(&node).await;
            evicted_bytes
        });
    }
    assert!(evicted_bytes > 0);
}

#[test]
fn stream_table_joins_equal_nested_loops() {
    check_with_kills(Shape::StreamTable, &["LEFT", "INNER"]);
}

#[test]
fn stream_stream_joins_equal_nested_loops() {
    check_with_kills(Shape::Streams, &["FULL", "INNER", "LEFT", "RIGHT"]);
}

#[test]
fn table_table_joins_equal_nested_loops() {
    check_with_kills(Shape::Tables, &["FULL", "INNER", "LEFT"]);
}

#[test]
fn foreign_key_joins_equal_nested_loops() {
    check_with_kills(Shape::ForeignKey, &["LEFT", "INNER"]);
}

#[test]
fn a_join_continues_exactly_once_after_the_node_of_its_repartition_task_is_lost() {
    for (seed, (shape, kind)) in
        seeds(quick_or_full(1, 2)).zip([(Shape::StreamTable, "LEFT"), (Shape::Streams, "FULL")].into_iter().cycle())
    {
        simulate(seed, async {
            let cluster = Cluster::start(3).await;
            let mut run = Run { shape, kind, dice: Dice::new(seed), sides: Default::default() };
            cluster.node(1).sql(&run.statements()).await;
            cluster.in_sync().await;
            let lost = cluster.leader("l", 0).await;
            let node = cluster.node(cluster.other_than(&[lost]));
            run.write_wave(&node, 0).await;
            results(&node, "out").await;
            run.write_wave(&node, 1).await;
            run_for(run.dice.below(120), run.dice.below(10)).await;
            cluster.kill(lost);
            results(&node, "out").await;
            run.write_wave(&node, 2).await;
            cluster.restart(lost).await;
            cluster.in_sync().await;
            run.write_wave(&node, 3).await;
            run.check(&node).await;
        });
    }
}
