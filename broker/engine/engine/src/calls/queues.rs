//! Queues: the calls of workers and operators. Their permissions depend on the topics of the queue, so `Queues` checks
//! them.

use levada_api::{Queue, RefusedReceipt};
use levada_coordinator::{QueueScope, Start};
use levada_engine_errors::QueueError;
use levada_model::{GroupName, LockId, Principal};
use levada_running_coordinators::{Acknowledge, PutQueue, Receive, Received};
use levada_threads::boxed;

use crate::engine::Engine;

impl Engine {
    /// Creates a queue, or replaces its settings. Also returns whether it is new.
    #[boxed]
    pub async fn put_queue(
        &self,
        who: &Principal,
        queue: &GroupName,
        put: PutQueue,
    ) -> Result<(bool, Queue), QueueError> {
        self.parts.queues.put(who, queue, put).await
    }

    /// Describes a queue, without the topics that `who` may not see.
    #[boxed]
    pub async fn describe_queue(&self, who: &Principal, queue: &GroupName) -> Result<Queue, QueueError> {
        self.parts.queues.describe(who, queue).await
    }

    /// The first `limit` queues after a name that `who` may see, in order and without their partitions.
    #[boxed]
    pub async fn list_queues(
        &self,
        who: &Principal,
        after: Option<&GroupName>,
        limit: usize,
    ) -> Result<Vec<Queue>, QueueError> {
        self.check_login(who)?;
        Ok(self.parts.queues.list(who, after, limit).await?)
    }

    /// The queues that this node coordinates, for metrics. They are read from memory.
    pub fn queue_stats(&self) -> Vec<Queue> {
        self.parts.queues.stats()
    }

    /// Stops or continues the delivery. Workers can still acknowledge.
    #[boxed]
    pub async fn pause_queue(&self, who: &Principal, queue: &GroupName, is_paused: bool) -> Result<Queue, QueueError> {
        self.parts.queues.pause(who, queue, is_paused).await
    }

    /// Moves a queue to another start in all its topics. Drops its open records, and invalidates all receipts.
    #[boxed]
    pub async fn reset_queue(&self, who: &Principal, queue: &GroupName, start: Start) -> Result<Queue, QueueError> {
        self.parts.queues.reset(who, queue, start).await
    }

    /// Deletes a queue without a webhook and without Kafka clients.
    #[boxed]
    pub async fn delete_queue(&self, who: &Principal, queue: &GroupName) -> Result<(), QueueError> {
        self.parts.queues.delete(who, queue).await
    }

    /// Accepts records, and locks further ones. The wait ends as soon as `who` may not read the queue or its topic. If
    /// the future is dropped while it waits, nothing is locked.
    #[boxed]
    pub async fn receive(&self, who: &Principal, queue: &GroupName, receive: Receive) -> Result<Received, QueueError> {
        self.parts.queues.receive_in(who, queue, QueueScope::Topic, receive).await
    }

    /// Acknowledges records, durably and each for itself. Returns the receipts that were refused.
    ///
    /// # Errors
    /// [`QueueError::LockLost`] if all were refused.
    #[boxed]
    pub async fn acknowledge(
        &self,
        who: &Principal,
        queue: &GroupName,
        acknowledge: Acknowledge,
    ) -> Result<Vec<RefusedReceipt>, QueueError> {
        self.parts.queues.acknowledge(who, queue, acknowledge).await
    }

    /// Ends the locks of a subscription or share session that has ended. Their deliveries count.
    #[boxed]
    pub async fn expire_locks(&self, queue: &GroupName, lock: LockId) {
        self.parts.queues.expire_locks(queue, lock).await;
    }

    /// Runs `expire_locks` in a task of its own.
    pub fn expire_locks_later(&self, queue: &GroupName, lock: LockId) {
        let queues = self.parts.queues.clone();
        let queue = queue.clone();
        self.parts.context.spawn(async move { queues.expire_locks(&queue, lock).await });
    }
}
