//! Stateful modules: the rules of time, their limits, and random runs against a model that takes single records.

mod sorted;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{
    EmittedPart, EmittedRecord, Event, Events, ModuleCallError, Moment, Reaction, Stateful, StatefulAggregator,
    TopicAliases, Update, check_reactions,
};
use levada_model::{Offset, Timestamp};
use levada_soak::quick_or_full;
use levada_streams::{KeyedRecord, MigrationCursor, OperatorOptions, ProcessError, StateQuery};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::random_runs::{Then, evictions, run_schedule, schedule};
use crate::support::{Task, all, calls, events, keyed, show_outcome};

/// Obeys the letters of each record's value, and emits what it has got as `TIME:STATE:TIMER`. A migration appends its
/// version.
///
/// | letter | |
/// |-|-|
/// | `S`, `D` | stores the value as the state; deletes the state |
/// | `T` and a number, `C` | sets the timer so much after the event's time; cancels it |
/// | `F` | fails |
///
/// A timer obeys the state's text after its first `/`, and stores only that. `E` and a number stays, and sets the
/// timer.
struct Obedient(u32);

/// What the model knows of a key.
#[derive(Clone, Debug, Default)]
struct ModelKey {
    state: Option<Bytes>,
    timer: Option<i64>,
    span_start: i64,
}

/// The rules, for one record after the other.
#[derive(Clone, Debug)]
struct Model {
    grace_ms: i64,
    ttl_ms: Option<i64>,
    stream_time: i64,
    keys: BTreeMap<String, ModelKey>,
    lines: Vec<String>,
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(32, 256), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn batches_of_any_size_give_each_key_the_records_of_the_model(
        model in model(), inputs in inputs(), size in 1..200_usize, events_max in select(&[1, 7, 100_000][..]),
    ) {
        let schedule = vec![(size, Then::Continue); inputs.len()];
        check_run(model, &inputs, |task, records| {
            run_schedule(task, &module(1), records, &schedule, &[], events_max).rows
        });
    }

    #[test]
    fn aborts_kills_evictions_and_a_failing_file_change_no_record_and_no_state(
        model in model(), inputs in inputs(), schedule in schedule(), evictions in evictions(), evicts: bool,
        events_max in select(&[1, 3, 100_000][..]),
    ) {
        let evictions = if evicts { &evictions[..] } else { &[] };
        check_run(model, &inputs, |task, records| {
            run_schedule(task, &module(1), records, &schedule, evictions, events_max).rows
        });
    }
}

#[test]
fn a_timer_fires_before_the_record_that_reaches_it_and_is_gone_then() {
    let lines = task(0, None).lines(&module(1), &keyed(&events("a@0=ST10 a@9=x a@10=x")));
    assert_eq!(lines, ["a 0::", "a 9:ST10:10", "a timer 10:ST10:", "a 10:ST10:"]);
}

#[test]
fn a_timer_waits_for_the_grace_and_one_in_the_past_is_raised() {
    let mut task = task(5, None);
    assert_eq!(task.lines(&module(1), &keyed(&events("a@0=T10 b@14=x"))), ["a 0::", "b 14::"]);
    assert_eq!(task.operator.next_close(), Some(Timestamp(15)));
    assert_eq!(task.operator.pending_from(), Some(Timestamp(10)));
    assert_eq!(task.lines(&module(1), &keyed(&events("b@100=x"))), ["b 100::", "a timer 10::"]);
    assert_eq!(task.lines(&module(1), &keyed(&events("c@20=T1"))), ["c 20::", "c timer 95::"]);
}

#[test]
fn timers_that_have_moved_forward_fire_in_the_order_of_their_new_times() {
    let mut task = task(0, None);
    task.lines(&module(1), &keyed(&events("a@0=T10 b@0=T20 c@0=T30")));
    task.lines(&module(1), &keyed(&events("a@1=T99 b@1=T24")));
    task.operator.advance_to(Timestamp(100));
    assert_eq!(task.lines(&module(1), &[]), ["b timer 25::", "c timer 30::", "a timer 100::"]);
}

#[test]
fn a_key_expires_only_without_a_timer_and_a_new_ttl_applies_to_all_keys() {
    let mut task = task(0, None);
    task.lines(&module(1), &keyed(&events("a@0=S b@0=ST100 c@40=S")));
    task.commit(b"");
    task.operator.reconfigure(OperatorOptions::Stateful { grace_ms: 0, ttl_ms: Some(20), is_sorted: false });
    for (time, keys) in [(59, &["b ST100 100", "c S "][..]), (60, &["b ST100 100"]), (119, &["b ST100 "]), (120, &[])] {
        task.operator.advance_to(Timestamp(time));
        task.lines(&module(1), &[]);
        assert!(task.operator.has_changes());
        task.commit(b"");
        assert_eq!(state(&task, all()), keys);
        assert_eq!(task.operator.part_count(), keys.len());
    }
}

#[test]
fn a_failed_record_names_its_key_and_moves_no_time() {
    let mut task = task(0, None);
    task.lines(&module(1), &keyed(&events("a@0=T10")));
    let error = task.operator.process(calls(&module(1)), &keyed(&events("a@50=F"))).expect_err("it fails");
    assert_eq!(error, ProcessError::Record(ModuleCallError::Failed { reason: r#"key "a": planted"#.to_owned() }));
    assert_eq!(task.lines(&module(1), &keyed(&events("a@5=x"))), ["a 5::10"]);
}

#[test]
fn a_failed_timer_is_alone_in_its_outcome_and_an_undo_brings_it_back() {
    let mut task = task(0, None);
    let module = module(1);
    task.lines(&module, &keyed(&events("a@0=T1 b@0=ST2/F c@0=T3")));
    task.operator.advance_to(Timestamp(10));
    let before = task.operator.process(calls(&module), &[]).expect("an outcome");
    assert_eq!(show_outcome(&before).collect::<Vec<_>>(), ["a timer 1::"]);
    let failed = task.operator.process(calls(&module), &[]).expect("an outcome");
    assert_eq!(show_outcome(&failed).collect::<Vec<_>>(), ["b failed 2:ST2/F"]);
    task.operator.undo();
    assert_eq!(task.lines(&module, &[]), ["b failed 2:ST2/F", "c timer 3::"]);
}

#[test]
fn the_timers_before_one_record_take_several_runs() {
    let mut task = task(0, None);
    let module = module(1);
    let later = events("a@5000=x");
    task.lines(&module, &keyed(&events("a@0=ST1/E1")));
    let first = task.operator.process(calls(&module), &keyed(&later)).expect("an outcome");
    assert!(first.used == 0 && (1..1_000).contains(&first.emitted.len()));
    task.commit(b"");
    task.restart().expect("a valid log");
    let rest = task.lines(&module, &keyed(&later));
    assert_eq!(first.emitted.len() + rest.len(), 5_001);
    assert_eq!(rest[rest.len() - 2..], ["a timer 5000:ST1/E1:", "a 5000:ST1/E1:5001"]);
}

#[test]
fn timers_without_end_fail_soon_and_leave_other_keys_alone() {
    let mut task = task(0, None);
    let module = module(1);
    task.lines(&module, &keyed(&events("a@0=ST1/E1 b@0=T86400000")));
    task.operator.advance_to(Timestamp(86_400_000));
    let outcome = task.process(&module, &[]);
    let [(row, error)] = &outcome.failed[..] else { panic!("{:?}", outcome.failed) };
    assert_eq!((&*row.key, row.timestamp), ("a", Timestamp(1_001)));
    assert!(error.to_string().contains("timers without end"), "{error}");
    assert_eq!(outcome.emitted.iter().filter(|emission| *emission.key == *"b").count(), 1);
}

#[test]
fn more_timers_than_a_page_of_the_file_fire_once_each_unless_they_have_moved() {
    let mut task = task(0, None);
    let module = module(1);
    let set = (0..5_000).map(|key| format!("k{key}@0=T10 "));
    task.lines(&module, &keyed(&events(&set.collect::<String>())));
    task.commit(b"");
    task.evict(usize::MAX);
    let moved = (0..2_500).map(|key| format!("k{key}@0=T20 "));
    task.lines(&module, &keyed(&events(&moved.collect::<String>())));
    for (time, keys) in [(10, 2_500..5_000), (20, 0..2_500)] {
        task.operator.advance_to(Timestamp(time));
        assert_eq!(task.lines(&module, &[]), keys.map(|key| format!("k{key} timer {time}::")).collect::<Vec<_>>());
    }
}

#[test]
fn a_migration_converts_states_and_keeps_timers_and_a_query_has_pages() {
    let mut task = task(0, None);
    task.lines(&module(1), &keyed(&events("a@0=S b@0=T7 c@0=ST9")));
    task.commit(b"");
    assert_eq!(task.operator.migrate(calls(&module(2)), &mut MigrationCursor::default(), usize::MAX), Ok(true));
    task.commit(b"");
    assert_eq!(state(&task, StateQuery { limit: 2, ..all() }), ["a S2 ", "b  7"]);
    assert_eq!(state(&task, StateQuery { after: Some(("b".to_owned(), None)), ..all() }), ["c ST92 9"]);
}

#[test]
fn a_migration_may_not_exceed_the_limit_of_a_state() {
    let mut task = task(0, None);
    task.lines(&module(1), &keyed(&events(&format!("a@0={}", "S".repeat(100)))));
    let migrated = task.operator.migrate(calls(&module(2)), &mut MigrationCursor::default(), usize::MAX);
    let error = migrated.expect_err("it appends a byte").to_string();
    assert!(error.contains("101 bytes of state; at most 100"), "{error}");
}

fn task(grace_ms: i64, ttl_ms: Option<i64>) -> Task {
    Task::with(OperatorOptions::Stateful { grace_ms, ttl_ms, is_sorted: false }, false)
}

fn module(state_version: u32) -> StatefulAggregator {
    StatefulAggregator {
        module: Arc::new(Obedient(state_version)),
        names: TopicAliases::default(),
        state_bytes_max: 100,
    }
}

/// The keys as `KEY STATE TIMER`.
fn state(task: &Task, query: StateQuery) -> Vec<String> {
    let entries = task.search(&module(1), query).into_iter();
    entries.map(|entry| show_key(&entry.key, entry.value.as_deref(), entry.timer.map(|timer| timer.0))).collect()
}

fn show_key(key: &str, state: Option<&[u8]>, timer: Option<i64>) -> String {
    format!("{key} {} {}", text(state), timer.map(|timer| timer.to_string()).unwrap_or_default())
}

fn text(bytes: Option<&[u8]>) -> &str {
    str::from_utf8(bytes.unwrap_or_default()).expect("text")
}

fn model() -> impl Strategy<Value = Model> {
    (select(&[0, 0, 3, 20][..]), select(&[None, Some(1), Some(6), Some(40)][..])).prop_map(|(grace_ms, ttl_ms)| Model {
        grace_ms,
        ttl_ms,
        stream_time: 0,
        keys: BTreeMap::new(),
        lines: Vec::new(),
    })
}

/// Records, each with whether it is held, and whether it has the offset of the one before it. Only runs without
/// failures have those.
fn inputs() -> impl Strategy<Value = Vec<(crate::support::Event, bool, bool)>> {
    let values = [
        "x",
        "x",
        "S",
        "S",
        "D",
        "C",
        "DC",
        "T0",
        "T3",
        "T9",
        "ST1",
        "ST5",
        "ST25",
        "ST2/D",
        "ST2/T3/T4",
        "ST4/E5",
        "",
        "F",
        "ST3/F",
        "ST3/T0",
    ];
    let keys = select(&["a", "a", "a", "b", "b", "c", "d", ""][..]);
    let steps = select(&[0, 0, 0, 1, 1, 2, 3, 5, 30][..]);
    let one = (keys, steps, -30..20_i64, select(values.to_vec()), 0..5, 0..3);
    (vec(one, 0..90), any::<bool>()).prop_map(|(inputs, has_failures)| {
        let mut now = 0;
        let inputs = inputs.into_iter().map(|(key, step, delay, value, held, joined)| {
            now += step;
            let fails = value.ends_with('F') || value.ends_with("/T0");
            let value = if fails && !has_failures { "x" } else { value };
            let event = (key.to_owned(), now - delay.max(0), (!value.is_empty()).then(|| value.to_owned()));
            (event, held == 0, joined == 0 && !has_failures)
        });
        inputs.collect()
    })
}

fn check_run(
    mut model: Model,
    inputs: &[(crate::support::Event, bool, bool)],
    run: impl FnOnce(&mut Task, &[KeyedRecord<'_>]) -> Vec<String>,
) {
    let events: Vec<_> = inputs.iter().map(|(event, ..)| event.clone()).collect();
    let mut records = keyed(&events);
    let mut offset = Offset(0);
    for (record, (_, is_held, is_joined)) in records.iter_mut().zip(inputs) {
        offset = offset.advance(u64::from(!is_joined));
        (record.offset, record.is_held) = (offset, *is_held);
    }
    let mut task = task(model.grace_ms, model.ttl_ms);
    let mut lines = run(&mut task, &records);
    records.iter().for_each(|record| model.add(record));
    for lines in [&mut lines, &mut model.lines] {
        lines.sort_by_key(|line| line.split(' ').next().map(str::to_owned));
    }
    assert_eq!(lines, model.lines);
    task.commit(b"");
    assert_eq!(state(&task, all()), model.state());
    task.lose_file();
    task.restart().expect("a valid log");
    assert_eq!(state(&task, all()), model.state());
    assert_eq!(task.operator.part_count(), model.keys.len());
}

impl Model {
    fn add(&mut self, record: &KeyedRecord<'_>) {
        let key = record.group;
        let time = record.time.0;
        if time < 0 {
            return;
        }
        let due = self.stream_time.max(time) - self.grace_ms;
        let mut before = self.clone();
        while self.keys.get(key).and_then(|key| key.timer).is_some_and(|timer| timer <= due) {
            if !self.fire(key) {
                // A timer that has failed stays gone, even if the record fails too.
                before = self.clone();
            }
        }
        if self.keys.get(key).is_some_and(|key| self.has_expired(key, due)) {
            self.keys.remove(key);
        }
        if !self.handle(key, time, due, Some(text(record.value))) {
            *self = before;
            return;
        }
        if !record.is_held {
            self.stream_time = self.stream_time.max(time);
        }
        self.catch_up();
    }

    fn catch_up(&mut self) {
        let due = self.stream_time - self.grace_ms;
        while let Some((key, _)) = self.keys.iter().find(|(_, key)| key.timer.is_some_and(|timer| timer <= due)) {
            self.fire(&key.clone());
        }
        let mut keys = std::mem::take(&mut self.keys);
        keys.retain(|_, key| !self.has_expired(key, due) && (key.state.is_some() || key.timer.is_some()));
        self.keys = keys;
    }

    fn has_expired(&self, key: &ModelKey, due: i64) -> bool {
        key.timer.is_none() && self.ttl_ms.is_some_and(|ttl_ms| key.span_start + ttl_ms <= due)
    }

    fn fire(&mut self, name: &str) -> bool {
        let key = self.keys.get_mut(name).expect("it has a timer");
        let timer = key.timer.take().expect("a timer");
        key.span_start = timer;
        let failed = format!("{name} failed {timer}:{}", text(key.state.as_deref()));
        let is_handled = self.handle(name, timer, timer, None);
        if !is_handled {
            self.lines.push(failed);
        }
        is_handled
    }

    fn handle(&mut self, name: &str, time: i64, due: i64, value: Option<&str>) -> bool {
        let key = self.keys.entry(name.to_owned()).or_default();
        let Some((line, state, timer)) = obey(time, key.state.as_deref(), key.timer, value) else { return false };
        if value.is_none() && matches!(timer, Update::Set(timer) if timer.0 <= time) {
            return false;
        }
        if matches!(state, Update::Set(_)) || (timer == Update::Remove && key.timer.is_some()) {
            key.span_start = time.max(due);
        }
        match state {
            Update::Keep => (),
            Update::Remove => key.state = None,
            Update::Set(state) => key.state = Some(state),
        }
        match timer {
            Update::Keep => (),
            Update::Remove => key.timer = None,
            Update::Set(timer) => key.timer = Some(timer.0.max(due)),
        }
        self.lines.push(format!("{name} {line}"));
        true
    }

    fn state(&self) -> Vec<String> {
        self.keys.iter().map(|(name, key)| show_key(name, key.state.as_deref(), key.timer)).collect()
    }
}

/// What [`Obedient`] emits, and does to state and timer. None if it fails.
fn obey(
    time: i64,
    state: Option<&[u8]>,
    timer: Option<i64>,
    value: Option<&str>,
) -> Option<(String, Update<Bytes>, Update<Timestamp>)> {
    let timer = timer.map(|timer| timer.to_string()).unwrap_or_default();
    let line = format!("{}{time}:{}:{timer}", if value.is_none() { "timer " } else { "" }, text(state));
    let all = value.unwrap_or_else(|| text(state).split_once('/').map_or("", |(_, rest)| rest));
    let letters = all.split('/').next().unwrap_or_default();
    let state = match letters {
        "F" => return None,
        _ if letters.contains('D') => Update::Remove,
        _ if letters.contains('S') || (value.is_none() && letters.contains('T')) => Update::Set(all.to_owned().into()),
        _ => Update::Keep,
    };
    let timer = match letters.split_once(['T', 'E']) {
        Some((_, after)) => Update::Set(Timestamp(time + after.parse::<i64>().expect("a number"))),
        None if letters.contains('C') => Update::Remove,
        None => Update::Keep,
    };
    Some((line, state, timer))
}

impl Stateful for Obedient {
    fn state_version(&self) -> u32 {
        self.0
    }

    fn handle(&self, call: &Events<'_>) -> Result<Vec<Reaction>, ModuleCallError> {
        let mut reactions = Vec::new();
        for (index, Event { key, time, state, timer, record, .. }) in call.events.iter().enumerate() {
            assert!(call.events[..index].iter().all(|other| other.key != *key), "a call has one event of each key");
            let obeyed = obey(time.0, *state, timer.map(|timer| timer.0), record.map(|record| text(record.value)));
            let (line, state, timer) = obeyed.ok_or(ModuleCallError::Failed { reason: "planted".to_owned() })?;
            let value = EmittedPart::Given(Some(line.into()));
            let emitted = EmittedRecord { value, ..EmittedRecord::default() };
            reactions.push(Reaction { state, timer, emit: vec![(None, emitted)] });
        }
        check_reactions(call, &reactions)?;
        Ok(reactions)
    }

    fn migrate(&self, _: Moment, _: u32, states: &[&[u8]]) -> Result<Vec<Bytes>, ModuleCallError> {
        Ok(states.iter().map(|state| format!("{}{}", text(Some(state)), self.0).into()).collect())
    }
}
