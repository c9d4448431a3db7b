//! `UPDATE`, and `DELETE` with any condition. A bounded query selects all rows first. Then each row gets its new record
//! by a conditional append, which the leader rejects if the key has a later record than the one that was read. Such a
//! row is read again. `INSERT … ON CONFLICT` (`upserts`) and `RETURNING` (`returning`) build on these steps.
//!
//! Not here: the search of the leader (`levada_partition`), and the new values (`levada_sql`).

mod appends;
mod records;
mod returning;
mod selection;
mod upserts;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use levada_access::Quota;
use levada_api::SqlDone;
use levada_engine::{Idempotence, KeyLock, Topic};
use levada_extension::murmur2;
use levada_metadata::Image;
use levada_model::{Backoff, Offset, Operation, PartitionIndex, Principal, Resource, TopicName, Warning};
use levada_sql::SqlError;
use levada_sql::plan::{ChangePlan, Plan, RowEdit};
use levada_sql::syntax::Statement;
use levada_threads::boxed;
use tokio::time::{Instant, sleep_until};

use self::returning::ChangedRow;
pub(crate) use self::returning::Returning;
use self::upserts::{ProposedRow, UpsertTarget};
use crate::catalog::Planned;
use crate::error::QueryCause;
use crate::key_index::KeyForm;
use crate::prepared::PreparedQuery;
use crate::query::permissions;
use crate::request_context::RequestContext;
use crate::service::QueryService;
use crate::statements::Answer;
use crate::tombstones::key_form;

/// The maximum number of times that a row is read.
const READS_MAX: u32 = 50;
/// The number of reads without a wait. Later reads back off, so that the statement outlasts a producer's burst.
const READS_AT_ONCE: u32 = 10;
const READ_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));
/// The maximum number of rows, and the approximate bytes, of one append.
const APPEND_ROWS_MAX: usize = 1_000;
const APPEND_BYTES: usize = 1 << 20;
/// Marks the lock of an `Idempotency-Key`, so that it is never that of a row.
const LOCK_OF_REQUEST: u64 = 1 << 32;

/// One statement while it runs.
struct Change<'a> {
    service: &'a Arc<QueryService>,
    who: &'a Principal,
    context: &'a RequestContext,
    statement: &'a Statement,
    plan: Arc<ChangePlan>,
    image: Arc<Image>,
    used_names: BTreeSet<String>,
    topic: Arc<Topic>,
    form: KeyForm,
    /// An idempotency key goes with the append of the last rows, so a partition knows it only when all are changed.
    once: &'a Idempotence,
    /// The selected rows that are neither changed nor known to fail the condition by now.
    pending_rows: usize,
    changed_rows: u64,
    returning: Option<&'a mut Returning>,
    /// The changed rows for `RETURNING`, each with its key.
    returned: Vec<(Vec<u8>, ChangedRow)>,
    warnings: Vec<Warning>,
}

/// What a statement does with its rows.
enum Action {
    Update,
    Delete,
    /// `INSERT … ON CONFLICT`.
    Upsert {
        rows: Vec<ProposedRow>,
        /// False for `DO NOTHING`.
        updates: bool,
    },
}

/// The request that has changed the rows.
enum ChangedBy {
    This,
    /// One with the same `Idempotency-Key`.
    Earlier,
}

/// A row that the query has selected.
struct Row {
    partition: PartitionIndex,
    offset: Offset,
    /// The key, in the form of the key index.
    key: Vec<u8>,
    /// The row of the query, with the values that it has computed.
    values: String,
    record_bytes: usize,
    /// Whether the row was stored while the query ran, so that an inner query may have seen an earlier version.
    is_too_new: bool,
}

/// Runs a [`Plan::Change`]. Returns none, and changes nothing, if the statement must be planned again.
#[boxed]
pub(crate) async fn run(
    service: &Arc<QueryService>,
    context: &RequestContext,
    statement: &Statement,
    (planned, slips): (Planned, Vec<Warning>),
    once: &Idempotence,
    returning: Option<&mut Returning>,
) -> Result<Option<(Answer, Vec<Warning>)>, QueryCause> {
    let who = &context.who;
    let warnings = service.target_warnings(who, &planned, context.text_of(statement), statement.span).await;
    let Planned { plan: Plan::Change(mut plan), image, used_names, .. } = planned else {
        unreachable!("the caller has checked the plan")
    };
    let name = TopicName::new(&plan.topic).map_err(|error| SqlError::invalid(statement.span, error.to_string()))?;
    service.engine.access().authorize(who, Operation::Write, Resource::Topic(&name))?;
    let topic = service.engine.readable_topic(who, &name).await?;
    let action = match plan.proposed.take() {
        Some(proposed) => {
            let target = UpsertTarget { service, who, topic: &topic, image: &image, used_names: &used_names };
            let Some(action) = target.prepare(&mut plan, proposed, statement.span).await? else { return Ok(None) };
            action
        }
        None if statement.is_update() => Action::Update,
        None => Action::Delete,
    };
    let mut change = Change {
        service,
        who,
        context,
        statement,
        form: key_form(&service.engine, &topic, Some(&plan.row)),
        once,
        pending_rows: 0,
        plan: Arc::from(plan),
        image,
        used_names,
        topic,
        changed_rows: 0,
        returning,
        returned: Vec::new(),
        warnings: slips.into_iter().chain(warnings.into_iter().map(Warning::advice)).collect(),
    };
    let prepared = change.prepare(None).await?;
    // The query may run only after the first write, or never.
    permissions(service, who, &prepared, false).authorize()?;
    if prepared.is_rebuilt(&service.engine.image()) {
        service.wait_for_publishing(&prepared.topics).await?;
        return Ok(None);
    }
    let rows = match change.run(&action, &prepared).await? {
        ChangedBy::This => Some(change.changed_rows),
        ChangedBy::Earlier if action.has_one_row_with_key() => Some(1),
        // The number is not stored.
        ChangedBy::Earlier => None,
    };
    if let Some(returning) = change.returning {
        returning.add(change.returned.into_iter().map(|(_, row)| row));
    }
    let done = SqlDone {
        statement: action.keyword().to_owned(),
        name: Some(change.plan.name.clone()),
        topic: Some(name.into()),
        rows,
        ..SqlDone::default()
    };
    Ok(Some((Answer::Done(done), change.warnings)))
}

/// Checks the suspicions of a `DELETE` that names its keys, which selects no rows. Any other plan passes.
pub(crate) async fn check_named_keys(
    service: &QueryService,
    context: &RequestContext,
    statement: &Statement,
    planned: &Planned,
    slips: &[Warning],
) -> Result<(), QueryCause> {
    let Plan::Write { is_delete: true, records, .. } = &planned.plan else { return Ok(()) };
    if !context.request.strict_changes {
        return Ok(());
    }
    let of_target = service.target_warnings(&context.who, planned, context.text_of(statement), statement.span).await;
    let warnings: Vec<_> = slips.iter().cloned().chain(of_target.into_iter().map(Warning::advice)).collect();
    check_suspicions(context, statement, records.len(), &warnings)
}

impl Action {
    fn keyword(&self) -> &'static str {
        match self {
            Self::Update => "UPDATE",
            Self::Delete => "DELETE",
            Self::Upsert { .. } => "INSERT",
        }
    }

    /// Whether an attempt that has stored its `Idempotency-Key` has changed exactly one row.
    fn has_one_row_with_key(&self) -> bool {
        match self {
            Self::Update => true,
            Self::Delete => false,
            Self::Upsert { rows, .. } => rows.len() == 1,
        }
    }
}

impl Change<'_> {
    async fn run(&mut self, action: &Action, prepared: &Arc<PreparedQuery>) -> Result<ChangedBy, QueryCause> {
        let engine = &self.service.engine;
        // Two attempts of one request could select different rows.
        let mut _lock_of_request = None;
        if let Idempotence::Key { key, body_digest } = self.once {
            let hash = LOCK_OF_REQUEST | u64::from(murmur2(key.as_bytes()));
            _lock_of_request = Some(engine.lock_keys(&self.topic, vec![hash]).await);
            if let Some(stored) = engine.find_idempotency_key(self.who, &self.topic, key, *body_digest).await? {
                if let Some(returning) = &mut self.returning {
                    returning.add_stored([stored]);
                }
                return Ok(ChangedBy::Earlier);
            }
        }
        self.wait_for_earlier_writes().await?;
        if let Action::Upsert { rows, updates } = action {
            return self.upsert(rows, *updates).await.map(|()| ChangedBy::This);
        }
        // With the lock before its query, a statement on a busy key reads the row only once.
        let early_lock = match &self.plan.keys {
            Some(keys) if keys.len() <= APPEND_ROWS_MAX => {
                Some(self.lock_keys(keys.iter().map(|key| &key[..]).collect()).await)
            }
            Some(_) | None => None,
        };
        for _ in 0..READS_MAX {
            let selected = self.change_selected(prepared, early_lock.is_some()).await?;
            // When others have taken all selected rows, an inner query such as "the first free job" gives other ones.
            if selected == 0 || self.changed_rows > 0 || !self.reads_table_twice() {
                return Ok(ChangedBy::This);
            }
        }
        Err(self.too_busy())
    }

    /// Returns the number of rows that the query has selected.
    async fn change_selected(&mut self, prepared: &Arc<PreparedQuery>, has_lock: bool) -> Result<usize, QueryCause> {
        let (rows, _memory) = self.select(prepared).await?;
        let selected = rows.len();
        self.pending_rows = selected;
        // After a failure, a retry would update the first rows again. It would not select deleted ones.
        if selected > 1 && self.statement.is_update() && *self.once != Idempotence::No {
            let detail = format!(
                "an UPDATE with an Idempotency-Key changes one row, and this one selects {selected}: name one key in \
                 WHERE, or leave the header out"
            );
            return Err(self.invalid(detail));
        }
        check_suspicions(self.context, self.statement, selected, &self.warnings)?;
        self.reserve_returned(&rows)?;
        for rows in self.divide(rows) {
            match self.change_rows(rows, has_lock).await {
                Ok(()) => (),
                Err(cause) if selected == 1 && self.changed_rows == 0 => return Err(cause),
                Err(cause) => return Err(self.ended_early(cause)),
            }
        }
        Ok(selected)
    }

    fn reads_table_twice(&self) -> bool {
        let stored = self.plan.query.sources.iter().filter(|source| source.records.is_none());
        stored.filter(|source| source.topic == self.plan.topic).count() > 1
    }

    /// Fails if `RETURNING` could not keep the records of these rows.
    fn reserve_returned(&mut self, rows: &[Row]) -> Result<(), QueryCause> {
        let bytes = rows.iter().map(|row| size_of::<ChangedRow>() + row.key.len() + self.new_bytes(row)).sum();
        match &mut self.returning {
            Some(returning) => returning.reserve(self.service, bytes),
            None => Ok(()),
        }
    }

    /// Estimates the size of a row's record after the change.
    fn new_bytes(&self, row: &Row) -> usize {
        row.record_bytes + row.values.len() + self.plan.edit.as_ref().map_or(0, RowEdit::constant_bytes)
    }

    async fn change_rows(&mut self, mut rows: Vec<Row>, has_lock: bool) -> Result<(), QueryCause> {
        self.wait_for_quota().await;
        let _lock =
            if has_lock { None } else { Some(self.lock_keys(rows.iter().map(|row| &row.key[..]).collect()).await) };
        for read in 0..READS_MAX {
            let mut outdated = BTreeSet::new();
            for rows in self.divide(rows) {
                outdated.extend(self.store(rows).await?);
            }
            if outdated.is_empty() {
                return Ok(());
            }
            pause_after(read).await;
            let prepared = self.prepare(Some(&outdated)).await?;
            (rows, _) = self.select(&prepared).await?;
            rows.retain(|row| outdated.contains(&row.key));
            self.pending_rows = self.pending_rows + rows.len() - outdated.len();
            if rows.is_empty() {
                return Ok(());
            }
        }
        Err(self.too_busy())
    }

    /// Into the rows of each append. They are in the order of partitions.
    fn divide(&self, rows: Vec<Row>) -> Vec<Vec<Row>> {
        into_appends(rows, |row| (row.partition, self.new_bytes(row)))
    }

    async fn lock_keys(&self, keys: Vec<&[u8]>) -> KeyLock {
        let hashes = keys.into_iter().map(|key| u64::from(murmur2(key))).collect();
        self.service.engine.lock_keys(&self.topic, hashes).await
    }

    /// A short text can write a whole table, so its records count as incoming bytes. The first append does not wait.
    async fn wait_for_quota(&self) {
        if self.changed_rows == 0 {
            return;
        }
        while let Err(exceeded) = self.service.engine.access().meter(self.who).check(Quota::BytesIn) {
            sleep_until(Instant::now() + exceeded.pause()).await;
        }
    }

    fn warn(&mut self, warning: Warning) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    fn invalid(&self, detail: String) -> QueryCause {
        SqlError::invalid(self.statement.span, detail).into()
    }

    fn ended_early(&self, cause: QueryCause) -> QueryCause {
        QueryCause::EndedEarly { rows: self.changed_rows, cause: cause.into() }
    }

    fn too_busy(&self) -> QueryCause {
        let name = &self.plan.name;
        QueryCause::Busy(format!(
            "other writers have replaced a row of {name} after each of {READS_MAX} reads: try again, or let a \
             producer that writes this key without a pause use UPDATE or a table of its own"
        ))
    }
}

/// A warning that does not fail an `UPDATE` or a `DELETE` is a *suspicion*. With `strict_changes`, a suspicion stops
/// the statement before its first write, so that the client can ask its user. A statement without rows can do no harm,
/// so it passes.
fn check_suspicions(
    context: &RequestContext,
    statement: &Statement,
    rows: usize,
    warnings: &[Warning],
) -> Result<(), QueryCause> {
    if !context.request.strict_changes || rows == 0 || warnings.is_empty() {
        return Ok(());
    }
    Err(QueryCause::Suspicious { span: statement.span, rows: rows as u64, warnings: warnings.to_vec() })
}

/// Divides rows that are in the order of their partitions. `describe` returns the partition and the size of a row.
fn into_appends<T>(rows: Vec<T>, describe: impl Fn(&T) -> (PartitionIndex, usize)) -> Vec<Vec<T>> {
    let mut parts: Vec<Vec<T>> = Vec::new();
    let mut part_bytes = 0;
    for row in rows {
        let (partition, bytes) = describe(&row);
        part_bytes += bytes;
        match parts.last_mut() {
            Some(part)
                if describe(&part[0]).0 == partition && part.len() < APPEND_ROWS_MAX && part_bytes <= APPEND_BYTES =>
            {
                part.push(row);
            }
            Some(_) | None => {
                parts.push(vec![row]);
                part_bytes = bytes;
            }
        }
    }
    parts
}

/// Waits after the read with this number has found a row that another writer has then replaced.
async fn pause_after(read: u32) {
    if read >= READS_AT_ONCE {
        sleep_until(Instant::now() + READ_BACKOFF.wait_after(read - READS_AT_ONCE)).await;
    }
}
