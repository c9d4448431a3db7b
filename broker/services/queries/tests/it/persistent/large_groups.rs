//! Groups whose values do not fit an accumulator: in persistent, bounded and push queries, in windows and over tables.

use std::collections::BTreeMap;
use std::ops::Range;

use levada_harness::{me, produce, simulate};
use levada_history::Dice;
use levada_model::Timestamp;
use serde_json::{Value, json};

use super::{at_rest, called, crash, current, results, run_for, total};
use crate::support::{Cluster, Node, on_one_node, record_at, rows_of, set_streams_memory, sql_request};

/// A memory limit below the size of the state, so that values are read from state files too.
const LESS_THAN_THE_STATE: u64 = 4 << 20;
const VIEWS: &str = "CREATE STREAM v (page STRING, u STRING) WITH (PARTITIONS=1)";
const COUNTS: &str = "SELECT page, COUNT(*) AS views, COUNT(DISTINCT u) AS users FROM v";

/// One view of each user. The names of 53 users have more than 1 MiB.
async fn view(node: &Node, users: Range<usize>, time: i64) {
    for user in users {
        let view = json!({ "page": "home", "u": format!("{user}{}", "u".repeat(20_000)) });
        node.write("v", &[("", &view.to_string(), time)]).await;
    }
}

fn counts(views: usize, users: usize) -> Value {
    json!({ "page": "home", "views": views, "users": users })
}

/// Returns the rows without the bounds of their windows.
fn only_counts<'a>(rows: impl IntoIterator<Item = &'a Value>) -> Vec<Value> {
    rows.into_iter().map(|row| json!({ "page": row["page"], "views": row["views"], "users": row["users"] })).collect()
}

#[test]
fn different_values_are_counted_in_each_kind_of_window_also_after_a_power_cut() {
    let windows = [
        ("plain", "", 1, None),
        ("tumbling", "WINDOW TUMBLING (SIZE 1 HOUR)", 1, Some(60)),
        ("hopping", "WINDOW HOPPING (SIZE 1 HOUR, ADVANCE BY 30 MINUTES)", 2, Some(30)),
        ("sessions", "WINDOW SESSION (10 MINUTES, GRACE PERIOD 1 HOUR)", 1, Some(61)),
    ];
    simulate(1, async {
        set_streams_memory(LESS_THAN_THE_STATE);
        let cluster = Cluster::start(1).await;
        let mut node = cluster.node(1);
        node.sql(VIEWS).await;
        for (name, window, ..) in windows {
            node.sql(&format!("CREATE TABLE {name} AS {COUNTS} {window} GROUP BY page")).await;
        }
        // Two sessions share ten users, and the last record joins them.
        for (users, minute) in [(0..40, 61), (30..60, 79), (0..1, 70)] {
            view(&node, users, minute * 60_000).await;
            results(&node, "sessions").await;
            node = crash(&cluster).await;
        }
        for (name, window, count, start_minute) in windows {
            let expected = vec![counts(71, 60); count];
            assert_eq!(only_counts(current(&results(&node, name).await).values()), expected, "{name}");
            assert_eq!(total(&node, name, |task| task.errors).await, 0, "{name}");
            let once = node.rows(&format!("{COUNTS} {window} GROUP BY page")).await;
            assert_eq!(only_counts(&once), expected, "a bounded query of {name}");

            let start = start_minute.map(|minute| Timestamp(minute * 60_000));
            let explained = node.processors.explain_window(&me(), &called(name), "home".to_owned(), start).await;
            assert_eq!(explained.expect(name).matches, Some(true), "{name}");
        }
    });
}

#[test]
fn a_push_query_counts_beyond_the_size_of_an_accumulator() {
    on_one_node(async |node| {
        node.sql(VIEWS).await;
        let mut push = node.subscribe(&me(), sql_request(&format!("{COUNTS} GROUP BY page EMIT CHANGES"))).await;
        view(&node, 0..60, 1).await;
        assert_eq!(rows_of(&push.lines_within(5_000).await).last(), Some(&counts(60, 60)));
    });
}

#[test]
fn a_sliding_window_beyond_its_accumulator_shows_its_dead_letters_with_a_remedy() {
    on_one_node(async |node| {
        node.sql(&format!("{VIEWS}; CREATE TABLE c AS {COUNTS} WINDOW SLIDING (SIZE 1 HOUR) GROUP BY page")).await;
        view(&node, 0..54, 3_600_000).await;
        results(&node, "c").await;
        let message = node.rows("SHOW QUERIES").await[0]["message"].to_string();
        for part in ["2 records failed", "replace a sliding window by a hopping one", "a reset"] {
            assert!(message.contains(part), "{message}");
        }
    });
}

#[test]
fn the_extremes_of_a_large_table_follow_its_updates_and_deletes_also_after_power_cuts() {
    const EXTREMES: &str = "SELECT COUNT(*) AS n, COUNT(DISTINCT name) AS names, MIN(name) AS low, MAX(name) AS high, \
        TOPK(name, 2) AS top FROM t";
    simulate(1, async {
        set_streams_memory(LESS_THAN_THE_STATE);
        let cluster = Cluster::start(1).await;
        let mut dice = Dice::new(1);
        let mut node = cluster.node(1);
        node.sql(&format!("CREATE TABLE t (id STRING PRIMARY KEY, name STRING); CREATE TABLE e AS {EXTREMES}")).await;
        let mut table = BTreeMap::new();
        for wave in 0..3 {
            // The first wave fills the table. Later ones change or delete the rows with the smallest and the largest
            // names.
            let mut ids: Vec<usize> = (0..300).collect();
            if wave > 0 {
                ids.retain(|id| table.contains_key(id));
                ids.sort_by_key(|id| &table[id]);
                ids.drain(40..ids.len() - 40);
            }
            let mut records = Vec::new();
            for id in ids {
                if wave > 0 && dice.falls(50) {
                    table.remove(&id);
                    records.push(record_at(&id.to_string(), "", 1));
                } else {
                    let name = format!("n{:03}{}", dice.below(1_000), "x".repeat(if id % 4 == 0 { 16_000 } else { 0 }));
                    records.push(record_at(&id.to_string(), &json!({ "name": name }).to_string(), 1));
                    table.insert(id, name);
                }
            }
            for records in records.chunks(50) {
                produce(&node, "t", records.to_vec()).await;
            }
            run_for(*dice.pick(&[0, 100, 200]), dice.below(10)).await;
            node = crash(&cluster).await;

            let mut names: Vec<_> = table.values().collect();
            names.sort_by(|a, b| b.cmp(a));
            let expected = [json!({
                "n": names.len(), "names": names.chunk_by(|a, b| a == b).count(),
                "low": names.last(), "high": names[0], "top": names[..2],
            })];
            assert!(current(&results(&node, "e").await).values().eq(&expected), "wave {wave}");
            assert!(node.rows(EXTREMES).await == expected, "a bounded query after wave {wave}");
        }
    });
}

#[test]
fn the_rows_of_one_join_key_may_exceed_the_memory() {
    simulate(1, async {
        set_streams_memory(LESS_THAN_THE_STATE);
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.sql(&format!(
            "{VIEWS}; CREATE STREAM clicks (page STRING) WITH (PARTITIONS=1);
             CREATE STREAM j AS SELECT v.u FROM v JOIN clicks WITHIN 1 HOUR ON v.page = clicks.page"
        ))
        .await;
        let view = json!({ "page": "hot", "u": "u".repeat(1_000_000) }).to_string();
        for _ in 0..24 {
            node.write("v", &[("", &view, 1)]).await;
        }
        at_rest(&node, "j").await;
        assert_eq!(total(&node, "j", |task| task.state_entries).await, 24);
        node.write("clicks", &[("", r#"{"page":"hot"}"#, 1)]).await;
        assert_eq!(results(&node, "j").await.len(), 24);
    });
}
