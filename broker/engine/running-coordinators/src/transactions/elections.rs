//! The unclean elections of a transaction's participants, from this node's image. Not here: what follows from them
//! (`levada_coordinator`).

use std::sync::Weak;

use levada_coordinator::{ElectionsView, Participants, UncleanElections};
use levada_extension::TopicPartition;
use levada_model::{Feature, PartitionIndex};
use levada_node_context::Context;

use super::kind::TransactionKind;
use crate::groups::GroupKind;
use crate::shards::{Kind, index_of};

#[derive(Debug)]
pub(super) struct ImageElections {
    pub(super) context: Weak<Context>,
    /// The partition of `__transaction_state`. Its election counts too, because it can lose a part of the list of
    /// participants.
    pub(super) coordinator: PartitionIndex,
}

impl ElectionsView for ImageElections {
    fn last_unclean(&self, participants: &Participants) -> UncleanElections {
        let Some(context) = self.context.upgrade() else { return UncleanElections::new() };
        let image = context.metadata.image();
        let of_groups = participants.groups.iter().filter_map(|group| {
            let topic = image.topics.get(&GroupKind::topic())?.id;
            Some(TopicPartition { topic, partition: index_of::<GroupKind>(group.as_str()) })
        });
        let own = image.topics.get(&TransactionKind::topic());
        let own = own.map(|topic| TopicPartition { topic: topic.id, partition: self.coordinator });
        let elections = participants.partitions.iter().copied().chain(of_groups).chain(own).filter_map(|at| {
            let (_, topic) = image.topics.by_id(at.topic)?;
            Some((at, topic.partitions.get(at.partition.0 as usize)?.unclean?))
        });
        elections.collect()
    }

    fn may_store(&self) -> bool {
        self.context.upgrade().is_some_and(|context| context.metadata.image().nodes.has(Feature::TransactionElections))
    }
}
