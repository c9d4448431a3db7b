//! Modules: their versions, logs, statistics, dry runs and templates, and the interface between broker and modules.
//!
//! Not here: a module's file, which is sent as a raw body.

mod dry_run;
mod statistics;

use levada_model::json::trees;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use crate::strict::whole_if_there;
use crate::word::words;

pub use dry_run::{
    DryRunDifference, DryRunFault, DryRunGroup, DryRunMember, DryRunModule, DryRunOutput, DryRunSide,
    DryRunStoredRecord, DryRunTopic, DryRunVerdict, ModuleDryRun, VerdictWord,
};
pub use statistics::{ModuleLog, ModuleLogLevel, ModuleLogLine, ModuleStats};

words! {
    /// The kind of a module, which the API calls its world.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum WorldWord {
        /// Selects the partition of records that do not name one.
        Partitioner = "partitioner",
        /// Assigns partitions to the members of a group.
        Assignor = "assignor",
        /// Filters, changes or checks records.
        Transform = "transform",
        /// Computes one value from the records of each group key.
        Aggregator = "aggregator",
        /// Handles records and timers, and keeps state for each key.
        Stateful = "stateful",
    }
}

/// The result of a module upload.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct PutModule {
    /// The module's name.
    pub name: String,
    /// The version that holds the uploaded file.
    pub version: u32,
    /// The digest of the file, as `sha256:` and 64 hex digits. For a script, the digest also covers its interpreter.
    pub digest: String,
    /// The module kinds (worlds) that this version implements.
    pub worlds: Vec<WorldWord>,
    /// The JSON Schema of the module's config; null if any config is accepted.
    #[schema(required = true, value_type = Option<Object>)]
    #[serde(deserialize_with = "trees")]
    pub config_schema: Option<Value>,
    /// Size of the file.
    pub size_bytes: u64,
    /// The active version, which is used wherever the module is named without a version.
    pub active_version: u32,
    /// Warnings about uses of the module that do not get the active version, or for which that version is unsuitable.
    /// Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A page of modules, ordered by name.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModuleList {
    /// The modules.
    pub modules: Vec<Module>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A module: your own code, which the broker runs as WebAssembly.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Module {
    /// The module's name.
    pub name: String,
    /// The user who uploaded the module's first version.
    pub owner: String,
    /// The active version, which is used wherever the module is named without a version.
    pub active_version: u32,
    /// All versions, in order.
    pub versions: Vec<ModuleVersion>,
    /// The topics, processors and groups that use any version of the module.
    pub used_by: Vec<ModuleUse>,
    /// The trial (canary release) of the most recent activation; null if that activation had no trial.
    #[serde(default)]
    pub trial: Option<ModuleTrial>,
    /// The CPU time limits for all of the module's versions.
    #[serde(default)]
    pub time_limits: Option<ModuleTimeLimits>,
    /// Warnings about uses of the module that do not get the active version, or for which that version is unsuitable.
    /// Absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// A module's CPU time limits, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTimeLimits {
    /// The CPU time allowed for each record, and for each MiB of input and output.
    pub record_ms: u64,
    /// The CPU time allowed for starting an instance, and for work that an instance does only once.
    pub start_ms: u64,
    /// The largest `record_ms` that the operator allows.
    pub record_ms_max: u64,
    /// The largest `start_ms` that the operator allows.
    pub start_ms_max: u64,
}

/// Changes to a module's CPU time limits. Omitted fields keep their values.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"record_ms": 500}))]
pub struct AlterModule {
    /// The CPU time allowed for each record, in milliseconds. A new module starts with 100.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 10)]
    pub record_ms: Option<u64>,
    /// The CPU time allowed for starting an instance, and for work that an instance does only once. A new module starts
    /// with 1000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 10)]
    pub start_ms: Option<u64>,
}

/// A trial: a canary release of a module version, with automatic rollback. A call that fails is retried with the
/// previous version. If the retry succeeds, the previous version becomes active again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTrial {
    /// The version on trial.
    pub version: u32,
    /// The previous version, with which failed calls are retried.
    pub previous: u32,
    /// Whether the trial is running, or how it ended.
    pub state: TrialState,
    /// When the trial ends or ended, in milliseconds since 1970.
    pub ends_at: i64,
    /// After a rollback: where and how the version failed. The module's own error message can quote a record, so it is
    /// included only if you may read the records.
    #[schema(required = true)]
    pub reason: Option<String>,
}

words! {
    /// The state of a trial (canary release).
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum TrialState {
        /// Failed calls are retried with the previous version.
        Running = "running",
        /// The trial period is over, and the version stays active.
        Passed = "passed",
        /// The version failed on a call that the previous version handled, so the previous version is active again.
        RolledBack = "rolled-back",
    }
}

/// One version of a module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ModuleVersion {
    /// The version number, starting at 1.
    pub version: u32,
    /// The digest of the file, as `sha256:` and 64 hex digits. For a script, the digest also covers its interpreter.
    pub digest: String,
    /// The module kinds (worlds) that this version implements.
    pub worlds: Vec<WorldWord>,
    /// The JSON Schema of the module's config; null if any config is accepted.
    #[schema(required = true, value_type = Option<Object>)]
    #[serde(deserialize_with = "trees")]
    pub config_schema: Option<Value>,
    /// Size of the file.
    pub size_bytes: u64,
    /// When the version was uploaded, in milliseconds since 1970.
    pub created_at: i64,
    /// Only for a script: the digest of its interpreter, which is a version of the module `__javascript`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interpreter: Option<String>,
}

/// Something that uses a module, such as a topic, processor or group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleUse {
    /// How the module is used.
    pub kind: ModuleUseKind,
    /// The name of the topic, processor or group.
    pub name: String,
}

words! {
    /// How a module is used.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
    pub enum ModuleUseKind {
        /// A topic's `partitioner`.
        Partitioner = "partitioner",
        /// A topic's `validator`.
        Validator = "validator",
        /// A step of a processor.
        Processor = "processor",
        /// The assignor of a consumer group's members.
        Assignor = "assignor",
        /// A step of a queue's webhook.
        Webhook = "webhook",
        /// A module with scripts that run in this interpreter.
        Script = "script",
        /// The decoder of an inlet.
        Inlet = "inlet",
    }
}

/// The WIT package that defines the interface between the broker and modules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WitPackage {
    /// Name and version of the WIT package.
    pub package: String,
    /// The package's files, including the binary formats of arguments and results, and test vectors.
    pub files: Vec<WitFile>,
    /// The files of the package `levada:stateful@0.1.0`, which depends on the main package.
    #[serde(default)]
    #[schema(required = true)]
    pub stateful_files: Vec<WitFile>,
    /// The files of the package `levada:contract@0.2.0`, which depends on the main and the stateful package.
    #[serde(default)]
    #[schema(required = true)]
    pub contract_files: Vec<WitFile>,
}

/// A file of the module interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WitFile {
    /// The file's name.
    pub name: String,
    /// The path of this file.
    pub path: String,
    /// The file's contents.
    pub text: String,
}

impl WorldWord {
    /// All kinds.
    pub const ALL: [Self; 5] = [Self::Transform, Self::Partitioner, Self::Assignor, Self::Aggregator, Self::Stateful];
}

/// All project templates for modules.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTemplateList {
    /// One template for each module kind (world) and language.
    pub templates: Vec<ModuleTemplate>,
}

/// A project template for a module named `my-WORLD`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTemplate {
    /// The kind of module: `transform`, `partitioner`, `assignor`, `aggregator` or `stateful`.
    pub world: String,
    /// The language: `rust`, `js`, `ts`, `python` or `go`.
    pub language: String,
    /// The command that creates the project and changes into its directory. Run the other commands there.
    pub new_command: String,
    /// The command that installs the build tools.
    pub install_command: String,
    /// The command that builds the module.
    pub build_command: String,
    /// The command that runs the module without a broker.
    pub test_command: String,
    /// The path of the built module.
    pub wasm_path: String,
    /// The path of the module's source file.
    pub source_path: String,
    /// The contents of the module's source file.
    pub source: String,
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
