//! The join of two tables on the key of the right one. All parts are endless.
//!
//! A right group has its row at the start 0. Then come its *referrers*, the left rows with their keys, each with a
//! sequence number as its start. So a right change reads only one group. A left group has a *link*: the foreign key,
//! with the same sequence number. Without a foreign key, it has the left row at the start 0.

use std::iter;
use std::ops::Range;

use levada_model::Timestamp;
use levada_model::limits::GROUP_KEY_BYTES_MAX;

use super::{Joiner, Probe, Side, tombstone};
use crate::options::JoinShape;
use crate::pairs::Pair;
use crate::store::{Bounds, GroupPart, Slot, put_sized, take_sized};

const ROW: Bounds = Bounds::ENDLESS;
const REFERRERS: Range<Bounds> = Bounds::endless(1)..Bounds::MAX;

impl Joiner<'_> {
    /// Adds a record of the left table.
    pub(super) fn add_referrer(&mut self, key: &str, foreign_key: Option<&str>, probe: Probe<'_>) {
        let slot = self.open(Side::Left.tag(), key);
        let old_bounds = self.store.load_last_part(slot).map(|part| part.bounds);
        if old_bounds.is_none() && probe.row.is_none() {
            return;
        }
        // The right table cannot have a longer key.
        let foreign_key = foreign_key.filter(|key| probe.row.is_some() && key.len() <= GROUP_KEY_BYTES_MAX);
        let right = foreign_key.map(|key| self.open(Side::Right.tag(), key));
        let old_right = self.follow_link(slot);
        if self.gives_changes() {
            old_right.into_iter().chain(right).for_each(|slot| self.store.load(slot, ROW.alone()));
            let [old_partner, partner] = [old_right, right].map(|slot| self.store.part(slot?, ROW));
            let is_outer = Side::Left.is_outer(self.kind);
            if probe.row.is_some() && (partner.is_some() || is_outer) {
                let pair = probe.pair(key, Side::Left, partner);
                self.outcome.pairs.push(Pair { time: self.time_of(&pair, probe.time), ..pair });
            } else if old_partner.is_some() || is_outer {
                self.outcome.pairs.push(tombstone(probe.pair(key, Side::Left, old_partner)));
            }
        }
        let kept = if right == old_right { old_bounds } else { None };
        if kept.is_none()
            && let Some(bounds) = old_bounds
        {
            iter::once(slot).chain(old_right).for_each(|slot| self.store.remove(slot, bounds));
        }
        let (Some(right), Some(row)) = (right, probe.row) else {
            self.set_row(slot, ROW, probe);
            return;
        };
        let bounds = kept.unwrap_or_else(|| Bounds::endless(self.progress.next_sequence()));
        if kept.is_none() {
            self.store.insert(slot, Probe { row: foreign_key.map(str::as_bytes), ..probe }.part(bounds));
        }
        self.bytes.clear();
        put_sized(&mut self.bytes, key.as_bytes());
        self.bytes.extend_from_slice(row);
        self.store.insert(right, Probe { row: Some(&self.bytes), ..probe }.part(bounds));
    }

    /// Adds a record of the right table.
    pub(super) fn add_referenced(&mut self, key: &str, probe: Probe<'_>) {
        let slot = self.open(Side::Right.tag(), key);
        if probe.row.is_none() && self.store.load_part(slot, ROW).is_none() {
            return;
        }
        self.set_row(slot, ROW, probe);
        if self.gives_changes() {
            self.fan_out(slot, REFERRERS, probe);
        }
    }

    /// Returns the first referrer that does not fit into this run.
    pub(super) fn pair_with_referrers(
        &mut self,
        slot: Slot,
        referrers: Range<Bounds>,
        probe: Probe<'_>,
    ) -> Option<Bounds> {
        let has_rows = probe.row.is_some() || Side::Left.is_outer(self.kind);
        for referrer in self.store.parts(slot, referrers) {
            if !self.has_room_for_pair() {
                return Some(referrer.bounds);
            }
            let (key, row) = split_referrer(referrer);
            let pair = probe.pair(key, Side::Right, Some(referrer));
            let pair = Pair { left: Some(row), time: self.time_of(&pair, referrer.origin.newest), ..pair };
            self.outcome.pairs.push(if has_rows { pair } else { tombstone(pair) });
        }
        None
    }

    /// Gives the current rows of the left rows that a group has.
    pub(super) fn list_referrers(&mut self, slot: Slot) {
        let (side, key) = Side::of_group(self.store.key(slot));
        let row = self.store.part(slot, ROW).cloned();
        match (side, row, Side::Left.is_outer(self.kind)) {
            (Side::Left, Some(row), true) => self.outcome.pairs.push(Probe::stored(&row).pair(key, side, None)),
            (Side::Right, Some(row), _) => self.fan_out(slot, REFERRERS, Probe::stored(&row)),
            (Side::Right, None, true) => self.fan_out(slot, REFERRERS, Probe { row: None, time: 0, record: None }),
            _ => (),
        }
    }

    fn time_of(&self, pair: &Pair<'_>, left_time: i64) -> Timestamp {
        let keeps_left_time = self.shape() == Some(JoinShape::ForeignKey { keeps_left_time: true });
        if keeps_left_time { Timestamp(left_time) } else { pair.time }
    }

    /// The right group that has the row of a left group, in memory.
    fn follow_link(&mut self, slot: Slot) -> Option<Slot> {
        let link = self.store.load_last_part(slot).filter(|part| part.bounds != ROW)?;
        let key = str::from_utf8(link.accumulator.as_ref()?).ok()?;
        self.name.clear();
        self.name.extend([Side::Right.tag(), key]);
        // It is read alone, because the next records do not name their old foreign keys.
        Some(self.store.open(&self.name, iter::empty()))
    }
}

/// The key and the row.
fn split_referrer(part: &GroupPart) -> (&str, &[u8]) {
    let mut row = part.accumulator.as_deref().unwrap_or_default();
    let key = take_sized(&mut row).ok().and_then(|key| str::from_utf8(key).ok());
    (key.expect("a referrer begins with its key"), row)
}
