//! Which topics a backup covers. It can restore only the records of tiered topics, so it turns tiered storage on.

use std::collections::BTreeMap;

use levada_engine::EngineHandle;
use levada_metadata::{Command, Image, StateLayout, TopicImage};
use levada_model::{Principal, TierConfig, TopicName};
use serde_json::Value;

use crate::error::BackupError;

/// The most topics that one entry of the metadata log changes.
const TOPICS_AT_ONCE: usize = 1000;

/// The topics whose records a backup contains.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coverage {
    /// All topics that have not opted out.
    AllTopics,
    /// The topics that are tiered already.
    TieredTopics,
}

impl Coverage {
    /// The default store is on the node's own disk, so only a backup that someone asks for copies all topics to it.
    pub(crate) fn of_schedule(engine: &EngineHandle) -> Self {
        if engine.store().is_some_and(|store| store.has_url) { Self::AllTopics } else { Self::TieredTopics }
    }
}

/// Turns tiered storage on for all topics of users that have not opted out. The audit topic names `who`.
pub(crate) async fn tier_user_topics(engine: &EngineHandle, who: &Principal) -> Result<(), BackupError> {
    loop {
        let image = engine.image();
        let names = image.topics.iter().filter(|(name, topic)| is_undecided(name, topic)).map(|(name, _)| name);
        let names: Vec<_> = names.take(TOPICS_AT_ONCE).cloned().collect();
        let Some(first) = names.first() else { return Ok(()) };
        if !engine.has_shared_store() {
            return Err(BackupError::Conflict(format!(
                "a backup would lack the records of topic {first}, because the nodes share no object store; start all \
                 nodes with the same --store-url"
            )));
        }
        let are_undecided =
            |image: &Image| names.iter().all(|name| image.topics.get(name).is_some_and(|its| is_undecided(name, its)));
        let command = set_tier(&names, Some(true.into()));
        if let Err(error) = engine.propose_if(who, command, &are_undecided).await {
            return Err(BackupError::Unavailable(format!("topic {first} cannot be added to the backup: {error}")));
        }
        engine.catch_up().await?;
    }
}

/// Gives the internal topics of processors a tier. With the default store they have one only while a topic of a user
/// has, so that they alone keep no other node from joining.
pub(crate) async fn set_internal_tiers(engine: &EngineHandle) {
    let image = engine.image();
    let is_wanted = engine.store().is_some_and(|store| store.has_url)
        || image.topics.iter().any(|(name, topic)| !name.is_internal() && image.has_tier(topic.id));
    let mut names: Vec<_> = image.states.keys().flat_map(StateLayout::topic_names).collect();
    names.retain(|name| image.topics.get(name).is_some_and(|topic| image.has_tier(topic.id) != is_wanted));
    if names.is_empty() {
        return;
    }
    let command = set_tier(&names, is_wanted.then_some(true.into()));
    if let Err(error) = engine.propose_if(&Principal::broker(), command, &|_| true).await {
        tracing::warn!(%error, "this backup lacks the state of new processors");
    }
}

fn is_undecided(name: &TopicName, topic: &TopicImage) -> bool {
    !name.is_internal() && !TierConfig::is_chosen(&topic.config)
}

fn set_tier(names: &[TopicName], value: Option<Value>) -> Command {
    let config = BTreeMap::from([(TierConfig::ENABLE.to_owned(), value)]);
    let changes = names.iter().map(|name| Command::AlterTopic {
        name: name.clone(),
        if_version: None,
        partitions: None,
        config: config.clone(),
        assignments: Vec::new(),
    });
    Command::All(changes.collect())
}
