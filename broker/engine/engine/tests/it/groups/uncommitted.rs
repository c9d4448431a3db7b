//! The lag and the forecast of a group in partitions in which it has no committed offset.

use levada_api::ForecastState;
use levada_engine::{AlterTopic, Engine, Forecast, GroupStart, JoinGroup, OffsetCommit, StartPosition};
use levada_harness::{Bench, START, me, name, p};
use levada_model::Timestamp;

use super::{Member, fill, filled, group, joining, open, pass};

/// After this time, a group without a commit counts as stopped.
const IDLE_MS: i64 = 20_000;

/// The partition, the start and the lag of each partition of `t` in which the group `g` has not committed, and the
/// group's forecast. The metrics and the samples must agree with the description.
async fn uncommitted(engine: &Engine) -> (Vec<(u32, Option<u64>, u64)>, Forecast) {
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    let uncommitted: u64 = described.uncommitted.iter().map(|lag| lag.lag).sum();
    let total = uncommitted + described.offsets.iter().map(|lag| lag.lag).sum::<u64>();
    let (_, lag) = engine.group_lags().await.pop().expect("the group has metrics");
    assert_eq!((lag.total(), lag.uncommitted, &lag.forecast), (total, uncommitted, &described.forecast));
    assert!(engine.group_activity(Some(&name("t"))).await[&group("g")].lag() >= total);
    let lags = described.uncommitted.iter().map(|lag| (lag.partition, lag.start, lag.lag));
    (lags.collect(), described.forecast)
}

#[tokio::test]
async fn a_group_that_never_commits_falls_behind_also_after_its_member_has_left() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 100).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    member.fetch().await;
    let (lags, forecast) = uncommitted(&engine).await;
    assert_eq!((lags, forecast.state), (vec![(0, Some(0), 100)], ForecastState::Measuring));

    pass(&bench, &engine, IDLE_MS).await;
    let (lags, forecast) = uncommitted(&engine).await;
    assert_eq!((forecast.state, forecast.catch_up_ms), (ForecastState::Known, None));
    assert!(forecast.loss.is_some(), "retention will overtake it");
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!(described.uncommitted[0].lag_ms, Some(IDLE_MS.cast_unsigned()));

    engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
    assert_eq!(uncommitted(&engine).await, (lags, forecast));
}

#[tokio::test]
async fn the_lag_counts_from_a_start_time() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 7).await;
    bench.clock.advance(1_000);
    fill(&engine, "t", 1, 7..10).await;
    let start = GroupStart::Time(Timestamp(START.0 + 500));
    Member::join_as(&engine, "g", JoinGroup { start, ..joining(&["t"]) }).await;
    assert_eq!(uncommitted(&engine).await.0, [(0, Some(7), 3)]);
}

#[tokio::test]
async fn a_partition_that_is_added_later_has_a_lag_until_its_first_commit() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 5).await;
    let mut member = Member::join_as(&engine, "g", JoinGroup { start: GroupStart::Latest, ..joining(&["t"]) }).await;
    member.settled().await;
    assert_eq!(uncommitted(&engine).await, (Vec::new(), Forecast::KEEPS_UP));

    let change = AlterTopic { partitions: Some(2), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    fill(&engine, "t", 2, 5..7).await;
    assert_eq!(uncommitted(&engine).await.0, [(1, Some(0), 2)]);

    while member.got.len() < 4 {
        member.fetch_waiting().await;
    }
    member.commit().await.expect("committed");
    assert_eq!(uncommitted(&engine).await, (Vec::new(), Forecast::KEEPS_UP));
}

#[tokio::test]
async fn a_client_without_membership_has_a_lag_only_where_it_commits() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 2, 5).await;
    let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Latest };
    engine.commit_group_offsets(&me(), &group("g"), vec![commit], false).await.expect("committed");
    assert_eq!(uncommitted(&engine).await, (Vec::new(), Forecast::KEEPS_UP));
}
