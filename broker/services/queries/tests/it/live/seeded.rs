//! Random queries over views with random conditions, while records, the clock, the views and the nodes change. After each step, each
//! viewer must have the result of its query run once: with new indexes, and with conditions that no index can use.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{Idempotence, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_harness::{me, name, p, pass, request, simulate};
use levada_history::Dice;
use levada_model::{Offset, TransactionalId};
use levada_soak::soak;
use levada_sql::limits::SQL_INDEXED_COLUMNS_MAX;
use serde_json::{Value, json};

use super::{Page, now_ms};
use crate::persistent::RELATION_QUERIES;
use crate::support::{Cluster, Node, record_at};

const STEPS: usize = 24;
const VIEWERS: usize = 8;

/// The tiles of a dashboard. Those with `ORDER BY` leave no ties. A term between `[` and `]` is hidden from the oracle's indexes.
const TILES: [&str; 16] = [
    "SELECT s.id, t.m FROM s JOIN t ON s.g = t.g",
    "SELECT b.n, a.k FROM GENERATE_SERIES(0, 7) b (n) LEFT JOIN (SELECT n, COUNT(*) AS k FROM s GROUP BY n) a ON b.n = a.n",
    "SELECT COUNT(*) AS k, SUM(n) AS total FROM hits WHERE [ts >= NOW() - INTERVAL '6' SECOND]",
    "SELECT g, AVG(n) AS mean FROM hits WHERE [shop IN (0, 1) AND ts > NOW() - INTERVAL '30' SECOND] GROUP BY g",
    "SELECT COUNT(DISTINCT g) AS k FROM s",
    "SELECT n, COUNT(*) AS k FROM s GROUP BY n ORDER BY k DESC, n LIMIT 3",
    "SELECT n FROM s",
    "SELECT g, m FROM t ORDER BY m, g LIMIT 3 OFFSET 1",
    "SELECT g, SUM(m) OVER (ORDER BY g) AS running FROM t ORDER BY g",
    "SELECT g, m FROM items WHERE [g IN ('g1', 'g2')]",
    "SELECT COUNT(*) FILTER (WHERE ts >= NOW() - INTERVAL '7' SECOND) AS k FROM hits WHERE [shop = 0]",
    "SELECT g, ts < NOW() AS is_due FROM items WHERE [shop = 1] ORDER BY g",
    "SELECT g FROM hits WHERE [shop = 1] GROUP BY g HAVING MAX(ts) > NOW() - INTERVAL '9' SECOND",
    "SELECT h.id, i.m FROM hits h LEFT JOIN items i ON h.g = i.g WHERE [h.shop = 1] ORDER BY h.id DESC LIMIT 5",
    "SELECT i.g, k.name FROM items i LEFT JOIN kinds k ON i.c = k.c WHERE [i.shop = 0] ORDER BY i.g",
    "SELECT i.g, k.name FROM items i JOIN kinds k ON i.c = k.c WHERE [i.shop = 1] AND [i.ts <= NOW()]",
];

/// For the views `s` and `t`.
const CONDITIONS: [&str; 8] = [
    "shop = 0",
    "shop IN (1, 2)",
    "shop != 1",
    "shop = 1 AND ts > NOW() - INTERVAL '20' SECOND",
    "shop = 0 AND ts < NOW() - INTERVAL '5' SECOND",
    "ts BETWEEN NOW() - INTERVAL '15' SECOND AND NOW()",
    "shop = 2 AND ts >= DATE_TRUNC('minute', NOW())",
    "shop = 1 AND ts + INTERVAL '12' SECOND > NOW()",
];

struct World {
    seed: u64,
    dice: Dice,
    cluster: Cluster,
    /// The node of all viewers.
    node: Node,
    /// The queries of the views `s` and `t`.
    views: [String; 2],
    viewers: Vec<(&'static str, Page)>,
    written: i64,
    /// The queries that have had rows.
    seen: BTreeSet<&'static str>,
}

#[test]
fn each_viewer_has_the_result_of_its_query_run_once() {
    let mut seen = BTreeSet::<&str>::new();
    for seed in 0..2 * soak() {
        seen.extend(simulate(seed, Box::pin(run(seed))));
    }
    assert!(seen.len() >= 15, "too few queries have had rows: {seen:#?}");
}

async fn run(seed: u64) -> BTreeSet<&'static str> {
    let is_cluster = seed % 2 == 1;
    let mut world = World::start(seed, if is_cluster { 3 } else { 1 }).await;
    for step in 0..STEPS {
        match step % 12 {
            3 | 9 => world.replace_views().await,
            5 => world.truncate(step).await,
            6 => world.evict_indexes().await,
            7 if !is_cluster => world.node.compact("items").await,
            7 if step < 12 => world.fail_over().await,
            11 => pass(Duration::from_secs(world.dice.below(10) as u64)).await,
            _ => {
                // The second write comes while the runs compute.
                world.write().await;
                world.write().await;
            }
        }
        world.replace_viewer().await;
        world.check(step).await;
    }
    world.seen
}

impl World {
    async fn start(seed: u64, nodes: u32) -> Self {
        let cluster = Cluster::start(nodes).await;
        let first = cluster.node(1);
        first.create_stream("hits", 2).await;
        first.create_table("items", 2).await;
        first.create_table("kinds", 1).await;
        first.sql("CREATE STREAM hits (id INT, shop INT, g STRING, n INT, ts TIMESTAMP)").await;
        first
            .sql("CREATE TABLE items (g STRING PRIMARY KEY, shop INT, c STRING, m INT, ts TIMESTAMP, more JSON)")
            .await;
        first.sql("CREATE TABLE kinds (c STRING PRIMARY KEY, name STRING)").await;
        cluster.in_sync().await;
        let leader = cluster.leader("items", 0).await;
        let mut world = Self {
            seed,
            dice: Dice::new(seed),
            node: cluster.node(if nodes > 1 { cluster.other_than(&[leader]) } else { 1 }),
            cluster,
            views: Default::default(),
            viewers: Vec::new(),
            written: 0,
            seen: BTreeSet::new(),
        };
        world.replace_views().await;
        world
    }

    async fn replace_views(&mut self) {
        let selects = ["SELECT id, g, n FROM hits", "SELECT g, c, m FROM items"];
        self.views = selects.map(|select| format!("{select} WHERE [{}]", self.dice.pick(&CONDITIONS)));
        for (view, select) in ["s", "t"].iter().zip(&self.views) {
            self.node.sql(&format!("CREATE OR REPLACE VIEW {view} AS {}", select.replace(['[', ']'], ""))).await;
        }
    }

    async fn write(&mut self) {
        let topic = *self.dice.pick(&["hits", "hits", "items", "items", "kinds"]);
        let count = *self.dice.pick(&[1, 1, 2, 8]);
        let records = request((0..count).map(|_| self.record(topic)).collect());
        if !self.dice.falls(25) {
            self.node.produce(&me(), &name(topic), records).await.expect("it is written");
            return;
        }
        let id = TransactionalId::new("x").unwrap();
        let producer = self.node.init_transactional_producer(&me(), &id, 60_000).await.unwrap();
        let transaction = self.node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
        let once = Idempotence::Transaction { transaction, sequence: None };
        self.node.produce(&me(), &name(topic), ProduceRequest { once, ..records }).await.unwrap();
        let outcome = *self.dice.pick(&[TransactionOutcome::Commit, TransactionOutcome::Abort]);
        self.node.end_transaction(&me(), transaction, outcome).await.unwrap();
        // The markers are written after the answer.
        pass(Duration::from_millis(200)).await;
    }

    /// Rows move to other shops, and are deleted. Times are in the past and in the future, and half of them are whole seconds.
    fn record(&mut self, topic: &str) -> ProduceRecord {
        self.written += 1;
        let Self { dice, written: id, .. } = self;
        let ts = now_ms(&self.node) / 1_000 * 1_000 + (dice.below(40) as i64 - 20) * 500;
        let group = format!("g{}", dice.below(8));
        let kind = *dice.pick(&["x", "y", "z"]);
        let n = if dice.falls(10) { None } else { Some(dice.below(8)) };
        let shop = dice.below(3);
        let (key, value) = match topic {
            "hits" => (id.to_string(), json!({"id": id, "shop": shop, "g": group, "n": n, "ts": ts})),
            "items" => (group, json!({"shop": shop, "c": kind, "m": dice.below(8), "ts": ts})),
            _ => (kind.to_owned(), json!({"name": id.to_string()})),
        };
        let value = if topic != "hits" && dice.falls(20) { String::new() } else { value.to_string() };
        record_at(&key, &value, *id * 100)
    }

    async fn truncate(&mut self, step: usize) {
        let topic = name(if step >= 12 { "items" } else { "hits" });
        let state = self.node.processors.engine().topic(&topic).expect("it exists").state_full();
        let partition = state.partition(p(0)).expect("it exists");
        let start = Offset(partition.log_start().0.midpoint(partition.last_stable_offset().0));
        self.node.truncate_topic(&me(), &topic, vec![(p(0), start)]).await.expect("it is truncated");
    }

    async fn evict_indexes(&self) {
        for column in 0..SQL_INDEXED_COLUMNS_MAX {
            self.node.sql(&format!("SELECT g FROM items WHERE more->field{column} = 1")).await;
        }
    }

    async fn fail_over(&mut self) {
        let mut leader = self.cluster.leader("items", 0).await;
        if self.cluster.id(leader) == self.node.node_id() {
            leader = self.cluster.other_than(&[leader]);
        }
        self.write().await;
        self.cluster.kill(leader);
        pass(Duration::from_secs(20)).await;
        self.write().await;
        self.cluster.restart(leader).await;
        self.cluster.in_sync().await;
    }

    async fn replace_viewer(&mut self) {
        if !self.viewers.is_empty() {
            self.viewers.remove(self.dice.below(VIEWERS));
        }
        while self.viewers.len() < VIEWERS {
            let query = if self.dice.falls(50) { *self.dice.pick(&TILES) } else { self.dice.pick(&RELATION_QUERIES).1 };
            let page = Page::open(&self.node, &format!("LIVE {}", query.replace(['[', ']'], ""))).await;
            self.viewers.push((query, page));
        }
    }

    /// Compares late in a second, when the versions of that second have come. Some viewers take no lines, and so skip versions.
    async fn check(&mut self, step: usize) {
        let wait_ms = 2_900 - now_ms(&self.node) % 1_000;
        let mut active: Vec<_> = self.viewers.iter_mut().filter(|_| self.dice.falls(85)).collect();
        join_all(active.iter_mut().map(|(_, page)| page.follow(wait_ms as u64))).await;
        let now = format!("CAST({} AS TIMESTAMP)", now_ms(&self.node) / 1_000 * 1_000);
        let oracle = self.node.with_sql_memory(1 << 30);
        let [stream, table] = &self.views;
        for (query, page) in active {
            let rest = query.strip_prefix("WITH").map_or_else(|| (*query).to_owned(), |rest| format!(",{rest}"));
            let sql = format!("WITH s AS ({stream}), t AS ({table}) {rest}");
            let once =
                oracle.rows(&sql.replace('[', "COALESCE(").replace(']', ", FALSE)").replace("NOW()", &now)).await;
            let mut once: Vec<_> = once.iter().map(Value::to_string).collect();
            let mut live: Vec<_> = page.rows.iter().map(|(_, row)| row.to_string()).collect();
            if !(TILES.contains(query) && query.contains("ORDER BY")) {
                once.sort_unstable();
                live.sort_unstable();
            }
            assert_eq!(live, once, "seed {}, step {step}: {sql}", self.seed);
            if !once.is_empty() {
                self.seen.insert(*query);
            }
        }
    }
}
