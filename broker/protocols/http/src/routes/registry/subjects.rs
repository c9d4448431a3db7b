//! Subjects and their versions: register, look up, compare and delete.

use axum::response::Response;
use levada_api::registry::{CompatibilityCheck, RegisteredSchema, SchemaBody, SubjectSchema};
use levada_api::{ErrorCode, Problem};
use levada_engine::{RegistryError, Versions};
use levada_model::SchemaType;

use super::{
    Deleted, DeletedOnly, Format, Normalize, Paging, Permanent, Prefix, Reply, SubjectSegment, Verbose, VersionSegment,
    bare_text, formatted, subject_schema,
};
use crate::problems::registry::NOT_PERMITTED;
use crate::request::{RegistryParams, SchemaSubjectPath, SchemaVersionPath, SentSchema};
use crate::response::{ConfluentProblem, Json};
use crate::state::EngineCall;

/// List subjects
///
/// Includes only the subjects whose topics the caller may describe.
#[utoipa::path(get, path = "/subjects", operation_id = "list_subjects", tag = "Schemas",
    params(Prefix, Deleted, DeletedOnly, Paging),
    responses((status = 200, description = "The subject names, sorted", body = Vec<String>)))]
pub(super) async fn list(EngineCall(engine, who): EngineCall, params: RegistryParams) -> Reply<Vec<String>> {
    let all = engine.list_schemas(&who, &params.subject_prefix, params.deleted)?;
    let subjects = all.chunk_by(|first, second| first.subject == second.subject);
    let shown = subjects.filter(|versions| !params.deleted_only || versions.iter().all(|found| found.is_deleted));
    Ok(Json(params.page(shown.map(|versions| versions[0].subject.to_string()))))
}

/// Look up a schema under a subject
///
/// Returns the version under which the schema is registered. Differences that do not change its meaning, such as
/// whitespace, are ignored.
#[utoipa::path(post, path = "/subjects/{subject}", operation_id = "find_schema", tag = "Schemas",
    params(SubjectSegment, Deleted, Format, Normalize), request_body = SchemaBody,
    responses(
        (status = 200, description = "The version", body = SubjectSchema),
        (status = 404, description = "40401: no such subject; 40403: the schema is not registered under the subject"),
        (status = 422, description = "42201: invalid schema; 42208: invalid subject"),
    ))]
pub(super) async fn find(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    sent: SentSchema,
) -> Reply<SubjectSchema> {
    let found = engine.find_schema(&who, &subject, sent.schema.request(params.normalize), params.deleted).await?;
    Ok(Json(subject_schema(&found, formatted(&engine, &who, found.id, &found.schema, &params).await?, &params)))
}

/// Delete a subject, with its config and mode
///
/// The first deletion is a soft delete: the schemas keep their ids, and records can still be decoded. To delete the
/// subject permanently, repeat the request with `permanent=true`.
#[utoipa::path(delete, path = "/subjects/{subject}", operation_id = "delete_subject", tag = "Schemas",
    params(SubjectSegment, Permanent),
    responses(
        (status = 200, description = "The deleted versions", body = Vec<u32>),
        (status = 404, description = "40401: no such subject; 40404: the subject is already soft-deleted; 40405: the \
            subject must be soft-deleted first"),
        (status = 422, description = "42205: the current mode forbids the change; 42206: another schema references it; \
            42208: invalid subject"),
    ))]
pub(super) async fn delete(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
) -> Reply<Vec<u32>> {
    Ok(Json(engine.delete_schemas(&who, &subject, Versions::All, params.permanent).await?))
}

/// List the versions of a subject
#[utoipa::path(get, path = "/subjects/{subject}/versions", operation_id = "list_subject_versions", tag = "Schemas",
    params(SubjectSegment, Deleted, DeletedOnly, Paging),
    responses(
        (status = 200, description = "The version numbers", body = Vec<u32>),
        (status = 404, description = "40401: no such subject"),
        (status = 422, description = "42208: invalid subject"),
    ))]
pub(super) async fn list_versions(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
) -> Reply<Vec<u32>> {
    let all = engine.schema_versions(&who, &subject, params.deleted).await?.into_iter();
    Ok(Json(params.page(all.filter(|found| found.is_deleted || !params.deleted_only).map(|found| found.version))))
}

/// Register a schema
///
/// The schema becomes the subject's next version, unless it is already registered under that subject. Identical schemas
/// have the same id in all subjects.
#[utoipa::path(post, path = "/subjects/{subject}/versions", operation_id = "add_schema", tag = "Schemas",
    params(SubjectSegment, Normalize), request_body = SchemaBody,
    responses(
        (status = 200, description = "The schema's id and version", body = RegisteredSchema),
        (status = 409, description = "The schema is not compatible with the earlier versions"),
        (status = 422, description = "42201: invalid schema; 42205: the current mode or a limit forbids the change, or \
            another schema has the id; 42208: invalid subject"),
    ))]
pub(super) async fn register(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    sent: SentSchema,
) -> Reply<RegisteredSchema> {
    let given = sent.schema.text.clone();
    let found = match sent {
        SentSchema { schema, id: Some(id), version, guid } => {
            engine.import_schema(&who, &subject, schema, id, version, guid).await?
        }
        SentSchema { schema, id: None, version: None, .. } => {
            engine.register_schema(&who, &subject, schema.request(params.normalize)).await?
        }
        SentSchema { id: None, version: Some(_), .. } => {
            let detail = "only the mode IMPORT takes a version, together with an id; omit the version";
            return Err(ConfluentProblem::new(NOT_PERMITTED, Problem::new(ErrorCode::SchemaChangeRefused, detail)));
        }
    };
    let mut result = RegisteredSchema { id: found.id.0, ..RegisteredSchema::default() };
    if params.is_old_client {
        return Ok(Json(result));
    }
    result.version = Some(found.version);
    result.guid = Some(found.schema.guid.to_string());
    result.warnings = match engine.compiled_schema(&who, found.id).await {
        Ok(schema) => schema.warnings(),
        Err(RegistryError::Invalid(cause)) => {
            vec![format!("clients get the schema, but the broker cannot decode or encode with it: {cause}")]
        }
        Err(_) => Vec::new(),
    };
    if found.schema.kind == SchemaType::Protobuf && found.schema.text.contains("map") {
        let stored = formatted(&engine, &who, found.id, &found.schema, &params).await?;
        if stored.schema != *given {
            result.schema = Some(stored.schema);
            result.schema_type = stored.schema_type;
            result.references = stored.references;
        }
    }
    Ok(Json(result))
}

/// Describe a version of a subject
#[utoipa::path(get, path = "/subjects/{subject}/versions/{version}", operation_id = "describe_subject_version",
    tag = "Schemas", params(SubjectSegment, VersionSegment, Deleted, Format),
    responses(
        (status = 200, description = "The version with its schema", body = SubjectSchema),
        (status = 404, description = "40401: no such subject; 40402: no such version"),
        (status = 422, description = "42202: invalid version; 42208: invalid subject"),
    ))]
pub(super) async fn describe_version(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaVersionPath(subject, version): SchemaVersionPath,
) -> Reply<SubjectSchema> {
    let found = engine.schema_version(&who, &subject, version, params.deleted).await?;
    Ok(Json(subject_schema(&found, formatted(&engine, &who, found.id, &found.schema, &params).await?, &params)))
}

/// Delete a version of a subject
///
/// The first deletion is a soft delete: the schema keeps its id, and records can still be decoded. To delete the
/// version permanently, repeat the request with `permanent=true`.
#[utoipa::path(delete, path = "/subjects/{subject}/versions/{version}", operation_id = "delete_subject_version",
    tag = "Schemas", params(SubjectSegment, VersionSegment, Permanent),
    responses(
        (status = 200, description = "The number of the deleted version", body = u32, content_type = "application/json"),
        (status = 404, description = "40401: no such subject; 40402: no such version; 40406: the version is already \
            soft-deleted; 40407: the version must be soft-deleted first"),
        (status = 422, description = "42202: invalid version; 42205: the current mode forbids the change; 42206: \
            another schema references it; 42208: invalid subject"),
    ))]
pub(super) async fn delete_version(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaVersionPath(subject, version): SchemaVersionPath,
) -> Reply<u32> {
    Ok(Json(engine.delete_schemas(&who, &subject, Versions::One(version), params.permanent).await?[0]))
}

/// Read the schema of a version
#[utoipa::path(get, path = "/subjects/{subject}/versions/{version}/schema", operation_id = "read_subject_schema",
    tag = "Schemas", params(SubjectSegment, VersionSegment, Deleted, Format),
    responses(
        (status = 200, description = "Only the text of the schema", content((String = "text/plain"), (Value = "application/json"))),
        (status = 404, description = "40401: no such subject; 40402: no such version"),
        (status = 422, description = "42202: invalid version; 42208: invalid subject"),
    ))]
pub(super) async fn read_text(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaVersionPath(subject, version): SchemaVersionPath,
) -> Result<Response, ConfluentProblem> {
    let found = engine.schema_version(&who, &subject, version, params.deleted).await?;
    Ok(bare_text(formatted(&engine, &who, found.id, &found.schema, &params).await?))
}

/// List the schemas that reference a version
#[utoipa::path(get, path = "/subjects/{subject}/versions/{version}/referencedby", operation_id = "list_referring_schemas",
    tag = "Schemas", params(SubjectSegment, VersionSegment, Deleted, Paging),
    responses(
        (status = 200, description = "The ids of the referencing schemas", body = Vec<u32>),
        (status = 404, description = "40401: no such subject; 40402: no such version"),
        (status = 422, description = "42202: invalid version; 42208: invalid subject"),
    ))]
pub(super) async fn list_users(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaVersionPath(subject, version): SchemaVersionPath,
) -> Reply<Vec<u32>> {
    let users = engine.schema_users(&who, &subject, version, params.deleted).await?;
    Ok(Json(params.page(users.into_iter().map(|id| id.0))))
}

/// Check whether a schema is compatible with a subject
///
/// The result says whether the subject would accept the schema.
#[utoipa::path(post, path = "/compatibility/subjects/{subject}/versions", operation_id = "check_compatibility",
    tag = "Schemas", params(SubjectSegment, Verbose), request_body = SchemaBody,
    responses(
        (status = 200, description = "The result", body = CompatibilityCheck),
        (status = 422, description = "42201: invalid schema; 42208: invalid subject"),
    ))]
pub(super) async fn check(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    sent: SentSchema,
) -> Reply<CompatibilityCheck> {
    Ok(verdict(engine.schema_conflicts(&who, &subject, sent.schema, Versions::All).await?, &params))
}

/// Check whether a schema is compatible with one version
///
/// The subject's compatibility level determines the direction of the check.
#[utoipa::path(post, path = "/compatibility/subjects/{subject}/versions/{version}",
    operation_id = "check_compatibility_with_version", tag = "Schemas",
    params(SubjectSegment, VersionSegment, Verbose), request_body = SchemaBody,
    responses(
        (status = 200, description = "The result", body = CompatibilityCheck),
        (status = 404, description = "40401: no such subject; 40402: no such version"),
        (status = 422, description = "42201: invalid schema; 42202: invalid version; 42208: invalid subject"),
    ))]
pub(super) async fn check_version(
    EngineCall(engine, who): EngineCall,
    params: RegistryParams,
    SchemaVersionPath(subject, version): SchemaVersionPath,
    sent: SentSchema,
) -> Reply<CompatibilityCheck> {
    Ok(verdict(engine.schema_conflicts(&who, &subject, sent.schema, Versions::One(version)).await?, &params))
}

fn verdict(conflicts: Vec<String>, params: &RegistryParams) -> Json<CompatibilityCheck> {
    Json(CompatibilityCheck { is_compatible: conflicts.is_empty(), messages: params.verbose.then_some(conflicts) })
}
