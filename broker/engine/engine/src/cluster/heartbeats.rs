//! Heartbeats: each node sends them to the controller, which ends the incarnations of dead nodes. A single node sends
//! none.
//!
//! Not here: which links between the nodes work (`links`).

use std::sync::Arc;
use std::time::Duration;

use levada_metadata::Command;
use levada_model::{Incarnation, NodeId};
use levada_node_context::Context;
use levada_peers::{PeerCall, PeerError};
use levada_replication::{DeathCause, Sessions};
use levada_threads::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until};

use super::controller::{controls_others, tick_since};
use super::links::LinkMonitor;

/// How often the controller checks the sessions between two heartbeats.
const CHECKS_PER_HEARTBEAT: u32 = 5;

/// Sends this node's heartbeats and, on the controller, receives those of all nodes.
pub(crate) struct Heartbeats {
    context: Arc<Context>,
    /// The sessions of the nodes, while this node is the controller.
    sessions: Mutex<Option<Sessions>>,
    links: Arc<LinkMonitor>,
}

/// A node reports that it runs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Heartbeat {
    node: NodeId,
    incarnation: Incarnation,
    /// Whether it cannot write to its disk.
    is_fenced: bool,
}

/// The controller's response to a heartbeat.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum HeartbeatResponse {
    Received,
    /// The node must register again.
    IncarnationEnded,
    /// The heartbeat does not count, because the controller cannot call the node, for this reason.
    Unreachable(String),
}

/// A node checks that it can call another one.
#[derive(Serialize, Deserialize)]
pub(crate) struct Ping;

impl PeerCall for Heartbeat {
    const NAME: &'static str = "heartbeat";
    type Response = HeartbeatResponse;
}

impl PeerCall for Ping {
    const NAME: &'static str = "heartbeat-ping";
    type Response = ();
}

impl Heartbeats {
    pub(crate) fn new(context: Arc<Context>, links: Arc<LinkMonitor>) -> Self {
        Self { context, sessions: Mutex::new(None), links }
    }

    /// Starts the tasks of both ends. The node has registered.
    pub(crate) fn start(self: &Arc<Self>) {
        self.context.spawn(self.clone().send_heartbeats());
        self.context.spawn(self.clone().watch_sessions());
    }

    /// Answers a heartbeat. It counts only if the link works in both directions: a node that the controller cannot call
    /// gets no metadata, and must not lead.
    pub(crate) async fn receive(&self, heartbeat: Heartbeat) -> HeartbeatResponse {
        let Heartbeat { node, incarnation, is_fenced } = heartbeat;
        let nodes = self.context.metadata.image().nodes.clone();
        if nodes.is_member(node)
            && let Err(error) = self.ping(node, self.call_timeout() / 2).await
        {
            return HeartbeatResponse::Unreachable(error.to_string());
        }
        if let Some(sessions) = &mut *self.sessions.lock() {
            sessions.on_heartbeat(node, incarnation, is_fenced);
        }
        let has_ended = nodes.get(node).is_some_and(|known| (known.incarnation, !known.is_live) > (incarnation, false));
        // An excluded node would register again at once.
        if has_ended && !self.links.excludes(node) {
            HeartbeatResponse::IncarnationEnded
        } else {
            HeartbeatResponse::Received
        }
    }

    async fn send_heartbeats(self: Arc<Self>) {
        let context = &self.context;
        let mut was_unreachable = false;
        while context.metadata.wait_until(|| needs_heartbeats(context)).await {
            let next = Instant::now() + self.interval();
            let node = context.node();
            let incarnation = context.incarnation();
            let is_fenced = context.directory.fenced().is_some();
            let response = self.send(Heartbeat { node, incarnation, is_fenced }).await;
            match &response {
                Some(HeartbeatResponse::IncarnationEnded) if !is_fenced && !context.is_closing() => {
                    context.metadata.register_again(incarnation).await;
                }
                Some(HeartbeatResponse::Unreachable(reason)) if !was_unreachable => {
                    tracing::warn!(%node, %reason, "the controller cannot call this node; check --advertise and the network");
                }
                _ => (),
            }
            was_unreachable = matches!(response, Some(HeartbeatResponse::Unreachable(_)));
            sleep_until(next).await;
        }
    }

    async fn send(&self, heartbeat: Heartbeat) -> Option<HeartbeatResponse> {
        // The metadata wait for the disk too, so this node may not learn of a new controller.
        if self.context.directory.hung().is_some() {
            self.context.ask_others(&heartbeat, self.call_timeout()).await;
        }
        let controller = self.context.metadata.controller()?;
        if controller == heartbeat.node {
            return Some(self.receive(heartbeat).await);
        }
        self.context.peers.call(controller, &heartbeat, Instant::now() + self.call_timeout()).await.ok()
    }

    #[expect(clippy::disallowed_methods, reason = "a silent node causes no notification")]
    async fn watch_sessions(self: Arc<Self>) {
        let context = &self.context;
        let started = Instant::now();
        while context.metadata.wait_until(|| controls_others(context)).await {
            let sessions = Sessions::new(&context.metadata.image().nodes, context.cluster.timing, tick_since(started));
            *self.sessions.lock() = Some(sessions);
            loop {
                self.probe_suspects(started).await;
                let is_confirmed = self.end_dead_nodes().await;
                sleep(self.interval() / CHECKS_PER_HEARTBEAT).await;
                if !is_confirmed || !controls_others(context) {
                    break;
                }
            }
            *self.sessions.lock() = None;
        }
    }

    async fn probe_suspects(&self, started: Instant) {
        let suspects = self.with_sessions(|sessions| {
            sessions.update(&self.context.metadata.image().nodes, tick_since(started));
            sessions.suspects()
        });
        let probes = suspects.into_iter().map(|(node, incarnation)| async move {
            if matches!(self.ping(node, self.interval()).await, Err(PeerError::Refused)) {
                self.with_sessions(|sessions| sessions.on_refused(node, incarnation));
            }
        });
        join_all(probes).await;
    }

    /// Returns false if this node may no longer be the controller. Then its sessions mean nothing.
    async fn end_dead_nodes(&self) -> bool {
        let metadata = &self.context.metadata;
        if self.dead_nodes().is_empty() {
            return true;
        }
        // A controller that is cut off gets no heartbeats. Its proposals must not reach the next controller.
        if metadata.catch_up().await.is_err() || !controls_others(&self.context) {
            return false;
        }
        for (node, incarnation, cause) in self.dead_nodes() {
            if metadata.propose(Command::EndNode { node, incarnation }).await.is_err() {
                return false;
            }
            tracing::warn!(%node, %incarnation, ?cause, "a node is dead; other replicas take over");
        }
        true
    }

    fn dead_nodes(&self) -> Vec<(NodeId, Incarnation, DeathCause)> {
        let nodes = self.context.metadata.image().nodes.clone();
        let mut dead = self.with_sessions(|sessions| sessions.dead());
        for node in self.links.nodes_to_end() {
            dead.extend(nodes.live_incarnation(node).map(|incarnation| (node, incarnation, DeathCause::BrokenLink)));
        }
        dead
    }

    async fn ping(&self, node: NodeId, timeout: Duration) -> Result<(), PeerError> {
        if node == self.context.node() {
            return Ok(());
        }
        self.context.peers.call(node, &Ping, Instant::now() + timeout).await
    }

    fn with_sessions<T>(&self, call: impl FnOnce(&mut Sessions) -> T) -> T {
        call(self.sessions.lock().as_mut().expect("only the task that has set the sessions calls this"))
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(self.context.cluster.timing.heartbeat_ms)
    }

    /// One lost call must not cost a session.
    fn call_timeout(&self) -> Duration {
        Duration::from_millis(self.context.cluster.timing.session_ms / 3)
    }
}

fn needs_heartbeats(context: &Context) -> bool {
    let nodes = &context.metadata.image().nodes;
    nodes.members().count() > 1 || !nodes.is_live(context.node())
}
