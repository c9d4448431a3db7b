//! When a sender may deliver a record: how it spares an endpoint that fails, and tells it from records that fail. It
//! has no I/O.
//!
//! Only a record that has never failed shows whether the endpoint works. So new records and retries have a lane each,
//! and the failure of a retry delays no new record.

use std::time::Duration;

use levada_engine::QueueScope;
use levada_model::Backoff;
use tokio::time::Instant;

/// The number of consecutive failures after which a lane delivers single records.
const TOLERANCE_MIN: u64 = 5;
/// The failure tolerance for an endpoint that has often worked after failures, because most of its records are bad.
const TOLERANCE_MAX: u64 = 100;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(60));
/// The longest backoff before a new record, while the earlier records may have caused their failures.
const PROBE_WAIT_MAX: Duration = Duration::from_secs(5);
/// The longest backoff for the first probes, which are likely to find a run of good records among hundreds of bad ones.
const EARLY_PROBE_WAIT_MAX: Duration = Duration::from_secs(1);
const EARLY_PROBES: u64 = 40;
/// The longest backoff before a new record if the endpoint is up.
const DECLINED_WAIT_MAX: Duration = Duration::from_millis(250);
pub(crate) const RETRY_AFTER_MAX: Duration = Duration::from_secs(60 * 60);

/// The records that share a pace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lane {
    New,
    Retries,
}

/// The recent results of one sender.
#[derive(Debug)]
pub(crate) struct Pace {
    lanes: [LanePace; 2],
    /// The number of failures in a row after which a lane delivers single records.
    tolerance: u64,
    /// Whether the last failure of a new record may have been caused by that record.
    doubts_records: bool,
}

/// The state of the endpoint, as one delivery has shown it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndpointState {
    /// The endpoint has accepted the record, or has said that the record is wrong.
    Works,
    /// The endpoint or the record is the cause of a failure.
    Doubtful,
    /// Like `Doubtful`, but the endpoint is up, so further requests do it little harm.
    Declined,
    /// Any record would have failed.
    Unreachable,
    /// The delivery has sent no request.
    Unknown,
}

/// Why a lane begins no delivery, and until when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    RetryAfter(Instant),
    Backoff(Instant),
    /// The lane waits for the end of its single request.
    Response,
}

#[derive(Clone, Copy, Debug)]
struct LanePace {
    failures_in_a_row: u64,
    /// The deliveries that have begun and not ended.
    running: usize,
    backoff: Backoff,
    backoff_end: Option<Instant>,
    /// The time that `Retry-After` names. The success of another request does not change it.
    retry_at: Option<Instant>,
}

impl Default for Pace {
    fn default() -> Self {
        let lane = LanePace { failures_in_a_row: 0, running: 0, backoff: BACKOFF, backoff_end: None, retry_at: None };
        Self { lanes: [lane; 2], tolerance: TOLERANCE_MIN, doubts_records: false }
    }
}

impl Pace {
    /// Ends all waits.
    pub(crate) fn reset(&mut self) {
        for lane in &mut self.lanes {
            lane.forget_failures();
            lane.retry_at = None;
        }
    }

    /// The most deliveries of a lane at the same time. Retries that hang leave half of the requests to new records.
    pub(crate) fn limit(&self, lane: Lane, concurrency: usize) -> usize {
        match lane {
            _ if self.is_failing(lane) => 1,
            Lane::New => concurrency,
            Lane::Retries => concurrency.div_ceil(2),
        }
    }

    /// The records that a lane asks for next.
    pub(crate) fn scope(&self, lane: Lane) -> QueueScope {
        match lane {
            Lane::New if self.is_failing(lane) && self.doubts_records => QueueScope::Probe,
            Lane::New => QueueScope::Untried,
            Lane::Retries => QueueScope::Retries,
        }
    }

    pub(crate) fn wait(&self, lane: Lane, now: Instant) -> Option<Wait> {
        let own = &self.lanes[lane as usize];
        match own.backoff_end.max(own.retry_at).filter(|end| *end > now) {
            Some(end) if own.retry_at == Some(end) => Some(Wait::RetryAfter(end)),
            Some(end) => Some(Wait::Backoff(end)),
            None => (self.is_failing(lane) && own.running > 0).then_some(Wait::Response),
        }
    }

    /// Begins a delivery, unless it must wait. Its record may have been received before the last failures.
    pub(crate) fn begin(&mut self, lane: Lane, now: Instant) -> bool {
        let may_begin = self.wait(lane, now).is_none();
        self.lanes[lane as usize].running += usize::from(may_begin);
        may_begin
    }

    /// Ends a delivery that has begun.
    pub(crate) fn end(&mut self, lane: Lane, endpoint_state: EndpointState, now: Instant) {
        self.lanes[lane as usize].running -= 1;
        match endpoint_state {
            EndpointState::Works => {
                // If the records have caused the last failures, further such runs are likely.
                let failures = if self.doubts_records { self.lanes[Lane::New as usize].failures_in_a_row } else { 0 };
                let tolerance = (4 * failures).max(self.tolerance * 9 / 10);
                self.tolerance = tolerance.clamp(TOLERANCE_MIN, TOLERANCE_MAX);
                self.lanes.iter_mut().for_each(LanePace::forget_failures);
            }
            EndpointState::Doubtful | EndpointState::Declined | EndpointState::Unreachable => {
                self.count_failure(lane, endpoint_state, now)
            }
            EndpointState::Unknown => (),
        }
    }

    /// Follows a `Retry-After`. That of a retry stops only the retries: otherwise one record could stop all others for
    /// ever.
    pub(crate) fn retry_after(&mut self, lane: Lane, wait: Duration, now: Instant) {
        for stopped in [lane, Lane::Retries] {
            let retry_at = &mut self.lanes[stopped as usize].retry_at;
            *retry_at = (*retry_at).max(Some(now + wait.min(RETRY_AFTER_MAX)));
        }
    }

    fn count_failure(&mut self, lane: Lane, endpoint_state: EndpointState, now: Instant) {
        let [new, retries] = &mut self.lanes;
        retries.failures_in_a_row += 1;
        // Requests that fail together double a backoff once.
        if lane == Lane::Retries {
            if retries.failures_in_a_row >= self.tolerance && retries.running == 0 {
                retries.backoff_end = Some(now + retries.backoff.next_wait());
            }
            return;
        }
        self.doubts_records = endpoint_state != EndpointState::Unreachable;
        new.failures_in_a_row += 1;
        if new.failures_in_a_row >= self.tolerance && new.running == 0 {
            let probes = new.failures_in_a_row - self.tolerance;
            let wait_max = match endpoint_state {
                EndpointState::Declined => DECLINED_WAIT_MAX,
                // The records have caused such a run of failures a short time ago.
                EndpointState::Doubtful if self.tolerance > TOLERANCE_MIN && probes < self.tolerance => {
                    DECLINED_WAIT_MAX
                }
                EndpointState::Doubtful if probes < EARLY_PROBES => EARLY_PROBE_WAIT_MAX,
                EndpointState::Doubtful => PROBE_WAIT_MAX,
                _ => Duration::MAX,
            };
            new.backoff_end = Some(now + new.backoff.next_wait().min(wait_max));
            // The retries become rarer too. But they continue, because an endpoint may fail only the first request of
            // each record.
            retries.backoff.next_wait();
        }
    }

    fn is_failing(&self, lane: Lane) -> bool {
        self.lanes[lane as usize].failures_in_a_row >= self.tolerance
    }
}

impl LanePace {
    fn forget_failures(&mut self) {
        self.failures_in_a_row = 0;
        self.backoff.reset();
        self.backoff_end = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_lasts_at_most_an_hour_and_outlasts_the_success_of_another_request() {
        let mut pace = Pace::default();
        let now = Instant::now();
        assert!(pace.begin(Lane::New, now));
        pace.retry_after(Lane::New, Duration::MAX, now);
        pace.end(Lane::New, EndpointState::Works, now);
        let end = now + Duration::from_secs(3_600);
        for lane in [Lane::New, Lane::Retries] {
            assert_eq!(pace.wait(lane, now), Some(Wait::RetryAfter(end)));
            assert!(!pace.begin(lane, now) && pace.begin(lane, end));
        }
    }
}
