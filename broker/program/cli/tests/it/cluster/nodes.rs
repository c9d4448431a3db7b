//! The processes of a cluster. Their numbers are their ids if they are first started in order.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use levada_api::Cluster;
use levada_harness::patiently;
use rustix::process::Signal;
use tempfile::TempDir;

use crate::module_proofs::broker::Broker;
use crate::program::{
    PATIENCE, Printed, ReservedPort, Running, Server, http_client, program, run, slowly, tolerate_slow_syncs,
    write_file,
};

const NODES_MAX: usize = 4;
/// How much of each node's log a failed test shows.
const LOG_LINES_SHOWN: usize = 60;

/// Nodes with their ports, directories and logs. They have a join secret, as in the manual; a flag can name another
/// one.
pub(crate) struct Nodes {
    running: BTreeMap<u32, Broker>,
    /// Further flags for each start of a node.
    pub(crate) flags: BTreeMap<u32, String>,
    /// The `--join` of all nodes. Without it, a node gets the running ones.
    pub(crate) listed: Vec<u32>,
    has_join_secret: bool,
    is_patient: bool,
    ports: [ReservedPort; NODES_MAX],
    root: TempDir,
}

impl Nodes {
    /// No node runs yet.
    pub(super) fn new() -> Self {
        let ports = std::array::from_fn(|_| ReservedPort::new());
        let root = TempDir::new().expect("a directory");
        write_file(&root.path().join("join-secret"), "the-join-secret-of-all-nodes-0123456789");
        Self {
            running: BTreeMap::new(),
            flags: BTreeMap::new(),
            listed: Vec::new(),
            has_join_secret: true,
            is_patient: false,
            ports,
            root,
        }
    }

    /// Like [`new`](Self::new), but the nodes treat a slow node or disk as failed only after [`PATIENCE`]. They still
    /// notice a stop or a kill at once.
    pub(crate) fn patient() -> Self {
        let mut nodes = Self::new();
        nodes.is_patient = true;
        nodes
    }

    /// The nodes then call each other without TLS, until the cluster is secured.
    pub(super) fn without_join_secret(mut self) -> Self {
        self.has_join_secret = false;
        self
    }

    /// Starts nodes 1 to 3, and waits until all of them vote.
    pub(super) async fn with_three(mut self) -> Self {
        (1..=3).for_each(|node| self.start(node));
        self.until("all vote", |cluster| cluster.nodes.iter().filter(|node| node.voter).count() == 3).await;
        self
    }

    pub(crate) fn address(&self, node: u32) -> SocketAddr {
        self.ports[node as usize - 1].address()
    }

    /// A path in the test's directory. The number of a node is the name of its data directory.
    pub(crate) fn path(&self, name: impl ToString) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    pub(crate) fn at(&self, node: u32) -> &Broker {
        &self.running[&node]
    }

    /// Runs a command at a node. Spaces separate its arguments.
    pub(super) fn levada(&self, node: u32, line: &str) -> Printed {
        self.at(node).server.levada(&line.split(' ').collect::<Vec<_>>())
    }

    /// Starts a command at a node.
    pub(super) fn spawn(&self, node: u32, line: &str) -> Running {
        Running::start(&mut self.at(node).server.command(&line.split(' ').collect::<Vec<_>>()))
    }

    /// The command that starts a node.
    pub(super) fn command(&self, node: u32) -> Command {
        let mut command = program();
        command.args(["serve", "--output=json", "--log-level=info,levada::access=error", "--data-dir"]);
        command.arg(self.path(node)).arg(format!("--listen={}", self.address(node)));
        let joined = if self.listed.is_empty() { self.running.keys().copied().collect() } else { self.listed.clone() };
        command.args(joined.iter().map(|other| format!("--join={}", self.address(*other))));
        command.args(self.flags.get(&node).into_iter().flat_map(|flags| flags.split(' ')));
        if self.has_join_secret {
            command.env("LEVADA_JOIN_SECRET_FILE", self.path("join-secret"));
        }
        if self.is_patient {
            tolerate_slow_syncs(&mut command).env("LEVADA_NODE_TIMEOUT_MS", PATIENCE.as_millis().to_string());
        }
        command.stderr(File::options().create(true).append(true).open(self.log_path(node)).expect("a log"));
        command
    }

    /// Starts a node, and waits until it is ready.
    pub(crate) fn start(&mut self, node: u32) {
        let server = Server::when_ready(Running::start(&mut self.command(node)), &self.path(node));
        self.running.insert(node, Broker::of(server));
    }

    /// Starts a node whose time of day is 30 days ahead, and waits until it is ready. libfaketime hangs with jemalloc.
    pub(crate) fn start_a_month_ahead(&mut self, node: u32) {
        const SOURCE: &str = "#include <sys/syscall.h>
            #include <time.h>
            #include <unistd.h>
            int clock_gettime(clockid_t clock, struct timespec *time) {
                int result = syscall(SYS_clock_gettime, clock, time);
                if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += 30 * 86400;
                return result;
            }";
        let library = self.path("a-month-ahead.so");
        run(Command::new("cc").args(["-shared", "-fPIC", "-xc", "-", "-o"]).arg(&library), SOURCE.as_bytes()).ok();
        let running = Running::start(self.command(node).env("LD_PRELOAD", library));
        self.running.insert(node, Broker::of(Server::when_ready(running, &self.path(node))));
    }

    /// Starts members of a cluster that need each other for a quorum, and waits until they are ready.
    pub(crate) fn start_together(&mut self, nodes: &[u32]) {
        let unlisted = nodes.iter().filter(|node| !self.listed.contains(node));
        let joins: Vec<_> = unlisted.map(|node| format!("--join={}", self.address(*node))).collect();
        let started: Vec<_> = nodes.iter().map(|node| Running::start(self.command(*node).args(&joins))).collect();
        for (node, running) in nodes.iter().zip(started) {
            self.running.insert(*node, Broker::of(Server::when_ready(running, &self.path(node))));
        }
    }

    /// Starts a node that must not become ready, and waits until it has logged these words.
    pub(super) async fn start_until_logged(&self, node: u32, words: &str) -> Running {
        let before = self.log(node).len();
        let running = Running::start(&mut self.command(node));
        patiently(words, async || self.log(node)[before..].contains(words)).await;
        running
    }

    /// Starts a node that must stop by itself, and returns what it has logged.
    pub(crate) fn start_until_stopped(&self, node: u32) -> String {
        let before = self.log(node).len();
        let mut running = Running::start(&mut self.command(node));
        slowly().block_until("the node stops", || self.log(node)[before..].contains("error: "));
        assert_eq!(running.wait().code(), Some(1));
        self.log(node).split_off(before)
    }

    /// Takes a node out of the running ones, without ending it.
    pub(super) fn take(&mut self, node: u32) -> Server {
        self.running.remove(&node).expect("it runs").server
    }

    pub(crate) fn kill(&mut self, node: u32) {
        self.take(node).running.signal(Signal::KILL);
    }

    /// Kills a node while all are in sync, and waits until the others know that it is dead.
    pub(super) async fn fail_over(&mut self, node: u32) {
        self.wait_until_in_sync();
        self.kill(node);
        self.until("the node is dead", |cluster| !cluster.nodes[node as usize - 1].alive).await;
    }

    pub(crate) fn stop(&mut self, node: u32) {
        assert!(self.take(node).terminate().0.success(), "node {node} shuts down cleanly");
    }

    /// Waits until each running node has reported a condition. A report with a warning may be old, and does not count.
    pub(super) async fn until(&self, what: &str, is_true: impl Fn(&Cluster) -> bool) {
        for broker in self.running.values() {
            patiently(what, async || {
                broker.client.cluster().await.is_ok_and(|cluster| cluster.warning.is_none() && is_true(&cluster))
            })
            .await;
        }
    }

    /// Waits until the metrics of each running node name a partition with a condition, and count it.
    pub(super) async fn until_metrics_show(&self, topic: &str, partition: u32, condition: &str) {
        let labels = format!(r#"topic="{topic}",partition="{partition}",condition="{condition}""#);
        for node in self.running.keys() {
            patiently(&labels, async || {
                let metrics = self.metrics(*node).await;
                let count = metrics.matches(&format!(r#"condition="{condition}""#)).count();
                metrics.contains(&format!("levada_partition_condition{{{labels}}} 1\n"))
                    && metrics.contains(&format!("levada_partitions_{condition} {count}\n"))
            })
            .await;
        }
    }

    /// Waits as an operator does.
    pub(super) fn wait_until_in_sync(&self) {
        for node in self.running.keys() {
            self.levada(*node, &format!("cluster describe --wait {}", PATIENCE.as_secs())).ok();
        }
    }

    pub(super) async fn metrics(&self, node: u32) -> String {
        let response = http_client().get(format!("{}/metrics", self.at(node).server.url)).send().await;
        response.expect("a response").text().await.expect("a page")
    }

    pub(super) fn log(&self, node: u32) -> String {
        fs::read_to_string(self.log_path(node)).unwrap_or_default()
    }

    fn log_path(&self, node: u32) -> PathBuf {
        self.path(format!("{node}.log"))
    }
}

impl Drop for Nodes {
    #[expect(clippy::print_stderr, reason = "it is the report of a test")]
    fn drop(&mut self) {
        for node in (1..).take(NODES_MAX) {
            let log = self.log(node);
            if std::thread::panicking() {
                let earlier = log.lines().count().saturating_sub(LOG_LINES_SHOWN);
                log.lines().skip(earlier).for_each(|line| eprintln!("node {node}: {line}"));
            } else {
                assert!(!log.contains("panicked"), "node {node}: {log}");
            }
        }
    }
}
