//! An edit can give a query another name, and an `INSERT` without a name gets one with each new source. The query then
//! counts as new, and would run beside its earlier definition. Not here: how an `INSERT` finds its name
//! (`definitions`).

use std::collections::BTreeSet;

use levada_api::{Fate, ProcessorDocument, SqlPlan};
use levada_metadata::QuerySpec;
use levada_model::TopicName;
use levada_sql::{Span, SqlError};

use super::comparison::Comparison;
use super::report::change_of;
use super::step::Step;
use crate::error::ApplyError;
use crate::statements::texts::{StoredText, kind_word};

/// A topic, and one from which a query or a processor fills it.
type Link = (String, String);

impl Comparison<'_> {
    /// The queries that continue although no file has them.
    pub(super) fn surplus_queries<'s>(
        &'s self,
        steps: &'s [Step],
    ) -> impl Iterator<Item = (&'s StoredText, &'s QuerySpec)> {
        let in_files = steps.iter().map(|step| &step.definition).filter(|definition| definition.file.is_some());
        let surplus =
            self.stored.iter().filter(move |text| !in_files.clone().any(|definition| definition.replaces(text)));
        surplus.filter_map(|text| Some((text, text.query.as_ref()?))).filter(move |(_, query)| !self.is_pruned(query))
    }

    /// Rejects a new query that may be the edit of one that continues. An `INSERT` with a name of its own says that it
    /// is another query, so it only needs a confirmation.
    pub(super) fn check_edited_queries(&self, steps: &[Step], plan: &mut SqlPlan) -> Result<(), ApplyError> {
        let surplus: Vec<_> = self.surplus_queries(steps).collect();
        for step in steps {
            let definition = &step.definition;
            let Some(new) = step.query().filter(|new| !self.real.image.processors.contains_key(new.name())) else {
                continue;
            };
            let is_insert = step.is_insert();
            for (text, old) in &surplus {
                // An `INSERT` adds to the query after `AS`, and never replaces it.
                if self.sink_of(old) != step.sink() || (is_insert && text.kind.is_some()) {
                    continue;
                }
                let links = self.links(steps);
                let shares_origin = !origins(&old.topics, &links).is_disjoint(&origins(&new.topics, &links));
                let has_own_name = is_insert && !definition.is_unnamed;
                let has_left = self.fate_of(text) == Fate::Unresolved;
                let Some(sink) = step.sink() else { continue };
                let name = old.name();
                if has_left || (!has_own_name && (shares_origin || reads_only_files(old, steps))) {
                    let rename = if is_insert { format!("add WITH (QUERY_ID='{name}') or ") } else { String::new() };
                    let both = match (has_left, is_insert) {
                        (true, _) => format!("; to run both, put it back, or use --forget {name}"),
                        (false, true) => "; to run both, use another QUERY_ID".to_owned(),
                        (false, false) => String::new(),
                    };
                    let detail = format!(
                        "the query {name} is in no file, and also writes {sink}, so records could be doubled: to replace it, \
                         {rename}prune it with --prune {name}{both}"
                    );
                    return Err(definition.failure(SqlError::name_conflict(Span::default(), detail).into()));
                }
                if shares_origin {
                    change_of(plan, &kind_word(None), definition.name()).repeats.push(format!(
                        "the query {name} is in no file, and also writes records of the same origin to {sink}, so a record that both \
                         select is doubled (--prune {name} ends it)"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns the links between topics, both before and after the request.
    fn links(&self, steps: &[Step]) -> Vec<Link> {
        let mut links = Vec::new();
        let stored = self.real.image.processors.values().map(|processor| &*processor.spec);
        for spec in stored.chain(steps.iter().flat_map(Step::specs)) {
            for output in spec.outputs() {
                links.extend(spec.sources.iter().map(|source| (output.to_string(), source.topic.to_string())));
            }
        }
        for text in self.request.assume.processors.values() {
            let document: ProcessorDocument = text.get().parse().unwrap_or_default();
            links.extend(document.sources.iter().map(|source| (document.sink.topic.clone(), source.topic.clone())));
        }
        links
    }
}

/// Whether the files define all that a query reads. Then it is probably theirs too.
fn reads_only_files(query: &QuerySpec, steps: &[Step]) -> bool {
    let in_files = steps.iter().map(|step| &step.definition).filter(|definition| definition.file.is_some());
    !query.reads.is_empty()
        && query.reads.iter().all(|name| in_files.clone().any(|definition| definition.name() == name.as_str()))
}

/// Returns these topics, and all from which their records come.
fn origins(topics: &[TopicName], links: &[Link]) -> BTreeSet<String> {
    let mut origins = BTreeSet::new();
    let mut waiting: Vec<_> = topics.iter().map(TopicName::as_str).collect();
    while let Some(topic) = waiting.pop() {
        if origins.insert(topic.to_owned()) {
            waiting.extend(links.iter().filter(|(sink, _)| sink == topic).map(|(_, source)| source.as_str()));
        }
    }
    origins
}
