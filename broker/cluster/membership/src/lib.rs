//! A node as a member of its cluster: it has a copy of the [`Metadata`], and its [`Membership`] joins, registers and
//! leaves. Both are in one crate because they share the node's identity and its part of the quorum.
//!
//! Not here: what commands do (`levada_metadata`), Raft (`levada_raft`), heartbeats and the controller's work (the
//! engine).

mod catch_up;
mod error;
mod membership;
mod metadata;
mod options;

pub use catch_up::NotInSync;
pub use error::{NodeFailure, OpenError};
pub use membership::{LocalNode, Membership, resignation_of_lost};
pub use metadata::{
    Change, Condition, FileBackend, Metadata, MetadataError, OnWriteError, Proposal, RecoveredCluster, RecoveryLosses,
    ReplicatedMetadata, follow_image, follow_image_async,
};
pub use options::ClusterOptions;
