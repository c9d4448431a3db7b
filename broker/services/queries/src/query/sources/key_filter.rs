//! Drops the records whose key or header a query's term excludes, before any step reads their values. So a value that
//! is no JSON gives a warning only to the viewers of its own key, whether they are routed or not.

use levada_engine::EngineHandle;
use levada_extension::CallBatch;
use levada_model::{Principal, TopicName};
use levada_processors::RouteReader;
use levada_sql::{Route, RouteValue, RoutedRecord, RoutingTerm};

/// A routing term whose column is not in the value.
pub(in crate::query) struct KeyFilter {
    reader: RouteReader,
    /// The term's values, sorted.
    values: Vec<RouteValue>,
}

impl KeyFilter {
    /// Returns `None` if the term's column needs the record's value.
    pub(in crate::query) fn new(engine: &EngineHandle, topic: &TopicName, term: &RoutingTerm) -> Option<Box<Self>> {
        if term.column.reads_value() {
            return None;
        }
        Some(Box::new(Self { reader: RouteReader::new(engine, topic, &term.column), values: term.values.clone() }))
    }

    /// Keeps all records if a schema is missing, which the steps then wait for.
    pub(super) async fn apply(&self, who: &Principal, batch: &mut CallBatch) {
        let Ok(routes) = self.reader.read(who, batch).await else { return };
        if routes.len() != batch.record_count() || routes.iter().all(|record| self.keeps(record)) {
            return;
        }
        let mut routes = routes.iter();
        batch.retain(&mut |_| routes.next().is_some_and(|record| self.keeps(record)));
    }

    fn keeps(&self, record: &RoutedRecord) -> bool {
        match record.route {
            Route::Value(value) => self.values.binary_search(&value).is_ok(),
            // The tombstone of a table's row has no route.
            Route::Nobody => record.key.is_some(),
            Route::All => true,
        }
    }
}
