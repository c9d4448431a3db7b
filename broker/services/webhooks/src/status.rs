//! What a sender has seen since it started on this node, for `last_error`, the field `waiting` of its queue, and the
//! metrics.

use std::time::Duration;

use levada_api::WebhookFailure;
use levada_engine::{EngineHandle, OwnWorker};
use levada_model::{GroupName, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::pace::{Lane, Pace, Wait};

const LOG_INTERVAL_MS: u64 = 60_000;
/// A webhook that is merely busy does not wait. It does if none of its requests has ended for so long.
const SLOW_REQUESTS: Duration = Duration::from_secs(5);

/// The numbers of a webhook whose sender runs on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookStats {
    pub queue: GroupName,
    /// All requests, also those that got no connection.
    pub requests: u64,
    /// The number of requests without a 2xx response, or with one that is too large for a reply.
    pub failures: u64,
    /// The failures since the last success. It also counts the attempts to run while the sender cannot, such as without
    /// a permission.
    pub failures_in_a_row: u64,
}

/// The status that a sender shares with its deliveries and its queue.
pub(crate) struct SharedStatus {
    engine: EngineHandle,
    status: Mutex<Status>,
    /// Notifies the lanes that their waits may have ended.
    pub(crate) changed: Notify,
}

#[derive(Default)]
pub(crate) struct Status {
    pub(crate) pace: Pace,
    pub(crate) requests: u64,
    pub(crate) failures: u64,
    /// The deliveries that have failed since the last success.
    pub(crate) failed_in_a_row: u64,
    /// How often in a row the sender could not ask for records.
    pub(crate) stops_in_a_row: u64,
    /// The shortage of each lane.
    pub(crate) shortages: [Option<Shortage>; 2],
    last_error: Option<(Timestamp, String)>,
    logged_at: Option<Timestamp>,
}

/// What a lane lacks, although the endpoint would take requests.
#[derive(Clone, Copy)]
pub(crate) enum Shortage {
    /// The owner's quota of bytes out, until this time.
    Quota(Instant),
    /// The owner's quota of bytes in, for replies.
    ReplyQuota(Instant),
    Memory,
    /// The lane has had all its requests open since `since`, and the timeout ends one by `end`.
    Requests {
        since: Instant,
        end: Instant,
    },
}

impl SharedStatus {
    pub(crate) fn new(engine: EngineHandle) -> Self {
        Self { engine, status: Mutex::default(), changed: Notify::new() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Status> {
        self.status.lock()
    }

    fn time_text(&self, at: Instant) -> String {
        let left_ms = at.saturating_duration_since(Instant::now()).as_millis() as i64;
        Timestamp(self.engine.now().0 + left_ms).to_iso()
    }

    fn wait_text(&self, lane: Lane, wait: Wait) -> String {
        let what = match lane {
            Lane::New => "sends no new record",
            Lane::Retries => "sends new records, but repeats no failed one",
        };
        match wait {
            Wait::RetryAfter(end) => format!("{what} before {}, as Retry-After asks", self.time_text(end)),
            Wait::Backoff(end) => format!("{what} before {}, after many failures in a row", self.time_text(end)),
            Wait::Response => format!("{what} before its open request has ended, after many failures in a row"),
        }
    }

    fn shortage_text(&self, shortage: Shortage) -> Option<String> {
        let text = match shortage {
            Shortage::Quota(end) => format!("until {} for its owner's quota of bytes out", self.time_text(end)),
            Shortage::ReplyQuota(end) => format!("until {} for its owner's quota of bytes in", self.time_text(end)),
            Shortage::Memory => "for an open request to end: the memory for webhooks is full".to_owned(),
            Shortage::Requests { since, .. } if since.elapsed() < SLOW_REQUESTS => return None,
            Shortage::Requests { end, .. } => {
                format!(
                    "for a response, at most until {}, or for its steps: all its deliveries are open",
                    self.time_text(end)
                )
            }
        };
        Some(format!("the webhook waits {text}"))
    }
}

impl OwnWorker for SharedStatus {
    fn waiting(&self) -> Option<String> {
        let status = self.lock();
        let reason = status.last_error.as_ref().map_or("", |(_, reason)| reason);
        if status.stops_in_a_row > 0 {
            return Some(format!("the webhook cannot run, and checks again every few seconds: {reason}"));
        }
        [Lane::New, Lane::Retries].into_iter().find_map(|lane| match status.pace.wait(lane, Instant::now()) {
            Some(wait) => Some(format!("the webhook {}; the last failure: {reason}", self.wait_text(lane, wait))),
            None => status.shortages[lane as usize].and_then(|shortage| self.shortage_text(shortage)),
        })
    }

    fn resume(&self) {
        self.lock().pace.reset();
        self.changed.notify_waiters();
    }
}

impl Status {
    /// Resets the failure state for a new version of the webhook, which may have removed the cause.
    pub(crate) fn restart(&mut self) {
        self.pace = Pace::default();
        self.failed_in_a_row = 0;
        self.shortages = [None; 2];
    }

    /// An endpoint can fail for each record, so the log gets at most one line in [`LOG_INTERVAL_MS`].
    pub(crate) fn note_error(&mut self, queue: &GroupName, reason: String, now: Timestamp) {
        if self.logged_at.is_none_or(|last| now.0.abs_diff(last.0) >= LOG_INTERVAL_MS) {
            self.logged_at = Some(now);
            tracing::warn!(queue = ?queue.as_str(), reason = ?reason, "a webhook has failed");
        }
        self.last_error = Some((now, reason));
    }

    pub(crate) fn last_error(&self) -> Option<WebhookFailure> {
        let (at, reason) = self.last_error.clone()?;
        Some(WebhookFailure { at: at.0, reason, failures_in_a_row: self.failures_in_a_row() })
    }

    pub(crate) fn stats(&self, queue: &GroupName) -> WebhookStats {
        let Self { requests, failures, .. } = *self;
        WebhookStats { queue: queue.clone(), requests, failures, failures_in_a_row: self.failures_in_a_row() }
    }

    fn failures_in_a_row(&self) -> u64 {
        self.failed_in_a_row + self.stops_in_a_row
    }
}
