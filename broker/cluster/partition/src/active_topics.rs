//! The topics whose records were just stored or read. Tasks that run every second visit these, and not all topics.
//!
//! It is a hint: a task that is late misses a topic, and must find it by other means.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_model::TopicId;
use parking_lot::Mutex;

/// The number of rounds in which a topic is returned after its use, so that several tasks can alternate.
const ROUNDS_KEPT: u64 = 4;

/// The topics that were used in the last rounds.
#[derive(Debug, Default)]
pub struct ActiveTopics {
    /// Changed only while `last_rounds` is locked.
    round: AtomicU64,
    last_rounds: Mutex<BTreeMap<TopicId, u64>>,
}

/// The first round in which a partition or a topic has to report its use again.
#[derive(Debug, Default)]
pub struct NextReport(AtomicU64);

impl ActiveTopics {
    /// Notes the use of a topic, after its counters have changed. Only the first call of a round takes a lock.
    pub fn note(&self, topic: TopicId, next: &NextReport) {
        if self.round.load(Ordering::Relaxed) >= next.0.load(Ordering::Relaxed) {
            let mut last_rounds = self.last_rounds.lock();
            let round = self.round.load(Ordering::Relaxed);
            last_rounds.insert(topic, round);
            next.0.store(round + 1, Ordering::Relaxed);
        }
    }

    /// Ends a round, and returns the topics of the last ones.
    pub fn end_round(&self) -> Vec<TopicId> {
        let mut last_rounds = self.last_rounds.lock();
        let round = self.round.fetch_add(1, Ordering::Relaxed);
        last_rounds.retain(|_, last| round - *last < ROUNDS_KEPT);
        last_rounds.keys().copied().collect()
    }

    /// Forgets a deleted topic, also if no task ends rounds.
    pub fn forget(&self, topic: TopicId) {
        self.last_rounds.lock().remove(&topic);
    }
}
