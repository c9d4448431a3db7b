//! The readers of a topic that the broker knows. A step that repeats or replaces records matches [`KnownReader`]
//! exhaustively, so a new kind of reader does not compile without a decision. Not here: clients that keep their
//! positions themselves.

use std::collections::BTreeSet;

use levada_access_control::Access;
use levada_engine_errors::GroupError;
use levada_metadata::Image;
use levada_model::{GroupName, Operation, Principal, ProcessorName, Resource, TopicName};
use levada_running_coordinators::Groups;

/// Something that has a stored position in a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KnownReader {
    /// A consumer group with committed offsets, over HTTP or Kafka's protocol.
    Group(GroupName),
    /// A queue without a webhook.
    Queue(GroupName),
    /// A queue with a webhook.
    Webhook(GroupName),
    /// A persistent query, by the name of its last stage.
    Query(ProcessorName),
    /// A processor that belongs to no query.
    Processor(ProcessorName),
    /// The Iceberg table of the topic with this name.
    IcebergTable(TopicName),
}

impl KnownReader {
    /// Returns the kind and name, such as `queue mail`. A principal that may not describe the reader gets only the
    /// kind.
    pub fn describe(&self, access: &Access, who: &Principal) -> String {
        let (kind, name, resource) = match self {
            Self::Group(name) => ("group", name.as_str(), Resource::Group(name)),
            Self::Queue(name) => ("queue", name.as_str(), Resource::Group(name)),
            Self::Webhook(name) => ("webhook", name.as_str(), Resource::Group(name)),
            Self::Query(name) => ("query", name.as_str(), Resource::Processor(name)),
            Self::Processor(name) => ("processor", name.as_str(), Resource::Processor(name)),
            Self::IcebergTable(topic) => return format!("Iceberg table {topic}"),
        };
        match access.check(who, Operation::Describe, resource) {
            Ok(()) => format!("{kind} {name}"),
            Err(_) => format!("a {kind} that you may not see"),
        }
    }
}

/// Lists the known readers of a topic by asking each coordinator. The shadows of a rebuild are left out.
pub(crate) async fn known_readers(
    groups: &Groups,
    image: &Image,
    name: &TopicName,
) -> Result<BTreeSet<KnownReader>, GroupError> {
    let mut readers = stored_readers(image, name);
    let Some(topic) = image.topics.get(name) else { return Ok(readers) };
    for group in groups.shards().saved().await?.concat().await? {
        let mut queued = group.queue.iter().flat_map(|queue| &queue.oldest);
        let is_queue = queued.any(|(at, _)| at.topic == topic.id);
        if is_queue && image.webhooks.contains_key(&group.name) {
            readers.insert(KnownReader::Webhook(group.name));
        } else if is_queue {
            readers.insert(KnownReader::Queue(group.name));
        } else if !group.name.is_internal() && group.offsets.iter().any(|(at, _)| at.topic == topic.id) {
            readers.insert(KnownReader::Group(group.name));
        }
    }
    Ok(readers)
}

/// The queries, the processors and the Iceberg table among these, which the metadata alone show.
pub fn stored_readers(image: &Image, name: &TopicName) -> BTreeSet<KnownReader> {
    let mut readers = BTreeSet::new();
    for (reader, processor) in &image.processors {
        if processor.spec.source(name).is_some() && !image.is_shadow(reader) {
            readers.insert(match &processor.spec.sql.query {
                Some(query) => KnownReader::Query(query.name().clone()),
                None => KnownReader::Processor(reader.clone()),
            });
        }
    }
    if image.topics.get(name).is_some_and(|topic| image.table(topic.id).is_some()) {
        readers.insert(KnownReader::IcebergTable(name.clone()));
    }
    readers
}
