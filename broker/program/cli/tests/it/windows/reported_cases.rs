//! Problems that users of other stream processors have reported.

use bytes::Bytes;
use levada_api::ProcessorState;
use levada_client::NewRecord;
use serde_json::json;
use tempfile::TempDir;

use super::{at, dropped_late};
use crate::module_proofs::broker::{Broker, header, texts};
use crate::program::{Server, http_client};

/// confluentinc/ksql#4579: late records vanished without a sign.
#[tokio::test]
async fn a_late_record_is_in_the_status_the_metrics_and_the_log() {
    let broker = Broker::new(&[]);
    broker.topic("in", 1, json!({})).await;
    broker.store("in", &at("a", &[1000, 9999, 12_000, 9500, 10_000, 15_000, 9900])).await;
    broker.aggregate("p", 1, json!({ "window": { "tumbling": { "size_ms": 10_000, "grace_ms": 5000 } } })).await;
    assert_eq!(dropped_late(&broker.wait_for_no_lag("p").await), 1);
    let expected = [0, 10_000].map(|start| (("a".to_owned(), start, start + 10_000), json!(3)));
    assert_eq!(broker.last_values("p").await, expected.into());

    // After the pause, the task has finished everything that follows its commit.
    broker.client.pause_processor("p").await.expect("it pauses");
    let metrics = http_client().get(format!("{}/metrics", broker.server.url)).send().await.expect("a response");
    assert!(metrics.text().await.expect("a body").contains("\nlevada_processor_records_late_total 1\n"));
    let log = broker.server.levada(&["processor", "logs", "p"]).ok();
    for part in ["WARN", "offset 6", "10000", "5.1 s"] {
        assert!(log.contains(part), "{part:?} is not in: {log}");
    }
}

/// ArroyoSystems/arroyo#222: a partition without records kept all windows open.
#[tokio::test]
async fn no_window_waits_for_a_silent_partition() {
    let broker = Broker::new(&[]);
    broker.topic("in", 2, json!({})).await;
    let window = json!({ "tumbling": { "size_ms": 10_000, "grace_ms": 0 } });
    broker.aggregate("p", 1, json!({ "window": window, "emit": "final", "idle_ms": 2000, "shared_time": false })).await;
    // Key a belongs to partition 0, and key d to partition 1.
    broker.store("in", &at("a", &[1000, 11_000, 21_000])).await;
    assert_eq!(broker.rows("p", 3).await, ["a [0,10000)=1", "a [10000,20000)=1", "a [20000,30000)=1"]);
    let processor = broker.processor_that("p", |processor| processor.tasks[0].stream_time >= Some(30_000)).await;
    assert_eq!(processor.tasks[1].stream_time, None);

    broker.store("in", &at("d", &[5000, 22_000])).await;
    assert_eq!(broker.rows("p", 4).await[3], "d [0,10000)=1");
    let processor = broker.processor_that("p", |processor| processor.tasks[1].stream_time >= Some(22_000)).await;
    assert_eq!(dropped_late(&processor), 0);
}

/// faust-streaming/faust#193: windows that were open at a crash never gave their row.
#[tokio::test]
async fn a_window_that_is_open_at_kill_9_closes_once_by_records_of_another_key() {
    let dir = TempDir::new().expect("a temporary directory");
    let broker = Broker::of(Server::on(dir.path(), &[]));
    broker.topic("in", 1, json!({})).await;
    broker.store("in", &at("a", &[0, 4000, 8000])).await;
    broker
        .aggregate("p", 1, json!({ "window": { "tumbling": { "size_ms": 10_000, "grace_ms": 0 } }, "emit": "final" }))
        .await;
    broker.wait_for_no_lag("p").await;
    drop(broker);

    let broker = Broker::of(Server::on(dir.path(), &[]));
    broker.store("in", &at("b", &[12_000, 25_000])).await;
    broker.wait_for_no_lag("p").await;
    assert_eq!(broker.rows("p", 2).await, ["a [0,10000)=3", "b [10000,20000)=1"]);
}

/// getsentry/arroyo#142: a dead letter had the half-processed record. apache/pulsar#24663: a rejected one was retried
/// for ever.
#[tokio::test]
async fn a_dead_letter_is_the_original_record_and_a_rejected_one_stops_the_processor() {
    let broker = Broker::new(&[]);
    broker.put_example("quake-region").await;
    broker.topic("in", 1, json!({})).await;
    broker.topic("p.aside", 1, json!({})).await;
    let values = [r#"{"place":"Fiji"}"#, "not json", r#"{"place":"Fiji"}"#, r#"{"place":"Fiji","checks":7}"#];
    let trace = ("trace".to_owned(), Some(Bytes::from_static(b"\xff")));
    let record = NewRecord { headers: vec![trace.clone()], ..at("original", &[1]).remove(0) };
    broker.store("in", &values.map(|value| NewRecord { value: NewRecord::text(value).value, ..record.clone() })).await;
    let document = json!({
        "steps": [{ "transform": { "module": "quake-region" } }, { "map": { "set": { "/checks/region": true } } }],
        "window": { "tumbling": { "size_ms": 10, "grace_ms": 0 } },
        "on_error": { "attempts": 3, "topic": "p.aside" },
    });
    broker.aggregate("p", 1, document).await;
    broker.wait_for_no_lag("p").await;
    assert_eq!(broker.rows("p", 2).await, ["Fiji [0,10)=1", "Fiji [0,10)=2"]);
    let letters = broker.letters("p").await;
    assert_eq!(texts(&letters), [values[1], values[3]].map(|value| Some(value.to_owned())));
    for (letter, (offset, step, error)) in letters.iter().zip([("1", "0", "place"), ("3", "1", "not an object")]) {
        assert_eq!((&letter.key, &letter.headers[0]), (&record.key, &trace));
        let names = ["original_topic", "original_partition", "original_offset", "step", "attempts"];
        // A step that rejects a record would do so again, so there is no second attempt.
        assert_eq!(names.map(|name| header(letter, name)), ["in", "0", offset, step, "1"]);
        assert!(header(letter, "error").contains(error), "{letter:?}");
    }

    broker.server.levada(&["topic", "alter", "p.aside", "--config", "cleanup.policy=compact"]).ok();
    broker.store("in", &[NewRecord::text("a compacted topic rejects it, because it has no key")]).await;
    let failed = broker.processor_that("p", |processor| processor.state == ProcessorState::Failed).await;
    assert_eq!(failed.failure.expect("it has a reason").offset, Some(4));
    broker.server.levada(&["topic", "alter", "p.aside", "--config", "cleanup.policy=delete"]).ok();
    broker.client.resume_processor("p").await.expect("it resumes");
    broker.wait_for_no_lag("p").await;
    assert_eq!(broker.letters("p").await.len(), 3, "the record is not lost");
}
