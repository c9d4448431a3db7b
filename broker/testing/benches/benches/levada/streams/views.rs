//! The CPU time for a record through a materialized view that keeps its groups, against `CREATE TABLE … AS`.

use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::cases::{self, Setting};
use super::sql;
use crate::measuring::broker::Broker;
use crate::measuring::samples::Samples;
use crate::measuring::{orders, table};

const QUERY: &str = "SELECT customer, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY customer";
/// The time between two requests of the producer.
const PERIOD: Duration = Duration::from_millis(50);
const REQUESTS: u64 = 100;
/// This many records come first, so that nearly all of the 10,000 groups exist.
const EARLIER_RECORDS: u64 = 50_000;

/// Both times include the producer's requests.
pub(super) fn measure(setting: &Setting<'_>) {
    let broker = cases::start(setting.dir);
    for per_request in [1, setting.records.div_ceil(1_000)] {
        let mut of_view = Vec::new();
        let mut of_table = Vec::new();
        for _ in 0..setting.rounds {
            of_view.push(cpu_seconds(&broker, "MATERIALIZED VIEW", per_request));
            of_table.push(cpu_seconds(&broker, "TABLE", per_request));
        }
        let records = (REQUESTS * per_request) as f64;
        let [view, stored] = [of_view, of_table].map(|rounds| Samples::of(&rounds, |seconds| seconds * 1e6 / records));
        let rate = per_request as f64 / PERIOD.as_secs_f64();
        let what = format!("a view of 10,000 groups at {rate:.0} records/s: CPU time for a record");
        table::row(&what, &format!("{view:.1} µs"), &format!("CREATE TABLE {stored:.1} µs"), view.ratio_to(&stored));
    }
}

#[expect(clippy::disallowed_methods, reason = "the pause is the rate of the load")]
fn cpu_seconds(broker: &Broker, kind: &str, per_request: u64) -> f64 {
    let topic = json!({ "name": "in", "partitions": 1, "config": { "retention.ms": -1 } });
    broker.json(reqwest::Method::POST, "/v1/topics", &topic);
    sql::declare_orders(broker);
    cases::store_in(broker, "in", &orders::values(0..EARLIER_RECORDS), |order| order.customer);
    sql::run(broker, &format!("CREATE {kind} p AS {QUERY}"));
    wait_for_result(broker);
    let before = broker.server.cpu_seconds();
    let mut next_at = Instant::now();
    for first in (0..REQUESTS).map(|request| EARLIER_RECORDS + request * per_request) {
        cases::store_in(broker, "in", &orders::values(first..first + per_request), |order| order.customer);
        next_at += PERIOD;
        thread::sleep(next_at.saturating_duration_since(Instant::now()));
    }
    wait_for_result(broker);
    let seconds = broker.server.cpu_seconds() - before;
    sql::run(broker, &format!("DROP {kind} p DELETE TOPIC; DROP STREAM orders DELETE TOPIC"));
    seconds
}

fn wait_for_result(broker: &Broker) {
    sql::run(broker, "SELECT n FROM p WHERE customer = ''");
}
