//! The join of a stream and a table. A group has the versions of a key's row: each one is valid from its start to
//! before its end.
//!
//! The current row is endless. The first row starts at 0, because a table is often loaded after its stream. A part
//! without a row is the time between a deletion and the next row. A record whose version is gone is late: it never gets
//! a newer row instead.

use levada_extension::GroupWindow;
use levada_model::Timestamp;

use super::{Joiner, Probe, Side};
use crate::pairs::Pair;
use crate::store::{Bounds, GroupPart};
use crate::types::{KeyedRecord, LateRecord, Role};

impl Joiner<'_> {
    /// Joins a record of the stream.
    pub(super) fn look_up(&mut self, key: &str, probe: Probe<'_>) {
        let time = probe.time.max(0);
        let later = Bounds::first_with_end(self.progress.open_from.max(time + 1))..Bounds::MAX;
        let found = self.find("", key).and_then(|slot| Some((slot, self.store.load_first_part(slot, later)?.bounds)));
        let version = found.and_then(|(slot, bounds)| self.store.part(slot, bounds));
        let is_gone = match version {
            Some(version) if version.bounds.start > time => true,
            Some(version) if version.bounds.start > 0 || version.origin.newest <= time => false,
            // The key may have had a row at that time, of which a deletion has left nothing.
            _ => self.progress.history.may_lack_keys_at(time, self.progress.open_from),
        };
        if is_gone {
            return self.outcome.late.push(LateRecord {
                index: self.outcome.used,
                windows: vec![GroupWindow { start: Timestamp(time), end: Timestamp(time) }],
                stream_time: Timestamp(self.progress.stream_time.unwrap_or(0)),
            });
        }
        let pair = Pair { time: Timestamp(probe.time), ..probe.pair(key, Side::Left, version) };
        if pair.right.is_some() || Side::Left.is_outer(self.kind) {
            self.outcome.pairs.push(pair);
        }
    }

    /// Adds a record of the table. A copy counts only if the state has nothing for its key.
    pub(super) fn add_version(&mut self, record: &KeyedRecord<'_>, probe: Probe<'_>) {
        let slot = self.open("", record.group);
        let is_copy = record.role == Role::Copy;
        // A part that has expired is in the store until the next commit.
        let last = self.store.load_last_part(slot).filter(|last| last.bounds.end >= self.progress.open_from);
        let (start, time) = match last.cloned() {
            None if is_copy => (0, 0),
            None if self.progress.history.may_have_replaced(record.stored_at) => (probe.time, probe.time),
            None => (0, probe.time),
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
        match probe.row {
            Some(_) => self.store.insert(slot, Probe { time, ..probe }.part(Bounds::endless(start))),
            None if start > 0 => self.progress.history.note_deletion(record.stored_at, time),
            None => (),
        }
    }
}

fn is_copy_of(part: &GroupPart, probe: Probe<'_>) -> bool {
    part.bounds == Bounds::ENDLESS && part.origin.newest == 0 && part.accumulator.as_deref() == probe.row
}
