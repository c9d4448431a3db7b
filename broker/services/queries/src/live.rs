//! Live queries. The task of a run computes a bounded query again whenever its result may have changed, and publishes
//! the result as a new *version* if it has. Between two computations it keeps the plan, the version, what it waits for,
//! and perhaps groups.
//!
//! Not here: one computation (`query`), the changes of topics (`watcher`), and how viewers get versions (`live_run`,
//! `lines`).

mod clock;
mod members;
mod owned;
mod start;
mod update;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::FetchError;
use levada_model::{Backoff, TopicName, Warning};
use levada_processors::{FlawedValues, ProcessorError, WriterLag};
use levada_sql::syntax::Statement;
use levada_threads::{TIME_SLICE, core_count, is_simulated, spawn_task};
use tokio::runtime::Handle;
use tokio::sync::watch::Receiver;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::error::QueryCause;
use crate::live_run::{LiveCounts, LiveRun, LiveRuns, Version};
use crate::memory::Share;
use crate::mirrors::MirrorLag;
use crate::prepared::PreparedQuery;
use crate::query::{ClockReading, CompiledStages, Extent, KeptAggregate};
use crate::request_context::RequestContext;
use crate::service::QueryService;
use crate::watcher::{Alarm, Watch};
use members::Outer;
pub(crate) use owned::OwnedRun;
pub(crate) use start::start;

/// The rest after some work, as a multiple of its CPU time. A run thus takes at most a fifth of a core.
const REST_FACTOR: u32 = 4;
/// The waits after a missing leader, or after full memory.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// How often a run asks whether a writer is still behind.
const WRITER_INTERVAL: Duration = Duration::from_secs(1);
/// The approximate memory of a waiting run, of each stage of its plan, and for each byte of its request.
const RUN_BYTES: usize = 7 << 10;
const STAGE_BYTES: usize = 4 << 10;
const BYTES_PER_REQUEST_BYTE: usize = 16;
/// The approximate memory for each byte of a run's membership values, which stay one string if they are many.
const BYTES_PER_MEMBER_BYTE: usize = 6;

/// Who gets the versions of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    /// The clients of equal requests.
    Viewers,
    /// The runs of [`members`]. The plan has the values of their memberships, and never changes.
    Members,
    /// The topic of a materialized view.
    Topic,
}

/// What the task of a live run works with.
struct LiveQuery {
    service: Arc<QueryService>,
    run: Arc<LiveRun>,
    audience: Audience,
    /// The request, with the principal that all viewers have in common.
    context: RequestContext,
    statement: Arc<Statement>,
    prepared: Arc<PreparedQuery>,
    /// The topics that the query's own computations read.
    topics: Arc<[TopicName]>,
    /// The member in the outer run, once a plan with memberships has their values.
    outer: Option<Outer>,
    /// The time until which the plan keeps the joins of its memberships.
    joins_end: Instant,
    alarm: Arc<Alarm>,
    /// One watch for each of the topics, from the first computation on.
    watches: Vec<Watch>,
    /// Changes when the writers of the topics stop, continue, or leave out records for a new cause.
    writers: Receiver<()>,
    must_check_writers: bool,
    writer_lag: Option<WriterLag>,
    mirror_lag: Option<Box<MirrorLag>>,
    /// The compiled stages of each of the [`computed_queries`], kept while memory is plentiful.
    compiled: Vec<Arc<CompiledStages>>,
    /// The groups of the last computation.
    kept: Option<Box<KeptAggregate>>,
    /// The extent of the last computation's rows, until the owner of the run takes it.
    extent: Option<Extent>,
    /// The flawed values of the last computation.
    flawed_values: FlawedValues,
    /// The warnings of that computation.
    warnings: Vec<Warning>,
    /// What that computation has seen of the clock.
    clock: Arc<[ClockReading]>,
    /// When the clock may change the result.
    clock_at: Option<Instant>,
    /// The end of `interval_ms` after the last computation.
    interval_end: Instant,
    version: Option<Arc<Version>>,
    counts: LiveCounts,
    /// The memory besides that of the version.
    share: Share,
}

impl Audience {
    /// Whether a run with this plan computes only its memberships, and takes its rows from an outer run.
    fn confirms(self, prepared: &PreparedQuery) -> bool {
        self == Self::Viewers && !prepared.memberships.is_empty()
    }

    fn runs(self, service: &QueryService) -> &LiveRuns {
        if self == Self::Members { &service.outer_runs } else { &service.live_runs }
    }
}

impl LiveQuery {
    /// Starts the task of a new run, or ends the run with the error.
    fn spawn(
        service: &Arc<QueryService>,
        run: &Arc<LiveRun>,
        context: RequestContext,
        statement: &Arc<Statement>,
        audience: Audience,
    ) -> Result<(), QueryCause> {
        let query = Self::new(service, run, context, statement, audience);
        let query = query.inspect_err(|cause| audience.runs(service).fail(run, cause.repeated()))?;
        spawn_task(&Handle::current(), query.run_while_wanted());
        Ok(())
    }

    /// Fails if the node or the principal has no memory for a further run.
    fn new(
        service: &Arc<QueryService>,
        run: &Arc<LiveRun>,
        context: RequestContext,
        statement: &Arc<Statement>,
        audience: Audience,
    ) -> Result<Box<Self>, QueryCause> {
        let prepared = run.prepared();
        let topics = computed_topics(&prepared, audience);
        let mut query = Box::new(Self {
            service: service.clone(),
            run: run.clone(),
            audience,
            statement: statement.clone(),
            outer: None,
            joins_end: Instant::now(),
            alarm: Arc::default(),
            watches: Vec::new(),
            writers: service.warning_watches.watch(&topics),
            topics,
            must_check_writers: false,
            writer_lag: None,
            mirror_lag: None,
            compiled: Vec::new(),
            kept: None,
            extent: None,
            flawed_values: FlawedValues::default(),
            warnings: Vec::new(),
            clock: Arc::default(),
            clock_at: None,
            interval_end: Instant::now(),
            version: None,
            counts: LiveCounts::default(),
            share: service.indexes.memory.for_query(&context.who),
            context,
            prepared,
        });
        query.share.give_up_free_bytes();
        query.count_memory()?;
        Ok(query)
    }

    /// Runs until the query fails, the viewers are gone, or the engine closes. Each viewer watches its own permissions.
    async fn run_while_wanted(mut self: Box<Self>) {
        let service = self.service.clone();
        let run = self.run.clone();
        let runs = self.audience.runs(&service);
        let cause = tokio::select! {
            biased;
            () = runs.until_unwanted(&run) => return,
            () = service.engine.wait_for_image(|_| false) => FetchError::Closing.into(),
            cause = self.run_updates() => cause.for_lasting_query(),
        };
        // Its memory is free before a viewer sees the end.
        drop(self);
        runs.fail(&run, cause);
    }

    /// Returns only with an error that ends the query.
    async fn run_updates(&mut self) -> QueryCause {
        let usage = self.run.usage.clone();
        let mut backoff = RETRY_BACKOFF;
        let mut permit = None;
        loop {
            let time_before = usage.time();
            // The future of an update is large, and most runs wait most of the time.
            let updated = usage.count(Box::pin(self.update_with_permit(permit.take())).as_mut()).await;
            // A simulation must repeat, so its work takes no time.
            let work = if is_simulated() { Duration::ZERO } else { usage.time().saturating_sub(time_before) };
            let mut rest_end = Instant::now() + work * REST_FACTOR;
            match updated {
                Ok(()) => {
                    backoff = RETRY_BACKOFF;
                    permit = self.wait_for_work().await;
                }
                // Without a version the client has nothing to lose, and can try another node.
                Err(cause) if self.version.is_some() && is_temporary(&cause) => {
                    self.alarm.set();
                    rest_end += backoff.next_wait();
                }
                Err(cause) => return cause,
            }
            self.run.note_due();
            if Instant::now() < rest_end {
                permit = None;
                sleep_until(rest_end).await;
            }
        }
    }

    /// A slow update gives its permit up, so that it does not delay the other runs.
    async fn update_with_permit(&mut self, permit: Option<OwnedSemaphorePermit>) -> Result<(), QueryCause> {
        let mut update = std::pin::pin!(self.update());
        if let Some(_permit) = permit
            && let Ok(updated) = timeout(TIME_SLICE, &mut update).await
        {
            return updated;
        }
        update.await
    }

    /// Waits for an arrival, or until the result may have changed and `interval_ms` has passed.
    async fn wait_for_work(&mut self) -> Option<OwnedSemaphorePermit> {
        let permit = self.until_due().await;
        if Instant::now() >= self.interval_end {
            return permit;
        }
        drop(permit);
        let _ = timeout_at(self.interval_end, self.run.until_arrival()).await;
        None
    }

    /// Returns after an arrival, or when the result may have changed. It has a [`clock_permit`] if only the clock has
    /// woken it.
    async fn until_due(&mut self) -> Option<OwnedSemaphorePermit> {
        let is_writer_behind = self.mirror_lag.is_some() || self.writer_lag.as_ref().is_some_and(|lag| !lag.is_stopped);
        let writer_at = is_writer_behind.then(|| Instant::now() + WRITER_INTERVAL);
        let due_at = self.clock_at.into_iter().chain(writer_at).min();
        tokio::select! {
            biased;
            () = self.run.until_arrival() => {}
            Ok(()) = self.writers.changed() => {
                self.must_check_writers = true;
                self.alarm.set();
            }
            () = self.alarm.until_set() => {}
            () = until_outer_news(self.outer.as_ref()) => {}
            () = self.service.engine.wait_for_image(|image| self.prepared.is_outdated(image)) => {}
            permit = clock_permit(&self.service, &self.run, due_at) => return Some(permit),
        }
        None
    }

    fn count_memory(&mut self) -> Result<(), QueryCause> {
        if self.run.has_had_several_subjects() {
            self.share.leave_subject();
        }
        let request = &self.context.request;
        let request_bytes = request.sql.len() + request.params.iter().map(|value| value.get().len()).sum::<usize>();
        let member_bytes: usize = self.context.members.iter().map(|list| list.get().len()).sum();
        let of_texts = request_bytes * BYTES_PER_REQUEST_BYTE + member_bytes * BYTES_PER_MEMBER_BYTE;
        // Each run pays its part of a document that it shares.
        let stages = &self.prepared.plan.stages;
        let of_stages: usize = stages.iter().map(|stage| STAGE_BYTES / Arc::strong_count(&stage.document)).sum();
        let per_stage = STAGE_BYTES + of_texts / stages.len();
        let of_watches: usize = self.watches.iter().map(Watch::memory_bytes).sum();
        let owner = ("the query", "let fewer rows pass WHERE");
        let needed = RUN_BYTES + of_texts + of_stages + of_watches;
        // What only saves work takes no memory that others need. The groups save more, so they go last.
        while !self.compiled.is_empty() || self.kept.is_some() {
            let documents = self.compiled.iter().flat_map(|stages| stages.iter());
            let of_compiled: usize = documents.map(|document| per_stage / Arc::strong_count(document)).sum();
            let optional = of_compiled + self.kept.as_ref().map_or(0, |kept| kept.memory_bytes());
            if self.share.set(needed + optional, owner, &|| self.service.indexes.drop_copies()).is_ok()
                && self.service.indexes.memory.is_half_free()
            {
                return Ok(());
            }
            if self.compiled.is_empty() {
                self.kept = None;
            }
            self.compiled.clear();
        }
        self.share.set(needed, owner, &|| self.service.indexes.drop_oldest())
    }

    /// Returns the stages of one of the [`computed_queries`]. The runs of a principal share equal definitions, and one
    /// of the runs compiles each.
    fn compiled_stages(&mut self, index: usize) -> Arc<CompiledStages> {
        let Self { service, context, prepared, audience, compiled, .. } = self;
        for query in &computed_queries(prepared, *audience)[compiled.len()..] {
            let documents = query.specs.iter().map(|spec| {
                let text = serde_json::to_vec(&(context.who.as_str(), spec)).expect("plain data has a JSON form");
                // A document with a module keeps its user, who has the subject of a ticket.
                if query.modules.is_empty() {
                    service.compiled.get(service.indexes.hasher.hash(&text))
                } else {
                    Arc::default()
                }
            });
            compiled.push(documents.collect());
        }
        compiled[index].clone()
    }

    /// Creates the memory share for a computation or a version.
    fn new_share(&self) -> Share {
        let mut share = self.service.indexes.memory.for_query(&self.context.who);
        // Otherwise the subject of the first viewer could stop the run for all others.
        if self.run.has_had_several_subjects() {
            share.leave_subject();
        }
        share
    }
}

fn is_temporary(cause: &QueryCause) -> bool {
    cause.is_temporary()
        || cause.awaits_commit()
        || matches!(
            cause,
            QueryCause::Busy(_) | QueryCause::IndexFailed { .. } | QueryCause::Processor(ProcessorError::Quota(_))
        )
}

/// The queries that a run with this plan computes by itself.
fn computed_queries(prepared: &Arc<PreparedQuery>, audience: Audience) -> &[Arc<PreparedQuery>] {
    if audience.confirms(prepared) { &prepared.memberships } else { std::slice::from_ref(prepared) }
}

fn computed_topics(prepared: &Arc<PreparedQuery>, audience: Audience) -> Arc<[TopicName]> {
    let specs = computed_queries(prepared, audience).iter().flat_map(|query| &query.specs);
    let sources = specs.flat_map(|spec| &spec.sources);
    prepared.topics.iter().filter(|topic| sources.clone().any(|source| source.topic == **topic)).cloned().collect()
}

async fn until_outer_news(outer: Option<&Outer>) {
    match outer {
        // Most runs have no outer run, and need no room for this future.
        Some(outer) => Box::pin(outer.member.until_news(outer.confirmed.as_deref())).await,
        None => pending().await,
    }
}

/// The clock wakes many runs at each whole second. Only a few of them compute at a time, so a write never waits behind
/// all of them.
async fn clock_permit(service: &QueryService, run: &LiveRun, due_at: Option<Instant>) -> OwnedSemaphorePermit {
    let Some(due_at) = due_at else { return pending().await };
    sleep_until(due_at).await;
    run.note_due();
    let permits = service.clock_permits.get_or_insert_with(run.principal.to_string(), || Semaphore::new(core_count()));
    Box::pin(permits.acquire_owned()).await.expect("it is never closed")
}
