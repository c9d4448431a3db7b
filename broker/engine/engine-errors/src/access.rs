//! Why a call about principals, credentials, grants or quotas failed.

use levada_access::AccessRefusal;
use levada_membership::MetadataError;
use levada_metadata::Refusal;
use levada_model::{ClusterError, Denied, NodeId, OlderNode};
use levada_partition::FenceError;
use thiserror::Error;

/// Why a call about principals, credentials, grants or quotas failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AccessError {
    /// The principal may not do this.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The change is not possible.
    #[error(transparent)]
    Refused(#[from] AccessRefusal),
    /// A node does not know a feature of the request.
    #[error(transparent)]
    OlderNode(#[from] OlderNode),
    /// A node would let everyone in.
    #[error("node {0} runs with --auth=off; restart it without that flag first")]
    OpenNode(NodeId),
    /// The metadata cannot be written.
    #[error("{0}")]
    Fenced(FenceError),
    /// The cluster cannot make the change now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

impl AccessError {
    /// The request is invalid, for this reason.
    pub fn invalid(reason: String) -> Self {
        Self::Refused(AccessRefusal::Invalid(reason))
    }
}

impl From<MetadataError> for AccessError {
    fn from(error: MetadataError) -> Self {
        match error {
            MetadataError::Refused(Refusal::Access(refusal)) => Self::Refused(refusal),
            MetadataError::Refused(refusal) => Self::invalid(refusal.to_string()),
            MetadataError::Fenced { error, .. } => Self::Fenced(error),
            MetadataError::Cluster(error) => Self::Cluster(error),
        }
    }
}
