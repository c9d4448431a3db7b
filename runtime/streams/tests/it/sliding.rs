//! Final rows of sliding windows with built-in aggregators, which fold ranges: the same state and rows, with little
//! work.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use levada_extension::{
    Aggregator, CallBatch, Groups, ModuleCallError, NativeAggregator, RangeFold, merge_into_ranges,
};
use levada_soak::quick_or_full;
use levada_streams::{Emit, Grace, WindowOptions, Windows};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::support::{Event, Task, keyed, show};

/// A built-in aggregator that counts the records and accumulators of its calls. Without `folds_ranges` it is like a
/// module.
struct Counting {
    inner: Arc<dyn Aggregator>,
    folds_ranges: bool,
    work: AtomicUsize,
}

impl Counting {
    fn new(inner: Arc<dyn Aggregator>, folds_ranges: bool) -> Self {
        Self { inner, folds_ranges, work: AtomicUsize::new(0) }
    }

    fn count(&self, groups: &Groups) -> &dyn Aggregator {
        let items = groups.groups.iter().map(|group| group.records.len() + group.accumulators.len());
        self.work.fetch_add(items.sum(), Ordering::Relaxed);
        &*self.inner
    }
}

impl Aggregator for Counting {
    fn state_version(&self) -> u32 {
        self.inner.state_version()
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        self.count(groups).fold(groups, batch, each_record)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        self.count(groups).result(groups)
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        self.count(groups).merge(groups)
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        self.count(groups).subtract(groups, batch)
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        self.count(groups).migrate(from_version, groups)
    }

    fn as_range_fold(&self) -> Option<&dyn RangeFold> {
        self.folds_ranges.then_some(self)
    }
}

impl RangeFold for Counting {
    fn fold_ranges(
        &self,
        accumulators: &[Option<&[u8]>],
        batch: &CallBatch,
        ranges: &[Range<usize>],
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        self.work.fetch_add(accumulators.len() + ranges.len(), Ordering::Relaxed);
        self.inner.as_range_fold().expect("it is built in").fold_ranges(accumulators, batch, ranges)
    }
}

#[test]
fn the_work_for_many_records_in_one_sliding_window_is_linear() {
    const RECORDS: usize = 11_000;
    let times = (3_600_000..).take(RECORDS).chain([9_000_000]);
    let events: Vec<Event> = times.map(|time| ("a".to_owned(), time, Some("1".to_owned()))).collect();
    let count = Counting::new(NativeAggregator::Count.build(), true);
    let mut task = Task::new(Windows::Sliding { difference_ms: 3_600_000 }, Emit::Final);
    let rows = task.process(&count, &keyed(&events)).rows;
    let counts = (1..=RECORDS).chain((1..RECORDS).rev()).map(|count| Some(Bytes::from(count.to_string())));
    assert!(rows.into_iter().map(|row| row.value).eq(counts));
    let work = count.work.into_inner();
    assert!(work < 10 * RECORDS, "{work}");
}

/// A rounded addition for each record would give other digits: ten times 0.1 is then 0.9999999999999999.
#[test]
fn an_exact_sum_of_fractions_rounds_once() {
    const RECORDS: u32 = 1_000;
    let times = (3_600_000..).take(RECORDS as usize).chain([9_000_000]);
    let events: Vec<Event> = times.map(|time| ("a".to_owned(), time, Some("0.1".to_owned()))).collect();
    let sum = NativeAggregator::Sum("".parse().expect("a pointer")).build();
    let mut task = Task::new(Windows::Sliding { difference_ms: 3_600_000 }, Emit::Final);
    let rows = task.process(&*sum, &keyed(&events)).rows;
    let sums = (1..=RECORDS).chain((1..RECORDS).rev()).map(|count| format!("{:?}", f64::from(count) * 0.1));
    assert!(rows.into_iter().map(|row| row.value).eq(sums.map(|sum| Some(Bytes::from(sum)))));
}

#[test]
fn a_value_reaches_a_long_range_with_few_merges() {
    let mut items = vec![0; 8_192];
    let merges = Cell::new(0);
    merge_into_ranges(&mut items, (0..4_096).map(|start| (start..start + 4_096, 1)), |sum, value| {
        merges.set(merges.get() + 1);
        *sum += value;
    });
    assert!(items.into_iter().eq((1..=4_096).chain((0..4_096).rev())));
    assert!(merges.get() < 4_096 * 40, "{merges:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(32, 256), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// Equal numbers with different digits show the order of records, and doubles show the order of additions.
    #[test]
    fn ranges_give_the_rows_and_the_change_log_of_single_folds(
        aggregator in aggregators(),
        (difference_ms, grace_ms) in (1..25_i64, select(&[0, 3, 12, 200][..])),
        (events, batch_size, plan_rows) in (events(), 1..70_usize, select(&[1, 10, 100_000][..])),
    ) {
        let options = WindowOptions { windows: Windows::Sliding { difference_ms }, grace: Grace::EventTime(grace_ms), emit: Emit::Final, offset_ms: 0 };
        let [single, ranges] = [false, true].map(|folds_ranges| {
            let inner = aggregator.clone().build();
            let aggregator = Counting::new(inner, folds_ranges);
            let mut task = Task::with(options, true);
            task.operator.set_plan_rows_max(plan_rows);
            let mut rows = Vec::new();
            for batch in keyed(&events).chunks(batch_size) {
                rows.extend(task.process(&aggregator, batch).rows.iter().map(show));
                task.commit(b"");
            }
            (rows, task.log)
        });
        prop_assert_eq!(single, ranges);
    }
}

fn aggregators() -> impl Strategy<Value = NativeAggregator> {
    let of_numbers = [NativeAggregator::Sum, NativeAggregator::Avg, NativeAggregator::Min, NativeAggregator::Max];
    let of_numbers = of_numbers.map(|aggregator| aggregator("".parse().expect("a pointer")));
    select([&of_numbers[..], &[NativeAggregator::Count]].concat())
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let values = select(&["1", "-7", "1", "1.0", "1e0", "0.1", "0.7", "1e16", "-1e16", "3e-9", "null"][..]);
    let steps = select(&[0, 1, 1, 2, 3, 30][..]);
    (vec((select(&["a", "a", "b"][..]), steps, -30..20_i64, values), 0..70), any::<bool>()).prop_map(
        |(events, has_doubles)| {
            let mut now = 0;
            let events = events.into_iter().map(|(key, step, delay, value)| {
                now += step;
                let value = if has_doubles { value.to_owned() } else { value.replace(['.', 'e', '0'], "") };
                (key.to_owned(), now - delay.max(0), Some(value))
            });
            events.collect()
        },
    )
}
