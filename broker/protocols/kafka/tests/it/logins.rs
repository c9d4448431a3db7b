//! TLS, the mechanisms of SASL, what is possible before a login, and how a login ends.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use levada_access::{
    ExternalIdentity, JwtVerifier, LoginError, SCRAM_ITERATIONS, ScramKeys, ScramMechanism, SecretKind, Token,
};
use levada_engine::TicketScope;
use levada_kafka::messages::{api_versions, metadata, sasl_handshake};
use levada_kafka::sasl::{ScramStart, scram_end};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::Operation::{Describe, Read};
use levada_model::ResourceKind::{Group, Topic};
use levada_model::{Principal, Timestamp, limits};
use levada_tls::testing::TestAuthority;

use crate::classic::{self, pass};
use crate::harness::{Broker, START, name};
use crate::principals::{CLIENT_NONCE, Scram, authenticate, bearer_message, exchange, log_in, scram, subject};
use crate::records::{BY_NAME, waiting_fetch};

const FAILED: ErrorCode = ErrorCode::SASL_AUTHENTICATION_FAILED;

/// Accepts one text as the JWT of `ada`, for a minute.
#[derive(Debug)]
struct OneJwt;

impl JwtVerifier for OneJwt {
    fn verify(&self, jwt: &str, _: Timestamp) -> Result<ExternalIdentity, LoginError> {
        let expires = Some(Timestamp(START.0 + 60_000));
        let identity = ExternalIdentity::new(subject("jwt:ada"), expires);
        (jwt == "a.b.c").then_some(identity).ok_or_else(|| LoginError::InvalidJwt("its signature is wrong".into()))
    }
}

/// A broker with the topic `t`, which these principals may see.
async fn start(principals: &[&str]) -> Broker {
    let broker = Broker::start_with(|options| {
        options.groups.rebalance_interval = Duration::ZERO;
        options.access.jwt = Some(Arc::new(OneJwt));
        options.access.operator_token = Some(operator_token());
    })
    .await;
    broker.create_topic("t", 1).await;
    for principal in principals {
        broker.allow_only(principal, &[(Topic, Read), (Group, Read)]).await;
    }
    broker
}

fn operator_token() -> Token {
    Token::new(SecretKind::Token, [7; 40])
}

async fn sees_topic(client: &mut TestClient) -> bool {
    !client.call(&metadata::Request::default()).await.topics.is_empty()
}

async fn is_served(client: &mut TestClient) -> bool {
    client.send_bytes(&TestClient::frame(12, 1, &metadata::Request::default())).await
        && client.receive_frame().await.is_some()
}

async fn tls_client(broker: &Broker, authority: &TestAuthority, names: &[&str]) -> TestClient {
    let certificate = (!names.is_empty()).then(|| authority.issue("client.pem", names));
    TestClient::over(authority.connect(broker.listener.address(), certificate.as_deref()).await.expect("a handshake"))
}

#[tokio::test]
async fn each_mechanism_logs_in_over_tls_as_the_principal_of_its_credential() {
    let folder = tempfile::tempdir().expect("a folder");
    let authority = TestAuthority::open(folder.path());
    let broker = start(&["a", "jwt:ada"]).await.with_options(|options| options.tls = Some(authority.acceptor()));
    for (principal, may_see) in [("a", true), ("b", false)] {
        let (id, token) = broker.token(principal, None).await;
        for mechanism in ["PLAIN", "OAUTHBEARER", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
            let mut client = tls_client(&broker, &authority, &[]).await;
            let response = match ScramMechanism::ALL.into_iter().find(|known| known.as_str() == mechanism) {
                Some(mechanism) => scram(&mut client, mechanism, &id.to_string(), &token).await,
                None if mechanism == "PLAIN" => exchange(&mut client, mechanism, &format!("\0anyone\0{token}")).await,
                None => log_in(&mut client, &token).await,
            };
            assert_eq!((response.error_code, response.session_lifetime_ms), (ErrorCode::NONE, 0), "{mechanism}");
            assert_eq!(sees_topic(&mut client).await, may_see, "{mechanism}");
        }
    }
    let mut client = tls_client(&broker, &authority, &[]).await;
    assert_eq!(log_in(&mut client, "a.b.c").await.session_lifetime_ms, 60_000);
    assert!(sees_topic(&mut client).await);
}

#[tokio::test]
async fn a_certificate_with_one_name_is_a_login_and_sasl_wins_over_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let authority = TestAuthority::open(folder.path());
    let broker = start(&["cert:a.example"]).await.with_options(|options| options.tls = Some(authority.acceptor()));
    assert!(sees_topic(&mut tls_client(&broker, &authority, &["a.example"]).await).await);
    assert!(!sees_topic(&mut tls_client(&broker, &authority, &["b.example"]).await).await);
    for names in [&[][..], &["a.example", "b.example"]] {
        assert!(!is_served(&mut tls_client(&broker, &authority, names).await).await, "{names:?}");
    }
    let mut client = tls_client(&broker, &authority, &["a.example"]).await;
    assert_eq!(log_in(&mut client, &broker.token("b", None).await.1).await.error_code, ErrorCode::NONE);
    assert!(!sees_topic(&mut client).await);
}

#[tokio::test]
async fn a_client_with_the_wrong_protocol_or_half_a_handshake_loses_its_connection() {
    let folder = tempfile::tempdir().expect("a folder");
    let authority = TestAuthority::open(folder.path());
    let broker = start(&[]).await;
    assert!(authority.connect(broker.listener.address(), None).await.is_err());
    let broker = broker.with_options(|options| options.tls = Some(authority.acceptor()));
    assert!(!is_served(&mut broker.client().await).await);
    assert!(is_served(&mut tls_client(&broker, &authority, &[]).await).await);
    let broker = broker.with_options(|options| {
        (options.tls, options.read_timeout) = (Some(authority.acceptor()), Duration::from_millis(10));
    });
    let mut client = broker.client().await;
    client.send_bytes(&[0x16, 0x03, 0x01]).await;
    assert_eq!(client.receive_frame().await, None);
}

#[tokio::test]
async fn after_version_zero_of_the_handshake_the_messages_have_no_header() {
    let broker = start(&["a"]).await;
    let (_, token) = broker.token("a", None).await;
    for (message, is_right) in
        [(bearer_message(&token), true), (bearer_message("wrong"), false), (String::new(), false)]
    {
        let mut client = broker.client().await;
        client.call_in(0, &sasl_handshake::Request { mechanism: "OAUTHBEARER".into() }).await;
        client.send_bytes(&[&(message.len() as u32).to_be_bytes(), message.as_bytes()].concat()).await;
        assert_eq!(client.receive_frame().await.map(|frame| frame.len()), is_right.then_some(0));
        assert_eq!(is_served(&mut client).await, is_right);
    }
}

#[tokio::test]
async fn a_failed_login_gets_the_reason_and_closes_the_connection() {
    let broker = start(&["a"]).await;
    let [(_, valid), (_, expired), (id, revoked)] =
        [broker.token("a", None).await, broker.token("a", Some(1)).await, broker.token("a", None).await];
    broker.engine.revoke_token(&Principal::operator(), id).await.expect("it exists");
    let scope = TicketScope { topics: vec![name("t")], ..TicketScope::default() };
    let ticket = broker.engine.create_ticket(&Principal::named("a"), scope, 1_000).await.expect("a ticket");
    broker.clock.advance(1);
    for (mechanism, message, reason) in [
        ("OAUTHBEARER", bearer_message(&expired), "has expired"),
        ("OAUTHBEARER", bearer_message(&revoked), "unknown or was revoked"),
        ("OAUTHBEARER", bearer_message(&valid[..50]), "incomplete"),
        ("OAUTHBEARER", bearer_message("a.b.x"), "signature is wrong"),
        ("OAUTHBEARER", bearer_message(ticket.secret.expose()), "only over HTTP"),
        ("OAUTHBEARER", bearer_message(&valid).replace("\x01\x01", ""), "expected auth=Bearer"),
        ("SCRAM-SHA-256", format!("n,,n={valid}"), "expected n=USER,r=NONCE"),
        ("SCRAM-SHA-256", "n,a=operator,n=a,r=x".to_owned(), "another user"),
    ] {
        let mut client = broker.client().await;
        let response = exchange(&mut client, mechanism, &message).await;
        let text = response.error_message.unwrap_or_default();
        assert!(
            response.error_code == FAILED && text.contains(reason) && !text.contains(&valid[21..50]),
            "{reason}: {text}"
        );
        assert_eq!(client.receive_frame().await, None);
    }
    for mechanism in ["PLAIN", "GSSAPI"] {
        let mut client = broker.client().await;
        let response = client.call(&sasl_handshake::Request { mechanism: mechanism.into() }).await;
        assert_eq!(response.error_code, ErrorCode::UNSUPPORTED_SASL_MECHANISM);
        assert_eq!(response.mechanisms, ["SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]);
        assert_eq!(client.receive_frame().await, None);
    }
    let mut client = broker.client().await;
    assert_eq!(authenticate(&mut client, &bearer_message(&valid)).await.error_code, ErrorCode::ILLEGAL_SASL_STATE);
    assert_eq!(client.receive_frame().await, None);
    assert!(sees_topic(&mut broker.client_with(&valid).await).await);
}

/// Kafka CVE-2024-56128.
#[tokio::test]
async fn a_right_proof_with_another_nonce_is_rejected() {
    let broker = start(&["a"]).await;
    let mechanism = ScramMechanism::Sha256;
    let (id, token) = broker.token("a", None).await;
    let earlier = Scram::begin(&mut broker.client().await, mechanism, &id.to_string()).await;
    for (nonce, code) in [
        (earlier.field("r="), FAILED),
        (CLIENT_NONCE, FAILED),
        ("{own}x", FAILED),
        ("x{own}", FAILED),
        ("{own}", ErrorCode::NONE),
        // As librdkafka before 2.6.1.
        ("{client}{own}", ErrorCode::NONE),
    ] {
        let mut client = broker.client().await;
        let begun = Scram::begin(&mut client, mechanism, &id.to_string()).await;
        let sent = nonce.replace("{own}", begun.field("r=")).replace("{client}", CLIENT_NONCE);
        assert_eq!(begun.prove(&mut client, &token, &sent).await.error_code, code, "{nonce}");
    }
}

#[tokio::test]
async fn scram_does_not_reveal_whether_a_user_exists() {
    let broker = start(&["a"]).await;
    let mut seen = Vec::new();
    let id = broker.token("a", None).await.0.to_string();
    for user in [&id, "0123456789abcdef", "nobody", "nobody", "another"] {
        let mut client = broker.client().await;
        let begun = Scram::begin(&mut client, ScramMechanism::Sha256, user).await;
        let response = begun.prove(&mut client, "wrong", begun.field("r=")).await;
        assert_eq!((begun.field("i="), response.error_code), ("4096", FAILED));
        assert_eq!(response.error_message, Some(LoginError::WrongPassword { detail: String::new() }.to_string()));
        seen.push(BASE64_STANDARD.decode(begun.field("s=")).expect("Base64"));
    }
    assert_eq!((&seen[0][..], &seen[1][..]), (id.as_bytes(), &b"0123456789abcdef"[..]));
    assert!(seen[2] == seen[3] && seen[3] != seen[4]);
}

/// Kafka CVE-2022-34917. Each client declares a frame and sends no more of it. So a broker that reads it does not close
/// in time.
#[tokio::test]
async fn a_large_frame_before_the_login_is_rejected_by_its_first_bytes() {
    let broker = start(&["a"]).await.with_options(|options| options.read_timeout = Duration::from_hours(1));
    let length = (2 * limits::CREDENTIAL_BYTES_MAX as u32).to_be_bytes();
    // ApiVersions, SaslHandshake, SaslAuthenticate, Metadata and Produce.
    for (key, version) in [(18, 0), (17, 1), (36, 1), (3, 1), (0, 9)] {
        let mut client = broker.client().await;
        client.send_bytes(&[length, [0, key, 0, version]].concat()).await;
        assert_eq!(client.receive_frame().await, None);
    }
    let mut client = broker.client().await;
    client.call_in(0, &sasl_handshake::Request { mechanism: "SCRAM-SHA-256".into() }).await;
    client.send_bytes(&length).await;
    assert_eq!(client.receive_frame().await, None);
}

#[tokio::test]
async fn a_client_that_does_not_log_in_loses_its_connection_to_the_time_limit_or_to_a_new_client() {
    let broker = start(&["a", "b"]).await.with_options(|options| options.max_connections = 2);
    let (_, token) = broker.token("a", None).await;
    let mut working = broker.client_with(&token).await;
    let mut stranger = broker.client().await;
    stranger.call(&api_versions::Request::default()).await;
    let mut new = broker.client_with(&broker.token("b", None).await.1).await;
    assert_eq!(stranger.receive_frame().await, None);
    assert!(sees_topic(&mut working).await && sees_topic(&mut new).await);

    let broker = broker.with_options(|options| options.read_timeout = Duration::from_millis(50));
    let mut silent = broker.client().await;
    let mut talking = broker.client().await;
    let frame = TestClient::frame(0, 1, &api_versions::Request::default());
    let until_closed = async { while talking.send_bytes(&frame).await && talking.receive_frame().await.is_some() {} };
    tokio::time::timeout(crate::harness::LONG, until_closed).await.expect("requests do not extend the limit");
    assert_eq!(silent.receive_frame().await, None);
}

/// Pulsar CVE-2023-31007.
#[tokio::test]
async fn idle_and_waiting_connections_close_when_their_login_ends() {
    for end in ["login on", "revocation", "expiry"] {
        let broker = start(if end == "login on" { &[] } else { &["a"] }).await;
        let token = if end == "login on" { None } else { Some(broker.token("a", Some(5_000)).await) };
        let mut clients = Vec::new();
        for _ in 0..3 {
            clients.push(if let Some((_, token)) = &token {
                broker.client_with(token).await
            } else {
                broker.client().await
            });
        }
        // The second member waits for the first one, which is idle.
        assert_eq!(clients[0].call_in(3, &classic::join("")).await.error_code, ErrorCode::NONE);
        clients[1].send(3, &classic::join("")).await;
        clients[2].send(BY_NAME, &waiting_fetch(&[0], 1)).await;
        broker.wait_for_metric("requests_total{api=\"JoinGroup\"} 2").await;
        broker.wait_for_metric("requests_total{api=\"Fetch\"} 1").await;
        match token {
            None => broker.allow_only("a", &[(Topic, Describe)]).await,
            Some(_) if end == "expiry" => pass(&broker, 5_000).await,
            Some((id, _)) => broker.engine.revoke_token(&Principal::operator(), id).await.expect("it exists"),
        }
        for client in &mut clients {
            assert_eq!(client.receive_frame().await, None, "{end}");
        }
    }
}

#[tokio::test]
async fn a_second_exchange_renews_the_login_of_the_same_principal_only() {
    let broker = start(&["a", "b"]).await;
    let [(_, short), (_, long), (_, other)] =
        [broker.token("a", Some(1_000)).await, broker.token("a", Some(1 << 50)).await, broker.token("b", None).await];
    let mut client = broker.client().await;
    assert_eq!(log_in(&mut client, &short).await.session_lifetime_ms, 1_000);
    assert_eq!(log_in(&mut client, &long).await.session_lifetime_ms, limits::TOKEN_LIFETIME_MS.cast_signed());
    pass(&broker, 1_000).await;
    assert!(sees_topic(&mut client).await);
    assert_eq!(log_in(&mut client, &other).await.error_message, Some(LoginError::OtherPrincipal.to_string()));
    assert_eq!(client.receive_frame().await, None);
}

#[tokio::test]
async fn a_broker_without_a_login_checks_a_credential_and_keeps_its_connection_when_the_login_begins() {
    let broker = start(&[]).await;
    assert_eq!(log_in(&mut broker.client().await, "wrong").await.error_code, FAILED);
    let token = operator_token();
    let mut client = broker.client().await;
    let response = scram(&mut client, ScramMechanism::Sha512, &token.id.to_string(), token.secret.expose()).await;
    assert_eq!(response.error_code, ErrorCode::NONE);
    broker.token("a", None).await;
    assert!(sees_topic(&mut client).await);
}

#[test]
fn scram_has_the_messages_of_the_example_in_rfc_7677() {
    let mechanism = ScramMechanism::Sha256;
    let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("Base64");
    let start = ScramStart::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("a first message");
    let challenge = start.challenge(levada_kafka_fuzz::SERVER_NONCE, &salt, SCRAM_ITERATIONS);
    let last = format!(
        "c=biws,r=rOprNGfwEbeRWgbNEkqO{},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=",
        levada_kafka_fuzz::SERVER_NONCE
    );
    let proof = challenge.parse_proof(last.as_bytes()).expect("a last message");
    let salted = mechanism.salt_password(b"pencil", &salt, SCRAM_ITERATIONS);
    let signature =
        ScramKeys::new(mechanism, salt.into(), SCRAM_ITERATIONS, &salted).verify(proof.signed.as_bytes(), &proof.proof);
    assert_eq!(scram_end(&signature.expect("the proof is right")), "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

#[test]
fn the_corpus_of_the_fuzz_target_has_the_results_that_its_names_say_and_survives_each_cut_and_changed_byte() {
    let corpus = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus/sasl_parse")).expect("a folder");
    let files: Vec<_> = corpus.map(|entry| entry.expect("a file")).collect();
    assert!(files.len() > 10);
    for file in files {
        let bytes = std::fs::read(file.path()).expect("readable");
        assert_eq!(
            levada_kafka_fuzz::parse(&bytes),
            !file.file_name().to_string_lossy().starts_with("invalid-"),
            "{file:?}"
        );
        for at in 0..bytes.len() {
            levada_kafka_fuzz::parse(&bytes[..at]);
            for other in [&b""[..], b"\0", b"\x01", b",", b"=", b"\xff", "ü".as_bytes()] {
                levada_kafka_fuzz::parse(&[&bytes[..at], other, &bytes[at + 1..]].concat());
            }
        }
    }
}
