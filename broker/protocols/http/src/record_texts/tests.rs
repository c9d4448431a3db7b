//! Which reads get a shared text, and how long it counts as memory.

use levada_log::{Batch, BatchBuilder, NewBatch};
use levada_model::{ByteBudget, Compression, LeaderEpoch, Record, Timestamp, TopicId};
use uuid::Uuid;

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

async fn replay(texts: &Arc<ReplayTexts>, topic: u128, fetched: &Fetched, form: ValueForm) -> Arc<RecordObjects> {
    let name = TopicName::new("t").expect("a name");
    let topic = (TopicId(Uuid::from_u128(topic)), &name);
    texts.objects(&Principal::broker(), topic, fetched, form).await.expect("it is small")
}

#[tokio::test]
async fn a_replay_finds_only_the_text_of_the_same_topic_form_partition_and_batches() {
    let texts = Arc::default();
    let fetched = one_record("1".to_owned());
    let written = replay(&texts, 1, &fetched, ValueForm::Auto).await;
    for (case, topic, fetched, form) in [
        ("topic", 2, fetched.clone(), ValueForm::Auto),
        ("form", 1, fetched.clone(), ValueForm::Base64),
        ("partition", 1, Fetched { partition: PartitionIndex(1), ..fetched.clone() }, ValueForm::Auto),
        ("same", 1, fetched, ValueForm::Auto),
        ("batch", 1, one_record("2".to_owned()), ValueForm::Auto),
    ] {
        assert_eq!(Arc::ptr_eq(&replay(&texts, topic, &fetched, form).await, &written), case == "same", "{case}");
    }
}

#[tokio::test]
async fn replays_keep_the_newest_texts_that_fit() {
    let texts = Arc::default();
    let fetched = one_record("x".repeat(3 << 20));
    let mut written = Vec::new();
    for topic in 0..7 {
        written.push(Arc::downgrade(&replay(&texts, topic, &fetched, ValueForm::Text).await));
    }
    let kept: Vec<_> = written.iter().map(|text| text.strong_count() > 0).collect();
    assert_eq!(kept, [false, false, true, true, true, true, true]);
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
