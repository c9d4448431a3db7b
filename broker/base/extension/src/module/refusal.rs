//! Errors of modules, their configs and their jobs.

use thiserror::Error;

use super::ModuleWorld;
use crate::{ModuleCallError, StopCause};

/// Why a module cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ModuleLoadError {
    /// The module is not valid WebAssembly, or uses a feature that is not allowed.
    #[error("invalid module: {detail}")]
    Invalid {
        /// The error and its position.
        detail: String,
    },
    /// A script has a syntax error, or fails outside of its functions.
    #[error("invalid script: {detail}")]
    Script {
        /// The error and its line.
        detail: String,
    },
    /// The program contains no interpreter. Stored scripts have their own.
    #[error(
        "this binary has no interpreter for new scripts, because its build lacked Node.js 26 or newer with npm, or npm failed; \
         install both and build the binary again, or upload a built module"
    )]
    NoInterpreter,
    #[error("the module has {got} {what}; at most {max} are allowed")]
    Limit {
        /// What is limited, with its unit.
        what: &'static str,
        /// The number in the module.
        got: u64,
        max: u64,
    },
    /// The compiler used all its CPU time. The module may be valid.
    #[error(
        "the compiler ran out of time: it may use {cpu_s} s of CPU time for a module; \
         make the module smaller, or use a faster machine"
    )]
    CompileTimeout { cpu_s: u64 },
    /// The module lacks a required export, or exports none of the worlds.
    #[error("the module does not export {export}")]
    MissingExport { export: String },
    /// An export has the wrong type.
    #[error("the module's export {export} has the wrong signature: {detail}")]
    Signature {
        export: String,
        /// The expected and the actual type.
        detail: String,
    },
    /// The module imports something that the host does not provide.
    #[error("the module imports {import}, which the host does not provide{}", import_remedy(.import))]
    Import { import: String },
    /// The module was stopped while it started.
    #[error("the module was stopped while it {during}: {reason}")]
    Stopped {
        /// What it did: `started` or `described itself`.
        during: &'static str,
        cause: StopCause,
        reason: String,
    },
    /// The module's description of itself is invalid.
    #[error("the module's description is invalid: {detail}")]
    Description { detail: String },
    /// The host has reached a limit, or its disk failed. The module may be valid.
    #[error("the host cannot load the module now: {reason}")]
    Host { reason: String },
}

/// Why a module cannot be used with a config.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ModuleConfigError {
    /// The module does not implement this world.
    #[error("the module is not {}", with_article(*.world))]
    World { world: ModuleWorld },
    /// The config is not JSON or does not match the module's schema.
    #[error("the config does not match the module's schema: {detail}")]
    Schema {
        /// The error and its position.
        detail: String,
    },
    /// The module rejects the config.
    #[error("the module rejects the config: {reason}")]
    Refused { reason: String },
    /// The module was stopped during its setup.
    #[error("the module was stopped during its setup: {reason}")]
    Stopped { cause: StopCause, reason: String },
    /// The host has reached a limit. The config may be valid.
    #[error(transparent)]
    Busy(#[from] ModuleBusy),
}

/// The host cannot accept a call now: too many calls wait, or the modules use all memory. A later call may succeed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{reason}")]
pub struct ModuleBusy {
    pub reason: String,
}

impl From<ModuleConfigError> for ModuleCallError {
    /// Converts the error of an instance that had to be set up again during its work.
    fn from(error: ModuleConfigError) -> Self {
        match error {
            ModuleConfigError::Stopped { cause, reason } => Self::Stopped { cause, reason },
            ModuleConfigError::Busy(busy) => Self::Busy(busy),
            error @ (ModuleConfigError::World { .. }
            | ModuleConfigError::Schema { .. }
            | ModuleConfigError::Refused { .. }) => Self::Failed { reason: error.to_string() },
        }
    }
}

fn with_article(world: ModuleWorld) -> &'static str {
    match world {
        ModuleWorld::Partitioner => "a partitioner",
        ModuleWorld::Assignor => "an assignor",
        ModuleWorld::Transform => "a transform",
        ModuleWorld::Aggregator => "an aggregator",
        ModuleWorld::Stateful => "a stateful module",
    }
}

/// Returns a hint for an unknown import. On `wasm32-unknown-unknown`, crates such as `chrono` expect a browser.
fn import_remedy(import: &str) -> &'static str {
    if import.starts_with("__wbindgen") {
        "; build it with `--target wasm32-wasip1`, as a new project does"
    } else {
        ""
    }
}
