//! The stages of a query, connected in memory. The last stage pulls: a stage works only when a later one needs its records.

mod kept;
mod look_ups;
mod widening;

use std::cell::LazyCell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use levada_api::RowKindWord;
use levada_engine::{StartPosition, Topic};
use levada_extension::{CallBatch, CallSection, Moment};
use levada_model::{Backoff, Offset, PartitionIndex, Timestamp, TopicName, limits};
use levada_processors::{
    CompiledDocument, InputRole, MemoryRun, PageTimes, ProcessorError, ReadSize, RunMode, RunStep, SinkRecord,
    SourceSpec, reads_stored,
};
use levada_sql::RoutingTerm;
use levada_sql::plan::{self, QueryPlan};
use tokio::sync::{Notify, OnceCell};
use tokio::time::{Instant, sleep_until};

use super::omissions::Omissions;
use super::once::OnceStage;
use super::sources::{
    Begin, KeyFilter, QueryKind, Source, SourceNotes, SourceOptions, SourceOrder, Sources, can_route,
};
use super::table_scan::RowSelection;
use crate::error::QueryCause;
use crate::key_index::TimeSelection;
use crate::lines::Permissions;
use crate::prepared::PreparedQuery;
use crate::run::Progress;
use crate::service::QueryService;
pub(crate) use kept::KeptAggregate;
use look_ups::LookUps;
use widening::Inputs;

/// The waits before a read is tried again.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// The records that are read and not merged yet take at most about this part (1/N) of a query's memory.
const READ_PART: usize = 8;
/// The same for the state of a stage that holds stream time back during its history.
const HELD_PART: usize = 3;
/// About the memory of such a record without its key and its value.
const RECORD_BYTES: usize = 256;

/// For each stage of a plan, its document once it is compiled. It is empty if the query does not keep them.
pub(crate) type CompiledStages = [Arc<OnceCell<CompiledDocument>>];

/// All stages of a query, with its topics.
pub(super) struct Stages {
    service: Arc<QueryService>,
    stages: Vec<Stage>,
    pub(super) sources: Sources,
    look_ups: LookUps,
    /// Only if a source has an order.
    inputs: Option<Box<Inputs>>,
    pub(super) omissions: Omissions,
    /// All that the query reads.
    topics: Arc<[TopicName]>,
    page_times: PageTimes,
    /// For an aggregate over the updates of another one.
    updates_warning: Option<String>,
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
    /// For each input of the run.
    origins: Vec<Origin>,
    /// Whether it gives each change of a table, because a stream looks up the rows of earlier times.
    gives_history: bool,
    /// What an earlier stage has given for the copies of a table in this round.
    copies: VecDeque<CallBatch>,
}

enum Run {
    Document(Box<MemoryRun>),
    Once(Box<OnceStage>),
}

/// Where an input of a stage comes from.
#[derive(Clone, Copy)]
enum Origin {
    Stage(usize),
    /// The same for the copies of a table, which a join reads before all else.
    CopiesOfStage(usize),
    /// These records once more, for the merge by time.
    Copies,
    Part(usize),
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
        prepared: &Arc<PreparedQuery>,
        compiled: &Arc<CompiledStages>,
        now: Timestamp,
        memory_bytes: usize,
    ) -> Result<Self, QueryCause> {
        let PreparedQuery { plan, specs, terms, wait, is_live, .. } = &**prepared;
        let engine = &service.engine;
        let mut stages = Vec::<Stage>::with_capacity(plan.stages.len());
        let mut sources = Vec::with_capacity(plan.sources.len());
        let woken = Arc::new(Notify::new());
        let user = engine.module_user(&permissions.who, permissions.topics.clone());
        if !permissions.modules.is_empty() {
            user.check_quota().map_err(ProcessorError::from)?;
        }
        let updates_warning = specs.iter().find_map(|spec| service.processors.updates_warning(spec));
        let slices = service.processors.slices(&permissions.who);
        let histories = history_topics(plan);
        for (stage, (planned, spec)) in plan.stages.iter().zip(specs).enumerate() {
            let gives_history = histories.contains(&&planned.document.sink.topic);
            if let Some(operation) = &planned.once {
                let earlier =
                    spec.sources.iter().filter_map(|source| stages.iter().position(|it| it.sink == source.topic));
                let origins = earlier.map(Origin::Stage).collect();
                let run = OnceStage::new(operation, now, &slices).await?;
                let run = Run::Once(Box::new(run));
                stages.push(Stage {
                    run,
                    sink: spec.sink.clone(),
                    merges: false,
                    origins,
                    gives_history,
                    copies: VecDeque::new(),
                });
                continue;
            }
            let mode = if plan.is_push || gives_history {
                RunMode::Push
            } else {
                RunMode::Bounded { now, has_one_row: planned.has_one_row }
            };
            for module in spec.modules() {
                engine.find_module(module).await?;
            }
            let for_this_run = OnceCell::new();
            let cell = compiled.get(stage).map_or(&for_this_run, Arc::as_ref);
            let document = cell.get_or_try_init(|| CompiledDocument::new(&slices, &user, spec, mode)).await?;
            let mut run = MemoryRun::new(engine, &slices, &user, spec, document, mode).await?;
            let mut origins = Vec::new();
            if gives_history {
                run.give_history();
                if !plan.is_push {
                    run.stop_clock(now);
                }
            }
            for (source, term) in spec.sources.iter().zip(&terms[stage]) {
                if let Some(earlier) = stages.iter().position(|earlier| earlier.sink == source.topic) {
                    for role in run.roles(&source.topic) {
                        run.add_input(&source.topic, role, i64::MAX);
                        origins.push(match role {
                            InputRole::All | InputRole::Left => Origin::Stage(earlier),
                            InputRole::Copy => Origin::CopiesOfStage(earlier),
                            InputRole::Right => Origin::Copies,
                        });
                    }
                    stages[earlier].run.document().iter().for_each(|earlier| run.follow_stage(earlier));
                    continue;
                }
                let topic = engine.readable_topic(&permissions.who, &source.topic).await?;
                let [reads_stored_keys, _] = reads_stored(spec, &source.topic);
                let has_own_tail = permissions.who.acts_for_ticket() && matches!(source.start, StartPosition::Tail(_));
                let route = term.as_ref().filter(|term| can_route(&planned.document, term));
                for role in run.roles(&source.topic) {
                    let (begin, selection, times) = match gives_history {
                        true => (Begin::History, RowSelection::All, None),
                        false => begin(plan, stage, source, role, term.as_ref(), now),
                    };
                    let order = match begin {
                        Begin::Stream(..) | Begin::CurrentRows | Begin::LookedUpRows => {
                            let read = planned.reads.iter().find(|read| read.topic == source.topic.as_str());
                            read.and_then(|read| read.order.as_ref())
                        }
                        Begin::History => None,
                    };
                    let awaits_keys = matches!((role, &begin), (InputRole::All, Begin::Stream(..)))
                        && plan.look_ups.iter().any(|look_up| look_up.stage == stage);
                    sources.push(Source {
                        stage,
                        role,
                        topic: topic.clone(),
                        notes: is_live.then(|| SourceNotes::new(engine, &topic, term.as_ref(), &plan.live, now)),
                        begin,
                        selection,
                        times,
                        order: order.map(|order| SourceOrder::new(order, now)),
                        indexed: Vec::new(),
                        awaits_keys,
                        reads_stored_keys,
                        subscription: plan
                            .is_push
                            .then(|| service.feeds.subscribe_routed(&topic, route, &permissions.who, &woken)),
                        key_filter: route.and_then(|term| KeyFilter::new(engine, &source.topic, term)),
                        tail_term: if has_own_tail { term.clone().map(Box::new) } else { None },
                        is_open: false,
                    });
                }
            }
            stages.push(Stage {
                run: Run::Document(Box::new(run)),
                merges: spec.operator.is_some(),
                sink: spec.sink.clone(),
                origins,
                gives_history,
                copies: VecDeque::new(),
            });
        }
        let joins = plan.stages.iter().filter_map(|stage| stage.document.join.as_ref());
        let delays =
            joins.clone().filter(|join| join.right.row.kind == RowKindWord::Table).filter_map(|join| join.grace_ms);
        let options = SourceOptions {
            kind: kind_of(plan),
            has_join: joins.count() > 0,
            // A live run waits for the writers by itself.
            wait: if *is_live { Duration::ZERO } else { *wait },
            delay: Duration::from_millis(delays.max().unwrap_or(0)),
        };
        let look_ups = plan.look_ups.iter().filter(|look_up| !stages[look_up.stage].gives_history);
        let inputs = sources.iter().any(|source| source.order.is_some()).then(|| {
            let permissions = permissions.clone();
            Box::new(Inputs { permissions, prepared: prepared.clone(), compiled: compiled.clone(), now, memory_bytes })
        });
        Ok(Self {
            service: service.clone(),
            inputs,
            look_ups: LookUps::new(look_ups.cloned().collect()),
            stages,
            sources: Sources::new(service, permissions, options, sources, woken),
            omissions: Omissions::new(service, permissions.clone(), prepared),
            topics: permissions.topics.clone(),
            page_times: PageTimes::default(),
            updates_warning,
            connected: 0,
            is_push: plan.is_push,
            read_bytes: memory_bytes / READ_PART,
            held_bytes: memory_bytes / HELD_PART,
        })
    }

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
        self.omissions.check().await;
        for part in self.connected..self.sources.parts.len() {
            let Source { stage, role, topic, .. } = self.sources.source_of(part);
            if let Run::Document(run) = &mut self.stages[*stage].run {
                run.add_input(topic.name(), *role, ahead_ms(topic));
            }
            self.stages[*stage].origins.push(Origin::Part(part));
        }
        self.connected = self.sources.parts.len();
        self.page_times.follow(&self.service.engine.image(), self.topics.iter());
        for Stage { run, origins, .. } in &mut self.stages {
            let Run::Document(run) = run else { continue };
            run.limit_page_times(&self.page_times);
            run.note_writers(self.sources.clock.waited(), self.held_bytes);
            run.begin_round(&|input| match origins[input] {
                Origin::Stage(_) | Origin::CopiesOfStage(_) | Origin::Copies => true,
                Origin::Part(part) => self.sources.parts[part].has_more(),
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
        if let Some(sort) = self.short_sort() {
            self.widen(sort).await?;
        } else if !self.look_ups.are_done() {
            Box::pin(self.advance_look_up()).await?;
        } else {
            // Until it has sorted, a sort gives no rows.
            return self.pull(self.unchecked_sort().unwrap_or(self.stages.len() - 1)).await;
        }
        Ok(Some(Vec::new()))
    }

    /// As [`next_rows`](Self::next_rows), for any stage.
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
                    Origin::Stage(earlier) | Origin::CopiesOfStage(earlier) => {
                        (stage, waiting) = (earlier, Some((stage, input)))
                    }
                    Origin::Copies => {
                        if let Stage { run: Run::Document(run), copies, .. } = &mut self.stages[stage] {
                            run.push(input, copies.pop_front());
                        }
                    }
                    Origin::Part(part) => {
                        let batch = self.sources.read(part, self.read_size(stage, records)).await?;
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
        let Stage { run, origins, copies, .. } = &mut self.stages[later];
        match run {
            Run::Document(run) => {
                let batch = records.map(|records| batch_of(sink, records, has_tombstones, moment));
                if let Origin::CopiesOfStage(_) = origins[input] {
                    copies.extend(batch.clone().filter(|batch| !batch.sections.is_empty()));
                }
                run.push(input, batch);
            }
            Run::Once(run) => run.push(input, records),
        }
        Ok(Some(Vec::new()))
    }

    /// When a round would do something without news.
    pub(super) fn due_at(&self) -> Option<Instant> {
        self.documents().filter_map(MemoryRun::due_at).chain(self.sources.clock.delayed_until()).min()
    }

    /// Waits for new records or omissions. The future may be dropped.
    pub(super) async fn wait_for_news(&mut self) {
        tokio::select! {
            biased;
            () = self.sources.wait_for_news() => {}
            () = self.omissions.wait_for_more() => {}
        }
    }

    /// Its cursor is valid only [between records](Self::is_between_records).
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

    /// Each with its cause.
    pub(super) fn warnings(&self) -> Vec<(String, String)> {
        let omissions = self.omissions.found.iter().map(|it| (it.key.clone(), it.text.clone()));
        let updates = self.updates_warning.iter().map(|text| (text.clone(), text.clone()));
        let of_stages = self.stages.iter().flat_map(|stage| stage.run.warnings());
        self.sources.warnings().chain(omissions).chain(updates).chain(of_stages).collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let copies = self.stages.iter().flat_map(|stage| &stage.copies).flat_map(|batch| &batch.sections);
        let runs = self.stages.iter().map(|stage| stage.run.memory_bytes());
        self.sources.memory_bytes()
            + self.look_ups.memory_bytes()
            + runs.chain(copies.map(|section| section.records.len())).sum::<usize>()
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

    fn warnings(&self) -> Vec<(String, String)> {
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

fn kind_of(plan: &QueryPlan) -> QueryKind {
    if plan.allows_cursor {
        QueryKind::PushWithCursor
    } else if plan.is_push {
        QueryKind::Push
    } else {
        QueryKind::Bounded
    }
}

/// The topics of the tables that streams look up, and all from which earlier stages make these tables.
pub(super) fn history_topics(plan: &QueryPlan) -> Vec<&String> {
    let mut topics = Vec::new();
    for plan::Stage { document, .. } in plan.stages.iter().rev() {
        if topics.contains(&&document.sink.topic) {
            topics.extend(document.sources.iter().map(|source| &source.topic));
        } else if let Some(join) = &document.join
            && (join.left.row.kind, join.right.row.kind) == (RowKindWord::Stream, RowKindWord::Table)
        {
            topics.extend(join.right.topics());
        }
    }
    topics
}

/// What an input of a stage gives first, and the rows and times that an index selects there.
fn begin(
    plan: &QueryPlan,
    stage: usize,
    source: &SourceSpec,
    role: InputRole,
    term: Option<&RoutingTerm>,
    now: Timestamp,
) -> (Begin, RowSelection, Option<TimeSelection>) {
    let read = plan.stages[stage].reads.iter().find(|read| read.topic == source.topic.as_str());
    let bounds = read.and_then(|read| plan.sources.get(read.source?));
    let begin = match role {
        InputRole::Right | InputRole::Copy => return (Begin::History, RowSelection::All, None),
        InputRole::All if read.is_some_and(|read| read.is_table) => {
            let is_looked_up = plan.look_ups.iter().any(|look_up| look_up.stage == stage);
            if is_looked_up { Begin::LookedUpRows } else { Begin::CurrentRows }
        }
        InputRole::All | InputRole::Left => {
            Begin::Stream(source.start, bounds.and_then(|it| it.time_from.as_ref()?.at(now)))
        }
    };
    let selection = match (bounds.and_then(|it| it.keys.clone()), term) {
        _ if plan.is_push && matches!(begin, Begin::Stream(..)) => RowSelection::All,
        (Some(keys), _) => RowSelection::Keys(keys),
        (None, Some(term)) => RowSelection::Term(term.clone()),
        (None, None) if let Some(read) = read.filter(|read| !read.union.is_empty()) => {
            RowSelection::Union(read.union.clone())
        }
        (None, None) => RowSelection::All,
    };
    let range = read.and_then(|read| read.range.as_ref());
    (begin, selection, range.map(|range| TimeSelection { column: range.column.clone(), range: range.at(now) }))
}

/// The results of a stage, for the next one. A stage that gives each row of a table once needs no tombstones.
fn batch_of(sink: TopicName, mut records: Vec<SinkRecord>, has_tombstones: bool, moment: Moment) -> CallBatch {
    records.retain(|(.., record)| has_tombstones || record.value.is_some());
    let section = (!records.is_empty()).then(|| CallSection::at_offsets(sink, PartitionIndex(0), &records));
    CallBatch { moment, sections: section.into_iter().collect() }
}

/// How far an event time may be ahead of the stored timestamp, and still advance stream time.
fn ahead_ms(topic: &Topic) -> i64 {
    topic.state().config.timestamp_after_max_ms
}
