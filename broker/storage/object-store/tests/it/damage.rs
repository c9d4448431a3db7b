//! Damaged, missing and misplaced files: a reader gets an error that names the file, and never other records.

use std::assert_matches;

use bytes::{BufMut, Bytes};
use levada_log::crc32c;
use levada_model::{Offset, PartitionIndex};
use levada_object_store::{SimStore, StoreError, names};

use crate::partition::{Partition, STORE, TOPIC, key_of, path_of, replay, tier_of};

#[tokio::test]
async fn every_flipped_bit_and_every_missing_file_is_reported() {
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    let object = partition.add_object(2, 5).await;
    let manifest = partition.publish().await;
    for path in [path_of(&object.name), path_of(&manifest)] {
        for position in 0..double.object(&path).expect("it exists").len() {
            let copy = double.copy();
            copy.damage(&path, position);
            let error = first_error(&copy, &manifest).await;
            assert_matches!(&error, StoreError::Damaged { url, .. } if url.ends_with(&path), "{position}: {error}");
        }
        let copy = double.copy();
        copy.remove(&path);
        assert_eq!(first_error(&copy, &manifest).await, StoreError::Missing { url: format!("s3://sim/{path}") });
    }
}

#[tokio::test]
async fn a_whole_file_in_the_wrong_place_is_reported() {
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    let first = partition.add_object(1, 5).await;
    let second = partition.add_object(1, 5).await;
    let manifest = partition.publish().await;
    let store = double.root().store(STORE);
    store.put(&key_of(&first.name), double.object(&path_of(&second.name)).expect("it exists")).await.expect("it works");
    assert!(first_error(&double, &manifest).await.to_string().contains("not the object that the manifest describes"));

    let moved = format!("{}/{manifest}", names::tier_directory(TOPIC, PartitionIndex(0)));
    store.put(&moved, double.object(&path_of(&manifest)).expect("it exists")).await.expect("it works");
    let error = store.tier(TOPIC, PartitionIndex(0)).reach(&manifest).await.expect_err("it is misplaced");
    assert!(error.to_string().contains("it belongs to partition 3"), "{error}");
}

#[tokio::test]
async fn impossible_json_with_a_right_checksum_is_reported() {
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    let object = partition.add_object(2, 5).await;
    let manifest = partition.publish().await;
    let listing = (&manifest, 0);
    let footer = (&object.name, object.bytes as usize);
    let cases = [
        (listing, r#""format":1"#, r#""format":2"#, "needs a newer version"),
        (listing, r#""pages":[]"#, r#""pages":{}"#, "its JSON is unknown"),
        (listing, r#""name":""#, r#""name":"../"#, "an impossible one"),
        (listing, r#""end":2"#, r#""end":0"#, "an impossible one"),
        (listing, r#""bytes":146"#, r#""bytes":18446744073709551615"#, "an impossible one"),
        (footer, r#""format":1"#, r#""format":2"#, "needs a newer version"),
        (footer, r#""position":0"#, r#""position":9"#, "not the object"),
        (footer, r#""base":0"#, r#""base":1"#, "not the object"),
    ];
    for ((name, start), old, new, expected) in cases {
        let copy = double.copy();
        let stored = double.object(&path_of(name)).expect("it exists");
        let json = str::from_utf8(&stored[start..stored.len() - 12]).expect("JSON").replace(old, new);
        let mut changed = [&stored[..start], json.as_bytes()].concat();
        changed.put_u32(json.len() as u32);
        changed.put_u32(crc32c(json.as_bytes()));
        changed.put_slice(b"LVOB");
        copy.root().store(STORE).put(&key_of(name), Bytes::from(changed)).await.expect("it works");
        let error = first_error(&copy, &manifest).await;
        assert!(error.is_damage() && error.to_string().contains(expected), "{new}: {error}");
    }
}

/// The error of a reader, which must also be that of a restore.
async fn first_error(double: &SimStore, manifest: &str) -> StoreError {
    let tier = tier_of(&double.root());
    let error = replay(&tier, manifest, Offset(0), Offset(2)).await.expect_err("it is found");
    let downloaded = async { tier.download(&tier.objects(manifest).await?[0]).await }.await;
    assert_eq!(downloaded.as_ref().err(), Some(&error));
    error
}
