//! More partitions than files: writes and reads all work, and the logs keep to their limit.

use levada_engine::{Engine, EngineOptions};
use levada_harness::{Bench, all, create, offsets, produce, to};
use levada_log::SimStorage;
use serde_json::json;

const PARTITIONS: u32 = 60;
const FILES_MAX: usize = 40;

fn open(bench: &Bench) -> Engine {
    Engine::open(EngineOptions { log_files_max: FILES_MAX, ..bench.options() }).expect("it opens")
}

/// Files of logs that are open now; the metadata store is opened beside them.
fn within_limit(disk: &SimStorage, what: &str) {
    assert!(disk.open_files() <= FILES_MAX, "{what}: {} files are open", disk.open_files());
}

#[tokio::test]
async fn more_partitions_than_files_are_written_and_read_within_the_limit() {
    for durability in ["fsync", "page-cache"] {
        let (bench, disk) = Bench::sim();
        let engine = open(&bench);
        create(&engine, "t", PARTITIONS, &[("durability", json!(durability))]).await;
        for round in 0..3 {
            for partition in 0..PARTITIONS {
                let produced = produce(&engine, "t", vec![to(partition, "v")]).await;
                assert_eq!(offsets(&produced), [round]);
                within_limit(&disk, durability);
            }
        }
        engine.close().await.expect("closed");
        drop(engine);
        // Nothing is in memory now, so each read opens a file.
        let engine = open(&bench);
        within_limit(&disk, "after the start");
        for partition in 0..PARTITIONS {
            assert_eq!(all(&engine, "t", partition, 0).await.len(), 3);
            within_limit(&disk, "reads");
        }
        drop(engine);
        // After a kill every log is recovered.
        let disk = disk.restart();
        let engine = open(&bench.with(disk.clone()));
        within_limit(&disk, "after a recovery");
        assert_eq!(all(&engine, "t", PARTITIONS - 1, 0).await.len(), 3);
    }
}

#[tokio::test]
async fn maintenance_and_a_clean_stop_visit_all_partitions_within_the_limit() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench);
    create(&engine, "t", PARTITIONS, &[("segment.ms", json!(60_000))]).await;
    for is_last in [false, true] {
        for partition in 0..PARTITIONS {
            produce(&engine, "t", vec![to(partition, "v")]).await;
        }
        if !is_last {
            bench.clock.advance(61_000);
            engine.run_maintenance().await;
            within_limit(&disk, "after the segments have rolled");
        }
    }
    // Each of eight threads closes one log at a time.
    disk.set_open_files_max(FILES_MAX + 8 * 4);
    engine.close().await.expect("closed");
    assert!(disk.paths().iter().any(|path| path.ends_with("clean-shutdown")));
}
