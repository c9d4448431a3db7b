//! Gives the rows of a dry run the bytes that their topics would store, and the text that these bytes decode to. Not
//! here: the validators of these topics, which a dry run does not call.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_engine::{Decoder, EngineHandle, Origins};
use levada_metadata::ProcessorSpec;
use levada_model::limits::DRY_RUN_OUTPUT_BYTES_MAX;
use levada_model::{Operation, Principal, RecordPart, RequiredSchemas, Resource, TopicConfig, TopicName, Warning};
use levada_threads::run_schema_work;

use super::history::History;
use super::report::Report;
use super::types::{DecodedText, DryRunRow};
use crate::error::ProcessorError;
use crate::steps::sink_format::{
    WrittenFormats, encodes_unchanged_values, encoding_for, may_move_values, row_encoding, source_decoders,
};

/// Converts the rows of a finished run, and lists those that their topic would refuse as failures. Returns the warnings
/// about mixed formats. A topic that `who` may not describe counts as one without schemas, which are hidden from `who`.
pub(super) async fn convert_rows(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    histories: &[History],
    report: &mut Report,
) -> Result<Vec<Warning>, ProcessorError> {
    let mut rows = decode_rows(who, source_decoders(engine, spec), None, std::mem::take(&mut report.result.rows)).await;
    let mut formats = WrittenFormats::default();
    let mut refused = BTreeMap::new();
    for topic in spec.sinks() {
        let is_visible = engine.check_access(who, Operation::Describe, Resource::Topic(topic)).is_ok();
        let state = if is_visible { engine.topic(topic).map(|topic| topic.state_full()) } else { None };
        let required = state.as_ref().map_or(RequiredSchemas::None, |state| state.config.schema_required);
        let records = rows.iter().filter(|row| row.topic == *topic).map(|row| &row.record);
        formats.add(&WrittenFormats::count(engine, (spec, 0), (topic, required), records));
        if let Some(state) = state {
            refused.extend(encode_rows(engine, who, spec, histories, (topic, &state.config), &mut rows).await?);
            let decoder = engine.schemas().decoder(topic, state.config.schema_decode);
            rows = decode_rows(who, decoder.into_iter().collect(), Some(topic.clone()), rows).await;
        }
    }
    report.replace_rows(rows, refused);
    Ok(formats.warnings())
}

/// Encodes the rows of one topic as a task would. Returns why the topic refuses rows, by their index.
async fn encode_rows(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    histories: &[History],
    (topic, config): (&TopicName, &TopicConfig),
    rows: &mut [DryRunRow],
) -> Result<Vec<(usize, String)>, ProcessorError> {
    let of_row = if *topic == spec.sink { row_encoding(spec) } else { None };
    if of_row.is_none() && config.schema_required == RequiredSchemas::None {
        return Ok(Vec::new());
    }
    let mut own: Vec<_> = rows.iter_mut().enumerate().filter(|(_, row)| row.topic == *topic).collect();
    let mut origins = Origins::Unknown;
    if *topic == spec.sink && !spec.has_state() {
        origins = origins_of(spec, histories, own.iter().map(|(_, row)| &**row));
        if encodes_unchanged_values(spec, config.schema_required) {
            for (_, row) in &mut own {
                if let Some(decoded) = row.decoded[RecordPart::Value as usize].take() {
                    row.record.value = Some(decoded.text);
                    row.record.remove_frame_header(RecordPart::Value);
                }
            }
        }
    }
    let encoding = encoding_for(of_row.as_deref(), config.schema_required, origins).unwrap_or_default();
    let records = own.iter().map(|(_, row)| row.record.clone()).collect();
    let encoded = engine.schemas().encode(who, topic, config, &encoding, records).await;
    let (records, faults) = encoded.map_err(ProcessorError::busy)?;
    for ((_, row), record) in own.iter_mut().zip(records) {
        row.record = record;
    }
    Ok(faults.into_iter().map(|(at, fault)| (own[at].0, format!("{topic} refuses the record: {fault}"))).collect())
}

/// The stored input of each row.
fn origins_of<'a>(spec: &ProcessorSpec, histories: &[History], rows: impl Iterator<Item = &'a DryRunRow>) -> Origins {
    let mut inputs = BTreeMap::new();
    for history in histories {
        for input in history.batches.iter().flat_map(|batch| batch.records().flatten()) {
            if let Ok(record) = input.to_record() {
                inputs.insert((history.topic.name().clone(), history.partition, input.offset), Arc::new(record));
            }
        }
    }
    let all = rows.map(|row| inputs.get(&(row.source.clone(), row.partition, row.offset)).cloned()).collect();
    Origins::Records { all, may_move: may_move_values(spec) }
}

/// Decodes the framed parts of all rows, or of those for one topic, and gives them the wire format of their topic. It
/// returns only the first rows if their text exceeds the limit of a dry run.
async fn decode_rows(
    who: &Principal,
    mut decoders: Vec<Decoder>,
    only: Option<TopicName>,
    mut rows: Vec<DryRunRow>,
) -> Vec<DryRunRow> {
    if decoders.is_empty() {
        return rows;
    }
    let stored_bytes = rows.iter().map(DryRunRow::size_bytes).sum();
    let decoded = run_schema_work(who, stored_bytes, move || {
        let mut bytes = 0;
        let first_beyond = rows.iter_mut().position(|row| {
            if only.as_ref().is_none_or(|only| *only == row.topic) {
                decode_row(&mut decoders, row);
            }
            bytes += row.size_bytes();
            bytes > DRY_RUN_OUTPUT_BYTES_MAX
        });
        rows.truncate(first_beyond.unwrap_or(usize::MAX));
        rows
    });
    decoded.await
}

/// The first decoder that knows a frame of the row counts.
fn decode_row(decoders: &mut [Decoder], row: &mut DryRunRow) {
    let mut all = decoders.iter_mut();
    let found = all.find(|decoder| RecordPart::BOTH.into_iter().any(|part| decoder.has_frame(part, &row.record)));
    let Some(decoder) = found else { return };
    for part in RecordPart::BOTH {
        let Some(bytes) = row.record.part(part) else { continue };
        let mut text = Vec::new();
        if let Ok(Some(schema)) = decoder.decode(part, bytes, row.record.frame_header(part), &mut text) {
            let message = schema.message.map(str::to_owned);
            row.decoded[part as usize] = Some(Box::new(DecodedText { text: text.into(), id: schema.id, message }));
        }
    }
    decoder.reframe(std::iter::once(&mut row.record), &row.topic);
}
