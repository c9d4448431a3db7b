//! Timers, in order of time.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{Tick, Timestamp};

use crate::Now;

/// A tick stops after so many bytes of records. The rest stays pending.
pub(crate) const TICK_BYTES: usize = 8 << 20;

/// A set of timers, with at most one for each key.
#[derive(Clone, Debug)]
pub(crate) struct Timers<K> {
    due: BTreeSet<(Tick, K)>,
    at: BTreeMap<K, Tick>,
}

impl<K> Default for Timers<K> {
    fn default() -> Self {
        Self { due: BTreeSet::new(), at: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Timers<K> {
    /// Sets the time of `key`; none removes it.
    pub(crate) fn set(&mut self, key: &K, at: Option<Tick>) {
        let old = self.at.get(key).copied();
        if old == at {
            return;
        }
        if let Some(old) = old {
            self.due.remove(&(old, key.clone()));
        }
        match at {
            Some(at) => {
                self.due.insert((at, key.clone()));
                self.at.insert(key.clone(), at);
            }
            None => drop(self.at.remove(key)),
        }
    }

    /// The earliest time.
    pub(crate) fn next(&self) -> Option<Tick> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Removes and returns the first key whose time is not after `now`.
    pub(crate) fn pop(&mut self, now: Tick) -> Option<K> {
        if self.next()? > now {
            return None;
        }
        let (_, key) = self.due.pop_first()?;
        self.at.remove(&key);
        Some(key)
    }
}

/// `millis` after `now`. Saturates, so a huge time-out never ends.
pub(crate) fn after(now: Tick, millis: u64) -> Tick {
    Tick(now.0.saturating_add(millis))
}

/// `millis` after `since`, which was stored before a restart. The time of day is read once for this. A clock that was
/// set back adds at most `millis`.
pub(crate) fn after_stored(now: Now, since: Timestamp, millis: u64) -> Tick {
    let passed = u64::try_from(now.time.earliest.0.saturating_sub(since.0)).unwrap_or(0);
    after(now.tick, millis.saturating_sub(passed))
}

/// Returns the tick at which it is certainly `time` or later, unless the clock is set meanwhile.
pub(crate) fn at_time(now: Now, time: Timestamp) -> Tick {
    after(now.tick, time.0.saturating_sub(now.time.earliest.0).try_into().unwrap_or(0))
}
