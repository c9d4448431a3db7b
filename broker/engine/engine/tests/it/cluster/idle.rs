//! Pages, readers and samples visit only a part of many idle groups and topics, and are right nevertheless.

use std::time::Duration;

use futures_util::future::join_all;
use levada_engine::{Activity, Engine};
use levada_harness::{Cluster, create, me, name, p, pass, simulate};
use levada_model::{GroupName, Offset, limits};

use super::groups::set_offset;
use crate::groups::{Member, fill, filled, group, partition_of};

async fn commit_all(engine: &Engine, groups: &[String], topic: &str, offset: u64) {
    for result in join_all(groups.iter().map(|of| set_offset(engine, of, topic, offset))).await {
        result.expect("committed");
    }
}

async fn all_pages(engine: &Engine, limit: usize) -> Vec<GroupName> {
    let mut all = Vec::new();
    loop {
        let page = engine.list_groups(&me(), all.last(), limit).await.expect("a page");
        let count = page.len();
        all.extend(page.into_iter().map(|summary| summary.group));
        if count != limit {
            assert!(count < limit);
            return all;
        }
    }
}

#[test]
fn pages_and_readers_have_their_groups_at_each_node_also_after_a_failover() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        for topic in ["t", "u"] {
            filled(&cluster.node(1), topic, 1, 1).await;
        }
        // One coordinator has much more than its share of a page.
        let crowded = (0..).map(|number| format!("a{number}")).filter(|of| partition_of(of) == 0).take(30);
        let of_t: Vec<_> = crowded.chain((0..20).map(|number| format!("a{number}-"))).collect();
        let of_u = ["u0", "u1", "u2"].map(str::to_owned);
        commit_all(&cluster.node(1), &of_t, "t", 0).await;
        commit_all(&cluster.node(1), &of_u, "u", 0).await;
        let mut all: Vec<_> = of_t.iter().chain(&of_u).map(|of| group(of)).collect();
        all.sort();
        for node in [2, 3] {
            let engine = cluster.node(node);
            for limit in [20, all.len(), usize::MAX] {
                assert_eq!(all_pages(&engine, limit).await, all, "pages of {limit}");
            }
            let readers = engine.group_activity(Some(&name("u"))).await;
            assert!(readers.keys().eq(&all[of_t.len()..]), "{readers:?}");
            assert_eq!(engine.activity().await.group_count, all.len() as u64);
            if node == 2 {
                cluster.in_sync().await;
                cluster.kill(1);
                pass(Duration::from_secs(10)).await;
            }
        }
        cluster.node(2).delete_topic(&me(), &name("t")).await.expect("deleted");
        pass(Duration::from_secs(1)).await;
        assert_eq!(all_pages(&cluster.node(3), 20).await, all[of_t.len()..]);
    });
}

#[test]
fn a_sample_has_groups_with_members_at_once_and_finds_the_highest_lag_of_the_others_in_turns() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let engine = cluster.node(1);
        filled(&engine, "t", 1, 1).await;
        filled(&engine, "u", 1, 1).await;
        let idle: Vec<_> = (0..limits::IDLE_GROUPS_VISITED_MAX * 2).map(|number| format!("g{number}")).collect();
        commit_all(&engine, &idle, "t", 0).await;
        let late: Vec<_> = (0..20).map(|number| format!("late{number}")).collect();
        commit_all(&engine, &late, "u", 1).await;
        engine.activity().await;

        fill(&engine, "u", 1, 1..6).await;
        let _member = Member::join(&engine, "member", &["t"]).await;
        assert_eq!(engine.activity().await.groups[&group("member")].members, 1);
        engine.activity().await;
        let Activity { groups, group_count, .. } = engine.activity().await;
        assert!(late.iter().all(|of| groups[&group(of)].lag() == 5));
        assert_eq!((groups.len(), group_count), (limits::SAMPLE_ENTRIES_MAX + 1, (idle.len() + late.len() + 1) as u64));
    });
}

#[test]
fn a_sample_has_a_used_topic_at_once_and_the_size_of_an_idle_one_in_its_turn() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let engine = cluster.node(1);
        // This one takes the first two turns.
        create(&engine, "a", limits::IDLE_PARTITIONS_VISITED_MAX as u32 * 2, &[]).await;
        create(&engine, "t", 1, &[]).await;
        let before = engine.activity().await;
        fill(&engine, "t", 1, 0..3).await;
        let after = engine.activity().await;
        let changed: Vec<_> = after.topics.changes(&before.topics).filter_map(|(_, _, new)| new).collect();
        assert_eq!(changed.iter().map(|topic| (topic.name.as_str(), topic.records_in)).collect::<Vec<_>>(), [("t", 3)]);
        assert_eq!(after.log_bytes, engine.stats().log_bytes);

        for _ in 0..4 {
            engine.activity().await;
        }
        engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(3))]).await.expect("truncated");
        let mut sizes = Vec::new();
        for _ in 0..3 {
            sizes.push(engine.activity().await.log_bytes);
        }
        assert!(engine.stats().log_bytes < after.log_bytes);
        assert_eq!((sizes[0], sizes[2]), (after.log_bytes, engine.stats().log_bytes));

        engine.delete_topic(&me(), &name("t")).await.expect("deleted");
        assert_eq!(engine.activity().await.topics.len(), 1);
    });
}
