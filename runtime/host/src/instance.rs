//! One instance of a module in a wasmtime store of its own, and calls of it under their limits.

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_extension::{ModuleBusy, ModuleCallError, ModuleLoadError, ModuleWorld, Moment, Script, StopCause};
use levada_model::limits::{MODULE_ANSWER_BYTES_MAX, MODULE_REASON_BYTES_MAX, MODULE_STOPPED_INSTRUCTIONS};
use levada_model::{Timestamp, pause_point};
use wasmtime::component::InstancePre;
use wasmtime::{FrameInfo, Store, Trap, UpdateDeadline, WasmBacktrace};

use crate::contract::{Exports, continue_after_exceptions, load_script, truncated};
use crate::deadline::{EpochTicker, RunningCall};
use crate::engine::Meter;
use crate::pool::{Budget, IdleInstances, InstanceSlot};
use crate::source_lines;
use crate::state::{LogLines, MemoryDenied, State};
use crate::telemetry::{CallEnd, Telemetry};

/// All instances start with the same seed, so that they draw the same numbers in `init`. Only an upload keeps this
/// time.
pub(crate) const START: Moment = Moment { time: Timestamp(0), seed: 0 };
/// The beginning of the reason of each call that reaches its deadline.
pub(crate) const TOO_LONG: &str = "it took too long";
/// More instructions than any call can have in its time.
const ANY_INSTRUCTIONS: u64 = 1 << 60;
/// The limit on what a module passes to the host at once, measured in the host's memory. Exceeding it traps, before any
/// copy.
const PASSED_BYTES_MAX: usize = MODULE_ANSWER_BYTES_MAX + (1 << 20);

/// All that is needed to start an instance of a version.
#[derive(Clone)]
pub(crate) struct InstanceTemplate {
    pub(crate) pre: InstancePre<State>,
    /// The script that each instance loads at its start, if the component is an interpreter.
    pub(crate) script: Option<Arc<Script>>,
    pub(crate) meter: Meter,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) budget: Arc<Budget>,
    pub(crate) idle: Weak<IdleInstances>,
    pub(crate) ticker: Arc<EpochTicker>,
    /// The memory limit of one instance.
    pub(crate) memory_bytes_max: usize,
}

pub(crate) struct Instance {
    store: Store<State>,
    /// Boxed, because each call moves the instance out of the idle ones and back.
    exports: Box<Exports>,
    /// An interpreter exports all worlds, but its script has only this one.
    script_world: Option<ModuleWorld>,
    meter: Meter,
    ticker: Arc<EpochTicker>,
    /// The last field, so that the store has released its part of wasmtime's pool before the slot is free.
    _slot: InstanceSlot,
}

/// The CPU time that a call may use, and its clock and seed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallLimits {
    pub(crate) cpu: Duration,
    /// The instruction limit. Only a dry run counts instructions.
    pub(crate) instructions: Option<u64>,
    pub(crate) moment: Moment,
    /// Whether it only repeats a call, to measure its time.
    pub(crate) is_repeated: bool,
}

/// What a call has used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CallUsage {
    pub(crate) cpu: Duration,
    pub(crate) instructions: Option<u64>,
    /// Memory of the instance.
    pub(crate) memory_bytes: u64,
}

/// Why a call has no result.
#[derive(Clone, Debug)]
pub(crate) enum CallError {
    /// The instance cannot be used again.
    Stopped { cause: StopCause, reason: String },
    /// Other modules use the memory that it needs.
    Busy(ModuleBusy),
}

/// Why an instance did not start.
#[derive(Clone, Debug)]
pub(crate) enum StartError {
    Call(CallError, CallUsage),
    Refused(ModuleLoadError),
}

impl CallError {
    /// Replaces the reason if the call has reached its deadline.
    pub(crate) fn explain_deadline(self, reason: impl FnOnce() -> String) -> Self {
        match self {
            Self::Stopped { cause: cause @ StopCause::Deadline, .. } => Self::Stopped { cause, reason: reason() },
            other => other,
        }
    }

    pub(crate) fn end(&self) -> CallEnd {
        match self {
            Self::Busy(_) => CallEnd::Returned,
            Self::Stopped { cause: StopCause::Deadline, .. } => CallEnd::TimedOut,
            Self::Stopped { .. } => CallEnd::Trapped,
        }
    }
}

impl Instance {
    pub(crate) fn start(template: &InstanceTemplate, limits: CallLimits) -> Result<(Self, CallUsage), StartError> {
        let Some(slot) = reserve_slot(template) else {
            let reason = "the maximum number of module instances is running; try again".to_owned();
            return Err(StartError::Call(CallError::Busy(ModuleBusy { reason }), CallUsage::default()));
        };
        let InstanceTemplate { pre, meter, ticker, .. } = template;
        let mut store = Store::new(pre.engine(), State::new(template, START));
        store.limiter(|state| &mut state.memory);
        store.set_hostcall_fuel(PASSED_BYTES_MAX);
        store.epoch_deadline_callback(|mut store| {
            if store.data_mut().check_deadline() {
                return Err(wasmtime::Error::msg(TOO_LONG));
            }
            // After the check, the timer counts only CPU time, so the pause uses none of the call's limit.
            pause_point();
            Ok(UpdateDeadline::Continue(1))
        });
        let run = Run::begin(&mut store, *meter, ticker, limits);
        let instance = pre.instantiate(&mut store).and_then(|instance| {
            let Some(script) = &template.script else { return Ok((instance, None, None)) };
            let take_exceptions = continue_after_exceptions(&mut store, &instance)?;
            let loaded = load_script(&mut store, &instance, &script.text)?;
            Ok((instance, Some(loaded), take_exceptions))
        });
        let instance = instance.map_err(|error| convert_error(&mut store, &error));
        let usage = run.end(&mut store);
        template.telemetry.add_lines(store.data_mut().take_lines());
        let (instance, loaded, take_exceptions) = instance.map_err(|error| StartError::Call(error, usage))?;
        let script_world = loaded.transpose().map_err(StartError::Refused)?;
        let exports = Exports::find(&mut store, &instance).map_err(StartError::Refused)?;
        let exports = Box::new(Exports { take_exceptions, ..exports });
        Ok((Self { store, exports, script_world, meter: *meter, ticker: Arc::clone(ticker), _slot: slot }, usage))
    }

    /// Calls the module, and also returns the lines for its log. After a [`CallError`] do not use the instance again.
    pub(crate) fn call<R>(
        &mut self,
        limits: CallLimits,
        call: impl FnOnce(&mut Store<State>, &Exports) -> wasmtime::Result<R>,
    ) -> (Result<R, CallError>, CallUsage, LogLines) {
        let run = Run::begin(&mut self.store, self.meter, &self.ticker, limits);
        let result = call(&mut self.store, &self.exports);
        let result = result.map_err(|error| convert_error(&mut self.store, &error));
        let usage = run.end(&mut self.store);
        (result, usage, self.store.data_mut().take_lines())
    }

    /// The extension points that the module implements.
    pub(crate) fn worlds(&self) -> Vec<ModuleWorld> {
        self.script_world.map_or_else(|| self.exports.worlds(), |world| vec![world])
    }

    /// The error for the last call, if that did not get the memory that it wanted.
    pub(crate) fn memory_error(&self) -> Option<CallError> {
        memory_error(self.store.data())
    }

    /// The memory that the last call has added.
    pub(crate) fn grown_bytes(&self) -> usize {
        self.store.data().grown_bytes()
    }

    /// Whether the instance uses more than half of its memory. Then the next call gets a new one, before this one
    /// fails.
    pub(crate) fn is_full(&self) -> bool {
        self.store.data().memory.bytes() > self.store.data().memory.bytes_max / 2
    }
}

/// Reserves a slot for one more instance, and ends idle ones if necessary.
fn reserve_slot(template: &InstanceTemplate) -> Option<InstanceSlot> {
    loop {
        if let Some(slot) = template.budget.reserve_instance() {
            return Some(slot);
        }
        if !template.idle.upgrade().is_some_and(|idle| idle.end_oldest()) {
            return None;
        }
    }
}

/// A running call.
struct Run {
    /// The instructions that it may use, if they are counted.
    instructions: Option<u64>,
    _running: RunningCall,
}

impl Run {
    fn begin(store: &mut Store<State>, meter: Meter, ticker: &EpochTicker, limits: CallLimits) -> Self {
        let instructions = (meter == Meter::Instructions).then(|| limits.instructions.unwrap_or(ANY_INSTRUCTIONS));
        if let Some(instructions) = instructions {
            store.set_fuel(instructions).expect("this engine counts instructions");
        }
        store.data_mut().begin_call(limits);
        store.set_epoch_deadline(1);
        Self { instructions, _running: ticker.start_call() }
    }

    fn end(self, store: &mut Store<State>) -> CallUsage {
        store.data_mut().end_call();
        let instructions = self.instructions.map(|all| match store.data().timer.expired {
            // Code that is interrupted does not store its count.
            true => MODULE_STOPPED_INSTRUCTIONS,
            false => all - store.get_fuel().expect("this engine counts instructions"),
        });
        let State { timer, memory, .. } = store.data();
        CallUsage { cpu: timer.used(), instructions, memory_bytes: memory.bytes() as u64 }
    }
}

/// Converts an error of wasmtime.
fn convert_error(store: &mut Store<State>, error: &wasmtime::Error) -> CallError {
    let state = store.data_mut();
    let trap = error.downcast_ref::<Trap>();
    let late = state.timer.expired || trap == Some(&Trap::OutOfFuel);
    // If memory is denied while an instance starts, this is an error without a trap. Later `memory.grow` fails, and a
    // module that cannot continue executes `unreachable`. Any other trap has another cause.
    let gave_up = trap.is_none_or(|trap| *trap == Trap::UnreachableCodeReached);
    if late {
        return CallError::Stopped { cause: StopCause::Deadline, reason: TOO_LONG.to_owned() };
    }
    if gave_up && let Some(error) = memory_error(state) {
        return error;
    }
    state.end_call();
    let message = if gave_up { state.take_last_error() } else { None };
    let frames = error.downcast_ref::<WasmBacktrace>().map_or(&[][..], WasmBacktrace::frames);
    let reason = message.unwrap_or_else(|| trapped(error, frames));
    let reason = match frames.iter().find_map(source_lines::line_of) {
        Some(line) if !reason.contains(line) => format!("{reason}, called at {line}"),
        _ => reason,
    };
    CallError::Stopped { cause: StopCause::Trap, reason: truncated(reason, MODULE_REASON_BYTES_MAX) }
}

fn memory_error(state: &State) -> Option<CallError> {
    Some(match state.memory.denied? {
        MemoryDenied::Shared => {
            CallError::Busy(ModuleBusy { reason: "modules use all the memory that they may; try again".to_owned() })
        }
        MemoryDenied::Instance => CallError::Stopped {
            cause: StopCause::Memory,
            reason: format!("it needs more than {} bytes of memory", state.memory.bytes_max),
        },
    })
}

/// Describes a trap without a message of the module: its kind and, if the module has names, the function.
fn trapped(error: &wasmtime::Error, frames: &[FrameInfo]) -> String {
    let trap = error.root_cause();
    match frames.iter().find_map(source_lines::function_of) {
        Some(name) => format!("it trapped: {trap} in {name}"),
        None => format!("it trapped: {trap}"),
    }
}

impl From<CallError> for ModuleCallError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Stopped { cause, reason } => Self::Stopped { cause, reason },
            CallError::Busy(busy) => Self::Busy(busy),
        }
    }
}
