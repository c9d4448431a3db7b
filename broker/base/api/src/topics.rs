//! Topics: requests to create, change and truncate them, and their responses.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::WarningDetail;
use crate::store::{IcebergTable, Tier};
use crate::strict::{objects, unique_names, whole, whole_if_there};

/// A topic to create.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"name": "orders", "partitions": 3, "config": {"retention.ms": 604800000}}))]
pub struct CreateTopic {
    /// 1 to 249 of `a-z A-Z 0-9 . _ -`, not `.` or `..`.
    #[schema(pattern = "^[a-zA-Z0-9._-]{1,249}$")]
    pub name: String,
    /// Number of partitions; 1 if it is absent.
    #[serde(default = "one", deserialize_with = "whole")]
    #[schema(minimum = 1, maximum = 10000)]
    pub partitions: u32,
    /// Settings with other values than the defaults.
    #[serde(default, deserialize_with = "unique_names")]
    #[schema(value_type = TopicSettings)]
    pub config: BTreeMap<String, Value>,
}

fn one() -> u32 {
    1
}

/// A change of a topic. Absent fields and settings do not change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"partitions": 6, "config": {"retention.ms": 604800000}, "reset": ["segment.ms"]}))]
pub struct AlterTopic {
    /// Number of active partitions. More are added at once; surplus ones accept no more records, and are deleted when
    /// they are empty.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 10000)]
    pub partitions: Option<u32>,
    /// Settings to change. The value `null` resets a setting, as `reset` does. Generated clients may have no type for
    /// it, because some of them would send null for each absent setting.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = TopicSettings)]
    pub config: BTreeMap<String, Option<Value>>,
    /// Names of settings to reset to their defaults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reset: Vec<String>,
}

/// New first offsets of partitions.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TruncateTopic {
    /// One entry for each partition.
    #[serde(deserialize_with = "objects")]
    pub offsets: Vec<TruncateBefore>,
}

/// The new first offset of a partition.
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
    /// Its first offset.
    pub log_start_offset: u64,
}

/// The result of a requested compaction: the partitions that are finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactedTopic {
    /// The partitions, in order.
    pub partitions: Vec<CompactedPartition>,
}

/// A partition after a requested compaction. The numbers count the segments that were checked: all except those that
/// `min.compaction.lag.ms` excludes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactedPartition {
    /// The partition.
    pub partition: u32,
    /// Bytes of these segments before.
    pub before_bytes: u64,
    /// Bytes of these segments after.
    pub after_bytes: u64,
    /// Records before.
    pub before_records: u64,
    /// Records after.
    pub after_records: u64,
    /// Offsets whose damaged records were deleted (`accept_loss`); absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<LostOffsets>,
}

/// Offsets that are now marked as lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LostOffsets {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
}

/// A page of topics, by name.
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
    /// Its name.
    pub name: String,
    /// Its id. A new topic with the same name gets another id.
    #[schema(format = Uuid)]
    pub id: String,
    /// Whether the broker uses it internally.
    pub internal: bool,
    /// Number of active partitions.
    pub partition_count: u32,
    /// All partitions in order, also those that accept no more records.
    pub partitions: Vec<Partition>,
    /// Settings that were set.
    #[schema(value_type = TopicSettings)]
    pub config: BTreeMap<String, Value>,
    /// All settings.
    #[schema(schema_with = crate::openapi::settings::all_settings)]
    pub effective_config: BTreeMap<String, Value>,
    /// How often murmur2 replaced the module that is the partitioner; absent if never since the broker started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partitioner_fallbacks: Option<PartitionerFallbacks>,
    /// What retiring partitions mean for Kafka clients, how many records Kafka producers have placed without the
    /// partitioner module since the nodes started, and why that module does not suit the topic or its writers. Absent
    /// if nothing of this applies. A list of topics has only the first two.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
    /// If processors or queries write it: sentences about late, skipped, failed and lost records that it lacks. Absent
    /// if there are none, and in a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omissions: Vec<String>,
    /// The warnings of `omissions`, each with its code.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warning_details: Vec<WarningDetail>,
    /// Sentences about its schemas, such as that the rules of a JSON Schema are not applied. Absent if there are none,
    /// and in a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub schema_notes: Vec<String>,
    /// Why writes over HTTP or WebSocket were rejected or stored in part in the last day, newest first. Absent if there
    /// are none, and in a list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejected_writes: Vec<RejectedWrites>,
    /// The mirror that writes it; absent for any other topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub mirror: Option<String>,
    /// Its Iceberg table; absent without `iceberg.enable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub table: Option<IcebergTable>,
}

/// The writes to a topic that have failed for one cause, as a whole or in part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RejectedWrites {
    /// The code of the problem.
    pub code: String,
    /// Number of requests. A node forgets its count when it stops.
    pub count: u64,
    /// The time of the last one, in milliseconds since 1970.
    pub last_at: i64,
    /// The detail of its problem. It can quote a value, so it is absent without the permission to read the topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub detail: Option<String>,
}

/// How often murmur2 replaced a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionerFallbacks {
    /// Number of requests.
    pub count: u64,
    /// The last reason.
    pub reason: String,
}

/// A partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Partition {
    /// Its number.
    pub partition: u32,
    /// The node that is its leader; null if it has none.
    #[schema(required = true)]
    pub leader: Option<u32>,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// Nodes with a copy.
    pub replicas: Vec<u32>,
    /// Nodes whose copy is in sync.
    pub isr: Vec<u32>,
    /// Its first offset.
    pub log_start_offset: u64,
    /// The offset after the last record that readers can read.
    pub high_watermark: u64,
    /// The offset after the last record that `read_committed` readers can read.
    pub last_stable_offset: u64,
    /// Bytes of log segments on the leader's disk, without indexes.
    pub size_bytes: u64,
    /// Whether it accepts new records.
    pub state: PartitionState,
    /// Why it can be neither read nor written; absent if it can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub unavailable: Option<String>,
    /// The state of its compaction; absent if the topic is not compacted, and in a list of topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub compaction: Option<Compaction>,
    /// What the store has of it; absent without `remote.storage.enable`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub tier: Option<Tier>,
}

/// The state of a partition's compaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Compaction {
    /// Bytes that can be compacted now.
    pub dirty_bytes: u64,
    /// Their share of all bytes that are compacted or can be compacted, from 0 to 1.
    #[schema(minimum = 0, maximum = 1)]
    pub dirty_ratio: f64,
    /// Before this offset only the newest record of each key is left.
    pub cleaned_to: u64,
    /// The offsets that are not compacted yet, in order, with the reasons.
    pub uncompacted: Vec<Uncompacted>,
    /// The error of the last compaction; absent if it succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<CompactionError>,
}

/// Offsets that are not compacted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Uncompacted {
    /// The first offset.
    pub from: u64,
    /// The offset after the last one.
    pub to: u64,
    /// What must happen first.
    pub waiting_for: WaitingFor,
}

/// What must happen before compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WaitingFor {
    /// Nothing: the next compaction includes them.
    Pass,
    /// The share of dirty bytes must exceed `min.cleanable.dirty.ratio`.
    DirtyRatio,
    /// They, or the offsets before them, must be older than `min.compaction.lag.ms`.
    MinLag,
    /// A transaction must end.
    Undecided,
    /// A new segment must begin.
    ActiveSegment,
}

/// A failed compaction. The partition's log is unchanged, and other topics are still compacted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CompactionError {
    /// The error.
    pub reason: String,
    /// When it failed first since the last success, in milliseconds since 1970.
    pub since: i64,
    /// When it is tried again, in milliseconds since 1970.
    pub retry_at: i64,
}

/// Whether a partition accepts new records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PartitionState {
    /// It accepts new records.
    Active,
    /// Only Kafka producers can still write to it. It is deleted when it and all later partitions are empty.
    Retiring,
}

/// The schema of settings in requests. No setting has a `default`, and none accepts null: generated clients would send
/// both for settings that their caller did not name, and change these settings.
#[derive(Debug)]
#[cfg(feature = "openapi")]
pub(crate) struct TopicSettings;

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
            let place = problem.errors.first().map(|error| error.pointer.as_str());
            assert!(place == Some(pointer) || problem.code == ErrorCode::InvalidJson, "{body}: {problem:?}");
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
