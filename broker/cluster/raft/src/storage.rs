//! A member's log and state behind the storage traits of `openraft`.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt};
use levada_threads::run_blocking;
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{EntryPayload, LogIdOptionExt, LogState, RaftLogReader, RaftSnapshotBuilder};

use crate::member::{LogChange, Member, StateStorage};
use crate::types::{Entry, LogId, Machine, Snapshot, SnapshotMeta, StoredMembership, Types, Vote};

/// A request gets no further entries when its commands have this size.
const REQUEST_BYTES: usize = 1 << 20;
/// The maximum size of commands that are applied on the calling thread.
const IN_PLACE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct LogStorage(pub(crate) Arc<Member>);

impl RaftLogReader<Types> for LogStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.0.log.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.0.log.lock().head.vote)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut entries = self.try_get_log_entries(start..end).await?;
        let mut bytes = 0;
        entries.retain(|entry| {
            let fits = bytes < REQUEST_BYTES;
            bytes += command_bytes(entry);
            fits
        });
        Ok(entries)
    }
}

impl RaftLogStorage<Types> for LogStorage {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.0.log.lock();
        Ok(LogState { last_purged_log_id: log.head.purged, last_log_id: log.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.0.write(LogChange { vote: Some(*vote), ..LogChange::default() }).await.map_err(io::Error::other)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let change = LogChange { append: entries.into_iter().collect(), ..LogChange::default() };
        self.0.write(change).await.map_err(io::Error::other)?;
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let change = LogChange { truncate_from: Some(last.next_index()), ..LogChange::default() };
        self.0.write(change).await.map_err(io::Error::other)
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        purge(&self.0, Some(through)).await
    }
}

impl RaftStateMachine<Types> for StateStorage {
    type SnapshotData = Machine;
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let progress = self.member.machine().progress;
        Ok((progress.last, progress.members))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let machine = self.member.machine();
        let (entries, responders): (Vec<_>, Vec<_>) = entries.try_collect().await?;
        // On a thread of requests, a large command would delay them, and leave its rows scattered over the memory that
        // they use. It takes no turns, because every later change of the metadata waits for it.
        let (applied, machine) = if entries.iter().map(command_bytes).sum::<usize>() <= IN_PLACE_BYTES_MAX {
            apply_all(machine, &entries)
        } else {
            run_blocking(move || apply_all(machine, &entries)).await
        };
        self.member.set_machine(machine);
        applied.inspect_err(|reason| self.member.fail(reason.clone())).map_err(io::Error::other)?;
        for responder in responders.into_iter().flatten() {
            responder.send(());
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.member.machine()
    }

    /// The core confirms a snapshot to the leader before it purges the log, so the snapshot is stored here.
    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Machine) -> io::Result<()> {
        self.member.set_machine(snapshot);
        purge(&self.member, meta.last_log_id).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let machine = self.member.machine();
        Ok(machine.progress.last.map(|_| machine.into_snapshot()))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Self;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        Ok(self.clone().into_snapshot())
    }
}

/// Removes applied entries from the log. The same write stores the state.
async fn purge(member: &Arc<Member>, through: Option<LogId>) -> io::Result<()> {
    if through <= member.log.lock().head.purged {
        return Ok(());
    }
    member.write(LogChange { purge_through: through, ..LogChange::default() }).await.map_err(io::Error::other)
}

fn apply_all(mut machine: Machine, entries: &[Entry]) -> (Result<(), String>, Machine) {
    (entries.iter().try_for_each(|entry| machine.apply(entry)), machine)
}

fn command_bytes(entry: &Entry) -> usize {
    if let EntryPayload::Normal(proposal) = &entry.payload { proposal.command.len() } else { 0 }
}
