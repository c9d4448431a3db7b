//! Gives the new topics in the imagined metadata the settings that they will have. The warnings of a first `apply` are
//! then those that its statements get when they run.

use std::sync::Arc;

use levada_metadata::{Image, TopicImage};
use levada_model::{TopicConfig, TopicName};
use levada_sql::plan::ObjectKind;

use super::comparison::Comparison;
use super::definitions::Definition;
use super::imagined::imagine_topic;
use super::step::Step;
use crate::error::QueryCause;
use crate::statements::retention::Settings;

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

/// A command would be refused if the settings name a module that the client has yet to upload.
fn set_config(image: &mut Image, name: TopicName, config: Settings) {
    let topic = TopicImage { config, ..TopicImage::clone(&image.topics[&name]) };
    image.topics.insert(name, Arc::new(topic));
}
