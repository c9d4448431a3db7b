//! `POST /v1/subjects/{subject}/dry-run`: tries a schema on stored records, and stores nothing.

use axum::response::{IntoResponse, Response};
use levada_api::{DryRunSchema, SchemaDryRun};
use levada_threads::{CpuWork, run_for};

use crate::problems::sql::{FieldsIn, problem};
use crate::request::{JsonBody, NoParams, SchemaSubjectPath};
use crate::response::{Json, ProblemResponse};
use crate::routes::throttle::ReadQuota;
use crate::state::BackendCall;

/// Test a schema against stored records and queries (dry run)
///
/// Shows what would happen if the schema became the subject's next version: whether it is compatible, which stored
/// records it cannot encode, and which columns of SQL declarations, queries and Iceberg tables it would break. Nothing
/// is stored, and the subject does not have to exist. If the subject's name ends in `-key`, the schema is tested
/// against the record keys.
#[utoipa::path(post, path = "/v1/subjects/{subject}/dry-run", operation_id = "dry_run_schema", tag = "Schemas",
    params(
        ("subject" = String, Path, description = "The name of a subject"),
    ),
    request_body = DryRunSchema,
    responses(
        (status = 200, description = "The findings", body = SchemaDryRun),
        (status = 404, description = "`topic-not-found`"),
        (status = 422, description = "`invalid-schema`, `invalid-field`"),
    ))]
pub(super) async fn dry_run(
    BackendCall(backend, who): BackendCall,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    _: NoParams,
    ReadQuota(throttle): ReadQuota,
    JsonBody(request): JsonBody<DryRunSchema>,
) -> Result<Response, ProblemResponse> {
    let report = backend.queries.dry_run_schema(&who, &subject, request).await;
    let report = report.map_err(|error| problem(error, FieldsIn::Json))?;
    let failures = report.failed.iter().map(|failure| failure.reason.len());
    let size = failures.chain(report.breaks.iter().map(|broken| broken.detail.len())).sum();
    Ok(throttle.count_response(run_for(&who, CpuWork::Parse, size, move || Json(report).into_response()).await))
}
