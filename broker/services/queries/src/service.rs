//! The parts of this crate as a whole. Not here: the calls of clients (`calls`).

use std::fmt::Display;
use std::hash::RandomState;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine::{EngineHandle, Permit, PermitPool};
use levada_model::{Principal, TopicName};
use levada_processors::{CompiledDocument, ProcessorService};
use levada_sql::limits::{SQL_LIVE_COMPUTATIONS_MAX, SQL_QUERIES_MAX, SQL_VIEWERS_MAX, SQL_WAIT_MS};
use levada_sql::syntax::Statement;
use levada_threads::WeakMap;
use tokio::sync::{OnceCell, Semaphore};
use tokio::time::timeout;

use crate::error::QueryCause;
use crate::feed::Feeds;
use crate::key_index::{KeyHash, KeyIndexes};
use crate::live_run::LiveRuns;
use crate::mirrors::{MirrorProgress, Mirrors};
use crate::runs::Runs;
use crate::spelled_tables::SpelledTables;
use crate::warning_watches::WarningWatches;
use crate::watcher::Watchers;

/// The statements, queries and key indexes of a node. Its queries end when the engine closes.
pub struct QueryService {
    pub(crate) engine: EngineHandle,
    pub(crate) processors: Arc<ProcessorService>,
    pub(crate) indexes: Arc<KeyIndexes>,
    pub(crate) spelled_tables: SpelledTables,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) feeds: Feeds,
    pub(crate) warning_watches: Arc<WarningWatches>,
    pub(crate) runs: Runs,
    pub(crate) watchers: Watchers,
    pub(crate) live_runs: LiveRuns,
    /// The runs whose viewers are the live runs of tickets with memberships.
    pub(crate) outer_runs: LiveRuns,
    /// The statements that live runs keep, by the hash of the request's text. They have `?` in place of the values.
    pub(crate) live_statements: WeakMap<KeyHash, Statement>,
    /// The compiled definitions that live runs keep, by the hash of a principal's name and the definition.
    pub(crate) compiled: WeakMap<KeyHash, OnceCell<CompiledDocument>>,
    /// The permits for the live runs that only the clock has woken, by the name of their principal.
    pub(crate) clock_permits: WeakMap<String, Semaphore>,
    /// The secret for the row keys of all live runs, so that a row keeps its key when a member moves to another run.
    pub(crate) row_secret: RandomState,
    /// One permit for each live run while it computes. They are apart from `permits`, so that a wave of versions
    /// rejects no other query.
    pub(crate) live_permits: PermitPool,
    /// One permit for each run that scans, or keeps a state over all rows.
    permits: PermitPool,
    /// One permit for each viewer. Most viewers need none of `permits`.
    viewer_permits: PermitPool,
}

/// Numbers for the metrics page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueryStats {
    /// The runs of bounded, push and live queries that have a viewer.
    pub running: u64,
    pub viewers: u64,
    /// The shared runs that wait for a viewer.
    pub idle: u64,
    /// The runs that count for the limit of queries.
    pub limited: u64,
    /// The memory of queries and key indexes.
    pub memory_bytes: u64,
    pub memory_bytes_max: u64,
    /// The indexes of keys and of columns.
    pub key_indexes: u64,
}

impl QueryService {
    /// `memory_bytes` is the most memory for all queries and key indexes.
    pub fn new(processors: Arc<ProcessorService>, memory_bytes: u64) -> Arc<Self> {
        Self::with_queries_max(processors, memory_bytes, SQL_QUERIES_MAX)
    }

    /// Creates the service with another limit than [`SQL_QUERIES_MAX`], so that a test needs few queries to reach it.
    pub fn with_queries_max(processors: Arc<ProcessorService>, memory_bytes: u64, queries_max: usize) -> Arc<Self> {
        let indexes = Arc::new(KeyIndexes::new(processors.clone(), memory_bytes));
        let mirrors = Arc::new(Mirrors::new(processors.clone()));
        let service = Arc::new(Self {
            engine: processors.engine().clone(),
            watchers: Watchers::new(processors.clone(), indexes.clone()),
            indexes,
            spelled_tables: SpelledTables::default(),
            feeds: Feeds::new(processors.engine().clone()),
            warning_watches: WarningWatches::new(processors.clone(), mirrors.clone()),
            mirrors,
            runs: Runs::default(),
            live_runs: LiveRuns::default(),
            outer_runs: LiveRuns::default(),
            live_statements: WeakMap::default(),
            compiled: WeakMap::default(),
            clock_permits: WeakMap::default(),
            row_secret: RandomState::new(),
            live_permits: PermitPool::new(SQL_LIVE_COMPUTATIONS_MAX, "computations of live queries of this node"),
            processors,
            permits: PermitPool::new(queries_max, "queries of this node"),
            viewer_permits: PermitPool::new(SQL_VIEWERS_MAX, "subscribers of queries of this node"),
        });
        service.processors.set_queries(Arc::<Self>::downgrade(&service));
        service.engine.set_table_keys(Arc::<Self>::downgrade(&service));
        service
    }

    /// Lets queries wait for the mirrors.
    pub fn set_mirror_progress(&self, progress: Weak<dyn MirrorProgress>) {
        *self.mirrors.progress.lock() = Some(progress);
    }

    /// The feeds of this node's topics, which event streams and subscriptions share with push queries.
    pub fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// Takes the permit for a run or for the dry run of a schema. Runs without a viewer give up their permits.
    pub(crate) async fn take_permit(&self, who: &Principal) -> Result<Permit, QueryCause> {
        loop {
            match self.permits.try_take(who) {
                Ok(permit) => return Ok(permit),
                Err(_) if self.runs.end_idle_state().await => (),
                Err(error) => return Err(refusal(&error)),
            }
        }
    }

    /// Waits a moment while a rebuild gives one of these topics its new rows.
    pub(crate) async fn wait_for_publishing(&self, topics: &[TopicName]) -> Result<(), QueryCause> {
        let image = self.engine.image();
        let Some(topic) = topics.iter().find(|topic| image.is_publishing(topic)) else { return Ok(()) };
        let published = self.engine.wait_for_image(|image| !image.is_publishing(topic));
        if timeout(Duration::from_millis(SQL_WAIT_MS), published).await.is_ok() && !self.engine.is_closing() {
            return Ok(());
        }
        Err(QueryCause::Busy(format!("a rebuild is giving {topic} its new rows: try again")))
    }

    pub(crate) fn take_viewer_permit(&self, who: &Principal) -> Result<Permit, QueryCause> {
        self.viewer_permits.try_take(who).map_err(|error| refusal(&error))
    }

    /// Numbers for the metrics page.
    pub fn stats(&self) -> QueryStats {
        let (memory_bytes, memory_bytes_max) = self.indexes.memory.usage();
        let mut viewers: Vec<_> = self.runs.all.to_vec().iter().map(|run| run.usage().viewers as u64).collect();
        viewers.extend(self.live_runs.to_vec().iter().map(|run| run.viewer_count() as u64));
        let idle = viewers.iter().filter(|count| **count == 0).count() as u64;
        QueryStats {
            running: viewers.len() as u64 - idle,
            viewers: viewers.iter().sum(),
            idle,
            limited: self.permits.taken() as u64,
            memory_bytes,
            memory_bytes_max,
            key_indexes: self.indexes.count() as u64,
        }
    }
}

fn refusal(error: &impl Display) -> QueryCause {
    QueryCause::Busy(format!("{error}: end one, or try again"))
}
