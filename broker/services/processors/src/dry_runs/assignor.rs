//! Dry runs of assignors: given members and topics, in the form for an assignor, and its result with their names.

use std::collections::HashMap;

use levada_engine::ModuleError;
use levada_extension::{
    AssignorInput, AssignorMember, AssignorPartition, AssignorTopic, ModuleCallError, ModuleConfigError, ModuleVersion,
    TopicPartition, check_assignment,
};
use levada_model::{PartitionIndex, TopicId, TopicName, limits, ordered};
use uuid::Uuid;

use super::types::{DryRunMember, DryRunTopic};

/// The partitions of each member, in the order of the request.
type Shares = Vec<Vec<(TopicName, PartitionIndex)>>;

/// The input of an assignor.
pub(super) struct AssignorRun {
    input: AssignorInput,
    /// The index in the request of each member of the input.
    indexes: Vec<usize>,
    names: HashMap<TopicId, TopicName>,
}

impl AssignorRun {
    /// # Errors
    /// When there are too many members or topics, one is named twice, or a member has a topic that is not in the
    /// request.
    pub(super) fn new(members: &[DryRunMember], topics: &[DryRunTopic]) -> Result<Self, ModuleError> {
        if !(1..=limits::DRY_RUN_MEMBERS_MAX).contains(&members.len()) {
            let detail = format!("a dry run has 1 to {} members", limits::DRY_RUN_MEMBERS_MAX);
            return Err(ModuleError::DryRun(detail));
        }
        let count: u64 = topics.iter().map(|topic| u64::from(topic.partitions)).sum();
        if topics.len() > limits::GROUP_TOPICS_MAX || count > limits::DRY_RUN_PARTITIONS_MAX {
            let topics = limits::GROUP_TOPICS_MAX;
            let partitions = limits::DRY_RUN_PARTITIONS_MAX;
            let detail = format!("a dry run has at most {topics} topics, and {partitions} partitions of all of them");
            return Err(ModuleError::DryRun(detail));
        }
        let ids: HashMap<_, _> = topics.iter().enumerate().map(|(index, topic)| (&topic.topic, id(index))).collect();
        let indexes: HashMap<_, _> = members.iter().map(|member| &member.member_id).zip(0..).collect();
        if ids.len() < topics.len() || indexes.len() < members.len() {
            return Err(ModuleError::DryRun("a member or topic is named twice".to_owned()));
        }
        let assignor_members = members.iter().map(|member| assignor_member(member, &ids, topics.len()));
        let assignor_topics = topics.iter().enumerate().map(|(index, topic)| {
            let partitions = (0..topic.partitions).map(|partition| AssignorPartition {
                partition: PartitionIndex(partition),
                lag: topic.lags.get(partition as usize).copied(),
            });
            AssignorTopic { topic: id(index), name: topic.topic.clone(), partitions: partitions.collect() }
        });
        let input =
            AssignorInput::new(assignor_members.collect::<Result<_, ModuleError>>()?, assignor_topics.collect());
        let indexes = input.members.iter().map(|member| indexes[&member.member_id]).collect();
        let names = ids.into_iter().map(|(name, id)| (id, name.clone())).collect();
        Ok(Self { input, indexes, names })
    }

    /// Calls a version, and checks its result as a group's coordinator does. Runs on a thread of the host.
    pub(super) fn call(
        &self,
        version: &dyn ModuleVersion,
        config: &str,
    ) -> Result<Result<Shares, ModuleCallError>, ModuleConfigError> {
        let assignor = version.assignor("module", config)?;
        let assignment = assignor.assign(&self.input).map_err(|fault| fault.reason).and_then(|assignment| {
            let checked = check_assignment(&self.input, &assignment);
            checked.map(|()| assignment).map_err(|error| error.to_string())
        });
        let shares = assignment.map(|assignment| {
            let mut shares = vec![Vec::new(); assignment.len()];
            for (index, partitions) in self.indexes.iter().zip(assignment) {
                let partitions = partitions.into_iter().map(|at| (self.names[&at.topic].clone(), at.partition));
                shares[*index] = partitions.collect();
                ordered::sort(&mut shares[*index]);
            }
            shares
        });
        Ok(shares.map_err(|reason| ModuleCallError::Failed { reason: self.with_names(reason) }))
    }

    /// Replaces the ids of topics in a message, which the client does not know, by their names.
    fn with_names(&self, text: String) -> String {
        self.names.iter().fold(text, |text, (id, name)| text.replace(&id.to_string(), name.as_str()))
    }
}

/// The id of a topic depends on its index, so that the same dry run has the same input.
fn id(index: usize) -> TopicId {
    TopicId(Uuid::from_u128(index as u128 + 1))
}

fn assignor_member(
    member: &DryRunMember,
    ids: &HashMap<&TopicName, TopicId>,
    topic_count: usize,
) -> Result<AssignorMember, ModuleError> {
    let subscribed = match &member.topics {
        Some(topics) => topics.iter().map(|name| find_topic(ids, name)).collect::<Result<_, _>>()?,
        None => (0..topic_count).map(id).collect(),
    };
    let owned = member
        .owned
        .iter()
        .map(|(name, partition)| Ok(TopicPartition { topic: find_topic(ids, name)?, partition: *partition }));
    let owned = owned.collect::<Result<_, ModuleError>>()?;
    let member_id = member.member_id.clone();
    let instance_id = member.instance_id.clone();
    Ok(AssignorMember { member_id, instance_id, subscribed, owned })
}

fn find_topic(ids: &HashMap<&TopicName, TopicId>, name: &TopicName) -> Result<TopicId, ModuleError> {
    let id = ids.get(name).copied();
    id.ok_or_else(|| ModuleError::DryRun(format!("topic {name} of a member is not among the topics")))
}
