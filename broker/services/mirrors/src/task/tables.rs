//! The tables of one attempt of a mirror's task: their topics, the causes of their copies and their failures, and the
//! records with which a commit describes them. Within an attempt, their descriptions change only in ways that
//! leave all rows as they are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_api::{MirrorTable, MirrorTableState as ShownState};
use levada_engine::{PartitionHandle, Topic};
use levada_model::{Offset, Record, Timestamp, TopicName};
use levada_postgres::{Converter, Description, NewPartitions, Publication};
use levada_queries::{CommitRecord, DeclarationHash, TableCommit};
use levada_sql::plan::{DatabaseType, Declaration, MirroredColumn};
use levada_sql::syntax::parse_type;
use tokio::time::Instant;

use super::catalog::Catalog;
use super::decisions::{AttemptHistory, Source};
use super::halt::Halt;
use super::migration::Rewrite;
use super::stored::{CutRows, StoredTable, TABLES_KEY};
use super::writer::{Writer, only_partition};
use crate::context::{MirrorContext, source_of, source_of_name, table_name};

/// How often a table asks again for a name that it could not have.
const NAME_RETRY: Duration = Duration::from_secs(2);
const LOST_RECORDS: &str = "its topic has lost records";
const NEW_DECLARATION: &str = "its declaration has changed";

/// What an attempt knows before it has its tables.
pub(super) struct Placement<'a> {
    pub(super) context: &'a MirrorContext,
    pub(super) catalog: &'a Catalog,
    /// The tables of the last commit, each with its end.
    pub(super) last: &'a BTreeMap<TopicName, (StoredTable, Offset)>,
    pub(super) attempts: &'a AttemptHistory,
    /// Why all tables need a copy.
    pub(super) cause_for_all: Option<&'a str>,
}

pub(super) struct Tables {
    publication: Arc<Publication>,
    /// The tables that get rows.
    pub(super) live: Vec<LiveTable>,
    /// The tables whose queries fail, with their end offsets.
    failed: Vec<(TopicName, Offset, MirrorTable)>,
    /// The tables without a topic, with the name that they could get later.
    nameless: Vec<(Option<TopicName>, MirrorTable)>,
    name_retry_at: Instant,
    /// When a failed copy is tried again.
    copy_retry_at: Option<Instant>,
    /// Whether they differ from those of the last commit.
    pub(super) is_changed: bool,
}

pub(super) struct LiveTable {
    pub(super) topic: Arc<Topic>,
    partition: Arc<PartitionHandle>,
    pub(super) stored: StoredTable,
    declaration: DeclarationHash,
    pub(super) converter: Converter,
    /// Why it needs a copy.
    pub(super) copy_cause: Option<String>,
}

impl Tables {
    /// Gives each table of the publication its topic, and marks those that cannot continue after the last commit.
    pub(super) async fn place(placement: &Placement<'_>, publication: Arc<Publication>) -> Result<Self, Halt> {
        let Placement { context, attempts, .. } = *placement;
        let mut tables = Self {
            publication: publication.clone(),
            live: Vec::new(),
            failed: Vec::new(),
            nameless: Vec::new(),
            name_retry_at: Instant::now() + NAME_RETRY,
            copy_retry_at: None,
            is_changed: true,
        };
        let mut names = BTreeSet::new();
        for description in &publication.tables {
            let Some(name) = tables.take_name(context, description, &mut names) else { continue };
            let declaration = tables.declare(&name, description, attempts);
            // Readers need the earlier declaration until the copy commits.
            let is_declared = context.engine.image().declarations.contains_key(&name);
            let first_declaration = if is_declared { None } else { declaration.clone().ok() };
            let topic = match context.put_table(&name, first_declaration).await {
                Err(error) if error.is_of_table() => {
                    let status = failed_status(name.to_string(), source_of(description), error.to_string());
                    tables.nameless.push((Some(name), status));
                    continue;
                }
                topic => topic?,
            };
            let partition = only_partition(&topic)?;
            partition.refresh().await?;
            match declaration {
                Ok(declaration) => {
                    let last = placement.last.get(&name);
                    let end = partition.high_watermark();
                    let is_intact = last.is_some_and(|(_, committed_end)| *committed_end <= end);
                    let rewrite = Rewrite::plan(&context.engine.image(), &name, &declaration, end, is_intact);
                    let mut table = LiveTable::new(topic, partition, description, declaration, rewrite);
                    table.mark_or_continue(placement, last).await?;
                    tables.live.push(table);
                }
                Err(cause) => {
                    let status = failed_status(name.to_string(), source_of(description), cause);
                    tables.failed.push((name, partition.high_watermark(), status));
                }
            }
        }
        tables.add_departed(context, &names).await?;
        Ok(tables)
    }

    /// Why the first marked table needs a copy.
    pub(super) fn first_cause(&self) -> Option<String> {
        self.live.iter().find_map(|table| Some(format!("{}: {}", table.topic.name(), table.copy_cause.as_ref()?)))
    }

    /// The indexes of the tables that need a copy.
    pub(super) fn marked(&self) -> Vec<usize> {
        (0..self.live.len()).filter(|index| self.live[*index].copy_cause.is_some()).collect()
    }

    pub(super) fn has_undeclared_erasure(&self, context: &MirrorContext) -> bool {
        let image = context.engine.image();
        self.live.iter().any(|table| table.stored.undeclared_erasure(image.migrations_of(table.topic.name())).is_some())
    }

    /// Checks that the attempt may commit, if `latest` was read after the last change that it has written. The tables
    /// adopt its harmless changes.
    pub(super) async fn verify(
        &mut self,
        context: &MirrorContext,
        catalog: &Catalog,
        latest: Arc<Publication>,
    ) -> Result<(), Halt> {
        if !Arc::ptr_eq(&latest, &self.publication) {
            for table in &mut self.live {
                self.is_changed |= table.adopt(context, catalog, &latest).await?;
            }
            // The truncations of a failed table must not keep the other tables from committing.
            let has_same_others = latest.tables.len() == self.publication.tables.len()
                && self
                    .others_in(&latest)
                    .zip(self.others_in(&self.publication))
                    .all(|(new, old)| new.has_shape_of(old));
            if latest.id != self.publication.id || !has_same_others {
                return Err(Halt::Again("the tables of the publication have changed".to_owned()));
            }
            self.publication = latest;
        }
        if let Some(table) = self.live.iter().find(|table| table.partition.log_start() > table.stored.start) {
            return Err(table.halt(LOST_RECORDS));
        }
        // A user may drop a table that has left the publication.
        if let Some(mirror) = context.mirror() {
            self.is_changed |= self.failed.extract_if(.., |(name, ..)| !mirror.tables.contains_key(name)).count() > 0;
        }
        let now = Instant::now();
        if self.copy_retry_at.is_some_and(|at| at <= now) {
            return Err(Halt::Again("a failed copy is tried again".to_owned()));
        }
        if self.name_retry_at <= now {
            self.name_retry_at = now + NAME_RETRY;
            for name in self.nameless.iter().filter_map(|(name, _)| name.as_ref()) {
                if context.put_table(name, None).await.is_ok() {
                    return Err(Halt::Again(format!("the name {name} has become free")));
                }
            }
        }
        Ok(())
    }

    /// The records of the internal topic for a commit of what the writer has.
    pub(super) fn commit_records(&self, writer: &Writer, source: &Source, as_of: Timestamp) -> Vec<Record> {
        let live = self.live.iter().enumerate().map(|(index, table)| {
            let commit = TableCommit {
                end: writer.end(index),
                declaration: Some(table.declaration),
                failure: None,
                warnings: table.stored.cut_rows.warning().into_iter().collect(),
                left_out_columns: table.stored.description.left_out.clone(),
            };
            (table.topic.name().clone(), commit)
        });
        let failed = self.failed.iter().map(|(name, end, status)| {
            (name.clone(), TableCommit { end: *end, failure: status.reason.clone(), ..TableCommit::default() })
        });
        let mut records = Vec::new();
        if self.is_changed {
            let stored: BTreeMap<_, _> = self.live.iter().map(|table| (table.topic.name(), &table.stored)).collect();
            let value = serde_json::to_vec(&stored).expect("plain data has a JSON form");
            records.push(Record { key: Some(Bytes::from(TABLES_KEY)), value: Some(value.into()), headers: Vec::new() });
        }
        let source = serde_json::value::to_raw_value(source).expect("plain data has a JSON form");
        records.push(CommitRecord { as_of, tables: live.chain(failed).collect(), source }.to_record());
        records
    }

    pub(super) fn statuses(&self) -> Vec<MirrorTable> {
        let live = self.live.iter().map(|table| {
            let state = if table.copy_cause.is_some() { ShownState::Pending } else { ShownState::Ready };
            MirrorTable { state, reason: table.copy_cause.clone(), ..table.stored.status(table.topic.name()) }
        });
        let failed = self.failed.iter().map(|(_, _, status)| status);
        live.chain(failed.chain(self.nameless.iter().map(|(_, status)| status)).cloned()).collect()
    }

    /// The tables of a publication that are not live.
    fn others_in<'a>(&'a self, publication: &'a Publication) -> impl Iterator<Item = &'a Description> {
        publication.tables.iter().filter(|other| self.live.iter().all(|table| table.stored.description.id != other.id))
    }

    fn take_name(
        &mut self,
        context: &MirrorContext,
        description: &Description,
        taken: &mut BTreeSet<TopicName>,
    ) -> Option<TopicName> {
        let cause = match table_name(&context.database.document.prefix, description) {
            Ok(name) if taken.insert(name.clone()) => return Some(name),
            Ok(name) => format!("another table has the name {name} too; rename one of them"),
            Err(error) => format!("{error}; rename the table"),
        };
        let name = format!("{}{}", context.database.document.prefix, description.short_name());
        self.nameless.push((None, failed_status(name, source_of(description), cause)));
        None
    }

    /// The declaration of a table, or why its queries fail.
    fn declare(
        &mut self,
        name: &TopicName,
        description: &Description,
        attempts: &AttemptHistory,
    ) -> Result<String, String> {
        if let Some(fault) = &description.fault {
            return Err(fault.to_string());
        }
        if let Some((cause, retry_at)) = attempts.failure_of(description) {
            self.copy_retry_at = Some(self.copy_retry_at.map_or(retry_at, |other| other.min(retry_at)));
            return Err(cause.to_owned());
        }
        declaration_of(name, description)
    }

    /// Adds the tables of the mirror that the publication no longer has.
    async fn add_departed(&mut self, context: &MirrorContext, published: &BTreeSet<TopicName>) -> Result<(), Halt> {
        let Some(mirror) = context.mirror() else { return Ok(()) };
        for name in mirror.tables.keys().filter(|name| !published.contains(name)) {
            context.depart(name).await?;
            let Some(topic) = context.engine.topic(name) else { continue };
            let partition = only_partition(&topic)?;
            partition.refresh().await?;
            let cause = format!(
                "it was dropped or renamed in the database, or has left the publication; publish it again, or run DROP \
                 TABLE \"{name}\" DELETE TOPIC"
            );
            let status =
                failed_status(name.to_string(), source_of_name(&context.database.document.prefix, name), cause);
            self.failed.push((name.clone(), partition.high_watermark(), status));
        }
        Ok(())
    }
}

impl LiveTable {
    fn new(
        topic: Arc<Topic>,
        partition: Arc<PartitionHandle>,
        description: &Description,
        declaration: String,
        rewrite: Option<Rewrite>,
    ) -> Self {
        Self {
            declaration: DeclarationHash::of(&declaration),
            stored: StoredTable {
                description: description.clone(),
                declaration,
                start: partition.log_start(),
                cut_rows: CutRows::default(),
                rewrite,
                erasure_end: None,
                new_partitions: NewPartitions::new(),
            },
            topic,
            partition,
            converter: Converter::new(description),
            copy_cause: None,
        }
    }

    /// Ends the attempt, so that the next one copies this table.
    pub(super) fn halt(&self, cause: impl ToString) -> Halt {
        Halt::NeedsCopy(self.topic.name().clone(), cause.to_string())
    }

    /// Checks that the table has had only harmless changes. Returns its latest description, and its new partitions.
    pub(super) async fn verify<'a>(
        &self,
        catalog: &Catalog,
        latest: &'a Publication,
    ) -> Result<(&'a Description, NewPartitions), Halt> {
        let own = &self.stored.description;
        let Some(new) = latest.tables.iter().find(|table| table.id == own.id) else {
            return Err(Halt::Again(format!("{} has left the publication", self.topic.name())));
        };
        let proven = catalog.prove_continuation(own, new).await?;
        proven.map(|partitions| (new, partitions)).ok_or_else(|| self.halt(change_between(own, new)))
    }

    /// Continues with the latest description. Returns whether that is another one.
    async fn adopt(&mut self, context: &MirrorContext, catalog: &Catalog, latest: &Publication) -> Result<bool, Halt> {
        let (description, new_partitions) = self.verify(catalog, latest).await?;
        if *description == self.stored.description {
            return Ok(false);
        }
        let name = self.topic.name();
        let declaration = declaration_of(name, description).map_err(|cause| self.halt(cause))?;
        if Rewrite::plan(&context.engine.image(), name, &declaration, self.partition.high_watermark(), true).is_some() {
            return Err(self.halt(NEW_DECLARATION));
        }
        self.converter = Converter::new(description);
        self.declaration = DeclarationHash::of(&declaration);
        self.stored.description = description.clone();
        self.stored.declaration = declaration;
        self.stored.new_partitions.extend(new_partitions);
        // The attempt has declared its own migration already.
        self.stored.rewrite = None;
        Ok(true)
    }

    async fn mark_or_continue(
        &mut self,
        placement: &Placement<'_>,
        last: Option<&(StoredTable, Offset)>,
    ) -> Result<(), Halt> {
        let migrations = placement.context.engine.image().migrations_of(self.topic.name()).cloned();
        self.stored.plan_erasure(last.map(|(last, _)| last), migrations.as_ref(), self.partition.high_watermark());
        let description = &self.stored.description;
        let cause = match (placement.cause_for_all.or(placement.attempts.copy_cause_of(self.topic.name())), last) {
            (Some(cause), _) => cause,
            (None, None) => "it has not been copied",
            (None, Some((last, end))) => {
                match placement.catalog.prove_continuation(&last.description, description).await? {
                    None => change_between(&last.description, description),
                    Some(_) if last.start < self.stored.start || self.partition.high_watermark() < *end => LOST_RECORDS,
                    Some(_) if self.stored.rewrite.is_some() => NEW_DECLARATION,
                    Some(mut new_partitions) => {
                        new_partitions.extend(&last.new_partitions);
                        self.stored.new_partitions = new_partitions;
                        self.stored.cut_rows = last.cut_rows.clone();
                        return Ok(());
                    }
                }
            }
        };
        self.copy_cause = Some(cause.to_owned());
        Ok(())
    }
}

/// The declaration of a table as JSON text, or why SQL cannot have the table.
pub(crate) fn declaration_of(name: &TopicName, description: &Description) -> Result<String, String> {
    let mut columns = Vec::new();
    for (index, column) in description.columns.iter().enumerate() {
        columns.push(MirroredColumn {
            name: column.name.clone(),
            sql_type: parse_type(&column.kind.to_string()).map_err(|error| error.detail)?,
            is_key: description.key.contains(&index),
            database_type: DatabaseType {
                name: column.type_name.clone(),
                is_enum: column.labels.is_some(),
                modifier: column.base_modifier,
            },
        });
    }
    let declaration = Declaration::of_mirror(name.as_str(), &columns).map_err(|error| error.detail)?;
    let has_children = description.storage.as_ref().is_some_and(|storage| storage.has_children);
    Ok(serde_json::to_string(&declaration.with_children(has_children)).expect("plain data has a JSON form"))
}

fn change_between(old: &Description, new: &Description) -> &'static str {
    if old.id != new.id {
        "another table has its name"
    } else if old.columns != new.columns || old.key != new.key {
        "its columns have changed"
    } else if old.partitions != new.partitions {
        "its partitions have changed"
    } else {
        "it was truncated, rewritten or altered"
    }
}

fn failed_status(name: String, source: String, cause: String) -> MirrorTable {
    MirrorTable { name, source, state: ShownState::Failed, reason: Some(cause), ..MirrorTable::default() }
}
