//! Several engines on one thread: the same seed gives the same run, with power cuts and everything that clients see.
//!
//! More seeds: `LEVADA_SIMULATION_SEEDS=1000`.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{CommitWhat, CreateTopic, Engine, GroupError, GroupFetch};
use levada_harness::{LONG, me, name, request, to, values};
use levada_history::Workload;
use levada_log::PlantedFaults;
use levada_soak::quick_or_full;
use levada_threads::Simulation;
use tokio::runtime::Builder;
use tokio::time::{Instant, advance};

use crate::groups::{group, joining};
use crate::history::client::Client;
use crate::history::node::Node;
use crate::history::run::{Ends, Run};

/// How far time moves when each task has run once.
const STEP: Duration = Duration::from_micros(100);

#[test]
fn a_seed_replays_the_run_of_several_engines() {
    let seeds = std::env::var("LEVADA_SIMULATION_SEEDS").map_or(1, |seeds| seeds.parse().expect("a number of seeds"));
    for seed in 0..seeds {
        let first = trace(seed);
        let second = trace(seed);
        let differs = first.iter().zip(&second).position(|(first, second)| first != second);
        if let Some(line) = differs {
            let around = line.saturating_sub(3)..(line + 2).min(first.len()).min(second.len());
            panic!("seed {seed} differs at line {line}:\n{:#?}\n{:#?}", &first[around.clone()], &second[around]);
        }
        assert_eq!(first.len(), second.len(), "seed {seed}");
    }
}

/// What the clients of the engines see, and what is left in the end.
fn trace(seed: u64) -> Vec<String> {
    let _simulation = Simulation::begin(seed);
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    runtime.block_on(async {
        let begun = Instant::now();
        tokio::spawn(async {
            loop {
                advance(STEP).await;
            }
        });
        let mut trace = join_all((0..quick_or_full(2, 3)).map(|number| node(3 * seed + number))).await.concat();
        trace.push(format!("{:?}", begun.elapsed()));
        trace
    })
}

async fn node(seed: u64) -> Vec<String> {
    let run = Run { seed, ends: Ends::Any, faults: PlantedFaults::default(), patience: LONG * 4 };
    let load = run.load().await;
    let member = tokio::spawn(consume(load.clone()));
    run.run(&load).await;
    let consumed = member.await.expect("no panic");
    let violations = load.history().check();
    assert!(violations.is_empty(), "seed {seed}: {}", violations[0]);
    let engine = load.broker().engines.engine().await;
    engine.close().await.expect("the disk works");
    let mut trace: Vec<_> = load.history().events().iter().map(|event| format!("{event:?}")).collect();
    trace.extend(consumed);
    trace.push(format!("{:?} {:?}", engine.cluster_id(), engine.stats()));
    trace
}

/// A member of a group that joins again after each failure. Now and then it creates a topic.
async fn consume(load: Arc<Workload<Client<Node>>>) -> Vec<String> {
    let mut trace = Vec::new();
    while !load.is_stopped() {
        let engine = load.broker().engines.engine().await;
        if let Err(error) = consume_until_failure(&load, &engine, &mut trace).await {
            trace.push(error.to_string());
            tokio::task::yield_now().await;
        }
        let topic = name(&format!("t{}", trace.len()));
        let new = CreateTopic { name: topic.clone(), partitions: 2, config: Default::default() };
        trace.push(format!("{:?}", engine.create_topic(&me(), new).await));
        trace.push(format!("{:?}", engine.produce(&me(), &topic, request(vec![to(0, "x"), to(1, "y")])).await));
    }
    trace
}

async fn consume_until_failure(
    load: &Workload<Client<Node>>,
    engine: &Engine,
    trace: &mut Vec<String>,
) -> Result<(), GroupError> {
    let member = engine.join_group(&me(), &group("members"), joining(&["a"])).await?;
    trace.push(format!("{member:?}"));
    let mut cursor = None;
    for _ in 0..20 {
        if load.is_stopped() {
            break;
        }
        let fetch = GroupFetch { cursor, max_records: 50, max_bytes: 1 << 20, wait: Duration::from_millis(5) };
        let fetched = engine.fetch_group(&me(), &group("members"), &member.member_id, fetch).await?;
        trace.extend(fetched.parts.iter().map(|part| format!("{:?}", values(&part.fetched))));
        let commit = CommitWhat::Cursor(fetched.cursor.clone());
        engine.commit_member(&me(), &group("members"), &member.member_id, commit).await?;
        cursor = Some(fetched.cursor);
    }
    engine.leave_group(&me(), &group("members"), &member.member_id).await
}

/// Crates whose code runs in a simulation.
const SIMULATED: [&str; 18] = [
    "base/extension",
    "base/threads",
    "cluster/membership",
    "cluster/partition",
    "cluster/peers",
    "cluster/raft",
    "cluster/replicas",
    "engine/access-control",
    "engine/coordinator",
    "engine/engine",
    "engine/engine-errors",
    "engine/module-registry",
    "engine/node-context",
    "engine/reads",
    "engine/running-coordinators",
    "engine/topic-catalog",
    "services/processors",
    "storage/log",
];
/// The seam itself, and tests of an engine.
const SEAM: [&str; 8] = [
    "cluster/partition/src/hang.rs",
    "cluster/partition/src/log_threads.rs",
    "base/threads/src/simulation.rs",
    "base/threads/src/task_usage.rs",
    "base/threads/src/blocking.rs",
    "base/threads/src/scheduler.rs",
    "engine/engine/src/tests/follow.rs",
    "engine/engine/src/tests/shards.rs",
];
/// What makes a run differ from the one before.
const FORBIDDEN: [&str; 8] = [
    "block_in_place",
    "new_v4",
    "spawn_blocking",
    "std::time::Instant",
    "SystemTime",
    "thread::Builder",
    "thread::scope",
    "thread::spawn",
];

#[test]
fn only_the_seam_starts_threads_reads_clocks_and_draws_random_numbers() {
    let broker = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the folder of the layers");
    let mut found = Vec::new();
    for folder in SIMULATED {
        check(&broker.join(folder).join("src"), broker, &mut found);
    }
    assert!(found.is_empty(), "use the functions of levada_threads and tokio's time instead:\n{}", found.join("\n"));
}

/// Adds the forbidden lines of all files in a folder.
fn check(folder: &Path, broker: &Path, found: &mut Vec<String>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            check(&path, broker, found);
            continue;
        }
        let name = path.strip_prefix(broker).expect("a file within").to_string_lossy().replace('\\', "/");
        let text = fs::read_to_string(&path).expect("a source file");
        let code = text.split("#[cfg(test)]\nmod tests").next().expect("a first part");
        let mut lines = (1..).zip(code.lines()).peekable();
        while let Some((number, line)) = lines.next() {
            let imports_instant = line.starts_with("use std::time::") && line.contains("Instant");
            let is_forbidden = imports_instant || FORBIDDEN.iter().any(|word| line.contains(word));
            // Without `biased` it draws a random number.
            let is_random =
                line.ends_with("select! {") && lines.peek().is_some_and(|(_, next)| next.trim() != "biased;");
            if is_random || (is_forbidden && !SEAM.contains(&name.as_str())) {
                found.push(format!("{name}:{number}: {}", line.trim()));
            }
        }
    }
}
