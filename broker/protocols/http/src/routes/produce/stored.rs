//! The result of a request whose invalid records are set aside. It counts all records, and lists only the first ones.

use std::cmp::Reverse;

use levada_api::Problem;
use levada_engine::{Placed, ProduceRequest, StorePlanner};
use levada_model::limits::{LISTED_INVALID_RECORDS_MAX, REQUEST_RECORDS_MAX};

use super::Target;
use super::refusal::{partial_by, weight};
use super::skipping::{OnError, OneAppend, Unreadable};
use crate::problems::produce;

/// What has happened to a record.
pub(super) enum Outcome {
    Placed(Placed),
    /// The record is skipped, or stored as a dead letter.
    Invalid(Problem),
    Failed(Problem),
}

/// The result of a request.
#[derive(Default)]
pub(crate) struct StoreReport {
    /// The outcomes of the first records of the body, in order.
    pub(super) outcomes: Vec<Outcome>,
    /// The records that this request has stored.
    pub(crate) new: usize,
    /// The records that an earlier request has stored.
    pub(crate) repeated: usize,
    pub(crate) invalid: usize,
    failed: usize,
    /// The first problem of each kind among the invalid records.
    pub(crate) causes: Vec<Problem>,
    /// The first problem of each kind among the failed records.
    failures: Vec<Problem>,
}

impl Outcome {
    pub(super) fn into_result(self) -> Result<Placed, Problem> {
        match self {
            Self::Placed(placed) => Ok(placed),
            Self::Invalid(problem) | Self::Failed(problem) => Err(problem),
        }
    }
}

impl StoreReport {
    /// Stores the valid records of a request that has only one portion.
    pub(super) async fn of_request(
        target: &Target,
        request: ProduceRequest,
        unreadable: Unreadable,
        on_error: OnError,
    ) -> Self {
        let planner = OneAppend { on_error, once: request.once.clone(), head: None };
        let mut stored = Self::default();
        stored.store_portion(target, request, unreadable, &planner).await;
        stored
    }

    /// Stores the next records of the body, and adds their results.
    pub(crate) async fn store_portion(
        &mut self,
        Target { engine, who, topic }: &Target,
        request: ProduceRequest,
        Unreadable { records, problems }: Unreadable,
        planner: &dyn StorePlanner,
    ) {
        let count = request.records.len() + records.len();
        let positions: Vec<usize> = records.iter().take(problems.len()).map(|record| record.position).collect();
        let mut problems = positions.into_iter().zip(problems).peekable();
        let mut produced = engine.produce_valid(who, topic, request, records, planner).await;
        produced.appended.sort_by_key(|record| record.position);
        let mut appended = produced.appended.into_iter().peekable();
        let mut invalid = produced.invalid.into_iter().peekable();
        let unfinished = produced.error.map(produce::unfinished);
        for position in 0..count {
            let of_reader = problems.next_if(|(at, _)| *at == position).map(|(_, problem)| problem);
            if let Some(record) = appended.next_if(|record| record.position == position) {
                match record.result {
                    Ok(placed) => self.add_placed(placed, record.duplicate),
                    Err(error) => self.add_failed(produce::append(&error)),
                }
            } else if let Some(record) = invalid.next_if(|record| record.position == position) {
                self.add_invalid(of_reader.unwrap_or_else(|| produce::invalid(record.cause)));
            } else if let Some(problem) = unfinished.as_ref().or(self.failures.first()) {
                self.add_failed(problem.clone());
            }
        }
    }

    /// Ends the request before its last `count` records.
    pub(crate) fn fail_rest(&mut self, count: usize, problem: Option<Problem>) {
        self.failed += count;
        self.failures.extend(problem);
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.failures.is_empty()
    }

    /// The problem of the request, if a record has failed.
    pub(crate) fn failure(&self) -> Option<Problem> {
        if self.has_placed() {
            let cause = self.failures.iter().min_by_key(|problem| !problem.retryable)?;
            Some(partial_by(cause, self.failed, self.count()))
        } else {
            self.failures.iter().min_by_key(|problem| Reverse(weight(problem))).cloned()
        }
    }

    /// The first problem of each kind, of invalid and of failed records.
    pub(super) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.causes.iter().chain(&self.failures)
    }

    pub(super) fn has_placed(&self) -> bool {
        self.new + self.repeated > 0
    }

    /// What the response says if it lists only the first records.
    pub(super) fn note_on_unlisted(&self) -> Option<String> {
        (self.outcomes.len() < self.count()).then(|| {
            format!(
                "records lists only the first {} of {} records; in all, {} are stored and {} are invalid",
                self.outcomes.len(),
                self.count(),
                self.new + self.repeated,
                self.invalid
            )
        })
    }

    fn count(&self) -> usize {
        self.new + self.repeated + self.invalid + self.failed
    }

    fn add_placed(&mut self, placed: Placed, is_repeated: bool) {
        self.new += usize::from(!is_repeated);
        self.repeated += usize::from(is_repeated);
        self.list(Outcome::Placed(placed));
    }

    fn add_invalid(&mut self, problem: Problem) {
        self.invalid += 1;
        add_kind(&mut self.causes, &problem);
        self.list(Outcome::Invalid(problem));
    }

    fn add_failed(&mut self, problem: Problem) {
        self.failed += 1;
        add_kind(&mut self.failures, &problem);
        self.list(Outcome::Failed(problem));
    }

    fn list(&mut self, outcome: Outcome) {
        if self.invalid <= LISTED_INVALID_RECORDS_MAX && self.outcomes.len() < REQUEST_RECORDS_MAX {
            self.outcomes.push(outcome);
        }
    }
}

fn add_kind(kinds: &mut Vec<Problem>, problem: &Problem) {
    if !kinds.iter().any(|kind| kind.code == problem.code && weight(kind) == weight(problem)) {
        kinds.push(problem.clone());
    }
}
