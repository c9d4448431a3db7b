//! Create, replace, list, describe, pause, resume, reset and delete processors, and change their owners.

use axum::extract::{FromRequest, Request, State};
use futures_util::future::join_all;
use http::StatusCode;
use levada_api::{Processor, ProcessorDocument, ProcessorList, ProcessorReset, ResetProcessor, SetProcessorOwner};
use levada_engine::StartPosition;
use levada_model::{Offset, ProcessorName};
use levada_processors::{ResetOutcome, named_start};

use super::conversion::processor;
use super::document::{Document, without_option_names};
use crate::problems::invalid_field;
use crate::problems::processors::problem;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, ProcessorPath, json_integer, next_cursor};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, ProcessorCall};

/// Create or replace a stream processor
///
/// A new processor starts immediately, and its start position is fixed by the time this request returns. An existing
/// processor switches to the new definition at a commit, and keeps its positions and state.
///
/// If the processor has state, you must reset it before you change `sources`, `timestamp`, `group_by`, `aggregate`, or
/// the kind or size of its windows.
#[utoipa::path(put, path = "/v1/processors/{processor}", operation_id = "put_processor", tag = "Processors",
    params(("processor" = String, Path, description = "The processor's name; the same rules as for topic names, but at \
        most 200 characters")),
    request_body = ProcessorDocument,
    responses(
        (status = 200, description = "The definition is replaced, and stored durably", body = Processor),
        (status = 201, description = "The new processor, which is stored durably", body = Processor),
        (status = 409, description = "`processors-full`; `processor-state-conflict` with the field that cannot change"),
        (status = 422, description = "`invalid-field`, with all errors in the definition, including topics and modules \
            that do not exist"),
    ))]
pub(super) async fn put(
    State(state): State<AppState>,
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
    request: Request,
) -> Result<(StatusCode, Json<Processor>), ProblemResponse> {
    let body = Document::from_request(request, &state).await;
    let document = body.map_err(|response| without_option_names(response.0))?;
    let spec = document.without_options()?;
    let (info, is_new) = processors.put_processor(&who, &name, spec).await.map_err(problem)?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(processor(&processors, info).await)))
}

/// List processors, sorted by name
#[utoipa::path(get, path = "/v1/processors", operation_id = "list_processors", tag = "Processors",
    params(PageParams),
    responses((status = 200, description = "A page of processors", body = ProcessorList)))]
pub(super) async fn list(
    ProcessorCall(processors, who): ProcessorCall,
    mut params: Params,
) -> Result<Json<ProcessorList>, ProblemResponse> {
    let page = Page::<ProcessorName>::read(&mut params)?;
    params.finish()?;
    let (infos, has_more) = processors.processors(&who, page.after.as_ref(), page.limit).await.map_err(problem)?;
    let processors = join_all(infos.into_iter().map(|info| processor(&processors, info))).await;
    let next_cursor = if has_more { processors.last().map(|last| next_cursor(&last.name)) } else { None };
    Ok(Json(ProcessorList { processors, next_cursor }))
}

/// Describe a processor: its state, and its position in each partition
#[utoipa::path(get, path = "/v1/processors/{processor}", operation_id = "describe_processor", tag = "Processors",
    responses((status = 200, description = "The processor", body = Processor)))]
pub(super) async fn describe(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
) -> Result<Json<Processor>, ProblemResponse> {
    let info = processors.processor(&who, &name).await.map_err(problem)?;
    Ok(Json(processor(&processors, info).await))
}

/// Change the owner of a processor
///
/// A processor runs with its owner's current permissions. Changing the owner requires `alter` on the cluster.
#[utoipa::path(put, path = "/v1/processors/{processor}/owner", operation_id = "set_processor_owner", tag = "Processors",
    request_body = SetProcessorOwner,
    responses(
        (status = 200, description = "The processor", body = Processor),
        (status = 422, description = "`invalid-field`: the owner is not a principal"),
    ))]
pub(super) async fn set_owner(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
    JsonBody(request): JsonBody<SetProcessorOwner>,
) -> Result<Json<Processor>, ProblemResponse> {
    let info = processors.set_owner(&who, &name, &request.owner).await.map_err(problem)?;
    Ok(Json(processor(&processors, info).await))
}

/// Delete a processor with its positions and its state
#[utoipa::path(delete, path = "/v1/processors/{processor}", operation_id = "delete_processor", tag = "Processors",
    params(
        ("keep_state" = Option<bool>, Query, description = "Keep the positions and state, so that a new processor with \
            the same name continues from them"),
    ),
    responses((status = 204, description = "The processor is deleted durably")))]
pub(super) async fn delete(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    mut params: Params,
) -> Result<StatusCode, ProblemResponse> {
    let keep_state = params.flag("keep_state")?;
    params.finish()?;
    processors.delete_processor(&who, &name, keep_state).await.map_err(problem)?;
    Ok(StatusCode::NO_CONTENT)
}

/// Pause a processor
///
/// The request returns once the processor has stopped between two batches and committed its positions.
#[utoipa::path(post, path = "/v1/processors/{processor}/pause", operation_id = "pause_processor", tag = "Processors",
    responses((status = 200, description = "The processor is paused", body = Processor)))]
pub(super) async fn pause(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
) -> Result<Json<Processor>, ProblemResponse> {
    let info = processors.pause_processor(&who, &name, true).await.map_err(problem)?;
    Ok(Json(processor(&processors, info).await))
}

/// Resume a processor
///
/// A failed processor retries the record on which it failed. If restoring a backup has left the processor inconsistent,
/// its `restore_warning` field says what will be wrong.
#[utoipa::path(post, path = "/v1/processors/{processor}/resume", operation_id = "resume_processor", tag = "Processors",
    responses((status = 200, description = "The processor is running", body = Processor)))]
pub(super) async fn resume(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
) -> Result<Json<Processor>, ProblemResponse> {
    let info = processors.pause_processor(&who, &name, false).await.map_err(problem)?;
    Ok(Json(processor(&processors, info).await))
}

/// Reset a paused processor: change its positions and discard its state
#[utoipa::path(post, path = "/v1/processors/{processor}/reset", operation_id = "reset_processor", tag = "Processors",
    request_body = ResetProcessor,
    responses(
        (status = 200, description = "The new positions", body = ProcessorReset),
        (status = 409, description = "`processor-running`: pause it first"),
        (status = 422, description = "`invalid-field`"),
    ))]
pub(super) async fn reset(
    ProcessorCall(processors, who): ProcessorCall,
    ProcessorPath(name): ProcessorPath,
    _: NoParams,
    JsonBody(ResetProcessor { start: text, dry_run }): JsonBody<ResetProcessor>,
) -> Result<Json<ProcessorReset>, ProblemResponse> {
    let start = named_start(&text)
        .or_else(|| Some(StartPosition::Offset(Offset(text.strip_prefix("offset:").and_then(json_integer)?))))
        .ok_or_else(|| invalid_field("/start", "expected earliest, latest, time:MS, time:DATE, tail:N or offset:N"))?;
    let reset = levada_processors::ProcessorReset { start, dry_run };
    let ResetOutcome { tasks, discarded_entries, warnings } =
        processors.reset_processor(&who, &name, reset).await.map_err(problem)?;
    let warnings = warnings.iter().map(ToString::to_string).collect();
    Ok(Json(ProcessorReset { dry_run, discarded_entries, warnings, tasks }))
}
