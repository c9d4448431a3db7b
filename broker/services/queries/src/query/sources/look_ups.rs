//! Reads the keys of a table that a join looks up: their current rows, or for a stream all their kept versions. Not
//! here: how the keys are collected (`stages`).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use levada_extension::{CallBatch, CallRecord};
use levada_model::limits::READ_BYTES_DEFAULT;
use levada_model::{Offset, PartitionIndex};
use levada_processors::{InputRole, ReadSize, RouteReader};
use levada_sql::limits::SQL_KEYS_MAX;
use levada_sql::plan::LookUp;
use levada_sql::{Route, RouteValue, RoutingTerm};

use super::{PartKind, SourcePart, Sources};
use crate::error::QueryCause;
use crate::key_index::RecordSelection;
use crate::query::partition_part::PartitionPart;
use crate::query::table_scan::RowSelection;
use crate::reader::{Reader, batch_bytes};

const READ_SIZE: ReadSize = ReadSize { records: SQL_KEYS_MAX, bytes: READ_BYTES_DEFAULT };

/// The records of some keys in one partition.
struct KeyVersions {
    batch: CallBatch,
    /// Whether each record is preceded by a record of any key with a later timestamp.
    are_behind: Vec<bool>,
}

impl Sources {
    /// Reads as [`read`](Self::read) does, from any part of the stream that a stage joins. `read` then returns these
    /// records again.
    pub(in crate::query) async fn read_ahead(
        &mut self,
        stage: usize,
        size: ReadSize,
    ) -> Result<Option<CallBatch>, QueryCause> {
        let unread = self.parts.iter().position(|part| {
            let source = &self.sources[part.source];
            (source.stage, source.role) == (stage, InputRole::Left) && part.has_more()
        });
        let Some(part) = unread else { return Ok(None) };
        let batch = self.read_stored(part, size).await?;
        self.ahead.entry(part).or_default().extend(batch.clone().filter(|batch| !batch.sections.is_empty()));
        Ok(batch)
    }

    /// Lets a table give only these keys, or without them all. After an error it may be called again.
    pub(in crate::query) async fn look_up(
        &mut self,
        table: &LookUp,
        keys: Option<RoutingTerm>,
        bytes_max: usize,
    ) -> Result<(), QueryCause> {
        if let Some(stream) = self.sources.iter().position(|source| source.awaits_keys && source.is_table_of(table)) {
            return self.look_up_stream(stream, keys).await;
        }
        let parts: Vec<_> = (0..self.parts.len()).filter(|part| self.source_of(*part).is_table_of(table)).collect();
        if let [part] = parts[..]
            && let SourcePart { source, kind: PartKind::AwaitedScan } = self.parts[part]
        {
            self.sources[source].selection = keys.map_or(RowSelection::All, RowSelection::Term);
            self.parts[part].kind = self.open_scan(source).await?.0;
            return Ok(());
        }
        let Some(keys) = keys else { return Ok(()) };
        let Some(topic) = parts.first().map(|part| &self.source_of(*part).topic) else { return Ok(()) };
        let selection = RecordSelection::of_key_versions(&self.service.engine, topic, &keys);
        let versions = self.find_versions(&parts, &keys, &selection, bytes_max).await?;
        self.passed += selection.passed();
        let Some(versions) = versions else { return Ok(()) };
        self.read += versions.values().map(|found| found.batch.record_count() as u64).sum::<u64>();
        for index in parts {
            if let PartKind::Partition(part) = &mut self.parts[index].kind
                && let Some(found) = versions.get(&part.reader.partition.index())
            {
                part.reader.skip_to(part.end);
                self.ahead.insert(index, [found.batch.clone()].into());
            }
        }
        for source in self.sources.iter_mut().filter(|source| source.is_table_of(table)) {
            source.selection = RowSelection::Term(keys.clone());
        }
        Ok(())
    }

    /// Finds the versions of some keys, or returns `None` if the join must read the whole table.
    async fn find_versions(
        &self,
        parts: &[usize],
        keys: &RoutingTerm,
        selection: &Arc<RecordSelection>,
        mut bytes_max: usize,
    ) -> Result<Option<BTreeMap<PartitionIndex, KeyVersions>>, QueryCause> {
        let topic = &self.source_of(parts[0]).topic;
        let mut versions = BTreeMap::new();
        for index in parts {
            let (InputRole::Right, Some(part)) = (self.source_of(*index).role, self.parts[*index].partition()) else {
                continue;
            };
            let mut found = self.read_versions(part, selection, bytes_max).await?;
            if let Some(KeyVersions { batch, .. }) = &found
                && self.has_compacted(&part.reader, batch).await?
            {
                self.service.indexes.forget_partition(selection, &part.reader).await;
                found = self.read_versions(part, selection, bytes_max).await?;
            }
            let Some(found) = found else { return Ok(None) };
            bytes_max -= batch_bytes(&found.batch);
            versions.insert(part.reader.partition.index(), found);
        }
        let key = RouteReader::new(&self.service.engine, topic.name(), &keys.column);
        Ok(if self.depend_on_other_keys(&versions, &key).await? { None } else { Some(versions) })
    }

    /// Returns `None` if the versions exceed `bytes_max`, or if reading the whole table would report something.
    async fn read_versions(
        &self,
        part: &PartitionPart,
        selection: &Arc<RecordSelection>,
        bytes_max: usize,
    ) -> Result<Option<KeyVersions>, QueryCause> {
        let indexes = &self.service.indexes;
        let mut reader = part.reader.clone();
        let mut batch = CallBatch { moment: self.service.engine.moment(None), sections: Vec::new() };
        while reader.next < part.end {
            let mut records =
                indexes.read_selected(self.principal(), selection, &mut reader, part.end, READ_SIZE).await?;
            batch.sections.append(&mut records.batch.sections);
            let is_complete = records.damaged + records.removed == 0 && !reader.may_lack_tombstone;
            if !is_complete || reader.is_unclean() || batch_bytes(&batch) > bytes_max {
                return Ok(None);
            }
        }
        let stamps: Vec<_> = batch.records().flatten().map(|record| (record.offset, record.timestamp)).collect();
        let are_behind = indexes.are_behind(selection, &part.reader, &stamps).await;
        Ok(Some(KeyVersions { batch, are_behind }))
    }

    /// Whether compaction has removed one of these versions. The version that was replaced first is the first that it
    /// can remove.
    async fn has_compacted(&self, reader: &Reader, versions: &CallBatch) -> Result<bool, QueryCause> {
        if !reader.topic.state().config.cleanup.compact {
            return Ok(false);
        }
        let Some(offset) = first_replaced(versions) else { return Ok(false) };
        let mut reader = Reader::new(&reader.topic, &reader.partition, offset);
        let size = ReadSize { records: 1, bytes: 1 };
        let stored = reader.read(&self.service.processors, self.principal(), offset.advance(1), size).await?;
        Ok(stored.batch.record_count() == 0)
    }

    /// The join gets the records of a partition in order. So a version that is behind arrives only at the time of
    /// another key's record. That has no effect on a key with a single version, which is valid from the start.
    async fn depend_on_other_keys(
        &self,
        versions: &BTreeMap<PartitionIndex, KeyVersions>,
        key: &RouteReader,
    ) -> Result<bool, QueryCause> {
        if !versions.values().any(|found| found.are_behind.contains(&true)) {
            return Ok(false);
        }
        let mut seen = HashMap::<RouteValue, bool>::new();
        for KeyVersions { batch, are_behind } in versions.values() {
            for (record, is_behind) in key.read(self.principal(), batch).await?.iter().zip(are_behind) {
                if let Route::Value(key) = record.route
                    && seen.insert(key, *is_behind).is_some_and(|was_behind| was_behind || *is_behind)
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }
}

fn first_replaced(versions: &CallBatch) -> Option<Offset> {
    let mut offsets = HashMap::new();
    versions.records().flatten().find_map(|CallRecord { key, offset, .. }| offsets.insert(key?, offset))
}
