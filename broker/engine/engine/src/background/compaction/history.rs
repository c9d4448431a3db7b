//! Whether a topic still has its whole history. Each replica compacts its own log, and a reader can get any of them.

use std::collections::BTreeSet;

use levada_engine_errors::ClusterError;
use levada_model::{CollectTree, NodeId, TopicId};
use levada_node_context::Context;
use levada_peers::PeerCall;
use levada_threads::join_all;
use levada_topic_catalog::Topic;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::replicas::RESPONSE_WAIT;

/// Asks whether a node has a replica of a topic from which compaction has removed records.
#[derive(Serialize, Deserialize)]
pub(crate) struct HasCompacted(TopicId);

impl PeerCall for HasCompacted {
    const NAME: &'static str = "has-compacted";
    type Response = bool;
}

impl HasCompacted {
    pub(crate) fn answer(&self, context: &Context) -> bool {
        let Some(topic) = context.catalog.topics().by_id(self.0).cloned() else { return false };
        topic.state_full().replicas().any(|replica| replica.removal().end > replica.log_start())
    }
}

/// Whether any live replica may lack records because of compaction.
pub(crate) async fn may_be_compacted(context: &Context, topic: &Topic) -> Result<bool, ClusterError> {
    let image = topic.state_full().image.clone();
    let nodes = context.metadata.image().nodes.clone();
    let call = HasCompacted(topic.id());
    if call.answer(context) {
        return Ok(true);
    }
    let replicas = image.rows().flat_map(|(_, row)| row.replicas.iter().copied());
    let others: BTreeSet<NodeId> =
        replicas.filter(|node| *node != context.node() && nodes.is_live(*node)).collect_tree();
    let deadline = Instant::now() + RESPONSE_WAIT;
    let calls: Vec<_> = others.iter().map(|node| context.peers.call(*node, &call, deadline)).collect();
    for (node, response) in others.iter().zip(join_all(calls).await) {
        if response.map_err(|error| error.at(*node))? {
            return Ok(true);
        }
    }
    Ok(false)
}
