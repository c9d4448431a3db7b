//! The codes for denials, failed logins, and changes of grants.

use levada_access::{AccessRefusal, LoginError};
use levada_engine::AccessError;
use levada_model::{Denied, ResourceKind};
use thiserror::Error;

use super::Failure;
use crate::error_code::ErrorCode;
use crate::sasl::SaslError;

/// Why an exchange of SASL has failed. No message contains what the client has sent.
#[derive(Clone, Debug, Error)]
pub(crate) enum LoginFailure {
    #[error("unsupported sasl.mechanism: expected SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, or PLAIN with TLS")]
    Mechanism,
    #[error("PLAIN would show the token to the network; use TLS, or sasl.mechanism=SCRAM-SHA-256")]
    PlainWithoutTls,
    #[error("an exchange of SASL has one SaslHandshake, and then SaslAuthenticate")]
    Order,
    #[error("a ticket works only over HTTP; use a token")]
    Ticket,
    #[error(transparent)]
    Message(#[from] SaslError),
    #[error(transparent)]
    Credential(#[from] LoginError),
}

impl LoginFailure {
    /// The text for the log, with what the client must not learn.
    pub(super) fn for_operator(&self) -> String {
        match self {
            Self::Credential(LoginError::WrongPassword { detail }) => format!("{self} ({detail})"),
            _ => self.to_string(),
        }
    }
}

impl From<LoginFailure> for Failure {
    fn from(failure: LoginFailure) -> Self {
        let code = match failure {
            LoginFailure::Mechanism | LoginFailure::PlainWithoutTls => ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            LoginFailure::Order => ErrorCode::ILLEGAL_SASL_STATE,
            LoginFailure::Ticket | LoginFailure::Message(_) | LoginFailure::Credential(_) => {
                ErrorCode::SASL_AUTHENTICATION_FAILED
            }
        };
        Self::new(code, failure)
    }
}

impl From<Denied> for Failure {
    fn from(denied: Denied) -> Self {
        Self::new(denied_code(&denied), denied)
    }
}

impl From<AccessError> for Failure {
    fn from(error: AccessError) -> Self {
        let code = match &error {
            AccessError::Denied(denied) => denied_code(denied),
            AccessError::Refused(AccessRefusal::NoSubject(_) | AccessRefusal::NoCredential(_)) => {
                ErrorCode::RESOURCE_NOT_FOUND
            }
            AccessError::Refused(AccessRefusal::Invalid(_)) => ErrorCode::INVALID_REQUEST,
            AccessError::Refused(AccessRefusal::Limit { .. })
            | AccessError::OlderNode(_)
            | AccessError::OpenNode(_) => ErrorCode::POLICY_VIOLATION,
            AccessError::Fenced(_) => ErrorCode::KAFKA_STORAGE_ERROR,
            AccessError::Cluster(_) => ErrorCode::REQUEST_TIMED_OUT,
        };
        Self::new(code, error)
    }
}

/// Kafka's clients reach a module only through the settings of a topic.
pub(super) fn denied_code(denied: &Denied) -> ErrorCode {
    match denied.kind {
        ResourceKind::Topic | ResourceKind::Module | ResourceKind::Processor => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        ResourceKind::Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        ResourceKind::TransactionalId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        ResourceKind::Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    }
}
