//! What is probably a mistake in a valid statement. No warning stops it, or tells what the principal may not read.

use levada_api::ValueFormatWord;
use levada_model::TopicName;
use levada_sql::limits::SQL_SAMPLE_RECORDS;
use levada_sql::plan::{CreatePlan, Declaration, IfExists, PersistentQuery, Plan};
use levada_sql::syntax::{ColumnRole, closest, parse_columns};
use levada_threads::boxed;

use super::Attempt;
use crate::catalog::stored_declaration;
use crate::sample::{Sample, sample_if_readable};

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
            Plan::Create(plan) => match (&plan.query, self.unexpected_topic(plan)) {
                (Some(query), _) => {
                    let used = self.used_sink(&plan.declaration).await;
                    used.into_iter().chain(self.unknown_fields(query).await).collect()
                }
                (None, Some(warning)) => vec![warning],
                (None, None) => self.unknown_columns(&plan.declaration).await,
            },
            Plan::InsertQuery { query, .. } => self.unknown_fields(query).await,
            Plan::Write { name, .. } => self.overwritten(name).into_iter().collect(),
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

    /// A query reads its sources from the start, so one that was dropped and is created again writes all rows twice.
    async fn used_sink(&self, Declaration { name, topic, .. }: &Declaration) -> Option<String> {
        let is_used = self.declared(name).is_none() && !self.sample(topic).await?.names.is_empty();
        is_used.then(|| {
            format!(
                "the topic {topic} already has records, and the query adds its rows to them: for an empty one, DROP {name} \
                 with DELETE TOPIC and create it again"
            )
        })
    }

    async fn unknown_fields(&self, query: &PersistentQuery) -> Vec<String> {
        let mut warnings = Vec::new();
        for source in query.sources.iter().filter(|source| !source.fields.is_empty()) {
            let sample = self.sample(&source.topic).await.unwrap_or_default();
            warnings.extend(sample.unknown_fields(&source.name, &source.fields, true));
        }
        warnings
    }

    async fn unknown_columns(&self, Declaration { topic, row, .. }: &Declaration) -> Vec<String> {
        let columns = parse_columns(row.columns.as_deref().unwrap_or_default()).unwrap_or_default();
        let sample = self.sample(topic).await.unwrap_or_default();
        let has_fields = row.format.value == ValueFormatWord::Json && !row.format.unwrapped;
        let fields = columns.iter().filter(|column| has_fields && column.role == ColumnRole::Value);
        let mut warnings =
            sample.unknown_fields(topic, &fields.map(|column| column.name.clone()).collect::<Vec<_>>(), false);
        if let Some(key) = columns.iter().find(|column| column.role.is_key()).filter(|_| sample.lacks_keys()) {
            warnings.push(format!(
                "the last {SQL_SAMPLE_RECORDS} records of {topic} have no key for {}: a field of the value needs a stream's \
                 column without KEY",
                key.name
            ));
        }
        warnings
    }

    /// A query computes a table's rows from its sources, and never reads what others write there.
    fn overwritten(&self, name: &str) -> Option<String> {
        let query = self.queries().find(|query| query.writes.as_str() == name)?;
        self.declared(name).filter(Declaration::is_table)?;
        let query = self.describe_query(query);
        Some(format!(
            "{query} writes {name}, and overwrites this with its next row for the key: change its source instead"
        ))
    }

    fn declared(&self, name: &str) -> Option<Declaration> {
        stored_declaration(&self.image, &TopicName::new(name).ok()?)
    }

    /// None if the topic cannot be read.
    async fn sample(&self, topic: &str) -> Option<Sample> {
        sample_if_readable(self.service, self.who, topic).await
    }
}
