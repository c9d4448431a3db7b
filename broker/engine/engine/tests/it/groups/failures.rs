//! Failing disks, full queues and dropped requests: clients never see state that is not stored.

use std::assert_matches;
use std::pin::pin;
use std::time::Duration;

use levada_engine::{Engine, FenceError, GroupDescription, GroupError, GroupState, OffsetCommit, StartPosition};
use levada_harness::{Bench, Gate, LONG, Wait, create, me, name, p, poll_times, until};
use levada_log::{CrashPlan, SimStorage};
use levada_model::{Offset, limits};
use levada_soak::quick_or_full;
use tokio::task::JoinSet;

use super::{Member, committed, filled, group, joining, open};

#[tokio::test]
async fn a_failed_sync_fails_running_requests_and_hides_their_changes() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 2).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    member.commit_offset("t", 0, 1).await.expect("committed");
    disk.fail_sync(true);
    let refused = member.commit().await;
    assert_matches!(refused, Err(GroupError::Fenced(FenceError { possible: true, .. })));
    for refused in [
        member.heartbeat().await.map(drop),
        member.commit().await.map(drop),
        engine.join_group(&me(), &group("g"), joining(&["t"])).await.map(drop),
        engine.leave_group(&me(), &group("g"), &member.id).await,
    ] {
        assert_matches!(refused, Err(GroupError::Fenced(FenceError { possible: false, .. })));
    }
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 1)], "reads continue, at what was synced");
    assert_eq!(engine.describe_group(&me(), &group("g")).await.expect("a group").members.len(), 1);
    let kept = super::kill(engine, vec![member]).remove(0);
    let engine = open(&bench.with(disk.restart()));
    let member = kept.at(&engine);
    member.heartbeat().await.expect("a member");
    assert!([1, 2].contains(&committed(&engine, "g").await[0].2), "what was possible may have come back");
    member.commit().await.expect("committed");
}

#[tokio::test]
async fn a_response_waits_until_earlier_changes_are_durable() {
    let (bench, disk) = Bench::sim();
    let gate = Gate::before(disk);
    let engine = open(&bench.with(gate.clone()));
    filled(&engine, "t", 1, 2).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    member.settled().await;
    gate.shut();
    let committing = tokio::spawn(async move { (member.commit().await, member) });
    gate.until_waiting(1).await;
    let looking = tokio::spawn({
        let engine = engine.clone();
        async move { committed(&engine, "g").await }
    });
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert!(!looking.is_finished() && !committing.is_finished(), "a crash could take it back");
    gate.open();
    assert_eq!(looking.await.expect("it ends"), [("t".to_owned(), 0, 2)]);
    committing.await.expect("it ends").0.expect("committed");
}

#[tokio::test]
async fn a_full_queue_rejects_requests_and_changes_nothing() {
    let (bench, disk) = Bench::sim();
    let gate = Gate::before(disk);
    let engine = open(&bench.with(gate.clone()));
    filled(&engine, "t", 1, 2).await;
    engine.commit_group_offsets(&me(), &group("g"), commits_at(0), false).await.expect("committed");
    gate.shut();
    let mut commits = JoinSet::new();
    let read_before = engine.stats().read_bytes;
    // One group of appends may be in a write, and another one waits.
    for number in 0..2 * limits::PARTITION_QUEUE_APPENDS_MAX as u64 + 100 {
        let engine = engine.clone();
        let commit = commits_at(number % 3);
        commits.spawn(async move { engine.commit_group_offsets(&me(), &group("g"), commit, false).await });
    }
    for _ in 0..100 {
        let refused = commits.join_next().await.expect("many").expect("no panic");
        assert_matches!(refused, Err(GroupError::Overloaded));
    }
    gate.open();
    while let Some(done) = commits.join_next().await {
        assert_matches!(done.expect("no panic"), Ok(_) | Err(GroupError::Overloaded));
    }
    assert_eq!(engine.stats().read_bytes, read_before, "nothing had to be loaded again for it");
    let live = committed(&engine, "g").await;
    drop(engine);
    assert_eq!(committed(&open(&bench), "g").await, live);
}

fn commits_at(offset: u64) -> Vec<OffsetCommit> {
    vec![OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Offset(Offset(offset)) }]
}

#[tokio::test]
async fn without_file_descriptors_groups_are_rejected_and_loaded_again() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 2).await;
    let mut member = Member::join(&engine, "g", &["t"]).await;
    member.fetch_waiting().await;
    for _ in 0..2 {
        engine.run_maintenance().await;
    }
    disk.set_open_files_max(0);
    let mut commits = JoinSet::new();
    for _ in 0..10 {
        let engine = engine.clone();
        let id = member.id.clone();
        let cursor = member.cursor.clone().expect("it has fetched");
        let what = levada_engine::CommitWhat::Cursor(cursor);
        commits.spawn(async move { engine.commit_member(&me(), &group("g"), &id, what).await });
    }
    for refused in commits.join_all().await {
        let is_fitting = matches!(
            refused,
            Err(GroupError::Overloaded | GroupError::Loading | GroupError::Storage(_) | GroupError::UnknownMember(_))
        );
        assert!(is_fitting && !matches!(refused, Err(GroupError::UnknownMember(_))), "{refused:?}");
    }
    disk.heal();
    assert_eq!(member.commit().await.expect("committed").committed.len(), 1);
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 2)]);
}

#[tokio::test]
async fn nothing_is_stored_after_a_failed_append() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 2).await;
    let of = group("g");
    let commit = |offset| {
        let offset = StartPosition::Offset(Offset(offset));
        let commits = vec![OffsetCommit { topic: name("t"), partition: p(0), offset }];
        let engine = &engine;
        let of = &of;
        async move { engine.commit_group_offsets(&me(), of, commits, false).await }
    };
    commit(0).await.expect("committed");
    for _ in 0..2 {
        engine.run_maintenance().await;
    }
    // The owner rejects the first append. The coordinator submits the second before it gets that error.
    disk.set_open_files_max(0);
    let mut first = pin!(commit(1));
    let mut second = pin!(commit(2));
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    assert!(first.as_mut().poll(&mut context).is_pending());
    Wait::busy().block_until("the owner has taken the append", || engine.stats().waiting_appends == 0);
    // The maintenance waits for the owner. An await would let the coordinator's task run.
    let mut maintenance = pin!(tokio::task::unconstrained(engine.run_maintenance()));
    Wait::busy().block_until("the maintenance has ended", || maintenance.as_mut().poll(&mut context).is_ready());
    disk.heal();
    assert!(second.as_mut().poll(&mut context).is_pending());
    let first = first.await;
    let second = second.await;
    assert_matches!(first, Err(GroupError::Overloaded));
    assert_matches!(second, Err(GroupError::Overloaded), "as the first fault says: {second:?}");
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 0)]);
    commit(1).await.expect("it is loaded again");
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 1)]);
}

#[tokio::test]
async fn a_load_that_fails_is_retried_by_the_next_request() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 2).await;
    let member = Member::join(&engine, "g", &["t"]).await;
    member.settled().await;
    let kept = super::kill(engine, vec![member]).remove(0);
    let engine = open(&bench);
    disk.fail_reads(true);
    let member = kept.at(&engine);
    for _ in 0..3 {
        let refused = member.heartbeat().await;
        assert_matches!(refused, Err(GroupError::Storage(_)));
    }
    disk.fail_reads(false);
    member.heartbeat().await.expect("it is there");
}

#[tokio::test]
async fn a_waiting_fetch_ends_when_the_engine_closes() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", 1, &[]).await;
    let mut fetches = JoinSet::new();
    for of in ["g", "h", "i"] {
        let mut member = Member::join(&engine, of, &["t"]).await;
        member.settled().await;
        fetches.spawn(async move { member.try_fetch(member.fetching(Duration::from_secs(3_600))).await });
    }
    let mut idle = Member::join_as(&engine, "g", super::quiet(&["t"])).await;
    until("there is no partition for it", async || {
        idle.heartbeat().await.expect("a member").state == levada_engine::MemberState::Idle
    })
    .await;
    fetches.spawn(async move { idle.try_fetch(idle.fetching(Duration::from_secs(3_600))).await });
    let other = engine.join_group(&me(), &group("j"), joining(&["t"])).await.expect("it joins");
    tokio::task::yield_now().await;
    engine.close().await.expect("closed");
    while let Some(ended) = tokio::time::timeout(LONG, fetches.join_next()).await.expect("they end by themselves") {
        assert_matches!(ended.expect("it ends"), Err(GroupError::Closing));
    }
    assert_matches!(engine.heartbeat(&me(), &group("j"), &other.member_id).await, Err(GroupError::Closing));
}

/// Compares the group with that on a copy of the disk without unsynced data. The copy continues a pending rebalance, so
/// assignments are compared only for a stable group. Returns whether the group is stable.
async fn is_in_the_log(bench: &Bench, disk: &SimStorage, engine: &Engine) -> bool {
    let live = engine.describe_group(&me(), &group("g")).await.expect("a group");
    let copy = open(&bench.with(disk.crash(&CrashPlan::all_lost())));
    let stored = copy.describe_group(&me(), &group("g")).await.expect("a group");
    assert_eq!(live.offsets, stored.offsets);
    let ids = |of: &GroupDescription| of.members.iter().map(|member| member.member_id.clone()).collect::<Vec<_>>();
    assert_eq!(ids(&live), ids(&stored));
    let settled = matches!(live.state, GroupState::Stable | GroupState::Empty);
    if settled {
        assert_eq!((live.generation, &live.members), (stored.generation, &stored.members));
    }
    settled
}

#[tokio::test]
async fn a_request_dropped_at_any_await_leaves_log_and_memory_consistent() {
    let mut complete = [false; 5];
    for times in 1..12 {
        for (number, complete) in complete.iter_mut().enumerate() {
            // With more polls, only the timing of the threads differs.
            if quick_or_full(*complete, false) {
                continue;
            }
            let (bench, disk) = Bench::sim();
            let engine = open(&bench);
            filled(&engine, "t", 2, 2).await;
            let mut member = Member::join(&engine, "g", &["t"]).await;
            member.fetch_waiting().await;
            member.settled().await;
            let of = group("g");
            let commit = levada_engine::CommitWhat::Cursor(member.cursor.clone().expect("it has fetched"));
            let done = match number {
                0 => poll_times(engine.join_group(&me(), &of, joining(&["t"])), times).await.map(|done| done.is_ok()),
                1 => poll_times(engine.commit_member(&me(), &of, &member.id, commit), times)
                    .await
                    .map(|done| done.is_ok()),
                2 => poll_times(engine.leave_group(&me(), &of, &member.id), times).await.map(|done| done.is_ok()),
                3 => poll_times(member.heartbeat(), times).await.map(|done| done.is_ok()),
                _ => {
                    let fetch = member.fetching(Duration::ZERO);
                    poll_times(engine.fetch_group(&me(), &of, &member.id, fetch), times).await.map(|done| done.is_ok())
                }
            };
            *complete |= done == Some(true);
            assert_ne!(done, Some(false), "request {number} after {times} polls");
            // Accepted work continues. A new member gets partitions when the first member gives some up.
            is_in_the_log(&bench, &disk, &engine).await;
            until("the group is settled", async || {
                drop(member.try_fetch(member.fetching(Duration::ZERO)).await);
                is_in_the_log(&bench, &disk, &engine).await
            })
            .await;
            drop(engine);
        }
    }
    assert!(complete.iter().all(|complete| *complete), "each came to its end at last: {complete:?}");
}
