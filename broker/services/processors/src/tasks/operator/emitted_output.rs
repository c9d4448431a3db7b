//! Stores the records that a stateful module has emitted, in the sink and the outputs.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::{ProduceRecord, Topic};
use levada_extension::{EmittedPart, TopicPartition};
use levada_metadata::{Guarantee, ProcessorSpec, SinkFormat};
use levada_model::{PartitionIndex, Timestamp};
use levada_streams::Emission;

use super::output::store_all;
use crate::operator::emitted::{complete_record, output_topic, stored_for_sink};
use crate::registry::processors::Processors;
use crate::steps::findings::excerpt;
use crate::steps::outcome::Output;
use crate::steps::repartitioned::partition_of;
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::commit_session::latest_time;

/// The records for one topic, in order. Several outputs can name it.
struct TopicRecords<'a> {
    topic: &'a Arc<Topic>,
    /// What the operator got.
    inputs: &'a [Output],
    /// The emissions, each with its partition, unless the topic's partitioner is a module.
    records: Vec<(&'a Emission, Option<PartitionIndex>)>,
    latest: Timestamp,
    format: Option<SinkFormat>,
}

/// Stores and counts the records, and applies the document's rule to those that a topic refuses. `inputs` is what the
/// operator got.
pub(super) async fn store_emitted(
    task: &mut Task,
    processors: &Processors,
    change_log: TopicPartition,
    emitted: &[Emission],
    inputs: &[Output],
) -> Result<(), Halt> {
    if emitted.is_empty() {
        return Ok(());
    }
    let plan = task.plan.clone();
    let now = processors.engine.now();
    let by_topic: Vec<_> =
        plan.sinks().map(|topic| TopicRecords::new(&plan.spec, topic, emitted, inputs, now)).collect();
    if plan.spec.guarantee == Guarantee::ExactlyOnce {
        let partitions: Vec<_> = by_topic.iter().flat_map(TopicRecords::partitions).chain([change_log]).collect();
        task.session.add_partitions(processors, &partitions).await?;
    }
    for records in &by_topic {
        records.store(task, processors).await?;
    }
    Ok(())
}

impl<'a> TopicRecords<'a> {
    fn new(
        document: &ProcessorSpec,
        topic: &'a Arc<Topic>,
        emitted: &'a [Emission],
        inputs: &'a [Output],
        now: Timestamp,
    ) -> Self {
        let state = topic.state();
        let format = document.sink_format;
        let own = emitted.iter().filter(|emission| output_topic(document, emission.output) == topic.name());
        let records = own.map(|emission| {
            let is_built_in = state.partitioner.is_none();
            (
                emission,
                is_built_in.then(|| partition_of(partitioning_key(emission, inputs, format), state.active_count)),
            )
        });
        Self { topic, inputs, records: records.collect(), latest: latest_time(&state, now), format }
    }

    /// Returns the partitions that are known before the records are stored.
    fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        let mut partitions = BTreeSet::new();
        partitions.extend(self.records.iter().filter_map(|(_, partition)| *partition));
        partitions.into_iter().map(|partition| TopicPartition { topic: self.topic.id(), partition })
    }

    async fn store(&self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let stored = store_all(
            task,
            processors,
            self.topic,
            &self.records,
            |(emission, _)| self.size_bytes(emission),
            |part| part.iter().map(|index| self.record(*index)).collect(),
        );
        let refused = stored.await?;
        task.sources[0].counts.records_out += (self.records.len() - refused.len()) as u64;
        for (index, rejection) in refused {
            let (emission, _) = self.records[index];
            let what = format!("the record that key {:?} emits to {}", excerpt(&emission.key), self.topic.name());
            let letter = complete_record(emission, self.inputs, self.format);
            task.reject_result(processors, &what, Some(letter), rejection).await?;
        }
        Ok(())
    }

    fn record(&self, index: usize) -> ProduceRecord {
        let (emission, partition) = self.records[index];
        let (timestamp, record) = complete_record(emission, self.inputs, self.format);
        ProduceRecord { record, timestamp: Some(timestamp.min(self.latest)), partition }
    }

    /// The size of an emitted record, or more.
    fn size_bytes(&self, emission: &Emission) -> usize {
        emission.record.given_bytes() + emission.input.map_or(0, |index| self.inputs[index].record.size_bytes())
    }
}

/// The key of the record. Without one it is the group key, so that the records of a group keep their order.
fn partitioning_key<'a>(emission: &'a Emission, inputs: &'a [Output], format: Option<SinkFormat>) -> &'a [u8] {
    let input = emission.input.map(|index| &inputs[index]);
    let key = match &emission.record.key {
        EmittedPart::Given(key) if input.is_none_or(|input| input.record.key != *key) => key.as_deref(),
        _ => input.and_then(|input| stored_for_sink(input, format).unwrap_or(&input.record).key.as_deref()),
    };
    key.unwrap_or(emission.key.as_bytes())
}
