//! Grants: list, add and revoke them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use levada_access::{AccessChange, AccessImage, Grant, Pattern, Subject};
use levada_api::{ChangeGrants, ChangedGrants, GrantList, Problem};
use levada_engine::Engine;
use levada_model::limits::ACCESS_CHANGES_MAX;
use levada_model::{Operation, Principal, Resource, ResourceKind};
use serde::{Deserialize, Serialize};

use super::conversion::{grant_in, grant_out, preset, subject, subject_parameter, subjects_from};
use crate::problems::invalid_field;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, cut_page};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// A grant without its operations. Grants are sorted by it, and the cursor of a page is the last one as JSON.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct GrantKey(Subject, ResourceKind, Pattern, String);

impl GrantKey {
    fn new(to: &Subject, grant: &Grant) -> Self {
        Self(to.clone(), grant.resource, grant.pattern, grant.name.clone())
    }
}

impl TryFrom<String> for GrantKey {
    type Error = serde_json::Error;

    fn try_from(json: String) -> Result<Self, Self::Error> {
        serde_json::from_str(&json)
    }
}

/// List grants (ACLs), sorted by subject
#[utoipa::path(get, path = "/v1/grants", operation_id = "list_grants", tag = "Access",
    params(
        ("to" = Option<String>, Query, description = "Only the grants to this principal, `group:NAME` or `everyone`"),
        PageParams,
    ),
    responses((status = 200, description = "A page of grants", body = GrantList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<GrantList>, ProblemResponse> {
    let only = subject_parameter(&mut params, "to")?;
    let Page { limit, after } = Page::<GrantKey>::read(&mut params)?;
    params.finish()?;
    let image = engine.describe_access(&who)?;
    let first = only.as_ref().or(after.as_ref().map(|last| &last.0));
    let mut page: Vec<_> = subjects_from(&image, first.map(Subject::as_str).map_or(Bound::Unbounded, Bound::Included))
        .take_while(|(to, _)| only.as_ref().is_none_or(|only| only == *to))
        .flat_map(|(to, row)| row.grants.iter().map(move |grant| (GrantKey::new(to, grant), grant)))
        .filter(|(key, _)| after.as_ref().is_none_or(|last| key > last))
        .take(limit + 1)
        .collect();
    let next_cursor = cut_page(&mut page, limit, |(key, _)| serde_json::to_string(key).expect("it is plain data"));
    Ok(Json(GrantList { grants: page.iter().map(|(key, grant)| grant_out(&key.0, grant)).collect(), next_cursor }))
}

/// Add grants (ACLs)
///
/// The broker creates any principal that does not exist yet. Adding the first grant turns on authentication on all
/// nodes.
#[utoipa::path(post, path = "/v1/grants", operation_id = "add_grants", tag = "Access", request_body = ChangeGrants,
    responses(
        (status = 200, description = "The operations that were not granted before", body = ChangedGrants),
        (status = 409, description = "`login-off`"),
        (status = 422, description = "`invalid-field`, `access-full`"),
    ))]
pub(super) async fn add(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<ChangeGrants>,
) -> Result<Json<ChangedGrants>, ProblemResponse> {
    change(&engine, &who, &request, AccessChange::Grant).await
}

/// Revoke grants (ACLs)
///
/// Removes operations from the grant that has exactly this subject, resource, pattern and name. Another grant may still
/// allow the same operations.
#[utoipa::path(post, path = "/v1/grants/revoke", operation_id = "revoke_grants", tag = "Access", request_body = ChangeGrants,
    responses(
        (status = 200, description = "The operations that were removed", body = ChangedGrants),
        (status = 422, description = "`invalid-field`"),
    ))]
pub(super) async fn revoke(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<ChangeGrants>,
) -> Result<Json<ChangedGrants>, ProblemResponse> {
    change(&engine, &who, &request, AccessChange::Revoke).await
}

async fn change(
    engine: &Engine,
    who: &Principal,
    request: &ChangeGrants,
    kind: fn(Subject, Grant) -> AccessChange,
) -> Result<Json<ChangedGrants>, ProblemResponse> {
    // So that the rejection names the permission for the change, and not that for the comparison.
    engine.authorize(who, Operation::Alter, Resource::Cluster)?;
    let requested = read(request)?;
    let before = engine.describe_access(who)?;
    let changes = requested.iter().map(|(to, grant)| kind(to.clone(), grant.clone())).collect();
    let after = engine.change_access(who, changes).await?;
    let mut changed = BTreeMap::new();
    for (to, grant) in requested {
        let operations = &stored(&before, &to, &grant) ^ &stored(&after, &to, &grant);
        if !operations.is_empty() {
            changed.insert(GrantKey::new(&to, &grant), grant_out(&to, &Grant { operations, ..grant }));
        }
    }
    Ok(Json(ChangedGrants { grants: changed.into_values().collect() }))
}

fn read(ChangeGrants { grants, presets }: &ChangeGrants) -> Result<Vec<(Subject, Grant)>, Problem> {
    if !(1..=ACCESS_CHANGES_MAX).contains(&(grants.len() + presets.len())) {
        return Err(invalid_field("", format!("expected 1 to {ACCESS_CHANGES_MAX} entries in grants and presets")));
    }
    let mut all = Vec::new();
    for (index, grant) in grants.iter().enumerate() {
        all.push(checked(&format!("/grants/{index}"), &grant.to, grant_in(grant))?);
    }
    for (index, named) in presets.iter().enumerate() {
        let grants = preset(named.preset).grants_for(named.name.as_deref(), named.prefix.as_deref());
        let grants =
            grants.map_err(|error| invalid_field(format!("/presets/{index}{}", error.pointer()), error.to_string()))?;
        for grant in grants {
            all.push(checked(&format!("/presets/{index}"), &named.to, grant)?);
        }
    }
    Ok(all)
}

fn checked(pointer: &str, to: &str, grant: Grant) -> Result<(Subject, Grant), Problem> {
    match grant.fault() {
        Some(rule) => Err(invalid_field(pointer, rule)),
        None => Ok((subject(&format!("{pointer}/to"), to)?, grant)),
    }
}

/// The operations that a subject has on exactly the resources of `grant`.
fn stored(image: &AccessImage, to: &Subject, grant: &Grant) -> BTreeSet<Operation> {
    let own = image.subject(to.as_str()).and_then(|row| row.grants.iter().find(|own| own.has_resources_of(grant)));
    own.map(|own| own.operations.clone()).unwrap_or_default()
}
