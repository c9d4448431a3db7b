//! A module host without WebAssembly: its modules are JSON documents. Like the real host, it runs them on its own
//! threads and returns typed errors. Not here: what the modules do in a call (`calls.rs`, `stateful.rs`).

mod calls;
mod stateful;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use levada_extension::{
    Aggregator, Assignor, Fields, HostUsage, LogLine, LogPage, ModuleBusy, ModuleCallError, ModuleCaller,
    ModuleConfigError, ModuleDescription, ModuleDigest, ModuleHost, ModuleJob, ModuleLoadError, ModuleStats,
    ModuleTimeLimits, ModuleVersion, ModuleWork, ModuleWorld, NativeAggregator, Partitioner, Script, Stateful,
    StopCause, Transform,
};
use parking_lot::{Condvar, Mutex};
use serde_json::{Value, json};

pub use stateful::{stateful_counter, stateful_fn, stateful_module};

/// The name of the threads that run modules.
const THREAD: &str = "module";

thread_local! {
    /// The CPU time of modules on this thread. It is not measured: the documents of the modules set it.
    static CPU: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The state of a host, which tests can read and change.
#[derive(Default)]
pub struct Host {
    /// The compiled modules, which the real host stores on the disk.
    pub artifacts: Mutex<BTreeSet<ModuleDigest>>,
    /// Further members of the interpreter, which is a transform. The text of a script is a document that adds its own
    /// to them.
    pub interpreter: Mutex<serde_json::Map<String, Value>>,
    /// The number of calls of `compile`.
    pub compiled: AtomicUsize,
    /// The number of calls of `load`.
    pub loaded: AtomicUsize,
    /// Whether the host rejects all jobs.
    pub busy: AtomicBool,
    /// Whether `run` returns only after its job, so that no simulated time passes meanwhile.
    pub joins_jobs: AtomicBool,
    /// The number of records in each call.
    pub calls: Mutex<Vec<usize>>,
    /// The purpose of each job, in the order of arrival.
    pub jobs: Mutex<Vec<ModuleWork>>,
    /// The number of jobs that have begun and not ended.
    pub running: AtomicUsize,
    /// The time limits that a version has got last.
    pub time_limits: Mutex<Option<ModuleTimeLimits>>,
    /// How many more times a record with `flaky` traps before it succeeds.
    pub trips: AtomicUsize,
    /// Whether modules with `gated` wait in their calls, and those with `gated_init` during their setup.
    gate: Mutex<bool>,
    /// How often a module waited.
    pub waiting: AtomicUsize,
    opened: Condvar,
}

/// A shared host, in the form that engines need.
#[derive(Clone, Default)]
pub struct HostHandle(pub Arc<Host>);

fn invalid(error: serde_json::Error) -> ModuleLoadError {
    ModuleLoadError::Invalid { detail: error.to_string() }
}

struct Version {
    host: HostHandle,
    document: Arc<Value>,
    description: ModuleDescription,
    journal: Arc<Mutex<Journal>>,
}

#[derive(Default)]
struct Journal {
    stats: ModuleStats,
    lines: Vec<LogLine>,
}

/// A module with a config.
struct Configured {
    host: HostHandle,
    document: Arc<Value>,
    config: Value,
    journal: Arc<Mutex<Journal>>,
}

/// The bytes of a module for these worlds. The members of `more` are added to its document.
///
/// # Panics
/// If `more` is not an object.
pub fn module(worlds: &[&str], more: Value) -> Bytes {
    let mut document = json!({ "worlds": worlds });
    let more = more.as_object().expect("an object").clone();
    document.as_object_mut().expect("an object").extend(more);
    document.to_string().into()
}

impl HostHandle {
    /// A host for a simulation: no simulated time passes while a module runs.
    pub fn simulated() -> Self {
        Self(Arc::new(Host { joins_jobs: AtomicBool::new(true), ..Host::default() }))
    }

    /// Makes modules with `gated` or `gated_init` wait, or lets them continue.
    pub fn hold(&self, hold: bool) {
        *self.0.gate.lock() = hold;
        self.0.opened.notify_all();
    }

    fn pass_gate(&self) {
        let mut is_held = self.0.gate.lock();
        while *is_held {
            self.0.waiting.fetch_add(1, Ordering::SeqCst);
            self.0.opened.wait(&mut is_held);
        }
    }

    fn version(&self, wasm: &Bytes) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.version_of(serde_json::from_slice(wasm).map_err(invalid)?, wasm)
    }

    fn version_of(&self, document: Value, wasm: &Bytes) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        let worlds: Vec<ModuleWorld> = serde_json::from_value(document["worlds"].clone()).map_err(invalid)?;
        if worlds.is_empty() {
            return Err(ModuleLoadError::MissingExport { export: "a world".to_owned() });
        }
        let description = ModuleDescription {
            digest: ModuleDigest::of(wasm),
            size_bytes: wasm.len() as u64,
            worlds,
            fields: if document["only_key"] == true { Fields::KEY } else { Fields::KEY | Fields::VALUE },
            config_schema: document.get("schema").map(Value::to_string),
            state_version: state_version(&document),
        };
        let journal = Arc::default();
        Ok(Arc::new(Version { host: self.clone(), document: Arc::new(document), description, journal }))
    }
}

impl ModuleHost for HostHandle {
    fn needs_upgrade(&self, wasm: &[u8]) -> bool {
        levada_model::json::read_tree(wasm).is_ok_and(|document| document["imports_types"] == true)
    }

    fn compile(&self, wasm: &Bytes) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.0.compiled.fetch_add(1, Ordering::SeqCst);
        let version = self.version(wasm)?;
        self.0.artifacts.lock().insert(ModuleDigest::of(wasm));
        Ok(version)
    }

    fn load(
        &self,
        digest: ModuleDigest,
        wasm: &dyn Fn() -> io::Result<Bytes>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.0.loaded.fetch_add(1, Ordering::SeqCst);
        let wasm = wasm().map_err(|error| ModuleLoadError::Host { reason: error.to_string() })?;
        assert_eq!(ModuleDigest::of(&wasm), digest, "the engine checks the digest");
        self.0.artifacts.lock().insert(digest);
        self.version(&wasm)
    }

    fn interpreter(&self) -> Result<(Arc<dyn ModuleVersion>, Bytes), ModuleLoadError> {
        let wasm = module(&["transform"], self.0.interpreter.lock().clone().into());
        Ok((self.compile(&wasm)?, wasm))
    }

    fn keep_only(&self, known: &BTreeSet<ModuleDigest>) {
        self.0.artifacts.lock().retain(|digest| known.contains(digest));
    }

    fn usage(&self) -> HostUsage {
        HostUsage::default()
    }
}

impl Version {
    fn with_journal(&self, journal: Journal) -> Arc<Self> {
        Arc::new(Self {
            host: self.host.clone(),
            document: self.document.clone(),
            description: self.description.clone(),
            journal: Arc::new(Mutex::new(journal)),
        })
    }

    fn configured(&self, world: ModuleWorld, config: &str) -> Result<Configured, ModuleConfigError> {
        if !self.description.worlds.contains(&world) {
            return Err(ModuleConfigError::World { world });
        }
        if self.document["gated_init"] == json!(true) {
            self.host.pass_gate();
        }
        let config: Value =
            serde_json::from_str(config).map_err(|error| ModuleConfigError::Schema { detail: error.to_string() })?;
        if !config.is_object() {
            return Err(ModuleConfigError::Schema { detail: "it is not an object".to_owned() });
        }
        if self.document["starts_max"].as_u64().is_some_and(|max| self.journal.lock().stats.instances >= max) {
            return Err(ModuleConfigError::Stopped { cause: StopCause::Trap, reason: "it did not start".to_owned() });
        }
        let has_refused_member = self.document["refuses"].as_str().is_some_and(|name| config.get(name).is_some());
        let has_refused_rule =
            self.document["refuses_rule"].as_str().is_some_and(|key| config["rules"].get(key).is_some());
        if config["refuse"] == json!(true)
            || self.document["refuses"] == json!(true)
            || has_refused_member
            || has_refused_rule
        {
            return Err(ModuleConfigError::Refused { reason: "the test asked for it".to_owned() });
        }
        let host = self.host.clone();
        let document = self.document.clone();
        let journal = self.journal.clone();
        journal.lock().stats.instances += 1;
        Ok(Configured { host, document, config, journal })
    }
}

impl ModuleVersion for Version {
    fn describe(&self) -> &ModuleDescription {
        &self.description
    }

    fn needs_records_interface(&self) -> bool {
        self.document["imports_records"] == json!(true)
    }

    fn copy(&self) -> Arc<dyn ModuleVersion> {
        self.with_journal(Journal::default())
    }

    fn set_time_limits(&self, limits: ModuleTimeLimits) {
        *self.host.0.time_limits.lock() = Some(limits);
    }

    fn run(&self, work: ModuleWork, _: ModuleCaller, job: ModuleJob) -> Result<(), ModuleBusy> {
        if self.host.0.busy.load(Ordering::SeqCst) {
            return Err(ModuleBusy { reason: "the test made it busy".to_owned() });
        }
        self.host.0.jobs.lock().push(work);
        let builder = thread::Builder::new().name(THREAD.to_owned());
        let host = self.host.clone();
        let job = builder.spawn(move || {
            host.0.running.fetch_add(1, Ordering::SeqCst);
            job();
            host.0.running.fetch_sub(1, Ordering::SeqCst);
        });
        let job = job.map_err(|error| ModuleBusy { reason: error.to_string() })?;
        if self.host.0.joins_jobs.load(Ordering::SeqCst) {
            job.join().expect("the job does not panic");
        }
        Ok(())
    }

    fn thread_cpu(&self) -> Duration {
        CPU.get()
    }

    fn partitioner(&self, config: &str) -> Result<Arc<dyn Partitioner>, ModuleConfigError> {
        Ok(Arc::new(self.configured(ModuleWorld::Partitioner, config)?))
    }

    fn assignor(&self, _: &str, config: &str) -> Result<Arc<dyn Assignor>, ModuleConfigError> {
        Ok(Arc::new(self.configured(ModuleWorld::Assignor, config)?))
    }

    fn transform(&self, config: &str) -> Result<Arc<dyn Transform>, ModuleConfigError> {
        Ok(Arc::new(self.configured(ModuleWorld::Transform, config)?))
    }

    fn aggregator(&self, config: &str) -> Result<Arc<dyn Aggregator>, ModuleConfigError> {
        self.configured(ModuleWorld::Aggregator, config)?;
        Ok(Arc::new(calls::Counting(NativeAggregator::Count.build(), self.document.clone())))
    }

    fn stateful(&self, config: &str) -> Result<Arc<dyn Stateful>, ModuleConfigError> {
        self.configured(ModuleWorld::Stateful, config).map(stateful::checked)
    }

    fn with_script(&self, text: &str) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        let mut document = self.document.as_object().cloned().unwrap_or_default();
        // The script of a function of SQL is no JSON.
        document.append(&mut serde_json::from_str(text).unwrap_or_default());
        let bytes = Script { interpreter: self.description.digest, text: text.to_owned() }.to_bytes();
        document.insert("is_script".to_owned(), true.into());
        self.host.version_of(document.into(), &bytes)
    }

    fn dry_run(&self) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        // A script has no compiled file of its own, and the real host always keeps that of its interpreter.
        let is_script = self.document["is_script"] == json!(true);
        if !is_script && !self.host.0.artifacts.lock().contains(&self.description.digest) {
            return Err(ModuleLoadError::Host { reason: "the compiled module was deleted".to_owned() });
        }
        let stats = ModuleStats { instructions: Some(0), ..ModuleStats::default() };
        Ok(self.with_journal(Journal { stats, lines: Vec::new() }))
    }

    fn logs(&self, from: u64, lines_max: usize) -> LogPage {
        let journal = self.journal.lock();
        let lines: Vec<_> = journal.lines.iter().filter(|line| line.number >= from).take(lines_max).cloned().collect();
        let next = lines.last().map_or(from, |line| line.number + 1);
        LogPage { lines, next, dropped: 0 }
    }

    fn stats(&self) -> ModuleStats {
        self.journal.lock().stats.clone()
    }
}

fn stopped(cause: StopCause, reason: &str) -> ModuleCallError {
    ModuleCallError::Stopped { cause, reason: reason.to_owned() }
}

fn state_version(document: &Value) -> u32 {
    serde_json::from_value(document["state_version"].clone()).unwrap_or(1)
}
