//! A group and its parts, as values. Not here: where they are kept, and their old values (`store`).

use std::ops::Range;

use levada_extension::{EntrySet, GroupWindow};
use levada_model::{Offset, Timestamp};
use serde::{Deserialize, Serialize};

use super::Parts;
use crate::inline::{GroupKey, InlineBytes};
use crate::plan::{Handle, Plan};
use crate::types::TIMER_BASE;

/// The times of a part, which identify it in its group. Parts are ordered by their end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) struct Bounds {
    pub(crate) end: i64,
    pub(crate) start: i64,
}

#[derive(Clone, Debug)]
pub(crate) struct GroupPart {
    pub(crate) bounds: Bounds,
    /// False for a part that gives no row itself, such as a pane.
    pub(crate) is_window: bool,
    /// Whether the part's last row had a value. Only an SQL aggregate uses it.
    pub(crate) is_in_sink: bool,
    /// In an aggregate that subtracts: the rows that the accumulator contains. For a timer: how many before it were due
    /// when they were set. For a waiting record: its [`item_index`](crate::KeyedRecord::item_index). For a failed row:
    /// how many equal rows have failed.
    pub(crate) row_count: u32,
    pub(crate) origin: Origin,
    /// The accumulator, or `None` if the part has no records.
    pub(crate) accumulator: Option<InlineBytes>,
    /// The set that its accumulator has. The set is dropped with the last part that has it.
    pub(crate) entries: Option<EntrySet>,
    /// The accumulator that the current plan gives it.
    pub(crate) planned: Option<Handle>,
    /// The last run that changed it.
    pub(crate) run: u64,
}

/// The records that an accumulator contains. Without padding, a part has 96 bytes, which is a size of the allocator.
#[derive(Clone, Copy, Debug)]
#[repr(Rust, packed(4))]
pub(crate) struct Origin {
    /// The latest time of the records. For a stateful module, it is the key's timer, or else the start of its span.
    pub(crate) newest: i64,
    pub(crate) first: Offset,
    pub(crate) last: Offset,
    /// The oldest input that they come from. Offsets of an earlier input are those of another topic.
    pub(crate) input_version: u32,
}

pub(super) struct Group {
    pub(super) key: GroupKey,
    /// The parts in memory, ordered by their bounds.
    pub(super) parts: Parts,
}

impl Bounds {
    /// The bounds of a running aggregate.
    pub(crate) const ENDLESS: Self = Self::endless(0);
    /// Less than those of any part.
    pub(crate) const MIN: Self = Self { start: i64::MIN, end: i64::MIN };
    /// Greater than those of any part.
    pub(crate) const MAX: Self = Self::endless(i64::MAX);
    /// The range that has every part.
    pub(crate) const ALL: Range<Self> = Self::MIN..Self::MAX;

    /// The part of a record that waits for a stateful module has at least this start. No time and no sequence number is
    /// so large.
    pub(crate) const FIRST_WAITING_START: i64 = 1 << 62;

    pub(crate) const fn endless(start: i64) -> Self {
        Self { start, end: i64::MAX }
    }

    /// All that end in a range of times.
    pub(crate) fn ending_in(ends: Range<i64>) -> Range<Self> {
        Self::first_with_end(ends.start)..Self::first_with_end(ends.end)
    }

    /// The range that has only these bounds.
    pub(crate) fn alone(self) -> Range<Self> {
        self..Self { start: self.start + 1, ..self }
    }

    pub(crate) fn is_endless(self) -> bool {
        self.end == i64::MAX
    }

    pub(crate) fn is_waiting_record(self) -> bool {
        self.start >= Self::FIRST_WAITING_START
    }

    pub(crate) fn window(self) -> Option<GroupWindow> {
        (self != Self::ENDLESS).then_some(GroupWindow { start: Timestamp(self.start), end: Timestamp(self.end) })
    }

    /// The reverse of [`window`](Self::window).
    pub(crate) fn of_window(window: Option<GroupWindow>) -> Self {
        window.map_or(Self::ENDLESS, |window| Self { start: window.start.0, end: window.end.0 })
    }

    pub(crate) fn contains(self, other: Self) -> bool {
        self.start <= other.start && other.end <= self.end
    }

    pub(crate) fn first_with_end(end: i64) -> Self {
        Self { start: i64::MIN, end }
    }
}

impl Origin {
    pub(crate) const NONE: Self =
        Self { newest: -1, first: Offset(u64::MAX), last: Offset(0), input_version: u32::MAX };

    pub(crate) fn union(self, other: Self) -> Self {
        Self {
            newest: self.newest.max(other.newest),
            first: self.first.min(other.first),
            last: self.last.max(other.last),
            input_version: self.input_version.min(other.input_version),
        }
    }
}

impl GroupPart {
    pub(crate) fn empty(bounds: Bounds) -> Self {
        Self {
            bounds,
            is_window: true,
            is_in_sink: false,
            row_count: 0,
            origin: Origin::NONE,
            accumulator: None,
            entries: None,
            planned: None,
            run: 0,
        }
    }

    pub(crate) fn has_row(&self) -> bool {
        self.is_window && (self.planned.is_some() || self.accumulator.is_some())
    }

    /// Returns the timer of a stateful module's key. The part may end earlier.
    pub(crate) fn timer(&self) -> Option<i64> {
        (self.bounds.end >= TIMER_BASE).then_some(self.origin.newest)
    }

    /// Returns the state of a stateful module's key.
    pub(crate) fn state(&self) -> Option<&InlineBytes> {
        self.accumulator.as_ref().filter(|state| !state.is_empty())
    }

    /// Returns the handle of the part's newest accumulator.
    pub(crate) fn handle(&self, plan: &mut Plan) -> Option<Handle> {
        self.planned.or_else(|| Some(plan.load(self.accumulator.as_ref()?)))
    }

    /// The window that consists of these parts.
    pub(crate) fn merge<'a>(
        plan: &mut Plan,
        key: &GroupKey,
        bounds: Bounds,
        parts: impl Iterator<Item = &'a Self>,
    ) -> Self {
        let mut origin = Origin::NONE;
        let mut handles = Vec::new();
        for part in parts {
            origin = origin.union(part.origin);
            handles.extend(part.handle(plan));
        }
        Self { origin, planned: plan.merge_panes(key, handles), ..Self::empty(bounds) }
    }

    pub(crate) fn add_row(&self, plan: &mut Plan, key: &GroupKey) {
        let source = self.handle(plan);
        plan.add_row(key, self.bounds.window(), self.origin.newest, source);
    }

    pub(crate) fn size(&self) -> usize {
        self.accumulator.as_ref().map_or(0, |bytes| bytes.len())
    }
}
