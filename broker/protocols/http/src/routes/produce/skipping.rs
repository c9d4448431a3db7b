//! `on_error`: the valid records of a request are stored, and the others are skipped or become dead letters. A sender
//! such as a beacon never sees a response, and so cannot send the valid records again.
//!
//! Not here: how the engine finds the invalid records, and the result (`stored`).

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use http::HeaderMap;
use levada_api::{Problem, RecordIn};
use levada_engine::{Idempotence, InvalidCause, InvalidRecord, PendingRecord, StorePlan, StorePlanner};
use levada_model::dead_letter::{RefusedOrigin, RefusedRecord};
use levada_model::limits::LISTED_INVALID_RECORDS_MAX;
use levada_model::{Operation, Record, Resource, dead_letter};
use sha2::{Digest, Sha256};
use utoipa::IntoParams;

use super::{Target, options};
use crate::problems::{denied, produce, topic_name};
use crate::request::Params;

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
    /// What to do if a record is invalid. `fail` (the default) stores nothing. `skip` stores the valid records.
    /// `dead-letter` stores the valid records, and writes the invalid ones to `TOPIC.dead-letter`; at `/values`, it
    /// does the same with an unreadable body. Cannot be combined with `Producer-Sequence` or `Expected-Offset`. At
    /// `/records`, it is available only for JSON
    on_error: Option<String>,
    /// The response if only some partitions store their records. `fail` (the default) returns an error whose `records`
    /// has the result of each record, and `report` returns the same list with the status 207. A request with an
    /// `Idempotency-Key` always fails. Not available for NDJSON at `/records`
    partial: Option<String>,
}

/// The records of a request that could not be read.
#[derive(Default)]
pub(crate) struct Unreadable {
    pub(crate) records: Vec<InvalidRecord>,
    /// The problems of the first records only, because a problem can be much larger than its record.
    pub(crate) problems: Vec<Problem>,
}

/// Stores the dead letters of a request, and then its valid records in one append.
pub(super) struct OneAppend {
    pub(super) on_error: OnError,
    pub(super) once: Idempotence,
    /// The `original_request` of the letter, if that has the whole body.
    pub(super) head: Option<Bytes>,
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
}

impl Unreadable {
    /// Adds the record at this position of the request.
    pub(crate) fn push(&mut self, position: usize, record: Record, problem: Problem) {
        self.records.push(InvalidRecord {
            position,
            record,
            timestamp: None,
            cause: InvalidCause::Unreadable(problem.detail.clone()),
        });
        if self.problems.len() < LISTED_INVALID_RECORDS_MAX {
            self.problems.push(problem);
        }
    }
}

impl StorePlanner for OneAppend {
    fn plan<'a>(
        &'a self,
        pending: &'a [PendingRecord],
        invalid: &'a [InvalidRecord],
        earlier: &'a [InvalidRecord],
    ) -> BoxFuture<'a, StorePlan> {
        let mut plan = StorePlan::default();
        let mut once = self.once.clone();
        if let Idempotence::Key { key, body_digest } = &mut once
            && !invalid.is_empty()
        {
            // A retry that finds other records invalid must not count as a repeat: it has other records to store.
            let mut digest = Sha256::new_with_prefix(*body_digest);
            earlier.iter().chain(invalid).for_each(|record| digest.update((record.position as u64).to_be_bytes()));
            *body_digest = digest.finalize().into();
            let step = u128::from_be_bytes(*body_digest.first_chunk().expect("a digest is longer"));
            plan.letters_once = Idempotence::Key { key: format!("{key} {step:x}"), body_digest: *body_digest };
        }
        if self.on_error == OnError::DeadLetter {
            let origin = self.head.clone().map(RefusedOrigin::Request);
            plan.letters = invalid.iter().map(|record| letter_of(record, origin.clone())).collect();
        }
        if !pending.is_empty() {
            plan.stages.push(vec![(0..pending.len(), once)]);
        }
        ready(plan).boxed()
    }
}

/// The dead letter of a record.
pub(crate) fn letter_of(invalid: &InvalidRecord, origin: Option<RefusedOrigin>) -> RefusedRecord {
    let reason = produce::invalid(invalid.cause.clone()).detail;
    RefusedRecord { record: invalid.record.clone(), timestamp: invalid.timestamp, reason, origin }
}

/// The memory of an unreadable record, beside the bytes of its key, its value and its headers.
pub(super) fn memory_of(invalid: &InvalidRecord) -> usize {
    let reason_bytes = if let InvalidCause::Unreadable(reason) = &invalid.cause { reason.len() } else { 0 };
    size_of::<InvalidRecord>() + reason_bytes
}

/// Separates the records of a body that were read from the others, whose dead letters are empty.
pub(super) fn separate(all: impl Iterator<Item = Result<RecordIn, Problem>>) -> (Vec<RecordIn>, Unreadable) {
    let mut records = Vec::with_capacity(all.size_hint().0);
    let mut unreadable = Unreadable::default();
    for (position, record) in all.enumerate() {
        match record {
            Ok(record) => records.push(record),
            Err(problem) => unreadable.push(position, Record::default(), problem),
        }
    }
    (records, unreadable)
}
