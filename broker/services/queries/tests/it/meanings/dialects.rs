//! Texts that have another meaning in other databases. Each gives the usual result, an error or a warning.

use levada_api::SqlRequest;
use levada_harness::me;
use serde_json::value::RawValue;

use super::{check, check_errors, topic};
use crate::support::{on_one_node, sql_request, warnings_of};

#[test]
fn a_pattern_with_a_field_in_the_wrong_place_gets_a_warning() {
    on_one_node(async |node| {
        check(
            &node,
            r#"SELECT MONTH(PARSE_TIMESTAMP('15/03/2026', 'dd/mm/yyyy')) AS v ⇒ [1] ! has mm, the minute, in a date: write MM
            SELECT FORMAT_TIMESTAMP(0, 'yyyy-mm-dd HH:mm') AS v ⇒ ["1970-00-01 00:00"] ! has mm, the minute
            SELECT TIMESTAMPTOSTRING(0, 'mm/yyyy') AS v ⇒ ["00/1970"] ! has mm, the minute
            SELECT DATE_FORMAT(0, 'yyyy-MM-dd HH:MM') AS v ⇒ ["1970-01-01 00:01"] ! has MM, the month, in a time of day
            SELECT FORMAT_TIMESTAMP(0, 'hh:mm') AS v ⇒ ["12:00"] ! without AM or PM: write HH
            SELECT FORMAT_TIME(TIME '13:00', 'h:mm') AS v ⇒ ["1:00"] ! without AM or PM
            SELECT FORMAT_DATE(DATE '1970-02-01', 'DD MMM') AS v ⇒ ["32 Feb"] ! has DD, the day of the year
            SELECT FORMAT_TIMESTAMP(1500, 'HH:mm:SS') AS v ⇒ ["00:00:50"] ! write ss
            SELECT FORMAT_TIMESTAMP(0, '%H:%M') AS v ⇒ ["%0:%1"] ! a pattern with %
            SELECT FORMAT_TIMESTAMP(0, 'HH:mm dd.MM.yyyy, h a, yyyy-DDD') AS v ⇒ ["00:00 01.01.1970, 12 AM, 1970-001"]
            SELECT FORMAT_TIMESTAMP(0, 'yyyyMMddHHmmssSSS') || FORMAT_TIMESTAMP(0, 'dd mm:ss') AS v ⇒ ["1970010100000000001 00:00"]
            SELECT TO_CHAR(0, 'yyyy-mm-dd hh24:mm') AS v ⇒ ["1970-01-01 00:01"] ! write MI for the minute
            SELECT TO_CHAR(0, 'HH:MI') AS v ⇒ ["12:00"] ! write HH24
            SELECT TO_CHAR(0, 'DD MMM') AS v ⇒ ["01 01M"] ! the pattern of another database
            SELECT TO_CHAR(0, 'yyyy-mm-dd HH12:MI am') AS v ⇒ ["1970-01-01 12:00 am"]
            CREATE STREAM s (at STRING) WITH (TIMESTAMP='at', TIMESTAMP_FORMAT='dd/mm/yyyy') ⇒ [] ! TIMESTAMP_FORMAT has mm"#,
        )
        .await;
        check_errors(
            &node,
            "SELECT FORMAT_TIMESTAMP(0, 'YYYY-MM-dd') ⇒ write yyyy for the year
            SELECT DATE_FORMAT(0, '%Y-%m-%d') ⇒ not MySQL's
            SELECT DATE_FORMAT(0, '%d/%m') ⇒ not MySQL's
            SELECT TO_CHAR(12.5, 'FM999D00') ⇒ no patterns for numbers
            SELECT TO_CHAR(INTERVAL '1' DAY, 'HH24') ⇒ no patterns for intervals",
        )
        .await;
        let params = vec![RawValue::from_string(r#""dd/mm/yyyy""#.to_owned()).expect("JSON")];
        let lines = node.try_sql(&me(), SqlRequest { params, ..sql_request("SELECT FORMAT_TIMESTAMP(0, ?)") }).await;
        assert!(warnings_of(&lines.expect("it runs")).concat().contains("has mm"));
    });
}

#[test]
fn arrays_are_joined_as_arrays_and_other_habits_get_a_warning() {
    on_one_node(async |node| {
        topic(&node, "x", &[serde_json::json!({"a": [1], "b": [2], "s": "[x]"})]).await;
        check(
            &node,
            r#"SELECT ARRAY[1] || ARRAY[2] || 3 AS v ⇒ [[1,2,3]]
            SELECT 0 || ARRAY[1.5] || NULL AS v ⇒ [[0.0,1.5]]
            SELECT ARRAY[ARRAY[1]] || ARRAY[2] AS v ⇒ [[[1],[2]]]
            WITH q AS (SELECT SPLIT('a,b', ',') AS parts) SELECT parts || parts AS v FROM q ⇒ [["a","b","a","b"]]
            SELECT a || ARRAY[3] AS v FROM x ⇒ [[1,3]]
            SELECT a || b AS v FROM x ⇒ ["[1][2]"] ! write ARRAY_CONCAT
            SELECT s || 1 || CAST(a AS STRING) AS v FROM x ⇒ ["[x]1[1]"]
            SELECT ARRAY['a'] || 'b' AS v ⇒ ["[\"a\"]b"] ! joins texts
            SELECT TO_BYTES('a', 'utf8') || TO_BYTES('b', 'utf8') AS v ⇒ ["YQ==Yg=="] ! FROM_BYTES for BYTES
            CREATE STREAM l (v ARRAY<INT>); INSERT INTO l VALUES (ARRAY[1] || ARRAY[2]); SELECT v FROM l ⇒ [[1,2]]
            CREATE STREAM m AS SELECT v || v AS v FROM l; SELECT v FROM m ⇒ [[1,2,1,2]]
            SELECT 'a_b' LIKE 'a\_b' AS v ⇒ [false] ! add ESCAPE
            SELECT '5%' ILIKE '5\%' AS v ⇒ [false] ! add ESCAPE
            SELECT 'a_b' LIKE 'a\_b' ESCAPE '\' AND 'a\b' LIKE 'a\b' AS v ⇒ [true]
            SELECT ROUND(0.0004e0::NUMERIC, 4) = 0 AS v ⇒ [true] ! NUMERIC alone keeps 3
            SELECT ROUND(0.126e0::NUMERIC, 2) = 0.13 AS v ⇒ [true]
            SELECT SUBSTRING('hello', 0, 3) AS v ⇒ ["hel"] ! write 1, or use SUBSTR
            SELECT REPLACE('ab', '', 'x') AS v ⇒ ["xaxbx"] ! give a text to replace"#,
        )
        .await;
    });
}

#[test]
fn a_range_is_exact_for_numbers_that_no_double_has() {
    on_one_node(async |node| {
        let values = [1, 2, 5].map(|last| 1_700_000_000_000_000_000_i64 + last);
        topic(&node, "x", &values.map(|n| serde_json::json!({"n": n}))).await;
        check(
            &node,
            "SELECT COUNT(*) OVER (ORDER BY n RANGE 1 PRECEDING) AS v FROM x ORDER BY n ⇒ [1,2,1]
            SELECT COUNT(*) OVER (ORDER BY n::BIGINT DESC RANGE 3 PRECEDING) AS v FROM x ORDER BY n ⇒ [2,2,1]
            SELECT COUNT(*) OVER (ORDER BY -n RANGE BETWEEN 1 FOLLOWING AND 3 FOLLOWING) AS v FROM x ORDER BY n ⇒ [0,1,1]
            SELECT COUNT(*) OVER (ORDER BY n::DECIMAL(28,9) * 0.000000001 RANGE 0.000000001 PRECEDING) AS v FROM x ORDER BY n ⇒ [1,2,1]
            SELECT COUNT(*) OVER (ORDER BY n::DECIMAL(20,0) % 100000000000000 * 0.01 + 900000000000.01 RANGE 0.03 PRECEDING) AS v FROM x ORDER BY n ⇒ [1,2,2]",
        )
        .await;
    });
}
