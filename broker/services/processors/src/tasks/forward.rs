//! The task of a processor without an aggregate: it writes the outputs of the steps for one partition to the sink, or
//! to the topics that they name.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::ops::RangeInclusive;
use std::sync::Arc;

use levada_engine::{Origins, ProduceRecord, Topic};
use levada_metadata::{ProcessorSpec, Then};
use levada_model::{PartitionIndex, Record, RecordPart, RequiredSchemas, Timestamp, TimestampType};

use super::operator::output::store_all;
use super::task::batches::FailedPart;
use super::task::commit_session::{CommitSession, Stored, latest_time, portion_len};
use super::task::source::Batch;
use super::task::{Iteration, Plan, Task, Work};
use crate::definition::TaskId;
use crate::document::has_sink_time;
use crate::operator::emitted::output_topic;
use crate::registry::processors::Processors;
use crate::state::positions::Position;
use crate::steps::outcome::{Output, Rejection};
use crate::steps::sink_format::{encodes_unchanged_values, may_move_values};
use crate::task_error::Halt;
use crate::types::FailedRecord;

/// The work of a task without state.
pub(crate) struct ForwardTask;

/// Decides the timestamps of the sink's records.
struct SinkTimes {
    /// Whether the rows have their time in a column, so that their records need not have it.
    has_column: bool,
    /// What the sink accepts; none if it sets the timestamps itself.
    accepted: Option<RangeInclusive<Timestamp>>,
    /// How far the source lets an event time be ahead of the stored timestamp.
    ahead_ms: i64,
}

impl Work for ForwardTask {
    async fn open(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let plan = &task.plan;
        let source = &task.sources[0];
        let topic = source.topic.id();
        let partition = source.partition.index();
        task.session = CommitSession::open(processors, &plan.definition, TaskId::Forward((topic, partition))).await?;
        let committed = processors.engine.positions(&plan.group).await?;
        let position = Position::find(&committed, &plan.definition, topic, partition).ok_or(Halt::Finished)?;
        task.continue_counts(&committed);
        task.begin_at(0, position).await
    }

    async fn run_iteration(&mut self, task: &mut Task, processors: &Processors) -> Result<Iteration, Halt> {
        if !task.sources[0].has_news() {
            return Ok(Iteration::Nothing(None));
        }
        let Some(_permits) = task.permits(processors).await else { return Ok(Iteration::Done) };
        let mut batch = match task.next_batch(processors, 0).await? {
            Continue(batch) => batch,
            Break(iteration) => return Ok(iteration),
        };
        let outputs = batch.outputs.clone();
        let end = batch.input.next;
        let mut rest = &outputs[..];
        while !rest.is_empty() {
            // All outputs of one input are in the same portion.
            let last = rest[portion_len(rest.iter().map(|output| output.record.size_bytes())) - 1].offset;
            let portion;
            (portion, rest) = rest.split_at(rest.partition_point(|output| output.offset <= last));
            if let Some(failed) = store(task, processors, &mut batch, portion.iter().collect()).await? {
                return task.isolate(processors, &mut batch, failed).await;
            }
        }
        task.settle(processors, &mut batch, end).await?;
        Ok(Iteration::Done)
    }

    async fn commit(&mut self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        task.commit_positions(processors, None).await
    }
}

impl SinkTimes {
    fn new(task: &Task, now: Timestamp) -> Self {
        let plan = &task.plan;
        let sink = plan.sink.state();
        let is_checked = sink.config.timestamp_type == TimestampType::CreateTime;
        Self {
            has_column: has_sink_time(&plan.spec),
            accepted: is_checked.then(|| Timestamp(0)..=latest_time(&sink, now)),
            ahead_ms: task.sources[0].topic.state().config.timestamp_after_max_ms,
        }
    }

    fn of(&self, output: &Output) -> Timestamp {
        let is_refused = self.accepted.as_ref().is_some_and(|accepted| !accepted.contains(&output.timestamp));
        let has_fallback = self.has_column && !(Timestamp(0)..=output.stored_at).contains(&output.timestamp);
        if is_refused && has_fallback { output.stored_at } else { output.timestamp }
    }

    /// The latest of their times that the source has accepted. This node's clock, or a stricter sink, is no reason to
    /// reject those.
    fn accepted_until(&self, outputs: &[&Output]) -> Option<Timestamp> {
        // A record without a timestamp proves no time.
        let stamped = outputs.iter().filter(|output| output.stored_at.0 >= 0);
        let accepted = stamped.map(|&&Output { timestamp, stored_at, .. }| {
            if timestamp.0 > stored_at.0.saturating_add(self.ahead_ms) { stored_at } else { timestamp.max(stored_at) }
        });
        accepted.max()
    }

    /// The time -1 must not pass for a missing timestamp, for which a record gets the time of the clock.
    fn is_too_early(&self, output: &Output) -> bool {
        let time = self.of(output);
        self.accepted.is_some() && time.0 < 0 && time != output.stored_at
    }
}

/// Moves the position to a portion of outputs, and stores it. Records that the sink refuses are treated like records
/// that a module rejects. Returns the records on which the sink's validator fails.
async fn store(
    task: &mut Task,
    processors: &Processors,
    batch: &mut Batch,
    mut portion: Vec<&Output>,
) -> Result<Option<FailedPart>, Halt> {
    let plan = task.plan.clone();
    let times = SinkTimes::new(task, processors.engine.now());
    task.session.accepted_until = times.accepted_until(&portion);
    for output in portion.iter().filter(|output| times.is_too_early(output)) {
        batch.judged.rejected.entry(output.offset).or_insert_with(|| too_early(&plan.spec, output.timestamp));
    }
    loop {
        let rejected = &batch.judged.rejected;
        let stops_at = if plan.spec.on_error.then == Then::Pause { rejected.keys().next() } else { None };
        portion.retain(|output| stops_at.map_or(!rejected.contains_key(&output.offset), |at| output.offset < *at));
        let Some(first) = portion.first().map(|output| output.offset) else { return Ok(None) };
        task.settle(processors, batch, first).await?;
        let for_sink = outputs_for(&plan, &plan.sink, &portion);
        if for_sink.is_empty() {
            break;
        }
        // The row of a query keeps its order also without a key.
        let kept = PartitionIndex(task.sources[0].partition.index().0 % plan.sink.state().active_count);
        let kept = plan.spec.has_sql().then_some(kept);
        let records = for_sink
            .iter()
            .map(|output| ProduceRecord {
                record: record_for_sink(&plan, output),
                // A record of a Kafka producer can have no timestamp, which is -1.
                timestamp: Some(times.of(output)).filter(|time| time.0 != -1),
                partition: if output.record.key.is_none() { kept } else { None },
            })
            .collect();
        match task.produce(processors, &plan.sink, records, origins(task, batch, &for_sink)).await? {
            Stored::All => {
                task.sources[0].is_whole = false;
                task.sources[0].counts.records_out += for_sink.len() as u64;
                break;
            }
            Stored::Refused(refused) => {
                for (index, reason) in refused {
                    batch.judged.rejected.entry(for_sink[index].offset).or_insert(Rejection::new(reason));
                }
            }
            Stored::Failed(rejection) => {
                let second_half = portion.iter().skip(portion.len() / 2).map(|output| output.offset);
                let middle = second_half.filter(|offset| *offset > first).min();
                return Ok(Some(FailedPart { first, middle, rejection }));
            }
        }
    }
    for topic in &plan.outputs {
        store_named(task, processors, topic, &outputs_for(&plan, topic, &portion)).await?;
    }
    Ok(None)
}

fn outputs_for<'a>(plan: &Plan, topic: &Topic, outputs: &[&'a Output]) -> Vec<&'a Output> {
    if plan.outputs.is_empty() {
        return outputs.to_vec();
    }
    let all = outputs.iter().copied();
    all.filter(|output| output_topic(&plan.spec, output.to.map(usize::from)) == topic.name()).collect()
}

/// Stores the records for a named output. One that the topic refuses fails alone, because others of its input may be
/// stored.
async fn store_named(
    task: &mut Task,
    processors: &Processors,
    topic: &Arc<Topic>,
    outputs: &[&Output],
) -> Result<(), Halt> {
    task.sources[0].is_whole = false;
    let stored = store_all(
        task,
        processors,
        topic,
        outputs,
        |output| output.record.size_bytes(),
        |part| part.iter().map(|index| named_record(outputs[*index])).collect(),
    );
    let refused = stored.await?;
    task.sources[0].counts.records_out += (outputs.len() - refused.len()) as u64;
    for (index, rejection) in refused {
        let output = outputs[index];
        let what = format!("the record that offset {} emits to {}", output.offset, topic.name());
        task.count_error(0, &what, &rejection);
        let record = Some((output.stored_at, output.as_stored().clone()));
        let failed = FailedRecord { offset: output.offset, record, ..task.at_position(0) };
        let rejection = Rejection { reason: format!("{what} failed: {}", rejection.reason), ..rejection };
        task.apply_rule(processors, 0, &failed, &rejection).await?;
    }
    Ok(())
}

fn named_record(output: &Output) -> ProduceRecord {
    let timestamp = Some(output.timestamp).filter(|time| time.0 != -1);
    ProduceRecord { record: output.as_stored().clone(), timestamp, partition: None }
}

/// The stored input of each output, if the sink encodes.
fn origins(task: &Task, batch: &Batch, outputs: &[&Output]) -> Origins {
    if task.sources[0].topic.name().is_internal() {
        return Origins::Unknown;
    }
    if task.plan.encoding.is_none() && task.plan.sink.state().config.schema_required == RequiredSchemas::None {
        return Origins::Producer;
    }
    let inputs = batch.input.records().filter_map(|input| Some((input.offset, Arc::new(input.to_record().ok()?))));
    let inputs: BTreeMap<_, _> = inputs.collect();
    let may_move = may_move_values(&task.plan.spec);
    Origins::Records { all: outputs.iter().map(|output| inputs.get(&output.offset).cloned()).collect(), may_move }
}

fn record_for_sink(plan: &Plan, output: &Output) -> Record {
    let mut record = output.as_stored().clone();
    if output.stored.is_some() && encodes_unchanged_values(&plan.spec, plan.sink.state().config.schema_required) {
        record.value.clone_from(&output.record.value);
        record.remove_frame_header(RecordPart::Value);
    }
    record
}

fn too_early(spec: &ProcessorSpec, time: Timestamp) -> Rejection {
    let remedy = if spec.sql.query.is_some() { ": set TIMESTAMP on the result" } else { "" };
    Rejection::new(format!("its time, {} ms, is before 1970{remedy}", time.0))
}
