//! Push queries that a feed routes get the lines of the same query alone.

use std::assert_matches;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use levada_api::SqlRequest;
use levada_engine::AlterTopic;
use levada_extension::{CallBatch, Moment, SectionWriter};
use levada_harness::schemas::{OrderForm, Orders};
use levada_harness::{me, name, p, pass, produce, simulate};
use levada_history::Dice;
use levada_model::limits::FEED_COLUMNS_MAX;
use levada_model::{Offset, PartitionIndex, Timestamp};
use levada_soak::{quick_or_full, soak};
use levada_sql::{Route, RoutingTerm};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::key_index::in_partition;
use crate::support::{Cluster, Node, Subscription, on_one_node, record_at, rows_of, sql_request, warnings_of};

/// Longer than the time between two `progress` lines.
const SILENCE: Duration = Duration::from_secs(10);

async fn watch(node: &Node, sql: &str) -> Subscription {
    let mut viewer = node.subscribe(&me(), sql_request(sql)).await;
    assert_eq!(viewer.line().await["type"], "columns");
    viewer
}

/// Watches a query at a service that has no other query, and so no feed.
async fn watch_alone(node: &Node, sql: &str) -> Subscription {
    watch(&node.with_sql_memory(1 << 30), sql).await
}

/// A second viewer, so that the topic has a feed.
async fn keep_feed(node: &Node, topic: &str) -> Subscription {
    let viewer = watch(node, &format!("SELECT ROWOFFSET FROM {topic} WHERE ROWOFFSET < 0 EMIT CHANGES")).await;
    pass(Duration::from_millis(100)).await;
    viewer
}

/// The number of records that a viewer has examined, once it has sent all its rows.
async fn examined(viewer: &mut Subscription) -> u64 {
    loop {
        let line = viewer.next().await.expect("it continues").expect("it has no error");
        if line["type"] == "progress" {
            return line["read"].as_u64().expect("a count");
        }
    }
}

/// The rows and the deletions of the next moment.
async fn changes(viewer: &mut Subscription) -> Vec<Value> {
    let mut lines = viewer.lines_within(100).await;
    lines.retain(|line| line["type"] == "row" || line["type"] == "delete");
    lines
}

#[test]
fn a_route_never_excludes_a_value_that_equals_accepts() {
    const VALUES: &str = r#"7 | 7.0 | 7e0 | 70e-1 | "7" | "7.0" | " 7" | "\u0037" | 7.5 | 7.50 | "7.5" | 0 | -0.0 | 8 | true | "true" |
        9007199254740993 | 9007199254740992 | "ann" | "Ann" | "\u0061nn" | null | [7] | {"id":7} | {"ID":"7"} | 1769860800000 |
        "2026-01-31T12:00:00Z" | "2026-01-31T13:00:00+01:00" | "2026-01-31 12:00:00.000" | "2026-01-31" | "2026-01-31T00:00:00Z" | 20484"#;
    let cases = [
        ("JSON", "v = 7"),
        ("JSON", "7.0 = v"),
        ("JSON", "v = 7e0"),
        ("JSON", "v = '7'"),
        ("JSON", "v = 7.5"),
        ("JSON", "v = 0"),
        ("JSON", "v = 9007199254740993"),
        ("JSON", "v = TRUE"),
        ("JSON", "n >= 0 AND v = 'ann'"),
        ("JSON", "v IN (7, 7.5, NULL)"),
        ("JSON", "v IN ('ann', '7')"),
        ("JSON", "v->id = 7"),
        ("JSON", "v = '2026-01-31T12:00:00Z'"),
        ("JSON", "'2026-01-31T14:00:00+02:00' = v"),
        ("JSON", "v = '2026-01-31'"),
        ("INT", "v = 7.0"),
        ("INT", "v = '7'"),
        ("BIGINT", "v IN (7, 9007199254740993)"),
        ("BIGINT", "v = '2026-01-31T12:00:00Z'"),
        ("DOUBLE", "v = 7"),
        ("DOUBLE", "v = 7.50"),
        ("DOUBLE", "v = 0"),
        ("DECIMAL(10, 2)", "v = 7"),
        ("DECIMAL(10, 2)", "v = 75e-1"),
        ("STRING", "v = 7"),
        ("STRING", "v = 'ann'"),
        ("BOOLEAN", "v = 'true'"),
        ("TIMESTAMP", "v = '2026-01-31T13:00:00+01:00'"),
        ("DATE", "v = '2026-01-31'"),
    ];
    on_one_node(async |node| {
        for (index, (sql_type, condition)) in cases.into_iter().enumerate() {
            let topic = format!("t{index}");
            node.create_stream(&topic, 1).await;
            node.sql(&format!("CREATE STREAM {topic} (n INT, v {sql_type}) WITH (KAFKA_TOPIC='{topic}')")).await;
            let sql = format!("SELECT n FROM {topic} WHERE {condition}");
            let mut viewer = watch(&node, &format!("{sql} EMIT CHANGES")).await;
            let _other = keep_feed(&node, &topic).await;
            // The first record lets the viewer join, and no condition accepts the second.
            node.write(&topic, &[("", "{}", 1)]).await;
            pass(Duration::from_millis(100)).await;
            let values = ["null"].into_iter().chain(VALUES.split('|'));
            let records: Vec<_> =
                values.enumerate().map(|(n, v)| record_at("", &format!(r#"{{"n":{n},"v":{v}}}"#), 1)).collect();
            let count = records.len() as u64;
            produce(&node, &topic, records).await;

            let expected = node.rows(&sql).await;
            assert!(!expected.is_empty(), "no value has {sql_type} {condition}");
            assert_eq!(rows_of(&viewer.lines_within(100).await), expected, "{sql_type} {condition}");
            assert!(examined(&mut viewer).await < count, "{sql_type} {condition} is not routed");
        }
    });
}

#[test]
fn routed_queries_with_state_get_the_lines_of_the_same_query_alone() {
    let queries = [
        "SELECT n FROM s WHERE shop = 1 EMIT CHANGES",
        "SELECT shop, SUM(n) AS total FROM s WHERE shop IN (1, 2) GROUP BY shop EMIT CHANGES",
        "SELECT shop, COUNT(*) AS c FROM s WINDOW TUMBLING (SIZE 10 SECONDS, GRACE PERIOD 0 SECONDS)
         WHERE shop = 2 GROUP BY shop EMIT FINAL",
        "SELECT shop, COUNT(*) AS c FROM s WINDOW SESSION (5 SECONDS) WHERE shop = 0 GROUP BY shop EMIT CHANGES",
        "SELECT o.n, t.n AS m FROM (SELECT * FROM s WHERE shop = 1) o JOIN t ON o.item = t.id EMIT CHANGES",
        "SELECT id, n FROM t WHERE shop = 1 EMIT CHANGES",
        "SELECT id, n FROM t WHERE shop IN (0, 2) AND n % 2 = 0 EMIT CHANGES",
        "SELECT id, shop FROM t WHERE id = 'k3' EMIT CHANGES",
        "SELECT shop, SUM(n) AS total FROM t WHERE shop = 2 GROUP BY shop EMIT CHANGES",
        "SELECT id, n FROM t EMIT CHANGES",
    ];
    for seed in 0..quick_or_full(1, 2) * soak() {
        on_one_node(async |node| {
            node.create_stream("s", 2).await;
            node.create_table("t", 2).await;
            node.sql("CREATE STREAM s (shop INT, item STRING, n INT) WITH (KAFKA_TOPIC='s')").await;
            node.sql("CREATE TABLE t (id STRING PRIMARY KEY, shop INT, n INT) WITH (KAFKA_TOPIC='t')").await;
            let mut dice = Dice::new(seed);
            let mut pairs = Vec::new();
            for step in 0..60_i64 {
                if let Some(sql) = queries.get(step as usize) {
                    pairs.push((sql, watch(&node, sql).await, watch_alone(&node, sql).await));
                    pass(Duration::from_millis(100)).await;
                }
                let key = format!("k{}", dice.below(6));
                let shop =
                    dice.pick(&[json!(0), json!(1), json!(1), json!(2), json!(3), json!(null), json!("x")]).clone();
                let value = match dice.below(12) {
                    0 => String::new(),
                    1 => "no JSON".to_owned(),
                    _ => json!({ "shop": shop, "item": key, "n": step }).to_string(),
                };
                // Some records are late, and a key of the table is in both partitions.
                let time = 100_000 + step * 2_000 - dice.below(20_000) as i64;
                let record = in_partition(dice.below(2) as u32, &key, &value, time);
                produce(&node, if dice.falls(50) { "s" } else { "t" }, vec![record]).await;
                pass(Duration::from_secs(3)).await;
                for (sql, routed, alone) in &mut pairs {
                    assert_eq!(changes(routed).await, changes(alone).await, "seed {seed}, step {step}: {sql}");
                }
            }
        });
    }
}

#[test]
fn a_record_without_a_route_warns_every_viewer_and_an_excluded_one_is_not_examined() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let _other = (keep_feed(&node, "s").await, watch(&node, "SELECT n FROM s EMIT CHANGES").await);
        pass(Duration::from_millis(100)).await;
        let mut viewer = watch(&node, "SELECT n FROM s WHERE amount > 0 AND shop = 1 EMIT CHANGES").await;
        viewer.lines_within(100).await;
        node.write("s", &[("", r#"{"shop":2,"amount":"much"}"#, 1), ("", r#"{"shop":1,"amount":1,"n":1}"#, 1)]).await;
        assert_eq!(viewer.lines_within(100).await, [json!({ "type": "row", "row": { "n": 1 } })]);
        assert_eq!(examined(&mut viewer).await, 1);

        node.write("s", &[("", r#"{"shop":"one","amount":1}"#, 1)]).await;
        let lines = viewer.lines_within(100).await;
        assert_matches!(warnings_of(&lines)[..], [warning] if warning.contains("shop"), "{lines:?}");
    });
}

#[test]
fn a_term_outside_of_a_view_an_inner_query_or_a_look_up_is_tested_first() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.create_table("t", 1).await;
        node.sql("CREATE STREAM s (c STRING, n INT, item STRING) WITH (KAFKA_TOPIC='s')").await;
        node.sql("CREATE TABLE t (id STRING PRIMARY KEY, name STRING) WITH (KAFKA_TOPIC='t')").await;
        node.sql("CREATE VIEW v AS SELECT c AS customer, n FROM s WHERE n > 0").await;
        node.write("t", &[("k", r#"{"name":"fig"}"#, 1)]).await;
        let mut viewers = Vec::new();
        for sql in [
            "SELECT n FROM v WHERE customer = 'ana'",
            "SELECT n FROM (SELECT c, n, 100 / (n - 2) AS q FROM s) WHERE q < 0 AND c IN ('ana', 'eve')",
            "SELECT s.n AS n FROM s JOIN t ON s.item = t.id WHERE s.c = 'ana'",
            "SELECT n FROM (SELECT item AS c, c AS item, n FROM s) WHERE item = 'ana'",
        ] {
            let explained = json!(node.rows(&format!("EXPLAIN {sql} EMIT CHANGES")).await).to_string();
            assert!(explained.contains("only the new records of s with its c"), "{explained}");
            viewers.push((sql, watch_alone(&node, &format!("{sql} EMIT CHANGES")).await));
        }
        let values = [("ben", json!("text")), ("ben", json!(2)), ("ana", json!(1))];
        let records = values.map(|(c, n)| record_at("", &json!({ "c": c, "n": n, "item": "k" }).to_string(), 2));
        produce(&node, "s", records.into()).await;
        for (sql, mut viewer) in viewers {
            assert_eq!(viewer.lines_within(2_000).await, [json!({ "type": "row", "row": { "n": 1 } })], "{sql}");
        }
        let computed = "SELECT n FROM (SELECT UCASE(c) AS c, n FROM s) WHERE c = 'ANA'";
        assert_eq!(node.rows(computed).await, [json!({ "n": 1 })]);
    });
}

#[test]
fn a_broken_value_warns_only_the_viewers_of_its_key() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql("CREATE STREAM s (c STRING KEY, p STRING) WITH (KAFKA_TOPIC='s')").await;
        let sql = "SELECT p FROM s WHERE c = 'ana'";
        let mut routed = watch(&node, &format!("{sql} EMIT CHANGES")).await;
        let mut writer = watch(&node, "SELECT p FROM s WHERE c = 'ben' EMIT CHANGES").await;
        let mut alone = watch_alone(&node, &format!("{sql} EMIT CHANGES")).await;
        for _ in 0..2 {
            node.write("s", &[("ben", "", 1), ("ben", "{x", 1), ("ana", r#"{"p":"fig"}"#, 1)]).await;
            for viewer in [&mut routed, &mut alone] {
                assert_eq!(viewer.lines_within(100).await, [json!({ "type": "row", "row": { "p": "fig" } })]);
            }
        }
        assert_eq!(warnings_of(&writer.lines_within(100).await).len(), 2);
        let end = node.sql(sql).await.pop().expect("it ends");
        assert_eq!((&end["rows"], &end["skipped"]), (&json!(2), &json!(0)));

        node.sql("CREATE STREAM h (shop BYTES HEADER('shop'), p STRING) WITH (KAFKA_TOPIC='s')").await;
        let end = node.sql("SELECT p FROM h WHERE FROM_BYTES(shop, 'utf8') = '7'").await.pop().expect("it ends");
        assert_eq!((&end["rows"], &end["skipped"]), (&json!(0), &json!(0)));
    });
}

#[test]
fn records_with_schemas_are_routed_and_indexed_by_their_decoded_columns() {
    on_one_node(async |node| {
        for (form, topic) in OrderForm::ALL.into_iter().zip(["a", "b", "c"]) {
            node.create_stream(topic, 1).await;
            let orders = Orders::register(&node, topic, form).await;
            let mut viewer = watch(&node, &format!("SELECT n FROM {topic} WHERE k = 'x' EMIT CHANGES")).await;
            let _other = keep_feed(&node, topic).await;
            // The first record lets the viewer join.
            produce(&node, topic, vec![orders.record("x", 1)]).await;
            assert_eq!(rows_of(&viewer.lines_within(100).await), [json!({ "n": 1 })], "{form:?}");
            let records = vec![orders.record("y", 2), orders.broken("z"), orders.record("x", 3), orders.record("y", 4)];
            produce(&node, topic, records).await;
            let lines = viewer.lines_within(100).await;
            assert_eq!((rows_of(&lines), warnings_of(&lines).len()), (vec![json!({ "n": 3 })], 1), "{form:?}");
            assert_eq!(examined(&mut viewer).await, 3, "{form:?}");

            let table = format!("{topic}_table");
            node.create_table(&table, 1).await;
            let orders = Orders::register(&node, &table, form).await;
            produce(&node, &table, vec![orders.record("x", 7), orders.record("y", 8)]).await;
            let mut viewer = watch(&node, &format!("SELECT k FROM {table} WHERE n = 7 EMIT CHANGES")).await;
            let _other = keep_feed(&node, &table).await;
            assert_eq!(rows_of(&viewer.lines_within(100).await), [json!({ "k": "x" })], "{form:?}");
            for (key, n, expected) in [("y", 7, "row"), ("x", 8, "delete")] {
                produce(&node, &table, vec![orders.record(key, n)]).await;
                let lines = changes(&mut viewer).await;
                assert_matches!(&lines[..], [only] if only["type"] == expected && only["key"] == key, "{lines:?}");
            }
            produce(&node, &table, vec![orders.record("x", 9)]).await;
            pass(Duration::from_millis(100)).await;
            assert_eq!(examined(&mut viewer).await, 3, "{form:?}");
        }
    });
}

#[test]
fn the_cursor_of_a_viewer_without_rows_follows_the_topic() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let sql = "SELECT n FROM s WHERE shop = 1 EMIT CHANGES";
        let mut viewer = watch(&node, sql).await;
        let other = keep_feed(&node, "s").await;
        for _ in 0..3 {
            node.write("s", &[("", r#"{"shop":2}"#, 1)]).await;
            pass(Duration::from_millis(100)).await;
        }
        viewer.lines_within(SILENCE.as_millis() as u64).await;
        let cursor = viewer.cursor.clone().expect("it has one");
        assert!(cursor.ends_with(".0-3"), "{cursor}");

        // The viewer was not woken for these records. It must not miss them when the feed ends after they were removed.
        node.write("s", &[("", r#"{"shop":2}"#, 1), ("", r#"{"shop":3}"#, 1)]).await;
        pass(Duration::from_millis(100)).await;
        node.truncate_topic(&me(), &name("s"), vec![(p(0), Offset(5))]).await.expect("it is truncated");
        node.alter_topic(&me(), &name("s"), AlterTopic { partitions: Some(2), ..AlterTopic::default() }).await.unwrap();
        produce(&node, "s", vec![in_partition(1, "", r#"{"shop":1,"n":1}"#, 1)]).await;
        assert_eq!(viewer.lines_within(100).await, [json!({ "type": "row", "row": { "n": 1 } })]);
        node.write("s", &[("", r#"{"shop":2}"#, 1)]).await;
        drop(other);
        pass(SILENCE * 4).await;
        produce(&node, "s", vec![in_partition(0, "", r#"{"shop":1,"n":2}"#, 1)]).await;
        assert_eq!(viewer.lines_within(100).await, [json!({ "type": "row", "row": { "n": 2 } })]);
        assert_ne!(viewer.cursor, Some(cursor));

        let mut again = node.subscribe(&me(), SqlRequest { cursor: viewer.cursor.clone(), ..sql_request(sql) }).await;
        assert_eq!(rows_of(&again.lines_within(100).await), [] as [Value; 0]);
    });
}

async fn is_woken_within(woken: &Notify, ms: u64) -> bool {
    timeout(Duration::from_millis(ms), woken.notified()).await.is_ok()
}

#[test]
fn viewers_of_all_records_wait_only_if_their_writes_would_fill_the_cores() {
    on_one_node(async |node| {
        // On two cores, each wake-up of 6,000 subscriptions takes 90 ms of the budget.
        for (count, gap_ms, has_pause) in [(100, 5, false), (6_000, 100, false), (6_000, 5, true)] {
            let topic = format!("s{count}_{gap_ms}");
            node.create_stream(&topic, 1).await;
            let id = node.processors.engine().topic(&name(&topic)).expect("it exists").id();
            let mut routed = watch(&node, &format!("SELECT n FROM {topic} WHERE shop = 1 EMIT CHANGES")).await;
            let woken = Arc::default();
            let _subscriptions: Vec<_> =
                (0..count).map(|_| node.queries.feeds().subscribe(id, &me(), &woken)).collect();
            pass(Duration::from_millis(100)).await;
            node.write(&topic, &[("", r#"{"shop":1,"n":1}"#, 1)]).await;
            pass(Duration::from_secs(1)).await;
            assert_eq!(changes(&mut routed).await.len(), 1);
            assert!(is_woken_within(&woken, 1).await);

            for _ in 0..3 {
                node.write(&topic, &[("", "{}", 1)]).await;
                pass(Duration::from_millis(gap_ms)).await;
                assert!(is_woken_within(&woken, 1).await, "a short burst waits, with {count}");
            }
            node.write(&topic, &[("", r#"{"shop":1,"n":2}"#, 1)]).await;
            assert_eq!(rows_of(&routed.lines_within(20).await), [json!({ "n": 2 })], "a routed query never waits");
            assert_eq!(is_woken_within(&woken, 1).await, !has_pause, "with {count}");
            assert_eq!(is_woken_within(&woken, 150).await, has_pause, "after the pause, with {count}");
        }
    });
}

#[test]
fn viewers_share_the_forms_of_a_read_and_each_protocol_has_its_own() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let id = node.processors.engine().topic(&name("s")).expect("it exists").id();
        let viewers = [(); 2].map(|()| node.queries.feeds().subscribe(id, &me(), &Arc::default()).expect("it exists"));
        pass(Duration::from_millis(100)).await;
        node.write("s", &[("", "{}", 1)]).await;
        pass(Duration::from_secs(1)).await;
        let [first, second] = viewers
            .each_ref()
            .map(|viewer| viewer.reads_after(&[(p(0), Offset(0))], usize::MAX).expect("the feed has read").remove(0).0);
        first.forms::<OnceLock<u8>>().get_or_init(|| 1);
        first.forms::<OnceLock<char>>().get_or_init(|| 'a');
        assert_eq!(second.forms::<OnceLock<u8>>().get(), Some(&1));
        assert_eq!(second.forms::<OnceLock<char>>().get(), Some(&'a'));
    });
}

#[test]
fn a_viewer_that_stalls_reads_the_log_itself_and_is_routed_again() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.sql("CREATE TABLE t (id STRING PRIMARY KEY, shop INT, n INT) WITH (KAFKA_TOPIC='t')").await;
        let sql = "SELECT id, n FROM t WHERE shop = 1 EMIT CHANGES";
        let mut viewer = watch(&node, sql).await;
        let mut alone = watch_alone(&node, sql).await;
        let _other = keep_feed(&node, "t").await;
        // More records than the feed notes for a viewer, and for longer than it keeps them.
        for round in 0..30 {
            let records = (0..200).map(|key| json!({ "shop": (key + round) % 3, "n": round }).to_string());
            let records = records.enumerate().map(|(key, value)| record_at(&format!("k{key}"), &value, 1));
            produce(&node, "t", records.collect()).await;
            pass(Duration::from_millis(500)).await;
        }
        assert!(changes(&mut viewer).await == changes(&mut alone).await, "the changes during the stall differ");

        let before = examined(&mut viewer).await;
        // Only the third one has a row of the shop.
        node.write("t", &[("k0", r#"{"shop":0}"#, 1), ("k1", "", 1), ("k2", r#"{"shop":0}"#, 1)]).await;
        assert_eq!(changes(&mut viewer).await, [json!({ "type": "delete", "key": "k2" })]);
        node.write("t", &[("k2", r#"{"shop":2}"#, 1)]).await;
        assert_eq!(changes(&mut viewer).await, [] as [Value; 0]);
        assert_eq!(examined(&mut viewer).await, before + 1);
    });
}

#[test]
fn a_query_with_a_column_too_many_examines_all_records_and_says_so() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let mut viewers = Vec::new();
        for column in 0..=FEED_COLUMNS_MAX {
            viewers.push(watch(&node, &format!("SELECT n FROM s WHERE c{column} = 1 EMIT CHANGES")).await);
            pass(Duration::from_millis(100)).await;
        }
        let members = (0..=FEED_COLUMNS_MAX).map(|column| (format!("c{column}"), json!(1)));
        node.write("s", &[("", "{}", 1), ("", &members.collect::<Value>().to_string(), 1)]).await;
        for (column, viewer) in viewers.iter_mut().enumerate() {
            assert_eq!(rows_of(&viewer.lines_within(100).await).len(), 1, "c{column}");
            assert_eq!(examined(viewer).await, if column < FEED_COLUMNS_MAX { 1 } else { 2 }, "c{column}");
            let explained = node.rows(&format!("EXPLAIN SELECT n FROM s WHERE c{column} = 2 EMIT CHANGES")).await;
            let explained = json!(explained).to_string();
            assert_eq!(explained.contains("not routed: other queries"), column == FEED_COLUMNS_MAX, "{explained}");
        }
        let (listed, _) = node.queries.running(&me()).await;
        assert_eq!(listed.iter().filter(|query| !query.routed).count(), 1, "{listed:?}");
    });
}

#[test]
fn viewers_on_a_node_without_a_replica_stay_routed_over_a_failover() {
    simulate(2, async {
        let cluster = Cluster::start(4).await;
        cluster.node(1).create_stream("s", 1).await;
        cluster.in_sync().await;
        let replicas = cluster.replicas(1, "s", 0).row.replicas.clone();
        let outside = (1..=4).find(|node| !replicas.contains(&cluster.id(*node))).expect("one has no replica");
        let node = cluster.node(outside);
        let _other = (keep_feed(&node, "s").await, watch(&node, "SELECT n FROM s EMIT CHANGES").await);
        pass(Duration::from_secs(1)).await;
        let mut viewer = watch(&node, "SELECT n FROM s WHERE shop = 1 EMIT CHANGES").await;
        viewer.lines_within(1_000).await;
        for n in 0..2 {
            let leader = cluster.leader("s", 0).await;
            let own = json!({ "shop": 1, "n": n }).to_string();
            cluster.node(leader).write("s", &[("", r#"{"shop":2}"#, 1), ("", &own, 1)]).await;
            assert_eq!(viewer.line().await, json!({ "type": "row", "row": { "n": n } }));
            if n == 0 {
                cluster.kill(leader);
            }
        }
        assert_eq!(examined(&mut viewer).await, 2);
    });
}

#[test]
fn a_query_that_warns_of_microseconds_has_the_routes_of_other_queries() {
    let term = |warns: bool| {
        let document = json!({
            "sources": [{"topic": "t"}],
            "row": {"columns": "fine_time TIMESTAMP", "warns_of_microseconds": warns},
            "steps": [{"select": {"where": "fine_time = TIMESTAMP '2026-01-31 12:00:00'"}}],
            "sink": {"topic": "out"},
        });
        RoutingTerm::of(&serde_json::from_str(&document.to_string()).expect("a document"), "t").expect("a term")
    };
    let watched = term(true);
    let mut writer = SectionWriter::default();
    writer.push(Offset(0), Timestamp(0), None, Some(br#"{"fine_time":"2026-01-31T12:00:00.000500Z"}"#), &[]);
    let sections = vec![writer.finish(name("t"), PartitionIndex(0))];
    let routes = watched.column.routes(&CallBatch { moment: Moment { time: Timestamp(0), seed: 0 }, sections });
    assert_eq!(routes.expect("routes")[0].sure_route(), Route::Value(watched.values[0]));
    assert_eq!(watched, term(false));
}
