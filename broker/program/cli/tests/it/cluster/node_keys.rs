//! TLS between real nodes: invitations, the move away from a shared secret, and who may make the calls of a node.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use levada_api::ErrorCode;
use levada_harness::patiently;
use levada_kafka::TestClient;
use levada_kafka::messages::{metadata, sasl_authenticate, sasl_handshake};
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::program::{PATIENCE, Printed, ReservedPort, http_client, pause_between_checks, run, write_file};
use crate::security::{JWKS, JWT};

/// A request that fails only after this time has timed out, for example because a disk has stalled.
const STALL: Duration = Duration::from_secs(1);

/// Whether a stall of the machine explains the error of a request. An immediate error is not a stall.
fn is_stall(first_attempt: Instant, error: &str) -> bool {
    let is_retryable = ErrorCode::ALL.iter().any(|code| code.retryable() && error.contains(code.as_str()));
    is_retryable && (STALL..PATIENCE).contains(&first_attempt.elapsed())
}

/// Runs a command, and again after a stall.
fn run_past_stalls(mut command: Command) -> Printed {
    let first_attempt = Instant::now();
    loop {
        let printed = run(&mut command, b"");
        if printed.code == Some(0) || !is_stall(first_attempt, &printed.err) {
            return printed;
        }
    }
}

/// A command with the operator token of a node.
fn operator_command(nodes: &Nodes, node: u32, line: &str) -> Command {
    let mut command = nodes.at(node).server.command(&line.split(' ').collect::<Vec<_>>());
    command.env("LEVADA_DATA_DIR", nodes.path(node));
    command
}

fn as_operator(nodes: &Nodes, node: u32, line: &str) -> Printed {
    run_past_stalls(operator_command(nodes, node, line))
}

fn wait_until_in_sync(nodes: &Nodes, node: u32) {
    as_operator(nodes, node, &format!("cluster describe --wait {}", PATIENCE.as_secs())).ok();
}

/// Lets node 1 invite a node, and gives it the file.
fn invite(nodes: &mut Nodes, node: u32) {
    let file = nodes.path(format!("invitation-{node}"));
    as_operator(nodes, 1, &format!("cluster invite {}", file.display())).ok();
    nodes.flags.insert(node, format!("--auth=on --cluster-secret-file={}", file.display()));
}

/// The status and text of the response to the call of a node, made without TLS.
async fn plain_call(nodes: &Nodes, node: u32) -> (StatusCode, String) {
    let request = http_client().post(format!("{}/peer/v1/quorum-identify", nodes.at(node).server.url));
    let response = request.header("content-type", "application/vnd.levada.peer").send().await.expect("a response");
    (response.status(), response.text().await.expect("a text"))
}

/// Stores a record in each partition of `t`, and returns the status. After a stall, it retries with the same key.
async fn produce(nodes: &Nodes, node: u32, token: &str) -> StatusCode {
    static KEYS: AtomicU64 = AtomicU64::new(0);
    let key = KEYS.fetch_add(1, Ordering::Relaxed);
    let records: Vec<Value> = (0..3).map(|partition| json!({ "partition": partition, "value": 1 })).collect();
    let url = format!("{}/v1/topics/t/records", nodes.at(node).server.url);
    let first_attempt = Instant::now();
    loop {
        let request = http_client().post(&url).bearer_auth(token).header("Idempotency-Key", key);
        let response = request.json(&json!({ "records": records })).send().await.expect("a response");
        let status = response.status();
        if !is_stall(first_attempt, &response.text().await.expect("a body")) {
            return status;
        }
        pause_between_checks().await;
    }
}

fn operator_token(nodes: &Nodes, node: u32) -> String {
    fs::read_to_string(nodes.path(node).join("operator-token")).expect("it was written").trim().to_owned()
}

/// A Kafka connection that has logged in with OAUTHBEARER and sees `t`, or the code of its error.
async fn kafka_client(port: &ReservedPort, token: &str) -> Result<TestClient, i16> {
    let mut client = TestClient::connect(port.address()).await;
    client.call(&sasl_handshake::Request { mechanism: "OAUTHBEARER".to_owned() }).await;
    let auth_bytes = format!("n,,\x01auth=Bearer {token}\x01\x01").into();
    if let code @ 1.. = client.call(&sasl_authenticate::Request { auth_bytes }).await.error_code.0 {
        return Err(code);
    }
    let cluster = client.call(&metadata::Request::default()).await;
    assert_eq!((cluster.brokers.len(), cluster.topics.len()), (3, 1));
    Ok(client)
}

/// NATS's advisory 2026-16: the port of nodes accepted commands before a login.
#[tokio::test]
async fn with_a_login_only_an_unused_invitation_makes_a_node() {
    let mut nodes = Nodes::patient().without_join_secret();
    nodes.flags.insert(1, "--auth=on".to_owned());
    nodes.start(1);
    let (status, text) = plain_call(&nodes, 1).await;
    assert!(status == StatusCode::FORBIDDEN && text.contains("levada cluster invite"), "{status} {text}");

    // A single node replaces its own lost key.
    as_operator(&nodes, 1, "cluster secure").ok();
    nodes.stop(1);
    fs::remove_file(nodes.path(1).join("tls/node.key")).expect("it has a key");
    nodes.start(1);
    invite(&mut nodes, 2);
    nodes.start(2);
    nodes.flags.insert(3, nodes.flags[&2].clone());
    assert!(nodes.start_until_stopped(3).contains("the invitation was already used"));
    nodes.flags.remove(&3);
    drop(nodes.start_until_logged(3, "the nodes of this cluster use TLS").await);
    assert_eq!(
        as_operator(&nodes, 2, "cluster describe --output json").json()["nodes"].as_array().map(Vec::len),
        Some(2)
    );

    // A member ignores its used invitation, and one that has lost its key takes a new one.
    nodes.stop(2);
    nodes.start(2);
    nodes.stop(2);
    fs::remove_file(nodes.path(2).join("tls/node.key")).expect("it has a key");
    nodes.flags.remove(&2);
    assert!(nodes.start_until_stopped(2).contains("does not know the key in tls/node.key"));
    fs::remove_file(nodes.path("invitation-2")).expect("it was written");
    invite(&mut nodes, 2);
    nodes.start(2);
    wait_until_in_sync(&nodes, 2);
}

#[tokio::test]
async fn a_node_that_was_down_learns_newer_keys_and_a_removed_node_loses_its_key() {
    let mut nodes = Nodes::patient().without_join_secret();
    nodes.flags.insert(1, "--auth=on".to_owned());
    nodes.start(1);
    for node in 2..=3 {
        invite(&mut nodes, node);
        nodes.start(node);
    }
    wait_until_in_sync(&nodes, 1);
    invite(&mut nodes, 4);
    nodes.stop(3);
    nodes.start(4);
    as_operator(&nodes, 4, "cluster drain 1").ok();
    patiently("node 4 has the vote of node 1", async || {
        let cluster = as_operator(&nodes, 4, "cluster describe --output json").json();
        cluster["nodes"][0]["voter"] == false && cluster["nodes"][3]["voter"] == true && cluster["controller"] != 1
    })
    .await;
    // Now a quorum needs nodes 3 and 4, and node 3 can learn the key of node 4 only from node 1.
    nodes.kill(2);
    nodes.start(3);
    nodes.start(2);
    patiently("node 1 is removed", async || {
        operator_command(&nodes, 3, "cluster remove 1").output().is_ok_and(|output| output.status.success())
    })
    .await;
    nodes.kill(1);
    patiently("its key is gone", async || {
        let file = nodes.path("probe");
        drop(fs::remove_file(&file));
        as_operator(&nodes, 3, &format!("cluster invite {}", file.display())).ok();
        let invitation = levada_access::Invitation::parse(&fs::read_to_string(file).expect("it was written"));
        invitation.expect("it is whole").expect("it is one").nodes.keys.len() == 3
    })
    .await;
    assert!(nodes.start_until_stopped(1).contains("node 1 was removed"), "the keys of the members are proof enough");
}

#[tokio::test]
async fn a_running_cluster_moves_from_its_secret_to_tls_and_a_login_without_a_stop() {
    let mut nodes = Nodes::patient().without_join_secret();
    write_file(&nodes.path("secret"), "0123456789abcdef");
    let secret = format!("--cluster-secret-file={}", nodes.path("secret").display());
    nodes.flags = (1..=4).map(|node| (node, format!("--auth=off {secret}"))).collect();
    let mut nodes = nodes.with_three().await;
    let created = run_past_stalls(nodes.at(1).server.command(&["topic", "create", "t", "--partitions=3"]));
    // An attempt that has stalled may have created it.
    assert!(created.code == Some(0) || created.err.contains("topic-exists"), "{created:?}");

    // One client has the same JWT from the first step to the last, and another one the operator token of each node.
    write_file(&nodes.path("jwks.json"), JWKS);
    let jwt = format!("--jwt-keys={} --jwt-issuer=https://login.example", nodes.path("jwks.json").display());
    let kafka_ports = [(); 3].map(|()| ReservedPort::new());
    let mut stored = 0;
    for (node, port) in (1..).zip(&kafka_ports) {
        let rejected = as_operator(&nodes, 3, "token create app").failed(1);
        assert!(rejected.contains("runs with --auth=off"), "{rejected}");
        nodes.stop(node);
        if node == 2 {
            assert!(as_operator(&nodes, 1, "cluster secure").failed(1).contains("node 2 cannot"));
        }
        nodes.flags.insert(node, format!("{secret} {jwt} --jwt-audience=levada --kafka-listen={}", port.address()));
        nodes.start(node);
        wait_until_in_sync(&nodes, node);
        for other in 1..=3 {
            // A restarted node knows the JWT, whose principal cannot have a grant yet.
            let expected = if other <= node { StatusCode::FORBIDDEN } else { StatusCode::OK };
            assert_eq!(produce(&nodes, other, JWT).await, expected);
            assert_eq!(produce(&nodes, other, &operator_token(&nodes, other)).await, StatusCode::OK);
            stored += 1 + usize::from(other > node);
        }
    }

    let secure = operator_command(&nodes, 2, "cluster secure");
    let securing = thread::spawn(|| run_past_stalls(secure));
    while !securing.is_finished() {
        for node in 1..=3 {
            assert_eq!(produce(&nodes, node, &operator_token(&nodes, node)).await, StatusCode::OK);
            stored += 1;
        }
    }
    securing.join().expect("it does not panic").ok();
    assert_eq!(as_operator(&nodes, 3, "cluster describe --output json").json()["secured"], true);
    drop(nodes.start_until_logged(4, "the nodes of this cluster use TLS").await);

    let token = as_operator(&nodes, 1, "token create app --groups staff").ok().trim_end().to_owned();
    as_operator(&nodes, 2, "grant group:staff read,write --topic t").ok();
    let mut connections = Vec::new();
    for (node, port) in (1..).zip(&kafka_ports) {
        // A node that was slow for a second applies the grant later.
        patiently("the JWT is granted", async || produce(&nodes, node, JWT).await == StatusCode::OK).await;
        stored += 1;
        kafka_client(port, JWT).await.expect("the JWT logs in");
        assert_eq!(kafka_client(port, &JWT.replace("._7MK", "._8MK")).await.err(), Some(58));
        connections.push(kafka_client(port, &token).await.expect("the token logs in"));
    }
    let mut consume = nodes.at(3).server.command(&["consume", "t"]);
    consume.env("LEVADA_TOKEN", &token);
    assert_eq!(run_past_stalls(consume).ok().lines().count(), 3 * stored);
    as_operator(&nodes, 1, &format!("token revoke {token}")).ok();
    for connection in &mut connections {
        assert_eq!(connection.receive_frame().await, None);
    }
}
