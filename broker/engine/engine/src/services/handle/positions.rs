//! How a service keeps its positions: as the committed offsets of a group without members.

use std::collections::{BTreeMap, BTreeSet};

use levada_coordinator::{Committed, Reading, SavedGroup};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::{GroupName, TopicName};
use levada_running_coordinators::{Forecast, Lag};
use levada_threads::boxed;

use super::EngineHandle;
use crate::topics::{KnownReader, known_readers};

/// See [`with_reset_epoch`](crate::with_reset_epoch) for the reset epoch of positions.
impl EngineHandle {
    /// The committed positions; empty without a group.
    #[boxed]
    pub async fn positions(&self, group: &GroupName) -> Result<BTreeMap<TopicPartition, Committed>, GroupError> {
        self.groups.positions(group).await
    }

    /// The forecast of a group. `complete` gets the readings of its commits, and may change, remove and add some.
    #[boxed]
    pub async fn forecast(&self, group: &GroupName, complete: &(dyn Fn(&mut Vec<Reading>) + Sync)) -> Forecast {
        self.groups.forecast(group, complete).await
    }

    /// The positions of a group with their rates; `None` unless this node coordinates it.
    pub fn readings_here(&self, group: &GroupName) -> Option<Vec<Reading>> {
        self.groups.readings_here(group)
    }

    /// The lag of each reader, with one call to each leader.
    #[boxed]
    pub async fn lags(&self, readers: &[Vec<Reading>]) -> Vec<Lag> {
        self.groups.lags(readers).await
    }

    /// What a backup has of all groups, also of those with members. All nodes need the feature level of the store.
    #[boxed]
    pub async fn saved_groups(&self) -> Result<Vec<SavedGroup>, GroupError> {
        self.groups.shards().saved().await?.concat().await
    }

    /// Returns all readers that have a stored position in a topic.
    #[boxed]
    pub async fn known_readers(&self, topic: &TopicName) -> Result<BTreeSet<KnownReader>, GroupError> {
        known_readers(&self.groups, &self.image(), topic).await
    }

    /// Commits positions durably, all in one batch.
    #[boxed]
    pub async fn commit_positions(
        &self,
        group: &GroupName,
        positions: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), GroupError> {
        self.groups.commit_positions(group, positions).await
    }

    /// Commits positions only in the partitions that have none of this reset epoch, so that a late node moves no
    /// position back.
    #[boxed]
    pub async fn commit_first_positions(
        &self,
        group: &GroupName,
        positions: Vec<(TopicPartition, Committed)>,
    ) -> Result<(), GroupError> {
        self.groups.commit_first_positions(group, positions).await
    }

    /// Deletes the group, unless it has a position of this reset epoch or a later one.
    #[boxed]
    pub async fn delete_positions(&self, group: &GroupName, epoch: u64) -> Result<(), GroupError> {
        self.groups.delete_positions(group, epoch).await
    }
}
