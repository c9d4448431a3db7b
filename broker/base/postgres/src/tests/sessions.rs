//! Logins, queries, copies and streams against the scripted server.

use std::sync::Arc;

use rcgen::{BasicConstraints, Certificate, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use sha2::{Digest, Sha384};
use tokio::join;

use super::server::{PASSWORD, Server, Session};
use super::{catalog_table, describe, message, xlog_data};
use crate::connection::Protection;
use crate::{Connection, Lsn, PostgresError, Severity, StreamMessage, check_ca};

const PLAIN: &str = "sslmode=disable";

async fn connect() -> (Connection, Session) {
    let server = Server::start().await;
    let options = server.options(PLAIN);
    let (connection, session) = join!(Connection::connect(&options), async {
        let mut session = server.accept().await;
        session.complete().await;
        session
    });
    (connection.unwrap(), session)
}

/// The error of a login against this script.
async fn login_error(parameters: &str, script: impl AsyncFnOnce(&Server)) -> PostgresError {
    let server = Server::start().await;
    let options = server.options(parameters);
    let error = join!(Connection::connect(&options), script(&server)).0.err().expect("the login fails");
    assert!(!format!("{error} {error:?}").contains(PASSWORD), "{error}");
    error
}

fn params(common_name: &str, names: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()).unwrap();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params
}

fn authority(common_name: &str) -> CertificateParams {
    let mut params = params(common_name, &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
}

async fn connect_tls(mode: &str, ca: Option<&Certificate>, own: &Certificate, key: &KeyPair) -> Result<bool, String> {
    let server = Server::start().await;
    let mut options = server.options(&format!("sslmode={mode}"));
    options.ca = ca.map(Certificate::pem);
    let (connection, ()) = join!(Connection::connect(&options), async {
        if let Some(mut session) = server.accept_tls(own, key).await {
            session.complete().await;
        }
    });
    connection.map(|connection| connection.protection == Protection::Verified).map_err(|error| error.to_string())
}

#[tokio::test]
async fn sslmode_and_ca_decide_which_certificates_are_trusted() {
    let [key, ca_key, other_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
    let ca = authority("ca").self_signed(&ca_key).unwrap();
    let other_ca = authority("ca").self_signed(&other_key).unwrap();
    let issuer = Issuer::new(authority("ca"), ca_key);
    let good = params("x", &["127.0.0.1"]).signed_by(&key, &issuer).unwrap();
    let misnamed = params("127.0.0.1", &["127.0.0.2"]).signed_by(&key, &issuer).unwrap();
    let with_common_name = params("127.0.0.1", &[]).signed_by(&key, &issuer).unwrap();
    let own_authority = authority("127.0.0.1").self_signed(&key).unwrap();
    let imitated = authority("127.0.0.1").self_signed(&other_key).unwrap();
    let mut expired = authority("127.0.0.1");
    expired.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let expired = expired.self_signed(&key).unwrap();
    for (index, (mode, ca, certificate, expected)) in [
        ("require", None, &misnamed, Ok(false)),
        ("verify-full", Some(&ca), &good, Ok(true)),
        ("verify-full", Some(&ca), &with_common_name, Ok(true)),
        ("verify-full", Some(&own_authority), &own_authority, Ok(true)),
        ("verify-ca", Some(&ca), &misnamed, Ok(true)),
        ("verify-full", Some(&ca), &misnamed, Err("for another name (it is for 127.0.0.2)")),
        ("verify-ca", None, &good, Err("not signed by a trusted authority")),
        ("prefer", Some(&other_ca), &good, Err("not signed by a trusted authority")),
        ("require", Some(&imitated), &own_authority, Err("not signed by a trusted authority")),
        ("require", Some(&expired), &expired, Err("has expired")),
    ]
    .into_iter()
    .enumerate()
    {
        match (connect_tls(mode, ca, certificate, &key).await, expected) {
            (Err(error), Err(cause)) => assert!(error.contains(cause), "{index}: {error}"),
            (result, _) => assert_eq!(result, expected.map_err(str::to_owned), "{index}"),
        }
    }
    assert!(check_ca(&ca.pem()).is_ok());
    assert!(check_ca("ca.pem").is_err() && check_ca(&(ca.pem() + &key.serialize_pem())).is_err());
}

#[test]
fn a_certificate_with_a_length_that_overflows_is_refused() {
    let field = [&[2, 0x88][..], &(u64::MAX - 11).to_be_bytes()].concat();
    assert!(crate::Certificate::parse(&[&[0x30, 12, 0x30, 10][..], &field].concat()).is_none());
}

#[tokio::test]
async fn scram_binds_the_channel_if_both_ends_can() {
    let key = KeyPair::generate().unwrap();
    let certificate = params("x", &[]).self_signed(&key).unwrap();
    let bound = [&b"p=tls-server-end-point,,"[..], &Sha384::digest(certificate.der())].concat();
    let both = "SCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0";
    for (binding, mechanisms, expected) in [
        ("require", both, &bound[..]),
        ("prefer", both, &bound),
        ("prefer", "SCRAM-SHA-256\0\0", b"y,,"),
        ("disable", both, b"n,,"),
    ] {
        let server = Server::start().await;
        let options = server.options(&format!("channel_binding={binding}"));
        let (connection, ()) = join!(Connection::connect(&options), async {
            let mut session = server.accept_tls(&certificate, &key).await.unwrap();
            assert_eq!(session.run_scram(mechanisms, PASSWORD).await, expected);
            session.complete().await;
        });
        assert_eq!(connection.unwrap().protection == Protection::Verified, binding == "require");
    }
    for (code, data) in [(0, ""), (3, ""), (5, "salt"), (10, "SCRAM-SHA-256\0\0")] {
        let error = login_error("channel_binding=require", async |server| {
            let mut session = server.accept_tls(&certificate, &key).await.unwrap();
            session.request(code, data.as_bytes()).await;
            session.expect_end().await;
        });
        assert!(error.await.to_string().contains("channel_binding=require, but"), "{code}");
    }
}

#[tokio::test]
async fn a_server_that_does_not_know_the_password_is_refused() {
    let error =
        login_error(PLAIN, async |server| drop(server.accept().await.run_scram("SCRAM-SHA-256\0\0", "x").await));
    assert!(error.await.to_string().contains("cannot prove"));
    let error = login_error(PLAIN, async |server| {
        let mut session = server.accept().await;
        session.request(10, b"SCRAM-SHA-256\0\0").await;
        session.read(b'p').await;
        session.request(0, b"").await;
    });
    assert!(error.await.to_string().contains("skipped a step"));
}

#[tokio::test]
async fn each_refused_login_names_its_remedy() {
    for (code, text, remedy) in [
        ("28P01", "password hunter2 is wrong", "password *** is wrong; check the user and the password"),
        ("28000", "no pg_hba.conf entry", r#"host "shop" "app" BROKER_ADDRESS/32 scram-sha-256"#),
        ("3D000", "no such database", "check the user and the database"),
        ("42501", "must be superuser or replication role", r#"ALTER ROLE "app" REPLICATION;"#),
        ("53300", "exceeds max_wal_senders (currently 0)", "logical; ALTER SYSTEM SET max_wal_senders = 10;"),
        ("08P01", "unsupported startup parameter: replication", "pooler"),
    ] {
        let error = login_error(PLAIN, async |server| {
            let mut session = server.accept().await;
            session.request(3, b"").await;
            assert_eq!(session.read(b'p').await, b"hunter2\0");
            session.fail(code, text).await;
        });
        let error = error.await;
        assert!(error.to_string().contains(remedy) && !error.is_transient(), "{error}");
    }
}

#[tokio::test]
async fn another_kind_of_server_is_named() {
    let error = login_error(PLAIN, async |server| {
        let mut session = server.accept().await;
        session.admit().await;
        session.fail("42601", "syntax error").await;
    });
    assert_eq!(error.await, PostgresError::Pooler);
    let error = login_error(PLAIN, async |server| {
        let mut session = server.accept().await;
        session.admit().await;
        session.send(b'Z', b"I").await;
        session.answer("server_version_num", &["1", "140009"]).await;
    });
    assert!(error.await.to_string().contains("PostgreSQL 14, and a mirror needs 15"));
    let error = login_error("", async |server| drop(server.answer_tls(b'H').await));
    assert!(error.await.to_string().contains("does not answer as PostgreSQL does"));
    let error = login_error("sslmode=require", async |server| drop(server.answer_tls(b'N').await));
    assert!(error.await.to_string().contains("does not use TLS"));
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_gets_a_time_out_and_a_refused_address_no_connection() {
    let server = Server::start().await;
    let mut options = server.options("connect_timeout=3");
    let error = Connection::connect(&options).await.err().unwrap();
    assert!(error.is_transient() && error.to_string().contains("no answer within 3 s"), "{error}");
    options.check_address = Arc::new(|address| Err(format!("not {}", address.ip())));
    assert_eq!(Connection::connect(&options).await.err(), Some(PostgresError::NotAllowed("not 127.0.0.1".to_owned())));
}

#[tokio::test]
async fn sslmode_prefer_tries_without_tls_if_the_rules_of_the_server_ask_for_that() {
    let key = KeyPair::generate().unwrap();
    let certificate = params("x", &[]).self_signed(&key).unwrap();
    let server = Server::start().await;
    let options = server.options("");
    let (connection, ()) = join!(Connection::connect(&options), async {
        server.accept_tls(&certificate, &key).await.unwrap().fail("28000", "no pg_hba.conf entry").await;
        server.accept().await.complete().await;
    });
    assert_eq!(connection.map(|connection| (connection.process_id(), connection.version)), Ok((42, 150_004)));
}

#[tokio::test]
async fn a_query_after_a_dropped_one_gets_its_own_answer() {
    let (mut connection, mut session) = connect().await;
    tokio::select! {
        _ = connection.query("first") => panic!("it has no answer"),
        () = session.expect_query("first") => (),
    }
    let (rows, ()) = join!(connection.query("second"), async {
        session.fail("57014", "cancelled").await;
        session.send(b'Z', b"I").await;
        session.answer("second", &["2"]).await;
    });
    assert_eq!(rows.unwrap()[0].parse(0), Ok(2));
}

#[tokio::test]
async fn a_copy_that_fails_never_looks_complete() {
    let (mut connection, mut session) = connect().await;
    let table = describe(catalog_table(&[23, 25]));
    let (started, ()) = join!(connection.start_copy(&table), async {
        session.expect_query(r#"COPY (SELECT "a", "b" FROM ONLY "public"."orders") TO STDOUT"#).await;
        session.send_bytes(&[message(b'H', &[0; 3]), message(b'd', b"1\tx\n"), message(b'N', b"\0")].concat()).await;
        session.fail("XX001", "invalid page").await;
        session.send(b'Z', b"E").await;
    });
    started.unwrap();
    assert_eq!(connection.next_row().await.unwrap().unwrap(), "1\tx\n");
    assert_eq!(connection.next_row().await.unwrap_err().code(), Some("XX001"));
    assert!(connection.next_row().await.is_err());
}

#[tokio::test]
async fn a_stream_gives_changes_and_keepalives_and_takes_a_status() {
    let (connection, mut session) = connect().await;
    let (stream, ()) = join!(connection.start_replication("slot", "a'\"b", Lsn(1 << 32 | 0xab)), async {
        session.answer("tcp_user_timeout = 0", &[]).await;
        session.expect_query(r#"SLOT "slot" LOGICAL 1/AB (proto_version '1', publication_names '"a''""b"')"#).await;
        let keepalive = message(b'd', &[&b"k"[..], &9_u64.to_be_bytes(), &[0; 8], &[1]].concat());
        session.send_bytes(&[message(b'W', &[0; 3]), xlog_data(b"Y"), keepalive].concat()).await;
    });
    let mut stream = stream.unwrap();
    assert_eq!(stream.next().await, Ok(StreamMessage::Data("Y".into())));
    assert_eq!(stream.next().await, Ok(StreamMessage::Keepalive { position: Lsn(9), wants_reply: true }));
    assert_eq!(stream.try_next(), Ok(None));
    stream.send_status(Lsn(9), Lsn(5), true).await.unwrap();
    let status = session.read(b'd').await;
    assert_eq!(status[..25], [&b"r"[..], &9_u64.to_be_bytes(), &5_u64.to_be_bytes(), &5_u64.to_be_bytes()].concat());
    assert_eq!(status[33..], [1]);
    session.send(b'C', b"COPY 0\0").await;
    assert!(stream.next().await.unwrap_err().is_transient());
}

#[tokio::test]
async fn the_state_of_the_catalog_knows_which_transactions_it_sees() {
    let (mut connection, mut session) = connect().await;
    let (state, ()) = join!(connection.catalog_state("it's"), async {
        session.answer("pubname = 'it''s'", &[]).await;
        session.answer("EXECUTE", &["1", "4294967290:4294967300:4294967290,4294967299"]).await;
    });
    let state = state.unwrap();
    assert_eq!([u32::MAX - 5, u32::MAX, 3, 4].map(|xid| state.sees(xid)), [false, true, false, false]);
}

#[tokio::test]
async fn only_standby_names_that_include_the_mirror_are_refused() {
    let (mut connection, mut session) = connect().await;
    for (setting, statement) in
        [("", None), ("a, \"b *\"", None), ("ANY 1 (*)", Some("'ANY 1 (s1)';")), ("a,\"Levada\"", Some("'s1';"))]
    {
        let (findings, ()) = join!(connection.check_server(), async {
            session.answer("wal_level", &["logical", "f", setting, "levada", "10GB"]).await;
            if statement.is_some() {
                session.answer("pg_stat_replication", &["s1"]).await;
            }
        });
        let mut findings = findings.unwrap();
        assert!(findings.pop().unwrap().message.contains("the server is not verified"));
        match (&findings[..], statement) {
            ([], None) => (),
            ([finding], Some(part)) => {
                assert!(finding.severity == Severity::Refusal && finding.to_string().contains(part), "{finding}");
            }
            other => panic!("{setting}: {other:?}"),
        }
    }
}
