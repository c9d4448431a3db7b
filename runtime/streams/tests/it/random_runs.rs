//! Random records, batches, commits, aborts, kills and evictions. The committed rows and the state must always be those
//! of the model.

use levada_extension::Aggregator;
use levada_model::limits::WINDOW_PLAN_ROWS_MAX;
use levada_soak::quick_or_full;
use levada_streams::{Emit, Grace, KeyedRecord, ProcessError, Recomputation, StateQuery, WindowOptions, Windows};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::model::Model;
use crate::support::{Concat, Event, Task, all, calls, keyed, show_outcome};

/// What follows a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Then {
    Continue,
    Undo,
    Commit,
    Abort,
    Kill,
    /// The transaction commits, but the task does not get the answer and starts again.
    LoseAnswer,
}

/// What happens with the state file around a batch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Eviction {
    bytes_before: usize,
    /// The calls after which the file fails in a first attempt.
    fails_after: Option<usize>,
    /// The eviction limit after the batch, and after each commit of a restore.
    bytes_after: usize,
    /// Whether a restart finds no file.
    loses_file: bool,
}

/// What a task has done.
#[derive(Clone, Default)]
pub(crate) struct Done {
    position: usize,
    pub(crate) rows: Vec<String>,
    pub(crate) late: Vec<usize>,
}

proptest! {
    // `PROPTEST_CASES` makes a longer run.
    #![proptest_config(ProptestConfig { cases: quick_or_full(32, 256), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn batches_of_any_size_give_the_rows_of_the_model(
        options in options(), merges: bool, events in events(), size in 1..100_usize,
    ) {
        check_run(options, merges, &events, &vec![(size, Then::Continue); events.len()], &[]);
    }

    #[test]
    fn aborts_kills_and_sweeps_change_no_row_and_no_state(
        options in options(), merges: bool, events in events(), schedule in schedule(),
    ) {
        check_run(options, merges, &events, &schedule, &[]);
    }

    #[test]
    fn evictions_and_a_failing_file_change_no_row_and_no_state(
        options in options(), merges: bool, events in events(), schedule in schedule(), evictions in evictions(),
    ) {
        check_run(options, merges, &events, &schedule, &evictions);
    }

    #[test]
    fn the_records_between_the_offsets_of_a_window_give_its_value_again(
        options in options(), merges: bool, events in events(),
    ) {
        check_recomputation(options, merges, &events);
    }
}

pub(crate) fn options() -> impl Strategy<Value = WindowOptions> {
    (0..8, 1..14_i64, 1..14_i64, select(&[0, 0, 3, 12, 200][..]), any::<bool>(), 0..3_i64).prop_map(
        |(kind, one, other, grace_ms, is_final, offset_ms)| {
            let windows = match kind {
                0 => Windows::None,
                1 => Windows::Hopping { size_ms: one, advance_ms: one },
                2 | 3 => Windows::Hopping { size_ms: one.max(other), advance_ms: one.min(other) },
                4 | 5 => Windows::Sliding { difference_ms: one },
                _ => Windows::Session { gap_ms: one },
            };
            let offset_ms = if let Windows::Hopping { advance_ms, .. } = windows { offset_ms % advance_ms } else { 0 };
            let emit = if is_final && kind > 0 { Emit::Final } else { Emit::Changes };
            WindowOptions { windows, grace: Grace::EventTime(grace_ms), emit, offset_ms }
        },
    )
}

/// Times rise with jumps. Some records are out of order, are tombstones, or make the aggregator fail.
pub(crate) fn events() -> impl Strategy<Value = Vec<Event>> {
    let keys = select(&["a", "a", "a", "b", "b", "c", ""][..]);
    let steps = select(&[0, 0, 0, 1, 1, 1, 2, 2, 3, 5, 30][..]);
    vec((keys, steps, -30..20_i64, 0..20), 0..60).prop_map(|events| {
        let mut now = 0;
        let events = events.into_iter().enumerate().map(|(index, (key, step, delay, kind))| {
            now += step;
            match kind {
                0 => (key.to_owned(), now, Some("fold".to_owned())),
                _ => (key.to_owned(), now - delay.max(0), (kind > 1).then(|| format!("{index},"))),
            }
        });
        events.collect()
    })
}

pub(crate) fn schedule() -> impl Strategy<Value = Vec<(usize, Then)>> {
    use Then::{Abort, Commit, Continue, Kill, LoseAnswer, Undo};
    let then = [Continue, Continue, Continue, Undo, Abort, Abort, Kill, LoseAnswer].into_iter().chain([Commit; 8]);
    vec((0..5_usize, select(then.collect::<Vec<_>>())), 0..80)
}

pub(crate) fn evictions() -> impl Strategy<Value = Vec<Eviction>> {
    let bytes = select(&[0, 1, 400, usize::MAX, usize::MAX][..]);
    let all = (bytes.clone(), proptest::option::weighted(0.1, 0..6_usize), bytes, any::<bool>());
    let all = all.prop_map(|(bytes_before, fails_after, bytes_after, loses_file)| Eviction {
        bytes_before,
        fails_after,
        bytes_after,
        loses_file,
    });
    vec(all, 80)
}

fn check_run(
    options: WindowOptions,
    merges: bool,
    events: &[Event],
    schedule: &[(usize, Then)],
    evictions: &[Eviction],
) -> Task {
    let mut task = Task::with(options, merges);
    let done = run_schedule(&mut task, &Concat(1), &keyed(events), schedule, evictions, WINDOW_PLAN_ROWS_MAX);
    check_end(&mut task, &done, &Model::run(options, merges, events), !evictions.is_empty());
    task
}

/// Follows the schedule, and then processes the remaining records.
pub(crate) fn run_schedule(
    task: &mut Task,
    aggregator: &dyn Aggregator,
    records: &[KeyedRecord<'_>],
    schedule: &[(usize, Then)],
    evictions: &[Eviction],
    plan_rows_max: usize,
) -> Done {
    let mut done = Done::default();
    let mut committed = Done::default();
    let mut state = Vec::new();
    for (index, (size, then)) in schedule.iter().enumerate() {
        task.operator.set_log_slack(0);
        task.operator.set_plan_rows_max(plan_rows_max);
        let before = done.clone();
        let eviction = evictions.get(index).copied().unwrap_or_default();
        let batch = &records[..records.len().min(done.position + size)];
        task.evict(eviction.bytes_before);
        if eviction.fails_after.is_some_and(|calls| file_fails(task, aggregator, &batch[done.position..], calls)) {
            assert_eq!(task.restart().expect("a valid log").len(), committed.position);
            done = committed.clone();
            continue;
        }
        process(task, aggregator, batch, &mut done);
        task.evict(eviction.bytes_after);
        task.restore_evicts_bytes = eviction.bytes_after;
        assert_eq!(task.search(aggregator, all()), state, "a query reads the last commit");
        match then {
            Then::Continue => continue,
            Then::Undo => {
                task.operator.undo();
                done = before;
                continue;
            }
            Then::Commit => task.commit(&vec![0; done.position]),
            Then::LoseAnswer => drop(task.write(&vec![0; done.position])),
            Then::Abort => task.operator.rollback(),
            Then::Kill => (),
        }
        if matches!(then, Then::Commit | Then::LoseAnswer) {
            committed = done;
        }
        if matches!(then, Then::Kill | Then::LoseAnswer) {
            if eviction.loses_file {
                task.lose_file();
            }
            assert_eq!(task.restart().expect("a valid log").len(), committed.position);
        }
        if matches!(then, Then::Commit | Then::LoseAnswer) {
            state = task.search(aggregator, all());
        }
        done = committed.clone();
    }
    while done.position < records.len() || task.operator.has_backlog() {
        process(task, aggregator, records, &mut done);
    }
    done
}

/// Makes calls that leave the state as it is, unless the file fails. Returns whether it did.
fn file_fails(task: &mut Task, aggregator: &dyn Aggregator, records: &[KeyedRecord<'_>], calls_left: usize) -> bool {
    task.file.lock().calls_left = Some(calls_left);
    let result = task.operator.process(calls(aggregator), records);
    assert_eq!(matches!(result, Err(ProcessError::Unavailable(_))), task.operator.file_failure().is_some());
    assert_eq!(task.operator.changes(b"").is_err(), task.operator.file_failure().is_some());
    assert_eq!(task.try_evict(usize::MAX, task.log.len()).is_err(), task.operator.file_failure().is_some());
    task.operator.undo();
    task.file.lock().calls_left = None;
    task.operator.file_failure().is_some()
}

fn process(task: &mut Task, aggregator: &dyn Aggregator, records: &[KeyedRecord<'_>], done: &mut Done) {
    match task.operator.process(calls(aggregator), &records[done.position..]) {
        Ok(outcome) => {
            done.rows.extend(show_outcome(&outcome));
            done.late.extend(outcome.late.iter().map(|late| done.position + late.index));
            done.position += outcome.used;
        }
        Err(ProcessError::Record(_)) => done.position += 1,
        Err(error) => panic!("{error}"),
    }
}

fn check_end(task: &mut Task, done: &Done, model: &Model, evicts: bool) {
    assert_eq!(done.rows, model.rows);
    assert_eq!(done.late, model.late);
    task.commit(b"");
    task.restore_evicts_bytes = if evicts { usize::MAX } else { 0 };
    task.evict(task.restore_evicts_bytes);
    let before = (task.operator.memory_bytes(), task.operator.part_count(), task.search(&Concat(1), all()));
    task.lose_file();
    task.restart().expect("a valid log");
    assert_eq!((task.operator.memory_bytes(), task.operator.part_count(), task.search(&Concat(1), all())), before);
    assert_eq!(task.state(StateQuery { open: Some(true), ..all() }), model.state(true));
    let closed = model.state(false);
    for entry in task.state(StateQuery { open: Some(false), ..all() }) {
        assert!(closed.contains(&entry), "{entry} is not in {closed:?}");
    }
}

fn check_recomputation(mut options: WindowOptions, merges: bool, events: &[Event]) {
    if matches!(options.windows, Windows::Session { .. }) {
        // A session can grow back over the time of a record that was late.
        options.grace = Grace::EventTime(200);
    }
    let task = check_run(options, merges, events, &[], &[]);
    for entry in task.search(&Concat(1), all()) {
        let range = entry.offsets.clone().expect("offsets");
        let mut records = keyed(events);
        records.retain(|record| range.contains(&record.offset));
        let mut again = Recomputation::new(options, task.operator.needs_merge(), &entry);
        let offsets = again.add(calls(&Concat(1)), &records).expect("offsets");
        assert_eq!((offsets.first(), offsets.last()), (Some(range.start()), Some(range.end())));
        assert_eq!(again.value(calls(&Concat(1))), Ok(entry.value));
    }
}
