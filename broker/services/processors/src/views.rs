//! What the task of a materialized view needs of the queries, which stand above this crate. Not here: that task
//! (`tasks::view`), and how a run finds the records with a warning (`in_memory`).

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_metadata::ProcessorSpec;
use levada_model::limits::OMITTED_KEYS_BYTES_MAX;
use levada_model::{CollectTree, MirrorName, Principal, Timestamp, TopicId, TopicName, Warning};
use levada_sql::{Route, RouteValue, RoutingTerm};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The result of a call of [`ViewVersions`].
pub type ViewFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What processors need of the node's queries, which stand above this crate.
pub trait NodeQueries: Send + Sync {
    /// Waits until some mirrored tables have all that their databases had committed before the call. Returns a mirror
    /// that has not got there within `wait`. The future may be dropped.
    fn wait_for_mirrors<'a>(&'a self, tables: &'a [TopicName], wait: Duration) -> ViewFuture<'a, Option<MirrorName>>;

    /// The versions of a view, with the permissions of its owner. It computes nothing yet.
    fn open(self: Arc<Self>, owner: Principal, spec: Arc<ProcessorSpec>, hasher: RowHasher) -> Box<dyn ViewVersions>;
}

/// The query of one view.
pub trait ViewVersions: Send {
    /// The version with all that was committed before the call. After an error it may be called again. The future
    /// may be dropped only together with `self`.
    fn next(&mut self) -> ViewFuture<'_, Result<ViewVersion, ViewError>>;

    /// Returns when the last call of [`next`](Self::next) may have another result. The future may be dropped.
    fn until_due(&mut self) -> ViewFuture<'_, ()>;
}

/// The result of a view's query at one time.
pub struct ViewVersion {
    /// The value of `NOW()`.
    pub as_of: Timestamp,
    /// The keys and values that differ from the version before it. A deleted key has no value.
    pub changes: Vec<(Bytes, Option<Bytes>)>,
    /// Whether there is no version before it, so that `changes` has all rows.
    pub is_whole: bool,
    /// The warnings that affect its rows. They may quote records.
    pub warnings: Vec<Warning>,
    /// Whose rows these concern.
    pub flawed_values: FlawedValues,
    /// Whether the clock can change it.
    pub reads_clock: bool,
    /// The number of records that were read for it.
    pub read: u64,
}

/// Why a view has no new version.
pub enum ViewError {
    /// A leader or the object store is missing, or the engine closes.
    Unavailable(String),
    /// The cause is in the query, its rows or its memory. The text may quote records.
    Failed(String),
}

/// Hashes the rows of a view alike on all nodes and in all releases. The seed is the random id of the view's topic.
#[derive(Clone, Copy)]
pub struct RowHasher(pub(crate) TopicId);

/// The hash of a row, printed as 32 hexadecimal digits.
pub struct RowHash(u128);

impl RowHasher {
    /// The first half of the SHA-256 of the seed and the bytes.
    pub fn hash(self, row: &[u8]) -> RowHash {
        let digest = Sha256::new().chain_update(self.0.0.as_bytes()).chain_update(row).finalize();
        RowHash(u128::from_be_bytes(*digest.first_chunk().expect("it has 32 bytes")))
    }
}

impl fmt::Display for RowHash {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:032x}", self.0)
    }
}

/// The maximum number of values. In JSON, a hash takes up to 20 digits and a comma.
const VALUES_MAX: usize = OMITTED_KEYS_BYTES_MAX / 21;

/// The hashes of all values that the records with a warning have in some columns of a result. The default knows no
/// column, so it excludes no reader. With them, the bearer of a ticket learns nothing from the bad records of other
/// customers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlawedValues {
    hash_id: u64,
    columns: BTreeMap<String, BTreeSet<u64>>,
}

impl FlawedValues {
    /// Creates an empty set for each column.
    pub(crate) fn new(columns: impl Iterator<Item = String>) -> Self {
        Self { hash_id: RouteValue::hash_id(), columns: columns.map(|name| (name, BTreeSet::new())).collect_tree() }
    }

    pub(crate) fn knows(&self, column: &str) -> bool {
        self.columns.contains_key(column)
    }

    /// Adds the route of one record. The columns with the most values are forgotten first: they are seldom a customer.
    pub(crate) fn add(&mut self, column: &str, route: Route) {
        match (self.columns.get_mut(column), route) {
            (Some(values), Route::Value(value)) => _ = values.insert(value.to_bits()),
            (Some(_), Route::All) => _ = self.columns.remove(column),
            (Some(_), Route::Nobody) | (None, _) => (),
        }
        if self.columns.values().map(BTreeSet::len).sum::<usize>() > VALUES_MAX {
            let most = self.columns.values().map(BTreeSet::len).max();
            self.columns.retain(|_, values| Some(values.len()) != most);
        }
    }

    /// Whether none of the records belongs to the rows that a term on the result selects.
    pub(crate) fn are_excluded_by(&self, term: &RoutingTerm) -> bool {
        let flawed = term.unconverted_name().and_then(|name| self.columns.get(&name));
        self.hash_id == RouteValue::hash_id()
            && flawed.is_some_and(|flawed| term.values.iter().all(|value| !flawed.contains(&value.to_bits())))
    }

    /// Changes with the values.
    pub(crate) fn checksum(&self) -> usize {
        self.columns.values().flatten().fold(self.columns.len(), |sum, hash| sum.wrapping_add(*hash as usize))
    }
}
