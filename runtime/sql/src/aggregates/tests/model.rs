//! Statistics, percentiles and the clauses of calls, against a naive model of rows with two columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{Aggregator, EntryAggregator};
use levada_model::Offset;
use proptest::test_runner::TestRng;
use serde_json::{Value as Json, json};

use super::entries::Sets;
use super::{MOMENT, aggregator, batch, below, fold, generators, group, plan, row, subtract};
use crate::aggregates::call::Change;
use crate::aggregates::tail::Tails;
use crate::aggregates::{GroupState, SqlAggregator};
use crate::faults::Faults;

/// `x` and `y`.
type Row = (Option<i64>, Option<i64>);

const TYPES: [&str; 4] = ["INT", "JSON", "DOUBLE", "DECIMAL(9,1)"];

/// The calls whose results do not depend on the order of the rows, each with its result.
fn model(rows: &[Row]) -> Vec<(&'static str, Json)> {
    let sorted = sort(rows.iter().filter_map(|row| row.0));
    let falling: Vec<_> = sorted.iter().rev().copied().collect();
    let different: Vec<_> = sorted.iter().copied().collect::<BTreeSet<_>>().into_iter().collect();
    let pairs: Vec<_> = rows.iter().filter_map(|row| row.0.zip(row.1)).collect();
    let xx = spread(pairs.iter().map(|pair| (pair.0, pair.0)));
    let yy = spread(pairs.iter().map(|pair| (pair.1, pair.1)));
    let xy = spread(pairs.iter().copied());
    let squares = spread(sorted.iter().map(|x| (*x, *x)));
    let count = sorted.len() as f64;
    let pair_count = pairs.len() as f64;
    let large: Vec<_> = rows.iter().filter_map(|row| Some(row.1? > 2)).collect();
    let filtered = sort(rows.iter().filter(|row| row.1 == Some(1)).filter_map(|row| row.0));
    let by_y = sort(pairs.iter().map(|(x, y)| (*y, *x)));
    let ordered = sort(rows.iter().map(|(x, y)| (y.is_none(), y.map(|y| -y), x.is_none(), *x)));
    let ordered: Vec<_> = ordered.into_iter().map(|row| row.3).collect();
    let by_both = sort(rows.iter().filter_map(|(x, y)| Some((*y, -(*x)?))));
    let kinds_of_y: BTreeSet<_> = rows.iter().map(|row| row.1).collect();
    let only_y = if kinds_of_y.len() == 1 { kinds_of_y.first() } else { None };
    let sum = different.iter().sum::<i64>();
    vec![
        ("MEDIAN(x)", json!(continuous(&sorted, 50))),
        ("QUANTILE_CONT(x, 0.99)", json!(continuous(&sorted, 99))),
        ("PERCENTILE_CONT(0.3) WITHIN GROUP (ORDER BY x DESC)", json!(continuous(&falling, 30))),
        ("PERCENTILE_DISC(0.25) WITHIN GROUP (ORDER BY x DESC)", json!(discrete(&falling, 25))),
        ("QUANTILE_DISC(x, 0)", json!(sorted.first())),
        ("PERCENTILE_DISC(x, 1)", json!(sorted.last())),
        ("APPROX_QUANTILE(x, 0.7)", json!(discrete(&sorted, 70))),
        ("APPROX_COUNT_DISTINCT(x)", json!(different.len())),
        ("SUM(DISTINCT x)", json!((count > 0.0).then_some(sum))),
        ("AVG(DISTINCT x ORDER BY y)", json!(sum as f64 / different.len() as f64)),
        ("MAX(DISTINCT x)", json!(sorted.last())),
        ("VARIANCE(x)", json!((count > 1.0).then(|| squares / (count - 1.0)))),
        ("VAR_POP(x)", json!(squares / count)),
        ("STDDEV(x)", json!((count > 1.0).then(|| (squares / (count - 1.0)).sqrt()))),
        ("STDDEV_POP(x)", json!((squares / count).sqrt())),
        ("COVAR_SAMP(x, y)", json!((pair_count > 1.0).then(|| xy / (pair_count - 1.0)))),
        ("COVAR_POP(x, y)", json!(xy / pair_count)),
        ("CORRELATION(x, y)", json!(xy / (xx * yy).sqrt())),
        ("BOOL_OR(y > 2)", json!(large.iter().max())),
        ("BOOL_AND(y > 2)", json!(large.iter().min())),
        ("COUNT_IF(y > 2)", json!((!large.is_empty()).then(|| large.iter().filter(|is_large| **is_large).count()))),
        ("COUNT(*) FILTER (WHERE y > 2)", json!(large.iter().filter(|is_large| **is_large).count())),
        ("MIN(x) FILTER (WHERE y = 1)", json!(filtered.first())),
        ("MEDIAN(x) FILTER (WHERE y = 1)", json!(continuous(&filtered, 50))),
        ("ARG_MAX(x, y)", json!(by_y.last().map(|pair| pair.1))),
        ("ARG_MIN(x, y)", json!(by_y.first().map(|pair| pair.1))),
        ("ANY_VALUE(x)", json!(sorted.first())),
        ("ANY_VALUE(x ORDER BY y DESC)", json!(ordered.iter().flatten().next())),
        ("ATTR(y)", json!(only_y)),
        ("FIRST(x ORDER BY y DESC)", json!(ordered.first())),
        ("LAST(x ORDER BY y DESC)", json!(ordered.last())),
        ("ARRAY_AGG(x ORDER BY y DESC)", json!((!rows.is_empty()).then_some(&ordered))),
        ("COLLECT_LIST(DISTINCT x) FILTER (WHERE x IS NOT NULL)", json!(different)),
        ("LISTAGG(CAST(x AS INT) ORDER BY y NULLS FIRST, x DESC)", join(by_both.iter().map(|pair| -pair.1))),
        ("GROUP_CONCAT(DISTINCT y ORDER BY y DESC)", join(kinds_of_y.iter().rev().flatten().copied())),
    ]
}

/// The calls that follow the order of the rows, each with its result. The first three can subtract.
fn ordered_model(rows: &[Row]) -> Vec<(&'static str, Json)> {
    let values: Vec<_> = rows.iter().map(|row| row.1).collect();
    vec![
        ("STRING_AGG(y)", join(values.iter().flatten().copied())),
        ("ARRAY_AGG(y)", json!((!rows.is_empty()).then_some(&values))),
        ("COLLECT_LIST(y)", json!(values)),
        ("FIRST(y)", json!(values.first())),
        ("LAST(y)", json!(values.last())),
    ]
}

fn sort<T: Ord>(values: impl Iterator<Item = T>) -> Vec<T> {
    let mut values: Vec<_> = values.collect();
    values.sort();
    values
}

fn join(values: impl Iterator<Item = i64>) -> Json {
    json!(values.map(|value| value.to_string()).reduce(|all, next| format!("{all},{next}")))
}

/// The sum of the products of the distances from the means.
fn spread(pairs: impl Iterator<Item = (i64, i64)> + Clone) -> f64 {
    let count = pairs.clone().count() as f64;
    let (x, y) = pairs.clone().fold((0.0, 0.0), |sums, pair| (sums.0 + pair.0 as f64, sums.1 + pair.1 as f64));
    pairs.map(|pair| (pair.0 as f64 - x / count) * (pair.1 as f64 - y / count)).sum()
}

fn discrete(sorted: &[i64], percent: usize) -> Option<i64> {
    sorted.get((sorted.len() * percent).div_ceil(100).max(1) - 1).copied()
}

fn continuous(sorted: &[i64], percent: usize) -> Option<f64> {
    let position = sorted.len().checked_sub(1)? * percent;
    let from = sorted[position / 100];
    let to = sorted[position.div_ceil(100)];
    Some(from as f64 + (to - from) as f64 * (position % 100) as f64 / 100.0)
}

fn aggregator_of(model: &[(&str, Json)], seed: u8, subtract: bool) -> Arc<SqlAggregator> {
    let calls: Vec<_> = model.iter().map(|call| call.0).collect();
    let input = format!("x {}, y INT", TYPES[usize::from(seed) % TYPES.len()]);
    plan(json!({"input": input, "calls": calls.join(", "), "subtract": subtract})).aggregator(None)
}

fn assert_row(actual: &str, model: &[(&str, Json)], seed: u8) {
    let actual: Json = actual.parse().expect("JSON");
    for (index, (call, expected)) in model.iter().enumerate() {
        let actual = &actual[format!("col_{index}")];
        assert!(is_close(actual, expected), "seed {seed}: {call} is {actual}, and not {expected}");
    }
}

fn is_close(a: &Json, b: &Json) -> bool {
    match (a, b) {
        (Json::Array(a), Json::Array(b)) => a.len() == b.len() && a.iter().zip(b).all(|(a, b)| is_close(a, b)),
        _ => a.as_f64().zip(b.as_f64()).map_or(a == b, |(a, b)| (a - b).abs() < 1e-8),
    }
}

/// Each call has another range, so that the values of one part may all lie beyond those of another.
fn random_rows(count: usize, random: &mut TestRng) -> Vec<Row> {
    let first = below(random, 300) as i64 - 200;
    let kinds = [2, 40, 400][below(random, 3)];
    let mut rows = Vec::new();
    for _ in 0..count {
        let x = (below(random, 8) > 0).then(|| first + below(random, kinds) as i64);
        rows.push((x, below(random, 6).checked_sub(1).map(|y| y as i64)));
    }
    rows
}

/// What follows `{"x":` in each row.
fn texts(rows: &[Row]) -> Vec<String> {
    rows.iter().map(|(x, y)| format!(r#"{},"y":{}"#, json!(x), json!(y))).collect()
}

fn change_in_memory(sql: &SqlAggregator, state: &mut GroupState, change: Change, values: &[impl ToString]) -> String {
    let mut faults = Faults::new(MOMENT.time);
    for value in values {
        let text = format!(r#"{{"x":{}}}"#, value.to_string());
        let record = (Offset(0), text.as_bytes());
        sql.apply(change, state, record, &mut Vec::new(), &mut Tails::Memory, &mut faults).expect("it applies");
    }
    let row = sql.finish(state, "[]", None, &mut faults).expect("a result").expect("a row");
    String::from_utf8(row.into()).expect("UTF-8")
}

#[test]
fn folds_and_subtractions_equal_the_model_with_and_without_entries() {
    for (seed, mut random) in generators().step_by(3) {
        let sql = aggregator_of(&model(&[]), seed, true);
        let mut rows = Vec::new();
        let mut sets = Sets::default();
        let mut state = sql.new_state();
        let empty = fold(&sql, &[], &batch(0, &texts(&[]))).expect("it folds");
        let mut plain = empty.clone();
        let mut with_set = empty.clone();
        for step in 0.. {
            let count = if step < 2 { step + 1 } else { 1 + below(&mut random, 50) };
            let in_memory = if step < 12 && step % 4 != 3 {
                let added = random_rows(count, &mut random);
                rows.extend(&added);
                plain = fold(&sql, &[plain], &batch(0, &texts(&added))).expect("it folds");
                with_set = sets.fold(&sql, &[with_set], &texts(&added));
                change_in_memory(&sql, &mut state, Change::Add, &texts(&added))
            } else if step >= 12 && rows.is_empty() {
                break;
            } else {
                let removed = (0..count.min(rows.len())).map(|_| rows.swap_remove(below(&mut random, rows.len())));
                let removed = texts(&removed.collect::<Vec<_>>());
                plain = subtract(&sql, plain, &batch(0, &removed)).expect("it subtracts");
                with_set = sets.subtract(&sql, with_set, &removed);
                change_in_memory(&sql, &mut state, Change::Subtract, &removed)
            };
            assert_row(&in_memory, &model(&rows), seed);
            assert_eq!(row(&sql, plain.clone()), in_memory, "seed {seed}, step {step}");
            assert_eq!(row(&sql, with_set.clone()), in_memory, "seed {seed}, step {step}");
        }
        assert_eq!((plain, sets.of(&sql, &with_set)), (empty, Vec::new()), "seed {seed}");
    }
}

#[test]
fn merges_equal_the_model_with_and_without_entries() {
    for (seed, mut random) in generators().step_by(3) {
        let sql = aggregator_of(&[model(&[]), ordered_model(&[])].concat(), seed, false);
        let mut rows = Vec::new();
        let mut sets = Sets::default();
        let mut plain_parts = Vec::new();
        let mut parts = Vec::new();
        for count in [2, 30, 160, 120] {
            let added = random_rows(count, &mut random);
            let batch = batch(rows.len(), &texts(&added));
            let position = below(&mut random, parts.len() + 1);
            plain_parts.insert(position, fold(&sql, &[], &batch).expect("it folds"));
            parts.insert(
                position,
                sql.fold_with(&group(&[], count), &batch, false, &mut sets).expect("it folds").remove(0),
            );
            rows.extend(added);
        }
        let plain = sql.merge(&group(&plain_parts, 0)).expect("it merges").remove(0);
        assert_row(&row(&sql, plain), &[model(&rows), ordered_model(&rows)].concat(), seed);

        let (mut merged, lacking) = sets.merge(&sql, &parts);
        for page in lacking.chunks(40) {
            let later = random_rows(1, &mut random);
            merged = sets.fold(&sql, &[merged], &texts(&later));
            merged = sql.add_entries(&merged, page, &mut sets).expect("it adds");
            rows.extend(later);
        }
        let expected = change_in_memory(&sql, &mut sql.new_state(), Change::Add, &texts(&rows));
        assert_row(&expected, &[model(&rows), ordered_model(&rows)].concat(), seed);
        assert_eq!(row(&sql, merged), expected, "seed {seed}");
    }
}

#[test]
fn a_frame_that_loses_its_oldest_rows_keeps_the_order_of_the_others() {
    for (seed, mut random) in generators() {
        let sql = aggregator_of(&ordered_model(&[])[..3], seed, true);
        let rows = random_rows(20, &mut random);
        let mut state = sql.new_state();
        change_in_memory(&sql, &mut state, Change::Add, &texts(&rows));
        for first in 1..=rows.len() {
            let actual = change_in_memory(&sql, &mut state, Change::SubtractOldest, &texts(&rows[first - 1..first]));
            assert_row(&actual, &ordered_model(&rows[first..])[..3], seed);
        }
    }
}

fn number(sql: &SqlAggregator, accumulator: &Bytes) -> f64 {
    row(sql, accumulator.clone()).parse::<Json>().expect("JSON")["col_0"].as_f64().expect("a number")
}

#[test]
fn an_approximate_count_is_close_and_small_and_the_same_after_merges_and_subtractions() {
    let [stream, table] = [false, true].map(|subtract| aggregator("INT", "APPROX_COUNT_DISTINCT(x)", subtract));
    let values: Vec<_> = (0..20_000).collect();
    let mut sets = Sets::default();
    let few = sets.fold(&stream, &[], &values[..4_095]);
    assert_eq!(number(&stream, &few), 4_095.0);
    let all = sets.fold(&stream, &[few], &values[4_000..]);
    let estimate = number(&stream, &all);
    assert!((estimate / 20_000.0 - 1.0).abs() < 0.04, "{estimate}");
    assert!(all.len() < 600 && sets.of(&stream, &all).len() < 4_096);

    let parts = [&values[..5_000], &values[4_500..7_000]].map(|part| sets.fold(&stream, &[], part));
    let (merged, lacking) = sets.merge(&stream, &parts);
    let merged = stream.add_entries(&merged, &lacking, &mut sets).expect("it adds");
    let more = sets.fold(&table, &[], &[&values[..8_000], &values[..500]].concat());
    let rest = sets.subtract(&table, more, &[&values[7_000..8_000], &values[..500]].concat());
    assert_eq!(number(&table, &rest), number(&stream, &merged));
    // The hash is a stored format.
    let stored = fold(&stream, &[], &batch(0, &[7])).expect("it folds");
    assert_eq!(stored, b"\x10\x11\x01101435993573312\n\x00"[..]);
}

#[test]
fn an_approximate_percentile_is_within_half_a_percent_and_keeps_few_values() {
    let (_, mut random) = generators().next().expect("a generator");
    let values: Vec<_> = (0..5_000).map(|_| 100_000 + below(&mut random, 900_000) as i64).collect();
    for (percent, factor) in [(1, 1.0), (50, 1e-9), (99, 1e200)] {
        let sql = aggregator("DOUBLE", &format!("APPROX_PERCENTILE(x, {percent}e-2)"), false);
        let mut sets = Sets::default();
        let all = sets.fold(&sql, &[], &values.iter().map(|x| json!(*x as f64 * factor)).collect::<Vec<_>>());
        let exact = discrete(&sort(values.iter().copied()), percent).expect("a value") as f64 * factor;
        assert!((number(&sql, &all) / exact - 1.0).abs() <= 0.005, "{percent}: {} for {exact}", number(&sql, &all));
        assert!(sets.of(&sql, &all).len() <= 900);
    }
}
