//! Seeded runs: clients work at random nodes while faults occur. Then all heals, or all but one node, and the cluster
//! must get in sync and answer within a bound. The history's checks judge the transactions, `writers` the plain
//! records, `consumers` idempotency keys and a group, and `invariants` the logs of all replicas. `queues` has runs of
//! its own.
//!
//! A soak: `LEVADA_SOAK=2000`, from `LEVADA_FIRST_SEED` on. It runs all its seeds, and then names those that failed.

mod clients;
mod consumers;
mod deliveries;
mod faults;
mod invariants;
mod queues;
mod writers;

use std::panic::catch_unwind;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use levada_engine::{ClusterTiming, Engine, EngineOptions, StartPosition, Watermarks};
use levada_harness::{Cluster, Node, all, create, eventually, name, processors, produce, random_seed, simulate, to};
use levada_history::{Setting, View, Workload};
use levada_model::{GroupName, Offset};
use levada_processors::ProcessorSpec;
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::clients::RandomNodes;
use self::consumers::Consumers;
use self::faults::Faults;
pub(super) use self::invariants::Invariants;
use self::writers::{FSYNC, TOPICS, Writer};
use crate::history::client::Client;
use crate::history::run::partition_of;

/// The numbers of nodes and voters. The length is odd, so that each size also ends with a dead node.
const SIZES: [(u32, usize); 7] = [(3, 3), (5, 5), (3, 3), (4, 3), (3, 3), (5, 3), (3, 3)];
/// One in this many seeds runs twice.
const REPLAY_EVERY: u64 = 10;
const PRODUCERS: u32 = 2;
/// Offsets of the topic that groups read.
const SOURCE_END: u64 = 300;
/// After the healing, all requests must end within this time. It includes the deadline of a call that was lost before.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(90);

type Load = Workload<Client<RandomNodes>>;
/// The run of a seed. It returns what must be equal in a replay, and a summary as the last line.
type Run = fn(u64) -> LocalBoxFuture<'static, Vec<String>>;

#[test]
fn a_cluster_keeps_all_guarantees_under_faults_and_heals_and_a_seed_replays() {
    check_seeds(|seed| Box::pin(run(seed)));
}

fn check_seeds(run: Run) {
    let seeds = levada_soak::seeds(quick_or_full(1, 2));
    let failed: Vec<_> = seeds.clone().filter(|seed| !passes(*seed, run)).collect();
    assert!(failed.is_empty(), "of the seeds {seeds:?}, these failed: {failed:?}");
}

#[expect(clippy::print_stderr, reason = "the progress of a soak, and the seed of a panic")]
fn passes(seed: u64, run: Run) -> bool {
    let result = catch_unwind(|| {
        let trace = simulate(seed, run(seed));
        if seed.is_multiple_of(REPLAY_EVERY) {
            let replay = simulate(seed, run(seed));
            assert_eq!(trace.iter().zip(&replay).find(|(first, second)| first != second), None, "the replay differs");
        }
        trace.last().cloned().unwrap_or_default()
    });
    eprintln!("seed {seed}: {}", result.as_deref().unwrap_or("failed"));
    result.is_ok()
}

/// Returns all messages and all that clients saw, and a summary as the last line.
async fn run(seed: u64) -> Vec<String> {
    let (nodes, voters) = SIZES[seed as usize % SIZES.len()];
    let cluster = Arc::new(Cluster::start_with(nodes, move |_, options| configure(options, voters)).await);
    let load = Client::load(RandomNodes::new(&cluster), prepare(&cluster).await);
    let invariants = Invariants::default();
    tokio::select! {
        biased;
        broken = invariants.watch(&cluster) => panic!("{broken}"),
        () = work(&cluster, &load, &invariants, seed % 2 == 1) => {}
    }
    let violations = load.history().check();
    assert!(violations.is_empty(), "{} violations, the first: {}", violations.len(), violations[0]);
    let messages = cluster.trace();
    let events = load.history().events();
    let (committed, _) = load.ended();
    let summary = format!("{nodes} nodes, {} messages, {committed} commits, {}", messages.len(), invariants.summary());
    let messages = messages.iter().map(|message| format!("{message:?}"));
    messages.chain(events.iter().map(|event| format!("{event:?}"))).chain([summary]).collect()
}

/// Short times, so that a short run has deaths, elections, compactions and snapshots.
fn configure(options: &mut EngineOptions, voters: usize) {
    options.cluster.voters = voters;
    options.maintenance_interval = Duration::from_secs(3);
    options.cluster.kept_entries = 10;
    options.watermarks = Watermarks::default();
    options.cluster.timing = ClusterTiming {
        session_ms: 2_000,
        replica_lag_ms: 2_500,
        contact_ms: 1_000,
        preferred_leader_ms: 8_000,
        ..ClusterTiming::default()
    };
}

async fn prepare(cluster: &Cluster) -> Setting {
    let engine = cluster.node(1);
    create(&engine, "transactions", 2, &[("segment.bytes", json!(4_096))]).await;
    create(&engine, "source", 1, &[]).await;
    produce(&engine, "source", (0..SOURCE_END).map(|_| to(0, "x")).collect()).await;
    Setting {
        partitions: vec![partition_of("transactions", 0), partition_of("transactions", 1)],
        groups: vec![GroupName::new("g").expect("a name")],
        source: partition_of("source", 0),
        source_end: Offset(SOURCE_END),
        timeout_ms: 4_000,
    }
}

async fn work(cluster: &Arc<Cluster>, load: &Arc<Load>, invariants: &Invariants, leaves_one_dead: bool) {
    let mut writers = JoinSet::new();
    for topic in TOPICS {
        writers.spawn(Writer::create(cluster, topic).await.run(load.clone()));
    }
    start_copying(&cluster.node(1)).await;
    let mut consumers = Box::pin(Consumers::create(cluster).await.run(load));
    let clients = start_clients(load);
    tokio::select! {
        biased;
        () = &mut consumers => unreachable!("they run until the load is stopped"),
        () = Faults::new(cluster, invariants).strike_and_heal(leaves_one_dead) => {}
    }
    load.stop();
    let ended = async {
        consumers.await;
        clients.join_all().await;
        for writer in writers.join_all().await {
            writer.check_at_all_nodes().await;
        }
        let engine = cluster.node(cluster.other_than(&[]));
        let written = read_values(&engine, FSYNC).await;
        eventually("the processor has copied all", async || {
            read_values(&engine, "copies").await.len() >= written.len()
        })
        .await;
        assert_eq!(read_values(&engine, "copies").await, written, "each record is copied once");
        load.settle(PRODUCERS).await;
    };
    let is_over = timeout(ANSWER_TIME_MAX, ended).await.is_ok();
    assert!(is_over, "the healed cluster does not answer: {:?}", load.history().events().last());
    cluster.wait(&|| invariants.check_quiet(cluster)).await;
}

/// Starts a processor that copies the records of one writer exactly once.
async fn start_copying(engine: &Node) {
    create(engine, "copies", 1, &[]).await;
    let sources = vec![processors::from(FSYNC, StartPosition::Earliest)];
    let spec = ProcessorSpec { sources, sink: name("copies"), commit_interval_ms: 500, ..processors::spec(Vec::new()) };
    processors::put(engine, spec).await;
}

async fn read_values(engine: &Engine, topic: &str) -> Vec<String> {
    all(engine, topic, 0, 0).await.into_iter().map(|(_, value)| value.trim().to_owned()).collect()
}

fn start_clients(load: &Arc<Load>) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for producer in 0..PRODUCERS {
        let load = load.clone();
        tasks.spawn(async move { load.produce(producer, random_seed()).await });
    }
    for (partition, view) in load.setting().partitions.iter().zip([View::Committed, View::Uncommitted]) {
        let load = load.clone();
        let partition = partition.clone();
        tasks.spawn(async move { load.read(view, &partition, random_seed()).await });
    }
    let load = load.clone();
    tasks.spawn(async move { load.execute(random_seed()).await });
    tasks
}
