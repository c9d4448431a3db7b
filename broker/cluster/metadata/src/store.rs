//! The object store as a whole: its identity, who owns it, and the backups of this cluster. Not here: the rows of
//! topics (`stored`).

use std::sync::Arc;

use levada_model::{BackupId, StoreId, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

use crate::{Applied, HealthChange, Image, Refusal, StoreHealth};

/// The object store in the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreImage {
    /// The folder of all objects.
    pub id: StoreId,
    /// Counts the owners from 1. The cluster with the highest generation in the store owns it.
    pub generation: u64,
    /// The backups that this cluster has begun in this generation, oldest first. Not all of them exist.
    pub backups: Vec<BackupId>,
    /// The newest backup that was stored.
    pub last_backup: Option<FinishedBackup>,
    /// Whether another cluster uses the store. Then this one publishes and deletes nothing.
    pub is_taken_over: bool,
    /// Deleted topics that had rows, each with the [last number](Self::last_number) at its deletion. A topic that is
    /// being restored counts as deleted until it exists, so a sweep keeps its objects.
    pub deletions: Vec<(TopicId, u64)>,
    /// What checks and sweeps have found.
    #[serde(default, skip_serializing_if = "StoreHealth::is_empty")]
    pub health: StoreHealth,
}

/// A backup that was stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FinishedBackup {
    pub id: BackupId,
    pub time: Timestamp,
    /// The size of its object.
    pub size_bytes: u64,
}

/// A change of the [`StoreImage`]. One that names a store and a generation is refused unless they are current.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum StoreChange {
    /// Begins to use a store, unless the cluster has one.
    Init {
        /// A new id, whose folder has its first object.
        id: StoreId,
    },
    /// Begins a backup, unless the store is taken over.
    AddBackup {
        store: StoreId,
        /// The backup's id, with a higher number than all backups of this cluster.
        id: BackupId,
    },
    /// Reports that a backup is stored.
    FinishBackup { store: StoreId, backup: FinishedBackup },
    /// Forgets the backups and deletions before an own backup, unless the store is taken over.
    ForgetBefore {
        /// The oldest backup that is kept.
        base: BackupId,
    },
    /// Reports that another cluster uses the store.
    MarkTakenOver {
        store: StoreId,
        /// The generation of this cluster.
        generation: u64,
    },
    /// Makes this cluster the owner, without own backups.
    TakeOver {
        store: StoreId,
        /// The generation that it has claimed; higher than its last one.
        generation: u64,
    },
    /// Reports the result of a check or a sweep.
    ChangeHealth {
        store: StoreId,
        /// The result of the check or sweep.
        change: HealthChange,
    },
    /// Keeps the objects of a topic that does not exist yet, for as long as the newest backup is kept.
    ReserveTopic {
        store: StoreId,
        /// A new id.
        topic: TopicId,
    },
    /// Gives up all objects: the rows of all topics become empty.
    Forget {
        /// A new id, whose folder has its first object.
        id: StoreId,
    },
}

impl StoreImage {
    /// A store without own backups.
    pub fn new(id: StoreId, generation: u64) -> Self {
        Self {
            id,
            generation,
            backups: Vec::new(),
            last_backup: None,
            is_taken_over: false,
            deletions: Vec::new(),
            health: StoreHealth::default(),
        }
    }

    /// The number of the newest own backup; 0 without one.
    pub fn last_number(&self) -> u64 {
        self.backups.last().map_or(0, |id| id.number)
    }

    fn is_current(&self, store: StoreId, generation: u64) -> bool {
        (self.id, self.generation) == (store, generation)
    }

    /// Applies a change. Returns `None` if it does not fit the current state.
    fn changed(mut self, change: &StoreChange) -> Option<Self> {
        match *change {
            StoreChange::AddBackup { store, id }
                if self.is_current(store, id.generation) && !self.is_taken_over && id.number > self.last_number() =>
            {
                self.backups.push(id);
            }
            StoreChange::FinishBackup { store, backup } if self.is_current(store, backup.id.generation) => {
                self.last_backup = self.last_backup.filter(|last| last.id > backup.id).or(Some(backup));
            }
            StoreChange::ForgetBefore { base } if self.backups.contains(&base) && !self.is_taken_over => {
                self.backups.retain(|id| *id >= base);
                self.deletions.retain(|(_, number)| *number >= base.number);
            }
            StoreChange::MarkTakenOver { store, generation } if self.is_current(store, generation) => {
                self.is_taken_over = true
            }
            StoreChange::TakeOver { store, generation } if store == self.id && generation > self.generation => {
                self = Self { last_backup: self.last_backup, health: self.health, ..Self::new(store, generation) };
            }
            StoreChange::ChangeHealth { store, ref change } if store == self.id => self.health.apply(change),
            StoreChange::ReserveTopic { store, topic } if store == self.id && !self.is_taken_over => {
                self.deletions.push((topic, self.last_number()));
            }
            StoreChange::Forget { id } if id != self.id => self = Self::new(id, 1),
            _ => return None,
        }
        Some(self)
    }
}

impl Image {
    /// Whether the cluster has a store, and may publish objects there.
    pub fn owns_store(&self) -> bool {
        self.store.as_ref().is_some_and(|store| !store.is_taken_over)
    }

    pub(crate) fn change_store(&mut self, change: &StoreChange) -> Result<Applied, Refusal> {
        let next = match (&self.store, change) {
            (None, StoreChange::Init { id }) => Some(StoreImage::new(*id, 1)),
            (None, _) => None,
            (Some(store), _) => StoreImage::clone(store).changed(change),
        };
        self.store = Some(Arc::new(next.ok_or(Refusal::StoreChanged)?));
        match change {
            // The other owner may have deleted objects that were not published yet.
            StoreChange::TakeOver { .. } => self.fence_writers(),
            StoreChange::Forget { .. } => self.empty_all_rows(),
            _ => (),
        }
        Ok(Applied::Done)
    }
}
