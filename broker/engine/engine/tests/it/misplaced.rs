//! Swapped directories, and files that cannot be opened: the affected partitions are not served, all others are, and
//! nothing is lost.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{Engine, FetchError, Isolation, PartitionError, StartPosition, StoreError, TopicError, TopicStart};
use levada_harness::{Bench, START, all, create, me, name, offsets, produce, to, try_all};
use levada_log::{SimStorage, Storage as _};
use levada_model::TopicId;

/// Three partitions in `t` and one in `u`, each with different records, after a clean shutdown.
async fn written(bench: &Bench) -> [TopicId; 2] {
    let engine = bench.open();
    let ids = [create(&engine, "t", 3, &[]).await.id, create(&engine, "u", 1, &[]).await.id];
    for (topic, partitions) in [("t", 3), ("u", 1)] {
        for partition in 0..partitions {
            for n in 0..5 {
                produce(&engine, topic, vec![to(partition, &format!("{topic} {partition} {n}"))]).await;
            }
        }
    }
    engine.close().await.expect("closed");
    ids
}

/// Swaps all files of two partitions, which have the same names.
fn swap(disk: &SimStorage, one: &str, other: &str) {
    let paths: Vec<_> = disk.paths().into_iter().filter(|path| path.contains(one)).collect();
    assert!(paths.len() > 1, "{disk:?}");
    for path in paths {
        let counterpart = path.replace(one, other);
        let first = disk.contents(&path);
        let second = disk.contents(&counterpart);
        disk.overwrite(&path, &second);
        disk.overwrite(&counterpart, &first);
    }
}

fn files(disk: &SimStorage) -> Vec<(String, Vec<u8>)> {
    let logs = disk.paths().into_iter().filter(|path| path.contains("/log/"));
    logs.map(|path| (path.clone(), disk.contents(&path))).collect()
}

async fn is_whole(engine: &Engine, topic: &str, partition: u32) {
    let values: Vec<_> = all(engine, topic, partition, 0).await.into_iter().map(|(_, value)| value).collect();
    assert_eq!(values, (0..5).map(|n| format!("{topic} {partition} {n}")).collect::<Vec<_>>());
}

#[tokio::test]
async fn swapped_partitions_are_not_served_and_all_others_are() {
    let (bench, disk) = Bench::sim();
    let [t, _] = written(&bench).await;
    let [one, other] = [0, 1].map(|partition| format!("{t}/{partition}/"));
    swap(&disk, &one, &other);
    let before = files(&disk);
    let engine = bench.open();
    for partition in [0, 1] {
        let error = try_all(&engine, "t", partition, 0).await.expect_err("it is another's");
        let found = format!("belongs to partition {}", 1 - partition);
        assert!(matches!(&error, FetchError::Unavailable(_)) && error.to_string().contains(&found), "{error}");
        let refused = produce(&engine, "t", vec![to(partition, "new")]).await.records.remove(0);
        let refused = refused.expect_err("it is not stored there");
        assert_matches!(&*refused, StoreError::Partition(PartitionError::Unavailable(_)), "{refused}");
    }
    for (topic, partition) in [("t", 2), ("u", 0)] {
        is_whole(&engine, topic, partition).await;
        assert_eq!(offsets(&produce(&engine, topic, vec![to(partition, "new")]).await), [5]);
    }
    let state = engine.describe_topic(&me(), &name("t")).expect("it is there");
    let unavailable: Vec<_> = state.partitions.iter().map(|partition| partition.unavailable.is_some()).collect();
    assert_eq!((unavailable, engine.stats().partitions_unavailable), (vec![true, true, false], 2));
    // A reader of the whole topic gets the available partitions.
    let start = TopicStart::From(StartPosition::Earliest);
    let mut reader = engine.topic_reader(&me(), &name("t"), start, Isolation::ReadCommitted).await.expect("a reader");
    let parts = reader.next(100, 1 << 20, Duration::ZERO).await.expect("reads");
    assert_eq!(parts.iter().map(|part| part.partition.0).collect::<Vec<_>>(), [2]);
    // Nothing is removed for its age or because a partition looks empty.
    bench.clock.advance(START.0);
    engine.run_maintenance().await;
    engine.close().await.expect("closed");
    let of_both = |files: Vec<(String, Vec<u8>)>| {
        files.into_iter().filter(|(path, _)| path.contains(&one) || path.contains(&other)).collect::<Vec<_>>()
    };
    assert!(of_both(files(&disk)) == of_both(before), "something was changed");
    swap(&disk, &one, &other);
    let engine = bench.open();
    for partition in [0, 1] {
        is_whole(&engine, "t", partition).await;
        assert_eq!(offsets(&produce(&engine, "t", vec![to(partition, "new")]).await), [5]);
    }
}

#[tokio::test]
async fn a_topic_whose_directory_holds_the_log_of_another_is_not_deleted() {
    let (bench, disk) = Bench::sim();
    let [t, u] = written(&bench).await;
    let [one, other] = [t, u].map(|topic| format!("{topic}/0/"));
    swap(&disk, &one, &other);
    let engine = bench.open();
    for topic in ["t", "u"] {
        let refused = engine.delete_topic(&me(), &name(topic)).await.expect_err("the other's records would go");
        assert_matches!(&refused, TopicError::Unavailable(_), "{refused}");
    }
    engine.close().await.expect("closed");
    swap(&disk, &one, &other);
    let engine = bench.open();
    engine.delete_topic(&me(), &name("u")).await.expect("deleted");
    is_whole(&engine, "t", 0).await;
}

#[tokio::test]
async fn a_partition_whose_log_was_moved_to_one_that_was_never_written_is_not_served_as_new() {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    let t = create(&engine, "t", 3, &[]).await.id;
    produce(&engine, "t", vec![to(0, "kept")]).await;
    engine.close().await.expect("closed");
    let [one, other] = [0, 1].map(|partition| format!("{t}/{partition}/"));
    rename_files(&disk, &one, &other);
    let engine = bench.open();
    for partition in [0, 1] {
        let refused = produce(&engine, "t", vec![to(partition, "new")]).await.records.remove(0);
        assert_matches!(
            &*refused.expect_err("not stored"),
            StoreError::Partition(PartitionError::Unavailable(_)),
            "partition {partition}"
        );
    }
    assert_eq!(offsets(&produce(&engine, "t", vec![to(2, "new")]).await), [0], "a new partition is served");
    engine.close().await.expect("closed");
    rename_files(&disk, &other, &one);
    let engine = bench.open();
    assert_eq!(all(&engine, "t", 0, 0).await, [(0, "kept".to_owned())]);
    assert_eq!(offsets(&produce(&engine, "t", vec![to(1, "new")]).await), [0]);
}

fn rename_files(disk: &SimStorage, from: &str, to: &str) {
    for path in disk.paths().into_iter().filter(|path| path.contains(from)) {
        let target = path.replace(from, to);
        disk.rename(std::path::Path::new(&path), std::path::Path::new(&target)).expect("renamed");
    }
}

#[tokio::test]
async fn a_file_that_cannot_be_opened_makes_only_its_partition_unavailable() {
    for is_clean in [true, false] {
        let (bench, disk) = Bench::sim();
        let [t, _] = written(&bench).await;
        if !is_clean {
            disk.remove("data/clean-shutdown");
        }
        let path = format!("data/log/{t}/1/{:020}.log", 0);
        disk.deny(&path);
        let engine = bench.open();
        let error = try_all(&engine, "t", 1, 0).await.expect_err("its file is closed to the broker");
        assert!(matches!(&error, FetchError::Unavailable(_)) && error.to_string().contains(&path), "{error}");
        assert!(produce(&engine, "t", vec![to(1, "new")]).await.records[0].is_err());
        is_whole(&engine, "t", 0).await;
        assert_eq!(offsets(&produce(&engine, "t", vec![to(2, "new")]).await), [5]);
        engine.close().await.expect("closed");
        drop(engine);
        disk.heal();
        is_whole(&bench.open(), "t", 1).await;
    }
}

#[tokio::test]
async fn the_parent_of_the_data_directory_need_not_be_readable() {
    let (_, disk) = Bench::sim();
    disk.create_dir("parent".as_ref()).expect("created");
    disk.deny("parent");
    let bench = Bench::on(disk, "parent/data");
    written(&bench).await;
    is_whole(&bench.open(), "u", 0).await;
}
