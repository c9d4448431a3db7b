//! The conditional appends for some rows of one partition, and the waits for the open transactions before them.
//!
//! The key index shows that a row is unchanged up to some offset, and the leader searches from there. So its search is
//! short, however long ago the query has read the row.

use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use levada_access::Quota;
use levada_engine::{
    Conflicts, Idempotence, Isolation, PartitionHandle, Placed, ProduceError, ProduceRequest, leader_deadline,
    refresh_marks,
};
use levada_model::{Offset, Warning, WarningCode};
use tokio::time::Instant;

use super::records::Replacement;
use super::returning::ChangedRow;
use super::selection::StoredRow;
use super::{Change, Row};
use crate::error::QueryCause;
use crate::hidden_records::{HiddenSearch, wait_for_bound};
use crate::key_index::{IndexForm, IndexedPartition, KeyHash, Snapshot, WantedRows};
use crate::tombstones::pass_millisecond;

/// How a conditional append has ended.
enum Appended {
    Stored(Vec<Placed>),
    /// One of its keys has a later record, below this offset.
    Conflict(Offset),
}

impl Change<'_> {
    /// Waits until the query can see the records that were stored before the statement, as far as they may concern it.
    /// No query sees a record behind an open transaction, also if another producer has written it.
    pub(super) async fn wait_for_earlier_writes(&mut self) -> Result<(), QueryCause> {
        let state = self.topic.state_full();
        refresh_marks(state.partitions()).await?;
        let ends: Vec<_> =
            state.partitions().map(|partition| (partition.clone(), partition.high_watermark())).collect();
        let deadline = Instant::now() + self.context.wait();
        for (partition, end) in ends {
            let stable = partition.last_stable_offset();
            if stable >= end {
                continue;
            }
            if let Some(keys) = &self.plan.keys {
                let keys = keys.iter().map(|key| self.service.indexes.hasher.hash(key)).collect();
                self.wait_for_keys(&partition, stable..end, keys, deadline).await?;
            } else if !wait_for_bound(&partition, Isolation::ReadCommitted, end, deadline).await {
                let cause = format!(
                    "the statement has not seen the records of {} behind an open transaction: end that \
                     transaction, or raise wait_ms",
                    self.plan.name
                );
                self.warn(Warning::new(WarningCode::WriterBehind, cause));
            }
        }
        Ok(())
    }

    /// Returns the keys of the rows that are not changed, because they must be read again.
    pub(super) async fn store(&mut self, rows: Vec<Row>) -> Result<Vec<Vec<u8>>, QueryCause> {
        let mut stored = Vec::new();
        while stored.len() < rows.len() {
            stored.extend(self.read_some(&rows[stored.len()..]).await?);
        }
        let mut outdated = Vec::new();
        let mut present = Vec::new();
        for (row, stored) in rows.into_iter().zip(stored) {
            match stored {
                Some(stored) if !row.is_too_new => present.push((row, stored)),
                Some(_) | None => outdated.push(row.key),
            }
        }
        let replacements = self.replacements(present).await?;
        outdated.extend(self.store_records(replacements).await?);
        Ok(outdated)
    }

    /// Stores rows whose records are known.
    pub(super) async fn store_records(&mut self, rows: Vec<Replacement>) -> Result<Vec<Vec<u8>>, QueryCause> {
        let mut outdated = Vec::new();
        let mut waiting = vec![rows];
        while let Some(mut group) = waiting.pop() {
            let partitions = self.remove_outdated(&mut group, &mut outdated).await?;
            if group.is_empty() || self.try_group(&mut group, &partitions).await? {
                continue;
            }
            // A busy key must not stop the others, and the leader does not say which key it has found.
            if let [only] = &mut group[..] {
                outdated.push(take(&mut only.key));
            } else {
                waiting.push(group.split_off(group.len() / 2));
                waiting.push(group);
            }
        }
        Ok(outdated)
    }

    /// The error of a statement that promises more than a conflict check in one partition can give.
    pub(super) fn split_key(&self) -> QueryCause {
        self.invalid(format!(
            "a key of this statement is in two partitions of {}, so ON CONFLICT and RETURNING would not be atomic: \
             DELETE the key, and write its row again with one partitioner",
            self.plan.name
        ))
    }

    /// Moves the keys with a later record to `outdated`. Returns up to where the index has read each partition.
    async fn remove_outdated(
        &mut self,
        group: &mut Vec<Replacement>,
        outdated: &mut Vec<Vec<u8>>,
    ) -> Result<Vec<IndexedPartition>, QueryCause> {
        let hashes: Vec<_> = group.iter().map(|row| row.hash).collect();
        let form = IndexForm::of_keys(self.form.clone());
        let found = self.service.indexes.find(self.who, &self.topic, &form, WantedRows::Keys(&hashes));
        let Snapshot { locations, partitions, .. } = found.await?;
        let current: HashMap<_, _> = locations.rows.iter().map(|location| (location.key, location.at())).collect();
        let changed =
            group.extract_if(.., |row| current.get(&row.hash).copied() != row.old.map(|old| (row.partition, old)));
        outdated.extend(changed.map(|row| row.key));
        if !locations.hidden.is_empty() {
            if self.returning.is_some() {
                return Err(self.split_key());
            }
            let cause = format!(
                "{} has a key in two partitions, so the change of that row is not atomic: write each key with one \
                 partitioner",
                self.plan.name
            );
            self.warn(Warning::new(WarningCode::SplitKey, cause));
        }
        Ok(partitions)
    }

    /// Returns whether the rows are changed. If not, the index can now see the record that was in the way.
    async fn try_group(
        &mut self,
        group: &mut [Replacement],
        partitions: &[IndexedPartition],
    ) -> Result<bool, QueryCause> {
        let own = partitions.iter().find(|indexed| indexed.reader.partition.index() == group[0].partition);
        let Some(own) = own else { return Ok(false) };
        let partition = &own.reader.partition;
        let mut from = own.reader.next;
        let end = partition.high_watermark();
        // The index ends at an open transaction, which can be far from the end.
        if partition.last_stable_offset() < end {
            let keys = group.iter().map(|row| row.hash).collect();
            if self.wait_for_keys(partition, from..end, keys, Instant::now() + self.context.wait()).await? {
                return Ok(false);
            }
            from = end;
        }
        let records = group.iter().flat_map(|row| row.records.iter().cloned()).collect();
        // A tombstone in another partition cannot carry the idempotency key, because it is dropped after a conflict.
        let once = if self.pending_rows == group.len() { self.once.clone() } else { Idempotence::No };
        // The topic has accepted the timestamps of the stored rows, but not one that `INSERT` names.
        let stored_rows = group.iter().filter(|row| row.old.is_some());
        let accepted_until = stored_rows.flat_map(|row| &row.records).filter_map(|new| new.timestamp).max();
        let request = ProduceRequest { records, once, accepted_until, ..ProduceRequest::default() };
        match self.append(request, from).await? {
            Appended::Stored(locations) if self.returning.is_some() => self.keep_returned(group, &locations),
            Appended::Stored(_) => {}
            Appended::Conflict(end) => {
                wait_for_bound(partition, Isolation::ReadUncommitted, end, leader_deadline()).await;
                return Ok(false);
            }
        }
        self.changed_rows += group.len() as u64;
        self.pending_rows -= group.len();
        for tombstone in group.iter_mut().flat_map(|row| take(&mut row.elsewhere)) {
            let indexed = partitions.iter().find(|other| Some(other.reader.partition.index()) == tombstone.partition);
            // After a conflict, that partition has a new row of the key, which stays.
            if let Some(indexed) = indexed {
                let request = ProduceRequest { records: vec![tombstone], ..ProduceRequest::default() };
                self.append(request, indexed.reader.next).await?;
            }
        }
        if self.plan.edit.is_none() && partitions.len() > 1 {
            pass_millisecond().await;
        }
        Ok(true)
    }

    /// Waits until each record of these keys in some offsets is decided. Returns whether there was one.
    async fn wait_for_keys(
        &self,
        partition: &PartitionHandle,
        offsets: Range<Offset>,
        keys: HashSet<KeyHash>,
        deadline: Instant,
    ) -> Result<bool, QueryCause> {
        let Self { service, who, topic, form, .. } = self;
        let is_wanted = Arc::new(move |key: KeyHash| keys.contains(&key));
        let search = HiddenSearch { service, who, topic, form: form.clone(), is_wanted };
        let Some(last) = search.find(partition, offsets).await?.pop() else { return Ok(false) };
        if wait_for_bound(partition, Isolation::ReadCommitted, last.offset.advance(1), deadline).await {
            return Ok(true);
        }
        Err(QueryCause::Busy(format!(
            "a row of {} has a record in or behind an open transaction in partition {}: try again when that has \
             ended, or raise wait_ms",
            self.plan.name,
            partition.index()
        )))
    }

    /// A row that is not deleted has one record, so it has the location with its index.
    fn keep_returned(&mut self, group: &mut [Replacement], locations: &[Placed]) {
        for (row, placed) in group.iter_mut().zip(locations) {
            let (offset, StoredRow { record, timestamp }) = match row.deleted.take() {
                Some(deleted) => (row.old, deleted),
                None => {
                    (placed.offset, StoredRow { record: row.records[0].record.clone(), timestamp: placed.timestamp })
                }
            };
            let offset = offset.expect("a stored record has an offset");
            self.returned.push((row.key.clone(), ChangedRow { partition: row.partition, offset, timestamp, record }));
        }
    }

    /// Stores records in one partition, unless one of their keys has a record at `from` or after it.
    async fn append(&self, request: ProduceRequest, from: Offset) -> Result<Appended, QueryCause> {
        let engine = &self.service.engine;
        // A produce would create it again, or write to a later topic of its name.
        if self.topic.is_deleted() {
            return Err(ProduceError::NotFound(self.topic.name().clone()).into());
        }
        let bytes = request.records.iter().map(|new| new.record.size_bytes()).sum();
        let request = ProduceRequest {
            expected_offset: Some(from),
            conflicts: if self.form.decodes() { Conflicts::SameFramedKeys } else { Conflicts::SameKeys },
            is_erasure: self.plan.edit.is_none(),
            ..request
        };
        let produced = engine.produce_for_client(self.who, self.topic.name(), request).await?;
        match produced.records.into_iter().collect::<Result<Vec<_>, _>>() {
            Ok(locations) => {
                engine.access().meter(self.who).charge(Quota::BytesIn, bytes);
                Ok(Appended::Stored(locations))
            }
            Err(error) => error.next_offset().map(Appended::Conflict).ok_or(QueryCause::Store(error)),
        }
    }
}
