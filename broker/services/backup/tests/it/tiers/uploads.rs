//! When a leader uploads, what its objects have, and that an upload may pause, fail or be cut off at any step.

use std::time::Duration;

use levada_api::Tier;
use levada_backup::BackupOptions;
use levada_engine::{Engine, StartPosition};
use levada_harness::{Calls, Effect, eventually, pass};
use levada_log::Damage;
use levada_model::{Offset, limits};
use levada_object_store::{Call, Faults};
use levada_soak::is_soak;
use serde_json::json;
use tokio::time::timeout;

use super::invariants::Invariants;
use super::{
    SEGMENT_BYTES, assert_records, create_on, maintain, move_to_store, objects, row, set_store_down, starts, truncate,
    value, write,
};
use crate::support::*;

/// The calls of an upload after its first GET of `store.json`.
const STEPS: [(Call, &str); 3] = [(Call::Put, ".batches"), (Call::Put, ".manifest"), (Call::Get, "store.json")];

/// The first offset of each object of partition 0, and the end of the last one.
async fn bounds(site: &Site) -> Vec<u64> {
    let objects = objects(site).await;
    objects.iter().map(|object| object.base.0).chain(objects.last().map(|last| last.end.0)).collect()
}

async fn uploaded_to(site: &Site, end: u64) {
    eventually("the records are uploaded", async || row(site).end == Offset(end)).await;
}

/// Flips a bit of the second record in a node's first segment.
fn damage_log(site: &Site, node: u32) {
    let disk = site.disk(node);
    let id = site.node(1).topic_id("t").to_string();
    let path = disk.paths().into_iter().find(|path| path.contains(&id) && path.ends_with(".log")).expect("a segment");
    disk.corrupt(path, SEGMENT_BYTES / 2, 1);
}

/// The offsets that a reader gets from the log start on, and the gaps that it is shown.
async fn read_with_gaps(engine: &Engine) -> (Vec<u64>, Vec<Damage>) {
    let mut from = Offset(0);
    let mut offsets = Vec::new();
    let mut gaps = Vec::new();
    loop {
        let fetched = fetch(engine, "t", 0, StartPosition::Offset(from)).await.expect("a read");
        if std::mem::replace(&mut from, fetched.next_offset) == fetched.next_offset {
            return (offsets, gaps);
        }
        offsets.extend(values(&fetched).into_iter().map(|(offset, _)| offset));
        gaps.extend(fetched.gaps);
    }
}

#[test]
fn full_objects_are_uploaded_at_once_and_the_rest_for_local_retention_or_a_backup() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..7).await;
        uploaded_to(&site, 6).await;
        let calls = [Call::Put, Call::Get].map(|call| site.bucket.calls(call));
        pass(10 * SECOND).await;
        assert_eq!(
            [Call::Put, Call::Get].map(|call| site.bucket.calls(call)),
            calls,
            "an idle partition calls nothing"
        );

        produce(&site.node(1), "t", vec![to(0, &"x".repeat(2 * SEGMENT_BYTES as usize))]).await;
        write(&site, 8..9).await;
        site.back_up().await;
        assert_eq!(bounds(&site).await, [0, 3, 6, 7, 8, 9], "a larger batch is an object alone");

        alter(&site.node(1), "t", &[("local.retention.ms", json!(1_000))]).await;
        write(&site, 9..10).await;
        pass(3 * SECOND).await;
        assert_eq!(row(&site).end, Offset(9));
        maintain(&site).await;
        uploaded_to(&site, 10).await;
    });
}

#[test]
fn a_small_last_object_is_replaced_while_it_is_young_and_local() {
    on_site(1, async |site| {
        let settings = [("segment.bytes", json!(1 << 20)), ("segment.ms", json!(20_000))];
        create_on(&site, &[&[1]], &settings).await;
        for (offset, wait, expected) in [(0, 0, &[0, 1][..]), (1, 0, &[0, 2]), (2, 21, &[0, 2, 3]), (3, 0, &[0, 2, 4])]
        {
            pass(wait * SECOND).await;
            write(&site, offset..offset + 1).await;
            site.back_up().await;
            assert_eq!(bounds(&site).await, expected);
        }
        maintain(&site).await;
        write(&site, 4..5).await;
        site.back_up().await;
        assert_eq!((starts(&site, 1), bounds(&site).await), ((0, 4), vec![0, 2, 4, 5]));
        assert_records(&site, 0..5).await;
    });
}

#[test]
fn every_node_describes_what_is_local_stored_and_pending() {
    on_site(3, async |site| {
        create_on(&site, &[&[2, 3]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        write(&site, 4..6).await;
        let bytes = row(&site).bytes;
        let expected = Tier { local_start_offset: 3, end_offset: 4, bytes, pending_bytes: bytes / 2 };
        for node in [1, 2, 3] {
            let described = site.node(node).inspect_topic(&me(), &name("t")).await.expect("the topic exists");
            assert_eq!(described.partitions[0].tier.as_ref(), Some(&expected), "at node {node}");
            let stats = site.node(node).stats();
            let counted = if node == 2 { (bytes, bytes / 2) } else { (0, 0) };
            assert_eq!((stats.store_bytes, stats.store_pending_bytes), counted, "at node {node}");
        }
    });
}

/// KAFKA-16511: an object of a former leader stayed in the store for ever.
#[test]
fn a_leader_that_pauses_after_its_puts_publishes_nothing_and_its_objects_are_swept() {
    set_backup_options(BackupOptions { backup_interval: NEVER, backup_keep: 8 * SECOND });
    on_site(3, async |site| {
        create_on(&site, &[&[2, 3]], &[]).await;
        let paused = site.bucket.pause_after(Call::Put, ".manifest");
        write(&site, 0..4).await;
        paused.reached().await;
        let orphans = paths(&site, "/tier/");
        let version = row(&site).version;
        let successor = site.bucket.pause_before(Call::Put, ".batches");
        site.pause(2);
        successor.reached().await;
        site.resume(2);
        drop(paused);
        site.in_sync().await;
        pass(3 * SECOND).await;
        assert_eq!(row(&site).version, version, "the version is still current, and the epoch is not");
        drop(successor);
        uploaded_to(&site, 3).await;
        assert_eq!(row(&site).version, version + 1);

        move_to_store(&site).await;
        assert_eq!(orphans.len(), 2);
        eventually("the orphans are swept", async || orphans.iter().all(|path| site.bucket.object(path).is_none()))
            .await;
        assert_eq!(Invariants::default().check(&site).await, Ok(()));
        assert_records(&site, 0..4).await;
    });
}

#[test]
fn an_upload_that_began_before_a_truncation_does_not_bring_records_back() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        let paused = site.bucket.pause_after(Call::Put, ".manifest");
        write(&site, 0..7).await;
        paused.reached().await;
        truncate(&site, 4).await;
        drop(paused);
        move_to_store(&site).await;
        assert_eq!(bounds(&site).await, [4, 7]);
        assert_records(&site, 4..7).await;
    });
}

#[test]
fn a_lost_answer_or_a_power_cut_at_any_step_of_an_upload_loses_no_record() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..3).await;
        move_to_store(&site).await;
        let mut invariants = Invariants::default();
        let mut end = 3;
        for ((call, part), cuts_power) in STEPS.into_iter().flat_map(|step| [(step, false), (step, true)]) {
            let checked = site.bucket.pause_after(Call::Get, "store.json");
            write(&site, end..end + 4).await;
            checked.reached().await;
            if cuts_power {
                let paused = site.bucket.pause_after(call, part);
                drop(checked);
                paused.reached().await;
                site.power_cut(1);
                site.restart(1).await;
                assert_eq!(row(&site).end, Offset(end), "{call:?} {part}");
            } else {
                site.bucket.lose_next(call, part);
                drop(checked);
            }
            maintain(&site).await;
            assert_eq!(invariants.check(&site).await, Ok(()), "{call:?} {part}");
            move_to_store(&site).await;
            end += 4;
        }
        assert_eq!(invariants.check(&site).await, Ok(()));
        assert_records(&site, 0..end).await;
    });
}

#[test]
fn a_disk_that_fails_at_any_step_of_a_publication_and_a_removal_loses_no_record() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        let mut invariants = Invariants::default();
        let mut outcomes = Vec::new();
        for step in 0.. {
            let first = 3 * step;
            let end = 3 * step + 3;
            let paused = site.bucket.pause_after(Call::Put, ".manifest");
            write(&site, first..end).await;
            let node = site.node(1);
            let who = me();
            let (_, ()) = tokio::join!(node.backup_service.back_up(&who, Some(SECOND)), async {
                paused.reached().await;
                site.disk(1).fail_after(if is_soak() { step } else { 3 * step });
                drop(paused);
                pass(SECOND / 10).await;
                node.run_maintenance().await;
                site.tearing_power_cut(1);
            });
            site.restart(1).await;
            assert_eq!(invariants.check(&site).await, Ok(()), "step {step}");
            outcomes.push((row(&site).end == Offset(end), step > 0 && starts(&site, 1).1 == first));
            if outcomes.ends_with(&[(true, true); 3]) {
                assert_records(&site, 0..end).await;
                break;
            }
            move_to_store(&site).await;
        }
        assert!(outcomes.contains(&(false, false)) && outcomes.contains(&(true, false)), "{outcomes:?}");
    });
}

#[test]
fn a_command_whose_answer_is_lost_is_published_once() {
    on_site(3, async |site| {
        let controller = site.controller().await;
        let leader = site.other_than(&[1, controller]);
        create_on(&site, &[&[leader]], &[]).await;
        let paused = site.bucket.pause_after(Call::Put, ".manifest");
        write(&site, 0..4).await;
        paused.reached().await;
        let version = row(&site).version;
        site.block(Calls::all().from(leader).named("quorum-raft"), Effect::LoseResponse);
        drop(paused);
        uploaded_to(&site, 3).await;
        pass(15 * SECOND).await;
        site.heal();
        site.in_sync().await;
        pass(5 * SECOND).await;
        assert_eq!((row(&site).version, paths(&site, "/tier/").len()), (version + 1, 2));
        move_to_store(&site).await;
        assert_records(&site, 0..4).await;
    });
}

#[test]
fn a_backlog_is_published_in_parts_also_if_the_store_is_slow_and_the_start_keeps_rising() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        set_store_down(&site, true);
        write(&site, 0..120).await;
        let [first, second] = [(); 2].map(|()| site.bucket.pause_before(Call::Put, ".manifest"));
        set_store_down(&site, false);
        drop(first);
        second.reached().await;
        assert_eq!(row(&site).end.0, 3 * limits::TIER_UPLOAD_OBJECTS_MAX as u64);

        site.bucket.set_faults(Faults { latency: 3 * SECOND, ..Faults::default() });
        truncate(&site, 1).await;
        drop(second);
        for start in 2..5 {
            let end = row(&site).end;
            pass(40 * SECOND).await;
            assert!(row(&site).end > end, "nothing was published between two changes of the row");
            truncate(&site, start).await;
        }
    });
}

#[test]
fn uploads_that_end_together_share_a_command() {
    on_site(1, async |site| {
        create(&site.node(1), "t", 30, &[]).await;
        site.back_up().await;
        produce(&site.node(1), "t", (0..30).map(|partition| to(partition, "a")).collect()).await;
        site.bucket.set_faults(Faults { latency: Duration::from_millis(30), ..Faults::default() });
        let before = site.bucket.calls(Call::Get);
        assert_eq!(site.back_up().await.behind, []);
        // Each upload reads `store.json`, and so does each command. The check reads each manifest, and the backup.
        let commands = site.bucket.calls(Call::Get) - before - 30 - 31;
        assert!(commands <= 3, "{commands}");
    });
}

#[test]
fn the_uploads_of_a_node_wait_for_its_memory() {
    on_site(1, async |site| {
        let node = site.node(1);
        let mebibytes = (limits::TIER_UPLOAD_MEMORY_BYTES >> 20) / 3 + 1;
        create(&node, "t", 3, &[("max.message.bytes", json!(2 << 20))]).await;
        let large = to(0, &"x".repeat(1 << 20));
        for partition in (0..3).cycle().take(3 * mebibytes) {
            let record = levada_engine::ProduceRecord { partition: Some(p(partition)), ..large.clone() };
            offsets(&produce(&node, "t", vec![record]).await);
        }
        let [first, second, third] = [(); 3].map(|()| site.bucket.pause_before(Call::Put, ".batches"));
        let (made, ()) = tokio::join!(site.back_up(), async {
            second.reached().await;
            assert!(timeout(5 * SECOND, third.reached()).await.is_err(), "three objects do not fit");
            drop(first);
            third.reached().await;
            drop((second, third));
        });
        assert_eq!(made.behind, []);
    });
}

#[test]
fn damage_in_a_log_is_uploaded_as_a_gap_only_if_no_other_replica_has_the_record() {
    for (replicas, lost) in [(&[1, 2][..], None), (&[1], Some(1))] {
        on_site(2, async |site| {
            set_store_down(&site, true);
            create_on(&site, &[replicas], &[]).await;
            write(&site, 0..7).await;
            maintain(&site).await;
            damage_log(&site, 1);
            set_store_down(&site, false);
            move_to_store(&site).await;
            site.in_sync().await;
            assert!(starts(&site, 1).1 >= 6);
            let gaps: Vec<_> = lost.map(|at| Damage { from: Offset(at), to: Offset(at + 1) }).into_iter().collect();
            let offsets: Vec<_> = (0..7).filter(|offset| Some(*offset) != lost).collect();
            assert_eq!(read_with_gaps(&site.node(2)).await, (offsets, gaps));
        });
    }
}

#[test]
fn after_a_recovery_from_old_metadata_readers_are_shown_the_gap_and_uploads_continue() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..4).await;
        uploaded_to(&site, 3).await;
        site.stop(1).await;
        let old = site.disk(1).contents("data/metadata.redb");
        site.restart(1).await;
        write(&site, 4..10).await;
        uploaded_to(&site, 9).await;
        maintain(&site).await;
        site.stop(1).await;
        site.disk(1).overwrite("data/metadata.redb", &old);
        Engine::recover(&site.disk(1), "data".as_ref()).expect("it is recovered");
        site.restart(1).await;
        let gap = Damage { from: Offset(3), to: Offset(9) };
        assert_eq!(read_with_gaps(&site.node(1)).await, (vec![0, 1, 2, 9], vec![gap]));
        write(&site, 10..13).await;
        move_to_store(&site).await;
        assert_eq!(
            all(&site.node(1), "t", 0, 9).await,
            (9..13).map(|offset| (offset, value(offset))).collect::<Vec<_>>()
        );
    });
}
