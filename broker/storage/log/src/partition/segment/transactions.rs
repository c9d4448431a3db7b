//! What one segment knows of transactions: read from its index file, completed by a walk, or built again from what is
//! open where it begins.

use std::io::ErrorKind;

use super::{Segment, WALK_WINDOW_BYTES};
use crate::StorageError;
use crate::partition::aborted::{AbortedIndex, OpenSet};
use crate::partition::state::State;
use crate::partition::walk::{BatchBoundary, Step};

impl Segment {
    /// Prepares an empty segment that continues the one before.
    pub(in crate::partition) fn follow(&self, state: &State, before: &Self) -> Result<(), StorageError> {
        let open = before.with_aborted(state, |aborted| aborted.open().clone())?;
        *self.aborted.lock() = Some(AbortedIndex::begin(self.base_offset, open));
        Ok(())
    }

    /// Reads what is known of aborted transactions. If it is not in memory, it is read, completed or built again.
    pub(in crate::partition) fn with_aborted<T>(
        &self,
        state: &State,
        read: impl FnOnce(&AbortedIndex) -> T,
    ) -> Result<T, StorageError> {
        let mut aborted = self.aborted.lock();
        if aborted.is_none() {
            let from_file = self.read_index(state)?.take_aborted();
            *aborted = Some(self.complete_aborted(state, from_file)?);
        }
        Ok(read(aborted.as_ref().expect("loaded above")))
    }

    /// Completes the transactions of the index file by a walk from where they end, or from the start of the segment and
    /// what is open there.
    pub(super) fn complete_aborted(
        &self,
        state: &State,
        from_file: Option<AbortedIndex>,
    ) -> Result<AbortedIndex, StorageError> {
        let mut aborted = match from_file {
            Some(known) if self.is_boundary(state, known.end())? => known,
            _ => AbortedIndex::begin(self.base_offset, self.open_before(state)?),
        };
        let mut walk = self.walk(state, aborted.end(), WALK_WINDOW_BYTES)?;
        while let Some(step) = walk.next().map_err(StorageError::at("read", &self.log_path))? {
            match step {
                Step::Batch(position, batch) => aborted.note(position, &batch),
                Step::Gap(damage) => {
                    state.report(damage);
                    aborted.skip_to(walk.boundary());
                }
            }
        }
        if state.plants.forget_aborted {
            aborted.forget();
        }
        Ok(aborted)
    }

    /// The transactions that are open where the segment begins, as the segments before it know.
    pub(in crate::partition) fn open_before(&self, state: &State) -> Result<OpenSet, StorageError> {
        let segments = state.segments();
        let earlier = &segments[..segments.partition_point(|segment| segment.base_offset < self.base_offset)];
        let Some(before) = earlier.last() else { return Ok(OpenSet::default()) };
        if before.next_offset() != self.base_offset {
            // A compaction has replaced both by another one.
            return Err(StorageError::at("open", &self.log_path)(ErrorKind::NotFound.into()));
        }
        // From the last one that needs no other on, so that however many lost their index, they do not wait for each
        // other in a chain.
        let mut from = earlier.len();
        while from > 0 {
            from -= 1;
            if earlier[from].knows_aborted(state)? {
                break;
            }
        }
        let mut open = OpenSet::default();
        for segment in &earlier[from..] {
            open = segment.with_aborted(state, |aborted| aborted.open().clone())?;
            state.note_used(segment);
        }
        Ok(open)
    }

    /// Whether what it knows of transactions needs no earlier segment.
    fn knows_aborted(&self, state: &State) -> Result<bool, StorageError> {
        if self.aborted.lock().is_some() {
            return Ok(true);
        }
        match self.read_index(state)?.take_aborted() {
            Some(known) => self.is_boundary(state, known.end()),
            None => Ok(false),
        }
    }

    /// Whether the log has a batch with that offset there, or ends there.
    fn is_boundary(&self, state: &State, boundary: BatchBoundary) -> Result<bool, StorageError> {
        let is_end = boundary.offset == self.next_offset() && boundary.position == self.bytes(state)?;
        Ok(is_end || self.is_proven(state, boundary)?)
    }
}
