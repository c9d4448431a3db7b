//! `GET /v1/readers`: the groups, processors and streams that read topics.

use std::collections::BTreeMap;

use axum::extract::State;
use futures_util::future::join;
use levada_api::{Reader, ReaderKind, ReaderList};
use levada_engine::GroupActivity;
use levada_model::limits::READERS_LISTED_MAX;
use levada_model::{GroupName, Operation, Principal, Resource, TopicName, ordered};
use levada_processors::ProcessorInfo;
use tokio::time::timeout;

use crate::backend::Backend;
use crate::other_nodes::{ANSWER_WAIT, ReadStreams, ask_others};
use crate::problems::{denied, processors, topic_name};
use crate::request::Params;
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, BackendCall};

/// List the consumers (readers) of topics
///
/// Lists consumer groups and processors, and the open WebSocket subscriptions, event streams and queries on all nodes.
/// A client that polls with individual requests and has no group is not listed, because the broker keeps no state for
/// it.
#[utoipa::path(get, path = "/v1/readers", operation_id = "list_readers", tag = "Read",
    params(("topic" = Option<String>, Query, description = "Only the readers of this topic")),
    responses((status = 200, description = "The readers", body = ReaderList)))]
pub(super) async fn list(
    State(state): State<AppState>,
    BackendCall(backend, who): BackendCall,
    mut params: Params,
) -> Result<Json<ReaderList>, ProblemResponse> {
    let topic =
        params.text("topic").map(|name| TopicName::new(&name)).transpose().map_err(|error| topic_name(&error))?;
    params.finish()?;
    backend.engine.authorize_activity(&who).map_err(|error| denied(&error))?;
    let call = ReadStreams(topic.clone());
    let (groups, answers) = join(backend.engine.group_activity(topic.as_ref()), ask_others(&backend, &call)).await;
    let (mut streams, mut omitted) = call.answer(&state, &backend);
    let mut missing_nodes = Vec::new();
    for (node, answer) in answers {
        if answer.is_none() {
            missing_nodes.push(node);
        }
        let (listed, others) = answer.unwrap_or_default();
        streams.extend(listed);
        omitted += others;
    }
    let processors = of_processors(&backend, &who, topic.as_ref(), missing_nodes.is_empty()).await?;
    let mut all = groups
        .iter()
        .flat_map(|(name, group)| of_group(name, group))
        .chain(processors)
        .filter(|reader| topic.as_ref().is_none_or(|topic| topic.as_str() == reader.topic))
        .chain(streams);
    let mut readers: Vec<_> = all.by_ref().take(READERS_LISTED_MAX).collect();
    ordered::sort(&mut readers);
    Ok(Json(ReaderList { readers, omitted: omitted + all.count() as u64, missing_nodes }))
}

/// A description waits for seconds for a node that is silent. Then the metadata say what the processors read, without
/// their lag.
async fn of_processors(
    backend: &Backend,
    who: &Principal,
    topic: Option<&TopicName>,
    have_all_answered: bool,
) -> Result<Vec<Reader>, ProblemResponse> {
    let described = async {
        match topic {
            Some(topic) => backend.processors.processors_of_topic(who, topic).await,
            None => backend.processors.processors(who, None, usize::MAX).await.map(|(all, _)| all),
        }
    };
    let described = match have_all_answered {
        true => Some(described.await.map_err(processors::problem)?),
        false => timeout(ANSWER_WAIT, described).await.ok().and_then(Result::ok),
    };
    if let Some(infos) = described {
        return Ok(infos.iter().flat_map(of_processor).collect());
    }
    let image = backend.processors.engine().image();
    let mut readers = Vec::new();
    for (name, processor) in &image.processors {
        if backend.engine.allows(who, Operation::Describe, Resource::Processor(name)) {
            let sources = processor.spec.sources.iter();
            readers.extend(sources.map(|source| reader(source.topic.as_str(), ReaderKind::Processor, name.as_str())));
        }
    }
    Ok(readers)
}

fn of_group(name: &GroupName, group: &GroupActivity) -> impl Iterator<Item = Reader> {
    group.topics.iter().map(|(topic, read)| Reader {
        lag: Some(read.lag),
        members: Some(read.members),
        ..reader(topic.as_str(), ReaderKind::Group, name.as_str())
    })
}

fn of_processor(info: &ProcessorInfo) -> impl Iterator<Item = Reader> {
    let mut lags = BTreeMap::new();
    for task in &info.tasks {
        *lags.entry(task.topic.as_str()).or_default() += task.lag;
    }
    let name = info.name.as_str();
    lags.into_iter().map(|(topic, lag)| Reader { lag: Some(lag), ..reader(topic, ReaderKind::Processor, name) })
}

fn reader(topic: &str, kind: ReaderKind, name: &str) -> Reader {
    let topic = topic.to_owned();
    let name = name.to_owned();
    Reader {
        topic,
        kind,
        name,
        lag: None,
        members: None,
        since: None,
        filter: None,
        node: None,
        principal: None,
        query: false,
    }
}
