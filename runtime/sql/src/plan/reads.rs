//! What lets a query read less: the times, keys and first rows that it needs, and when the clock changes its result.
//! Not here: the reads themselves (`levada_queries`).

pub(super) mod bounds;
pub(super) mod clock_uses;
pub(super) mod equalities;
pub(super) mod look_ups;
pub(super) mod orders;
pub(super) mod ranges;
