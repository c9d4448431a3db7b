//! Joining a group.

use std::fmt;

use levada_model::limits::{ASSIGNOR_CONFIG_BYTES_MAX, MAX_POLL_INTERVAL_MS, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use thiserror::Error;
use utoipa::ToSchema;

use super::{GroupPartition, GroupStart, MemberState};
use crate::strict::whole_within;

const SESSION_TIMEOUT_MS_DEFAULT: u64 = 45_000;
const REBALANCE_TIMEOUT_MS_DEFAULT: u64 = 60_000;
const MAX_POLL_INTERVAL_MS_DEFAULT: u64 = 300_000;

/// A request to join a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topics": ["orders"], "assignor": "cooperative-sticky", "session_timeout_ms": 45000,
    "rebalance_timeout_ms": 60000, "max_poll_interval_ms": 300_000, "start": "earliest", "instance_id": null}))]
pub struct JoinGroup {
    /// The topics to read: at least one, without duplicates.
    #[schema(schema_with = crate::openapi::groups::topics)]
    pub topics: Vec<String>,
    /// How partitions are assigned. If members request different assignors, the group uses the most common one.
    /// Defaults to `cooperative-sticky`.
    #[serde(default)]
    pub assignor: AssignorWord,
    /// The config for an assignor module. The same module with different configs counts as different assignors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub assignor_config: Option<AssignorConfig>,
    /// The member is removed if it sends no request for this long. Defaults to 45000.
    #[serde(default = "session_timeout_ms", deserialize_with = "read_session_timeout_ms")]
    #[schema(minimum = 100, maximum = 1_800_000)]
    pub session_timeout_ms: u64,
    /// The maximum time that the member may take to give up revoked partitions. Defaults to 60000.
    #[serde(default = "rebalance_timeout_ms", deserialize_with = "read_rebalance_timeout_ms")]
    #[schema(minimum = 100, maximum = 3_600_000)]
    pub rebalance_timeout_ms: u64,
    /// The member is removed if it sends only heartbeats for this long. Defaults to 300000.
    #[serde(default = "max_poll_interval_ms", deserialize_with = "read_max_poll_interval_ms")]
    #[schema(minimum = 100, maximum = 86_400_000)]
    pub max_poll_interval_ms: u64,
    /// Where the group starts in topics that are new to it. Defaults to `earliest`.
    #[serde(default)]
    pub start: GroupStart,
    /// A stable name for static membership, like Kafka's `group.instance.id`. The consumer gets the same partitions
    /// back after a restart, and replaces any other member with the same instance id.
    #[serde(default)]
    #[schema(min_length = 1, max_length = 255)]
    pub instance_id: Option<String>,
}

impl JoinGroup {
    /// A member that reads these topics, with defaults for everything else.
    pub fn new(topics: Vec<String>) -> Self {
        Self {
            topics,
            assignor: AssignorWord::default(),
            assignor_config: None,
            session_timeout_ms: SESSION_TIMEOUT_MS_DEFAULT,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS_DEFAULT,
            max_poll_interval_ms: MAX_POLL_INTERVAL_MS_DEFAULT,
            start: GroupStart::default(),
            instance_id: None,
        }
    }
}

/// How partitions are assigned to members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum AssignorWord {
    /// Each member gets consecutive partitions of each topic.
    Range,
    /// The members get all partitions in turn.
    RoundRobin,
    /// Partitions are spread evenly, with as few moves as possible.
    Sticky,
    /// The same as `sticky`.
    #[default]
    CooperativeSticky,
    /// A module with this name.
    Module(String),
}

/// The assignor for a group, which overrides the assignors that its members request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"assignor": "range"}))]
pub struct SetGroupAssignor {
    /// How the partitions are assigned.
    pub assignor: AssignorWord,
    /// The config of the assignor, if it is a module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub assignor_config: Option<AssignorConfig>,
}

/// The config for an assignor module, as a JSON object. Two configs are equal if their JSON text is equal.
#[derive(Clone, Debug, Serialize)]
#[serde(transparent)]
pub struct AssignorConfig(Box<RawValue>);

impl AssignorConfig {
    /// Reads a config from JSON text.
    ///
    /// # Errors
    /// When the text is not a JSON object or too long.
    pub fn new(json: &str) -> Result<Self, String> {
        Self::of(RawValue::from_string(json.to_owned()).map_err(|error| error.to_string())?)
    }

    /// The JSON text.
    pub fn as_str(&self) -> &str {
        self.0.get()
    }

    fn of(json: Box<RawValue>) -> Result<Self, String> {
        if !json.get().starts_with('{') {
            return Err("expected a JSON object".to_owned());
        }
        if json.get().len() > ASSIGNOR_CONFIG_BYTES_MAX {
            return Err(format!("expected at most {ASSIGNOR_CONFIG_BYTES_MAX} bytes"));
        }
        Ok(Self(json))
    }
}

impl PartialEq for AssignorConfig {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for AssignorConfig {}

impl std::str::FromStr for AssignorConfig {
    type Err = String;

    fn from_str(json: &str) -> Result<Self, String> {
        Self::new(json)
    }
}

impl<'de> Deserialize<'de> for AssignorConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::of(Box::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}

/// The name of an unknown assignor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("expected range, round-robin, sticky, cooperative-sticky or module:NAME")]
pub struct UnknownAssignor;

impl std::str::FromStr for AssignorWord {
    type Err = UnknownAssignor;

    fn from_str(text: &str) -> Result<Self, UnknownAssignor> {
        match (text, text.strip_prefix("module:")) {
            ("range", _) => Ok(Self::Range),
            ("round-robin", _) => Ok(Self::RoundRobin),
            ("sticky", _) => Ok(Self::Sticky),
            ("cooperative-sticky", _) => Ok(Self::CooperativeSticky),
            (_, Some(name)) if !name.is_empty() => Ok(Self::Module(name.to_owned())),
            _ => Err(UnknownAssignor),
        }
    }
}

impl fmt::Display for AssignorWord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Range => f.write_str("range"),
            Self::RoundRobin => f.write_str("round-robin"),
            Self::Sticky => f.write_str("sticky"),
            Self::CooperativeSticky => f.write_str("cooperative-sticky"),
            Self::Module(name) => write!(f, "module:{name}"),
        }
    }
}

levada_model::string_form!(AssignorWord);

/// The response to a join request. A join never waits, so the member gets its partitions with its first fetch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(example = json!({"member_id": "0198c0de", "generation": 0, "assignment": [], "state": "assigning", "cursor": ""}))]
pub struct JoinedGroup {
    /// The id of the member.
    pub member_id: String,
    /// The group's generation.
    pub generation: u32,
    /// The member's partitions. Empty unless the member has rejoined with its instance id.
    pub assignment: Vec<GroupPartition>,
    /// The member's state.
    pub state: MemberState,
    /// The cursor for the first fetch. If it is empty, the member starts at the committed offsets, or at `start` in
    /// partitions without one.
    pub cursor: String,
}

fn session_timeout_ms() -> u64 {
    SESSION_TIMEOUT_MS_DEFAULT
}

fn rebalance_timeout_ms() -> u64 {
    REBALANCE_TIMEOUT_MS_DEFAULT
}

fn max_poll_interval_ms() -> u64 {
    MAX_POLL_INTERVAL_MS_DEFAULT
}

fn read_session_timeout_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    whole_within(deserializer, SESSION_TIMEOUT_MS)
}

fn read_rebalance_timeout_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    whole_within(deserializer, REBALANCE_TIMEOUT_MS)
}

fn read_max_poll_interval_ms<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    whole_within(deserializer, MAX_POLL_INTERVAL_MS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn what_is_absent_has_its_default_and_all_is_written_as_it_is_read() {
        let join: JoinGroup = from_json(br#"{"topics":["orders"]}"#).expect("valid");
        assert_eq!(join, JoinGroup::new(vec!["orders".to_owned()]));
        let written = serde_json::to_string(&join).expect("plain");
        assert_eq!(
            written,
            r#"{"topics":["orders"],"assignor":"cooperative-sticky","session_timeout_ms":45000,"rebalance_timeout_ms":60000,"max_poll_interval_ms":300000,"start":"earliest","instance_id":null}"#
        );
        assert_eq!(from_json::<JoinGroup>(written.as_bytes()).expect("valid"), join);
    }

    #[test]
    fn what_is_wrong_is_refused_with_its_place_and_what_is_taken() {
        for (field, pointer, words) in [
            (r#""assignor":"fair""#, "/assignor", "range, round-robin, sticky, cooperative-sticky or module:NAME"),
            (r#""assignor":"module:""#, "/assignor", "module:NAME"),
            (r#""session_timeout_ms":99"#, "/session_timeout_ms", "100 to 1800000"),
            (r#""rebalance_timeout_ms":3600001"#, "/rebalance_timeout_ms", "100 to 3600000"),
            (r#""max_poll_interval_ms":-1"#, "/max_poll_interval_ms", "100 to 86400000"),
            (r#""assignor_config":[]"#, "/assignor_config", "a JSON object"),
            (r#""start":"time:x""#, "/start", "\"earliest\", \"latest\" or \"time:MS\""),
            (r#""start":7"#, "/start", "a string"),
            (r#""topic":"orders""#, "/topic", "topic"),
        ] {
            let body = format!("{{\"topics\":[\"orders\"],{field}}}");
            let problem = from_json::<JoinGroup>(body.as_bytes()).expect_err(field);
            assert_eq!((problem.status, problem.errors[0].pointer.as_str()), (422, pointer), "{problem:?}");
            assert!(problem.errors[0].detail.contains(words), "{problem:?}");
        }
    }

    #[test]
    #[cfg(feature = "openapi")]
    fn the_schema_bounds_times_as_they_are_bounded() {
        let schema = serde_json::to_value(<JoinGroup as utoipa::PartialSchema>::schema()).expect("plain");
        for (name, range, default) in [
            ("session_timeout_ms", SESSION_TIMEOUT_MS, SESSION_TIMEOUT_MS_DEFAULT),
            ("rebalance_timeout_ms", REBALANCE_TIMEOUT_MS, REBALANCE_TIMEOUT_MS_DEFAULT),
            ("max_poll_interval_ms", MAX_POLL_INTERVAL_MS, MAX_POLL_INTERVAL_MS_DEFAULT),
        ] {
            let time = &schema["properties"][name];
            assert_eq!(time["minimum"].as_f64(), Some(*range.start() as f64), "{name}");
            assert_eq!(time["maximum"].as_f64(), Some(*range.end() as f64), "{name}");
            let description = time["description"].as_str().expect("text");
            assert!(description.ends_with(&format!("Defaults to {default}.")), "{description}");
        }
    }
}
