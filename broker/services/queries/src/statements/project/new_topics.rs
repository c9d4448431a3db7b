//! The settings of the new topics. Streams inherit their retention, also through each other and from `INSERT` queries.
//! The imagined metadata get these settings too, so the warnings of a first `apply` are those that its statements get
//! when they run. Not here: the rule of the retention (`statements::retention`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::{Image, TopicImage};
use levada_model::{CollectTree, TopicConfig, TopicName};
use levada_processors::StatementChange;
use levada_sql::plan::ObjectKind;

use super::comparison::Comparison;
use super::definitions::Definition;
use super::imagined::imagine_topic;
use super::step::Step;
use crate::error::QueryCause;
use crate::statements::retention::Settings;
use crate::statements::{Attempt, query_of};

impl Comparison<'_> {
    /// Comes before the step of a definition. `earlier` has the steps before it.
    pub(super) async fn imagine_new_topics(
        &self,
        image: &mut Image,
        earlier: &mut [Step],
        definition: &Definition,
    ) -> Result<(), QueryCause> {
        if definition.outline.kind == Some(ObjectKind::MaterializedView) {
            self.imagine_retentions(image, earlier);
        }
        let Some(name) = &definition.outline.topic else { return Ok(()) };
        let Some(entry) = self.request.assume.topics.get(name) else { return Ok(()) };
        let is_declared = earlier.iter().any(|step| step.definition.outline.topic.as_ref() == Some(name));
        if is_declared || TopicName::new(name).is_ok_and(|name| self.real.image.topics.contains_key(&name)) {
            return Ok(());
        }
        // The client creates the topic of an entry before any statement runs, with the settings of both.
        let Some(stated) = self.real.draft(image, definition).await?.topic else { return Ok(()) };
        let mut config =
            if entry.config.contains_key("cleanup.policy") { Settings::new() } else { stated.config.clone() };
        config.extend(entry.config.clone());
        let name = stated.name.clone();
        if !image.topics.contains_key(&name) {
            imagine_topic(image, stated)?;
        }
        set_config(image, name, config);
        Ok(())
    }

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

    /// A new topic without a retention of its own inherits one, or gets that of the broker.
    fn imagine_retentions(&self, image: &mut Image, earlier: &mut [Step]) {
        let inherited = self.inherit_retentions(earlier);
        let default = self.real.service.engine.new_topic_retention_ms();
        let new = image.topics.iter().filter(|(name, _)| !self.real.image.topics.contains_key(*name));
        let new: Vec<_> = new.map(|(name, topic)| (name.clone(), topic.config.clone())).collect();
        for (name, mut config) in new {
            let retention_ms = inherited.get(name.as_str()).copied().unwrap_or(default);
            config.entry(TopicConfig::RETENTION.to_owned()).or_insert(retention_ms.into());
            set_config(image, name, config);
        }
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

/// A command would be refused if the settings name a module that the client has yet to upload.
fn set_config(image: &mut Image, name: TopicName, config: Settings) {
    let topic = TopicImage { config, ..TopicImage::clone(&image.topics[&name]) };
    image.topics.insert(name, Arc::new(topic));
}
