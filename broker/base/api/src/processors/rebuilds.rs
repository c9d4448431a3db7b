//! The progress of a rebuild.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A rebuild, which computes a persistent query and its dependants again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebuildStatus {
    /// Its step.
    pub phase: RebuildPhase,
    /// How much of the building is done, from 0 to 100.
    pub percent: u8,
    /// Why it waits, or has failed. Only the user who has started it and operators get this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub message: Option<String>,
}

/// What the last rebuild has done to the rows of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebuiltTable {
    /// The table.
    pub name: String,
    /// The number of new keys.
    pub added: u64,
    /// The number of keys with another value.
    pub changed: u64,
    /// The number of deleted keys. A key that has moved to another partition counts as removed and as added.
    pub removed: u64,
}

/// The step of a rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebuildPhase {
    /// The new queries write to hidden topics, and the old ones continue.
    Building,
    /// The results get their new rows. It cannot be cancelled any more.
    Publishing,
    /// It has failed or was cancelled, and the old queries continue.
    Failed,
}

impl Display for RebuildStatus {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.phase {
            RebuildPhase::Building => write!(f, "building, {} %", self.percent)?,
            RebuildPhase::Publishing => f.write_str("publishing")?,
            RebuildPhase::Failed => f.write_str("failed")?,
        }
        self.message.iter().try_for_each(|message| write!(f, ": {message}"))
    }
}

impl Display for RebuiltTable {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self { name, added, changed, removed } = self;
        write!(
            f,
            "{name}: {added} {} added, {changed} changed, {removed} removed",
            if *added == 1 { "row" } else { "rows" }
        )
    }
}
