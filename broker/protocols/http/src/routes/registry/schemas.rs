//! Schemas by id and by GUID, and the lists of the whole registry.

use axum::response::{IntoResponse, Response};
use http::request::Parts;
use levada_api::registry::{SchemaContent, SubjectSchema, SubjectVersion};
use levada_api::{ErrorCode, Problem};
use levada_engine::{FoundSchema, FoundVersion, SchemaKey};
use levada_model::limits::REGISTRY_BYTES_MAX;
use levada_model::{SchemaGuid, SchemaType};
use levada_threads::{CpuWork, run_for};
use uuid::Uuid;

use super::{
    Deleted, Described, Format, IdSegment, Paging, Prefix, Reply, bare_text, content, formatted, subject_schema,
};
use crate::request::{RegistryParams, SchemaIdPath, no_schema, segment};
use crate::response::{ConfluentProblem, Json};
use crate::state::EngineCall;

/// List the schema versions of all subjects
///
/// Includes only the subjects whose topics the caller may describe.
#[utoipa::path(get, path = "/schemas", operation_id = "list_schemas", tag = "Schemas",
    params(Prefix, Deleted, ("latestOnly" = Option<bool>, Query, nullable = false, description = "Only the latest version of each subject"), Paging),
    responses((status = 200, description = "The versions with their schemas, sorted by subject and version", body = Vec<SubjectSchema>)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
) -> Result<Response, ConfluentProblem> {
    let mut all = engine.list_schemas(&who, &params.subject_prefix, params.deleted)?;
    if params.latest_only {
        all = all.chunk_by(|first, second| first.subject == second.subject).filter_map(<[_]>::last).cloned().collect();
    }
    let page = params.page(all);
    // The registry stores a schema once, and this list repeats it for each subject.
    let size_bytes: usize = page.iter().map(|found| found.schema.size_bytes()).sum();
    if size_bytes > REGISTRY_BYTES_MAX {
        let detail = format!(
            "these schemas have more than {REGISTRY_BYTES_MAX} bytes; get them in pages, with limit and offset"
        );
        return Err(Problem::new(ErrorCode::InvalidParameter, detail).into());
    }
    let response = run_for(&who, CpuWork::Parse, size_bytes, move || {
        let versions = page.iter().map(|found| subject_schema(found, content(&found.schema, &params), &params));
        Json(versions.collect::<Vec<_>>()).into_response()
    });
    Ok(response.await)
}

/// List the supported schema types
#[utoipa::path(get, path = "/schemas/types", operation_id = "list_schema_types", tag = "Schemas",
    responses((status = 200, description = "The names of the schema types", body = Vec<String>)))]
pub(super) async fn list_types() -> Json<&'static [&'static str]> {
    Json(SchemaType::NAMES)
}

/// List the schema contexts
#[utoipa::path(get, path = "/contexts", operation_id = "list_schema_contexts", tag = "Schemas",
    responses((status = 200, description = "Only the default context, `.`", body = Vec<String>)))]
pub(super) async fn list_contexts() -> Json<[&'static str; 1]> {
    Json(["."])
}

/// Describe a schema by its id
#[utoipa::path(get, path = "/schemas/ids/{id}", operation_id = "describe_schema", tag = "Schemas",
    params(IdSegment, Format, Described),
    responses(
        (status = 200, description = "The schema, even if it is soft-deleted", body = SchemaContent),
        (status = 404, description = "40403: no such schema"),
    ))]
pub(super) async fn describe(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaIdPath(id): SchemaIdPath,
) -> Reply<SchemaContent> {
    let found = engine.schema(&who, SchemaKey::Id(id)).await?;
    let versions = found.versions.iter().rev();
    let named =
        versions.max_by_key(|usage| (params.subject.as_deref() == Some(usage.subject.as_str()), !usage.is_deleted));
    let named = if params.is_old_client { None } else { named };
    Ok(Json(SchemaContent {
        subject: named.map(|usage| usage.subject.to_string()),
        version: named.map(|usage| usage.version),
        max_id: params.fetch_max_id.then_some(found.last_id.0),
        ..formatted(&engine, &who, id, &found.schema, &params).await?
    }))
}

/// Describe a schema by its GUID
#[utoipa::path(get, path = "/schemas/guids/{guid}", operation_id = "describe_schema_by_guid", tag = "Schemas",
    params(("guid" = String, Path, description = "The schema's GUID"), Format),
    responses(
        (status = 200, description = "The schema, even if it is soft-deleted", body = SchemaContent),
        (status = 404, description = "40403: no such schema"),
    ))]
pub(super) async fn describe_by_guid(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    mut parts: Parts,
) -> Reply<SchemaContent> {
    let guid = segment(&mut parts, "guid", |text| Ok(Uuid::parse_str(text).map_err(|_| no_schema(text))))??;
    let found = engine.schema(&who, SchemaKey::Guid(SchemaGuid(guid))).await?;
    Ok(Json(formatted(&engine, &who, found.id, &found.schema, &params).await?))
}

/// Read the text of a schema
#[utoipa::path(get, path = "/schemas/ids/{id}/schema", operation_id = "read_schema", tag = "Schemas",
    params(IdSegment, Format),
    responses(
        (status = 200, description = "Only the text of the schema", content((String = "text/plain"), (Value = "application/json"))),
        (status = 404, description = "40403: no such schema"),
    ))]
pub(super) async fn read_text(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaIdPath(id): SchemaIdPath,
) -> Result<Response, ConfluentProblem> {
    let found = engine.schema(&who, SchemaKey::Id(id)).await?;
    Ok(bare_text(formatted(&engine, &who, id, &found.schema, &params).await?))
}

/// List the subjects under which a schema is registered
#[utoipa::path(get, path = "/schemas/ids/{id}/subjects", operation_id = "list_schema_subjects", tag = "Schemas",
    params(IdSegment, Deleted, Paging),
    responses(
        (status = 200, description = "The subjects whose topics the caller may describe", body = Vec<String>),
        (status = 404, description = "40403: no such schema"),
    ))]
pub(super) async fn list_subjects(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaIdPath(id): SchemaIdPath,
) -> Reply<Vec<String>> {
    let found = engine.schema(&who, SchemaKey::Id(id)).await?;
    let mut subjects: Vec<_> = shown(found, &params).map(|found| found.subject.to_string()).collect();
    subjects.dedup();
    Ok(Json(params.page(subjects)))
}

/// List the subject versions that use a schema
#[utoipa::path(get, path = "/schemas/ids/{id}/versions", operation_id = "list_schema_versions", tag = "Schemas",
    params(IdSegment, Deleted, Paging),
    responses(
        (status = 200, description = "The versions of the subjects whose topics the caller may describe", body = Vec<SubjectVersion>),
        (status = 404, description = "40403: no such schema"),
    ))]
pub(super) async fn list_versions(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaIdPath(id): SchemaIdPath,
) -> Reply<Vec<SubjectVersion>> {
    let versions = shown(engine.schema(&who, SchemaKey::Id(id)).await?, &params);
    Ok(Json(
        params
            .page(versions.map(|usage| SubjectVersion { subject: usage.subject.to_string(), version: usage.version })),
    ))
}

fn shown(found: FoundSchema, params: &RegistryParams) -> impl Iterator<Item = FoundVersion> {
    found.versions.into_iter().filter(|version| params.deleted || !version.is_deleted)
}
