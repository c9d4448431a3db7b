//! Groups with the protocol of KIP-848, and which kinds of members share a group.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{AssignorName, GroupError, GroupStart, JoinGroup, Membership};
use levada_kafka::messages::consumer_group_heartbeat::{Request, TopicPartitions};
use levada_kafka::messages::{consumer_group_describe, list_groups, offset_commit};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::{GroupName, Principal, TopicName};

use crate::classic::{self, GROUP, pass, start};
use crate::harness::{Broker, me};
use crate::offsets;

/// An id as librdkafka chooses it.
const MEMBER: &str = "q+3/Zx0kTdWm1c8B7yLh/A";

fn stay(member_epoch: i32) -> Request {
    Request { group_id: GROUP.into(), member_id: MEMBER.into(), member_epoch, ..Default::default() }
}

pub(crate) fn join() -> Request {
    Request {
        rebalance_timeout_ms: i32::MAX,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..stay(0)
    }
}

/// Sends heartbeats until the member is assigned `count` partitions. Returns the heartbeat that confirms them.
async fn until_assigned(client: &mut TestClient, mut request: Request, count: usize) -> Request {
    let assigned = async {
        loop {
            let response = client.call(&request).await;
            assert_eq!((response.error_code, response.member_id.as_deref()), (ErrorCode::NONE, None));
            let topic_partitions = response.assignment.map(|assignment| assignment.topic_partitions);
            request = Request { topic_partitions, ..stay(response.member_epoch) };
            if request.topic_partitions.iter().flatten().flat_map(|topic| &topic.partitions).count() == count {
                return request;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(120), assigned).await.expect("the assignment comes")
}

pub(crate) fn group() -> GroupName {
    GroupName::new(GROUP).expect("a name")
}

/// Joins as the HTTP server does.
pub(crate) async fn join_natively(broker: &Broker) -> Result<Membership, GroupError> {
    let join = JoinGroup {
        topics: vec![TopicName::new("t").expect("a name")],
        assignor: AssignorName::default(),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 60_000,
        max_poll_interval_ms: 60_000,
        start: GroupStart::Latest,
        instance_id: None,
        client: "curl".into(),
    };
    broker.engine.join_group(&Principal::anonymous(), &group(), join).await
}

#[tokio::test]
async fn a_member_over_http_gets_its_share_when_the_kafka_member_has_released_it() {
    let broker = start().await;
    let topic = broker.create_topic("t", 4).await;
    let mut client = broker.client().await;
    let all = until_assigned(&mut client, join(), 4).await;
    assert_eq!(offsets::fetch(&mut client, false).await, (ErrorCode::NONE, -1), "the client chooses its start");
    let who = Principal::anonymous();
    let other = join_natively(&broker).await.expect("it may join").member_id;
    let half = until_assigned(&mut client, all, 2).await;
    assert_eq!(broker.engine.heartbeat(&who, &group(), &other).await.expect("a member").assignment, []);
    let epoch = client.call(&half).await.member_epoch;
    let taken = broker.engine.heartbeat(&who, &group(), &other).await.expect("a member").assignment;
    assert_eq!(taken.len(), 2);

    let late = offset_commit::Request {
        member_id: MEMBER.into(),
        generation_id_or_member_epoch: half.member_epoch,
        ..offsets::commit(topic, &[(taken[0].1.0.cast_signed(), 1)])
    };
    assert_eq!(offsets::codes(client.call(&late).await), [ErrorCode::STALE_MEMBER_EPOCH]);
    assert_eq!(client.call(&stay(epoch + 1)).await.error_code, ErrorCode::FENCED_MEMBER_EPOCH);

    let request = consumer_group_describe::Request { group_ids: vec![GROUP.into()], ..Default::default() };
    let described = client.call(&request).await.groups.remove(0);
    assert_eq!((described.group_state.as_str(), described.group_epoch), ("Stable", epoch));
    let members = described
        .members
        .iter()
        .map(|member| (member.client_id.as_str(), member.assignment.topic_partitions[0].partitions.len()));
    assert_eq!(members.collect::<Vec<_>>(), [("curl", 2), ("test", 2)]);
    let for_older_tools = classic::describe(&mut client, 0).await.members.remove(0).member_assignment;
    assert_eq!(for_older_tools[..13], [0, 0, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2]);
}

#[tokio::test]
async fn classic_members_share_a_group_with_no_other_kind() {
    let broker = start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let joined = classic::join_alone(&mut client, 3, &classic::join("")).await;
    assert_eq!(client.call(&join()).await.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    assert_matches!(join_natively(&broker).await, Err(GroupError::InconsistentProtocol));
    client.call(&classic::leave(&joined.member_id, None)).await;
    until_assigned(&mut client, join(), 1).await;
    assert_eq!(client.call_in(3, &classic::join("")).await.error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
    assert_eq!(client.call(&stay(-1)).await.member_epoch, -1);
    classic::join_alone(&mut client, 3, &classic::join("")).await;
}

#[tokio::test]
async fn a_regular_expression_matches_whole_names_and_new_topics_also_after_a_restart() {
    let broker = start().await;
    broker.create_topic("log-a", 1).await;
    broker.create_topic("catalog-a", 8).await;
    let request = Request { subscribed_topic_regex: Some("log-.|__.*".into()), ..join() };
    let request = until_assigned(&mut broker.client().await, request, 1).await;
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    let topic_id = broker.create_topic("t", 2).await;
    let request = until_assigned(&mut client, request, 3).await;
    broker.create_topic("log-b", 4).await;
    let request = until_assigned(&mut client, request, 7).await;
    let request =
        until_assigned(&mut client, Request { subscribed_topic_regex: Some(String::new()), ..request }, 2).await;
    assert_eq!(request.topic_partitions, Some(vec![TopicPartitions { topic_id, partitions: vec![0, 1] }]));
}

#[tokio::test]
async fn invalid_heartbeats_are_rejected_with_a_message() {
    let broker = start().await;
    let mut client = broker.client().await;
    let many = (0..1_001).map(|index| format!("t{index}")).collect();
    for (request, expected) in [
        (Request { subscribed_topic_regex: Some("[".into()), ..join() }, ErrorCode::INVALID_REGULAR_EXPRESSION),
        (
            Request { subscribed_topic_regex: Some("(a{999}){999}".into()), ..join() },
            ErrorCode::INVALID_REGULAR_EXPRESSION,
        ),
        (
            Request { subscribed_topic_regex: Some(r"(?i)[\s\S]".repeat(1_000)), ..join() },
            ErrorCode::INVALID_REGULAR_EXPRESSION,
        ),
        (Request { server_assignor: Some("mine".into()), ..join() }, ErrorCode::UNSUPPORTED_ASSIGNOR),
        (Request { subscribed_topic_names: Some(many), ..join() }, ErrorCode::GROUP_MAX_SIZE_REACHED),
        (Request { member_id: String::new(), ..join() }, ErrorCode::INVALID_REQUEST),
        (stay(0), ErrorCode::INVALID_REQUEST),
        (stay(-3), ErrorCode::INVALID_REQUEST),
        (stay(7), ErrorCode::UNKNOWN_MEMBER_ID),
    ] {
        let response = client.call(&request).await;
        assert_eq!((response.error_code, response.error_message.is_some()), (expected, true));
    }
    let first_version = client.call_in(0, &Request { member_id: String::new(), ..join() }).await;
    assert!(first_version.member_epoch > 0 && first_version.member_id.is_some_and(|id| !id.is_empty()));
}

#[tokio::test]
async fn the_first_version_returns_an_id_that_a_client_may_cut_at_its_zero_byte() {
    let broker = start().await;
    let mut client = broker.client().await;
    let mut response = client.call_in(0, &Request { member_id: String::new(), ..join() }).await;
    let whole = response.member_id.expect("an id");
    for id in [whole.as_str(), whole.strip_suffix('\0').expect("a zero byte")] {
        response = client.call_in(0, &Request { member_id: id.into(), ..stay(response.member_epoch) }).await;
        assert_eq!((response.error_code, response.member_id.as_ref()), (ErrorCode::NONE, Some(&whole)));
    }
}

#[tokio::test]
async fn an_empty_group_keeps_the_type_of_its_last_members() {
    let broker = start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    client.call(&join()).await;
    client.call(&stay(-1)).await;
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    let listed = client.call(&list_groups::Request::default()).await.groups.remove(0);
    assert_eq!([listed.group_type, listed.group_state], ["consumer", "Empty"]);
    let request = consumer_group_describe::Request { group_ids: vec![GROUP.into()], ..Default::default() };
    assert_eq!(client.call(&request).await.groups[0].group_state, "Empty");

    let joined = classic::join_alone(&mut client, 3, &classic::join("")).await;
    client.call(&classic::leave(&joined.member_id, None)).await;
    assert_eq!(client.call(&list_groups::Request::default()).await.groups[0].group_type, "classic");
}

#[tokio::test]
async fn a_running_member_gets_the_session_timeout_of_its_group_with_its_next_heartbeat() {
    for timeout_ms in [6_000, 90_000] {
        let broker = start().await;
        broker.create_topic("t", 1).await;
        let mut client = broker.client().await;
        let heartbeat = until_assigned(&mut client, join(), 1).await;
        broker.engine.set_group_session_timeout(&me(), &group(), Some(timeout_ms), false).await.expect("it is valid");
        client.call(&heartbeat).await;
        for (millis, members) in [(timeout_ms - 1, 1), (1, 0)] {
            pass(&broker, millis.cast_signed()).await;
            assert_eq!(classic::describe(&mut client, 6).await.members.len(), members);
        }
    }
}
