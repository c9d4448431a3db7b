//! The response to a produce: 200, 202 or 207, or a problem with the effect `partial`, with the records in the order of the
//! request.

use std::cmp::Reverse;

use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode};
use levada_api::{Effect, Placed, Placement, Problem, ProduceAnswer, RawAnswer};
use levada_engine::{Acks, Produced};
use serde::Serialize;

use super::refusal::weight;
use crate::problems::produce::append;
use crate::response::Json;

pub(crate) const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// What the response needs to know of the request.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestInfo {
    pub(super) acks: Acks,
    /// Whether it had an `Idempotency-Key`.
    pub(super) has_key: bool,
}

/// The response to several records. If none was stored, it is the problem of the first.
pub(super) fn records(produced: &Produced, request: RequestInfo, notes: Vec<String>) -> Result<Response, Problem> {
    let records = placements(produced)?;
    let is_partial = produced.records.iter().any(Result::is_err);
    if is_partial && request.has_key {
        return Err(partial(records));
    }
    let status = if is_partial { StatusCode::MULTI_STATUS } else { stored(request.acks) };
    let body = ProduceAnswer { records, duplicate: produced.duplicate && !request.has_key, notes };
    Ok(json(status, &body, produced.duplicate && request.has_key))
}

/// The response with `on_error=skip`. If no record was stored, it is the problem that matters most.
pub(super) fn with_skipped(
    results: Vec<Result<levada_engine::Placed, Problem>>,
    acks: Acks,
    notes: Vec<String>,
) -> Result<Response, Problem> {
    let problems = results.iter().filter_map(|result| result.as_ref().err());
    let status = match problems.min_by_key(|problem| Reverse(weight(problem))) {
        Some(problem) if results.iter().all(Result::is_err) => return Err(problem.clone()),
        Some(_) => StatusCode::MULTI_STATUS,
        None => stored(acks),
    };
    let records = results.into_iter().map(|result| match result {
        Ok(record) => Placement::Placed(placed(&record)),
        Err(problem) => Placement::Failed { problem: Box::new(problem) },
    });
    Ok(json(status, &ProduceAnswer { records: records.collect(), duplicate: false, notes }, false))
}

/// The result of each record. If none was stored, it is the problem of the first, or of the first that may have been stored.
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

/// The problem of a request with an `Idempotency-Key` that is stored in part. Clients retry it, and the retry stores only the
/// rest. Without a key a retry would store records twice, so that response is no error.
fn partial(records: Vec<Placement>) -> Problem {
    let problems = records.iter().filter_map(|record| match record {
        Placement::Placed(_) => None,
        Placement::Failed { problem } => Some(&**problem),
    });
    let cause = problems.clone().min_by_key(|problem| !problem.retryable).expect("some records failed");
    let mut detail = format!("{} of {} records failed: {}", problems.count(), records.len(), cause.detail);
    if cause.retryable {
        detail.push_str("; send the same request again to store them");
    }
    Problem { detail, ..cause.clone() }.effect(Effect::Partial).with(|m| m.records = records)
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

fn placed(placed: &levada_engine::Placed) -> Placed {
    Placed {
        partition: placed.partition.0,
        offset: placed.offset.map(|offset| offset.0),
        timestamp: placed.timestamp.0,
    }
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
}
