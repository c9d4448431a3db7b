//! Queries of each kind of state, random records for them, and the rows that they must give.
//!
//! The model reads the sources, so a request may fail, and a fault may take records back.

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::ProduceRecord;
use levada_harness::{Wait, me, name, request};
use levada_history::Dice;
use levada_processors::StateQuery;
use serde_json::{Value, json};

use crate::persistent::{Written, at_rest, called, current, info, results, stored};
use crate::support::{Node, record_at};

/// The queries with state. Each has one task.
pub(super) const QUERIES: [&str; 4] = ["reach", "recent", "paid", "teams"];
const STATEMENTS: &str = "
    CREATE STREAM visits (page STRING, visitor STRING) WITH (PARTITIONS=1);
    CREATE STREAM orders (item INT, id INT, pad STRING) WITH (PARTITIONS=1);
    CREATE STREAM payments (item INT, id INT, pad STRING) WITH (PARTITIONS=1);
    CREATE TABLE players (id INT PRIMARY KEY, team STRING, name STRING) WITH (PARTITIONS=1);
    CREATE TABLE reach AS SELECT page, COUNT(*) AS n, COUNT(DISTINCT visitor) AS visitors FROM visits GROUP BY page;
    CREATE TABLE recent AS SELECT page, WINDOWSTART AS start, COUNT(DISTINCT visitor) AS visitors FROM visits
        WINDOW HOPPING (SIZE 4 SECONDS, ADVANCE BY 2 SECONDS, GRACE PERIOD 3 SECONDS) GROUP BY page EMIT FINAL;
    CREATE STREAM paid AS SELECT o.id AS a, p.id AS b, LEN(CONCAT(o.pad, p.pad)) AS bytes
        FROM orders o JOIN payments p WITHIN 2 SECONDS GRACE PERIOD 3 SECONDS ON o.item = p.item;
    CREATE TABLE teams AS SELECT team, COUNT(*) AS n, MAX(name) AS best FROM players GROUP BY team";
const ADVANCE_MS: i64 = 2_000;
const SIZE_MS: i64 = 4_000;
const GRACE_MS: i64 = 3_000;
const WITHIN_MS: i64 = 2_000;
/// The stream time that one wave of records adds.
const WAVE_MS: i64 = 1_000;
/// Few values of this size make a group so large that it has entries.
const VALUE_BYTES: usize = 500;

pub(super) struct Workload {
    dice: Dice,
    time: i64,
    last_id: usize,
}

impl Workload {
    pub(super) async fn start(node: &Node, dice: Dice) -> Self {
        node.sql(STATEMENTS).await;
        Self { dice, time: SIZE_MS, last_id: 0 }
    }

    /// Tries once to store the next records of each source.
    pub(super) async fn write_wave(&mut self, node: &Node) {
        self.time += WAVE_MS;
        let visits = (0..40).map(|_| self.visit()).collect();
        let orders = (0..10).map(|_| self.order()).collect();
        let payments = (0..10).map(|_| self.order()).collect();
        let players = (0..20).map(|_| self.player()).collect();
        for (topic, records) in [("visits", visits), ("orders", orders), ("payments", payments), ("players", players)] {
            drop(node.produce(&me(), &name(topic), request(records)).await);
        }
    }

    /// Half of the visits are of one page.
    fn visit(&mut self) -> ProduceRecord {
        let page = if self.dice.falls(50) { 0 } else { self.dice.below(100) };
        let visit = json!({ "page": format!("p{page}"), "visitor": long_value(self.dice.below(200)) });
        record_at("", &visit.to_string(), self.time)
    }

    fn order(&mut self) -> ProduceRecord {
        self.last_id += 1;
        let order = json!({ "item": self.dice.below(30), "id": self.last_id, "pad": long_value(0) });
        record_at("", &order.to_string(), self.time)
    }

    /// Players change their names and teams, and leave.
    fn player(&mut self) -> ProduceRecord {
        let id = self.dice.below(80).to_string();
        if self.dice.falls(20) {
            return record_at(&id, "", self.time);
        }
        let player = json!({ "team": self.dice.pick(&["red", "blue"]), "name": long_value(self.dice.below(1_000)) });
        record_at(&id, &player.to_string(), self.time)
    }
}

/// Waits until the queries have caught up, and compares their rows and their state with the model.
pub(super) async fn check(node: &Node) {
    let visits = stored(node, "visits").await;
    let reach = rows_of_reach(&visits);
    assert_eq!(rows(node, "reach", reach.len()).await, reach);
    let last_rows = reach.into_iter().map(|row| (text(&row, "page"), row)).collect();
    assert_eq!(state(node, "reach").await, last_rows);

    let recent = rows_of_recent(&visits);
    assert_eq!(sorted(rows(node, "recent", recent.len()).await), sorted(recent));

    let paid = rows_of_paid(&stored(node, "orders").await, &stored(node, "payments").await);
    assert_eq!(sorted(rows(node, "paid", paid.len()).await), sorted(paid));

    let teams = rows_of_teams(&stored(node, "players").await);
    assert_eq!(current(&results(node, "teams").await), teams);
}

/// All rows of a query. The wait for their number is needed after an unclean election, which takes reported positions
/// back.
async fn rows(node: &Node, query: &str, count: usize) -> Vec<Value> {
    let wait = Wait::simulated();
    while results(node, query).await.len() < count {
        wait.pause(&format!("{query} has {count} rows: {:?}", info(node, query).await)).await;
    }
    at_rest(node, query).await;
    stored(node, query).await.into_iter().filter_map(|record| record.value).collect()
}

async fn state(node: &Node, query: &str) -> BTreeMap<String, Value> {
    let all = StateQuery { limit: 1_000, ..StateQuery::default() };
    let (entries, _) = node.processors.processor_state(&me(), &called(query), all).await.expect("an answer");
    let entries = entries.into_iter().map(|entry| (entry.key.to_string(), entry.value.expect("a value")));
    entries.map(|(key, value)| (key, serde_json::from_slice(&value).expect("JSON"))).collect()
}

fn rows_of_reach(visits: &[Written]) -> Vec<Value> {
    let mut pages = BTreeMap::<String, (usize, BTreeSet<String>)>::new();
    let rows = visits.iter().map(value).map(|visit| {
        let (count, visitors) = pages.entry(text(visit, "page")).or_default();
        *count += 1;
        visitors.insert(text(visit, "visitor"));
        json!({ "page": visit["page"], "n": count, "visitors": visitors.len() })
    });
    rows.collect()
}

fn rows_of_recent(visits: &[Written]) -> Vec<Value> {
    let mut windows = BTreeMap::<(i64, String), BTreeSet<String>>::new();
    for visit in visits {
        let latest = visit.time / ADVANCE_MS * ADVANCE_MS;
        for start in [latest - ADVANCE_MS, latest] {
            windows.entry((start, text(value(visit), "page"))).or_default().insert(text(value(visit), "visitor"));
        }
    }
    let stream_time = visits.iter().map(|visit| visit.time).max().unwrap_or(0);
    let closed = windows.into_iter().filter(|((start, _), _)| start + SIZE_MS + GRACE_MS <= stream_time);
    closed
        .map(|((start, page), visitors)| json!({ "page": page, "start": start, "visitors": visitors.len() }))
        .collect()
}

fn rows_of_paid(orders: &[Written], payments: &[Written]) -> Vec<Value> {
    let mut rows = Vec::new();
    for order in orders {
        let near = payments.iter().filter(|payment| (payment.time - order.time).abs() <= WITHIN_MS);
        for payment in near.map(value).filter(|payment| payment["item"] == value(order)["item"]) {
            rows.push(json!({ "a": value(order)["id"], "b": payment["id"], "bytes": 2 * VALUE_BYTES }));
        }
    }
    rows
}

fn rows_of_teams(players: &[Written]) -> BTreeMap<String, Value> {
    let mut teams = BTreeMap::<String, Vec<String>>::new();
    for player in current(players).values() {
        teams.entry(text(player, "team")).or_default().push(text(player, "name"));
    }
    let rows = teams.into_iter().map(|(team, names)| {
        let row = json!({ "team": team, "n": names.len(), "best": names.iter().max() });
        (team, row)
    });
    rows.collect()
}

fn long_value(number: usize) -> String {
    format!("{number:0>4}{}", "x".repeat(VALUE_BYTES - 4))
}

fn value(record: &Written) -> &Value {
    record.value.as_ref().expect("it is no tombstone")
}

fn text(row: &Value, column: &str) -> String {
    row[column].as_str().expect("a string").to_owned()
}

fn sorted(mut rows: Vec<Value>) -> Vec<Value> {
    rows.sort_by_cached_key(Value::to_string);
    rows
}
