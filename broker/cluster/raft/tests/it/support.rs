//! Members in one simulation: their state is the list of commands, their disks and their network are in memory.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use levada_model::NodeId;
use levada_raft::{Host, Quorum, QuorumOptions, SendError, SendFuture, State, Stored, Write, WriteError};
use levada_threads::{Simulation, random_id};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

pub(crate) const NODES: [u32; 3] = [1, 2, 3];
pub(crate) const KEPT_ENTRIES: u64 = 4;

/// The answer to a command is its place in the list.
struct Commands(Vec<String>);

impl State for Commands {
    fn apply(self: Arc<Self>, command: &str) -> Result<(Arc<dyn State>, String), String> {
        if command == "unknown" {
            return Err("upgrade".to_owned());
        }
        Ok((Arc::new(Self([&self.0[..], &[command.to_owned()]].concat())), self.0.len().to_string()))
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(&self.0).expect("JSON")
    }
}

#[derive(Default)]
pub(crate) struct Machine {
    quorum: Option<Arc<Quorum>>,
    starts: u64,
    head: Option<Vec<u8>>,
    state: Option<(Vec<u8>, Arc<dyn State>)>,
    pub(crate) entries: BTreeMap<u64, Vec<u8>>,
    pub(crate) commands: Vec<String>,
    pub(crate) failure: Option<String>,
    pub(crate) writes: u64,
    pub(crate) snapshots: u64,
    /// The disk is full after this number of writes.
    pub(crate) writes_max: Option<u64>,
    /// The nodes to which its requests are lost.
    pub(crate) cut_to: BTreeSet<u32>,
    /// Whether some of its requests are late and repeated, and some responses lost.
    pub(crate) is_lossy: bool,
}

#[derive(Default)]
pub(crate) struct World(Mutex<BTreeMap<u32, Machine>>);

struct Process {
    world: Weak<World>,
    node: u32,
    start: u64,
}

/// Runs a test with three voters, of which node 1 leads.
pub(crate) fn simulate<T>(seed: u64, test: impl AsyncFnOnce(&Arc<World>) -> T) -> T {
    let _simulation = Simulation::begin(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let world = Arc::<World>::default();
        NODES.into_iter().for_each(|node| world.restart(node));
        pass(10).await;
        world.node(1).set_nodes(&NODES.map(NodeId).into()).await.expect("added");
        world.node(1).set_voters(&NODES.map(NodeId).into()).await.expect("promoted");
        pass(500).await;
        timeout(Duration::from_secs(3_600), test(&world)).await.expect("the test ends")
    })
}

pub(crate) async fn pass(millis: u32) {
    sleep_until(Instant::now() + Duration::from_millis(millis.into())).await;
}

pub(crate) fn below(end: u32) -> u32 {
    random_id().as_fields().0 % end
}

impl World {
    pub(crate) fn machine(&self, node: u32) -> MappedMutexGuard<'_, Machine> {
        MutexGuard::map(self.0.lock(), |machines| machines.entry(node).or_default())
    }

    pub(crate) fn node(&self, node: u32) -> Arc<Quorum> {
        self.machine(node).quorum.clone().expect("it has started")
    }

    /// Cuts the power of a node, and starts it with what it has written.
    pub(crate) fn restart(self: &Arc<Self>, node: u32) {
        let mut machine = self.machine(node);
        machine.quorum.take().inspect(|old| old.stop());
        machine.starts += 1;
        let (applied, state) = machine.state.clone().unzip();
        let state = state.unwrap_or_else(|| Arc::new(Commands(Vec::new())));
        machine.commands = commands(&state);
        let stored =
            Stored { head: machine.head.clone(), entries: machine.entries.values().cloned().collect(), applied, state };
        let start = machine.starts;
        drop(machine);
        let host = Arc::new(Process { world: Arc::downgrade(self), node, start });
        let options = QuorumOptions { kept_entries: KEPT_ENTRIES, ..QuorumOptions::default() };
        let quorum = Quorum::load(host, options, stored).expect("it reads what it wrote");
        if (node, start) == (1, 1) {
            quorum.lead_alone(NodeId(node), &mut Ok).expect("founded");
            quorum.flush().expect("written");
        }
        quorum.start(NodeId(node), start);
        self.machine(node).quorum = Some(Arc::new(quorum));
    }

    pub(crate) fn isolate(&self, node: u32) {
        for other in NODES {
            self.machine(node).cut_to.insert(other);
            self.machine(other).cut_to.insert(node);
        }
    }

    pub(crate) fn heal(&self) {
        for machine in self.0.lock().values_mut() {
            (machine.cut_to, machine.writes_max, machine.is_lossy) = (BTreeSet::new(), None, false);
        }
    }

    /// The commands that all nodes have applied.
    pub(crate) async fn agreed(&self) -> Vec<String> {
        for node in NODES {
            self.node(node).catch_up().await.expect("a quorum");
        }
        let [first, second, third] = NODES.map(|node| self.machine(node).commands.clone());
        assert_eq!([&first, &first], [&second, &third]);
        first
    }

    async fn deliver(self: Arc<Self>, to: u32, request: Vec<Bytes>, delay_ms_max: u32) -> Bytes {
        pass(1 + below(delay_ms_max)).await;
        self.node(to).serve(request).await.expect("it reads the request")
    }
}

impl Process {
    /// Does nothing after the end of this process.
    fn with<T>(&self, work: impl FnOnce(&mut Machine) -> T) -> Option<T> {
        let world = self.world.upgrade()?;
        let mut machine = world.machine(self.node);
        (machine.starts == self.start).then(|| work(&mut machine))
    }
}

impl Host for Process {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        let written = self.with(|machine| {
            if machine.writes_max.is_some_and(|max| machine.writes >= max) {
                return Err(WriteError { reason: "full".to_owned(), is_full: true });
            }
            machine.writes += 1;
            machine.head = Some(write.head.clone());
            machine.state = write.state.clone().or(machine.state.take());
            machine.entries.retain(|index, _| write.keep.contains(index));
            machine.entries.extend(write.entries.clone());
            Ok(())
        });
        written.expect("a stopped quorum does not write")
    }

    fn send(self: Arc<Self>, to: NodeId, request: Vec<Bytes>, deadline: Instant) -> SendFuture {
        Box::pin(async move {
            let link = self.with(|machine| (machine.cut_to.contains(&to.0), machine.is_lossy));
            if let Some((is_cut, is_lossy)) = link
                && !is_cut
                && let Some(world) = self.world.upgrade()
            {
                let is_repeated = is_lossy && below(4) == 0;
                if is_repeated {
                    tokio::spawn(world.clone().deliver(to.0, request.clone(), 3_000));
                }
                let response = timeout_at(deadline, world.deliver(to.0, request, 5)).await;
                // HTTP never repeats a request that got a response, so a sender may rely on a rejection.
                if let Ok(response) = response
                    && !is_repeated
                    && (!is_lossy || below(8) != 0)
                {
                    return Ok(response);
                }
            }
            sleep_until(deadline).await;
            Err(SendError { possible: true })
        })
    }

    fn decode(&self, snapshot: &[u8]) -> Result<Arc<dyn State>, String> {
        self.with(|machine| machine.snapshots += 1);
        Ok(Arc::new(Commands(serde_json::from_slice(snapshot).expect("JSON"))))
    }

    fn publish(&self, state: &Arc<dyn State>) {
        self.with(|machine| machine.commands = commands(state));
    }

    fn notify(&self) {}

    fn fail(&self, reason: String) {
        self.with(|machine| machine.failure = machine.failure.take().or(Some(reason)));
    }
}

fn commands(state: &Arc<dyn State>) -> Vec<String> {
    let state: &dyn Any = &**state;
    state.downcast_ref::<Commands>().expect("the only state").0.clone()
}
