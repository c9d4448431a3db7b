//! Gives the steps of a source the JSON of keys and values that have a schema, and gives their outputs the form with
//! that schema. Not here: how a part is decoded (`levada_schema_registry`).

use std::sync::Arc;

use levada_api::ProcessorRow;
use levada_engine::{Decoder, EngineHandle, SchemaFault, Wanted, keep_stored};
use levada_extension::{CallBatch, CallSection, MalformedRecord};
use levada_metadata::{ProcessorSpec, SinkFormat};
use levada_model::{ClusterError, Offset, Record, RecordPart, TopicName, limits, ordered};
use levada_sql::syntax::{ColumnRole, parse_columns};
use levada_sql::{RoutingColumn, Type};

use super::outcome::{BatchOutcome, InputRecord, Rejection, StepError};
use super::renamed_fields::RenamedFields;
use super::sink_format::passes_records;
use crate::document::{reads_of, reads_stored};

/// What the steps of a source do with keys and values that have a schema.
pub(super) struct Decoding {
    topic: TopicName,
    /// Whether the steps get the key, and whether they get the value, as JSON.
    decoded: [bool; 2],
    /// The form in which the columns of SQL take the logical types of Kafka Connect.
    wanted: Option<Arc<Wanted>>,
    kept_schemas: KeptSchemas,
    renamed_fields: Option<Box<RenamedFields>>,
}

/// Selects the decoded parts of an output that also get a [form with their schema](super::outcome::Output::stored).
#[derive(Clone, Copy)]
enum KeptSchemas {
    None,
    /// The unchanged parts keep their stored bytes.
    Unchanged,
    /// The changed parts are encoded again.
    All,
}

impl Decoding {
    /// Returns `None` for the rows of an earlier stage. The outputs keep no stored bytes.
    pub(super) fn new(spec: &ProcessorSpec, topic: &TopicName) -> Option<Self> {
        if topic.is_internal() {
            return None;
        }
        let decoded = reads_stored(spec, topic).map(|is_stored| !is_stored);
        let reads = reads_of(spec, topic);
        let wanted = reads.iter().map(|(row, _)| wanted_by_row(row)).reduce(Wanted::and).map(Arc::new);
        let renamed_fields = RenamedFields::new(reads).map(Box::new);
        Some(Self { topic: topic.clone(), decoded, wanted, kept_schemas: KeptSchemas::None, renamed_fields })
    }

    /// Creates the decoding for a topic of which only this column is read.
    pub(super) fn of_column(topic: &TopicName, column: &RoutingColumn) -> Self {
        let row = column.row();
        let [is_key_stored, is_value_stored] = row.format.reads_stored();
        let decoded = [!is_key_stored, !is_value_stored && column.reads_value()];
        Self {
            topic: topic.clone(),
            decoded,
            wanted: Some(Arc::new(wanted_by_row(row))),
            kept_schemas: KeptSchemas::None,
            renamed_fields: None,
        }
    }

    /// Lets the outputs keep the stored bytes that a task may write.
    pub(super) fn keep_for_task(&mut self, spec: &ProcessorSpec) {
        self.kept_schemas = match spec.sink_format {
            Some(SinkFormat::Source) => KeptSchemas::All,
            Some(SinkFormat::Json) if !spec.has_state() => KeptSchemas::None,
            // Late records and the dead letters of a stateful module have the stored bytes, whatever the sink gets.
            Some(SinkFormat::Json) | None if passes_records(spec) || spec.late_topic().is_some() => {
                KeptSchemas::Unchanged
            }
            Some(SinkFormat::Json) | None => KeptSchemas::None,
        };
    }

    /// Returns the decoder, or `None` if the source has no schemas now.
    pub(super) async fn decoder(
        &self,
        engine: &EngineHandle,
        batch: &CallBatch,
    ) -> Result<Option<Decoder>, ClusterError> {
        if self.decoded == [false; 2] {
            return Ok(None);
        }
        let Some(topic) = engine.topic(&self.topic) else { return Ok(None) };
        let setting = topic.state().config.schema_decode;
        let decoder = engine.schemas().decoder_for(&self.topic, setting, &batch.sections).await?;
        Ok(decoder.and_then(|decoder| decoder.with_wanted(self.wanted.clone()).only(self.decoded)))
    }

    /// Runs the steps on the records that decode, and rejects the others.
    pub(super) fn judge(
        &self,
        engine: &EngineHandle,
        mut decoder: Decoder,
        stored: &CallBatch,
        steps: &dyn Fn(CallBatch) -> Result<BatchOutcome, StepError>,
    ) -> Result<BatchOutcome, StepError> {
        let mut decoded = CallBatch { moment: stored.moment, sections: Vec::new() };
        let mut faults = Vec::new();
        let mut schemas = Vec::new();
        for section in &stored.sections {
            let mut result = decoder.decode_section(section, limits::MODULE_CALL_BYTES_MAX);
            // The caller continues with smaller batches.
            if result.rest.is_some() {
                return Err(StepError::Failed(Rejection::new("the decoded records are too large together")));
            }
            let section = without_faults(result.section, &result.faults)?;
            if section.record_count > 0 {
                decoded.sections.push(section);
            }
            faults.append(&mut result.faults);
            schemas.append(&mut result.value_schemas);
        }
        let mut judged = steps(decoded.clone())?;
        match self.kept_schemas {
            KeptSchemas::None => {}
            KeptSchemas::Unchanged => note_stored(stored, &decoded, None, &mut judged)?,
            KeptSchemas::All => note_stored(stored, &decoded, Some(&mut decoder), &mut judged)?,
        }
        if let Some(renamed_fields) = &self.renamed_fields {
            renamed_fields.check(engine, &self.topic, &schemas, &mut judged);
        }
        reject(stored, faults, &mut judged);
        Ok(judged)
    }
}

fn wanted_by_row(row: &ProcessorRow) -> Wanted {
    if !row.decodes_connect_types {
        return Wanted::Stored;
    }
    let Some(Ok(mut columns)) = row.columns.as_deref().map(parse_columns) else { return Wanted::Stored };
    columns.retain(|column| column.role == ColumnRole::Value);
    match &columns[..] {
        [only] if row.format.unwrapped => wanted_by(&only.sql_type),
        _ => Wanted::Fields(
            columns.iter().map(|column| (column.name.text.clone(), wanted_by(&column.sql_type))).collect(),
        ),
    }
}

fn wanted_by(sql_type: &Type) -> Wanted {
    match sql_type {
        Type::Date | Type::Time | Type::Timestamp => Wanted::Time,
        Type::Json => Wanted::Json,
        Type::Array(part) | Type::Map(part) => Wanted::Each(wanted_by(part).into()),
        Type::Struct(fields) => {
            Wanted::Fields(fields.iter().map(|(name, field_type)| (name.clone(), wanted_by(field_type))).collect())
        }
        _ if sql_type.is_number() => Wanted::Number,
        _ => Wanted::Stored,
    }
}

/// Gives the outputs that have an unchanged part their form with stored bytes. With an `encoder`, changed parts get the
/// schema of their input, and an input is rejected if one of its outputs does not fit.
fn note_stored(
    stored: &CallBatch,
    decoded: &CallBatch,
    mut encoder: Option<&mut Decoder>,
    judged: &mut BatchOutcome,
) -> Result<(), MalformedRecord> {
    let mut stored = stored.records().flatten();
    let mut decoded = decoded.records().flatten();
    for outputs in judged.outputs.chunk_by_mut(|one, next| one.offset == next.offset) {
        let found = [&mut stored, &mut decoded].map(|all| all.find(|record| record.offset == outputs[0].offset));
        let [Some(stored), Some(decoded)] = found else { unreachable!("outputs are in the order of their inputs") };
        let stored = stored.to_record()?;
        let decoded = decoded.to_record()?;
        for output in outputs {
            let mut kept = output.record.clone();
            keep_stored(&stored, &decoded, &mut kept);
            if let Some(encoder) = encoder.as_deref_mut()
                && let Err(fault) = encode_changed(encoder, &stored, &mut kept)
            {
                let reason = format!("sink.format is source, but after the steps {fault}");
                judged.rejected.entry(output.offset).or_insert(Rejection::new(reason));
            }
            output.stored = (kept != output.record).then(|| Box::new(kept));
        }
    }
    judged.outputs.retain(|output| !judged.rejected.contains_key(&output.offset));
    Ok(())
}

/// Encodes the parts of an output that have not got their stored bytes back.
fn encode_changed(encoder: &mut Decoder, stored: &Record, output: &mut Record) -> Result<(), SchemaFault> {
    for part in RecordPart::BOTH {
        if let Some(text) = output.part(part).filter(|text| Some(*text) != stored.part(part))
            && let Some(encoded) = encoder.encode_like(part, stored, text)?
        {
            *output.part_mut(part) = Some(encoded);
            output.remove_frame_header(part);
        }
    }
    Ok(())
}

pub(super) fn without_faults(
    mut section: CallSection,
    faults: &[(Offset, SchemaFault)],
) -> Result<CallSection, MalformedRecord> {
    if !faults.is_empty() {
        section.retain(&mut |offset| faults.binary_search_by_key(&offset, |(faulty, _)| *faulty).is_err())?;
    }
    Ok(section)
}

/// Counts the records that do not decode as read, and as rejected.
fn reject(stored: &CallBatch, faults: Vec<(Offset, SchemaFault)>, judged: &mut BatchOutcome) {
    if faults.is_empty() {
        return;
    }
    let mut records = stored.records().flatten();
    for (offset, fault) in faults {
        let record = records.find(|record| record.offset == offset);
        judged.inputs.extend(record.map(|record| InputRecord { offset, stored_at: record.timestamp, time: None }));
        judged.rejected.insert(offset, Rejection::new(fault));
    }
    ordered::sort_by_key(&mut judged.inputs, |input| input.offset);
}
