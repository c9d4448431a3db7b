//! Dry runs of modules. They store nothing.

use levada_model::limits::PARTITIONS_MAX;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{ModuleLogLine, WorldWord};
use crate::groups::GroupPartition;
use crate::record_schema::{ProduceRecord, ReadRecord};
use crate::strict::{whole_if_there, whole_within};

/// A dry run of a module. It needs either `records` or `topic`; an assignor needs `members` and `topics`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"world": "transform", "config": {"at_least": 5}, "records": [{"value": {"magnitude": 6}}]}))]
pub struct DryRunModule {
    /// The kind of module.
    pub world: WorldWord,
    /// The version; the active one if it is absent.
    #[serde(default, deserialize_with = "version", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub version: Option<u32>,
    /// The text of a script that runs in place of a version. The module need not exist, but you must be allowed to
    /// upload it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub script: Option<String>,
    /// Its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// The records, as in a produce request. Records without a timestamp get the time 0, so that the same dry run has
    /// the same results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Vec<ProduceRecord>>)]
    pub records: Option<Box<RawValue>>,
    /// A topic whose records are used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<String>,
    /// Where to begin in each partition of the topic: `earliest` (the default), `time:MS`, `time:DATE` or `tail:N`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub from: Option<String>,
    /// Maximum number of records from the topic; 10000 if it is absent, and at most.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub max_records: Option<u64>,
    /// Only for a partitioner: the number of partitions. If it is absent: that of the topic, or 12.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub partition_count: Option<u32>,
    /// Only for an assignor: the members of the group, at most 1000, without repetitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub members: Option<Vec<DryRunMember>>,
    /// Only for an assignor: the topics that the members read, without repetitions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topics: Option<Vec<DryRunTopic>>,
    /// Another version, which gets the same records.
    #[serde(default, deserialize_with = "version", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub compare_with: Option<u32>,
}

/// A member in a dry run of an assignor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DryRunMember {
    /// The member's id.
    pub member_id: String,
    /// Its fixed name, which it keeps after a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instance_id: Option<String>,
    /// The topics that it reads; all if it is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<Vec<String>>,
    /// The partitions that it already has.
    #[serde(default)]
    pub owned: Vec<GroupPartition>,
}

/// A topic in a dry run of an assignor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DryRunTopic {
    /// Its name. The topic does not need to exist.
    pub topic: String,
    /// Number of partitions.
    #[serde(deserialize_with = "partitions")]
    #[schema(minimum = 1)]
    pub partitions: u32,
    /// The lag of each partition, in order. The lag of the others is unknown.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lags: Vec<u64>,
}

/// The result of a dry run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ModuleDryRun {
    /// The kind of module.
    pub world: WorldWord,
    /// Number of records, or of members.
    pub inputs: u64,
    /// The version; 0 for the `script` of the request.
    pub version: u32,
    /// The results of the module.
    pub outputs: Vec<DryRunOutput>,
    /// Only of a transform: what it decided for each record, in order, without records that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub verdicts: Option<Vec<DryRunVerdict>>,
    /// The error of the whole run, or of the first record in `failed`; null if there is none.
    #[schema(required = true)]
    pub fault: Option<String>,
    /// The records that failed. All others have results.
    pub failed: Vec<DryRunFault>,
    /// The lines that it logged.
    pub logs: Vec<ModuleLogLine>,
    /// Number of executed instructions. It is the same for each repetition.
    pub instructions: u64,
    /// Largest memory of an instance.
    pub memory_peak_bytes: u64,
    /// The duration, in microseconds.
    pub elapsed_us: u64,
    /// The results of the other version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub compared: Option<DryRunSide>,
    /// Records, or members, with different results.
    pub differences: Vec<DryRunDifference>,
}

/// The results of another version. The fields are those of the dry run.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DryRunSide {
    /// The version.
    pub version: u32,
    /// The results of the module.
    pub outputs: Vec<DryRunOutput>,
    /// Only of a transform: what it decided for each record, in order, without records that failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub verdicts: Option<Vec<DryRunVerdict>>,
    /// The error of the whole run, or of the first record in `failed`; null if there is none.
    #[schema(required = true)]
    pub fault: Option<String>,
    /// The records that failed. All others have results.
    pub failed: Vec<DryRunFault>,
    /// The lines that it logged.
    pub logs: Vec<ModuleLogLine>,
    /// Number of executed instructions.
    pub instructions: u64,
    /// Largest memory of an instance.
    pub memory_peak_bytes: u64,
    /// The duration, in microseconds.
    pub elapsed_us: u64,
}

/// A record that failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunFault {
    /// Its index in the input.
    pub input: u64,
    /// Its partition, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// Its offset, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// The error message of the module, or the reason why it was stopped.
    pub reason: String,
    /// Only if the module was not called, because an earlier call had used up its time or its memory: the error of that
    /// call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stopped_by: Option<String>,
}

/// A result of a dry run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct DryRunOutput {
    /// The index of the record or member that it belongs to; absent for an aggregator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub input: Option<u64>,
    /// Only of a transform: the record, with the partition and offset of the one that it was made from. Records of the
    /// request are numbered in partition 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<ReadRecord>)]
    pub record: Option<Box<RawValue>>,
    /// Only of a transform: the output that the record names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub to: Option<String>,
    /// Only of a partitioner: the partition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// Only of a partitioner, for a record of a topic: its key, and where it is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stored: Option<DryRunStoredRecord>,
    /// Only of an assignor: the partitions of the member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub assignment: Option<Vec<GroupPartition>>,
    /// Only of an aggregator: the value for all records with the same key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<DryRunGroup>)]
    pub group: Option<Box<RawValue>>,
}

/// The key of a record, and where it is stored. A record without a key has neither `key` nor `key_base64`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunStoredRecord {
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// The key, if it is text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<String>,
    /// The key, if it is not text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key_base64: Option<String>,
}

/// The value for all records with the same key. The fields are those of records.
#[derive(Debug, ToSchema)]
pub struct DryRunGroup {
    /// The key, if it is text; null for records without a key.
    pub key: Option<String>,
    /// The key, if it is not text.
    #[schema(nullable = false)]
    pub key_base64: Option<String>,
    /// The value, if it is JSON; null if there is none.
    pub value: Option<serde_json::Value>,
    /// The value, if it is other text.
    #[schema(nullable = false)]
    pub value_text: Option<String>,
    /// The value, if it is not text.
    #[schema(nullable = false)]
    pub value_base64: Option<String>,
}

/// What a transform decided for a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunVerdict {
    /// Its index in the input.
    pub input: u64,
    /// Its partition, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// Its offset, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// The decision.
    pub verdict: VerdictWord,
    /// Why it was rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
}

/// A decision for a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum VerdictWord {
    /// Keep the record unchanged.
    Pass,
    /// Remove the record.
    Drop,
    /// Replace the record with others.
    Emit,
    /// The record is invalid.
    Reject,
}

/// A record for which two versions have different results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DryRunDifference {
    /// Its index in the input.
    pub input: u64,
    /// Its partition, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// Its offset, if it comes from a topic.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
}

impl VerdictWord {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Drop => "drop",
            Self::Emit => "emit",
            Self::Reject => "reject",
        }
    }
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
