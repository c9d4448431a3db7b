//! The topic's modules that see records before they are stored: the partitioner and the validator.
//!
//! If a partitioner fails on a record, the built-in one places it, and this is counted. If a validator fails, no record
//! is stored. Not here: where an earlier attempt of the request stored its records (`repeats`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine_errors::{ProduceError, RecordFault};
use levada_extension::{
    CallBatch, CallSection, KeyRecord, Keys, ModuleBusy, ModuleCallError, ModuleWork, Murmur2, Partitioner, Verdict,
    WithExceptions, check_partitions,
};
use levada_log::{BatchBuf, RecordsError};
use levada_metadata::ModuleUse;
use levada_model::{Offset, PartitionIndex, Principal, Timestamp, TopicName, limits, ordered};
use levada_module_registry::{Emits, JudgedFront, ModuleUser};
use levada_node_context::Context;
use levada_reads::call_section;
use levada_topic_catalog::{Topic, TopicState};
use tokio::time::Instant;

use super::append::by_partition;
use super::repeats::StoredParts;
use super::schemas::{decoded_records, decoded_sections};
use super::types::{Idempotence, ProduceRecord, ProduceRequest};

/// What a partitioner module has chosen.
struct Choices {
    /// The partition of each record, or `None` for a record on which the partitioner fails.
    chosen: Vec<Option<PartitionIndex>>,
    /// The first failure.
    fault: Option<ModuleCallError>,
}

/// The partition of each record: the one that it names, or the partitioner's choice. With an `Idempotency-Key`, that
/// key replaces the key of records without one, so that a retry goes to the same partition.
pub(super) async fn place(
    context: &Context,
    who: &Principal,
    topic: &Topic,
    state: &TopicState,
    request: ProduceRequest,
    stored: &StoredParts,
    now: Timestamp,
) -> Result<(ProduceRequest, Vec<PartitionIndex>), ProduceError> {
    let (request, chosen) = match &state.partitioner {
        Some(_) if request.records.iter().any(|record| record.partition.is_none()) => {
            choose_by_module(context, who, topic, state, request, stored, now).await?
        }
        _ => (request, Vec::new()),
    };
    let partitions = complete_choices(topic, state, &request, chosen);
    Ok((request, partitions))
}

/// Works like `place`, after a module has `chosen`. The built-in partitioner places the records without a choice.
pub(super) fn complete_choices(
    topic: &Topic,
    state: &TopicState,
    request: &ProduceRequest,
    chosen: Vec<Option<PartitionIndex>>,
) -> Vec<PartitionIndex> {
    let needs_built_in = chosen.is_empty() || chosen.contains(&None);
    let built_in = if needs_built_in { choose_built_in(&topic.partitioner, state, request) } else { Vec::new() };
    if chosen.is_empty() && built_in.len() == request.records.len() {
        return built_in;
    }
    let mut built_in = built_in.into_iter();
    let mut chosen = chosen.into_iter();
    let partitions = request.records.iter().map(|record| {
        let partition = record.partition.or_else(|| chosen.next().flatten().or(built_in.next()));
        partition.expect("the partitioner chooses one for each record without one")
    });
    partitions.collect()
}

/// Checks that the topic's validator, if it has one, accepts all records. Records that are stored already are not
/// checked, since the validator may have changed.
pub(super) async fn validate(
    context: &Context,
    who: &Principal,
    topic: &Topic,
    state: &TopicState,
    request: &mut ProduceRequest,
    (partitions, stored): (&[PartitionIndex], &StoredParts),
    now: Timestamp,
) -> Result<(), ProduceError> {
    let Some(validator) = &state.validator else { return Ok(()) };
    let moment = context.modules.moment(replacement_key(&request.once));
    let mut parts = by_partition(partitions);
    parts.retain(|(partition, _)| !stored.is_stored_in(*partition));
    if parts.is_empty() {
        return Ok(());
    }
    let order: Vec<_> = parts.iter().flat_map(|(_, indexes)| indexes).copied().collect();
    let records = Arc::new(std::mem::take(&mut request.records));
    let name = topic.name().clone();
    let shared = match decoded_records(context, who, &name, &state.config, &records).await {
        Ok(decoded) => decoded,
        Err(error) => {
            request.records = Arc::unwrap_or_clone(records);
            return Err(error);
        }
    };
    let user = validator_user(context, who, topic);
    let judged = validator.validate(&user, move || {
        let sections = parts.into_iter().map(|(partition, indexes)| {
            let records = indexes.into_iter().map(|index| {
                let ProduceRecord { record, timestamp, .. } = &shared[index];
                (timestamp.unwrap_or(now), record.clone())
            });
            CallSection::unstored(name.clone(), partition, &records.collect::<Vec<_>>())
        });
        CallBatch { moment, sections: sections.collect() }
    });
    let module = validator.module();
    let judged = judged.await;
    request.records = Arc::unwrap_or_clone(records);
    let JudgedFront { verdicts, fault, .. } =
        judged.map_err(|fault| ProduceError::Validator { module: module.clone(), record: None, fault })?;
    if let Some(fault) = fault {
        let index = order[verdicts.len()];
        let ModuleCallError::TooLarge { bytes_max: limit_bytes, .. } = fault else {
            return Err(ProduceError::Validator { module: module.clone(), record: Some(index), fault });
        };
        let size_bytes = request.records[index].record.size_bytes();
        let error = RecordFault::TooLargeForModule { module: module.clone(), size_bytes, limit_bytes };
        return Err(ProduceError::Records(vec![(index, error)]));
    }
    let mut rejected = Vec::new();
    for (index, verdict) in order.into_iter().zip(verdicts) {
        let reason = rejection(verdict);
        let reason =
            reason.map_err(|fault| ProduceError::Validator { module: module.clone(), record: Some(index), fault })?;
        rejected.extend(reason.map(|reason| (index, RecordFault::Rejected { module: module.clone(), reason })));
    }
    if rejected.is_empty() {
        return Ok(());
    }
    context.counters.records_rejected.add(rejected.len() as u64);
    ordered::sort_by_key(&mut rejected, |(index, _)| *index);
    Err(ProduceError::Records(rejected))
}

/// Works like `validate`, for batches that clients build.
pub(super) async fn validate_batches(
    context: &Context,
    who: &Principal,
    topic: &Topic,
    state: &TopicState,
    partition: PartitionIndex,
    sections: Vec<CallSection>,
) -> Result<(), ProduceError> {
    let Some(validator) = &state.validator else { return Ok(()) };
    let module = validator.module();
    let sections = decoded_sections(context, who, topic.name(), &state.config, sections).await?;
    let counts: Vec<_> = sections.iter().map(|section| section.record_count).collect();
    let batch = CallBatch { moment: context.modules.moment(None), sections };
    let judged = validator.validate(&validator_user(context, who, topic), move || batch).await;
    let judged = judged.and_then(|JudgedFront { verdicts, fault, .. }| fault.map_or(Ok(verdicts), Err));
    let verdicts = judged.map_err(|fault| ProduceError::Validator { module: module.clone(), record: None, fault })?;
    let mut verdicts = verdicts.into_iter();
    for (batch, count) in counts.into_iter().enumerate() {
        let mut rejected = Vec::new();
        for (record, verdict) in (0..count).zip(verdicts.by_ref()) {
            let reason = rejection(verdict).map_err(|fault| ProduceError::Validator {
                module: module.clone(),
                record: None,
                fault,
            })?;
            rejected.extend(reason.map(|reason| (record, reason)));
        }
        if !rejected.is_empty() {
            context.counters.records_rejected.add(rejected.len() as u64);
            let (record, reason) = rejected.remove(0);
            tracing::debug!(topic = %topic.name(), %partition, batch, record, "a validator rejected a record");
            return Err(ProduceError::Rejected { batch, record, module: module.clone(), reason, others: rejected });
        }
    }
    Ok(())
}

/// A batch of a client, in the form for a validator. It is not stored yet, so its offsets begin at 0.
pub(super) fn section(
    topic: &TopicName,
    partition: PartitionIndex,
    batch: &BatchBuf,
) -> Result<CallSection, RecordsError> {
    let section = call_section(topic, partition, batch.header(), batch.section()?);
    Ok(CallSection { base_offset: Offset(0), is_stored: false, ..section })
}

fn user(context: &Context, who: &Principal, topic: &Topic) -> ModuleUser {
    context.modules.user(who, Arc::from([topic.name().clone()]))
}

fn validator_user(context: &Context, who: &Principal, topic: &Topic) -> ModuleUser {
    user(context, who, topic).of_use(ModuleUse::Validator(topic.name().clone()))
}

/// The key that replaces the key of records without one.
fn replacement_key(once: &Idempotence) -> Option<&[u8]> {
    match once {
        Idempotence::Key { key, .. } => Some(key.as_bytes()),
        Idempotence::No | Idempotence::Producer { .. } | Idempotence::Transaction { .. } => None,
    }
}

fn choose_built_in(partitioner: &Murmur2, state: &TopicState, request: &ProduceRequest) -> Vec<PartitionIndex> {
    let replacement = replacement_key(&request.once);
    let unplaced = request.records.iter().filter(|record| record.partition.is_none());
    let keys: Vec<_> = unplaced.map(|record| record.record.key.as_deref().or(replacement)).collect();
    let mut chosen = if keys.is_empty() { Vec::new() } else { partitioner.partition(&keys, state.active_count) };
    check_partitions(&chosen, keys.len(), state.active_count).expect("murmur2 follows the rules of partitioners");
    if let Some(previous) = request.keyless_to.filter(|partition| partition.0 < state.active_count) {
        let keyless = keys.iter().zip(&mut chosen).filter(|(key, _)| key.is_none());
        keyless.for_each(|(_, chosen)| *chosen = previous);
    }
    chosen
}

/// The module's choice for each record; empty if the module cannot be called. Failures are counted.
async fn choose_by_module(
    context: &Context,
    who: &Principal,
    topic: &Topic,
    state: &TopicState,
    request: ProduceRequest,
    stored: &StoredParts,
    now: Timestamp,
) -> Result<(ProduceRequest, Vec<Option<PartitionIndex>>), ProduceError> {
    let Some(partitioner) = &state.partitioner else { return Ok((request, Vec::new())) };
    let replacement = replacement_key(&request.once);
    let moment = context.modules.moment(replacement);
    let partition_count = state.active_count;
    let name = topic.name().clone();
    let replacement = replacement.map(<[u8]>::to_vec);
    let records = Arc::new(request.records);
    let shared = decoded_records(context, who, &name, &state.config, &records).await?;
    let user = user(context, who, topic);
    let chosen = partitioner.call(&user, ModuleWork::Produce, move |module, _| {
        let unplaced = shared.iter().filter(|record| record.partition.is_none());
        let unplaced = unplaced.map(|ProduceRecord { record, timestamp, .. }| KeyRecord {
            timestamp: timestamp.unwrap_or(now),
            key: record.key.as_deref().or(replacement.as_deref()),
            value: record.value.as_deref(),
            headers: &record.headers,
        });
        let unplaced: Vec<_> = unplaced.collect();
        choose_each(module, &Keys { topic: &name, moment, records: &unplaced }, partition_count)
    });
    let Choices { chosen, fault } =
        chosen.await.unwrap_or_else(|fault| Choices { chosen: Vec::new(), fault: Some(fault) });
    match fault {
        None => {}
        // After a retry, the records are in the right partitions.
        Some(ModuleCallError::Busy(busy)) => {
            return Err(ProduceError::PartitionerBusy { module: partitioner.module().clone(), busy });
        }
        Some(fault) if !stored.allows_fallback() => {
            return Err(ProduceError::Partitioner { module: partitioner.module().clone(), fault });
        }
        Some(fault) => {
            context.counters.partitioner_fallbacks.add(1);
            topic.fallbacks.note(partitioner.module(), &fault);
        }
    }
    Ok((ProduceRequest { records: Arc::unwrap_or_clone(records), ..request }, chosen))
}

/// Repeats a call that fails with fewer records, so that one record does not move the others to other partitions.
fn choose_each(module: &dyn Partitioner, keys: &Keys<'_>, partition_count: u32) -> Result<Choices, ModuleCallError> {
    let given_up = Instant::now() + Duration::from_millis(limits::MODULE_WAIT_MS_MAX);
    let mut choices = Choices { chosen: Vec::with_capacity(keys.records.len()), fault: None };
    let mut size_max = limits::MODULE_CALL_RECORDS_MAX;
    let mut size = size_max;
    while let Some(records) = keys.records[choices.chosen.len()..].chunks(size).next() {
        if Instant::now() >= given_up {
            return Err(too_slow());
        }
        match choose_partitions(module, &Keys { records, ..*keys }, partition_count) {
            Ok(chosen) => {
                for result in chosen.into_each() {
                    choices.chosen.push(result.as_ref().ok().copied());
                    choices.fault = choices.fault.take().or(result.err());
                }
                size = size_max.min(2 * size);
            }
            Err(busy @ ModuleCallError::Busy(_)) => return Err(busy),
            Err(fault) if records.len() == 1 => {
                choices.chosen.push(None);
                choices.fault.get_or_insert(fault);
            }
            // Each half with that record would take a whole deadline.
            Err(fault) if fault.is_deadline() => (size, size_max) = (1, 1),
            Err(_) => size = records.len() / 2,
        }
    }
    Ok(choices)
}

fn too_slow() -> ModuleCallError {
    ModuleBusy { reason: "it is too slow for so many records; send fewer".to_owned() }.into()
}

/// Calls a partitioner; with halves of the keys if they are too large for one call, and with each key alone if they are
/// too slow.
fn choose_partitions(
    module: &dyn Partitioner,
    keys: &Keys<'_>,
    partition_count: u32,
) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
    match module.place_each(keys, partition_count) {
        Err(ModuleCallError::TooLarge { .. }) if keys.records.len() > 1 => {
            let (front, back) = keys.records.split_at(keys.records.len() / 2);
            let mut chosen = choose_partitions(module, &Keys { records: front, ..*keys }, partition_count)?;
            chosen.append(choose_partitions(module, &Keys { records: back, ..*keys }, partition_count)?);
            Ok(chosen)
        }
        Err(fault) if fault.is_deadline() && keys.records.len() > 1 => {
            let given_up = Instant::now() + Duration::from_millis(limits::MODULE_WAIT_MS_MAX);
            let mut chosen = WithExceptions::none(Vec::with_capacity(keys.records.len()));
            for records in keys.records.chunks(1) {
                if Instant::now() >= given_up {
                    return Err(too_slow());
                }
                chosen.append(choose_partitions(module, &Keys { records, ..*keys }, partition_count)?);
            }
            Ok(chosen)
        }
        result => {
            let chosen = result?;
            check_partitions(&chosen.results, keys.records.len(), partition_count)?;
            Ok(chosen)
        }
    }
}

/// Why a validator rejects a record, if it does.
fn rejection(verdict: Verdict) -> Result<Option<String>, ModuleCallError> {
    Emits::Nothing.check(&verdict)?;
    Ok(match verdict {
        Verdict::Pass | Verdict::Emit(_) => None,
        Verdict::Reject(reason) => Some(reason),
        Verdict::Drop => Some("it drops the record, and dropped records are not stored".to_owned()),
    })
}
