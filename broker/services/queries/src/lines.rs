//! The lines of a response, on their way from a query's task to the client. A client that takes none holds the query back.

use std::future::pending;
use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use levada_api::{SqlChunk, SqlLine};
use levada_engine::EngineHandle;
use levada_model::{Denied, ModuleName, Operation, Principal, Resource, TopicName};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use crate::error::{QueryCause, QueryError};

/// A chunk is sent when it has so many lines, or so many bytes.
const CHUNK_LINES: usize = 999;
const CHUNK_BYTES: usize = 256 << 10;
/// So a client gets a `progress` line at least every 10 s.
const SILENCE_MAX: Duration = Duration::from_secs(9);
/// The shortest time between two of them that come without other lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The lines of a response to SQL. Dropping it ends the query.
pub struct SqlLines {
    first: Option<SqlChunk>,
    query: Option<RunningQuery>,
}

struct RunningQuery {
    is_push: bool,
    permissions: Arc<Permissions>,
    chunks: mpsc::Receiver<SqlChunk>,
    /// None after the task has ended.
    failure: Option<oneshot::Receiver<QueryError>>,
}

/// What a query needs for as long as it runs.
pub(crate) struct Permissions {
    pub(crate) engine: EngineHandle,
    pub(crate) who: Principal,
    pub(crate) topics: Arc<[TopicName]>,
    pub(crate) modules: Vec<ModuleName>,
    /// For [`QueryError::is_partial`].
    pub(crate) is_partial: bool,
}

/// The end of the lines that a query's task has.
pub(crate) struct LineSender {
    pub(crate) chunks: mpsc::Sender<SqlChunk>,
    pub(crate) chunk: SqlChunk,
    /// It is true of the lines up to now.
    pub(crate) progress: Progress,
    sent: (Instant, Progress),
    permissions: Arc<Permissions>,
    /// The size at which the next chunk is sent. It follows the quota of the client.
    chunk_bytes: usize,
}

/// The members of a `progress` line.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) read: u64,
    pub(crate) lag: u64,
    pub(crate) cursor: Option<String>,
}

impl SqlLines {
    /// A response that is complete.
    pub(crate) fn complete(chunk: SqlChunk) -> Self {
        Self { first: Some(chunk), query: None }
    }

    /// A response that a task continues. The task sends its error before it drops its lines.
    pub(crate) fn of_query(
        mut first: SqlChunk,
        is_push: bool,
        progress: Progress,
        permissions: Arc<Permissions>,
    ) -> (Self, LineSender, oneshot::Sender<QueryError>) {
        if progress.cursor.is_some() {
            first.push(&progress.line());
        }
        let (sender, chunks) = mpsc::channel(1);
        let (fail, failure) = oneshot::channel();
        let sent = (Instant::now(), progress.clone());
        let lines = Self {
            first: Some(first),
            query: Some(RunningQuery { is_push, permissions: permissions.clone(), chunks, failure: Some(failure) }),
        };
        let chunk_bytes = permissions.chunk_bytes();
        (
            lines,
            LineSender { chunks: sender, chunk: SqlChunk::default(), progress, sent, permissions, chunk_bytes },
            fail,
        )
    }

    /// The next lines, at least one. None after the last ones, and after an error. If the future is dropped, no line is lost.
    pub async fn next(&mut self) -> Option<Result<SqlChunk, QueryError>> {
        if let Some(first) = self.first.take() {
            return Some(Ok(first));
        }
        let query = self.query.as_mut()?;
        let error = match query.chunks.recv().await {
            // No line outlives the permission, however long it has waited.
            Some(chunk) => match query.permissions.check() {
                Ok(()) => return Some(Ok(chunk)),
                Err(denied) => query.permissions.error(denied.into()),
            },
            None => query.failure.take()?.try_recv().ok()?,
        };
        self.query = None;
        Some(Err(error))
    }

    /// Returns when the query has failed, for a client that cannot take lines now. The lines that wait are dropped.
    pub async fn failure(&mut self) -> QueryError {
        let Some(query) = &mut self.query else { return pending().await };
        let RunningQuery { permissions, failure, .. } = query;
        let failed = match failure {
            Some(failure) => failure.await.ok(),
            None => None,
        };
        *failure = None;
        let error = match failed {
            Some(error) => error,
            // The task has ended, but the client does not have all its lines yet.
            None => permissions.error(permissions.until_denied().await),
        };
        (self.first, self.query) = (None, None);
        error
    }

    /// Whether they are those of a push query, which continue until the client leaves.
    #[must_use]
    pub fn is_push(&self) -> bool {
        self.query.as_ref().is_some_and(|query| query.is_push)
    }

    /// The topics that the query reads; none without a query.
    #[must_use]
    pub fn topics(&self) -> &[TopicName] {
        self.query.as_ref().map_or(&[], |query| &query.permissions.topics)
    }
}

impl Permissions {
    pub(crate) fn check(&self) -> Result<(), Denied> {
        let mut all = self.topics.iter().map(Resource::Topic).chain(self.modules.iter().map(Resource::Module));
        all.try_for_each(|resource| self.engine.check_access(&self.who, Operation::Read, resource))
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

    fn chunk_bytes(&self) -> usize {
        self.engine.access().meter(&self.who).limit_read(CHUNK_BYTES)
    }
}

impl LineSender {
    pub(crate) fn is_full(&self) -> bool {
        self.chunk.len() >= CHUNK_LINES || self.chunk.as_bytes().len() >= self.chunk_bytes
    }

    /// Sends the lines, if there are any, with the progress after them.
    pub(crate) async fn flush(&mut self) {
        if !self.chunk.is_empty() || self.progress_at() <= Instant::now() {
            self.chunk.push(&self.progress.line());
            self.send().await;
        }
    }

    /// Sends the lines as they are. Waits while the client has not taken the last ones.
    pub(crate) async fn send(&mut self) {
        // Without a client, the task is about to end.
        let _ = self.chunks.send(mem::take(&mut self.chunk)).await;
        self.sent = (Instant::now(), self.progress.clone());
        self.chunk_bytes = self.permissions.chunk_bytes();
    }

    /// Sends `progress` lines until the work is done.
    pub(crate) async fn during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        loop {
            match timeout_at(self.progress_at(), &mut work).await {
                Ok(done) => return done,
                // The work may have a turn for a slice, so it must not wait for the client.
                Err(_) if self.chunks.capacity() == 0 => self.sent.0 = Instant::now(),
                Err(_) => self.flush().await,
            }
        }
    }

    fn progress_at(&self) -> Instant {
        self.sent.0 + if self.sent.1 == self.progress { SILENCE_MAX } else { PROGRESS_INTERVAL }
    }
}

impl Progress {
    fn line(&self) -> SqlLine {
        SqlLine::Progress { read: self.read, lag: self.lag, cursor: self.cursor.clone() }
    }
}
