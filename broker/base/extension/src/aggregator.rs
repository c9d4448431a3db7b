//! Aggregators: they compute values from the records of a group.

mod entries;
mod native;
mod ordered;
mod ranges;

use std::time::Duration;

use bytes::Bytes;
use levada_model::{Offset, Timestamp};

use crate::{CallBatch, ModuleCallError, Moment, StatefulAggregator};

pub use entries::{Entries, EntryAggregator, EntrySet, VisitEntry};
pub use native::NativeAggregator;
pub use ordered::{OrderedCall, OrderedRows, OrderedState, RowChange};
pub use ranges::{RangeFold, merge_into_ranges};

/// Computes accumulators from the records of groups, and values from accumulators.
///
/// Rules for implementations: no state between calls, so that each call can be repeated. The result has one item for
/// each group, in order (with `each_record`, one for each record, group by group). Folding records in one call or in
/// several gives the same value. `merge` gives the same value as folding all records, and `subtract` reverts `fold`.
/// `merge`, `subtract` and `migrate` may return [`Unsupported`](ModuleCallError::Unsupported); `merge` then also does
/// so without groups.
pub trait Aggregator: Send + Sync {
    /// The version of the accumulators.
    fn state_version(&self) -> u32;

    /// Like [`ModuleVersion::thread_cpu`](crate::ModuleVersion::thread_cpu). It decides the size of the next call.
    fn thread_cpu(&self) -> Duration {
        Duration::ZERO
    }

    /// The accumulators after the groups' records, whose indexes refer to `batch`. A group has one accumulator, or none
    /// if it is new.
    ///
    /// # Errors
    /// If the call has no result. One group or record may be the cause; smaller calls find it. Each record in
    /// [`Exceptions`](ModuleCallError::Exceptions) also fails in a call without the earlier ones of that list.
    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError>;

    /// The value of each group's accumulator, as JSON text; none if the group has no row.
    ///
    /// # Errors
    /// If the call has no result.
    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError>;

    /// One accumulator for each group, from its two or more accumulators in order of time.
    ///
    /// # Errors
    /// If the call has no result.
    fn merge(&self, _groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    /// The accumulators without the groups' records, which earlier calls have added.
    ///
    /// # Errors
    /// If the call has no result.
    fn subtract(&self, _groups: &Groups, _batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    /// The groups' accumulators in the present version. `from_version` wrote them.
    ///
    /// # Errors
    /// If the call has no result.
    fn migrate(&self, _from_version: u32, _groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    /// Whether it reads the topic, partition and offset of records. If not, records of several partitions may share a
    /// section.
    fn reads_places(&self) -> bool {
        true
    }

    /// Returns the aggregator's fast path for folding and for computing results. Modules have none.
    fn as_borrowed_calls(&self) -> Option<&dyn BorrowedCalls> {
        None
    }

    /// Returns the aggregator's fast path for adding each record to many accumulators. Modules have none.
    fn as_range_fold(&self) -> Option<&dyn RangeFold> {
        None
    }

    /// Returns the calls for groups of any size. Only SQL aggregates that keep all values of a group have them.
    fn as_entry_aggregator(&self) -> Option<&dyn EntryAggregator> {
        None
    }

    /// Returns the aggregator as ordered rows, if it stands for a rank or for `OVER`.
    fn as_ordered_rows(&self) -> Option<&dyn OrderedRows> {
        None
    }

    /// Returns the aggregator as a stateful module, if it stands for one.
    fn as_stateful(&self) -> Option<&StatefulAggregator> {
        None
    }
}

/// The groups of one call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Groups {
    /// The time and the random seed.
    pub moment: Moment,
    /// The groups, in any order.
    pub groups: Vec<Group>,
}

/// A group in a call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The group key, as a string.
    pub key: String,
    /// The group's window, only for `result`: in other calls an accumulator may belong to several windows.
    pub window: Option<GroupWindow>,
    /// The accumulators. Their number depends on the call.
    pub accumulators: Vec<Bytes>,
    /// The indexes of its records in the batch, in ascending order. Only for `fold` and `subtract`.
    pub records: Vec<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
pub struct GroupWindow {
    /// The first millisecond of the window.
    pub start: Timestamp,
    /// The end of the window. The kind of window decides whether the end is inclusive.
    pub end: Timestamp,
}

impl Groups {
    /// The number of items in the result of `fold`.
    pub fn fold_answers(&self, each_record: bool) -> usize {
        match each_record {
            true => self.groups.iter().map(|group| group.records.len()).sum(),
            false => self.groups.len(),
        }
    }
}

/// An aggregator with small accumulators, which reads only the offsets and values of records. Its answers have exactly
/// the bytes of [`fold`](Aggregator::fold) and [`result`](Aggregator::result).
///
/// Its calls borrow their input: an aggregator inside the broker needs none of the copies that a module gets.
pub trait BorrowedCalls {
    /// One accumulator for each [`FoldStep::Answer`].
    ///
    /// # Errors
    /// If the call has no result.
    fn fold_steps(&self, moment: Moment, steps: &[FoldStep<'_>]) -> Result<Vec<Bytes>, ModuleCallError>;

    /// The value of each group; none if the group has no row.
    ///
    /// # Errors
    /// If the call has no result.
    fn results(&self, moment: Moment, groups: &[BorrowedGroup<'_>]) -> Result<Vec<Option<Bytes>>, ModuleCallError>;
}

/// A step of [`BorrowedCalls::fold_steps`].
#[derive(Clone, Copy, Debug)]
pub enum FoldStep<'a> {
    /// Begins the group with this key, from its accumulator if it has one.
    Begin(&'a str, Option<&'a [u8]>),
    /// Adds the record with this offset and value to the group.
    Add(Offset, Option<&'a [u8]>),
    /// Returns the group's accumulator.
    Answer,
}

/// A group in [`BorrowedCalls::results`].
#[derive(Clone, Copy, Debug)]
pub struct BorrowedGroup<'a> {
    /// The group key, as a string.
    pub key: &'a str,
    /// The group's window; `None` for a running aggregate.
    pub window: Option<GroupWindow>,
    /// The group's only accumulator.
    pub accumulator: &'a [u8],
}
