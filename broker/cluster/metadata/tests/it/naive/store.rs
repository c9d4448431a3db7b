//! The object store, with the tiers and tables of its topics. The versions of their rows have invariants instead of a
//! model.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_metadata::{
    HealthChange, Image, RestoredTopicSpec, Stage, StoreChange, StoreHealth, StoreImage, TableCommit, TierChange,
    TierEntry, TopicImage,
};
use levada_model::{Offset, PartitionIndex, TopicId};

const TIER: &str = "remote.storage.enable";
const TABLE: &str = "iceberg.enable";

#[derive(Clone, Debug, PartialEq)]
struct NaiveTier {
    start: Offset,
    end: Offset,
    manifest: Option<Arc<str>>,
}

#[derive(Clone, Default)]
pub(super) struct NaiveStore {
    store: Option<StoreImage>,
    /// The topics that have or had a tier or a table.
    topics: BTreeSet<TopicId>,
    /// The tiers that have a start.
    tiers: BTreeMap<(TopicId, PartitionIndex), NaiveTier>,
    tables: BTreeMap<TopicId, TableCommit>,
}

impl NaiveStore {
    /// Whether the change is taken.
    pub(super) fn apply(&mut self, change: &StoreChange) -> bool {
        let Some(own) = &mut self.store else {
            let StoreChange::Init { id } = change else { return false };
            self.store = Some(StoreImage::new(*id, 1));
            return true;
        };
        if !allows(own, change) {
            return false;
        }
        match change {
            StoreChange::Init { .. } => unreachable!("it is not allowed"),
            StoreChange::AddBackup { id, .. } => own.backups.push(*id),
            StoreChange::FinishBackup { backup, .. } => {
                if own.last_backup.is_none_or(|last| last.id <= backup.id) {
                    own.last_backup = Some(*backup);
                }
            }
            StoreChange::ForgetBefore { base } => {
                own.backups.retain(|id| id.number >= base.number);
                own.deletions.retain(|(_, number)| *number >= base.number);
            }
            StoreChange::MarkTakenOver { .. } => own.is_taken_over = true,
            StoreChange::TakeOver { generation, .. } => {
                own.generation = *generation;
                own.is_taken_over = false;
                own.backups.clear();
                own.deletions.clear();
            }
            StoreChange::ChangeHealth { change, .. } => change_health(&mut own.health, change),
            StoreChange::ReserveTopic { topic, .. } => {
                own.deletions.push((*topic, own.backups.last().map_or(0, |last| last.number)));
            }
            StoreChange::Forget { id } => {
                *own = StoreImage::new(*id, 1);
                self.tiers.clear();
                self.tables.clear();
            }
        }
        true
    }

    pub(super) fn has_reserved(&self, topic: TopicId) -> bool {
        self.is_owner() && self.store.iter().flat_map(|own| &own.deletions).any(|(id, _)| *id == topic)
    }

    pub(super) fn add_restored(&mut self, spec: &RestoredTopicSpec) {
        self.store.as_mut().expect("it has the reservation").deletions.retain(|(id, _)| *id != spec.id);
        for (partition, row) in (0..).map(PartitionIndex).zip(&spec.partitions) {
            if let Some(start) = row.tier.start {
                let tier = NaiveTier { start, end: row.tier.end, manifest: row.tier.manifest.clone() };
                self.tiers.insert((spec.id, partition), tier);
            }
        }
    }

    /// Returns the number of the entries that are taken.
    pub(super) fn change_tiers(&mut self, entries: &[TierEntry], before: &Image) -> usize {
        let mut taken = Vec::new();
        for entry in entries {
            let key = (entry.topic, entry.partition);
            let Some((_, topic)) = before.topics.by_id(entry.topic) else { continue };
            if !has_tier(topic, entry.partition) {
                continue;
            }
            let earlier = taken.iter().filter(|other| **other == key).count() as u64;
            let is_current = entry.version == before.tier(key.0, key.1).expect("it has a row").version + earlier
                && entry.leader_epoch == topic.partitions[entry.partition.0 as usize].leader_epoch;
            if is_current && let Some(next) = self.next_tier(self.tiers.get(&key), &entry.change, topic) {
                self.tiers.insert(key, next);
                taken.push(key);
            }
        }
        taken.len()
    }

    /// Returns 1 if the commit is taken, and else 0.
    pub(super) fn commit_table(&mut self, id: TopicId, version: u64, commit: &TableCommit, before: &Image) -> usize {
        let has_table = before.topics.by_id(id).is_some_and(|(_, topic)| is_on(topic, TABLE));
        if !self.is_owner() || !has_table || before.table(id).expect("it has a row").version != version {
            return 0;
        }
        self.tables.insert(id, commit.clone());
        1
    }

    /// Forgets what belongs to deleted topics, dropped partitions, and settings that are off.
    pub(super) fn follow_topics(&mut self, image: &Image) {
        let topics: BTreeMap<_, _> = image.topics.values().map(|topic| (topic.id, &**topic)).collect();
        self.tiers.retain(|(id, partition), _| topics.get(id).is_some_and(|topic| has_tier(topic, *partition)));
        self.tables.retain(|id, _| topics.get(id).is_some_and(|topic| is_on(topic, TABLE)));
        if let Some(own) = &mut self.store {
            let number = own.backups.last().map_or(0, |last| last.number);
            own.deletions.extend(self.topics.iter().filter(|id| !topics.contains_key(id)).map(|id| (*id, number)));
        }
        self.topics.retain(|id| topics.contains_key(id));
        self.topics
            .extend(topics.values().filter(|topic| is_on(topic, TIER) || is_on(topic, TABLE)).map(|topic| topic.id));
    }

    pub(super) fn check(&self, image: &Image) {
        assert_eq!(image.store.as_deref(), self.store.as_ref());
        assert_eq!(image.stored.keys().copied().collect::<BTreeSet<_>>(), self.topics);
        for (id, stored) in &image.stored {
            assert_eq!(stored.table.commit.as_ref(), self.tables.get(id));
            for (partition, row) in (0..).map(PartitionIndex).zip(&stored.tiers) {
                let tier = row.start.map(|start| NaiveTier { start, end: row.end, manifest: row.manifest.clone() });
                assert_eq!(tier.as_ref(), self.tiers.get(&(*id, partition)));
            }
        }
    }

    fn is_owner(&self) -> bool {
        self.store.as_ref().is_some_and(|own| !own.is_taken_over)
    }

    fn next_tier(&self, old: Option<&NaiveTier>, change: &TierChange, topic: &TopicImage) -> Option<NaiveTier> {
        match *change {
            TierChange::Publish { start, end, ref manifest, .. } => {
                let grows = old.is_none_or(|old| start >= old.start && end >= old.end);
                let is_whole = start <= end && manifest.is_some() == (start < end);
                let is_taken = self.is_owner() && is_whole && (grows || topic.is_compacted());
                is_taken.then(|| NaiveTier { start, end, manifest: manifest.clone() })
            }
            TierChange::RaiseStart { start } => match old {
                Some(old) if start <= old.start => None,
                Some(old) if start < old.end => Some(NaiveTier { start, ..old.clone() }),
                _ => Some(NaiveTier { start, end: start, manifest: None }),
            },
        }
    }
}

/// No version falls. It rises with each change of its row, of its topic or of the owner, so that no earlier writer can
/// publish.
pub(super) fn check_versions(before: &Image, after: &Image) {
    let [old_owner, owner] =
        [before, after].map(|image| image.store.as_ref().map(|store| (store.id, store.generation)));
    for (id, new) in &after.stored {
        let Some(old) = before.stored.get(id) else { continue };
        let [old_topic, topic] = [before, after].map(|image| image.topics.by_id(*id).expect("rows have a topic").1);
        let must_rise = (old_owner.is_some() && old_owner != owner)
            || (&old_topic.config, old_topic.active_count()) != (&topic.config, topic.active_count());
        assert!(new.table.version > old.table.version || (new.table == old.table && !must_rise), "{old:?}, {new:?}");
        assert!(new.tiers.len() >= old.tiers.len());
        for (old, new) in old.tiers.iter().zip(&new.tiers) {
            assert!(new.version > old.version || (new == old && !must_rise), "{old:?} became {new:?}");
        }
    }
}

fn allows(own: &StoreImage, change: &StoreChange) -> bool {
    let current = (own.id, own.generation);
    match *change {
        StoreChange::Init { .. } => false,
        StoreChange::AddBackup { store, id } => {
            let is_newest = id.number > 0 && own.backups.iter().all(|other| other.number < id.number);
            (store, id.generation) == current && !own.is_taken_over && is_newest
        }
        StoreChange::FinishBackup { store, backup } => (store, backup.id.generation) == current,
        StoreChange::ForgetBefore { base } => own.backups.contains(&base) && !own.is_taken_over,
        StoreChange::MarkTakenOver { store, generation } => (store, generation) == current,
        StoreChange::TakeOver { store, generation } => store == own.id && generation > own.generation,
        StoreChange::ChangeHealth { store, .. } => store == own.id,
        StoreChange::ReserveTopic { store, .. } => store == own.id && !own.is_taken_over,
        StoreChange::Forget { id } => id != own.id,
    }
}

fn change_health(health: &mut StoreHealth, change: &HealthChange) {
    match change {
        HealthChange::Checked { whole, judged, bad } => {
            for path in judged.iter().chain(bad.iter().map(|object| &object.path)) {
                health.bad.retain(|object| object.path != *path);
            }
            health.bad.extend_from_slice(bad);
            health.last_check = whole.or(health.last_check);
        }
        HealthChange::Swept(time) => {
            health.swept_at = Some(*time);
            health.sweep_error = None;
        }
        HealthChange::SweepFailed(error) => health.sweep_error = Some(error.clone()),
    }
}

fn is_on(topic: &TopicImage, setting: &str) -> bool {
    topic.config.get(setting).is_some_and(|value| *value == true)
}

fn has_tier(topic: &TopicImage, partition: PartitionIndex) -> bool {
    is_on(topic, TIER) && topic.partitions.get(partition.0 as usize).is_some_and(|row| row.stage != Stage::Dropped)
}
