//! What the metadata know of a processor's state: its generation, its tasks, its internal topics, and where it begins.
//! Not here: the windows, which are in the change log.
//!
//! The command that begins or ends a generation also creates or deletes its topics. So no crash leaves half of a reset.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_model::json::read_tree;
use levada_model::{
    CleanupPolicy, CollectTree, GroupName, LeaderEpoch, Offset, PartitionIndex, ProcessorName, TopicId, TopicName,
    limits,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::apply::check_count;
use crate::replicas::NewReplicas;
use crate::{Applied, Command, Image, OperatorSpec, ProcessorSpec, Refusal, TopicImage, WindowShape};

/// The state of a processor with an aggregate, a join, a table or a stateful module.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateImage {
    /// Counts from 1. Each generation begins without windows.
    pub generation: u64,
    /// The state's tasks and topics.
    pub layout: StateLayout,
    /// Whether the processor was paused since the generation began. Then every document may follow.
    pub is_empty: bool,
    /// Whether the operator tasks must stay stopped, because the change to repartitioned records has begun.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_regrouping: bool,
    /// Whether the restore of a backup has begun this generation, and with which records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<Restored>,
    /// The version of its module that an aggregate over a table keeps, whichever version its document selects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pinned_version: Option<u32>,
    /// The last document. It stays if the processor is deleted and its state is kept.
    pub spec: Arc<ProcessorSpec>,
}

/// What the sources of a processor had when a restore discarded its state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Restored {
    /// All records, or the last one of each key.
    WithAllRecords,
    /// Retention or a truncation had removed some.
    WithoutFirstRecords,
}

/// The tasks and topics of one generation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateLayout {
    /// The number of operator tasks, and of the partitions of each of its topics.
    pub task_count: u32,
    /// The identity of the change log, drawn by the proposer.
    pub change_log: TopicId,
    /// The identity of the topic with the repartitioned records; none while the operator tasks read the source.
    pub groups: Option<TopicId>,
    /// The identity of its sink, if that is the topic from which the next stage of its query reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<TopicId>,
    /// Where the sources are read until the first commit. Other partitions are read from their start.
    pub positions: Vec<SourcePosition>,
}

/// The next offset to read in a partition of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourcePosition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    pub next: Offset,
    /// The partition's epoch when the offset was reached. Earlier versions did not store it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader_epoch: Option<LeaderEpoch>,
}

/// The last reset or deletion of a processor. It outlives the processor, because positions in its group can do so too.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResetImage {
    /// Counts from 1. Only positions that were committed with this epoch count.
    pub epoch: u64,
    /// Where a processor without state reads its sources until the first commit.
    pub positions: Vec<SourcePosition>,
}

impl SourcePosition {
    /// The entry of a partition in a list.
    pub fn find(all: &[Self], topic: TopicId, partition: PartitionIndex) -> Option<Self> {
        all.iter().find(|at| (at.topic, at.partition) == (topic, partition)).copied()
    }
}

impl StateLayout {
    /// The name of a processor's change log.
    pub fn change_log_name(processor: &ProcessorName) -> TopicName {
        internal_name(processor, "state")
    }

    /// The name of the topic with a processor's repartitioned records.
    pub fn groups_name(processor: &ProcessorName) -> TopicName {
        internal_name(processor, "groups")
    }

    /// The name of the topic to which a stage of a query writes for the next one.
    pub fn rows_name(writer: &ProcessorName) -> TopicName {
        internal_name(writer, "rows")
    }

    /// The names of all internal topics that a processor can have.
    pub fn topic_names(processor: &ProcessorName) -> [TopicName; 3] {
        [Self::change_log_name(processor), Self::groups_name(processor), Self::rows_name(processor)]
    }

    /// Whether a topic connects two stages of a query.
    pub fn is_rows(topic: &TopicName) -> bool {
        topic.is_internal() && topic.as_str().rsplit('.').next() == Some("rows")
    }

    /// The topic that the operator tasks read.
    pub fn input(&self) -> TopicId {
        self.groups.unwrap_or_else(|| self.positions[0].topic)
    }

    /// Says to which topic the offsets of the operator tasks belong: 0 for the source, 1 for the repartitioned records.
    pub fn input_version(&self) -> u32 {
        u32::from(self.groups.is_some())
    }

    /// The stored position of a partition.
    pub fn position(&self, topic: TopicId, partition: PartitionIndex) -> Option<SourcePosition> {
        SourcePosition::find(&self.positions, topic, partition)
    }
}

impl StateImage {
    /// A JSON pointer to the first field of a document that does not fit this state. The version of a module may
    /// differ, and so may the config of a stateful module.
    pub fn conflict(&self, next: &ProcessorSpec) -> Option<String> {
        let (Some(old), Some(new)) = (&self.spec.operator, &next.operator) else {
            return Some(self.spec.operator.as_ref().map_or("/aggregate", |old| old.kind.field()).to_owned());
        };
        let [old_sources, new_sources] = [&*self.spec, next]
            .map(|spec| spec.sources.iter().map(|source| &source.topic).collect_tree::<BTreeSet<_>>());
        let is_same_module = match (self.spec.aggregator(), next.aggregator()) {
            (Some((old, old_config)), Some((new, config))) => {
                old.name == new.name && (next.stateful().is_some() || is_same_json(old_config, config))
            }
            (old, new) => old == new,
        };
        let [old_kind, new_kind] = [&old.kind, &new.kind].map(|kind| (kind.name(), kind.pointer()));
        if old_sources != new_sources {
            return Some("/sources".to_owned());
        }
        if let Some(field) = (0..next.sources.len()).find_map(|index| source_conflict(&self.spec, next, index)) {
            return Some(field);
        }
        let [old_clock, new_clock] = [&*self.spec, next].map(|spec| spec.stateful().map(|stateful| stateful.clock));
        let [was_sorted, is_sorted] =
            [&*self.spec, next].map(|spec| spec.stateful().is_some_and(|stateful| stateful.sorted));
        let module_field = if next.stateful().is_some() { "/stateful/module" } else { new.kind.field() };
        let fields = [
            (new.kind.field(), old_kind == new_kind),
            (module_field, is_same_module),
            // Stored timers and stream time would be compared with the times of another clock.
            ("/stateful/clock", old_clock == new_clock),
            // New records would overtake those that wait in the state.
            ("/stateful/sorted", is_sorted || !was_sorted),
            ("/sink/topic", self.layout.rows.is_some() == StateLayout::is_rows(&next.sink)),
        ];
        let changed = fields.into_iter().find(|(_, is_same)| !is_same).map(|(field, _)| field);
        changed.or_else(|| window_conflict(old, new)).or_else(|| self.spec.sql.conflict(&next.sql)).map(str::to_owned)
    }
}

impl Image {
    /// The epoch of a processor's positions; 0 before its first reset or deletion.
    pub fn reset_epoch(&self, name: &ProcessorName) -> u64 {
        self.resets.get(name).map_or(0, |reset| reset.epoch)
    }

    /// The processors that have this topic as their sink, or as an output. Shadows write to hidden topics instead.
    pub fn writers_of<'a>(&'a self, topic: &TopicName) -> impl Iterator<Item = &'a ProcessorName> {
        let all = self.processors.iter().filter(move |(_, processor)| processor.spec.has_sink(topic));
        all.map(|(name, _)| name).filter(|name| !self.is_shadow(name))
    }

    /// Notes which generations a restore has begun since the image of its backup. The election of the recovery before
    /// this call has lost no record of an internal topic: each is new, or has all that its tasks had committed.
    pub fn note_restored_states(&mut self, backup: &Self) {
        for (name, state) in &self.states.clone() {
            if backup.topics.by_id(state.layout.change_log).is_none() {
                let has_lost_records = state.layout.positions.iter().filter(|at| at.next > Offset(0)).any(|at| {
                    let source = self.topics.by_id(at.topic);
                    source.is_some_and(|(_, topic)| CleanupPolicy::of(&topic.config).delete || !self.has_tier(topic.id))
                });
                let restored = if has_lost_records { Restored::WithoutFirstRecords } else { Restored::WithAllRecords };
                self.states
                    .insert(name.clone(), Arc::new(StateImage { restored: Some(restored), ..(**state).clone() }));
                self.note_restore(name);
            }
            for own in [StateLayout::change_log_name(name), StateLayout::groups_name(name)] {
                let Some(mut topic) = self.topics.get(&own).cloned() else { continue };
                let earlier = backup.topics.by_id(topic.id);
                for (index, row) in Arc::make_mut(&mut topic).partitions.iter_mut().enumerate() {
                    Arc::make_mut(row).unclean = earlier.and_then(|(_, earlier)| earlier.partitions[index].unclean);
                }
                self.topics.insert(own, topic);
            }
        }
    }

    pub(crate) fn reset_positions(
        &mut self,
        name: &ProcessorName,
        reset: &Arc<ResetImage>,
        with: Option<&Command>,
    ) -> Result<Applied, Refusal> {
        if reset.epoch <= self.reset_epoch(name) {
            return Err(Refusal::StateChanged(name.clone()));
        }
        let applied = with.map_or(Ok(Applied::Done), |command| self.apply(command))?;
        self.resets.insert(name.clone(), reset.clone());
        self.mismatches.remove(name);
        Ok(applied)
    }

    /// Keeps, replaces or removes the state for a new document. Changes nothing if it fails.
    pub(crate) fn put_state(
        &mut self,
        name: &ProcessorName,
        spec: &Arc<ProcessorSpec>,
        layout: Option<&StateLayout>,
        is_paused: bool,
    ) -> Result<(), Refusal> {
        if let Some(state) = self.states.get_mut(name) {
            match state.conflict(spec) {
                Some(field) if !state.is_empty => return Err(Refusal::StateConflict { field }),
                Some(_) => (),
                None => {
                    let state = Arc::make_mut(state);
                    state.spec = spec.clone();
                    state.is_empty &= is_paused;
                    return Ok(());
                }
            }
        }
        if !spec.has_state() {
            self.remove_state(name);
            return Ok(());
        }
        self.begin_generation(name, spec, layout.ok_or_else(|| Refusal::StateChanged(name.clone()))?, is_paused)
    }

    /// Replaces the state with an empty one, and pauses the processor.
    pub(crate) fn reset_state(&mut self, name: &ProcessorName, layout: &StateLayout) -> Result<Applied, Refusal> {
        let spec = self.processor(name)?.spec.clone();
        if !spec.has_state() {
            return Err(Refusal::StateChanged(name.clone()));
        }
        self.begin_generation(name, &spec, layout, true)?;
        self.pause_processor(name, true)
    }

    /// Stops the operator tasks that read the source.
    pub(crate) fn begin_repartition(&mut self, name: &ProcessorName, change_log: TopicId) -> Result<Applied, Refusal> {
        let state = self.states.get_mut(name);
        let state = state.filter(|state| state.layout.groups.is_none() && state.layout.change_log == change_log);
        let state = state.ok_or_else(|| Refusal::StateChanged(name.clone()))?;
        if !state.is_regrouping {
            Arc::make_mut(state).is_regrouping = true;
        }
        Ok(Applied::Done)
    }

    /// Puts the topic for repartitioned records between the source and the operator tasks.
    pub(crate) fn repartition_state(&mut self, name: &ProcessorName, layout: &StateLayout) -> Result<Applied, Refusal> {
        let state = self.states.get_mut(name).filter(|state| {
            let old = &state.layout;
            old.groups.is_none() && (old.change_log, old.task_count) == (layout.change_log, layout.task_count)
        });
        let (Some(state), Some(groups)) = (state, layout.groups) else {
            return Err(Refusal::StateChanged(name.clone()));
        };
        let state = Arc::make_mut(state);
        (state.layout, state.is_regrouping) = (layout.clone(), false);
        self.create_internal(
            StateLayout::groups_name(name),
            groups,
            layout.task_count,
            Some(&StateLayout::change_log_name(name)),
        );
        Ok(Applied::Done)
    }

    /// Removes the state, if there is one, with its topics.
    pub(crate) fn remove_state(&mut self, name: &ProcessorName) -> Option<Arc<StateImage>> {
        StateLayout::topic_names(name).into_iter().for_each(|topic| self.remove_internal(topic));
        self.states.remove(name)
    }

    pub(crate) fn remove_internal(&mut self, topic: TopicName) {
        if let Some(removed) = self.topics.remove(&topic) {
            self.deletions.insert(removed.id, topic);
            self.remove_stored(removed.id);
        }
    }

    fn begin_generation(
        &mut self,
        name: &ProcessorName,
        spec: &Arc<ProcessorSpec>,
        layout: &StateLayout,
        is_empty: bool,
    ) -> Result<(), Refusal> {
        check_count(layout.task_count)?;
        let generation = self.remove_state(name).map_or(1, |old| old.generation + 1);
        let source = if layout.groups.is_none() { spec.sources.first().map(|source| &source.topic) } else { None };
        self.create_internal(StateLayout::change_log_name(name), layout.change_log, layout.task_count, source);
        let others = [(StateLayout::groups_name(name), layout.groups), (StateLayout::rows_name(name), layout.rows)];
        for (topic, id) in others {
            let Some(id) = id else { continue };
            self.create_internal(topic, id, layout.task_count, Some(&StateLayout::change_log_name(name)));
        }
        let state = StateImage {
            generation,
            layout: layout.clone(),
            is_empty,
            is_regrouping: false,
            restored: None,
            pinned_version: None,
            spec: spec.clone(),
        };
        self.states.insert(name.clone(), Arc::new(state));
        Ok(())
    }

    /// Creates a topic without retention: the tasks remove what they no longer need. Its partitions begin on the nodes
    /// of those of `beside`, so that a task reads and writes on its own node.
    fn create_internal(&mut self, name: TopicName, id: TopicId, partitions: u32, beside: Option<&TopicName>) {
        let config = BTreeMap::from([
            ("retention.ms".to_owned(), json!(-1)),
            ("segment.bytes".to_owned(), json!(limits::PROCESSOR_SEGMENT_BYTES)),
        ]);
        let mut topic = TopicImage::new(id, config, false);
        let rows = beside.and_then(|beside| self.topics.get(beside)).into_iter().flat_map(|topic| &topic.partitions);
        let fitting = rows.take_while(|row| self.check_assignment(&topic, &row.replicas).is_ok());
        let assignments: Vec<_> = fitting.map(|row| row.replicas.clone()).collect();
        self.resize(&mut topic, partitions, NewReplicas { assignments: &assignments, is_spread: false });
        self.topics.insert(name, Arc::new(topic));
    }
}

fn internal_name(processor: &ProcessorName, suffix: &str) -> TopicName {
    let name = format!("{}.{suffix}", GroupName::of_processor(processor));
    TopicName::new(&name).expect("a processor's name is short enough")
}

/// Whether two texts differ only in white space and in the order of fields.
fn is_same_json(a: &str, b: &str) -> bool {
    let [a, b] = [a, b].map(|text| read_tree(text).map_err(|_| text));
    a == b
}

/// A JSON pointer to the field of `next` that gives the records of one of its sources another time, group key or name.
/// A field may move between the document and its sources.
fn source_conflict(old: &ProcessorSpec, next: &ProcessorSpec, index: usize) -> Option<String> {
    let source = &next.sources[index];
    let earlier = old.source(&source.topic)?;
    let [old_time, new_time] = [old, next].map(|spec| spec.time_of(&source.topic));
    let has_own_time = source.timestamp.is_some() || earlier.timestamp.is_some();
    let (field, is_own) = if old_time.map(|(pointer, _)| pointer) != new_time.map(|(pointer, _)| pointer) {
        ("timestamp", has_own_time)
    } else if old_time.map(|(_, unit)| unit.unwrap_or_default()) != new_time.map(|(_, unit)| unit.unwrap_or_default()) {
        ("timestamp/unit", has_own_time)
    } else if old.group_by_of(&source.topic) != next.group_by_of(&source.topic) {
        ("group_by", source.group_by.is_some() || earlier.group_by.is_some())
    } else if old.stateful().is_some() && next.stateful().is_some() && earlier.name() != source.name() {
        // A module may have stored the name in its states.
        ("name", true)
    } else {
        return None;
    };
    Some(if is_own { format!("/sources/{index}/{field}") } else { format!("/{field}") })
}

fn window_conflict(old: &OperatorSpec, new: &OperatorSpec) -> Option<&'static str> {
    use WindowShape::{Hopping, Session, Sliding, Tumbling};
    let [before, after] = [old, new].map(|operator| operator.window.map(|window| window.shape));
    if before == after && old.window.zip(new.window).is_some_and(|(old, new)| old.offset_ms != new.offset_ms) {
        let is_hopping = matches!(before, Some(Hopping { .. }));
        return Some(if is_hopping { "/window/hopping/offset_ms" } else { "/window/tumbling/offset_ms" });
    }
    if before == after {
        // Final rows of hopping windows come from panes, which cannot give a row for each change.
        return (matches!(before, Some(Hopping { .. })) && old.emit != new.emit).then_some("/emit");
    }
    Some(match before.zip(after) {
        Some((Tumbling { .. }, Tumbling { .. })) => "/window/tumbling/size_ms",
        Some((Hopping { size_ms: a, .. }, Hopping { size_ms: b, .. })) if a != b => "/window/hopping/size_ms",
        Some((Hopping { .. }, Hopping { .. })) => "/window/hopping/advance_ms",
        Some((Sliding { .. }, Sliding { .. })) => "/window/sliding/difference_ms",
        Some((Session { .. }, Session { .. })) => "/window/session/gap_ms",
        _ => "/window",
    })
}
