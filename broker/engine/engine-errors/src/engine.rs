//! Why an engine could not be opened or closed.

use levada_log::StorageError;
use levada_membership::NodeFailure;
use levada_partition::WriteFailure;
use thiserror::Error;

/// Why an engine could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// A log could not be opened.
    #[error(transparent)]
    Log(#[from] levada_log::OpenError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The metadata store could not be opened; nothing was changed.
    #[error("the metadata in {path}: {detail}")]
    Metadata {
        path: String,
        /// What is wrong and what to do.
        detail: String,
    },
    /// The node cannot take part in its cluster.
    #[error(transparent)]
    Node(#[from] NodeFailure),
    /// The node would let everyone in, although principals are stored.
    #[error("this data directory has principals, so clients have to log in; start without --auth=off")]
    LoginOff,
    /// The host for modules could not be started.
    #[error("modules cannot be run: {detail}")]
    Modules { detail: String },
}

impl OpenError {
    /// Whether no file could be opened; nothing is wrong with the disk.
    pub fn is_out_of_files(&self) -> bool {
        self.storage().is_some_and(StorageError::is_out_of_files)
    }

    /// The failure of the file system, if it was one.
    fn storage(&self) -> Option<&StorageError> {
        match self {
            Self::Log(levada_log::OpenError::Storage(error)) | Self::Storage(error) => Some(error),
            Self::Log(_) | Self::Node(_) | Self::Metadata { .. } | Self::LoginOff | Self::Modules { .. } => None,
        }
    }
}

impl From<levada_membership::OpenError> for OpenError {
    fn from(error: levada_membership::OpenError) -> Self {
        match error {
            levada_membership::OpenError::Storage(error) => Self::Storage(error),
            levada_membership::OpenError::Metadata { path, detail } => Self::Metadata { path, detail },
            levada_membership::OpenError::Node(failure) => Self::Node(failure),
        }
    }
}

impl WriteFailure for OpenError {
    fn is_out_of_space(&self) -> bool {
        self.storage().is_some_and(StorageError::is_out_of_space)
    }
}

/// Why closing was not clean. The next start recovers.
#[derive(Debug, Error)]
#[error("not everything could be closed cleanly: {0}")]
pub struct CloseError(pub String);
