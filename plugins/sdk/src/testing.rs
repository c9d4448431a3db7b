//! Runs a module in native tests. Each call is encoded and decoded as between the broker and the module.
//!
//! ```
//! use levada_plugin::testing::{TestRecord, transform};
//! use levada_plugin::{Emitted, Fields, Module, NoConfig, Record, Transform, Verdict};
//!
//! struct Shout;
//!
//! impl Module for Shout {
//!     type Config = NoConfig;
//!     const FIELDS: Fields = Fields::VALUE;
//!
//!     fn new(_: NoConfig) -> Result<Self, String> {
//!         Ok(Self)
//!     }
//! }
//!
//! impl Transform for Shout {
//!     fn transform(&self, record: &Record<'_>) -> Verdict {
//!         match record.value {
//!             Some(value) => Verdict::Replace(Emitted::new().value(value.to_ascii_uppercase())),
//!             None => Verdict::Reject("nothing to shout".to_owned()),
//!         }
//!     }
//! }
//!
//! let outcomes = transform(&Shout, &[TestRecord::value("hello"), TestRecord::default()]);
//! assert_eq!(outcomes[0], Ok(vec![TestRecord::value("HELLO")]));
//! assert_eq!(outcomes[1], Err("nothing to shout".to_owned()));
//! ```

mod stateful;

use std::collections::BTreeSet;

pub use stateful::{TestKey, TestOutput, migrate_state};

use crate::export::glue::{self, Verdicts};
use crate::layout::{
    Batch, GroupRef, Groups, RecordParts, SectionHead, decode_answers, decode_verdicts, encode_keys, put_group,
    put_section,
};
use crate::transform::Source;
use crate::{
    Aggregator, Assignor, AssignorInput, Call, Emitted, Fault, Fields, Filter, Group, KeyRecord, Module, Partitioner,
    TopicPartition, Transform, Verdict,
};

/// The clock and the random seed of all calls in tests.
pub const CALL: Call = Call { time_ms: 1_700_000_000_000, seed: 42 };

/// The topic of all records in tests. They are in partition 0, with offsets from 0.
pub const TOPIC: &str = "test";

/// A record for a test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestRecord {
    /// The record's key, if it has one.
    pub key: Option<Vec<u8>>,
    /// The record's value. A record without a value is a tombstone.
    pub value: Option<Vec<u8>>,
    /// The record's headers in order.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    /// The record's timestamp, in milliseconds since 1970 (UTC).
    pub timestamp_ms: i64,
}

impl TestRecord {
    /// Creates a record with this value and no key.
    #[must_use]
    pub fn value(value: impl Into<Vec<u8>>) -> Self {
        Self { value: Some(value.into()), ..Self::default() }
    }

    /// Creates a record with this key and value.
    #[must_use]
    pub fn new(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> Self {
        Self { key: Some(key.into()), ..Self::value(value) }
    }

    /// Sets the timestamp.
    #[must_use]
    pub fn at(self, timestamp_ms: i64) -> Self {
        Self { timestamp_ms, ..self }
    }
}

/// Creates a module from its config, as JSON text.
///
/// # Errors
/// When the config is invalid, with the reason.
pub fn module<M: Module>(config: &str) -> Result<M, String> {
    M::new(serde_json::from_str(config).map_err(|error| error.to_string())?)
}

/// Returns for each record whether a filter keeps it.
///
/// # Panics
/// When the call fails.
pub fn filter<M: Filter>(module: &M, records: &[TestRecord]) -> Vec<bool> {
    let mut kept = vec![false; records.len()];
    match returned(glue::filter(module, &batch::<M>(records))) {
        Verdicts::Keep(indexes) => indexes.iter().for_each(|index| kept[*index as usize] = true),
        Verdicts::Each(_) => unreachable!("a filter returns indexes"),
    }
    kept
}

/// Returns the results of a transform: for each record the records that replace it, or the reason why it is rejected. A
/// record that passes is replaced by itself, and a dropped one by none.
///
/// # Panics
/// When the call fails.
pub fn transform<M: Transform>(module: &M, records: &[TestRecord]) -> Vec<Result<Vec<TestRecord>, String>> {
    verdicts(module, records).into_iter().zip(records).map(|(verdict, record)| outcome(verdict, record)).collect()
}

/// Returns the verdicts themselves, which also have the outputs that records name. [`Verdict::Replace`] becomes
/// [`Verdict::Emit`].
///
/// # Panics
/// When the call fails.
pub fn verdicts<M: Transform>(module: &M, records: &[TestRecord]) -> Vec<Verdict> {
    let Verdicts::Each(bytes) = returned(glue::transform(module, &batch::<M>(records))) else {
        unreachable!("a transform returns verdicts")
    };
    let verdicts = decode_verdicts(&bytes).expect("valid verdicts");
    assert_eq!(verdicts.len(), records.len(), "a verdict for each record");
    verdicts
}

/// Returns the partition of each record, after the same checks as in the broker.
///
/// # Panics
/// When the call fails, or a partition does not exist.
pub fn partition<M: Partitioner>(module: &M, records: &[TestRecord], partition_count: u32) -> Vec<u32> {
    let records: Vec<_> = records.iter().map(key_record).collect();
    let keys = encode_keys(TOPIC, CALL, M::FIELDS, &records);
    let partitions = returned(glue::partition(module, &keys, partition_count));
    for (index, partition) in partitions.iter().enumerate() {
        assert!(*partition < partition_count, "record {index} goes to partition {partition} of {partition_count}");
    }
    partitions
}

/// Returns the partitions of each member, after the same checks as in the broker.
///
/// # Panics
/// When the call fails, or the result breaks a rule: one list for each member, and each partition of a topic with
/// subscribers assigned to exactly one of them.
pub fn assign<M: Assignor>(module: &M, input: &AssignorInput) -> Vec<Vec<TopicPartition>> {
    let lists = returned(module.assign(input));
    assert_eq!(lists.len(), input.members.len(), "a list for each member");
    let mut assigned = BTreeSet::new();
    for (member, list) in input.members.iter().zip(&lists) {
        for TopicPartition { topic, partition } in list {
            assert!(
                member.subscribed.contains(topic),
                "{} gets topic {topic}, to which it does not subscribe",
                member.member_id
            );
            assert!(assigned.insert((*topic, *partition)), "partition {partition} of topic {topic} is assigned twice");
        }
    }
    let mut expected = BTreeSet::new();
    for (topic, described) in (0..).zip(&input.topics) {
        if input.members.iter().any(|member| member.subscribed.contains(&topic)) {
            expected.extend(described.partitions.iter().map(|partition| (topic, partition.partition)));
        }
    }
    assert_eq!(assigned, expected, "exactly the partitions of topics with subscribers");
    lists
}

/// Adds records to one group of an aggregator, and returns the group's value after each record, as JSON.
///
/// # Panics
/// When a call fails.
pub fn aggregate<M: Aggregator>(module: &M, key: &str, records: &[TestRecord]) -> Vec<Option<serde_json::Value>> {
    aggregate_in(module, key, None, records)
}

/// Like [`aggregate`], for the records of one window.
///
/// # Panics
/// When a call fails.
pub fn aggregate_in<M: Aggregator>(
    module: &M,
    key: &str,
    window: Option<crate::Window>,
    records: &[TestRecord],
) -> Vec<Option<serde_json::Value>> {
    let group = Group { key, window: None, call: CALL };
    let indexes = (0..).take(records.len()).collect();
    let changed = groups(&[GroupRef { group, accumulators: vec![], records: indexes }]);
    let accumulators = answers(&returned(glue::fold(module, &changed, &batch::<M>(records), true)));
    let after_each: Vec<_> = accumulators
        .iter()
        .map(|accumulator| GroupRef {
            group: Group { window, ..group },
            accumulators: vec![accumulator.as_ref().expect("an accumulator is never null")],
            records: vec![],
        })
        .collect();
    let values = answers(&returned(glue::result(module, &groups(&after_each))));
    values
        .iter()
        .map(|value| value.as_ref().map(|json| serde_json::from_slice(json).expect("a value is JSON")))
        .collect()
}

fn returned<T>(result: Result<T, Fault>) -> T {
    match result {
        Ok(result) => result,
        Err(Fault::Unsupported) => panic!("the module does not support this call"),
        Err(Fault::Failed(reason)) => panic!("the call failed: {reason}"),
    }
}

fn answers(bytes: &[u8]) -> Vec<Option<Vec<u8>>> {
    decode_answers(bytes).expect("valid answers")
}

fn groups(groups: &[GroupRef<'_>]) -> Vec<u8> {
    let mut bytes = Groups::head(CALL, groups.len());
    groups.iter().for_each(|group| put_group(&mut bytes, group));
    bytes
}

/// Encodes records as the broker does for this module: without parts that the module does not declare.
fn batch<M: Module>(records: &[TestRecord]) -> Vec<u8> {
    let mut bytes = Batch::head(CALL, M::FIELDS, usize::from(!records.is_empty()));
    if !records.is_empty() {
        let head = SectionHead {
            topic: TOPIC,
            partition: 0,
            base_offset: 0,
            base_timestamp_ms: CALL.time_ms,
            append_time: false,
        };
        let records: Vec<_> = (0..).zip(records).map(|(offset, record)| record_parts::<M>(offset, record)).collect();
        put_section(&mut bytes, &head, &records);
    }
    bytes
}

fn record_parts<M: Module>(offset: u64, record: &TestRecord) -> RecordParts<'_> {
    let record = key_record(record);
    (
        offset,
        record.timestamp_ms.wrapping_sub(CALL.time_ms),
        if M::FIELDS.contains(Fields::KEY) { record.key } else { None },
        if M::FIELDS.contains(Fields::VALUE) { record.value } else { None },
        if M::FIELDS.contains(Fields::HEADERS) { record.headers } else { vec![] },
    )
}

fn key_record(record: &TestRecord) -> KeyRecord<'_> {
    KeyRecord {
        topic: TOPIC,
        timestamp_ms: record.timestamp_ms,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: record.headers.iter().map(|(name, value)| (name.as_str(), value.as_deref())).collect(),
        call: CALL,
    }
}

fn outcome(verdict: Verdict, record: &TestRecord) -> Result<Vec<TestRecord>, String> {
    match verdict {
        Verdict::Pass => Ok(vec![record.clone()]),
        Verdict::Drop => Ok(vec![]),
        Verdict::Replace(emitted) => Ok(vec![replacement(record, emitted)]),
        Verdict::Emit(emitted) => Ok(emitted.into_iter().map(|emitted| replacement(record, emitted)).collect()),
        Verdict::Reject(reason) => Err(reason),
    }
}

fn replacement(record: &TestRecord, emitted: Emitted) -> TestRecord {
    let input = record.clone();
    TestRecord {
        key: given_or(emitted.key, input.key),
        value: given_or(emitted.value, input.value),
        headers: given_or(emitted.headers, input.headers),
        timestamp_ms: given_or(emitted.timestamp_ms, input.timestamp_ms),
    }
}

fn given_or<T>(part: Source<T>, input: T) -> T {
    match part {
        Source::Given(part) => part,
        Source::Input => input,
    }
}
