//! The state that commands build: plain data. Its parts are shared, so that a clone is cheap and a change copies only what
//! it changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{
    ClusterId, LeaderEpoch, ModuleDigest, ModuleName, ModuleWorld, Offset, Principal, ProcessorName, ProducerId,
    Timestamp, TopicId, TopicName,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{ProcessorSpec, StateImage};

/// All metadata at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Image {
    /// The cluster's identity.
    pub cluster_id: ClusterId,
    /// The first producer id that belongs to no block yet.
    pub next_producer_id: ProducerId,
    /// Topics by name.
    pub topics: BTreeMap<TopicName, Arc<TopicImage>>,
    /// Deleted topics whose directories may still exist.
    pub deletions: BTreeMap<TopicId, TopicName>,
    /// Modules by name.
    pub modules: BTreeMap<ModuleName, Arc<ModuleImage>>,
    /// Processors by name.
    pub processors: BTreeMap<ProcessorName, Arc<ProcessorImage>>,
    /// The states of processors with an aggregate, also of deleted ones whose state was kept.
    pub states: BTreeMap<ProcessorName, Arc<StateImage>>,
}

/// A topic in the metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicImage {
    /// Its identity.
    pub id: TopicId,
    /// Counts its changes from 1.
    pub version: u64,
    /// The settings that differ from the defaults.
    pub config: BTreeMap<String, Value>,
    /// All partitions that ever existed, by number; the active ones come first. Each is shared with earlier images until
    /// it changes.
    pub partitions: Vec<Arc<PartitionImage>>,
}

/// A partition in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionImage {
    /// Whether it accepts writes, or has a log at all.
    pub stage: Stage,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// Where a new log of this partition begins: after all offsets of an earlier, dropped one.
    pub start_at: Offset,
}

/// The stages of a partition's life. From the last two it can become active again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// Accepts writes.
    Active,
    /// Can only be read, until retention has emptied it.
    Retiring,
    /// Its log was deleted.
    Dropped,
}

/// A module in the metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct ModuleImage {
    /// The user who stored its first version.
    pub owner: Principal,
    /// The version that its name alone means.
    pub active: u32,
    /// Never empty; the first is version 1. Versions are added and never changed.
    pub versions: Vec<Arc<ModuleVersionImage>>,
}

/// A version of a module in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ModuleVersionImage {
    /// The digest of its bytes.
    pub digest: ModuleDigest,
    /// The number of its bytes.
    pub size_bytes: u64,
    /// What it can be.
    pub worlds: Vec<ModuleWorld>,
    /// A JSON Schema of its config; none accepts every config.
    pub config_schema: Option<Value>,
    /// When it was stored.
    pub created_at: Timestamp,
}

/// A processor in the metadata.
#[derive(Clone, Debug, PartialEq)]
pub struct ProcessorImage {
    /// The user who stored it first; it reads and writes with this user's permissions.
    pub owner: Principal,
    /// Counts its documents from 1.
    pub version: u64,
    /// Whether a user has paused it.
    pub paused: bool,
    /// What it does.
    pub spec: Arc<ProcessorSpec>,
}

impl TopicImage {
    /// The number of active partitions; they are the first ones.
    #[must_use]
    pub fn active_count(&self) -> u32 {
        let active = self.partitions.iter().take_while(|partition| partition.stage == Stage::Active).count();
        u32::try_from(active).expect("at most PARTITIONS_MAX")
    }
}

impl ModuleImage {
    /// The version of this number.
    #[must_use]
    pub fn version(&self, number: u32) -> Option<&Arc<ModuleVersionImage>> {
        self.versions.get((number as usize).checked_sub(1)?)
    }

    /// The number of the version that has these bytes.
    #[must_use]
    pub fn number_of(&self, digest: ModuleDigest) -> Option<u32> {
        (1..).zip(&self.versions).find(|(_, version)| version.digest == digest).map(|(number, _)| number)
    }
}
