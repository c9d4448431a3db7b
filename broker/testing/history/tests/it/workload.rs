//! Load and checks together, against a correct broker and against brokers with a bug.

use std::collections::BTreeSet;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::thread;

use levada_harness::{Pace, Wait};
use levada_history::{Event, Rule, Setting, View, Violation, Workload};
use levada_model::{GroupName, Offset};

use crate::builder::partition;
use crate::memory::{Bug, Memory};

const PRODUCERS: u32 = 3;

/// Runs a future that never has to wait.
fn run<T>(work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        if let Poll::Ready(value) = work.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            return value;
        }
    }
}

fn setting() -> Setting {
    Setting {
        partitions: (0..2).map(partition).collect(),
        groups: ["g", "h"].map(|name| GroupName::new(name).expect("a name")).to_vec(),
        source: partition(9),
        source_end: Offset(1 << 20),
        timeout_ms: 1000,
    }
}

fn violations(seed: u64, bug: Bug) -> Vec<Violation> {
    let workload = Workload::new(Memory::new(seed, bug), setting());
    thread::scope(|scope| {
        for producer in 0..PRODUCERS {
            let workload = &workload;
            scope.spawn(move || run(workload.produce(producer, seed + u64::from(producer))));
        }
        scope.spawn(|| run(workload.execute(seed)));
        for partition in &workload.setting().partitions {
            for view in [View::Committed, View::Uncommitted] {
                let workload = &workload;
                scope.spawn(move || run(workload.read(view, partition, seed)));
            }
        }
        for crash in 1..=3 {
            Wait::patient().at(Pace::Busy).block_until("more transactions have ended", || {
                workload.ended().0 >= 15 * crash && workload.ended().1 >= 4 * crash
            });
            workload.history().note(Event::Down("killed"));
            workload.broker().crash();
            workload.history().note(Event::Up);
        }
        workload.stop();
    });
    run(workload.settle(PRODUCERS));
    let (committed, aborted) = workload.ended();
    assert!(committed >= 45 && aborted >= 12, "too few transactions: {committed} committed, {aborted} aborted");
    workload.history().check()
}

#[test]
fn a_correct_broker_has_no_violations() {
    for seed in 0..10 {
        let found = violations(seed, Bug::None);
        assert!(found.is_empty(), "seed {seed}: {}", found[0]);
    }
}

#[test]
fn every_bug_is_found() {
    let expected = [
        (Bug::ForgetAborted, Rule::NoAbortedRead),
        (Bug::IgnoreEpoch, Rule::Fencing),
        (Bug::LoseTail, Rule::NothingLost),
        (Bug::StoreTwice, Rule::NothingDoubled),
        (Bug::ShowUndecided, Rule::NoUndecidedRead),
        (Bug::CountOffsets, Rule::NoUndecidedRead),
    ];
    for (bug, rule) in expected {
        let mut found = BTreeSet::new();
        for seed in 0..10 {
            if !found.contains(&rule) {
                found.extend(violations(seed, bug).iter().map(|violation| violation.rule));
            }
        }
        assert!(found.contains(&rule), "{bug:?} breaks {found:?}");
    }
}
