//! Each kind of object with each kind of damage, at each door: the sweep, a backup, `verify`, a dry run, a restore, and
//! a repair.

use std::assert_matches;

use levada_backup::{BadObject, ObjectKind, StoreDescription, Verified, VerifyOptions};
use levada_engine::{ColdReadError, FetchError, TransactionOutcome};
use levada_fake_host::module;
use levada_model::ModuleName;
use levada_soak::quick_or_full;

use super::*;

const COMPARE: VerifyOptions = VerifyOptions { reads: false, repairs: false };
const READ: VerifyOptions = VerifyOptions { reads: true, repairs: false };
const REPAIR: VerifyOptions = VerifyOptions { reads: false, repairs: true };
const READ_AND_REPAIR: VerifyOptions = VerifyOptions { reads: true, repairs: true };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Missing,
    Cut,
    FlippedBit,
}

/// The cheapest check that finds a flipped bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum FoundBy {
    Any,
    Restore,
    Read,
}

#[derive(Clone, Copy, Debug)]
struct Object {
    kind: ObjectKind,
    topic: Option<&'static str>,
    ending: &'static str,
    /// The flipped bit is so many bytes before the end; none: in the middle.
    from_end: Option<usize>,
    found_by: FoundBy,
}

const fn object(kind: ObjectKind, topic: Option<&'static str>, ending: &'static str, found_by: FoundBy) -> Object {
    Object { kind, topic, ending, from_end: None, found_by }
}

const RECORDS: Object = object(ObjectKind::Records, Some("t"), ".batches", FoundBy::Read);
const OBJECTS: [Object; 9] = [
    RECORDS,
    // The index of the records.
    Object { from_end: Some(20), ..RECORDS },
    object(ObjectKind::Manifest, Some("t"), ".manifest", FoundBy::Any),
    object(ObjectKind::Records, Some("c"), ".batches", FoundBy::Restore),
    object(ObjectKind::Manifest, Some("c"), ".manifest", FoundBy::Any),
    object(ObjectKind::Table, Some("rows"), ".parquet", FoundBy::Read),
    object(ObjectKind::Table, Some("rows"), ".list.avro", FoundBy::Any),
    object(ObjectKind::Module, None, ".wasm", FoundBy::Restore),
    object(ObjectKind::Backup, None, ".json.zst", FoundBy::Any),
];

fn compacted() -> [(&'static str, Value); 1] {
    [("cleanup.policy", json!("compact"))]
}

/// The objects of a topic with this ending, oldest first.
fn objects_of(site: &Site, topic: &str, ending: &str) -> Vec<String> {
    let mut found = paths(site, &site.node(site.other_than(&[])).topic_id(topic).to_string());
    found.retain(|path| path.ends_with(ending));
    found
}

async fn verify(node: &Node, options: VerifyOptions) -> Verified {
    node.backup_service.verify_store(&operator(), options).await.expect("the store answers")
}

async fn describe(node: &Node) -> StoreDescription {
    node.backup_service.describe_store(&operator()).await.expect("a description")
}

fn paths_of(bad: &[BadObject]) -> Vec<String> {
    bad.iter().map(|bad| bad.path.clone()).collect()
}

fn still_bad(verified: Verified) -> Vec<String> {
    verified.bad.into_iter().map(|(bad, _)| bad.path).collect()
}

/// The bad objects that stop a restore from a copy of the bucket.
async fn stopping(site: &Site, options: RestoreOptions) -> Vec<String> {
    match restore(RestoreOptions { store: site.bucket.copy().root(), ..options }, &|_| ()).await {
        Ok(_) => Vec::new(),
        Err(RestoreError::Incomplete { bad, .. }) => paths_of(&bad),
        Err(error) => panic!("{error}"),
    }
}

/// A new cluster with all that a copy of the bucket has.
async fn restore_rest(site: &Site) -> (Site, RestoreReport) {
    let new = site.empty_site_on(site.bucket.copy()).await;
    let report = restore(RestoreOptions { skips_damaged: true, ..new.restore_options() }, &|_| ()).await;
    let report = report.expect("the rest is restored");
    new.restart(1).await;
    (new, report)
}

/// One record in each batch. Three fill a segment, and an object.
async fn write_large(node: &Node, topic: &str, numbers: Range<u64>) {
    for number in numbers {
        let record = record(&format!("{number:<250}"), &number.to_string());
        offsets(&produce(node, topic, vec![record]).await);
    }
}

#[test]
fn each_door_finds_each_damage_of_each_kind_of_object() {
    sweep_regularly();
    for object in OBJECTS {
        // Which door finds a flipped bit depends on the object. All doors find the other damages.
        let quick_count = if object.kind == ObjectKind::Backup || object.from_end.is_some() { 3 } else { 1 };
        for damage in [Damage::FlippedBit, Damage::Missing, Damage::Cut].into_iter().take(quick_or_full(quick_count, 3))
        {
            on_site(1, async |site| pass_all_doors(&site, object, damage).await);
        }
    }
}

async fn pass_all_doors(site: &Site, object: Object, damage: Damage) {
    let node = site.node(1);
    let case = format!("{object:?} {damage:?}");
    let table = [("iceberg.enable", json!(true)), ("iceberg.commit.ms", json!(1_000))];
    for (topic, config) in [("t", &[][..]), ("c", &compacted()), ("rows", &table), ("other", &[])] {
        create(&node, topic, 1, config).await;
        write(&node, topic, 0..50).await;
    }
    let wasm = module(&["transform"], json!({}));
    node.put_module(&me(), &ModuleName::new("m").expect("a name"), wasm, true).await.expect("it is taken");
    pass(3 * SECOND).await;
    assert_eq!(site.back_up().await.bad, []);
    let path = match object.topic {
        Some(topic) => objects_of(site, topic, object.ending).pop(),
        None => paths(site, object.ending).pop(),
    };
    let path = path.expect(&case);
    let size = site.bucket.object(&path).expect("it is listed").len();
    match damage {
        Damage::Missing => site.bucket.remove(&path),
        Damage::Cut => site.bucket.cut(&path),
        Damage::FlippedBit => site.bucket.damage(&path, object.from_end.map_or(size / 2, |bytes| size - bytes)),
    }
    let found_by = if damage == Damage::FlippedBit { object.found_by } else { FoundBy::Any };
    let [by_any, by_restore, by_read] = [FoundBy::Any, FoundBy::Restore, FoundBy::Read]
        .map(|door| if door >= found_by { vec![path.clone()] } else { Vec::new() });

    if object.kind == ObjectKind::Backup && damage == Damage::Missing {
        assert_fails(dry_run(site, None).await, "there is no backup");
    } else {
        let dry = RestoreOptions { dry_run: true, ..site.restore_options() };
        assert_eq!(stopping(site, dry).await, by_restore, "dry run: {case}");
        let reading = RestoreOptions { dry_run: true, reads_all: true, ..site.restore_options() };
        assert_eq!(stopping(site, reading).await, by_read, "dry run that reads: {case}");
        assert_eq!(stopping(site, site.empty_site().await.restore_options()).await, by_restore, "restore: {case}");
    }
    if object.kind != ObjectKind::Backup {
        let (new, report) = restore_rest(site).await;
        assert_eq!(paths_of(&report.bad_objects), by_restore, "the rest: {case}");
        assert_eq!(all(&new.node(1), "other", 0, 0).await, numbered(0..50), "the rest: {case}");
    }

    pass(KEEP / 2).await;
    assert_eq!(paths_of(&describe(&node).await.health.bad), by_any, "sweep: {case}");
    assert_eq!(still_bad(verify(&node, COMPARE).await), by_any, "verify: {case}");
    assert_eq!(still_bad(verify(&node, READ).await), by_read, "verify that reads: {case}");
    // What only a read has found stays known.
    assert_eq!(still_bad(verify(&node, COMPARE).await), by_read, "verify again: {case}");
    let described = describe(&node).await;
    let bad = &described.health.bad[0];
    let topic = object.topic.map(name);
    assert_eq!((described.state, bad.kind, &bad.topic), (StoreState::Damaged, object.kind, &topic), "{case}");
    // A backup stores its own object and the modules again.
    if object.topic.is_some() {
        assert_eq!(paths_of(&site.back_up().await.bad), by_read, "backup: {case}");
    }

    let repaired = verify(&node, REPAIR).await;
    if object.kind == ObjectKind::Table {
        assert_eq!(repaired.bad[0].1.as_deref(), Some("no disk has the files of a table"), "{case}");
        return;
    }
    assert_eq!((paths_of(&repaired.repaired), repaired.bad), (by_read, vec![]), "repair: {case}");
    assert_eq!(state(site).await, StoreState::Ok, "{case}");
    let reading = RestoreOptions { dry_run: true, reads_all: true, ..site.restore_options() };
    assert_eq!(stopping(site, reading).await, [""; 0], "after the repair: {case}");
}

#[test]
fn a_restore_names_all_bad_objects_and_the_rest_has_errors_and_gaps_in_their_places() {
    on_site(1, async |site| {
        let node = site.node(1);
        let small = [("segment.bytes", json!(1_024))];
        create(&node, "t", 1, &small).await;
        create(&node, "c", 1, &[&small[..], &compacted()].concat()).await;
        for topic in ["t", "c"] {
            for first in [0, 3, 6] {
                write_large(&node, topic, first..first + 3).await;
                site.back_up().await;
            }
        }
        let [changed, missing] = ["c", "t"].map(|topic| objects_of(&site, topic, ".batches").remove(1));
        site.bucket.damage(&changed, 100);
        site.bucket.remove(&missing);
        let new = site.empty_site_on(site.bucket.copy()).await;
        let error = restore(new.restore_options(), &|_| ()).await.expect_err("it is not whole").to_string();
        let named = format!("- records of t, partition 0, offsets 3 to 5: it is missing ({missing})");
        assert!([&changed, &named, "--skip-damaged"].iter().all(|part| error.contains(part)), "{error}");

        let (new, report) = restore_rest(&site).await;
        assert!(report.to_string().contains(&named) && report.to_string().contains("has a gap"), "{report}");
        let node = new.node(1);
        assert_eq!(paths_of(&describe(&node).await.health.bad), [changed.as_str(), missing.as_str()]);
        let error = try_all(&node, "t", 0, 3).await.expect_err("it is missing");
        assert_matches!(error, FetchError::Store(ColdReadError::Damaged { .. }), "{error}");
        assert_eq!(all(&node, "t", 0, 6).await, numbered(6..9));
        let fetched = fetch(&node, "c", 0, StartPosition::Offset(Offset(3))).await.expect("a read");
        assert_eq!((fetched.gaps[0].from, fetched.gaps[0].to), (Offset(3), Offset(6)));
        assert_eq!(all(&node, "c", 0, 0).await, [numbered(0..3), numbered(6..9)].concat());

        // The compacted topic is uploaded with its gap. The other records are given up.
        let verified = verify(&node, REPAIR).await;
        assert_eq!(paths_of(&verified.repaired), [changed]);
        assert_eq!(verified.bad[0].1.as_deref(), Some("no disk has all these records"));
        node.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(6))]).await.expect("it is truncated");
        assert_eq!(verify(&node, REPAIR).await.bad, []);
    });
}

#[test]
fn a_table_says_that_it_lacks_the_rows_of_a_lost_file_and_continues_without_it_after_a_restore() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "rows", 1, &[("iceberg.enable", json!(true)), ("iceberg.commit.ms", json!(1_000))]).await;
        for numbers in [0..3, 3..8] {
            write(&node, "rows", numbers).await;
            pass(3 * SECOND).await;
        }
        let hint = objects_of(&site, "rows", "version-hint.text").remove(0);
        let content = site.bucket.object(&hint);
        site.bucket.remove(&hint);
        assert_eq!(paths_of(&verify(&node, REPAIR).await.repaired), [hint.as_str()]);
        assert_eq!(site.bucket.object(&hint), content);

        site.bucket.remove(&objects_of(&site, "rows", ".parquet")[0]);
        assert_eq!(site.back_up().await.bad.len(), 1);
        let status = node.table_status("rows").await.expect("a table");
        assert!(status.error.is_some_and(|error| error.starts_with("it lacks rows")));

        let (new, report) = restore_rest(&site).await;
        assert!(report.to_string().contains("A table lacks the rows"), "{report}");
        write(&new.node(1), "rows", 8..9).await;
        pass(3 * SECOND).await;
        assert_eq!(new.back_up().await.bad, []);
        let status = new.node(1).table_status("rows").await.expect("a table");
        assert_eq!((status.rows, status.skipped, status.error), (6, 3, None));
    });
}

#[test]
fn a_restore_gives_a_table_without_its_last_manifest_the_snapshot_before_and_builds_one_without_metadata_again() {
    for (ending, rows, skipped) in [(".list.avro", 3, 5), (".metadata.json", 6, 2)] {
        on_site(1, async |site| {
            let node = site.node(1);
            create(&node, "rows", 1, &[("iceberg.enable", json!(true)), ("iceberg.commit.ms", json!(1_000))]).await;
            for numbers in [0..3, 3..8] {
                write(&node, "rows", numbers).await;
                pass(3 * SECOND).await;
            }
            node.truncate_topic(&me(), &name("rows"), vec![(p(0), Offset(2))]).await.expect("it exists");
            site.back_up().await;
            site.bucket.remove(paths(&site, ending).last().expect("the table has commits"));
            let (new, _) = restore_rest(&site).await;
            pass(5 * SECOND).await;
            assert_eq!(new.back_up().await.bad, [], "{ending}");
            let status = new.node(1).table_status("rows").await.expect("a table");
            assert_eq!((status.rows, status.skipped, status.error), (rows, skipped, None), "{ending}");
        });
    }
}

#[test]
fn a_transaction_whose_marker_is_in_a_skipped_object_keeps_its_outcome() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "c", 1, &[("segment.bytes", json!(1_024)), ("cleanup.policy", json!("compact"))]).await;
        let aborted = begin_with(&node, "c", "p", vec![record(&"k".repeat(900), "aborted")]).await;
        node.end_transaction(&me(), aborted, TransactionOutcome::Abort).await.expect("it ends");
        for key in ["a", "b"] {
            produce(&node, "c", vec![record(&key.repeat(800), key)]).await;
        }
        site.back_up().await;
        let objects =
            site.bucket.root().store(node.image().store.as_ref().expect("a store").id).tier(node.topic_id("c"), p(0));
        let manifest =
            node.image().tier(node.topic_id("c"), p(0)).and_then(|row| row.manifest.clone()).expect("objects");
        let marker = objects.objects(&manifest).await.expect("it is whole").remove(1);
        assert_eq!((marker.base, marker.end), (Offset(1), Offset(3)));
        site.bucket.remove(&paths(&site, &marker.name)[0]);
        assert_eq!(all(&restore_rest(&site).await.0.node(1), "c", 0, 0).await, [(3, "b".to_owned())]);
    });
}

#[test]
fn a_read_that_finds_a_flipped_bit_shows_on_all_nodes_and_after_a_restart() {
    on_site(3, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[("segment.bytes", json!(1_024)), ("local.retention.bytes", json!(1))]).await;
        write_large(&node, "t", 0..4).await;
        site.back_up().await;
        site.node(site.leader("t", 0).await).run_maintenance().await;
        pass(SECOND).await;
        let path = objects_of(&site, "t", ".batches").remove(0);
        site.bucket.damage(&path, 100);
        try_all(&site.node(2), "t", 0, 0).await.expect_err("it is cold");
        pass(SECOND).await;
        site.stop(2).await;
        site.restart(2).await;
        for node in 1..=3 {
            assert_eq!(paths_of(&describe(&site.node(node)).await.health.bad), [path.as_str()]);
        }
        assert_eq!(paths_of(&site.back_up().await.bad), [path.as_str()]);
        site.bucket.damage(&path, 100);
        assert_eq!(site.back_up().await.bad, []);
        assert_eq!(state(&site).await, StoreState::Ok);
    });
}

#[test]
fn a_repair_takes_the_disk_of_another_node_also_if_the_whole_directory_is_lost() {
    on_site(3, async |site| {
        create(&site.node(1), "t", 1, &[("segment.bytes", json!(1_024)), ("replication.factor", json!(1))]).await;
        // More objects than one upload publishes.
        write_large(&site.node(1), "t", 0..60).await;
        let earlier = site.back_up().await.id;
        let node = site.node(site.other_than(&[site.leader("t", 0).await]));
        let path = objects_of(&site, "t", ".batches").remove(0);
        let content = site.bucket.object(&path);
        site.bucket.remove(&path);
        assert_eq!(paths_of(&verify(&node, REPAIR).await.repaired), [path.as_str()]);
        assert_eq!(site.bucket.object(&path), content);
        dry_run(&site, Some(earlier)).await.expect("the earlier backup is whole again");

        objects_of(&site, "t", "").iter().for_each(|path| site.bucket.remove(path));
        let verified = verify(&node, READ_AND_REPAIR).await;
        assert_eq!((verified.repaired.len(), verified.bad), (1, vec![]));
        assert_eq!(all(&site.restore().await.0.node(1), "t", 0, 0).await, numbered(0..60));
    });
}

#[test]
fn a_repair_does_not_replace_good_objects_of_a_compacted_topic_with_a_damaged_log() {
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "c", 1, &[("segment.bytes", json!(1_024)), ("cleanup.policy", json!("compact"))]).await;
        for first in [0, 3, 6] {
            write_large(&node, "c", first..first + 3).await;
            site.back_up().await;
        }
        let disk = site.disk(1);
        let id = node.topic_id("c").to_string();
        for segment in disk.paths().into_iter().filter(|path| path.contains(&id) && path.ends_with(".log")).take(2) {
            disk.corrupt(segment, 512, 1);
        }
        let missing = objects_of(&site, "c", ".batches").remove(1);
        site.bucket.remove(&missing);
        assert_eq!(still_bad(verify(&node, REPAIR).await), [missing]);
        assert_eq!(all(&restore_rest(&site).await.0.node(1), "c", 0, 0).await[..3], numbered(0..3));
    });
}

#[test]
fn a_lost_manifest_shows_as_a_failed_upload_and_is_written_again_from_the_cold_objects() {
    on_site(3, async |site| {
        let config =
            [("segment.bytes", json!(1_024)), ("local.retention.bytes", json!(1)), ("replication.factor", json!(1))];
        create(&site.node(1), "t", 1, &config).await;
        // Each backup replaces the small last object, so the directory also has objects that no manifest lists.
        for offset in 0..8 {
            write_large(&site.node(1), "t", offset..offset + 1).await;
            site.back_up().await;
        }
        let leader = site.leader("t", 0).await;
        site.node(leader).run_maintenance().await;
        objects_of(&site, "t", ".manifest").iter().for_each(|path| site.bucket.remove(path));
        site.stop(leader).await;
        site.restart(leader).await;
        let node = site.node(site.other_than(&[leader]));
        write_large(&node, "t", 8..14).await;
        eventually("the upload has failed", async || !describe(&node).await.failed_uploads.is_empty()).await;
        let failed = describe(&node).await.failed_uploads.remove(0);
        assert_eq!((failed.topic.as_str(), failed.partition, failed.node), ("t", 0, leader));
        assert!(failed.error.contains(".manifest is missing"), "{}", failed.error);

        assert_eq!(verify(&node, READ_AND_REPAIR).await.bad, []);
        assert_eq!(describe(&node).await.state, StoreState::Ok);
        assert_eq!(all(&node, "t", 0, 0).await, numbered(0..14));
    });
}

#[test]
fn local_retention_uploads_a_bad_object_again_before_it_removes_the_last_copy() {
    for damage in [Damage::Missing, Damage::Cut, Damage::FlippedBit] {
        on_site(1, async |site| {
            let node = site.node(1);
            create(&node, "t", 1, &[("segment.bytes", json!(1_024))]).await;
            write_large(&node, "t", 0..7).await;
            site.back_up().await;
            let path = objects_of(&site, "t", ".batches").remove(0);
            match damage {
                Damage::Missing => site.bucket.remove(&path),
                Damage::Cut => site.bucket.cut(&path),
                Damage::FlippedBit => {
                    site.bucket.damage(&path, 100);
                    verify(&node, READ).await;
                }
            }
            alter(&node, "t", &[("local.retention.bytes", json!(1))]).await;
            site.bucket.set_faults(Faults { is_full: true, ..Faults::default() });
            node.run_maintenance().await;
            let replica = node.local_replicas().into_iter().find(|(topic, _)| *topic == name("t")).expect("one").1;
            assert!(replica.local_start() < Offset(6), "{damage:?}");
            site.bucket.set_faults(Faults::default());
            node.run_maintenance().await;
            assert_eq!(replica.local_start(), Offset(6), "{damage:?}");
            assert_eq!(all(&node, "t", 0, 0).await, numbered(0..7), "{damage:?}");
            assert_eq!(state(&site).await, StoreState::Ok, "{damage:?}");
        });
    }
}

#[test]
fn a_sweep_that_cannot_delete_shows_until_it_succeeds() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        for offset in 0..2 {
            write(&node, "t", offset..offset + 1).await;
            site.back_up().await;
        }
        (0..20).for_each(|_| site.bucket.fail_next(Call::Delete, ""));
        pass_sweep().await;
        // A good PUT does not hide it.
        site.back_up().await;
        let failing = describe(&node).await;
        assert_eq!(failing.state, StoreState::Failing);
        assert!(failing.error.is_some_and(|error| error.starts_with("the sweep fails")));
        pass(20 * 60 * SECOND).await;
        let healed = describe(&node).await;
        assert!(healed.state == StoreState::Ok && healed.health.swept_at > failing.health.swept_at, "{healed:?}");
    });
}

#[test]
fn a_check_that_a_sweep_overtakes_finds_no_damage() {
    sweep_regularly();
    on_site(1, async |site| {
        let node = site.node(1);
        create(&node, "t", 1, &[]).await;
        write(&node, "t", 0..1).await;
        site.back_up().await;
        let manifest = objects_of(&site, "t", ".manifest").remove(0);
        let paused = site.bucket.pause_before(Call::Get, &manifest);
        let sweeping = async {
            paused.reached().await;
            write(&node, "t", 1..2).await;
            site.back_up().await;
            pass_sweep().await;
            assert_eq!(site.bucket.object(&manifest), None);
            drop(paused);
        };
        assert_eq!(tokio::join!(verify(&node, COMPARE), sweeping).0.bad, []);
    });
}
