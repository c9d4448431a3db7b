//! The partitioner: the same partitions as Kafka's, and the check of a result.

use levada_extension::{
    KeyRecord, Keys, Moment, Murmur2, Partitioner, PartitionerError, WithExceptions, check_partitions,
};
use levada_fake_host::conformance;
use levada_model::{PartitionIndex, Timestamp, TopicName};
use proptest::prelude::*;

fn place(key: &str, partition_count: u32) -> u32 {
    Murmur2::default().partition(&[Some(key.as_bytes())], partition_count)[0].0
}

/// The partitions that Kafka's Java client chooses for these keys.
#[test]
fn keys_have_the_partitions_of_kafkas_client() {
    assert_eq!(place("100:48069", 12), 9);
    assert_eq!(place("wu", 10), 0);
    assert_eq!(place("thingäöüÄÖÜ", 10), 2);
    assert_eq!(place("TT0124", 15), 10);
    assert_eq!(place("ключ-7", 6), 1);
    assert_eq!(place("", 6), 3);
}

#[test]
fn the_native_partitioner_passes_the_conformance_suite() {
    conformance::partitioner(&Murmur2::default());
}

#[test]
fn the_partition_of_records_without_a_key_changes_with_each_call() {
    let partitioner = Murmur2::default();
    let calls: Vec<_> = (0..4).map(|_| partitioner.partition(&[None, None], 3)).collect();
    assert!(calls.iter().all(|call| call[0] == call[1]));
    assert_eq!(calls.iter().map(|call| call[0].0).collect::<Vec<_>>(), [0, 1, 2, 0]);
}

#[test]
fn a_partitioner_of_keys_also_accepts_records() {
    let topic = TopicName::new("t").expect("a name");
    let records = ["wu", "TT0124"].map(|key: &'static str| KeyRecord {
        timestamp: Timestamp(1),
        key: Some(key.as_bytes()),
        value: None,
        headers: &[],
    });
    let keys = Keys { topic: &topic, moment: Moment { time: Timestamp(2), seed: 3 }, records: &records };
    let expected = Murmur2::default().partition(&[Some(b"wu"), Some(b"TT0124")], 10);
    assert_eq!(Murmur2::default().place_each(&keys, 10).and_then(WithExceptions::into_result), Ok(expected));
}

#[test]
fn a_wrong_result_is_reported() {
    let two = [PartitionIndex(0), PartitionIndex(3)];
    assert_eq!(check_partitions(&two, 2, 4), Ok(()));
    assert_eq!(check_partitions(&two, 3, 4), Err(PartitionerError::Length { expected: 3, got: 2 }));
    let fault = PartitionerError::OutOfRange { index: 1, partition: PartitionIndex(3), partition_count: 3 };
    assert_eq!(check_partitions(&two, 2, 3), Err(fault));
}

proptest! {
    #[test]
    fn any_key_has_a_valid_partition(key in proptest::collection::vec(any::<u8>(), 0..64), count in 1..10_000_u32) {
        let result = Murmur2::default().partition(&[Some(&key)], count);
        prop_assert_eq!(check_partitions(&result, 1, count), Ok(()));
    }
}
