//! The routes and the metrics of webhooks, and a webhook on a materialized view. Not here: the rules of their requests,
//! which the tests of `levada_webhooks` check.

use http::Method;
use levada_harness::patiently;
use levada_node::NodeOptions;
use serde_json::{Value, json};
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{put, store};
use crate::harness::Harness;
use crate::log::Log;
use crate::raw::PATIENCE;
use crate::secured::Secured;

const PATH: &str = "/v1/queues/g/webhook";

/// The test's own server on loopback, which responds with 503 until the test ends.
pub(crate) struct Endpoint {
    address: String,
}

impl Endpoint {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.expect("a connection");
                tokio::spawn(refuse(stream));
            }
        });
        Self { address }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    /// Lets a node call this server, and no other.
    pub(crate) fn allow(&self, options: &mut NodeOptions) {
        options.webhook_allow = vec![self.address.clone()];
    }
}

async fn refuse(mut stream: TcpStream) -> io::Result<u64> {
    stream.readable().await?;
    stream.write_all(b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").await?;
    io::copy(&mut stream, &mut io::sink()).await
}

#[tokio::test]
async fn a_failing_webhook_shows_in_the_metrics_and_its_secrets_show_nowhere() {
    let endpoint = Endpoint::start().await;
    let mut log = Log::record();
    let node = Secured::start(|options| endpoint.allow(options)).await;
    node.topic("t").await;
    put(&node, "g", "t", json!({})).await.expect(201);
    let url = endpoint.url();
    let headers = json!({ "authorization": "Bearer 31415926" });
    let created = node.json(Method::PUT, PATH, &json!({ "url": url, "headers": headers })).await.expect(201).json();
    let secret = created["secret"].as_str().and_then(|text| text.strip_prefix("whsec_")).expect("a secret");
    store(&node, "t", 1).await;
    patiently("a request has failed", async || node.get(PATH).await.json()["last_error"].is_object()).await;
    for name in ["requests_total", "failures_total", "failures_in_a_row"] {
        assert!(node.metric(&format!(r#"levada_webhook_{name}{{queue="g"}}"#)).await > 0, "{name}");
    }

    let mut answers = Vec::new();
    for (body, status) in [
        (json!({ "url": url, "concurrency": 2 }), 200),
        (json!({ "url": url, "secret": created["secret"], "headers": headers }), 200),
        (json!({ "url": url, "secret": "31415926" }), 422),
        (json!({ "url": url, "headers": { "authorization": "31415926\n" } }), 422),
        (json!({ "url": url, "headers": { "webhook-id": "31415926" } }), 422),
        (json!({ "url": url.replace("//", "//user:31415926@") }), 422),
    ] {
        answers.push(node.json(Method::PUT, PATH, &body).await.expect(status));
    }
    for path in [PATH, "/v1/queues", "/metrics", "/v1/topics/__audit/records?from=earliest"] {
        answers.push(node.get(path).await.expect(200));
    }
    let texts = answers.iter().map(|answer| String::from_utf8_lossy(&answer.body).into_owned());
    for text in texts.chain([log.text_so_far()]) {
        assert!(!text.contains(secret) && !text.contains("31415926"), "{text}");
    }
}

/// Responds to the next request with 204, and returns its body.
async fn accept_json(listener: &TcpListener) -> io::Result<Value> {
    let (mut stream, _) = listener.accept().await?;
    let mut request = String::new();
    loop {
        request.push(stream.read_u8().await?.into());
        if let Some(body) = request.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str(body).ok()) {
            stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n").await?;
            return Ok(body);
        }
    }
}

#[tokio::test]
async fn one_view_and_one_webhook_call_when_an_order_is_overdue() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    let node = Harness::start(|options| options.webhook_allow = vec![address.to_string()]).await;
    let sql = "CREATE TABLE orders (id INT PRIMARY KEY, status STRING, due TIMESTAMP);
        CREATE MATERIALIZED VIEW overdue AS SELECT id FROM orders WHERE status = 'new' AND due < NOW();
        INSERT INTO orders VALUES (1, 'shipped', NOW()), (2, 'new', NOW() + INTERVAL '1' DAY)";
    node.json(Method::POST, "/v1/sql", &json!({ "sql": sql })).await.expect(200);
    put(&node, "g", "overdue", json!({})).await.expect(201);
    let steps = json!([{ "filter": { "json": "/id", "exists": true } }]);
    let webhook = json!({ "url": format!("http://{address}/"), "steps": steps, "concurrency": 1 });
    node.json(Method::PUT, PATH, &webhook).await.expect(201);

    for id in [3, 4] {
        let sql = format!(
            "UPDATE orders SET status = 'shipped' WHERE id = 3;
            INSERT INTO orders VALUES ({id}, 'new', NOW() + INTERVAL '1' SECOND)"
        );
        node.json(Method::POST, "/v1/sql", &json!({ "sql": sql })).await.expect(200);
        let body = timeout(PATIENCE, accept_json(&listener)).await.expect("a call").expect("a request");
        assert_eq!(body, json!({ "id": id }));
    }
}
