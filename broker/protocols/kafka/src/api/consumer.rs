//! The group protocol of KIP-848: ConsumerGroupHeartbeat.

use std::collections::BTreeSet;

use levada_engine::{
    ConsumerAction, ConsumerAssignment, ConsumerHeartbeat, Generation, MemberState, TopicPartition, new_member_id,
};
use levada_model::limits;

use super::names::{chosen_member_id, group_name, host, instance_id, partition_at, per_topic, subscribed_topics};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::{Failure, invalid};
use crate::messages::consumer_group_heartbeat::{Assignment, Request, Response, TopicPartitions};

pub(super) async fn consumer_group_heartbeat(call: &Call<'_>, mut request: Request) -> Response {
    // From version 1 on, the client chooses its id (KIP-1082).
    if call.version == 0 && request.member_epoch == 0 && request.member_id.is_empty() {
        request.member_id = new_member_id().into();
    }
    // librdkafka reads a returned id up to the next zero byte, and so would append a large epoch to it. Only version 0
    // needs the id, and there it ends with a zero byte.
    let member_id = (call.version == 0).then(|| format!("{}\0", request.member_id.trim_end_matches('\0')));
    match send(call, &request).await {
        Ok(None) => Response { member_id, member_epoch: request.member_epoch, ..Default::default() },
        Ok(Some(ConsumerAssignment { epoch, state, partitions })) => {
            let interval_ms = match state {
                MemberState::Assigning | MemberState::Reconciling => limits::CONSUMER_REBALANCE_HEARTBEAT_INTERVAL_MS,
                MemberState::Stable | MemberState::Idle => limits::CONSUMER_HEARTBEAT_INTERVAL_MS,
            };
            Response {
                member_id,
                member_epoch: epoch.0.cast_signed(),
                heartbeat_interval_ms: interval_ms.try_into().expect("some seconds"),
                assignment: partitions.map(assignment),
                ..Default::default()
            }
        }
        Err(Failure { code, message }) => {
            // For Kafka, a group with classic members is not a group of this kind.
            let error_code =
                if code == ErrorCode::INCONSISTENT_GROUP_PROTOCOL { ErrorCode::GROUP_ID_NOT_FOUND } else { code };
            Response { error_code, error_message: Some(message), ..Default::default() }
        }
    }
}

async fn send(call: &Call<'_>, request: &Request) -> Result<Option<ConsumerAssignment>, Failure> {
    let group = group_name(&request.group_id)?;
    Ok(call.engine.consumer_heartbeat(call.who, &group, heartbeat(call, request)?).await?)
}

fn heartbeat(call: &Call<'_>, request: &Request) -> Result<ConsumerHeartbeat, Failure> {
    let action = action(request).map_err(invalid)?;
    let topics = request.subscribed_topic_names.as_deref().map(subscribed_topics);
    let is_join = action == ConsumerAction::Join;
    Ok(ConsumerHeartbeat {
        member_id: chosen_member_id(&request.member_id)?,
        action,
        instance_id: instance_id(request.instance_id.as_deref())?,
        client: call.client_id.clone(),
        principal: None,
        host: host(call),
        rebalance_timeout_ms: request.rebalance_timeout_ms.try_into().ok(),
        // A join has the whole subscription.
        topics: topics.or_else(|| is_join.then(Vec::new)),
        pattern: request.subscribed_topic_regex.clone().or_else(|| is_join.then(String::new)),
        assignor: request.server_assignor.as_deref().map(Into::into),
        owned: request.topic_partitions.as_deref().map(owned),
    })
}

fn action(request: &Request) -> Result<ConsumerAction, &'static str> {
    match request.member_epoch {
        0 if request.rebalance_timeout_ms < 0 => Err("a member that joins must send its rebalance timeout"),
        0 if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            Err("a member that joins must send topics or a regular expression")
        }
        0 => Ok(ConsumerAction::Join),
        -1 => Ok(ConsumerAction::Leave),
        -2 => Ok(ConsumerAction::Pause),
        epoch @ 1.. => Ok(ConsumerAction::Stay(Generation(epoch.cast_unsigned()))),
        _ => Err("invalid member epoch: expected -2 or more"),
    }
}

fn owned(topics: &[TopicPartitions]) -> BTreeSet<TopicPartition> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| partition_at(topic.topic_id, *index))).collect()
}

fn assignment(partitions: BTreeSet<TopicPartition>) -> Assignment {
    let topics = per_topic(partitions.into_iter().map(|at| (at, at.partition.0.cast_signed())));
    let topics = topics.into_iter().map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
    Assignment { topic_partitions: topics.collect() }
}
