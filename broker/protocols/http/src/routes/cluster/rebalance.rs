//! Rebalances: the plan, the begin, the progress and the cancellation.

use std::num::NonZeroU64;

use levada_api::{
    BeginRebalance, NodeLoad, PartitionMove, PlannedNode, Rebalance, RebalancePlan, RebalanceProgress, RebalanceState,
};
use levada_engine::{Move, RebalanceDescription};
use levada_model::limits::REBALANCE_MOVES_LISTED_MAX;

use crate::openapi::{ApiRouter, operation};
use crate::problems::invalid_field;
use crate::request::{AcceptsJson, JsonBody, NoParams};
use crate::response::{Json, ProblemResponse};
use crate::routes::topics::node_numbers;
use crate::state::EngineCall;

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(describe))
        .route(operation!(begin))
        .route(operation!(abort))
        .route(operation!(dry_run))
}

/// Describe the latest replica rebalance, and all partitions that are being moved
///
/// This request also works without a quorum, but the response may then be out of date.
#[utoipa::path(get, path = "/v1/cluster/rebalance", operation_id = "describe_rebalance", tag = "Cluster",
    responses((status = 200, description = "The rebalance as this node sees it", body = Rebalance)))]
async fn describe(EngineCall(engine, who): EngineCall, _: NoParams) -> Result<Json<Rebalance>, ProblemResponse> {
    Ok(Json(rebalance(engine.describe_rebalance(&who).await?)))
}

/// Begin a rebalance of replicas and leaders
///
/// Spreads each topic's replicas and leaders over the nodes, copying as little data as possible. If a rebalance is
/// already running, it continues with the new `bytes_per_second` limit.
#[utoipa::path(post, path = "/v1/cluster/rebalance", operation_id = "begin_rebalance", tag = "Cluster",
    request_body = BeginRebalance,
    responses(
        (status = 200, description = "The rebalance; it finishes immediately if nothing has to move", body = Rebalance),
        (status = 409, description = "`rebalance-blocked`"),
        (status = 422, description = "`invalid-field`"),
    ))]
async fn begin(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<BeginRebalance>,
) -> Result<Json<Rebalance>, ProblemResponse> {
    if request.bytes_per_second == Some(0) {
        return Err(invalid_field("/bytes_per_second", "expected 1 or more").into());
    }
    Ok(Json(rebalance(engine.begin_rebalance(&who, request.bytes_per_second.and_then(NonZeroU64::new)).await?)))
}

/// Cancel the running rebalance
///
/// Partitions that have moved stay where they are. The others keep their old replicas.
#[utoipa::path(delete, path = "/v1/cluster/rebalance", operation_id = "abort_rebalance", tag = "Cluster",
    responses((status = 200, description = "The latest rebalance, which is not running", body = Rebalance)))]
async fn abort(
    EngineCall(engine, who): EngineCall,
    _: AcceptsJson,
    _: NoParams,
) -> Result<Json<Rebalance>, ProblemResponse> {
    Ok(Json(rebalance(engine.cancel_rebalance(&who).await?)))
}

/// Preview a rebalance (dry run)
#[utoipa::path(post, path = "/v1/cluster/rebalance/dry-run", operation_id = "dry_run_rebalance", tag = "Cluster",
    responses(
        (status = 200, description = "What a rebalance would do", body = RebalancePlan),
        (status = 409, description = "`rebalance-blocked`"),
    ))]
async fn dry_run(EngineCall(engine, who): EngineCall, _: NoParams) -> Result<Json<RebalancePlan>, ProblemResponse> {
    let levada_engine::RebalancePlan { moves, nodes } = engine.plan_rebalance(&who).await?;
    let nodes = nodes.into_iter().map(|(node, loads)| {
        let [before, after] =
            loads.map(|load| NodeLoad { replicas: load.replicas, leaders: load.leaders, bytes: load.bytes });
        PlannedNode { id: node.0, before, after }
    });
    Ok(Json(RebalancePlan {
        move_count: moves.len() as u64,
        bytes: moves.iter().map(|planned| planned.bytes).sum(),
        moves: moves.iter().take(REBALANCE_MOVES_LISTED_MAX).map(|planned| partition_move(planned, None)).collect(),
        nodes: nodes.collect(),
    }))
}

fn rebalance(description: RebalanceDescription) -> Rebalance {
    let RebalanceDescription { rebalance, progress, waits_for, running } = description;
    let levada_engine::RebalanceProgress { moves, moves_done, moves_skipped, bytes, bytes_copied } = progress;
    let last = rebalance.as_deref();
    let running = running.iter().map(|(found, copied)| partition_move(found, Some(*copied)));
    let waiting = last.into_iter().flat_map(|last| &last.moves[last.begun..]).map(|next| partition_move(next, None));
    Rebalance {
        state: match last.map(|last| last.state) {
            None => RebalanceState::None,
            Some(levada_engine::RebalanceState::Running) => RebalanceState::Running,
            Some(levada_engine::RebalanceState::Done(_)) => RebalanceState::Done,
            Some(levada_engine::RebalanceState::Cancelled(_)) => RebalanceState::Cancelled,
        },
        automatic: last.is_some_and(|last| last.is_automatic),
        bytes_per_second: last.map_or(0, |last| last.bytes_per_second),
        waits_for,
        progress: RebalanceProgress { moves, moves_done, moves_skipped, bytes, bytes_copied },
        moves: running.chain(waiting).take(REBALANCE_MOVES_LISTED_MAX).collect(),
    }
}

/// `copied` is none until the move begins.
fn partition_move(planned: &Move, copied: Option<u64>) -> PartitionMove {
    PartitionMove {
        topic: planned.topic.to_string(),
        partition: planned.partition.0,
        from: node_numbers(&planned.from),
        to: node_numbers(&planned.to),
        bytes: planned.bytes,
        bytes_copied: copied.unwrap_or(0),
        running: copied.is_some(),
    }
}
