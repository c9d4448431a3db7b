//! Modules: their versions, logs, statistics and dry runs, and the interface between broker and modules.
//!
//! Not here: a module's file, which is a body of its own.

mod dry_run;
mod statistics;
mod templates;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::strict::whole_if_there;

pub use dry_run::{
    DryRunDifference, DryRunFault, DryRunGroup, DryRunMember, DryRunModule, DryRunOutput, DryRunSide,
    DryRunStoredRecord, DryRunTopic, DryRunVerdict, ModuleDryRun, VerdictWord,
};
pub use statistics::{ModuleLog, ModuleLogLevel, ModuleLogLine, ModuleStats};
pub use templates::{ModuleTemplate, ModuleTemplateList};

/// A kind of module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum WorldWord {
    /// Selects the partition of records that do not name one.
    Partitioner,
    /// Assigns partitions to the members of a group.
    Assignor,
    /// Filters, changes or checks records.
    Transform,
    /// Computes a value from the records of a group.
    Aggregator,
    /// Handles records and timers, with a state for each key.
    Stateful,
}

/// The result of an upload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PutModule {
    /// The module.
    pub name: String,
    /// The version with this file.
    pub version: u32,
    /// `sha256:` and 64 hex digits, computed from the file, and for a script also from its interpreter.
    pub digest: String,
    /// Its kinds.
    pub worlds: Vec<WorldWord>,
    /// A JSON Schema of its config; null accepts every config.
    #[schema(required = true, value_type = Option<Object>)]
    pub config_schema: Option<Value>,
    /// Size of the file.
    pub size_bytes: u64,
    /// The version that is used if a name has no version.
    pub active_version: u32,
    /// As in a module: the uses that do not get the active version, or that it does not suit. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A page of modules, by name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModuleList {
    /// The modules.
    pub modules: Vec<Module>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Module {
    /// Its name.
    pub name: String,
    /// The user who uploaded its first version.
    pub owner: String,
    /// The version that is used if a name has no version.
    pub active_version: u32,
    /// All versions, in order.
    pub versions: Vec<ModuleVersion>,
    /// The topics, processors and groups that use any version.
    pub used_by: Vec<ModuleUse>,
    /// The trial of the last activation; null if that had none.
    #[serde(default)]
    pub trial: Option<ModuleTrial>,
    /// The CPU time of all its versions; absent at a broker of an older version.
    #[serde(default)]
    pub time_limits: Option<ModuleTimeLimits>,
    /// Sentences about the uses that do not get the active version, or that it does not suit. Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The limits of a module's CPU time, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTimeLimits {
    /// For each record, and for each MiB of input and output.
    pub record_ms: u64,
    /// For the start of an instance, and for work that an instance does only once.
    pub start_ms: u64,
    /// The largest `record_ms` that the operator allows.
    pub record_ms_max: u64,
    /// The largest `start_ms` that the operator allows.
    pub start_ms_max: u64,
}

/// A change of a module's time limits. Absent fields do not change.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"record_ms": 500}))]
pub struct AlterModule {
    /// The CPU time for each record, in milliseconds. A new module has 100.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 10, nullable = false)]
    pub record_ms: Option<u64>,
    /// The CPU time for the start of an instance, and for work that an instance does only once. A new module has 1000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 10, nullable = false)]
    pub start_ms: Option<u64>,
}

/// An activation on trial: a call that fails is repeated with the previous version, which becomes active again if it
/// succeeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTrial {
    /// The version that is tried.
    pub version: u32,
    /// The version that repeats failed calls.
    pub previous: u32,
    /// Whether it runs, or how it ended.
    pub state: TrialState,
    /// When it ends or ended, in milliseconds since 1970.
    pub ends_at: i64,
    /// After a rollback: where and how the version failed. The module's own message can quote a record, so only a
    /// caller who may read the records gets it.
    #[schema(required = true)]
    pub reason: Option<String>,
}

/// The state of a trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TrialState {
    /// Failed calls are repeated with the previous version.
    Running,
    /// Its time is over, and the version stays active.
    Passed,
    /// The version failed where the previous one did not. The previous one is active again.
    RolledBack,
}

/// One version of a module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModuleVersion {
    /// Its number, from 1.
    pub version: u32,
    /// `sha256:` and 64 hex digits, computed from the file, and for a script also from its interpreter.
    pub digest: String,
    /// Its kinds.
    pub worlds: Vec<WorldWord>,
    /// A JSON Schema of its config; null accepts every config.
    #[schema(required = true, value_type = Option<Object>)]
    pub config_schema: Option<Value>,
    /// Size of the file.
    pub size_bytes: u64,
    /// When it was uploaded, in milliseconds since 1970.
    pub created_at: i64,
    /// Only of a script: the digest of its interpreter, which is a version of the module `__javascript`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub interpreter: Option<String>,
}

/// A use of a module.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleUse {
    /// The kind of use.
    pub kind: ModuleUseKind,
    /// The name of the topic, processor or group.
    pub name: String,
}

/// How a module is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ModuleUseKind {
    /// A topic's `partitioner`.
    Partitioner,
    /// A topic's `validator`.
    Validator,
    /// A step of a processor.
    Processor,
    /// An assignor of members of a group.
    Assignor,
    /// A step of the webhook of a queue.
    Webhook,
    /// A module with scripts that run in this interpreter.
    Script,
    /// The decoder of an inlet.
    Inlet,
}

/// The interface between broker and modules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WitPackage {
    /// Name and version of the WIT package.
    pub package: String,
    /// Its files, the binary formats of arguments and results, and test vectors.
    pub files: Vec<WitFile>,
    /// The files of the package `levada:stateful@0.1.0`, which depends on this one.
    #[serde(default)]
    #[schema(required = true)]
    pub stateful_files: Vec<WitFile>,
    /// The files of the package `levada:contract@0.2.0`, which depends on both.
    #[serde(default)]
    #[schema(required = true)]
    pub contract_files: Vec<WitFile>,
}

/// A file of the interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WitFile {
    /// Its name.
    pub name: String,
    /// The path of this file.
    pub path: String,
    /// Its text.
    pub text: String,
}

impl WorldWord {
    /// All kinds.
    pub const ALL: [Self; 5] = [Self::Transform, Self::Partitioner, Self::Assignor, Self::Aggregator, Self::Stateful];

    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Partitioner => "partitioner",
            Self::Assignor => "assignor",
            Self::Transform => "transform",
            Self::Aggregator => "aggregator",
            Self::Stateful => "stateful",
        }
    }
}

impl TrialState {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Passed => "passed",
            Self::RolledBack => "rolled-back",
        }
    }
}

impl ModuleUseKind {
    /// The value as text.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Partitioner => "partitioner",
            Self::Validator => "validator",
            Self::Processor => "processor",
            Self::Assignor => "assignor",
            Self::Webhook => "webhook",
            Self::Script => "script",
            Self::Inlet => "inlet",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_those_that_serde_writes() {
        for world in WorldWord::ALL {
            assert_eq!(serde_json::to_value(world).expect("a word"), world.as_str());
        }
        for state in [TrialState::Running, TrialState::Passed, TrialState::RolledBack] {
            assert_eq!(serde_json::to_value(state).expect("a word"), state.as_str());
        }
        for kind in [
            ModuleUseKind::Partitioner,
            ModuleUseKind::Validator,
            ModuleUseKind::Processor,
            ModuleUseKind::Assignor,
            ModuleUseKind::Webhook,
            ModuleUseKind::Script,
            ModuleUseKind::Inlet,
        ] {
            assert_eq!(serde_json::to_value(kind).expect("a word"), kind.as_str());
        }
    }
}
