//! What all parts of the engine share at one node. Start with [`Context`], which each part holds.
//!
//! Nothing here knows the parts above it.

mod audit;
mod broadcast;
mod context;
mod counters;
mod disks;
mod expected_commits;
mod local_node;
mod partitions;
mod producer_ids;
mod storage_quotas;
mod store_use;
mod table_holds;

pub use broadcast::{ANSWER_WAIT_MAX, CatchUp};
pub use context::{Context, ContextParts, EngineStore};
pub use counters::Counters;
pub use disks::{DiskReport, Disks, Watermarks};
pub use expected_commits::{ExpectedCommit, ExpectedCommits};
pub use producer_ids::{FIRST_EPOCH, ProducerIds};
pub use storage_quotas::StorageQuotas;
pub use table_holds::TableHolds;
