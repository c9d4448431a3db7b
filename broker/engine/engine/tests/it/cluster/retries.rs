//! A former leader has the first attempt of a request, and its successor does not. The topic grows, so a retry goes to
//! another partition. The first attempt must not be committed after that.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{AlterTopic, ClusterCause, PartitionError, ProduceError, ProduceRequest, StoreError};
use levada_extension::partition_of_key;
use levada_harness::{Calls, Cluster, Effect, eventually, me, name, pass, record, simulate, to};
use levada_model::{NodeId, Offset};
use levada_replication::PlantedFault;
use serde_json::json;
use tokio::time::Instant;

use super::any_node::{keyed, send, stored};
use super::availability::{create_on, write};
use super::planted::without_and_with;

/// A request whose record goes to the second of two partitions.
pub(super) fn request() -> ProduceRequest {
    let key =
        (0..100).map(|number| number.to_string()).find(|key| partition_of_key(key.as_bytes(), 2) == 1).expect("a key");
    keyed("k", vec![record(&key, "once")])
}

/// In a cluster of five, node 4 leads the only partition and stores the first attempt. `lacking` do not copy it. Then
/// node 4 dies, node 5 leads, and the topic gets a second partition. Node 3 is the third replica, and cannot fetch from
/// node 5 yet.
pub(super) async fn fail_first_attempt(cluster: &Cluster, minimum: u32, lacking: &[u32]) {
    fail_requests(cluster, minimum, lacking, vec![request()]).await;
    let assignments = vec![[1, 2, 3].map(NodeId).into()];
    let more = AlterTopic { partitions: Some(2), assignments, ..AlterTopic::default() };
    cluster.node(1).alter_topic(&me(), &name("t"), more).await.expect("altered");
}

/// Like [`fail_first_attempt`], for any requests, and without adding a partition.
async fn fail_requests(cluster: &Cluster, minimum: u32, lacking: &[u32], requests: Vec<ProduceRequest>) {
    create_on(cluster, &[&[4, 5, 3]], &[("min.insync.replicas", json!(minimum))]).await;
    write(cluster, 1, to(0, "a")).await;
    pass(Duration::from_secs(1)).await;
    for node in lacking {
        cluster.block(Calls::all().from(*node).to(4).named("fetch"), Effect::Lose);
    }
    cluster.block(Calls::all().from(3).to(5).named("fetch"), Effect::Hold);
    pass(Duration::from_secs(1)).await;
    for request in requests {
        drop(cluster.node(4).begin_produce(&me(), &name("t"), request).await.expect("accepted"));
    }
    pass(Duration::from_millis(100)).await;
    cluster.kill(4);
    eventually("the successor leads", async || cluster.replicas(1, "t", 0).leader == Some(NodeId(5))).await;
}

/// Retries until the request is acknowledged.
pub(super) async fn retry(cluster: &Cluster) {
    eventually("the retry is stored", async || {
        let produced = cluster.node(1).produce(&me(), &name("t"), request()).await;
        produced.is_ok_and(|produced| produced.records[0].is_ok())
    })
    .await;
}

/// The live replicas lose power, and the former leader is the first to return.
async fn restart_replicas(cluster: &Cluster) {
    cluster.power_cut(3);
    cluster.power_cut(5);
    eventually("it has no leader", async || cluster.replicas(1, "t", 0).leader.is_none()).await;
    for node in [4, 5, 3] {
        cluster.restart(node).await;
    }
}

/// The values of the topic when all replicas are in sync.
async fn stored_in_the_end(cluster: &Cluster) -> Vec<String> {
    cluster.in_sync().await;
    stored(&cluster.node(1), 2).await
}

#[test]
fn a_restarted_leader_does_not_hand_over_to_a_first_attempt_that_its_retry_has_replaced() {
    let [sound, faulty] = without_and_with(PlantedFault::EpochStartIgnored, async || {
        let cluster = Cluster::start(5).await;
        fail_first_attempt(&cluster, 2, &[3, 5]).await;
        cluster.heal();
        retry(&cluster).await;
        restart_replicas(&cluster).await;
        stored_in_the_end(&cluster).await
    });
    assert_eq!(sound, ["a", "once"]);
    assert_eq!(faulty, ["a", "once", "once"]);
}

#[test]
fn a_first_attempt_does_not_return_after_its_retry_was_rejected_for_its_expected_offset() {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        let second = ProduceRequest { expected_offset: Some(Offset(2)), ..request() };
        fail_requests(&cluster, 2, &[3, 5], vec![keyed("other", vec![to(0, "b")]), second.clone()]).await;
        cluster.heal();
        let error = send(&cluster.node(1), second).await.records.remove(0).expect_err("the next offset is 1");
        assert_matches!(*error, StoreError::Partition(PartitionError::Rejected(_)), "{error}");
        restart_replicas(&cluster).await;
        cluster.in_sync().await;
        assert_eq!(stored(&cluster.node(1), 1).await, ["a"]);
    });
}

#[test]
fn a_retry_waits_for_a_replica_that_has_the_first_attempt_and_can_lead_next() {
    // Node 3 is in sync. With a minimum of 3 the partition cannot commit, and node 4 is eligible too.
    for minimum in [2, 3] {
        let [sound, faulty] = without_and_with(PlantedFault::EpochStartBeforeCuts, async || {
            let cluster = Cluster::start(5).await;
            fail_first_attempt(&cluster, minimum, &[5]).await;
            tokio::join!(retry(&cluster), async {
                pass(Duration::from_millis(500)).await;
                cluster.kill(5);
                assert_eq!(cluster.leader("t", 0).await, 3);
                cluster.heal();
                cluster.restart(4).await;
                cluster.restart(5).await;
            });
            stored_in_the_end(&cluster).await
        });
        assert_eq!(sound, ["a", "once"]);
        assert_eq!(faulty, ["a", "once", "once"]);
    }
}

#[test]
fn a_retry_is_rejected_while_a_dead_eligible_replica_may_have_its_first_attempt() {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        fail_first_attempt(&cluster, 3, &[3, 5]).await;
        cluster.heal();
        match cluster.node(1).produce(&me(), &name("t"), request()).await {
            Err(ProduceError::Cluster(error)) => assert_eq!(error.cause, ClusterCause::NotEnoughReplicas, "{error}"),
            other => panic!("{other:?}"),
        }
        cluster.restart(4).await;
        retry(&cluster).await;
        assert_eq!(stored_in_the_end(&cluster).await, ["a", "once"]);
    });
}

#[test]
fn a_leader_stores_the_start_of_its_epoch_at_once_and_only_for_a_request_that_needs_it() {
    simulate(1, async {
        let cluster = Cluster::start(5).await;
        fail_first_attempt(&cluster, 2, &[3, 5]).await;
        cluster.heal();
        send(&cluster.node(1), keyed("named", vec![to(1, "b")])).await;
        pass(Duration::from_millis(1_100)).await;
        assert_eq!(cluster.replicas(1, "t", 0).row.epoch_start, None);
        let begun = Instant::now();
        retry(&cluster).await;
        assert!(begun.elapsed() < Duration::from_millis(50), "{:?} of simulated time", begun.elapsed());
        let start = cluster.replicas(1, "t", 0).row.epoch_start.expect("it is stored");
        assert_eq!((start.epoch.0, start.offset.0), (1, 1));
    });
}
