//! The members and topics of a dry run of an assignor.

use std::collections::HashSet;

use levada_api::{DryRunMember, DryRunModule, Problem};
use levada_model::limits::{DRY_RUN_MEMBERS_MAX, GROUP_TOPICS_MAX};
use levada_model::{InstanceId, MemberId, PartitionIndex, TopicName};
use levada_processors::DryRunInput;

use crate::problems::invalid_field;

/// Converts the group of a dry run for the engine.
///
/// # Errors
/// The first invalid field.
pub(super) fn group(request: &DryRunModule) -> Result<DryRunInput, Problem> {
    let of_others = [
        ("/records", request.records.is_some()),
        ("/topic", request.topic.is_some()),
        ("/from", request.from.is_some()),
        ("/max_records", request.max_records.is_some()),
        ("/partition_count", request.partition_count.is_some()),
    ];
    if let Some((field, _)) = of_others.into_iter().find(|(_, is_present)| *is_present) {
        return Err(invalid_field(field, "a dry run of an assignor has members and topics instead"));
    }
    let (Some(members), Some(topics)) = (&request.members, &request.topics) else {
        return Err(invalid_field("", "a dry run of an assignor needs members and topics"));
    };
    if !(1..=DRY_RUN_MEMBERS_MAX).contains(&members.len()) {
        return Err(invalid_field("/members", format!("a dry run has 1 to {DRY_RUN_MEMBERS_MAX} members")));
    }
    if topics.len() > GROUP_TOPICS_MAX {
        return Err(invalid_field("/topics", format!("a dry run has at most {GROUP_TOPICS_MAX} topics")));
    }
    let mut names = HashSet::new();
    let mut engine_topics = Vec::with_capacity(topics.len());
    for (index, given) in topics.iter().enumerate() {
        let pointer = format!("/topics/{index}/topic");
        let topic = TopicName::new(&given.topic).map_err(|error| invalid_field(&pointer, error.to_string()))?;
        if !names.insert(topic.clone()) {
            return Err(invalid_field(pointer, "the topic is there twice"));
        }
        let partitions = given.partitions;
        let lags = given.lags.clone();
        engine_topics.push(levada_processors::DryRunTopic { topic, partitions, lags });
    }
    let mut ids = HashSet::new();
    let mut engine_members = Vec::with_capacity(members.len());
    for (index, given) in members.iter().enumerate() {
        let member = member(index, given, &names)?;
        if !ids.insert(member.member_id.clone()) {
            return Err(invalid_field(format!("/members/{index}/member_id"), "the member is there twice"));
        }
        engine_members.push(member);
    }
    Ok(DryRunInput::Group { members: engine_members, topics: engine_topics })
}

fn member(
    index: usize,
    given: &DryRunMember,
    names: &HashSet<TopicName>,
) -> Result<levada_processors::DryRunMember, Problem> {
    let member_id = MemberId::new(&given.member_id)
        .map_err(|error| invalid_field(format!("/members/{index}/member_id"), error.to_string()))?;
    let instance_id = given.instance_id.as_deref().map(InstanceId::new).transpose();
    let instance_id =
        instance_id.map_err(|error| invalid_field(format!("/members/{index}/instance_id"), error.to_string()))?;
    let topics = given.topics.as_ref().map(|topics| {
        let topics = topics.iter().enumerate();
        topics.map(|(at, name)| known_topic(names, name, || format!("/members/{index}/topics/{at}"))).collect()
    });
    let owned = given.owned.iter().enumerate().map(|(at, owned)| {
        let topic = known_topic(names, &owned.topic, || format!("/members/{index}/owned/{at}/topic"))?;
        Ok((topic, PartitionIndex(owned.partition)))
    });
    Ok(levada_processors::DryRunMember {
        member_id,
        instance_id,
        topics: topics.transpose()?,
        owned: owned.collect::<Result<_, Problem>>()?,
    })
}

/// The topic of this name, if it is one of the dry run's.
fn known_topic(names: &HashSet<TopicName>, name: &str, pointer: impl Fn() -> String) -> Result<TopicName, Problem> {
    let name = TopicName::new(name).ok().filter(|name| names.contains(name));
    name.ok_or_else(|| invalid_field(pointer(), "it is not one of the topics of the dry run"))
}
