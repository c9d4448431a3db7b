//! Disks that have less than their node has acknowledged: a backup from since its last start, or a deleted log.

use std::time::Duration;

use levada_engine::{Acks, AlterTopic, CreateTopic, Election, Engine, NodeFailure};
use levada_harness::{Calls, Cluster, Effect, all, create, eventually, me, name, pass, produce, set, simulate, to};
use levada_log::{SimStorage, Storage};
use levada_model::NodeId;
use levada_soak::quick_or_full;
use serde_json::json;

use super::replicas::{assert_copies, replica, segments, try_write, write};

/// What a person does to the disk of a node that is down.
#[derive(Clone, Copy, Debug)]
enum Mistake {
    Restore,
    DeleteLog,
    EmptyLog,
}

/// A cluster whose topic `t` has the record `first` on these nodes.
async fn started(nodes: u32, replicas: &[u32], minimum: u32) -> Cluster {
    let cluster = Cluster::start(nodes).await;
    let new = CreateTopic { name: name("t"), partitions: 1, config: set(&[("min.insync.replicas", json!(minimum))]) };
    let replicas = vec![replicas.iter().copied().map(NodeId).collect()];
    cluster.node(1).create_topic_on(&me(), new, replicas).await.expect("a topic");
    write(&cluster, 1, "first").await;
    cluster.in_sync().await;
    cluster
}

/// The disk that a node has after the mistake. A backup is made now.
fn disk_after(cluster: &Cluster, node: u32, mistake: Mistake) -> impl FnOnce() -> SimStorage {
    let backup = cluster.disk(node).restart();
    let log = replica(cluster, node).expect("it has a copy").path().to_owned();
    move || {
        let disk = cluster.disk(node).restart();
        disk.remove_dir_all(&log).expect("it is removed");
        match mistake {
            Mistake::Restore => return backup,
            Mistake::DeleteLog => (),
            Mistake::EmptyLog => disk.create_dir(&log).expect("it is created"),
        }
        disk
    }
}

async fn values(cluster: &Cluster, node: u32) -> Vec<String> {
    all(&cluster.node(node), "t", 0, 0).await.into_iter().map(|(_, value)| value).collect()
}

#[test]
fn no_record_is_lost_with_one_old_or_deleted_log_after_a_crash_of_all_nodes() {
    for mistake in [Mistake::Restore, Mistake::DeleteLog, Mistake::EmptyLog] {
        for (minimum, victim) in
            [(1, 1), (1, 2), (1, 3), (2, 1), (2, 2), (2, 3)].into_iter().step_by(quick_or_full(4, 1))
        {
            simulate(1, async {
                let cluster = started(3, &[1, 2, 3], minimum).await;
                let disk = disk_after(&cluster, victim, mistake);
                // No follower learns that it is committed.
                write(&cluster, 1, "second").await;
                (1..=3).for_each(|node| cluster.power_cut(node));
                cluster.set_disk(victim, disk());
                for start in [1, 2, 3].map(|node| cluster.launch(node)) {
                    start.await.expect("no panic").expect("it starts");
                }
                eventually("it accepts records", async || try_write(&cluster, victim, "third", Acks::All).await).await;
                assert_copies(&cluster, &["first", "second", "third"]).await;
            });
        }
    }
}

#[test]
fn a_restored_node_of_a_running_cluster_copies_what_it_lacks() {
    simulate(1, async {
        let cluster = started(3, &[2, 1, 3], 2).await;
        let backup = cluster.disk(2).restart();
        write(&cluster, 1, "second").await;
        cluster.set_disk(2, backup);
        cluster.restart(2).await;
        assert_copies(&cluster, &["first", "second"]).await;
    });
}

/// Node 2 stops, so only node 1 is eligible. That one starts again without its log.
async fn only_eligible_after(mistake: Mistake) -> Cluster {
    let cluster = started(2, &[1, 2], 1).await;
    let disk = disk_after(&cluster, 1, mistake);
    pass(Duration::from_secs(1)).await;
    cluster.stop(2).await;
    cluster.stop(1).await;
    cluster.set_disk(1, disk());
    cluster.restart(1).await;
    pass(Duration::from_secs(20)).await;
    cluster
}

#[test]
fn the_only_eligible_replica_waits_for_another_one_if_its_directory_is_missing() {
    simulate(1, async {
        let cluster = only_eligible_after(Mistake::DeleteLog).await;
        assert!(!try_write(&cluster, 1, "rejected", Acks::Leader).await);
        cluster.restart(2).await;
        assert_copies(&cluster, &["first"]).await;
    });
}

#[test]
fn the_removal_of_the_other_replica_ends_the_wait_of_one_whose_directory_is_missing() {
    simulate(1, async {
        let cluster = only_eligible_after(Mistake::DeleteLog).await;
        cluster.node(1).remove_node(&me(), NodeId(2)).await.expect("removed");
        assert_eq!(write(&cluster, 1, "new").await, 0);
    });
}

#[test]
fn an_emptied_log_that_led_alone_gets_its_records_back_if_it_has_no_new_ones() {
    simulate(1, async {
        let cluster = only_eligible_after(Mistake::EmptyLog).await;
        cluster.restart(2).await;
        assert_copies(&cluster, &["first"]).await;
    });
}

#[test]
fn committed_records_whose_offsets_an_emptied_log_has_used_again_are_kept_aside() {
    simulate(1, async {
        let cluster = only_eligible_after(Mistake::EmptyLog).await;
        write(&cluster, 1, "new").await;
        cluster.restart(2).await;
        assert_copies(&cluster, &["new"]).await;
        assert_eq!(segments(&cluster, 2, "data/aside").len(), 1);
    });
}

#[test]
fn an_emptied_log_waits_for_an_eligible_replica_and_not_for_one_that_has_only_more() {
    simulate(1, async {
        let cluster = started(3, &[1, 2, 3], 2).await;
        let disk = disk_after(&cluster, 1, Mistake::EmptyLog);
        pass(Duration::from_secs(1)).await;
        cluster.block(Calls::all().from(3).named("fetch"), Effect::Lose);
        pass(Duration::from_secs(1)).await;
        write(&cluster, 1, "second").await;
        cluster.stop(2).await;
        cluster.set_disk(1, disk());
        cluster.heal();
        cluster.restart(1).await;
        assert!(!try_write(&cluster, 1, "rejected", Acks::Leader).await);
        cluster.restart(2).await;
        assert_copies(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_restarted_leader_waits_only_some_time_for_a_live_follower_that_does_not_fetch() {
    simulate(1, async {
        let cluster = started(2, &[1, 2], 1).await;
        cluster.stop(2).await;
        cluster.block(Calls::all().named("fetch"), Effect::Lose);
        cluster.restart(2).await;
        cluster.kill(1);
        cluster.restart(1).await;
        eventually("it accepts records", async || try_write(&cluster, 1, "second", Acks::All).await).await;
        assert_eq!(values(&cluster, 1).await, ["first", "second"]);
    });
}

#[test]
fn an_unclean_election_ends_at_the_live_replica_with_the_most_records() {
    simulate(1, async {
        let cluster = started(3, &[3, 2, 1], 1).await;
        for (node, value) in [(2, "second"), (1, "lost")] {
            cluster.stop(node).await;
            write(&cluster, 3, value).await;
            cluster.block(Calls::all().from(node).named("fetch"), Effect::Lose);
            cluster.restart(node).await;
        }
        cluster.kill(3);
        cluster.heal();
        cluster.in_sync().await;
        cluster.node(1).elect_leaders(&me(), Election::Unclean, None).await.expect("an election");
        assert_copies(&cluster, &["first", "second"]).await;
    });
}

#[test]
fn a_voter_that_has_forgotten_entries_stops() {
    // The controller, and a follower.
    for victim in [1, 2] {
        simulate(1, async {
            let cluster = started(3, &[1, 2, 3], 2).await;
            let backup = cluster.disk(victim).restart();
            cluster.kill(3);
            create(&cluster.node(1), "later", 1, &[]).await;
            pass(Duration::from_secs(1)).await;
            cluster.set_disk(victim, backup);
            // These two would be a majority without the topic.
            cluster.launch(3);
            let reason = cluster.try_restart(victim).await.expect_err("it is old");
            assert!(reason.contains("stale copy"), "{reason}");
            cluster.in_sync().await;
            cluster.node(3).describe_topic(&me(), &name("later")).expect("it stays");
        });
    }
}

#[test]
fn the_only_voter_stops_if_it_has_forgotten_entries_and_the_other_node_has_all() {
    simulate(1, async {
        let cluster = started(2, &[1, 2], 1).await;
        let backup = cluster.disk(1).restart();
        create(&cluster.node(2), "later", 1, &[]).await;
        write(&cluster, 1, "second").await;
        cluster.power_cut(2);
        cluster.set_disk(1, backup);
        drop([1, 2].map(|node| cluster.launch(node)));
        let failure = tokio::time::timeout(Duration::from_secs(60), cluster.node(1).failed()).await;
        assert_eq!(failure, Ok(NodeFailure::OldCopy(NodeId(1))));
        (1..=2).for_each(|node| cluster.kill(node));
        Engine::recover(&cluster.disk(2), "data".as_ref()).expect("recovered");
        cluster.restart(2).await;
        cluster.node(2).describe_topic(&me(), &name("later")).expect("it stays");
        assert_eq!(values(&cluster, 2).await, ["first", "second"]);
    });
}

#[test]
fn a_retiring_partition_is_not_dropped_because_the_log_of_its_leader_was_deleted() {
    simulate(1, async {
        let cluster = Cluster::start(2).await;
        create(&cluster.node(1), "t", 2, &[]).await;
        produce(&cluster.node(1), "t", vec![to(1, "kept")]).await;
        let change = AlterTopic { partitions: Some(1), ..AlterTopic::default() };
        cluster.node(1).alter_topic(&me(), &name("t"), change).await.expect("altered");
        let log = cluster.node(1).local_replicas()[1].1.path().to_owned();
        cluster.stop(2).await;
        cluster.stop(1).await;
        cluster.disk(1).remove_dir_all(&log).expect("it is removed");
        cluster.restart(1).await;
        cluster.node(1).run_maintenance().await;
        cluster.restart(2).await;
        cluster.in_sync().await;
        assert_eq!(all(&cluster.node(1), "t", 1, 0).await, [(0, "kept".to_owned())]);
    });
}

#[test]
fn a_single_node_starts_from_a_backup() {
    simulate(1, async {
        let cluster = started(1, &[1], 1).await;
        let backup = cluster.disk(1).restart();
        create(&cluster.node(1), "later", 1, &[]).await;
        write(&cluster, 1, "second").await;
        cluster.set_disk(1, backup);
        cluster.restart(1).await;
        assert_eq!(write(&cluster, 1, "new").await, 1);
    });
}
