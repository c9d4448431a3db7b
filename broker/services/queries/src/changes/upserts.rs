//! `INSERT … ON CONFLICT`. The key index tells which keys have a row. Such a row is changed as `UPDATE` changes it. Any
//! other key gets its record by a conditional append to the partition that the built-in partitioner chooses, so all
//! nodes and producers that create the row meet in one log. A key that has changed meanwhile starts again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use levada_engine::{Encoding, ProduceError, ProduceRecord, RecordFault, Topic};
use levada_extension::partition_of_key;
use levada_metadata::Image;
use levada_model::{Offset, PartitionIndex, Principal, RecordPart};
use levada_sql::plan::{ChangePlan, NewRecord, ProposedRows};
use levada_sql::{KeyColumns, Span, SqlError};

use super::records::Replacement;
use super::returning::{ChangedRow, sections_of};
use super::{Action, Change, READS_MAX, Row, check_suspicions, into_appends, pause_after};
use crate::error::QueryCause;
use crate::key_index::{IndexForm, KeyForm, KeyLocation, Snapshot, WantedRows};
use crate::service::QueryService;
use crate::statements::produce_record;
use crate::tombstones::{key_form, read_uncommitted};

/// The maximum number of characters that an error shows of a key.
const SHOWN_KEY_CHARS_MAX: usize = 200;

/// A row after `VALUES`.
pub(super) struct ProposedRow {
    /// The key, in the form of the key index.
    pub(super) key: Vec<u8>,
    /// Encoded, and without a partition.
    new: ProduceRecord,
}

/// The table of a statement that has not begun yet.
pub(super) struct UpsertTarget<'a> {
    pub(super) service: &'a QueryService,
    pub(super) who: &'a Principal,
    pub(super) topic: &'a Topic,
    /// The metadata with which the statement was planned.
    pub(super) image: &'a Arc<Image>,
    pub(super) used_names: &'a BTreeSet<String>,
}

impl UpsertTarget<'_> {
    /// Lets the query of the plan read only the proposed keys, and gives it the rows of `excluded`. None if the
    /// statement must be planned again.
    pub(super) async fn prepare(
        &self,
        plan: &mut ChangePlan,
        ProposedRows { records, schemas, excluded }: ProposedRows,
        span: Span,
    ) -> Result<Option<Action>, QueryCause> {
        let Self { service, who, topic, image, used_names } = *self;
        image.check_unmirrored(topic.name()).map_err(ProduceError::from)?;
        if topic.state().partitioner.is_some() {
            let detail = format!(
                "{} has a partitioner module, which may send two new rows of one key to different partitions, so ON \
                 CONFLICT would not be atomic: remove the topic's setting partitioner, or write UPDATE or a plain \
                 INSERT",
                plan.name
            );
            return Err(SqlError::invalid(span, detail).into());
        }
        let registered = service.register_schemas(who, (image, used_names), span, topic.name(), schemas).await?;
        let Some(encoding) = registered else { return Ok(None) };
        let rows = self.encode(records, &encoding, key_form(&service.engine, topic, Some(&plan.row))).await?;
        plan.keys = Some(rows.iter().map(|row| row.key.clone()).collect());
        plan.query.sources[0].keys.clone_from(&plan.keys);
        if let Some(excluded) = excluded {
            let now = service.engine.now();
            let unstored = rows.iter().zip(0..).map(|(ProposedRow { new, .. }, index)| ChangedRow {
                partition: PartitionIndex(0),
                offset: Offset(index),
                timestamp: new.timestamp.unwrap_or(now),
                record: new.record.clone(),
            });
            plan.query.replace_records(excluded, sections_of(topic, &unstored.collect::<Vec<_>>()));
        }
        Ok(Some(Action::Upsert { rows, updates: excluded.is_some() }))
    }

    /// Encodes the records as a produce does, because their stored keys decide their partitions.
    async fn encode(
        &self,
        records: Vec<NewRecord>,
        encoding: &Arc<Encoding>,
        mut form: KeyForm,
    ) -> Result<Vec<ProposedRow>, QueryCause> {
        let Self { service, who, topic, .. } = *self;
        let (records, timestamps): (Vec<_>, Vec<_>) =
            records.into_iter().map(produce_record).map(|new| (new.record, new.timestamp)).unzip();
        let state = topic.state_full();
        let schemas = service.engine.schemas();
        let (records, faults) = schemas.encode(who, topic.name(), &state.config, encoding, records).await?;
        if !faults.is_empty() {
            let faults = faults.into_iter().map(|(index, fault)| (index, RecordFault::Schema(fault.into())));
            return Err(ProduceError::Records(faults.collect()).into());
        }
        let add_keys = move || {
            let rows = records.into_iter().zip(timestamps).map(|(record, timestamp)| {
                let stored = record.key.as_deref().unwrap_or_default();
                let key = form.key(stored, record.frame_header(RecordPart::Key)).into_owned();
                ProposedRow { key, new: ProduceRecord { record, timestamp, partition: None } }
            });
            rows.collect::<Vec<_>>()
        };
        Ok(service.processors.slices(who).run(add_keys).await)
    }
}

impl Change<'_> {
    pub(super) async fn upsert(&mut self, rows: &[ProposedRow], updates: bool) -> Result<(), QueryCause> {
        // After a failure, a retry would update the first rows again, or not return them.
        if rows.len() > 1 && self.once.is_key() && (updates || self.returning.is_some()) {
            return Err(self.invalid(format!(
                "with an Idempotency-Key, an INSERT with ON CONFLICT and with DO UPDATE or RETURNING takes one row, \
                 and this one has {}: send each row with a key of its own, or leave the header out",
                rows.len()
            )));
        }
        let _lock = self.lock_keys(rows.iter().map(|row| &row.key[..]).collect()).await;
        // The statement with the previous lock may have known more partitions.
        self.service.engine.catch_up().await?;
        let mut pending: Vec<_> = rows.iter().collect();
        for read in 0..READS_MAX {
            let outdated = match self.try_rows(&pending, updates).await {
                Ok(outdated) => outdated,
                // Nothing is pending until the first append, and the error of a single row needs no count.
                Err(cause) if self.changed_rows == 0 && self.pending_rows <= 1 => return Err(cause),
                Err(cause) => return Err(self.ended_early(cause)),
            };
            pending.retain(|row| outdated.contains(&row.key));
            if pending.is_empty() {
                let positions: HashMap<_, _> = rows.iter().map(|row| &row.key).zip(0_usize..).collect();
                self.returned.sort_by_key(|(key, _)| positions.get(key).copied());
                return Ok(());
            }
            pause_after(read).await;
        }
        Err(if self.changed_rows == 0 { self.too_busy() } else { self.ended_early(self.too_busy()) })
    }

    /// Returns the keys that another writer has changed meanwhile.
    async fn try_rows(&mut self, rows: &[&ProposedRow], updates: bool) -> Result<BTreeSet<Vec<u8>>, QueryCause> {
        let mut existing = self.current_locations(rows.iter().map(|row| &row.key).collect()).await?;
        let appends =
            self.place_new_rows(rows.iter().copied().filter(|row| !existing.contains_key(&row.key)).collect());
        let mut outdated = BTreeSet::new();
        let mut selected: Vec<Row> = Vec::new();
        let mut _memory = None;
        if updates && !existing.is_empty() {
            let keys = existing.keys().cloned().collect();
            let prepared = self.prepare(Some(&keys)).await?;
            let (rows, memory) = self.select(&prepared).await?;
            _memory = Some(memory);
            selected = rows;
            selected.retain(|row| existing.remove(&row.key).is_some());
            // The other rows fail the condition, unless the query has missed them because they were deleted.
            let now = self.current_locations(existing.keys().collect()).await?;
            existing.retain(|key, location| now.get(key) != Some(&*location));
            outdated.extend(existing.into_keys());
            if self.changed_rows == 0 {
                check_suspicions(self.context, self.statement, selected.len(), &self.warnings)?;
            }
            self.reserve_returned(&selected)?;
        } else if !existing.is_empty() {
            // The query of `DO NOTHING` selects no row, but warns of a record that is in the way and that queries skip.
            let keys = existing.into_keys().collect();
            let prepared = self.prepare(Some(&keys)).await?;
            self.select(&prepared).await?;
        }
        self.pending_rows = selected.len() + outdated.len() + appends.iter().map(Vec::len).sum::<usize>();
        for rows in self.divide(selected) {
            self.wait_for_quota().await;
            outdated.extend(self.store(rows).await?);
        }
        for rows in appends {
            self.wait_for_quota().await;
            outdated.extend(self.store_records(rows).await?);
        }
        Ok(outdated)
    }

    /// The locations of those keys that have a row.
    async fn current_locations(&self, keys: Vec<&Vec<u8>>) -> Result<BTreeMap<Vec<u8>, KeyLocation>, QueryCause> {
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        let by_hash: HashMap<_, _> = keys.into_iter().map(|key| (self.service.indexes.hasher.hash(key), key)).collect();
        let hashes: Vec<_> = by_hash.keys().copied().collect();
        let form = self.form.clone().with_spellings_of(KeyColumns::with_spellings(&self.plan.row).as_ref());
        let wanted =
            if form.can_have_duplicates() { WantedRows::Spellings(&hashes) } else { WantedRows::Keys(&hashes) };
        let form = IndexForm::of_keys(form);
        let Snapshot { locations, other_spelling, .. } =
            self.service.indexes.find(self.who, &self.topic, &form, wanted).await?;
        // The leader compares bytes, so it would not notice that such a producer has just created the row.
        if let Some(location) = other_spelling {
            return Err(self.spelling_refusal(location).await?);
        }
        if !locations.hidden.is_empty() {
            return Err(self.split_key());
        }
        Ok(locations.rows.into_iter().map(|location| (by_hash[&location.key].clone(), location)).collect())
    }

    /// The error for a table that has a key in another spelling at this location.
    async fn spelling_refusal(
        &self,
        KeyLocation { partition, offset, .. }: KeyLocation,
    ) -> Result<QueryCause, QueryCause> {
        let offsets = (partition, offset..offset.advance(1));
        let key = read_uncommitted(self.service, self.who, &self.topic, offsets, String::new(), |key, fetched| {
            if let Some(stored) = fetched.records().flatten().find_map(|stored| stored.record.key) {
                *key = String::from_utf8_lossy(&stored).chars().take(SHOWN_KEY_CHARS_MAX).collect();
            }
        });
        let key = key.await?;
        Ok(self.invalid(format!(
            "{} has keys that are spelled in another way than INSERT writes them, such as {key} at offset {offset} of \
             partition {partition}, so ON CONFLICT would not be atomic: write UPDATE, or DELETE each such key and \
             INSERT its row again, and make its producer use the spelling of INSERT",
            self.plan.name
        )))
    }

    /// Divides rows whose keys have none yet into appends.
    fn place_new_rows(&self, rows: Vec<&ProposedRow>) -> Vec<Vec<Replacement>> {
        let partition_count = self.topic.state().active_count;
        let placed = rows.into_iter().map(|ProposedRow { key, new }| {
            let stored_key = new.record.key.as_deref().unwrap_or_default();
            let partition = PartitionIndex(partition_of_key(stored_key, partition_count));
            let records = vec![ProduceRecord { partition: Some(partition), ..new.clone() }];
            Replacement { records, ..self.empty_replacement(key, partition, None) }
        });
        let mut placed: Vec<_> = placed.collect();
        placed.sort_by_key(|row| row.partition);
        into_appends(placed, |row| (row.partition, row.records[0].record.size_bytes()))
    }
}
