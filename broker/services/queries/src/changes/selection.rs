//! The rows that a statement selects, and their stored records. Not here: how its query runs (`query`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_api::SqlLineType;
use levada_engine::FetchError;
use levada_model::limits::MODULE_CALL_RECORDS_MAX;
use levada_model::{Offset, PartitionIndex, Record, RecordPart, Timestamp, Warning, WarningCode};
use levada_processors::ReadSize;
use levada_sql::plan::{ChangePlan, QueryPlan};
use levada_threads::{CpuWork, run_for};

use super::{APPEND_BYTES, APPEND_ROWS_MAX, Change, READS_MAX, Row};
use crate::error::QueryCause;
use crate::lines::{row_of, warning_of};
use crate::memory::Share;
use crate::prepared::PreparedQuery;
use crate::query::{GAP_OFFSETS_MAX, prepare_plan, start_inner};

/// The record of a row.
pub(super) struct StoredRow {
    pub(super) record: Record,
    pub(super) timestamp: Timestamp,
}

impl Change<'_> {
    /// Prepares the query that selects the rows. With `keys`, it may leave out the rows of other keys.
    pub(super) async fn prepare(&self, keys: Option<&BTreeSet<Vec<u8>>>) -> Result<Arc<PreparedQuery>, QueryCause> {
        let mut plan = self.plan.query.clone();
        if let Some(keys) = keys
            && !self.reads_table_twice()
            && let Some(table) = plan.sources.iter_mut().find(|source| source.topic == self.plan.topic)
        {
            table.keys = Some(keys.iter().cloned().collect());
        }
        self.prepare_query(plan).await
    }

    async fn prepare_query(&self, plan: QueryPlan) -> Result<Arc<PreparedQuery>, QueryCause> {
        let prepared = prepare_plan(self.service, self.context, self.statement, plan, &self.image, &self.used_names);
        Ok(Arc::new(prepared.await?))
    }

    /// The rows in the order of their places, with their memory. Their new values are valid.
    pub(super) async fn select(&mut self, prepared: &Arc<PreparedQuery>) -> Result<(Vec<Row>, Share), QueryCause> {
        for _ in 0..READS_MAX {
            let mut memory = self.service.indexes.memory.for_query(self.who);
            let state = self.topic.state_full();
            let ends: BTreeMap<_, _> =
                state.partitions().map(|partition| (partition.index(), partition.last_stable_offset())).collect();
            let (mut rows, warnings) = self.run_query(prepared, &mut memory).await?;
            if self.reads_table_twice() {
                for row in &mut rows {
                    row.is_too_new = ends.get(&row.partition).is_none_or(|end| row.offset >= *end);
                }
            }
            if self.add_keys(&mut rows, &mut memory).await? {
                if warnings.iter().any(has_dropped_input) {
                    self.check_values(&rows).await?;
                }
                warnings.into_iter().for_each(|warning| self.warn(warning));
                return Ok((rows, memory));
            }
        }
        Err(self.too_busy())
    }

    /// The records of the first rows, at least one. None for a record that compaction or retention has removed.
    pub(super) async fn read_some(&self, rows: &[Row]) -> Result<Vec<Option<StoredRow>>, FetchError> {
        let first = &rows[0];
        let mut runs = rows[..rows.len().min(APPEND_ROWS_MAX)]
            .chunk_by(|row, next| row.partition == next.partition && next.offset.0 - row.offset.0 <= GAP_OFFSETS_MAX);
        let near = runs.next().expect("there is a row");
        let end = near[near.len() - 1].offset.advance(1);
        let Some(partition) = self.topic.state().partition(first.partition).cloned() else { return Ok(vec![None]) };
        let size =
            ReadSize { records: MODULE_CALL_RECORDS_MAX.min((end.0 - first.offset.0) as usize), bytes: APPEND_BYTES };
        let processors = &self.service.processors;
        let stored = processors.read_stored(self.who, &self.topic, &partition, first.offset..end, size).await?;
        let count = near.partition_point(|row| row.offset < stored.next).max(1);
        let mut records = stored.batch.records().flatten().peekable();
        let found = near[..count].iter().map(|row| {
            while records.next_if(|record| record.offset < row.offset).is_some() {}
            let record = records.next_if(|record| record.offset == row.offset)?;
            Some(StoredRow { record: record.to_record().ok()?, timestamp: record.timestamp })
        });
        Ok(found.collect())
    }

    /// Fails if a failed value or a skipped record may belong to these rows or to an inner query. It could replace a
    /// value with NULL, select a row that the user wants to keep, or miss one.
    ///
    /// A warning does not name all its records, so the query runs again without the other rows of the table.
    async fn check_values(&self, rows: &[Row]) -> Result<(), QueryCause> {
        let keys: BTreeSet<_> = rows.iter().map(|row| row.key.clone()).collect();
        let mut plan = self.plan.query.clone();
        // The changed table is the first source. A look-up would read only the partners of the selected rows.
        plan.sources[0].keys = Some(keys.into_iter().collect());
        plan.look_ups.clear();
        let prepared = self.prepare_query(plan).await?;
        let mut memory = self.service.indexes.memory.for_query(self.who);
        let (_, warnings) = self.run_query(&prepared, &mut memory).await?;
        let Some(failure) = warnings.iter().find(|warning| has_dropped_input(warning)) else { return Ok(()) };
        let remedy = match failure.code {
            WarningCode::NullValue => {
                "correct the expression, or set the value by the key of its row, or read it with \
                 TRY_CAST(ROWVALUE->field AS type)"
            }
            _ => "find the rows with a SELECT, check them, and list their keys in the statement",
        };
        Err(self.invalid(format!("the statement would change rows by a value that has failed: {failure}; {remedy}")))
    }

    /// The rows, and the warnings.
    async fn run_query(
        &self,
        prepared: &Arc<PreparedQuery>,
        memory: &mut Share,
    ) -> Result<(Vec<Row>, Vec<Warning>), QueryCause> {
        let mut lines = start_inner(self.service, self.who, prepared.clone()).await?;
        let mut rows = Vec::new();
        let mut warnings = Vec::new();
        while let Some(chunk) = lines.next().await {
            let mut bytes = 0;
            for (line_type, line) in chunk.map_err(|error| error.cause)?.iter() {
                if line_type == SqlLineType::Row {
                    let values = row_of(line);
                    bytes += size_of::<Row>() + values.len();
                    rows.push(Row::new(values, ChangePlan::place_of(values).expect("each row has a record")));
                } else if line_type == SqlLineType::Warning {
                    warnings.push(warning_of(line));
                }
            }
            self.count_memory(memory, bytes)?;
        }
        let mut own = warnings.iter().filter(|warning| warning.subject.is_none());
        if let Some(failure) = own.find(|warning| warning.code == WarningCode::ModuleFailed) {
            return Err(self.invalid(format!("the statement would leave rows out: {failure}")));
        }
        let plan = self.plan.clone();
        let check = move || {
            rows.sort_unstable_by_key(|row| (row.partition, row.offset));
            if let Some(edit) = &plan.edit {
                rows.iter().try_for_each(|row| edit.check(&row.values))?;
            }
            Ok((rows, warnings))
        };
        let checked = run_for(self.who, CpuWork::Parse, memory.bytes(), check).await;
        checked.map_err(|detail| self.invalid(detail))
    }

    /// Returns false if a record is gone. Nothing then says which row to read again.
    async fn add_keys(&self, mut rows: &mut [Row], memory: &mut Share) -> Result<bool, QueryCause> {
        while !rows.is_empty() {
            let stored: Option<Vec<_>> = self.read_some(rows).await?.into_iter().collect();
            let Some(stored) = stored else { return Ok(false) };
            let mut form = self.form.clone();
            let key_bytes = stored.iter().filter_map(|row| row.record.key.as_ref()).map(|key| key.len()).sum();
            let mut read_keys = move || {
                let keys = stored.iter().map(|StoredRow { record, .. }| {
                    let key = form.key(record.key.as_deref().unwrap_or_default(), record.frame_header(RecordPart::Key));
                    (key.into_owned(), record.size_bytes())
                });
                keys.collect::<Vec<_>>()
            };
            let slices = self.service.processors.slices(self.who);
            let keys = if self.form.decodes() { slices.run(read_keys).await } else { read_keys() };
            let (read, rest) = rows.split_at_mut(keys.len());
            for (row, (key, record_bytes)) in read.iter_mut().zip(keys) {
                row.key = key;
                row.record_bytes = record_bytes;
            }
            self.count_memory(memory, key_bytes)?;
            rows = rest;
        }
        Ok(true)
    }

    fn count_memory(&self, memory: &mut Share, more_bytes: usize) -> Result<(), QueryCause> {
        let owner = ("the statement", "change fewer rows at once");
        memory.set(memory.bytes() + more_bytes, owner, &|| self.service.indexes.drop_oldest())
    }
}

impl Row {
    /// Creates a row without the fields that come from its record.
    fn new(values: &str, (partition, offset): (PartitionIndex, Offset)) -> Self {
        Self { partition, offset, key: Vec::new(), values: values.to_owned(), record_bytes: 0, is_too_new: false }
    }
}

/// Whether the statement's own query has left out a record or a value. A warning about a stored source does not count:
/// it lasts when its cause is fixed, and the source has the same rows for every reader.
fn has_dropped_input(warning: &Warning) -> bool {
    warning.subject.is_none() && warning.code.drops_input()
}
