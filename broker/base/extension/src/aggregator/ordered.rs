//! Functions of the ordered rows of a group: the ranks and `OVER` of SQL. They stand in the place of a processor's
//! aggregator.
//!
//! Not here: when a group gets its rows, and how its state is stored (`levada_streams`).

use levada_model::{Offset, Timestamp};

use super::{Entries, EntrySet};
use crate::{ModuleCallError, Moment};

/// Computes results from the rows of one group. It keeps nothing between calls, so that each call can be repeated.
pub trait OrderedRows: Send + Sync {
    /// Returns the approximate maximum number of results that a call gives for each group.
    fn results_max(&self) -> usize;

    /// Applies changes to a group, and gives the results that follow from them.
    ///
    /// # Errors
    /// Beyond a limit, or if the state is damaged. The caller then undoes all changes of the call.
    fn apply(&self, call: OrderedCall<'_>) -> Result<(), ModuleCallError>;
}

pub struct OrderedCall<'a> {
    /// The wall-clock time.
    pub moment: Moment,
    /// The key of the group.
    pub group: &'a str,
    /// The changes, in the order in which they happened.
    pub changes: &'a [RowChange<'a>],
    /// What the last call for the group has left.
    pub state: &'a mut OrderedState,
    /// The entries of the state's set.
    pub entries: &'a mut dyn Entries,
    /// Takes each result.
    pub give: GiveResult<'a>,
}

/// Gets the key of a result, its time, and its row or a tombstone.
type GiveResult<'a> = &'a mut dyn FnMut(&str, Timestamp, Option<Vec<u8>>);

/// A row that enters a group or leaves it.
#[derive(Clone, Copy, Debug)]
pub struct RowChange<'a> {
    /// A JSON object.
    pub row: &'a [u8],
    /// The event time of the row.
    pub time: Timestamp,
    /// The offset of the row's record in the task's input.
    pub offset: Offset,
    /// Whether the row leaves the group.
    pub is_removed: bool,
}

/// What is stored of a group.
#[derive(Clone, Debug, Default)]
pub struct OrderedState {
    /// The encoded state; empty for a new group. If a call leaves it empty, the group and its set are removed.
    pub bytes: Vec<u8>,
    /// The one set that the group may have.
    pub set: Option<EntrySet>,
}
