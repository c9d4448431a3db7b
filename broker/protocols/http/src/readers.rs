//! The event streams, WebSocket subscriptions and queries that read topics now.
//!
//! Not here: groups and processors, which the engine knows.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::{Reader, ReaderKind};
use levada_model::limits::READER_NAME_CHARS_MAX;
use levada_model::{ModuleRef, NodeId, Principal, Timestamp, TopicName};
use parking_lot::Mutex;

/// All readers; cheap to clone. The limits of connections and subscriptions bound their number.
#[derive(Clone, Default)]
pub(crate) struct LiveReaders(Arc<Mutex<BTreeMap<u64, Arc<LiveReader>>>>);

/// An event stream, a subscription or a query.
pub(crate) struct LiveReader {
    pub(crate) topics: Vec<TopicName>,
    pub(crate) kind: ReaderKind,
    pub(crate) who: Principal,
    /// Whether it is a query of SQL.
    pub(crate) is_query: bool,
    /// The client's `User-Agent`.
    pub(crate) client: String,
    pub(crate) since: Timestamp,
    pub(crate) filter: Option<ModuleRef>,
}

/// Keeps a reader in the list until it is dropped.
pub(crate) struct Registration {
    readers: LiveReaders,
    id: u64,
}

impl LiveReaders {
    pub(crate) fn register(&self, mut reader: LiveReader) -> Registration {
        reader.client = reader.client.chars().take(READER_NAME_CHARS_MAX).collect();
        let mut readers = self.0.lock();
        let id = readers.last_key_value().map_or(0, |(last, _)| last + 1);
        readers.insert(id, Arc::new(reader));
        Registration { readers: self.clone(), id }
    }

    pub(crate) fn all(&self) -> Vec<Arc<LiveReader>> {
        self.0.lock().values().cloned().collect()
    }
}

impl LiveReader {
    /// An entry of the list of readers for each of its topics, or only for one.
    pub(crate) fn listed(&self, only: Option<&TopicName>, node: NodeId) -> impl Iterator<Item = Reader> {
        self.topics.iter().filter(move |topic| only.is_none_or(|only| only == *topic)).map(move |topic| Reader {
            topic: topic.to_string(),
            kind: self.kind,
            name: self.client.clone(),
            lag: None,
            members: None,
            since: Some(self.since.0),
            filter: self.filter.as_ref().map(ToString::to_string),
            node: Some(node.0),
            principal: Some(self.who.to_string()),
            query: self.is_query,
        })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.readers.0.lock().remove(&self.id);
    }
}
