//! The join of a stream and a table. A group has the versions of a key's row: each one is valid from its start to
//! before its end.
//!
//! The current row is endless. The first row starts at 0, because a table is often loaded after its stream. A part
//! without a row is the time between a deletion and the next row.

use levada_model::Timestamp;

use super::{Joiner, Probe, Side};
use crate::pairs::Pair;
use crate::store::{Bounds, GroupPart};

impl Joiner<'_> {
    /// Joins a record of the stream. If the row of its time is gone, it gets the current row.
    pub(super) fn look_up(&mut self, key: &str, probe: Probe<'_>) {
        let time = probe.time.max(0);
        let version = self.find("", key).and_then(|slot| {
            let parts = &self.store.group(slot).parts;
            let current = parts.last().filter(|part| part.bounds.is_endless());
            if current.is_some_and(|current| current.bounds.start <= time) {
                return current;
            }
            let mut replaced = self.store.group(slot).ending_in(self.progress.open_from.max(time + 1)..i64::MAX);
            replaced.next().filter(|part| part.bounds.start <= time).or(current)
        });
        let pair = Pair { time: Timestamp(probe.time), ..probe.pair(key, Side::Left, version) };
        if pair.right.is_some() || Side::Left.is_outer(self.kind) {
            self.outcome.pairs.push(pair);
        }
    }

    /// Adds a record of the table. A copy counts only if the state has nothing for its key.
    pub(super) fn add_version(&mut self, key: &str, probe: Probe<'_>, is_copy: bool) {
        let slot = self.open("", key);
        // A part that has expired is in the store until the next commit.
        let last = self.store.group(slot).parts.last().filter(|last| last.bounds.end >= self.progress.open_from);
        let (start, time) = match last.cloned() {
            None => (0, if is_copy { 0 } else { probe.time }),
            Some(_) if is_copy => return,
            // The record that was copied needs no second part.
            Some(copy) if is_copy_of(&copy, probe) => (0, probe.time),
            Some(current) if current.bounds.is_endless() => {
                let time = probe.time.max(current.origin.newest);
                self.store.remove(slot, current.bounds);
                self.store.insert(slot, GroupPart { bounds: Bounds { end: time, ..current.bounds }, ..current });
                (time, time)
            }
            Some(deleted) => {
                let time = probe.time.max(deleted.bounds.end);
                if probe.row.is_some() {
                    let bounds = Bounds { start: deleted.bounds.end, end: time };
                    self.store.insert(slot, Probe { row: None, ..probe }.part(bounds));
                }
                (time, time)
            }
        };
        if probe.row.is_some() {
            self.store.insert(slot, Probe { time, ..probe }.part(Bounds::endless(start)));
        }
    }
}

fn is_copy_of(part: &GroupPart, probe: Probe<'_>) -> bool {
    part.bounds == Bounds::ENDLESS && part.origin.newest == 0 && part.accumulator.as_deref() == probe.row
}
