//! Planted faults that need whole engines: disks, compaction, coordinators. Each scenario passes without its fault, and
//! shows the harm with it. The model of `levada_replication` finds the faults of the rules, and the log's tests those
//! of the log.

use std::time::Duration;

use levada_engine::{Acks, AlterTopic, CreateTopic, Engine, Idempotence, OffsetCommit, ProduceRequest, StartPosition};
use levada_harness::{
    Calls, Cluster, Effect, LONG, RuleId, all, create, eventually, me, name, offsets, p, pass, produce, record,
    request, set, simulate, to,
};
use levada_model::{NodeId, Offset};
use levada_replication::PlantedFault;
use serde_json::{Value, json};

use super::replicas::{try_write, write};
use super::seeds::Invariants;
use crate::groups::group;
use crate::transactions::coordinator::{self, abort, begin};

/// The results of a scenario without the fault and with it.
pub(super) fn without_and_with<T>(fault: PlantedFault, scenario: impl AsyncFn() -> T) -> [T; 2] {
    [None, Some(fault)].map(|fault| {
        PlantedFault::plant(fault);
        let result = simulate(0, scenario());
        PlantedFault::plant(None);
        result
    })
}

/// Three nodes, and the topic `t` on the first of them.
async fn start(replicas: u32, config: &[(&str, Value)]) -> Cluster {
    let cluster = Cluster::start(3).await;
    let new = CreateTopic { name: name("t"), partitions: 1, config: set(config) };
    cluster.node(1).create_topic_on(&me(), new, vec![(1..=replicas).map(NodeId).collect()]).await.expect("a topic");
    cluster
}

/// Both replicas lose power after an acknowledgement, and one comes back. Returns what the invariants say.
async fn return_after_power_cut(survivor: u32) -> Result<(), String> {
    let cluster = start(2, &[("min.insync.replicas", json!(2))]).await;
    let invariants = Invariants::default();
    // The first record is synced in any case, when its segment is prepared.
    for value in ["a", "b", "c"] {
        produce(&cluster.node(1), "t", vec![to(0, value)]).await;
    }
    invariants.check(&cluster).expect("both replicas have it");
    cluster.power_cut(1);
    cluster.power_cut(2);
    cluster.restart(survivor).await;
    assert_eq!(cluster.leader("t", 0).await, survivor);
    invariants.check(&cluster)
}

/// Checks that a replica lacks committed records with the fault, and only with it.
fn assert_found(fault: PlantedFault, scenario: impl AsyncFn() -> Result<(), String>) {
    let [sound, faulty] = without_and_with(fault, scenario);
    assert_eq!(sound, Ok(()), "without {fault:?}");
    assert!(faulty.is_err_and(|broken| broken.contains("lacks committed records")), "{fault:?}");
}

#[test]
fn a_leader_or_follower_that_counts_unsynced_records_is_found() {
    for (fault, survivor) in [(PlantedFault::UnsyncedLeaderEnd, 1), (PlantedFault::AckBeforeSync, 2)] {
        assert_found(fault, async || return_after_power_cut(survivor).await);
    }
}

/// Node 2 leads, so its proposals cross the network. These followers leave the in-sync set one after the other. Returns
/// the rules that keep them out.
async fn start_without(followers: &[u32]) -> (Cluster, Vec<RuleId>) {
    let cluster = Cluster::start(3).await;
    let mut rules = Vec::new();
    let new = CreateTopic { name: name("t"), partitions: 1, config: set(&[]) };
    cluster.node(2).create_topic_on(&me(), new, vec![[2, 1, 3].map(NodeId).into()]).await.expect("a topic");
    for node in followers {
        rules.push(cluster.block(Calls::all().from(*node).named("fetch"), Effect::Lose));
        eventually("it leaves", async || !cluster.replicas(2, "t", 0).row.isr.contains(&NodeId(*node))).await;
    }
    (cluster, rules)
}

/// Node 2 stores a record, and gets the time to commit it. Returns what the invariants say.
async fn append_and_check(cluster: &Cluster) -> Result<(), String> {
    assert!(try_write(cluster, 2, "a", Acks::Leader).await);
    pass(Duration::from_secs(1)).await;
    Invariants::default().check(cluster)
}

/// Node 3 catches up, and the proposal that adds it is held by the returned rule.
async fn hold_proposal(cluster: &Cluster, keeps_out: RuleId) -> RuleId {
    // The fetch that was lost has a long deadline by now.
    cluster.kill(3);
    cluster.lift(keeps_out);
    cluster.restart(3).await;
    let held = cluster.block(Calls::all().from(2).named("quorum-raft"), Effect::Hold);
    pass(Duration::from_secs(2)).await;
    held
}

#[test]
fn a_leader_that_commits_what_an_eligible_replica_lacks_is_found() {
    assert_found(PlantedFault::MinimumIgnored, async || append_and_check(&start_without(&[3, 1]).await.0).await);
    assert_found(PlantedFault::EligibleAfterLowerMinimum, async || {
        let (cluster, _) = start_without(&[3, 1]).await;
        let change =
            AlterTopic { config: [("min.insync.replicas".to_owned(), Some(json!(1)))].into(), ..AlterTopic::default() };
        cluster.node(2).alter_topic(&me(), &name("t"), change).await.expect("altered");
        append_and_check(&cluster).await
    });
    assert_found(PlantedFault::PendingMemberInMinimum, async || {
        let (cluster, rules) = start_without(&[3, 1]).await;
        hold_proposal(&cluster, rules[0]).await;
        append_and_check(&cluster).await
    });
}

#[test]
fn a_leader_that_does_not_wait_for_a_proposed_member_is_found() {
    assert_found(PlantedFault::PendingMemberIgnored, async || {
        let (cluster, rules) = start_without(&[3]).await;
        let held = hold_proposal(&cluster, rules[0]).await;
        cluster.block(Calls::all().from(3).named("fetch"), Effect::Lose);
        pass(Duration::from_secs(1)).await;
        append_and_check(&cluster).await.expect("node 3 is in no list yet");
        cluster.lift(held);
        eventually("it is added", async || cluster.replicas(1, "t", 0).row.isr.contains(&NodeId(3))).await;
        Invariants::default().check(&cluster)
    });
}

#[test]
fn a_leader_that_counts_what_a_follower_had_before_a_power_cut_is_found() {
    assert_found(PlantedFault::FormerIncarnation, async || {
        let cluster = start(3, &[("durability", json!("page-cache"))]).await;
        for value in ["a", "b", "c"] {
            write(&cluster, 1, value).await;
        }
        cluster.block(Calls::all().from(3).named("fetch"), Effect::Lose);
        cluster.power_cut(3);
        cluster.restart(3).await;
        pass(Duration::from_secs(1)).await;
        Invariants::default().check(&cluster)
    });
}

#[test]
fn a_leader_that_trusts_an_old_copy_of_its_log_is_found() {
    let next_offsets = without_and_with(PlantedFault::OldLogTrusted, async || {
        let cluster = start(2, &[]).await;
        write(&cluster, 1, "a").await;
        let backup = cluster.disk(1).restart();
        write(&cluster, 1, "b").await;
        cluster.power_cut(2);
        cluster.power_cut(3);
        cluster.set_disk(1, backup);
        // The last one that registers is the only eligible one.
        cluster.isolate(1);
        cluster.launch(1);
        cluster.launch(3);
        cluster.restart(2).await;
        cluster.kill(1);
        cluster.heal();
        cluster.restart(1).await;
        write(&cluster, 1, "c").await
    });
    assert_eq!(next_offsets, [2, 1]);
}

#[test]
fn a_follower_that_misses_a_dropped_tombstone_is_found() {
    let found = without_and_with(PlantedFault::DroppedIgnored, async || {
        let cluster = start(3, &[("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(1))]).await;
        produce(&cluster.node(1), "t", vec![record("a", "kept"), record("b", "deleted")]).await;
        cluster.stop(3).await;
        let mut tombstone = record("b", "");
        tombstone.record.value = None;
        produce(&cluster.node(1), "t", vec![tombstone]).await;
        for _ in 0..3 {
            produce(&cluster.node(1), "t", vec![record("c", "last")]).await;
            pass(Duration::from_secs(1)).await;
            cluster.node(1).compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
        }
        cluster.restart(3).await;
        cluster.in_sync().await;
        all(&cluster.node(3), "t", 0, 0).await.into_iter().map(|(_, value)| value).collect::<Vec<_>>().join(" ")
    });
    assert_eq!(found, ["kept last", "kept deleted last"]);
}

#[test]
fn a_follower_that_misses_a_dropped_marker_is_found() {
    let has_open_transaction = without_and_with(PlantedFault::DroppedIgnored, async || {
        // A marker stays while the log remembers its producer.
        let cluster = Cluster::start_with(3, |_, options| options.producer_expiration = Duration::from_secs(2)).await;
        let engine = cluster.node(1);
        create(&engine, "t", 1, &[("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(1))]).await;
        let transaction = begin(&engine, coordinator::start(&engine, "p").await).await;
        let once = Idempotence::Transaction { transaction, sequence: None };
        let aborted = ProduceRequest { once, ..request(vec![record("a", "aborted")]) };
        assert_eq!(offsets(&engine.produce(&me(), &name("t"), aborted).await.expect("it is stored")), [0]);
        cluster.stop(3).await;
        abort(&engine, transaction).await;
        for _ in 0..4 {
            produce(&engine, "t", vec![record("b", "last")]).await;
            pass(Duration::from_secs(2)).await;
            engine.run_maintenance().await;
            engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
        }
        cluster.restart(3).await;
        cluster.in_sync().await;
        let replicas = cluster.node(3).local_replicas();
        let (_, replica) = replicas.iter().find(|(topic, _)| *topic == name("t")).expect("it has a copy");
        assert_eq!(replica.high_watermark(), Offset(6));
        replica.last_stable_offset() < replica.high_watermark()
    });
    assert_eq!(has_open_transaction, [false, true]);
}

/// Kills a leader before its followers learn its last high watermark. The next leader gets no fetch for a while.
async fn ask_after_failover<T>(cluster: &Cluster, leader: u32, ask: impl AsyncFnOnce(Engine) -> T) -> T {
    cluster.block(Calls::all().named("fetch"), Effect::Hold);
    cluster.kill(leader);
    cluster.in_sync().await;
    let healed = async {
        pass(Duration::from_secs(1)).await;
        cluster.heal();
    };
    tokio::join!(ask(cluster.node(cluster.other_than(&[])).engine), healed).0
}

#[test]
fn a_new_leader_that_denies_an_acknowledged_record_is_found() {
    let found = without_and_with(PlantedFault::SettledEarly, async || {
        let cluster = start(3, &[]).await;
        produce(&cluster.node(1), "t", vec![to(0, "a")]).await;
        ask_after_failover(&cluster, 1, async |engine| all(&engine, "t", 0, 0).await.len()).await
    });
    assert_eq!(found, [1, 0]);
}

#[test]
fn a_coordinator_that_loads_too_early_is_found() {
    let found = without_and_with(PlantedFault::SettledEarly, async || {
        let cluster = start(3, &[]).await;
        produce(&cluster.node(1), "t", vec![to(0, "a"), to(0, "b")]).await;
        let coordinator = cluster.node(1).group_coordinator("g").await.expect("a coordinator").0;
        for offset in [1, 2].map(Offset).map(StartPosition::Offset) {
            let commit = vec![OffsetCommit { topic: name("t"), partition: p(0), offset }];
            cluster.node(coordinator).commit_group_offsets(&me(), &group("g"), commit, false).await.expect("a commit");
        }
        let offsets =
            ask_after_failover(&cluster, coordinator, async |engine| engine.group_offsets(&me(), &group("g")).await);
        offsets.await.expect("the group exists")[0].committed
    });
    assert_eq!(found, [Offset(2), Offset(1)]);
}
