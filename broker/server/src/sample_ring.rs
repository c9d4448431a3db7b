//! The newest metric samples. Each is serialized once, and all viewers share its bytes. A viewer has no queue, only the time of
//! the last sample that it got.
//!
//! Not here: how samples are taken and sent (`routes/activity`).

use std::collections::VecDeque;

use bytes::Bytes;
use levada_model::limits::{SAMPLES_BYTES_MAX, SAMPLES_MAX};
use tokio::sync::watch;

/// The samples, oldest first.
#[derive(Default)]
pub(crate) struct SampleRing(watch::Sender<VecDeque<SampleText>>);

/// A serialized sample; cheap to clone.
#[derive(Clone)]
pub(crate) struct SampleText {
    pub(crate) time: i64,
    /// As an event of an event stream.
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
        self.0.send_modify(|samples| {
            samples.push_back(SampleText { time, event, json });
            let mut bytes = 0;
            let newest = samples.iter().rev().take(SAMPLES_MAX).take_while(|sample| {
                bytes += sample.event.len();
                bytes <= SAMPLES_BYTES_MAX
            });
            let removed = samples.len() - newest.count();
            samples.drain(..removed);
        });
    }

    /// The time of the newest sample; 0 before the first.
    pub(crate) fn newest_time(&self) -> i64 {
        self.0.borrow().back().map_or(0, |sample| sample.time)
    }

    /// The first sample after a time.
    pub(crate) fn after(&self, time: i64) -> Option<SampleText> {
        let samples = self.0.borrow();
        samples.get(samples.partition_point(|sample| sample.time <= time)).cloned()
    }

    /// The same, but waits until there is one.
    pub(crate) async fn wait_after(&self, time: i64) -> SampleText {
        let mut changes = self.0.subscribe();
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
        let large = "1".repeat(SAMPLES_BYTES_MAX / 3);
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
