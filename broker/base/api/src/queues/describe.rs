//! Requests that create, change and reset a queue, and its description.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::GroupStart;
use crate::strict::unique_names;

/// A queue to create, or new settings of a queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "config": {"share.delivery.count.limit": 3, "order": "key"}, "start": "earliest"}))]
pub struct PutQueue {
    /// The topic whose records the workers get. It cannot change.
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    pub topic: String,
    /// Settings with other values than the defaults. They replace all earlier settings.
    #[serde(default, deserialize_with = "unique_names")]
    #[schema(value_type = QueueSettings)]
    pub config: BTreeMap<String, Value>,
    /// Where a new queue begins. Defaults to `earliest`. An existing queue keeps its offsets.
    #[serde(default)]
    pub start: GroupStart,
}

/// A new beginning of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"start": "earliest"}))]
pub struct ResetQueue {
    /// Where the queue continues.
    pub start: GroupStart,
}

/// A page of queues, by name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueueList {
    /// The queues, without their partitions.
    pub queues: Vec<Queue>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// Its name.
    pub name: String,
    /// The topic of its HTTP workers and its webhook; null if only Kafka clients use the queue, or if the client may
    /// not see the topic.
    #[schema(required = true)]
    pub topic: Option<String>,
    /// All topics in which it has partitions.
    pub topics: Vec<String>,
    /// All settings with their values.
    #[schema(value_type = QueueSettings)]
    pub config: BTreeMap<String, Value>,
    /// The principal for which the broker stores its dead letters: the last one that has named their topic. Null
    /// without such a topic, and if an earlier version has stored that setting.
    #[serde(default)]
    #[schema(required = true)]
    pub owner: Option<String>,
    /// Whether delivery is paused.
    pub paused: bool,
    /// Whether it has a webhook.
    pub has_webhook: bool,
    /// Number of Kafka clients that are members. Other workers do not join.
    pub members: u32,
    /// Number of offsets that are not finished, including locked and delayed ones.
    pub lag: u64,
    /// Number of records that workers have locked.
    pub locked: u64,
    /// Number of records that wait for their time.
    pub delayed: u64,
    /// When the first of these records can be delivered, in milliseconds since 1970; null without such a record.
    #[serde(default)]
    #[schema(required = true)]
    pub delayed_until: Option<i64>,
    /// Number of dead letters that the queue has stored.
    pub dead_letters: u64,
    /// Number of dead records that were dropped, because the queue has no topic for dead letters.
    pub discarded: u64,
    /// Number of offsets that retention or damage removed before they were finished.
    pub lost: u64,
    /// Why delivery is stopped, as a sentence; null if it is not.
    #[schema(required = true)]
    pub waiting: Option<String>,
    /// Its partitions, ordered by topic and number; empty in a list.
    pub partitions: Vec<QueuePartition>,
}

/// The state of a queue in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueuePartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// All records before this offset are finished.
    pub start_offset: u64,
    /// No record from this offset on was delivered.
    pub next_offset: u64,
    /// Number of offsets that are not finished, including locked and delayed ones.
    pub lag: u64,
    /// Number of records that workers have locked.
    pub locked: u64,
    /// Number of records that wait for their time.
    pub delayed: u64,
}

/// The schema of settings. As for topics, a setting has its default only in its description.
#[derive(Debug)]
#[cfg(feature = "openapi")]
pub(crate) struct QueueSettings;
