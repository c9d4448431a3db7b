//! Requests about the cluster: describe it, drain and remove nodes, move replicas and leaders.

use levada_api::{
    BeginRebalance, ChangedPartitions, Cluster, ElectLeaders, NodeInvitation, ReassignPartition, Rebalance,
    RebalancePlan,
};
use reqwest::Method;

use crate::{Client, ClientError};

impl Client {
    /// The cluster with its nodes, and the partitions that are not in sync.
    pub async fn cluster(&self) -> Result<Cluster, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "cluster"])?).await
    }

    /// Turns on TLS between the nodes, and ends the shared secret.
    pub async fn secure_cluster(&self) -> Result<(), ClientError> {
        self.send(self.request(Method::POST, &["v1", "cluster", "secure"])?).await.map(drop)
    }

    /// Gives the cluster the feature level of its programs.
    pub async fn finalize_upgrade(&self) -> Result<(), ClientError> {
        self.send(self.request(Method::POST, &["v1", "cluster", "finalize"])?).await.map(drop)
    }

    /// Creates an invitation for one node.
    pub async fn invite_node(&self) -> Result<NodeInvitation, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "cluster", "invitations"])?).await
    }

    /// Begins or stops moving the replicas of a node to other nodes.
    pub async fn set_draining(&self, node: u32, is_draining: bool) -> Result<(), ClientError> {
        let action = if is_draining { "drain" } else { "resume" };
        self.send(self.request(Method::POST, &["v1", "cluster", "nodes", &node.to_string(), action])?).await.map(drop)
    }

    /// Removes a node from the cluster for ever.
    ///
    /// # Errors
    /// See [`ClientError`]; `node-in-use` if the cluster still needs it.
    pub async fn remove_node(&self, node: u32) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", "cluster", "nodes", &node.to_string()])?).await.map(drop)
    }

    /// Begins to move a partition to other nodes.
    pub async fn reassign(&self, change: &ReassignPartition) -> Result<ChangedPartitions, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "cluster", "reassign"])?.json(change)).await
    }

    /// The last rebalance, and all partitions that move.
    pub async fn rebalance(&self) -> Result<Rebalance, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", "cluster", "rebalance"])?).await
    }

    /// What a rebalance would do.
    ///
    /// # Errors
    /// See [`ClientError`]; `rebalance-blocked` if a node is not ready for it.
    pub async fn plan_rebalance(&self) -> Result<RebalancePlan, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "cluster", "rebalance", "dry-run"])?).await
    }

    /// Begins a rebalance, or sets the limit of the running one.
    ///
    /// # Errors
    /// As [`plan_rebalance`](Self::plan_rebalance).
    pub async fn begin_rebalance(&self, request: &BeginRebalance) -> Result<Rebalance, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "cluster", "rebalance"])?.json(request)).await
    }

    /// Ends the running rebalance, if there is one.
    pub async fn cancel_rebalance(&self) -> Result<Rebalance, ClientError> {
        self.send_for_json(self.request(Method::DELETE, &["v1", "cluster", "rebalance"])?).await
    }

    /// Elects leaders. Returns the partitions that got a new one.
    pub async fn elect(&self, election: &ElectLeaders) -> Result<ChangedPartitions, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "cluster", "elect"])?.json(election)).await
    }
}
