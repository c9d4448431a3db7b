//! How the clauses of a `SELECT` become relations. Begin with `select`, which calls most of the others.
//! Not here: what a single expression means (`expressions`).

pub(super) mod grouping;
pub(super) mod joins;
pub(super) mod lateral;
pub(super) mod outputs;
pub(super) mod select;
pub(super) mod temporal;
pub(super) mod windows;
