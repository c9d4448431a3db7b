//! Follows a mirror's stream, and commits between the database's transactions. Not here: the records (`changes`).

use std::collections::VecDeque;
use std::time::Duration;

use levada_model::Timestamp;
use levada_postgres::{Change, Lsn, Relation, StreamMessage};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};

use super::catalog::Catalog;
use super::changes::ChangeWriter;
use super::copy::Snapshot;
use super::decisions::{Backlog, CommitPace, IdleProbe, Source};
use super::halt::Halt;
use super::migration;
use super::progress::Progress;
use super::questions::Question;
use super::stream::{Stream, backlog_after};
use crate::context::MirrorContext;

/// The longest wait for a message within a transaction.
const RECEIVE_WAIT: Duration = Duration::from_secs(5);
/// A last commit that is so much older than the tables is renewed at once, as after a start. Else its readers get a
/// warning.
const STALE_COMMIT_MS: i64 = 10_000;
/// The sender writes each change at once, and a read for each one costs more than the change. So while no commit is
/// due, the task waits this long after it has read all messages.
const GATHER_TIME: Duration = Duration::from_millis(5);
/// No commit is due soon within a transaction that has more messages.
const FEW_MESSAGES: usize = 256;
/// After this silence, the task asks the sender for its position, if a question is open.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);
/// Above this many transactions, the older half is certainly visible to SQL: each of the others would need a session.
const UNCHECKED_TRANSACTIONS_MAX: usize = 16_384;

pub(super) struct Follower<'a> {
    context: &'a MirrorContext,
    progress: &'a Progress,
    catalog: &'a Catalog,
    stream: &'a Stream,
    changes: ChangeWriter<'a>,
    messages: VecDeque<StreamMessage>,
    /// What the next commit stores. The position is that after the last whole transaction.
    source: Source,
    as_of: Timestamp,
    committed_as_of: Timestamp,
    /// The messages since the database's transaction began, within one.
    transaction: Option<usize>,
    /// The ids of the transactions since the last check of the catalog.
    unchecked: Vec<u32>,
    pace: CommitPace,
    probe: IdleProbe,
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        context: &'a MirrorContext,
        progress: &'a Progress,
        catalog: &'a Catalog,
        stream: &'a Stream,
        changes: ChangeWriter<'a>,
        source: Source,
        as_of: Timestamp,
    ) -> Self {
        Self {
            context,
            progress,
            catalog,
            stream,
            changes,
            messages: VecDeque::new(),
            source,
            as_of,
            committed_as_of: as_of,
            transaction: None,
            unchecked: Vec::new(),
            pace: CommitPace::new(Instant::now()),
            probe: IdleProbe::default(),
        }
    }

    /// Follows the unmarked tables up to a snapshot, and commits them with its copy. It checks no catalog: the copy has
    /// done that, and a later change of a table must not undo the copy.
    pub(super) async fn commit_copy(&mut self, snapshot: Snapshot) -> Result<(), Halt> {
        while self.source.position < snapshot.position {
            match self.messages.pop_front() {
                Some(message) if begins_after(&message, snapshot.position) => {
                    self.messages.push_front(message);
                    self.source.position = snapshot.position;
                }
                Some(message) => self.apply(message).await?,
                None => self.stream.receive(&mut self.messages, Instant::now() + RECEIVE_WAIT).await?,
            }
        }
        self.changes.tables.live.iter_mut().for_each(|table| table.copy_cause = None);
        let question = self.progress.questions.newest_within(snapshot.position);
        self.as_of = question.map_or(snapshot.as_of, |question| question.asked_at.max(snapshot.as_of));
        self.commit(Instant::now()).await?;
        self.progress.end_copy();
        Ok(())
    }

    /// Makes the first commit of the attempt, unless a copy has made it, and then gives the tables their declarations.
    pub(super) async fn declare(&mut self) -> Result<(), Halt> {
        if self.changes.tables.is_changed { self.settle().await } else { self.store_declarations().await }
    }

    pub(super) async fn run(&mut self) -> Result<!, Halt> {
        loop {
            let backlog = backlog_after(&self.messages);
            while let Some(message) = self.messages.pop_front() {
                self.apply(message).await?;
                if self.transaction.is_none() && self.is_commit_due(Backlog::Some) {
                    self.settle().await?;
                }
            }
            if self.transaction.is_none() && (self.is_commit_due(backlog) || self.can_answer()) {
                self.settle().await?;
            }
            if backlog == Backlog::None {
                self.gather().await;
            }
            self.receive().await?;
        }
    }

    /// Lets messages gather, unless that would delay a commit.
    async fn gather(&self) {
        let now = Instant::now();
        let due_at = self.due_at(Backlog::None);
        if self.transaction.is_some_and(|messages| messages > FEW_MESSAGES) {
            sleep_until(now + GATHER_TIME).await;
        } else if self.changes.writer.has_records() && now < due_at {
            sleep_until(due_at.min(now + GATHER_TIME)).await;
        }
    }

    /// Receives messages. It also returns without any when there may be something else to do.
    async fn receive(&mut self) -> Result<(), Halt> {
        if self.transaction.is_some() {
            return self.stream.receive(&mut self.messages, Instant::now() + RECEIVE_WAIT).await;
        }
        let due_at = self.due_at(Backlog::None);
        match self.progress.questions.oldest() {
            Some(question) if question.position > self.reached() => {
                self.stream.receive(&mut self.messages, due_at.min(Instant::now() + PROBE_INTERVAL)).await?;
                if self.messages.is_empty() && self.probe.after_silence(question.position, self.source.position) {
                    self.stream.send_status(true).await?;
                }
                Ok(())
            }
            Some(_) if self.changes.writer.has_records() => self.stream.receive(&mut self.messages, due_at).await,
            Some(_) => Ok(()),
            None => tokio::select! {
                biased;
                received = self.stream.receive(&mut self.messages, due_at) => received,
                () = self.progress.questions.any_open() => Ok(()),
            },
        }
    }

    async fn apply(&mut self, message: StreamMessage) -> Result<(), Halt> {
        let bytes = match message {
            StreamMessage::Data(bytes) => bytes,
            StreamMessage::Keepalive { position, wants_reply } => {
                self.probe.note_keepalive();
                if self.transaction.is_none() {
                    self.source.position = self.source.position.max(position);
                }
                if wants_reply {
                    // A server that shuts down waits until its position is stored, or the stream ends.
                    self.pace.want_position(Instant::now());
                    Box::pin(self.stream.send_status(false)).await?;
                }
                return Ok(());
            }
        };
        match (Change::parse(&bytes).map_err(Halt::of_stream)?, &mut self.transaction) {
            (Change::Begin { xid, time, .. }, None) => {
                if self.unchecked.len() == UNCHECKED_TRANSACTIONS_MAX {
                    self.unchecked.drain(..UNCHECKED_TRANSACTIONS_MAX / 2);
                }
                self.unchecked.push(xid);
                self.changes.xid = xid;
                self.changes.writer.commit_time = Some(time);
                self.transaction = Some(0);
            }
            (Change::Begin { .. }, Some(_)) | (_, None) => {
                return Err(Halt::NewSlot("the stream has a message in the wrong place".to_owned()));
            }
            (change, Some(messages)) => {
                *messages += 1;
                match change {
                    Change::Insert { table, new } => self.changes.put(table, None, new, &self.messages).await?,
                    Change::Update { table, old, new } => self.changes.put(table, old, new, &self.messages).await?,
                    Change::Delete { table, old } => self.changes.delete(table, old)?,
                    Change::Truncate { tables } => self.changes.truncate(&tables)?,
                    Change::Relation(relation) => Box::pin(self.describe(&relation)).await?,
                    Change::Commit { end, .. } => {
                        self.source.position = self.source.position.max(end);
                        self.changes.writer.commit_time = None;
                        self.transaction = None;
                    }
                    Change::Begin { .. } | Change::Other => {}
                }
            }
        }
        if self.changes.writer.is_full() {
            Box::pin(self.changes.writer.send()).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// The stream may show a harmless change before a check of the catalog has found it.
    async fn describe(&mut self, relation: &Relation) -> Result<(), Halt> {
        // Up to the snapshot of a copy, the tables already have the descriptions of that snapshot.
        if !self.unchecked.is_empty() && !self.changes.expects(relation) && self.changes.tables.marked().is_empty() {
            self.check_catalog().await?;
        }
        self.changes.describe(relation);
        Ok(())
    }

    async fn check_catalog(&mut self) -> Result<(), Halt> {
        let publication = self.catalog.publication(&self.unchecked).await?;
        self.unchecked.clear();
        self.changes.tables.verify(self.context, self.catalog, publication).await
    }

    async fn store_declarations(&mut self) -> Result<(), Halt> {
        for table in &self.changes.tables.live {
            migration::declare(self.context, table.topic.name(), &table.stored).await?;
        }
        Ok(())
    }

    /// Checks the catalog, commits if that is due, and answers the reached questions. It runs between transactions.
    async fn settle(&mut self) -> Result<(), Halt> {
        let began = Instant::now();
        // Before the check, because a query must also see the changes of the catalog before its question.
        let question = self.reached_question();
        self.check_catalog().await?;
        self.as_of = question.map_or(self.as_of, |question| question.asked_at);
        let is_stale = self.as_of.0 - self.committed_as_of.0 > STALE_COMMIT_MS;
        let has_changed_tables = self.changes.tables.is_changed;
        if self.is_commit_due(Backlog::None) || has_changed_tables || is_stale {
            self.commit(began).await?;
        }
        if has_changed_tables || self.changes.tables.has_undeclared_erasure(self.context) {
            self.store_declarations().await?;
        }
        if let Some(question) = question {
            self.progress.note_reached(question);
        }
        Ok(())
    }

    /// The work for it `began` at that time.
    async fn commit(&mut self, began: Instant) -> Result<(), Halt> {
        let ChangeWriter { writer, tables, open_keys, .. } = &mut self.changes;
        let has_changes = writer.has_records();
        writer.commit(&tables.commit_records(writer, &self.source, self.as_of)).await?;
        self.pace.note_commit(began..Instant::now(), has_changes);
        self.committed_as_of = self.as_of;
        open_keys.note_commit();
        if std::mem::take(&mut tables.is_changed) {
            self.progress.set_tables(tables.statuses());
        }
        self.progress.note_commit(self.source.position, self.as_of);
        self.stream.confirm(self.source.position).await
    }

    fn due_at(&self, backlog: Backlog) -> Instant {
        self.pace.due_at(self.changes.writer.has_records(), backlog)
    }

    fn is_commit_due(&self, backlog: Backlog) -> bool {
        self.due_at(backlog) <= Instant::now()
    }

    /// Whether a question is reached that needs no commit.
    fn can_answer(&self) -> bool {
        !self.changes.writer.has_records() && self.reached_question().is_some()
    }

    fn reached_question(&self) -> Option<Question> {
        self.progress.questions.newest_within(self.reached())
    }

    /// No commit before this position is missing.
    fn reached(&self) -> Lsn {
        self.source.position.max(self.probe.idle_at)
    }
}

/// Whether a message begins a transaction that a snapshot at this position lacks.
fn begins_after(message: &StreamMessage, position: Lsn) -> bool {
    let StreamMessage::Data(bytes) = message else { return false };
    matches!(Change::parse(bytes), Ok(Change::Begin { commit, .. }) if commit >= position)
}
