//! The warnings of a statement about the results of other queries and processors that it names, and `ACCEPT WARNINGS`.
//! Not here: the advice about the statement itself (`warnings`).

use levada_api::SqlDone;
use levada_metadata::QuerySpec;
use levada_model::{Resource, TopicName, Warning, WarningCode};
use levada_processors::{Freshness, to_spec};
use levada_sql::plan::{ControlAction, Declaration, PersistentQuery, Plan};
use levada_threads::boxed;

use super::declarations::user_topic;
use super::{Answer, Attempt, Attempted, done};

impl Attempt<'_> {
    /// What the topics of a statement lack, whether its query counts their updates, and what a restore has left wrong.
    #[boxed]
    pub(super) async fn result_warnings(&self, plan: &Plan) -> Vec<Warning> {
        match plan {
            Plan::Create(plan) => match &plan.query {
                Some(query) => self.source_warnings(query).await,
                None => self.topic_warnings(&plan.declaration.topic).await,
            },
            Plan::InsertQuery { query, .. } => self.source_warnings(query).await,
            Plan::Describe(declaration) => self.topic_warnings(&declaration.topic).await,
            Plan::Control { action: ControlAction::Resume, name } => {
                let query = self.find_query(name, None).ok().map(QuerySpec::name);
                let warning = query.and_then(|name| Some(format!("{name}: {}", self.image.restore_warning(name)?)));
                warning.into_iter().map(|text| Warning::new(WarningCode::Restored, text)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The answer has the warnings that remain, because their cause is in the query or in the present.
    #[boxed]
    pub(super) async fn accept_warnings(&self, declaration: &Declaration) -> Attempted {
        let topic = user_topic(&declaration.topic, self.span)?;
        if !self.service.processors.accept_warnings(self.who, &topic).await? {
            return Ok(None);
        }
        let done = SqlDone { topic: Some(topic.to_string()), ..done("ACCEPT WARNINGS", &declaration.name) };
        Ok(Some(Answer::Warned(done, self.topic_warnings(&declaration.topic).await)))
    }

    async fn source_warnings(&self, PersistentQuery { stages, sources, .. }: &PersistentQuery) -> Vec<Warning> {
        let specs = stages.iter().filter_map(|stage| to_spec(&stage.document, String::new()).ok());
        let mut warnings: Vec<_> = specs.filter_map(|spec| self.service.processors.updates_warning(&spec)).collect();
        for (index, source) in sources.iter().enumerate() {
            if sources[..index].iter().all(|earlier| earlier.topic != source.topic) {
                warnings.extend(self.topic_warnings(&source.topic).await);
            }
        }
        warnings
    }

    async fn topic_warnings(&self, topic: &str) -> Vec<Warning> {
        let topic = TopicName::new(topic).ok().filter(|topic| self.catalog().sees(Resource::Topic(topic)));
        let Some(topic) = topic else { return Vec::new() };
        let mut warnings = self.service.processors.topic_warnings(self.who, &topic, Freshness::Latest).await;
        let commits = self.service.mirrors.recent(&[topic]).await;
        warnings.extend(self.service.mirrors.warnings(self.who, &commits).await);
        warnings.extend(commits.column_warnings(&|_| true));
        warnings
    }
}
