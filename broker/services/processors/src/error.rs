//! Why calls on processors are refused.

use levada_access::QuotaExceeded;
use levada_engine::{FenceError, GroupError, TransactionError};
use levada_log::StorageError;
use levada_metadata::MirroredTable;
use levada_model::{ClusterError, Denied, OlderNode, ProcessorName, ShareUsed};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a call on processors was refused; nothing was changed unless the variant says so.
#[derive(Debug, Error, Serialize, Deserialize)]
pub enum ProcessorError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// No processor has this name.
    #[error("there is no processor {0}")]
    NotFound(ProcessorName),
    /// Fields of the document are wrong, or name something that does not exist: JSON pointers, each with the reason.
    #[error("{} fields of the definition are wrong", .0.len())]
    Document(Vec<(String, String)>),
    /// The definition would send records back to a topic from which they came.
    #[error("{reason}")]
    Cycle {
        /// A JSON pointer into the document.
        field: String,
        /// The topics and processors of the cycle.
        reason: String,
    },
    /// The call needs a processor that is paused or failed.
    #[error("the processor runs; pause it first")]
    Running,
    /// The document does not fit the state that the processor has.
    #[error("{field}: {reason}")]
    StateConflict {
        /// A JSON pointer into the document.
        field: String,
        /// Why, and what to do.
        reason: String,
    },
    /// The processor is a stage of a query, so only a statement can change its definition.
    #[error(
        "processor {name} belongs to the query {query}: change it with CREATE OR REPLACE, or end it with TERMINATE"
    )]
    PartOfQuery { name: ProcessorName, query: ProcessorName },
    /// A rebuild is in the way, needs a confirmation, or has failed. The text says what to do.
    #[error("{0}")]
    Rebuild(String),
    /// A statement would replace or drop a table of a mirror.
    #[error(transparent)]
    Mirrored(MirroredTable),
    /// The call needs a processor with an aggregate.
    #[error("processor {0} has no aggregate, so it has no state that can be queried")]
    Stateless(ProcessorName),
    /// The processor is no aggregate, so its values cannot be recomputed from their records.
    #[error("processor {0} has a stateful module, whose state cannot be explained: query its state, or try a dry run")]
    NoExplanation(ProcessorName),
    /// A query of the state has a condition for windows.
    #[error("processor {name} has a stateful module, whose keys have no windows: leave out the parameter {parameter}")]
    WindowParameter {
        name: ProcessorName,
        /// The name of the condition.
        parameter: String,
    },
    /// The state does not have the window.
    #[error(
        "key {key:?} has no window with this window_start: the state lists its windows; a closed one stays for one more length"
    )]
    NoWindow { key: String },
    /// There are too many processors.
    #[error("there are {limit} processors already; delete one, or raise --max-processors")]
    TooMany {
        /// The largest number.
        limit: usize,
    },
    /// The principal has its share of the processors.
    #[error("{reason}: delete one of its own, or TERMINATE one of its queries")]
    ShareUsed {
        /// How many it has, and of how many.
        reason: String,
        /// How many it has.
        own: usize,
    },
    /// The definition needs a cluster whose nodes are all upgraded.
    #[error("{0}")]
    OlderNode(String),
    /// This broker runs no modules, and the document names some.
    #[error("this broker runs no modules")]
    NoHost,
    /// The processor's coordinator is loading, the host is busy, or the tasks need more time. The caller may retry.
    #[error("{reason}")]
    Busy {
        reason: String,
        /// Whether the change may be stored.
        possible: bool,
    },
    /// Modules have run as long for the principal as its quota allows.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// The cluster cannot do it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The metadata cannot be changed.
    #[error("processors cannot be changed now: {0}")]
    Fenced(FenceError),
}

impl ProcessorError {
    /// A temporary reason; nothing was changed.
    pub(crate) fn busy(reason: impl ToString) -> Self {
        Self::Busy { reason: reason.to_string(), possible: false }
    }

    /// One wrong field of a document, with its JSON pointer.
    pub(crate) fn field(pointer: impl Into<String>, detail: impl ToString) -> Self {
        Self::Document(vec![(pointer.into(), detail.to_string())])
    }

    /// Marks the error as that of a change that may have been stored.
    pub(crate) fn possible(self) -> Self {
        match self {
            Self::Busy { reason, .. } => Self::Busy { reason, possible: true },
            Self::Cluster(error) => Self::Cluster(error.or_possible(true)),
            other => other,
        }
    }
}

impl From<OlderNode> for ProcessorError {
    fn from(error: OlderNode) -> Self {
        Self::OlderNode(error.to_string())
    }
}

impl From<ShareUsed> for ProcessorError {
    fn from(used: ShareUsed) -> Self {
        Self::ShareUsed { reason: used.to_string(), own: used.own }
    }
}

impl From<GroupError> for ProcessorError {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Closing => Self::Closing,
            GroupError::Storage(error) => Self::Storage(error),
            GroupError::Fenced(error) => Self::Fenced(error),
            error => Self::busy(error),
        }
    }
}

impl From<TransactionError> for ProcessorError {
    fn from(error: TransactionError) -> Self {
        match error {
            TransactionError::Closing => Self::Closing,
            TransactionError::Storage(error) => Self::Storage(error),
            TransactionError::Fenced(error) => Self::Fenced(error),
            error => Self::busy(error),
        }
    }
}
