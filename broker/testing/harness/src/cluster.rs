//! The nodes of a simulated cluster: starting and ending them, their disks and clocks, and waiting for their state.
//!
//! Tests name a node by the number of its machine, from 1. That is also its id, until it loses its disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use levada_engine::{ClusterDescription, EngineOptions, PartitionReplicas};
use levada_history::Dice;
use levada_log::{CrashPlan, SimStorage};
use levada_model::{Clock, NodeId, Tick, Timestamp};
use levada_threads::random_id;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::calls::{name, p};
use crate::keys::Keys;
use crate::network::{Call, Calls, Effect, Network, Noise, Process, RuleId, address};
use crate::node::{Bench, Node, OpenNode, START};
use crate::wait::{PATIENCE, Wait};

/// Changes the options of a node at each of its starts.
type Configure = Box<dyn Fn(u32, &mut EngineOptions) + Send + Sync>;

/// A cluster whose nodes have the processors and no other service.
pub type Cluster = ClusterOf<Node>;

/// Whole engines on one thread, with paused time, simulated disks and a simulated network. It runs within `simulate`.
pub struct ClusterOf<N: OpenNode> {
    network: Arc<Network<N>>,
    machines: Arc<Mutex<BTreeMap<u32, Machine<N>>>>,
    configure: Configure,
    begun: Instant,
}

struct Machine<N> {
    disk: SimStorage,
    clock: Arc<MachineClock>,
    process: Option<Process<N>>,
    /// Whether the process serves clients.
    is_ready: bool,
    /// The id of the last process that became ready.
    id: Option<NodeId>,
    pause: Vec<RuleId>,
    /// The node's join secret, which counts only if the options have one.
    join_secret: u32,
}

/// Follows the simulated time.
struct MachineClock {
    begun: Instant,
    jumped_ms: AtomicI64,
}

impl Clock for MachineClock {
    fn now(&self) -> Timestamp {
        Timestamp(START.0 + self.tick().0.cast_signed() + self.jumped_ms.load(Ordering::Relaxed))
    }

    fn tick(&self) -> Tick {
        Tick(self.begun.elapsed().as_millis().try_into().expect("a short test"))
    }
}

/// Starting and ending nodes.
impl<N: OpenNode> ClusterOf<N> {
    pub async fn start(nodes: u32) -> Self {
        Self::start_with(nodes, |_, _| {}).await
    }

    /// Node 1 founds the cluster, and the others join in order. Returns when the voters are complete.
    pub async fn start_with(nodes: u32, configure: impl Fn(u32, &mut EngineOptions) + Send + Sync + 'static) -> Self {
        let cluster = Self::unstarted(0, configure);
        for _ in 0..nodes {
            cluster.add_node().await;
        }
        cluster.in_sync().await;
        cluster
    }

    /// Machines with empty disks, on which no node runs yet.
    pub fn unstarted(machines: u32, configure: impl Fn(u32, &mut EngineOptions) + Send + Sync + 'static) -> Self {
        let network = Arc::new(Network::new(Dice::new(random_seed())));
        let cluster = Self { network, machines: Arc::default(), configure: Box::new(configure), begun: Instant::now() };
        for _ in 0..machines {
            cluster.add_machine();
        }
        cluster
    }

    /// Starts a node on a new machine.
    pub async fn add_node(&self) -> u32 {
        let node = self.add_machine();
        self.restart(node).await;
        node
    }

    /// Adds a machine with an empty disk, on which no node runs yet.
    pub fn add_machine(&self) -> u32 {
        let clock = Arc::new(MachineClock { begun: self.begun, jumped_ms: AtomicI64::new(0) });
        let disk = SimStorage::new(clock.clone());
        let mut machines = self.machines.lock();
        let node = machines.len() as u32 + 1;
        machines.insert(
            node,
            Machine { disk, clock, process: None, is_ready: false, id: None, pause: Vec::new(), join_secret: 0 },
        );
        node
    }

    /// The options of the node's next start, without a transport.
    pub fn options(&self, node: u32) -> EngineOptions {
        let mut options = Bench::on(self.disk(node), "data").options();
        options.clock = self.with(node, |machine| machine.clock.clone());
        options.groups.initial_rebalance_delay = Duration::ZERO;
        options.groups.rebalance_interval = Duration::ZERO;
        options.cluster.advertise = address(node);
        options.cluster.join = self.machines().into_iter().filter(|other| *other != node).map(address).collect();
        (self.configure)(node, &mut options);
        options
    }

    /// Starts a node that is down, and waits until it serves clients. That needs a quorum.
    pub async fn restart(&self, node: u32) {
        self.try_restart(node).await.unwrap_or_else(|error| panic!("node {node} did not start: {error}"));
    }

    /// Restarts like [`restart`](Self::restart). The error says why the node failed, or what it still waits for.
    pub async fn try_restart(&self, node: u32) -> Result<(), String> {
        let started = timeout(PATIENCE, self.launch(node)).await;
        let result = started
            .map_or_else(|_| Err(self.node(node).waiting_for().unwrap_or_default()), |task| task.expect("no panic"));
        result.inspect_err(|_| self.kill(node))
    }

    /// Starts a node that is down. The task ends when the node serves clients, or has failed.
    pub fn launch(&self, node: u32) -> JoinHandle<Result<(), String>> {
        tracing::info!(target: "sim", node, "start");
        let mut options = self.options(node);
        let join_secret = self.with(node, |machine| machine.join_secret);
        let keys = options.cluster.has_join_secret.then(|| Arc::new(Keys::open(&self.disk(node), join_secret)));
        let process = self.network.begin_process(node, keys);
        options.cluster.peers = Some(Arc::new(process.clone()));
        let before = self.with(node, |machine| machine.process.replace(process.clone()));
        assert!(before.is_none(), "node {node} still runs");
        let opened = N::open(options).inspect(|engine| process.serve(engine.clone()));
        let machines = self.machines.clone();
        tokio::spawn(async move {
            let engine = opened.map_err(|error| error.to_string())?;
            process.run(engine.ready()).await.ok_or("it was ended")?.map_err(|failure| failure.to_string())?;
            tracing::info!(target: "sim", node, id = %engine.node_id(), "ready");
            let mut machines = machines.lock();
            let machine = machines.get_mut(&node).expect("machines stay");
            (machine.is_ready, machine.id) = (true, Some(engine.node_id()));
            Ok(())
        })
    }

    /// Kills a node like `kill -9`: what was written stays, with or without fsync.
    pub fn kill(&self, node: u32) {
        self.end(node, "kill", self.disk(node).restart());
    }

    /// All that was not synced is lost.
    pub fn power_cut(&self, node: u32) {
        self.end(node, "power cut", self.disk(node).crash(&CrashPlan::all_lost()));
    }

    /// Cuts a node's power. Random parts of the data without fsync are lost or torn.
    pub fn tearing_power_cut(&self, node: u32) {
        self.end(node, "power cut", self.disk(node).crash(&CrashPlan::seeded(random_seed(), 512)));
    }

    /// Ends the node and gives its machine an empty disk, with which it joins as a new node.
    pub fn lose_disk(&self, node: u32) {
        self.set_disk(node, SimStorage::new(self.with(node, |machine| machine.clock.clone())));
    }

    /// Ends the node and gives its machine another disk.
    pub fn set_disk(&self, node: u32, disk: SimStorage) {
        self.end(node, "other disk", disk);
    }

    /// Gives the node's next starts another join secret. At first all machines have the secret 0.
    pub fn set_join_secret(&self, node: u32, secret: u32) {
        self.with(node, |machine| machine.join_secret = secret);
    }

    /// Stops a node cleanly, like SIGTERM.
    pub async fn stop(&self, node: u32) {
        tracing::info!(target: "sim", node, "stop");
        self.node(node).close().await.expect("the disk works");
        self.kill(node);
    }

    /// Handles of the old engine may be left. They reach neither the new disk nor the network.
    fn end(&self, node: u32, how: &str, disk: SimStorage) {
        tracing::info!(target: "sim", node, "{how}");
        let process = self.with(node, |machine| {
            (machine.disk, machine.is_ready) = (disk, false);
            machine.process.take()
        });
        if let Some(process) = process {
            process.end();
        }
        self.resume(node);
    }

    fn with<T>(&self, node: u32, work: impl FnOnce(&mut Machine<N>) -> T) -> T {
        work(self.machines.lock().get_mut(&node).expect("a machine of the cluster"))
    }
}

/// Faults of links and clocks.
impl<N: OpenNode> ClusterOf<N> {
    /// Holds all messages from and to the node. For the other nodes this is like SIGSTOP, but the node's own timers
    /// run.
    pub fn pause(&self, node: u32) {
        for calls in [Calls::all().from(node), Calls::all().to(node)] {
            let rules = [Effect::Hold, Effect::HoldResponse].map(|effect| self.block(calls, effect));
            self.with(node, |machine| machine.pause.extend(rules));
        }
    }

    pub fn resume(&self, node: u32) {
        self.with(node, |machine| std::mem::take(&mut machine.pause)).into_iter().for_each(|rule| self.lift(rule));
    }

    /// Cuts all links of a node.
    pub fn isolate(&self, node: u32) {
        self.block(Calls::all().from(node), Effect::Lose);
        self.block(Calls::all().to(node), Effect::Lose);
    }

    pub fn cut(&self, one: u32, other: u32) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Loses the calls of `from` to `to`. Calls in the other direction still get their responses.
    pub fn cut_one_way(&self, from: u32, to: u32) {
        self.block(Calls::all().from(from).to(to), Effect::Lose);
    }

    pub fn block(&self, calls: Calls, effect: Effect) -> RuleId {
        self.network.block(calls, effect)
    }

    pub fn lift(&self, rule: RuleId) {
        self.network.lift(rule);
    }

    /// Ends all cuts, pauses and other rules.
    pub fn heal(&self) {
        self.network.lift_all();
    }

    pub fn set_noise(&self, noise: Noise) {
        self.network.set_noise(noise);
    }

    /// Moves the time of day of one machine.
    pub fn jump_clock(&self, node: u32, by_ms: i64) {
        tracing::info!(target: "sim", node, by_ms, "clock jump");
        self.with(node, |machine| machine.clock.jumped_ms.fetch_add(by_ms, Ordering::Relaxed));
    }

    /// Moves the time of day of all running nodes, and waits until they have compared their clocks and use it.
    pub async fn pass_on_all_clocks(&self, by_ms: i64) {
        self.running().into_iter().for_each(|node| self.jump_clock(node, by_ms));
        for node in self.running() {
            let clock = self.with(node, |machine| machine.clock.clone());
            Wait::simulated().until("the node uses its clock", async || self.node(node).now() == clock.now()).await;
        }
    }
}

/// The state of the cluster.
impl<N: OpenNode> ClusterOf<N> {
    /// A node that was started, ready or not.
    pub fn node(&self, node: u32) -> N {
        self.process(node).and_then(|process| process.engine()).unwrap_or_else(|| panic!("node {node} is down"))
    }

    pub fn process(&self, node: u32) -> Option<Process<N>> {
        self.with(node, |machine| machine.process.clone())
    }

    pub fn id(&self, node: u32) -> NodeId {
        self.with(node, |machine| machine.id).expect("the node has joined")
    }

    pub fn disk(&self, node: u32) -> SimStorage {
        self.with(node, |machine| machine.disk.clone())
    }

    /// How many calls of this name all nodes have made.
    pub fn calls(&self, name: &str) -> u64 {
        self.network.count(name)
    }

    /// The time, the call and a digest of each message so far.
    pub fn trace(&self) -> Vec<(Duration, Call, u64)> {
        self.network.trace()
    }

    pub fn machines(&self) -> Vec<u32> {
        self.machines.lock().keys().copied().collect()
    }

    /// The nodes that serve clients.
    pub fn running(&self) -> Vec<u32> {
        self.machines.lock().iter().filter(|(_, machine)| machine.is_ready).map(|(node, _)| *node).collect()
    }

    /// The first running node that is none of these.
    pub fn other_than(&self, nodes: &[u32]) -> u32 {
        self.running().into_iter().find(|node| !nodes.contains(node)).expect("another node runs")
    }

    /// A partition in the image of a node.
    pub fn replicas(&self, node: u32, topic: &str, partition: u32) -> PartitionReplicas {
        self.node(node).describe_cluster().partition(&name(topic), p(partition)).expect("the node knows the partition")
    }

    /// Waits until all reachable nodes name the same reachable leader.
    pub async fn leader(&self, topic: &str, partition: u32) -> u32 {
        let what = format!("leader of {topic}/{partition}");
        self.wait(&|| self.agreed(&what, &|view| view.partition(&name(topic), p(partition))?.leader)).await
    }

    /// Waits until all reachable nodes name the same reachable controller.
    pub async fn controller(&self) -> u32 {
        self.wait(&|| self.agreed("controller", &|view| view.controller)).await
    }

    /// Waits until the started nodes are ready and exactly the reachable ones are live, all their replicas are in sync,
    /// and all their images say so.
    pub async fn in_sync(&self) {
        self.wait(&|| self.check_sync()).await;
    }

    /// Waits until `find` succeeds. Panics with its last error after [`PATIENCE`].
    pub async fn wait<T>(&self, find: &(dyn Fn() -> Result<T, String> + Sync)) -> T {
        let wait = Wait::simulated();
        loop {
            let missing = match find() {
                Ok(found) => return found,
                Err(missing) => missing,
            };
            wait.pause(&format!("this has changed: {missing}")).await;
        }
    }

    /// The running nodes that are neither isolated nor paused.
    fn reachable(&self) -> Vec<u32> {
        self.running().into_iter().filter(|node| !self.network.is_cut_off(*node)).collect()
    }

    fn agreed(&self, what: &str, find: &dyn Fn(&ClusterDescription) -> Option<NodeId>) -> Result<u32, String> {
        let nodes = self.reachable();
        let named: Vec<_> = nodes.iter().map(|node| find(&self.node(*node).describe_cluster())).collect();
        let agreed = nodes.iter().find(|node| named.iter().all(|id| *id == Some(self.id(**node))));
        agreed.copied().ok_or_else(|| format!("as the {what} the nodes {nodes:?} name {named:?}"))
    }

    fn check_sync(&self) -> Result<(), String> {
        let running = self.running();
        if let Some(node) =
            self.machines().into_iter().find(|node| self.process(*node).is_some() && !running.contains(node))
        {
            return Err(format!("node {node} is not ready: {:?}", self.node(node).waiting_for()));
        }
        let controller = self.agreed("controller", &|view| view.controller)?;
        let view = self.node(controller).describe_cluster();
        let live: Vec<_> = self.reachable().into_iter().map(|node| self.id(node)).collect();
        if let Some(node) = view.nodes.iter().find(|node| node.is_live != live.contains(&node.id)) {
            return Err(format!("the nodes {live:?} are reachable, but the controller has {node:?}"));
        }
        let active = view.nodes.iter().filter(|node| node.is_live && !node.is_draining).count();
        if active >= 3 && view.nodes.iter().filter(|node| node.is_voter).count() < 3 {
            return Err(format!("voters are missing: {:?}", view.nodes));
        }
        if let Some(partition) = view.partitions().find(|partition| !is_in_sync(partition, &live)) {
            return Err(format!("not in sync: {partition:?}"));
        }
        let behind = self.reachable().into_iter().find(|node| {
            let own = self.node(*node).describe_cluster();
            own.nodes != view.nodes || own.partitions().ne(view.partitions())
        });
        behind.map_or(Ok(()), |node| Err(format!("the image of node {node} is not the controller's")))
    }
}

impl<N: OpenNode> Drop for ClusterOf<N> {
    fn drop(&mut self) {
        // An engine and its transport refer to each other.
        self.machines().into_iter().filter_map(|node| self.process(node)).for_each(|process| process.end());
    }
}

/// Whether a partition is as far as it can get with these nodes.
fn is_in_sync(partition: &PartitionReplicas, live: &[NodeId]) -> bool {
    let row = &partition.row;
    let is_whole = row.replicas.iter().all(|node| live.contains(node));
    match partition.leader {
        Some(_) => partition.catching_up.is_empty() && !(is_whole && row.is_reassigning()),
        None => !is_whole,
    }
}

/// The next number that follows from the seed of the simulation.
pub fn random_seed() -> u64 {
    random_id().as_u64_pair().0
}
