//! The warnings of a statement about the results of other queries and processors that it names. Not here: those that
//! come from the records themselves (`warnings`).

use levada_metadata::QuerySpec;
use levada_model::{Resource, TopicName};
use levada_processors::{Freshness, lost_rows, to_spec};
use levada_sql::plan::{ControlAction, PersistentQuery, Plan};
use levada_threads::boxed;

use super::Attempt;

impl Attempt<'_> {
    /// What the topics of a statement lack, whether its query counts their updates, and what a restore has left wrong.
    #[boxed]
    pub(super) async fn result_warnings(&self, plan: &Plan) -> Vec<String> {
        match plan {
            Plan::Create(plan) => match &plan.query {
                Some(query) => self.source_warnings(query).await,
                None => self.omissions(&plan.declaration.topic, plan.declaration.is_table()).await,
            },
            Plan::InsertQuery { query, .. } => self.source_warnings(query).await,
            Plan::Describe { declaration, .. } => self.omissions(&declaration.topic, declaration.is_table()).await,
            Plan::Control { action: ControlAction::Resume, name } => {
                let query = self.find_query(name, None).ok().map(QuerySpec::name);
                let warning = query.and_then(|name| Some(format!("{name}: {}", self.image.restore_warning(name)?)));
                warning.into_iter().collect()
            }
            _ => Vec::new(),
        }
    }

    async fn source_warnings(&self, PersistentQuery { stages, sources, .. }: &PersistentQuery) -> Vec<String> {
        let specs = stages.iter().filter_map(|stage| to_spec(&stage.document, String::new()).ok());
        let mut warnings: Vec<_> = specs.filter_map(|spec| self.service.processors.updates_warning(&spec)).collect();
        for (index, source) in sources.iter().enumerate() {
            if sources[..index].iter().all(|earlier| earlier.topic != source.topic) {
                warnings.extend(self.omissions(&source.topic, source.is_table).await);
            }
        }
        warnings
    }

    async fn omissions(&self, topic: &str, is_table: bool) -> Vec<String> {
        let topic = TopicName::new(topic).ok().filter(|topic| self.catalog().sees(Resource::Topic(topic)));
        let Some(topic) = topic else { return Vec::new() };
        let mut omissions = self.service.processors.topic_omissions(self.who, &topic, Freshness::Latest).await;
        if is_table {
            omissions.extend(lost_rows(&self.service.engine, &topic));
        }
        let commits = self.service.mirrors.recent(&[topic]).await;
        let of_mirrors = self.service.mirrors.warnings(self.who, &commits).await;
        let of_columns = commits.column_warnings(&|_| true);
        let texts = omissions.into_iter().map(|omission| omission.text);
        texts.chain(of_mirrors.into_iter().map(|warning| warning.text)).chain(of_columns).collect()
    }
}
