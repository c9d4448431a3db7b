//! The groups of a bounded `GROUP BY` without a window. Nothing is undone or stored, so their accumulators need no encoding, and
//! a record costs one look-up in a hash table.

use std::collections::HashMap;

use bytes::Bytes;
use levada_extension::ModuleCallError;
use levada_model::{Offset, Timestamp};
use levada_sql::{Faults, GroupState, SqlAggregator};
use levada_streams::Row;

use crate::steps::outcome::Output;

/// In the order of their first records.
#[derive(Default)]
pub(super) struct Groups {
    places: HashMap<Box<[u8]>, usize>,
    groups: Vec<Group>,
    /// The number of those that have given their rows.
    finished: usize,
    bytes: usize,
}

struct Group {
    key: Box<str>,
    state: GroupState,
    time: Timestamp,
}

impl Groups {
    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn has_rows(&self) -> bool {
        self.finished < self.groups.len()
    }

    /// Returns the offsets of the outputs that failed.
    pub(super) fn add(
        &mut self,
        sql: &SqlAggregator,
        outputs: &[Output],
        faults: &mut Faults,
    ) -> Vec<(Offset, ModuleCallError)> {
        let (mut scratch, mut failed) = (Vec::new(), Vec::new());
        for output in outputs {
            let place = self.places.get(&*output.group).copied().unwrap_or_else(|| self.insert(sql, &output.group));
            let Group { state, time, .. } = &mut self.groups[place];
            let (row, before) = (output.record.value.as_deref().unwrap_or_default(), state.memory_bytes());
            let added = sql.add(state, row, output.offset, &mut scratch, faults);
            failed.extend(added.err().map(|error| (output.offset, error)));
            (*time, self.bytes) = (output.timestamp.max(*time), self.bytes + state.memory_bytes() - before);
        }
        failed
    }

    /// Adds a group without records, and returns its place.
    fn insert(&mut self, sql: &SqlAggregator, key: &[u8]) -> usize {
        let group = Group { key: String::from_utf8_lossy(key).into(), state: sql.new_state(), time: Timestamp(0) };
        // Both tables may be half empty.
        self.bytes +=
            2 * (size_of::<Group>() + size_of::<(Box<[u8]>, usize)>() + key.len()) + group.state.memory_bytes();
        self.places.insert(key.into(), self.groups.len());
        self.groups.push(group);
        self.groups.len() - 1
    }

    /// The row of the next group. It has no value if it fails `HAVING`.
    pub(super) fn next_row(
        &mut self,
        sql: &SqlAggregator,
        faults: &mut Faults,
    ) -> Option<Result<Row, ModuleCallError>> {
        levada_model::give_way();
        let Group { key, state, time } = self.groups.get(self.finished)?;
        self.finished += 1;
        let value = sql.finish(state, key, None, faults);
        Some(value.map(|value| Row {
            key: (&**key).into(),
            window: None,
            timestamp: *time,
            value,
            accumulator: Bytes::new(),
        }))
    }
}
