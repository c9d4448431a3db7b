//! What an operator task writes to the topics of users: rows, late records, and dead letters of windows and timers.
//! Not here: the results that pass steps (`result_output`), and the records of a stateful module (`emitted_output`).

use std::collections::{BTreeSet, HashSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_engine::{Origins, ProduceRecord, RecordLocation, Topic, TopicState};
use levada_extension::{GroupWindow, LogLevel, ModuleCallError, TopicPartition};
use levada_metadata::{Guarantee, StateLayout};
use levada_model::{CollectTree, Header, PartitionIndex, Record, Timestamp, dead_letter, limits, ordered, span_text};
use levada_streams::{Calls, GroupKey, LateRecord, Outcome, Row, sink_records};

use super::RESULTS_BYTES_MAX;
use super::result_output::ResultOutput;
use crate::kinds::plan::ResultForm;
use crate::kinds::properties::FailingUnit;
use crate::operator::OperatorPlan;
use crate::operator::emitted::handled_inputs;
use crate::registry::processors::Processors;
use crate::steps::counts::Counts;
use crate::steps::findings::excerpt;
use crate::steps::outcome::{Output, Rejection};
use crate::steps::repartitioned::partition_of;
use crate::task_error::Halt;
use crate::tasks::task::commit_session::{Stored, latest_time, portion_len};
use crate::tasks::task::{Plan, Task};
use crate::types::FailedRecord;

/// Header of a late record: the windows that rejected it, as a JSON array of `[start, end]`.
const LATE_WINDOWS: &str = "late_windows";
/// Header of a late record: the stream time when it arrived.
const STREAM_TIME: &str = "stream_time";
/// The maximum number of windows in that header, which has the last ones.
const LATE_WINDOWS_MAX: usize = 100;
/// The maximum number of late records of one iteration that get a line in the log.
const LATE_LINES_MAX: usize = 5;
/// The maximum number of windows whose failure a task remembers.
const FAILED_WINDOWS_MAX: usize = 10_000;
/// The maximum number of rows that exist as records at the same time. Their buffers then stay in the CPU's cache, and
/// below the size for which the allocator gets new pages from the system each time.
const PORTION_ROWS_MAX: usize = 2_500;

/// The outcome of one call of the operator, as records.
pub(super) struct OperatorOutput {
    pub(crate) outcome: Outcome,
    /// The records that the emissions refer to, if these are not those of the batch.
    pub(super) handled: Option<Vec<Output>>,
    /// The rows for the sink, or `None` if the results pass through steps.
    sink: Option<SinkRows>,
    /// One entry for each late record, if the definition names a topic for them.
    late: Vec<(RecordLocation, ProduceRecord)>,
    pub(super) unused: Counts,
    failing_unit: FailingUnit,
}

/// How the rows of an outcome become records.
struct SinkRows {
    partitions: Vec<PartitionIndex>,
    latest: Timestamp,
    form: ResultForm,
}

impl SinkRows {
    fn new(rows: &[Row], sink: &TopicState, form: ResultForm, now: Timestamp) -> Self {
        let mut partitions = Vec::with_capacity(rows.len());
        for same in rows.chunk_by(|a, b| sink.active_count == 1 || a.key == b.key) {
            partitions.resize(partitions.len() + same.len(), partition_of(same[0].key.as_bytes(), sink.active_count));
        }
        Self { partitions, latest: latest_time(sink, now), form }
    }

    fn records(&self, rows: &[Row], indexes: &[usize]) -> Vec<ProduceRecord> {
        let records = self.form.row_records(indexes.iter().map(|index| &rows[*index]));
        let placed = records.into_iter().zip(indexes).map(|(record, index)| ProduceRecord {
            record,
            timestamp: Some(rows[*index].timestamp.min(self.latest)),
            partition: Some(self.partitions[*index]),
        });
        placed.collect()
    }
}

/// The windows that have a dead letter. Their later rows are tried once, and get no further one.
#[derive(Default)]
pub(super) struct FailedWindows(HashSet<(GroupKey, Option<GroupWindow>)>);

impl FailedWindows {
    pub(crate) fn contains(&self, row: &Row) -> bool {
        self.0.contains(&(row.key.clone(), row.window))
    }

    /// Applies the document's rule to a window. Its dead letter has the key of its row, and its accumulator as the
    /// value.
    async fn reject(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        row: &Row,
        rejection: Rejection,
    ) -> Result<(), Halt> {
        let what = describe_window(row);
        if self.0.len() >= FAILED_WINDOWS_MAX {
            self.0.clear();
        }
        if !self.0.insert((row.key.clone(), row.window)) {
            task.count_error(0, &what, &rejection);
            return Ok(());
        }
        let letter =
            Record { value: Some(row.accumulator.clone()), ..sink_records(std::slice::from_ref(row), false).remove(0) };
        task.reject_result(processors, &what, Some((row.timestamp, letter)), rejection).await
    }
}

impl OperatorOutput {
    /// Creates the late records. `outputs` is what the operator got.
    pub(crate) fn new(
        plan: &Plan,
        operator_plan: &OperatorPlan,
        calls: Calls<'_>,
        outputs: &[Output],
        mut outcome: Outcome,
    ) -> Self {
        let now = calls.moment.time;
        let handled = handled_inputs(std::mem::take(&mut outcome.handled));
        for late in outcome.late.iter().take(LATE_LINES_MAX) {
            plan.log(LogLevel::Warn, &describe_late(&outputs[late.index], late, calls));
        }
        let late = plan.late.iter().flat_map(|topic| {
            let topic = topic.state_full();
            outcome.late.iter().map(move |late| {
                let output = &outputs[late.index];
                let location = source_location(output, calls);
                let record = late_record(output, late, &location);
                let timestamp = Some(output.timestamp.min(latest_time(&topic, now)));
                let partition = Some(partition_of(&output.group, topic.active_count));
                (location, ProduceRecord { record, timestamp, partition })
            })
        });
        Self {
            sink: goes_straight_to_sink(plan, operator_plan, &outcome.rows)
                .then(|| SinkRows::new(&outcome.rows, &plan.sink.state(), operator_plan.form, now)),
            handled,
            late: late.collect(),
            failing_unit: operator_plan.properties.failing_unit,
            unused: operator_plan.count_unused(outputs, &outcome, &|output| source_location(output, calls)),
            outcome,
        }
    }

    /// Whether the results must pass the steps that follow the operator.
    pub(super) fn needs_steps(&self) -> bool {
        self.sink.is_none()
    }

    /// Stores and counts everything.
    pub(crate) async fn store(
        self,
        task: &mut Task,
        processors: &Processors,
        change_log: TopicPartition,
        failed_windows: &mut FailedWindows,
        results: Option<ResultOutput>,
    ) -> Result<(), Halt> {
        let plan = task.plan.clone();
        let Self { outcome, sink, late, unused, failing_unit, .. } = self;
        let rows = &outcome.rows;
        let (locations, late): (Vec<_>, Vec<_>) = late.into_iter().unzip();
        let partitions = sink.as_ref().map_or(&[][..], |sink| &sink.partitions);
        task.add_sink_partitions(processors, change_log, partitions, &late).await?;
        task.sources[0].counts.add(&unused);
        if let Some(sink) = sink {
            let refused =
                store_all(task, processors, &plan.sink, rows, row_bytes, |part| sink.records(rows, part)).await?;
            task.sources[0].counts.records_out += (rows.len() - refused.len()) as u64;
            for (index, rejection) in refused {
                let row = &rows[index];
                if let ResultForm::Window { .. } = sink.form {
                    failed_windows.reject(task, processors, row, rejection).await?;
                } else {
                    let record = sink.records(rows, &[index]).remove(0).record;
                    let what = describe_row(record.key.as_deref());
                    task.reject_result(processors, &what, Some((row.timestamp, record)), rejection).await?;
                }
            }
        }
        if let Some(results) = results {
            results.store(task, processors, change_log, &outcome).await?;
        }
        if let Some((record, error)) = outcome.failed_record.as_deref() {
            task.reject_waiting(processors, record, &last_rejection(&plan, error)).await?;
        }
        for (row, error) in &outcome.failed {
            let rejection = last_rejection(&plan, error);
            match failing_unit {
                FailingUnit::Window => failed_windows.reject(task, processors, row, rejection).await?,
                FailingUnit::Timer => {
                    task.reject_result(processors, &describe_timer(row), Some(timer_letter(row)), rejection).await?;
                }
            }
        }
        let Some(topic) = &plan.late else { return Ok(()) };
        let stored = store_all(
            task,
            processors,
            topic,
            &late,
            |produced| produced.record.size_bytes(),
            |part| part.iter().map(|index| late[*index].clone()).collect(),
        );
        for (index, rejection) in stored.await? {
            let (topic, partition, offset) = locations[index].clone();
            let late = &late[index];
            let failed =
                FailedRecord { topic, partition, offset, record: late.timestamp.zip(Some(late.record.clone())) };
            task.count_error(0, &format!("the late record at offset {offset}"), &rejection);
            task.apply_rule(processors, 0, &failed, &rejection).await.map_err(|halt| halt.with_record(failed))?;
        }
        Ok(())
    }
}

impl Task {
    /// Counts something that has failed and is no record of a source, and applies the document's rule. Its dead letter
    /// names the change log as its origin, so that a redrive does not send it to a source.
    pub(super) async fn reject_result(
        &mut self,
        processors: &Processors,
        what: &str,
        record: Option<(Timestamp, Record)>,
        rejection: Rejection,
    ) -> Result<(), Halt> {
        self.count_error(0, what, &rejection);
        let topic = StateLayout::change_log_name(&self.plan.definition.name);
        let failed = FailedRecord { topic, record, ..self.at_position(0) };
        let rejection = Rejection { reason: format!("{what} failed: {}", rejection.reason), ..rejection };
        self.apply_rule(processors, 0, &failed, &rejection).await
    }

    /// Adds the partitions of the next rows and late records to the transaction, in one call with that of the change
    /// log.
    pub(super) async fn add_sink_partitions(
        &mut self,
        processors: &Processors,
        change_log: TopicPartition,
        rows: &[PartitionIndex],
        late: &[ProduceRecord],
    ) -> Result<(), Halt> {
        if self.plan.spec.guarantee != Guarantee::ExactlyOnce || rows.len() + late.len() == 0 {
            return Ok(());
        }
        let mut partitions: BTreeSet<_> = [change_log].into_iter().collect_tree();
        for same in rows.chunk_by(PartialEq::eq) {
            partitions.insert(TopicPartition { topic: self.plan.sink.id(), partition: same[0] });
        }
        if let Some(topic) = self.plan.late.as_ref().map(|topic| topic.id()) {
            partitions
                .extend(late.iter().filter_map(|record| Some(TopicPartition { topic, partition: record.partition? })));
        }
        self.session.add_partitions(processors, &partitions.into_iter().collect::<Vec<_>>()).await
    }
}

/// Rows of SQL skip steps that would not change them. Rows that are too large together do not, so that the next call
/// gives fewer.
fn goes_straight_to_sink(plan: &Plan, operator_plan: &OperatorPlan, rows: &[Row]) -> bool {
    match operator_plan.form {
        ResultForm::Window { .. } => true,
        ResultForm::Row { .. } => {
            operator_plan.after.is_identity()
                && !plan.sink.name().is_internal()
                && rows.iter().map(row_bytes).sum::<usize>() <= RESULTS_BYTES_MAX
        }
        ResultForm::Join | ResultForm::Table => false,
    }
}

/// The failure of the operator after all attempts.
fn last_rejection(plan: &Plan, error: &ModuleCallError) -> Rejection {
    let module = plan.spec.aggregator().map(|(module, _)| module.clone());
    Rejection { module, attempts: plan.spec.on_error.attempts, ..Rejection::new(error) }
}

/// Names the window or the timer that has failed, for a message.
pub(crate) fn describe_failed(unit: FailingUnit, row: &Row) -> String {
    match unit {
        FailingUnit::Window => describe_window(row),
        FailingUnit::Timer => describe_timer(row),
    }
}

/// Names a row of SQL in a message, by the key of its record.
pub(super) fn describe_row(key: Option<&[u8]>) -> String {
    format!("the row of key {:?}", excerpt(&String::from_utf8_lossy(key.unwrap_or_default())))
}

/// Names the window of a row in a message.
fn describe_window(row: &Row) -> String {
    match row.window {
        Some(GroupWindow { start, end }) => format!("the window {} to {} of key {:?}", start.0, end.0, row.key),
        None => format!("the aggregate of key {:?}", row.key),
    }
}

/// Names a timer that has failed in a message.
fn describe_timer(row: &Row) -> String {
    format!("the timer at {} of key {:?}", row.timestamp.0, excerpt(&row.key))
}

/// The dead letter of a timer has its group key and the state. Without a state, it has no value.
fn timer_letter(Row { key, timestamp, accumulator, .. }: &Row) -> (Timestamp, Record) {
    let value = (!accumulator.is_empty()).then(|| accumulator.clone());
    (*timestamp, Record { key: Some(Bytes::copy_from_slice(key.as_bytes())), value, headers: Vec::new() })
}

/// Stores records in order. Returns those that the topic refuses, or on which its validator fails, by index. `build`
/// creates the records of the items with some indexes.
pub(crate) async fn store_all<T>(
    task: &mut Task,
    processors: &Processors,
    topic: &Arc<Topic>,
    items: &[T],
    size_bytes: impl Fn(&T) -> usize,
    build: impl Fn(&[usize]) -> Vec<ProduceRecord> + Sync,
) -> Result<Vec<(usize, Rejection)>, Halt> {
    let mut rejected = Vec::new();
    let mut next = 0;
    while next < items.len() {
        let end = next + portion_len(items[next..].iter().take(PORTION_ROWS_MAX).map(&size_bytes));
        rejected.extend(store_portion(task, processors, topic, next..end, &build).await?);
        next = end;
    }
    Ok(rejected)
}

/// Stores the items of one append. A part on which the validator fails is halved.
async fn store_portion(
    task: &mut Task,
    processors: &Processors,
    topic: &Arc<Topic>,
    portion: Range<usize>,
    build: &(dyn Fn(&[usize]) -> Vec<ProduceRecord> + Sync),
) -> Result<Vec<(usize, Rejection)>, Halt> {
    let mut rejected = Vec::new();
    // The next part is the last one.
    let mut parts: Vec<Vec<usize>> = vec![portion.collect()];
    while let Some(mut part) = parts.pop() {
        match task.produce(processors, topic, build(&part), Origins::Unknown).await? {
            Stored::All => (),
            Stored::Refused(refused) => {
                let indexes: BTreeSet<_> = refused.iter().map(|(at, _)| part[*at]).collect_tree();
                rejected.extend(refused.into_iter().map(|(at, reason)| (part[at], Rejection::new(reason))));
                part.retain(|index| !indexes.contains(index));
                if !part.is_empty() {
                    parts.push(part);
                }
            }
            Stored::Failed(rejection) if part.len() == 1 => rejected.push((part[0], rejection)),
            Stored::Failed(_) => parts.extend([part.split_off(part.len() / 2), part]),
        }
    }
    ordered::sort_by_key(&mut rejected, |(index, _)| *index);
    Ok(rejected)
}

/// The size of a row's record, without the names and bounds in it.
fn row_bytes(row: &Row) -> usize {
    2 * row.key.len() + row.value.as_ref().map_or(0, |value| value.len())
}

/// The place of a record in its source.
pub(crate) fn source_location(output: &Output, calls: Calls<'_>) -> RecordLocation {
    output.origin().map_or_else(|| (calls.topic.clone(), calls.partition, output.offset), |(location, _)| location)
}

/// The record as it was after the steps, with headers that say why it is late. It gets only as many of them as a topic
/// accepts.
fn late_record(output: &Output, late: &LateRecord, (topic, partition, offset): &RecordLocation) -> Record {
    let headers = [
        (dead_letter::ORIGINAL_TOPIC, topic.to_string()),
        (dead_letter::ORIGINAL_PARTITION, partition.to_string()),
        (dead_letter::ORIGINAL_OFFSET, offset.to_string()),
        (LATE_WINDOWS, late_windows(late)),
        (STREAM_TIME, late.stream_time.0.to_string()),
    ];
    let mut record = output.as_stored().clone();
    let headers = headers.map(|(name, value)| Header { name: name.to_owned(), value: Some(value.into()) });
    let room = limits::RECORD_HEADERS_MAX.saturating_sub(record.headers.len());
    record.headers.extend(headers.into_iter().take(room));
    record
}

fn late_windows(late: &LateRecord) -> String {
    let last = &late.windows[late.windows.len().saturating_sub(LATE_WINDOWS_MAX)..];
    let bounds: Vec<_> = last.iter().map(|window| [window.start.0, window.end.0]).collect();
    serde_json::to_string(&bounds).expect("numbers have a JSON form")
}

fn describe_late(output: &Output, late: &LateRecord, calls: Calls<'_>) -> String {
    let (topic, partition, offset) = source_location(output, calls);
    let time = output.timestamp.0;
    let effect = if late.windows.is_empty() {
        "the module gets it unsorted".to_owned()
    } else {
        format!("the windows {} are closed", late_windows(late))
    };
    format!(
        "the record at offset {offset} of {topic} partition {partition} is late: its time {time} is {} before the stream \
         time, and {effect}",
        span_text(late.stream_time.0.abs_diff(time)),
    )
}
