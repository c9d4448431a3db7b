//! Finds what reads or writes a topic, for the question before a command destroys data. Not here: the question itself
//! (`confirmation.rs`).

use std::collections::BTreeSet;

use levada_api::{Processor, ProcessorDocument, SqlLine, SqlRequest, Topic};
use levada_client::{Client, ClientError};
use levada_model::{CollectTree, QueueConfig};
use levada_sql::syntax::{Name, parse_statements};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::group::is_internal;
use crate::output::counted;
use crate::processor::{rules_topics_of, topics_of};
use crate::project::losses;

/// The maximum number of consumer groups whose offsets are fetched. Each group takes one request.
const GROUPS_MAX: usize = 200;

/// A row of `SHOW STREAMS` or `SHOW TABLES`.
#[derive(Deserialize)]
struct Declaration {
    name: String,
    topic: String,
}

/// A row of `SHOW VIEWS`.
#[derive(Deserialize)]
struct View {
    name: String,
    statement: String,
}

/// What is lost with a topic, and the objects that use the topic.
pub(crate) async fn of_deletion(client: &Client, topic: &Topic) -> Vec<String> {
    let name = &topic.name;
    let mut sentences: Vec<_> = losses::of_deletion(topic).iter().map(|loss| format!("topic {name}: {loss}")).collect();
    sentences.extend(topic.mirror.iter().map(|mirror| format!("mirror {mirror} writes to topic {name}")));
    sentences.extend(of_topic(client, name).await);
    sentences
}

/// The topic of a stream or table, or `None` if the name is not declared.
pub(crate) async fn declared_topic(client: &Client, name: &Name) -> Result<Option<Topic>, ClientError> {
    let mut declared: Vec<Declaration> = rows(client, "SHOW STREAMS").await?;
    declared.extend(rows::<Declaration>(client, "SHOW TABLES").await?);
    match name.find(declared.iter().map(|declaration| declaration.name.as_str())) {
        Ok(Some(index)) => Ok(Some(client.topic(&declared[index].topic).await?)),
        Ok(None) | Err(_) => Ok(None),
    }
}

/// What is lost with the persistent queries that have this name or write to it, and the objects that use their results.
pub(crate) async fn of_queries(client: &Client, name: &Name) -> Result<Vec<String>, ClientError> {
    let processors = client.processors().await?;
    let mut sentences = Vec::new();
    for processor in &processors {
        if let Some(query) = &processor.query
            && query.stages.last() == Some(&processor.name)
            && (refers_to(name, &processor.name) || refers_to(name, &query.writes))
        {
            let stages = processors.iter().filter(|stage| query.stages.contains(&stage.name));
            let entries: u64 = stages.flat_map(|stage| &stage.tasks).map(|task| task.state_entries).sum();
            let size = if entries > 0 { format!(", which has {}", counted(entries, "entry")) } else { String::new() };
            sentences.push(format!("query {} is deleted with its positions and its state{size}", processor.name));
            sentences.extend(of_processor(client, processor).await);
        }
    }
    Ok(sentences)
}

/// One sentence for each object that uses the topic, among those that the principal may see.
pub(crate) async fn of_topic(client: &Client, topic: &str) -> Vec<String> {
    let kinds = [
        ("queries and processors", processors(client, topic).await),
        ("streams, tables and views", Box::pin(declarations(client, topic)).await),
        ("queues", queues(client, topic).await),
        ("inlets", inlets(client, topic).await),
        ("consumer groups", Box::pin(groups(client, topic)).await),
    ];
    kinds.into_iter().flat_map(|(kind, found)| sentences(kind, found, Some)).collect()
}

/// One sentence for each listed object that `describe` finds to be a dependent. If the objects of this kind could not
/// be listed, the result says so. An empty result therefore means that nothing was found.
pub(crate) fn sentences<T>(
    kind: &str,
    listed: Result<Vec<T>, ClientError>,
    describe: impl FnMut(T) -> Option<String>,
) -> Vec<String> {
    match listed {
        Ok(objects) => objects.into_iter().filter_map(describe).collect(),
        Err(error) => vec![format!("cannot check the {kind}: {error}")],
    }
}

/// The objects that use the sink of a processor, except for the processor itself.
pub(crate) async fn of_processor(client: &Client, processor: &Processor) -> Vec<String> {
    let Some(document) = definition(processor) else { return Vec::new() };
    let mut sentences = of_topic(client, &document.sink.topic).await;
    let own = processor_use(processor, &document.sink.topic);
    sentences.retain(|sentence| Some(sentence) != own.as_ref());
    sentences
}

/// The persistent queries that read these streams or tables of SQL.
pub(crate) async fn of_declarations(client: &Client, names: &[&str]) -> Vec<String> {
    let processors = match client.processors().await {
        Ok(processors) => processors,
        Err(error) => return vec![format!("cannot check which queries depend on this: {error}")],
    };
    let mut sentences = BTreeSet::new();
    for processor in &processors {
        for source in processor.query.iter().flat_map(|query| &query.reads) {
            if names.iter().any(|name| name.eq_ignore_ascii_case(source)) {
                sentences.insert(format!("{} reads {source}", label(processor)));
            }
        }
    }
    sentences.into_iter().collect()
}

async fn processors(client: &Client, topic: &str) -> Result<Vec<String>, ClientError> {
    let processors = client.processors().await?;
    // Several stages of one query can use the topic.
    let sentences: BTreeSet<_> =
        processors.iter().filter_map(|processor| processor_use(processor, topic)).collect_tree();
    Ok(sentences.into_iter().collect())
}

fn processor_use(processor: &Processor, topic: &str) -> Option<String> {
    let document = definition(processor)?;
    let verb = if document.sources.iter().any(|source| source.topic == topic) {
        "reads"
    } else if rules_topics_of(&document).into_iter().any(|name| name == topic) {
        "reads its rules from"
    } else if topics_of(&document).into_keys().any(|name| name == topic) {
        "writes to"
    } else {
        return None;
    };
    Some(format!("{} {verb} topic {topic}", label(processor)))
}

fn definition(processor: &Processor) -> Option<ProcessorDocument> {
    processor.document.get().parse().ok()
}

/// A query has the name of its last stage.
fn label(processor: &Processor) -> String {
    match &processor.query {
        Some(query) => format!("query {}", query.stages.last().unwrap_or(&processor.name)),
        None => format!("processor {}", processor.name),
    }
}

async fn declarations(client: &Client, topic: &str) -> Result<Vec<String>, ClientError> {
    let mut sentences = Vec::new();
    let mut names = Vec::new();
    for (kind, statement) in [("stream", "SHOW STREAMS"), ("table", "SHOW TABLES")] {
        for declaration in rows::<Declaration>(client, statement).await? {
            if declaration.topic == topic {
                sentences.push(format!("{kind} {} is declared on topic {topic}", declaration.name));
                names.push(declaration.name);
            }
        }
    }
    // A view can also read a topic that has no declaration.
    names.push(topic.to_owned());
    for view in rows::<View>(client, "SHOW VIEWS").await? {
        let Ok(statements) = parse_statements(&view.statement) else { continue };
        let outlines = statements.iter().filter_map(|statement| statement.outline().ok());
        let mut sources = outlines.flat_map(|outline| outline.reads);
        if let Some(source) = sources.find(|source| names.iter().any(|name| refers_to(source, name))) {
            sentences.push(format!("view {} reads {}", view.name, source.text));
        }
    }
    Ok(sentences)
}

/// Runs a `SHOW` or `DESCRIBE` statement.
pub(crate) async fn rows<T: DeserializeOwned>(client: &Client, statement: &str) -> Result<Vec<T>, ClientError> {
    let request = SqlRequest { sql: statement.to_owned(), ..SqlRequest::default() };
    let mut response = client.sql(&request).await?;
    let mut rows = Vec::new();
    while let Some(line) = response.next().await? {
        if let SqlLine::Row { row, .. } = line {
            rows.extend(serde_json::from_str::<T>(row.get()).ok());
        }
    }
    Ok(rows)
}

fn refers_to(name: &Name, object: &str) -> bool {
    name.text == object || name.is(object)
}

async fn queues(client: &Client, topic: &str) -> Result<Vec<String>, ClientError> {
    let mut sentences = Vec::new();
    for queue in client.queues().await? {
        if queue.topic.iter().chain(&queue.topics).any(|name| name == topic) {
            sentences.push(format!("queue {} delivers the records of topic {topic}", queue.name));
        }
        if queue.config.get(QueueConfig::DEAD_LETTER_TOPIC).is_some_and(|name| name.as_str() == Some(topic)) {
            sentences.push(format!("queue {} writes its dead letters to topic {topic}", queue.name));
        }
    }
    Ok(sentences)
}

async fn inlets(client: &Client, topic: &str) -> Result<Vec<String>, ClientError> {
    let mut inlets = client.inlets().await?;
    inlets.retain(|inlet| inlet.document.topic == topic);
    Ok(inlets.iter().map(|inlet| format!("inlet {} writes to topic {topic}", inlet.name)).collect())
}

async fn groups(client: &Client, topic: &str) -> Result<Vec<String>, ClientError> {
    let mut groups = client.groups().await?;
    groups.retain(|summary| !is_internal(summary));
    let mut sentences = Vec::new();
    for summary in groups.iter().take(GROUPS_MAX) {
        if client.committed_offsets(&summary.group).await?.keys().any(|(name, _)| name == topic) {
            sentences.push(format!("consumer group {} has committed offsets in topic {topic}", summary.group));
        }
    }
    if groups.len() > GROUPS_MAX {
        sentences.push(format!("not checked: {}", counted((groups.len() - GROUPS_MAX) as u64, "more consumer group")));
    }
    Ok(sentences)
}
