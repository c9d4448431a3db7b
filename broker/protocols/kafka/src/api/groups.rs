//! Groups for operators: ListGroups, DescribeGroups, ConsumerGroupDescribe and DeleteGroups.
//!
//! A group whose members use HTTP or KIP-848 has Kafka's type `consumer`, and keeps it while it is empty. A queue has
//! the type `share`, and only ShareGroupDescribe describes it. All others have the type `classic`.

use std::collections::BTreeSet;

use bytes::Bytes;
use levada_engine::{GroupError, GroupState, KafkaGroup, KafkaMember, KafkaSubscription, TopicPartition};
use levada_model::{CollectTree, Resource, TopicName};

use super::brokers::{Brokers, CoordinatorKey};
use super::names::{code_of, distinct, group_name};
use crate::call::Call;
use crate::codec::{Encoder, Wire};
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::messages::{
    consumer_group_describe, consumer_protocol_assignment, consumer_protocol_subscription, delete_groups,
    describe_groups, list_groups,
};

/// The first version of DescribeGroups in which a missing group is an error (KIP-1043).
const NOT_FOUND_FROM: i16 = 6;
/// The type of a member whose partitions the coordinator assigns.
const CONSUMER_MEMBER: i8 = 1;

pub(super) async fn list_groups(call: &Call<'_>, request: list_groups::Request) -> list_groups::Response {
    let groups = coordinated_groups(call).await;
    let error_code = code_of(&groups);
    let states = lowercase(&request.states_filter);
    let types = lowercase(&request.types_filter);
    let mut groups = groups.unwrap_or_default();
    groups.retain(|group| is_selected(&states, &group.group_state) && is_selected(&types, &group.group_type));
    list_groups::Response { error_code, groups, ..Default::default() }
}

/// Unlike Kafka, this also describes groups of the type `consumer`, so that older tools show their members.
pub(super) async fn describe_groups(call: &Call<'_>, request: describe_groups::Request) -> describe_groups::Response {
    let mut response = describe_groups::Response::default();
    for group_id in distinct(request.groups) {
        response.groups.push(match describe(call, &group_id).await {
            Ok((group, members)) => describe_groups::DescribedGroup {
                authorized_operations: operations(call, &group_id, request.include_authorized_operations),
                group_id,
                group_state: state_name(group.state, false),
                protocol_type: group.protocol_type,
                protocol_data: group.protocol,
                members: members.into_iter().map(classic_member).collect(),
                ..Default::default()
            },
            Err(Failure { code, message }) => {
                let is_dead = code == ErrorCode::GROUP_ID_NOT_FOUND;
                describe_groups::DescribedGroup {
                    error_code: if is_dead && call.version < NOT_FOUND_FROM { ErrorCode::NONE } else { code },
                    error_message: Some(message),
                    group_id,
                    group_state: if is_dead { "Dead" } else { "" }.to_owned(),
                    ..Default::default()
                }
            }
        });
    }
    response
}

pub(super) async fn consumer_group_describe(
    call: &Call<'_>,
    request: consumer_group_describe::Request,
) -> consumer_group_describe::Response {
    let mut response = consumer_group_describe::Response::default();
    for group_id in distinct(request.group_ids) {
        // After this error, tools use DescribeGroups.
        let is_classic = Failure::new(ErrorCode::GROUP_ID_NOT_FOUND, "the group does not have the type consumer");
        let found =
            describe(call, &group_id).await.and_then(|found| found.0.is_native.then_some(found).ok_or(is_classic));
        response.groups.push(match found {
            Ok((group, members)) => consumer_group_describe::DescribedGroup {
                authorized_operations: operations(call, &group_id, request.include_authorized_operations),
                group_id,
                group_state: state_name(group.state, true),
                group_epoch: group.generation.0.cast_signed(),
                assignment_epoch: group.generation.0.cast_signed(),
                assignor_name: group.protocol,
                members: members.into_iter().filter_map(consumer_member).collect(),
                ..Default::default()
            },
            Err(Failure { code, message }) => consumer_group_describe::DescribedGroup {
                error_code: code,
                error_message: Some(message),
                group_id,
                ..Default::default()
            },
        });
    }
    response
}

pub(super) async fn delete_groups(call: &Call<'_>, request: delete_groups::Request) -> delete_groups::Response {
    let mut response = delete_groups::Response::default();
    for group_id in distinct(request.groups_names) {
        let error_code = code_of(&delete(call, &group_id).await);
        response.results.push(delete_groups::DeletableGroupResult { group_id, error_code });
    }
    response
}

/// The groups and queues whose coordinator is this broker.
async fn coordinated_groups(call: &Call<'_>) -> Result<Vec<list_groups::ListedGroup>, Failure> {
    let groups = call.engine.list_kafka_groups(call.who).await?.into_iter();
    let groups = groups.map(|(name, group)| list_groups::ListedGroup {
        group_id: name.into(),
        group_state: state_name(group.state, group.is_native),
        group_type: if group.is_native { "consumer" } else { "classic" }.to_owned(),
        protocol_type: group.protocol_type,
    });
    let queues = call.engine.list_share_groups(call.who).await?.into_iter();
    let queues = queues.map(|(name, has_members)| list_groups::ListedGroup {
        group_id: name.into(),
        group_state: share_state_name(has_members),
        group_type: "share".to_owned(),
        protocol_type: "share".to_owned(),
    });
    Brokers::coordinated_here(call, groups.chain(queues).collect(), |group| CoordinatorKey::Group(&group.group_id))
        .await
}

async fn describe(call: &Call<'_>, group: &str) -> Result<(KafkaGroup, Vec<KafkaMember>), Failure> {
    Ok(call.engine.describe_kafka_group(call.who, &group_name(group)?).await?)
}

async fn delete(call: &Call<'_>, group: &str) -> Result<(), Failure> {
    let group = group_name(group)?;
    match call.engine.delete_group(call.who, &group).await {
        Err(GroupError::NotFound(_)) => {}
        deleted => return Ok(deleted?),
    }
    Ok(call.engine.delete_queue(call.who, &group).await?)
}

pub(super) fn operations(call: &Call<'_>, group: &str, is_requested: bool) -> i32 {
    group_name(group).map_or(i32::MIN, |group| call.operations(Resource::Group(&group), is_requested))
}

fn lowercase(filter: &[String]) -> BTreeSet<String> {
    filter.iter().map(|name| name.to_ascii_lowercase()).collect_tree()
}

fn is_selected(filter: &BTreeSet<String>, name: &str) -> bool {
    filter.is_empty() || filter.contains(&name.to_ascii_lowercase())
}

fn state_name(state: GroupState, is_native: bool) -> String {
    let name = match state {
        GroupState::Empty => "Empty",
        GroupState::Assigning if is_native => "Assigning",
        GroupState::Assigning => "PreparingRebalance",
        GroupState::Reconciling if is_native => "Reconciling",
        GroupState::Reconciling => "CompletingRebalance",
        GroupState::Stable => "Stable",
    };
    name.to_owned()
}

/// A queue never rebalances.
pub(super) fn share_state_name(has_members: bool) -> String {
    state_name(if has_members { GroupState::Stable } else { GroupState::Empty }, true)
}

fn classic_member(member: KafkaMember) -> describe_groups::DescribedGroupMember {
    let (member_metadata, member_assignment) = match member.subscription {
        KafkaSubscription::Classic { metadata, assignment } => (metadata, assignment),
        KafkaSubscription::Native { topics, owned, .. } => {
            let topics = topics.into_iter().map(String::from).collect();
            let subscription = consumer_protocol_subscription::Subscription { topics, ..Default::default() };
            let owned = by_topic(&owned).topic_partitions.into_iter().map(|topic| {
                consumer_protocol_assignment::TopicPartition { topic: topic.topic_name, partitions: topic.partitions }
            });
            let assignment =
                consumer_protocol_assignment::Assignment { assigned_partitions: owned.collect(), user_data: None };
            (consumer_bytes(&subscription), consumer_bytes(&assignment))
        }
    };
    describe_groups::DescribedGroupMember {
        member_id: member.member_id.into(),
        group_instance_id: member.instance_id.map(String::from),
        client_id: member.client,
        client_host: member.host,
        member_metadata,
        member_assignment,
    }
}

/// A subscription or an assignment as classic consumers write it, in version 0.
fn consumer_bytes(value: &dyn Wire) -> Bytes {
    let mut output = Encoder::new(0, false);
    0_i16.encode(&mut output);
    value.encode(&mut output);
    output.into_pieces().concat().into()
}

fn consumer_member(member: KafkaMember) -> Option<consumer_group_describe::Member> {
    let KafkaSubscription::Native { epoch, topics, pattern, owned, target } = member.subscription else { return None };
    Some(consumer_group_describe::Member {
        member_id: member.member_id.into(),
        instance_id: member.instance_id.map(String::from),
        rack_id: None,
        member_epoch: epoch.0.cast_signed(),
        client_id: member.client,
        client_host: member.host,
        subscribed_topic_names: topics.into_iter().map(String::from).collect(),
        subscribed_topic_regex: Some(pattern).filter(|pattern| !pattern.is_empty()),
        assignment: by_topic(&owned),
        target_assignment: by_topic(&target),
        member_type: CONSUMER_MEMBER,
    })
}

pub(super) fn by_topic(partitions: &[(TopicName, TopicPartition)]) -> consumer_group_describe::Assignment {
    let topics =
        partitions.chunk_by(|a, b| a.1.topic == b.1.topic).map(|of_topic| consumer_group_describe::TopicPartitions {
            topic_id: of_topic[0].1.topic.0,
            topic_name: of_topic[0].0.to_string(),
            partitions: of_topic.iter().map(|(_, at)| at.partition.0.cast_signed()).collect(),
        });
    consumer_group_describe::Assignment { topic_partitions: topics.collect() }
}
