//! The rules of replication as state machines: the row of a partition, its [`Leader`], its [`Follower`]s, and the controller.
//! The engine and the model checker run the same code.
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
pub use links::BrokenLinks;
pub use loads::{Load, Loads};
pub use nodes::{
    ACCESS_LEVEL, COMMITTED_COUNTS_LEVEL, ENTRIES_LEVEL, EPOCH_START_LEVEL, FEATURE_LEVEL, FIRST_NODE,
    FIXED_EPOCH_LEVEL, GROUP_SETTINGS_LEVEL, LARGE_WINDOWS_LEVEL, MODULE_LIMITS_LEVEL, Membership, NodeDetails,
    NodeImage, Nodes, PAYLOAD_LEVEL, RELATIONS_LEVEL, RESERVATION_LEVEL, RESTORE_TOPIC_LEVEL, SCHEMAS_LEVEL,
    SKIP_ASSIGNMENT_LEVEL, SQL_LEVEL, STATE_BACKUP_LEVEL, STATEFUL_LEVEL, STORE_CHECK_LEVEL, STORE_LEVEL,
    STREAM_TIME_LEVEL, TABLE_FORMS_LEVEL, TRIAL_LEVEL, UPKEEP_LEVEL, WEBHOOK_LANES_LEVEL,
};
pub use nodes::{
    CONNECT_TYPES_LEVEL, EXACT_SUM_LEVEL, PENDING_ROWS_LEVEL, QUEUE_OWNERS_LEVEL, QUEUES_LEVEL, REVISED_SCHEMAS_LEVEL,
    SINK_TIME_LEVEL, VIEWS_LEVEL, WIRE_FORMAT_LEVEL,
};
pub use placement::Placement;
pub use row::{EpochStart, PartitionImage, RowView, Stage, TopicRules};
pub use sessions::{DeathCause, Sessions};
pub use tier::{StoredRange, TierMarks};
pub use timing::ClusterTiming;
pub use transitions::{Departure, IsrProposal, ReplicaChange, RowChange};
pub use vote::{EntryKind, VoterLog};
