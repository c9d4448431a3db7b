//! What identifies things: ids, counters, the names that users choose, the digests of modules, and the features of
//! releases.

pub(crate) mod feature;
pub(crate) mod ids;
pub(crate) mod module;
pub(crate) mod names;
pub(crate) mod project;
