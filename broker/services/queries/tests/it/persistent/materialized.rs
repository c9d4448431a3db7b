//! Materialized views: their keys, what consumers get, failed versions, and their statements. Not here: random ones
//! over kills and failovers (`live::seeded`), and `apply` (`rebuilds::views`).

use levada_access::AccessChange;
use levada_engine::{AlterTopic, EngineOptions, OpenError};
use levada_harness::{ClusterOf, OpenNode, p, produce, record, simulate};
use levada_model::Principal;
use levada_queries::QueryService;
use levada_sql::limits::SQL_LIVE_ROWS_MAX;
use serde_json::json;

use super::*;
use crate::statements::permissions::principal;
use crate::support::{on_one_node, rows_of, sql_request, warnings_of};

const STAFF: &str = "CREATE TABLE staff (id INT PRIMARY KEY, desk STRING, n INT);
    INSERT INTO staff VALUES (1, 'door', 1), (2, 'window', 1), (3, NULL, 1)";

/// The rows that a consumer of a view's topic has after the wait for the view. It must have got no unchanged row again.
pub(crate) async fn consumed_rows(node: &Node, view: &str) -> Vec<Value> {
    let mut rows = BTreeMap::new();
    for record in results(node, view).await {
        let earlier = match &record.value {
            Some(row) => rows.insert(record.key_text(), row.clone()),
            None => rows.remove(&record.key_text()),
        };
        assert_ne!(earlier, record.value, "{view} repeats the key {}", record.key_text());
    }
    rows.into_values().collect()
}

/// The values of a column in their order, and the reader's warnings.
async fn read(node: &Node, view: &str, column: &str) -> (Value, String) {
    let lines = as_operator(node, &format!("SELECT {column} AS x FROM {view} ORDER BY 1")).await;
    (rows_of(&lines).iter().map(|row| row["x"].clone()).collect(), warnings_of(&lines).join("; "))
}

/// Runs SQL as the operator, which also works with authentication on.
async fn as_operator(node: &Node, sql: &str) -> Vec<Value> {
    node.try_sql(&Principal::operator(), sql_request(sql)).await.expect(sql)
}

async fn keys(node: &Node, view: &str) -> Vec<String> {
    current(&results(node, view).await).into_keys().collect()
}

fn create_in_format((view, format): (&str, &str), condition: &str) -> String {
    format!(
        "CREATE OR REPLACE MATERIALIZED VIEW {view} WITH (VALUE_FORMAT='{format}') AS \
         SELECT id, n, TIMESTAMP '2026-01-31' AS at FROM staff WHERE {condition}"
    )
}

#[track_caller]
fn assert_says(text: impl ToString, words: &str) {
    assert!(text.to_string().contains(words), "{}", text.to_string());
}

#[test]
fn the_key_is_stated_or_planned_and_else_the_hash_with_a_number() {
    on_one_node(async |node| {
        node.sql(STAFF).await;
        node.sql("CREATE STREAM s (k STRING, at TIMESTAMP) WITH (TIMESTAMP='at'); INSERT INTO s VALUES ('a', 1), ('a', 1000)")
            .await;
        for (view, expected) in [
            ("AS SELECT id, n FROM staff", &["1", "2", "3"][..]),
            ("PRIMARY KEY (desk) AS SELECT id, desk FROM staff", &["door", "window", "\u{FFFE}"]),
            ("(a, b, PRIMARY KEY (b, a)) AS SELECT id, desk FROM staff WHERE id > 1", &[r#"["window",2]"#, "[null,3]"]),
            ("AS SELECT desk, COUNT(*) AS k FROM staff GROUP BY desk", &["door", "window", "\u{FFFE}"]),
            ("AS SELECT COUNT(*) AS k FROM staff WHERE id < 0", &["[]"]),
            (
                "AS SELECT k, WINDOWSTART, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY k",
                &[r#"["a",0]"#, r#"["a",1000]"#],
            ),
        ] {
            node.sql(&format!("CREATE OR REPLACE MATERIALIZED VIEW v {view}")).await;
            let query = view.split_once("AS ").expect("a query").1;
            let found = keys(&node, "v").await;
            assert_eq!(node.rows("SELECT * FROM v").await.len(), node.rows(query).await.len(), "{view}");
            assert_eq!(found, expected, "{view}");
        }
        node.sql("CREATE OR REPLACE MATERIALIZED VIEW v PRIMARY KEY (desk) AS SELECT id, desk FROM staff").await;
        assert_eq!(read(&node, "v", "desk").await, (json!(["door", "window", null]), String::new()));
        assert_eq!(node.rows("SELECT id FROM v WHERE desk = 'door'").await, [json!({"id": 1})]);

        node.sql("CREATE MATERIALIZED VIEW one AS SELECT 1 AS k, NULL AS nothing").await;
        assert_eq!(node.rows("SELECT * FROM one").await, [json!({"k": 1, "nothing": null})]);

        node.sql("CREATE MATERIALIZED VIEW equal AS SELECT n FROM staff").await;
        let all = keys(&node, "equal").await;
        assert_eq!(all.iter().map(|key| &key[32..]).collect::<Vec<_>>(), ["-1", "-2", "-3"]);
        node.sql("DELETE FROM staff WHERE id = 1").await;
        assert_eq!(keys(&node, "equal").await, all[..2]);
        assert_eq!(stored(&node, "equal").await.len(), 4);
    });
}

#[test]
fn a_value_that_only_sorts_the_rows_is_no_part_of_their_key() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (k STRING); INSERT INTO s (ROWTIME, k) VALUES (1, 'a'), (2, 'b'), (9000, 'a')").await;
        for (query, count) in [
            ("COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 3 SECONDS) ORDER BY WINDOWSTART", 2),
            ("COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 3 SECONDS) ORDER BY WINDOWEND DESC LIMIT 2", 2),
            ("WINDOWEND, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 3 SECONDS) ORDER BY WINDOWSTART", 2),
            (
                "COUNT(*) AS n FROM s WINDOW HOPPING (SIZE 2 SECONDS, ADVANCE BY 1 SECOND) WHERE ROWTIME > 2 ORDER BY WINDOWSTART",
                2,
            ),
            ("k, COUNT(*) AS n FROM s WINDOW SESSION (1 SECOND) GROUP BY k ORDER BY WINDOWSTART", 3),
            ("WINDOWSTART, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 3 SECONDS) GROUP BY k ORDER BY k", 3),
            ("COUNT(*) AS n FROM s GROUP BY k ORDER BY k", 2),
        ] {
            node.sql(&format!("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT {query}")).await;
            let in_view = node.rows("SELECT n FROM v ORDER BY n").await;
            assert_eq!(in_view, node.rows(&format!("SELECT n FROM (SELECT {query}) q ORDER BY n")).await, "{query}");
            assert_eq!(in_view.len(), count, "{query}");
        }
    });
}

#[test]
fn a_start_a_new_text_another_writer_and_other_partitions_write_only_the_differences() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.sql(STAFF).await;
        let views = [("plain", "JSON"), ("avro", "AVRO"), ("proto", "PROTOBUF")];
        for view in views {
            node.sql(&create_in_format(view, "id < 3")).await;
            assert_eq!(results(&node, view.0).await.len(), 2);
        }
        let node = crash(&cluster).await;
        for view in views {
            node.sql(&create_in_format(view, "id > 1")).await;
            assert_eq!(read(&node, view.0, "id").await, (json!([2, 3]), String::new()));
            assert_eq!(read(&node, view.0, "at").await, read(&node, "plain", "at").await);
            assert_eq!(stored(&node, view.0).await.len(), 4, "{view:?}");
        }

        node.write("plain", &[("foreign", "{}", 1), ("2", "{}", 1)]).await;
        pass(Duration::from_secs(1)).await;
        assert_eq!(read(&node, "plain", "n").await, (json!([1, 1]), String::new()));
        let more = AlterTopic { partitions: Some(7), may_move_keys: true, ..AlterTopic::default() };
        node.alter_topic(&me(), &name("plain"), more).await.expect("it is altered");
        node.sql("INSERT INTO staff VALUES (2, 'a', 5), (3, 'a', 6)").await;
        assert_eq!(read(&node, "plain", "n").await, (json!([5, 6]), String::new()));
    });
}

#[test]
fn kept_groups_read_only_new_records_and_write_only_changed_rows() {
    on_one_node(async |node| {
        node.create_stream("s", 2).await;
        node.sql("CREATE STREAM s (k INT, n INT)").await;
        let many = (0..=SQL_LIVE_ROWS_MAX).map(|k| record("", &json!({"k": k, "n": 1}).to_string()));
        let many: Vec<_> = many.collect();
        for some in many.chunks(5_000) {
            produce(&node, "s", some.to_vec()).await;
        }
        node.sql("CREATE MATERIALIZED VIEW v AS SELECT k, MAX(n) AS most FROM s GROUP BY k HAVING MAX(n) < 9").await;
        assert_eq!(results(&node, "v").await.len(), many.len());
        node.sql("INSERT INTO s VALUES (1, 0), (2, 5), (3, 9), (NULL, 4)").await;
        let mut changes: Vec<_> = results(&node, "v").await;
        changes.retain(|change| change.value.as_ref().is_none_or(|row| row["most"] != 1));
        changes.sort_by_key(Written::key_text);
        assert_eq!(column(&changes, "most"), json!([5, null, 4]));
        assert_eq!(total(&node, "v", |task| task.records_in).await, many.len() as u64 + 4);
        assert_eq!(total(&node, "v", |task| task.records_out).await, many.len() as u64 + 3);
    });
}

#[test]
fn rows_leave_with_their_records_and_only_a_source_with_retention_gets_that_warning() {
    on_one_node(async |node| {
        node.sql(&format!("{STAFF}; CREATE STREAM s (k INT); INSERT INTO s VALUES (1), (1)")).await;
        let lines = node.sql("CREATE MATERIALIZED VIEW w AS SELECT id FROM staff WHERE NOW() > 0").await;
        assert_eq!(warnings_of(&lines), [""; 0]);
        let lines = node.sql("CREATE MATERIALIZED VIEW v AS SELECT k, COUNT(*) AS n FROM s GROUP BY k").await;
        assert_says(warnings_of(&lines).concat(), "rows of v leave when retention removes their records from s");
        assert_eq!(read(&node, "v", "n").await.0, json!([2]));
        node.sql("INSERT INTO s VALUES (2)").await;
        assert_eq!(read(&node, "v", "n").await.0, json!([1, 2]));
        node.truncate_topic(&me(), &name("s"), vec![(p(0), Offset(2))]).await.expect("it is truncated");
        pass(Duration::from_secs(2)).await;
        assert_eq!(consumed_rows(&node, "v").await, [json!({"k": 2, "n": 1})]);
    });
}

#[test]
fn two_rows_with_one_key_leave_the_last_version_with_its_age_until_a_write_mends_them() {
    on_one_node(async |node| {
        node.sql(STAFF).await;
        node.sql("CREATE MATERIALIZED VIEW v PRIMARY KEY (desk) AS SELECT desk, id FROM staff").await;
        node.sql("CREATE TABLE later AS SELECT desk, id FROM v WHERE id < 3").await;
        results(&node, "later").await;
        // The rows are right during this time, so it is no part of their age.
        pass(Duration::from_mins(5)).await;
        node.sql("INSERT INTO staff VALUES (4, 'door', 1), (5, 'roof', 1)").await;
        pass(Duration::from_secs(91)).await;
        let (ids, warnings) = read(&node, "v", "id").await;
        assert_eq!(ids, json!([1, 2, 3]));
        assert_says(&warnings, "v is as of ");
        assert_says(&warnings, "1 min 3");
        assert_says(&warnings, r#"ago: its next version has failed: two rows have the key desk = "door""#);
        assert_says(read(&node, "later", "id").await.1, "later is made from v, which is as of");
        assert_eq!(node.rows("SHOW QUERIES").await[1]["state"], "FAILED");

        node.sql("DELETE FROM staff WHERE id = 1").await;
        pass(Duration::from_secs(1)).await;
        assert_eq!(node.rows("SHOW QUERIES").await[1]["state"], "RUNNING");
        assert_eq!(read(&node, "v", "id").await, (json!([2, 3, 4, 5]), String::new()));

        node.sql("INSERT INTO staff VALUES (6, 'door', 1); SELECT * FROM v").await;
        let reader = principal(&node, "reader", &["read topic v"]).await;
        let lines = node.try_sql(&reader, sql_request("SELECT * FROM v")).await.expect("it may read the view");
        assert_says(warnings_of(&lines).concat(), "has failed: the details need the permission");
        as_operator(&node, "CREATE MATERIALIZED VIEW w PRIMARY KEY (n) AS SELECT n FROM staff").await;
        assert_says(read(&node, "w", "n").await.1, "w has no version yet: its first version has failed");
    });
}

#[test]
fn a_number_and_its_text_in_a_key_of_json_stay_two_rows() {
    on_one_node(async |node| {
        node.sql("CREATE TABLE t (id STRING PRIMARY KEY, j JSON)").await;
        let query = "SELECT j, COUNT(*) AS n FROM t GROUP BY j";
        node.sql(&format!("CREATE MATERIALIZED VIEW v AS {query}")).await;
        // The second of two colliding rows stays when the first leaves, and gets the plain key with its next change.
        for (id, j, has_collision) in
            [("a", json!(7), false), ("b", json!("7"), true), ("c", json!("7"), true), ("a", json!(null), true)]
                .into_iter()
                .chain([("d", json!("7"), false), ("e", json!(7), true), ("e", json!("x"), false)])
        {
            node.write("t", &[(id, &json!({"j": j}).to_string(), 1)]).await;
            let lines = node.sql("SELECT * FROM v ORDER BY j").await;
            let expected = node.rows(&format!("{query} ORDER BY j")).await;
            assert_eq!(rows_of(&lines), expected, "{id} {j}");
            assert_eq!(warnings_of(&lines).concat().contains("may miss one of these rows"), has_collision, "{id} {j}");
        }
        assert_eq!(keys(&node, "v").await, ["7", "x", "\u{FFFE}"]);
    });
}

#[test]
fn a_view_beyond_its_memory_or_its_topics_limit_keeps_the_last_version() {
    #[derive(Clone)]
    struct SmallNode(Node);
    impl OpenNode for SmallNode {
        fn open(options: EngineOptions) -> Result<Self, OpenError> {
            let levada_harness::Node { processors, engine } = levada_harness::Node::open(options)?;
            Ok(Self(Node { queries: QueryService::new(processors.clone(), 4 << 20), processors, engine }))
        }
    }
    impl std::ops::Deref for SmallNode {
        type Target = levada_engine::Engine;

        fn deref(&self) -> &Self::Target {
            &self.0
        }
    }
    simulate(1, async {
        let cluster = ClusterOf::<SmallNode>::start(1).await;
        let node = cluster.node(1).0;
        let limits = [("cleanup.policy", json!("compact")), ("max.message.bytes", json!(20_000))];
        levada_harness::create(&node, "v", 1, &limits).await;
        node.sql("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (1, 1)").await;
        node.sql("CREATE MATERIALIZED VIEW v AS SELECT id, REPEAT('x', n) AS text FROM t").await;
        results(&node, "v").await;
        let large: Vec<_> = (2..200).map(|id| format!("({id}, 10000)")).collect();
        for (rows, cause) in [("(2, 30000)".to_owned(), "its topic refuses a row"), (large.join(","), "memory")] {
            node.sql(&format!("INSERT INTO t VALUES {rows}")).await;
            pass(Duration::from_secs(11)).await;
            let (ids, warnings) = read(&node, "v", "id").await;
            assert_eq!(ids, json!([1]));
            assert_says(&warnings, "ago: its next version has failed");
            assert_says(&warnings, cause);
        }
        node.sql("DELETE FROM t WHERE id > 2").await;
        pass(Duration::from_secs(11)).await;
        assert_eq!(read(&node, "v", "id").await, (json!([1, 2]), String::new()));
    });
}

#[test]
fn readers_get_each_warning_of_the_computation_and_of_the_sources_once() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (k STRING, n JSON); CREATE TABLE t AS SELECT k, COUNT(*) AS n FROM s GROUP BY k")
            .await;
        node.skip_null_group("t").await;
        node.write("s", &[("", r#"{"k":"a","n":"x"}"#, 1), ("", r#"{"n":2}"#, 2)]).await;
        node.sql("CREATE MATERIALIZED VIEW v AS SELECT SUM(n) AS n FROM t").await;
        node.sql("CREATE MATERIALIZED VIEW w AS SELECT SUM(n) AS n FROM s").await;
        for (view, n, words) in
            [("v", 1, "v is made from t, which lacks records"), ("w", 2, "w may be wrong: 1 record")]
        {
            let lines = node.sql(&format!("SELECT n FROM {view}")).await;
            assert_eq!(rows_of(&lines), [json!({"n": n})]);
            assert_eq!(warnings_of(&lines).len(), 1, "{lines:?}");
            assert_says(warnings_of(&lines)[0], words);
        }
    });
}

#[test]
fn a_view_is_stored_with_the_values_of_its_parameters() {
    on_one_node(async |node| {
        node.sql(STAFF).await;
        let sql = "CREATE MATERIALIZED VIEW v AS SELECT id, ? AS word FROM staff WHERE id > ? AND NOW() > 0 ORDER BY id LIMIT ?";
        let request = serde_json::from_str(&json!({"sql": sql, "params": ["it's", 1, 1]}).to_string());
        node.try_sql(&me(), request.expect("a request")).await.expect("it is created");
        assert_eq!(node.rows("SELECT * FROM v").await, [json!({"id": 2, "word": "it's"})]);
        for query in [
            "id FROM staff WHERE id IN (?)",
            "id FROM staff WHERE n = 1 AND (id + 1) NOT IN (?)",
            "id FROM staff WHERE id = 1 OR desk <> ALL(?)",
            "id FROM staff WHERE NOT desk = ANY(?) AND id NOT IN (?)",
            "id, desk IN (?) AS is_listed FROM staff",
        ] {
            let params: Vec<_> = query.matches('?').map(|_| json!([])).collect();
            let mut results = Vec::new();
            for sql in [
                format!("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT {query}; SELECT * FROM v ORDER BY id"),
                format!("SELECT {query} ORDER BY id"),
            ] {
                let request = serde_json::from_str(&json!({"sql": sql, "params": params}).to_string());
                results.push(rows_of(&node.try_sql(&me(), request.expect("a request")).await.expect(&sql)));
            }
            assert_eq!(results[0], results[1], "{query}");
        }
    });
}

#[test]
fn refresh_limits_the_versions_and_no_query_waits_for_it() {
    on_one_node(async |node| {
        node.sql(STAFF).await;
        node.sql("CREATE MATERIALIZED VIEW v WITH (REFRESH = '1 MINUTE') AS SELECT COUNT(*) AS n FROM staff").await;
        for id in 4..9 {
            assert_eq!(read(&node, "v", "n").await, (json!([3]), String::new()));
            node.sql(&format!("INSERT INTO staff VALUES ({id}, 'a', 1)")).await;
            pass(Duration::from_secs(10)).await;
        }
        pass(Duration::from_secs(11)).await;
        assert_eq!(column(&stored(&node, "v").await, "n"), json!([3, 8]));
    });
}

#[test]
fn a_view_follows_the_clock_and_its_sources_and_says_when_it_cannot() {
    on_one_node(async |node| {
        node.sql(&format!("{STAFF}; CREATE TABLE orders (id INT PRIMARY KEY, due TIMESTAMP)")).await;
        node.sql("INSERT INTO orders VALUES (1, NOW() + INTERVAL '10' SECOND), (2, NOW() + INTERVAL '20' SECOND)")
            .await;
        node.sql("CREATE VIEW late AS SELECT id FROM orders WHERE due < NOW()").await;
        node.sql("CREATE MATERIALIZED VIEW v AS SELECT id FROM late").await;
        pass(Duration::from_secs(12)).await;
        assert_eq!(column(&stored(&node, "v").await, "id"), json!([1]));
        node.sql("PAUSE v").await;
        pass(Duration::from_secs(10)).await;
        let (ids, warnings) = read(&node, "v", "id").await;
        assert_eq!(ids, json!([1]));
        assert_says(warnings, "ago: it is paused");
        node.sql("RESUME v").await;
        assert_eq!(read(&node, "v", "id").await, (json!([1, 2]), String::new()));

        let lines = node.sql("CREATE OR REPLACE VIEW late AS SELECT id FROM staff").await;
        assert_says(warnings_of(&lines).concat(), "did not read staff before");
        pass(Duration::from_secs(1)).await;
        assert_says(read(&node, "v", "id").await.1, "reads the further topic staff: REBUILD v");
        node.sql("REBUILD v").await;
        assert_eq!(read(&node, "v", "id").await, (json!([1, 2, 3]), String::new()));

        node.sql("CREATE MATERIALIZED VIEW last AS SELECT MAX(id) AS id FROM v").await;
        let cycle = node.error("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id FROM last").await.to_string();
        assert!(cycle.contains("form a cycle") && !cycle.contains("KAFKA_TOPIC"), "{cycle}");
        let lines = node.sql("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id, n FROM staff").await;
        assert_eq!(warnings_of(&lines).concat(), "");
        let lines = node.sql("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT id AS person, n FROM staff").await;
        assert_says(warnings_of(&lines).concat(), "v loses its column id, and the query last is a materialized view");
    });
}

#[test]
fn a_view_needs_the_permissions_of_its_owner_and_stops_without_them() {
    on_one_node(async |node| {
        node.sql(STAFF).await;
        let needed = ["create topic v", "write topic v", "create processor v", "read topic staff"];
        let create = sql_request("CREATE MATERIALIZED VIEW v AS SELECT id FROM staff");
        for (index, missing) in needed.iter().enumerate() {
            let others: Vec<_> = needed.iter().copied().filter(|other| other != missing).collect();
            let who = principal(&node, &format!("p{index}"), &others).await;
            node.try_sql(&who, create.clone()).await.expect_err(missing);
        }
        let owner = principal(&node, "owner", &needed).await;
        node.try_sql(&owner, create).await.expect("it has all");
        assert_eq!(read(&node, "v", "id").await, (json!([1, 2, 3]), String::new()));
        let subject = levada_access::Subject::new("owner").expect("a name");
        let disable = AccessChange::PutPrincipal { name: subject, groups: None, disabled: Some(true) };
        node.change_access(&Principal::operator(), vec![disable]).await.expect("it is disabled");
        pass(Duration::from_secs(1)).await;
        as_operator(&node, "INSERT INTO staff VALUES (4, 'a', 1)").await;
        let (ids, warnings) = read(&node, "v", "id").await;
        assert_eq!(ids, json!([1, 2, 3]));
        assert_says(warnings, "ago: it has stopped: its owner owner is disabled");
    });
}

#[test]
fn the_statements_know_a_view_and_never_let_it_delete_the_rows_of_others() {
    on_one_node(async |node| {
        let create = "CREATE MATERIALIZED VIEW v AS SELECT desk, COUNT(*) AS n FROM staff GROUP BY desk";
        node.sql(STAFF).await;
        let explained = node.rows(&format!("EXPLAIN {create}")).await;
        assert!(explained.last().is_some_and(|last| last["cost"].is_string()), "{explained:?}");
        node.sql(create).await;
        for (sql, words) in [
            (create, "the materialized view v exists"),
            ("CREATE OR REPLACE TABLE v (a INT PRIMARY KEY)", "DROP it first"),
            ("CREATE OR REPLACE MATERIALIZED VIEW staff AS SELECT 1", "the table staff exists"),
            ("CREATE MATERIALIZED VIEW w WITH (KAFKA_TOPIC='staff') AS SELECT 1", "it has records"),
            ("CREATE MATERIALIZED VIEW w WITH (KAFKA_TOPIC='v') AS SELECT 1", "another query or processor writes it"),
            ("CREATE OR REPLACE MATERIALIZED VIEW v AS SELECT * FROM v", "its own rows"),
            ("CREATE MATERIALIZED VIEW w PRIMARY KEY (idd) AS SELECT id FROM staff", "did you mean id"),
            ("CREATE MATERIALIZED VIEW w AS SELECT id FROM staff EMIT CHANGES", "remove EMIT"),
            ("CREATE MATERIALIZED VIEW w WITH (FORMAT='AVRO') AS SELECT 1", "set only VALUE_FORMAT"),
            ("CREATE MATERIALIZED VIEW w WITH (REFRESH='often') AS SELECT 1", "expected a duration"),
            ("INSERT INTO v VALUES ('a', 1)", "write to its source"),
            ("DELETE FROM v WHERE n = 1", "write to its source"),
            ("DROP TABLE v", "write DROP MATERIALIZED VIEW"),
            ("DROP MATERIALIZED VIEW staff", "write DROP TABLE"),
            ("DROP TABLE staff", "the query v reads staff"),
        ] {
            assert_says(node.error(sql).await, words);
        }
        assert_eq!(
            node.rows("SHOW MATERIALIZED VIEWS").await,
            [json!({"name": "v", "topic": "v", "statement": create})]
        );
        let shown = json!({"name": "v", "kind": "materialized view", "statement": create});
        assert_eq!(node.rows("SHOW CREATE MATERIALIZED VIEW v").await, [shown]);
        assert_eq!(node.rows("DESCRIBE v").await[0], json!({"name": "desk", "type": "STRING", "key": true}));
        let replace = create.replace("CREATE", "CREATE OR REPLACE");
        assert_eq!(node.sql(&replace).await[0]["change"], "unchanged");
        assert_eq!(node.sql(&format!("{replace} HAVING COUNT(*) > 0")).await[0]["change"], "replaced");

        results(&node, "v").await;
        node.sql(&format!("DROP MATERIALIZED VIEW v; DELETE FROM staff WHERE id = 3; {create}")).await;
        assert_eq!(read(&node, "v", "desk").await, (json!(["door", "window"]), String::new()));
        assert_eq!(stored(&node, "v").await.len(), 4);
        node.sql("DROP MATERIALIZED VIEW v DELETE TOPIC").await;
        assert_eq!(node.rows("SHOW TOPICS").await.len(), 1);
    });
}
