//! Counts records and latencies, and prints a line each second and a summary.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;
use tokio::time::{Instant, MissedTickBehavior};

use crate::output::{Format, Printer, counted};

/// Largest latency, in µs: ten minutes.
const LATENCY_US_MAX: u64 = 600_000_000;
/// A megabyte, as Kafka's performance tools define it.
const MB: f64 = 1024.0 * 1024.0;

/// The counters of all connections. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Meter(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    total: Counts,
    interval: Counts,
}

#[derive(Clone, Debug)]
struct Counts {
    records: u64,
    bytes: u64,
    requests: u64,
    failed: u64,
    latencies: Histogram<u64>,
}

impl Counts {
    fn new() -> Self {
        let latencies = Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).expect("the bounds are right");
        Self { records: 0, bytes: 0, requests: 0, failed: 0, latencies }
    }
}

impl Meter {
    pub(super) fn new() -> Self {
        Self(Arc::new(Mutex::new(State { total: Counts::new(), interval: Counts::new() })))
    }

    fn update(&self, mut add: impl FnMut(&mut Counts)) {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        add(&mut state.total);
        add(&mut state.interval);
    }

    /// Counts records that one request stored or read with this latency.
    pub(super) fn add_records(&self, records: u64, bytes: u64, latency: Duration) {
        let micros = u64::try_from(latency.as_micros()).unwrap_or(LATENCY_US_MAX);
        self.update(|counts| {
            counts.records += records;
            counts.bytes += bytes;
            counts.latencies.saturating_record(micros.max(1));
        });
    }

    pub(super) fn add_failure(&self) {
        self.update(|counts| counts.failed += 1);
    }

    pub(super) fn add_requests(&self, requests: u64) {
        self.update(|counts| counts.requests += requests);
    }

    fn take_interval(&self) -> Counts {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut state.interval, Counts::new())
    }

    fn total(&self) -> Counts {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).total.clone()
    }
}

/// The results of a run, or of one second.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Measurement {
    pub(super) records: u64,
    pub(super) requests: u64,
    failed: u64,
    seconds: f64,
    records_per_second: f64,
    mb_per_second: f64,
    latency_ms_avg: f64,
    latency_ms_max: f64,
    latency_ms_p50: f64,
    latency_ms_p95: f64,
    latency_ms_p99: f64,
    latency_ms_p99_9: f64,
    #[serde(skip)]
    verb: &'static str,
}

impl Measurement {
    #[expect(clippy::cast_precision_loss, reason = "these numbers are for people")]
    fn new(counts: &Counts, elapsed: Duration, verb: &'static str) -> Self {
        let seconds = elapsed.as_secs_f64().max(f64::EPSILON);
        let [p50, p95, p99, p99_9] =
            [0.5, 0.95, 0.99, 0.999].map(|quantile| counts.latencies.value_at_quantile(quantile) as f64 / 1000.0);
        Self {
            records: counts.records,
            requests: counts.requests,
            failed: counts.failed,
            seconds: round(seconds),
            records_per_second: round(counts.records as f64 / seconds),
            mb_per_second: round(counts.bytes as f64 / MB / seconds),
            latency_ms_avg: round(counts.latencies.mean() / 1000.0),
            latency_ms_max: counts.latencies.max() as f64 / 1000.0,
            latency_ms_p50: p50,
            latency_ms_p95: p95,
            latency_ms_p99: p99,
            latency_ms_p99_9: p99_9,
            verb,
        }
    }

    /// The line for one second.
    fn interval_text(&self) -> String {
        format!(
            "{} {}, {:.1} records/s ({:.2} MB/s), {:.1} ms avg latency, {:.1} ms max latency.",
            counted(self.records, "record"),
            self.verb,
            self.records_per_second,
            self.mb_per_second,
            self.latency_ms_avg,
            self.latency_ms_max
        )
    }
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} in {:.1} s, {:.1} records/s ({:.2} MB/s), {:.2} ms avg latency, {:.2} ms max latency, {:.2} ms p50, \
             {:.2} ms p95, {:.2} ms p99, {:.2} ms p99.9, {}, {} failed.",
            counted(self.records, "record"),
            self.verb,
            self.seconds,
            self.records_per_second,
            self.mb_per_second,
            self.latency_ms_avg,
            self.latency_ms_max,
            self.latency_ms_p50,
            self.latency_ms_p95,
            self.latency_ms_p99,
            self.latency_ms_p99_9,
            counted(self.requests, "request"),
            self.failed
        )
    }
}

/// Rounds to three digits.
fn round(number: f64) -> f64 {
    (number * 1000.0).round() / 1000.0
}

/// Prints a line each second until `work` has finished, and then the summary.
pub(super) async fn watch<T>(
    work: impl Future<Output = anyhow::Result<T>>,
    meter: &Meter,
    verb: &'static str,
    printer: &mut Printer,
) -> anyhow::Result<T> {
    let start = Instant::now();
    let second = Duration::from_secs(1);
    let mut ticks = tokio::time::interval_at(start + second, second);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut last = start;
    tokio::pin!(work);
    let result = loop {
        tokio::select! {
            biased;
            result = &mut work => break result?,
            now = ticks.tick() => {
                let measurement = Measurement::new(&meter.take_interval(), now - last, verb);
                last = now;
                match printer.format() {
                    Format::Text => printer.line(measurement.interval_text())?,
                    Format::Ndjson => printer.serialized_item(&measurement)?,
                    // The only JSON document is the summary.
                    Format::Json => {}
                }
                printer.flush()?;
            }
        }
    };
    let measurement = Measurement::new(&meter.total(), start.elapsed(), verb);
    printer.result(&measurement, &measurement)?;
    Ok(result)
}
