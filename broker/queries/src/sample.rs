//! The fields that the last records of a topic have. They serve only for descriptions and warnings: no type and no result depends on
//! them.

use std::sync::Arc;

use levada_engine::{FetchError, StartPosition, Topic, refresh_marks};
use levada_model::{Operation, Principal, Resource, TopicName};
use levada_processors::{ProcessorService, ReadSize};
use levada_sql::json_members;
use levada_sql::limits::{SQL_COLUMNS_MAX, SQL_SAMPLE_RECORDS};
use levada_sql::syntax::Name;
use serde_json::value::RawValue;

use crate::service::QueryService;

/// Most bytes that are read for a sample, besides one batch of each partition.
const SAMPLE_BYTES_MAX: usize = 4 << 20;

/// What the last records of a topic have.
#[derive(Default)]
pub(crate) struct Sample {
    /// In the order of their first appearance, with `ROWVALUE` for values that are no objects.
    pub(crate) names: Vec<String>,
    has_key: bool,
}

impl Sample {
    /// A warning for each of these fields that no record has. An empty topic says nothing about its fields.
    pub(crate) fn unknown_fields(&self, source: &str, fields: &[Name], are_operands: bool) -> Vec<String> {
        let (names, mut warnings): (Vec<_>, _) = (self.names.iter().map(String::as_str).collect(), Vec::new());
        for field in fields.iter().filter(|field| !names.is_empty() && field.find(names.iter().copied()) == Ok(None)) {
            let unknown = if are_operands {
                field.unknown_operand("field", &names)
            } else {
                field.unknown("field", names.iter().copied())
            };
            let warning = format!("the last {SQL_SAMPLE_RECORDS} records of {source} have {unknown}");
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        warnings
    }

    /// Whether there are records, and none has a key.
    pub(crate) fn lacks_keys(&self) -> bool {
        !self.has_key && !self.names.is_empty()
    }
}

/// None if the topic is missing, or cannot be read.
pub(crate) async fn sample_if_readable(service: &QueryService, who: &Principal, topic: &str) -> Option<Sample> {
    let (engine, topic) = (&service.engine, TopicName::new(topic).ok()?);
    engine.image().topics.get(&topic)?;
    // The statement may not need this permission, so its lack is not audited.
    engine.check_access(who, Operation::Read, Resource::Topic(&topic)).ok()?;
    sample(&service.processors, &engine.readable_topic(who, &topic).await.ok()?).await.ok()
}

/// Checks no permission.
pub(crate) async fn sample(processors: &ProcessorService, topic: &Arc<Topic>) -> Result<Sample, FetchError> {
    let state = topic.state_full();
    refresh_marks(state.partitions()).await?;
    let with_records = state.partitions().filter(|it| it.is_available() && it.last_stable_offset() > it.log_start());
    let partitions: Vec<_> = with_records.take(SQL_SAMPLE_RECORDS).collect();
    let (mut sample, count) = (Sample::default(), partitions.len().max(1));
    let size = ReadSize { records: SQL_SAMPLE_RECORDS.div_ceil(count), bytes: SAMPLE_BYTES_MAX / count };
    for partition in partitions {
        let from = processors.engine().resolve_position(topic, partition, StartPosition::Tail(size.records as u64));
        let offsets = from.await?..partition.last_stable_offset();
        let batch = processors.read_stored(topic, partition, offsets, size).await?.batch;
        let add = move || {
            for record in batch.records().flatten() {
                sample.has_key |= record.key.is_some();
                if let Some(value) = record.value {
                    add_names(&mut sample.names, value);
                }
            }
            sample
        };
        sample = processors.slices().run(add).await;
    }
    Ok(sample)
}

fn add_names(names: &mut Vec<String>, value: &[u8]) {
    let value = value.strip_prefix("\u{feff}".as_bytes()).unwrap_or(value);
    match serde_json::from_slice::<&RawValue>(value).map(RawValue::get) {
        Ok(object) if object.starts_with('{') => {
            json_members(object).take(SQL_COLUMNS_MAX).for_each(|(name, _)| add_name(names, &name));
        }
        _ => add_name(names, "ROWVALUE"),
    }
}

fn add_name(names: &mut Vec<String>, name: &str) {
    if names.len() < SQL_COLUMNS_MAX && !names.iter().any(|known| known == name) {
        names.push(name.to_owned());
    }
}
