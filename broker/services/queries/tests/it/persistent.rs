//! Persistent queries while they run: what they write, also after kills and with writers that lag.

mod aggregates;
mod bad_data;
mod event_time;
mod examples;
mod history;
mod joins;
mod large_groups;
mod materialized;
mod mixed;
mod modules;
mod omissions;
mod random_joins;
mod rebuilds;
mod relations;
mod state_files;
mod times;
mod warnings;

use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::ProcessorTask;
use levada_engine::StartPosition;
use levada_harness::processors::called;
use levada_harness::{eventually, fetch, me, name, pass};
use levada_model::Offset;
use levada_processors::ProcessorInfo;
use levada_soak::seeds;
use serde_json::Value;

pub(crate) use self::materialized::consumed_rows;
pub(crate) use self::relations::QUERIES as RELATION_QUERIES;
use crate::support::{Cluster, Node};

/// A committed record of a topic.
#[derive(Clone, Debug, PartialEq)]
struct Written {
    partition: u32,
    key: Option<Vec<u8>>,
    /// None for a tombstone. One that is not JSON is a string.
    value: Option<Value>,
    time: i64,
}

impl Written {
    fn key_text(&self) -> String {
        self.key.as_deref().map_or("-".into(), String::from_utf8_lossy).into_owned()
    }
}

/// What a topic has now, by partition.
async fn stored(node: &Node, topic: &str) -> Vec<Written> {
    let mut all = Vec::new();
    for partition in (0..).take(node.describe_topic(&me(), &name(topic)).expect("it exists").partitions.len()) {
        let mut next = Offset(0);
        loop {
            let fetched = fetch(node, topic, partition, StartPosition::Offset(next)).await.expect("a read");
            if std::mem::replace(&mut next, fetched.next_offset) == fetched.next_offset {
                break;
            }
            all.extend(fetched.records().map(|stored| stored.expect("it is sound")).map(|stored| Written {
                partition,
                key: stored.record.key.map(Vec::from),
                value: stored.record.value.map(|value| {
                    serde_json::from_slice(&value).unwrap_or_else(|_| String::from_utf8_lossy(&value).into())
                }),
                time: stored.timestamp.0,
            }));
        }
    }
    all
}

/// What a topic has after the wait for its writers.
async fn results(node: &Node, topic: &str) -> Vec<Written> {
    node.processors.wait_for_writers(&[name(topic)], Duration::from_secs(120)).await.expect("the writers catch up");
    stored(node, topic).await
}

/// The last row of each key.
fn current(records: &[Written]) -> BTreeMap<String, Value> {
    let last: BTreeMap<_, _> = records.iter().map(|record| (record.key_text(), record.value.clone())).collect();
    last.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// A column of each row, with null for a tombstone.
fn column(records: &[Written], name: &str) -> Value {
    records.iter().map(|record| record.value.as_ref().map_or(Value::Null, |row| row[name].clone())).collect()
}

async fn info(node: &Node, name: &str) -> ProcessorInfo {
    node.processors.processor(&me(), &called(name)).await.expect("it exists")
}

/// The sum of a count over all tasks of a processor.
async fn total(node: &Node, name: &str, count: fn(&ProcessorTask) -> u64) -> u64 {
    info(node, name).await.tasks.iter().map(count).sum()
}

/// Waits until a processor has no lag, and holds no time back.
async fn at_rest(node: &Node, name: &str) {
    eventually("the processor has no lag", async || {
        let tasks = info(node, name).await.tasks;
        !tasks.is_empty() && tasks.iter().all(|task| task.lag == 0)
    })
    .await;
}

/// Lets some time pass, and then the tasks take some steps, so that a kill finds them in the middle of their work.
async fn run_for(ms: usize, steps: usize) {
    pass(Duration::from_millis(ms as u64)).await;
    for _ in 0..steps {
        tokio::task::yield_now().await;
    }
}

/// Cuts the power of a single node, and starts it again.
async fn crash(cluster: &Cluster) -> Node {
    cluster.power_cut(1);
    cluster.restart(1).await;
    cluster.node(1)
}
