//! Consumer groups at any node, and over the failover of their coordinator.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{
    ClassicJoin, ClassicProtocol, ConsumerAction, ConsumerHeartbeat, Engine, GroupError, GroupFetch, GroupStart,
    JoinGroup, KafkaCaller, KafkaCommit, MemberState, OffsetCommit, StartPosition, new_member_id,
};
use levada_harness::{Calls, Cluster, Effect, create, eventually, me, name, p, pass, simulate};
use levada_model::{LeaderEpoch, Offset, Operation};
use serde_json::json;
use tokio::time::Instant;

use crate::groups::{Member, committed, fill, filled, group, joining, partition_of};

const SECOND: Duration = Duration::from_secs(1);

/// The node that coordinates a group, when all reachable nodes agree.
pub(super) async fn coordinator(cluster: &Cluster, of: &str) -> u32 {
    cluster.leader("__consumer_offsets", partition_of(of)).await
}

/// The name of a group that this node coordinates.
pub(crate) async fn group_at(cluster: &Cluster, node: u32) -> String {
    for name in (0..100).map(|number| format!("g{number}")) {
        if cluster.node(node).group_coordinator(&name).await.expect("a coordinator") == cluster.id(node) {
            return name;
        }
    }
    panic!("node {node} coordinates no group");
}

pub(crate) async fn set_offset(engine: &Engine, of: &str, topic: &str, offset: u64) -> Result<(), GroupError> {
    let commit = OffsetCommit { topic: name(topic), partition: p(0), offset: StartPosition::Offset(Offset(offset)) };
    engine.commit_group_offsets(&me(), &group(of), vec![commit], false).await.map(drop)
}

/// Lets the members fetch and commit, each request at the next node, until all have their partitions and no new
/// records.
async fn work(cluster: &Cluster, members: &mut [Member]) {
    let mut nodes = cluster.running().into_iter().cycle().map(|node| cluster.node(node));
    eventually("the members have read everything", async || {
        let mut is_done = true;
        for member in &mut *members {
            let fetched = member.at(nodes.next().expect("a node").engine).fetch().await;
            assert_eq!(fetched.resets, []);
            is_done &= fetched.parts.is_empty() && fetched.membership.state == MemberState::Stable;
            member.at(nodes.next().expect("a node").engine).commit().await.expect("committed");
        }
        is_done
    })
    .await;
}

fn assert_each_once(members: &[Member], count: usize) {
    let mut values: Vec<_> = members.iter().flat_map(Member::values).collect();
    assert_eq!(values.len(), count);
    values.sort_unstable();
    values.dedup();
    assert_eq!(values.len(), count);
}

#[test]
fn a_group_works_at_every_node_also_without_a_replica_there() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", 3, &[("replication.factor", json!(1))]).await;
        let mut names = Vec::new();
        for node in 1..=3 {
            let of = group_at(&cluster, node).await;
            let other = cluster.node(node % 3 + 1);
            fill(&other, "t", 3, 0..2).await;
            let mut members =
                [Member::join_as(&other, &of, JoinGroup { start: GroupStart::Latest, ..joining(&["t"]) }).await];
            fill(&cluster.node(node), "t", 3, 2..3).await;
            work(&cluster, &mut members).await;
            assert_eq!(members[0].values(), ["t/0/2", "t/1/2", "t/2/2"], "it starts at the leaders' ends");
            names.push(group(&of));
        }
        fill(&cluster.node(1), "t", 3, 3..4).await;
        for engine in (1..=3).map(|node| cluster.node(node)) {
            assert_eq!(engine.list_groups(&me(), None, 100).await.expect("a list").len(), 3);
            assert_eq!(engine.group_activity(None).await.len(), 3);
            let described = engine.describe_group(&me(), &names[0]).await.expect("a group");
            assert!(described.members[0].last_fetch_ago_ms.is_some());
            assert_eq!(described.offsets.iter().map(|partition| partition.lag).collect::<Vec<_>>(), [7; 3]);
            assert_matches!(engine.delete_group(&me(), &names[0]).await, Err(GroupError::Active(1)));
        }
    });
}

#[test]
fn a_group_reads_the_records_that_have_the_offsets_of_lost_ones() {
    for keeps_cursor in [false, true] {
        simulate(1, async {
            let cluster = Cluster::start(2).await;
            create(&cluster.node(1), "t", 1, &[("replication.factor", json!(1))]).await;
            fill(&cluster.node(1), "t", 1, 0..5).await;
            let mut members = [Member::join(&cluster.node(1), "g", &["t"]).await];
            work(&cluster, &mut members).await;
            cluster.in_sync().await;
            let other = cluster.other_than(&[cluster.leader("t", 0).await]);
            (1..=2).for_each(|node| cluster.kill(node));
            Engine::recover(&cluster.disk(other), "data".as_ref()).expect("recovered");
            cluster.restart(other).await;
            let engine = cluster.node(other);
            fill(&engine, "t", 1, 5..12).await;
            assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 0)]);

            let member = members[0].at(engine.engine.clone());
            member.cursor.take_if(|_| !keeps_cursor);
            let two = GroupFetch { max_records: 2, ..member.fetching(SECOND) };
            assert_eq!(member.try_fetch(two).await.expect("a fetch").resets[0].offset, 0);
            member.commit().await.expect("committed");
            assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 2)]);
            work(&cluster, &mut members).await;
            assert_each_once(&members, 12);
        });
    }
}

#[test]
fn a_waiting_fetch_learns_of_a_rebalance_at_the_next_coordinator() {
    simulate(2, async {
        let cluster = Cluster::start(3).await;
        filled(&cluster.node(1), "t", 2, 1).await;
        let of = group_at(&cluster, 3).await;
        let mut members = [Member::join(&cluster.node(1), &of, &["t"]).await];
        work(&cluster, &mut members).await;
        let next = cluster.replicas(1, "__consumer_offsets", partition_of(&of)).row.replicas[1].0;
        let waiting = members[0].at(cluster.node(cluster.other_than(&[3, next])).engine).fetch_waiting();
        let (fetched, joined_at) = tokio::join!(waiting, async {
            pass(SECOND).await;
            cluster.kill(3);
            assert_eq!(coordinator(&cluster, &of).await, next);
            pass(SECOND).await;
            Member::join(&cluster.node(next), &of, &["t"]).await;
            Instant::now()
        });
        assert_eq!(fetched.membership.revoked.len(), 1);
        assert!(joined_at.elapsed() < SECOND / 2, "it is notified, and does not wait for its next poll");
    });
}

#[test]
fn a_rebalance_continues_after_a_failover_in_each_of_its_phases() {
    simulate(3, async {
        let cluster = Cluster::start(3).await;
        filled(&cluster.node(1), "t", 4, 1).await;
        for phase in 0..4 {
            let of = format!("phase-{phase}");
            let mut members = vec![Member::join(&cluster.node(1), &of, &["t"]).await];
            work(&cluster, &mut members).await;
            let victim = coordinator(&cluster, &of).await;
            let entry = cluster.node(cluster.other_than(&[victim]));
            members[0].at(entry.engine.clone());
            if phase == 0 {
                // The join is stored, and its node does not learn that.
                cluster.block(Calls::all().to(victim).named("groups"), Effect::LoseResponse);
            }
            let (second, ()) = tokio::join!(Member::join(&entry, &of, &["t"]), async {
                pass(SECOND / 10).await;
                // The first fetch reports the revocation, and the second one releases the partitions.
                for _ in 1..phase {
                    members[0].fetch().await;
                }
                cluster.kill(victim);
            });
            members.push(second);
            cluster.heal();
            coordinator(&cluster, &of).await;
            fill(&entry, "t", 4, phase + 1..phase + 2).await;
            work(&cluster, &mut members).await;
            assert_each_once(&members, 4 * (phase as usize + 2));
            assert_eq!((members[0].holds().await.len(), members[1].holds().await.len()), (2, 2));
            cluster.restart(victim).await;
            cluster.in_sync().await;
        }
    });
}

#[test]
fn a_deposed_coordinator_answers_nothing_and_reloads_when_it_leads_again() {
    simulate(4, async {
        let cluster = Cluster::start(3).await;
        filled(&cluster.node(1), "t", 1, 5).await;
        let of = group_at(&cluster, 3).await;
        set_offset(&cluster.node(3), &of, "t", 1).await.expect("committed");
        cluster.isolate(3);
        coordinator(&cluster, &of).await;
        set_offset(&cluster.node(1), &of, "t", 2).await.expect("committed");
        let deposed = cluster.node(3);
        let who = me();
        let name = group(&of);
        // It can call the others again, but its metadata stay old.
        cluster.heal();
        cluster.block(Calls::all().to(3), Effect::Lose);
        let (read, ()) = tokio::join!(deposed.kafka_offsets(&who, &name), async {
            pass(2 * SECOND).await;
            cluster.heal();
        });
        assert_eq!(
            read.expect("offsets").committed.values().map(|committed| committed.offset).collect::<Vec<_>>(),
            [Offset(2)]
        );
        eventually("the preferred leader is back", async || coordinator(&cluster, &of).await == 3).await;
        assert_eq!(committed(&deposed, &of).await, [("t".to_owned(), 0, 2)]);
    });
}

#[test]
fn a_coordinator_whose_metadata_lag_keeps_the_offsets_of_a_new_topic() {
    simulate(5, async {
        let cluster = Cluster::start(3).await;
        let of = group_at(&cluster, 3).await;
        cluster.in_sync().await;
        let lag = cluster.block(Calls::all().to(3).named("quorum-raft"), Effect::Hold);
        let entry = cluster.node(1);
        create(&entry, "new", 1, &[]).await;
        let commit = async {
            let partition = entry.find_partition(&me(), Operation::Read, &name("new"), p(0));
            let partition = partition.expect("allowed").expect("created");
            assert!(cluster.node(3).describe_topic(&me(), &name("new")).is_err(), "the coordinator does not know it");
            let commit = KafkaCommit {
                partition,
                offset: Some(Offset(7)),
                leader_epoch: LeaderEpoch(0),
                metadata: String::new(),
            };
            entry.commit_kafka_offsets(&me(), &group(&of), None, vec![commit]).await.expect("committed");
            cluster.node(3).describe_topic(&me(), &name("new")).expect("the coordinator has waited for it");
        };
        tokio::join!(commit, async {
            pass(SECOND / 2).await;
            cluster.lift(lag);
        });
        cluster.in_sync().await;
        assert_eq!(committed(&cluster.node(2), &of).await, [("new".to_owned(), 0, 7)]);
    });
}

#[test]
fn a_node_whose_metadata_lag_knows_the_partitions_of_the_kafka_offsets_that_it_returns() {
    simulate(8, async {
        let cluster = Cluster::start(3).await;
        let of = group(&group_at(&cluster, 1).await);
        cluster.in_sync().await;
        let lag = cluster.block(Calls::all().to(3).named("quorum-raft"), Effect::Hold);
        let entry = cluster.node(1);
        let behind = cluster.node(3);
        let who = me();
        let topic = name("new");
        create(&entry, "new", 1, &[]).await;
        let partition = entry.find_partition(&who, Operation::Read, &topic, p(0)).expect("allowed").expect("created");
        let commit =
            KafkaCommit { partition, offset: Some(Offset(7)), leader_epoch: LeaderEpoch(0), metadata: String::new() };
        entry.commit_kafka_offsets(&who, &of, None, vec![commit]).await.expect("committed");
        assert!(behind.describe_topic(&who, &topic).is_err(), "the node does not know it");
        let read = async {
            let offsets = behind.kafka_offsets(&who, &of).await.expect("offsets");
            // Otherwise OffsetFetch would report no offset, and the consumer would reset its position.
            assert_eq!(behind.find_partition(&who, Operation::Read, &topic, p(0)).expect("allowed"), Some(partition));
            assert_eq!(offsets.committed[&partition].offset, Offset(7));
        };
        tokio::join!(read, async {
            pass(SECOND / 2).await;
            cluster.lift(lag);
        });
    });
}

#[test]
fn a_coordinator_whose_clock_has_jumped_expires_no_offset_and_no_member() {
    simulate(6, async {
        let cluster = Cluster::start(3).await;
        filled(&cluster.node(1), "t", 1, 5).await;
        let of = group_at(&cluster, 3).await;
        set_offset(&cluster.node(1), &of, "t", 4).await.expect("committed");
        let member = Member::join(&cluster.node(1), "active", &["t"]).await;
        (1..=2).for_each(|node| cluster.jump_clock(node, 365 * 24 * 3_600_000));
        cluster.kill(3);
        coordinator(&cluster, &of).await;
        pass(2 * SECOND).await;
        assert_eq!(committed(&cluster.node(2), &of).await, [("t".to_owned(), 0, 4)]);
        member.heartbeat().await.expect("it is a member");
    });
}

#[test]
fn members_of_both_kafka_protocols_work_at_other_nodes_and_after_a_failover() {
    simulate(7, async {
        let cluster = Cluster::start(3).await;
        filled(&cluster.node(1), "t", 2, 1).await;
        let classic = group(&group_at(&cluster, 3).await);
        let consumer = group(&group_at(&cluster, 2).await);
        let engine = cluster.node(1);
        let bytes = Bytes::from_static(&[0, 255, 7]);
        let joined = engine.join_classic_group(&me(), &classic, classic_join(&bytes)).await.expect("it joins");
        assert_eq!(joined.members[0].metadata, bytes);
        let caller = KafkaCaller { member_id: joined.member_id, instance_id: None, generation: joined.generation };
        let assignments = vec![(caller.member_id.clone(), bytes.clone())];
        assert_eq!(engine.sync_classic_group(&me(), &classic, &caller, assignments).await.expect("synced"), bytes);
        let mut heartbeat = consumer_join();
        let first = engine.consumer_heartbeat(&me(), &consumer, heartbeat.clone()).await.expect("it joins");
        for node in [3, 2] {
            cluster.stop(node).await;
            engine.classic_heartbeat(&me(), &classic, &caller).await.expect("its generation continues");
            cluster.restart(node).await;
            cluster.in_sync().await;
        }
        heartbeat.action = ConsumerAction::Stay(first.expect("it stays").epoch);
        let next = cluster.node(2).consumer_heartbeat(&me(), &consumer, heartbeat).await.expect("it is a member");
        assert_eq!(next.and_then(|reply| reply.partitions).map(|partitions| partitions.len()), Some(2));
        assert_eq!(cluster.node(2).list_kafka_groups(&me()).await.expect("a list").len(), 2);
        assert_eq!(cluster.node(2).describe_kafka_group(&me(), &classic).await.expect("a group").1.len(), 1);
    });
}

pub(crate) fn classic_join(metadata: &Bytes) -> ClassicJoin {
    ClassicJoin {
        token: 0,
        member_id: None,
        new_id: new_member_id(),
        instance_id: None,
        client: String::new(),
        principal: None,
        has_hidden_topic: false,
        host: String::new(),
        protocol_type: "consumer".to_owned(),
        protocols: vec![ClassicProtocol { name: "range".to_owned(), metadata: metadata.clone() }],
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 60_000,
    }
}

pub(crate) fn consumer_join() -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        member_id: new_member_id(),
        action: ConsumerAction::Join,
        instance_id: None,
        client: String::new(),
        principal: None,
        host: String::new(),
        rebalance_timeout_ms: Some(60_000),
        topics: Some(vec![name("t")]),
        pattern: None,
        assignor: None,
        owned: Some([].into()),
    }
}
