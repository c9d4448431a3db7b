//! `levada processor` with windows, the memory limit, and the processors of the demo.

use levada_client::{NewRecord, StateQuery};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::at;
use crate::module_proofs::broker::Broker;
use crate::program::{FEED, slowly, write_file};

fn document(size_ms: u64, grace_ms: u64) -> String {
    let window = json!({ "tumbling": { "size_ms": size_ms, "grace_ms": grace_ms } });
    json!({ "sources": [{ "topic": "in" }], "window": window, "aggregate": { "count": {} }, "sink": { "topic": "p" } })
        .to_string()
}

/// A broker whose processor `p` has three windows and a late record.
async fn counted() -> Broker {
    let broker = Broker::new(&[]);
    broker.topic("in", 1, json!({})).await;
    broker.topic("p", 1, json!({})).await;
    broker.store("in", &[at("a", &[1, 11]), at("b", &[12, 13]), at("a", &[2])].concat()).await;
    broker.server.pipe(&["processor", "put", "p", "-"], document(10, 0)).ok();
    broker.wait_for_no_lag("p").await;
    broker
}

fn many_keys(count: usize) -> Vec<NewRecord> {
    (0..count).map(|number| NewRecord::text("{}").with_key(format!("{number:05}"))).collect()
}

#[tokio::test]
async fn state_and_explain_show_windows_and_their_records() {
    let server = counted().await.server;
    for (flags, expected) in [
        (&[][..], &["a 0 closed 1", "a 10 open 1", "b 10 open 2"][..]),
        (&["--key=a", "--open"], &["a 10 open 1"]),
        (&["--closed"], &["a 0 closed 1"]),
        (&["--from=10", "--key-to=b"], &["a 10 open 1"]),
        (&["--largest", "--max=1"], &["b 10 open 2"]),
    ] {
        let table = server.levada(&[&["processor", "state", "p"], flags].concat()).ok();
        let rows = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
        let rows: Vec<_> = rows.map(|cells| [&cells[..2], &cells[cells.len() - 2..]].concat().join(" ")).collect();
        assert_eq!(rows, expected, "{flags:?}");
    }
    assert_eq!(server.levada(&["processor", "state", "p", "--prefix=c"]).ok(), "no entries\n");
    assert!(server.levada(&["processor", "describe", "p"]).ok().contains("its state has 3 entries"));

    let explained = server.levada(&["processor", "explain", "p", "--key=b", "--window-start=10"]).ok();
    assert!(explained.contains("(open): 2\ncomputed again: 2 (the same)"), "{explained}");
    let records = explained.lines().filter(|line| line.starts_with("in "));
    assert_eq!(records.filter_map(|line| line.split_whitespace().nth(2)).collect::<Vec<_>>(), ["2", "3"]);
    assert!(server.levada(&["processor", "explain", "p", "--key=c"]).failed(1).contains("window-not-found"));
}

#[tokio::test]
async fn state_reads_several_pages() {
    let broker = Broker::new(&[]);
    broker.topic("in", 2, json!({})).await;
    broker.store("in", &many_keys(1200)).await;
    broker.aggregate("p", 1, json!({})).await;
    broker.wait_for_no_lag("p").await;
    let printed = broker.server.levada(&["processor", "state", "p", "--max=1100", "--output=json"]);
    assert!(printed.err.contains("stops after 1100 entries"), "{}", printed.err);
    let entries = printed.json();
    let keys: Vec<_> = entries.as_array().expect("a list").iter().map(|entry| entry["key"].clone()).collect();
    assert_eq!(keys, (0..1100).map(|number| format!("{number:05}")).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_dry_run_shows_the_rows_that_differ_and_another_size_needs_a_reset() {
    let broker = counted().await;
    let server = &broker.server;
    let dir = TempDir::new().expect("a temporary directory");
    let file = dir.path().join("old.json");
    write_file(&file, document(10, 0));
    for other in ["--compare-with=p".to_owned(), format!("--compare-with-file={}", file.display())] {
        let out = server.pipe(&["processor", "dry-run", "-", &other], document(10, 5)).ok();
        let rows = out.lines().map(|line| (&line[..1], serde_json::from_str::<Value>(&line[1..]).expect("JSON")));
        let values: Vec<_> = rows.map(|(sign, row)| format!("{sign}{}", row["value"]["value"])).collect();
        assert_eq!(values, ["-1", "+2"], "with more grace the late record counts");
    }

    assert!(server.pipe(&["processor", "put", "p", "-"], document(20, 0)).failed(1).contains("/window"));
    let preview = server.levada(&["processor", "reset", "p", "--to=earliest", "--dry-run"]);
    assert!(preview.err.contains("would discard 3 entries"), "{preview:?}");
    server.levada(&["processor", "pause", "p"]).ok();
    server.levada(&["processor", "reset", "p", "--to=earliest"]).ok();
    server.pipe(&["processor", "put", "p", "-"], document(20, 0)).ok();
    server.levada(&["processor", "resume", "p"]).ok();
    assert_eq!(broker.rows("p", 9).await[7..], ["b [0,20)=2", "a [0,20)=3"]);
}

#[tokio::test]
async fn above_the_memory_limit_a_processor_continues_and_its_description_has_the_file() {
    let broker = Broker::new(&["--streams-memory-bytes=10000"]);
    broker.topic("in", 1, json!({})).await;
    broker.aggregate("p", 1, json!({})).await;
    broker.store("in", &many_keys(1000)).await;
    let moved = broker.processor_that("p", |processor| {
        processor
            .tasks
            .iter()
            .any(|task| task.state_entries == 1000 && task.state_bytes < 10_000 && task.file_bytes > 0)
    });
    assert_eq!(moved.await.warning, None);
    let description = broker.server.levada(&["processor", "describe", "p"]).ok();
    assert!(description.contains("its state files have"), "{description}");
}

#[tokio::test]
async fn the_demo_aggregates_its_feed() {
    let broker = Broker::new(&["--demo", "--demo-pace-ms=3600000"]);
    // This is the last processor that the demo creates, after it has compiled their modules.
    slowly()
        .until("the demo has its processors", async || broker.client.processor("energy-per-day").await.is_ok())
        .await;
    // The demo writes its record 101 at once, and the next one an hour later.
    broker.server.levada(&["consume", "earthquakes", "--follow", "--from=earliest", "--max=101"]).ok();
    let quakes: Vec<Value> = FEED.lines().take(101).map(|line| serde_json::from_str(line).expect("JSON")).collect();

    broker.wait_for_no_lag("quakes-per-network").await;
    let counted: u64 = broker.last_values("quakes-per-network").await.values().filter_map(Value::as_u64).sum();
    assert_eq!(counted + broker.all("quakes-late").await.len() as u64, 101);

    broker.wait_for_no_lag("quakes-avro").await;
    let encoded = broker.server.levada(&["consume", "quakes-avro", "--output=json"]).json();
    let encoded = encoded.as_array().expect("records");
    assert_eq!(encoded.len(), quakes.iter().filter(|quake| quake["magnitude"].as_f64() > Some(2.5)).count());
    assert!(
        encoded.iter().all(|record| record["value_schema_id"] == 2 && record["value"]["id"] == record["key"]),
        "{encoded:?}"
    );

    for (sql, count) in [
        ("SELECT network, COUNT(*) FROM earthquakes GROUP BY network", "col_0"),
        ("SELECT COUNT(reported_by) AS n FROM reported_quakes", "n"),
        ("SELECT reports FROM quakes_per_kind", "reports"),
    ] {
        let rows = broker.server.levada(&["sql", sql, "--wait-ms=60000", "--output=json"]).json();
        let counts = rows.as_array().expect("rows").iter().filter_map(|row| row[count].as_u64());
        assert_eq!(counts.sum::<u64>(), 101, "{sql}: {rows}");
    }

    broker.wait_for_no_lag("strongest-per-region").await;
    let query = StateQuery { key: Some("Alaska".to_owned()), ..StateQuery::default() };
    let state = broker.client.processor_state("strongest-per-region", &query).await.expect("it has state");
    let first_day: Value = serde_json::from_str(state.entries[0].value.get()).expect("JSON");
    let in_alaska =
        quakes.iter().filter(|quake| quake["place"].as_str().is_some_and(|place| place.ends_with(", Alaska")));
    let strongest = in_alaska.filter_map(|quake| quake["magnitude"].as_f64()).reduce(f64::max);
    assert_eq!(first_day["strongest"]["magnitude"].as_f64(), Some(strongest.expect("Alaska has earthquakes")));

    broker.wait_for_no_lag("energy-per-day").await;
    let gigajoules: f64 = broker.last_values("energy-per-day").await.values().filter_map(Value::as_f64).sum();
    let magnitudes =
        quakes.iter().filter(|quake| quake["kind"] == "earthquake").filter_map(|quake| quake["magnitude"].as_f64());
    let expected: f64 = magnitudes.map(|magnitude| 10_f64.powf(1.5 * magnitude - 4.2)).sum();
    assert!((gigajoules - expected).abs() < 0.01, "{gigajoules} and {expected}");
}
