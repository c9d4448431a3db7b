//! Why calls on webhooks are refused.

use levada_engine::{CommandError, QueueError};
use levada_model::{Denied, GroupName};
use levada_processors::ProcessorError;
use thiserror::Error;

/// Why a call on a webhook was refused. No message has its secret, its headers, or the path of its URL.
#[derive(Debug, Error)]
pub enum WebhookError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The queue does not exist, or its coordinator does not answer.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// The queue has no webhook.
    #[error("queue {0} has no webhook")]
    NotFound(GroupName),
    /// Fields of the document are wrong: JSON pointers, each with the reason.
    #[error("{} fields of the definition are wrong", .0.len())]
    Document(Vec<(String, String)>),
    /// No entry of `--webhook-allow`, or for replies of `--webhook-reply-allow`, can allow the URL.
    #[error("{0}")]
    AddressNotAllowed(String),
    /// The cluster has too many webhooks, or the principal has its share.
    #[error("{0}")]
    TooMany(String),
    /// A processor error: the steps are wrong or cannot be checked now, or the metadata cannot be changed.
    #[error(transparent)]
    Steps(#[from] ProcessorError),
}

impl WebhookError {
    /// One wrong field of the document, with its JSON pointer.
    pub(crate) fn field(pointer: &str, reason: impl ToString) -> Self {
        Self::Document(vec![(pointer.to_owned(), reason.to_string())])
    }
}

impl From<CommandError> for WebhookError {
    fn from(error: CommandError) -> Self {
        match error {
            // A module was deleted after the check.
            CommandError::Refused(refusal) => Self::field("/steps", refusal),
            CommandError::Cluster(error) => ProcessorError::Cluster(error).into(),
            CommandError::Fenced(error) => ProcessorError::Fenced(error).into(),
            CommandError::Closing => ProcessorError::Closing.into(),
        }
    }
}
