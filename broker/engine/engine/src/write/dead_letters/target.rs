//! The topic that gets dead letters, as their owner may use it now. Each letter is stored through a [`Target`].
//!
//! The topic `T.dead-letter` accepts every letter of T, and the permission to write it includes its creation. For any
//! other topic, a letter is like a record that the owner produces.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::Owner;
use levada_engine_errors::{ProduceError, RecordFault, TopicError};
use levada_model::{Operation, Record, Resource, TopicConfig, TopicName, dead_letter};
use levada_topic_catalog::Topic;

use super::{DeadLetterError, DeadLetters};
use crate::topics::CreateTopic;

/// A topic to which an owner may write the letters of one source.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) topic: Arc<Topic>,
    pub(super) owner: Owner,
    accepts_all: bool,
    /// The maximum number of bytes of the record in a letter, if the topic does not accept all.
    bytes_max: usize,
}

impl DeadLetters {
    /// Checks the owner's permissions and the storage quotas, and creates the topic if it does not exist. `source`
    /// is the topic of the records.
    pub(super) async fn target(
        &self,
        owner: &Owner,
        source: &TopicName,
        name: &TopicName,
    ) -> Result<Target, DeadLetterError> {
        let who = owner.principal();
        let resource = Resource::Topic(name);
        self.context.access.check(who, Operation::Write, resource).map_err(ProduceError::from)?;
        self.context.storage_quotas.check(name)?;
        let accepts_all = is_topic_of(source, name);
        if !accepts_all && self.context.find_topic(name).await.map_err(TopicError::from)?.is_none() {
            self.context.access.check(who, Operation::Create, resource).map_err(TopicError::from)?;
        }
        let mut config = BTreeMap::new();
        // A default dead-letter topic keeps its records without the setting.
        if !dead_letter::is_default_topic(name.as_str()) {
            config.insert(TopicConfig::RETENTION.to_owned(), (-1).into());
        }
        let new = CreateTopic { name: name.clone(), partitions: 1, config };
        let topic = self.topics.ensure_topic(who, new).await?;
        self.context.metadata.image().check_unmirrored(name).map_err(ProduceError::from)?;
        // The letter of a window has its state, which no producer has sent, and whose size is often the reason for the
        // letter.
        let bytes_max = if source.is_internal() { usize::MAX } else { topic.state().config.max_message_bytes };
        Ok(Target { topic, owner: owner.clone(), accepts_all, bytes_max })
    }

    /// Checks the storage quotas, and creates a processor's topic for the letters with its state if it does not exist.
    pub(super) async fn target_for_state(&self, owner: &Owner, name: &TopicName) -> Result<Target, DeadLetterError> {
        self.context.storage_quotas.check(name)?;
        let new = CreateTopic { name: name.clone(), partitions: 1, config: BTreeMap::new() };
        let topic = self.topics.ensure_topic(owner.principal(), new).await?;
        self.context.metadata.image().check_unmirrored(name).map_err(ProduceError::from)?;
        Ok(Target { topic, owner: owner.clone(), accepts_all: true, bytes_max: usize::MAX })
    }

    /// Each letter as the topic stores it, or why its size limit, its schemas or its validator refuse the letter.
    pub(super) async fn admit(
        &self,
        Target { topic, owner, accepts_all, bytes_max }: &Target,
        letters: Vec<Record>,
    ) -> Result<Vec<Result<Record, String>>, ProduceError> {
        if *accepts_all {
            return Ok(letters.into_iter().map(Ok).collect());
        }
        let mut results: Vec<_> = letters.into_iter().map(|letter| check_size(letter, *bytes_max)).collect();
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

/// The headers that the broker has added do not count, so a record fits into a topic with the limit of its source.
fn check_size(letter: Record, limit_bytes: usize) -> Result<Record, String> {
    let added = dead_letter::added_count(letter.headers.iter().map(|header| header.name.as_str()));
    let mut original = letter.clone();
    original.headers.truncate(letter.headers.len() - added);
    let size_bytes = original.size_bytes();
    if size_bytes > limit_bytes {
        Err(RecordFault::TooLarge { size_bytes, limit_bytes }.to_string())
    } else {
        Ok(letter)
    }
}

/// Whether `name` is the source's own topic of dead letters.
pub(super) fn is_topic_of(source: &TopicName, name: &TopicName) -> bool {
    name.as_str().strip_suffix(dead_letter::SUFFIX) == Some(source.as_str())
}
