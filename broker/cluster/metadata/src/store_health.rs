//! Whether the object store is whole, and whether its sweeps succeed. Not here: the check that finds out
//! (`levada_backup`).

use std::fmt::{self, Display, Formatter};
use std::ops::Range;

use levada_model::{Offset, PartitionIndex, Timestamp, TopicName};
use serde::{Deserialize, Serialize};

/// The maximum number of bad objects that the metadata name.
pub const BAD_OBJECTS_MAX: usize = 200;

/// What checks and sweeps have found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreHealth {
    /// The bad objects, at most [`BAD_OBJECTS_MAX`].
    pub bad: Vec<BadObject>,
    /// The last check of the whole store.
    pub last_check: Option<WholeCheck>,
    /// When the last sweep ended that did not fail.
    pub swept_at: Option<Timestamp>,
    /// Why the last sweep failed.
    pub sweep_error: Option<String>,
}

/// A check of the whole store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WholeCheck {
    pub time: Timestamp,
    /// The bad objects that it found beyond [`BAD_OBJECTS_MAX`].
    pub unlisted: u64,
}

/// An object that is needed, and is missing or damaged. It displays as one line for an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BadObject {
    /// The object's path after the URL of the object store. It begins with the store's id.
    pub path: String,
    pub kind: ObjectKind,
    /// The topic of records, a manifest or a table.
    pub topic: Option<TopicName>,
    /// The partition of records or a manifest.
    pub partition: Option<PartitionIndex>,
    /// The offsets that cannot be read from the store without it.
    pub offsets: Option<Range<Offset>>,
    /// What is wrong, such as "it is missing".
    pub cause: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ObjectKind {
    /// Records of a partition, with their index.
    Records,
    /// A list of such objects: a manifest or one of its pages.
    Manifest,
    /// Rows or metadata of a table.
    Table,
    Module,
    /// The metadata and offsets of a backup.
    Backup,
}

/// A change of the [`StoreHealth`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum HealthChange {
    /// A check has ended. What another check has found meanwhile stays.
    Checked {
        /// The summary of a check of all topics. `None` if the check covered only some.
        whole: Option<WholeCheck>,
        /// The paths of the known bad objects that it has judged again.
        judged: Vec<String>,
        /// The bad objects that it found.
        bad: Vec<BadObject>,
    },
    /// A sweep has ended at this time.
    Swept(Timestamp),
    /// A sweep has failed for this reason.
    SweepFailed(String),
}

impl StoreHealth {
    /// The number of bad objects, also of those that it does not name.
    pub fn bad_count(&self) -> u64 {
        self.bad.len() as u64 + self.last_check.map_or(0, |check| check.unlisted)
    }

    /// Whether an object is known to be bad.
    pub fn is_bad(&self, key: &str) -> bool {
        self.bad.iter().any(|bad| bad.key() == key)
    }

    pub fn apply(&mut self, change: &HealthChange) {
        match change {
            HealthChange::Checked { whole, judged, bad } => {
                self.bad.retain(|old| !judged.contains(&old.path) && bad.iter().all(|new| new.path != old.path));
                self.bad.extend(bad.iter().cloned());
                self.bad.truncate(BAD_OBJECTS_MAX);
                self.last_check = whole.or(self.last_check);
            }
            HealthChange::Swept(time) => (self.swept_at, self.sweep_error) = (Some(*time), None),
            HealthChange::SweepFailed(error) => self.sweep_error = Some(error.clone()),
        }
    }

    /// Whether nothing was reported yet.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl HealthChange {
    /// The result of a check. `time` is none if it had only some topics.
    pub fn checked(time: Option<Timestamp>, judged: Vec<String>, bad: &[BadObject]) -> Self {
        let (listed, unlisted) = bad.split_at(bad.len().min(BAD_OBJECTS_MAX));
        let whole = time.map(|time| WholeCheck { time, unlisted: unlisted.len() as u64 });
        Self::Checked { whole, judged, bad: listed.to_vec() }
    }
}

impl BadObject {
    /// Returns the object's name within its store.
    pub fn key(&self) -> &str {
        self.path.split_once('/').map_or(&self.path, |(_, key)| key)
    }
}

impl Display for BadObject {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self.kind {
            ObjectKind::Records => "records",
            ObjectKind::Manifest => "a manifest",
            ObjectKind::Table => "a file of the table",
            ObjectKind::Module => "a module",
            ObjectKind::Backup => "a backup",
        })?;
        if let Some(topic) = &self.topic {
            write!(f, " of {topic}")?;
        }
        if let Some(partition) = self.partition {
            write!(f, ", partition {partition}")?;
        }
        if let Some(offsets) = &self.offsets {
            write!(f, ", offsets {} to {}", offsets.start, offsets.end.0.saturating_sub(1))?;
        }
        write!(f, ": {} ({})", self.cause, self.path)
    }
}
