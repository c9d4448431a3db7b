//! The host: compiles modules, stores the compiled files, and returns module versions.
//!
//! A compilation has several limits: `inspect` checks sizes before it, only one runs at a time, and its process has
//! limits of CPU time and memory (`compiler`). The steps before and after it run on a thread with a large stack.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread;

use bytes::Bytes;
use levada_extension::{
    Fields, HostUsage, LAYOUT_VERSION, ModuleDescription, ModuleDigest, ModuleHost, ModuleLoadError, ModuleTimeLimits,
    ModuleVersion, Script,
};
use levada_model::Clock;
use levada_model::limits::{
    MODULE_MEMORY_BYTES, MODULE_MEMORY_BYTES_MAX, MODULE_SCHEMA_BYTES_MAX, MODULES_INSTANCES_MAX,
    MODULES_MEMORY_BYTES_MAX,
};
use parking_lot::Mutex;
use thiserror::Error;
use wasmtime::component::InstancePre;

use crate::artifact::{Artifacts, load_compiled};
use crate::compiler::{Compiler, Task, TaskError};
use crate::contract::Description;
use crate::engine::{Engines, Meter};
use crate::imports::link;
use crate::inspect::{Form, inspect};
use crate::instance::{CallError, Instance, InstanceTemplate, StartError, TOO_LONG};
use crate::pool::{Budget, IdleInstances};
use crate::schema::{Schema, check_uploaded};
use crate::state::State;
use crate::telemetry::Telemetry;
use crate::threads::ThreadPools;
use crate::time_limits::TimeRules;
use crate::version::Version;

/// Deeply nested modules need much stack.
const COMPILER_STACK_BYTES: usize = 64 << 20;

/// The options of a host.
#[derive(Clone)]
pub struct HostOptions {
    /// The directory for compiled modules. The host creates it; no other program may write to it.
    pub directory: PathBuf,
    pub compiler: Compiler,
    /// The clock for log lines and for the start of an instance, until an engine sets its own.
    pub clock: Arc<dyn Clock>,
    /// The memory limit of all instances together.
    pub memory_bytes_max: usize,
    /// The memory limit of one instance, for its memories and tables together. It is clamped to
    /// [`MODULE_MEMORY_BYTES`](levada_model::limits::MODULE_MEMORY_BYTES).
    pub instance_memory_bytes_max: usize,
    pub instances_max: usize,
    /// The largest time limits of a module.
    pub time_limits_max: ModuleTimeLimits,
    /// Whether all calls have the limits of a dry run. Then a module with a dry run is compiled once, and not twice.
    pub is_for_dry_runs: bool,
    /// The component that runs new scripts.
    pub interpreter: Option<Bytes>,
}

/// Runs modules with wasmtime.
pub struct Host {
    inner: Arc<Inner>,
    interpreter: Option<Interpreter>,
}

/// The interpreter for new scripts. It costs nothing until its first use.
struct Interpreter {
    wasm: Bytes,
    digest: OnceLock<ModuleDigest>,
    /// Keeps it loaded between the edits of a script.
    version: OnceLock<Arc<Version>>,
}

/// Why a host cannot be opened.
#[derive(Debug, Error)]
pub enum HostError {
    /// The directory cannot be created or accessed.
    #[error("the directory for compiled modules cannot be used: {0}")]
    Directory(#[from] io::Error),
    /// wasmtime does not start on this machine.
    #[error("wasmtime does not start: {0}")]
    Engine(String),
}

/// The part of the host that versions share.
pub(crate) struct Inner {
    pub(crate) engines: Engines,
    pub(crate) threads: ThreadPools,
    pub(crate) time_limits_max: ModuleTimeLimits,
    pub(crate) budget: Arc<Budget>,
    pub(crate) idle: Arc<IdleInstances>,
    pub(crate) clock: Mutex<Arc<dyn Clock>>,
    /// The memory limit of one instance.
    instance_memory_bytes_max: usize,
    /// How calls outside of dry runs are limited.
    meter: Meter,
    artifacts: Artifacts,
    compiler: Compiler,
    /// Locked during a compilation.
    compiling: Mutex<()>,
    versions: Mutex<HashMap<ModuleDigest, Weak<Version>>>,
    /// The interpreters for dry runs, which an editor repeats after each change.
    metered_interpreters: Mutex<HashMap<ModuleDigest, InstancePre<State>>>,
    next_version: AtomicU64,
}

impl HostOptions {
    /// Creates options with the default limits.
    pub fn new(directory: PathBuf, compiler: Compiler, clock: Arc<dyn Clock>) -> Self {
        Self {
            directory,
            compiler,
            clock,
            memory_bytes_max: MODULES_MEMORY_BYTES_MAX,
            instance_memory_bytes_max: MODULE_MEMORY_BYTES_MAX,
            instances_max: MODULES_INSTANCES_MAX,
            time_limits_max: ModuleTimeLimits::DEFAULT_MAX,
            is_for_dry_runs: false,
            interpreter: None,
        }
    }
}

impl Host {
    /// Opens the directory and starts the threads.
    ///
    /// # Errors
    /// When the directory cannot be used, or wasmtime does not start.
    pub fn open(options: HostOptions) -> Result<Self, HostError> {
        let artifacts = Artifacts::open(&options.directory)?;
        let engines = Engines::new().map_err(|error| HostError::Engine(format!("{error:#}")))?;
        let instances_max = options.instances_max.min(engines.instances_max);
        let least = *MODULE_MEMORY_BYTES.start();
        let most = *MODULE_MEMORY_BYTES.end();
        let inner = Inner {
            engines,
            threads: ThreadPools::new(),
            time_limits_max: options.time_limits_max,
            budget: Arc::new(Budget::new(options.memory_bytes_max, instances_max)),
            instance_memory_bytes_max: options.instance_memory_bytes_max.clamp(least, most),
            meter: if options.is_for_dry_runs { Meter::Instructions } else { Meter::Time },
            idle: Arc::default(),
            clock: Mutex::new(options.clock),
            artifacts,
            compiler: options.compiler,
            compiling: Mutex::default(),
            versions: Mutex::default(),
            metered_interpreters: Mutex::default(),
            next_version: AtomicU64::new(0),
        };
        let interpreter =
            options.interpreter.map(|wasm| Interpreter { wasm, digest: OnceLock::new(), version: OnceLock::new() });
        Ok(Self { inner: Arc::new(inner), interpreter })
    }

    fn keeps(&self, known: &BTreeSet<ModuleDigest>, digest: &ModuleDigest) -> bool {
        known.contains(digest) || self.interpreter.as_ref().is_some_and(|interpreter| interpreter.digest() == *digest)
    }

    /// Compiles a module, unless all its files are stored.
    fn compile_once(&self, digest: ModuleDigest, wasm: &[u8]) -> Result<Arc<Version>, ModuleLoadError> {
        if let Some(version) = self.inner.loaded_and_stored(digest) {
            return Ok(version);
        }
        if self.inner.artifacts.component(digest).is_some()
            && let Some(version) = self.inner.load_stored(digest)?
        {
            return Ok(version);
        }
        self.inner.compile(digest, wasm)
    }
}

impl Interpreter {
    fn digest(&self) -> ModuleDigest {
        *self.digest.get_or_init(|| ModuleDigest::of(&self.wasm))
    }
}

impl ModuleHost for Host {
    fn compile(&self, wasm: &Bytes) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        Ok(self.compile_once(ModuleDigest::of(wasm), wasm)?)
    }

    fn needs_upgrade(&self, wasm: &[u8]) -> bool {
        crate::upgrade::needs_upgrade(wasm)
    }

    fn interpreter(&self) -> Result<(Arc<dyn ModuleVersion>, Bytes), ModuleLoadError> {
        let interpreter = self.interpreter.as_ref().ok_or(ModuleLoadError::NoInterpreter)?;
        let version = self.compile_once(interpreter.digest(), &interpreter.wasm)?;
        let version: Arc<Version> = Arc::clone(interpreter.version.get_or_init(|| version));
        Ok((version, interpreter.wasm.clone()))
    }

    fn load(
        &self,
        digest: ModuleDigest,
        wasm: &dyn Fn() -> io::Result<Bytes>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        if let Some(version) = self.inner.loaded(digest) {
            return Ok(version);
        }
        if let Some(version) = self.inner.load_stored(digest)? {
            return Ok(version);
        }
        let bytes = wasm().map_err(host_error)?;
        match ModuleDigest::of(&bytes) == digest {
            true => Ok(self.inner.compile(digest, &bytes)?),
            false => Err(host_error(format!("the module's file is damaged: its digest is not {digest}"))),
        }
    }

    fn set_clock(&self, clock: Arc<dyn Clock>) {
        *self.inner.clock.lock() = clock;
    }

    fn keep_only(&self, known: &BTreeSet<ModuleDigest>) {
        self.inner.metered_interpreters.lock().retain(|digest, _| self.keeps(known, digest));
        if let Err(error) = self.inner.artifacts.delete_except(&|digest| self.keeps(known, digest)) {
            tracing::warn!(%error, "cannot delete the compiled files of deleted modules");
        }
    }

    fn time_limits_max(&self) -> ModuleTimeLimits {
        self.inner.time_limits_max
    }

    fn usage(&self) -> HostUsage {
        let (running, waiting) = self.inner.threads.usage();
        HostUsage {
            instances: self.inner.budget.instances() as u64,
            memory_bytes: self.inner.budget.bytes() as u64,
            memory_bytes_max: self.inner.budget.bytes_max as u64,
            running: running as u64,
            waiting: waiting as u64,
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.inner.threads.stop();
        self.inner.idle.end_all();
    }
}

impl Inner {
    /// Returns a number that no other version of this host has.
    pub(crate) fn next_version_number(&self) -> u64 {
        self.next_version.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn template(&self, pre: InstancePre<State>, meter: Meter) -> InstanceTemplate {
        InstanceTemplate {
            pre,
            script: None,
            meter,
            telemetry: Arc::new(Telemetry::new(Arc::clone(&self.clock.lock()))),
            budget: Arc::clone(&self.budget),
            idle: Arc::downgrade(&self.idle),
            ticker: Arc::clone(&self.engines.ticker),
            memory_bytes_max: self.instance_memory_bytes_max,
        }
    }

    pub(crate) fn run_compiler(&self, task: Task, input: &[&[u8]]) -> Result<Vec<u8>, TaskError> {
        self.compiler.run(&self.engines, task, input)
    }

    /// Loads a module for the engine that counts instructions, and compiles it for that engine if necessary.
    pub(crate) fn load_metered(&self, digest: ModuleDigest) -> Result<InstancePre<State>, ModuleLoadError> {
        let engine = self.engines.get(Meter::Instructions);
        if let Some(component) = self.artifacts.code(digest, Meter::Instructions, engine) {
            return link(&component);
        }
        let _compiling = self.compiling.lock();
        // Another thread may have compiled it while this one waited.
        if let Some(component) = self.artifacts.code(digest, Meter::Instructions, engine) {
            return link(&component);
        }
        let component = self
            .artifacts
            .component(digest)
            .ok_or_else(|| host_error("the module's compiled files were deleted or damaged; upload it again"))?;
        with_large_stack(|| {
            let code = self.run_compiler(Task::Compile(Meter::Instructions), &[&component])?;
            self.artifacts.add_code(digest, Meter::Instructions, &code, engine).map_err(host_error)?;
            match self.artifacts.code(digest, Meter::Instructions, engine) {
                Some(component) => link(&component),
                None => Err(host_error("compiled code cannot be read after it was written")),
            }
        })
    }

    /// Loads an interpreter for the engine that counts instructions. It stays loaded.
    pub(crate) fn load_metered_interpreter(&self, digest: ModuleDigest) -> Result<InstancePre<State>, ModuleLoadError> {
        if let Some(pre) = self.metered_interpreters.lock().get(&digest) {
            return Ok(pre.clone());
        }
        let pre = self.load_metered(digest)?;
        self.metered_interpreters.lock().insert(digest, pre.clone());
        Ok(pre)
    }

    /// Checks and describes a script. Nothing is compiled or stored.
    pub(crate) fn load_script(
        self: &Arc<Self>,
        interpreter: &InstanceTemplate,
        script: Script,
    ) -> Result<Arc<Version>, ModuleLoadError> {
        let bytes = script.to_bytes();
        let script = Some(Arc::new(script));
        let template = InstanceTemplate { script, ..self.template(interpreter.pre.clone(), interpreter.meter) };
        let description = with_large_stack(|| describe(&template, ModuleDigest::of(&bytes), bytes.len()))?;
        if let Some(schema) = &description.config_schema {
            check_uploaded(self, schema)?;
        }
        let schema = Arc::new(Schema::new(description.config_schema.clone()));
        Ok(Version::new(Arc::clone(self), description, schema, template, ModuleTimeLimits::DEFAULT))
    }

    /// Returns a version that is already loaded.
    fn loaded(&self, digest: ModuleDigest) -> Option<Arc<Version>> {
        self.versions.lock().get(&digest).and_then(Weak::upgrade)
    }

    /// Returns a version that is already loaded, if the component for its dry runs is stored too.
    fn loaded_and_stored(&self, digest: ModuleDigest) -> Option<Arc<Version>> {
        let version = self.loaded(digest)?;
        self.artifacts.component(digest).is_some().then_some(version)
    }

    /// Loads a version from its compiled files. This does not wait for a compilation: incomplete files are not loaded.
    fn load_stored(self: &Arc<Self>, digest: ModuleDigest) -> Result<Option<Arc<Version>>, ModuleLoadError> {
        let engine = self.engines.get(self.meter);
        let Some(description) = self.artifacts.description(digest) else { return Ok(None) };
        let Some(component) = self.artifacts.code(digest, self.meter, engine) else { return Ok(None) };
        Ok(Some(self.add_version(description, link(&component)?)))
    }

    fn compile(self: &Arc<Self>, digest: ModuleDigest, wasm: &[u8]) -> Result<Arc<Version>, ModuleLoadError> {
        let _compiling = self.compiling.lock();
        // Another thread may have compiled it while this one waited.
        if let Some(version) = self.loaded_and_stored(digest) {
            return Ok(version);
        }
        let engine = self.engines.get(self.meter);
        let (description, pre) = with_large_stack(|| {
            let encoded = self.encode_component(wasm)?;
            let component = encoded.as_deref().unwrap_or(wasm);
            let code = self.run_compiler(Task::Compile(self.meter), &[component])?;
            let pre = link(&load_compiled(&code, engine).map_err(host_error)?)?;
            let template = self.template(pre.clone(), self.meter);
            let description = describe(&template, digest, wasm.len())?;
            if let Some(schema) = &description.config_schema {
                check_uploaded(self, schema)?;
            }
            self.artifacts.store(&description, component, self.meter, &code, engine).map_err(host_error)?;
            Ok((description, pre))
        })?;
        Ok(self.add_version(description, pre))
    }

    /// Checks a module. If it is a core module, returns it as a component.
    fn encode_component(&self, wasm: &[u8]) -> Result<Option<Vec<u8>>, ModuleLoadError> {
        let Form::Core { wasi } = inspect(wasm, self.instance_memory_bytes_max)? else { return Ok(None) };
        let component = self.run_compiler(Task::Encode { wasi }, &[wasm])?;
        match inspect(&component, self.instance_memory_bytes_max)? {
            Form::Component => Ok(Some(component)),
            Form::Core { .. } => Err(host_error("the compiler returned no component")),
        }
    }

    /// Adds a version, or returns the one that another thread has added for the same digest.
    fn add_version(self: &Arc<Self>, description: ModuleDescription, pre: InstancePre<State>) -> Arc<Version> {
        let digest = description.digest;
        let schema = Schema::new(description.config_schema.clone());
        let mut versions = self.versions.lock();
        versions.retain(|_, version| version.strong_count() > 0);
        if let Some(version) = versions.get(&digest).and_then(Weak::upgrade) {
            return version;
        }
        let template = self.template(pre, self.meter);
        let version =
            Version::new(Arc::clone(self), description, Arc::new(schema), template, ModuleTimeLimits::DEFAULT);
        versions.insert(digest, Arc::downgrade(&version));
        version
    }
}

/// Runs code that needs much stack for deeply nested input, such as the compiler, on a thread of its own.
fn with_large_stack<R: Send>(
    compile: impl FnOnce() -> Result<R, ModuleLoadError> + Send,
) -> Result<R, ModuleLoadError> {
    thread::scope(|scope| {
        let builder = thread::Builder::new().name("levada-compiler".to_owned()).stack_size(COMPILER_STACK_BYTES);
        let compiler = builder.spawn_scoped(scope, compile).map_err(host_error)?;
        compiler.join().unwrap_or_else(|_| Err(ModuleLoadError::Invalid { detail: "the compiler panicked".to_owned() }))
    })
}

/// Starts an instance and calls its `describe`.
fn describe(
    template: &InstanceTemplate,
    digest: ModuleDigest,
    size_bytes: usize,
) -> Result<ModuleDescription, ModuleLoadError> {
    let limits = TimeRules { limits: ModuleTimeLimits::DEFAULT, meter: template.meter }.of_start();
    let (mut instance, _) = Instance::start(template, limits).map_err(|error| match error {
        StartError::Call(error, _) => refusal("started", error),
        StartError::Refused(refusal) => refusal,
    })?;
    let (result, ..) = instance.call(limits, |store, exports| exports.describe.call(store, ()));
    let (Description { layout_version, fields, config_schema, state_version },) =
        result.map_err(|error| refusal("described itself", error))?;
    if layout_version != u32::from(LAYOUT_VERSION) {
        let detail = format!("invalid layout version {layout_version}: expected {LAYOUT_VERSION}");
        return Err(ModuleLoadError::Description { detail });
    }
    let schema_bytes = config_schema.as_ref().map_or(0, String::len);
    if schema_bytes > MODULE_SCHEMA_BYTES_MAX {
        let got = schema_bytes as u64;
        let max = MODULE_SCHEMA_BYTES_MAX as u64;
        return Err(ModuleLoadError::Limit { what: "bytes in the schema of its config", got, max });
    }
    let worlds = instance.worlds();
    let size_bytes = size_bytes as u64;
    let fields = Fields::from(fields);
    Ok(ModuleDescription { digest, size_bytes, worlds, fields, config_schema, state_version })
}

fn refusal(during: &'static str, error: CallError) -> ModuleLoadError {
    let start_ms = ModuleTimeLimits::DEFAULT.start_ms;
    match error.explain_deadline(|| {
        format!("{TOO_LONG}: the limit in an upload is {start_ms} ms of CPU time; do long work when the module gets its config")
    }) {
        CallError::Stopped { cause, reason } => ModuleLoadError::Stopped { during, cause, reason },
        CallError::Busy(busy) => ModuleLoadError::Host { reason: busy.reason },
    }
}

fn host_error(error: impl ToString) -> ModuleLoadError {
    ModuleLoadError::Host { reason: error.to_string() }
}
