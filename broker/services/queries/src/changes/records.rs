//! The records that replace some rows of one partition: tombstones, or the stored records with new values. Not here:
//! whether they are stored (`appends`).

use std::sync::Arc;

use levada_engine::{Decoder, Encoding, Origins, PartEncoding, ProduceError, ProduceRecord, RecordFault};
use levada_model::{Offset, PartitionIndex, Record, RecordPart, SchemaChoice, Timestamp};
use levada_processors::make_local;
use levada_sql::plan::RowEdit;

use super::selection::StoredRow;
use super::{Change, Row};
use crate::error::QueryCause;
use crate::key_index::KeyHash;
use crate::tombstones::{Search, tombstone_of};

/// What changes one row.
pub(super) struct Replacement {
    pub(super) key: Vec<u8>,
    pub(super) hash: KeyHash,
    pub(super) partition: PartitionIndex,
    /// The offset of the record that it replaces. None if the key has no row.
    pub(super) old: Option<Offset>,
    /// The records for the row's partition. A deleted row has a tombstone for each encoding of its key.
    pub(super) records: Vec<ProduceRecord>,
    /// The tombstones for the older values that other partitions have.
    pub(super) elsewhere: Vec<ProduceRecord>,
    /// The record of a row that is deleted.
    pub(super) deleted: Option<StoredRow>,
}

impl Change<'_> {
    pub(super) async fn replacements(&self, rows: Vec<(Row, StoredRow)>) -> Result<Vec<Replacement>, QueryCause> {
        let mut all: Vec<_> =
            rows.iter().map(|(row, _)| self.empty_replacement(&row.key, row.partition, Some(row.offset))).collect();
        if self.plan.edit.is_none() {
            let own = rows.iter().map(|(_, stored)| tombstone_of(&stored.record)).collect();
            self.add_tombstones(&mut all, own).await?;
            for (replacement, (_, stored)) in all.iter_mut().zip(rows) {
                replacement.deleted = Some(stored);
            }
            return Ok(all);
        }
        // Between partitions, the later timestamp decides which record is the row.
        let now = self.service.engine.now();
        let times: Vec<Timestamp> = rows.iter().map(|(_, stored)| stored.timestamp.max(now)).collect();
        for ((replacement, record), time) in all.iter_mut().zip(self.updated_records(rows).await?).zip(times) {
            let partition = Some(replacement.partition);
            replacement.records.push(ProduceRecord { record, timestamp: Some(time), partition });
        }
        Ok(all)
    }

    pub(super) fn empty_replacement(&self, key: &[u8], partition: PartitionIndex, old: Option<Offset>) -> Replacement {
        let hash = self.service.indexes.hasher.hash(key);
        Replacement {
            key: key.to_vec(),
            hash,
            partition,
            old,
            records: Vec::new(),
            elsewhere: Vec::new(),
            deleted: None,
        }
    }

    /// `own` has the tombstone for the stored key of each row. Another spelling of that key is another row, which stays
    /// unless the condition has selected it too.
    async fn add_tombstones(&self, all: &mut [Replacement], own: Vec<Record>) -> Result<(), QueryCause> {
        let mut tombstones = Vec::new();
        if let Some(search) = Search::new(&self.topic, self.form.clone(), None) {
            let found = search.run(self.service, self.who, &self.topic, own.clone()).await?.into_found();
            tombstones.extend(found.filter(|(index, partition, tombstone)| {
                *partition != all[*index].partition || tombstone.key != own[*index].key
            }));
        }
        tombstones.extend(own.into_iter().enumerate().map(|(index, record)| (index, all[index].partition, record)));
        let has_one_partition = self.topic.state().partitions().count() == 1;
        for (index, partition, mut record) in tombstones {
            if !has_one_partition {
                make_local(&mut record);
            }
            let row = &mut all[index];
            let list = if partition == row.partition { &mut row.records } else { &mut row.elsewhere };
            list.push(ProduceRecord { record, timestamp: None, partition: Some(partition) });
        }
        Ok(())
    }

    /// A value with a schema keeps that version. If the new values do not fit it, the row moves to the version of the
    /// table.
    async fn updated_records(&self, rows: Vec<(Row, StoredRow)>) -> Result<Vec<Record>, QueryCause> {
        let schemas = self.service.engine.schemas();
        let state = self.topic.state_full();
        let name = self.topic.name();
        let is_decoded = !self.plan.row.format.reads_stored()[1];
        let mut decoder = if is_decoded { schemas.decoder(name, state.config.schema_decode) } else { None };
        let plan = self.plan.clone();
        let edit_all = move || -> Result<_, String> {
            let edit = plan.edit.as_ref().expect("it is an UPDATE");
            let mut records = Vec::new();
            let mut encoding = Encoding::default();
            let mut origins = Vec::new();
            for (row, StoredRow { record: old, .. }) in rows {
                let (record, schema) = edit_record(edit, &row, &old, decoder.as_mut())?;
                if let Some(schema) = schema {
                    encoding.records.insert(records.len(), [None, Some(PartEncoding::Schema(schema))]);
                }
                records.push(record);
                origins.push(Some(Arc::new(old)));
            }
            Ok((records, Encoding { origins: Origins::Records { all: origins, may_move: false }, ..encoding }))
        };
        let edited = self.service.processors.slices(self.who).run(edit_all).await;
        let (records, mut encoding) = edited.map_err(|detail| self.invalid(detail))?;
        if encoding.records.is_empty() {
            return Ok(records);
        }
        let (records, faults) =
            schemas.encode(self.who, name, &state.config, &encoding.clone().into(), records).await?;
        if faults.is_empty() {
            return Ok(records);
        }
        let of_table = self.plan.edit.as_ref().and_then(|edit| edit.schema.as_ref()?.choice().id);
        for (index, _) in faults {
            if let Some([_, Some(PartEncoding::Schema(schema))]) = encoding.records.get_mut(&index) {
                schema.id = of_table;
            }
        }
        let (records, faults) = schemas.encode(self.who, name, &state.config, &encoding.into(), records).await?;
        if faults.is_empty() {
            return Ok(records);
        }
        let faults = faults.into_iter().map(|(index, fault)| (index, RecordFault::Schema(fault.into())));
        Err(ProduceError::Records(faults.collect()).into())
    }
}

/// The record with its new value. If the old value has a schema, the new one is the JSON for that schema.
fn edit_record(
    edit: &RowEdit,
    row: &Row,
    old: &Record,
    decoder: Option<&mut Decoder>,
) -> Result<(Record, Option<SchemaChoice>), String> {
    levada_model::cancellation_point();
    let stored = old.value.as_deref().unwrap_or_default();
    let mut text = Vec::new();
    let mut schema = None;
    if let Some(decoder) = decoder {
        let decoded = decoder.decode(RecordPart::Value, stored, old.frame_header(RecordPart::Value), &mut text);
        let decoded = decoded.map_err(|fault| format!("a row cannot be decoded: {fault}"))?;
        schema = decoded.map(|found| SchemaChoice { id: Some(found.id), message: found.message.map(str::to_owned) });
    }
    let value = edit.apply(&row.values, if schema.is_some() { &text } else { stored }, schema.is_some())?;
    let mut record = Record { value: Some(value.into()), ..old.clone() };
    if schema.is_some() {
        record.remove_frame_header(RecordPart::Value);
    }
    Ok((record, schema))
}
