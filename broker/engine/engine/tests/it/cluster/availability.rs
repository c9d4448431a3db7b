//! Requests continue although links are broken, replicas catch up, the controller stops, or another partition has no
//! leader.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{AlterTopic, CreateTopic, OutOfService, ProduceError, ProduceRecord};
use levada_extension::partition_of_key;
use levada_harness::{
    Calls, Cluster, Effect, create, eventually, me, name, offsets, pass, produce, record, set, simulate, to,
};
use levada_model::NodeId;
use levada_soak::quick_or_full;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::any_node::{keyed, send, stored};

/// Creates the topic `t` with these replicas for each partition.
pub(crate) async fn create_on(cluster: &Cluster, replicas: &[&[u32]], config: &[(&str, Value)]) {
    let new = CreateTopic { name: name("t"), partitions: replicas.len() as u32, config: set(config) };
    let replicas = replicas.iter().map(|nodes| nodes.iter().copied().map(NodeId).collect()).collect();
    cluster.node(1).create_topic_on(&me(), new, replicas).await.expect("a topic");
}

/// Stores a record with `acks=all`, and returns its offset.
pub(super) async fn write(cluster: &Cluster, node: u32, record: ProduceRecord) -> u64 {
    offsets(&produce(&cluster.node(node), "t", vec![record]).await)[0]
}

/// Node 1 is the controller. Node 2 leads a partition with the record `a`, and nodes 3 and 4 follow.
pub(super) async fn led_by_second_node() -> Cluster {
    let cluster = Cluster::start(4).await;
    create_on(&cluster, &[&[2, 3, 4]], &[]).await;
    write(&cluster, 1, to(0, "a")).await;
    cluster
}

#[test]
fn a_leader_that_no_follower_can_call_is_replaced_once_and_returns_after_the_repair() {
    for cut in [Cluster::cut_one_way, Cluster::cut].into_iter().take(quick_or_full(1, 2)) {
        simulate(1, async {
            let cluster = led_by_second_node().await;
            cut(&cluster, 3, 2);
            cut(&cluster, 4, 2);
            assert_eq!(offsets(&send(&cluster.node(1), keyed("k", vec![to(0, "b")])).await), [1]);
            // Longer than a preferred leader waits.
            pass(Duration::from_secs(45)).await;
            let row = cluster.replicas(1, "t", 0).row;
            assert_eq!((row.leader, row.leader_epoch.0), (Some(NodeId(3)), 1));
            cluster.heal();
            eventually("the preferred replica leads", async || cluster.leader("t", 0).await == 2).await;
            assert_eq!(stored(&cluster.node(2), 1).await, ["a", "b"]);
        });
    }
}

#[test]
fn the_end_of_a_broken_link_that_has_the_only_replica_of_a_partition_stays_in_service() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[3]], &[]).await;
        cluster.cut(2, 3);
        eventually("node 2 is out of service", async || cluster.node(2).out_of_service().is_some()).await;
        // A restart registers the node again, but does not make the other end leave.
        cluster.kill(2);
        cluster.restart(2).await;
        pass(Duration::from_secs(15)).await;
        assert_eq!([1, 2, 3].map(|node| cluster.node(node).out_of_service()), [None, Some(OutOfService::Dead), None]);
        assert_eq!((write(&cluster, 1, to(0, "a")).await, cluster.replicas(1, "t", 0).row.leader_epoch.0), (0, 0));

        cluster.kill(3);
        eventually("node 2 returns without the other end", async || cluster.node(2).out_of_service().is_none()).await;
    });
}

#[test]
fn a_node_that_starts_behind_a_broken_link_does_not_displace_the_end_that_is_in_sync() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1, 2, 3]], &[]).await;
        cluster.stop(2).await;
        cluster.cut(2, 3);
        cluster.block(Calls::all().from(2).named("fetch"), Effect::Lose);
        cluster.restart(2).await;
        eventually("node 2 is out of service", async || cluster.node(2).out_of_service().is_some()).await;
        assert_eq!(cluster.replicas(1, "t", 0).row.isr, [NodeId(1), NodeId(3)]);
    });
}

#[test]
fn a_node_without_a_controller_knows_whether_the_others_may_have_replaced_it() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let becomes =
            async |state| eventually("the state changes", async || cluster.node(1).out_of_service() == state).await;
        cluster.isolate(1);
        becomes(Some(OutOfService::CutOff)).await;
        assert_eq!([2, 3].map(|node| cluster.node(node).out_of_service()), [None, None], "an election is no reason");
        cluster.heal();
        becomes(None).await;
        cluster.kill(2);
        cluster.kill(3);
        becomes(Some(OutOfService::QuorumDown)).await;
    });
}

#[test]
fn a_copy_that_never_ends_stops_no_other_copy_and_delays_no_acknowledgement() {
    simulate(1, async {
        let cluster =
            Cluster::start_with(2, |_, options| options.cluster.catch_up_bytes_per_second = Some(10_000)).await;
        create_on(&cluster, &[&[1, 2], &[1, 2]], &[]).await;
        cluster.stop(2).await;
        // The limit allows two of these a second.
        let value = "x".repeat(5_000);
        for partition in [0, 1, 1].repeat(3) {
            write(&cluster, 1, to(partition, &value)).await;
        }
        cluster.restart(2).await;
        for _ in 0..40 {
            write(&cluster, 1, to(0, &value)).await;
            pass(Duration::from_millis(200)).await;
        }
        assert_eq!([0, 1].map(|partition| cluster.replicas(1, "t", partition).row.isr.len()), [1, 2]);
        for _ in 0..10 {
            let begun = Instant::now();
            write(&cluster, 1, to(1, &value)).await;
            assert!(begun.elapsed() < Duration::from_millis(20), "{:?} of simulated time", begun.elapsed());
            pass(Duration::from_millis(130)).await;
        }
        assert_eq!(cluster.node(2).replication_stats().catching_up, 1);
        cluster.in_sync().await;
    });
}

#[test]
fn a_controller_that_stops_hands_its_role_over() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        for topic in ["a", "b", "c"] {
            // A new controller rejects candidates for a moment.
            pass(Duration::from_secs(2)).await;
            let controller = cluster.controller().await;
            let begun = Instant::now();
            cluster.stop(controller).await;
            create(&cluster.node(cluster.other_than(&[])), topic, 1, &[]).await;
            assert!(begun.elapsed() < Duration::from_millis(500), "{:?} of simulated time", begun.elapsed());
            cluster.restart(controller).await;
            cluster.in_sync().await;
        }
    });
}

#[test]
fn a_keyed_request_needs_another_partition_only_if_an_earlier_attempt_can_be_there() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[2], &[3]], &[]).await;
        cluster.stop(3).await;
        let key = (0..100)
            .map(|number| number.to_string())
            .find(|key| partition_of_key(key.as_bytes(), 2) == 0)
            .expect("a key");
        let engine = cluster.node(1);
        let placed = keyed("placed", vec![record(&key, "a")]);
        for is_repeat in [false, true] {
            let produced = send(&engine, placed.clone()).await;
            assert_eq!((offsets(&produced), produced.duplicate), (vec![0], is_repeat));
        }
        let more = AlterTopic { partitions: Some(3), ..AlterTopic::default() };
        engine.alter_topic(&me(), &name("t"), more).await.expect("altered");
        assert_eq!(offsets(&send(&engine, keyed("named", vec![to(0, "b")])).await), [1]);
        let failed = engine.produce(&me(), &name("t"), placed.clone()).await;
        assert_matches!(failed, Err(ProduceError::Cluster(_)));
        cluster.restart(3).await;
        assert!(send(&engine, placed).await.duplicate);
        assert_eq!(stored(&engine, 3).await, ["a", "b"]);
    });
}

#[test]
fn a_keyed_request_does_not_wait_for_another_partition_below_its_minimum() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create_on(&cluster, &[&[1, 2], &[2, 3]], &[("min.insync.replicas", json!(2))]).await;
        cluster.kill(3);
        let uncommitted = produce(&cluster.node(1), "t", vec![to(1, "a")]).await;
        assert!(uncommitted.records[0].is_err());
        assert_eq!(offsets(&send(&cluster.node(1), keyed("k", vec![to(0, "b")])).await), [0]);
    });
}
