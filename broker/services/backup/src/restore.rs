//! Builds the data directory of a new cluster from a backup.
//!
//! The claim stops the old cluster, so it comes after all that can fail slowly: the check, and the downloads. The
//! metadata come last: no broker starts from half a restore. Not here: what the new cluster has (`plan`).

mod plan;
mod report;
mod trim;

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::try_join_all;
use levada_engine::NewDirectory;
use levada_log::{Storage, StorageError};
use levada_metadata::{FinishedBackup, HealthChange, ObjectKind, StoreImage};
use levada_model::{Clock, CollectTree, ModuleDigest, StoreId, Timestamp};
use levada_object_store::names::BackupKind;
use levada_object_store::{Entry, Store, StoreError, StoreRoot, Tier};
use levada_tables::without_objects;
use levada_threads::{boxed, join_all, run_blocking};

use self::plan::{Download, Plan};
pub use self::report::{BehindPartition, OpenTrial, RestoreReport, UnfitProcessor};
use self::trim::Trim;
use crate::check::{Check, Depth, get_module};
use crate::error::RestoreError;
use crate::fit::Fit;
use crate::format::{self, Backup, BackupObject, CALLS_MAX};
use crate::owner::{check_floors, claim, find_backup, withdraw};
use crate::reach::manifest_facts;

/// What an empty data directory may have: its lock, the folder of a file system's root, the default store, and the
/// metadata that a failed restore did not finish.
const HARMLESS_NAMES: [&str; 4] = ["levada.lock", "lost+found", "store", "metadata.redb.new"];
/// The maximum number of partitions that are downloaded at the same time. Each has one object in memory.
const DOWNLOADS_MAX: usize = 4;
/// The maximum number of backups that are read to find a complete one: those of a day, with the default interval.
const SEARCHED_BACKUPS_MAX: usize = 150;

/// What to restore, and where.
pub struct RestoreOptions {
    /// The URL of the store.
    pub store: StoreRoot,
    /// Needed if the URL has several stores.
    pub store_id: Option<StoreId>,
    /// The id or the number of a backup. None: the newest backup.
    pub backup: Option<String>,
    pub storage: Arc<dyn Storage>,
    /// An empty or missing directory within the storage.
    pub data_dir: PathBuf,
    /// The time of day.
    pub clock: Arc<dyn Clock>,
    /// Whether to end after the check. A dry run writes nothing, and does not read the data directory.
    pub dry_run: bool,
    /// Whether the check reads all bytes. Otherwise it reads the manifests and what is downloaded, and compares the
    /// other sizes.
    pub reads_all: bool,
    /// Whether it restores the rest if objects are missing or damaged.
    pub skips_damaged: bool,
}

/// The progress of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreProgress {
    pub step: RestoreStep,
    /// The finished part of the step.
    pub done: u64,
    /// The whole step.
    pub total: u64,
}

/// The steps of a restore that can take long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStep {
    /// Checks the objects; counts partitions and tables.
    Check,
    /// Downloads modules, compacted topics and the states of processors; counts bytes.
    Download,
}

type OnProgress<'a> = &'a (dyn Fn(RestoreProgress) + Sync);

/// A restore that writes its directory.
struct Writer<'a> {
    store: &'a Store,
    plan: Arc<Plan>,
    directory: Arc<NewDirectory>,
    progress: OnProgress<'a>,
    downloaded_bytes: AtomicU64,
    skips_damaged: bool,
    now: Timestamp,
}

/// The id of a store, and its readable backups, newest first.
#[boxed]
pub async fn list_backups(
    root: &StoreRoot,
    id: Option<StoreId>,
) -> Result<(StoreId, Vec<FinishedBackup>), RestoreError> {
    let store = select_store(root, id).await?;
    Ok((store.id(), format::summaries(&store).await?))
}

/// Fills a data directory, which then starts as node 1 of a new cluster. That cluster owns the store.
///
/// # Errors
/// See [`RestoreError`]. The directory is then empty again.
#[boxed]
pub async fn restore(options: RestoreOptions, progress: OnProgress<'_>) -> Result<RestoreReport, RestoreError> {
    let RestoreOptions { store, store_id, backup, storage, data_dir, clock, dry_run, reads_all, skips_damaged } =
        options;
    if !dry_run && let Some(name) = used_names(&*storage, &data_dir)?.into_iter().min() {
        return Err(RestoreError::NotEmpty { data_dir, name });
    }
    let store = select_store(&store, store_id).await?;
    let object = select_backup(&store, backup).await?;
    // A restore that skips nothing checks its downloads while it makes them.
    let mut depth = if dry_run || skips_damaged { Depth::Downloads } else { Depth::Sizes };
    if reads_all {
        depth = Depth::All;
    }
    let mut plan = read_plan(&store, &object, depth, progress).await?;
    if depth == Depth::Sizes && !plan.report.bad_objects.is_empty() {
        plan = read_plan(&store, &object, Depth::Downloads, progress).await?;
    }
    if !skips_damaged && !plan.report.bad_objects.is_empty() {
        return Err(RestoreError::Incomplete { backup: object.id, bad: plan.report.bad_objects });
    }
    if !plan.report.is_complete {
        plan.report.newest_complete_backup = find_complete(&store).await?;
    }
    if dry_run {
        return Ok(plan.report);
    }
    let mut rows = Vec::new();
    for trims in plan.trims.chunks(DOWNLOADS_MAX) {
        rows.extend(try_join_all(trims.iter().map(|trim| trim.write(&store))).await?);
    }
    plan.set_trimmed(rows);
    let now = clock.now();
    plan.continue_trials(now);
    let plan = Arc::new(plan);
    let directory = Arc::new(run_blocking(move || NewDirectory::create(storage, data_dir, clock)).await?);
    let writer = Writer {
        store: &store,
        plan,
        directory: directory.clone(),
        progress,
        downloaded_bytes: 0.into(),
        skips_damaged,
        now,
    };
    let written = writer.write().await;
    if written.is_err() {
        run_blocking(move || directory.clear()).await;
    }
    if let Err(RestoreError::Store(error)) = &written
        && error.is_damage()
    {
        let bad = read_plan(&store, &object, Depth::Downloads, progress).await?.report.bad_objects;
        if !bad.is_empty() {
            return Err(RestoreError::Incomplete { backup: object.id, bad });
        }
    }
    written
}

impl Writer<'_> {
    async fn write(&self) -> Result<RestoreReport, RestoreError> {
        self.count_bytes(0);
        for (digest, _) in &self.plan.modules {
            self.download_module(*digest).await?;
        }
        for downloads in self.plan.downloads.chunks(DOWNLOADS_MAX) {
            // All end before an error is returned, so that none writes to the directory after it is cleared.
            join_all(downloads.iter().map(|download| self.download_log(download)))
                .await
                .into_iter()
                .collect::<Result<(), _>>()?;
        }
        let plan = self.plan.clone();
        let directory = self.directory.clone();
        run_blocking(move || directory.store_groups(&plan.image, &plan.positions.groups, &|at| plan.end_of(at)))
            .await?;

        let claim = claim(self.store, self.plan.report.backup).await?;
        if let Err(error) = self.write_metadata(claim.generation).await {
            withdraw(self.store, claim).await;
            return Err(error);
        }
        Ok(RestoreReport { cluster_id: Some(self.plan.image.cluster_id), ..self.plan.report.clone() })
    }

    /// The new cluster knows the skipped objects, and its tables go without their bad files.
    async fn write_metadata(&self, generation: u64) -> Result<(), RestoreError> {
        let mut image = self.plan.image.clone();
        let bad = &self.plan.report.bad_objects;
        let mut own =
            StoreImage { last_backup: Some(self.plan.backup), ..StoreImage::new(self.store.id(), generation) };
        if !bad.is_empty() {
            own.health.apply(&HealthChange::checked(Some(self.now), Vec::new(), bad));
        }
        image.store = Some(Arc::new(own));
        let files = bad.iter().filter(|bad| bad.kind == ObjectKind::Table);
        let keys = files.clone().map(|bad| bad.key().to_owned()).collect_tree();
        for name in files.filter_map(|bad| bad.topic.as_ref()).collect_tree::<BTreeSet<_>>() {
            let topic = image.topics[name].id;
            let stored = Arc::make_mut(image.stored.get_mut(&topic).expect("the check has found its row"));
            stored.table = Arc::new(without_objects(self.store, topic, &stored.table, &keys, self.now).await?);
        }
        let directory = self.directory.clone();
        Ok(run_blocking(move || directory.finish(&image)).await?)
    }

    async fn download_module(&self, digest: ModuleDigest) -> Result<(), RestoreError> {
        let Some(wasm) = self.unless_skipped(get_module(self.store, digest).await)? else { return Ok(()) };
        self.count_bytes(wasm.len() as u64);
        let directory = self.directory.clone();
        Ok(run_blocking(move || directory.store_module(digest, &wasm)).await?)
    }

    /// The offsets of a skipped object become a gap in the log.
    async fn download_log(&self, download: &Download) -> Result<(), RestoreError> {
        let Download { topic, partition, row, start } = download.clone();
        let tier = self.store.tier(topic.id, partition);
        let removal = self.plan.positions.removal(topic.id, partition, self.now);
        let mut objects = self.list_objects(&tier, download).await?;
        // A manifest lists truncated objects until the next upload.
        objects.retain(|object| object.end > start);
        let base = objects.first().map_or(start, |first| first.base);
        let directory = self.directory.clone();
        let mut log = run_blocking(move || directory.create_log(&topic, partition, base)).await?;
        if objects.is_empty() {
            let end = row.end;
            let epoch = row.last_epoch.unwrap_or_default();
            log = run_blocking(move || log.append_lost(end, epoch).map(|()| log)).await?;
        }
        let mut left = row.bytes;
        for object in objects {
            let chunk = self.unless_skipped(tier.download(&object).await)?;
            if let Some(chunk) = &chunk {
                log.note_removal(removal.within(&chunk.batches));
            }
            let appended = run_blocking(move || match chunk {
                Some(chunk) => log.append(chunk, object.last_append).map(|()| log),
                None => log.append_lost(object.end, object.last_epoch).map(|()| log),
            });
            log = appended.await?;
            self.count_bytes(object.bytes.min(left));
            left = left.saturating_sub(object.bytes);
        }
        if left > 0 {
            self.count_bytes(left);
        }
        Ok(run_blocking(move || log.close(start)).await?)
    }

    /// Lists a partition's objects. The list is empty if a bad manifest is skipped and the footers cannot replace it.
    async fn list_objects(&self, tier: &Tier, download: &Download) -> Result<Vec<Entry>, StoreError> {
        let Some(facts) = manifest_facts(&download.row, self.now) else { return Ok(Vec::new()) };
        match self.unless_skipped(tier.objects(&facts.name).await)? {
            Some(objects) => Ok(objects),
            None => Ok(tier.find_listed(&facts).await?.unwrap_or_default()),
        }
    }

    fn unless_skipped<T>(&self, read: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
        match read {
            Err(error) if error.is_damage() && self.skips_damaged => Ok(None),
            read => read.map(Some),
        }
    }

    fn count_bytes(&self, bytes: u64) {
        let done = self.downloaded_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        (self.progress)(RestoreProgress { step: RestoreStep::Download, done, total: self.plan.report.download_bytes });
    }
}

async fn select_store(root: &StoreRoot, requested: Option<StoreId>) -> Result<Store, RestoreError> {
    let found = root.store_ids().await?;
    match (requested, &found[..]) {
        (None, [id]) => Ok(root.store(*id)),
        (Some(id), _) if found.contains(&id) => Ok(root.store(id)),
        _ => Err(RestoreError::StoreChoice { url: root.url().to_owned(), requested, found }),
    }
}

async fn select_backup(store: &Store, requested: Option<String>) -> Result<BackupObject, RestoreError> {
    let objects = BackupObject::list(store).await?;
    let found = match &requested {
        Some(text) => find_backup(&objects, text)?,
        None => objects.iter().rfind(|object| object.kind == BackupKind::Backup).copied(),
    };
    let Some(object) = found else {
        return Err(requested.map_or_else(|| RestoreError::NoBackups(store.url_of("")), RestoreError::NoSuchBackup));
    };
    check_floors(&objects, object.id)?;
    Ok(object)
}

/// Reads a backup, and checks its objects. The report of the plan has the bad ones.
#[boxed]
async fn read_plan(
    store: &Store,
    object: &BackupObject,
    depth: Depth,
    progress: OnProgress<'_>,
) -> Result<Plan, RestoreError> {
    let mut suspects = BTreeSet::new();
    let (mut findings, backup) = Check::new(store, depth, &suspects).backup(object.id).await?;
    let Some(backup) = backup else {
        return Err(RestoreError::Incomplete { backup: object.id, bad: findings.bad_objects() });
    };
    for trims in Trim::list(Fit { backup: &backup, bad: &[] }).chunks(CALLS_MAX) {
        suspects.extend(try_join_all(trims.iter().map(|trim| trim.last_key(store))).await?.into_iter().flatten());
    }
    let check = Check::new(store, depth, &suspects);
    let progress = &|done, total| progress(RestoreProgress { step: RestoreStep::Check, done, total });
    findings.add(check.topics(&[&backup.image], None, progress).await?);
    findings.add(check.modules(&backup.image).await?);
    let plan = Plan::new(store.id(), &backup, object.size_bytes, &findings.bad_objects());
    Ok(plan.map_err(|refusal| store.damaged(&object.key(), refusal))?)
}

/// The newest backup that can be restored, and in which nothing is behind. Its objects are not checked.
async fn find_complete(store: &Store) -> Result<Option<FinishedBackup>, StoreError> {
    let objects = BackupObject::list(store).await?;
    let kept = objects
        .iter()
        .rev()
        .filter(|object| object.kind == BackupKind::Backup && check_floors(&objects, object.id).is_ok());
    for &BackupObject { id, size_bytes, .. } in kept.take(SEARCHED_BACKUPS_MAX).collect::<Vec<_>>() {
        match Backup::get(store, id).await {
            Ok(backup) if (Fit { backup: &backup, bad: &[] }).is_complete() => {
                return Ok(Some(FinishedBackup { id, time: backup.time, size_bytes }));
            }
            Err(error) if !error.is_damage() => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}

/// The names in a data directory that an empty one does not have.
fn used_names(storage: &dyn Storage, data_dir: &Path) -> Result<Vec<String>, StorageError> {
    let mut names = match storage.list(data_dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        names => names.map_err(StorageError::at("list", data_dir))?,
    };
    names.retain(|name| !HARMLESS_NAMES.contains(&name.as_str()));
    Ok(names)
}
