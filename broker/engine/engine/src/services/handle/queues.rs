//! Queues, for a service that is their worker. These calls check permissions as those of [`Engine`](crate::Engine) do.

use std::sync::Weak;

use levada_api::Queue;
use levada_coordinator::QueueScope;
use levada_engine_errors::{QueueError, RefusedReceipt};
use levada_model::{GroupName, NodeId, Principal};
use levada_running_coordinators::{Acknowledge, GroupKind, Kind, OwnWorker, Receive, Received, index_of};
use levada_threads::boxed;

use super::EngineHandle;

impl EngineHandle {
    /// The node that coordinates the queue of this name, in this node's image.
    #[must_use]
    pub fn queue_coordinator(&self, queue: &GroupName) -> Option<NodeId> {
        let index = index_of::<GroupKind>(queue.as_str());
        self.context.metadata.image().topics.get(&GroupKind::topic())?.partitions.get(index.0 as usize)?.leader
    }

    /// As [`Engine::describe_queue`](crate::Engine::describe_queue).
    #[boxed]
    pub async fn describe_queue(&self, who: &Principal, queue: &GroupName) -> Result<Queue, QueueError> {
        self.queues.describe(who, queue).await
    }

    /// As [`Engine::pause_queue`](crate::Engine::pause_queue).
    #[boxed]
    pub async fn pause_queue(&self, who: &Principal, queue: &GroupName, is_paused: bool) -> Result<Queue, QueueError> {
        self.queues.pause(who, queue, is_paused).await
    }

    /// Names the worker of a queue that this node coordinates, until the worker is dropped.
    pub fn add_own_worker(&self, queue: &GroupName, worker: Weak<dyn OwnWorker>) {
        self.queues.add_own_worker(queue, worker);
    }

    /// As [`Engine::receive`](crate::Engine::receive), for the records of a scope.
    #[boxed]
    pub async fn receive(
        &self,
        who: &Principal,
        queue: &GroupName,
        scope: QueueScope,
        receive: Receive,
    ) -> Result<Received, QueueError> {
        self.queues.receive_in(who, queue, scope, receive).await
    }

    /// As [`Engine::acknowledge`](crate::Engine::acknowledge).
    #[boxed]
    pub async fn acknowledge(
        &self,
        who: &Principal,
        queue: &GroupName,
        acknowledge: Acknowledge,
    ) -> Result<Vec<RefusedReceipt>, QueueError> {
        self.queues.acknowledge(who, queue, acknowledge).await
    }
}
