//! The first pass over a client's frame, which finds the fields of its object and leaves their values unparsed.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::{invalid_member, whole};
use crate::problem::echo;
use crate::strict::{pointer_token, without_place};
use crate::ws::FrameId;
use crate::{ErrorCode, Problem};

/// The names of all fields of all frames.
const NAMES: [&str; 42] = [
    "assignor",
    "assignor_config",
    "session_timeout_ms",
    "rebalance_timeout_ms",
    "max_poll_interval_ms",
    "instance_id",
    "type",
    "id",
    "topics",
    "group",
    "from",
    "cursor",
    "positions",
    "isolation",
    "format",
    "filter",
    "filter_config",
    "progress",
    "records",
    "bytes",
    "topic",
    "acks",
    "idempotency_key",
    "expected_offset",
    "transaction",
    "token",
    "sql",
    "name",
    "params",
    "idle_ms",
    "wait_ms",
    "interval_ms",
    "versions",
    "number",
    "queue",
    "lock_ms",
    "accept",
    "release",
    "delay_ms",
    "extend",
    "reject",
    "reason",
];

/// Returns each name with its value. It rejects a name that is repeated, or that no frame has.
pub(super) fn find_members(text: &str) -> Result<Vec<(Cow<'_, str>, &RawValue)>, Problem> {
    let mut unknown = None;
    let mut reader = serde_json::Deserializer::from_str(text);
    let read = MembersSeed { invalid: &mut unknown }.deserialize(&mut reader);
    read.and_then(|members| reader.end().map(|()| members)).map_err(|error| explain(text, unknown, &error))
}

/// The `id` of an invalid frame, if it can be read.
pub(super) fn lenient_id(text: &str) -> Option<FrameId> {
    struct IdSeed;
    impl<'de> Visitor<'de> for IdSeed {
        type Value = Option<FrameId>;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }
        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut id = None;
            while let Some(name) = map.next_key::<Cow<'_, str>>()? {
                if name == "id" {
                    id = serde_json::from_str(map.next_value::<&RawValue>()?.get()).ok();
                } else {
                    map.next_value::<IgnoredAny>()?;
                }
            }
            Ok(id)
        }
    }
    serde_json::Deserializer::from_str(text).deserialize_map(IdSeed).ok().flatten()
}

/// Invalid JSON is reported first, even if it comes after another error.
fn explain(text: &str, unknown: Option<String>, error: &serde_json::Error) -> Problem {
    if let Err(syntax) = serde_json::from_str::<IgnoredAny>(text) {
        return Problem::new(ErrorCode::InvalidJson, format!("the frame is not JSON: {syntax}"));
    }
    let detail = without_place(&error.to_string());
    match unknown {
        Some(name) => invalid_member(&pointer_token(&name), detail),
        None => whole(&detail),
    }
}

/// Finds the fields of a frame, and stores the name of an invalid one.
struct MembersSeed<'r> {
    invalid: &'r mut Option<String>,
}

impl<'de> DeserializeSeed<'de> for MembersSeed<'_> {
    type Value = Vec<(Cow<'de, str>, &'de RawValue)>;
    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for MembersSeed<'_> {
    type Value = Vec<(Cow<'de, str>, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the field type")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members: Self::Value = Vec::new();
        while let Some(Name(name)) = map.next_key()? {
            let error = if !NAMES.contains(&&*name) {
                Some("unknown field")
            } else if members.iter().any(|(other, _)| *other == name) {
                Some("the field is repeated")
            } else {
                None
            };
            if let Some(error) = error {
                *self.invalid = Some(echo(&name).into_owned());
                return Err(A::Error::custom(error));
            }
            members.push((name, map.next_value()?));
        }
        Ok(members)
    }
}

/// A name, borrowed from the frame unless it has escapes.
struct Name<'a>(Cow<'a, str>);

impl<'de> Deserialize<'de> for Name<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct NameVisitor;
        impl<'de> Visitor<'de> for NameVisitor {
            type Value = Name<'de>;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a string")
            }
            fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Self::Value, E> {
                Ok(Name(Cow::Borrowed(text)))
            }
            fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
                Ok(Name(Cow::Owned(text.to_owned())))
            }
        }
        deserializer.deserialize_str(NameVisitor)
    }
}
