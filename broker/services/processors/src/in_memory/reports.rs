//! What a run in memory reports between two slices.

use std::sync::Arc;

use levada_extension::{ModuleStats, ModuleVersion, ModuleWork};
use levada_model::{ModuleRef, Offset, PartitionIndex, Timestamp, Warning, WarningCode};
use levada_streams::{Calls, StateEntry};
use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::tally::Tally;
use super::{DRY_RUN_MOMENT, MemoryRun};
use crate::document::wording::warning_in_sql_words;
use crate::error::ProcessorError;
use crate::operator::QUIET_WRITER;

impl MemoryRun {
    /// When a round must begin even without records, because stream time advances.
    pub fn due_at(&self) -> Option<Instant> {
        self.state()?.due_at(self.engine.now())
    }

    /// The first offset of an input that was pushed, and still waits for the steps or for the merge.
    pub fn first_unused(&self, input: usize) -> Option<Offset> {
        let queued = self.state().and_then(|state| state.queues.first_offset(input));
        queued.or_else(|| Some(self.inputs[input].batches.front()?.records().next()?.ok()?.offset))
    }

    /// Whether records that have passed the merge may still give results in this round.
    pub fn owes_results(&self) -> bool {
        self.operator.as_ref().is_some_and(|operator| !operator.results.is_empty() || operator.state.lock().has_work())
    }

    /// Estimates the memory of the state and of the waiting records.
    pub fn memory_bytes(&self) -> usize {
        let results = self.operator.iter().flat_map(|operator| &operator.results);
        let batches = self.inputs.iter().flat_map(|input| &input.batches).chain(results);
        let waiting: usize = batches.flat_map(|batch| &batch.sections).map(|section| section.records.len()).sum();
        waiting + self.state().map_or(0, |state| state.waiting_bytes() + state.state_bytes())
    }

    pub(crate) fn state_bytes(&self) -> usize {
        self.state().map_or(0, |state| state.state_bytes())
    }

    /// The records that had no effect, because they were skipped or have failed.
    pub fn skipped(&self) -> u64 {
        let counts = &self.tally.lock().counts;
        counts.skipped + counts.errors
    }

    /// Why records are not used, or expressions fail, in the words of SQL.
    pub fn warnings(&self) -> Vec<Warning> {
        let mut warnings = self.record_warnings();
        if self.state().is_some_and(|state| state.has_passed_writer()) {
            let warning = Warning::new(WarningCode::Misread, format!("records {QUIET_WRITER}"));
            warnings.insert(0, warning_in_sql_words(warning));
        }
        warnings
    }

    /// Returns the warnings that count records.
    pub(super) fn record_warnings(&self) -> Vec<Warning> {
        // No finding has a time, so all of them are recent at time 0.
        self.tally.lock().counts.warnings(Timestamp(0)).map(warning_in_sql_words).collect()
    }

    /// What a dry run reports besides its rows.
    pub(crate) fn tally(&self) -> MutexGuard<'_, Tally> {
        self.tally.lock()
    }

    /// Whether stream time has an effect on the results.
    pub(crate) fn has_stream_time(&self) -> bool {
        self.state().is_some_and(|state| state.operator_plan.has_stream_time())
    }

    /// The highest stream time of all tasks.
    pub(crate) fn stream_time(&self) -> Option<Timestamp> {
        self.state()?.stream_time()
    }

    /// What the aggregator or the stateful module of a dry run has used.
    pub(crate) fn aggregator_stats(&self) -> Option<ModuleStats> {
        Some(self.operator.as_ref()?.aggregator.version()?.stats())
    }

    /// The modules of the run, in the order in which a record passes them. In a dry run, each has its own log.
    pub(crate) fn modules(&self) -> impl Iterator<Item = (&ModuleRef, &Arc<dyn ModuleVersion>)> {
        let of_operator = self.operator.iter().flat_map(|operator| {
            operator.module.as_ref().zip(operator.aggregator.version()).into_iter().chain(operator.after.modules())
        });
        self.steps.iter().flat_map(|(_, steps)| steps.modules()).chain(of_operator)
    }

    /// The keys of a stateful module, in order.
    pub(crate) async fn keys(&self) -> Result<Vec<StateEntry>, ProcessorError> {
        let Some(operator) = &self.operator else { return Ok(Vec::new()) };
        let state = operator.state.clone();
        let topic = self.steps[0].0.clone();
        let keys = operator.aggregator.run(ModuleWork::Read, move |aggregator| {
            state.lock().keys(Calls { aggregator, moment: DRY_RUN_MOMENT, topic: &topic, partition: PartitionIndex(0) })
        });
        keys.await.map_err(ProcessorError::busy)?.map_err(ProcessorError::busy)
    }

    /// The number of these keys, and of the records that wait to be sorted.
    pub(crate) fn part_count(&self) -> usize {
        self.state().map_or(0, |state| state.part_count())
    }
}
