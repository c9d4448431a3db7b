//! The *rounds* in which a reader reads its sources, so that its results do not depend on timing.
//!
//! A round notes the ends of the sources, and waits for their *writers*: the processors whose sink is a source. Then
//! the reader reads up to these ends. So each record finds all records that the writers make of earlier input.

use std::time::Duration;

use levada_model::Offset;

use super::ClockTime;
use super::delayed_ends::DelayedEnds;
use super::mixed::PendingRows;

/// When a round waits for the writers. In a query, the first round always begins with a wait, and so does a round for
/// which a stage [needs the writers](super::StageClock::needs_writers).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundOrder {
    /// A repartition task waits after it has noted the ends. Its merge stops at the earliest record beyond them, which
    /// may be a result of a writer.
    EndsFirst,
    /// A query without a join has no further wait.
    Plain,
    /// A query with a join begins each round with a wait.
    WritersFirst,
    /// A query with a stream-table join waits between the ends of the streams and those of the tables. A table must
    /// have what its writers make of the records that the streams have.
    TablesLast,
}

/// What the reader must do next in a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoundStep {
    /// Find the ends of these sources, and [note](RoundClock::note_ends) them.
    NoteEnds(SourceSelection),
    /// Wait for the writers, and [note](RoundClock::note_writers) the result.
    WaitForWriters,
    /// Read the records within the [bounds](RoundClock::bounds).
    Read,
}

/// The sources whose ends a step notes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceSelection {
    All,
    /// The tables of stream-table joins.
    JoinedTables,
    /// Each other source.
    AllButJoinedTables,
}

/// How far a source can be read.
#[derive(Clone, Copy, Debug)]
pub struct SourceEnd {
    /// The offset after its last readable record.
    pub offset: Offset,
    /// Whether the delay applies, as to the stream of a stream-table join.
    pub is_delayed: bool,
}

/// The part of a source that belongs to a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoundBounds {
    /// Records from here on wait for the next round. So do the later records of all sources, unless one is overdue.
    pub end: Offset,
    /// Records before this have waited for a whole round. A source that always has earlier ones must not block them
    /// forever.
    pub overdue: Offset,
}

/// How far the rounds of a reader are.
pub struct RoundClock<Time> {
    order: RoundOrder,
    delay: Duration,
    /// The steps that are left of the round, and none between two rounds.
    steps: &'static [RoundStep],
    is_first: bool,
    /// Ends of the sources whose delay was not over when the last round began.
    delayed: DelayedEnds<Time, Vec<Offset>>,
    /// The last ends whose delay was over when a round began.
    ripe: Vec<Offset>,
    /// The bounds of each source.
    bounds: Vec<RoundBounds>,
    /// When the last wait of this round began, and the rows that the writers still have. None unless the writers were
    /// done.
    waited: Option<(Time, PendingRows)>,
}

impl RoundBounds {
    /// The bounds without rounds.
    pub const ALL: Self = Self { end: Offset(u64::MAX), overdue: Offset(0) };
}

impl SourceSelection {
    /// Whether the step notes the end of a source.
    pub fn includes(self, is_joined_table: bool) -> bool {
        match self {
            Self::All => true,
            Self::JoinedTables => is_joined_table,
            Self::AllButJoinedTables => !is_joined_table,
        }
    }
}

impl<Time: ClockTime> RoundClock<Time> {
    /// A clock whose rounds have this order, and read the [delayed](SourceEnd::is_delayed) sources `delay` later than
    /// the others.
    pub fn new(order: RoundOrder, delay: Duration) -> Self {
        Self {
            order,
            delay,
            steps: &[],
            is_first: true,
            delayed: DelayedEnds::default(),
            ripe: Vec::new(),
            bounds: Vec::new(),
            waited: None,
        }
    }

    /// Begins a round, or begins it again after a step has failed.
    pub fn begin_round(&mut self, needs_writers: bool) {
        use RoundStep::{NoteEnds, Read, WaitForWriters};
        use SourceSelection::{All, AllButJoinedTables, JoinedTables};
        self.waited = None;
        self.steps = match (self.order, self.is_first || needs_writers) {
            (RoundOrder::EndsFirst, _) => &[NoteEnds(All), WaitForWriters, Read],
            (RoundOrder::Plain, false) => &[NoteEnds(All), Read],
            (RoundOrder::Plain, true) | (RoundOrder::WritersFirst, _) => &[WaitForWriters, NoteEnds(All), Read],
            (RoundOrder::TablesLast, false) => {
                &[NoteEnds(AllButJoinedTables), WaitForWriters, NoteEnds(JoinedTables), Read]
            }
            (RoundOrder::TablesLast, true) => {
                &[WaitForWriters, NoteEnds(AllButJoinedTables), WaitForWriters, NoteEnds(JoinedTables), Read]
            }
        };
    }

    /// The next step of the round. None between two rounds.
    pub fn next_step(&self) -> Option<RoundStep> {
        self.steps.first().copied()
    }

    /// Whether a round has begun, and has not ended.
    pub fn is_in_round(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Whether no round has come to its reading yet.
    pub fn is_first_round(&self) -> bool {
        self.is_first
    }

    /// Notes the end of each source, which starts its delay. If that is the next step, the ends also set the bounds of
    /// the round. A source that the step does not select repeats its last end. New sources come last.
    pub fn note_ends(&mut self, ends: &[SourceEnd], now: Time) {
        self.delayed.note(ends.iter().map(|end| end.offset).collect(), now, self.delay);
        let Some(&RoundStep::NoteEnds(selection)) = self.steps.first() else { return };
        let overdue = self.ripe.clone();
        // The delay of a stream must be over before the end of its table is read.
        if selection != SourceSelection::JoinedTables
            && let Some(due) = self.delayed.take_due(now)
        {
            self.ripe = due;
        }
        let bounds = ends.iter().enumerate().map(|(source, end)| RoundBounds {
            end: if end.is_delayed { offset_of(source, &self.ripe) } else { end.offset },
            overdue: offset_of(source, &overdue),
        });
        self.bounds = bounds.collect();
        self.finish_step();
    }

    /// Notes the result of a wait for the writers: when it began, and the rows that the writers still have. None if the
    /// reader continues without the writers.
    pub fn note_writers(&mut self, waited: Option<(Time, PendingRows)>) {
        self.waited = waited;
        if self.next_step() == Some(RoundStep::WaitForWriters) {
            self.finish_step();
        }
    }

    /// The result of this round's last wait for the writers, as it was [noted](Self::note_writers). None without a
    /// wait.
    pub fn waited(&self) -> Option<(Time, PendingRows)> {
        self.waited.clone()
    }

    /// The part of a source that belongs to the round. Without rounds, that is all of the source.
    pub fn bounds(&self, source: usize) -> RoundBounds {
        self.bounds.get(source).copied().unwrap_or(RoundBounds::ALL)
    }

    /// Notes the positions of the sources after a merge. The round ends if the merge was blocked, or has reached all
    /// ends. Returns whether it has ended while the next records wait for their delay.
    pub fn note_merge(&mut self, positions: impl Iterator<Item = Offset>, is_blocked: bool, now: Time) -> bool {
        let is_read = self.bounds.iter().zip(positions).all(|(bounds, position)| position >= bounds.end);
        if self.next_step() != Some(RoundStep::Read) || !(is_blocked || is_read) {
            return false;
        }
        self.steps = &[];
        self.delayed.next_due().is_some_and(|due| due > now)
    }

    /// When the next delay is over, if the bounds of the last round have left out records that were noted.
    pub fn delayed_until(&self) -> Option<Time> {
        let newest = self.delayed.newest()?;
        let has_waiting = newest.iter().zip(&self.bounds).any(|(end, bounds)| *end > bounds.end);
        if has_waiting { self.delayed.next_due() } else { None }
    }

    fn finish_step(&mut self) {
        self.steps = &self.steps[1..];
        if self.steps == [RoundStep::Read] {
            self.is_first = false;
        }
    }
}

/// A source that is newer than the ends has no records before them.
fn offset_of(source: usize, ends: &[Offset]) -> Offset {
    ends.get(source).copied().unwrap_or(Offset(0))
}
