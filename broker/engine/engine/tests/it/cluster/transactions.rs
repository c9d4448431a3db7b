//! Transactions at any node, and over the failover of their coordinator.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{
    Election, Engine, ExecuteRecord, ExecuteRequest, Idempotence, KafkaTransaction, ProduceRequest, TransactionError,
    TransactionHandle, TransactionOutcome,
};
use levada_harness::{Calls, Cluster, Effect, create, eventually, me, name, p, pass, produce, request, simulate, to};
use levada_model::{NodeId, Operation, Sequence};
use tokio::time::{Instant, timeout};

use super::availability::create_on;
use super::groups::group_at;
use crate::groups::filled;
use crate::transactions::coordinator::{
    abort, begin, commit, committed, end, id, offsets_of, open_ids, read, send, start, try_begin,
};

/// Long enough for every step that is not blocked.
const MOMENT: Duration = Duration::from_millis(200);

/// Three nodes, records in the topic `in`, and the empty topic `out`.
async fn cluster() -> Cluster {
    let cluster = Cluster::start(3).await;
    filled(&cluster.node(1), "in", 1, 9).await;
    create(&cluster.node(1), "out", 1, &[]).await;
    cluster
}

/// A transactional id whose coordinator is not this node, and that coordinator.
async fn id_not_at(cluster: &Cluster, node: u32) -> (String, u32) {
    for id in (0..100).map(|number| format!("p{number}")) {
        let coordinator = cluster.node(node).transaction_coordinator(&id).await.expect("a coordinator").0;
        if coordinator != node {
            return (id, coordinator);
        }
    }
    panic!("node {node} coordinates all transactions");
}

async fn write(engine: &Engine, transaction: TransactionHandle, group: &str, number: u64) {
    send(engine, transaction, "out", &[&number.to_string()]).await;
    engine.add_transaction_offsets(&me(), transaction, offsets_of(group, "in", number)).await.expect("added");
}

fn execution(value: &str, key: Option<&str>) -> ExecuteRequest {
    let records = vec![ExecuteRecord { topic: name("out"), record: to(0, value) }];
    ExecuteRequest {
        records,
        group_offsets: None,
        key: key.map(|key| (key.to_owned(), [7; 32])),
        ..ExecuteRequest::default()
    }
}

#[test]
fn each_step_of_a_transaction_works_at_every_node() {
    simulate(1, async {
        let cluster = cluster().await;
        let mut nodes = [1, 2, 3].map(|node| cluster.node(node));
        let mut producer = start(&nodes[0], "p").await;
        for number in 1..=3 {
            let transaction = begin(&nodes[1], producer).await;
            write(&nodes[2], transaction, "g", number).await;
            assert_eq!(open_ids(&nodes[0]).await, ["p"]);
            producer =
                if number == 2 { abort(&nodes[0], transaction).await } else { commit(&nodes[0], transaction).await };
            assert_eq!(committed(&nodes[1], "g").await, Some(if number == 2 { 1 } else { number }));
            nodes.rotate_left(1);
        }
        start(&nodes[0], "p").await;
        for engine in &nodes {
            assert_eq!(read(engine, "out").await, ["1", "3"]);
            assert_matches!(try_begin(engine, producer).await, Err(TransactionError::ProducerFenced));
        }
    });
}

#[test]
fn a_transaction_commits_once_after_a_failover_in_each_of_its_phases() {
    simulate(2, async {
        let cluster = cluster().await;
        for phase in 0..6 {
            let leader = cluster.leader("out", 0).await;
            let (of, victim) = id_not_at(&cluster, leader).await;
            let group = group_at(&cluster, leader).await;
            let entry = cluster.node(cluster.other_than(&[leader, victim]));
            let transaction = begin(&entry, start(&entry, &of).await).await;
            if phase > 0 {
                write(&entry, transaction, &group, phase).await;
            }
            let (calls, effect) = match phase {
                // Before its first record; open; its outcome only at the coordinator.
                0 | 1 => (Calls::all().to(victim).named("transactions"), Effect::Lose),
                2 => (Calls::all().to(victim).named("fetch"), Effect::Lose),
                // Without the marker of the partition; without that of the group; complete.
                3 => (Calls::all().from(victim).named("partitions"), Effect::Hold),
                4 => (Calls::all().from(victim).named("groups"), Effect::Hold),
                _ => (Calls::all().to(victim).named("transactions"), Effect::LoseResponse),
            };
            cluster.block(calls, effect);
            let rest = async {
                if phase == 0 {
                    write(&entry, transaction, &group, phase).await;
                }
                let next = commit(&entry, transaction).await;
                assert!(!cluster.running().contains(&victim), "phase {phase} ends only at the next coordinator");
                next
            };
            let (producer, ()) = tokio::join!(rest, async {
                pass(MOMENT).await;
                cluster.power_cut(victim);
            });
            // The markers of the dead coordinator arrive in the next transaction, and must not commit it.
            let next = begin(&entry, producer).await;
            write(&entry, next, &group, 9).await;
            cluster.heal();
            pass(MOMENT).await;
            abort(&entry, next).await;
            assert_eq!(read(&entry, "out").await, (0..=phase).map(|number| number.to_string()).collect::<Vec<_>>());
            assert_eq!(committed(&entry, &group).await, Some(phase));
            cluster.restart(victim).await;
            cluster.in_sync().await;
        }
    });
}

#[test]
fn the_next_coordinator_aborts_a_transaction_at_its_timeout_without_any_request() {
    simulate(3, async {
        let cluster = cluster().await;
        let leader = cluster.leader("out", 0).await;
        let (of, victim) = id_not_at(&cluster, leader).await;
        let engine = cluster.node(leader);
        let transaction = begin(&engine, start(&engine, &of).await).await;
        send(&engine, transaction, "out", &["open"]).await;
        produce(&engine, "out", vec![to(0, "plain")]).await;
        cluster.kill(victim);
        eventually("readers continue", async || read(&engine, "out").await == ["plain"]).await;
        let late = end(&engine, transaction, TransactionOutcome::Commit).await;
        assert_matches!(late, Err(TransactionError::Ended { outcome: TransactionOutcome::Abort }));
    });
}

#[test]
fn an_append_that_arrives_after_its_marker_opens_no_transaction_and_joins_none() {
    simulate(4, async {
        let cluster = cluster().await;
        let leader = cluster.leader("out", 0).await;
        let (of, coordinator) = id_not_at(&cluster, leader).await;
        let engine = cluster.node(leader);
        let slow = cluster.other_than(&[leader, coordinator]);
        let mut producer = start(&engine, &of).await;
        for (is_next_open, sequence) in
            [(false, None), (false, Some(Sequence(0))), (true, None), (true, Some(Sequence(0)))]
        {
            let transaction = begin(&engine, producer).await;
            let delay = cluster.block(Calls::all().from(slow).named("partitions"), Effect::Hold);
            let late = ProduceRequest {
                once: Idempotence::Transaction { transaction, sequence },
                ..request(vec![to(0, "late")])
            };
            let late = async { cluster.node(slow).produce(&me(), &name("out"), late).await };
            let (late, next) = tokio::join!(late, async {
                pass(MOMENT).await;
                let next = begin(&engine, abort(&engine, transaction).await).await;
                if is_next_open {
                    send(&engine, next, "out", &["next"]).await;
                }
                cluster.lift(delay);
                next
            });
            assert!(late.expect("it was sent in the open transaction").records[0].is_err());
            producer = commit(&engine, next).await;
        }
        assert_eq!(read(&engine, "out").await, ["next", "next"]);
    });
}

#[test]
fn a_start_that_arrives_after_the_clients_retry_fences_no_producer() {
    simulate(9, async {
        let cluster = cluster().await;
        let (of, coordinator) = id_not_at(&cluster, 1).await;
        let who = me();
        let slow = cluster.node(1);
        let engine = cluster.node(coordinator);
        let delay = cluster.block(Calls::all().from(1).named("transactions"), Effect::Hold);
        timeout(MOMENT, start(&slow, &of)).await.expect_err("it waits");
        timeout(MOMENT, slow.init_kafka_producer(&who, &id(&of), 60_000, None)).await.expect_err("it waits");
        let transaction = begin(&engine, start(&engine, &of).await).await;
        send(&engine, transaction, "out", &["kept"]).await;
        cluster.lift(delay);
        pass(MOMENT).await;
        commit(&engine, transaction).await;
        assert_eq!(read(&engine, "out").await, ["kept"]);
    });
}

#[test]
fn an_offset_that_arrives_after_the_clients_retry_replaces_no_later_one() {
    simulate(10, async {
        let cluster = cluster().await;
        let group = group_at(&cluster, 2).await;
        let slow = cluster.node(1);
        let engine = cluster.node(2);
        let transaction = begin(&engine, start(&engine, "p").await).await;
        let delay = cluster.block(Calls::all().from(1).named("groups"), Effect::Hold);
        timeout(MOMENT, write(&slow, transaction, &group, 1)).await.expect_err("it waits");
        for number in [1, 2] {
            write(&engine, transaction, &group, number).await;
        }
        cluster.lift(delay);
        pass(MOMENT).await;
        commit(&engine, transaction).await;
        assert_eq!(committed(&engine, &group).await, Some(2));
    });
}

#[test]
fn the_end_of_an_older_kafka_client_is_not_sent_twice_in_one_epoch() {
    simulate(5, async {
        let cluster = cluster().await;
        let (of, _) = id_not_at(&cluster, 1).await;
        let engine = cluster.node(1);
        let who = me();
        let transaction = KafkaTransaction { id: id(&of), is_older: true };
        let pair = engine.init_kafka_producer(&who, &id(&of), 60_000, None).await.expect("it starts");
        let at = engine.find_partition(&who, Operation::Write, &name("out"), p(0)).expect("allowed").expect("created");
        engine.add_kafka_partitions(&who, &transaction, pair, &[at]).await.expect("added");
        let sent = cluster.calls("transactions");
        cluster.block(Calls::all().named("transactions"), Effect::LoseResponse);
        let lost = engine.end_kafka_transaction(&who, &transaction, pair, TransactionOutcome::Commit).await;
        assert_matches!(&lost, Err(TransactionError::Cluster(error)) if error.possible);
        assert_eq!(cluster.calls("transactions"), sent + 1, "a late copy could end its next transaction");
        cluster.heal();
        engine
            .end_kafka_transaction(&who, &transaction, pair, TransactionOutcome::Commit)
            .await
            .expect("the client's retry");
        let ids = engine.list_transactional_ids(&who, None).await.expect("a list");
        assert_eq!(ids[0].last_outcome, Some(TransactionOutcome::Commit));
    });
}

#[test]
fn a_transaction_of_one_request_is_done_once_when_its_node_dies_and_another_gets_the_retry() {
    simulate(6, async {
        let cluster = cluster().await;
        let who = me();
        let leader = cluster.leader("out", 0).await;
        let first = cluster.other_than(&[leader]);
        let stuck = cluster.node(first);
        let engine = cluster.node(leader);
        stuck.execute_transaction(&who, execution("a", None)).await.expect("done");
        // Both requests store their records, and their node does not learn it.
        cluster.block(Calls::all().from(first).named("partitions"), Effect::LoseResponse);
        for request in [execution("keyed", Some("k")), execution("lost", None)] {
            timeout(MOMENT, stuck.execute_transaction(&who, request)).await.expect_err("it waits");
        }
        cluster.kill(first);
        let begun = Instant::now();
        engine.execute_transaction(&who, execution("b", None)).await.expect("done");
        let done = engine.execute_transaction(&who, execution("keyed", Some("k"))).await.expect("done");
        assert!(!done.duplicate && begun.elapsed() < Duration::from_secs(15), "it does not wait for the timeout");
        assert_eq!(open_ids(&engine).await, [format!("__execute-{first}-0")], "each node has its own ids");
        cluster.heal();
        cluster.restart(first).await;
        let again = cluster.node(first).execute_transaction(&who, execution("keyed", Some("k"))).await.expect("known");
        assert!(again.duplicate && again.records == done.records);
        cluster.node(first).execute_transaction(&who, execution("c", None)).await.expect("done");
        assert_eq!(read(&engine, "out").await, ["a", "b", "keyed", "c"]);
    });
}

#[test]
fn retries_whose_responses_were_lost_do_not_block_their_key() {
    simulate(9, async {
        let cluster = cluster().await;
        let who = me();
        cluster.node(1).execute_transaction(&who, execution("a", None)).await.expect("done");
        let mut blocked = 0;
        for (node, key) in [(1, "k"), (2, "l")] {
            let engine = cluster.node(node);
            cluster.block(Calls::all().from(node).named("transactions"), Effect::LoseResponse);
            // Many retries, because the coordinator notices only some of the closed connections.
            for _ in 0..10 {
                let retry = engine.execute_transaction(&who, execution(key, Some(key)));
                blocked += u32::from(timeout(MOMENT, retry).await.is_err());
            }
            pass(Duration::from_secs(30)).await;
            cluster.heal();
            let begun = Instant::now();
            engine.execute_transaction(&who, execution(key, Some(key))).await.expect("done");
            assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
            assert_eq!(open_ids(&engine).await, [""; 0]);
        }
        assert!(blocked >= 10, "no response was lost: use a key that another node coordinates");
        assert_eq!(read(&cluster.node(1), "out").await, ["a", "k", "l"]);
    });
}

#[test]
fn a_transaction_of_one_request_begins_again_when_the_leader_of_its_partition_dies() {
    simulate(7, async {
        let cluster = cluster().await;
        let who = me();
        let leader = cluster.leader("out", 0).await;
        let engine = cluster.node(cluster.other_than(&[leader]));
        engine.execute_transaction(&who, execution("a", None)).await.expect("done");
        cluster.block(Calls::all().to(leader).named("partitions"), Effect::LoseResponse);
        let (done, ()) = tokio::join!(engine.execute_transaction(&who, execution("b", None)), async {
            pass(MOMENT).await;
            cluster.kill(leader);
        });
        done.expect("done");
        assert_eq!(read(&engine, "out").await, ["a", "b"]);
    });
}

#[test]
fn producer_ids_of_all_nodes_differ_and_work_at_every_node_at_once() {
    simulate(8, async {
        let cluster = cluster().await;
        for node in 1..=3 {
            let (id, epoch) = cluster.node(node).init_producer(&me()).await.expect("an id");
            let once = Idempotence::Producer { id, epoch, sequence: Sequence(0) };
            let request = ProduceRequest { once, ..request(vec![to(0, "v")]) };
            let produced = cluster.node(node % 3 + 1).produce(&me(), &name("out"), request).await.expect("it is known");
            assert!(!produced.duplicate && produced.records[0].is_ok());
        }
    });
}

fn unclean_elections(cluster: &Cluster) -> u64 {
    cluster.running().into_iter().map(|node| cluster.node(node).replication_stats().unclean_elections).sum()
}

async fn assert_aborts_by_itself(engine: &Engine, transaction: TransactionHandle) {
    eventually("it is aborted", async || open_ids(engine).await.is_empty()).await;
    let ended = end(engine, transaction, TransactionOutcome::Commit).await;
    assert_matches!(ended, Err(TransactionError::Ended { outcome: TransactionOutcome::Abort }));
    assert!(read(engine, "out").await.is_empty());
}

/// A transaction with a record in `t` and in `out`, which no time-out ends.
async fn open_in_both(engine: &Engine, of: &str) -> TransactionHandle {
    let producer = engine.init_transactional_producer(&me(), &id(of), 900_000).await.expect("it starts");
    let transaction = begin(engine, producer).await;
    send(engine, transaction, "t", &["a"]).await;
    send(engine, transaction, "out", &["a"]).await;
    transaction
}

#[test]
fn an_unclean_election_after_a_power_cut_aborts_and_is_counted_once() {
    for nodes in [1, 3] {
        simulate(1, async {
            let cluster: Cluster = Cluster::start(nodes).await;
            create(&cluster.node(1), "t", 1, &[("durability", "page-cache".into())]).await;
            create(&cluster.node(1), "out", 1, &[]).await;
            let transaction = open_in_both(&cluster.node(1), "p").await;
            (1..=nodes).for_each(|node| cluster.power_cut(node));
            let launches: Vec<_> = (1..=nodes).map(|node| cluster.launch(node)).collect();
            for started in launches {
                started.await.expect("no panic").expect("it starts");
            }
            cluster.in_sync().await;
            assert_aborts_by_itself(&cluster.node(1), transaction).await;
            assert_eq!(unclean_elections(&cluster), 1);

            let transaction = open_in_both(&cluster.node(1), "p").await;
            for node in 1..=nodes {
                cluster.stop(node).await;
                cluster.restart(node).await;
                cluster.in_sync().await;
            }
            commit(&cluster.node(1), transaction).await;
            // The first record was synced, so it and its marker have kept their offsets.
            assert_eq!(levada_harness::all(&cluster.node(1), "t", 0, 0).await, [(2, "a".to_owned())]);
            assert_eq!(unclean_elections(&cluster), 0);
        });
    }
}

#[test]
fn an_unclean_election_by_an_operator_aborts_at_a_running_coordinator() {
    simulate(1, async {
        let cluster = cluster().await;
        create_on(&cluster, &[&[3]], &[("replication.factor", 1.into())]).await;
        let engine = cluster.node(1);
        let transaction = open_in_both(&engine, &id_not_at(&cluster, 3).await.0).await;
        cluster.kill(3);
        eventually("it has no leader", async || cluster.replicas(1, "t", 0).leader.is_none()).await;
        engine.reassign_partition(&me(), &name("t"), p(0), Some(&[cluster.id(1)])).await.expect("it exists");
        engine.elect_leaders(&me(), Election::Unclean, None).await.expect("an election");
        assert_aborts_by_itself(&engine, transaction).await;
        assert_eq!(unclean_elections(&cluster), 1);
    });
}

#[test]
fn a_coordinator_that_has_lost_a_participant_in_an_unclean_election_aborts() {
    simulate(1, async {
        let cluster = cluster().await;
        create(&cluster.node(1), "t", 1, &[]).await;
        let engine = cluster.node(1);
        let producer = engine.init_transactional_producer(&me(), &id("p"), 900_000).await.expect("it starts");
        let transaction = begin(&engine, producer).await;
        let topic = name("__transaction_state");
        let replicas = [cluster.add_node().await, cluster.add_node().await, 3].map(NodeId);
        engine.reassign_partition(&me(), &topic, transaction.coordinator, Some(&replicas)).await.expect("it exists");
        let state = || cluster.replicas(1, topic.as_str(), transaction.coordinator.0);
        eventually("it has moved", async || !state().row.is_reassigning()).await;
        send(&engine, transaction, "t", &["a"]).await;
        cluster.stop(3).await;
        eventually("node 3 is behind", async || !state().row.isr.contains(&NodeId(3))).await;
        send(&engine, transaction, "out", &["a"]).await;
        cluster.kill(4);
        cluster.kill(5);
        cluster.restart(3).await;
        eventually("it has no leader", async || state().leader.is_none()).await;
        let partition = Some((&topic, Some(transaction.coordinator)));
        engine.elect_leaders(&me(), Election::Unclean, partition).await.expect("an election");
        cluster.restart(4).await;
        cluster.restart(5).await;
        cluster.in_sync().await;
        assert_aborts_by_itself(&engine, transaction).await;

        // The forgotten participant has got no marker. The manual's remedy gives it one.
        let next = begin(&engine, start(&engine, "p").await).await;
        let once = Idempotence::Transaction { transaction: next, sequence: None };
        let produced = engine.produce(&me(), &name("out"), ProduceRequest { once, ..request(vec![to(0, "b")]) }).await;
        assert!(!produced.is_ok_and(|produced| produced.records[0].is_ok()), "the old transaction is open there");
        abort(&engine, next).await;
        commit(&engine, open_in_both(&engine, "p").await).await;
        assert_eq!(read(&engine, "t").await, ["a"]);
        assert_eq!(read(&engine, "out").await, ["a"]);
    });
}
