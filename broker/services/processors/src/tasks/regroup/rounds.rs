//! The *rounds* in which the regroup task of a join, of an SQL window, or of a stateful module with several sources reads, so that
//! its order does not depend on timing.
//!
//! A round notes the ends of all sources, and waits for their writers. Then the task merges by time, until the earliest record
//! is beyond its noted end. So each record finds all records that the writers make of earlier input. Not here: the merge
//! (`merge`), and the wait (`writers`).

use std::time::Duration;

use levada_model::{Backoff, Offset};
use levada_streams::DelayedEnds;
use tokio::time::Instant;

use crate::operator::merge::RoundBounds;
use crate::registry::processors::Processors;
use crate::status::writers::{CHECK_BACKOFF, WriterWait};
use crate::task_error::Halt;
use crate::tasks::task::source::Source;
use crate::tasks::task::{Task, Turn};

/// After this time, the task reports the writer for which it waits.
const SILENT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The rounds of one regroup task, since its start.
pub(super) struct Rounds {
    /// How much later the stream of a stream-table join is read.
    delay: Duration,
    /// For each source, whether the delay applies.
    is_delayed: Vec<bool>,
    /// Ends of the sources whose delay was not over when the last round began.
    noted: DelayedEnds<Instant, Vec<Offset>>,
    /// The last ones whose delay was over when a round began.
    ripe: Vec<Offset>,
    current: Option<Round>,
}

struct Round {
    /// For each source.
    bounds: Vec<RoundBounds>,
    writers: WriterWait,
    began: Instant,
    backoff: Backoff,
}

impl Rounds {
    pub(super) fn new(delay: Duration, is_delayed: Vec<bool>) -> Self {
        let ripe = vec![Offset(0); is_delayed.len()];
        Self { delay, is_delayed, noted: DelayedEnds::default(), ripe, current: None }
    }

    /// Begins a round if there is none, and checks its writers. Returns the turn if the task must wait for them. It waits without
    /// an open transaction, which would hide records from other tasks.
    pub(super) async fn prepare(&mut self, task: &Task, processors: &Processors) -> Result<Option<Turn>, Halt> {
        if self.current.is_none() {
            task.refresh_sources().await?;
        }
        self.note_ends(&task.sources);
        let round = match self.current.take() {
            Some(round) => self.current.insert(round),
            None => self.begin(task, processors),
        };
        let lag = tokio::select! {
            biased;
            lag = round.writers.check(processors) => lag,
            () = task.plan.stopped() => return Ok(Some(Turn::Done)),
        };
        match lag {
            None => Ok(None),
            Some(lag) if lag.is_stopped || round.began.elapsed() > SILENT_WAIT_MAX => {
                Err(Halt::Backoff(format!("{lag}, and this processor needs its results first")))
            }
            Some(_) if task.session.has_work() => Ok(Some(Turn::Commit)),
            Some(_) => Ok(Some(Turn::Pause(round.backoff.next_wait()))),
        }
    }

    /// The part of a source that belongs to the round.
    pub(super) fn bounds(&self, source: usize) -> RoundBounds {
        self.current.as_ref().expect("the round was prepared").bounds[source]
    }

    /// Ends the round if the merge was blocked, or has reached all ends. Returns whether the next records wait for their delay.
    pub(super) fn note_merge(&mut self, sources: &[Source], is_blocked: bool) -> bool {
        let ended = self.current.take_if(|round| {
            is_blocked || round.bounds.iter().zip(sources).all(|(bounds, source)| source.position.next >= bounds.end)
        });
        ended.is_some() && self.noted.next_due().is_some_and(|due| due > Instant::now())
    }

    fn note_ends(&mut self, sources: &[Source]) {
        let ends = sources[..self.ripe.len()].iter().map(|source| source.partition.last_stable_offset()).collect();
        self.noted.note(ends, Instant::now(), self.delay);
    }

    fn begin(&mut self, task: &Task, processors: &Processors) -> &mut Round {
        let overdue = self.ripe.clone();
        let now = Instant::now();
        if let Some(ends) = self.noted.take_due(now) {
            self.ripe = ends;
        }
        let bounds = overdue.into_iter().enumerate().map(|(index, overdue)| match self.is_delayed[index] {
            true => RoundBounds { end: self.ripe[index], overdue },
            false => RoundBounds { end: task.sources[index].partition.last_stable_offset(), overdue },
        });
        let topics = task.plan.spec.sources.iter().map(|source| &source.topic);
        let writers = WriterWait::new(&processors.engine.image(), topics);
        self.current.insert(Round { bounds: bounds.collect(), writers, began: now, backoff: CHECK_BACKOFF })
    }
}
