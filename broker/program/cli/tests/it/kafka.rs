//! The Kafka listener of the program: its options, the same records as over HTTP, and hostile clients.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpListener};

use levada_harness::patiently;
use levada_kafka::messages::{api_versions, fetch, metadata, produce};
use levada_kafka::{ErrorCode, TestClient};
use levada_log::{Batch, BatchBuilder, NewBatch};
use levada_model::{Compression, Header, LeaderEpoch, Offset, Record, Timestamp};
use rustix::process::{Resource, Signal, getrlimit, setrlimit};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{Running, http_client, levada, program, slowly};

const LISTEN: &str = "--kafka-listen=127.0.0.1:0";

/// A broker whose log is in a file.
struct Broker {
    running: Running,
    ready: Value,
    dir: TempDir,
}

impl Broker {
    fn start(flags: &[&str]) -> Self {
        let dir = TempDir::new().expect("a temporary directory");
        let mut command = program();
        command.args(["serve", "--output=json", "--modules=false", "--listen=127.0.0.1:0"]).args(flags);
        command.stderr(File::create_new(dir.path().join("log")).expect("a file"));
        let running = Running::start(command.arg("--data-dir").arg(dir.path().join("data")));
        Self { ready: serde_json::from_str(&running.line()).expect("the ready line is JSON"), running, dir }
    }

    fn address(&self) -> SocketAddr {
        serde_json::from_value(self.ready["kafka_address"].clone()).expect("an address")
    }

    async fn client(&self) -> TestClient {
        TestClient::connect(self.address()).await
    }

    fn url(&self, path: &str) -> String {
        format!("{}{path}", self.ready["url"].as_str().expect("a url"))
    }

    async fn get(&self, path: &str, media: &str) -> Vec<u8> {
        let response = http_client().get(self.url(path)).header("accept", media).send().await.expect("a response");
        response.error_for_status().expect("success").bytes().await.expect("a body").into()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("log")).expect("readable")
    }

    /// The broker's resident memory.
    #[cfg(target_os = "linux")]
    fn memory_kib(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.running.pid())).expect("it runs");
        let number = status.split_whitespace().skip_while(|word| *word != "VmRSS:").nth(1);
        number.and_then(|number| number.parse().ok()).expect("a number")
    }
}

#[tokio::test]
async fn records_of_one_protocol_are_read_over_the_other_byte_for_byte() {
    let mut broker = Broker::start(&[LISTEN]);
    let records = json!({ "records": [{ "key": "from", "value": { "over": "http" } }] });
    let stored = http_client().post(broker.url("/v1/topics/__both/records")).json(&records).send().await;
    stored.and_then(reqwest::Response::error_for_status).expect("it is stored");

    let mut builder = BatchBuilder::new(NewBatch { compression: Compression::Snappy, ..NewBatch::default() }, 0);
    let headers = vec![Header { name: "empty".into(), value: None }];
    builder.push(Timestamp(-1), &Record { key: Some((0..=255).collect()), value: Some("[1.10]".into()), headers });
    let sent = builder.finish().expect("a batch").stamp(Offset(1), LeaderEpoch(0));
    let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(sent.bytes()[..].into()) }];
    let topic_data = vec![produce::TopicProduceData { name: "__both".into(), partition_data, ..Default::default() }];
    let mut client = broker.client().await;
    client.call_in(9, &produce::Request { acks: -1, topic_data, ..Default::default() }).await;

    let partitions = vec![fetch::Partition { partition_max_bytes: 1 << 20, ..Default::default() }];
    let topics = vec![fetch::Topic { topic: "__both".into(), partitions, ..Default::default() }];
    let fetched = client.call_in(12, &fetch::Request { topics, ..Default::default() }).await;
    let mut bytes = fetched.responses[0].partitions[0].records.0[0].clone();
    let path = "/v1/topics/__both/partitions/0/records";
    assert_eq!(bytes, broker.get(path, "application/vnd.levada.record-batch").await);
    let first = Batch::parse(&mut bytes).expect("a batch").records().expect("plain").next().expect("a record");
    assert_eq!(first.expect("valid").record.value, Some(r#"{"over":"http"}"#.into()));
    assert_eq!(bytes, sent.bytes());
    assert!(String::from_utf8_lossy(&broker.get(path, "application/json").await).contains("[1.10]"));

    let metrics = broker.get("/metrics", "*/*").await;
    assert!(String::from_utf8_lossy(&metrics).contains("levada_kafka_requests_total{api=\"Produce\"} 1"));
    broker.running.signal(Signal::TERM);
    assert!(broker.running.wait().success(), "an open connection does not prevent a clean shutdown");
}

#[tokio::test]
async fn no_protocol_adds_a_second_row_with_a_key_in_another_spelling() {
    let broker = Broker::start(&[LISTEN]);
    let sql = |text: &str| levada(&["sql", "--output=csv", "--url", &broker.url(""), text]).ok();
    sql("CREATE TABLE t (id INT PRIMARY KEY, n INT); INSERT INTO t VALUES (7, 1)");

    let mut builder = BatchBuilder::new(NewBatch { compression: Compression::Snappy, ..NewBatch::default() }, 0);
    for key in ["8.0", "7.0"] {
        builder.push(Timestamp(-1), &Record { key: Some(key.into()), value: Some("{}".into()), headers: Vec::new() });
    }
    let sent = builder.finish().expect("a batch").stamp(Offset(0), LeaderEpoch(0));
    let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(sent.bytes()[..].into()) }];
    let topic_data = vec![produce::TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
    let request = produce::Request { acks: -1, topic_data, ..Default::default() };
    let result = broker.client().await.call_in(9, &request).await.responses.remove(0).partition_responses.remove(0);
    assert_eq!((result.error_code, result.record_errors[0].batch_index), (ErrorCode::INVALID_RECORD, 1));

    for (path, media, body) in [
        ("/v1/topics/t/records", "application/json", json!({"records": [{"key": "007", "value": {}}]})),
        ("/v1/topics/t/values?key_pointer=/id", "application/json", json!({"id": "7.0"})),
        ("/topics/t", "application/vnd.kafka.binary.v2+json", json!({"records": [{"key": "Ny4w", "value": "e30="}]})),
        (
            "/v1/transactions/execute",
            "application/json",
            json!({"records": [{"topic": "t", "key": "7.0", "value": {}}]}),
        ),
    ] {
        let post = http_client().post(broker.url(path)).header("content-type", media).body(body.to_string());
        let response = post.send().await.expect("a response");
        assert_eq!(response.status(), 422, "{path}");
        let text = response.text().await.expect("a body");
        assert!(text.contains("in another spelling"), "{path}: {text}");
    }
    assert_eq!(sql("SELECT id, n FROM t").lines().collect::<Vec<_>>(), ["id,n", "7,1"]);
}

#[test]
fn a_new_partition_count_for_a_compacted_topic_needs_consent() {
    let server = crate::program::Server::new(&["--modules=false"]);
    server.levada(&["topic", "create", "t", "--config=cleanup.policy=compact"]).ok();
    server.pipe(&["produce", "t", "--key=a"], "1\n").ok();
    assert!(server.levada(&["topic", "alter", "t", "--partitions=2"]).failed(1).contains("--yes"));
    server.levada(&["topic", "alter", "t", "--partitions=2", "--yes"]).ok();
}

#[test]
fn the_answer_to_shrinking_a_topic_says_that_kafka_producers_keep_its_partitions() {
    let server = crate::program::Server::new(&["--modules=false"]);
    server.levada(&["topic", "create", "t", "--partitions=2"]).ok();
    server.pipe(&["produce", "t", "--partition=1"], "1\n").ok();
    assert!(server.levada(&["topic", "alter", "t", "--partitions=1"]).ok().contains("Kafka clients still see"));
    assert!(!server.levada(&["topic", "alter", "t", "--partitions=2"]).ok().contains("Kafka"));
}

#[tokio::test]
async fn the_listener_is_off_by_default_and_its_options_are_checked() {
    assert_eq!(Broker::start(&[]).ready.get("kafka_address"), None);
    let broker = Broker::start(&[LISTEN, "--kafka-advertise=kafka.example:7", "--auth=off"]);
    assert_eq!(broker.client().await.call(&metadata::Request::default()).await.brokers[0].host, "kafka.example");
    let taken = format!("--kafka-listen={}", broker.address());
    let dir = format!("--data-dir={}", broker.dir.path().join("other").display());
    for (flags, code, words) in [
        (&["--kafka-advertise=a:1"][..], 2, "it needs --kafka-listen"),
        (&[LISTEN, "--kafka-advertise=a"], 2, "expected the host and the port"),
        (&[&taken, "--demo"], 1, "choose another address with --kafka-listen"),
    ] {
        let error = levada(&[&["serve", "--listen=127.0.0.1:0", &dir], flags].concat()).failed(code);
        assert!(error.contains(words), "{error}");
    }
}

#[tokio::test]
async fn each_listener_gives_its_own_address_and_the_flags_of_the_disk_reach_the_node() {
    let broker = Broker::start(&[
        "--kafka-listen=127.0.0.1:0,inside=127.0.0.1:0",
        "--kafka-advertise=outer.example:7,inside=inner.example:8",
        "--auth=off",
        "--disk-min-free-bytes=9000000000000000",
    ]);
    let inside = serde_json::from_value(broker.ready["kafka_listeners"]["inside"].clone()).expect("an address");
    for (address, host) in [(broker.address(), "outer.example"), (inside, "inner.example")] {
        assert_eq!(TestClient::connect(address).await.call(&metadata::Request::default()).await.brokers[0].host, host);
    }
    patiently("the node logs its disk", async || broker.log().contains("producers are rejected")).await;
}

#[test]
fn the_demo_continues_with_a_warning_if_its_kafka_port_is_taken() {
    let taken = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 9092)));
    let broker = Broker::start(&["--demo"]);
    match broker.ready["kafka_address"].as_str() {
        // Another thread writes the log, so the ready line can come first.
        None => slowly().block_until("the log has the warning", || {
            broker.log().contains("warning: the demo runs without Kafka clients")
        }),
        // Another program had the port, and has ended since.
        Some(address) => assert!(taken.is_err() && address == "127.0.0.1:9092"),
    }
}

#[tokio::test]
async fn a_hostile_frame_ends_its_connection_with_a_clear_log_line() {
    // After ten in a second, these lines are no warnings.
    let broker = Broker::start(&[LISTEN, "--body-timeout-ms=200", "--log-level=levada_kafka=debug"]);
    for (bytes, words) in [
        (&b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"[..], "sent HTTP to the Kafka port"),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc", "began TLS"),
        (b"\xff\xff\xff\xff\0\x03\0\x01", "invalid length -1 of a request"),
        (b"\0\0\0\0\0\x03\0\x01", "invalid length 0 of a request"),
        (b"\x7f\xff\xff\xff\0\0\0\x09", "invalid length 2147483647 of a request: expected 10 to 104857600"),
        (b"\x01\0\0\x01\0\x03\0\x01", "invalid length 16777217 of a request: expected 10 to 16777216"),
        (b"\0\0\0\x0a\0\x29\0\x01", "API key 41"),
        (b"\0\0\0\x0a\0\0\0\x02", "unsupported version 2 of Produce: expected 3 to 13"),
        (b"\0\0\0\x0e\0\x03\0\x01\0\0\0\x01\xff\xff\x7f\xff\xff\xff", "Metadata version 1: invalid topics: it needs"),
        (b"\0\0\0\x0e\0\x03\0\0\0\0\0\x01\xff\xff\xff\xff\xff\xff", "invalid topics: it must not be null"),
        (b"\x06\0\0\0\0\0\0\x09half", "stalled after 8 bytes of a request"),
    ] {
        let mut client = broker.client().await;
        client.send_bytes(bytes).await;
        assert_eq!(client.receive_frame().await, None);
        patiently(words, async || broker.log().contains(words)).await;
    }
    broker.client().await.call(&api_versions::Request::default()).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn ten_thousand_silent_connections_need_little_memory_and_keep_no_client_out() {
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).expect("a process may raise its limit so far");
    // The other tests of this process need files too.
    let count = files.maximum.map_or(10_000, |max| (max / 2).min(10_000));
    let broker = Broker::start(&[LISTEN]);
    let before = broker.memory_kib();
    let mut silent = Vec::new();
    let mut open = Vec::new();
    for number in 1..=count {
        // From other addresses, so that none takes the port of a broker that another test restarts.
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.bind(SocketAddr::from(([127, 0, 1, 1 + (number % 200) as u8], 0))).expect("a free port");
        silent.push(socket.connect(broker.address()).await.expect("the broker listens"));
        if number % 100 == 0 {
            let mut client = broker.client().await;
            client.call(&api_versions::Request::default()).await;
            // It announces 96 MiB, and sends none of them.
            client.send_bytes(b"\x06\0\0\0\0\0\0\x09").await;
            open.push(client);
        }
    }
    let grown_kib = broker.memory_kib().saturating_sub(before);
    assert!(grown_kib < 100 << 10, "{grown_kib} KiB for {count} connections");
}
