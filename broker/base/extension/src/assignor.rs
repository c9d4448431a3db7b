//! Assignors: they decide which member of a consumer group reads which partition.
//!
//! Not here: generations, revocation and time. The coordinator applies an assignment step by step.

mod board;
mod check;
mod sticky;
mod unsticky;

use std::sync::Arc;

use levada_model::{InstanceId, MemberId, PartitionIndex, TopicId, TopicName, ordered};
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use check::{AssignmentError, check_assignment, read_assignment};

/// Distributes the partitions of topics to the members of a group.
///
/// Rules for implementations: every partition of a subscribed topic is in exactly one list, that of a member which
/// subscribes to the topic, and nothing else is in any list. Equal inputs have equal results. The call returns
/// promptly, because the group waits. The partitions that members claim to own may be wrong in every way. The caller
/// checks each assignment with [`check_assignment`] and replaces an invalid one by that of
/// [`NativeAssignor::CooperativeSticky`].
pub trait Assignor: Send + Sync {
    /// The name by which members request it.
    fn name(&self) -> &str;

    /// Computes the assignment.
    ///
    /// # Errors
    /// If there is no result: a module trapped or exceeded its time limit. The native assignors never fail.
    fn assign(&self, input: &AssignorInput) -> Result<Assignment, AssignorError>;
}

/// The partitions of each member, in the order of the input's members. A member with an empty list is idle.
pub type Assignment = Vec<Vec<TopicPartition>>;

/// Why an assignor returned no assignment.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{reason}")]
pub struct AssignorError {
    pub reason: String,
}

/// A partition of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TopicPartition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

/// The members and topics of an assignment. [`new`](Self::new) sorts them into the order that the built-in assignors
/// expect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AssignorInput {
    /// First static members by instance id, then the others by member id. So a static member keeps its position after a
    /// restart.
    pub members: Vec<AssignorMember>,
    /// The existing topics with subscribers, by name.
    pub topics: Vec<AssignorTopic>,
}

/// A member of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignorMember {
    pub member_id: MemberId,
    /// The instance id, if it has one.
    pub instance_id: Option<InstanceId>,
    /// Topics that it subscribes to. Ids that are not in the input are ignored.
    pub subscribed: Vec<TopicId>,
    /// The partitions that it claims to own.
    pub owned: Vec<TopicPartition>,
}

/// A topic that a member subscribes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignorTopic {
    pub topic: TopicId,
    pub name: TopicName,
    /// The partitions in order, including retiring ones while they have records.
    pub partitions: Vec<AssignorPartition>,
}

/// A partition of a topic that a member subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AssignorPartition {
    pub partition: PartitionIndex,
    /// Records between the group's committed offset and the end, if known. The built-in assignors ignore it.
    pub lag: Option<u64>,
}

impl AssignorInput {
    /// Sorts the input.
    pub fn new(mut members: Vec<AssignorMember>, mut topics: Vec<AssignorTopic>) -> Self {
        ordered::sort_by(&mut members, |a, b| a.rank().cmp(&b.rank()));
        ordered::sort_by(&mut topics, |a, b| a.name.cmp(&b.name));
        for topic in &mut topics {
            ordered::sort_by_key(&mut topic.partitions, |partition| partition.partition);
        }
        Self { members, topics }
    }
}

impl AssignorMember {
    fn rank(&self) -> (bool, Option<&InstanceId>, &MemberId) {
        (self.instance_id.is_none(), self.instance_id.as_ref(), &self.member_id)
    }
}

/// A built-in assignor.
#[derive(Clone, Copy, Debug)]
pub enum NativeAssignor {
    Range,
    RoundRobin,
    Sticky,
    /// Distributes partitions like `Sticky`. As in Kafka, the two differ in how a classic group changes its assignment.
    /// With `sticky`, all members stop and start again. With `cooperative-sticky`, they continue to read what they keep
    /// and release the rest first (KIP-429). That is the coordinator's job, which it does for both names.
    CooperativeSticky,
}

/// The names of the built-in assignors, for [`native_assignor`], in the order of [`NativeAssignor`].
pub const NATIVE_ASSIGNORS: [&str; 4] = ["range", "round-robin", "sticky", "cooperative-sticky"];

impl NativeAssignor {
    const ALL: [Self; 4] = [Self::Range, Self::RoundRobin, Self::Sticky, Self::CooperativeSticky];
}

impl Assignor for NativeAssignor {
    fn name(&self) -> &str {
        NATIVE_ASSIGNORS[*self as usize]
    }

    fn assign(&self, input: &AssignorInput) -> Result<Assignment, AssignorError> {
        Ok(match self {
            Self::Range => unsticky::share_ranges(input),
            Self::RoundRobin => unsticky::share_round_robin(input),
            Self::Sticky | Self::CooperativeSticky => sticky::share(input),
        })
    }
}

/// The built-in assignor with this name, if it exists.
pub fn native_assignor(name: &str) -> Option<Arc<dyn Assignor>> {
    let assignor = NativeAssignor::ALL.into_iter().find(|assignor| assignor.name() == name)?;
    Some(Arc::new(assignor))
}
