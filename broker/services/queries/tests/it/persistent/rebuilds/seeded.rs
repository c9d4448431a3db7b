//! Random pipelines change under writes, and the controller is killed in each step of a rebuild. Afterwards SQL, a live
//! page and a consumer's copy of each table equal those of a new broker.

use std::collections::BTreeSet;

use levada_engine::ProduceRecord;
use levada_harness::request;
use levada_history::Dice;
use levada_metadata::RebuildPhase;
use levada_soak::quick_or_full;
use tokio::time::timeout;

use super::*;
use crate::live::Page;

/// The step in which each change is killed. The last change has no kill, so that the pages of a single node see one
/// too.
const STEPS: [Option<RebuildPhase>; 4] =
    [Some(RebuildPhase::Building), Some(RebuildPhase::Overtaking), Some(RebuildPhase::Copying), None];

/// The tables, each with the texts that it can have. All pipelines have the first one.
const TABLES: [(&str, &[&str]); 5] = [
    (
        "sums",
        &[
            "SELECT shop, SUM(total) AS total FROM paid GROUP BY shop",
            "SELECT UCASE(shop) AS shop, SUM(total) AS total, COUNT(*) AS n FROM paid GROUP BY UCASE(shop)",
            "SELECT shop, SUM(total) AS total FROM paid GROUP BY shop HAVING SUM(total) % 3 > 0",
        ],
    ),
    (
        "classes",
        &[
            "SELECT total % 4 AS class, COUNT(*) AS n FROM sums GROUP BY total % 4",
            "SELECT shop, total FROM sums WHERE total % 2 = 0",
        ],
    ),
    (
        "named",
        &[
            "SELECT s.shop AS shop, s.total, c.city FROM sums s LEFT JOIN shops c ON s.shop = c.shop",
            "SELECT c.city, SUM(p.total) AS total FROM paid p JOIN shops c ON p.shop = c.shop GROUP BY c.city",
        ],
    ),
    (
        "daily",
        &[
            "SELECT shop, COUNT(*) AS n FROM paid WINDOW TUMBLING (SIZE 1 DAY) GROUP BY shop",
            "SELECT shop, COUNT(DISTINCT total) AS n FROM paid WINDOW TUMBLING (SIZE 2 DAYS) GROUP BY shop",
        ],
    ),
    (
        "both_kinds",
        &[
            "SELECT shop, SUM(total) AS total FROM (SELECT shop, total FROM paid UNION ALL SELECT shop, total FROM orders) GROUP BY shop",
            "SELECT total, COUNT(*) AS n FROM paid GROUP BY total",
        ],
    ),
];

/// In the quick form, only the cluster is killed while a rebuild copies.
#[test]
fn one_node_ends_with_the_rows_of_a_new_broker() {
    run_seeds(1, quick_or_full(&STEPS[..2], &STEPS[..]));
}

#[test]
fn three_nodes_end_with_the_rows_of_a_new_broker() {
    run_seeds(3, quick_or_full(&[Some(RebuildPhase::Copying)][..], &STEPS[..]));
}

fn run_seeds(nodes: u32, steps: &[Option<RebuildPhase>]) {
    let killed_in: BTreeSet<_> =
        levada_soak::seeds(1).flat_map(|seed| simulate(seed, run(nodes, steps, seed))).collect();
    assert_eq!(killed_in.len(), steps.iter().flatten().count(), "{killed_in:?}");
}

/// Returns the steps in which a kill has found the rebuild.
async fn run(nodes: u32, steps: &[Option<RebuildPhase>], seed: u64) -> Vec<usize> {
    let mut dice = Dice::new(seed);
    let sources = format!(
        "CREATE STREAM orders (shop STRING, total INT) WITH (PARTITIONS={});
         CREATE TABLE shops (shop STRING PRIMARY KEY, city STRING); INSERT INTO shops VALUES ('s0', 'Faro'), ('s1', 'Faro'), ('s2', 'Porto')",
        1 + seed % 3
    );
    let mut tables = TABLES.to_vec();
    for _ in 0..=dice.below(3) {
        tables.remove(1 + dice.below(tables.len() - 1));
    }
    let cluster = Cluster::start(nodes).await;
    cluster.node(1).sql(&format!("{sources}; {}", pipeline(&mut dice, &tables, 9))).await;
    let mut killed_in = Vec::new();
    for (step, kill) in steps.iter().enumerate() {
        let victim = cluster.controller().await;
        let other = victim % nodes + 1;
        let mut pages = open_pages(&cluster.node(other), &tables).await;
        let text = pipeline(&mut dice, &tables, step);
        let writer = tokio::spawn(write_orders(cluster.node(other), dice.fork()));
        run_for(30, 0).await;
        if let Some(phase) = kill {
            let node = cluster.node(victim);
            let engine = node.processors.engine();
            tokio::select! {
                biased;
                () = engine.wait_for_image(|image| {
                    image.running_rebuilds().any(|rebuild| rebuild.phase == *phase)
                }) => {}
                () = async { apply(&node, &text).await; until_ended(&node).await } => {}
            }
            if *phase == RebuildPhase::Copying {
                until_copied_to(&node, ["paid", "sums"][seed as usize % 2]).await;
            }
            // The first seed must hit each step, and the others may come too late.
            for _ in 0..seed.min(1) as usize * dice.below(30) {
                tokio::task::yield_now().await;
            }
            if engine.image().running_rebuilds().any(|rebuild| rebuild.phase == *phase) {
                killed_in.push(step);
            }
            cluster.power_cut(victim);
            if nodes > 1 {
                cluster.in_sync().await;
                until_ended(&cluster.node(other)).await;
            }
            cluster.restart(victim).await;
            cluster.in_sync().await;
            if nodes == 1 {
                pages = open_pages(&cluster.node(other), &tables).await;
            }
        } else {
            apply(&cluster.node(other), &text).await;
        }
        writer.await.expect("it does not panic");
        let node = cluster.node(other);
        until_ended(&node).await;
        produce(&node, "orders", orders(&mut dice)).await;
        compare(&node, pages, &sources, &text, &format!("seed {seed}, step {step}")).await;
    }
    killed_in
}

/// Returns when the publisher has stored its first rows in a topic, or has ended.
async fn until_copied_to(node: &Node, topic: &str) {
    let engine = node.processors.engine();
    let topic = engine.topic(&name(topic)).expect("it exists");
    let mut first_end = None;
    for iteration in 1.. {
        let end: u64 = topic.state().partitions().map(|partition| partition.high_watermark().0).sum();
        if end > *first_end.get_or_insert(end) || !engine.image().is_publishing(topic.name()) {
            return;
        }
        // A single node copies without any time passing.
        if iteration % 500 == 0 { pass(Duration::from_millis(5)).await } else { tokio::task::yield_now().await }
    }
}

/// The stream differs for each `version`, so that all queries are rebuilt.
fn pipeline(dice: &mut Dice, tables: &[(&str, &[&str])], version: usize) -> String {
    let mut text = format!("{PAID} WHERE shop <> 's{version}' AND total > {}", dice.below(4));
    text.extend(tables.iter().map(|(name, texts)| format!("; CREATE TABLE {name} AS {}", dice.pick(texts))));
    text
}

fn orders(dice: &mut Dice) -> Vec<ProduceRecord> {
    let values = (0..3).map(|_| json!({"shop": format!("s{}", dice.below(6)), "total": dice.below(10)}).to_string());
    values.map(|value| record(&value, &value)).collect()
}

/// Writes seldom while the rebuild builds, and often while its shadows stop, so that these are not at their ends.
async fn write_orders(node: Node, mut dice: Dice) {
    let engine = node.processors.engine();
    for _ in 0..20 {
        // The comparison reads what was stored.
        let _ = timeout(Duration::from_secs(1), node.produce(&me(), &name("orders"), request(orders(&mut dice)))).await;
        let _ = timeout(Duration::from_millis(300), engine.wait_for_image(|image| image.is_publishing(&name("paid"))))
            .await;
        run_for(dice.below(2) * dice.below(20), 0).await;
    }
}

async fn open_pages(node: &Node, tables: &[(&'static str, &[&str])]) -> Vec<(&'static str, Page)> {
    let mut pages = Vec::new();
    for (table, _) in tables {
        pages.push((*table, Page::open(node, &format!("LIVE SELECT * FROM {table}")).await));
    }
    pages
}

async fn compare(node: &Node, pages: Vec<(&str, Page)>, sources: &str, text: &str, context: &str) {
    assert_eq!(shown_rebuild(node).await, "null", "{context}");
    let cluster = Cluster::start(1).await;
    let new = cluster.node(1);
    new.sql(sources).await;
    let orders = node.rows("SELECT * FROM orders").await;
    produce(&new, "orders", orders.iter().map(|order| record("", &order.to_string())).collect()).await;
    new.sql(text).await;
    for (table, mut page) in pages {
        let context = format!("{context}, {table}: {text}");
        assert_eq!(current(&results(node, table).await), current(&results(&new, table).await), "{context}");
        let select = format!("SELECT * FROM {table}");
        let expected = sorted(new.rows(&select).await);
        let lines = node.sql(&select).await;
        assert_eq!((sorted(rows_of(&lines)), warnings_of(&lines)), (expected.clone(), Vec::new()), "{context}");
        page.follow(500).await;
        assert_eq!(sorted(page.rows.into_iter().map(|(_, row)| row).collect()), expected, "{context}");
    }
    let select = "SELECT * FROM paid";
    assert_eq!(sorted(node.rows(select).await), sorted(new.rows(select).await), "{context}");
}

fn sorted(mut rows: Vec<Value>) -> Vec<Value> {
    rows.sort_by_cached_key(Value::to_string);
    rows
}
