//! The reading half of a produce that streams: the lines of a body of any length, in batches, as they arrive.
//!
//! A quota slows the reading down, and rejects no line. When the login ends, the reading ends too. Not here: what a
//! line means, and its result.

use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use futures_util::FutureExt;
use http::header;
use levada_access::Quota;
use levada_api::{ErrorCode, Problem};

use super::Target;
use super::lines::{Boundary, Line, LineSplitter};
use crate::problems::denied;
use crate::request::BodyStream;
use crate::response::ProblemResponse;
use crate::routes::throttle::{Throttle, pause};
use crate::state::AppState;

/// The maximum number of lines of one batch.
const BATCH_LINES_MAX: usize = 1_000;
/// Bytes of lines after which a batch is full.
const BATCH_BYTES: usize = 1 << 20;

/// A body that is being read.
pub(crate) struct Intake {
    target: Target,
    throttle: Throttle,
    app: AppState,
    body: BodyStream,
    splitter: LineSplitter,
    state: State,
}

enum State {
    /// More lines may come.
    Reading,
    /// The body has ended; with the problem if it ended early.
    Ended(Option<Box<Problem>>),
    /// The last line of the response was written.
    Finished,
}

impl Intake {
    /// Waits until the quota allows the body. The response to a body without a length must begin at once afterwards.
    ///
    /// # Errors
    /// If the encoding of the body is unknown, or the login ends meanwhile.
    pub(crate) async fn open(
        target: &Target,
        state: &AppState,
        request: Request,
        boundary: Boundary,
    ) -> Result<Self, ProblemResponse> {
        let headers = request.headers();
        let needs_continue = headers.contains_key(header::EXPECT) && !headers.contains_key(header::CONTENT_LENGTH);
        let throttle = Throttle::new(&target.engine, &target.who);
        let mut intake = Self {
            target: target.clone(),
            body: BodyStream::from_request(throttle.clone().count_request(request), state).await?,
            throttle,
            app: state.clone(),
            splitter: LineSplitter::new(state.limits().bytes_max, boundary),
            state: State::Reading,
        };
        // Before the response begins, since `100 Continue` cannot follow it.
        intake.wait_for_quota().await?;
        if needs_continue {
            intake.send_continue().await;
        }
        Ok(intake)
    }

    /// Whether more lines may come.
    pub(crate) fn is_reading(&self) -> bool {
        matches!(self.state, State::Reading)
    }

    /// Why the reading has ended early.
    pub(crate) fn problem(&self) -> Option<&Problem> {
        if let State::Ended(problem) = &self.state { problem.as_deref() } else { None }
    }

    /// Reads no more bytes.
    pub(crate) fn stop(&mut self, problem: Problem) {
        self.state = State::Ended(Some(Box::new(problem)));
    }

    /// Stops if later lines will not be stored either: the shutdown does not wait for the end of the body.
    pub(crate) fn note_refusal(&mut self, problem: &Problem) {
        if matches!(problem.code, ErrorCode::ShuttingDown | ErrorCode::Unauthenticated) && self.is_reading() {
            self.stop(problem.clone());
        }
    }

    /// Finishes after the last line, and returns the problem if reading ended early. Later calls return `None`.
    pub(crate) fn finish(&mut self) -> Option<Option<Box<Problem>>> {
        let State::Ended(problem) = std::mem::replace(&mut self.state, State::Finished) else { return None };
        Some(problem)
    }

    /// The problem of a line without a text.
    pub(crate) fn too_long(&self) -> Problem {
        let bytes_max = self.app.limits().bytes_max;
        let detail = format!("the line has more than {bytes_max} bytes (setting --max-body-bytes)");
        Problem::new(ErrorCode::BodyTooLarge, detail).limited("--max-body-bytes", bytes_max as u64)
    }

    /// The lines that have arrived: at least one, unless the body is at its end.
    pub(crate) async fn collect_lines(&mut self) -> Vec<Line> {
        let mut sent = Vec::new();
        let mut bytes = 0;
        let mut is_long = false;
        loop {
            while let Some(line) = self.splitter.next_line() {
                bytes += line.text.as_ref().map_or(0, Bytes::len);
                sent.push(line);
                if sent.len() == BATCH_LINES_MAX || bytes >= BATCH_BYTES {
                    return sent;
                }
            }
            match self.state {
                State::Reading => {}
                State::Ended(None) => {
                    sent.extend(self.splitter.last_line());
                    return sent;
                }
                State::Ended(Some(_)) | State::Finished => return sent,
            }
            if let Err(problem) = self.body.keep_line(self.splitter.unfinished_bytes()) {
                self.state = State::Ended(Some(Box::new(problem)));
                return sent;
            }
            let piece = if sent.is_empty() {
                // A few compressed bytes may contain much data without a line break: let other requests run.
                if std::mem::replace(&mut is_long, true) {
                    tokio::task::yield_now().await;
                }
                self.next_piece().await
            } else {
                match self.arrived_piece() {
                    Some(piece) => piece,
                    None => return sent,
                }
            };
            self.handle(piece);
        }
    }

    /// Waits for the next piece of the body; none at its end.
    async fn next_piece(&mut self) -> Result<Option<Bytes>, Problem> {
        self.wait_for_quota().await?;
        tokio::select! {
            biased;
            piece = self.body.next() => piece,
            problem = until_interrupted(&self.target, &self.app) => Err(problem),
        }
    }

    /// Waits until the quota allows more of the body to be read.
    async fn wait_for_quota(&mut self) -> Result<(), Problem> {
        while let Err(exceeded) = self.throttle.check(Quota::BytesIn) {
            tokio::select! {
                () = pause(exceeded) => {}
                problem = until_interrupted(&self.target, &self.app) => return Err(problem),
            }
            // Restarts the time of the unfinished line: the client is not the reason for this delay.
            self.body.keep_line(0)?;
            self.body.keep_line(self.splitter.unfinished_bytes())?;
        }
        Ok(())
    }

    /// The next piece, if it has arrived and the quota allows it.
    fn arrived_piece(&mut self) -> Option<Result<Option<Bytes>, Problem>> {
        self.throttle.check(Quota::BytesIn).ok()?;
        self.body.next().now_or_never()
    }

    /// Handles the next piece of the body, its end, or an error.
    fn handle(&mut self, piece: Result<Option<Bytes>, Problem>) {
        match piece {
            Ok(Some(piece)) => self.splitter.push(piece),
            Ok(None) => self.state = State::Ended(None),
            // An unfinished line is dropped with the rest.
            Err(problem) => self.state = State::Ended(Some(Box::new(problem))),
        }
    }

    /// Sends `100 Continue`, for which some clients wait (curl for a second). hyper sends it only if the body is read
    /// before the response begins, and this response begins at once.
    async fn send_continue(&mut self) {
        if let Some(piece) = self.body.next().now_or_never() {
            self.handle(piece);
        }
        tokio::task::yield_now().await;
    }
}

/// Returns when later lines would not be stored: the login has ended, or the broker shuts down.
async fn until_interrupted(Target { engine, who, .. }: &Target, app: &AppState) -> Problem {
    let check = || engine.check_login(who);
    tokio::select! {
        ended = engine.until_denied(who, &check) => denied(&ended),
        () = app.closing() => Problem::new(ErrorCode::ShuttingDown, "the broker is shutting down"),
    }
}
