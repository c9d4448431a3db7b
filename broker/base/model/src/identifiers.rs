//! What identifies things: ids, counters, the names that users choose, and the digests of modules.

pub(crate) mod ids;
pub(crate) mod module;
pub(crate) mod names;
