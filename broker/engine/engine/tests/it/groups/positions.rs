//! Positions that have become invalid: they are reset, and the reset is reported.

use levada_api::{OffsetReset, ResetCause};
use levada_engine::{GroupFetch, JoinGroup};
use levada_harness::{Bench, LONG, create, me, name, p, produce, record};
use levada_log::{CrashPlan, Damage};
use levada_model::Offset;
use serde_json::json;

use super::{Member, committed, fill, filled, group, joining, open, pass};

const HOUR_MS: i64 = 60 * 60 * 1_000;
const WEEK_MS: i64 = 7 * 24 * HOUR_MS;

fn reset(to: u64, cause: ResetCause) -> OffsetReset {
    OffsetReset { topic: "t".to_owned(), partition: 0, offset: to, cause }
}

#[tokio::test]
async fn a_position_below_the_log_start_moves_there_and_reports_the_gap() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 6).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    member.try_fetch(GroupFetch { max_records: 2, ..member.fetching(LONG) }).await.expect("a fetch");
    member.commit().await.expect("committed");
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(4))]).await.expect("truncated");
    for cursor in [member.cursor.clone(), None] {
        member.cursor = cursor;
        member.got.clear();
        let fetched = member.fetch().await;
        assert_eq!(fetched.resets, [reset(4, ResetCause::BelowStart)]);
        assert_eq!(fetched.parts[0].fetched.gaps, [Damage { from: Offset(2), to: Offset(4) }]);
        assert_eq!(member.values(), ["t/0/4", "t/0/5"]);
    }
    let again = member.fetch().await;
    assert!(again.resets.is_empty() && again.parts.is_empty(), "it is reported once");
    // All records are deleted, and the position still moves.
    fill(&engine, "t", 1, 6..8).await;
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(8))]).await.expect("truncated");
    let fetched = member.fetch_waiting().await;
    assert_eq!(fetched.resets, [reset(8, ResetCause::BelowStart)]);
    assert_eq!(fetched.cursor.positions[0].next, Offset(8));
}

#[tokio::test]
async fn a_log_start_that_passes_a_waiting_member_ends_its_wait() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 2).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    let waiting = tokio::spawn(async move { member.fetch_waiting().await });
    tokio::task::yield_now().await;
    fill(&engine, "t", 1, 2..3).await;
    let fetched = waiting.await.expect("it ends");
    assert_eq!(fetched.cursor.positions[0].next, Offset(3));
}

#[tokio::test]
async fn a_committed_offset_beyond_the_end_is_reset_and_reported() {
    for keeps_cursor in [true, false] {
        lose_committed_records(keeps_cursor).await;
    }
}

async fn lose_committed_records(keeps_cursor: bool) {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[("durability", json!("page-cache"))]).await;
    fill(&engine, "t", 1, 0..5).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    member.commit().await.expect("committed");
    // The group's offsets are on the disk, the page-cache topic's records are not.
    let disk = disk.crash(&CrashPlan::all_lost());
    let engine = open(&bench.with(disk));
    let mut member = super::kill(member.engine.clone(), vec![member]).remove(0).at(&engine);
    member.cursor.take_if(|_| !keeps_cursor);
    let fetched = member.fetch().await;
    assert_eq!(fetched.resets, [reset(0, ResetCause::BeyondEnd)], "a cursor or none, it is the same");
    assert_eq!(fetched.cursor.positions[0].next, Offset(0));
    member.cursor = None;
    assert_eq!(member.fetch().await.resets, [], "the corrected offset is stored");
    let member = &member;
    assert_eq!(member.commit_offset("t", 0, 0).await.expect("committed").committed, [(name("t"), p(0), Offset(0))]);
}

#[tokio::test]
async fn offsets_of_a_long_empty_group_expire_and_the_next_member_is_notified() {
    let (bench, _) = Bench::sim();
    let mut engine = open(&bench);
    create(&engine, "t", 1, &[("retention.ms", json!(-1))]).await;
    fill(&engine, "t", 1, 0..3).await;
    let join = JoinGroup { session_timeout_ms: HOUR_MS.cast_unsigned() / 2, ..joining(&["t"]) };
    let join = JoinGroup { max_poll_interval_ms: join.session_timeout_ms, ..join };
    let mut member = Member::join_as(&engine, "g", join).await;
    member.fetch_waiting().await;
    member.commit().await.expect("committed");
    // Offsets expire only in a group without members, however long the topic gets no records.
    for _ in 0..2 * WEEK_MS / (HOUR_MS / 3) {
        pass(&bench, &engine, HOUR_MS / 3).await;
        assert!(member.fetch().await.resets.is_empty());
    }
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 3)]);
    engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
    // The offset stays as long as records after it.
    fill(&engine, "t", 1, 3..4).await;
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(4))]).await.expect("truncated");
    pass(&bench, &engine, WEEK_MS / 2).await;
    // The retention time continues after a restart.
    drop(super::kill(member.engine.clone(), vec![member]));
    engine.close().await.expect("closed");
    engine = open(&bench);
    pass(&bench, &engine, WEEK_MS / 2 - 1_000).await;
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 3)]);
    pass(&bench, &engine, 1_000).await;
    assert!(engine.group_offsets(&me(), &group("g")).await.map_or(true, |offsets| offsets.is_empty()));
    fill(&engine, "t", 1, 4..7).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    let fetched = member.fetch().await;
    assert_eq!(fetched.resets, [reset(4, ResetCause::Expired)]);
    assert_eq!(member.values().len(), 3);
    member.commit().await.expect("committed");
    member.cursor = None;
    assert!(member.fetch().await.resets.is_empty(), "from now on it stands at its commit");
}

#[tokio::test]
async fn a_clock_that_jumps_ends_no_session_and_expires_nothing() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 1).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    member.commit().await.expect("committed");
    let start = levada_harness::START.0;
    for wall in [start + 100 * WEEK_MS, start - 100 * WEEK_MS, start] {
        bench.clock.set(levada_model::Timestamp(wall));
        engine.run_maintenance().await;
        member.heartbeat().await.expect("it lives");
        assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 1)]);
    }
}

#[tokio::test]
async fn a_committed_offset_in_a_compacted_range_continues_at_the_next_record() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[("cleanup.policy", json!("compact"))]).await;
    for key in ["a", "b", "c", "d", "a", "b", "c", "a", "b", "c"] {
        produce(&engine, "t", vec![record(key, key)]).await;
    }
    let compacted = engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("compacted");
    assert!(compacted.is_done);
    produce(&engine, "t", vec![record("e", "e")]).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    member.commit_offset("t", 0, 4).await.expect("an offset in a hole is fine");
    let mut offsets = Vec::new();
    for _ in 0..4 {
        let fetch = GroupFetch { max_records: 1, max_bytes: 1, ..member.fetching(LONG) };
        let fetched = member.try_fetch(fetch).await.expect("a fetch");
        assert!(fetched.resets.is_empty());
        offsets.extend(super::flat(&fetched).into_iter().map(|(_, _, offset, _)| offset));
    }
    assert_eq!(offsets, [7, 8, 9, 10]);
    member.commit().await.expect("committed");
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!(described.offsets[0].lag, 0);
}

#[tokio::test]
async fn a_position_passes_a_compacted_range_without_a_record_after_it() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[("cleanup.policy", json!("compact")), ("delete.retention.ms", json!(0))]).await;
    for _ in 0..3 {
        produce(&engine, "t", vec![record("k", "v")]).await;
    }
    let mut tombstone = record("k", "");
    tombstone.record.value = None;
    produce(&engine, "t", vec![tombstone]).await;
    for _ in 0..2 {
        bench.clock.advance(1_000);
        engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("compacted");
    }
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    let fetched = member.fetch().await;
    assert!(fetched.parts.is_empty());
    assert_eq!(fetched.cursor.positions[0].next, Offset(4), "nothing is left, and it says where to continue");
    member.commit().await.expect("committed");
    let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!((described.offsets[0].lag, described.offsets[0].lag_ms), (0, Some(0)));
}

#[tokio::test]
async fn removed_records_do_not_count_as_lag() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 5).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    member.commit_offset("t", 0, 0).await.expect("committed");
    let lag = async || {
        let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
        let reported = engine.group_offsets(&me(), &group("g")).await.expect("offsets");
        let lag = &described.offsets[0];
        let offset = &reported[0];
        assert_eq!((lag.topic.as_str(), lag.partition), (offset.topic.as_str(), offset.partition.0));
        assert_eq!((lag.committed, lag.committed_at), (offset.committed.0, offset.committed_at.0));
        assert_eq!((lag.high_watermark, lag.lag), (offset.high_watermark.0, offset.lag));
        (reported[0].committed.0, reported[0].lag, described.offsets[0].lag_ms)
    };
    assert_eq!(lag().await, (0, 5, Some(0)));
    for (before, left) in [(3, 2), (5, 0)] {
        engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(before))]).await.expect("truncated");
        assert_eq!(lag().await, (0, left, Some(0)));
    }
    member.fetch().await;
    let mut cursor = member.cursor.clone().expect("it has fetched");
    cursor.positions[0].next = Offset(0);
    assert_eq!(engine.group_lag(&cursor), 0);
}
