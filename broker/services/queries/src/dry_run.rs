//! The dry run of a schema: its compatibility, the stored records that it cannot encode, and the columns that it would
//! break.

mod breaks;

use std::sync::Arc;

use levada_api::{DryRunFailure, DryRunSchema, SchemaDryRun};
use levada_engine::{Decoder, Input, JsonOrigin, NewSchema, Schema, StartPosition, Topic, refresh_marks};
use levada_extension::CallRecord;
use levada_model::limits::{CONVERTED_BYTES_MAX, DRY_RUN_RECORDS_MAX};
use levada_model::{Principal, RecordPart, SchemaId, SchemaType, Subject, TopicName};
use levada_processors::{ReadSize, START_RULE, StoredRecords, named_start};
use levada_sql::limits::SQL_SCHEMA_DRY_RUN_RECORDS_MAX;

use crate::error::QueryCause;
use crate::service::QueryService;

const DEFAULT_FROM: StartPosition = StartPosition::Tail(1_000);
const READ_SIZE: ReadSize = ReadSize { records: 1_000, bytes: 1 << 20 };

/// Tries records with the schema.
struct Trial {
    schema: Arc<Schema>,
    part: RecordPart,
    report: SchemaDryRun,
    /// The bytes that it has read, decoded and encoded.
    work_bytes: usize,
}

pub(crate) async fn run(
    service: &QueryService,
    who: &Principal,
    subject: &Subject,
    request: DryRunSchema,
) -> Result<SchemaDryRun, QueryCause> {
    let engine = &service.engine;
    let from = request.from.as_deref().map_or(Some(DEFAULT_FROM), named_start);
    let from = from.ok_or_else(|| QueryCause::Field { field: "from", reason: START_RULE.to_owned() })?;
    let name = request.topic.as_deref().map_or_else(|| Ok(subject.topic()), TopicName::new);
    let name = name.map_err(|error| QueryCause::Field { field: "topic", reason: error.to_string() })?;
    let topic = engine.readable_topic(who, &name).await?;
    let _permit = service.take_permit(who).await?;
    engine.catch_up().await?;
    let kind = request.schema_type.unwrap_or_default();
    let new = NewSchema { kind, text: request.schema.into(), references: request.references };
    let (schema, messages) = engine.check_schema(who, subject, new).await?;

    let report = SchemaDryRun {
        compatible: messages.is_empty(),
        messages,
        warnings: schema.warnings(),
        ..SchemaDryRun::default()
    };
    let trial = Trial { schema, part: subject.part(), report, work_bytes: 0 };
    let Trial { schema, mut report, .. } = trial.read(service, who, &topic, from).await?;

    let subject = subject.clone();
    report.breaks = service
        .read_catalog(who, engine.image(), move |catalog| breaks::find(catalog, &topic, &subject, &schema))
        .await;
    // No result outlives the permission.
    engine.readable_topic(who, &name).await?;
    Ok(report)
}

impl Trial {
    async fn read(
        mut self,
        service: &QueryService,
        who: &Principal,
        topic: &Arc<Topic>,
        from: StartPosition,
    ) -> Result<Self, QueryCause> {
        let engine = &service.engine;
        let state = topic.state_full();
        refresh_marks(state.partitions()).await?;
        for partition in state.partitions() {
            let mut next = engine.resolve_position(who, topic, partition, from).await?;
            let end = partition.last_stable_offset();
            while next < end && !self.report.truncated {
                let stored = service.processors.read_stored(who, topic, partition, next..end, READ_SIZE).await?;
                let schemas = engine.schemas();
                let decoder =
                    schemas.decoder_for(topic.name(), state.config.schema_decode, &stored.batch.sections).await?;
                next = stored.next;
                let name = topic.name().clone();
                self = service.processors.slices(who).run(move || self.add(&name, &stored, decoder)).await;
            }
        }
        Ok(self)
    }

    fn add(mut self, topic: &TopicName, stored: &StoredRecords, mut decoder: Option<Decoder>) -> Self {
        for record in stored.batch.records().flatten() {
            levada_model::cancellation_point();
            self.report.truncated = self.report.read == SQL_SCHEMA_DRY_RUN_RECORDS_MAX
                || self.report.failed.len() == DRY_RUN_RECORDS_MAX
                || self.work_bytes > CONVERTED_BYTES_MAX;
            if self.report.truncated {
                break;
            }
            self.report.read += 1;
            let decoded_before = decoder.as_ref().map_or(0, Decoder::work_bytes);
            if let Err(reason) = self.try_record(&record, decoder.as_mut()) {
                self.report.failed.push(DryRunFailure {
                    topic: topic.to_string(),
                    partition: record.partition.0,
                    offset: record.offset.0,
                    key: None,
                    timer: None,
                    reason,
                    stopped_by: None,
                });
            }
            self.work_bytes += decoder.as_ref().map_or(0, Decoder::work_bytes) - decoded_before;
        }
        self
    }

    /// A tombstone passes, and so does a record without a key.
    fn try_record(&mut self, record: &CallRecord<'_>, decoder: Option<&mut Decoder>) -> Result<(), String> {
        let part = self.part;
        let parts = [record.key, record.value];
        self.work_bytes += parts.iter().flatten().map(|bytes| bytes.len()).sum::<usize>();
        let Some(stored) = parts[part as usize] else { return Ok(()) };
        let mut decoded = Vec::new();
        let header = record.last_header(part.frame_header());
        let written_with = decoder.map(|decoder| decoder.decode(part, stored, header, &mut decoded));
        let (text, message) = match written_with.transpose().map_err(|fault| fault.to_string())?.flatten() {
            Some(written_with) => (&decoded[..], written_with.message),
            None => (stored, None),
        };
        let message = if self.schema.kind() == SchemaType::Protobuf { message } else { None };
        let mut out = Vec::new();
        let encoded = self.schema.message(message).and_then(|message| match part {
            RecordPart::Key => self
                .schema
                .encode_key_from(JsonOrigin::Producer, SchemaId(1), message, text, Input::WithSurplus, &mut out)
                .map(drop),
            RecordPart::Value => self.schema.encode(SchemaId(1), message, text, Input::WithSurplus, &mut out),
        });
        self.work_bytes += out.len();
        encoded.map_err(|mismatch| format!("the {} does not fit the schema: {mismatch}", self.part))
    }
}
