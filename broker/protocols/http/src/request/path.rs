//! Names and numbers in the path. The router has decoded the segments, once.

use std::fmt::Display;
use std::str::FromStr as _;

use axum::extract::{FromRequestParts, RawPathParams};
use futures_util::FutureExt;
use http::request::Parts;
use levada_access::Subject;
use levada_api::{ErrorCode, Problem, echo};
use levada_engine::TransactionHandle;
use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::{
    CredentialId, GroupName, InletName, MemberId, MirrorName, ModuleName, NodeId, Offset, PartitionIndex,
    ProcessorName, TopicName,
};

use super::params::{digits, invalid_value, json_integer};
use crate::problems::unknown_member;
use crate::response::ProblemResponse;

/// Declares extractors with rows `Name(field types) = |parts| value;`. The value can fail with a [`Problem`] by `?`.
macro_rules! extractors {
    ($($(#[$doc:meta])* $name:ident($($field:ty),+) = |$parts:ident| $value:expr;)+) => {$(
        $(#[$doc])*
        pub(crate) struct $name($(pub(crate) $field),+);

        impl<S: Sync> FromRequestParts<S> for $name {
            type Rejection = ProblemResponse;

            async fn from_request_parts($parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
                Ok($value)
            }
        }
    )+};
}

extractors! {
    TopicPath(TopicName) = |parts| Self(topic(parts)?);
    PartitionPath(TopicName, PartitionIndex) = |parts| Self(topic(parts)?, PartitionIndex(number(parts, "partition")?));
    OffsetPath(Offset) = |parts| Self(segment(parts, "offset", offset)?);
    GroupPath(GroupName) = |parts| Self(group(parts, "group")?);
    QueuePath(GroupName) = |parts| Self(group(parts, "queue")?);
    MemberPath(GroupName, MemberId) = |parts| {
        let group = group(parts, "group")?;
        // A text that cannot be an id is the id of no member.
        let member = segment(parts, "member", |id| MemberId::new(id).map_err(|_| unknown_member(&group, id)))?;
        Self(group, member)
    };
    TransactionPath(TransactionHandle) = |parts| Self(segment(parts, "transaction", transaction_handle)?);
    ModulePath(ModuleName) = |parts| Self(module(parts)?);
    VersionPath(ModuleName, u32) = |parts| Self(module(parts)?, number(parts, "version")?);
    /// `{file}` of the module contract.
    FilePath(String) = |parts| Self(segment(parts, "file", |name| Ok(name.to_owned()))?);
    ProcessorPath(ProcessorName) = |parts| {
        Self(parsed(parts, "processor", ProcessorName::new, ErrorCode::InvalidProcessorName)?)
    };
    InletPath(InletName) = |parts| Self(parsed(parts, "inlet", InletName::new, ErrorCode::InvalidParameter)?);
    MirrorPath(MirrorName) = |parts| Self(parsed(parts, "mirror", MirrorName::new, ErrorCode::InvalidParameter)?);
    NodePath(NodeId) = |parts| Self(NodeId(number(parts, "node")?));
    /// `{name}` of a principal or of a group of principals.
    SubjectPath(Subject) = |parts| Self(parsed(parts, "name", Subject::new, ErrorCode::InvalidPrincipalName)?);
    /// `{id}` of a token. The error does not repeat it, since it may be the whole token.
    TokenPath(CredentialId) = |parts| Self(parsed(parts, "id", CredentialId::from_str, ErrorCode::InvalidParameter)?);
}

/// Reads the decoded segment `{name}` of the route.
pub(crate) fn segment<T>(
    parts: &mut Parts,
    name: &str,
    read: impl FnOnce(&str) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let segments = RawPathParams::from_request_parts(parts, &()).now_or_never().expect("the router has decoded them");
    let segments = segments
        .map_err(|_| Problem::new(ErrorCode::InvalidRequest, "the path is not UTF-8 after percent-decoding"))?;
    let found = segments.iter().find(|(key, _)| *key == name);
    read(found.expect("the route has the segment").1)
}

/// The name and the rest of `/in/NAME/REST`, not decoded; none for another path.
pub(crate) fn split_inlet_path(path: &str) -> Option<(&str, &str)> {
    let below = path.strip_prefix("/in/")?;
    Some(below.split_once('/').unwrap_or((below, "")))
}

/// The id of a transaction. A text that cannot be an id is the id of no transaction.
pub(crate) fn transaction_handle(text: &str) -> Result<TransactionHandle, Problem> {
    text.parse().map_err(|_| {
        let detail = format!("transaction {:?} does not exist", echo(text));
        Problem::new(ErrorCode::TransactionNotFound, detail)
    })
}

/// Parses the segment `{name}`. An error becomes a problem with this code.
fn parsed<T, E: Display>(
    parts: &mut Parts,
    name: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
    code: ErrorCode,
) -> Result<T, Problem> {
    segment(parts, name, |text| parse(text).map_err(|error| Problem::new(code, error.to_string())))
}

fn topic(parts: &mut Parts) -> Result<TopicName, Problem> {
    parsed(parts, "topic", TopicName::new, ErrorCode::InvalidTopicName)
}

fn group(parts: &mut Parts, name: &str) -> Result<GroupName, Problem> {
    parsed(parts, name, GroupName::new, ErrorCode::InvalidGroupName)
}

fn module(parts: &mut Parts) -> Result<ModuleName, Problem> {
    parsed(parts, "module", ModuleName::new, ErrorCode::InvalidModuleName)
}

fn offset(text: &str) -> Result<Offset, Problem> {
    json_integer(text).map(Offset).ok_or_else(|| invalid_number("offset", JSON_INTEGER_MAX, text))
}

fn number(parts: &mut Parts, name: &str) -> Result<u32, Problem> {
    segment(parts, name, |text| digits(text).ok_or_else(|| invalid_number(name, u32::MAX.into(), text)))
}

fn invalid_number(name: &str, most: u64, text: &str) -> Problem {
    invalid_value(&format!("{name} in the path"), format_args!("an integer from 0 to {most}"), text)
}
