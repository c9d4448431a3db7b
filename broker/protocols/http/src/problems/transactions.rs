//! Errors of transactions.

use levada_api::{ErrorCode, Problem};
use levada_engine::{GroupError, ProduceError, TransactionError};
use levada_model::GroupName;

use super::{blame_field, cluster, denied, effect, fenced, groups, invalid_field, produce, queues};
use crate::response::ProblemResponse;

/// The offsets of a request.
pub(crate) struct RequestOffsets<'r> {
    /// The group that they are of.
    pub(crate) group: &'r GroupName,
    /// JSON pointer to the object that contains them.
    pub(crate) pointer: &'static str,
}

/// An error of a request without offsets.
pub(crate) fn problem(error: TransactionError) -> Problem {
    problem_with_offsets(error, None)
}

/// An error of a request that may have offsets.
pub(crate) fn problem_with_offsets(error: TransactionError, offsets: Option<&RequestOffsets<'_>>) -> Problem {
    match error {
        TransactionError::Produce { topic, index, error } => {
            let is_about_topic = matches!(
                *error,
                ProduceError::NotFound(_)
                    | ProduceError::Internal(_)
                    | ProduceError::Mirrored(_)
                    | ProduceError::Denied(_)
            );
            let problem = produce::problem(*error, produce::in_records);
            let reason = problem.detail.clone();
            let problem = Problem { detail: format!("topic {topic}: {reason}"), ..problem };
            if is_about_topic { problem.at(format!("/records/{index}/topic"), reason) } else { problem }
        }
        TransactionError::Group(error) => group(error, offsets),
        TransactionError::Queue(error) => queues::problem(error),
        other => transaction_problem(&other),
    }
}

/// An error of the transaction itself, not of its records, offsets or receipts.
///
/// # Panics
/// On errors of records, offsets or receipts.
pub(crate) fn transaction_problem(error: &TransactionError) -> Problem {
    let detail = error.to_string();
    match error {
        TransactionError::Denied(error) => denied(error),
        TransactionError::Cluster(error) => cluster::problem(error),
        TransactionError::InvalidTimeout { .. } => invalid_field("/timeout_ms", detail),
        TransactionError::ReservedId => invalid_field("/transactional_id", detail),
        TransactionError::TooManyIds { limit } => Problem::new(ErrorCode::TransactionalIdsFull, detail)
            .limited("transactional ids per coordinator", *limit as u64),
        TransactionError::UnknownProducer(..) => Problem::new(ErrorCode::UnknownProducer, detail),
        TransactionError::ProducerFenced => Problem::new(ErrorCode::ProducerFenced, detail),
        TransactionError::ConcurrentTransactions => Problem::new(ErrorCode::ConcurrentTransactions, detail),
        TransactionError::NotFound => Problem::new(ErrorCode::TransactionNotFound, detail),
        TransactionError::Ended { .. } => Problem::new(ErrorCode::TransactionEnded, detail),
        TransactionError::TooManyPartitions { limit } => too_large(detail, "partitions per transaction", *limit),
        TransactionError::TooManyGroups { limit } => too_large(detail, "groups per transaction", *limit),
        TransactionError::AnswerTooLarge { limit } => too_large(detail, "bytes per stored response", *limit),
        TransactionError::KeyReused => Problem::new(ErrorCode::IdempotencyKeyReused, detail),
        TransactionError::Empty => invalid_field("/records", detail),
        TransactionError::Append { fault, .. } => Problem { detail, ..produce::append(fault) },
        // A retry returns the outcome.
        TransactionError::Loading => Problem::new(ErrorCode::CoordinatorLoading, detail).effect(effect(true)),
        // The inner error decides the code; but a part of the request may have been done.
        TransactionError::Unanswered(why) => Problem { detail, ..transaction_problem(why) }.effect(effect(true)),
        TransactionError::Closing => Problem::new(ErrorCode::ShuttingDown, detail),
        TransactionError::Overloaded => Problem::new(ErrorCode::Overloaded, detail),
        TransactionError::Storage(_) => Problem::new(ErrorCode::StorageFailed, detail),
        TransactionError::Fenced(error) => fenced(error, detail),
        TransactionError::Produce { .. } | TransactionError::Group(_) | TransactionError::Queue(_) => {
            unreachable!("an error of records, offsets or receipts: {detail}")
        }
    }
}

/// An error of the group, at the field of the request that it is about.
fn group(error: GroupError, offsets: Option<&RequestOffsets<'_>>) -> Problem {
    let Some(RequestOffsets { group, pointer }) = offsets else { return ProblemResponse::from(error).0 };
    let is_about_member = matches!(error, GroupError::UnknownMember(_) | GroupError::FencedInstance { .. });
    let problem = groups::member_problem(group, error, |index| format!("{pointer}/offsets/{index}"));
    if !is_about_member {
        return problem;
    }
    blame_field(problem, &format!("{pointer}/member_id"))
}

fn too_large(detail: String, name: &str, limit: usize) -> Problem {
    Problem::new(ErrorCode::TransactionTooLarge, detail).limited(name, limit as u64)
}

#[cfg(test)]
mod tests {
    use levada_engine::FenceError;
    use levada_model::limits::TRANSACTIONAL_IDS_MAX;

    use super::*;

    #[test]
    fn too_many_transactional_ids_are_not_retryable_since_they_are_kept_for_days() {
        let problem = problem(TransactionError::TooManyIds { limit: TRANSACTIONAL_IDS_MAX });
        assert_eq!((problem.code, problem.status), (ErrorCode::TransactionalIdsFull, 422));
        assert!(!problem.retryable && problem.effect == levada_api::Effect::None);
        assert_eq!(problem.members.limit.as_deref(), Some("transactional ids per coordinator"));
    }

    #[test]
    fn an_end_without_a_response_always_has_a_possible_effect() {
        let fenced = TransactionError::Fenced(FenceError { reason: "full".into(), possible: false });
        for (why, code) in [
            (TransactionError::Closing, ErrorCode::ShuttingDown),
            (TransactionError::Overloaded, ErrorCode::Overloaded),
            (fenced, ErrorCode::LogFenced),
        ] {
            assert_eq!(transaction_problem(&why).effect, levada_api::Effect::None, "{why}");
            let unanswered = TransactionError::Unanswered(Box::new(why));
            let detail = unanswered.to_string();
            let problem = problem(unanswered);
            assert_eq!((problem.code, problem.effect), (code, levada_api::Effect::Possible));
            assert_eq!(problem.detail, detail, "it says that the request may have been done");
        }
    }

    #[test]
    fn a_topic_that_does_not_exist_is_shown_at_its_first_record() {
        let topic = levada_model::TopicName::new("t").expect("a name");
        let error = Box::new(ProduceError::NotFound(topic.clone()));
        let not_found = problem(TransactionError::Produce { topic: topic.clone(), index: 3, error });
        assert_eq!(not_found.code, ErrorCode::TopicNotFound);
        assert_eq!(
            not_found.errors.iter().map(|error| error.pointer.as_str()).collect::<Vec<_>>(),
            ["/records/3/topic"]
        );
        let error = Box::new(ProduceError::Closing);
        let closing = problem(TransactionError::Produce { topic, index: 3, error });
        assert!(closing.errors.is_empty(), "the topic is not the reason");
    }
}
