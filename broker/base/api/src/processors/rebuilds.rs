//! The progress of a rebuild.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The status of a rebuild, which recomputes a persistent query and everything downstream of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebuildStatus {
    /// The current phase.
    pub phase: RebuildPhase,
    /// The progress of the `building` phase, from 0 to 100.
    pub percent: u8,
    /// Why the rebuild is waiting or has failed. Visible only to the user who started it and to operators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// How the last rebuild changed the rows of a table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RebuiltTable {
    /// The table.
    pub name: String,
    /// The number of new keys.
    pub added: u64,
    /// The number of keys whose value changed.
    pub changed: u64,
    /// The number of deleted keys. A key that has moved to another partition counts as removed and as added.
    pub removed: u64,
}

/// The phase of a rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebuildPhase {
    /// The new queries write to hidden topics, and the old ones continue.
    Building,
    /// The new rows are being written to the results. The rebuild can no longer be cancelled.
    Publishing,
    /// The rebuild failed or was cancelled, and the old queries continue.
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
