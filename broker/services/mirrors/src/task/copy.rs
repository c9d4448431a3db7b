//! Writes the differences between the marked tables and one snapshot of the database, without a commit. After a
//! migration, it writes all rows of the table.
//!
//! Not here: giving way to the application (`watch`), and the changes of the other tables up to the snapshot
//! (`follow`).

use std::time::Duration;

use levada_model::{Offset, Timestamp, ordered};
use levada_postgres::{Connection, Lsn, PostgresError, Publication};
use levada_processors::{Comparison, DifferencePage, Side};
use levada_streams::FileError;
use levada_threads::run_blocking;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep};

use super::catalog::Catalog;
use super::decisions::AttemptHistory;
use super::halt::Halt;
use super::progress::Progress;
use super::tables::Tables;
use super::writer::{Writer, only_partition};
use crate::context::MirrorContext;

/// The memory of a comparison. The rest of a table goes to a temporary file.
const COMPARISON_BYTES: usize = 8 << 20;
/// The bytes of rows after which a copy reports its progress and yields to other tasks.
const STEP_BYTES: usize = 64 << 10;
/// One read of a topic.
const READ_BYTES: usize = 1 << 20;
const READ_RECORDS: usize = 50_000;
/// The server ends a session with a snapshot that stays idle, because its broker may be frozen.
const PING_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Copier<'a> {
    pub(super) context: &'a MirrorContext,
    pub(super) progress: &'a Progress,
    pub(super) catalog: &'a Catalog,
    pub(super) attempts: &'a mut AttemptHistory,
    pub(super) tables: &'a mut Tables,
    pub(super) writer: &'a mut Writer,
}

/// The connection of a copy, in the transaction of its snapshot.
pub(super) struct CopySession {
    connection: Connection,
    snapshot: Snapshot,
    /// How long the database has delayed the snapshot.
    wait: Duration,
}

/// The snapshot of the database that a copy has seen.
#[derive(Clone, Copy)]
pub(super) struct Snapshot {
    /// The snapshot has the transactions whose commit begins before this position.
    pub(super) position: Lsn,
    /// The snapshot has all commits before this time.
    pub(super) as_of: Timestamp,
}

/// A table in the order of a copy.
#[derive(Clone, Copy)]
struct PlannedTable {
    index: usize,
    estimated_rows: Option<u64>,
    /// Whether the copy has locked it directly after the snapshot.
    is_locked: bool,
}

/// Which records one pass over a comparison writes.
#[derive(Clone, Copy)]
enum Pass {
    Differences,
    Tombstones,
    AllRows,
}

impl CopySession {
    /// Waits for the database's open transactions. With `replaces_slot`, it first makes a new slot.
    pub(super) async fn begin(context: &MirrorContext, catalog: &Catalog, replaces_slot: bool) -> Result<Self, Halt> {
        let mut connection = context.database.connect().await?;
        catalog.set_copy_session(Some(connection.process_id()));
        let began = Instant::now();
        let slot = &context.database.slot;
        if replaces_slot {
            connection.drop_slot(slot).await?;
            connection.create_slot(slot).await?;
        }
        let as_of = context.engine.now();
        // With the process, so that the name differs from that of a session which has not ended yet.
        let position = connection.begin_snapshot(&format!("{slot}_{}", connection.process_id())).await?;
        Ok(Self { connection, snapshot: Snapshot { position, as_of }, wait: began.elapsed() })
    }

    /// The publication with this id, as the snapshot has it.
    pub(super) async fn describe(&mut self, context: &MirrorContext, id: u32) -> Result<Publication, Halt> {
        let described = self.connection.describe(&context.database.document.publication).await?;
        let usable = described.filter(|publication| publication.id == id && publication.refusal.is_none());
        usable.ok_or_else(|| Halt::Again("the publication has changed".to_owned()))
    }
}

impl Copier<'_> {
    /// The tables must have the descriptions of the snapshot.
    pub(super) async fn run(mut self, session: CopySession) -> Result<Snapshot, Halt> {
        let CopySession { mut connection, snapshot, wait } = session;
        let indexes = self.tables.marked();
        let descriptions = indexes.iter().map(|index| self.tables.live[*index].stored.description.clone());
        self.attempts.note_snapshot(wait, descriptions.collect())?;
        let mut order = Vec::new();
        for index in indexes {
            let description = &self.tables.live[index].stored.description;
            let estimated_rows = connection.estimate_rows(description).await?;
            order.push(PlannedTable { index, estimated_rows, is_locked: self.attempts.has_overtaken(description.id) });
        }
        let estimated_rows = order.iter().filter_map(|planned| planned.estimated_rows).reduce(u64::saturating_add);
        self.progress.set_copy_size(order.len(), estimated_rows);
        // A table that is truncated before it is read ends the copy. One that was just truncated has no estimate.
        ordered::sort_by_key(&mut order, |planned| (!planned.is_locked, planned.estimated_rows));
        // The next `TRUNCATE` waits for an early lock. Only the newest lock can be released.
        for planned in order.iter_mut().rev().filter(|planned| planned.is_locked) {
            self.catalog.set_early_locks(true);
            planned.is_locked = connection.lock_table(&self.tables.live[planned.index].stored.description).await?;
        }
        let last_locked = order.iter().rposition(|planned| planned.is_locked);
        for (number, planned) in order.into_iter().enumerate() {
            self.catalog.set_early_locks(Some(number) <= last_locked);
            self.copy_table(&mut connection, planned).await?;
        }
        self.catalog.set_copy_session(None);
        connection.close().await;
        Ok(snapshot)
    }

    async fn copy_table(&mut self, connection: &mut Connection, planned: PlannedTable) -> Result<(), Halt> {
        let index = planned.index;
        let topic = self.tables.live[index].topic.clone();
        self.progress.count_copied(topic.name(), 0, 0);
        let old_end = self.writer.end(index);
        let mut comparison = (old_end > self.tables.live[index].stored.start).then(|| self.new_comparison());
        if let Err(error) = self.read_table(connection, index, &mut comparison).await? {
            return Err(self.explain(index, error).await?);
        }
        if planned.is_locked {
            connection.unlock_table().await?;
        }
        self.attempts.note_read(self.tables.live[index].stored.description.id);
        if let Some(comparison) = comparison {
            tokio::select! {
                biased;
                ended = keep_alive(connection) => match ended? {},
                written = self.write_differences(index, comparison, old_end) => written?,
            }
        }
        if let Some(end) = &mut self.tables.live[index].stored.erasure_end {
            *end = self.writer.end(index);
        }
        self.progress.end_table(topic.name());
        Ok(())
    }

    /// Adds the database's rows to the comparison, or writes them if there is none. The inner error is that of the
    /// table's statements or rows.
    async fn read_table(
        &mut self,
        connection: &mut Connection,
        index: usize,
        comparison: &mut Option<Comparison>,
    ) -> Result<Result<(), PostgresError>, Halt> {
        let table = &self.tables.live[index];
        loop {
            match connection.lock_table(&table.stored.description).await {
                Ok(true) => break,
                Ok(false) => {
                    let name = table.topic.name();
                    self.progress.set_reason(Some(format!("the copy waits for a transaction that has locked {name}")));
                }
                Err(error) => return Ok(Err(error)),
            }
        }
        self.progress.set_reason(None);
        // After a rewrite, the older snapshot would see no rows. From here on, the lock prevents one.
        table.verify(self.catalog, &*self.catalog.publication(&[]).await?).await?;
        if let Err(error) = connection.start_copy(&table.stored.description).await {
            return Ok(Err(error));
        }
        loop {
            match self.read_rows(connection, index, comparison).await {
                Ok(true) => {}
                Ok(false) => return Ok(connection.unlock_table().await),
                Err(error) => return Ok(Err(error)),
            }
            if let Some(full) = comparison.take_if(|comparison| comparison.is_full()) {
                *comparison = Some(work_on(full, Comparison::spill).await?.0);
            }
            if self.writer.is_full() && comparison.is_none() {
                if self.writer.is_throttled() {
                    // The table's lock must not wait for the quota, so the other rows wait in a comparison.
                    *comparison = Some(self.new_comparison());
                } else {
                    self.writer.send().await?;
                }
            }
            yield_now().await;
        }
    }

    /// One step. Returns false after the last row.
    async fn read_rows(
        &mut self,
        connection: &mut Connection,
        index: usize,
        comparison: &mut Option<Comparison>,
    ) -> Result<bool, PostgresError> {
        let table = &mut self.tables.live[index];
        let mut rows = 0;
        let mut bytes = 0;
        while bytes < STEP_BYTES
            && let Some(line) = connection.next_row().await?
        {
            let row = table.converter.copied(&line)?;
            table.stored.cut_rows.note(row.key, row.left_out, &table.stored.description.columns);
            match comparison {
                Some(comparison) => comparison.add_value(Side::New, row.key, Some(row.value)),
                None => drop(self.writer.write(index, row.key, Some(row.value))),
            }
            rows += 1;
            bytes += line.len() + 1;
        }
        self.progress.count_copied(table.topic.name(), rows, if comparison.is_some() { 0 } else { rows });
        Ok(bytes >= STEP_BYTES)
    }

    /// An error that is the table's own fails only that table.
    async fn explain(&self, index: usize, error: PostgresError) -> Result<Halt, Halt> {
        if error.is_transient() {
            return Ok(error.into());
        }
        let table = &self.tables.live[index];
        table.verify(self.catalog, &*self.catalog.publication(&[]).await?).await?;
        Ok(Halt::Uncopyable(Box::new(table.stored.description.clone()), format!("its copy has failed: {error}")))
    }

    /// Reads the topic up to `old_end`.
    async fn write_differences(
        &mut self,
        index: usize,
        mut comparison: Comparison,
        old_end: Offset,
    ) -> Result<(), Halt> {
        let topic = self.tables.live[index].topic.clone();
        let partition = only_partition(&topic)?;
        let mut next = self.tables.live[index].stored.start;
        while next < old_end {
            let mut fetched = self.context.engine.read(&topic, &partition, next, READ_RECORDS, READ_BYTES).await?;
            if fetched.next_offset == next {
                return Err(Halt::Wait(format!("{} has an open transaction", topic.name())));
            }
            next = fetched.next_offset;
            let add_all = move |comparison: &mut Comparison| {
                for read in fetched.take_records() {
                    let record = read.map_err(Halt::wait)?.record;
                    if let Some(key) = &record.key {
                        comparison.add_value(Side::Old, key, record.value.as_deref());
                    }
                }
                if comparison.is_full() { comparison.spill().map_err(Halt::wait) } else { Ok(()) }
            };
            (comparison, ()) = work_on(comparison, add_all).await?;
        }
        if self.tables.live[index].stored.rewrite.is_some() {
            comparison = self.write_pass(index, comparison, Pass::Tombstones).await?;
            let stored = &mut self.tables.live[index].stored;
            // An empty topic has no tombstones, and has got its first rows directly.
            if old_end > stored.start
                && let Some(rewrite) = &mut stored.rewrite
            {
                rewrite.row_start = self.writer.end(index);
            }
            comparison = self.write_pass(index, comparison, Pass::AllRows).await?;
        } else {
            comparison = self.write_pass(index, comparison, Pass::Differences).await?;
        }
        run_blocking(move || drop(comparison)).await;
        Ok(())
    }

    async fn write_pass(&mut self, index: usize, mut comparison: Comparison, pass: Pass) -> Result<Comparison, Halt> {
        loop {
            let page;
            (comparison, page) = work_on(comparison, move |comparison| pass.next_page(comparison)).await?;
            for (_, record) in &page.records {
                self.writer.write(index, record.key.as_deref().unwrap_or_default(), record.value.as_deref());
                if self.writer.is_full() {
                    self.writer.send().await?;
                }
            }
            self.progress.count_copied(self.tables.live[index].topic.name(), 0, page.records.len() as u64);
            if page.is_last {
                return Ok(comparison);
            }
        }
    }

    fn new_comparison(&self) -> Comparison {
        Comparison::new(self.context.engine.clone(), COMPARISON_BYTES)
    }
}

impl Pass {
    /// Returns the next page of records for this pass. It blocks the thread.
    fn next_page(self, comparison: &mut Comparison) -> Result<DifferencePage, FileError> {
        let mut page = match self {
            Self::Differences | Self::Tombstones => comparison.next_changes()?,
            Self::AllRows => comparison.next_rows()?,
        };
        page.records.retain(|(_, record)| match self {
            Self::Differences => true,
            Self::Tombstones => record.value.is_none(),
            Self::AllRows => record.value.is_some(),
        });
        Ok(page)
    }
}

#[expect(clippy::disallowed_methods, reason = "an interval")]
async fn keep_alive(connection: &mut Connection) -> Result<!, Halt> {
    loop {
        sleep(PING_INTERVAL).await;
        connection.query("SELECT").await?;
    }
}

/// Runs one blocking call of a comparison.
async fn work_on<T: Send + 'static, E: Into<Halt> + Send + 'static>(
    mut comparison: Comparison,
    work: impl FnOnce(&mut Comparison) -> Result<T, E> + Send + 'static,
) -> Result<(Comparison, T), Halt> {
    run_blocking(move || work(&mut comparison).map(|result| (comparison, result))).await.map_err(Into::into)
}
