//! Creating, changing, pausing, resetting and deleting processors, with the checks before. A good place to start is
//! `commands`.

pub(crate) mod check;
pub(crate) mod commands;
pub(crate) mod defaults;
pub(crate) mod dependents;
pub(crate) mod flaws;
pub(crate) mod generations;
pub(crate) mod migrated_sources;
mod module_needs;
pub(crate) mod plans;
pub(crate) mod rebuild_guard;
pub(crate) mod sources;
pub(crate) mod statements;
mod version_check;
