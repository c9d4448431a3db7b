//! The modules of this node: their versions, loaded when they are needed, and the calls of topics, filters, groups and
//! processors.
//!
//! Not here: how a module runs (an implementation of `levada_extension::ModuleHost`), and uploads (`levada_engine`).

mod extension;
mod files;
mod registry;
mod topic_settings;
mod trial;
mod user;
mod verdicts;

pub use extension::{Extension, FromModule, config_error};
pub use files::ModuleFiles;
pub use registry::{ModuleSource, Modules, NewScript, host_error};
pub use topic_settings::CheckedSettings;
pub use trial::{Emits, OnTrial, Trial};
pub use user::{LogTrace, ModuleUser};
pub use verdicts::{JudgedFront, TimeSlice, in_parts, judge, judge_each, judge_front};
