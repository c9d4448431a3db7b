//! What one live query waits for in one topic: the changes of what its last computation has read.

use std::sync::Arc;

use levada_engine::Topic;
use levada_model::{Principal, TopicId};
use levada_processors::RouteReader;
use levada_sql::{KeyColumns, Route, RoutingColumn, RoutingTerm};

use super::Watcher;
use super::tags::{Alarm, Position, Tag, WatchId, WatchedColumn};
use crate::error::QueryCause;
use crate::key_index::KeyHash;

/// The approximate memory for one tag of a watch.
const TAG_BYTES: usize = 40;

/// What a computation has read of one source.
pub(crate) struct SourceRead {
    pub(crate) topic: TopicId,
    pub(crate) selection: Selection,
    /// The keys of a table that it has asked for or read, unless the selection is [`Selection::All`].
    pub(crate) keys: Vec<KeyHash>,
    /// Whether it has read only the current rows of a table, which compaction keeps.
    pub(crate) is_current_rows: bool,
}

/// The new records that can change the result, besides those with one of the [keys](SourceRead::keys).
pub(crate) enum Selection {
    All,
    /// The records that meet one of these terms.
    Terms(Vec<RoutingTerm>),
    OnlyKeys,
}

/// A live query at the watcher of a topic, until this is dropped.
pub(crate) struct Watch {
    watcher: Arc<Watcher>,
    id: WatchId,
    /// The tags, sorted.
    tags: Box<[Tag]>,
    columns: Vec<Arc<WatchedColumn>>,
    key_columns: Vec<Arc<KeyColumns>>,
    /// Where the last computation began.
    began: Position,
}

impl Watch {
    pub(super) fn new(watcher: Arc<Watcher>, who: &Principal, alarm: &Arc<Alarm>) -> Self {
        let id = watcher.tags.lock().add_watch(who, alarm);
        Self {
            watcher,
            id,
            tags: Box::default(),
            columns: Vec::new(),
            key_columns: Vec::new(),
            began: Position::default(),
        }
    }

    /// Waits until the alarm is set for all changes that were committed before the call.
    pub(crate) async fn catch_up(&self, who: &Principal) -> Result<(), QueryCause> {
        self.watcher.catch_up(who).await
    }

    /// Waits while the topic lacks a leader.
    pub(crate) async fn until_readable(&self) {
        let _ = self.watcher.is_readable.subscribe().wait_for(|is_readable| *is_readable).await;
    }

    /// Lets the values of a column give tags, unless the topic or the principal has too many such columns.
    pub(crate) fn add_column(&mut self, column: &RoutingColumn, who: &Principal) {
        if self.since(column).is_some() {
            return;
        }
        let Watcher { processors, topic, column_permits, tags, .. } = &*self.watcher;
        let mut tags = tags.lock();
        if let Some(known) = tags.columns().into_iter().find(|known| known.reader.column() == column) {
            self.columns.push(known);
        } else if let Ok(permit) = column_permits.try_take(who) {
            self.columns.push(tags.add_column(RouteReader::new(processors.engine(), topic.name(), column), permit));
        }
    }

    /// Lets a key in any spelling count as a change of the key that a query has asked for. Call it before the first
    /// computation.
    pub(crate) fn add_key_columns(&mut self, columns: &KeyColumns) {
        self.key_columns.push(self.watcher.tags.lock().add_key_columns(columns));
    }

    /// Call this before a computation reads the topic.
    pub(crate) fn begin_computation(&mut self) {
        self.began = self.watcher.tags.lock().position();
    }

    /// Waits for the changes of what the computation has read. It sets the alarm if one has come since the computation
    /// began.
    pub(crate) fn end_computation(&mut self, reads: &[SourceRead], who: &Principal) {
        let topic = self.watcher.topic.id();
        let mut tags = vec![Tag::EVERYTHING];
        for read in reads.iter().filter(|read| read.topic == topic) {
            match &read.selection {
                Selection::All => tags.push(Tag::RECORD),
                Selection::OnlyKeys => (),
                Selection::Terms(terms) => {
                    for term in terms {
                        self.add_column(&term.column, who);
                        tags.extend(self.tags_of_values(term));
                        let without_route =
                            self.since(&term.column).and_then(|column| Tag::of_route(column, Route::All));
                        tags.push(without_route.unwrap_or(Tag::RECORD));
                    }
                }
            }
            tags.extend(read.keys.iter().copied().map(Tag::of_key));
            if !read.is_current_rows {
                tags.push(Tag::COMPACTION);
            }
        }
        self.set_tags(sorted(tags));
        let has_new_column = self.columns.iter().any(|column| column.since > self.began);
        let index = self.watcher.tags.lock();
        if has_new_column || index.tags_after(self.began).is_none_or(|changes| has_any(&self.tags, changes)) {
            index.set_alarm(self.id);
        }
    }

    pub(crate) fn topic(&self) -> &Arc<Topic> {
        &self.watcher.topic
    }

    /// Tells whether the last computation may have read a row with a key.
    pub(crate) fn key_test(&self) -> Arc<dyn Fn(KeyHash) -> bool + Send + Sync> {
        let tags = self.tags.clone();
        Arc::new(move |key| has_any(&tags, &[Tag::RECORD, Tag::of_key(key)]))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.tags.len() * TAG_BYTES
    }

    /// Returns the position since which a column is watched, or `None` if it is not watched.
    fn since(&self, column: &RoutingColumn) -> Option<Position> {
        self.columns.iter().find(|known| known.reader.column() == column).map(|known| known.since)
    }

    fn tags_of_values(&self, term: &RoutingTerm) -> impl Iterator<Item = Tag> {
        let column = self.since(&term.column);
        term.values.iter().filter_map(move |value| Tag::of_route(column?, Route::Value(*value)))
    }

    fn set_tags(&mut self, tags: Box<[Tag]>) {
        let old = std::mem::replace(&mut self.tags, tags);
        for tag in self.tags.iter().filter(|tag| old.binary_search(tag).is_err()) {
            self.watcher.tags.lock().by_tag.insert((*tag, self.id));
        }
        for tag in old.iter().filter(|tag| self.tags.binary_search(tag).is_err()) {
            self.watcher.tags.lock().by_tag.remove(&(*tag, self.id));
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.set_tags(Box::default());
        self.watcher.tags.lock().remove_watch(self.id);
    }
}

fn sorted(mut tags: Vec<Tag>) -> Box<[Tag]> {
    tags.sort_unstable();
    tags.dedup();
    tags.into()
}

fn has_any(sorted: &[Tag], changes: &[Tag]) -> bool {
    changes.iter().any(|tag| sorted.binary_search(tag).is_ok())
}
