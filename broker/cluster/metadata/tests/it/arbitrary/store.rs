//! Random changes of the object store, of tiers and of tables.

use levada_metadata::{
    BadObject, FinishedBackup, HealthChange, ObjectKind, RestoredPartition, RestoredTopicSpec, Stage, StoreChange,
    StoreImage, TableCommit, TablePosition, TierChange, TierEntry, TierRow, WholeCheck,
};
use levada_model::{BackupId, Incarnation, LeaderEpoch, Offset, PartitionIndex, StoreId, TierConfig, TopicId};

use super::draw::{Draw, one_of};

impl Draw<'_> {
    pub(super) fn store_change(&mut self) -> StoreChange {
        let new = StoreId(self.id());
        let current = self.image.store.as_deref().cloned().unwrap_or_else(|| StoreImage::new(new, 1));
        let store = if self.one_in(10) { new } else { current.id };
        let generation = self.near(current.generation);
        let next_backup = BackupId { generation, number: self.near(current.last_number() + 1), random: 0 };
        let backup = self.existing(current.backups.iter().copied(), next_backup);
        // No other change is possible before the first one.
        let init_weight = if self.image.store.is_none() { 30 } else { 1 };
        one_of!(self, StoreChange {
            init_weight => Init { id: new },
            4 => AddBackup { store, id: next_backup },
            2 => FinishBackup { store, backup: FinishedBackup { id: backup, time: self.time(), size_bytes: 1 } },
            2 => ForgetBefore { base: backup },
            1 => MarkTakenOver { store, generation },
            2 => TakeOver { store, generation: generation + 1 },
            4 => ChangeHealth { store, change: self.health_change() },
            3 => ReserveTopic { store, topic: TopicId(self.id()) },
            1 => Forget { id: self.pick(&[new, current.id]) },
        })
    }

    pub(super) fn restored_topic(&mut self) -> RestoredTopicSpec {
        let image = self.image;
        let unknown = TopicId(self.id());
        let node = self.node();
        // The id of a deleted topic is never used again.
        let reserved = image.store.iter().flat_map(|store| &store.deletions).map(|(id, _)| *id);
        let reserved = reserved.filter(|id| !image.deletions.contains_key(id));
        let mut stages = vec![Stage::Active; self.below(4)];
        if !stages.is_empty() {
            stages.extend(self.maybe(|draw| draw.pick(&[Stage::Retiring, Stage::Dropped])));
        }
        let incarnation = image.nodes.get(node).map_or(0, |node| node.incarnation.0);
        let mut config = self.list(0..3, Self::setting);
        config.push((TierConfig::ENABLE.to_owned(), true.into()));
        RestoredTopicSpec {
            name: self.topic_name(),
            id: self.existing(reserved, unknown),
            source: self.topic_name(),
            backup: BackupId { generation: 1, number: 1, random: 0 },
            config: config.into_iter().collect(),
            follows_confluent: self.one_in(2),
            partitions: stages.into_iter().map(|stage| self.restored_partition(stage)).collect(),
            holder: self.maybe(|draw| (node, Incarnation(draw.near(incarnation)))),
            mismatches: Vec::new(),
        }
    }

    fn restored_partition(&mut self, stage: Stage) -> RestoredPartition {
        let mut tier = TierRow::default();
        if stage != Stage::Dropped && self.one_in(2) {
            tier = TierRow { start: Some(Offset(1)), end: Offset(3), manifest: Some(self.text().into()), ..tier };
        }
        RestoredPartition { stage, leader_epoch: LeaderEpoch(self.below(3)), start_at: Offset(self.below(2)), tier }
    }

    pub(super) fn tier_entry(&mut self) -> TierEntry {
        let topic = self.topic();
        // Rows of retiring partitions get objects too, so that a drop has something to forget.
        let has_retiring = topic.partitions.iter().any(|row| row.stage == Stage::Retiring);
        let stage = if has_retiring && self.one_in(2) { Stage::Retiring } else { Stage::Active };
        let (partition, row) = self.partition(&topic, stage);
        let tier = self.image.tier(topic.id, partition).cloned().unwrap_or_default();
        let start = self.near(tier.start.map_or(0, |start| start.0));
        let end = self.near(tier.end.0) + self.below::<u64>(3);
        let change = one_of!(self, TierChange {
            2 => Publish {
                start: Offset(start),
                end: Offset(end),
                last_epoch: self.maybe(|_| row.leader_epoch),
                bytes: self.below(9),
                manifest: (!self.one_in(4)).then(|| self.text().into()),
            },
            1 => RaiseStart { start: Offset(start + self.below::<u64>(3)) },
        });
        TierEntry {
            topic: topic.id,
            partition,
            leader_epoch: self.epoch(&row),
            version: self.near(tier.version),
            change,
        }
    }

    pub(super) fn table_commit(&mut self) -> TableCommit {
        let position = TablePosition { partition: PartitionIndex(0), next: Offset(self.below(9)), epoch: None };
        TableCommit { metadata: self.text(), positions: vec![position], rows: self.below(9), bad_rows: 0, skipped: 0 }
    }

    fn health_change(&mut self) -> HealthChange {
        one_of!(self, HealthChange {
            2 => Checked {
                whole: self.maybe(|draw| WholeCheck { time: draw.time(), unlisted: draw.below(2) }),
                judged: self.list(0..2, Self::text),
                bad: self.list(0..2, Self::bad_object),
            },
            1 => Swept(self.time()),
            1 => SweepFailed(self.text()),
        })
    }

    fn bad_object(&mut self) -> BadObject {
        let kind = ObjectKind::Backup;
        BadObject { path: self.text(), kind, topic: None, partition: None, offsets: None, cause: self.text() }
    }
}
