//! Power cuts during rebalances: no acknowledged commit is lost, no acknowledged member is forgotten, and the group
//! continues without lost or repeated records.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Method;
use levada_engine::EngineOptions;
use levada_harness::{pause_between_checks, until};
use levada_log::{CrashPlan, SimStorage};
use levada_model::SystemClock;
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::task::JoinSet;

use super::member::{Member, ReadCounts, store, work};
use crate::contract::Contract;
use crate::harness::Harness;

const PARTITIONS: u64 = 6;
const WORKERS: usize = 3;
/// Commits between two cuts.
const PACE: usize = 12;
/// Records for the members. No more are stored, because those that are left are read again after each power cut.
const BACKLOG: u64 = 200;

async fn start_on(disk: &SimStorage) -> Harness {
    let disk = disk.clone();
    let change = |options: &mut levada_node::NodeOptions| options.engine.group_initial_rebalance_delay = Duration::ZERO;
    let mut harness = Harness::start_with(Arc::new(Contract::load()), change, move |options| {
        Ok(EngineOptions { storage: Arc::new(disk), data_dir: "data".into(), ..options })
    })
    .await;
    harness.node.opened().await.expect("it opens");
    harness
}

/// A member's knowledge about itself.
#[derive(Clone)]
struct SavedMember {
    id: String,
    cursor: String,
}

/// What members have acknowledgements for.
#[derive(Clone, Default)]
struct Acknowledgements {
    commits: usize,
    /// Committed offsets by partition.
    committed: BTreeMap<u64, u64>,
    /// The members that have joined and not tried to leave, by worker.
    members: BTreeMap<usize, SavedMember>,
}

impl Acknowledgements {
    fn commit(&mut self, answer: &serde_json::Value) {
        self.commits += 1;
        for place in answer["committed"].as_array().expect("a list") {
            let number = |name: &str| place[name].as_u64().expect("a number");
            let stands = self.committed.entry(number("partition")).or_default();
            *stands = number("offset").max(*stands);
        }
    }
}

/// Joins, works for a while, leaves, and repeats this, so the group is always in a rebalance.
async fn worker(harness: &Harness, number: usize, answered: &Mutex<Acknowledgements>, stop: &AtomicBool) {
    let note = |member: &Member<'_>| {
        let known = SavedMember { id: member.id.clone(), cursor: member.cursor.clone() };
        answered.lock().expect("no panic").members.insert(number, known);
    };
    for life in 0.. {
        let mut member = Member::join(harness, "g", &["t"]).await;
        note(&member);
        for _ in 0..(3 + (number + life) % 4) {
            if stop.load(Ordering::Relaxed) {
                return;
            }
            let records = member.fetch("max_records=3&wait_ms=20").await;
            note(&member);
            if !records.is_empty() {
                let committed = member.commit().await;
                if committed.status == 200 {
                    answered.lock().expect("no panic").commit(&committed.json());
                } else {
                    assert_eq!(committed.code(), "illegal-generation");
                }
            }
        }
        // From here on it is unknown whether it is a member.
        answered.lock().expect("no panic").members.remove(&number);
        member.leave().await.expect(204);
    }
}

/// Lets members work while records are stored, and takes snapshots of the disk after power cuts.
async fn crashed_disks() -> Vec<(Acknowledgements, SimStorage)> {
    let disk = SimStorage::new(Arc::new(SystemClock));
    let harness = Arc::new(start_on(&disk).await);
    harness.json(Method::POST, "/v1/topics", &json!({ "name": "t", "partitions": PARTITIONS })).await.expect(201);
    let answered = Arc::new(Mutex::new(Acknowledgements::default()));
    let stop = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for number in 0..WORKERS {
        let harness = Arc::clone(&harness);
        let answered = Arc::clone(&answered);
        let stop = Arc::clone(&stop);
        tasks.spawn(async move { worker(&harness, number, &answered, &stop).await });
    }
    let feeding = Arc::clone(&harness);
    let read = Arc::clone(&answered);
    let stopped = Arc::clone(&stop);
    tasks.spawn(async move {
        let mut stored = 0;
        while !stopped.load(Ordering::Relaxed) {
            let committed: u64 = read.lock().expect("no panic").committed.values().sum();
            if stored < committed + BACKLOG {
                store(&feeding, "t", 5).await;
                stored += 5;
            } else {
                pause_between_checks().await;
            }
        }
    });
    let mut crashed_disks = Vec::new();
    for cut in 0..quick_or_full(3, 8) {
        let goal = usize::try_from(cut + 1).expect("small") * PACE;
        until("more commits are acknowledged", async || answered.lock().expect("no panic").commits >= goal).await;
        let before = answered.lock().expect("no panic").clone();
        let plan = if cut == 0 { CrashPlan::all_lost() } else { CrashPlan::seeded(cut, 512) };
        crashed_disks.push((before, disk.crash(&plan)));
    }
    stop.store(true, Ordering::Relaxed);
    tasks.join_all().await;
    crashed_disks
}

async fn ends(harness: &Harness) -> Vec<u64> {
    let topic = harness.get("/v1/topics/t").await.expect(200).json();
    let ends = topic["partitions"].as_array().expect("partitions").iter();
    ends.map(|partition| partition["high_watermark"].as_u64().expect("a number")).collect()
}

/// Committed offsets by partition.
async fn committed(harness: &Harness) -> BTreeMap<u64, u64> {
    let group = harness.get("/v1/groups/g").await.expect(200).json();
    let offsets = group["offsets"].as_array().expect("offsets").iter();
    offsets.map(|offset| (number_field(offset, "partition"), number_field(offset, "committed"))).collect()
}

fn number_field(offset: &serde_json::Value, name: &str) -> u64 {
    offset[name].as_u64().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_power_cut_in_a_rebalance_nothing_is_lost_repeated_or_reset() {
    for (answered, disk) in crashed_disks().await {
        let harness = start_on(&disk).await;
        let begun = committed(&harness).await;
        for (partition, offset) in &answered.committed {
            assert!(begun.get(partition) >= Some(offset), "partition {partition}, {offset} was answered: {begun:?}");
        }
        // Members with an acknowledgement continue. One that left without a response may be unknown.
        let described = harness.get("/v1/groups/g").await.expect(200).json();
        let there: Vec<_> =
            described["members"].as_array().expect("members").iter().map(|m| m["member_id"].clone()).collect();
        let mut members: Vec<Member<'_>> = Vec::new();
        for SavedMember { id, cursor } in answered.members.values() {
            let last = json!({ "state": "assigning" });
            let id = id.clone();
            let cursor = cursor.clone();
            let member = Member { harness: &harness, group: "g".to_owned(), id, cursor, last };
            // It may have left before the power cut, and this may be in the log.
            if there.contains(&json!(member.id)) {
                member.heartbeat().await.expect(200);
                members.push(member);
            }
        }
        for id in there.iter().map(|id| id.as_str().expect("an id")) {
            if members.iter().all(|member| member.id != id) {
                harness.delete(&format!("/v1/groups/g/members/{id}")).await.expect(204);
            }
        }
        if members.is_empty() {
            members.push(Member::join(&harness, "g", &["t"]).await);
        }
        read_to_the_end(&harness, members, &begun).await;
    }
}

/// The members read all remaining records: each one after the commits once, and none before them.
async fn read_to_the_end(harness: &Harness, mut members: Vec<Member<'_>>, begun: &BTreeMap<u64, u64>) {
    // Records that were delivered before the power cut and not committed can be committed by the members now.
    for member in &members {
        member.commit().await;
    }
    let from = committed(harness).await;
    assert!(begun.iter().all(|(partition, offset)| from.get(partition) >= Some(offset)), "{begun:?} {from:?}");
    let ends = ends(harness).await;
    let seen = ReadCounts::default();
    while (0..).zip(&ends).any(|(partition, end)| committed_in(&from, &seen, partition) < *end) {
        work(&mut members, &seen).await;
    }
    assert_eq!(seen.doubled(), []);
    let wanted: Vec<_> = (0..)
        .zip(&ends)
        .flat_map(|(partition, end)| (*from.get(&partition).unwrap_or(&0)..*end).map(move |offset| (partition, offset)))
        .collect();
    assert_eq!(seen.places(), wanted);
}

/// Up to which offset a partition was read without gaps.
fn committed_in(from: &BTreeMap<u64, u64>, seen: &ReadCounts, partition: u64) -> u64 {
    let first = *from.get(&partition).unwrap_or(&0);
    let got = seen.places().into_iter().filter(|(of, offset)| *of == partition && *offset >= first).count();
    first + got as u64
}
