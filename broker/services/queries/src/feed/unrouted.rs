//! The subscriptions that get all records of a topic, and how often the feed wakes them. Not here: the other subscriptions (`router`).
//!
//! Most of the cost of a delivery is the viewer's task and its write, however many records that write has. So the feed pauses after it
//! has woken many viewers, and they take all records of the pause together. A record after a quiet time wakes them at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_model::Principal;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::router::SubscriptionId;

/// So many subscriptions need no pause.
const SUBSCRIPTIONS_WITHOUT_PAUSE: usize = 100;
/// The pause for each further subscription. A write takes about 10 µs, so the writes for a topic take about a fifth of a core.
const PAUSE_FOR_SUBSCRIPTION: Duration = Duration::from_micros(50);
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// A pause ends early when its reads have this part (1/N) of the tail's memory, so that the viewers still find them there.
const TAIL_PART: usize = 4;

#[derive(Default)]
pub(super) struct UnroutedSubscriptions {
    /// Each with its viewer, and what wakes that viewer.
    subscriptions: BTreeMap<SubscriptionId, (Principal, Arc<Notify>)>,
    /// The memory of the reads for which the viewers were not woken yet.
    waiting_bytes: usize,
    paused_until: Option<Instant>,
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

    /// If reads wait and the pause is over, returns what wakes the viewers, and begins the next pause.
    pub(super) fn take_due(&mut self) -> Vec<Arc<Notify>> {
        let now = Instant::now();
        if self.waiting_bytes == 0 || self.paused_until.is_some_and(|until| now < until) {
            return Vec::new();
        }
        let further_subscriptions = self.subscriptions.len().saturating_sub(SUBSCRIPTIONS_WITHOUT_PAUSE);
        self.paused_until = Some(now + PAUSE_MAX.min(PAUSE_FOR_SUBSCRIPTION * further_subscriptions as u32));
        self.waiting_bytes = 0;
        self.viewers().cloned().collect()
    }
}
