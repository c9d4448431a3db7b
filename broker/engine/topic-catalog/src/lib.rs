//! The running topics of a node, and the way to each of their partitions.
//!
//! Every node has every partition as a [`PartitionHandle`]. The handle appends at the leader and reads from a replica,
//! on this node or on another, or from the object store. Start with [`Catalog`].
//!
//! Not here: one replica (`levada_partition`), and the reconciler that makes the catalog match the metadata
//! (`levada_engine`).

mod catalog;
mod cold;
mod cold_lookups;
mod handle;
mod key_locks;
mod messages;
mod outbox;
mod passes;
mod queries;
mod queued;
mod routes;
mod serving;
mod topic;
mod truncation;
mod visits;
mod watch;

pub use catalog::{Catalog, Topics};
pub use cold::STORE_WAIT;
pub use handle::{Leader, PartitionHandle, leader_deadline};
pub use key_locks::{KeyLock, KeyLockCall, KeyLocks};
pub use messages::{PartitionCalls, Reply};
pub use outbox::AcceptedAppend;
pub use passes::PassQueue;
pub use queries::{SearchDepth, refresh_marks};
pub use routes::Routes;
pub use serving::KEY_HOLD;
pub use topic::{Fallbacks, Topic, TopicState};
pub use visits::Visits;
pub use watch::{MovedMarks, WatchMarks};
