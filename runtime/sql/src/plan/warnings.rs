//! What the planner finds out about a valid query, and the warnings and advice that follow from it.

pub(super) mod advice;
pub(super) mod expectations;
pub(super) mod notes;
pub(super) mod sample;
