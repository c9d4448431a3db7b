//! The retention of a new stream that queries write. It keeps its records as long as its source streams do, so that a
//! later query over it finds the same history. A topic that exists never changes here.

use std::collections::BTreeMap;

use levada_engine::CreateTopic;
use levada_model::{CleanupPolicy, TopicConfig, TopicName};
use levada_sql::plan::PersistentQuery;
use serde_json::Value;

use super::Attempt;

/// The settings of a topic that differ from the defaults.
pub(super) type Settings = BTreeMap<String, Value>;

/// The `retention.ms` that keeps records for ever.
const FOR_EVER: i64 = -1;

impl Attempt<'_> {
    /// The longest `retention.ms` of the default and of the streams that some queries read. `planned` has the settings
    /// of the topics that the same request creates or changes.
    pub(super) fn inherited_retention<'q>(
        &self,
        queries: impl Iterator<Item = &'q PersistentQuery>,
        planned: &BTreeMap<TopicName, Settings>,
    ) -> i64 {
        let default = self.service.engine.new_topic_retention_ms();
        let streams = queries.flat_map(|query| &query.sources).filter(|source| !source.is_table);
        let retentions = streams.filter_map(|source| {
            let name = TopicName::new(&source.topic).ok()?;
            let stored = self.image.topics.get(&name).map(|topic| &topic.config);
            let settings = planned.get(&name).or(stored)?;
            if !CleanupPolicy::of(settings).delete {
                return Some(FOR_EVER);
            }
            // A topic stores the default of a flag, so one without the setting has the built-in value.
            let unset = if stored.is_some() { TopicConfig::RETENTION_MS_DEFAULT } else { default };
            let effective = settings.contains_key(TopicConfig::RETENTION).then(|| TopicConfig::effective(settings));
            Some(effective.and_then(|all| all[TopicConfig::RETENTION].as_i64()).unwrap_or(unset))
        });
        retentions.fold(default, |one, other| if one < 0 || other < 0 { FOR_EVER } else { one.max(other) })
    }

    /// Gives a new topic its inherited retention, unless that is the default.
    pub(super) fn set_retention(&self, topic: &mut CreateTopic, retention_ms: i64) {
        if retention_ms != self.service.engine.new_topic_retention_ms() {
            topic.config.insert(TopicConfig::RETENTION.to_owned(), retention_ms.into());
        }
    }
}
