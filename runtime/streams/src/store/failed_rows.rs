//! The rows of a table that an aggregate or a rank has failed to add. The table later reports such a row as an old row,
//! which must not be subtracted.
//!
//! A failed row is an endless part of its group, without an accumulator. The start of that part is a hash of the row,
//! and its row count says how many equal rows have failed.

use super::{Bounds, Slot, Store};

impl Store {
    pub(crate) fn add_failed_row(&mut self, slot: Slot, row: &[u8]) {
        let (_, part) = self.edit(slot, bounds_of(row));
        part.is_window = false;
        part.row_count = part.row_count.saturating_add(1);
    }

    /// Forgets one failed row with these bytes. Returns whether the group had one.
    pub(crate) fn take_failed_row(&mut self, slot: Slot, row: &[u8]) -> bool {
        // Few groups have failed rows, and the others need no hash.
        if self.load_first_part(slot, Bounds::endless(1)..Bounds::MAX).is_none() {
            return false;
        }
        let bounds = bounds_of(row);
        let Some(count) = self.load_part(slot, bounds).map(|part| part.row_count) else { return false };
        if count > 1 {
            self.edit(slot, bounds).1.row_count = count - 1;
        } else {
            self.remove(slot, bounds);
        }
        true
    }
}

/// The start has the high 62 bits of FNV-1a, so it is below those of waiting records. It is stored, and must not
/// change.
fn bounds_of(row: &[u8]) -> Bounds {
    let bytes = row.iter().copied().map(u64::from);
    let hash = bytes.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| (hash ^ byte).wrapping_mul(0x100_0000_01b3));
    Bounds::endless((hash >> 2).max(1).cast_signed())
}
