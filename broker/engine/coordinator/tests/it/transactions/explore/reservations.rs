//! The models of a processor's id, whose transactions add reserved partitions without a record. `LEVADA_SOAK` makes
//! them larger.

use levada_coordinator::TransactionOutcome::Commit;
use levada_soak::is_soak;
use stateright::Property;

use super::super::kit::TIMEOUT_MS;
use super::super::reservations::TASK;
use super::{Answer, PARTITIONS, Small, State};
use crate::printed::{Printed, explore};

/// Fewer states would mean that the model is too small.
const STATES_MIN: usize = 4_000;
/// The commit of this epoch drops unused reservations.
const DROP_EPOCH: i16 = 64;

/// A task whose first transaction wrote to both partitions, and whose later ones wrote to partition 0.
pub(super) fn after_commits(commits: i16) -> State {
    let mut state = State::new(TASK);
    state.start(0);
    state.finish_effects();
    for epoch in 0..commits {
        state.begin(0);
        for index in 0..if epoch == 0 { PARTITIONS } else { 1 } {
            state.add(0, index);
            state.finish_effects();
            state.write(0, index);
        }
        while state.clients[0].transaction.is_some() {
            state.end(0, Commit);
            state.finish_effects();
        }
    }
    // The properties are about the transactions that follow.
    state.ends.clear();
    state.answered.clear();
    state.partitions.iter_mut().for_each(|partition| partition.decided.clear());
    state
}

/// Keeps the model small: the result of a marker arrives at once. The models of a user's id explore late results.
pub(super) fn reduce(small: &Small, state: &mut State) {
    while !state.heard.is_empty() {
        state.heard(0);
    }
    if state.lates == small.lates {
        state.ends.clear();
    }
}

/// Whether a time-out would do more than move the clock.
pub(super) fn has_timer(state: &State) -> bool {
    state.coordinator.next_due().is_some_and(|due| due.0 <= state.now_ms + TIMEOUT_MS)
}

/// Shows that a model reaches the steps that only reservations have.
pub(super) fn properties(small: &Small) -> Vec<Property<Small>> {
    let mut properties = vec![Property::sometimes("a load does not know of a write", |_, state: &Printed<State>| {
        state.partitions.iter().any(|partition| partition.undecided.is_some()) && state.coordinator.open_count() == 0
    })];
    if small.time_outs > 0 {
        properties.push(Property::sometimes("an idle task skips an epoch", |_, state: &Printed<State>| {
            let task = &state.clients[0];
            task.producer.zip(task.transaction).is_some_and(|(own, begun)| own.epoch < begun.producer_epoch)
        }));
    }
    if small.task_commits == Some(DROP_EPOCH) {
        properties.push(Property::sometimes("a dropped partition needs a record", |_, state: &Printed<State>| {
            let mut with_records = state.on_the_way.iter().filter(|waiting| !waiting.records.is_empty());
            state.answered.get(&DROP_EPOCH) == Some(&Commit)
                && with_records.any(|waiting| matches!(waiting.answer, Some((0, Answer::Add(1, true)))))
        }));
    }
    properties
}

#[test]
fn with_two_tasks_a_failure_and_a_time_out_every_order_of_events_is_atomic_and_ends() {
    let small = Small {
        task_commits: Some(1),
        starts: 3,
        deaths: 1 + usize::from(is_soak()),
        time_outs: 1,
        lates: 0,
        epochs: 2,
        on_the_way: 2,
    };
    explore(small, STATES_MIN);
}

#[test]
fn with_two_tasks_and_two_failures_every_order_of_events_is_atomic_and_ends() {
    let small = Small {
        task_commits: Some(1),
        starts: 2,
        deaths: 2,
        time_outs: 0,
        lates: usize::from(is_soak()),
        epochs: 2,
        on_the_way: 1,
    };
    explore(small, STATES_MIN);
}

#[test]
fn with_a_commit_that_drops_a_reservation_every_order_of_events_is_atomic_and_ends() {
    let task_commits = Some(DROP_EPOCH);
    let epochs = DROP_EPOCH + 2;
    let small = Small {
        task_commits,
        starts: 1,
        deaths: 1,
        time_outs: usize::from(is_soak()),
        lates: 0,
        epochs,
        on_the_way: 2,
    };
    explore(small, STATES_MIN);
}
