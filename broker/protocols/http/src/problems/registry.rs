//! Errors of the schema registry, with Confluent's codes for its own paths.

use levada_api::{ErrorCode, Problem};
use levada_engine::{RegistryError, RegistryRefusal};

use super::{cluster, denied, fenced};
use crate::response::ConfluentProblem;

/// Confluent's code for a subject without versions.
pub(crate) const NO_SUBJECT: u32 = 40401;
/// Confluent's code for an id, a GUID or a text that no schema has.
pub(crate) const NO_SCHEMA: u32 = 40403;
/// Confluent's code for an invalid schema.
pub(crate) const INVALID_SCHEMA: u32 = 42201;
/// Confluent's code for a change that the state forbids.
pub(crate) const NOT_PERMITTED: u32 = 42205;
/// Confluent's code for a version that a schema refers to.
const REFERENCED: u32 = 42206;

pub(crate) fn problem(error: &RegistryError) -> Problem {
    with_code(error).problem
}

impl From<RegistryError> for ConfluentProblem {
    fn from(error: RegistryError) -> Self {
        with_code(&error)
    }
}

fn with_code(error: &RegistryError) -> ConfluentProblem {
    let detail = error.to_string();
    let (code, own) = match error {
        RegistryError::Denied(error) => return denied(error).into(),
        RegistryError::Cluster(error) => return cluster::problem(error).into(),
        RegistryError::Fenced(error) => return fenced(error, detail).into(),
        RegistryError::Closing => (None, ErrorCode::ShuttingDown),
        RegistryError::Incompatible { .. } => (None, ErrorCode::IncompatibleSchema),
        RegistryError::Invalid(_) => (Some(INVALID_SCHEMA), ErrorCode::InvalidSchema),
        RegistryError::NoSchema(_) => (Some(NO_SCHEMA), ErrorCode::SchemaNotFound),
        RegistryError::NotEmpty | RegistryError::Reserved(_) => (Some(NOT_PERMITTED), ErrorCode::SchemaChangeRefused),
        RegistryError::ReferencedByOthers { .. } => (Some(REFERENCED), ErrorCode::SchemaChangeRefused),
        RegistryError::Refused(refusal) => {
            let (code, own) = codes_of(refusal);
            (Some(code), own)
        }
    };
    ConfluentProblem { problem: Problem::new(own, detail), code }
}

fn codes_of(refusal: &RegistryRefusal) -> (u32, ErrorCode) {
    match refusal {
        RegistryRefusal::NoSubject(_) => (NO_SUBJECT, ErrorCode::SchemaNotFound),
        RegistryRefusal::NoVersion(..) => (40402, ErrorCode::SchemaNotFound),
        RegistryRefusal::Deleted(_, None) => (40404, ErrorCode::SchemaNotFound),
        RegistryRefusal::NotDeleted(_, None) => (40405, ErrorCode::SchemaNotFound),
        RegistryRefusal::Deleted(_, Some(_)) => (40406, ErrorCode::SchemaNotFound),
        RegistryRefusal::NotDeleted(_, Some(_)) => (40407, ErrorCode::SchemaNotFound),
        RegistryRefusal::NoReference(_) | RegistryRefusal::TooManyReferences => {
            (INVALID_SCHEMA, ErrorCode::InvalidSchema)
        }
        RegistryRefusal::Referenced { .. } => (REFERENCED, ErrorCode::SchemaChangeRefused),
        RegistryRefusal::Mode { .. }
        | RegistryRefusal::IdInUse(_)
        | RegistryRefusal::VersionInUse(..)
        | RegistryRefusal::OutOfNumbers
        | RegistryRefusal::SubjectFull(_)
        | RegistryRefusal::Full => (NOT_PERMITTED, ErrorCode::SchemaChangeRefused),
    }
}
