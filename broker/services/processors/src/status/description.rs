//! The description of processors. A position is shown only when the outputs before it can be read: a lag of 0 in all
//! tasks means that the sink is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use levada_api::{AwaitedFix, ProcessorTask, TaskStandby, TaskWaiting};
use levada_engine::{ANSWER_WAIT_MAX, PartitionHandle, Topic, refresh_marks};
use levada_extension::TopicPartition;
use levada_metadata::{AcceptedOfProcessor, ProcessorSpec};
use levada_model::{ClusterError, GroupName, PartitionIndex, ProcessorName, TopicId, Warning, WarningCode, span_text};
use levada_partition::{Isolation, PartitionKey};
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::double_counts::{unclean_elections, unclean_warning, updates_warning};
use crate::definition::{Definition, TaskId};
use crate::document::permissions::why_denied;
use crate::document::wording::{in_words_of, warning_in_words_of};
use crate::error::ProcessorError;
use crate::kinds::properties::Wording;
use crate::kinds::properties_of;
use crate::registry::processors::Processors;
use crate::state::positions::{Position, committed_counts};
use crate::state::progress::Report;
use crate::state::stores::RESTORING;
use crate::steps::counts::Counts;
use crate::steps::pipeline::steps_at;
use crate::types::{ProcessorInfo, ProcessorProgress, ProcessorState, ProcessorWaiting};

/// The maximum number of a list's processors that are described at the same time.
const DESCRIBED_AT_ONCE_MAX: usize = 32;
/// How long a description waits for the markers of a transaction.
const MARKERS_WAIT_MAX: Duration = Duration::from_secs(10);

/// A partition with the report of its task.
pub(crate) type Reported = (Arc<Topic>, Arc<PartitionHandle>, Report);

/// Asks a node about its tasks of a processor. There is no report before it has a runner.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadTasks {
    name: ProcessorName,
    change_log: Option<TopicId>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    leaves_deferred: bool,
}

/// What the tasks do with their deferred positions before they report.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Deferred {
    Commit,
    /// The positions stay uncommitted. The broker uses this for its own frequent requests.
    Leave,
}

/// What a node reports about a processor.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunnerReport {
    state: ProcessorState,
    waiting: Option<String>,
    reports: Vec<(PartitionKey, Report)>,
    /// The task's input and the lag in bytes of each standby on the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    standbys: Vec<(PartitionKey, u64)>,
    /// Why one of the tasks waits for a fix of the rules. `state` does not show that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    rules_fault: Option<String>,
}

impl PeerCall for ReadTasks {
    const NAME: &'static str = "read-tasks";
    type Response = Option<RunnerReport>;
}

/// The reports of all nodes that have answered.
pub(crate) struct ClusterReport {
    pub(crate) state: ProcessorState,
    /// Whether the rules are the only cause of a failed state. The tasks have not ended then.
    pub(crate) waits_for_rules: bool,
    waiting: Option<String>,
    pub(crate) reports: BTreeMap<PartitionKey, Report>,
}

impl Processors {
    /// A page of the processors after a name, and whether there are more.
    pub(crate) async fn list(
        &self,
        after: Option<&ProcessorName>,
        limit: usize,
        is_visible: impl Fn(&ProcessorName) -> bool,
    ) -> Result<(Vec<ProcessorInfo>, bool), ProcessorError> {
        let image = self.engine.image();
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let rest = image.processors.range((after, Bound::Unbounded));
        let visible = rest.filter(|(name, _)| !image.is_shadow(name) && is_visible(name)).take(limit.saturating_add(1));
        let mut page: Vec<_> = visible.filter_map(|(name, _)| Definition::find(&image, name)).collect();
        let has_more = page.len() > limit;
        let mut infos = Vec::new();
        page.truncate(limit);
        for definitions in page.chunks(DESCRIBED_AT_ONCE_MAX) {
            infos.extend(try_join_all(definitions.iter().map(|definition| self.info(definition))).await?);
        }
        Ok((infos, has_more))
    }

    /// The progress of all processors. It has no warnings, because some of them search all other processors.
    pub(crate) async fn sample(&self) -> Result<Vec<ProcessorProgress>, ProcessorError> {
        let image = self.engine.image();
        let names = image.processors.keys().filter(|name| !image.is_shadow(name));
        let definitions: Vec<_> = names.filter_map(|name| Definition::find(&image, name)).collect();
        let mut all = Vec::new();
        for some in definitions.chunks(DESCRIBED_AT_ONCE_MAX) {
            all.extend(try_join_all(some.iter().map(|definition| self.progress_of(definition))).await?);
        }
        Ok(all)
    }

    pub(super) async fn progress_of(&self, definition: &Definition) -> Result<ProcessorProgress, ProcessorError> {
        let ClusterReport { state, reports, .. } = self.gather_with(definition, Deferred::Leave).await;
        let reported = match self.committed_reports(definition, reports).await {
            Err(ProcessorError::Busy { .. } | ProcessorError::Cluster(_)) => Vec::new(),
            reported => reported?,
        };
        let of_sources = reported.iter().filter(|(topic, ..)| definition.repartition_topic() != Some(topic.id()));
        let records_in = of_sources.map(|(.., report)| report.counts.records_in).sum();
        let spec = &definition.image.spec;
        let tasks =
            reported.into_iter().map(|(topic, partition, report)| describe_task(spec, &topic, &partition, report));
        Ok(ProcessorProgress { name: definition.name.clone(), state, records_in, tasks: tasks.collect() })
    }

    pub(crate) async fn get(&self, name: &ProcessorName) -> Result<ProcessorInfo, ProcessorError> {
        self.info(&self.definition(name)?).await
    }

    /// Describes a processor; without tasks while its positions or the ends of its sources are not known.
    pub(crate) async fn info(&self, definition: &Definition) -> Result<ProcessorInfo, ProcessorError> {
        // Tasks may have moved while the caller waited for a change.
        let definition = &self
            .definition(&definition.name)
            .ok()
            .filter(|now| now.is_same(definition))
            .unwrap_or_else(|| definition.clone());
        let ClusterReport { mut state, waiting, reports, waits_for_rules } = self.gather(definition).await;
        let (reported, warning) = match self.committed_reports(definition, reports).await {
            Err(error @ (ProcessorError::Busy { .. } | ProcessorError::Cluster(_))) => {
                (Vec::new(), (!matches!(state, ProcessorState::Failed { .. })).then(|| error.to_string()))
            }
            reported => (reported?, None),
        };
        let image = self.engine.image();
        let spec = &definition.image.spec;
        let sources: Vec<_> = spec.sources.iter().map(|source| &source.topic).collect();
        let cycle = image.reply_cycle_warning(&sources, spec.outputs());
        let accepted = definition.accepted_warnings(&image);
        let accepted_elections = accepted.and_then(|accepted| accepted.events.get(&WarningCode::UncleanElection));
        let is_new_election = accepted_elections != Some(&unclean_elections(&image, &definition.name));
        let of_election = if is_new_election { unclean_warning(&image, definition) } else { None };
        let of_wait = waiting.or(warning).map(|reason| Warning::new(WarningCode::ProcessorWaiting, reason));
        let of_restore = image.restore_warning(&definition.name).map(|text| Warning::new(WarningCode::Restored, text));
        let outdated = image.outdated_aggregate(&definition.name).map(|aggregate| aggregate.to_string());
        let warnings = [of_wait.or(of_election), of_restore, updates_warning(&image, spec)].into_iter().flatten();
        let warnings = warnings.chain(cycle.into_iter().chain(outdated).map(Warning::advice));
        let warnings = warnings.chain(self.record_warnings(definition, accepted, &reported));
        let warnings = warnings.map(|warning| warning_in_words_of(spec, warning)).collect();
        let mut waits_for = None;
        if let ProcessorState::Failed { reason, .. } = &mut state {
            *reason = in_words_of(spec, reason);
            if why_denied(&self.engine, &definition.image).is_some() {
                waits_for = Some(AwaitedFix::Owner);
            } else if waits_for_rules && spec.view().is_none() {
                waits_for = Some(AwaitedFix::Rules);
            }
        }
        let tasks =
            reported.into_iter().map(|(topic, partition, report)| describe_task(spec, &topic, &partition, report));
        Ok(ProcessorInfo {
            name: definition.name.clone(),
            owner: self.engine.owner(&definition.image.owner),
            version: definition.image.version,
            document: spec.document.clone(),
            query: spec.sql.query.clone(),
            is_view: spec.view().is_some(),
            state,
            warnings,
            // They depend on who asks.
            result_warnings: Vec::new(),
            rebuild: None,
            waits_for,
            last_rebuild: None,
            tasks: tasks.collect(),
        })
    }

    /// The warnings about records that the present document does not use, and about partitions that keep windows open.
    fn record_warnings(
        &self,
        definition: &Definition,
        accepted: Option<&AcceptedOfProcessor>,
        reported: &[Reported],
    ) -> Vec<Warning> {
        let groups = definition.repartition_topic();
        // A repartitioned record is read twice, so the sources and the internal topic each have their totals.
        let mut totals = [Counts::default(), Counts::default()];
        let mut warnings = Vec::new();
        let effect = properties_of(&definition.image.spec)
            .map_or(Wording::WINDOWS, |properties| properties.wording)
            .partition_behind;
        for (topic, partition, report) in reported {
            let mut counts = report.counts.clone();
            if let Some(accepted) = accepted.and_then(|accepted| accepted.in_partition(topic.id(), partition.index())) {
                counts.findings.drop_accepted(accepted);
            }
            counts.findings.move_to(definition.image.version);
            counts.formats.move_to(definition.image.version);
            totals[usize::from(Some(topic.id()) == groups)].add(&counts);
            warnings.extend(report.behind_ms.map(|ms| {
                let topic = topic.name();
                let partition = partition.index();
                let span = span_text(ms.unsigned_abs());
                let cause =
                    format!("the times of {topic} partition {partition} are {span} behind the others, and {effect}");
                Warning::new(WarningCode::ProcessorWaiting, cause)
            }));
        }
        totals.iter().flat_map(|counts| counts.warnings(self.engine.now())).chain(warnings).collect()
    }

    /// Asks all live nodes, whose tasks first commit their deferred positions. The processor has failed if it has on
    /// one node, and is paused if it is on all.
    pub(crate) async fn gather(&self, definition: &Definition) -> ClusterReport {
        self.gather_with(definition, Deferred::Commit).await
    }

    pub(super) async fn gather_with(&self, definition: &Definition, deferred: Deferred) -> ClusterReport {
        let leaves_deferred = deferred == Deferred::Leave;
        let call = ReadTasks { name: definition.name.clone(), change_log: definition.change_log(), leaves_deferred };
        let mut answers = self.engine.ask_others(&call, ANSWER_WAIT_MAX).await;
        answers.push((self.engine.node(), Ok(self.serve_tasks(&call).await)));
        let state = if definition.image.paused { ProcessorState::Paused } else { ProcessorState::Running };
        let mut all = ClusterReport { state, waits_for_rules: false, waiting: None, reports: BTreeMap::new() };
        let mut all_standbys = BTreeSet::new();
        let mut first_rules_fault = None;
        for (node, answer) in answers {
            let Ok(Some(RunnerReport { state, waiting, reports, standbys, rules_fault })) = answer else {
                all.waiting = all.waiting.or(answer.err().map(|error| error.to_string()));
                continue;
            };
            if state != ProcessorState::Paused && !matches!(all.state, ProcessorState::Failed { .. }) {
                all.state = state;
            }
            all.waiting = all.waiting.or(waiting);
            first_rules_fault = first_rules_fault.or(rules_fault);
            all_standbys.extend(standbys.into_iter().map(|(input, lag_bytes)| (input, node, lag_bytes)));
            let own =
                reports.into_iter().filter(|(key, _)| definition.node_of(definition.reader_of(*key)) == Some(node));
            all.reports.extend(own);
        }
        if let Some(reason) = first_rules_fault
            && all.state == ProcessorState::Running
        {
            all.state = ProcessorState::Failed { reason, at: None };
            all.waits_for_rules = true;
        }
        for (input, node, lag_bytes) in all_standbys {
            if let Some(report) = all.reports.get_mut(&input) {
                report.standbys.push(TaskStandby { node: node.0, lag_bytes });
            }
        }
        all
    }

    pub(crate) async fn serve_tasks(
        &self,
        ReadTasks { name, change_log, leaves_deferred }: &ReadTasks,
    ) -> Option<RunnerReport> {
        let control = self.control(name)?;
        if !leaves_deferred {
            control.deferred_positions.commit().await;
        }
        // First, so that the tasks of a processor that has stopped are final.
        let state = control.runner_state();
        let rules_fault = control.rules_fault();
        let waiting = control.waiting();
        let stores = control.stores.read(Clone::clone).filter(|stores| stores.is_of(*change_log));
        let mut all = control.progress.lock().clone();
        match &stores {
            Some(stores) => all
                .extend(stores.all.iter().map(|store| ((store.shared.input_id, store.index), store.progress.clone()))),
            None if change_log.is_some() => all.clear(),
            None => {}
        }
        let reports = all.into_iter().map(|(partition, progress)| {
            let report = progress.lock().clone();
            (partition, Report { waiting: report.waiting.or(waiting.clone().map(ProcessorWaiting::because)), ..report })
        });
        let standbys = stores.iter().flat_map(|stores| &stores.all);
        let standbys =
            standbys.filter_map(|store| Some(((store.shared.input_id, store.index), store.standby_lag_bytes()?)));
        Some(RunnerReport { state, reports: reports.collect(), waiting, standbys: standbys.collect(), rules_fault })
    }

    /// All partitions that a processor reads, each with its committed position and with an end that was read after
    /// that.
    pub(crate) async fn committed_reports(
        &self,
        definition: &Definition,
        mut reports: BTreeMap<PartitionKey, Report>,
    ) -> Result<Vec<Reported>, ProcessorError> {
        let spec = &definition.image.spec;
        let mut topics: Vec<_> =
            spec.sources.iter().filter_map(|source| definition.topic(&self.engine, &source.topic)).collect();
        if let Some(layout) = definition.state.as_ref().map(|state| &state.layout) {
            for index in (0..layout.task_count).map(PartitionIndex) {
                definition.node_of(TaskId::Operator(index)).ok_or_else(|| ClusterError::no_leader(index))?;
                let position = reports.get(&(layout.input(), index)).and_then(|report| report.position);
                position.ok_or_else(|| ProcessorError::busy(RESTORING))?;
            }
            if let Some(id) = layout.groups {
                topics.push(self.engine.topic_by_id(id).ok_or_else(|| ProcessorError::busy(RESTORING))?);
            }
        }
        let mut all = Vec::new();
        for topic in topics {
            all.extend(topic.state().partitions().map(|partition| {
                (topic.clone(), partition.clone(), reports.remove(&(topic.id(), partition.index())).unwrap_or_default())
            }));
        }
        self.add_positions(definition, &mut all).await?;
        // After the positions: what the repartition task has committed is then in the lag of the operator tasks.
        let refreshed = refresh_marks(all.iter().map(|(_, partition, _)| partition));
        let refreshed = timeout(ANSWER_WAIT_MAX, refreshed).await;
        refreshed.map_err(|_| ProcessorError::busy("a partition that it reads has no leader that answers"))??;
        Ok(all)
    }

    /// Reads the positions and counts of partitions without a running task from the processor's group.
    async fn add_positions(&self, definition: &Definition, all: &mut [Reported]) -> Result<(), ProcessorError> {
        if all.iter().all(|(.., report)| report.position.is_some()) {
            return Ok(());
        }
        let name = &definition.name;
        let committed = self.engine.positions(&GroupName::of_processor(name)).await?;
        let mut ids = BTreeSet::new();
        for (topic, partition, report) in all.iter_mut().filter(|(.., report)| report.position.is_none()) {
            report.position = Position::find(&committed, definition, topic.id(), partition.index());
            let at = TopicPartition { topic: topic.id(), partition: partition.index() };
            report.continue_counts(committed_counts(&committed, definition, at));
            ids.insert(definition.reader_of((topic.id(), partition.index())).transactional_id(name));
        }
        // The group may have the marker of a transaction before the sink has it, above all after a restart.
        for id in ids {
            let ended = timeout(MARKERS_WAIT_MAX, self.engine.transactions().wait_for_markers(&id)).await;
            ended
                .map_err(|_| ProcessorError::busy("its last commit cannot be read yet"))?
                .map_err(ProcessorError::busy)?;
        }
        Ok(())
    }
}

/// Describes a partition. Without a committed position, its task is at the log start.
pub(crate) fn describe_task(
    spec: &ProcessorSpec,
    topic: &Topic,
    partition: &PartitionHandle,
    report: Report,
) -> ProcessorTask {
    let Report { position, mut counts, has_backlog, state_entries, state_bytes, evicted_bytes, waiting, .. } = report;
    let position = position.unwrap_or(Position::at(partition.log_start()));
    counts.steps_out.resize(steps_at(spec, topic.name()).len(), 0);
    ProcessorTask {
        topic: topic.name().to_string(),
        partition: partition.index().0,
        position: position.next.0,
        // A record is not done before the last row of the windows that it closed.
        lag: partition.lag(position.next, Isolation::ReadCommitted) + u64::from(has_backlog),
        stream_time: position.stream_time.map(|time| time.0),
        skipped: counts.skipped,
        lost: counts.lost,
        errors: counts.errors,
        records_in: counts.records_in,
        records_out: counts.records_out,
        dropped_late: counts.dropped_late,
        unsorted: counts.unsorted,
        not_numbers: counts.not_numbers,
        failed_expressions: counts.failed_expressions,
        steps_out: counts.steps_out,
        state_entries,
        state_bytes,
        evicted_bytes,
        file_bytes: report.file_bytes,
        restored_bytes: report.restored_bytes,
        standbys: report.standbys,
        waiting: waiting.map(|waiting| TaskWaiting {
            reason: in_words_of(spec, &waiting.reason),
            offset: waiting.offset.map(|offset| offset.0),
            attempts: waiting.attempts,
        }),
    }
}
