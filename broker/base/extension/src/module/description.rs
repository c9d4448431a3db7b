//! A module's description of itself.

use levada_model::{ModuleDigest, ModuleWorld};

use crate::Fields;

/// A module's checked description of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModuleDescription {
    /// The digest of its bytes.
    pub digest: ModuleDigest,
    /// The size of its bytes.
    pub size_bytes: u64,
    /// The worlds that it implements, at least one, in the order of [`ModuleWorld`].
    pub worlds: Vec<ModuleWorld>,
    /// The parts of records that it reads.
    pub fields: Fields,
    /// The JSON Schema (2020-12) of its config, as JSON text; none accepts every config.
    pub config_schema: Option<String>,
    /// The version of its accumulators or states. Only for aggregators and stateful modules.
    pub state_version: u32,
}
