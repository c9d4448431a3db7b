//! Dry runs of modules. They store nothing.

use levada_model::limits::PARTITIONS_MAX;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{ModuleLogLine, WorldWord};
use crate::groups::GroupPartition;
use crate::record_schema::{ProduceRecord, ReadRecord};
use crate::strict::{whole_if_there, whole_within};
use crate::word::words;

/// A request to dry-run a module. It needs either `records` or `topic`. An assignor needs `members` and `topics`
/// instead.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"world": "transform", "config": {"at_least": 5}, "records": [{"value": {"magnitude": 6}}]}))]
pub struct DryRunModule {
    /// The kind of module (world).
    pub world: WorldWord,
    /// The version to run. Defaults to the active version.
    #[serde(default, deserialize_with = "version", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub version: Option<u32>,
    /// The source code of a script to run instead of a stored version. The module need not exist, but you need
    /// permission to upload it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<String>,
    /// The module's config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// The input records, as in a produce request. Records without a timestamp get timestamp 0, so that repeating the
    /// dry run gives the same results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Vec<ProduceRecord>>)]
    pub records: Option<Box<RawValue>>,
    /// A topic from which to read the input records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Where to begin in each partition of the topic: `earliest` (the default), `time:MS`, `time:DATE` or `tail:N`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// Maximum number of records to read from the topic. The default and the maximum are 10000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub max_records: Option<u64>,
    /// Only for a partitioner: the number of partitions. Defaults to the topic's partition count, or to 12 without a
    /// topic.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub partition_count: Option<u32>,
    /// Only for an assignor: the members of the group. At most 1000, without duplicates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub members: Option<Vec<DryRunMember>>,
    /// Only for an assignor: the topics that the members read, without duplicates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<DryRunTopic>>,
    /// Another version to run on the same records, for comparison.
    #[serde(default, deserialize_with = "version", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub compare_with: Option<u32>,
}

/// A member in a dry run of an assignor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DryRunMember {
    /// The member's id.
    pub member_id: String,
    /// The instance id of a static member, which stays the same across restarts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_id: Option<String>,
    /// The topics that the member reads. Defaults to all topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The partitions that the member already owns.
    #[serde(default)]
    pub owned: Vec<GroupPartition>,
}

/// A topic in a dry run of an assignor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DryRunTopic {
    /// The topic's name. The topic does not need to exist.
    pub topic: String,
    /// Number of partitions.
    #[serde(deserialize_with = "partitions")]
    #[schema(minimum = 1)]
    pub partitions: u32,
    /// The lag of each partition, in partition order. Partitions beyond the end of the list have an unknown lag.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lags: Vec<u64>,
}

/// The result of a module's dry run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ModuleDryRun {
    /// The kind of module (world).
    pub world: WorldWord,
    /// Number of input records, or of members for an assignor.
    pub inputs: u64,
    /// The version that ran; 0 for the request's `script`.
    pub version: u32,
    /// The results of the module.
    pub outputs: Vec<DryRunOutput>,
    /// Only for a transform: its verdict for each record, in order, excluding records that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdicts: Option<Vec<DryRunVerdict>>,
    /// The error of the whole run, or of the first record in `failed`; null if there is none.
    #[schema(required = true)]
    pub fault: Option<String>,
    /// The records that failed. All others have results.
    pub failed: Vec<DryRunFault>,
    /// The lines that the module logged.
    pub logs: Vec<ModuleLogLine>,
    /// Number of instructions executed. Repeating the dry run gives the same number.
    pub instructions: u64,
    /// Peak memory use of an instance.
    pub memory_peak_bytes: u64,
    /// The duration, in microseconds.
    pub elapsed_us: u64,
    /// The results of the `compare_with` version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared: Option<DryRunSide>,
    /// The records or members for which the two versions gave different results.
    pub differences: Vec<DryRunDifference>,
}

/// The results of the `compare_with` version. The fields mean the same as in the dry run's own result.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DryRunSide {
    /// The version.
    pub version: u32,
    /// The results of the module.
    pub outputs: Vec<DryRunOutput>,
    /// Only for a transform: its verdict for each record, in order, excluding records that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdicts: Option<Vec<DryRunVerdict>>,
    /// The error of the whole run, or of the first record in `failed`; null if there is none.
    #[schema(required = true)]
    pub fault: Option<String>,
    /// The records that failed. All others have results.
    pub failed: Vec<DryRunFault>,
    /// The lines that the module logged.
    pub logs: Vec<ModuleLogLine>,
    /// Number of executed instructions.
    pub instructions: u64,
    /// Peak memory use of an instance.
    pub memory_peak_bytes: u64,
    /// The duration, in microseconds.
    pub elapsed_us: u64,
}

/// A record that failed in a dry run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunFault {
    /// The record's index in the input.
    pub input: u64,
    /// The record's partition, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The record's offset, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The error message of the module, or the reason why it was stopped.
    pub reason: String,
    /// Present only if the module was not called for this record, because an earlier call had exhausted its time or
    /// memory. It holds the error of that call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_by: Option<String>,
}

/// One output of a dry run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DryRunOutput {
    /// The index of the input record or member that this output belongs to; absent for an aggregator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<u64>,
    /// Only for a transform: the output record, with the partition and offset of its input record. Records that were
    /// sent in the request are numbered in partition 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<ReadRecord>)]
    pub record: Option<Box<RawValue>>,
    /// Only for a transform: the named output to which the record is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Only for a partitioner: the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// Only for a partitioner that reads from a topic: the record's key and its current position.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stored: Option<DryRunStoredRecord>,
    /// Only for an assignor: the partitions of the member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assignment: Option<Vec<GroupPartition>>,
    /// Only for an aggregator: the value for all records with the same key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DryRunGroup>)]
    pub group: Option<Box<RawValue>>,
}

/// The key and the position of a stored record. A record without a key has neither `key` nor `key_base64`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunStoredRecord {
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// The key, if it is UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The key in base64, if it is not UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key_base64: Option<String>,
}

/// The aggregate value of all records with the same key. The fields are encoded as in a record.
#[derive(Debug, ToSchema)]
pub struct DryRunGroup {
    /// The key, if it is UTF-8; null for records without a key.
    pub key: Option<String>,
    /// The key in base64, if it is not UTF-8.
    pub key_base64: Option<String>,
    /// The value, if it is JSON; null if there is none.
    pub value: Option<serde_json::Value>,
    /// The value, if it is UTF-8 but not JSON.
    pub value_text: Option<String>,
    /// The value in base64, if it is not UTF-8.
    pub value_base64: Option<String>,
}

/// A transform's verdict for one record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunVerdict {
    /// The record's index in the input.
    pub input: u64,
    /// The record's partition, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The record's offset, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// What the transform decided.
    pub verdict: VerdictWord,
    /// Why the record was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

words! {
    /// What a transform decided to do with a record.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum VerdictWord {
        /// Keep the record unchanged.
        Pass = "pass",
        /// Remove the record.
        Drop = "drop",
        /// Replace the record with others.
        Emit = "emit",
        /// The record is invalid.
        Reject = "reject",
    }
}

/// A record for which two versions have different results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunDifference {
    /// The record's index in the input.
    pub input: u64,
    /// The record's partition, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// The record's offset, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
}

fn partitions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u32, D::Error> {
    let number = whole_within(deserializer, 1..=u64::from(PARTITIONS_MAX))?;
    Ok(u32::try_from(number).expect("it is within the bounds"))
}

/// Reads the number of a version, from 1.
fn version<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    let version = whole_within(deserializer, 1..=u64::from(u32::MAX))?;
    Ok(Some(u32::try_from(version).expect("it is within the bounds")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn a_trial_names_a_world_and_keeps_config_and_records_as_they_are() {
        let body =
            br#"{"world":"transform","version":2,"config":{"a": 1},"records":[{"value": 1.0}],"compare_with":1}"#;
        let trial: DryRunModule = from_json(body).expect("valid");
        assert_eq!((trial.world, trial.version, trial.compare_with), (WorldWord::Transform, Some(2), Some(1)));
        assert_eq!(trial.config.map(|raw| raw.get().to_owned()).as_deref(), Some("{\"a\": 1}"));
        assert_eq!(trial.records.map(|raw| raw.get().to_owned()).as_deref(), Some("[{\"value\": 1.0}]"));
        for (body, pointer) in [
            ("{}", ""),
            (r#"{"world":"transformer"}"#, "/world"),
            (r#"{"world":"transform","version":0}"#, "/version"),
            (r#"{"world":"transform","compare_with":"1"}"#, "/compare_with"),
            (r#"{"world":"transform","wasm":""}"#, "/wasm"),
            (r#"{"world":"assignor","members":[{"id":"a"}]}"#, "/members/0/id"),
            (r#"{"world":"assignor","topics":[{"topic":"a","partitions":0}]}"#, "/topics/0/partitions"),
            (r#"{"world":"transform","topic":"a","topic":"b"}"#, "/topic"),
        ] {
            let problem = from_json::<DryRunModule>(body.as_bytes()).expect_err(body);
            assert_eq!((problem.status, problem.errors[0].pointer.as_str()), (422, pointer), "{problem:?}");
        }
    }

    #[test]
    fn verdicts_are_the_words_that_serde_writes() {
        for word in [VerdictWord::Pass, VerdictWord::Drop, VerdictWord::Emit, VerdictWord::Reject] {
            assert_eq!(serde_json::to_value(word).expect("a word"), word.as_str());
        }
    }
}
