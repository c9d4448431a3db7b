//! DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources. Only the settings of topics can change.

use std::collections::{BTreeMap, HashSet};

use levada_engine::{AlterTopic, TopicDescription};
use levada_model::{Operation, Resource};
use serde_json::Value;

use super::settings::{self, CLEANUP_POLICY, REPLICATION_FACTOR};
use super::topics::change_topic;
use crate::call::{Call, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message};
use crate::messages::{
    alter_configs, describe_configs, incremental_alter_configs as incremental, list_config_resources,
};

// The types of resources.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// Settings to set, or (none) to reset.
type Changes = BTreeMap<String, Option<Value>>;

pub(super) async fn describe_configs(
    call: &Call<'_>,
    request: describe_configs::Request,
) -> describe_configs::Response {
    call.catch_up().await;
    let (mut response, mut seen) = (describe_configs::Response::default(), HashSet::new());
    for describe_configs::Resource { resource_type, resource_name, configuration_keys } in request.resources {
        // Otherwise a small request could ask for a response of any size.
        let result = if seen.insert((resource_type, resource_name.clone())) {
            describe(call, resource_type, &resource_name)
        } else {
            Err(Failure::new(ErrorCode::INVALID_REQUEST, "the request names this resource twice"))
        };
        let (error_code, error_message) = code_and_message(&result);
        let (mut configs, keys) = (result.unwrap_or_default(), configuration_keys.unwrap_or_default());
        configs.retain(|setting| keys.is_empty() || keys.contains(&setting.name));
        for setting in &mut configs {
            setting.synonyms.retain(|_| request.include_synonyms);
            setting.documentation.take_if(|_| !request.include_documentation);
        }
        response.results.push(describe_configs::ResponseEntry {
            error_code,
            error_message,
            resource_type,
            resource_name,
            configs,
        });
    }
    response
}

/// Replaces all settings: those that the request does not name get their defaults.
pub(super) async fn alter_configs(call: &Call<'_>, request: alter_configs::Request) -> alter_configs::Response {
    let mut response = alter_configs::Response::default();
    for alter_configs::Resource { resource_type, resource_name, configs } in request.resources {
        let result = alter(call, resource_type, &resource_name, request.validate_only, |topic| {
            let mut changes: Changes = topic.config.keys().map(|name| (name.clone(), None)).collect();
            changes.remove(REPLICATION_FACTOR);
            for config in configs.iter().filter(|config| config.value.is_some()) {
                changes.insert(config.name.clone(), Some(settings::parse(&config.name, config.value.as_deref())?));
            }
            Ok(changes)
        });
        let (error_code, error_message) = code_and_message(&result.await);
        response.responses.push(alter_configs::ResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        });
    }
    response
}

pub(super) async fn incremental_alter_configs(call: &Call<'_>, request: incremental::Request) -> incremental::Response {
    let mut responses = Vec::new();
    for incremental::AlterConfigsResource { resource_type, resource_name, configs } in request.resources {
        let result = alter(call, resource_type, &resource_name, request.validate_only, |topic| {
            let mut changes = Changes::new();
            for config in &configs {
                if changes.insert(config.name.clone(), new_value(topic, config)?).is_some() {
                    return Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("{} is changed twice", config.name)));
                }
            }
            Ok(changes)
        });
        let (error_code, error_message) = code_and_message(&result.await);
        responses.push(incremental::AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type,
            resource_name,
        });
    }
    incremental::Response { responses, ..Default::default() }
}

pub(super) async fn list_config_resources(
    call: &Call<'_>,
    request: list_config_resources::Request,
) -> list_config_resources::Response {
    // Version 0 lists only the subscriptions to client metrics. Later, an empty list means all types.
    let types = if call.version == 0 { vec![CLIENT_METRICS] } else { request.resource_types };
    let types: HashSet<_> = types.into_iter().collect();
    let topics = call.all_topics().into_iter().map(|topic| (TOPIC, topic.name.into()));
    let resources = topics
        .chain([(BROKER, call.session.node_id.to_string())])
        .filter(|(resource_type, _)| types.is_empty() || types.contains(resource_type))
        .map(|(resource_type, resource_name)| list_config_resources::ConfigResource { resource_name, resource_type });
    list_config_resources::Response { config_resources: resources.collect(), ..Default::default() }
}

fn describe(call: &Call<'_>, resource_type: i8, name: &str) -> Result<Vec<describe_configs::ResourceResult>, Failure> {
    let node = call.session.node_id;
    match resource_type {
        TOPIC => {
            let topic = call.engine.describe_topic(call.who, &topic_name(name)?)?;
            Ok(settings::of_topic(&topic.config, &topic.effective_config))
        }
        BROKER if !call.engine.allows(call.who, Operation::Describe, Resource::Cluster) => Err(Failure::new(
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            format!("{} may not describe the cluster", call.who),
        )),
        BROKER if name == node.to_string() => Ok(settings::of_broker(call)),
        BROKER if !name.is_empty() => {
            Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("this is node {node}, not {name}")))
        }
        // These have no settings here. A broker without a name stands for what clients have set for all brokers.
        BROKER | BROKER_LOGGER | CLIENT_METRICS | GROUP => Ok(Vec::new()),
        _ => Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("unknown resource type {resource_type}"))),
    }
}

async fn alter(
    call: &Call<'_>,
    resource_type: i8,
    name: &str,
    validate_only: bool,
    changes: impl Fn(&TopicDescription) -> Result<Changes, Failure>,
) -> Result<(), Failure> {
    if resource_type != TOPIC {
        let message = "only the settings of topics can be changed; those of the broker are options of `levada serve`";
        return Err(Failure::new(ErrorCode::INVALID_CONFIG, message));
    }
    change_topic(call, name, validate_only, |topic| Ok(AlterTopic { config: changes(topic)?, ..AlterTopic::default() }))
        .await
}

/// The value of a setting after an operation; none for its default.
fn new_value(topic: &TopicDescription, config: &incremental::AlterableConfig) -> Result<Option<Value>, Failure> {
    let (name, text) = (&config.name, config.value.as_deref());
    match config.config_operation {
        SET => settings::parse(name, text).map(Some),
        DELETE => Ok(None),
        operation @ (APPEND | SUBTRACT) if name == CLEANUP_POLICY => {
            let named = text.unwrap_or_default().split(',').map(str::trim);
            let current = topic.effective_config[name].as_str().unwrap_or_default().split(',');
            let others = current.filter(|policy| named.clone().all(|other| other != *policy));
            let policies: Vec<_> = others.chain(named.clone().filter(|_| operation == APPEND)).collect();
            Ok(Some(policies.join(",").into()))
        }
        APPEND | SUBTRACT => {
            Err(Failure::new(ErrorCode::INVALID_CONFIG, format!("{name} is not a list; set its whole value")))
        }
        other => Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("unknown operation {other} for {name}"))),
    }
}
