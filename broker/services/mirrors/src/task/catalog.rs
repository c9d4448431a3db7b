//! The connection on which a mirror's task asks about the catalogs, the slot and the other sessions. It is never in a
//! transaction, and its only lock is a brief one on a newly attached partition. Not here: the questions that repeat
//! (`watch`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_model::Backoff;
use levada_postgres::{Connection, Description, NewPartitions, PostgresError, Publication, Slot, missing_publication};
use levada_threads::WatchedValue;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use super::halt::Halt;
use crate::context::MirrorContext;

/// The waits for something that the server is about to do.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(100));
/// Longest wait for the end of the process that has used the slot.
const SLOT_WAIT: Duration = Duration::from_secs(5);
/// Membership in a role can fix a table's fault, and changes no catalog of the sum. So faults are read again this
/// often.
const FAULT_CHECK: Duration = Duration::from_secs(2);
/// How long a statement may wait for a copy that has early locks.
const EARLY_LOCK_WAIT: Duration = Duration::from_millis(500);

pub(super) struct Catalog {
    connection: Mutex<Connection>,
    publication: String,
    described: Mutex<Option<Described>>,
    /// The process of the running copy.
    copy_session: WatchedValue<Option<i32>>,
    has_early_locks: AtomicBool,
    has_given_way: AtomicBool,
}

struct Described {
    sum: String,
    at: Instant,
    publication: Arc<Publication>,
}

impl Catalog {
    pub(super) async fn connect(context: &MirrorContext) -> Result<Self, Halt> {
        Ok(Self {
            connection: Mutex::new(context.database.connect().await?),
            publication: context.database.document.publication.clone(),
            described: Mutex::default(),
            copy_session: WatchedValue::new(None),
            has_early_locks: AtomicBool::new(false),
            has_given_way: AtomicBool::new(false),
        })
    }

    pub(super) async fn connection(&self) -> MutexGuard<'_, Connection> {
        self.connection.lock().await
    }

    /// The publication as it is after these transactions, or later. It is the same `Arc` as long as it is equal.
    #[expect(clippy::disallowed_methods, reason = "the database does not notify")]
    pub(super) async fn publication(&self, transactions: &[u32]) -> Result<Arc<Publication>, Halt> {
        let mut backoff = BACKOFF;
        let sum = loop {
            let state = self.connection().await.catalog_state(&self.publication).await?;
            // The stream has a transaction before SQL sees it: for a moment, or until a synchronous standby has it too.
            if transactions.iter().all(|id| state.sees(*id)) {
                break state.sum;
            }
            sleep(backoff.next_wait()).await;
        };
        let mut described = self.described.lock().await;
        if let Some(known) = described.as_ref().filter(|known| known.sum == sum && !known.has_old_faults()) {
            return Ok(known.publication.clone());
        }
        let found = self.connection().await.describe(&self.publication).await?;
        let mut found = found.ok_or_else(|| Halt::Refused(missing_publication(&self.publication)))?;
        if let Some(refusal) = found.refusal.take() {
            return Err(Halt::Refused(refusal));
        }
        let known = described.take().map(|known| known.publication);
        let publication =
            known.filter(|known| known.id == found.id && known.tables == found.tables).unwrap_or(Arc::new(found));
        *described = Some(Described { sum, at: Instant::now(), publication: publication.clone() });
        Ok(publication)
    }

    /// The partitions that a table has gained, or none if its change needs a copy.
    pub(super) async fn prove_continuation(
        &self,
        old: &Description,
        new: &Description,
    ) -> Result<Option<NewPartitions>, Halt> {
        if old == new {
            return Ok(Some(NewPartitions::new()));
        }
        Ok(self.connection().await.prove_continuation(old, new).await?)
    }

    /// The slot, once no process uses it. The sender of a predecessor on a lost node would keep it until its time-out.
    #[expect(clippy::disallowed_methods, reason = "the database does not notify")]
    pub(super) async fn take_slot(&self, name: &str) -> Result<Option<Slot>, Halt> {
        let began = Instant::now();
        let mut backoff = BACKOFF;
        loop {
            let slot = self.connection().await.slot(name).await?;
            let Some(process) = slot.as_ref().and_then(|slot| slot.process_id) else { return Ok(slot) };
            if began.elapsed() > SLOT_WAIT {
                return Err(Halt::Wait(format!("the process {process} of the database still uses the slot {name}")));
            }
            self.connection().await.terminate(process).await?;
            sleep(backoff.next_wait()).await;
        }
    }

    pub(super) fn set_copy_session(&self, process: Option<i32>) {
        self.copy_session.modify(|session| *session = process);
    }

    /// Waits until a copy runs.
    pub(super) async fn copy_session(&self) -> i32 {
        self.copy_session.wait_for(|session| *session).await
    }

    /// The server notices a closed connection only after a moment.
    pub(super) async fn end_copy_session(&self) -> Result<(), PostgresError> {
        match self.copy_session.modify(Option::take) {
            Some(process) => self.connection().await.terminate(process).await,
            None => Ok(()),
        }
    }

    pub(super) fn set_early_locks(&self, has_early_locks: bool) {
        self.has_early_locks.store(has_early_locks, Ordering::SeqCst);
    }

    /// A statement has `waited` for the copy. Returns false if the copy may keep its locks for now, or has ended its
    /// session by itself.
    pub(super) async fn give_way(&self, waited: Duration) -> Result<bool, PostgresError> {
        if waited < EARLY_LOCK_WAIT && self.has_early_locks.load(Ordering::SeqCst) {
            return Ok(false);
        }
        let is_running = self.copy_session.read(|session| {
            self.has_given_way.store(session.is_some(), Ordering::SeqCst);
            session.is_some()
        });
        self.end_copy_session().await?;
        Ok(is_running)
    }

    pub(super) fn has_given_way(&self) -> bool {
        self.has_given_way.load(Ordering::SeqCst)
    }
}

impl Described {
    fn has_old_faults(&self) -> bool {
        self.at.elapsed() > FAULT_CHECK && self.publication.tables.iter().any(|table| table.fault.is_some())
    }
}
