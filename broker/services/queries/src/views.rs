//! The query of a materialized view: a live run, whose versions become keys and values. Not here: the task that paces
//! and commits them (`levada_processors`), and the statements (`statements`).

mod keyed_rows;

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hashbrown::HashSet;
use levada_api::{SinkRow, SqlRequest};
use levada_engine::FetchError;
use levada_metadata::ProcessorSpec;
use levada_model::{MirrorName, Principal, TopicName};
use levada_processors::{FlawedValues, NodeQueries, RowHasher, ViewError, ViewFuture, ViewVersion, ViewVersions};
use levada_sql::ViewLayout;
use levada_sql::syntax::parse_statements;
use levada_threads::{CpuWork, boxed, run_for};

use self::keyed_rows::KeyedRows;
use crate::error::QueryCause;
use crate::live::OwnedRun;
use crate::live_run::{Change, Present, Rows, Version};
use crate::memory::Share;
use crate::prepared::PreparedQuery;
use crate::query::Extent;
use crate::request_context::RequestContext;
use crate::service::QueryService;

/// The query of one view.
struct ViewQuery {
    service: Arc<QueryService>,
    owner: Principal,
    spec: Arc<ProcessorSpec>,
    hasher: RowHasher,
    /// The open query, or `None` after an error that a change of the sources may not end.
    open: Option<OpenQuery>,
}

struct OpenQuery {
    run: OwnedRun,
    layout: Arc<ViewLayout>,
    /// What the task has got of the last computation, or why its rows cannot be stored. None before the first one.
    last: Option<Result<StoredRows, String>>,
    /// The memory of the keys.
    share: Share,
}

struct StoredRows {
    keys: KeyedRows,
    /// The rows, or `None` after a computation that has produced only the changed groups.
    rows: Option<Arc<Rows>>,
}

/// What the rows of a computation replace.
enum Replaced {
    /// All rows of the earlier one.
    Version(Arc<Rows>),
    Rows(Vec<Bytes>),
}

impl NodeQueries for QueryService {
    fn wait_for_mirrors<'a>(&'a self, tables: &'a [TopicName], wait: Duration) -> ViewFuture<'a, Option<MirrorName>> {
        Box::pin(async move {
            let image = self.engine.image();
            let paused = tables.iter().filter_map(|table| image.mirror_of(table)).find(|(_, mirror)| mirror.paused);
            match paused {
                Some((name, _)) => Some(name.clone()),
                None => self.mirrors.wait(tables, wait).await.map(|lag| lag.mirror),
            }
        })
    }

    fn open(self: Arc<Self>, owner: Principal, spec: Arc<ProcessorSpec>, hasher: RowHasher) -> Box<dyn ViewVersions> {
        Box::new(ViewQuery { service: self, owner, spec, hasher, open: None })
    }
}

impl ViewVersions for ViewQuery {
    #[boxed]
    async fn next(&mut self) -> Result<ViewVersion, ViewError> {
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.open_run().await.map_err(view_error)?,
        };
        let read_before = open.run.read();
        let Present { version, as_of, .. } = open.run.present().await.map_err(view_error)?;
        let mut next = ViewVersion {
            as_of,
            changes: Vec::new(),
            is_whole: false,
            warnings: version.warnings.iter().filter(|warning| warning.code.affects_rows()).cloned().collect(),
            flawed_values: open.run.flawed_values().clone(),
            reads_clock: !open.run.prepared().plan.live.clock_uses.is_empty(),
            read: open.run.read() - read_before,
        };
        if let Some(extent) = open.run.take_extent() {
            let stored = self.find_changes(&mut open, &version, extent, &mut next).await;
            let bytes = stored.as_ref().map_or(0, |stored| stored.keys.memory_bytes());
            let owner = ("the view", "let fewer rows pass WHERE, write CREATE TABLE … AS");
            open.share.set(bytes, owner, &|| self.service.indexes.drop_oldest()).map_err(view_error)?;
            if stored.is_err() {
                open.run.forget_groups();
            }
            open.last = Some(stored);
        }
        match &self.open.insert(open).last {
            Some(Err(reason)) => Err(ViewError::Failed(reason.clone())),
            Some(Ok(stored)) if let Some(warning) = stored.keys.duplicate_warning() => {
                next.warnings.push(warning);
                Ok(ViewVersion { flawed_values: FlawedValues::default(), ..next })
            }
            Some(Ok(_)) | None => Ok(next),
        }
    }

    #[boxed]
    async fn until_due(&mut self) {
        match &mut self.open {
            Some(open) => open.run.until_due().await,
            None => pending().await,
        }
    }
}

impl ViewQuery {
    /// Gives `next` the changes of a new computation.
    async fn find_changes(
        &self,
        open: &mut OpenQuery,
        version: &Arc<Version>,
        extent: Extent,
        next: &mut ViewVersion,
    ) -> Result<StoredRows, String> {
        self.check_plan(open.run.prepared(), &open.layout)?;
        let rows = matches!(extent, Extent::All).then(|| version.rows.clone());
        let (mut keys, replaced) = match (open.last.take().and_then(Result::ok), extent) {
            (Some(StoredRows { keys, .. }), Extent::ChangedGroups(old)) => (keys, Replaced::Rows(old)),
            (Some(StoredRows { keys, rows: Some(old) }), Extent::All) => (keys, Replaced::Version(old)),
            (_, Extent::All) => {
                next.is_whole = true;
                let has_key = self.spec.view().is_some_and(|view| view.key.is_some());
                (KeyedRows::new(open.layout.clone(), (!has_key).then_some(self.hasher)), Replaced::Rows(Vec::new()))
            }
            (None, Extent::ChangedGroups(_)) => unreachable!("the run forgets its groups after a failure"),
        };
        let version = version.clone();
        let bytes = version.rows.memory_bytes().saturating_add(replaced.memory_bytes());
        let followed = run_for(&self.owner, CpuWork::Parse, bytes, move || {
            let [removed, added] = replaced.differences(&version);
            let changes = keys.follow(&removed, &added)?;
            Ok::<_, String>((keys, changes))
        });
        let (keys, changes) = followed.await?;
        next.changes = changes;
        Ok(StoredRows { keys, rows })
    }

    async fn open_run(&self) -> Result<OpenQuery, QueryCause> {
        let spec = self.spec.clone();
        let (text, statement, layout) = run_for(&self.owner, CpuWork::Unpack, usize::MAX, move || {
            let (query, view) = spec.sql.query.as_ref().zip(spec.view()).expect("the task is that of a view");
            let statement = parse_statements(&query.statement)?.pop().and_then(|statement| statement.view_query());
            let sink = spec.sql.sink_row.as_deref().and_then(|text| text.parse::<SinkRow>().ok());
            let schema = sink.and_then(|sink| sink.value_schema);
            let layout = ViewLayout::new(view.columns.as_deref(), view.key.as_deref().unwrap_or_default(), schema)?;
            Ok::<_, QueryCause>((query.statement.clone(), statement.expect("it has created the view"), layout))
        })
        .await?;
        // A reader of the view waits for the writers of its sources itself.
        let context = RequestContext::new(&self.owner, SqlRequest { wait_ms: Some(0), ..SqlRequest::new(text) });
        let run = OwnedRun::open(&self.service, &context, &Arc::new(statement)).await?;
        let share = self.service.indexes.memory.for_query(&self.owner);
        Ok(OpenQuery { run, layout: Arc::new(layout), last: None, share })
    }

    /// The query follows the views and declarations that it reads, but its columns and its topics are stored.
    fn check_plan(&self, prepared: &PreparedQuery, layout: &ViewLayout) -> Result<(), String> {
        let columns: Vec<_> = prepared.plan.columns.iter().map(|column| (&*column.name, &column.sql_type)).collect();
        let difference = if let Some(column) = layout.column_missing_in(&columns) {
            format!("no longer has the column {column} with its type")
        } else if let Some(topic) = prepared.topics.iter().find(|topic| self.spec.source(topic).is_none()) {
            format!("reads the further topic {topic}")
        } else {
            return Ok(());
        };
        let name = self.spec.sql.query.as_ref().map_or(&self.spec.sink, |query| &query.writes);
        Err(format!("since a source was replaced, its query {difference}: REBUILD {name} accepts that"))
    }
}

impl Replaced {
    /// The rows that leave with a version, and those that come.
    fn differences<'a>(&'a self, version: &'a Version) -> [Vec<&'a [u8]>; 2] {
        match self {
            Self::Rows(old) => {
                [old.iter().map(|row| &row[..]).collect(), version.rows.iter().map(|(_, row)| row).collect()]
            }
            // The run keeps its version if a computation gives the same.
            Self::Version(old) if Arc::ptr_eq(old, &version.rows) => Default::default(),
            Self::Version(old) => {
                let mut touched = HashSet::new();
                let mut added = Vec::new();
                for change in &version.changes.list {
                    touched.insert(match *change {
                        Change::Delete(key) => key,
                        Change::Row(index) => {
                            let (key, row) = version.rows.get(index);
                            added.push(row);
                            key
                        }
                    });
                }
                [old.iter().filter(|(key, _)| touched.contains(key)).map(|(_, row)| row).collect(), added]
            }
        }
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Version(old) => old.memory_bytes(),
            Self::Rows(old) => old.iter().map(Bytes::len).sum(),
        }
    }
}

fn view_error(cause: QueryCause) -> ViewError {
    if cause.is_temporary() || cause.awaits_commit() || matches!(cause, QueryCause::Fetch(FetchError::Closing)) {
        ViewError::Unavailable(cause.to_string())
    } else {
        ViewError::Failed(cause.to_string())
    }
}
