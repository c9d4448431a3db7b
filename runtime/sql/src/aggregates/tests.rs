//! Aggregates through the calls of [`Aggregator`]: tables of cases, and random rows against a naive model.

mod entries;
mod keys;
mod model;

use std::sync::Arc;

use bytes::Bytes;
use levada_api::SqlAggregate;
use levada_extension::{
    Aggregator, CallBatch, FoldStep, Group, GroupWindow, Groups, ModuleCallError, Moment, NativeAggregator,
    SectionWriter,
};
use levada_fake_host::conformance;
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName};
use levada_soak::quick_or_full;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value as Json, json};

use super::{AggregateModule, AggregatePlan, AggregateQuery, SqlAggregator};
use crate::faults::Faults;
use crate::functions::{FunctionKind, functions};
use crate::syntax::{parse_expression, parse_select_list};
use crate::types::Type;

const MOMENT: Moment = Moment { time: Timestamp(0), seed: 0 };

fn plan(document: Json) -> AggregatePlan {
    let document: SqlAggregate = serde_json::from_str(&document.to_string()).expect("a document");
    AggregatePlan::of_document(&document, true).expect("a plan")
}

/// Builds an aggregator over one column, `x`.
fn aggregator(ty: &str, calls: &str, subtract: bool) -> Arc<SqlAggregator> {
    plan(json!({"input": format!("x {ty}"), "calls": calls, "subtract": subtract})).aggregator(None)
}

/// Rows with these values of `x`, at consecutive offsets.
fn batch(first_offset: usize, values: &[impl ToString]) -> CallBatch {
    let mut writer = SectionWriter::default();
    for (offset, value) in (first_offset as u64..).zip(values) {
        let row = format!(r#"{{"x":{}}}"#, value.to_string());
        writer.push(Offset(offset), Timestamp(0), None, Some(row.as_bytes()), &[]);
    }
    let section = writer.finish(TopicName::new("t").expect("a name"), PartitionIndex(0));
    CallBatch { moment: MOMENT, sections: vec![section] }
}

fn group(accumulators: &[Bytes], records: usize) -> Groups {
    let accumulators = accumulators.to_vec();
    let records = (0..records as u32).collect();
    Groups { moment: MOMENT, groups: vec![Group { key: "7".to_owned(), window: None, accumulators, records }] }
}

fn fold(aggregator: &SqlAggregator, start: &[Bytes], batch: &CallBatch) -> Result<Bytes, ModuleCallError> {
    Ok(aggregator.fold(&group(start, batch.record_count()), batch, false)?.remove(0))
}

fn subtract(aggregator: &SqlAggregator, from: Bytes, batch: &CallBatch) -> Result<Bytes, ModuleCallError> {
    Ok(aggregator.subtract(&group(&[from], batch.record_count()), batch)?.remove(0))
}

fn row(aggregator: &SqlAggregator, accumulator: Bytes) -> String {
    let result = aggregator.result(&group(&[accumulator], 0)).expect("a result").remove(0);
    result.map_or("no row".to_owned(), |row| String::from_utf8(row.into()).expect("UTF-8"))
}

/// The result of one call after some values are added, and others are added and subtracted. Both are lists with spaces.
fn value(ty: &str, call: &str, kept: &str, removed: &str) -> String {
    let aggregator = aggregator(ty, &format!("{call} AS v"), !removed.is_empty());
    let kept: Vec<_> = kept.split_whitespace().collect();
    let removed: Vec<_> = removed.split_whitespace().collect();
    let mut accumulator = fold(&aggregator, &[], &batch(0, &[&removed[..], &kept].concat())).expect("it folds");
    for value in removed {
        accumulator = subtract(&aggregator, accumulator, &batch(0, &[value])).expect("it subtracts");
    }
    let row = row(&aggregator, accumulator);
    row[r#"{"v":"#.len()..row.len() - 1].to_owned()
}

#[test]
fn the_example_of_each_aggregate_has_its_result() {
    for function in functions().filter(|function| function.kind() == FunctionKind::Aggregate) {
        assert_eq!(value("INT", function.example, "3 1 null 3", ""), function.result, "{}", function.example);
    }
}

#[test]
fn aggregates_of_unusual_values_are_exact() {
    for (ty, call, kept, removed, expected) in [
        ("INT", "COUNT(*)", "", "", "0"),
        ("INT", "SUM(x)", "null", "", "null"),
        ("INT", "SUM(x)", "null", "5", "null"),
        ("INT", "SUM(x)", "2147483647 1", "", "2147483648"),
        ("BIGINT", "SUM(x)", "9223372036854775807 1", "", "null"),
        ("BIGINT", "SUM(x)", "9223372036854775807", "9223372036854775807", "9223372036854775807"),
        ("DECIMAL(4,2)", "SUM(x)", "99.95 0.05", "", "100.00"),
        ("DOUBLE", "SUM(x)", "0.1 0.2", "", "0.3"),
        ("DOUBLE", "SUM(x)", "1 0.1", "1e20", "1.1"),
        ("DOUBLE", "SUM(x)", "5e-324", "1.7e308 1.7e308 -3", "5e-324"),
        ("DOUBLE", "SUM(x)", "1.7e308 1.7e308", "", "null"),
        ("DOUBLE", "SUM(x)", "-1e100 1e-100 1e100", "", "1e-100"),
        ("DOUBLE", "SUM(x)", "2", r#""NaN" "Infinity" 1e999"#, "2.0"),
        ("JSON", "SUM(x)", r#"1 "2" 0.5"#, "", "3.5"),
        ("JSON", "SUM(x)", "18446744073709551615 1", "", "18446744073709551616"),
        ("JSON", "SUM(x)", "1 2", "0.25", "3"),
        ("DOUBLE", "AVG(x)", "0.1 0.1 0.1", "", "0.1"),
        ("DOUBLE", "AVG(x)", "-1.7e308 -1.7e308", "", "-1.7e+308"),
        ("DOUBLE", "STDDEV_SAMP(x)", "1", "", "null"),
        ("DOUBLE", "STDDEV_SAMP(x)", "0.1 0.1 0.1", "1e300", "0.0"),
        ("BIGINT", "STDDEV_SAMP(x)", "9223372036854775805 9223372036854775806 9223372036854775807", "", "1.0"),
        ("STRING", "MAX(x)", r#""a\n" "é" "z""#, "", r#""é""#),
        ("JSON", "MIN(x)", "10 9.50", "1 9.50", "9.50"),
        ("JSON", "MAX(x)", r#"9 "100" 10 "20""#, r#"100 "1e2" "a""#, r#""100""#),
        ("JSON", "TOPK(x, 0, 1)", r#""9" 10"#, "", r#"[{"sort_col":10,"col0":0}]"#),
        ("TIMESTAMP", "MIN(x)", "5 -1 1709597109087", "", "-1"),
        ("JSON", "COUNT_DISTINCT(x)", r#"1 1.0 "1" {"a":1,"b":2} {"b":2,"a":1} null"#, "", "3"),
        ("INT", "LATEST_BY_OFFSET(x)", "1 2 null", "", "2"),
        ("INT", "LATEST_BY_OFFSET(x, FALSE)", "1 null", "", "null"),
        ("INT", "EARLIEST_BY_OFFSET(x)", "null 2 1", "", "2"),
        ("INT", "COLLECT_LIST(x)", "", "", "[]"),
        ("BYTES", "COLLECT_SET(x)", r#""AQ==" "AA==" "AQ==""#, "", r#"["AA==","AQ=="]"#),
        ("INT", "TOPK(x, -x, 2)", "1 null 3 2", "", r#"[{"sort_col":3,"col0":-3},{"sort_col":2,"col0":-2}]"#),
        ("JSON", "SUM(DISTINCT x)", r#"1 "1" 1.0 2.5"#, "2.50 7", "3.5"),
        ("JSON", "MEDIAN(x)", r#"1 "10" 2e0 true 3"#, r#""2" 1e30"#, "2.5"),
        ("DOUBLE", "MEDIAN(x)", "0.1 0.2", "", "0.15"),
        ("DOUBLE", "MEDIAN(x)", "-1.7e308 1.7e308", "", "0.0"),
        ("STRING", "MEDIAN(x)", r#""d" "a" "c" "b""#, "", r#""b""#),
        ("DATE", "MEDIAN(x)", "0 1", "", "43200000"),
        ("INT", "PERCENTILE_DISC(x, 0.7)", "1 2 3 4 5 6 7 8 9 10", "", "7"),
        ("INT", "APPROX_PERCENTILE(x, 1)", "2147483647", "", "2150000000.0"),
        ("INT", "CORR(x, 1)", "1 2", "", "null"),
        ("DOUBLE", "CORR(x, x)", "0.1 0.7 1e15", "1e300", "1.0"),
        ("JSON", "BOOL_AND(x)", "true null", "false", "true"),
        ("JSON", "APPROX_COUNT_DISTINCT(x)", r#"1 1.0 "1""#, "", "2"),
        ("JSON", "STRING_AGG(x, '')", r#""a" 1 null [2]"#, "", r#""a1[2]""#),
        (
            "JSON",
            "MAX_BY(x, x)",
            r#""2026-01-31T12:00:00Z" "2026-01-31T13:30:00+02:00""#,
            "",
            r#""2026-01-31T12:00:00Z""#,
        ),
        ("STRING", "ARRAY_AGG(x ORDER BY x DESC, 1)", r#""a" "ab" "" "a\u0000""#, "", r#"["ab","a\u0000","a",""]"#),
        ("INT", "ATTR(x)", "1 null", "", "null"),
        ("INT", "COUNT(*) FILTER (WHERE x > 1)", "1 2 null", "3", "1"),
    ] {
        assert_eq!(value(ty, call, kept, removed), expected, "{call} of {kept}, without {removed}");
    }
}

#[test]
fn a_value_that_is_no_number_is_counted_once_and_named() {
    for (ty, subject) in [("JSON", "SUM(x)"), ("DOUBLE", "x")] {
        let aggregator = aggregator(ty, "SUM(x) AS s, COUNT(*) AS n", true);
        let batch = batch(5, &["1.5", r#""7,5""#, "[]"]);
        let mut windows = group(&[], 3);
        windows.groups.push(windows.groups[0].clone());
        let accumulator = aggregator.fold(&windows, &batch, false).expect("it folds").remove(0);
        assert_eq!(row(&aggregator, accumulator.clone()), r#"{"s":1.5,"n":3}"#);
        let [fault] = &aggregator.take_faults().of_records[..] else { panic!("one cause") };
        assert_eq!(fault.cause, format!("gave NULL for {subject}: expected a number"));
        assert_eq!((&*fault.detail, &fault.offsets[..]), (r#"the value is "7,5""#, &[Offset(6), Offset(7)][..]));
        subtract(&aggregator, accumulator, &batch).expect("it subtracts");
        assert_eq!(aggregator.take_faults().of_records, []);
    }
}

#[test]
fn a_row_has_the_keys_the_window_and_expressions_if_it_passes_having() {
    let aggregator = plan(json!({
        "input": "a STRING KEY, b INT KEY, x INT",
        "calls": "SUM(x) AS s",
        "columns": "b, a, WINDOWEND - WINDOWSTART AS size, 10 / s AS tenth",
        "having": "s < 5",
    }))
    .aggregator(None);
    let rows = [2, 0, 5].map(|x| {
        let mut groups = group(&[fold(&aggregator, &[], &batch(0, &[x])).expect("it folds")], 0);
        groups.groups[0].key = r#"["é\"",4]"#.to_owned();
        groups.groups[0].window = Some(GroupWindow { start: Timestamp(10), end: Timestamp(30) });
        aggregator.result(&groups).expect("a result").remove(0)
    });
    let expected =
        [Some(r#"{"b":4,"a":"é\"","size":20,"tenth":5}"#), Some(r#"{"b":4,"a":"é\"","size":20,"tenth":null}"#), None];
    assert_eq!(rows, expected.map(|row| row.map(Bytes::from)));
    let faults = aggregator.take_faults().of_results;
    assert_eq!((&*faults[0].cause, faults[0].offsets.len()), ("gave NULL for 10 / s: division by zero", 1));
}

#[test]
fn a_json_key_stays_a_string_or_a_number() {
    assert_eq!([r#""7""#, "7"].map(|key| value_of_key("JSON", key)), [r#"{"x":"7"}"#, r#"{"x":7}"#]);
    assert_eq!([value_of_key("STRING", r#""7""#), value_of_key("DOUBLE", "7")], [r#"{"x":"7"}"#, r#"{"x":7.0}"#]);
}

fn value_of_key(ty: &str, key: &str) -> String {
    let aggregator = aggregator(&format!("{ty} KEY"), "", false);
    row(&aggregator, fold(&aggregator, &[], &batch(0, &[key])).expect("it folds"))
}

#[test]
fn a_wrong_aggregation_says_what_to_write() {
    for (columns, subtracts, expected) in [
        ("x", false, "x has several values in a group: add it to GROUP BY"),
        ("k, SUM(totl)", false, "no column totl"),
        ("SUM(k)", false, "SUM(k) needs a number, not STRING: write CAST(k AS DOUBLE)"),
        ("SUM(MAX(x))", false, "MAX is not allowed here"),
        ("SUM(x, x)", false, "wrong number of arguments for SUM"),
        ("TOPK(x, x)", false, "invalid number of values x: expected a constant from 1 to 1000"),
        ("TOPK(x, 1001)", false, "invalid number of values 1001"),
        ("LATEST_BY_OFFSET(x, 2, 3)", false, "expected TRUE to ignore NULL"),
        ("STDDEV(DISTINCT x)", false, "STDDEV cannot have DISTINCT: aggregate the rows of an inner SELECT DISTINCT"),
        ("STRING_AGG(DISTINCT k ORDER BY x)", false, "STRING_AGG with DISTINCT can be ordered only by its value"),
        ("STRING_AGG(k, k)", false, "invalid separator k: expected a string in quotes"),
        ("COLLECT_SET(k ORDER BY x)", false, "COLLECT_SET has an order of its own: write ARRAY_AGG"),
        ("PERCENTILE_CONT(x)", false, "PERCENTILE_CONT needs one value and a fraction"),
        ("PERCENTILE_DISC(x, 95)", false, "invalid fraction 95: expected a constant from 0 to 1"),
        ("CORR(x, k)", false, "CORR(x, k) needs a number, not STRING"),
        ("COUNT(*) FILTER (WHERE MAX(x) > 1)", false, "MAX is not allowed here"),
        ("m(x) FILTER (WHERE x > 1)", false, "m is a module: remove DISTINCT, ORDER BY and FILTER"),
        ("LAST(x)", true, "LAST(x) needs a stream, because the rows of a table have no order: add ORDER BY"),
        ("COUNT(*) FILTER (WHERE x < UNIX_TIMESTAMP())", true, "an aggregate over a table cannot subtract"),
        ("WINDOWSTART", false, "WINDOWSTART needs a window"),
        ("*", false, "the result of an aggregation cannot have *"),
        ("k, COUNT(*) AS k", false, "two columns have the name k"),
        ("m(x), other(x)", false, "one aggregation can call one aggregator module"),
        ("m(x, x)", false, "wrong number of arguments for m: expected 1"),
        ("LATEST_BY_OFFSET(x)", true, "LATEST_BY_OFFSET(x) needs a stream"),
        ("SUM(UNIX_TIMESTAMP() - x)", true, "an aggregate over a table cannot subtract UNIX_TIMESTAMP()"),
    ] {
        let query = AggregateQuery {
            input: vec![("k".to_owned(), Type::String), ("x".to_owned(), Type::Int)],
            keys: vec!["k".to_owned()],
            columns: parse_select_list(columns).expect("it parses"),
            having: Some(parse_expression("COUNT(*) > 0").expect("it parses")),
            is_windowed: false,
            subtracts,
            modules: ["m", "other"]
                .map(|name| AggregateModule {
                    name: name.to_owned(),
                    module: name.to_owned(),
                    parameters: vec![Type::Int],
                    returns: Type::Json,
                })
                .into(),
        };
        let error = AggregatePlan::new(&query).err().expect(columns);
        assert!(error.detail.starts_with(expected), "{columns}: {error}");
    }
}

#[test]
fn the_error_of_a_module_is_no_limit_of_sql_whatever_it_says() {
    let error = levada_extension::ModuleCallError::Failed { reason: "too large: the amount".to_owned() };
    assert!(!SqlAggregator::is_too_large(&error));
}

#[test]
fn a_list_beyond_its_limit_is_null_and_the_count_continues() {
    let long = format!("\"{}\"", "a".repeat(100_000));
    for call in ["COLLECT_LIST(x)", "STRING_AGG(x)", "ARRAY_AGG(x ORDER BY 1)"] {
        let aggregator = aggregator("STRING", &format!("{call} AS list, COUNT(*) AS n"), false);
        let full = fold(&aggregator, &[], &batch(0, &[&long; 11])).expect("the list overflows");
        let all = fold(&aggregator, &[full], &batch(11, &[&long])).expect("it takes further rows");
        let rows = aggregator.result(&group(&[all], 0)).expect("a row");
        assert_eq!(rows[0].as_deref(), Some(&br#"{"list":null,"n":12}"#[..]), "{call}");
    }
    let aggregator = aggregator("STRING", "COLLECT_LIST(x)", false);
    let values = [&[&*long; 9][..], &["null"; 20]].concat();
    let error = aggregator.fold(&group(&[], 29), &batch(0, &values), true).expect_err("too many results");
    assert!(error.to_string().contains("bytes at once"), "{error}");
    let aggregator = self::aggregator("STRING", "EARLIEST_BY_OFFSET(x, 9), LATEST_BY_OFFSET(x, 9)", false);
    let error = fold(&aggregator, &[], &batch(0, &[&long; 6])).expect_err("too long together");
    assert!(error.to_string().contains("the aggregates of a group would keep more"), "{error}");
}

#[test]
fn a_value_that_was_never_added_is_not_subtracted() {
    for call in ["MIN(x)", "COLLECT_LIST(x)"] {
        let aggregator = aggregator("INT", call, true);
        let accumulator = fold(&aggregator, &[], &batch(0, &[1])).expect("it folds");
        let error = subtract(&aggregator, accumulator, &batch(0, &[2])).expect_err("it is missing");
        assert!(error.to_string().contains("never added"), "{error}");
    }
}

#[test]
fn accumulators_keep_their_format() {
    let aggregator = aggregator("DOUBLE", "MAX(x), COUNT(*), SUM(x), LATEST_BY_OFFSET(x)", false);
    let stored = fold(&aggregator, &[], &batch(9, &["19.99", "null", "-0.5"])).expect("it folds");
    assert_eq!(stored, b"\x10\x03\x02\x07\xba\x1e\x07\x0119.99\n\x06\x0b-0.5\n"[..]);

    let aggregator = self::aggregator("DOUBLE", "COUNT(*), SUM(x)", false);
    let mut stored = fold(&aggregator, &[], &batch(0, &["1234.56", "0.01"])).expect("it folds");
    for _ in 0..28 {
        stored = aggregator.merge(&group(&[stored.clone(), stored], 0)).expect("it merges").remove(0);
    }
    assert!(stored.len() <= 22, "half a billion rows have {} bytes, which need an allocation", stored.len());
}

#[test]
fn a_percentile_and_an_ordered_list_keep_their_format() {
    let aggregator = aggregator("INT", "MEDIAN(x), MAX_BY(x, x > 1)", false);
    let stored = fold(&aggregator, &[], &batch(0, &[5, 1, 5])).expect("it folds");
    assert_eq!(stored, b"\x10\x00\x04\x00\x02\x06\x015\n\x011\n\x03\x015\n\x14\x01{\"k\":\"AQEB\",\"v\":5}\n"[..]);
}

#[test]
fn a_damaged_accumulator_gives_no_panic() {
    let calls = "COUNT(*), SUM(x), STDDEV_SAMP(x), MIN(x), TOPK(x, 3), HISTOGRAM(x), COLLECT_LIST(x), MEDIAN(x), \
        SUM(DISTINCT x), APPROX_COUNT_DISTINCT(x), STRING_AGG(x ORDER BY x)";
    let aggregator = aggregator("JSON", calls, true);
    let batch = batch(0, &["1e20", "-1e-20"]);
    let intact = fold(&aggregator, &[], &batch).expect("it folds");
    for position in 0..intact.len() {
        assert!(aggregator.result(&group(&[intact.slice(..position)], 0)).is_err(), "cut at {position}");
        for byte in [0, b'\n', 0x7f, 0xff] {
            let mut damaged = intact.to_vec();
            damaged[position] = byte;
            let damaged = [Bytes::from(damaged), intact.clone()];
            let results = [
                aggregator.result(&group(&damaged[..1], 0)).map(drop),
                aggregator.merge(&group(&damaged, 0)).map(drop),
                fold(&aggregator, &damaged[..1], &batch).map(drop),
                subtract(&aggregator, damaged[0].clone(), &batch).map(drop),
            ];
            assert!(position > 0 || results.iter().all(Result::is_err), "another version is rejected");
        }
    }
}

#[test]
fn each_call_of_a_module_has_its_own_arguments_and_accumulator() {
    let module = json!({"module": "m", "arguments": "x", "returns": "INT", "as": "low"});
    let further = json!([{"arguments": "x * 2", "returns": "INT", "as": "total"}]);
    let plan = plan(json!({"input": "x INT", "module": module, "further_calls": further}));
    let both = plan.aggregator(
        [NativeAggregator::Min, NativeAggregator::Sum].map(|native| native("".parse().expect("a pointer")).build()),
    );
    let changes = both.fold(&group(&[], 2), &batch(0, &[5, 1]), true).expect("it folds");
    let merged = both.merge(&group(&changes, 0)).expect("it merges").remove(0);
    assert_eq!(row(&both, merged), r#"{"low":1,"total":22}"#);
}

#[test]
fn a_module_gets_the_argument_and_keeps_its_part_of_the_accumulator() {
    let module = json!({"module": "m", "arguments": "1, x * 2", "returns": "INT", "as": "m"});
    let plan = plan(json!({"input": "x INT", "calls": "MAX(x) AS top", "module": module, "subtract": true}));
    let sum = plan.aggregator(Some(NativeAggregator::Sum("/1".parse().expect("a pointer")).build()));
    let changes = sum.fold(&group(&[], 3), &batch(0, &[1, 5, 2]), true).expect("it folds");
    assert_eq!(row(&sum, changes[1].clone()), r#"{"top":5,"m":12}"#);
    let merged = sum.merge(&group(&[changes[0].clone(), changes[2].clone()], 0)).expect("it merges").remove(0);
    let migrated = sum.migrate(sum.state_version(), &group(&[merged], 0)).expect("it migrates").remove(0);
    assert_eq!(row(&sum, subtract(&sum, migrated, &batch(0, &[5])).expect("it subtracts")), r#"{"top":2,"m":8}"#);

    let min = plan.aggregator(Some(NativeAggregator::Min("/1".parse().expect("a pointer")).build()));
    let accumulator = fold(&min, &[], &batch(0, &[1])).expect("it folds");
    assert_eq!(subtract(&min, accumulator, &batch(0, &[1])), Err(ModuleCallError::Unsupported));
}

#[test]
fn it_keeps_the_rules_of_all_aggregators() {
    for subtract in [false, true] {
        conformance::aggregator(&*aggregator("JSON", "COUNT(*), SUM(x), MIN(x)", subtract));
    }
}

/// All aggregates that can subtract.
const CALLS: &str = "COUNT(*) AS n, COUNT(x) AS count, COUNT_DISTINCT(x) AS different, SUM(x) AS sum, AVG(x) AS mean, \
    STDDEV_SAMP(x) AS spread, MIN(x) AS min, MAX(x) AS max, COLLECT_SET(x) AS values, TOPK(x, 3) AS top, \
    TOPKDISTINCT(x, 3) AS top_different, HISTOGRAM(x) AS histogram, COLLECT_LIST(x) AS list";

/// The row of [`CALLS`].
fn naive_row(rows: &[Option<i64>]) -> Json {
    let mut sorted: Vec<_> = rows.iter().flatten().copied().collect();
    sorted.sort_unstable();
    let mut different = sorted.clone();
    different.dedup();
    let count = sorted.len() as i64;
    let sum = sorted.iter().sum::<i64>();
    let spread = count * sorted.iter().map(|x| x * x).sum::<i64>() - sum * sum;
    let histogram = sorted.chunk_by(i64::eq).map(|equal| (equal[0].to_string(), json!(equal.len())));
    let null = if rows.contains(&None) { Some(None) } else { None };
    let values = different.iter().map(Some).chain(null);
    json!({
        "n": rows.len(), "count": count, "different": different.len(), "sum": (count > 0).then_some(sum),
        "mean": sum as f64 / count as f64, "spread": (spread as f64 / count as f64 / (count - 1) as f64).sqrt(),
        "min": sorted.first(), "max": sorted.last(), "values": values.collect::<Vec<_>>(),
        "top": sorted.iter().rev().take(3).collect::<Vec<_>>(),
        "top_different": different.iter().rev().take(3).collect::<Vec<_>>(),
        "histogram": Json::Object(histogram.collect()), "list": rows,
    })
}

/// Generators with the seeds from 0.
fn generators() -> impl Iterator<Item = (u8, TestRng)> {
    let last = if levada_soak::is_soak() { u8::MAX } else { quick_or_full(7, 15) };
    (0..=last).map(|seed| (seed, TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32])))
}

fn below(random: &mut TestRng, end: usize) -> usize {
    random.next_u32() as usize % end
}

#[test]
fn folding_in_pieces_merging_and_subtracting_equal_a_recomputation() {
    let stream =
        aggregator("INT", &format!("{CALLS}, LATEST_BY_OFFSET(x, 2) AS last, EARLIEST_BY_OFFSET(x) AS first"), false);
    let table = aggregator("INT", CALLS, true);
    for (seed, mut random) in generators() {
        // With few values, their counts need more than one byte.
        let (length, kinds) = if seed % 8 == 0 { (450, 2) } else { (below(&mut random, 40), 9) };
        let mut rows: Vec<_> =
            (0..length).map(|_| below(&mut random, kinds + 1).checked_sub(1).map(|x| x as i64 * 7 - 20)).collect();
        let texts: Vec<_> = rows.iter().map(|x| json!(x)).collect();

        // Records go to random panes, which are then merged in another order than that of the offsets.
        let mut panes = vec![fold(&stream, &[], &batch(0, &texts[..0])).expect("it folds"); 3];
        let mut state = stream.new_state();
        for (offset, text) in texts.iter().enumerate() {
            let pane = below(&mut random, 3);
            panes[pane] = fold(&stream, &panes[pane..=pane], &batch(offset, &[text])).expect("it folds");
            let row = json!({"x": text}).to_string();
            stream
                .add(&mut state, row.as_bytes(), Offset(0), &mut Vec::new(), &mut Faults::new(MOMENT.time))
                .expect("it adds");
        }
        let merged = row(&stream, stream.merge(&group(&panes, 0)).expect("it merges").remove(0));
        let mut expected = naive_row(&rows);
        let values = rows.iter().flatten().collect::<Vec<_>>();
        (expected["first"], expected["last"]) =
            (json!(values.first()), json!(values[values.len().saturating_sub(2)..]));
        assert_eq!(merged.parse::<Json>().expect("JSON"), expected, "seed {seed}");
        let in_memory = stream.finish(&state, "[]", None, &mut Faults::new(MOMENT.time));
        assert_eq!(in_memory, Ok(Some(merged.into())), "seed {seed}");

        let mut accumulator = fold(&table, &[], &batch(0, &texts)).expect("it folds");
        while !rows.is_empty() {
            let mut removed = Vec::new();
            for _ in 0..=below(&mut random, rows.len()) {
                let value = rows[below(&mut random, rows.len())];
                removed.push(json!(rows.remove(rows.iter().rposition(|x| *x == value).expect("it is there"))));
            }
            accumulator = subtract(&table, accumulator, &batch(0, &removed)).expect("it subtracts");
            assert_eq!(
                row(&table, accumulator.clone()).parse::<Json>().expect("JSON"),
                naive_row(&rows),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn sums_of_any_doubles_have_the_same_bytes_in_any_order_and_after_subtraction() {
    let aggregator = aggregator("DOUBLE", "SUM(x), STDDEV_SAMP(x), MAX(x)", true);
    for (seed, mut random) in generators() {
        let range = [3, 25, 280][usize::from(seed % 3)];
        let values = (0..12).map(|_| {
            format!("{}e{}", random.next_u64().cast_signed() >> 20, below(&mut random, 2 * range) as i32 - range as i32)
        });
        let mut values: Vec<_> = values.collect();
        let all = fold(&aggregator, &[], &batch(0, &values)).expect("it folds");
        let ranges = aggregator.as_range_fold().expect("it has one").fold_ranges(
            &[None; 5],
            &batch(0, &values),
            &vec![1..5; 12],
        );
        assert_eq!(ranges.expect("it folds")[3], all, "seed {seed}");

        let first = fold(&aggregator, &[], &batch(0, &values[..7])).expect("it folds");
        let rows: Vec<_> = values.iter().map(|value| format!(r#"{{"x":{value}}}"#)).collect();
        let adds: Vec<_> = (0..).zip(&rows).map(|(at, row)| FoldStep::Add(Offset(at), Some(row.as_bytes()))).collect();
        let continued = [&[FoldStep::Begin("7", Some(&first[..]))][..], &adds[7..], &[FoldStep::Answer]].concat();
        let new = [&[FoldStep::Begin("8", None)][..], &adds[..7], &[FoldStep::Answer]].concat();
        let borrowed =
            aggregator.as_borrowed_calls().expect("it has them").fold_steps(MOMENT, &[continued, new].concat());
        assert_eq!(borrowed, Ok(vec![all.clone(), first]), "seed {seed}");

        let rest = subtract(&aggregator, all, &batch(0, &values[..7])).expect("it subtracts");
        values.reverse();
        assert_eq!(fold(&aggregator, &[], &batch(0, &values[..5])), Ok(rest.clone()), "seed {seed}");
        let naive: f64 = values[..5].iter().map(|text| text.parse::<f64>().expect("a number")).sum();
        let sum = row(&aggregator, rest).parse::<Json>().expect("JSON")["col_0"].as_f64().expect("a sum");
        assert!((sum / naive - 1.0).abs() < 1e-12, "seed {seed}: {sum} and {naive}");
    }
}
