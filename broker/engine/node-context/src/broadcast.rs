//! Calls to all live nodes, for what each node has in memory: tasks, logs, statistics. A single node makes none.

use std::time::Duration;

use levada_engine_errors::ClusterError;
use levada_model::NodeId;
use levada_peers::PeerCall;
use levada_threads::{boxed, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::context::Context;

/// How long a caller waits for an answer that a node has in memory.
pub const ANSWER_WAIT_MAX: Duration = Duration::from_secs(3);

/// Returns when the node's image and catalog have all changes that were made before the call.
#[derive(Serialize, Deserialize)]
pub struct CatchUp;

impl PeerCall for CatchUp {
    const NAME: &'static str = "catch-up";
    type Response = Result<(), ClusterError>;
}

impl Context {
    /// The live nodes except this one, by id.
    pub fn other_nodes(&self) -> Vec<NodeId> {
        let nodes = self.metadata.image().nodes.clone();
        nodes.members().map(|(node, _)| node).filter(|node| *node != self.node() && nodes.is_live(*node)).collect()
    }

    /// Calls a node once. The wait ends early when the metadata say that the node is dead.
    pub async fn ask<C: PeerCall>(&self, node: NodeId, call: &C, wait: Duration) -> Result<C::Response, ClusterError> {
        let response = tokio::select! {
            biased;
            response = self.peers.call(node, call, Instant::now() + wait) => response.map_err(|error| error.at(node)),
            error = self.until_dead(node) => Err(error),
        };
        // None of these calls stores anything.
        response.map_err(|error| ClusterError { possible: false, ..error })
    }

    /// Calls all other live nodes at the same time.
    pub async fn ask_others<C: PeerCall>(
        &self,
        call: &C,
        wait: Duration,
    ) -> Vec<(NodeId, Result<C::Response, ClusterError>)> {
        join_all(self.other_nodes().into_iter().map(|node| async move { (node, self.ask(node, call, wait).await) }))
            .await
    }

    /// Returns when the image meets a condition, or the metadata are closed.
    pub async fn wait_for_image(&self, condition: impl Fn(&levada_metadata::Image) -> bool) {
        self.metadata.wait_until(|| condition(&self.metadata.image())).await;
    }

    /// Returns the error for a call to a node when the metadata say that the node is dead.
    #[boxed]
    async fn until_dead(&self, node: NodeId) -> ClusterError {
        self.wait_for_image(|image| !image.nodes.is_live(node)).await;
        ClusterError::unreachable(node, &"it is dead")
    }
}
