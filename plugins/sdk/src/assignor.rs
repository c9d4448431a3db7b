//! Assignors: which member of a consumer group reads which partition.

use crate::{Fault, Module};

pub use crate::bindings::assignor::exports::levada::plugin::assignor::{
    Input as AssignorInput, Member, Partition, Topic, TopicPartition,
};

/// Assigns the partitions of topics to the members of a group.
pub trait Assignor: Module {
    /// Returns the partitions of each member, in the order of `input.members`. Each partition of a topic with
    /// subscribers must be assigned to exactly one of them. Equal inputs must have equal results.
    ///
    /// # Errors
    /// When the module cannot assign the partitions. Then the broker's own assignor does.
    fn assign(&self, input: &AssignorInput) -> Result<Vec<Vec<TopicPartition>>, Fault>;
}
