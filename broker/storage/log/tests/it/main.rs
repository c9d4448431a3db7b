//! The log from outside: one program, a folder for each kind of behaviour.

mod batch;
mod compaction;
mod identity;
mod journal;
mod partition;
mod recovery;
mod replication;
mod storage;
mod transactions;

use levada_log::LogIdentity;
use levada_model::{PartitionIndex, TopicId};
use uuid::Uuid;

/// Whose log the tests open.
const IDENTITY: LogIdentity = LogIdentity { topic: TopicId(Uuid::from_u128(7)), partition: PartitionIndex(0) };
