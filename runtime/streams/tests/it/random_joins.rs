//! Joins and tables with random records, batches, plan sizes, commits, aborts, kills and evictions, against nested
//! loops.

use std::collections::BTreeMap;

use levada_soak::quick_or_full;
use levada_streams::{Grace, JoinKind, JoinOptions, JoinShape, KeyedRecord, Operator, OperatorOptions, TIME_MS_MAX};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::join_model;
use crate::random_runs::{evictions, run_schedule, schedule};
use crate::support::{Concat, Task, lines, with_roles};

const KINDS: [JoinKind; 4] = [JoinKind::Inner, JoinKind::Left, JoinKind::Right, JoinKind::Full];

/// An operator, and its records as text.
type Case = (OperatorOptions, String);

proptest! {
    // `PROPTEST_CASES` makes a longer run.
    #![proptest_config(ProptestConfig { cases: quick_or_full(32, 256), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn aborts_kills_and_evictions_change_no_pair(
        (options, text) in cases(), schedule in schedule(), evictions in evictions(),
        rows_max in select(&[1, 2, 3, 1_000][..]),
    ) {
        let mut task = Task::with(options, true);
        let records = with_roles(&text);
        let done = run_schedule(&mut task, &Concat(1), &records, &schedule, &evictions, rows_max);
        assert_eq!((done.rows, done.late), expected(options, &records));
        task.commit(b"");
        // A checkpoint removes the expired parts from the file.
        task.evict(usize::MAX);
        let parts = task.operator.part_count();
        task.lose_file();
        task.restart().expect("a valid log");
        task.evict(usize::MAX);
        assert_eq!(task.operator.part_count(), parts);
    }

    #[test]
    fn a_bounded_operator_gives_each_pair_once((options, text) in cases(), split in 0..60_usize, rows_max in 1..4_usize) {
        check_bounded(options, &with_roles(&text), split, rows_max);
    }
}

fn cases() -> impl Strategy<Value = Case> {
    let history = select(&[0, 3, 12, TIME_MS_MAX, TIME_MS_MAX][..]);
    (0..9, 0..4_usize, 0..9_i64, 0..9_i64, history).prop_flat_map(|(shape, kind, before_ms, after_ms, keep_ms)| {
        let (shape, kind, roles) = match shape {
            0 => return with_records(OperatorOptions::Table { gives_old_rows: kind < 2 }, &["+:"]),
            1 | 2 => (
                JoinShape::StreamTable { history: Grace::EventTime(keep_ms) },
                kind % 2,
                &["L:", "L:", "R:", "R:", "C:", "l:"][..],
            ),
            3 => (JoinShape::Tables, kind, &["L:", "R:"][..]),
            4 | 5 => (
                JoinShape::ForeignKey { keeps_left_time: false },
                kind % 2,
                &["L:1>", "L:2>", "L:3>", "L:a>", "R:", "R:", "l:"][..],
            ),
            _ => {
                let roles = &["L:", "L:", "L:", "R:", "R:", "R:", "l:", "r:"][..];
                (JoinShape::Streams { before_ms, after_ms, grace_ms: keep_ms }, kind, roles)
            }
        };
        with_records(OperatorOptions::Join(JoinOptions { shape, kind: KINDS[kind] }), roles)
    })
}

/// Times rise with jumps. Some records are out of order, tombstones, or too long to be stored in place.
fn with_records(options: OperatorOptions, roles: &'static [&'static str]) -> BoxedStrategy<Case> {
    let keys = select(&["a", "a", "a", "b", "B", ""][..]);
    let steps = select(&[0, 0, 0, 1, 1, 1, 2, 3, 30][..]);
    let records = vec((select(roles), keys, steps, -30..20_i64, 0..6), 0..60).prop_map(move |records| {
        let mut now = 0;
        let records = records.into_iter().enumerate().map(|(index, (role, key, step, delay, form))| {
            now += step;
            let value = match form {
                0 => String::new(),
                1 => "=same".to_owned(),
                2 => format!("={index:030}"),
                _ => format!("={index}"),
            };
            format!("{role}{key}{value}@{} ", (now - delay.max(0)).max(0))
        });
        (options, records.collect())
    });
    records.boxed()
}

/// The pairs and the late records.
fn expected(options: OperatorOptions, records: &[KeyedRecord<'_>]) -> (Vec<String>, Vec<usize>) {
    let pairs = match options {
        OperatorOptions::Join(JoinOptions { shape, kind }) => match shape {
            JoinShape::Streams { before_ms, after_ms, grace_ms } => {
                return join_model::streams(kind, [before_ms, after_ms, grace_ms], records);
            }
            JoinShape::StreamTable { history: Grace::EventTime(TIME_MS_MAX) } => {
                join_model::stream_table(kind, records)
            }
            // The examples have the rules of a short history. Here it must not depend on commits.
            JoinShape::StreamTable { .. } => {
                let mut task = Task::with(options, true);
                let is_late = |index: &usize| !task.process(&Concat(1), &records[*index..=*index]).late.is_empty();
                let late = (0..records.len()).filter(is_late).collect();
                return (Task::with(options, true).lines(&Concat(1), records), late);
            }
            JoinShape::Tables | JoinShape::ForeignKey { .. } => {
                join_model::tables(kind, shape != JoinShape::Tables, records)
            }
        },
        _ => join_model::table(options == OperatorOptions::Table { gives_old_rows: true }, records),
    };
    (pairs, Vec::new())
}

/// A result that is a table continues with the records after `split`.
fn check_bounded(options: OperatorOptions, records: &[KeyedRecord<'_>], split: usize, rows_max: usize) {
    let (first, rest) = records.split_at(split.min(records.len()));
    let mut operator = Operator::bounded(options, true);
    operator.set_plan_rows_max(rows_max);
    let mut found = lines(&mut operator, &Concat(1), first);
    operator.commit_in_memory();
    operator.finish();
    found.extend(lines(&mut operator, &Concat(1), &[]));
    let mut wanted = match options {
        OperatorOptions::Join(JoinOptions { shape: JoinShape::Streams { before_ms, after_ms, .. }, kind }) => {
            let closed = [first, &with_roles("L:end=x@1000000")].concat();
            join_model::streams(kind, [before_ms, after_ms, 100_000], &closed).0
        }
        OperatorOptions::Join(JoinOptions { shape: JoinShape::StreamTable { .. }, kind }) => {
            join_model::stream_table(kind, first)
        }
        _ => {
            let changes = expected(options, first).0;
            assert_eq!(lines(&mut operator, &Concat(1), rest), expected(options, records).0[changes.len()..]);
            // The time of a change can be that of a deleted row.
            found.iter_mut().for_each(|pair| pair.truncate(pair.find('@').expect("a time")));
            current_rows(&changes, matches!(options, OperatorOptions::Table { .. }))
        }
    };
    found.sort();
    wanted.sort();
    assert_eq!(found, wanted);
}

/// The last pair of each key, without its time and without the old row of a table.
fn current_rows(changes: &[String], is_table: bool) -> Vec<String> {
    let mut last = BTreeMap::new();
    for change in changes {
        let fields: Vec<_> = change.split(['=', ',', '@']).collect();
        last.insert(fields[0], (if is_table { "" } else { fields[1] }, fields[2]));
    }
    last.retain(|_, rows| *rows != ("", ""));
    last.into_iter().map(|(key, (left, right))| format!("{key}={left},{right}")).collect()
}
