//! The cluster of release 4c4060a5 keeps its logins, the state of its queries, its journals and its store.
//!
//! The store is at another path than it was written at, as a copy of a bucket is.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use levada_access::ScramMechanism;
use levada_harness::Wait;
use levada_kafka::messages::{metadata, sasl_authenticate, sasl_handshake};
use levada_kafka::{ErrorCode, TestClient};
use serde_json::json;

use super::{NO_MAINTENANCE, repeat_exchanges, store_flag, unpack};
use crate::cluster::nodes::Nodes;
use crate::program::{PATIENCE, Printed, ReservedPort, Server, levada, run};
use crate::tables::table_rows;

const RELEASE: &str = "4c4060a5";
const FIXTURE: &str = "cluster-4c4060a5";

/// Runs commands at a node, with the token in a file.
pub(super) struct User<'a> {
    pub(super) server: &'a Server,
    pub(super) token_file: &'a Path,
}

impl User<'_> {
    /// Spaces separate the arguments.
    pub(super) fn pipe(&self, line: &str, input: &str) -> Printed {
        let mut command = self.server.command(&line.split(' ').collect::<Vec<_>>());
        run(command.env("LEVADA_TOKEN_FILE", self.token_file), input.as_bytes())
    }

    pub(super) fn levada(&self, line: &str) -> Printed {
        self.pipe(line, "")
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_opens_with_all_its_data_and_continues() {
    let mut nodes = unpack(FIXTURE);
    let kafka = ReservedPort::new();
    let flags = format!("--auth=on {}", store_flag(&nodes));
    nodes.flags = [(1, format!("{flags} --kafka-listen={}", kafka.address())), (2, flags.clone()), (3, flags)].into();
    nodes.start_together(&[1, 2, 3]);
    let ada = User { server: &nodes.at(2).server, token_file: &nodes.path("ada.token") };
    ada.levada(&format!("cluster describe --wait {}", PATIENCE.as_secs())).ok();
    repeat_exchanges(&nodes, RELEASE).await;
    log_in_with_tokens(&nodes);
    for mechanism in ScramMechanism::ALL {
        assert_eq!(topics_of_billing(&kafka, mechanism).await, 1);
    }
    continue_the_queries(&ada).await;
    continue_the_table(&ada);
}

#[test]
fn the_backup_restores_with_its_records_grants_and_table() {
    let nodes = unpack(FIXTURE);
    let store = store_flag(&nodes);
    let restored = nodes.path("restored");
    levada(&["store", "restore", &store, "--accept-loss", "--data-dir", restored.to_str().expect("text")]).ok();
    let server = Server::on(&restored, &[&store, NO_MAINTENANCE]);
    let operator = User { server: &server, token_file: &restored.join("operator-token") };
    assert_eq!(operator.levada("consume orders").ok().lines().count(), 4);
    assert!(operator.levada("grant list").ok().contains("group:sensors"));
    let ages = operator.pipe("sql --output=csv", "SELECT id, age FROM customers ORDER BY id").ok();
    assert_eq!(ages, "id,age\nana,30\nbo,50\ncy,40\n");
    continue_the_table(&operator);
}

fn log_in_with_tokens(nodes: &Nodes) {
    let server = &nodes.at(3).server;
    let sensor = User { server, token_file: &nodes.path("sensor.token") };
    sensor.pipe("produce readings", "1\n").ok();
    assert!(sensor.levada("consume readings").failed(1).contains("sensor may not read"));
    for file in ["revoked.token", "disabled.token"] {
        let error = User { server, token_file: &nodes.path(file) }.levada("whoami").failed(1);
        assert!(error.contains("unauthenticated"), "{file}: {error}");
    }
}

/// Logs in with the password of `billing`, and counts the topics that it may see.
async fn topics_of_billing(port: &ReservedPort, mechanism: ScramMechanism) -> usize {
    let mut client = TestClient::connect(port.address()).await;
    client.call(&sasl_handshake::Request { mechanism: mechanism.as_str().to_owned() }).await;
    let first = "n=billing,r=nonce";
    let challenge = client.call(&sasl_authenticate::Request { auth_bytes: format!("n,,{first}").into() }).await;
    let challenge = str::from_utf8(&challenge.auth_bytes).expect("a text");
    let [nonce, salt, iterations] =
        ["r=", "s=", "i="].map(|key| challenge.split(',').find_map(|field| field.strip_prefix(key)).expect(key));
    let salt = BASE64_STANDARD.decode(salt).expect("Base64");
    let salted = mechanism.salt_password(b"winter-garden", &salt, iterations.parse().expect("a number"));
    let key = mechanism.sign(&salted, b"Client Key");
    let last = format!("c=biws,r={nonce}");
    let signature = mechanism.sign(&mechanism.hash(&key), format!("{first},{challenge},{last}").as_bytes());
    let proof = BASE64_STANDARD.encode(key.iter().zip(&signature).map(|(one, other)| one ^ other).collect::<Vec<_>>());
    let response = client.call(&sasl_authenticate::Request { auth_bytes: format!("{last},p={proof}").into() }).await;
    assert_eq!(response.error_code, ErrorCode::NONE);
    client.call(&metadata::Request::default()).await.topics.len()
}

/// The first three sales were truncated, so only the stored state has them.
async fn continue_the_queries(ada: &User<'_>) {
    let changes = "INSERT INTO sales VALUES (4, 'ana', 'tea', 1.25, '2024-03-31T10:20:00Z'), \
        (5, 'cy', 'jam', 2, '2024-03-31T11:30:00Z'); \
        INSERT INTO payments VALUES (2, '2024-03-31T11:31:00Z'); \
        DELETE FROM customers WHERE id = 'bo'";
    ada.pipe("sql", changes).ok();
    ada.pipe("produce devices --key-separator=| --tombstones", "a|\nb|\n").ok();
    for (query, expected) in [
        ("* FROM totals WHERE customer = 'ana'", r#"ana,3,18.00,2,1.25,tea,2.3333333333333335,tea,"[1,2,4]""#),
        ("item, n, spent FROM hourly", "cake,1,12.25 tea,1,4.50 tea,2,4.25"),
        ("customer, n FROM visits", "ana,1 ana,2 bo,1 cy,1"),
        ("* FROM cities", "Funchal,2,30,40"),
        ("* FROM sites", "roof,1,2023-10-29T00:00:00Z,2023-10-29T00:00:00Z"),
        ("* FROM located", "1,Funchal 2,Funchal 3,Funchal 4,Funchal 5,Funchal"),
        ("id, item FROM settled", "1,tea 2,cake"),
    ] {
        Wait::patient()
            .until_ok(async || {
                let printed = ada.pipe("sql --output=csv", &format!("SELECT {query} ORDER BY 1, 2"));
                let rows = printed.out.lines().skip(1).collect::<Vec<_>>().join(" ");
                if rows == expected { Ok(()) } else { Err(format!("{query}: {printed:?}")) }
            })
            .await;
    }
}

/// The topic has lost its first two records. The release gave `size` JSON text, and nulled all of the row with a wrong
/// `total`.
fn continue_the_table(user: &User<'_>) {
    user.pipe("produce orders", r#"{"id":"6","total":"much","size":"S","_deleted":true}"#).ok();
    let columns = ["id", "total", "size", "_deleted"];
    let rows = table_rows(|| user.levada("topic describe orders --output=json").json(), 7, &columns);
    let small = r#""S""#;
    let medium = r#""M""#;
    let expected = json!([
        [0, 0.5, small, false],
        [1, 1.5, medium, false],
        [2, 2.5, small, false],
        [null, null, null, null],
        [4, 4.5, small, false],
        [5, 5.5, medium, false],
        [6, null, small, true],
    ]);
    assert_eq!(rows, expected);
}
