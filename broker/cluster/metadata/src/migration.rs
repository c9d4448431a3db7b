//! The migrations of a mirrored table: the offsets from which its records have incompatible columns or another key.
//! Not here: who announces one (`levada_mirrors`), and which queries it stops (`levada_processors`).

use std::ops::Range;
use std::sync::Arc;

use levada_model::{Offset, TopicName};
use serde::{Deserialize, Serialize};

use crate::Image;

/// A table keeps this many committed migrations. A further one merges the two oldest.
const MIGRATIONS_MAX: usize = 8;

/// The migrations of one table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Migrations {
    /// The committed migrations, in the order of their offsets.
    pub committed: Vec<Migration>,
    /// The migration whose copy may commit at any moment.
    pub announced: Option<Migration>,
    /// The end of the last copy that has replaced the values of a column. Each replica compacts its log up to here as
    /// soon as it may, because the database may have withdrawn the column for its secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erasure_end: Option<Offset>,
}

/// The records of a table from one migration to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Migration {
    /// The table's end offset before the copy.
    pub start: Offset,
    /// The last declaration of these records, as JSON text. None after a merge: then no stored query may read them.
    pub declaration: Option<Arc<String>>,
}

/// A change of [`Migrations`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum MigrationStep {
    /// Comes before the commit of the copy.
    Announce(Migration),
    /// The database has undone the announced migration before its copy committed.
    Withdraw,
    /// Comes after the commit of the copy, together with the new declaration.
    Commit(Migration),
    /// Sets [`Migrations::erasure_end`], after the commit of the copy.
    Erase(Offset),
}

impl Migrations {
    /// Each migration with the offsets of its records. Migrations without offsets are left out.
    pub fn ranges(&self) -> impl Iterator<Item = (Range<Offset>, &Migration)> {
        let all = self.committed.iter().chain(&self.announced);
        let ends = all.clone().skip(1).map(|next| next.start).chain([Offset(u64::MAX)]);
        all.zip(ends).map(|(migration, end)| (migration.start..end, migration)).filter(|(range, _)| !range.is_empty())
    }

    /// Applies a step, as the state machine does.
    pub fn take_step(&mut self, step: &MigrationStep) {
        match step {
            MigrationStep::Announce(migration) => self.announced = Some(migration.clone()),
            MigrationStep::Withdraw => self.announced = None,
            MigrationStep::Erase(end) => self.erasure_end = Some(*end),
            MigrationStep::Commit(migration) => {
                self.announced = None;
                // After a restore or an unclean election, the log can end before earlier migrations.
                self.committed.retain(|earlier| earlier.start < migration.start);
                self.committed.push(migration.clone());
                if self.committed.len() > MIGRATIONS_MAX {
                    self.committed.remove(1);
                    self.committed[0].declaration = None;
                }
            }
        }
    }

    /// A compatible declaration describes all records since the last migration.
    pub(crate) fn note_declaration(&mut self, declaration: &Arc<String>) {
        if let Some(last) = self.committed.last_mut() {
            last.declaration = Some(declaration.clone());
        }
    }
}

impl Image {
    /// Returns a table's migrations, or `None` if the topic is not a mirrored table or has had no migration.
    pub fn migrations_of(&self, table: &TopicName) -> Option<&Arc<Migrations>> {
        self.mirrors.values().find_map(|mirror| mirror.migrations.get(table))
    }
}
