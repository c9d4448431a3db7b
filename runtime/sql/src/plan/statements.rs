//! The plan of each kind of statement, with what follows `WITH` and the schemas that the statement writes with.
//! Not here: the inside of a `SELECT` (`clauses`).

pub(super) mod declarations;
pub(super) mod materialized;
pub(super) mod properties;
pub(super) mod queries;
pub(super) mod schemas;
pub(super) mod views;
pub(super) mod writes;
