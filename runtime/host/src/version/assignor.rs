//! A module as assignor. In the contract, a topic is an index into the list of topics.

use std::collections::HashMap;

use levada_extension::{
    Assignment, Assignor, AssignorError, AssignorInput, AssignorMember, AssignorTopic, Moment, read_assignment,
};
use levada_model::limits::{MODULE_ASSIGN_RECORDS, MODULE_CALL_BYTES_MAX};
use levada_model::{Timestamp, TopicId};

use super::extension::Extension;
use crate::contract::{AssignInput, AssignMember, AssignPartition, AssignTopic, AssignedPartition};
use crate::time_limits::Call;

pub(super) struct ModuleAssignor {
    pub(super) extension: Extension,
    pub(super) name: String,
}

impl Assignor for ModuleAssignor {
    fn name(&self) -> &str {
        &self.name
    }

    fn assign(&self, input: &AssignorInput) -> Result<Assignment, AssignorError> {
        self.call(input).inspect_err(|_| self.extension.version.template.telemetry.count_fallback())
    }
}

impl ModuleAssignor {
    fn call(&self, input: &AssignorInput) -> Result<Assignment, AssignorError> {
        let partitions: usize = input.topics.iter().map(|topic| topic.partitions.len()).sum();
        let converted = convert_input(input);
        let input_bytes = size_bytes(&converted);
        if input_bytes > MODULE_CALL_BYTES_MAX {
            return Err(fault("the group is too large for a call of a module"));
        }
        // Equal inputs must have equal results, so every call has the same time and seed.
        let moment = Moment { time: Timestamp(0), seed: 0 };
        let call = Call { units: 0, units_min: MODULE_ASSIGN_RECORDS, ..Call::new(moment, partitions, input_bytes) };
        self.extension
            .call(
                call,
                || Some(format!("the assignment of {partitions} partitions to {} members", input.members.len())),
                move |store, exports| {
                    exports.assign.as_ref().expect("every instance has the same exports").call(store, (&converted,))
                },
                |lists| {
                    let lists = lists?.into_iter();
                    let lists = lists.map(|list| list.into_iter().map(|assigned| (assigned.topic, assigned.partition)));
                    Ok(read_assignment(input, lists)?)
                },
            )
            .map_err(fault)
    }
}

fn convert_input(input: &AssignorInput) -> AssignInput {
    let indexes: HashMap<TopicId, u32> = (0..).zip(&input.topics).map(|(index, topic)| (topic.topic, index)).collect();
    AssignInput {
        members: input.members.iter().map(|member| convert_member(member, &indexes)).collect(),
        topics: input.topics.iter().map(convert_topic).collect(),
    }
}

/// Converts a member, without topics that the input does not list.
fn convert_member(member: &AssignorMember, indexes: &HashMap<TopicId, u32>) -> AssignMember {
    let owned = member.owned.iter().filter_map(|owned| {
        Some(AssignedPartition { topic: *indexes.get(&owned.topic)?, partition: owned.partition.0 })
    });
    AssignMember {
        member_id: member.member_id.as_str().to_owned(),
        instance_id: member.instance_id.as_ref().map(|id| id.as_str().to_owned()),
        subscribed: member.subscribed.iter().filter_map(|topic| indexes.get(topic).copied()).collect(),
        owned: owned.collect(),
    }
}

fn convert_topic(topic: &AssignorTopic) -> AssignTopic {
    let partitions = topic.partitions.iter();
    AssignTopic {
        topic_id: topic.topic.to_string(),
        name: topic.name.as_str().to_owned(),
        partitions: partitions.map(|known| AssignPartition { partition: known.partition.0, lag: known.lag }).collect(),
    }
}

/// Estimates the size of the input in the module's memory.
fn size_bytes(input: &AssignInput) -> usize {
    let members = input.members.iter().map(|member| {
        let texts = member.member_id.len() + member.instance_id.as_ref().map_or(0, String::len);
        64 + texts + 4 * member.subscribed.len() + 8 * member.owned.len()
    });
    let topics =
        input.topics.iter().map(|topic| 32 + topic.topic_id.len() + topic.name.len() + 24 * topic.partitions.len());
    members.sum::<usize>() + topics.sum::<usize>()
}

fn fault(reason: impl ToString) -> AssignorError {
    AssignorError { reason: reason.to_string() }
}
