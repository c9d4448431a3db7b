//! Explores every order of events of two producers with one transactional id and two partitions, with a model checker:
//! late and repeated requests, markers and their results in any order, time-outs, and a coordinator that fails between
//! any two effects. The id is a user's here, and a processor's in `reservations`.

mod reservations;

use std::collections::BTreeMap;

use bytes::Bytes;
use levada_coordinator::{
    BeginError, CoordinatorRecord, EndError, InitError, Now, Participants, Producer, Progress, TransactionCoordinator,
    TransactionError, TransactionHandle, TransactionOutcome, TransactionStep, WriteMarkers,
};
use levada_model::{ProducerEpoch, ProducerId, Tick, Timestamp, TransactionalId};
use stateright::{Model, Property};

use super::kit::{OPTIONS, PATIENCE_MS, TIMEOUT_MS, participants, partition, transactional_id};
use crate::printed::{Printed, explore};

const PARTITIONS: u32 = 2;
const PRODUCER: ProducerId = ProducerId(1);

/// Fewer states would mean that the model is too small.
const STATES_MIN: usize = 5_000;
/// The size of the model.
#[derive(Clone, Copy)]
struct Small {
    /// The commits of a processor's task before the first state; none for a user's id.
    task_commits: Option<i16>,
    starts: usize,
    deaths: usize,
    time_outs: usize,
    /// Ends that are repeated later.
    lates: usize,
    /// Transactions begin in epochs below this one.
    epochs: i16,
    /// Steps whose records may be waiting for the disk.
    on_the_way: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Start(usize),
    Begin(usize),
    Add(usize, u32),
    Write(usize, u32),
    End(usize, TransactionOutcome),
    /// An earlier end is repeated.
    Late(usize),
    /// The oldest waiting records become durable, with all effects that need them.
    Durable,
    /// A partition receives a marker.
    Mark(usize, u32),
    /// The coordinator receives the result of a marker.
    Heard(usize),
    TimeOut,
    Die,
}

/// A step that waits until its records are durable.
#[derive(Clone, Debug)]
struct Waiting {
    records: Vec<CoordinatorRecord>,
    markers: Vec<WriteMarkers>,
    answer: Option<(usize, Answer)>,
}

#[derive(Clone, Debug)]
enum Answer {
    Start(Progress<Producer>),
    Begin(Result<TransactionHandle, BeginError>),
    Add(u32, bool),
    End(Result<Progress<Producer>, EndError>),
}

/// A process that produces with the transactional id.
#[derive(Clone, Debug, Default)]
struct Client {
    producer: Option<Producer>,
    transaction: Option<TransactionHandle>,
    added: [bool; PARTITIONS as usize],
    wrote: [bool; PARTITIONS as usize],
    /// The outcome that it has requested.
    wants: Option<TransactionOutcome>,
    waits: bool,
    /// Whether it received an error that it is fenced.
    fenced: bool,
}

/// The state of the one producer in a partition.
#[derive(Clone, Debug)]
struct Partition {
    epoch: i16,
    undecided: Option<i16>,
    decided: BTreeMap<i16, TransactionOutcome>,
}

#[derive(Clone, Debug)]
struct State {
    id: TransactionalId,
    coordinator: TransactionCoordinator,
    log: BTreeMap<Bytes, Bytes>,
    on_the_way: Vec<Waiting>,
    sent: Vec<WriteMarkers>,
    heard: Vec<(TransactionHandle, Participants)>,
    partitions: [Partition; PARTITIONS as usize],
    clients: [Client; 2],
    /// Ends that were requested.
    ends: Vec<(TransactionHandle, TransactionOutcome)>,
    /// The outcomes that were returned, by epoch.
    answered: BTreeMap<i16, TransactionOutcome>,
    /// The newest epoch that a start returned.
    started: i16,
    starts: usize,
    deaths: usize,
    time_outs: usize,
    lates: usize,
    now_ms: u64,
    /// The first failure.
    broken: Option<&'static str>,
}

impl State {
    fn new(id: &str) -> Self {
        let partition = Partition { epoch: -1, undecided: None, decided: BTreeMap::new() };
        Self {
            id: transactional_id(id),
            coordinator: TransactionCoordinator::new(OPTIONS),
            log: BTreeMap::new(),
            on_the_way: Vec::new(),
            sent: Vec::new(),
            heard: Vec::new(),
            partitions: [partition.clone(), partition],
            clients: [Client::default(), Client::default()],
            ends: Vec::new(),
            answered: BTreeMap::new(),
            started: -1,
            starts: 0,
            deaths: 0,
            time_outs: 0,
            lates: 0,
            now_ms: 0,
            broken: None,
        }
    }

    fn now(&self) -> Now {
        let time = Timestamp(i64::try_from(self.now_ms).expect("a short time"));
        Now { tick: Tick(self.now_ms), time: time.into() }
    }

    /// Queues the effects of a step until its records are durable.
    fn take<T>(&mut self, step: TransactionStep<T>, answer: impl FnOnce(T) -> Option<(usize, Answer)>) {
        let answer = answer(step.result);
        self.clients.iter_mut().enumerate().for_each(|(index, client)| {
            client.waits |= answer.as_ref().is_some_and(|(of, _)| *of == index);
        });
        let is_durable = step.records.is_empty() && self.on_the_way.is_empty();
        self.on_the_way.push(Waiting { records: step.records, markers: step.markers, answer });
        if is_durable {
            self.durable();
        }
    }

    fn durable(&mut self) {
        let waiting = self.on_the_way.remove(0);
        for record in waiting.records {
            self.log.insert(record.key, record.value.expect("nothing expires here"));
        }
        self.sent.extend(waiting.markers);
        if let Some((index, answer)) = waiting.answer {
            self.clients[index].waits = false;
            self.answer(index, answer);
        }
        // A step without changes waits only for earlier steps.
        if self.on_the_way.first().is_some_and(|next| next.records.is_empty()) {
            self.durable();
        }
    }

    fn answer(&mut self, index: usize, answer: Answer) {
        let client = &mut self.clients[index];
        match answer {
            Answer::Start(Progress::Done(producer)) => {
                *client = Client { producer: Some(producer), ..Client::default() };
                self.started = self.started.max(producer.epoch.0);
            }
            Answer::Begin(Ok(transaction)) => client.transaction = Some(transaction),
            Answer::Begin(Err(BeginError::ConcurrentTransactions)) | Answer::Start(Progress::Wait(_)) => {}
            Answer::Add(index, true) => client.added[index as usize] = true,
            Answer::End(Ok(Progress::Wait(_))) => {}
            Answer::End(Ok(Progress::Done(next))) => {
                let epoch = client.transaction.expect("it ends one").producer_epoch.0;
                let outcome = client.wants.expect("it ends it so");
                if self.answered.insert(epoch, outcome).is_some_and(|before| before != outcome) {
                    self.broken = Some("two outcomes were returned");
                }
                *client = Client { producer: Some(next), ..Client::default() };
            }
            Answer::End(Err(EndError::Transaction(TransactionError::TransactionEnded { outcome }))) => {
                // The transaction has timed out. The client learns the next epoch by an abort.
                if outcome == TransactionOutcome::Commit {
                    self.broken = Some("another client committed its transaction");
                }
                client.wants = Some(TransactionOutcome::Abort);
            }
            Answer::Add(_, false) => client.wants = Some(TransactionOutcome::Abort),
            Answer::Begin(Err(_)) | Answer::End(Err(_)) => *client = Client { fenced: true, ..Client::default() },
        }
    }

    fn start(&mut self, client: usize) {
        self.starts += 1;
        let now = self.now();
        let id = self.id.clone();
        let spare = Some(PRODUCER);
        let step = self.coordinator.init(now, &id, TIMEOUT_MS, None);
        let step = if matches!(step.result, Err(InitError::NeedsProducerId)) {
            self.coordinator.init(now, &id, TIMEOUT_MS, spare)
        } else {
            step
        };
        self.take(step, |answer| Some((client, Answer::Start(answer.expect("it may start")))));
    }

    fn begin(&mut self, client: usize) {
        let producer = self.clients[client].producer.expect("it was started");
        let step = self.coordinator.begin(self.now(), producer.id, producer.epoch, None);
        self.take(step, |answer| Some((client, Answer::Begin(answer))));
    }

    fn add(&mut self, client: usize, index: u32) {
        let transaction = self.clients[client].transaction.expect("it is open");
        let step = self.coordinator.add_partitions(self.now(), transaction, &[partition(index)]);
        self.take(step, |answer| Some((client, Answer::Add(index, answer.is_ok()))));
    }

    /// A client writes, whatever happened to its transaction.
    fn write(&mut self, client: usize, index: u32) {
        let epoch = self.clients[client].transaction.expect("it has one").producer_epoch.0;
        self.clients[client].wrote[index as usize] = true;
        let partition = &mut self.partitions[index as usize];
        if epoch < partition.epoch {
            return;
        }
        if partition.undecided.is_some_and(|open| open != epoch) {
            self.broken = Some("two transactions of one producer are open in a partition");
        }
        if epoch < self.started {
            self.broken = Some("a fenced producer wrote");
        }
        if partition.decided.contains_key(&epoch) || self.answered.contains_key(&epoch) {
            self.broken = Some("a record was written after the end of its transaction");
        }
        (partition.epoch, partition.undecided) = (epoch, Some(epoch));
    }

    fn end(&mut self, client: usize, outcome: TransactionOutcome) {
        let transaction = self.clients[client].transaction.expect("it is open");
        self.clients[client].wants = Some(outcome);
        if !self.ends.contains(&(transaction, outcome)) {
            self.ends.push((transaction, outcome));
        }
        let step = self.coordinator.end(self.now(), transaction, outcome);
        self.take(step, |answer| Some((client, Answer::End(answer))));
    }

    fn late(&mut self, index: usize) {
        self.lates += 1;
        let (transaction, outcome) = self.ends[index];
        let step = self.coordinator.end(self.now(), transaction, outcome);
        self.take(step, |_| None);
    }

    fn mark(&mut self, index: usize, of: u32) {
        let marker = &mut self.sent[index];
        marker.participants.partitions.remove(&partition(of));
        let epoch = marker.producer_epoch.0;
        let outcome = marker.outcome;
        let transaction = marker.transaction;
        if marker.participants.is_empty() {
            self.sent.remove(index);
        }
        self.heard.push((transaction, participants(&[of], &[])));
        let partition = &mut self.partitions[of as usize];
        if epoch <= partition.epoch {
            return;
        }
        partition.epoch = epoch;
        if let Some(open) = partition.undecided.take() {
            partition.decided.insert(open, outcome);
            if open != transaction.producer_epoch.0 {
                self.broken = Some("a marker ended another transaction");
            }
        }
    }

    fn heard(&mut self, index: usize) {
        let (transaction, written) = self.heard.remove(index);
        let step = self.coordinator.markers_written(self.now(), transaction, &written);
        self.take(step, |()| None);
    }

    fn pass(&mut self, millis: u64) {
        self.now_ms += millis;
        let step = self.coordinator.tick(self.now());
        self.take(step, |()| None);
    }

    /// The coordinator fails and loses everything that is not durable. Markers that were sent may still arrive.
    fn die(&mut self) {
        self.deaths += 1;
        self.on_the_way.clear();
        self.clients.iter_mut().for_each(|client| client.waits = false);
        self.coordinator = TransactionCoordinator::new(OPTIONS);
        for (key, value) in &self.log {
            self.coordinator.replay(key, Some(value)).expect("it can be read");
        }
        let step = self.coordinator.loaded(self.now());
        // The new markers replace the earlier ones.
        let fresh = step.markers.clone();
        self.sent.retain(|sent| !fresh.iter().any(|new| new.transaction == sent.transaction));
        self.take(step, |()| None);
    }

    /// Stores all waiting records, and delivers all markers and their results.
    fn finish_effects(&mut self) {
        while !self.on_the_way.is_empty() || !self.sent.is_empty() || !self.heard.is_empty() {
            if !self.on_the_way.is_empty() {
                self.durable();
            } else if let Some(sent) = self.sent.first() {
                let partition = sent.participants.partitions.first().expect("it goes somewhere").partition;
                self.mark(0, partition.0);
            } else {
                self.heard(0);
            }
        }
    }

    fn printed(self) -> Printed<Self> {
        Printed::new(self, |state| format!("{state:?}"))
    }

    /// Whether the durable and the waiting records are the coordinator's state.
    fn log_is_whole(&self) -> bool {
        let mut log = self.log.clone();
        for record in self.on_the_way.iter().flat_map(|waiting| waiting.records.clone()) {
            log.insert(record.key, record.value.expect("nothing expires here"));
        }
        let known = self.coordinator.records().into_iter();
        known.map(|record| (record.key, record.value.expect("a value"))).collect::<BTreeMap<_, _>>() == log
    }

    /// Whether each transaction has one outcome in all partitions, which is the one that was returned.
    fn is_atomic(&self) -> bool {
        let decided: Vec<_> = self.partitions.iter().flat_map(|partition| &partition.decided).collect();
        let one = decided
            .iter()
            .all(|(epoch, outcome)| decided.iter().all(|(other, with)| other != epoch || with == outcome));
        let is_reported = self.answered.iter().all(|(epoch, outcome)| {
            self.partitions.iter().all(|partition| {
                partition.undecided != Some(*epoch) && partition.decided.get(epoch).is_none_or(|with| with == outcome)
            })
        });
        one && is_reported
    }

    /// Whether all transactions end without further requests, and a producer can start then.
    fn comes_to_rest(&self) -> bool {
        let mut state = self.clone();
        for millis in [0, TIMEOUT_MS, PATIENCE_MS] {
            state.pass(millis);
            state.finish_effects();
        }
        let none_open = state.coordinator.open_ids(None, usize::MAX).is_empty();
        let none_undecided = state.partitions.iter().all(|partition| partition.undecided.is_none());
        let step = state.coordinator.init(state.now(), &self.id, TIMEOUT_MS, Some(PRODUCER));
        let starts = matches!(step.result, Ok(Progress::Done(Producer { epoch: ProducerEpoch(epoch), .. }))
            if state.partitions.iter().all(|partition| partition.epoch <= epoch));
        none_open && none_undecided && starts && state.is_atomic() && state.broken.is_none()
    }

    fn client_actions(&self, small: &Small, index: usize, actions: &mut Vec<Action>) {
        let client = &self.clients[index];
        if client.transaction.is_some() {
            let writes =
                (0..PARTITIONS).filter(|write| client.added[*write as usize] && !client.wrote[*write as usize]);
            actions.extend(writes.map(|write| Action::Write(index, write)));
        }
        if client.waits || client.fenced || self.on_the_way.len() >= small.on_the_way {
            return;
        }
        // The engine delays a request until the previous transaction has ended again after a load.
        if client.producer.is_some_and(|producer| self.coordinator.awaited(producer.id, producer.epoch).is_some()) {
            return;
        }
        match (client.producer, client.transaction, client.wants) {
            // Both orders of the first two starts are equal.
            (None, ..) if index > 0 && self.starts == 0 => {}
            (None, ..) if self.starts < small.starts => actions.push(Action::Start(index)),
            (None, ..) => {}
            (Some(producer), None, _) if producer.epoch.0 < small.epochs => actions.push(Action::Begin(index)),
            (Some(_), None, _) => {}
            (Some(_), Some(_), None) => {
                let new = (0..PARTITIONS).filter(|add| !client.added[*add as usize]);
                actions.extend(new.map(|add| Action::Add(index, add)));
                actions.extend([
                    Action::End(index, TransactionOutcome::Commit),
                    Action::End(index, TransactionOutcome::Abort),
                ]);
            }
            (Some(_), Some(_), Some(outcome)) => actions.push(Action::End(index, outcome)),
        }
    }
}

impl Model for Small {
    type State = Printed<State>;
    type Action = Action;

    fn init_states(&self) -> Vec<Printed<State>> {
        vec![self.task_commits.map_or_else(|| State::new("t"), reservations::after_commits).printed()]
    }

    fn actions(&self, state: &Printed<State>, actions: &mut Vec<Action>) {
        (0..2).for_each(|client| state.client_actions(self, client, actions));
        for (index, sent) in state.sent.iter().enumerate() {
            let to = sent.participants.partitions.iter();
            actions.extend(to.map(|partition| Action::Mark(index, partition.partition.0)));
        }
        if !state.on_the_way.is_empty() {
            actions.push(Action::Durable);
        }
        if state.on_the_way.len() < self.on_the_way {
            actions.extend((0..state.heard.len()).map(Action::Heard));
            let may_pass = self.task_commits.is_none() || reservations::has_timer(state);
            if state.time_outs < self.time_outs && may_pass {
                actions.push(Action::TimeOut);
            }
            if state.lates < self.lates {
                actions.extend((0..state.ends.len()).map(Action::Late));
            }
        }
        if state.deaths < self.deaths {
            actions.push(Action::Die);
        }
    }

    fn next_state(&self, before: &Printed<State>, action: Action) -> Option<Printed<State>> {
        let mut state = State::clone(before);
        match action {
            Action::Start(client) => state.start(client),
            Action::Begin(client) => state.begin(client),
            Action::Add(client, index) => state.add(client, index),
            Action::Write(client, index) => state.write(client, index),
            Action::End(client, outcome) => state.end(client, outcome),
            Action::Late(index) => state.late(index),
            Action::Durable => state.durable(),
            Action::Mark(index, partition) => state.mark(index, partition),
            Action::Heard(index) => state.heard(index),
            Action::TimeOut => {
                state.time_outs += 1;
                state.pass(TIMEOUT_MS);
            }
            Action::Die => state.die(),
        }
        if self.task_commits.is_some() {
            reservations::reduce(self, &mut state);
        }
        let state = state.printed();
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("no partition sees an invalid write", |_, state: &Printed<State>| state.broken.is_none()),
            Property::always(
                "a transaction has one outcome, the one that was returned",
                |_, state: &Printed<State>| state.is_atomic(),
            ),
            Property::always("every transaction ends", |_, state: &Printed<State>| state.comes_to_rest()),
            Property::sometimes("both partitions are committed", |_, state: &Printed<State>| {
                state
                    .partitions
                    .iter()
                    .all(|partition| partition.decided.values().any(|with| *with == TransactionOutcome::Commit))
            }),
        ];
        let of_two_producers = [
            Property::sometimes("a producer is fenced", |_, state: &Printed<State>| {
                state.clients.iter().any(|c| c.fenced)
            }),
            Property::sometimes("what a fenced producer wrote is aborted", |_, state: &Printed<State>| {
                (0..state.started).any(|epoch| {
                    let mut partitions = state.partitions.iter();
                    partitions.any(|partition| partition.decided.get(&epoch) == Some(&TransactionOutcome::Abort))
                        && !state.answered.contains_key(&epoch)
                })
            }),
        ];
        if self.starts > 1 {
            properties.extend(of_two_producers);
        }
        if self.task_commits.is_some() {
            properties.extend(reservations::properties(self));
        } else {
            properties.push(Property::always("the log has the coordinator's state", |_, state: &Printed<State>| {
                state.log_is_whole()
            }));
        }
        properties
    }
}

#[test]
fn with_two_producers_and_late_ends_every_order_of_events_is_atomic_and_ends() {
    let small = Small { task_commits: None, starts: 2, deaths: 0, time_outs: 0, lates: 1, epochs: 2, on_the_way: 2 };
    explore(small, STATES_MIN);
}

#[test]
fn with_a_coordinator_that_fails_every_order_of_events_is_atomic_and_ends() {
    let small = Small { task_commits: None, starts: 2, deaths: 1, time_outs: 0, lates: 0, epochs: 1, on_the_way: 2 };
    explore(small, STATES_MIN);
}

#[test]
fn with_time_outs_every_order_of_events_is_atomic_and_ends() {
    let small = Small { task_commits: None, starts: 2, deaths: 0, time_outs: 1, lates: 0, epochs: 2, on_the_way: 1 };
    explore(small, STATES_MIN);
}

#[test]
fn with_failures_time_outs_and_late_ends_every_order_of_events_ends() {
    let small = Small { task_commits: None, starts: 2, deaths: 1, time_outs: 1, lates: 1, epochs: 1, on_the_way: 1 };
    explore(small, STATES_MIN);
}
