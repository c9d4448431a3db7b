//! Damaged records: they are skipped, reported, and never returned.

use std::fs::OpenOptions;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};

use crate::contract::Contract;
use crate::harness::{Harness, event_names};
use crate::produce::{read, store};
use crate::raw::PATIENCE;
use crate::ws::client::{Client, offsets};

/// The non-empty segments below a directory.
fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(segments(&path));
        } else if path.extension().is_some_and(|ext| ext == "log") && path.metadata().expect("a file").len() > 0 {
            found.push(path);
        }
    }
    found
}

/// Flips a bit in the middle of the text `at` in a segment.
fn damage(segment: &Path, at: &str) {
    let mut file = OpenOptions::new().read(true).write(true).open(segment).expect("a segment");
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).expect("it is read");
    let place = bytes.windows(at.len()).position(|window| window == at.as_bytes()).expect("the value is there");
    file.seek(SeekFrom::Start(place as u64)).expect("a place");
    file.write_all(&[bytes[place] ^ 1]).expect("it is written");
}

async fn subscribed(harness: &Harness, format: &str) -> Client {
    let mut client = Client::open(harness).await;
    client.subscribe(json!({ "from": 0, "format": format })).await;
    client.credit(9).await;
    client
}

#[tokio::test]
async fn a_damaged_batch_is_a_gap_in_every_kind_of_read() {
    let dir = tempfile::tempdir().expect("a directory");
    let contract = Arc::new(Contract::load());
    let harness = Harness::start_under(Arc::clone(&contract), |options| options.data_dir = dir.path().into()).await;
    harness.topic("t").await;
    let cursor = harness.get("/v1/topics/t/records").await.expect(200).json()["cursor"].clone();
    let cursor = cursor.as_str().expect("a cursor").to_owned();
    for values in [["\"first\""], ["\"damaged\""], ["\"last\""]] {
        store(&harness, "t", &values).await;
    }
    harness.node.shutdown().await.expect("clean");
    let segments = segments(dir.path());
    assert_eq!(segments.len(), 1, "{segments:?}");
    let harness = Harness::start_under(contract, |options| options.data_dir = dir.path().into()).await;
    // Earlier reads do not hide it, also if subscriptions share their text.
    assert_eq!(read(&harness, "t", 0, "").await.get("gaps"), None);
    let mut earlier = [subscribed(&harness, "json").await, subscribed(&harness, "json").await];
    for client in &mut earlier {
        assert_eq!(offsets(&client.records(3).await), [0, 1, 2]);
    }
    damage(&segments[0], "\"damaged\"");

    let mut client = subscribed(&harness, "json").await;
    assert_eq!(offsets(&client.records(1).await), [0]);
    assert_eq!(client.expect("gap").await["cause"], "damaged");
    assert_eq!(offsets(&client.records(1).await), [2]);
    let mut client = subscribed(&harness, "batches").await;
    assert_eq!(client.binary().await.0["next_offset"], 1);
    assert_eq!(client.expect("gap").await["cause"], "damaged");

    let gap = json!({ "partition": 0, "from": 1, "to": 2, "cause": "damaged" });
    let whole = read(&harness, "t", 0, "").await;
    let values: Vec<_> =
        whole["records"].as_array().expect("records").iter().map(|record| record["value"].clone()).collect();
    assert_eq!((values, &whole["gaps"]), (vec![json!("first"), json!("last")], &json!([gap])));
    assert_eq!(whole["next_offset"], 3);
    assert_eq!(read(&harness, "t", 0, "offset=2").await.get("gaps"), None, "only what lies on the way");
    assert_eq!(harness.get("/v1/topics/t/partitions/0/records/1").await.expect(404).code(), "no-record");

    for media in ["application/x-ndjson", "application/vnd.levada.record-batch"] {
        let request = harness.request(Method::GET, "/v1/topics/t/partitions/0/records").header("accept", media);
        let answer = harness.send(request).await.expect(200);
        let reported: Value = serde_json::from_str(answer.header("levada-gaps")).expect("JSON");
        assert_eq!((reported, answer.header("levada-next-offset")), (json!([gap]), "3"));
        assert!(!answer.body.windows(7).any(|bytes| bytes == b"damaged"), "{media}");
    }
    let topic = harness.get(&format!("/v1/topics/t/records?from={cursor}")).await.expect(200).json();
    assert_eq!(topic["gaps"], json!([gap]));

    let request = harness.request(Method::GET, &format!("/v1/topics/t/records?from={cursor}"));
    let mut response = harness.stream(request.header("accept", "text/event-stream")).await;
    let mut text = String::new();
    while !text.contains("\"last\"") {
        let piece = tokio::time::timeout(PATIENCE, response.chunk()).await.expect("events in time");
        text.push_str(std::str::from_utf8(&piece.expect("a stream").expect("it continues")).expect("text"));
    }
    assert_eq!(event_names(&text), ["message", "gap", "message"], "{text}");
    assert!(text.contains(&format!("data: {}\n", r#"{"partition":0,"from":1,"to":2,"cause":"damaged"}"#)), "{text}");
}
