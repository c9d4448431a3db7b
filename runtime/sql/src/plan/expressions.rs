//! The expressions of a query: their names, types and meanings, and the forms that the planner rewrites. Begin with
//! `names`. Not here: how an expression is evaluated (`crate::expression`).

pub(super) mod assigned_json;
pub(super) mod clock;
mod compared_json;
pub(super) mod lists;
pub(super) mod meanings;
pub(super) mod module_calls;
pub(super) mod names;
pub(super) mod postgres;
pub(super) mod ratios;
pub(super) mod trees;
pub(super) mod typing;
