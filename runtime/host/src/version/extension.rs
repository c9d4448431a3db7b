//! A version with a config: how its instances start, and how a call runs and is counted. Not here: the arguments and
//! results of each world.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use levada_extension::{CallBatch, Exception, LogLevel, ModuleCallError, ModuleCaller, ModuleConfigError};
use levada_model::limits::{MODULE_CALL_BYTES_MAX, MODULE_REASON_BYTES_MAX};
use levada_model::{Principal, cancellation_point_now, ordered};
use wasmtime::Store;

use super::Version;
use crate::contract::{Exports, ResultSize, truncated};
use crate::instance::{CallError, Instance, StartError};
use crate::pool::InstanceKey;
use crate::state::{LogLines, State};
use crate::telemetry::CallEnd;
use crate::threads::{QueueKey, is_host_thread, note_missed_deadline};
use crate::time_limits::Call;

/// A version with a config: the common part of all extensions.
#[derive(Clone)]
pub(super) struct Extension {
    pub(super) version: Arc<Version>,
    pub(super) config: Arc<str>,
}

/// What a call on a thread of the host has left.
struct CallOutcome<A> {
    result: Result<(A, Vec<Exception>), ModuleCallError>,
    /// The lines for the module's log.
    lines: LogLines,
    /// The instance, or `None` if it cannot be reused.
    instance: Option<(InstanceKey, Instance)>,
}

impl Extension {
    /// Calls the module on one of the host's threads, waits, and decodes the result. A call that fails is counted, and
    /// written to the module's log with its `subject`. The subject is none if the caller will repeat the call with
    /// fewer records. Then the log lines of the call are dropped too, since the module will write them again.
    pub(super) fn call<A: ResultSize + Send + 'static, R>(
        &self,
        call: Call,
        subject: impl FnOnce() -> Option<String>,
        function: impl Fn(&mut Store<State>, &Exports) -> wasmtime::Result<(A,)> + Send + 'static,
        decode: impl FnOnce(A) -> Result<R, ModuleCallError>,
    ) -> Result<R, ModuleCallError> {
        self.call_each(call, subject, function, |result, _| decode(result))
    }

    /// Calls a function in which a script can throw on single records. `decode` gets these exceptions in order, and
    /// should [report](Self::report) them. A record has one for each group in which it has failed.
    pub(super) fn call_each<A: ResultSize + Send + 'static, R>(
        &self,
        call: Call,
        subject: impl FnOnce() -> Option<String>,
        function: impl Fn(&mut Store<State>, &Exports) -> wasmtime::Result<(A,)> + Send + 'static,
        decode: impl FnOnce(A, Vec<Exception>) -> Result<R, ModuleCallError>,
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
        let result = result.and_then(|(result, exceptions)| {
            decode(result, exceptions).inspect_err(|fault| telemetry.count_error(fault))
        });
        // The calls that search for the failed record must not find what this call has left in a script's variables.
        let has_failed = !matches!(result, Ok(_) | Err(ModuleCallError::Unsupported | ModuleCallError::Exceptions(_)));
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
                    if !self.version.is_dry_run() && !fault.is_exception() {
                        telemetry.add_line(LogLevel::Error, format!("failed on {subject}: {fault}"));
                    }
                }
            }
        }
        result
    }

    /// Counts exceptions, and writes each to the module's log. `subject` names the record with an index, and is called
    /// in the order of the records.
    pub(super) fn report(&self, exceptions: &[Exception], mut subject: impl FnMut(usize) -> String) {
        if exceptions.is_empty() {
            return;
        }
        let telemetry = &self.version.template.telemetry;
        telemetry.count_exceptions(exceptions.len());
        // The report of a dry run names the records.
        if !self.version.is_dry_run() {
            for Exception { index, reason } in exceptions {
                telemetry.add_line(LogLevel::Error, format!("failed on {}: {reason}", subject(*index)));
            }
        }
    }

    /// The queue for a call that is made outside of a job. Only tools and tests do that; a node calls modules in jobs.
    pub(super) fn queue_key(&self) -> QueueKey {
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
        let (result, mut usage, lines) =
            instance.call(rules.of_call(&call), |store, exports| call_and_take(store, exports, &call, &function));
        let mut result = match result {
            // An interpreter turns a lack of memory into an exception.
            Ok((result, exceptions))
                if (result.is_fault() || !exceptions.is_empty())
                    && let Some(error) = instance.memory_error() =>
            {
                Err(error)
            }
            Ok(result) => Ok(result),
            Err(error) => Err(error.explain_deadline(|| rules.stop_reason(instance.grown_bytes()))),
        };
        // A stopped instance is never used again.
        let mut is_usable = result.is_ok();
        let mut steady_cpu = usage.cpu;
        if let Ok(allowed) = result.as_ref().map(|(result, _)| rules.allowed(&call, result.size_bytes()))
            && rules.is_critical(usage.cpu, allowed)
        {
            let (repeated, again, _) = instance.call(rules.of_repetition(&call, allowed), |store, exports| {
                call_and_take(store, exports, &call, &function)
            });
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
    pub(super) fn instance(&self) -> Result<(InstanceKey, Instance), ModuleConfigError> {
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
    pub(super) fn encode(&self, batch: &CallBatch) -> Result<(Vec<u8>, Call), ModuleCallError> {
        check_size(batch.sections.iter().map(|section| section.records.len()).sum())?;
        let bytes = batch.encode(self.version.description.fields)?;
        check_size(bytes.len())?;
        let call = Call::of_batch(batch, bytes.len());
        Ok((bytes, call))
    }
}

/// Calls a function, and takes the exceptions that a script has thrown on its records.
fn call_and_take<A>(
    store: &mut Store<State>,
    exports: &Exports,
    call: &Call,
    function: &impl Fn(&mut Store<State>, &Exports) -> wasmtime::Result<(A,)>,
) -> wasmtime::Result<(A, Vec<Exception>)> {
    let (result,) = function(store, exports)?;
    let mut exceptions = Vec::new();
    if let Some(take) = &exports.take_exceptions {
        for (index, reason) in take.call(store, ())?.0 {
            if u64::from(index) >= call.records {
                wasmtime::bail!("it reports an exception for record {index}, but the call has no such record");
            }
            exceptions.push(Exception { index: index as usize, reason: truncated(reason, MODULE_REASON_BYTES_MAX) });
        }
        ordered::sort_by_key(&mut exceptions, |exception| exception.index);
    }
    Ok((result, exceptions))
}

/// Checks the size of the input of a call.
pub(super) fn check_size(bytes: usize) -> Result<(), ModuleCallError> {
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
