//! What all parts of the engine share at this node. Start with [`Context`](context::Context), which each part holds.
//!
//! Nothing here knows the parts above it.

pub(crate) mod audit;
pub(crate) mod broadcast;
pub(crate) mod context;
pub(crate) mod counters;
pub(crate) mod disks;
pub(crate) mod expected_commits;
pub(crate) mod producer_ids;
pub(crate) mod start;
pub(crate) mod storage_quotas;
pub(crate) mod store_use;
