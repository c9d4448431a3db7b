//! Reads and decodes the records for the dry run of a module.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_engine::{EngineHandle, FetchError, FetchRequest, ModuleError, ReadForm, SchemaFault};
use levada_extension::CallSection;
use levada_metadata::StartPosition;
use levada_model::{Offset, PartitionIndex, Principal, TopicName, limits};
use levada_partition::Isolation;
use levada_threads::{CpuWork, run_for};

use crate::dry_runs::types::{DryRunInput, DryRunRecord};

/// The topic of records that are not stored.
const NO_TOPIC: &str = "dry-run";

/// The records that cannot be decoded, by their positions. No module gets them.
pub(super) type Undecoded = BTreeMap<(PartitionIndex, Offset), SchemaFault>;

/// The records of a dry run, their topic, and its number of partitions if it exists.
pub(super) async fn read_input(
    engine: &EngineHandle,
    who: &Principal,
    input: DryRunInput,
) -> Result<(TopicName, Vec<DryRunRecord>, Option<u32>), ModuleError> {
    let no_topic = TopicName::new(NO_TOPIC).expect("a valid name");
    match input {
        DryRunInput::Records(given) if given.len() > limits::DRY_RUN_RECORDS_MAX => {
            Err(ModuleError::DryRun(format!("a dry run has at most {} records", limits::DRY_RUN_RECORDS_MAX)))
        }
        DryRunInput::Records(given) => {
            let given = given.into_iter();
            let records = given.map(|(timestamp, record)| DryRunRecord { position: None, timestamp, record });
            Ok((no_topic, records.collect(), None))
        }
        DryRunInput::Group(_) => Ok((no_topic, Vec::new(), None)),
        DryRunInput::Topic { topic, from, max_records } => {
            let count = engine.readable_topic(who, &topic).await?.state().active_count;
            let max_records = max_records.min(limits::DRY_RUN_RECORDS_MAX);
            let records = read_stored(engine, who, &topic, from, max_records).await?;
            Ok((topic, records, Some(count)))
        }
    }
}

/// Stored records, the same number from each partition.
async fn read_stored(
    engine: &EngineHandle,
    who: &Principal,
    name: &TopicName,
    from: StartPosition,
    max_records: usize,
) -> Result<Vec<DryRunRecord>, ModuleError> {
    let state = engine.readable_topic(who, name).await?.state_full();
    let partitions: Vec<_> = state.partitions().map(|partition| partition.index()).collect();
    let share = max_records.div_ceil(partitions.len().max(1));
    let bytes = limits::DRY_RUN_BYTES_MAX / partitions.len().max(1);
    let mut records = Vec::new();
    for partition in partitions {
        let mut from = from;
        let mut left = share.min(max_records - records.len());
        let mut bytes_left = bytes;
        while left > 0 && bytes_left > 0 {
            let request = FetchRequest {
                from,
                max_records: left,
                max_bytes: bytes_left,
                wait: Duration::ZERO,
                isolation: Isolation::ReadCommitted,
                filter: None,
                form: ReadForm::Records,
            };
            let topic = engine.readable_topic(who, name).await?;
            let mut fetched = engine.fetch_from(&topic, partition, request).await?;
            if from == StartPosition::Offset(fetched.next_offset) {
                break;
            }
            from = StartPosition::Offset(fetched.next_offset);
            for record in fetched.take_records().filter_map(Result::ok) {
                left = left.saturating_sub(1);
                bytes_left = bytes_left.saturating_sub(record.record.size_bytes());
                let position = Some((partition, record.offset));
                records.push(DryRunRecord { position, timestamp: record.timestamp, record: record.record });
            }
        }
    }
    Ok(records)
}

/// Decodes stored records, as far as their text fits the limit of a dry run.
pub(super) async fn decode(
    engine: &EngineHandle,
    who: &Principal,
    name: &TopicName,
    mut records: Vec<DryRunRecord>,
) -> Result<(Vec<DryRunRecord>, Undecoded), FetchError> {
    let mut undecoded = Undecoded::new();
    let is_stored = records.first().is_some_and(|record| record.position.is_some());
    if !is_stored {
        return Ok((records, undecoded));
    }
    let Some(topic) = engine.topic(name) else { return Ok((records, undecoded)) };
    let setting = topic.state().config.schema_decode;
    let sections = sections_of(name, &records);
    let Some(mut decoder) = engine.schemas().decoder_for(name, setting, &sections).await? else {
        return Ok((records, undecoded));
    };
    let decode_all = move || {
        records.retain_mut(|DryRunRecord { position, record, .. }| {
            if decoder.work_bytes() > limits::DRY_RUN_BYTES_MAX {
                return false;
            }
            match decoder.decode_record(record) {
                Ok(Some(decoded)) => *record = decoded,
                Ok(None) => {}
                Err(fault) => undecoded.extend(position.map(|position| (position, fault))),
            }
            true
        });
        (records, undecoded)
    };
    Ok(run_for(who, CpuWork::Unpack, usize::MAX, decode_all).await)
}

/// Records in the form for a module: sections with dense offsets.
pub(super) fn sections_of(topic: &TopicName, records: &[DryRunRecord]) -> Vec<CallSection> {
    let sections = records.chunk_by(is_next).map(|records| {
        let (partition, base_offset) = records[0].position.unwrap_or((PartitionIndex(0), Offset(0)));
        let is_stored = records[0].position.is_some();
        let given: Vec<_> = records.iter().map(|record| (record.timestamp, record.record.clone())).collect();
        CallSection { base_offset, is_stored, ..CallSection::unstored(topic.clone(), partition, &given) }
    });
    sections.collect()
}

/// Whether `b` follows `a` in the same section.
fn is_next(a: &DryRunRecord, b: &DryRunRecord) -> bool {
    match (a.position, b.position) {
        (None, None) => true,
        (Some((p, a)), Some((q, b))) => p == q && a.advance(1) == b,
        _ => false,
    }
}
