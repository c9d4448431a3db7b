//! State in a file: what it saves, how it is read, and what follows a failure. `random_runs` checks the rows.

use std::assert_matches;
use std::process::Command;
use std::sync::Arc;

use levada_model::Timestamp;
use levada_streams::{
    Emit, JoinKind, JoinOptions, JoinShape, MigrationCursor, Operator, OperatorOptions, ProcessError, Search,
    StateQuery, Windows,
};

use crate::support::{
    Concat, EVICTS_VARIABLE, Event, HOPPING, NOW, TUMBLING, Task, all, calls, events, keyed, show_outcome, with_roles,
};

#[test]
fn the_tests_of_single_rules_also_pass_when_each_commit_evicts_all_groups() {
    let mut tests = Command::new(std::env::current_exe().expect("a program"));
    tests.env(EVICTS_VARIABLE, "1").args(["examples::", "joins::", "queries::", "rules::", "sliding::"]);
    // These have evictions of their own, edit the log by hand, or are about groups in memory.
    for name in
        ["random_", "names_its_kind", "missing_or_cut_block", "too_many_sliding", "estimate_of_memory", "sweep_divides"]
    {
        tests.args(["--skip", name]);
    }
    let output = tests.output().expect("the tests");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("test rules::"), "{text}");
}

#[test]
fn a_batch_reads_each_of_its_groups_once_in_the_order_of_their_keys() {
    let (mut task, mut input) = evicted(2_000, 1);
    input.reverse();
    task.process(&Concat(1), &keyed(&[&input[..1_000], &input[..1_000]].concat()));
    let gets = &task.file.lock().gets;
    assert!(gets.len() == 1_000 && gets[1..].is_sorted());
}

#[test]
fn short_runs_with_evictions_between_them_do_not_read_the_whole_batch_again() {
    let (mut task, input) = evicted(1_000, 1);
    let records = keyed(&input);
    task.operator.set_plan_rows_max(20);
    let mut used = 0;
    while used < records.len() {
        used += task.operator.process(calls(&Concat(1)), &records[used..]).expect("an outcome").used;
        task.operator.evict(usize::MAX);
    }
    let reads = task.file.lock().gets.len();
    assert!(reads < 3 * records.len(), "{reads} reads");
}

#[test]
fn many_windows_close_in_the_order_of_their_keys_with_little_memory() {
    let sessions = Windows::Session { gap_ms: 3 };
    for windows in [TUMBLING, HOPPING, sessions] {
        let input: Vec<_> =
            (0..5_000).map(|n| (format!("{}", n * 7 % 2_500), 5 + n / 1_250, Some("x".to_owned()))).collect();
        let [mut plain, mut task] = [(); 2].map(|()| Task::new(windows, Emit::Final));
        plain.process(&Concat(1), &keyed(&input));
        // A part of the groups is newer in memory than in the file.
        for records in input.chunks(4_500) {
            task.evict(usize::MAX);
            task.process(&Concat(1), &keyed(records));
            task.commit(b"");
        }
        assert_eq!(close_in_steps(&mut task, 1_200_000), plain.rows("z@99"), "{windows:?}");
    }
}

#[test]
fn many_outer_records_close_in_the_order_of_their_arrival_with_little_memory() {
    let shape = JoinShape::Streams { before_ms: 5, after_ms: 5, grace_ms: 0 };
    let options = OperatorOptions::Join(JoinOptions { shape, kind: JoinKind::Left });
    let text: String =
        (0..4_000).map(|n| format!("{}:{}=x@1 ", if n % 4 == 0 { 'R' } else { 'L' }, n * 7 % 4_000)).collect();
    let [mut plain, mut task] = [(); 2].map(|()| Task::with(options, true));
    plain.lines(&Concat(1), &with_roles(&text));
    task.lines(&Concat(1), &with_roles(&text));
    task.commit(b"");
    task.evict(usize::MAX);
    let expected = plain.lines(&Concat(1), &with_roles("R:z=x@99"));
    assert_eq!((expected.len(), close_in_steps(&mut task, 700_000)), (3_000, expected));
}

#[test]
fn the_next_end_in_the_file_is_known_without_a_read() {
    let (mut task, _) = evicted(3, 1);
    task.restart().expect("a valid log");
    task.file.lock().calls_left = Some(0);
    assert_eq!(task.operator.pending_from(), Some(Timestamp(0)));
    assert_eq!(task.operator.next_idle_close(), Some(Timestamp(NOW + 9)));
    task.operator.advance_idle(Timestamp(NOW + 8));
    assert!(!task.operator.has_changes());
    task.operator.advance_idle(Timestamp(NOW + 9));
    assert!(task.operator.has_backlog() && task.operator.file_failure().is_none());
}

#[test]
fn large_groups_are_loaded_and_searched_a_few_at_a_time() {
    let (mut task, input) = evicted(40, 500_000);
    assert_eq!(task.search(&Concat(1), all()).len(), 40);
    assert_eq!(task.operator.memory_bytes(), 0, "a query loads nothing");
    task.operator.process(calls(&Concat(1)), &keyed(&input)).expect("an outcome");
    assert!(task.operator.evicted_bytes() > 15_000_000);
}

#[test]
fn a_page_of_a_query_reads_only_its_own_keys_in_the_file() {
    let (mut task, _) = evicted(2_000, 1);
    task.rows("000500a@1");
    task.commit(b"");
    task.file.lock().calls_left = Some(8);
    let page = task.state(StateQuery { key_from: Some("000500".to_owned()), limit: 3, ..all() });
    assert_eq!(page, ["000500 0..10 x@1", "000500a 0..10 x@1", "000501 0..10 x@1"]);
}

#[test]
fn an_eviction_frees_the_memory_of_the_keys_too() {
    let mut kept = None;
    let allocated = allocation_counter::measure(|| {
        let task = kept.insert(evicted(10_000, 1).0);
        task.log = Vec::new();
        task.file.lock().values = Arc::default();
    });
    assert!(allocated.bytes_current < 10_000, "{} bytes", allocated.bytes_current);
    assert_eq!(kept.expect("a task").operator.part_count(), 10_000);
}

#[test]
fn evicted_windows_expire_without_a_read_and_the_next_checkpoint_removes_them() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.rows("a@1 b@1 b@15");
    task.commit(b"");
    task.evict(usize::MAX);
    task.rows("c@100");
    task.commit(b"");
    assert_eq!(task.file.lock().gets.len(), 1, "only the new key is asked for");
    assert_eq!(task.state(all()), ["c 100..110 x@100"]);
    assert!(task.operator.file_has_garbage());
    task.evict(usize::MAX);
    assert_eq!((task.operator.part_count(), task.operator.file_has_garbage()), (1, false));
    assert_eq!(task.file.lock().values.len(), 4, "two heads, one group and its end");
}

#[test]
fn a_start_from_the_file_needs_only_the_log_after_its_checkpoint() {
    let (mut task, _) = evicted(3, 1);
    task.log.fill("damaged".into());
    task.rows("000001@2=y");
    task.commit(b"note");
    assert_eq!(task.restart(), Ok("note".into()));
    assert_eq!(task.rows("z@10"), ["000000 0..10 x@1", "000001 0..10 xy@2", "000002 0..10 x@1"]);

    let mut table = Operator::new(OperatorOptions::Table { gives_old_rows: true }, true);
    assert!(table.start_from(Arc::new(task.file.clone())).is_err(), "the file is that of an aggregate");
}

#[test]
fn a_migration_converts_each_group_once_and_can_be_rolled_back() {
    let (mut task, _) = evicted(2_500, 1);
    let before = task.state(all());
    assert_eq!(task.operator.migrate(calls(&Concat(2)), &mut MigrationCursor::default(), usize::MAX), Ok(true));
    task.operator.rollback();
    task.evict(usize::MAX);
    assert_eq!(task.state(all()), before);
    // The first migration begins with a file, and the second one gets its file after the first step.
    for (version, value) in [(2, " x2@1"), (3, " x23@1")] {
        let mut cursor = MigrationCursor::default();
        while !task.operator.migrate(calls(&Concat(version)), &mut cursor, 1).expect("a step") {
            assert!(version == 3 || task.operator.evicted_bytes() > 100_000, "a step loads only a page");
            task.commit(b"");
            task.evict(usize::MAX);
        }
        task.commit(b"");
        task.lose_file();
        task.restart().expect("a valid log");
        assert_eq!(task.state(all()).iter().filter(|entry| entry.ends_with(value)).count(), 2_500);
    }
    task.rows("z@1=migrate");
    task.commit(b"");
    task.evict(usize::MAX);
    assert!(task.operator.test_migration(calls(&Concat(4)), &Concat(3)).is_err(), "it reads the last group");
}

#[test]
fn after_a_failed_read_no_call_gives_a_result_until_the_restore() {
    let (mut task, _) = evicted(1, 1);
    task.file.lock().calls_left = Some(0);
    let input = events("000000@1");
    assert_matches!(task.operator.process(calls(&Concat(1)), &keyed(&input)), Err(ProcessError::Unavailable(_)));
    task.file.lock().calls_left = None;
    assert_matches!(task.operator.process(calls(&Concat(1)), &keyed(&input)), Err(ProcessError::Unavailable(_)));
    assert!(Search::new(all()).step(&task.operator, calls(&Concat(1))).is_err());
    assert!(task.operator.changes(b"").is_err() && task.operator.checkpoint(b"").is_err());
    task.restart().expect("a valid log");
    assert_eq!(task.rows("000000@1 z@10"), ["000000 0..10 xx@1"]);
}

/// Closes all windows, and evicts after every other step.
fn close_in_steps(task: &mut Task, memory_max: usize) -> Vec<String> {
    let mut rows = Vec::new();
    task.operator.advance_idle(Timestamp(NOW + 90));
    task.operator.set_plan_rows_max(300);
    for step in 0.. {
        if !task.operator.has_backlog() {
            break;
        }
        rows.extend(show_outcome(&task.operator.process(calls(&Concat(1)), &[]).expect("an outcome")));
        task.commit(b"");
        if step % 2 == 1 {
            task.evict(usize::MAX);
        }
        assert!(task.operator.memory_bytes() < memory_max, "{} bytes", task.operator.memory_bytes());
    }
    rows
}

/// A task whose groups are all evicted, and their records.
fn evicted(keys: usize, value_bytes: usize) -> (Task, Vec<Event>) {
    let input: Vec<_> = (0..keys).map(|key| (format!("{key:06}"), 1, Some("x".repeat(value_bytes)))).collect();
    let mut task = Task::new(TUMBLING, Emit::Final);
    task.process(&Concat(1), &keyed(&input));
    task.commit(b"");
    task.evict(usize::MAX);
    (task, input)
}
