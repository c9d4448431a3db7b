//! The commands of `levada cluster`, as `broker/docs/operate/cluster.md` uses them.

use std::fs;

use levada_api::{Effect, ErrorCode};
use levada_harness::patiently;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::program::{Running, levada, program, run, slowly};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_grows_to_a_cluster_and_is_then_replaced_and_cannot_return() {
    let mut nodes = Nodes::new();
    nodes.flags.insert(4, "--rack=north --catch-up-bytes-per-second=1000000".to_owned());
    nodes.start(1);
    nodes.levada(1, "topic create single --replication-factor 1").ok();
    for topic in ["single", "grown"] {
        nodes.at(1).server.pipe(&["produce", topic], "1\n2\n").ok();
    }
    (2..=4).for_each(|node| nodes.start(node));
    nodes
        .until("the topic has three replicas", |cluster| {
            cluster.nodes.iter().map(|node| node.replicas).sum::<u64>() >= 4
        })
        .await;
    assert!(nodes.levada(2, "cluster describe").ok().contains("north"));
    assert!(nodes.levada(2, "cluster remove 1").failed(1).contains("node-in-use"));

    nodes.levada(3, "cluster reassign single --partition 0 --replicas 4").ok();
    nodes.wait_until_in_sync();
    nodes.levada(2, "cluster drain 1").ok();
    nodes.wait_until_in_sync();
    assert_eq!(nodes.levada(2, "topic describe single --output json").json()["partitions"][0]["replicas"], json!([4]));
    nodes.levada(2, "cluster remove 1").ok();
    patiently("node 1 stops", async || nodes.log(1).contains("\nerror: ")).await;
    assert_eq!(nodes.take(1).ended().0.code(), Some(1));
    assert!(nodes.start_until_stopped(1).contains("node 1 was removed"));
    nodes
        .until("the others vote", |cluster| cluster.nodes.len() == 3 && cluster.nodes.iter().all(|node| node.voter))
        .await;
    for topic in ["single", "grown"] {
        assert_eq!(nodes.levada(2, &format!("consume {topic}")).ok(), "1\n2\n");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_quorum_says_so_and_can_found_a_new_cluster_with_its_records() {
    let mut nodes = Nodes::new().with_three().await;
    nodes.at(1).server.pipe(&["produce", "t"], "1\n2\n").ok();
    nodes.levada(1, "topic create lost --replication-factor 1").ok();
    nodes.levada(1, "cluster reassign lost --partition 0 --replicas 1").ok();
    nodes.wait_until_in_sync();
    // A node stores its image with the next change.
    nodes.levada(3, "topic create later").ok();
    nodes.levada(3, "cluster describe --wait 600").ok();
    let dir = format!("--data-dir={}", nodes.path(3).display());
    let recover = ["cluster", "recover", &dir, "--accept-loss"];
    assert!(levada(&recover).failed(1).contains("is in use by another broker"));
    nodes.kill(1);
    nodes.kill(2);
    let described = nodes.levada(3, "cluster describe --wait 0");
    assert!(described.code == Some(1) && described.out.contains("quorum"), "{described:?}");
    assert!(described.out.contains("or higher: no controller confirms it"), "{described:?}");
    assert_eq!(described.out.matches("unknown").count(), 2, "{described:?}");
    patiently("node 3 names the voters", async || nodes.log(3).contains("needs 2 of the voters")).await;
    nodes.kill(3);

    assert!(levada(&recover[..3]).failed(2).contains("--accept-loss"));
    let dry_run = levada(&[&recover[..], &["--dry-run", "--output=json"]].concat()).json();
    assert!(levada(&[&recover[..3], &["--dry-run"]].concat()).ok().starts_with("nothing has changed"));
    let recovered = levada(&[&recover[..], &["--output=json"]].concat()).json();
    assert!(dry_run["cluster_id"].is_null() && dry_run["incomplete"] == recovered["incomplete"], "{dry_run}");
    let incomplete = recovered["incomplete"].as_array().expect("a list");
    assert!(incomplete.contains(&json!({ "topic": "lost", "partition": 0 })), "{recovered}");
    nodes.start(3);
    nodes.start(4);
    nodes.at(4).server.pipe(&["produce", "t"], "3\n").ok();
    assert_eq!(nodes.levada(4, "consume t").ok(), "1\n2\n3\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_replicas_stop_writes_and_only_an_unclean_election_loses_records() {
    let mut nodes = Nodes::new().with_three().await;
    nodes.levada(1, "topic create strict --config min.insync.replicas=3").ok();
    nodes.levada(1, "topic create t --replication-factor 2").ok();
    nodes.levada(1, "cluster reassign t --partition 0 --replicas 2,3").ok();
    nodes.at(1).server.pipe(&["produce", "t"], "1\n").ok();
    nodes.wait_until_in_sync();
    nodes.stop(2);
    nodes.until("node 2 is dead", |cluster| !cluster.nodes[1].alive).await;
    let rejected = nodes.at(1).produce("strict", "x").await.expect_err("a replica is missing");
    assert_eq!((rejected.code, rejected.effect), (ErrorCode::NotEnoughReplicas, Effect::None));
    nodes.at(1).server.pipe(&["produce", "strict", "--acks", "leader"], "1\n").ok();

    nodes.at(1).server.pipe(&["produce", "t"], "2\n").ok();
    nodes.stop(3);
    nodes.start(2);
    nodes
        .until("the partition has no leader", |cluster| !cluster.nodes[2].alive && cluster.partitions.leaderless == 1)
        .await;
    nodes
        .until("it is named", |cluster| {
            cluster.out_of_sync.first().is_some_and(|p| p.topic == "t" && p.leader.is_none())
        })
        .await;
    nodes.until_metrics_show("t", 0, "leaderless").await;
    assert!(nodes.levada(1, "cluster remove 3").failed(1).contains("only node 3 may have all records"));
    assert_eq!(nodes.levada(1, "cluster elect t").ok(), "no leader has changed\n");
    assert_eq!(nodes.levada(1, "cluster elect t --unclean --output json").json()["partitions"][0]["leader"], 2);
    assert_eq!(nodes.levada(2, "consume t").ok(), "1\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_is_shown_as_catching_up_until_it_has_all_records() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.levada(1, "topic create t --replication-factor 1").ok();
    for _ in 0..3 {
        nodes.at(1).produce("t", &"x".repeat(100_000)).await.expect("it is stored");
    }
    // At this rate the copy takes days.
    nodes.flags.insert(2, "--catch-up-bytes-per-second=1".to_owned());
    nodes.start(2);
    nodes.levada(1, "cluster reassign t --partition 0 --replicas 2").ok();
    nodes.until("it is counted", |cluster| cluster.partitions.catching_up > 0).await;
    nodes
        .until("it is named", |cluster| cluster.out_of_sync.iter().any(|p| p.topic == "t" && p.catching_up == [2]))
        .await;
    nodes.until_metrics_show("t", 0, "catching_up").await;

    nodes.kill(2);
    nodes.flags.clear();
    nodes.start(2);
    nodes
        .until("it has caught up", |cluster| cluster.partitions.catching_up == 0 && cluster.out_of_sync.is_empty())
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_needs_a_voter_without_replicas_unless_it_is_drained() {
    let mut nodes = Nodes::new().with_three().await;
    nodes.stop(3);
    nodes.until("node 3 is dead", |cluster| !cluster.nodes[2].alive && cluster.warning.is_none()).await;
    assert_eq!(nodes.levada(1, "cluster describe --wait 0").code, Some(1));
    nodes.levada(1, "cluster drain 3").ok();
    nodes.wait_until_in_sync();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_names_a_draining_node_whose_replicas_no_other_can_take() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.start(2);
    nodes.levada(1, "topic create t --replication-factor 2").ok();
    for (command, code) in [("cluster drain 2", 0), ("cluster describe --wait 86400", 1)] {
        let ended = nodes.levada(1, command);
        assert_eq!(ended.code, Some(code));
        assert!(ended.err.contains("node 2 is draining and still has replicas of partition 0 of topic t"), "{ended:?}");
    }
    assert!(nodes.levada(1, "cluster rebalance").failed(1).contains("node 2 is draining"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebalance_is_planned_slowed_cancelled_and_finished() {
    let mut nodes = Nodes::new();
    nodes.start(1);
    nodes.levada(1, "topic create t --partitions 2 --replication-factor 1").ok();
    let line = format!("\"{}\"\n", "x".repeat(100_000));
    for partition in ["0", "1", "0", "1", "0", "1"] {
        nodes.at(1).server.pipe(&["produce", "t", "--partition", partition], &line).ok();
    }
    nodes.start(2);
    let planned = nodes.levada(2, "cluster rebalance --dry-run").ok();
    assert!(planned.contains("KiB") && planned.contains("0 -> 1"), "{planned}");
    assert!(nodes.levada(2, "cluster rebalance --status").ok().contains("has had no rebalance"));
    assert!(nodes.levada(2, "cluster rebalance --bytes-per-second 0").failed(2).contains("--bytes-per-second"));

    nodes.levada(2, "cluster rebalance --no-wait --bytes-per-second 1").ok();
    assert!(nodes.levada(1, "cluster describe --wait 0").err.contains("a rebalance runs"));
    assert!(nodes.levada(1, "cluster rebalance --cancel").ok().contains("was cancelled"));
    nodes.wait_until_in_sync();
    let done = nodes.levada(1, "cluster rebalance --output json").json();
    assert_eq!((&done["state"], &done["progress"]["moves_done"]), (&json!("done"), &json!(1)));
    assert!(nodes.levada(2, "cluster rebalance --dry-run").ok().contains("would move nothing"));
    assert_eq!(nodes.levada(2, "consume t").ok(), line.repeat(6));
}

#[test]
fn a_local_cluster_rejects_a_repeated_address() {
    let rejected = levada(&["cluster", "local", "--listen=127.0.0.1:1,127.0.0.1:1"]);
    assert!(rejected.failed(2).contains("each node needs its own address"));
}

#[test]
fn a_local_cluster_needs_one_kafka_address_for_each_node() {
    let too_few = levada(&["cluster", "local", "--kafka-listen=127.0.0.1:1"]);
    assert!(too_few.failed(2).contains("has 1 address for 3 nodes"));
    let shared = levada(&["cluster", "local", "--listen=127.0.0.1:1", "--kafka-listen=127.0.0.1:1"]);
    assert!(shared.failed(2).contains("for --kafka-listen: each node needs its own address"));
}

/// `levada cluster local`. A kill would leave its nodes running, so it gets SIGTERM also if the test fails.
struct LocalCluster(Running);

impl Drop for LocalCluster {
    fn drop(&mut self) {
        self.0.signal(Signal::TERM);
        assert!(self.0.wait().success() || std::thread::panicking());
    }
}

#[tokio::test]
async fn a_local_cluster_with_logins_gives_its_nodes_a_join_secret() {
    let nodes = Nodes::new();
    let addresses = [1, 2].map(|node| nodes.address(node).to_string());
    let mut command = program();
    command.args(["cluster", "local", "--output=ndjson", "--listen", &addresses.join(",")]);
    command.arg("--data-dir").arg(nodes.path("all")).env("LEVADA_AUTH", "on");
    let cluster = LocalCluster(Running::start(&mut command));
    let line = cluster.0.line();
    assert!(line.contains("--join-secret-file="), "{line}");
}

#[tokio::test]
async fn one_command_starts_three_nodes_and_starts_them_again_with_their_records() {
    let nodes = Nodes::new();
    let addresses = [1, 2, 3].map(|node| nodes.address(node).to_string());
    let urls = addresses.each_ref().map(|address| format!("--url=http://{address}"));
    for stored in ["1\n", "1\n1\n"] {
        let mut command = program();
        command.args(["cluster", "local", "--output=ndjson", "--listen", &addresses.join(",")]);
        command.arg("--data-dir").arg(nodes.path("all")).env("LEVADA_LOG_LEVEL", "error");
        let notes = tempfile::NamedTempFile::new().expect("a file");
        command.stderr(notes.reopen().expect("it exists"));
        let cluster = LocalCluster(Running::start(&mut command));
        let lines = addresses.each_ref().map(|_| cluster.0.line());
        for (address, line) in addresses.iter().zip(&lines) {
            assert!(line.contains(&format!("http://{address}")) && line.contains("--join"), "{line}");
        }
        run(program().args(["produce", "t", &urls[1]]), b"1\n").ok();
        assert_eq!(levada(&["consume", "t", &urls[2]]).ok(), stored);
        assert_eq!(levada(&["store", "backup", &urls[1], "--output=json"]).json()["behind"], serde_json::json!([]));
        slowly().block_until("another node reports that the store has all bytes", || {
            let totals = &levada(&["store", "describe", &urls[2], "--output=json"]).json()["totals"];
            totals["store_bytes"] != 0 && totals["store_bytes"] == totals["local_bytes"]
        });

        let pid = serde_json::from_str::<Value>(&lines[2]).expect("JSON")["pid"].to_string().parse().expect("a number");
        kill_process(Pid::from_raw(pid).expect("it is positive"), Signal::TERM).expect("the node runs");
        let ended = format!("the node at http://{} has ended (exit status: 0); to start it again", addresses[2]);
        slowly().block_until("the notes report the end", || {
            fs::read_to_string(&notes).expect("it is read").contains(&ended)
        });
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_description_the_log_and_a_metric_name_a_wrong_clock() {
    const WARNING: &str = "the clock of node 3 is 30 d ahead of the majority of the voters";
    let mut nodes = Nodes::patient().with_three().await;
    assert!(!nodes.levada(1, "cluster describe").ok().contains("clock"));
    nodes.stop(3);
    nodes.start_a_month_ahead(3);
    patiently(WARNING, async || nodes.levada(1, "cluster describe").out.contains(WARNING)).await;
    for node in [1, 3] {
        let metrics = nodes.metrics(node).await;
        let skew = metrics.lines().find_map(|line| line.strip_prefix("levada_clock_skew_seconds "));
        let days = skew.expect("the metric").parse::<f64>().expect("a number") / 86_400.0;
        assert_eq!(format!("{days:.0}"), if node == 3 { "30" } else { "0" });
        assert_eq!(nodes.log(node).contains("the clock is far from the majority of the voters"), node == 3);
    }
}
