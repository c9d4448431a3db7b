//! The part of an index that finds the rows of a table with windows by a range of times. It makes one value of a row's
//! selector and its minute, so the lists of a column (`column`) and their file serve a range too.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use levada_sql::{Route, RouteValue, RoutedRecord};

const MINUTE_MS: i64 = 60_000;
/// The approximate memory for one minute.
const MINUTE_BYTES: usize = 20;
/// The minute of the rows whose time cannot be computed, or has found no room. It is in each range.
const UNKNOWN_MINUTE: i64 = i64::MIN;
/// The value of all rows in an index without a selector.
const NO_SELECTOR: RouteValue = RouteValue(0);

/// The minutes that have had a row.
pub(super) struct Minutes {
    known: BTreeSet<i64>,
    bytes_max: usize,
}

impl Minutes {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { known: BTreeSet::new(), bytes_max }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.known.len() * MINUTE_BYTES
    }

    /// Notes the time of a row, and returns the route under which the index lists that row.
    pub(super) fn add(&mut self, selector: Option<Route>, time: &RoutedRecord) -> Route {
        let value = match selector {
            None => NO_SELECTOR,
            Some(Route::Value(value)) => value,
            Some(other) => return other,
        };
        let minute = match time.sure_route() {
            Route::Nobody => return Route::Nobody,
            Route::Value(time) if self.memory_bytes() < self.bytes_max => {
                let minute = time.time_ms().div_euclid(MINUTE_MS);
                self.known.insert(minute);
                minute
            }
            Route::Value(_) | Route::All => UNKNOWN_MINUTE,
        };
        Route::Value(combine(value, minute))
    }

    /// The values under which the rows of a range are listed. None if there are more than `count_max`.
    pub(super) fn values(
        &self,
        selected: Option<&[RouteValue]>,
        times: &RangeInclusive<i64>,
        count_max: usize,
    ) -> Option<Vec<RouteValue>> {
        let selected = selected.unwrap_or(&[NO_SELECTOR]);
        let [first, last] = [times.start(), times.end()].map(|ms| ms.div_euclid(MINUTE_MS));
        let minutes = self.known.range(first..).take_while(|minute| **minute <= last).chain([&UNKNOWN_MINUTE]);
        let values = minutes.flat_map(|minute| selected.iter().map(|value| combine(*value, *minute)));
        let values: Vec<_> = values.take(count_max + 1).collect();
        (values.len() <= count_max).then_some(values)
    }
}

/// The factor is odd, so the minutes of one value never collide.
fn combine(value: RouteValue, minute: i64) -> RouteValue {
    RouteValue(value.0 ^ minute.cast_unsigned().wrapping_mul(0x9E37_79B9_7F4A_7C15))
}
