//! Why calls on modules are refused.

use levada_extension::{ModuleConfigError, ModuleLoadError};
use levada_log::StorageError;
use levada_membership::MetadataError;
use levada_metadata::{ModuleUse, Refusal};
use levada_model::{ClusterError, Denied, ModuleName, ModuleRef, OlderNode, ProcessorName, ShareUsed, limits};
use levada_partition::{FenceError, PartitionError};
use thiserror::Error;

use crate::{FetchError, TopicError};

/// Why a call on modules was refused; nothing was changed unless the variant says so.
#[derive(Debug, Error)]
pub enum ModuleError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// No module has this name.
    #[error("there is no module {0}")]
    NotFound(ModuleName),
    /// The module has no such version.
    #[error("module {name} has no version {version}")]
    NoVersion { name: ModuleName, version: u32 },
    /// The bytes are not a usable module.
    #[error(transparent)]
    Invalid(ModuleLoadError),
    /// The module does not have the world, or rejects the config.
    #[error("module {module}: {error}")]
    Config { module: ModuleRef, error: ModuleConfigError },
    /// Uses name the module or the version, or have a state that the version wrote.
    #[error("module {module} is in use")]
    InUse {
        module: ModuleRef,
        /// The uses of the module or the version.
        by: Vec<ModuleUse>,
    },
    /// The version cannot be deleted for another reason.
    #[error("module {module} cannot be deleted: {reason}")]
    VersionNeeded {
        module: ModuleRef,
        /// Why, and what to do.
        reason: &'static str,
    },
    /// The module has too many bytes.
    #[error("a module has at most {limit} bytes")]
    TooLarge { limit: usize },
    /// The config has too many bytes.
    #[error("a config has at most {limit} bytes")]
    ConfigTooLong { limit: usize },
    /// Too many versions or modules.
    #[error("{what}: at most {limit}")]
    TooMany {
        /// What the limit counts.
        what: &'static str,
        limit: u64,
    },
    /// The principal has its share of the modules.
    #[error("{0}: delete one of its own")]
    ShareUsed(#[from] ShareUsed),
    /// The request for a dry run is invalid.
    #[error("{0}")]
    DryRun(String),
    /// The records of a dry run cannot be read.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The version cannot take over the state of a processor. The active version stays.
    #[error("the version cannot take over the state of processor {processor}: {reason}")]
    StateConflict {
        processor: ProcessorName,
        /// Why, and what to do.
        reason: String,
    },
    /// A processor works with the active version, and would fail with this one. The active version stays.
    #[error("processor {processor} would fail with this version: {reason}")]
    BreaksProcessor {
        processor: ProcessorName,
        /// Why, and what to do.
        reason: String,
    },
    /// A node does not know a feature of the request.
    #[error(transparent)]
    OlderNode(#[from] OlderNode),
    /// The activation cannot have a trial. The active version stays.
    #[error("version {version} of module {name} cannot have a trial: {reason}")]
    NoTrial {
        name: ModuleName,
        version: u32,
        /// Why, and what to do.
        reason: String,
    },
    /// A time limit is outside of what the operator allows.
    #[error("invalid value {ms} for {field}: expected {min} to {max}; the operator sets the maximum with --module-{}-max", field.replace('_', "-"))]
    TimeLimit { field: &'static str, ms: u64, min: u64, max: u64 },
    /// The host has no room now; try again.
    #[error("{0}")]
    Busy(String),
    /// This broker runs no modules.
    #[error("this broker runs no modules")]
    NoHost,
    /// The cluster cannot do it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The metadata cannot be changed.
    #[error("modules cannot be changed now: {0}")]
    Fenced(FenceError),
}

impl From<TopicError> for ModuleError {
    fn from(error: TopicError) -> Self {
        match error {
            TopicError::Closing => Self::Closing,
            TopicError::Cluster(error) => Self::Cluster(ClusterError { possible: false, ..error }),
            TopicError::Fenced(error) => Self::Fenced(FenceError { possible: false, ..error }),
            error => Self::Busy(error.to_string()),
        }
    }
}

/// An error of the topic of modules. Its records change no module before the metadata name them.
impl From<PartitionError> for ModuleError {
    fn from(error: PartitionError) -> Self {
        match error {
            PartitionError::Cluster(error) => Self::Cluster(ClusterError { possible: false, ..error }),
            error => Self::Busy(format!("the topic of modules: {error}")),
        }
    }
}

impl From<MetadataError> for ModuleError {
    fn from(error: MetadataError) -> Self {
        let refusal = match error {
            MetadataError::Refused(refusal) => refusal,
            MetadataError::Cluster(error) => return Self::Cluster(error),
            MetadataError::Fenced { error, .. } => return Self::Fenced(error),
        };
        match refusal {
            Refusal::NoModule(name) => Self::NotFound(name),
            Refusal::NoModuleVersion { name, version } => Self::NoVersion { name, version },
            Refusal::TooManyModules => Self::TooMany { what: "modules", limit: limits::MODULES_MAX as u64 },
            Refusal::TooManyModuleVersions => {
                Self::TooMany { what: "versions of a module", limit: limits::MODULE_VERSIONS_MAX as u64 }
            }
            // Refusals of changes of topics and processors.
            refusal => Self::Fenced(FenceError::new(refusal)),
        }
    }
}
