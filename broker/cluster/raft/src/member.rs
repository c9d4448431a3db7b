//! One node's copy of the log and of the state, and how they reach the disk.
//!
//! Both are in memory, and outlive the Raft core: after a full disk a new core continues with them. Applying an entry
//! writes nothing. The state is stored with the next write of the log, so a command costs one durable write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use levada_threads::{WatchedValue, run_blocking};
use openraft::{EntryPayload, LogIdOptionExt};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::error::WriteError;
use crate::host::{Host, Stored, Write};
use crate::types::{Entry, LogHead, LogId, Machine, Membership, Progress, Types, Vote, decode, encode, is_only_voter};

pub(crate) type Raft = openraft::Raft<Types, StateStorage>;

/// The settings of a node.
#[derive(Clone, Copy, Debug)]
pub struct QuorumOptions {
    /// How long a leader must be silent before an election. All other waits are parts or multiples of it.
    pub election_timeout: Duration,
    /// The log keeps between this number of applied entries and twice as many. A node that needs older ones gets a
    /// snapshot.
    pub kept_entries: u64,
}

impl Default for QuorumOptions {
    fn default() -> Self {
        Self { election_timeout: Duration::from_secs(1), kept_entries: 1_000 }
    }
}

impl QuorumOptions {
    /// The time between heartbeats, and the pause after a failed request.
    pub(crate) fn interval(&self) -> Duration {
        self.election_timeout / 5
    }

    /// How long a node rejects candidates after a request of its leader. Nodes get a heartbeat at slightly different
    /// times, so this is shorter than the election timeout.
    pub(crate) fn lease(&self) -> Duration {
        self.election_timeout * 9 / 10
    }
}

/// What all tasks of a node share.
pub(crate) struct Member {
    pub(crate) host: Arc<dyn Host>,
    pub(crate) options: QuorumOptions,
    pub(crate) log: Mutex<Log>,
    pub(crate) status: WatchedValue<Status>,
    pub(crate) contacts: Mutex<Contacts>,
    /// Whether this node leaves the leadership to others.
    pub(crate) abstains: AtomicBool,
    /// The last entry that the state on the disk includes. Locked during a write.
    stored: Mutex<Option<LogId>>,
}

/// A member as the state machine of one core.
pub(crate) struct StateStorage {
    pub(crate) member: Arc<Member>,
    /// Dropped when its core applies nothing more.
    pub(crate) _in_use: oneshot::Sender<()>,
}

pub(crate) struct Log {
    pub(crate) head: LogHead,
    pub(crate) entries: BTreeMap<u64, Entry>,
}

/// What tasks wait for.
pub(crate) struct Status {
    /// This node, once it has started.
    pub(crate) node: Option<u32>,
    pub(crate) machine: Machine,
    /// The core, while it runs.
    pub(crate) raft: Option<Raft>,
    /// The leader, while this node has contact with it.
    pub(crate) leader: Option<u32>,
    pub(crate) leader_changed_at: Instant,
    /// Why nothing can be written now.
    pub(crate) fault: Option<WriteError>,
    /// Counts the faults, and has the last one also after it has ended.
    pub(crate) last_fault: Option<(u64, WriteError)>,
}

/// When this node last had contact with others.
#[derive(Default)]
pub(crate) struct Contacts {
    /// A request of the leader, or of a candidate that got this node's vote.
    pub(crate) leader: Option<Instant>,
    /// Responses to this node as a leader.
    pub(crate) followers: BTreeMap<u32, Instant>,
    /// Check-ins at this node as a leader.
    pub(crate) callers: BTreeMap<u32, Instant>,
}

/// A change of the log. The default changes nothing, and makes the disk match the memory.
#[derive(Default)]
pub(crate) struct LogChange {
    pub(crate) vote: Option<Vote>,
    pub(crate) purge_through: Option<LogId>,
    pub(crate) truncate_from: Option<u64>,
    pub(crate) append: Vec<Entry>,
}

impl Contacts {
    /// Whether calls to a follower and calls from it have both worked within this time.
    pub(crate) fn has_link(&self, follower: u32, within: Duration) -> bool {
        [&self.followers, &self.callers]
            .iter()
            .all(|times| times.get(&follower).is_some_and(|at| at.elapsed() < within))
    }
}

impl Log {
    pub(crate) fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, entry)| entry.log_id).or(self.head.purged)
    }

    /// The last change of the members after an entry.
    fn members_after(&self, entry: Option<LogId>) -> Option<&Membership> {
        self.entries.range(entry.next_index()..).rev().find_map(|(_, entry)| match &entry.payload {
            EntryPayload::Membership(members) => Some(members),
            EntryPayload::Blank | EntryPayload::Normal(_) => None,
        })
    }
}

impl Status {
    /// Whether this node is the leader, and has applied an entry of its own term.
    pub(crate) fn leads(&self) -> bool {
        self.leader == self.node
    }

    /// Whether this node commits without any other.
    pub(crate) fn leads_alone(&self) -> bool {
        self.node.is_some_and(|node| self.leader == Some(node) && is_only_voter(self.machine.members(), node))
    }

    /// Whether the node has a fault that never ends.
    pub(crate) fn is_stopped(&self) -> bool {
        self.fault.as_ref().is_some_and(|fault| !fault.is_full)
    }
}

impl Member {
    pub(crate) fn load(host: Arc<dyn Host>, options: QuorumOptions, stored: Stored) -> Result<Self, String> {
        let head = stored.head.as_deref().map(decode).transpose()?.unwrap_or_default();
        let progress: Progress = stored.applied.as_deref().map(decode).transpose()?.unwrap_or_default();
        let mut log = Log { head, entries: BTreeMap::new() };
        for bytes in &stored.entries {
            let entry = decode::<Entry>(bytes)?;
            let index = log.last().next_index();
            if entry.log_id.index != index {
                return Err(format!("entry {index} of the metadata log is missing"));
            }
            log.entries.insert(index, entry);
        }
        let last = progress.last;
        let status = WatchedValue::new(Status {
            node: None,
            machine: Machine { progress, state: stored.state },
            raft: None,
            leader: None,
            leader_changed_at: Instant::now(),
            fault: None,
            last_fault: None,
        });
        Ok(Self {
            host,
            options,
            log: Mutex::new(log),
            status,
            contacts: Mutex::default(),
            abstains: AtomicBool::new(false),
            stored: Mutex::new(last),
        })
    }

    pub(crate) fn machine(&self) -> Machine {
        self.status.read(|status| status.machine.clone())
    }

    /// Raft uses the last members in the log, committed or not.
    pub(crate) fn newest_members(&self) -> Membership {
        let machine = self.machine();
        let log = self.log.lock();
        log.members_after(machine.progress.last).unwrap_or(machine.members()).clone()
    }

    pub(crate) fn raft(&self) -> Option<Raft> {
        self.status.read(|status| status.raft.clone())
    }

    pub(crate) fn set_machine(&self, machine: Machine) {
        self.host.publish(&machine.state);
        self.status.modify(|status| status.machine = machine);
        self.host.notify();
    }

    pub(crate) fn set_leader(&self, leader: Option<u32>) {
        if self.status.read(|status| status.leader != leader) {
            self.status.modify(|status| (status.leader, status.leader_changed_at) = (leader, Instant::now()));
            self.host.notify();
        }
    }

    /// Waits until the state includes an entry.
    pub(crate) async fn applied(&self, entry: Option<LogId>) -> Result<(), WriteError> {
        let applied = self.status.wait_for(|status| match status.machine.progress.last.index() >= entry.index() {
            true => Some(Ok(())),
            false => status.fault.clone().map(Err),
        });
        applied.await
    }

    /// Ends all work of this node.
    pub(crate) fn stop(&self, reason: &str) {
        self.set_fault(Some(WriteError { reason: reason.to_owned(), is_full: false }));
    }

    /// Stops for a reason that the process must report.
    pub(crate) fn fail(&self, reason: String) {
        self.stop(&reason);
        self.host.fail(reason);
    }

    fn set_fault(&self, fault: Option<WriteError>) {
        self.status.modify(|status| {
            if status.is_stopped() {
                return;
            }
            if let Some(fault) = &fault {
                let count = status.last_fault.as_ref().map_or(0, |(count, _)| *count);
                (status.raft, status.last_fault) = (None, Some((count + 1, fault.clone())));
            }
            status.fault = fault;
        });
    }

    /// Ends the fault of a full disk, if it has space again.
    pub(crate) async fn repair(self: &Arc<Self>) -> Result<(), WriteError> {
        match self.status.read(|status| status.fault.clone()) {
            None => Ok(()),
            Some(fault) if fault.is_full => self.write(LogChange::default()).await,
            Some(fault) => Err(fault),
        }
    }

    pub(crate) async fn write(self: &Arc<Self>, change: LogChange) -> Result<(), WriteError> {
        let member = self.clone();
        run_blocking(move || member.write_blocking(change)).await
    }

    /// Changes the log on the disk, and then in memory. The next write removes what a failed one may have left.
    pub(crate) fn write_blocking(&self, change: LogChange) -> Result<(), WriteError> {
        let mut stored = self.stored.lock();
        if let Some(fault) = self.status.read(|status| status.fault.clone()).filter(|fault| !fault.is_full) {
            return Err(fault);
        }
        let (old, end) = {
            let log = self.log.lock();
            (log.head, log.last().next_index())
        };
        let head = LogHead { vote: change.vote.or(old.vote), purged: change.purge_through.or(old.purged) };
        let Machine { progress, state } = self.machine();
        let mut write = Write {
            head: encode(&head),
            keep: head.purged.next_index()..change.truncate_from.unwrap_or(end),
            entries: change.append.iter().map(|entry| (entry.log_id.index, encode(entry))).collect(),
            state: (progress.last != *stored).then(|| (encode(&progress), state)),
        };
        let mut written = self.host.write(&write);
        // The state can wait while the log has its entries. The little space may be enough for a command that frees
        // more.
        if written.as_ref().is_err_and(|error| error.is_full) && *stored >= head.purged && write.state.take().is_some()
        {
            written = self.host.write(&write);
        }
        if written.is_ok() {
            if write.state.is_some() {
                *stored = progress.last;
            }
            let mut log = self.log.lock();
            log.head = head;
            log.entries = log.entries.split_off(&write.keep.start);
            log.entries.split_off(&write.keep.end);
            log.entries.extend(change.append.into_iter().map(|entry| (entry.log_id.index, entry)));
        }
        self.set_fault(written.clone().err());
        written
    }
}
