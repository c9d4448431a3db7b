//! The retention that the new streams of the files inherit, also through each other and from `INSERT` queries. Not
//! here: its rule (`statements::retention`).

use std::collections::BTreeMap;

use levada_model::{CollectTree, TopicConfig, TopicName};
use levada_processors::StatementChange;
use levada_sql::plan::ObjectKind;

use super::comparison::Comparison;
use super::step::Step;
use crate::error::QueryCause;
use crate::statements::Attempt;
use crate::statements::query_of;
use crate::statements::retention::Settings;

impl Comparison<'_> {
    /// Gives the new topics their retention. Returns it for the topic of each stream that a step declares and that
    /// steps write.
    pub(super) fn inherit_retentions(&self, steps: &mut [Step]) -> BTreeMap<String, i64> {
        let stored = &self.real.image.topics;
        let entries = &self.request.assume.topics;
        let mut planned: BTreeMap<TopicName, Settings> = BTreeMap::new();
        for (name, entry) in entries {
            let Ok(name) = TopicName::new(name) else { continue };
            let old = stored.get(&name).map(|topic| topic.config.clone()).unwrap_or_default();
            planned.insert(name, old.into_iter().chain(entry.config.clone()).collect_tree());
        }
        let mut retentions = BTreeMap::new();
        // Each reader comes after all writers of its source.
        for index in 0..steps.len() {
            let Some(sink) = steps[index].sink().cloned() else { continue };
            let writers = steps.iter().filter(|step| step.sink() == Some(&sink));
            let queries = writers.filter_map(|step| query_of(step.draft.plan.as_ref()?));
            let retention_ms = self.real.inherited_retention(queries, &planned);
            let declaration = steps.iter_mut().find(|step| {
                step.definition.outline.kind == Some(ObjectKind::Stream)
                    && step.draft.topic.as_ref().is_some_and(|topic| topic.name == sink)
            });
            let Some(Step { draft, .. }) = declaration else { continue };
            retentions.insert(sink.to_string(), retention_ms);
            if stored.contains_key(&sink) {
                continue;
            }
            for topic in draft.topic.iter_mut().chain(&mut draft.change.topic) {
                topic.config.remove(TopicConfig::RETENTION);
                self.real.set_retention(topic, retention_ms);
            }
            let settings = planned.entry(sink.clone()).or_default();
            if entries.get(sink.as_str()).is_none_or(|entry| !entry.config.contains_key(TopicConfig::RETENTION)) {
                settings.insert(TopicConfig::RETENTION.to_owned(), retention_ms.into());
            }
        }
        retentions
    }
}

impl Attempt<'_> {
    /// Creates the topic of a new stream before its statement runs, because that statement does not know the `INSERT`
    /// queries.
    pub(super) async fn create_inheriting_topic(&self, step: &Step) -> Result<(), QueryCause> {
        let Some(topic) = &step.draft.change.topic else { return Ok(()) };
        if step.definition.outline.kind != Some(ObjectKind::Stream)
            || !topic.config.contains_key(TopicConfig::RETENTION)
        {
            return Ok(());
        }
        loop {
            let image = self.service.engine.image();
            let change = StatementChange { topic: Some(topic.clone()), ..StatementChange::default() };
            if image.topics.contains_key(&topic.name)
                || self.service.processors.apply_statement(self.who, image, change).await?
            {
                return Ok(());
            }
        }
    }
}
