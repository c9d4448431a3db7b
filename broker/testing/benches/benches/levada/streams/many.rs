//! What many persistent queries cost a node: one for each 500 records of the setting, so 2,000 by default.

use std::thread;
use std::time::{Duration, Instant};

use reqwest::Method;
use serde_json::json;

use super::cases::{self, Setting};
use super::sql;
use crate::measuring::broker::Broker;
use crate::measuring::table;

const WAIT_MAX: Duration = Duration::from_mins(10);

#[expect(clippy::disallowed_methods, reason = "it measures an idle node")]
pub(super) fn measure(setting: &Setting<'_>) {
    let count = setting.records.div_ceil(500);
    let what = format!("{count} copying queries");
    let flag = format!("--max-processors={count}");
    let broker = Broker::start(setting.dir, &[&flag]);
    sql::run(&broker, "CREATE STREAM t (n INT) WITH (PARTITIONS = 1)");
    let begun = Instant::now();
    for number in 0..count {
        sql::run(&broker, &format!("CREATE STREAM copy{number} AS SELECT * FROM t"));
    }
    table::figure(&format!("{what}: creating all"), &seconds_since(begun));

    // The first commit of each task creates files.
    pass_record(&broker, count);
    let begun = Instant::now();
    pass_record(&broker, 2 * count);
    table::figure(&format!("{what}: one record through all"), &seconds_since(begun));

    let idle = Duration::from_millis(15 * count);
    thread::sleep(idle);
    let before = broker.server.cpu_seconds();
    thread::sleep(idle);
    let percent = 100.0 * (broker.server.cpu_seconds() - before) / idle.as_secs_f64();
    let mebibytes = broker.server.resident_kib() >> 10;
    table::figure(&format!("{what}: idle"), &format!("{mebibytes} MiB and {percent:.1} % of a core"));

    broker.server.stop();
    let begun = Instant::now();
    pass_record(&Broker::start(setting.dir, &[&flag]), count);
    table::figure(&format!("{what}: a start, and one record through all"), &seconds_since(begun));
}

/// Stores a record, and waits until the queries have written `rows` since the start.
#[expect(clippy::disallowed_methods, reason = "requests without a pause would slow the broker")]
fn pass_record(broker: &Broker, rows: u64) {
    let begun = Instant::now();
    broker.json(Method::POST, "/v1/topics/t/values", &json!({ "n": 1 }));
    while cases::metric(broker, "levada_processor_records_out_total") < rows as f64 {
        assert!(begun.elapsed() < WAIT_MAX, "the queries are stuck");
        thread::sleep(Duration::from_millis(200));
    }
}

fn seconds_since(begun: Instant) -> String {
    format!("{:.1} s", begun.elapsed().as_secs_f64())
}
