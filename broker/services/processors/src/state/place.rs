//! The commit of a change log at which a copy of the state is: the windows in memory, or a state file. Not here: the
//! check of a place against the log (`tasks::operator`).

use levada_engine::PartitionHandle;
use levada_model::{LeaderEpoch, Offset, TopicId};
use serde::{Deserialize, Serialize};

use super::commit_note::Note;

/// The last block of a commit. A checkpoint stores it as JSON.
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
    /// The place of the commit that ends with this block of a log.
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
