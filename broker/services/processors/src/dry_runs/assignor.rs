//! Dry runs of assignors: given members and topics, in the form for an assignor, and its result with their names.

use std::collections::{HashMap, HashSet};

use levada_api::{DryRunMember, DryRunTopic};
use levada_engine::ModuleError;
use levada_extension::{
    AssignorInput, AssignorMember, AssignorPartition, AssignorTopic, ModuleCallError, ModuleConfigError, ModuleVersion,
    TopicPartition, check_assignment,
};
use levada_model::limits::{DRY_RUN_MEMBERS_MAX, DRY_RUN_PARTITIONS_MAX, GROUP_TOPICS_MAX};
use levada_model::{InstanceId, MemberId, PartitionIndex, TopicId, TopicName, ordered};
use uuid::Uuid;

use super::types::DryRunInput;

/// The partitions of each member, in the order of the request.
type Shares = Vec<Vec<(TopicName, PartitionIndex)>>;

/// A JSON pointer into the request, and what is wrong there.
type WrongField = (String, String);

/// The members and topics of a dry run, in the order of the request.
#[derive(Clone, Debug)]
pub struct AssignorGroup {
    pub(super) members: Vec<AssignorMember>,
    topics: Vec<(TopicName, DryRunTopic)>,
}

impl DryRunInput {
    /// The input for an assignor.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn group(members: &[DryRunMember], topics: &[DryRunTopic]) -> Result<Self, WrongField> {
        if !(1..=DRY_RUN_MEMBERS_MAX).contains(&members.len()) {
            return Err(("/members".to_owned(), format!("a dry run has 1 to {DRY_RUN_MEMBERS_MAX} members")));
        }
        if topics.len() > GROUP_TOPICS_MAX {
            return Err(("/topics".to_owned(), format!("a dry run has at most {GROUP_TOPICS_MAX} topics")));
        }
        let mut group = AssignorGroup { members: Vec::new(), topics: Vec::new() };
        let mut ids = HashMap::new();
        for (index, given) in topics.iter().enumerate() {
            let pointer = format!("/topics/{index}/topic");
            let name = TopicName::new(&given.topic).map_err(|error| (pointer.clone(), error.to_string()))?;
            if ids.insert(given.topic.as_str(), id(index)).is_some() {
                return Err((pointer, "the topic is there twice".to_owned()));
            }
            group.topics.push((name, given.clone()));
        }
        let mut member_ids = HashSet::new();
        for (index, given) in members.iter().enumerate() {
            group.members.push(assignor_member(&format!("/members/{index}"), given, &ids)?);
            if !member_ids.insert(&given.member_id) {
                return Err((format!("/members/{index}/member_id"), "the member is there twice".to_owned()));
            }
        }
        Ok(Self::Group(group))
    }
}

impl AssignorGroup {
    /// Checks the number of partitions, which must happen before a call.
    pub(super) fn check_size(&self) -> Result<(), ModuleError> {
        if self.topics.iter().map(|(_, topic)| u64::from(topic.partitions)).sum::<u64>() <= DRY_RUN_PARTITIONS_MAX {
            return Ok(());
        }
        Err(ModuleError::DryRun(format!(
            "a dry run has at most {GROUP_TOPICS_MAX} topics, and {DRY_RUN_PARTITIONS_MAX} partitions of all of them"
        )))
    }

    /// Calls a version, and checks its result as a group's coordinator does. Runs on a thread of the host.
    pub(super) fn call(
        &self,
        version: &dyn ModuleVersion,
        config: &str,
    ) -> Result<Result<Shares, ModuleCallError>, ModuleConfigError> {
        let assignor = version.assignor("module", config)?;
        let input = self.input();
        let names: HashMap<_, _> = input.topics.iter().map(|topic| (topic.topic, &topic.name)).collect();
        let assignment = assignor.assign(&input).map_err(|fault| fault.reason).and_then(|assignment| {
            let checked = check_assignment(&input, &assignment);
            checked.map(|()| assignment).map_err(|error| error.to_string())
        });
        let shares = assignment.map(|assignment| {
            let indexes: HashMap<_, usize> = self.members.iter().map(|member| &member.member_id).zip(0..).collect();
            let mut shares: Shares = vec![Vec::new(); assignment.len()];
            for (member, partitions) in input.members.iter().zip(assignment) {
                let share = &mut shares[indexes[&member.member_id]];
                *share = partitions.into_iter().map(|at| (names[&at.topic].clone(), at.partition)).collect();
                ordered::sort(share);
            }
            shares
        });
        Ok(shares.map_err(|reason| {
            // The client does not know the ids of the topics.
            let reason = names.iter().fold(reason, |text, (id, name)| text.replace(&id.to_string(), name.as_str()));
            ModuleCallError::Failed { reason }
        }))
    }

    fn input(&self) -> AssignorInput {
        let topics = self.topics.iter().enumerate().map(|(index, (name, topic))| {
            let partitions = (0..topic.partitions).map(|partition| AssignorPartition {
                partition: PartitionIndex(partition),
                lag: topic.lags.get(partition as usize).copied(),
            });
            AssignorTopic { topic: id(index), name: name.clone(), partitions: partitions.collect() }
        });
        AssignorInput::new(self.members.clone(), topics.collect())
    }
}

/// The id of a topic depends on its index, so that the same dry run has the same input.
fn id(index: usize) -> TopicId {
    TopicId(Uuid::from_u128(index as u128 + 1))
}

fn assignor_member(at: &str, given: &DryRunMember, ids: &HashMap<&str, TopicId>) -> Result<AssignorMember, WrongField> {
    let member_id = MemberId::new(&given.member_id).map_err(|error| (format!("{at}/member_id"), error.to_string()))?;
    let instance_id = given.instance_id.as_deref().map(InstanceId::new).transpose();
    let instance_id = instance_id.map_err(|error| (format!("{at}/instance_id"), error.to_string()))?;
    let subscribed = match &given.topics {
        Some(topics) => {
            let topics = topics.iter().enumerate();
            topics
                .map(|(index, name)| find_topic(ids, name, || format!("{at}/topics/{index}")))
                .collect::<Result<_, _>>()?
        }
        None => (0..ids.len()).map(id).collect(),
    };
    let owned = given.owned.iter().enumerate().map(|(index, owned)| {
        let topic = find_topic(ids, &owned.topic, || format!("{at}/owned/{index}/topic"))?;
        Ok(TopicPartition { topic, partition: PartitionIndex(owned.partition) })
    });
    Ok(AssignorMember { member_id, instance_id, subscribed, owned: owned.collect::<Result<_, WrongField>>()? })
}

fn find_topic(ids: &HashMap<&str, TopicId>, name: &str, pointer: impl Fn() -> String) -> Result<TopicId, WrongField> {
    ids.get(name).copied().ok_or_else(|| (pointer(), "it is not one of the topics of the dry run".to_owned()))
}
