//! Requests about the nodes: their versions, addresses and log directories, and which of them is a coordinator.

use std::collections::HashSet;

use levada_model::{Operation, Resource, ordered};

use super::APIS;
use super::brokers::{Brokers, CoordinatorKey};
use super::names::{group_name, transactional_id};
use crate::call::Call;
use crate::codec::{Api, ApiRequest};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message, invalid};
use crate::messages::api_versions::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use crate::messages::{api_versions, describe_cluster, describe_log_dirs, find_coordinator, produce};

/// The feature levels that make clients use KIP-848 groups, KIP-932 share groups and KIP-890 transactions.
const FEATURES: [(&str, i16); 3] = [("group.version", 1), ("share.version", 1), ("transaction.version", 2)];
const BROKER_ENDPOINT: i8 = 1;
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;
/// The first version of FindCoordinator with a list of keys (KIP-699).
const MANY_KEYS_FROM: i16 = 4;

pub(super) async fn api_versions(_: &Call<'_>, _: api_versions::Request) -> api_versions::Response {
    // Java ignores the features if their epoch is negative.
    let mut response = api_versions::Response { finalized_features_epoch: 0, ..Default::default() };
    response.api_keys.extend(APIS.iter().map(|api| offered(api)));
    ordered::sort_by_key(&mut response.api_keys, |api| api.api_key);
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
    let brokers = Brokers::new(call);
    describe_cluster::Response {
        cluster_id: call.engine.cluster_id().to_string(),
        controller_id: brokers.controller_id(),
        brokers: if request.include_fenced_brokers { [brokers.live, brokers.dead].concat() } else { brokers.live },
        cluster_authorized_operations: call
            .operations(Resource::Cluster, request.include_cluster_authorized_operations),
        ..Default::default()
    }
}

pub(super) async fn find_coordinator(
    call: &Call<'_>,
    request: find_coordinator::Request,
) -> find_coordinator::Response {
    let brokers = Brokers::new(call);
    let mut response = find_coordinator::Response::default();
    if call.version < MANY_KEYS_FROM {
        let find_coordinator::Coordinator { node_id, host, port, error_code, error_message, .. } =
            coordinator(call, &brokers, request.key_type, request.key).await;
        return find_coordinator::Response { error_code, error_message, node_id, host, port, ..response };
    }
    for key in request.coordinator_keys {
        response.coordinators.push(coordinator(call, &brokers, request.key_type, key).await);
    }
    response
}

pub(super) async fn describe_log_dirs(
    call: &Call<'_>,
    request: describe_log_dirs::Request,
) -> describe_log_dirs::Response {
    if let Err(failure) = call.authorize(Operation::Describe, Resource::Cluster) {
        return describe_log_dirs::Response { error_code: failure.code, ..Default::default() };
    }
    let requested = request.topics.iter().flatten();
    let requested: HashSet<_> =
        requested.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic.as_str(), *index))).collect();
    let mut topics = Vec::new();
    for topic in call.all_topics() {
        let here = topic.partitions.iter().filter(|partition| partition.replicas.contains(&call.engine.node_id()));
        let all = here.map(|partition| describe_log_dirs::Partition {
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

pub(super) fn log_dir(call: &Call<'_>) -> String {
    let path = call.engine.logs_dir();
    std::path::absolute(&path).unwrap_or(path).display().to_string()
}

async fn coordinator(call: &Call<'_>, brokers: &Brokers, key_type: i8, key: String) -> find_coordinator::Coordinator {
    let found = match key_type {
        GROUP_KEY => find_broker(call, brokers, CoordinatorKey::Group(&key)).await,
        TRANSACTION_KEY => find_broker(call, brokers, CoordinatorKey::TransactionalId(&key)).await,
        other => Err(invalid(format!("invalid key type {other}: expected 0 (group) or 1 (transaction)"))),
    };
    let (error_code, error_message) = code_and_message(&found);
    let (node_id, host, port) =
        found.map_or((-1, String::new(), -1), |broker| (broker.broker_id, broker.host.clone(), broker.port));
    find_coordinator::Coordinator { key, node_id, host, port, error_code, error_message }
}

async fn find_broker<'a>(
    call: &Call<'_>,
    brokers: &'a Brokers,
    key: CoordinatorKey<'_>,
) -> Result<&'a describe_cluster::Broker, Failure> {
    // An invalid name needs no permission. The coordinator rejects it, with a code that clients expect there.
    match key {
        CoordinatorKey::Group(name) => {
            group_name(name).map_or(Ok(()), |group| call.authorize(Operation::Describe, Resource::Group(&group)))?
        }
        CoordinatorKey::TransactionalId(id) => transactional_id(id)
            .map_or(Ok(()), |id| call.authorize(Operation::Describe, Resource::TransactionalId(&id)))?,
    }
    // The one code that all clients retry here.
    brokers
        .coordinator(call, key)
        .await
        .map_err(|failure| Failure { code: ErrorCode::COORDINATOR_NOT_AVAILABLE, ..failure })
}

fn offered(api: &Api) -> ApiVersion {
    // Otherwise librdkafka does not compress (KAFKA-18659). It never sends these versions, and Kafka does the same.
    let min_version = if api.key == produce::Request::API.key { 0 } else { *api.versions.start() };
    ApiVersion { api_key: api.key, min_version, max_version: *api.versions.end() }
}
