//! The stages of a query, connected in memory. The last stage pulls: a stage works only when a later one needs its
//! records.

mod assembly;
mod kept;
mod look_ups;
mod widening;

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_extension::{CallBatch, CallSection, Moment};
use levada_model::{Backoff, Offset, PartitionIndex, Timestamp, TopicName, Warning, limits};
use levada_processors::{CompiledDocument, InputRole, MemoryRun, ReadSize, RunStep, SinkRecord};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until};

use super::once::OnceStage;
use super::source_warnings::SourceWarnings;
use super::sources::{Source, Sources};
use crate::error::QueryCause;
use crate::lines::Permissions;
use crate::mirrors::Commits;
use crate::prepared::PreparedQuery;
use crate::run::Progress;
use crate::service::QueryService;
pub(crate) use kept::KeptAggregate;
use look_ups::LookUps;

/// The waits before a read is tried again.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// The approximate memory of a record that is read, without its key and its value.
const RECORD_BYTES: usize = 256;

/// The definition of each stage of a plan, once it is compiled. The list is empty if the query does not keep them.
pub(crate) type CompiledStages = [Arc<OnceCell<CompiledDocument>>];

/// What the stages of a query are made of.
#[derive(Clone)]
pub(super) struct Inputs {
    pub(super) permissions: Arc<Permissions>,
    pub(super) prepared: Arc<PreparedQuery>,
    pub(super) compiled: Arc<CompiledStages>,
    /// The commits at which the query reads the tables of mirrors. A push query has none.
    pub(super) commits: Commits,
    pub(super) now: Timestamp,
    /// The longest wait for the processors that write its sources.
    pub(super) wait: Duration,
    pub(super) memory_bytes: usize,
}

/// All stages of a query, with its topics.
pub(super) struct Stages {
    service: Arc<QueryService>,
    stages: Vec<Stage>,
    pub(super) sources: Sources,
    look_ups: LookUps,
    /// The inputs for a restart, kept if a source has an order or is read at a commit, or if a ticket reads several.
    inputs: Option<Box<Inputs>>,
    pub(super) source_warnings: SourceWarnings,
    /// The warning for an aggregate over the updates of another aggregate.
    updates_warning: Option<Warning>,
    /// The number of parts that are inputs of their stages.
    connected: usize,
    is_push: bool,
    read_bytes: usize,
    held_bytes: usize,
}

struct Stage {
    run: Run,
    sink: TopicName,
    merges: bool,
    /// The origin of each input of the run.
    origins: Vec<Origin>,
    /// Whether it gives each change of a table, because a stream looks up the rows of earlier times.
    gives_history: bool,
}

enum Run {
    Document(Box<MemoryRun>),
    Once(Box<OnceStage>),
}

/// Where an input of a stage comes from.
#[derive(Clone, Copy)]
enum Origin {
    Stage(usize),
    /// A table from this stage, which a join reads before all else.
    TableOfStage(usize),
    Part(usize),
}

/// The waits between the tries of one step.
struct Retry {
    until: Option<Instant>,
    backoff: Backoff,
}

impl Stages {
    pub(super) async fn begin_round(&mut self) -> Result<(), QueryCause> {
        let mut retry = Retry::new(self.is_push);
        let needs_writers = self.documents().any(MemoryRun::needs_writers);
        // Stream time may advance only when all partitions are read equally far, and a feed reads one after the other.
        if self.documents().any(|run| run.due_at().is_some()) {
            self.sources.reach_ends();
        }
        while let Err(error) = self.sources.begin_round(needs_writers).await {
            retry.wait_after(error).await?;
        }
        // After the ends are noted, so that the answer covers all that the round reads.
        self.source_warnings.check().await;
        for part in self.connected..self.sources.parts.len() {
            let Source { stage, role, topic, .. } = self.sources.source_of(part);
            if let Run::Document(run) = &mut self.stages[*stage].run {
                run.add_input(topic.name(), *role);
            }
            self.stages[*stage].origins.push(Origin::Part(part));
        }
        self.connected = self.sources.parts.len();
        for Stage { run, origins, .. } in &mut self.stages {
            let Run::Document(run) = run else { continue };
            run.note_writers(self.sources.clock.waited(), self.held_bytes);
            run.begin_round(&|input| match origins[input] {
                Origin::Stage(_) | Origin::TableOfStage(_) => true,
                Origin::Part(part) => self.sources.parts[part].has_more(),
            });
        }
        Ok(())
    }

    /// Does one slice of work. Returns the records that the last stage has given, perhaps none of them; none at the
    /// round's end.
    pub(super) async fn next_rows(&mut self) -> Result<Option<Vec<SinkRecord>>, QueryCause> {
        let mut retry = Retry::new(self.is_push);
        loop {
            match self.try_next_rows().await {
                Err(error) => retry.wait_after(error).await?,
                rows => return rows,
            }
        }
    }

    async fn try_next_rows(&mut self) -> Result<Option<Vec<SinkRecord>>, QueryCause> {
        if let Some(sort) = self.short_sort() {
            self.begin_again(Some(sort)).await?;
        } else if !self.look_ups.are_done() {
            Box::pin(self.advance_look_up()).await?;
        } else if self.sources.needs_another_attempt() {
            self.begin_again(None).await?;
        } else {
            // Until it has sorted, a sort gives no rows.
            return self.pull(self.unchecked_sort().unwrap_or(self.stages.len() - 1)).await;
        }
        Ok(Some(Vec::new()))
    }

    /// Returns the next rows of any stage, as [`next_rows`](Self::next_rows) does.
    async fn pull(&mut self, mut stage: usize) -> Result<Option<Vec<SinkRecord>>, QueryCause> {
        // The input of the later stage that waits for the stage that works.
        let mut waiting = None;
        let records = loop {
            if waiting.is_some()
                && let Some(records) = self.look_ups.take_results(stage)
            {
                break Some(records);
            }
            match self.stages[stage].run.advance().await? {
                RunStep::Gave(records) => break Some(records),
                RunStep::Ended => break None,
                RunStep::Needs { input, records } => match self.stages[stage].origins[input] {
                    Origin::Stage(earlier) | Origin::TableOfStage(earlier) => {
                        (stage, waiting) = (earlier, Some((stage, input)))
                    }
                    Origin::Part(part) => {
                        let history_from = self.sources.history_position(part).map(|(_, from)| from);
                        let batch = self.sources.read(part, self.read_size(stage, records)).await?;
                        if let Some(from) = history_from
                            && batch.is_some()
                        {
                            self.note_history(part, from);
                        }
                        // An index can exclude records for a long time, and the client should see that progress.
                        if !self.is_push && batch.as_ref().is_some_and(|batch| batch.sections.is_empty()) {
                            return Ok(Some(Vec::new()));
                        }
                        let ends = self.sources.note_records(part, batch.as_ref()).await;
                        if let Run::Document(run) = &mut self.stages[stage].run {
                            run.note_ends(input, ends);
                            run.push(input, batch);
                        }
                    }
                },
            }
        };
        let Some((later, input)) = waiting else { return Ok(records) };
        if let (Some(later), Some(earlier)) = (self.stages[later].run.document(), self.stages[stage].run.document()) {
            later.follow_stage(earlier);
        }
        let sink = self.stages[stage].sink.clone();
        let moment = self.service.engine.moment(None);
        let has_tombstones = self.is_push || self.stages[stage].gives_history;
        match &mut self.stages[later].run {
            Run::Document(run) => {
                run.push(input, records.map(|records| batch_of(sink, records, has_tombstones, moment)));
            }
            Run::Once(run) => run.push(input, records),
        }
        Ok(Some(Vec::new()))
    }

    /// Tells the joins that need the history of a part that it was read from an offset on.
    fn note_history(&self, part: usize, from: Offset) {
        let Some((reader, _)) = self.sources.history_position(part) else { return };
        let note =
            |stage: &Stage| stage.run.document().iter().for_each(|run| run.note_history(&reader.partition, from));
        let Source { stage, role, .. } = self.sources.source_of(part);
        if *role == InputRole::Right {
            note(&self.stages[*stage]);
        }
        // The stages that compute a table from this part, directly or not.
        let mut computing = Vec::new();
        if self.stages[*stage].gives_history {
            computing.push(*stage);
        }
        for (index, later) in self.stages.iter().enumerate().skip(*stage + 1) {
            for origin in &later.origins {
                match origin {
                    Origin::TableOfStage(earlier) if computing.contains(earlier) => note(later),
                    Origin::Stage(earlier) if later.gives_history && computing.contains(earlier) => {
                        computing.push(index)
                    }
                    _ => (),
                }
            }
        }
    }

    /// Closes the oldest windows of the largest stage that has stated no grace period. Returns whether there were any.
    pub(super) fn close_oldest_windows(&self) -> bool {
        let mut runs: Vec<_> = self.documents().collect();
        runs.sort_by_cached_key(|run| run.memory_bytes());
        runs.into_iter().rev().any(MemoryRun::close_oldest_windows)
    }

    /// When a round would do something without news.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.documents().filter_map(MemoryRun::due_at).chain(self.sources.clock.delayed_until()).min()
    }

    /// Waits for new records or warnings. The future may be dropped.
    pub(super) async fn wait_for_news(&mut self) {
        tokio::select! {
            biased;
            () = self.sources.wait_for_news() => {}
            () = self.source_warnings.wait_for_more() => {}
        }
    }

    /// Returns the progress. Its cursor is valid only [between records](Self::is_between_records).
    pub(super) fn progress(&self) -> Progress {
        let unused = LazyCell::new(|| {
            let inputs = self.stages.iter().flat_map(Stage::unused_inputs);
            let parts = inputs.filter_map(
                |(origin, offset)| if let Origin::Part(part) = origin { Some((part, offset)) } else { None },
            );
            parts.collect::<BTreeMap<_, _>>()
        });
        let cursor = self.sources.cursor(&|part| unused.get(&part).copied());
        Progress { read: self.sources.read, lag: self.sources.lag(), cursor }
    }

    /// Whether each record of a stream has given all its rows, or still waits before its first stage.
    pub(super) fn is_between_records(&self) -> bool {
        self.stages.iter().filter(|stage| !stage.gives_history).all(|stage| {
            !stage.run.document().is_some_and(MemoryRun::owes_results)
                && !stage.unused_inputs().any(|(origin, _)| matches!(origin, Origin::Stage(_)))
        })
    }

    pub(super) fn skipped(&self) -> u64 {
        self.sources.keyless + self.documents().map(MemoryRun::skipped).sum::<u64>()
    }

    pub(super) fn warnings(&self) -> Vec<Warning> {
        let of_results = self.source_warnings.found.iter().chain(&self.updates_warning).cloned();
        let of_stages = self.stages.iter().flat_map(|stage| stage.run.warnings());
        self.sources.warnings().chain(of_results).chain(of_stages).collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let runs = self.stages.iter().map(|stage| stage.run.memory_bytes());
        self.sources.memory_bytes() + self.look_ups.results_bytes + runs.sum::<usize>()
    }

    /// What to do if the query needs too much memory.
    pub(super) fn memory_remedy(&self) -> &'static str {
        match self.stages.iter().map(|stage| &stage.run).max_by_key(|run| run.memory_bytes()) {
            Some(Run::Once(run)) => run.remedy(),
            _ => "let fewer rows pass WHERE, make it a persistent query",
        }
    }

    fn documents(&self) -> impl Iterator<Item = &MemoryRun> {
        self.stages.iter().filter_map(|stage| stage.run.document())
    }

    /// A stage that merges keeps one read of each input.
    fn read_size(&self, stage: usize, records: usize) -> ReadSize {
        let bytes = self.read_bytes / if self.stages[stage].merges { self.connected } else { 1 };
        ReadSize {
            records: records.min(bytes / RECORD_BYTES).max(1),
            bytes: bytes.clamp(1, limits::READ_BYTES_DEFAULT),
        }
    }
}

impl Stage {
    /// The inputs whose records wait, each with the first of these.
    fn unused_inputs(&self) -> impl Iterator<Item = (Origin, Offset)> {
        let inputs = self.origins.iter().enumerate();
        inputs.filter_map(|(input, origin)| Some((*origin, self.run.document()?.first_unused(input)?)))
    }
}

impl Run {
    fn document(&self) -> Option<&MemoryRun> {
        if let Self::Document(run) = self { Some(run) } else { None }
    }

    async fn advance(&mut self) -> Result<RunStep, QueryCause> {
        match self {
            Self::Document(run) => Ok(run.advance().await?),
            Self::Once(run) => run.advance().await,
        }
    }

    fn warnings(&self) -> Vec<Warning> {
        match self {
            Self::Document(run) => run.warnings(),
            Self::Once(run) => run.warnings(),
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Document(run) => run.memory_bytes(),
            Self::Once(run) => run.memory_bytes(),
        }
    }
}

impl Retry {
    /// A push query tries without an end, and a bounded one as long as other reads.
    fn new(is_push: bool) -> Self {
        let until = (!is_push).then(|| Instant::now() + Duration::from_millis(limits::LEADER_WAIT_MS));
        Self { until, backoff: RETRY_BACKOFF }
    }

    /// Returns the error, unless it is temporary.
    async fn wait_after(&mut self, error: QueryCause) -> Result<(), QueryCause> {
        if !error.is_temporary() || self.until.is_some_and(|until| until <= Instant::now()) {
            return Err(error);
        }
        sleep_until(Instant::now() + self.backoff.next_wait()).await;
        Ok(())
    }
}

/// The results of a stage, for the next one. A stage that gives each row of a table once needs no tombstones.
fn batch_of(sink: TopicName, mut records: Vec<SinkRecord>, has_tombstones: bool, moment: Moment) -> CallBatch {
    records.retain(|(.., record)| has_tombstones || record.value.is_some());
    let section = (!records.is_empty()).then(|| CallSection::at_offsets(sink, PartitionIndex(0), &records));
    CallBatch { moment, sections: section.into_iter().collect() }
}
