//! Random queries over views with random conditions, while records, the clock, the views and the nodes change. After
//! each step, each viewer must have the result of its query run once: with new indexes, and with conditions that no
//! index can use. So must a consumer of each materialized view, which gets the queries of the newest viewers as texts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{Idempotence, ProduceRecord, ProduceRequest, TransactionOutcome};
use levada_harness::{me, name, p, pass, request, simulate};
use levada_history::Dice;
use levada_model::{Offset, TransactionalId};
use levada_soak::{quick_or_full, seeds};
use serde_json::{Value, json};

use super::{Page, now_ms};
use crate::persistent::{RELATION_QUERIES, consumed_rows};
use crate::support::{Cluster, Node, record_at};

/// The steps in which each kind of event has its turn.
const ROUND_STEPS: usize = 12;
const VIEWERS: usize = 8;
/// A memory limit so small that a few indexes fill it.
const SQL_MEMORY_BYTES: u64 = 4 << 20;

/// The tiles of a dashboard. Those with `ORDER BY` leave no ties. A term between `[` and `]` is hidden from the
/// oracle's indexes, and so is an order between `{` and `}`.
const TILES: [&str; 23] = [
    "SELECT s.id, t.m FROM s JOIN t ON s.g = t.g",
    "SELECT b.n, a.k FROM GENERATE_SERIES(0, 7) b (n) LEFT JOIN (SELECT n, COUNT(*) AS k FROM s GROUP BY n) a ON b.n = a.n",
    "SELECT COUNT(*) AS k, SUM(n) AS total FROM hits WHERE [ts >= NOW() - INTERVAL '6' SECOND]",
    "SELECT g, AVG(n) AS mean FROM hits WHERE [shop IN (0, 1) AND ts > NOW() - INTERVAL '30' SECOND] GROUP BY g",
    "SELECT COUNT(DISTINCT g) AS k FROM s",
    "SELECT c, SUM(m) AS total, MAX(ts) AS newest FROM items WHERE [shop IN (0, 1)] GROUP BY c",
    "SELECT n, COUNT(*) AS k FROM s GROUP BY n ORDER BY k DESC, n LIMIT 3",
    "SELECT n FROM s",
    "SELECT g, m FROM t ORDER BY {m}, g LIMIT 3 OFFSET 1",
    "SELECT g, SUM(m) OVER (ORDER BY g) AS running FROM t ORDER BY g",
    "SELECT g, m FROM items WHERE [g IN ('g1', 'g2')]",
    "SELECT g FROM items WHERE [shop IN (0, 1) AND m IN (1, 2, 3, 4)] ORDER BY {m}, g LIMIT 2",
    "SELECT COUNT(*) AS k FROM items WHERE [shop = 1 AND ts > NOW() - INTERVAL '8' SECOND]",
    "SELECT COUNT(*) FILTER (WHERE ts >= NOW() - INTERVAL '7' SECOND) AS k FROM hits WHERE [shop = 0]",
    "SELECT g, ts < NOW() AS is_due FROM items WHERE [shop = 1] ORDER BY g",
    "SELECT g FROM hits WHERE [shop = 1] GROUP BY g HAVING MAX(ts) > NOW() - INTERVAL '9' SECOND",
    "SELECT h.id, i.m FROM hits h LEFT JOIN items i ON h.g = i.g WHERE [h.shop = 1] ORDER BY {h.id} DESC LIMIT 5",
    "SELECT id, n FROM s WHERE n > 3 ORDER BY {id} DESC LIMIT 2",
    "SELECT id FROM hits WHERE [ts <= NOW()] ORDER BY {ts} DESC, id DESC LIMIT 2",
    "SELECT g FROM items WHERE [ts > NOW()] ORDER BY {ts}, g LIMIT 1",
    "SELECT i.g, k.name FROM items i JOIN kinds k ON i.c = k.c ORDER BY {i.m} DESC, i.g LIMIT 1",
    "SELECT i.g, k.name FROM items i LEFT JOIN kinds k ON i.c = k.c WHERE [i.shop = 0] ORDER BY i.g",
    "SELECT i.g, k.name FROM items i JOIN kinds k ON i.c = k.c WHERE [i.shop = 1] AND [i.ts <= NOW()]",
];

/// Conditions for the views `s` and `t`.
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
    /// The query of each materialized view.
    stored: BTreeMap<String, &'static str>,
    /// The number of viewers so far.
    opened: usize,
    written: i64,
    /// The queries that have had rows.
    seen: BTreeSet<&'static str>,
}

#[test]
fn each_viewer_has_the_result_of_its_query_run_once() {
    let mut seen = BTreeSet::<&str>::new();
    for seed in seeds(2) {
        seen.extend(simulate(seed, Box::pin(run(seed))));
    }
    assert!(seen.len() >= quick_or_full(6, 15), "too few queries have had rows: {seen:#?}");
}

async fn run(seed: u64) -> BTreeSet<&'static str> {
    let is_cluster = seed % 2 == 1;
    let mut world = World::start(seed, if is_cluster { 3 } else { 1 }).await;
    for step in 0..quick_or_full(1, 2) * ROUND_STEPS {
        match step % ROUND_STEPS {
            3 | 9 => world.replace_views().await,
            5 => world.truncate(step).await,
            6 => world.evict_indexes().await,
            7 if !is_cluster => world.node.compact("items").await,
            7 if step < ROUND_STEPS => world.fail_over().await,
            10 if !is_cluster => world.kill().await,
            11 => pass(Duration::from_secs(world.dice.below(10) as u64)).await,
            _ => {
                // The second write comes while the runs compute.
                world.write().await;
                world.write().await;
            }
        }
        world.replace_viewers().await;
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
            node: cluster
                .node(if nodes > 1 { cluster.other_than(&[leader]) } else { 1 })
                .with_sql_memory(SQL_MEMORY_BYTES),
            cluster,
            views: Default::default(),
            viewers: Vec::new(),
            stored: BTreeMap::new(),
            opened: 0,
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

    /// Rows move to other shops, and are deleted. Times are in the past and in the future, and half of them are whole
    /// seconds.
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
        let topic = name(if step >= ROUND_STEPS { "items" } else { "hits" });
        let state = self.node.processors.engine().topic(&topic).expect("it exists").state_full();
        let partition = state.partition(p(0)).expect("it exists");
        let start = Offset(partition.log_start().0.midpoint(partition.last_stable_offset().0));
        self.node.truncate_topic(&me(), &topic, vec![(p(0), start)]).await.expect("it is truncated");
    }

    /// The indexes of another table push the older ones out, and then end with that table.
    async fn evict_indexes(&self) {
        self.node.create_table("other", 1).await;
        let rows = (0..2_000).map(|key| record_at(&key.to_string(), r#"{"a":1}"#, 1));
        self.node.produce(&me(), &name("other"), request(rows.collect())).await.expect("it is written");
        for column in 0.. {
            let before = self.node.queries.stats().key_indexes;
            self.node.sql(&format!("SELECT * FROM other WHERE a = 0 ORDER BY c{column} LIMIT 1")).await;
            if self.node.queries.stats().key_indexes <= before {
                break;
            }
        }
        self.node.delete_topic(&me(), &name("other")).await.expect("it is deleted");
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

    /// The kill comes while the views write their versions.
    async fn kill(&mut self) {
        self.write().await;
        pass(Duration::from_millis(self.dice.below(3) as u64)).await;
        self.viewers.clear();
        self.cluster.power_cut(1);
        self.cluster.restart(1).await;
        self.node = self.cluster.node(1).with_sql_memory(SQL_MEMORY_BYTES);
    }

    async fn replace_viewers(&mut self) {
        if !self.viewers.is_empty() {
            self.viewers.remove(self.dice.below(VIEWERS));
        }
        while self.viewers.len() < VIEWERS {
            let query = if self.dice.falls(50) { *self.dice.pick(&TILES) } else { self.dice.pick(&RELATION_QUERIES).1 };
            let text = query.replace(['[', ']', '{', '}'], "");
            self.viewers.push((query, Page::open(&self.node, &format!("LIVE {text}")).await));
            let count = quick_or_full(3, VIEWERS);
            if VIEWERS - self.viewers.len() < count {
                self.opened += 1;
                let view = format!("v{}", self.opened % count);
                self.node.sql(&format!("CREATE OR REPLACE MATERIALIZED VIEW {view} AS {text}")).await;
                self.stored.insert(view, query);
            }
        }
    }

    /// Compares in the first half of a second, when the versions of that second have come. Some viewers take no lines,
    /// and so skip versions.
    async fn check(&mut self, step: usize) {
        let wait_ms = 3_250 - now_ms(&self.node) % 1_000;
        let mut active = Vec::new();
        for viewer in &mut self.viewers {
            if self.dice.falls(85) {
                active.push(viewer);
            }
        }
        let following = join_all(active.iter_mut().map(|(_, page)| page.follow(wait_ms as u64)));
        tokio::join!(following, pass(Duration::from_millis(wait_ms as u64)));
        let second_ms = now_ms(&self.node) / 1_000 * 1_000;
        let mut results = Vec::new();
        for (query, page) in active {
            let is_sorted = TILES.contains(query) && query.contains("ORDER BY");
            results.push(("a viewer", *query, page.rows.iter().map(|(_, row)| row.clone()).collect(), is_sorted));
        }
        let consumed = join_all(self.stored.keys().map(|view| consumed_rows(&self.node, view))).await;
        results.extend(self.stored.iter().zip(consumed).map(|((view, query), rows)| (&**view, *query, rows, false)));
        let oracle = self.node.with_sql_memory(1 << 30);
        let [stream, table] = &self.views;
        for (reader, query, rows, is_sorted) in results {
            let rest = query.strip_prefix("WITH").map_or_else(|| query.to_owned(), |rest| format!(",{rest}"));
            let sql = format!("WITH s AS ({stream}), t AS ({table}) {rest}").replace('[', "COALESCE(");
            let found = texts(&rows, is_sorted);
            let mut once = Vec::new();
            // A version was computed at the whole second, or after it. No time of a record lies between.
            for now_ms in [second_ms, second_ms + 1] {
                let sql = sql
                    .replace(']', ", FALSE)")
                    .replace('{', "COALESCE(")
                    .replace('}', ", NULL)")
                    .replace("NOW()", &format!("CAST({now_ms} AS TIMESTAMP)"));
                once = texts(&oracle.rows(&sql).await, is_sorted);
                if once == found {
                    break;
                }
            }
            assert_eq!(found, once, "seed {}, step {step}, {reader}: {sql}", self.seed);
            if !once.is_empty() {
                self.seen.insert(query);
            }
        }
    }
}

fn texts(rows: &[Value], is_sorted: bool) -> Vec<String> {
    let mut texts: Vec<_> = rows.iter().map(Value::to_string).collect();
    if !is_sorted {
        texts.sort_unstable();
    }
    texts
}
