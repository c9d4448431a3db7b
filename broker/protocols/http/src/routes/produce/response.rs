//! The response to a produce: 200, 202 or 207, or a problem with the effect `partial`, with the records in the order of
//! the request.

use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode};
use levada_api::{Effect, Placed, Placement, Problem, ProduceAnswer, RawAnswer};
use levada_engine::{Acks, Idempotence, Produced};
use serde::Serialize;

use super::refusal::partial;
use super::skipping::OnError;
use super::stored::{Outcome, StoreReport};
use crate::problems::produce::append;
use crate::rejections::Causes;
use crate::request::Params;
use crate::response::{Json, ProblemResponse, json_response};

pub(crate) const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// The response to a request of which only some partitions have stored their records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Partial {
    /// 207, for a client that has asked for it.
    Report,
    /// A problem, because most clients take any 2xx status for a complete success.
    Fail,
}

/// What the response needs to know of the request.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestInfo {
    acks: Acks,
    /// Whether it had an `Idempotency-Key`.
    has_key: bool,
    partial: Partial,
}

impl Partial {
    /// Reads `partial=`.
    pub(super) fn read(params: &mut Params) -> Result<Self, Problem> {
        let partial = params.value("partial", |text| match text {
            "report" => Ok(Self::Report),
            "fail" => Ok(Self::Fail),
            _ => Err("report or fail"),
        })?;
        Ok(partial.unwrap_or(Self::Fail))
    }
}

impl RequestInfo {
    pub(super) fn new(acks: Acks, once: &Idempotence, partial: Partial) -> Self {
        let has_key = once.is_key();
        // The retry of a request with a key stores only the rest.
        Self { acks, has_key, partial: if has_key { Partial::Fail } else { partial } }
    }

    /// `failure` is the problem of a request that is stored in part. Without one, the response has this `status`.
    fn respond(self, status: StatusCode, failure: Option<Problem>, mut body: ProduceAnswer) -> Response {
        let causes = failures(&body.records).collect();
        let is_replayed = body.duplicate && self.has_key;
        body.duplicate &= !self.has_key;
        let response = match failure {
            Some(problem) if self.partial == Partial::Fail => {
                ProblemResponse(problem.with(|m| m.records = body.records)).into_response()
            }
            Some(_) => json(StatusCode::MULTI_STATUS, &body, is_replayed),
            None => json(status, &body, is_replayed),
        };
        with_causes(response, causes)
    }
}

/// The response to several records. If none was stored, it is the problem of the first.
pub(super) fn records(produced: &Produced, request: RequestInfo, notes: Vec<String>) -> Result<Response, Problem> {
    if !produced.duplicate
        && notes.is_empty()
        && let Some(line) = line_of_placed(produced)
    {
        return Ok((stored(request.acks), json_response(line)).into_response());
    }
    let records = placements(produced)?;
    let failure = partial_failure(&records);
    Ok(request.respond(stored(request.acks), failure, ProduceAnswer { records, duplicate: produced.duplicate, notes }))
}

/// The response with `on_error=skip` or `dead-letter`. If nothing was stored, it is the problem that matters most.
pub(super) fn with_invalid(
    mut result: StoreReport,
    on_error: OnError,
    mut request: RequestInfo,
    mut notes: Vec<String>,
) -> Response {
    let failure = result.failure();
    let skipped = if on_error == OnError::Skip { result.causes.first() } else { None };
    if !result.has_placed()
        && let Some(problem) = failure.as_ref().or(skipped)
    {
        return with_causes(ProblemResponse(problem.clone()).into_response(), result.problems().collect());
    }
    let status = if skipped.is_some() { StatusCode::MULTI_STATUS } else { stored(request.acks) };
    if let Some(note) = result.note_on_unlisted() {
        notes.push(note);
        // A report would hide the failures of the other records.
        request.partial = Partial::Fail;
    }
    result.causes = result.causes.into_iter().map(|problem| with_fate(problem, on_error)).collect();
    let causes = result.problems().collect();
    let duplicate = result.repeated > 0 && result.new == 0 && failure.is_none();
    let records = result.outcomes.into_iter().map(|outcome| match outcome {
        Outcome::Placed(record) => Placement::Placed(placed(&record)),
        Outcome::Invalid(problem) => Placement::Failed { problem: Box::new(with_fate(problem, on_error)) },
        Outcome::Failed(problem) => Placement::Failed { problem: Box::new(problem) },
    });
    with_causes(
        request.respond(status, failure, ProduceAnswer { records: records.collect(), duplicate, notes }),
        causes,
    )
}

fn with_fate(invalid: Problem, on_error: OnError) -> Problem {
    if on_error == OnError::DeadLetter { invalid.hint("it is stored as a dead letter") } else { invalid }
}

/// The result of each record. If none was stored, it is the problem of the first, or of the first that may have been
/// stored.
pub(crate) fn placements(produced: &Produced) -> Result<Vec<Placement>, Problem> {
    let mut errors = produced.records.iter().map_while(|record| record.as_ref().err());
    if errors.clone().count() == produced.records.len()
        && let Some(first) = errors.next()
    {
        let first = append(first);
        if first.effect != Effect::None {
            return Err(first);
        }
        let possibly_stored = errors.map(|error| append(error)).find(|problem| problem.effect != Effect::None);
        return Err(possibly_stored.unwrap_or(first));
    }
    let placements = produced.records.iter().map(|record| match record {
        Ok(placed) => Placement::Placed(self::placed(placed)),
        Err(error) => Placement::Failed { problem: Box::new(append(error)) },
    });
    Ok(placements.collect())
}

/// The problem of a request with these results, if any record has failed. It does not have the results.
pub(crate) fn partial_failure(records: &[Placement]) -> Option<Problem> {
    partial(failures(records), records.len())
}

/// The problems among the results of records.
pub(crate) fn failures(records: &[Placement]) -> impl Iterator<Item = &Problem> + Clone {
    records.iter().filter_map(|record| match record {
        Placement::Placed(_) => None,
        Placement::Failed { problem } => Some(&**problem),
    })
}

/// The response to one raw body.
pub(super) fn raw(produced: &Produced, request: RequestInfo) -> Result<Response, Problem> {
    let Placed { partition, offset, timestamp } = match produced.records.first().expect("one record has one result") {
        Ok(placed) => self::placed(placed),
        Err(error) => return Err(append(error)),
    };
    let body = RawAnswer { partition, offset, timestamp, duplicate: produced.duplicate && !request.has_key };
    Ok(json(stored(request.acks), &body, produced.duplicate && request.has_key))
}

/// The JSON of a [`ProduceAnswer`] that has only stored records; none if a record has failed. serde would check each
/// name of each record for escapes.
fn line_of_placed(produced: &Produced) -> Option<Vec<u8>> {
    const RECORD_BYTES: usize = 64;
    let mut line = Vec::with_capacity((produced.records.len() + 1) * RECORD_BYTES);
    line.extend_from_slice(br#"{"records":["#);
    for (index, record) in produced.records.iter().enumerate() {
        let Placed { partition, offset, timestamp } = placed(record.as_ref().ok()?);
        if index > 0 {
            line.push(b',');
        }
        write_number(&mut line, br#"{"partition":"#, partition);
        if let Some(offset) = offset {
            write_number(&mut line, br#","offset":"#, offset);
        }
        write_number(&mut line, br#","timestamp":"#, timestamp);
        line.push(b'}');
    }
    line.extend_from_slice(b"]}\n");
    Some(line)
}

fn write_number(line: &mut Vec<u8>, before: &[u8], number: impl Serialize) {
    line.extend_from_slice(before);
    serde_json::to_writer(line, &number).expect("a number is plain data");
}

fn placed(placed: &levada_engine::Placed) -> Placed {
    Placed {
        partition: placed.partition.0,
        offset: placed.offset.map(|offset| offset.0),
        timestamp: placed.timestamp.0,
    }
}

fn with_causes(mut response: Response, causes: Causes) -> Response {
    if !causes.is_empty() {
        response.extensions_mut().insert(causes);
    }
    response
}

fn stored(acks: Acks) -> StatusCode {
    if acks == Acks::None { StatusCode::ACCEPTED } else { StatusCode::OK }
}

fn json(status: StatusCode, body: &impl Serialize, replayed: bool) -> Response {
    let mut response = (status, Json(body)).into_response();
    if replayed {
        response.headers_mut().insert(IDEMPOTENT_REPLAYED, HeaderValue::from_static("true"));
    }
    response
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use levada_api::ErrorCode;
    use levada_engine::{FenceError, PartitionError, StoreError};

    use super::*;

    fn fenced(possible: bool) -> StoreError {
        StoreError::Partition(PartitionError::Fenced(FenceError { reason: "the disk".into(), possible }))
    }

    #[test]
    fn if_all_records_failed_the_problem_says_whether_one_may_be_stored() {
        for (errors, effect) in [
            (vec![StoreError::Partition(PartitionError::Closing), fenced(true)], Effect::Possible),
            (vec![fenced(true), StoreError::Partition(PartitionError::Closing)], Effect::Possible),
            (vec![StoreError::Partition(PartitionError::Closing), fenced(false)], Effect::None),
        ] {
            let records = errors.into_iter().map(|error| Err(Arc::new(error))).collect();
            let problem = placements(&Produced { records, duplicate: false }).expect_err("none was surely stored");
            assert_eq!(problem.effect, effect, "{problem:?}");
            assert!(problem.code == ErrorCode::ShuttingDown || effect == Effect::Possible, "the first");
        }
    }

    #[test]
    fn the_line_of_stored_records_is_that_of_serde() {
        let records = [Some(levada_model::Offset(7)), None].map(|offset| {
            Ok(levada_engine::Placed {
                partition: levada_model::PartitionIndex(3),
                offset,
                timestamp: levada_model::Timestamp(-5),
            })
        });
        let produced = Produced { records: records.into(), duplicate: false };
        let answer =
            ProduceAnswer { records: placements(&produced).expect("stored"), duplicate: false, notes: Vec::new() };
        assert_eq!(line_of_placed(&produced), Some(crate::response::to_line(&answer)));
    }
}
