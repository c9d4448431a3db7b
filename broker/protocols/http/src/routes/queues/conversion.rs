//! Converts the requests of workers for the engine, with errors that point to their fields. The engine finds repeated
//! receipts.

use std::ops::RangeInclusive;
use std::time::Duration;

use levada_api::{Acknowledge, Problem, Receive, echo};
use levada_model::QueueReceipt;
use levada_model::limits::{
    QUEUE_DELAY_MS_MAX, QUEUE_LOCK_MS, QUEUE_RECEIPTS_MAX, READ_BYTES_DEFAULT, READ_BYTES_MAX, READ_WAIT_MS_MAX,
    REJECT_REASON_CHARS_MAX,
};

use crate::problems::invalid_field;

/// Converts a receive request. It consumes the body, which may be large, so that a waiting request does not keep it.
pub(super) fn receive_request(body: Receive) -> Result<levada_engine::Receive, Problem> {
    Ok(levada_engine::Receive {
        max_records: size("/max_records", body.max_records, QUEUE_RECEIPTS_MAX)?.unwrap_or(1),
        max_bytes: size("/max_bytes", body.max_bytes, READ_BYTES_MAX)?.unwrap_or(READ_BYTES_DEFAULT),
        wait: Duration::from_millis(within("/wait_ms", body.wait_ms, 0..=READ_WAIT_MS_MAX)?.unwrap_or(0)),
        lock_ms: lock_ms(body.lock_ms)?,
        lock: None,
        accept: receipts("/accept", &body.accept)?,
    })
}

/// Checks an acknowledgement. The result is small, whatever the size of the body.
pub(crate) fn acknowledgement(body: &Acknowledge) -> Result<levada_engine::Acknowledge, Problem> {
    if body.reason.as_ref().is_some_and(|reason| reason.chars().count() > REJECT_REASON_CHARS_MAX) {
        return Err(invalid_field("/reason", format!("expected at most {REJECT_REASON_CHARS_MAX} characters")));
    }
    let [accept, release, extend, reject] = receipt_lists(body).map(|(pointer, texts)| receipts(pointer, texts));
    Ok(levada_engine::Acknowledge {
        accept: accept?,
        release: release?,
        delay_ms: within("/delay_ms", body.delay_ms, 0..=QUEUE_DELAY_MS_MAX)?,
        extend: extend?,
        lock_ms: lock_ms(body.lock_ms)?,
        reject: reject?,
        reason: body.reason.clone(),
        ..levada_engine::Acknowledge::default()
    })
}

/// The lists of an acknowledgement, each with its JSON pointer.
pub(super) fn receipt_lists(body: &Acknowledge) -> [(&'static str, &[String]); 4] {
    [("/accept", &body.accept), ("/release", &body.release), ("/extend", &body.extend), ("/reject", &body.reject)]
}

/// Reads the list of receipts at this JSON pointer.
pub(crate) fn receipts(pointer: &str, texts: &[String]) -> Result<Vec<QueueReceipt>, Problem> {
    if texts.len() > QUEUE_RECEIPTS_MAX {
        let detail = format!("expected at most {QUEUE_RECEIPTS_MAX} receipts, got {}", texts.len());
        return Err(invalid_field(pointer, detail));
    }
    let receipts = texts.iter().enumerate().map(|(index, text)| {
        text.parse().map_err(|error| {
            invalid_field(format!("{pointer}/{index}"), format!("invalid receipt {:?}: {error}", echo(text)))
        })
    });
    receipts.collect()
}

pub(crate) fn lock_ms(value: Option<u64>) -> Result<Option<u64>, Problem> {
    within("/lock_ms", value, QUEUE_LOCK_MS)
}

fn size(pointer: &str, value: Option<u64>, most: usize) -> Result<Option<usize>, Problem> {
    Ok(within(pointer, value, 1..=most as u64)?.map(|size| usize::try_from(size).expect("it is at most a usize")))
}

fn within(pointer: &str, value: Option<u64>, allowed: RangeInclusive<u64>) -> Result<Option<u64>, Problem> {
    match value {
        Some(value) if !allowed.contains(&value) => {
            let (least, most) = allowed.into_inner();
            Err(invalid_field(pointer, format!("invalid value {value}: expected an integer from {least} to {most}")))
        }
        _ => Ok(value),
    }
}
