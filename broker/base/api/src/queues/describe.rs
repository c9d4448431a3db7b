//! Requests that create, change and reset a queue, and its description.

use std::collections::BTreeMap;

use levada_model::json::trees;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::GroupStart;
use crate::strict::named_trees;

/// A queue to create, or new settings for an existing queue.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "config": {"share.delivery.count.limit": 3, "order": "key"}, "start": "earliest"}))]
pub struct PutQueue {
    /// The topic whose records the workers receive. It cannot be changed later.
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    pub topic: String,
    /// Queue settings that override the defaults. They replace all earlier settings.
    #[serde(default, deserialize_with = "named_trees")]
    #[schema(value_type = QueueSettings)]
    pub config: BTreeMap<String, Value>,
    /// Where a new queue begins. Defaults to `earliest`. An existing queue keeps its offsets.
    #[serde(default)]
    pub start: GroupStart,
}

/// A request to reset the position of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"start": "earliest"}))]
pub struct ResetQueue {
    /// Where the queue continues.
    pub start: GroupStart,
}

/// A page of queues, ordered by name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct QueueList {
    /// The queues, without their partitions.
    pub queues: Vec<Queue>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A work queue, like a share group in Kafka. Its workers lock and acknowledge individual records.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// The queue's name.
    pub name: String,
    /// The topic that the queue's HTTP workers and webhook read; null if only Kafka clients use the queue, or if you
    /// may not see the topic.
    #[schema(required = true)]
    pub topic: Option<String>,
    /// All topics in which the queue has partitions.
    pub topics: Vec<String>,
    /// All settings with their values.
    #[serde(deserialize_with = "trees")]
    #[schema(value_type = QueueSettings)]
    pub config: BTreeMap<String, Value>,
    /// The principal on whose behalf the broker stores the queue's dead letters: the one that last set the dead-letter
    /// topic. Null if nobody has named one, or if an earlier version stored that setting.
    #[serde(default)]
    #[schema(required = true)]
    pub owner: Option<String>,
    /// Whether delivery is paused.
    pub paused: bool,
    /// Whether the queue has a webhook.
    pub has_webhook: bool,
    /// Number of Kafka clients that are members. Other workers do not join.
    pub members: u32,
    /// Number of unfinished offsets, including locked and delayed ones.
    pub lag: u64,
    /// Number of records that workers have locked.
    pub locked: u64,
    /// Number of records whose delivery is delayed.
    pub delayed: u64,
    /// When the first delayed record can be delivered, in milliseconds since 1970; null if no record is delayed.
    #[serde(default)]
    #[schema(required = true)]
    pub delayed_until: Option<i64>,
    /// Number of dead letters that the queue has stored.
    pub dead_letters: u64,
    /// Number of failed records that were dropped because the queue's dead-letter topic is set to an empty string.
    pub discarded: u64,
    /// Number of offsets that retention or damage removed before they were finished.
    pub lost: u64,
    /// A message that says why delivery is blocked; null if it is not.
    #[schema(required = true)]
    pub waiting: Option<String>,
    /// The queue's partitions, ordered by topic and number; empty in a list.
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
    /// No record at or after this offset has been delivered.
    pub next_offset: u64,
    /// Number of unfinished offsets, including locked and delayed ones.
    pub lag: u64,
    /// Number of records that workers have locked.
    pub locked: u64,
    /// Number of records whose delivery is delayed.
    pub delayed: u64,
}

/// The schema of queue settings. As with topics, a setting's default appears only in its description.
#[derive(Debug)]
#[cfg(feature = "openapi")]
pub(crate) struct QueueSettings;
