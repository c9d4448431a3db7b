//! The broker's memory over many bursts of load. `LEVADA_BENCH_BURSTS` (default 2) is their number, and 60 take an
//! hour.

use std::time::Duration;

use super::cases::{BATCH, JSON, Setting, ask, batch, records_json};
use super::sockets;
use crate::measuring::load::{self, request};
use crate::measuring::process::Server;
use crate::measuring::{number, table};

const PERIOD: Duration = Duration::from_secs(60);
/// The length of each load of a burst.
const LOAD: Duration = Duration::from_millis(300);
const TOPIC: &str = r#"{"name":"t","partitions":4,"config":{"retention.bytes":67108864,"segment.bytes":33554432}}"#;

/// Each burst has small and large writes and pushes to many subscribers. Retention deletes the records again.
pub(crate) fn bursts(setting: &Setting<'_>) {
    let levada = Server::levada(&setting.fresh("levada"));
    ask(&levada, &request("POST", "/v1/topics", &[JSON], TOPIC.as_bytes()));
    let writes = [
        request("POST", "/v1/topics/t/records", &[JSON], &records_json(1)),
        request("POST", "/v1/topics/t/records?partition=0", &[BATCH], &batch(1000)),
        request("POST", "/v1/topics/t/records", &[JSON], &records_json(100)),
    ];
    table::figure("resident memory before the first burst", &mebibytes(levada.resident_kib()));
    for burst in 1..=number("LEVADA_BENCH_BURSTS", 2) {
        for write in writes.chunks(1) {
            load::run(&levada, write, 16, LOAD);
        }
        sockets::push(&levada, "/v1/ws", &sockets::begin("t", "earliest"), 50, LOAD);
        #[expect(clippy::disallowed_methods, reason = "the pause is a part of the load")]
        std::thread::sleep(PERIOD - 4 * LOAD);
        let [now, peak] = [levada.resident_kib(), levada.memory_kib("VmHWM:")].map(mebibytes);
        table::figure(&format!("resident memory after burst {burst}"), &format!("{now}, at most {peak}"));
    }
}

fn mebibytes(kib: u64) -> String {
    format!("{} MiB", kib >> 10)
}
