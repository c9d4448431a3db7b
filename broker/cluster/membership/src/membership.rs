//! A node's life in the cluster: it joins, registers, hands its work over when it stops, or learns that it must not
//! continue.
//!
//! Not here: heartbeats and what the controller does about replicas (the engine).

mod calls;
mod confirmation;
mod copies;
mod founding;
mod keys;
mod lost;
mod migration;
mod standing;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use levada_metadata::Command;
use levada_model::{ClusterId, CollectTree, DirectoryId, Incarnation, NodeId};
use levada_partition::LogDirectory;
use levada_peers::PeerCall;
use levada_threads::{WatchedValue, boxed, run_blocking};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::catch_up::{CatchUpProgress, NotInSync};
use crate::error::NodeFailure;
use crate::metadata::{Metadata, MetadataError, ReplicatedMetadata};
use calls::{Join, JoinError, REACH_BACK_TIMEOUTS, ReachBack};
use copies::SenderCheck;
pub use lost::resignation_of_lost;

/// A stopping node waits for this number of election timeouts: enough for an election and a proposal.
const STOP_TIMEOUTS: u32 = 5;
/// Enough for the other node to call back and to give up a proposal.
const JOIN_TIMEOUTS: u32 = 15;

/// What a [`Membership`] needs from the rest of its node.
pub trait LocalNode: Send + Sync {
    /// Starts a task that ends with the node.
    fn spawn(&self, task: BoxFuture<'static, ()>);

    /// Whether the node answers clients and other nodes.
    fn is_ready(&self) -> bool;

    /// Marks the node as ready.
    fn set_ready(&self);

    /// Checks that the cluster may get a further node. The error is a message for that node.
    fn check_join(&self) -> Result<(), String>;

    /// Whether the node is closing or closed.
    fn is_closing(&self) -> bool;

    /// Marks the node as closing and not ready.
    fn stop_serving(&self);

    /// Waits until the node's replicas have the roles of the present image.
    fn reconciled(&self) -> BoxFuture<'_, ()>;

    /// Waits until the other live nodes have followed all earlier changes, at most this long.
    fn catch_up_others(&self, wait: Duration) -> BoxFuture<'_, ()>;
}

/// This node's place in the cluster.
pub struct Membership {
    node: Arc<dyn LocalNode>,
    directory: Arc<LogDirectory>,
    metadata: Arc<ReplicatedMetadata>,
    stage: WatchedValue<NodeStage>,
    /// Why the last round of greetings has not confirmed this node.
    objection: WatchedValue<Option<String>>,
    /// Whether another node has asked to join since the start.
    has_joiner: AtomicBool,
    has_handed_over: AtomicBool,
    /// The directory that this node has last found empty at the first address of its list.
    empty_founder: Mutex<Option<DirectoryId>>,
    progress: Mutex<CatchUpProgress>,
    /// The incarnation with which this process has started.
    first_incarnation: Incarnation,
    /// For each node, the last check for copies that its call of the quorum has passed.
    checked_senders: Mutex<BTreeMap<NodeId, SenderCheck>>,
}

#[derive(PartialEq)]
enum NodeStage {
    /// The node is starting. The string says what it waits for.
    Starting(String),
    Ready,
    Failed(NodeFailure),
}

impl Membership {
    /// Nothing runs before [`start`](Self::start).
    pub fn new(node: Arc<dyn LocalNode>, directory: Arc<LogDirectory>, metadata: Arc<ReplicatedMetadata>) -> Self {
        let stage = WatchedValue::new(NodeStage::Starting("the node contacts its cluster".to_owned()));
        let (first_incarnation, _) = metadata.host.identity.lock().history.newest();
        let membership = Self {
            node,
            directory,
            metadata,
            stage,
            objection: WatchedValue::default(),
            has_joiner: AtomicBool::new(false),
            has_handed_over: AtomicBool::new(false),
            empty_founder: Mutex::default(),
            progress: Mutex::default(),
            first_incarnation,
            checked_senders: Mutex::default(),
        };
        if membership.needs_confirmation() {
            membership.objection.modify(|objection| {
                *objection = Some("the node contacts the other members and the nodes of --join".to_owned())
            });
        }
        membership
    }

    /// Starts the tasks. They run before the node is registered: it may have to be the controller for that.
    pub fn start(self: &Arc<Self>) {
        self.node.spawn(Box::pin(self.clone().stop_at_failure()));
        self.node.spawn(Box::pin(self.clone().watch_controller()));
        self.node.spawn(Box::pin(voters::follow_nodes(self.metadata.clone())));
        self.node.spawn(Box::pin(self.clone().publish_listeners()));
        if self.has_tls() {
            self.node.spawn(Box::pin(self.clone().remove_keys()));
        }
    }

    /// Founds or joins a cluster if the directory has none, and registers. A node that has registered alone waits for
    /// its [confirmation](Self::needs_confirmation). It never returns if the node fails.
    #[boxed]
    pub async fn register(&self, kept: bool) {
        let metadata = &*self.metadata;
        self.check_former_address().await;
        if metadata.node() != NodeId(0) {
            self.set_waiting("the node opens its logs".to_owned());
            return self.wait_for_confirmation().await;
        }
        let member = metadata.host.identity.lock().member;
        if let Some((cluster, node)) = member {
            // Before the node takes part in the quorum, so that its release can still start on this directory.
            metadata.host.peers.set_identity(cluster, node);
            self.refuse_older_nodes().await;
        }
        while !self.succeeds(metadata.store_identity().await).await {}
        self.ensure_key().await;
        let (cluster, node) = match member {
            Some(member) => member,
            None => self.join().await,
        };
        let own = metadata.image().nodes.get(node).cloned();
        let is_new = own.as_ref().is_none_or(|own| own.incarnation == Incarnation(0));
        let has_kept_address = own.is_some_and(|own| own.details.address == metadata.host.options.advertise);
        metadata.start(cluster, node);
        self.check_new_address().await;
        self.set_waiting(metadata.no_quorum().to_string());
        while !(self.succeeds(self.migrate().await).await && self.succeeds(metadata.register(kept).await).await) {
            self.check_new_address().await;
        }
        tracing::info!(%cluster, %node, incarnation = %metadata.incarnation(), kept, "the node has registered");
        // Only a new node and a replaced one take an address over. Other members may just have exchanged their
        // addresses.
        if is_new || (has_kept_address && metadata.image().nodes.is_draining(node)) {
            while !self.succeeds(self.drain_predecessors(node).await).await {}
        }
        self.complete_founding().await;
        self.resign_lost(node).await;
        self.set_waiting("the node opens its logs".to_owned());
        if member.is_none() {
            // Users expect that the cluster survives the loss of a node as soon as the third one is ready.
            let _ = timeout_at(self.after(2), self.wait_until(|| voters::are_complete(metadata))).await;
        }
    }

    /// Waits while the address of this node has changed, and the other nodes say that they cannot call it there.
    async fn check_new_address(&self) {
        while let Some(reason) = self.problem_of_new_address().await {
            if self.set_waiting(reason.clone()) {
                tracing::warn!(%reason, "the node waits");
            }
            self.pause().await;
        }
    }

    /// Returns the problem with this node's new address, if any. Also returns `None` if no node responds: their
    /// addresses may have changed too.
    async fn problem_of_new_address(&self) -> Option<String> {
        let image = self.metadata.image();
        let host = &self.metadata.host;
        let node = self.metadata.node();
        if image.nodes.get(node)?.details.address == host.options.advertise {
            return None;
        }
        let call = ReachBack { directory: host.identity.lock().directory, address: host.options.advertise.clone() };
        let others = image.nodes.members().filter(|(id, _)| *id != node).map(|(_, other)| &other.details.address);
        let addresses: BTreeSet<_> = others.chain(&host.options.join).collect_tree();
        let deadline = self.after(REACH_BACK_TIMEOUTS + 1);
        let mut calls: FuturesUnordered<_> =
            addresses.iter().map(|address| host.peers.call_address(address, &call, deadline)).collect();
        let mut problem = None;
        while let Some(response) = calls.next().await {
            match response {
                Ok((Some(Ok(())), _)) => return None,
                Ok((Some(Err(reason)), _)) => problem = Some(reason),
                Ok((None, _)) | Err(_) => (),
            }
        }
        problem
    }

    /// Returns when the image shows the resignations. One is skipped if its row has changed meanwhile.
    async fn resign_lost(&self, node: NodeId) {
        loop {
            let directory = self.directory.clone();
            let image = self.metadata.image();
            let Some(command) = run_blocking(move || resignation_of_lost(&directory, &image, node)).await else {
                return;
            };
            self.succeeds(self.metadata.propose(command).await.map(drop)).await;
        }
    }

    /// Makes the metadata have the named listeners of this node.
    async fn publish_listeners(self: Arc<Self>) {
        // Only after the registration does the image have all commands of earlier starts.
        let Ok(()) = self.ready().await else { return };
        let metadata = &self.metadata;
        let node = self.metadata.node();
        let kafka = &metadata.host.options.kafka_listeners;
        while metadata.image().nodes.get(node).is_some_and(|own| own.kafka_listeners != *kafka) {
            match metadata.propose(Command::SetListeners { node, kafka: kafka.clone() }).await {
                Ok(_) | Err(MetadataError::Refused(_)) => return,
                Err(_) => self.pause().await,
            }
        }
    }

    /// Drains the other members that have the address at which this directory runs, whichever is older. A drain moves
    /// only the replicas that another node can supply.
    async fn drain_predecessors(&self, successor: NodeId) -> Result<(), MetadataError> {
        let nodes = self.metadata.image().nodes.clone();
        for node in nodes.others_at_address_of(successor).filter(|node| !nodes.is_draining(*node)) {
            if nodes.is_draining(successor) {
                self.metadata.propose(Command::DrainNode { node: successor, draining: false }).await?;
            }
            if let Some(incarnation) = nodes.live_incarnation(node) {
                self.metadata.propose(Command::EndNode { node, incarnation }).await?;
            }
            self.metadata.propose(Command::DrainNode { node, draining: true }).await?;
            tracing::warn!(%node, %successor, "a node with another disk replaces the node that had its address");
        }
        Ok(())
    }

    async fn join(&self) -> (ClusterId, NodeId) {
        let host = &self.metadata.host;
        let may_found = host.options.invitation.is_none() && host.options.join.contains(&host.options.advertise);
        let member = if may_found {
            loop {
                match self.found_or_join().await {
                    Ok(member) => break member,
                    Err(reasons) => self.wait_to_join(&reasons).await,
                }
            }
        } else {
            self.try_addresses(|address| Box::pin(self.join_at(address))).await
        };
        host.identity.lock().member = Some(member);
        while !self.succeeds(self.metadata.store_identity().await).await {}
        member
    }

    async fn join_at(&self, address: &str) -> Result<(ClusterId, NodeId), String> {
        let host = &self.metadata.host;
        if host.options.has_join_secret && host.options.invitation.is_none() {
            self.enroll_at(address).await?;
        }
        let call = Join { directory: host.identity.lock().directory, details: host.options.details() };
        self.ask_to_join(address, &call).await
    }

    /// Tries the addresses of `--join` in turn, until one attempt succeeds.
    async fn try_addresses<'a, T>(&'a self, attempt: impl Fn(&'a str) -> BoxFuture<'a, Result<T, String>>) -> T {
        loop {
            let mut reasons = Vec::new();
            for address in &self.metadata.host.options.join {
                match attempt(address).await {
                    Ok(result) => return result,
                    Err(reason) => reasons.push(format!("{address}: {reason}")),
                }
            }
            self.wait_to_join(&reasons).await;
        }
    }

    /// Fails with the reason for a later attempt. It never returns if the cluster rejects this node.
    async fn ask_to_join<T, C: PeerCall<Response = Result<T, JoinError>>>(
        &self,
        address: &str,
        call: &C,
    ) -> Result<T, String> {
        match self.metadata.host.peers.call_address(address, call, self.after(JOIN_TIMEOUTS)).await {
            Ok((Ok(response), _)) => Ok(response),
            Ok((Err(JoinError::Later(reason)), _)) => Err(reason),
            Ok((Err(JoinError::Rejected(reason)), _)) => {
                self.fail(NodeFailure::Rejected(reason));
                std::future::pending().await
            }
            Err(error) => Err(error.to_string()),
        }
    }

    /// Reports why each address has failed, and pauses.
    async fn wait_to_join(&self, reasons: &[String]) {
        let reason = format!("the node cannot join its cluster at {}", reasons.join("; at "));
        if self.set_waiting(reason.clone()) {
            tracing::warn!(%reason, "the node waits");
        }
        self.pause().await;
    }

    /// Whether a step of the start has succeeded. If not, this reports it and pauses.
    async fn succeeds(&self, step: Result<(), MetadataError>) -> bool {
        let Err(error) = step else { return true };
        if matches!(error, MetadataError::Fenced { is_full: false, .. }) {
            self.fail(NodeFailure::Broken(error.to_string()));
            return std::future::pending().await;
        }
        if self.set_waiting(error.to_string()) || matches!(error, MetadataError::Cluster(_)) {
            tracing::warn!(reason = %error, "the node waits");
        }
        self.pause().await;
        false
    }

    /// Returns whether the reason is new.
    fn set_waiting(&self, reason: String) -> bool {
        self.stage.modify(|stage| match stage {
            NodeStage::Starting(old) => std::mem::replace(old, reason) != *old,
            NodeStage::Ready | NodeStage::Failed(_) => false,
        })
    }

    /// Reports that the topics are open.
    pub fn set_ready(&self) {
        if !self.metadata.host.options.first_admins.changes.is_empty() && !self.metadata.image().access.has_principals()
        {
            tracing::warn!(
                "--admin-token-file and --admin-group count only for a new or restored cluster; use `levada grant` with the operator token"
            );
        }
        self.node.set_ready();
        self.stage.modify(|stage| {
            if matches!(stage, NodeStage::Starting(_)) {
                *stage = NodeStage::Ready;
            }
        });
    }

    /// Stops the node, unless it has failed before.
    pub fn fail(&self, failure: NodeFailure) {
        self.metadata.host.set_failure(failure);
    }

    /// Why the node is not ready. One that was ready has a reason again while other nodes only reject it, and after its
    /// removal.
    pub fn waiting_for(&self) -> Option<String> {
        let directory = self.metadata.host.identity.lock().directory;
        let removal = standing::removal_of(&self.metadata.image(), directory).map(|failure| failure.to_string());
        let objection = removal.or_else(|| self.objection.read(Clone::clone));
        self.stage.read(|stage| match stage {
            NodeStage::Starting(reason) => objection.or_else(|| Some(reason.clone())),
            NodeStage::Ready => objection,
            NodeStage::Failed(failure) => Some(failure.to_string()),
        })
    }

    /// Checks that this ready node has caught up since its start.
    pub fn check_in_sync(&self) -> Result<(), NotInSync> {
        self.progress.lock().check(&self.metadata.image(), &self.metadata.quorum.members(), self.metadata.node())
    }

    /// Waits until the node is ready, or never will be.
    #[boxed]
    pub async fn ready(&self) -> Result<(), NodeFailure> {
        let ready = self.stage.wait_for(|stage| match stage {
            NodeStage::Starting(_) => None,
            NodeStage::Ready => Some(Ok(())),
            NodeStage::Failed(failure) => Some(Err(failure.clone())),
        });
        ready.await
    }

    /// Waits until the node cannot continue.
    #[boxed]
    pub async fn failed(&self) -> NodeFailure {
        let failed = self.stage.wait_for(|stage| match stage {
            NodeStage::Failed(failure) => Some(failure.clone()),
            NodeStage::Starting(_) | NodeStage::Ready => None,
        });
        failed.await
    }

    /// Ends this node's incarnation, so that other replicas lead. Returns at once if no other node could.
    #[boxed]
    pub async fn hand_over(&self) {
        let image = self.metadata.image();
        let node = self.metadata.node();
        let has_successor = image.nodes.members().any(|(id, other)| id != node && other.is_live);
        let is_ready = self.stage.read(|stage| *stage == NodeStage::Ready);
        if !has_successor || !is_ready || self.has_handed_over.swap(true, Ordering::AcqRel) {
            return;
        }
        let left = timeout_at(self.after(STOP_TIMEOUTS), async {
            self.metadata.leave().await?;
            self.node.reconciled().await;
            // Otherwise the new leaders would learn of it only from the next controller.
            if self.metadata.controller() == Some(node) {
                self.node.catch_up_others(self.metadata.host.options.election_timeout).await;
                self.metadata.quorum.hand_over().await;
            }
            Ok::<_, MetadataError>(())
        });
        match left.await.unwrap_or_else(|_| Err(self.metadata.no_quorum().into())) {
            Ok(()) => tracing::info!(%node, "the node has handed its partitions over"),
            Err(error) => tracing::warn!(%node, %error, "the node stops without handing its partitions over"),
        }
        // The image is otherwise stored with the next entry. After this, a recovery knows all that the node knew as
        // committed.
        drop(timeout_at(self.after(1), self.metadata.store_identity()).await);
    }

    async fn stop_at_failure(self: Arc<Self>) {
        let host = &self.metadata.host;
        let mut failure = host.failure.wait_for(Clone::clone).await;
        // No other node may copy from this one any more, and no client may write.
        self.node.stop_serving();
        if let NodeFailure::Removed(node) = failure {
            failure = NodeFailure::of_removal(node, self.find_successor().await);
        }
        tracing::error!(node = %self.metadata.node(), %failure, "the node cannot continue");
        let is_copy = host.identity.lock().note_copy(&failure);
        if is_copy {
            // If this or the report fails, the next start meets the same check.
            drop(self.metadata.store_identity().await);
        }
        self.metadata.quorum.stop();
        if matches!(failure, NodeFailure::OldCopy(_)) {
            self.report_old_copy().await;
        }
        self.stage.modify(|stage| *stage = NodeStage::Failed(failure));
    }

    async fn wait_until(&self, is_true: impl Fn() -> bool) -> bool {
        <dyn Metadata>::wait_until(&*self.metadata, is_true).await
    }

    /// The time after this number of election timeouts.
    fn after(&self, timeouts: u32) -> Instant {
        Instant::now() + self.metadata.host.options.election_timeout * timeouts
    }

    async fn pause(&self) {
        sleep_until(Instant::now() + self.metadata.host.options.election_timeout / 4).await;
    }
}
