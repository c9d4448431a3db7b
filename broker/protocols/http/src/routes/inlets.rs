//! Ingest endpoints (inlets): their definitions at `/v1/inlets`, and the requests of their senders at `/in/NAME`.
//!
//! Not here: the checks of definitions and of signatures, and decoders (`levada_inlets`).

mod contents;
mod delivery;
mod door;
mod redrive;
mod sender;
mod storing;

use std::cmp::Reverse;

use axum::Router;
use axum::extract::{Request, State};
use axum::routing::any;
use http::StatusCode;
use levada_api::{Inlet, InletDeliveries, InletHealth, InletList, PutInlet};
use levada_inlets::options_to_check;
use levada_model::{Operation, ordered};

use self::contents::check_options;
use crate::backend::Backend;
use crate::login::Origin;
use crate::openapi::{ApiRouter, operation};
use crate::other_nodes::{ReadDeliveries, ReadForgottenIds, ReadInletHealth, ask_others};
use crate::problems::invalid_field;
use crate::request::{InletPath, NoParams, Params, read_object};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, BackendCall, Caller};

/// The routes of the definitions.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(list))
        .route(operation!(put))
        .route(operation!(describe))
        .route(operation!(delete))
        .route(operation!(deliveries))
        .require_json()
}

/// The route of the senders. Each inlet defines its own requests, so the OpenAPI document lacks them.
pub(super) fn sender_routes() -> Router<AppState> {
    Router::new().route("/in/{*inlet}", any(door::receive))
}

/// List ingest endpoints (inlets)
///
/// Each inlet that has received a request has a `health` field, which covers all nodes.
#[utoipa::path(get, path = "/v1/inlets", operation_id = "list_inlets", tag = "Inlets",
    responses((status = 200, description = "The inlets whose topics the caller may describe", body = InletList)))]
async fn list(
    BackendCall(backend, who): BackendCall,
    origin: Origin,
    _: NoParams,
) -> Result<Json<InletList>, ProblemResponse> {
    let inlets = backend.inlets.list(&who).await?.into_iter().map(|inlet| at_origin(inlet, &origin)).collect();
    let mut list = InletList { inlets, missing_nodes: Vec::new() };
    if list.inlets.is_empty() {
        return Ok(Json(list));
    }
    let mut of_nodes = vec![backend.inlets.health_here()];
    for (node, answer) in ask_others(&backend, &ReadInletHealth).await {
        match answer {
            Some(health) => of_nodes.push(health),
            None => list.missing_nodes.push(node),
        }
    }
    for inlet in &mut list.inlets {
        inlet.health = of_nodes.iter().filter_map(|all| all.get(&inlet.name).copied()).reduce(InletHealth::merge);
    }
    Ok(Json(list))
}

/// Create or replace an ingest endpoint (inlet) for incoming webhooks
///
/// An inlet receives one sender's requests at `/in/NAME` and all paths below it. It verifies their signatures, and
/// stores each delivery only once. It responds with 200 only if every value has been stored, either as a record or as a
/// dead letter. The caller becomes the inlet's owner.
#[utoipa::path(put, path = "/v1/inlets/{inlet}", operation_id = "put_inlet", tag = "Inlets",
    params(
        ("dry_run" = Option<bool>, Query, description = "Only validate the definition, and report whether it would \
            change the inlet"),
    ),
    request_body = PutInlet,
    responses(
        (status = 200, description = "The inlet is replaced or unchanged, or this was a dry run", body = Inlet),
        (status = 201, description = "The new inlet, which is stored durably", body = Inlet),
        (status = 409, description = "`inlets-full`"),
        (status = 422, description = "`invalid-field`, such as an unknown preset or option; `invalid-module-config`"),
    ))]
async fn put(
    State(state): State<AppState>,
    Caller(who): Caller,
    InletPath(name): InletPath,
    origin: Origin,
    mut params: Params,
    request: Request,
) -> Result<(StatusCode, Json<Inlet>), ProblemResponse> {
    let is_dry_run = params.flag("dry_run")?;
    params.finish()?;
    let document = read_object(request, &state, PutInlet::from_body).await?;
    check_options(&options_to_check(&document)?, &state)
        .map_err(|problem| invalid_field("/options", problem.detail))?;
    let (inlet, is_new) = state.backend()?.inlets.put(&who, &name, document, is_dry_run).await?;
    Ok((if is_new { StatusCode::CREATED } else { StatusCode::OK }, Json(at_origin(inlet, &origin))))
}

/// Describe an ingest endpoint (inlet)
#[utoipa::path(get, path = "/v1/inlets/{inlet}", operation_id = "describe_inlet", tag = "Inlets",
    responses((status = 200, description = "The inlet, without its secret", body = Inlet)))]
async fn describe(
    BackendCall(Backend { inlets, .. }, who): BackendCall,
    InletPath(name): InletPath,
    origin: Origin,
    _: NoParams,
) -> Result<Json<Inlet>, ProblemResponse> {
    Ok(Json(at_origin(inlets.get(&who, &name, Operation::Describe).await?, &origin)))
}

/// Delete an ingest endpoint (inlet)
///
/// The inlet's topic is kept. A new inlet with the same name does not recognize the old inlet's delivery ids as
/// duplicates.
#[utoipa::path(delete, path = "/v1/inlets/{inlet}", operation_id = "delete_inlet", tag = "Inlets",
    responses((status = 204, description = "The inlet is deleted durably")))]
async fn delete(
    BackendCall(Backend { inlets, .. }, who): BackendCall,
    InletPath(name): InletPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    inlets.delete(&who, &name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// List the recent deliveries to an ingest endpoint (inlet)
///
/// This request requires `read` on the inlet's topic, because the reason for a failure can quote a value.
#[utoipa::path(get, path = "/v1/inlets/{inlet}/deliveries", operation_id = "list_inlet_deliveries", tag = "Inlets",
    responses(
        (status = 200, description = "The most recent successful and failed deliveries on each node", body = InletDeliveries),
    ))]
async fn deliveries(
    BackendCall(backend, who): BackendCall,
    InletPath(name): InletPath,
    _: NoParams,
) -> Result<Json<InletDeliveries>, ProblemResponse> {
    backend.inlets.get(&who, &name, Operation::Read).await?;
    let mut all = InletDeliveries {
        deliveries: backend.inlets.deliveries_here(&name),
        missing_nodes: Vec::new(),
        warnings: backend.inlets.forgotten_ids_here(&name),
    };
    let read_ids = ReadForgottenIds(name.clone());
    let read_deliveries = ReadDeliveries(name);
    let (forgotten, answers) = tokio::join!(ask_others(&backend, &read_ids), ask_others(&backend, &read_deliveries));
    all.warnings.extend(forgotten.into_iter().flat_map(|(_, warnings)| warnings.unwrap_or_default()));
    ordered::sort(&mut all.warnings);
    all.warnings.dedup();
    for (node, answer) in answers {
        match answer {
            Some(deliveries) => all.deliveries.extend(deliveries),
            None => all.missing_nodes.push(node),
        }
    }
    ordered::sort_by_key(&mut all.deliveries, |delivery| Reverse(delivery.at));
    Ok(Json(all))
}

fn at_origin(mut inlet: Inlet, Origin(origin): &Origin) -> Inlet {
    inlet.url.insert_str(0, origin);
    inlet
}
