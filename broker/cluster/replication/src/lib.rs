//! The rules of replication as state machines: the row of a partition, its [`Leader`], its [`Follower`]s, and the
//! controller. The engine and the model checker run the same code.
//!
//! Not here: I/O, clocks, random numbers, and Raft, except for one rule of its voting ([`VoterLog`]).

mod balance;
mod controller;
mod faults;
mod follower;
mod leader;
mod links;
mod loads;
mod nodes;
mod placement;
mod row;
mod sessions;
mod tier;
mod timing;
mod transitions;
mod vote;

pub use balance::{PartitionLoad, balance};
pub use controller::{Controller, TopicRows};
pub use faults::PlantedFault;
pub use follower::{Cut, Follower, FollowerLog};
pub use leader::{Divergence, Fetch, FetchVerdict, Leader, LeaderLog, LogTrust};
pub use links::{LinkReport, Links};
pub use loads::{Load, Loads};
pub use nodes::{FIRST_NODE, Membership, NodeDetails, NodeImage, Nodes};
pub use placement::Placement;
pub use row::{EpochStart, PartitionImage, RowView, Stage, TopicRules};
pub use sessions::{DeathCause, Sessions};
pub use tier::{StoredRange, TierFacts};
pub use timing::ClusterTiming;
pub use transitions::{Departure, IsrProposal, ReplicaChange, RowChange};
pub use vote::{EntryKind, VoterLog};
