//! Cards move between two teams all the time, and have a marker only while they belong to the other team. The bearer's
//! node has no replica of any topic, so several writes land between any two of its steps.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::NamedQuery;
use levada_engine::{Idempotence, ProduceRequest, TransactionOutcome};
use levada_harness::{Calls, Effect, begin_with, me, name, offsets, pass, record, request, simulate};
use levada_model::TicketQuery;
use levada_queries::BearerLines;
use levada_soak::quick_or_full;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{lines_until_quiet, next_lines, query_of, run_as};
use crate::support::{Cluster, Node, rows_of};

const MARKER: &str = "MARKER";
/// A card whose row and note are rewritten all the time, but that never moves.
const BUSY_CARD: u32 = 0;
/// The cards from 1 up to here leave and come back.
const LAST_RETURNING_CARD: u32 = 3;
/// The later cards up to here leave for ever, because the stream of activity keeps its markers.
const LAST_CARD: u32 = 60;

const QUERIES: [&str; 8] = [
    // It comes first, while there are still cards that can leave for ever.
    "a.card, a.body FROM activity a JOIN cards c ON c.id = a.card WHERE c.team = ?",
    "n.card, n.body FROM notes n JOIN cards c ON c.id = n.card WHERE c.team = ?",
    // With a condition of their own, the notes are read before the cards.
    "n.card, n.body FROM notes n JOIN cards c ON c.id = n.card WHERE c.team = ? AND n.kind = 1",
    "card, body FROM notes WHERE card IN (SELECT id FROM cards WHERE team = ?)",
    "card, body FROM notes WHERE kind = ? OR card IN (SELECT id FROM cards WHERE team = ?)",
    "card, body FROM notes n WHERE EXISTS (SELECT 1 FROM cards c WHERE c.id = n.card AND c.team = ?)",
    "n.card, n.body FROM cards c LEFT JOIN notes n ON n.card = c.id WHERE c.team = ? AND c.id < 4 \
     ORDER BY c.id LIMIT 3",
    "n.card, MIN(n.body) AS body FROM cards c JOIN notes n ON n.card = c.id WHERE c.team = ? GROUP BY n.card",
];

const PEOPLE: u32 = 8;
/// A team whose cards never move, and always have a person.
const ASSIGNING_TEAM: u32 = 9;
const ASSIGNED_CARDS: [u32; 2] = [101, 102];

/// Each with its number of rows.
const ASSIGNMENT_QUERIES: [(&str, usize); 4] = [
    ("c.id, p.name FROM cards c JOIN people p ON p.id = c.who WHERE c.team = ?", 2),
    ("c.id, p.name FROM cards c JOIN people p ON p.id = c.who WHERE c.team = ? AND p.team = ?", 2),
    ("c.id, p.name FROM cards c LEFT JOIN people p ON p.id = c.who WHERE c.team = ?", 2),
    ("c.id FROM cards c WHERE c.team = ? AND NOT EXISTS (SELECT 1 FROM people p WHERE p.id = c.who)", 0),
];

/// What happens to a person who has lost the cards.
#[derive(Clone, Copy, PartialEq)]
enum FormerPerson {
    Unchanged,
    /// The person leaves the team, and gets a marker.
    Marked,
    Deleted,
}

/// Writes each topic at its leader, so that a write takes no time.
struct Writer {
    leaders: BTreeMap<&'static str, Node>,
    has_identical_notes: bool,
}

impl Writer {
    /// Creates the topics and their writer. Also returns the node of the bearer.
    async fn start(cluster: &Cluster, has_identical_notes: bool) -> (Self, Node) {
        let mut leaders = BTreeMap::new();
        let mut ids = Vec::new();
        for (topic, declaration) in [
            ("cards", "TABLE cards (id INT PRIMARY KEY, team INT, who INT)"),
            ("notes", "TABLE notes (id INT PRIMARY KEY, card INT, kind INT, body STRING)"),
            ("people", "TABLE people (id INT PRIMARY KEY, name STRING, team INT)"),
            ("activity", "STREAM activity (card INT, body STRING)"),
        ] {
            cluster.node(1).sql(&format!("CREATE {declaration} WITH (PARTITIONS=1, REPLICAS=1)")).await;
            let leader = cluster.leader(topic, 0).await;
            leaders.insert(topic, cluster.node(leader));
            ids.push(leader);
        }
        let writer = Self { leaders, has_identical_notes };
        for card in 0..=LAST_CARD {
            writer.set_team(card, 7).await;
        }
        for card in 0..=LAST_RETURNING_CARD {
            writer.set_note(card, "own", 0).await;
        }
        writer.write("activity", BUSY_CARD, json!({ "card": BUSY_CARD, "body": "own" })).await;
        (writer, cluster.node(cluster.other_than(&ids)))
    }

    /// Moves cards between teams, and never returns.
    async fn move_cards(&self) {
        for round in 0..u32::MAX {
            let card = 1 + round % LAST_RETURNING_CARD;
            self.set_team(card, 8).await;
            self.set_note(card, MARKER, round).await;
            // So that the bearer meets the moves in each of its steps.
            pass(Duration::from_millis(u64::from(round % 7))).await;
            self.set_note(card, "own", round).await;
            self.set_team(card, 7).await;
            self.set_team(BUSY_CARD, 7).await;
            self.set_note(BUSY_CARD, "own", round).await;
            let leaving = LAST_RETURNING_CARD + 1 + round;
            if leaving <= LAST_CARD {
                self.set_team(leaving, 8).await;
                self.write("activity", leaving, json!({ "card": leaving, "body": MARKER })).await;
            }
            pass(Duration::from_millis(u64::from(1 + round % 5))).await;
        }
    }

    /// Gives the cards to the person of this round.
    async fn assign(&self, round: u32, former: FormerPerson) {
        let person = round % PEOPLE;
        let rewritten = if former == FormerPerson::Unchanged { 0..PEOPLE } else { person..person + 1 };
        for person in rewritten {
            self.write("people", person, json!({ "name": "own", "team": ASSIGNING_TEAM })).await;
        }
        for card in ASSIGNED_CARDS {
            self.write("cards", card, json!({ "team": ASSIGNING_TEAM, "who": person })).await;
        }
        let previous = (round + PEOPLE - 1) % PEOPLE;
        match former {
            FormerPerson::Unchanged => (),
            FormerPerson::Marked => self.write("people", previous, json!({ "name": MARKER })).await,
            FormerPerson::Deleted => {
                self.leaders["people"].sql(&format!("DELETE FROM people WHERE id = {previous}")).await;
            }
        }
    }

    async fn set_team(&self, card: u32, team: u32) {
        self.write("cards", card, json!({ "team": team })).await;
    }

    async fn set_note(&self, card: u32, text: &str, round: u32) {
        let body = if self.has_identical_notes { text.to_owned() } else { format!("{text} {round}") };
        self.write("notes", card, json!({ "card": card, "kind": 1, "body": body })).await;
    }

    async fn write(&self, topic: &str, key: u32, value: Value) {
        let leader = &self.leaders[topic];
        leader.write(topic, &[(&key.to_string(), &value.to_string(), leader.processors.engine().now().0)]).await;
    }
}

async fn open(node: &Node, sql: &str, team: u32) -> BearerLines {
    let query = TicketQuery { params: vec![Some(team.to_string()); sql.matches('?').count()], ..query_of(sql) };
    run_as(node, "ana", query, NamedQuery::default()).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"))
}

#[track_caller]
fn assert_own_rows(sql: &str, rows: &[Value]) {
    assert!(!json!(rows).to_string().contains(MARKER), "{sql} shows another team's row: {rows:?}");
    assert!(rows.iter().all(|row| row["body"].is_string()), "{sql} shows a card without its note: {rows:?}");
    let of_busy_card = rows.iter().filter(|row| row["card"] == BUSY_CARD);
    assert_eq!(of_busy_card.count(), 1, "{sql}: {rows:?}");
}

async fn check_one_time_results(node: &Node, select: &str) {
    let sql = format!("SELECT {select}");
    for _ in 0..quick_or_full(3, 30) {
        let lines = lines_until_quiet(open(node, &sql, 7).await).await;
        assert_eq!(lines.last().expect("a line")["type"], "end", "{sql}");
        assert_own_rows(&sql, &rows_of(&lines));
    }
}

/// Gives `check` the rows of each version, and whether it has a warning. Each `sync` also shows that the run does not
/// starve.
async fn watch_versions(node: &Node, sql: &str, team: u32, check: impl Fn(&[Value], bool)) {
    let mut lines = open(node, sql, team).await;
    let mut rows = BTreeMap::new();
    for _ in 0..quick_or_full(2, 20) {
        lines.sync();
        while !lines.query_lines().is_synced() {
            for line in next_lines(&mut lines).await {
                let key = line["key"].to_string();
                match line["type"].as_str() {
                    Some("row") => drop(rows.insert(key, line["row"].clone())),
                    Some("delete") => drop(rows.remove(&key)),
                    Some("caught_up") => {
                        check(&rows.values().cloned().collect::<Vec<_>>(), line["warnings"] != json!([]))
                    }
                    Some("progress") => assert_eq!(line["age_ms"], 0, "{sql} starves"),
                    _ => (),
                }
            }
        }
    }
}

async fn check_versions(node: &Node, select: &str) {
    let sql = format!("LIVE SELECT {select}");
    watch_versions(node, &sql, 7, |rows, _| assert_own_rows(&sql, rows)).await;
}

async fn check_assignments(node: &Node, select: &str, count: usize, former: FormerPerson) {
    let check = |rows: &[Value], has_warning: bool| {
        assert!(!json!(rows).to_string().contains(MARKER), "{select} shows a former person: {rows:?}");
        let is_complete = rows.len() == count && rows.iter().all(|row| row["name"] == "own");
        assert!(is_complete || has_warning, "{select} is wrong without a warning: {rows:?}");
        assert!(!has_warning || former != FormerPerson::Unchanged, "{select} warns: {rows:?}");
    };
    for _ in 0..quick_or_full(3, 30) {
        let lines = lines_until_quiet(open(node, &format!("SELECT {select}"), ASSIGNING_TEAM).await).await;
        assert_eq!(lines.last().expect("a line")["type"], "end", "{select}");
        check(&rows_of(&lines), lines.iter().any(|line| line["type"] == "warning"));
    }
    watch_versions(node, &format!("LIVE SELECT {select}"), ASSIGNING_TEAM, check).await;
}

/// Runs each query on the notes once and live. Either all have the card 1, or none.
async fn check_first_card(node: &Node, is_own: bool, must_warn: bool) {
    for select in &QUERIES[1..] {
        let check = |rows: &[Value], has_warning: bool| {
            assert_own_rows(select, rows);
            assert_eq!((rows.iter().any(|row| row["card"] == 1), has_warning), (is_own, must_warn), "{select}");
        };
        let mut lines = open(node, &format!("SELECT {select}"), 7).await;
        let mut all = Vec::<Value>::new();
        while all.last().is_none_or(|line| line["type"] != "end") {
            all.extend(next_lines(&mut lines).await);
        }
        check(&rows_of(&all), all.iter().any(|line| line["type"] == "warning"));
        let (rows, has_warning) = next_version(&mut open(node, &format!("LIVE SELECT {select}"), 7).await).await;
        check(&rows, has_warning);
    }
}

/// The new rows of the next version, and whether it has a warning.
async fn next_version(lines: &mut BearerLines) -> (Vec<Value>, bool) {
    let mut all = Vec::new();
    loop {
        all.extend(next_lines(lines).await);
        if let Some(version) = all.iter().find(|line| line["type"] == "caught_up") {
            return (rows_of(&all), version["warnings"] != json!([]));
        }
    }
}

fn while_cards_are_reassigned(former: FormerPerson) {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        let (writer, node) = Writer::start(&cluster, true).await;
        writer.assign(0, former).await;
        let writes = async {
            for round in 1..u32::MAX {
                writer.assign(round, former).await;
                pass(Duration::from_millis(u64::from(1 + round % 5))).await;
            }
        };
        let checks = async {
            for (select, count) in ASSIGNMENT_QUERIES {
                check_assignments(&node, select, count, former).await;
            }
        };
        tokio::select! {
            biased;
            () = writes => unreachable!("it never returns"),
            () = checks => (),
        }
    });
}

/// In the quick form, each query meets either identical or distinct notes.
fn while_cards_move(check: impl AsyncFn(&Node, &str)) {
    let turns = quick_or_full(2, 1);
    for (turn, has_identical_notes) in [false, true].into_iter().enumerate() {
        simulate(1, async {
            let cluster = Cluster::start(5).await;
            let (writer, node) = Writer::start(&cluster, has_identical_notes).await;
            let checks = async {
                for select in QUERIES.into_iter().skip(turn % turns).step_by(turns) {
                    check(&node, select).await;
                }
            };
            tokio::select! {
                biased;
                () = writer.move_cards() => unreachable!("it never returns"),
                () = checks => (),
            }
        });
    }
}

#[test]
fn a_one_time_query_shows_no_marker_and_loses_no_row_that_stays() {
    while_cards_move(check_one_time_results);
}

#[test]
fn no_version_shows_a_marker_or_loses_a_row_that_stays() {
    while_cards_move(check_versions);
}

#[test]
fn a_reassigned_card_keeps_its_person_without_a_warning() {
    while_cards_are_reassigned(FormerPerson::Unchanged);
}

#[test]
fn a_reassigned_card_shows_no_later_change_of_its_former_person() {
    while_cards_are_reassigned(FormerPerson::Marked);
}

#[test]
fn a_card_whose_former_person_is_deleted_is_right_or_warns() {
    while_cards_are_reassigned(FormerPerson::Deleted);
}

#[test]
fn a_transaction_that_moves_a_card_shows_no_marker_while_it_is_committed_only_in_the_notes() {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        let (writer, node) = Writer::start(&cluster, true).await;
        let cards = cluster.leader("cards", 0).await;
        let others = [cards, cluster.leader("notes", 0).await, node.processors.engine().node().0];
        assert_ne!(others[0], others[1]);
        let mut ids = (0..).map(|number| format!("move-{number}"));
        let (id, coordinator) = loop {
            let id = ids.next().expect("they have no end");
            let coordinator = node.transaction_coordinator(&id).await.expect("a coordinator").0;
            if !others.contains(&coordinator) {
                break (id, coordinator);
            }
        };
        let transaction = begin_with(&node, "cards", &id, vec![record("1", r#"{"team":8}"#)]).await;
        let note = record("1", &json!({ "card": 1, "kind": 1, "body": MARKER }).to_string());
        let once = Idempotence::Transaction { transaction, sequence: None };
        let note = ProduceRequest { once, ..request(vec![note]) };
        offsets(&node.produce(&me(), &name("notes"), note).await.expect("the request is taken"));
        check_first_card(&node, true, false).await;

        let markers = cluster.block(Calls::all().from(coordinator).to(cards).named("partitions"), Effect::Hold);
        let who = me();
        let commit = node.end_transaction(&who, transaction, TransactionOutcome::Commit);
        assert!(timeout(Duration::from_secs(1), commit).await.is_err(), "the cards have their marker");
        let stored = writer.leaders["notes"].rows("SELECT body FROM notes WHERE id = 1").await;
        assert_eq!(stored, [json!({ "body": MARKER })]);
        check_first_card(&node, false, true).await;

        cluster.lift(markers);
        pass(Duration::from_secs(10)).await;
        check_first_card(&node, false, false).await;
    });
}

#[test]
fn a_move_behind_an_open_transaction_shows_no_marker_and_its_warning_ends_with_that_transaction() {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        let (writer, node) = Writer::start(&cluster, true).await;
        let transaction = begin_with(&node, "cards", "other", vec![record("99", r#"{"team":8}"#)]).await;
        writer.set_team(1, 8).await;
        writer.set_note(1, MARKER, 0).await;
        check_first_card(&node, false, true).await;

        let mut lines = open(&node, &format!("LIVE SELECT {}", QUERIES[1]), 7).await;
        assert!(next_version(&mut lines).await.1);
        node.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.expect("it ends");
        let next = timeout(Duration::from_secs(5), next_version(&mut lines)).await;
        assert_eq!(next.expect("a new version"), (Vec::new(), false));
    });
}

#[test]
fn a_move_behind_an_open_transaction_counts_only_if_its_own_transaction_commits() {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        let (_writer, node) = Writer::start(&cluster, true).await;
        begin_with(&node, "cards", "other", vec![record("99", r#"{"team":8}"#)]).await;
        // The last abort does not undo the commit of the same producer.
        for (outcome, has_moved) in
            [(TransactionOutcome::Abort, false), (TransactionOutcome::Commit, true), (TransactionOutcome::Abort, true)]
        {
            let transaction = begin_with(&node, "cards", "move", vec![record("1", r#"{"team":8}"#)]).await;
            node.end_transaction(&me(), transaction, outcome).await.expect("it ends");
            pass(Duration::from_secs(1)).await;
            check_first_card(&node, !has_moved, has_moved).await;
        }
    });
}
