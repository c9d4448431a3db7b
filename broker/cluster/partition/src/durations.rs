//! Histograms of durations for the metrics page, and the times of the disk's syncs. Not here: the finer histogram from
//! which the dashboard takes a percentile each second (`latency`).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The upper bounds of the buckets of [`Durations`], in seconds.
const BOUNDS: [f64; 16] =
    [0.000_2, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.03, 0.05, 0.075, 0.1, 0.25, 0.5, 1.0, 5.0, f64::INFINITY];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    pub total: Duration,
    counts: [u64; BOUNDS.len()],
}

/// The syncs of a disk since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncStats {
    /// The durations of the syncs that have returned.
    pub durations: Durations,
    /// The age of the oldest one that has not returned; zero if there is none.
    pub oldest_pending: Duration,
}

/// Times the syncs of all threads. Its lock is never held during a sync.
#[derive(Default)]
pub(crate) struct SyncTimer(Mutex<Syncs>);

#[derive(Default)]
struct Syncs {
    durations: Durations,
    /// When each running sync began. A thread has one at most.
    pending: Vec<Instant>,
}

/// A sync that runs until this is dropped.
pub(crate) struct PendingSync<'a> {
    timer: &'a SyncTimer,
    began: Instant,
}

impl Durations {
    pub fn add(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        self.total += duration;
        self.counts[BOUNDS.partition_point(|bound| *bound < seconds)] += 1;
    }

    /// The upper bound of each bucket in seconds, with the number of durations in it. The last bound is infinite.
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        BOUNDS.into_iter().zip(self.counts).collect()
    }
}

impl SyncTimer {
    pub(crate) fn begin(&self) -> PendingSync<'_> {
        let began = Instant::now();
        self.0.lock().pending.push(began);
        PendingSync { timer: self, began }
    }

    pub(crate) fn stats(&self) -> SyncStats {
        let syncs = self.0.lock();
        let oldest_pending = syncs.pending.iter().min().map_or(Duration::ZERO, Instant::elapsed);
        SyncStats { durations: syncs.durations, oldest_pending }
    }
}

impl Drop for PendingSync<'_> {
    fn drop(&mut self) {
        let duration = self.began.elapsed();
        let mut syncs = self.timer.0.lock();
        syncs.durations.add(duration);
        let index = syncs.pending.iter().position(|began| *began == self.began);
        syncs.pending.swap_remove(index.expect("`begin` has added it"));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_sync_is_pending_until_it_returns_and_then_counts_in_its_bucket() {
        let timer = SyncTimer::default();
        let second = Duration::from_secs(1);
        let first = timer.begin();
        let simultaneous = timer.begin();
        advance(second).await;
        let last = timer.begin();
        drop(simultaneous);
        advance(5 * second).await;
        assert_eq!(timer.stats().oldest_pending, 6 * second);
        drop(first);
        assert_eq!(timer.stats().oldest_pending, 5 * second);
        drop(last);

        let SyncStats { durations, oldest_pending } = timer.stats();
        assert_eq!((oldest_pending, durations.total), (Duration::ZERO, 12 * second));
        let filled: Vec<_> = durations.buckets().into_iter().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(1.0, 1), (5.0, 1), (f64::INFINITY, 1)]);
    }
}
