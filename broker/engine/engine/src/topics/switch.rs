//! The change from `cleanup.policy=delete` to a policy that compacts. It is rejected while the topic has a record
//! without a key, since such a record could never be compacted.
//!
//! Most records are checked while the partitions still accept all records. Then the partitions reject records without a
//! key with an error that can be retried. The records that were stored meanwhile are checked, and the change is made or
//! rejected. Records with keys are always accepted. One change at a time checks a topic; others wait for the lock
//! without blocking a thread.
//!
//! In a cluster the leaders reject the records. The change is made only if they still lead, and else checked again.

use std::collections::HashMap;
use std::sync::Arc;

use levada_engine_errors::{QueryError, TopicError};
use levada_log::ReadError;
use levada_metadata::TopicImage;
use levada_model::{Offset, PartitionIndex, TopicConfig, TopicId, TopicName};
use levada_node_context::Context;
use levada_threads::{join_all, random_id};
use levada_topic_catalog::{KEY_HOLD, PartitionHandle, Topic, refresh_marks};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;
use uuid::Uuid;

use super::{AlterTopic, PARTITIONS_AT_ONCE, TopicChanges, changed};

/// Offsets that are checked before the next check whether the engine is closing.
const STRETCH_OFFSETS: u64 = 100_000;
/// The partitions reject records without a key when each has at most this many unchecked offsets.
const REST_OFFSETS: u64 = 10_000;
/// After this many rounds they reject such records anyway: producers may write faster than the records are checked.
const ROUNDS_MAX: usize = 5;

/// The offsets below which all records of a topic's partitions have keys.
#[derive(Default)]
pub(super) struct CheckedEnds {
    topic: Option<TopicId>,
    ends: HashMap<PartitionIndex, Offset>,
}

/// Partitions that reject records without a key, until the change is made or [given up](Self::give_up).
pub(super) struct Switch {
    hold: Uuid,
    began_at: Instant,
    partitions: Vec<Arc<PartitionHandle>>,
}

impl Switch {
    /// Whether the leaders will still reject such records when a proposal from now is applied.
    pub(super) fn holds(&self, now: &TopicImage, checked: &TopicImage) -> bool {
        self.partitions.is_empty() || (now.partitions == checked.partitions && self.began_at.elapsed() < KEY_HOLD / 2)
    }

    /// The change was not made: the partitions accept all records again. A leader that misses this does so later by
    /// itself.
    pub(super) async fn give_up(self) {
        let hold = self.hold;
        for partitions in self.partitions.chunks(PARTITIONS_AT_ONCE) {
            let released: Vec<_> = partitions.iter().map(|partition| partition.require_keys(hold, false)).collect();
            join_all(released).await;
        }
    }
}

impl TopicChanges {
    /// Takes the lock for checking the topic's keys, if the change needs that check.
    pub(super) async fn lock_for_switch(&self, name: &TopicName, change: &AlterTopic) -> Option<OwnedMutexGuard<()>> {
        let topic = self.context.catalog.get(name)?;
        if !needs_key_check(&self.context, &topic, change).unwrap_or(false) {
            return None;
        }
        Some(topic.switching.clone().lock_owned().await)
    }

    /// Checks that all records of the topic have keys, if the change begins to compact it. Producers do not wait
    /// meanwhile. It takes as long as reading the topic.
    pub(super) async fn check_keys(&self, name: &TopicName, change: &AlterTopic) -> Result<CheckedEnds, TopicError> {
        let mut checked_ends = CheckedEnds::default();
        let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        if !needs_key_check(&self.context, &topic, change)? {
            return Ok(checked_ends);
        }
        let state = topic.state_full();
        checked_ends.topic = Some(topic.id());
        refresh_marks(state.partitions()).await?;
        for _ in 0..ROUNDS_MAX {
            for partition in state.partitions() {
                let from = checked_ends.ends.get(&partition.index()).copied().unwrap_or_default();
                let end = partition.high_watermark();
                self.keys_within(&topic, partition, from, end).await?;
                checked_ends.ends.insert(partition.index(), end);
            }
            refresh_marks(state.partitions()).await?;
            if state.partitions().all(|partition| {
                partition.high_watermark() <= checked_ends.ends[&partition.index()].advance(REST_OFFSETS)
            }) {
                break;
            }
        }
        Ok(checked_ends)
    }

    /// Makes the partitions reject records without a key, if the change begins to compact the topic, and checks the
    /// records that were stored until then. The caller holds `changes`.
    pub(super) async fn require_keys(
        &self,
        topic: &Topic,
        config: &TopicConfig,
        checked_ends: &CheckedEnds,
    ) -> Result<Switch, TopicError> {
        let state = topic.state_full();
        let mut switch = Switch { hold: random_id(), began_at: Instant::now(), partitions: Vec::new() };
        if !config.cleanup.compact || state.config.cleanup.compact {
            return Ok(switch);
        }
        let is_same = checked_ends.topic == Some(topic.id());
        for partition in state.partitions() {
            switch.partitions.push(partition.clone());
            let from = match checked_ends.ends.get(&partition.index()) {
                Some(end) if is_same => *end,
                _ => Offset::default(),
            };
            let checked = match partition.require_keys(switch.hold, true).await {
                Ok(end) => self.keys_within(topic, partition, from, end).await,
                Err(error) => unless_out_of_range(error),
            };
            if let Err(error) = checked {
                switch.give_up().await;
                return Err(error);
            }
        }
        Ok(switch)
    }

    /// Checks that all records of a partition from one offset to another have keys.
    async fn keys_within(
        &self,
        topic: &Topic,
        partition: &PartitionHandle,
        from: Offset,
        end: Offset,
    ) -> Result<(), TopicError> {
        let mut from = from.max(partition.log_start());
        while from < end {
            if self.context.is_closing() {
                return Err(TopicError::Closing);
            }
            if topic.is_deleted() {
                return Err(TopicError::NotFound(topic.name().clone()));
            }
            let to = end.min(from.advance(STRETCH_OFFSETS));
            match partition.first_keyless(from, to).await {
                Ok(None) => from = to,
                Ok(Some(offset)) => {
                    return Err(TopicError::Keyless {
                        topic: topic.name().clone(),
                        partition: partition.index(),
                        offset,
                    });
                }
                // What retention removes meanwhile needs no keys.
                Err(QueryError::Log(ReadError::BelowStart { log_start, .. })) => from = log_start,
                Err(error) => return unless_out_of_range(error),
            }
        }
        Ok(())
    }
}

/// Offsets that the log does not have need no keys.
fn unless_out_of_range(error: QueryError) -> Result<(), TopicError> {
    match error {
        QueryError::Log(ReadError::BelowStart { .. } | ReadError::BeyondEnd { .. }) => Ok(()),
        QueryError::Log(ReadError::Storage(error)) => Err(error.into()),
        QueryError::Cluster(error) => Err(error.into()),
        QueryError::Unavailable(error) => Err(error.into()),
        QueryError::Store(_) => unreachable!("only a log is asked for records without a key"),
    }
}

/// Whether the change begins to compact the topic. False if it is for another version of the topic.
fn needs_key_check(context: &Context, topic: &Topic, change: &AlterTopic) -> Result<bool, TopicError> {
    let state = topic.state();
    let is_current = change.if_version.is_none_or(|version| version == state.image.version);
    Ok(is_current && !state.config.cleanup.compact && changed(context, &state, change)?.cleanup.compact)
}
