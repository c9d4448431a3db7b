//! A module version: its instances and calls, and the extensions that it implements.

mod aggregator;
mod assignor;
mod partitioner;
mod stateful;
mod transform;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use levada_extension::{
    Aggregator, Assignor, CallBatch, LogLevel, LogPage, ModuleBusy, ModuleCallError, ModuleCaller, ModuleConfigError,
    ModuleDescription, ModuleJob, ModuleLoadError, ModuleStats, ModuleTimeLimits, ModuleVersion, ModuleWork,
    ModuleWorld, Partitioner, Script, Stateful, StopCause, Transform,
};
use levada_model::limits::{
    MODULE_CALL_BYTES_MAX, MODULE_REASON_BYTES_MAX, MODULE_SLICE_MS, MODULE_SLICE_RECORDS_FIRST,
};
use levada_model::{Principal, cancellation_point_now};
use wasmtime::Store;

use crate::contract::{Exports, RECORDS, ResultSize, TRANSFORM, TRANSFORM_JSON, exports, truncated};
use crate::deadline::thread_cpu;
use crate::engine::Meter;
use crate::host::Inner;
use crate::instance::{CallError, CallUsage, Instance, InstanceTemplate, StartError};
use crate::pool::InstanceKey;
use crate::schema::Schema;
use crate::state::{LogLines, State};
use crate::telemetry::CallEnd;
use crate::threads::{QueueKey, is_host_thread, note_missed_deadline};
use crate::time_limits::{Call, TimeRules, near_limit_warning};

pub(crate) struct Version {
    this: Weak<Self>,
    host: Arc<Inner>,
    number: u64,
    description: ModuleDescription,
    schema: Arc<Schema>,
    template: InstanceTemplate,
    transforms: TransformExports,
    imports_records: bool,
    record_ms: AtomicU64,
    start_ms: AtomicU64,
    /// How many records of the last call fit a time slice, up to those of a first call.
    first_records: AtomicUsize,
    /// Of a dry run that has ended: the error of all further calls.
    ended: OnceLock<ModuleCallError>,
}

/// The interfaces for transforms that a module exports.
#[derive(Clone, Copy, Debug)]
struct TransformExports {
    flat: bool,
    json: bool,
}

/// A version with a config: the common part of all extensions.
#[derive(Clone)]
struct Extension {
    version: Arc<Version>,
    config: Arc<str>,
}

/// What a call on a thread of the host has left.
struct CallOutcome<A> {
    result: Result<A, ModuleCallError>,
    /// For the module's log.
    lines: LogLines,
    /// None if it cannot be used again.
    instance: Option<(InstanceKey, Instance)>,
}

impl Version {
    pub(crate) fn new(
        host: Arc<Inner>,
        description: ModuleDescription,
        schema: Arc<Schema>,
        template: InstanceTemplate,
        limits: ModuleTimeLimits,
    ) -> Arc<Self> {
        let number = host.next_version_number();
        let component = template.pre.component();
        let transforms =
            TransformExports { flat: exports(component, TRANSFORM), json: exports(component, TRANSFORM_JSON) };
        let imports_records = component.component_type().imports(component.engine()).any(|(name, _)| name == RECORDS);
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            host,
            number,
            description,
            schema,
            template,
            transforms,
            imports_records,
            record_ms: limits.record_ms.into(),
            start_ms: limits.start_ms.into(),
            first_records: MODULE_SLICE_RECORDS_FIRST.into(),
            ended: OnceLock::new(),
        })
    }

    /// Creates an extension, after the module has accepted the config.
    fn extension(&self, world: ModuleWorld, config: &str) -> Result<Extension, ModuleConfigError> {
        if !self.description.worlds.contains(&world) {
            return Err(ModuleConfigError::World { world });
        }
        let version = self.this.upgrade().expect("the caller has a reference to the version");
        let extension = Extension { version, config: config.into() };
        let first = extension.clone();
        // The schema is untrusted too, so its check runs on the module's threads.
        self.host.threads.call(
            || extension.queue_key(),
            move || {
                let checked = first.version.schema.check(&first.version.host, &first.config);
                if let Err(ModuleConfigError::Stopped { cause: StopCause::Deadline, .. }) = checked {
                    note_missed_deadline();
                }
                checked?;
                let (key, instance) = first.instance()?;
                first.version.host.idle.insert(key, instance);
                Ok::<_, ModuleConfigError>(())
            },
        )??;
        Ok(extension)
    }

    /// Whether it is the copy of a version for a dry run.
    fn is_dry_run(&self) -> bool {
        self.template.meter == Meter::Instructions
    }

    fn with_template(&self, template: InstanceTemplate) -> Arc<Self> {
        let schema = Arc::clone(&self.schema);
        let template = InstanceTemplate { script: self.template.script.clone(), ..template };
        Self::new(Arc::clone(&self.host), self.description.clone(), schema, template, self.time_rules().limits)
    }

    fn time_rules(&self) -> TimeRules {
        let limits = ModuleTimeLimits {
            record_ms: self.record_ms.load(Ordering::Relaxed),
            start_ms: self.start_ms.load(Ordering::Relaxed),
        };
        TimeRules { limits: limits.at_most(self.host.time_limits_max), meter: self.template.meter }
    }

    /// Counts the start of an instance, or its `init`. A missed deadline there has the same effect as in a call.
    fn count_start(&self, end: CallEnd, usage: CallUsage) {
        self.template.telemetry.count_start(end, usage);
        match end {
            CallEnd::TimedOut => note_missed_deadline(),
            CallEnd::Returned => self.warn_if_near("a start", usage.cpu, self.time_rules().start(), "start_ms"),
            CallEnd::Trapped => (),
        }
    }

    /// A dry run gives a module more time, so it says what may be too slow in real use.
    fn warn_if_near(&self, what: &str, used: Duration, limit: Duration, setting: &str) {
        if self.is_dry_run() && self.time_rules().is_critical(used, limit) {
            self.template.telemetry.add_line(LogLevel::Warn, near_limit_warning(what, used, limit, setting));
        }
    }

    /// Ends a dry run at a call that cannot be divided, and has used up its time or its memory. An endless loop would
    /// cost as much again for each further record.
    fn end_dry_run_at(&self, call: &Call, fault: &ModuleCallError) {
        if let ModuleCallError::Stopped { cause: cause @ (StopCause::Deadline | StopCause::Memory), reason } = fault
            && self.is_dry_run()
            && !call.is_divisible
        {
            let reason = format!("not called, because an earlier call has ended the dry run: {reason}");
            self.ended.get_or_init(|| ModuleCallError::Stopped { cause: *cause, reason });
        }
    }

    /// Notes the time of a call. The sizes of the calls of a dry run do not depend on time.
    fn note_pace(&self, records: u64, used: Duration) {
        let fitting = u128::from(MODULE_SLICE_MS * 1_000 * records.max(1)) / used.as_micros().max(1);
        let fitting = fitting.clamp(1, MODULE_SLICE_RECORDS_FIRST as u128) as usize;
        if !self.is_dry_run() && self.first_records.load(Ordering::Relaxed) != fitting {
            self.first_records.store(fitting, Ordering::Relaxed);
        }
    }
}

impl ModuleVersion for Version {
    fn describe(&self) -> &ModuleDescription {
        &self.description
    }

    fn needs_records_interface(&self) -> bool {
        self.imports_records
    }

    fn run(&self, work: ModuleWork, caller: ModuleCaller, job: ModuleJob) -> Result<(), ModuleBusy> {
        self.host.threads.run(work, QueueKey { version: self.number, caller }, job)
    }

    fn copy(&self) -> Arc<dyn ModuleVersion> {
        self.with_template(self.host.template(self.template.pre.clone(), self.template.meter))
    }

    fn with_script(&self, text: &str) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        let script = Script { interpreter: self.description.digest, text: text.to_owned() };
        Ok(self.host.load_script(&self.template, script)?)
    }

    fn set_time_limits(&self, limits: ModuleTimeLimits) {
        set_if_other(&self.record_ms, limits.record_ms);
        set_if_other(&self.start_ms, limits.start_ms);
    }

    fn thread_cpu(&self) -> Duration {
        match self.template.meter {
            Meter::Time => thread_cpu(),
            Meter::Instructions => Duration::ZERO,
        }
    }

    fn partitioner(&self, config: &str) -> Result<Arc<dyn Partitioner>, ModuleConfigError> {
        self.extension(ModuleWorld::Partitioner, config).map(partitioner::partitioner)
    }

    fn assignor(&self, name: &str, config: &str) -> Result<Arc<dyn Assignor>, ModuleConfigError> {
        self.extension(ModuleWorld::Assignor, config).map(|extension| assignor::assignor(extension, name))
    }

    fn transform(&self, config: &str) -> Result<Arc<dyn Transform>, ModuleConfigError> {
        self.extension(ModuleWorld::Transform, config).map(transform::transform)
    }

    fn aggregator(&self, config: &str) -> Result<Arc<dyn Aggregator>, ModuleConfigError> {
        self.extension(ModuleWorld::Aggregator, config).map(aggregator::aggregator)
    }

    fn stateful(&self, config: &str) -> Result<Arc<dyn Stateful>, ModuleConfigError> {
        self.extension(ModuleWorld::Stateful, config).map(stateful::stateful)
    }

    fn end_instances(&self, config: &str) {
        self.host.idle.end_where(|key| key.version == self.number && *key.config == *config);
    }

    fn dry_run(&self) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        let pre = match &self.template.script {
            Some(script) => self.host.load_metered_interpreter(script.interpreter)?,
            None => self.host.load_metered(self.description.digest)?,
        };
        Ok(self.with_template(self.host.template(pre, Meter::Instructions)))
    }

    fn logs(&self, from: u64, lines_max: usize) -> LogPage {
        self.template.telemetry.log_page(from, lines_max)
    }

    fn stats(&self) -> ModuleStats {
        self.template.telemetry.stats()
    }
}

impl Drop for Version {
    fn drop(&mut self) {
        self.host.idle.end_where(|key| key.version == self.number);
    }
}

impl Extension {
    /// Calls the module on one of the host's threads, waits, and decodes the result. A call that fails is counted, and written
    /// to the module's log with its `subject`. The subject is none if the caller will repeat the call with fewer records. Then
    /// the log lines of the call are dropped too, since the module will write them again.
    fn call<A: ResultSize + Send + 'static, R>(
        &self,
        call: Call,
        subject: impl FnOnce() -> Option<String>,
        function: impl Fn(&mut Store<State>, &Exports) -> wasmtime::Result<(A,)> + Send + 'static,
        decode: impl FnOnce(A) -> Result<R, ModuleCallError>,
    ) -> Result<R, ModuleCallError> {
        cancellation_point_now();
        if let Some(fault) = self.version.ended.get() {
            return Err(fault.clone());
        }
        // Without the clone if possible: all threads that call this version share its reference counts.
        let CallOutcome { result, lines, instance } = if is_host_thread() {
            self.call_here(call, function)
        } else {
            let extension = self.clone();
            self.version.host.threads.call(|| self.queue_key(), move || extension.call_here(call, function))?
        };
        let result = result.inspect_err(|fault| self.version.end_dry_run_at(&call, fault));
        let telemetry = &self.version.template.telemetry;
        let result = result.and_then(|result| decode(result).inspect_err(|fault| telemetry.count_error(fault)));
        // The caller repeats a failed call in parts. These must not find what that call has left in the variables of a
        // script.
        let has_failed = !matches!(result, Ok(_) | Err(ModuleCallError::Unsupported));
        if let Some((key, instance)) = instance
            && !(has_failed && self.version.template.script.is_some())
        {
            self.version.host.idle.insert(key, instance);
        }
        match &result {
            Ok(_) | Err(ModuleCallError::Unsupported | ModuleCallError::Busy(_) | ModuleCallError::TooLarge { .. }) => {
                telemetry.add_lines(lines);
            }
            // Its caller divides it.
            Err(fault) if fault.is_deadline() && call.is_divisible => (),
            Err(fault) => {
                if let Some(subject) = subject() {
                    telemetry.add_lines(lines);
                    // The report of a dry run names the record.
                    if !self.version.is_dry_run() {
                        telemetry.add_line(LogLevel::Error, format!("failed on {subject}: {fault}"));
                    }
                }
            }
        }
        result
    }

    /// The queue for a call that is made outside of a job. Only tools and tests do that; a node calls modules in jobs.
    fn queue_key(&self) -> QueueKey {
        let use_id = BuildHasherDefault::<DefaultHasher>::default().hash_one(&self.config);
        QueueKey { version: self.version.number, caller: ModuleCaller { who: Principal::broker(), use_id } }
    }

    /// Calls the module on this thread.
    fn call_here<A: ResultSize>(
        &self,
        call: Call,
        function: impl Fn(&mut Store<State>, &Exports) -> wasmtime::Result<(A,)>,
    ) -> CallOutcome<A> {
        let (key, mut instance) = match self.instance() {
            Ok(found) => found,
            Err(error) => return CallOutcome { result: Err(error.into()), lines: LogLines::default(), instance: None },
        };
        let version = &self.version;
        let rules = version.time_rules();
        let (result, mut usage, lines) = instance.call(rules.of_call(&call), &function);
        let mut result = match result {
            // An interpreter turns a lack of memory into an exception.
            Ok((result,))
                if result.is_fault()
                    && let Some(error) = instance.memory_error() =>
            {
                Err(error)
            }
            Ok((result,)) => Ok(result),
            Err(error) => Err(error.explain_deadline(|| rules.stop_reason(instance.grown_bytes()))),
        };
        // A stopped instance is never used again.
        let mut is_usable = result.is_ok();
        let mut steady_cpu = usage.cpu;
        if let Ok(allowed) = result.as_ref().map(|result| rules.allowed(&call, result.size_bytes()))
            && rules.is_critical(usage.cpu, allowed)
        {
            let (repeated, again, _) = instance.call(rules.of_repetition(&call, allowed), &function);
            is_usable = repeated.is_ok();
            match repeated {
                Err(error) if error.end() == CallEnd::TimedOut => {
                    result = Err(error.explain_deadline(|| rules.slow_call_reason(usage.cpu)));
                }
                // Another error says nothing about the time, such as a lack of memory for a second large result.
                _ => {
                    version.warn_if_near("a first use", usage.cpu, rules.stop(&call), "start_ms");
                    version.warn_if_near("a call", again.cpu, allowed, "record_ms");
                    steady_cpu = again.cpu;
                }
            }
            usage.cpu += again.cpu;
        }
        let end = result.as_ref().map_or_else(CallError::end, |_| CallEnd::Returned);
        if end == CallEnd::TimedOut {
            note_missed_deadline();
            // The smaller calls of a dry run count the same instructions again.
            usage.instructions.take_if(|_| call.is_divisible);
        }
        version.template.telemetry.count_call(call.records, end, usage);
        version.note_pace(call.records, steady_cpu);
        // A full instance would fail soon.
        let instance = (is_usable && !instance.is_full()).then_some((key, instance));
        CallOutcome { result: result.map_err(ModuleCallError::from), lines, instance }
    }

    /// Returns an idle instance for the job of this thread, or starts one.
    fn instance(&self) -> Result<(InstanceKey, Instance), ModuleConfigError> {
        let Version { host, template, number, .. } = &*self.version;
        let key = InstanceKey::of_job(*number, Arc::clone(&self.config));
        if let Some(instance) = host.idle.take(&key) {
            return Ok((key, instance));
        }
        let rules = self.version.time_rules();
        let mut limits = rules.of_start();
        limits.moment.time = host.clock.lock().now();
        let mut instance = match Instance::start(template, limits) {
            Ok((instance, usage)) => {
                self.version.count_start(CallEnd::Returned, usage);
                instance
            }
            Err(StartError::Call(error, usage)) => {
                self.version.count_start(error.end(), usage);
                return Err(error.explain_deadline(|| rules.slow_start_reason()).into());
            }
            // Unexpected: its exports were checked after the compilation.
            Err(StartError::Refused(refusal)) => {
                return Err(ModuleConfigError::Refused { reason: refusal.to_string() });
            }
        };
        let config = self.config.to_string();
        let (result, usage, lines) = instance.call(limits, |store, exports| exports.init.call(store, (config,)));
        template.telemetry.add_lines(lines);
        template.telemetry.count_instance();
        self.version.count_start(result.as_ref().map_or_else(CallError::end, |_| CallEnd::Returned), usage);
        match result {
            Ok((Ok(()),)) => Ok((key, instance)),
            Ok((Err(reason),)) => {
                Err(ModuleConfigError::Refused { reason: truncated(reason, MODULE_REASON_BYTES_MAX) })
            }
            Err(error) => Err(error.explain_deadline(|| rules.slow_start_reason()).into()),
        }
    }

    /// Encodes a batch for the module, and returns the call for it.
    fn encode(&self, batch: &CallBatch) -> Result<(Vec<u8>, Call), ModuleCallError> {
        check_size(batch.sections.iter().map(|section| section.records.len()).sum())?;
        let bytes = batch.encode(self.version.description.fields)?;
        check_size(bytes.len())?;
        let call = Call::of_batch(batch, bytes.len());
        Ok((bytes, call))
    }
}

/// All threads that call a version read its limits, so a needless write would slow them down.
fn set_if_other(limit: &AtomicU64, ms: u64) {
    if limit.load(Ordering::Relaxed) != ms {
        limit.store(ms, Ordering::Relaxed);
    }
}

/// Checks the size of the input of a call.
fn check_size(bytes: usize) -> Result<(), ModuleCallError> {
    match bytes > MODULE_CALL_BYTES_MAX {
        true => Err(ModuleCallError::TooLarge { bytes, bytes_max: MODULE_CALL_BYTES_MAX }),
        false => Ok(()),
    }
}

impl From<CallError> for ModuleConfigError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Stopped { cause, reason } => Self::Stopped { cause, reason },
            CallError::Busy(busy) => Self::Busy(busy),
        }
    }
}
