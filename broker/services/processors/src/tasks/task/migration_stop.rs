//! Stops the task of a stored query before the first record that a migration of a mirrored table has made incompatible.
//!
//! The check comes after the read. A mirror announces a migration to all nodes before its copy commits, so a node that
//! has such a record also has the announcement. Only a committed record stops a task, because the database can still
//! undo an announced migration.

use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_metadata::Migrations;
use levada_model::TopicName;

use super::Task;
use crate::migrations::{IncompatibleRange, incompatible_ranges, migrations_for};
use crate::steps::input::Input;
use crate::task_error::Halt;

/// What the migrations of a source mean for its task. It is computed again when they change.
pub(super) struct MigrationStops {
    migrations: Arc<Migrations>,
    ranges: Vec<IncompatibleRange>,
}

impl Task {
    /// The number of records of a batch that precede its first incompatible one; none if it has no such record.
    ///
    /// # Errors
    /// [`Halt::Failed`] if that record is the first.
    pub(super) fn records_before_migration(
        &mut self,
        engine: &EngineHandle,
        index: usize,
        input: &Input,
    ) -> Result<Option<usize>, Halt> {
        let spec = &self.plan.spec;
        let source = &mut self.sources[index];
        let table = source.topic.name();
        let image = engine.image();
        let Some((migrations, query)) = image.migrations_of(table).zip(spec.sql.query.as_ref()) else {
            return Ok(None);
        };
        source.migration_stops.take_if(|stops| !Arc::ptr_eq(&stops.migrations, migrations));
        let stops = source.migration_stops.get_or_insert_with(|| MigrationStops {
            migrations: migrations.clone(),
            ranges: migrations_for(&image, spec, table).map(|all| incompatible_ranges(spec, all)).unwrap_or_default(),
        });
        for range in stops.ranges.iter().filter(|range| range.offsets.end > source.position.next) {
            match input.records().position(|record| range.offsets.contains(&record.offset)) {
                Some(0) => return Err(Halt::failed(describe_stop(table, range, &query.writes))),
                Some(count) => return Ok(Some(count)),
                None => {}
            }
        }
        Ok(None)
    }
}

fn describe_stop(table: &TopicName, range: &IncompatibleRange, result: &TopicName) -> String {
    let columns: Vec<_> = range.columns.iter().map(String::as_str).collect();
    let columns = if columns.is_empty() { "columns".to_owned() } else { columns.join(", ") };
    format!(
        "a migration has removed or changed {columns} of {table} at offset {}, so {result} keeps its earlier rows: \
         correct the query if necessary, and REBUILD {result}",
        range.offsets.start
    )
}
