//! Nodes that must not become members, broken links, clocks and disks, with the messages of the program.

use std::process::Command;

use levada_harness::patiently;

use super::links::Links;
use super::nodes::Nodes;
use crate::program::{http_client, run, write_file};

#[tokio::test]
async fn only_a_node_with_the_same_secret_joins() {
    let mut nodes = Nodes::new().without_join_secret();
    for (node, secret) in [(1, "0123456789abcdef"), (2, "0123456789abcdef\n"), (3, "another secret, long enough")] {
        let file = nodes.path(format!("{node}.secret"));
        write_file(&file, secret);
        nodes.flags.insert(node, format!("--cluster-secret-file={}", file.display()));
    }
    nodes.start(1);
    nodes.start(2);
    for stranger in [3, 4] {
        nodes.start_until_logged(stranger, "the nodes do not have the same secret").await;
    }
    assert_eq!(nodes.at(1).client.cluster().await.expect("a cluster").nodes.len(), 2);
}

#[tokio::test]
async fn a_joiner_that_cannot_be_reached_back_is_no_member_until_its_address_is_right() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.flags.insert(2, format!("--advertise={}", nodes.address(3)));
    nodes.start_until_logged(2, "--advertise").await;
    assert_eq!(nodes.at(1).client.cluster().await.expect("a cluster").nodes.len(), 1);
    nodes.flags.clear();
    nodes.start(2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_the_controller_cannot_call_says_so() {
    let links = Links::default();
    let mut nodes = Nodes::new().without_join_secret();
    let proxy = links.proxy(nodes.address(2)).await;
    nodes.flags.insert(2, format!("--advertise={proxy}"));
    nodes.start(1);
    nodes.start(2);
    let words = "the controller cannot call this node; check --advertise and the network";
    // The node sends heartbeats only until it forgets the silent controller. On a busy machine it may miss that time.
    patiently(words, async || {
        links.cut(&[]);
        nodes.until("node 2 is alive", |cluster| cluster.nodes[1].alive).await;
        links.cut(&[(nodes.address(1), nodes.address(2))]);
        patiently("a node notices the cut", async || {
            nodes.log(2).contains(words)
                || nodes.at(1).client.cluster().await.is_ok_and(|cluster| !cluster.nodes[1].alive)
        })
        .await;
        nodes.log(2).contains(words)
    })
    .await;
}

#[tokio::test]
async fn a_node_whose_clock_has_jumped_since_its_last_run_says_so() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.stop(1);
    let words = "the clock differs by more than a day";
    assert!(!nodes.log(1).contains(words));
    write_file(&nodes.path(1).join("clock"), r#"{"format":1,"time_ms":1000000000000,"doubted_for_ms":0}"#);
    nodes.start_until_logged(1, words).await;
}

#[tokio::test]
async fn a_node_of_another_cluster_stops_and_keeps_its_records() {
    for mut nodes in [Nodes::new(), Nodes::new().without_join_secret()] {
        nodes.start(2);
        nodes.at(2).server.pipe(&["produce", "t"], "1\n").ok();
        nodes.stop(2);
        nodes.start(1);
        assert!(nodes.start_until_stopped(2).contains("is a node of another cluster"));
        assert_eq!(nodes.levada(1, "topic list").ok(), "no topics\n");
        nodes.stop(1);
        nodes.listed = vec![1, 2];
        drop(nodes.start_until_logged(2, "no node of --join has confirmed it").await);
        nodes.listed = vec![2, 1];
        nodes.start(2);
        assert_eq!(nodes.levada(2, "consume t").ok(), "1\n");
    }
}

#[tokio::test]
async fn a_cluster_with_another_join_secret_only_fails_the_probe_of_a_node() {
    let mut nodes = Nodes::new();
    write_file(&nodes.path("other"), "another-join-secret-0123456789abcdef");
    nodes.flags.insert(1, format!("--join-secret-file={}", nodes.path("other").display()));
    nodes.start(1);
    nodes.stop(1);
    nodes.start(2);
    nodes.start(3);
    nodes.stop(3);
    nodes.stop(2);
    nodes.listed = vec![1, 2];
    nodes.start(1);
    nodes.start(2);
    patiently("the probe has the reason", async || {
        let response = http_client().get(format!("{}/readyz", nodes.at(1).server.url)).send().await;
        let response = response.expect("the node runs");
        response.status() == 503 && response.text().await.expect("a body").contains("no join secret in common")
    })
    .await;
    assert!(nodes.metrics(1).await.contains("\nlevada_ready 0\n"));
    nodes.at(2).client.ready().await.expect("the other cluster is ready");
    nodes.stop(2);
    patiently("it is ready again", async || nodes.at(1).client.ready().await.is_ok()).await;
}

#[tokio::test]
async fn a_node_with_an_old_copy_of_its_directory_stops() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.start(2);
    assert!(run(&mut nodes.command(2), b"").failed(1).contains("is in use by another broker"));
    nodes.stop(2);
    run(Command::new("cp").arg("-R").arg(nodes.path(2)).arg(nodes.path("copy")), b"").ok();
    nodes.start(2);
    nodes.at(2).server.pipe(&["produce", "t"], "1\n").ok();
    nodes.wait_until_in_sync();
    nodes.stop(2);
    std::fs::remove_dir_all(nodes.path(2)).expect("it is ours");
    std::fs::rename(nodes.path("copy"), nodes.path(2)).expect("it is ours");
    assert_eq!(nodes.start_until_logged(2, "stale copy").await.wait().code(), Some(1));
    assert_eq!(nodes.levada(1, "consume t").ok(), "1\n");
}

#[tokio::test]
async fn the_only_eligible_replica_gets_its_deleted_log_back_from_another_node() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.start(2);
    nodes.at(1).server.pipe(&["produce", "t"], "1\n").ok();
    nodes.wait_until_in_sync();
    nodes.stop(2);
    nodes.until("node 2 has left", |cluster| !cluster.out_of_sync.is_empty()).await;
    nodes.stop(1);
    std::fs::remove_dir_all(nodes.path(1).join("log")).expect("it is ours");
    nodes.start(1);
    nodes.start(2);
    nodes.wait_until_in_sync();
    assert_eq!(nodes.levada(1, "consume t").ok(), "1\n");
    for words in ["the directory of a replica is missing", "another replica has a longer log and takes over"] {
        patiently(words, async || nodes.log(1).contains(words)).await;
    }
}
