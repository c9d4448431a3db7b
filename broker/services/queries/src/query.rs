//! Bounded and push queries. Each one is a task that runs the documents of its plan in memory, in *rounds*: a round notes the ends
//! of the sources, and reads up to them. A bounded query has one round.
//!
//! Not here: what a document does with records (`levada_processors::MemoryRun`).

mod columns;
mod cursor;
mod omissions;
mod once;
mod partition_feed;
mod results;
mod sources;
mod stages;
mod table_scan;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use levada_api::{SqlColumns, SqlKind, SqlLine};
use levada_engine::{FetchError, Place};
use levada_model::TopicName;
use levada_processors::{ProcessorError, ProcessorSpec, to_spec};
use levada_sql::limits::{SQL_WAIT_MS, SQL_WAIT_MS_MAX};
use levada_sql::plan::QueryPlan;
use levada_threads::{CpuWork, boxed, run_for, spawn_task};
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::error::{QueryCause, QueryError};
use crate::lines::{LineSender, Permissions, SqlLines};
use crate::memory::Share;
use crate::script::Script;
use crate::service::QueryService;
use results::Results;
use stages::Stages;

/// A query that runs.
struct Query {
    service: Arc<QueryService>,
    stages: Stages,
    results: Results,
    lines: LineSender,
    is_push: bool,
    /// The causes for which it has sent a warning.
    warned: Vec<String>,
    share: Share,
    _place: Place,
}

/// Checks the permissions, and starts the task. A stream that begins at its end has all records that are stored after this returns.
#[boxed]
pub(crate) async fn start(
    service: &Arc<QueryService>,
    script: &mut Script,
    plan: QueryPlan,
    slips: Vec<String>,
) -> Result<SqlLines, QueryCause> {
    let specs = plan.stages.iter().map(|stage| to_spec(&stage.document, String::new()));
    let specs = specs.collect::<Result<Vec<_>, _>>().map_err(ProcessorError::Document)?;
    let permissions = Arc::new(permissions(service, script, &plan, &specs));
    permissions.check().map_err(|denied| service.engine.access().reject(denied))?;
    tokio::select! {
        biased;
        lines = start_task(service, script, (plan, specs), slips, permissions.clone()) => lines,
        denied = permissions.until_denied() => Err(permissions.error(denied).cause),
    }
}

/// It may wait for the writers of the sources.
async fn start_task(
    service: &Arc<QueryService>,
    script: &mut Script,
    (plan, specs): (QueryPlan, Vec<ProcessorSpec>),
    slips: Vec<String>,
    permissions: Arc<Permissions>,
) -> Result<SqlLines, QueryCause> {
    let place = service.take_place(&script.who)?;
    let request = &script.request;
    let share = service.indexes.memory.for_query(&script.who);
    let wait = Duration::from_millis(request.wait_ms.unwrap_or(SQL_WAIT_MS).min(SQL_WAIT_MS_MAX));
    let mut stages = Stages::new(service, &permissions, (&plan, specs), wait, share.bytes_max()).await?;
    stages.sources.open(request.cursor.as_deref()).await?;

    let (columns, warnings) = columns::describe(service, &script.who, &plan).await?;
    let kind = if plan.is_table { SqlKind::Table } else { SqlKind::Stream };
    let mut first = std::mem::take(&mut script.lines);
    first.push(&SqlLine::Columns(SqlColumns { kind, columns, push: plan.is_push, resumed: request.cursor.is_some() }));
    // A query can read one source in several places.
    let mut seen = HashSet::new();
    for detail in slips.into_iter().chain(warnings).filter(|detail| seen.insert(detail.clone())) {
        first.push(&SqlLine::Warning { detail });
    }

    let (response, lines, fail) = SqlLines::of_query(first, plan.is_push, stages.progress(), permissions.clone());
    let service = service.clone();
    let results = Results::new(&plan, request.interval_ms);
    let query =
        Query { service, stages, results, lines, is_push: plan.is_push, warned: Vec::new(), share, _place: place };
    spawn_task(&Handle::current(), query.run_while_wanted(permissions, fail));
    Ok(response)
}

fn permissions(service: &QueryService, script: &Script, plan: &QueryPlan, specs: &[ProcessorSpec]) -> Permissions {
    let mut topics: Vec<TopicName> = Vec::new();
    for source in specs.iter().flat_map(|spec| &spec.sources) {
        if plan.sources.iter().any(|named| named.topic == source.topic.as_str()) && !topics.contains(&source.topic) {
            topics.push(source.topic.clone());
        }
    }
    Permissions {
        engine: service.engine.clone(),
        who: script.who.clone(),
        topics: topics.into(),
        modules: specs.iter().flat_map(ProcessorSpec::modules).map(|module| module.name.clone()).collect(),
        is_partial: script.is_partial,
    }
}

impl Query {
    /// Runs until the query ends, the client is gone, a permission is lost, or the engine closes.
    async fn run_while_wanted(mut self, permissions: Arc<Permissions>, fail: oneshot::Sender<QueryError>) {
        let client = self.lines.chunks.clone();
        let result = tokio::select! {
            biased;
            () = client.closed() => Ok(()),
            denied = permissions.until_denied() => Err(denied),
            () = permissions.engine.wait_for_image(|_| false) => Err(FetchError::Closing.into()),
            result = self.run() => result,
        };
        // Its memory and its place are free before the client sees the end. A large state takes long to free.
        run_for(&permissions.who, CpuWork::Parse, self.share.bytes(), move || drop(self)).await;
        if let Err(cause) = result {
            // Without a client, no error is needed.
            let _ = fail.send(permissions.error(cause));
        }
    }

    async fn run(&mut self) -> Result<(), QueryCause> {
        while !self.results.is_complete() {
            self.run_round().await?;
            if !self.is_push {
                break;
            }
            // A row that compaction has replaced during the scan is in the next round.
            if self.stages.sources.take_missed_rows() {
                continue;
            }
            self.results.catch_up(&mut self.lines).await;
            self.results.write(&mut self.lines).await;
            self.warn();
            self.lines.progress = self.stages.progress();
            if !self.results.is_complete() {
                self.lines.flush().await;
                self.lines.during(self.stages.wait_for_news(self.results.due_at())).await;
            }
        }
        self.warn();
        let read = self.stages.progress().read;
        let skipped = self.stages.skipped();
        self.lines.chunk.push(&SqlLine::End { rows: self.results.row_count(), read, skipped });
        self.lines.send().await;
        Ok(())
    }

    async fn run_round(&mut self) -> Result<(), QueryCause> {
        self.lines.during(self.stages.begin_round()).await?;
        while let Some(rows) = self.lines.during(self.stages.next_rows()).await? {
            self.results.add(rows);
            let bytes = self.stages.memory_bytes() + self.results.memory_bytes();
            let owner = ("the query", self.stages.memory_remedy());
            self.share.set(bytes, owner, &|| self.service.indexes.drop_oldest())?;
            self.results.write(&mut self.lines).await;
            if self.results.is_complete() {
                break;
            }
            self.lines.progress = self.stages.progress();
            self.lines.flush().await;
        }
        Ok(())
    }

    /// Adds one warning for each new cause.
    fn warn(&mut self) {
        for (cause, detail) in self.stages.warnings() {
            if !self.warned.contains(&cause) {
                self.warned.push(cause);
                self.lines.chunk.push(&SqlLine::Warning { detail });
            }
        }
    }
}
