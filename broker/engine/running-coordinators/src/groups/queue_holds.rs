//! The records that queues keep from retention, as the node that runs retention knows them.
//!
//! Each node asks all coordinators before its retention runs. A coordinator that does not answer keeps its previous
//! holds. Until each coordinator has answered once, any record may be held. Not here: which records a queue holds
//! (`levada_coordinator`).

use std::collections::BTreeMap;
use std::time::Duration;

use levada_extension::TopicPartition;
use levada_model::Offset;
use levada_threads::boxed;
use tokio::time::{Instant, timeout_at};

use super::{GroupKind, Groups};
use crate::shards::Kind;

/// How long retention waits for the coordinators.
const HOLDS_WAIT: Duration = Duration::from_secs(2);

type Holds = Vec<(TopicPartition, Offset)>;

/// The holds of each coordinator, by the number of its partition; `None` if the coordinator has not answered.
pub struct HoldReplies(Vec<Option<Holds>>);

/// The last known holds of all queues.
pub struct QueueHolds {
    by_coordinator: HoldReplies,
    /// The lowest hold of each partition; `None` while a coordinator has never answered.
    by_partition: Option<BTreeMap<TopicPartition, Offset>>,
}

impl HoldReplies {
    fn all(reply: &Option<Holds>) -> Self {
        Self(vec![reply.clone(); GroupKind::PARTITIONS as usize])
    }
}

impl Default for QueueHolds {
    fn default() -> Self {
        Self { by_coordinator: HoldReplies::all(&None), by_partition: None }
    }
}

impl QueueHolds {
    pub fn update(&mut self, replies: HoldReplies) {
        for (known, reply) in self.by_coordinator.0.iter_mut().zip(replies.0) {
            *known = reply.or_else(|| known.take());
        }
        if let Some(coordinator) = self.by_coordinator.0.iter().position(Option::is_none) {
            return tracing::warn!(coordinator, "retention waits for a coordinator, whose queues may hold records");
        }
        let mut by_partition = BTreeMap::new();
        for &(partition, offset) in self.by_coordinator.0.iter().flatten().flatten() {
            let lowest = by_partition.entry(partition).or_insert(offset);
            *lowest = offset.min(*lowest);
        }
        self.by_partition = Some(by_partition);
    }

    /// Retention keeps the records of a partition from this offset on.
    pub fn kept_from(&self, partition: TopicPartition) -> Offset {
        let Some(by_partition) = &self.by_partition else { return Offset(0) };
        by_partition.get(&partition).copied().unwrap_or(Offset(u64::MAX))
    }
}

impl Groups {
    /// Asks all coordinators for the holds of their queues. Waits only for a limited time.
    #[boxed]
    pub async fn ask_queue_holds(&self) -> HoldReplies {
        let image = self.context.metadata.image();
        let mut replies = HoldReplies::all(&Some(Vec::new()));
        if !image.nodes.is_upgraded() || image.topics.get(&GroupKind::topic()).is_none() {
            return replies;
        }
        let deadline = Instant::now() + HOLDS_WAIT;
        let mut answered = HoldReplies::all(&None);
        let Ok(Ok(mut gathered)) = timeout_at(deadline, self.shards.retention_holds()).await else { return answered };
        loop {
            match timeout_at(deadline, gathered.next()).await {
                Ok(Some((route, reply))) => {
                    let index = route.index().0 as usize;
                    answered.0[index] = reply.ok();
                    replies.0[index].clone_from(&answered.0[index]);
                }
                // The coordinators that were not asked have no records.
                Ok(None) if self.context.catalog.get(&GroupKind::topic()).is_some() => return replies,
                Ok(None) | Err(_) => return answered,
            }
        }
    }
}
