//! Creates a topic that has the records of a backup. Not here: how the records are copied (`levada_backup`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::json::trees;
use levada_model::{BackupId, Incarnation, LeaderEpoch, NodeId, Offset, ProcessorName, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::replicas::NewReplicas;
use crate::{Applied, Image, PartitionImage, Refusal, RestoreMismatch, Stage, TierRow, TopicImage};

/// A new topic whose records are already in the store, or on the disk of one node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoredTopicSpec {
    /// The topic's name, which must be unused.
    pub name: TopicName,
    /// The topic's id, which [`StoreChange::ReserveTopic`](crate::StoreChange::ReserveTopic) has reserved.
    pub id: TopicId,
    /// The topic in the backup, for the audit topic.
    pub source: TopicName,
    /// The backup, for the audit topic.
    pub backup: BackupId,
    /// The settings that differ from the defaults; checked by the proposer.
    #[serde(deserialize_with = "trees")]
    pub config: BTreeMap<String, Value>,
    /// Whether the default of `wire.format` is `confluent`, as in the backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_confluent: bool,
    /// The partitions by number. The active ones come first.
    pub partitions: Vec<RestoredPartition>,
    /// The node that has the logs of a compacted topic. The incarnation must be live, because a start moves unknown
    /// logs aside.
    pub holder: Option<(NodeId, Incarnation)>,
    /// What the topic leaves wrong in the processors that read or write its name.
    #[serde(rename = "misfits", default, skip_serializing_if = "Vec::is_empty")]
    pub mismatches: Vec<(ProcessorName, RestoreMismatch)>,
}

/// A partition of a [`RestoredTopicSpec`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoredPartition {
    /// The partition's stage in the backup.
    pub stage: Stage,
    /// Higher than the epochs of its records.
    pub leader_epoch: LeaderEpoch,
    /// Where a new log begins.
    pub start_at: Offset,
    /// The partition's objects, whose names have the version 0. The version of this row is ignored.
    pub tier: TierRow,
}

impl Image {
    pub(crate) fn restore_topic(&mut self, spec: &RestoredTopicSpec) -> Result<Applied, Refusal> {
        // While the reservation is there, no sweep has deleted an object of the topic.
        let is_reserved = self.store.iter().flat_map(|store| &store.deletions).any(|(id, _)| *id == spec.id);
        let has_logs =
            spec.holder.is_none_or(|(node, incarnation)| self.nodes.live_incarnation(node) == Some(incarnation));
        if !is_reserved || !has_logs || !self.owns_store() {
            return Err(Refusal::StoreChanged);
        }
        let empty = TopicImage::new(spec.id, spec.config.clone(), spec.follows_confluent);
        let count = u32::try_from(spec.partitions.len()).unwrap_or(u32::MAX);
        self.create(&spec.name, empty, count, NewReplicas { assignments: &[], is_spread: true })?;

        let mut topic = TopicImage::clone(&self.topics[&spec.name]);
        for (row, restored) in topic.partitions.iter_mut().zip(&spec.partitions) {
            let row = Arc::make_mut(row);
            row.stage = restored.stage;
            row.leader_epoch = restored.leader_epoch;
            row.start_at = restored.start_at;
            if let Some((node, _)) = spec.holder
                && restored.stage != Stage::Dropped
            {
                begin_at(row, node);
            }
        }
        self.topics.insert(spec.name.clone(), Arc::new(topic));
        if let Some(stored) = self.stored.get_mut(&spec.id) {
            for (row, restored) in Arc::make_mut(stored).tiers.iter_mut().zip(&spec.partitions) {
                *row = Arc::new(TierRow { version: row.version, ..restored.tier.clone() });
            }
        }
        if let Some(store) = &mut self.store {
            Arc::make_mut(store).deletions.retain(|(id, _)| *id != spec.id);
        }
        let unfit: Vec<_> = spec.mismatches.iter().filter(|(name, _)| self.processors.contains_key(name)).collect();
        for (name, mismatch) in &unfit {
            self.add_mismatch(name, mismatch.clone());
        }
        self.spread_mismatches(unfit.iter().map(|(name, _)| name));
        Ok(Applied::Done)
    }
}

/// Makes the node with the log the leader and the only in-sync replica. If that node is not among the replicas, a
/// reassignment moves the partition away from it.
fn begin_at(row: &mut PartitionImage, holder: NodeId) {
    if !row.replicas.contains(&holder) {
        // One replica counts as new, so the row has the minimum of in-sync replicas that it keeps afterwards.
        row.adding = row.replicas.last().copied().into_iter().collect();
        row.removing = vec![holder];
        row.replicas.push(holder);
    }
    row.leader = Some(holder);
    row.isr = vec![holder];
    row.eligible.clear();
}
