//! Members: join, heartbeat, commit, reject and leave.

use std::collections::HashSet;

use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode, header};
use levada_api::{
    AssignorConfig, AssignorWord, CommitGroup, CommittedGroup, DeadLetters, ErrorCode, GroupHeartbeat, JoinGroup,
    JoinedGroup, Problem, RejectRecords, echo,
};
use levada_engine::{AssignorName, CommitWhat, GroupCursor};
use levada_model::limits::{GROUP_TOPICS_MAX, REJECT_REASON_CHARS_MAX, REJECT_RECORDS_MAX};
use levada_model::{GroupName, InstanceId, ModuleRef, TopicName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::conversion::{self, group_start, places};
use super::partitions::{group_places, read_partitions, read_records};
use super::records::read_cursor;
use crate::problems::groups::member_problem;
use crate::problems::{blame_field, invalid_field};
use crate::request::{GroupPath, JsonBody, MemberPath, NoParams, user_agent};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::options::NoWriteOptions;
use crate::state::EngineCall;

/// All but the unreserved characters of URLs (RFC 3986).
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Join a consumer group
///
/// This request does not wait for an assignment: the member receives its partitions with its first fetch. The group
/// removes a member that sends no fetch, commit or heartbeat within its session timeout, or that does not fetch within
/// its `max_poll_interval_ms`.
#[utoipa::path(post, path = "/v1/groups/{group}/members", operation_id = "join_group", tag = "Consumer groups", request_body = JoinGroup,
    responses(
        (status = 201, description = "The group has a new member", body = JoinedGroup,
            headers(("location" = String, description = "The path of the member"))),
        (status = 404, description = "`topic-not-found`, with the topics that do not exist"),
        (status = 409, description = "`inconsistent-protocol`: the name belongs to a queue, or the members use another \
            protocol; `group-full`"),
        (status = 422, description = "`invalid-field`; `invalid-module-config`: the assignor does not accept its config"),
    ))]
pub(super) async fn join(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
    headers: HeaderMap,
    JsonBody(join): JsonBody<JoinGroup>,
) -> Result<Response, ProblemResponse> {
    let membership = engine.join_group(&who, &group, join_request(join, &user_agent(&headers))?).await?;
    let group = utf8_percent_encode(group.as_str(), ESCAPED);
    let location = [(header::LOCATION, format!("/v1/groups/{group}/members/{}", membership.member_id))];
    let GroupHeartbeat { generation, assignment, state, .. } = membership.describe();
    let member_id = membership.member_id.into();
    let joined = JoinedGroup { member_id, generation, assignment, state, cursor: String::new() };
    Ok((StatusCode::CREATED, location, Json(joined)).into_response())
}

/// Send a group member's heartbeat
///
/// A fetch or a commit also counts as a heartbeat. Heartbeats alone do not keep a member in the group for longer than
/// its `max_poll_interval_ms`.
#[utoipa::path(post, path = "/v1/groups/{group}/members/{member}/heartbeat", operation_id = "heartbeat_group", tag = "Consumer groups",
    responses(
        (status = 200, description = "The member's partitions and state", body = GroupHeartbeat),
        (status = 409, description = "`fenced-instance`: another member joined with the same `instance_id`"),
    ))]
pub(super) async fn heartbeat(
    EngineCall(engine, who): EngineCall,
    MemberPath(group, member): MemberPath,
    _: NoParams,
) -> Result<Json<GroupHeartbeat>, ProblemResponse> {
    let membership = engine.heartbeat(&who, &group, &member).await;
    let membership = membership.map_err(|error| member_problem(&group, error, |_| String::new()))?;
    Ok(Json(membership.describe()))
}

/// Commit offsets as a group member
///
/// Send either explicit offsets or the cursor from a fetch. A cursor commits everything that was delivered up to that
/// cursor. As in Kafka, the committed offset is the next offset to read. The broker accepts the commit for a partition
/// if the member has owned that partition ever since the records were delivered.
#[utoipa::path(post, path = "/v1/groups/{group}/members/{member}/commit", operation_id = "commit_group", tag = "Consumer groups", request_body = CommitGroup,
    responses(
        (status = 200, description = "The offsets that were committed, and in `refused` those that were rejected", body = CommittedGroup),
        (status = 409, description = "`illegal-generation`: nothing was accepted; `fenced-instance`"),
        (status = 410, description = "`cursor-gone`: the cursor belongs to another group"),
        (status = 422, description = "`invalid-field`; `invalid-offset`: the topic or partition does not exist, or the offset is beyond its end"),
    ))]
pub(super) async fn commit(
    EngineCall(engine, who): EngineCall,
    MemberPath(group, member): MemberPath,
    _: NoWriteOptions,
    JsonBody(commit): JsonBody<CommitGroup>,
) -> Result<Json<CommittedGroup>, ProblemResponse> {
    let has_cursor = matches!(commit, CommitGroup::Cursor { .. });
    let committed = engine.commit_member(&who, &group, &member, commit_request(&group, commit)?).await;
    let committed = committed.map_err(|error| {
        member_problem(
            &group,
            error,
            |index| {
                if has_cursor { "/cursor".to_owned() } else { format!("/offsets/{index}") }
            },
        )
    })?;
    Ok(Json(conversion::committed(committed)))
}

fn commit_request(group: &GroupName, commit: CommitGroup) -> Result<CommitWhat, Problem> {
    match commit {
        CommitGroup::Cursor { cursor } => {
            let cursor = read_cursor(&cursor).map_err(|problem| blame_field(problem, "/cursor"))?;
            // Nothing was delivered up to the empty cursor.
            let cursor = cursor.unwrap_or_else(|| GroupCursor { group: group.clone(), positions: Vec::new() });
            Ok(CommitWhat::Cursor(cursor))
        }
        CommitGroup::Offsets { offsets } => {
            Ok(CommitWhat::Offsets(read_partitions("offsets", group_places(&offsets))?))
        }
    }
}

/// Reject records: copy them to the dead-letter topic (DLQ)
///
/// Copies records that a member cannot process to the topic `<topic>.dead-letter`. Each copy keeps the record's key,
/// value and headers. The broker adds the headers `error`, `original_topic`, `original_partition`, `original_offset`,
/// `original_timestamp` (milliseconds since 1970), `group` and `attempts`.
///
/// A record is copied only once, even if you repeat the request. The request does not commit any offsets: the member
/// continues and commits as it would after any other record.
#[utoipa::path(post, path = "/v1/groups/{group}/members/{member}/reject", operation_id = "reject_records", tag = "Consumer groups", request_body = RejectRecords,
    responses(
        (status = 200, description = "The dead letters, which are stored durably", body = DeadLetters),
        (status = 409, description = "`illegal-generation`: the member does not own the partitions; `fenced-instance`"),
        (status = 503, description = "`not-enough-replicas`, `overloaded`: try again"),
        (status = 422, description = "`invalid-field`; `invalid-offset`: the record does not exist; `no-dead-letters`: \
            the topic cannot have dead letters"),
    ))]
pub(super) async fn reject(
    EngineCall(engine, who): EngineCall,
    MemberPath(group, member): MemberPath,
    _: NoWriteOptions,
    JsonBody(reject): JsonBody<RejectRecords>,
) -> Result<Json<DeadLetters>, ProblemResponse> {
    let copies = engine.reject(&who, &group, &member, reject_request(reject)?).await;
    let copies = copies.map_err(|error| member_problem(&group, error, |index| format!("/records/{index}")))?;
    Ok(Json(DeadLetters { dead_letters: places(copies) }))
}

fn reject_request(reject: RejectRecords) -> Result<levada_engine::RejectRecords, Problem> {
    let count = reject.records.len();
    if count == 0 || count > REJECT_RECORDS_MAX {
        return Err(invalid_field("/records", format!("expected 1 to {REJECT_RECORDS_MAX} records, got {count}")));
    }
    if reject.reason.chars().nth(REJECT_REASON_CHARS_MAX).is_some() {
        return Err(invalid_field("/reason", format!("expected at most {REJECT_REASON_CHARS_MAX} characters")));
    }
    let records = read_records("records", &reject.records)?;
    Ok(levada_engine::RejectRecords { records, reason: reject.reason, attempts: reject.attempts })
}

/// Leave a consumer group
#[utoipa::path(delete, path = "/v1/groups/{group}/members/{member}", operation_id = "leave_group", tag = "Consumer groups",
    responses(
        (status = 204, description = "The member has left; its partitions are reassigned immediately"),
        (status = 404, description = "`unknown-member`: the member has already been removed"),
        (status = 409, description = "`fenced-instance`: another member joined with the same `instance_id`"),
    ))]
pub(super) async fn leave(
    EngineCall(engine, who): EngineCall,
    MemberPath(group, member): MemberPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    let left = engine.leave_group(&who, &group, &member).await;
    left.map_err(|error| member_problem(&group, error, |_| String::new()))?;
    Ok(StatusCode::NO_CONTENT)
}

/// Converts a join for the engine.
///
/// # Errors
/// The first invalid field.
pub(crate) fn join_request(join: JoinGroup, client: &str) -> Result<levada_engine::JoinGroup, Problem> {
    let instance_id = join.instance_id.as_deref().map(InstanceId::new).transpose();
    Ok(levada_engine::JoinGroup {
        topics: topics(&join.topics)?,
        assignor: assignor(&join.assignor, join.assignor_config.as_ref())?,
        session_timeout_ms: join.session_timeout_ms,
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        max_poll_interval_ms: join.max_poll_interval_ms,
        start: group_start(join.start),
        instance_id: instance_id.map_err(|error| invalid_field("/instance_id", error.to_string()))?,
        client: client.to_owned(),
    })
}

/// Reads the names of at least one topic, each of which may be there once.
fn topics(names: &[String]) -> Result<Vec<TopicName>, Problem> {
    if names.is_empty() || names.len() > GROUP_TOPICS_MAX {
        return Err(invalid_field("/topics", format!("expected 1 to {GROUP_TOPICS_MAX} topics, got {}", names.len())));
    }
    let mut topics = Vec::with_capacity(names.len());
    let mut errors = Vec::new();
    let mut seen = HashSet::new();
    for (index, name) in names.iter().enumerate() {
        match TopicName::new(name) {
            Ok(topic) if seen.insert(name) => topics.push(topic),
            Ok(_) => errors.push((format!("/topics/{index}"), format!("{} is there twice", echo(name)))),
            Err(error) => errors.push((format!("/topics/{index}"), error.to_string())),
        }
    }
    let Some((_, first)) = errors.first() else { return Ok(topics) };
    Err(Problem::new(ErrorCode::InvalidField, first.clone()).at_each(errors.into_iter()))
}

pub(super) fn assignor(word: &AssignorWord, config: Option<&AssignorConfig>) -> Result<AssignorName, Problem> {
    match word {
        AssignorWord::Module(name) => {
            let module = ModuleRef::new(name).map_err(|error| invalid_field("/assignor", error.to_string()))?;
            Ok(AssignorName::Module { module, config: config.map(|config| config.as_str().into()) })
        }
        _ if config.is_some() => {
            Err(invalid_field("/assignor_config", "only an assignor that is a module has a config"))
        }
        AssignorWord::Range => Ok(AssignorName::Range),
        AssignorWord::RoundRobin => Ok(AssignorName::RoundRobin),
        AssignorWord::Sticky => Ok(AssignorName::Sticky),
        AssignorWord::CooperativeSticky => Ok(AssignorName::CooperativeSticky),
    }
}
