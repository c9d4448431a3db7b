//! `levada queue`, and what a queue keeps when the broker is killed.

use axum::Router;
use axum::http::HeaderMap;
use axum::routing::post;
use levada_api::{ErrorCode, Receive, TransactionAccept};
use levada_client::{Client, ExecuteRecord, ExecuteTransaction, NewRecord};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::program::{PATIENCE, Printed, Server, run, slowly, write_file};

/// The test's own server on loopback, which responds with 200 until the runtime ends.
pub(crate) struct Endpoint {
    pub(crate) address: String,
    requests: mpsc::UnboundedReceiver<(HeaderMap, String)>,
}

impl Endpoint {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        let (sender, requests) = mpsc::unbounded_channel();
        let handler = move |headers: HeaderMap, body: String| async move {
            sender.send((headers, body)).expect("the test waits")
        };
        tokio::spawn(axum::serve(listener, Router::new().route("/", post(handler))).into_future());
        Self { address, requests }
    }

    /// The headers and the body of the next request.
    pub(crate) async fn next(&mut self) -> (HeaderMap, String) {
        tokio::time::timeout(PATIENCE, self.requests.recv()).await.expect("in time").expect("a request")
    }

    /// The headers and the body of the next request, if one has arrived.
    pub(crate) fn try_next(&mut self) -> Option<(HeaderMap, String)> {
        self.requests.try_recv().ok()
    }
}

/// A broker with the queue `q` for the topic `t`, which has these values. No lock expires during a test.
fn server(flags: &[&str], values: &[&str]) -> Server {
    let server = Server::new(flags);
    levada(&server, "topic create t").ok();
    server.store("t", &values.iter().copied().map(NewRecord::text).collect::<Vec<_>>());
    let created = levada(&server, "queue create q --topic t --config share.record.lock.duration.ms=3600000").ok();
    assert_eq!(created, "created queue q for topic t\n");
    server
}

fn levada(server: &Server, line: &str) -> Printed {
    server.levada(&line.split(' ').collect::<Vec<_>>())
}

fn describe(server: &Server) -> Value {
    levada(server, "queue describe q --output json").json()
}

/// Receives one record, which must have this delivery count and value. Returns its receipt.
#[track_caller]
fn receive(server: &Server, expected: &str) -> String {
    let printed = levada(server, "queue receive q --wait-ms 60000").ok();
    let (receipt, rest) = printed.split_once(' ').expect("a record");
    assert_eq!(rest, format!("{expected}\n"));
    receipt.to_owned()
}

#[test]
fn a_worker_accepts_releases_extends_and_rejects_by_receipts() {
    let server = server(&[], &["{\n\t\"a\": \"\\n \"\n}", "b\n\\n\x1b[2J", "d\ne"]);
    let first = receive(&server, r#"1 {"a": "\n "}"#);
    let stale = receive(&server, r"1 b\n\\n\u{1b}[2J");
    assert_eq!(
        levada(&server, &format!("queue extend q {first} {stale} --lock-ms 7200000")).ok(),
        "acknowledged 2 receipts\n"
    );
    levada(&server, &format!("queue release q {stale} --delay-ms 0")).ok();
    let second = receive(&server, r"2 b\n\\n\u{1b}[2J");

    let partly = levada(&server, &format!("queue accept q {first} {stale}"));
    assert_eq!(partly.out, "acknowledged 1 receipt\n");
    assert!(partly.failed(1).contains(&format!("receipt {stale} is refused: ")));
    assert!(levada(&server, &format!("queue accept q {stale}")).failed(1).contains("lock-lost"));

    levada(&server, &format!("queue reject q {second} --reason too-odd")).ok();
    slowly().block_until("the dead letter is stored", || describe(&server)["dead_letters"] == 1);
    assert!(levada(&server, "dlq show t.dead-letter").ok().contains("too-odd"));

    let records = levada(&server, "queue receive q --max 9 --output json").json();
    assert_eq!((&records[0]["value_text"], &records[1]), (&json!("d\ne"), &Value::Null));
    let last = records[0]["receipt"].as_str().expect("a receipt");
    levada(&server, &format!("queue release q {last} --delay-ms 3600000")).ok();
    assert_eq!(levada(&server, "queue receive q --output json").ok(), "[]\n");
    let text = levada(&server, "queue describe q").ok();
    assert!(
        text.starts_with("queue q, active\nlag 1 (0 locked, 1 delayed); 1 dead letter, 0 discarded, 0 lost\n"),
        "{text}"
    );
    assert!(text.contains("\nthe first delayed record waits until 2"), "{text}");
}

#[test]
fn alter_changes_only_the_named_settings_and_create_changes_none() {
    let server = server(&[], &["a"]);
    let mut expected = describe(&server)["config"].clone();
    levada(&server, "queue alter q --config delay.header=17 --config share.renew.acknowledge.enable=false").ok();
    expected["delay.header"] = json!("17");
    expected["share.renew.acknowledge.enable"] = json!(false);
    for (line, code, error) in [
        ("queue create q --topic t", 1, "already exists"),
        ("queue alter q --reset odrer", 2, "there is no setting odrer"),
        ("queue alter q --config odrer=key", 1, "unknown-config"),
        ("queue alter q --config retry.backoff.ms=soon", 1, "invalid-config"),
        ("queue alter q --config order=key", 1, "queue-conflict"),
        ("queue alter other --config order=key", 1, "`levada queue list`"),
    ] {
        let printed = levada(&server, line).failed(code);
        assert!(printed.contains(error), "{line}: {printed}");
    }
    assert_eq!(describe(&server)["config"], expected);
    expected["share.record.lock.duration.ms"] = json!(30_000);
    assert_eq!(
        levada(&server, "queue alter q --reset share.record.lock.duration.ms --output json").json()["config"],
        expected
    );
}

#[test]
fn a_queue_is_paused_reset_listed_and_deleted() {
    let server = server(&[], &["a"]);
    levada(&server, "queue create late --topic t --from latest").ok();
    levada(&server, "queue pause q").ok();
    let empty = levada(&server, "queue receive q");
    assert!(empty.err.contains("paused"), "{empty:?}");
    assert_eq!(empty.ok(), "");
    let list = levada(&server, "queue list").ok();
    let rows: Vec<_> = list.lines().skip(1).map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(rows, ["late t active 0 0 0 0", "q t paused 1 0 0 0"]);
    levada(&server, "queue resume q").ok();
    levada(&server, &format!("queue accept q {}", receive(&server, "1 a"))).ok();
    levada(&server, "queue reset q --to 2020-01-01").ok();
    receive(&server, "1 a");
    assert!(levada(&server, "queue delete q").failed(2).contains("--yes"));
    levada(&server, "queue delete q --yes").ok();
    assert!(levada(&server, "queue describe q").failed(1).contains("queue-not-found"));
    let error = levada(&server, &format!("queue webhook set late {}", server.url)).failed(1);
    assert!(error.contains("address-not-allowed") && error.contains("--webhook-allow"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_gets_its_secret_values_from_files_and_variables_and_never_prints_them() {
    let mut endpoint = Endpoint::start().await;
    let address = endpoint.address.clone();
    let server = tokio::task::block_in_place(|| {
        server(&["--webhook-allow", &address, "--webhook-reply-allow", &address], &["1", "2"])
    });
    let dir = TempDir::new().expect("a directory");
    let file = dir.path().join("login");
    write_file(&file, "Bearer hidden-1\r\n");

    let set = format!("queue webhook set q http://{address}/");
    for wrong in ["--header hidden", "--header A=hidden --header A=hidden", "--header A=env:UNSET", "--secret @missing"]
    {
        assert!(!levada(&server, &format!("{set} {wrong}")).failed(2).contains("hidden"), "{wrong}");
    }
    let steps = r#"[{"filter":{"json":"","greater":1}}]"#;
    let line = format!("{set} --steps {steps} --header Authorization=@{} --header X-Key:env:KEY", file.display());
    let created = run(server.command(&line.split(' ').collect::<Vec<_>>()).env("KEY", "hidden-2"), b"").ok();
    assert!(created.contains("whsec_") && !created.contains("hidden"), "{created}");
    let (headers, body) = endpoint.next().await;
    assert_eq!(
        (headers["authorization"].as_bytes(), headers["x-key"].as_bytes()),
        (&b"Bearer hidden-1"[..], &b"hidden-2"[..])
    );
    assert_eq!(body, "2");

    let shown = levada(&server, "queue webhook show q").ok();
    assert!(shown.contains(&address) && !shown.contains("whsec_") && !shown.contains("hidden"), "{shown}");
    let changed =
        levada(&server, &format!("{set} --concurrency 3 --timeout-ms 9000 --body record --output json")).json();
    assert_eq!((&changed["steps"][0]["filter"]["greater"], changed["header_names"].is_array()), (&json!(1), true));
    let cleared = levada(&server, &format!("{set} --no-headers --steps [] --output json")).json();
    let settings = ["steps", "header_names", "concurrency", "timeout_ms", "body"].map(|name| &cleared[name]);
    assert_eq!(json!(settings), json!([[], null, 3, 9000, "record"]));
    levada(&server, "topic create out").ok();
    levada(&server, &format!("{set} --reply-topic out --reply-with-record")).ok();
    assert!(levada(&server, &format!("{set} --concurrency 1")).ok().contains("out, with the record"));
    assert!(!levada(&server, &format!("{set} --no-replies")).ok().contains("reply topic"));
    assert!(levada(&server, "queue webhook delete q").failed(2).contains("--yes"));
    levada(&server, "queue webhook delete q --yes").ok();
    assert!(levada(&server, "queue webhook show q").failed(1).contains("webhook-not-found"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_stores_the_output_of_a_record_once() {
    let server = tokio::task::block_in_place(|| server(&[], &["a"]));
    let client = Client::new(&server.url).expect("a valid address");
    let received = client.receive("q", &Receive::default()).await.expect("a record");
    let accept = TransactionAccept { queue: "q".to_owned(), receipts: vec![received.records[0].receipt.clone()] };
    let output = ExecuteRecord { topic: "out".to_owned(), record: NewRecord::json("1.50").expect("JSON") };
    let transaction = ExecuteTransaction { records: vec![output], group_offsets: None };
    levada(&server, "topic create out").ok();
    client.execute_and_accept(&transaction, &accept, None).await.expect("it has the lock");
    let error = client.execute_and_accept(&transaction, &accept, None).await.expect_err("the record is finished");
    assert_eq!(error.problem().map(|problem| problem.code), Some(ErrorCode::LockLost));
    assert_eq!(levada(&server, "consume out").ok(), "1.50\n");
}

#[test]
fn locks_counts_and_accepts_survive_a_kill() {
    let server = server(&[], &["accepted", "locked", "released", "delayed", "new"]);
    let [accepted, locked, released, delayed] =
        ["1 accepted", "1 locked", "1 released", "1 delayed"].map(|expected| receive(&server, expected));
    levada(&server, &format!("queue release q {released} --delay-ms 0")).ok();
    levada(&server, &format!("queue release q {delayed} --delay-ms 3600000")).ok();
    levada(&server, &format!("queue accept q {accepted}")).ok();
    server.running.signal(Signal::KILL);
    let dir = server.ended().1.expect("it is its own");

    let server = Server::on(dir.path(), &[]);
    slowly()
        .block_until("the coordinator has loaded the queue", || levada(&server, "queue describe q").code == Some(0));
    receive(&server, "2 released");
    receive(&server, "1 new");
    assert_eq!(levada(&server, "queue receive q").ok(), "");
    levada(&server, &format!("queue extend q {locked}")).ok();
    let queue = describe(&server);
    assert_eq!([&queue["lag"], &queue["locked"], &queue["delayed"]], [4, 3, 1]);
}
