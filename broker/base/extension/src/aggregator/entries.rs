//! Aggregators that keep the values of a large group outside its accumulator, so that a record's cost does not grow
//! with its group.
//!
//! Not here: how entries are stored, logged and undone (`levada_streams`).

use std::num::NonZeroU64;
use std::ops::ControlFlow;

use bytes::Bytes;

use super::Groups;
use crate::{CallBatch, ModuleCallError};

/// The number of the entries of one accumulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EntrySet(pub NonZeroU64);

/// Takes keys with their values, until it has enough.
pub type VisitEntry<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> ControlFlow<()>;

/// Sets of entries. An entry is a key with a value, and a set is ordered by the bytes of its keys.
///
/// A read may block. If it fails, it finds nothing, and the owner of the entries discards the result of the whole call.
pub trait Entries {
    /// A new set without entries. It exists as long as an accumulator has it.
    fn create(&mut self) -> EntrySet;

    /// The value of a key.
    fn get(&self, set: EntrySet, key: &[u8]) -> Option<Vec<u8>>;

    /// Adds or replaces an entry.
    fn put(&mut self, set: EntrySet, key: &[u8], value: &[u8]);

    /// Removes an entry, if it exists.
    fn delete(&mut self, set: EntrySet, key: &[u8]);

    /// Visits the entries from a key on, in order. It may have to pass keys that were deleted lately, so begin as late
    /// as possible.
    fn scan(&self, set: EntrySet, from: &[u8], visit: VisitEntry<'_>);
}

/// The calls of an [`Aggregator`](crate::Aggregator), with [`Entries`].
///
/// An accumulator has at most one set. It still has all that its result needs, so `result` and `migrate` get no
/// entries. The caller gives an accumulator to only one of these calls, and undoes the changes of a call that fails.
/// The calls without entries must fail for an accumulator that has a set.
pub trait EntryAggregator {
    /// The set of an accumulator.
    fn set_of(&self, accumulator: &[u8]) -> Option<EntrySet>;

    /// [`fold`](crate::Aggregator::fold), which may move values into a set.
    ///
    /// # Errors
    /// If the call has no result.
    fn fold_with(
        &self,
        groups: &Groups,
        batch: &CallBatch,
        each_record: bool,
        entries: &mut dyn Entries,
    ) -> Result<Vec<Bytes>, ModuleCallError>;

    /// [`subtract`](crate::Aggregator::subtract).
    ///
    /// # Errors
    /// If the call has no result.
    fn subtract_with(
        &self,
        groups: &Groups,
        batch: &CallBatch,
        entries: &mut dyn Entries,
    ) -> Result<Vec<Bytes>, ModuleCallError>;

    /// [`merge`](crate::Aggregator::merge). Each result has the largest set of its group's accumulators. It lacks the
    /// entries of the other sets, which this call must not change. The caller [adds](Self::add_entries) them, before or
    /// after later folds.
    ///
    /// # Errors
    /// If the call has no result.
    fn merge_with(&self, groups: &Groups, entries: &mut dyn Entries) -> Result<Vec<Bytes>, ModuleCallError>;

    /// A merged accumulator with some entries of a set that it does not have.
    ///
    /// # Errors
    /// If the call has no result.
    fn add_entries(
        &self,
        accumulator: &[u8],
        added: &[(Vec<u8>, Vec<u8>)],
        entries: &mut dyn Entries,
    ) -> Result<Bytes, ModuleCallError>;
}
