//! The connection with a mirror's stream of changes, and the status messages on it. Not here: what the changes mean
//! (`follow`).

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::FutureExt;
use levada_postgres::{Lsn, Replication, StreamMessage};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout_at};

use super::catalog::Catalog;
use super::decisions::Backlog;
use super::halt::Halt;
use super::progress::Progress;
use crate::context::MirrorContext;

/// The maximum number of bytes of messages that are taken at once, except the last message.
const READ_BYTES_MAX: usize = 128 << 10;
/// The approximate size of a message, excluding its change.
const MESSAGE_BYTES: usize = 32;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A sender answers a heartbeat within half of its own time-out, also while it decodes a huge transaction.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub(super) struct Stream(Mutex<State>);

struct State {
    replication: Replication,
    /// The only position that the server may learn: it then removes the earlier WAL.
    stored: Lsn,
    /// How long reads have waited since the last message.
    silence: Duration,
}

impl Stream {
    /// Begins with the transactions that commit at `from` or later.
    pub(super) async fn start(
        context: &MirrorContext,
        progress: &Progress,
        catalog: &Catalog,
        from: Lsn,
    ) -> Result<Self, Halt> {
        let connection = context.database.connect().await?;
        let started =
            connection.start_replication(&context.database.slot, &context.database.document.publication, from).await;
        let replication = started.map_err(Halt::of_stream)?;
        // Until now, another process could advance or replace the slot.
        let slot = catalog.connection().await.slot(&context.database.slot).await?;
        progress.note_slot(slot.as_ref());
        let Some(stored) = slot.and_then(|slot| slot.confirmed).filter(|confirmed| *confirmed <= from) else {
            return Err(Halt::NewSlot("another process has moved the slot".to_owned()));
        };
        Ok(Self(Mutex::new(State { replication, stored, silence: Duration::ZERO })))
    }

    /// Waits for a message, and adds those that have arrived, up to a size. It adds none at the deadline, or if it is
    /// dropped.
    pub(super) async fn receive(&self, messages: &mut VecDeque<StreamMessage>, deadline: Instant) -> Result<(), Halt> {
        let state = &mut *self.0.lock().await;
        let began = Instant::now();
        let Ok(first) = timeout_at(deadline, state.replication.next()).await else {
            state.silence += began.elapsed();
            if state.silence > SILENCE_MAX {
                return Err(Halt::Broken(format!("the stream has been silent for {} s", SILENCE_MAX.as_secs())));
            }
            return Ok(());
        };
        state.silence = Duration::ZERO;
        let mut bytes = 0;
        let mut next = Some(first);
        while let Some(message) = next {
            let message = message.map_err(Halt::of_stream)?;
            bytes += message_bytes(&message);
            messages.push_back(message);
            if bytes >= READ_BYTES_MAX {
                break;
            }
            // With TLS, one read gives only 16 KiB.
            next = state.replication.try_next().transpose().or_else(|| state.replication.next().now_or_never());
        }
        Ok(())
    }

    /// Tells the server that a commit has stored this position.
    pub(super) async fn confirm(&self, stored: Lsn) -> Result<(), Halt> {
        let mut state = self.0.lock().await;
        state.stored = stored;
        state.replication.send_status(stored, stored, false).await.map_err(Halt::of_stream)
    }

    /// Sends a status message. With `wants_reply`, the server answers with a keepalive.
    pub(super) async fn send_status(&self, wants_reply: bool) -> Result<(), Halt> {
        let State { replication, stored, .. } = &mut *self.0.lock().await;
        replication.send_status(*stored, *stored, wants_reply).await.map_err(Halt::of_stream)
    }

    /// Keeps the stream open while its reader waits for the storage.
    #[expect(clippy::disallowed_methods, reason = "an interval")]
    pub(super) async fn send_heartbeats(&self) -> Result<!, Halt> {
        loop {
            sleep(HEARTBEAT_INTERVAL).await;
            self.send_status(true).await?;
        }
    }
}

/// Whether the stream may have had more than these messages of one [`Stream::receive`].
pub(super) fn backlog_after(messages: &VecDeque<StreamMessage>) -> Backlog {
    if messages.iter().map(message_bytes).sum::<usize>() < READ_BYTES_MAX { Backlog::None } else { Backlog::Some }
}

fn message_bytes(message: &StreamMessage) -> usize {
    match message {
        StreamMessage::Data(change) => MESSAGE_BYTES + change.len(),
        StreamMessage::Keepalive { .. } => MESSAGE_BYTES,
    }
}
