//! A module version: its instances and calls, and the extensions that it implements.

mod aggregator;
mod assignor;
mod partitioner;
mod stateful;
mod transform;

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_extension::{
    Aggregator, Assignor, CallBatch, LogLevel, LogPage, ModuleBusy, ModuleCallError, ModuleConfigError,
    ModuleDescription, ModuleJob, ModuleLoadError, ModuleStats, ModuleVersion, ModuleWork, ModuleWorld, Moment,
    Partitioner, Stateful, StopCause, Transform,
};
use levada_model::limits::{
    MODULE_CALL_BYTES_MAX, MODULE_CALL_MS_MAX, MODULE_CALL_RECORD_US_MAX, MODULE_CALL_RECORDS_MS_MAX,
    MODULE_REASON_BYTES_MAX,
};
use wasmtime::Store;

use crate::contract::{Exports, TRANSFORM, TRANSFORM_JSON, exports, truncated};
use crate::deadline::thread_cpu;
use crate::engine::Meter;
use crate::host::Inner;
use crate::instance::{CallError, CallLimits, CallUsage, Instance, InstanceTemplate, StartError};
use crate::pool::InstanceKey;
use crate::schema::Schema;
use crate::state::{LogLines, State};
use crate::telemetry::CallEnd;
use crate::threads::{ModuleQueues, is_host_thread};

/// A module version.
pub(crate) struct Version {
    this: Weak<Self>,
    host: Arc<Inner>,
    number: u64,
    description: ModuleDescription,
    schema: Arc<Schema>,
    template: InstanceTemplate,
    queues: Arc<ModuleQueues>,
    transforms: TransformExports,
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
    key: InstanceKey,
}

/// The size and the limits of one call.
#[derive(Clone, Copy, Debug)]
struct Call {
    moment: Moment,
    records: u64,
    cpu: Duration,
}

impl Version {
    pub(crate) fn new(
        host: Arc<Inner>,
        description: ModuleDescription,
        schema: Arc<Schema>,
        template: InstanceTemplate,
        queues: Arc<ModuleQueues>,
    ) -> Arc<Self> {
        let number = host.next_version_number();
        let component = template.pre.component();
        let transforms =
            TransformExports { flat: exports(component, TRANSFORM), json: exports(component, TRANSFORM_JSON) };
        Arc::new_cyclic(|this| {
            let this = this.clone();
            Self { this, host, number, description, schema, template, queues, transforms }
        })
    }

    /// Creates an extension, after the module has accepted the config.
    fn extension(&self, world: ModuleWorld, config: &str) -> Result<Extension, ModuleConfigError> {
        if !self.description.worlds.contains(&world) {
            return Err(ModuleConfigError::World { world });
        }
        let version = self.this.upgrade().expect("the caller has a reference to the version");
        let extension = Extension { version, key: InstanceKey { version: self.number, config: config.into() } };
        let first = extension.clone();
        // The schema is untrusted too, so its check runs on the module's threads.
        self.queues.call(move || {
            let checked = first.version.schema.check(&first.version.host, &first.key.config);
            if let Err(ModuleConfigError::Stopped { cause: StopCause::Deadline, .. }) = checked {
                first.version.report_deadline(false);
            }
            checked?;
            let instance = first.instance()?;
            first.version.host.idle.insert(first.key, instance);
            Ok::<_, ModuleConfigError>(())
        })??;
        Ok(extension)
    }

    /// Whether it is the copy of a version for a dry run.
    fn is_dry_run(&self) -> bool {
        self.template.meter == Meter::Instructions
    }

    /// Reports whether a call met its deadline. Dry runs are ignored: all of them share their queues.
    fn report_deadline(&self, met: bool) {
        if !self.is_dry_run() {
            self.queues.report_deadline(met);
        }
    }

    /// Counts the start of an instance, or its `init`. A missed deadline there has the same effect as in a call.
    fn count_start(&self, end: CallEnd, usage: CallUsage) {
        self.template.telemetry.count_start(end, usage);
        if end == CallEnd::TimedOut {
            self.report_deadline(false);
        }
    }
}

impl ModuleVersion for Version {
    fn describe(&self) -> &ModuleDescription {
        &self.description
    }

    fn run(&self, work: ModuleWork, job: ModuleJob) -> Result<(), ModuleBusy> {
        self.queues.run(work, job)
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

    fn dry_run(&self) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        let pre = self.host.load_metered(self.description.digest)?;
        let template = self.host.template(pre, Meter::Instructions);
        let (schema, queues) = (Arc::clone(&self.schema), Arc::clone(&self.host.dry_run_queues));
        Ok(Self::new(Arc::clone(&self.host), self.description.clone(), schema, template, queues))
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
        self.host.idle.end_version(self.number);
    }
}

impl Extension {
    /// Calls the module on one of the host's threads, waits, and decodes the result. A call that fails is counted, and written
    /// to the module's log with its `subject`. The subject is none if the caller will repeat the call with fewer records. Then
    /// the log lines of the call are dropped too, since the module will write them again.
    fn call<A: Send + 'static, R>(
        &self,
        call: Call,
        subject: impl FnOnce() -> Option<String>,
        function: impl FnOnce(&mut Store<State>, &Exports) -> wasmtime::Result<A> + Send + 'static,
        decode: impl FnOnce(A) -> Result<R, ModuleCallError>,
    ) -> Result<R, ModuleCallError> {
        // Without the clone if possible: all threads that call this version share its reference counts.
        let (result, lines) = if is_host_thread() {
            self.call_here(call, function)
        } else {
            let extension = self.clone();
            self.version.queues.call(move || extension.call_here(call, function))?
        };
        let telemetry = &self.version.template.telemetry;
        let result = result.and_then(|result| decode(result).inspect_err(|fault| telemetry.count_error(fault)));
        match &result {
            Ok(_) | Err(ModuleCallError::Unsupported | ModuleCallError::Busy(_) | ModuleCallError::TooLarge { .. }) => {
                telemetry.add_lines(lines);
            }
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

    /// Calls the module on this thread. Also returns the lines for its log.
    fn call_here<A>(
        &self,
        call: Call,
        function: impl FnOnce(&mut Store<State>, &Exports) -> wasmtime::Result<A>,
    ) -> (Result<A, ModuleCallError>, LogLines) {
        let mut instance = match self.instance() {
            Ok(instance) => instance,
            Err(error) => return (Err(error.into()), LogLines::default()),
        };
        let (result, usage, lines) = instance.call(CallLimits { cpu: call.cpu, moment: call.moment }, function);
        let end = result.as_ref().map_or_else(CallError::end, |_| CallEnd::Returned);
        self.version.template.telemetry.count_call(call.records, end, usage);
        self.version.report_deadline(end != CallEnd::TimedOut);
        // A stopped instance is never used again, and a full one would fail soon.
        if result.is_ok() && !instance.is_full() {
            self.version.host.idle.insert(self.key.clone(), instance);
        }
        (result.map_err(ModuleCallError::from), lines)
    }

    /// Returns an idle instance with this config, or starts one.
    fn instance(&self) -> Result<Instance, ModuleConfigError> {
        let Version { host, template, .. } = &*self.version;
        if let Some(instance) = host.idle.take(&self.key) {
            return Ok(instance);
        }
        let mut instance = match Instance::start(template) {
            Ok((instance, usage)) => {
                self.version.count_start(CallEnd::Returned, usage);
                instance
            }
            Err(StartError::Call(error, usage)) => {
                self.version.count_start(error.end(), usage);
                return Err(error.into());
            }
            // Unexpected: its exports were checked after the compilation.
            Err(StartError::Refused(refusal)) => {
                return Err(ModuleConfigError::Refused { reason: refusal.to_string() });
            }
        };
        let config = self.key.config.to_string();
        let (result, usage, lines) =
            instance.call(CallLimits::start(), |store, exports| exports.init.call(store, (config,)));
        template.telemetry.add_lines(lines);
        template.telemetry.count_instance();
        self.version.count_start(result.as_ref().map_or_else(CallError::end, |_| CallEnd::Returned), usage);
        match result {
            Ok((Ok(()),)) => Ok(instance),
            Ok((Err(reason),)) => {
                Err(ModuleConfigError::Refused { reason: truncated(reason, MODULE_REASON_BYTES_MAX) })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Encodes a batch for the module, and returns the call for it.
    fn encode(&self, batch: &CallBatch) -> Result<(Vec<u8>, Call), ModuleCallError> {
        check_size(batch.sections.iter().map(|section| section.records.len()).sum())?;
        let bytes = batch.encode(self.version.description.fields)?;
        check_size(bytes.len())?;
        Ok((bytes, Call::for_records(batch.moment, batch.record_count())))
    }
}

impl Call {
    /// Creates a call whose time limit grows with its records.
    fn for_records(moment: Moment, records: usize) -> Self {
        let records = records as u64;
        let for_records = Duration::from_micros(records.saturating_mul(MODULE_CALL_RECORD_US_MAX));
        let for_records = for_records.min(Duration::from_millis(MODULE_CALL_RECORDS_MS_MAX));
        Self { moment, records, cpu: Duration::from_millis(MODULE_CALL_MS_MAX) + for_records }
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
