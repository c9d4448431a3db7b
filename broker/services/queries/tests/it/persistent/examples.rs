//! Small examples of each kind of query, with all records that it must write, in order.

use std::time::Duration;

use levada_harness::pass;
use serde_json::{Value, json};

use super::{Written, at_rest, results};
use crate::support::on_one_node;

const SOURCES: &str = "
    CREATE STREAM l (k STRING KEY, v STRING); CREATE STREAM r (k STRING KEY, v STRING);
    CREATE TABLE t (k STRING PRIMARY KEY, v STRING); CREATE TABLE u (k STRING PRIMARY KEY, v STRING);";
const STREAM_TABLE: &str = "STREAM out AS SELECT l.v AS a, t.v AS b FROM l LEFT JOIN t ON l.k = t.k";
const LEFT_WITH_GRACE: &str = "STREAM out AS SELECT l.v AS a, r.v AS b
    FROM l LEFT JOIN r WITHIN 5 MILLISECONDS GRACE PERIOD 2 MILLISECONDS ON l.k = r.k";

/// Runs `CREATE query`, and compares the columns `a` and `b` of its records with `key:a,b@time`, or `key:@time` for a
/// tombstone.
///
/// In the steps, `topic:key=v@time` stores a record, `GO` creates the query, `|` waits until it has no lag, and `+N`
/// lets N milliseconds pass.
fn check(query: &str, steps: &str, wanted: &str) {
    on_one_node(async |node| {
        node.sql(SOURCES).await;
        for word in steps.split(' ') {
            let parts: Vec<_> = word.split([':', '=', '@']).collect();
            match parts[..] {
                ["GO"] => drop(node.sql(&format!("CREATE {query}")).await),
                ["|"] => at_rest(&node, "out").await,
                [topic, key, value, time] => {
                    let value = if value.is_empty() { String::new() } else { json!({ "v": value }).to_string() };
                    node.write(topic, &[(key, &value, time.parse().unwrap())]).await;
                }
                _ => pass(Duration::from_millis(word.parse().unwrap())).await,
            }
        }
        let written: Vec<_> = results(&node, "out").await.iter().map(describe).collect();
        assert_eq!(written.join(" "), wanted, "{query} after {steps}");
    });
}

fn describe(record: &Written) -> String {
    let columns = record.value.iter().flat_map(|row| [row.get("a"), row.get("b")]).flatten();
    let texts: Vec<_> = columns.map(|value: &Value| value.to_string().replace('"', "")).collect();
    // The key of a window has its bounds.
    let key = serde_json::from_str::<Value>(&record.key_text()).ok().filter(Value::is_object);
    let key = key.map(|key| format!("{}[{}-{}]", key["key"].as_str().unwrap(), key["window_start"], key["window_end"]));
    format!("{}:{}@{}", key.unwrap_or_else(|| record.key_text()), texts.join(","), record.time)
}

#[test]
fn a_stream_gets_the_row_that_was_valid_at_its_time() {
    let stored = "t:k=A@100 t:k=B@300 t:k=@500 l:k=1@50 l:k=2@200 l:k=3@300 l:k=4@600 GO";
    check(STREAM_TABLE, stored, "k:1,A@50 k:2,A@200 k:3,B@300 k:4,null@600");
    check(STREAM_TABLE, "GO t:k=A@100 t:k=B@300 | l:k=1@200", "k:1,A@200");
    check(STREAM_TABLE, "GO t:k=A@100 t:k=B@300 t:j=C@70000 | l:k=1@200", "k:1,A@200");
}

#[test]
fn a_grace_period_lets_a_stream_wait_for_its_table() {
    let with_grace = STREAM_TABLE.replace(" ON ", " GRACE PERIOD 2 SECONDS ON ");
    // A task that finds records at its start waits a second, so the first record comes after that start.
    let late_table = "GO +20 l:k=1@100 +1000 t:k=A@150";
    check(STREAM_TABLE, late_table, "k:1,null@100");
    check(&with_grace, late_table, "k:1,A@100");
    // The history of the table must wait for the stream too.
    check(&with_grace, "t:k=A@100 t:k=B@300 t:k=C@900000 l:k=1@200 l:k=2@400 GO", "k:1,A@200 k:2,B@400");
}

#[test]
fn streams_join_within_their_bounds_and_an_outer_row_waits_for_its_grace() {
    let inner = "STREAM out AS SELECT l.v AS a, r.v AS b FROM l JOIN r WITHIN 5 MILLISECONDS ON l.k = r.k";
    check(inner, "l:k=L@0 r:k=R@5 r:k=S@6 GO", "k:L,R@5");
    check(
        &inner.replace("JOIN", "LEFT JOIN").replace("ON l", "GRACE PERIOD 1 MINUTE ON l"),
        "GO l:k=L@0 | r:k=R@4",
        "k:L,R@4",
    );
    check(LEFT_WITH_GRACE, "GO l:k=L@0 r:x=R@7", "");
    check(LEFT_WITH_GRACE, "GO l:k=L@0 r:x=R@7 r:y=R@8", "k:L,null@0");
    check(LEFT_WITH_GRACE, "GO l:k=L@0 r:k=R1@6 r:k=R2@5 r:x=R@99", "k:L,R2@5");
    let uneven = inner.replace("5 MILLISECONDS", "(2 MILLISECONDS, 5 MILLISECONDS) GRACE PERIOD 10 MILLISECONDS");
    check(&uneven, "GO l:k=L@10 | r:k=R7@7 r:k=R8@8 r:k=R15@15 r:k=R16@16", "k:L,R8@10 k:L,R15@15");
}

#[test]
fn a_stream_joins_itself() {
    let query =
        "STREAM out AS SELECT x.v AS a, y.v AS b FROM l x JOIN l y WITHIN 5 MILLISECONDS ON x.k = y.k AND x.v <= y.v";
    check(query, "l:k=1@0 l:k=2@3 l:k=3@9 GO", "k:1,1@0 k:1,2@3 k:2,2@3 k:3,3@9");
}

#[test]
fn tables_give_each_change_of_their_join() {
    let by_key = "TABLE out AS SELECT t.k, t.v AS a, u.v AS b FROM t JOIN u ON t.k = u.k";
    check(by_key, "t:k=a@1 u:k=x@3 t:k=@5 u:k=y@6 GO", "k:a,x@3 k:@5");
    check(&format!("{by_key} WHERE u.v <> 'no'"), "t:k=a@1 u:k=no@2 u:k=x@3 u:k=no@4 t:k=b@5 GO", "k:a,x@3 k:@4");
    let foreign = "TABLE out AS SELECT t.k, u.v AS a FROM t JOIN u ON t.v = u.k";
    check(foreign, "u:c1=X@1 t:o1=c1@2 t:o2=c1@3 u:c1=Y@4 t:o1=c2@5 GO", "o1:X@2 o2:X@3 o1:Y@4 o2:Y@4 o1:@5");
}

#[test]
fn a_row_that_stops_passing_gets_a_tombstone_and_one_that_never_passed_gets_none() {
    let having = "TABLE out AS SELECT k, SUM(CAST(v AS INT)) AS a FROM l GROUP BY k HAVING SUM(CAST(v AS INT)) > 100";
    check(having, "GO l:j=1@0 l:k=101@1 l:k=-5@2 l:k=-5@3", "k:101@1 k:@2");
    check(
        "TABLE out AS SELECT k, v AS a FROM t WHERE v <> 'no'",
        "GO t:j=no@0 t:k=x@1 t:k=no@2 t:k=no@3 t:k=@4",
        "k:x@1 k:@2",
    );
}

#[test]
fn an_aggregate_over_a_table_subtracts_the_old_row() {
    let changes = "GO t:u1=EU@1 t:u2=EU@2 t:u2=EU@3 t:u1=US@4 t:u2=@5";
    check(
        "TABLE out AS SELECT v, COUNT(*) AS a FROM t GROUP BY v",
        changes,
        "EU:1@1 EU:2@2 EU:2@3 EU:1@4 US:1@4 EU:@5",
    );
    check(
        "TABLE out AS SELECT MAX(v) AS a FROM t",
        "GO | t:x=1@1 t:y=9@2 t:y=@3 t:x=@4",
        "[]:null@0 []:1@1 []:9@2 []:1@3 []:null@4",
    );
}

#[test]
fn each_kind_of_window_gives_its_rows() {
    let cases = [
        ("TUMBLING (SIZE 10 MILLISECONDS)", "CHANGES", "k[10-20]:1@11 k[10-20]:2@17 k[90-100]:1@99"),
        ("TUMBLING (SIZE 10 MILLISECONDS)", "FINAL", "k[10-20]:2@17"),
        (
            "HOPPING (SIZE 10 MILLISECONDS, ADVANCE BY 5 MILLISECONDS)",
            "FINAL",
            "k[5-15]:1@11 k[10-20]:2@17 k[15-25]:1@17",
        ),
        ("SESSION (8 MILLISECONDS)", "CHANGES", "k[11-11]:1@11 k[11-11]:@11 k[11-17]:2@17 k[99-99]:1@99"),
        ("SLIDING (SIZE 10 MILLISECONDS)", "FINAL", "k[1-11]:1@11 k[7-17]:2@17 k[12-22]:1@17"),
    ];
    for (window, emit, wanted) in cases {
        let window = window.replace(')', ", GRACE PERIOD 0 SECONDS)");
        let query = format!("TABLE out AS SELECT k, COUNT(*) AS a FROM l WINDOW {window} GROUP BY k EMIT {emit}");
        check(&query, "GO l:k=x@11 l:k=x@17 l:k=x@99", wanted);
    }
}

#[test]
fn a_stream_keeps_its_key_unless_the_query_sets_one() {
    check("STREAM out AS SELECT UCASE(v) AS a FROM l WHERE v <> 'no'", "GO l:k=x@1 l:k=no@2 l:k=@3", "k:X@1");
    check("STREAM out AS SELECT v AS a, k AS b FROM l PARTITION BY v", "GO l:k=x@1", "x:x,k@1");
    check("STREAM out AS SELECT EXPLODE(SPLIT(v, '/')) AS a FROM l", "GO l:k=x/y@1", "k:x@1 k:y@1");
}
