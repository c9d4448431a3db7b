//! The one rule for the readers of a topic whose records change their meaning: by a rebuild, a replaced materialized
//! view, a migration of a mirror, or a replaced declaration.
//!
//! A dependent is unaffected if the key and the columns that it reads keep their names and types, because it then gets
//! each changed row as an ordinary update. That is not enough for a stream that has looked up the old rows. Not here:
//! what the operation then does with an affected query. `levada apply` rebuilds it, a mirror stops it (`migrations`),
//! and any other statement lets it warn its readers.

mod repeats;

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::{KnownReader, stored_readers};
use levada_metadata::{Flaw, Image, QuerySpec, ResultUpdate};
use levada_model::{ProcessorName, TopicName, Warning};
use levada_sql::plan::Declaration;

pub use self::repeats::ReaderEffects;
use crate::catalog::stored_declaration;
use crate::document::{SourceUse, use_of};
use crate::stored_queries::column_faults;

/// What an operation does to the records of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceChange {
    /// The records stay, and get another declaration.
    Declared,
    /// A mirror writes all rows of a table again, with other columns.
    Migrated,
    /// A table gets the rows of another definition, as ordinary updates.
    Redefined,
    /// Like `Redefined`, but the table gets all its rows again, so that later readers need no earlier record.
    Rewritten,
    /// A stream gets all its records again, and its start moves past the old ones.
    Replaced,
    /// A topic gets its records again, and keeps the old ones.
    Appended,
}

/// All that depends on a changed topic, also through materialized views and stored tables.
pub struct Dependents {
    before: Image,
    /// The metadata with the new declarations.
    after: Image,
    /// The queries and processors that the operation computes again.
    rebuilt: BTreeSet<ProcessorName>,
    /// The topic of the operation, and the tables that follow it.
    changes: BTreeMap<TopicName, SourceChange>,
    /// The processors that only their own rebuild corrects. A query has the name of its last stage.
    pub affected: BTreeMap<ProcessorName, Damage>,
}

/// What is wrong with the result of an affected dependent.
pub enum Damage {
    /// The operation must store it.
    Flaw(Flaw),
    /// The warnings about the columns that it reads. They follow from the declarations, and need not be stored.
    LostColumns(Vec<Warning>),
}

/// What a change means for one reader.
enum Impact {
    None,
    /// The reader continues at the new start or at its position, and so reads the records again.
    ReadsAgain,
    RepeatsJobs,
    /// The reader drops what it has, and begins with the new records.
    StartsOver,
    CountsTwice,
    /// The reader's own table gets other rows automatically, so the readers of that table are dependents too.
    Follows,
    Damaged(Damage),
}

impl Dependents {
    /// Visits all dependents that the metadata show. `after` has the new declarations, and `rebuilt` the queries and
    /// processors that the operation computes again together with the topic.
    pub fn find(
        before: &Image,
        after: &Image,
        topic: &TopicName,
        change: SourceChange,
        rebuilt: BTreeSet<ProcessorName>,
    ) -> Self {
        let mut found = Self {
            before: before.clone(),
            after: after.clone(),
            rebuilt,
            changes: BTreeMap::new(),
            affected: BTreeMap::new(),
        };
        let mut unvisited = vec![topic.clone()];
        found.changes.insert(topic.clone(), found.exact_change(topic, change));
        while let Some(topic) = unvisited.pop() {
            for reader in stored_readers(before, &topic) {
                let impact = found.impact_on(&reader, &topic);
                let (KnownReader::Query(name) | KnownReader::Processor(name)) = reader else { continue };
                match impact {
                    Impact::Follows => {
                        let sink = &before.processors[&name].spec.sink;
                        if !found.changes.contains_key(sink) {
                            found.changes.insert(sink.clone(), found.exact_change(sink, SourceChange::Redefined));
                            unvisited.push(sink.clone());
                        }
                    }
                    Impact::Damaged(damage) => _ = found.affected.entry(name).or_insert(damage),
                    Impact::None
                    | Impact::ReadsAgain
                    | Impact::RepeatsJobs
                    | Impact::StartsOver
                    | Impact::CountsTwice => {}
                }
            }
        }
        found
    }

    /// The updates that the operation must store with its own change.
    pub fn updates(&self) -> Vec<(TopicName, ResultUpdate)> {
        let mut updates = Vec::new();
        for (topic, change) in self.changes.iter().filter(|(topic, _)| !self.is_rebuilt(topic)) {
            match change {
                SourceChange::Rewritten => updates.push((topic.clone(), ResultUpdate::Rewrite)),
                SourceChange::Redefined => updates.push((topic.clone(), ResultUpdate::OldRows)),
                SourceChange::Declared | SourceChange::Migrated | SourceChange::Replaced | SourceChange::Appended => {}
            }
        }
        for (name, damage) in &self.affected {
            if let Damage::Flaw(flaw) = damage {
                let sinks = self.before.processors.get(name).into_iter().flat_map(|processor| processor.spec.sinks());
                updates.extend(sinks.map(|sink| (sink.clone(), ResultUpdate::Add(flaw.clone()))));
            }
        }
        updates
    }

    /// Whether a view starts its history again, although a stream has looked up rows in that history.
    pub fn loses_used_history(&self, view: &TopicName) -> bool {
        let mut specs = self.affected.keys().filter_map(|name| Some(&self.before.processors.get(name)?.spec));
        matches!(self.changes.get(view), Some(SourceChange::Rewritten))
            && specs.any(|spec| spec.source(view).is_some() && use_of(spec, view) == SourceUse::LookUp)
    }

    /// The rule. `topic` is one of the changed ones.
    fn impact_on(&self, reader: &KnownReader, topic: &TopicName) -> Impact {
        use SourceChange::{Appended, Declared, Migrated, Redefined, Replaced, Rewritten};
        match (reader, self.changes[topic]) {
            (KnownReader::Group(_) | KnownReader::IcebergTable(_), Declared | Migrated | Redefined | Rewritten)
            | (KnownReader::Queue(_) | KnownReader::Webhook(_), Declared | Redefined)
            // Its document has its own columns.
            | (KnownReader::Processor(_), Declared | Migrated) => Impact::None,
            (KnownReader::Group(_), Replaced | Appended) => Impact::ReadsAgain,
            (KnownReader::Queue(_) | KnownReader::Webhook(_), Migrated | Rewritten | Replaced | Appended) => {
                Impact::RepeatsJobs
            }
            (KnownReader::IcebergTable(_), Replaced) => Impact::StartsOver,
            (KnownReader::IcebergTable(_) | KnownReader::Query(_) | KnownReader::Processor(_), Appended) => {
                Impact::CountsTwice
            }
            // A view plans its text again, and fails without a column that it uses.
            (KnownReader::Query(view), Declared | Migrated) if self.before.is_view(view) => Impact::None,
            (KnownReader::Query(view), Redefined | Rewritten | Replaced) if self.before.is_view(view) => {
                Impact::Follows
            }
            (KnownReader::Query(name), Declared | Migrated) => self.impact_of_columns(name),
            (KnownReader::Query(name) | KnownReader::Processor(name), Redefined | Rewritten | Replaced)
                if self.rebuilt.contains(name) && self.is_rebuilt(topic) =>
            {
                Impact::None
            }
            (KnownReader::Query(_) | KnownReader::Processor(_), Replaced) => {
                Impact::Damaged(Damage::Flaw(Flaw::DoubledRows))
            }
            (KnownReader::Query(name) | KnownReader::Processor(name), Redefined | Rewritten) => {
                self.impact_of_new_rows(name, topic)
            }
        }
    }

    fn impact_of_columns(&self, reader: &ProcessorName) -> Impact {
        let lost = self.lost_columns(reader);
        if lost.is_empty() { Impact::None } else { Impact::Damaged(Damage::LostColumns(lost)) }
    }

    /// Returns the impact on a stored query or a processor that reads a table whose rows come from another definition.
    fn impact_of_new_rows(&self, reader: &ProcessorName, table: &TopicName) -> Impact {
        let before = &self.before;
        let is_query = before.query_of(reader).is_some();
        // The coordinators can name a reader that is newer than the operation.
        let Some(sink) = before.processors.get(reader).map(|processor| &processor.spec.sink) else {
            return Impact::None;
        };
        let stages = before.stages(reader);
        let mut specs = stages.iter().filter_map(|stage| before.processors.get(stage)).map(|stage| &stage.spec);
        if specs.any(|spec| before.looks_up(spec, &|topic| topic == table))
            || (is_query && (!self.keeps_key(table) || !self.lost_columns(reader).is_empty()))
            || (is_query && is_looked_up(before, sink))
        {
            return Impact::Damaged(Damage::Flaw(Flaw::ReplacedSource));
        }
        let [declaration, _] = self.declarations(sink);
        if declaration.is_some_and(|declaration| declaration.is_table()) { Impact::Follows } else { Impact::None }
    }

    /// A view or a rebuild writes all rows again after a change of columns. A view also does so for a join, which would
    /// otherwise find the earlier rows in its history.
    fn exact_change(&self, topic: &TopicName, change: SourceChange) -> SourceChange {
        if change != SourceChange::Redefined {
            return change;
        }
        let before = &self.before;
        let [old, new] = self.declarations(topic);
        let is_view = before.writers_of(topic).any(|writer| before.is_view(writer));
        let has_join = is_view && (is_looked_up(before, topic) || is_joined_by_view(before, topic));
        let is_incompatible = new.is_some_and(|new| has_new_columns(old.as_ref(), &new));
        if (is_incompatible && (is_view || self.is_rebuilt(topic))) || has_join {
            SourceChange::Rewritten
        } else {
            change
        }
    }

    fn is_rebuilt(&self, topic: &TopicName) -> bool {
        self.before.writers_of(topic).any(|writer| self.rebuilt.contains(writer) && !self.before.is_view(writer))
    }

    /// The warnings about the columns that a query loses with the new declarations.
    fn lost_columns(&self, name: &ProcessorName) -> Vec<Warning> {
        let Some(query) = self.before.query_of(name) else { return Vec::new() };
        let known = column_faults(&self.before, query);
        column_faults(&self.after, query).into_iter().filter(|fault| !known.contains(fault)).collect()
    }

    fn keeps_key(&self, table: &TopicName) -> bool {
        let [old, new] = self.declarations(table).map(|declaration| {
            declaration.map(|declaration| {
                let columns = declaration.columns().unwrap_or_default().into_iter();
                let types: Vec<_> = columns.filter(|column| column.is_key).map(|column| column.sql_type).collect();
                (types, declaration.row.format)
            })
        });
        old == new
    }

    /// The old and the new declaration of the result that a query writes to a topic.
    fn declarations(&self, topic: &TopicName) -> [Option<Declaration>; 2] {
        let query = self.before.writers_of(topic).find_map(|writer| self.before.query_of(writer));
        [&self.before, &self.after].map(|image| stored_declaration(image, &query?.writes))
    }
}

/// Whether the old records of a table may not fit its new declaration.
pub(crate) fn has_new_columns(old: Option<&Declaration>, new: &Declaration) -> bool {
    old.is_none_or(|old| (&old.row.columns, old.row.format) != (&new.row.columns, new.row.format))
}

/// Whether a stored stream looks up rows in this table, or in a table that is computed from it.
fn is_looked_up(image: &Image, table: &TopicName) -> bool {
    !image.results_looking_up(&|topic| topic == table).is_empty()
}

/// Whether a materialized view reads a stream beside this table, or beside a table that is computed from it. The
/// document of a view does not say how it joins them.
fn is_joined_by_view(image: &Image, table: &TopicName) -> bool {
    let mut views = image.processors.values().map(|processor| &*processor.spec).filter(|spec| spec.view().is_some());
    views.any(|view| {
        let mut sources = view.sources.iter().map(|source| &source.topic);
        sources.any(|source| !image.mirrored_origins(source, &|topic| topic == table).is_empty())
            && view.sql.query.as_ref().is_some_and(|query| reads_stream(image, query))
    })
}

/// A topic without a declaration may be a stream.
fn reads_stream(image: &Image, query: &QuerySpec) -> bool {
    let declarations: Vec<_> = query.reads.iter().filter_map(|name| stored_declaration(image, name)).collect();
    query.topics.iter().any(|topic| !declarations.iter().any(|read| read.topic == topic.as_str() && read.is_table()))
}
