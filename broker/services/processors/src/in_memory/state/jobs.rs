//! The jobs of a run in memory: each gives a slice of the merged outputs to the operator, or to the groups that replace
//! it.

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, ModuleCallError, Moment};
use levada_model::{Offset, PartitionIndex, Timestamp, WarningCode, limits};
use levada_sql::Faults;
use levada_streams::{Calls, Operator, Outcome, ProcessError, Search, StateEntry, StateQuery};
use tokio::time::Instant;

use super::results::rejection;
use super::{Results, State};
use crate::error::ProcessorError;
use crate::in_memory::groups::Groups;
use crate::in_memory::tally::{LateRecord, Tally};
use crate::in_memory::types::{RunError, RunMode};
use crate::kinds::properties::{OperatorInput, Routing};
use crate::operator::reordering::overtaken;
use crate::steps::counts::Counts;
use crate::steps::outcome::{BatchOutcome, Output};
use crate::steps::repartitioned::partition_of;
use crate::steps::slices::SLICE;

impl State {
    /// Whether a job has something to do without a merge.
    pub(in crate::in_memory) fn has_work(&self) -> bool {
        self.merged.used < self.merged.origins.len()
            || self.task_with_backlog().is_some()
            || (!self.clock.is_history() && self.groups.as_deref().is_some_and(Groups::has_rows))
            || self.owes_one_row()
    }

    /// Does one slice of work. A query gets about `rows_max` results at most.
    pub(in crate::in_memory) fn work(
        &mut self,
        aggregator: &dyn Aggregator,
        moment: Moment,
        rows_max: usize,
        tally: &mut Tally,
    ) -> Result<Results, RunError> {
        let began = Instant::now();
        let mut results = (CallBatch { moment, sections: Vec::new() }, Vec::new());
        if !self.clock.is_history()
            && let Some(groups) = &mut self.groups
        {
            groups.keep_counts(tally);
        }
        if !self.has_work() {
            self.queues.merge(&mut self.merged, self.times);
        }
        loop {
            // A backlog belongs to the record before it.
            if let Some((next, _)) = self.merged.origins.get(self.merged.used)
                && self.task_with_backlog().is_none()
            {
                self.merged.last = *next;
            }
            let (topic, partition, _) = tally.locate(self.merged.last);
            let calls = Calls { aggregator, moment, topic: &topic, partition };
            let used = self.merged.used;
            let outcome = self.next_outcome(calls, rows_max, tally)?;
            if matches!(self.mode, RunMode::Bounded { .. })
                && let Some(cause) = tally.counts.findings.cause_with(WarningCode::ListTooLong)
            {
                return Err(RunError::TooLarge(format!("a group {cause}")));
            }
            self.add_results(used, &outcome, calls, tally, &mut results)?;
            // A dry run processes each output alone, so that each row names the record that caused it.
            if tally.trace.is_none() || !self.has_work() || began.elapsed() >= SLICE || results.1.len() >= rows_max {
                self.size.note(self.merged.used - used, began.elapsed());
                break;
            }
        }
        if self.merged.used == self.merged.origins.len() {
            self.merged.clear();
        }
        Ok(results)
    }

    /// The keys of a stateful module in all tasks, in order.
    pub(in crate::in_memory) fn keys(&mut self, calls: Calls<'_>) -> Result<Vec<StateEntry>, ModuleCallError> {
        let query = StateQuery { limit: usize::MAX, ..StateQuery::default() };
        let mut keys = Vec::new();
        for operator in self.operators.values_mut() {
            // Keys may have expired since the last event.
            operator.commit_in_memory();
            let mut search = Search::new(query.clone());
            while !search.step(operator, calls)? {}
            keys.extend(search.finish());
        }
        query.keep_first(&mut keys);
        Ok(keys)
    }

    fn owes_one_row(&self) -> bool {
        matches!(self.mode, RunMode::Bounded { has_one_row: true, .. })
            && self.operator_plan.aggregator.aggregates().is_some()
            && !self.clock.is_history()
            && self.merged.before + self.merged.used as u64 == 0
            && self.groups.as_deref().is_none_or(Groups::is_empty)
    }

    fn next_outcome(&mut self, calls: Calls<'_>, rows_max: usize, tally: &mut Tally) -> Result<Outcome, RunError> {
        let outcome = if self.owes_one_row() {
            self.merged.before = 1;
            self.empty_group(calls.moment)
        } else if self.groups.is_some() {
            self.fold_groups(calls.moment, rows_max, tally)?
        } else {
            self.process(calls, rows_max, tally)?
        };
        self.merged.take(outcome.used);
        Ok(outcome)
    }

    fn process(&mut self, mut calls: Calls<'_>, rows_max: usize, tally: &mut Tally) -> Result<Outcome, RunError> {
        let merged = &self.merged;
        let is_bounded = self.is_bounded();
        let input = self.operator_plan.properties.input;
        let (count, rows_max) = match tally.trace {
            // With several timers in a call, their order would depend on the CPU time of the module.
            Some(_) if input == OperatorInput::Event => (1, 1),
            Some(_) => (1, limits::WINDOWS_PER_RECORD_MAX),
            None => (self.size.0, rows_max),
        };
        let with_backlog = self.task_with_backlog();
        let count = if with_backlog.is_some() { 0 } else { count.min(merged.outputs.len() - merged.used) };
        let outputs = &merged.outputs[merged.used..][..count];
        let is_held = self.holds_records();
        let mut records = self.operator_plan.keyed(outputs, self.times);
        for (record, (position, advances_to)) in records.iter_mut().zip(&merged.origins[merged.used..]) {
            record.advances_to = record.advances_to.min(*advances_to);
            record.is_held = is_held;
            // A module that is no function of SQL may read where its record is stored.
            record.offset = if input == OperatorInput::Row { record.offset } else { position.offset };
        }
        let task = with_backlog.unwrap_or_else(|| self.task_of(&outputs[0]));
        let operator = self.operators.entry(task).or_insert_with(|| match is_bounded {
            true => Box::new(Operator::bounded(self.operator_plan.options, self.merges)),
            false => Box::new(Operator::new(self.operator_plan.options, self.merges)),
        });
        self.lost_versions.into_iter().for_each(|lost| operator.note_lost_versions(lost));
        operator.set_plan_rows_max(rows_max);
        operator.skip_exceptions(tally.trace.is_none());
        // A module that sets its timers by its own clock must see the time of the history.
        if input == OperatorInput::Event {
            let times = records.iter().map(|record| record.advances_to).chain(operator.stream_time());
            calls.moment.time = times.fold(calls.moment.time, Timestamp::max);
        }
        let outcome = match operator.process(calls, &records) {
            Ok(outcome) => outcome,
            Err(ProcessError::Unavailable(error)) => return Err(ProcessorError::busy(error).into()),
            Err(ProcessError::Record(error)) => {
                tally.note_missing_output(&error);
                let key = records.first().map(|record| record.group);
                let rejection = rejection(&self.operator_plan, &error, error.to_string());
                tally.reject(merged.last, key, None, &rejection)?;
                // A record can be skipped, but a backlog cannot.
                if with_backlog.is_some() {
                    let reason = format!("closed windows cannot give their rows: {error}");
                    return Err(ProcessorError::field("/aggregate", reason).into());
                }
                if !self.operator_plan.subtracts() {
                    return Ok(Outcome { used: 1, ..Outcome::default() });
                }
                operator.leave_out(calls, &records[0]).map_err(ProcessorError::busy)?
            }
        };
        for (index, error) in &outcome.exceptions {
            let rejection = rejection(&self.operator_plan, error, error.to_string());
            let position = merged.place_of(outputs[*index].offset);
            tally.reject(position, Some(records[*index].group), None, &rejection)?;
        }
        operator.commit_in_memory();
        let held = records[..outcome.used].iter().filter(|record| is_held || record.reaches > record.advances_to);
        if let Some(time) = held.map(|record| record.reaches).max() {
            self.clock.note_held(time);
        }
        let locate = |output: &Output| tally.locate(merged.place_of(output.offset));
        if let (RunMode::Bounded { .. }, Some(late)) = (self.mode, outcome.late.first()) {
            return Err(RunError::LostHistory(format!(
                "FOR SYSTEM_TIME AS OF needs the table's row of {}, but compaction or retention may have removed it: \
                 leave out the earlier records, or remove the clause to join the current rows. To keep more history, \
                 raise min.compaction.lag.ms of the table's topic",
                outputs[late.index].timestamp.to_iso()
            )));
        }
        let mut counts = self.operator_plan.count_unused(outputs, &outcome, &locate);
        self.aggregator.count_faults(&outputs[..outcome.used], &tally.locate(merged.last), &locate, &mut counts);
        if let Some(check) = self.order_check {
            check.count_reordered(overtaken(outputs, &outcome), calls.moment.time, locate, &mut counts.findings);
        }
        tally.counts.add(&counts);
        if let Some(trace) = &mut tally.trace {
            let late = outcome.late.iter().filter(|late| !late.windows.is_empty()).map(|late| &outputs[late.index]);
            trace.late.extend(late.map(|output| LateRecord {
                position: merged.place_of(output.offset),
                key: String::from_utf8_lossy(&output.group).into_owned(),
                time: output.timestamp,
            }));
        }
        Ok(outcome)
    }

    fn task_with_backlog(&self) -> Option<PartitionIndex> {
        self.operators.iter().find(|(_, operator)| operator.has_backlog()).map(|(task, _)| *task)
    }

    fn task_of(&self, output: &Output) -> PartitionIndex {
        let has_one_task = self.operator_plan.properties.routing == Routing::OneTask;
        match self.mode {
            RunMode::DryRun { tasks, .. } if !has_one_task => partition_of(&output.group, tasks),
            _ => PartitionIndex(0),
        }
    }

    /// Adds the next outputs to their groups. Without outputs, it gives the next rows. After these, each output gives a
    /// change.
    fn fold_groups(&mut self, moment: Moment, rows_max: usize, tally: &mut Tally) -> Result<Outcome, RunError> {
        let (groups, queues) = self.groups.as_mut().zip(self.queues.for_groups.as_mut()).expect("the run has groups");
        let sql = self.aggregator.sql().expect("only an SQL aggregate has groups");
        let merged = &self.merged;
        let mut outcome = Outcome::default();
        let mut faults = Faults::new(moment.time);
        let waiting = &merged.origins[merged.used..];
        let first = Offset(merged.before + merged.used as u64);
        let count = self.size.0.min(waiting.len());
        groups.overtaken = self.order_check.is_some().then(Vec::new);
        let mut failed = if groups.is_expiring() {
            outcome.used = count;
            let records = waiting.iter().map(|(record, _)| *record);
            groups.add_expiring(sql, queues.take(&waiting[..count]).zip(records), first, &mut faults)
        } else if self.clock.is_history() || count == 0 {
            outcome.used = count;
            groups.add(sql, queues.take(&waiting[..count]), first, &mut faults)
        } else {
            groups.change(sql, queues.take(&waiting[..count.min(rows_max)]), first, &mut faults, &mut outcome)
        };
        queues.release();
        if let Some((check, rows)) = self.order_check.zip(groups.overtaken.take()) {
            let mut counts = Counts::default();
            let locate = |offset| tally.locate(merged.place_of(offset));
            check.count_reordered(rows.into_iter(), moment.time, locate, &mut counts.findings);
            tally.counts.add(&counts);
        }
        let mut bytes = 0;
        while outcome.used == 0 && outcome.rows.len() < rows_max && bytes < limits::WINDOW_PLAN_BYTES_MAX {
            match groups.next_row(sql, &mut faults) {
                Some(Ok(row)) => {
                    bytes += row.value.as_ref().map_or(0, Bytes::len);
                    outcome.rows.push(row);
                }
                Some(Err(error)) => failed.push((Offset(0), error)),
                None => break,
            }
        }
        let mut judged = BatchOutcome::default();
        judged.add_faults(faults.take());
        judged.failed_expressions.sort_unstable();
        let rejections =
            failed.iter().map(|(at, error)| (*at, rejection(&self.operator_plan, error, error.to_string())));
        judged.rejected.extend(rejections);
        tally.add(&judged, &|offset| merged.place_of(offset))?;
        Ok(outcome)
    }
}
