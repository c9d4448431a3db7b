//! The topic that gets dead letters, as their owner may use it now. Each letter is stored through a [`Target`].
//!
//! The topic `T.dead-letter` accepts every letter of T, and the permission to write it includes its creation. For any other topic,
//! a letter is like a record that the owner produces.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::Owner;
use levada_engine_errors::{ProduceError, TopicError};
use levada_model::{Operation, Record, Resource, TopicName, dead_letter};
use levada_topic_catalog::Topic;

use super::{DeadLetterError, DeadLetters};
use crate::topics::CreateTopic;

/// A topic to which an owner may write the letters of one source.
#[derive(Clone)]
pub(super) struct Target {
    topic: Arc<Topic>,
    owner: Owner,
    accepts_all: bool,
}

impl Target {
    pub(super) fn topic(&self) -> &Arc<Topic> {
        &self.topic
    }

    pub(super) fn owner(&self) -> &Owner {
        &self.owner
    }
}

impl DeadLetters {
    /// Checks the owner's permissions and the storage quotas, and creates the topic if it does not exist.
    pub(super) async fn target(
        &self,
        owner: &Owner,
        source: &TopicName,
        name: &TopicName,
    ) -> Result<Target, DeadLetterError> {
        let (who, resource) = (owner.principal(), Resource::Topic(name));
        self.context.access.check(who, Operation::Write, resource).map_err(ProduceError::from)?;
        self.context.storage_quotas.check(name)?;
        let accepts_all = is_topic_of(source, name);
        if !accepts_all && self.context.find_topic(name).await.map_err(TopicError::from)?.is_none() {
            self.context.access.check(who, Operation::Create, resource).map_err(TopicError::from)?;
        }
        let new = CreateTopic { name: name.clone(), partitions: 1, config: BTreeMap::new() };
        Ok(Target { topic: self.topics.ensure_topic(who, new).await?, owner: owner.clone(), accepts_all })
    }

    /// Each letter as the topic stores it, or why its schemas or its validator refuse the letter.
    pub(super) async fn admit(
        &self,
        Target { topic, owner, accepts_all }: &Target,
        letters: Vec<Record>,
    ) -> Result<Vec<Result<Record, String>>, ProduceError> {
        let mut results: Vec<_> = letters.into_iter().map(Ok).collect();
        if *accepts_all {
            return Ok(results);
        }
        loop {
            let mut left: Vec<_> = results.iter_mut().filter(|result| result.is_ok()).collect();
            let records = left.iter().filter_map(|result| result.as_ref().ok().cloned()).collect();
            match self.writer.apply_rules(owner, topic, records).await {
                Ok(records) => {
                    left.into_iter().zip(records).for_each(|(result, record)| *result = Ok(record));
                    return Ok(results);
                }
                Err(ProduceError::Records(faults)) => {
                    faults.into_iter().for_each(|(index, fault)| *left[index] = Err(fault.to_string()));
                }
                Err(ProduceError::Validator { module, record: Some(index), fault }) => {
                    *left[index] = Err(format!("the validator {module} failed: {fault}"));
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// Whether `name` is the source's own topic of dead letters. An internal topic has no own one: what fails inside a processor goes to
/// the topic of one of its sources.
pub(super) fn is_topic_of(source: &TopicName, name: &TopicName) -> bool {
    name.as_str().strip_suffix(dead_letter::SUFFIX).is_some_and(|of| of == source.as_str() || source.is_internal())
}
