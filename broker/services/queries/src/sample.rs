//! Reads the last records of a topic, for descriptions and warnings. Not here: what they say about a statement
//! ([`Sample`]).

use std::sync::Arc;

use levada_engine::{FetchError, StartPosition, Topic, refresh_marks};
use levada_extension::CallRecord;
use levada_model::{Operation, Principal, Resource, TopicName};
use levada_processors::{ProcessorService, ReadSize};
use levada_sql::limits::SQL_SAMPLE_RECORDS;
use levada_sql::plan::{QuerySource, Sample};

use crate::service::QueryService;

/// The maximum bytes that are read for a sample, besides one batch of each partition.
const SAMPLE_BYTES_MAX: usize = 4 << 20;
/// The records that are enough to see the format of keys. A look-up must stay quick.
const KEY_SAMPLE_RECORDS: usize = 8;

/// The records of each partition that a sample has.
#[derive(Clone, Copy)]
pub(crate) enum SampledEnd {
    First,
    Last,
}

/// Samples a topic, or returns `None` if it is missing or cannot be read.
pub(crate) async fn sample_if_readable(service: &QueryService, who: &Principal, topic: &str) -> Option<Sample> {
    sample(&service.processors, who, &readable_topic(service, who, topic).await?).await.ok()
}

/// Returns a topic, or `None` if it is missing or the principal may not read it.
pub(crate) async fn readable_topic(service: &QueryService, who: &Principal, topic: &str) -> Option<Arc<Topic>> {
    let engine = &service.engine;
    let topic = TopicName::new(topic).ok()?;
    engine.image().topics.get(&topic)?;
    // The statement may not need this permission, so its lack is not audited.
    engine.check_access(who, Operation::Read, Resource::Topic(&topic)).ok()?;
    engine.readable_topic(who, &topic).await.ok()
}

/// Checks no permission.
pub(crate) async fn sample(
    processors: &ProcessorService,
    who: &Principal,
    topic: &Arc<Topic>,
) -> Result<Sample, FetchError> {
    last_records(processors, who, topic, SQL_SAMPLE_RECORDS).await
}

/// The names of a source's fields, and the warnings for the query that reads it. It reads only the records that these
/// need; the names are complete only with `needs_names`. Checks no permission.
pub(crate) async fn check_source(
    processors: &ProcessorService,
    who: &Principal,
    topic: &Arc<Topic>,
    source: &QuerySource,
    needs_names: bool,
) -> Result<(Vec<String>, Vec<String>), FetchError> {
    // A query that writes a table gives it the keys that it declares, and most look-ups are of such tables.
    let is_plain_look_up =
        source.keys.is_some() && processors.engine().image().writers_of(topic.name()).next().is_some();
    let sample = if needs_names || !source.fields.is_empty() || !source.paths.is_empty() {
        sample(processors, who, topic).await?
    } else if source.compared_key.is_some() && !is_plain_look_up {
        last_records(processors, who, topic, KEY_SAMPLE_RECORDS).await.unwrap_or_default()
    } else {
        return Ok(Default::default());
    };
    let source = source.clone();
    let check = move || {
        let warnings = sample.check_query(&source);
        (sample.names, warnings)
    };
    Ok(processors.slices(who).run(check).await)
}

async fn last_records(
    processors: &ProcessorService,
    who: &Principal,
    topic: &Arc<Topic>,
    records: usize,
) -> Result<Sample, FetchError> {
    let add = |sample: &mut Sample, record: CallRecord<'_>| sample.add(record.key, record.value);
    visit_records(processors, who, topic, SampledEnd::Last, records, Sample::default(), add).await
}

/// Lets `add` put about this number of a topic's records into `sample`, decoded. Checks no permission.
pub(crate) async fn visit_records<T: Send + 'static>(
    processors: &ProcessorService,
    who: &Principal,
    topic: &Arc<Topic>,
    end: SampledEnd,
    records: usize,
    mut sample: T,
    add: fn(&mut T, CallRecord<'_>),
) -> Result<T, FetchError> {
    let state = topic.state_full();
    refresh_marks(state.partitions()).await?;
    let with_records = state
        .partitions()
        .filter(|partition| partition.is_available() && partition.last_stable_offset() > partition.log_start());
    let partitions: Vec<_> = with_records.take(records).collect();
    let count = partitions.len().max(1);
    let size = ReadSize { records: records.div_ceil(count), bytes: SAMPLE_BYTES_MAX / count };
    for partition in partitions {
        let start = match end {
            SampledEnd::First => StartPosition::Earliest,
            SampledEnd::Last => StartPosition::Tail(size.records as u64),
        };
        let from = processors.engine().resolve_position(who, topic, partition, start);
        let offsets = from.await?..partition.last_stable_offset();
        let mut batch = processors.read_stored(who, topic, partition, offsets, size).await?.batch;
        let schemas = processors.engine().schemas();
        let decoder = schemas.decoder_for(topic.name(), state.config.schema_decode, &batch.sections).await?;
        let add_all = move || {
            if let Some(mut decoder) = decoder {
                for section in &mut batch.sections {
                    *section = decoder.decode_section(section, size.bytes).section;
                }
            }
            batch.records().flatten().for_each(|record| add(&mut sample, record));
            sample
        };
        sample = processors.slices(who).run(add_all).await;
    }
    Ok(sample)
}
