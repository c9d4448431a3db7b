//! Stores the valid records of a request, and skips the others or makes them dead letters: for NDJSON, and for `on_error`. A sender
//! such as a beacon never sees a response, and so cannot send the valid records again.
//!
//! The engine rejects a request as a whole and names the invalid records. The request is then repeated without them. A retry with an
//! idempotency key takes the same steps, so each step is stored once.

use std::cmp::Reverse;

use http::HeaderMap;
use levada_api::{ErrorCode, Problem, RecordIn};
use levada_engine::{Encoding, Idempotence, Placed, ProduceError, ProduceRequest};
use levada_model::dead_letter::RefusedRecord;
use levada_model::{Operation, Record, Resource, dead_letter};
use sha2::{Digest, Sha256};
use utoipa::IntoParams;

use super::refusal::{partial, weight};
use super::{Target, options};
use crate::problems::produce::{self, append, line_record, no_pointer, problem};
use crate::problems::{denied, topic_name};
use crate::request::Params;
use crate::routes::throttle::pause;

/// Most records of a request that may have invalid ones. The problem of a record can be much larger than the record.
const RECORDS_MAX: usize = 10_000;
/// A validator stops at a record on which it fails, so each such record costs another attempt. After so many, the rest fails too.
const VALIDATOR_FAILURES_MAX: usize = 8;

/// What happens to a request with an invalid record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    Fail,
    Skip,
    DeadLetter,
}

/// The parameters, for the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "`OnError::read` and `Partial::read` take the parameters from the request")]
pub(super) struct OnErrorParams {
    /// `fail` (the default) stores nothing if a record is invalid. `skip` stores the other records, of at most 10,000. `dead-letter` also
    /// stores the invalid ones in `TOPIC.dead-letter`. Not with `Producer-Sequence` or `Expected-Offset`, and at `/records` only for JSON
    on_error: Option<String>,
    /// If only some partitions store their records: `report` gives 207, and `fail` gives 503. The default is `fail` with
    /// `on_error=dead-letter`, and an `Idempotency-Key` always gives 503. Not for NDJSON at `/records`
    partial: Option<String>,
}

/// A record that could not be read.
pub(crate) struct Unreadable {
    /// Among all records of the body.
    pub(crate) position: usize,
    pub(crate) problem: Problem,
    /// Its dead letter, with the bytes as they were sent.
    pub(crate) record: Record,
}

/// What has happened to a record.
#[derive(Clone)]
pub(crate) enum Outcome {
    Placed(Placed),
    /// It is skipped, or stored as a dead letter.
    Invalid(Problem),
    Failed(Problem),
}

/// The result of a request.
pub(crate) struct Stored {
    /// One for each record of the body, in order.
    pub(crate) outcomes: Vec<Outcome>,
    /// Whether an earlier attempt has stored all valid records.
    pub(crate) duplicate: bool,
}

/// A record that has no result yet.
struct WaitingRecord {
    /// In the request, which lacks the unreadable records.
    index: usize,
    /// In the body.
    position: usize,
}

/// A request while its invalid records are removed.
struct Attempts<'a> {
    target: &'a Target,
    request: ProduceRequest,
    on_error: OnError,
    outcomes: Vec<Option<Outcome>>,
    waiting: Vec<WaitingRecord>,
}

impl OnError {
    /// Reads `on_error=`.
    pub(super) fn read(params: &mut Params, headers: &HeaderMap, target: &Target) -> Result<Self, Problem> {
        let on_error = params.value("on_error", Self::parse)?.unwrap_or(Self::Fail);
        if on_error != Self::Fail {
            let rule = "with on_error=skip or dead-letter, since a retry could skip other records";
            options::reject(headers, &options::OF_ALL_RECORDS, rule)?;
        }
        if on_error == Self::DeadLetter {
            let rule = "with on_error=dead-letter, since an abort would not remove the dead letters";
            options::reject(headers, &[options::TRANSACTION], rule)?;
            // Otherwise a sender would work until its first invalid record.
            let letters = dead_letter::topic_of(&target.topic).map_err(|error| topic_name(&error))?;
            let allowed = target.engine.authorize(&target.who, Operation::Write, Resource::Topic(&letters));
            allowed.map_err(|error| denied(&error))?;
        }
        Ok(on_error)
    }

    /// The error is the rule.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        match text {
            "fail" => Ok(Self::Fail),
            "skip" => Ok(Self::Skip),
            "dead-letter" => Ok(Self::DeadLetter),
            _ => Err("fail, skip or dead-letter"),
        }
    }

    /// Checks the number of records of a request.
    pub(crate) fn check_count(self, records: usize) -> Result<(), Problem> {
        if self != Self::Fail && records > RECORDS_MAX {
            let detail = format!(
                "with on_error=skip or dead-letter, a request can have at most {RECORDS_MAX} records; send it in parts"
            );
            return Err(
                Problem::new(ErrorCode::BodyTooLarge, detail).limited("records per request", RECORDS_MAX as u64)
            );
        }
        Ok(())
    }
}

impl Outcome {
    pub(super) fn into_result(self) -> Result<Placed, Problem> {
        match self {
            Self::Placed(placed) => Ok(placed),
            Self::Invalid(problem) | Self::Failed(problem) => Err(problem),
        }
    }
}

impl Stored {
    /// The problems of invalid and of failed records.
    pub(crate) fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.outcomes.iter().filter_map(|outcome| match outcome {
            Outcome::Placed(_) => None,
            Outcome::Invalid(problem) | Outcome::Failed(problem) => Some(problem),
        })
    }

    /// The problem of the request, if a record has failed.
    pub(crate) fn failure(&self) -> Option<Problem> {
        let failed = self.outcomes.iter().filter_map(|outcome| match outcome {
            Outcome::Failed(problem) => Some(problem),
            Outcome::Placed(_) | Outcome::Invalid(_) => None,
        });
        if self.has_placed() {
            partial(failed, self.outcomes.len())
        } else {
            failed.min_by_key(|problem| Reverse(weight(problem))).cloned()
        }
    }

    pub(super) fn has_placed(&self) -> bool {
        self.outcomes.iter().any(|outcome| matches!(outcome, Outcome::Placed(_)))
    }
}

/// Separates the records of a body that were read from the others, whose dead letters are empty.
pub(super) fn separate(all: impl Iterator<Item = Result<RecordIn, Problem>>) -> (Vec<RecordIn>, Vec<Unreadable>) {
    let mut records = Vec::with_capacity(all.size_hint().0);
    let mut unreadable = Vec::new();
    for (position, record) in all.enumerate() {
        match record {
            Ok(record) => records.push(record),
            Err(problem) => unreadable.push(Unreadable { position, problem, record: Record::default() }),
        }
    }
    (records, unreadable)
}

/// Stores the valid records of a request. Dead letters come first: if they fail, a retry stores no valid record twice.
pub(crate) async fn store_valid(
    target: &Target,
    request: ProduceRequest,
    unreadable: Vec<Unreadable>,
    on_error: OnError,
) -> Stored {
    let outcomes = vec![None; request.records.len() + unreadable.len()];
    let positions = (0..outcomes.len()).filter(|at| unreadable.binary_search_by_key(at, |it| it.position).is_err());
    let waiting = positions.enumerate().map(|(index, position)| WaitingRecord { index, position }).collect();
    let request = ProduceRequest { checks_repeats: true, ..request };
    let mut attempts = Attempts { target, request, on_error, outcomes, waiting };
    let result = attempts.run(unreadable).await;
    let outcomes = attempts.outcomes.into_iter().map(|outcome| {
        outcome.unwrap_or_else(|| Outcome::Failed(result.clone().expect_err("a record waits only after an error")))
    });
    Stored { outcomes: outcomes.collect(), duplicate: result.unwrap_or(false) }
}

/// Stores records as dead letters of the target's topic, each with its reason.
pub(crate) async fn store_letters(
    Target { engine, who, topic }: &Target,
    letters: Vec<RefusedRecord>,
    once: Idempotence,
) -> Result<(), Problem> {
    let problem = match engine.produce_dead_letters(who, topic, letters, once).await {
        Ok(produced) => match produced.records.iter().find_map(|record| record.as_ref().err()) {
            Some(error) => append(error),
            None => return Ok(()),
        },
        Err(error) => produce::letters(error),
    };
    Err(Problem { detail: format!("the dead letters cannot be stored: {}", problem.detail), ..problem })
}

impl Attempts<'_> {
    /// Returns whether the valid records were stored before. An error is the problem of all records without an outcome.
    async fn run(&mut self, mut invalid: Vec<Unreadable>) -> Result<bool, Problem> {
        let Target { engine, who, topic } = self.target;
        let mut validator_failures = 0;
        loop {
            self.remove(invalid).await?;
            if self.waiting.is_empty() {
                return Ok(false);
            }
            invalid = match engine.produce(who, topic, part_of(&self.request, &self.waiting)).await {
                Ok(produced) => {
                    for (record, placed) in self.waiting.iter().zip(produced.records) {
                        let outcome = placed.map_or_else(|error| Outcome::Failed(append(&error)), Outcome::Placed);
                        self.outcomes[record.position] = Some(outcome);
                    }
                    return Ok(produced.duplicate);
                }
                Err(ProduceError::Records(faults)) => {
                    faults.iter().map(|(index, fault)| self.invalid(*index, line_record(fault))).collect()
                }
                Err(error @ ProduceError::Validator { record: Some(index), .. }) => {
                    let problem = problem(error, no_pointer);
                    validator_failures += 1;
                    let is_last = validator_failures > VALIDATOR_FAILURES_MAX;
                    let failed = if is_last { 0..self.waiting.len() } else { index..index + 1 };
                    failed.map(|index| self.invalid(index, problem.clone())).collect()
                }
                // The modules of the topic have used up their time. The next try also sees a shutdown and the end of the login.
                Err(ProduceError::Quota(exceeded)) => {
                    pause(exceeded).await;
                    Vec::new()
                }
                Err(error) => return Err(problem(error, no_pointer)),
            };
        }
    }

    /// The waiting record with this index, which the topic does not accept.
    fn invalid(&self, index: usize, problem: Problem) -> Unreadable {
        let WaitingRecord { index, position } = self.waiting[index];
        Unreadable { position, problem, record: self.request.records[index].record.clone() }
    }

    async fn remove(&mut self, mut invalid: Vec<Unreadable>) -> Result<(), Problem> {
        if invalid.is_empty() {
            return Ok(());
        }
        // The key and the value of one record can both be invalid.
        invalid.sort_by_key(|it| it.position);
        invalid.dedup_by_key(|it| it.position);
        let mut once = Idempotence::No;
        if let Idempotence::Key { key, body_digest } = &mut self.request.once {
            // A retry that finds other records invalid must not count as a repeat: it has other records to store.
            let mut digest = Sha256::new_with_prefix(*body_digest);
            invalid.iter().for_each(|it| digest.update((it.position as u64).to_be_bytes()));
            *body_digest = digest.finalize().into();
            let step = u128::from_be_bytes(*body_digest.first_chunk().expect("a digest is longer"));
            once = Idempotence::Key { key: format!("{key} {step:x}"), body_digest: *body_digest };
        }
        if self.on_error == OnError::DeadLetter {
            let letters = invalid.iter().map(|value| RefusedRecord {
                record: value.record.clone(),
                reason: value.problem.detail.clone(),
                origin: None,
            });
            store_letters(self.target, letters.collect(), once).await?;
        }
        for Unreadable { position, problem, .. } in invalid {
            self.outcomes[position] = Some(Outcome::Invalid(problem));
        }
        self.waiting.retain(|record| self.outcomes[record.position].is_none());
        Ok(())
    }
}

/// The same request with only these records.
fn part_of(request: &ProduceRequest, records: &[WaitingRecord]) -> ProduceRequest {
    let encoding = request.encoding.as_deref().and_then(|encoding| {
        let own =
            records.iter().enumerate().filter_map(|(new, it)| Some((new, encoding.records.get(&it.index)?.clone())));
        Encoding { records: own.collect(), ..encoding.clone() }.shared()
    });
    let records = records.iter().map(|record| request.records[record.index].clone()).collect();
    ProduceRequest { records, encoding, once: request.once.clone(), ..*request }
}
