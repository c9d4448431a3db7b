//! Which nodes can call each other, as one node observes it, and which nodes stay in service because of that.
//!
//! Any node may call any leader, so the live nodes must be fully connected. The controller keeps one end of each broken
//! link out of service. A wrong decision costs a failover, never a record.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{CollectTree, NodeId, Tick};
use serde::{Deserialize, Serialize};

/// A link between other nodes must work this many times longer to be repaired than it must fail to break. A report
/// shows a new failure only after the ping's timeout, and each false repair returns a node to service.
const REPAIR_FACTOR: u64 = 3;

/// The links that one node observes: its own, and those of the nodes that it can call.
#[derive(Clone, Debug)]
pub struct Links {
    node: NodeId,
    /// A link breaks when all pings over this time fail.
    settle_ms: u64,
    /// The faults by caller and receiver. A link that works has no entry.
    faults: BTreeMap<(NodeId, NodeId), LinkFault>,
    /// The last [`LinkReport::majority`] of each node that this one can call.
    majorities: BTreeMap<NodeId, Vec<NodeId>>,
}

/// A node's response to a ping.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkReport {
    /// The nodes that did not respond to its last ping.
    pub unreachable: Vec<NodeId>,
    /// A fully connected majority of the voters to which it belongs. Empty if it knows none.
    pub majority: Vec<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkFault {
    /// All pings have failed since this time. The link still counts as working.
    Failing(Tick),
    Broken,
    /// All pings have succeeded since this time. The link still counts as broken.
    Recovering(Tick),
}

impl Links {
    /// Begins with links that all work.
    pub fn new(node: NodeId, settle_ms: u64) -> Self {
        Self { node, settle_ms, faults: BTreeMap::new(), majorities: BTreeMap::new() }
    }

    /// Notes the result of a ping. `report` is none if the ping has failed.
    pub fn note_ping(&mut self, other: NodeId, report: Option<LinkReport>, now: Tick) {
        self.observe((self.node, other), report.is_some(), now);
        if let Some(LinkReport { unreachable, majority }) = report {
            let mut receivers: BTreeSet<_> = self.faults_of(other).map(|(receiver, _)| receiver).collect_tree();
            receivers.extend(&unreachable);
            for receiver in receivers {
                self.observe((other, receiver), !unreachable.contains(&receiver), now);
            }
            self.majorities.insert(other, majority);
        } else if self.is_broken(self.node, other) {
            self.faults.retain(|(caller, _), _| *caller != other);
            self.majorities.remove(&other);
        }
    }

    /// Forgets the nodes that were removed from the cluster.
    pub fn retain(&mut self, members: &[NodeId]) {
        self.faults.retain(|(caller, receiver), _| members.contains(caller) && members.contains(receiver));
        self.majorities.retain(|node, _| members.contains(node));
    }

    /// This node's response to a ping.
    pub fn report(&self, voters: &[NodeId]) -> LinkReport {
        let failed = self.faults_of(self.node).filter(|(_, fault)| !matches!(fault, LinkFault::Recovering(_)));
        let unreachable = failed.map(|(receiver, _)| receiver).collect();
        let group = self.connected_group(voters);
        let is_majority = self.is_settled() && voters.contains(&self.node) && group.len() * 2 > voters.len();
        LinkReport { unreachable, majority: if is_majority { group } else { Vec::new() } }
    }

    /// Whether no link is about to break or to be repaired. Nodes notice a crash or a repair at different times, and
    /// until all have, a healthy node can look like one end of a broken link.
    pub fn is_settled(&self) -> bool {
        self.faults.values().all(|fault| *fault == LinkFault::Broken)
    }

    /// The caller and the receiver of each broken link whose receiver is known to run.
    pub fn broken(&self) -> Vec<(NodeId, NodeId)> {
        let broken = self.faults.iter().filter(|(_, fault)| **fault == LinkFault::Broken);
        broken.map(|(link, _)| *link).filter(|(_, receiver)| self.is_reached(*receiver)).collect()
    }

    /// The nodes that this node keeps out of service as the controller, although it has links to them. Of two nodes
    /// with equally many broken links, the later one in `members` is excluded.
    pub fn excluded(&self, members: &[NodeId]) -> Vec<NodeId> {
        let group = self.connected_group(members);
        self.neighbours(members).into_iter().filter(|node| !group.contains(node)).collect()
    }

    /// Whether another voter should be the controller: there is a fully connected majority of the voters, and this node
    /// is in none. A controller cannot exclude itself, so it would keep only a minority in service.
    ///
    /// No member of a reported majority abstains, so the one with the newest log can always be elected.
    pub fn should_abstain(&self, voters: &[NodeId]) -> bool {
        let own = self.report(voters).majority;
        let known = self.majorities.values().chain([&own]);
        let connected: Vec<_> = known.flatten().collect();
        self.is_settled() && !connected.is_empty() && !connected.contains(&&self.node)
    }

    /// This node, and as many of `nodes` as can be fully connected with it. The choice is greedy, which finds a largest
    /// group among up to five nodes.
    fn connected_group(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let neighbours = self.neighbours(nodes);
        let mut candidates = neighbours.clone();
        candidates
            .sort_by_cached_key(|node| neighbours.iter().filter(|other| !self.are_linked(*node, **other)).count());
        let mut group = vec![self.node];
        for node in candidates {
            if group.iter().all(|member| self.are_linked(node, *member)) {
                group.push(node);
            }
        }
        group
    }

    fn neighbours(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        nodes.iter().copied().filter(|node| *node != self.node && self.are_linked(self.node, *node)).collect()
    }

    /// Whether the last ping of this node, or of a node that responds to it, has reached `node`.
    fn is_reached(&self, node: NodeId) -> bool {
        let works = |caller, receiver| !self.faults.contains_key(&(caller, receiver));
        works(self.node, node) || self.majorities.keys().any(|other| works(self.node, *other) && works(*other, node))
    }

    fn are_linked(&self, one: NodeId, other: NodeId) -> bool {
        !self.is_broken(one, other) && !self.is_broken(other, one)
    }

    fn is_broken(&self, caller: NodeId, receiver: NodeId) -> bool {
        matches!(self.faults.get(&(caller, receiver)), Some(LinkFault::Broken | LinkFault::Recovering(_)))
    }

    fn faults_of(&self, caller: NodeId) -> impl Iterator<Item = (NodeId, LinkFault)> {
        let faults = self.faults.range((caller, NodeId(0))..=(caller, NodeId(u32::MAX)));
        faults.map(|((_, receiver), fault)| (*receiver, *fault))
    }

    fn observe(&mut self, link: (NodeId, NodeId), works: bool, now: Tick) {
        let (caller, _) = link;
        let repair_ms = if caller == self.node { self.settle_ms } else { self.settle_ms * REPAIR_FACTOR };
        let next = match (self.faults.remove(&link), works) {
            (None | Some(LinkFault::Failing(_)), true) => return,
            (Some(LinkFault::Recovering(since)), true) if now.0 - since.0 >= repair_ms => return,
            (Some(LinkFault::Failing(since)), false) if now.0 - since.0 >= self.settle_ms => LinkFault::Broken,
            (Some(LinkFault::Broken | LinkFault::Recovering(_)), false) => LinkFault::Broken,
            (None, false) => LinkFault::Failing(now),
            (Some(LinkFault::Broken), true) => LinkFault::Recovering(now),
            (Some(changing), _) => changing,
        };
        self.faults.insert(link, next);
    }
}
