//! What only the routes of mirrors decide, and a server that passes their check. Not here: what a mirror does, which
//! `.ci/postgres` tests with real servers.

use http::Method;
use levada_node::NodeOptions;
use serde_json::json;
use tokio::io::{self, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::log::Log;
use crate::secured::Secured;

/// Stands for NULL in a row.
const NULL: &str = "null";
/// A table without a key, as the catalog describes it.
const TABLE: &str = r#"{"id": 2, "schema": "public", "name": "notes", "identity": "d", "role": "app", "may_use_schema": true,
    "has_policies": false, "is_partitioned": false, "is_via_root": false, "columns": [], "indexes": [], "partitions": [],
    "version": "", "storage": {"history": "", "column_count": 0, "files": [], "filled_columns": []}}"#;
/// A part of a query, and its row. The first that fits counts. Any other query has no rows.
const ANSWERS: [(&str, &[&str]); 8] = [
    ("'server_version_num'", &["1", "150000"]),
    ("'wal_level'", &["logical", "f", "", "levada", "-1"]),
    ("'max_replication_slots'", &["10", "10", "0", "0", "f"]),
    ("pg_postmaster_start_time", &["1", "0/100", "0/100", "8192", "16777216"]),
    ("string_agg(name", &["orders"]),
    ("catalog_sum", &["1", "1:1:"]),
    ("'levada'", &["1", "t", NULL]),
    ("'with_notes'", &["1", "t", TABLE]),
];

/// The test's own server on loopback. It answers as a database with the empty publication `levada` and with
/// `with_notes`, and never finishes a new slot.
pub(crate) struct Database {
    address: String,
}

impl Database {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("it is bound").to_string();
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.expect("a connection");
                tokio::spawn(serve(stream));
            }
        });
        Self { address }
    }

    pub(crate) fn url(&self) -> String {
        format!("postgresql://app:31415926@{}/shop?sslmode=disable", self.address)
    }

    /// Lets a node connect to this server, and to no other.
    pub(crate) fn allow(&self, options: &mut NodeOptions) {
        options.mirror_allow = vec![self.address.clone()];
    }
}

async fn serve(mut stream: TcpStream) -> io::Result<()> {
    read_body(&mut stream).await?;
    let mut output = message(b'R', &[0; 4]);
    loop {
        output.extend(message(b'Z', b"I"));
        stream.write_all(&output).await?;
        let is_query = stream.read_u8().await? == b'Q';
        let sql = read_body(&mut stream).await?;
        if !is_query {
            return Ok(());
        }
        if sql.starts_with("CREATE_REPLICATION_SLOT") {
            return io::copy(&mut stream, &mut io::sink()).await.map(drop);
        }
        output = ANSWERS.iter().find(|(part, _)| sql.contains(part)).map(|(_, row)| data_row(row)).unwrap_or_default();
    }
}

async fn read_body(stream: &mut TcpStream) -> io::Result<String> {
    let mut body = vec![0; stream.read_u32().await? as usize - size_of::<u32>()];
    stream.read_exact(&mut body).await?;
    Ok(String::from_utf8_lossy(&body).into_owned())
}

fn data_row(values: &[&str]) -> Vec<u8> {
    let mut body = (values.len() as u16).to_be_bytes().to_vec();
    for value in values {
        if *value == NULL {
            body.extend(u32::MAX.to_be_bytes());
        } else {
            body.extend((value.len() as u32).to_be_bytes());
            body.extend(value.as_bytes());
        }
    }
    message(b'D', &body)
}

fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &((size_of::<u32>() + body.len()) as u32).to_be_bytes(), body].concat()
}

#[tokio::test]
async fn findings_have_their_statements_and_the_password_shows_nowhere() {
    let database = Database::start().await;
    let mut log = Log::record();
    let node = Secured::start(|options| database.allow(options)).await;
    let url = database.url();
    let mut shown = Vec::new();
    for (document, code) in [
        (json!({ "url": url, "publication": "missing" }), "mirror-check-failed"),
        (json!({ "url": [url] }), "invalid-field"),
        (json!({ "url": url.replace("postgresql:", "mysql:") }), "invalid-field"),
        (json!({ "url": url, "ca": url }), "invalid-field"),
        (json!(url), "invalid-field"),
    ] {
        let refused = node.json(Method::PUT, "/v1/mirrors/shop", &document).await.expect(422);
        assert_eq!(refused.code(), code, "{document}");
        shown.push(refused.json());
    }
    let statement = shown[0]["findings"][0]["statement"].as_str().expect("a statement");
    assert!(statement.starts_with(r#"CREATE PUBLICATION "missing" FOR TABLE orders"#), "{statement}");

    let created = node.json(Method::PUT, "/v1/mirrors/shop", &json!({ "url": url })).await.expect(201).json();
    assert_eq!(created["has_password"], true);
    assert_eq!(created["status"]["findings"][0]["severity"], "warning");
    assert_eq!(node.metric(r#"levada_mirror_failed_tables{mirror="shop"}"#).await, 0);
    shown.extend([created, node.get("/v1/mirrors").await.expect(200).json()]);
    let text = format!("{}{}", json!(shown), log.text_so_far());
    assert!(!text.contains("31415926"), "{text}");
}
