//! Joins where timing, partitions or size could change the result.

use std::assert_matches;
use std::time::Duration;

use futures_util::FutureExt;
use levada_engine::ProduceRecord;
use levada_harness::{eventually, me, name, p, pass, produce, simulate};
use levada_history::Dice;
use levada_processors::{ProcessorError, StateQuery};
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use super::{at_rest, called, column, crash, current, info, results, run_for, seeds, stored, total};
use crate::support::{Cluster, Node, on_one_node, record_at, set_streams_memory};

/// Stores one record for each number.
async fn write_numbered(
    node: &Node,
    topic: &str,
    numbers: std::ops::Range<i64>,
    make: impl Fn(i64) -> (String, Value, i64),
) {
    let records = numbers.map(make).map(|(key, value, time)| record_at(&key, &value.to_string(), time));
    produce(node, topic, records.collect()).await;
}

#[test]
fn a_join_over_history_writes_the_same_rows_in_each_run_with_kills() {
    for seed in seeds(quick_or_full(1, 3)) {
        simulate(seed, async {
            let cluster = Cluster::start(1).await;
            let mut dice = Dice::new(seed);
            let mut node = cluster.node(1);
            node.sql(
                "CREATE STREAM orders (n INT, item STRING) WITH (PARTITIONS=3);
                 CREATE STREAM offers (item STRING, price INT) WITH (PARTITIONS=2)",
            )
            .await;
            // An hour for each price, which is much more than the history that the join keeps.
            write_numbered(&node, "offers", 0..20, |n| {
                (format!("i{}", n % 4), json!({ "item": format!("i{}", n % 4), "price": n / 4 }), n / 4 * 3_600_000)
            })
            .await;
            write_numbered(&node, "orders", 0..60, |n| {
                (n.to_string(), json!({ "n": n, "item": format!("i{}", n % 4) }), n * 300_000)
            })
            .await;
            node.sql(
                "CREATE TABLE prices AS SELECT item, LATEST_BY_OFFSET(price) AS price FROM offers GROUP BY item;
                 CREATE STREAM out AS SELECT n, price FROM orders o LEFT JOIN prices p ON o.item = p.item",
            )
            .await;
            for _ in 0..3 {
                run_for(1_000 + dice.below(150), dice.below(10)).await;
                node = crash(&cluster).await;
            }
            let mut rows = results(&node, "out").await;
            rows.sort_by_key(|row| row.time);
            assert_eq!(column(&rows, "price"), (0..60).map(|n| n / 12).collect::<Value>(), "seed {seed}");
        });
    }
}

#[test]
fn a_query_with_two_stages_counts_each_row_once_after_the_loss_of_each_node() {
    for seed in seeds(1) {
        simulate(seed, async {
            let cluster = Cluster::start(3).await;
            let mut dice = Dice::new(seed);
            let statements = "CREATE TABLE users (id STRING PRIMARY KEY, city STRING) WITH (PARTITIONS=3);
                              CREATE TABLE cities AS SELECT city, COUNT(*) AS n FROM users GROUP BY city";
            cluster.node(1).sql(statements).await;
            for lost in 1..=3 {
                cluster.in_sync().await;
                let node = cluster.node(cluster.other_than(&[lost]));
                // All twelve users move to `lost` cities.
                write_numbered(&node, "users", 0..12, |n| {
                    (n.to_string(), json!({ "city": format!("c{lost}-{}", n % i64::from(lost)) }), i64::from(lost))
                })
                .await;
                run_for(dice.below(120), dice.below(10)).await;
                cluster.kill(lost);
                results(&node, "cities").await;
                let expected: Vec<_> =
                    (0..lost).map(|n| json!({ "city": format!("c{lost}-{n}"), "n": 12 / lost })).collect();
                assert_eq!(node.rows("SELECT * FROM cities ORDER BY city").await, expected, "seed {seed}");
                cluster.restart(lost).await;
            }
        });
    }
}

#[test]
fn a_join_waits_for_the_writers_of_its_table_and_names_one_that_is_paused() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM raw (id STRING, name STRING); CREATE STREAM clicks (id STRING);
             CREATE STREAM clean AS SELECT id, UCASE(name) AS name FROM raw;
             CREATE TABLE users AS SELECT id, LATEST_BY_OFFSET(name) AS name FROM clean GROUP BY id;
             CREATE STREAM out AS SELECT name FROM clicks c LEFT JOIN users u ON c.id = u.id;
             PAUSE clean",
        )
        .await;
        node.write("raw", &[("", r#"{"id":"a","name":"ada"}"#, 500)]).await;
        node.write("clicks", &[("", r#"{"id":"a"}"#, 100)]).await;
        pass(Duration::from_secs(10)).await;
        assert_eq!(stored(&node, "out").await, []);
        let waiting = info(&node, "out").await.tasks[0].waiting.clone().expect("it waits");
        assert!(waiting.reason.starts_with("processor clean is paused"), "{}", waiting.reason);
        let lag = node.processors.wait_for_writers(&[name("out")], Duration::from_secs(60)).await.unwrap_err();
        assert_eq!((lag.processor, lag.is_stopped), (called("clean"), true));

        node.sql("RESUME clean").await;
        assert_eq!(column(&results(&node, "out").await, "name"), json!(["ADA"]));
        // Without any pause, each click comes right after its user.
        for id in ["b", "c", "d"] {
            node.write("raw", &[("", &json!({ "id": id, "name": id }).to_string(), 600)]).await;
            node.write("clicks", &[("", &json!({ "id": id }).to_string(), 600)]).await;
        }
        assert_eq!(column(&results(&node, "out").await, "name"), json!(["ADA", "B", "C", "D"]));
        assert_eq!(info(&node, "out").await.tasks[0].waiting, None);
        let state = node.processors.processor_state(&me(), &called("out"), StateQuery::default()).await;
        assert_matches!(state, Err(ProcessorError::Stateless(_)));
    });
}

#[test]
fn keys_of_two_columns_match_in_six_partitions_and_in_one_and_through_two_joins() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM sales (shop INT, item STRING) WITH (PARTITIONS=6);
             CREATE TABLE prices (shop BIGINT PRIMARY KEY, item STRING PRIMARY KEY, price INT) WITH (PARTITIONS=1);
             CREATE TABLE shops (id INT PRIMARY KEY, city STRING) WITH (PARTITIONS=2, KEY_FORMAT='KAFKA');
             INSERT INTO shops VALUES (200, 'Faro'), (201, 'Porto')",
        )
        .await;
        let mut wanted = Vec::new();
        for n in 0..12 {
            let shop = 200 + n % 2;
            let item = format!("i{}", n / 2);
            let city = ["Faro", "Porto"][n as usize % 2];
            node.sql(&format!("INSERT INTO prices VALUES ({shop}, '{item}', {n})")).await;
            let sale = record_at("", &json!({ "shop": shop, "item": item }).to_string(), n.into());
            produce(&node, "sales", vec![ProduceRecord { partition: Some(p(n % 6)), ..sale }]).await;
            wanted.push(json!({ "price": n, "city": city }));
        }
        node.sql(
            "CREATE STREAM out AS SELECT price, city FROM sales s
             LEFT JOIN prices p ON s.item = p.item AND s.shop = p.shop LEFT JOIN shops h ON s.shop = h.id",
        )
        .await;
        let mut rows = results(&node, "out").await;
        rows.sort_by_key(|row| row.time);
        assert_eq!(rows.into_iter().flat_map(|row| row.value).collect::<Vec<_>>(), wanted);
    });
}

#[test]
fn a_row_with_many_partners_takes_several_commits_and_a_kill_repeats_no_row() {
    simulate(1, async {
        set_streams_memory(8 << 20);
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.sql(
            "CREATE TABLE orders (id INT PRIMARY KEY, shop STRING); CREATE TABLE shops (id STRING PRIMARY KEY, name STRING);
             CREATE TABLE out AS SELECT o.id, name FROM orders o JOIN shops s ON o.shop = s.id",
        )
        .await;
        write_numbered(&node, "orders", 0..8_000, |n| (n.to_string(), json!({ "shop": "s" }), 1)).await;
        at_rest(&node, "out").await;
        node.write("shops", &[("s", r#"{"name":"Sol"}"#, 2)]).await;
        // Time passes between any two steps of the tasks, as it does outside of a simulation.
        let clock = tokio::spawn(async {
            loop {
                tokio::time::advance(Duration::from_millis(20)).now_or_never();
                tokio::spawn(async {}).await.unwrap();
            }
        });
        let mut committed = 0;
        while committed == 0 {
            run_for(1, 0).await;
            committed = node.describe_topic(&me(), &name("out")).unwrap().partitions[0].last_stable_offset.0;
        }
        clock.abort();
        assert!(committed < 8_000, "{committed}");
        let rows = results(&crash(&cluster).await, "out").await;
        assert_eq!((rows.len(), current(&rows).len()), (8_000, 8_000));
    });
}

#[test]
fn a_stream_join_forgets_old_keys() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM l (n INT); CREATE STREAM r (n INT);
             CREATE STREAM out AS SELECT l.n FROM l JOIN r WITHIN 1 SECOND GRACE PERIOD 1 SECOND ON l.n = r.n",
        )
        .await;
        for wave in 0..3 {
            for topic in ["l", "r"] {
                write_numbered(&node, topic, wave * 200..(wave + 1) * 200, |n| {
                    (String::new(), json!({ "n": n }), n * 1_000)
                })
                .await;
            }
            at_rest(&node, "out").await;
            eventually("old records are gone", async || total(&node, "out", |task| task.state_entries).await < 20)
                .await;
        }
        assert_eq!(results(&node, "out").await.len(), 600);
    });
}

#[test]
fn the_rows_between_two_stages_are_deleted_as_they_are_read() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM views (page STRING); CREATE TABLE pages (page STRING PRIMARY KEY, body STRING);
             CREATE TABLE out AS SELECT v.page, COUNT(body) AS n FROM views v JOIN pages p ON v.page = p.page GROUP BY v.page",
        )
        .await;
        node.write("pages", &[("a", &json!({ "body": "x".repeat(500_000) }).to_string(), 1)]).await;
        node.write("views", &[("", r#"{"page":"a"}"#, 2); 36]).await;
        assert_eq!(current(&results(&node, "out").await)["a"]["n"], 36);
        let rows = node.describe_topic(&me(), &name("__processor.out.1.rows")).unwrap();
        assert!(rows.partitions[0].log_start_offset.0 >= 18, "{rows:?}");
    });
}

#[test]
fn joined_rows_that_become_too_large_together_are_written_in_parts_and_each_once() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (k STRING KEY, n INT); CREATE TABLE t (k STRING PRIMARY KEY, v STRING)").await;
        node.write("t", &[("k", &json!({ "v": "x".repeat(1_000) }).to_string(), 1)]).await;
        write_numbered(&node, "s", 0..40, |n| ("k".to_owned(), json!({ "n": n }), 2)).await;
        node.sql("CREATE STREAM out AS SELECT n, RPAD('', 900000, v) AS text FROM s JOIN t ON s.k = t.k").await;
        assert_eq!(column(&results(&node, "out").await, "n"), (0..40).collect::<Value>());
    });
}
