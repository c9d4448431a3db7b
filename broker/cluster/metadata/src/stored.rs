//! What each topic has in the object store: a row for the tier of each partition, and one for its table. Not here: the
//! store as a whole (`store`), and the objects (`levada_object_store`).
//!
//! Objects never change, and count only from the command that makes a row reach them. A writer notes the row's version
//! first, and its command applies only to that version. Versions never fall, so an unpublished object of a lower one is
//! garbage.

use std::sync::Arc;

use levada_model::{LeaderEpoch, Offset, PartitionIndex, Principal, TableConfig, TierConfig, TopicId, TopicName};
use levada_replication::{StoredRange, TierFacts};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, Stage, TopicImage};

/// The rows of a topic. They are emptied when their setting is turned off, and removed only with the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoredTopic {
    /// Whether the tier is on.
    pub has_tier: bool,
    /// The tier rows by partition, for all partitions that existed while tiered storage was on.
    pub tiers: Vec<Arc<TierRow>>,
    /// Whether the table is on.
    pub has_table: bool,
    pub table: Arc<TableRow>,
    /// The user who has last turned the table on. None if that was done without logins, or below feature level 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table_owner: Option<Principal>,
}

/// The objects of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TierRow {
    /// Rises with each change of the row or its topic.
    pub version: u64,
    /// The log start. None until the first change: then the log's own start counts.
    pub start: Option<Offset>,
    /// The objects have all offsets from `start` up to this one. 0 without a start.
    pub end: Offset,
    /// The epoch of the batch before `end`; none without objects, or if it is not known.
    pub last_epoch: Option<LeaderEpoch>,
    /// The bytes of the batches in all objects that the manifest lists.
    pub bytes: u64,
    /// The file that lists the objects; none without objects.
    pub manifest: Option<Arc<str>>,
    /// Whether `start` has risen since the manifest was written, so that it may list objects below it.
    pub has_dead_entries: bool,
}

/// A leader's change of one [`TierRow`]. It applies only if the topic, the epoch and the version are current.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TierEntry {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    /// The epoch in which the proposer leads.
    pub leader_epoch: LeaderEpoch,
    /// The version of the row when the proposer began.
    pub version: u64,
    pub change: TierChange,
}

/// What a [`TierEntry`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum TierChange {
    /// Replaces the objects of the row, unless the store is taken over. Only the start and the end of a compacted topic
    /// may fall.
    Publish {
        /// The log start.
        start: Offset,
        /// The offset after the last object.
        end: Offset,
        /// The epoch of the batch before `end`.
        last_epoch: Option<LeaderEpoch>,
        /// The bytes of the batches in the objects.
        bytes: u64,
        /// The manifest that lists the objects.
        manifest: Option<Arc<str>>,
    },
    /// Raises the log start, which needs no store. If it reaches the end, the row has no objects, and ends there.
    RaiseStart {
        /// The new log start.
        start: Offset,
    },
}

/// The table of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableRow {
    /// Rises with each change of the row or its topic.
    pub version: u64,
    /// The table's last commit, or `None` before the first.
    pub commit: Option<TableCommit>,
}

/// The last commit of a table. The files and the positions change together, so the table has each record once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TableCommit {
    /// The name of the metadata file.
    pub metadata: String,
    /// Where the table continues. Other partitions are read from their start.
    pub positions: Vec<TablePosition>,
    /// The rows of the table.
    pub rows: u64,
    /// The records whose values did not fit the schema.
    pub bad_rows: u64,
    /// The offsets that were removed before the table had them.
    pub skipped: u64,
}

/// Where a table continues in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TablePosition {
    pub partition: PartitionIndex,
    /// The next offset to read.
    pub next: Offset,
    /// The partition's epoch when the offset was reached.
    pub epoch: Option<LeaderEpoch>,
}

impl TableRow {
    /// The committed position of a partition.
    pub fn position(&self, partition: PartitionIndex) -> Option<TablePosition> {
        let positions = &self.commit.as_ref()?.positions;
        // Usually the list has all partitions in order.
        let mut candidates = positions.get(partition.0 as usize).into_iter().chain(positions);
        candidates.find(|position| position.partition == partition).copied()
    }
}

impl TierRow {
    /// Applies a change. Returns `None` if it does not fit the row.
    fn changed(&self, change: &TierChange, is_compacted: bool) -> Option<Self> {
        let version = self.version + 1;
        match *change {
            TierChange::Publish { start, end, last_epoch, bytes, ref manifest } => {
                let falls = Some(start) < self.start || end < self.end;
                let is_whole = if manifest.is_some() { start < end } else { start == end };
                let start = Some(start);
                let manifest = manifest.clone();
                let next = Self { version, start, end, last_epoch, bytes, manifest, has_dead_entries: false };
                (is_whole && (is_compacted || !falls)).then_some(next)
            }
            TierChange::RaiseStart { start } if Some(start) <= self.start => None,
            TierChange::RaiseStart { start } if start >= self.end => {
                Some(Self { version, start: Some(start), end: start, ..Self::default() })
            }
            TierChange::RaiseStart { start } => {
                Some(Self { version, start: Some(start), has_dead_entries: true, ..self.clone() })
            }
        }
    }
}

impl StoredTopic {
    /// Raises all versions, and empties the rows that are not kept.
    fn renew(&mut self, keeps_tier: &dyn Fn(usize) -> bool, keeps_table: bool) {
        for (index, row) in self.tiers.iter_mut().enumerate() {
            let kept = if keeps_tier(index) { TierRow::clone(row) } else { TierRow::default() };
            *row = Arc::new(TierRow { version: row.version + 1, ..kept });
        }
        let commit = if keeps_table { self.table.commit.clone() } else { None };
        self.table = Arc::new(TableRow { version: self.table.version + 1, commit });
    }
}

impl Image {
    /// Whether a topic has a tier.
    pub fn has_tier(&self, topic: TopicId) -> bool {
        self.stored.get(&topic).is_some_and(|stored| stored.has_tier)
    }

    /// The row of a partition, while its topic has a tier.
    pub fn tier(&self, topic: TopicId, partition: PartitionIndex) -> Option<&Arc<TierRow>> {
        self.stored.get(&topic).filter(|stored| stored.has_tier)?.tiers.get(partition.0 as usize)
    }

    /// The row of a topic's table, while it has one.
    pub fn table(&self, topic: TopicId) -> Option<&Arc<TableRow>> {
        self.stored.get(&topic).filter(|stored| stored.has_table).map(|stored| &stored.table)
    }

    /// The user for whom a topic's table is written, if it has one.
    pub fn table_owner(&self, topic: TopicId) -> Option<&Principal> {
        self.stored.get(&topic)?.table_owner.as_ref()
    }

    /// What the replicas of a partition must know of its tier. `topic` is one of this image.
    pub fn tier_facts(&self, topic: &TopicImage, partition: PartitionIndex) -> TierFacts {
        let index = partition.0 as usize;
        let stored = self.stored.get(&topic.id);
        let Some(row) = stored.and_then(|stored| stored.tiers.get(index)) else { return TierFacts::default() };
        let is_tiered = stored.is_some_and(|stored| stored.has_tier) && !topic.is_compacted();
        let range = row.start.map(|start| StoredRange { start, end: row.end, last_epoch: row.last_epoch });
        TierFacts {
            version: row.version,
            leader_epoch: topic.partitions[index].leader_epoch,
            is_tiered,
            stored: if is_tiered { range } else { None },
            is_taken_over: self.store.as_ref().is_some_and(|store| store.is_taken_over),
        }
    }

    /// Retention keeps the records of a partition from this offset on, because its table does not have them yet.
    pub fn kept_from(&self, topic: TopicId, partition: PartitionIndex) -> Offset {
        let Some(table) = self.table(topic) else { return Offset(u64::MAX) };
        table.position(partition).map_or(Offset(0), |position| position.next)
    }

    /// Whether a topic has a tier or a table.
    pub fn needs_store(&self) -> bool {
        self.stored.values().any(|stored| stored.has_tier || stored.has_table)
    }

    /// Makes the rows of a new or changed topic match its settings and partitions.
    pub(crate) fn follow_topic(&mut self, topic: &TopicImage) {
        let has_tier = TierConfig::is_on(&topic.config);
        let has_table = TableConfig::is_on(&topic.config);
        if !has_tier && !has_table && !self.stored.contains_key(&topic.id) {
            return;
        }
        let mut stored = self.stored.get(&topic.id).map(|stored| StoredTopic::clone(stored)).unwrap_or_default();
        (stored.has_tier, stored.has_table) = (has_tier, has_table);
        if has_tier {
            stored.tiers.resize_with(topic.partitions.len(), Arc::default);
        }
        stored.renew(&|index| has_tier && topic.partitions[index].stage != Stage::Dropped, has_table);
        self.stored.insert(topic.id, Arc::new(stored));
    }

    /// Removes the rows of a deleted topic. Its objects stay while a backup may need them.
    pub(crate) fn remove_stored(&mut self, topic: TopicId) {
        if let (Some(_), Some(store)) = (self.stored.remove(&topic), &mut self.store) {
            let number = store.last_number();
            Arc::make_mut(store).deletions.push((topic, number));
        }
    }

    /// Fences the writers, so that no upload or commit that has begun can be published.
    pub(crate) fn fence_writers(&mut self) {
        self.stored.values_mut().for_each(|stored| Arc::make_mut(stored).renew(&|_| true, true));
    }

    pub(crate) fn empty_all_rows(&mut self) {
        self.stored.values_mut().for_each(|stored| Arc::make_mut(stored).renew(&|_| false, false));
    }

    pub(crate) fn change_tiers(&mut self, entries: &[TierEntry]) -> Applied {
        let owns_store = self.owns_store();
        let mut changed = 0;
        for entry in entries.iter().filter(|entry| owns_store || matches!(entry.change, TierChange::RaiseStart { .. }))
        {
            let index = entry.partition.0 as usize;
            if let Some((_, topic)) = self.topics.by_id(entry.topic)
                && let Some(partition) = topic.partitions.get(index).filter(|row| row.stage != Stage::Dropped)
                && partition.leader_epoch == entry.leader_epoch
                && let Some(stored) = self.stored.get_mut(&entry.topic).filter(|stored| stored.has_tier)
                && let Some(row) = stored.tiers.get(index).filter(|row| row.version == entry.version)
                && let Some(next) = row.changed(&entry.change, topic.is_compacted())
            {
                Arc::make_mut(stored).tiers[index] = Arc::new(next);
                changed += 1;
            }
        }
        Applied::Rows { changed }
    }

    pub(crate) fn own_table(&mut self, name: &TopicName, owner: &Principal) {
        let topic = self.topics.get(name).map(|topic| topic.id);
        if let Some(stored) = topic.and_then(|id| self.stored.get_mut(&id)).filter(|stored| stored.has_table) {
            Arc::make_mut(stored).table_owner = Some(owner.clone());
        }
    }

    pub(crate) fn commit_table(&mut self, topic: TopicId, version: u64, commit: &TableCommit) -> Applied {
        let fits = self.owns_store() && self.table(topic).is_some_and(|row| row.version == version);
        if let Some(stored) = self.stored.get_mut(&topic)
            && fits
        {
            Arc::make_mut(stored).table = Arc::new(TableRow { version: version + 1, commit: Some(commit.clone()) });
        }
        Applied::Rows { changed: usize::from(fits) }
    }
}
