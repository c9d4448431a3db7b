//! Principals: list, describe, change and delete them.

use std::ops::Bound;

use http::StatusCode;
use levada_access::{AccessChange, AccessImage, ScramMechanism, Subject, SubjectImage};
use levada_api::{AlterPrincipal, ErrorCode, Principal, PrincipalList, Problem};

use super::conversion::{group_names, groups, subjects_from};
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, SubjectPath, cut_page};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// List principals, sorted by name
#[utoipa::path(get, path = "/v1/principals", operation_id = "list_principals", tag = "Access",
    params(("prefix" = Option<String>, Query, description = "Only principals whose names start with this prefix"), PageParams),
    responses((status = 200, description = "A page of principals", body = PrincipalList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<PrincipalList>, ProblemResponse> {
    let prefix = params.text("prefix").unwrap_or_default();
    let Page { limit, after } = Page::<Subject>::read(&mut params)?;
    params.finish()?;
    let image = engine.describe_access(&who)?;
    let after = after.as_ref().map(Subject::as_str).filter(|after| **after >= *prefix);
    let rows = subjects_from(&image, after.map_or(Bound::Included(&prefix), Bound::Excluded));
    let rows = rows.take_while(|(name, _)| name.as_str().starts_with(&prefix));
    let rows = rows.filter(|(name, _)| name.is_principal()).take(limit + 1);
    let mut principals: Vec<_> = rows.map(|(name, row)| principal(&image, name, row)).collect();
    let next_cursor = cut_page(&mut principals, limit, |principal| principal.name.clone());
    Ok(Json(PrincipalList { principals, next_cursor }))
}

/// Describe a principal
#[utoipa::path(get, path = "/v1/principals/{name}", operation_id = "describe_principal", tag = "Access",
    params(("name" = String, Path, description = "The principal's name")),
    responses(
        (status = 200, description = "The principal", body = Principal),
        (status = 404, description = "`principal-not-found`"),
    ))]
pub(super) async fn describe(
    EngineCall(engine, who): EngineCall,
    SubjectPath(name): SubjectPath,
    _: NoParams,
) -> Result<Json<Principal>, ProblemResponse> {
    find(&*engine.describe_access(&who)?, &name)
}

/// Create or change a principal
///
/// Creating the first principal turns on authentication on all nodes.
#[utoipa::path(patch, path = "/v1/principals/{name}", operation_id = "alter_principal", tag = "Access",
    request_body = AlterPrincipal,
    params(("name" = String, Path, description = "The principal's name: either made of the characters `a-z 0-9 . _ -`, \
        or `jwt:SUB`, or `cert:NAME`")),
    responses(
        (status = 200, description = "The principal", body = Principal),
        (status = 409, description = "`login-off`"),
        (status = 422, description = "`invalid-field`, `access-full`"),
    ))]
pub(super) async fn alter(
    EngineCall(engine, who): EngineCall,
    SubjectPath(name): SubjectPath,
    _: NoParams,
    JsonBody(request): JsonBody<AlterPrincipal>,
) -> Result<Json<Principal>, ProblemResponse> {
    let groups = request.groups.as_deref().map(groups).transpose()?;
    let change = AccessChange::PutPrincipal { name: name.clone(), groups, disabled: request.disabled };
    find(&*engine.change_access(&who, vec![change]).await?, &name)
}

/// Delete a principal with its tokens, grants and quotas
///
/// Authentication stays enabled after the last principal is deleted.
#[utoipa::path(delete, path = "/v1/principals/{name}", operation_id = "delete_principal", tag = "Access",
    params(("name" = String, Path, description = "The principal's name; `group:NAME` deletes the grants and quotas of a group")),
    responses(
        (status = 204, description = "The principal is deleted"),
        (status = 404, description = "`principal-not-found`"),
    ))]
pub(super) async fn delete(
    EngineCall(engine, who): EngineCall,
    SubjectPath(name): SubjectPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.change_access(&who, vec![AccessChange::DeleteSubject(name)]).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find(image: &AccessImage, name: &Subject) -> Result<Json<Principal>, ProblemResponse> {
    match image.subject(name.as_str()) {
        Some(row) if name.is_principal() => Ok(Json(principal(image, name, row))),
        _ => Err(Problem::new(ErrorCode::PrincipalNotFound, format!("there is no principal {name}")).into()),
    }
}

fn principal(image: &AccessImage, name: &Subject, row: &SubjectImage) -> Principal {
    let mechanisms =
        ScramMechanism::ALL.into_iter().filter(|mechanism| image.password(name.as_str(), *mechanism).is_some());
    let passwords = mechanisms.map(|mechanism| mechanism.as_str().to_owned()).collect();
    Principal { name: name.to_string(), groups: group_names(&row.groups), disabled: row.disabled, passwords }
}
