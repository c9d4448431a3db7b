//! The log, the counters and the statistics of a module version, in memory and with limits.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use hdrhistogram::Histogram;
use levada_extension::{LogLevel, LogLine, LogPage, ModuleCallError, ModuleStats};
use levada_model::Clock;
use levada_model::limits::{
    MODULE_COUNTER_NAME_BYTES_MAX, MODULE_COUNTERS_MAX, MODULE_LOG_LINE_BYTES_MAX, MODULE_LOG_LINES_MAX,
};
use parking_lot::Mutex;

use crate::contract::truncated;
use crate::instance::CallUsage;
use crate::state::LogLines;

/// A module's log, counters and statistics.
pub(crate) struct Telemetry {
    clock: Arc<dyn Clock>,
    log: Mutex<Log>,
    stats: Mutex<Stats>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallEnd {
    /// The call ended with a result, or with an error that the module did not cause.
    Returned,
    Trapped,
    TimedOut,
}

#[derive(Default)]
struct Log {
    lines: VecDeque<LogLine>,
    next: u64,
    dropped: u64,
}

struct Stats {
    totals: ModuleStats,
    /// CPU time of calls in nanoseconds.
    calls: Histogram<u64>,
}

impl Telemetry {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let calls = Histogram::new_with_bounds(1, 60_000_000_000, 1).expect("valid bounds of a histogram");
        let stats = Stats { totals: ModuleStats::default(), calls };
        Self { clock, log: Mutex::default(), stats: Mutex::new(stats) }
    }

    pub(crate) fn add_line(&self, level: LogLevel, message: String) {
        let time = self.clock.now();
        let message = truncated(message, MODULE_LOG_LINE_BYTES_MAX);
        let mut log = self.log.lock();
        let number = log.next;
        log.next += 1;
        log.lines.push_back(LogLine { number, time, level, message });
        if log.lines.len() > MODULE_LOG_LINES_MAX {
            log.lines.pop_front();
            log.dropped += 1;
        }
    }

    /// Adds the lines of a call.
    pub(crate) fn add_lines(&self, LogLines { lines, dropped }: LogLines) {
        lines.into_iter().for_each(|(level, line)| self.add_line(level, line));
        if dropped > 0 {
            self.log.lock().dropped += dropped;
        }
    }

    pub(crate) fn log_page(&self, from: u64, lines_max: usize) -> LogPage {
        let log = self.log.lock();
        let lines: Vec<_> = log.lines.iter().filter(|line| line.number >= from).take(lines_max).cloned().collect();
        let next = lines.last().map_or(from.min(log.next), |line| line.number + 1);
        LogPage { lines, next, dropped: log.dropped }
    }

    /// Adds to a counter of the module.
    pub(crate) fn add_to_counter(&self, name: &str, delta: u64) {
        let totals = &mut self.stats.lock().totals;
        let is_valid = (1..=MODULE_COUNTER_NAME_BYTES_MAX).contains(&name.len());
        if totals.counters.contains_key(name) || (totals.counters.len() < MODULE_COUNTERS_MAX && is_valid) {
            let counter = totals.counters.entry(name.to_owned()).or_default();
            *counter = counter.saturating_add(delta);
        } else {
            totals.counters_dropped += 1;
        }
    }

    pub(crate) fn count_call(&self, records: u64, end: CallEnd, usage: CallUsage) {
        let mut stats = self.stats.lock();
        stats.add_usage(end, usage);
        stats.totals.calls += 1;
        stats.totals.records += records;
        stats.calls.saturating_record(u64::try_from(usage.cpu.as_nanos()).unwrap_or(u64::MAX));
    }

    /// Counts what the start of an instance, or its `init`, has used.
    pub(crate) fn count_start(&self, end: CallEnd, usage: CallUsage) {
        self.stats.lock().add_usage(end, usage);
    }

    pub(crate) fn count_instance(&self) {
        self.stats.lock().totals.instances += 1;
    }

    /// Counts an error of the module other than a trap or a missed deadline.
    pub(crate) fn count_error(&self, fault: &ModuleCallError) {
        let totals = &mut self.stats.lock().totals;
        match fault {
            ModuleCallError::Failed { .. } => totals.errors += 1,
            ModuleCallError::InvalidResult(_) | ModuleCallError::Partitions(_) | ModuleCallError::Assignment(_) => {
                totals.refused_answers += 1
            }
            // `Unsupported` is a property of the module. The others were counted when the call stopped, or have another
            // cause.
            ModuleCallError::Unsupported
            | ModuleCallError::Exceptions(_)
            | ModuleCallError::BeyondSqlLimit { .. }
            | ModuleCallError::Stopped { .. }
            | ModuleCallError::DryRunEnded(_)
            | ModuleCallError::Busy(_)
            | ModuleCallError::Off
            | ModuleCallError::NotLoaded { .. }
            | ModuleCallError::TooLarge { .. } => (),
        }
    }

    /// Counts the records on which a script has thrown.
    pub(crate) fn count_exceptions(&self, count: usize) {
        self.stats.lock().totals.errors += count as u64;
    }

    /// Counts a call whose result the broker replaced by its own.
    pub(crate) fn count_fallback(&self) {
        self.stats.lock().totals.fallbacks += 1;
    }

    pub(crate) fn stats(&self) -> ModuleStats {
        let stats = self.stats.lock();
        let call_p99 = Duration::from_nanos(stats.calls.value_at_quantile(0.99));
        ModuleStats { call_p99, ..stats.totals.clone() }
    }
}

impl Stats {
    fn add_usage(&mut self, end: CallEnd, usage: CallUsage) {
        let totals = &mut self.totals;
        totals.cpu += usage.cpu;
        totals.memory_peak_bytes = totals.memory_peak_bytes.max(usage.memory_bytes);
        if let Some(instructions) = usage.instructions {
            *totals.instructions.get_or_insert(0) += instructions;
        }
        match end {
            CallEnd::Returned => (),
            CallEnd::Trapped => totals.traps += 1,
            CallEnd::TimedOut => totals.deadlines += 1,
        }
    }
}
