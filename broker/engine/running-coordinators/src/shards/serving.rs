//! How a node of a cluster runs calls at its coordinators. It never passes one on: the caller retries elsewhere.
//!
//! A coordinator may be deposed and not know it. So a result is returned only with a proof that no later coordinator
//! had committed anything when the call began. A record that is written and committed during the call is such a proof.
//! Without one, other replicas confirm that they know no later epoch.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use levada_engine_errors::ClusterError;
use levada_metadata::TopicImage;
use levada_model::{LeaderEpoch, NodeId, PartitionIndex, TopicName, ordered};
use levada_node_context::Context;
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::calls::{CallResult, CoordinatorCall, Delivery};
use super::error::{CallError, ShardError};
use super::{Kind, ShardSet};

/// How long a coordinator waits for a confirmation before it asks another replica.
const CONFIRM_WAIT: Duration = Duration::from_secs(1);

/// A coordinator in the epoch that the caller knows. A call is valid only in this epoch.
pub(super) type Target = (PartitionIndex, LeaderEpoch);

/// One call for some coordinators of a node.
#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub struct ShardCall<K: Kind> {
    pub(super) targets: Vec<Target>,
    pub(super) call: K::Call,
}

impl<K: Kind> PeerCall for ShardCall<K> {
    const NAME: &'static str = K::NAME;
    type Response = Vec<CallResult<K>>;
}

/// The leader epochs of a topic's partitions in the image of the node, by number. Empty if it does not know the topic.
#[derive(Serialize, Deserialize)]
pub struct LeaderEpochs(TopicName);

impl PeerCall for LeaderEpochs {
    const NAME: &'static str = "leader-epochs";
    type Response = Vec<LeaderEpoch>;
}

impl LeaderEpochs {
    /// Answers the call from this node's image.
    pub fn answer(&self, context: &Context) -> Vec<LeaderEpoch> {
        let image = context.metadata.image();
        image.topics.get(&self.0).into_iter().flat_map(|topic| &topic.partitions).map(|row| row.leader_epoch).collect()
    }
}

impl<K: Kind> ShardSet<K> {
    /// Runs a call of this node or of another one. Returns a result for each target.
    ///
    /// With `inline(never)`, other crates call the copy in this crate and do not compile their own.
    #[inline(never)]
    pub(super) fn serve(
        self: &Arc<Self>,
        ShardCall { targets, call }: ShardCall<K>,
    ) -> BoxFuture<'_, Vec<CallResult<K>>> {
        Box::pin(async move {
            let runs: Vec<_> = targets.iter().map(|target| self.run(*target, call.clone())).collect();
            let ran = join_all(runs).await;
            let mut witnesses = Witnesses { context: &self.context, topic: &self.topic, answers: Vec::new() };
            let mut results = Vec::with_capacity(ran.len());
            for (target, ran) in targets.into_iter().zip(ran) {
                let confirmed = match ran {
                    Ok((result, true)) => witnesses.confirm(target).await.map(|()| result),
                    ran => ran.map(|(result, _)| result),
                };
                results.push(confirmed.unwrap_or_else(|error| Err(ShardError::Cluster(error).into())));
            }
            results
        })
    }

    /// The result of a call, and whether it needs a confirmation.
    async fn run(
        self: &Arc<Self>,
        (index, epoch): Target,
        call: K::Call,
    ) -> Result<(CallResult<K>, bool), ClusterError> {
        let coordinator = self.by_index(index).filter(|coordinator| coordinator.epoch == epoch);
        let coordinator = coordinator.ok_or_else(|| ClusterError::leader_moved(index))?;
        let partition = &coordinator.partition;
        if coordinator.read_loaded(|_| ()).is_none() {
            // The load waits for the same, but reports nothing meanwhile.
            partition.wait_until_committed().await?;
        }
        let end = partition.log_end();
        let delivery = call.delivery();
        let result = call.run(&coordinator).await;
        let says_nothing = match &result {
            Ok(_) => delivery == Delivery::Unconfirmed,
            Err(error) => error.failover_cause(index, true).is_some(),
        };
        let has_committed = partition.high_watermark() > end;
        if !says_nothing {
            // The high watermark of a follower proves nothing.
            coordinator.check_epoch().map_err(|error| error.or_possible(true))?;
        }
        Ok((result, !says_nothing && !has_committed))
    }
}

/// What other nodes have said about the epochs of a topic since a call began. Each is asked once at most.
struct Witnesses<'a> {
    context: &'a Context,
    topic: &'a TopicName,
    answers: Vec<(NodeId, Option<Vec<LeaderEpoch>>)>,
}

impl Witnesses<'_> {
    /// Asks replicas, those in sync first, until no later leader can have committed anything.
    async fn confirm(&mut self, (index, epoch): Target) -> Result<(), ClusterError> {
        let topic: Arc<TopicImage> = self.context.metadata.image().topics[self.topic].clone();
        let row = &topic.partitions[index.0 as usize];
        if row.leader_epoch != epoch {
            return Err(ClusterError::leader_moved(index));
        }
        let mut unconfirmed = row.replicas.clone();
        unconfirmed.retain(|node| *node != self.context.node());
        ordered::sort_by_key(&mut unconfirmed, |node| !row.isr.contains(node));
        let mut unasked = unconfirmed.clone().into_iter();
        // A later leader is one that has all committed records, and it commits only with the minimum of replicas.
        while unconfirmed.len() >= row.minimum(topic.rules()) && unconfirmed.iter().any(|node| row.has_committed(*node))
        {
            let node = unasked.next().ok_or_else(|| ClusterError::leader_settling(index))?;
            match self.epoch_at(node, index).await {
                Some(known) if known > epoch => return Err(ClusterError::leader_moved(index)),
                Some(_) => unconfirmed.retain(|other| *other != node),
                None => {}
            }
        }
        Ok(())
    }

    /// Returns the partition's leader epoch at a node, or `None` if the node does not answer.
    async fn epoch_at(&mut self, node: NodeId, index: PartitionIndex) -> Option<LeaderEpoch> {
        if self.answers.iter().all(|(asked, _)| *asked != node) {
            let call = LeaderEpochs(self.topic.clone());
            self.answers.push((node, self.context.peers.call(node, &call, Instant::now() + CONFIRM_WAIT).await.ok()));
        }
        let epochs = self.answers.iter().find(|(asked, _)| *asked == node)?.1.as_ref()?;
        Some(epochs.get(index.0 as usize).copied().unwrap_or_default())
    }
}
