//! Why the image does not allow a command. Nodes exchange refusals, so the names of variants and fields are part of the
//! serialized form.

use levada_access::AccessRefusal;
use levada_model::{MirrorName, ModuleName, ModuleRef, PartitionIndex, ProcessorName, TopicName, limits};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Cycle, MirroredTable, ModuleSetting, NodeRefusal, RegistryRefusal};

/// Why the state does not allow a command; nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Refusal {
    /// A topic of that name exists.
    #[error("topic {0} exists")]
    Exists(TopicName),
    /// No topic has that name.
    #[error("there is no topic {0}")]
    NotFound(TopicName),
    /// The topic has another version.
    #[error("topic {name} is at version {version}")]
    VersionMismatch { name: TopicName, version: u64 },
    /// Too few or too many partitions.
    #[error("a topic has 1 to {max} partitions, not {got}", max = limits::PARTITIONS_MAX)]
    PartitionCount {
        /// The requested number.
        got: u32,
    },
    /// Only a retiring partition can be dropped, and only by its present leader.
    #[error("partition {0} is not retiring")]
    NotRetiring(PartitionIndex),
    /// No module has that name.
    #[error("there is no module {0}")]
    NoModule(ModuleName),
    /// The module has no such version.
    #[error("module {name} has no version {version}")]
    NoModuleVersion {
        name: ModuleName,
        /// The number that no version has.
        version: u32,
    },
    /// A topic's setting names a module that does not exist.
    #[error("{setting} names module {module}, which does not exist")]
    MissingModule { setting: ModuleSetting, module: ModuleRef },
    /// A step of a processor or a webhook names a module that does not exist.
    #[error("a step names module {0}, which does not exist")]
    MissingStepModule(ModuleRef),
    /// The module is in use.
    #[error("module {0} is in use")]
    ModuleInUse(ModuleName),
    /// The number of modules has reached its limit.
    #[error("at most {} modules", limits::MODULES_MAX)]
    TooManyModules,
    /// The number of versions of the module has reached its limit.
    #[error("at most {} versions of a module", limits::MODULE_VERSIONS_MAX)]
    TooManyModuleVersions,
    /// No processor has that name.
    #[error("there is no processor {0}")]
    NoProcessor(ProcessorName),
    /// The number of processors has reached its limit.
    #[error("the limit of processors is reached")]
    TooManyProcessors,
    /// The processor would form a cycle with the existing ones, paused ones included.
    #[error("{0}")]
    ProcessorCycle(Cycle),
    /// The document does not fit the state of the processor.
    #[error("the state of the processor depends on {field}")]
    StateConflict {
        /// A JSON pointer into the document.
        field: String,
    },
    /// The command was made for another state of the processor.
    #[error("the state of processor {0} has changed")]
    StateChanged(ProcessorName),
    /// The cluster has too few nodes.
    #[error("invalid value {factor} for replication.factor: expected at most {nodes}, the number of nodes")]
    ReplicationFactor {
        /// The requested number of replicas.
        factor: u32,
        /// The number of nodes.
        nodes: usize,
    },
    /// The replicas that a client has chosen are not possible.
    #[error("invalid assignment of replicas: {0}")]
    Assignment(String),
    /// A command about a node is not possible.
    #[error(transparent)]
    Node(#[from] NodeRefusal),
    /// A change of principals, credentials, grants or quotas is not possible.
    #[error(transparent)]
    Access(#[from] AccessRefusal),
    /// The command was made for another identity, owner or list of backups.
    #[error("the object store has got another owner or a newer backup meanwhile")]
    StoreChanged,
    /// A change of the schema registry is not possible.
    #[error(transparent)]
    Registry(#[from] RegistryRefusal),
    /// No mirror has that name.
    #[error("there is no mirror {0}")]
    NoMirror(MirrorName),
    /// The topic or the declaration belongs to a mirror.
    #[error(transparent)]
    Mirrored(#[from] MirroredTable),
}
