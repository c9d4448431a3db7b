//! `POST /v1/sql/apply`: makes the definitions of SQL equal to those of some files.

use levada_api::{ApplySql, SqlPlan};

use crate::problems::sql::of_files;
use crate::request::{JsonBody, NoParams};
use crate::response::{Json, ProblemResponse};
use crate::state::BackendCall;

/// Apply SQL files declaratively
///
/// The broker plans all statements together, and compares them with the stored definitions. It creates the new
/// definitions, and rebuilds each changed query along with all queries that depend on it. The request does not wait for
/// the rebuild. Nothing changes unless all statements are valid. An error in a file has the fields `line` and `column`,
/// and `errors` points to that file.
#[utoipa::path(post, path = "/v1/sql/apply", operation_id = "apply_sql", tag = "SQL",
    request_body = ApplySql,
    responses(
        (status = 200, description = "The plan", body = SqlPlan),
        (status = 400, description = "`sql-syntax`, or the request is malformed"),
        (status = 404, description = "`module-not-found`"),
        (status = 409, description = "`sql-name-conflict`, `incompatible-schema`, or a confirmation is missing"),
        (status = 422, description = "`invalid-sql`, `sql-too-large`, `invalid-field`"),
    ))]
pub(super) async fn apply(
    BackendCall(backend, who): BackendCall,
    _: NoParams,
    JsonBody(request): JsonBody<ApplySql>,
) -> Result<Json<SqlPlan>, ProblemResponse> {
    Ok(Json(backend.queries.apply(&who, request).await.map_err(of_files)?))
}
