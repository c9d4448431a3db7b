//! Single rules: idle time, limits, failures of the aggregator, migration, memory, and damaged or long changelogs.

use std::assert_matches;

use bytes::Bytes;
use levada_extension::{Aggregator, NativeAggregator};
use levada_model::limits::{STATE_BLOCK_BYTES_MAX, WINDOW_PLAN_ROWS_MAX, WINDOWS_PER_RECORD_MAX};
use levada_model::{Offset, Timestamp};
use levada_streams::{Emit, Grace, MigrationCursor, ProcessError, RestoreError, TIME_MS_MAX, WindowOptions, Windows};

use crate::support::{Concat, Event, HOPPING, NOW, TUMBLING, Task, all, calls, events, keyed, show};

#[test]
fn idle_time_closes_a_window_also_after_a_restart() {
    let mut task = Task::new(TUMBLING, Emit::Final);
    task.rows("a@1 a@2");
    task.commit(b"");
    task.restart().expect("a valid log");
    assert_eq!(task.operator.next_idle_close(), Some(Timestamp(NOW + 8)));
    task.operator.advance_idle(Timestamp(NOW + 7));
    assert!(!task.operator.has_backlog() && !task.operator.has_changes());
    task.operator.advance_idle(Timestamp(NOW + 8));
    assert_eq!(task.rows(""), ["a 0..10 xx@2"]);
    assert!(task.operator.has_changes());
    task.commit(b"");
    assert!(!task.operator.has_changes());
}

#[test]
fn held_records_make_none_late_and_close_windows_up_to_a_release_also_after_a_restart() {
    let mut task = Task::new(TUMBLING, Emit::Final);
    let events = events("a@1 a@25 a@2 a@11");
    let mut records = keyed(&events);
    records.iter_mut().for_each(|record| record.is_held = true);
    let outcome = task.process(&Concat(1), &records);
    assert_eq!((outcome.rows.len(), outcome.late.len(), task.operator.stream_time()), (0, 0, None));
    task.operator.release_time(Timestamp(10));
    assert_eq!(task.rows(""), ["a 0..10 xx@2"]);
    task.commit(b"");
    task.restart().expect("a valid log");
    assert!(task.operator.holds_time());
    task.operator.release_time(Timestamp(TIME_MS_MAX));
    assert_eq!(task.rows(""), ["a 10..20 x@11"]);
    assert_eq!((task.operator.stream_time(), task.operator.holds_time()), (Some(Timestamp(25)), false));
}

#[test]
fn idle_time_makes_records_late_even_if_the_clock_is_set_back() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.rows("a@2");
    task.operator.advance_idle(Timestamp(NOW + 28));
    task.operator.advance_idle(Timestamp(0));
    assert_eq!(task.rows("a@25 a@31"), ["a 30..40 x@31"]);
    assert_eq!(task.operator.stream_time(), Some(Timestamp(31)));
}

#[test]
fn a_longer_grace_opens_no_window_again() {
    let mut task = Task::new(TUMBLING, Emit::Final);
    assert_eq!(task.rows("a@1 a@12"), ["a 0..10 x@1"]);
    task.operator.reconfigure(WindowOptions {
        windows: TUMBLING,
        grace: Grace::EventTime(50),
        emit: Emit::Final,
        offset_ms: 0,
    });
    assert_eq!(task.rows("a@13 a@2 b@69 a@14 b@70"), ["a 10..20 xxx@14"]);
}

#[test]
fn wrong_times_make_no_other_record_late() {
    let events = events(&format!("a@1 a@-1 a@{} a@{} a@86400000 a@2", TIME_MS_MAX + 1, i64::MAX));
    let mut records = keyed(&events);
    records[4].advances_to = Timestamp(1);
    let outcome = Task::new(TUMBLING, Emit::Changes).process(&Concat(1), &records);
    assert_eq!(
        outcome.rows.iter().map(show).collect::<Vec<_>>(),
        ["a 0..10 x@1", "a 86400000..86400010 x@86400000", "a 0..10 xx@2"]
    );
    assert_eq!(outcome.skipped, 3);
}

#[test]
fn the_largest_times_and_lengths_do_not_overflow() {
    let length = TIME_MS_MAX;
    for windows in [
        Windows::Hopping { size_ms: length, advance_ms: length - 1 },
        Windows::Sliding { difference_ms: length },
        Windows::Session { gap_ms: length },
    ] {
        let mut task = Task::with(
            WindowOptions { windows, grace: Grace::EventTime(length), emit: Emit::Final, offset_ms: 0 },
            true,
        );
        task.rows(&format!("a@{length} a@0"));
        task.operator.advance_idle(Timestamp(i64::MAX));
        assert!(!task.operator.has_backlog() && task.operator.next_idle_close().is_none());
    }
}

#[test]
fn windows_that_one_record_closes_come_in_several_plans_and_survive_a_kill_between_them() {
    let count = NativeAggregator::Count.build();
    let mut task = Task::new(TUMBLING, Emit::Final);
    let input = many_keys(WINDOW_PLAN_ROWS_MAX + 500);
    task.process(&*count, &keyed(&input));
    let mut rows = task.operator.process(calls(&*count), &keyed(&events("z@500"))).expect("an outcome").rows;
    assert!(rows.len() <= WINDOW_PLAN_ROWS_MAX && task.operator.has_backlog());
    task.commit(b"");
    task.restart().expect("a valid log");
    rows.extend(task.process(&*count, &[]).rows);
    assert!(rows.iter().map(|row| &*row.key).eq(input.iter().map(|event| event.0.as_str())));
}

#[test]
fn a_plan_ends_at_the_number_of_rows_that_was_set() {
    let mut task = Task::new(Windows::Hopping { size_ms: 100, advance_ms: 1 }, Emit::Changes);
    task.operator.set_plan_rows_max(250);
    let outcome = task.operator.process(calls(&Concat(1)), &keyed(&events("a@500 b@500 c@500 d@500")));
    assert_eq!(outcome.map(|outcome| (outcome.used, outcome.rows.len())), Ok((3, 300)));
}

#[test]
fn a_record_in_too_many_sliding_windows_fails() {
    let count = NativeAggregator::Count.build();
    let difference_ms = 200_000;
    for (aggregator, windows_max) in [(&Concat(1) as &dyn Aggregator, WINDOWS_PER_RECORD_MAX), (&*count, 100_000)] {
        let mut task = Task::new(Windows::Sliding { difference_ms }, Emit::Final);
        // The test appends empty windows to a commit, which is quicker than records.
        task.commit(b"");
        let mut block = task.log.remove(0).to_vec();
        for start in (0_i64..).take(windows_max + 1) {
            let bounds = [start, start + difference_ms].map(i64::to_le_bytes);
            block.extend([&[7, 1, 0, 0, 0, b'a'][..], bounds.as_flattened()].concat());
        }
        task.log.push(block.into());
        task.restart().expect("a valid log");
        let too_many = events(&format!("a@{windows_max}"));
        let most = events(&format!("a@{}", windows_max - 1));
        let error = task.operator.process(calls(aggregator), &keyed(&too_many)).expect_err("too many");
        assert!(error.to_string().contains(&format!("{} sliding windows", windows_max + 1)), "{error}");
        assert_eq!(task.process(aggregator, &keyed(&most)).used, 1);
    }
}

#[test]
fn records_with_the_same_offset_fail_together() {
    let events = events("a@1 a@2 a@3=fold");
    let mut task = Task::new(TUMBLING, Emit::Changes);
    let mut records = keyed(&events);
    records[2].offset = Offset(1);
    assert_eq!(task.operator.process(calls(&Concat(1)), &records).expect("an outcome").used, 1);
    assert_matches!(task.operator.process(calls(&Concat(1)), &records[1..]), Err(ProcessError::Record(_)));
    assert_eq!(task.rows("a@4"), ["a 0..10 xx@4"]);
}

#[test]
fn a_failed_merge_of_sessions_fails_the_record_that_joins_them() {
    let mut task = Task::with(
        WindowOptions {
            windows: Windows::Session { gap_ms: 5 },
            grace: Grace::EventTime(20),
            emit: Emit::Final,
            offset_ms: 0,
        },
        true,
    );
    task.rows("a@0=merge a@8");
    assert_matches!(task.operator.process(calls(&Concat(1)), &keyed(&events("a@4"))), Err(ProcessError::Record(_)));
    assert_eq!(task.rows("b@99"), ["a 0..0 merge@0", "a 8..8 x@8"]);
}

#[test]
fn a_failed_result_or_merge_of_panes_fails_only_its_window() {
    let mut task = Task::new(HOPPING, Emit::Final);
    task.rows("a@1 b@1=merge c@1=result d@1 b@6");
    task.commit(b"");
    let entries = task.search(&Concat(1), all());
    assert_eq!(
        entries.iter().map(|entry| entry.error.as_deref()).collect::<Vec<_>>(),
        [None, Some("merge"), None, Some("result"), None]
    );
    let outcome = task.process(&Concat(1), &keyed(&events("z@99")));
    assert_eq!(outcome.rows.iter().map(show).collect::<Vec<_>>(), ["a 0..10 x@1", "d 0..10 x@1", "b 5..15 x@6"]);
    assert_eq!(
        outcome.failed.iter().map(|(row, _)| show(row)).collect::<Vec<_>>(),
        ["b 0..10 null@6", "c 0..10 null@1"]
    );
    assert_eq!(outcome.failed[1].0.accumulator, "result");
}

#[test]
fn a_migration_changes_all_accumulators_or_none() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.process(&Concat(1), &keyed(&many_keys(2_500)));
    assert_eq!(task.operator.test_migration(calls(&Concat(2)), &Concat(1)), Ok(()));
    assert_eq!(task.operator.migrate(calls(&Concat(2)), &mut MigrationCursor::default(), usize::MAX), Ok(true));
    task.rows("z@1=migrate");
    let error = task.operator.test_migration(calls(&Concat(3)), &Concat(2)).expect_err("one key fails");
    assert_eq!(error.to_string(), r#"key "z": migrate"#);
    assert!(task.operator.migrate(calls(&Concat(3)), &mut MigrationCursor::default(), usize::MAX).is_err());
    task.commit(b"");
    task.restart().expect("a valid log");
    assert_eq!(task.operator.state_version(), Some(2));
    assert_eq!(task.state(all()).iter().filter(|entry| entry.ends_with(" x2@1")).count(), 2_500);
}

#[test]
fn a_closed_window_is_kept_for_one_more_length() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    for (input, parts) in [("a@1 b@19", 2), ("c@20", 2)] {
        task.rows(input);
        task.commit(b"");
        assert_eq!(task.operator.part_count(), parts);
    }
    task.operator.advance_idle(Timestamp(NOW + 20));
    assert!(task.operator.has_changes());
    task.commit(b"");
    assert_eq!(task.operator.memory_bytes(), 0);
}

#[test]
fn the_estimate_of_memory_is_close_to_what_is_allocated() {
    let count = NativeAggregator::Count.build();
    let input = many_keys(12_000);
    let mut task = Task::new(TUMBLING, Emit::Final);
    let allocated = allocation_counter::measure(|| {
        task.process(&*count, &keyed(&input));
        task.commit(b"");
        task.log.clear();
    });
    let percent = task.operator.memory_bytes() * 100 / usize::try_from(allocated.bytes_current).expect("a size");
    // The estimate must also cover keys and accumulators that are too long to be stored in place.
    assert!((95..140).contains(&percent), "{percent} %");
}

#[test]
fn sweeps_keep_the_log_near_the_size_of_the_state() {
    let count = NativeAggregator::Count.build();
    let input = many_keys(1_000);
    let mut task = Task::new(Windows::None, Emit::Changes);
    task.operator.set_log_slack(10_000);
    task.process(&*count, &keyed(&input));
    task.commit(b"");
    let state_bytes = task.log[0].len();
    for _ in 0..200 {
        task.process(&*count, &keyed(&input[..100]));
        task.commit(b"");
        assert!(task.log.iter().map(Bytes::len).sum::<usize>() < 4 * state_bytes + 10_000);
    }
    let state = task.search(&*count, all());
    task.restart().expect("a valid log");
    assert_eq!(task.search(&*count, all()), state);
}

#[test]
fn a_small_state_has_a_small_log_with_the_default_slack() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    for _ in 0..100 {
        task.rows("a@1");
        task.commit(&[0; 10_000]);
        assert!(task.log.iter().map(Bytes::len).sum::<usize>() < 300_000);
    }
}

#[test]
fn a_missing_or_cut_block_fails_the_restore() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    // The state fills a block, so the log is not yet long enough for a sweep.
    let large: Vec<_> = (0..256).map(|key| format!("k{key}@1={}", "x".repeat(STATE_BLOCK_BYTES_MAX / 256))).collect();
    let large = large.join(" ");
    for (records, note_bytes) in
        [("a@1", 0), (&large, STATE_BLOCK_BYTES_MAX), ("a@1", 0), ("a@1", STATE_BLOCK_BYTES_MAX)]
    {
        task.rows(records);
        task.commit(&vec![0; note_bytes]);
    }
    let log = task.log.clone();
    assert_eq!((log.len(), log.iter().map(Bytes::len).max()), (7, Some(STATE_BLOCK_BYTES_MAX)));
    for lost in 0..log.len() {
        task.log = [&log[..lost], &log[lost + 1..]].concat();
        assert_matches!(task.restart(), Err(RestoreError::Missing(_)), "block {lost}");
    }
    let valid_cuts = (0..log[0].len()).filter(|size| {
        task.log = vec![log[0].slice(..*size)];
        task.restart() != Err(RestoreError::Malformed)
    });
    assert_eq!(valid_cuts.count(), 1, "only the commit without its one change is well-formed");
}

#[test]
fn a_block_has_the_documented_bytes() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.rows("a@12=x a@13=y");
    let page = include_str!("../../../../broker/docs/internals/formats/processor-state.md");
    let head = page.lines().find(|line| line.starts_with("{\"needed_from\"")).expect("an example");
    let expected = [
        &[1, 3, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0][..],
        b"\x04\0\0\0note",
        &u32::try_from(head.len()).expect("a size").to_le_bytes(),
        head.as_bytes(),
        b"\x0f\x01\0\0\0a",
        &[10, 20, 13, 0, 1].map(i64::to_le_bytes).concat(),
        b"\0\0\0\0\x02\0\0\0xy",
    ];
    assert_eq!(task.write(b"note").blocks, [Bytes::from(expected.concat())]);
}

/// One record at time 1 for each key, in the order of the keys.
fn many_keys(count: usize) -> Vec<Event> {
    (0..count).map(|number| (format!("{number:06}"), 1, Some("x".to_owned()))).collect()
}

#[test]
fn a_record_whose_window_would_end_after_the_largest_time_is_skipped() {
    let last_start = TIME_MS_MAX - TIME_MS_MAX % 10;
    for (windows, last) in [(TUMBLING, last_start - 1), (Windows::Sliding { difference_ms: 10 }, TIME_MS_MAX - 10)] {
        let events = events(&format!("a@{} a@{last}", last + 1));
        let outcome = Task::new(windows, Emit::Changes).process(&Concat(1), &keyed(&events));
        assert_eq!((outcome.skipped, outcome.rows.len(), outcome.rows[0].timestamp.0), (1, 1, last));
    }
}
