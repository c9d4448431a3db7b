//! Reads the rejected records of a member, and adds the headers of dead letters.
//!
//! Each record is copied out of its batch, so that no unpacked batch stays in memory for one record. The size of all
//! copies has a limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use levada_engine_errors::{FetchError, GroupError};
use levada_model::{
    GroupName, Header, ModuleRef, Offset, PartitionIndex, Principal, Record, Timestamp, TopicId, TopicName,
    dead_letter, limits, ordered,
};
use levada_node_context::Context;
use levada_partition::Isolation;
use levada_reads::{Fetched, PartitionReader, detach};
use levada_running_coordinators::RejectRecords;
use levada_threads::{CpuWork, run_for};

/// The topic, partition and offset of a record.
pub type RecordLocation = (TopicName, PartitionIndex, Offset);

/// The origin of a dead letter, and the reason.
pub struct Origin<'a> {
    /// The location of the record.
    pub location: &'a RecordLocation,
    pub timestamp: Timestamp,
    /// The group that could not process it.
    pub group: &'a GroupName,
    pub error: &'a str,
    pub module: Option<&'a ModuleRef>,
    pub attempts: Option<u32>,
    /// The index of the step that failed.
    pub step: Option<usize>,
}

/// A dead letter that is not stored yet.
pub(super) struct Letter {
    /// The location of the rejected record.
    pub(super) source: RecordLocation,
    pub(super) record: Record,
    /// The idempotency key of the dead letter.
    pub(super) key: Vec<u8>,
}

/// Records with their timestamps, by offset.
type RecordsByOffset = BTreeMap<Offset, (Record, Timestamp)>;

/// The letters for rejected records, in the order of the request. Each batch is read and unpacked once. `topics` has
/// the ids of the topics.
pub(super) async fn read_letters(
    context: &Context,
    who: &Principal,
    group: &GroupName,
    reject: &RejectRecords,
    topics: &BTreeMap<TopicName, TopicId>,
) -> Result<Vec<Letter>, GroupError> {
    let mut order: Vec<_> = (0..reject.records.len()).collect();
    ordered::sort_by_key(&mut order, |i| &reject.records[*i]);
    let mut letters = BTreeMap::new();
    let mut missing = BTreeMap::new();
    let mut size_bytes = 0;
    let mut rest = &order[..];
    while let Some(first) = rest.first() {
        let (topic, partition, _) = &reject.records[*first];
        let same_partition = rest
            .iter()
            .map(|i| &reject.records[*i])
            .take_while(|rejected| (&rejected.0, &rejected.1) == (topic, partition));
        let offsets: Vec<_> = same_partition.map(|record| record.2).collect();
        let (found, count) = read_batch(context, who, topics[topic], *partition, offsets).await?;
        let here;
        (here, rest) = rest.split_at(count);
        for i in here {
            let location = &reject.records[*i];
            let Some((record, timestamp)) = found.get(&location.2) else {
                missing.insert(*i, format!("there is no record at offset {}", location.2));
                continue;
            };
            let origin = Origin {
                location,
                timestamp: *timestamp,
                group,
                error: &reject.reason,
                module: None,
                attempts: reject.attempts,
                step: None,
            };
            let record = origin.add_to(record.clone());
            size_bytes += record.size_bytes();
            let key = format!("reject {group} {} {} {}", topics[topic], location.1, location.2).into_bytes();
            letters.insert(*i, Letter { source: location.clone(), record, key });
        }
        if size_bytes > limits::REJECT_BYTES_MAX && letters.len() > 1 {
            return Err(GroupError::RejectTooLarge { limit_bytes: limits::REJECT_BYTES_MAX });
        }
    }
    if missing.is_empty() {
        Ok(letters.into_values().collect())
    } else {
        Err(GroupError::Offsets(missing.into_iter().collect()))
    }
}

/// Reads the batch with the first of these offsets, which are sorted. Returns its records at these offsets, and how
/// many of the offsets it covers, at least one.
async fn read_batch(
    context: &Context,
    who: &Principal,
    topic: TopicId,
    index: PartitionIndex,
    offsets: Vec<Offset>,
) -> Result<(RecordsByOffset, usize), GroupError> {
    let none = (RecordsByOffset::new(), 1);
    let Some(topic) = context.catalog.topics().by_id(topic).cloned() else { return Ok(none) };
    let Some(partition) = topic.state().partition(index).cloned() else { return Ok(none) };
    if offsets[0] >= partition.last_stable_offset() {
        partition.refresh().await?;
    }
    let isolation = Isolation::ReadCommitted;
    let memory = context.directory.reads().of(who);
    let reader = PartitionReader::new(context, &topic, &partition, isolation).with_memory(&memory);
    match reader.read(offsets[0], usize::MAX, 1).await {
        Ok(fetched) => {
            let count = offsets.iter().take_while(|offset| **offset < fetched.next_offset).count().max(1);
            let bytes = fetched.unpacking_bytes();
            let found = run_for(who, CpuWork::Unpack, bytes, move || copy_records(fetched, &offsets[..count])).await;
            Ok((found, count))
        }
        Err(FetchError::Cluster(error)) => Err(error.into()),
        Err(FetchError::Store(error)) => Err(error.into()),
        Err(FetchError::Closing) => Err(GroupError::Closing),
        Err(FetchError::Overloaded) => Err(GroupError::Overloaded),
        Err(FetchError::Storage(error)) => Err(GroupError::Storage(error)),
        Err(_) => Ok(none),
    }
}

/// Copies of the records at these offsets, which are sorted. Records that cannot be unpacked are left out.
fn copy_records(mut fetched: Fetched, offsets: &[Offset]) -> RecordsByOffset {
    debug_assert!(offsets.is_sorted(), "the offsets are sorted");
    let last = offsets.last().copied().unwrap_or_default();
    let records = fetched.take_records().filter_map(Result::ok).take_while(|record| record.offset <= last);
    let wanted = records.filter(|record| offsets.binary_search(&record.offset).is_ok());
    wanted.map(|record| (record.offset, (copy_record(&record.record), record.timestamp))).collect()
}

/// The record in memory of its own.
fn copy_record(record: &Record) -> Record {
    let mut copy = record.clone();
    detach(&mut copy);
    copy
}

impl Origin<'_> {
    /// Adds the headers of a dead letter to its record. Replaces those of an earlier letter.
    pub fn add_to(&self, mut record: Record) -> Record {
        let added = dead_letter::added_count(record.headers.iter().map(|header| header.name.as_str()));
        record.headers.truncate(record.headers.len() - added);
        let (topic, partition, offset) = self.location;
        let headers = [
            (dead_letter::ERROR, Some(self.error.to_owned())),
            (dead_letter::ORIGINAL_TOPIC, Some(topic.to_string())),
            (dead_letter::ORIGINAL_PARTITION, Some(partition.to_string())),
            (dead_letter::ORIGINAL_OFFSET, Some(offset.to_string())),
            (dead_letter::ORIGINAL_TIMESTAMP, Some(self.timestamp.0.to_string())),
            (dead_letter::GROUP, Some(self.group.to_string())),
            (dead_letter::MODULE, self.module.map(ToString::to_string)),
            (dead_letter::ATTEMPTS, self.attempts.map(|attempts| attempts.to_string())),
            (dead_letter::STEP, self.step.map(|step| step.to_string())),
        ];
        let headers = headers.into_iter().filter_map(|(name, value)| Some((name, value?)));
        record
            .headers
            .extend(headers.map(|(name, value)| Header { name: name.to_owned(), value: Some(Bytes::from(value)) }));
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_of_a_record_does_not_keep_its_batch_in_memory() {
        let batch = Bytes::from(vec![7u8; 64]);
        let header = Header { name: "h".to_owned(), value: Some(batch.slice(9..12)) };
        let record = Record { key: Some(batch.slice(0..4)), value: Some(batch.slice(4..8)), headers: vec![header] };
        let copied = copy_record(&record);
        assert_eq!(copied, record);
        let bytes = [&copied.key, &copied.value, &copied.headers[0].value];
        let of_batch = batch.as_ptr_range();
        assert!(bytes.into_iter().flatten().all(|bytes| !of_batch.contains(&bytes.as_ptr())));
    }
}
