//! The only code that deletes objects: those that the oldest kept backup, the *base*, does not need, and no later image
//! can.
//!
//! Time only selects the base, so a node that pauses anywhere in a sweep deletes nothing wrong. Not here: when it runs
//! (`schedule`).

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::EngineHandle;
use levada_metadata::{Command, Image, StoreChange};
use levada_model::{BackupId, Principal, TopicId};
use levada_object_store::names::{self, BackupKind, Name};
use levada_object_store::{Listed, Store, StoreError};
use levada_threads::join_all;
use uuid::Uuid;

use crate::error::BackupError;
use crate::format::{Backup, CALLS_MAX};
use crate::owner::{Ownership, check_owner, is_before};
use crate::reach::{Row, list_topic};

/// The maximum number of backups that a sweep keeps, whatever their age: the metadata name each one.
pub(crate) const BACKUPS_MAX: usize = 5_000;

/// A sweep whose floor is stored. It needs no tail of a backup: their objects have a version that is not below that of
/// the row.
struct Sweep<'a> {
    engine: &'a EngineHandle,
    store: &'a Store,
    base: Backup,
}

/// Sweeps, if an own backup is older than `keep`. After a failure in one topic it continues with the others.
pub(crate) async fn sweep(engine: &EngineHandle, store: &Store, keep: Duration) -> Result<(), BackupError> {
    let ownership = check_owner(engine, store).await?;
    let Some(base) = select_base(engine, store, &ownership, keep).await? else { return Ok(()) };
    engine.propose(&Principal::broker(), Command::ChangeStore(StoreChange::ForgetBefore { base: base.id })).await?;
    store.put(&names::backup(base.id, BackupKind::Floor), Bytes::new()).await?;
    let sweep = Sweep { engine, store, base };
    let mut deleted = 0;
    let mut failure = None;
    for topic in list_topics(store).await? {
        match sweep.sweep_topic(topic).await {
            Ok(count) => deleted += count,
            Err(BackupError::Store(error)) => failure = Some(error),
            Err(error) => return Err(error),
        }
    }
    deleted += sweep.sweep_backups().await?;
    deleted += store.remove_staging_files(engine.deletion_time()).await?;
    tracing::info!(base = %sweep.base.id, deleted, "the object store was swept");
    failure.map_or(Ok(()), |error| Err(error.into()))
}

impl Sweep<'_> {
    /// Returns the number of deleted objects. One topic at a time, so that the memory does not grow with the whole
    /// store.
    async fn sweep_topic(&self, topic: TopicId) -> Result<usize, BackupError> {
        let rows = Row::all_of(&self.base.image, topic);
        if rows.is_empty() && has_topic(&self.engine.image(), topic) {
            return Ok(0);
        }
        let listed = list_topic(self.store, topic).await?;
        let mut garbage = Vec::new();
        if listed.is_empty() {
            return Ok(0);
        }
        let mut skipped = Vec::new();
        for rows in rows.chunks(CALLS_MAX) {
            for unreached in join_all(rows.iter().map(|row| self.unreached(*row, &listed))).await {
                match unreached {
                    Err(error) if error.is_damage() => skipped.push(error),
                    unreached => garbage.extend(unreached?),
                }
            }
        }
        // After the listing: a later owner may have written some of these objects, and a topic may have been created.
        let Ownership { image, own, .. } = self.confirm().await?;
        // Not before: after a pause of this node, a later sweep may have deleted the manifests of the base.
        for error in skipped {
            tracing::warn!(%error, "the sweep skips a directory");
        }
        let was_there_since_base = has_topic(&self.base.image, topic)
            || has_topic(&image, topic)
            || own.deletions.iter().any(|(deleted, _)| *deleted == topic);
        let has_table = image.table(topic).is_some() || self.base.image.table(topic).is_some();
        garbage.extend(listed.into_iter().map(|object| object.key).filter(|key| match names::parse(key) {
            Some(Name::VersionHint { .. }) => !has_table,
            Some(_) => !was_there_since_base,
            None => false,
        }));
        self.store.delete(&garbage).await?;
        Ok(garbage.len())
    }

    /// The objects that a row of the base does not reach, and that were written for an earlier version of it. No
    /// command can publish them any more. It fails if a file is bad that names others.
    async fn unreached(&self, row: Row<'_>, listed: &[Listed]) -> Result<Vec<String>, StoreError> {
        let older = row.among(listed).iter().filter(|object| match names::parse(&object.key) {
            Some(Name::Tier { version, .. } | Name::Table { version, .. }) => version < row.version(),
            _ => false,
        });
        let mut keys: Vec<_> = older.map(|object| object.key.clone()).collect();
        if keys.is_empty() {
            return Ok(keys);
        }
        let reached = row.reach(self.store).await?;
        if let Some(error) = reached.values().find_map(|needed| needed.error.clone()) {
            return Err(error);
        }
        keys.retain(|key| !reached.contains_key(key));
        Ok(keys)
    }

    async fn sweep_backups(&self) -> Result<usize, BackupError> {
        let objects = self.confirm().await?.objects;
        let keys: Vec<_> =
            objects.iter().filter(|object| is_before(object.id, self.base.id)).map(|object| object.key()).collect();
        self.store.delete(&keys).await?;
        Ok(keys.len())
    }

    /// Checks the owner, and that the base is still the oldest own backup. A later sweep forgets deletions before it
    /// stores its floor, so a restore could still begin that needs those topics.
    async fn confirm(&self) -> Result<Ownership, BackupError> {
        let ownership = check_owner(self.engine, self.store).await?;
        if ownership.own.backups.first() == Some(&self.base.id) {
            Ok(ownership)
        } else {
            Err(BackupError::store_changed())
        }
    }
}

/// The newest own backup that can be read and is old enough.
async fn select_base(
    engine: &EngineHandle,
    store: &Store,
    Ownership { objects, own, .. }: &Ownership,
    keep: Duration,
) -> Result<Option<Backup>, StoreError> {
    let mut old: Vec<BackupId> = Vec::new();
    for object in objects.iter().filter(|object| object.kind == BackupKind::Backup) {
        let Ok(index) = own.backups.binary_search(&object.id) else { continue };
        if own.backups.len() - index < BACKUPS_MAX {
            let Some(summary) = object.summary(store).await? else { continue };
            if i128::from(engine.deletion_time().0) - i128::from(summary.time.0) < keep.as_millis().cast_signed() {
                break;
            }
        }
        old.push(object.id);
    }
    while let Some(id) = old.pop() {
        match Backup::get_without_tails(store, id).await {
            // A later sweep has deleted it since the listing.
            Err(StoreError::Missing { .. }) => {}
            Err(error) if error.is_damage() => tracing::warn!(%error, "a backup cannot be read"),
            read => return read.map(Some),
        }
    }
    Ok(None)
}

/// The topics that have a directory in the store.
async fn list_topics(store: &Store) -> Result<BTreeSet<TopicId>, StoreError> {
    let mut topics = BTreeSet::new();
    for directory in [names::TABLES, names::TIER] {
        topics.extend(
            store.list_directories(directory).await?.iter().filter_map(|id| Uuid::try_parse(id).ok().map(TopicId)),
        );
    }
    Ok(topics)
}

fn has_topic(image: &Image, id: TopicId) -> bool {
    image.topics.by_id(id).is_some()
}
