//! What a mirror's task does beside its work, however slow the storage is: it asks for the database's position, and
//! protects the database. A failure of its connection ends the attempt and so the stream, for which a server's shutdown
//! would wait.

use std::sync::Arc;
use std::time::Duration;

use levada_model::Backoff;
use levada_model::limits::MIRROR_HELD_WAL_BYTES_MAX;
use levada_postgres::{Lsn, ServerState, Severity};
use tokio::time::{Instant, sleep, timeout};

use super::catalog::Catalog;
use super::halt::Halt;
use super::progress::Progress;
use super::questions::Question;
use crate::context::MirrorContext;

/// The time between two checks of the server, and the longest between two questions.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How often a copy asks whether a statement waits for it.
const LOCK_INTERVAL: Duration = Duration::from_millis(50);
/// How often it asks for whom it waits itself.
const BLOCKER_INTERVAL: Duration = Duration::from_millis(500);
/// A task that its storage has held up for so long cannot store.
const HELD_UP_MAX: Duration = Duration::from_secs(10);
/// PostgreSQL flushes an asynchronous commit within three times its `wal_writer_delay`, which is 200 ms by default.
const FLUSH_WAIT: Duration = Duration::from_millis(600);
const FLUSH_BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(20));

pub(super) async fn run(context: MirrorContext, progress: Arc<Progress>, catalog: Arc<Catalog>) -> Result<!, Halt> {
    tokio::select! {
        biased;
        ended = give_way(&progress, &catalog) => ended,
        ended = ask_positions(&context, &progress, &catalog) => ended,
        ended = repeat_checks(&context, &progress, &catalog) => ended,
    }
}

/// Settings can change at any time, and a mirror must not become a synchronous standby.
pub(super) async fn check_server(progress: &Progress, catalog: &Catalog) -> Result<(), Halt> {
    let findings = catalog.connection().await.check_server().await?;
    progress.set_findings(&findings);
    let refusal = findings.into_iter().find(|finding| finding.severity == Severity::Refusal);
    refusal.map_or(Ok(()), |finding| Err(Halt::Refused(finding)))
}

/// Drops the slot of a task that does not use it, if the slot holds too much WAL.
pub(super) async fn limit_slot(context: &MirrorContext, progress: &Progress, catalog: &Catalog) -> Result<(), Halt> {
    if holds_too_much(context, progress, catalog).await? {
        catalog.connection().await.drop_slot(&context.database.slot).await?;
        progress.note_slot(None);
        tracing::warn!(mirror = %context.name, "a mirror has dropped its slot, which held too much WAL");
    }
    Ok(())
}

async fn holds_too_much(context: &MirrorContext, progress: &Progress, catalog: &Catalog) -> Result<bool, Halt> {
    let slot = catalog.connection().await.slot(&context.database.slot).await?;
    progress.note_slot(slot.as_ref());
    Ok(slot.is_some_and(|slot| slot.held_bytes >= MIRROR_HELD_WAL_BYTES_MAX))
}

#[expect(clippy::disallowed_methods, reason = "the database does not notify")]
async fn repeat_checks(context: &MirrorContext, progress: &Progress, catalog: &Catalog) -> Result<!, Halt> {
    loop {
        if holds_too_much(context, progress, catalog).await? && progress.held_up_time() > HELD_UP_MAX {
            return Err(Halt::wait("the storage or a quota is too slow for the database's changes"));
        }
        sleep(CHECK_INTERVAL).await;
        check_server(progress, catalog).await?;
    }
}

async fn ask_positions(context: &MirrorContext, progress: &Progress, catalog: &Catalog) -> Result<!, Halt> {
    let mut last_snapshot = None;
    let mut position = Lsn::default();
    loop {
        let number = progress.questions.begin();
        let asked_at = context.engine.now();
        let rows = catalog.connection().await.query("SELECT pg_current_snapshot()").await?;
        let snapshot = rows.first().and_then(|row| row.optional(0)).map(str::to_owned);
        // The snapshot changes whenever a transaction ends that has written.
        if snapshot.is_none() || snapshot != last_snapshot {
            position = committed_position(catalog).await?;
            last_snapshot = snapshot;
        }
        progress.questions.add(Question { number, asked_at, position });
        let _ = timeout(CHECK_INTERVAL, progress.questions.wanted()).await;
    }
}

/// A position after all commits so far. The stream has only flushed WAL. The rest may have an asynchronous commit,
/// which is flushed soon, or only the changes of an open transaction, which may stay unflushed for long.
#[expect(clippy::disallowed_methods, reason = "the database does not notify")]
async fn committed_position(catalog: &Catalog) -> Result<Lsn, Halt> {
    let ServerState { mut flushed, inserted, .. } = catalog.connection().await.server_state().await?;
    let began = Instant::now();
    let mut backoff = FLUSH_BACKOFF;
    while flushed < inserted && began.elapsed() < FLUSH_WAIT {
        sleep(backoff.next_wait()).await;
        flushed = catalog.connection().await.server_state().await?.flushed;
    }
    Ok(flushed)
}

/// Ends a copy for which a statement waits. Else all later statements on that table would wait behind that one.
#[expect(clippy::disallowed_methods, reason = "the database does not notify")]
async fn give_way(progress: &Progress, catalog: &Catalog) -> Result<!, Halt> {
    let mut blockers_read_at = Instant::now();
    let mut is_blocked = false;
    let mut waited_for_since = None;
    loop {
        let process = catalog.copy_session().await;
        if !catalog.connection().await.is_waited_for(process).await? {
            waited_for_since = None;
        } else if catalog.give_way(waited_for_since.get_or_insert_with(Instant::now).elapsed()).await? {
            return Err(Halt::gave_way());
        }
        if blockers_read_at.elapsed() > BLOCKER_INTERVAL || is_blocked {
            blockers_read_at = Instant::now();
            let blockers = catalog.connection().await.blockers(process).await?;
            let names: Vec<_> = blockers.iter().map(ToString::to_string).collect();
            if is_blocked || !names.is_empty() {
                is_blocked = !names.is_empty();
                let reason = format!("the copy waits for the open transaction of {}", names.join(" and "));
                progress.set_reason(is_blocked.then_some(reason));
            }
        }
        sleep(LOCK_INTERVAL).await;
    }
}
