//! The uses of a module that do not get its active version, or that this version does not suit. No warning stops a
//! change.

use std::fmt;

use levada_extension::{Fields, ModuleDescription};
use levada_metadata::{Image, ModuleSetting, ModuleUse, OutdatedAggregate, TopicImage, topic_modules};
use levada_model::{ModuleName, TopicName};

/// A use of a module that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ModuleWarning {
    Aggregate(OutdatedAggregate),
    /// The module is the partitioner of this compacted topic, and reads more than the key.
    SplitKeys(TopicName),
}

impl ModuleWarning {
    /// The use that the warning names.
    pub(crate) fn user(&self) -> ModuleUse {
        match self {
            Self::Aggregate(aggregate) => ModuleUse::Processor(aggregate.name.clone()),
            Self::SplitKeys(topic) => ModuleUse::Partitioner(topic.clone()),
        }
    }

    /// The warning for a topic that has this version as its partitioner.
    pub(crate) fn of_partitioner(name: &TopicName, topic: &TopicImage, version: &ModuleDescription) -> Option<Self> {
        let reads_more =
            [Fields::VALUE, Fields::HEADERS, Fields::TIMESTAMP].into_iter().any(|field| version.fields.contains(field));
        (reads_more && topic.is_compacted() && topic.active_count() > 1).then(|| Self::SplitKeys(name.clone()))
    }
}

impl fmt::Display for ModuleWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Aggregate(aggregate) => write!(f, "{aggregate}"),
            Self::SplitKeys(topic) => write!(
                f,
                "The topic {topic} is compacted, but its partitioner reads more than the key. So a tombstone or an \
                 update can go to another partition than its row, and that row then comes back. Use a partitioner \
                 that reads only the key, or delete rows with DELETE in SQL, which finds them in all partitions. If \
                 the partitioner is a script that needs only the key, declare fields: ['key']."
            ),
        }
    }
}

/// Returns the warnings about aggregates that use a module.
pub(super) fn of_aggregates(image: &Image, module: &ModuleName) -> Vec<ModuleWarning> {
    let users = image.states.iter().filter(|(name, state)| {
        state.spec.aggregator().is_some_and(|(used, _)| used.name == *module) && !image.is_shadow(name)
    });
    users.filter_map(|(name, _)| image.outdated_aggregate(name)).map(ModuleWarning::Aggregate).collect()
}

/// Returns the warnings for the topics whose partitioner follows the active version of a module.
pub(super) fn of_partitioners(image: &Image, module: &ModuleName, active: &ModuleDescription) -> Vec<ModuleWarning> {
    let followers = image.topics.iter().filter(|(_, topic)| {
        topic_modules(&topic.config).any(|(setting, used)| {
            setting == ModuleSetting::Partitioner && used.name == *module && used.version.is_none()
        })
    });
    followers.filter_map(|(name, topic)| ModuleWarning::of_partitioner(name, topic, active)).collect()
}
