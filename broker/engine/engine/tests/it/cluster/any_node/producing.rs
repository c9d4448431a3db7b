//! Appends reach the leader from every node, in order and once, also while leaders change.

use std::assert_matches;
use std::cell::Cell;
use std::time::Duration;

use levada_engine::{
    Acks, AlterTopic, ClusterCause, Idempotence, PartitionError, ProduceRequest, Produced, StoreError,
};
use levada_harness::{
    Calls, Cluster, Effect, create, eventually, me, name, offsets, pass, produce, record, request, simulate, to,
};
use levada_model::{Offset, Sequence, limits};
use serde_json::json;
use tokio::time::Instant;

use super::{PARTITIONS, Roles, keyed, send, start, stored};

/// Why the first record failed, and whether it may be stored.
fn failure(produced: &Produced) -> (ClusterCause, bool) {
    match produced.records[0].as_ref().map_err(|error| &**error) {
        Err(StoreError::Partition(PartitionError::Cluster(error))) => (error.cause, error.possible),
        other => panic!("no error of the cluster: {other:?}"),
    }
}

#[test]
fn pipelined_appends_keep_their_order_share_calls_and_count_once() {
    simulate(1, async {
        let (cluster, Roles { outsider, .. }) = start(12).await;
        let engine = cluster.node(outsider);
        let calls_before = cluster.calls(PARTITIONS);
        let mut accepted = Vec::new();
        for round in 0..50 {
            let records = (0..12).map(|partition| to(partition, &round.to_string())).collect();
            accepted.push(engine.begin_produce(&me(), &name("t"), request(records)).await.expect("accepted"));
            if round % 10 == 0 {
                tokio::task::yield_now().await;
            }
        }
        for (round, accepted) in (0..).zip(accepted) {
            assert_eq!(offsets(&accepted.produced().await), [round; 12]);
        }
        let calls = cluster.calls(PARTITIONS) - calls_before;
        assert!((3..=9).contains(&calls), "{calls} calls for three other leaders");
        assert_eq!((1..=4).map(|node| cluster.node(node).stats().appended_records).sum::<u64>(), 600);
    });
}

#[test]
fn sequences_in_flight_survive_a_new_leader_at_every_kind_of_node() {
    for kind in 0..3 {
        simulate(2, async {
            let (cluster, Roles { leader, follower, outsider }) = start(1).await;
            let engine = cluster.node([leader, follower, outsider][kind]);
            let (id, epoch) = cluster.node(follower).init_producer(&me()).await.expect("a producer");
            let mut accepted = Vec::new();
            for number in 0..5 {
                let once = Idempotence::Producer { id, epoch, sequence: Sequence(number) };
                let request = ProduceRequest { once, ..request(vec![to(0, &number.to_string())]) };
                accepted.push(engine.begin_produce(&me(), &name("t"), request).await.expect("accepted"));
                if number == 0 {
                    cluster.pause(leader);
                } else if number == 2 {
                    assert_ne!(cluster.leader("t", 0).await, leader);
                    cluster.resume(leader);
                }
            }
            for (number, accepted) in (0..).zip(accepted) {
                assert_eq!(offsets(&accepted.produced().await), [number], "kind {kind}");
            }
            assert_eq!(stored(&engine, 1).await, ["0", "1", "2", "3", "4"]);
        });
    }
}

#[test]
fn after_a_lost_response_only_an_idempotent_append_is_sent_again() {
    simulate(3, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        let engine = cluster.node(outsider);
        cluster.block(Calls::all().from(outsider).to(leader).named(PARTITIONS), Effect::LoseResponse);
        let plain = send(&engine, ProduceRequest { fails_in_doubt: true, ..request(vec![to(0, "plain")]) }).await;
        assert_eq!(failure(&plain), (ClusterCause::NodeUnreachable, true));
        let (repeated, ()) = tokio::join!(send(&engine, keyed("k", vec![to(0, "keyed")])), async {
            pass(Duration::from_secs(1)).await;
            cluster.kill(leader);
        });
        assert_eq!(offsets(&repeated), [1]);
        assert_eq!(stored(&engine, 1).await, ["plain", "keyed"]);
    });
}

#[test]
fn appends_without_a_key_survive_a_failover_once_and_in_order_at_every_kind_of_node() {
    for kind in 0..3 {
        simulate(11, async {
            let (cluster, Roles { leader, follower, outsider }) = start(1).await;
            let node = [leader, follower, outsider][kind];
            let engine = cluster.node(node);
            let values: Vec<_> = (0..30).map(|number| number.to_string()).collect();
            produce(&engine, "t", values[..3].iter().map(|value| to(0, value)).collect()).await;
            cluster.block(Calls::all().to(leader).named(PARTITIONS), Effect::LoseResponse);
            // More of them than a log remembers of one producer.
            let mut accepted = Vec::new();
            for value in &values[3..] {
                accepted.push(
                    engine.begin_produce(&me(), &name("t"), request(vec![to(0, value)])).await.expect("accepted"),
                );
            }
            if node == leader {
                cluster.pause(leader);
                assert_ne!(cluster.leader("t", 0).await, leader);
                cluster.resume(leader);
            } else {
                pass(Duration::from_secs(1)).await;
                cluster.kill(leader);
            }
            for (offset, accepted) in (3..).zip(accepted) {
                let produced = accepted.produced().await;
                assert_eq!(offsets(&produced), [offset], "kind {kind}");
                assert!(!produced.duplicate);
            }
            assert_eq!(stored(&engine, 1).await, values);
        });
    }
}

#[test]
fn an_append_that_no_leader_got_waits_for_the_next_one() {
    simulate(4, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        cluster.kill(leader);
        assert_eq!(offsets(&produce(&cluster.node(outsider), "t", vec![to(0, "a")]).await), [0]);
    });
}

#[test]
fn a_key_is_known_at_every_node_after_an_election_and_more_partitions() {
    simulate(5, async {
        let (cluster, Roles { leader, follower, outsider }) = start(3).await;
        let request = keyed("k", (0..20).map(|number| record(&number.to_string(), &number.to_string())).collect());
        let first = send(&cluster.node(leader), request.clone()).await;
        let more = AlterTopic { partitions: Some(5), ..AlterTopic::default() };
        cluster.node(outsider).alter_topic(&me(), &name("t"), more).await.expect("altered");
        cluster.kill(leader);
        for node in [outsider, follower] {
            let again = send(&cluster.node(node), request.clone()).await;
            assert!(again.duplicate, "{again:?}");
            assert!(again.records.iter().flatten().eq(first.records.iter().flatten()));
        }
        assert_eq!(stored(&cluster.node(outsider), 5).await.len(), 20);
    });
}

#[test]
fn a_rolling_restart_fails_no_keyed_request() {
    simulate(6, async {
        let (cluster, _) = start(4).await;
        let engine = cluster.node(4);
        let is_done = Cell::new(false);
        let mut sent = Vec::new();
        let load = async {
            while !is_done.get() {
                let key = format!("{:05}", sent.len());
                assert_eq!(offsets(&send(&engine, keyed(&key, vec![record(&key, &key)])).await).len(), 1);
                sent.push(key);
                pass(Duration::from_millis(10)).await;
            }
        };
        tokio::join!(load, async {
            for node in 1..=3 {
                cluster.stop(node).await;
                pass(Duration::from_millis(100)).await;
                cluster.restart(node).await;
                cluster.in_sync().await;
            }
            is_done.set(true);
        });
        let mut found = stored(&engine, 4).await;
        found.sort();
        assert_eq!(found, sent);
    });
}

#[test]
fn forwarded_acks_wait_for_what_they_name_but_a_transaction_waits_for_all() {
    simulate(7, async {
        let (cluster, Roles { follower, outsider, .. }) = start(1).await;
        let engine = cluster.node(outsider);
        let transaction = super::begin(&engine).await;
        let once = Idempotence::Transaction { transaction, sequence: None };
        let first = ProduceRequest { once, acks: Acks::Leader, ..request(vec![to(0, "a")]) };
        assert_eq!(offsets(&send(&engine, first.clone()).await), [0]);
        cluster.block(Calls::all().from(follower).named("fetch"), Effect::Hold);
        let began = Instant::now();
        assert_eq!(offsets(&send(&engine, ProduceRequest { once: Idempotence::No, ..first.clone() }).await), [1]);
        assert!(began.elapsed() < Duration::from_secs(1));
        assert_eq!(offsets(&send(&engine, first).await), [2]);
        assert!(began.elapsed() > Duration::from_secs(5), "until the follower left the in-sync set");
    });
}

#[test]
fn a_node_that_stops_delivers_what_it_accepted_without_acks() {
    simulate(8, async {
        let (cluster, Roles { leader, outsider, .. }) = start(1).await;
        cluster.block(Calls::all().named(PARTITIONS), Effect::Hold);
        for value in ["a", "b"] {
            send(&cluster.node(outsider), ProduceRequest { acks: Acks::None, ..request(vec![to(0, value)]) }).await;
            pass(Duration::from_millis(10)).await;
        }
        tokio::join!(cluster.stop(outsider), async {
            pass(Duration::from_millis(500)).await;
            cluster.heal();
        });
        eventually("both are stored", async || stored(&cluster.node(leader), 1).await == ["a", "b"]).await;
    });
}

#[test]
fn without_a_leader_the_queue_is_bounded_and_nothing_is_stored_late() {
    simulate(9, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", 1, &[("replication.factor", json!(1))]).await;
        let leader = cluster.leader("t", 0).await;
        cluster.kill(leader);
        let engine = cluster.node(cluster.other_than(&[]));
        let mut accepted = Vec::new();
        for _ in 0..limits::PARTITION_QUEUE_APPENDS_MAX {
            accepted.push(engine.begin_produce(&me(), &name("t"), request(vec![to(0, "a")])).await.expect("accepted"));
        }
        let error = produce(&engine, "t", vec![to(0, "b")]).await.records.remove(0).expect_err("the queue is full");
        assert_matches!(*error, StoreError::Partition(PartitionError::Overloaded(_)), "{error}");
        for accepted in accepted {
            assert_eq!(failure(&accepted.produced().await), (ClusterCause::NoLeader, false));
        }
        cluster.restart(leader).await;
        assert_eq!(offsets(&produce(&engine, "t", vec![to(0, "c")]).await), [0]);
    });
}

#[test]
fn a_leader_without_followers_and_controller_answers_at_the_deadline() {
    simulate(10, async {
        let (cluster, Roles { leader, .. }) = start(1).await;
        cluster.isolate(leader);
        let engine = cluster.node(leader);
        let both = tokio::join!(produce(&engine, "t", vec![to(0, "a")]), send(&engine, keyed("k", vec![to(0, "b")])));
        assert_eq!([failure(&both.0), failure(&both.1)], [(ClusterCause::NotEnoughReplicas, true); 2]);
    });
}

#[test]
fn a_rejection_is_final_only_if_the_leader_is_confirmed() {
    simulate(1, async {
        let (cluster, Roles { leader, .. }) = start(1).await;
        let engine = cluster.node(leader);
        let ahead = ProduceRequest { expected_offset: Some(Offset(1)), ..request(vec![to(0, "b")]) };
        let error = send(&engine, ahead.clone()).await.records.remove(0).expect_err("the log is empty");
        assert_matches!(*error, StoreError::Partition(PartitionError::Rejected(_)), "{error}");
        // It has just heard from its followers, but another leader could have stored offset 0 since.
        cluster.isolate(leader);
        assert_eq!(failure(&send(&engine, ahead).await), (ClusterCause::LeaderSettling, false));
    });
}
