//! What the processors of this node do for a backup. Each step has a time limit, so a backup that stops leaves nothing
//! behind.
//!
//! Not here: how tasks are held (`registry::holds`), and what the backup notes meanwhile (`levada_backup`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{BackupStep, HeldProcessors};
use levada_model::{CollectTree, ProcessorName, TopicId};
use levada_threads::{join_all, spawn_task};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

use crate::definition::{Definition, TaskId};
use crate::registry::processors::Processors;
use crate::tasks::task::stage_rows::delete_before;

/// How long a hold waits for the commits of the tasks.
const DRAIN_WAIT_MAX: Duration = Duration::from_secs(3);

impl Processors {
    /// Performs one step of a backup. [`BackupStep`] describes the results.
    pub(crate) async fn follow_backup(self: &Arc<Self>, step: BackupStep) -> Option<HeldProcessors> {
        match step {
            BackupStep::Hold { id, keep, compacted } => {
                self.hold(id, keep, &compacted).await.map(|()| HeldProcessors::new())
            }
            BackupStep::Release { id } => self.release(id).await,
            BackupStep::End { id } => self.end_backup(id).then(HeldProcessors::new),
        }
    }

    async fn hold(self: &Arc<Self>, id: Uuid, keep: Duration, compacted: &[TopicId]) -> Option<()> {
        let engine = &self.engine;
        let began = Instant::now();
        let deadline = began + BackupStep::HOLD_ANSWER_WAIT - Duration::from_millis(500);
        timeout_at(deadline, engine.catch_up()).await.ok()?.ok()?;
        let controls: Vec<_> = self.registry.lock().running.values().map(|running| running.control.clone()).collect();
        join_all(controls.iter().map(|control| control.deferred_positions.commit())).await;
        let mut limits = Vec::new();
        for topic in compacted.iter().filter_map(|id| engine.topic_by_id(*id)) {
            limits.extend(topic.state().replicas().map(|replica| replica.limit_compaction()));
        }
        self.holds.begin(id, limits);
        self.end_in_time(id, began, keep);
        _ = timeout_at(began + DRAIN_WAIT_MAX, self.holds.drained()).await;
        let tickets = self.holds.close(id);
        let image = engine.image();
        let definitions = image.processors.keys().filter_map(|name| Definition::find(&image, name));
        let at_rest = join_all(definitions.map(|definition| self.bring_to_rest(definition, &tickets, deadline))).await;
        self.holds.note_at_rest(id, at_rest.into_iter().flatten().collect());
        Some(())
    }

    /// Returns `None` if a task is still working. A task without a ticket may have left a transaction open, also on
    /// another node, so this fences the task and waits for the transaction's markers.
    async fn bring_to_rest(
        &self,
        definition: Definition,
        tickets: &[(ProcessorName, TaskId, bool)],
        deadline: Instant,
    ) -> Option<Definition> {
        let mut unfenced = definition.transactional_tasks();
        unfenced.retain(|task| definition.node_of(*task) == Some(self.engine.node()));
        for (_, task, is_working) in tickets.iter().filter(|(name, ..)| *name == definition.name) {
            if *is_working {
                return None;
            }
            unfenced.remove(task);
        }
        let fences = join_all(unfenced.into_iter().map(|task| self.fence(&definition.name, task)));
        let are_fenced = timeout_at(deadline, fences).await.ok()?.iter().all(Result::is_ok);
        are_fenced.then_some(definition)
    }

    /// A processor with a task that has moved does not count: the task may have run on a node without the hold.
    async fn release(&self, id: Uuid) -> Option<HeldProcessors> {
        let at_rest = self.holds.release(id)?;
        self.engine.catch_up().await.ok()?;
        let image = self.engine.image();
        let held = at_rest.into_iter().filter_map(|definition| {
            Definition::find(&image, &definition.name).filter(|now| now.locations == definition.locations)?;
            let nodes = definition.locations.values().map(|location| location.node).collect::<Option<_>>()?;
            Some((definition.name, nodes))
        });
        Some(held.collect_tree())
    }

    /// Returns whether this node has kept all that the backup needs.
    fn end_backup(self: &Arc<Self>, id: Uuid) -> bool {
        let Some(deletions) = self.holds.end(id) else { return false };
        for ((topic, index), (before, epoch)) in deletions {
            let partition = self.engine.topic_by_id(topic).and_then(|topic| topic.state().partition(index).cloned());
            // After an unclean election, the offset may be that of other records.
            if let Some(partition) = partition.filter(|partition| !partition.is_unclean_since(epoch)) {
                let this = self.clone();
                spawn_task(&Handle::current(), async move { delete_before(&this, partition, before).await });
            }
        }
        true
    }

    /// Takes the later steps for a backup that does not.
    fn end_in_time(self: &Arc<Self>, id: Uuid, began: Instant, keep: Duration) {
        let processors = Arc::downgrade(self);
        let holds = self.holds.clone();
        spawn_task(&Handle::current(), async move {
            sleep_until(began + BackupStep::HOLD_MAX).await;
            holds.release(id);
            sleep_until(began + keep).await;
            if let Some(processors) = processors.upgrade() {
                processors.end_backup(id);
            }
        });
    }
}
