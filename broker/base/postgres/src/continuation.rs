//! Proves that a change of a table has left its rows as they are, so that the stream leads from one description to the
//! next. Three changes can be proven: a new column of NULLs, another length of a `varchar`, and a new empty partition.

use std::collections::{BTreeMap, BTreeSet};

use levada_threads::boxed;
use serde::{Deserialize, Serialize};

use crate::catalog::one_line;
use crate::{Column, Connection, Description, PostgresError};

const NEW_PARTITIONS: &str = include_str!("catalog/new_partitions.sql");

/// The parts of a table's [`version`](Description::version), as far as the proof needs them one by one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    /// A hash of the parts that no harmless change affects.
    history: String,
    /// The highest `attnum`, also of a column that is not published.
    column_count: i16,
    /// For the table and each partition: its id, its file, and the transaction that has attached it.
    files: BTreeSet<String>,
    /// The `oid` of the primary key.
    key_constraint: Option<u32>,
    /// The file of the primary key's index. A wider `varchar` in the key makes a new constraint with the same file.
    key_file: Option<u32>,
    /// The names of the columns that were added with a default. Older rows get that value from the catalog, even after
    /// `DROP DEFAULT`.
    filled_columns: BTreeSet<String>,
    /// Whether other tables inherit from it. Their rows are not its own, so this changes only its declaration.
    #[serde(default)]
    pub has_children: bool,
}

/// New partitions by their ids, each with the id of the transaction or subtransaction that has created it.
///
/// That transaction can truncate the partition without a trace in the catalog or the stream. So the proof holds only if
/// the stream shows that the transaction has not written to the partition.
pub type NewPartitions = BTreeMap<u32, u32>;

impl Connection {
    /// The partitions that a table has gained. None if the stream may not lead from the `old` rows to the `new` ones.
    ///
    /// # Errors
    /// As for [`query`](Self::query).
    #[boxed]
    pub async fn prove_continuation(
        &mut self,
        old: &Description,
        new: &Description,
    ) -> Result<Option<NewPartitions>, PostgresError> {
        if !new.extends(old) {
            return Ok(None);
        }
        let added = new.partitions.iter().filter(|id| !old.partitions.contains(id));
        let ids: Vec<_> = added.map(u32::to_string).collect();
        if ids.is_empty() {
            return Ok(Some(NewPartitions::new()));
        }
        let rows = match self.query(&one_line(NEW_PARTITIONS).replace("$1", &ids.join(", "))).await {
            Err(error) if error.code() == Some("55P03") => return Ok(None),
            rows => rows?,
        };
        let mut proven = NewPartitions::new();
        for row in rows {
            proven.insert(row.parse(0)?, row.parse(1)?);
        }
        Ok((proven.len() == ids.len()).then_some(proven))
    }
}

impl Description {
    /// Whether the two differ at most in their files, partitions and history, as before and after a `TRUNCATE`.
    pub fn has_shape_of(&self, other: &Self) -> bool {
        let Self { partitions, version, storage, .. } = other.clone();
        Self { partitions, version, storage, ..self.clone() } == *other
    }

    /// Whether the table has the same rows as with the `old` description, except for those of new partitions.
    pub(crate) fn extends(&self, old: &Self) -> bool {
        let Some((kept, added)) = self.columns.split_at_checked(old.columns.len()) else { return false };
        let is_rest_equal = Self { columns: old.columns.clone(), ..self.clone() }.has_shape_of(old);
        let keeps_storage = match (&self.storage, &old.storage) {
            _ if added.is_empty() && self.version == old.version => true,
            (Some(new), Some(old)) => new.extends(old, added),
            _ => false,
        };
        is_rest_equal && keeps_storage && kept.iter().zip(&old.columns).all(|(new, old)| new.extends(old))
    }
}

impl Storage {
    /// Whether the `old` files are still in use, and their rows have NULL in the `added` columns.
    fn extends(&self, old: &Self, added: &[Column]) -> bool {
        let keeps_key_file = self.key_file.is_some() && self.key_file == old.key_file;
        self.history == old.history
            && self.files.is_superset(&old.files)
            && (self.key_constraint == old.key_constraint || keeps_key_file)
            && added
                .iter()
                .all(|column| column.number > old.column_count && !self.filled_columns.contains(&column.name))
    }
}

impl Column {
    /// Whether each stored value has the same text as in the `old` column.
    fn extends(&self, old: &Self) -> bool {
        let Self { type_id, type_modifier, type_name, base_modifier, .. } = old.clone();
        self.has_text_of(type_id, type_modifier)
            && Self { type_id, type_modifier, type_name, base_modifier, ..self.clone() } == *old
    }
}
