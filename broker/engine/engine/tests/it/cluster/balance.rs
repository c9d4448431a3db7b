//! Rebalances, and internal topics that follow the voters. `LEVADA_SOAK=N` runs each test with N seeds.

use std::assert_matches;
use std::num::NonZeroU64;
use std::time::Duration;

use levada_engine::{AdminError, Engine, EngineOptions, RebalanceDescription, RebalanceState, Watermarks};
use levada_harness::{Cluster, all, create, eventually, me, name, pass, produce, random_seed, request, to};
use levada_history::Dice;
use levada_model::NodeId;
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::groups::set_offset;
use super::operations::simulate_seeds;
use super::seeds::Invariants;
use crate::groups::committed;

const OFFSETS: &str = "__consumer_offsets";
const PARTITIONS: u32 = 4;
const RECORDS: usize = 10;
const RECORD_BYTES: usize = 1_000;

/// Three nodes with topic `t`, and an empty fourth one.
async fn grown(configure: fn(u32, &mut EngineOptions)) -> Cluster {
    let cluster = Cluster::start_with(3, configure).await;
    create(&cluster.node(1), "t", PARTITIONS, &[]).await;
    for _ in 0..RECORDS {
        produce(&cluster.node(1), "t", (0..PARTITIONS).map(|index| to(index, &"x".repeat(RECORD_BYTES))).collect())
            .await;
    }
    cluster.add_node().await;
    cluster.in_sync().await;
    cluster
}

/// The replicas and the leaders of a topic on each node.
fn loads(engine: &Engine, topic: &str) -> Vec<[usize; 2]> {
    let view = engine.describe_cluster();
    let rows: Vec<_> = view.partitions().filter(|partition| partition.topic.as_str() == topic).collect();
    let loads = view.nodes.iter().map(|node| {
        let replicas = rows.iter().filter(|partition| partition.row.replicas.contains(&node.id));
        [replicas.clone().count(), replicas.filter(|partition| partition.leader == Some(node.id)).count()]
    });
    loads.collect()
}

async fn describe(engine: &Engine) -> RebalanceDescription {
    engine.describe_rebalance(&me()).await.expect("it is allowed")
}

async fn state(engine: &Engine) -> Option<RebalanceState> {
    describe(engine).await.rebalance.map(|last| last.state)
}

async fn until_done(engine: &Engine) {
    eventually("the rebalance is done", async || matches!(state(engine).await, Some(RebalanceState::Done(_)))).await;
}

#[test]
fn the_leaders_of_each_topic_are_spread_when_a_single_node_with_a_group_grows() {
    simulate_seeds(async || {
        let cluster = Cluster::start_with(1, |_, options| options.cluster.timing.preferred_leader_ms = 500).await;
        create(&cluster.node(1), "t", 6, &[]).await;
        set_offset(&cluster.node(1), "g", "t", 0).await.expect("it is committed");
        cluster.add_node().await;
        cluster.add_node().await;
        eventually("each node leads two", async || loads(&cluster.node(2), "t") == [[6, 2]; 3]).await;
    });
}

#[test]
fn a_new_topic_is_spread_although_a_node_is_empty() {
    simulate_seeds(async || {
        let cluster = grown(|_, _| {}).await;
        create(&cluster.node(2), "new", 4, &[("replication.factor", json!(2))]).await;
        assert_eq!(loads(&cluster.node(2), "new"), [[2, 1]; 4]);
    });
}

#[test]
fn a_rebalance_follows_its_plan_within_its_limit_and_can_be_cancelled() {
    simulate_seeds(async || {
        let cluster = grown(|_, _| {}).await;
        let engine = cluster.node(2);
        let other = cluster.node(3);
        let before = loads(&engine, "t");
        let plan = engine.plan_rebalance(&me()).await.expect("a plan");
        let bytes: u64 = plan.moves.iter().map(|planned| planned.bytes).sum();
        assert_eq!((bytes as usize / (RECORDS * RECORD_BYTES), state(&engine).await), (3, None));

        engine.begin_rebalance(&me(), NonZeroU64::new(1)).await.expect("it begins");
        pass(Duration::from_secs(5)).await;
        let RebalanceDescription { progress, running, .. } = describe(&other).await;
        assert!(running.len() == 3 && (1..bytes / 2).contains(&progress.bytes_copied), "{progress:?}");
        other.cancel_rebalance(&me()).await.expect("it is cancelled");
        cluster.in_sync().await;
        assert_eq!(loads(&engine, "t"), before);
        assert_matches!(state(&engine).await, Some(RebalanceState::Cancelled(_)));

        engine.begin_rebalance(&me(), NonZeroU64::new(1)).await.expect("it begins");
        pass(Duration::from_secs(2)).await;
        let raised = Instant::now();
        other.begin_rebalance(&me(), NonZeroU64::new(bytes / 5)).await.expect("it gets the limit");
        until_done(&engine).await;
        assert!((3..8).contains(&raised.elapsed().as_secs()), "{:?}", raised.elapsed());
        assert_eq!((loads(&engine, "t"), describe(&other).await.progress.bytes_copied), (vec![[3, 1]; 4], bytes));
        assert_eq!(engine.plan_rebalance(&me()).await.expect("a plan").moves, []);
    });
}

#[test]
fn the_limit_of_a_rebalance_does_not_slow_a_replica_that_returns() {
    simulate_seeds(async || {
        let cluster = grown(|_, _| {}).await;
        let engine = cluster.node(1);
        engine.begin_rebalance(&me(), NonZeroU64::new(1)).await.expect("it begins");
        cluster.stop(3).await;
        let refused = engine.plan_rebalance(&me()).await;
        assert_matches!(&refused, Err(AdminError::RebalanceBlocked(reason)) if reason.contains("node 3"));
        // Without node 3, the limit is lifted for node 4, which would finish the rebalance.
        cluster.stop(4).await;
        for _ in 0..3 {
            produce(&engine, "t", (0..PARTITIONS).map(|partition| to(partition, &"x".repeat(200))).collect()).await;
        }
        cluster.restart(3).await;
        eventually("it is in sync", async || {
            (0..PARTITIONS).all(|partition| cluster.replicas(1, "t", partition).row.isr.contains(&cluster.id(3)))
        })
        .await;
        assert_eq!(state(&engine).await, Some(RebalanceState::Running));
    });
}

#[test]
fn a_node_with_a_low_disk_gets_no_copy() {
    simulate_seeds(async || {
        let cluster = grown(|_, options| {
            options.watermarks = Watermarks { warn_free_bytes: Some(20 << 20), min_free_bytes: Some(0) };
        });
        let cluster = cluster.await;
        cluster.disk(4).set_free_bytes(15 << 20);
        eventually("the plan leaves node 4 out", async || {
            cluster.node(1).plan_rebalance(&me()).await.expect("a plan").nodes[3].1[1].replicas == 0
        })
        .await;
    });
}

#[test]
fn the_option_rebalances_once_for_each_join() {
    simulate_seeds(async || {
        let cluster = grown(|_, options| {
            (options.cluster.auto_rebalance, options.cluster.timing.preferred_leader_ms) = (true, 3_000);
        });
        let cluster = cluster.await;
        let engine = cluster.node(2);
        eventually("the topic is spread", async || loads(&engine, "t") == [[3, 1]; 4]).await;
        until_done(&engine).await;
        let first = describe(&engine).await.rebalance;
        assert!(first.as_ref().is_some_and(|first| first.is_automatic));
        cluster.stop(1).await;
        cluster.restart(1).await;
        pass(Duration::from_secs(7)).await;
        assert_eq!(describe(&engine).await.rebalance, first, "a restart is no join");
        cluster.add_node().await;
        eventually("the fifth node has its share", async || loads(&engine, "t")[4][0] == 2).await;
    });
}

#[test]
fn a_rebalance_under_faults_loses_nothing_and_ends() {
    simulate_seeds(async || {
        let cluster = grown(|_, options| {
            options.cluster.kept_entries = 10;
            (options.cluster.timing.session_ms, options.cluster.timing.replica_lag_ms) = (2_000, 2_500);
        });
        let cluster = cluster.await;
        let invariants = Invariants::default();
        let mut acknowledged = Vec::new();
        tokio::select! {
            biased;
            broken = invariants.watch(&cluster) => panic!("{broken}"),
            () = write(&cluster, &mut acknowledged) => {}
            () = rebalance_under_faults(&cluster) => {}
        }
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            for partition in 0..PARTITIONS {
                let found = all(&engine, "t", partition, 0).await;
                let own = acknowledged.iter().filter(|(of, _)| *of == partition);
                assert!(
                    own.clone().count() > 0 && own.clone().all(|(_, record)| found.contains(record)),
                    "{partition}"
                );
            }
        }
    });
}

/// Notes the partition, offset and value of each acknowledged record.
async fn write(cluster: &Cluster, acknowledged: &mut Vec<(u32, (u64, String))>) {
    for number in 0..usize::MAX {
        pass(Duration::from_millis(200)).await;
        let running = cluster.running();
        let Some(node) = running.get(number % running.len().max(1)) else { continue };
        let engine = cluster.node(*node);
        let value = number.to_string();
        let records = request((0..PARTITIONS).map(|partition| to(partition, &value)).collect());
        if let Ok(Ok(produced)) = timeout(Duration::from_secs(1), engine.produce(&me(), &name("t"), records)).await {
            let placed =
                (0..).zip(&produced.records).filter_map(|(at, result)| Some((at, result.as_ref().ok()?.offset?.0)));
            acknowledged.extend(placed.map(|(partition, offset)| (partition, (offset, value.clone()))));
        }
    }
}

async fn rebalance_under_faults(cluster: &Cluster) {
    let mut dice = Dice::new(random_seed());
    for _ in 0..3 {
        let engine = cluster.node(*dice.pick(&cluster.running()));
        drop(engine.begin_rebalance(&me(), NonZeroU64::new(4_000)).await);
        pass(Duration::from_millis(dice.below(3_000) as u64)).await;
        if dice.falls(30) {
            drop(engine.cancel_rebalance(&me()).await);
        }
        let node = if dice.falls(40) { cluster.controller().await } else { *dice.pick(&cluster.machines()) };
        match dice.below(5) {
            0 => cluster.kill(node),
            1 => cluster.tearing_power_cut(node),
            2 => cluster.machines().into_iter().for_each(|node| cluster.tearing_power_cut(node)),
            3 => cluster.isolate(node),
            _ => cluster.pause(node),
        }
        pass(Duration::from_millis(dice.below(4_000) as u64)).await;
        cluster.heal();
        let down = cluster.machines().into_iter().filter(|node| !cluster.running().contains(node));
        let launches: Vec<_> = down.map(|node| cluster.launch(node)).collect();
        for started in launches {
            started.await.expect("no panic").expect("it starts");
        }
    }
    let engine = cluster.node(1);
    // The moves to a node that was dead at their turn need a further rebalance.
    for _ in 0..2 {
        cluster.in_sync().await;
        eventually("it begins", async || engine.begin_rebalance(&me(), NonZeroU64::new(1 << 20)).await.is_ok()).await;
        until_done(&engine).await;
    }
    assert_eq!(loads(&engine, "t").into_iter().map(|[replicas, _]| replicas).collect::<Vec<_>>(), [3; 4]);
}

#[test]
fn all_groups_commit_after_two_failures_of_five_voters() {
    simulate_seeds(async || {
        let cluster = Cluster::start_with(5, |_, options| options.cluster.voters = 5).await;
        create(&cluster.node(1), "t", 1, &[("replication.factor", json!(5)), ("min.insync.replicas", json!(3))]).await;
        produce(&cluster.node(1), "t", vec![to(0, "x")]).await;
        let groups: Vec<_> = (0..20).map(|number| format!("g{number}")).collect();
        for group in &groups {
            set_offset(&cluster.node(1), group, "t", 1).await.expect("it is committed");
        }
        until_offsets_have(&cluster.node(1), 5, 3).await;
        let before = cluster.node(1).describe_topic(&me(), &name(OFFSETS)).expect("it exists").version;
        cluster.stop(1).await;
        cluster.restart(1).await;
        cluster.in_sync().await;
        let version = cluster.node(1).describe_topic(&me(), &name(OFFSETS)).expect("it exists").version;
        assert_eq!(version, before, "a start keeps the settings");

        let first = cluster.controller().await;
        let second = cluster.other_than(&[first]);
        [first, second].into_iter().for_each(|node| cluster.lose_disk(node));
        cluster.in_sync().await;
        let engine = cluster.node(cluster.other_than(&[]));
        for group in &groups {
            assert_eq!(committed(&engine, group).await, [("t".to_owned(), 0, 1)]);
            set_offset(&engine, group, "t", 0).await.expect("it is committed");
        }
        for node in [first, second] {
            engine.remove_node(&me(), NodeId(node)).await.expect("other replicas are in sync");
        }
        until_offsets_have(&engine, 3, 2).await;
    });
}

async fn until_offsets_have(engine: &Engine, replicas: usize, minimum: usize) {
    eventually("the offsets follow the voters", async || {
        let view = engine.describe_cluster();
        let mut own = view.partitions().filter(|partition| partition.topic.as_str() == OFFSETS);
        own.all(|partition| {
            (partition.row.replicas.len(), partition.row.isr.len(), partition.minimum) == (replicas, replicas, minimum)
        })
    })
    .await;
}
