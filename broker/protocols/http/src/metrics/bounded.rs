//! Metrics with a series for each name that users choose. The most notable [`METRIC_NAMES_MAX`] get their own. One more
//! series has empty labels and stands for all others, so that a sum, a minimum or a maximum over the metric stays
//! right.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::hash::Hash;
use std::{fmt, iter, mem};

use levada_model::limits::METRIC_NAMES_MAX;
use levada_model::ordered;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;

/// The value of a gauge that is written as infinity.
pub(super) const NEVER: u64 = u64::MAX;

/// The values of the labels of a series, and its own value.
pub(super) type Series = (Vec<String>, u64);

/// The rule for which series of a gauge are kept, and how the others are combined into one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rest {
    /// The highest stay.
    Sum,
    /// The highest stay.
    Max,
    /// The lowest stay.
    Min,
}

/// A metric for one page.
#[derive(Debug)]
pub(super) struct BoundedMetric {
    kind: MetricType,
    labels: &'static [&'static str],
    named: Vec<Series>,
    rest: u64,
}

/// A counter for each topic, queue or counter of a module, from page to page.
///
/// Prometheus takes each fall of a counter for a restart, and then counts its whole value again. So the series for the
/// rest cannot be a sum of totals, which falls when a name leaves it. Instead, each increase goes to exactly one
/// series, and stays there.
pub(super) struct BoundedCounter<Id> {
    counts: HashMap<Id, NamedCount>,
    rest: u64,
}

#[derive(Clone, Copy, Default)]
struct NamedCount {
    /// The engine's count for the last page.
    total: u64,
    /// The value of its own series.
    shown: u64,
    /// Whether the last page had no series for it.
    was_in_rest: bool,
}

impl BoundedMetric {
    /// A gauge. A series without label values always belongs to the rest.
    pub(super) fn gauge(labels: &'static [&'static str], rest: Rest, mut named: Vec<Series>) -> Self {
        // Equal values go by name, so that the same series stay from page to page.
        ordered::sort_by(&mut named, |(name, value), (other_name, other)| {
            let by_value = if rest == Rest::Min { value.cmp(other) } else { other.cmp(value) };
            name.is_empty().cmp(&other_name.is_empty()).then(by_value).then_with(|| name.cmp(other_name))
        });
        let kept = named.partition_point(|(name, _)| !name.is_empty()).min(METRIC_NAMES_MAX);
        let others = named.drain(kept..).map(|(_, value)| value);
        let rest = match rest {
            Rest::Sum => others.fold(0, u64::saturating_add),
            Rest::Max => others.max().unwrap_or(0),
            Rest::Min => others.min().unwrap_or(NEVER),
        };
        Self { kind: MetricType::Gauge, labels, named, rest }
    }

    /// Leaves out the series whose label values the reader of the page may not see.
    pub(super) fn retain(&mut self, is_visible: impl Fn(&[String]) -> bool) {
        self.named.retain(|(values, _)| is_visible(values));
    }
}

impl EncodeMetric for BoundedMetric {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        for (values, value) in self.named.iter().chain(&[(Vec::new(), self.rest)]) {
            let values = values.iter().map(String::as_str).chain(iter::repeat(""));
            let labels: Vec<_> = self.labels.iter().copied().zip(values).collect();
            let mut series = encoder.encode_family(&labels)?;
            match (self.kind, i64::try_from(*value)) {
                (MetricType::Counter, _) => series.encode_counter::<NoLabelSet, u64, u64>(value, None)?,
                (_, Ok(value)) => series.encode_gauge(&value)?,
                (_, Err(_)) => series.encode_gauge(&f64::INFINITY)?,
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        self.kind
    }
}

impl<Id> Default for BoundedCounter<Id> {
    fn default() -> Self {
        Self { counts: HashMap::new(), rest: 0 }
    }
}

impl<Id: Eq + Hash> BoundedCounter<Id> {
    /// The metric for the next page, from the engine's counts for all names. The highest counts get a series. An empty
    /// name always belongs to the rest.
    pub(super) fn advance<const LABELS: usize>(
        &mut self,
        labels: &'static [&'static str; LABELS],
        mut totals: Vec<(Id, [&str; LABELS], u64)>,
    ) -> BoundedMetric {
        let before = mem::replace(&mut self.counts, HashMap::with_capacity(totals.len()));
        // A name needs twice the count of another to take its series. Else similar names would take turns.
        totals.sort_by_cached_key(|(id, name, total)| {
            let has_series = before.get(id).is_some_and(|count| !count.was_in_rest);
            (name.contains(&""), Reverse(total.saturating_mul(1 + u64::from(has_series))), !has_series, *name)
        });
        let mut named = Vec::new();
        for (id, name, total) in totals {
            let mut count = before.get(&id).copied().unwrap_or_default();
            let is_in_rest = name.contains(&"") || named.len() == METRIC_NAMES_MAX;
            // Prometheus sees no increase in the first value of a series. The total falls when a partition is dropped.
            let series = if is_in_rest || count.was_in_rest { &mut self.rest } else { &mut count.shown };
            *series = series.saturating_add(total.saturating_sub(count.total));
            if !is_in_rest {
                named.push((name.map(str::to_owned).into(), count.shown));
            }
            self.counts.insert(id, NamedCount { total, shown: count.shown, was_in_rest: is_in_rest });
        }
        BoundedMetric { kind: MetricType::Counter, labels, named, rest: self.rest }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode_registry;
    use prometheus_client::registry::Registry;

    use super::*;

    const MAX: u64 = METRIC_NAMES_MAX as u64;

    #[test]
    fn a_gauge_keeps_the_most_notable_series_and_one_for_the_rest() {
        let sum_of_lowest = (0..2 * MAX).sum();
        for (rest, kept, expected) in [
            (Rest::Sum, 2 * MAX..3 * MAX, sum_of_lowest),
            (Rest::Max, 2 * MAX..3 * MAX, 2 * MAX - 1),
            (Rest::Min, 0..MAX, MAX),
        ] {
            let all = (0..3 * MAX).map(|value| (vec![value.to_string()], value)).collect();
            let gauge = BoundedMetric::gauge(&["name"], rest, all);
            assert_eq!((gauge.named.len(), gauge.rest), (METRIC_NAMES_MAX, expected));
            assert!(gauge.named.iter().all(|(_, value)| kept.contains(value)));
        }
    }

    #[test]
    fn names_stay_text_and_never_is_infinity() {
        let series = vec![(Vec::new(), 1), (vec![r#"a"} 1 \"#.to_owned(), "t".to_owned()], NEVER)];
        let mut registry = Registry::default();
        let mut page = String::new();
        registry.register("m", "M", BoundedMetric::gauge(&["group", "topic"], Rest::Min, series));
        encode_registry(&mut page, &registry).expect("a page");
        let samples: Vec<_> = page.lines().skip(2).collect();
        assert_eq!(samples, [r#"m{group="a\"} 1 \\",topic="t"} inf"#, r#"m{group="",topic=""} 1"#]);
    }

    #[test]
    fn the_increases_of_a_counter_add_up_while_topics_get_and_lose_their_series() {
        let names: Vec<_> = (0..=MAX + 1).map(|index| format!("t{index:05}")).collect();
        let first = 0;
        let last = METRIC_NAMES_MAX + 1;
        let mut counter = BoundedCounter::default();
        let mut totals = vec![10; names.len()];
        let mut before = advance(&mut counter, &names, &totals);
        // A topic, its new total, and whether it then has a series.
        for (topic, total, has_series) in [
            (last, 15, false),
            (last, 100, true),
            (last, 110, true),
            (first, 20, true),
            (last, 2, false),
            (last, 3, false),
            (last, 500, true),
        ] {
            let expected = u64::saturating_sub(total, mem::replace(&mut totals[topic], total));
            let now = advance(&mut counter, &names, &totals);
            assert_eq!((now.len(), now.contains_key(names[topic].as_str())), (METRIC_NAMES_MAX + 1, has_series));
            let increases = now.iter().filter_map(|(name, value)| Some(value.checked_sub(*before.get(name)?)));
            assert_eq!(increases.sum::<Option<u64>>(), Some(expected), "{topic}: {total}");
            before = now;
        }
        // Deleted topics are forgotten, and their counts stay in the rest.
        assert_eq!(advance(&mut counter, &[], &[]), HashMap::from([(String::new(), before[""])]));
        assert!(counter.counts.is_empty());
    }

    fn advance(counter: &mut BoundedCounter<u32>, names: &[String], totals: &[u64]) -> HashMap<String, u64> {
        let topics = names.iter().zip(totals).zip(0..);
        let metric =
            counter.advance(&["topic"], topics.map(|((name, total), id)| (id, [name.as_str()], *total)).collect());
        let named = metric.named.into_iter().map(|(name, value)| (name.concat(), value));
        named.chain([(String::new(), metric.rest)]).collect()
    }
}
