//! The index of a stream, the look-ups of joins and ranges of windows: against queries that scan, and by the records
//! that they read.

mod equalities;
mod spellings;

use std::assert_matches;
use std::time::Duration;

use levada_engine::{Election, Idempotence, ProduceError, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_harness::schemas::{OrderForm, Orders};
use levada_harness::{create, eventually, me, name, p, pass, produce, request, simulate};
use levada_history::Dice;
use levada_model::{Offset, TransactionalId};
use levada_soak::{quick_or_full, soak};
use levada_sql::limits::SQL_KEYS_MAX;
use serde_json::{Value, json};

use crate::key_index::in_partition;
use crate::live::Page;
use crate::support::{Cluster, Node, on_one_node, record_at, rows_of, sql_request, warnings_of};

/// A whole minute.
const START_MS: i64 = 1_500_000_000_000;
const DECLARATIONS: &str = "
    CREATE STREAM hits (shop INT, product INT, ts TIMESTAMP) WITH (KAFKA_TOPIC='s');
    CREATE TABLE orders (id INT PRIMARY KEY, shop INT, product INT) WITH (KAFKA_TOPIC='o');
    CREATE STREAM changes (shop INT, product INT) WITH (KAFKA_TOPIC='o');
    CREATE TABLE products (id INT PRIMARY KEY, price INT) WITH (KAFKA_TOPIC='p');
    CREATE STREAM visits (shop INT);
    CREATE TABLE minutes WITH (KAFKA_TOPIC='w') AS
        SELECT shop, COUNT(*) AS n FROM visits WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY shop";
/// An index can use the conditions in brackets. `$S` is a shop, and `$T` a time.
const QUERIES: [&str; 26] = [
    "SELECT ROWOFFSET AS at, ROWTIME AS time, ROWKEY AS k, ts FROM hits WHERE [shop IN ($S, 1)]",
    "SELECT shop, COUNT(*) AS n FROM hits WHERE [ts BETWEEN $T AND $T + 90000] GROUP BY shop",
    "SELECT product FROM (SELECT product, ts AS at FROM hits WHERE [shop = $S]) h WHERE [$T <= at]",
    "SELECT product FROM (SELECT product, ts FROM s WHERE [shop = $S]) h WHERE [ts < $T]",
    "SELECT ROWOFFSET AS at, product FROM changes WHERE [shop = $S]",
    "SELECT h.ROWOFFSET AS at, p.price FROM hits h LEFT JOIN products p ON h.product = p.id WHERE [h.shop = $S]",
    "SELECT s.product, p.price FROM s JOIN products p ON s.product + 1 = p.id WHERE [s.shop = $S]",
    "SELECT h.product, q.price FROM hits h JOIN products p ON h.product = p.id JOIN products q ON p.price = q.id WHERE [h.shop = $S]",
    "SELECT o.id, p.price FROM orders o LEFT JOIN products p ON o.product = p.id WHERE [o.shop = $S]",
    "SELECT o.id, p.id AS product FROM products p JOIN orders o ON o.product = p.price WHERE [o.shop = $S]",
    "SELECT o.id, p.price FROM (SELECT * FROM orders WHERE [shop = $S]) o RIGHT JOIN products p ON o.product = p.id",
    "SELECT o.product, q.price FROM o JOIN p ON o.product = p.ROWKEY JOIN products q ON p.price = q.id WHERE [o.shop = $S]",
    "SELECT * FROM minutes WHERE [WINDOWSTART >= $T]",
    "SELECT * FROM minutes WHERE [shop = $S] AND [WINDOWEND BETWEEN $T AND $T + 200000]",
    "SELECT o.id, (SELECT MAX(price) FROM products p WHERE p.id = o.product) AS price FROM orders o WHERE [o.shop = $S]",
    "SELECT o.id FROM orders o WHERE [o.shop = $S] AND NOT EXISTS (SELECT 1 FROM products p WHERE p.price = o.product)",
    "SELECT id FROM orders WHERE [shop = $S] AND product IN (SELECT price FROM products)",
    "SELECT id FROM products WHERE price IN (SELECT product FROM orders WHERE [shop = $S])",
    "SELECT h.product, p.price FROM hits h LEFT JOIN products FOR CURRENT ROWS p ON h.product = p.id WHERE [h.shop = $S]",
    "SELECT id FROM orders WHERE [shop = $S OR product IN (1, 2) OR (shop = 0 AND product > 9)]",
    "SELECT ROWOFFSET AS at, ROWKEY AS k FROM hits WHERE [shop = $S OR product IN (1, 2)]",
    "SELECT price FROM products WHERE [id IN ($S, 7, 8, 9)]",
    "SELECT id FROM orders WHERE [product IN (1, 2, 3, 4, 5, 6)] AND [shop = $S]",
    "SELECT id FROM orders WHERE [shop IN ($S, 1)] AND [product IS NULL]",
    "SELECT id FROM orders WHERE [shop = $S] AND [product BETWEEN 4 AND 15]",
    "SELECT ROWOFFSET AS at FROM hits WHERE [shop IN ($S, 1)] AND [(product = 1 OR product = 2)]",
];

async fn declare(node: &Node, partitions: u32) {
    create_topics(node, partitions).await;
    node.sql(DECLARATIONS).await;
}

async fn create_topics(node: &Node, partitions: u32) {
    node.create_stream("s", partitions).await;
    for topic in ["o", "p", "w"] {
        node.create_table(topic, partitions).await;
    }
}

/// The sorted rows and warnings, and the number of skipped records. The example in a warning depends on the sizes of
/// the reads. Only a query that reads both spellings of a key warns of them.
fn result_of(lines: &[Value]) -> Vec<String> {
    let warnings = lines.iter().filter(|line| line["code"] != "split-key").filter_map(|line| line["detail"].as_str());
    let warnings = warnings.filter_map(|text| text.split(" (").next()).map(str::to_owned);
    let mut result: Vec<_> = rows_of(lines).iter().map(Value::to_string).chain(warnings).collect();
    result.sort();
    result.push(lines[lines.len() - 1]["skipped"].to_string());
    result
}

fn with_index(sql: &str) -> String {
    sql.replace(['[', ']'], "")
}

fn without_index(sql: &str) -> String {
    sql.replace('[', "COALESCE(").replace(']', ", FALSE)")
}

/// Compares a query with its scan. Returns the records that each has read.
async fn compare(node: &Node, sql: &str) -> [u64; 2] {
    let indexed = node.sql(&with_index(sql)).await;
    let scanned = node.with_sql_memory(1 << 30).sql(&without_index(sql)).await;
    assert_eq!(result_of(&indexed), result_of(&scanned), "{sql}");
    [indexed, scanned].map(|lines| lines[lines.len() - 1]["read"].as_u64().expect("it has ended"))
}

fn hit(shop: i64, product: i64, time: i64) -> ProduceRecord {
    record_at("", &json!({"shop": shop, "product": product, "ts": time}).to_string(), time)
}

fn product(id: i64, price: i64, time: i64) -> ProduceRecord {
    record_at(&id.to_string(), &json!({ "price": price }).to_string(), time)
}

fn window_key(shop: i64, time: i64) -> String {
    let start = time / 60_000 * 60_000;
    json!({"key": shop.to_string(), "window_start": start, "window_end": start + 60_000}).to_string()
}

fn random_record(dice: &mut Dice, topic: &str, now: i64) -> ProduceRecord {
    let time = if dice.falls(4) { now - dice.below(200_000) as i64 } else { now };
    let [shop, id, other] = [5, 24, 24].map(|end| dice.below(end) as i64);
    let value = match (topic, dice.below(30)) {
        (_, 0 | 1) => String::new(),
        ("s" | "o", 2) => "{".to_owned(),
        ("s", 3) => json!({"shop": shop, "product": other, "ts": "soon"}).to_string(),
        ("s", 4) => json!({"shop": shop, "product": other, "ts": time / 1_000}).to_string(),
        ("s" | "o", 5) => json!({ "shop": shop }).to_string(),
        ("s" | "o", 6) => json!({"product": other, "ts": time}).to_string(),
        ("s" | "o", 7) => json!({"shop": shop.to_string(), "product": other.to_string(), "ts": time}).to_string(),
        _ => json!({"shop": shop, "product": other, "ts": time, "price": other, "n": other}).to_string(),
    };
    let key = match topic {
        "w" => window_key(shop, time),
        // Another key of the topic, but the same one for a join.
        "p" if dice.falls(5) => format!("{id}.0"),
        _ => id.to_string(),
    };
    record_at(&key, &value, time)
}

/// Stores the records, without those that would miss a row in another spelling.
async fn write_accepted(node: &Node, topic: &str, mut records: Vec<ProduceRecord>, once: Idempotence) {
    loop {
        let attempt = ProduceRequest { once: once.clone(), ..request(records.clone()) };
        match node.produce(&me(), &name(topic), attempt).await {
            Err(ProduceError::Records(faults)) => drop(records.remove(faults[0].0)),
            Err(ProduceError::Empty) | Ok(_) => return,
            Err(error) => panic!("{error}"),
        }
    }
}

async fn write_and_abort(node: &Node, topic: &str, records: Vec<ProduceRecord>) {
    let id = TransactionalId::new("x").unwrap();
    let producer = node.init_transactional_producer(&me(), &id, 60_000).await.unwrap();
    let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
    let once = Idempotence::Transaction { transaction, sequence: None };
    write_accepted(node, topic, records, once).await;
    // The indexes stop before an open transaction.
    compare(node, &QUERIES[5].replace("$S", "1")).await;
    node.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.unwrap();
}

async fn change_topic(node: &Node, dice: &mut Dice, topic: &str, now: i64) {
    let count = if topic == "s" && dice.falls(15) { 600 } else { 12 };
    if dice.falls(15) {
        write_and_abort(node, topic, (0..5).map(|_| random_record(dice, topic, now)).collect()).await;
    }
    write_accepted(node, topic, (0..count).map(|_| random_record(dice, topic, now)).collect(), Idempotence::No).await;
    if topic != "s" && dice.falls(25) {
        node.compact(topic).await;
        pass(Duration::from_millis(1_100)).await;
    } else if topic == "s" && dice.falls(25) {
        let kept = node.rows("SELECT ROWPARTITION AS p, ROWOFFSET AS at FROM s").await;
        let [partition, offset] = ["p", "at"].map(|column| kept[kept.len() / 4][column].as_u64().unwrap());
        node.truncate_topic(&me(), &name(topic), vec![(p(partition as u32), Offset(offset))]).await.unwrap();
    }
}

#[test]
fn indexed_queries_equal_scans_after_aborts_truncation_compaction_eviction_and_failover() {
    let mut spared = [0; QUERIES.len()];
    for seed in 0..3 * soak() {
        let (nodes, memory_bytes) = [(1, 1 << 30), (1, 400 << 10), (3, 1 << 30)][seed as usize % 3];
        simulate(seed, async {
            let cluster = Cluster::start(nodes).await;
            let node = cluster.node(1).with_sql_memory(memory_bytes);
            create_topics(&node, 2).await;
            // Only before the declaration can a key get two rows.
            let twins = (0..12).flat_map(|id| [product(id, 1, 1), record_at(&format!("{id}.0"), r#"{"price":2}"#, 1)]);
            produce(&node, "p", twins.collect()).await;
            node.sql(DECLARATIONS).await;
            let mut dice = Dice::new(seed);
            for step in 0..quick_or_full(4_i64, 7) {
                for topic in ["p", "s", "o", "w"] {
                    change_topic(&node, &mut dice, topic, START_MS + step * 50_000).await;
                }
                if nodes > 1 && step % 4 == 2 {
                    let lost = 2 + step as u32 / 4;
                    cluster.stop(lost).await;
                    cluster.restart(lost).await;
                    cluster.in_sync().await;
                }
                for (sql, spared) in QUERIES.iter().zip(&mut spared) {
                    let time = START_MS + (step - dice.below(4) as i64) * 50_000;
                    let sql = sql.replace("$S", &dice.below(5).to_string()).replace("$T", &time.to_string());
                    let [indexed, scanned] = compare(&node, &sql).await;
                    *spared += scanned.saturating_sub(indexed);
                }
            }
        });
        // A quick run is too short to use each index, so these runs count together.
        if seed >= quick_or_full(2, 0) {
            assert!(!spared.contains(&0), "seed {seed}: a query has used no index: {spared:?}");
            spared.fill(0);
        }
    }
}

/// Each of 20 shops has five orders, and each order has a product of its own.
async fn write_shops(node: &Node) {
    declare(node, 1).await;
    let orders = (0..100).map(|n| record_at(&n.to_string(), &json!({"shop": n % 20, "product": n}).to_string(), 1));
    produce(node, "o", orders.collect()).await;
    produce(node, "s", (0..100).map(|n| hit(n % 20, n, 1)).collect()).await;
    produce(node, "p", (0..100).map(|n| product(n, n, 1)).collect()).await;
}

#[test]
fn an_inner_query_reads_as_many_rows_as_the_same_join() {
    on_one_node(async |node| {
        write_shops(&node).await;
        let own = "FROM products p WHERE p.price = o.product";
        for sql in [
            "SELECT p.id FROM orders o LEFT JOIN products p ON p.price = o.product WHERE [o.shop = 7]".to_owned(),
            format!("SELECT (SELECT COUNT(*) {own}) AS n FROM orders o WHERE [o.shop = 7]"),
            format!("SELECT (SELECT id {own} ORDER BY id LIMIT 1) AS n FROM orders o WHERE [o.shop = 7]"),
            format!("SELECT EXISTS (SELECT 1 {own}) AS n FROM orders o WHERE [o.shop = 7]"),
            format!("SELECT id FROM orders o WHERE [o.shop = 7] AND id NOT IN (SELECT p.id + 1 {own})"),
            "SELECT id FROM orders WHERE [shop = 7] AND product IN (SELECT price FROM products)".to_owned(),
            "SELECT id FROM products WHERE price IN (SELECT product FROM orders WHERE [shop = 7])".to_owned(),
            "SELECT id FROM products p WHERE EXISTS (SELECT 1 FROM orders WHERE [shop = 7] AND product = p.price)"
                .to_owned(),
        ] {
            assert_eq!(compare(&node, &sql).await, [10, 200], "{sql}");
        }
        // One NULL among the other products makes each result NULL.
        node.sql("INSERT INTO products VALUES (100, NULL)").await;
        let sql = "SELECT id FROM orders WHERE shop = 7 AND product + 500 NOT IN (SELECT price FROM products)";
        assert_eq!(node.rows(sql).await, [] as [Value; 0]);
    });
}

#[test]
fn an_or_reads_the_union_of_its_look_ups_and_only_their_rows_start_a_computation() {
    for (source, topic) in [("orders", "o"), ("hits", "s")] {
        on_one_node(async |node| {
            write_shops(&node).await;
            // The product 7 meets both terms.
            let sql = format!("SELECT product FROM {source} WHERE [shop = 7 OR product IN (7, 8)]");
            assert_eq!(compare(&node, &sql).await, [6, 100], "{sql}");
            assert_eq!(
                json!(node.rows(&with_index(&sql)).await)[1],
                json!({"product": 8}),
                "the records keep their order"
            );

            let mut page = Page::open(&node, &format!("LIVE {}", with_index(&sql))).await;
            for (key, row, rows) in [
                ("200", json!({"shop": 1, "product": 1}), None),
                ("201", json!({"shop": 7, "product": 1}), Some(7)),
                ("202", json!({"shop": 1, "product": 8}), Some(8)),
                ("202", json!({"shop": 1, "product": 1}), (source == "orders").then_some(7)),
            ] {
                let before = computations(&node).await;
                node.write(topic, &[(key, &row.to_string(), 2)]).await;
                page.follow(2_000).await;
                let has_computed = computations(&node).await > before;
                assert_eq!(has_computed.then_some(page.rows.len()), rows, "{source}: {row}");
            }
        });
    }
}

async fn computations(node: &Node) -> u64 {
    node.queries.running(&me()).await.0[0].live.expect("it is live").computations
}

/// The records that the logs of a topic have given.
fn log_reads(node: &Node, topic: &str) -> u64 {
    node.processors.engine().topic(&name(topic)).expect("it exists").records_read().get()
}

#[test]
fn one_scan_serves_the_last_minutes_of_all_shops_and_only_these_minutes_take_memory() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        let now = node.processors.engine().now().0;
        produce(&node, "s", (0..10_000).map(|n| hit(n % 50, 1, now - 3_600_000)).collect()).await;
        produce(&node, "s", (0..500).map(|n| hit(n % 50, 1, now)).collect()).await;
        let sql = "SELECT COUNT(*) AS n FROM hits WHERE [shop = $S] AND [ts > NOW() - INTERVAL '15' MINUTE]";
        assert_eq!(compare(&node, &sql.replace("$S", "0")).await, [10, 10_500]);
        let before = log_reads(&node, "s");
        produce(&node, "s", vec![hit(0, 1, now)]).await;
        for shop in 1..50 {
            assert_eq!(node.rows(&with_index(&sql.replace("$S", &shop.to_string()))).await, [json!({"n": 10})]);
        }
        assert_eq!(log_reads(&node, "s") - before, 1);
        let stats = node.queries.stats();
        assert!(stats.key_indexes == 1 && stats.memory_bytes < 128 << 10, "{stats:?}");
        assert_eq!(compare(&node, &sql.replace("$S", "0").replace("15", "90")).await, [211, 10_501]);
    });
}

#[test]
fn a_stream_beyond_the_memory_of_its_index_gives_the_same_records() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        // With all copies, with some, with a few lists, and with nothing.
        let nodes = [1 << 30, 800 << 10, 200 << 10, 20 << 10].map(|bytes| node.with_sql_memory(bytes));
        for round in 1..=6 {
            produce(&node, "s", (0..600).map(|n| hit(n % 200, n << 20, START_MS)).collect()).await;
            for node in &nodes {
                assert_eq!(node.rows("SELECT COUNT(*) AS n FROM hits WHERE shop = 7").await, [json!({"n": 3 * round})]);
                let stats = node.queries.stats();
                assert!(stats.memory_bytes < stats.memory_bytes_max / 2, "{stats:?}");
            }
        }
    });
}

#[test]
fn a_wrong_value_in_another_column_warns_only_the_queries_that_select_its_record() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        node.write("s", &[("", r#"{"shop":1,"product":"x"}"#, 1), ("", r#"{"shop":2,"product":7}"#, 1)]).await;
        node.write("p", &[("7", r#"{"price":"x"}"#, 1)]).await;
        let sql = "SELECT p.price FROM hits h JOIN products FOR SYSTEM_TIME AS OF h.ROWTIME p ON h.product = p.id \
                   WHERE h.product > 0 AND h.shop =";
        for (shop, column) in [(1, "for product"), (2, "for price")] {
            let lines = node.sql(&format!("{sql} {shop}")).await;
            assert_matches!(warnings_of(&lines)[..], [only] if only.contains(column), "{lines:?}");
        }
    });
}

#[test]
fn both_joins_read_only_their_keys_unless_these_are_too_many() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        produce(&node, "p", (0..1_000).map(|id| product(id, 1, 100)).chain([product(7, 2, 300)]).collect()).await;
        produce(&node, "s", vec![hit(1, 7, 200), hit(1, 7, 400), hit(1, -1, 400), hit(2, 8, 400)]).await;
        node.sql("INSERT INTO orders VALUES (1, 1, 7), (2, 1, 9), (3, 1, -1), (4, 2, 8)").await;
        let of_table = "SELECT p.price FROM orders o JOIN products p ON o.product = p.id WHERE [o.shop = 1]";
        let of_stream =
            &of_table.replace("orders", "hits").replace("products", "products FOR SYSTEM_TIME AS OF o.ROWTIME");
        assert_eq!(compare(&node, of_table).await, [3 + 2, 4 + 1_000]);
        assert_eq!(compare(&node, of_stream).await, [3 + 2, 4 + 1_001]);
        assert_eq!(node.rows(&with_index(of_stream)).await, [json!({"price": 1}), json!({"price": 2})]);

        // In a scan, the new row of 7 waits for the row of 8.
        produce(&node, "p", vec![product(8, 3, 900), product(7, 4, 350)]).await;
        assert_eq!(compare(&node, of_stream).await, [3 + 1_003, 4 + 1_003]);

        for keys in [0..SQL_KEYS_MAX as i64, 20_000..20_001] {
            let orders =
                keys.map(|n| record_at(&n.to_string(), &json!({"shop": 1, "product": n + 990}).to_string(), 1));
            produce(&node, "o", orders.collect()).await;
        }
        assert_eq!(compare(&node, of_table).await, [10_001 + 1_000; 2]);
    });
}

#[test]
fn a_range_of_windows_reads_only_its_rows_also_from_a_file_and_with_emit() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        let rows = (0..2_000).map(|n| record_at(&window_key(n % 10, START_MS + n / 10 * 60_000), r#"{"n":1}"#, 1));
        produce(&node, "w", rows.collect()).await;
        let sql = format!("SELECT n FROM minutes WHERE [WINDOWSTART >= {}]", START_MS + 195 * 60_000);
        for node in [node.with_sql_memory(200 << 10), node.clone()] {
            assert_eq!(compare(&node, &sql).await, [50, 2_000]);
            assert_eq!(compare(&node, &format!("{sql} AND [shop = 1]")).await, [5, 2_000]);
        }
        let mut viewer = node.subscribe(&me(), sql_request(&format!("{} EMIT CHANGES", with_index(&sql)))).await;
        assert_eq!(rows_of(&viewer.until("caught_up").await).len(), 50);
        assert_eq!(viewer.next().await.unwrap().unwrap()["read"], 50);
        node.write("w", &[(&window_key(1, START_MS + 200 * 60_000), r#"{"n":2}"#, 1)]).await;
        assert_eq!(rows_of(&viewer.lines_within(100).await), [json!({"n": 2})]);
    });
}

#[test]
fn records_with_schemas_are_selected_and_looked_up_by_their_decoded_columns() {
    on_one_node(async |node| {
        for (form, topic) in OrderForm::ALL.into_iter().zip(["a", "b", "c"]) {
            let table = format!("{topic}_table");
            node.create_stream(topic, 1).await;
            node.create_table(&table, 1).await;
            let orders = Orders::register(&node, topic, form).await;
            produce(&node, topic, vec![orders.record("x", 1), orders.broken("z"), orders.record("y", 2)]).await;
            let orders = Orders::register(&node, &table, form).await;
            produce(&node, &table, vec![orders.record("x", 7), orders.record("y", 8)]).await;
            let sql = format!("SELECT t.n FROM {topic} s JOIN {table} t ON s.k = t.ROWKEY WHERE [s.n = 1]");
            for _ in 0..2 {
                assert_eq!(compare(&node, &sql).await, [2 + 1, 3 + 2], "{form:?}");
            }
        }
    });
}

#[test]
fn after_an_unclean_election_the_index_of_a_stream_and_a_live_sum_have_no_lost_record() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let controller = cluster.controller().await;
        let node = cluster.node(controller);
        create(&node, "s", 2, &[("retention.ms", json!(-1)), ("replication.factor", json!(1))]).await;
        let partition = u32::from(cluster.leader("s", 0).await == controller);
        produce(&node, "s", vec![in_partition(partition, "", r#"{"shop":1,"n":1}"#, 1)]).await;
        assert_eq!(node.rows("SELECT n FROM s WHERE shop = 1").await, [json!({"n": 1})]);
        let mut live = node.subscribe(&me(), sql_request("LIVE SELECT SUM(n) AS n FROM s WHERE shop = 1")).await;
        assert_eq!(rows_of(&live.lines_within(1_000).await), [json!({"n": 1})]);

        cluster.kill(cluster.leader("s", partition).await);
        eventually("it has no leader", async || cluster.replicas(controller, "s", partition).leader.is_none()).await;
        node.reassign_partition(&me(), &name("s"), p(partition), Some(&[cluster.id(controller)])).await.unwrap();
        node.elect_leaders(&me(), Election::Unclean, Some((&name("s"), Some(p(partition))))).await.unwrap();
        produce(&node, "s", vec![in_partition(partition, "", r#"{"shop":1,"n":2}"#, 1)]).await;
        assert_eq!(node.rows("SELECT n FROM s WHERE shop = 1").await, [json!({"n": 2})]);
        assert_eq!(rows_of(&live.lines_within(5_000).await).last(), Some(&json!({"n": 2})));
    });
}
