//! What is probably a mistake in a valid statement. No warning stops it, or tells what the principal may not read.

use std::collections::BTreeSet;

use levada_metadata::Image;
use levada_model::{TopicConfig, TopicName};
use levada_processors::{raised_starts, stored_declaration};
use levada_sql::plan::{Catalog as _, Column, CreatePlan, Declaration, IfExists, PersistentQuery, Plan, Stage};
use levada_sql::syntax::{closest, differs_only_by_case};
use levada_threads::boxed;

use super::Attempt;
use crate::sample::{check_source, readable_topic, sample_if_readable};
use crate::schema_versions;

impl Attempt<'_> {
    /// The warnings that are true if the plan is carried out.
    #[boxed]
    pub(super) async fn warnings(&self, plan: &Plan) -> Vec<String> {
        match plan {
            Plan::Create(plan)
                if plan.if_exists == IfExists::Keep && self.declared(&plan.declaration.name).is_some() =>
            {
                Vec::new()
            }
            Plan::Create(plan) if let Some(warning) = self.unexpected_topic(plan) => vec![warning],
            Plan::Create(plan) => {
                let declaration = &plan.declaration;
                let mut warnings: Vec<_> = self.hidden_topic(declaration).into_iter().collect();
                if plan.query.is_some() {
                    warnings.extend(self.used_sink(declaration).await);
                }
                warnings.extend(self.deleting_topic(plan));
                warnings.extend(self.lost_column_warning(declaration));
                if let Some(query) = &plan.query {
                    warnings.extend(self.placement_warnings(query, &declaration.topic, plan.topic.partitions).await);
                    warnings.extend(self.check_sources(query).await);
                } else {
                    warnings.extend(self.check_declaration(declaration).await);
                }
                warnings
            }
            Plan::CreateFunction { declaration, .. } => declaration.parameter_warnings(),
            Plan::InsertQuery { query, topic, .. } => {
                [self.placement_warnings(query, topic, 1).await, self.check_sources(query).await].concat()
            }
            Plan::Change(change) => self.overwritten(&change.name).into_iter().collect(),
            Plan::Write { name, warnings, .. } => self.overwritten(name).into_iter().chain(warnings.clone()).collect(),
            Plan::Describe(declaration) => {
                other_key_order(declaration, &declaration.selected_columns().unwrap_or_default()).into_iter().collect()
            }
            _ => Vec::new(),
        }
    }

    fn unexpected_topic(&self, plan: &CreatePlan) -> Option<String> {
        let topic = TopicName::new(&plan.declaration.topic).ok()?;
        if !plan.topic.is_expected || self.image.topics.contains_key(&topic) {
            return None;
        }
        let catalog = self.catalog();
        let names: Vec<_> = catalog.topics().map(TopicName::as_str).collect();
        let similar = closest(topic.as_str(), &names).map(|name| format!(": did you mean {name}?"));
        Some(format!("the topic {topic} did not exist, and was created{}", similar.unwrap_or_default()))
    }

    /// Old windows are meant to go, and so are the rows of a query with `RETENTION`. A default retention stops once the
    /// table exists.
    fn deleting_topic(&self, plan: &CreatePlan) -> Option<String> {
        let Declaration { name, topic, row, .. } = &plan.declaration;
        let is_meant = row.windowed || plan.topic.config.iter().any(|(setting, _)| *setting == TopicConfig::RETENTION);
        let catalog = self.catalog();
        if !plan.declaration.is_table() || is_meant || catalog.topic(topic).is_none() || !catalog.has_retention(topic) {
            return None;
        }
        let engine = &self.service.engine;
        let stored = engine.topic(&TopicName::new(topic).ok()?)?;
        if !self.image.has_default_retention(&stored.state().image, engine.default_retention_ms()) {
            return Some(format!(
                "the topic {topic} deletes records by their age or size, so the table {name} loses each row that \
                 is not written again: set cleanup.policy=compact for the topic"
            ));
        }
        (!raised_starts(&stored).is_empty())
            .then(|| format!("the topic {topic} has already deleted old records, so the table {name} may lack rows"))
    }

    /// Warns of other writers' records in the sink. An earlier query's records are a flaw, which has its own warning.
    async fn used_sink(&self, Declaration { name, topic, .. }: &Declaration) -> Option<String> {
        let is_first = self.declared(name).is_none() && !self.image.results.contains_key(&TopicName::new(topic).ok()?);
        (is_first && !sample_if_readable(self.service, self.who, topic).await?.names.is_empty()).then(|| {
            format!(
                "the topic {topic} already has records, and the query adds its rows to them: for an empty one, DROP {name} \
                 with DELETE TOPIC and create it again"
            )
        })
    }

    async fn check_sources(&self, query: &PersistentQuery) -> Vec<String> {
        let mut warnings = schema_versions::check_query(self.service, self.who, &query.stages, &query.sources).await;
        for source in &query.sources {
            let Some(topic) = readable_topic(self.service, self.who, &source.topic).await else { continue };
            warnings.extend(
                check_source(&self.service.processors, self.who, &topic, source, false).await.unwrap_or_default().1,
            );
        }
        warnings
    }

    async fn check_declaration(&self, declaration: &Declaration) -> Vec<String> {
        let writer = self
            .image
            .queries()
            .find(|query| self.image.processors[query.name()].spec.sink.as_str() == declaration.topic);
        if let Some(writer) = writer.filter(|query| self.catalog().is_declared(&query.writes))
            && let Some(written) = stored_declaration(&self.image, &writer.writes)
            && let Some(warning) = other_key_order(&written, &declaration.columns().unwrap_or_default())
        {
            return vec![warning];
        }
        let of_versions = schema_versions::check_declaration(self.service, self.who, declaration).await;
        let sample = sample_if_readable(self.service, self.who, &declaration.topic).await.unwrap_or_default();
        let is_replacement = self.declared(&declaration.name).is_some_and(|old| old.topic == declaration.topic);
        let declaration = declaration.clone();
        let check = move || sample.check_declaration(&declaration, is_replacement);
        let of_records = self.service.processors.slices(self.who).run(check).await;
        [of_versions, of_records].concat()
    }

    /// A name without quotes means a declaration in any case, and no longer the topic of that name.
    fn hidden_topic(&self, Declaration { name, topic, .. }: &Declaration) -> Option<String> {
        let catalog = self.catalog();
        let mut others = catalog.topics().map(TopicName::as_str).filter(|other| other != topic && other != name);
        let hidden = others.find(|other| differs_only_by_case(other, name) && self.declared(other).is_none())?;
        Some(format!(
            "{name} has the topic {topic}, and hides the topic {hidden}: write \"{hidden}\" in quotes for that one, or set \
             KAFKA_TOPIC='{hidden}'"
        ))
    }

    /// A query computes a table's rows from its sources, and never reads what others write there.
    fn overwritten(&self, name: &str) -> Option<String> {
        let query = self.image.queries().find(|query| query.writes.as_str() == name)?;
        self.declared(name).filter(Declaration::is_table)?;
        let query = self.describe_query(query);
        Some(format!(
            "{query} writes {name}, and overwrites this with its next row for the key: change its source instead"
        ))
    }

    pub(super) fn declared(&self, name: &str) -> Option<Declaration> {
        stored_declaration(&self.image, &TopicName::new(name).ok()?)
    }
}

/// Warns of each table that a push query looks up, if it is mirrored, or if processors make it from a mirrored one.
pub(crate) fn mirrored_join_warnings(plan: &Plan, image: &Image) -> Vec<String> {
    let stages = match plan {
        Plan::Query(query) if query.is_push => &query.stages[..],
        _ => &[],
    };
    let tables = looked_up_topics(stages).into_iter().filter_map(|topic| TopicName::new(topic).ok());
    tables
        .filter(|table| !image.mirrored_origins(table, &|origin| image.mirror_of(origin).is_some()).is_empty())
        .map(|table| {
            format!(
                "the rows of {table} come from a mirror, for which a push query does not wait, so a record that arrives \
                 before the mirror has its row is joined with the older row or with none: use LIVE, or store the query"
            )
        })
        .collect()
}

/// The stored topics that streams look up, directly or through earlier stages.
fn looked_up_topics(stages: &[Stage]) -> BTreeSet<&str> {
    let topics = Stage::history_topics(stages).into_iter().map(String::as_str);
    topics.filter(|topic| stages.iter().all(|stage| stage.document.sink.topic != *topic)).collect()
}

/// The warning if these columns have the parts of a declaration's key in another order than its records.
fn other_key_order(declaration: &Declaration, columns: &[Column]) -> Option<String> {
    let stored = declaration.columns().ok()?;
    let [stored, listed] = [&stored[..], columns]
        .map(|all| all.iter().filter(|column| column.is_key).map(|column| column.name.as_str()).collect::<Vec<_>>());
    (stored != listed && stored.iter().all(|name| listed.contains(name))).then(|| {
        format!(
            "the key of {} is [{}]: a declaration on its topic needs the key columns in this order, or it swaps their values",
            declaration.name,
            stored.join(", ")
        )
    })
}
