//! Groups as a whole: list, describe, delete, their committed offsets, and their assignors.

use http::StatusCode;
use levada_api::{
    AssignorConfig, GroupDescription, GroupList, GroupOffset, GroupOffsets, GroupSummary, OffsetPlace,
    SetGroupAssignor, SetGroupOffsets, SetGroupOffsetsResult,
};
use levada_engine::{CommittedOffset, OffsetCommit, StartPosition};
use levada_model::{GroupName, Offset, Timestamp};

use super::conversion::group_state;
use super::members::assignor;
use super::partitions::read_partitions;
use crate::request::{GroupPath, JsonBody, NoParams, Page, PageParams, Params};
use crate::response::{Json, ProblemResponse};
use crate::routes::forecast::forecast_fields;
use crate::state::EngineCall;

/// List consumer groups, sorted by name
#[utoipa::path(get, path = "/v1/groups", operation_id = "list_groups", tag = "Consumer groups",
    params(PageParams),
    responses((status = 200, description = "A page of groups", body = GroupList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<GroupList>, ProblemResponse> {
    let page = Page::<GroupName>::read(&mut params)?;
    params.finish()?;
    // One more shows whether there is a next page.
    let groups = engine.list_groups(&who, page.after.as_ref(), page.limit + 1).await?;
    let (groups, next_cursor) = page.of(groups, |summary| &summary.group, summary);
    Ok(Json(GroupList { groups, next_cursor }))
}

/// Describe a consumer group: its members, committed offsets and lag
#[utoipa::path(get, path = "/v1/groups/{group}", operation_id = "describe_group", tag = "Consumer groups",
    responses(
        (status = 200, description = "The group", body = GroupDescription),
        (status = 404, description = "`group-not-found`"),
    ))]
pub(super) async fn describe(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
) -> Result<Json<GroupDescription>, ProblemResponse> {
    let group = engine.describe_group(&who, &group).await?;
    let (catch_up_ms, loss_in_ms, forecast) = forecast_fields(&group.forecast);
    Ok(Json(GroupDescription {
        group: group.group.into(),
        state: group_state(group.state),
        generation: group.generation,
        assignor: group.assignor.map(|name| name.to_string()),
        // The config was checked when a member joined with it.
        assignor_config: group.assignor_config.and_then(|config| AssignorConfig::new(&config).ok()),
        assignor_warning: group.assignor_warning,
        classic: group.classic,
        fallback: group.fallback,
        members: group.members,
        offsets: group.offsets,
        uncommitted: group.uncommitted,
        catch_up_ms,
        loss_in_ms,
        forecast,
    }))
}

/// Delete an empty consumer group and its committed offsets
#[utoipa::path(delete, path = "/v1/groups/{group}", operation_id = "delete_group", tag = "Consumer groups",
    responses(
        (status = 204, description = "The group is deleted durably"),
        (status = 404, description = "`group-not-found`"),
        (status = 409, description = "`group-not-empty`: the group has active members"),
    ))]
pub(super) async fn delete(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.delete_group(&who, &group).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the committed offsets of a group
#[utoipa::path(get, path = "/v1/groups/{group}/offsets", operation_id = "describe_group_offsets", tag = "Consumer groups",
    responses(
        (status = 200, description = "The committed offsets, by topic and partition", body = GroupOffsets),
        (status = 404, description = "`group-not-found`"),
    ))]
pub(super) async fn offsets(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
) -> Result<Json<GroupOffsets>, ProblemResponse> {
    let offsets = engine.group_offsets(&who, &group).await?;
    Ok(Json(GroupOffsets { group: group.to_string(), offsets: offsets.into_iter().map(committed).collect() }))
}

/// Set or reset the committed offsets of a group
///
/// The change is atomic: either all offsets are committed, or none.
#[utoipa::path(put, path = "/v1/groups/{group}/offsets", operation_id = "set_group_offsets", tag = "Consumer groups", request_body = SetGroupOffsets,
    responses(
        (status = 200, description = "The new offsets, which are stored durably. With `dry_run`, the offsets that \
            would be committed",
            body = SetGroupOffsetsResult),
        (status = 409, description = "`group-not-empty`: the group has active members; `inconsistent-protocol`: the \
            name belongs to a queue"),
        (status = 422, description = "`invalid-field`; `invalid-offset`: the topic or partition does not exist, or the offset is beyond its end"),
    ))]
pub(super) async fn set_offsets(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
    JsonBody(request): JsonBody<SetGroupOffsets>,
) -> Result<Json<SetGroupOffsetsResult>, ProblemResponse> {
    let entries = request.offsets.iter().map(|item| (item.topic.as_str(), item.partition, start_position(item.offset)));
    let commits = read_partitions("offsets", entries)?;
    let commits = commits.into_iter().map(|(topic, partition, offset)| OffsetCommit { topic, partition, offset });
    let offsets = engine.commit_group_offsets(&who, &group, commits.collect(), request.dry_run).await?;
    let offsets = offsets.into_iter().map(committed).collect();
    Ok(Json(SetGroupOffsetsResult { offsets, dry_run: request.dry_run }))
}

/// Set the assignor of a group
///
/// This assignor overrides the ones that the members request. For members that use Kafka's classic group protocol, it
/// must be a module, and their strategy must be `range`, `roundrobin`, `RoundRobinAssigner`, `sticky` or
/// `cooperative-sticky`. The group does not have to exist yet. Kafka's tools see the assignor as the group setting
/// `consumer.assignor`.
#[utoipa::path(put, path = "/v1/groups/{group}/assignor", operation_id = "set_group_assignor", tag = "Consumer groups", request_body = SetGroupAssignor,
    responses(
        (status = 204, description = "The assignor is stored durably"),
        (status = 422, description = "`invalid-field`; `invalid-module-config`: the assignor does not accept its config"),
    ))]
pub(super) async fn set_assignor(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
    JsonBody(request): JsonBody<SetGroupAssignor>,
) -> Result<StatusCode, ProblemResponse> {
    let assignor = assignor(&request.assignor, request.assignor_config.as_ref())?;
    engine.set_group_assignor(&who, &group, Some(&assignor.vote()), false).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Let the members of a group choose its assignor again
#[utoipa::path(delete, path = "/v1/groups/{group}/assignor", operation_id = "reset_group_assignor", tag = "Consumer groups",
    responses((status = 204, description = "The group's own assignor is removed durably")))]
pub(super) async fn reset_assignor(
    EngineCall(engine, who): EngineCall,
    GroupPath(group): GroupPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.set_group_assignor(&who, &group, None, false).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn start_position(offset: OffsetPlace) -> StartPosition {
    match offset {
        OffsetPlace::At(offset) => StartPosition::Offset(Offset(offset)),
        OffsetPlace::Earliest => StartPosition::Earliest,
        OffsetPlace::Latest => StartPosition::Latest,
        OffsetPlace::Time(time) => StartPosition::Time(Timestamp(time)),
    }
}

fn committed(offset: CommittedOffset) -> GroupOffset {
    GroupOffset {
        topic: offset.topic.to_string(),
        partition: offset.partition.0,
        committed: offset.committed.0,
        high_watermark: offset.high_watermark.0,
        lag: offset.lag,
        committed_at: offset.committed_at.0,
    }
}

fn summary(summary: levada_engine::GroupSummary) -> GroupSummary {
    GroupSummary { group: summary.group.into(), state: group_state(summary.state), members: summary.members }
}
