//! The classic group protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use bytes::Bytes;
use levada_engine::{ClassicJoin, ClassicJoined, ClassicProtocol, new_member_id};
use levada_model::{GroupName, MemberId, Operation, Resource, limits};
use tokio::task::coop::consume_budget;

use super::names::{caller, code_of, group_name, host, instance_id, member_id};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::messages::{heartbeat, join_group, leave_group, sync_group};

/// The first version of JoinGroup in which a new member starts by asking for its id (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// The first version of JoinGroup in which a leader can skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;
/// The first version of LeaveGroup that has a list of members.
const LEAVE_MANY_FROM: i16 = 3;

pub(super) async fn join_group(call: &Call<'_>, request: join_group::Request) -> join_group::Response {
    join(call, &request).await.unwrap_or_else(|failure| rejected_join(failure.code, request.member_id))
}

pub(super) async fn sync_group(call: &Call<'_>, request: sync_group::Request) -> sync_group::Response {
    let synced = sync(call, &request).await;
    sync_group::Response {
        error_code: code_of(&synced),
        protocol_type: request.protocol_type,
        protocol_name: request.protocol_name,
        assignment: synced.unwrap_or_default(),
        ..Default::default()
    }
}

pub(super) async fn heartbeat(call: &Call<'_>, request: heartbeat::Request) -> heartbeat::Response {
    heartbeat::Response { error_code: code_of(&renew_session(call, &request).await), ..Default::default() }
}

pub(super) async fn leave_group(call: &Call<'_>, request: leave_group::Request) -> leave_group::Response {
    let mut response = leave_group::Response::default();
    if call.version < LEAVE_MANY_FROM {
        response.error_code = code_of(&leave(call, &request.group_id, &request.member_id, None).await);
    }
    for leave_group::MemberIdentity { member_id, group_instance_id, .. } in request.members {
        consume_budget().await;
        let error_code = code_of(&leave(call, &request.group_id, &member_id, group_instance_id.as_deref()).await);
        // Clients look for errors of the group and of the coordinator only at the top.
        if ![ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::FENCED_INSTANCE_ID].contains(&error_code) {
            response.error_code = error_code;
        }
        response.members.push(leave_group::MemberResponse { member_id, group_instance_id, error_code });
    }
    response
}

async fn join(call: &Call<'_>, request: &join_group::Request) -> Result<join_group::Response, Failure> {
    let group = group_name(&request.group_id)?;
    let instance_id = instance_id(request.group_instance_id.as_deref())?;
    let mut member_id = (!request.member_id.is_empty()).then(|| member_id(&request.member_id)).transpose()?;
    if member_id.is_none() && instance_id.is_none() && call.version >= MEMBER_ID_REQUIRED_FROM {
        call.authorize(Operation::Read, Resource::Group(&group))?;
        return Ok(rejected_join(ErrorCode::MEMBER_ID_REQUIRED, reserve_id(call, group).into()));
    }
    let new_id = member_id.take_if(|id| take_reserved_id(call, &group, id)).unwrap_or_else(new_member_id);
    let session_timeout_ms = request.session_timeout_ms.try_into().unwrap_or(0);
    let protocols = request
        .protocols
        .iter()
        .map(|protocol| ClassicProtocol { name: protocol.name.clone(), metadata: protocol.metadata.clone() })
        .collect();
    let join = ClassicJoin {
        token: 0,
        member_id,
        new_id,
        instance_id,
        client: call.client_id.clone(),
        principal: None,
        has_hidden_topic: false,
        host: host(call),
        protocol_type: request.protocol_type.clone(),
        protocols,
        session_timeout_ms,
        // Version 0 has none.
        rebalance_timeout_ms: request.rebalance_timeout_ms.try_into().unwrap_or(session_timeout_ms),
    };
    let joined = call.engine.join_classic_group(call.who, &group, join).await?;
    Ok(accepted_join(joined, request.protocol_type.clone(), call.version))
}

fn accepted_join(joined: ClassicJoined, protocol_type: String, version: i16) -> join_group::Response {
    let ClassicJoined { member_id, generation, protocol, mut leader, mut members, skip_assignment } = joined;
    // An older client skips the assignment only if it is not the leader.
    if skip_assignment && version < SKIP_ASSIGNMENT_FROM {
        (leader, members) = (new_member_id(), Vec::new());
    }
    let members = members.into_iter().map(|peer| join_group::ResponseMember {
        member_id: peer.member_id.into(),
        group_instance_id: peer.instance_id.map(String::from),
        metadata: peer.metadata,
    });
    join_group::Response {
        generation_id: generation.0.cast_signed(),
        protocol_type: Some(protocol_type),
        protocol_name: Some(protocol),
        leader: leader.into(),
        skip_assignment,
        member_id: member_id.into(),
        members: members.collect(),
        ..Default::default()
    }
}

fn rejected_join(error_code: ErrorCode, member_id: String) -> join_group::Response {
    join_group::Response { error_code, member_id, ..Default::default() }
}

/// A new id, which only this connection remembers. So a client that never returns leaves nothing in the group.
fn reserve_id(call: &Call<'_>, group: GroupName) -> MemberId {
    let id = new_member_id();
    let mut reserved = call.session.new_members.lock();
    reserved.push_front((group, id.clone()));
    reserved.truncate(limits::CLASSIC_NEW_IDS_MAX);
    id
}

fn take_reserved_id(call: &Call<'_>, group: &GroupName, id: &MemberId) -> bool {
    let mut reserved = call.session.new_members.lock();
    let index = reserved.iter().position(|entry| (&entry.0, &entry.1) == (group, id));
    index.and_then(|index| reserved.remove(index)).is_some()
}

async fn sync(call: &Call<'_>, request: &sync_group::Request) -> Result<Bytes, Failure> {
    let group = group_name(&request.group_id)?;
    let caller = caller(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;
    let assignments = request
        .assignments
        .iter()
        .filter_map(|entry| Some((member_id(&entry.member_id).ok()?, entry.assignment.clone())))
        .collect();
    Ok(call.engine.sync_classic_group(call.who, &group, &caller, assignments).await?)
}

async fn renew_session(call: &Call<'_>, request: &heartbeat::Request) -> Result<(), Failure> {
    let group = group_name(&request.group_id)?;
    let caller = caller(&request.member_id, request.group_instance_id.as_deref(), request.generation_id)?;
    Ok(call.engine.classic_heartbeat(call.who, &group, &caller).await?)
}

async fn leave(call: &Call<'_>, group: &str, member: &str, instance: Option<&str>) -> Result<(), Failure> {
    let group = group_name(group)?;
    let left = match instance_id(instance)? {
        Some(instance) if member.is_empty() => call.engine.remove_instance(call.who, &group, &instance).await,
        instance => call.engine.remove_member(call.who, &group, &member_id(member)?, instance.as_ref()).await,
    };
    Ok(left?)
}
