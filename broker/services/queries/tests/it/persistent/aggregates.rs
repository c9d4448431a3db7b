//! Aggregates over streams and tables, with kills, and the formats of their sinks.

use std::collections::BTreeMap;

use levada_engine::StartPosition;
use levada_harness::{me, produce, simulate, to};
use levada_history::Dice;
use levada_model::Timestamp;
use levada_processors::{ProcessorReset, StateQuery};
use serde_json::{Value, json};

use super::{called, column, crash, current, results, run_for, seeds, total};
use crate::support::{Cluster, on_one_node, record_at};

const CITIES: [&str; 4] = ["Faro", "Lisboa", "Porto", "Évora"];

/// The rows that a database would give for its customers, each with a city and an age.
fn by_city(customers: &BTreeMap<usize, (&str, usize)>) -> BTreeMap<String, Value> {
    let rows = CITIES.iter().filter_map(|city| {
        let ages: Vec<_> =
            customers.values().filter(|customer| customer.0 == *city).map(|customer| customer.1).collect();
        let row =
            json!({ "city": city, "n": ages.len(), "years": ages.iter().sum::<usize>(), "oldest": ages.iter().max()? });
        Some(((*city).to_owned(), row))
    });
    rows.collect()
}

#[test]
fn a_count_by_city_over_the_changes_of_a_database_equals_the_database() {
    for seed in seeds(2) {
        simulate(seed, async {
            let cluster = Cluster::start(1).await;
            let mut dice = Dice::new(seed);
            let mut customers = BTreeMap::new();
            let mut node = cluster.node(1);
            node.sql(
                "CREATE TABLE customers (id INT PRIMARY KEY, after STRUCT<city STRING, age INT>) WITH (KEY_FORMAT='JSON', PARTITIONS=3);
                 CREATE TABLE cities WITH (KEY_FORMAT='TEXT') AS
                 SELECT after->city AS city, COUNT(*) AS n, SUM(after->age) AS years, MAX(after->age) AS oldest
                 FROM customers WHERE after IS NOT NULL GROUP BY after->city",
            )
            .await;
            for wave in 0..4 {
                let mut records = Vec::new();
                for time in wave * 25..(wave + 1) * 25 {
                    // As Debezium writes them: a delete has no `after`, and a tombstone follows it.
                    let id = dice.below(12);
                    let row = (!dice.falls(30)).then(|| (*dice.pick(&CITIES), dice.below(90)));
                    let before = match row {
                        Some(row) => customers.insert(id, row),
                        None => customers.remove(&id),
                    };
                    let [before, after] =
                        [before, row].map(|row| row.map(|(city, age)| json!({ "id": id, "city": city, "age": age })));
                    let key = json!({ "id": id }).to_string();
                    records.push(record_at(&key, &json!({ "before": before, "after": after }).to_string(), time));
                    if row.is_none() {
                        records.push(record_at(&key, "", time));
                    }
                }
                produce(&node, "customers", records).await;
                run_for(*dice.pick(&[0, 100, 200]), dice.below(10)).await;
                node = crash(&cluster).await;
                assert_eq!(current(&results(&node, "cities").await), by_city(&customers), "seed {seed}, wave {wave}");
            }
        });
    }
}

#[test]
fn a_summary_has_each_step_once_after_kills_and_shows_its_state() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let mut dice = Dice::new(1);
        let mut node = cluster.node(1);
        node.sql(
            "CREATE STREAM orders_stream (order_id VARCHAR, customer_id VARCHAR, total DOUBLE, status VARCHAR, created_at TIMESTAMP)
             WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', TIMESTAMP='created_at', PARTITIONS=2);
             CREATE TABLE orders_summary AS SELECT customer_id, COUNT(*) AS order_count, SUM(total) AS total_spent
             FROM orders_stream WHERE status = 'APPROVED' GROUP BY customer_id EMIT CHANGES",
        )
        .await;
        for n in 0..12 {
            let status = if n % 3 == 0 { "OPEN" } else { "APPROVED" };
            let order = json!({ "customer_id": "c", "total": 0.1, "status": status, "created_at": 1_000 + n });
            node.write("orders", &[(&n.to_string(), &order.to_string(), 5)]).await;
            if n % 4 == 1 {
                run_for(0, dice.below(10)).await;
                node = crash(&cluster).await;
            }
        }
        let rows = results(&node, "orders_summary").await;
        assert_eq!(column(&rows, "order_count"), (1..=8).collect::<Value>());
        let last = json!({ "customer_id": "c", "order_count": 8, "total_spent": 0.8 });
        assert_eq!((rows[7].value.as_ref(), rows[7].time), (Some(&last), 1_011));

        let name = called("orders_summary");
        let query = StateQuery { limit: 9, ..StateQuery::default() };
        let (entries, _) = node.processors.processor_state(&me(), &name, query).await.unwrap();
        assert_eq!(serde_json::from_slice::<Value>(entries[0].value.as_ref().unwrap()).unwrap(), last);
        let explained = node.processors.explain_window(&me(), &name, "c".to_owned(), None::<Timestamp>).await.unwrap();
        assert_eq!((explained.matches, explained.records.len()), (Some(true), 8));
    });
}

#[test]
fn final_windows_over_sorted_input_in_six_partitions_have_no_late_record() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM raw (page STRING) WITH (PARTITIONS=6); CREATE STREAM clicks AS SELECT page FROM raw;
             CREATE TABLE out AS SELECT page, COUNT(*) AS n FROM clicks WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS)
             GROUP BY page EMIT FINAL",
        )
        .await;
        for wave in 0..3 {
            let clicks =
                (wave * 40..(wave + 1) * 40).map(|n| record_at(&format!("u{}", n % 17), r#"{"page":"a"}"#, n * 10_000));
            produce(&node, "raw", clicks.collect()).await;
            run_for(30, 0).await;
        }
        assert_eq!(column(&results(&node, "out").await, "n"), json!(vec![6; 19]));
        assert_eq!(total(&node, "out", |task| task.dropped_late).await, 0);
    });
}

#[test]
fn keys_that_are_not_text_pass_a_table_and_a_sink_gets_its_formats() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KEY_FORMAT='KAFKA');
             CREATE TABLE big AS SELECT id, n FROM t WHERE n > 1;
             CREATE TABLE counts WITH (VALUE_FORMAT='DELIMITED') AS SELECT n, COUNT(*) AS c, 'a,b' AS s FROM t GROUP BY n;
             INSERT INTO t VALUES (255, 7); DELETE FROM t WHERE id = 255",
        )
        .await;
        let [big, counts] = [results(&node, "big").await, results(&node, "counts").await]
            .map(|records| records.into_iter().map(|record| (record.key.unwrap(), record.value)).collect::<Vec<_>>());
        assert_eq!(big, [(vec![0, 0, 0, 255], Some(json!({ "id": 255, "n": 7 }))), (vec![0, 0, 0, 255], None)]);
        assert_eq!(counts, [(b"7".to_vec(), Some(json!("1,\"a,b\""))), (b"7".to_vec(), None)]);
    });
}

#[test]
fn rows_without_a_key_keep_their_partition() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM s (n INT) WITH (PARTITIONS=4); CREATE STREAM out WITH (PARTITIONS=3) AS SELECT n FROM s",
        )
        .await;
        produce(&node, "s", (0..4).map(|n| to(n, &json!({ "n": n }).to_string())).collect()).await;
        let mut placed: Vec<_> = results(&node, "out")
            .await
            .iter()
            .map(|record| (record.value.as_ref().unwrap()["n"].as_u64(), record.partition))
            .collect();
        placed.sort_unstable();
        assert_eq!(placed, [(Some(0), 0), (Some(1), 1), (Some(2), 2), (Some(3), 0)]);
    });
}

#[test]
fn stages_compute_the_same_again_after_a_reset() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (id INT PRIMARY KEY, v STRING); CREATE TABLE out AS SELECT v, COUNT(*) AS n FROM t GROUP BY v;
             INSERT INTO t VALUES (1, 'a'), (2, 'a')",
        )
        .await;
        results(&node, "out").await;
        node.sql("PAUSE out").await;
        let reset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };
        node.processors.reset_processor(&me(), &called("out"), reset).await.unwrap();
        node.sql("RESUME out").await;
        assert_eq!(column(&results(&node, "out").await, "n"), json!([1, 2, 1, 2]));
    });
}
