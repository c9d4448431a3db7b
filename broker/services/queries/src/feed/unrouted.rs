//! The subscriptions that get all records of a topic, and how often the feed wakes them. Not here: the other
//! subscriptions (`router`).
//!
//! Most of the cost of a delivery is the viewer's task and its write, however many records that write has. So if the
//! writes would fill the cores, the feed pauses after it has woken many viewers, and they take all records of the pause
//! together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_model::Principal;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::router::SubscriptionId;

/// The number of subscriptions that can be woken without a pause.
const SUBSCRIPTIONS_WITHOUT_PAUSE: usize = 100;
/// What a wake-up takes of one core's time. It is about twice the real cost, so that half of the cores stay free for
/// other work.
const WAKE_TIME: Duration = Duration::from_micros(30);
/// How far the wake-ups may be ahead of their budget without a pause.
const BURST: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// A pause ends early when its reads have this part (1/N) of the tail's memory, so that the viewers still find them
/// there.
const TAIL_PART: usize = 4;

/// The time that the cores have for the wake-ups of all feeds of a node.
pub(super) struct WakeBudget {
    cores: u32,
    spent_until: Mutex<Instant>,
}

#[derive(Default)]
pub(super) struct UnroutedSubscriptions {
    /// The subscriptions, each with its viewer and the notifier that wakes that viewer.
    subscriptions: BTreeMap<SubscriptionId, (Principal, Arc<Notify>)>,
    /// The memory of the reads for which the viewers were not woken yet.
    waiting_bytes: usize,
    paused_until: Option<Instant>,
}

impl WakeBudget {
    pub(super) fn new(cores: usize) -> Self {
        Self { cores: cores as u32, spent_until: Mutex::new(Instant::now()) }
    }

    /// Counts the wake-ups of this number of viewers, and returns the pause after them.
    fn spend(&self, viewers: usize, now: Instant) -> Duration {
        if viewers <= SUBSCRIPTIONS_WITHOUT_PAUSE {
            return Duration::ZERO;
        }
        let mut spent_until = self.spent_until.lock();
        let cost = WAKE_TIME * viewers as u32 / self.cores;
        let ahead = (spent_until.saturating_duration_since(now) + cost).min(BURST + PAUSE_MAX);
        *spent_until = now + ahead;
        ahead.saturating_sub(BURST)
    }
}

impl UnroutedSubscriptions {
    pub(super) fn add(&mut self, id: SubscriptionId, who: &Principal, woken: &Arc<Notify>) {
        self.subscriptions.insert(id, (who.clone(), woken.clone()));
    }

    pub(super) fn remove(&mut self, id: SubscriptionId) {
        self.subscriptions.remove(&id);
    }

    /// The principal of the oldest subscription.
    pub(super) fn principal(&self) -> Option<&Principal> {
        self.subscriptions.values().next().map(|(who, _)| who)
    }

    /// What wakes each viewer.
    pub(super) fn viewers(&self) -> impl Iterator<Item = &Arc<Notify>> {
        self.subscriptions.values().map(|(_, woken)| woken)
    }

    /// Notes a new read with this memory, in a tail that keeps `tail_bytes_max`.
    pub(super) fn note_read(&mut self, bytes: usize, tail_bytes_max: usize) {
        self.waiting_bytes += bytes;
        if self.waiting_bytes >= tail_bytes_max / TAIL_PART {
            self.paused_until = None;
        }
    }

    /// The end of the pause, if reads wait for that.
    pub(super) fn due_at(&self) -> Option<Instant> {
        if self.waiting_bytes > 0 { self.paused_until } else { None }
    }

    /// Returns the viewers' notifiers and begins the next pause, if reads are waiting and the pause is over.
    pub(super) fn take_due(&mut self, budget: &WakeBudget) -> Vec<Arc<Notify>> {
        let now = Instant::now();
        if self.waiting_bytes == 0 || self.paused_until.is_some_and(|until| now < until) {
            return Vec::new();
        }
        self.paused_until = Some(now + budget.spend(self.subscriptions.len(), now));
        self.waiting_bytes = 0;
        self.viewers().cloned().collect()
    }
}
