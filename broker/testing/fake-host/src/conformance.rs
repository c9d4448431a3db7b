//! Conformance suites: tests that every implementation of a trait of `levada_extension` must pass.

mod aggregator;
mod assignor;

use bytes::Bytes;
use levada_extension::{
    CallBatch, CallSection, ModuleResultLimits, Moment, Partitioner, Transform, Verdict, check_partitions,
    check_verdicts,
};
use levada_model::{Header, PartitionIndex, Record, Timestamp, TopicName};

pub use aggregator::aggregator;
pub use assignor::assignor;

const MOMENT: Moment = Moment { time: Timestamp(1_700_000_000_000), seed: 42 };

/// Different records: JSON with a number `n` and other values, plain text, arbitrary bytes, null and empty parts,
/// headers.
fn some_records() -> Vec<(Timestamp, Record)> {
    let mut records: Vec<Record> = Vec::new();
    for n in -3_i64..4 {
        records.push(text(&format!("key-{}", n.rem_euclid(3)), json(n * 7)));
    }
    let headers = [("a", Some(Bytes::from_static(b"1"))), ("a", None), ("\u{fc}", Some(Bytes::from_static(b"\xff\0")))];
    let headers = headers.map(|(name, value)| Header { name: name.to_owned(), value }).to_vec();
    records.extend([
        Record { key: None, value: Some(json(12).into()), headers },
        Record { key: Some(Bytes::new()), value: None, headers: vec![] },
        Record { key: None, value: Some(Bytes::new()), headers: vec![] },
        Record {
            key: Some(Bytes::from_static(b"\xff\0")),
            value: Some(Bytes::from_static(b"\xff\xfe")),
            headers: vec![],
        },
        text("key-1", "plain words".to_owned()),
        text("key-2", "{\"n\":\"no number\"}".to_owned()),
        text("key-0", format!("{}1{}", "[".repeat(100), "]".repeat(100))),
        text("key-0", json(5)),
    ]);
    records.into_iter().zip(0..).map(|(record, i)| (Timestamp(MOMENT.time.0 - 50 + 10 * i), record)).collect()
}

fn json(n: i64) -> String {
    format!("{{\"n\":{n},\"s\":\"text-{n}\",\"list\":[{n},{{\"n\":null}}]}}")
}

fn text(key: &str, value: String) -> Record {
    Record { key: Some(key.to_owned().into()), value: Some(value.into()), headers: vec![] }
}

fn batch(sections: &[&[(Timestamp, Record)]]) -> CallBatch {
    let topic = TopicName::new("conformance").expect("within the rule");
    let mut batch = CallBatch { moment: MOMENT, sections: Vec::new() };
    for (partition, records) in (0..).map(PartitionIndex).zip(sections) {
        batch.sections.push(CallSection::unstored(topic.clone(), partition, records));
    }
    batch
}

/// Runs the suite for [`Partitioner`].
///
/// # Panics
/// At the first rule that `partitioner` breaks.
pub fn partitioner(partitioner: &dyn Partitioner) {
    let texts: Vec<String> = (0..500).map(|i| format!("key-{}", i % 97)).collect();
    let mut keys: Vec<Option<&[u8]>> = texts.iter().map(|text| Some(text.as_bytes())).collect();
    keys.extend([None, Some(&b""[..]), None, Some(&[0xff, 0x00][..])]);
    for partition_count in [1, 2, 3, 10, 10_000] {
        let first = partitioner.partition(&keys, partition_count);
        check_partitions(&first, keys.len(), partition_count).expect("one valid partition for each key");
        let again = partitioner.partition(&keys, partition_count);
        for (i, key) in keys.iter().enumerate() {
            assert!(key.is_none() || first[i] == again[i], "key {i} got another partition in the second call");
            let j = keys.iter().position(|other| other == key).expect("the key itself");
            assert!(key.is_none() || first[i] == first[j], "the equal keys {i} and {j} got different partitions");
        }
    }
    assert_eq!(partitioner.partition(&[], 3), Vec::<PartitionIndex>::new(), "no keys, no partitions");
}

/// Runs the suite for [`Transform`]. It must return verdicts for all kinds of records.
///
/// # Panics
/// At the first rule that `transform` breaks.
pub fn transform(transform: &dyn Transform) {
    let records = some_records();
    assert_eq!(verdicts(transform, &batch(&[])), [], "no records, no verdicts");

    let whole = batch(&[&records[..]]);
    let all = verdicts(transform, &whole);
    assert_eq!(verdicts(transform, &whole), all, "equal calls had different results");

    let (front, back) = records.split_at(records.len() / 3);
    assert_eq!(verdicts(transform, &batch(&[front, back])), all, "verdicts depend on how a batch is cut into sections");
    for (index, record) in records.iter().enumerate() {
        let alone = verdicts(transform, &batch(&[std::slice::from_ref(record)]));
        assert_eq!(alone, all[index..=index], "the verdict on record {index} depends on the records around it");
    }
    let backwards: Vec<_> = records.iter().rev().cloned().collect();
    let mut turned = verdicts(transform, &batch(&[&backwards]));
    turned.reverse();
    assert_eq!(turned, all, "verdicts depend on the order of the records");

    let many: Vec<_> = std::iter::repeat_n(records, 70).flatten().collect();
    let repeated: Vec<_> = std::iter::repeat_n(all, 70).flatten().collect();
    assert_eq!(verdicts(transform, &batch(&[&many])), repeated, "the verdicts for a large batch differ");
}

/// The checked result, with a verdict for each record.
fn verdicts(transform: &dyn Transform, batch: &CallBatch) -> Vec<Verdict> {
    let count = batch.record_count();
    let answer = transform.transform(batch).unwrap_or_else(|fault| panic!("no result for {count} records: {fault}"));
    check_verdicts(&answer, count, &ModuleResultLimits::default()).expect("a valid result");
    answer.into_each(count)
}
