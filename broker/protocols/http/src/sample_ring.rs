//! The newest metric samples. Each is serialized once, and all viewers share its bytes. A viewer has no queue, only the
//! time of the last sample that it got.
//!
//! Not here: how samples are taken and sent (`routes/activity`).

use std::collections::VecDeque;

use bytes::Bytes;
use levada_api::{BrokerSample, TopicSample};
use levada_model::MemoryBudget;
use levada_model::limits::SAMPLES_MAX;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The samples, oldest first.
#[derive(Default)]
pub(crate) struct SampleRing {
    texts: watch::Sender<VecDeque<SampleText>>,
    /// This node's part of the newest sample, for other nodes.
    pub(crate) own: Mutex<Option<OwnSample>>,
}

/// The part of a sample that is of one node alone.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct OwnSample {
    pub(crate) interval_ms: u64,
    pub(crate) broker: BrokerSample,
    pub(crate) topics: Vec<TopicSample>,
}

/// A serialized sample; cheap to clone.
#[derive(Clone)]
pub(crate) struct SampleText {
    pub(crate) time: i64,
    /// The sample as a server-sent event.
    pub(crate) event: Bytes,
    /// The part of the event that is JSON.
    pub(crate) json: Bytes,
}

impl SampleRing {
    /// Adds a sample whose time is higher than all others, and removes the oldest ones that exceed the limits.
    pub(crate) fn push(&self, time: i64, json: &str) {
        let head = format!("id: {time}\ndata: ");
        let event = Bytes::from([&head, json, "\n\n"].concat());
        let json = event.slice(head.len()..head.len() + json.len());
        self.texts.send_modify(|samples| {
            samples.push_back(SampleText { time, event, json });
            let mut bytes = 0;
            let newest = samples.iter().rev().take(SAMPLES_MAX).take_while(|sample| {
                bytes += sample.event.len();
                bytes <= MemoryBudget::Samples.bytes()
            });
            let removed = samples.len() - newest.count();
            samples.drain(..removed);
        });
    }

    /// The time of the newest sample; 0 before the first.
    pub(crate) fn newest_time(&self) -> i64 {
        self.texts.borrow().back().map_or(0, |sample| sample.time)
    }

    /// The first sample after a time.
    pub(crate) fn after(&self, time: i64) -> Option<SampleText> {
        let samples = self.texts.borrow();
        samples.get(samples.partition_point(|sample| sample.time <= time)).cloned()
    }

    /// Returns the first sample after a time, and waits until there is one.
    pub(crate) async fn wait_after(&self, time: i64) -> SampleText {
        let mut changes = self.texts.subscribe();
        loop {
            if let Some(sample) = self.after(time) {
                return sample;
            }
            changes.changed().await.expect("this holds the sender");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_samples_are_removed_by_number_and_by_size() {
        let ring = SampleRing::default();
        (1..=1_000).for_each(|time| ring.push(time, "{}"));
        assert_eq!(ring.after(0).expect("a sample").event, "id: 101\ndata: {}\n\n");
        assert!(ring.after(1_000).is_none());
        let large = "1".repeat(MemoryBudget::Samples.bytes() / 3);
        (1_001..=1_003).for_each(|time| ring.push(time, &large));
        assert_eq!(ring.after(0).expect("a sample").time, 1_002);
    }

    #[tokio::test]
    async fn viewers_share_the_bytes_of_a_sample() {
        let ring = SampleRing::default();
        let (one, other, ()) = tokio::join!(ring.wait_after(0), ring.wait_after(0), async { ring.push(7, "{}") });
        assert_eq!(one.json, "{}");
        assert_eq!(one.event.as_ptr(), other.event.as_ptr());
    }
}
