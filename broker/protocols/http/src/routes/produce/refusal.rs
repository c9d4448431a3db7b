//! One problem for many records: of an NDJSON body of which no line is stored, and of a request that is stored in part.

use levada_api::{Effect, ErrorCode, Problem};
use levada_model::limits::PROBLEM_ERRORS_MAX;

/// The lines that were refused before any was stored.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    /// The problem that decides the status, with its line.
    cause: Option<(u64, Problem)>,
    /// JSON pointer and detail for the first lines.
    errors: Vec<(String, String)>,
}

impl Refusal {
    pub(super) fn add(&mut self, line: u64, problem: &Problem) {
        if self.errors.len() < PROBLEM_ERRORS_MAX {
            let pointer = problem.errors.first().map(|error| error.pointer.clone()).unwrap_or_default();
            self.errors.push((pointer, format!("line {line}: {}", problem.detail)));
        }
        if self.cause.as_ref().is_none_or(|(_, cause)| weight(problem) > weight(cause)) {
            self.cause = Some((line, problem.clone()));
        }
    }

    /// The problem of the request; `ended` is why its body was not read to the end. None for a body without lines.
    ///
    /// It is 422 if the lines themselves are wrong. Otherwise it keeps its status, so that clients retry what may
    /// succeed.
    pub(super) fn problem(self, ended: Option<Problem>) -> Option<Problem> {
        let Some((line, cause)) = self.cause else { return ended };
        if ended.is_some() && cause.effect == Effect::None {
            return ended;
        }
        if !matches!(cause.status, 400 | 413 | 422) {
            return Some(cause);
        }
        let code = if cause.status == 422 { cause.code } else { ErrorCode::InvalidRecord };
        let problem = Problem { members: cause.members, ..Problem::new(code, cause.detail) };
        Some(problem.in_line(line).hint("no line was stored").at_each(self.errors.into_iter()))
    }
}

/// The problem of a request of `count` records that is stored in part. None if no record has failed.
pub(super) fn partial<'a>(failed: impl Iterator<Item = &'a Problem> + Clone, count: usize) -> Option<Problem> {
    let cause = failed.clone().min_by_key(|problem| !problem.retryable)?;
    Some(partial_by(cause, failed.count(), count))
}

/// The problem of a request in which `failed` of `count` records have failed. `cause` is the one that matters most.
pub(super) fn partial_by(cause: &Problem, failed: usize, count: usize) -> Problem {
    let mut detail = format!("{failed} of {count} records failed: {}", cause.detail);
    if cause.retryable {
        detail.push_str("; send those again, or repeat the whole request if it has an idempotency key");
    }
    Problem { detail, ..cause.clone() }.effect(Effect::Partial)
}

/// A client must first learn that a line may be stored, and then that a retry may store one.
pub(super) fn weight(problem: &Problem) -> (bool, bool) {
    (problem.effect != Effect::None, problem.retryable)
}
