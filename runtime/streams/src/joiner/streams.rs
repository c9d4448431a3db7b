//! The join of two streams. A record is a part that ends at the time of its last possible partner, so the partners of a
//! record are one range of a group. The part's start is a sequence number. It is a window while it must give a pair
//! when it closes.

use std::ops::Range;

use levada_extension::GroupWindow;
use levada_model::Timestamp;

use super::{Joiner, Probe, Side};
use crate::options::JoinKind;
use crate::store::{Bounds, GroupPart, Slot};
use crate::types::LateRecord;

impl Joiner<'_> {
    /// The partners of the record are at most `before` earlier and `after` later.
    pub(super) fn add_to_streams(&mut self, key: &str, side: Side, probe: Probe<'_>, (before, after): (i64, i64)) {
        let time = probe.time;
        let open_from = self.progress.open_from;
        if time < open_from {
            self.outcome.late.push(LateRecord {
                index: self.outcome.used,
                windows: vec![GroupWindow { start: Timestamp((time - before).max(0)), end: Timestamp(time + after) }],
                stream_time: Timestamp(self.progress.stream_time.unwrap_or(0)),
            });
        }
        // The part of a partner ends `before` after its own time.
        let partners = Bounds::ending_in(time.max(open_from)..time + after + before + 1);
        let other = self.find(side.other().tag(), key);
        let other = other.filter(|slot| self.store.load_first_part(*slot, partners.clone()).is_some());
        let is_unmatched = other.is_none() && side.is_outer(self.kind);
        if time + after >= open_from {
            let slot = self.open(side.tag(), key);
            let bounds = Bounds { start: self.progress.next_sequence(), end: time + after };
            self.store.insert(slot, GroupPart { is_window: is_unmatched, ..probe.part(bounds) });
        } else if is_unmatched {
            self.outcome.pairs.push(probe.pair(key, side, None));
        }
        if let Some(slot) = other {
            self.fan_out(slot, partners, probe);
        }
    }

    /// Returns the first partner that does not fit into this run.
    pub(super) fn pair_with_records(
        &mut self,
        slot: Slot,
        partners: Range<Bounds>,
        probe: Probe<'_>,
    ) -> Option<Bounds> {
        let (side, key) = Side::of_group(self.store.key(slot));
        let mut matched = Vec::new();
        let mut rest = None;
        for partner in self.store.parts(slot, partners) {
            if !self.has_room_for_pair() {
                rest = Some(partner.bounds);
                break;
            }
            self.outcome.pairs.push(probe.pair(key, side.other(), Some(partner)));
            if partner.is_window {
                matched.push(partner.bounds);
            }
        }
        matched.into_iter().for_each(|bounds| self.store.edit(slot, bounds).1.is_window = false);
        rest
    }

    /// Closes the next record of the backlog, in the order of end and arrival. An outer one without a partner gives its
    /// pair.
    pub(super) fn close_next_record(&mut self) {
        let Some((bounds, slot)) = self.next_closing() else {
            self.progress.finish_before(self.progress.open_from, &self.options.windows());
            return self.store.find_saved_end(self.progress.open_from);
        };
        let (side, key) = Side::of_group(self.store.key(slot));
        if side.is_outer(self.kind)
            && let Some(part) = self.store.part(slot, bounds).filter(|part| part.is_window)
        {
            self.outcome.pairs.push(Probe::stored(part).pair(key, side, None));
        }
        (self.progress.emitted_before, self.progress.emitted_sequence) = (bounds.end, bounds.start + 1);
    }

    /// The next record that closes. It leaves out evicted records of a side that is not outer.
    fn next_closing(&mut self) -> Option<(Bounds, Slot)> {
        let kind = Some(self.kind).filter(|kind| *kind != JoinKind::Inner)?;
        let is_outer = |name: &str| Side::of_group(name).0.is_outer(kind);
        self.store.next_ending_in(self.progress.closing_bounds(), &mut self.loaded_before, is_outer)
    }
}
