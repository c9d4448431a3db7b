//! The cluster, its health and its metrics.

mod node_keys;
mod rebalance;
mod replicas;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::header;
use levada_api::{ErrorCode, HealthReport, HealthStatus, Problem};

use crate::openapi::{ApiRouter, operation};
use crate::request::{NoParams, Params};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, Caller};

/// The media type of OpenMetrics text, which Prometheus reads.
const METRICS_TEXT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    replicas::routes()
        .merge(node_keys::routes())
        .merge(rebalance::routes())
        .route(operation!(alive))
        .route(operation!(ready))
        .require_json()
        .route(operation!(metrics))
}

/// Check that the process is running (liveness probe)
#[utoipa::path(get, path = "/healthz", operation_id = "check_alive", tag = "Cluster",
    responses((status = 200, description = "The process is running", body = HealthReport)))]
async fn alive(_: NoParams) -> Result<Json<HealthReport>, ProblemResponse> {
    Ok(Json(HealthReport { status: HealthStatus::Alive }))
}

/// Check that the broker has recovered and accepts reads and writes (readiness probe)
#[utoipa::path(get, path = "/readyz", operation_id = "check_ready", tag = "Cluster",
    params(
        ("in_sync" = Option<bool>, Query,
            description = "Also fail with `starting` until the node has caught up for the first time since it started. \
                In a rolling restart, wait for this before you stop the next node"),
        ("in_service" = Option<bool>, Query,
            description = "Also fail with `out-of-service` while the node has no controller, or the controller counts it as \
                dead. Use this for a load balancer. Without a quorum, it fails at every node"),
    ),
    responses(
        (status = 200, description = "The broker accepts reads and writes", body = HealthReport),
        (status = 503, description = "`starting`, `log-fenced` or `out-of-service` with the reason, or `shutting-down`"),
    ))]
async fn ready(State(state): State<AppState>, mut params: Params) -> Result<Json<HealthReport>, ProblemResponse> {
    let in_sync = params.flag("in_sync")?;
    let in_service = params.flag("in_service")?;
    params.finish()?;
    state.ready()?;
    if let Some(reason) = state.engine()?.waiting_for() {
        return Err(Problem::new(ErrorCode::Starting, reason).into());
    }
    if in_service && let Some(reason) = state.engine()?.out_of_service() {
        return Err(Problem::new(ErrorCode::OutOfService, reason.to_string()).into());
    }
    if in_sync {
        state.engine()?.check_in_sync().map_err(|reason| Problem::new(ErrorCode::Starting, reason.to_string()))?;
    }
    Ok(Json(HealthReport { status: HealthStatus::Ready }))
}

/// Read the Prometheus metrics
#[utoipa::path(get, path = "/metrics", operation_id = "read_metrics", tag = "Cluster",
    responses(
        (status = 200, description = "OpenMetrics text", body = String, content_type = "application/openmetrics-text"),
        (status = 503, description = "`starting`: the broker is still starting, and may require authentication, as it \
            does when it listens on a network"),
    ))]
async fn metrics(
    State(state): State<AppState>,
    caller: Result<Caller, ProblemResponse>,
    _: NoParams,
) -> Result<Response, ProblemResponse> {
    // There is no caller while the engine opens.
    let backend = match caller {
        Ok(Caller(who)) => {
            state.engine()?.authorize_activity(&who)?;
            Some((state.backend()?, who))
        }
        Err(_) => None,
    };
    let page = state.metrics().page(backend).await;
    Ok(([(header::CONTENT_TYPE, METRICS_TEXT)], page).into_response())
}
