//! Whether this node still belongs where it runs. A node asks the others at its start, while it has no controller, and
//! while it is a single node with `--join`. The rules and their reasons:
//! `broker/docs/internals/design/cluster.md#who-belongs`.
//!
//! Not here: the question to one node (`standing`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_model::{ClusterId, CollectTree, NodeId};
use levada_threads::join_all;
use tokio::time::{Instant, sleep_until};

use super::Membership;
use super::standing::{Lineage, OtherCluster, Reply, Standing};
use crate::error::NodeFailure;
use crate::metadata::Metadata;

/// A missing controller is reported after this number of election timeouts, so that a usual election raises no alarm.
const ELECTION_TIMEOUTS: u32 = 2;

/// This node before a round of greetings.
struct Situation {
    cluster: ClusterId,
    node: NodeId,
    is_ready: bool,
    is_secured: bool,
    shape: ClusterShape,
}

enum ClusterShape {
    /// The cluster has never had another node. This node may serve if it is listed first, or if another node has asked
    /// to join it.
    Single { may_serve: bool },
    /// The other nodes were removed, for example by a recovery.
    Last,
    /// The cluster has other members. The addresses are those of all nodes that have ever joined, and of the voters.
    Among { has_controller: bool, addresses: BTreeSet<String>, voters: Vec<String> },
}

/// What follows from a round of greetings.
#[derive(Debug, PartialEq)]
enum Verdict {
    Continue,
    /// The node is not ready, for this reason.
    Wait(String),
    Stop(NodeFailure),
}

impl Membership {
    /// Whether this node is its own quorum, and so must greet the other members and the nodes of `--join` before it
    /// serves.
    pub fn needs_confirmation(&self) -> bool {
        let is_own_quorum = self.is_only_member() || self.metadata.quorum.is_only_voter(self.metadata.node());
        is_own_quorum && !self.other_addresses().is_empty()
    }

    /// Waits until a round of greetings has left no objection. It never returns if the node has failed.
    pub(super) async fn wait_for_confirmation(&self) {
        self.objection.wait_for(|objection| objection.is_none().then_some(())).await;
        if self.metadata.host.failure.read(Option::is_some) {
            std::future::pending().await
        }
    }

    /// Greets the other nodes whenever no controller confirms this one, and logs who the controller is.
    pub(super) async fn watch_controller(self: Arc<Self>) {
        while self.metadata.node() == NodeId(0) {
            self.pause().await;
        }
        let node = self.metadata.node();
        let mut warn_at = None;
        while !self.node.is_closing() {
            let next_round = self.after(1);
            self.greet_all().await;
            // A single node is its own controller, which confirms nothing.
            let is_open = self.metadata.image().was_always_alone() || self.objection.read(Option::is_some);
            if self.needs_confirmation() && is_open {
                sleep_until(next_round).await;
                continue;
            }
            while let Some(controller) = self.metadata.controller() {
                self.set_objection(None);
                if !self.metadata.image().was_always_alone() {
                    tracing::info!(%node, %controller, "the node has a controller");
                }
                if !self.wait_until(|| self.metadata.controller() != Some(controller)).await {
                    return;
                }
                warn_at = Some(self.after(ELECTION_TIMEOUTS));
            }
            if warn_at.take_if(|at| *at <= Instant::now()).is_some() && self.objection.read(Option::is_none) {
                tracing::warn!(%node, reason = %self.metadata.no_quorum(), "the node has lost its controller");
            }
            sleep_until(next_round).await;
            if self.metadata.controller().is_none() {
                self.refresh_keys().await;
            }
        }
    }

    /// The addresses of the other members, and those of `--join`.
    pub(super) fn other_addresses(&self) -> BTreeSet<String> {
        let image = self.metadata.image();
        let options = &self.metadata.host.options;
        let members = image.nodes.members().filter(|(node, _)| *node != self.metadata.node());
        let addresses = members.map(|(_, node)| &node.details.address).chain(&options.join);
        addresses.filter(|address| **address != options.advertise).cloned().collect_tree()
    }

    async fn greet_all(&self) {
        let mut situation = self.situation();
        let addresses = self.other_addresses();
        let greeted = join_all(addresses.iter().map(|address| self.greet(address))).await;
        let mut replies = BTreeMap::new();
        let mut controllers = BTreeSet::new();
        for (address, (reply, controller)) in addresses.iter().zip(greeted) {
            replies.insert(address.as_str(), reply);
            controllers.extend(controller);
        }
        for controller in controllers.difference(&addresses) {
            self.greet(controller).await;
        }
        if let ClusterShape::Single { may_serve } = &mut situation.shape {
            let options = &self.metadata.host.options;
            let first = options.join.first().and_then(|first| replies.get(first.as_str()));
            let is_first = matches!(first, None | Some(Reply::Itself));
            *may_serve = is_first || self.has_joiner.load(Ordering::Acquire);
        }
        match situation.judge(&replies) {
            Verdict::Continue => self.set_objection(None),
            Verdict::Wait(reason) => self.set_objection(Some(reason)),
            Verdict::Stop(failure) => self.fail(failure),
        }
    }

    fn situation(&self) -> Situation {
        let image = self.metadata.image();
        let shape = if !self.is_only_member() {
            let voters = self.metadata.voters().into_iter().filter_map(|voter| image.nodes.get(voter));
            ClusterShape::Among {
                has_controller: self.metadata.controller().is_some(),
                addresses: image.nodes.0.values().map(|node| node.details.address.clone()).collect(),
                voters: voters.map(|node| node.details.address.clone()).collect(),
            }
        } else if image.was_always_alone() {
            ClusterShape::Single { may_serve: false }
        } else {
            ClusterShape::Last
        };
        Situation {
            cluster: self.own_cluster(),
            node: self.metadata.node(),
            is_ready: self.node.is_ready(),
            is_secured: image.trust.nodes.is_required,
            shape,
        }
    }

    pub(super) fn is_only_member(&self) -> bool {
        self.metadata.image().nodes.members().map(|(node, _)| node).eq([self.metadata.node()])
    }

    fn set_objection(&self, objection: Option<String>) {
        let earlier = self.objection.modify(|own| std::mem::replace(own, objection.clone()));
        if let Some(reason) = objection.filter(|reason| earlier.as_ref() != Some(reason)) {
            tracing::warn!(node = %self.metadata.node(), %reason, "the node is not ready");
        }
    }
}

impl Situation {
    fn judge(&self, replies: &BTreeMap<&str, Reply>) -> Verdict {
        let mut objections = Vec::new();
        for (address, reply) in replies {
            match reply {
                Reply::Proved(standing) => match self.judge_standing(address, *standing, replies) {
                    Verdict::Continue => (),
                    Verdict::Wait(reason) => objections.push(reason),
                    stop @ Verdict::Stop(_) => return stop,
                },
                Reply::Unproved(standing) => {
                    let reason = match self.judge_standing(address, *standing, replies) {
                        Verdict::Continue => continue,
                        Verdict::Wait(reason) => reason,
                        Verdict::Stop(failure) => failure.to_string(),
                    };
                    objections.push(format!(
                        "{address} has no known key and no join secret in common with this node, and says: {reason}"
                    ));
                }
                Reply::Forbidden(_) if self.ignores_rejections() => (),
                Reply::Forbidden(reason) => objections.push(format!("{address} rejects this node: {reason}")),
                Reply::Itself | Reply::Silent(_) => (),
            }
        }
        match (&self.shape, objections.into_iter().next()) {
            (ClusterShape::Among { has_controller, .. }, _)
                if *has_controller || members_in(replies).next().is_some() =>
            {
                Verdict::Continue
            }
            (_, Some(objection)) => Verdict::Wait(objection),
            (ClusterShape::Single { may_serve: false }, None) => Verdict::Wait(describe_silence(replies)),
            (_, None) => Verdict::Continue,
        }
    }

    /// What follows from one reply, if it is true.
    fn judge_standing(&self, address: &str, standing: Standing, replies: &BTreeMap<&str, Reply>) -> Verdict {
        let other = match standing {
            Standing::Member { .. } => return Verdict::Continue,
            Standing::Removed { successor } => return Verdict::Stop(NodeFailure::of_removal(self.node, successor)),
            Standing::Foreign(other) => other,
        };
        let failure = NodeFailure::OtherCluster { own: self.cluster, address: address.to_owned(), other: other.id };
        let wait = Verdict::Wait(format!(
            "{address} is a node of another cluster, {}; this data directory belongs to cluster {}; stop the node with the \
             wrong data directory",
            other.id, self.cluster
        ));
        let is_larger = !other.is_single && other.lineage != Lineage::Earlier;
        match &self.shape {
            ClusterShape::Single { .. } if other.is_working && (is_larger || !self.is_ready) => Verdict::Stop(failure),
            ClusterShape::Single { .. } if is_larger => wait,
            ClusterShape::Last if other.is_working && !other.is_single && !self.is_ready => Verdict::Stop(failure),
            ClusterShape::Single { .. } | ClusterShape::Last => Verdict::Continue,
            ClusterShape::Among { has_controller, addresses, voters } => {
                let has_quorum = *has_controller || members_in(replies).any(|has_controller| has_controller);
                // A machine of this cluster that was started once without `--join`.
                let is_stray = other.is_single && addresses.contains(address);
                let taken = voters.iter().filter(|voter| belongs_to(replies.get(voter.as_str()), &other)).count();
                let is_lost = taken * 2 > voters.len() || (!self.is_ready && members_in(replies).next().is_none());
                let has_ended = other.lineage == Lineage::Later || (is_lost && !is_stray);
                if other.is_working && has_ended && !has_quorum { Verdict::Stop(failure) } else { wait }
            }
        }
    }

    /// Whether this node ignores rejected calls. Without TLS, an empty node with a wrong secret rejects a call as a
    /// cluster would, and that must not make a growing node unready.
    fn ignores_rejections(&self) -> bool {
        self.is_ready && !self.is_secured && matches!(self.shape, ClusterShape::Single { .. })
    }
}

/// For each member that has responded, whether it has a controller.
fn members_in(replies: &BTreeMap<&str, Reply>) -> impl Iterator<Item = bool> {
    replies.values().filter_map(|reply| match reply {
        Reply::Proved(Standing::Member { has_controller }) => Some(*has_controller),
        _ => None,
    })
}

fn belongs_to(reply: Option<&Reply>, cluster: &OtherCluster) -> bool {
    matches!(reply, Some(Reply::Proved(Standing::Foreign(other))) if other.id == cluster.id)
}

fn describe_silence(replies: &BTreeMap<&str, Reply>) -> String {
    let reasons = replies.iter().map(|(address, reply)| match reply {
        Reply::Silent(reason) => format!("{address}: {reason}"),
        Reply::Itself => format!("{address}: it is this node"),
        _ => format!("{address}: it does not belong to this cluster"),
    });
    format!(
        "this data directory is a cluster of one node, and no node of --join has confirmed it ({}); start those nodes, or, if \
         this node begins the cluster, list it first in --join",
        reasons.collect::<Vec<_>>().join("; ")
    )
}
