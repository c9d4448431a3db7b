//! Operators, casts and their types, as tables.

use levada_api::ProcessorRow;
use levada_sql::{RowOutcome, SqlError, SqlErrorKind, Type, Value};
use proptest::test_runner::TestRunner;

use crate::records::{batch, chain, lines, problems};

/// All its fields have the type `JSON`.
const RECORD: &str = r#"{"n":2,"x":2.50,"quoted":"10","s":"abc","t":true,"nothing":null,"big":123456789012345678901234567890123,
    "list":[1,"b",null],"o":{"Inner":{"v":7},"aa":1,"AA":2},"at":"2026-01-31T01:00:00+01:00",
    "later":"2026-01-31T00:30:00Z","ms":1769817600000,"days":20484,"never":"9999-12-31T23:59:59Z",
    "doc":"{\"city\":\"Porto\",\"n\":{\"$numberLong\":\"5\"},\"at\":{\"$date\":1769817600000}}","items":"[{\"n\":1},{\"n\":2}]"}"#;

fn run(expression: &str) -> Result<(Type, RowOutcome), SqlError> {
    let chain = chain(&ProcessorRow::default(), "", &format!("{expression} AS v"))?;
    Ok((chain.columns().named[0].1.clone(), chain.into_rows().run(&batch(&[RECORD])).expect("a valid batch")))
}

/// Each line is `expression ⇒ JSON`. A type can follow after `::`, and a counted cause after `!`.
fn check(table: &str) {
    let mut wrong = Vec::new();
    for line in table.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (expression, expected) = line.split_once(" ⇒ ").expect(line);
        let (ty, outcome) = run(expression).unwrap_or_else(|error| panic!("{expression}: {error}"));
        let row = lines(&outcome).concat();
        let mut actual = row[r#"{"v":"#.len()..row.len() - 1].to_owned();
        if expected.contains(" :: ") {
            actual += &format!(" :: {ty}");
        }
        actual.extend(
            outcome.faults.iter().map(|fault| format!(" ! {}", fault.cause.trim_start_matches("gave NULL for "))),
        );
        if actual != expected {
            wrong.push(format!("{line}, but it is {actual}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn numbers_widen_and_never_wrap_around() {
    check(
        "1 + 2 * 3 ⇒ 7 :: INT
        -7 / 2 ⇒ -3 :: INT
        -7 % 2 ⇒ -1
        2147483648 + 1 ⇒ 2147483649 :: BIGINT
        0.1 + 0.2 ⇒ 0.3 :: DECIMAL(2,1)
        1.50 * 2.0 ⇒ 3.000 :: DECIMAL(5,3)
        2 / 3.0 ⇒ 0.666667
        7.5 % 2 ⇒ 1.5
        1 + 5e-1 ⇒ 1.5 :: DOUBLE
        -(1 + 0.5) ⇒ -1.5
        1 + NULL ⇒ null :: INT
        2147483647 + 1 ⇒ null ! 2147483647 + 1: the number is out of range
        -9223372036854775808 / -1 ⇒ null ! -9223372036854775808 / -1: the number is out of range
        -9223372036854775808 % -1 ⇒ 0
        9999999999999999999999999999 + 1 ⇒ null ! 9999999999999999999999999999 + 1: the number is out of range
        1e308 * 10 ⇒ null ! 1e308 * 10: the number is out of range
        1 / 0 ⇒ null ! 1 / 0: division by zero
        1e0 % 0 ⇒ null ! 1e0 % 0: division by zero
        COALESCE(1.0 / 0, 5) ⇒ 5.000000000000 ! 1.0 / 0: division by zero",
    );
}

#[test]
fn json_takes_its_type_where_it_is_used_and_otherwise_keeps_its_digits() {
    check(
        r#"x ⇒ 2.50 :: JSON
        big ⇒ 123456789012345678901234567890123
        n * 3 + x ⇒ 8.50 :: JSON
        -x ⇒ -2.50
        n / 4 ⇒ 0.5 :: DOUBLE
        quoted + 1 ⇒ 11
        x > 2 AND x = 2.5 AND x < 3e0 AND quoted > 9 AND quoted > n AND big > x ⇒ true
        n = '2' AND s = 'abc' AND t AND t = TRUE ⇒ true
        s + 1 ⇒ null ! s: expected a number
        s > 1 ⇒ null ! s: expected a number
        s = n ⇒ false
        s < n ⇒ null ! s: it is compared with JSON of another kind
        NOT n ⇒ null ! n: expected true or false
        nothing IS NULL AND missing IS NULL ⇒ true
        COALESCE(x, 0) ⇒ 2.50
        s || n || 1.5 ⇒ "abc21.5"
        s + '!' ⇒ "abc!"
        at = TIMESTAMP '2026-01-31 00:00:00' ⇒ true
        at > '2026-01-31 00:00:30' OR '2026-01-31 00:30' < at OR at <> '2026-01-31 00:00' ⇒ false
        at BETWEEN '2026-01-31 00:00' AND '2026-01-31 00:30' AND at IN ('x', '2026-01-31 00:00') ⇒ true
        at > '2026-01-31' AND at < '2026-02' AND at < '2027' AND s > '12:00' ⇒ true
        s > '2026-01-31 12:00' ⇒ null ! s: expected a time like 2026-01-31T12:00:00Z, or milliseconds since 1970
        n > '15' ⇒ null ! n: expected a string, because it is compared with a text; write a number without quotes, or TIMESTAMP '…'
        quoted > CAST('9' AS JSON) AND quoted <> CAST('10.0' AS JSON) ⇒ true
        GREATEST(quoted, 11, CAST('9' AS JSON)) ⇒ 11
        ARRAY_SORT(ARRAY[s, quoted, big, n, t]) ⇒ [true,2,"10",123456789012345678901234567890123,"abc"] ! with a text among the numbers of ARRAY_SORT(ARRAY[s, quoted, big, n, t]) that is ordered after all of them: write TRY_CAST(… AS DOUBLE) or CAST(… AS STRING) around the value
        o->inner->V ⇒ 7
        o->"inner" ⇒ null
        o->AA ⇒ 2
        o->aA ⇒ null ! o->aA: two fields differ only by case; write the exact name
        n->a ⇒ null ! n->a: expected an object
        ARRAY[list[1], list[-2], list[3], list[4], list[0], o['aa'], list[n]] ⇒ [1,"b",null,null,null,1,"b"]"#,
    );
}

#[test]
fn a_time_has_one_meaning_in_each_form_and_on_each_side() {
    check(
        r#"at < later AND NOT at > later AND at = ms AND ms < later AND ROWTIME < at AND at > 1769817599999 ⇒ true
        at = CAST('2026-01-31 00:00' AS JSON) AND later < CAST('2026-01-31T00:30:00.0001Z' AS JSON) ⇒ true
        ARRAY[GREATEST(at, later), LEAST(later, at)] = ARRAY_SORT(ARRAY[at, later], 'DESC') ⇒ true
        GREATEST(at, later) ⇒ "2026-01-31T00:30:00Z"
        ms >= '2026-01-31' AND ms = '2026-01-31' AND '2026-02-01' > ms AND ms IN ('2026-01-30', '2026-01-31') ⇒ true
        ms >= DATE '2026-01-31' AND ms < '1.2.2026' AND CAST(CAST(ms AS STRING) AS JSON) > '2026-01-30' ⇒ true
        days = '2026-01-31' AND days = DATE '2026-01-31' AND days < CAST('2026-02-01' AS JSON) ⇒ true
        CAST('1.2.2026' AS JSON) > '2026-01-31' ⇒ true
        CAST(ms AS DATE) ⇒ 20484
        CAST(CAST('10:15:30Z' AS JSON) AS TIME) ⇒ 36930000
        CAST(CAST('01/02/2026' AS JSON) AS DATE) IS NULL ⇒ true ! CAST(CAST('01/02/2026' AS JSON) AS DATE): the order of day and month is not known; give it to PARSE_DATE or PARSE_TIMESTAMP
        GREATEST(at || '', later || '') = at ⇒ true ! with a time in GREATEST(at || '', later || '') that is ordered as text, which is not the order of the times: write CAST(… AS TIMESTAMP) around it"#,
    );
}

#[test]
fn the_years_1_to_9999_work_in_each_place() {
    check(
        r#"never > '2026-01-01 00:00' AND never > at AND never = TIMESTAMP '9999-12-31 23:59:59' ⇒ true
        CAST(never AS DATE) ⇒ 2932896
        CAST(CAST(never AS TIMESTAMP) AS STRING) ⇒ "9999-12-31T23:59:59.000"
        CAST(DATE '9999-12-31' AS STRING) || ' ' || CAST(DATE '0001-01-01' AS STRING) ⇒ "9999-12-31 0001-01-01"
        CAST(TIMESTAMPADD(HOURS, 47, TIMESTAMP '9999-12-30') AS STRING) ⇒ "9999-12-31T23:00:00.000"
        FORMAT_TIMESTAMP(never, 'y-MM-dd HH', '-05:00') ⇒ "9999-12-31 18"
        PARSE_TIMESTAMP('9999-12-31 18:59:59', 'y-MM-dd HH:mm:ss', '-05:00') = never ⇒ true
        FORMAT_TIMESTAMP(never, 'y', '+01') ⇒ null ! FORMAT_TIMESTAMP(never, 'y', '+01'): the year is not between 1 and 9999"#,
    );
}

#[test]
fn json_in_a_string_is_opened_where_an_object_or_an_array_is_needed() {
    check(
        r#"doc->city ⇒ "Porto"
        doc->n + 1 ⇒ 6
        doc['at'] = at ⇒ true
        CAST(doc AS STRUCT<city STRING, n INT>) ⇒ {"city":"Porto","n":5}
        CAST(items AS ARRAY<JSON>) ⇒ [{"n":1},{"n":2}]
        items[2]->n + ARRAY_LENGTH(items) ⇒ 4
        items ⇒ "[{\"n\":1},{\"n\":2}]"
        s->city ⇒ null ! s->city: expected an object"#,
    );
}

#[test]
fn logic_has_three_values() {
    // Literals are folded, and fields are evaluated for the record.
    for [yes, no, null] in [["TRUE", "FALSE", "NULL"], ["t", "(n = 3)", "nothing"]] {
        let values = [(no, "false"), (null, "null"), (yes, "true")];
        for (i, (a, _)) in values.iter().enumerate() {
            check(&format!("NOT {a} ⇒ {}", values[2 - i].1));
            for (j, (b, _)) in values.iter().enumerate() {
                check(&format!("{a} AND {b} ⇒ {}\n{a} OR {b} ⇒ {}", values[i.min(j)].1, values[i.max(j)].1));
            }
        }
    }
    check(
        r#"NULL = NULL ⇒ null
        nothing <> 1 ⇒ null
        nothing IS DISTINCT FROM 1 ⇒ true
        nothing IS NOT DISTINCT FROM missing ⇒ true
        n IS DISTINCT FROM 2.0 ⇒ false
        n IN (3, 2.0, 1) ⇒ true
        n IN (3, NULL) ⇒ null
        2 IN (3, NULL, 2) ⇒ true
        3 NOT IN (1, NULL) ⇒ null
        n NOT IN (1, x) ⇒ true
        nothing IN (1) ⇒ null
        s IN ('x', 'abc') ⇒ true
        n BETWEEN 2 AND x ⇒ true
        n BETWEEN 3 AND NULL ⇒ false
        n NOT BETWEEN 1 AND NULL ⇒ null
        FALSE AND 1 / 0 = n ⇒ false
        CASE WHEN nothing THEN 1 WHEN n > 1 THEN 2.5 ELSE 1 / 0 END ⇒ 2.5
        CASE n WHEN 1 THEN 'a' WHEN 2 THEN 'b' END ⇒ "b"
        CASE nothing WHEN NULL THEN 'a' END ⇒ null"#,
    );
}

#[test]
fn values_of_each_type_compare_and_nest() {
    check(
        r#"9007199254740993 > 9007199254740992e0 ⇒ true
        0.1 = 1e-1 AND 0.10000000000000000001 > 1e-1 AND -0e0 = 0 ⇒ true
        'a' < 'b' AND 'Z' < 'a' AND FALSE < TRUE ⇒ true
        DATE '2026-01-31' < TIMESTAMP '2026-01-31T00:00:01Z' AND TIME '01:00' < '02:00' ⇒ true
        ROWTIME < '1970-01-01T00:00:02' AND ROWTIME < NOW() ⇒ true
        CAST(NOW() AS TIMESTAMP) ⇒ 5000
        ARRAY[1, 2] < ARRAY[1, 2.5] AND list = list ⇒ true
        ARRAY[1, 2.5, NULL] ⇒ [1.0,2.5,null] :: ARRAY<DECIMAL(11,1)>
        MAP('b' := 1, 'a' := 2, 'b' := 3) ⇒ {"a":2,"b":3}
        MAP('a' := 1)['a'] ⇒ 1
        STRUCT(z := n, a := 'x') ⇒ {"z":2,"a":"x"} :: STRUCT<z JSON, a STRING>
        STRUCT(z := 1, a := 'x')->A ⇒ "x"
        TRANSFORM(ARRAY[1, 2], x => REDUCE(ARRAY[10, 20], x, (s, x) => s + x)) ⇒ [31,32]"#,
    );
}

#[test]
fn like_matches_characters_and_any_text() {
    check(
        "s LIKE 'abc' AND s LIKE '%' AND s LIKE 'a%' AND s LIKE '%c' AND s LIKE '%b%' AND s LIKE '_b_' AND s LIKE s ⇒ true
        s LIKE 'ABC' OR s LIKE 'ab' OR s LIKE 'abc_' OR s LIKE 'ab%bc' OR s LIKE '%____' OR s LIKE '' ⇒ false
        'aéxbyb' LIKE 'a_%_b%b' AND '' LIKE '%%' AND 'é' LIKE '%_' ⇒ true
        '5%_' LIKE '5!%!_' ESCAPE '!' AND '50_' NOT LIKE '5!%_' ESCAPE '!' ⇒ true
        nothing LIKE '%' ⇒ null",
    );
}

#[test]
fn casts_convert_or_count_their_failure() {
    check(
        r#"CAST(-2.9 AS INT) ⇒ -2
        CAST(x AS INT) ⇒ 2
        CAST(' 12 ' AS BIGINT) ⇒ 12
        CAST('1e3' AS INT) ⇒ 1000
        CAST(2.675e0 AS DECIMAL(4,2)) ⇒ 2.68
        CAST(-0.001 AS DECIMAL(4,2)) ⇒ 0.00
        CAST('5' AS DECIMAL(4,2)) ⇒ 5.00
        CAST(x AS STRING) ⇒ "2.50"
        CAST(list AS STRING) ⇒ "[1,\"b\",null]"
        CAST('TRUE' AS BOOLEAN) ⇒ true
        CAST(CAST(at AS TIMESTAMP) AS STRING) ⇒ "2026-01-31T00:00:00.000"
        CAST(CAST(CAST(-1 AS TIMESTAMP) AS DATE) AS STRING) ⇒ "1969-12-31"
        CAST(CAST(CAST(-1 AS TIMESTAMP) AS TIME) AS STRING) ⇒ "23:59:59.999"
        CAST(o AS STRUCT<"inner" MAP<STRING, DOUBLE>, other INT>) ⇒ {"inner":{"v":7.0},"other":null}
        CAST(ARRAY['1', NULL] AS ARRAY<INT>) ⇒ [1,null]
        CAST('[1]' AS JSON) ⇒ "[1]"
        CAST('[1]' AS ARRAY<INT>) ⇒ [1]
        CAST(s AS INT) ⇒ null ! CAST(s AS INT): expected a number
        CAST('NaN' AS DOUBLE) ⇒ null ! CAST('NaN' AS DOUBLE): expected a number
        CAST('1_0' AS DECIMAL(4,2)) ⇒ null ! CAST('1_0' AS DECIMAL(4,2)): expected a number
        CAST(3e9 AS INT) ⇒ null ! CAST(3e9 AS INT): the number is out of range
        CAST(big AS BIGINT) ⇒ null ! CAST(big AS BIGINT): the number is out of range
        CAST(99.995 AS DECIMAL(4,2)) ⇒ null ! CAST(99.995 AS DECIMAL(4,2)): the number is out of range"#,
    );
}

#[test]
fn an_error_has_the_place_and_the_remedy() {
    for (expression, place, detail) in [
        ("1 + '2'", "'2'", "'2' is STRING, but a number is expected: write CAST(… AS DOUBLE)"),
        ("t AND 1", "1", "1 is INT, but BOOLEAN is expected"),
        ("1 = 'a'", "'a'", "'a' is STRING, but 1 is INT: to compare them, write CAST for one of them"),
        ("ARRAY[1, 'a']", "'a'", "'a' is STRING, but the values before it are INT: write CAST"),
        ("CAST(TRUE AS DATE)", "TRUE", "TRUE is BOOLEAN, but it has no CAST to DATE"),
        ("CAST(ROWTIME AS TIME)", "ROWTIME", "ROWTIME is BIGINT, but it has no CAST to TIME: for milliseconds, write"),
        ("NOW() > 'soon'", "'soon'", "invalid TIMESTAMP 'soon': expected a time like 2026-01-31T12:00:00Z"),
        ("STRUCT(total := 1)->totl", "totl", "no field totl: did you mean total?"),
        ("COALESCE(1, x => x)", "x => x", "a lambda is not expected here"),
        ("1e999", "1e999", "the number is out of range"),
    ] {
        let error = run(expression).expect_err(expression);
        assert_eq!(&expression[error.span.start as usize..error.span.end as usize], place);
        assert!(error.detail.starts_with(detail), "{error}");
    }
}

#[test]
fn a_record_fails_if_its_values_or_its_work_grow_without_a_limit() {
    let list = format!("ARRAY[{}1]", "1, ".repeat(199));
    let large = "ARRAY[LPAD('', 900000, 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx')]";
    for expression in [
        format!("REDUCE({list}, s, (a, x) => a || a)"),
        format!("REDUCE({list}, n, (a, x) => CAST(ARRAY[a] AS JSON))"),
        format!("TRANSFORM({large}, big => TRANSFORM({list}, x => big IS NULL))"),
        format!("TRANSFORM({list}, x => LPAD('', 2000, 'a') LIKE '%b{}%')", "_".repeat(2_000)),
        format!("CAST('[' || LPAD('', 3000, '{{}},') || '{{}}]' AS ARRAY<STRUCT<{} INT>>)", "a".repeat(100_000)),
    ] {
        let (_, outcome) = run(&expression).expect(&expression);
        assert!(outcome.outputs.is_empty() && outcome.rejected[0].is_too_large, "{:?}", problems(&outcome));
    }
    let nested = (0..25).fold("n".to_owned(), |inner, _| format!("({inner} BETWEEN FALSE AND TRUE)"));
    assert_eq!(run(&nested).expect("each level is bound once").0, Type::Boolean);
}

#[test]
fn a_record_fails_before_many_copies_of_a_large_value_are_made() {
    let [plain, escaped] = ["", r"\n"].map(|start| format!(r#"{{"s":"{start}{}"}}"#, "a".repeat(100_000)));
    let columns: Vec<_> = (0..1_000).map(|index| format!("s AS c{index}")).collect();
    let members = format!(r#"{{"o":{{{}"a":0}}}}"#, r#""a":0,"#.repeat(1_000));
    let lists = format!(r#"{{"a":[{0}{{}}],"b":[{0}{{}}]}}"#, "{},".repeat(500));
    let list = format!("ARRAY<STRUCT<{} INT>>", "a".repeat(100_000));
    for (declared, selected, record) in [
        ("s STRING", columns.join(", "), &plain),
        ("s STRING", format!("GREATEST({}s) IS NULL", "s, ".repeat(1_000)), &escaped),
        ("o JSON", format!("o->* AS {}", "p".repeat(100_000)), &members),
        (&format!("a {list}, b {list}"), "a IS NULL, b IS NULL".to_owned(), &lists),
    ] {
        let row = ProcessorRow { columns: Some(declared.to_owned()), ..ProcessorRow::default() };
        let outcome =
            chain(&row, "", &selected).expect("valid").into_rows().run(&batch(&[record])).expect("a valid batch");
        assert!(outcome.outputs.is_empty() && outcome.rejected[0].is_too_large, "{selected:.40}");
    }
}

#[test]
fn a_record_fails_before_large_json_is_compared_with_many_elements() {
    let record = format!(r#"{{"a":[{}"{}"]}}"#, "0,".repeat(10_000), "a".repeat(100_000));
    for call in ["ARRAY_SORT(a)", "ARRAY_DISTINCT(a)", "ARRAY_CONTAINS(a, a[-1])", "ARRAY_REMOVE(a, a[-1])"] {
        let program = chain(&ProcessorRow::default(), "", call).expect(call).into_rows();
        assert!(program.run(&batch(&[&record])).expect("a valid batch").rejected[0].is_too_large, "{call}");
    }
}

#[test]
fn the_deepest_expressions_run_within_half_of_a_threads_stack() {
    let test = std::thread::Builder::new().stack_size(1 << 20).spawn(|| {
        for (before, after, count) in
            [("", " + 0", 63), ("COALESCE(", ")", 63), ("REDUCE(ARRAY[1], n, (a, x) => ", ")", 31)]
        {
            check(&format!("{}n{} ⇒ 2", before.repeat(count), after.repeat(count)));
        }
    });
    test.expect("a thread").join().expect("no failure");
}

#[test]
fn a_type_cannot_grow_without_a_limit() {
    let fields: Vec<_> = (0..=1_000).map(|index| format!("f{index} INT")).collect();
    let deep = format!("{}x{}", "ARRAY[".repeat(30), "]".repeat(30));
    for expression in [
        (0..40).fold("list".to_owned(), |inner, _| format!("TRANSFORM({inner}, x => STRUCT(a := x, b := x))")),
        (0..3).fold("list".to_owned(), |inner, _| format!("TRANSFORM({inner}, x => {deep})")),
        format!("CAST(o AS STRUCT<{}>)", fields.join(", ")),
    ] {
        assert_eq!(run(&expression).expect_err("too large").kind, SqlErrorKind::TooLarge);
    }
}

#[test]
fn numbers_have_one_order_and_equal_ones_have_one_key() {
    let number = "-?(0|1|9007199254740993|1152921504606846976)(\\.(0|1|5|10000000000000000001))?(e0|e-1|e30)?";
    let result = TestRunner::deterministic().run(&[number; 3], |texts| {
        let mut values = texts.each_ref().map(|text| Value::Json(text.into()));
        values.sort_by(Value::compare);
        let [a, b, c] = &values;
        assert_eq!(a.compare(c), a.compare(b).then(b.compare(c)), "{texts:?}");
        assert_eq!(a.compare(b), b.compare(a).reverse(), "{texts:?}");
        let keys = [a, b].map(|value| {
            let mut key = Vec::new();
            value.write_key(&mut key);
            key
        });
        assert_eq!(keys[0] == keys[1], a.compare(b).is_eq(), "{texts:?}");
        Ok(())
    });
    result.expect("the order is total");
}
