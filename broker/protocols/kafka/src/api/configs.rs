//! DescribeConfigs, AlterConfigs, IncrementalAlterConfigs and ListConfigResources. Only the settings of topics and
//! groups can change.

use std::collections::{BTreeMap, HashSet};
use std::fmt::Display;

use levada_engine::{AlterTopic, TopicDescription};
use levada_model::{CollectTree, GroupName, Operation, QueueConfig, Resource};
use serde_json::Value;

use super::names::{code_of, group_name, once_each};
use super::settings::{self, ASSIGNOR, CLEANUP_POLICY, REPLICATION_FACTOR, SESSION_TIMEOUT};
use super::topics::change_topic;
use crate::call::{Call, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message, invalid};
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

/// What a request does to one resource.
struct Alteration<'a> {
    resource_type: i8,
    name: &'a str,
    operations: &'a [incremental::AlterableConfig],
    /// Whether the settings without an operation get their defaults.
    resets_others: bool,
    validate_only: bool,
}

/// What a request does to the settings of a group. An inner none resets a setting.
#[derive(Default)]
struct GroupChanges {
    session_timeout_ms: Option<Option<u64>>,
    assignor: Option<Option<String>>,
    queue: BTreeMap<String, Option<String>>,
}

pub(super) async fn describe_configs(
    call: &Call<'_>,
    request: describe_configs::Request,
) -> describe_configs::Response {
    call.catch_up().await;
    let mut response = describe_configs::Response::default();
    let mut seen = HashSet::new();
    for describe_configs::Resource { resource_type, resource_name, configuration_keys } in request.resources {
        // Otherwise a small request could ask for a response of any size.
        let result = if seen.insert((resource_type, resource_name.clone())) {
            describe(call, resource_type, &resource_name).await
        } else {
            Err(invalid("the request names this resource twice"))
        };
        let (error_code, error_message) = code_and_message(&result);
        let mut configs = result.unwrap_or_default();
        let keys = configuration_keys.unwrap_or_default();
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
    let validate_only = request.validate_only;
    for (resource, is_once) in
        once_each(request.resources, |resource| (resource.resource_type, resource.resource_name.clone()))
    {
        let alter_configs::Resource { resource_type, resource_name, configs } = resource;
        let set = configs.into_iter().filter(|config| config.value.is_some());
        let operations: &Vec<_> = &set
            .map(|config| incremental::AlterableConfig {
                name: config.name,
                config_operation: SET,
                value: config.value,
            })
            .collect();
        let alteration =
            Alteration { resource_type, name: &resource_name, operations, resets_others: true, validate_only };
        let result = if is_once.is_ok() { alter(call, &alteration).await } else { is_once };
        let (error_code, error_message) = code_and_message(&result);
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
    let validate_only = request.validate_only;
    for (resource, is_once) in
        once_each(request.resources, |resource| (resource.resource_type, resource.resource_name.clone()))
    {
        let incremental::AlterConfigsResource { resource_type, resource_name, configs } = resource;
        let alteration = Alteration {
            resource_type,
            name: &resource_name,
            operations: &configs,
            resets_others: false,
            validate_only,
        };
        let result = if is_once.is_ok() { alter(call, &alteration).await } else { is_once };
        let (error_code, error_message) = code_and_message(&result);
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
    let groups = if types.is_empty() || types.contains(&GROUP) {
        call.engine.list_configured_groups(call.who).await.map_err(Failure::from)
    } else {
        Ok(Vec::new())
    };
    let error_code = code_of(&groups);
    let topics = call.all_topics().into_iter().map(|topic| (TOPIC, topic.name.into()));
    let resources = topics
        .chain([(BROKER, call.session.node_id.to_string())])
        .chain(groups.into_iter().flatten().map(|group| (GROUP, group.into())))
        .filter(|(resource_type, _)| types.is_empty() || types.contains(resource_type))
        .map(|(resource_type, resource_name)| list_config_resources::ConfigResource { resource_name, resource_type });
    list_config_resources::Response { error_code, config_resources: resources.collect(), ..Default::default() }
}

async fn describe(
    call: &Call<'_>,
    resource_type: i8,
    name: &str,
) -> Result<Vec<describe_configs::ResourceResult>, Failure> {
    let node = call.session.node_id;
    if [BROKER, BROKER_LOGGER, CLIENT_METRICS].contains(&resource_type) {
        call.authorize(Operation::Describe, Resource::Cluster)?;
    }
    match resource_type {
        TOPIC => {
            let topic = call.engine.describe_topic(call.who, &topic_name(name)?)?;
            Ok(settings::of_topic(&topic.config, &topic.effective_config))
        }
        GROUP => {
            let group = group_name(name)?;
            let session_timeout_ms = call.engine.group_session_timeout(call.who, &group).await?;
            let assignor = call.engine.group_assignor(call.who, &group).await?;
            let queue = call.engine.queue_settings(call.who, &group).await?;
            Ok(settings::of_group(session_timeout_ms, assignor.as_deref(), &queue))
        }
        BROKER if name == node.to_string() => Ok(settings::of_broker(call)),
        BROKER if !name.is_empty() => Err(invalid(format!("this is node {node}, not {name}"))),
        // These have no settings here. A broker without a name stands for what clients have set for all brokers.
        BROKER | BROKER_LOGGER | CLIENT_METRICS => Ok(Vec::new()),
        _ => Err(invalid(format!("unknown resource type {resource_type}"))),
    }
}

async fn alter(call: &Call<'_>, alteration: &Alteration<'_>) -> Result<(), Failure> {
    let Alteration { resource_type, name, operations, validate_only, .. } = *alteration;
    let mut names = HashSet::new();
    if let Some(repeated) = operations.iter().find(|operation| !names.insert(&operation.name)) {
        return Err(invalid(format!("{} is changed twice", repeated.name)));
    }
    if resource_type == BROKER {
        call.authorize(Operation::Alter, Resource::Cluster)?;
    }
    match resource_type {
        TOPIC => change_topic(call, name, validate_only, |topic| topic_change(topic, alteration)).await,
        GROUP => alter_group(call, alteration).await,
        // No client has set anything, so nothing is left to delete. After a reassignment, tools delete its throttles.
        BROKER if operations.iter().all(|operation| operation.config_operation == DELETE) => Ok(()),
        _ => Err(invalid_config(
            "only the settings of topics and groups can be changed; those of the broker are options of `levada serve`",
        )),
    }
}

fn topic_change(topic: &TopicDescription, alteration: &Alteration<'_>) -> Result<AlterTopic, Failure> {
    let reset = topic.config.keys().filter(|name| alteration.resets_others && *name != REPLICATION_FACTOR);
    let mut config: Changes = reset.map(|name| (name.clone(), None)).collect_tree();
    for operation in alteration.operations {
        config.insert(operation.name.clone(), new_value(topic, operation)?);
    }
    Ok(AlterTopic { config, ..AlterTopic::default() })
}

async fn alter_group(call: &Call<'_>, alteration: &Alteration<'_>) -> Result<(), Failure> {
    let group = group_name(alteration.name)?;
    call.authorize(Operation::Alter, Resource::Group(&group))?;
    let mut changes = GroupChanges::default();
    if alteration.resets_others {
        let queue = call.engine.queue_settings(call.who, &group).await?;
        changes.session_timeout_ms = Some(None);
        if call.engine.group_assignor(call.who, &group).await?.is_some() {
            changes.assignor = Some(None);
        }
        changes.queue.extend(queue.set().keys().map(|name| (name.clone(), None)));
    }
    for operation in alteration.operations {
        changes.add(operation)?;
    }
    // The engine has a call for each part. An invalid value in one part must not let the others change.
    if !alteration.validate_only {
        changes.apply(call, &group, true).await?;
    }
    changes.apply(call, &group, alteration.validate_only).await
}

impl GroupChanges {
    fn add(&mut self, operation: &incremental::AlterableConfig) -> Result<(), Failure> {
        let name = &operation.name;
        let is_of_queue = QueueConfig::keys().iter().any(|key| key.name == name);
        let text = match (operation.config_operation, &operation.value) {
            (SET, Some(text)) if is_of_queue || name == SESSION_TIMEOUT || name == ASSIGNOR => Some(text),
            (DELETE, _) => None,
            _ => {
                let rule = format!(
                    "a group can only give a value to {ASSIGNOR}, to {SESSION_TIMEOUT} and to the settings of queues"
                );
                return Err(invalid_config(format!("cannot change {name} in this way: {rule}")));
            }
        };
        if is_of_queue {
            self.queue.insert(name.clone(), text.cloned());
        } else if name == ASSIGNOR {
            self.assignor = Some(text.cloned());
        } else if name == SESSION_TIMEOUT {
            self.session_timeout_ms = Some(text.map(|text| parse_millis(name, text)).transpose()?);
        }
        Ok(())
    }

    async fn apply(&self, call: &Call<'_>, group: &GroupName, dry_run: bool) -> Result<(), Failure> {
        if !self.queue.is_empty() {
            let altered = call.engine.alter_queue_settings(call.who, group, self.queue.clone(), dry_run).await;
            altered.map_err(Failure::of_queue_settings)?;
        }
        if let Some(assignor) = &self.assignor {
            call.engine.set_group_assignor(call.who, group, assignor.as_deref(), dry_run).await?;
        }
        if let Some(timeout_ms) = self.session_timeout_ms {
            call.engine.set_group_session_timeout(call.who, group, timeout_ms, dry_run).await?;
        }
        Ok(())
    }
}

fn parse_millis(name: &str, text: &str) -> Result<u64, Failure> {
    text.trim().parse().map_err(|_| invalid_config(format!("invalid value {text} for {name}: expected milliseconds")))
}

/// The value of a setting after an operation; none for its default.
fn new_value(topic: &TopicDescription, config: &incremental::AlterableConfig) -> Result<Option<Value>, Failure> {
    let name = &config.name;
    let text = config.value.as_deref();
    match config.config_operation {
        SET => settings::parse(name, text).map(Some),
        DELETE => Ok(None),
        operation @ (APPEND | SUBTRACT) if name == CLEANUP_POLICY => {
            let named = text.unwrap_or_default().split(',').map(str::trim);
            let current = topic.effective_config[name].as_str().unwrap_or_default().split(',');
            let others = current.filter(|policy| named.clone().all(|other| other != *policy));
            let mut policies: Vec<_> = others.collect();
            if operation == APPEND {
                policies.extend(named);
            }
            Ok(Some(policies.join(",").into()))
        }
        APPEND | SUBTRACT => Err(invalid_config(format!("{name} is not a list; set its whole value"))),
        other => Err(invalid(format!("unknown operation {other} for {name}"))),
    }
}

fn invalid_config(message: impl Display) -> Failure {
    Failure::new(ErrorCode::INVALID_CONFIG, message)
}
