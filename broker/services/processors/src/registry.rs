//! The processors of this node, and what the tasks, the runner and the calls of each one share. A good place to start
//! is `processors`.
//!
//! The folders above this one add their own methods to [`Processors`](processors::Processors).

pub(crate) mod batch_permits;
pub(crate) mod commit_clock;
pub(crate) mod control;
pub(crate) mod deferred_positions;
pub(crate) mod holds;
pub(crate) mod log_lines;
pub(crate) mod processors;
mod read_positions;
pub(crate) mod recent_findings;
pub(crate) mod runner_notices;
