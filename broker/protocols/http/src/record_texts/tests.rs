//! Which reads get a shared text, and how long it counts as memory.

use levada_log::{Batch, BatchBuilder, NewBatch};
use levada_model::{ByteBudget, Compression, LeaderEpoch, Record, Timestamp};

use super::*;

/// The objects of a read of the topic `t`.
pub(crate) fn objects_of(fetched: &Fetched, form: ValueForm) -> Option<Arc<RecordObjects>> {
    RecordObjects::write(fetched.clone(), &TopicName::new("t").expect("a name"), form).map(Arc::new)
}

/// A read of these batches, from offset 0 on.
pub(crate) fn read_of(batches: Vec<Batch>) -> Fetched {
    let end = batches.last().map_or(Offset(0), |last| last.header().next_offset());
    Fetched {
        partition: PartitionIndex(0),
        batches,
        mapped: None,
        filtered: None,
        aborted: Vec::new(),
        from: Offset(0),
        max_records: usize::MAX,
        gaps: Vec::new(),
        next_offset: end,
        high_watermark: end,
        last_stable_offset: end,
        log_start_offset: Offset(0),
        held: None,
        decoder: None,
        unpacked_start: Default::default(),
        leader_epoch: LeaderEpoch(0),
    }
}

fn one_record(value: String) -> Fetched {
    let mut builder = BatchBuilder::new(NewBatch { compression: Compression::Zstd, ..NewBatch::default() }, 0);
    builder.push(Timestamp(1), &Record { value: Some(value.into()), ..Record::default() });
    read_of(vec![builder.finish().expect("it is compressed in memory").stamp(Offset(0), LeaderEpoch(0))])
}

#[test]
fn a_text_that_is_too_large_is_not_shared() {
    assert!(objects_of(&one_record("x".repeat(2 << 20)), ValueForm::Base64).is_some());
    assert!(objects_of(&one_record("x".repeat(7 << 19)), ValueForm::Base64).is_none(), "only its text is too large");
}

#[test]
fn the_memory_of_a_text_is_held_until_its_last_slice_is_sent() {
    let reads = ByteBudget::new(2 << 20, 0);
    let mut held = reads.join();
    assert!(held.set(1_000));
    let fetched = one_record("1".to_owned());
    let objects = objects_of(&fetched, ValueForm::Auto).expect("it is small");
    let stalled = TextRead::new(objects, &fetched, held).take(1, |_| true);
    assert_eq!(reads.used_bytes(), 1_000);
    drop(stalled);
    assert_eq!(reads.used_bytes(), 0);
}
