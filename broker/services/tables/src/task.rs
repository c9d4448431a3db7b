//! The task of a table: when it commits, and the steps of a commit.
//!
//! The log is its buffer. The task reads nothing until a commit is due, and then writes the whole file at once, so a
//! table holds no records between two commits. Each round begins at the row in the image. A commit applies only to that
//! version of the row, and changes the table's metadata and its positions together. So each record is in the table
//! once, whatever fails.
//!
//! A rebuild of a stream replaces all its records. The task waits while they are published, and its next commit
//! replaces all rows.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{EngineHandle, TableColumns, Topic, Wanted, value_versions, wanted_by};
use levada_iceberg::{Change, DataWriter, Table, VERSION_HINT, version_hint};
use levada_metadata::{Applied, Command, TableCommit, TableRow, TopicImage};
use levada_model::{
    DecodedSchemas, Offset, PartitionIndex, Principal, SchemaId, StoreId, TableConfig, TableSchema, Timestamp,
    TopicConfig, TopicId, TopicName,
};
use levada_object_store::{STORE_BACKOFF, names};
use levada_threads::{boxed, random_id};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::data_file::DataFile;
use crate::error::TaskError;
use crate::files::{Folder, compute, metadata_name, metadata_path, pause};
use crate::memory::Memory;
use crate::positions::{Positions, Readable};
use crate::reads::Reads;

/// How often a waiting task looks for work, unless `iceberg.commit.ms` is shorter.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two such looks.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// The longest wait after a failure that is not the store's.
const RETRY_WAIT_MAX: Duration = Duration::from_secs(5);
/// The size at which a data file is full.
const FILE_BYTES: u64 = 64 << 20;
/// The offsets that are expected to fill a file, until one was written.
const FIRST_FILE_OFFSETS: u64 = 1 << 16;

/// The task of one table.
pub(crate) struct Task {
    engine: EngineHandle,
    memory: Memory,
    name: TopicName,
    id: TopicId,
    /// The settings, with the version of the topic that has them.
    config: Option<(u64, Arc<TableConfig>)>,
    /// `schema.decode` in that version.
    decoded: DecodedSchemas,
    /// The schemas of the subject's versions, and the columns for them and for `config`. Only `iceberg.columns=subject`
    /// sets it.
    columns: Option<(Vec<SchemaId>, TableColumns)>,
    opened: Option<Opened>,
    /// When the last commit began that took all records that could be read. None while records are left.
    caught_up_at: Option<Instant>,
    /// The number of offsets that would fill a file, estimated from the last file.
    file_offsets: u64,
    /// Where the next commit begins to read, so that all partitions advance if the table is behind.
    first_partition: PartitionIndex,
    /// Why the last commit has left out a partition.
    read_error: Option<String>,
    /// Why the last commit could not merge small files.
    merge_error: Option<String>,
}

/// What a task shows in the status of its table.
#[derive(Clone, Default)]
pub(crate) struct Shown {
    /// Why the table does not advance.
    pub(crate) error: Option<String>,
    /// The fields of its subject that have no fitting column.
    pub(crate) warning: Option<String>,
}

/// The table after a commit.
struct Opened {
    store: StoreId,
    /// The name of its metadata file.
    metadata: String,
    table: Table,
    has_hint: bool,
}

/// The inputs of one round. The topic's image, its settings and the row are from one image.
struct Round {
    began: Instant,
    image: Arc<TopicImage>,
    config: Arc<TableConfig>,
    row: Arc<TableRow>,
    topic: Arc<Topic>,
    folder: Folder,
    /// The number of the topic's rebuilds.
    rebuilds: u64,
    /// The ends of the rows that the last one has replaced.
    old_ends: Vec<(PartitionIndex, Offset)>,
}

impl Task {
    pub(crate) fn new(engine: EngineHandle, memory: Memory, name: TopicName, id: TopicId) -> Self {
        Self {
            engine,
            memory,
            name,
            id,
            config: None,
            decoded: DecodedSchemas::default(),
            columns: None,
            opened: None,
            caught_up_at: None,
            file_offsets: FIRST_FILE_OFFSETS,
            first_partition: PartitionIndex(0),
            read_error: None,
            merge_error: None,
        }
    }

    /// Runs until it is aborted.
    #[boxed]
    pub(crate) async fn run(mut self, shown: Arc<Mutex<Shown>>) {
        let mut backoff = STORE_BACKOFF;
        loop {
            let result = self.run_round().await;
            let error = result.as_ref().err().map(ToString::to_string);
            let error = error.or_else(|| self.read_error.clone()).or_else(|| self.merge_error.clone());
            let warning = self.columns.as_ref().and_then(|(_, columns)| columns.warning.clone());
            let before = std::mem::replace(&mut *shown.lock(), Shown { error: error.clone(), warning });
            if let (None, Some(error)) = (before.error, error) {
                tracing::warn!(topic = %self.name, error, "the task of a table failed, and tries again");
            }
            match result {
                Ok(_) if self.read_error.is_some() => pause(backoff.next_wait().min(RETRY_WAIT_MAX)).await,
                Ok(wait) => {
                    backoff.reset();
                    pause(wait).await;
                }
                Err(TaskError::Store(_) | TaskError::Table(_)) => self.wait_for_change(backoff.next_wait()).await,
                Err(_) => pause(backoff.next_wait().min(RETRY_WAIT_MAX)).await,
            }
        }
    }

    /// Waits after a failure. An operator who changes the topic or the store gets the next try at once.
    async fn wait_for_change(&self, wait: Duration) {
        let version = self.engine.image().table(self.id).map(|row| row.version);
        let changed = self.engine.wait_for_image(|image| image.table(self.id).map(|row| row.version) != version);
        if timeout(wait, changed).await.is_ok() {
            // The wait also ends when the metadata are closed.
            pause(POLL_INTERVAL_MIN).await;
        }
    }

    /// Commits if that is due. Returns the wait before the next round.
    async fn run_round(&mut self) -> Result<Duration, TaskError> {
        let Some(round) = self.begin_round().await? else { return Ok(POLL_INTERVAL) };
        let mut table = self.open(&round).await?;
        self.set_columns(&round, &mut table).await;
        let interval = Duration::from_millis(round.config.commit_ms.unsigned_abs());
        let is_due = self.caught_up_at.is_none_or(|at| at.elapsed() >= interval);
        let retention_ms = if is_due { round.config.retention_ms } else { None };
        let expired_before = retention_ms.map(|ms| Timestamp(self.engine.deletion_time().0.saturating_sub(ms)));
        let positions = Positions::new(&round.image, round.row.commit.as_ref());
        let state = round.topic.state_full();
        let lag = positions.lag(&state);
        let has_work = lag >= self.file_offsets
            || (is_due && (lag > 0 || self.read_error.is_some() || positions.may_be_invalid(&round.image, &state)))
            || (table.rows() > 0 && positions.is_within(&round.old_ends))
            || table.needs_commit(expired_before);
        let has_committed = has_work && self.commit(&round, table, positions, expired_before).await?;
        Ok(if has_committed { Duration::ZERO } else { interval.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL) })
    }

    /// Begins a round. Returns `None` if the topic is not open yet, has no table any more, or is being rebuilt.
    async fn begin_round(&mut self) -> Result<Option<Round>, TaskError> {
        if self.engine.image().store.is_none() {
            self.engine.use_store().await.map_err(TaskError::Node)?;
        }
        let Some(topic) = self.engine.open_topic(self.id).await else { return Ok(None) };
        let all = self.engine.image();
        let image = all.topics.get(&self.name).filter(|image| image.id == self.id);
        let (Some(image), Some(row)) = (image.cloned(), all.table(self.id).cloned()) else { return Ok(None) };
        if all.store.as_ref().is_some_and(|store| store.is_taken_over) {
            return Err(TaskError::TakenOver);
        }
        if all.is_publishing(&self.name) {
            return Ok(None);
        }
        if self.config.as_ref().is_none_or(|(read_for, _)| *read_for != image.version) {
            let config = TopicConfig::new(&image.config).map_err(|error| TaskError::Node(error.to_string()))?;
            (self.decoded, self.columns) = (config.schema_decode, None);
            self.config = config.table.map(|table| (image.version, Arc::new(table)));
        }
        let (Some((_, config)), Some(folder)) = (self.config.clone(), Folder::find(&self.engine, &all, self.id)) else {
            return Ok(None);
        };
        let rebuilds = all.rebuilds_of(&self.name);
        let old_ends = all.results.get(&self.name).map(|result| result.old_ends.clone()).unwrap_or_default();
        Ok(Some(Round { began: Instant::now(), image, config, row, topic, folder, rebuilds, old_ends }))
    }

    /// The table that the row names. It also writes the version hint, so that a task which ended before that leaves no
    /// old one.
    async fn open(&mut self, Round { row, folder, .. }: &Round) -> Result<Table, TaskError> {
        let (Some(commit), store) = (&row.commit, folder.store.id()) else {
            (self.caught_up_at, self.merge_error) = (None, None);
            return Ok(Table::new(&folder.location(), random_id()));
        };
        let opened = match self
            .opened
            .take()
            .filter(|opened| opened.store == store && opened.metadata == commit.metadata)
        {
            Some(opened) => opened,
            None => {
                Opened { store, metadata: commit.metadata.clone(), table: folder.open(commit).await?, has_hint: false }
            }
        };
        let opened = self.opened.insert(opened);
        if !opened.has_hint {
            folder.put(VERSION_HINT, Bytes::from(version_hint(&metadata_path(commit)).to_owned())).await?;
            opened.has_hint = true;
        }
        Ok(opened.table.clone())
    }

    /// Gives the table the columns of the setting, and those of the subject if it follows one.
    async fn set_columns(&mut self, Round { config, folder, .. }: &Round, table: &mut Table) {
        if !config.follows_subject {
            return table.set_schema(&self.readable_by_all_nodes(&config.schema));
        }
        let registry = self.engine.image().registry.clone();
        let versions = value_versions(&registry, &self.name);
        let columns = match self.columns.take() {
            Some((known, columns)) if known == versions => columns,
            _ => {
                let schemas = self.engine.schemas().clone();
                let name = self.name.clone();
                let config = config.clone();
                compute(&folder.owner, move || schemas.table_columns(&registry, &name, &config.schema)).await
            }
        };
        table.keep_columns();
        table.set_schema(&self.readable_by_all_nodes(&columns.schema));
        self.columns = Some((versions, columns));
    }

    /// A node of the previous release can take the task over, and knows no decimal column.
    fn readable_by_all_nodes(&self, schema: &TableSchema) -> TableSchema {
        if self.engine.image().nodes.is_upgraded() { schema.clone() } else { schema.without_decimals() }
    }

    /// Reads, writes the files, and proposes the commit. Returns false if there was nothing to commit.
    async fn commit(
        &mut self,
        round: &Round,
        mut table: Table,
        before: Positions,
        expired_before: Option<Timestamp>,
    ) -> Result<bool, TaskError> {
        let mut positions = before.clone();
        let mut readable = positions.check(&round.image, &self.engine.image().nodes, &round.topic.state_full()).await;
        let begins_again = before.is_within(&round.old_ends) && has_lost_old_rows(&mut readable, &round.old_ends)?;
        if begins_again {
            // The old records that it has not read are no loss.
            positions.skipped = before.skipped;
        }
        let replaces_rows = begins_again && table.rows() > 0;
        let is_first = round.row.commit.is_none();
        let engine = self.engine.clone();
        let mut reads = Reads::new(&engine, &round.topic, &positions, readable, self.first_partition);
        if is_first {
            // The table begins empty, so that engines find it at once. What is gone by now is not its loss.
            reads.end()?;
            positions.skipped = 0;
        }
        if reads.offsets() > 0 {
            // After the ends of the reads are fixed. Then this node has each schema that their records name.
            let caught_up = engine.catch_up().await;
            caught_up.map_err(|error| TaskError::Node(format!("its node cannot get the newest schemas: {error}")))?;
            let now = engine.image();
            if now.is_publishing(&self.name) || now.rebuilds_of(&self.name) != round.rebuilds {
                return Ok(false);
            }
            self.set_columns(round, &mut table).await;
        }
        let decoder =
            self.engine.schemas().decoder(&self.name, self.decoded).and_then(|decoder| decoder.only([false, true]));
        let wanted = Wanted::Fields(table.columns().map(|column| (column.name, wanted_by(column.kind))).collect());
        let decoder = decoder.map(|decoder| decoder.with_wanted(Some(Arc::new(wanted))));
        let file = DataFile::begin(&table, positions, decoder, &self.memory, reads.offsets()).await;
        let DataFile { writer, positions, memory: _memory, full_in, .. } =
            file.fill(&round.folder.owner, &mut reads).await?;
        self.read_error = reads.end().err().map(|error| error.to_string());
        let offsets = positions.moved_since(&before);
        let commit = if writer.rows() > 0 || replaces_rows || table.needs_commit(expired_before) {
            let now = self.engine.now();
            let data = Some(writer);
            let change = Change { now, data, replaces_rows, offsets, expired_before, ..Change::default() };
            let opened = self.write_files(round, table, change).await?;
            let rows = opened.table.rows();
            let bad_rows = opened.table.bad_rows();
            let metadata = opened.metadata.clone();
            // It is used only if the row gets its name.
            self.opened = Some(opened);
            Some(TableCommit { metadata, rows, bad_rows, positions: positions.all, skipped: positions.skipped })
        } else {
            let last = if positions == before { None } else { round.row.commit.clone() };
            last.map(|last| TableCommit { positions: positions.all, skipped: positions.skipped, ..last })
        };
        let Some(commit) = commit else { return Ok(false) };
        let is_applied = self.propose(round, commit).await?;
        if let Some(partition) = full_in {
            self.first_partition = PartitionIndex(partition.0 + 1);
        }
        let has_all = is_applied && !is_first && full_in.is_none();
        self.caught_up_at = has_all.then_some(round.began);
        Ok(true)
    }

    /// Adds the small files to a change, and PUTs its files.
    async fn write_files(&mut self, round: &Round, table: Table, mut change: Change) -> Result<Opened, TaskError> {
        let mut merge_error = None;
        match round.folder.get_all(&table.files_to_merge()).await {
            Ok(files) => change.small_files = files,
            Err(error) if error.is_damage() => merge_error = Some(error.to_string()),
            Err(error) => return Err(error.into()),
        }
        let version = round.row.version;
        let rows = change.data.as_ref().map_or(0, DataWriter::rows);
        let commit = compute(&round.folder.owner, move || table.commit(change, &mut || names::stem(version))).await?;
        round.folder.put_all(&commit.files).await?;
        let merge_error = merge_error.or(commit.merge_error.map(|error| error.to_string()));
        self.merge_error = merge_error.map(|error| format!("small files cannot be merged: {error}"));
        if let Some(offsets) = (rows * FILE_BYTES).checked_div(commit.data_bytes) {
            self.file_offsets = offsets.max(1);
        }
        let metadata = metadata_name(&commit.metadata_path).to_owned();
        Ok(Opened { store: round.folder.store.id(), metadata, table: commit.table, has_hint: false })
    }

    /// Returns false if the row has changed since the round began. After an error the commit may still apply; then the
    /// next one does not.
    async fn propose(&self, round: &Round, commit: TableCommit) -> Result<bool, TaskError> {
        let skipped = commit.skipped - round.row.commit.as_ref().map_or(0, |last| last.skipped);
        let command = Command::CommitTable { topic: self.id, version: round.row.version, commit };
        let change = self.engine.propose(&Principal::broker(), command).await;
        let change = change.map_err(|error| TaskError::Node(format!("its commit was not confirmed: {error}")))?;
        let is_applied = matches!(change.applied, Applied::Rows { changed: 1.. });
        if is_applied && skipped > 0 {
            tracing::warn!(topic = %self.name, skipped, "a table has passed offsets that were removed or damaged");
        }
        Ok(is_applied)
    }
}

/// Whether the topic has none of the rows from before its rebuild. That holds for a stream; a table of SQL has got its
/// differences.
fn has_lost_old_rows(readable: &mut Readable, old_ends: &[(PartitionIndex, Offset)]) -> Result<bool, TaskError> {
    // The records of the other partitions must not come before the decision.
    if let Some(error) = readable.error.take() {
        return Err(error);
    }
    Ok(readable.partitions.iter().all(|partition| {
        old_ends.iter().all(|(index, end)| *index != partition.index() || partition.log_start() >= *end)
    }))
}
