//! The tree of relations, how it is cut into stages, and how `EXPLAIN` shows it.
//! Not here: how a query becomes that tree (`clauses`).

pub(super) mod explain;
pub(super) mod relation;
pub(super) mod shape;
pub(super) mod stages;
