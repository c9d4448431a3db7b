//! The members of queues (KIP-932): ShareGroupHeartbeat and ShareGroupDescribe.

use levada_engine::{
    ConsumerAction, Generation, ShareAssignment, ShareGroup, ShareHeartbeat, ShareMember, TopicPartition,
};
use levada_model::TopicName;

use super::groups::{by_topic, operations, share_state_name};
use super::names::{chosen_member_id, distinct, group_name, host, per_topic, subscribed_topics};
use crate::call::Call;
use crate::failure::{Failure, invalid};
use crate::messages::{share_group_describe as describe, share_group_heartbeat as heartbeat};

/// What tools show as the assignor: each member gets all partitions of its topics.
const ASSIGNOR: &str = "all";

pub(super) async fn share_group_heartbeat(call: &Call<'_>, request: heartbeat::Request) -> heartbeat::Response {
    match send(call, &request).await {
        Ok(None) => heartbeat::Response {
            member_id: Some(request.member_id),
            member_epoch: request.member_epoch,
            ..Default::default()
        },
        Ok(Some(ShareAssignment { epoch, heartbeat_interval_ms, partitions })) => heartbeat::Response {
            member_id: Some(request.member_id),
            member_epoch: epoch.0.cast_signed(),
            heartbeat_interval_ms: heartbeat_interval_ms.try_into().expect("at most some minutes"),
            assignment: partitions.map(|partitions| {
                let topics = per_topic(partitions.into_iter().map(|at| (at, at.partition.0.cast_signed()))).into_iter();
                let topics = topics.map(|(topic_id, partitions)| heartbeat::TopicPartitions { topic_id, partitions });
                heartbeat::Assignment { topic_partitions: topics.collect() }
            }),
            ..Default::default()
        },
        Err(Failure { code, message }) => {
            heartbeat::Response { error_code: code, error_message: Some(message), ..Default::default() }
        }
    }
}

pub(super) async fn share_group_describe(call: &Call<'_>, request: describe::Request) -> describe::Response {
    let mut response = describe::Response::default();
    for group_id in distinct(request.group_ids) {
        response.groups.push(match find(call, &group_id).await {
            Ok(ShareGroup { epoch, members }) => describe::DescribedGroup {
                authorized_operations: operations(call, &group_id, request.include_authorized_operations),
                group_id,
                group_state: share_state_name(!members.is_empty()),
                group_epoch: epoch.0.cast_signed(),
                assignment_epoch: epoch.0.cast_signed(),
                assignor_name: ASSIGNOR.to_owned(),
                members: members.into_iter().map(described_member).collect(),
                ..Default::default()
            },
            Err(Failure { code, message }) => describe::DescribedGroup {
                error_code: code,
                error_message: Some(message),
                group_id,
                ..Default::default()
            },
        });
    }
    response
}

async fn send(call: &Call<'_>, request: &heartbeat::Request) -> Result<Option<ShareAssignment>, Failure> {
    let queue = group_name(&request.group_id)?;
    let heartbeat = ShareHeartbeat {
        member_id: chosen_member_id(&request.member_id)?,
        action: action(request).map_err(invalid)?,
        client: call.client_id.clone(),
        host: host(call),
        principal: None,
        topics: request.subscribed_topic_names.as_deref().map(subscribed_topics),
    };
    Ok(call.engine.share_heartbeat(call.who, &queue, heartbeat).await?)
}

fn action(request: &heartbeat::Request) -> Result<ConsumerAction, &'static str> {
    match request.member_epoch {
        0 if request.subscribed_topic_names.is_none() => Err("a member that joins must send its topics"),
        0 => Ok(ConsumerAction::Join),
        -1 => Ok(ConsumerAction::Leave),
        epoch @ 1.. => Ok(ConsumerAction::Stay(Generation(epoch.cast_unsigned()))),
        _ => Err("invalid member epoch: expected -1 or more"),
    }
}

async fn find(call: &Call<'_>, queue: &str) -> Result<ShareGroup, Failure> {
    Ok(call.engine.describe_share_group(call.who, &group_name(queue)?).await?)
}

fn described_member((member, partitions): (ShareMember, Vec<(TopicName, TopicPartition)>)) -> describe::Member {
    let topics = by_topic(&partitions).topic_partitions.into_iter().map(|topic| describe::TopicPartitions {
        topic_id: topic.topic_id,
        topic_name: topic.topic_name,
        partitions: topic.partitions,
    });
    describe::Member {
        member_id: member.member_id.into(),
        rack_id: None,
        member_epoch: member.epoch.0.cast_signed(),
        client_id: member.client,
        client_host: member.host,
        subscribed_topic_names: member.topics.into_iter().map(String::from).collect(),
        assignment: describe::Assignment { topic_partitions: topics.collect() },
    }
}
