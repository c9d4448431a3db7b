//! Nodes of unequal versions. A node stands for another version by the feature level that it reports.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use levada_engine::{AdminError, QueueError, TransactionError};
use levada_harness::queues::{Job, Worker, receiving};
use levada_harness::{Cluster, create, eventually, me, name, p, pass, simulate};
use levada_model::{FEATURE_LEVEL, Feature, LockId, NodeId, Offset, QueueEpoch, QueueReceipt};

use super::retries::{fail_first_attempt, request, retry};
use crate::queues::sessions::share_join;
use crate::queues::{DELIVERIES, expect, send};

/// A cluster of this level, and the level of each node that starts later.
pub(crate) async fn start(nodes: u32, level: u32, voters: usize) -> (Cluster, Arc<AtomicU32>) {
    let level = Arc::new(AtomicU32::new(level));
    let shared = level.clone();
    let cluster = Cluster::start_with(nodes, move |_, options| {
        (options.cluster.feature_level, options.cluster.voters) = (shared.load(Ordering::Relaxed), voters);
    });
    (cluster.await, level)
}

pub(crate) async fn upgrade(cluster: &Cluster, node: u32) {
    cluster.stop(node).await;
    cluster.restart(node).await;
}

#[test]
fn a_cluster_uses_a_new_command_only_when_its_last_node_knows_it_even_if_that_is_dead() {
    simulate(1, async {
        let (cluster, level) = start(5, 1, 3).await;
        level.store(FEATURE_LEVEL, Ordering::Relaxed);
        for node in [1, 2, 3, 5] {
            upgrade(&cluster, node).await;
            cluster.in_sync().await;
        }
        fail_first_attempt(&cluster, 2, &[3, 5]).await;
        cluster.heal();
        retry(&cluster).await;
        assert_eq!(cluster.replicas(1, "t", 0).row.epoch_start, None);

        cluster.restart(4).await;
        cluster.in_sync().await;
        let repeated = cluster.node(2).produce(&me(), &name("t"), request()).await.expect("accepted");
        assert!(repeated.duplicate);
        assert!(cluster.replicas(2, "t", 0).row.epoch_start.is_some());
    });
}

#[test]
fn a_held_upgrade_keeps_the_level_until_it_is_finalized_with_all_nodes() {
    const OLD: u32 = FEATURE_LEVEL - 1;
    for nodes in [1, 3] {
        simulate(1, async move {
            let level = Arc::new(AtomicU32::new(OLD));
            let shared = level.clone();
            let cluster = Cluster::start_with(nodes, move |_, options| {
                options.cluster.feature_level = shared.load(Ordering::Relaxed);
                options.cluster.hold_upgrade = true;
            })
            .await;
            for program in [FEATURE_LEVEL, OLD, FEATURE_LEVEL] {
                level.store(program, Ordering::Relaxed);
                for node in 1..=nodes {
                    upgrade(&cluster, node).await;
                    cluster.in_sync().await;
                    if node < nodes {
                        let mixed = cluster.node(1).finalize_upgrade(&me()).await;
                        assert_matches!(mixed, Err(AdminError::NotUpgraded { .. }));
                    }
                    assert_eq!(cluster.node(1).describe_cluster().feature_level(), OLD);
                }
            }

            let added = cluster.add_node().await;
            cluster.in_sync().await;
            assert_eq!(cluster.node(1).program_levels().await[&NodeId(added)], FEATURE_LEVEL);
            cluster.stop(added).await;
            let down = cluster.node(1).finalize_upgrade(&me()).await;
            assert_matches!(down, Err(AdminError::NotUpgraded { node, .. }) if node == NodeId(added));
            cluster.restart(added).await;
            for _ in 0..2 {
                cluster.node(added).finalize_upgrade(&me()).await.expect("all nodes are upgraded");
            }

            cluster.power_cut(1);
            cluster.restart(1).await;
            cluster.in_sync().await;
            assert_eq!(cluster.node(1).describe_cluster().feature_level(), FEATURE_LEVEL);
            level.store(OLD, Ordering::Relaxed);
            cluster.stop(added).await;
            assert!(cluster.try_restart(added).await.expect_err("too old").contains("upgrade the node"));
        });
    }
}

#[test]
fn a_node_can_return_to_its_old_version_until_all_nodes_are_upgraded() {
    simulate(1, async {
        let (cluster, level) = start(3, 1, 3).await;
        for (node, to) in [(3, 2), (3, 1), (1, 2), (2, 2), (3, 2)] {
            level.store(to, Ordering::Relaxed);
            upgrade(&cluster, node).await;
            cluster.in_sync().await;
        }
        level.store(1, Ordering::Relaxed);
        cluster.stop(3).await;
        for node in [3, cluster.add_machine()] {
            let reason = cluster.try_restart(node).await.expect_err("it is too old");
            assert!(reason.contains("feature level 1, and the cluster uses level 2; upgrade the node"), "{reason}");
        }
        assert_eq!(cluster.node(1).describe_cluster().nodes.len(), 3);
        level.store(1_000, Ordering::Relaxed);
        cluster.restart(3).await;
        cluster.restart(4).await;
        cluster.in_sync().await;
    });
}

#[test]
fn named_listeners_are_published_after_the_last_upgrade_and_follow_each_start_under_faults() {
    simulate(1, async {
        let level = Arc::new(AtomicU32::new(Feature::NamedListeners.level() - 1));
        let port = Arc::new(AtomicU32::new(1));
        let shared = (level.clone(), port.clone());
        let cluster = Cluster::start_with(3, move |_, options| {
            options.cluster.feature_level = shared.0.load(Ordering::Relaxed);
            let port = Some(shared.1.load(Ordering::Relaxed)).filter(|port| *port != 0);
            options.cluster.kafka_listeners.extend(port.map(|port| ("inside".to_owned(), format!("a:{port}"))));
        });
        let cluster = cluster.await;
        level.store(Feature::NamedListeners.level(), Ordering::Relaxed);
        upgrade(&cluster, 1).await;
        upgrade(&cluster, 2).await;
        pass(Duration::from_secs(2)).await;
        assert_eq!(listeners(&cluster), ["", "", ""]);

        upgrade(&cluster, 3).await;
        cluster.isolate(1);
        pass(Duration::from_secs(8)).await;
        cluster.heal();
        eventually("all are known", async || listeners(&cluster) == ["a:1"; 3]).await;
        for (node, new) in [(1, 2), (3, 0)] {
            port.store(new, Ordering::Relaxed);
            cluster.power_cut(node);
            cluster.restart(node).await;
        }
        eventually("the changes are known", async || listeners(&cluster) == ["a:2", "a:1", ""]).await;
    });
}

#[test]
fn queues_store_nothing_before_the_last_upgrade_and_work_at_once_after_it() {
    simulate(1, async {
        let (cluster, level) = start(3, Feature::Queues.level() - 1, 3).await;
        create(&cluster.node(1), "t", 1, &[]).await;
        level.store(Feature::Queues.level(), Ordering::Relaxed);
        for node in [1, 2] {
            upgrade(&cluster, node).await;
            cluster.in_sync().await;
        }
        let worker = Worker::new(&cluster.node(1), "q");
        let engine = &worker.engine;
        let queue = &worker.queue;
        let epoch = QueueEpoch(1);
        let lock = LockId(1);
        let receipt = QueueReceipt { partition: p(0), offset: Offset(0), delivery_count: 1, epoch, lock };
        let job = Job { partition: 0, offset: 0, value: String::new(), receipt, delivery_count: 1 };
        let Err(TransactionError::Queue(copied)) = worker.copy(&[job], "t", None).await else {
            panic!("another result")
        };
        let setting = [(DELIVERIES.to_owned(), Some("3".to_owned()))].into();
        for refused in [
            worker.put("t", &[]).await.map(drop),
            worker.try_receive(receiving(1, Duration::ZERO)).await.map(drop),
            engine.share_heartbeat(&me(), queue, share_join("t")).await.map(drop),
            engine.alter_queue_settings(&me(), queue, setting, false).await,
            engine.alter_share_offsets(&me(), queue, Vec::new()).await,
            Err(copied),
        ] {
            assert_matches!(refused, Err(QueueError::OlderNode(_)));
        }
        assert_eq!(engine.list_queues(&me(), None, 10).await.expect("a list"), []);
        assert!(engine.describe_topic(&me(), &name("__consumer_offsets")).is_err());

        upgrade(&cluster, 3).await;
        eventually("the queue is created", async || worker.put("t", &[]).await.is_ok()).await;
        send(&worker, "a").await;
        expect(&worker.at(&cluster.node(3)), "a").await;
    });
}

/// The address of each node's named listener, as node 2 knows it.
fn listeners(cluster: &Cluster) -> Vec<String> {
    cluster
        .node(2)
        .describe_cluster()
        .nodes
        .into_iter()
        .map(|node| node.kafka_listeners.into_values().collect())
        .collect()
}
