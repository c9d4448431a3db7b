//! Chains of queries and processors in a cluster, with backups at random moments under load. The last one follows the
//! death of a node.

use std::cell::Cell;
use std::time::Duration;

use levada_history::Dice;
use levada_object_store::Faults;
use levada_processors::{Guarantee, ProcessorStep};
use levada_soak::quick_or_full;

use super::*;

/// A query that has two stages, and subtracts the old rows of a table.
const SIZES: &str = "CREATE TABLE sizes AS SELECT n, COUNT(*) AS customers FROM totals GROUP BY n;";
/// A query whose stages form a tree. The last stage has no state.
const TREE: &str = "SELECT cust, COUNT(*) AS n FROM orders GROUP BY cust
    UNION ALL SELECT cust, id FROM orders QUALIFY ROW_NUMBER() OVER (PARTITION BY cust ORDER BY id DESC) <= 2";
/// Each persistent result, and the same from the sources.
const ANSWERS: [(&str, &str); 4] = [
    ("SELECT id FROM named ORDER BY id", "SELECT id FROM orders ORDER BY id"),
    (
        "SELECT city, total FROM cities ORDER BY city",
        "SELECT a.city, SUM(o.total) AS total FROM orders o JOIN accounts a ON o.cust = a.cust GROUP BY a.city ORDER BY city",
    ),
    ("SELECT cust, n FROM totals ORDER BY cust", "SELECT cust, COUNT(*) AS n FROM orders GROUP BY cust ORDER BY cust"),
    ("SELECT SUM(n * customers) AS n FROM sizes", "SELECT COUNT(*) AS n FROM orders"),
];

async fn sorted_values(node: &Node, topics: &[&str]) -> Vec<String> {
    let mut values = Vec::new();
    for topic in topics.iter().filter(|topic| node.image().topics.contains_key(&name(topic))) {
        for partition in 0..node.image().topics[&name(topic)].active_count() {
            values.extend(all(node, topic, partition, 0).await.into_iter().map(|(_, value)| value));
        }
    }
    values.sort_unstable();
    values
}

#[test]
fn each_backup_of_a_chain_under_load_gives_the_batch_answer() {
    for seed in seeds() {
        simulate(seed, Box::pin(run(seed)));
    }
}

async fn run(seed: u64) {
    let site = Site::start(3).await;
    let mut dice = Dice::new(seed);
    let node = site.node(1);
    let small = [("segment.bytes", json!(2_048))];
    sql(&node, &[&ORDERS.replace("=1", "=3"), ACCOUNTS, NAMED, CITIES, TOTALS, SIZES].concat()).await;
    sql(&node, &format!("CREATE TABLE tree AS {TREE}")).await;
    for topic in ["notes", "picked", "copied"] {
        create(&node, topic, 2, &small).await;
    }
    // Uploads then pass the cut while a backup waits.
    for topic in ["named", "cities", "totals"] {
        alter(&node, topic, &small).await;
    }
    let pick = ProcessorStep::Map { pick: Some(vec!["/id".to_owned()]), set: Vec::new() };
    put(&node, ProcessorSpec { steps: vec![pick], ..copy("notes", "picked") }).await;
    put(&node, ProcessorSpec { guarantee: Guarantee::AtLeastOnce, ..copy("picked", "copied") }).await;
    site.bucket.set_faults(Faults { jitter: Duration::from_millis(60), ..Faults::default() });

    let is_done = Cell::new(false);
    let has_killed = Cell::new(false);
    let mut load_dice = dice.fork();
    let load = async {
        for step in (0..).take_while(|_| !is_done.get()) {
            let note = if load_dice.falls(20) { format!("no JSON {step}") } else { json!({"id": step}).to_string() };
            // The requests may fail while a node is dead. The answers come from the records that are stored.
            _ = node.produce(&me(), &name("orders"), request((3 * step..3 * step + 3).map(order).collect())).await;
            _ = node.produce(&me(), &name("notes"), request(vec![record(&step.to_string(), &note)])).await;
            // Each step causes hundreds of calls between the nodes.
            let pause_ms_max = if has_killed.get() { quick_or_full(3_000, 1_000) } else { quick_or_full(500, 60) };
            pass(Duration::from_millis(load_dice.below(pause_ms_max) as u64)).await;
        }
    };
    let backups_before_kill = quick_or_full(1, 2);
    let backups = async {
        let mut made = Vec::new();
        for _ in 0..backups_before_kill {
            pass(Duration::from_millis(200 + dice.below(1_200) as u64)).await;
            let node = site.node(1 + dice.below(3) as u32);
            made.push(node.backup_service.back_up(&me(), None).await.expect("a backup is made"));
        }
        pass(Duration::from_millis(dice.below(300) as u64)).await;
        site.kill(2 + dice.below(2) as u32);
        has_killed.set(true);
        pass(Duration::from_millis(dice.below(4_000) as u64)).await;
        // A backup that says that it is complete must be so.
        loop {
            let last = node.backup_service.back_up(&me(), None).await;
            if let Some(last) = last.ok().filter(|last| last.behind.is_empty() && last.behind_processors.is_empty()) {
                made.push(last);
                break;
            }
            pass(SECOND / 10).await;
        }
        is_done.set(true);
        made
    };
    let ((), made) = tokio::join!(load, backups);
    site.bucket.set_faults(Faults::default());
    site.running().into_iter().for_each(|node| site.kill(node));

    for (index, made) in made.into_iter().enumerate() {
        assert_eq!((made.behind, made.behind_processors), (vec![], vec![]), "seed {seed}");
        let (new, report) = site.restore_with(Some(made.id)).await;
        assert_all_fit(&report);
        let node = new.node(1);
        resume_all(&node).await;
        write_orders(&node, 100_000..100_005).await;
        for (result, batch) in ANSWERS {
            let [result_rows, batch_rows] = [rows(&node, result).await, rows(&node, batch).await];
            assert!(!batch_rows.is_empty());
            assert_eq!(result_rows, batch_rows, "seed {seed}: {result}");
        }
        let tree = rows(&node, "SELECT * FROM tree ORDER BY cust, n").await;
        assert_eq!(tree, rows(&node, &format!("{TREE} ORDER BY cust, n")).await, "seed {seed}");
        let notes = sorted_values(&node, &["notes"]).await;
        assert_eq!(sorted_values(&node, &["picked", "notes.dead-letter"]).await, notes, "seed {seed}");
        let mut copied = sorted_values(&node, &["copied", "notes.dead-letter"]).await;
        if index == backups_before_kill {
            // A task with `at-least-once` repeats rows after the death of its node.
            copied.dedup();
        }
        assert_eq!(copied, notes, "seed {seed}");
        new.kill(1);
    }
}
