//! Topics: create, list, describe, alter, delete, truncate and compact; their settings, and the redrive of dead
//! letters.

mod compaction;
mod redrive;
mod summary;

use std::collections::BTreeMap;

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use futures_util::future::join_all;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use levada_api::{
    AlterTopic, CreateTopic, ErrorCode, Partition, PartitionerFallbacks, Problem, RejectedWrites, Topic, TopicList,
    TopicSetting, TopicSettingList, TruncateTopic, TruncatedPartition, TruncatedTopic, WarningDetail,
};
use levada_backup::StoreHealth;
use levada_engine::{Engine, TopicDescription, TopicError};
use levada_model::{
    ConfigError, ConfigKey, NodeId, Offset, Operation, PartitionIndex, Principal, Resource, TopicConfig, TopicId,
    TopicName,
};
use levada_processors::Freshness;
use serde_json::Value;

use crate::backend::Backend;
use crate::openapi::{ApiRouter, operation};
use crate::other_nodes::{ReadRejections, ask_others};
use crate::problems::topic_at;
use crate::rejections;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, TopicPath, next_cursor};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, BackendCall, EngineCall, OpenEngine};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(create))
        .route(operation!(list))
        .route(operation!(summary::summarize))
        .route(operation!(describe))
        .route(operation!(alter))
        .route(operation!(delete))
        .route(operation!(truncate))
        .route(operation!(compaction::compact))
        .route(operation!(redrive::redrive))
        .route(operation!(redrive::accept_repeats))
        .route(operation!(list_settings))
        .require_json()
}

/// Create a topic
#[utoipa::path(post, path = "/v1/topics", operation_id = "create_topic", tag = "Topics", request_body = CreateTopic,
    responses(
        (status = 201, description = "The topic is created, and stored durably", body = Topic, headers(
            ("location" = String, description = "The path of the topic"),
            ("etag" = String, description = "The version of the topic, for If-Match"))),
        (status = 409, description = "`topic-exists`; `store-required`: tiered storage and Iceberg tables need object \
            storage that all nodes share"),
        (status = 422, description = "`invalid-field`, `unknown-config`, `invalid-config`, `reserved-topic-name`, \
            `invalid-partition-count`"),
    ))]
async fn create(
    BackendCall(backend, who): BackendCall,
    _: NoParams,
    JsonBody(new): JsonBody<CreateTopic>,
) -> Result<Response, ProblemResponse> {
    let name = topic_at(&new.name, "/name")?;
    let new = levada_engine::CreateTopic { name, partitions: new.partitions, config: new.config };
    let topic = backend.engine.create_topic(&who, new).await?;
    let location = [(header::LOCATION, format!("/v1/topics/{}", topic.name))];
    Ok((StatusCode::CREATED, location, described(&backend, &who, topic, Vec::new()).await).into_response())
}

/// List topics, sorted by name
#[utoipa::path(get, path = "/v1/topics", operation_id = "list_topics", tag = "Topics",
    params(PageParams),
    responses((status = 200, description = "A page of topics", body = TopicList)))]
async fn list(BackendCall(backend, who): BackendCall, mut params: Params) -> Result<Json<TopicList>, ProblemResponse> {
    let Page { limit, after } = Page::<TopicName>::read(&mut params)?;
    params.finish()?;
    let page = backend.engine.inspect_topics(&who, after.as_ref(), limit).await;
    let next_cursor = page.next_after.map(|name| next_cursor(name.as_str()));
    let health = backend.backup_service.store_health();
    let topics = join_all(page.topics.into_iter().map(|description| topic(&backend, &health, description))).await;
    Ok(Json(TopicList { topics, next_cursor }))
}

/// List the available topic settings
#[utoipa::path(get, path = "/v1/topic-settings", operation_id = "list_topic_settings", tag = "Topics",
    responses((status = 200, description = "All settings with their meaning, default and unit", body = TopicSettingList)))]
async fn list_settings(OpenEngine(engine): OpenEngine, _: NoParams) -> Json<TopicSettingList> {
    let settings = ConfigKey::all().iter().map(|key| TopicSetting {
        name: key.name.to_owned(),
        meaning: key.effect.to_owned(),
        rule: key.rule.to_owned(),
        default_value: match (key.name, engine.default_retention_ms()) {
            (TopicConfig::RETENTION, Some(ms)) => ms.into(),
            _ => key.default_value(),
        },
        unit: key.unit().map(str::to_owned),
    });
    Json(TopicSettingList { settings: settings.collect() })
}

/// Describe a topic
#[utoipa::path(get, path = "/v1/topics/{topic}", operation_id = "describe_topic", tag = "Topics",
    responses(
        (status = 200, description = "The topic", body = Topic,
            headers(("etag" = String, description = "The version of the topic, for If-Match"))),
    ))]
async fn describe(
    State(state): State<AppState>,
    BackendCall(backend, who): BackendCall,
    TopicPath(name): TopicPath,
    _: NoParams,
) -> Result<Response, ProblemResponse> {
    let topic = backend.engine.inspect_topic(&who, &name).await?;
    let mut rejected = state.rejections.of_topic(topic.id, backend.engine.now());
    let others = ask_others(&backend, &ReadRejections(topic.id)).await;
    rejected.extend(others.into_iter().filter_map(|(_, answer)| answer).flatten());
    if !backend.engine.allows(&who, Operation::Read, Resource::Topic(&name)) {
        rejected.iter_mut().for_each(|cause| cause.detail = None);
    }
    Ok(described(&backend, &who, topic, rejections::merge(rejected)).await)
}

/// Change a topic's partitions and settings
#[utoipa::path(patch, path = "/v1/topics/{topic}", operation_id = "alter_topic", tag = "Topics", request_body = AlterTopic,
    params(
        ("if-match" = Option<String>, Header, description = "Change the topic only if it has this version (its ETag)"),
    ),
    responses(
        (status = 200, description = "The changed topic", body = Topic,
            headers(("etag" = String, description = "The version of the topic, for If-Match"))),
        (status = 403, description = "`internal-topic`"),
        (status = 409, description = "`keyless-records`: the topic cannot be compacted, because it has records without a key; `keys-would-move`; `store-required`; `mirrored-topic`"),
        (status = 412, description = "`precondition-failed`: another client has changed the topic"),
        (status = 422, description = "`invalid-field`, `unknown-config`, `invalid-config`, `invalid-partition-count`"),
    ))]
async fn alter(
    BackendCall(backend, who): BackendCall,
    TopicPath(name): TopicPath,
    _: NoParams,
    headers: HeaderMap,
    JsonBody(change): JsonBody<AlterTopic>,
) -> Result<Response, ProblemResponse> {
    let if_version = matched_version(&backend.engine, &who, &name, &headers).await?.map(|(_, version)| version);
    let config = with_reset(change.config, change.reset)?;
    let change = levada_engine::AlterTopic {
        partitions: change.partitions,
        config,
        if_version,
        assignments: Vec::new(),
        may_move_keys: change.accept_loss,
    };
    let topic = backend.engine.alter_topic(&who, &name, change).await?;
    Ok(described(&backend, &who, topic, Vec::new()).await)
}

/// The settings to change, including those to reset.
fn with_reset(
    mut config: BTreeMap<String, Option<Value>>,
    reset: Vec<String>,
) -> Result<BTreeMap<String, Option<Value>>, Problem> {
    for (index, name) in reset.into_iter().enumerate() {
        let (code, detail) = if !ConfigKey::is_known(&name) {
            (ErrorCode::UnknownConfig, ConfigError::unknown_topic_setting(&name).to_string())
        } else if config.insert(name.clone(), None).is_some() {
            (ErrorCode::InvalidField, format!("{name} is changed twice in this request"))
        } else {
            continue;
        };
        return Err(Problem::new(code, &detail).at(format!("/reset/{index}"), detail));
    }
    Ok(config)
}

/// Delete a topic with all its records
#[utoipa::path(delete, path = "/v1/topics/{topic}", operation_id = "delete_topic", tag = "Topics",
    params(
        ("if-match" = Option<String>, Header, description = "Delete the topic only if it has this version (its ETag)"),
    ),
    responses(
        (status = 204, description = "The topic is deleted durably"),
        (status = 403, description = "`internal-topic`"),
        (status = 409, description = "`mirrored-topic`"),
        (status = 412, description = "`precondition-failed`: another client has changed the topic"),
    ))]
async fn delete(
    EngineCall(engine, who): EngineCall,
    TopicPath(name): TopicPath,
    _: NoParams,
    headers: HeaderMap,
) -> Result<StatusCode, ProblemResponse> {
    let if_version = matched_version(&engine, &who, &name, &headers).await?;
    engine.delete_topic_if(&who, &name, if_version).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Truncate partitions: delete their oldest records
///
/// Permanently deletes the records before the given offsets.
#[utoipa::path(post, path = "/v1/topics/{topic}/truncate", operation_id = "truncate_topic", tag = "Topics", request_body = TruncateTopic,
    responses(
        (status = 200, description = "The new log start offset of each partition", body = TruncatedTopic),
        (status = 403, description = "`internal-topic`"),
        (status = 409, description = "`mirrored-topic`"),
        (status = 412, description = "`precondition-failed`: the request has `If-Match`, and the topic has another ETag"),
        (status = 422, description = "`invalid-field`; `invalid-offset`: the partition does not exist, or the offset is beyond its end"),
    ))]
async fn truncate(
    EngineCall(engine, who): EngineCall,
    TopicPath(name): TopicPath,
    _: NoParams,
    headers: HeaderMap,
    JsonBody(request): JsonBody<TruncateTopic>,
) -> Result<Json<TruncatedTopic>, ProblemResponse> {
    matched_version(&engine, &who, &name, &headers).await?;
    let offsets: Vec<_> = request.offsets.iter().map(|at| (PartitionIndex(at.partition), Offset(at.before))).collect();
    let truncated = engine.truncate_topic(&who, &name, offsets).await;
    let truncated = truncated.map_err(|error| truncate_problem(error, &request))?;
    let partitions = truncated.into_iter().map(|truncated| TruncatedPartition {
        partition: truncated.partition.0,
        log_start_offset: truncated.log_start_offset.0,
    });
    Ok(Json(TruncatedTopic { partitions: partitions.collect() }))
}

/// The problem of a truncation, with the field of the request that is invalid.
fn truncate_problem(error: TopicError, request: &TruncateTopic) -> ProblemResponse {
    let (partition, field) = match &error {
        TopicError::NoPartition { partition, .. } | TopicError::Repeated(partition) => (*partition, "partition"),
        TopicError::BeyondEnd { partition, .. } => (*partition, "before"),
        _ => return error.into(),
    };
    let detail = error.to_string();
    let ProblemResponse(problem) = error.into();
    let index = request.offsets.iter().rposition(|at| at.partition == partition.0);
    ProblemResponse(match index {
        Some(index) => problem.at(format!("/offsets/{index}/{field}"), detail),
        None => problem,
    })
}

/// The topic with its ETag: its id and version, so that a new topic with the same name has another.
async fn described(
    backend @ Backend { engine, backup_service, processors, .. }: &Backend,
    who: &Principal,
    description: TopicDescription,
    rejected_writes: Vec<RejectedWrites>,
) -> Response {
    let etag = HeaderValue::try_from(etag(&description)).expect("id and number are plain text");
    let name = description.name.clone();
    let mut topic = topic(backend, &backup_service.store_health(), description).await;
    compaction::add_compaction(engine, who, &name, &mut topic).await;
    let warnings = topic.warning.take().into_iter().chain(engine.partitioner_warnings(&name).await);
    topic.warning = warnings.reduce(|all, warning| format!("{all} {warning}"));
    let warnings = processors.topic_warnings(who, &name, Freshness::Recent).await;
    topic.omissions = warnings.iter().map(ToString::to_string).collect();
    topic.warning_details = warnings.iter().map(WarningDetail::from).collect();
    topic.rejected_writes = rejected_writes;
    topic.schema_notes = engine.schema_notes(who, &name).await;
    ([(header::ETAG, etag)], Json(topic)).into_response()
}

fn etag(description: &TopicDescription) -> String {
    format!("\"{}.{}\"", description.id, description.version)
}

/// The id and version of the topic, if `If-Match` names its ETag (RFC 9110 §13.1.1). None if the request allows any
/// version.
///
/// # Errors
/// 412 if it names only other ETags. Weak ones never match.
async fn matched_version(
    engine: &Engine,
    who: &Principal,
    name: &TopicName,
    headers: &HeaderMap,
) -> Result<Option<(TopicId, u64)>, ProblemResponse> {
    let values = headers.get_all(header::IF_MATCH).iter();
    let tags: Vec<_> = values.flat_map(|value| value.to_str().unwrap_or_default().split(',')).map(str::trim).collect();
    if matches!(tags[..], [] | ["*"]) {
        return Ok(None);
    }
    let topic = engine.inspect_topic(who, name).await?;
    let etag = etag(&topic);
    if !tags.contains(&etag.as_str()) {
        return Err(Problem::new(ErrorCode::PreconditionFailed, format!("the topic's ETag is {etag}")).into());
    }
    Ok(Some((topic.id, topic.version)))
}

/// What Kafka's clients do otherwise than the topic's settings say.
fn kafka_warning(topic: &TopicDescription) -> Option<String> {
    let mut warnings = Vec::new();
    if topic.partitions.len() > topic.partition_count as usize {
        let warning = "Kafka clients still see the retiring partitions, and their producers still write to them. Such a \
                       partition stays until these producers have stopped and retention has emptied it and all later ones.";
        warnings.push(warning.to_owned());
    }
    if let count @ 1.. = topic.placed_by_kafka {
        warnings.push(format!(
            "Kafka producers choose partitions themselves, so the partitioner module has not placed {count} of the records. \
             One key can be in two partitions: give these producers the same rule, or send their records over HTTP."
        ));
    }
    (!warnings.is_empty()).then(|| warnings.join(" "))
}

async fn topic(
    Backend { processors, tables, .. }: &Backend,
    health: &StoreHealth,
    description: TopicDescription,
) -> Topic {
    let mirror = processors.engine().image().mirror_of(&description.name).map(|(name, _)| name.to_string());
    Topic {
        mirror,
        table: tables.table_status(&description.name, health).await,
        warning: kafka_warning(&description),
        omissions: Vec::new(),
        warning_details: Vec::new(),
        schema_notes: Vec::new(),
        rejected_writes: Vec::new(),
        name: description.name.to_string(),
        id: description.id.to_string(),
        internal: description.internal,
        partition_count: description.partition_count,
        partitions: description.partitions.into_iter().map(partition).collect(),
        config: description.config,
        effective_config: description.effective_config,
        partitioner_fallbacks: description
            .partitioner_fault
            .map(|reason| PartitionerFallbacks { count: description.partitioner_fallbacks, reason }),
    }
}

pub(super) fn node_numbers(nodes: &[NodeId]) -> Vec<u32> {
    nodes.iter().map(|node| node.0).collect()
}

fn partition(description: levada_engine::PartitionDescription) -> Partition {
    Partition {
        partition: description.partition.0,
        leader: description.leader.map(|leader| leader.0),
        leader_epoch: description.leader_epoch.0,
        replicas: node_numbers(&description.replicas),
        isr: node_numbers(&description.isr),
        log_start_offset: description.log_start_offset.0,
        high_watermark: description.high_watermark.0,
        last_stable_offset: description.last_stable_offset.0,
        size_bytes: description.size_bytes,
        state: description.state,
        unavailable: description.unavailable.map(|reason| reason.to_string()),
        compaction: None,
        tier: description.tier,
    }
}
