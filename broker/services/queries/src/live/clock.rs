//! Until when the clock cannot change a version. Not here: how a query uses the clock (`levada_sql::plan::ClockUse`).

use std::iter::once;
use std::sync::Arc;

use levada_model::Timestamp;
use levada_sql::plan::GroupEffect;

use crate::prepared::PreparedQuery;
use crate::query::{ClockReading, SECOND_MS};

/// The seconds that a run tests ahead before it tests again, so that it also notices a jump of the clock.
const SECONDS_AHEAD: i64 = 30;

/// `NOW()` of these queries at this time. Kept groups lose their rows in whole seconds, so a query with such groups
/// rounds it down.
pub(super) fn now_of(queries: &[Arc<PreparedQuery>], time: Timestamp) -> Timestamp {
    let mut uses = queries.iter().filter(|query| query.keeps_groups).flat_map(|query| &query.plan.live.clock_uses);
    if uses.any(|clock_use| matches!(clock_use.effect, GroupEffect::Expires { .. })) {
        whole_second(time)
    } else {
        time
    }
}

/// The first whole second at which a computation with these readings may be wrong, or `now` if it is outdated already.
pub(super) fn valid_until(readings: &[ClockReading], now: Timestamp) -> Timestamp {
    let last = Timestamp(whole_second(now).0 + SECONDS_AHEAD * SECOND_MS);
    readings.iter().fold(last, |end, reading| first_change(reading, now, end).unwrap_or(end))
}

/// An index has left out the records before the value, so a value that falls always counts as a change.
fn first_change(reading: &ClockReading, now: Timestamp, end: Timestamp) -> Option<Timestamp> {
    let ClockReading { clock_use, as_of, next_ms } = reading;
    let without_rows = next_ms.and_then(|next| Some(clock_use.time_ms(*as_of)?..next));
    let seconds = (whole_second(now).0 + SECOND_MS..end.0).step_by(SECOND_MS as usize).map(Timestamp);
    once(now).chain(seconds).find(|time| {
        let is_quiet = without_rows
            .as_ref()
            .is_some_and(|range| clock_use.time_ms(*time).is_some_and(|value| range.contains(&value)));
        !is_quiet && clock_use.differs(*as_of, *time)
    })
}

fn whole_second(time: Timestamp) -> Timestamp {
    Timestamp(time.0 - time.0.rem_euclid(SECOND_MS))
}
