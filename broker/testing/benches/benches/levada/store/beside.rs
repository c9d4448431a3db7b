//! What uploads and a cold replay cost a producer.
//!
//! Two brokers take turns. Both get the same writes: a bulk load, and the single records whose latency is measured.
//! Only one has a store. It uploads the bulk load and serves a replay. All rates are fixed, so that the cores are not
//! full.

use std::thread;
use std::time::{Duration, Instant};

use levada_model::limits::TIER_OBJECT_BYTES_MAX;
use serde_json::json;

use super::cases::COLD_RECORDS;
use super::cores::{use_idle_cores, without_halts};
use super::node::{BATCH_RECORDS, BATCHES, Node, Site, pause, random_batches};
use super::reader::Reader;
use crate::measuring::latency::{Percentiles, connect, print_comparison, produce, to_ms};

/// The bulk load fills two objects in this time.
const ROUND_DURATION: Duration = Duration::from_millis(6_500);
/// The time between two single records, two batches of 100 KiB, and two reads of 1 MiB. The last is no multiple of the
/// others, because independent clients do not send at the same time.
const RECORD_PERIOD: Duration = Duration::from_millis(4);
const BULK_PERIOD: Duration = Duration::from_millis(5);
const READ_PERIOD: Duration = Duration::from_micros(19_700);

/// One of the two brokers, with what all its rounds have measured.
struct Subject {
    node: Node,
    replay: Option<Reader>,
    rounds: Vec<Percentiles>,
}

pub(crate) fn produce_latency(durability: &str, rounds: u64) {
    let sites = [Site::with_store(), Site::without_store()];
    sites[0].make_cold_topic(COLD_RECORDS);
    sites[0].s3.as_ref().expect("it has a store").drop_new_records();
    let mut subjects = sites.each_ref().map(|site| Subject::start(site, durability));
    let before = sites[0].traffic();
    for _ in 0..rounds {
        without_halts(|| subjects.iter_mut().for_each(Subject::run_round));
    }
    let after = sites[0].traffic();
    let seconds = rounds as f64 * ROUND_DURATION.as_secs_f64();
    let [uploads, replay] = [0, 1].map(|way| (after[way] - before[way]) as f64 / 1e6 / seconds);
    let [with, without] = subjects.map(|subject| subject.rounds);
    let what =
        format!("produce, {durability}, beside uploads of {uploads:.0} MB/s and a cold replay of {replay:.0} MB/s");
    print_comparison(&what, &with, "without a store", &without);
}

impl Subject {
    fn start(site: &Site, durability: &str) -> Self {
        let node = site.start(&[]);
        for topic in ["single", "bulk"] {
            node.create(topic, 1, json!({ "durability": durability }));
        }
        // With a half object pending, no upload begins at the end of a round.
        node.fill("bulk", 0, 32_000);
        let replay = site.s3.as_ref().map(|_| Reader::new(&node, "cold", 0, BATCHES));
        Self { node, replay, rounds: Vec::new() }
    }

    fn run_round(&mut self) {
        let Self { node, replay, rounds } = self;
        let (runtime, client) = connect(&node.0);
        let batch = random_batches(BATCH_RECORDS);
        let requests = thread::scope(|scope| {
            scope.spawn(|| repeat(BULK_PERIOD, || node.append("bulk", 0, batch.clone())));
            if let Some(reader) = replay {
                scope.spawn(|| {
                    use_idle_cores();
                    repeat(READ_PERIOD, || _ = reader.read());
                });
            }
            runtime.block_on(produce(&client, "single", steps(RECORD_PERIOD).into(), RECORD_PERIOD))
        });
        rounds.push(Percentiles::of(requests.into_iter().map(|(_, took)| to_ms(took)).collect()));
        // An upload must not run while the other broker is measured.
        node.wait_for("bulk", |topic| {
            topic["partitions"][0]["tier"]["pending_bytes"]
                .as_u64()
                .is_none_or(|bytes| bytes < TIER_OBJECT_BYTES_MAX as u64)
        });
    }
}

/// Calls `step` once in each period of a round.
fn repeat(period: Duration, mut step: impl FnMut()) {
    let begun = Instant::now();
    for number in 0..steps(period) {
        pause((period * number).saturating_sub(begun.elapsed()));
        step();
    }
}

fn steps(period: Duration) -> u32 {
    ROUND_DURATION.div_duration_f64(period) as u32
}
