//! The parts of an iteration that all kinds of tasks share: reading a batch, running the steps, and finding the records
//! that fail. Not here: what happens to these (`error_rule`).
//!
//! If a batch fails, it is processed again in two parts, until the record is found that fails alone. That record is
//! retried, and after the last attempt the document's rule applies. Each iteration processes one part, so that other
//! tasks do not wait long for a permit.

use std::collections::BTreeMap;
use std::mem;
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use levada_access::Owner;
use levada_engine::{EngineHandle, FetchError, Origins, ProduceRecord, RecordLocation, Topic};
use levada_extension::LogLevel;
use levada_metadata::Then;
use levada_model::{CollectTree, Offset, Principal, Record, RecordPart, Timestamp, WarningCode, limits};
use tokio::time::{Instant, sleep_until};

use super::commit_session::Stored;
use super::error_rule::WaitingLetters;
use super::source::Batch;
use super::{Iteration, Plan, Task};
use crate::document::permissions::present_owner;
use crate::registry::processors::Processors;
use crate::steps::input::Input;
use crate::steps::outcome::{BatchOutcome, InputRecord, Rejection, StepError};
use crate::steps::pipeline::SteppedInput;
use crate::steps::sink_format::{WrittenFormats, encoding_for};
use crate::task_error::Halt;
use crate::types::{FailedRecord, ProcessorWaiting};

/// How long a task that must stop waits for modules, and for the work of SQL.
const STOP_WAIT_MAX: Duration = Duration::from_secs(1);
/// The batches of all sources of a task together have about this size, and so have those that it reads ahead.
const BATCHES_BYTES: usize = 16 << 20;

/// Records that failed together, or one that failed alone.
pub(crate) struct FailedPart {
    pub(crate) first: Offset,
    /// The offset at which the second half begins, if there are several records.
    pub(crate) middle: Option<Offset>,
    pub(crate) rejection: Rejection,
}

impl Plan {
    /// Waits for work of an iteration, but not for long after the tasks must stop. The iteration is then given up:
    /// stored records are aborted, or stored again with `at-least-once`.
    pub(crate) async fn unless_too_slow<T>(&self, work: impl Future<Output = T>) -> Result<T, Halt> {
        let too_slow = async {
            self.stopped().await;
            sleep_until(Instant::now() + STOP_WAIT_MAX).await;
        };
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = too_slow => Err(Halt::Restart("the turn was too slow for the stop".to_owned())),
        }
    }
}

impl Task {
    /// Reads the next records of a source, and runs the steps. Without a batch, the iteration is over.
    pub(crate) async fn next_batch(
        &mut self,
        processors: &Processors,
        source: usize,
    ) -> Result<ControlFlow<Iteration, Batch>, Halt> {
        let Some(SteppedInput { input, judged, versions }) = self.run_steps(&processors.engine, source).await? else {
            return Ok(Break(Iteration::Done));
        };
        self.check_removals(processors, source)?;
        let mut batch = Batch { source, input, judged: BatchOutcome::default(), outputs: Arc::default(), versions };
        match judged {
            Ok(mut judged) => {
                if let (Then::Pause, Some(stop)) = (&self.plan.spec.on_error.then, judged.rejected.keys().next()) {
                    judged.outputs.retain(|output| output.offset < *stop);
                }
                Ok(Continue(Batch { outputs: Arc::new(mem::take(&mut judged.outputs)), judged, ..batch }))
            }
            Err(StepError::Busy(reason)) => Err(Halt::Backoff(reason)),
            Err(StepError::Failed(rejection)) => {
                let Some((first, middle)) = batch.input.first_and_middle() else {
                    return Err(self.unreadable(source, rejection.reason));
                };
                let inputs = batch.input.records().map(|record| InputRecord {
                    offset: record.offset,
                    stored_at: record.timestamp,
                    time: None,
                });
                batch.judged.inputs = inputs.collect();
                self.isolate(processors, &mut batch, FailedPart { first, middle, rejection }).await.map(Break)
            }
        }
    }

    /// Splits records that failed together. A record that failed alone is retried, or handled by the document's rule.
    pub(crate) async fn isolate(
        &mut self,
        processors: &Processors,
        batch: &mut Batch,
        FailedPart { first, middle, rejection }: FailedPart,
    ) -> Result<Iteration, Halt> {
        let bisection = &mut self.sources[batch.source].bisection;
        if let Some(middle) = middle {
            bisection.split(middle, batch.input.next);
            return Ok(Iteration::Done);
        }
        let attempts = bisection.failed_alone(first);
        if attempts < self.plan.spec.on_error.attempts && !rejection.is_exception {
            let waiting = ProcessorWaiting { reason: rejection.reason, offset: Some(first), attempts: Some(attempts) };
            return Ok(Iteration::Retry(batch.source, waiting));
        }
        batch.judged.rejected.insert(first, Rejection { attempts, ..rejection });
        self.settle(processors, batch, first.advance(1)).await?;
        Ok(Iteration::Done)
    }

    /// Whether the next call of [`isolate`](Self::isolate) for this record alone continues without the record.
    pub(crate) fn gives_up_on(&self, source: usize, offset: Offset, rejection: &Rejection) -> bool {
        let on_error = &self.plan.spec.on_error;
        let attempts = self.sources[source].bisection.failed_attempts(offset) + 1;
        on_error.then != Then::Pause && (rejection.is_exception || attempts >= on_error.attempts)
    }

    /// Applies the document's rule to the rejected records before `next`, and moves the position there. The outputs
    /// before it must be stored.
    pub(crate) async fn settle(
        &mut self,
        processors: &Processors,
        batch: &mut Batch,
        next: Offset,
    ) -> Result<(), Halt> {
        let later = batch.judged.rejected.split_off(&next);
        let rejected = mem::replace(&mut batch.judged.rejected, later);
        let mut inputs = find_records(&batch.input, &rejected);
        let mut letters = WaitingLetters::default();
        for (offset, rejection) in rejected {
            let failed = self.record_at(&processors.engine, batch, offset, inputs.remove(&offset)).await?;
            let what =
                format!("the record at offset {} of {} partition {}", failed.offset, failed.topic, failed.partition);
            self.count_error(batch.source, &what, &rejection);
            if self.plan.spec.on_error.then == Then::Pause {
                self.sources[batch.source].pass(batch, offset);
            }
            match self.letter_by_rule(processors, batch.source, &failed, &rejection) {
                Ok(letter) => letters.add(letter),
                Err(halt) => return Err(halt.with_record(failed)),
            }
            if letters.is_full() {
                self.store_waiting_letters(processors, batch.source, &mut letters).await?;
            }
            if let Some((_, record)) = &failed.record
                && !failed.topic.is_internal()
            {
                self.sources[batch.source].counts.findings.note_key(WarningCode::Failed, record.key.as_deref());
            }
        }
        self.store_waiting_letters(processors, batch.source, &mut letters).await?;
        self.sources[batch.source].pass(batch, next);
        Ok(())
    }

    /// Counts and logs a record or a window that failed.
    pub(crate) fn count_error(&mut self, source: usize, what: &str, rejection: &Rejection) {
        let counts = &mut self.sources[source].counts;
        counts.errors += 1;
        counts.skipped += u64::from(self.plan.spec.on_error.then == Then::Skip);
        self.plan.log(LogLevel::Error, &format!("{what} failed: {}", rejection.reason));
    }

    /// Stores records in a user's topic, all or none. The partition of a key that the topic encodes follows from the
    /// encoded key.
    pub(crate) async fn produce(
        &mut self,
        processors: &Processors,
        topic: &Arc<Topic>,
        mut records: Vec<ProduceRecord>,
        origins: Origins,
    ) -> Result<Stored, Halt> {
        let state = topic.state_full();
        let owner = self.owner(processors)?;
        let read = self.sources[0].topic.name();
        let source = if read.is_internal() { &self.plan.spec.sources[0].topic } else { read };
        if let Some(setting) = processors.engine.topic(source).map(|source| source.state().config.schema_decode)
            && let Some(mut decoder) = processors.engine.schemas().decoder(source, setting)
        {
            decoder.reframe(records.iter_mut().map(|produced| &mut produced.record), topic.name());
        }
        let encoding = if topic.id() == self.plan.sink.id() { self.plan.encoding.as_deref() } else { None };
        let has_key_schema = encoding.is_some_and(|encoding| encoding.all[RecordPart::Key as usize].is_some());
        let required = state.config.schema_required;
        let encoding = encoding_for(encoding, required, origins);
        if has_key_schema || required.has(RecordPart::Key) {
            records
                .iter_mut()
                .filter(|produced| produced.record.key.is_some())
                .for_each(|produced| produced.partition = None);
        }
        let definition = (&*self.plan.spec, self.plan.definition.image.version);
        let written = records.iter().map(|produced| &produced.record);
        let formats = WrittenFormats::count(&processors.engine, definition, (topic.name(), required), written);
        let storing = self.session.produce(processors, &owner, topic, records, encoding);
        let stored = if state.has_modules() { self.plan.unless_too_slow(storing).await?? } else { storing.await? };
        if matches!(stored, Stored::All) && !formats.is_empty() {
            self.sources[0].counts.formats.add(&formats);
        }
        Ok(stored)
    }

    /// Checks before an iteration that the quotas let it write. The iteration itself may exceed them, so that it is
    /// never repeated for them.
    pub(super) fn check_allowance(&self, processors: &Processors) -> Result<(), Halt> {
        processors.engine.room_for_state(&self.plan.definition.name)?;
        Ok(processors.engine.check_write_quota(&self.owner(processors)?)?)
    }

    /// The owner for whom records are written. Without one, the runner stops the tasks in a moment.
    pub(super) fn owner(&self, processors: &Processors) -> Result<Owner, Halt> {
        present_owner(&processors.engine, &self.plan.owner(processors)).map_err(Halt::Backoff)
    }

    /// The most bytes of the next batch of a source.
    pub(super) fn batch_bytes(&self, source: usize) -> usize {
        limits::READ_BYTES_DEFAULT
            .min(BATCHES_BYTES / self.sources.len())
            .min(self.sources[source].pipeline.read_bytes_max())
    }

    /// The next records of a source, after the steps; none if the position has moved instead, or the task must wait or
    /// stop.
    async fn run_steps(&mut self, engine: &EngineHandle, source: usize) -> Result<Option<SteppedInput>, Halt> {
        if let Some(stepped) = self.take_read_ahead(source).await?
            && self.records_before_migration(engine, source, &stepped.input)?.is_none()
        {
            return Ok(Some(stepped));
        }
        let Some(mut input) = self.read(engine, source).await? else { return Ok(None) };
        if let Some(count) = self.records_before_migration(engine, source, &input)? {
            input.keep_first(count);
        }
        let pipeline = &self.sources[source].pipeline;
        let versions = pipeline.versions(engine, &self.plan.user).await.map_err(Halt::Backoff)?;
        tokio::select! {
            biased;
            // Nothing is lost: the steps have no effects, and the next task runs them again.
            () = self.plan.stopped() => Ok(None),
            stepped = pipeline.run_input(versions, input) => Ok(Some(stepped)),
        }
    }

    /// Reads a batch; none if the records were removed or cannot be read. Then the position moves. Also none if they
    /// come from the store: the next iteration waits for them before it gets its permits.
    async fn read(&mut self, engine: &EngineHandle, index: usize) -> Result<Option<Input>, Halt> {
        let bytes = self.batch_bytes(index);
        let source = &mut self.sources[index];
        let from = source.position.next;
        let until = source.bisection.end();
        if !source.partition.try_load(from).map_err(FetchError::from)? {
            return Ok(None);
        }
        let read =
            Input::read(engine, self.plan.user.who(), &source.topic, &source.partition, from, until, bytes).await;
        source.follow_epoch()?;
        let topic = source.topic.name();
        let partition = source.partition.index();
        let input = match read {
            Err(
                FetchError::BelowStart { log_start_offset: next, .. }
                | FetchError::BeyondEnd { high_watermark: next, .. },
            ) => {
                let message = "records were removed before they were processed";
                tracing::warn!(processor = %self.plan.definition.name, %topic, %partition, %from, %next, message);
                self.plan.log(
                    LogLevel::Warn,
                    &format!("{message}: {topic} partition {partition}, offsets {from} to {next}"),
                );
                source.count_lost(from..next, "it was removed from its topic");
                source.move_to(next);
                return Ok(None);
            }
            read => read?,
        };
        match input.broken.clone() {
            Some(broken) if input.next == from => self.pass_broken(index, broken).map(|()| None),
            _ => Ok(Some(input)),
        }
    }

    /// Skips a stored batch that cannot be read, if the document says that failed records are skipped. Otherwise the
    /// processor stops: there is no record for a dead letter.
    fn pass_broken(&mut self, source: usize, broken: Range<Offset>) -> Result<(), Halt> {
        if self.plan.spec.on_error.then != Then::Skip {
            return Err(self.unreadable(source, "the stored batch cannot be read".to_owned()));
        }
        let source = &mut self.sources[source];
        source.counts.errors += 1;
        source.count_lost(broken.clone(), "its stored batch cannot be read");
        source.move_to(broken.end);
        Ok(())
    }

    /// The failure at the position of a source, where no record can be read.
    fn unreadable(&self, source: usize, reason: String) -> Halt {
        Halt::failed(reason).with_record(self.at_position(source))
    }

    /// The position of a source, as the place of a failure.
    pub(crate) fn at_position(&self, source: usize) -> FailedRecord {
        let source = &self.sources[source];
        let topic = source.topic.name().clone();
        let partition = source.partition.index();
        FailedRecord { topic, partition, offset: source.position.next, record: None }
    }

    /// A record of a batch as its source has it. `input` is the record as the task has read it.
    async fn record_at(
        &self,
        engine: &EngineHandle,
        batch: &Batch,
        offset: Offset,
        input: Option<(Timestamp, Record)>,
    ) -> Result<FailedRecord, Halt> {
        let output = batch.outputs.get(batch.index_of(offset)).filter(|output| output.offset == offset);
        let Some((output, (location, stored_at))) = output.and_then(|output| Some((output, output.origin()?))) else {
            return Ok(FailedRecord { offset, record: input, ..self.at_position(batch.source) });
        };
        self.source_record(engine, location, stored_at, output.as_stored()).await
    }

    /// Reads a record of a source again. If it is deleted there, the result has `copy`, which is the record after the
    /// steps.
    pub(crate) async fn source_record(
        &self,
        engine: &EngineHandle,
        location: RecordLocation,
        stored_at: Timestamp,
        copy: &Record,
    ) -> Result<FailedRecord, Halt> {
        let original = match read_record(engine, self.plan.user.who(), &location).await {
            // The store still has the bytes that a dead letter needs.
            Err(FetchError::Store(error)) if matches!(self.plan.spec.on_error.then, Then::DeadLetter(_)) => {
                return Err(Halt::Restart(error.to_string()));
            }
            read => read.ok().flatten().filter(|(time, _)| *time == stored_at),
        };
        let (topic, partition, offset) = location;
        let record = original.or_else(|| Some((stored_at, copy.clone())));
        Ok(FailedRecord { topic, partition, offset, record })
    }
}

/// The records of a read with these offsets. One pass finds them all, because a read can have thousands.
fn find_records(input: &Input, wanted: &BTreeMap<Offset, Rejection>) -> BTreeMap<Offset, (Timestamp, Record)> {
    let Some((last, _)) = wanted.last_key_value() else { return BTreeMap::new() };
    let records = input.records().take_while(|record| record.offset <= *last);
    records
        .filter(|record| wanted.contains_key(&record.offset))
        .filter_map(|record| Some((record.offset, (record.timestamp, record.to_record().ok()?))))
        .collect_tree()
}

async fn read_record(
    engine: &EngineHandle,
    who: &Principal,
    (name, index, offset): &RecordLocation,
) -> Result<Option<(Timestamp, Record)>, FetchError> {
    let Some(topic) = engine.topic(name) else { return Ok(None) };
    let Some(partition) = topic.state().partition(*index).cloned() else { return Ok(None) };
    let fetched = engine.read(&topic, &partition, *offset, 1, 1).await?;
    let input = Input::new(who, name, fetched, None, engine.moment(None)).await;
    let record = input.records().find(|record| record.offset == *offset);
    Ok(record.and_then(|record| Some((record.timestamp, record.to_record().ok()?))))
}
