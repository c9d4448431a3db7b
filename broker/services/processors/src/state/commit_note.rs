//! What an operator task stores beside its windows: its position, its counts, and the modules that it has used.
//! Not here: the check of a commit point against the log (`tasks::operator`).

use levada_engine::PartitionHandle;
use levada_extension::ModuleDigest;
use levada_metadata::SourcePosition;
use levada_model::{LeaderEpoch, ModuleName, Offset, TopicId};
use serde::{Deserialize, Serialize};

use super::positions::Position;
use crate::steps::counts::Counts;

/// The maximum number of versions of each step's module, and of the aggregator, that a note remembers.
const VERSIONS_MAX: usize = 8;

/// What a task stores with each commit, as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Note {
    pub(crate) generation: u64,
    pub(crate) input_version: u32,
    /// A list, since a join will have several.
    pub(crate) positions: [SourcePosition; 1],
    pub(crate) counts: Counts,
    /// The oldest first.
    pub(crate) modules: Vec<UsedModule>,
}

/// A version of a module that a task used, up to the next entry of the same step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UsedModule {
    /// The index of its step; none for the aggregator.
    pub(crate) step: Option<usize>,
    pub(crate) module: ModuleName,
    pub(crate) digest: ModuleDigest,
    /// The first offset of the task's input.
    pub(crate) from: Offset,
}

impl Note {
    /// The partition that the task reads, and its position there.
    pub(crate) fn input(&self) -> SourcePosition {
        self.positions[0]
    }

    /// The next offset of the task's input.
    pub(crate) fn position(&self) -> Offset {
        self.positions[0].next
    }

    pub(crate) fn set_position(&mut self, Position { next, leader_epoch, .. }: Position) {
        self.positions[0] = SourcePosition { next, leader_epoch, ..self.input() };
    }

    /// Whether the task got here after `end`. In an earlier epoch, a higher offset is that of a lost record.
    pub(crate) fn is_after(&self, end: SourcePosition) -> bool {
        self.position() > end.next && self.input().leader_epoch >= end.leader_epoch
    }

    /// The version of the module that can read the accumulators.
    pub(crate) fn aggregator(&self) -> Option<ModuleDigest> {
        self.modules.iter().rfind(|used| used.step.is_none()).map(|used| used.digest)
    }
}

impl UsedModule {
    /// Adds it to a list, unless it is the last version of its step. Returns whether it is new.
    pub(crate) fn add_to(self, modules: &mut Vec<Self>) -> bool {
        let earlier: Vec<_> = (0..modules.len()).filter(|index| modules[*index].step == self.step).collect();
        if earlier.last().is_some_and(|last| modules[*last].digest == self.digest) {
            return false;
        }
        if earlier.len() >= VERSIONS_MAX {
            modules.remove(earlier[0]);
        }
        modules.push(self);
        true
    }
}

/// The last block of the commit at which a copy of the state is: the windows in memory, or a state file. A checkpoint
/// stores it as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CommitPoint {
    pub(crate) change_log: TopicId,
    pub(crate) offset: Offset,
    /// An epoch in which the log had the block.
    pub(crate) leader_epoch: LeaderEpoch,
    /// The checksum of the block, which begins with its number. A log that was cut or restored can have another block
    /// at the offset.
    pub(crate) checksum: u32,
    /// The note as it was committed.
    pub(crate) note: Note,
}

impl CommitPoint {
    /// The point of the commit that ends with this block of a log.
    pub(crate) fn of_block(
        log: &PartitionHandle,
        offset: Offset,
        leader_epoch: LeaderEpoch,
        block: &[u8],
        note: Note,
    ) -> Self {
        Self { change_log: log.topic_id(), offset, leader_epoch, checksum: Self::checksum_of(block), note }
    }

    /// The checksum of a block.
    pub(crate) fn checksum_of(block: &[u8]) -> u32 {
        levada_extension::murmur2(block)
    }
}
