//! Which records of a mirrored table a stored query must not read, because a migration has removed or changed columns
//! that it uses. Not here: how its task stops (`tasks::task::migration_stop`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use levada_api::ProcessorDocument;
use levada_metadata::{Image, Migrations, ProcessorSpec};
use levada_model::{CollectTree, Offset, TopicName};
use levada_sql::plan::lost_columns;

use crate::catalog::{CatalogEntry, stored_declaration};

/// Offsets of a table whose records a stage must not read.
pub(crate) struct IncompatibleRange {
    pub(crate) offsets: Range<Offset>,
    /// The columns that these records lack, or have with another type. Empty if the metadata no longer say which.
    pub(crate) columns: BTreeSet<String>,
}

/// The migrations of a source, if a stage reads it with the mirror's declaration and with no other. A user's own
/// declaration of the topic can describe the records from before and after a migration.
pub(crate) fn migrations_for<'a>(
    image: &'a Image,
    spec: &ProcessorSpec,
    table: &TopicName,
) -> Option<&'a Arc<Migrations>> {
    let migrations = image.migrations_of(table)?;
    let reads = &spec.sql.query.as_ref()?.reads;
    let mut others = reads.iter().filter(|name| *name != table).filter_map(|name| stored_declaration(image, name));
    (reads.contains(table) && others.all(|other| other.topic != table.as_str())).then_some(migrations)
}

/// Returns the ranges that the query must not read, in offset order.
pub(crate) fn incompatible_ranges(spec: &ProcessorSpec, migrations: &Migrations) -> Vec<IncompatibleRange> {
    let document = spec.document.parse::<ProcessorDocument>().ok();
    let mut ranges = Vec::new();
    for (offsets, migration) in migrations.ranges() {
        let declaration = migration.declaration.as_ref().and_then(|text| CatalogEntry::parse(text).into_declaration());
        let lost = document.clone().zip(declaration).map(|(document, source)| lost_columns(document, &source));
        if lost.as_ref().is_none_or(|lost| !lost.is_empty()) {
            let columns = lost.into_iter().flatten().map(|column| column.name.text).collect_tree();
            ranges.push(IncompatibleRange { offsets, columns });
        }
    }
    ranges
}
