//! Queues. A queue has the coordinator of the group of its name, and `coordinator` has what runs there. The other files
//! run at the node of a client: its permissions, the calls to the coordinator, and the reads of locked records.
//!
//! The calls that services share with clients check their permissions here.
//!
//! Not here: the rules (`levada_coordinator`), and dead letters (the engine).

mod changes;
mod coordinator;
mod describe;
mod locks;
mod share;
mod types;
mod workers;

use std::sync::{Arc, Weak};

use levada_access_control::PermitPoolsByKey;
use levada_api::RefusedReceipt;
use levada_coordinator::{QueueRefusal, QueueScope, QueueView};
use levada_engine_errors::{GroupError, QueueError};
use levada_model::{Denied, GroupName, LockId, Operation, Principal, Resource, TopicName};
use levada_node_context::Context;
use levada_reads::RecentBatches;
use levada_threads::{boxed, random_id};

use crate::groups::{GroupKind, Groups, refuse_internal};
use crate::queue_types::{OwnWorker, QueueReport, QueueResult};
use crate::shards::Route;

pub use locks::missing_records;
pub use types::{
    Acknowledge, Acquired, DEFAULT_REJECT_REASON, PutQueue, Receive, Received, ReceivedPart, ShareFetch, ShareFetched,
    ShareGroup, ShareOffset, SharePartition,
};

pub struct Queues {
    context: Arc<Context>,
    groups: Arc<Groups>,
    /// The batches that were read last, which workers and the writer of dead letters share.
    pub recent: RecentBatches,
    /// The lines of requests that wait for the same records. Only the first of a line has a call at the coordinator.
    lines: PermitPoolsByKey<(GroupName, QueueScope)>,
}

impl Queues {
    /// The coordinators of these groups serve the queues.
    pub fn new(context: Arc<Context>, groups: Arc<Groups>) -> Self {
        Self { context, groups, recent: RecentBatches::default(), lines: PermitPoolsByKey::new(1, "waiting calls") }
    }

    /// Names the worker inside the broker of a queue that this node coordinates, until the worker is dropped.
    pub fn add_own_worker(&self, queue: &GroupName, worker: Weak<dyn OwnWorker>) {
        self.groups.shards().kind().own_workers.add(queue, worker);
    }

    /// The coordinator of an existing queue.
    #[boxed]
    pub async fn route(&self, queue: &GroupName) -> Result<Route<GroupKind>, QueueError> {
        self.check_open()?;
        let route = self.groups.shards().route(queue.as_str()).await.map_err(GroupError::from)?;
        route.ok_or_else(|| QueueError::NotFound(queue.clone()))
    }

    /// The coordinator of a name that may become a queue.
    async fn ensure_route(&self, queue: &GroupName) -> Result<Route<GroupKind>, QueueError> {
        refuse_internal(queue)?;
        self.check_open()?;
        Ok(self.groups.shards().ensure_route(queue.as_str()).await.map_err(GroupError::from)?)
    }

    /// Checks a change of an existing queue, which also needs the permission to read its own topic. The topics that
    /// Kafka clients have added do not count, so that these clients cannot keep the owner from pausing or deleting the
    /// queue.
    async fn authorize_change(
        &self,
        who: &Principal,
        operation: Operation,
        queue: &GroupName,
    ) -> Result<QueueView, QueueError> {
        self.context.authorize(who, operation, Resource::Group(queue))?;
        let view = self.report(queue).await?.view;
        self.context.authorize_topics(who, Operation::Read, &view.topic)?;
        Ok(view)
    }

    async fn report(&self, queue: &GroupName) -> Result<QueueReport, QueueError> {
        let report = self.route(queue).await?.queue(queue.clone()).await?;
        let report = *report.ok_or_else(|| QueueError::NotFound(queue.clone()))?;
        self.context.learn_partitions(&report.view.partitions, |view| view.partition).await?;
        Ok(report)
    }

    /// The queue, if it exists.
    async fn find(&self, queue: &GroupName) -> Result<Option<QueueView>, QueueError> {
        match self.report(queue).await {
            Err(QueueError::NotFound(_)) => Ok(None),
            report => Ok(Some(report?.view)),
        }
    }

    /// Authorizes a change that can redirect or skip the records of any of the queue's topics.
    fn authorize_topics_of(&self, who: &Principal, view: &QueueView) -> Result<(), Denied> {
        self.context.authorize_topics(who, Operation::Read, topics_of(view))
    }

    fn check_open(&self) -> Result<(), GroupError> {
        if self.context.is_closing() { Err(GroupError::Closing) } else { Ok(()) }
    }
}

/// A random id for the locks of one holder.
pub fn new_lock_id() -> LockId {
    let (high, low) = random_id().as_u64_pair();
    // Each half of a UUID has some fixed bits.
    LockId(high ^ low)
}

/// The result of a call to the coordinator of a queue, for the client.
pub fn queue_result<T>(queue: &GroupName, reply: Result<QueueResult<T>, GroupError>) -> Result<T, QueueError> {
    let refusal = match reply {
        Ok(Ok(result)) => return Ok(result),
        Ok(Err(refusal)) => refusal,
        Err(GroupError::NotFound(_)) => QueueRefusal::NotFound,
        Err(error) => return Err(error.into()),
    };
    Err(match refusal {
        QueueRefusal::NotFound => QueueError::NotFound(queue.clone()),
        QueueRefusal::ConsumerGroup => QueueError::ConsumerGroup(queue.clone()),
        QueueRefusal::Active(members) => GroupError::Active(members).into(),
        QueueRefusal::Member(error) => error.into(),
        QueueRefusal::Receipt(receipt, reason) => QueueError::LockLost {
            refused: vec![RefusedReceipt { receipt: receipt.to_string(), reason: reason.to_string() }],
        },
        QueueRefusal::OwnDeadLetters(_) | QueueRefusal::TooManyTopics(_) => QueueError::Invalid(refusal.to_string()),
        QueueRefusal::TooManyQueues(_) | QueueRefusal::MemoryFull => QueueError::Full(refusal.to_string()),
        // A topic was created during the call, or a letter is being stored.
        QueueRefusal::StartsNeeded(_) | QueueRefusal::StillDead => GroupError::Loading.into(),
        _ => QueueError::Conflict(refusal.to_string()),
    })
}

/// A topic occurs once for each of its partitions.
fn topics_of(view: &QueueView) -> impl Iterator<Item = &TopicName> {
    view.topic.iter().chain(view.partitions.iter().map(|partition| &partition.topic))
}
