//! Names and numbers in the path. The router has decoded the segments, once.

use axum::extract::{FromRequestParts, RawPathParams};
use futures_util::FutureExt;
use http::request::Parts;
use levada_access::Subject;
use levada_api::{ErrorCode, Problem, echo};
use levada_engine::TransactionHandle;
use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::{
    CredentialId, CredentialIdError, GroupName, InletName, MemberId, MirrorName, ModuleName, NodeId, Offset,
    PartitionIndex, ProcessorName, TopicName,
};

use super::params::{digits, invalid_value, json_integer};
use crate::problems::{group_name, module_name, processor_name, topic_name, unknown_member};
use crate::response::ProblemResponse;

/// Reads the decoded segment `{name}` of the route.
pub(crate) fn segment<T>(
    parts: &mut Parts,
    name: &str,
    read: impl FnOnce(&str) -> Result<T, Problem>,
) -> Result<T, Problem> {
    let segments = decoded_segments(parts)?;
    let found = segments.iter().find(|(key, _)| *key == name);
    read(found.expect("the route has the segment").1)
}

pub(crate) struct TopicPath(pub(crate) TopicName);

impl<S: Sync> FromRequestParts<S> for TopicPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "topic", |name| TopicName::new(name).map_err(|error| topic_name(&error)))?))
    }
}

pub(crate) struct PartitionPath(pub(crate) TopicName, pub(crate) PartitionIndex);

impl<S: Sync> FromRequestParts<S> for PartitionPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ProblemResponse> {
        let TopicPath(topic) = TopicPath::from_request_parts(parts, state).await?;
        Ok(Self(topic, PartitionIndex(number_segment(parts, "partition")?)))
    }
}

pub(crate) struct InletPath(pub(crate) InletName);

impl<S: Sync> FromRequestParts<S> for InletPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        let name = segment(parts, "inlet", |name| {
            InletName::new(name).map_err(|error| Problem::new(ErrorCode::InvalidParameter, error.to_string()))
        });
        Ok(Self(name?))
    }
}

/// The name and the rest of `/in/NAME/REST`, not decoded; none for another path.
pub(crate) fn split_inlet_path(path: &str) -> Option<(&str, &str)> {
    let below = path.strip_prefix("/in/")?;
    Some(below.split_once('/').unwrap_or((below, "")))
}

pub(crate) struct MirrorPath(pub(crate) MirrorName);

impl<S: Sync> FromRequestParts<S> for MirrorPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        let name = segment(parts, "mirror", |name| {
            MirrorName::new(name).map_err(|error| Problem::new(ErrorCode::InvalidParameter, error.to_string()))
        });
        Ok(Self(name?))
    }
}

pub(crate) struct NodePath(pub(crate) NodeId);

impl<S: Sync> FromRequestParts<S> for NodePath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(NodeId(number_segment(parts, "node")?)))
    }
}

pub(crate) struct GroupPath(pub(crate) GroupName);

impl<S: Sync> FromRequestParts<S> for GroupPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "group", |name| GroupName::new(name).map_err(|error| group_name(&error)))?))
    }
}

pub(crate) struct QueuePath(pub(crate) GroupName);

impl<S: Sync> FromRequestParts<S> for QueuePath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "queue", |name| GroupName::new(name).map_err(|error| group_name(&error)))?))
    }
}

pub(crate) struct MemberPath(pub(crate) GroupName, pub(crate) MemberId);

impl<S: Sync> FromRequestParts<S> for MemberPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ProblemResponse> {
        let GroupPath(group) = GroupPath::from_request_parts(parts, state).await?;
        // A text that cannot be an id is the id of no member.
        let member = segment(parts, "member", |id| MemberId::new(id).map_err(|_| unknown_member(&group, id)))?;
        Ok(Self(group, member))
    }
}

pub(crate) struct ModulePath(pub(crate) ModuleName);

impl<S: Sync> FromRequestParts<S> for ModulePath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "module", |name| ModuleName::new(name).map_err(|error| module_name(&error)))?))
    }
}

pub(crate) struct VersionPath(pub(crate) ModuleName, pub(crate) u32);

impl<S: Sync> FromRequestParts<S> for VersionPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ProblemResponse> {
        let ModulePath(module) = ModulePath::from_request_parts(parts, state).await?;
        Ok(Self(module, number_segment(parts, "version")?))
    }
}

/// `{file}` of the module contract.
pub(crate) struct FilePath(pub(crate) String);

impl<S: Sync> FromRequestParts<S> for FilePath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "file", |name| Ok(name.to_owned()))?))
    }
}

pub(crate) struct ProcessorPath(pub(crate) ProcessorName);

impl<S: Sync> FromRequestParts<S> for ProcessorPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "processor", |name| ProcessorName::new(name).map_err(|error| processor_name(&error)))?))
    }
}

/// `{name}` of a principal or of a group of principals.
pub(crate) struct SubjectPath(pub(crate) Subject);

impl<S: Sync> FromRequestParts<S> for SubjectPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        let name = segment(parts, "name", |name| {
            Subject::new(name).map_err(|error| Problem::new(ErrorCode::InvalidPrincipalName, error.to_string()))
        });
        Ok(Self(name?))
    }
}

/// `{id}` of a token. The error does not repeat it, since it may be the whole token.
pub(crate) struct TokenPath(pub(crate) CredentialId);

impl<S: Sync> FromRequestParts<S> for TokenPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        let id = segment(parts, "id", |id| {
            id.parse().map_err(|error: CredentialIdError| Problem::new(ErrorCode::InvalidParameter, error.to_string()))
        });
        Ok(Self(id?))
    }
}

pub(crate) struct OffsetPath(pub(crate) Offset);

impl<S: Sync> FromRequestParts<S> for OffsetPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        let offset = segment(parts, "offset", |text| {
            json_integer(text).ok_or_else(|| invalid_number("offset", JSON_INTEGER_MAX, text))
        });
        Ok(Self(Offset(offset?)))
    }
}

pub(crate) struct TransactionPath(pub(crate) TransactionHandle);

impl<S: Sync> FromRequestParts<S> for TransactionPath {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(segment(parts, "transaction", transaction_handle)?))
    }
}

/// The id of a transaction. A text that cannot be an id is the id of no transaction.
pub(crate) fn transaction_handle(text: &str) -> Result<TransactionHandle, Problem> {
    text.parse().map_err(|_| {
        let detail = format!("transaction {:?} does not exist", echo(text));
        Problem::new(ErrorCode::TransactionNotFound, detail)
    })
}

fn decoded_segments(parts: &mut Parts) -> Result<RawPathParams, Problem> {
    let segments = RawPathParams::from_request_parts(parts, &()).now_or_never().expect("the router has decoded them");
    segments.map_err(|_| Problem::new(ErrorCode::InvalidRequest, "the path is not UTF-8 after percent-decoding"))
}

fn number_segment(parts: &mut Parts, name: &str) -> Result<u32, Problem> {
    segment(parts, name, |text| digits(text).ok_or_else(|| invalid_number(name, u32::MAX.into(), text)))
}

fn invalid_number(name: &str, most: u64, text: &str) -> Problem {
    invalid_value(&format!("{name} in the path"), format_args!("an integer from 0 to {most}"), text)
}
