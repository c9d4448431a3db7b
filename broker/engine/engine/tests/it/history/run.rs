//! One run: a load on an engine that restarts several times, and the check of its history.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::Engine;
use levada_harness::{create, name, p, produce, to};
use levada_history::{Dice, Event, Partition, Setting, View, Violation, Workload};
use levada_log::{CrashPlan, PlantedFaults};
use levada_model::{GroupName, Offset};
use serde_json::json;
use tokio::task::{JoinSet, yield_now};
use tokio::time::Instant;

use super::client::Client;
use super::node::{End, Node};

const PRODUCERS: u32 = 6;
/// Some transactions hang until this time-out. Sometimes others reach it, too.
const TIMEOUT_MS: u64 = 300;
/// Restarts of the engine in a run.
const ENDS: u64 = 6;
/// Transactions between two restarts.
const PACE: u64 = 30;
/// Offsets of the topic that groups read.
const SOURCE_END: u64 = 4_000;

/// How the engine of a run may end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ends {
    /// Power cuts, too: all topics are synced.
    Any,
    /// One of the topics is in the page cache only.
    NoPowerCuts,
}

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) seed: u64,
    pub(crate) ends: Ends,
    pub(crate) faults: PlantedFaults,
    /// The time-out of the run; only a bug reaches it.
    pub(crate) patience: Duration,
}

impl Run {
    /// Asserts that the history has no violation.
    pub(crate) async fn holds(self) {
        let found = self.violations().await;
        let shown: String = found.iter().take(5).map(|violation| format!("\n{violation}")).collect();
        assert!(found.is_empty(), "seed {}, {:?}: {} violations{shown}", self.seed, self.ends, found.len());
    }

    /// The violations in the history.
    pub(crate) async fn violations(self) -> Vec<Violation> {
        let load = self.load().await;
        self.run(&load).await;
        load.history().check()
    }

    /// A load that has not begun, on an engine of its own.
    pub(crate) async fn load(self) -> Arc<Workload<Client<Node>>> {
        let node = Node::start(self.faults);
        let setting = self.prepare(&node.engine().await).await;
        Client::load(node, setting)
    }

    /// Runs the load to its end, while time passes.
    pub(crate) async fn run(self, load: &Arc<Workload<Client<Node>>>) {
        let is_over = tokio::select! {
            biased;
            () = self.work(load) => true,
            () = time_passes(load, self.patience) => false,
        };
        if !is_over {
            load.history().note(Event::Unexpected("the load does not come to an end".to_owned()));
            tokio::select! { biased; () = load.read_to_end() => (), () = time_passes(load, self.patience) => () };
        }
    }

    /// Runs the load through all restarts of the engine, then stops it.
    async fn work(self, load: &Arc<Workload<Client<Node>>>) {
        let tasks = self.tasks(load);
        let mut dice = Dice::new(self.seed);
        for end in 1..=ENDS {
            while load.ended().0 + load.ended().1 < end * PACE {
                yield_now().await;
            }
            let how = self.end(end, &mut dice);
            load.broker().engines.restart(how, load.history()).await;
        }
        load.stop();
        tasks.join_all().await;
        load.settle(PRODUCERS).await;
        let (committed, aborted) = load.ended();
        assert!(committed > PACE && aborted > 5, "it was about something: {committed} and {aborted}");
    }

    fn end(self, number: u64, dice: &mut Dice) -> End {
        match dice.below(10) {
            0 => End::Close,
            1..4 => End::Kill,
            _ if self.ends == Ends::NoPowerCuts => End::Kill,
            4 => End::PowerCut(CrashPlan::all_lost()),
            _ => End::PowerCut(CrashPlan::seeded(self.seed * ENDS + number, 512)),
        }
    }

    async fn prepare(self, engine: &Engine) -> Setting {
        let durability = if self.ends == Ends::Any { "fsync" } else { "page-cache" };
        let small = ("segment.bytes", json!(4_096));
        create(engine, "a", 2, std::slice::from_ref(&small)).await;
        create(engine, "b", 2, &[small, ("durability", json!(durability))]).await;
        create(engine, "source", 1, &[]).await;
        produce(engine, "source", (0..SOURCE_END).map(|_| to(0, "x")).collect()).await;
        Setting {
            partitions: vec![partition_of("a", 0), partition_of("a", 1), partition_of("b", 0), partition_of("b", 1)],
            groups: ["g", "h"].map(|group| GroupName::new(group).expect("a name")).to_vec(),
            source: partition_of("source", 0),
            source_end: Offset(SOURCE_END),
            timeout_ms: TIMEOUT_MS,
        }
    }

    fn tasks(self, load: &Arc<Workload<Client<Node>>>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for producer in 0..PRODUCERS {
            let load = load.clone();
            tasks.spawn(async move { load.produce(producer, (self.seed << 8) + u64::from(producer)).await });
        }
        for number in 0..2 {
            let load = load.clone();
            tasks.spawn(async move { load.execute((self.seed << 8) + 100 + number).await });
        }
        for partition in load.setting().partitions.clone() {
            for view in [View::Committed, View::Uncommitted] {
                let load = load.clone();
                let partition = partition.clone();
                tasks.spawn(async move { load.read(view, &partition, self.seed).await });
            }
        }
        tasks
    }
}

pub(crate) fn partition_of(topic: &str, index: u32) -> Partition {
    Partition { topic: name(topic), index: p(index) }
}

/// Advances the engine's clock for this duration.
async fn time_passes(load: &Workload<Client<Node>>, duration: Duration) {
    let begun = Instant::now();
    while begun.elapsed() < duration {
        load.broker().engines.keep_time();
        yield_now().await;
    }
}
