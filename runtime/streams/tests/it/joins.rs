//! Joins and tables: worked examples, time, large groups, memory, and the changelog. `random_joins` checks them
//! against a model.

use bytes::Bytes;
use levada_model::limits::{GROUP_KEY_BYTES_MAX, WINDOW_PLAN_BYTES_MAX};
use levada_model::{Offset, Timestamp};
use levada_soak::is_soak;
use levada_streams::JoinKind::{Full, Inner, Left, Right};
use levada_streams::{
    Grace, JoinKind, JoinOptions, JoinShape, KeyedRecord, Operator, OperatorOptions, RestoreError, TIME_MS_MAX,
};

use crate::support::{Concat, NOW, Task, all, calls, lines, show_outcome, with_roles};

const STREAM_TABLE: JoinShape = JoinShape::StreamTable { history: Grace::EventTime(60_000) };

#[test]
fn a_record_of_a_stream_gets_the_row_that_was_valid_at_its_time() {
    for (records, pairs) in [
        // Both topics are stored: the copies come first, and then all records in the order of time.
        (
            "C:k=A@100 C:k=B@300 C:k@500 L:k=s@50 R:k=A@100 L:k=s@200 R:k=B@300 L:k=s@300 R:k@500 L:k=s@600",
            "k=s,A@50 k=s,A@200 k=s,B@300 k=s,@600",
        ),
        ("R:k=A@100 R:k=B@300 L:k=s@200", "k=s,A@200"),
        ("R:k=A@150 L:k=s@100", "k=s,A@100"),
        // The replaced row stays for the history. After that, its records are late.
        ("R:k=A@100 R:k=B@300 R:j=C@60300 L:k=s@200", "k=s,A@200"),
        ("R:k=A@100 R:k=B@300 R:j=C@60301 L:k=s@200", ""),
        ("R:k=A@100 R:k=B@300 R:k=C@70000 L:k=s@200 L:k=s@400", "k=s,B@400"),
        ("R:k=A@100 R:k=B@300 C:j=C@70000 L:k=s@200", "k=s,A@200"),
        // A row is not older than the one before it.
        ("R:k=A@300 R:k=B@100 L:k=s@200 L:k=s@300", "k=s,A@200 k=s,B@300"),
        ("R:k=A@100 R:k@200 R:k=B@300 L:k=s@199 L:k=s@200 L:k=s@300", "k=s,A@199 k=s,@200 k=s,B@300"),
        ("R:=A@1 l:=s@2 L:k@3", "=s,@2"),
    ] {
        check(join(STREAM_TABLE, Left), records, pairs);
    }
    check(join(STREAM_TABLE, Inner), "L:k=s@1 R:k=A@2 L:k=t@3 l:k=u@4", "k=t,A@3");
}

#[test]
fn streams_match_within_their_times_and_an_outer_record_waits_for_its_grace() {
    for (kind, [before, after, grace], records, pairs) in [
        (Inner, [5, 5, 0], "L:k=a@0 R:k=x@5 R:k=y@6", "k=a,x@5"),
        (Left, [5, 5, 2], "L:k=a@0 R:j=x@7", ""),
        (Left, [5, 5, 2], "L:k=a@0 R:j=x@7 R:j=y@8", "k=a,@0"),
        (Left, [5, 5, 2], "L:k=a@0 R:k=x@6 R:k=y@5 R:j=z@99", "k=a,y@5"),
        (Left, [5, 5, 60_000], "L:k=a@0 R:k=x@4 R:j=z@99999", "k=a,x@4"),
        (Inner, [2, 5, 10], "L:k=a@10 R:k=w@7 R:k=x@8 R:k=y@15 R:k=z@16", "k=a,x@10 k=a,y@15"),
        (Right, [2, 5, 0], "L:k=a@0 R:j=x@0 L:i=b@2 L:i=c@3 L:i=d@99", "j=,x@0"),
        (Full, [5, 5, 0], "l:=a@0 r:=x@0 L:k=b@1 R:j=y@1 L:i=c@99", "=a,@0 =,x@0 k=b,@1 j=,y@1"),
        // A stream that joins itself.
        (Inner, [1, 1, 0], "R:k=a@0 L:k=a@0 R:k=b@1 L:k=b@1", "k=a,a@0 k=a,b@1 k=b,a@1 k=b,b@1"),
    ] {
        check(join(streams(before, after, grace), kind), records, pairs);
    }
}

#[test]
fn a_change_of_a_table_gives_the_new_row_or_a_tombstone_if_there_was_one() {
    let changes = "L:k=a@1 R:k=x@3 L:k@5 R:k=y@6 R:k@7 R:k@8";
    check(join(JoinShape::Tables, Inner), changes, "k=a,x@3 k=,@5");
    check(join(JoinShape::Tables, Full), changes, "k=a,@1 k=a,x@3 k=,x@5 k=,y@6 k=,@7");
    let orders = "R:c1=X L:o1>c1=a L:o2>c1=b R:c1=Y L:o1>c2=c R:c1";
    check(
        join(JoinShape::ForeignKey { keeps_left_time: false }, Inner),
        orders,
        "o1=a,X@0 o2=b,X@0 o1=a,Y@0 o2=b,Y@0 o1=,@0 o2=,@0",
    );
    check(
        join(JoinShape::ForeignKey { keeps_left_time: false }, Left),
        orders,
        "o1=a,X@0 o2=b,X@0 o1=a,Y@0 o2=b,Y@0 o1=c,@0 o2=b,@0",
    );
    let rows = "+:k@1 +:k=a@2 +:k=b@3 +:k@4 +:k@5";
    check(OperatorOptions::Table { gives_old_rows: false }, rows, "k=,a@2 k=,b@3 k=,@4");
    check(OperatorOptions::Table { gives_old_rows: true }, rows, "k=,a@2 k=a,b@3 k=b,@4");
}

#[test]
fn an_outcome_names_late_and_skipped_records_and_the_cause_of_each_pair() {
    let long = "k".repeat(GROUP_KEY_BYTES_MAX + 1);
    let text = format!("R:k=x@20 L:k@20 L:k=a@-1 L:{long}=a@20 L:k=b@18 L:k=c@17 L:j=d@3 L:j=e@{TIME_MS_MAX}");
    let mut operator = Operator::new(join(streams(5, 5, 2), Left), true);
    let outcome = operator.process(calls(&Concat(1)), &with_roles(&text)).expect("an outcome");
    assert_eq!(show_outcome(&outcome).collect::<Vec<_>>(), ["k=b,x@20", "k=c,x@20", "j=d,@3"]);
    assert_eq!(outcome.pairs.iter().map(|pair| pair.record).collect::<Vec<_>>(), [4, 5, 6].map(Some));
    assert_eq!((outcome.skipped, outcome.late.iter().map(|late| late.index).collect::<Vec<_>>()), (3, vec![5, 6]));
}

#[test]
fn released_and_idle_time_close_outer_records() {
    let mut task = Task::with(join(streams(5, 5, 2), Left), true);
    let held = with_roles("L:k=a@0 L:j=b@50").into_iter().map(|record| KeyedRecord { is_held: true, ..record });
    assert!(task.lines(&Concat(1), &held.collect::<Vec<_>>()).is_empty());
    task.operator.release_time(Timestamp(50));
    assert_eq!(task.lines(&Concat(1), &[]), ["k=a,@0"]);
    task.commit(b"");
    task.restart().expect("a valid log");
    assert_eq!(task.operator.next_idle_close(), Some(Timestamp(NOW + 8)));
    task.operator.advance_idle(Timestamp(NOW + 8));
    assert_eq!(task.lines(&Concat(1), &[]), ["j=b,@50"]);
    assert!(task.operator.has_changes());
    task.commit(b"");
    assert_eq!((task.operator.memory_bytes(), task.operator.has_changes()), (0, false));
}

#[test]
fn a_bounded_join_needs_no_limit_of_time() {
    let mut operator = Operator::bounded(join(streams(TIME_MS_MAX, TIME_MS_MAX, TIME_MS_MAX), Full), true);
    let text = format!("L:k=a@{TIME_MS_MAX} R:j=y@{TIME_MS_MAX} R:k=x@0");
    assert_eq!(lines(&mut operator, &Concat(1), &with_roles(&text)), [format!("k=a,x@{TIME_MS_MAX}")]);
    operator.finish();
    assert_eq!(lines(&mut operator, &Concat(1), &[]), [format!("j=,y@{TIME_MS_MAX}")]);
}

#[test]
fn a_row_with_many_partners_gives_each_pair_once_over_commits_and_restores() {
    let count = if is_soak() { 1_000_000 } else { 5_000 };
    for (shape, role) in [(streams(5, 5, 0), "L:k"), (JoinShape::ForeignKey { keeps_left_time: false }, "L:#>k")] {
        let mut task = Task::with(join(shape, Left), true);
        let partners: String = (0..count).map(|n| format!("{}={n}@1 ", role.replace('#', &n.to_string()))).collect();
        task.lines(&Concat(1), &with_roles(&partners));
        let mut records = &with_roles("R:k=x@2")[..];
        let mut next = 0;
        let mut calls_count = 0;
        while !records.is_empty() || task.operator.has_backlog() {
            task.operator.set_plan_rows_max(count / 10);
            let outcome = task.operator.process(calls(&Concat(1)), records).expect("an outcome");
            for pair in outcome.pairs.iter() {
                assert_eq!((pair.left, pair.right), (Some(next.to_string().as_bytes()), Some(&b"x"[..])));
                next += 1;
            }
            (records, calls_count) = (&records[outcome.used..], calls_count + 1);
            // Time that passes meanwhile removes no partner.
            task.operator.advance_idle(Timestamp(NOW + 100));
            assert!(task.operator.has_changes() || outcome.pairs.is_empty());
            task.commit(b"");
            match calls_count {
                3 => drop(task.restart().expect("a valid log")),
                6 => task.evict(usize::MAX),
                _ => (),
            }
        }
        assert_eq!(next, count);
        assert!(calls_count >= 10);
    }
}

#[test]
fn a_call_ends_at_its_limit_of_bytes_but_not_inside_an_offset() {
    let text = format!("{} R:k={}@1 R:j=x@1", "L:k=a@1 ".repeat(8), "x".repeat(WINDOW_PLAN_BYTES_MAX / 4));
    let mut records = with_roles(&text);
    for (last_offset, used, pairs) in [(9, 9, 4), (8, 10, 8)] {
        records[9].offset = Offset(last_offset);
        let outcome = Operator::new(join(streams(5, 5, 0), Inner), true).process(calls(&Concat(1)), &records);
        assert_eq!(outcome.map(|outcome| (outcome.used, outcome.pairs.len())), Ok((used, pairs)));
    }
}

#[test]
fn the_state_of_a_join_of_streams_does_not_grow_with_its_keys() {
    let batches = if is_soak() { 10_000 } else { 12 };
    let mut operator = Operator::new(join(streams(500, 500, 500), Left), true);
    let mut pairs = 0;
    let mut sizes = Vec::new();
    for batch in 0..batches {
        let text: String = (batch * 1_000..(batch + 1) * 1_000).map(|n| format!("L:{n:08}=a@{n} ")).collect();
        let allocated = allocation_counter::measure(|| {
            pairs += lines(&mut operator, &Concat(1), &with_roles(&text)).len();
            operator.commit_in_memory();
        });
        sizes.push((operator.part_count(), operator.memory_bytes(), allocated.bytes_current));
    }
    assert_eq!(pairs, batches * 1_000 - 1_001);
    assert!(sizes[2..].iter().all(|size| (size.0, size.1) == (1_001, sizes[2].1)));
    let growth: i64 = sizes[4..].iter().map(|size| size.2).sum();
    assert!(growth < 100_000, "{growth} bytes");
}

#[test]
fn deleted_keys_leave_nothing_in_the_state() {
    for (options, records) in [
        (join(STREAM_TABLE, Left), "C:k=A R:k=A@1 R:k@2 R:k=B@3 R:k@4 R:j@5 L:i=s@99999"),
        (join(JoinShape::Tables, Full), "L:k=a R:k=x L:k R:k R:j"),
        (
            join(JoinShape::ForeignKey { keeps_left_time: false }, Left),
            "L:1>k=a L:1>j=b l:1=c L:1>k=d l:2=e R:k=x R:k l:1 l:2 l:3",
        ),
        (OperatorOptions::Table { gives_old_rows: true }, "+:k=a +:k +:j"),
    ] {
        let mut task = Task::with(options, true);
        for record in with_roles(records) {
            task.lines(&Concat(1), &[record]);
            task.commit(b"");
        }
        assert_eq!(task.operator.memory_bytes(), 0, "{records}");
    }
}

#[test]
fn a_sweep_divides_a_large_group_over_its_commits() {
    let mut task = Task::with(join(JoinShape::ForeignKey { keeps_left_time: false }, Inner), true);
    let text: String = (0..2_000).map(|n| format!("L:{n}>k={n} ")).collect();
    task.lines(&Concat(1), &with_roles(&text));
    task.commit(b"");
    task.operator.set_log_slack(160_000);
    let first = task.log[0].clone();
    let mut sizes = Vec::new();
    task.commit(&vec![0; 500_000]);
    while task.log[0] == first {
        task.commit(b"");
        sizes.extend(task.log.last().map(Bytes::len));
    }
    assert!(sizes.len() > 10 && sizes.iter().all(|size| *size < 21_000), "{sizes:?}");
    task.restart().expect("a valid log");
    let expected = (0..2_000).map(|n| format!("{n}={n},x@0"));
    assert_eq!(task.lines(&Concat(1), &with_roles("R:k=x")), expected.collect::<Vec<_>>());
}

#[test]
fn the_evicted_groups_of_a_batch_are_loaded_in_the_order_of_their_keys() {
    let mut task = Task::with(join(streams(5, 5, 0), Inner), true);
    let text: String = (0..100).map(|n| format!("L:{n}=a@1 ")).collect();
    task.lines(&Concat(1), &with_roles(&text));
    task.commit(b"");
    task.evict(usize::MAX);
    assert_eq!(task.lines(&Concat(1), &with_roles(&text.replace('L', "R"))).len(), 100);
    let gets = &task.file.lock().gets;
    assert!(gets.len() == 200 && gets[1..].is_sorted(), "{}", gets.len());
}

#[test]
fn an_eviction_keeps_the_groups_that_an_undo_needs() {
    let mut task = Task::with(join(JoinShape::Tables, Inner), true);
    task.lines(&Concat(1), &with_roles("R:k=x"));
    task.commit(b"");
    task.lines(&Concat(1), &with_roles("L:k=a"));
    task.lines(&Concat(1), &with_roles("L:k"));
    task.evict(usize::MAX);
    task.operator.undo();
    assert_eq!(task.lines(&Concat(1), &with_roles("R:k=y")), ["k=a,y@0"]);
}

#[test]
fn a_change_log_names_its_kind_of_operator() {
    let mut table = Task::with(OperatorOptions::Table { gives_old_rows: true }, true);
    let mut joined = Task::with(join(JoinShape::Tables, Left), true);
    for (task, store) in [(&mut joined, 1), (&mut table, 2)] {
        task.lines(&Concat(1), &with_roles("R:k=x"));
        task.commit(b"");
        assert_eq!(task.log[0][..4], [1, 3, store, 0]);
        assert!(task.search(&Concat(1), all()).is_empty(), "rows are no accumulators");
    }
    joined.log = table.log;
    assert_eq!(joined.restart(), Err(RestoreError::Malformed));
}

fn join(shape: JoinShape, kind: JoinKind) -> OperatorOptions {
    OperatorOptions::Join(JoinOptions { shape, kind })
}

fn streams(before_ms: i64, after_ms: i64, grace_ms: i64) -> JoinShape {
    JoinShape::Streams { before_ms, after_ms, grace_ms }
}

/// Checks a join twice: in one batch, and with a restart after each record.
#[track_caller]
fn check(options: OperatorOptions, text: &str, expected: &str) {
    let records = with_roles(text);
    assert_eq!(Task::with(options, true).lines(&Concat(1), &records).join(" "), expected, "{text}");
    let mut task = Task::with(options, true);
    let mut pairs = Vec::new();
    for record in records {
        pairs.extend(task.lines(&Concat(1), &[record]));
        task.commit(b"");
        task.restart().expect("a valid log");
    }
    assert_eq!(pairs.join(" "), expected, "{text}, with restarts");
}
