//! The field of a processor's definition that names a stateful module.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::{named_objects, whole, whole_if_there};

/// A stateful module, which keeps state and a timer for each group key, and writes records to the sink and to
/// additional outputs.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"module": "order-saga", "config": {"timeout_ms": 1_800_000},
    "outputs": {"problems": {"topic": "unpaid"}}}))]
pub struct ProcessorStateful {
    /// A `stateful` module, as `NAME` (follows the active version) or `NAME@2`.
    pub module: String,
    /// The module's config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// A compacted topic with at most 1 MiB of current rules. The module receives their keys and JSON values in the
    /// `rules` field of its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_topic: Option<String>,
    /// The clock that drives the module's timers. Defaults to `event`.
    #[serde(default)]
    pub clock: ClockWord,
    /// How long a timer waits for earlier records, in stream time. Defaults to 0.
    #[serde(default, deserialize_with = "whole")]
    pub grace_ms: u64,
    /// Whether records also wait for `grace_ms`, so that the module receives each key's records in event-time order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sorted: bool,
    /// Whether all tasks share one stream time, so that records with any key fire the timers of all keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_time: bool,
    /// The maximum size of one key's state as JSON text, at most 1048576. Defaults to 65536.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_048_576)]
    pub state_bytes_max: Option<u64>,
    /// A key without a timer expires this long after its state was stored or its timer ended. If it is absent, no key
    /// expires.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub ttl_ms: Option<u64>,
    /// Up to 8 named output topics in addition to the sink. The module selects one by setting `to` to its name.
    #[serde(default, deserialize_with = "named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, ProcessorOutput>,
}

/// The clock that drives a stateful module's timers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClockWord {
    /// Event time: the times of the records.
    #[default]
    Event,
    /// Wall-clock time, whenever the processor has read all stored records.
    Wall,
}

/// An additional topic to which a module writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorOutput {
    /// The topic.
    pub topic: String,
}
