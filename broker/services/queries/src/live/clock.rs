//! Until when the clock cannot change a version. Not here: how a query uses the clock (`levada_sql::plan::ClockUse`).

use levada_model::Timestamp;

use crate::query::{ClockReading, SECOND_MS};

/// A run tests so many seconds ahead, and then again. So it also notices a jump of the clock.
const SECONDS_AHEAD: i64 = 30;

/// `NOW()` of a live query at this time.
pub(super) fn whole_second(time: Timestamp) -> Timestamp {
    Timestamp(time.0 - time.0.rem_euclid(SECOND_MS))
}

/// A computation with these readings is right from the whole second `now` until before the result. So it is outdated if that is `now`.
pub(super) fn valid_until(readings: &[ClockReading], now: Timestamp) -> Timestamp {
    let end = Timestamp(now.0 + SECONDS_AHEAD * SECOND_MS);
    let mut seconds = (now.0..end.0).step_by(SECOND_MS as usize).map(Timestamp);
    seconds.find(|second| !readings.iter().all(|reading| holds_at(reading, *second))).unwrap_or(end)
}

/// An index has left out the records before the value, so a value that falls always counts as a change.
fn holds_at(ClockReading { clock_use, as_of, next_ms }: &ClockReading, now: Timestamp) -> bool {
    let without_rows = clock_use.time_ms(*as_of).zip(*next_ms).map(|(value, next)| value..next);
    without_rows.zip(clock_use.time_ms(now)).is_some_and(|(range, value)| range.contains(&value))
        || !clock_use.differs(*as_of, now)
}
