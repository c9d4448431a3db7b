//! Whose rows the warnings of a materialized view concern, so that the holder of a ticket learns nothing from the bad
//! records of other customers. Not here: how a run finds these records (`in_memory`).

use std::collections::{BTreeMap, BTreeSet};

use levada_model::CollectTree;
use levada_model::limits::OMITTED_KEYS_BYTES_MAX;
use levada_sql::{Route, RouteValue, RoutingTerm};
use serde::{Deserialize, Serialize};

/// The maximum number of values. In JSON, a hash takes up to 20 digits and a comma.
const VALUES_MAX: usize = OMITTED_KEYS_BYTES_MAX / 21;

/// The hashes of all values that the records with a warning have in some columns of a result. The default knows no
/// column, so it excludes no reader.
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
