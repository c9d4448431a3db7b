//! Repeated kill -9 of the broker during transactions. `levada_history` checks all requests and responses.

mod http_broker;

use std::collections::HashMap;
use std::sync::Arc;

use levada_client::{AcksWord, Client, NewRecord};
use levada_harness::patiently;
use levada_history::{Dice, Event, Partition, Read, Refusal, Setting, View, Workload};
use levada_model::{GroupName, Offset, PartitionIndex, TopicName};
use levada_soak::{quick_or_full, soak};
use tempfile::TempDir;
use tokio::task::JoinSet;

pub(crate) use self::http_broker::HttpBroker;
use crate::program::{PATIENCE, ReservedPort, Server, seed};

const PRODUCERS: u32 = 6;
/// Least number of transactions between two kills.
const PACE: u64 = 15;
const TOPICS: [(&str, &str); 2] = [("synced", "fsync"), ("cached", "page-cache")];
const PARTITIONS: u32 = 2;
/// The time-out of transactions. Some are left open on purpose.
const TIMEOUT_MS: u64 = 500;
/// Offsets of the topic that groups read.
const SOURCE_END: u64 = 2_000;
/// Maintenance runs often, so that each round has new segments, checkpoints and producer snapshots.
const FLAGS: &[&str] = &["--maintenance-interval-ms", "20"];
const VIEWS: [View; 2] = [View::Committed, View::Uncommitted];

fn partition(topic: &str, index: u32) -> Partition {
    Partition { topic: TopicName::new(topic).expect("a name"), index: PartitionIndex(index) }
}

pub(crate) async fn prepare(server: &Server) -> Setting {
    for (topic, durability) in TOPICS {
        let create = ["topic", "create", topic, "--partitions", "2", "--config", "segment.bytes=8192"];
        server.levada(&[&create[..], &["--config", &format!("durability={durability}")]].concat()).ok();
    }
    server.levada(&["topic", "create", "source", "--partitions", "1"]).ok();
    let client = Client::new(&server.url).expect("a valid address");
    let records: Vec<_> = (0..SOURCE_END).map(|_| NewRecord::text("x")).collect();
    client.produce("source", &records, AcksWord::All).await.expect("stored");
    let partitions = TOPICS.iter().flat_map(|(topic, _)| (0..PARTITIONS).map(|index| partition(topic, index)));
    Setting {
        partitions: partitions.collect(),
        groups: ["g", "h"].map(|group| GroupName::new(group).expect("a name")).to_vec(),
        source: partition("source", 0),
        source_end: Offset(SOURCE_END),
        timeout_ms: TIMEOUT_MS,
    }
}

/// Reads a topic with cursors during all kills. No record may be missing or repeated.
async fn follow(load: &Workload<HttpBroker>, topic: &str, view: View, is_over: impl Fn() -> bool) {
    let mut cursor = None::<String>;
    let mut next = HashMap::<u32, Offset>::new();
    while !is_over() {
        let asked = load.history().now();
        let page = match load.broker().page(topic, view, cursor.as_deref()).await {
            Ok(page) => page,
            Err(Refusal::Unknown | Refusal::Later) => continue,
            Err(error) => return load.history().note(Event::Unexpected(format!("{topic} by cursor: {error:?}"))),
        };
        cursor = Some(page.cursor);
        for index in 0..PARTITIONS {
            let of_it = page.records.iter().filter(|record| record.partition == index);
            let found = of_it.map(|record| Ok((Offset(record.offset), http_broker::value(record)?)));
            let records: Vec<_> = match found.collect::<Result<_, Refusal>>() {
                Ok(records) => records,
                Err(error) => return load.history().note(Event::Unexpected(format!("{topic}: {error:?}"))),
            };
            let Some((last, _)) = records.last() else { continue };
            // A cursor does not show its offsets. They were before all of these records, and are now after the last
            // one.
            let from = next.get(&index).copied().unwrap_or_default();
            let after = last.advance(1);
            next.insert(index, after);
            let partition = partition(topic, index);
            let read = Read { asked, view, partition, from, records, next: after, marks: None };
            load.history().note(Event::Read(read));
        }
    }
}

pub(crate) fn start(load: &Arc<Workload<HttpBroker>>, seed: u64) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for producer in 0..PRODUCERS {
        let load = Arc::clone(load);
        tasks.spawn(async move { load.produce(producer, (seed << 8) + u64::from(producer)).await });
    }
    for number in 0..2 {
        let load = Arc::clone(load);
        tasks.spawn(async move { load.execute((seed << 8) + 100 + number).await });
    }
    for view in VIEWS {
        for partition in load.setting().partitions.clone() {
            let load = Arc::clone(load);
            tasks.spawn(async move { load.read(view, &partition, seed).await });
        }
        for (topic, _) in TOPICS {
            let load = Arc::clone(load);
            tasks.spawn(async move { follow(&load, topic, view, || load.is_stopped()).await });
        }
    }
    tasks
}

/// Ends the workload, and checks its history.
pub(crate) async fn judge(load: &Workload<HttpBroker>, tasks: JoinSet<()>, seed: u64) {
    load.stop();
    let settled = async {
        tasks.join_all().await;
        load.settle(PRODUCERS).await;
    };
    tokio::time::timeout(PATIENCE, settled).await.unwrap_or_else(|_| panic!("seed {seed} does not come to an end"));
    let found = load.history().check();
    let shown: String = found.iter().take(5).map(|violation| format!("\n{violation}")).collect();
    assert!(found.is_empty(), "seed {seed}: {} violations{shown}", found.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_keep_all_guarantees_under_kill_9() {
    let seed = seed();
    let dir = TempDir::new().expect("a temporary directory");
    let port = ReservedPort::new();
    let mut server = Server::on_port(dir.path(), &port, FLAGS);
    let load = Arc::new(Workload::new(HttpBroker::new(1), prepare(&server).await));
    load.broker().up(&server.url);
    let tasks = start(&load, seed);
    let mut dice = Dice::new(seed);
    let mut enough = 0;
    for kill in 1..=quick_or_full(2, 5) * soak() {
        enough += PACE + dice.below(20) as u64;
        // Both outcomes must occur. On a slow disk most transactions time out, so the total is not enough.
        patiently(&format!("seed {seed} has enough transactions for kill {kill}"), async || {
            let (committed, aborted) = load.ended();
            committed + aborted >= enough && committed > kill * PACE / 2 && aborted > kill
        })
        .await;
        load.broker().down(&server.url);
        load.history().note(Event::Down("killed"));
        server.running.signal(rustix::process::Signal::KILL);
        drop(server);
        server = Server::on_port(dir.path(), &port, FLAGS);
        load.history().note(Event::Up);
        load.broker().up(&server.url);
    }
    judge(&load, tasks, seed).await;
    let (status, _) = server.terminate();
    assert!(status.success());
}
