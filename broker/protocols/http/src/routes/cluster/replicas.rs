//! Nodes and replicas: their description, and the changes that operators request.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::extract::State;
use http::StatusCode;
use levada_api::{
    BrokenLink, ChangedPartitions, Cluster, ElectLeaders, Node, NodeDisk, PartitionReplicas, ReassignPartition,
};
use levada_engine::{ClusterDescription, DiskReport, Election, ElectionOutcome, Engine};
use levada_model::{NodeId, Operation, PartitionIndex, Resource};
use tokio::time::timeout;

use crate::metrics::PartitionHealth;
use crate::openapi::{ApiRouter, operation};
use crate::problems::{invalid_field, topic_at};
use crate::request::{JsonBody, NoParams, NodePath};
use crate::response::{Json, ProblemResponse};
use crate::routes::topics::node_numbers;
use crate::state::{AppState, EngineCall};

/// Longest wait for the controller. An operator needs the description most when there is none.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(describe))
        .route(operation!(drain))
        .route(operation!(resume))
        .route(operation!(remove))
        .route(operation!(reassign))
        .route(operation!(elect))
        .route(operation!(finalize))
}

/// Describe the cluster
///
/// This request also works without a quorum. The response then has a `warning`.
#[utoipa::path(get, path = "/v1/cluster", operation_id = "describe_cluster", tag = "Cluster",
    responses((status = 200, description = "The cluster as this node sees it", body = Cluster)))]
async fn describe(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    _: NoParams,
) -> Result<Json<Cluster>, ProblemResponse> {
    engine.authorize(&who, Operation::Describe, Resource::Cluster)?;
    let confirmed = timeout(CONFIRM_TIMEOUT, engine.confirm_metadata()).await;
    let warning = confirmed.unwrap_or_else(|_| Err(engine.no_quorum())).err().map(|error| error.to_string());
    let programs = if warning.is_none() { engine.program_levels().await } else { BTreeMap::new() };
    let cluster = engine.describe_cluster();
    let PartitionHealth { counts, out_of_sync } = PartitionHealth::of(&cluster);
    Ok(Json(Cluster {
        cluster_id: cluster.cluster_id.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: state.commit().map(str::to_owned),
        feature_level: cluster.feature_level(),
        node: cluster.node.0,
        controller: if warning.is_none() { cluster.controller.map(|node| node.0) } else { None },
        warning,
        secured: engine.is_cluster_secured(),
        nodes: nodes(&engine, &cluster, &programs),
        partitions: counts,
        out_of_sync: out_of_sync.iter().map(partition).collect(),
        rebalancing: cluster.is_rebalancing(),
        obstacles: cluster.obstacles(),
        broken_links: engine.broken_links().iter().map(|(from, to)| BrokenLink { from: from.0, to: to.0 }).collect(),
    }))
}

/// Drain (decommission) a node
///
/// Starts moving the node's leaderships and replicas to other nodes. A replica stays where it is if no other node can
/// take it. `GET /v1/cluster` immediately reports such a problem in `obstacles`.
#[utoipa::path(post, path = "/v1/cluster/nodes/{node}/drain", operation_id = "drain_node", tag = "Cluster",
    params(("node" = u32, Path, description = "The node's id")),
    responses(
        (status = 204, description = "The node is draining"),
        (status = 404, description = "`node-not-found`"),
        (status = 409, description = "`node-in-use`: no other node can take its work"),
    ))]
async fn drain(
    EngineCall(engine, who): EngineCall,
    NodePath(node): NodePath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.drain_node(&who, node, true).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Stop draining a node
#[utoipa::path(post, path = "/v1/cluster/nodes/{node}/resume", operation_id = "resume_node", tag = "Cluster",
    params(("node" = u32, Path, description = "The node's id")),
    responses(
        (status = 204, description = "The node can get leaders and replicas again"),
        (status = 404, description = "`node-not-found`"),
    ))]
async fn resume(
    EngineCall(engine, who): EngineCall,
    NodePath(node): NodePath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.drain_node(&who, node, false).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Permanently remove a drained or dead node
#[utoipa::path(delete, path = "/v1/cluster/nodes/{node}", operation_id = "remove_node", tag = "Cluster",
    params(("node" = u32, Path, description = "The node's id")),
    responses(
        (status = 204, description = "The node is removed; if it is running, it stops"),
        (status = 404, description = "`node-not-found`"),
        (status = 409, description = "`node-in-use`: the node is not drained, or no other node has all its committed records"),
    ))]
async fn remove(
    EngineCall(engine, who): EngineCall,
    NodePath(node): NodePath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.remove_node(&who, node).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reassign a partition to other nodes
///
/// The old replicas are deleted once all new ones are in sync. To cancel a reassignment, reassign the partition to its
/// old replicas.
#[utoipa::path(post, path = "/v1/cluster/reassign", operation_id = "reassign_partition", tag = "Cluster",
    request_body = ReassignPartition,
    responses(
        (status = 200, description = "The partition, whose reassignment has begun", body = ChangedPartitions),
        (status = 404, description = "`topic-not-found`, `partition-not-found`"),
        (status = 422, description = "`invalid-field`, `invalid-replicas`"),
    ))]
async fn reassign(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(change): JsonBody<ReassignPartition>,
) -> Result<Json<ChangedPartitions>, ProblemResponse> {
    let topic = topic_at(&change.topic, "/topic")?;
    let replicas: Vec<_> = change.replicas.into_iter().map(NodeId).collect();
    let changed = engine.reassign_partition(&who, &topic, PartitionIndex(change.partition), Some(&replicas)).await?;
    Ok(Json(ChangedPartitions { partitions: vec![partition(&changed)] }))
}

/// Elect preferred leaders, or run an unclean election
///
/// Makes each partition's first replica its leader, if that replica is in sync. The controller also does this
/// automatically. With `unclean`, each partition that has no leader instead gets any live replica as its leader, and
/// loses the acknowledged records that this replica lacks.
#[utoipa::path(post, path = "/v1/cluster/elect", operation_id = "elect_leaders", tag = "Cluster", request_body = ElectLeaders,
    responses(
        (status = 200, description = "The partitions that have a new leader", body = ChangedPartitions),
        (status = 404, description = "`topic-not-found`, `partition-not-found`"),
        (status = 422, description = "`invalid-field`"),
    ))]
async fn elect(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<ElectLeaders>,
) -> Result<Json<ChangedPartitions>, ProblemResponse> {
    let topic = request.topic.as_deref().map(|name| topic_at(name, "/topic")).transpose()?;
    if topic.is_none() && request.partition.is_some() {
        return Err(invalid_field("/partition", "a partition needs a topic").into());
    }
    let only = topic.as_ref().map(|topic| (topic, request.partition.map(PartitionIndex)));
    let election = if request.unclean { Election::Unclean } else { Election::Preferred };
    let outcomes = engine.elect_leaders(&who, election, only).await?;
    let elected = outcomes.iter().filter(|(_, outcome)| *outcome == ElectionOutcome::Elected);
    Ok(Json(ChangedPartitions { partitions: elected.map(|(replicas, _)| partition(replicas)).collect() }))
}

/// Finalize an upgrade
///
/// If nodes run with `--hold-upgrade`, the cluster keeps its old feature level until you send this request. Afterwards,
/// no node can be rolled back to the older version. The request fails with `upgrade-pending` while any node is down or
/// not yet upgraded.
#[utoipa::path(post, path = "/v1/cluster/finalize", operation_id = "finish_upgrade", tag = "Cluster",
    responses((status = 204, description = "The cluster uses the feature level of the release that its nodes run")))]
async fn finalize(EngineCall(engine, who): EngineCall, _: NoParams) -> Result<StatusCode, ProblemResponse> {
    engine.finalize_upgrade(&who).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn disk(report: DiskReport) -> NodeDisk {
    NodeDisk { free_bytes: report.free_bytes, total_bytes: report.total_bytes, state: report.state }
}

fn nodes(engine: &Engine, cluster: &ClusterDescription, programs: &BTreeMap<NodeId, u32>) -> Vec<Node> {
    let mut loads = BTreeMap::<NodeId, (u64, u64)>::new();
    for partition in cluster.partitions() {
        for node in &partition.row.replicas {
            let (leaders, replicas) = loads.entry(*node).or_default();
            *leaders += u64::from(partition.leader == Some(*node));
            *replicas += 1;
        }
    }
    let nodes = cluster.nodes.iter().map(|node| {
        let (leaders, replicas) = loads.get(&node.id).copied().unwrap_or_default();
        let level = node.details.feature_level.number();
        Node {
            id: node.id.0,
            address: node.details.address.clone(),
            rack: node.details.rack.clone(),
            alive: node.is_live,
            draining: node.is_draining,
            voter: node.is_voter,
            feature_level: level,
            pending_level: programs.get(&node.id).copied().filter(|program| *program > level),
            leaders,
            replicas,
            disk: if node.is_live { engine.disk_of(node.id).map(disk) } else { None },
            clock_skew: engine.clock_skew_of(node.id),
        }
    });
    nodes.collect()
}

fn partition(replicas: &levada_engine::PartitionReplicas) -> PartitionReplicas {
    PartitionReplicas {
        topic: replicas.topic.to_string(),
        partition: replicas.partition.0,
        leader: replicas.leader.map(|node| node.0),
        replicas: node_numbers(&replicas.row.replicas),
        isr: node_numbers(&replicas.row.isr),
        eligible: node_numbers(&replicas.row.eligible),
        catching_up: node_numbers(&replicas.catching_up),
        adding: node_numbers(&replicas.row.adding),
        removing: node_numbers(&replicas.row.removing),
    }
}
