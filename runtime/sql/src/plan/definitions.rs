//! Stored definitions: their texts, the declarations of mirrors, and what a stored query uses or has computed wrongly.
//! Not here: the statements that store a definition (`statements`).

pub(super) mod lineage;
pub(super) mod mirrored;
pub(super) mod review;
pub(super) mod texts;
pub(super) mod used_columns;
