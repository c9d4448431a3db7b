//! Explores every order of events of two producers with two transactions each and one partition, with a model checker:
//! offsets, commits outside of transactions, deletions, late and repeated ends, and a coordinator that is loaded again
//! from a compacted log.

use levada_coordinator::{Committed, Coordinator, CoordinatorOptions, Now, OffsetsMarker, Step, TransactionOutcome};
use levada_model::{LeaderEpoch, Offset, Tick, TimeRange, Timestamp};
use stateright::{Model, Property};

use crate::kit::{Topics, group, next, partition, producer};
use crate::log::{COMPACTIONS, Log};
use crate::printed::{Printed, explore};

const OPTIONS: CoordinatorOptions =
    CoordinatorOptions { initial_rebalance_delay_ms: 0, rebalance_interval_ms: 1, offsets_retention_ms: 1_000 };

/// Fewer states would mean that the model is too small.
const STATES_MIN: usize = 2_000;
/// The size of the model.
#[derive(Clone, Copy)]
struct Small {
    /// The transactions of each producer.
    transactions: [i16; 2],
    /// Offsets of each transaction.
    adds: u8,
    plain: u8,
    deletes: u8,
    /// Ends and offsets of earlier transactions that arrive late.
    lates: u8,
    restarts: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Add(usize),
    End(usize, TransactionOutcome),
    Plain,
    Delete,
    /// The last end is repeated, or requested with the other outcome.
    LateEnd(usize, TransactionOutcome),
    /// An offset of the previous transaction.
    LateAdd(usize),
    Restart(usize),
}

#[derive(Clone, Debug)]
struct State {
    coordinator: Coordinator,
    log: Log,
    /// The epoch of each producer, and the offsets of its transaction.
    producers: [(i16, u8); 2],
    /// The next offset to commit; each is used once.
    offset: u64,
    plain: u8,
    deletes: u8,
    lates: u8,
    restarts: u8,
    /// Whether a commit of an offset changed nothing.
    has_lost: bool,
    broken: Option<&'static str>,
}

impl State {
    const NOW: Now = Now { tick: Tick(0), time: TimeRange { earliest: Timestamp(0), latest: Timestamp(0) } };

    fn take<T>(&mut self, step: Step<T>) -> T {
        self.log.append(&step);
        step.result
    }

    fn committed(&mut self) -> Committed {
        self.offset += 1;
        Committed {
            offset: Offset(self.offset),
            leader_epoch: LeaderEpoch(0),
            committed_at: Timestamp(0),
            metadata: String::new(),
        }
    }

    fn add(&mut self, of: usize, epoch: i16) -> bool {
        let commits = vec![(partition(0), self.committed())];
        let producer = producer(of as i64, epoch);
        let step = self.coordinator.add_transaction_offsets(Self::NOW, &group(), None, producer, commits);
        self.take(step).is_ok()
    }

    fn end(&mut self, of: usize, epoch: i16, outcome: TransactionOutcome) -> bool {
        let marker = OffsetsMarker { producer: next(producer(of as i64, epoch)), coordinator_epoch: 0, outcome };
        let step = self.coordinator.end_transaction(Self::NOW, marker);
        self.take(step).is_ok()
    }

    fn expect(&mut self, holds: bool, what: &'static str) {
        if !holds {
            self.broken.get_or_insert(what);
        }
    }

    fn next(&mut self, action: Action) {
        match action {
            Action::Add(of) => {
                let taken = self.add(of, self.producers[of].0);
                self.producers[of].1 += 1;
                self.expect(taken, "an offset of an open transaction is accepted");
            }
            Action::End(of, outcome) => {
                let before = self.coordinator.records();
                let taken = self.end(of, self.producers[of].0, outcome);
                let is_commit = outcome == TransactionOutcome::Commit && self.producers[of].1 > 0;
                self.has_lost |= is_commit && before == self.coordinator.records();
                self.producers[of] = (self.producers[of].0 + 1, 0);
                self.expect(taken, "the end of an open transaction is accepted");
            }
            Action::Plain => {
                self.plain += 1;
                let commits = vec![(partition(0), self.committed())];
                let step = self.coordinator.commit_standalone(Self::NOW, &Topics::default(), &group(), commits);
                let taken = self.take(step).is_ok();
                self.expect(taken, "a commit outside of transactions is accepted");
            }
            Action::Delete => {
                self.deletes += 1;
                let step = self.coordinator.delete(Self::NOW, &group());
                drop(self.take(step));
                let is_gone = self.coordinator.group(&group()).is_none();
                self.expect(is_gone, "a deleted group is gone");
            }
            Action::LateEnd(of, outcome) => {
                self.lates += 1;
                let written = self.log.0.len();
                let before = self.log.last_marker(producer(of as i64, 0).id).map(|marker| marker.outcome);
                let taken = self.end(of, self.producers[of].0 - 1, outcome);
                let is_same = before.is_none_or(|before| before == outcome);
                self.expect(taken == is_same, "the same end is accepted, and the other outcome is rejected");
                self.expect(self.log.0.len() == written, "a late end changes nothing");
            }
            Action::LateAdd(of) => {
                self.lates += 1;
                let taken = self.add(of, self.producers[of].0 - 1);
                self.expect(!taken, "a late offset is rejected");
            }
            Action::Restart(how) => {
                self.restarts += 1;
                if let Some(how) = COMPACTIONS.get(how) {
                    self.log = self.log.compacted(*how);
                }
                self.coordinator = self.log.replayed(&OPTIONS);
                let loaded = self.coordinator.loaded(Self::NOW);
                self.expect(loaded.records.is_empty(), "an undamaged log is consistent");
            }
        }
    }

    fn printed(self) -> Printed<Self> {
        Printed::new(self, |state| {
            let Self { producers, plain, deletes, lates, restarts, has_lost, broken, .. } = state;
            let counts = (producers, plain, deletes, lates, restarts, has_lost, broken);
            format!("{:?}", (&state.coordinator, &state.log, counts))
        })
    }
}

impl Model for Small {
    type State = Printed<State>;
    type Action = Action;

    fn init_states(&self) -> Vec<Printed<State>> {
        let state = State {
            coordinator: Coordinator::new(OPTIONS),
            log: Log::default(),
            producers: [(0, 0); 2],
            offset: 0,
            plain: 0,
            deletes: 0,
            lates: 0,
            restarts: 0,
            has_lost: false,
            broken: None,
        };
        vec![state.printed()]
    }

    fn actions(&self, state: &Printed<State>, actions: &mut Vec<Action>) {
        for (of, (epoch, adds)) in state.producers.iter().enumerate() {
            if *epoch < self.transactions[of] {
                if *adds < self.adds {
                    actions.push(Action::Add(of));
                }
                // An empty transaction is explored for one producer only, and once.
                let is_end = *adds > 0 || (of == 0 && *epoch == 0);
                if is_end {
                    actions.push(Action::End(of, TransactionOutcome::Commit));
                    actions.push(Action::End(of, TransactionOutcome::Abort));
                }
            }
            if *epoch > 0 && state.lates < self.lates {
                actions.push(Action::LateAdd(of));
                actions.extend(
                    [TransactionOutcome::Commit, TransactionOutcome::Abort].map(|outcome| Action::LateEnd(of, outcome)),
                );
            }
        }
        if state.plain < self.plain {
            actions.push(Action::Plain);
        }
        if state.deletes < self.deletes {
            actions.push(Action::Delete);
        }
        if state.restarts < self.restarts {
            actions.extend((0..=COMPACTIONS.len()).map(Action::Restart));
        }
    }

    fn next_state(&self, before: &Printed<State>, action: Action) -> Option<Printed<State>> {
        let mut state = State::clone(before);
        state.next(action);
        Some(state.printed())
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("no event had a wrong result", |_, state: &Printed<State>| state.broken.is_none()),
            Property::always("the committed offsets are those of the log", |_, state: &Printed<State>| {
                let known = state.coordinator.records().into_iter();
                let known = known.map(|record| (record.key, record.value.expect("a value"))).collect();
                state.log.visible() == known
            }),
            Property::always("any compaction of the log gives the same state", |_, state: &Printed<State>| {
                state.log.check_replays(&state.coordinator, State::NOW, &OPTIONS);
                true
            }),
            Property::sometimes("the offset of a transaction that ends last can lose", |_, state: &Printed<State>| {
                state.has_lost
            }),
        ]
    }
}

#[test]
fn in_every_order_of_events_the_committed_offsets_are_those_of_the_log() {
    explore(Small { transactions: [2, 1], adds: 1, plain: 1, deletes: 0, lates: 0, restarts: 0 }, STATES_MIN);
}

#[test]
fn with_a_deletion_the_committed_offsets_are_those_of_the_log() {
    explore(Small { transactions: [1, 1], adds: 1, plain: 1, deletes: 1, lates: 0, restarts: 1 }, STATES_MIN);
}

#[test]
fn late_events_change_nothing() {
    explore(Small { transactions: [2, 1], adds: 1, plain: 0, deletes: 0, lates: 1, restarts: 1 }, STATES_MIN);
}
