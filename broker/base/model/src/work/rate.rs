//! How fast an offset moves: the end of a log, or the position of a reader. A meter has no timer, so an idle one costs
//! nothing.

use serde::{Deserialize, Serialize};

use crate::limits::{RATE_PAUSE_MS_MAX, RATE_STEP_MS, RATE_WINDOW_MS};
use crate::{Offset, Timestamp};

/// Some recent moves of an offset. It measures from one move to another, so the rhythm of batches and commits does not
/// show.
#[derive(Clone, Debug, Default)]
pub struct RateMeter {
    /// The moves of the last window, and at least the last two. They are at least a step apart.
    moves: Vec<(Timestamp, Offset)>,
}

/// A number of offsets in a span of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    offsets: u64,
    span_ms: u64,
    /// The time without a move after which the offset counts as stopped.
    patience_ms: u64,
}

impl Rate {
    /// The rate of an offset that does not move.
    pub const STOPPED: Self = Self { offsets: 0, span_ms: 1, patience_ms: 2 * RATE_STEP_MS };

    /// Offsets in a millisecond.
    pub fn per_ms(self) -> f64 {
        self.offsets as f64 / self.span_ms as f64
    }

    /// Twice the longest time between two noted moves. A shorter pause is no stop.
    pub fn patience_ms(self) -> u64 {
        self.patience_ms
    }
}

impl RateMeter {
    /// Notes where the offset is. It starts again after a stop, and when the offset or the clock has gone back.
    pub fn note(&mut self, now: Timestamp, offset: Offset) {
        if let Some(&(at, last)) = self.moves.last() {
            if offset < last || ms_between(now, at) > RATE_STEP_MS {
                self.clear();
            } else if offset == last || ms_between(at, now) < RATE_STEP_MS {
                return;
            } else if ms_between(at, now) > self.pause_ms_max() {
                self.clear();
            }
        }
        let earlier = self.moves.iter().take(self.moves.len().saturating_sub(1));
        let outdated = earlier.take_while(|(at, _)| ms_between(*at, now) > RATE_WINDOW_MS).count();
        self.moves.drain(..outdated);
        self.moves.push((now, offset));
    }

    pub fn clear(&mut self) {
        self.moves.clear();
    }

    /// The present rate; none if the offset has only just begun to move.
    pub fn rate(&self, now: Timestamp) -> Option<Rate> {
        let patience_ms = self.patience_ms();
        match self.moves[..] {
            [] => Some(Rate::STOPPED),
            [.., (at, _)] if ms_between(at, now) >= patience_ms => Some(Rate::STOPPED),
            [_] => None,
            [(begin, first), .., (end, last)] => {
                Some(Rate { offsets: last.0 - first.0, span_ms: ms_between(begin, end), patience_ms })
            }
        }
    }

    /// Whether the offset has passed `offset` so recently that a reader may not have reacted yet.
    pub fn has_just_passed(&self, offset: Offset, now: Timestamp) -> bool {
        self.moves.iter().any(|(at, noted)| *noted <= offset && ms_between(*at, now) < Rate::STOPPED.patience_ms)
    }

    fn patience_ms(&self) -> u64 {
        2 * self.moves.windows(2).map(|pair| ms_between(pair[0].0, pair[1].0)).max().unwrap_or(RATE_STEP_MS)
    }

    /// The longest pause that belongs to the rhythm of the moves. One move has no rhythm yet.
    fn pause_ms_max(&self) -> u64 {
        match self.moves.len() {
            1 => RATE_PAUSE_MS_MAX,
            _ => self.patience_ms().clamp(RATE_WINDOW_MS, RATE_PAUSE_MS_MAX),
        }
    }
}

/// Returns the milliseconds between two times, or zero if `to` is earlier.
fn ms_between(from: Timestamp, to: Timestamp) -> u64 {
    u64::try_from(to.0.saturating_sub(from.0)).unwrap_or(0)
}
