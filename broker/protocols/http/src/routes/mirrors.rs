//! Mirrors at `/v1/mirrors`. Not here: their checks and their work (`levada_mirrors`).

use axum::extract::{FromRequest, Request, State};
use http::StatusCode;
use levada_api::{DeletedMirror, Mirror, MirrorList, PutMirror};

use crate::backend::Backend;
use crate::openapi::{ApiRouter, operation};
use crate::request::{AcceptsJson, JsonBody, MirrorPath, NoParams, Params};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, BackendCall, Caller};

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

/// List PostgreSQL CDC mirrors
#[utoipa::path(get, path = "/v1/mirrors", operation_id = "list_mirrors", tag = "Mirrors",
    responses((status = 200, description = "The mirrors that the caller may describe", body = MirrorList)))]
async fn list(
    BackendCall(Backend { mirrors, .. }, who): BackendCall,
    _: NoParams,
) -> Result<Json<MirrorList>, ProblemResponse> {
    Ok(Json(MirrorList { mirrors: mirrors.list(&who).await? }))
}

/// Create or replace a mirror: change data capture (CDC) from PostgreSQL
///
/// A mirror keeps tables in Levada up to date with the tables of a PostgreSQL publication. It is unrelated to
/// MirrorMaker.
///
/// The broker first connects to the database and checks it. The response contains the warnings from that check and the
/// tables in the publication. The request does not wait for the tables to be copied. The caller becomes the mirror's
/// owner.
#[utoipa::path(put, path = "/v1/mirrors/{mirror}", operation_id = "put_mirror", tag = "Mirrors",
    params(("dry_run" = Option<bool>, Query, description = "Only validate the definition and check the database")),
    request_body = PutMirror,
    responses(
        (status = 200, description = "The mirror is replaced or unchanged, or this was a dry run", body = Mirror),
        (status = 201, description = "The new mirror, which is stored durably", body = Mirror),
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

/// Describe a PostgreSQL CDC mirror
///
/// The mirror's status shows the replication lag, the amount of WAL that its replication slot retains, the progress of
/// a running copy, and the state of each table.
#[utoipa::path(get, path = "/v1/mirrors/{mirror}", operation_id = "describe_mirror", tag = "Mirrors",
    responses((status = 200, description = "The mirror, without its password", body = Mirror)))]
async fn describe(
    BackendCall(Backend { mirrors, .. }, who): BackendCall,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.get(&who, &name).await?))
}

/// Delete a PostgreSQL CDC mirror
///
/// The broker drops the mirror's replication slot. The mirrored tables remain in Levada as ordinary tables.
#[utoipa::path(delete, path = "/v1/mirrors/{mirror}", operation_id = "delete_mirror", tag = "Mirrors",
    responses((status = 200, description = "The mirror is deleted durably", body = DeletedMirror)))]
async fn delete(
    _: AcceptsJson,
    BackendCall(Backend { mirrors, .. }, who): BackendCall,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<DeletedMirror>, ProblemResponse> {
    Ok(Json(DeletedMirror { findings: mirrors.delete(&who, &name).await? }))
}

/// Resynchronize a PostgreSQL CDC mirror with its database
///
/// Starts a copy, which compares all mirrored tables with the database and writes the differences to the tables in
/// Levada. The request does not wait for the copy to finish. The mirror's status shows its progress and result.
#[utoipa::path(post, path = "/v1/mirrors/{mirror}/copy", operation_id = "copy_mirror", tag = "Mirrors",
    responses(
        (status = 200, description = "The copy is requested", body = Mirror),
        (status = 409, description = "`mirror-conflict`: the mirror is paused"),
    ))]
async fn copy(
    BackendCall(Backend { mirrors, .. }, who): BackendCall,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.copy(&who, &name).await?))
}

/// Pause a PostgreSQL CDC mirror
///
/// The broker drops the mirror's replication slot, so that the database retains no WAL for it. The mirrored tables stay
/// as they were at the last replicated commit.
#[utoipa::path(post, path = "/v1/mirrors/{mirror}/pause", operation_id = "pause_mirror", tag = "Mirrors",
    responses((status = 200, description = "The mirror is paused", body = Mirror)))]
async fn pause(
    BackendCall(Backend { mirrors, .. }, who): BackendCall,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.pause(&who, &name).await?))
}

/// Resume a PostgreSQL CDC mirror
///
/// The mirror creates a new replication slot and copies all tables again.
#[utoipa::path(post, path = "/v1/mirrors/{mirror}/resume", operation_id = "resume_mirror", tag = "Mirrors",
    responses((status = 200, description = "The mirror is resumed", body = Mirror)))]
async fn resume(
    BackendCall(Backend { mirrors, .. }, who): BackendCall,
    MirrorPath(name): MirrorPath,
    _: NoParams,
) -> Result<Json<Mirror>, ProblemResponse> {
    Ok(Json(mirrors.resume(&who, &name).await?))
}
