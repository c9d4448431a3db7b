//! The warnings for columns that only some records of a topic with schemas give. Each record is decoded with its own
//! schema, so a field that was renamed or has changed its type would otherwise be wrong without a word.

use std::sync::Arc;

use levada_api::{ProcessorRow, ValueFormatWord};
use levada_engine::{EngineHandle, StartPosition, Topic};
use levada_metadata::Image;
use levada_model::{Principal, RecordPart, SchemaId, TopicName};
use levada_processors::{FieldMismatch, ReadSize, SchemaVersions, stored_declaration, type_of, value_mismatches};
use levada_sql::plan::{Declaration, QuerySource, Stage};
use levada_sql::syntax::{ColumnDefinition, parse_columns};
use levada_sql::{read_columns, source_rows};
use levada_threads::boxed;

use crate::sample::readable_topic;
use crate::service::QueryService;

/// The maximum number of warnings about one source.
const WARNINGS_MAX: usize = 5;
/// The last records of a partition, which show the message of a topic.
const LAST_RECORDS: ReadSize = ReadSize { records: 8, bytes: 1 << 20 };

/// How a statement reads the values of a topic.
struct Reading {
    topic: TopicName,
    /// The Protobuf message that a declaration names.
    message: Option<String>,
    /// The columns that it uses.
    columns: Vec<ColumnDefinition>,
}

/// The warnings for a query. It must be allowed to describe its sources.
#[boxed]
pub(crate) async fn check_query(
    service: &QueryService,
    who: &Principal,
    stages: &[Stage],
    sources: &[QuerySource],
) -> Vec<String> {
    let mut warnings = Vec::new();
    for source in sources {
        let rows = stages.iter().flat_map(|stage| source_rows(&stage.document, &source.topic));
        let rows: Vec<_> =
            rows.filter(|(row, _)| has_fields(row)).map(|(row, steps)| (row.clone(), steps.to_vec())).collect();
        let Some(format) = rows.first().map(|(row, _)| row.format.value) else { continue };
        let name = if source.is_declared { TopicName::new(&source.name).ok() } else { None };
        let declaration = name.and_then(|name| stored_declaration(&service.engine.image(), &name));
        let message = declaration.and_then(|declaration| declaration.named_schema(RecordPart::Value).full_name);
        let used = move || rows.iter().flat_map(|(row, steps)| read_columns(row, steps).unwrap_or_default()).collect();
        warnings.extend(check(service, who, (&source.topic, format), message, used).await);
    }
    warnings
}

/// The schema warnings for a declaration.
#[boxed]
pub(crate) async fn check_declaration(
    service: &QueryService,
    who: &Principal,
    declaration: &Declaration,
) -> Vec<String> {
    let Declaration { topic, row, .. } = declaration;
    if !has_fields(row) {
        return Vec::new();
    }
    let Some(text) = row.columns.clone() else { return Vec::new() };
    let message = declaration.named_schema(RecordPart::Value).full_name;
    check(service, who, (topic, row.format.value), message, move || parse_columns(&text).unwrap_or_default()).await
}

/// Whether the columns of a row are the fields of a schema.
fn has_fields(row: &ProcessorRow) -> bool {
    row.format.value.schema_type().is_some() && !row.format.unwrapped
}

/// `columns` may take long. The warnings are about stored records, so only a principal that may read them gets any.
async fn check(
    service: &QueryService,
    who: &Principal,
    (topic, format): (&str, ValueFormatWord),
    message: Option<String>,
    columns: impl FnOnce() -> Vec<ColumnDefinition> + Send + 'static,
) -> Vec<String> {
    let Some(topic) = readable_topic(service, who, topic).await else { return Vec::new() };
    let last = if format == ValueFormatWord::Protobuf { last_message(service, who, &topic).await } else { None };
    let engine = service.engine.clone();
    let topic = topic.name().clone();
    let find = move || {
        let reading = Reading { topic, message, columns: columns() };
        let other = last.and_then(|(id, message)| reading.other_message(&engine, id, &message));
        other.map_or_else(|| reading.other_versions(&engine), |warning| vec![warning])
    };
    service.processors.slices(who).run(find).await
}

/// The schema and the Protobuf message of one of the last values.
async fn last_message(service: &QueryService, who: &Principal, topic: &Arc<Topic>) -> Option<(SchemaId, String)> {
    let engine = &service.engine;
    let state = topic.state_full();
    let mut decoder = engine.schemas().decoder(topic.name(), state.config.schema_decode)?;
    let partition = state
        .partitions()
        .find(|partition| partition.is_available() && partition.last_stable_offset() > partition.log_start())?;
    let from =
        engine.resolve_position(who, topic, partition, StartPosition::Tail(LAST_RECORDS.records as u64)).await.ok()?;
    let offsets = from..partition.last_stable_offset();
    let batch = service.processors.read_stored(who, topic, partition, offsets, LAST_RECORDS).await.ok()?.batch;
    let decode = move || {
        let record = batch.records().flatten().filter(|record| record.value.is_some()).last()?;
        let header = record.last_header(RecordPart::Value.frame_header());
        let decoded = decoder.decode(RecordPart::Value, record.value?, header, &mut Vec::new()).ok()??;
        Some((decoded.id, decoded.message?.to_owned()))
    };
    service.processors.slices(who).run(decode).await
}

impl Reading {
    /// The warning if the last records have another message than the columns come from.
    fn other_message(&self, engine: &EngineHandle, id: SchemaId, name: &str) -> Option<String> {
        let schema = engine.schemas().compiled(&engine.image().registry, id).ok()?;
        let message = schema.message(Some(name)).ok()?;
        if message == schema.message(self.message.as_deref()).unwrap_or_default() {
            return None;
        }
        let missing = value_mismatches(&self.columns, &type_of(&schema.shape(message)))
            .into_iter()
            .find(|mismatch| mismatch.types.is_none())?;
        Some(format!(
            "the last records of {} have the message {name}, which has no field {}: declare a stream or a table with \
             VALUE_FORMAT='PROTOBUF' and VALUE_SCHEMA_FULL_NAME='{name}'",
            self.topic, missing.path
        ))
    }

    /// The warnings for the columns that some versions give, and others do not.
    fn other_versions(&self, engine: &EngineHandle) -> Vec<String> {
        let image = engine.image();
        if has_one_definition(&image, &self.topic) {
            return Vec::new();
        }
        let versions =
            SchemaVersions::compare(engine, &image.registry, &self.topic, self.message.as_deref(), &self.columns);
        let mut warnings = Vec::new();
        let mut paths = Vec::new();
        for version in &versions.all {
            for FieldMismatch { path, types } in &version.mismatches {
                levada_model::cancellation_point();
                if paths.contains(&path) {
                    continue;
                }
                let cause = match types {
                    Some([field, column]) if versions.has_fitting(path) => format!(
                        "gives {field} for {path}, which is {column}, so its records can be NULL or wrong there: declare the \
                         column as JSON, and cast it"
                    ),
                    None if let Some(old) = versions.other_name(version, path) => format!(
                        "has {old} and no {path}, so its records are NULL there: if the field was renamed, declare both, and \
                         use COALESCE"
                    ),
                    Some(_) | None => continue,
                };
                warnings.push(format!("version {} of {} {cause}", version.number, versions.subject));
                paths.push(path);
                if warnings.len() == WARNINGS_MAX {
                    return warnings;
                }
            }
        }
        warnings
    }
}

/// Whether a rebuild has replaced all rows of a stored result, and its query was not replaced since. The versions of
/// earlier definitions then have no rows.
fn has_one_definition(image: &Image, topic: &TopicName) -> bool {
    image.rebuilds_of(topic) > 0
        && image.flaws_of(topic).all(|flaw| !flaw.is_mixture())
        && image
            .writers_of(topic)
            .any(|writer| image.query_of(writer).is_some_and(|query| query.writes.as_str() == writer.as_str()))
}
