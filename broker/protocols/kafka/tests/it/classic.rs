//! Groups with the classic protocol, and how operators see them.

use std::time::Duration;

use bytes::Bytes;
use levada_kafka::messages::{
    consumer_group_describe, delete_groups, describe_groups, heartbeat, join_group, leave_group, list_groups,
    sync_group,
};
use levada_kafka::{ErrorCode, TestClient};

use crate::consumers::group;
use crate::harness::{Broker, me};
use crate::offsets;

pub(crate) const GROUP: &str = "billing/eu west ü";

/// A broker whose groups rebalance although its clock is stopped.
pub(crate) async fn start() -> Broker {
    Broker::start_with(|options| options.groups.rebalance_interval = Duration::ZERO).await
}

/// Moves the clock, and runs the timers.
pub(crate) async fn pass(broker: &Broker, millis: i64) {
    broker.clock.advance(millis);
    let engine = broker.engine.clone();
    engine.run_maintenance().await;
}

pub(crate) fn join(member_id: &str) -> join_group::Request {
    join_group::Request {
        group_id: GROUP.into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: i32::MAX,
        member_id: member_id.into(),
        protocol_type: "connect".into(),
        protocols: vec![join_group::RequestProtocol { name: "p".into(), metadata: "opaque".into() }],
        ..Default::default()
    }
}

/// The leader assigns each member its own id.
pub(crate) fn sync(joined: &join_group::Response) -> sync_group::Request {
    let assignments = joined.members.iter().map(|member| sync_group::RequestAssignment {
        member_id: member.member_id.clone(),
        assignment: member.member_id.clone().into(),
    });
    sync_group::Request {
        group_id: GROUP.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        assignments: assignments.collect(),
        ..Default::default()
    }
}

pub(crate) fn beat(joined: &join_group::Response) -> heartbeat::Request {
    heartbeat::Request {
        group_id: GROUP.into(),
        generation_id: joined.generation_id,
        member_id: joined.member_id.clone(),
        group_instance_id: None,
    }
}

pub(crate) fn leave(member_id: &str, instance_id: Option<&str>) -> leave_group::Request {
    let member = leave_group::MemberIdentity {
        member_id: member_id.into(),
        group_instance_id: instance_id.map(Into::into),
        reason: None,
    };
    leave_group::Request { group_id: GROUP.into(), member_id: member_id.into(), members: vec![member] }
}

/// The only member joins and syncs.
pub(crate) async fn join_alone(
    client: &mut TestClient,
    version: i16,
    request: &join_group::Request,
) -> join_group::Response {
    let joined = client.call_in(version, request).await;
    assert_eq!(joined.error_code, ErrorCode::NONE);
    assert_eq!(client.call(&sync(&joined)).await.assignment, joined.member_id);
    joined
}

pub(crate) async fn describe(client: &mut TestClient, version: i16) -> describe_groups::DescribedGroup {
    client
        .call_in(version, &describe_groups::Request { groups: vec![GROUP.into()], ..Default::default() })
        .await
        .groups
        .remove(0)
}

/// Sends heartbeats until the join on another connection has arrived.
async fn until_rebalance(client: &mut TestClient, joined: &join_group::Response) {
    let mut code = ErrorCode::NONE;
    while code == ErrorCode::NONE {
        code = client.call(&beat(joined)).await.error_code;
    }
    assert_eq!(code, ErrorCode::REBALANCE_IN_PROGRESS);
}

#[tokio::test]
async fn a_member_joins_syncs_and_leaves_in_every_version() {
    let broker = start().await;
    let mut client = broker.client().await;
    for version in 0..=9 {
        let mut joined = client.call_in(version, &join("")).await;
        if version >= 4 {
            assert_eq!(joined.error_code, ErrorCode::MEMBER_ID_REQUIRED);
            assert_eq!(describe(&mut client, 6).await.members, [], "an id alone makes no member");
            let id = joined.member_id;
            joined = client.call_in(version, &join(&id)).await;
            assert_eq!(joined.member_id, id);
        }
        assert_eq!((&joined.leader, joined.protocol_name.as_deref()), (&joined.member_id, Some("p")));
        assert_eq!(client.call_in(version.min(5), &sync(&joined)).await.assignment, joined.member_id);
        assert_eq!(client.call_in(version.min(4), &beat(&joined)).await.error_code, ErrorCode::NONE);
        client.call_in(version.min(5), &leave(&joined.member_id, None)).await;
        assert_eq!(client.call_in(version, &join(&joined.member_id)).await.error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    }
}

#[tokio::test]
async fn a_member_that_waits_for_a_slow_one_does_not_expire_and_gets_the_bytes_of_the_leader() {
    let broker = start().await;
    let mut a = broker.client().await;
    let mut b = broker.client().await;
    let first = join_alone(&mut a, 3, &join("")).await;
    let waiting = b.send(3, &join("")).await;
    until_rebalance(&mut a, &first).await;
    for _ in 0..3 {
        pass(&broker, 9_000).await;
        until_rebalance(&mut a, &first).await;
    }
    assert_eq!(describe(&mut a, 6).await.group_state, "PreparingRebalance");
    let leader = a.call(&join(&first.member_id)).await;
    let follower = b.receive(waiting).await;
    assert_eq!((leader.members.len(), follower.members.len(), &follower.leader), (2, 0, &leader.member_id));
    assert_eq!(describe(&mut a, 6).await.group_state, "CompletingRebalance");
    let waiting = b.send(5, &sync(&follower)).await;
    a.call(&sync(&leader)).await;
    assert_eq!(b.receive(waiting).await.assignment, follower.member_id);
    assert_eq!(a.call(&beat(&first)).await.error_code, ErrorCode::ILLEGAL_GENERATION);
}

#[tokio::test]
async fn the_first_version_of_a_join_has_its_session_timeout_as_rebalance_timeout() {
    let broker = start().await;
    let mut a = broker.client().await;
    let mut b = broker.client().await;
    let first = join_alone(&mut a, 0, &join("")).await;
    let waiting = b.send(0, &join("")).await;
    until_rebalance(&mut a, &first).await;
    pass(&broker, 9_999).await;
    until_rebalance(&mut a, &first).await;
    pass(&broker, 1).await;
    assert_eq!(b.receive(waiting).await.members.len(), 1);
}

#[tokio::test]
async fn a_static_member_returns_without_a_rebalance_and_with_its_new_timeouts() {
    let broker = start().await;
    let mut client = broker.client().await;
    let mut request = join_group::Request { group_instance_id: Some("pod-0".into()), ..join("") };
    let first = join_alone(&mut client, 9, &request).await;
    (request.session_timeout_ms, request.protocols[0].metadata) = (60_000, "owns nothing".into());
    let older = client.call_in(5, &request).await;
    assert!(older.leader != older.member_id && older.members.is_empty(), "only a follower skips the assignment");
    let newer = client.call(&request).await;
    assert_eq!(
        (newer.generation_id, newer.skip_assignment, &newer.leader),
        (first.generation_id, true, &newer.member_id)
    );
    let members: Vec<_> = newer.members.iter().map(|member| (&member.member_id, &member.metadata[..])).collect();
    assert_eq!(members, [(&newer.member_id, &b"owns nothing"[..])], "the leader watches the topics of all members");
    pass(&broker, 59_000).await;
    assert_eq!(client.call(&sync(&newer)).await.assignment, first.member_id);
    let replaced = heartbeat::Request { group_instance_id: Some("pod-0".into()), ..beat(&first) };
    assert_eq!(client.call(&replaced).await.error_code, ErrorCode::FENCED_INSTANCE_ID);
    for expected in [ErrorCode::NONE, ErrorCode::UNKNOWN_MEMBER_ID] {
        assert_eq!(client.call(&leave("", Some("pod-0"))).await.members[0].error_code, expected);
    }
}

#[tokio::test]
async fn a_waiting_join_gets_an_error_when_the_engine_closes() {
    let broker = start().await;
    let mut a = broker.client().await;
    let mut b = broker.client().await;
    let first = join_alone(&mut a, 3, &join("")).await;
    let waiting = b.send(3, &join("")).await;
    until_rebalance(&mut a, &first).await;
    broker.engine.close().await.expect("it closes");
    assert_eq!(b.receive(waiting).await.error_code, ErrorCode::NOT_COORDINATOR);
}

#[tokio::test]
async fn invalid_joins_are_rejected_and_leave_no_group() {
    let broker = start().await;
    let mut client = broker.client().await;
    let large = join_group::RequestProtocol { name: "p".into(), metadata: Bytes::from(vec![0; (1 << 20) + 1]) };
    for (request, expected) in [
        (join_group::Request { group_id: String::new(), ..join("") }, ErrorCode::INVALID_GROUP_ID),
        (join_group::Request { group_id: "__processor.p".into(), ..join("") }, ErrorCode::INVALID_GROUP_ID),
        (join_group::Request { session_timeout_ms: -1, ..join("") }, ErrorCode::INVALID_SESSION_TIMEOUT),
        (join_group::Request { protocols: Vec::new(), ..join("") }, ErrorCode::INCONSISTENT_GROUP_PROTOCOL),
        (join_group::Request { protocols: vec![large], ..join("") }, ErrorCode::INVALID_REQUEST),
        (join_group::Request { protocol_type: "x".repeat(1_000), ..join("") }, ErrorCode::INVALID_REQUEST),
        (join("of-another-broker/1"), ErrorCode::UNKNOWN_MEMBER_ID),
    ] {
        assert_eq!(client.call_in(3, &request).await.error_code, expected);
    }
    assert_eq!(client.call(&list_groups::Request::default()).await.groups, []);
}

#[tokio::test]
async fn a_group_is_described_after_a_restart_and_can_be_deleted_when_its_member_has_expired() {
    let broker = start().await;
    let joined = join_alone(&mut broker.client().await, 3, &join("")).await;
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    let group = describe(&mut client, 6).await;
    assert_eq!([group.group_state, group.protocol_type, group.protocol_data], ["Stable", "connect", "p"]);
    let expected = describe_groups::DescribedGroupMember {
        member_id: joined.member_id.clone(),
        group_instance_id: None,
        client_id: "test".into(),
        client_host: "/127.0.0.1".into(),
        member_metadata: "opaque".into(),
        member_assignment: joined.member_id.into(),
    };
    assert_eq!(group.members, [expected]);
    let request = consumer_group_describe::Request { group_ids: vec![GROUP.into()], ..Default::default() };
    assert_eq!(client.call(&request).await.groups[0].error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    for (state, kind, count) in [("STABLE", "Classic", 1), ("Empty", "classic", 0), ("Stable", "consumer", 0)] {
        let request = list_groups::Request { states_filter: vec![state.into()], types_filter: vec![kind.into()] };
        assert_eq!(client.call(&request).await.groups.len(), count);
    }
    for expected in [ErrorCode::NON_EMPTY_GROUP, ErrorCode::NONE, ErrorCode::GROUP_ID_NOT_FOUND] {
        let deleted = client.call(&delete_groups::Request { groups_names: vec![GROUP.into()] }).await;
        assert_eq!(deleted.results[0].error_code, expected);
        pass(&broker, 10_000).await;
    }
    for (version, expected) in [(5, ErrorCode::NONE), (6, ErrorCode::GROUP_ID_NOT_FOUND)] {
        let group = describe(&mut client, version).await;
        assert_eq!((group.error_code, group.group_state.as_str()), (expected, "Dead"));
    }
}

#[tokio::test]
async fn the_topics_and_partitions_of_a_consumer_are_known_and_only_its_topics_keep_their_offsets() {
    // Version 1 of a subscription to `u`, and of an assignment of its partitions 1 and 7.
    let subscription = &b"\0\x01\0\0\0\x01\0\x01u\xff\xff\xff\xff\0\0\0\0"[..];
    let assignment = &b"\0\x01\0\0\0\x01\0\x01u\0\0\0\x02\0\0\0\x01\0\0\0\x07\xff\xff\xff\xff"[..];
    let broker = start().await;
    let topic = broker.create_topic("t", 1).await;
    let _ = broker.create_topic("u", 2).await;
    let mut client = broker.client().await;
    client.call(&offsets::commit(topic, &[(0, 5)])).await;
    let unknown = ErrorCode::NON_EMPTY_GROUP;
    let kept = ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC;
    for (protocol_type, metadata, is_known) in
        [("connect", subscription, false), ("consumer", &b"opaque"[..], false), ("consumer", subscription, true)]
    {
        let protocols = vec![join_group::RequestProtocol { name: "p".into(), metadata: metadata.into() }];
        let request = join_group::Request { protocol_type: protocol_type.into(), protocols, ..join("") };
        let joined = client.call_in(3, &request).await;
        let mut request = sync(&joined);
        request.assignments[0].assignment = assignment.into();
        client.call(&request).await;

        let member = broker.engine.describe_group(&me(), &group()).await.expect("a group").members.remove(0);
        assert_eq!(member.topics, if is_known { vec!["u"] } else { Vec::new() });
        let assigned = if protocol_type == "consumer" { vec![("u", 1)] } else { Vec::new() };
        let assignment = member.assignment.iter().map(|owned| (owned.topic.as_str(), owned.partition));
        assert_eq!(assignment.collect::<Vec<_>>(), assigned);
        let codes = [offsets::delete(&mut client, "t").await, offsets::delete(&mut client, "u").await];
        assert_eq!(codes, if is_known { [ErrorCode::NONE, kept] } else { [unknown; 2] });
        assert_eq!(offsets::fetch(&mut client, false).await.1, if is_known { -1 } else { 5 });
        client.call(&leave(&joined.member_id, None)).await;
    }
}
