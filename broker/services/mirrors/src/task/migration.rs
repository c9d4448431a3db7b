//! What a mirror stores in the metadata about a migration: a change of a table that removes a column, or changes a
//! column's name or type, or the key. It announces the migration before the copy commits, and declares it afterwards.
//!
//! Not here: the rows of the copy (`copy`), and how stored queries stop (`levada_processors`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_metadata::{Command, Image, Migration, MigrationStep, MirrorChange, ResultUpdate};
use levada_model::{Offset, PartitionIndex, TopicName};
use levada_processors::{
    CatalogEntry, Dependency, Dependents, ReaderEffects, SourceChange, dependants, stored_declaration,
};
use levada_sql::plan::keeps_columns;
use serde::{Deserialize, Serialize};

use super::halt::Halt;
use super::stored::StoredTable;
use crate::context::MirrorContext;
use crate::error::MirrorError;

/// A copy that writes all rows of its table again, so that later readers need no earlier record.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Rewrite {
    /// No earlier record has the new columns.
    start: Offset,
    /// The offset after the copy's tombstones. Later readers may be unable to decode their keys.
    pub(super) row_start: Offset,
}

impl Rewrite {
    /// The rewrite that a table needs to get this declaration, if its topic ends at `end`. `is_intact` says that the
    /// topic still has all records of the mirror's last commit.
    pub(super) fn plan(
        image: &Image,
        name: &TopicName,
        declaration: &str,
        end: Offset,
        is_intact: bool,
    ) -> Option<Self> {
        let declarations = stored_declaration(image, name).zip(CatalogEntry::parse(declaration).into_declaration());
        let is_migrated = declarations.is_some_and(|(old, new)| !keeps_columns(&old, &new));
        let migrations = image.migrations_of(name);
        // The topic may have lost rows of an earlier rewrite, or an announced one may have committed.
        let is_in_doubt = !is_intact && migrations.is_some();
        let announced = migrations.and_then(|migrations| migrations.announced.as_ref());
        let start = announced.map_or(end, |announced| announced.start.min(end));
        (is_migrated || is_in_doubt).then_some(Self { start, row_start: end })
    }
}

/// Announces the rewrites of an attempt, and withdraws those that it does not repeat. It must precede the first commit.
pub(super) async fn announce(context: &MirrorContext, tables: &[(&TopicName, &StoredTable)]) -> Result<(), Halt> {
    let commands_for = |image: &Image| -> Vec<Command> {
        tables.iter().filter_map(|(name, table)| announcement(context, image, name, table)).collect()
    };
    let image = context.engine.image();
    let is_changed = !commands_for(&image).is_empty();
    propose(context, &commands_for).await?;
    for (name, table) in tables {
        if table.rewrite.is_some() && announcement(context, &image, name, table).is_some() {
            log_dependents(context, &image, name, table).await;
        }
    }
    // Tasks on all nodes decide by their own images. An earlier attempt may have announced a rewrite, and failed here.
    if is_changed || tables.iter().any(|(_, table)| table.rewrite.is_some()) {
        context.engine.catch_up_others().await?;
    }
    Ok(())
}

/// Gives a table the declaration of a commit, unless it has it.
pub(super) async fn declare(context: &MirrorContext, name: &TopicName, table: &StoredTable) -> Result<(), Halt> {
    propose(context, &|image| declaration_commands(context, image, name, table)).await
}

/// No user confirms a migration, so only the log can name what it affects.
async fn log_dependents(context: &MirrorContext, image: &Image, name: &TopicName, table: &StoredTable) {
    let mut after = image.clone();
    after.declarations.insert(name.clone(), Arc::new(table.declaration.clone()));
    let dependents = Dependents::find(image, &after, name, SourceChange::Migrated, BTreeSet::new());
    for query in dependents.affected.keys() {
        tracing::warn!(mirror = %context.name, table = %name, %query, "a migration stops a query until its REBUILD");
    }
    let mut readers = ReaderEffects::default();
    // Without the groups' coordinators, the migration still runs.
    _ = dependents.add_repeats(&context.engine, context.owner.principal(), &mut readers).await;
    for effect in readers.consequences {
        tracing::warn!(mirror = %context.name, table = %name, %effect, "a migration repeats the jobs of a queue");
    }
}

fn announcement(context: &MirrorContext, image: &Image, name: &TopicName, table: &StoredTable) -> Option<Command> {
    let wanted = migration_of(table);
    if wanted.as_ref() == image.migrations_of(name).and_then(|migrations| migrations.announced.as_ref()) {
        return None;
    }
    let step = wanted.map_or(MigrationStep::Withdraw, MigrationStep::Announce);
    Some(context.command(MirrorChange::Migrate { table: name.clone(), step }))
}

/// Returns the commands that declare a table. They are one change, so no query gets it with the old start of the rows.
fn declaration_commands(context: &MirrorContext, image: &Image, name: &TopicName, table: &StoredTable) -> Vec<Command> {
    let mut commands = Vec::new();
    if let Some((rewrite, migration)) = table.rewrite.zip(migration_of(table)) {
        let last = image.migrations_of(name).and_then(|migrations| migrations.committed.last());
        let row_start = image.topics.get(name).map(|topic| image.row_start(topic.id, PartitionIndex(0)));
        if last != Some(&migration) || row_start != Some(rewrite.row_start) {
            let step = MigrationStep::Commit(migration);
            commands.push(context.command(MirrorChange::Migrate { table: name.clone(), step }));
            let update = ResultUpdate::RowsFrom(vec![(PartitionIndex(0), rewrite.row_start)]);
            commands.push(Command::MarkResult { topic: name.clone(), update });
        }
    }
    if let Some(end) = table.undeclared_erasure(image.migrations_of(name)) {
        commands.push(context.command(MirrorChange::Migrate { table: name.clone(), step: MigrationStep::Erase(end) }));
    }
    if image.declarations.get(name).is_some_and(|declared| **declared == table.declaration) {
        return commands;
    }
    let declaration = Some(Arc::new(table.declaration.clone()));
    commands.push(context.command(MirrorChange::PutTable { name: name.clone(), declaration }));
    // A plan then compares each reader with what its text means now, such as `SELECT *` with a new column.
    let readers = dependants(image, &[Dependency::Reads(name.as_str())]);
    for query in readers.into_iter().map(|query| query.name()).filter(|query| !image.is_view(query)) {
        let topic = image.processors[query].spec.sink.clone();
        commands.push(Command::MarkResult { topic, update: ResultUpdate::Outdated(query.clone()) });
    }
    commands
}

fn migration_of(table: &StoredTable) -> Option<Migration> {
    Some(Migration { start: table.rewrite?.start, declaration: Some(Arc::new(table.declaration.clone())) })
}

/// Proposes the commands for the present image, if the newest one needs the same. A task whose node has lost the lead
/// changes nothing, because its successor may have seen another state of the database.
async fn propose(context: &MirrorContext, commands_for: &(dyn Fn(&Image) -> Vec<Command> + Sync)) -> Result<(), Halt> {
    let engine = &context.engine;
    let commands = commands_for(&engine.image());
    if commands.is_empty() {
        return Ok(());
    }
    let change = engine
        .propose_if(context.owner.principal(), Command::All(commands.clone()), &|newest| {
            let partition = newest.topics.by_id(context.topic).and_then(|(_, topic)| topic.partitions.first());
            partition.is_some_and(|partition| partition.leader == Some(engine.node()))
                && commands_for(newest) == commands
        })
        .await
        .map_err(MirrorError::from)?;
    change.map(drop).ok_or_else(|| Halt::Again("the metadata have changed".to_owned()))
}
