//! Replication between whole engines: failover, the in-sync set, catching up, and copies that are damaged or no longer
//! needed.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Acks, AlterTopic, ProduceRequest, StartPosition};
use levada_harness::{
    Calls, Cluster, Effect, all, create, eventually, fetch, me, name, offsets, p, pass, produce, request, simulate, to,
};
use levada_log::Storage;
use levada_model::Offset;
use levada_partition::Partition;
use serde_json::json;
use tokio::time::Instant;

use crate::groups::Member;

const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// Three nodes with the topic `t`, whose one partition has the record `first`. Also returns the leader and the two
/// followers.
async fn started() -> (Cluster, [u32; 3]) {
    let cluster = Cluster::start(3).await;
    create(&cluster.node(1), "t", 1, &[]).await;
    let leader = cluster.leader("t", 0).await;
    write(&cluster, leader, "first").await;
    let second = cluster.other_than(&[leader]);
    let nodes = [leader, second, cluster.other_than(&[leader, second])];
    (cluster, nodes)
}

/// Stores a record with `acks=all`, and returns its offset.
pub(super) async fn write(cluster: &Cluster, node: u32, value: &str) -> u64 {
    offsets(&produce(&cluster.node(node), "t", vec![to(0, value)]).await)[0]
}

/// Whether a record was acknowledged.
pub(super) async fn try_write(cluster: &Cluster, node: u32, value: &str, acks: Acks) -> bool {
    let request = ProduceRequest { acks, ..request(vec![to(0, value)]) };
    cluster.node(node).produce(&me(), &name("t"), request).await.is_ok_and(|produced| produced.records[0].is_ok())
}

pub(super) fn replica(cluster: &Cluster, node: u32) -> Option<Arc<Partition>> {
    let mut replicas = cluster.node(node).local_replicas().into_iter();
    replicas.find(|(topic, replica)| *topic == name("t") && replica.index() == p(0)).map(|(_, replica)| replica)
}

/// Waits until all nodes are in sync, and their own logs have exactly these committed values.
pub(super) async fn assert_copies(cluster: &Cluster, expected: &[&str]) {
    for node in cluster.running() {
        cluster
            .wait(&|| {
                let replica = replica(cluster, node).ok_or("no replica")?;
                let chunk = replica.reader().read(replica.log_start(), usize::MAX, replica.high_watermark());
                let batches = chunk.expect("it is read").batches;
                let records = batches.iter().flat_map(|batch| batch.records().expect("sound"));
                let values: Vec<_> = records.filter_map(|record| record.expect("sound").record.value).collect();
                if values == expected { Ok(()) } else { Err(format!("node {node} has {values:?}")) }
            })
            .await;
    }
    cluster.in_sync().await;
}

pub(super) fn segments(cluster: &Cluster, node: u32, within: &str) -> Vec<String> {
    cluster.disk(node).paths().into_iter().filter(|path| path.contains(within) && path.ends_with(".log")).collect()
}

#[test]
fn acknowledged_records_survive_the_loss_of_power_on_all_nodes_without_their_leader() {
    simulate(1, async {
        let (cluster, nodes @ [leader, second, third]) = started().await;
        nodes.into_iter().for_each(|node| cluster.power_cut(node));
        drop([second, third].map(|node| cluster.launch(node)));
        cluster.in_sync().await;
        assert_eq!(write(&cluster, second, "second").await, 1);
        cluster.restart(leader).await;
        assert_copies(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_leader_that_is_cut_off_commits_nothing_and_later_cuts_what_only_it_has() {
    simulate(1, async {
        let (cluster, [leader, second, _]) = started().await;
        cluster.pause(leader);
        // The fetches that wait at the leader end.
        pass(Duration::from_secs(3)).await;
        assert_eq!(replica(&cluster, leader).expect("it runs").settled_in(), None);
        assert!(try_write(&cluster, leader, "lost", Acks::Leader).await);
        let (is_acknowledged, ()) = tokio::join!(try_write(&cluster, leader, "repeated", Acks::All), async {
            cluster.in_sync().await;
            assert_eq!(write(&cluster, second, "second").await, 1);
            cluster.resume(leader);
        });
        assert!(is_acknowledged);
        assert_copies(&cluster, &["first", "second", "repeated"]).await;
        assert_eq!(cluster.node(leader).replication_stats().truncations, 1);
    });
}

#[test]
fn followers_that_do_not_fetch_leave_the_in_sync_set_and_return() {
    simulate(1, async {
        let (cluster, [leader, second, third]) = started().await;
        cluster.block(Calls::all().from(third).named("fetch"), Effect::Lose);
        write(&cluster, leader, "second").await;
        assert!(!cluster.replicas(leader, "t", 0).row.isr.contains(&cluster.id(third)));
        cluster.block(Calls::all().from(second).named("fetch"), Effect::Lose);
        assert!(!try_write(&cluster, leader, "possible", Acks::All).await);
        assert!(!try_write(&cluster, leader, "rejected", Acks::All).await);
        assert_eq!(cluster.replicas(leader, "t", 0).row.eligible, [cluster.id(second)]);
        cluster.heal();
        assert_copies(&cluster, &["first", "second", "possible"]).await;
        let stats = cluster.node(leader).replication_stats();
        assert_eq!((stats.isr_shrinks, stats.isr_expands), (2, 2));
    });
}

#[test]
fn a_new_partition_does_not_wait_for_a_running_long_poll() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        for topic in ["a", "b", "c"] {
            create(&cluster.node(1), topic, 3, &[]).await;
            let begun = Instant::now();
            offsets(&produce(&cluster.node(1), topic, (0..3).map(|partition| to(partition, "x")).collect()).await);
            assert!(begun.elapsed() < Duration::from_millis(200), "{:?} of simulated time", begun.elapsed());
        }
    });
}

#[test]
fn a_node_that_was_away_copies_from_the_log_start_within_its_limit_and_delays_no_append() {
    simulate(1, async {
        let cluster =
            Cluster::start_with(3, |_, options| options.cluster.catch_up_bytes_per_second = Some(10_000)).await;
        create(&cluster.node(1), "t", 1, &[]).await;
        let leader = cluster.leader("t", 0).await;
        let away = cluster.other_than(&[leader]);
        cluster.stop(away).await;
        let value = "x".repeat(5_000);
        for _ in 0..12 {
            write(&cluster, leader, &value).await;
        }
        cluster.node(leader).truncate_topic(&me(), &name("t"), vec![(p(0), Offset(2))]).await.expect("truncated");
        cluster.restart(away).await;
        pass(Duration::from_secs(2)).await;
        write(&cluster, leader, &value).await;
        let stats = cluster.node(away).replication_stats();
        assert!((15_000..30_000).contains(&stats.copied_bytes), "{stats:?}");
        assert_eq!((stats.catching_up, stats.restarts), (1, 1));
        assert_copies(&cluster, &[value.as_str(); 11]).await;
    });
}

#[test]
fn damaged_copies_are_kept_aside_and_copied_again() {
    simulate(1, async {
        let (cluster, [leader, second, _]) = started().await;
        write(&cluster, leader, "second").await;
        // After a clean stop a read finds the damage, and after a kill the recovery does.
        for node in [leader, second] {
            if node == leader {
                cluster.stop(node).await
            } else {
                cluster.kill(node)
            }
            cluster.disk(node).corrupt(&segments(&cluster, node, "data/log")[0], 65, 0x10);
            cluster.restart(node).await;
            eventually("the preferred replica leads", async || cluster.leader("t", 0).await == leader).await;
            assert_eq!(all(&cluster.node(leader), "t", 0, 0).await.len(), 2, "no reader gets a gap");
            assert_copies(&cluster, &["first", "second"]).await;
            assert_eq!(cluster.node(node).replication_stats().resignations, 1);
            assert_eq!(segments(&cluster, node, "data/aside").len(), 1);
        }
    });
}

#[test]
fn a_copy_that_is_damaged_after_a_read_is_copied_again() {
    simulate(1, async {
        let (cluster, [leader, ..]) = started().await;
        write(&cluster, leader, "second").await;
        // So the tail cache is empty.
        cluster.stop(leader).await;
        cluster.restart(leader).await;
        eventually("the preferred replica leads", async || cluster.leader("t", 0).await == leader).await;
        assert_eq!(all(&cluster.node(leader), "t", 0, 0).await.len(), 2);
        cluster.disk(leader).corrupt(&segments(&cluster, leader, "data/log")[0], 65, 0x10);
        drop(fetch(&cluster.node(leader), "t", 0, StartPosition::Earliest).await);
        eventually("the copy is kept aside", async || segments(&cluster, leader, "data/aside").len() == 1).await;
        assert_copies(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_node_with_a_full_disk_loses_its_roles_and_returns_when_it_has_space() {
    for full in 0..2 {
        simulate(1, async {
            let (cluster, nodes) = started().await;
            // More than the zeros that were written ahead.
            let large = "x".repeat(100_000);
            cluster.disk(nodes[full]).set_free_bytes(0);
            eventually("the other nodes store it", async || try_write(&cluster, nodes[2], &large, Acks::All).await)
                .await;
            assert!(!cluster.replicas(nodes[2], "t", 0).row.isr.contains(&cluster.id(nodes[full])));
            create(&cluster.node(nodes[2]), "created-meanwhile", 1, &[]).await;
            cluster.disk(nodes[full]).heal();
            assert_copies(&cluster, &["first", &large]).await;
        });
    }
}

#[test]
fn a_leader_whose_clock_jumps_stays_the_leader_and_deletes_nothing() {
    for days in [400, -400] {
        simulate(1, async {
            let cluster = Cluster::start(3).await;
            create(&cluster.node(1), "t", 1, &[("retention.ms", json!(DAY_MS))]).await;
            let leader = cluster.leader("t", 0).await;
            write(&cluster, leader, "first").await;
            let row = cluster.replicas(leader, "t", 0).row;
            cluster.jump_clock(leader, days * DAY_MS);
            pass(Duration::from_secs(12)).await;
            for node in cluster.running() {
                cluster.node(node).run_maintenance().await;
                assert_eq!(cluster.node(node).stats().clock_doubted_ms > 0, node == leader);
            }
            write(&cluster, leader, "second").await;
            assert_copies(&cluster, &["first", "second"]).await;
            assert_eq!(cluster.replicas(leader, "t", 0).row, row);
        });
    }
}

#[test]
fn a_node_that_missed_a_deletion_keeps_its_copy_aside_for_a_day() {
    simulate(1, async {
        let (cluster, [leader, second, away]) = started().await;
        cluster.stop(away).await;
        cluster.node(leader).delete_topic(&me(), &name("t")).await.expect("deleted");
        eventually("a running node has removed its copy", async || segments(&cluster, second, "data").is_empty()).await;
        create(&cluster.node(leader), "t", 1, &[]).await;
        write(&cluster, leader, "other").await;
        cluster.restart(away).await;
        assert_copies(&cluster, &["other"]).await;
        for kept in [1, 0] {
            cluster.pass_on_all_clocks(DAY_MS / 2).await;
            cluster.node(away).run_maintenance().await;
            assert_eq!(segments(&cluster, away, "data/aside").len(), kept);
        }
    });
}

#[test]
fn a_partition_that_was_dropped_and_added_again_begins_at_its_old_end_on_a_node_that_was_away() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let engine = cluster.node(1);
        let topic = name("t");
        create(&engine, "t", 3, &[]).await;
        offsets(&produce(&engine, "t", vec![to(1, "old")]).await);
        cluster.stop(3).await;
        offsets(&produce(&engine, "t", vec![to(1, "old")]).await);
        engine.truncate_topic(&me(), &topic, vec![(p(1), Offset(2))]).await.expect("truncated");
        for count in [1, 2] {
            let change = AlterTopic { partitions: Some(count), ..AlterTopic::default() };
            engine.alter_topic(&me(), &topic, change).await.expect("altered");
            eventually("the empty ones are dropped", async || engine.local_replicas().len() == count as usize).await;
        }
        cluster.restart(3).await;
        cluster.in_sync().await;
        assert_eq!(offsets(&produce(&engine, "t", vec![to(1, "new")]).await), [2]);
        let replicas = cluster.node(3).local_replicas();
        let ranges: Vec<_> = replicas.iter().map(|(_, replica)| (replica.log_start().0, replica.log_end().0)).collect();
        assert_eq!(ranges, [(0, 0), (2, 3)]);
    });
}

#[test]
fn internal_topics_catch_up_before_all_others() {
    simulate(1, async {
        let cluster =
            Cluster::start_with(2, |_, options| options.cluster.catch_up_bytes_per_second = Some(10_000)).await;
        cluster.stop(2).await;
        for topic in ["a", "b", "c", "d", "e", "f", "g", "t"] {
            create(&cluster.node(1), topic, 1, &[]).await;
            offsets(&produce(&cluster.node(1), topic, vec![to(0, &"x".repeat(50_000))]).await);
        }
        Member::join(&cluster.node(1), "readers", &["t"]).await;
        cluster.restart(2).await;
        pass(Duration::from_secs(2)).await;
        let copied = cluster.node(2).local_replicas().into_iter().filter(|(_, replica)| replica.log_end() > Offset(0));
        let (internal, others): (Vec<_>, Vec<_>) = copied.partition(|(topic, _)| topic.is_internal());
        assert_eq!((internal.len(), others.len()), (1, 1));
    });
}

#[test]
fn replicas_whose_directories_were_swapped_are_copied_again() {
    simulate(1, async {
        let (cluster, [leader, follower, _]) = started().await;
        create(&cluster.node(leader), "u", 1, &[]).await;
        offsets(&produce(&cluster.node(leader), "u", vec![to(0, "other")]).await);
        let replicas = cluster.node(follower).local_replicas();
        cluster.stop(follower).await;
        let one = replicas[0].1.path();
        let other = replicas[1].1.path();
        let spare = Path::new("spare");
        for (from, to) in [(one, spare), (other, one), (spare, other)] {
            cluster.disk(follower).rename(from, to).expect("it is moved");
        }
        cluster.restart(follower).await;
        assert_copies(&cluster, &["first"]).await;
        assert_eq!(cluster.node(follower).replication_stats().resignations, 2);
    });
}

#[test]
fn a_replica_whose_directory_was_lost_does_not_lead_after_a_restart_of_all_nodes() {
    // Each node in turn, so that one of them is the first choice. Of two nodes, the first registers without a proposal.
    for (nodes, victim) in [(2, 1), (2, 2), (3, 1), (3, 2), (3, 3)] {
        simulate(1, async {
            let cluster = Cluster::start(nodes).await;
            create(&cluster.node(1), "t", 1, &[("min.insync.replicas", json!(2))]).await;
            write(&cluster, 1, "first").await;
            let path = replica(&cluster, victim).expect("it has a copy").path().to_owned();
            (1..=nodes).for_each(|node| cluster.kill(node));
            cluster.disk(victim).remove_dir_all(&path).expect("it is removed");
            (1..=nodes).for_each(|node| drop(cluster.launch(node)));
            cluster.in_sync().await;
            assert_copies(&cluster, &["first"]).await;
        });
    }
}
