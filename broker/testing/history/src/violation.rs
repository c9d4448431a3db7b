//! Violations of the guarantees, with the events that show them.

use std::fmt;

use crate::event::{At, Event};

/// Maximum number of events that a violation shows. The first ones are the most useful.
const SHOWN_EVENTS_MAX: usize = 8;
/// Maximum number of characters for each event.
const SHOWN_CHARS_MAX: usize = 240;

/// The guarantees that each history is checked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Rule {
    /// A record that is read was sent to this partition before.
    NothingInvented,
    /// An acknowledged and committed record is readable at the acknowledged offset, and is still there at the end.
    NothingLost,
    /// No record is stored at two offsets.
    NothingDoubled,
    /// A rejected record is not stored.
    NothingRefused,
    /// The record at an offset never changes.
    NothingChanges,
    /// Readers of committed records see no record of an aborted transaction.
    NoAbortedRead,
    /// Readers of committed records see no record of a transaction before its commit was requested.
    NoUndecidedRead,
    /// A transaction has one outcome, which is the same in all partitions and groups and never changes.
    AllOrNothing,
    /// A record that was acknowledged has a lower offset than a record that was sent later.
    Order,
    /// The committed offset of a group is the one that was committed last.
    GroupOffsets,
    /// Neither the high watermark nor the last stable offset decreases.
    MarksRise,
    /// Readers see nothing beyond the high watermark or last stable offset, and the last stable offset is at most the
    /// high watermark.
    Bounds,
    /// A fenced producer changes nothing.
    Fencing,
    /// A transaction that has ended accepts neither records nor offsets.
    EndIsEnd,
    /// At the end no transaction is open.
    NothingStuck,
    /// There are no unexpected responses.
    NothingUnexpected,
}

/// A guarantee that was broken.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated guarantee.
    pub rule: Rule,
    /// What happened, and where.
    pub what: String,
    /// The events that show it.
    pub events: Vec<(At, Event)>,
}

impl Violation {
    pub(crate) fn new(rule: Rule, what: String, events: &[Event], at: impl IntoIterator<Item = At>) -> Self {
        let mut shown: Vec<At> = at.into_iter().filter(|at| at.0 < events.len()).collect();
        shown.sort_unstable();
        shown.dedup();
        shown.truncate(SHOWN_EVENTS_MAX);
        Self { rule, what, events: shown.into_iter().map(|at| (at, events[at.0].clone())).collect() }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.rule, self.what)?;
        for (At(place), event) in &self.events {
            let text = format!("{event:?}");
            let shown: String = text.chars().take(SHOWN_CHARS_MAX).collect();
            write!(f, "\n    [{place}] {shown}{}", if shown.len() < text.len() { " …" } else { "" })?;
        }
        Ok(())
    }
}
