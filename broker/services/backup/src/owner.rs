//! Which cluster may write to a store and delete from it. The names in `backups/` decide that, without a conditional
//! PUT.
//!
//! A sweep writes its floor and then looks for claims; a new owner writes its claim and then looks for floors. So at
//! least one of them sees the other, and gives up.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use levada_engine::EngineHandle;
use levada_metadata::{Command, Image, StoreChange, StoreImage};
use levada_model::{BackupId, Principal};
use levada_object_store::Store;
use levada_object_store::names::{self, BackupKind};
use levada_threads::random_id;

use crate::check::{Check, Depth};
use crate::error::{AmbiguousBackup, BackupError, ClaimError};
use crate::format::BackupObject;

/// What a cluster saw when it found that it owns its store.
pub(crate) struct Ownership {
    pub(crate) objects: Vec<BackupObject>,
    /// An image with all changes from before the listing ended.
    pub(crate) image: Arc<Image>,
    /// The store in this image.
    pub(crate) own: Arc<StoreImage>,
}

/// Checks that no other cluster uses the store. If one does, this cluster becomes taken over.
pub(crate) async fn check_owner(engine: &EngineHandle, store: &Store) -> Result<Ownership, BackupError> {
    let objects = BackupObject::list(store).await?;
    // After the listing, so that the image knows each own backup in it.
    engine.catch_up().await?;
    let image = engine.image();
    let own = image.store.clone().filter(|own| own.id == store.id()).ok_or_else(BackupError::store_changed)?;
    if own.is_taken_over {
        return Err(BackupError::TakenOver);
    }
    let Some(foreign) = objects.iter().find(|object| is_foreign(object.id, object.kind, &own)) else {
        return Ok(Ownership { objects, image, own });
    };
    let change = StoreChange::MarkTakenOver { store: own.id, generation: own.generation };
    engine.propose(&Principal::broker(), Command::ChangeStore(change)).await?;
    tracing::error!(
        object = %store.url_of(&foreign.key()),
        "another cluster uses the object store; this one stops uploads, tables, backups and sweeps until `levada store take-over`"
    );
    Err(BackupError::TakenOver)
}

/// Makes this cluster the owner again, if the store still has all that its image reaches.
pub(crate) async fn take_over(engine: &EngineHandle, who: &Principal, store: &Store) -> Result<(), BackupError> {
    match check_owner(engine, store).await {
        Err(BackupError::TakenOver) => {}
        owned => return owned.map(drop),
    }
    let image = engine.image();
    let own = image.store.as_ref().filter(|own| own.id == store.id()).ok_or_else(BackupError::store_changed)?;
    let newest = own.backups.last().copied().unwrap_or(BackupId { generation: own.generation, number: 0, random: 0 });
    let claimed = async {
        check_floors(&BackupObject::list(store).await?, newest)?;
        let findings = Check::new(store, Depth::Sizes, &BTreeSet::new()).topics(&[&image], None, &|_, _| ()).await?;
        // What was bad before is no loss through the other cluster.
        if let Some((bad, _)) = findings.bad.into_iter().find(|(bad, _)| !own.health.is_bad(bad.key())) {
            return Err(ClaimError::Lacks(Box::new(bad)));
        }
        claim(store, newest).await
    };
    let generation = match claimed.await {
        Ok(claim) => claim.generation,
        Err(ClaimError::Store(error)) if !error.is_damage() => return Err(error.into()),
        Err(error @ ClaimError::Contested) => return Err(BackupError::Conflict(error.to_string())),
        Err(error) => {
            return Err(BackupError::Conflict(format!(
                "this cluster cannot take over the object store: {error}; or give up its objects with `levada store forget`"
            )));
        }
    };
    engine.propose(who, Command::ChangeStore(StoreChange::TakeOver { store: own.id, generation })).await?;
    Ok(())
}

/// Begins the highest generation, for a cluster that needs the objects of this backup, and perhaps later ones.
pub(crate) async fn claim(store: &Store, backup: BackupId) -> Result<BackupId, ClaimError> {
    let objects = BackupObject::list(store).await?;
    // Even a claim that is deleted again can stop the present owner.
    check_floors(&objects, backup)?;
    let highest = objects.iter().map(|object| object.id.generation).fold(backup.generation, u64::max);
    let id = new_id(highest.saturating_add(1), 0);
    let claimed = async {
        store.put(&names::backup(id, BackupKind::Claim), Bytes::new()).await?;
        let objects = BackupObject::list(store).await?;
        check_floors(&objects, backup)?;
        let is_contested = objects.iter().any(|other| other.id != id && other.id.generation >= id.generation);
        if is_contested { Err(ClaimError::Contested) } else { Ok(id) }
    };
    let claimed = claimed.await;
    if claimed.is_err() {
        withdraw(store, id).await;
    }
    claimed
}

/// Deletes a claim that no cluster uses.
pub(crate) async fn withdraw(store: &Store, claim: BackupId) {
    if let Err(error) = store.delete(&[names::backup(claim, BackupKind::Claim)]).await {
        tracing::warn!(%error, "an unused claim stays in the object store; a cluster that finds it needs `levada store take-over`");
    }
}

/// Checks that no sweep has begun that may delete an object of this backup.
pub(crate) fn check_floors(objects: &[BackupObject], backup: BackupId) -> Result<(), ClaimError> {
    // Another backup with the same number is that of a copy.
    let mut others = objects.iter().filter(|object| object.kind == BackupKind::Floor && object.id != backup);
    let floor = others.rfind(|floor| !is_before(floor.id, backup));
    floor.map_or(Ok(()), |floor| Err(ClaimError::Swept(floor.id)))
}

/// The backup with this id, or the one with this number that can still be restored.
pub(crate) fn find_backup(objects: &[BackupObject], text: &str) -> Result<Option<BackupObject>, AmbiguousBackup> {
    let has_number = |id: BackupId| text.parse() == Ok(id.number) && check_floors(objects, id).is_ok();
    let backups = objects.iter().filter(|object| object.kind == BackupKind::Backup);
    let found: Vec<_> = backups.filter(|backup| text.parse() == Ok(backup.id) || has_number(backup.id)).collect();
    if found.len() > 1 {
        return Err(AmbiguousBackup(found.iter().map(|backup| backup.id.to_string()).collect()));
    }
    Ok(found.first().copied().copied())
}

/// Compares by generation and number.
pub(crate) fn is_before(id: BackupId, other: BackupId) -> bool {
    (id.generation, id.number) < (other.generation, other.number)
}

pub(crate) fn new_id(generation: u64, number: u64) -> BackupId {
    BackupId { generation, number, random: random_id().as_u64_pair().1 }
}

fn is_foreign(id: BackupId, kind: BackupKind, own: &StoreImage) -> bool {
    if id.generation != own.generation {
        return id.generation > own.generation;
    }
    // A forgotten backup stays until a sweep ends, and one of a paused node can arrive after that.
    let is_forgotten = own.backups.first().is_some_and(|oldest| id.number < oldest.number);
    kind != BackupKind::Claim && !is_forgotten && own.backups.binary_search(&id).is_err()
}

#[cfg(test)]
mod tests {
    use levada_model::StoreId;
    use uuid::Uuid;

    use super::*;

    fn id((generation, number, random): (u64, u64, u64)) -> BackupId {
        BackupId { generation, number, random }
    }

    #[test]
    fn a_name_is_foreign_if_this_cluster_cannot_have_written_it() {
        use BackupKind::{Backup, Claim, Floor};
        let new = StoreImage::new(StoreId(Uuid::nil()), 2);
        let used = StoreImage { backups: vec![id((2, 4, 1)), id((2, 5, 1))], ..new.clone() };
        let cases = [
            ((1, 9, 7), Backup, &used, false),
            ((2, 0, 7), Claim, &new, false),
            ((2, 3, 7), Backup, &used, false),
            ((2, 4, 1), Floor, &used, false),
            ((2, 5, 1), Backup, &used, false),
            ((2, 1, 7), Backup, &new, true),
            ((2, 4, 7), Backup, &used, true),
            ((2, 6, 7), Floor, &used, true),
            ((3, 0, 7), Claim, &used, true),
        ];
        for (name, kind, own, expected) in cases {
            assert_eq!(is_foreign(id(name), kind, own), expected, "{name:?} {kind:?}");
        }
    }
}
