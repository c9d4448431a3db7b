//! Schemas in a produce: records are encoded before their partitions are chosen, batches are checked, and modules get
//! decoded records. Not here: how that is done (`levada_schema_registry`).

use std::sync::Arc;

use levada_converter::SchemaKey;
use levada_engine_errors::{ProduceError, RecordFault};
use levada_extension::CallSection;
use levada_model::{
    PartitionIndex, Principal, Record, RecordPart, RequiredSchemas, Timestamp, TopicConfig, TopicName, limits,
};
use levada_node_context::Context;
use levada_schema_registry::{Decoder, SchemaCause, SchemaFault};
use levada_threads::run_schema_work;

use super::types::{ProduceRecord, ProduceRequest};

/// Whether the bytes of keys depend on the latest version of a subject. Then another attempt may choose other
/// partitions.
pub(super) fn may_move_keys(config: &TopicConfig, request: &ProduceRequest) -> bool {
    let is_asked = request.encoding.as_ref().is_some_and(|encoding| encoding.names_schema(RecordPart::Key));
    (is_asked || config.schema_required.has(RecordPart::Key))
        && request.records.iter().any(|new| new.partition.is_none())
}

/// Checks that a retry chooses the partitions of the first attempt, which has stored an unknown part of the records.
pub(super) fn check_keys_stay(config: &TopicConfig, request: &ProduceRequest) -> Result<(), ProduceError> {
    if !may_move_keys(config, request) {
        return Ok(());
    }
    let fault = SchemaFault { part: RecordPart::Key, cause: SchemaCause::OtherVersion };
    Err(ProduceError::Records(vec![(0, RecordFault::Schema(Box::new(fault)))]))
}

pub(super) fn is_encoded(config: &TopicConfig, request: &ProduceRequest) -> bool {
    !request.is_erasure && (request.encoding.is_some() || config.schema_required != RequiredSchemas::None)
}

/// Encodes and checks the records. After an error, those that fit are encoded.
pub(super) async fn encode(
    context: &Context,
    who: &Principal,
    topic: &TopicName,
    config: &TopicConfig,
    request: &mut ProduceRequest,
) -> Result<(), ProduceError> {
    // The other checks refuse so many records.
    if !is_encoded(config, request) || request.records.len() > limits::REQUEST_RECORDS_MAX {
        return Ok(());
    }
    let records = request.records.iter().map(|new| new.record.clone()).collect();
    let encoding = request.encoding.clone().unwrap_or_default();
    let (records, faults) =
        while_logged_in(context, who, context.schemas.encode(who, topic, config, &encoding, records)).await??;
    for (old, record) in request.records.iter_mut().zip(records) {
        old.record = record;
    }
    if faults.is_empty() { Ok(()) } else { Err(ProduceError::Records(rejected(context, faults))) }
}

/// Checks the batches of a client for `schema.required`.
pub(super) async fn check_batches(
    context: &Context,
    who: &Principal,
    topic: &TopicName,
    config: &TopicConfig,
    sections: &[CallSection],
) -> Result<(), ProduceError> {
    if config.schema_required == RequiredSchemas::None {
        return Ok(());
    }
    let checked = context.schemas.check(who, topic, config, sections.to_vec());
    let Some((batch, faults)) = while_logged_in(context, who, checked).await?? else { return Ok(()) };
    Err(ProduceError::BatchRecords { batch, faults: rejected(context, faults) })
}

/// The records as a partitioner or a validator gets them. One that does not decode stays as it is.
pub(super) async fn decoded_records(
    context: &Context,
    who: &Principal,
    topic: &TopicName,
    config: &TopicConfig,
    records: &Arc<Vec<ProduceRecord>>,
) -> Result<Arc<Vec<ProduceRecord>>, ProduceError> {
    let framed = records.iter().filter(|new| RecordPart::BOTH.into_iter().any(|part| has_frame(&new.record, part)));
    let framed: Vec<_> = framed.map(|new| (Timestamp(0), new.record.clone())).collect();
    let sections = [CallSection::unstored(topic.clone(), PartitionIndex(0), &framed)];
    let decoder = context.schemas.decoder_for(topic, config.schema_decode, &sections).await?;
    let Some(mut decoder) = decoder else { return Ok(records.clone()) };
    if framed.is_empty() {
        return Ok(records.clone());
    }
    let bytes = records.iter().map(|new| new.record.size_bytes()).sum();
    let records = records.clone();
    let decoded = run_schema_work(who, bytes, move || {
        let decoded =
            records.iter().map(|new| Ok(ProduceRecord { record: decode(&mut decoder, &new.record)?, ..*new }));
        decoded.collect::<Result<_, _>>().map(Arc::new)
    });
    while_logged_in(context, who, decoded).await?
}

/// Works like `decoded_records`, for the batches of a client.
pub(super) async fn decoded_sections(
    context: &Context,
    who: &Principal,
    topic: &TopicName,
    config: &TopicConfig,
    sections: Vec<CallSection>,
) -> Result<Vec<CallSection>, ProduceError> {
    let decoder = context.schemas.decoder_for(topic, config.schema_decode, &sections).await?;
    let Some(mut decoder) = decoder else { return Ok(sections) };
    let bytes = sections.iter().map(|section| section.records.len()).sum();
    let decoded = run_schema_work(who, bytes, move || {
        let decoded = sections.iter().map(|section| decoder.decode_section(section, limits::CONVERTED_BYTES_MAX));
        decoded
            .map(|front| if front.rest.is_none() { Ok(front.section) } else { Err(ProduceError::TooMuchText) })
            .collect()
    });
    while_logged_in(context, who, decoded).await?
}

/// Runs `work` until the login ends. Not every caller stops then by itself: a processor's commit runs to its end.
async fn while_logged_in<T>(
    context: &Context,
    who: &Principal,
    work: impl Future<Output = T>,
) -> Result<T, ProduceError> {
    let ended = async { context.access.until_denied(who, &|| context.access.check_login(who)).await };
    tokio::select! {
        biased;
        done = work => Ok(done),
        denied = ended => Err(denied.into()),
    }
}

fn has_frame(record: &Record, part: RecordPart) -> bool {
    record.frame_header(part).is_some() || record.part(part).is_some_and(|bytes| SchemaKey::read(bytes).is_some())
}

fn decode(decoder: &mut Decoder, record: &Record) -> Result<Record, ProduceError> {
    if decoder.work_bytes() > limits::CONVERTED_BYTES_MAX {
        return Err(ProduceError::TooMuchText);
    }
    Ok(decoder.decode_record(record).ok().flatten().unwrap_or_else(|| record.clone()))
}

fn rejected(context: &Context, faults: Vec<(usize, SchemaFault)>) -> Vec<(usize, RecordFault)> {
    context.counters.records_rejected.add(faults.len() as u64);
    faults.into_iter().map(|(index, fault)| (index, RecordFault::Schema(Box::new(fault)))).collect()
}
