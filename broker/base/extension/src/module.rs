//! The interface of a module host: it compiles modules, creates extensions from them, and reports their logs and
//! statistics. This crate has no WebAssembly; the host implements these traits.
//!
//! Which calls block:
//!
//! - [`ModuleHost::compile`], [`ModuleHost::load`], [`ModuleVersion::dry_run`] and the methods that create extensions
//!   (such as [`ModuleVersion::transform`]) block; compiling takes seconds. The calls of extensions block, too. Never
//!   call these on async threads or in a partition's owner.
//! - [`ModuleVersion::run`] never blocks. Async code calls modules through it: the job runs on one of the host's
//!   threads, where calls of extensions run directly, and returns its result through a channel.
//! - All other methods return at once.

mod refusal;
mod report;

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_model::limits::{MODULE_RECORD_MS, MODULE_RECORD_MS_MAX, MODULE_START_MS, MODULE_START_MS_MAX};
use levada_model::{Clock, Principal};

pub use levada_model::{ModuleDigest, ModuleDigestError, ModuleWorld};
pub use refusal::{ModuleBusy, ModuleConfigError, ModuleLoadError};
pub use report::{HostUsage, LogLevel, LogLine, LogPage, ModuleStats};

use crate::{Aggregator, Assignor, Fields, Partitioner, Stateful, Transform};

const SCRIPT_HEAD_START: &str = "// ";

/// A job for one of a host's threads.
pub type ModuleJob = Box<dyn FnOnce() + Send>;

/// The purpose of a job. Each purpose has its own threads, so that no job waits for one of another purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ModuleWork {
    /// Validators and partitioners: a produce request waits for them.
    Produce,
    /// Steps of processors, assignors of groups, and checks of configs that are stored.
    Process,
    /// Filters of reads, and dry runs.
    Read,
}

/// The caller for whom a job runs. The threads serve principals round-robin, and likewise the uses of one principal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ModuleCaller {
    pub who: Principal,
    /// Tells the uses of a module apart, such as two processors.
    pub use_id: u64,
}

/// The limits of a module's CPU time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModuleTimeLimits {
    pub record_ms: u64,
    /// The limit for starting an instance, and for work that an instance does only once.
    pub start_ms: u64,
}

impl ModuleTimeLimits {
    /// The limits of a module that has none of its own.
    pub const DEFAULT: Self = Self { record_ms: MODULE_RECORD_MS, start_ms: MODULE_START_MS };
    /// The maximum limits, unless the operator sets others.
    pub const DEFAULT_MAX: Self = Self { record_ms: MODULE_RECORD_MS_MAX, start_ms: MODULE_START_MS_MAX };

    /// Lowers each limit to its maximum.
    #[must_use]
    pub fn at_most(self, max: Self) -> Self {
        Self { record_ms: self.record_ms.min(max.record_ms), start_ms: self.start_ms.min(max.start_ms) }
    }
}

/// A module's checked description of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleDescription {
    /// The digest of its bytes.
    pub digest: ModuleDigest,
    /// The size of its bytes.
    pub size_bytes: u64,
    /// The worlds that it implements, at least one, in the order of [`ModuleWorld`].
    pub worlds: Vec<ModuleWorld>,
    /// The parts of records that it reads.
    pub fields: Fields,
    /// The JSON Schema (2020-12) of its config, as JSON text; none accepts every config.
    pub config_schema: Option<String>,
    /// The version of its accumulators or states. Only for aggregators and stateful modules.
    pub state_version: u32,
}

/// A script as it is stored: a text in JavaScript, and the module that runs it (`plugins/interpreter`).
///
/// Its bytes begin with a comment that names the interpreter. So a digest stands for one behaviour, as that of a built
/// module does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Script {
    /// The digest of the interpreter.
    pub interpreter: ModuleDigest,
    /// What its author wrote.
    pub text: String,
}

impl Script {
    /// The bytes before the text.
    pub const HEAD_BYTES: usize = SCRIPT_HEAD_START.len() + "sha256:\n".len() + 2 * size_of::<ModuleDigest>();

    /// Reads the bytes of a version; none if it is no script.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(SCRIPT_HEAD_START.as_bytes())?;
        let (interpreter, text) = str::from_utf8(rest).ok()?.split_once('\n')?;
        Some(Self { interpreter: interpreter.parse().ok()?, text: text.to_owned() })
    }

    /// The bytes of its version.
    pub fn to_bytes(&self) -> Bytes {
        format!("{SCRIPT_HEAD_START}{}\n{}", self.interpreter, self.text).into()
    }
}

/// Runs modules.
///
/// Rules for implementations: a module never uses more than the host's limits allow. It affects other modules and the
/// caller only through typed errors. Modules run only on the host's own threads. A host has a [cancellation
/// point](levada_model::cancellation_point_now) before each call, and a [pause point](levada_model::pause_point) every
/// few milliseconds during the call.
pub trait ModuleHost: Send + Sync {
    /// Checks, compiles and describes a module: a component, or a core module with the section that `wit-bindgen`
    /// writes. Only one module is compiled at a time, and the call blocks until this is done. The host stores the
    /// compiled module for [`load`](Self::load), and replaces a missing one even if versions of the module are in use.
    /// Equal bytes have equal descriptions.
    ///
    /// # Errors
    /// If the module is invalid; then nothing is stored.
    fn compile(&self, wasm: &Bytes) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError>;

    /// Loads a module that this process or an earlier one has compiled. The host calls `wasm` for the module's bytes
    /// only if its compiled form is missing, damaged, or from another version of the host; then it compiles the module
    /// again. The call blocks, usually for a short time.
    ///
    /// # Errors
    /// As [`compile`](Self::compile); and if the bytes cannot be read or do not match `digest`.
    fn load(
        &self,
        digest: ModuleDigest,
        wasm: &dyn Fn() -> io::Result<Bytes>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError>;

    /// The interpreter for new scripts, and its bytes. The first call compiles it, and blocks.
    /// [`keep_only`](Self::keep_only) keeps it.
    ///
    /// # Errors
    /// As [`compile`](Self::compile); and if the host has none.
    fn interpreter(&self) -> Result<(Arc<dyn ModuleVersion>, Bytes), ModuleLoadError> {
        Err(ModuleLoadError::NoInterpreter)
    }

    /// Whether the previous release cannot load a module that this host has compiled. Blocks.
    fn needs_upgrade(&self, wasm: &[u8]) -> bool;

    /// Deletes the compiled forms of all other modules, which must not be compiled at the same time. Versions in use
    /// continue to work.
    fn keep_only(&self, known: &BTreeSet<ModuleDigest>);

    /// The resources that all modules together use now.
    fn usage(&self) -> HostUsage;

    /// The largest time limits that the operator allows.
    fn time_limits_max(&self) -> ModuleTimeLimits {
        ModuleTimeLimits::DEFAULT_MAX
    }

    /// Replaces the host's clock, if it has one, by that of its node. Call this before a module is loaded.
    fn set_clock(&self, _clock: Arc<dyn Clock>) {}
}

/// A compiled module. Its extensions may live longer, and share its log and its statistics.
///
/// The methods that create extensions check the config (JSON text, `{}` if there is none) against the module's schema,
/// and set up an instance with it. The calls of one principal with equal configs share their instances, so creating the
/// same extension again is cheap. The principal of a call is that of its [job](Self::run). Principals never share an
/// instance, and the instance of a script ends when a call fails.
pub trait ModuleVersion: Send + Sync {
    /// The module's description of itself.
    fn describe(&self) -> &ModuleDescription;

    /// Whether it imports the interface `records`.
    fn needs_records_interface(&self) -> bool {
        false
    }

    /// Runs `job` on one of the host's threads for this kind of work, and returns at once. Each caller has few threads
    /// and a limited queue for each kind of work, and callers are served round-robin. So a job should use no more than
    /// 50 ms of CPU time ([`thread_cpu`](Self::thread_cpu)). On the thread, calls of any extension of this host run
    /// directly. If the host stops, it drops waiting jobs; the receiver of such a job's channel sees that it is closed.
    ///
    /// # Errors
    /// If too many jobs of this caller are waiting; the job was not queued.
    fn run(&self, work: ModuleWork, caller: ModuleCaller, job: ModuleJob) -> Result<(), ModuleBusy>;

    /// A copy with the same code, and with its own instances, log, statistics and time limits. Modules with equal bytes
    /// each have one.
    fn copy(&self) -> Arc<dyn ModuleVersion>;

    /// Loads the [`Script`] with this text into this interpreter, and returns it as a module with its own instances.
    /// Blocks while the script starts once.
    ///
    /// # Errors
    /// If the script is invalid, or this module is no interpreter.
    fn with_script(&self, text: &str) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError>;

    /// Sets the limits of the next calls, also for extensions that exist.
    fn set_time_limits(&self, limits: ModuleTimeLimits);

    /// The CPU time that the calling thread has used. It must be one of the host's threads. Always zero in a dry run,
    /// whose result must not depend on time.
    fn thread_cpu(&self) -> Duration;

    /// Creates a partitioner from the module. [`Partitioner::place_each`] passes all fields that it declares and
    /// returns typed errors. The host checks the results of both methods. Blocks.
    ///
    /// # Errors
    /// If the module is not a partitioner, or rejects the config.
    fn partitioner(&self, config: &str) -> Result<Arc<dyn Partitioner>, ModuleConfigError>;

    /// Creates an assignor from the module; members request it by `name`. The host checks its results. Blocks.
    ///
    /// # Errors
    /// If the module is not an assignor, or rejects the config.
    fn assignor(&self, name: &str, config: &str) -> Result<Arc<dyn Assignor>, ModuleConfigError>;

    /// Creates a transform from the module. The host checks its results. Blocks.
    ///
    /// # Errors
    /// If the module is not a transform, or rejects the config.
    fn transform(&self, config: &str) -> Result<Arc<dyn Transform>, ModuleConfigError>;

    /// Creates an aggregator from the module. The host checks its results. Blocks.
    ///
    /// # Errors
    /// If the module is not an aggregator, or rejects the config.
    fn aggregator(&self, config: &str) -> Result<Arc<dyn Aggregator>, ModuleConfigError>;

    /// Creates a stateful module from the module. The host checks its results. Blocks.
    ///
    /// # Errors
    /// If the module is not stateful, or rejects the config.
    fn stateful(&self, config: &str) -> Result<Arc<dyn Stateful>, ModuleConfigError>;

    /// Ends the idle instances that have this config, to free their memory. A later call with the config starts a new
    /// instance.
    fn end_instances(&self, _config: &str) {}

    /// A copy of the module for one dry run. It has its own new instances, log and statistics, and counts instructions.
    /// A call that can be divided fails with [`Deadline`](crate::StopCause::Deadline) if it has so many that one record
    /// may be too slow. The same calls have the same results, logs and instructions on every machine, unless they are
    /// near a time limit. Drop it after the dry run. The first call compiles the module a second time and blocks. After
    /// a call that cannot be divided has used up its time or memory, all further calls fail at once.
    ///
    /// # Errors
    /// If the module cannot be compiled for a dry run. [`ModuleLoadError::Host`] also if its compiled form is missing;
    /// then call [`ModuleHost::compile`].
    fn dry_run(&self) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError>;

    /// Lines of the log, starting with number `from`, at most `lines_max`.
    fn logs(&self, from: u64, lines_max: usize) -> LogPage;

    fn stats(&self) -> ModuleStats;
}
