//! The slots of runs, which are their keys in the log.
//!
//! A changed run gives up its slot. At the end of a step it gets the lowest free one. So a queue never has more keys in
//! the log than it had runs at one time.

use std::collections::BTreeSet;

use super::RecordLocation;
use crate::queue::host::QueueResources;
use crate::queue::paged::PagedMap;
use crate::records::RunRecord;

/// Which slots are in use.
#[derive(Clone, Debug)]
pub(super) struct Slots {
    /// The ranges below `count` that have no run, including the outdated slots: the end of each range, by its start.
    free: PagedMap<u32, u32>,
    /// The slots whose stored runs are outdated.
    outdated: BTreeSet<u32>,
    count: u32,
}

/// The runs of a log, during its replay. Within a batch they can overlap, so the indexes wait for its end.
#[derive(Clone, Debug)]
pub(in crate::queue) struct ReplayedRuns {
    /// The log has the runs roughly in this order, so the replay seldom loads a page of these large entries.
    runs: PagedMap<(RecordLocation, u32), RunRecord>,
    locations: PagedMap<u32, RecordLocation>,
}

impl Slots {
    pub(super) fn new(resources: &QueueResources) -> Self {
        Self { free: PagedMap::new(resources), outdated: BTreeSet::new(), count: 0 }
    }

    /// Marks the slots of a log as used.
    pub(super) fn load(&mut self, replayed: &mut ReplayedRuns) {
        while let Some((slot, _)) = replayed.locations.pop_first() {
            if self.count < slot {
                self.free.insert(self.count, slot);
            }
            self.count = slot + 1;
        }
    }

    /// Returns the lowest free slot, which is then in use.
    pub(super) fn take(&mut self) -> u32 {
        let Some((slot, end)) = self.free.pop_first() else {
            self.count += 1;
            return self.count - 1;
        };
        if slot + 1 < end {
            self.free.insert(slot + 1, end);
        }
        self.outdated.remove(&slot);
        slot
    }

    pub(super) fn free(&mut self, slot: u32) {
        self.free.insert(slot, slot + 1);
        self.outdated.insert(slot);
    }

    /// Returns the slots that were freed since the last call, and are still free. Each needs a tombstone.
    pub(super) fn take_outdated(&mut self) -> BTreeSet<u32> {
        while let Some(&(start, end)) = self.free.last()
            && end == self.count
        {
            self.free.remove(start);
            self.count = start;
        }
        std::mem::take(&mut self.outdated)
    }

    /// Returns the memory that is left in use.
    pub(super) fn evict(&mut self) -> usize {
        self.free.evict();
        self.free.memory_bytes()
    }
}

impl ReplayedRuns {
    pub(in crate::queue) fn new(resources: &QueueResources) -> Self {
        Self { runs: PagedMap::new(resources), locations: PagedMap::new(resources) }
    }

    /// Replaces the run of a slot. `None` removes it.
    pub(in crate::queue) fn set(&mut self, slot: u32, run: Option<RunRecord>) {
        if let Some(location) = self.locations.remove(slot) {
            self.runs.remove((location, slot));
        }
        if let Some(run) = run {
            let location = (run.partition, run.offsets.start);
            self.locations.insert(slot, location);
            self.runs.insert((location, slot), run);
        }
    }

    /// Removes the run with the lowest location, and returns it with its slot.
    pub(super) fn pop_first(&mut self) -> Option<(u32, RunRecord)> {
        self.runs.pop_first().map(|((_, slot), run)| (slot, run))
    }
}
