//! What a coordinator does for the changes and descriptions of queues. Not here: the calls of workers (`work`).

mod outlines;
mod work;

use std::sync::Arc;

use levada_coordinator::{
    NewQueue, QueueOwner, QueueRefusal, QueueStart, QueueView, ShareAssignment, ShareHeartbeat, Step,
};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, QueueConfig, TopicName};

use crate::groups::{GroupCoordinator, GroupKind};
use crate::queue_types::{QueueReport, QueueResult};

impl GroupKind {
    pub(crate) fn report(&self, view: QueueView) -> QueueReport {
        let letters_error = self.letters_errors.lock().get(&view.name).cloned();
        let worker_wait = self.own_workers.get(&view.name).and_then(|worker| worker.waiting());
        QueueReport { letters_error, read_error: self.outline_errors.get(&view.name), worker_wait, view }
    }
}

impl GroupCoordinator {
    pub(crate) async fn put_queue(
        &self,
        queue: GroupName,
        new: NewQueue,
        config: QueueConfig,
        start: QueueStart,
    ) -> Result<QueueResult<bool>, GroupError> {
        self.learn_starts(std::slice::from_ref(&start)).await?;
        Ok(self.step(|machine, now, topics| machine.put_queue(now, topics, &queue, new, config, &start)).await?)
    }

    /// Returns false, and changes nothing, if the settings are no longer `known`.
    pub(crate) async fn replace_config(
        &self,
        queue: GroupName,
        principal: Arc<str>,
        owner: Option<QueueOwner>,
        known: QueueConfig,
        config: QueueConfig,
        dry_run: bool,
    ) -> Result<QueueResult<bool>, GroupError> {
        let step = self.step(|machine, now, _| {
            if machine.queue_config(&queue).cloned().unwrap_or_default() != known {
                return Step::empty(Ok(false));
            }
            let step = if dry_run {
                Step::empty(machine.check_queue_config(&queue, &principal, &config))
            } else {
                machine.configure_queue(now, &queue, &principal, owner, config)
            };
            step.map(|result| result.map(|()| true))
        });
        Ok(step.await?)
    }

    pub(crate) async fn pause_queue(&self, queue: GroupName, is_paused: bool) -> Result<QueueResult<()>, GroupError> {
        if !is_paused && let Some(worker) = self.set().kind().own_workers.get(&queue) {
            worker.resume();
        }
        Ok(self.step(|machine, now, _| machine.pause_queue(now, &queue, is_paused)).await?)
    }

    pub(crate) async fn reset_queue(
        &self,
        queue: GroupName,
        new: Option<NewQueue>,
        starts: Vec<QueueStart>,
    ) -> Result<QueueResult<()>, GroupError> {
        self.learn_starts(&starts).await?;
        self.shrink_queue(&queue, Some(&starts)).await?;
        Ok(self.step(|machine, now, topics| machine.reset_queue(now, topics, &queue, new, &starts)).await?)
    }

    pub(crate) async fn delete_queue(&self, queue: GroupName) -> Result<QueueResult<()>, GroupError> {
        self.shrink_queue(&queue, None).await?;
        Ok(self.step(|machine, now, _| machine.delete_queue(now, &queue)).await?)
    }

    /// Does not wait for the disk, because retention must run while it is full. A step that is lost can have released
    /// only records that a worker has accepted, or an operator has dropped.
    pub(crate) async fn retention_holds(&self) -> Result<Vec<(TopicPartition, Offset)>, GroupError> {
        let now = self.context().directory.tick();
        Ok(self.read_latest(|machine| machine.retention_holds(now)).await?)
    }

    pub(crate) async fn share_heartbeat(
        &self,
        queue: GroupName,
        new: NewQueue,
        heartbeat: ShareHeartbeat,
        starts: Vec<QueueStart>,
    ) -> Result<QueueResult<Option<ShareAssignment>>, GroupError> {
        self.context().learn_topics(heartbeat.topics.as_deref().unwrap_or_default()).await?;
        self.learn_starts(&starts).await?;
        let step =
            self.step(|machine, now, topics| machine.share_heartbeat(now, topics, &queue, new, heartbeat, &starts));
        Ok(step.await?)
    }

    pub(crate) async fn queue(&self, queue: GroupName) -> Result<Option<Box<QueueReport>>, GroupError> {
        let view = self.read_durable(|machine| machine.queue(&queue)).await?;
        Ok(view.map(|view| Box::new(self.set().kind().report(view))))
    }

    pub(crate) async fn queues_after(
        &self,
        after: Option<GroupName>,
        count: usize,
    ) -> Result<Vec<QueueReport>, GroupError> {
        let views = self.read_durable(|machine| machine.queues_after(after.as_ref(), count)).await?;
        Ok(views.into_iter().map(|view| self.set().kind().report(view)).collect())
    }

    /// A missing queue is an error, so that it is confirmed.
    pub(crate) async fn queue_topic(&self, queue: GroupName) -> Result<QueueResult<TopicName>, GroupError> {
        match self.read_latest(|machine| machine.queue_topic(&queue).cloned()).await? {
            Err(QueueRefusal::NotFound) => Err(GroupError::NotFound(queue)),
            topic => Ok(topic),
        }
    }

    /// Drops open records until one step can reset or delete the queue. That step returns any refusal.
    async fn shrink_queue(&self, queue: &GroupName, starts: Option<&[QueueStart]>) -> Result<(), GroupError> {
        while self.step(|machine, now, topics| machine.shrink_queue(now, topics, queue, starts)).await? == Ok(true) {}
        Ok(())
    }

    async fn learn_starts(&self, starts: &[QueueStart]) -> Result<(), GroupError> {
        for start in starts {
            self.context().learn_partitions(&start.offsets, |(at, ..)| *at).await?;
        }
        Ok(())
    }
}
