//! Templates for new modules.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// All templates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTemplateList {
    /// One for each world and language.
    pub templates: Vec<ModuleTemplate>,
}

/// A project for a module with the name `my-WORLD`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ModuleTemplate {
    /// `transform`, `partitioner`, `assignor`, `aggregator` or `stateful`.
    pub world: String,
    /// `rust`, `js`, `ts`, `python` or `go`.
    pub language: String,
    /// The command that writes the project and enters its directory. The other commands run there.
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
    /// The text of that file.
    pub source: String,
}
