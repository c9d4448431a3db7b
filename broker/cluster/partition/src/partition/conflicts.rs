//! The search of a conditional append for records of its own keys. The owner runs it while it holds the log, so no
//! record can come between the search and the append. Not here: the check of an expected offset (`levada_log`).

use std::collections::HashSet;

use bytes::Bytes;
use levada_log::{Batch, BatchBuf};
use levada_model::Offset;
use serde::{Deserialize, Serialize};

use crate::Partition;

/// Other appends wait during a search. So one that needs more bytes counts as a conflict, and its client reads the
/// records itself.
const SEARCH_BYTES_MAX: usize = 64 << 20;
const READ_BYTES: usize = 1 << 20;
/// The start of a key with a schema: a zero, and the id of the schema.
const FRAME_BYTES: usize = 5;

/// The records at or after an append's expected offset that make the append fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Conflicts {
    /// Every record conflicts.
    #[default]
    All,
    /// Records conflict if they have a key of the append's first batch, also in an open or aborted transaction.
    SameKeys,
    /// Like `SameKeys`, whichever version of a schema the frame of a key names.
    SameFramedKeys,
}

struct Search {
    conflicts: Conflicts,
    keys: HashSet<Bytes>,
    from: Offset,
    read_bytes: usize,
}

impl Conflicts {
    /// Whether it is [`All`](Self::All), which needs no search.
    pub fn is_all(&self) -> bool {
        *self == Self::All
    }

    fn compared_part(self, key: &Bytes) -> Bytes {
        let has_frame = self == Self::SameFramedKeys && key.len() >= FRAME_BYTES && key[0] == 0;
        key.slice(if has_frame { FRAME_BYTES } else { 0 }..)
    }
}

impl Partition {
    /// Whether the log, followed by `staged`, has no record from `from` on that conflicts with `batch`. It is false if
    /// that is not certain. Blocks.
    pub(super) fn lacks_keys_of(&self, batch: &BatchBuf, conflicts: Conflicts, from: Offset, staged: &[Batch]) -> bool {
        let written_end = self.log_end();
        let end = staged.last().map_or(written_end, |last| last.header().next_offset());
        if from >= end {
            return from == end;
        }
        if from < self.local_start().max(self.dropped_end()) {
            return false;
        }
        let Some(mut search) = Search::new(batch, conflicts, from) else { return false };
        let mut next = from;
        while next < written_end {
            let cached = self.tail.read(next, READ_BYTES, written_end);
            let Ok(chunk) = cached.map_or_else(|| self.reader.read(next, READ_BYTES, written_end), Ok) else {
                return false;
            };
            if chunk.next_offset <= next || !chunk.batches.iter().all(|stored| search.passes(stored)) {
                return false;
            }
            next = chunk.next_offset;
        }
        staged.iter().all(|stored| search.passes(stored))
    }
}

impl Search {
    fn new(batch: &BatchBuf, conflicts: Conflicts, from: Offset) -> Option<Self> {
        let batch = Batch::parse(&mut Bytes::copy_from_slice(batch.bytes())).ok()?;
        let keys = batch.records().ok()?.map(|own| Some(conflicts.compared_part(&own.ok()?.record.key?)));
        Some(Self { conflicts, keys: keys.collect::<Option<_>>()?, from, read_bytes: 0 })
    }

    /// Whether a batch has none of the keys.
    fn passes(&mut self, batch: &Batch) -> bool {
        if batch.header().is_control() {
            return true;
        }
        let Ok(mut records) = batch.records() else { return false };
        records.all(|stored| {
            let Ok(stored) = stored else { return false };
            if stored.offset < self.from {
                return true;
            }
            self.read_bytes += size_of_val(&stored) + stored.record.size_bytes();
            self.read_bytes <= SEARCH_BYTES_MAX
                && stored.record.key.is_none_or(|key| !self.keys.contains(&self.conflicts.compared_part(&key)))
        })
    }
}
