//! A module with a config, for async callers. A call runs on a thread of the host, with the version that is active at
//! that moment.

use std::sync::Arc;
use std::time::Duration;

use levada_engine_errors::ModuleError;
use levada_extension::{
    Aggregator, Assignor, CallBatch, ModuleBusy, ModuleCallError, ModuleConfigError, ModuleDigest, ModuleVersion,
    ModuleWork, Partitioner, Stateful, Transform, Verdict,
};
use levada_model::{ModuleRef, Principal, limits};
use levada_threads::boxed;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::registry::Modules;
use crate::trial::{Emits, OnTrial, Trial};
use crate::user::{ModuleUser, hash};
use crate::verdicts::{JudgedFront, judge_front};

/// An extension point that a module can have.
pub trait FromModule: Send + Sync + 'static {
    /// Creates the extension from a version of a module. Blocks.
    fn create(version: &dyn ModuleVersion, module: &ModuleRef, config: &str) -> Result<Arc<Self>, ModuleConfigError>;

    /// The extension that repeats failed calls; `None` if calls of this kind are not repeated.
    fn repeating(_: OnTrial<Self>) -> Option<Arc<Self>> {
        None
    }
}

impl FromModule for dyn Partitioner {
    fn create(version: &dyn ModuleVersion, _: &ModuleRef, config: &str) -> Result<Arc<Self>, ModuleConfigError> {
        version.partitioner(config)
    }
}

impl FromModule for dyn Transform {
    fn create(version: &dyn ModuleVersion, _: &ModuleRef, config: &str) -> Result<Arc<Self>, ModuleConfigError> {
        version.transform(config)
    }

    fn repeating(on_trial: OnTrial<Self>) -> Option<Arc<Self>> {
        Some(Arc::new(on_trial))
    }
}

impl FromModule for dyn Aggregator {
    fn create(version: &dyn ModuleVersion, _: &ModuleRef, config: &str) -> Result<Arc<Self>, ModuleConfigError> {
        version.aggregator(config)
    }
}

impl FromModule for dyn Stateful {
    fn create(version: &dyn ModuleVersion, _: &ModuleRef, config: &str) -> Result<Arc<Self>, ModuleConfigError> {
        version.stateful(config)
    }

    fn repeating(on_trial: OnTrial<Self>) -> Option<Arc<Self>> {
        Some(Arc::new(on_trial))
    }
}

impl FromModule for dyn Assignor {
    fn create(version: &dyn ModuleVersion, module: &ModuleRef, config: &str) -> Result<Arc<Self>, ModuleConfigError> {
        version.assignor(&format!("module:{module}"), config)
    }
}

/// A module with a config.
pub struct Extension<E: ?Sized> {
    module: ModuleRef,
    config: Arc<str>,
    config_hash: u64,
    emits: Emits,
    /// The last one that was created, and from which version.
    created: Mutex<Option<(VersionId, Arc<E>)>>,
}

/// The digest and the address of a version. One that is loaded again has another address, and only that one gets new
/// limits.
type VersionId = (ModuleDigest, usize);

impl<E: FromModule + ?Sized> Extension<E> {
    /// Loads nothing: the first call does.
    pub fn new(module: ModuleRef, config: &str) -> Self {
        Self {
            module,
            config: config.into(),
            config_hash: hash(config),
            emits: Emits::default(),
            created: Mutex::default(),
        }
    }

    /// Sets which records the caller of a transform accepts. A trial must know which results are failures.
    #[must_use]
    pub fn emitting(self, emits: Emits) -> Self {
        Self { emits, ..self }
    }

    /// Returns which records the caller accepts.
    pub fn emits(&self) -> &Emits {
        &self.emits
    }

    /// The module as it was named, with or without a version.
    pub fn module(&self) -> &ModuleRef {
        &self.module
    }

    /// The config, as JSON text.
    pub fn config(&self) -> &str {
        &self.config
    }

    /// Checks whether the active version has this extension point and accepts the config. Returns its digest. During a
    /// trial, the previous version must do so too, except for a read.
    #[boxed]
    pub async fn check(
        self: &Arc<Self>,
        modules: &Arc<Modules>,
        who: &Principal,
        work: ModuleWork,
    ) -> Result<ModuleDigest, ModuleError> {
        self.check_version(modules, modules.version(&self.module).await?, who, work).await
    }

    /// Works like `check`, for a version that is loaded.
    #[boxed]
    pub async fn check_version(
        self: &Arc<Self>,
        modules: &Arc<Modules>,
        version: Arc<dyn ModuleVersion>,
        who: &Principal,
        work: ModuleWork,
    ) -> Result<ModuleDigest, ModuleError> {
        // Not in the host: the rules of a processor's module make its config longer.
        if self.config.len() > limits::MODULE_CONFIG_BYTES_MAX {
            let detail =
                format!("it has {} bytes; at most {} are allowed", self.config.len(), limits::MODULE_CONFIG_BYTES_MAX);
            return Err(config_error(self.module.clone(), ModuleConfigError::Schema { detail }));
        }
        let digest = version.describe().digest;
        let user = modules.user(who, Arc::default()).of_config(self.config_hash);
        let trial = match work {
            ModuleWork::Read => None,
            _ => user.trial(&self.module, &*version).await?,
        };
        let this = self.clone();
        let versions = [version.clone()];
        let created = user.run(&versions, work, move || {
            this.create(&*version)?;
            trial.map_or(Ok(()), |trial| {
                trial.check_previous(|old| E::create(old, &this.module, &this.config).map(drop))
            })
        });
        let created = created.await;
        let created = created.map_err(|busy| ModuleError::Busy(busy.reason))?;
        created.map_err(|error| config_error(self.module.clone(), error))?;
        Ok(digest)
    }

    /// Calls the module in one job on a thread of the host. `call` also gets the version.
    ///
    /// # Errors
    /// Also when the module was deleted or cannot be loaded; and [`ModuleCallError::Busy`] after `MODULE_WAIT_MS_MAX`.
    /// The module's own deadlines count its CPU time, not how long it waits for others.
    pub async fn call<R: Send + 'static>(
        self: &Arc<Self>,
        user: &ModuleUser,
        work: ModuleWork,
        call: impl FnOnce(&E, &dyn ModuleVersion) -> Result<R, ModuleCallError> + Send + 'static,
    ) -> Result<R, ModuleCallError> {
        within_wait(self.call_once(user, work, call)).await
    }

    async fn call_once<R: Send + 'static>(
        self: &Arc<Self>,
        user: &ModuleUser,
        work: ModuleWork,
        call: impl FnOnce(&E, &dyn ModuleVersion) -> Result<R, ModuleCallError> + Send + 'static,
    ) -> Result<R, ModuleCallError> {
        let this = self.clone();
        let version = user.modules.version(&this.module).await.map_err(not_loaded)?;
        let trial = user.trial(&this.module, &*version).await.map_err(not_loaded)?;
        let versions = [Arc::clone(&version)];
        let user = user.of_config(self.config_hash);
        user.run(&versions, work, move || call(&*this.create_on_trial(&*version, trial.as_ref())?, &*version)).await?
    }

    /// Works like [`create`](Self::create). During a trial, the previous version repeats the calls that fail.
    pub fn create_on_trial(
        &self,
        version: &dyn ModuleVersion,
        trial: Option<&Trial>,
    ) -> Result<Arc<E>, ModuleConfigError> {
        let tried = self.create(version);
        let Some(trial) = trial else { return tried };
        E::repeating(trial.extension(tried.clone(), self.config.clone(), self.emits.clone())?).map_or(tried, Ok)
    }

    /// Creates the extension from a version. Blocks, so it runs on a thread of the host.
    pub fn create(&self, version: &dyn ModuleVersion) -> Result<Arc<E>, ModuleConfigError> {
        let id = (version.describe().digest, std::ptr::from_ref(version).addr());
        if let Some((of, created)) = &*self.created.lock()
            && *of == id
        {
            return Ok(created.clone());
        }
        let created = E::create(version, &self.module, &self.config)?;
        *self.created.lock() = Some((id, created.clone()));
        Ok(created)
    }
}

impl Extension<dyn Transform> {
    /// Returns [`Transform::first_call_records`] of the version that was called last.
    pub fn first_call_records(&self) -> usize {
        self.created
            .lock()
            .as_ref()
            .map_or(limits::MODULE_SLICE_RECORDS_FIRST, |(_, extension)| extension.first_call_records())
    }

    /// Judges the records of a produce request, up to the first on which the module fails, in as many jobs as needed:
    /// other modules run between them. The batch is built in the first. After a job in which the module emits records
    /// there is no other: a validator must not emit any, and they need memory.
    ///
    /// # Errors
    /// As [`call`](Self::call).
    pub async fn validate(
        self: &Arc<Self>,
        user: &ModuleUser,
        batch: impl FnOnce() -> CallBatch + Send + 'static,
    ) -> Result<JudgedFront, ModuleCallError> {
        let work = ModuleWork::Produce;
        within_wait(async move {
            let first = self.call_once(user, work, move |transform, version| {
                Ok(judge_front(transform, &|| version.thread_cpu(), batch()))
            });
            let mut front = first.await?;
            let mut emits = emits_records(&front.verdicts);
            while let Some(batch) = front.rest.take()
                && !emits
            {
                let next = self.call_once(user, work, move |transform, version| {
                    Ok(judge_front(transform, &|| version.thread_cpu(), batch))
                });
                let JudgedFront { verdicts, fault, rest } = next.await?;
                emits = emits_records(&verdicts);
                front.verdicts.extend(verdicts);
                (front.fault, front.rest) = (fault, rest);
            }
            Ok(front)
        })
        .await
    }
}

fn not_loaded(error: ModuleError) -> ModuleCallError {
    match error {
        ModuleError::NoHost => ModuleCallError::Off,
        ModuleError::Cluster(error) => ModuleBusy { reason: error.to_string() }.into(),
        // Not `Busy`, even if it is the host that cannot load it: a retry would not help.
        error => ModuleCallError::NotLoaded { reason: error.to_string() },
    }
}

fn emits_records(verdicts: &[Verdict]) -> bool {
    verdicts.iter().any(|verdict| matches!(verdict, Verdict::Emit(_)))
}

/// Waits for the result of a call, at most `MODULE_WAIT_MS_MAX`.
async fn within_wait<R>(result: impl Future<Output = Result<R, ModuleCallError>>) -> Result<R, ModuleCallError> {
    let wait = Duration::from_millis(limits::MODULE_WAIT_MS_MAX);
    match timeout(wait, result).await {
        Ok(result) => result,
        Err(_) => Err(ModuleBusy { reason: format!("it was not done after {} ms", wait.as_millis()) }.into()),
    }
}

/// The error for a version that does not have the extension point, or rejects the config.
pub fn config_error(module: ModuleRef, error: ModuleConfigError) -> ModuleError {
    match error {
        ModuleConfigError::Busy(busy) => ModuleError::Busy(busy.reason),
        error => ModuleError::Config { module, error },
    }
}
