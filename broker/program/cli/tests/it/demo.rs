//! `levada serve --demo`.

use std::collections::BTreeMap;

use levada_api::ProcessorState;
use levada_client::NewRecord;
use serde_json::{Value, json};

use crate::module_proofs::broker::Broker;
use crate::program::{FEED, Server, slowly};

const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1000;

/// The first records of the repeated feed. Each repetition adds a week to the times.
fn endless(count: usize) -> Vec<String> {
    (0..)
        .flat_map(|repetition: i64| {
            FEED.lines().map(move |line| {
                let report: Value = serde_json::from_str(line).expect("it is JSON");
                let mut moved = line.to_owned();
                for name in ["time", "updated"] {
                    let time = report[name].as_i64().expect("a time");
                    moved = moved.replace(
                        &format!("\"{name}\":{time},"),
                        &format!("\"{name}\":{},", time + repetition * WEEK_MS),
                    );
                }
                moved
            })
        })
        .take(count)
        .collect()
}

fn follow(server: &Server, max: &str) -> Vec<Value> {
    let args = ["consume", "earthquakes", "--follow", "--from", "earliest", "--max", max, "--output", "ndjson"];
    let out = server.levada(&args).ok();
    out.lines().map(|line| serde_json::from_str(line).expect("it is JSON")).collect()
}

/// Waits until the demo has created its topic.
fn started(server: &Server) {
    slowly()
        .block_until("the demo has its topic", || server.levada(&["topic", "describe", "earthquakes"]).code == Some(0));
}

#[test]
fn the_feed_is_repeated_with_later_times() {
    let server = Server::new(&["--demo", "--demo-pace-ms=0", "--modules=false"]);
    started(&server);
    let records = follow(&server, "4000");
    let mut by_id: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for record in &records {
        let id = record["value"]["id"].as_str().expect("an id");
        assert_eq!(record["key"], id);
        assert!(record["timestamp"].as_i64() > Some(1_700_000_000_000), "the broker's time, not the feed's: {record}");
        by_id.entry(id).or_default().push(&record["value"]);
    }
    assert_eq!(by_id.len(), 1707);
    assert!(by_id.values().any(|laps| laps.len() > 2), "the third lap has begun");
    for laps in by_id.values() {
        for (lap, report) in (0..).zip(laps) {
            for name in ["time", "updated"] {
                let moved = report[name].as_i64().expect("a time") - laps[0][name].as_i64().expect("a time");
                assert_eq!(moved, lap * WEEK_MS, "{report}");
            }
        }
    }
}

#[test]
fn after_a_restart_the_feed_continues() {
    let flags = ["--demo", "--demo-pace-ms=0", "--modules=false"];
    let server = Server::new(&flags);
    started(&server);
    follow(&server, "2500");
    let (status, dir) = server.terminate();
    assert!(status.success());
    let dir = dir.expect("it is its own");
    let server = Server::on(dir.path(), &flags);
    follow(&server, "6000");
    let (status, _) = server.terminate();
    assert!(status.success());

    let server = Server::on(dir.path(), &[]);
    let mut values: Vec<_> = server.levada(&["consume", "earthquakes"]).ok().lines().map(str::to_owned).collect();
    assert!(values.len() >= 6000);
    let mut expected = endless(values.len());
    values.sort_unstable();
    expected.sort_unstable();
    assert!(values == expected, "it is the start of the endless feed, each record once and byte for byte");
}

#[tokio::test]
async fn after_a_whole_week_no_processor_warns_and_few_records_are_late() {
    // The week is stored before the demo starts, so that no pause between records decides which of them are late.
    let broker = Broker::new(&["--modules=false"]);
    broker.topic("earthquakes", 1, json!({})).await;
    let week: Vec<_> = FEED.lines().map(|line| NewRecord::json(line).expect("it is JSON")).collect();
    broker.store("earthquakes", &week).await;
    let (_, dir) = broker.server.terminate();
    let dir = dir.expect("it is its own");

    let broker = Broker::of(Server::on(dir.path(), &["--demo", "--demo-pace-ms=3600000", "--modules=false"]));
    // Without modules, this is the last processor that the demo creates.
    slowly()
        .until("the demo has its processors", async || broker.client.processor("quakes_per_kind").await.is_ok())
        .await;
    for listed in broker.client.processors().await.expect("a list") {
        let processor = broker.wait_for_no_lag(&listed.name).await;
        assert!(processor.state == ProcessorState::Running && processor.warning.is_none(), "{processor:?}");
    }
    assert_eq!(broker.all("quakes-late").await.len(), 15, "of {} records", week.len());
}

#[test]
fn the_pace_is_kept() {
    // One record per hour. The broker has stored a hundred before it is ready, and stores the next one at once.
    let server = Server::new(&["--demo", "--demo-pace-ms=3600000", "--modules=false"]);
    assert!(count_earthquakes(&server) >= 100);
    follow(&server, "101");
    assert_eq!(count_earthquakes(&server), 101);
}

fn count_earthquakes(server: &Server) -> usize {
    server.levada(&["consume", "earthquakes"]).ok().lines().count()
}

#[test]
fn without_demo_there_is_no_topic() {
    let server = Server::new(&[]);
    assert_eq!(server.levada(&["topic", "list"]).ok(), "no topics\n");
}

#[test]
fn the_worker_of_the_demo_locks_and_delays_reports() {
    let server = Server::new(&["--demo", "--demo-pace-ms=500", "--modules=false", "--kafka-listen=127.0.0.1:0"]);
    slowly().block_until("the queue has a locked and a delayed record", || {
        let queues = server.levada(&["queue", "list", "--output", "json"]).json();
        queues[0]["locked"].as_u64() > Some(0) && queues[0]["delayed"].as_u64() > Some(0)
    });
}
