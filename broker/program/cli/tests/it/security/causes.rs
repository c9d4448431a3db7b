//! A login that fails has its cause in words, where the operator or the user reads it.

use std::net::SocketAddr;

use levada_access::{SCRAM_ITERATIONS, ScramMechanism};
use levada_harness::patiently;
use levada_kafka::TestClient;
use levada_kafka::messages::{alter_user_scram_credentials as passwords, sasl_authenticate, sasl_handshake};
use levada_model::{Clock, SystemClock, Timestamp};
use levada_tls::testing::TestAuthority;
use serde_json::{Value, json};

use super::{Broker, Home, JWKS, JWT};
use crate::program::write_file;

fn address(broker: &Broker<'_>, listener: &str) -> SocketAddr {
    let text = broker.ready[listener].as_str().expect("an address");
    text.trim_start_matches("https://").parse().expect("an address")
}

async fn select(broker: &Broker<'_>, mechanism: &str) -> TestClient {
    let mut client = TestClient::connect(address(broker, "kafka_address")).await;
    client.call(&sasl_handshake::Request { mechanism: mechanism.into() }).await;
    client
}

async fn authenticate(client: &mut TestClient, message: String) -> sasl_authenticate::Response {
    client.call(&sasl_authenticate::Request { auth_bytes: message.into() }).await
}

#[tokio::test]
async fn each_listener_logs_why_it_rejects_a_certificate() {
    let home = Home::new();
    let [ours, other] = ["ours", "other"].map(|name| TestAuthority::open(&home.path(name)));
    let _ = ours.issue("server.pem", &["127.0.0.1"]);
    // After the first in a second, the lines of HTTP are no warnings.
    let broker = home.start(
        "--tls-cert=ours/server.pem --tls-key=ours/server.pem --tls-client-ca=ours/ca.pem --kafka-listen=127.0.0.1:0 \
         --log-level=info,levada_http=debug",
    );
    let last_week = Timestamp(SystemClock.now().0 - 7 * 24 * 60 * 60 * 1000);
    for (certificate, words) in [
        (ours.issue_version_1("v1.pem"), "has version 1; it needs version 3 with one subject alternative name"),
        (other.issue("a.pem", &["a.example"]), "name the certificate of its authority with --tls-client-ca"),
        (ours.issue_at("old.pem", &["a.example"], last_week), "has expired or is not valid yet; renew"),
    ] {
        let mut open = Vec::new();
        for listener in ["url", "kafka_address"] {
            open.push(ours.connect(address(&broker, listener), Some(&certificate)).await.expect("it learns it later"));
        }
        for listener in ["levada_http", "levada_kafka"] {
            patiently(words, async || {
                home.read("log").lines().any(|line| line.contains(listener) && line.contains(words))
            })
            .await;
        }
    }
    assert!(home.read("log").lines().any(|line| line.contains("WARN") && line.contains("rejected the certificate")));
    other.connect(address(&broker, "url"), None).await.map(drop).expect_err("it does not trust the broker");
    let words = "it has rejected the certificate of this end for an unknown or invalid authority";
    patiently(words, async || home.read("log").lines().any(|line| line.contains("WARN") && line.contains(words))).await;
    for (certificate, words) in [("ours/v1.pem", "has version 1"), ("other/a.pem", "has rejected the certificate")] {
        // If the rejection comes before the request is written, the HTTP library reports only a lost connection.
        let command = format!("whoami --ca-file=ours/ca.pem --client-cert={certificate}");
        patiently(words, async || broker.levada(&command).failed(1).contains(words)).await;
    }
}

#[tokio::test]
async fn a_password_shows_in_lists_and_only_the_operator_learns_why_it_fails() {
    let home = Home::new();
    let broker = home.start("--auth=on --kafka-listen=127.0.0.1:0");
    let mut admin = select(&broker, "OAUTHBEARER").await;
    let token = home.read("levada-data/operator-token");
    authenticate(&mut admin, format!("n,,\x01auth=Bearer {}\x01\x01", token.trim())).await;
    let new = passwords::ScramCredentialUpsertion {
        name: "alice".into(),
        mechanism: 2,
        iterations: SCRAM_ITERATIONS.get().cast_signed(),
        salt: "salt".into(),
        salted_password: ScramMechanism::Sha512.salt_password(b"secret", b"salt", SCRAM_ITERATIONS).into(),
    };
    admin.call(&passwords::Request { upsertions: vec![new], deletions: Vec::new() }).await;
    for line in ["principal list", "token list alice"] {
        let printed = broker.levada(line);
        assert!(format!("{printed:?}").contains("password for SCRAM-SHA-512"), "{printed:?}");
    }

    let mut replies = Vec::new();
    for (user, cause) in [
        ("alice", "SCRAM-SHA-256: the user alice has a password only for SCRAM-SHA-512"),
        ("pasted-secret", "SCRAM-SHA-256: the user is unknown"),
    ] {
        let mut client = select(&broker, "SCRAM-SHA-256").await;
        let challenge = authenticate(&mut client, format!("n,,n={user},r=abc")).await.auth_bytes;
        let nonce = str::from_utf8(&challenge).expect("text").split(',').next().expect("a nonce");
        replies.push(authenticate(&mut client, format!("c=biws,{nonce},p=AAAA")).await.error_message);
        patiently(cause, async || home.read("log").contains(cause)).await;
    }
    assert!(replies[0].is_some() && replies[0] == replies[1] && !home.read("log").contains("pasted-secret"));
    assert_eq!(broker.levada("token create Ada").failed(1).matches("invalid name").count(), 1);
}

#[test]
fn an_unusable_key_gets_a_warning_and_the_others_work() {
    let home = Home::new();
    let mut jwks: Value = serde_json::from_str(JWKS).expect("JSON");
    jwks["keys"].as_array_mut().expect("a list").push(json!({ "kty": "RSA", "n": "AQAB", "e": "AQAB" }));
    write_file(&home.path("jwks.json"), jwks.to_string());
    let broker = home
        .start("--jwt-keys=jwks.json --jwt-issuer=https://login.example --jwt-audience=levada --jwt-subject-claim=aud");
    assert!(broker.levada_as(JWT, "whoami").ok().contains("jwt:levada"));
    let log = broker.stop();
    assert!(log.contains("WARN") && log.contains("/keys/1: expected an RSA key of 2,048"), "{log}");
}
