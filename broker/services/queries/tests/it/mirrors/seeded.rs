//! Readers at three nodes, while a mirror commits, aborts and is compacted. Each result must be that of one commit.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use levada_engine::TransactionOutcome;
use levada_harness::{Noise, pass, simulate};
use levada_history::Dice;
use levada_soak::{quick_or_full, soak};
use serde_json::Value;

use super::fake::FakeMirror;
use super::shop::{CASES, Case, HISTORY, OF_MEMBER, Rows, SUMS, Shop, TABLES, to_rows};
use crate::live::Page;
use crate::support::{Cluster, Node, rows_of};
use crate::tickets::{follow, lines_until_quiet, next_lines};

const TRANSACTIONS: usize = 16;
const MEMBER: Case = (OF_MEMBER, Shop::of_member);

struct World {
    seed: u64,
    /// The state at each commit that has begun.
    commits: RefCell<Vec<Shop>>,
    /// The index of the last one that has ended.
    committed: Cell<usize>,
    is_done: Cell<bool>,
    /// Each query with the commits at which it was seen.
    seen: RefCell<BTreeSet<(String, usize)>>,
}

#[test]
fn each_result_and_each_version_is_that_of_one_commit() {
    for seed in 0..quick_or_full(1, 2) * soak() {
        simulate(seed, Box::pin(run(seed)));
    }
}

async fn run(seed: u64) {
    let cluster = Cluster::start(3).await;
    let mirror = FakeMirror::start(&cluster, &TABLES).await;
    let mut dice = Dice::new(seed);
    let mut shop = Shop::default();
    mirror.commit(&shop.change(&mut dice, 0..8)).await;
    cluster.node(1).sql(&format!("{HISTORY}; CREATE MATERIALIZED VIEW sums AS {SUMS}")).await;
    let commits = RefCell::new(vec![shop]);
    let world = World { seed, commits, committed: Cell::new(0), is_done: Cell::new(false), seen: RefCell::default() };
    cluster.set_noise(Noise { jitter_ms: 12, faults_per_mille: 0 });
    let mut work = Vec::new();
    for case in CASES {
        work.push(world.ask(cluster.node(1 + dice.below(3) as u32), case).boxed_local());
        work.push(world.watch(cluster.node(1 + dice.below(3) as u32), case).boxed_local());
    }
    work.push(world.ask(cluster.node(2), ("SELECT a, b, c FROM sums", Shop::sums)).boxed_local());
    work.push(world.ask_as_member(cluster.node(2)).boxed_local());
    work.push(world.watch_as_member(cluster.node(3)).boxed_local());
    work.push(world.write(&cluster, &mirror, dice).boxed_local());
    join_all(work).await;
    let seen = world.seen.borrow().len();
    assert!(seen > 4 * TRANSACTIONS, "seed {seed}: the readers have seen only {seen} results");
}

impl World {
    async fn write(&self, cluster: &Cluster, mirror: &FakeMirror, mut dice: Dice) {
        for step in 0..TRANSACTIONS {
            let mut shop = self.commits.borrow().last().unwrap().clone();
            let ids = [dice.below(8), dice.below(8)];
            let changes = shop.change(&mut dice, ids.into_iter());
            if dice.falls(15) {
                mirror.write(&changes, TransactionOutcome::Abort).await;
                continue;
            }
            self.commits.borrow_mut().push(shop);
            mirror.commit(&changes).await;
            self.committed.set(self.committed.get() + 1);
            if step % 8 == 5 {
                cluster.pass_on_all_clocks(61_000).await;
                for topic in ["orders", "items"] {
                    cluster.node(cluster.leader(topic, 0).await).compact(topic).await;
                }
            }
        }
        self.is_done.set(true);
    }

    /// Each answer has all earlier commits.
    async fn ask(&self, node: Node, case: Case) {
        while !self.is_done.get() {
            let earliest = self.committed.get();
            self.find_commit("", case, &to_rows(&node.rows(case.0).await), earliest);
            self.until_next_commit(earliest).await;
        }
    }

    async fn ask_as_member(&self, node: Node) {
        while !self.is_done.get() {
            let earliest = self.committed.get();
            let lines = lines_until_quiet(follow(&node, OF_MEMBER, None).await).await;
            self.find_commit("", MEMBER, &to_rows(&rows_of(&lines)), earliest);
            self.until_next_commit(earliest).await;
        }
    }

    /// The readers rest while the clocks move and the topics are compacted.
    async fn until_next_commit(&self, known: usize) {
        while self.committed.get() == known && !self.is_done.get() {
            pass(Duration::from_millis(40)).await;
        }
    }

    /// The versions never go back, and the last commit comes without a sync.
    async fn watch(&self, node: Node, case: Case) {
        let mut page = Page::open(&node, &format!("LIVE {}", case.0)).await;
        let mut commit = 0;
        loop {
            let rows = to_rows(page.rows.iter().map(|(_, row)| row));
            commit = self.find_commit("LIVE", case, &rows, commit);
            tokio::select! {
                () = page.take_version() => {}
                () = self.until_last(case, &rows) => return,
            }
        }
    }

    async fn watch_as_member(&self, node: Node) {
        let mut lines = follow(&node, &format!("LIVE {OF_MEMBER}"), None).await;
        let mut rows = BTreeMap::<String, Value>::new();
        loop {
            let shown = to_rows(rows.values());
            let next = tokio::select! {
                next = next_lines(&mut lines) => next,
                () = self.until_last(MEMBER, &shown) => return,
            };
            for line in next {
                match line["type"].as_str().unwrap() {
                    "row" => drop(rows.insert(line["key"].to_string(), line["row"].clone())),
                    "delete" => drop(rows.remove(&line["key"].to_string())),
                    "caught_up" => _ = self.find_commit("LIVE", MEMBER, &to_rows(rows.values()), 0),
                    _ => (),
                }
            }
        }
    }

    /// Returns when these are the rows of the last commit. Fails if they stay other ones.
    async fn until_last(&self, (sql, result): Case, rows: &Rows) {
        while !self.is_done.get() {
            pass(Duration::from_secs(1)).await;
        }
        if result(self.commits.borrow().last().unwrap()) != *rows {
            pass(Duration::from_secs(5)).await;
            panic!("seed {}: {sql} has not got the last commit: {rows:?}", self.seed);
        }
    }

    /// The first commit from an index on that gives these rows.
    fn find_commit(&self, kind: &str, (sql, result): Case, rows: &Rows, earliest: usize) -> usize {
        let results: Vec<_> = self.commits.borrow()[earliest..].iter().map(result).collect();
        let Some(later) = results.iter().position(|result| result == rows) else {
            panic!("seed {}: {kind} {sql} gives {rows:?}, and the commits give {results:?}", self.seed);
        };
        self.seen.borrow_mut().insert((format!("{kind} {sql}"), earliest + later));
        earliest + later
    }
}
