//! Replays at every node of a cluster, while leaders change, records leave the disks, and images are behind.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{FetchError, OffsetQuery, StartPosition};
use levada_harness::{Calls, Effect, all, eventually, fetch, me, name, p, pass, simulate, values};
use levada_model::{LeaderEpoch, NodeId, Offset, Timestamp};
use tokio::time::timeout;

use super::{LATENCY, Member, SECOND, address, cool, create_on, find, records, set_latency, topic_reader, write};
use crate::support::{Site, on_site};

#[test]
fn a_replay_at_any_node_continues_over_local_removals_and_a_failover() {
    on_site(4, async |site| {
        create_on(&site, &[&[4, 2, 3]]).await;
        write(&site.node(1), 0, 0..30).await;
        set_latency(&site, LATENCY);
        // Node 1 has no replica. One of the others will lead.
        let mut readers = Vec::new();
        for node in 1..=3 {
            readers.push((topic_reader(&site.node(node)).await, Vec::new()));
        }
        let mut member = Member::join(&site.node(1)).await;
        let mut member_got = Vec::new();
        for step in 0..20 {
            match step {
                2 => cool(&site, 0..1, 30).await,
                5 => site.kill(4),
                6 => site.in_sync().await,
                8 => write(&site.node(1), 0, 30..40).await,
                16 => cool(&site, 0..1, 40).await,
                _ => (),
            }
            for (reader, got) in &mut readers {
                for part in reader.next(3, 1 << 20, Duration::ZERO).await.unwrap_or_default() {
                    assert_eq!((part.log_start_offset, &part.gaps[..]), (Offset(0), &[][..]));
                    got.extend(values(&part));
                }
            }
            let parts = member.fetch(&site.node(step % 3 + 1), 3).await.map(|fetched| fetched.parts);
            member_got.extend(parts.unwrap_or_default().iter().flat_map(|part| values(&part.fetched)));
        }
        for got in readers.into_iter().map(|(_, got)| got).chain([member_got]) {
            assert_eq!(got, records(0..40));
        }
        for node in (1..=3).map(|node| site.node(node)) {
            assert_eq!(find(&node, OffsetQuery::Earliest).await, Some((0, Some(0))));
            assert_eq!(find(&node, OffsetQuery::Time(Timestamp(0))).await, Some((0, Some(0))));
        }
    });
}

#[test]
fn a_node_whose_image_lacks_the_objects_waits_and_says_nothing_of_a_range() {
    on_site(3, async |site| {
        let controller = site.controller().await;
        let late = site.other_than(&[controller]);
        create_on(&site, &[&[controller]]).await;
        write(&site.node(late), 0, 0..8).await;
        site.in_sync().await;
        let rule = site.block(Calls::all().to(late).named("quorum-raft"), Effect::Lose);
        cool(&site, 0..1, 8).await;
        let node = site.node(late);
        for from in [StartPosition::Offset(Offset(0)), StartPosition::Time(Timestamp(0))] {
            let result = fetch(&node, "t", 0, from).await;
            assert_matches!(result, Err(FetchError::Store(_)));
        }
        let lifting = async {
            pass(SECOND).await;
            site.lift(rule);
        };
        let (read, ()) = tokio::join!(timeout(10 * SECOND, all(&node, "t", 0, 0)), lifting);
        assert_eq!(read.expect("it ends"), records(0..8));
    });
}

#[test]
fn a_follower_that_begins_again_before_it_knows_the_first_upload_reports_no_higher_log_start() {
    simulate(1, async {
        // It leaves the in-sync replicas long before it counts as dead.
        let site = Site::start_with(3, |_, options| {
            (options.cluster.timing.replica_lag_ms, options.cluster.timing.session_ms) = (2_000, 60_000);
        });
        let site = site.await;
        let controller = site.controller().await;
        let late = site.other_than(&[controller]);
        let leader = site.node(controller);
        create_on(&site, &[&[controller, late]]).await;
        write(&leader, 0, 0..1).await;
        site.in_sync().await;
        let metadata = site.block(Calls::all().to(late).named("quorum-raft"), Effect::Lose);
        let records_rule = site.block(Calls::all().from(late).named("fetch"), Effect::Lose);
        write(&leader, 0, 1..8).await;
        let local_start = |node| site.node(node).local_replicas()[0].1.local_start();
        eventually("the records have left the disk", async || {
            leader.run_maintenance().await;
            local_start(controller) == Offset(8)
        })
        .await;
        site.lift(records_rule);
        eventually("the copy has begun again", async || local_start(late) == Offset(8)).await;
        let result = fetch(&site.node(late), "t", 0, StartPosition::Offset(Offset(0))).await;
        assert_matches!(result, Err(FetchError::Store(_)));
        site.lift(metadata);
        assert_eq!(all(&site.node(late), "t", 0, 0).await, records(0..8));
    });
}

#[test]
fn a_replica_that_never_had_the_records_finds_their_epochs_in_the_store() {
    on_site(3, async |site| {
        create_on(&site, &[&[1]]).await;
        let node = site.node(1);
        let mut ends = Vec::new();
        for (at, next_leader) in [(0..7, 2), (7..13, 3)] {
            write(&node, 0, at.clone()).await;
            cool(&site, 0..1, at.end).await;
            ends.push((site.replicas(1, "t", 0).row.leader_epoch, Offset(at.end)));
            node.reassign_partition(&me(), &name("t"), p(0), Some(&[NodeId(next_leader)])).await.expect("it moves");
            eventually("it has moved", async || site.replicas(1, "t", 0).row.replicas == [NodeId(next_leader)]).await;
            site.in_sync().await;
        }
        write(&node, 0, 13..15).await;
        for node in [node, site.node(3)] {
            for (epoch, end) in ends.clone() {
                assert_eq!(
                    node.end_of_epoch(&me(), &address("t", 0), epoch).await.expect("a lookup"),
                    Some((epoch, end))
                );
            }
            assert_eq!(find(&node, OffsetQuery::Earliest).await, Some((0, Some(0))));
            assert_eq!(find(&node, OffsetQuery::LatestStored).await, Some((12, Some(ends[1].0.0))));
            assert!(ends[1].0 > LeaderEpoch(0));
            assert_eq!(all(&node, "t", 0, 0).await, records(0..15));
        }
    });
}
