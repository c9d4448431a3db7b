//! A result that lacks records says so wherever it is read: each way to read it, for each cause, with and without the
//! permission to read its source. Not here: failovers, and how long it says so (the tests of `levada-queries`), and the
//! dashboard.

use std::fs;

use futures_util::{SinkExt as _, StreamExt as _};
use levada_harness::Wait;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;

use crate::program::{COUNTS_UNKNOWN, Printed, Server, http_client, run};

/// The name of a result, the second record of its source, and the words for those who may read the source. The first
/// record is good.
const CAUSES: [(&str, &str, &[&str]); 4] = [
    ("r_good", r#"{"k":"a","t":1767300000001}"#, &[]),
    ("r_late", r#"{"k":"a","t":1767200000000}"#, &["1 record late", "raise GRACE PERIOD"]),
    ("r_skipped", r#"{"k":"a"}"#, &["1 record skipped", "missing or NULL"]),
    ("r_dead", "secret", &["1 record failed", "dead letters", "not JSON"]),
];

struct User<'a> {
    server: &'a Server,
    token: String,
    reads_sources: bool,
}

impl<'a> User<'a> {
    fn operator(server: &'a Server) -> Self {
        let token = fs::read_to_string(server.dir.join("operator-token")).expect("it was written");
        Self { server, token: token.trim().to_owned(), reads_sources: true }
    }

    fn levada(&self, args: &[&str], input: &str) -> Printed {
        run(self.server.command(args).env("LEVADA_TOKEN", &self.token), input.as_bytes())
    }

    async fn get(&self, path: &str) -> reqwest::Response {
        let request = http_client().get(format!("{}/v1/{path}", self.server.url));
        request.bearer_auth(&self.token).send().await.expect("a response")
    }

    /// The warning and the omissions of a description.
    async fn notes(&self, path: &str) -> String {
        let body: Value = self.get(path).await.error_for_status().expect(path).json().await.expect("JSON");
        let notes = body["omissions"].as_array().into_iter().flatten().chain([&body["warning"]]);
        notes.filter_map(Value::as_str).collect()
    }

    async fn sql(&self, sql: &str) -> Vec<Value> {
        let request = http_client().post(format!("{}/v1/sql", self.server.url)).bearer_auth(&self.token);
        let request = request.header("accept", "application/json").json(&json!({ "sql": sql, "wait_ms": 60_000 }));
        let body: Value = request.send().await.expect("a response").json().await.expect("JSON");
        body["lines"].as_array().unwrap_or_else(|| panic!("{sql}: {body}")).clone()
    }

    async fn websocket(&self, sql: &str) -> Vec<Value> {
        let address = format!("127.0.0.1:{}", self.server.port());
        let mut request = format!("ws://{address}/v1/ws").into_client_request().expect("a URL");
        let protocols = format!("levada.v1, levada.token.{}", self.token);
        request.headers_mut().insert("sec-websocket-protocol", protocols.parse().expect("a header"));
        let stream = TcpStream::connect(address).await.expect("it listens");
        let (mut socket, _) = tokio_tungstenite::client_async(request, stream).await.expect("a WebSocket");
        for frame in
            [json!({ "type": "subscribe", "id": 1, "sql": sql }), json!({ "type": "credit", "id": 1, "records": 9 })]
        {
            socket.send(Message::text(frame.to_string())).await.expect("it is open");
        }
        let mut lines: Vec<Value> = Vec::new();
        while lines.last().is_none_or(|last| last["type"] != "end") {
            let Message::Text(text) = socket.next().await.expect("it is open").expect("a frame") else { continue };
            let frame: Value = serde_json::from_str(&text).expect("JSON");
            assert_ne!(frame["type"], "error", "{frame}");
            lines.extend(frame["lines"].as_array().cloned().unwrap_or_default());
        }
        lines
    }

    /// What each way to read a result says about it.
    async fn read_everywhere(&self, result: &str) -> Vec<(String, String)> {
        let mut said = Vec::new();
        for sql in [
            format!("SELECT n FROM {result}_next"),
            format!("SELECT n FROM {result}"),
            format!("SELECT n FROM {result} EMIT CHANGES LIMIT 1"),
            format!("SELECT n FROM r_keys JOIN {result}_rows r WITHIN 1 DAY ON r_keys.k = r.k"),
            format!("DESCRIBE {result}"),
            format!("CREATE STREAM r_new AS SELECT n FROM {result}_rows; DROP STREAM r_new DELETE TOPIC"),
        ] {
            let warnings = warnings_of(&self.sql(&sql).await);
            said.push((sql, warnings));
        }
        said.push(("WebSocket".into(), warnings_of(&self.websocket(&format!("SELECT n FROM {result}")).await)));
        let queries = self.sql("SHOW QUERIES").await;
        for name in [result.to_owned(), format!("{result}_next")] {
            let row = &queries.iter().find(|line| line["row"]["name"] == name).expect("it is listed")["row"];
            said.push((format!("SHOW QUERIES, {name}"), row["message"].as_str().unwrap_or_default().to_owned()));
        }
        let mut paths = vec![format!("topics/{result}"), format!("processors/{result}")];
        if self.reads_sources {
            paths.push(format!("processors/{result}/state"));
            paths.push(format!("processors/{result}/explain?key=a&window_start=1767300000000"));
        }
        for path in paths {
            let notes = self.notes(&path).await;
            said.push((path, notes));
        }
        for (key, status) in [("a", 200), ("none", 404)] {
            let response = self.get(&format!("topics/{result}_next/lookup?key={key}")).await;
            assert_eq!(response.status(), status);
            let header = response.headers().get("levada-omissions").map(|header| header.to_str().expect("text"));
            said.push((format!("look-up of {key}"), header.unwrap_or_default().to_owned()));
        }
        let select = format!("SELECT n FROM {result}");
        let next = format!("{result}_next");
        let mut commands = vec![vec!["sql", &select], vec!["topic", "lookup", &next, "a"]];
        commands.extend([vec!["topic", "describe", result], vec!["processor", "describe", result]]);
        if self.reads_sources {
            commands.push(vec!["processor", "state", result]);
        }
        for args in commands {
            let printed = self.levada(&args, "");
            let all = printed.err.clone() + &printed.ok();
            said.push((args.join(" "), all.lines().filter(|line| line.starts_with("warning: ")).collect()));
        }
        said
    }

    /// Repeats [`read_everywhere`](Self::read_everywhere) until the coordinators have answered each read in time.
    async fn read_with_counts(&self, result: &str) -> Vec<(String, String)> {
        let wait = Wait::patient();
        loop {
            let said = self.read_everywhere(result).await;
            if said.iter().all(|(_, text)| !text.contains(COUNTS_UNKNOWN)) {
                return said;
            }
            wait.pause(&format!("the counts of {result} are known: {said:?}")).await;
        }
    }

    async fn assert_is_told(&self) {
        for (result, _, details) in CAUSES {
            for (door, text) in self.read_with_counts(result).await {
                let is_right = if details.is_empty() {
                    text.is_empty()
                } else if self.reads_sources {
                    text.contains("offset 1 of secret") && details.iter().all(|words| text.contains(words))
                } else {
                    text.contains("lacks records: 1 ") && !text.contains("secret") && !text.contains("offset")
                };
                assert!(is_right && !text.contains("_ms"), "{result}, {door}, {}: {text}", self.reads_sources);
            }
        }
    }
}

fn warnings_of(lines: &[Value]) -> String {
    lines.iter().filter_map(|line| line["detail"].as_str()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_skipped_and_dead_records_show_wherever_a_result_is_read_also_after_a_restart() {
    let dir = TempDir::new().expect("a temporary directory");
    let flags = ["--auth=on", "--modules=false"];
    let server = Server::on(dir.path(), &flags);
    let operator = User::operator(&server);
    operator.sql("CREATE STREAM r_keys (k STRING); INSERT INTO r_keys VALUES ('a')").await;
    for (result, second, _) in CAUSES {
        let source = format!("secret_{result}");
        let statements = format!(
            "CREATE STREAM {source} (k STRING, t BIGINT) WITH (TIMESTAMP='t');
             INSERT INTO {source} VALUES ('a', 1767300000000);
             CREATE TABLE {result} AS SELECT k, COUNT(*) AS n FROM {source}
               WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS, RETENTION 36500 DAYS) GROUP BY k;
             CREATE STREAM {result}_rows (k STRING, n BIGINT) WITH (KAFKA_TOPIC='{result}');
             CREATE TABLE {result}_next AS SELECT k, MAX(n) AS n FROM {result}_rows GROUP BY k"
        );
        let lines = operator.sql(&statements).await;
        let mut warnings = lines.iter().filter_map(|line| line["detail"].as_str());
        assert!(warnings.all(|warning| warning.contains(COUNTS_UNKNOWN)), "{lines:?}");
        operator.levada(&["produce", &source, "--format=text"], second).ok();
    }
    operator.levada(&["grant", "reader", "develop", "r_"], "").ok();
    let token = operator.levada(&["token", "create", "reader"], "").ok().trim().to_owned();
    operator.assert_is_told().await;

    assert!(server.terminate().0.success());
    let server = Server::on(dir.path(), &flags);
    User::operator(&server).assert_is_told().await;
    User { server: &server, token, reads_sources: false }.assert_is_told().await;
}
