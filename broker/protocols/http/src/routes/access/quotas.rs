//! The quotas of principals, and those of the storage of topics: list and change them.

use std::num::NonZeroU64;
use std::ops::Bound;

use levada_access::{AccessChange, AccessImage, Quota, Subject};
use levada_api::{AlterQuotas, Problem, QuotaList, Quotas, StorageQuota, StorageQuotas};

use super::conversion::{quotas, subjects_from};
use crate::problems::invalid_field;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, SubjectPath, cut_page};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// List the quotas of principals and groups, sorted by name
#[utoipa::path(get, path = "/v1/quotas", operation_id = "list_quotas", tag = "Access",
    params(PageParams),
    responses((status = 200, description = "A page of the principals and groups that have a quota", body = QuotaList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<QuotaList>, ProblemResponse> {
    let Page { limit, after } = Page::<Subject>::read(&mut params)?;
    params.finish()?;
    let image = engine.describe_access(&who)?;
    let rows = subjects_from(&image, after.as_ref().map(Subject::as_str).map_or(Bound::Unbounded, Bound::Excluded));
    let rows = rows.filter(|(_, row)| !row.quotas.is_empty()).take(limit + 1);
    let mut page: Vec<_> = rows.map(|(name, row)| quotas(name.as_str(), &row.quotas)).collect();
    let next_cursor = cut_page(&mut page, limit, |quotas| quotas.subject.clone());
    Ok(Json(QuotaList { quotas: page, next_cursor }))
}

/// Change the quotas of a principal or group
///
/// For each limit, a principal's own quota takes precedence. If it has none, the highest quota among its groups
/// applies, and otherwise the quota of `everyone`. Usage is counted separately for each principal and on each node.
/// Setting the first quota turns on authentication on all nodes.
#[utoipa::path(patch, path = "/v1/quotas/{name}", operation_id = "alter_quotas", tag = "Access", request_body = AlterQuotas,
    params(("name" = String, Path, description = "A principal, `group:NAME` or `everyone`")),
    responses(
        (status = 200, description = "All quotas of the principal or group", body = Quotas),
        (status = 409, description = "`login-off`"),
        (status = 422, description = "`invalid-field`, `access-full`"),
    ))]
pub(super) async fn alter(
    EngineCall(engine, who): EngineCall,
    SubjectPath(name): SubjectPath,
    _: NoParams,
    JsonBody(request): JsonBody<AlterQuotas>,
) -> Result<Json<Quotas>, ProblemResponse> {
    let image = engine.change_access(&who, changes(&name, &request)?).await?;
    Ok(Json(quotas(name.as_str(), &image.subject(name.as_str()).map(|row| row.quotas).unwrap_or_default())))
}

/// List the storage quotas, sorted by prefix
#[utoipa::path(get, path = "/v1/storage-quotas", operation_id = "list_storage_quotas", tag = "Access",
    responses((status = 200, description = "All storage quotas", body = StorageQuotas)))]
pub(super) async fn list_storage(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
) -> Result<Json<StorageQuotas>, ProblemResponse> {
    Ok(storage_quotas(&*engine.describe_access(&who)?))
}

/// Set or remove storage quotas
///
/// A storage quota limits the total size of the topics whose names start with a prefix. While these topics exceed the
/// quota, produce requests to them fail with 429 `storage-quota`.
#[utoipa::path(patch, path = "/v1/storage-quotas", operation_id = "alter_storage_quotas", tag = "Access",
    request_body = StorageQuotas,
    responses(
        (status = 200, description = "All storage quotas", body = StorageQuotas),
        (status = 422, description = "`invalid-field`, `access-full`"),
    ))]
pub(super) async fn alter_storage(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<StorageQuotas>,
) -> Result<Json<StorageQuotas>, ProblemResponse> {
    let changes = request.quotas.into_iter().map(|quota| AccessChange::SetStorageQuota(quota.prefix, quota.max_bytes));
    Ok(storage_quotas(&*engine.change_access(&who, changes.collect()).await?))
}

fn changes(subject: &Subject, request: &AlterQuotas) -> Result<Vec<AccessChange>, Problem> {
    let mut limits = [
        (Quota::BytesIn, request.bytes_in_per_second),
        (Quota::BytesOut, request.bytes_out_per_second),
        (Quota::Requests, request.requests_per_second),
        (Quota::ModuleMs, request.module_ms_per_second),
        (Quota::Connections, request.connections),
    ];
    for (index, name) in request.remove.iter().enumerate() {
        let rule = match limits.iter_mut().find(|(quota, _)| quota.as_str() == name) {
            Some((_, limit @ None)) => {
                *limit = Some(None);
                continue;
            }
            Some(_) => format!("{name} is changed twice in this request"),
            None => format!("expected one of {}", Quota::ALL.map(Quota::as_str).join(", ")),
        };
        return Err(invalid_field(format!("/remove/{index}"), rule));
    }
    if let Some((quota, _)) = limits.iter().find(|(_, limit)| *limit == Some(Some(0))) {
        let rule = "expected 1 or more; to stop a principal, disable it";
        return Err(invalid_field(format!("/{}", quota.as_str()), rule));
    }
    let given = limits.into_iter().filter_map(|(quota, limit)| Some((quota, limit?.and_then(NonZeroU64::new))));
    Ok(given.map(|(quota, limit)| AccessChange::SetQuota(subject.clone(), quota, limit)).collect())
}

fn storage_quotas(image: &AccessImage) -> Json<StorageQuotas> {
    let all = image.settings.storage_quotas.iter();
    let all = all.map(|(prefix, bytes)| StorageQuota { prefix: prefix.clone(), max_bytes: Some(*bytes) });
    Json(StorageQuotas { quotas: all.collect() })
}
