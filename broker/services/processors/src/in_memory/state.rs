//! The operator of a run in memory: the merge of its inputs, its stream time, and what the end of a round does.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, ModuleCallError, Moment, SectionWriter};
use levada_model::{Offset, PartitionIndex, Timestamp, limits};
use levada_sql::{AggregatePlan, Faults, SqlAggregator};
use levada_streams::{
    Calls, JoinOptions, JoinShape, Operator, OperatorOptions, Outcome, ProcessError, Row, Search, StateEntry,
    StateQuery, Windows, next_seed,
};
use tokio::time::Instant;

use super::group_queues::GroupQueues;
use super::groups::Groups;
use super::tally::{Cause, Place, Subject, Tally};
use super::{RunError, RunMode};
use crate::error::ProcessorError;
use crate::operator::aggregator::LoadedAggregator;
use crate::operator::emitted::complete_record;
use crate::operator::merge::{Queue, merge_by_time};
use crate::operator::{OperatorPlan, idle_wait};
use crate::status::writers::PendingRows;
use crate::steps::keys::ONE_GROUP;
use crate::steps::outcome::{BatchOutcome, Output, Rejection};
use crate::steps::regrouped::partition_of;
use crate::steps::slices::{SLICE, SliceSize};
use crate::tasks::operator::output::{describe_timer, describe_window};
use crate::tasks::regroup::time_hold::{HOLD, STEP};

/// All that the jobs of an operator work on.
pub(super) struct State {
    pub(super) operator_plan: OperatorPlan,
    aggregator: LoadedAggregator,
    mode: RunMode,
    merges: bool,
    /// One, or in a dry run one for each task that has had a record.
    operators: BTreeMap<PartitionIndex, Operator>,
    /// In place of an operator.
    groups: Option<Groups>,
    /// In place of the outputs in `queues` and in `merged`, if it has groups.
    group_queues: GroupQueues,
    /// For each input, with the memory of its outputs.
    queues: Vec<Queue>,
    queued_bytes: Vec<usize>,
    merged: Merged,
    size: SliceSize,
    rounds: Rounds,
    /// That of the last event of a stateful module.
    seed: u64,
    /// Only if it has a mixed source.
    pub(super) mixed: Option<Mixed>,
}

/// What limits stream time over a mixed source. Its history is held too, until the first round ends.
pub(super) struct Mixed {
    /// When the wait for the writers began, if it was successful. The round has their results of all that was stored before.
    waited: Option<Instant>,
    of_writers: PendingRows,
    /// Of the stage before it.
    of_stage: PendingRows,
    /// With a larger state, the history advances stream time at once. Late records are better than no result.
    state_bytes_max: usize,
}

/// The outputs in the order in which the operator gets them.
#[derive(Default)]
struct Merged {
    /// Their offsets count all outputs of the run.
    outputs: Vec<Output>,
    /// For each one its record, and the time to which it advances stream time.
    origins: Vec<(Place, Timestamp)>,
    /// The number of those that the operator has taken, and of all earlier ones.
    used: usize,
    before: u64,
    /// The record of the last one that it has taken, or is taking.
    last: Place,
    bytes: usize,
}

/// How far the rounds are.
struct Rounds {
    began: Instant,
    is_over: bool,
    /// Whether the first one has had all its records.
    has_history: bool,
    /// Times of records after the history, each with the moment from which it may advance stream time. The shares of one request
    /// become readable at different moments, and the first one must not make the others late. Both rise.
    held: VecDeque<(Instant, Timestamp)>,
}

/// The results of a job, and the cause of each.
pub(super) type Results = (CallBatch, Vec<Cause>);

/// Inputs and rounds.
impl State {
    pub(super) fn new(operator_plan: OperatorPlan, aggregator: LoadedAggregator, merges: bool, mode: RunMode) -> Self {
        let is_plain = matches!(operator_plan.options, OperatorOptions::Query(it) if it.windows == Windows::None);
        let has_groups = matches!(mode, RunMode::Bounded { .. }) && is_plain && operator_plan.module().is_none();
        Self {
            operator_plan,
            aggregator,
            mode,
            merges,
            operators: BTreeMap::new(),
            groups: has_groups.then(Groups::default),
            group_queues: GroupQueues::default(),
            queues: Vec::new(),
            queued_bytes: Vec::new(),
            merged: Merged::default(),
            size: SliceSize::FIRST,
            rounds: Rounds { began: Instant::now(), is_over: false, has_history: false, held: VecDeque::new() },
            seed: 1,
            mixed: None,
        }
    }

    /// Its aggregates, if it has groups in place of an operator.
    pub(super) fn group_aggregates(&self) -> Option<&AggregatePlan> {
        self.groups.as_ref().and(self.operator_plan.aggregator.aggregates())
    }

    pub(super) fn add_queue(&mut self, ahead_ms: i64) {
        self.group_queues.add_input(ahead_ms);
        self.queues.push(Queue::new(Arc::default(), ahead_ms, false));
        self.queued_bytes.push(0);
    }

    pub(super) fn give_history(&mut self) {
        self.rounds.has_history = true;
    }

    pub(super) fn begin_round(&mut self) {
        (self.rounds.began, self.rounds.is_over) = (Instant::now(), false);
    }

    pub(super) fn follow_stage(&mut self, earlier: &Self) {
        if self.operator_plan.has_stream_time() && (earlier.mixed.is_some() || earlier.operator_plan.waits_for_time()) {
            let tasks = earlier.operators.values().filter_map(|it| it.stream_time().zip(it.pending_from()));
            self.mixed.get_or_insert_default().of_stage = PendingRows { tasks: tasks.collect() };
        }
    }

    pub(super) fn needs_writers(&self) -> bool {
        self.mixed.is_some() && self.rounds.held.front().is_some_and(|(due_at, _)| *due_at <= Instant::now())
    }

    pub(super) fn note_writers(&mut self, waited: Option<(Instant, PendingRows)>, state_bytes_max: usize) {
        if let Some(mixed) = &mut self.mixed {
            let (began, pending) = waited.unzip();
            (mixed.waited, mixed.of_writers, mixed.state_bytes_max) =
                (began, pending.unwrap_or_default(), state_bytes_max);
        }
    }

    pub(super) fn is_empty(&self, input: usize) -> bool {
        self.queues[input].next == self.queues[input].outputs.len() && self.group_queues.is_empty(input)
    }

    /// Fills an empty queue. Copies of a table's rows need no merge.
    pub(super) fn add_outputs(&mut self, input: usize, judged: BatchOutcome, are_copies: bool) {
        let BatchOutcome { outputs, group_rows, .. } = judged;
        if self.groups.is_some() {
            return self.group_queues.fill(input, group_rows, outputs);
        }
        let queue = &mut self.queues[input];
        if are_copies {
            return self.merged.add(input, &outputs, queue.ahead_ms);
        }
        self.queued_bytes[input] = outputs.iter().map(memory_bytes).sum();
        (queue.outputs, queue.next) = (Arc::new(outputs), 0);
    }

    pub(super) fn clear_queues(&mut self) {
        (0..self.queues.len()).for_each(|input| self.add_outputs(input, BatchOutcome::default(), false));
    }

    /// Whether a job has something to do without a merge.
    pub(super) fn has_work(&self) -> bool {
        self.merged.used < self.merged.origins.len()
            || self.task_with_backlog().is_some()
            || (self.rounds.has_history && self.groups.as_ref().is_some_and(Groups::has_rows))
            || self.owes_one_row()
    }

    /// Called without [work](Self::has_work), when each open input has outputs. Returns whether the round needs another job.
    pub(super) fn prepare(&mut self, is_open: &dyn Fn(usize) -> bool, now: Timestamp) -> bool {
        self.queues.iter_mut().enumerate().for_each(|(input, queue)| queue.has_more = is_open(input));
        if (0..self.queues.len()).any(|input| !self.is_empty(input)) {
            return true;
        }
        if !std::mem::replace(&mut self.rounds.is_over, true) {
            self.end_round(now);
        }
        self.has_work()
    }

    /// When stream time advances without a record.
    pub(super) fn due_at(&self, now: Timestamp) -> Option<Instant> {
        if let Some((due_at, _)) = self.rounds.held.front() {
            // A writer that is behind must not be asked without a pause.
            return Some(if self.mixed.is_some() { (self.rounds.began + STEP).max(*due_at) } else { *due_at });
        }
        let operator = self.operators.values().next().filter(|operator| operator.next_idle_close().is_some())?;
        Some(Instant::now() + idle_wait(operator, self.operator_plan.idle_at(operator)?, now))
    }

    pub(super) fn state_bytes(&self) -> usize {
        self.operators.values().map(Operator::memory_bytes).chain(self.groups.iter().map(Groups::memory_bytes)).sum()
    }

    /// The memory of the outputs that the operator has not taken.
    pub(super) fn waiting_bytes(&self) -> usize {
        self.queued_bytes.iter().sum::<usize>() + self.merged.bytes + self.group_queues.memory_bytes()
    }

    fn end_round(&mut self, now: Timestamp) {
        let finishes = self.is_bounded();
        let is_history = !std::mem::replace(&mut self.rounds.has_history, true);
        let complete_at = self.mixed.as_ref().map_or(Some(self.rounds.began), |mixed| mixed.waited);
        while let Some((_, time)) =
            self.rounds.held.pop_front_if(|(due_at, _)| complete_at.is_some_and(|at| is_history || *due_at <= at))
        {
            let pending = self.mixed.iter().flat_map(|mixed| [&mixed.of_writers, &mixed.of_stage]);
            let limit = pending.map(|rows| rows.limit(time)).fold(time, Timestamp::min);
            self.operators.values_mut().for_each(|operator| operator.release_time(limit));
        }
        if let RunMode::DryRun { until: Some(until), .. } = self.mode {
            self.operators.values_mut().for_each(|operator| operator.advance_to(until));
        }
        let Some(operator) = self.operators.values_mut().next() else { return };
        if finishes {
            return operator.finish();
        }
        let is_idle = self.operator_plan.idle_at(operator).is_some_and(|idle_at| idle_at <= now);
        if self.mode == RunMode::Push && self.rounds.held.is_empty() && is_idle {
            operator.advance_idle(now);
        }
    }

    /// Whether a new operator keeps its rows until the round ends.
    fn is_bounded(&self) -> bool {
        let can_continue = match self.operator_plan.options {
            OperatorOptions::Query(options) => options.windows == Windows::None,
            OperatorOptions::Join(JoinOptions { shape, .. }) => {
                matches!(shape, JoinShape::Tables | JoinShape::ForeignKey { .. })
            }
            options => options == OperatorOptions::Subtracting,
        };
        !self.rounds.has_history
            && (matches!(self.mode, RunMode::Bounded { .. }) || (self.mode == RunMode::Push && can_continue))
    }

    fn owes_one_row(&self) -> bool {
        matches!(self.mode, RunMode::Bounded { has_one_row: true, .. })
            && self.operator_plan.is_aggregate()
            && self.rounds.has_history
            && self.merged.before + self.merged.used as u64 == 0
    }
}

/// Jobs.
impl State {
    /// Does one slice of work. A query gets about `rows_max` results at most.
    pub(super) fn work(
        &mut self,
        aggregator: &dyn Aggregator,
        moment: Moment,
        rows_max: usize,
        tally: &mut Tally,
    ) -> Result<Results, RunError> {
        let began = Instant::now();
        let mut results = (CallBatch { moment, sections: Vec::new() }, Vec::new());
        if !self.has_work() {
            self.merge();
        }
        loop {
            // A backlog belongs to the record before it.
            if let Some((next, _)) =
                self.merged.origins.get(self.merged.used).filter(|_| self.task_with_backlog().is_none())
            {
                self.merged.last = *next;
            }
            let (topic, partition, _) = tally.locate(self.merged.last);
            let calls = Calls { aggregator, moment, topic: &topic, partition };
            let used = self.merged.used;
            let outcome = self.next_outcome(calls, rows_max, tally)?;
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
    pub(super) fn keys(&mut self, calls: Calls<'_>) -> Result<Vec<StateEntry>, ModuleCallError> {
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

    fn merge(&mut self) {
        if self.groups.is_some() {
            return self.group_queues.merge(&|input| self.queues[input].has_more, &mut self.merged.origins);
        }
        let aheads: Vec<_> = self.queues.iter().map(|queue| queue.ahead_ms).collect();
        merge_by_time(&mut self.queues, &mut |input, outputs| self.merged.add(input, outputs, aheads[input]));
        for (queue, bytes) in self.queues.iter_mut().zip(&mut self.queued_bytes) {
            if queue.next > 0 && queue.next == queue.outputs.len() {
                (queue.outputs, queue.next, *bytes) = (Arc::default(), 0, 0);
            }
        }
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
        let (count, rows_max) = match tally.trace {
            // With several timers in a call, their order would depend on the CPU time of the module.
            Some(_) if self.operator_plan.is_stateful() => (1, 1),
            Some(_) => (1, limits::WINDOWS_PER_RECORD_MAX),
            None => (self.size.0, rows_max),
        };
        let with_backlog = self.task_with_backlog();
        let count = if with_backlog.is_some() { 0 } else { count.min(merged.outputs.len() - merged.used) };
        let outputs = &merged.outputs[merged.used..][..count];
        let holds_history =
            !is_bounded && self.mixed.as_ref().is_some_and(|it| self.state_bytes() < it.state_bytes_max);
        let is_held = (self.rounds.has_history || holds_history) && self.operator_plan.has_stream_time();
        let mut records = self.operator_plan.keyed(outputs, i64::MAX);
        for (record, (place, advances_to)) in records.iter_mut().zip(&merged.origins[merged.used..]) {
            (record.advances_to, record.is_held) = (*advances_to, is_held);
            // A module that is no function of SQL may read where its record is stored.
            record.offset = if self.operator_plan.is_sql() { record.offset } else { place.offset };
        }
        if let RunMode::DryRun { present, .. } = self.mode {
            self.operator_plan.limit_to_present(&mut records, present);
        }
        let task = with_backlog.unwrap_or_else(|| self.task_of(&outputs[0]));
        let operator = self.operators.entry(task).or_insert_with(|| match is_bounded {
            true => Operator::bounded(self.operator_plan.options, self.merges),
            false => Operator::new(self.operator_plan.options, self.merges),
        });
        operator.set_plan_rows_max(rows_max);
        // It has no change log that an older node could read.
        operator.allow_entries();
        // A module that sets its timers by its own clock must see the time of the history.
        if self.operator_plan.is_stateful() {
            let times = records.iter().map(|record| record.advances_to).chain(operator.stream_time());
            calls.moment.time = times.fold(calls.moment.time, Timestamp::max);
            // Each event has its own call, so with one seed all would get the same random numbers.
            self.seed = next_seed(self.seed);
            calls.moment.seed = self.seed;
        }
        let outcome = match operator.process(calls, &records) {
            Ok(outcome) => outcome,
            Err(ProcessError::Unavailable(error)) => return Err(ProcessorError::busy(error).into()),
            Err(ProcessError::Record(error)) => {
                let key = records.first().map(|it| it.group);
                let rejection = rejection(&self.operator_plan, &error, error.to_string());
                tally.reject_of_key(merged.last, key, None, &rejection)?;
                // A record can be skipped, but a backlog cannot.
                if with_backlog.is_some() {
                    let reason = format!("closed windows cannot give their rows: {error}");
                    return Err(ProcessorError::Document(vec![("/aggregate".to_owned(), reason)]).into());
                }
                return Ok(Outcome { used: 1, ..Outcome::default() });
            }
        };
        operator.commit_in_memory();
        if let Some(time) = records[..outcome.used].iter().map(|record| record.advances_to).max().filter(|_| is_held) {
            self.rounds.hold(time);
        }
        let locate = &|output: &Output| tally.locate(merged.place_of(output.offset));
        let mut counts = self.operator_plan.count_unused(outputs, &outcome, locate);
        self.aggregator.count_faults(&outputs[..outcome.used], &tally.locate(merged.last), locate, &mut counts);
        tally.counts.add(&counts);
        Ok(outcome)
    }

    fn task_with_backlog(&self) -> Option<PartitionIndex> {
        self.operators.iter().find(|(_, operator)| operator.has_backlog()).map(|(task, _)| *task)
    }

    fn task_of(&self, output: &Output) -> PartitionIndex {
        let has_one_task = matches!(
            self.operator_plan.options,
            OperatorOptions::Join(JoinOptions { shape: JoinShape::ForeignKey { .. }, .. })
        );
        match self.mode {
            RunMode::DryRun { tasks, .. } if !has_one_task => partition_of(&output.group, tasks),
            _ => PartitionIndex(0),
        }
    }

    /// Adds the next outputs to their groups. Without outputs, it gives the next rows.
    fn fold_groups(&mut self, moment: Moment, rows_max: usize, tally: &mut Tally) -> Result<Outcome, RunError> {
        let (Some(groups), Some(sql), merged) = (&mut self.groups, self.aggregator.sql(), &self.merged) else {
            unreachable!("only an SQL aggregate has groups");
        };
        let mut outcome = Outcome::default();
        let mut faults = Faults::new(moment.time);
        outcome.used = self.size.0.min(merged.origins.len() - merged.used);
        let rows = self.group_queues.take(&merged.origins[merged.used..][..outcome.used]);
        let mut failed = groups.add(sql, rows, Offset(merged.before + merged.used as u64), &mut faults);
        self.group_queues.release();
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

    /// The row of an aggregate without `GROUP BY` that has had no record. The result of a module is NULL there.
    fn empty_group(&self, moment: Moment) -> Outcome {
        let sql = self.aggregator.sql().expect("only an SQL aggregate has one row");
        let row = Row {
            key: ONE_GROUP.into(),
            window: None,
            timestamp: Timestamp(0),
            value: None,
            accumulator: Bytes::new(),
        };
        match sql.finish(&sql.new_state(), ONE_GROUP, None, &mut Faults::new(moment.time)) {
            Ok(value) => Outcome { rows: vec![Row { value, ..row }], ..Outcome::default() },
            Err(error) => Outcome { failed: vec![(row, error)], ..Outcome::default() },
        }
    }

    /// `first` is the index of the first output that the outcome has used.
    fn add_results(
        &self,
        first: usize,
        outcome: &Outcome,
        calls: Calls<'_>,
        tally: &mut Tally,
        (batch, causes): &mut Results,
    ) -> Result<(), RunError> {
        let last = self.merged.last;
        let mut sections = self.operator_plan.results(outcome, calls).sections;
        let first_cause = causes.len() as u64;
        for row in &outcome.rows {
            let subject =
                if tally.trace.is_some() { Subject::Window(Arc::from(&*row.key), row.window) } else { Subject::Record };
            causes.push(Cause { subject, ..Cause::of_record(last) });
        }
        let places =
            outcome.pairs.iter().map(|pair| pair.record.map_or(last, |index| self.merged.origins[first + index].0));
        causes.extend(places.map(Cause::of_record));
        let mut emitted = SectionWriter::default();
        for (index, emission) in (0..).zip(&outcome.emitted) {
            let (timestamp, record) = complete_record(emission, &self.merged.outputs[first..]);
            emitted.push(Offset(index), timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
            let subject =
                if emission.input.is_some() { Subject::Record } else { Subject::Timer(Arc::from(&*emission.key)) };
            causes.push(Cause { place: last, subject, output: emission.output });
        }
        if !outcome.emitted.is_empty() {
            sections.push(emitted.finish(calls.topic.clone(), calls.partition));
        }
        for mut section in sections {
            section.base_offset = section.base_offset.advance(first_cause);
            batch.sections.push(section);
        }
        for (row, error) in &outcome.failed {
            let timer = self.operator_plan.is_stateful().then_some(row.timestamp);
            let subject = if timer.is_some() { describe_timer(row) } else { describe_window(row) };
            let rejection = rejection(&self.operator_plan, error, format!("{subject} failed: {error}"));
            tally.reject_of_key(last, Some(&row.key), timer, &rejection)?;
        }
        Ok(())
    }
}

impl Default for Mixed {
    fn default() -> Self {
        Self {
            waited: Some(Instant::now()),
            of_writers: PendingRows::default(),
            of_stage: PendingRows::default(),
            state_bytes_max: usize::MAX,
        }
    }
}

impl Merged {
    fn add(&mut self, input: usize, outputs: &[Output], ahead_ms: i64) {
        for output in outputs {
            levada_model::give_way();
            self.origins.push((Place { input, offset: output.offset }, output.advances_to(ahead_ms)));
            self.outputs.push(Output { offset: Offset(self.before + self.outputs.len() as u64), ..output.clone() });
            self.bytes += memory_bytes(output);
        }
    }

    fn take(&mut self, count: usize) {
        self.used += count;
        if count > 0 {
            self.last = self.origins[self.used - 1].0;
        }
    }

    fn clear(&mut self) {
        *self = Self { before: self.before + self.origins.len() as u64, last: self.last, ..Self::default() };
    }

    /// The record of the output with this offset; the last one for an output that is gone.
    fn place_of(&self, offset: Offset) -> Place {
        let origin = offset.0.checked_sub(self.before).and_then(|index| self.origins.get(index as usize));
        origin.map_or(self.last, |(place, _)| *place)
    }
}

impl Rounds {
    fn hold(&mut self, time: Timestamp) {
        let due_at = Instant::now() + HOLD;
        match self.held.back_mut() {
            Some((last_due_at, last)) if *last_due_at >= due_at || *last >= time => *last = time.max(*last),
            _ => self.held.push_back((due_at + STEP, time)),
        }
    }
}

fn rejection(operator_plan: &OperatorPlan, error: &ModuleCallError, reason: String) -> Rejection {
    Rejection {
        module: operator_plan.module().cloned(),
        is_too_large: SqlAggregator::is_too_large(error),
        ..Rejection::new(reason)
    }
}

fn memory_bytes(output: &Output) -> usize {
    size_of::<Output>() + output.record.size_bytes() + output.group.len()
}
