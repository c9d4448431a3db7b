//! What one record a second costs the disk when many queries read it. Each measurement has one of 10,000 records of the
//! setting.

use std::path::Path;
use std::time::Duration;

use levada_client::{AcksWord, Client, NewRecord};
use serde_json::json;

use super::cases::{self, Setting};
use super::sql;
use crate::measuring::latency::connect;
use crate::measuring::table;

/// All syncs, also those of snapshots, checkpoints and directories.
const SYNCS: &str = "levada_sync_duration_seconds_count";
const KEYS: u64 = 24;

pub(super) fn measure(setting: &Setting<'_>) {
    let records = setting.records.div_ceil(10_000);
    let counts = (0..10).map(|n| format!("CREATE TABLE c{n} AS SELECT u, COUNT(*) AS c FROM t GROUP BY u"));
    measure_queries("ten repartitioned counts", &setting.dir.join("counts"), counts, records);
    let filters = (0..100).map(|n| format!("CREATE STREAM f{n} AS SELECT * FROM t WHERE n = {n}"));
    measure_queries("100 filters that drop it", &setting.dir.join("filters"), filters, records);
}

fn measure_queries(what: &str, dir: &Path, statements: impl Iterator<Item = String>, records: u64) {
    let broker = cases::start(dir);
    let (runtime, client) = connect(&broker);
    sql::run(&broker, "CREATE STREAM t (u STRING, n INT) WITH (PARTITIONS = 6)");
    for statement in statements {
        sql::run(&broker, &statement);
    }
    // The first commit of each task creates files, and reserves its partitions.
    runtime.block_on(produce(&client, records.min(KEYS)));
    let syncs_before = cases::metric(&broker, SYNCS);
    let bytes_before = broker.server.disk_bytes();
    runtime.block_on(produce(&client, records));
    let syncs = (cases::metric(&broker, SYNCS) - syncs_before) / records as f64;
    let megabytes = (broker.server.disk_bytes() - bytes_before) as f64 / 1e6 / records as f64;
    let figure = format!("{syncs:.1} syncs and {megabytes:.2} MB for each record");
    table::figure(&format!("one record a second through {what}"), &figure);
}

/// Sends a record, and then waits until its second is over.
async fn produce(client: &Client, count: u64) {
    let mut seconds = tokio::time::interval(Duration::from_secs(1));
    seconds.tick().await;
    for number in 0..count {
        let value = json!({ "u": format!("u{}", number % KEYS), "n": -1, "text": "x".repeat(140) });
        let record = NewRecord::text(value.to_string()).with_key(format!("k{}", number % KEYS));
        client.produce("t", &[record], AcksWord::All).await.expect("it is stored");
        seconds.tick().await;
    }
}
