//! The tasks of processors. `task` has the loop of all three kinds: `forward` has no state, `repartition` sorts records
//! by group, and `operator` has the state. `view`, the task of a materialized view, reads no record itself, and has its
//! own loop.
//!
//! Not here: which tasks run on this node (`runner`).

mod first_positions;
pub(crate) mod forward;
pub(crate) mod mixed_sources;
pub(crate) mod operator;
mod real_time;
pub(crate) mod repartition;
pub(crate) mod task;
pub(crate) mod view;
mod wall_clock;
