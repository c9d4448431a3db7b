//! Who may do what: principals and groups, their credentials, grants and quotas.
//!
//! [`AccessImage`] is the state, a part of the metadata. An [`AccessChange`] changes it, and it answers the two
//! questions: who has sent this credential, and may this principal do that? Not here: I/O, clocks and random numbers,
//! which are arguments.

mod audit;
mod authentication;
mod authorization;
mod change;
mod credential;
mod first_admins;
mod grant;
mod image;
mod join_secrets;
mod jwt;
mod owner;
mod query_secret;
mod quota;
mod scram;
mod subject;
mod ticket;
mod trust;

pub use audit::{AuditEntry, AuditImage, AuditOutcome};
pub use authentication::{ExternalIdentity, JwtVerifier, KeyFetch, LoginError};
pub use change::{AccessChange, AccessRefusal};
pub use credential::{Credential, OriginalToken, Secret, SecretKind, Token, Verifier};
pub use first_admins::FirstAdmins;
pub use grant::{Grant, Pattern, Preset, PresetError};
pub use image::{AccessImage, AccessSettings, SubjectImage};
pub use join_secrets::{JoinSecrets, Prover};
pub use jwt::{JwtAlgorithm, JwtIssuer, JwtRules, UserClaims};
pub use owner::{LastLogin, Owner, OwnerAbsence};
pub use query_secret::QuerySecret;
pub use quota::{Balances, Quota, QuotaExceeded, Quotas};
pub use scram::{SCRAM_ITERATIONS, ScramKeys, ScramMechanism};
pub use subject::{Subject, SubjectError, SubjectKind};
pub use ticket::{Ticket, TicketKey};
pub use trust::{Fingerprint, Invitation, NodeKeys, TrustChange, TrustImage};
