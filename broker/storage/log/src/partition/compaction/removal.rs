//! What compaction has removed from a log, for the readers that need its history. Not here: how a pass finds that out
//! (`rewrite`), and how it is stored (`checkpoint`).

use levada_model::{Offset, Timestamp};
use serde::{Deserialize, Serialize};

use crate::Batch;
use crate::partition::reader::LogReader;

/// How much of a log is searched for holes if its checkpoint does not say what was removed.
const ESTIMATE_BYTES_MAX: usize = 8 << 20;

/// The committed records that compaction has removed from a log. Aborted records and markers do not count. The default
/// is a log that has its whole history. The field names are part of backups and of peer messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The offset after the last removed record.
    pub end: Offset,
    /// The offset after the last tombstone that has expired.
    pub tombstones_end: Offset,
    /// No removed record was replaced by a record with a later timestamp.
    pub replaced_until: Timestamp,
}

impl Removal {
    /// Describes a log that may have lost any record before `now`.
    pub fn unknown(now: Timestamp) -> Self {
        Self { end: Offset(u64::MAX), tombstones_end: Offset(u64::MAX), replaced_until: now }
    }

    /// The part that concerns a copy of these batches, which lacks records only where they have holes.
    #[must_use]
    pub fn within(self, batches: &[Batch]) -> Self {
        let last_with_holes = batches.iter().map(Batch::header).rfind(|header| header.has_holes());
        self.below(last_with_holes.map_or(Offset(0), |header| header.next_offset()))
    }

    /// All that either of them has removed.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self {
            end: self.end.max(other.end),
            tombstones_end: self.tombstones_end.max(other.tombstones_end),
            replaced_until: self.replaced_until.max(other.replaced_until),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.end == Offset(0)
    }

    fn below(self, end: Offset) -> Self {
        let below = Self { end: self.end.min(end), tombstones_end: self.tombstones_end.min(end), ..self };
        if below.is_empty() { Self::default() } else { below }
    }
}

impl LogReader {
    /// What compaction has removed, here or in the log from which this one was copied.
    pub fn removal(&self) -> Removal {
        self.state().compaction().removal.unwrap_or_default()
    }

    /// What compaction may have removed from a log that an older release has written. None if it has never been
    /// compacted, so that no file was read.
    pub(in crate::partition) fn estimate_removal(&self, last_append: Timestamp) -> Option<Removal> {
        let progress = self.state().compaction();
        let start = self.log_start();
        let end = self.state().log_end();
        let compacted_end = progress.first_dirty.max(progress.dropped_end);
        // A copy of a compacted log has holes before its own first pass.
        if start >= end || (compacted_end <= start && progress.options.is_none()) {
            return None;
        }
        let any = Removal { tombstones_end: progress.dropped_end, ..Removal::unknown(last_append) };
        let Ok(chunk) = self.read_stored(start, ESTIMATE_BYTES_MAX, end) else { return Some(any.below(compacted_end)) };
        let unread = if chunk.next_offset < compacted_end { any.below(compacted_end) } else { Removal::default() };
        Some(any.within(&chunk.batches).union(unread))
    }
}
