//! A module version: its time limits, its copies, and the extensions that it implements. Not here: instances and calls
//! (`extension`).

mod aggregator;
mod assignor;
mod extension;
mod partitioner;
mod stateful;
mod transform;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Once, OnceLock, Weak};
use std::time::Duration;

use levada_extension::{
    Aggregator, Assignor, Fields, LogLevel, LogPage, ModuleBusy, ModuleCallError, ModuleCaller, ModuleConfigError,
    ModuleDescription, ModuleJob, ModuleLoadError, ModuleStats, ModuleTimeLimits, ModuleVersion, ModuleWork,
    ModuleWorld, Partitioner, Restoration, Script, Stateful, StopCause, Transform,
};
use levada_model::limits::{MODULE_SLICE_MS, MODULE_SLICE_RECORDS_FIRST};

use crate::contract::{
    AGGREGATOR_JSON, CONTINUE_AFTER_EXCEPTIONS, RECORDS, TRANSFORM, TRANSFORM_JSON, exports, imports,
};
use crate::deadline::thread_cpu;
use crate::engine::Meter;
use crate::host::Inner;
use crate::instance::{CallUsage, InstanceTemplate};
use crate::schema::Schema;
use crate::telemetry::CallEnd;
use crate::threads::{QueueKey, note_missed_deadline};
use crate::time_limits::{Call, TimeRules, near_limit_warning};
use extension::Extension;

pub(crate) struct Version {
    this: Weak<Self>,
    host: Arc<Inner>,
    number: u64,
    description: ModuleDescription,
    schema: Arc<Schema>,
    template: InstanceTemplate,
    /// Whether the module exports `transform`, and whether it exports `transform-json`.
    has_flat_transform: bool,
    has_json_transform: bool,
    /// Whether the module exports `aggregator-json`.
    has_json_aggregator: bool,
    imports_records: bool,
    /// Whether it is a script whose interpreter continues after exceptions.
    continues: bool,
    record_ms: AtomicU64,
    start_ms: AtomicU64,
    /// How many records of the last call fit a time slice, up to those of a first call.
    first_records: AtomicUsize,
    /// The error of all further calls, set when a dry run has ended.
    ended: OnceLock<ModuleCallError>,
    digits_warning: Once,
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
        let has_flat_transform = exports(component, TRANSFORM);
        let has_json_transform = exports(component, TRANSFORM_JSON);
        let has_json_aggregator = exports(component, AGGREGATOR_JSON);
        let imports_records = imports(component, RECORDS);
        let continues = template.script.is_some() && exports(component, CONTINUE_AFTER_EXCEPTIONS);
        Arc::new_cyclic(|this| Self {
            this: this.clone(),
            host,
            number,
            description,
            schema,
            template,
            has_flat_transform,
            has_json_transform,
            has_json_aggregator,
            imports_records,
            continues,
            record_ms: limits.record_ms.into(),
            start_ms: limits.start_ms.into(),
            first_records: MODULE_SLICE_RECORDS_FIRST.into(),
            ended: OnceLock::new(),
            digits_warning: Once::new(),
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

    /// The parts of a record in the JSON form.
    fn json_fields(&self) -> Fields {
        if self.continues { self.description.fields | Fields::UNREADABLE } else { self.description.fields }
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

    /// Warns once if a result may have the digits of the wrong number.
    fn warn_if_guessed(&self, restoration: Restoration) {
        const WARNING: &str = "a number in a result may have the last digits of another number: the input has a \
                               number with more digits than a double holds, and the broker cannot tell where the \
                               module has put it; produce such numbers as strings";
        if restoration == Restoration::Guessed {
            self.digits_warning.call_once(|| self.template.telemetry.add_line(LogLevel::Warn, WARNING.to_owned()));
        }
    }

    /// Ends a dry run at a call that cannot be divided, and has used up its time or its memory. An endless loop would
    /// cost as much again for each further record.
    fn end_dry_run_at(&self, call: &Call, fault: &ModuleCallError) {
        if let ModuleCallError::Stopped { cause: StopCause::Deadline | StopCause::Memory, reason } = fault
            && self.is_dry_run()
            && !call.is_divisible
        {
            self.ended.get_or_init(|| ModuleCallError::DryRunEnded(reason.clone()));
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
        Ok(Arc::new(self.extension(ModuleWorld::Partitioner, config)?))
    }

    fn assignor(&self, name: &str, config: &str) -> Result<Arc<dyn Assignor>, ModuleConfigError> {
        let extension = self.extension(ModuleWorld::Assignor, config)?;
        Ok(Arc::new(assignor::ModuleAssignor { extension, name: name.to_owned() }))
    }

    fn transform(&self, config: &str) -> Result<Arc<dyn Transform>, ModuleConfigError> {
        Ok(Arc::new(self.extension(ModuleWorld::Transform, config)?))
    }

    fn aggregator(&self, config: &str) -> Result<Arc<dyn Aggregator>, ModuleConfigError> {
        Ok(Arc::new(self.extension(ModuleWorld::Aggregator, config)?))
    }

    fn stateful(&self, config: &str) -> Result<Arc<dyn Stateful>, ModuleConfigError> {
        Ok(Arc::new(self.extension(ModuleWorld::Stateful, config)?))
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

/// All threads that call a version read its limits, so a needless write would slow them down.
fn set_if_other(limit: &AtomicU64, ms: u64) {
    if limit.load(Ordering::Relaxed) != ms {
        limit.store(ms, Ordering::Relaxed);
    }
}
