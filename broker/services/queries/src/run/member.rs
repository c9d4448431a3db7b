//! Where one viewer is in its run, and what it gets next. Not here: its permissions, and the start of its own run
//! (`lines`).

use std::sync::Arc;

use levada_api::{SqlChunk, SqlLine};
use levada_model::Warning;

use super::log::{Entry, Progress, ResumePoint};
use super::rows::{CurrentRows, RowList, RowPass};
use super::{OwnRun, Run, Sharing, State, wait_for};
use crate::error::QueryCause;

const MERGED: &str = "the client took its lines too slowly for a query that it shares with others, so it got only the newest \
    row of some keys: set interval_ms if that is enough, or take the lines faster";

/// A viewer in a run. Dropping it leaves the run.
pub(crate) struct Member {
    pub(crate) run: Arc<Run>,
    number: u64,
    position: Position,
    /// The point after the lines that the viewer has.
    resume_point: ResumePoint,
}

#[derive(Clone, Copy)]
enum Position {
    /// The run has not yet read all that was stored when the viewer came.
    Waiting,
    /// The viewer is in the current rows, after the change of the resume point.
    Rows(RowPass),
    /// The viewer is before this entry of the log.
    Log(u64),
}

/// The size at which a chunk is full.
#[derive(Clone, Copy)]
pub(crate) struct ChunkSize {
    pub(crate) lines: usize,
    pub(crate) bytes: usize,
}

/// What a viewer gets next.
pub(crate) enum Step {
    /// Lines that other viewers may get too.
    Entry(Arc<Entry>),
    /// Lines for this viewer.
    Chunk(SqlChunk),
    /// The viewer takes these last lines, and continues in a run of its own.
    Leave { last: SqlChunk, own_run: OwnRun, cursor: Option<String>, known: Option<RowList> },
    /// No line follows.
    End(Option<QueryCause>),
}

impl ChunkSize {
    pub(crate) fn is_reached(self, chunk: &SqlChunk) -> bool {
        chunk.len() >= self.lines || chunk.as_bytes().len() >= self.bytes
    }
}

impl Member {
    pub(super) fn first(run: Arc<Run>, next: u64) -> Self {
        Self { run, number: 0, position: Position::Log(next), resume_point: ResumePoint::default() }
    }

    pub(super) fn waiting(run: Arc<Run>, number: u64) -> Self {
        Self { run, number, position: Position::Waiting, resume_point: ResumePoint::default() }
    }

    /// Notes where the run of a first viewer begins, before the viewer takes a step.
    pub(crate) fn begin_at(&mut self, progress: Progress) {
        self.resume_point.progress = progress;
    }

    /// Whether the viewer waits for the run to reach the ends of its topics. It gets no `progress` lines from the run
    /// meanwhile.
    pub(crate) fn is_waiting(&self) -> bool {
        matches!(self.position, Position::Waiting)
    }

    pub(crate) fn progress_of_run(&self) -> Progress {
        self.run.state.lock().resume_point.progress.clone()
    }

    /// Waits for the next step. If the future is dropped, no line is lost.
    pub(crate) async fn next(&mut self, size: ChunkSize) -> Step {
        let run = self.run.clone();
        wait_for(&run.for_viewers, || self.try_step(&run, size)).await
    }

    /// Returns when the run has ended, with its error.
    pub(crate) async fn failure(&self) -> Option<QueryCause> {
        self.run.until_ended().await;
        self.run.state.lock().failure()
    }

    fn try_step(&mut self, run: &Run, size: ChunkSize) -> Option<Step> {
        let mut state = run.state.lock();
        let step = self.step(&mut state, size);
        let frees_task = state.held_since.is_some() && !state.is_held();
        drop(state);
        if frees_task {
            run.for_task.notify_waiters();
        }
        step
    }

    fn step(&mut self, state: &mut State, size: ChunkSize) -> Option<Step> {
        if let Position::Log(next) = &mut self.position
            && state.log.has(*next)
        {
            let Some(entry) = state.log.take(next) else {
                return state.result.is_some().then(|| Step::End(state.failure()));
            };
            self.resume_point.clone_from(&entry.resume_point);
            return Some(Step::Entry(entry));
        }
        if state.result.is_some() {
            return Some(Step::End(state.failure()));
        }
        let is_stream = self.run.facts.properties.sharing == Sharing::Stream;
        match self.position {
            Position::Waiting if !state.is_open => Some(state.leave(SqlChunk::default(), None, None)),
            Position::Waiting if state.admitted < self.number => None,
            Position::Waiting if is_stream => Some(Step::Chunk(self.follow(state, SqlChunk::default()))),
            Position::Waiting => Some(self.read_rows(state, CurrentRows::first_pass, size)),
            Position::Rows(pass) => Some(self.read_rows(state, |_| pass, size)),
            Position::Log(_) => Some(match self.resume_point.progress.cursor.take() {
                Some(cursor) => state.leave(SqlChunk::default(), Some(cursor), None),
                None => {
                    let change = self.resume_point.change;
                    self.read_rows(state, |rows| rows.pass_after(change), size)
                }
            }),
        }
    }

    /// The next of the current rows. After the last one, the viewer follows the log or leaves.
    fn read_rows(&mut self, state: &mut State, pass: impl FnOnce(&CurrentRows) -> RowPass, size: ChunkSize) -> Step {
        let rows = state.rows.as_ref().map(|rows| (rows, pass(rows)));
        let Some((rows, pass)) = rows.filter(|(rows, pass)| rows.has_deletions_after(self.resume_point.change, *pass))
        else {
            let reason =
                "the client took its lines too slowly for a query that it shares with others: run the query again";
            return Step::End(Some(QueryCause::Busy(reason.to_owned())));
        };
        self.position = Position::Rows(pass);
        let mut chunk = SqlChunk::default();
        for (change, line_type, line) in rows.after(self.resume_point.change, pass) {
            if !chunk.is_empty() && size.is_reached(&chunk) {
                chunk.push(&state.resume_point.progress.line());
                return Step::Chunk(chunk);
            }
            chunk.push_copy(line_type, line);
            self.resume_point.change = change;
        }
        if self.resume_point.is_caught_up && self.run.facts.properties.sharing == Sharing::Table {
            chunk.push(&SqlLine::from(&Warning::advice(MERGED)));
            return state.leave(chunk, None, Some(rows.to_list()));
        }
        if !self.resume_point.is_caught_up {
            chunk.push(&SqlLine::CaughtUp);
        }
        Step::Chunk(self.follow(state, chunk))
    }

    /// Continues at the end of the log. The chunk gets the warnings that the viewer lacks.
    fn follow(&mut self, state: &mut State, mut chunk: SqlChunk) -> SqlChunk {
        for warning in &state.warnings[self.resume_point.warnings..state.resume_point.warnings] {
            chunk.push(&SqlLine::from(warning));
        }
        chunk.push(&state.resume_point.progress.line());
        self.resume_point.clone_from(&state.resume_point);
        self.position = Position::Log(state.log.follow());
        chunk
    }
}

impl State {
    fn leave(&self, last: SqlChunk, cursor: Option<String>, known: Option<RowList>) -> Step {
        let own_run = self.own_run.clone().expect("only a run that has had two viewers loses one");
        Step::Leave { last, own_run, cursor, known }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        let mut state = self.run.state.lock();
        if let Position::Log(next) = self.position {
            state.log.unfollow(next);
        }
        state.viewers.remove(&self.number);
        if let Some(client) = state.viewers.values().next() {
            self.run.usage.attribute_to(client);
        }
        drop(state);
        self.run.for_task.notify_waiters();
    }
}
