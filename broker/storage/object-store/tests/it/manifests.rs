//! Changes of manifests, with their pages.

use levada_model::{LeaderEpoch, Offset, Timestamp};
use levada_object_store::{Call, Entry, Faults, SimStore, Tier, names};

use crate::partition::{Partition, key_of, tier_of};

#[tokio::test]
async fn a_manifest_has_what_was_added_and_neither_replaced_nor_dropped() {
    let double = SimStore::new(0);
    let tier = Partition::in_double(&double).await.tier;
    // The start, the new objects by their numbers, and the pages after that.
    let steps = [
        (0, 0..1023, 0),
        (0, 1022..1023, 0),
        (0, 1023..1024, 1),
        (5, 1024..2100, 3),
        (1005, 0..0, 3),
        (5120, 0..0, 2),
        (5120, 1500..1501, 1),
        (10_240, 0..0, 0),
    ];
    let mut expected = Vec::<Entry>::new();
    let mut previous = None;
    for (start, numbers, pages) in steps {
        let added: Vec<_> = numbers.map(entry).collect();
        expected.retain(|old| old.end > Offset(start) && added.first().is_none_or(|new| old.base < new.base));
        expected.extend(added.clone());
        let published = tier.put_manifest(1, previous.as_deref(), Offset(start), added).await;
        let published = published.expect("it works").expect("objects are left");
        check(&tier, &published, &expected, pages).await;
        previous = Some(published.name);
    }
    let puts = double.calls(Call::Put);
    assert_eq!(tier.put_manifest(1, previous.as_deref(), Offset(15_010), Vec::new()).await, Ok(None));
    assert_eq!(double.calls(Call::Put), puts);
}

#[tokio::test]
async fn a_gap_or_an_overlap_is_never_written() {
    let double = SimStore::new(0);
    let tier = Partition::in_double(&double).await.tier;
    let first = put(&tier, None, 0, vec![entry(0), entry(1)]).await;
    let puts = double.calls(Call::Put);
    let cases = [
        (0, vec![entry(3)]),
        (25, vec![entry(3)]),
        (0, vec![Entry { base: Offset(15), ..entry(2) }]),
        (0, vec![entry(2), entry(4)]),
    ];
    for (start, added) in cases {
        let error = tier.put_manifest(1, Some(&first), Offset(start), added).await.expect_err("it does not fit");
        assert!(error.to_string().contains("the upload does not continue it"), "{error}");
    }
    assert_eq!(double.calls(Call::Put), puts);

    // After a truncation inside a batch above the end, the old manifest is of no use, and may as well be lost.
    double.fail_next(Call::Get, "");
    let after = put(&tier_of(&double.root()), Some(&first), 35, vec![entry(3)]).await;
    assert!(tier.objects(&after).await.is_err(), "the planned failure was still to come");
    assert_eq!(tier.last_object(&after).await.map(|last| last.base), Ok(Offset(30)));
}

#[tokio::test]
async fn a_search_loads_only_the_pages_that_it_needs_and_the_sweep_trusts_no_cache() {
    let double = SimStore::new(0);
    let manifest = put(&Partition::in_double(&double).await.tier, None, 0, (0..2048).map(entry).collect()).await;
    let tier = tier_of(&double.root());
    let mut seen = Vec::new();
    let mut is_third = |object: &Entry| {
        seen.push(object.base.0);
        seen.len() == 3
    };
    let found = tier.find_object(&manifest, Offset(10_225), &mut is_third).await.expect("it works");
    assert_eq!((found.map(|found| found.base), seen), (Some(Offset(10_240)), vec![10_220, 10_230, 10_240]));
    assert_eq!(double.calls(Call::Get), 3, "the manifest, and two of its three pages");

    double.set_faults(Faults { is_down: true, ..Faults::default() });
    assert!(tier.last_object(&manifest).await.is_ok());
    assert!(tier.reach(&manifest).await.is_err() && tier.objects(&manifest).await.is_err());
}

#[test]
fn a_timestamp_in_the_future_does_not_keep_an_object() {
    let newest = [1, 50, 101, i64::MIN]
        .map(|largest| Entry { largest_timestamp: Timestamp(largest), ..entry(0) }.newest(Timestamp(100)).0);
    assert_eq!(newest, [9, 50, 9, 9]);
}

async fn check(tier: &Tier, published: &Entry, expected: &[Entry], pages: usize) {
    let Entry { name: manifest, base, end, last_epoch, bytes, .. } = published;
    let last = expected.last().expect("not empty");
    assert_eq!((*base, *end, *last_epoch), (expected[0].base, last.end, last.last_epoch));
    assert_eq!(*bytes, expected.iter().map(|object| object.bytes).sum::<u64>());
    assert!(tier.objects(manifest).await.expect("it works") == expected);
    let reached = tier.reach(manifest).await.expect("it works");
    let (lists, objects) = reached.split_at(1 + pages);
    assert!(lists.iter().all(|(key, _)| key.ends_with(".manifest")));
    assert!(objects.iter().map(|(key, _)| key.clone()).eq(expected.iter().map(|object| key_of(&object.name))));
}

async fn put(tier: &Tier, previous: Option<&str>, start: u64, added: Vec<Entry>) -> String {
    tier.put_manifest(1, previous, Offset(start), added).await.expect("it works").expect("objects are left").name
}

/// The entry of an object with ten offsets, which is not in the store.
fn entry(number: u64) -> Entry {
    Entry {
        name: names::file(1, "batches"),
        base: Offset(10 * number),
        end: Offset(10 * number + 10),
        bytes: 100 + number,
        footer_bytes: 50,
        largest_timestamp: Timestamp(0),
        first_append: Timestamp(5),
        last_append: Timestamp(9),
        last_epoch: LeaderEpoch(number as i32 / 100),
    }
}
