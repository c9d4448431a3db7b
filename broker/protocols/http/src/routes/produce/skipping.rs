//! Stores the valid records of a request and skips the others: for NDJSON, and for `on_error=skip`. A sender such as a beacon never
//! sees a response, and so cannot send the valid records again.
//!
//! The engine rejects a request as a whole and names the invalid records. The request is then repeated without them.

use http::HeaderMap;
use levada_api::{ErrorCode, Problem, RecordIn};
use levada_engine::{Encoding, Placed, ProduceError, ProduceRequest};
use utoipa::IntoParams;

use super::{Target, options};
use crate::problems::produce::{append, line_record, no_pointer, problem};
use crate::request::Params;
use crate::routes::throttle::pause;

/// Most records of a request with `on_error=skip`. The problem of a record can be much larger than the record.
const RECORDS_MAX: usize = 10_000;
/// A validator stops at a record on which it fails, so each such record costs another attempt. After so many, the rest fails too.
const VALIDATOR_FAILURES_MAX: usize = 8;

/// What happens to a request with an invalid record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnError {
    Fail,
    Skip,
}

/// The parameter, for the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "`OnError::read` takes the parameter from the request")]
pub(super) struct OnErrorParams {
    /// `fail` (the default) stores nothing if a record is invalid. `skip` stores the other records, of at most 10,000. Not with
    /// `Idempotency-Key`, `Producer-Sequence` or `Expected-Offset`, and at `/records` only for JSON
    on_error: Option<String>,
}

/// The problems of the records that could not be read, each after its position in the body.
pub(super) type Unreadable = Vec<(usize, Problem)>;

/// A record that has no result yet.
struct WaitingRecord {
    /// In the request, which lacks the unreadable records.
    index: usize,
    /// In the body.
    position: usize,
}

impl OnError {
    /// Reads `on_error=`.
    pub(super) fn read(params: &mut Params, headers: &HeaderMap) -> Result<Self, Problem> {
        let on_error = params.value("on_error", |text| match text {
            "fail" => Ok(Self::Fail),
            "skip" => Ok(Self::Skip),
            _ => Err("fail or skip"),
        })?;
        if on_error == Some(Self::Skip) {
            let rule = "with on_error=skip, since a retry could skip other records";
            options::reject(headers, &options::IN_BATCHES, rule)?;
            options::reject(headers, &[options::EXPECTED_OFFSET], rule)?;
        }
        Ok(on_error.unwrap_or(Self::Fail))
    }

    /// Checks the number of records of a request.
    pub(super) fn check_count(self, records: usize) -> Result<(), Problem> {
        if self == Self::Skip && records > RECORDS_MAX {
            let detail =
                format!("with on_error=skip, a request can have at most {RECORDS_MAX} records; send it in parts");
            return Err(
                Problem::new(ErrorCode::BodyTooLarge, detail).limited("records per request", RECORDS_MAX as u64)
            );
        }
        Ok(())
    }
}

/// Separates the records of a body that were read from the others.
pub(super) fn separate(all: impl Iterator<Item = Result<RecordIn, Problem>>) -> (Vec<RecordIn>, Unreadable) {
    let mut records = Vec::with_capacity(all.size_hint().0);
    let mut unreadable = Vec::new();
    for (position, record) in all.enumerate() {
        match record {
            Ok(record) => records.push(record),
            Err(problem) => unreadable.push((position, problem)),
        }
    }
    (records, unreadable)
}

/// Stores the valid records of a request. Returns the result of each record of the body, in order.
pub(super) async fn store_valid(
    target: &Target,
    request: ProduceRequest,
    unreadable: Unreadable,
) -> Vec<Result<Placed, Problem>> {
    let mut results = vec![None; request.records.len() + unreadable.len()];
    for (position, problem) in unreadable {
        results[position] = Some(Err(problem));
    }
    let positions = (0..results.len()).filter(|position| results[*position].is_none());
    let mut waiting: Vec<_> =
        positions.enumerate().map(|(index, position)| WaitingRecord { index, position }).collect();
    let mut validator_failures = 0;
    while !waiting.is_empty() {
        match target.engine.produce(&target.who, &target.topic, part_of(&request, &waiting)).await {
            Ok(produced) => {
                for (record, placed) in waiting.drain(..).zip(produced.records) {
                    results[record.position] = Some(placed.map_err(|error| append(&error)));
                }
            }
            Err(ProduceError::Records(faults)) => {
                for (index, fault) in faults {
                    results[waiting[index].position] = Some(Err(line_record(&fault)));
                }
            }
            Err(error @ ProduceError::Validator { record: Some(index), .. })
                if validator_failures < VALIDATOR_FAILURES_MAX =>
            {
                validator_failures += 1;
                results[waiting[index].position] = Some(Err(problem(error, no_pointer)));
            }
            // The modules of the topic have used up their time. The next try also sees a shutdown and the end of the login.
            Err(ProduceError::Quota(exceeded)) => pause(exceeded).await,
            Err(error) => {
                let problem = problem(error, no_pointer);
                waiting.drain(..).for_each(|record| results[record.position] = Some(Err(problem.clone())));
            }
        }
        waiting.retain(|record| results[record.position].is_none());
    }
    results.into_iter().map(|result| result.expect("no record waits")).collect()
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
