//! Collects the keys that the joins of a bounded query look up. The driver of each look-up runs first, and its records
//! wait in memory until the join asks for them. Not here: which joins look up (`levada_sql`), and the reading of the
//! table (`sources`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use levada_extension::CallBatch;
use levada_processors::{RouteReader, SinkRecord};
use levada_sql::limits::SQL_KEYS_MAX;
use levada_sql::plan::{Driver, LookUp};
use levada_sql::{Route, RouteValue, RoutingTerm};

use super::{Stages, batch_of};
use crate::error::QueryCause;
use crate::reader::batch_bytes;

/// The size of a driver's records, or of a table's versions, above which the join reads the whole table.
const AHEAD_BYTES_MAX: usize = 8 << 20;

/// The look-ups of a query.
#[derive(Default)]
pub(super) struct LookUps {
    /// The look-ups that do not have their keys yet.
    waiting: VecDeque<LookUp>,
    /// The keys collected for the first waiting look-up.
    keys: Keys,
    /// The results of a driver that its join has not taken, by stage.
    results: BTreeMap<usize, VecDeque<Vec<SinkRecord>>>,
    pub(super) results_bytes: usize,
}

#[derive(Default)]
struct Keys {
    values: BTreeSet<RouteValue>,
    /// The records whose keys come next. They stay here if a schema is missing.
    batch: Option<CallBatch>,
    /// The size of all records so far.
    bytes: usize,
}

impl LookUps {
    pub(super) fn new(waiting: VecDeque<LookUp>) -> Self {
        Self { waiting, ..Self::default() }
    }

    pub(super) fn are_done(&self) -> bool {
        self.waiting.is_empty()
    }

    /// The next results that a stage has given in advance.
    pub(super) fn take_results(&mut self, stage: usize) -> Option<Vec<SinkRecord>> {
        let records = self.results.get_mut(&stage)?.pop_front()?;
        self.results_bytes -= memory_of(&records);
        Some(records)
    }
}

impl Stages {
    /// Does one slice of work for the first look-up that waits. After an error it may be called again.
    pub(super) async fn advance_look_up(&mut self) -> Result<(), QueryCause> {
        let look_up = self.look_ups.waiting[0].clone();
        let bytes_max = self.read_bytes.min(AHEAD_BYTES_MAX);
        let keys = &mut self.look_ups.keys;
        if let Some(batch) = &keys.batch
            && let Some(first) = batch.sections.first()
        {
            let reader = RouteReader::new(&self.service.engine, &first.topic, &look_up.driver_key);
            for record in reader.read(self.sources.principal(), batch).await? {
                // Any other record has no key, and so no partner.
                if let Route::Value(value) = record.route {
                    keys.values.insert(value);
                }
            }
            keys.bytes += batch_bytes(batch);
            keys.batch = None;
        }
        let mut term = None;
        if keys.values.len() <= SQL_KEYS_MAX && keys.bytes.max(self.look_ups.results_bytes) <= bytes_max {
            self.look_ups.keys.batch = self.read_driver(&look_up).await?;
            if self.look_ups.keys.batch.is_some() {
                return Ok(());
            }
            let values = self.look_ups.keys.values.iter().copied().collect();
            term = Some(RoutingTerm { column: look_up.table_key.clone(), values });
        }
        self.sources.look_up(&look_up, term, bytes_max).await?;
        self.look_ups.waiting.pop_front();
        self.look_ups.keys = Keys::default();
        Ok(())
    }

    /// The next records, perhaps none of them; none at the end.
    async fn read_driver(&mut self, look_up: &LookUp) -> Result<Option<CallBatch>, QueryCause> {
        let Driver::Stage(stage) = look_up.driver else {
            return self.sources.read_ahead(look_up.stage, self.read_size(look_up.stage, SQL_KEYS_MAX)).await;
        };
        let Some(records) = self.pull(stage).await? else { return Ok(None) };
        if !records.is_empty() {
            self.look_ups.results_bytes += memory_of(&records);
            self.look_ups.results.entry(stage).or_default().push_back(records.clone());
        }
        Ok(Some(batch_of(self.stages[stage].sink.clone(), records, false, self.service.engine.moment(None))))
    }
}

fn memory_of(records: &[SinkRecord]) -> usize {
    size_of_val(records) + records.iter().map(|(.., record)| record.size_bytes()).sum::<usize>()
}
