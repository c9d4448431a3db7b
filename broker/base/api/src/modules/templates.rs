//! Templates for new modules.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
