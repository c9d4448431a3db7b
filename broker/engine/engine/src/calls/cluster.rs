//! The cluster: describe it, drain and remove nodes, reassign partitions, rebalance, elect leaders. These calls also
//! reach internal topics.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::Bound;
use std::sync::Arc;

use levada_api::ClockSkew;
use levada_engine_errors::{AdminError, ClusterError};
use levada_membership::{MetadataError, NotInSync};
use levada_metadata::{Applied, Command, Image, NodeRefusal, RebalanceChange, RebalancePlan, Refusal};
use levada_model::{NodeId, Operation, PartitionIndex, Principal, Resource, TopicName, limits};
use levada_partition::FenceError;
use levada_replicas::ReplicationStats;
use levada_replication::{ReplicaChange, RowChange};
use levada_threads::boxed;

use crate::cluster::{
    ClusterDescription, Election, ElectionOutcome, OutOfService, PartitionReplicas, RebalanceDescription, rebalance,
    upgrade,
};
use crate::engine::Engine;

/// How often a change is computed, if its rows change before it is applied.
const ATTEMPTS: usize = 10;

impl Engine {
    /// The cluster as this node knows it. [`confirm_metadata`](Self::confirm_metadata) before it makes it current.
    pub fn describe_cluster(&self) -> ClusterDescription {
        ClusterDescription::new(&*self.parts.context.metadata)
    }

    /// How the clock of a node was wrong a moment ago. None also if that node does not respond.
    pub fn clock_skew_of(&self, node: NodeId) -> Option<ClockSkew> {
        self.parts.clocks.skew_of(node)
    }

    /// The caller and the receiver of each broken link between running nodes, as far as this node can observe them.
    pub fn broken_links(&self) -> Vec<(NodeId, NodeId)> {
        self.parts.links.broken()
    }

    /// What replication has done on this node since its start.
    pub fn replication_stats(&self) -> ReplicationStats {
        self.parts.replicas.stats()
    }

    /// All replicas on this node, each with the name of its topic.
    #[cfg(feature = "sim")]
    pub fn local_replicas(&self) -> Vec<(TopicName, Arc<levada_partition::Partition>)> {
        let mut all = Vec::new();
        for topic in self.parts.context.catalog.topics().iter() {
            all.extend(topic.state().replicas().map(|replica| (topic.name().clone(), replica)));
        }
        all
    }

    /// Why this node has been out of service for some seconds, if it has.
    pub fn out_of_service(&self) -> Option<OutOfService> {
        self.parts.service_state.read(|state| *state)
    }

    /// Waits until this node is out of service, and [other nodes may have its work](OutOfService::may_be_replaced).
    #[boxed]
    pub async fn until_replaced(&self) {
        self.parts.service_state.wait_for(|state| state.is_some_and(OutOfService::may_be_replaced).then_some(())).await;
    }

    /// Waits until this node has all changes of the metadata that were complete at the call.
    ///
    /// # Errors
    /// When there is no quorum. The message says what is missing.
    #[boxed]
    pub async fn confirm_metadata(&self) -> Result<(), ClusterError> {
        self.parts.context.catch_up().await
    }

    /// The error of [`confirm_metadata`](Self::confirm_metadata), for a caller that stops waiting earlier.
    pub fn no_quorum(&self) -> ClusterError {
        self.parts.context.metadata.no_quorum()
    }

    /// Checks that this [ready](Self::ready) node has caught up since its start, so that another node may stop.
    ///
    /// # Errors
    /// When the node has not caught up. The error says what the node waits for.
    pub fn check_in_sync(&self) -> Result<(), NotInSync> {
        self.parts.membership.check_in_sync()
    }

    /// The feature levels of the programs that respond. Empty unless this node's program is ahead of the cluster.
    #[boxed]
    pub async fn program_levels(&self) -> BTreeMap<NodeId, u32> {
        let context = &self.parts.context;
        if self.image().nodes.feature_level().number() >= context.cluster.feature_level {
            return BTreeMap::new();
        }
        upgrade::program_levels(context).await
    }

    /// Gives the cluster the feature level of its programs, if the nodes hold an upgrade. No node can go back
    /// afterwards.
    ///
    /// # Errors
    /// While a node is down, or runs an older program than another one.
    #[boxed]
    pub async fn finalize_upgrade(&self, who: &Principal) -> Result<(), AdminError> {
        self.begin_admin(who).await?;
        // A command skips the nodes that have restarted meanwhile.
        while let Some(command) = upgrade::raise_command(&self.parts.context).await? {
            self.propose_admin(who, command).await?;
        }
        Ok(())
    }

    /// Begins or stops moving leaderships and replicas away from a node. A replica stays if no other node can take it.
    #[boxed]
    pub async fn drain_node(&self, who: &Principal, node: NodeId, draining: bool) -> Result<(), AdminError> {
        self.begin_admin(who).await?;
        match self.propose_admin(who, Command::DrainNode { node, draining }).await {
            Err(_) if draining && self.image().nodes.is_replaced(node) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Removes a dead or drained node for ever.
    ///
    /// # Errors
    /// See [`AdminError`]. A removal that would lose committed records is rejected.
    #[boxed]
    pub async fn remove_node(&self, who: &Principal, node: NodeId) -> Result<(), AdminError> {
        self.begin_admin(who).await?;
        match self.propose_admin(who, Command::RemoveNode { node }).await {
            // A script that replaces a node must not fail because the controller was faster.
            Err(_) if self.image().nodes.is_replaced(node) => Ok(()),
            result => result.map(drop),
        }
    }

    /// Begins to move a partition to these replicas. Without replicas it cancels the running reassignment.
    #[boxed]
    pub async fn reassign_partition(
        &self,
        who: &Principal,
        topic: &TopicName,
        partition: PartitionIndex,
        replicas: Option<&[NodeId]>,
    ) -> Result<PartitionReplicas, AdminError> {
        self.begin_admin(who).await?;
        for _ in 0..ATTEMPTS {
            let image = self.image();
            let old = select(&image, Some((topic, Some(partition))))?.remove(0);
            let change = ReplicaChange::Reassign(target_of(&image, &old, replicas)?);
            if self.change_replicas(who, vec![entry(&old, change)]).await? {
                return Ok(select(&self.image(), Some((topic, Some(partition))))?.remove(0));
            }
        }
        Err(ClusterError::leader_moved(partition).into())
    }

    /// Elects leaders in all partitions, in those of a topic, or in one. Returns each of them as it is afterwards.
    #[boxed]
    pub async fn elect_leaders(
        &self,
        who: &Principal,
        election: Election,
        only: Option<(&TopicName, Option<PartitionIndex>)>,
    ) -> Result<Vec<(PartitionReplicas, ElectionOutcome)>, AdminError> {
        self.begin_admin(who).await?;
        let before = self.describe_cluster();
        for _ in 0..ATTEMPTS {
            let image = self.image();
            let entries = select(&image, only)?.iter().filter_map(|old| election_of(&image, old, election)).collect();
            if self.change_replicas(who, entries).await? {
                break;
            }
        }
        let outcomes = select(&self.image(), only)?.into_iter().map(|new| {
            let outcome = match before.partition(&new.topic, new.partition) {
                _ if needs(&new, election) => ElectionOutcome::NoCandidate,
                Some(old) if needs(&old, election) => ElectionOutcome::Elected,
                _ => ElectionOutcome::NotNeeded,
            };
            (new, outcome)
        });
        Ok(outcomes.collect())
    }

    /// The last rebalance and all partitions that move, as this node knows them.
    ///
    /// # Errors
    /// When the caller lacks the permission.
    #[boxed]
    pub async fn describe_rebalance(&self, who: &Principal) -> Result<RebalanceDescription, AdminError> {
        self.authorize(who, Operation::Describe, Resource::Cluster)?;
        // Behind a load balancer, this node may not know yet what another one has just begun.
        crate::topics::try_catch_up(&self.parts.context).await;
        Ok(rebalance::describe(&self.parts.context).await)
    }

    /// What a rebalance would do. It changes nothing.
    #[boxed]
    pub async fn plan_rebalance(&self, who: &Principal) -> Result<RebalancePlan, AdminError> {
        self.begin_admin(who).await?;
        rebalance::plan(&self.parts.context, &self.image()).await
    }

    /// Begins a rebalance. If one runs, that one continues, and only gets the limit.
    #[boxed]
    pub async fn begin_rebalance(
        &self,
        who: &Principal,
        bytes_per_second: Option<NonZeroU64>,
    ) -> Result<RebalanceDescription, AdminError> {
        self.begin_admin(who).await?;
        let context = &self.parts.context;
        let image = self.image();
        let limit = bytes_per_second.map(NonZeroU64::get);
        if image.running_rebalance().is_none() {
            let plan = rebalance::plan(context, &image).await?;
            let first_limit = limit.unwrap_or(limits::REBALANCE_BYTES_PER_SECOND_DEFAULT);
            self.propose_admin(who, rebalance::begin_command(&image, plan, first_limit, false)).await?;
        }
        if let Some(limit) = limit
            && self.image().running_rebalance().is_some_and(|running| running.bytes_per_second != limit)
        {
            self.propose_admin(who, Command::Rebalance(RebalanceChange::Limit(limit))).await?;
        }
        Ok(rebalance::describe(context).await)
    }

    /// Ends the running rebalance, if there is one. Its partitions that still move keep their old replicas.
    #[boxed]
    pub async fn cancel_rebalance(&self, who: &Principal) -> Result<RebalanceDescription, AdminError> {
        self.begin_admin(who).await?;
        if self.image().running_rebalance().is_some() {
            self.propose_admin(who, Command::Rebalance(RebalanceChange::Cancel)).await?;
        }
        Ok(rebalance::describe(&self.parts.context).await)
    }

    async fn begin_admin(&self, who: &Principal) -> Result<(), AdminError> {
        self.authorize(who, Operation::Alter, Resource::Cluster)?;
        Ok(self.parts.context.metadata.catch_up().await?)
    }

    /// Returns whether all entries were applied.
    async fn change_replicas(
        &self,
        who: &Principal,
        entries: Vec<RowChange<ReplicaChange>>,
    ) -> Result<bool, AdminError> {
        let all = Applied::Rows { changed: entries.len() };
        Ok(entries.is_empty() || self.propose_admin(who, Command::ChangeReplicas(entries)).await? == all)
    }

    async fn propose_admin(&self, who: &Principal, command: Command) -> Result<Applied, AdminError> {
        let context = &self.parts.context;
        let change = context.metadata.propose(context.audited(who, command)).await.map_err(|error| match error {
            MetadataError::Refused(Refusal::Node(NodeRefusal::Unknown(node) | NodeRefusal::Removed(node))) => {
                AdminError::NoNode(node)
            }
            MetadataError::Refused(Refusal::Node(refusal)) => AdminError::NodeNeeded(refusal),
            MetadataError::Fenced { error, .. } => AdminError::Fenced(error),
            MetadataError::Cluster(error) => AdminError::Cluster(error),
            other => AdminError::Fenced(FenceError::new(other)),
        })?;
        Ok(change.applied)
    }

    fn image(&self) -> Arc<Image> {
        self.parts.context.metadata.image()
    }
}

/// All partitions, those of a topic, or exactly one.
fn select(
    image: &Image,
    only: Option<(&TopicName, Option<PartitionIndex>)>,
) -> Result<Vec<PartitionReplicas>, AdminError> {
    let mut bound = Bound::Unbounded;
    if let Some((name, partition)) = only {
        let topic = image.topics.get(name).ok_or_else(|| AdminError::NoTopic(name.clone()))?;
        if let Some(partition) = partition {
            image.view(topic, partition).ok_or_else(|| AdminError::NoPartition(name.clone(), partition))?;
            return Ok(vec![PartitionReplicas::new(image, name, topic, partition)]);
        }
        bound = Bound::Included(name);
    }
    let partitions = image.topics.range((bound, bound)).flat_map(|(name, topic)| {
        topic.rows().map(move |(partition, _)| PartitionReplicas::new(image, name, topic, partition))
    });
    Ok(partitions.collect())
}

/// The requested replicas, checked; without a request, those from before the running reassignment.
fn target_of(image: &Image, old: &PartitionReplicas, requested: Option<&[NodeId]>) -> Result<Vec<NodeId>, AdminError> {
    let row = &old.row;
    let Some(replicas) = requested else {
        if !row.is_reassigning() {
            return Err(AdminError::NotReassigning(old.topic.clone(), old.partition));
        }
        return Ok(row.replicas.iter().copied().filter(|node| !row.adding.contains(node)).collect());
    };
    let checked = match replicas.iter().find(|node| image.nodes.is_draining(**node) && !row.replicas.contains(node)) {
        Some(node) => Err(Refusal::Assignment(format!("node {node} is draining"))),
        None => image.check_assignment(&image.topics[&old.topic], replicas),
    };
    checked.map(|()| replicas.to_vec()).map_err(|refusal| AdminError::InvalidReplicas(refusal.to_string()))
}

fn election_of(image: &Image, old: &PartitionReplicas, election: Election) -> Option<RowChange<ReplicaChange>> {
    let view = image.view(&image.topics[&old.topic], old.partition)?;
    let change = match election {
        Election::Preferred => ReplicaChange::Elect(view.preferred_candidate()?),
        Election::Unclean => ReplicaChange::ElectUnclean(view.unclean_candidate()?),
    };
    Some(entry(old, change))
}

fn needs(partition: &PartitionReplicas, election: Election) -> bool {
    match election {
        Election::Preferred => partition.leader.as_ref() != partition.row.replicas.first(),
        Election::Unclean => partition.leader.is_none(),
    }
}

fn entry(old: &PartitionReplicas, change: ReplicaChange) -> RowChange<ReplicaChange> {
    RowChange { topic: old.topic_id, partition: old.partition, version: old.row.version, change }
}
