//! The stream clock: single rules of its rounds and its hold. `random_arrivals` has seeded runs.

mod random_arrivals;

use std::iter;
use std::time::Duration;

use levada_model::{Offset, PartitionIndex, Timestamp};
use levada_streams::RoundStep::{NoteEnds, WaitForWriters};
use levada_streams::SourceSelection::{All, AllButJoinedTables, JoinedTables};
use levada_streams::{
    Emit, Grace, HOLD, HOLD_STEP, HoldStart, PendingRows, Release, ReleasedTime, RoundClock, RoundOrder, RoundStep,
    SourceEnd, StageClock, TIME_MS_MAX, TaskClock, Unread, WindowOptions, Windows,
};

const TASK: PartitionIndex = PartitionIndex(0);
const HOUR_MS: i64 = 3_600_000;
const WINDOW_MS: i64 = 100;
const TUMBLING: WindowOptions = WindowOptions {
    windows: Windows::Hopping { size_ms: WINDOW_MS, advance_ms: WINDOW_MS },
    grace: Grace::EventTime(0),
    emit: Emit::Final,
    offset_ms: 0,
};

#[test]
fn each_order_waits_for_the_writers_at_its_own_steps() {
    let tables_last = [WaitForWriters, NoteEnds(AllButJoinedTables), WaitForWriters, NoteEnds(JoinedTables)];
    for (order, first, later) in [
        (RoundOrder::EndsFirst, &[NoteEnds(All), WaitForWriters][..], &[NoteEnds(All), WaitForWriters][..]),
        (RoundOrder::Plain, &[WaitForWriters, NoteEnds(All)], &[NoteEnds(All)]),
        (RoundOrder::WritersFirst, &[WaitForWriters, NoteEnds(All)], &[WaitForWriters, NoteEnds(All)]),
        (RoundOrder::TablesLast, &tables_last, &tables_last[1..]),
    ] {
        let mut clock = RoundClock::new(order, Duration::ZERO);
        assert_eq!(steps_of_round(&mut clock, false), first, "{order:?}");
        assert_eq!(steps_of_round(&mut clock, false), later, "{order:?}");
        assert_eq!(clock.waited().is_some(), later.contains(&WaitForWriters), "{order:?}");
        assert_eq!(steps_of_round(&mut clock, true), first, "{order:?} for a stage that needs the writers");
    }
}

#[test]
fn a_first_round_that_begins_again_waits_again() {
    let mut clock = RoundClock::new(RoundOrder::Plain, Duration::ZERO);
    clock.begin_round(false);
    clock.note_writers(None);
    assert!(clock.is_first_round());
    assert_eq!(steps_of_round(&mut clock, false), [WaitForWriters, NoteEnds(All)]);
    assert!(!clock.is_first_round());
}

#[test]
fn a_round_keeps_its_bounds_until_the_merge_is_blocked_or_has_reached_them() {
    let mut clock = RoundClock::new(RoundOrder::EndsFirst, Duration::ZERO);
    for (position, is_blocked, end, overdue) in [(10, false, 10, 0), (12, true, 20, 10), (30, false, 30, 20)] {
        clock.begin_round(false);
        clock.note_ends(&[stream_end(end)], ms(0));
        clock.note_writers(None);
        clock.note_ends(&[stream_end(end + 5)], ms(0));
        assert_eq!((clock.bounds(0).end, clock.bounds(0).overdue), (Offset(end), Offset(overdue)));
        clock.note_merge(iter::once(Offset(position - 1)), false, ms(0));
        assert_eq!(clock.next_step(), Some(RoundStep::Read));
        clock.note_merge(iter::once(Offset(position)), is_blocked, ms(0));
        assert_eq!(clock.next_step(), None);
    }
}

#[test]
fn a_delay_that_ends_during_the_wait_for_a_table_belongs_to_the_next_round() {
    let mut clock = RoundClock::new(RoundOrder::TablesLast, ms(100));
    clock.begin_round(false);
    clock.note_writers(None);
    clock.note_ends(&[stream_end(7)], ms(0));
    clock.note_writers(None);
    clock.note_ends(&[stream_end(7)], ms(500));
    assert_eq!((clock.bounds(0).end, clock.delayed_until()), (Offset(0), Some(ms(150))));
}

#[test]
fn a_task_holds_no_record_of_its_history_and_none_that_closes_no_window() {
    let mut clock = task_clock(&[Offset(2)]);
    watch(&mut clock, ms(0), ms(800));
    assert!(clock.is_starting());
    watch(&mut clock, ms(800), HOLD);
    assert!(!clock.is_starting());
    let held = [(0, 50), (1, 250), (2, 299), (3, 300)]
        .map(|(offset, time)| clock.note_record(0, Offset(offset), Timestamp(time), TASK));
    assert_eq!(held, [false, false, false, true]);
}

#[test]
fn a_pause_of_a_task_does_not_end_a_hold() {
    let mut clock = task_clock(&[Offset(0)]);
    clock.note_record(0, Offset(0), Timestamp(500), TASK);
    clock.note_sources_seen(ms(60_000));
    assert_eq!(release(&clock, &[Unread::Nothing]).time, up_to(0));
    watch(&mut clock, ms(60_000), ms(60_800));
    assert_eq!(release(&clock, &[Unread::Nothing]).time, up_to(TIME_MS_MAX));
}

#[test]
fn a_source_that_is_behind_limits_the_release_until_it_is_silent() {
    let mut clock = task_clock(&[Offset(0); 2]);
    clock.note_record(0, Offset(0), Timestamp(2 * HOUR_MS), TASK);
    watch(&mut clock, ms(0), HOLD);
    clock.note_record(1, Offset(0), Timestamp(5), TASK);
    clock.note_activity(1, Offset(1), None);
    let limited = release(&clock, &[Unread::Nothing; 2]);
    assert_eq!((limited.time, limited.behind), (up_to(5), None), "one old record is no reason for a warning");
    watch(&mut clock, HOLD, 2 * HOLD);
    let stuck = release(&clock, &[Unread::Nothing, Unread::Unknown]);
    assert_eq!((stuck.time, stuck.behind), (up_to(5), Some((1, 2 * HOUR_MS - 5))));
    assert_eq!(release(&clock, &[Unread::Nothing, Unread::From(Timestamp(70))]).time, up_to(70));
    assert_eq!(release(&clock, &[Unread::Nothing; 2]).time, up_to(TIME_MS_MAX));
}

#[test]
fn pending_rows_give_a_task_and_a_stage_the_same_last_release_unless_their_writer_is_silent() {
    let time = Timestamp(2 * HOUR_MS);
    let stopped = ReleasedTime { limit: Timestamp(40), is_last: true, shared: None };
    for (writer_time, expected) in [(HOUR_MS, stopped), (HOUR_MS - 1, up_to(time.0))] {
        let pending = PendingRows { tasks: vec![(Timestamp(writer_time), Timestamp(40))] };
        let mut task = mixed_task_clock(time);
        task.note_check_ends(&pending, vec![Offset(1)]);
        assert_eq!(task.note_positions(&[Offset(1)]), None);
        assert_eq!(release(&task, &[Unread::Nothing]).time, expected);

        let mut stage = StageClock::new(ms(0));
        stage.note_earlier_stage(pending);
        stage.begin_round(ms(0));
        stage.note_held(time);
        assert_eq!(stage.end_round(), Some(expected));
    }
}

#[test]
fn shared_time_reaches_all_tasks_after_the_history_and_never_exceeds_the_records() {
    let mut clock = TaskClock::default();
    let history_ends = &[Offset(2)];
    clock.begin_hold(
        HoldStart { history_ends, has_history: true, windows: TUMBLING, task_count: 3, processed: None },
        ms(0),
    );
    clock.share_time(None);
    assert!(!clock.note_record(0, Offset(0), Timestamp(50), PartitionIndex(1)), "the history is not held");
    watch(&mut clock, ms(0), HOLD);
    assert!(clock.next_release(iter::once(Unread::From(Timestamp(40)))).is_none());
    clock.note_record(0, Offset(1), Timestamp(40), PartitionIndex(2));
    let Release { time, tasks, .. } = release(&clock, &[Unread::Nothing]);
    assert_eq!((time.shared, tasks.len()), (Some(Timestamp(50)), 3));
    clock.note_release(time, &tasks);
    assert!(!clock.holds_any());
    assert!(clock.note_record(0, Offset(2), Timestamp(60), PartitionIndex(1)));
    watch(&mut clock, HOLD, HOLD + HOLD_STEP);
    assert!(release(&clock, &[Unread::Nothing]).time.shared < Some(Timestamp(60)));
}

#[test]
fn a_survey_lets_a_task_release_up_to_the_earliest_unread_time() {
    let mut clock = mixed_task_clock(Timestamp(900));
    clock.note_check_ends(&PendingRows::default(), vec![Offset(30_000)]);
    assert_eq!(clock.note_positions(&[Offset(1)]), Some((0, Offset(1)..Offset(30_000))));
    clock.note_survey(0, Offset(20_000), Some(Timestamp(300)));
    assert_eq!(clock.note_positions(&[Offset(1)]), Some((0, Offset(20_000)..Offset(30_000))));
    assert_eq!(release(&clock, &[Unread::Nothing]).time, up_to(0), "the survey is not complete");
    clock.note_survey(0, Offset(30_000), Some(Timestamp(600)));
    for (position, limit) in [(1, 300), (20_000, 600), (30_000, 900)] {
        assert_eq!(clock.note_positions(&[Offset(position)]), None);
        assert_eq!(release(&clock, &[Unread::Nothing]).time, up_to(limit));
    }
}

#[test]
fn a_stage_releases_nothing_while_a_writer_is_behind_and_pauses_between_its_waits() {
    let mut clock = StageClock::new(ms(0));
    clock.note_mixed();
    clock.note_writers(None);
    clock.begin_round(ms(0));
    clock.note_held(Timestamp(500));
    assert_eq!(clock.end_round(), None);
    assert!(!clock.needs_writers(ms(999)) && clock.needs_writers(HOLD));

    clock.begin_round(ms(3_000));
    assert_eq!((clock.end_round(), clock.release_due_at()), (None, Some(ms(3_000) + HOLD_STEP)));

    clock.note_writers(Some((ms(3_200), PendingRows::default())));
    clock.begin_round(ms(3_300));
    assert_eq!((clock.end_round(), clock.release_due_at()), (Some(up_to(500)), None));
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn up_to(limit: i64) -> ReleasedTime {
    ReleasedTime { limit: Timestamp(limit), is_last: false, shared: None }
}

fn stream_end(offset: u64) -> SourceEnd {
    SourceEnd { offset: Offset(offset), is_delayed: true }
}

/// Takes a round up to its reading.
fn steps_of_round(clock: &mut RoundClock<Duration>, needs_writers: bool) -> Vec<RoundStep> {
    clock.begin_round(needs_writers);
    let mut steps = Vec::new();
    loop {
        let step = clock.next_step().expect("a round ends with its reading");
        match step {
            NoteEnds(_) => clock.note_ends(&[], ms(0)),
            WaitForWriters => clock.note_writers(Some((ms(0), PendingRows::default()))),
            RoundStep::Read => return steps,
        }
        steps.push(step);
    }
}

/// The clock of a repartition task with one operator task, which has started at time 0 and at the offsets 0.
fn task_clock(history_ends: &[Offset]) -> TaskClock<Duration> {
    let has_history = history_ends.iter().any(|end| end.0 > 0);
    let mut clock = TaskClock::default();
    clock.begin_hold(HoldStart { history_ends, has_history, windows: TUMBLING, task_count: 1, processed: None }, ms(0));
    clock
}

/// The clock of a task that has held one record of a mixed source long enough, and has begun its check.
fn mixed_task_clock(time: Timestamp) -> TaskClock<Duration> {
    let mut clock = task_clock(&[Offset(0)]);
    clock.note_mixed();
    clock.note_record(0, Offset(0), time, TASK);
    watch(&mut clock, ms(0), HOLD);
    assert!(clock.begin_check(HOLD));
    clock
}

/// Lets a task read the ends of its sources at each step.
fn watch(clock: &mut TaskClock<Duration>, mut now: Duration, until: Duration) {
    while now < until {
        now += HOLD_STEP;
        clock.note_sources_seen(now);
    }
}

fn release(clock: &TaskClock<Duration>, unread: &[Unread]) -> Release {
    clock.next_release(unread.iter().copied()).expect("a time is held")
}
