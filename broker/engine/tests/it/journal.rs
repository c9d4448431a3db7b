//! Partitions that share the journal: the syncs that they need, and a directory with a journal at its stop and start.

use levada_engine::{Engine, EngineOptions};
use levada_log::{CrashPlan, SimStorage};

use crate::cluster::{Cluster, simulate};
use crate::support::{Bench, all, create, me, name, produce, to};

const PARTITIONS: u32 = 20;
const FILE: &str = "data/journal";

async fn produce_to_all(engine: &Engine, value: &str) {
    let produced = produce(engine, "t", (0..PARTITIONS).map(|partition| to(partition, value)).collect()).await;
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

async fn assert_records(engine: &Engine, count: usize) {
    for partition in 0..PARTITIONS {
        assert_eq!(all(engine, "t", partition, 0).await.len(), count, "partition {partition}");
    }
}

#[test]
fn small_appends_of_many_partitions_share_one_sync_and_large_ones_do_not() {
    simulate(0, async {
        let (bench, disk, engine) = with_entries().await;
        let (syncs, counted) = (disk.file_syncs(), engine.stats().syncs);
        produce_to_all(&engine, "third").await;
        assert_eq!((disk.file_syncs() - syncs, engine.stats().syncs - counted), (1, 1));
        assert_records(&bench.with(disk.crash(&CrashPlan::all_lost())).open(), 3).await;
        let (journal, syncs) = (disk.contents(FILE), disk.file_syncs());
        produce_to_all(&engine, &"x".repeat(70_000)).await;
        assert_eq!((disk.file_syncs() - syncs, disk.contents(FILE) == journal), (PARTITIONS.into(), true));
    });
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
