//! What a mirror's task stores in its internal topic beside the commit record, and what it reads there at a start.
//!
//! Not here: the form of the commit record (`levada_queries`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_api::{MirrorTable, MirrorTableState as ShownState};
use levada_metadata::{Migrations, MirrorDoubt, MirrorHistory, MirrorTableState};
use levada_model::limits::MIRROR_ROW_BYTES_MAX;
use levada_model::{Offset, Timestamp, TopicName};
use levada_postgres::{Column, Description, NewPartitions};
use levada_queries::CommitRecord;
use serde::{Deserialize, Serialize};

use super::decisions::Source;
use super::halt::Halt;
use super::migration::{self, Rewrite};
use super::progress::Progress;
use crate::context::{MirrorContext, source_of};

/// The key of the record with all [`StoredTable`]s. They are large, so only a commit that changes them has it.
pub(super) const TABLES_KEY: &[u8] = b"tables";
/// The maximum number of keys of a table's [`CutRows`].
const CUT_KEYS_MAX: usize = 100;

/// A table that a commit has with all its rows.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct StoredTable {
    pub(super) description: Description,
    /// The table's declaration, as JSON.
    pub(super) declaration: String,
    /// The log start of its topic when it was copied.
    pub(super) start: Offset,
    pub(super) cut_rows: CutRows,
    /// The rewrite, if the attempt that made the commit wrote all rows of the table again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rewrite: Option<Rewrite>,
    /// The end of a copy whose replaced records must leave the topic soon. Later attempts keep it until it is declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) erasure_end: Option<Offset>,
    /// The partitions that it has gained without a copy, until the stream has their first change.
    #[serde(default, skip_serializing_if = "NewPartitions::is_empty")]
    pub(super) new_partitions: NewPartitions,
}

/// The rows of a table that lack their largest values. Readers are warned while there is one.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct CutRows {
    /// The names of the missing columns, by key.
    columns: BTreeMap<String, Vec<String>>,
    /// Whether there were more. Only a copy shows that they are gone.
    has_more: bool,
}

/// The last commit; empty if there is none, or if it cannot be trusted.
#[derive(Default)]
pub(super) struct LastCommit {
    pub(super) source: Option<Source>,
    pub(super) as_of: Timestamp,
    /// Each with its end.
    pub(super) tables: BTreeMap<TopicName, (StoredTable, Offset)>,
    /// The reason why it cannot be trusted, and the history that a copy repairs.
    pub(super) doubt: Option<(MirrorDoubt, MirrorHistory)>,
}

impl StoredTable {
    pub(super) fn status(&self, name: &TopicName) -> MirrorTable {
        let warnings = self.description.warnings.iter().map(|finding| finding.message.clone());
        MirrorTable {
            name: name.to_string(),
            source: source_of(&self.description),
            state: ShownState::Ready,
            warnings: warnings.chain(self.cut_rows.warning()).collect(),
            ..MirrorTable::default()
        }
    }

    /// Begins an erasure at `end` if the table loses a column, or else continues that of the `last` commit.
    pub(super) fn plan_erasure(&mut self, last: Option<&Self>, migrations: Option<&Arc<Migrations>>, end: Offset) {
        let is_new =
            self.rewrite.is_some() || last.is_some_and(|last| loses_column(&last.description, &self.description));
        self.erasure_end = if is_new { Some(end) } else { last.and_then(|last| last.undeclared_erasure(migrations)) };
    }

    /// The end of its erasure, until the metadata have it.
    pub(super) fn undeclared_erasure(&self, migrations: Option<&Arc<Migrations>>) -> Option<Offset> {
        self.erasure_end.filter(|end| migrations.is_none_or(|migrations| migrations.erasure_end != Some(*end)))
    }
}

impl CutRows {
    /// Notes the columns that the new record of a key lacks. Returns whether that has changed anything.
    pub(super) fn note(&mut self, key: &[u8], left_out: &[usize], columns: &[Column]) -> bool {
        if left_out.is_empty() && self.columns.is_empty() {
            return false;
        }
        let key = String::from_utf8_lossy(key);
        let was_cut = self.columns.remove(&*key).is_some();
        if left_out.is_empty() {
            return was_cut;
        }
        if self.columns.len() == CUT_KEYS_MAX {
            return !std::mem::replace(&mut self.has_more, true);
        }
        self.columns.insert(key.into_owned(), left_out.iter().map(|index| columns[*index].name.clone()).collect());
        true
    }

    /// Returns the warning about cut rows. It names no key, because all readers of the table get it.
    pub(super) fn warning(&self) -> Option<String> {
        let rows = match self.columns.len() {
            _ if self.has_more => "many rows are".to_owned(),
            0 => return None,
            1 => "1 row is".to_owned(),
            count => format!("{count} rows are"),
        };
        let names: BTreeSet<_> = self.columns.values().flatten().map(String::as_str).collect();
        let names: Vec<_> = names.into_iter().collect();
        let values = if names.is_empty() { "the largest values".to_owned() } else { names.join(", ") };
        Some(format!("{rows} larger than {} MiB, and stored without {values}", MIRROR_ROW_BYTES_MAX >> 20))
    }
}

impl LastCommit {
    /// The earlier tasks must be fenced. It also makes the declarations that their last commit still lacks.
    pub(super) async fn load(context: &MirrorContext, progress: &Progress) -> Result<Self, Halt> {
        let image = context.engine.image();
        let mirror = context.mirror().ok_or(Halt::wait("it is being deleted"))?;
        if let Some(doubt) = image.mirror_doubt(&mirror) {
            return Ok(Self { doubt: Some((doubt, image.mirror_history(&mirror))), ..Self::default() });
        }
        let record = context.queries.last_mirror_record(&mirror, CommitRecord::KEY).await?;
        let tables = context.queries.last_mirror_record(&mirror, TABLES_KEY).await?;
        // A copy repairs whatever cannot be read.
        let Some(last) = record.zip(tables).and_then(|(record, tables)| Self::parse(&record, &tables)) else {
            return Ok(Self::default());
        };
        for (name, (table, _)) in &last.tables {
            if mirror.tables.get(name) == Some(&MirrorTableState::Published) {
                migration::declare(context, name, table).await?;
            }
        }
        if let Some(source) = last.source
            && !progress.has_tables()
        {
            progress.set_tables(last.tables.iter().map(|(name, (table, _))| table.status(name)).collect());
            progress.note_commit(source.position, last.as_of);
        }
        Ok(last)
    }

    fn parse(record: &[u8], tables: &[u8]) -> Option<Self> {
        let record = CommitRecord::parse(record).ok()?;
        let stored: BTreeMap<TopicName, StoredTable> = serde_json::from_slice(tables).ok()?;
        let tables = stored.into_iter().filter_map(|(name, table)| {
            let end = record.tables.get(&name)?.end;
            Some((name, (table, end)))
        });
        let source = serde_json::from_str(record.source.get()).ok()?;
        Some(Self { source: Some(source), as_of: record.as_of, tables: tables.collect(), doubt: None })
    }
}

/// Whether a column is gone, even if a new one has its name.
fn loses_column(old: &Description, new: &Description) -> bool {
    old.id != new.id || old.columns.iter().any(|column| new.columns.iter().all(|other| other.number != column.number))
}

#[cfg(test)]
mod tests {
    use levada_postgres::ColumnKind;
    use serde_json::json;

    use super::*;

    /// A table with one column.
    fn table_with_column(number: i16) -> StoredTable {
        let column = json!({
            "number": number, "name": "hash", "type_id": 25, "type_modifier": -1, "kind": "string",
            "type_name": "text", "base_modifier": -1,
        });
        let description = json!({
            "id": 1, "schema": "public", "name": "staff", "columns": [column], "key": [], "left_out": [],
            "is_partitioned": false, "partitions": [], "version": "", "warnings": [],
        });
        let table =
            json!({ "description": description, "declaration": "", "start": 0, "cut_rows": CutRows::default() });
        serde_json::from_value(table).unwrap()
    }

    #[test]
    fn an_erasure_passes_from_attempt_to_attempt_until_the_metadata_have_it() {
        let attempt_after = |last: &StoredTable, declared_end: Option<Offset>, end: Offset| {
            let migrations = Arc::new(Migrations { erasure_end: declared_end, ..Migrations::default() });
            let mut table = table_with_column(2);
            table.plan_erasure(Some(last), declared_end.map(|_| &migrations), end);
            table
        };
        let copied = attempt_after(&table_with_column(1), None, Offset(5));
        assert_eq!(copied.erasure_end, Some(Offset(5)));
        assert_eq!(attempt_after(&copied, None, Offset(9)).erasure_end, Some(Offset(5)));
        assert_eq!(attempt_after(&copied, Some(Offset(2)), Offset(9)).erasure_end, Some(Offset(5)));
        assert_eq!(attempt_after(&copied, Some(Offset(5)), Offset(9)).erasure_end, None);
    }

    #[test]
    fn the_warning_of_cut_rows_ends_with_their_last_one_unless_some_were_not_counted() {
        let columns = [Column {
            number: 2,
            name: "body".to_owned(),
            type_id: 25,
            type_modifier: -1,
            kind: ColumnKind::String,
            type_name: "text".to_owned(),
            base_modifier: -1,
            labels: None,
        }];
        let mut cut = CutRows::default();
        assert!(cut.note(b"7", &[0], &columns));
        assert!(!cut.note(b"8", &[], &columns));
        assert_eq!(cut.warning().unwrap(), "1 row is larger than 8 MiB, and stored without body");
        assert!(cut.note(b"7", &[], &columns));
        assert_eq!(cut.warning(), None);

        for left_out in [&[0][..], &[]] {
            for key in 0..=CUT_KEYS_MAX {
                cut.note(key.to_string().as_bytes(), left_out, &columns);
            }
        }
        assert_eq!(cut.warning().unwrap(), "many rows are larger than 8 MiB, and stored without the largest values");
    }
}
