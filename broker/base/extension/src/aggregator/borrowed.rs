//! Calls that borrow their keys, accumulators and records. An aggregator inside the broker needs none of the copies
//! that a module gets.

use bytes::Bytes;
use levada_model::Offset;

use super::GroupWindow;
use crate::{ModuleCallError, Moment};

/// An aggregator with small accumulators, which reads only the offsets and values of records. Its answers have exactly
/// the bytes of [`fold`](super::Aggregator::fold) and [`result`](super::Aggregator::result).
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
