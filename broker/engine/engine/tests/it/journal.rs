//! Partitions that share the journal: the syncs that they need, and a directory with a journal at its stop and start.

use std::assert_matches;
use std::time::{Duration, Instant};

use levada_engine::{Accepted, Engine, EngineOptions, FetchError, ProduceRecord, ProduceRequest};
use levada_harness::{
    Bench, Cluster, all, create, eventually, me, name, offsets, p, pass, produce, record, request, simulate, to,
    try_all,
};
use levada_log::{CrashPlan, SimStorage, Storage as _};
use serde_json::json;

const PARTITIONS: u32 = 20;
const FILE: &str = "data/journal";

async fn produce_to_all(engine: &Engine, value: &str) {
    let records = (0..PARTITIONS).map(|index| ProduceRecord { partition: Some(p(index)), ..record("k", value) });
    let produced = produce(engine, "t", records.collect()).await;
    assert!(produced.records.iter().all(Result::is_ok));
}

/// Each partition of `t` has a record in its segment, and a second one in the journal.
async fn with_entries() -> (Bench, SimStorage, Engine) {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", PARTITIONS, &[]).await;
    produce_to_all(&engine, "first").await;
    assert!(!has_journal(&disk), "a first append creates files, on a thread of its own");
    produce_to_all(&engine, "second").await;
    assert!(has_journal(&disk));
    (bench, disk, engine)
}

fn has_journal(disk: &SimStorage) -> bool {
    disk.paths().iter().any(|path| path.ends_with(FILE))
}

fn waiting_files(disk: &SimStorage) -> usize {
    disk.paths().iter().filter(|path| path.contains("journal-")).count()
}

/// The directory of a partition of `t`.
fn dir_of(engine: &Engine, partition: u32) -> String {
    format!("data/log/{}/{partition}", engine.describe_topic(&me(), &name("t")).expect("it is there").id)
}

fn move_files(disk: &SimStorage, from: &str, to: &str) {
    for file in disk.list(from.as_ref()).expect("listed") {
        disk.rename(format!("{from}/{file}").as_ref(), format!("{to}/{file}").as_ref()).expect("moved");
    }
}

async fn assert_records(engine: &Engine, count: usize) {
    for partition in 0..PARTITIONS {
        assert_eq!(all(engine, "t", partition, 0).await.len(), count, "partition {partition}");
    }
}

#[test]
fn small_appends_of_many_partitions_share_one_sync_and_large_ones_do_not() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let syncs = disk.file_syncs();
        let counted = engine.stats().syncs;
        produce_to_all(&engine, "third").await;
        assert_eq!((disk.file_syncs() - syncs, engine.stats().syncs - counted), (1, 1));
        assert_records(&bench.with(disk.crash(&CrashPlan::all_lost())).open(), 3).await;
        let journal = disk.contents(FILE);
        let syncs = disk.file_syncs();
        produce_to_all(&engine, &"x".repeat(70_000)).await;
        assert_eq!((disk.file_syncs() - syncs, disk.contents(FILE) == journal), (PARTITIONS.into(), true));
    });
}

#[test]
fn a_trickle_is_synced_by_every_thirtieth_maintenance_and_when_it_ends() {
    simulate(0, async {
        const INTERVAL: Duration = Duration::from_secs(2);
        let (bench, disk) = Bench::sim();
        let engine = Engine::open(EngineOptions { maintenance_interval: INTERVAL, ..bench.options() }).expect("opens");
        create(&engine, "t", PARTITIONS, &[("cleanup.policy", json!("compact"))]).await;
        produce_to_all(&engine, "creates the files").await;
        pass(INTERVAL / 2).await;
        let mut syncing_runs = Vec::new();
        for run in 1..=34 {
            if run <= 32 {
                produce_to_all(&engine, "x").await;
            }
            let before = disk.file_syncs();
            bench.clock.advance(2_000);
            pass(INTERVAL).await;
            if disk.file_syncs() - before >= u64::from(PARTITIONS) {
                syncing_runs.push(run);
            }
            if run == 29 {
                assert_records(&bench.with(disk.crash(&CrashPlan::all_lost())).open(), 30).await;
            }
        }
        assert_eq!(syncing_runs, [30, 33]);
    });
}

/// Returns when the append is in the queue of its partition.
async fn begin(engine: &Engine, partition: u32, waits_for_next: bool) -> Accepted {
    let request = ProduceRequest { waits_for_next, ..request(vec![to(partition, "x")]) };
    engine.begin_produce(&me(), &name("t"), request).await.expect("it is accepted")
}

#[test]
fn an_append_that_waits_for_the_next_one_shares_its_sync_and_never_delays_it() {
    simulate(0, async {
        let (_bench, _disk, engine) = with_entries().await;
        for (next, wanted_ms) in [(Some(0), 1), (Some(1), 1), (None, 5)] {
            // The timer of the last wait must not end this one.
            pass(Duration::from_millis(10)).await;
            let syncs = engine.stats().syncs;
            let begun = tokio::time::Instant::now();
            let first = begin(&engine, 0, true).await;
            pass(Duration::from_millis(1)).await;
            if let Some(partition) = next {
                offsets(&begin(&engine, partition, false).await.produced().await);
            }
            offsets(&first.produced().await);
            assert_eq!((engine.stats().syncs - syncs, begun.elapsed().as_millis()), (1, wanted_ms), "{next:?}");
        }
    });
}

#[tokio::test]
async fn a_log_thread_stores_an_append_after_its_wait_if_no_other_comes() {
    let engine = Bench::sim().0.open();
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", vec![to(0, "creates the files")]).await;
    for offset in 1..20 {
        let begun = Instant::now();
        assert_eq!(offsets(&begin(&engine, 0, true).await.produced().await), [offset]);
        assert!(begun.elapsed() >= Duration::from_millis(5));
    }
}

#[test]
fn a_lone_partition_needs_no_journal() {
    simulate(0, async {
        let (bench, disk) = Bench::sim();
        let engine = bench.open();
        create(&engine, "t", PARTITIONS, &[]).await;
        for round in 0..3 * PARTITIONS {
            produce(&engine, "t", vec![to(round % PARTITIONS, "x")]).await;
        }
        assert!(!has_journal(&disk));
    });
}

#[test]
fn a_full_journal_is_emptied_and_used_again() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let syncs = engine.stats().syncs;
        for _ in 0..40 {
            produce_to_all(&engine, "more").await;
        }
        assert_eq!(engine.stats().syncs - syncs, 40);
        assert!(disk.contents(FILE).len() as u64 <= 2 * bench.options().journal_bytes);
        assert_records(&bench.with(disk.crash(&CrashPlan::all_lost())).open(), 42).await;
    });
}

#[test]
fn a_start_needs_the_journal_until_a_clean_stop_has_removed_it() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let lost = disk.crash(&CrashPlan::all_lost());
        lost.remove(FILE);
        let error = Engine::open(bench.with(lost).options()).err().expect("records are lost").to_string();
        assert!(error.contains("journal: the file is missing"), "{error}");
        let options = EngineOptions { journal_bytes: 0, ..bench.with(disk.crash(&CrashPlan::all_lost())).options() };
        assert_records(&Engine::open(options).expect("it replays all the same"), 2).await;
        engine.close().await.expect("closed");
        let closed = disk.crash(&CrashPlan::all_lost());
        assert!(!has_journal(&closed));
        assert_records(&bench.with(closed).open(), 2).await;
    });
}

#[test]
fn a_topic_leaves_the_journal_before_its_directory_is_removed() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let generation = disk.contents(FILE)[..16].to_vec();
        engine.delete_topic(&me(), &name("t")).await.expect("deleted");
        assert_ne!(disk.contents(FILE)[..16], generation);
        create(&engine, "t", PARTITIONS, &[]).await;
        produce_to_all(&engine, "new").await;
        assert_records(&bench.with(disk.crash(&CrashPlan::all_lost())).open(), 1).await;
    });
}

#[test]
fn followers_share_syncs_and_have_what_was_acknowledged_after_a_power_cut() {
    simulate(0, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", PARTITIONS, &[]).await;
        produce_to_all(&cluster.node(1), "first").await;
        cluster.in_sync().await;
        let syncs = || [1, 2, 3].map(|node| cluster.node(node).stats().syncs).iter().sum::<u64>();
        let before = syncs();
        produce_to_all(&cluster.node(1), "second").await;
        // Without the journal, each of the three replicas of a partition has one.
        assert!(syncs() - before < u64::from(2 * PARTITIONS), "{}", syncs() - before);
        (1..=3).for_each(|node| cluster.power_cut(node));
        for started in [1, 2, 3].map(|node| cluster.launch(node)) {
            started.await.expect("no panic").expect("it starts");
        }
        for node in 1..=3 {
            let replicas = cluster.node(node).local_replicas().into_iter().filter(|(topic, _)| *topic == name("t"));
            assert_eq!(replicas.map(|(_, replica)| replica.log_end().0).collect::<Vec<_>>(), [2; PARTITIONS as usize]);
        }
    });
}

#[test]
fn logs_that_are_misplaced_or_cannot_be_opened_stop_no_start_and_get_their_records_after_a_repair() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let [emptied, misplaced, denied] = [0, 1, 2].map(|partition| dir_of(&engine, partition));
        let disk = disk.crash(&CrashPlan::all_lost());
        let bench = bench.with(disk.clone());
        disk.create_dir("elsewhere".as_ref()).expect("created");
        move_files(&disk, &misplaced, "elsewhere");
        move_files(&disk, &emptied, &misplaced);
        disk.deny(format!("{denied}/checkpoint"));
        for _ in 0..2 {
            let engine = bench.open();
            for partition in 0..3 {
                assert_matches!(try_all(&engine, "t", partition, 0).await, Err(FetchError::Unavailable(_)));
            }
            assert_eq!(all(&engine, "t", 3, 0).await.len(), 2);
            engine.close().await.expect("closed");
            assert_eq!((waiting_files(&disk), has_journal(&disk)), (3, true));
        }
        disk.heal();
        move_files(&disk, &misplaced, &emptied);
        move_files(&disk, "elsewhere", &misplaced);
        let engine = bench.open();
        assert_records(&engine, 2).await;
        engine.close().await.expect("closed");
        assert_eq!((waiting_files(&disk), has_journal(&disk)), (0, false));
    });
}

#[test]
fn the_waiting_entries_of_a_deleted_topic_go_at_the_next_start() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let [own, other] = [0, 1].map(|partition| format!("{}/checkpoint", dir_of(&engine, partition)));
        let disk = disk.crash(&CrashPlan::all_lost());
        disk.overwrite(own, &disk.contents(other));
        let engine = bench.with(disk.clone()).open();
        assert_eq!(waiting_files(&disk), 1);
        engine.delete_topic(&me(), &name("t")).await.expect("deleted");
        let disk = disk.crash(&CrashPlan::all_lost());
        let _engine = bench.with(disk.clone()).open();
        assert_eq!(waiting_files(&disk), 0);
    });
}

#[test]
fn a_misplaced_replica_with_entries_is_copied_again_without_them() {
    simulate(0, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", PARTITIONS, &[]).await;
        produce_to_all(&cluster.node(1), "first").await;
        cluster.in_sync().await;
        produce_to_all(&cluster.node(1), "second").await;
        let paths: Vec<_> =
            (0..PARTITIONS).map(|partition| format!("{}/checkpoint", dir_of(&cluster.node(1), partition))).collect();
        cluster.power_cut(2);
        let disk = cluster.disk(2);
        let other = disk.contents(&paths[0]);
        paths[1..].iter().for_each(|path| disk.overwrite(path, &other));
        assert!(disk.contents(FILE).windows(6).filter(|bytes| bytes == b"second").count() > 1);
        cluster.restart(2).await;
        eventually("the replicas are copied again", async || {
            let replicas = cluster.node(2).local_replicas().into_iter();
            replicas.filter(|(topic, replica)| *topic == name("t") && replica.log_end().0 == 2).count() == paths.len()
        })
        .await;
        assert_eq!(waiting_files(&cluster.disk(2).crash(&CrashPlan::all_lost())), 0);
    });
}

#[test]
fn a_replay_on_a_full_disk_uses_the_reserve_and_a_topic_can_be_deleted() {
    for has_reserve in [true, false] {
        simulate(0, async {
            let (bench, disk, engine) = with_entries().await;
            // More than the zeros that were written ahead, and less than fills the journal.
            let large = "x".repeat(17_000);
            produce(&engine, "t", vec![to(0, &large), to(1, "small")]).await;
            let disk = disk.crash(&CrashPlan::all_lost());
            disk.set_free_bytes(0);
            if !has_reserve {
                // Its space is free, and a new one would take all of it.
                disk.remove_file("data/reserve".as_ref()).expect("removed");
            }
            let engine = bench.with(disk.clone()).open();
            assert_eq!(all(&engine, "t", 0, 2).await, [(2, large)]);
            assert!(!disk.paths().iter().any(|path| path.ends_with("data/reserve")), "the replay has needed space");
            engine.delete_topic(&me(), &name("t")).await.expect("deleted");
        });
    }
}

#[test]
fn after_a_compaction_or_a_maintenance_no_file_has_a_removed_value() {
    fn files_with(disk: &SimStorage, value: &str) -> Vec<String> {
        let files = disk.paths().into_iter().filter(|path| path.ends_with(FILE) || path.contains(".log"));
        files.filter(|path| String::from_utf8_lossy(&disk.contents(path)).contains(value)).collect()
    }
    simulate(0, async {
        let (_bench, disk, engine) = with_entries().await;
        engine.delete_topic(&me(), &name("t")).await.expect("deleted");
        assert!(!files_with(&disk, "second").is_empty());
        engine.run_maintenance().await;
        assert_eq!(files_with(&disk, "second"), [""; 0]);

        create(&engine, "c", 6, &[("cleanup.policy", "compact".into())]).await;
        for value in ["first", "secret", "last"] {
            offsets(
                &produce(&engine, "c", (0..50).map(|key| levada_harness::record(&key.to_string(), value)).collect())
                    .await,
            );
        }
        assert!(files_with(&disk, "secret").iter().any(|path| path.ends_with(FILE)));
        engine.compact_topic(&me(), &name("c"), Duration::from_secs(60), false).await.expect("compacted");
        assert_eq!(files_with(&disk, "secret"), [""; 0]);
    });
}
