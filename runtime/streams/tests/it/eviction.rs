//! State in a scratch file: what it saves, how it is read, and what follows a failure. `random_runs` checks the rows.

use levada_streams::{Emit, ProcessError, Search, StateQuery, Windows};

use crate::support::{Concat, Event, TUMBLING, Task, all, calls, events, keyed};

#[test]
fn a_batch_and_the_windows_that_close_are_each_loaded_with_one_read() {
    let (mut task, input) = evicted(2_000, 1);
    task.process(&Concat(1), &keyed(&input[..1_000]));
    assert_eq!(task.scratch.lock().reads, [1_000]);
    assert_eq!(task.rows("z@10").len(), 2_000);
    assert_eq!(task.scratch.lock().reads, [1_000, 1_000]);
}

#[test]
fn large_groups_are_loaded_and_searched_a_few_at_a_time() {
    let (mut task, input) = evicted(40, 500_000);
    assert_eq!(task.search(&Concat(1), all()).len(), 40);
    assert!(task.operator.memory_bytes() < 10_000, "a query loads nothing");
    task.operator.process(calls(&Concat(1)), &keyed(&input)).expect("an outcome");
    assert_eq!(task.scratch.lock().reads.iter().max(), Some(&5));
    assert!(task.operator.evicted_bytes() > 15_000_000);
}

#[test]
fn an_eviction_frees_the_memory_that_it_reports() {
    let mut kept = None;
    let allocated = allocation_counter::measure(|| {
        let task = kept.insert(evicted(3_500, 1_000).0);
        task.log.clear();
        task.scratch.lock().values.clear();
    });
    let estimate = kept.expect("a task").operator.memory_bytes();
    let percent = estimate * 100 / usize::try_from(allocated.bytes_current).expect("a size");
    assert!((95..130).contains(&percent), "{percent} %");
}

#[test]
fn evicted_windows_expire_without_a_read_and_their_slots_are_used_again() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.rows("a@1 b@1 b@15");
    task.commit(b"");
    task.evict(usize::MAX);
    task.rows("c@100");
    task.commit(b"");
    assert_eq!((task.operator.part_count(), task.operator.evicted_bytes()), (1, 0));
    assert_eq!(task.rows("d@100 b@100"), ["d 100..110 x@100", "b 100..110 x@100"]);
    assert!(task.scratch.lock().reads.is_empty());
}

#[test]
fn a_migration_converts_evicted_groups_and_can_be_rolled_back() {
    let (mut task, _) = evicted(2_500, 1);
    let before = task.state(all());
    assert_eq!(task.operator.migrate(calls(&Concat(2)), 0, usize::MAX), Ok(None));
    task.operator.rollback();
    task.evict(usize::MAX);
    assert_eq!(task.state(all()), before);
    let mut cursor = Some(0);
    while let Some(from) = cursor {
        cursor = task.operator.migrate(calls(&Concat(2)), from, 1).expect("a step");
        assert!(task.operator.evicted_bytes() > 200_000, "a step loads only its groups");
        task.commit(b"");
        task.evict(usize::MAX);
    }
    task.restart().expect("a valid log");
    task.rows("z@1=migrate");
    task.commit(b"");
    task.evict(usize::MAX);
    assert_eq!(task.state(all()).iter().filter(|entry| entry.ends_with(" x2@1")).count(), 2_500);
    assert!(task.operator.test_migration(calls(&Concat(3)), &Concat(2)).is_err(), "it reads the last group");
}

#[test]
fn a_lost_write_gives_an_error_instead_of_the_old_value() {
    let mut task = Task::new(Windows::None, Emit::Changes);
    let mut files = Vec::new();
    for _ in 0..2 {
        task.rows("a@1");
        task.commit(b"");
        task.evict(usize::MAX);
        files.push(task.scratch.lock().values.clone());
    }
    task.scratch.lock().values = files.remove(0);
    let result = task.operator.process(calls(&Concat(1)), &keyed(&events("b@1 a@1")));
    assert!(matches!(result, Err(ProcessError::Unavailable(_))), "{result:?}");
    let mut search = Search::new(StateQuery { key: Some("a".to_owned()), ..all() });
    assert!(search.step(&task.operator, calls(&Concat(1))).is_err());
    assert!(task.operator.scratch_failure().is_some());
    task.restart().expect("a valid log");
    assert_eq!(task.rows("a@1"), ["a 0..0 xxx@1"]);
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
