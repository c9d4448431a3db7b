//! The task of a mirror. It works in *attempts*. Each one begins at the last commit, copies the tables that it cannot
//! follow, and then follows the database's changes. Whatever it cannot follow ends the attempt without a commit.
//!
//! Not here: when and where a task runs (`service`), and PostgreSQL's protocol (`levada_postgres`). Design:
//! `broker/docs/internals/design/mirrors.md`.

mod catalog;
mod changes;
mod copy;
mod decisions;
mod follow;
mod halt;
mod migration;
mod open_keys;
mod progress;
mod questions;
mod stored;
mod stream;
mod tables;
mod watch;
mod writer;

use std::sync::Arc;
use std::time::Duration;

use levada_model::Backoff;
use levada_postgres::Publication;
use levada_threads::random_id;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::catalog::Catalog;
use self::changes::ChangeWriter;
use self::copy::{Copier, CopySession};
use self::decisions::{AttemptHistory, Source};
use self::follow::Follower;
use self::halt::Halt;
use self::stored::LastCommit;
use self::stream::Stream;
use self::tables::{Placement, Tables};
use self::writer::Writer;
use crate::context::MirrorContext;

pub(crate) use self::progress::Progress;
pub(crate) use self::tables::declaration_of;

/// The waits after an attempt that a change in the database has ended. They let a migration continue.
const CHANGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));
/// The waits after a failure.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
/// Longest wait for each step that tidies up after an attempt. The next attempt does what is left.
const CLEANUP_WAIT: Duration = Duration::from_secs(5);

/// The only task of a mirror.
pub(crate) struct Task {
    context: MirrorContext,
    pub(crate) progress: Arc<Progress>,
    attempts: AttemptHistory,
    /// The running attempt's writer. It and `catalog` outlive the attempt's future, which may be dropped at any moment.
    writer: Option<Writer>,
    catalog: Option<Arc<Catalog>>,
}

impl Task {
    pub(crate) fn new(context: MirrorContext) -> Self {
        let progress = Arc::new(Progress::new(context.clone()));
        Self { context, progress, attempts: AttemptHistory::default(), writer: None, catalog: None }
    }

    /// Runs until `stop` returns. Then it has no connection and no open transaction, but the slot stays.
    pub(crate) async fn run(mut self, stop: impl Future<Output = ()> + Send) {
        tokio::select! {
            biased;
            () = stop => {}
            () = Box::pin(self.run_attempts()) => {}
        }
        self.progress.questions.refuse("its task has stopped".to_owned());
        self.end_attempt().await;
    }

    #[expect(clippy::disallowed_methods, reason = "a backoff")]
    async fn run_attempts(&mut self) {
        let mut change_backoff = CHANGE_BACKOFF;
        let mut failure_backoff = FAILURE_BACKOFF;
        loop {
            let copies = self.context.copies();
            let reached = self.progress.questions.reached();
            let Err(halt) = self.attempt(copies).await;
            // The copy may see the end of its connection before the watcher has reported the cause.
            let has_given_way = self.catalog.as_ref().is_some_and(|catalog| catalog.has_given_way());
            let halt = if has_given_way { Halt::gave_way() } else { halt };
            if self.progress.questions.reached() > reached {
                change_backoff.reset();
                failure_backoff.reset();
                self.attempts.note_progress();
            }
            let wait = if halt.is_failure() { failure_backoff.next_wait() } else { change_backoff.next_wait() };
            let wait = wait + self.attempts.snapshot_jitter(random_id().as_u64_pair().0);
            self.progress.note_halt(&halt, copies);
            if let Some(catalog) = self.end_attempt().await {
                let _ = timeout(CLEANUP_WAIT, watch::limit_slot(&self.context, &self.progress, &catalog)).await;
            }
            self.attempts.learn(halt);
            tokio::select! {
                biased;
                () = self.context.wait_for_copies(copies) => {}
                () = sleep(wait) => {}
            }
        }
    }

    /// `copies` is the number of requested copies that it serves.
    async fn attempt(&mut self, copies: u64) -> Result<!, Halt> {
        let Self { context, progress, attempts, .. } = self;
        attempts.note_requests(copies);
        let opened = match Writer::open(context, progress).await {
            Ok(writer) => {
                let writer = self.writer.insert(writer);
                LastCommit::load(context, progress).await.map(|last| (writer, last))
            }
            Err(halt) => Err(halt),
        };
        // Also if the broker cannot store, because the slot must not grow without a limit.
        let catalog = self.catalog.insert(Arc::new(Catalog::connect(context).await?));
        let (writer, last) = opened?;
        watch::check_server(progress, catalog).await?;
        progress.questions.forget_open();
        // A task of its own, so that no work of this one delays it.
        let mut watcher = JoinSet::new();
        watcher.spawn(watch::run(context.clone(), progress.clone(), catalog.clone()));
        tokio::select! {
            biased;
            Some(ended) = watcher.join_next() => {
                ended.unwrap_or_else(|error| Err(Halt::wait(error)))
            }
            () = context.wait_for_copies(copies) => Err(Halt::Again("a user has requested a copy".to_owned())),
            ended = Box::pin(copy_and_follow(context, progress, catalog, writer, attempts, last, copies)) => ended,
        }
    }

    /// Releases what the application and the readers could wait for.
    async fn end_attempt(&mut self) -> Option<Arc<Catalog>> {
        let catalog = self.catalog.take();
        if let Some(catalog) = &catalog {
            let _ = timeout(CLEANUP_WAIT, catalog.end_copy_session()).await;
        }
        if let Some(writer) = self.writer.take() {
            let _ = timeout(CLEANUP_WAIT, writer.abort()).await;
        }
        catalog
    }
}

async fn copy_and_follow(
    context: &MirrorContext,
    progress: &Progress,
    catalog: &Catalog,
    writer: &mut Writer,
    attempts: &mut AttemptHistory,
    last: LastCommit,
    copies: u64,
) -> Result<!, Halt> {
    let publication = catalog.publication(&[]).await?;
    let server = catalog.connection().await.server_state().await?;
    let slot = catalog.take_slot(&context.database.slot).await?;
    let mut source = Source {
        position: last.source.map(|source| source.position).unwrap_or_default(),
        server_started_us: server.started_us,
        publication: publication.id,
        copies,
    };
    let new_slot = last.doubt.as_ref().map(|(doubt, _)| doubt.to_string());
    let new_slot = new_slot.or_else(|| attempts.new_slot_cause(last.source.as_ref(), &source, slot));
    let is_requested = last.source.is_some_and(|last| last.copies < copies);
    let cause_for_all = new_slot.clone().or_else(|| is_requested.then(|| "a user has requested it".to_owned()));

    let placement =
        Placement { context, catalog, last: &last.tables, attempts, cause_for_all: cause_for_all.as_deref() };
    let mut tables = open_tables(&placement, publication.clone(), progress, writer).await?;
    let mut snapshot = None;
    if let Some(cause) = cause_for_all.clone().or_else(|| tables.first_cause()) {
        progress.begin_copy(cause, tables.marked().len());
        let mut session = CopySession::begin(context, catalog, new_slot.is_some()).await?;
        progress.set_reason(None);
        // A snapshot waits for open transactions. The tables that have changed meanwhile join the copy, because a
        // copy that began again for each of them might never end.
        let described = session.describe(context, publication.id).await?;
        if described.tables != publication.tables {
            tables = open_tables(&placement, Arc::new(described), progress, writer).await?;
        }
        let copied = Copier { context, progress, catalog, attempts, tables: &mut tables, writer }.run(session).await?;
        // No table needs the changes before the snapshot.
        if tables.live.iter().all(|table| table.copy_cause.is_some()) {
            source.position = copied.position;
        }
        snapshot = Some(copied);
    }
    let stream = Stream::start(context, progress, catalog, source.position).await?;
    let changes = ChangeWriter::new(context, writer, tables);
    let mut follower = Follower::new(context, progress, catalog, &stream, changes, source, last.as_of);
    let work = async {
        if let Some(snapshot) = snapshot {
            follower.commit_copy(snapshot).await?;
            attempts.note_copy();
        }
        follower.declare().await?;
        if let Some((_, history)) = last.doubt {
            context.note_copied(history).await?;
        }
        progress.note_following(copies);
        // The next check of the catalog may already find the cause of another copy.
        if let Some(question) = snapshot.and_then(|snapshot| progress.questions.newest_within(snapshot.position)) {
            progress.note_reached(question);
        }
        follower.run().await
    };
    tokio::select! {
        biased;
        ended = stream.send_heartbeats() => ended,
        ended = work => ended,
    }
}

/// Makes the tables of a publication ready for the first record of an attempt.
async fn open_tables(
    placement: &Placement<'_>,
    publication: Arc<Publication>,
    progress: &Progress,
    writer: &mut Writer,
) -> Result<Tables, Halt> {
    let tables = Tables::place(placement, publication).await?;
    writer.open_tables(tables.live.iter().map(|table| table.topic.clone()).collect()).await?;
    progress.set_tables(tables.statuses());
    let stored: Vec<_> = tables.live.iter().map(|table| (table.topic.name(), &table.stored)).collect();
    migration::announce(placement.context, &stored).await?;
    Ok(tables)
}
