//! The checks before a mirror is stored: those of its database, and those of the names of its tables.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_api::{FindingSeverity, MirrorColumn, MirrorFinding, MirrorTable, MirrorTableState};
use levada_engine::EngineHandle;
use levada_metadata::{Image, MirrorImage};
use levada_model::limits::MIRROR_TABLES_MAX;
use levada_model::{Principal, TopicName, ordered};
use levada_postgres::Description;

use crate::context::{Database, check_new_table, source_of, table_name, too_many_tables};
use crate::error::{MirrorError, plain_finding, to_finding};
use crate::task::declaration_of;

/// What the checks have found. None of it is an error.
#[derive(Default)]
pub(crate) struct Checked {
    pub(crate) findings: Vec<MirrorFinding>,
    /// The tables of the publication, by name.
    pub(crate) tables: Vec<MirrorTable>,
    /// The tables that the mirror does not have yet, with their declarations.
    pub(crate) new_tables: Vec<(TopicName, Option<Arc<String>>)>,
    /// Tells this server from another one, whatever their addresses are.
    pub(crate) server_started_us: i64,
}

/// What a table means that cannot have its name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TakenName {
    /// The mirror is refused.
    Refuses,
    /// The mirror already runs without that table, so another change of it must be possible.
    Warns,
}

/// Connects to the database, and checks all that `mirror` needs. `who` creates its new tables.
pub(crate) async fn check(
    engine: &EngineHandle,
    who: &Principal,
    database: &Database,
    mirror: &MirrorImage,
    taken: TakenName,
) -> Result<Checked, MirrorError> {
    let mut connection = database.connect().await?;
    let report = connection.check(&database.document.publication, &database.slot).await?;
    let mut checked = Checked { findings: report.findings.into_iter().map(to_finding).collect(), ..Checked::default() };
    if !checked.has_error() {
        checked.server_started_us = connection.server_state().await?.started_us;
    }
    connection.close().await;
    if report.tables.len() > MIRROR_TABLES_MAX {
        checked.findings.push(plain_finding(FindingSeverity::Error, too_many_tables()));
    }
    let image = engine.image();
    let mut names = Names { engine, image: &image, who, mirror, used: BTreeSet::new() };
    for description in &report.tables {
        let source = source_of(description);
        let prefix = &database.document.prefix;
        let mut table =
            MirrorTable { name: format!("{prefix}{}", description.short_name()), source, ..MirrorTable::default() };
        match table_name(prefix, description) {
            Err(error) => checked.fail(&mut table, FindingSeverity::Warning, format!("{error}; rename the table")),
            Ok(name) => match names.take(&name) {
                Ok(is_new) => checked.describe(&mut table, name, description, is_new),
                Err(error) if taken == TakenName::Warns => {
                    checked.fail(&mut table, FindingSeverity::Warning, error.to_string());
                }
                Err(MirrorError::Conflict(reason)) => checked.fail(&mut table, FindingSeverity::Error, reason),
                Err(error) => return Err(error),
            },
        }
        checked.tables.push(table);
    }
    ordered::sort_by(&mut checked.tables, |a, b| a.name.cmp(&b.name));
    ordered::sort_by_key(&mut checked.findings, |finding| finding.severity != FindingSeverity::Error);
    if checked.has_error() { Err(MirrorError::CheckFailed(checked.findings)) } else { Ok(checked) }
}

/// A restored mirror has the slot's name of its original. If both ran, they would take the slot from each other, and
/// copy all tables each time. Call it only for a mirror that has not run since its restore.
pub(crate) async fn check_slot_is_unused(database: &Database) -> Result<(), MirrorError> {
    let mut connection = database.connect().await?;
    let slot = connection.slot(&database.slot).await?;
    connection.close().await;
    let Some(process_id) = slot.and_then(|slot| slot.process_id) else { return Ok(()) };
    Err(MirrorError::CheckFailed(vec![MirrorFinding {
        severity: FindingSeverity::Error,
        detail: format!(
            "another broker reads the slot {}, probably the one that has made the backup: stop that broker, or pause \
             its mirror; if that broker is gone, end its session",
            database.slot
        ),
        statement: Some(format!("SELECT pg_terminate_backend({process_id});")),
    }]))
}

/// The names that the tables of a publication take, one after the other.
struct Names<'a> {
    engine: &'a EngineHandle,
    image: &'a Image,
    who: &'a Principal,
    mirror: &'a MirrorImage,
    used: BTreeSet<TopicName>,
}

impl Names<'_> {
    /// Returns whether the name is new to the mirror.
    fn take(&mut self, name: &TopicName) -> Result<bool, MirrorError> {
        if !self.used.insert(name.clone()) {
            return Err(MirrorError::Conflict(format!("another table has the name {name} too; rename one of them")));
        }
        // The mirror's task may have added the table since the call began.
        if self.image.mirror_of(name).is_some_and(|(_, present)| present.topic == self.mirror.topic) {
            return Ok(false);
        }
        check_new_table(self.engine, self.image, self.who, name).map(|()| true)
    }
}

impl Checked {
    fn has_error(&self) -> bool {
        self.findings.iter().any(|finding| finding.severity == FindingSeverity::Error)
    }

    fn describe(&mut self, table: &mut MirrorTable, name: TopicName, description: &Description, is_new: bool) {
        let mut declaration = None;
        if let Some(fault) = &description.fault {
            // The database's report has this finding.
            table.state = MirrorTableState::Failed;
            table.reason = Some(fault.message.clone());
        } else {
            match declaration_of(&name, description) {
                Ok(text) => {
                    declaration = Some(Arc::new(text));
                    table.columns = columns_of(description);
                }
                Err(reason) => self.fail(table, FindingSeverity::Warning, reason),
            }
        }
        if is_new {
            self.new_tables.push((name, declaration));
        }
    }

    fn fail(&mut self, table: &mut MirrorTable, severity: FindingSeverity, reason: String) {
        self.findings.push(plain_finding(severity, format!("{} cannot be mirrored: {reason}", table.source)));
        table.state = MirrorTableState::Failed;
        table.reason = Some(reason);
    }
}

fn columns_of(description: &Description) -> Vec<MirrorColumn> {
    let columns = description.columns.iter().enumerate().map(|(index, column)| MirrorColumn {
        name: column.name.clone(),
        sql_type: column.kind.to_string(),
        is_key: description.key.contains(&index),
        database_type: column.type_name.clone(),
        is_enum: column.labels.is_some(),
    });
    columns.collect()
}
