//! How a service keeps its positions: as the committed offsets of a group without members.

use std::collections::{BTreeMap, BTreeSet};

use levada_coordinator::{Committed, SavedGroup};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::{GroupName, TopicName};
use levada_running_coordinators::Groups;
use levada_threads::boxed;

use super::EngineHandle;
use crate::topics::{KnownReader, known_readers};

/// See [`with_reset_epoch`](crate::with_reset_epoch) for the reset epoch of positions.
impl EngineHandle {
    /// The coordinators of groups, to commit and delete positions, and for their lags. They check no permission.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The committed positions; empty without a group.
    #[boxed]
    pub async fn positions(&self, group: &GroupName) -> Result<BTreeMap<TopicPartition, Committed>, GroupError> {
        self.groups.positions(group).await
    }

    /// What a backup has of all groups, also of those with members.
    #[boxed]
    pub async fn saved_groups(&self) -> Result<Vec<SavedGroup>, GroupError> {
        self.groups.shards().saved().await?.concat().await
    }

    /// Returns all readers that have a stored position in a topic.
    #[boxed]
    pub async fn known_readers(&self, topic: &TopicName) -> Result<BTreeSet<KnownReader>, GroupError> {
        known_readers(&self.groups, &self.image(), topic).await
    }
}
