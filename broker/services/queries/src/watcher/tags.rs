//! Finds the queries that a change of a topic concerns. A *tag* is the hash of one thing that has changed: a key, a
//! value of a routing column, or the whole topic. Two things with one tag only cost a computation.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use levada_engine::Permit;
use levada_model::Principal;
use levada_processors::RouteReader;
use levada_sql::{KeyColumns, Route};
use tokio::sync::Notify;

use crate::key_index::KeyHash;

/// The least number of tags that the journal keeps. It keeps at most twice as many.
const JOURNAL_TAGS: usize = 1 << 15;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Tag(u64);

/// The number of tags that a watcher has reported up to some moment.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Position(usize);

/// The number of a watch in its watcher.
pub(super) type WatchId = u64;

/// Set when the result of a live query may have changed.
#[derive(Default)]
pub(crate) struct Alarm {
    is_set: AtomicBool,
    woken: Notify,
}

/// A routing column whose values give tags, while a watch keeps this.
pub(super) struct WatchedColumn {
    pub(super) reader: RouteReader,
    /// Earlier records lack its tags. No other column has this position.
    pub(super) since: Position,
    _permit: Permit,
}

/// The watches of a topic, by their tags.
#[derive(Default)]
pub(super) struct TagIndex {
    watches: BTreeMap<WatchId, (Principal, Arc<Alarm>)>,
    pub(super) by_tag: BTreeSet<(Tag, WatchId)>,
    columns: Vec<Weak<WatchedColumn>>,
    /// The key columns for which a key in another spelling also gets the tag of the key as SQL writes it.
    key_columns: Vec<Weak<KeyColumns>>,
    /// The last tags. A query knows its own tags only after a computation, and finds here what has changed meanwhile.
    journal: Vec<Tag>,
    journal_start: Position,
    pub(super) has_task: bool,
}

impl Tag {
    /// Any row may have changed.
    pub(super) const EVERYTHING: Self = Self(0);
    /// The tag of any new record.
    pub(super) const RECORD: Self = Self(1);
    /// Records may be gone that were no current rows.
    pub(super) const COMPACTION: Self = Self(2);
    /// No watch waits for it.
    const NEW_COLUMN: Self = Self(3);

    pub(super) fn of_key(key: KeyHash) -> Self {
        Self::of(key)
    }

    /// Returns the tag of a route in the column that is watched since this position.
    pub(super) fn of_route(column: Position, route: Route) -> Option<Self> {
        match route {
            Route::Value(value) => Some(Self::of((column, value))),
            Route::All => Some(Self::of(column)),
            Route::Nobody => None,
        }
    }

    fn of(value: impl Hash) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(value))
    }
}

impl Alarm {
    pub(crate) fn set(&self) {
        if !self.is_set.swap(true, Ordering::SeqCst) {
            self.woken.notify_one();
        }
    }

    pub(crate) fn clear(&self) {
        self.is_set.store(false, Ordering::SeqCst);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::SeqCst)
    }

    pub(crate) async fn until_set(&self) {
        while !self.is_set() {
            self.woken.notified().await;
        }
    }
}

impl TagIndex {
    pub(super) fn add_watch(&mut self, who: &Principal, alarm: &Arc<Alarm>) -> WatchId {
        let id = self.watches.last_key_value().map_or(0, |(last, _)| last + 1);
        self.watches.insert(id, (who.clone(), alarm.clone()));
        id
    }

    /// The watch must have no tags.
    pub(super) fn remove_watch(&mut self, id: WatchId) {
        self.watches.remove(&id);
    }

    pub(super) fn oldest_client(&self) -> Option<&Principal> {
        self.watches.values().next().map(|(who, _)| who)
    }

    pub(super) fn set_alarm(&self, id: WatchId) {
        self.watches[&id].1.set();
    }

    pub(super) fn columns(&self) -> Vec<Arc<WatchedColumn>> {
        self.columns.iter().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn add_column(&mut self, reader: RouteReader, permit: Permit) -> Arc<WatchedColumn> {
        self.report(&[Tag::NEW_COLUMN]);
        let column = Arc::new(WatchedColumn { reader, since: self.position(), _permit: permit });
        self.columns.retain(|column| column.strong_count() > 0);
        self.columns.push(Arc::downgrade(&column));
        column
    }

    pub(super) fn key_columns(&self) -> Vec<Arc<KeyColumns>> {
        self.key_columns.iter().filter_map(Weak::upgrade).collect()
    }

    /// Adds key columns, which give tags for as long as a watch keeps the returned value.
    pub(super) fn add_key_columns(&mut self, columns: &KeyColumns) -> Arc<KeyColumns> {
        if let Some(known) = self.key_columns().into_iter().find(|known| **known == *columns) {
            return known;
        }
        let columns = Arc::new(columns.clone());
        self.key_columns.retain(|known| known.strong_count() > 0);
        self.key_columns.push(Arc::downgrade(&columns));
        columns
    }

    /// Sets the alarms of the watches with one of these tags.
    pub(super) fn report(&mut self, tags: &[Tag]) {
        for tag in tags.iter().copied().collect::<BTreeSet<_>>() {
            self.by_tag.range((tag, 0)..=(tag, WatchId::MAX)).for_each(|(_, id)| self.set_alarm(*id));
        }
        self.journal.extend_from_slice(tags);
        if self.journal.len() > 2 * JOURNAL_TAGS {
            let old = self.journal.len() - JOURNAL_TAGS;
            self.journal.drain(..old);
            self.journal_start.0 += old;
        }
    }

    pub(super) fn position(&self) -> Position {
        Position(self.journal_start.0 + self.journal.len())
    }

    /// Returns the tags after a position, or `None` if the journal no longer has them all.
    pub(super) fn tags_after(&self, position: Position) -> Option<&[Tag]> {
        self.journal.get(position.0.checked_sub(self.journal_start.0)?..)
    }
}
