//! The CPU time that a call may use, and the words for a call that needs more. Not here: how it is measured
//! (`deadline`).
//!
//! A call has two limits. It is *stopped* when it has used the time of a record and that of a start, so any call can do
//! work that its instance needs only once. A call that returns after more than its *allowed* time is repeated in the
//! same instance, and fails only if it is slow again. So the outcome does not depend on the earlier calls of the
//! instance.

use std::time::Duration;

use levada_extension::{CallBatch, ModuleTimeLimits, Moment};
use levada_model::limits::{MODULE_CALL_RECORD_US_MAX, MODULE_CALL_RECORDS_MS_MAX, MODULE_DRY_RUN_CALL_INSTRUCTIONS};

use crate::engine::Meter;
use crate::instance::{CallLimits, START, TOO_LONG};

/// The percentage of the time limit that code gets if it counts its instructions, because it is slower.
const COUNTING_PERCENT: u32 = 150;
const RAISE: &str = "raise the limit with `levada module alter`";

/// The size of one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) moment: Moment,
    /// The number of records, for the statistics.
    pub(crate) records: u64,
    /// The call's time allowance, as a number of records.
    pub(crate) units: usize,
    /// The minimum time before the call is stopped, as a number of records.
    pub(crate) units_min: u32,
    pub(crate) input_bytes: usize,
    /// Whether the caller repeats it with fewer records after a failure.
    pub(crate) is_divisible: bool,
}

/// The limits of a module in one engine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeRules {
    pub(crate) limits: ModuleTimeLimits,
    pub(crate) meter: Meter,
}

impl Call {
    pub(crate) fn new(moment: Moment, records: usize, input_bytes: usize) -> Self {
        Self { moment, records: records as u64, units: records, units_min: 1, input_bytes, is_divisible: false }
    }

    pub(crate) fn of_batch(batch: &CallBatch, input_bytes: usize) -> Self {
        // The batches of a use have one seed, but must not get the same random bytes from WASI.
        let seed = batch.record_seeds().next().map_or(batch.moment.seed, |first| first.0);
        Self {
            is_divisible: batch.has_several_inputs(),
            ..Self::new(Moment { seed, ..batch.moment }, batch.record_count(), input_bytes)
        }
    }
}

impl TimeRules {
    /// The time of a start.
    pub(crate) fn start(self) -> Duration {
        Duration::from_millis(self.limits.start_ms)
    }

    /// The time at which a call is stopped. Further records add little, so that a loop in a large call ends soon.
    pub(crate) fn stop(self, call: &Call) -> Duration {
        let of_records = Duration::from_micros((call.units as u64).saturating_mul(MODULE_CALL_RECORD_US_MAX));
        let of_records = of_records.min(Duration::from_millis(MODULE_CALL_RECORDS_MS_MAX));
        self.time_of(call.units_min as usize, call.input_bytes) + of_records + self.start()
    }

    /// The time that a call may need each time.
    pub(crate) fn allowed(self, call: &Call, output_bytes: usize) -> Duration {
        self.time_of(call.units.max(call.units_min as usize), call.input_bytes + output_bytes)
    }

    /// Whether a call that took `used` could exceed `limit` outside of a dry run, or has exceeded it.
    pub(crate) fn is_critical(self, used: Duration, limit: Duration) -> bool {
        match self.meter {
            Meter::Time => used > limit,
            Meter::Instructions => used > limit * 3 / 4,
        }
    }

    /// Returns the limits for the start of an instance, and for its `describe` and `init`.
    pub(crate) fn of_start(self) -> CallLimits {
        CallLimits { cpu: self.in_engine(self.start()), instructions: None, moment: START, is_repeated: false }
    }

    /// Returns a call's limits. A divisible dry-run call gets few instructions, so quick records don't hide a slow one.
    pub(crate) fn of_call(self, call: &Call) -> CallLimits {
        let stop = self.stop(call);
        // An assignor has the time of several records. With more for all its time, an endless loop would take over two
        // seconds.
        let cpu = if call.units_min > 1 {
            self.in_engine(stop.saturating_sub(self.start())) + self.start()
        } else {
            self.in_engine(stop)
        };
        CallLimits {
            cpu,
            instructions: call.is_divisible.then_some(self.limits.record_ms * MODULE_DRY_RUN_CALL_INSTRUCTIONS),
            moment: call.moment,
            is_repeated: false,
        }
    }

    pub(crate) fn of_repetition(self, call: &Call, allowed: Duration) -> CallLimits {
        CallLimits { cpu: self.in_engine(allowed), instructions: None, is_repeated: true, ..self.of_call(call) }
    }

    pub(crate) fn slow_start_reason(self) -> String {
        let start_ms = self.limits.start_ms;
        format!("{TOO_LONG}: the limit for a start is {start_ms} ms of CPU time (start_ms); prepare less, or {RAISE}")
    }

    /// `grown_bytes` is the memory that the call has added.
    pub(crate) fn stop_reason(self, grown_bytes: usize) -> String {
        /// The memory growth after which a stopped call was probably on its way to its memory limit.
        const MUCH_MIB: usize = 16;
        let ModuleTimeLimits { record_ms, start_ms } = self.limits;
        let grown_mib = grown_bytes >> 20;
        if grown_mib >= MUCH_MIB {
            return format!(
                "{TOO_LONG}, and its memory grew by {grown_mib} MiB in this call: look for a loop that allocates without end; if \
                 the call needs that memory, {RAISE}"
            );
        }
        format!(
            "{TOO_LONG}: the limits are {record_ms} ms of CPU time for a record (record_ms), and {start_ms} ms more for a first \
             use (start_ms); look for an endless loop, or {RAISE}"
        )
    }

    pub(crate) fn slow_call_reason(self, used: Duration) -> String {
        format!(
            "{TOO_LONG}: the limit for a record is {} ms of CPU time (record_ms); the call took {} ms, and was slow again when \
             repeated, so it was no first use; make the module faster, or {RAISE}",
            self.limits.record_ms,
            used.as_millis()
        )
    }

    /// Each MiB counts as one more record.
    fn time_of(self, records: usize, bytes: usize) -> Duration {
        Duration::from_millis(self.limits.record_ms).mul_f64(records as f64 + bytes as f64 / f64::from(1 << 20))
    }

    fn in_engine(self, time: Duration) -> Duration {
        match self.meter {
            Meter::Time => time,
            Meter::Instructions => time * COUNTING_PERCENT / 100,
        }
    }
}

/// The warning of a dry run about `what`, which has passed only narrowly.
pub(crate) fn near_limit_warning(what: &str, used: Duration, limit: Duration, setting: &str) -> String {
    format!(
        "{what} took {} ms of CPU time in this dry run, and may fail in real use, where its limit is {} ms ({setting}); make the \
         module faster, or {RAISE}",
        used.as_millis(),
        limit.as_millis()
    )
}
