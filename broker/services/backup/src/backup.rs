//! Makes a backup: the offsets of groups, then the ranges of offsets of partitions, then an image whose rows reach the
//! ends of these ranges.
//!
//! In this order no group is ahead of the records. Any node may make one: the metadata put all backups in one order.
//! Not here: when backups are made (`schedule`), the moment at which processors agree (`cut`), and their object
//! (`format`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{EngineHandle, UploadTarget};
use levada_log::Removal;
use levada_membership::MetadataError;
use levada_metadata::{BadObject, Command, Image, StoreChange, StoreHealth};
use levada_model::{BackupId, PartitionIndex, Principal, ProcessorName, Timestamp, TopicId, TopicName, ordered};
use levada_object_store::{Store, names};
use levada_threads::{boxed, join_all};

use crate::check::Depth;
use crate::coverage::{Coverage, tier_user_topics};
use crate::cut::OpenCut;
use crate::error::BackupError;
use crate::fit::Fit;
use crate::format::{Backup, Positions, SavedRange};
use crate::health::Health;
use crate::owner::{check_owner, new_id};

/// How long a backup on request waits for uploads.
pub(crate) const BACKUP_WAIT_DEFAULT: Duration = Duration::from_secs(30);
/// How often a backup takes a new number, because that of another request came between.
const ATTEMPTS: usize = 10;
/// How often a backup takes a cut, because a processor has changed during its uploads.
const CUTS_MAX: usize = 3;
/// How long it waits for the uploads after a further cut.
const FURTHER_WAIT_MAX: Duration = Duration::from_secs(10);

/// A backup that was just made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupMade {
    pub id: BackupId,
    /// The backup has all records of tiered topics committed before this time, except in partitions that are behind.
    pub time: Timestamp,
    /// The tiered partitions whose leaders did not upload all these records in time.
    pub behind: Vec<(TopicName, PartitionIndex)>,
    /// The processors that a restore would not continue exactly.
    pub behind_processors: Vec<ProcessorName>,
    /// The missing or damaged objects that it needs.
    pub bad: Vec<BadObject>,
}

/// Makes a backup, and checks that it is whole.
pub(crate) async fn back_up_and_check(
    health: &Health,
    who: &Principal,
    coverage: Coverage,
    wait: Duration,
) -> Result<BackupMade, BackupError> {
    let (made, store) = back_up(health, who, coverage, wait).await?;
    let bad = match health.check_all(&store, Depth::Sizes).await {
        Ok(findings) => findings.bad_objects(),
        Err(error) => {
            tracing::warn!(id = %made.id, %error, "a backup is stored, but the check of its objects failed");
            health.known().bad
        }
    };
    Ok(BackupMade { bad, ..made })
}

/// Makes a backup without a check. It waits for uploads for `wait` at most.
#[boxed]
pub(crate) async fn back_up(
    health: &Health,
    who: &Principal,
    coverage: Coverage,
    wait: Duration,
) -> Result<(BackupMade, Store), BackupError> {
    let engine = &health.engine;
    let store = open_store(engine).await?;
    check_owner(engine, &store).await?;
    let groups = engine.saved_groups().await?;
    let time = engine.latest_time();
    engine.catch_up().await?;
    if coverage == Coverage::AllTopics {
        tier_user_topics(engine, who).await?;
    }
    let mut positions = Positions { saved_ranges: Vec::new(), behind: Vec::new(), groups, cut: None, removals: None };
    let (cut, unreached) = upload(engine, &mut positions, wait).await;
    let added = add_backup(engine, who, &store).await;
    if let (Err(_), Some(cut)) = (&added, &cut) {
        cut.end(engine).await;
    }
    let (id, mut image) = added?;
    if let Some(cut) = cut {
        cut.finish(engine, Arc::make_mut(&mut image), &mut positions).await;
    }
    positions.removals = Some(read_removals(engine, &image).await);
    Arc::make_mut(&mut image).abandon_rebuilds();
    put_modules(engine, &store, &image, &health.known()).await?;

    let behind = note_behind(&image, &mut positions, &unreached);
    // A restore makes a new store row, and the list of backups would grow with their number.
    let backup = Backup { id, time, positions, image: Image { store: None, ..image.without_secrets() } };
    let behind_processors = Fit { backup: &backup.clone().with_tails(), bad: &[] }.behind_processors();
    let backup = backup.put(&store).await?;
    let finished = StoreChange::FinishBackup { store: store.id(), backup };
    engine.propose(&Principal::broker(), Command::ChangeStore(finished)).await?;
    let size_bytes = backup.size_bytes;
    let partitions_behind = behind.len();
    let processors_behind = behind_processors.len();
    tracing::info!(%id, size_bytes, partitions_behind, processors_behind, "a backup was made");
    Ok((BackupMade { id, time, behind, behind_processors, bad: Vec::new() }, store))
}

/// Takes the cut and the saved ranges, and waits for the uploads. Returns the targets that these have not reached.
async fn upload(
    engine: &EngineHandle,
    positions: &mut Positions,
    mut wait: Duration,
) -> (Option<OpenCut>, Vec<UploadTarget>) {
    let mut cuts = 0;
    loop {
        let cut = if needs_cut(&engine.image()) { Some(OpenCut::take(engine, wait).await) } else { None };
        // After the cut, so that the sources reach the positions.
        positions.saved_ranges = read_saved_ranges(engine).await;
        cut.iter().for_each(|cut| cut.replace_in(positions));
        let targets = positions.saved_ranges.iter().filter_map(upload_target).collect();
        let unreached = engine.uploader().upload_to(targets, wait).await;
        cuts += 1;
        let image = engine.image();
        if cuts == CUTS_MAX || cut.as_ref().map_or(!needs_cut(&image), |cut| cut.is_current(&image)) {
            return (cut, unreached);
        }
        if let Some(cut) = cut {
            cut.end(engine).await;
        }
        wait = wait.min(FURTHER_WAIT_MAX);
    }
}

fn needs_cut(image: &Image) -> bool {
    !image.processors.is_empty() || !image.states.is_empty()
}

/// Lists the partitions that are behind, by their ids in the positions, and by their names in the result.
fn note_behind(
    image: &Image,
    positions: &mut Positions,
    unreached: &[UploadTarget],
) -> Vec<(TopicName, PartitionIndex)> {
    let mut behind = Vec::new();
    for (name, topic) in &image.topics {
        for (partition, _) in topic.rows() {
            let mut tails = positions.cut.iter().flat_map(|cut| &cut.tails);
            if positions.saved_range(topic.id, partition).is_some_and(|range| is_behind(image, range, unreached))
                && !tails.any(|(id, index, _)| (*id, *index) == (topic.id, partition))
            {
                positions.behind.push((topic.id, partition));
                behind.push((name.clone(), partition));
            }
        }
    }
    behind
}

/// The store in an image, if the cluster has begun to use one.
pub(crate) fn store_of(engine: &EngineHandle, image: &Image) -> Option<Store> {
    Some(engine.store()?.root.store(image.store.as_ref()?.id))
}

/// Whether the cluster makes backups. The default store stays untouched until a topic needs it.
pub(crate) fn uses_store(engine: &EngineHandle, image: &Image) -> bool {
    engine.store().is_some_and(|store| store.has_url || image.store.is_some() || image.needs_store())
}

async fn open_store(engine: &EngineHandle) -> Result<Store, BackupError> {
    engine.catch_up().await?;
    let store = engine.store().ok_or(BackupError::Unused)?;
    if !uses_store(engine, &engine.image()) {
        return Err(BackupError::Unused);
    }
    match engine.use_store().await {
        Ok(own) => Ok(store.root.store(own.id)),
        Err(reason) => Err(store.root.failure().map_or(BackupError::Unavailable(reason), BackupError::Store)),
    }
}

/// The saved ranges of all partitions, by topic id and partition.
async fn read_saved_ranges(engine: &EngineHandle) -> Vec<SavedRange> {
    let image = engine.image();
    let mut reads = Vec::new();
    for topic in image.topics.values() {
        reads.extend(topic.rows().map(|(partition, _)| SavedRange::read(engine, topic.id, partition)));
    }
    let mut saved_ranges = join_all(reads).await;
    ordered::sort_by_key(&mut saved_ranges, |range| (range.topic, range.partition));
    saved_ranges
}

/// Reads what compaction has removed from the partitions that a restore downloads.
async fn read_removals(engine: &EngineHandle, image: &Image) -> Vec<(TopicId, PartitionIndex, Removal)> {
    let mut reads = Vec::new();
    for topic in image.topics.values().filter(|topic| topic.is_compacted() && image.has_tier(topic.id)) {
        reads.extend(topic.rows().map(|(partition, _)| async move {
            let handle = engine.topic_by_id(topic.id).and_then(|open| open.state().partition(partition).cloned());
            let removal = match handle {
                Some(handle) if handle.try_refresh().await.is_ok() => handle.removal(),
                _ => Removal::unknown(engine.latest_time()),
            };
            (topic.id, partition, removal)
        }));
    }
    let mut removals = join_all(reads).await;
    removals.retain(|(.., removal)| !removal.is_empty());
    removals
}

/// Returns the offset to upload to, or `None` for an empty partition, whose row may never reach the end of its range.
fn upload_target(&SavedRange { topic, partition, log_start, high_watermark, .. }: &SavedRange) -> Option<UploadTarget> {
    (log_start < high_watermark).then_some(UploadTarget { topic, partition, offset: high_watermark })
}

/// `unreached` is sorted as the saved ranges are. The row of a compacted topic can be among them although it ends
/// beyond its saved range.
fn is_behind(image: &Image, range: SavedRange, unreached: &[UploadTarget]) -> bool {
    let is_unreached =
        unreached.binary_search_by_key(&(range.topic, range.partition), |other| (other.topic, other.partition)).is_ok();
    let row = image.tier(range.topic, range.partition);
    row.is_some_and(|row| !range.is_confirmed || is_unreached || row.end.max(range.log_start) < range.high_watermark)
}

/// Adds a backup to the metadata, and returns an image in which it is the newest one. So a later backup has a later
/// image, and what the oldest kept one no longer reaches, none of them does.
async fn add_backup(
    engine: &EngineHandle,
    who: &Principal,
    store: &Store,
) -> Result<(BackupId, Arc<Image>), BackupError> {
    for _ in 0..ATTEMPTS {
        let own = engine.image().store.clone().filter(|own| own.id == store.id());
        let own = own.ok_or_else(BackupError::store_changed)?;
        if own.is_taken_over {
            return Err(BackupError::TakenOver);
        }
        let id = new_id(own.generation, own.last_number() + 1);
        match engine.propose(who, Command::ChangeStore(StoreChange::AddBackup { store: own.id, id })).await {
            Ok(change) if change.image.store.as_ref().is_some_and(|own| own.backups.last() == Some(&id)) => {
                return Ok((id, change.image));
            }
            Ok(_) | Err(MetadataError::Refused(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(BackupError::Conflict("too many other backups are made at the same time; try again".to_owned()))
}

/// Stores the modules of an image that the store does not have, or has damaged.
async fn put_modules(
    engine: &EngineHandle,
    store: &Store,
    image: &Image,
    known: &StoreHealth,
) -> Result<(), BackupError> {
    if image.modules.is_empty() {
        return Ok(());
    }
    let listed = store.list(names::MODULES).await?;
    for (name, module) in &image.modules {
        for version in &module.versions {
            let key = names::module(version.digest);
            let found = listed.binary_search_by(|object| object.key.cmp(&key));
            if found.is_ok_and(|at| listed[at].bytes == version.size_bytes) && !known.is_bad(&key) {
                continue;
            }
            let wasm = engine.module_bytes(version).await.map_err(|error| {
                BackupError::Unavailable(format!(
                    "a backup needs the module {name}, which cannot be read: {error}; if this lasts, upload it again or delete it"
                ))
            })?;
            store.put(&key, wasm).await?;
        }
    }
    Ok(())
}
