//! The routes: a folder or file for each subject, and the router of all of them.
//!
//! They depend on each other in one direction, from the bottom: `read`, `produce`, `inlets`, `mirrors`, `rest_proxy`,
//! `groups`, `queues`, `topics`, `modules`, `processors`, `sql`, `transactions`, `cluster`, `store`, `activity`,
//! `access`, `registry`, `iceberg`, `pages`, `docs`, `ws`.

mod access;
mod activity;
mod cluster;
mod docs;
mod forecast;
mod groups;
mod iceberg;
mod inlets;
mod log_stream;
mod mirrors;
mod modules;
mod pages;
mod processors;
mod produce;
mod queues;
mod read;
mod registry;
mod rest_proxy;
mod sql;
mod store;
mod throttle;
mod topics;
mod transactions;
mod ws;

pub(crate) use activity::take_samples;
pub(crate) use pages::file_paths;

use axum::Router;
use http::StatusCode;
use tower::layer::layer_fn;

use crate::connection::note_route;
use crate::openapi::{self, ApiRouter};
use crate::options::WebFiles;
use crate::state::AppState;

/// The router of all routes, with the OpenAPI document that describes them.
pub(crate) fn router(state: AppState, dashboard: WebFiles) -> Router {
    openapi::with_document(api())
        .merge(pages::routes(dashboard))
        .merge(docs::routes())
        .merge(inlets::sender_routes())
        .fallback(StatusCode::NOT_FOUND)
        .layer(layer_fn(note_route))
        .with_state(state)
}

/// The routes that the OpenAPI document has.
pub(crate) fn api() -> ApiRouter {
    cluster::routes()
        .merge(store::routes())
        .merge(activity::routes())
        .merge(access::routes())
        .merge(topics::routes())
        .merge(produce::routes())
        .merge(rest_proxy::routes())
        .merge(inlets::routes())
        .merge(mirrors::routes())
        .merge(read::routes())
        .merge(groups::routes())
        .merge(queues::routes())
        .merge(transactions::routes())
        .merge(modules::routes())
        .merge(processors::routes())
        .merge(sql::routes())
        .merge(registry::routes())
        .merge(iceberg::routes())
        .merge(ws::routes())
}
