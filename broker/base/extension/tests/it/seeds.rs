//! The seeds of records.

use std::collections::BTreeSet;

use levada_extension::{CallBatch, CallSection, Moment};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TopicName};

fn batch(seed: u64, partition: u32, offsets: &[u64]) -> CallBatch {
    let records: Vec<_> = offsets.iter().map(|offset| (Offset(*offset), Timestamp(0), Record::default())).collect();
    let section = CallSection::at_offsets(TopicName::new("t").expect("a name"), PartitionIndex(partition), &records);
    CallBatch { moment: Moment { time: Timestamp(0), seed }, sections: vec![section] }
}

fn seeds(batches: &[CallBatch]) -> Vec<u64> {
    batches.iter().flat_map(CallBatch::record_seeds).map(|seed| seed.0).collect()
}

#[test]
fn a_seed_follows_from_use_position_and_place_and_not_from_the_batch() {
    let offsets = [0, 1, 1, 1];
    let all = seeds(&[batch(0, 0, &offsets), batch(1, 0, &offsets), batch(0, 1, &offsets)]);
    assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), 12);
    let (front, back) = batch(0, 0, &offsets).halves().expect("valid records");
    assert_eq!(seeds(&[front, back]), all[..4]);
}

#[test]
fn the_items_of_one_record_have_different_seeds_also_in_two_calls() {
    let (front, back) = batch(0, 0, &[7; 6]).halves().expect("valid records");
    assert_eq!(seeds(&[front, back]).into_iter().collect::<BTreeSet<_>>().len(), 6);
}
