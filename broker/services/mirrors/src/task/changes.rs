//! Writes the changes of rows as records. Not here: transactions, and when to commit (`follow`).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use levada_postgres::{Change, Relation, StreamMessage, Tuple};

use super::halt::Halt;
use super::open_keys::{LastRecord, OpenKeys};
use super::tables::{LiveTable, Tables};
use super::writer::Writer;
use crate::context::MirrorContext;

/// The maximum number of bytes of previous values that are read together.
const READ_AHEAD_BYTES: usize = 8 << 20;

/// The methods take the id that a table has in the database. They skip the changes of marked and failed tables, and of
/// those that the next check of the catalog will find.
pub(super) struct ChangeWriter<'a> {
    context: &'a MirrorContext,
    pub(super) writer: &'a mut Writer,
    pub(super) tables: Tables,
    pub(super) open_keys: OpenKeys,
    /// The id of the database's transaction with the present change.
    pub(super) xid: u32,
    /// The indexes of the live tables, by table id.
    indexes: BTreeMap<u32, usize>,
    /// The tables that the stream describes with other columns.
    mismatched_tables: BTreeSet<u32>,
    /// The table or partition that the stream has described since the last change.
    described: Option<u32>,
    /// The key that the row of the present change had.
    old_key: Vec<u8>,
}

impl<'a> ChangeWriter<'a> {
    pub(super) fn new(context: &'a MirrorContext, writer: &'a mut Writer, tables: Tables) -> Self {
        let ids = tables.live.iter().map(|table| table.stored.description.id);
        Self {
            context,
            writer,
            indexes: ids.zip(0..).collect(),
            tables,
            open_keys: OpenKeys::default(),
            xid: 0,
            mismatched_tables: BTreeSet::new(),
            described: None,
            old_key: Vec::new(),
        }
    }

    /// Whether the descriptions have this table with these columns, or this partition.
    pub(super) fn expects(&self, relation: &Relation) -> bool {
        match self.indexes.get(&relation.id) {
            Some(index) => self.tables.live[*index].stored.description.matches(relation),
            None => self.tables.live.iter().any(|table| table.stored.description.partitions.contains(&relation.id)),
        }
    }

    pub(super) fn describe(&mut self, relation: &Relation) {
        self.described = Some(relation.id);
        let Some(index) = self.indexes.get(&relation.id) else { return };
        if self.tables.live[*index].stored.description.matches(relation) {
            self.mismatched_tables.remove(&relation.id);
        } else {
            self.mismatched_tables.insert(relation.id);
        }
    }

    pub(super) fn truncate(&mut self, ids: &[u32]) -> Result<(), Halt> {
        self.described = None;
        let mut tables = ids.iter().filter_map(|id| Some(&self.tables.live[*self.indexes.get(id)?]));
        tables.find(|table| table.copy_cause.is_none()).map_or(Ok(()), |table| Err(table.halt("it was truncated")))
    }

    pub(super) fn delete(&mut self, id: u32, old: Tuple<'_>) -> Result<(), Halt> {
        let Some(index) = self.followed(id)? else { return Ok(()) };
        self.read_old_key(index, old)?;
        let table = &mut self.tables.live[index];
        self.tables.is_changed |= table.stored.cut_rows.note(&self.old_key, &[], &[]);
        self.open_keys.note(index, &self.old_key, self.writer.write(index, &self.old_key, None));
        Ok(())
    }

    /// An insert or an update. The `later` messages have arrived after it.
    pub(super) async fn put(
        &mut self,
        id: u32,
        old: Option<Tuple<'_>>,
        new: Tuple<'_>,
        later: &VecDeque<StreamMessage>,
    ) -> Result<(), Halt> {
        let Some(index) = self.followed(id)? else { return Ok(()) };
        let needs_previous = new.needs_previous(old);
        if needs_previous || old.is_some() {
            self.read_old_key(index, old.unwrap_or(new))?;
        }
        let previous = if needs_previous { Some(Box::pin(self.previous_value(index, later)).await?) } else { None };
        let LiveTable { topic, converter, stored, .. } = &mut self.tables.live[index];
        let row = converter.changed(new, old, previous.as_deref());
        let row = row.map_err(|error| Halt::NeedsCopy(topic.name().clone(), error.to_string()))?;
        if old.is_some() && row.key != self.old_key {
            self.tables.is_changed |= stored.cut_rows.note(&self.old_key, &[], &[]);
            self.open_keys.note(index, &self.old_key, self.writer.write(index, &self.old_key, None));
        }
        self.tables.is_changed |= stored.cut_rows.note(row.key, row.left_out, &stored.description.columns);
        self.open_keys.note(index, row.key, self.writer.write(index, row.key, Some(row.value)));
        if needs_previous {
            self.open_keys.keep_value(index, row.key, row.value);
        }
        Ok(())
    }

    /// The index of the table of a change, if its changes are written.
    fn followed(&mut self, id: u32) -> Result<Option<usize>, Halt> {
        let described = self.described.take();
        let Some(&index) = self.indexes.get(&id) else { return Ok(None) };
        let table = &mut self.tables.live[index];
        if table.copy_cause.is_some() {
            return Ok(None);
        }
        if self.mismatched_tables.contains(&id) {
            return Err(table.halt("its columns have changed"));
        }
        let Some(partition) = described.filter(|other| *other != id) else { return Ok(Some(index)) };
        // No description shows a partition that was attached and detached again between two checks.
        if !table.stored.description.partitions.contains(&partition) {
            return Err(table.halt("its partitions have changed"));
        }
        if let Some(creator) = table.stored.new_partitions.remove(&partition) {
            self.tables.is_changed = true;
            // The creator may be a subtransaction, whose id is higher than that of its transaction.
            if creator.wrapping_sub(self.xid).cast_signed() >= 0 {
                return Err(table.halt("it has a new partition with rows"));
            }
        }
        Ok(Some(index))
    }

    fn read_old_key(&mut self, index: usize, tuple: Tuple<'_>) -> Result<(), Halt> {
        let table = &mut self.tables.live[index];
        match table.converter.key(tuple) {
            Ok(key) => key.clone_into(&mut self.old_key),
            Err(error) => return Err(table.halt(error)),
        }
        Ok(())
    }

    /// The value of the last record of the old key. If that takes a read, it also reads those for the `later` updates.
    async fn previous_value(&mut self, index: usize, later: &VecDeque<StreamMessage>) -> Result<Bytes, Halt> {
        let is_just_written = match self.open_keys.find(index, &self.old_key) {
            LastRecord::Value(value) => return Ok(value),
            LastRecord::Open(offset) => !self.writer.has_stored(index, offset),
            LastRecord::Committed | LastRecord::Unknown => false,
        };
        self.read_values(index, vec![self.old_key.clone()]).await?;
        let table = &mut self.tables.live[index];
        let LastRecord::Value(value) = self.open_keys.find(index, &self.old_key) else {
            return Err(table.halt("an update omits a large value, and the row's previous record is not known"));
        };
        // If each update follows the insert of its row, the later ones have no previous record yet.
        if !is_just_written {
            let keys = later.iter().filter_map(|message| key_with_omitted_value(table, message));
            let keys: Vec<_> = keys.take(READ_AHEAD_BYTES / value.len()).collect();
            self.open_keys.make_room(keys.len() * value.len());
            self.read_values(index, keys).await?;
        }
        Ok(value)
    }

    /// Gives `open_keys` the last values of some keys, with one look-up in the index, and reads in the topic's order.
    async fn read_values(&mut self, index: usize, mut keys: Vec<Vec<u8>>) -> Result<(), Halt> {
        let mut offsets = Vec::new();
        keys.retain(|key| {
            let last = self.open_keys.find(index, key);
            if let LastRecord::Open(offset) = last {
                offsets.push(offset);
            }
            last == LastRecord::Committed
        });
        if !keys.is_empty() {
            let MirrorContext { queries, owner, .. } = self.context;
            let table = &self.tables.live[index];
            let found =
                queries.stored_offsets(owner.principal(), &table.topic, self.writer.committed_end(index), &keys);
            let halt = |error| table.halt(format!("the previous record of a row cannot be found: {error}"));
            offsets.extend(found.await.map_err(halt)?);
        }
        offsets.sort_unstable();
        let mut unread = &offsets[..];
        let mut bytes = 0;
        while !unread.is_empty() && bytes < READ_AHEAD_BYTES {
            let mut last_read = unread[0];
            for read in self.writer.read_back(index, unread).await? {
                last_read = read.offset;
                if let Some((key, value)) = read.record.key.zip(read.record.value) {
                    bytes += value.len();
                    self.open_keys.keep_read_value(index, &key, &value);
                }
            }
            unread = &unread[unread.partition_point(|offset| *offset <= last_read)..];
        }
        Ok(())
    }
}

/// The old key of an update of this table that needs its previous record. An invalid message fails when it is applied.
fn key_with_omitted_value(table: &mut LiveTable, message: &StreamMessage) -> Option<Vec<u8>> {
    let StreamMessage::Data(bytes) = message else { return None };
    match Change::parse(bytes).ok()? {
        Change::Update { table: id, old, new } if id == table.stored.description.id && new.needs_previous(old) => {
            table.converter.key(old.unwrap_or(new)).ok().map(<[u8]>::to_vec)
        }
        _ => None,
    }
}
