//! Mirrors at `/v1/mirrors`. Not here: their checks and their work (`levada_mirrors`).

use axum::extract::{FromRequest, Request, State};
use http::StatusCode;
use levada_api::{DeletedMirror, Mirror, MirrorList, PutMirror};

use crate::backend::Backend;
use crate::openapi::{ApiRouter, operation};
use crate::request::{AcceptsJson, JsonBody, MirrorPath, NoParams, Params};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, Caller, OpenBackend};

pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(list))
        .route(operation!(put))
        .route(operation!(describe))
        .route(operation!(delete))
        .route(operation!(copy))
        .route(operation!(pause))
        .route(operation!(resume))
        .require_json()
}

/// List the mirrors
#[utoipa::path(get, path = "/v1/mirrors", operation_id = "list_mirrors", tag = "Mirrors",
    responses((status = 200, description = "The mirrors that the client may describe", body = MirrorList)))]
async fn list(
    OpenBackend(Backend { mirrors, .. }): OpenBackend,
    Caller(who): Caller,
    _: NoParams,
) -> Result<Json<MirrorList>, ProblemResponse> {
    Ok(Json(MirrorList { mirrors: mirrors.list(&who).await? }))
}

/// Create or replace a mirror
///
/// The broker first connects to the database and checks it. The response has the warnings of that check, and the
/// tables of the publication. It does not wait for the copy. The client becomes the mirror's owner.
#[utoipa::path(put, path = "/v1/mirrors/{mirror}", operation_id = "put_mirror", tag = "Mirrors",
    params(
        ("mirror" = String, Path, description = "The mirror's name"),
        ("dry_run" = Option<bool>, Query, description = "Only check the document and the database"),
    ),
    request_body = PutMirror,
    responses(
        (status = 200, description = "The mirror is replaced or unchanged, or this was a dry run", body = Mirror),
        (status = 201, description = "The new mirror, which is on the disk", body = Mirror),
        (status = 409, description = "`mirrors-full`; `mirror-conflict`"),
        (status = 422, description = "`mirror-check-failed`, with `findings`; `address-not-allowed`; `invalid-field`"),
    ))]
async fn put(
    State(state): State<AppState>,
    Caller(who): Caller,
    MirrorPath(name): MirrorPath,
    mut params: Params,
    request: Request,
) -> Result<(StatusCode, Json<Mirror>), ProblemResponse> {
    let is_dry_run = params.flag("dry_run")?;
    params.finish()?;
    let JsonBody(document) = JsonBody::<PutMirror>::from_request(request, &state).await?;
    let (mirror, is_new) = state.backend()?.mirrors.put(&who, &name, document, is_dry_run).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(mirror)))
}

/// Describe a mirror
///
/// Its status has the lag, the WAL that its slot holds, the progress of a copy, and the state of each table.
#[utoipa::path(get, path = "/v1/mirrors/{mirror}", operation_id = "describe_mirror", tag = "Mirrors",
    params(("mirror" = String, Path, description = "The mirror's name")),
    responses(
        (status = 200, description = "The mirror, without its password", body = Mirror),
        (status = 404, description = "`mirror-not-found`"),
    ))]
async fn describe(
    OpenBackend(Backend { mirrors, .. }): OpenBackend,
    Caller(who): Caller,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.get(&who, &name).await?))
}

/// Delete a mirror
///
/// The broker drops its slot. Its tables stay, as ordinary tables.
#[utoipa::path(delete, path = "/v1/mirrors/{mirror}", operation_id = "delete_mirror", tag = "Mirrors",
    params(("mirror" = String, Path, description = "The mirror's name")),
    responses(
        (status = 200, description = "Deleted, durably", body = DeletedMirror),
        (status = 404, description = "`mirror-not-found`"),
    ))]
async fn delete(
    _: AcceptsJson,
    OpenBackend(Backend { mirrors, .. }): OpenBackend,
    Caller(who): Caller,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<DeletedMirror>, ProblemResponse> {
    Ok(Json(DeletedMirror { findings: mirrors.delete(&who, &name).await? }))
}

/// Compare all tables of a mirror with the database's
///
/// The copy writes the differences. The response does not wait for it: the mirror's status has its progress and result.
#[utoipa::path(post, path = "/v1/mirrors/{mirror}/copy", operation_id = "copy_mirror", tag = "Mirrors",
    params(("mirror" = String, Path, description = "The mirror's name")),
    responses(
        (status = 200, description = "The copy is requested", body = Mirror),
        (status = 404, description = "`mirror-not-found`"),
        (status = 409, description = "`mirror-conflict`: the mirror is paused"),
    ))]
async fn copy(
    OpenBackend(Backend { mirrors, .. }): OpenBackend,
    Caller(who): Caller,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.copy(&who, &name).await?))
}

/// Pause a mirror
///
/// The broker drops its slot, so that the database keeps no WAL for it. Its tables stay at the last commit.
#[utoipa::path(post, path = "/v1/mirrors/{mirror}/pause", operation_id = "pause_mirror", tag = "Mirrors",
    params(("mirror" = String, Path, description = "The mirror's name")),
    responses(
        (status = 200, description = "The mirror is paused", body = Mirror),
        (status = 404, description = "`mirror-not-found`"),
    ))]
async fn pause(
    OpenBackend(Backend { mirrors, .. }): OpenBackend,
    Caller(who): Caller,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.pause(&who, &name).await?))
}

/// Resume a mirror
///
/// It begins with a new slot and a copy of all tables.
#[utoipa::path(post, path = "/v1/mirrors/{mirror}/resume", operation_id = "resume_mirror", tag = "Mirrors",
    params(("mirror" = String, Path, description = "The mirror's name")),
    responses(
        (status = 200, description = "The mirror is no longer paused", body = Mirror),
        (status = 404, description = "`mirror-not-found`"),
    ))]
async fn resume(
    OpenBackend(Backend { mirrors, .. }): OpenBackend,
    Caller(who): Caller,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.resume(&who, &name).await?))
}
