//! Viewers with one event stream each, at Levada and at Nchan. One producer sends single records at a fixed rate.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use reqwest::Method;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, interval, sleep_until};

use super::{block_on, nchan, value};
use crate::measuring::broker::Broker;
use crate::measuring::latency::to_ms;
use crate::measuring::load::{answer, request};
use crate::measuring::process::Server;
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::{table, temporary_dir};

/// How often Levada sends something to a viewer without records: of a topic, and of a query.
const HEARTBEAT_SECONDS: u64 = 15;
const PROGRESS_SECONDS: u64 = 9;

#[derive(Clone, Copy)]
enum Side {
    Levada,
    Nchan,
}

struct Load {
    viewers: u64,
    /// Whether each record is for one viewer, and not for all.
    is_routed: bool,
    records_a_second: u64,
    seconds: u64,
}

/// The viewer and the time of each delivery.
type Deliveries = Mutex<Vec<(u64, Instant)>>;

/// Every viewer gets every record.
pub(super) fn one_topic(rounds: u64) {
    for records_a_second in [6, 10] {
        let load = Load { viewers: 4_000, is_routed: false, records_a_second, seconds: 6 };
        let [cpu_us, memory_kib, delay_ms] = load.compare(rounds);
        let what = format!("one topic to 4,000 event streams, {records_a_second} records/s");
        print(&format!("{what}: CPU time for each delivery"), &cpu_us, "µs");
        print(&format!("{what}: p50 from a produce to its delivery"), &delay_ms, "ms");
        print(&format!("{what}: memory for each viewer"), &memory_kib, "KiB");
    }
}

/// Each viewer has `WHERE user = …`, or its own channel. The time has one heartbeat for each viewer.
pub(super) fn own_records(viewers: u64, rounds: u64) {
    let load = Load { viewers, is_routed: true, records_a_second: 200, seconds: PROGRESS_SECONDS };
    let [cpu_us, memory_kib, _] = load.compare(rounds);
    let what = format!("{viewers} viewers of their own records, 200 records/s");
    print(&format!("{what}: CPU time for each record"), &cpu_us, "µs");
    print(&format!("{what}: memory for each viewer"), &memory_kib, "KiB");
}

fn print(what: &str, sides: &[Samples], unit: &str) {
    let [ours, theirs] = sides else { unreachable!("there are two sides") };
    table::row(what, &format!("{ours:.1} {unit}"), &format!("Nchan {theirs:.1} {unit}"), ours.ratio_to(theirs));
}

impl Load {
    /// For each side, the CPU time for a delivery, the memory for a viewer, and the median delay of a delivery. Each
    /// round has a new server.
    fn compare(&self, rounds: u64) -> [Vec<Samples>; 3] {
        let module = nchan::module();
        measure_interleaved(&[Side::Levada, Side::Nchan], rounds, |side| {
            let dir = temporary_dir();
            let server = match side {
                Side::Nchan => {
                    nchan::start(&module, dir.path(), if self.is_routed { PROGRESS_SECONDS } else { HEARTBEAT_SECONDS })
                }
                Side::Levada => {
                    let broker = Broker::start(dir.path(), &[]);
                    let topic = json!({ "name": "t", "partitions": 1, "config": { "durability": "page-cache" } });
                    broker.json(Method::POST, "/v1/topics", &topic);
                    broker.server
                }
            };
            block_on(self.measure(&server, *side))
        })
    }

    async fn measure(&self, server: &Server, side: Side) -> [f64; 3] {
        let delivered = Arc::<Deliveries>::default();
        let mut producer = TcpStream::connect(("127.0.0.1", server.port)).await.expect("it listens");
        producer.set_nodelay(true).expect("a fresh socket");
        // What only the first viewers and records need does not count.
        for viewer in 0..2 {
            watch(server, &self.path_of(side, viewer), viewer, &delivered).await;
        }
        self.send(&mut producer, side, 0).await;
        let memory_kib = server.resident_kib();
        for viewer in 2..self.viewers {
            watch(server, &self.path_of(side, viewer), viewer, &delivered).await;
        }
        self.produce(&mut producer, side, 1).await;
        sleep_until(Instant::now() + Duration::from_millis(500)).await;

        delivered.lock().expect("no panic").clear();
        let cpu_seconds = server.cpu_seconds();
        let sent = self.produce(&mut producer, side, self.seconds).await;
        let records = sent.len() as u64;
        let deliveries = if self.is_routed { records } else { records * self.viewers };
        let deadline = Instant::now() + Duration::from_secs(60);
        while delivered.lock().expect("no panic").len() < deliveries as usize {
            assert!(Instant::now() < deadline, "not all {deliveries} records have arrived");
            sleep_until(Instant::now() + Duration::from_millis(5)).await;
        }
        let cpu_us = (server.cpu_seconds() - cpu_seconds) * 1e6 / deliveries as f64;
        let delay_ms = self.median_delay_ms(&sent, &delivered.lock().expect("no panic"));
        [cpu_us, server.resident_kib().saturating_sub(memory_kib) as f64 / self.viewers as f64, delay_ms]
    }

    fn user_of(&self, record: u64) -> u64 {
        record * 7_919 % self.viewers
    }

    /// Each viewer gets its records in the order in which they were sent.
    fn median_delay_ms(&self, sent: &[Instant], delivered: &[(u64, Instant)]) -> f64 {
        let mut remaining = vec![0..sent.len(); self.viewers as usize];
        let mut delays = Vec::new();
        for (viewer, time) in delivered {
            let record =
                remaining[*viewer as usize].find(|record| !self.is_routed || self.user_of(*record as u64) == *viewer);
            delays.push(*time - sent[record.expect("no record arrives twice")]);
        }
        delays.sort();
        to_ms(delays[delays.len() / 2])
    }

    /// Returns when each record was sent.
    async fn produce(&self, producer: &mut TcpStream, side: Side, seconds: u64) -> Vec<Instant> {
        let mut sent = Vec::new();
        let mut pace = interval(Duration::from_secs(1) / self.records_a_second as u32);
        for record in 0..self.records_a_second * seconds {
            pace.tick().await;
            sent.push(Instant::now());
            self.send(producer, side, self.user_of(record)).await;
        }
        sent
    }

    async fn send(&self, producer: &mut TcpStream, side: Side, user: u64) {
        let path = match side {
            Side::Levada => "/v1/topics/t/values".to_owned(),
            Side::Nchan => format!("/pub/{}", if self.is_routed { user } else { 0 }),
        };
        let body = value(&format!(r#""user":{user}"#));
        let request = request("POST", &path, &[("Content-Type", "application/json")], body.as_bytes());
        producer.write_all(&request).await.expect("it reads");
        answer(producer, &mut [0; 4 << 10]).await.expect("the record is accepted");
    }

    fn path_of(&self, side: Side, viewer: u64) -> String {
        match (side, self.is_routed) {
            (Side::Levada, false) => "/v1/topics/t/records".to_owned(),
            (Side::Levada, true) => format!("/v1/sql?sql=SELECT+*+FROM+t+WHERE+user+%3D+{viewer}+EMIT+CHANGES"),
            (Side::Nchan, false) => "/sub/0".to_owned(),
            (Side::Nchan, true) => format!("/sub/{viewer}"),
        }
    }
}

/// Opens an event stream, whose records a task then counts.
async fn watch(server: &Server, path: &str, viewer: u64, delivered: &Arc<Deliveries>) {
    let mut stream = TcpStream::connect(("127.0.0.1", server.port)).await.expect("it listens");
    stream.write_all(&request("GET", path, &[("Accept", "text/event-stream")], &[])).await.expect("it reads");
    let mut buffer = vec![0; 4 << 10];
    let count = stream.read(&mut buffer).await.expect("it responds");
    let head = String::from_utf8_lossy(&buffer[..count]);
    assert!(head.starts_with("HTTP/1.1 200") && !head.contains("event: problem"), "{path}: {head}");
    let delivered = Arc::clone(delivered);
    tokio::spawn(async move {
        while let Ok(count @ 1..) = stream.read(&mut buffer).await {
            let records = buffer[..count].iter().filter(|byte| **byte == b'~').count();
            delivered.lock().expect("no panic").extend(std::iter::repeat_n((viewer, Instant::now()), records));
        }
    });
}
