//! The times and the keys of the records that a query writes, and rows before 1970.

use levada_harness::simulate;
use serde_json::json;

use super::{column, current, results, stored, total};
use crate::support::{Cluster, Node, on_one_node, rows_of, warnings_of};

async fn times(node: &Node, topic: &str) -> Vec<i64> {
    results(node, topic).await.iter().map(|record| record.time).collect()
}

#[test]
fn a_row_before_1970_is_a_dead_letter_and_makes_no_other_row_late() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM f (at BIGINT, k STRING) WITH (TIMESTAMP='at'); CREATE STREAM f2 AS SELECT k FROM f;
             CREATE TABLE out AS SELECT COUNT(*) AS n FROM f2 WINDOW TUMBLING (SIZE 1 MINUTE)",
        )
        .await;
        let values = [1_000, -1, 2_000, -2, 3_000].map(|at| json!({"at": at, "k": "a"}).to_string());
        node.write("f", &values.each_ref().map(|value| ("", &**value, 5_000))).await;
        assert_eq!(column(&results(&node, "out").await, "n"), json!([1, 2, 3]));
        assert_eq!(column(&stored(&node, "f.dead-letter").await, "at"), json!([-1, -2]));
        assert_eq!(total(&node, "f2", |task| task.errors).await, 2);
    });
}

#[test]
fn a_task_whose_clock_is_behind_keeps_the_times_that_the_source_has_accepted() {
    const HOUR_MS: i64 = 60 * 60 * 1_000;
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.sql("CREATE STREAM plain (k STRING); CREATE STREAM timed (at BIGINT) WITH (TIMESTAMP='at')").await;
        let now = node.now().0;
        node.write("plain", &[("", "{}", now)]).await;
        let values = [now - 5, now + 5, now + 9 * HOUR_MS].map(|at| json!({"at": at}).to_string());
        node.write("timed", &values.each_ref().map(|value| ("", &**value, now))).await;
        cluster.jump_clock(1, -2 * HOUR_MS);
        node.sql(
            "CREATE STREAM a AS SELECT k FROM plain; CREATE STREAM b AS SELECT at + 1 AS next FROM timed;
             CREATE STREAM c WITH (TIMESTAMP='at') AS SELECT at FROM timed",
        )
        .await;
        assert_eq!(times(&node, "a").await, [now]);
        assert_eq!(times(&node, "b").await, [now - 5, now + 5]);
        assert_eq!(total(&node, "b", |task| task.errors).await, 1, "the source has not accepted the last time");
        assert_eq!(times(&node, "c").await, [now - 5, now, now]);
    });
}

#[test]
fn rows_before_1970_count_wherever_no_window_needs_their_time() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM people (id STRING KEY, born TIMESTAMP) WITH (TIMESTAMP='born', PARTITIONS=2);
             CREATE TABLE latest (id STRING PRIMARY KEY, born TIMESTAMP) WITH (KAFKA_TOPIC='people', TIMESTAMP='born');
             CREATE TABLE towns (id STRING PRIMARY KEY, town STRING); INSERT INTO towns VALUES ('a', 'Faro'), ('b', 'Faro')",
        )
        .await;
        node.write("people", &[("a", r#"{"born":"1965-03-01"}"#, 7), ("b", r#"{"born":"1985-03-01"}"#, 8)]).await;
        let sources = [
            "people p",
            "latest p",
            "people p JOIN towns FOR SYSTEM_TIME AS OF p.ROWTIME t ON p.id = t.id",
            "latest p JOIN towns t ON p.id = t.id",
        ];
        for (source, name) in sources.into_iter().zip(["a", "b", "c", "d"]) {
            let query = format!("SELECT COUNT(*) AS n, MIN(p.ROWTIME) AS first FROM {source}");
            let lines = node.sql(&query).await;
            let wanted = json!({"n": 2, "first": -152_668_800_000_i64});
            assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![wanted.clone()], vec![]), "{query}");
            node.sql(&format!("CREATE TABLE {name} AS {query}")).await;
            assert_eq!(current(&results(&node, name).await)["[]"], wanted, "{query}");
        }
        node.sql("CREATE TABLE rows AS SELECT * FROM latest; CREATE STREAM copy WITH (TIMESTAMP='born') AS SELECT * FROM people").await;
        assert_eq!((results(&node, "rows").await.len(), results(&node, "copy").await.len()), (2, 2));
        let join = "SELECT born, town FROM people p JOIN towns t ON p.id = t.id";
        node.sql(&format!("CREATE STREAM joined WITH (TIMESTAMP='born') AS {join}")).await;
        assert_eq!(results(&node, "joined").await.len(), 2);
        let lines = node.sql("SELECT COUNT(*) AS n FROM copy WINDOW TUMBLING (SIZE 1 DAY)").await;
        assert!(rows_of(&lines) == [json!({"n": 1})] && warnings_of(&lines)[0].contains("before 1970"), "{lines:?}");
    });
}

#[test]
fn the_timestamp_of_a_result_reaches_its_records_if_the_sink_accepts_it() {
    on_one_node(async |node| {
        node.create_stream("ev", 1).await;
        let values =
            [r#"{"at":86400000,"day":"2.1.1970"}"#, r#"{"at":-5}"#, r#"{"at":"soon"}"#, r#"{"at":99000000000000}"#];
        node.write("ev", &values.map(|value| ("k", value, 9))).await;
        for (name, statement) in [
            ("a", "CREATE STREAM a WITH (TIMESTAMP='at') AS SELECT CAST(at AS BIGINT) AS at FROM ev"),
            ("b", "CREATE STREAM b WITH (TIMESTAMP='at') AS SELECT * FROM ev"),
            ("c", "CREATE STREAM c WITH (TIMESTAMP='day', TIMESTAMP_FORMAT='d.M.yyyy') AS SELECT day FROM ev"),
            (
                "d",
                "CREATE STREAM d (at BIGINT, n INT) WITH (TIMESTAMP='at', VALUE_FORMAT='DELIMITED'); INSERT INTO d SELECT at FROM ev",
            ),
        ] {
            node.sql(statement).await;
            assert_eq!(times(&node, name).await, [86_400_000, 9, 9, 9], "{statement}");
            assert_eq!(stored(&node, name).await[0].key_text(), "k", "{statement}");
        }
        node.sql("CREATE TABLE t WITH (TIMESTAMP='at') AS SELECT 1000 * COUNT(*) AS at FROM ev").await;
        assert_eq!(times(&node, "t").await, [0, 1_000, 2_000, 3_000, 4_000]);
    });
}

#[test]
fn a_row_of_a_stream_whose_key_columns_are_all_null_has_no_key() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM k (a STRING KEY, b STRING KEY, v INT); INSERT INTO k (v) VALUES (1); INSERT INTO k (a, v) VALUES ('x', 2);
             CREATE STREAM json WITH (KEY_FORMAT='JSON') AS SELECT * FROM k;
             CREATE STREAM csv WITH (KEY_FORMAT='DELIMITED') AS SELECT * FROM k; CREATE STREAM swapped AS SELECT * FROM k PARTITION BY b, a",
        )
        .await;
        for (topic, key) in
            [("k", r#"["x",null]"#), ("json", r#"{"a":"x","b":null}"#), ("csv", "x,"), ("swapped", r#"[null,"x"]"#)]
        {
            let keys: Vec<_> = results(&node, topic).await.into_iter().map(|record| record.key).collect();
            assert_eq!(keys, [None, Some(key.into())], "{topic}");
        }
    });
}
