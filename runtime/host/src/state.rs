//! What the host stores beside an instance: its memory, the deadline of its call, and the log lines of the call.

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_extension::{LogLevel, Moment, NumberTypes};
use levada_model::SplitMix;
use levada_model::limits::{MODULE_GROWTH_MIB_MS, MODULE_LOG_CALL_LINES_MAX, MODULE_LOG_LINE_BYTES_MAX};
use wasmtime::ResourceLimiter;

use crate::deadline::CallTimer;
use crate::engine::Meter;
use crate::instance::{CallLimits, InstanceTemplate};
use crate::pool::{Budget, IdleInstances};
use crate::records::CallRecords;
use crate::telemetry::Telemetry;

/// The size of an element of a table.
const TABLE_ELEMENT_BYTES: usize = 8;

/// The state of an instance's store.
pub(crate) struct State {
    pub(crate) memory: MemoryLimiter,
    pub(crate) meter: Meter,
    pub(crate) telemetry: Arc<Telemetry>,
    /// Clock and seed of the call.
    pub(crate) moment: Moment,
    /// The records of the current call, set only during a call of a transform or a stateful module.
    pub(crate) records: Option<Arc<CallRecords>>,
    /// The number types that the module passed to `keep-digits`.
    pub(crate) number_types: Option<NumberTypes>,
    pub(crate) timer: CallTimer,
    /// Whether the call only repeats one that has counted already.
    pub(crate) is_repeated: bool,
    /// The memory before the call.
    bytes_before: usize,
    /// The log lines of the call so far.
    lines: LogLines,
    /// The random numbers of the call.
    pub(crate) random: SplitMix,
    /// Text without a newline yet, for each of [`OutputStream`].
    outputs: [Vec<u8>; 2],
}

/// The lines that one call writes to the module's log. The caller decides whether to keep them.
#[derive(Default)]
pub(crate) struct LogLines {
    pub(crate) lines: Vec<(LogLevel, String)>,
    /// Lines beyond `MODULE_LOG_CALL_LINES_MAX`.
    pub(crate) dropped: u64,
}

/// Limits the memory of an instance, and returns it to the budget at the end.
pub(crate) struct MemoryLimiter {
    budget: Arc<Budget>,
    idle: Weak<IdleInstances>,
    bytes: usize,
    pub(crate) bytes_max: usize,
    last_growth: usize,
    /// Why the last growth of this call was denied, if it was.
    pub(crate) denied: Option<MemoryDenied>,
}

/// Why an instance did not get more memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemoryDenied {
    /// The limit of one instance.
    Instance,
    /// The limit of all instances together.
    Shared,
}

/// An output stream of the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OutputStream {
    Stdout,
    Stderr,
}

impl State {
    pub(crate) fn new(template: &InstanceTemplate, moment: Moment) -> Self {
        Self {
            memory: MemoryLimiter {
                budget: Arc::clone(&template.budget),
                idle: Weak::clone(&template.idle),
                bytes: 0,
                bytes_max: template.memory_bytes_max,
                last_growth: 0,
                denied: None,
            },
            meter: template.meter,
            telemetry: Arc::clone(&template.telemetry),
            moment,
            records: None,
            number_types: None,
            timer: CallTimer::start(Duration::MAX),
            is_repeated: false,
            bytes_before: 0,
            lines: LogLines::default(),
            random: SplitMix::new(0),
            outputs: [Vec::new(), Vec::new()],
        }
    }

    pub(crate) fn begin_call(&mut self, limits: CallLimits) {
        self.moment = limits.moment;
        self.timer = CallTimer::start(limits.cpu);
        self.random = SplitMix::new(limits.moment.seed);
        self.is_repeated = limits.is_repeated;
        self.bytes_before = self.memory.bytes;
        self.memory.denied = None;
    }

    /// Whether the call has to stop. New memory gives it more time, since the system needs long for the first write to
    /// a page.
    pub(crate) fn check_deadline(&mut self) -> bool {
        let grown_mib = self.grown_bytes() >> 20;
        self.timer.tick(Duration::from_millis(grown_mib as u64 * MODULE_GROWTH_MIB_MS))
    }

    /// The memory that the last call has added.
    pub(crate) fn grown_bytes(&self) -> usize {
        self.memory.bytes.saturating_sub(self.bytes_before)
    }

    /// Adds text without a newline at its end to the log.
    pub(crate) fn end_call(&mut self) {
        self.records = None;
        for output in [OutputStream::Stdout, OutputStream::Stderr] {
            if !self.outputs[output as usize].is_empty() {
                self.write(output, b"\n");
            }
        }
    }

    /// Removes and returns the lines of the call.
    pub(crate) fn take_lines(&mut self) -> LogLines {
        std::mem::take(&mut self.lines)
    }

    /// Removes and returns the last message before the module stopped, such as that of a panic: the last error, or the
    /// last line on standard error.
    pub(crate) fn take_last_error(&mut self) -> Option<String> {
        let lines = &mut self.lines.lines;
        let at = last_line(lines, LogLevel::Error).or_else(|| last_line(lines, LogLevel::Warn))?;
        let (_, message) = lines.remove(at);
        // The runtime of JavaScript ends an exception with a panic of its own, which tells the author nothing more.
        if lines[at..].iter().any(|(level, line)| *level == LogLevel::Warn && line.starts_with("Failed to call '")) {
            lines.truncate(at);
        }
        Some(message)
    }

    /// Whether the call has written as many lines as it may.
    pub(crate) fn has_full_log(&self) -> bool {
        self.lines.lines.len() >= MODULE_LOG_CALL_LINES_MAX
    }

    /// Adds a text of one or more lines. Lines beyond the limit are counted as dropped.
    pub(crate) fn log(&mut self, level: LogLevel, text: &str) {
        for line in text.trim_suffix('\n').split('\n') {
            match self.has_full_log() {
                true => self.lines.dropped += 1,
                false => self.lines.lines.push((level, line.to_owned())),
            }
        }
    }

    /// Adds output of the module to its log, line by line. A line is cut at its maximum length.
    pub(crate) fn write(&mut self, output: OutputStream, bytes: &[u8]) {
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let (text, ends) = part.strip_suffix(b"\n").map_or((part, false), |text| (text, true));
            let line = &mut self.outputs[output as usize];
            let left = MODULE_LOG_LINE_BYTES_MAX.saturating_sub(line.len());
            line.extend_from_slice(&text[..text.len().min(left)]);
            if ends {
                let line = std::mem::take(line);
                self.log(output.level(), &String::from_utf8_lossy(&line));
            }
        }
    }
}

/// The index of the last line with a level, without the notes that Rust's standard library adds after the message of a
/// panic.
fn last_line(lines: &[(LogLevel, String)], wanted: LogLevel) -> Option<usize> {
    lines.iter().rposition(|(level, line)| *level == wanted && !line.starts_with("note: "))
}

impl OutputStream {
    fn level(self) -> LogLevel {
        match self {
            Self::Stdout => LogLevel::Info,
            Self::Stderr => LogLevel::Warn,
        }
    }
}

impl MemoryLimiter {
    /// The size of all memories and tables together, which never shrink.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the instance may grow by `bytes`.
    fn grow(&mut self, bytes: usize) -> bool {
        self.last_growth = 0;
        if self.bytes.saturating_add(bytes) > self.bytes_max {
            self.denied = Some(MemoryDenied::Instance);
            return false;
        }
        let mut is_reserved = self.budget.reserve_bytes(bytes);
        if !is_reserved && let Some(idle) = self.idle.upgrade() {
            idle.end_all();
            is_reserved = self.budget.reserve_bytes(bytes);
        }
        if !is_reserved {
            self.denied = Some(MemoryDenied::Shared);
            return false;
        }
        self.bytes += bytes;
        self.last_growth = bytes;
        // An earlier denial did not stop the module.
        self.denied = None;
        true
    }

    fn undo_growth(&mut self) {
        let bytes = std::mem::take(&mut self.last_growth);
        self.bytes -= bytes;
        self.budget.release_bytes(bytes);
    }
}

impl ResourceLimiter for MemoryLimiter {
    fn memory_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        Ok(self.grow(desired.saturating_sub(current)))
    }

    fn memory_grow_failed(&mut self, _: wasmtime::Error) -> wasmtime::Result<()> {
        self.undo_growth();
        Ok(())
    }

    fn table_growing(&mut self, current: usize, desired: usize, _: Option<usize>) -> wasmtime::Result<bool> {
        Ok(self.grow(desired.saturating_sub(current).saturating_mul(TABLE_ELEMENT_BYTES)))
    }

    fn table_grow_failed(&mut self, _: wasmtime::Error) -> wasmtime::Result<()> {
        self.undo_growth();
        Ok(())
    }
}

impl Drop for MemoryLimiter {
    fn drop(&mut self) {
        self.budget.release_bytes(self.bytes);
    }
}
