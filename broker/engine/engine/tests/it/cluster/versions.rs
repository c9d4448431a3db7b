//! Nodes of unequal versions. A node stands for another version by the feature level that it reports.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use levada_engine::AdminError;
use levada_harness::{Calls, Cluster, Effect, create, eventually, me, name, pass, simulate};
use levada_model::{FEATURE_LEVEL, NodeId};

const OLD: u32 = FEATURE_LEVEL - 1;
const TOO_OLD: u32 = OLD - 1;

/// A cluster of this level, and the level of each node that starts later.
async fn start(nodes: u32, level: u32, voters: usize) -> (Cluster, Arc<AtomicU32>) {
    let level = Arc::new(AtomicU32::new(level));
    let shared = level.clone();
    let cluster = Cluster::start_with(nodes, move |_, options| {
        (options.cluster.feature_level, options.cluster.voters) = (shared.load(Ordering::Relaxed), voters);
    });
    (cluster.await, level)
}

async fn upgrade(cluster: &Cluster, node: u32) {
    cluster.stop(node).await;
    cluster.restart(node).await;
}

#[test]
fn a_held_upgrade_keeps_the_level_until_it_is_finalized_with_all_nodes() {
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
        let (cluster, level) = start(3, OLD, 3).await;
        for (node, to) in [(3, FEATURE_LEVEL), (3, OLD), (1, FEATURE_LEVEL), (2, FEATURE_LEVEL), (3, FEATURE_LEVEL)] {
            level.store(to, Ordering::Relaxed);
            upgrade(&cluster, node).await;
            cluster.in_sync().await;
        }
        level.store(OLD, Ordering::Relaxed);
        cluster.stop(3).await;
        for node in [3, cluster.add_machine()] {
            let reason = cluster.try_restart(node).await.expect_err("it is too old");
            let expected = format!("feature level {OLD}, and the cluster uses level {FEATURE_LEVEL}; upgrade the node");
            assert!(reason.contains(&expected), "{reason}");
        }
        assert_eq!(cluster.node(1).describe_cluster().nodes.len(), 3);
        level.store(FEATURE_LEVEL + 1, Ordering::Relaxed);
        cluster.restart(3).await;
        cluster.restart(4).await;
        cluster.in_sync().await;
    });
}

#[test]
fn an_older_cluster_is_migrated_when_all_nodes_were_stopped_also_without_its_dead_node() {
    // With two nodes, one of them is the only voter.
    for (nodes, dead) in [(1, None), (2, None), (2, Some(2)), (3, None), (3, Some(3))] {
        simulate(1, async move {
            let (cluster, level) = start(nodes, TOO_OLD, 3).await;
            create(&cluster.node(1), "t", 1, &[]).await;
            (1..=nodes).for_each(|node| cluster.kill(node));
            level.store(FEATURE_LEVEL, Ordering::Relaxed);
            let started: Vec<_> =
                (1..=nodes).filter(|node| Some(*node) != dead).map(|node| cluster.launch(node)).collect();
            for start in started {
                start.await.expect("no panic").expect("the node starts");
            }
            let expected = if dead.is_some() { OLD } else { FEATURE_LEVEL };
            eventually("it is migrated", async || cluster.node(1).describe_cluster().feature_level() == expected).await;
            cluster.node(1).describe_topic(&me(), &name("t")).expect("the topic is there");
            if let Some(dead) = dead {
                level.store(TOO_OLD, Ordering::Relaxed);
                assert!(cluster.try_restart(dead).await.expect_err("too old").contains("upgrade the node"));
                level.store(FEATURE_LEVEL, Ordering::Relaxed);
                cluster.restart(dead).await;
                assert_eq!(cluster.node(dead).describe_cluster().feature_level(), FEATURE_LEVEL);
            }
        });
    }
}

#[test]
fn no_node_starts_beside_an_older_release_than_the_previous_one_and_its_own_release_can_return() {
    for (nodes, first) in [(2, 1), (2, 2), (3, 2)] {
        simulate(1, async move {
            let (cluster, level) = start(nodes, TOO_OLD, 3).await;
            cluster.stop(first).await;
            level.store(FEATURE_LEVEL, Ordering::Relaxed);
            // The real releases do not know the call.
            for knows_call in [true, false] {
                if !knows_call {
                    cluster.block(Calls::all().named("quorum-release"), Effect::Unknown);
                }
                let reason = cluster.try_restart(first).await.expect_err("an older node runs");
                assert!(reason.contains("stop all nodes"), "{reason}");
            }
            level.store(TOO_OLD, Ordering::Relaxed);
            cluster.restart(first).await;
            cluster.in_sync().await;
            assert_eq!(cluster.node(first).describe_cluster().feature_level(), TOO_OLD);

            level.store(FEATURE_LEVEL, Ordering::Relaxed);
            let reason = cluster.try_restart(cluster.add_machine()).await.expect_err("an older node runs");
            assert!(reason.contains("stop all nodes"), "{reason}");
            assert_eq!(cluster.node(first).describe_cluster().feature_level(), TOO_OLD);
        });
    }
}

#[test]
fn an_upgrade_that_needs_the_migration_cannot_be_held() {
    simulate(1, async {
        let level = Arc::new(AtomicU32::new(TOO_OLD));
        let shared = level.clone();
        let cluster = Cluster::start_with(1, move |_, options| {
            options.cluster.feature_level = shared.load(Ordering::Relaxed);
            options.cluster.hold_upgrade = true;
        })
        .await;
        cluster.stop(1).await;
        level.store(FEATURE_LEVEL, Ordering::Relaxed);
        let reason = cluster.try_restart(1).await.expect_err("it is too old");
        assert!(reason.contains("start without the flag"), "{reason}");
        level.store(TOO_OLD, Ordering::Relaxed);
        cluster.restart(1).await;
        assert_eq!(cluster.node(1).describe_cluster().feature_level(), TOO_OLD);
    });
}

#[test]
fn named_listeners_are_published_and_follow_each_start_under_faults() {
    simulate(1, async {
        let port = Arc::new(AtomicU32::new(1));
        let shared = port.clone();
        let cluster = Cluster::start_with(3, move |_, options| {
            let port = Some(shared.load(Ordering::Relaxed)).filter(|port| *port != 0);
            options.cluster.kafka_listeners.extend(port.map(|port| ("inside".to_owned(), format!("a:{port}"))));
        });
        let cluster = cluster.await;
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
