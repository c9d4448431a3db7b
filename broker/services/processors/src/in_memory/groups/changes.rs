//! Lets a run that continues kept groups give only the rows of the groups that get records. So the work for a version
//! of a materialized view does not grow with its groups.

use bytes::Bytes;
use levada_model::Timestamp;
use levada_sql::{Faults, SqlAggregator};

use super::{Group, KeptGroups};
use crate::in_memory::MemoryRun;

/// What one run has done to the groups of earlier runs.
pub(super) struct ChangedGroups {
    /// Whether each of these groups has changed.
    is_changed: Vec<bool>,
    /// The indexes of the changed groups that have not given their new rows.
    pub(super) waiting: Vec<usize>,
    /// The rows that they had.
    replaced: Vec<Bytes>,
    pub(super) bytes: usize,
}

impl KeptGroups {
    /// The next run gives only the rows of new and changed groups. No row may depend on the clock.
    pub fn give_only_changes(&mut self) {
        let groups = &mut *self.0;
        groups.finished = groups.groups.len();
        let is_changed = vec![false; groups.finished];
        groups.changed =
            Some(Box::new(ChangedGroups { is_changed, waiting: Vec::new(), replaced: Vec::new(), bytes: 0 }));
    }
}

impl MemoryRun {
    /// The earlier rows of the changed groups, at the end of a run that has [given only
    /// changes](KeptGroups::give_only_changes). None after any other run.
    pub fn take_replaced_rows(&mut self) -> Option<Vec<Bytes>> {
        Some(self.state()?.groups.as_mut()?.changed.take()?.replaced)
    }
}

impl ChangedGroups {
    /// Call it before the group at this index gets a record.
    pub(super) fn note(&mut self, index: usize, group: &Group, sql: &SqlAggregator) {
        if self.is_changed.get_mut(index).is_none_or(|is_changed| std::mem::replace(is_changed, true)) {
            return;
        }
        self.waiting.push(index);
        // An earlier run has made the same row, and reported its faults.
        if let Ok(Some(row)) = sql.finish(&group.state, &group.key, None, &mut Faults::new(Timestamp(0))) {
            self.bytes += row.len() + size_of::<Bytes>();
            self.replaced.push(row);
        }
    }
}
