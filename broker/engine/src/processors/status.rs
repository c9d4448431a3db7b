//! The description of processors. A position is shown only when the outputs before it can be read: a lag of 0 in all tasks means
//! that the sink is complete.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use levada_model::{GroupName, ProcessorName, TransactionalId};
use levada_partition::{Isolation, Partition};
use tokio::time::timeout;

use super::Processors;
use super::control::Control;
use super::positions::{Position, regroup_task_id};
use super::progress::Report;
use super::runner::Definition;
use super::stores::{RESTORING, Stores};
use super::types::{ProcessorInfo, ProcessorState, ProcessorTask};
use crate::catalog::Topic;
use crate::error::ProcessorError;
use crate::metadata::{ProcessorSpec, StateLayout};

/// How long a description waits for the markers of a transaction.
const MARKERS_WAIT_MAX: Duration = Duration::from_secs(10);

/// A partition with the report of its task.
type Reported = (Arc<Topic>, Arc<Partition>, Report);

impl Processors {
    /// A page of the processors after a name, and whether there are more.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn list(
        &self,
        after: Option<&ProcessorName>,
        limit: usize,
        is_visible: impl Fn(&ProcessorName) -> bool,
    ) -> Result<(Vec<ProcessorInfo>, bool), ProcessorError> {
        let image = self.context.metadata.image();
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = image.processors.range((after, Bound::Unbounded));
        let mut visible = rest.filter(|(name, _)| is_visible(name));
        let mut infos = Vec::new();
        for (name, _) in visible.by_ref().take(limit) {
            infos.push(self.info(name, &Definition::find(&image, name).expect("the image has it")).await?);
        }
        Ok((infos, visible.next().is_some()))
    }

    /// A processor.
    ///
    /// # Errors
    /// See [`ProcessorError`].
    pub(crate) async fn get(&self, name: &ProcessorName) -> Result<ProcessorInfo, ProcessorError> {
        self.info(name, &self.definition(name)?).await
    }

    /// Describes a processor; without tasks while its positions are being loaded.
    pub(super) async fn info(
        &self,
        name: &ProcessorName,
        definition: &Definition,
    ) -> Result<ProcessorInfo, ProcessorError> {
        let image = &definition.image;
        let control = self.control(name).unwrap_or_else(|| Arc::new(Control::new(image.paused)));
        // First, so that the tasks of a processor that has stopped are final.
        let state = control.state();
        let (tasks, warning) = match self.tasks(name, definition, &control).await {
            Err(ProcessorError::Busy { reason, .. }) => {
                (Vec::new(), (!matches!(state, ProcessorState::Failed { .. })).then_some(reason))
            }
            tasks => (tasks?, (definition.state.is_some() && self.memory.is_low()).then(|| self.memory.describe())),
        };
        Ok(ProcessorInfo {
            name: name.clone(),
            owner: image.owner.clone(),
            version: image.version,
            document: image.spec.document.clone(),
            state,
            warning: control.waiting().or(warning),
            tasks,
        })
    }

    async fn tasks(
        &self,
        name: &ProcessorName,
        definition: &Definition,
        control: &Control,
    ) -> Result<Vec<ProcessorTask>, ProcessorError> {
        let spec = &definition.image.spec;
        let stores = control.stores.borrow().clone().filter(|stores| stores.is_of(definition.state.as_deref()));
        if definition.state.is_some() && stores.is_none() {
            return Err(ProcessorError::busy(RESTORING));
        }
        let (stores, layout) = (stores.as_deref(), stores.as_ref().map(|stores| &stores.shared.layout));
        let topics = spec.sources.iter().filter_map(|source| self.context.catalog.get(&source.topic));
        let mut all: Vec<_> = topics.flat_map(|topic| reports(&topic, control, stores)).collect();
        self.add_positions(name, layout, &mut all).await?;
        // After the sources: what the regroup task has committed is then in the lag of the window tasks.
        if let Some(id) = layout.and_then(|layout| layout.groups) {
            let groups = self.context.catalog.topics().by_id(id).cloned();
            all.extend(reports(&groups.ok_or_else(|| ProcessorError::busy(RESTORING))?, control, stores));
        }
        Ok(all.into_iter().map(|(topic, partition, report)| describe_task(spec, &topic, &partition, report)).collect())
    }

    /// Reads the positions of partitions without a running task from the processor's group.
    async fn add_positions(
        &self,
        name: &ProcessorName,
        layout: Option<&StateLayout>,
        all: &mut [Reported],
    ) -> Result<(), ProcessorError> {
        if all.iter().all(|(.., report)| report.position.is_some()) {
            return Ok(());
        }
        let committed = self.groups.positions(&GroupName::of_processor(name)).await?;
        let mut ids = BTreeSet::new();
        for (topic, partition, report) in all.iter_mut().filter(|(.., report)| report.position.is_none()) {
            report.position = Position::find(&committed, layout, topic.id(), partition.index());
            ids.insert(match layout {
                Some(_) => regroup_task_id(name),
                None => TransactionalId::of_processor(name, topic.id(), partition.index()),
            });
        }
        // The group may have the marker of a transaction before the sink has it, above all after a restart.
        for id in ids {
            let ended = timeout(MARKERS_WAIT_MAX, self.transactions.wait_for_markers(&id)).await;
            ended
                .map_err(|_| ProcessorError::busy("its last commit cannot be read yet"))?
                .map_err(ProcessorError::busy)?;
        }
        Ok(())
    }
}

/// Describes a partition. Without a committed position, its task is at the log start.
pub(super) fn describe_task(
    spec: &ProcessorSpec,
    topic: &Topic,
    partition: &Partition,
    report: Report,
) -> ProcessorTask {
    let Report { position, mut counts, has_backlog, state_entries, state_bytes, evicted_bytes, waiting } = report;
    let position = position.unwrap_or(Position::at(partition.log_start()));
    counts.steps_out.resize(if topic.name().is_internal() { 0 } else { spec.steps.len() }, 0);
    ProcessorTask {
        topic: topic.name().clone(),
        partition: partition.index(),
        position: position.next,
        // A record is not done before the last row of the windows that it closed.
        lag: partition.lag(position.next, Isolation::ReadCommitted) + u64::from(has_backlog),
        stream_time: position.stream_time,
        skipped: counts.skipped,
        lost: counts.lost,
        errors: counts.errors,
        records_in: counts.records_in,
        records_out: counts.records_out,
        dropped_late: counts.dropped_late,
        not_numbers: counts.not_numbers,
        steps_out: counts.steps_out,
        state_entries,
        state_bytes,
        evicted_bytes,
        waiting,
    }
}

fn reports(topic: &Arc<Topic>, control: &Control, stores: Option<&Stores>) -> Vec<Reported> {
    let (state, stores) = (topic.state(), stores.filter(|stores| stores.shared.input_id == topic.id()));
    let reports = state.partitions().map(|partition| {
        let report = match stores.and_then(|stores| stores.all.get(partition.index().0 as usize)) {
            Some(store) => store.progress.lock().clone(),
            None => control.report((topic.id(), partition.index())),
        };
        (topic.clone(), partition.clone(), report)
    });
    reports.collect()
}
