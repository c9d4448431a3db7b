//! Groups as an operator sees them.

use std::assert_matches;

use levada_api::MemberState;
use levada_engine::{GroupError, GroupState, GroupStats, OffsetCommit, RejectRecords, StartPosition};
use levada_harness::{Bench, START, create, me, name, p, until};
use levada_model::Offset;

use super::{Member, committed, fill, filled, group, joining, open};

fn reset(offset: u64) -> Vec<OffsetCommit> {
    vec![OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Offset(Offset(offset)) }]
}

#[tokio::test]
async fn a_group_is_described_with_its_members_and_lags() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 2, 2).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    member.commit().await.expect("committed");
    bench.clock.advance(1_000);
    fill(&engine, "t", 1, 2..4).await;
    bench.clock.advance(250);
    fill(&engine, "t", 1, 4..5).await;
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!((described.state, described.generation), (GroupState::Stable, super::FIRST_GENERATION));
    assert_eq!(described.assignor.as_deref(), Some("cooperative-sticky"));
    assert!(described.fallback.is_none());
    let [of] = &described.members[..] else { panic!("one member") };
    assert_eq!(
        (of.member_id.as_str(), of.client.as_str(), of.state),
        (member.id.as_str(), "test", MemberState::Stable)
    );
    assert_eq!(of.topics, ["t"]);
    let assignment: Vec<_> = of.assignment.iter().map(|owned| (owned.topic.as_str(), owned.partition)).collect();
    assert_eq!(assignment, [("t", 0), ("t", 1)]);
    let lag = |place: usize| {
        let offset = &described.offsets[place];
        (offset.committed, offset.high_watermark, offset.lag, offset.lag_ms)
    };
    assert_eq!(lag(0), (2, 5, 3, Some(250)), "since the next record to read");
    assert_eq!(lag(1), (2, 2, 0, Some(0)));
    assert_eq!(described.offsets[0].committed_at, START.0);
    // A clock that went back makes no negative lag.
    bench.clock.set(START);
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!(described.offsets[0].lag_ms, Some(0));
    // The commit is below the log start: the lag counts only existing records.
    bench.clock.set(levada_model::Timestamp(START.0 + 2_000));
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(4))]).await.expect("truncated");
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!(described.offsets[0].lag_ms, Some(750));
}

#[tokio::test]
async fn all_groups_are_listed_by_name_also_after_a_restart() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 1).await;
    for of in ["b", "a", "d", "c"] {
        engine.join_group(&me(), &group(of), joining(&["t"])).await.expect("it joins");
    }
    engine.commit_group_offsets(&me(), &group("e"), reset(1), false).await.expect("committed");
    let expected = [("a", 1), ("b", 1), ("c", 1), ("d", 1), ("e", 0)].map(|(of, members)| (of.to_owned(), members));
    assert_eq!(member_counts(&engine).await, expected);
    drop(engine);
    assert_eq!(member_counts(&open(&bench)).await, expected);
}

async fn member_counts(engine: &levada_engine::Engine) -> Vec<(String, usize)> {
    let groups = engine.list_groups(&me(), None, 100).await.expect("a list");
    groups.iter().map(|of| (of.group.to_string(), of.members)).collect::<Vec<_>>()
}

#[tokio::test]
async fn offsets_are_not_set_and_groups_not_deleted_while_members_are_active() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    member.commit().await.expect("committed");
    for dry_run in [false, true] {
        let refused = engine.commit_group_offsets(&me(), &group("g"), reset(0), dry_run).await;
        assert_matches!(refused, Err(GroupError::Active(1)), "dry run: {dry_run}");
    }
    assert_matches!(engine.delete_group(&me(), &group("g")).await, Err(GroupError::Active(1)));
    engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
    engine.commit_group_offsets(&me(), &group("g"), reset(1), false).await.expect("the group is empty");
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 1)]);
    engine.delete_group(&me(), &group("g")).await.expect("deleted");
    for _ in 0..2 {
        assert_matches!(engine.delete_group(&me(), &group("g")).await, Err(GroupError::NotFound(_)));
        assert_matches!(engine.describe_group(&me(), &group("g")).await, Err(GroupError::NotFound(_)));
        assert_matches!(engine.group_offsets(&me(), &group("g")).await, Err(GroupError::NotFound(_)));
        assert!(engine.list_groups(&me(), None, 100).await.expect("a list").is_empty());
    }
}

#[tokio::test]
async fn a_new_broker_has_no_groups() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[]).await;
    assert!(engine.list_groups(&me(), None, 100).await.expect("a list").is_empty());
    assert_matches!(engine.describe_group(&me(), &group("g")).await, Err(GroupError::NotFound(_)));
    assert_matches!(engine.delete_group(&me(), &group("g")).await, Err(GroupError::NotFound(_)));
    assert!(engine.describe_topic(&me(), &name("__consumer_offsets")).is_err(), "looking creates nothing");
    engine.close().await.expect("closed");
    assert_matches!(engine.list_groups(&me(), None, 100).await, Err(GroupError::Closing));
    assert_matches!(engine.join_group(&me(), &group("g"), joining(&["t"])).await, Err(GroupError::Closing));
}

#[tokio::test]
async fn groups_their_rebalances_and_dead_letters_are_counted_without_a_wait() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    assert_eq!(engine.stats().groups, GroupStats::default());
    filled(&engine, "t", 2, 2).await;
    engine.commit_group_offsets(&me(), &group("e"), reset(1), false).await.expect("committed");
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    let stats = engine.stats();
    assert_eq!(stats.groups, GroupStats { empty: 1, stable: 1, members: 1, ..GroupStats::default() });
    assert_eq!((stats.group_rebalances, stats.dead_letters), (1, 0));
    for _ in 0..2 {
        let records = vec![(name("t"), p(0), Offset(0)), (name("t"), p(1), Offset(1))];
        let reject = RejectRecords { records, reason: "bad".to_owned(), attempts: None };
        engine.reject(&me(), &group("g"), &member.id, reject).await.expect("rejected");
    }
    assert_eq!(engine.stats().dead_letters, 2, "the same again is none more");
    let other = Member::join(&engine, "g", &["t"]).await;
    until("a partition is revoked", async || !member.heartbeat().await.expect("it is a member").revoked.is_empty())
        .await;
    let stats = engine.stats();
    assert_eq!(stats.groups, GroupStats { empty: 1, reconciling: 1, members: 2, ..GroupStats::default() });
    assert_eq!(stats.group_rebalances, 2);
    drop(other);
    super::kill(engine, vec![member]);
    // Also while coordinators are loaded, and before.
    let engine = open(&bench);
    let seen = engine.stats().groups;
    assert!(seen.members <= 2 && seen.empty <= 1, "{seen:?}");
    assert_eq!(engine.list_groups(&me(), None, 100).await.expect("listed").len(), 2);
    assert_eq!(engine.stats().groups.members, 2);
}
