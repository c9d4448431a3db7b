//! Commits the positions at which the tasks of a processor begin. Not here: the form of a position
//! (`state::positions`).

use std::sync::Arc;

use levada_engine::{FetchError, PartitionHandle, Topic, highest_reset_epoch, split_reset_epoch};
use levada_extension::TopicPartition;
use levada_metadata::{ProcessorImage, ProcessorSpec, StartPosition};
use levada_model::{GroupName, Offset, Principal};

use crate::definition::Definition;
use crate::document::{SourceUse, use_of};
use crate::error::ProcessorError;
use crate::registry::processors::Processors;
use crate::state::positions::Position;
use crate::task_error::Halt;

impl Processors {
    /// Commits the first position in each partition of a source that has none: that of the metadata, or else `start` in
    /// a new source. Partitions that were added later begin at their start. Of several nodes, the first one decides.
    ///
    /// This call comes before the commits of a task, so that the coordinator knows the reset epoch.
    pub(crate) async fn begin_positions(
        &self,
        definition: &Definition,
        topic: &Topic,
        start: StartPosition,
    ) -> Result<(), Halt> {
        let engine = &self.engine;
        let group = GroupName::of_processor(&definition.name);
        let mut committed = self.engine.positions(&group).await?;
        if highest_reset_epoch(committed.values()) > definition.reset_epoch() {
            engine.catch_up().await?;
            // A cluster can be recovered from a node whose metadata lack the last reset.
            return Err(match engine.image().reset_epoch(&definition.name) > definition.reset_epoch() {
                true => Halt::Finished,
                false => Halt::failed("the metadata have lost its last reset or deletion: reset the processor"),
            });
        }
        committed
            .retain(|at, commit| at.topic == topic.id() && split_reset_epoch(commit).1 == definition.reset_epoch());
        let is_new = committed.is_empty() && definition.first_positions().iter().all(|at| at.topic != topic.id());
        let start = if is_new { start } else { StartPosition::Earliest };
        let state = topic.state_full();
        let mut commits = Vec::new();
        for partition in state.partitions().filter(|partition| partition.is_available()) {
            if committed.contains_key(&TopicPartition { topic: topic.id(), partition: partition.index() }) {
                continue;
            }
            let position = match Position::find(&committed, definition, topic.id(), partition.index()) {
                Some(position) => position,
                None => {
                    let ProcessorImage { owner, spec, .. } = &*definition.image;
                    Position::at(self.resolve_start(owner, spec, topic, partition, start).await?)
                }
            };
            commits.push(position.to_commit(engine, definition, partition, None, None));
        }
        if commits.is_empty() {
            return Ok(());
        }
        Ok(self.engine.groups().commit_first_positions(&group, commits).await?)
    }

    /// The offset of a start position in a source. The earliest row of a table comes after those of an earlier
    /// definition, whose columns may have other types.
    pub(crate) async fn resolve_start(
        &self,
        owner: &Principal,
        spec: &ProcessorSpec,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        start: StartPosition,
    ) -> Result<Offset, FetchError> {
        let offset = self.engine.resolve_position(owner, topic, partition, start).await?;
        let image = self.engine.image();
        let first_row = match use_of(spec, topic.name()) {
            SourceUse::CurrentRows => image.row_start(topic.id(), partition.index()),
            SourceUse::LookUp => image.history_start(topic.name(), partition.index()),
            SourceUse::Records => Offset(0),
        };
        Ok(if start == StartPosition::Earliest { offset.max(first_row) } else { offset })
    }

    /// Commits the first positions after a reset, so that the group shows them before a task runs.
    pub(crate) async fn show_first_positions(&self, definition: &Definition) -> Result<(), ProcessorError> {
        let commits: Vec<_> = definition
            .first_positions()
            .iter()
            .filter_map(|at| {
                let partition = self.engine.topic_by_id(at.topic)?.state().partition(at.partition)?.clone();
                Some(Position::from(*at).to_commit(&self.engine, definition, &partition, None, None))
            })
            .collect();
        if commits.is_empty() {
            return Ok(());
        }
        Ok(self.engine.groups().commit_first_positions(&GroupName::of_processor(&definition.name), commits).await?)
    }
}
