//! The ranges into which migrations divide the log of a mirrored table.

use std::sync::Arc;

use levada_metadata::{Migration, MigrationStep, Migrations};
use levada_model::Offset;

fn at(start: u64) -> Migration {
    Migration { start: Offset(start), declaration: Some(Arc::new(start.to_string())) }
}

/// The start and the end of each range, and whether it has a declaration.
fn ranges_after(steps: impl IntoIterator<Item = MigrationStep>) -> Vec<(u64, u64, bool)> {
    let mut migrations = Migrations::default();
    steps.into_iter().for_each(|step| migrations.take_step(&step));
    let ranges = migrations.ranges();
    ranges.map(|(range, migration)| (range.start.0, range.end.0, migration.declaration.is_some())).collect()
}

#[test]
fn a_migration_replaces_those_that_a_shortened_log_has_lost() {
    let steps = [10, 20, 30, 20].map(|start| MigrationStep::Commit(at(start)));
    assert_eq!(ranges_after(steps), [(10, 20, true), (20, u64::MAX, true)]);
}

#[test]
fn the_oldest_migrations_merge_into_a_range_without_a_declaration() {
    let ranges = ranges_after((1..=10).map(|start| MigrationStep::Commit(at(start))));
    assert_eq!(ranges.len(), 8);
    assert_eq!(ranges[..2], [(1, 4, false), (4, 5, true)]);
}
