//! Errors of queues and their webhooks.

use std::collections::HashMap;

use levada_api::{ErrorCode, Problem};
use levada_engine::QueueError;
use levada_webhooks::WebhookError;

use super::{denied, fetch, invalid_field, processors, topics};
use crate::response::ProblemResponse;

impl From<QueueError> for ProblemResponse {
    fn from(error: QueueError) -> Self {
        Self(problem(error))
    }
}

impl From<WebhookError> for ProblemResponse {
    fn from(error: WebhookError) -> Self {
        let detail = error.to_string();
        Self(match error {
            WebhookError::Denied(error) => denied(&error),
            WebhookError::Queue(error) => problem(error),
            WebhookError::NotFound(_) => Problem::new(ErrorCode::WebhookNotFound, detail),
            WebhookError::Document(errors) => processors::document(errors),
            WebhookError::AddressNotAllowed(_) => {
                Problem::new(ErrorCode::AddressNotAllowed, &detail).at("/url", detail)
            }
            WebhookError::TooMany(_) => Problem::new(ErrorCode::QueuesFull, detail),
            WebhookError::Steps(error) => processors::problem(error),
        })
    }
}

/// An error of a request without receipts.
pub(crate) fn problem(error: QueueError) -> Problem {
    problem_with_receipts(error, &[])
}

/// An error of a request with these lists of receipts, each with its JSON pointer.
pub(crate) fn problem_with_receipts(error: QueueError, lists: &[(&str, &[String])]) -> Problem {
    let detail = error.to_string();
    match error {
        QueueError::Denied(error) => denied(&error),
        QueueError::NotFound(_) => Problem::new(ErrorCode::QueueNotFound, detail),
        QueueError::TopicNotFound(_) => Problem::new(ErrorCode::TopicNotFound, detail),
        QueueError::ConsumerGroup(_) => Problem::new(ErrorCode::InconsistentProtocol, detail),
        QueueError::Config(error) => topics::config(&error),
        QueueError::Invalid(_) => invalid_field("", detail),
        QueueError::Conflict(_) | QueueError::Member(_) => Problem::new(ErrorCode::QueueConflict, detail),
        QueueError::Full(_) => Problem::new(ErrorCode::QueuesFull, detail),
        QueueError::LockLost { refused } => {
            let reasons: HashMap<_, _> = refused.into_iter().map(|refusal| (refusal.receipt, refusal.reason)).collect();
            let mut errors = Vec::new();
            for (pointer, receipts) in lists {
                let refused =
                    receipts.iter().enumerate().filter_map(|(index, receipt)| Some((index, reasons.get(receipt)?)));
                errors.extend(refused.map(|(index, reason)| (format!("{pointer}/{index}"), reason.clone())));
            }
            Problem::new(ErrorCode::LockLost, detail).at_each(errors.into_iter())
        }
        QueueError::Read(error) => fetch::problem(&error),
        QueueError::Group(error) => ProblemResponse::from(error).0,
    }
}
