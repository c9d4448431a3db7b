//! How long the rows of a processor pause when the node of its task dies, and a standby takes over.

use std::time::{Duration, Instant};

use levada_client::{AcksWord, FetchQuery, NewRecord};
use serde_json::json;

use super::nodes::Nodes;
use crate::measuring::latency::connect;
use crate::measuring::{median, table, visits};
use crate::streams::cases::{self, REQUEST_RECORDS};

/// A smaller change log has no standby.
const STANDBY_FROM_BYTES: u64 = 16 << 20;
/// Enough for such a change log.
const KEYS_MIN: u64 = 300_000;
const WAIT_MAX: Duration = Duration::from_secs(120);

pub(crate) fn measure(keys: u64, rounds: u64) {
    let numbers: Vec<_> = (0..keys.max(KEYS_MIN)).collect();
    let keys = numbers.len();
    let bodies: Vec<_> = numbers.chunks(REQUEST_RECORDS).map(visits::batches).collect();
    let seconds: Vec<_> = (0..rounds).map(|_| kill_task(&mut with_standbys(&bodies, keys as u64))).collect();
    let longest = seconds.iter().copied().fold(0.0, f64::max);
    let what = format!("from kill -9 of the node of a count with {keys} keys to the next row, with a standby");
    table::figure(&what, &format!("{:.2} s (longest {longest:.2} s)", median(seconds)));
}

/// Three nodes with a count, whose two standbys have read the whole change log.
fn with_standbys(bodies: &[Vec<u8>], keys: u64) -> Nodes {
    let nodes = Nodes::start(3);
    cases::create(nodes.any(), "in", 1);
    cases::create(nodes.any(), "out", 1);
    nodes.wait_until_in_sync();
    for body in bodies {
        cases::store_batches(nodes.any(), "in", body.clone());
    }
    cases::put(nodes.any(), json!({ "aggregate": { "count": {} } }));
    cases::wait_for(nodes.any(), "records_out", keys);
    cases::wait_until(nodes.any(), |processor| {
        let standbys = processor["tasks"][0]["standbys"].as_array();
        standbys.is_some_and(|all| all.len() == 2 && all.iter().all(|standby| standby["lag_bytes"] == 0))
    });
    nodes.wait_until_in_sync();
    nodes
}

/// Returns the seconds from the kill until a reader has the row of a record that was sent after the kill.
fn kill_task(nodes: &mut Nodes) -> f64 {
    let leader = nodes.any().get("/v1/topics/in")["partitions"][0]["leader"].as_u64().expect("a leader");
    let end = nodes.any().get("/v1/topics/out")["partitions"][0]["high_watermark"].as_u64().expect("an offset");
    let begun = Instant::now();
    nodes.kill(leader);
    let (runtime, client) = connect(nodes.any());
    let row = runtime.block_on(async {
        let records = [NewRecord::text("again").with_key(visits::key(0))];
        client.produce_with_retries("in", &records, AcksWord::All, "again", WAIT_MAX).await.expect("it is stored");
        let query = FetchQuery { wait_ms: Some(1_000), ..FetchQuery::from_offset(end) };
        // The sink may be without a leader too.
        let mut attempts = tokio::time::interval(Duration::from_millis(10));
        loop {
            attempts.tick().await;
            match client.fetch("out", 0, &query).await {
                Ok(mut read) if !read.records.is_empty() => break read.records.remove(0),
                read => assert!(begun.elapsed() < WAIT_MAX, "no row: {read:?}"),
            }
        }
    });
    let seconds = begun.elapsed().as_secs_f64();

    let rows = nodes.any().get(&format!("/v1/topics/out/partitions/0/records?offset={}", row.offset));
    assert_eq!(rows["records"][0]["value"]["value"], 2, "the key has kept its count: {rows}");
    let processor = cases::wait_until(nodes.any(), |processor| processor["tasks"][0]["lag"] == 0);
    let restored_bytes = processor["tasks"][0]["restored_bytes"].as_u64();
    assert!(restored_bytes.is_some_and(|bytes| bytes < STANDBY_FROM_BYTES), "the standby was not used: {processor}");
    seconds
}
