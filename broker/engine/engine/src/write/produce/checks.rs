//! Checks of records before their partitions check them.
//!
//! Not here: batches that clients build (`batches`), and transactions (`transaction`).

use std::sync::Arc;

use levada_access::Owner;
use levada_engine_errors::{ProduceError, RecordFault};
use levada_model::{PartitionIndex, Record, Timestamp, TimestampType, TopicConfig, limits};
use levada_node_context::Disks;
use levada_topic_catalog::{Topic, TopicState};

use super::repeats::StoredParts;
use super::types::{Acks, ProduceRecord, ProduceRequest};
use super::{RecordWriter, modules, schemas};

impl RecordWriter {
    /// Applies the schemas and the validator of a topic, as a produce of the owner would. Returns the records in their
    /// stored form.
    pub(crate) async fn apply_rules(
        &self,
        owner: &Owner,
        topic: &Arc<Topic>,
        records: Vec<Record>,
    ) -> Result<Vec<Record>, ProduceError> {
        if records.is_empty() {
            return Ok(records);
        }
        let context = &*self.context;
        let who = owner.principal();
        let records = records.into_iter().map(|record| ProduceRecord { record, timestamp: None, partition: None });
        let mut request = ProduceRequest { records: records.collect(), ..ProduceRequest::default() };
        let state = topic.state_full();
        schemas::encode(context, who, topic.name(), &state.config, &mut request).await?;
        if state.validator.is_some() {
            let now = context.directory.now();
            let stored = StoredParts::default();
            let partitions;
            (request, partitions) = modules::place(context, who, topic, &state, request, &stored, now).await?;
            modules::validate(context, who, topic, &state, &mut request, (&partitions, &stored), now).await?;
        }
        Ok(request.records.into_iter().map(|new| new.record).collect())
    }
}

/// Checks that the topic has as many replicas as its `min.insync.replicas` names. Each leader checks how many are in
/// sync.
pub(crate) fn check_replicas(state: &TopicState, acks: Acks) -> Result<(), ProduceError> {
    if acks != Acks::All {
        return Ok(());
    }
    let Some(needed) = state.min_insync_replicas else { return Ok(()) };
    if let Some(row) = state.image.partitions.first().filter(|row| row.replicas.len() < needed as usize) {
        return Err(ProduceError::NotEnoughReplicas { in_sync: row.isr.len() as u32, needed });
    }
    Ok(())
}

/// Checks that the disks have space in all partitions that the records can go to.
pub(super) fn check_disks(disks: &Disks, state: &TopicState, records: &[ProduceRecord]) -> Result<(), ProduceError> {
    if disks.has_critical() && records.iter().any(|record| record.partition.is_none()) {
        return disks.check_topic(state);
    }
    disks.check(state, &mut records.iter().filter_map(|record| record.partition))
}

/// Checks that all records name the same partition.
pub(super) fn one_partition(records: &[ProduceRecord], what: &'static str) -> Result<(), ProduceError> {
    let first = records.first().and_then(|record| record.partition);
    let is_same = first.is_some() && records.iter().all(|record| record.partition == first);
    if is_same { Ok(()) } else { Err(ProduceError::OnePartition(what)) }
}

/// Everything that is wrong with the records, by their index.
pub(super) fn check_records(state: &TopicState, request: &ProduceRequest, now: Timestamp) -> Vec<(usize, RecordFault)> {
    let checked = request.records.iter().map(|record| {
        let accepted = record.timestamp.filter(|time| request.accepted_until.is_some_and(|until| *time <= until));
        match check_in_topic(state, record, accepted.map_or(now, |time| time.max(now))) {
            Err(RecordFault::Retiring(_)) if request.replaces_stored() => Ok(()),
            checked => checked,
        }
    });
    checked.enumerate().filter_map(|(index, checked)| Some((index, checked.err()?))).collect()
}

fn check_in_topic(state: &TopicState, record: &ProduceRecord, now: Timestamp) -> Result<(), RecordFault> {
    if state.config.cleanup.compact && record.record.key.is_none() {
        return Err(RecordFault::NoKey);
    }
    let time = record.timestamp.unwrap_or(now);
    check_record(&state.config, record.record.size_bytes(), record.record.headers.len(), time, now)?;
    record.partition.map_or(Ok(()), |partition| check_partition(state, partition))
}

/// Checks the replicas of the topic, and the records that are not stored already.
pub(super) fn check_others(
    state: &TopicState,
    request: &ProduceRequest,
    partitions: &[PartitionIndex],
    stored: &StoredParts,
    now: Timestamp,
) -> Result<(), ProduceError> {
    check_replicas(state, request.acks).map_err(|error| stored.wrap_error(error))?;
    let mut wrong = check_records(state, request, now);
    wrong.retain(|(index, _)| !stored.is_stored_in(partitions[*index]));
    if wrong.is_empty() { Ok(()) } else { Err(stored.wrap_error(ProduceError::Records(wrong))) }
}

pub(super) fn check_record(
    config: &TopicConfig,
    size_bytes: usize,
    headers: usize,
    timestamp: Timestamp,
    now: Timestamp,
) -> Result<(), RecordFault> {
    let limit_bytes = config.max_message_bytes;
    if size_bytes > limit_bytes {
        return Err(RecordFault::TooLarge { size_bytes, limit_bytes });
    }
    if headers > limits::RECORD_HEADERS_MAX {
        return Err(RecordFault::TooManyHeaders { count: headers, max: limits::RECORD_HEADERS_MAX });
    }
    let max = Timestamp(now.0.saturating_add(config.timestamp_after_max_ms));
    // With `LogAppendTime`, the broker's time replaces the producer's.
    let is_checked = config.timestamp_type == TimestampType::CreateTime;
    if is_checked && !(Timestamp(0)..=max).contains(&timestamp) {
        return Err(RecordFault::Timestamp { timestamp, max });
    }
    Ok(())
}

pub(super) fn check_partition(state: &TopicState, partition: PartitionIndex) -> Result<(), RecordFault> {
    if partition.0 < state.active_count {
        Ok(())
    } else if state.partition(partition).is_some() {
        Err(RecordFault::Retiring(partition))
    } else {
        Err(RecordFault::NoPartition(partition))
    }
}
