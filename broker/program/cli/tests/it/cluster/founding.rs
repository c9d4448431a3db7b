//! Real nodes that all have one configuration, with logins and TLS between them.

use std::fs;

use levada_harness::patiently;

use super::nodes::Nodes;
use crate::program::{PATIENCE, Printed, run, write_file};
use crate::security::{JWKS, JWT};

const SECRET: &str = "the-first-join-secret-0123456789abcdef";
const NEXT_SECRET: &str = "the-second-join-secret-0123456789abcdef";
const TOKEN: &str = "lvd_0123456789abcdef_00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

/// Each node has its own file of secrets, so that a test can change it.
fn configured_nodes() -> Nodes {
    let mut nodes = Nodes::patient();
    write_file(&nodes.path("token"), format!("{TOKEN}\n"));
    write_file(&nodes.path("jwks"), JWKS);
    for node in 1..=4 {
        set_secrets(&nodes, node, SECRET);
        let flags = format!(
            "--join-secret-file={} --admin-token-file={} --admin-group=staff --jwt-keys={} --jwt-issuer=https://login.example \
             --jwt-audience=levada",
            nodes.path(format!("secret-{node}")).display(),
            nodes.path("token").display(),
            nodes.path("jwks").display(),
        );
        nodes.flags.insert(node, flags);
    }
    nodes
}

fn set_secrets(nodes: &Nodes, node: u32, secrets: &str) {
    write_file(&nodes.path(format!("secret-{node}")), secrets);
}

fn run_as(nodes: &Nodes, token: &str, node: u32, line: &str) -> Printed {
    run(nodes.at(node).server.command(&line.split(' ').collect::<Vec<_>>()).env("LEVADA_TOKEN", token), b"1\n")
}

async fn until_members_are(nodes: &Nodes, ids: &[u32]) {
    patiently("the cluster has its members", async || {
        let line = format!("cluster describe --output json --wait {}", PATIENCE.as_secs());
        let cluster = run_as(nodes, TOKEN, 2, &line).json();
        assert_eq!(cluster["secured"], true);
        cluster["nodes"].as_array().expect("a list").iter().map(|node| &node["id"]).eq(ids)
    })
    .await;
}

#[tokio::test]
async fn one_configuration_founds_a_secured_cluster_replaces_a_disk_and_grows() {
    let mut nodes = configured_nodes();
    nodes.listed = vec![1, 2, 3];
    nodes.start_together(&[3, 2, 1]);
    run_as(&nodes, JWT, 3, "topic create t --partitions=3").ok();
    run_as(&nodes, TOKEN, 1, "produce t").ok();
    assert!(nodes.levada(2, "consume t").code != Some(0), "a client needs a login");

    nodes.kill(1);
    fs::rename(nodes.path(1), nodes.path("replaced")).expect("it is ours");
    nodes.start(1);
    until_members_are(&nodes, &[2, 3, 4]).await;
    fs::rename(nodes.path("replaced"), nodes.path(4)).expect("it is ours");
    assert!(nodes.start_until_stopped(4).contains("node 1 was replaced: node 4"));
    fs::remove_dir_all(nodes.path(4)).expect("it is ours");
    nodes.stop(3);
    run_as(&nodes, TOKEN, 1, "produce t").ok();
    fs::remove_file(nodes.path(3).join("tls/node.key")).expect("it has a key");
    nodes.start(3);

    nodes.start(4);
    until_members_are(&nodes, &[2, 3, 4, 5]).await;
    assert_eq!(run_as(&nodes, TOKEN, 4, "consume t").ok(), "1\n1\n");
    patiently("the audit topic has both", async || {
        let audit = run_as(&nodes, TOKEN, 4, "consume __audit").out;
        audit.contains("add first administrator") && audit.contains("accept node with join secret")
    })
    .await;
    assert!((1..=4).all(|node| !nodes.log(node).contains(SECRET) && !nodes.log(node).contains(TOKEN)));
}

#[tokio::test]
async fn the_join_secret_is_rotated_without_a_restart_and_the_first_token_stays_revoked() {
    let mut nodes = configured_nodes();
    nodes.start(1);
    let rotated = format!("# since May\n{NEXT_SECRET}\n#{SECRET}\n");
    set_secrets(&nodes, 1, &rotated);
    set_secrets(&nodes, 2, &format!("{SECRET}\n#{SECRET}\n"));
    patiently("the file is read again", async || nodes.log(1).contains("the join secrets have changed")).await;
    drop(nodes.start_until_logged(2, "no join secret in common").await);
    let from_powershell = format!("\u{feff}{SECRET}\r\n{NEXT_SECRET}\r\n");
    write_file(&nodes.path("secret-2"), from_powershell.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
    nodes.start(2);
    until_members_are(&nodes, &[1, 2]).await;

    run_as(&nodes, JWT, 1, &format!("token revoke {TOKEN}")).ok();
    nodes.stop(1);
    nodes.start(1);
    run_as(&nodes, JWT, 1, "topic list").ok();
    assert!(run_as(&nodes, TOKEN, 1, "topic list").failed(1).contains("revoked"));
}
