//! Visits the parts in memory and in the file, while the store changes between the steps. A [scan](Store::scan) loads
//! and sorts nothing, and may visit a part twice. Not here: groups in the order of their keys (`key_queue`).

use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::{Bound, Range};

use super::cache::Standing;
use super::{Bounds, GroupPart, Slot, Store};
use crate::inline::GroupKey;

/// The next part of a scan. A group that leaves the first phase behind is in the file, so the second phase finds it.
#[derive(Clone, Debug)]
pub(crate) enum ScanPlace {
    /// A position among the groups that are only in memory, in slot order.
    Memory(Slot, Bounds),
    /// A position among the groups in the file, in key order.
    File(GroupKey, Bounds),
    End,
}

/// The values of changed parts that a visitor gets.
#[derive(Clone, Copy)]
pub(crate) enum Values {
    Committed,
    Current,
}

/// What a visitor needs no more of.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leave {
    Group,
    /// The part that it has just got is the next one of the scan.
    Scan,
}

/// How a visitor has left a group, and at which part.
pub(crate) type Left = ControlFlow<(Leave, Bounds)>;

impl ScanPlace {
    pub(crate) const START: Self = Self::Memory(0, Bounds::MIN);

    /// Moves back to the first part that has the same end.
    pub(crate) fn repeat_end(&mut self) {
        if let Self::Memory(_, bounds) | Self::File(_, bounds) = self {
            *bounds = Bounds::first_with_end(bounds.end);
        }
    }
}

impl Store {
    /// Continues a scan to the end of its phase, or until `visit` leaves it. The second phase begins at the key
    /// `first`.
    pub(crate) fn scan(
        &self,
        cursor: &ScanPlace,
        first: &str,
        values: Values,
        visit: &mut dyn FnMut(&GroupKey, &GroupPart) -> ControlFlow<Leave>,
    ) -> ScanPlace {
        match cursor {
            &ScanPlace::Memory(first_slot, from) => {
                for slot in self.slots_from(first_slot).filter(|slot| self.cache.standing(*slot) == Standing::New) {
                    let key = self.key(slot);
                    let range = if slot == first_slot { from..Bounds::MAX } else { Bounds::ALL };
                    let left = self.visit_loaded(slot, range, values, &mut |part| visit(key, part));
                    if let Break((Leave::Scan, bounds)) = left {
                        return ScanPlace::Memory(slot, bounds);
                    }
                }
                if self.has_file() { ScanPlace::File(first.into(), Bounds::MIN) } else { ScanPlace::End }
            }
            ScanPlace::File(key, from) => self.scan_file(key.clone(), *from, values, visit),
            ScanPlace::End => ScanPlace::End,
        }
    }

    /// Visits the parts of one group in a range, in order, and loads none of them.
    pub(crate) fn visit_group(
        &self,
        key: &str,
        mut range: Range<Bounds>,
        values: Values,
        visit: &mut dyn FnMut(&GroupPart) -> ControlFlow<Leave>,
    ) -> Left {
        let Some(slot) = self.find(key) else { return self.visit_saved(key, range, visit) };
        while let Some(gap) = self.cache.gaps.first_in(slot, &range) {
            self.visit_loaded(slot, range.start..gap.start, values, visit)?;
            range.start = gap.end.min(range.end);
            self.visit_saved(key, gap.start..range.start, visit)?;
        }
        self.visit_loaded(slot, range, values, visit)
    }

    fn scan_file(
        &self,
        mut key: GroupKey,
        mut from: Bounds,
        values: Values,
        visit: &mut dyn FnMut(&GroupKey, &GroupPart) -> ControlFlow<Leave>,
    ) -> ScanPlace {
        loop {
            let left = self.visit_group(&key, from..Bounds::MAX, values, &mut |part| visit(&key, part));
            if let Break((Leave::Scan, bounds)) = left {
                return ScanPlace::File(key, bounds);
            }
            // One read of the file goes on until a group is in memory, or the visitor leaves one.
            let mut interruption = None;
            self.saved.scan_parts(Bound::Excluded(&key), |group, bounds, value| {
                let (leave, next) = match self.find(group) {
                    Some(_) => (Leave::Group, Bounds::MIN),
                    None if bounds.end < self.cache.gone_before => return Continue(()),
                    None => match visit(group, &self.saved.decode(bounds, value)?) {
                        Continue(()) => return Continue(()),
                        Break(Leave::Group) => (Leave::Group, Bounds::MAX),
                        Break(Leave::Scan) => (Leave::Scan, bounds),
                    },
                };
                interruption = Some((leave, group.clone(), next));
                Break(())
            });
            match interruption {
                Some((Leave::Group, group, next)) => (key, from) = (group, next),
                Some((Leave::Scan, group, next)) => return ScanPlace::File(group, next),
                None => return ScanPlace::End,
            }
        }
    }

    fn visit_loaded(
        &self,
        slot: Slot,
        range: Range<Bounds>,
        values: Values,
        visit: &mut dyn FnMut(&GroupPart) -> ControlFlow<Leave>,
    ) -> Left {
        let step = |part: &GroupPart| visit(part).map_break(|leave| (leave, part.bounds));
        match values {
            Values::Committed => self.committed_parts(slot, range).try_for_each(step),
            Values::Current => self.parts(slot, range).try_for_each(step),
        }
    }

    fn visit_saved(
        &self,
        key: &str,
        range: Range<Bounds>,
        visit: &mut dyn FnMut(&GroupPart) -> ControlFlow<Leave>,
    ) -> Left {
        let mut left = Continue(());
        let unexpired = range.start.max(Bounds::first_with_end(self.cache.gone_before))..range.end;
        self.saved.scan_group(key, unexpired, |bounds, value| {
            left = visit(&self.saved.decode(bounds, value)?).map_break(|leave| (leave, bounds));
            left.map_break(drop)
        });
        left
    }
}
