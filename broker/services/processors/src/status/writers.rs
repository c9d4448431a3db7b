//! The wait for the *writers* of topics: the processors whose sink or output they are. After it, the topics show the
//! effect of everything that was stored before it began, however many processors are in between.
//!
//! A writer's tasks can be on any node, and they move. So the wait asks for their committed positions again and again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use levada_engine::{PartitionHandle, refresh_marks};
use levada_metadata::Image;
use levada_model::{Backoff, Offset, ProcessorName, Timestamp, TopicName};
use levada_partition::PartitionKey;
use levada_streams::PendingRows;
use thiserror::Error;
use tokio::time::{Instant, sleep_until, timeout};

use super::description::{ClusterReport, Reported};
use crate::definition::Definition;
use crate::error::ProcessorError;
use crate::kinds::aggregate::has_one_row;
use crate::registry::processors::Processors;
use crate::types::ProcessorState;

/// The waits between two checks.
pub(crate) const CHECK_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(25));

/// A processor whose results are missing in its sink.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("processor {processor} {reason}")]
pub struct WriterLag {
    pub processor: ProcessorName,
    /// Why, as words that follow its name.
    pub reason: String,
    /// Whether the writer is paused or has failed.
    pub is_stopped: bool,
}

pub(crate) struct WriterWait {
    /// The writers that are not done, the next one last. Each comes after its own writers.
    writers: Vec<ProcessorName>,
    phase: Phase,
    /// The ends of the partitions that the next writer must reach, from the moment at which their phase began.
    ends: BTreeMap<PartitionKey, Offset>,
    /// The pending rows of the writers that are done.
    pub(crate) pending: PendingRows,
    /// The earliest time of these rows, and their writer.
    pub(crate) earliest: Option<(Timestamp, ProcessorName)>,
}

/// What the wait for one writer checks, in this order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Sources,
    Groups,
    /// An open transaction of one task hides what other tasks have committed after it began.
    Sink,
}

impl WriterWait {
    /// Creates a wait for the writers of topics.
    pub(crate) fn new(image: &Image, topics: &[TopicName]) -> Self {
        Self::of(with_earlier(image, topics.iter().flat_map(|topic| image.writers_of(topic))))
    }

    /// Creates a wait for the writers of a processor's sources.
    pub(crate) fn for_reader(image: &Image, reader: &ProcessorName) -> Self {
        Self::of(with_earlier(image, image.writers_for(reader).into_iter()))
    }

    /// Creates a wait for exactly these processors. It waits for the first one last.
    pub(crate) fn of(writers: Vec<ProcessorName>) -> Self {
        Self { writers, phase: Phase::Sources, ends: BTreeMap::new(), pending: PendingRows::default(), earliest: None }
    }

    /// Whether no writer is left to wait for.
    pub(crate) fn is_done(&self) -> bool {
        self.writers.is_empty()
    }

    /// Waits for all writers, but not for one that is stopped.
    pub(crate) async fn finish(
        mut self,
        processors: &Processors,
        wait_max: Duration,
    ) -> Result<PendingRows, WriterLag> {
        let mut backoff = CHECK_BACKOFF;
        let Some(first) = self.writers.last() else { return Ok(self.pending) };
        let mut lag = WriterLag::behind(first);
        let waited = timeout(wait_max, async {
            while let Some(now) = self.check(processors).await {
                lag = now;
                if lag.is_stopped {
                    return false;
                }
                sleep_until(Instant::now() + backoff.next_wait()).await;
            }
            true
        });
        if waited.await == Ok(true) { Ok(self.pending) } else { Err(lag) }
    }

    /// Continues as far as it can without a wait. Returns the writer that is not done, if there is one.
    pub(crate) async fn check(&mut self, processors: &Processors) -> Option<WriterLag> {
        while let Some(name) = self.writers.last().cloned() {
            // A writer that was deleted is done.
            if let Ok(writer) = processors.definition(&name)
                && let Some(lag) = self.check_writer(processors, &writer).await
            {
                return Some(lag);
            }
            self.writers.pop();
            (self.phase, self.ends) = (Phase::Sources, BTreeMap::new());
        }
        None
    }

    /// Returns the writer's lag, or `None` if the writer has caught up.
    async fn check_writer(&mut self, processors: &Processors, writer: &Definition) -> Option<WriterLag> {
        let name = &writer.name;
        let ClusterReport { state, reports, .. } = processors.gather(writer).await;
        if writer.image.spec.view().is_some() && state == ProcessorState::Running {
            // Its positions do not show whether it has computed its present text, or mended its topic.
            let progress = reports.values().find_map(|report| report.view);
            let Some(progress) = progress.filter(|progress| progress.document == writer.image.version) else {
                return Some(WriterLag::behind(name));
            };
            if progress.rests_until.is_some_and(|end| processors.engine.now() < end) {
                return None;
            }
        }
        // The first row of an aggregate without groups follows from no record.
        if state == ProcessorState::Running
            && has_one_row(&writer.image.spec)
            && reports.values().all(|report| report.state_entries == 0)
        {
            return Some(WriterLag::behind(name));
        }
        let pending = reports.values().filter_map(|report| report.position?.stream_time.zip(report.pending_from));
        let pending: Vec<_> = pending.collect();
        let is_done = match processors.committed_reports(writer, reports).await {
            Ok(reports) if self.has_read(writer, &reports) => self.is_readable(processors, writer).await,
            reports => reports.map(|_| false),
        };
        if !matches!(is_done, Ok(true)) {
            return Some(WriterLag::new(name.clone(), &state, is_done.err()));
        }
        let times = pending.iter().map(|(_, time)| (*time, name.clone()));
        self.earliest = times.chain(self.earliest.take()).min();
        self.pending.tasks.extend(pending);
        None
    }

    /// Whether the writer has committed all records of its sources, and then all that it has repartitioned.
    fn has_read(&mut self, writer: &Definition, reports: &[Reported]) -> bool {
        let groups = writer.repartition_topic();
        let (repartitioned, sources): (Vec<_>, Vec<_>) =
            reports.iter().partition(|(topic, ..)| Some(topic.id()) == groups);
        for (phase, next, reports) in
            [(Phase::Sources, Phase::Groups, &sources), (Phase::Groups, Phase::Sink, &repartitioned)]
        {
            if self.phase != phase {
                continue;
            }
            // Newer records can leave rows and held time of their own, without an end.
            let has_newer = sources
                .iter()
                .any(|source| self.ends.get(&key_of(&source.1)).is_some_and(|end| position(source) > *end));
            let mut is_done = true;
            for reported @ (_, partition, report) in reports.iter().copied() {
                let end = *self.ends.entry(key_of(partition)).or_insert_with(|| partition.last_stable_offset());
                is_done &= position(reported) >= end && (!report.owes_rows || (has_newer && position(reported) > end));
            }
            if !is_done {
                return false;
            }
            self.phase = next;
        }
        true
    }

    /// Whether the transactions have ended that were open in the writer's sinks at the first call.
    async fn is_readable(&mut self, processors: &Processors, writer: &Definition) -> Result<bool, ProcessorError> {
        let sinks = writer.image.spec.sinks().filter_map(|sink| writer.topic(&processors.engine, sink));
        let mut partitions = Vec::new();
        for sink in sinks {
            partitions.extend(sink.state().partitions().cloned());
        }
        refresh_marks(partitions.iter()).await?;
        let mut is_readable = true;
        for partition in &partitions {
            let end = *self.ends.entry(key_of(partition)).or_insert_with(|| partition.high_watermark());
            is_readable &= partition.last_stable_offset() >= end.min(partition.high_watermark());
        }
        Ok(is_readable)
    }
}

impl WriterLag {
    fn new(processor: ProcessorName, state: &ProcessorState, error: Option<ProcessorError>) -> Self {
        let (reason, is_stopped) = match (error, state) {
            (Some(error), _) => (format!("cannot report its positions: {error}"), *state != ProcessorState::Running),
            (None, ProcessorState::Running) => return Self::behind(&processor),
            (None, ProcessorState::Paused) => ("is paused, and has records to process".to_owned(), true),
            (None, ProcessorState::Failed { .. }) => ("has failed, and has records to process".to_owned(), true),
        };
        Self { processor, reason, is_stopped }
    }

    pub(super) fn behind(processor: &ProcessorName) -> Self {
        Self { processor: processor.clone(), reason: "has not processed all records yet".to_owned(), is_stopped: false }
    }
}

/// Returns these processors and all whose results reach them. Each comes before its own writers, so the first one is
/// from `names`.
pub(crate) fn with_earlier<'a>(image: &'a Image, names: impl Iterator<Item = &'a ProcessorName>) -> Vec<ProcessorName> {
    let mut writers = Vec::new();
    let mut seen = BTreeSet::new();
    // With `true`, the writers of its sources are in the list.
    let mut open: Vec<_> = names.map(|name| (name, false)).collect();
    while let Some((name, is_ready)) = open.pop() {
        if is_ready {
            writers.push(name.clone());
        } else if seen.insert(name) {
            open.push((name, true));
            open.extend(image.writers_for(name).into_iter().map(|name| (name, false)));
        }
    }
    writers.reverse();
    writers
}

fn key_of(partition: &PartitionHandle) -> PartitionKey {
    (partition.topic_id(), partition.index())
}

/// A task whose position is before the log start is not done: it has yet to count the records that it has lost.
fn position((_, partition, report): &Reported) -> Offset {
    report.position.map_or(partition.log_start(), |position| position.next)
}
