//! Where a processor begins: with its first document, and after a reset. With state, each beginning is a new generation
//! of that state, which fixes the number of its operator tasks.

use std::sync::Arc;

use levada_engine::{FetchError, PartitionHandle, Topic, highest_reset_epoch};
use levada_metadata::{
    Command, Image, ProcessorSpec, ProcessorStep, ResetImage, SourcePosition, StartPosition, StateLayout,
};
use levada_model::{GroupName, PartitionIndex, Principal, ProcessorName, TopicId};
use levada_threads::random_id;

use super::check::{check_updates, check_upgrade};
use super::defaults::continues_without_null_group;
use crate::definition::Definition;
use crate::document::is_table;
use crate::document::permissions::{source_topics, why_denied};
use crate::error::ProcessorError;
use crate::kinds::properties::{Routing, StreamTime};
use crate::kinds::properties_of;
use crate::registry::processors::Processors;
use crate::registry::runner_notices::{Notice, NotifyRunner, followed};
use crate::state::positions::Position;
use crate::state::progress::Report;
use crate::status::description::describe_task;
use crate::task_error::Failure;
use crate::tasks::mixed_sources::has_mixed_source;
use crate::types::{ProcessorReset, ProcessorState, ResetOutcome};

/// Where a partition of a source begins.
struct Start {
    topic: Arc<Topic>,
    partition: Arc<PartitionHandle>,
    at: SourcePosition,
}

/// What the tasks of a processor do.
#[derive(PartialEq)]
enum Activity {
    Running,
    /// The processor counts as failed, but its tasks continue as soon as the rules are fixed.
    WaitsForRules,
    /// All tasks have ended.
    Stopped,
}

impl Processors {
    /// The command that stores a document. It fits only while the processor is as in `known`.
    ///
    /// # Errors
    /// [`ProcessorError::StateConflict`] if the state does not fit the document.
    pub(super) async fn put_command(
        self: &Arc<Self>,
        known: &Image,
        owner: &Principal,
        name: &ProcessorName,
        spec: &Arc<ProcessorSpec>,
    ) -> Result<Command, ProcessorError> {
        let spec = &match continues_without_null_group(known, name) {
            true => Arc::new(ProcessorSpec { keeps_null_keys: false, ..ProcessorSpec::clone(spec) }),
            false => spec.clone(),
        };
        check_upgrade(known, spec)?;
        check_updates(known, name, spec)?;
        let mut starts = self.new_starts(known, owner, name, spec).await?;
        let layout = if spec.has_state()
            && let Some(starts) = starts.take()
        {
            Some(new_layout(known, spec, positions_of(&starts))?)
        } else {
            None
        };
        let put = Command::PutProcessor {
            name: name.clone(),
            owner: owner.clone(),
            spec: spec.clone(),
            layout,
            processors_max: self.limit_in_command(),
        };
        let earlier = known.states.get(name).and_then(|state| state.spec.subtracting_module());
        match (starts, earlier) {
            (Some(starts), _) => self.positions_command(known, name, &starts, Some(put)).await,
            (None, Some(module)) if earlier != spec.subtracting_module() => {
                Ok(known.with_pinned_states(&module.name, put))
            }
            (None, _) => Ok(put),
        }
    }

    /// Returns the command for a reset, with its outcome. A dry run has no command.
    pub(super) async fn reset_command(
        self: &Arc<Self>,
        known: &Image,
        name: &ProcessorName,
        reset: ProcessorReset,
    ) -> Result<(ResetOutcome, Option<Command>), ProcessorError> {
        let image = Definition::get(known, name)?.image;
        let spec = image.spec.clone();
        let has_state = spec.has_state();
        if !(has_state && reset.dry_run) && self.activity(name).await? == Activity::Running {
            return Err(ProcessorError::Running);
        }
        let starts = self.starts(&image.owner, &spec, Some(reset.start), &|_, _| None).await?;
        let outcome = self.preview(name, &spec, &starts).await?;
        if reset.dry_run {
            return Ok((outcome, None));
        }
        let (starts, with) = match has_state {
            true => (
                Vec::new(),
                Some(Command::ResetProcessor {
                    name: name.clone(),
                    layout: new_layout(known, &spec, positions_of(&starts))?,
                }),
            ),
            false => (starts, None),
        };
        Ok((outcome, Some(self.positions_command(known, name, &starts, with).await?)))
    }

    async fn positions_command(
        &self,
        known: &Image,
        name: &ProcessorName,
        starts: &[Start],
        with: Option<Command>,
    ) -> Result<Command, ProcessorError> {
        let epoch = self.next_reset_epoch(known, name).await?;
        let reset = Arc::new(ResetImage { epoch, positions: positions_of(starts) });
        Ok(Command::ResetPositions { name: name.clone(), reset, with: with.map(Box::new) })
    }

    pub(crate) async fn next_reset_epoch(&self, known: &Image, name: &ProcessorName) -> Result<u64, ProcessorError> {
        // In a recovered cluster, the group can be newer than the metadata.
        let committed = self.engine.positions(&GroupName::of_processor(name)).await?;
        Ok(highest_reset_epoch(committed.values()).max(known.reset_epoch(name)) + 1)
    }

    /// Where a new processor with this document begins.
    pub(crate) async fn first_positions(
        &self,
        owner: &Principal,
        spec: &ProcessorSpec,
    ) -> Result<Vec<SourcePosition>, ProcessorError> {
        Ok(positions_of(&self.starts(owner, spec, None, &|_, _| None).await?))
    }

    /// Where the sources begin, if a document begins or ends a generation.
    async fn new_starts(
        self: &Arc<Self>,
        known: &Image,
        owner: &Principal,
        name: &ProcessorName,
        spec: &ProcessorSpec,
    ) -> Result<Option<Vec<Start>>, ProcessorError> {
        let starts = match (known.states.get(name), Definition::find(known, name)) {
            (Some(state), before) => match state.conflict(spec) {
                None => return self.check_new_version(name, spec).await.map(|()| None),
                Some(field) if !state.is_empty => return Err(state_conflict(field, before.is_some())),
                Some(_) => {
                    self.starts(owner, spec, None, &|topic, index| Some(state.layout.position(topic, index)?.into()))
                        .await
                }
            },
            _ if !spec.has_state() => return Ok(None),
            (None, None) => self.starts(owner, spec, None, &|_, _| None).await,
            _ if self.activity(name).await? != Activity::Stopped => {
                let reason = "the windows begin at the processor's positions: pause it first, and reset it for others"
                    .to_owned();
                let field = spec.operator.as_ref().map_or("", |operator| operator.kind.field()).to_owned();
                return Err(ProcessorError::StateConflict { field, reason });
            }
            (None, Some(before)) => {
                let committed = self.engine.positions(&GroupName::of_processor(name)).await?;
                self.starts(owner, spec, None, &|topic, index| Position::find(&committed, &before, topic, index)).await
            }
        };
        starts.map(Some)
    }

    /// What the tasks of a processor do on all live nodes.
    async fn activity(self: &Arc<Self>, name: &ProcessorName) -> Result<Activity, ProcessorError> {
        let definition = self.definition(name)?;
        let report = self.gather(&definition).await;
        match report.state {
            ProcessorState::Running => return Ok(Activity::Running),
            _ if report.waits_for_rules => return Ok(Activity::WaitsForRules),
            _ if self.engine.image().was_always_alone() => return Ok(Activity::Stopped),
            ProcessorState::Paused => {}
            // Each node finds a denial itself. As a reported failure, it would outlast the next grant.
            ProcessorState::Failed { .. } if why_denied(&self.engine, &definition.image).is_some() => {}
            // A node may have missed the failure.
            ProcessorState::Failed { reason, at } => {
                let notice = Notice::Failed { version: definition.image.version, failure: Failure { reason, at } };
                let call = NotifyRunner { name: name.clone(), notice };
                call.deliver(&self.engine).await?;
                self.serve_notice(call).await?;
            }
        }
        followed(self.clone(), name.clone(), false).await.map(|_| Activity::Stopped)
    }

    async fn preview(
        &self,
        name: &ProcessorName,
        spec: &ProcessorSpec,
        starts: &[Start],
    ) -> Result<ResetOutcome, ProcessorError> {
        let reports = self.gather(&self.definition(name)?).await.reports;
        let entries = reports.values().map(|report| report.state_entries);
        let tasks = starts.iter().map(|Start { topic, partition, at }| {
            // The counts of a processor with state begin again.
            let report = if spec.has_state() { None } else { reports.get(&(topic.id(), partition.index())).cloned() };
            describe_task(
                spec,
                topic,
                partition,
                Report { position: Some(Position::from(*at)), ..report.unwrap_or_default() },
            )
        });
        Ok(ResetOutcome { tasks: tasks.collect(), discarded_entries: entries.sum(), warnings: Vec::new() })
    }

    /// The start of each partition of the existing sources: the `kept` position, or else `start`, or else that of the
    /// document. A table begins with its first record. So does the topic of an earlier stage, which has no entries
    /// here.
    async fn starts(
        &self,
        owner: &Principal,
        spec: &ProcessorSpec,
        start: Option<StartPosition>,
        kept: &(dyn Fn(TopicId, PartitionIndex) -> Option<Position> + Sync),
    ) -> Result<Vec<Start>, ProcessorError> {
        let mut starts = Vec::new();
        for source in spec.sources.iter().filter(|source| !StateLayout::is_rows(&source.topic)) {
            let Some(topic) = self.engine.topic(&source.topic) else { continue };
            let first =
                if is_table(spec, &source.topic) { StartPosition::Earliest } else { start.unwrap_or(source.start) };
            for partition in topic.state_full().partitions() {
                let kept = kept(topic.id(), partition.index());
                let start = kept.map_or(first, |kept| StartPosition::Offset(kept.next));
                let next = self.resolve_start(owner, spec, &topic, partition, start).await.map_err(start_error)?;
                let leader_epoch = kept.and_then(|kept| kept.leader_epoch).or(Some(partition.leader_epoch()));
                let at = SourcePosition { topic: topic.id(), partition: partition.index(), next, leader_epoch };
                starts.push(Start { topic: topic.clone(), partition: partition.clone(), at });
            }
        }
        Ok(starts)
    }
}

/// The error for a field that the state depends on. Without a processor, the state was kept of a deleted one.
pub(super) fn state_conflict(field: String, processor_exists: bool) -> ProcessorError {
    let reason = match processor_exists {
        true => "the state of the processor depends on this field: pause and reset the processor, then change it",
        false => "the state that was kept under this name depends on this field: delete it without keep_state first",
    };
    ProcessorError::StateConflict { field, reason: reason.to_owned() }
}

/// Lays out one operator task for each partition of the largest source. A stage uses the largest source of its query.
pub(crate) fn new_layout(
    image: &Image,
    spec: &ProcessorSpec,
    positions: Vec<SourcePosition>,
) -> Result<StateLayout, ProcessorError> {
    let topics = source_topics(spec);
    let Some(largest) = topics.iter().filter_map(|topic| Some(image.topics.get(topic)?.active_count())).max() else {
        let reason = format!("there is no topic {}", topics[0]);
        return Err(ProcessorError::field("/sources/0/topic", reason));
    };
    let task_count =
        if properties_of(spec).is_some_and(|properties| properties.routing == Routing::OneTask) { 1 } else { largest };
    let fits = spec.sources.len() == 1 && positions.len() == task_count as usize;
    // Only a repartition task can hold stream time back.
    let is_direct = fits && reads_directly(spec, task_count) && !has_mixed_source(image, spec);
    Ok(StateLayout {
        task_count,
        change_log: TopicId(random_id()),
        groups: (!is_direct).then(|| TopicId(random_id())),
        rows: StateLayout::is_rows(&spec.sink).then(|| TopicId(random_id())),
        positions,
    })
}

/// Whether each operator task can read one partition of the only source, without repartitioning.
fn reads_directly(spec: &ProcessorSpec, task_count: u32) -> bool {
    let Some(properties) = properties_of(spec).filter(|properties| properties.routing == Routing::ByGroup) else {
        return false;
    };
    // SQL decodes keys, so records with different bytes as their key can belong to one group. Only a repartition task
    // can share time.
    if spec.has_sql() || properties.stream_time == StreamTime::Shared {
        return task_count == 1;
    }
    let has_rekey = spec.steps.iter().any(|step| matches!(step, ProcessorStep::Rekey(_)));
    task_count == 1 || (spec.group_by_of(&spec.sources[0].topic).is_none() && !has_rekey)
}

fn positions_of(starts: &[Start]) -> Vec<SourcePosition> {
    starts.iter().map(|start| start.at).collect()
}

fn start_error(error: FetchError) -> ProcessorError {
    match error {
        FetchError::Closing => ProcessorError::Closing,
        FetchError::Storage(error) => ProcessorError::Storage(error),
        FetchError::Cluster(error) => ProcessorError::Cluster(error),
        error => ProcessorError::busy(error),
    }
}
