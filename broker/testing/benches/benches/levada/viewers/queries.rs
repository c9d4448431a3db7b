//! Viewers of push queries with state, 100 on each WebSocket: what their first rows cost, and how many a node can keep
//! up to date.

use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use levada_model::limits::WS_SUBSCRIPTIONS_MAX;
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{interval, sleep_until};

use super::{block_on, value};
use crate::http::sockets::Socket;
use crate::measuring::broker::Broker;
use crate::measuring::latency::{Percentiles, to_ms};
use crate::measuring::load::{answer, request};
use crate::measuring::process::Server;
use crate::measuring::samples::{Samples, measure_interleaved};
use crate::measuring::{table, temporary_dir};

const ORDERS: &str = "CREATE STREAM orders (region INT, amount INT, text STRING) WITH (KAFKA_TOPIC='orders')";
const SALES: &str =
    "CREATE TABLE sales (id STRING PRIMARY KEY, shop INT, sent BIGINT, text STRING) WITH (KAFKA_TOPIC='sales')";
const BY_REGION: &str = "SELECT region, COUNT(*) AS n, SUM(amount) AS total FROM orders GROUP BY region";
/// A client that sends nothing counts as gone after a while, because this one does not answer pings.
pub(crate) const PING_INTERVAL: Duration = Duration::from_secs(10);

/// Viewers of one `GROUP BY` over 500,000 records.
pub(super) fn one_aggregate(rounds: u64) {
    let [cpu_ms] = measure_interleaved(&[1_000, 1, 0], rounds, |viewers| {
        let (broker, _dir) = start("orders", "delete", ORDERS);
        fill(&broker, "orders", 500_000, order);
        let before = broker.server.cpu_seconds();
        match *viewers {
            0 => _ = broker.json(Method::POST, "/v1/sql", &json!({ "sql": BY_REGION })),
            _ => drop(block_on(subscribe(&broker.server, 0..*viewers, &|_| format!("{BY_REGION} EMIT CHANGES")))),
        }
        [(broker.server.cpu_seconds() - before) * 1e3]
    });
    let what = "1,000 viewers of one GROUP BY over 500,000 records: CPU time until all have the result";
    print(what, &cpu_ms[0], "one viewer", &cpu_ms[1]);
    print(
        "one viewer of a GROUP BY over 500,000 records: CPU time",
        &cpu_ms[1],
        "the same query without EMIT",
        &cpu_ms[2],
    );
}

/// Viewers of their own rows in a table of 80,000. Each measurement has a new broker, so it also builds the index.
pub(super) fn own_rows(rounds: u64) {
    let [cpu_ms] = measure_interleaved(&[2_000, 1], rounds, |viewers| {
        let (broker, _dir) = start("sales", "compact", SALES);
        fill(&broker, "sales", 80_000, |n| sale(n, n % 2_000, 0));
        let before = broker.server.cpu_seconds();
        let _sockets = block_on(subscribe(&broker.server, 0..*viewers, &of_shop));
        [(broker.server.cpu_seconds() - before) * 1e3]
    });
    let what = "2,000 viewers of their own rows in a table of 80,000: CPU time until all have their rows";
    print(what, &cpu_ms[0], "one viewer", &cpu_ms[1]);
}

/// Each viewer has one row of a table, and 5,000 rows change each second.
pub(super) fn many_subscriptions(viewers: u64) {
    const REQUESTS_A_SECOND: u64 = 500;
    const RECORDS: u64 = 10;
    const SECONDS: u64 = 20;
    let (broker, _dir) = start("sales", "compact", SALES);
    fill(&broker, "sales", viewers, |n| sale(n, n, 0));
    let server = &broker.server;
    let what = format!("{viewers} subscriptions of their own rows, 5,000 records/s");
    block_on(async {
        let began = Instant::now();
        let latencies_ms = Arc::new(Mutex::new(Vec::new()));
        for first in (0..viewers).step_by(500) {
            for socket in subscribe(server, first..viewers.min(first + 500), &of_shop).await {
                tokio::spawn(receive(socket, began, Arc::clone(&latencies_ms)));
            }
        }
        table::figure(
            &format!("{what}: time until all have their rows"),
            &format!("{:.1} s", began.elapsed().as_secs_f64()),
        );

        let mut producer = TcpStream::connect(("127.0.0.1", server.port)).await.expect("it listens");
        producer.set_nodelay(true).expect("a fresh socket");
        let cpu_seconds = server.cpu_seconds();
        let mut pace = interval(Duration::from_secs(1) / REQUESTS_A_SECOND as u32);
        let records = REQUESTS_A_SECOND * RECORDS * SECONDS;
        for first in (0..records).step_by(RECORDS as usize) {
            // A request that is late counts from its planned time.
            let sent_us = (pace.tick().await.into_std() - began).as_micros() as u64;
            let shops = (first..first + RECORDS).map(|n| n * 7_919 % viewers);
            let body = records_json(shops.map(|shop| sale(shop, shop, sent_us)));
            let request = request("POST", "/v1/topics/sales/records", &[("Content-Type", "application/json")], &body);
            producer.write_all(&request).await.expect("it reads");
            answer(&mut producer, &mut [0; 16 << 10]).await.expect("the records are accepted");
        }
        let deadline = Instant::now() + Duration::from_secs(60);
        while (latencies_ms.lock().expect("no task panics").len() as u64) < records {
            assert!(Instant::now() < deadline, "not all records have arrived");
            sleep_until((Instant::now() + Duration::from_millis(5)).into()).await;
        }
        let cores = (server.cpu_seconds() - cpu_seconds) / SECONDS as f64;
        let latencies = Percentiles::of(latencies_ms.lock().expect("no task panics").clone());
        table::figure(&format!("{what}: from a produce to its row"), &format!("{latencies}, {cores:.2} cores"));
        table::figure(&format!("{what}: most memory"), &format!("{} MiB", server.memory_kib("VmHWM:") >> 10));
    });
}

pub(crate) fn print(what: &str, ours: &Samples, baseline: &str, theirs: &Samples) {
    table::row(what, &format!("{ours:.0} ms"), &format!("{baseline} {theirs:.0} ms"), ours.ratio_to(theirs));
}

/// A broker with one declared topic.
fn start(topic: &str, policy: &str, declaration: &str) -> (Broker, TempDir) {
    let dir = temporary_dir();
    let broker = Broker::start(dir.path(), &[]);
    let config = json!({ "durability": "page-cache", "cleanup.policy": policy });
    broker.json(Method::POST, "/v1/topics", &json!({ "name": topic, "partitions": 1, "config": config }));
    broker.json(Method::POST, "/v1/sql", &json!({ "sql": declaration }));
    (broker, dir)
}

pub(crate) fn fill(broker: &Broker, topic: &str, count: u64, record: impl Fn(u64) -> String) {
    for first in (0..count).step_by(1_000) {
        let body = records_json((first..count.min(first + 1_000)).map(&record));
        broker.ask(Method::POST, &format!("/v1/topics/{topic}/records"), "application/json", body);
    }
}

fn records_json(records: impl Iterator<Item = String>) -> Vec<u8> {
    format!(r#"{{"records":[{}]}}"#, records.collect::<Vec<_>>().join(",")).into_bytes()
}

fn order(n: u64) -> String {
    format!(r#"{{"value":{}}}"#, value(&format!(r#""region":{},"amount":{}"#, n % 20, n % 97)))
}

fn sale(id: u64, shop: u64, sent_us: u64) -> String {
    format!(r#"{{"key":"{id}","value":{}}}"#, value(&format!(r#""shop":{shop},"sent":{sent_us}"#)))
}

fn of_shop(shop: u64) -> String {
    format!("SELECT id, sent, text FROM sales WHERE shop = {shop} EMIT CHANGES")
}

/// Starts the query of each viewer at once, and returns when all have their rows.
async fn subscribe(server: &Server, viewers: Range<u64>, sql: &dyn Fn(u64) -> String) -> Vec<Socket> {
    let viewers: Vec<_> = viewers.collect();
    let sockets = viewers.chunks(WS_SUBSCRIPTIONS_MAX).map(async |viewers| {
        let mut socket = Socket::open(server, "/v1/ws").await.expect("it opens");
        for viewer in viewers {
            let subscribe = json!({ "type": "subscribe", "id": viewer, "sql": sql(*viewer) });
            let credit = json!({ "type": "credit", "id": viewer, "records": 1_000_000 });
            socket.send(&subscribe.to_string()).await.expect("it reads");
            socket.send(&credit.to_string()).await.expect("it reads");
        }
        let mut left = viewers.len();
        while left > 0 {
            left -= next_frame(&mut socket).await.matches(r#""type":"caught_up""#).count();
        }
        socket
    });
    join_all(sockets).await
}

/// Notes the age of each row that arrives.
async fn receive(mut socket: Socket, began: Instant, latencies_ms: Arc<Mutex<Vec<f64>>>) {
    let mut pinged = Instant::now();
    loop {
        for row in next_frame(&mut socket).await.split(r#""sent":"#).skip(1) {
            let sent_us = row.split(',').next().and_then(|digits| digits.parse().ok()).expect("a number");
            let age = began.elapsed().saturating_sub(Duration::from_micros(sent_us));
            latencies_ms.lock().expect("no task panics").push(to_ms(age));
        }
        if pinged.elapsed() > PING_INTERVAL {
            pinged = Instant::now();
            socket.send(r#"{"type":"ping","id":"ping"}"#).await.expect("it reads");
        }
    }
}

pub(crate) async fn next_frame(socket: &mut Socket) -> String {
    let frame = String::from_utf8(socket.message().await.expect("it continues")).expect("it is text");
    assert!(!frame.starts_with(r#"{"type":"error""#), "{frame}");
    frame
}
