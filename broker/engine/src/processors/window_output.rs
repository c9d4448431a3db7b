//! What a window task writes to the topics of users: rows, late records, and dead letters of windows.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use levada_extension::{GroupWindow, LogLevel, TopicPartition};
use levada_model::{Header, Record, Timestamp, dead_letter};
use levada_streams::{Calls, LateRecord, Outcome, Row, sink_records};

use super::Processors;
use super::aggregation::Aggregation;
use super::halt::Halt;
use super::outcome::{Output, Rejection};
use super::regrouped::partition_of;
use super::session::{Stored, portion_len};
use super::task::{Plan, Task};
use super::types::FailedRecord;
use crate::catalog::{Topic, TopicState};
use crate::dead_letters::RecordLocation;
use crate::metadata::{Guarantee, SinkKey, StateLayout};
use crate::produce::ProduceRecord;

/// Header of a late record: the windows that rejected it, as a JSON array of `[start, end]`.
const LATE_WINDOWS: &str = "late_windows";
/// Header of a late record: the stream time when it arrived.
const STREAM_TIME: &str = "stream_time";
/// Most windows in that header; it has the last ones.
const LATE_WINDOWS_MAX: usize = 100;
/// Most late records of one turn that get a line in the log.
const LATE_LINES_MAX: usize = 5;
/// Most windows whose failure a task remembers.
const FAILED_WINDOWS_MAX: usize = 10_000;

/// The outcome of one call of the operator, as records.
pub(super) struct WindowOutput {
    pub(super) outcome: Outcome,
    /// One for each row.
    rows: Vec<ProduceRecord>,
    /// One for each late record, if the document names a topic for them.
    late: Vec<(RecordLocation, ProduceRecord)>,
    not_numbers: u64,
}

/// The windows that have a dead letter. Their later rows are tried once, and get no further one.
#[derive(Default)]
pub(super) struct FailedWindows(HashSet<(Arc<str>, Option<GroupWindow>)>);

impl FailedWindows {
    pub(super) fn contains(&self, row: &Row) -> bool {
        self.0.contains(&(row.key.clone(), row.window))
    }

    /// Applies the document's rule to a window. Its dead letter has the key of its row, and its accumulator as the value.
    async fn reject(
        &mut self,
        task: &mut Task,
        processors: &Processors,
        row: &Row,
        mut rejection: Rejection,
    ) -> Result<(), Halt> {
        let what = describe_window(row);
        task.count_error(0, &what, &rejection);
        if self.0.len() >= FAILED_WINDOWS_MAX {
            self.0.clear();
        }
        if !self.0.insert((row.key.clone(), row.window)) {
            return Ok(());
        }
        rejection.reason = format!("{what} failed: {}", rejection.reason);
        let letter =
            Record { value: Some(row.accumulator.clone()), ..sink_records(std::slice::from_ref(row), false).remove(0) };
        // It is no record of the source, so a redrive must not send it there.
        let topic = StateLayout::change_log_name(&task.plan.definition.name);
        let failed = FailedRecord { topic, record: Some((row.timestamp, letter)), ..task.at_position(0) };
        task.apply_rule(processors, 0, &failed, &rejection).await
    }
}

impl WindowOutput {
    /// Creates the records. `outputs` is what the operator got.
    pub(super) fn new(
        plan: &Plan,
        aggregation: &Aggregation,
        calls: Calls<'_>,
        outputs: &[Output],
        outcome: Outcome,
    ) -> Self {
        let (sink, now) = (plan.sink.state_full(), calls.moment.time);
        let rows = outcome.rows.iter().zip(sink_records(&outcome.rows, aggregation.spec.sink_key == SinkKey::Group));
        let rows = rows.map(|(row, record)| placed(&sink, row.key.as_bytes(), row.timestamp, record, now)).collect();
        for late in outcome.late.iter().take(LATE_LINES_MAX) {
            plan.log(LogLevel::Warn, &describe_late(&outputs[late.index], late, calls));
        }
        let late = plan.late.iter().flat_map(|topic| {
            let topic = topic.state_full();
            outcome.late.iter().map(move |late| {
                let output = &outputs[late.index];
                let location = source_location(output, calls);
                let record = late_record(output, late, &location);
                (location, placed(&topic, &output.group, output.timestamp, record, now))
            })
        });
        Self {
            rows,
            late: late.collect(),
            not_numbers: aggregation.count_not_numbers(&outputs[..outcome.used]),
            outcome,
        }
    }

    /// Stores and counts everything.
    pub(super) async fn store(
        self,
        task: &mut Task,
        processors: &Processors,
        change_log: TopicPartition,
        failed_windows: &mut FailedWindows,
    ) -> Result<(), Halt> {
        let (plan, Self { outcome, rows, late, not_numbers }) = (task.plan.clone(), self);
        let (locations, late): (Vec<_>, Vec<_>) = late.into_iter().unzip();
        if plan.spec.guarantee == Guarantee::ExactlyOnce && rows.len() + late.len() > 0 {
            let mut partitions = BTreeSet::from([change_log]);
            add_partitions(&mut partitions, &plan.sink, &rows);
            plan.late.iter().for_each(|topic| add_partitions(&mut partitions, topic, &late));
            task.session.add_partitions(processors, &Vec::from_iter(partitions)).await?;
        }
        let refused = store_all(task, processors, &plan.sink, &rows).await?;
        let counts = &mut task.sources[0].counts;
        counts.records_out += (rows.len() - refused.len()) as u64;
        counts.dropped_late += outcome.late.iter().map(|late| late.windows.len() as u64).sum::<u64>();
        counts.skipped += outcome.skipped;
        counts.not_numbers += not_numbers;
        for (index, rejection) in refused {
            failed_windows.reject(task, processors, &outcome.rows[index], rejection).await?;
        }
        for (row, error) in &outcome.failed {
            let module = plan.spec.aggregator().map(|(module, _)| module.clone());
            let rejection = Rejection { module, attempts: plan.spec.on_error.attempts, ..Rejection::new(error) };
            failed_windows.reject(task, processors, row, rejection).await?;
        }
        let Some(topic) = &plan.late else { return Ok(()) };
        for (index, rejection) in store_all(task, processors, topic, &late).await? {
            let ((topic, partition, offset), late) = (locations[index].clone(), &late[index]);
            let failed =
                FailedRecord { topic, partition, offset, record: late.timestamp.zip(Some(late.record.clone())) };
            task.count_error(0, &format!("the late record at offset {offset}"), &rejection);
            task.apply_rule(processors, 0, &failed, &rejection).await.map_err(|halt| halt.with_record(failed))?;
        }
        Ok(())
    }
}

/// Names the window of a row in a message.
pub(crate) fn describe_window(row: &Row) -> String {
    match row.window {
        Some(GroupWindow { start, end }) => format!("the window {} to {} of key {:?}", start.0, end.0, row.key),
        None => format!("the aggregate of key {:?}", row.key),
    }
}

/// Stores records in order. Returns those that the topic refuses, or on which its validator fails, by index.
async fn store_all(
    task: &mut Task,
    processors: &Processors,
    topic: &Arc<Topic>,
    records: &[ProduceRecord],
) -> Result<Vec<(usize, Rejection)>, Halt> {
    let (mut rejected, mut next) = (Vec::new(), 0);
    while next < records.len() {
        let end = next + portion_len(records[next..].iter().map(|record| &record.record));
        // The next part is the last one.
        let mut parts = vec![Vec::from_iter(next..end)];
        next = end;
        while let Some(mut part) = parts.pop() {
            let portion = part.iter().map(|index| records[*index].clone()).collect();
            match task.produce(processors, topic, portion).await? {
                Stored::All => (),
                Stored::Refused(refused) => {
                    let indexes: BTreeSet<_> = refused.iter().map(|(at, _)| part[*at]).collect();
                    rejected.extend(refused.into_iter().map(|(at, reason)| (part[at], Rejection::new(reason))));
                    part.retain(|index| !indexes.contains(index));
                    parts.extend((!part.is_empty()).then_some(part));
                }
                Stored::Failed(rejection) if part.len() == 1 => rejected.push((part[0], rejection)),
                Stored::Failed(_) => parts.extend([part.split_off(part.len() / 2), part]),
            }
        }
    }
    rejected.sort_by_key(|(index, _)| *index);
    Ok(rejected)
}

/// A record for the partition of its group. A time that is too far ahead becomes the latest one that the topic accepts.
fn placed(topic: &TopicState, group: &[u8], time: Timestamp, record: Record, now: Timestamp) -> ProduceRecord {
    let latest = Timestamp(now.0.saturating_add(topic.config.timestamp_after_max_ms));
    ProduceRecord {
        record,
        timestamp: Some(time.min(latest)),
        partition: Some(partition_of(group, topic.active_count)),
    }
}

fn add_partitions(partitions: &mut BTreeSet<TopicPartition>, topic: &Topic, records: &[ProduceRecord]) {
    let indexes = records.chunk_by(|a, b| a.partition == b.partition).filter_map(|same| same[0].partition);
    partitions.extend(indexes.map(|partition| TopicPartition { topic: topic.id(), partition }));
}

/// The place of a record in its source.
pub(crate) fn source_location(output: &Output, calls: Calls<'_>) -> RecordLocation {
    output.origin().map_or_else(|| (calls.topic.clone(), calls.partition, output.offset), |(location, _)| location)
}

/// The record as it was after the steps, with headers that say why it is late.
fn late_record(output: &Output, late: &LateRecord, (topic, partition, offset): &RecordLocation) -> Record {
    let headers = [
        (dead_letter::ORIGINAL_TOPIC, topic.to_string()),
        (dead_letter::ORIGINAL_PARTITION, partition.to_string()),
        (dead_letter::ORIGINAL_OFFSET, offset.to_string()),
        (LATE_WINDOWS, late_windows(late)),
        (STREAM_TIME, late.stream_time.0.to_string()),
    ];
    let mut record = output.record.clone();
    record.headers.extend(headers.map(|(name, value)| Header { name: name.to_owned(), value: Some(value.into()) }));
    record
}

fn late_windows(late: &LateRecord) -> String {
    let last = &late.windows[late.windows.len().saturating_sub(LATE_WINDOWS_MAX)..];
    let bounds: Vec<_> = last.iter().map(|window| [window.start.0, window.end.0]).collect();
    serde_json::to_string(&bounds).expect("numbers have a JSON form")
}

fn describe_late(output: &Output, late: &LateRecord, calls: Calls<'_>) -> String {
    let ((topic, partition, offset), time) = (source_location(output, calls), output.timestamp.0);
    format!(
        "the record at offset {offset} of {topic} partition {partition} is late: its time {time} is {} ms before the stream \
         time, and the windows {} are closed",
        late.stream_time.0 - time,
        late_windows(late),
    )
}
