//! A histogram of latencies that many threads add to without a lock. Its counts never go back, so the difference of two
//! snapshots describes the time between them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Each power of two microseconds has 2^3 buckets, so a bucket is at most 12.5 % wide.
const PRECISION_BITS: u32 = 3;
/// Enough for `u32::MAX` microseconds, which is more than an hour.
const BUCKETS: usize = bucket_of(u32::MAX) + 1;

/// The number of latencies in each bucket.
#[derive(Debug)]
pub struct LatencyCounters([AtomicU64; BUCKETS]);

/// A snapshot of [`LatencyCounters`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Latencies(Vec<u64>);

impl Default for LatencyCounters {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; BUCKETS])
    }
}

impl LatencyCounters {
    pub fn add(&self, latency: Duration) {
        let micros = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
        self.0[bucket_of(micros)].fetch_add(1, Ordering::Relaxed);
    }

    pub fn snapshot(&self) -> Latencies {
        Latencies(self.0.iter().map(|count| count.load(Ordering::Relaxed)).collect())
    }
}

impl Latencies {
    /// The end of the bucket with the 99th percentile of the latencies since an earlier snapshot; none if there were
    /// none.
    pub fn p99_since(&self, earlier: &Self) -> Option<Duration> {
        let mut counts = self.0.iter().zip(&earlier.0).map(|(now, before)| now - before);
        let total = counts.clone().sum::<u64>();
        let mut slower = 0;
        let bucket = counts.rposition(|count| {
            slower += count;
            slower > total / 100
        })?;
        let shift = (bucket >> PRECISION_BITS).saturating_sub(1);
        Some(Duration::from_micros(((bucket - (shift << PRECISION_BITS) + 1) as u64) << shift))
    }
}

const fn bucket_of(micros: u32) -> usize {
    let shift = (micros | 1).ilog2().saturating_sub(PRECISION_BITS);
    ((shift << PRECISION_BITS) + (micros >> shift)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_ignores_earlier_latencies_and_the_slowest_hundredth() {
        let counters = LatencyCounters::default();
        for micros in [3_000_000_000, 1_000_000, 1_024, 1_023, 17, 16, 8, 7, 0] {
            let earlier = counters.snapshot();
            assert_eq!(earlier.p99_since(&earlier), None);
            (0..98).for_each(|_| counters.add(Duration::ZERO));
            counters.add(Duration::from_micros(micros));
            counters.add(Duration::MAX);
            let p99 = counters.snapshot().p99_since(&earlier).expect("there are latencies");
            let expected = Duration::from_micros(micros)..=Duration::from_micros(micros + micros / 8 + 1);
            assert!(expected.contains(&p99), "{micros}: {p99:?}");
        }
    }
}
