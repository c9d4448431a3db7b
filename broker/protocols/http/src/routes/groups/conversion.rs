//! Converts between the engine's types of groups and those of the interface.

use levada_api::{CommittedGroup, GroupPlace, GroupStart, GroupState};
use levada_engine::GroupCommitted;
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName};

use crate::problems::groups::refused_commits;

pub(super) fn places(offsets: Vec<(TopicName, PartitionIndex, Offset)>) -> Vec<GroupPlace> {
    let offsets = offsets.into_iter();
    offsets
        .map(|(topic, partition, offset)| GroupPlace { topic: topic.into(), partition: partition.0, offset: offset.0 })
        .collect()
}

/// The result of a commit.
pub(crate) fn committed(committed: GroupCommitted) -> CommittedGroup {
    CommittedGroup { committed: places(committed.committed), refused: refused_commits(committed.refused) }
}

pub(crate) fn group_start(start: GroupStart) -> levada_engine::GroupStart {
    match start {
        GroupStart::Earliest => levada_engine::GroupStart::Earliest,
        GroupStart::Latest => levada_engine::GroupStart::Latest,
        GroupStart::Time(time) => levada_engine::GroupStart::Time(Timestamp(time)),
    }
}

pub(crate) fn group_state(state: levada_engine::GroupState) -> GroupState {
    match state {
        levada_engine::GroupState::Empty => GroupState::Empty,
        levada_engine::GroupState::Assigning => GroupState::Assigning,
        levada_engine::GroupState::Reconciling => GroupState::Reconciling,
        levada_engine::GroupState::Stable => GroupState::Stable,
    }
}
