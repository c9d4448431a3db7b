//! The parts of this crate as a whole. Not here: the calls of clients (`calls`).

use std::sync::Arc;

use levada_engine::{EngineHandle, Place, Places};
use levada_model::Principal;
use levada_processors::ProcessorService;
use levada_sql::limits::SQL_QUERIES_MAX;

use crate::error::QueryCause;
use crate::feed::Feeds;
use crate::key_index::KeyIndexes;
use crate::omission_watches::OmissionWatches;

/// The statements, queries and key indexes of a node. Its queries end when the engine closes.
pub struct QueryService {
    pub(crate) engine: EngineHandle,
    pub(crate) processors: Arc<ProcessorService>,
    pub(crate) indexes: Arc<KeyIndexes>,
    pub(crate) feeds: Feeds,
    pub(crate) omission_watches: OmissionWatches,
    /// One for each running query.
    pub(crate) places: Places,
}

/// Numbers for the metrics page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueryStats {
    /// Bounded and push queries that run.
    pub running: u64,
    /// The memory of queries and key indexes.
    pub memory_bytes: u64,
    /// Its limit.
    pub memory_bytes_max: u64,
    /// Topics that have a key index.
    pub key_indexes: u64,
}

impl QueryService {
    /// `memory_bytes` is the most memory for all queries and key indexes.
    #[must_use]
    pub fn new(processors: Arc<ProcessorService>, memory_bytes: u64) -> Arc<Self> {
        Arc::new(Self {
            engine: processors.engine().clone(),
            indexes: Arc::new(KeyIndexes::new(processors.clone(), memory_bytes)),
            feeds: Feeds::new(processors.engine().clone()),
            omission_watches: OmissionWatches::default(),
            processors,
            places: Places::new(SQL_QUERIES_MAX, "queries of this node"),
        })
    }

    /// The feeds of this node's topics, which event streams and subscriptions share with push queries.
    #[must_use]
    pub fn feeds(&self) -> &Feeds {
        &self.feeds
    }

    /// For a query, or the dry run of a schema.
    pub(crate) fn take_place(&self, who: &Principal) -> Result<Place, QueryCause> {
        self.places.try_take(who).map_err(|error| QueryCause::Busy(format!("{error}: end one, or try again")))
    }

    /// Numbers for the metrics page.
    #[must_use]
    pub fn stats(&self) -> QueryStats {
        let (memory_bytes, memory_bytes_max) = self.indexes.memory.usage();
        let running = self.places.taken() as u64;
        QueryStats { running, memory_bytes, memory_bytes_max, key_indexes: self.indexes.count() as u64 }
    }
}
