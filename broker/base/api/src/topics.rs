//! Topics: requests to create, change and truncate them, and their responses.

use std::collections::BTreeMap;

use levada_model::json::trees;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::WarningDetail;
use crate::store::{IcebergTable, Tier};
use crate::strict::{named_trees, objects, whole, whole_if_there};

/// A topic to create.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "orders", "partitions": 3, "config": {"retention.ms": 604800000}}))]
pub struct CreateTopic {
    /// The topic name: 1 to 249 characters from `a-z A-Z 0-9 . _ -`. It cannot be `.` or `..`.
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    pub name: String,
    /// Number of partitions. Defaults to 1.
    #[serde(default = "one", deserialize_with = "whole")]
    #[schema(minimum = 1, maximum = 10000)]
    pub partitions: u32,
    /// Topic settings that override the defaults.
    #[serde(default, deserialize_with = "named_trees")]
    #[schema(value_type = TopicSettings)]
    pub config: BTreeMap<String, Value>,
}

fn one() -> u32 {
    1
}

/// Changes to a topic. Omitted fields and settings keep their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"partitions": 6, "config": {"retention.ms": 604800000}, "reset": ["segment.ms"]}))]
pub struct AlterTopic {
    /// The new number of active partitions. Partitions are added immediately. If you reduce the number, the surplus
    /// partitions stop accepting records, and are deleted once they are empty.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10000)]
    pub partitions: Option<u32>,
    /// Settings to change. A `null` value resets a setting, like `reset`. Generated clients may not allow `null` here,
    /// because some of them would send it for every omitted setting.
    #[serde(default, deserialize_with = "named_trees", skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = TopicSettings)]
    pub config: BTreeMap<String, Option<Value>>,
    /// Names of settings to reset to their defaults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reset: Vec<String>,
    /// Allows a new number of partitions for a compacted topic that has records. Its keys then move to other
    /// partitions, so a deleted row can reappear.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub accept_loss: bool,
}

/// A request to delete the records before given offsets.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TruncateTopic {
    /// One entry for each partition.
    #[serde(deserialize_with = "objects")]
    pub offsets: Vec<TruncateBefore>,
}

/// The new log start offset of a partition.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TruncateBefore {
    /// The partition.
    #[serde(deserialize_with = "whole")]
    pub partition: u32,
    /// Records before this offset are deleted permanently.
    #[serde(deserialize_with = "whole")]
    pub before: u64,
}

/// The result of a truncation.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TruncatedTopic {
    /// The partitions of the request.
    pub partitions: Vec<TruncatedPartition>,
}

/// A partition after a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TruncatedPartition {
    /// The partition.
    pub partition: u32,
    /// The partition's log start offset.
    pub log_start_offset: u64,
}

/// The result of a manual compaction, with the partitions that have finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactedTopic {
    /// The partitions, in order.
    pub partitions: Vec<CompactedPartition>,
}

/// A partition after a manual compaction. The numbers cover the segments that were examined, which are all except those
/// that `min.compaction.lag.ms` excludes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactedPartition {
    /// The partition.
    pub partition: u32,
    /// Size of the examined segments before compaction.
    pub before_bytes: u64,
    /// Size of the examined segments after compaction.
    pub after_bytes: u64,
    /// Number of records in the examined segments before compaction.
    pub before_records: u64,
    /// Number of records in the examined segments after compaction.
    pub after_records: u64,
    /// Offsets whose damaged records were deleted (`accept_loss`); absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<LostOffsets>,
}

/// A range of offsets that has been marked as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LostOffsets {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
}

/// A page of topics, ordered by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TopicList {
    /// The topics.
    pub topics: Vec<Topic>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A topic.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Topic {
    /// The topic's name.
    pub name: String,
    /// The topic id. A topic that is recreated with the same name gets a different id.
    #[schema(format = Uuid)]
    pub id: String,
    /// Whether this is one of the broker's internal topics.
    pub internal: bool,
    /// Number of active partitions.
    pub partition_count: u32,
    /// All partitions in order, including retiring partitions, which accept no more records.
    pub partitions: Vec<Partition>,
    /// The settings that were set explicitly.
    #[serde(deserialize_with = "trees")]
    #[schema(value_type = TopicSettings)]
    pub config: BTreeMap<String, Value>,
    /// The effective value of every setting, including defaults.
    #[schema(schema_with = crate::openapi::settings::all_settings)]
    #[serde(deserialize_with = "trees")]
    pub effective_config: BTreeMap<String, Value>,
    /// How often the broker fell back from the topic's partitioner module to murmur2; absent if that has not happened
    /// since the broker started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioner_fallbacks: Option<PartitionerFallbacks>,
    /// Warnings about the topic; absent if none applies. They say how retiring partitions affect Kafka clients, how
    /// many records from Kafka producers have bypassed the partitioner module since the nodes started, and why that
    /// module does not suit the topic or its producers. A topic list includes only the first two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// For a topic that processors or queries write: messages about late, skipped, failed and lost records that are
    /// missing from the topic. Absent if there are none, and in a topic list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings in `omissions`, each with its code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// Notes about the topic's schemas, for example that the rules of a JSON Schema are not enforced. Absent if there
    /// are none, and in a topic list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schema_notes: Vec<String>,
    /// Why writes over HTTP or WebSocket were rejected or only partly stored during the last day, newest first. Absent
    /// if there are none, and in a topic list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected_writes: Vec<RejectedWrites>,
    /// The mirror (change data capture from PostgreSQL) that writes to the topic; absent if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mirror: Option<String>,
    /// The topic's Iceberg table; absent without `iceberg.enable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table: Option<IcebergTable>,
}

/// The writes to a topic that failed, completely or partly, for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RejectedWrites {
    /// The error code.
    pub code: String,
    /// Number of failed requests. A node loses its count when it stops.
    pub count: u64,
    /// When the last of these requests failed, in milliseconds since 1970.
    pub last_at: i64,
    /// The error's `detail`. It can quote a value, so it is absent unless you have permission to read the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

/// How often the broker fell back from a partitioner module to murmur2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionerFallbacks {
    /// Number of requests that were partitioned with murmur2 instead.
    pub count: u64,
    /// The reason for the most recent fallback.
    pub reason: String,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Partition {
    /// The partition's number.
    pub partition: u32,
    /// The id of the leader node; null if the partition has no leader.
    #[schema(required = true)]
    pub leader: Option<u32>,
    /// The leader epoch.
    pub leader_epoch: i32,
    /// The ids of the nodes that hold a replica.
    pub replicas: Vec<u32>,
    /// The ids of the nodes whose replica is in sync.
    pub isr: Vec<u32>,
    /// The log start offset: the first offset in the partition.
    pub log_start_offset: u64,
    /// The high watermark: the offset after the last record that is visible to readers.
    pub high_watermark: u64,
    /// The last stable offset: the offset after the last record that is visible to `read_committed` readers.
    pub last_stable_offset: u64,
    /// Bytes of log segments on the leader's disk, without indexes.
    pub size_bytes: u64,
    /// Whether the partition accepts new records.
    pub state: PartitionState,
    /// Why the partition cannot be read or written; absent if it is available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unavailable: Option<String>,
    /// The partition's compaction status; absent if the topic is not compacted, and in a topic list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<Compaction>,
    /// The part of the partition that is in tiered storage; absent without `remote.storage.enable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier: Option<Tier>,
}

/// The state of a partition's compaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Compaction {
    /// Bytes that can be compacted now.
    pub dirty_bytes: u64,
    /// `dirty_bytes` as a fraction of all bytes that are compacted or can be compacted, from 0 to 1.
    #[schema(minimum = 0, maximum = 1)]
    pub dirty_ratio: f64,
    /// Below this offset, only the newest record of each key remains.
    pub cleaned_to: u64,
    /// The offset ranges that are not compacted yet, in order, each with the reason.
    pub uncompacted: Vec<Uncompacted>,
    /// The error of the last compaction; absent if it succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<CompactionError>,
}

/// A range of offsets that is not compacted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Uncompacted {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
    /// What must happen before these offsets are compacted.
    pub waiting_for: WaitingFor,
}

/// What must happen before compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WaitingFor {
    /// Nothing: the next compaction pass includes the offsets.
    Pass,
    /// The share of dirty bytes must exceed `min.cleanable.dirty.ratio`.
    DirtyRatio,
    /// The records, or earlier ones, must become older than `min.compaction.lag.ms`.
    MinLag,
    /// A transaction must end.
    Undecided,
    /// The active segment must be rolled.
    ActiveSegment,
}

/// A failed compaction. The partition's log is unchanged, and other topics are still compacted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactionError {
    /// Why the compaction failed.
    pub reason: String,
    /// When compaction first failed after its last success, in milliseconds since 1970.
    pub since: i64,
    /// When compaction will be retried, in milliseconds since 1970.
    pub retry_at: i64,
}

/// Whether a partition accepts new records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionState {
    /// The partition accepts new records.
    Active,
    /// Only Kafka producers can still write to the partition. It is deleted once it and all higher-numbered partitions
    /// are empty.
    Retiring,
}

/// The schema of settings in requests. No setting has a `default`, and none accepts null: generated clients would send
/// both for settings that their caller did not name, and change these settings.
#[derive(Debug)]
#[cfg(feature = "openapi")]
pub(crate) struct TopicSettings;

/// A summary of the topics that match a request.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TopicSummary {
    /// The totals over all matching topics, regardless of the limit.
    pub totals: TopicTotals,
    /// The first topics in the requested order.
    pub topics: Vec<Topic>,
}

/// Totals over a set of topics.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct TopicTotals {
    /// The number of topics.
    pub topics: u64,
    /// Number of topics that use tiered storage.
    pub tiered_topics: u64,
    /// Number of topics with an unavailable or leaderless partition.
    pub unavailable_topics: u64,
    /// Number of active and retiring partitions.
    pub partitions: u64,
    /// Number of partitions with an out-of-sync replica.
    pub partitions_not_in_sync: u64,
    /// Number of stored offsets, including those of transaction markers and of records that compaction has removed.
    pub offsets: u64,
    /// Bytes on local disks, counting one replica of each partition.
    pub local_bytes: u64,
    /// Bytes in object storage.
    pub store_bytes: u64,
    /// Bytes waiting to be uploaded to object storage.
    pub pending_bytes: u64,
}

/// All available topic settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSettingList {
    /// The settings, ordered by name.
    pub settings: Vec<TopicSetting>,
}

/// The description of a topic setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TopicSetting {
    /// The setting's name.
    pub name: String,
    /// A description of what the setting does.
    pub meaning: String,
    /// A description of the allowed values.
    pub rule: String,
    /// The value that applies if the setting is not set.
    #[serde(deserialize_with = "trees")]
    pub default_value: Value,
    /// The unit of the value: `ms` or `bytes`; null for other settings.
    #[schema(required = true)]
    pub unit: Option<String>,
}

#[cfg(test)]
mod tests {
    use crate::strict::from_json;
    use crate::{CreateTopic, ErrorCode, TruncateTopic};

    #[test]
    fn absent_fields_have_their_defaults() {
        let topic: CreateTopic = from_json(br#"{"name":"a"}"#).expect("valid");
        assert_eq!((topic.partitions, topic.config.len()), (1, 0));
    }

    #[test]
    fn what_is_wrong_is_refused_with_its_place() {
        for (body, pointer, word) in [
            (r#"{"name":"a","nmae":"b"}"#, "/nmae", "nmae"),
            (r#"{"name":"a","name":"b"}"#, "/name", "duplicate"),
            (r#"{"partitions":1}"#, "", "name"),
            (r#"["a",1,{}]"#, "", "an object"),
            ("null", "", "an object"),
            (r#"{"name":"a","partitions":-1}"#, "/partitions", "0 to 4294967295"),
            (r#"{"name":"a","partitions":1.5}"#, "/partitions", "an integer"),
            (r#"{"name":"a","partitions":null}"#, "/partitions", "an integer"),
            (r#"{"name":"a","config":{"x":1,"x":2}}"#, "/config/x", "duplicate field `x`"),
        ] {
            let problem = from_json::<CreateTopic>(body.as_bytes()).expect_err(body);
            assert_eq!(problem.code, ErrorCode::InvalidField, "{body}");
            assert_eq!(problem.errors[0].pointer, pointer, "{body}: {problem:?}");
            assert!(problem.errors[0].detail.contains(word), "{body}: {problem:?}");
        }
    }

    #[test]
    fn nested_objects_and_large_integers_are_held_to_the_same_rules() {
        for (body, pointer) in [
            (r#"{"offsets":[[0,1]]}"#, "/offsets/0"),
            (r#"{"offsets":[{"partition":0,"before":9007199254740992}]}"#, "/offsets/0/before"),
            (r#"{"offsets":[{"partition":0,"before":1e400}]}"#, "/offsets/0/before"),
            (r#"{"offsets":[{"partition":0,"before":1,"x":1}]}"#, "/offsets/0/x"),
        ] {
            let problem = from_json::<TruncateTopic>(body.as_bytes()).expect_err(body);
            let first_pointer = problem.errors.first().map(|error| error.pointer.as_str());
            assert!(first_pointer == Some(pointer) || problem.code == ErrorCode::InvalidJson, "{body}: {problem:?}");
        }
        assert!(from_json::<TruncateTopic>(br#"{"offsets":[{"partition":0,"before":9007199254740991}]}"#).is_ok());
    }

    #[test]
    fn text_that_is_no_json_is_another_error() {
        for body in ["", " ", "{", r#"{"name":"a"} x"#, "{\"name\":\"\u{1}\"}"] {
            assert_eq!(from_json::<CreateTopic>(body.as_bytes()).expect_err(body).code, ErrorCode::InvalidJson);
        }
        let deep = [b"{\"name\":\"a\",\"config\":{\"x\":".as_slice(), "[".repeat(100_000).as_bytes()].concat();
        assert_eq!(from_json::<CreateTopic>(&deep).expect_err("deep").code, ErrorCode::InvalidJson);
        assert_eq!(from_json::<CreateTopic>(b"{\"name\":\"\xff\"}").expect_err("utf-8").code, ErrorCode::InvalidJson);
    }
}
