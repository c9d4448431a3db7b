//! Requests about the nodes: their versions, addresses and log directories. This node is the only one, so it is also the
//! controller and every coordinator.

use std::collections::HashSet;

use levada_model::{Operation, Resource};

use super::APIS;
use crate::call::Call;
use crate::codec::{Api, ApiRequest};
use crate::error_code::ErrorCode;
use crate::messages::api_versions::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use crate::messages::{
    api_versions, describe_cluster, describe_log_dirs, find_coordinator, list_partition_reassignments, produce,
};

/// With these levels, clients use the groups of KIP-848 and the transactions of KIP-890.
const FEATURES: [(&str, i16); 2] = [("group.version", 1), ("transaction.version", 2)];
const BROKER_ENDPOINT: i8 = 1;
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

pub(super) async fn api_versions(_: &Call<'_>, _: api_versions::Request) -> api_versions::Response {
    // Java ignores the features if their epoch is negative.
    let mut response = api_versions::Response { finalized_features_epoch: 0, ..Default::default() };
    response.api_keys.extend(APIS.iter().map(|api| offered(api)));
    response.api_keys.sort_by_key(|api| api.api_key);
    for (name, level) in FEATURES {
        let name = name.to_owned();
        response.supported_features.push(SupportedFeatureKey {
            name: name.clone(),
            min_version: level,
            max_version: level,
        });
        response.finalized_features.push(FinalizedFeatureKey {
            name,
            min_version_level: level,
            max_version_level: level,
        });
    }
    response
}

/// The response to a newer version of ApiVersions. The client then asks again in a version of this range (KIP-511).
pub(crate) fn unsupported_version() -> api_versions::Response {
    let api_keys = vec![offered(api_versions::Request::API)];
    api_versions::Response { error_code: ErrorCode::UNSUPPORTED_VERSION, api_keys, ..Default::default() }
}

pub(super) async fn describe_cluster(
    call: &Call<'_>,
    request: describe_cluster::Request,
) -> describe_cluster::Response {
    if request.endpoint_type != BROKER_ENDPOINT {
        let error_message = Some("this is the address of a broker; use it as a bootstrap server".to_owned());
        return describe_cluster::Response {
            error_code: ErrorCode::MISMATCHED_ENDPOINT_TYPE,
            error_message,
            ..Default::default()
        };
    }
    let (broker_id, host, port) = call.session.node();
    describe_cluster::Response {
        cluster_id: call.engine.cluster_id().to_string(),
        controller_id: broker_id,
        brokers: vec![describe_cluster::Broker { broker_id, host, port, ..Default::default() }],
        cluster_authorized_operations: call
            .operations(Resource::Cluster, request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

pub(super) async fn find_coordinator(
    call: &Call<'_>,
    request: find_coordinator::Request,
) -> find_coordinator::Response {
    let ((node_id, host, port), error_code, error_message) = match request.key_type {
        GROUP_KEY | TRANSACTION_KEY => (call.session.node(), ErrorCode::NONE, None),
        other => {
            let message = format!("invalid key type {other}: expected 0 (group) or 1 (transaction)");
            ((-1, String::new(), -1), ErrorCode::INVALID_REQUEST, Some(message))
        }
    };
    let coordinators = request.coordinator_keys.into_iter().map(|key| {
        let (host, error_message) = (host.clone(), error_message.clone());
        find_coordinator::Coordinator { key, node_id, host, port, error_code, error_message }
    });
    let coordinators = coordinators.collect();
    find_coordinator::Response { error_code, error_message, node_id, host, port, coordinators, ..Default::default() }
}

pub(super) async fn describe_log_dirs(
    call: &Call<'_>,
    request: describe_log_dirs::Request,
) -> describe_log_dirs::Response {
    if !call.engine.allows(call.who, Operation::Describe, Resource::Cluster) {
        return describe_log_dirs::Response {
            error_code: ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            ..Default::default()
        };
    }
    let requested = request.topics.iter().flatten();
    let requested: HashSet<_> =
        requested.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.as_str(), *index))).collect();
    let mut topics = Vec::new();
    for topic in call.all_topics() {
        let all = topic.partitions.iter().map(|partition| describe_log_dirs::Partition {
            partition_index: partition.partition.0.cast_signed(),
            partition_size: partition.size_bytes.cast_signed(),
            ..Default::default()
        });
        let partitions: Vec<_> = all
            .filter(|entry| {
                request.topics.is_none() || requested.contains(&(topic.name.as_str(), entry.partition_index))
            })
            .collect();
        if !partitions.is_empty() {
            topics.push(describe_log_dirs::Topic { name: topic.name.to_string(), partitions });
        }
    }
    let directory = describe_log_dirs::ResponseEntry { log_dir: log_dir(call), topics, ..Default::default() };
    describe_log_dirs::Response { results: vec![directory], ..Default::default() }
}

/// With one node, no partition is ever moved. `kafka-topics --describe` asks nevertheless.
pub(super) async fn list_partition_reassignments(
    _: &Call<'_>,
    _: list_partition_reassignments::Request,
) -> list_partition_reassignments::Response {
    list_partition_reassignments::Response::default()
}

pub(super) fn log_dir(call: &Call<'_>) -> String {
    let path = call.engine.logs_dir();
    std::path::absolute(&path).unwrap_or(path).display().to_string()
}

fn offered(api: &Api) -> ApiVersion {
    // Otherwise librdkafka does not compress (KAFKA-18659). It never sends these versions, and Kafka does the same.
    let min_version = if api.key == produce::Request::API.key { 0 } else { *api.versions.start() };
    ApiVersion { api_key: api.key, min_version, max_version: *api.versions.end() }
}
