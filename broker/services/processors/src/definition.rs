//! What the metadata say about a processor: its document, its tasks, and the node of each task.
//!
//! A task runs on the node that leads the partition which it reads. All nodes compute this from the image, so nothing
//! assigns tasks. Two nodes with different images can run one task; the transactional id lets only one of them commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_engine::{EngineHandle, Topic};
use levada_metadata::{
    AcceptedOfProcessor, Guarantee, Image, PartitionImage, ProcessorImage, Rebuild, ResetImage, SourcePosition, Stage,
    StateImage, StateLayout,
};
use levada_model::{
    CollectTree, LeaderEpoch, ModuleDigest, NodeId, PartitionIndex, ProcessorName, TopicId, TopicName, TransactionalId,
};
use levada_partition::PartitionKey;
use uuid::Uuid;

use crate::error::ProcessorError;
use crate::task_error::Halt;

/// A task of a processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TaskId {
    Forward(PartitionKey),
    Repartition,
    Operator(PartitionIndex),
    /// The only task of a materialized view.
    View,
}

/// Where a task runs. With another epoch, another node may have run it meanwhile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TaskLocation {
    pub(crate) node: Option<NodeId>,
    epoch: LeaderEpoch,
}

/// Why a node has the windows of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The node leads the task's input partition.
    Task,
    /// The node has another in-sync replica of that partition, so the task can move there.
    Standby,
}

/// Everything in the metadata that the tasks of a processor depend on.
#[derive(Clone)]
pub(crate) struct Definition {
    pub(crate) name: ProcessorName,
    pub(crate) image: Arc<ProcessorImage>,
    pub(crate) state: Option<Arc<StateImage>>,
    reset: Option<Arc<ResetImage>>,
    /// The rebuild of which it is a shadow.
    rebuild: Option<Arc<Rebuild>>,
    /// The version of its aggregator's module.
    pub(crate) aggregator: Option<ModuleDigest>,
    pub(crate) locations: Arc<BTreeMap<TaskId, TaskLocation>>,
    /// The input partition of each operator task. The partition's leader runs the task.
    inputs: Arc<[Arc<PartitionImage>]>,
}

impl TaskId {
    /// The id of an operator task or a repartition task is the same in all generations and for all inputs, so that it
    /// fences all earlier ones.
    pub(crate) fn transactional_id(self, name: &ProcessorName) -> TransactionalId {
        let (topic, partition) = match self {
            Self::Forward(source) => source,
            Self::Repartition | Self::View => (TopicId(Uuid::max()), PartitionIndex(0)),
            Self::Operator(index) => (TopicId(Uuid::nil()), index),
        };
        TransactionalId::of_processor(name, topic, partition)
    }
}

impl TaskLocation {
    fn at_leader(row: &PartitionImage) -> Self {
        Self { node: row.leader, epoch: row.leader_epoch }
    }
}

impl Definition {
    pub(crate) fn find(metadata: &Image, name: &ProcessorName) -> Option<Self> {
        let image = metadata.processors.get(name)?.clone();
        let state = metadata.states.get(name).cloned();
        let aggregator = image.spec.aggregator().and_then(|(named, _)| {
            let pinned = state.as_ref().and_then(|state| state.pinned_version);
            let number = pinned.or_else(|| metadata.selected_version(named))?;
            Some(metadata.modules.get(&named.name)?.version(number)?.digest)
        });
        let rebuild = metadata.rebuild_of_shadow(name).cloned();
        let sources: Vec<_> =
            image.spec.sources.iter().map(|source| stored_name(rebuild.as_deref(), &source.topic)).collect();
        let (locations, inputs) = match &state {
            Some(state) => locate_window_tasks(metadata, name, state, &sources[0]),
            None if image.spec.view().is_some() => (locate_view_task(metadata, &image.spec.sink), Arc::default()),
            None => (locate_forward_tasks(metadata, &sources), Arc::default()),
        };
        let reset = metadata.resets.get(name).cloned();
        Some(Self {
            name: name.clone(),
            image,
            state,
            reset,
            rebuild,
            aggregator,
            locations: Arc::new(locations),
            inputs,
        })
    }

    /// Finds a definition as [`find`](Self::find) does, but returns the user's error if there is none.
    pub(crate) fn get(metadata: &Image, name: &ProcessorName) -> Result<Self, ProcessorError> {
        Self::find(metadata, name).ok_or_else(|| ProcessorError::NotFound(name.clone()))
    }

    /// What `ACCEPT WARNINGS` of its own result has acknowledged. A processor with several results has that only if
    /// all of them agree.
    pub(crate) fn accepted_warnings<'a>(&self, metadata: &'a Image) -> Option<&'a AcceptedOfProcessor> {
        let last = self.image.spec.sql.query.as_ref().and_then(|query| metadata.processors.get(query.name()));
        let sinks = last.unwrap_or(&self.image).spec.sinks();
        let mut accepted =
            sinks.map(|sink| metadata.accepted_warnings(sink)?.of_processor(&self.name, self.reset_epoch()));
        let first = accepted.next()??;
        accepted.all(|other| other == Some(first)).then_some(first)
    }

    /// Whether no command has changed the processor. Its tasks may have moved.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.is_same_except_positions(other) && self.reset_epoch() == other.reset_epoch()
    }

    pub(crate) fn is_same_except_positions(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.image, &other.image)
            && self.state.as_ref().map(Arc::as_ptr) == other.state.as_ref().map(Arc::as_ptr)
            && self.aggregator == other.aggregator
    }

    /// Whether the processor was deleted or changed since. Its internal topics may be gone before its runner is
    /// notified, so errors of its tasks are expected then.
    pub(crate) fn is_outdated(&self, engine: &EngineHandle) -> bool {
        Self::find(&engine.image(), &self.name).is_none_or(|now| !now.is_same_except_positions(self))
    }

    pub(crate) fn is_shadow(&self) -> bool {
        self.rebuild.is_some()
    }

    /// The name that a topic of its document has in the metadata.
    pub(crate) fn stored_name(&self, topic: &TopicName) -> TopicName {
        stored_name(self.rebuild.as_deref(), topic)
    }

    /// A topic of its document, if it is open. A shadow gets its hidden topic under the name in the document, so that
    /// it has the permissions, quotas and schemas of that name.
    pub(crate) fn topic(&self, engine: &EngineHandle, name: &TopicName) -> Option<Arc<Topic>> {
        let topic = engine.topic(&self.stored_name(name))?;
        Some(if topic.name() == name { topic } else { Arc::new(topic.with_name(name.clone())) })
    }

    /// The epoch of its positions.
    pub(crate) fn reset_epoch(&self) -> u64 {
        self.reset.as_ref().map_or(0, |reset| reset.epoch)
    }

    /// Where the sources are read until the first commit.
    pub(crate) fn first_positions(&self) -> &[SourcePosition] {
        match (&self.state, &self.reset) {
            (Some(state), _) => &state.layout.positions,
            (None, Some(reset)) => &reset.positions,
            (None, None) => &[],
        }
    }

    /// The id of its change log, which names the generation of its state.
    pub(crate) fn change_log(&self) -> Option<TopicId> {
        self.state.as_ref().map(|state| state.layout.change_log)
    }

    /// The node that runs a task; none while its partition has no leader.
    pub(crate) fn node_of(&self, task: TaskId) -> Option<NodeId> {
        self.locations.get(&task)?.node
    }

    /// The tasks of a node that have another location in `other`, or none.
    pub(crate) fn moved_tasks(&self, node: NodeId, other: Option<&Self>) -> Vec<TaskId> {
        let own = self.locations.iter().filter(|(_, location)| location.node == Some(node));
        let moved = own.filter(|(task, location)| other.and_then(|other| other.locations.get(task)) != Some(location));
        moved.map(|(task, _)| *task).collect()
    }

    /// Why a node has the windows of a task, if it has them.
    pub(crate) fn role_at(&self, node: NodeId, task: PartitionIndex) -> Option<Role> {
        let row = self.inputs.get(task.0 as usize)?;
        if row.leader == Some(node) { Some(Role::Task) } else { row.isr.contains(&node).then_some(Role::Standby) }
    }

    /// The partitions of the change log whose tasks can run on a node, now or when its replica is in sync again.
    pub(crate) fn logs_at(&self, node: NodeId) -> impl Iterator<Item = PartitionKey> {
        let tasks = (0..).zip(self.inputs.iter()).filter(move |(_, row)| row.replicas.contains(&node));
        tasks.filter_map(|(index, _)| Some((self.change_log()?, PartitionIndex(index))))
    }

    /// Whether all tasks have the same locations, and a node has the same duties for them.
    pub(crate) fn is_placed_like(&self, other: &Self, node: NodeId) -> bool {
        self.locations == other.locations
            && self.logs_at(node).eq(other.logs_at(node))
            && self.logs_at(node).all(|(_, task)| self.role_at(node, task) == other.role_at(node, task))
    }

    /// The internal topic through which the processor repartitions its records, if it has one.
    pub(crate) fn repartition_topic(&self) -> Option<TopicId> {
        self.state.as_ref().and_then(|state| state.layout.groups)
    }

    /// The task that reads a partition.
    pub(crate) fn reader_of(&self, (topic, index): PartitionKey) -> TaskId {
        match self.state.as_ref().map(|state| &state.layout) {
            None if self.image.spec.view().is_some() => TaskId::View,
            None => TaskId::Forward((topic, index)),
            Some(layout) if topic == layout.input() && index.0 < layout.task_count => TaskId::Operator(index),
            Some(_) => TaskId::Repartition,
        }
    }

    /// Whether its tasks have transactions.
    pub(crate) fn is_transactional(&self) -> bool {
        self.state.is_some() || self.image.spec.guarantee == Guarantee::ExactlyOnce
    }

    /// The tasks that have transactions.
    pub(crate) fn transactional_tasks(&self) -> BTreeSet<TaskId> {
        if self.is_transactional() { self.locations.keys().copied().collect_tree() } else { BTreeSet::new() }
    }

    /// Asks the controller whether the processor is unchanged, and a task still has its location. A node that is cut
    /// off gets no answer, so it does not disturb the node that has its task now.
    ///
    /// # Errors
    /// [`Halt::Finished`] after a change; this node's image then has it.
    pub(crate) async fn confirm(&self, engine: &EngineHandle, task: Option<TaskId>) -> Result<(), Halt> {
        if engine.image().was_always_alone() {
            return Ok(());
        }
        // With the replicas of this node, so that none answers as a leader that it no longer is.
        engine.catch_up().await?;
        let now = Self::find(&engine.image(), &self.name).filter(|now| now.is_same(self));
        let now = now.filter(|now| task.is_none_or(|task| now.locations.get(&task) == self.locations.get(&task)));
        now.map(drop).ok_or(Halt::Finished)
    }
}

fn stored_name(rebuild: Option<&Rebuild>, topic: &TopicName) -> TopicName {
    rebuild.and_then(|rebuild| rebuild.hidden_topic(topic)).unwrap_or_else(|| topic.clone())
}

fn locate_forward_tasks(metadata: &Image, sources: &[TopicName]) -> BTreeMap<TaskId, TaskLocation> {
    let topics = sources.iter().filter_map(|source| metadata.topics.get(source));
    let locations = topics.flat_map(|topic| {
        topic.rows().map(|(index, row)| (TaskId::Forward((topic.id, index)), TaskLocation::at_leader(row)))
    });
    locations.collect_tree()
}

/// Puts the task at the leader of the first partition of the view's topic, because a view need not have a source.
fn locate_view_task(metadata: &Image, sink: &TopicName) -> BTreeMap<TaskId, TaskLocation> {
    let first = metadata.topics.get(sink).and_then(|topic| topic.partitions.first());
    first.map(|row| (TaskId::View, TaskLocation::at_leader(row))).into_iter().collect_tree()
}

/// The repartition task follows the first partition of the first source. A task whose partition is deleted follows its
/// change log. Also returns the partition that each operator task follows.
fn locate_window_tasks(
    metadata: &Image,
    name: &ProcessorName,
    state: &StateImage,
    first_source: &TopicName,
) -> (BTreeMap<TaskId, TaskLocation>, Arc<[Arc<PartitionImage>]>) {
    let layout = &state.layout;
    let source = metadata.topics.get(first_source);
    let log = &metadata.topics[&StateLayout::change_log_name(name)];
    let input = metadata.topics.get(&StateLayout::groups_name(name)).or(source);
    let windows = (0..layout.task_count).map(|index| (TaskId::Operator(PartitionIndex(index)), input, index as usize));
    let rows = windows.chain(layout.groups.map(|_| (TaskId::Repartition, source, 0))).map(|(task, topic, index)| {
        let row = topic.and_then(|topic| topic.partitions.get(index)).filter(|row| row.stage != Stage::Dropped);
        (task, row.unwrap_or(&log.partitions[index]))
    });
    let inputs = rows.clone().take(layout.task_count as usize).map(|(_, row)| row.clone()).collect();
    (rows.map(|(task, row)| (task, TaskLocation::at_leader(row))).collect_tree(), inputs)
}
