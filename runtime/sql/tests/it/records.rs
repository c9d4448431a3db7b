//! Batches of records, and the outcome of a pass as text.

use bytes::Bytes;
use levada_api::{ProcessorRow, SelectStep};
use levada_extension::{CallBatch, CallSection, Moment};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TopicName};
use levada_sql::{RowChain, RowOutcome, SqlError};
use serde::de::DeserializeOwned;

/// A part of a document.
pub(crate) fn part<T: DeserializeOwned>(json: serde_json::Value) -> T {
    serde_json::from_str(&json.to_string()).expect("a valid part of a document")
}

/// A source with one `select`. An empty text is an absent field.
pub(crate) fn chain(row: &ProcessorRow, condition: &str, columns: &str) -> Result<RowChain, SqlError> {
    let mut chain = RowChain::of_source(row)?;
    chain.select(0, &select(condition, columns)).map(|()| chain)
}

pub(crate) fn select(condition: &str, columns: &str) -> SelectStep {
    let [condition, columns] = [condition, columns].map(|text| (!text.is_empty()).then(|| text.to_owned()));
    SelectStep { condition, columns }
}

/// Records as `key=value`, or only `value`. `∅` is a tombstone.
pub(crate) fn batch(lines: &[&str]) -> CallBatch {
    let records = lines.iter().map(|line| {
        let (key, value) = line.split_once('=').map_or((None, *line), |(key, value)| (Some(key), value));
        record(key.map(str::as_bytes), (value != "∅").then_some(value.as_bytes()))
    });
    batch_of(records.collect())
}

pub(crate) fn record(key: Option<&[u8]>, value: Option<&[u8]>) -> Record {
    Record { key: key.map(Bytes::copy_from_slice), value: value.map(Bytes::copy_from_slice), headers: Vec::new() }
}

/// A batch in partition 3, with offsets from 0 and timestamps from 1,000.
pub(crate) fn batch_of(records: Vec<Record>) -> CallBatch {
    let records: Vec<_> =
        (0..).zip(records).map(|(at, record)| (Offset(at), Timestamp(1_000 + at as i64), record)).collect();
    let section = CallSection::at_offsets(TopicName::new("t").expect("a valid name"), PartitionIndex(3), &records);
    CallBatch { moment: Moment { time: Timestamp(5_000), seed: 0 }, sections: vec![section] }
}

/// The outputs as the next batch.
pub(crate) fn next_batch(outcome: RowOutcome) -> CallBatch {
    batch_of(outcome.outputs.into_iter().map(|output| output.record).collect())
}

/// The outputs, in the form of [`batch`].
pub(crate) fn lines(outcome: &RowOutcome) -> Vec<String> {
    let lines = outcome.outputs.iter().map(|output| {
        let key = output.record.key.as_deref().map(|key| format!("{}=", String::from_utf8_lossy(key)));
        key.unwrap_or_default() + &output.record.value.as_deref().map_or("∅".into(), String::from_utf8_lossy)
    });
    lines.collect()
}

/// Each fault and each rejection, after the offsets of its records.
pub(crate) fn problems(outcome: &RowOutcome) -> Vec<String> {
    let faults = outcome.faults.iter().map(|fault| {
        let offsets: Vec<_> = fault.offsets.iter().map(ToString::to_string).collect();
        format!("{} {} ({})", offsets.join(","), fault.cause, fault.detail)
    });
    faults
        .chain(outcome.rejected.iter().map(|rejection| format!("{} {}", rejection.offset, rejection.reason)))
        .collect()
}
