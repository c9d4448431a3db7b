//! Redrive: dead letters are sent back to the topics that they come from.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::groups::GroupStart;
use crate::strict::{whole, whole_if_there};

/// A redrive request, which sends dead letters back to where they came from. It selects the dead letters and limits the
/// rate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"rate": 50, "dry_run": true}))]
pub struct Redrive {
    /// The maximum number of dead letters to send. When you continue a run, subtract the number already sent.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "whole_if_there")]
    pub max: Option<u64>,
    /// The maximum number of dead letters to send per second.
    #[serde(default, deserialize_with = "rate", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u32>, minimum = 1)]
    pub rate: Option<NonZeroU32>,
    /// Skips dead letters that have already been redriven this many times. Defaults to 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_redrives: Option<u32>,
    /// Sends all dead letters to this topic instead of their original topics or queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Allows the redrive to store a record a second time, and to write a key of a table, which may have a newer row.
    /// Without it, the redrive refuses such a dead letter.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// Not needed: a dead letter from a queue or webhook returns to that queue by default. Cannot be combined with `to`
    /// or `force`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub to_queue: bool,
    /// Where to start in partitions without committed progress: `earliest`, `latest`, `time:MS` or `time:DATE`.
    /// Required if such a partition has dead letters that are older than a day.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub from: Option<GroupStart>,
    /// If true, nothing is sent or committed.
    #[serde(default)]
    pub dry_run: bool,
    /// The broker responds after about this long, even if dead letters remain. The default is 30000, and the maximum is
    /// 60000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// To continue a run, pass the `remaining` field of its last response. If absent or empty, a new run starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<Vec<RedriveRange>>,
}

/// A range of offsets in a partition of a dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RedriveRange {
    /// The partition.
    pub partition: u32,
    /// The first offset.
    #[serde(deserialize_with = "whole")]
    pub from: u64,
    /// The offset after the last one.
    #[serde(deserialize_with = "whole")]
    pub to: u64,
}

/// The result of one redrive request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RedriveReport {
    /// One result per dead letter, at most 1,000.
    pub results: Vec<RedriveResult>,
    /// Offsets that were deleted or damaged before they could be sent.
    pub lost: Vec<RedriveRange>,
    /// The offsets that the run has not reached yet; empty when the run is complete.
    pub remaining: Vec<RedriveRange>,
    /// The readers that receive one of these records twice, such as `queue shipping`, or that would with
    /// `force`. The reader that rejected the record is not included.
    #[serde(default)]
    #[schema(required = true)]
    pub readers: Vec<String>,
    /// What `force` has allowed: which topics receive records a second time, who reads them twice, and which tables
    /// may lose newer rows.
    #[serde(default)]
    #[schema(required = true)]
    pub warnings: Vec<String>,
}

/// The result for one dead letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RedriveResult {
    /// The partition of the dead letter.
    pub partition: u32,
    /// The dead letter's offset.
    pub offset: u64,
    /// What happened to the dead letter.
    pub outcome: RedriveOutcome,
    /// The target topic; null if the dead letter was skipped.
    #[schema(required = true)]
    pub to: Option<String>,
    /// The queue to which the dead letter returns, without being stored in the topic again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// The inlet that processes the dead letter again, because the dead letter is a whole request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inlet: Option<String>,
    /// The partition of the new record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_partition: Option<u32>,
    /// The offset of the new record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_offset: Option<u64>,
    /// The header `redrive_count` of the new record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub redrive_count: Option<u32>,
    /// Why the dead letter was skipped or refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// What happened to a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RedriveOutcome {
    /// The dead letter was sent.
    Sent,
    /// An earlier request already sent the dead letter, or its inlet recognizes its id. It was not stored again.
    SentAlready,
    /// The dead letter would be sent without `dry_run`.
    WouldBeSent,
    /// The dead letter cannot be sent back, and the run continues after it.
    Skipped,
    /// The target topic or queue rejected the dead letter, or it needs `force`. The run stops here for this partition.
    Refused,
}

fn rate<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<NonZeroU32>, D::Error> {
    let rule = "invalid value 0: expected 1 or more dead letters per second; omit the field for no limit";
    let rate = Option::<crate::strict::Whole<u32>>::deserialize(deserializer)?;
    rate.map(|rate| NonZeroU32::new(rate.0).ok_or_else(|| serde::de::Error::custom(rule))).transpose()
}
