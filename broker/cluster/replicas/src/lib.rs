//! Replication between nodes: followers fetch in lanes, leaders answer from sessions, and both propose changes of the
//! in-sync sets.
//!
//! Only partitions with more than one replica are known here, so a single node does no work for this. Not here: what a
//! replica does with its log (`levada_partition`), and which replicas this node has (the engine's reconciler).

mod fetch;
mod lane;
mod proposals;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use levada_membership::Metadata;
use levada_metadata::PartitionImage;
use levada_model::NodeId;
use levada_partition::{LogDirectory, Partition, PartitionKey};
use levada_peers::PeerClient;
use levada_threads::{WatchedValue, boxed};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use fetch::LaneKind;
use lane::{Lane, Throttle};
use session::Sessions;

pub use fetch::FetchCall;

/// The replicas of this node that have others.
pub struct Replicas {
    directory: Arc<LogDirectory>,
    metadata: Arc<dyn Metadata>,
    peers: Arc<PeerClient>,
    state: Mutex<State>,
    /// Counts the changes of `state`, and of the roles of its replicas.
    assignments: WatchedValue<u64>,
    sessions: Sessions,
    /// When the last fetch of each follower's lane arrived.
    fetched_at: Mutex<BTreeMap<(NodeId, LaneKind), Instant>>,
    next_serial: AtomicU64,
    throttle: Throttle,
}

/// What replication has done on this node since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicationStats {
    /// Replicas here that follow a leader and are not in sync now.
    pub catching_up: u64,
    /// Bytes of batches copied from leaders.
    pub copied_bytes: u64,
    /// Cuts of logs that had diverged from their leader's.
    pub truncations: u64,
    /// Copies that began again at their leader's log start.
    pub restarts: u64,
    /// Damaged copies that were replaced.
    pub resignations: u64,
    /// Followers that joined the in-sync set of a leader here.
    pub isr_expands: u64,
    /// The number of followers that left the in-sync set.
    pub isr_shrinks: u64,
    /// Unclean elections that a replica of this node has won.
    pub unclean_elections: u64,
}

#[derive(Default)]
struct State {
    replicas: BTreeMap<PartitionKey, Replica>,
    /// Two for each node that has led a replica of this one.
    lanes: BTreeMap<(NodeId, LaneKind), Arc<Lane>>,
    /// Lanes without a task.
    new_lanes: Vec<Arc<Lane>>,
}

#[derive(Clone)]
struct Replica {
    partition: Arc<Partition>,
    row: Arc<PartitionImage>,
    is_internal: bool,
    lane: Option<Arc<Lane>>,
}

impl Replicas {
    /// `catch_up_bytes_per_second` limits all copies that are not in sync together.
    pub fn new(
        directory: Arc<LogDirectory>,
        metadata: Arc<dyn Metadata>,
        peers: Arc<PeerClient>,
        catch_up_bytes_per_second: Option<u64>,
    ) -> Self {
        Self {
            directory,
            metadata,
            peers,
            state: Mutex::default(),
            assignments: WatchedValue::default(),
            sessions: Sessions::default(),
            fetched_at: Mutex::default(),
            next_serial: AtomicU64::new(1),
            throttle: Throttle::new(catch_up_bytes_per_second),
        }
    }

    /// Fetches and proposes until the future is dropped.
    #[boxed]
    pub async fn run(self: Arc<Self>) {
        let mut tasks = JoinSet::new();
        tasks.spawn(proposals::run(self.clone()));
        loop {
            let lane = self.assignments.wait_for(|_| self.state.lock().new_lanes.pop()).await;
            tasks.spawn(lane.run(self.clone()));
        }
    }

    /// Notes the rows from which replicas of one topic have just taken their roles.
    pub fn assign(&self, is_internal: bool, assigned: Vec<(Arc<Partition>, Arc<PartitionImage>)>) {
        let node = self.metadata.node();
        let mut state = self.state.lock();
        for (partition, row) in assigned {
            let key = partition.key();
            // First, so that two lanes never fetch it.
            state.remove(key);
            if row.replicas.len() > 1 {
                let kind = if row.isr.contains(&node) { LaneKind::InSync } else { LaneKind::CatchingUp };
                let lane = row.leader.filter(|leader| *leader != node).map(|leader| state.lane(leader, kind));
                if let Some(lane) = &lane {
                    lane.add(partition.clone());
                }
                state.replicas.insert(key, Replica { partition, row, is_internal, lane });
            }
        }
        drop(state);
        self.assignments.modify(|count| *count += 1);
    }

    /// Forgets a replica that is closed.
    pub fn remove(&self, partition: &Partition) {
        self.state.lock().remove(partition.key());
    }

    /// What replication has done since the start.
    pub fn stats(&self) -> ReplicationStats {
        let counters = self.directory.counters();
        let state = self.state.lock();
        let catching_up = state.lanes.iter().filter(|((_, kind), _)| *kind == LaneKind::CatchingUp);
        ReplicationStats {
            catching_up: catching_up.map(|(_, lane)| lane.len() as u64).sum(),
            copied_bytes: counters.copied_bytes.get(),
            truncations: counters.truncations.get(),
            restarts: counters.restarts.get(),
            resignations: counters.resignations.get(),
            isr_expands: counters.isr_expands.get(),
            isr_shrinks: counters.isr_shrinks.get(),
            unclean_elections: counters.unclean_elections.get(),
        }
    }

    /// The limit of the running rebalance. It is lifted while a partition lacks a replica that this node copies.
    fn rebalance_limit(&self) -> Option<u64> {
        let limit = self.metadata.image().running_rebalance()?.bytes_per_second;
        let node = self.metadata.node();
        let state = self.state.lock();
        let mut copying = state.replicas.values().map(|replica| &replica.row).filter(|row| !row.isr.contains(&node));
        copying
            .all(|row| row.replicas.iter().all(|node| row.isr.contains(node) || row.adding.contains(node)))
            .then_some(limit)
    }
}

impl State {
    fn remove(&mut self, key: PartitionKey) {
        if let Some(lane) = self.replicas.remove(&key).and_then(|replica| replica.lane) {
            lane.remove(key);
        }
    }

    fn lane(&mut self, leader: NodeId, kind: LaneKind) -> Arc<Lane> {
        let lane = self.lanes.entry((leader, kind)).or_insert_with(|| {
            let lane = Arc::new(Lane::new(leader, kind));
            self.new_lanes.push(lane.clone());
            lane
        });
        lane.clone()
    }
}
