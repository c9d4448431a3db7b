//! Offsets of groups that are committed with a transaction, and the ends of transactions.
//!
//! The coordinator of transactions learns of a group before the group's log has offsets of the transaction, so that the
//! group gets the marker of every transaction. The group's coordinator writes the marker, as everything in its log.

use std::collections::BTreeSet;

use levada_coordinator::{AddOffsetsError, Committed, MarkerError, OffsetsMarker, Producer, Refusal};
use levada_engine_errors::{GroupCommitted, GroupError, TransactionError};
use levada_extension::TopicPartition;
use levada_model::GroupName;
use levada_threads::boxed;
use thiserror::Error;

use super::members::member_error;
use super::types::{TransactionOffset, TransactionOffsets};
use super::{GroupRoute, Groups, refuse_internal};

/// Why a group may not have the end of a transaction. The caller tries again.
#[derive(Debug, Error)]
pub(crate) enum EndTransactionError {
    /// The group's coordinator returned no result.
    #[error(transparent)]
    Coordinator(#[from] GroupError),
    /// The coordinator rejected the marker.
    #[error(transparent)]
    Marker(#[from] MarkerError),
}

/// Offsets that were checked, except whether the member still holds the partitions.
pub struct PendingOffsets {
    coordinator: GroupRoute,
    pub(crate) offsets: TransactionOffsets,
    commits: Vec<(TopicPartition, Committed)>,
}

impl Groups {
    /// Ends a transaction in a group. Later offsets of the transaction are rejected, even if none came before. A
    /// repeated end, and a late end of an earlier transaction, change nothing.
    ///
    /// # Errors
    /// When the group may not know the end.
    pub(crate) async fn end_transaction(
        &self,
        group: &GroupName,
        marker: OffsetsMarker,
    ) -> Result<(), EndTransactionError> {
        // The topic is created before the first group is added to a transaction. Without it, no group has offsets of
        // one.
        let Some(coordinator) = self.coordinator(group).await? else { return Ok(()) };
        Ok(coordinator.end_transaction(marker).await??)
    }

    /// Checks offsets that will be committed with a transaction. Changes nothing. The
    /// caller adds the group to the transaction next, and then the [offsets](Self::add_pending).
    #[boxed]
    pub async fn check_pending(&self, offsets: TransactionOffsets) -> Result<PendingOffsets, GroupError> {
        let TransactionOffsets { group, member_id, offsets: list } = &offsets;
        refuse_internal(group)?;
        let learned = self.context.learn_offsets(list, |context, commit| {
            Some((context.partition_named(&commit.topic, commit.partition)?, commit.offset))
        });
        learned.await?;
        let mut named = BTreeSet::new();
        let mut commits = Vec::with_capacity(list.len());
        let mut wrong = Vec::new();
        for (index, offset) in list.iter().enumerate() {
            match self.pending_commit(offset) {
                Ok((partition, _)) if !named.insert(partition) => {
                    wrong.push((index, "the partition is named twice".to_owned()));
                }
                Ok(commit) => commits.push(commit),
                Err(error) => wrong.push((index, error)),
            }
        }
        if !wrong.is_empty() {
            // A client that is not a member gets that error first.
            if let Some(member) = member_id {
                self.owned_partitions(group, member).await?;
            }
            return Err(GroupError::Offsets(wrong));
        }
        let coordinator = self.shards.ensure_route(group.as_str()).await?;
        Ok(PendingOffsets { coordinator, offsets, commits })
    }

    /// Positions of a processor that will be committed with a transaction, as after
    /// [`check_pending`](Self::check_pending).
    #[boxed]
    pub async fn pending_positions(
        &self,
        group: &GroupName,
        commits: Vec<(TopicPartition, Committed)>,
    ) -> Result<PendingOffsets, GroupError> {
        let coordinator = self.shards.ensure_route(group.as_str()).await?;
        let offsets = TransactionOffsets { group: group.clone(), member_id: None, offsets: Vec::new() };
        Ok(PendingOffsets { coordinator, offsets, commits })
    }

    /// Adds offsets to a transaction that already has this group.
    pub(crate) async fn add_pending(
        &self,
        transaction: Producer,
        pending: PendingOffsets,
    ) -> Result<(), TransactionError> {
        let PendingOffsets { coordinator, offsets: TransactionOffsets { group, member_id, offsets }, commits } =
            pending;
        let added = coordinator.call_in_order(|last| {
            coordinator.add_pending(group.clone(), member_id.clone(), transaction, commits.clone(), last)
        });
        added.await?.map_err(|error| pending_error(error, &offsets))
    }

    /// The commit for an offset, or what is wrong with it.
    fn pending_commit(&self, offset: &TransactionOffset) -> Result<(TopicPartition, Committed), String> {
        let TransactionOffset { topic: name, partition: index, offset } = offset;
        let topic = self.context.catalog.get(name).ok_or_else(|| format!("there is no topic {name}"))?;
        let partition = topic.state().partition(*index).cloned();
        let partition = partition.ok_or_else(|| format!("topic {name} has no partition {index}"))?;
        let end = partition.high_watermark();
        if *offset > end {
            return Err(format!("offset {offset} is beyond the end {end}"));
        }
        let committed = Committed {
            offset: *offset,
            leader_epoch: partition.leader_epoch(),
            committed_at: self.context.directory.time_range().latest,
            metadata: String::new(),
        };
        Ok((TopicPartition { topic: topic.id(), partition: *index }, committed))
    }
}

/// The error for offsets of partitions that the member does not hold.
fn not_held(offsets: &[TransactionOffset], indexes: &[usize]) -> GroupError {
    let refused = indexes.iter().map(|index| {
        let TransactionOffset { topic, partition, .. } = offsets[*index].clone();
        (topic, partition, Refusal::NotOwned.to_string())
    });
    GroupError::IllegalGeneration(GroupCommitted { refused: refused.collect(), ..GroupCommitted::default() })
}

/// Why the coordinator rejected these offsets of a transaction.
pub fn pending_error(error: AddOffsetsError, offsets: &[TransactionOffset]) -> TransactionError {
    TransactionError::Group(match error {
        AddOffsetsError::ProducerFenced => return TransactionError::ProducerFenced,
        AddOffsetsError::TransactionOpen(_) => return TransactionError::ConcurrentTransactions,
        AddOffsetsError::Member(error) => member_error(error),
        AddOffsetsError::Standalone(error) => super::standalone_error(error),
        AddOffsetsError::NotOwned(indexes) => not_held(offsets, &indexes),
        AddOffsetsError::TooManyTransactions { limit } => {
            GroupError::TooManyPending { limit, of: "transactions with offsets" }
        }
        AddOffsetsError::TooManyOffsets { limit } => {
            GroupError::TooManyPending { limit, of: "offsets of transactions" }
        }
    })
}
