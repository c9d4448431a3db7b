//! Levada's side: a broker with the records of the shops, and a page with one WebSocket for each shop.

use std::collections::HashMap;
use std::sync::{Arc, Condvar, Mutex};
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio::task::JoinHandle;

use super::shops::{Delays, Shops, Source, now_ms};
use crate::http::sockets::Socket;
use crate::measuring::broker::Broker;
use crate::measuring::temporary_dir;
use crate::viewers::queries::{PING_INTERVAL, fill, next_frame};

/// The number of pages that open at the same time.
const OPENING_PAGES: usize = 50;

/// What the orders are, which decides how they are joined with their products.
#[derive(Clone, Copy)]
pub(super) enum OrderKind {
    Table,
    Stream,
}

/// Open pages. They receive on a thread of their own until this is dropped.
pub(crate) struct Pages {
    tasks: Vec<JoinHandle<()>>,
    _runtime: Runtime,
    pub(crate) seen: Arc<Seen>,
}

#[derive(Default)]
pub(crate) struct Seen {
    pub(super) delays: Delays,
    versions: Mutex<u64>,
    shown: Condvar,
}

struct Page {
    shop: u64,
    socket: Socket,
    seen: Arc<Seen>,
    /// For each tile that has had a version: the rows of its next one.
    rows: HashMap<u64, Vec<Value>>,
}

pub(super) fn start_broker(shops: Shops, orders: OrderKind) -> (Broker, TempDir) {
    let dir = temporary_dir();
    let broker = Broker::start(dir.path(), &[]);
    let now_ms = now_ms();
    for (source, count) in shops.history() {
        let (kind, columns) = match (source, orders) {
            (Source::Products, _) => ("TABLE", "id INT PRIMARY KEY, name STRING"),
            (Source::Orders, OrderKind::Table) => ("TABLE", "id INT PRIMARY KEY, shop INT, product INT, amount INT"),
            (Source::Orders, OrderKind::Stream) => ("STREAM", "id INT KEY, shop INT, product INT, amount INT"),
            (Source::Hits, _) => ("STREAM", "shop INT, page STRING, visitor INT, ts TIMESTAMP"),
        };
        create_topic(&broker, kind, source.name(), columns);
        fill(&broker, source.name(), count, |n| record(shops, source, n, now_ms));
    }
    (broker, dir)
}

/// `kind` is `TABLE` or `STREAM`.
pub(super) fn create_topic(broker: &Broker, kind: &str, name: &str, columns: &str) {
    let config =
        json!({ "durability": "page-cache", "cleanup.policy": if kind == "TABLE" { "compact" } else { "delete" } });
    broker.json(Method::POST, "/v1/topics", &json!({ "name": name, "partitions": 1, "config": config }));
    let sql = format!("CREATE {kind} {name} ({columns}) WITH (KAFKA_TOPIC='{name}')");
    broker.json(Method::POST, "/v1/sql", &json!({ "sql": sql }));
}

pub(super) fn record(shops: Shops, source: Source, n: u64, now_ms: i64) -> String {
    format!(r#"{{"key":"{n}","value":{}}}"#, shops.row(source, n, now_ms))
}

impl Pages {
    /// Returns when the pages of the first shops have all their rows.
    pub(super) fn open(broker: &Broker, shops: u64, queries: &[String], interval_ms: Option<u64>) -> Self {
        Self::open_sockets(broker, shops, &|shop| {
            let requests = queries.iter().map(|sql| {
                let mut request = json!({ "sql": sql, "params": vec![shop; sql.matches('?').count()] });
                if let Some(interval_ms) = interval_ms {
                    request["interval_ms"] = interval_ms.into();
                }
                request
            });
            ("/v1/ws".to_owned(), requests.collect())
        })
    }

    /// Opens a page with each ticket. The names of its queries are their numbers.
    pub(super) fn open_tickets(broker: &Broker, tickets: &[String], queries: usize) -> Self {
        Self::open_sockets(broker, tickets.len() as u64, &|page| {
            let requests = (0..queries).map(|index| json!({ "name": index.to_string() }));
            (format!("/v1/ws?ticket={}", tickets[page as usize]), requests.collect())
        })
    }

    /// `socket_of` returns the path of a page's socket, and what each of its subscriptions asks for.
    fn open_sockets(broker: &Broker, count: u64, socket_of: &dyn Fn(u64) -> (String, Vec<Value>)) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let seen = Arc::new(Seen::default());
        let pages = stream::iter(0..count).map(async |shop| {
            let (path, requests) = socket_of(shop);
            let mut socket = Socket::open(&broker.server, &path).await.expect("it opens");
            let tiles = requests.len();
            for (id, mut subscribe) in requests.into_iter().enumerate() {
                subscribe["type"] = "subscribe".into();
                subscribe["id"] = id.into();
                subscribe["versions"] = true.into();
                for message in [subscribe, json!({ "type": "credit", "id": id, "records": 1_000_000 })] {
                    socket.send(&message.to_string()).await.expect("it reads");
                }
            }
            let mut page = Page { shop, socket, seen: seen.clone(), rows: HashMap::new() };
            while page.rows.len() < tiles {
                page.receive().await;
            }
            page
        });
        let tasks = pages.buffer_unordered(OPENING_PAGES).map(|page| tokio::spawn(page.follow()));
        let tasks = runtime.block_on(tasks.collect());
        Self { tasks, _runtime: runtime, seen }
    }

    /// Like [`open`](Self::open), for the live form of some tiles.
    pub(crate) fn open_live(broker: &Broker, shops: u64, tiles: &[&str]) -> Self {
        Self::open(broker, shops, &tiles.iter().map(|sql| format!("LIVE {sql}")).collect::<Vec<_>>(), None)
    }
}

impl Seen {
    /// The number of versions that the pages have got since the last call.
    pub(crate) fn take_versions(&self) -> u64 {
        std::mem::take(&mut self.versions.lock().expect("no thread panics"))
    }

    /// Waits until that number is at least `count`.
    pub(crate) fn wait_for_versions(&self, count: u64) {
        let versions = self.versions.lock().expect("no thread panics");
        let waited = self.shown.wait_timeout_while(versions, Duration::from_secs(60), |versions| *versions < count);
        let (versions, wait) = waited.expect("no thread panics");
        assert!(!wait.timed_out(), "the pages have only {versions} of {count} versions");
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        assert!(std::thread::panicking() || !self.tasks.iter().any(JoinHandle::is_finished), "a page has failed");
    }
}

impl Page {
    async fn follow(mut self) {
        let mut pinged = Instant::now();
        loop {
            self.receive().await;
            if pinged.elapsed() > PING_INTERVAL {
                pinged = Instant::now();
                self.socket.send(r#"{"type":"ping","id":"ping"}"#).await.expect("it reads");
            }
        }
    }

    /// A page shows its rows at the end of their version.
    async fn receive(&mut self) {
        let frame: Value = serde_json::from_str(&next_frame(&mut self.socket).await).expect("a frame is JSON");
        let Some((tile, lines)) = frame["id"].as_u64().zip(frame["lines"].as_array()) else { return };
        for line in lines {
            match line["type"].as_str() {
                Some("row") if let Some(rows) = self.rows.get_mut(&tile) => rows.push(line["row"].clone()),
                Some("caught_up") => {
                    *self.seen.versions.lock().expect("no thread panics") += 1;
                    self.seen.shown.notify_one();
                    let rows = self.rows.insert(tile, Vec::new()).unwrap_or_default();
                    for (column, value) in rows.iter().filter_map(Value::as_object).flatten() {
                        self.seen.delays.note(self.shop, column, value.as_u64().unwrap_or(0));
                    }
                }
                Some("problem") => panic!("{line}"),
                _ => (),
            }
        }
    }
}
