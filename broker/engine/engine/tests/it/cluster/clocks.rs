//! Nodes compare their clocks: one that is far from the majority of the voters uses the majority's time, and deletes
//! nothing by age.

use std::time::Duration;

use levada_access::Subject;
use levada_engine::{NewToken, Presented, StartPosition};
use levada_harness::{
    Calls, Cluster, Effect, LONG, all, create, eventually, fetch, me, name, pass, produce, record, simulate,
};
use levada_model::{NodeId, Principal, RequestSource};
use levada_soak::quick_or_full;
use serde_json::json;

use super::replicas::write;

const HOUR_MS: i64 = 60 * 60 * 1_000;
const MONTH_MS: i64 = 30 * 24 * HOUR_MS;
/// The error of a measurement.
const NOISE_MS: u64 = 300;

/// Waits for two comparisons, also if a node is silent: one for a node's verdict, and one for the other nodes to learn
/// it.
async fn compared() {
    pass(Duration::from_secs(7)).await;
}

fn machine_ms(cluster: &Cluster, node: u32) -> i64 {
    cluster.options(node).clock.now().0
}

#[track_caller]
fn assert_uses_clock_of(cluster: &Cluster, node: u32, machine: u32) {
    let difference_ms = cluster.node(node).now().0 - machine_ms(cluster, machine);
    assert!(difference_ms.unsigned_abs() <= NOISE_MS, "node {node} is {difference_ms} ms ahead of machine {machine}");
}

/// Each wrong clock: its node, the hours that it is ahead, and whether the node uses the majority's time. All nodes say
/// the same.
#[track_caller]
fn assert_skews(cluster: &Cluster, expected: &[(u32, i64, bool)]) {
    for asked in cluster.running() {
        let skews = cluster.running().into_iter().filter_map(|node| {
            let skew = cluster.node(asked).clock_skew_of(cluster.id(node))?;
            Some((node, (skew.ahead_ms + HOUR_MS / 2).div_euclid(HOUR_MS), skew.uses_majority_time))
        });
        assert_eq!(skews.collect::<Vec<_>>(), expected, "at node {asked}");
    }
}

#[test]
fn a_node_whose_clock_jumps_uses_the_time_of_the_majority_at_once_and_keeps_its_roles() {
    for hours in [30 * 24, 2, -2].into_iter().step_by(quick_or_full(2, 1)) {
        simulate(1, async {
            let cluster = Cluster::start(3).await;
            create(&cluster.node(1), "t", 1, &[]).await;
            compared().await;
            let wrong = cluster.controller().await;
            let right = cluster.other_than(&[wrong]);
            let row = cluster.replicas(wrong, "t", 0).row;
            cluster.jump_clock(wrong, hours * HOUR_MS);
            let before_ms = machine_ms(&cluster, right);
            write(&cluster, wrong, "a").await;
            let fetched = fetch(&cluster.node(wrong), "t", 0, StartPosition::Earliest).await.expect("it is read");
            let stored = fetched.records().next().expect("a record").expect("it is sound");
            assert!(stored.timestamp.0.abs_diff(before_ms) <= NOISE_MS);

            compared().await;
            assert_uses_clock_of(&cluster, wrong, right);
            assert_skews(&cluster, &[(wrong, hours, true)]);
            let stats = cluster.node(wrong).stats();
            assert!(stats.clock_skew_ms.abs_diff((hours * HOUR_MS).unsigned_abs()) <= NOISE_MS, "{stats:?}");
            assert_eq!(stats.clock_doubted_ms, stats.clock_skew_ms);
            assert_eq!((cluster.controller().await, cluster.replicas(wrong, "t", 0).row), (wrong, row));

            cluster.jump_clock(wrong, -hours * HOUR_MS);
            assert_uses_clock_of(&cluster, wrong, right);
            compared().await;
            assert_skews(&cluster, &[]);
            assert_eq!(cluster.node(wrong).stats().clock_doubted_ms, 0);
        });
    }
}

#[test]
fn a_far_node_deletes_nothing_by_age_until_its_clock_is_corrected() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", 1, &[("retention.ms", json!(1_000))]).await;
        create(&cluster.node(1), "c", 1, &[("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(1))])
            .await;
        compared().await;
        for topic in ["t", "c"] {
            let leader = cluster.leader(topic, 0).await;
            let engine = cluster.node(leader);
            cluster.jump_clock(leader, 2 * HOUR_MS);
            let mut tombstone = record("k", "");
            tombstone.record.value = None;
            produce(&engine, topic, vec![tombstone]).await;
            for (jump_ms, kept) in [(0, 1), (-2 * HOUR_MS, 0)] {
                cluster.jump_clock(leader, jump_ms);
                for _ in 0..3 {
                    compared().await;
                    engine.run_maintenance().await;
                    engine.compact_topic(&me(), &name("c"), LONG, false).await.expect("compacted");
                }
                let start = engine.describe_topic(&me(), &name(topic)).expect("a topic").partitions[0].log_start_offset;
                assert_eq!(all(&engine, topic, 0, start.0).await.len(), kept, "in {topic}");
            }
        }
    });
}

#[test]
fn a_token_expires_by_the_time_of_the_majority() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let principal = Subject::new("a").expect("a subject");
        let new = NewToken { principal, lifetime_ms: Some(60_000), description: String::new(), groups: None };
        let (_, secret) = cluster.node(1).create_token(&Principal::operator(), new).await.expect("a token");
        compared().await;
        for (jump_ms, is_valid) in [(2 * HOUR_MS, true), (-4 * HOUR_MS, false)] {
            cluster.jump_clock(2, jump_ms);
            let login = cluster.node(2).authenticate(Presented::Bearer(secret.expose()), RequestSource::default());
            assert_eq!(login.is_ok(), is_valid, "{login:?}");
            pass(Duration::from_secs(60)).await;
        }
    });
}

#[test]
fn a_node_that_starts_with_a_wrong_clock_has_the_right_time_when_it_is_ready_and_no_doubt_is_left() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.stop(3).await;
        let learner = cluster.add_machine();
        for node in [3, learner] {
            cluster.jump_clock(node, MONTH_MS);
            // The first call to one of the two right clocks is lost.
            let rule = cluster.block(Calls::all().from(node).to(2).named("read-clock"), Effect::Lose);
            let started = cluster.launch(node);
            eventually("it has registered", async || {
                cluster.node(1).describe_cluster().nodes.iter().any(|known| known.id == NodeId(node) && known.is_live)
            })
            .await;
            pass(Duration::from_millis(500)).await;
            cluster.lift(rule);
            started.await.expect("no panic").expect("it starts");
            assert_uses_clock_of(&cluster, node, 1);
        }
        // Two of four nodes have that time, but only one of three voters.
        compared().await;
        assert_skews(&cluster, &[(3, 720, true), (learner, 720, true)]);
        for node in [3, learner] {
            cluster.jump_clock(node, -MONTH_MS);
            compared().await;
            assert_eq!(cluster.node(node).stats().clock_doubted_ms, 0);
        }
    });
}

#[test]
fn a_founder_with_a_wrong_clock_follows_the_nodes_that_join() {
    simulate(1, async {
        let cluster = Cluster::unstarted(0, |_, _| {});
        let founder = cluster.add_machine();
        cluster.jump_clock(founder, -MONTH_MS);
        cluster.restart(founder).await;
        cluster.add_node().await;
        cluster.add_node().await;
        compared().await;
        assert_skews(&cluster, &[(founder, -720, true)]);
        cluster.jump_clock(founder, MONTH_MS);
        compared().await;
        for node in cluster.running() {
            assert_uses_clock_of(&cluster, node, 2);
            assert_eq!(cluster.node(node).stats().clock_doubted_ms, 0);
        }
    });
}

#[test]
fn without_a_majority_nodes_only_warn() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.jump_clock(1, 2 * HOUR_MS);
        cluster.jump_clock(2, -3 * HOUR_MS);
        compared().await;
        assert_skews(&cluster, &[(1, 5, false), (2, -5, false), (3, 3, false)]);
        (1..=3).for_each(|node| assert_uses_clock_of(&cluster, node, node));

        // One of the two voters that are left is no majority.
        cluster.jump_clock(1, -2 * HOUR_MS);
        cluster.jump_clock(2, 3 * HOUR_MS);
        cluster.stop(3).await;
        compared().await;
        cluster.jump_clock(1, 2 * HOUR_MS);
        compared().await;
        assert_skews(&cluster, &[(1, 2, false), (2, -2, false)]);
        (1..=2).for_each(|node| assert_uses_clock_of(&cluster, node, node));
        assert_eq!(cluster.node(1).stats().clock_doubted_ms, 0);
    });
}

#[test]
fn a_silent_voter_does_not_bring_a_wrong_clock_into_use() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        compared().await;
        let rule = cluster.block(Calls::all().to(3).named("read-clock"), Effect::Lose);
        cluster.jump_clock(1, 2 * HOUR_MS);
        compared().await;
        assert_uses_clock_of(&cluster, 1, 2);
        cluster.lift(rule);
        cluster.stop(3).await;
        compared().await;
        assert_uses_clock_of(&cluster, 1, 2);
        assert_skews(&cluster, &[(1, 2, true), (2, -2, false)]);
    });
}

#[test]
fn when_all_clocks_jump_the_nodes_follow_and_each_doubts_the_new_time() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", 1, &[]).await;
        write(&cluster, 1, "a").await;
        for node in 1..=3 {
            compared().await;
            cluster.jump_clock(node, MONTH_MS);
        }
        compared().await;
        assert_skews(&cluster, &[]);
        for node in 1..=3 {
            assert_uses_clock_of(&cluster, node, node);
            assert!(cluster.node(node).stats().clock_doubted_ms.abs_diff(MONTH_MS.unsigned_abs()) <= NOISE_MS);
            cluster.node(node).run_maintenance().await;
            cluster.node(node).run_maintenance().await;
        }
        assert_eq!(all(&cluster.node(1), "t", 0, 0).await.len(), 1);
    });
}

#[test]
fn a_clock_near_the_limit_does_not_change_its_state_again_and_again() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        for (jump_ms, is_far) in [(58_000, false), (4_000, true), (-4_000, true), (-4_000, false)] {
            cluster.jump_clock(1, jump_ms);
            compared().await;
            assert_uses_clock_of(&cluster, 1, if is_far { 2 } else { 1 });
            assert_eq!(cluster.node(1).stats().clock_skew_ms > 0, is_far);
        }
    });
}
