//! Why a call of the schema registry failed.

use levada_membership::MetadataError;
use levada_metadata::{Refusal, RegistryRefusal};
use levada_model::{ClusterError, Compatibility, Denied, SchemaId, ShareUsed, Subject};
use levada_partition::FenceError;
use thiserror::Error;

/// Why a call of the schema registry failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RegistryError {
    /// The principal may not do this.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The subject or the version does not exist, or the change is not possible.
    #[error(transparent)]
    Refused(#[from] RegistryRefusal),
    /// A schema that the principal may not delete uses the version.
    #[error(
        "schema {by} refers to version {version} of subject {subject}, and you may not delete that schema; ask an operator to delete \
         it first, in the same way: GET /schemas/ids/{by}/versions lists its versions"
    )]
    ReferencedByOthers { subject: Subject, version: u32, by: SchemaId },
    /// The principal has its share of the registry.
    #[error("{0}; delete unused subjects permanently, or ask an operator to do so")]
    Reserved(#[from] ShareUsed),
    /// The schema is invalid, for this reason.
    #[error("invalid schema: {0}")]
    Invalid(String),
    /// The subject's level of compatibility forbids the schema.
    #[error("the schema is incompatible with subject {subject}, whose compatibility is {level}: {}", conflicts.join("; "))]
    Incompatible {
        subject: Subject,
        level: Compatibility,
        /// Each with its field and the remedy.
        conflicts: Vec<String>,
    },
    /// The schema does not exist; the text says which.
    #[error("{0}")]
    NoSchema(String),
    /// An import could meet the schemas that the subject, or the registry, has.
    #[error("the mode IMPORT is for a subject or a registry without schemas; add force=true to import beside them")]
    NotEmpty,
    /// The metadata cannot be written.
    #[error("{0}")]
    Fenced(FenceError),
    /// The cluster cannot make the change now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
}

impl From<MetadataError> for RegistryError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Refused(Refusal::Registry(refusal)) => Self::Refused(refusal),
            MetadataError::Refused(refusal) => Self::Invalid(refusal.to_string()),
            MetadataError::Fenced { error, .. } => Self::Fenced(error),
            MetadataError::Cluster(error) => Self::Cluster(error),
        }
    }
}
