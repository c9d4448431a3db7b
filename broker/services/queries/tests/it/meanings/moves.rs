//! A value keeps its meaning when its expression moves into an inner query, an aggregate or a stored result.

use levada_history::Dice;
use levada_soak::soak;
use serde_json::{Value, json};

use super::{check, check_errors, topic};
use crate::support::{Node, on_one_node};

const ROWS: &str = "CREATE STREAM v (id INT, d DATE, e DATE, at TIMESTAMP, done TIMESTAMP, z STRING);
    INSERT INTO v VALUES
        (1, '2026-01-04', '2026-01-01', '2026-07-01T03:00:00Z', '2026-07-04T04:00:10Z', 'America/New_York'),
        (2, '2026-01-02', '2026-01-03', '2026-01-01T00:00:10Z', '2025-12-30T22:30:00Z', 'Asia/Tokyo'),
        (3, NULL, '2026-03-29', '2026-03-29T00:30:00Z', NULL, 'Europe/Lisbon')";

/// What a random expression gives.
#[derive(Clone, Copy, PartialEq)]
enum Sort {
    Day,
    Moment,
    Local,
    Length,
    Interval,
    Array,
    Other,
}

/// Each form with what it gives, and what stands for `$1` and `$2`.
const FORMS: &[(Sort, &str, &[Sort])] = {
    use Sort::{Array, Day, Interval, Length, Local, Moment, Other};
    &[
        (Day, "d", &[]),
        (Day, "e", &[]),
        (Day, "DATE '2026-01-01'", &[]),
        (Day, "$1 + ($2 - e)", &[Day, Day]),
        (Moment, "at", &[]),
        (Moment, "done", &[]),
        (Moment, "$1 AT TIME ZONE z", &[Local]),
        (Moment, "$1 + $2", &[Moment, Length]),
        (Moment, "$1 - $2", &[Moment, Length]),
        (Moment, "$1 + $2", &[Moment, Interval]),
        (Local, "TIMESTAMP '2026-07-01 14:00'", &[]),
        (Local, "$1 AT TIME ZONE z", &[Moment]),
        (Local, "DATE_TRUNC('day', $1)", &[Local]),
        (Local, "$1 + $2", &[Local, Interval]),
        (Local, "GREATEST($1, $2)", &[Local, Local]),
        (Length, "d - e", &[]),
        (Length, "done - at", &[]),
        (Length, "$1 - $2", &[Day, Day]),
        (Length, "$1 - $2", &[Moment, Moment]),
        (Length, "$1 + $2", &[Length, Length]),
        (Length, "$1 - $2", &[Length, Length]),
        (Length, "ABS($1)", &[Length]),
        (Length, "COALESCE($1, $2)", &[Length, Length]),
        (Length, "CASE WHEN id > 1 THEN $1 ELSE 0 END", &[Length]),
        (Interval, "INTERVAL '2' DAY", &[]),
        (Interval, "INTERVAL '90' MINUTE", &[]),
        (Interval, "$1 + $2", &[Length, Interval]),
        (Array, "ARRAY[id]", &[]),
        (Array, "$1 || $2", &[Array, Array]),
        (Other, "$1 > $2", &[Length, Interval]),
        (Other, "$2 BETWEEN $1 AND INTERVAL '9' DAY", &[Length, Interval]),
        (Other, "$1 < $2", &[Length, Length]),
        (Other, "EXTRACT(DAY FROM $1)", &[Length]),
        (Other, "EXTRACT(HOUR FROM $1)", &[Length]),
        (Other, "EXTRACT(EPOCH FROM $1)", &[Length]),
        (Other, "$1 + $2", &[Day, Length]),
        (Other, "$1 AT TIME ZONE z", &[Local]),
        (Other, "ARRAY_LENGTH($1)", &[Array]),
        (Other, "$1 > $2", &[Moment, Moment]),
    ]
};

/// A random expression as one text, and with some of its parts as columns. `named` gets these parts, each after its own parts.
fn expression(sort: Sort, depth: usize, named: &mut Vec<String>, random: &mut Dice) -> [String; 2] {
    let forms: Vec<_> = FORMS.iter().filter(|form| form.0 == sort && (depth > 0 || form.2.is_empty())).collect();
    let (_, form, operands) = *random.pick(&forms);
    let mut texts = [form.to_string(), form.to_string()];
    for (operand, mark) in operands.iter().zip(["$1", "$2"]) {
        let [whole, mut moved] = expression(*operand, depth - 1, named, random);
        if random.falls(50) {
            named.push(moved);
            moved = format!("p{}", named.len());
        }
        texts = [texts[0].replace(mark, &format!("({whole})")), texts[1].replace(mark, &format!("({moved})"))];
    }
    texts
}

/// A query of `WITH` for each named part. The part passes a select list, an aggregate, `OVER` or a union.
fn with_clause(named: &[String], random: &mut Dice) -> String {
    let mut columns = "id, d, e, at, done, z".to_owned();
    let mut queries = vec!["q0 AS (SELECT * FROM v)".to_owned()];
    for (before, part) in named.iter().enumerate() {
        let own = before + 1;
        let select = match random.below(8) {
            0 => format!("SELECT *, FIRST_VALUE({part}) OVER (PARTITION BY id) AS p{own} FROM q{before}"),
            1 if own == 1 => format!("SELECT {columns}, MAX({part}) AS p{own} FROM q{before} GROUP BY {columns}"),
            2 if own == 1 => format!(
                "SELECT *, {part} AS p{own} FROM q{before} WHERE id = 1 UNION ALL SELECT *, {part} AS p FROM q{before} WHERE id > 1"
            ),
            _ => format!("SELECT *, {part} AS p{own} FROM q{before}"),
        };
        queries.push(format!("q{own} AS ({select})"));
        columns += &format!(", p{own}");
    }
    format!("WITH {}", queries.join(", "))
}

async fn values(node: &Node, sql: &str) -> Value {
    let lines = node.sql(sql).await;
    let rows: Value = lines.iter().filter_map(|line| Some(line.get("row")?["v"].clone())).collect();
    json!([lines[0]["columns"][0]["type"], rows])
}

#[test]
fn naming_a_part_of_a_query_with_with_never_changes_the_result() {
    on_one_node(async |node| {
        node.sql(ROWS).await;
        for seed in 0..150 * soak() {
            let mut random = Dice::new(seed);
            let mut named = Vec::new();
            let [whole, moved] = expression(Sort::Other, 3, &mut named, &mut random);
            if named.len() > 5 {
                continue;
            }
            let with = with_clause(&named, &mut random);
            let moved = format!("{with} SELECT {moved} AS v FROM q{} ORDER BY id", named.len());
            let whole = format!("SELECT {whole} AS v FROM v ORDER BY id");
            assert_eq!(values(&node, &moved).await, values(&node, &whole).await, "seed {seed}: {moved}\n{whole}");
        }
    });
}

#[test]
fn a_difference_of_times_keeps_its_unit() {
    on_one_node(async |node| {
        node.sql(ROWS).await;
        check(
            &node,
            r#"SELECT id AS v FROM (SELECT id, d - DATE '2026-01-01' AS age FROM v) q WHERE age > INTERVAL '2' DAY ⇒ [1]
            SELECT CAST(d + (at - TIMESTAMP '2026-01-01') AS STRING) AS v FROM v WHERE id = 2 ⇒ ["2026-01-02T00:00:10.000"]
            SELECT CAST(at - (d - e) AS STRING) AS v FROM v WHERE id = 1 ⇒ ["2026-06-28T03:00:00.000"]
            WITH q AS (SELECT MAX(done) - MIN(at) AS span FROM v WHERE id = 1) SELECT EXTRACT(DAY FROM span) AS v FROM q ⇒ [3]
            SELECT EXTRACT(DAY FROM AVG(done - at)) AS v FROM v WHERE id = 1 ⇒ [3]
            SELECT EXTRACT(HOUR FROM MIN(done - at)) AS v FROM v ⇒ [-1]
            SELECT EXTRACT(EPOCH FROM SUM(d - e)) AS v FROM v ⇒ [172800.0]
            SELECT MAX(d - e) - MIN(d - e) > INTERVAL '3' DAY AS v FROM v ⇒ [true]
            SELECT EXTRACT(DAY FROM done - at) AS v FROM v WHERE id = 1 GROUP BY done - at ⇒ [3]
            SELECT COUNT(*) AS v FROM v GROUP BY d - e HAVING d - e > INTERVAL '2' DAY ⇒ [1]
            SELECT d - e > done - at AS v FROM v ORDER BY id ⇒ [false,true,null]
            SELECT (SELECT MAX(d - e) FROM v) > INTERVAL '2' DAY AS v ⇒ [true]
            SELECT id AS v FROM (SELECT id, d - e AS age FROM v) o WHERE EXISTS (SELECT 1 FROM v WHERE o.age > INTERVAL '2' DAY) ⇒ [1]
            SELECT INTERVAL '2' DAY < ANY (SELECT d - e FROM v) AS v ⇒ [true]
            SELECT id AS v FROM v WHERE d - e > ALL (SELECT INTERVAL '2' DAY) ⇒ [1]
            SELECT id AS v FROM v WHERE d - e IN (SELECT at - TIMESTAMP '2026-06-28 03:00' FROM v) ⇒ [1]
            SELECT id AS v FROM v WHERE at - TIMESTAMP '2026-06-28 03:00' IN (SELECT d - e FROM v) ⇒ [1]
            SELECT COUNT(*) OVER (ORDER BY d - e RANGE INTERVAL '1' DAY PRECEDING) AS v FROM v ⇒ [1,1,1]
            SELECT ROWTIME + (d - e) - ROWTIME AS v FROM v WHERE id = 1 ⇒ [259200000]
            SELECT UNIX_TIMESTAMP(at) - (d - e) = UNIX_TIMESTAMP(at - INTERVAL '3' DAY) AS v FROM v WHERE id = 1 ⇒ [true]
            SELECT ROWTIME + (d - e) * 2 = ROWTIME + 6 AS v FROM v WHERE id = 1 ⇒ [true] ! whose unit is not known
            SELECT DATEDIFF(d, e) > INTERVAL '2' DAY AS v FROM v WHERE id = 1 ⇒ [true]
            SELECT d - e AS v FROM v WHERE d - e > 2 AND d + (d - e) = DATE '2026-01-07' AND e + (done - at) / 86400000 = d ⇒ [3]
            SELECT (d - e) * 2 > INTERVAL '2' DAY AS v FROM v WHERE id = 1 ⇒ [false] ! whose unit is not known
            SELECT x > INTERVAL '2' DAY AS v FROM (SELECT d - e AS x FROM v WHERE id = 1 UNION ALL SELECT done - at FROM v WHERE id = 9) ⇒ [false] ! whose unit is not known
            CREATE TABLE spans AS SELECT id, MAX(d - e) AS age, MAX(done) - MIN(at) AS span FROM v GROUP BY id ⇒ []
            CREATE TABLE copy AS SELECT * FROM spans; SELECT COUNT(*) AS v FROM copy ⇒ [3]
            TERMINATE copy ⇒ []
            SELECT EXTRACT(DAY FROM span) AS v FROM copy WHERE age > INTERVAL '2' DAY ⇒ [3]
            CREATE STREAM old AS SELECT id AS v FROM (SELECT id, d - e AS age FROM v) WHERE age > INTERVAL '2' DAY; SELECT v FROM old ⇒ [1]"#,
        )
        .await;
    });
}

#[test]
fn a_difference_of_undeclared_fields_is_one_of_times_where_a_query_uses_it_as_an_interval() {
    on_one_node(async |node| {
        let text = json!({"a": "2026-01-01T00:00:00Z", "b": "2026-01-04T01:00:00Z", "n": 2.5});
        topic(&node, "x", &[text, json!({"a": 1_767_225_600_000_i64, "b": 1_767_312_000_000_i64, "n": 1})]).await;
        check(
            &node,
            "WITH q AS (SELECT b - a AS wait FROM x) SELECT wait > INTERVAL '2' DAY AS v FROM q ⇒ [true,false]
            WITH q AS (SELECT b - a AS wait FROM x), r AS (SELECT * FROM q) SELECT EXTRACT(DAY FROM wait) AS v FROM r ⇒ [3,1]
            SELECT EXTRACT(DAY FROM MAX(b - a)) AS v FROM x ⇒ [3]
            WITH q AS (SELECT MAX(b) - MIN(a) AS span FROM x WHERE n > 1) SELECT DAY(span) AS v FROM q ⇒ [3]
            WITH q AS (SELECT n - ROWOFFSET AS rest FROM x) SELECT rest AS v FROM q ⇒ [2.5,0]
            SELECT b - ROWTIME AS v FROM x WHERE n > 1 ⇒ [null] ! for a time, write CAST(… AS TIMESTAMP)
            CREATE STREAM y AS SELECT *, b::TIMESTAMP - a AS wait FROM x; SELECT DAY(wait) AS v FROM (SELECT * FROM y) ⇒ [3,1]",
        )
        .await;
    });
}

#[test]
fn a_local_time_stays_local() {
    on_one_node(async |node| {
        node.sql(ROWS).await;
        let day = "DATE_TRUNC('day', at AT TIME ZONE z)";
        let start = r#"["2026-06-30T04:00:00.000"]"#;
        check(
            &node,
            &format!(
                r#"WITH days AS (SELECT {day} AS l, z FROM v WHERE id = 1) SELECT CAST(l AT TIME ZONE z AS STRING) AS v FROM days ⇒ {start}
                SELECT CAST(MIN({day}) AT TIME ZONE z AS STRING) AS v FROM v WHERE id = 1 GROUP BY z ⇒ {start}
                CREATE STREAM days AS SELECT id, {day} AS l, at, z FROM v ⇒ []
                SELECT CAST(l AT TIME ZONE z AS STRING) AS v FROM days WHERE id = 1 ⇒ {start}
                SELECT HOUR(at AT TIME ZONE z) AS v FROM days WHERE id = 1 ⇒ [23]
                SELECT CAST(CONVERT_TZ(l, 'UTC', z) AS STRING) AS v FROM days WHERE id = 1 ⇒ ["2026-06-29T20:00:00.000"]
                SELECT HOUR(COALESCE(at, TIMESTAMP '2026-01-01') AT TIME ZONE z) AS v FROM v WHERE id = 1 ⇒ [23]"#
            ),
        )
        .await;
    });
}

#[test]
fn a_difference_of_times_is_not_printed_as_a_time() {
    on_one_node(async |node| {
        node.sql(ROWS).await;
        check_errors(
            &node,
            "SELECT TO_CHAR(TIMESTAMP '2026-01-04 01:00' - TIMESTAMP '2026-01-01', 'DD HH24:MI') ⇒ with EXTRACT
            SELECT TO_CHAR(age, 'DD') FROM (SELECT d - e AS age FROM v) ⇒ with EXTRACT
            SELECT DATE_FORMAT(MAX(done - at), 'dd') FROM v ⇒ DATE_FORMAT has no patterns for intervals",
        )
        .await;
        check(&node, r#"SELECT TO_CHAR(at + (done - at), 'DD') AS v FROM v WHERE id = 1 ⇒ ["04"]"#).await;
    });
}

#[test]
fn the_bounds_of_a_window_over_a_local_time_are_local() {
    on_one_node(async |node| {
        node.sql(ROWS).await;
        let rows = "(SELECT at, at AT TIME ZONE 'Europe/Berlin' AS l FROM v WHERE id = 1)";
        let start = "CAST(window_start AT TIME ZONE 'Europe/Berlin' AS STRING) AS v";
        let day = "INTERVAL '1' DAY";
        check(
            &node,
            &format!(
                r#"SELECT {start} FROM TUMBLE({rows}, l, {day}) ⇒ ["2026-06-30T22:00:00.000"]
                SELECT {start} FROM TUMBLE({rows}, l, {day}) GROUP BY window_start ⇒ ["2026-06-30T22:00:00.000"]
                SELECT {start} FROM (SELECT window_start FROM TUMBLE({rows}, l, {day}) GROUP BY window_start) ⇒ ["2026-06-30T22:00:00.000"]
                SELECT {start} FROM HOP({rows}, l, {day}, INTERVAL '2' DAY) ORDER BY v ⇒ ["2026-06-29T22:00:00.000","2026-06-30T22:00:00.000"]
                SELECT {start} FROM TUMBLE({rows}, at, {day}) ⇒ ["2026-07-01T02:00:00.000"]
                SELECT {start} FROM TUMBLE({rows}, at, {day}) GROUP BY window_start ⇒ ["2026-07-01T02:00:00.000"]"#
            ),
        )
        .await;
    });
}

#[test]
fn at_time_zone_warns_of_a_mix_of_local_times_and_moments() {
    on_one_node(async |node| {
        node.sql(ROWS).await;
        check(
            &node,
            "SELECT HOUR(COALESCE(at, done AT TIME ZONE z) AT TIME ZONE z) AS v FROM v WHERE id = 1 ⇒ [23] ! mixes local times
            SELECT HOUR(t AT TIME ZONE z) AS v FROM (SELECT at AS t, z FROM v WHERE id = 1 UNION ALL SELECT at AT TIME ZONE z, z FROM v WHERE id = 9) ⇒ [23] ! mixes local times
            SELECT HOUR(CONVERT_TZ(COALESCE(at, done AT TIME ZONE z), 'UTC', z)) AS v FROM v WHERE id = 1 ⇒ [23]",
        )
        .await;
    });
}
