//! The lines of a response, on their way from a query's task to the client. Each client is checked by itself, also in a
//! shared run.

mod live_viewer;
mod sender;
mod viewer;

use std::future::pending;
use std::sync::Arc;

use levada_api::{SqlChunk, WarningDetail};
use levada_engine::EngineHandle;
use levada_model::{
    Denied, ModuleName, Operation, Principal, Resource, Timestamp, TopicName, Warning, WarningCode, json,
};
use levada_processors::WriterLag;

use crate::error::{QueryCause, QueryError};
use crate::run::ChunkSize;
pub(crate) use live_viewer::LiveViewer;
pub(crate) use sender::{LineSender, SILENCE_MAX};
pub(crate) use viewer::Viewer;

/// The number of lines, and of bytes, at which a chunk is full.
const CHUNK_LINES: usize = 999;
const CHUNK_BYTES: usize = 256 << 10;

/// The lines of a response to SQL. Dropping it leaves the query, which ends unless it is shared.
pub struct SqlLines {
    first: Option<SqlChunk>,
    is_push: bool,
    /// The viewer, or `None` without a query and after the query's end.
    viewer: Option<AnyViewer>,
}

enum AnyViewer {
    /// The viewer of a bounded query or a push query.
    Plain(Box<Viewer>),
    Live(Box<LiveViewer>),
}

/// What a query needs for as long as it runs.
pub(crate) struct Permissions {
    pub(crate) engine: EngineHandle,
    pub(crate) who: Principal,
    pub(crate) topics: Arc<[TopicName]>,
    pub(crate) modules: Vec<ModuleName>,
    /// The value for [`QueryError::is_partial`].
    pub(crate) is_partial: bool,
}

impl SqlLines {
    /// A response that is complete.
    pub(crate) fn complete(chunk: SqlChunk) -> Self {
        Self { first: Some(chunk), is_push: false, viewer: None }
    }

    /// A response that a run continues.
    pub(crate) fn of_query(first: SqlChunk, is_push: bool, viewer: Viewer) -> Self {
        Self { first: Some(first), is_push, viewer: Some(AnyViewer::Plain(Box::new(viewer))) }
    }

    /// Creates the lines of a live query. `first` has the lines of the request's other statements.
    pub(crate) fn of_live_query(mut first: SqlChunk, viewer: LiveViewer) -> Self {
        first.push(&viewer.columns_line());
        Self { first: Some(first), is_push: true, viewer: Some(AnyViewer::Live(Box::new(viewer))) }
    }

    /// The next lines, at least one. None after the last ones, and after an error. If the future is dropped, no line is
    /// lost.
    pub async fn next(&mut self) -> Option<Result<SqlChunk, QueryError>> {
        if let Some(first) = self.first.take() {
            return Some(Ok(first));
        }
        let viewer = self.viewer.as_mut()?;
        let permissions = viewer.permissions().clone();
        let next = tokio::select! {
            biased;
            next = viewer.next() => next,
            denied = permissions.until_denied() => Err(denied),
        };
        // A new version of a live query can need other ones.
        let permissions = viewer.permissions().clone();
        // No line outlives the permission, however long it has waited.
        let cause = match next.transpose()?.and_then(|chunk| permissions.check().map(|()| chunk).map_err(Into::into)) {
            Ok(chunk) => return Some(Ok(chunk)),
            Err(cause) => cause,
        };
        self.viewer = None;
        Some(Err(permissions.error(cause)))
    }

    /// Returns when the query has failed, for a client that cannot take lines now. The lines that wait are dropped.
    pub async fn failure(&mut self) -> QueryError {
        let Some(viewer) = &self.viewer else { return pending().await };
        let cause = tokio::select! {
            biased;
            // A run that has ended well may have lines that the client has not taken.
            Some(cause) = viewer.failure() => cause,
            denied = viewer.permissions().until_denied() => denied,
        };
        let error = viewer.permissions().error(cause);
        self.first = None;
        self.viewer = None;
        error
    }

    /// Whether they are those of a push query or a live query, which continue until the client leaves.
    pub fn is_push(&self) -> bool {
        self.is_push && self.viewer.is_some()
    }

    /// Whether the rows come in versions.
    pub fn is_live(&self) -> bool {
        matches!(self.viewer, Some(AnyViewer::Live(_)))
    }

    /// Lets a live query give a further version, perhaps without changes, that has all writes before this call.
    pub fn sync(&mut self) {
        if let Some(AnyViewer::Live(viewer)) = &mut self.viewer {
            viewer.member.sync();
        }
    }

    /// Whether the lines so far have the whole version of the last [`sync`](Self::sync).
    pub fn is_synced(&self) -> bool {
        matches!(&self.viewer, Some(AnyViewer::Live(viewer)) if viewer.is_synced())
    }

    /// The topics that the query reads; none without a query.
    pub fn topics(&self) -> &[TopicName] {
        self.viewer.as_ref().map_or(&[], |viewer| &viewer.permissions().topics)
    }
}

impl AnyViewer {
    fn permissions(&self) -> &Arc<Permissions> {
        match self {
            Self::Plain(viewer) => &viewer.permissions,
            Self::Live(viewer) => &viewer.permissions,
        }
    }

    async fn next(&mut self) -> Result<Option<SqlChunk>, QueryCause> {
        match self {
            Self::Plain(viewer) => viewer.next().await,
            Self::Live(viewer) => viewer.next().await.map(Some),
        }
    }

    /// Returns when the run has ended, with its error.
    async fn failure(&self) -> Option<QueryCause> {
        match self {
            Self::Plain(viewer) => viewer.member.failure().await,
            Self::Live(viewer) => Some(viewer.member.run.failure().await),
        }
    }
}

impl Permissions {
    pub(crate) fn check(&self) -> Result<(), Denied> {
        let mut all = self.topics.iter().map(Resource::Topic).chain(self.modules.iter().map(Resource::Module));
        all.try_for_each(|resource| self.engine.check_access(&self.who, Operation::Read, resource))
    }

    /// Checks them before the query runs. A rejection goes to the audit topic.
    pub(crate) fn authorize(&self) -> Result<(), Denied> {
        self.check().map_err(|denied| self.engine.access().reject(denied))
    }

    /// Returns when a permission is lost.
    pub(crate) async fn until_denied(&self) -> QueryCause {
        self.engine.access().until_denied(&self.who, &|| self.check()).await.into()
    }

    /// The error that ends the query. A rejection goes to the audit topic.
    pub(crate) fn error(&self, cause: QueryCause) -> QueryError {
        let cause =
            if let QueryCause::Denied(denied) = cause { self.engine.access().reject(denied).into() } else { cause };
        QueryError { cause, position: None, is_partial: self.is_partial }
    }

    /// The warning after a wait for the writers that has timed out. It names only a processor that the principal may
    /// see.
    pub(crate) fn writer_warning(&self, lag: &WriterLag) -> Warning {
        let is_visible =
            self.engine.check_access(&self.who, Operation::Describe, Resource::Processor(&lag.processor)).is_ok();
        let writer = if is_visible { lag.to_string() } else { "a processor that writes a source is behind".to_owned() };
        Warning::new(WarningCode::WriterBehind, format!("the result may lack the effect of earlier writes: {writer}"))
    }

    pub(crate) fn chunk_size(&self) -> ChunkSize {
        ChunkSize { lines: CHUNK_LINES, bytes: self.engine.access().meter(&self.who).limit_read(CHUNK_BYTES) }
    }
}

/// The object in a `row` line of an inner query.
pub(crate) fn row_of(line: &[u8]) -> &str {
    let mut fields = json::members(str::from_utf8(line).expect("a line is JSON"));
    fields.find(|(name, _)| name == "row").expect("the line has a row").1
}

/// The warning in a `warning` line of an inner query. It has the same code, result and text as the original.
pub(crate) fn warning_of(line: &[u8]) -> Warning {
    let WarningDetail { detail, code, result, last_at, .. } =
        serde_json::from_slice(line).expect("the line has a warning");
    let warning = match result.and_then(|name| TopicName::new(&name).ok()) {
        Some(result) => Warning::new(code, "").about(&result, detail),
        None => Warning::new(code, detail),
    };
    Warning { last_at: last_at.map(Timestamp), ..warning }
}
