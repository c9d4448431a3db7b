//! The field of a processor's document that names a stateful module.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::{named_objects, whole, whole_if_there};

/// A module that has a state and a timer for each group key, and writes records to the sink and to further outputs.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"module": "order-saga", "config": {"timeout_ms": 1_800_000},
    "outputs": {"problems": {"topic": "unpaid"}}}))]
pub struct ProcessorStateful {
    /// A module of the world `stateful`: `NAME` (always the active version) or `NAME@2`.
    pub module: String,
    /// Its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// A compacted topic with at most 1 MiB of current rules. The module gets their keys and JSON values as the member
    /// `rules` of its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rules_topic: Option<String>,
    /// The clock of its timers; `event` if it is absent.
    #[serde(default)]
    pub clock: ClockWord,
    /// How long a timer waits for earlier records, in stream time; 0 if it is absent.
    #[serde(default, deserialize_with = "whole")]
    pub grace_ms: u64,
    /// Whether records wait for `grace_ms` too, so that the module gets those of each key in the order of their times.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub sorted: bool,
    /// Whether all tasks have one stream time, so that the records of any key fire the timers of all keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_time: bool,
    /// The largest state of one key, as JSON text: at most 1048576, and 65536 if it is absent.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 1_048_576)]
    pub state_bytes_max: Option<u64>,
    /// A key without a timer expires this long after its state was stored or its timer ended. If it is absent, no key
    /// expires.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub ttl_ms: Option<u64>,
    /// At most 8 topics besides the sink. The module selects one by its name, with `to`.
    #[serde(default, deserialize_with = "named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, ProcessorOutput>,
}

/// The clock of the timers of a stateful module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ClockWord {
    /// The times of the records.
    #[default]
    Event,
    /// The present, whenever the processor has read all stored records.
    Wall,
}

/// A further topic to which a module writes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorOutput {
    /// The topic.
    pub topic: String,
}
