//! Finds the backup from which a topic is restored. Not here: its records (`copy`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use levada_metadata::{TierRow, TopicImage};
use levada_model::{BackupId, Offset, PartitionIndex};
use levada_object_store::names::BackupKind;
use levada_object_store::{Store, StoreError};

use super::{RestoreTopic, RestoreTopicError};
use crate::error::BackupError;
use crate::fit::Fit;
use crate::format::Backup;
use crate::owner::{Ownership, check_floors, find_backup};

/// A topic with a tier in a backup.
pub(super) struct Source {
    pub(super) backup: Backup,
    pub(super) topic: Arc<TopicImage>,
    /// Why the user may have meant another backup.
    pub(super) warnings: Vec<String>,
}

impl Source {
    /// The requested backup, or the newest one with records of the topic, or else the newest one in which it has a
    /// tier.
    pub(super) async fn find(
        store: &Store,
        ownership: &Ownership,
        request: &RestoreTopic,
    ) -> Result<Self, RestoreTopicError> {
        let name = &request.source;
        let mut warnings = Vec::new();
        let mut others = BTreeSet::new();
        let mut without_tier = false;
        let mut empty: Option<Self> = None;
        for id in select_backups(ownership, request.backup.as_deref())? {
            let backup = match Backup::get(store, id).await {
                Err(error) if error.is_damage() && request.backup.is_none() => {
                    warnings.push(format!("the newer backup {id} cannot be read"));
                    continue;
                }
                backup => backup?,
            };
            let Some(topic) = backup.image.topics.get(name).cloned() else {
                others.extend(backup.image.topics.keys().filter(|name| !name.is_internal()).cloned());
                continue;
            };
            if !backup.image.has_tier(topic.id) {
                without_tier = true;
                continue;
            }
            let mut source = Self { backup, topic, warnings: warnings.clone() };
            if without_tier {
                source.warnings.push(format!("newer backups have no records of {name}, because it had no tier then"));
            }
            if source.topic.rows().all(|(partition, _)| source.offsets(partition).is_empty()) {
                source.warnings.push(format!("the restored topic is empty, as {name} is in this backup"));
                empty.get_or_insert(source);
                continue;
            }
            if let Some(empty) = &empty {
                source.warnings.push(format!("{name} is empty in newer backups, such as {}", empty.backup.id));
            }
            if request.backup.is_none() {
                source.warn_of_namesake(store, ownership, request).await?;
            }
            return Ok(source);
        }
        if let Some(source) = empty {
            return Ok(source);
        }
        let topic = name.clone();
        let backup = request.backup.clone();
        if without_tier {
            return Err(RestoreTopicError::NoTier { topic, backup });
        }
        Err(RestoreTopicError::NoTopic { topic, backup, others })
    }

    /// The row of a partition that has objects.
    pub(super) fn row(&self, partition: PartitionIndex) -> Option<&TierRow> {
        self.backup.image.tier(self.topic.id, partition).map(Arc::as_ref).filter(|row| row.manifest.is_some())
    }

    /// The offsets that the backup has of a partition. If all records are lost, the empty range lies after them.
    ///
    /// No processor comes back with the topic, so a sink does not have to end with its saved range.
    pub(super) fn offsets(&self, partition: PartitionIndex) -> Range<Offset> {
        let fit = Fit { backup: &self.backup, bad: &[] };
        let start = fit.offsets(&self.topic, partition).start;
        let saved_end = self.saved_offsets(partition).end;
        match self.row(partition).filter(|row| row.end > start) {
            Some(row) => start..row.end,
            None => start.max(saved_end)..start.max(saved_end),
        }
    }

    /// The log start and the high watermark of a partition at the time of the backup.
    pub(super) fn saved_offsets(&self, partition: PartitionIndex) -> Range<Offset> {
        Fit { backup: &self.backup, bad: &[] }.saved_offsets(&self.topic, partition)
    }

    /// The bytes that a restore writes to the disk.
    pub(super) fn local_bytes(&self) -> u64 {
        if !self.topic.is_compacted() {
            return 0;
        }
        self.topic.rows().filter_map(|(partition, _)| self.row(partition)).map(|row| row.bytes).sum()
    }

    /// Producers often create a deleted topic again, and the newest backup then has their new topic. The last backup
    /// before each deletion shows whether that has happened.
    async fn warn_of_namesake(
        &mut self,
        store: &Store,
        ownership: &Ownership,
        request: &RestoreTopic,
    ) -> Result<(), StoreError> {
        let own = &ownership.own;
        let last_before_deletions =
            own.backups.iter().filter(|id| own.deletions.iter().any(|(_, number)| *number == id.number));
        for &id in last_before_deletions.rev().filter(|id| **id < self.backup.id) {
            let image = match Backup::get(store, id).await {
                Err(error) if error.is_damage() => continue,
                backup => backup?.image,
            };
            if image.topics.get(&request.source).is_some_and(|topic| topic.id != self.topic.id) {
                self.warnings.push(format!(
                    "{} was deleted and created again, and this is the later topic; the backup {id} has the earlier topic",
                    request.source
                ));
                break;
            }
        }
        Ok(())
    }
}

/// The backups to search, newest first.
fn select_backups(ownership: &Ownership, requested: Option<&str>) -> Result<Vec<BackupId>, RestoreTopicError> {
    let objects = &ownership.objects;
    let backups = objects.iter().rev().filter(|object| object.kind == BackupKind::Backup).map(|object| object.id);
    let kept: Vec<_> = backups.take_while(|id| check_floors(objects, *id).is_ok()).collect();
    let Some(text) = requested else { return Ok(kept) };
    let found = find_backup(objects, text).map_err(|error| BackupError::Conflict(error.to_string()))?;
    match found.filter(|backup| kept.contains(&backup.id)) {
        Some(backup) => Ok(vec![backup.id]),
        None => Err(RestoreTopicError::NoBackup { kept }),
    }
}
