//! The default grace period: a day of real time, for which an operator remembers the stream time of each hour. Not
//! here: which time counts, since only the caller knows when it has caught up.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

const HOUR: Duration = Duration::from_hours(1);
const HOURS_PER_DAY: usize = 24;
/// The real time after which a task without new records has closed all windows that its stream time has passed.
pub const REAL_TIME_GRACE_MAX: Duration = Duration::from_hours(HOURS_PER_DAY as u64 + 1);

/// Each commit has all of it, so it has hours and not minutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DayClock {
    /// The stream time at the end of each of the last hours, the earliest first.
    hours: VecDeque<i64>,
    /// How much of the next hour has passed.
    passed_ms: u64,
}

impl DayClock {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Counts real time that has passed at this stream time. If an hour has ended, returns the stream time of a day
    /// before.
    pub(crate) fn pass(&mut self, time: Duration, stream_time: i64) -> Option<i64> {
        let mut passed = Duration::from_millis(self.passed_ms) + time.min(REAL_TIME_GRACE_MAX);
        let mut day_before = None;
        while passed >= HOUR {
            passed -= HOUR;
            self.hours.push_back(stream_time);
            if self.hours.len() > HOURS_PER_DAY {
                day_before = self.hours.pop_front();
            }
        }
        self.passed_ms = u64::try_from(passed.as_millis()).expect("it is less than an hour");
        day_before
    }
}
