//! What every kind of store must do.
//!
//! With `LEVADA_S3_ENDPOINT=http://127.0.0.1:PORT`, the suite also runs on that server. It needs the bucket `levada`
//! there, and the keys of [`options_for`]. Without such a server, a mock checks the error for a missing bucket.

use std::assert_matches;
use std::fs;
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;
use levada_model::{Offset, StoreId, Timestamp};
use levada_object_store::{Listed, SimStore, Store, StoreError, StoreOptions, StoreRoot, StoreUrl};
use levada_threads::random_id;

use crate::partition::{MIB, Partition, STORE, key_of, replay};
use crate::s3::{assert_error_has_remedy, options_for};

#[tokio::test]
async fn the_double_passes() {
    run(&SimStore::new(0).root()).await;
}

#[tokio::test]
async fn a_directory_passes_also_with_an_odd_path() {
    let parent = tempfile::tempdir().expect("a directory");
    let root = in_directory(&parent.path().join("gone/../größe 100%25 #1?/store"));
    assert_eq!(fs::read_dir(parent.path()).expect("it exists").count(), 0, "to open is to create nothing");
    run(&root).await;
    assert!(parent.path().join("größe 100%25 #1?/store").is_dir());
}

#[tokio::test]
async fn an_s3_server_passes_if_one_is_named() {
    let Ok(endpoint) = std::env::var("LEVADA_S3_ENDPOINT") else {
        assert_error_has_remedy(404, "NoSuchBucket", 1, "; create the bucket, or correct --store-url").await;
        return;
    };
    let root = StoreRoot::open(&options_for(&endpoint, &format!("s3://levada/suite/{}", random_id())));
    run(&root.expect("valid options")).await;

    let misnamed = StoreRoot::open(&options_for(&endpoint, "s3://no-such-bucket")).expect("valid options").store(STORE);
    for result in [misnamed.create().await, misnamed.check().await, misnamed.list("").await.map(drop)] {
        assert!(cause_of(result).ends_with("create the bucket, or correct --store-url"));
    }
}

#[tokio::test]
async fn a_directory_that_cannot_be_written_is_unavailable_until_a_write_succeeds() {
    let parent = tempfile::tempdir().expect("a directory");
    let file = tempfile::NamedTempFile::new_in(&parent).expect("a file");
    let store = in_directory(file.path()).store(STORE);
    assert!(cause_of(store.create().await).contains("Not a directory"));
    assert!(store.root().failure().is_some());
    drop(file);
    assert_eq!((store.create().await, store.root().failure()), (Ok(()), None));
}

#[tokio::test]
async fn only_old_staging_files_and_old_empty_directories_are_removed() {
    const HOUR: Duration = Duration::from_secs(3600);
    let parent = tempfile::tempdir().expect("a directory");
    let store = in_directory(parent.path()).store(STORE);
    let files =
        [("tier/t/0/a#1", 1), ("tier/t/0/b#12", 9), ("tier/t/0/c", 1), ("tier/t/0/d#x", 1), ("tier/u/0/e#1", 1)];
    let directory = parent.path().join(STORE.to_string());
    for (key, hours) in files {
        store.put("new", Bytes::new()).await.expect("it works");
        let path = directory.join(key);
        fs::create_dir_all(path.parent().expect("a parent")).expect("it works");
        fs::rename(directory.join("new"), &path).expect("it works");
        fs::File::open(path).and_then(|file| file.set_modified(UNIX_EPOCH + hours * HOUR)).expect("it works");
    }
    assert_eq!(store.remove_staging_files(Timestamp(10 * 3_600_000)).await, Ok(2));
    assert_eq!(files.map(|(key, _)| directory.join(key).exists()), [false, true, true, true, false]);
    assert!(directory.join("tier/u/0").exists());
    assert_eq!(store.remove_staging_files(Timestamp(i64::MAX)).await, Ok(1));
    assert!(!directory.join("tier/u").exists() && directory.join("tier/t/0/c").exists());
}

pub(crate) fn cause_of(result: Result<(), StoreError>) -> String {
    match result {
        Err(StoreError::Unavailable { cause, .. }) => cause,
        other => panic!("the store is not unavailable: {other:?}"),
    }
}

fn in_directory(path: &std::path::Path) -> StoreRoot {
    StoreRoot::open(&StoreOptions::new(StoreUrl::directory(path).expect("a path"))).expect("valid options")
}

async fn run(root: &StoreRoot) {
    let store = root.store(STORE);
    without_its_marker_a_store_is_unavailable_and_not_damaged(&store).await;
    objects_are_read_whole_and_in_parts(&store).await;
    listings_are_sorted_and_show_what_was_not_deleted(&store).await;
    a_tier_is_read_back_and_a_cut_object_is_damage(&store).await;
    assert_eq!(root.failure(), None);
}

async fn without_its_marker_a_store_is_unavailable_and_not_damaged(store: &Store) {
    assert_eq!(store.root().store_ids().await, Ok(Vec::new()));
    for result in [store.check().await, store.get("a").await.map(drop), store.list("backups").await.map(drop)] {
        assert!(cause_of(result).starts_with("it is missing; check that --store-url"));
    }
    assert!(store.root().failure().is_some());
    store.create().await.expect("it works");
    assert_eq!((store.check().await, store.root().failure()), (Ok(()), None));

    let other = store.root().store(StoreId(random_id()));
    other.put("tier/a", Bytes::new()).await.expect("it works");
    assert_eq!(store.root().store_ids().await, Ok(vec![STORE]));
    let own = store.get("store.json").await.expect("it exists");
    for (marker, expected) in [(own, "it belongs to the object store"), ("{".into(), "it is damaged")] {
        other.put("store.json", marker).await.expect("it works");
        assert!(cause_of(other.check().await).starts_with(expected));
    }
}

async fn objects_are_read_whole_and_in_parts(store: &Store) {
    assert_eq!(store.get("one").await, Err(StoreError::Missing { url: format!("{}/{STORE}/one", store.root().url()) }));
    let before = store.root().stats();
    for content in ["", "0123456789"] {
        store.put("one", content.into()).await.expect("it works");
        assert_eq!(store.get("one").await, Ok(content.into()));
    }
    let after = store.root().stats();
    assert_eq!(
        (after.uploaded_bytes - before.uploaded_bytes, after.downloaded_bytes - before.downloaded_bytes),
        (10, 10)
    );
    for (range, expected) in [(2..5, "234"), (0..99, "0123456789"), (8..11, "89"), (10..11, ""), (50..60, "")] {
        assert_eq!(store.get_range("one", range).await, Ok(expected.into()));
    }
}

async fn listings_are_sorted_and_show_what_was_not_deleted(store: &Store) {
    let keys = ["d/b/2", "d/a/1", "d/b/c/3", "d/top", "d-other/4"].map(String::from);
    for key in &keys {
        store.put(key, key.clone().into()).await.expect("it works");
    }
    let listed = keys.clone().map(|key| Listed { bytes: key.len() as u64, key });
    assert_eq!(store.list("d").await, Ok([1, 0, 2, 3].map(|index| listed[index].clone()).into()));
    assert_eq!(store.list("none").await, Ok(Vec::new()));
    assert_eq!(store.list_directories("d").await, Ok(vec!["a".to_owned(), "b".to_owned()]));

    store.delete(&[&["never".to_owned()], &keys[..4]].concat()).await.expect("a missing object is no error");
    let all = store.list("").await.expect("it works");
    assert_eq!(all.iter().map(|object| &object.key).collect::<Vec<_>>(), ["d-other/4", "one", "store.json"]);
}

async fn a_tier_is_read_back_and_a_cut_object_is_damage(store: &Store) {
    let mut partition = Partition::in_store(store).await;
    let large = partition.add_object(9, MIB / 4).await;
    let cut = partition.add_object(3, 100).await;
    let manifest = partition.publish().await;
    let tier = &partition.tier;
    let mut reached = tier.reach(&manifest).await.expect("it works");
    reached.sort();
    let listed = store.list("tier").await.expect("it works");
    assert_eq!(reached, listed.into_iter().map(|object| (object.key, object.bytes)).collect::<Vec<_>>());

    store.put(&key_of(&cut.name), "short".into()).await.expect("it works");
    assert!(replay(tier, &manifest, Offset(0), large.end).await.expect("it works") == partition.batches[..9]);
    assert!(tier.download(&large).await.expect("it works").batches == partition.batches[..9]);
    for error in [tier.load(&manifest, cut.base).await.err(), tier.download(&cut).await.err()] {
        assert_matches!(&error, Some(StoreError::Damaged { cause, .. }) if cause.contains("cut off"));
    }
}
