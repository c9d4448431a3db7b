//! Collects the result of a processor's dry run within its limit, and compares two results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_api::{DryRunFailure, DryRunLateRecord};
use levada_extension::{GroupWindow, LogLevel, ModuleVersion};
use levada_metadata::ProcessorSpec;
use levada_model::{CollectTree, ModuleName, Offset, Timestamp, limits};

use super::history::History;
use super::types::{DryRunLimit, DryRunRow, ProcessorDryRun};
use crate::in_memory::{Cause, Failure, LateRecord, SinkRecord, Subject, Tally};
use crate::operator::emitted::output_topic;

/// The memory of a row or a failure without its bytes.
const ENTRY_BYTES: usize = size_of::<DryRunRow>() + size_of::<RowId>();

/// The result of one document so far.
pub(super) struct Report {
    pub(super) result: ProcessorDryRun,
    /// Whether stream time has an effect on the document.
    pub(super) has_stream_time: bool,
    /// The limit at which the run has ended, if it has left records or timers.
    pub(super) limit: Option<DryRunLimit>,
    spec: ProcessorSpec,
    ids: Vec<RowId>,
    bytes: usize,
}

/// What makes the rows of two documents a pair. Rows of one record or timer are paired in their order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum RowId {
    /// The index of the history, and the offset of the input.
    Output(usize, Offset),
    /// The time of the row, and the key of its timer.
    Timer(Timestamp, Arc<str>),
    Window(Arc<str>, Option<GroupWindow>),
}

impl Report {
    pub(super) fn new(spec: &ProcessorSpec, has_stream_time: bool) -> Self {
        Self {
            result: ProcessorDryRun::default(),
            has_stream_time,
            limit: None,
            spec: spec.clone(),
            ids: Vec::new(),
            bytes: 0,
        }
    }

    /// Adds what a run has given last. `history_of` returns the history of an input, after its index.
    pub(super) fn add<'a>(
        &mut self,
        records: Vec<SinkRecord>,
        tally: &mut Tally,
        history_of: &dyn Fn(usize) -> (usize, &'a History),
    ) {
        let trace = tally.trace.as_mut().expect("a dry run has a trace");
        for Failure { position, key, timer, reason, stopped_by } in trace.failures.drain(..) {
            if self.fits(reason.len() + key.as_ref().map_or(0, String::len)) {
                let (_, History { topic, partition, .. }) = history_of(position.input);
                let topic = topic.name().to_string();
                let partition = partition.0;
                let offset = position.offset.0;
                let timer = timer.map(|timer| timer.0);
                self.result.failed.push(DryRunFailure { topic, partition, offset, key, timer, reason, stopped_by });
            }
        }
        for LateRecord { position, key, time } in trace.late.drain(..) {
            if self.fits(key.len()) {
                let (_, History { topic, partition, .. }) = history_of(position.input);
                let topic = topic.name().to_string();
                let partition = partition.0;
                self.result.late.push(DryRunLateRecord {
                    topic,
                    partition,
                    offset: position.offset.0,
                    key,
                    time: time.0,
                });
            }
        }
        for ((_, timestamp, record), Cause { position, subject, output }) in
            records.into_iter().zip(trace.causes.drain(..))
        {
            let (index, history) = history_of(position.input);
            let (id, key_bytes) = match subject {
                Subject::Record => (RowId::Output(index, position.offset), 0),
                Subject::Timer(key) => (RowId::Timer(timestamp, key.clone()), key.len()),
                Subject::Window(key, window) => (RowId::Window(key, window), 0),
            };
            if self.fits(record.size_bytes() + key_bytes) {
                let topic = output_topic(&self.spec, output).clone();
                self.ids.push(id);
                self.result.rows.push(DryRunRow {
                    topic,
                    source: history.topic.name().clone(),
                    partition: history.partition,
                    offset: position.offset,
                    timestamp,
                    record,
                    decoded: [None, None],
                });
            }
        }
        self.result.missing_outputs.clone_from(&trace.missing_outputs);
        self.result.records_in = trace.records_in;
        self.result.truncated |= trace.output_bytes > limits::DRY_RUN_OUTPUT_BYTES_MAX;
    }

    /// Replaces the rows by their converted forms, of which the last ones may be missing. `refused` has the reasons for
    /// rows that their topic would not store, by index. These rows become failures.
    pub(super) fn replace_rows(&mut self, rows: Vec<DryRunRow>, refused: BTreeMap<usize, String>) {
        self.result.truncated |= rows.len() < self.ids.len();
        // Without state, an input fails with all its outputs if the sink refuses one of them.
        let mut failed_inputs = BTreeSet::new();
        let refused_rows: BTreeSet<_> = refused.keys().copied().collect_tree();
        for (index, reason) in refused {
            let Some(row) = rows.get(index) else { break };
            let fails_input = !self.spec.has_state() && row.topic == self.spec.sink;
            if fails_input && !failed_inputs.insert(self.ids[index].clone()) {
                continue;
            }
            let (key, timer) = match &self.ids[index] {
                RowId::Output(..) => (None, None),
                RowId::Timer(time, key) => (Some(key.to_string()), Some(time.0)),
                RowId::Window(key, _) => (Some(key.to_string()), None),
            };
            self.result.failed.push(DryRunFailure {
                topic: row.source.to_string(),
                partition: row.partition.0,
                offset: row.offset.0,
                key,
                timer,
                reason,
                stopped_by: None,
            });
        }
        let all = std::mem::take(&mut self.ids).into_iter().zip(rows).enumerate();
        let kept = all.filter(|(index, (id, _))| !refused_rows.contains(index) && !failed_inputs.contains(id));
        (self.ids, self.result.rows) = kept.map(|(_, pair)| pair).unzip();
    }

    /// Adds the log of a module. It is kept also after a limit, because it may show why the limit was reached.
    pub(super) fn add_log(&mut self, module: &ModuleName, version: &dyn ModuleVersion) {
        let logs = &mut self.result.logs;
        let page = version.logs(0, limits::MODULE_LOG_LINES_MAX);
        if page.dropped > 0 {
            let missing = format!("{} lines are missing, because a dry run keeps only the last ones", page.dropped);
            logs.push((module.clone(), LogLevel::Warn, missing));
        }
        logs.extend(page.lines.into_iter().map(|line| (module.clone(), line.level, line.message)));
    }

    /// The result with only the rows whose timestamp, record or output differs in `other`. The sinks may be different
    /// topics.
    pub(super) fn compare(mut self, mut other: Self) -> ProcessorDryRun {
        let mut pairs: BTreeMap<(RowId, usize), [Option<DryRunRow>; 2]> = BTreeMap::new();
        for (side, report) in [&mut self, &mut other].into_iter().enumerate() {
            let mut counts: BTreeMap<RowId, usize> = BTreeMap::new();
            for (id, row) in report.ids.drain(..).zip(report.result.rows.drain(..)) {
                if matches!(id, RowId::Window(..)) {
                    // The last row of a window counts. After a tombstone, the window does not exist.
                    pairs.entry((id, 0)).or_default()[side] = row.record.value.is_some().then_some(row);
                } else {
                    let count = counts.entry(id.clone()).or_default();
                    pairs.entry((id, *count)).or_default()[side] = Some(row);
                    *count += 1;
                }
            }
        }
        pairs.retain(|_, pair| match pair {
            [Some(own), Some(theirs)] => {
                let is_same_topic =
                    own.topic == theirs.topic || (own.topic == self.spec.sink && theirs.topic == other.spec.sink);
                !is_same_topic || own.timestamp != theirs.timestamp || own.record != theirs.record
            }
            [own, theirs] => own.is_some() || theirs.is_some(),
        });
        let rows = pairs.values().filter_map(|[own, _]| own.clone()).collect();
        let differences = Some(pairs.into_values().map(Into::into).collect());
        ProcessorDryRun { rows, differences, state: None, ..self.result }
    }

    fn fits(&mut self, bytes: usize) -> bool {
        self.bytes += ENTRY_BYTES + bytes;
        self.result.truncated |= self.bytes > limits::DRY_RUN_OUTPUT_BYTES_MAX;
        !self.result.truncated
    }
}
