//! What the new definition of a materialized view does to the queries that are computed from it.
//!
//! A dependent is unaffected if the key and the columns that it reads keep their names and types, because it then gets
//! each changed row as an ordinary update. That is not enough for a stream that has looked up the old rows. `levada
//! apply` rebuilds the affected queries, and any other statement lets them warn their readers.

use std::collections::BTreeSet;

use levada_metadata::{Flaw, Image, QuerySpec, ResultUpdate};
use levada_model::TopicName;
use levada_sql::plan::Declaration;

use crate::catalog::{Dependency, dependants, stored_declaration};
use crate::stored_queries::column_faults;

/// The effects of a materialized view's new definition.
#[derive(Default)]
pub struct ViewDependents<'a> {
    /// The topics of the views that must write all their rows again, so that no later query reads the earlier rows.
    pub rewritten: BTreeSet<&'a TopicName>,
    /// The stored queries that only a rebuild corrects, each with the topic of its result.
    pub affected: Vec<(&'a QuerySpec, &'a TopicName)>,
}

impl<'a> ViewDependents<'a> {
    /// For a stored view whose query gives other rows from now on. `after` has the new declarations.
    pub fn find(before: &'a Image, after: &Image, view: &'a QuerySpec) -> Self {
        let mut found = Self::default();
        found.visit(before, after, view);
        found
    }

    /// The updates that store these effects.
    pub fn updates(&self) -> Vec<(TopicName, ResultUpdate)> {
        let rewrites = self.rewritten.iter().map(|topic| (*topic, ResultUpdate::Rewrite));
        let flaws = self.affected.iter().map(|(_, topic)| (*topic, ResultUpdate::Add(Flaw::ReplacedSource)));
        rewrites.chain(flaws).map(|(topic, update)| (topic.clone(), update)).collect()
    }

    fn visit(&mut self, before: &'a Image, after: &Image, view: &'a QuerySpec) {
        let topic = sink_of(before, view);
        let [old, new] = [before, after].map(|image| stored_declaration(image, &view.writes));
        let has_same_columns = old.as_ref().map(|old| &old.row) == new.as_ref().map(|new| &new.row);
        if (has_same_columns && !is_looked_up(before, topic)) || !self.rewritten.insert(topic) {
            return;
        }
        let has_same_key = old.zip(new).is_some_and(|(old, new)| have_same_key(&old, &new));
        for reader in dependants(before, &[Dependency::ReadsTopic(topic.as_str())]) {
            let sink = sink_of(before, reader);
            if before.is_view(reader.name()) {
                // It computes all its rows again by itself, but a stream may have looked them up.
                self.visit(before, after, reader);
                continue;
            }
            let mut stages = reader.stages.iter().filter_map(|stage| before.processors.get(stage));
            let is_affected = !has_same_key
                || column_faults(after, reader) != column_faults(before, reader)
                || stages.any(|stage| before.looks_up(&stage.spec, &|table| table == topic))
                || is_looked_up(before, sink);
            if is_affected && self.affected.iter().all(|(known, _)| known.name() != reader.name()) {
                self.affected.push((reader, sink));
            }
        }
    }
}

fn sink_of<'a>(image: &'a Image, query: &QuerySpec) -> &'a TopicName {
    &image.processors[query.name()].spec.sink
}

/// Whether a stored stream looks up rows in this table, or in a table that is computed from it.
fn is_looked_up(image: &Image, topic: &TopicName) -> bool {
    !image.results_looking_up(&|table| table == topic).is_empty()
}

fn have_same_key(old: &Declaration, new: &Declaration) -> bool {
    let [old_key, new_key] = [old, new].map(|declaration| {
        let columns = declaration.columns().unwrap_or_default().into_iter();
        columns.filter(|column| column.is_key).map(|column| column.sql_type).collect::<Vec<_>>()
    });
    old_key == new_key && old.row.format == new.row.format
}
