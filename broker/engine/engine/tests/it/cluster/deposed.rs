//! A leader that is replaced, and does not know it, gives no final answer that its successor contradicts.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{Acks, FetchError, OffsetCommit, ProduceRequest, StartPosition, TopicError};
use levada_harness::{Calls, Cluster, Effect, eventually, fetch, me, name, offsets, p, pass, request, simulate, to};
use levada_model::{NodeId, Offset};
use serde_json::json;

use super::any_node::send;
use super::availability::{create_on, led_by_second_node, write};
use crate::groups::group;

/// Waits until this node leads, and stores the second record there.
async fn write_at_successor(cluster: &Cluster, node: u32) {
    eventually("the successor leads", async || cluster.replicas(node, "t", 0).leader == Some(NodeId(node))).await;
    assert_eq!(write(cluster, node, to(0, "b")).await, 1);
}

async fn assert_end_is_unknown(cluster: &Cluster, node: u32) {
    assert_eq!(cluster.replicas(node, "t", 0).leader, Some(NodeId(node)), "it does not know its successor");
    let latest = fetch(&cluster.node(node), "t", 0, StartPosition::Latest).await;
    assert_matches!(latest, Err(FetchError::Cluster(_)));
}

#[test]
fn fetches_from_before_its_pause_do_not_settle_a_deposed_leader() {
    simulate(1, async {
        let cluster = led_by_second_node().await;
        let late = cluster.block(Calls::all().to(2).named("fetch"), Effect::Hold);
        cluster.cut(1, 2);
        write_at_successor(&cluster, 3).await;
        cluster.lift(late);
        assert_end_is_unknown(&cluster, 2).await;
    });
}

#[test]
fn a_follower_that_is_cut_off_with_it_does_not_settle_a_deposed_leader() {
    simulate(1, async {
        let cluster = Cluster::start(4).await;
        create_on(&cluster, &[&[4, 2, 3]], &[("min.insync.replicas", json!(1))]).await;
        write(&cluster, 1, to(0, "a")).await;
        for (one, other) in [(1, 3), (1, 4), (2, 3), (2, 4)] {
            cluster.cut(one, other);
        }
        write_at_successor(&cluster, 2).await;
        assert_end_is_unknown(&cluster, 4).await;
    });
}

#[test]
fn a_deposed_leader_that_is_still_settled_denies_no_offset_of_its_successor() {
    simulate(1, async {
        // As if the clock of node 2 had stopped: it does not miss its followers.
        let cluster = Cluster::start_with(3, |node, options| {
            options.cluster.timing.contact_ms *= if node == 2 { 100 } else { 1 };
        })
        .await;
        create_on(&cluster, &[&[2, 3, 1]], &[]).await;
        write(&cluster, 1, to(0, "a")).await;
        cluster.isolate(2);
        write_at_successor(&cluster, 3).await;
        let engine = cluster.node(2);
        let cursor = StartPosition::Offset(Offset(2));
        let truncated = engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(2))]).await;
        assert_matches!(truncated, Err(TopicError::Cluster(_)));
        assert!(engine.local_replicas()[0].1.settled_in().is_some());
        let who = me();
        let readers = group("readers");
        let commits = vec![OffsetCommit { topic: name("t"), partition: p(0), offset: cursor }];
        let (read, committed, ()) = tokio::join!(
            fetch(&engine, "t", 0, cursor),
            engine.commit_group_offsets(&who, &readers, commits, true),
            async {
                pass(Duration::from_millis(100)).await;
                cluster.heal();
            }
        );
        assert_eq!(read.expect("the cursor is valid").high_watermark, Offset(2));
        assert_eq!(committed.expect("the offset is valid")[0].committed, Offset(2));
    });
}

#[test]
fn records_that_a_failover_takes_back_are_no_reason_for_a_rejection() {
    simulate(1, async {
        let cluster = led_by_second_node().await;
        cluster.block(Calls::all().to(2).named("fetch"), Effect::Lose);
        let engine = cluster.node(1);
        let second = ProduceRequest { expected_offset: Some(Offset(1)), ..request(vec![to(0, "b")]) };
        assert_eq!(offsets(&send(&engine, ProduceRequest { acks: Acks::Leader, ..second.clone() }).await), [1]);
        // A client would conclude from a rejection that its first attempt is stored.
        let (again, ()) = tokio::join!(send(&engine, second), async {
            pass(Duration::from_secs(1)).await;
            cluster.stop(2).await;
        });
        assert_eq!(offsets(&again), [1], "the next leader has stored it");
    });
}
