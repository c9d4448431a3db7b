//! Who shares a text, and how much memory the texts have.

use levada_log::{BatchBuilder, NewBatch};
use levada_model::{ByteBudget, Compression, LeaderEpoch, Record, Timestamp};
use uuid::Uuid;

use super::*;

/// A subscription of a topic `t` with this id.
pub(crate) fn subscribe(all: &RecordTexts, id: u128, form: ValueForm) -> Arc<TopicTexts> {
    all.join(TopicId(Uuid::from_u128(id)), TopicName::new("t").expect("a name"), form)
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

fn one_record(offset: u64, value: &str, compression: Compression) -> Fetched {
    let mut builder = BatchBuilder::new(NewBatch { compression, ..NewBatch::default() }, 0);
    builder.push(Timestamp(1), &Record { value: Some(value.to_owned().into()), ..Record::default() });
    read_of(vec![builder.finish().expect("it is compressed in memory").stamp(Offset(offset), LeaderEpoch(0))])
}

async fn text(texts: &Arc<TopicTexts>, fetched: &Fetched) -> Option<Arc<BatchText>> {
    Some(Arc::clone(&texts.read(fetched).await?.texts[0].0))
}

#[tokio::test]
async fn a_text_is_written_once_for_the_same_topic_form_partition_and_batch() {
    let all = RecordTexts::default();
    let fetched = one_record(0, "1", Compression::None);
    let first = subscribe(&all, 1, ValueForm::Auto);
    let other_form = [(); 2].map(|()| subscribe(&all, 1, ValueForm::Base64));
    let other_topic = [(); 2].map(|()| subscribe(&all, 2, ValueForm::Auto));
    assert!(text(&first, &fetched).await.is_none(), "no other subscription could use it");
    let second = subscribe(&all, 1, ValueForm::Auto);
    let written = text(&first, &fetched).await.expect("it is shared");
    for (texts, fetched, is_same) in [
        (&other_form[0], fetched.clone(), false),
        (&other_topic[0], fetched.clone(), false),
        (&second, Fetched { partition: PartitionIndex(1), ..fetched.clone() }, false),
        (&second, fetched, true),
        (&second, one_record(0, "2", Compression::None), false),
    ] {
        assert_eq!(Arc::ptr_eq(&text(texts, &fetched).await.expect("it is shared"), &written), is_same);
    }
    drop((first, second, other_form, other_topic));
    assert_eq!((Arc::strong_count(&written), all.0.lock().bytes), (1, 0), "the last subscription frees all");
}

#[tokio::test]
async fn texts_stay_within_the_cache_and_the_memory_for_reads() {
    let all = RecordTexts::default();
    let value = "x".repeat(1 << 20);
    let [texts, _other] = [(); 2].map(|()| subscribe(&all, 1, ValueForm::Base64));
    for offset in 0..20 {
        assert!(text(&texts, &one_record(offset, &value, Compression::None)).await.is_some());
    }
    let kept: Vec<_> = all.0.lock().order.iter().map(|key| key.2.0).collect();
    assert_eq!(kept, Vec::from_iter(9..20), "the newest that fit");
    assert!(text(&texts, &one_record(20, &value.repeat(5), Compression::Zstd)).await.is_none(), "it is too large");

    let reads = ByteBudget::new(2 << 20, 0);
    let fetched = Fetched { held: Some(Arc::new(reads.join())), ..one_record(19, &value, Compression::None) };
    let stalled = texts.read(&fetched).await.expect("it fits").take(1, |_| true);
    assert!(reads.used_bytes() > value.len() && texts.read(&fetched).await.is_none());
    drop(stalled);
    assert_eq!(reads.used_bytes(), 0);
}
