//! A value keeps its meaning when its expression moves into an inner query, an aggregate or a stored result.

use levada_history::Dice;
use levada_soak::{quick_or_full, soak};
use serde_json::{Value, json};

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

/// A random expression as one text, and with some of its parts as columns. `named` gets these parts, each after its own
/// parts.
fn expression(sort: Sort, depth: usize, named: &mut Vec<String>, random: &mut Dice) -> [String; 2] {
    let forms: Vec<_> = FORMS.iter().filter(|form| form.0 == sort && (depth > 0 || form.2.is_empty())).collect();
    let (_, form, operands) = *random.pick(&forms);
    let mut texts = [form.to_string(), form.to_string()];
    for (operand, placeholder) in operands.iter().zip(["$1", "$2"]) {
        let [whole, mut moved] = expression(*operand, depth - 1, named, random);
        if random.falls(50) {
            named.push(moved);
            moved = format!("p{}", named.len());
        }
        texts = [
            texts[0].replace(placeholder, &format!("({whole})")),
            texts[1].replace(placeholder, &format!("({moved})")),
        ];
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
        for seed in 0..quick_or_full(50, 150) * soak() {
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
