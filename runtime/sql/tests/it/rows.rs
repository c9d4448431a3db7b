//! The parts of a document on batches: sources, steps, groups, sinks, calls of modules, and joins.

use levada_api::{ProcessorJoin, ProcessorRow, SinkRow};
use levada_extension::{EmittedPart, EmittedRecord, MalformedRecord, Verdict};
use levada_model::{Offset, Timestamp};
use levada_sql::{AggregatePlan, Columns, GroupRows, RowCall, RowChain, RowJoin, RowOutcome, RowProgram, Type, Value};
use serde_json::json;

use crate::records::{batch, chain, lines, next_batch, part, problems, select};

fn run(program: &RowProgram, records: &[&str]) -> RowOutcome {
    program.run(&batch(records)).expect("a valid batch")
}

fn run_undeclared(condition: &str, columns: &str, records: &[&str]) -> RowOutcome {
    run(&chain(&ProcessorRow::default(), condition, columns).expect(columns).into_rows(), records)
}

fn groups(outcome: &RowOutcome) -> Vec<Option<&str>> {
    outcome
        .outputs
        .iter()
        .map(|output| output.group.as_deref().map(|group| str::from_utf8(group).expect("UTF-8")))
        .collect()
}

/// Ends a chain with group rows. The key is the column `k`.
fn group_program(chain: RowChain, input: &str, calls: &str) -> RowProgram {
    let aggregates = AggregatePlan::of_document(&part(json!({"input": input, "calls": calls})), false).expect(calls);
    let mut program = chain.into_groups(&["k".to_owned()], false).expect("it has the column");
    program.give_group_rows(&aggregates.read_columns());
    program
}

/// Each group row as `key=[columns]`.
fn group_lines(outcome: &RowOutcome) -> Vec<String> {
    let GroupRows { list, bytes, values, .. } = &outcome.group_rows;
    let lines = list.iter().map(|row| {
        let columns = Value::Array(values[row.columns.clone()].into());
        format!("{}={}", String::from_utf8_lossy(&bytes[row.key.clone()]), columns.to_json())
    });
    lines.collect()
}

#[test]
fn an_undeclared_topic_has_all_fields_and_the_pseudo_columns() {
    let records = ["k={ \"a\": 1.10,\n \"o\": {\"x\": \"a b\"} }", "{}", "[1, 2]"];
    for (columns, rows) in [
        ("*", [r#"k={"a":1.10,"o":{"x":"a b"}}"#, "{}", r#"{"ROWVALUE":[1,2]}"#]),
        ("*, A + 1 AS a", [r#"k={"o":{"x":"a b"},"a":2.10}"#, r#"{"a":null}"#, r#"{"ROWVALUE":[1,2],"a":null}"#]),
        ("o->* AS p, \"A\"", [r#"k={"p_x":"a b","A":null}"#, r#"{"A":null}"#, r#"{"A":null}"#]),
        (
            "rowkey, ROWVALUE[2] AS v",
            [r#"k={"ROWKEY":"k","v":null}"#, r#"{"ROWKEY":null,"v":null}"#, r#"{"ROWKEY":null,"v":2}"#],
        ),
        ("ROWTIME + ROWOFFSET + ROWPARTITION AS n", [r#"k={"n":1003}"#, r#"{"n":1005}"#, r#"{"n":1007}"#]),
    ] {
        assert_eq!(lines(&run_undeclared("", columns, &records)), rows, "{columns}");
    }
}

#[test]
fn only_the_used_columns_of_passing_rows_are_converted() {
    let row = part(json!({"columns": "a INT, b INT, unused INT"}));
    let program = chain(&row, "a > 1", "b").expect("valid").into_rows();
    let outcome = run(&program, &[r#"{"a":1,"b":"x"}"#, r#"{"a":2,"b":3,"unused":"x"}"#]);
    assert_eq!((lines(&outcome), problems(&outcome)), (vec![r#"{"b":3}"#.to_owned()], vec![]));
    assert_eq!(outcome.passed, [(0, vec![Offset(1)])]);
}

#[test]
fn fused_steps_give_the_same_rows_as_separate_ones() {
    let records = [r#"{"n":1,"o":{"x":5}}"#, r#"{"n":2,"s":"é\n","o":{"X":6}}"#, r#"{"n":3}"#];
    for (first, second, row) in [
        ("n * 1.5 AS m, s, o", "m, s, o->x AS x", r#"{"m":3.0,"s":"é\n","x":6}"#),
        ("*, CAST(n AS DOUBLE) AS m", "m, N", r#"{"m":2.0,"N":2}"#),
        ("o->*, n AS m", "x, s", r#"{"x":6,"s":null}"#),
    ] {
        let second = select("m > 1.5", second);
        let [mut fused, alone] = [(); 2].map(|()| chain(&ProcessorRow::default(), "n < 3", first).expect(first));
        let mut next = RowChain::of_rows(&alone.columns());
        [&mut fused, &mut next].into_iter().for_each(|chain| chain.select(1, &second).expect(first));
        let separate = next.into_rows().run(&next_batch(run(&alone.into_rows(), &records))).expect("a valid batch");
        assert_eq!([lines(&run(&fused.into_rows(), &records)), lines(&separate)], [[row], [row]], "{first}");
    }
}

#[test]
fn explode_gives_a_row_for_each_position() {
    let records = [r#"{"a":[1,2],"b":["x"]}"#, r#"{"a":[]}"#, r#"{"a":7}"#];
    let outcome = run_undeclared("", "EXPLODE(a) * 10 AS n, EXPLODE(b) AS s, ROWOFFSET AS at", &records);
    assert_eq!(lines(&outcome), [r#"{"n":10,"s":"x","at":0}"#, r#"{"n":20,"s":null,"at":0}"#]);
    assert_eq!(problems(&outcome), ["2 gave NULL for a: expected an array (the value is 7)"]);
    for (condition, columns) in
        [("EXPLODE(a) = 1", ""), ("", "EXPLODE(EXPLODE(a))"), ("", "TRANSFORM(a, x => EXPLODE(x))")]
    {
        assert!(chain(&ProcessorRow::default(), condition, columns).is_err(), "{condition}{columns}");
    }
}

#[test]
fn rows_that_multiply_fail_their_record_or_ask_for_a_smaller_batch() {
    let program = chain(&ProcessorRow::default(), "", "EXPLODE(a) AS n").expect("valid").into_rows();
    // Each row has a copy of the key.
    let [large, small] = [70, 40].map(|rows| format!("{}={{\"a\":{:?}}}", "k".repeat(1 << 20), vec![1; rows]));
    let outcome = run(&program, &[&large, r#"{"a":[1]}"#]);
    assert!(outcome.rejected[0].is_too_large && !outcome.is_too_large);
    assert_eq!(lines(&outcome), [r#"{"n":1}"#]);
    assert!(run(&program, &[&small, &small, &small]).is_too_large);
}

#[test]
fn the_time_comes_from_a_column_and_a_record_without_one_is_skipped() {
    let row = part(json!({"columns": "at STRING", "timestamp": "at", "timestamp_format": "dd.MM.yyyy HH:mm"}));
    let outcome = run(
        &chain(&row, "", "ROWTIME").expect("valid").into_rows(),
        &[r#"{"at":"01.01.1970 00:01"}"#, "{}", r#"{"at":"x"}"#],
    );
    assert_eq!(lines(&outcome), [r#"{"ROWTIME":60000}"#]);
    assert_eq!(
        outcome.inputs[..2],
        [(Offset(0), Timestamp(1_000), Some(Timestamp(60_000))), (Offset(1), Timestamp(1_001), None)]
    );
    let expected = [
        "1 skipped, because at is missing or NULL, and should have the time (the first one)",
        "2 skipped, because at is no time: check its TIMESTAMP_FORMAT (the value is \"x\")",
    ];
    assert_eq!(problems(&outcome), expected);

    let table = RowChain::of_source(&part(json!({"kind": "table", "timestamp": "at"}))).expect("valid").into_rows();
    let outcome = run(&table, &[r#"k={"at":"1970-01-01T00:00:07Z"}"#, r#"k={"AT":8}"#, "k=∅"]);
    assert_eq!(outcome.outputs.iter().map(|output| output.timestamp.0).collect::<Vec<_>>(), [7_000, 8, 1_002]);
}

#[test]
fn a_table_gives_tombstones_with_the_key_in_the_format_of_the_sink() {
    let row = part(json!({"kind": "table", "columns": "id STRING KEY, n INT", "format": {"key": "json"}}));
    let records = [r#"{"id":"a"}={"n":2}"#, r#"{"id":"a"}={"n":1}"#, r#""b"=∅"#, r#"{"n":2}"#];
    let sink: SinkRow = part(json!({"key": ["k"], "format": {"value": "delimited"}}));
    let fused = run(&chain(&row, "n > 1", "id AS k, n").expect("valid").into_sink(&sink).expect("valid"), &records);
    assert_eq!(lines(&fused), ["a=2", "a=∅", "b=∅"]);
    assert_eq!(problems(&fused), ["3 skipped, because a row of a table needs a key (the first one)"]);

    let first = chain(&row, "n > 1", "id AS k, n").expect("valid");
    let second = RowChain::of_rows(&first.columns()).into_sink(&sink).expect("valid");
    assert_eq!(
        lines(&second.run(&next_batch(run(&first.into_rows(), &records))).expect("a valid batch")),
        lines(&fused)
    );
}

#[test]
fn the_results_of_an_aggregate_change_only_for_another_format() {
    let columns = Columns::of_aggregate(&[("k".to_owned(), Type::String), ("n".to_owned(), Type::BigInt)]);
    assert!(RowChain::of_rows(&columns).into_sink(&part(json!({"key": ["k"]}))).expect("valid").is_identity());
    let program =
        RowChain::of_rows(&columns).into_sink(&part(json!({"key": ["k"], "format": {"key": "json"}}))).expect("valid");
    assert!(!program.is_identity());
    assert_eq!(lines(&run(&program, &[r#"a={"k":"a","n":1}"#, "a=∅"])), [r#""a"={"k":"a","n":1}"#, r#""a"=∅"#]);
}

#[test]
fn group_rows_have_only_the_columns_that_aggregates_read() {
    let columns = "CAST(k AS STRING) AS k, EXPLODE(a) AS n, REPEAT('x', EXPLODE(a)) AS unused";
    let chain = chain(&part(json!({"timestamp": "at"})), "", columns).expect("valid");
    let program = group_program(chain, "k STRING KEY, n JSON, unused STRING", "SUM(n) AS s");
    let records =
        [r#"{"at":7,"k":"a","a":[1,2]}"#, r#"{"at":8,"k":"b","a":[3,99999999]}"#, r#"{"at":9,"k":null,"a":[4]}"#];
    let outcome = run(&program, &records);
    assert_eq!(group_lines(&outcome), ["a=[null,1,null]", "a=[null,2,null]"]);
    let first = &outcome.group_rows.list[0];
    assert_eq!((first.offset, first.timestamp), (Offset(0), Timestamp(7)));
    assert_eq!(outcome.rejected.iter().map(|rejection| rejection.offset).collect::<Vec<_>>(), [Offset(1)]);
    assert_eq!(groups(&outcome), [None], "the caller counts the row without a group");
}

#[test]
fn group_rows_have_the_key_of_their_array_also_if_something_reads_it() {
    let records = [r#"{"a":1.0,"b":"\u00e9"}"#, "{}"];
    for (later, calls, lines) in [
        ("", "COUNT(*) AS n", [r#"[1,"é"]=[null]"#, "[null,null]=[null]"]),
        ("ARRAY_LENGTH(k) = 2", "COUNT(*) AS n", [r#"[1,"é"]=[null]"#, "[null,null]=[null]"]),
        ("", "COUNT(k) AS n", [r#"[1,"é"]=[[1.0,"\u00e9"]]"#, "[null,null]=[[null,null]]"]),
    ] {
        let mut chain = chain(&ProcessorRow::default(), "", "ARRAY[a, COALESCE(b, c)] AS k").expect("valid");
        if !later.is_empty() {
            chain.select(1, &select(later, "")).expect(later);
        }
        let program = group_program(chain, "k ARRAY<JSON> KEY", calls);
        assert_eq!(group_lines(&run(&program, &records)), lines, "{later} {calls}");
    }
}

#[test]
fn equal_values_are_in_one_group() {
    let records = [r#"{"a":1,"b":"\u00e9"}"#, r#"{"a":1.00,"b":"é"}"#, r#"{"a":{"y":1e0,"x":2}}"#];
    for (columns, expected) in [
        (&["a"][..], [Some("1"), Some("1"), Some(r#"{"x":2,"y":1}"#)]),
        (&["b"], [Some("é"), Some("é"), None]),
        (&["a", "b"], [Some(r#"[1,"é"]"#), Some(r#"[1,"é"]"#), None]),
        (&[], [Some("[]"); 3]),
    ] {
        let columns: Vec<_> = columns.iter().map(ToString::to_string).collect();
        let program = chain(&ProcessorRow::default(), "", "a, b").and_then(|chain| chain.into_groups(&columns, false));
        assert_eq!(groups(&run(&program.expect("valid"), &records)), expected);
    }
}

#[test]
fn the_verdicts_of_a_module_become_a_column() {
    let call = part(json!({"module": "m", "arguments": "n + 1", "returns": "INT", "as": "f(n)"}));
    let call = RowCall::new(4, &call, &Columns::of_aggregate(&[("n".to_owned(), Type::Int)])).expect("valid");
    let input = batch(&[r#"k={"n":1}"#, "k=∅", "broken", r#"{"n":2}"#, "{}", r#"{"n":4}"#, r#"{"n":5}"#]);
    let outcome = call.run::<MalformedRecord>(&input, |arguments| {
        let values: Vec<_> = arguments.records().flatten().filter_map(|record| record.value).collect();
        assert_eq!(values.join(&b' '), b"2 3 null 5 6");
        Ok(vec![Verdict::Pass, emit(" 9\n"), Verdict::Drop, emit("1.5"), Verdict::Reject("no".to_owned())])
    });
    let outcome = outcome.expect("a valid batch");
    let rows = [r#"k={"n":1,"f(n)":2}"#, "k=∅", r#"{"n":2,"f(n)":9}"#, r#"{"f(n)":null}"#, r#"{"n":4,"f(n)":null}"#];
    assert_eq!(lines(&outcome), rows);
    assert_eq!(problems(&outcome)[0], "5 gave NULL for f(n): expected a whole number (the value is 1.5)");
    let rejected: Vec<_> = outcome.rejected.iter().map(|rejection| (rejection.offset.0, rejection.step)).collect();
    assert_eq!(rejected, [(2, None), (6, Some(4))]);
}

fn emit(value: &'static str) -> Verdict {
    let value = EmittedPart::Given(Some(value.into()));
    Verdict::Emit(vec![EmittedRecord { value, ..EmittedRecord::default() }])
}

#[test]
fn both_sides_of_a_join_give_one_text_for_equal_keys() {
    for (on, key_type, left, right) in [
        ("k", "INT", "7.0", "7"),
        ("k", "DECIMAL(4,2)", "1.5", "1.50"),
        ("k", "STRING", "7", "7"),
        ("k", "TIMESTAMP", "\"1970-01-02\"", "86400000"),
        ("CAST(k AS INT)", "DOUBLE", "0", "-0.0"),
    ] {
        let table = json!({"kind": "table", "columns": format!("id {key_type} KEY, v INT")});
        let join: ProcessorJoin = part(json!({
            "left": {"topic": "a", "row": {}, "steps": [{"select": {"columns": "k"}}], "on": on},
            "right": {"topic": "b", "row": table, "steps": [{"select": {"columns": "v"}}]},
        }));
        let compiled = RowJoin::new(&join).expect(key_type);
        let stream = compiled.end_side(false, chain(&join.left.row, "", "k").expect("valid")).expect("valid");
        let table = compiled.end_side(true, chain(&join.right.row, "", "v").expect("valid")).expect("valid");
        let left = run(&stream, &[&format!("{{\"k\":{left}}}"), "{}"]);
        let right = run(&table, &[&format!("{right}={{\"v\":1}}"), &format!("{right}=∅")]);
        let key = groups(&left)[0].expect("a key");
        assert_eq!([groups(&left), groups(&right)], [[Some(key), None], [Some(key); 2]], "{key_type}");
    }
}

#[test]
fn a_joined_row_has_null_for_the_absent_side() {
    let [left, right] =
        ["a", "b"].map(|name| json!({"topic": name, "row": {"columns": format!("{name} INT")}, "on": name}));
    let join = RowJoin::new(&part(json!({"left": left, "right": right}))).expect("valid");
    let a = Some(&br#"{"a":1}"#[..]);
    let b = Some(&br#"{"b":2}"#[..]);
    let rows = [(a, b), (a, None), (None, b)].map(|(left, right)| {
        let mut row = Vec::new();
        RowJoin::write(left, right, &mut row);
        String::from_utf8(row).expect("UTF-8")
    });
    let outcome = run(&RowChain::of_rows(&join.columns()).into_rows(), &rows.each_ref().map(String::as_str));
    assert_eq!(lines(&outcome), [r#"{"a":1,"b":2}"#, r#"{"a":1,"b":null}"#, r#"{"a":null,"b":2}"#]);
    let error = RowJoin::new(&part(json!({"left": left, "right": left}))).err().expect("the names are equal");
    assert_eq!(error.detail, "both sides of the join have the column a: rename one");
}

#[test]
fn a_time_that_looks_like_seconds_is_used_with_a_warning() {
    let row = part(json!({"columns": "at TIMESTAMP", "timestamp": "at"}));
    let records = [r#"{"at":1767225600}"#, r#"{"at":1767225600000}"#, r#"{"at":5}"#];
    let outcome = run(&chain(&row, "", "").expect("valid").into_rows(), &records);
    assert_eq!(lines(&outcome), records);
    assert_eq!(
        problems(&outcome),
        ["0 with a time in at that is read as milliseconds, but looks like seconds: convert it in an earlier query \
          (the value is 1767225600)"]
    );
}
