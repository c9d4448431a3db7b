//! A module host without WebAssembly: its modules are JSON documents. Like the real host, it runs them on its own threads and
//! returns typed errors. A module's behaviour depends on its document, its config and the text of the records.

mod stateful;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use bytes::{Buf, Bytes};
use levada_extension::{
    Aggregator, Assignment, Assignor, AssignorError, AssignorInput, CallBatch, EmittedRecord, Fields, Groups,
    HostUsage, Keys, LogLevel, LogLine, LogPage, ModuleBusy, ModuleCallError, ModuleCaller, ModuleConfigError,
    ModuleDescription, ModuleDigest, ModuleHost, ModuleJob, ModuleLoadError, ModuleStats, ModuleTimeLimits,
    ModuleVersion, ModuleWork, ModuleWorld, NativeAggregator, Part, Partitioner, RangeAssignor, Script, Stateful,
    StopCause, TopicPartition, Transform, Verdict, Verdicts,
};
use levada_model::{PartitionIndex, Timestamp, cancellation_point_now, pause_point};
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
    /// Further members of the interpreter, which is a transform. The text of a script is a document that adds its own to them.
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
            fields: Fields::KEY | Fields::VALUE,
            config_schema: document.get("schema").map(Value::to_string),
            state_version: state_version(&document),
        };
        let journal = Arc::default();
        Ok(Arc::new(Version { host: self.clone(), document: Arc::new(document), description, journal }))
    }
}

impl ModuleHost for HostHandle {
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
        Ok(Arc::new(Counting(NativeAggregator::Count.build(), self.document.clone())))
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

impl Configured {
    /// Counts a call, which must run on a thread of the host.
    fn called(&self, records: usize) {
        assert_eq!(thread::current().name(), Some(THREAD), "modules run only on threads of the host");
        cancellation_point_now();
        self.host.0.calls.lock().push(records);
        // Only with `ms_a_call` does a call take real time.
        for _ in 0..self.document["ms_a_call"].as_u64().unwrap_or(0) {
            thread::park_timeout(Duration::from_millis(1));
            pause_point();
        }
        // The config `us_a_record` sets the time for each record.
        let micros = self.document["us_a_record"].as_u64().unwrap_or(0);
        CPU.set(CPU.get() + Duration::from_micros(micros * records as u64));
        {
            let mut journal = self.journal.lock();
            journal.stats.calls += 1;
            journal.stats.records += records as u64;
            // The config `counter` names an own counter for the records.
            if let Some(name) = self.document["counter"].as_str() {
                *journal.stats.counters.entry(name.to_owned()).or_default() += records as u64;
            }
            journal.stats.instructions = journal.stats.instructions.map(|count| count + 10 * records as u64);
            let number = journal.lines.len() as u64;
            let message = format!("called with {records}");
            journal.lines.push(LogLine { number, time: Timestamp(0), level: LogLevel::Info, message });
        }
        if self.document["gated"] == json!(true) {
            self.host.pass_gate();
        }
    }

    fn check_deadline(&self, records: usize) -> Result<(), ModuleCallError> {
        if self.document["deadline_above"].as_u64().is_some_and(|max| records as u64 > max) {
            return Err(stopped(StopCause::Deadline, "it took too long"));
        }
        Ok(())
    }

    fn judge(&self, value: &str) -> Result<Verdict, ModuleCallError> {
        if value.contains("trap") {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        if self.document["traps_on"].as_str().is_some_and(|text| value.contains(text)) {
            return Err(stopped(StopCause::Trap, &format!("it trapped on {value}")));
        }
        let trips = &self.host.0.trips;
        if value.contains("flaky")
            && trips.fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok()
        {
            return Err(stopped(StopCause::Trap, "it trapped this time"));
        }
        if value.contains("deadline") {
            return Err(stopped(StopCause::Deadline, "it took too long"));
        }
        if value.contains("huge") {
            return Err(ModuleCallError::TooLarge { bytes: value.len(), bytes_max: 1 });
        }
        if value.contains("wrong-answer") {
            let fault = levada_extension::PartitionerError::Length { expected: 1, got: 0 };
            return Err(fault.into());
        }
        let drops = self.config["drop"].as_str().unwrap_or("drop");
        Ok(if value.contains("reject") {
            Verdict::Reject(format!("{value} is not for us"))
        } else if value.contains(drops) {
            Verdict::Drop
        } else if let Some(output) = value.strip_prefix("also to ") {
            let named = EmittedRecord { to: Some(output.to_owned()), ..EmittedRecord::default() };
            Verdict::Emit(vec![named, emitted("copy".to_owned())])
        } else if value.contains("twice") {
            Verdict::Emit(vec![emitted(format!("{value}/1")), emitted(format!("{value}/2"))])
        } else if let Some(count) = self.document["emits"].as_u64() {
            Verdict::Emit((0..count).map(|_| emitted(value.to_owned())).collect())
        } else if self.document["upper"] == json!(true) {
            Verdict::Emit(vec![emitted(value.to_uppercase())])
        } else {
            Verdict::Pass
        })
    }
}

fn stopped(cause: StopCause, reason: &str) -> ModuleCallError {
    ModuleCallError::Stopped { cause, reason: reason.to_owned() }
}

fn emitted(value: String) -> EmittedRecord {
    let value = Part::Given(Some(Bytes::from(value)));
    EmittedRecord { value, ..EmittedRecord::default() }
}

impl Transform for Configured {
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        self.called(batch.record_count());
        if let Some(max) = self.document["records_max"].as_u64()
            && batch.record_count() as u64 > max
        {
            return Err(ModuleCallError::TooLarge { bytes: batch.record_count(), bytes_max: 1 });
        }
        self.check_deadline(batch.record_count())?;
        let mut verdicts = Vec::new();
        for record in batch.records() {
            let record = record?;
            let place = format!("{}/{}/{}", record.topic, record.partition, record.offset);
            verdicts.push(match record.value {
                Some(b"seed") => Verdict::Emit(vec![emitted(batch.moment.seed.to_string())]),
                Some(b"where") => Verdict::Emit(vec![emitted(place)]),
                value => self.judge(&String::from_utf8_lossy(value.unwrap_or_default()))?,
            });
        }
        let is_filter = verdicts.iter().all(|verdict| matches!(verdict, Verdict::Pass | Verdict::Drop));
        if !is_filter {
            return Ok(Verdicts::Each(verdicts));
        }
        let kept = (0..).zip(&verdicts).filter(|(_, verdict)| **verdict == Verdict::Pass).map(|(place, _)| place);
        Ok(Verdicts::Keep(kept.collect()))
    }
}

impl Partitioner for Configured {
    fn partition(&self, _: &[Option<&[u8]>], _: u32) -> Vec<PartitionIndex> {
        panic!("the engine calls a module with all declared fields");
    }

    fn place(&self, keys: &Keys<'_>, partition_count: u32) -> Result<Vec<PartitionIndex>, ModuleCallError> {
        self.called(keys.records.len());
        self.check_deadline(keys.records.len())?;
        if keys.records.iter().any(|record| record.key == Some(b"trap")) {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        let partitions = keys.records.iter().map(|record| {
            let key_length = record.key.unwrap_or_default().len() as u64;
            let named = self.config["to"].as_u64().or(self.document["to"].as_u64());
            let partition = named.unwrap_or(key_length % u64::from(partition_count));
            PartitionIndex(u32::try_from(partition).expect("small"))
        });
        Ok(partitions.collect())
    }
}

/// Counts records. It traps on the value `trap`, on a value `at TOPIC PARTITION OFFSET` in another place, and on the result for the
/// key `bad`. Its document may have `state_version`,
/// `no_merge`, `no_remove` and `migrate_fails`. A migration adds 100 to a count for each version, so that tests see it.
struct Counting(Arc<dyn Aggregator>, Arc<Value>);

fn state_version(document: &Value) -> u32 {
    serde_json::from_value(document["state_version"].clone()).unwrap_or(1)
}

impl Aggregator for Counting {
    fn state_version(&self) -> u32 {
        state_version(&self.1)
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        for record in batch.records() {
            let record = record?;
            let place = format!("{} {} {}", record.topic, record.partition, record.offset);
            let named = record.value.and_then(|value| value.strip_prefix(b"at "));
            if record.value == Some(b"trap") || named.is_some_and(|named| named != place.as_bytes()) {
                return Err(stopped(StopCause::Trap, "it trapped"));
            }
        }
        self.0.fold(groups, batch, each_record)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        if groups.groups.iter().any(|group| group.key == "bad") {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        self.0.result(groups)
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.1["no_merge"] == json!(true) { Err(ModuleCallError::Unsupported) } else { self.0.merge(groups) }
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.1["no_remove"] == json!(true) && !groups.groups.is_empty() {
            return Err(ModuleCallError::Unsupported);
        }
        self.0.subtract(groups, batch)
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        if self.1["migrate_fails"] == json!(true) {
            return Err(stopped(StopCause::Trap, "it trapped"));
        }
        let added = 100 * (i64::from(self.state_version()) - i64::from(from_version));
        let counts = groups.groups.iter().map(|group| group.accumulators[0].clone().get_u64_le());
        Ok(counts.map(|count| Bytes::copy_from_slice(&count.saturating_add_signed(added).to_le_bytes())).collect())
    }
}

impl Assignor for Configured {
    fn name(&self) -> &str {
        "module"
    }

    fn assign(&self, input: &AssignorInput) -> Result<Assignment, AssignorError> {
        self.called(input.members.len());
        if self.document["traps"] == json!(true) {
            return Err(AssignorError { reason: "it trapped".to_owned() });
        }
        // The instance `only` gets all partitions.
        if let Some(only) = self.config["only"].as_str() {
            let all = input.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|at| TopicPartition { topic: topic.topic, partition: at.partition })
            });
            let all: Vec<_> = all.collect();
            let instances = input.members.iter().map(|member| member.instance_id.as_ref());
            let is_chosen = instances.map(|instance| instance.is_some_and(|id| id.as_str() == only));
            return Ok(is_chosen.map(|is_chosen| if is_chosen { all.clone() } else { Vec::new() }).collect());
        }
        RangeAssignor.assign(input)
    }
}
