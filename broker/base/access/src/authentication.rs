//! Why a login fails, and the identities that another party has checked.

use std::fmt::Debug;
use std::pin::Pin;

use levada_model::limits::CREDENTIAL_BYTES_MAX;
use levada_model::{DenialCause, Timestamp};
use thiserror::Error;

use crate::Subject;

/// An identity from a JWT or a client certificate, whose signature is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalIdentity {
    /// `jwt:SUB` or `cert:NAME`.
    pub principal: Subject,
    /// The groups that the issuer names.
    pub groups: Vec<Subject>,
    /// Whether the issuer has left out the groups, because they are too many for its JWTs.
    pub lacks_groups: bool,
    /// When the login ends.
    pub expires: Option<Timestamp>,
    /// When the issuer has made the JWT, if it says so.
    pub issued_at: Option<Timestamp>,
    /// The e-mail address or name of the user, for the audit topic. Users can often change it.
    pub display_name: Option<String>,
}

/// The wait for the newest keys of an issuer.
pub type KeyFetch<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Checks JWTs with keys that may change while the broker runs. It must not block.
pub trait JwtVerifier: Debug + Send + Sync {
    /// The identity in a JWT.
    ///
    /// # Errors
    /// When the JWT is not valid at this time.
    fn verify(&self, jwt: &str, now: Timestamp) -> Result<ExternalIdentity, LoginError>;

    /// Asks the issuer for its keys, if the key of this JWT is unknown and the issuer may be asked now.
    fn fetch_key_of(&self, _jwt: &str) -> Option<KeyFetch<'_>> {
        None
    }
}

/// Why a credential is rejected. No message contains a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoginError {
    /// The text is no token, or only a part of one.
    #[error("the token is incomplete or mistyped; expected 93 characters that begin with lvd_")]
    MalformedToken,
    /// The text does not even begin like a token or a JWT.
    #[error(
        "the credential is neither a token nor a JWT; a token begins with lvd_, and a password from kafka-configs works \
         only with SCRAM"
    )]
    NoToken,
    /// The text is longer than any credential may be.
    #[error(
        "the credential is too long; the limit is {} KiB, so let the issuer of a JWT leave out groups or other claims",
        CREDENTIAL_BYTES_MAX >> 10
    )]
    TooLong,
    /// No such token is stored.
    #[error("the token is unknown or was revoked; an operator token works only at its node, until that restarts")]
    UnknownToken,
    /// No such session is stored.
    #[error("the session has ended; log in again")]
    UnknownSession,
    /// The code was used, is old, or its node does not answer.
    #[error("the link was already used, has expired, or its node has stopped; `levada login-link` prints a new one")]
    UnknownCode,
    /// The text is no ticket of this cluster.
    #[error("the ticket is invalid; get one from POST /v1/tickets, and never put a token into a URL")]
    InvalidTicket,
    /// The JWT is invalid, for this reason.
    #[error("the JWT is invalid: {0}")]
    InvalidJwt(String),
    /// The client's certificate names no principal, for this reason.
    #[error("the client certificate is invalid: {0}")]
    InvalidCertificate(String),
    /// The user or the proof of SCRAM is wrong.
    #[error("the user or the password is wrong; the user of a token is its id")]
    WrongPassword {
        /// The mechanism, and what the broker has of the user. It is for the log and the audit topic: a client must not
        /// learn which users exist.
        detail: String,
    },
    #[error("the credential has expired; get a new one")]
    Expired,
    /// The principal is disabled, or the maker of a ticket has lost its credential.
    #[error("the credential was revoked, or its principal is disabled")]
    Revoked,
    /// A connection tried to continue as another principal.
    #[error("the credential belongs to another principal than this connection; open a new connection")]
    OtherPrincipal,
    /// A connection tried to continue with the ticket of another subject.
    #[error("the credential has another subject than the ticket of this connection; open a new connection")]
    OtherSubject,
}

impl ExternalIdentity {
    pub fn new(principal: Subject, expires: Option<Timestamp>) -> Self {
        Self { principal, groups: Vec::new(), lacks_groups: false, expires, issued_at: None, display_name: None }
    }

    /// The warning for an identity that [lacks its groups](Self::lacks_groups).
    pub const LACKS_GROUPS: &str = "a JWT has no groups, because its user has too many; let the issuer name only the groups \
                                    of this application";
}

impl From<DenialCause> for LoginError {
    fn from(cause: DenialCause) -> Self {
        if cause == DenialCause::Expired { Self::Expired } else { Self::Revoked }
    }
}
