//! What the coordinators read at a start: after one commit of each group, and after many that have replaced it.

use std::path::Path;
use std::thread;
use std::time::Duration;

use reqwest::Method;
use serde_json::json;

use super::cases::Setting;
use crate::measuring::broker::Broker;
use crate::measuring::table;

const GROUPS: u32 = 10;
const PARTITIONS: u32 = 100;
/// The default interval would make the pause a hundred times longer.
const FLAGS: [&str; 2] = ["--maintenance-interval-ms", "300"];
/// About one maintenance for each group, and some to spare.
const PAUSE: Duration = Duration::from_secs(5);

#[expect(clippy::disallowed_methods, reason = "the pause is a part of the load")]
pub(crate) fn start(setting: &Setting<'_>) {
    let offsets: Vec<_> = (0..PARTITIONS).map(|index| json!({"topic": "t", "partition": index, "offset": 0})).collect();
    let body = json!({ "offsets": offsets });
    for commits in [GROUPS, 10_000] {
        let dir = setting.fresh("aged");
        let broker = Broker::start(&dir, &FLAGS);
        broker.json(Method::POST, "/v1/topics", &json!({"name": "t", "partitions": PARTITIONS}));
        for number in 0..commits {
            broker.json(Method::PUT, &format!("/v1/groups/g{}/offsets", number % GROUPS), &body);
        }
        thread::sleep(PAUSE);
        broker.server.stop();
        let what = format!("records that a start reads for 1,000 offsets, after {commits} commits and a pause");
        table::figure(&what, &format!("{} kB", read_bytes_of_start(&dir) / 1_000));
    }
}

fn read_bytes_of_start(dir: &Path) -> u64 {
    let broker = Broker::start(dir, &[]);
    // It waits until all coordinators are loaded.
    broker.get("/v1/groups");
    let metrics = broker.text(Method::GET, "/metrics", "", Vec::new());
    let bytes = metrics.lines().find_map(|line| line.strip_prefix("levada_read_bytes_total ")?.parse().ok());
    bytes.expect("the metric exists")
}
