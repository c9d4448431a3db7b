//! The objects of a compacted topic: when an upload continues them, and when it replaces them all.

use levada_engine::ProduceRecord;
use levada_harness::{eventually, pass};
use levada_model::limits;
use levada_object_store::Call;
use serde_json::json;

use super::{create_on, elect_unclean, hold_back, objects, row, set_store_down};
use crate::support::*;

async fn create_compacted(site: &Site, replicas: &[u32], segment_bytes: usize) {
    let settings = [
        ("cleanup.policy", json!("compact")),
        ("delete.retention.ms", json!(1_000)),
        ("segment.bytes", json!(segment_bytes)),
        ("local.retention.bytes", json!(-2)),
    ];
    create_on(site, &[replicas], &settings).await;
}

/// Each record fills more than half an object of the smallest size, so no upload replaces the last one.
async fn put(site: &Site, key: &str, text: &str) {
    offsets(&produce(&site.node(1), "t", vec![record(key, &format!("{text:<600}"))]).await);
}

async fn compact(site: &Site) {
    site.node(1).compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
}

/// Makes a backup, and returns the values in its objects. A tombstone is empty.
async fn stored(site: &Site) -> Vec<String> {
    assert_eq!(site.back_up().await.behind, []);
    let mut texts = Vec::new();
    for object in objects(site).await {
        for batch in super::tier(site).download(&object).await.expect("it is whole").batches {
            let values = batch.records().expect("records").map(|read| read.expect("a record").record.value);
            texts.extend(values.map(|value| String::from_utf8_lossy(&value.unwrap_or_default()).trim().to_owned()));
        }
    }
    texts
}

#[test]
fn objects_are_continued_with_a_tombstone_and_replaced_once_the_log_has_dropped_one_that_they_lack() {
    for (has_expired, expected) in [(false, &["old", "a", "", "b"][..]), (true, &["a", "b"])] {
        on_site(1, async |site| {
            create_compacted(&site, &[1], 1_024).await;
            put(&site, "gone", "old").await;
            put(&site, "stays", "a").await;
            assert_eq!(stored(&site).await, ["old", "a"]);
            set_store_down(&site, true);
            let mut tombstone = record("gone", "");
            tombstone.record.value = None;
            produce(&site.node(1), "t", vec![tombstone]).await;
            for _ in 0..=u8::from(has_expired) {
                put(&site, "last", "b").await;
                compact(&site).await;
                pass(2 * SECOND).await;
            }
            set_store_down(&site, false);
            assert_eq!(stored(&site).await, expected);
        });
    }
}

#[test]
fn an_upload_pauses_compaction_and_is_given_up_if_an_operator_forces_a_pass() {
    on_site(1, async |site| {
        create_compacted(&site, &[1], 1_024).await;
        let paused = site.bucket.pause_after(Call::Put, ".batches");
        for text in ["a", "b", "c"] {
            put(&site, "key", text).await;
        }
        paused.reached().await;
        site.node(1).run_compaction();
        assert_eq!(all(&site.node(1), "t", 0, 0).await.len(), 3);
        compact(&site).await;
        drop(paused);
        assert_eq!(stored(&site).await, ["c"], "the first object has a record that the pass has removed");
    });
}

#[test]
fn a_part_of_a_compacted_log_is_not_published() {
    on_site(1, async |site| {
        create_compacted(&site, &[1], 1_024).await;
        let paused = site.bucket.pause_after(Call::Put, ".batches");
        for text in ["a", "b", "c"] {
            put(&site, "key", text).await;
        }
        paused.reached().await;
        // So many failures end the upload, while the PUT of a manifest would succeed.
        (0..3).for_each(|_| site.bucket.fail_next(Call::Put, ".batches"));
        drop(paused);
        eventually("it is published", async || row(&site).manifest.is_some()).await;
        assert_eq!((row(&site).end.0, paths(&site, ".manifest").len()), (3, 1));
    });
}

#[test]
fn objects_with_records_that_an_unclean_election_has_lost_are_replaced() {
    on_site(3, async |site| {
        create_compacted(&site, &[2, 3], 1_024).await;
        put(&site, "one", "a").await;
        hold_back(&site, 3).await;
        put(&site, "two", "lost").await;
        assert_eq!(stored(&site).await, ["a", "lost"]);
        set_store_down(&site, true);
        site.kill(2);
        elect_unclean(&site).await;
        put(&site, "three", "b").await;
        // So that the leader waits for its next try when the backup comes, whose target the old row has reached.
        pass(22 * SECOND).await;
        set_store_down(&site, false);
        assert_eq!(stored(&site).await, ["a", "b"]);
    });
}

#[test]
fn objects_that_are_mostly_garbage_or_have_a_damaged_manifest_are_replaced() {
    on_site(1, async |site| {
        create_compacted(&site, &[1], limits::TIER_OBJECT_BYTES_MAX).await;
        let large: ProduceRecord = record("key", &"x".repeat(1_000_000));
        for _ in 0..limits::TIER_OBJECT_BYTES_MAX / 1_000_000 + 2 {
            offsets(&produce(&site.node(1), "t", vec![large.clone()]).await);
        }
        site.back_up().await;
        put(&site, "key", "a").await;
        compact(&site).await;
        assert_eq!(stored(&site).await, ["a"]);

        site.bucket.damage(&paths(&site, &row(&site).manifest.expect("it has objects"))[0], 10);
        put(&site, "other", "b").await;
        assert_eq!(stored(&site).await, ["a", "b"]);
    });
}
