//! What the join of a stream and a table knows about the versions that it lacks. Not here: the versions that it has
//! (`joiner`).

use levada_model::Timestamp;
use serde::{Deserialize, Serialize};

/// The versions that a table's topic had lost before a join began to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostVersions {
    /// A record with at most this timestamp may have replaced a version that is gone.
    pub replaced_until: Timestamp,
    /// Whether keys may be gone altogether, as after their tombstones have expired.
    pub lacks_keys: bool,
}

/// The part of an operator's progress that only this join has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableHistory {
    /// The last record of the topic that may have replaced a lost version has this timestamp.
    replaced_until: Option<Timestamp>,
    /// Before this time, the table may have had keys of which its topic has no row.
    unknown_before: i64,
    /// The latest time at which a row was deleted.
    last_deletion: i64,
}

impl LostVersions {
    /// What two partitions have lost together.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            replaced_until: self.replaced_until.max(other.replaced_until),
            lacks_keys: self.lacks_keys || other.lacks_keys,
        }
    }
}

impl TableHistory {
    pub(crate) fn is_whole(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn note_lost(&mut self, lost: LostVersions) {
        self.replaced_until = self.replaced_until.max(Some(lost.replaced_until));
        if lost.lacks_keys {
            self.unknown_before = self.unknown_before.max(lost.replaced_until.0);
        }
    }

    /// Notes a tombstone with this timestamp, which ends a row at `time`.
    pub(crate) fn note_deletion(&mut self, stored_at: Timestamp, time: i64) {
        self.last_deletion = self.last_deletion.max(time);
        if self.may_have_replaced(stored_at) {
            self.unknown_before = self.unknown_before.max(time);
        }
    }

    /// Whether a record with this timestamp may have replaced a version that the join has not read.
    pub(crate) fn may_have_replaced(&self, stored_at: Timestamp) -> bool {
        Some(stored_at) <= self.replaced_until
    }

    /// Whether a key that the state lacks may have had a row at this time. The versions that end before `open_from`
    /// are discarded.
    pub(crate) fn may_lack_keys_at(&self, time: i64, open_from: i64) -> bool {
        time < self.unknown_before.max(self.last_deletion.min(open_from - 1))
    }
}
