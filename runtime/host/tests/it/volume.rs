//! Runs modules of each world with many records, and compares the results with native code: 50,000 records, or a
//! million with `LEVADA_SOAK`.

use std::collections::BTreeMap;

use bytes::Bytes;
use levada_extension::{
    AssignorInput, AssignorMember, AssignorPartition, AssignorTopic, CallBatch, CallSection, Group, Groups, Moment,
    Murmur2, Partitioner, TopicPartition, Verdicts,
};
use levada_fixtures::{EVERYTHING, KEYS};
use levada_model::{MemberId, PartitionIndex, Record, Timestamp, TopicId, TopicName};
use uuid::Uuid;

use crate::support::Bench;

const CONFIG: &str = r#"{"at_least":500}"#;
const CALL_RECORDS: u64 = 1_000;

fn count() -> u64 {
    if levada_soak::is_soak() { 1_000_000 } else { 50_000 }
}

/// The number in a record. Some records have none.
fn number(record: u64) -> Option<u64> {
    let scrambled = record.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    (!scrambled.is_multiple_of(50)).then_some(scrambled % 1_000)
}

fn topic() -> TopicName {
    TopicName::new("t").expect("a name")
}

/// The records of one call, from `first`.
fn batch(first: u64) -> CallBatch {
    let records = (first..first + CALL_RECORDS).map(|record| {
        let value = number(record).map_or_else(|| "words".to_owned(), |n| format!("{{\"n\":{n}}}"));
        let key = Some(Bytes::from(record.to_string()));
        (Timestamp(5), Record { key, value: Some(value.into()), headers: vec![] })
    });
    let records: Vec<_> = records.collect();
    let sections = vec![CallSection::unstored(topic(), PartitionIndex(0), &records)];
    CallBatch { moment: moment(), sections }
}

fn moment() -> Moment {
    Moment { time: Timestamp(1), seed: 2 }
}

fn calls() -> impl Iterator<Item = u64> {
    (0..count() / CALL_RECORDS).map(|call| call * CALL_RECORDS)
}

#[test]
fn a_filter_keeps_the_same_records_as_native_code() {
    let bench = Bench::new();
    let transform = bench.module(EVERYTHING).transform(CONFIG).expect("a transform");
    for first in calls() {
        let indexes = 0..u32::try_from(CALL_RECORDS).expect("small");
        let expected = indexes.filter(|index| number(first + u64::from(*index)).is_some_and(|n| n >= 500)).collect();
        assert_eq!(transform.transform(&batch(first)), Ok(Verdicts::Keep(expected)), "from {first}");
    }
}

#[test]
fn a_partitioner_returns_the_same_partitions_as_native_code() {
    let bench = Bench::new();
    let keys = bench.module(KEYS).partitioner("{}").expect("a partitioner");
    for first in calls() {
        let texts: Vec<_> = (first..first + CALL_RECORDS).map(|key| format!("key-{key}")).collect();
        let given: Vec<Option<&[u8]>> = texts.iter().map(|text| Some(text.as_bytes())).collect();
        assert_eq!(keys.partition(&given, 37), Murmur2::default().partition(&given, 37), "from {first}");
    }
}

#[test]
fn an_aggregator_computes_the_same_sums_as_native_code() {
    const GROUPS: u64 = 10;
    let bench = Bench::new();
    let aggregator = bench.module(EVERYTHING).aggregator(CONFIG).expect("an aggregator");
    let mut accumulators: BTreeMap<u64, Bytes> = BTreeMap::new();
    for first in calls() {
        let groups = (0..GROUPS).map(|key| {
            let records = (0..CALL_RECORDS).filter(|index| (first + index) % GROUPS == key);
            let records = records.map(|index| u32::try_from(index).expect("small")).collect();
            group(key, accumulators.get(&key).cloned().into_iter().collect(), records)
        });
        let groups = Groups { moment: moment(), groups: groups.collect() };
        let folded = aggregator.fold(&groups, &batch(first), false).expect("an answer");
        accumulators = (0..).zip(folded).collect();
    }
    let groups = accumulators.into_iter().map(|(key, accumulator)| group(key, vec![accumulator], vec![]));
    let values = aggregator.result(&Groups { moment: moment(), groups: groups.collect() }).expect("an answer");
    let found = values.iter().map(|value| serde_json::from_slice::<f64>(value.as_ref().expect("a row")).expect("JSON"));
    let expected = (0..GROUPS).map(|key| {
        let sum = (0..count()).filter(|record| record % GROUPS == key).filter_map(number).sum::<u64>();
        f64::from(u32::try_from(sum).expect("below 2^32"))
    });
    assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
}

fn group(key: u64, accumulators: Vec<Bytes>, records: Vec<u32>) -> Group {
    Group { key: key.to_string(), window: None, accumulators, records }
}

#[test]
fn an_assignor_returns_the_same_assignment_as_native_code() {
    const PARTITIONS: u32 = 1_000;
    let bench = Bench::new();
    let assignor = bench.module(EVERYTHING).assignor("module:everything", CONFIG).expect("an assignor");
    let topics: Vec<_> =
        (1..=5_u32).map(|number| (TopicId(Uuid::from_u128(number.into())), format!("t{number}"))).collect();
    for round in 0..count() / (u64::from(PARTITIONS) * 5) {
        let count = 3 + usize::try_from(round % 6).expect("small");
        let members = (0..count).map(|member| AssignorMember {
            member_id: MemberId::new(&format!("m{member}")).expect("an id"),
            instance_id: None,
            subscribed: (0..topics.len())
                .filter(|topic| subscribes(member, *topic))
                .map(|topic| topics[topic].0)
                .collect(),
            owned: vec![],
        });
        let described = topics.iter().map(|(topic, name)| AssignorTopic {
            topic: *topic,
            name: TopicName::new(name).expect("a name"),
            partitions: (0..PARTITIONS)
                .map(|partition| AssignorPartition { partition: PartitionIndex(partition), lag: Some(round) })
                .collect(),
        });
        let input = AssignorInput::new(members.collect(), described.collect());
        let mut expected = vec![Vec::new(); count];
        for (index, (topic, _)) in topics.iter().enumerate() {
            let readers: Vec<_> = (0..count).filter(|member| subscribes(*member, index)).collect();
            for partition in 0..PARTITIONS {
                let reader = readers[partition as usize % readers.len()];
                expected[reader].push(TopicPartition { topic: *topic, partition: PartitionIndex(partition) });
            }
        }
        assert_eq!(assignor.assign(&input), Ok(expected), "round {round}");
    }
}

/// Every member subscribes to other topics.
fn subscribes(member: usize, topic: usize) -> bool {
    !(member + topic).is_multiple_of(3)
}
