//! The documents of a query, connected in memory. The last stage pulls: a stage works only when a later one needs its records.

use std::sync::Arc;
use std::time::Duration;

use levada_api::{ProcessorDocument, ProcessorRow, RowKindWord};
use levada_engine::{ColdReadError, FetchError, Topic};
use levada_extension::{CallBatch, CallSection};
use levada_model::{Backoff, PartitionIndex, Timestamp, TopicName, limits};
use levada_processors::{
    InputRole, MemoryRun, ProcessorError, ProcessorSpec, ReadSize, RunMode, RunStep, SinkRecord, SourceSpec,
};
use levada_sql::plan::QueryPlan;
use tokio::time::{Instant, sleep_until};

use super::omissions::Omissions;
use super::sources::{Begin, QueryKind, Source, SourceOptions, Sources};
use crate::error::QueryCause;
use crate::lines::{Permissions, Progress};
use crate::service::QueryService;

/// The waits before a read is tried again.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// The records that are read and not merged yet take at most about this part (1/N) of a query's memory.
const READ_PART: usize = 8;
/// The same for the state of a stage that holds stream time back during its history.
const HELD_PART: usize = 3;
/// About the memory of such a record without its key and its value.
const RECORD_BYTES: usize = 256;

/// All stages of a query, with its topics.
pub(super) struct Stages {
    service: Arc<QueryService>,
    stages: Vec<Stage>,
    pub(super) sources: Sources,
    omissions: Omissions,
    /// For an aggregate over the updates of another one.
    updates_warning: Option<String>,
    /// The number of feeds that are inputs of their stages.
    connected: usize,
    is_push: bool,
    read_bytes: usize,
    held_bytes: usize,
}

struct Stage {
    run: MemoryRun,
    sink: TopicName,
    merges: bool,
    /// For each input of the run.
    origins: Vec<Origin>,
}

/// Where an input of a stage comes from.
#[derive(Clone, Copy)]
enum Origin {
    Stage(usize),
    Feed(usize),
}

/// The waits between the tries of one step.
struct Retry {
    until: Option<Instant>,
    backoff: Backoff,
}

impl Stages {
    pub(super) async fn new(
        service: &Arc<QueryService>,
        permissions: &Arc<Permissions>,
        (plan, specs): (&QueryPlan, Vec<ProcessorSpec>),
        wait: Duration,
        memory_bytes: usize,
    ) -> Result<Self, QueryCause> {
        let (engine, mut stages, mut sources) = (&service.engine, Vec::<Stage>::new(), Vec::new());
        let user = engine.module_user(&permissions.who, permissions.topics.clone());
        if !permissions.modules.is_empty() {
            user.check_quota().map_err(ProcessorError::from)?;
        }
        let mode = if plan.is_push {
            RunMode::Push
        } else {
            RunMode::Bounded { now: engine.now(), has_one_row: plan.has_one_row }
        };
        let updates_warning = specs.iter().find_map(|spec| service.processors.updates_warning(spec));
        for (stage, (planned, spec)) in plan.stages.iter().zip(specs).enumerate() {
            for module in spec.modules() {
                engine.find_module(module).await?;
            }
            let (mut run, mut origins) =
                (MemoryRun::new(engine, service.processors.slices(), &user, &spec, mode).await?, Vec::new());
            for source in &spec.sources {
                if let Some(earlier) = stages.iter().position(|earlier| earlier.sink == source.topic) {
                    run.add_input(&source.topic, InputRole::All, i64::MAX);
                    run.follow_stage(&stages[earlier].run);
                    origins.push(Origin::Stage(earlier));
                    continue;
                }
                let topic = engine.readable_topic(&permissions.who, &source.topic).await?;
                for role in run.roles(&source.topic) {
                    let begin = begin(plan, &planned.document, source, role);
                    sources.push(Source { stage, role, topic: topic.clone(), begin, is_open: false });
                }
            }
            stages.push(Stage { run, merges: spec.aggregation.is_some(), sink: spec.sink, origins });
        }
        let joins = plan.stages.iter().filter_map(|stage| stage.document.join.as_ref());
        let delays = joins.clone().filter(|join| is_table(&join.right.row)).filter_map(|join| join.grace_ms);
        let options = SourceOptions {
            kind: kind_of(plan),
            has_join: joins.count() > 0,
            wait,
            delay: Duration::from_millis(delays.max().unwrap_or(0)),
        };
        Ok(Self {
            service: service.clone(),
            stages,
            sources: Sources::new(service, permissions, options, sources),
            omissions: Omissions::new(service.processors.clone(), permissions.clone()),
            updates_warning,
            connected: 0,
            is_push: plan.is_push,
            read_bytes: memory_bytes / READ_PART,
            held_bytes: memory_bytes / HELD_PART,
        })
    }

    pub(super) async fn begin_round(&mut self) -> Result<(), QueryCause> {
        let mut retry = Retry::new(self.is_push);
        let needs_writers = self.stages.iter().any(|stage| stage.run.needs_writers());
        while let Err(error) = self.sources.begin_round(needs_writers).await {
            retry.wait_after(error).await?;
        }
        // After the ends are noted, so that the answer covers all that the round reads.
        self.omissions.check().await;
        for feed in self.connected..self.sources.feeds.len() {
            let Source { stage, role, topic, .. } = self.sources.source_of(feed);
            self.stages[*stage].run.add_input(topic.name(), *role, ahead_ms(topic));
            self.stages[*stage].origins.push(Origin::Feed(feed));
        }
        self.connected = self.sources.feeds.len();
        for Stage { run, origins, .. } in &mut self.stages {
            run.note_writers(self.sources.waited.clone(), self.held_bytes);
            run.begin_round(&|input| match origins[input] {
                Origin::Stage(_) => true,
                Origin::Feed(feed) => self.sources.feeds[feed].has_more(),
            });
        }
        Ok(())
    }

    /// Does one slice of work. Returns the records that the last stage has given, perhaps none of them; none at the round's end.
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
        // The stage that works, and the input of the later stage that waits for it.
        let (mut stage, mut waiting) = (self.stages.len() - 1, None);
        let records = loop {
            match self.stages[stage].run.advance().await? {
                RunStep::Gave(records) => break Some(records),
                RunStep::Ended => break None,
                RunStep::Needs { input, records } => match self.stages[stage].origins[input] {
                    Origin::Stage(earlier) => (stage, waiting) = (earlier, Some((stage, input))),
                    Origin::Feed(feed) => {
                        let batch = self.sources.read(feed, self.read_size(stage, records)).await?;
                        self.stages[stage].run.push(input, batch);
                    }
                },
            }
        };
        let Some((later, input)) = waiting else { return Ok(records) };
        self.stages[later].run.follow_stage(&self.stages[stage].run);
        let batch = records.map(|records| self.batch_of(&self.stages[stage].sink, &records));
        self.stages[later].run.push(input, batch);
        Ok(Some(Vec::new()))
    }

    /// Waits until a round would do something, or until a time.
    pub(super) async fn wait_for_news(&mut self, until: Option<Instant>) {
        let until = self.stages.iter().filter_map(|stage| stage.run.due_at()).chain(until).min();
        tokio::select! {
            biased;
            () = self.sources.wait_for_news(until) => {}
            () = self.omissions.wait_for_more() => {}
        }
    }

    pub(super) fn progress(&self) -> Progress {
        // With a cursor there is one stage, whose inputs are the feeds.
        let cursor = self.sources.cursor(&|feed| self.stages[0].run.first_unused(feed));
        Progress { read: self.sources.read, lag: self.sources.lag(), cursor }
    }

    pub(super) fn skipped(&self) -> u64 {
        self.sources.keyless + self.stages.iter().map(|stage| stage.run.skipped()).sum::<u64>()
    }

    /// Each with its cause.
    pub(super) fn warnings(&self) -> Vec<(String, String)> {
        let omissions = self.omissions.found.iter().map(|it| (it.key.clone(), it.text.clone()));
        let updates = self.updates_warning.iter().map(|text| (text.clone(), text.clone()));
        let of_stages = self.stages.iter().flat_map(|stage| stage.run.warnings());
        self.sources.warnings().chain(omissions).chain(updates).chain(of_stages).collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.sources.memory_bytes() + self.stages.iter().map(|stage| stage.run.memory_bytes()).sum::<usize>()
    }

    /// A stage that merges keeps one read of each input.
    fn read_size(&self, stage: usize, records: usize) -> ReadSize {
        let bytes = self.read_bytes / if self.stages[stage].merges { self.connected } else { 1 };
        ReadSize {
            records: records.min(bytes / RECORD_BYTES).max(1),
            bytes: bytes.clamp(1, limits::READ_BYTES_DEFAULT),
        }
    }

    fn batch_of(&self, sink: &TopicName, records: &[SinkRecord]) -> CallBatch {
        let section = (!records.is_empty()).then(|| CallSection::at_offsets(sink.clone(), PartitionIndex(0), records));
        CallBatch { moment: self.service.engine.moment(None), sections: section.into_iter().collect() }
    }
}

impl Retry {
    /// A push query tries without an end, and a bounded one as long as other reads.
    fn new(is_push: bool) -> Self {
        let until = (!is_push).then(|| Instant::now() + Duration::from_millis(limits::LEADER_WAIT_MS));
        Self { until, backoff: RETRY_BACKOFF }
    }

    /// Returns the error, unless a leader or the store is missing, the memory for reads is full, or a module is busy.
    async fn wait_after(&mut self, error: QueryCause) -> Result<(), QueryCause> {
        let is_temporary = matches!(
            error,
            QueryCause::Fetch(
                FetchError::Cluster(_) | FetchError::Overloaded | FetchError::Store(ColdReadError::Unavailable { .. })
            ) | QueryCause::Processor(ProcessorError::Busy { .. })
        );
        if !is_temporary || self.until.is_some_and(|until| until <= Instant::now()) {
            return Err(error);
        }
        sleep_until(Instant::now() + self.backoff.next_wait()).await;
        Ok(())
    }
}

fn kind_of(plan: &QueryPlan) -> QueryKind {
    if plan.allows_cursor {
        QueryKind::PushWithCursor
    } else if plan.is_push {
        QueryKind::Push
    } else {
        QueryKind::Bounded
    }
}

/// What an input of a stage gives first.
fn begin(plan: &QueryPlan, document: &ProcessorDocument, source: &SourceSpec, role: InputRole) -> Begin {
    // Bounds and keys are those of a query with one source.
    let only = plan.sources.first().filter(|_| plan.sources.len() == 1);
    let row = document.join.as_ref().map(|join| &join.left.row).or(document.row.as_ref());
    match role {
        InputRole::Right | InputRole::Copy => Begin::History,
        _ if row.is_some_and(is_table) => Begin::CurrentRows(only.and_then(|only| only.keys.clone())),
        _ => Begin::Stream(source.start, only.and_then(|only| only.time_from).map(Timestamp)),
    }
}

fn is_table(row: &ProcessorRow) -> bool {
    row.kind == RowKindWord::Table
}

/// How far an event time may be ahead of the stored timestamp, and still advance stream time.
fn ahead_ms(topic: &Topic) -> i64 {
    topic.state().config.timestamp_after_max_ms
}
