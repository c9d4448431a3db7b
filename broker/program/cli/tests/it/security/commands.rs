//! The commands about tokens, grants and quotas, and how all commands find their token.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::thread;

use levada_harness::patiently;
use rustix::process::Signal;
use serde_json::json;

use super::Home;
use crate::program::{Running, run, write_file};

#[tokio::test]
async fn a_token_is_created_granted_rotated_and_revoked() {
    let home = Home::new();
    let broker = home.start("--auth=on");
    broker.levada("topic create telemetry.a").ok();
    let created = broker.levada("token create sensor --description roof");
    assert!(created.err.contains("for sensor, valid until") && created.err.contains("has no grant yet"), "{created:?}");
    let token = created.ok().trim_end().to_owned();
    let id = &token[4..20];
    assert!(broker.levada_as(&token, "produce telemetry.a").failed(1).contains("sensor may not"));
    assert_eq!(
        broker.levada("grant sensor produce telemetry.").ok(),
        "sensor may now\n  write topics that begin with telemetry.\n  write transactional ids that begin with telemetry.\n"
    );
    assert_eq!(broker.levada("grant sensor produce telemetry.").ok(), "sensor already has this grant\n");
    broker.levada_as(&token, "produce telemetry.a").ok();
    broker.levada_as(&token, "consume telemetry.a").failed(1);
    assert!(broker.levada_as(&token, "whoami").ok().contains("sensor  write       topics that begin with telemetry."));

    let rotated = broker.levada_as(&token, &format!("token rotate {id} --grace 10m --output json")).json();
    let listed = broker.levada("token list sensor --output json").json();
    assert_eq!(
        (&listed[0]["id"], &listed[1]["id"], &listed[1]["description"]),
        (&json!(id), &rotated["id"], &json!("roof"))
    );
    let grace_ms = listed[0]["expires_at"].as_i64().zip(rotated["created_at"].as_i64()).map(|(end, now)| end - now);
    assert!(grace_ms.is_some_and(|ms| (1..=600_000).contains(&ms)), "{listed}");

    broker.levada("grant sensor read --topic telemetry.a").ok();
    let mut follow =
        Running::start(broker.command("consume telemetry.a --follow --from earliest").env("LEVADA_TOKEN", &token));
    assert_eq!(follow.line(), "1");
    assert_eq!(broker.levada(&format!("token revoke {token}")).ok(), format!("revoked token {id}\n"));
    // The signal ends only a command that still runs after the wait, and with success.
    assert!(follow.rest().is_empty());
    follow.signal(Signal::TERM);
    assert_eq!(follow.wait().code(), Some(1));
    let error = broker.levada_as(&token, "produce telemetry.a").failed(1);
    assert!(error.contains("revoked") && error.contains("`levada token create NAME`"), "{error}");
    broker.levada_as(rotated["token"].as_str().expect("a token"), "produce telemetry.a").ok();

    assert_eq!(broker.levada("token create a --lifetime never --output json").json()["expires_at"], json!(null));
    let short = broker.levada("token create a --lifetime 2d --output json").json();
    let lifetime_ms = short["expires_at"].as_i64().zip(short["created_at"].as_i64()).map(|(end, now)| end - now);
    assert_eq!(lifetime_ms.map(|ms| ms / 3_600_000), Some(48));

    let entry = format!("done    operator: revoke token {id} of sensor  (from 127.0.0.1)");
    patiently(&entry, async || broker.levada("audit").out.contains(&entry)).await;
    let entries = broker.levada("audit --from earliest --output json").json();
    assert!(entries.as_array().is_some_and(|all| all.iter().any(|entry| entry["action"] == "grant")), "{entries}");
    assert_eq!(broker.levada("audit --follow --max 1").ok().lines().count(), 1);
}

#[tokio::test]
async fn grants_groups_quotas_and_owners_are_changed_and_shown() {
    let home = Home::new();
    let broker = home.start("--log-level=info,levada::access=info");
    for line in ["topic create in", "topic create out"] {
        broker.levada(line).ok();
    }
    write_file(&home.path("p.json"), r#"{"sources":[{"topic":"in"}],"sink":{"topic":"out"}}"#);
    broker.levada("processor put p p.json").ok();
    let token = broker.secret("token create a --groups staff");
    for (line, expected) in [
        ("grant group:staff read,write --topic in", "group:staff may now\n  read, write topic in"),
        ("grant b read --group b- --prefix", "b may now\n  read consumer groups that begin with b-"),
        ("grant b describe --cluster", "b may now\n  describe the cluster"),
        ("revoke b describe --cluster", "revoked from b:\n  describe the cluster"),
        ("grant list b", "TO  OPERATIONS  ON\nb   read        consumer groups that begin with b-"),
        ("principal set b --groups x,y --disable", "PRINCIPAL  STATE     GROUPS\nb          disabled  x, y"),
        ("principal set b --groups= --enable", "PRINCIPAL  STATE    GROUPS\nb          enabled"),
        ("principal delete b", "deleted b with its tokens, grants and quotas"),
        ("principal list", "PRINCIPAL  STATE    GROUPS\na          enabled  staff"),
        (
            "quota set a --bytes-in-per-second 9000 --connections 8",
            "a has at most 9000 bytes-in-per-second, 8 connections",
        ),
        ("quota remove a connections", "a has at most 9000 bytes-in-per-second"),
        ("quota set-storage o 5MB", "topics that begin with o have at most 5000000 bytes together"),
        (
            "quota list",
            "OF                        AT MOST\na                         9000 bytes-in-per-second\n\
             topics that begin with o  5000000 bytes",
        ),
        ("quota remove a", "a has no quota of its own"),
        ("quota remove-storage o", "topics that begin with o have no storage quota"),
        ("quota list", "no quotas"),
    ] {
        assert_eq!(broker.levada(line).ok().trim_end(), expected, "{line}");
    }
    for (line, code, words) in [
        ("grant a admin in", 2, "for the whole cluster"),
        ("grant a read", 2, "operations need a resource"),
        ("grant a produce --topic in", 2, "name operations"),
        ("grant a fly", 2, "expected produce, consume"),
        ("grant a produce in*", 1, "* is no wildcard"),
        ("revoke a produce in", 1, "a has no such grant"),
        ("token revoke a", 2, "`levada token list` shows the ids"),
        ("token create a --lifetime 5", 2, "such as 90d"),
        ("principal set a", 2, "--disable"),
        ("processor set-owner p nobody", 1, "there is no principal nobody"),
        ("principal set typo --disable", 1, "typo"),
    ] {
        let error = broker.levada(line).failed(code);
        assert!(error.contains(words), "{line}: {error}");
    }
    for (line, hint, is_shown) in [
        ("grant typo consume", "typo has no token yet", true),
        ("quota set typo2 --connections 1", "`levada principal delete typo2`", true),
        ("quota set a --connections 9", "has no token", false),
        ("grant typo consume inn", "matches no topic", true),
        ("grant typo write --topic i", "matches no topic", true),
        ("grant typo consume i", "matches no topic", true),
        ("grant typo consume i --prefix", "matches no topic", false),
    ] {
        assert_eq!(broker.levada(line).err.contains(hint), is_shown, "{line}");
    }
    // One record fills the quota. A command that retried would be rejected once a second.
    broker.levada("topic create full").ok();
    broker.levada("quota set-storage full 1").ok();
    broker.levada("produce full").ok();
    assert!(broker.levada("produce full").failed(1).contains("storage quota of 1 bytes"));
    patiently("the log has the request", async || home.read("log").contains("status=429")).await;
    assert_eq!(home.read("log").matches("status=429").count(), 1);
    assert!(broker.levada("processor set-owner p a").ok().starts_with("processor p has the permissions of a, and is "));
    patiently("the processor stops", async || {
        broker.levada("processor describe p").ok().contains("a may not write topic")
    })
    .await;

    broker.levada("grant a read --topic out").ok();
    let ticket = broker.levada_as(&token, "ticket in --lifetime 1m").ok();
    for (topic, status) in [("in", 200), ("out", 403)] {
        assert_eq!(
            broker.status(&format!("/v1/topics/{topic}/records?ticket={}", ticket.trim_end()), None).await,
            status
        );
    }
    let ticket =
        broker.levada_as(&token, r#"ticket --subject ana --query q={"sql":"SELECT/**/*/**/FROM/**/out"}"#).ok();
    for (path, status) in [("sql?name=q&", 200), ("topics/out/records?", 403)] {
        assert_eq!(broker.status(&format!("/v1/{path}ticket={}", ticket.trim_end()), None).await, status);
    }
    let warned =
        broker.levada_as(&token, r#"ticket --query q={"sql":"SELECT/**/*/**/FROM/**/out/**/WHERE/**/n=NULL"}"#);
    assert!(warned.out.starts_with("lvt_") && warned.err.contains("warning: query q: "), "{warned:?}");
    let session = broker.open_link(broker.levada_as(&token, "login-link").ok().trim_end()).await;
    assert_eq!(session.json::<serde_json::Value>().await.expect("JSON")["principal"], "a");
}

#[test]
fn a_token_comes_from_a_file_as_people_save_it_or_the_error_names_the_cause() {
    let home = Home::new();
    let broker = home.start("--auth=on");
    let token = broker.secret("token create a");
    let utf16 = format!("\u{feff}{token}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [format!("\u{feff}\"{token}\"\r\n\r\n").into_bytes(), utf16] {
        write_file(&home.path("token"), bytes);
        assert!(broker.levada_as("lvd_other", "whoami --token-file token").ok().starts_with("a\n"));
    }
    assert!(run(broker.command("whoami").env("LEVADA_TOKEN_FILE", "token"), b"").ok().starts_with("a\n"));
    write_file(&home.path("token"), format!("{token}\n{token}\n"));
    for (printed, code, words) in [
        (broker.levada("whoami --token-file token"), 2, "cannot use token for --token-file: it has 2 lines"),
        (broker.levada(&format!("whoami --token-file {token}")), 2, "expects the name of a file"),
        (broker.levada(&format!("principal delete {token}")), 2, "not a token"),
        (broker.levada_as("", "whoami"), 2, "cannot use LEVADA_TOKEN: it is empty"),
        (broker.levada_as(&token[..80], "whoami"), 1, "incomplete or mistyped"),
        (broker.levada("whoami --client-cert token"), 2, "needs https://"),
    ] {
        let error = printed.failed(code);
        assert!(error.contains(words) && !error.contains(&token[21..40]), "{error}");
    }
}

#[test]
fn the_operator_token_goes_only_to_its_own_broker() {
    let home = Home::new();
    let broker = home.start("--auth=on --data-dir=elsewhere");
    assert!(broker.levada("topic list").failed(1).contains("LEVADA_DATA_DIR"));
    let by_name = broker.url.replace("127.0.0.1", "localhost");
    run(broker.command(&format!("topic list --url {by_name}")).env("LEVADA_DATA_DIR", "elsewhere"), b"").ok();

    let other = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let url = format!("http://{}", other.local_addr().expect("it is bound"));
    let head = thread::spawn(move || {
        let (mut stream, _) = other.accept().expect("the command connects");
        let head: String =
            BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        stream.write_all(b"HTTP/1.1 401 Unauthorized\r\ncontent-length: 0\r\n\r\n").expect("it reads");
        head
    });
    run(broker.command(&format!("token list --url {url}")).env("LEVADA_DATA_DIR", "elsewhere"), b"").failed(1);
    let head = head.join().expect("it does not panic");
    assert!(head.starts_with("GET /v1/") && !head.contains("lvd_"), "{head}");
}

#[tokio::test]
async fn the_name_of_a_preset_is_exact_unless_it_is_visibly_a_prefix() {
    const TOPICS: [&str; 4] = ["orders", "orders_payroll", "orders.eu", "orders2"];
    let home = Home::new();
    let broker = home.start("--auth=on");
    for topic in TOPICS {
        broker.levada(&format!("topic create {topic}")).ok();
    }
    let token = broker.secret("token create partner");
    for (granted, revoked, readable) in [
        ("orders", "orders", [true, false, false, false]),
        ("orders_", "orders_", [false, true, false, false]),
        ("orders.", "orders.", [false, false, true, false]),
        ("orders --prefix", "orders", [true; 4]),
    ] {
        broker.levada(&format!("grant partner consume {granted}")).ok();
        for (topic, is_readable) in TOPICS.into_iter().zip(readable) {
            let status = broker.status(&format!("/v1/topics/{topic}/records"), Some(&token)).await;
            assert_eq!(status, if is_readable { 200 } else { 403 }, "{topic} with {granted}");
        }
        broker.levada(&format!("revoke partner consume {revoked}")).ok();
        assert_eq!(broker.levada("grant list partner").ok().trim_end(), "no grants");
    }
}
