//! Bounded and push queries. Each run is a task that runs the documents of its plan in memory, in *rounds*: a round
//! notes the ends of the sources, and reads up to them. A bounded query has one round.
//!
//! Not here: what a document does with records (`levada_processors::MemoryRun`), and how viewers take the lines
//! (`run`).

mod columns;
mod computation;
mod costs;
mod cursor;
mod members;
mod mirror_start;
mod once;
mod partition_part;
mod preparation;
mod results;
mod source_warnings;
mod sources;
mod stages;
mod start;
mod table_scan;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use levada_api::SqlLine;
use levada_engine::{FetchError, Permit};
use levada_metadata::Image;
use levada_model::{ModuleName, SharedMap, TopicName, WarningCode, WarningKey};
use levada_processors::is_same_definition;
use levada_sql::limits::{SQL_BACKLOG_BYTES_MAX, SQL_IDLE_RUN_MS, SQL_LONE_ROWS_BYTES_MAX};
use levada_threads::{CpuWork, run_for};
use tokio::time::{Instant, sleep_until, timeout};

use crate::error::QueryCause;
use crate::lines::{LineSender, Permissions};
use crate::memory::Share;
use crate::mirrors::{COMMIT_ATTEMPTS_MAX, Commits};
use crate::prepared::PreparedQuery;
use crate::run::{Run, RunProperties, STREAM_LAG_MAX};
use crate::service::QueryService;
pub(crate) use columns::describe;
pub(crate) use computation::{ClockReading, Computation, Earlier, Extent, compute};
pub(crate) use costs::explain;
pub(crate) use cursor::{Cursor, StreamPosition};
pub(crate) use members::{Memberships, check_mirrors, membership_mirrors};
pub(crate) use mirror_start::MirrorStart;
pub(crate) use preparation::{outer_hash, prepare, prepare_once, prepare_plan, request_hash};
use results::Results;
pub(crate) use sources::SECOND_MS;
pub(crate) use stages::{CompiledStages, KeptAggregate};
use stages::{Inputs, Stages};
pub(crate) use start::{check, common_principal, distinct_warnings, permissions, start, start_inner};
pub(crate) use table_scan::GAP_OFFSETS_MAX;

/// The lines for slow viewers take at most this part (1/N) of a query's memory.
const BACKLOG_PART: usize = 8;
/// The bytes of current rows that a run which has scanned keeps even when memory is short.
const SMALL_ROWS_BYTES_MAX: usize = 64 << 10;
/// The approximate memory of the plan, the compiled steps and the empty operators of a run with state.
const STATEFUL_RUN_BYTES: usize = 40 << 10;

/// What the task of a run works with.
struct Query {
    service: Arc<QueryService>,
    run: Arc<Run>,
    /// The permissions of the only viewer, or what all viewers of a shared run have in common.
    permissions: Arc<Permissions>,
    /// The planned names. The task takes them when it begins to run.
    names: Option<PlannedNames>,
    stages: Stages,
    /// How often it may still begin again, because its commit is gone.
    restarts_left: usize,
    results: Results,
    lines: LineSender,
    /// The warnings that the run has sent.
    warned: Vec<WarningKey>,
    share: Share,
    /// The memory of the run without any record, unless the limit of queries or of viewers is enough to bound that.
    fixed_bytes: usize,
    /// The run has a permit while it scans, and while it keeps a state that [the memory does not
    /// bound](Self::release_permit).
    permit: Option<Permit>,
}

/// What the names of a push query meant when it was planned. Its run ends when that changes, because it would otherwise
/// look live while a new query gives other rows. A live query plans again by itself.
struct PlannedNames {
    /// The used names in lower case. A bounded query has none: only a rebuild could mix its old and new rows.
    used: BTreeSet<String>,
    declarations: SharedMap<TopicName, Arc<String>>,
    functions: SharedMap<ModuleName, Arc<String>>,
    /// Each topic, with the number of its rebuilds.
    topics: Vec<(TopicName, u64)>,
}

impl Query {
    /// A stream that begins at its end has all records that are stored after this returns. It may wait for the writers
    /// of the sources.
    async fn open(
        service: &Arc<QueryService>,
        prepared: &Arc<PreparedQuery>,
        run: &Arc<Run>,
        permissions: Arc<Permissions>,
        cursor: Option<&str>,
        mirror_start: &MirrorStart,
    ) -> Result<Box<Self>, QueryCause> {
        let PreparedQuery { plan, properties, interval_ms, .. } = &**prepared;
        let who = &permissions.who;
        let needs_permit = !properties.is_push || properties.has_state || (properties.scans && cursor.is_none());
        let mut permit = if needs_permit { Some(service.take_permit(who).await?) } else { None };
        let mut share = service.indexes.memory.for_query(who);
        let inputs = Inputs {
            permissions: permissions.clone(),
            prepared: prepared.clone(),
            compiled: Arc::default(),
            commits: if plan.is_push { Commits::default() } else { mirror_start.commits.clone() },
            now: plan.now,
            wait: if plan.is_push { prepared.wait } else { mirror_start.rest_of(prepared.wait) },
            memory_bytes: share.bytes_max(),
        };
        let mut stages = Stages::new(service, inputs).await?;
        stages.source_warnings.note_mirror_warnings(&mirror_start.warnings);
        stages.sources.open(cursor).await?;
        // Most viewers with a cursor have missed little, and all of them come back at once after a restart.
        if permit.is_none() && cursor.is_some() && stages.progress().lag > STREAM_LAG_MAX {
            permit = Some(service.take_permit(who).await?);
        }
        if permit.is_none() {
            share.give_up_free_bytes();
        }
        let backlog_bytes_max = SQL_BACKLOG_BYTES_MAX.min(share.bytes_max() / BACKLOG_PART);
        let is_bound_by_memory = properties.is_push && properties.has_state && properties.is_selective;
        Ok(Box::new(Self {
            service: service.clone(),
            run: run.clone(),
            lines: LineSender::new(run.clone(), permissions.clone(), stages.progress(), backlog_bytes_max),
            permissions,
            names: Some(PlannedNames::new(prepared)),
            stages,
            restarts_left: if mirror_start.is_pinned { 0 } else { COMMIT_ATTEMPTS_MAX - 1 },
            results: Results::new(plan, *interval_ms),
            warned: Vec::new(),
            share,
            fixed_bytes: if is_bound_by_memory { STATEFUL_RUN_BYTES } else { 0 },
            permit,
        }))
    }

    /// Runs until the query ends, the viewers are gone, a permission is lost, a name changes, or the engine closes.
    async fn run_while_wanted(mut self: Box<Self>) {
        let service = self.service.clone();
        let run = self.run.clone();
        let permissions = self.permissions.clone();
        let names = self.names.take();
        let listed = service.runs.all.add(&run);
        let result = {
            let work = pin!(self.run_rounds());
            tokio::select! {
                biased;
                () = until_unwanted(&service, &run) => Ok(()),
                denied = permissions.until_denied() => Err(denied),
                () = service.engine.wait_for_image(|now| {
                    names.as_ref().is_some_and(|names| names.have_changed(now))
                }) => {
                    Err(if service.engine.is_closing() { FetchError::Closing.into() } else { QueryCause::NamesChanged })
                }
                result = run.usage.count(work) => result,
            }
        };
        // Its memory and its permit are free before a viewer sees the end. A large state takes long to free.
        Box::pin(run_for(&permissions.who, CpuWork::Parse, self.share.bytes(), move || drop(self))).await;
        drop(listed);
        run.end(result);
    }

    async fn run_rounds(&mut self) -> Result<(), QueryCause> {
        while !self.results.is_complete() {
            let arrived = self.run.arrived();
            if arrived.is_some() {
                self.stages.sources.reach_ends();
            }
            // The future of a round is large, and most runs wait most of the time.
            match Box::pin(self.run_round()).await {
                Err(QueryCause::CommitGone(_)) if self.results.row_count == 0 && self.restarts_left > 0 => {
                    self.restarts_left -= 1;
                    self.lines.during(self.stages.take_newest_commits()).await?;
                    continue;
                }
                round => round?,
            }
            if !self.run.facts.properties.is_push {
                break;
            }
            // A row that compaction has replaced during the scan is in the next round.
            if self.stages.sources.take_missed_rows() {
                continue;
            }
            // A run without records has not counted its memory yet.
            if self.permit.is_some() && self.fixed_bytes > 0 {
                Box::pin(self.count_memory()).await?;
            }
            self.release_permit();
            self.results.catch_up(&mut self.lines);
            self.results.write(&mut self.lines);
            self.warn();
            self.lines.set_progress(self.stages.progress());
            if self.results.is_complete() {
                break;
            }
            self.lines.flush().await;
            Box::pin(self.count_memory()).await?;
            if let Some(arrived) = arrived {
                self.run.admit(arrived, &self.results.waiting_lines(), self.lines.progress.clone());
            }
            self.wait_for_work().await;
        }
        self.warn();
        let read = self.stages.progress().read;
        let skipped = self.stages.skipped();
        self.lines.chunk.push(&SqlLine::End { rows: self.results.row_count, read, skipped });
        self.lines.send().await;
        Ok(())
    }

    async fn run_round(&mut self) -> Result<(), QueryCause> {
        self.lines.during(self.stages.begin_round()).await?;
        while let Some(rows) = self.lines.during(self.stages.next_rows()).await? {
            self.results.add(rows);
            self.count_memory().await?;
            self.results.write(&mut self.lines);
            if self.results.is_complete() {
                break;
            }
            if self.lines.progress.cursor.is_none() || self.stages.is_between_records() {
                self.lines.set_progress(self.stages.progress());
            } else {
                self.lines.keep_cursor();
            }
            self.lines.flush().await;
        }
        Ok(())
    }

    /// Waits until a round would do something. The `progress` lines meanwhile need no round.
    async fn wait_for_work(&mut self) {
        let due_at = self.stages.due_at().into_iter().chain(self.results.due_at()).min();
        loop {
            let until = due_at.into_iter().fold(self.lines.progress_at(), Instant::min);
            tokio::select! {
                biased;
                () = self.run.until_arrival() => return,
                () = self.stages.wait_for_news() => return,
                () = sleep_until(until) => if due_at == Some(until) {
                    return;
                }
            }
            // The cursor of a routed query follows the topic, although the records of others do not wake that query.
            if self.lines.progress.cursor.is_some() && !self.run.is_held() {
                self.stages.sources.follow_subscriptions();
                self.lines.set_progress(self.stages.progress());
            }
            self.lines.report_progress().await;
        }
    }

    /// Releases the permit after the stored records, if the run has no state. A selective run, of which each customer
    /// has several, releases it too, unless the memory is full: then only the limit of queries bounds the bytes that
    /// each run may always have.
    fn release_permit(&mut self) {
        let RunProperties { has_state, is_selective, .. } = self.run.facts.properties;
        if !has_state || (is_selective && !self.share.is_exceeded()) {
            self.permit = None;
            self.share.give_up_free_bytes();
        }
    }

    /// Current rows and idle runs only save work, so they go before the run fails.
    async fn count_memory(&mut self) -> Result<(), QueryCause> {
        // Otherwise the subject of the first viewer could end the run for all others.
        if self.run.has_had_several_subjects() {
            self.share.leave_subject();
        }
        let mut needed = self.needed_bytes();
        while needed > self.share.bytes_max() && self.stages.close_oldest_windows() {
            needed = self.needed_bytes();
        }
        if !self.may_keep_rows(needed) {
            self.drop_rows().await;
        }
        let counted = self.set_share(needed);
        if !matches!(counted, Err(QueryCause::Busy(_))) || self.run.usage().viewers == 0 {
            return counted;
        }
        while self.share.is_exceeded() && self.service.runs.end_idle_state().await {}
        // Otherwise one large query would end the small ones of all customers.
        if self.share.is_exceeded() && self.permit.is_none() && self.run.facts.properties.has_state {
            self.permit = Some(self.service.take_permit(&self.permissions.who).await?);
            if self.share.regain_free_bytes() {
                return Ok(());
            }
        }
        if self.share.is_exceeded() {
            self.drop_rows().await;
            self.set_share(needed)?;
        }
        while self.share.is_exceeded() && self.stages.close_oldest_windows() {
            if self.set_share(self.needed_bytes()).is_ok() {
                return Ok(());
            }
        }
        if self.share.is_exceeded() { counted } else { Ok(()) }
    }

    fn needed_bytes(&self) -> usize {
        self.stages.memory_bytes() + self.results.memory_bytes() + self.fixed_bytes
    }

    /// A single viewer must not pay much for others that may never come.
    fn may_keep_rows(&self, needed: usize) -> bool {
        let (rows, backlog) = self.run.kept_bytes();
        let saves_scan = self.run.facts.properties.scans && rows <= SMALL_ROWS_BYTES_MAX;
        let is_cheap = saves_scan || (rows <= SQL_LONE_ROWS_BYTES_MAX && self.service.indexes.memory.is_half_free());
        let fits = rows + backlog <= self.share.bytes_max().saturating_sub(needed) / 2;
        rows == 0 || (fits && (is_cheap || self.run.usage().viewers > 1))
    }

    async fn drop_rows(&mut self) {
        let (bytes, _) = self.run.kept_bytes();
        let rows = self.run.close();
        run_for(&self.permissions.who, CpuWork::Parse, bytes, move || drop(rows)).await;
    }

    fn set_share(&mut self, needed: usize) -> Result<(), QueryCause> {
        let (rows, backlog) = self.run.kept_bytes();
        // A backlog has a limit of its own, and must not end the run for the other viewers.
        let bytes = (needed + rows + backlog).min(self.share.bytes_max().max(needed));
        self.run.note_usage(bytes, self.stages.sources.read);
        self.share.set(bytes, ("the query", self.stages.memory_remedy()), &|| self.service.indexes.drop_oldest())
    }

    /// Adds one warning for each new cause.
    fn warn(&mut self) {
        for warning in self.stages.warnings() {
            let key = warning.key();
            if self.warned.contains(&key) {
                continue;
            }
            if warning.code == WarningCode::WriterBehind {
                self.stages.source_warnings.note_writer_warning(Some(warning));
                self.warn_of_writer();
            } else {
                self.lines.warn(&warning, true);
            }
            self.warned.push(key);
        }
        self.warn_of_writer();
    }

    /// A later viewer does not get these warnings, because it waits for the writers and the mirrors by itself.
    fn warn_of_writer(&mut self) {
        for warning in self.stages.source_warnings.take_writer_warnings() {
            self.lines.warn(&warning, false);
        }
    }
}

impl PlannedNames {
    fn new(PreparedQuery { image, used_names, topics, plan, .. }: &PreparedQuery) -> Self {
        Self {
            used: if plan.is_push { used_names.iter().cloned().collect() } else { BTreeSet::new() },
            declarations: image.declarations.clone(),
            functions: image.functions.clone(),
            topics: topics.iter().map(|topic| (topic.clone(), image.rebuilds_of(topic))).collect(),
        }
    }

    /// Whether one of them was declared, replaced, dropped or rebuilt.
    fn have_changed(&self, now: &Image) -> bool {
        let sources = now.declarations.changes(&self.declarations).map(|(name, old, new)| (name.as_str(), old, new));
        let functions = now.functions.changes(&self.functions).map(|(name, old, new)| (name.as_str(), old, new));
        let mut changes = sources.chain(functions).filter(|(name, ..)| self.used.contains(&name.to_ascii_lowercase()));
        changes.any(|(_, old, new)| old.zip(new).is_none_or(|(old, new)| !is_same_definition(old, new)))
            || self
                .topics
                .iter()
                .any(|(topic, rebuilds)| now.rebuilds_of(topic) > *rebuilds || now.is_publishing(topic))
    }
}

/// Returns when the run has no viewer, and takes none. A run with current rows first waits for one, so that a reload
/// costs nothing.
async fn until_unwanted(service: &QueryService, run: &Arc<Run>) {
    loop {
        if run.until_idle().await {
            let _listed = service.runs.note_idle(run);
            let _ = Box::pin(timeout(Duration::from_millis(SQL_IDLE_RUN_MS), run.while_idle())).await;
        }
        if run.close_if_idle() {
            return;
        }
    }
}
