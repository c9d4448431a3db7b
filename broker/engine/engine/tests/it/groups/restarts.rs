//! Groups continue in any state after a stop, a kill or a power cut.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_engine::{Engine, GroupError, GroupFetch, MemberState};
use levada_harness::{Bench, create, me, name, until};
use levada_log::{CrashPlan, SimStorage};
use levada_model::MemberId;
use levada_soak::quick_or_full;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::{Member, SESSION_MS, committed, fill, filled, flat, group, joining, kill, open, pass, settle};

#[tokio::test]
async fn a_settled_group_continues_after_stops_and_kills() {
    let (bench, _) = Bench::sim();
    let mut engine = open(&bench);
    filled(&engine, "t", 4, 2).await;
    let mut members = vec![Member::join(&engine, "g", &["t"]).await, Member::join(&engine, "g", &["t"]).await];
    settle(&mut members).await;
    for round in 2..6 {
        fill(&engine, "t", 4, round..round + 1).await;
        let mut before = Vec::new();
        for member in &mut members {
            member.fetch().await;
            before.push(member.heartbeat().await.expect("a member"));
        }
        members[0].commit().await.expect("committed");
        if round % 2 == 0 {
            engine.close().await.expect("closed");
        }
        let kept = kill(engine, members);
        engine = open(&bench);
        members = kept.into_iter().map(|kept| kept.at(&engine)).collect();
        for (member, before) in members.iter().zip(before) {
            assert_eq!(member.heartbeat().await.expect("a member"), before);
        }
        assert_eq!(members[1].commit().await.expect("its cursor counts").committed.len(), 2);
    }
    for member in &members {
        assert_eq!(member.values().len(), 12, "each record once");
    }
    // The sessions have started again. A member that does not return is removed as usual.
    pass(&bench, &engine, SESSION_MS - 1).await;
    members[0].fetch().await;
    pass(&bench, &engine, 1).await;
    assert_matches!(members[1].heartbeat().await, Err(GroupError::UnknownMember(_)));
    until("the other has all", async || members[0].holds().await.len() == 4).await;
}

#[tokio::test]
async fn sessions_expire_in_groups_without_requests() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 1).await;
    Member::join(&engine, "g", &["t"]).await.settled().await;
    drop(engine);
    let engine = open(&bench);
    // The group is loaded without a request, and the removal of the member is stored.
    until("its session is over", async || {
        pass(&bench, &engine, SESSION_MS).await;
        engine.stats().appended_records > 0
    })
    .await;
    assert!(engine.describe_group(&me(), &group("g")).await.expect("a group").members.is_empty());
}

#[tokio::test]
async fn a_join_that_was_not_assigned_yet_is_assigned_after_a_kill() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    filled(&engine, "t", 1, 1).await;
    let member = Member::join(&engine, "g", &["t"]).await;
    let kept = kill(engine, vec![member]).remove(0);
    let engine = bench.open();
    let mut member = kept.at(&engine);
    assert_eq!(member.heartbeat().await.expect("a member").state, MemberState::Assigning);
    pass(&bench, &engine, 500).await;
    member.fetch_waiting().await;
    assert_eq!(member.values(), ["t/0/0"]);
}

#[tokio::test]
async fn a_revocation_continues_after_a_kill_at_any_stage() {
    for notified_before in [false, true] {
        let (bench, _) = Bench::sim();
        let engine = open(&bench);
        filled(&engine, "t", 2, 3).await;
        let mut old = Member::join(&engine, "g", &["t"]).await;
        old.fetch_waiting().await;
        let new = Member::join(&engine, "g", &["t"]).await;
        until("it has to give up one", async || {
            let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
            described.members.iter().any(|member| !member.revoked.is_empty())
        })
        .await;
        if notified_before {
            assert_eq!(old.fetch().await.membership.revoked.len(), 1);
        }
        let mut kept = kill(engine, vec![old, new]).into_iter();
        let engine = open(&bench);
        let mut next = || kept.next().expect("two").at(&engine);
        let mut old = next();
        let mut new = next();
        assert!(new.fetch().await.membership.assignment.is_empty(), "it is not given up yet");
        // The member is notified again, and can commit the records that it got before.
        let reported = old.fetch().await;
        assert_eq!(reported.membership.revoked.len(), 1);
        assert_eq!(old.commit().await.expect("it counts").committed.len(), 2);
        old.fetch().await;
        until("the new one has it", async || new.fetch().await.membership.assignment.len() == 1).await;
        assert!(new.got.is_empty(), "all of it was committed");
    }
}

#[tokio::test]
async fn a_lost_partition_stays_lost_after_a_kill() {
    let (bench, _) = Bench::sim();
    let engine = open(&bench);
    filled(&engine, "t", 1, 3).await;
    let mut old = Member::join(&engine, "g", &["t"]).await;
    old.fetch_waiting().await;
    pass(&bench, &engine, SESSION_MS).await;
    let mut new = Member::join(&engine, "g", &["t"]).await;
    new.fetch_waiting().await;
    new.commit().await.expect("committed");
    let mut kept = kill(engine, vec![old, new]).into_iter();
    let engine = open(&bench);
    let old = kept.next().expect("two").at(&engine);
    assert_matches!(old.commit().await, Err(GroupError::UnknownMember(_)));
    assert_eq!(committed(&engine, "g").await, [("t".to_owned(), 0, 3)]);
}

const PARTITIONS: u32 = 4;
const CONSUMERS: usize = 4;
const CUTS: u64 = 10;

/// The changes that were acknowledged to clients.
#[derive(Clone, Default)]
struct Acknowledgements {
    count: usize,
    /// The newest commit of each partition.
    commits: BTreeMap<u32, u64>,
    /// The newest reported assignment of each partition, and its member.
    owned_partitions: BTreeMap<u32, (u32, MemberId)>,
    /// Whether a member is in the group or has left it.
    members: BTreeMap<MemberId, bool>,
}

impl Acknowledgements {
    fn reported(&mut self, member: &Member) {
        for at in member.cursor.iter().flat_map(|cursor| &cursor.positions) {
            let holding = (at.epoch.0, member.id.clone());
            let newest = self.owned_partitions.entry(at.partition.0).or_insert_with(|| holding.clone());
            if newest.0 < holding.0 {
                *newest = holding;
            } else {
                assert!(*newest == holding || newest.0 > holding.0, "two have the same holding");
            }
        }
    }
}

/// A consumer that reads and commits. Sometimes it leaves and joins again.
async fn consume(engine: Engine, number: usize, acknowledged: Arc<Mutex<Acknowledgements>>, stop: Arc<AtomicBool>) {
    while !stop.load(Ordering::Relaxed) {
        let mut member = Member::join(&engine, "g", &["t"]).await;
        acknowledged.lock().members.insert(member.id.clone(), true);
        for _ in 0..20 + number * 7 {
            let fetch = GroupFetch { max_records: 3, ..member.fetching(Duration::from_millis(1)) };
            member.try_fetch(fetch).await.expect("a fetch");
            acknowledged.lock().reported(&member);
            let done = match member.commit().await {
                Ok(done) => done.committed,
                Err(GroupError::IllegalGeneration(_)) => Vec::new(),
                Err(error) => panic!("{error}"),
            };
            let mut acknowledged = acknowledged.lock();
            acknowledged.count += 1;
            for (_, partition, offset) in done {
                let newest = acknowledged.commits.entry(partition.0).or_default();
                *newest = offset.0.max(*newest);
            }
            if stop.load(Ordering::Relaxed) {
                return;
            }
        }
        // Between the request and its response, the membership is unknown.
        acknowledged.lock().members.remove(&member.id);
        engine.leave_group(&me(), &group("g"), &member.id).await.expect("it leaves");
        acknowledged.lock().members.insert(member.id.clone(), false);
    }
}

/// The acknowledged changes that are missing on the disk after a power cut.
async fn broken(bench: &Bench, acknowledged: &Acknowledgements, disk: SimStorage) -> Option<String> {
    let engine = open(&bench.with(disk));
    let offsets: BTreeMap<_, _> = match engine.group_offsets(&me(), &group("g")).await {
        Ok(offsets) => offsets.into_iter().map(|offset| (offset.partition.0, offset.committed.0)).collect(),
        Err(error) => return Some(error.to_string()),
    };
    for (partition, least) in &acknowledged.commits {
        let found = offsets.get(partition).copied().unwrap_or_default();
        if found < *least {
            return Some(format!("partition {partition} fell back from {least} to {found}"));
        }
    }
    let mut holders: BTreeMap<u32, (u32, MemberId)> = BTreeMap::new();
    for (id, is_member) in &acknowledged.members {
        let mut member =
            Member { engine: engine.clone(), group: group("g"), id: id.clone(), cursor: None, got: Vec::new() };
        let fetched = member.try_fetch(GroupFetch { max_records: 1, ..member.fetching(Duration::ZERO) }).await;
        match (fetched, is_member) {
            (Ok(fetched), true) => {
                for at in fetched.cursor.positions {
                    if let Some((_, other)) = holders.insert(at.partition.0, (at.epoch.0, id.clone())) {
                        return Some(format!("partition {} has two owners, {id} and {other}", at.partition));
                    }
                }
                if let Some(record) = flat_first(&fetched.parts)
                    && record.1 < offsets.get(&record.0).copied().unwrap_or_default()
                {
                    return Some(format!("{record:?} comes again, though it was committed"));
                }
            }
            (Err(GroupError::UnknownMember(_)), false) => {}
            (other, _) => return Some(format!("{id} is a member: {is_member}; found {:?}", other.map(drop))),
        }
    }
    for (partition, (epoch, of)) in &acknowledged.owned_partitions {
        if let Some((now, holder)) = holders.get(partition)
            && (now < epoch || (now == epoch && holder != of))
        {
            return Some(format!("partition {partition} fell back from holding {epoch} to {now}"));
        }
    }
    None
}

fn flat_first(parts: &[levada_engine::GroupPart]) -> Option<(u32, u64)> {
    let part = parts.first()?;
    Some((part.fetched.partition.0, part.fetched.records().next()?.ok()?.offset.0))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_acknowledged_commit_join_and_assignment_survives_a_power_cut() {
    let seeds = std::env::var("LEVADA_POWER_CUT_SEEDS")
        .ok()
        .and_then(|seeds| seeds.parse().ok())
        .unwrap_or(quick_or_full(1, 3));
    for seed in 0..seeds {
        let (bench, disk) = Bench::sim();
        let engine = open(&bench);
        filled(&engine, "t", PARTITIONS, 500).await;
        let acknowledged: Arc<Mutex<Acknowledgements>> = Arc::default();
        let stop = Arc::new(AtomicBool::new(false));
        let mut consumers = JoinSet::new();
        for number in 0..CONSUMERS {
            consumers.spawn(consume(engine.clone(), number, acknowledged.clone(), stop.clone()));
        }
        let mut crashed_disks = Vec::new();
        for cut in 0..CUTS {
            let goal = (cut as usize + 1) * 40;
            until("enough is answered", async || acknowledged.lock().count >= goal).await;
            let before = acknowledged.lock().clone();
            let plan = if cut == 0 { CrashPlan::all_lost() } else { CrashPlan::seeded(seed * CUTS + cut, 512) };
            crashed_disks.push((before, disk.crash(&plan)));
        }
        stop.store(true, Ordering::Relaxed);
        consumers.join_all().await;
        for (cut, (mut acknowledged, disk)) in crashed_disks.into_iter().enumerate() {
            // The copy of the disk may include requests that were still running, such as those of leaving members.
            let engine = open(&bench.with(disk.clone()));
            let described = engine.describe_group(&me(), &group("g")).await.expect("a group");
            acknowledged.members.retain(|id, is_member| {
                !*is_member || described.members.iter().any(|member| member.member_id == id.as_str()) || {
                    panic!("seed {seed}, cut {cut}: {id} is gone")
                }
            });
            drop(engine);
            assert_eq!(broken(&bench, &acknowledged, disk).await, None, "seed {seed}, cut {cut}");
        }
    }
}

#[tokio::test]
async fn many_members_are_restored_in_one_load() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 100, &[]).await;
    let mut ids = Vec::new();
    for _ in 0..100 {
        ids.push(engine.join_group(&me(), &group("g"), joining(&["t"])).await.expect("it joins").member_id);
    }
    pass(&bench, &engine, 500).await;
    let last = ids.last().expect("many").clone();
    let holds = async |engine: &Engine| engine.heartbeat(&me(), &group("g"), &last).await.expect("a member").assignment;
    until("all are assigned", async || holds(&engine).await.len() == 1).await;
    let before = holds(&engine).await;
    drop(engine);
    let engine = bench.open();
    assert_eq!(holds(&engine).await, before);
    let fetch = GroupFetch { cursor: None, max_records: 1, max_bytes: 1, wait: Duration::ZERO };
    let fetched = engine.fetch_group(&me(), &group("g"), &last, fetch).await.expect("a fetch");
    assert!(flat(&fetched).is_empty());
    assert_eq!(fetched.membership.assignment[0].0, name("t"));
}
