//! Where a processor begins: with its first document, and after a reset. With an aggregate, each beginning is a new generation of
//! its state, which fixes the number of its window tasks.

use std::sync::Arc;

use levada_model::{GroupName, Offset, PartitionIndex, ProcessorName, TopicId};
use levada_partition::random_id;

use super::Processors;
use super::changes::followed;
use super::definition::TaskId;
use super::halt::Failure;
use super::notices::{Notice, NotifyRunner};
use super::positions::{Position, PositionError, resolve_position};
use super::progress::Report;
use super::status::describe_task;
use super::types::{ProcessorReset, ProcessorState, ResetOutcome};
use crate::catalog::{PartitionHandle, Topic};
use crate::error::ProcessorError;
use crate::metadata::{Command, Guarantee, ProcessorSpec, ProcessorStep, SourcePosition, StartPosition, StateLayout};

/// Where a partition of a source begins.
struct Start {
    topic: Arc<Topic>,
    partition: Arc<PartitionHandle>,
    next: Offset,
}

impl Processors {
    /// Prepares the change to a document. Returns the layout if it needs a new generation. The caller has locked the changes.
    ///
    /// # Errors
    /// [`ProcessorError::StateConflict`] if the state does not fit it.
    pub(super) async fn layout_for(
        self: &Arc<Self>,
        name: &ProcessorName,
        spec: &ProcessorSpec,
    ) -> Result<Option<StateLayout>, ProcessorError> {
        let metadata = self.context.metadata.image();
        let exists = metadata.processors.contains_key(name);
        let starts = match metadata.states.get(name) {
            Some(state) => match state.conflict(spec) {
                None => return self.check_new_version(name, spec).await.map(|()| None),
                Some(field) if !state.is_empty => return Err(state_conflict(field, exists)),
                Some(_) => {
                    self.starts(spec, |topic, index| state.layout.position(topic, index).map(StartPosition::Offset))
                        .await?
                }
            },
            None if spec.aggregation.is_none() => return Ok(None),
            None if !exists => self.starts(spec, |_, _| None).await?,
            None if self.is_running(name).await? => {
                let reason = "the windows begin at the processor's positions: pause it first, and reset it for others"
                    .to_owned();
                return Err(ProcessorError::StateConflict { field: "/aggregate".to_owned(), reason });
            }
            None => {
                let committed = self.groups.positions(&GroupName::of_processor(name)).await?;
                self.starts(spec, |topic, index| {
                    Some(StartPosition::Offset(Position::find(&committed, None, topic, index)?.next))
                })
                .await?
            }
        };
        if spec.aggregation.is_none() {
            return self.commit_starts(name, &starts).await.map(|()| None);
        }
        new_layout(spec, &starts).map(Some)
    }

    /// Sets new positions, and discards the state. The caller has locked the changes.
    pub(super) async fn begin_again(
        self: &Arc<Self>,
        name: &ProcessorName,
        reset: ProcessorReset,
    ) -> Result<ResetOutcome, ProcessorError> {
        let spec = self.image(name)?.spec.clone();
        let has_state = spec.aggregation.is_some();
        if !(has_state && reset.dry_run) && self.is_running(name).await? {
            return Err(ProcessorError::Running);
        }
        let starts = self.starts(&spec, |_, _| Some(reset.start)).await?;
        let outcome = self.preview(name, &spec, &starts).await?;
        if reset.dry_run {
            return Ok(outcome);
        }
        if has_state {
            self.propose(
                Command::ResetProcessor { name: name.clone(), layout: new_layout(&spec, &starts)? },
                Vec::new(),
            )
            .await?;
        } else if spec.guarantee == Guarantee::ExactlyOnce {
            // An open transaction could still commit the old position.
            for Start { topic, partition, .. } in &starts {
                self.fence(name, TaskId::Forward((topic.id(), partition.index()))).await?;
            }
        }
        self.commit_starts(name, &starts).await.map_err(ProcessorError::possible)?;
        Ok(outcome)
    }

    /// Whether the processor runs. If not, its tasks on all live nodes have stopped when this returns.
    async fn is_running(self: &Arc<Self>, name: &ProcessorName) -> Result<bool, ProcessorError> {
        let definition = self.definition(name)?;
        match self.gather(&definition).await.state {
            ProcessorState::Running => return Ok(true),
            _ if self.context.metadata.image().was_always_alone() => return Ok(false),
            ProcessorState::Paused => {}
            // A node may have missed the failure.
            ProcessorState::Failed { reason, at } => {
                let notice = Notice::Failed { version: definition.image.version, failure: Failure { reason, at } };
                let call = NotifyRunner { name: name.clone(), notice };
                call.deliver(&self.context).await?;
                self.serve_notice(call).await?;
            }
        }
        followed(self.clone(), name.clone(), false).await.map(|_| false)
    }

    async fn preview(
        &self,
        name: &ProcessorName,
        spec: &ProcessorSpec,
        starts: &[Start],
    ) -> Result<ResetOutcome, ProcessorError> {
        let reports = self.gather(&self.definition(name)?).await.reports;
        let entries = reports.values().map(|report| report.state_entries);
        let tasks = starts.iter().map(|Start { topic, partition, next }| {
            // The counts of a processor with state begin again.
            let report = reports.get(&(topic.id(), partition.index())).filter(|_| spec.aggregation.is_none()).cloned();
            describe_task(
                spec,
                topic,
                partition,
                Report { position: Some(Position::at(*next)), ..report.unwrap_or_default() },
            )
        });
        Ok(ResetOutcome { tasks: tasks.collect(), discarded_entries: entries.sum() })
    }

    /// The start of each partition of the existing sources: the selected one, or else that of the document.
    async fn starts(
        &self,
        spec: &ProcessorSpec,
        select: impl Fn(TopicId, PartitionIndex) -> Option<StartPosition>,
    ) -> Result<Vec<Start>, PositionError> {
        let mut starts = Vec::new();
        for source in &spec.sources {
            let Some(topic) = self.context.catalog.get(&source.topic) else { continue };
            for partition in topic.state_full().partitions() {
                let start = select(topic.id(), partition.index()).unwrap_or(source.start);
                let next = resolve_position(&self.context, &topic, partition, start).await?;
                starts.push(Start { topic: topic.clone(), partition: partition.clone(), next });
            }
        }
        Ok(starts)
    }

    async fn commit_starts(&self, name: &ProcessorName, starts: &[Start]) -> Result<(), ProcessorError> {
        if starts.is_empty() {
            return Ok(());
        }
        let commits = starts
            .iter()
            .map(|it| Position::at(it.next).to_commit(&self.context, &it.topic, &it.partition, None))
            .collect();
        Ok(self.groups.commit_positions(&GroupName::of_processor(name), commits).await?)
    }
}

/// Whether a topic has exactly this many partitions, and none that retires.
pub(super) fn has_partitions(topic: &Topic, count: u32) -> bool {
    let state = topic.state();
    state.active_count == count && state.partitions().count() == count as usize
}

/// The error for a field that the state depends on. Without a processor, the state was kept of a deleted one.
pub(super) fn state_conflict(field: String, processor_exists: bool) -> ProcessorError {
    let reason = match processor_exists {
        true => "the state of the processor depends on this field: pause and reset the processor, then change it",
        false => "the state that was kept under this name depends on this field: delete it without keep_state first",
    };
    ProcessorError::StateConflict { field, reason: reason.to_owned() }
}

/// As many window tasks as the largest source has partitions. They read the source itself if its keys are the groups.
fn new_layout(spec: &ProcessorSpec, starts: &[Start]) -> Result<StateLayout, ProcessorError> {
    let Some(task_count) = starts.iter().map(|start| start.topic.state().active_count).max() else {
        let reason = format!("there is no topic {}", spec.sources[0].topic);
        return Err(ProcessorError::Document(vec![("/sources/0/topic".to_owned(), reason)]));
    };
    let keeps_keys = spec.aggregation.as_ref().is_some_and(|aggregation| aggregation.group_by.is_none())
        && !spec.steps.iter().any(|step| matches!(step, ProcessorStep::Rekey(_)));
    let is_direct = spec.sources.len() == 1 && starts.len() == task_count as usize && (task_count == 1 || keeps_keys);
    let positions =
        starts.iter().map(|it| SourcePosition { topic: it.topic.id(), partition: it.partition.index(), next: it.next });
    Ok(StateLayout {
        task_count,
        change_log: TopicId(random_id()),
        groups: (!is_direct).then(|| TopicId(random_id())),
        positions: positions.collect(),
    })
}
