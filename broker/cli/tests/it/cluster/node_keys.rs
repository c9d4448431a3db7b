//! TLS between real nodes: invitations, the move away from a shared secret, and who may make the calls of a node.

use std::fs;
use std::process::{Command, Stdio};

use reqwest::StatusCode;
use serde_json::{Value, json};

use super::nodes::{Nodes, until};
use crate::program::{Printed, http_client, run, write_file};

/// A command with the operator token of a node.
fn operator_command(nodes: &Nodes, node: u32, line: &str) -> Command {
    let mut command = nodes.at(node).server.command(&Vec::from_iter(line.split(' ')));
    command.env("LEVADA_DATA_DIR", nodes.path(node));
    command
}

fn as_operator(nodes: &Nodes, node: u32, line: &str) -> Printed {
    run(&mut operator_command(nodes, node, line), b"")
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

/// Starts a node that must fail, and returns its log.
fn rejected_start(nodes: &Nodes, node: u32) -> String {
    assert!(!nodes.command(node).status().expect("it starts").success());
    nodes.log(node)
}

/// NATS's advisory 2026-16: the port of nodes accepted commands before a login.
#[tokio::test]
async fn case_04_with_a_login_only_an_unused_invitation_makes_a_node() {
    let mut nodes = Nodes::new();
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
    assert!(rejected_start(&nodes, 3).contains("the invitation was already used"));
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
    assert!(rejected_start(&nodes, 2).contains("does not know the key in tls/node.key"));
    fs::remove_file(nodes.path("invitation-2")).expect("it was written");
    invite(&mut nodes, 2);
    nodes.start(2);
    as_operator(&nodes, 2, "cluster describe --wait 60").ok();
}

#[tokio::test]
async fn a_node_that_was_down_learns_newer_keys_and_a_removed_node_loses_its_key() {
    let mut nodes = Nodes::new();
    nodes.flags.insert(1, "--auth=on".to_owned());
    nodes.start(1);
    for node in 2..=3 {
        invite(&mut nodes, node);
        nodes.start(node);
    }
    as_operator(&nodes, 1, "cluster describe --wait 60").ok();
    invite(&mut nodes, 4);
    nodes.stop(3);
    nodes.start(4);
    as_operator(&nodes, 4, "cluster drain 1").ok();
    until("node 4 has the vote of node 1", async || {
        let cluster = as_operator(&nodes, 4, "cluster describe --output json").json();
        cluster["nodes"][0]["voter"] == false && cluster["nodes"][3]["voter"] == true && cluster["controller"] != 1
    })
    .await;
    // Now a quorum needs nodes 3 and 4, and node 3 can learn the key of node 4 only from node 1.
    nodes.kill(2);
    nodes.start(3);
    nodes.start(2);
    until("node 1 is removed", async || {
        operator_command(&nodes, 3, "cluster remove 1").output().is_ok_and(|it| it.status.success())
    })
    .await;
    nodes.kill(1);
    until("its key is gone", async || {
        let file = nodes.path("probe");
        drop(fs::remove_file(&file));
        as_operator(&nodes, 3, &format!("cluster invite {}", file.display())).ok();
        let invitation = levada_access::Invitation::parse(&fs::read_to_string(file).expect("it was written"));
        invitation.expect("it is whole").expect("it is one").nodes.keys.len() == 3
    })
    .await;
}

#[tokio::test]
async fn a_running_cluster_moves_from_its_secret_to_tls_and_a_login_without_a_stop() {
    let mut nodes = Nodes::new();
    write_file(&nodes.path("secret"), "0123456789abcdef");
    let secret = format!("--cluster-secret-file={}", nodes.path("secret").display());
    nodes.flags = (1..=4).map(|node| (node, format!("--auth=off {secret}"))).collect();
    let mut nodes = nodes.with_three().await;
    nodes.levada(1, "topic create t --partitions 3").ok();

    for node in 1..=3 {
        let rejected = as_operator(&nodes, 3, "token create app").failed(1);
        assert!(rejected.contains("runs with --auth=off"), "{rejected}");
        nodes.stop(node);
        if node == 2 {
            assert!(as_operator(&nodes, 1, "cluster secure").failed(1).contains("node 2 cannot"));
        }
        nodes.flags.insert(node, secret.clone());
        nodes.start(node);
    }
    nodes.wait_until_in_sync();

    let mut securing = operator_command(&nodes, 2, "cluster secure").stdout(Stdio::null()).spawn().expect("it starts");
    let mut sent = 0;
    while securing.try_wait().expect("it is a child").is_none() || sent % 3 != 0 {
        let request = http_client().post(format!("{}/v1/topics/t/records", nodes.at(sent % 3 + 1).server.url));
        let records: Vec<Value> = (0..3).map(|partition| json!({ "partition": partition, "value": sent })).collect();
        let response = request.json(&json!({ "records": records })).send().await.expect("a response");
        assert!(response.status().is_success(), "{}", response.text().await.expect("a text"));
        sent += 1;
    }
    assert!(securing.wait().expect("it has ended").success());
    assert_eq!(nodes.levada(3, "cluster describe --output json").json()["secured"], true);
    drop(nodes.start_until_logged(4, "the nodes of this cluster use TLS").await);

    let token =
        as_operator(&nodes, 1, "token create app --output json").json()["token"].as_str().expect("a text").to_owned();
    as_operator(&nodes, 2, "grant app consume t").ok();
    let read = run(nodes.at(3).server.command(&["consume", "t"]).env("LEVADA_TOKEN", token), b"").ok();
    assert_eq!(read.lines().count(), 3 * sent as usize);
}
