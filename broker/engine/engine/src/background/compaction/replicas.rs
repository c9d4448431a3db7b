//! The calls on compaction in a cluster. Each replica compacts its own log, so a request goes to every node with an
//! in-sync one. The numbers in the result are those of the leaders.

use std::collections::BTreeSet;
use std::time::Duration;

use levada_engine_errors::{ClusterError, TopicError};
use levada_model::{CollectTree, NodeId, PartitionIndex, TopicName, ordered};
use levada_peers::PeerCall;
use levada_threads::join_all;
use levada_topic_catalog::{TopicState, refresh_marks};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{CompactedTopic, Compaction, PartitionCompaction};

/// How long a node has for its response, in addition to the client's wait.
pub(super) const RESPONSE_WAIT: Duration = Duration::from_secs(3);

/// Compacts the replicas of a topic on one node.
#[derive(Serialize, Deserialize)]
pub(crate) struct CompactReplicas {
    topic: TopicName,
    wait: Duration,
    accept_loss: bool,
}

/// Why a node did not compact all its replicas.
#[derive(Serialize, Deserialize)]
pub(crate) struct NotCompacted {
    partition: Option<PartitionIndex>,
    is_damaged: bool,
    reason: String,
}

/// Asks how far the replicas of a topic on one node are compacted.
#[derive(Serialize, Deserialize)]
pub(crate) struct CompactionStates(TopicName);

impl PeerCall for CompactReplicas {
    const NAME: &'static str = "compact";
    type Response = Result<CompactedTopic, NotCompacted>;
}

impl PeerCall for CompactionStates {
    const NAME: &'static str = "compaction-states";
    type Response = Vec<(PartitionIndex, PartitionCompaction)>;
}

impl Compaction {
    /// Runs [`compact_topic`](Self::compact_topic) on all nodes.
    pub(crate) async fn compact_everywhere(
        &self,
        name: &TopicName,
        wait: Duration,
        accept_loss: bool,
    ) -> Result<CompactedTopic, TopicError> {
        self.context.catch_up().await?;
        let topic = self.context.existing_topic(name).await?;
        // It waits for missing leaders, whose partitions would be left out.
        refresh_marks(topic.state_full().partitions()).await?;
        let state = topic.state_full();
        let nodes = self.other_nodes(state.image.rows().flat_map(|(_, row)| row.isr.iter().copied()));
        let call = CompactReplicas { topic: name.clone(), wait, accept_loss };
        let deadline = Instant::now() + wait;
        let calls: Vec<_> =
            nodes.iter().map(|node| self.context.peers.call(*node, &call, deadline + RESPONSE_WAIT)).collect();
        let (here, others) = tokio::join!(self.compact_topic(name, wait, accept_loss), join_all(calls));
        let mut all = here?;
        all.partitions.retain(|result| leads(&state, self.context.node(), result.partition));
        for (node, response) in nodes.into_iter().zip(others) {
            let compacted = response.map_err(|error| error.at(node))?.map_err(|error| error.on(node, name))?;
            all.is_done &= compacted.is_done;
            all.partitions
                .extend(compacted.partitions.into_iter().filter(|result| leads(&state, node, result.partition)));
        }
        ordered::sort_by_key(&mut all.partitions, |result| result.partition);
        Ok(all)
    }

    /// Gets the [`states`](Self::states) from the leaders. Partitions whose leaders do not answer are left out.
    pub(crate) async fn states_at_leaders(
        &self,
        name: &TopicName,
    ) -> Result<Vec<(PartitionIndex, PartitionCompaction)>, TopicError> {
        let state = self.context.existing_topic(name).await?.state_full();
        if !state.config.cleanup.compact {
            return Ok(Vec::new());
        }
        let mut all = self.states(state.clone()).await;
        all.retain(|(index, _)| leads(&state, self.context.node(), *index));
        let nodes = self.other_nodes(state.image.rows().filter_map(|(_, row)| row.leader));
        let call = CompactionStates(name.clone());
        let deadline = Instant::now() + RESPONSE_WAIT;
        let calls: Vec<_> = nodes.iter().map(|node| self.context.peers.call(*node, &call, deadline)).collect();
        let responses = join_all(calls).await;
        for (node, states) in nodes.into_iter().zip(responses) {
            all.extend(states.into_iter().flatten().filter(|(index, _)| leads(&state, node, *index)));
        }
        ordered::sort_by_key(&mut all, |(index, _)| *index);
        Ok(all)
    }

    pub(crate) async fn serve_compact(&self, call: CompactReplicas) -> Result<CompactedTopic, NotCompacted> {
        self.context.catch_up().await.map_err(TopicError::from)?;
        Ok(self.compact_topic(&call.topic, call.wait, call.accept_loss).await?)
    }

    pub(crate) async fn serve_states(&self, call: CompactionStates) -> Vec<(PartitionIndex, PartitionCompaction)> {
        let Some(topic) = self.context.catalog.get(&call.0) else { return Vec::new() };
        self.states(topic.state_full()).await
    }

    fn other_nodes(&self, nodes: impl Iterator<Item = NodeId>) -> BTreeSet<NodeId> {
        nodes.filter(|node| *node != self.context.node()).collect_tree()
    }
}

impl From<TopicError> for NotCompacted {
    fn from(error: TopicError) -> Self {
        let is_damaged = matches!(error, TopicError::Damaged { .. });
        match error {
            TopicError::Damaged { partition, reason, .. } | TopicError::CompactionFailed { partition, reason, .. } => {
                Self { partition: Some(partition), is_damaged, reason }
            }
            error => Self { partition: None, is_damaged, reason: error.to_string() },
        }
    }
}

impl NotCompacted {
    fn on(self, node: NodeId, topic: &TopicName) -> TopicError {
        let topic = topic.clone();
        let reason = format!("on node {node}: {}", self.reason);
        match self.partition {
            Some(partition) if self.is_damaged => TopicError::Damaged { topic, partition, reason },
            Some(partition) => TopicError::CompactionFailed { topic, partition, reason },
            None => ClusterError::unreachable(node, &self.reason).or_possible(true).into(),
        }
    }
}

fn leads(state: &TopicState, node: NodeId, index: PartitionIndex) -> bool {
    state.image.partitions.get(index.0 as usize).is_some_and(|row| row.leader == Some(node))
}
