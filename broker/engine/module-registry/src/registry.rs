//! The versions of modules that are loaded. A version is loaded when it is in use or when it is needed first. If there
//! are many, unused ones are dropped.
//!
//! A module that cannot be loaded affects only its users. Not here: changes of modules (`levada_engine`), and calls
//! (`extension`).
//!
//! The file is long because loading, finding and dropping a version share the same slots.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use levada_access_control::{Access, PermitPool, PermitPoolsByKey};
use levada_engine_errors::ModuleError;
use levada_extension::{
    HostUsage, ModuleDigest, ModuleHost, ModuleLoadError, ModuleTimeLimits, ModuleVersion, Moment, Script,
};
use levada_log::StorageError;
use levada_membership::Metadata;
use levada_metadata::{Image, ModuleImage, ModuleVersionImage, Rollback, Topics, TrialImage, topic_modules};
use levada_model::{ByteBudget, CollectTree, ModuleName, ModuleRef, Tick, Timestamp, limits};
use levada_partition::LogDirectory;
use levada_threads::{Scheduler, WatchedValue, WorkKind, boxed, core_count, random_id, run_blocking};
use parking_lot::{Mutex, RwLock};

use crate::files::ModuleFiles;
use crate::user::LogTraces;

/// Where a node of a cluster gets the modules that its files do not have.
pub trait ModuleSource: Send + Sync {
    /// Reads the bytes of a version, and checks them against its digest.
    fn read<'a>(&'a self, version: &'a ModuleVersionImage) -> BoxFuture<'a, Result<Bytes, ModuleError>>;
}

/// The modules of this node.
pub struct Modules {
    host: Option<Arc<dyn ModuleHost>>,
    directory: Arc<LogDirectory>,
    data_dir: PathBuf,
    pub(crate) metadata: Arc<dyn Metadata>,
    pub(crate) access: Arc<Access>,
    pub(crate) traces: LogTraces,
    /// The scheduler of each `ModuleWork`, so that no job waits for one of another purpose.
    pub(crate) schedulers: [Scheduler; 3],
    source: OnceLock<Weak<dyn ModuleSource>>,
    versions: Mutex<HashMap<ModuleDigest, Arc<VersionSlot>>>,
    /// The topics whose modules were loaded, or could not be.
    followed_topics: Mutex<Topics>,
    /// Counts uses, to find the version that was not used for the longest time.
    uses: AtomicU64,
    /// The next random seed for a call.
    seeds: AtomicU64,
    closing: AtomicBool,
    /// Held while unknown modules are removed, while a file is written, and while an upload begins.
    changing_files: Mutex<()>,
    /// Modules that are being compiled or stored: they are not removed, although no version may have them yet.
    uploading: Mutex<Vec<ModuleDigest>>,
    /// Limits the number of concurrent uploads.
    pub uploads: PermitPool,
    /// Limits the concurrent filtered reads of each module, so that a slow module delays only its own readers.
    pub filtered_reads: PermitPoolsByKey<ModuleName>,
    /// Held by members that join with a module as assignor, and by changes of what the modules' names mean.
    pub joins: Arc<tokio::sync::RwLock<()>>,
    /// The trials that calls of this node have failed, until the metadata have their rollbacks.
    pub rollbacks: WatchedValue<BTreeMap<ModuleName, (TrialImage, Rollback)>>,
}

/// A script that is loaded, but not stored.
pub struct NewScript {
    /// What a version would store.
    pub script: Script,
    /// The script as a module.
    pub version: Arc<dyn ModuleVersion>,
    /// The bytes of its interpreter.
    pub interpreter_wasm: Bytes,
}

/// A version, loaded or not.
#[derive(Default)]
struct VersionSlot {
    /// The loaded version. It is never called itself: calls go to `copies`.
    version: RwLock<Option<Arc<dyn ModuleVersion>>>,
    /// A copy for each module with these bytes, so that modules share no instances, logs, statistics or limits.
    copies: Mutex<HashMap<ModuleName, Arc<dyn ModuleVersion>>>,
    /// Held during a load. Why the last load failed, and when.
    failed: Mutex<Option<(ModuleLoadError, Tick)>>,
    /// Held by one async caller during a load, so that the others do not block threads.
    loading: tokio::sync::Mutex<()>,
    last_use: AtomicU64,
}

impl Modules {
    /// A registry in which no version is loaded. Without a host, no module runs.
    pub fn new(
        host: Option<Arc<dyn ModuleHost>>,
        directory: Arc<LogDirectory>,
        data_dir: PathBuf,
        metadata: Arc<dyn Metadata>,
        access: Arc<Access>,
    ) -> Self {
        let (first, second) = random_id().as_u64_pair();
        Self {
            host,
            directory,
            data_dir,
            metadata,
            access,
            traces: LogTraces::default(),
            schedulers: std::array::from_fn(|_| Scheduler::new(WorkKind::Module, core_count())),
            source: OnceLock::new(),
            versions: Mutex::default(),
            followed_topics: Mutex::default(),
            uses: AtomicU64::new(0),
            seeds: AtomicU64::new(first ^ second),
            closing: AtomicBool::new(false),
            changing_files: Mutex::default(),
            uploading: Mutex::default(),
            uploads: PermitPool::new(limits::MODULE_UPLOADS_MAX, "uploads of this node"),
            filtered_reads: PermitPoolsByKey::new(limits::FILTERED_READS_AT_ONCE_MAX, "reads of the module"),
            joins: Arc::default(),
            rollbacks: WatchedValue::default(),
        }
    }

    /// Sets where missing modules come from. Panics at a second call.
    pub fn set_source(&self, source: Weak<dyn ModuleSource>) {
        assert!(self.source.set(source).is_ok(), "an engine has one source of modules");
    }

    /// The memory for the reads of all clients.
    pub fn read_memory(&self) -> &ByteBudget {
        self.directory.reads()
    }

    /// Makes the modules match the metadata: removes unknown ones, and loads the versions that are in use. Returns
    /// false if the cluster may deliver a missing one later.
    #[boxed]
    pub async fn follow_image(self: Arc<Self>) -> bool {
        let this = self.clone();
        run_blocking(move || (!this.closing.load(Ordering::Acquire)).then(|| this.remove_unknown())).await;
        let image = self.metadata.image();
        let versions = used(&image, &self.followed_topics.lock(), self.now());
        for (digest, version) in versions {
            if self.closing.load(Ordering::Acquire) || self.host.is_none() {
                break;
            }
            // A version that could not be loaded is tried again when a call needs it.
            if self.versions.lock().contains_key(&digest) {
                continue;
            }
            if let Err(error) = self.load_version(&version).await {
                tracing::warn!(%digest, %error, "a module that is in use cannot be loaded");
                if matches!(error, ModuleError::Cluster(_)) {
                    self.versions.lock().remove(&digest);
                    return false;
                }
            }
        }
        *self.followed_topics.lock() = image.topics.clone();
        true
    }

    /// Removes the modules that no version has, and their files: deleted ones, and those of an upload that failed or
    /// was interrupted. If this fails, the files stay until the next change. Blocks.
    pub fn remove_unknown(&self) {
        let _changing = self.changing_files.lock();
        let mut known: BTreeSet<_> = self.uploading.lock().iter().copied().collect_tree();
        let image = self.metadata.image();
        known.extend(image.module_versions().map(|version| version.digest));
        self.versions.lock().retain(|digest, slot| {
            slot.copies.lock().retain(|name, _| image.modules.contains_key(name));
            known.contains(digest)
        });
        match self.files().remove_unknown(&known) {
            Ok(removed) => {
                for digest in removed {
                    tracing::info!(%digest, "the bytes of an unknown module were removed");
                }
            }
            Err(error) => tracing::warn!(%error, "the bytes of unknown modules were not removed"),
        }
        // A module is compiled before its bytes are stored, so the host may have more files.
        if let Some(host) = &self.host {
            host.keep_only(&known);
        }
    }

    /// Keeps a module that no version may have yet, until [`end_upload`](Self::end_upload). Blocks.
    pub fn begin_upload(&self, digest: ModuleDigest) {
        // A removal that is running does not know this module, and would delete its compiled files.
        let _changing = self.changing_files.lock();
        self.uploading.lock().push(digest);
    }

    /// Ends an upload. The module is removed if no version has it. Blocks.
    pub fn end_upload(&self, digest: ModuleDigest) {
        {
            let mut uploading = self.uploading.lock();
            if let Some(index) = uploading.iter().position(|other| *other == digest) {
                uploading.swap_remove(index);
            }
        }
        self.remove_unknown();
    }

    /// Stops loading modules that no call needs.
    pub fn close(&self) {
        self.closing.store(true, Ordering::Release);
    }

    /// What all modules use now; `None` without a host.
    pub fn usage(&self) -> Option<HostUsage> {
        self.host.as_ref().map(|host| host.usage())
    }

    /// The CPU time of each loaded version since it was loaded.
    pub fn cpu_times(&self) -> Vec<(ModuleDigest, Duration)> {
        let slots = self.versions.lock().clone().into_iter();
        slots.map(|(digest, slot)| (digest, slot.copies.lock().values().map(|copy| copy.stats().cpu).sum())).collect()
    }

    /// The own counters of each module on this node, as sums over its loaded versions.
    pub fn counters(&self) -> BTreeMap<ModuleName, BTreeMap<String, u64>> {
        let mut modules = BTreeMap::<_, BTreeMap<_, u64>>::new();
        let slots = self.versions.lock().clone().into_values();
        for (module, copy) in slots.flat_map(|slot| slot.copies.lock().clone()) {
            let sums = modules.entry(module).or_default();
            for (counter, count) in copy.stats().counters {
                let sum = sums.entry(counter).or_default();
                *sum = sum.saturating_add(count);
            }
        }
        modules
    }

    /// The largest time limits of a module on this node.
    pub fn time_limits_max(&self) -> ModuleTimeLimits {
        self.host.as_ref().map_or(ModuleTimeLimits::DEFAULT_MAX, |host| host.time_limits_max())
    }

    /// The time limits that a module has on this node.
    pub fn time_limits(&self, module: &ModuleImage) -> ModuleTimeLimits {
        let limits = ModuleTimeLimits {
            record_ms: module.record_ms.unwrap_or(limits::MODULE_RECORD_MS),
            start_ms: module.start_ms.unwrap_or(limits::MODULE_START_MS),
        };
        limits.at_most(self.time_limits_max())
    }

    /// The copy of a loaded version that a module calls, with the present time limits of the module.
    pub fn copy_for(&self, name: &ModuleName, version: &dyn ModuleVersion) -> Arc<dyn ModuleVersion> {
        let slot = self.slot(version.describe().digest);
        let copy = slot.copies.lock().entry(name.clone()).or_insert_with(|| version.copy()).clone();
        if let Some(module) = self.metadata.image().modules.get(name) {
            copy.set_time_limits(self.time_limits(module));
        }
        copy
    }

    /// The copy that a module has used, if it is loaded.
    pub fn loaded_copy(&self, name: &ModuleName, digest: ModuleDigest) -> Option<Arc<dyn ModuleVersion>> {
        let slot = self.versions.lock().get(&digest)?.clone();
        slot.copies.lock().get(name).cloned()
    }

    /// The host, or [`ModuleError::NoHost`] if this broker runs no modules.
    pub fn host(&self) -> Result<&Arc<dyn ModuleHost>, ModuleError> {
        self.host.as_ref().ok_or(ModuleError::NoHost)
    }

    fn files(&self) -> ModuleFiles<'_> {
        ModuleFiles { storage: &**self.directory.storage(), data_dir: &self.data_dir }
    }

    /// Works like [`resolve`](Self::resolve), but also finds a version that another node has just stored.
    #[boxed]
    pub async fn find(&self, module: &ModuleRef) -> Result<(u32, Arc<ModuleVersionImage>), ModuleError> {
        if self.resolve(module).is_err() && !self.metadata.image().was_always_alone() {
            self.metadata.catch_up().await?;
        }
        self.resolve(module)
    }

    /// The named version, or the active one, with its number.
    pub fn resolve(&self, module: &ModuleRef) -> Result<(u32, Arc<ModuleVersionImage>), ModuleError> {
        let image = self.metadata.image();
        let found = image.modules.get(&module.name).ok_or_else(|| ModuleError::NotFound(module.name.clone()))?;
        let number = module.version.unwrap_or(found.active);
        match found.version(number) {
            Some(version) => Ok((number, version.clone())),
            None => Err(ModuleError::NoVersion { name: module.name.clone(), version: number }),
        }
    }

    /// Whether each name still means this version. It does as long as the caller prevents changes, or holds `joins`.
    pub fn are_active(&self, digests: &[(ModuleRef, ModuleDigest)]) -> bool {
        digests.iter().all(|(module, digest)| self.resolve(module).is_ok_and(|(_, active)| active.digest == *digest))
    }

    /// The named version, or the active one, loaded.
    #[boxed]
    pub async fn version(self: &Arc<Self>, module: &ModuleRef) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        if let Some(version) = self.resolve(module).ok().and_then(|(_, version)| self.loaded(version.digest)) {
            return Ok(self.copy_for(&module.name, &*version));
        }
        let loaded = self.load_version(&self.find(module).await?.1).await;
        let loaded = loaded.map(|version| self.copy_for(&module.name, &*version));
        // The module may have been deleted meanwhile, with its bytes.
        loaded.map_err(|error| self.resolve(module).err().unwrap_or(error))
    }

    /// Loads a version, if it is not loaded. The metadata need not name it yet. Calls need a [copy](Self::copy_for).
    #[boxed]
    pub async fn load_version(
        self: &Arc<Self>,
        version: &Arc<ModuleVersionImage>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        self.host()?;
        let this = self.clone();
        let digest = version.digest;
        let slot = self.slot(version.digest);
        let _loading = slot.loading.lock().await;
        if let Some(version) = self.loaded(digest) {
            return Ok(version);
        }
        if let Some(interpreter) = version.interpreter {
            let interpreter = self.metadata.image().interpreter(interpreter).cloned();
            let interpreter = interpreter.ok_or_else(|| ModuleError::NotFound(ModuleImage::interpreter_name()))?;
            let interpreter = self.load_version(&interpreter).await?;
            let script = Script::from_bytes(&self.wasm(version).await?).expect("the bytes have the digest of a script");
            return run_blocking(move || this.load_with(digest, &|| interpreter.with_script(&script.text))).await;
        }
        let wasm = if self.is_shared(version) { Some(self.wasm(version).await?) } else { None };
        run_blocking(move || this.load(digest, wasm.as_ref())).await
    }

    /// Loads a built module from its bytes, or else from its file. Waits if a load is in progress. Blocks.
    pub fn load(&self, digest: ModuleDigest, wasm: Option<&Bytes>) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        let host = self.host()?;
        self.load_with(digest, &|| {
            host.load(digest, &|| match wasm {
                Some(wasm) => Ok(wasm.clone()),
                None => self.read_file(digest).map_err(|error| io::Error::new(error.source.kind(), error)),
            })
        })
    }

    /// Loads a script with the interpreter of this binary, and stores nothing.
    #[boxed]
    pub async fn load_new_script(&self, text: String) -> Result<NewScript, ModuleError> {
        if text.len() > limits::SCRIPT_BYTES_MAX {
            let got = text.len() as u64;
            let max = limits::SCRIPT_BYTES_MAX as u64;
            return Err(ModuleError::Invalid(ModuleLoadError::Limit { what: "bytes of JavaScript", got, max }));
        }
        let host = self.host()?.clone();
        let loaded = run_blocking(move || -> Result<NewScript, ModuleLoadError> {
            let (interpreter, interpreter_wasm) = host.interpreter()?;
            let version = interpreter.with_script(&text)?;
            Ok(NewScript {
                script: Script { interpreter: interpreter.describe().digest, text },
                version,
                interpreter_wasm,
            })
        });
        loaded.await.map_err(host_error)
    }

    fn load_with(
        &self,
        digest: ModuleDigest,
        load: &dyn Fn() -> Result<Arc<dyn ModuleVersion>, ModuleLoadError>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleError> {
        let slot = self.slot(digest);
        let mut failed = slot.failed.lock();
        if let Some(version) = &*slot.version.read() {
            return Ok(version.clone());
        }
        let now = self.directory.tick();
        if let Some((refusal, at)) = &*failed
            && now.0.saturating_sub(at.0) < limits::MODULE_LOAD_RETRY_MS
        {
            return Err(host_error(refusal.clone()));
        }
        match load() {
            Ok(version) => {
                *failed = None;
                *slot.version.write() = Some(version.clone());
                drop(failed);
                self.drop_unused();
                Ok(version)
            }
            Err(refusal) => {
                *failed = Some((refusal.clone(), now));
                Err(host_error(refusal))
            }
        }
    }

    /// A separate instance of a version for one dry run. If the host has lost files of it, it is compiled again.
    /// Blocks.
    pub fn dry_run_version(&self, version: &dyn ModuleVersion) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        let lost = match version.dry_run() {
            Err(lost @ ModuleLoadError::Host { .. }) => lost,
            other => return other,
        };
        let Some(host) = &self.host else { return Err(lost) };
        let digest = version.describe().digest;
        let stored = self.metadata.image().module_versions().find(|version| version.digest == digest).cloned();
        let digest = stored.and_then(|version| version.interpreter).unwrap_or(digest);
        let wasm = self.read_file(digest).map_err(|error| ModuleLoadError::Host { reason: error.to_string() })?;
        // It may be deleted meanwhile.
        self.begin_upload(digest);
        let version = host.compile(&wasm).and_then(|_| version.dry_run());
        self.end_upload(digest);
        version
    }

    /// Adds a version that was just compiled.
    pub fn add_loaded(&self, digest: ModuleDigest, version: Arc<dyn ModuleVersion>) {
        let slot = self.slot(digest);
        *slot.failed.lock() = None;
        *slot.version.write() = Some(version);
        self.drop_unused();
    }

    /// The bytes of a version. If its file is missing or damaged, the cluster's copy replaces it.
    #[boxed]
    pub async fn wasm(self: &Arc<Self>, version: &ModuleVersionImage) -> Result<Bytes, ModuleError> {
        let this = self.clone();
        let digest = version.digest;
        let file = run_blocking(move || this.read_file(digest)).await;
        if file.is_ok() || !self.is_shared(version) {
            return Ok(file?);
        }
        let wasm = self.source.get().and_then(Weak::upgrade).ok_or(ModuleError::Closing)?.read(version).await?;
        if let Err(error) = self.store_file(digest, wasm.clone()).await {
            tracing::warn!(%digest, %error, "the file of a module was not stored");
        }
        Ok(wasm)
    }

    /// Reads the file of a version. Blocks.
    pub fn read_file(&self, digest: ModuleDigest) -> Result<Bytes, StorageError> {
        self.files().read(digest)
    }

    /// Stores the file of a version durably.
    #[boxed]
    pub async fn store_file(self: &Arc<Self>, digest: ModuleDigest, wasm: Bytes) -> Result<(), StorageError> {
        let this = self.clone();
        run_blocking(move || {
            let _changing = this.changing_files.lock();
            this.files().store(digest, &wasm)
        })
        .await
    }

    /// The time and the random seed for a call. With `text`, the seed depends only on it.
    pub fn moment(&self, text: Option<&[u8]>) -> Moment {
        let seed = match text {
            Some(text) => {
                let [a, b, c, d, e, f, g, h, ..] = ModuleDigest::of(text).0;
                u64::from_be_bytes([a, b, c, d, e, f, g, h])
            }
            // A Weyl sequence: all seeds differ, and consecutive ones differ much.
            None => self.seeds.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed),
        };
        Moment { time: self.now(), seed }
    }

    pub(crate) fn now(&self) -> Timestamp {
        self.directory.now()
    }

    /// A version, if it is loaded.
    fn loaded(&self, digest: ModuleDigest) -> Option<Arc<dyn ModuleVersion>> {
        let versions = self.versions.lock();
        let slot = versions.get(&digest)?;
        slot.last_use.store(self.uses.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
        slot.version.try_read()?.clone()
    }

    /// Whether the source has the bytes of a version, or will get them.
    fn is_shared(&self, version: &ModuleVersionImage) -> bool {
        !version.chunks.is_empty() || !self.metadata.image().was_always_alone()
    }

    fn slot(&self, digest: ModuleDigest) -> Arc<VersionSlot> {
        let slot = self.versions.lock().entry(digest).or_default().clone();
        slot.last_use.store(self.uses.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
        slot
    }

    /// Drops the least recently called of the unused versions, if many versions are loaded.
    fn drop_unused(&self) {
        let mut versions = self.versions.lock();
        if versions.len() <= limits::MODULES_LOADED_UNUSED_MAX {
            return;
        }
        let used = used(&self.metadata.image(), &Topics::default(), self.now());
        let mut unused: Vec<_> = versions.iter().filter(|(digest, _)| !used.contains_key(digest)).collect();
        unused.sort_by_key(|(_, slot)| slot.last_use.load(Ordering::Relaxed));
        let surplus = unused.len().saturating_sub(limits::MODULES_LOADED_UNUSED_MAX);
        let surplus: Vec<_> = unused.into_iter().take(surplus).map(|(digest, _)| *digest).collect();
        surplus.iter().for_each(|digest| drop(versions.remove(digest)));
    }
}

/// The error for a version that the host refuses.
pub fn host_error(refusal: ModuleLoadError) -> ModuleError {
    match refusal {
        ModuleLoadError::Host { reason } => ModuleError::Busy(reason),
        refusal => ModuleError::Invalid(refusal),
    }
}

/// The versions that are active, repeat the calls of a trial, are pinned by a state, or are named by a processor or by
/// a topic that is not in `followed`.
fn used(image: &Image, followed: &Topics, now: Timestamp) -> BTreeMap<ModuleDigest, Arc<ModuleVersionImage>> {
    let active = image.modules.values().filter_map(|module| module.version(module.active));
    let previous = image.modules.values().filter_map(|module| module.version(module.running_trial(now)?.previous));
    let topics = image.topics.changes(followed).filter_map(|(_, _, topic)| topic);
    let of_topics = topics.flat_map(|topic| topic_modules(&topic.config)).map(|(_, module)| module);
    let named = of_topics.chain(image.processors.values().flat_map(|processor| processor.spec.modules().cloned()));
    let named = named.chain(image.pinned_versions().map(|(_, module)| module));
    let named = named.filter_map(|module| image.modules.get(&module.name)?.version(module.version?));
    active.chain(previous).chain(named).map(|version| (version.digest, version.clone())).collect_tree()
}
