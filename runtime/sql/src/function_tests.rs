//! Tables of calls with their results. Those of the time patterns were compared with Java's.
//! The file is long because it has a table for each family of functions.

use levada_api::SelectStep;
use levada_extension::{CallBatch, CallSection, Moment};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TopicName};
use levada_soak::quick_or_full;

use crate::binder::bind;
use crate::faults::Faults;
use crate::functions::{FunctionKind, functions, is_built_in, is_reserved_function};
use crate::rows::{Columns, RowChain, RowDecoder};
use crate::syntax::parse_expression;
use crate::types::Type;

/// The column `j`.
const ROW: &str = r#"{"j":{"n":-2.50,"big":12345678901234567890.5,"quoted":"7","word":"n/a","list":[2,"a",1.0,null,1],
                      "from":"2024-01-31T10:00:00Z","to":"2024-02-02T13:30:00+01:00","ms":1706695200000,
                      "prices":[1.10,2],"map":{"b":1,"a":2}}}"#;

/// The value as JSON, followed by the cause of a failure. Or the error of the statement, or that the record fails.
fn outcome(text: &str) -> String {
    let mut decoder = RowDecoder::new(&[("j".to_owned(), Type::Json)]);
    let bound = match parse_expression(text).and_then(|expr| bind(&expr, &mut decoder)) {
        Ok(bound) => bound,
        Err(error) => return format!("error: {error}"),
    };
    let mut row = Vec::new();
    let mut faults = Faults::new(Timestamp(1_700_000_000_000));
    faults.begin(Offset(0));
    decoder.decode(ROW.as_bytes(), &mut row, &mut faults);
    let value = bound.evaluate(&row, &mut faults).to_json();
    if faults.too_large().is_some() {
        return "too large".to_owned();
    }
    match faults.take().last() {
        Some(fault) => format!("{value}: {}", fault.cause.rsplit(": ").next().unwrap_or_default()),
        None => value,
    }
}

/// Each line is a call, `=>>` and its outcome. An expected outcome that ends with `…` is the start of the real one.
#[track_caller]
fn check(cases: &str) {
    let mut wrong = Vec::new();
    for case in cases.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (call, expected) = case.split_once(" =>> ").expect("a case has both parts");
        let outcome = outcome(call);
        if !expected.strip_suffix('…').map_or(outcome == expected, |start| outcome.starts_with(start)) {
            wrong.push(format!("{case}, but it is {outcome:.200}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn the_example_of_each_scalar_function_has_its_result() {
    let scalars = functions().filter(|function| function.kind() == FunctionKind::Scalar);
    check(&scalars.map(|function| format!("{} =>> {}\n", function.example, function.result)).collect::<String>());
}

#[test]
fn the_example_of_each_table_function_has_its_rows() {
    let record = Record { key: None, value: Some("{}".into()), headers: Vec::new() };
    let section =
        CallSection::unstored(TopicName::new("t").expect("a name"), PartitionIndex(0), &[(Timestamp(0), record)]);
    let batch = CallBatch { moment: Moment { time: Timestamp(0), seed: 0 }, sections: vec![section] };
    for function in functions().filter(|function| function.kind() == FunctionKind::Table) {
        let mut chain = RowChain::of_rows(&Columns::open());
        let columns = Some(format!("{} AS v", function.example));
        chain.select(0, &SelectStep { condition: None, columns }).expect("it is valid");
        let rows = chain.into_rows().run(&batch).expect("it runs").outputs.into_iter().map(|row| row.record.value);
        let expected = function.result.split(", ").map(|value| Some(format!(r#"{{"v":{value}}}"#).into()));
        assert_eq!(rows.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }
}

#[test]
fn each_function_has_its_own_name_in_its_signatures_and_its_example() {
    for function in functions() {
        let start = format!("{}(", function.name);
        assert!(function.signatures.iter().all(|signature| signature.starts_with(&start)), "{}", function.name);
        assert!(function.example.contains(&start), "{}", function.name);
        assert_eq!(functions().filter(|other| other.name == function.name).count(), 1, "{}", function.name);
    }
}

#[test]
fn no_function_panics_with_any_kind_of_arguments() {
    let values = [
        "NULL",
        "''",
        "'é'",
        "-9223372036854775808",
        "9223372036854775807",
        "-1",
        "1e308",
        "0.5",
        "INTERVAL '-9 months 1 ms'",
        "'year'",
        "j->list",
        "j->map",
        "ARRAY[NULL]",
        "TO_BYTES('é', 'utf8')",
        "x => x",
    ];
    for function in functions().filter(|function| function.kind() == FunctionKind::Scalar) {
        for count in (0..=5).filter(|count| function.arguments.contains(count)) {
            // All pairs of a first argument and the others, and of the last argument and the others.
            let pairs = values.iter().flat_map(|one| values.map(|others| (*one, others)));
            for (one, others) in pairs.step_by(quick_or_full(4, 1)) {
                for position in [0, count.saturating_sub(1)].into_iter().take(count.saturating_sub(1).max(1)) {
                    let arguments: Vec<_> =
                        (0..count).map(|index| if index == position { one } else { others }).collect();
                    outcome(&format!("{}({})", function.name, arguments.join(", ")));
                }
            }
        }
    }
}

#[test]
fn a_wrong_call_says_what_to_write() {
    check(
        r"
        SUBSTRNG('a', 1) =>> error: no function SUBSTRNG: did you mean SUBSTRING?
        strftime(0, 'HH') =>> error: no function strftime: write FORMAT_TIMESTAMP(time, pattern)
        xyzzy(1) =>> error: no function xyzzy: SHOW FUNCTIONS lists all
        len('a', 'b') =>> error: wrong number of arguments for LEN: expected LEN(text) -> INT
        LEN(ABS(1)) =>> error: ABS(1) is INT, but STRING is expected: write CAST…
        SUM(1) =>> error: SUM is not allowed here…
        EXPLODE(j) =>> error: EXPLODE is not allowed here…
        GEO_DISTANCE(0, 0, 0, 0, 'yards') =>> error: unknown unit: expected 'km' or 'miles'
        TO_BYTES('a', 'rot13') =>> error: unknown encoding…
        ARRAY_SORT(ARRAY[1], 'up') =>> error: unknown direction…
        TIMESTAMPADD('AGES', 1, 0) =>> error: unknown unit…
        EXTRACTJSONFIELD('{}', '$.a[*]') =>> error: invalid path…
        REGEXP_EXTRACT('(?=a)', 'a') =>> error: invalid pattern: look-around…
        REGEXP_EXTRACT('(a{999}){999}', 'a') =>> error: the pattern needs more than 1048576 bytes…
        FORMAT_TIMESTAMP(0, 'YYYY') =>> error: the time pattern has the unknown field YYYY: write yyyy for the year
        FORMAT_TIMESTAMP(0, 'yyyy-MM-ddTHH') =>> error: the time pattern has the unknown field T…
        FORMAT_TIMESTAMP(0, 'dd’T’HH') =>> error: the time pattern has a curly quote…
        FORMAT_TIMESTAMP(0, 'dd''T') =>> error: a quote in the time pattern is not closed…
        FORMAT_TIMESTAMP(0, 'dd]') =>> error: the time pattern has a ] without a […
        FORMAT_TIMESTAMP(0, 'dd', '../../etc/passwd') =>> error: unknown time zone…
        PARSE_DATE('2024-03-05', 'yyyy-mm-dd') =>> error: a date has no time of day and no zone…
        FILTER(ARRAY[1], x => x) =>> error: x is INT, but BOOLEAN is expected
        REDUCE(ARRAY[1], 0, (s, x) => 'a') =>> error: 'a' is STRING, but INT is expected…
        ",
    );
}

#[test]
fn numbers_are_rounded_as_they_are_written_and_fail_outside_their_range() {
    check(
        r"
        COALESCE(NULL, NULL) =>> null
        COALESCE(1, 1 / 0) =>> 1
        COALESCE(j->missing, j->n, 0) =>> -2.50
        NULLIF(1, NULL) =>> 1
        GREATEST(1, 2.5, 2e0) =>> 2.5
        LEAST(NULL, NULL) =>> null
        ABS(j->n) =>> 2.50
        ABS(j->quoted) =>> 7
        ABS(j->word) =>> null: expected a number
        ABS(-2147483648) =>> null: the number is out of range
        ABS(-9223372036854775808) =>> null: the number is out of range
        ABS(NULL) =>> null
        SIGN(-0e0) =>> 0
        ROUND(2.5) =>> 3
        ROUND(-2.5) =>> -2
        ROUND(9.99, 1) =>> 10.0
        ROUND(1.25, AS_VALUE(1)) =>> 1.30
        ROUND(1.005e0, 2) =>> 1.01
        ROUND(0.49999999999999994e0) =>> 0
        ROUND(1.2345678901234e-7, 10) =>> 1.235e-7
        ROUND(1e300) =>> null: the number is out of range
        ROUND(1.5e0, 9223372036854775807) =>> 1.5
        ROUND(1e300, -9223372036854775808) =>> 0.0
        ROUND(1250, -2) =>> 1300
        ROUND(9223372036854775807, -1) =>> null: the number is out of range
        ROUND(j->big) =>> 12345678901234567891
        ROUND(1.5, NULL) =>> null
        TRUNC(-1.99e0) =>> -1
        FLOOR(-1e-300) =>> -1.0
        CEIL(1e-300) =>> 1.0
        CEIL(j->n) =>> -2
        SQRT(-1) =>> null: the result is no number
        LN(0) =>> null: the number is out of range
        LOG(1000) =>> 3.0
        LOG(10, 1000) =>> 3.0
        LOG(1, 5) =>> null: the result is no number
        POWER(10, 400) =>> null: the number is out of range
        ROUND(GEO_DISTANCE(0, 0, 0, 180, 'Miles')) =>> 12438
        GEO_DISTANCE(91, 0, 0, 0) =>> null: expected latitudes…
        ",
    );
}

#[test]
fn texts_count_characters_and_bytes_count_bytes() {
    check(
        r#"
        LEN('a😀é') =>> 3
        LEN(TO_BYTES('a😀é', 'utf8')) =>> 7
        LEN(NULL) =>> null
        UCASE('straße') =>> "STRASSE"
        TRIM(FROM_BYTES(TO_BYTES('efbbbfc2a0610d0a', 'hex'), 'utf8')) =>> "a"
        SUBSTRING('a😀éb', 2, 2) =>> "😀é"
        SUBSTRING('a😀éb', -2) =>> "éb"
        SUBSTRING('abc', 0, 2) =>> "ab"
        SUBSTRING('abc', 9) =>> ""
        SUBSTRING('abc', 2, -1) =>> ""
        SUBSTRING('abc', -9223372036854775808, 9223372036854775807) =>> "abc"
        FROM_BYTES(SUBSTRING(TO_BYTES('é', 'utf8'), 2), 'hex') =>> "A9"
        CONCAT(NULL) =>> ""
        CONCAT(j->word, j->n) =>> "n/a-2.50"
        CONCAT_WS(NULL, 'a', 'b') =>> null
        CONCAT_WS(', ', NULL, '', 'b') =>> ", b"
        REPLACE('aé', '', '-') =>> "-a-é-"
        REPLACE('aaa', 'aa', '') =>> "a"
        REPLACE('a', 'a', NULL) =>> null
        INSTR('😀é', 'é') =>> 2
        INSTR('aaaa', 'aa', 1, 3) =>> 3
        INSTR('éééé', 'éé', -1, 2) =>> 2
        INSTR('banana', 'an', -3) =>> 2
        INSTR('banana', 'an', 1, 3) =>> 0
        INSTR('banana', 'an', 7) =>> 0
        INSTR('banana', '', 2, 9223372036854775807) =>> 2
        INSTR(NULL, 'a') =>> 0
        SPLIT('', ',') =>> [""]
        SPLIT(',a,', ',') =>> ["","a",""]
        SPLIT('a😀', '') =>> ["a","😀"]
        SPLIT('aaa', 'aa') =>> ["","a"]
        SPLIT('a', NULL) =>> null
        LPAD('é', 4, '😀b') =>> "😀b😀é"
        LPAD('éab', 2, '0') =>> "éa"
        RPAD('a', -1, '0') =>> null
        RPAD('a', 3, '') =>> null
        REGEXP_EXTRACT('x', 'abc') =>> null
        REGEXP_EXTRACT('(a)', 'a', 2) =>> null: the pattern has no such group
        REGEXP_EXTRACT(AS_VALUE('('), 'a') =>> null: the pattern is invalid
        REGEXP_EXTRACT_ALL('(a)|b', 'ab', 1) =>> ["a",null]
        TRANSFORM(ARRAY['a', 'b', 'b', 'a'], p => REGEXP_EXTRACT(p, 'a')) =>> ["a",null,null,"a"]
        REGEXP_REPLACE('aé', '', '-') =>> "-a-é-"
        REGEXP_REPLACE('ab', '(?<x>a)', '${x}\$$1z\é') =>> "a$azéb"
        REGEXP_REPLACE('a', 'a', '$1') =>> null: the pattern has no such group
        TO_BYTES('abc', 'hex') =>> null: expected pairs of hexadecimal digits
        TO_BYTES('é', 'ascii') =>> null: expected ASCII
        FROM_BYTES(TO_BYTES('/w==', 'base64'), 'utf8') =>> null: expected UTF-8
        EXTRACTJSONFIELD('{"a.b":{"c": [1, 2]}}', '$["a.b"]') =>> "{\"c\":[1,2]}"
        EXTRACTJSONFIELD('{"a":null}', '$.a') =>> null
        EXTRACTJSONFIELD('[1]', '$[1].a') =>> null
        EXTRACTJSONFIELD(j, '$.list[1]') =>> "a"
        EXTRACTJSONFIELD('{', '$') =>> null: expected JSON
        TO_JSON_STRING(NULL) =>> "null"
        "#,
    );
}

#[test]
fn time_patterns_are_those_of_java() {
    check(
        r#"
        FORMAT_TIMESTAMP(1709597109087, 'y yy yyy u M MM MMM MMMM d dd D DDD E EEEE') =>> "2024 24 2024 2024 3 03 Mar March 5 05 65 065 Tue Tuesday"
        FORMAT_TIMESTAMP(1709597109087, 'H HH k K h hh a m mm s S SS SSS SSSSSS') =>> "0 00 24 0 12 12 AM 5 05 9 0 08 087 087000"
        FORMAT_TIMESTAMP(1709597109087, 'X XX XXX x xx xxx Z ZZZZZ VV z') =>> "Z Z Z +00 +0000 +00:00 +0000 Z UTC UTC"
        FORMAT_TIMESTAMP(1709597109087, 'X XX XXX x Z ZZZZZ', '+05:30') =>> "+0530 +0530 +05:30 +0530 +0530 +05:30"
        FORMAT_TIMESTAMP(1709597109087, 'VV z X', '+02:00') =>> "+02:00 +02:00 +02"
        FORMAT_TIMESTAMP(1709597109087, 'dd''T''HH[:mm] ''o''''clock''', 'GMT-8') =>> "04T16:05 o'clock"
        PARSE_TIMESTAMP('20240305000509087', 'yyyyMMddHHmmssSSS') =>> 1709597109087
        PARSE_TIMESTAMP('2024-3-5 930', 'yyyy-M-d Hmm') =>> 1709631000000
        PARSE_TIMESTAMP('05/mar/2024:01:05:09 +0100', 'dd/MMM/yyyy:HH:mm:ss Z', '+09:00') =>> 1709597109000
        PARSE_TIMESTAMP('24-065 12:05 AM', 'yy-DDD hh:mm a') =>> 1709597100000
        PARSE_TIMESTAMP('99-065 12:05 pm', 'yy-DDD hh:mm a') =>> 4076481900000
        PARSE_TIMESTAMP('Tue, 05 Mar 2024 00:05:09 GMT', 'EEE, dd MMM yyyy HH:mm:ss z') =>> 1709597109000
        PARSE_TIMESTAMP('Wed, 05 Mar 2024', 'EEE, dd MMM yyyy') =>> null: the date or the time does not exist
        PARSE_TIMESTAMP('2024-03-05 00:05:09', 'yyyy-MM-dd HH:mm[:ss[.SSS]]') =>> 1709597109000
        PARSE_TIMESTAMP('2024-03-05 02:05:09 +0200 XYZT', 'yyyy-MM-dd HH:mm:ss Z z') =>> 1709597109000
        PARSE_TIMESTAMP('2024-03-05 02:05:09 CEST', 'yyyy-MM-dd HH:mm:ss z') =>> 1709597109000
        PARSE_TIMESTAMP('2024-03-04 16:05:09 PST', 'yyyy-MM-dd HH:mm:ss z') =>> 1709597109000
        PARSE_TIMESTAMP('2024-03-04 CST', 'yyyy-MM-dd z') =>> null: the zone in the text is unknown, or has several…
        PARSE_DATE('1/5/1970', 'MM/dd/yyyy') =>> 4
        PARSE_DATE('1970-1-5T10:00:00Z', 'yyyy-MM-dd') =>> 4
        PARSE_DATE('05.01.1970 9:30 PM', 'dd.MM.yyyy') =>> 4
        PARSE_DATE('1970015', 'yyyyMMdd') =>> null: the text does not fit the time pattern
        PARSE_DATE('1970-01-05 to 07', 'yyyy-MM-dd') =>> null: the text does not fit the time pattern
        PARSE_TIMESTAMP('09.5', 'ss.SSS') =>> null: the text does not fit the time pattern
        PARSE_TIMESTAMP('2024-3-05', 'yyyy-MM-dd') =>> null: the text does not fit the time pattern
        PARSE_TIMESTAMP('1969-12-31 23:59:59.999999', 'yyyy-MM-dd HH:mm:ss.SSSSSS') =>> -1
        "#,
    );
}

/// The results of `TO_CHAR` were compared with PostgreSQL's.
#[test]
fn the_functions_of_flink_and_postgresql_have_their_patterns() {
    let sunday = "TIMESTAMP '2027-01-03 00:05:09.012'";
    let last_day = "TIMESTAMP '2024-12-31 13:00'";
    check(&format!(
        r#"TO_CHAR({sunday}, 'YYYY YYY YY Y Y,YYY IYYY IYY IY I CC Q J AD b.c.') =>> "2027 027 27 7 2,027 2026 026 26 6 21 1 2461409 AD a.d."
        TO_CHAR({sunday}, 'MM MON Mon mon MONTH|Month|FMMonth|TMMonth|RM|rm') =>> "01 JAN Jan jan JANUARY  |January  |January|January|I   |i   "
        TO_CHAR({sunday}, 'DD DDD D ID IDDD W WW IW DAY|Day|FMday|DY Dy dy') =>> "03 003 1 7 371 1 01 53 SUNDAY   |Sunday   |sunday|SUN Sun sun"
        TO_CHAR({last_day}, 'DD DDD D ID IDDD W WW IW IYYY') =>> "31 366 3 2 002 5 53 01 2025"
        TO_CHAR({sunday}, 'HH HH12 HH24 FMHH12 MI SS SSSS MS US FF1 FF2 FF5 FMMS') =>> "12 12 00 12 05 09 309 012 012000 0 01 01200 012"
        TO_CHAR({last_day}, 'HH HH24 FMHH12 SSSS AM p.m. TZ tz OF TZH:TZM') =>> "01 13 1 46800 PM p.m. UTC utc +00 +00:00"
        TO_CHAR({last_day}, 'DDth FMDDTH MMth "YYYY \"x\"" \" \ Mm yyyyé') =>> "31st 31ST 12th YYYY \"x\" \" \\ Mm 2024é"
        TO_CHAR({sunday}, 'YYYY-MM-DDTHH24 Yyyy Dd') =>> "2027-01-03RDH24 7027 11"
        TO_CHAR(TIME '13:05', 'HH24:MI') || TO_CHAR(DATE '2026-01-31', 'YYYY-MM-01') || TO_CHAR(j->ms, 'DD') =>> "13:052026-01-0131"
        TO_CHAR(1234.5, '9G999D99') =>> error: TO_CHAR has no patterns for numbers…
        DATE_FORMAT(j->to, 'yyyy-MM-dd HH:mm') || DATE_FORMAT(j->ms, ' HH% ') =>> "2024-02-02 12:30 10% "
        DATE_FORMAT(0, '%Y-%m-%d') =>> error: DATE_FORMAT has Flink's patterns…
        ARRAY[SPLIT_INDEX('a//b', '/', 1), SPLIT_INDEX('a', '/', 1), SPLIT_INDEX('a', '/', -1), SPLIT_INDEX('', '/', 0)] =>> ["",null,null,null]
        PROCTIME() =>> 1700000000000"#
    ));
}

#[test]
fn time_zones_have_their_summer_time() {
    if jiff::tz::db().is_definitively_empty() {
        return check("FORMAT_TIMESTAMP(0, 'HH', 'Asia/Kolkata') =>> error: this system has no time zones…");
    }
    check(
        r#"
        FORMAT_TIMESTAMP(1709597109087, 'HH:mm VV z', 'Asia/Kolkata') =>> "05:35 Asia/Kolkata IST"
        FORMAT_TIMESTAMP(1719792000000, 'HH X', 'Europe/Lisbon') =>> "01 +01"
        PARSE_TIMESTAMP('2024-03-10 02:30 America/Los_Angeles', 'yyyy-MM-dd HH:mm VV') =>> 1710066600000
        PARSE_TIMESTAMP('2024-10-27T02:30+01:00[Europe/Berlin]', 'yyyy-MM-dd''T''HH:mmXXX''[''VV'']''') =>> 1729992600000
        FORMAT_TIMESTAMP(TIMESTAMP '9999-12-31 22:00', 'd HH z', 'Europe/Berlin') =>> "31 23 CET"
        PARSE_TIMESTAMP('9999-12-31 23:59', 'yyyy-MM-dd HH:mm', 'Europe/Berlin') =>> 253402297140000
        FORMAT_TIMESTAMP(PARSE_TIMESTAMP('0001-01-01', 'yyyy-MM-dd', 'Europe/Berlin'), 'y-M-d', 'Europe/Berlin') =>> "1-1-1"
        PARSE_TIMESTAMP('2024-11-03 01:30', 'yyyy-MM-dd HH:mm', 'America/Los_Angeles') =>> 1730622600000
        "#,
    );
}

#[test]
fn times_at_the_edges_have_a_result_or_a_cause() {
    check(
        r#"
        PARSE_DATE('2023-02-29', 'yyyy-MM-dd') =>> null: the date or the time does not exist
        PARSE_DATE('', 'yyyy') =>> null: the text does not fit the time pattern
        PARSE_DATE('1969-12-31', 'yyyy-MM-dd') =>> -1
        FORMAT_DATE(PARSE_DATE('9999-12-31', 'yyyy-MM-dd'), 'd.M.y') =>> "31.12.9999"
        FORMAT_TIMESTAMP(9223372036854775807, 'y') =>> null: the year is not between 1 and 9999
        FORMAT_TIMESTAMP(0, 'HH', AS_VALUE('+19')) =>> null: the time zone is unknown
        FORMAT_TIMESTAMP(0, NULL) =>> null
        TIMESTAMPADD(DAYS, 9223372036854775807, 0) =>> null: the number is out of range
        TIMESTAMPSUB(MILLISECONDS, -9223372036854775808, 0) =>> null: the number is out of range
        UNIX_TIMESTAMP() =>> 1700000000000
        "#,
    );
    assert_eq!(outcome("PARSE_TIMESTAMP('\u{feff}12:01\u{202f}AM\r\n', 'h:mm a')"), "60000");
}

#[test]
fn arrays_and_maps_may_be_json_and_have_nulls() {
    check(
        r#"
        ARRAY_LENGTH(j->list) =>> 5
        ARRAY_LENGTH(j->map) =>> null: expected an array
        ARRAY_CONTAINS(j->list, 'a') =>> true
        ARRAY_CONTAINS(j->list, 2.0) =>> true
        ARRAY_CONTAINS(ARRAY[1], 1.5) =>> false
        ARRAY_CONTAINS(ARRAY[1, NULL], NULL) =>> true
        ARRAY_CONTAINS(NULL, 1) =>> false
        ARRAY_CONTAINS(ARRAY[1], 'a') =>> error: 'a' is STRING, but INT is expected…
        ARRAY_CONCAT(NULL, ARRAY[1]) =>> [1]
        ARRAY_CONCAT(ARRAY[1], NULL) =>> [1]
        ARRAY_CONCAT(ARRAY[1], ARRAY[2.5]) =>> [1.0,2.5]
        ARRAY_DISTINCT(j->list) =>> [2,"a",1.0,null]
        ARRAY_SORT(j->list) =>> [1.0,1,2,"a",null]: write TRY_CAST(… AS DOUBLE) or CAST(… AS STRING) around the value
        ARRAY_JOIN(j->list) =>> "2,a,1.0,null,1"
        ARRAY_JOIN(ARRAY['a', 'b'], NULL) =>> "ab"
        ARRAY_REMOVE(j->list, 1) =>> [2,"a",null]: expected a number…
        ARRAY_REMOVE(ARRAY[1, NULL], NULL) =>> [1]
        SLICE(ARRAY[1, 2, 3], NULL, 2) =>> [1,2]
        SLICE(ARRAY[1, 2, 3], 3, 2) =>> []
        SLICE(ARRAY[1, 2, 3], 0, 2) =>> null
        SLICE(ARRAY[1, 2, 3], 2, 4) =>> null
        MAP_KEYS(j->map) =>> ["a","b"]
        MAP_VALUES(NULL) =>> null
        TRANSFORM(j->map, (k, v) => UCASE(k), (k, v) => v + 1) =>> {"A":3,"B":2}
        TRANSFORM(j->map, (k, v) => 'k', (k, v) => v) =>> null: two keys of the map are equal
        TRANSFORM(ARRAY[1, 0], x => 1 / x) =>> [1,null]: division by zero
        FILTER(j->map, (k, v) => v > 1) =>> {"a":2}
        FILTER(ARRAY[1, NULL], x => x > 0) =>> [1]
        REDUCE(j->prices, 0, (s, x) => s + x) =>> 3.10
        REDUCE(ARRAY[9.5, 9.25], 0, (s, x) => s + x) =>> 18.75
        REDUCE(j->map, '', (s, k, v) => CONCAT(s, k)) =>> "ab"
        REDUCE(j->missing, 5, (s, x) => s) =>> 5
        REDUCE(ARRAY[1], NULL, (s, x) => x) =>> null
        "#,
    );
}

#[test]
fn a_result_or_a_search_beyond_the_limits_fails_the_record() {
    check(
        r"
        LEN(LPAD('', 1048576, 'abc')) =>> 1048576
        LPAD('', 1048577, 'a') =>> too large
        RPAD('', 9223372036854775807, 'a') =>> too large
        RPAD('', 1000000, '😀') =>> too large
        REPLACE(LPAD('', 50000, 'a'), 'a', LPAD('', 50000, 'b')) =>> too large
        REGEXP_REPLACE(LPAD('', 5000, 'a'), 'a', LPAD('', 50000, 'b')) =>> too large
        REGEXP_REPLACE(LPAD('', 1000000, 'a'), 'a', '') =>> too large
        REGEXP_EXTRACT(LPAD('', 1000, 'b'), LPAD('', 1000000, 'a')) =>> null
        INSTR(LPAD('', 200000, 'a'), LPAD('', 100000, 'a'), 1, 100000) =>> too large
        SPLIT(LPAD('', 140000, 'a'), '') =>> too large
        ARRAY_JOIN(SPLIT(LPAD('', 5000, 'a'), ''), LPAD('', 50000, 'b')) =>> too large
        TRANSFORM(SPLIT(LPAD('', 5000, 'a'), ''), x => LPAD('', 50000, x)) =>> too large
        REDUCE(SPLIT(LPAD('', 64, 'a'), ''), 'a', (s, x) => CONCAT(s, s)) =>> too large
        ",
    );
}

#[test]
fn intervals_shift_each_kind_of_time() {
    check(
        r#"
        (TIMESTAMP '2024-01-31 10:00' + INTERVAL '5' MINUTE)::TEXT =>> "2024-01-31T10:05:00.000"
        (j->from - INTERVAL '1 day 2 hours')::TEXT =>> "2024-01-30T08:00:00.000"
        (INTERVAL 1 MONTH + j->ms)::TEXT =>> "2024-02-29T10:00:00.000"
        (1706695200000 + INTERVAL (j->quoted) DAYS)::TEXT =>> "2024-02-07T10:00:00.000"
        (DATE '2024-03-31' - INTERVAL '1 month 1 day')::TEXT =>> "2024-02-28T00:00:00.000"
        (DATE '2024-02-29' + 2 * INTERVAL 2 QUARTERS)::TEXT =>> "2025-02-28T00:00:00.000"
        ('2024-01-01' + INTERVAL -1 WEEK - -INTERVAL '1h30m' / 2)::TEXT =>> "2023-12-25T00:45:00.000"
        (TIME '23:00' + INTERVAL '02:00:30')::TEXT =>> "01:00:30"
        (DATE '2024-02-28' + 2)::TEXT || (1 + DATE '2024-12-31')::TEXT =>> "2024-03-012025-01-01"
        0 + CASE WHEN j->n < 0 THEN INTERVAL '1.5 s' ELSE INTERVAL 1 YEAR END =>> 1500
        0 + (j->quoted || ' ms')::INTERVAL =>> 7
        j->missing + INTERVAL 1 DAY =>> null
        NOW() + INTERVAL (NULL) DAY =>> null
        DATE '9999-12-31' + 1 =>> null: the year is not between 1 and 9999
        NOW() + INTERVAL 9000 YEARS =>> null: the year is not between 1 and 9999
        9223372036854775807 + INTERVAL 1 SECOND =>> null: the number is out of range
        NOW() + j->n * INTERVAL 1 MONTH =>> null: a month has no fixed length, so expected whole months
        NOW() + INTERVAL '5 parsecs' =>> error: invalid interval: expected numbers with units…
        NOW() + INTERVAL 5 =>> error: expected MILLISECOND, SECOND…
        NOW() + INTERVAL '1 02' DAY TO HOUR =>> error: a range of units is not in this version…
        NOW() - 1 =>> error: NOW() is TIMESTAMP, but a number is expected: add an INTERVAL…
        DATE '2024-01-31' + '!' =>> "2024-01-31!"
        "#,
    );
}

#[test]
fn a_difference_of_times_is_a_number_that_compares_with_intervals() {
    check(
        r#"
        DATE '2024-03-01' - DATE '2024-02-01' =>> 29
        DATE '2024-02-01' - j->from =>> 1
        TIMESTAMP '2024-01-31 10:00:01' - j->from =>> 1000
        TIME '10:00' - TIME '10:01' =>> -60000
        NOW() - 1699999999000 =>> 1000
        j->to - j->from BETWEEN INTERVAL 2 DAYS AND INTERVAL 51 HOURS =>> true
        INTERVAL '2 days 02:30' = ABS(j->ms - j->to) =>> true
        DATE '2024-03-02' - DATE '2024-02-01' = INTERVAL 1 MONTH =>> true
        INTERVAL 30 DAYS IS DISTINCT FROM INTERVAL 1 MONTH =>> false
        NULLIF(INTERVAL 30 DAYS, INTERVAL 1 MONTH) =>> null
        (INTERVAL 1 MONTH, 1) < (INTERVAL 40 DAYS, 1) =>> true
        STRUCT(a := ARRAY[INTERVAL 1 MONTH]) = STRUCT(a := ARRAY[INTERVAL 30 DAYS]) =>> true
        ARRAY[INTERVAL 1 MONTH] IN (ARRAY[INTERVAL 40 DAYS], ARRAY[INTERVAL 30 DAYS], ARRAY[INTERVAL 1 YEAR]) =>> true
        ARRAY_ANY(INTERVAL 40 DAYS, '>', ARRAY[INTERVAL 1 MONTH]) =>> true
        ARRAY_CONTAINS(ARRAY[INTERVAL 1 MONTH], INTERVAL 30 DAYS) =>> true
        CONTAINS_ALL(ARRAY[INTERVAL 40 DAYS, INTERVAL 1 MONTH], ARRAY[INTERVAL 30 DAYS]) =>> true
        ARRAY_LENGTH(ARRAY_DISTINCT(ARRAY[INTERVAL 1 MONTH, INTERVAL 40 DAYS, INTERVAL 30 DAYS])) =>> 2
        (CASE INTERVAL 30 DAYS WHEN INTERVAL 1 DAY THEN NULL WHEN INTERVAL 1 MONTH THEN INTERVAL 1 YEAR END)->months =>> 12
        (CASE INTERVAL 30 DAYS WHEN INTERVAL 1 DAY THEN NULL ELSE INTERVAL 1 YEAR END)->months =>> 12
        DATE '2024-03-02' - 1 < DATE '2024-03-01' + INTERVAL 1 SECOND =>> true
        (j->to::TIMESTAMP - j->from) / INTERVAL 1 HOUR =>> 50
        EXTRACT(EPOCH FROM j->to - j->from) =>> 181800.0
        ARRAY[EXTRACT(DAY FROM j->to - j->from), EXTRACT(HOUR FROM j->from - j->to)] =>> [2,-2]
        EXTRACT(WEEK FROM j->to - j->from) =>> error: j->to - j->from is STRUCT<months BIGINT, milliseconds BIGINT>, but an interval has no WEEK…
        j->to - j->from =>> null: expected a number; for a time, write CAST(… AS TIMESTAMP)
        "#,
    );
}

/// The results are DuckDB's, except those of `TIMESTAMPDIFF` and `DATEADD`.
#[test]
fn the_calendar_truncates_and_counts_also_before_1970() {
    check(
        r#"
        DATE_TRUNC('week', j->from)::TEXT =>> "2024-01-29T00:00:00.000"
        DATE_TRUNC(quarter, DATE '1969-12-31')::TEXT =>> "1969-10-01T00:00:00.000"
        DATE_TRUNC('hours', -1) =>> -3600000
        DATE_TRUNC('day', j->from, '-11:00')::TEXT =>> "2024-01-30T11:00:00.000"
        DATE_TRUNC('fortnight', 0) =>> error: unknown unit…
        TIME_BUCKET(INTERVAL 7 MINUTES, '2024-01-31 10:07:05')::TEXT =>> "2024-01-31T10:06:00.000"
        TIME_BUCKET(INTERVAL 5 MONTHS, j->ms)::TEXT =>> "2023-10-01T00:00:00.000"
        TIME_BUCKET(INTERVAL 0 DAYS, 0) =>> null: expected a positive interval…
        TIME_BUCKET(5, 0) =>> error: 5 is INT, but an interval is expected…
        EXTRACT(MILLISECONDS FROM TIMESTAMP '2024-01-31 10:00:55.678') =>> 55678
        ARRAY[EXTRACT(dow FROM DATE '2024-03-03'), EXTRACT(ISOYEAR FROM DATE '2024-12-31'), HOUR(TIME '13:00')] =>> [0,2025,13]
        YEAR(TIME '13:00') =>> error: CAST('13:00' AS TIME) is TIME, but a time of day has no YEAR
        EXTRACT(HOUR FROM j->from) + POSITION('T' IN j->from) + LEN(SUBSTRING(j->from FROM 12)) =>> 30
        EXTRACT(AGE FROM NOW()) =>> error: unknown part of a time…
        YEAR(1706695200) =>> 1970: read it as a number n…
        DATEDIFF('hour', '1969-12-31 23:59', '1970-01-01 00:01') =>> 1
        ARRAY[DATE_DIFF(week, '2024-03-02', '2024-03-05'), DATEDIFF(week, '2024-03-12', '2024-03-02')] =>> [0,-1]
        DATEDIFF(j->to, j->from) =>> 2
        ARRAY[TIMESTAMPDIFF(MONTH, '2024-01-31', '2024-02-28'), TIMESTAMPDIFF(MONTH, '2024-02-29', '2024-01-31')] =>> [0,-1]
        TIMESTAMPDIFF(HOUR, j->to, j->from) =>> -50
        TIMESTAMPADD(YEAR, 1, j->from)::TEXT =>> "2025-01-31T10:00:00.000"
        DATEADD(HOURS, 25, DATE '1970-01-01') =>> 1
        DATEADD(HOURS, 1, j->ms) =>> 1706698800000
        ARRAY[DATE(j->from), DATE(19753::JSON), 1706695200000::DATE, 19753::DATE] =>> [19753,19753,19753,19753]
        MAKE_DATE(2023, 2, 29) =>> null: the date does not exist
        ARRAY[UNIX_DATE(), UNIX_DATE(CURRENT_DATE()), UNIX_DATE(DATE(CURRENT_TIMESTAMP()))] =>> [19675,19675,19675]
        FORMAT_TIME(TIME '10:00', 'HH:MM') =>> error: a time of day has no date…
        "#,
    );
}

#[test]
fn a_zone_turns_a_moment_into_a_local_time_and_back() {
    if jiff::tz::db().is_definitively_empty() {
        return check("HOUR(0 AT TIME ZONE '+02:00') =>> 2");
    }
    check(
        r#"
        HOUR(j->from AT TIME ZONE 'Europe/Berlin') =>> 11
        HOUR(j->ms AT TIME ZONE 'UTC' AT TIME ZONE 'Asia/Tokyo') =>> 19
        HOUR(TIMESTAMP '2024-07-01 12:00' AT TIME ZONE 'Europe/Berlin') =>> 10
        HOUR(TIMESTAMPTZ '2024-07-01 12:00Z' AT TIME ZONE 'Europe/Berlin') =>> 14
        (DATE_TRUNC('day', j->from AT TIME ZONE 'Europe/Berlin') AT TIME ZONE 'Europe/Berlin')::TEXT =>> "2024-01-30T23:00:00.000"
        DATE_TRUNC('day', '2024-03-31 12:00', 'Europe/Berlin')::TEXT =>> "2024-03-30T23:00:00.000"
        DATE_TRUNC('hour', '2024-10-27 00:30', 'Europe/Berlin')::TEXT =>> "2024-10-27T00:00:00.000"
        DATE_TRUNC('hour', '2024-10-27 01:30', 'Europe/Berlin')::TEXT =>> "2024-10-27T01:00:00.000"
        DATE_TRUNC('day', '2018-11-04 12:00', 'America/Sao_Paulo')::TEXT =>> "2018-11-04T03:00:00.000"
        CONVERT_TZ('2024-03-31 02:30', 'Europe/Berlin', 'America/New_York')::TEXT =>> "2024-03-30T21:30:00.000"
        NOW() AT TIME ZONE 'Mars' =>> error: unknown time zone…
        "#,
    );
}

#[test]
fn the_spellings_of_other_databases_have_their_results() {
    check(
        r#"
        ARRAY['Éa' ILIKE 'é_', j->word NOT ILIKE 'N/%', 'A%' ILIKE UCASE('a!%') ESCAPE '!', NULL ILIKE 'a'] =>> [true,false,true,null]
        ARRAY[NULL IS TRUE, NULL IS NOT FALSE, 1 < 2 IS TRUE, NULL IS UNKNOWN] =>> [false,true,true,true]
        j->quoted::SMALLINT + +j->n::DOUBLE PRECISION + TRUE::INT =>> 5.5
        1.23456::NUMERIC::VARCHAR(2) =>> "1.235"
        ARRAY[TRY_CAST(j->word AS INT), TRY_CAST(j->quoted AS INT), TRY_CAST(3e9 AS INT)] =>> [null,7,null]
        TRY_CAST('soon' AS DATE) =>> null
        TRY_CAST(1 / 0 AS TEXT) =>> null: division by zero
        ARRAY[j->>'n', j->'map'->>'a', j->list->>1, j->>'$.list[0]', '{"a":1}'->>'a', j->>'N'] =>> ["-2.50","2","a","2","1",null]
        ARRAY[SUBSTRING('a😀éb' FROM 2 FOR 2), SUBSTRING('abc' FOR 1), SUBSTR('abc', 2, -1), SUBSTR('abc', -5, 3)] =>> ["😀é","a","a","a"]
        ARRAY[LEFT('é😀c', -1), RIGHT('é😀c', 2), RIGHT('a', 9), LEFT('a', -9)] =>> ["é😀","😀c","a",""]
        ARRAY[SPLIT_PART('a,b', ',', -1), SPLIT_PART('a,b', ',', 3), SPLIT_PART('a,b', ',', 0), SPLIT_PART('aé', '', 2)] =>> ["b","","","é"]
        ARRAY[POSITION('b' IN 'é' || 'b'), STRPOS('', ''), STRPOS(NULL, 'a')] =>> [2,1,null]
        ARRAY[TRIM(BOTH 'xy' FROM 'xyaxy'), TRIM(LEADING FROM ' a '), TRIM(TRAILING 'é' FROM 'éé'), TRIM('x' FROM 'xa')] =>> ["a","a ","","a"]
        TRIM(j->from) =>> "2024-01-31T10:00:00Z"
        CONCAT(1.50, ABS(-2) = 2, DATE '2024-01-01', NULL) =>> "1.50true2024-01-01"
        ARRAY[IIF(NULL, 1, 2), IF(TRUE, 1, 1 / 0), NVL(NULL, 3), MOD(7.5, 2)] =>> [2.0,1.0,3.0,1.5]
        REGEXP_MATCHES('abc', '^b') =>> false
        REPEAT('ab', -1) =>> ""
        REPEAT('ab', 9223372036854775807) =>> too large
        "#,
    );
}

#[test]
fn a_literal_takes_the_kind_of_the_values_beside_it() {
    check(
        r#"
        ARRAY[ABS(100) IN (1, '1e2'), '2' < ABS(10), ABS(1) = '1.5', (1 < 2) = 'Y', '05' = 5] =>> [true,true,false,true,true]
        ARRAY[LCASE('5') = 5, 5 = LCASE('05'), LCASE('TRUE') IN (1, TRUE)] =>> [true,false,true]
        LCASE('10') > 9 =>> error: 9 is INT, but LCASE('10') is STRING…
        ARRAY[1, '2.5'] =>> [1.0,2.5]
        ARRAY['a', 1, TRUE] =>> ["a","1","true"]
        COALESCE('7', ABS(1)) =>> 7
        COALESCE(j->missing::DATE, '1970-01-02') =>> 1
        ARRAY[TRUE, 'fal', 'no'] =>> [true,false,false]
        ARRAY[TRUE, 'nope'] =>> error: 'nope' is STRING, but the values before it are BOOLEAN…
        ARRAY[STRUCT(a := 1), STRUCT(b := 'x', a := 2.5)] =>> [{"a":1.0,"b":null},{"a":2.5,"b":"x"}]
        ARRAY[ARRAY[1], ARRAY['2'], ARRAY['3']] =>> [[1],[2],[3]]
        STRUCT(a := ABS(1), b := 'x') IN (STRUCT(a := '1', b := 'x')) =>> true
        ARRAY[ARRAY[1], ARRAY['2.5']] =>> error: ARRAY['2.5'] is ARRAY<STRING>, but the values before it…
        LPAD(42, '4', 0) =>> "0042"
        LEFT('abc', '1.5') =>> error: '1.5' is DECIMAL(2,1), but BIGINT is expected…
        "#,
    );
}

#[test]
fn the_families_of_ksqldb_handle_their_edges() {
    check(
        r#"
        ARRAY_UNION(j->list, ARRAY[j->n, j->quoted]) =>> [2,"a",1.0,null,-2.50,"7"]
        ARRAY_INTERSECT(ARRAY[NULL, 1, 2, 1], ARRAY[1.0, NULL]) =>> [null,1.0]
        ARRAY_EXCEPT(ARRAY[1], NULL) =>> null
        ARRAY[ARRAY_MAX(j->prices), ARRAY_MIN(ARRAY[NULL])] =>> [2,null]
        ARRAY[GENERATE_SERIES(2, 0), GENERATE_SERIES(1, 1), GENERATE_SERIES(0, -3, -2)] =>> [[2,1,0],[1],[0,-2]]
        GENERATE_SERIES(1, 2, -1) =>> null: the step does not lead from the first number to the last
        GENERATE_SERIES(-9223372036854775808, 9223372036854775807) =>> too large
        ARRAY_CUBE(GENERATE_SERIES(1, 64)) =>> too large
        URL_EXTRACT_HOST('http://[::1]/a:b') =>> "[::1]"
        URL_EXTRACT_PORT('http://u:1@[::1]:81') =>> 81
        ARRAY[URL_EXTRACT_PATH('http://a'), URL_EXTRACT_PATH('mailto:a@b'), URL_EXTRACT_PROTOCOL('/a:b')] =>> ["",null,null]
        URL_EXTRACT_PARAMETER('/?a%2Bb=1&a+b=c%2B%2B+book', 'a b') =>> "c++ book"
        ARRAY[URL_EXTRACT_QUERY('/?q=c%2B+d'), URL_EXTRACT_PATH('/a+b'), URL_EXTRACT_FRAGMENT('/#a+b')] =>> ["q=c+ d","/a+b","a+b"]
        URL_EXTRACT_PARAMETER('/?x&a%20b=c%26d=#e', 'a b') =>> "c&d="
        URL_EXTRACT_HOST('no url') =>> null: expected a URL
        URL_DECODE_PARAM(URL_ENCODE_PARAM('é +%')) =>> "é +%"
        JSON_CONCAT('{"b":1,"a":2}', j->map, '{"b": null}') =>> "{\"b\":null,\"a\":2}"
        JSON_CONCAT('{"a":1}', '[[2]]', 'null') =>> "[{\"a\":1},[2],null]"
        ARRAY[JSON_ARRAY_LENGTH(j->list), JSON_ARRAY_LENGTH('{}')] =>> [5,null]
        JSON_KEYS('abc') =>> null: expected JSON
        ARRAY[JSON_ARRAY_CONTAINS(j->list, NULL), JSON_ARRAY_CONTAINS('["1"]', 1), JSON_ARRAY_CONTAINS('1', 1)] =>> [true,false,false]
        ARRAY[IS_JSON_STRING(' null '), IS_JSON_STRING(''), IS_JSON_STRING(NULL)] =>> [true,false,false]
        CHR('\ud83d\ude00') || CHR(22909) =>> "😀好"
        CHR(55296) =>> null: expected a code point of Unicode
        ENCODE(ENCODE('0xC3A9', 'hex', 'utf8'), 'utf8', 'hex') =>> "c3a9"
        SPLIT_TO_MAP('a:=1//b/a:=2', '/', ':=') =>> {"a":"2"}
        ASIN(2) =>> null: the result is no number
        "#,
    );
}

#[test]
fn each_reserved_name_belongs_to_a_function() {
    assert_eq!(functions().filter(|function| is_reserved_function(function.name)).count(), 77);
}

#[test]
fn an_alias_hides_no_function() {
    for alias in functions().flat_map(|function| function.aliases()) {
        assert!(is_built_in(alias) && !is_reserved_function(alias), "{alias}");
        assert!(functions().all(|function| function.name != alias), "{alias}");
    }
}
