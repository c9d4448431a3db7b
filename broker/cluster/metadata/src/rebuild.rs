//! Rebuilds of persistent queries. The new stages run as *shadows*: processors with hidden names, which have the final
//! documents, but use hidden topics in place of the results. At the end, each shadow takes the name of its stage.
//!
//! Not here: who takes the steps, and how rows are published (`levada_processors`). Design:
//! `broker/docs/internals/design/rebuild.md`.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{Feature, Offset, PartitionIndex, Principal, ProcessorName, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use crate::results::offset_in;
use crate::{
    Applied, Command, Image, Misfit, ProcessorImage, Refusal, ResetImage, ResultImage, ResultUpdate, RowChanges,
    SourcePosition, StateLayout,
};

/// A rebuild that runs, or that has failed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rebuild {
    /// Its identity, drawn by the proposer. It also names the group and the producer that publish its rows.
    pub id: ProcessorName,
    /// The user who has started it.
    pub owner: Principal,
    /// Each comes after those whose rows it reads.
    pub stages: Vec<RebuiltStage>,
    /// The topics that its queries write, each once.
    pub results: Vec<RebuiltResult>,
    /// The old processors that have no successor.
    pub deleted: Vec<ProcessorName>,
    /// The commands that store its declarations at the end, and the updates of results that it does not compute.
    pub declarations: Vec<Command>,
    pub phase: RebuildPhase,
    /// How much of the building is done.
    pub percent: u8,
    /// Why it waits, or has failed. It may quote records.
    pub message: Option<String>,
}

/// A stage of a new query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RebuiltStage {
    /// Its name after the rebuild.
    pub name: ProcessorName,
    /// Its name until then.
    pub shadow: ProcessorName,
}

/// A stream or table that a rebuild computes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RebuiltResult {
    pub name: TopicName,
    pub topic: TopicName,
    /// The topic that the shadows use instead.
    pub hidden: TopicName,
    /// Whether only differences are published.
    pub is_table: bool,
    /// Whether the user has accepted that it loses rows.
    pub may_lose_rows: bool,
    /// Whether it lacks records, and the user has not accepted that. It is known from [`RebuildChange::Publish`] on.
    pub loses_rows: bool,
    /// Whether the user has accepted that its new queries fail on more records than the old ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_have_errors: bool,
    /// For a table: the updates of its dependents, which are stored only if the rebuild changes its rows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dependent_updates: Vec<(TopicName, ResultUpdate)>,
}

/// The steps of a rebuild, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RebuildPhase {
    /// The old queries and the shadows run. Only this step can fail, or be cancelled.
    Building,
    /// The old queries are paused, and the shadows pass them.
    Overtaking,
    /// The shadows are paused too, and their rows go to the real topics.
    Copying,
    /// Only its message is left.
    Failed,
}

/// A step of a rebuild. It is refused in any other phase than its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RebuildChange {
    /// Stores it. The same list of commands has created its hidden topics.
    Begin {
        /// Checked by the proposer.
        rebuild: Arc<Rebuild>,
        /// One for each of its stages.
        shadows: Vec<NewShadow>,
    },
    Report {
        /// See [`Rebuild::percent`].
        percent: u8,
        /// Why it waits.
        message: Option<String>,
    },
    /// Removes the shadows and the hidden topics, for this reason.
    Fail(String),
    /// Removes a rebuild that has failed.
    Forget,
    /// Pauses the old queries. It has the topics whose readers must be warned that they lack records.
    Publish(Vec<TopicName>),
    /// Pauses the shadows.
    Freeze,
    /// Replaces the old queries and the declarations.
    Finish {
        /// By shadow: where it continues in the real topics.
        positions: BTreeMap<ProcessorName, Vec<SourcePosition>>,
        published: BTreeMap<TopicName, PublishedRows>,
    },
}

/// How a shadow begins.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NewShadow {
    /// With the owner and the next version of its stage.
    pub processor: ProcessorImage,
    /// With the next epoch of its stage, so that its positions count there too.
    pub reset: ResetImage,
    /// None without state.
    pub layout: Option<StateLayout>,
}

/// What the publishing has done to a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PublishedRows {
    /// For each partition, the offset after the old rows. It is empty for a table that had no difference.
    pub old_ends: Vec<(PartitionIndex, Offset)>,
    /// Whether others have written to the topic, and the rebuild has not used these records.
    pub has_foreign_records: bool,
    /// For each partition of a table whose rows were all written again, the offset of the first one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub row_starts: Vec<(PartitionIndex, Offset)>,
    /// Only for a table.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changes: Option<RowChanges>,
}

impl RebuildChange {
    pub(crate) fn features(&self) -> Vec<Feature> {
        let mut features = vec![Feature::Rebuilds];
        match self {
            Self::Begin { rebuild, shadows } => {
                features.extend(rebuild.declarations.iter().flat_map(Command::features));
                if rebuild.results.iter().any(|result| !result.dependent_updates.is_empty()) {
                    features.push(Feature::RowStarts);
                }
                if rebuild.results.iter().any(|result| result.may_have_errors) {
                    features.push(Feature::AcceptedErrors);
                }
                if shadows.iter().any(|shadow| shadow.processor.spec.sql.query.is_none()) {
                    features.push(Feature::RebuiltProcessors);
                }
            }
            Self::Finish { published, .. } => {
                if published.values().any(|rows| !rows.row_starts.is_empty()) {
                    features.push(Feature::SourceStarts);
                }
                if published.values().any(|rows| rows.changes.is_some()) {
                    features.push(Feature::RebuiltRows);
                }
            }
            Self::Report { .. } | Self::Fail(_) | Self::Forget | Self::Publish(_) | Self::Freeze => {}
        }
        features
    }
}

impl Rebuild {
    /// Whether it can only go forward.
    pub fn is_publishing(&self) -> bool {
        matches!(self.phase, RebuildPhase::Overtaking | RebuildPhase::Copying)
    }

    /// The processors that it creates, replaces or deletes.
    pub fn processors(&self) -> impl Iterator<Item = &ProcessorName> {
        self.stages.iter().map(|stage| &stage.name).chain(&self.deleted)
    }

    /// Its shadows, in order.
    pub fn shadows(&self) -> impl Iterator<Item = &ProcessorName> {
        self.stages.iter().map(|stage| &stage.shadow)
    }

    /// The result that has this topic.
    pub fn result(&self, topic: &TopicName) -> Option<&RebuiltResult> {
        self.results.iter().find(|result| result.topic == *topic)
    }

    /// The topic that its shadows use where their documents name this one; none if it is the same.
    pub fn hidden_topic(&self, topic: &TopicName) -> Option<TopicName> {
        if let Some(result) = self.result(topic) {
            return Some(result.hidden.clone());
        }
        let writer = self.stages.iter().find(|stage| StateLayout::rows_name(&stage.name) == *topic)?;
        Some(StateLayout::rows_name(&writer.shadow))
    }
}

impl Image {
    /// The rebuilds that have not failed.
    pub fn running_rebuilds(&self) -> impl Iterator<Item = &Arc<Rebuild>> {
        self.rebuilds.values().filter(|rebuild| rebuild.phase != RebuildPhase::Failed)
    }

    /// The running rebuild that creates, replaces or deletes a processor.
    pub fn rebuild_of(&self, name: &ProcessorName) -> Option<&Arc<Rebuild>> {
        self.last_rebuild_of(name).filter(|rebuild| rebuild.phase != RebuildPhase::Failed)
    }

    /// The same, or the one that has failed.
    pub fn last_rebuild_of(&self, name: &ProcessorName) -> Option<&Arc<Rebuild>> {
        self.rebuilds.values().find(|rebuild| rebuild.processors().any(|other| other == name))
    }

    /// The rebuild of which a processor is a shadow.
    pub fn rebuild_of_shadow(&self, name: &ProcessorName) -> Option<&Arc<Rebuild>> {
        self.running_rebuilds().find(|rebuild| rebuild.shadows().any(|shadow| shadow == name))
    }

    /// Whether a processor is a hidden stage of a rebuild.
    pub fn is_shadow(&self, name: &ProcessorName) -> bool {
        self.rebuild_of_shadow(name).is_some()
    }

    /// Whether a topic may have both old and new rows now.
    pub fn is_publishing(&self, topic: &TopicName) -> bool {
        self.rebuilds.values().any(|rebuild| rebuild.is_publishing() && rebuild.result(topic).is_some())
    }

    /// The offset after the rows that the last rebuild has replaced. A stream that begins there has lost nothing.
    pub fn first_offset(&self, topic: TopicId, partition: PartitionIndex) -> Offset {
        self.result_of(topic).map_or(Offset(0), |result| offset_in(&result.old_ends, partition))
    }

    /// The offset from which a partition of a table has all its current rows.
    pub fn row_start(&self, topic: TopicId, partition: PartitionIndex) -> Offset {
        self.result_of(topic).map_or(Offset(0), |result| offset_in(&result.row_starts, partition))
    }

    /// Whether a rebuild has set this log start. A reader below it misses nothing, because all new records come after
    /// it.
    pub fn is_rebuilt_start(&self, topic: TopicId, partition: PartitionIndex, log_start: Offset) -> bool {
        // The publisher moves the start before the last command of its rebuild stores the offset.
        let name = self.topics.by_id(topic).map(|(name, _)| name);
        let mut copying = self.rebuilds.values().filter(|rebuild| rebuild.phase == RebuildPhase::Copying);
        log_start == self.first_offset(topic, partition)
            || copying.any(|rebuild| name.and_then(|name| rebuild.result(name)).is_some_and(|result| !result.is_table))
    }

    /// The processors that write what a processor reads.
    pub fn writers_for(&self, reader: &ProcessorName) -> Vec<&ProcessorName> {
        let rebuild = self.rebuild_of_shadow(reader);
        let mut writers = Vec::new();
        for source in self.processors.get(reader).iter().flat_map(|reader| &reader.spec.sources) {
            match rebuild.filter(|rebuild| rebuild.hidden_topic(&source.topic).is_some()) {
                Some(rebuild) => {
                    writers.extend(
                        rebuild.shadows().filter(|shadow| self.processors[*shadow].spec.has_sink(&source.topic)),
                    );
                }
                None => writers.extend(self.writers_of(&source.topic)),
            }
        }
        writers
    }

    /// For a shadow: the image in which it and the other shadows of its rebuild have their final names.
    pub fn as_seen_by_shadow(&self, name: &ProcessorName) -> Option<Self> {
        let rebuild = self.rebuild_of_shadow(name)?;
        let mut after = self.clone();
        after.replace_queries(rebuild, &BTreeMap::new());
        Some(after)
    }

    /// Ends all rebuilds in the image of a backup, which lacks the hidden topics.
    pub fn abandon_rebuilds(&mut self) {
        for rebuild in std::mem::take(&mut self.rebuilds).values() {
            self.remove_hidden(rebuild);
            if rebuild.phase == RebuildPhase::Copying {
                for name in rebuild.processors() {
                    if self.processors.contains_key(name) {
                        self.add_misfit(name, Misfit::HalfRebuilt);
                    }
                }
            }
        }
    }

    pub(crate) fn change_rebuild(&mut self, id: &ProcessorName, change: &RebuildChange) -> Result<Applied, Refusal> {
        let mut changed = self.clone();
        match (change, self.rebuilds.get(id)) {
            (RebuildChange::Begin { rebuild, shadows }, None) => changed.begin_rebuild(rebuild, shadows)?,
            (_, Some(rebuild)) => changed.continue_rebuild(Rebuild::clone(rebuild), change)?,
            (_, None) => return Err(Refusal::StateChanged(id.clone())),
        }
        *self = changed;
        Ok(Applied::Done)
    }

    /// A failed rebuild is kept until one of its processors is deleted or rebuilt.
    pub(crate) fn forget_failed_rebuild(&mut self, name: &ProcessorName) {
        if let Some(failed) =
            self.last_rebuild_of(name).filter(|rebuild| rebuild.phase == RebuildPhase::Failed).cloned()
        {
            self.rebuilds.remove(&failed.id);
        }
    }

    fn result_of(&self, topic: TopicId) -> Option<&Arc<ResultImage>> {
        self.results.get(self.topics.by_id(topic)?.0)
    }

    fn begin_rebuild(&mut self, rebuild: &Arc<Rebuild>, shadows: &[NewShadow]) -> Result<(), Refusal> {
        rebuild.processors().for_each(|name| self.forget_failed_rebuild(name));
        for (name, NewShadow { processor, reset, layout }) in rebuild.shadows().zip(shadows) {
            self.put_state(name, &processor.spec, layout.as_ref(), false)?;
            self.processors.insert(name.clone(), Arc::new(processor.clone()));
            self.resets.insert(name.clone(), Arc::new(reset.clone()));
        }
        self.rebuilds.insert(rebuild.id.clone(), rebuild.clone());
        Ok(())
    }

    fn continue_rebuild(&mut self, mut rebuild: Rebuild, change: &RebuildChange) -> Result<(), Refusal> {
        use RebuildPhase::{Building, Copying, Failed, Overtaking};
        rebuild.message = None;
        match (change, rebuild.phase) {
            (RebuildChange::Report { percent, message }, Building | Overtaking | Copying) => {
                rebuild.percent = rebuild.percent.max(*percent);
                rebuild.message.clone_from(message);
            }
            (RebuildChange::Fail(reason), Building) => {
                self.remove_hidden(&rebuild);
                rebuild.phase = Failed;
                rebuild.message = Some(reason.clone());
            }
            (RebuildChange::Publish(losing), Building) => {
                self.pause_existing(rebuild.processors())?;
                rebuild.results.iter_mut().for_each(|result| result.loses_rows = losing.contains(&result.topic));
                rebuild.phase = Overtaking;
                rebuild.percent = 100;
            }
            (RebuildChange::Freeze, Overtaking) => {
                self.pause_existing(rebuild.shadows())?;
                rebuild.phase = Copying;
            }
            (RebuildChange::Finish { positions, published }, Copying) => {
                self.replace_queries(&rebuild, positions);
                self.mark_published(&rebuild, published);
                for result in &rebuild.results {
                    if published.get(&result.topic).is_some_and(|rows| !rows.old_ends.is_empty()) {
                        result.dependent_updates.iter().for_each(|(topic, update)| _ = self.mark_result(topic, update));
                    }
                }
                return rebuild.declarations.iter().try_for_each(|command| self.apply(command).map(drop));
            }
            (RebuildChange::Forget, Failed) => {
                self.rebuilds.remove(&rebuild.id);
                return Ok(());
            }
            _ => return Err(Refusal::StateChanged(rebuild.id)),
        }
        self.rebuilds.insert(rebuild.id.clone(), Arc::new(rebuild));
        Ok(())
    }

    fn pause_existing<'a>(&mut self, names: impl Iterator<Item = &'a ProcessorName>) -> Result<(), Refusal> {
        for name in names {
            if self.processors.contains_key(name) {
                self.pause_processor(name, true)?;
            }
        }
        Ok(())
    }

    fn replace_queries(&mut self, rebuild: &Rebuild, positions: &BTreeMap<ProcessorName, Vec<SourcePosition>>) {
        for name in rebuild.processors() {
            self.remove_state(name);
            self.processors.remove(name);
            self.misfits.remove(name);
            let reset = ResetImage { epoch: self.reset_epoch(name) + 1, positions: Vec::new() };
            self.resets.insert(name.clone(), Arc::new(reset));
        }
        for stage in &rebuild.stages {
            self.rename_shadow(stage, positions.get(&stage.shadow).map_or(&[], Vec::as_slice));
        }
        self.remove_hidden(rebuild);
        self.rebuilds.remove(&rebuild.id);
    }

    /// The internal topics keep their ids, so their logs and the state files stay.
    fn rename_shadow(&mut self, RebuiltStage { name, shadow }: &RebuiltStage, positions: &[SourcePosition]) {
        let processor = ProcessorImage { paused: false, ..ProcessorImage::clone(&self.processors[shadow]) };
        self.processors.insert(name.clone(), Arc::new(processor));
        let mut reset = ResetImage::clone(&self.resets[shadow]);
        reset.positions.extend(positions);
        self.resets.insert(name.clone(), Arc::new(reset));
        let Some(mut state) = self.states.remove(shadow) else { return };
        let layout = &mut Arc::make_mut(&mut state).layout;
        // Without regrouping, the positions also name the only input.
        if layout.groups.is_none() && !positions.is_empty() {
            layout.positions.clear();
        }
        layout.positions.extend(positions);
        self.states.insert(name.clone(), state);
        for (from, to) in StateLayout::topic_names(shadow).iter().zip(StateLayout::topic_names(name)) {
            if let Some(topic) = self.topics.remove(from) {
                self.topics.insert(to, topic);
            }
        }
    }

    fn mark_published(&mut self, rebuild: &Rebuild, published: &BTreeMap<TopicName, PublishedRows>) {
        for result in &rebuild.results {
            let Some(rows) = published.get(&result.topic) else { continue };
            let earlier = self.results.get(&result.topic).cloned().unwrap_or_default();
            let lacks_records = result.loses_rows || rows.has_foreign_records;
            self.mark_result(&result.topic, &ResultUpdate::Rebuilt { lacks_records });
            let Some(history) = self.results.get_mut(&result.topic).map(Arc::make_mut) else { continue };
            history.rebuilt_rows = rows.changes;
            history.old_ends.clone_from(if rows.old_ends.is_empty() { &earlier.old_ends } else { &rows.old_ends });
            history.row_starts.clone_from(if rows.row_starts.is_empty() {
                &earlier.row_starts
            } else {
                &rows.row_starts
            });
        }
    }

    fn remove_hidden(&mut self, rebuild: &Rebuild) {
        for shadow in rebuild.shadows() {
            self.remove_state(shadow);
            self.processors.remove(shadow);
            self.resets.remove(shadow);
            self.misfits.remove(shadow);
        }
        rebuild.results.iter().for_each(|result| self.remove_internal(result.hidden.clone()));
    }
}
