//! Redrive: dead letters are sent back to the topics that they come from.

use std::num::NonZeroU32;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::groups::GroupStart;
use crate::strict::{whole, whole_if_there};

/// Which dead letters to send back, and how fast.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"rate": 50, "dry_run": true}))]
pub struct Redrive {
    /// Stop after sending this many. When you continue a run, subtract those that were sent.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "whole_if_there")]
    #[schema(nullable = false)]
    pub max: Option<u64>,
    /// Send at most this many per second.
    #[serde(default, deserialize_with = "rate", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u32>, minimum = 1)]
    pub rate: Option<NonZeroU32>,
    /// Skip dead letters that were sent back this many times. Defaults to 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_redrives: Option<u32>,
    /// Send all to this topic instead of their original topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// If true, the dead letter of a queue or webhook returns to that queue alone, and nothing is stored again. Its
    /// record must still be in the topic. Not together with `to`.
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
    /// Respond after about this time, even if dead letters remain; 30000 if absent, at most 60000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wait_ms: Option<u64>,
    /// To continue a run: `remaining` of its last response. If absent or empty, a new run begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remaining: Option<Vec<RedriveRange>>,
}

/// Offsets of a partition of dead letters.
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

/// What one request of a redrive has done.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RedriveReport {
    /// One for each dead letter, at most 1,000.
    pub results: Vec<RedriveResult>,
    /// Offsets that were deleted or damaged before they could be sent.
    pub lost: Vec<RedriveRange>,
    /// What the run has not reached yet; empty at its end.
    pub remaining: Vec<RedriveRange>,
    /// The readers that get one of these records twice, such as `queue shipping`. The reader that has rejected it does
    /// not count.
    #[serde(default)]
    #[schema(required = true)]
    pub readers: Vec<String>,
    /// Which topics get records a second time, who reads them twice, and how to repeat nothing.
    #[serde(default)]
    #[schema(required = true)]
    pub warnings: Vec<String>,
}

/// The result for one dead letter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RedriveResult {
    /// The partition of the dead letter.
    pub partition: u32,
    /// Its offset.
    pub offset: u64,
    /// What happened.
    pub outcome: RedriveOutcome,
    /// The target topic; null if it was skipped.
    #[schema(required = true)]
    pub to: Option<String>,
    /// The queue to which it returns alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub queue: Option<String>,
    /// The inlet through which it passes again, because it is a whole request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub inlet: Option<String>,
    /// The partition of the new record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub to_partition: Option<u32>,
    /// The offset of the new record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub to_offset: Option<u64>,
    /// The header `redrive_count` of the new record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub redrive_count: Option<u32>,
    /// Why it was skipped or refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
}

/// What happened to a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RedriveOutcome {
    /// It was sent.
    Sent,
    /// An earlier request has sent it, or its inlet knows its id. It was not stored again.
    SentAlready,
    /// It would be sent without `dry_run`.
    WouldBeSent,
    /// It cannot be sent back, and the run continues after it.
    Skipped,
    /// The target topic or the queue rejected it. The run of its partition ends here.
    Refused,
}

fn rate<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Option<NonZeroU32>, D::Error> {
    let rule = "invalid value 0: expected 1 or more dead letters per second; omit the field for no limit";
    let rate = Option::<crate::strict::Whole<u32>>::deserialize(deserializer)?;
    rate.map(|rate| NonZeroU32::new(rate.0).ok_or_else(|| serde::de::Error::custom(rule))).transpose()
}
