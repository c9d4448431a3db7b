//! A member's log and state behind the storage traits of `openraft`.

use std::fmt::Debug;
use std::ops::RangeBounds;
use std::sync::Arc;

use levada_threads::run_blocking;
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    AnyError, EmptyNode, EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, Snapshot, SnapshotMeta,
    StorageIOError, StoredMembership,
};
use tokio::sync::oneshot;

use crate::member::{LogChange, Member};
use crate::types::{Entry, LogId, Machine, Types, Vote};

/// A request gets no further entries when its commands have this size.
const REQUEST_BYTES: usize = 1 << 20;
/// The maximum size of commands that are applied on the calling thread.
const IN_PLACE_BYTES_MAX: usize = 64 << 10;

type StorageError = openraft::StorageError<u32>;

#[derive(Clone)]
pub(crate) struct LogStorage(pub(crate) Arc<Member>);

pub(crate) struct StateStorage {
    pub(crate) member: Arc<Member>,
    /// Dropped when its core applies nothing more.
    pub(crate) _in_use: oneshot::Sender<()>,
}

impl RaftLogReader<Types> for LogStorage {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry>, StorageError> {
        Ok(self.0.log.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, StorageError> {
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

    async fn get_log_state(&mut self) -> Result<LogState<Types>, StorageError> {
        let log = self.0.log.lock();
        Ok(LogState { last_purged_log_id: log.head.purged, last_log_id: log.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError> {
        self.0.write(LogChange { vote: Some(*vote), ..LogChange::default() }).await.map_err(storage_error)
    }

    /// A new core would continue to lead with a committed vote for itself. It does not know which entries were
    /// committed, so it could confirm a stale read. Therefore it needs a new election, unless it is the only voter.
    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError> {
        let (node, leads_alone) = self.0.status.read(|status| (status.node, status.leads_alone()));
        let mut vote = self.0.log.lock().head.vote;
        if let Some(own) = vote.as_mut().filter(|vote| vote.leader_id.voted_for() == node) {
            own.committed &= leads_alone;
        }
        Ok(vote)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result<(), StorageError>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let change = LogChange { append: entries.into_iter().collect(), ..LogChange::default() };
        self.0.write(change).await.map_err(storage_error)?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId) -> Result<(), StorageError> {
        self.0.write(LogChange { truncate_from: Some(from.index), ..LogChange::default() }).await.map_err(storage_error)
    }

    /// Purges the log, and also stores a received snapshot: the core purges while another task installs the snapshot,
    /// and responds after both.
    async fn purge(&mut self, through: LogId) -> Result<(), StorageError> {
        self.0.applied(Some(through)).await.map_err(storage_error)?;
        self.0.write(LogChange { purge_through: Some(through), ..LogChange::default() }).await.map_err(storage_error)
    }
}

impl RaftStateMachine<Types> for StateStorage {
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership<u32, EmptyNode>), StorageError> {
        let progress = self.member.machine().progress;
        Ok((progress.last, progress.members))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<()>, StorageError>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let machine = self.member.machine();
        let entries: Vec<_> = entries.into_iter().collect();
        // On a thread of requests, a large command would delay them, and leave its rows scattered over the memory that
        // they use. It takes no turns, because every later change of the metadata waits for it.
        let (applied, machine) = if entries.iter().map(command_bytes).sum::<usize>() <= IN_PLACE_BYTES_MAX {
            apply_all(machine, &entries)
        } else {
            run_blocking(move || apply_all(machine, &entries)).await
        };
        self.member.set_machine(machine);
        applied.inspect_err(|reason| self.member.fail(reason.clone())).map_err(storage_error)
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.member.machine()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Machine>, StorageError> {
        Err(storage_error("snapshots arrive in one piece"))
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u32, EmptyNode>,
        snapshot: Box<Machine>,
    ) -> Result<(), StorageError> {
        self.member.set_machine(*snapshot);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>, StorageError> {
        let machine = self.member.machine();
        Ok(machine.progress.last.map(|_| machine.into_snapshot()))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>, StorageError> {
        Ok(self.clone().into_snapshot())
    }
}

fn apply_all(mut machine: Machine, entries: &[Entry]) -> (Result<Vec<()>, String>, Machine) {
    (entries.iter().map(|entry| machine.apply(entry)).collect(), machine)
}

fn command_bytes(entry: &Entry) -> usize {
    if let EntryPayload::Normal(proposal) = &entry.payload { proposal.command.len() } else { 0 }
}

fn storage_error(error: impl ToString) -> StorageError {
    StorageIOError::write(AnyError::error(error)).into()
}
