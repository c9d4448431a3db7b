//! Which nodes the controller counts as dead. A wrong decision costs a failover, never a record.

use std::collections::BTreeMap;

use levada_model::{CollectTree, Incarnation, NodeId, Tick};

use crate::nodes::Nodes;
use crate::timing::ClusterTiming;

/// A node that has missed this many heartbeats is probed.
const MISSED_HEARTBEATS: u64 = 2;
/// A probed node is dead when it has refused this many connections.
const REFUSED_CONNECTIONS: u32 = 2;

/// What one controller has received from the live nodes since its election.
#[derive(Clone, Debug)]
pub struct Sessions {
    timing: ClusterTiming,
    sessions: BTreeMap<(NodeId, Incarnation), Session>,
    /// The time of the last [`update`](Self::update).
    now: Tick,
}

/// Why a node is dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeathCause {
    /// The node has sent no heartbeat for a whole session.
    Silent,
    /// No process listens at its address.
    Refused,
    /// The node cannot write to its disk.
    Fenced,
    /// The node is the end of a broken link that the controller [excludes](crate::Links::excluded).
    BrokenLink,
}

#[derive(Clone, Copy, Debug, Default)]
struct Session {
    silent_ms: u64,
    /// Whether the session began before the election and is silent since. The node may have died with the last
    /// controller.
    is_inherited: bool,
    refusals: u32,
    is_fenced: bool,
}

impl Sessions {
    /// Begins at the controller's election.
    pub fn new(nodes: &Nodes, timing: ClusterTiming, now: Tick) -> Self {
        let sessions =
            live(nodes).map(|key| (key, Session { is_inherited: true, ..Session::default() })).collect_tree();
        Self { timing, sessions, now }
    }

    /// Follows the image and the time. Call it several times between two heartbeats.
    pub fn update(&mut self, nodes: &Nodes, now: Tick) {
        // A controller that was paused itself could not receive heartbeats.
        let passed_ms = now.0.saturating_sub(self.now.0).min(MISSED_HEARTBEATS * self.timing.heartbeat_ms);
        self.now = now;
        self.sessions.values_mut().for_each(|session| session.silent_ms += passed_ms);
        self.sessions =
            live(nodes).map(|key| (key, self.sessions.get(&key).copied().unwrap_or_default())).collect_tree();
    }

    pub fn on_heartbeat(&mut self, node: NodeId, incarnation: Incarnation, is_fenced: bool) {
        if let Some(session) = self.sessions.get_mut(&(node, incarnation)) {
            *session = Session { is_fenced, ..Session::default() };
        }
    }

    /// Notes that a suspect has refused a connection.
    pub fn on_refused(&mut self, node: NodeId, incarnation: Incarnation) {
        if let Some(session) = self.sessions.get_mut(&(node, incarnation)) {
            session.refusals += 1;
        }
    }

    /// The nodes to which the controller should try to connect.
    pub fn suspects(&self) -> Vec<(NodeId, Incarnation)> {
        let limit_ms = MISSED_HEARTBEATS * self.timing.heartbeat_ms;
        let suspects =
            self.sessions.iter().filter(|(_, session)| session.is_inherited || session.silent_ms >= limit_ms);
        suspects.map(|(key, _)| *key).collect()
    }

    /// The incarnations that should end.
    pub fn dead(&self) -> Vec<(NodeId, Incarnation, DeathCause)> {
        // If no node can write, they stay leaders: clients can still read, and retention can free space.
        let has_writer = self.sessions.values().any(|session| !session.is_fenced);
        let dead = self.sessions.iter().filter_map(|(&(node, incarnation), session)| {
            let cause = match session {
                _ if session.refusals >= REFUSED_CONNECTIONS => DeathCause::Refused,
                _ if session.silent_ms >= self.timing.session_ms => DeathCause::Silent,
                _ if session.is_fenced && has_writer => DeathCause::Fenced,
                _ => return None,
            };
            Some((node, incarnation, cause))
        });
        dead.collect()
    }
}

fn live(nodes: &Nodes) -> impl Iterator<Item = (NodeId, Incarnation)> {
    nodes.members().filter(|(_, node)| node.is_live).map(|(id, node)| (id, node.incarnation))
}
