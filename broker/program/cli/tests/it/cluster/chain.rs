//! A chain of a join and two aggregates, whose state is larger than the memory, gives the answer of a bounded query:
//! under load, over kills of each node, and over a backup and its restore.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use levada_api::Backup;
use levada_client::{AcksWord, NewRecord};
use levada_harness::patiently;
use levada_history::Dice;
use levada_soak::{quick_or_full, soak};
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::module_proofs::broker::Broker;
use crate::program::{PATIENCE, Server, levada, seed};

const MEMORY: &str = "--streams-memory-bytes=262144";
const CUSTOMERS: usize = 600;
const REQUEST_ORDERS: usize = 100;
const SOURCES: &str = "
    CREATE STREAM orders (id INT, customer STRING, item STRING, cents INT) WITH (PARTITIONS=3);
    CREATE TABLE customers (id STRING PRIMARY KEY, city STRING, address STRING) WITH (PARTITIONS=3)";
const QUERIES: &str = "
    CREATE STREAM located AS SELECT o.id, o.customer, o.item, o.cents, c.city, LEN(c.address) AS letters
        FROM orders o JOIN customers c ON o.customer = c.id;
    CREATE TABLE totals AS SELECT customer, MAX(city) AS city, COUNT(*) AS n, SUM(cents) AS cents, COUNT(DISTINCT item) AS items
        FROM located GROUP BY customer;
    CREATE TABLE cities AS SELECT city, COUNT(*) AS customers, SUM(n) AS n, SUM(items) AS items, MAX(cents) AS cents
        FROM totals GROUP BY city";
const PROCESSORS: [&str; 4] = ["located", "totals", "cities.1", "cities"];

/// Random orders. A quarter of them is of one customer.
struct Orders {
    dice: Dice,
    next_id: usize,
}

impl Orders {
    async fn store(&mut self, broker: &Broker) {
        let key = self.next_id.to_string();
        let records: Vec<_> = (0..REQUEST_ORDERS).map(|_| self.next_order()).collect();
        let stored = broker.client.produce_with_retries("orders", &records, AcksWord::All, &key, PATIENCE).await;
        stored.expect("they are stored");
    }

    fn next_order(&mut self) -> NewRecord {
        self.next_id += 1;
        let customer = if self.dice.falls(25) { 0 } else { self.dice.below(CUSTOMERS) };
        let item = format!("{:0>200}", self.dice.below(300));
        let order = json!({
            "id": self.next_id, "customer": format!("c{customer}"), "item": item, "cents": self.dice.below(10_000),
        });
        NewRecord::json(order.to_string()).expect("JSON").with_key(self.next_id.to_string())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_and_two_aggregates_equal_the_batch_answer_after_kills_and_a_restore() {
    let mut nodes = Nodes::new();
    let store = format!("--store-url=file://{}", nodes.path("store").display());
    nodes.flags = (1..=3).map(|node| (node, format!("{store} {MEMORY}"))).collect();
    let mut nodes = nodes.with_three().await;
    start_queries(nodes.at(1)).await;

    let mut orders = Orders { dice: Dice::new(seed()), next_id: 0 };
    for victim in (1..=3).cycle().take(quick_or_full(1, 3) * soak() as usize) {
        kill_under_load(&mut nodes, victim, &mut orders).await;
    }
    compare(nodes.at(1)).await;
    assert!((1..=3).any(|node| has_state_files(&nodes.path(node))));
    // On a busy machine, a task can be too slow for the hold of a backup.
    patiently("a backup is complete", async || {
        let backup = back_up_under_load(nodes.at(2), &mut orders).await;
        backup.behind.is_empty() && backup.behind_processors.is_empty()
    })
    .await;
    orders.store(nodes.at(3)).await;
    (1..=3).for_each(|node| nodes.kill(node));

    let dir = nodes.path("restored");
    let data_dir = format!("--data-dir={}", dir.display());
    let report = levada(&["store", "restore", &store, &data_dir, "--accept-loss", "--output=json"]).json();
    assert_eq!((&report["is_complete"], &report["unfit_processors"]), (&json!(true), &json!([])), "{report}");
    let broker = Broker::of(Server::on(&dir, &[&store, MEMORY]));
    for name in PROCESSORS {
        let resumed = broker.client.resume_processor(name).await.expect("the backup has its state");
        assert_eq!(resumed.warning, None, "{name}");
    }
    orders.store(&broker).await;
    drop(broker);
    let broker = Broker::of(Server::on(&dir, &[&store, MEMORY]));
    orders.store(&broker).await;
    compare(&broker).await;
    assert!(has_state_files(&dir));
}

async fn start_queries(broker: &Broker) {
    broker.server.pipe(&["sql"], SOURCES).ok();
    let customers = (0..CUSTOMERS).map(|id| {
        let customer = json!({ "city": format!("city-{}", id % 5), "address": "x".repeat(1_000 + id) });
        NewRecord::json(customer.to_string()).expect("JSON").with_key(format!("c{id}"))
    });
    broker.store("customers", &customers.collect::<Vec<_>>()).await;
    broker.server.pipe(&["sql"], QUERIES).ok();
}

/// Kills a node while new orders pass through the chain, and starts the node again after further orders.
async fn kill_under_load(nodes: &mut Nodes, victim: u32, orders: &mut Orders) {
    let other = victim % 3 + 1;
    let sink = *orders.dice.pick(&["located", "totals"]);
    let before = nodes.at(other).sunk(sink).await;
    for _ in 0..2 {
        orders.store(nodes.at(other)).await;
    }
    patiently("the sink grows", async || nodes.at(other).sunk(sink).await > before).await;
    nodes.kill(victim);
    orders.store(nodes.at(other)).await;
    nodes.start(victim);
    nodes.wait_until_in_sync();
}

/// Orders arrive from before the backup to its end, unless the backup takes long.
async fn back_up_under_load(broker: &Broker, orders: &mut Orders) -> Backup {
    let is_done = Cell::new(false);
    let backup = async {
        let backup = broker.client.create_backup(None).await;
        is_done.set(true);
        backup.expect("the store works")
    };
    orders.store(broker).await;
    let load = async {
        for _ in (0..10).take_while(|_| !is_done.get()) {
            orders.store(broker).await;
        }
    };
    tokio::join!(backup, load).0
}

/// Compares each sink with a bounded query of the sources.
async fn compare(broker: &Broker) {
    let server = &broker.server;
    let seed = seed();
    let joined = "FROM orders o JOIN customers FOR SYSTEM_TIME AS OF o.ROWTIME c ON o.customer = c.id";
    let located = server.select(&format!("o.id, o.customer, c.city, LEN(c.address) {joined} ORDER BY 1"));
    assert_eq!(server.select("id, customer, city, letters FROM located ORDER BY 1"), located, "seed {seed}");

    let columns = "o.customer, MAX(c.city), COUNT(*), SUM(o.cents), COUNT(DISTINCT o.item)";
    let totals = server.select(&format!("{columns} {joined} GROUP BY o.customer ORDER BY 1"));
    assert_eq!(server.select("* FROM totals ORDER BY 1"), totals, "seed {seed}");

    let cities = server.select("city, COUNT(*), SUM(n), SUM(items), MAX(cents) FROM totals GROUP BY city ORDER BY 1");
    assert_eq!(server.select("* FROM cities ORDER BY 1"), cities, "seed {seed}");

    // A table shows only the last row of each key. Compaction may remove earlier rows, but none may come twice.
    let mut counts = BTreeMap::new();
    for record in broker.all("totals").await {
        let row: Value = serde_json::from_slice(&record.value.expect("a row")).expect("JSON");
        let count = row["n"].as_u64().expect("a count");
        assert!(counts.insert(record.key, count) < Some(count), "seed {seed}: {row} is repeated");
    }
}

fn has_state_files(dir: &Path) -> bool {
    fs::read_dir(dir.join("state")).is_ok_and(|mut files| files.next().is_some())
}
