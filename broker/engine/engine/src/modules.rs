//! The modules of this node: their versions, loaded when they are needed, and the calls of topics, filters, groups and
//! processors.
//!
//! Not here: how a module runs (an implementation of `levada_extension::ModuleHost`), and uploads (`module_changes`).

mod extension;
mod files;
mod registry;
mod topic_settings;
mod user;
mod verdicts;

pub use extension::{Extension, FromModule, config_error};
pub(crate) use files::ModuleFiles;
pub use registry::host_error;
pub(crate) use registry::{ModuleSource, Modules};
pub(crate) use topic_settings::CheckedSettings;
pub use user::{LogTrace, ModuleUser};
pub(crate) use verdicts::{JudgedFront, judge_front};
pub use verdicts::{TimeSlice, in_parts, judge};
