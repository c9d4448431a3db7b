//! Committed offsets.

use levada_engine::Forecast;
use levada_harness::{produce, record};
use levada_kafka::messages::{offset_commit, offset_delete, offset_fetch};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::{Offset, Principal};
use uuid::Uuid;

use crate::classic::{self, GROUP, start};
use crate::consumers::{group, join_natively};

/// A commit of partitions of `t` by a client that is not a member.
pub(crate) fn commit(topic_id: Uuid, offsets: &[(i32, i64)]) -> offset_commit::Request {
    let partitions = offsets.iter().map(|&(partition_index, committed_offset)| offset_commit::RequestPartition {
        partition_index,
        committed_offset,
        committed_leader_epoch: 7,
        committed_metadata: Some("note".into()),
    });
    let topics = vec![offset_commit::RequestTopic { name: "t".into(), topic_id, partitions: partitions.collect() }];
    offset_commit::Request { group_id: GROUP.into(), topics, ..Default::default() }
}

pub(crate) fn codes(response: offset_commit::Response) -> Vec<ErrorCode> {
    response.topics.into_iter().flat_map(|topic| topic.partitions).map(|partition| partition.error_code).collect()
}

/// An offset fetch request for partition 0 of `t`, in any version.
pub(crate) fn request(topic_id: Uuid, require_stable: bool) -> offset_fetch::Request {
    let topics = Some(vec![offset_fetch::RequestTopics { name: "t".into(), topic_id, partition_indexes: vec![0] }]);
    let groups = vec![offset_fetch::RequestGroup { group_id: GROUP.into(), topics, ..Default::default() }];
    let topics = Some(vec![offset_fetch::RequestTopic { name: "t".into(), partition_indexes: vec![0] }]);
    offset_fetch::Request { group_id: GROUP.into(), topics, groups, require_stable }
}

/// The offset of partition 0 of `t`.
pub(crate) async fn fetch(client: &mut TestClient, require_stable: bool) -> (ErrorCode, i64) {
    let response = client.call_in(9, &request(Uuid::nil(), require_stable)).await;
    let partition = &response.groups[0].topics[0].partitions[0];
    (partition.error_code, partition.committed_offset)
}

/// Deletes the offset of partition 0.
pub(crate) async fn delete(client: &mut TestClient, topic: &str) -> ErrorCode {
    let partitions = vec![offset_delete::RequestPartition { partition_index: 0 }];
    let topics = vec![offset_delete::RequestTopic { name: topic.into(), partitions }];
    client.call(&offset_delete::Request { group_id: GROUP.into(), topics }).await.topics[0].partitions[0].error_code
}

#[tokio::test]
async fn a_commit_returns_all_partitions_in_the_order_of_the_request_and_stores_the_valid_ones() {
    let broker = start().await;
    let topic = broker.create_topic("t", 4).await;
    let mut client = broker.client().await;
    let mut request = commit(topic, &[(3, 30), (9, 1), (0, 5), (-1, 1), (2, 1)]);
    request.topics[0].partitions[4].committed_metadata = Some("x".repeat(4_097));
    request.topics.extend(commit(Uuid::max(), &[(0, 1)]).topics);
    let response = client.call(&request).await;
    let order: Vec<_> = response.topics[0].partitions.iter().map(|partition| partition.partition_index).collect();
    assert_eq!(order, [3, 9, 0, -1, 2]);
    let none = ErrorCode::NONE;
    let unknown = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(
        codes(response),
        [none, unknown, none, unknown, ErrorCode::OFFSET_METADATA_TOO_LARGE, ErrorCode::UNKNOWN_TOPIC_ID]
    );
    let over_http = broker.engine.group_offsets(&Principal::anonymous(), &group()).await.expect("it exists");
    assert_eq!(over_http.iter().map(|offset| offset.committed).collect::<Vec<_>>(), [Offset(5), Offset(30)]);
}

#[tokio::test]
async fn offset_metadata_and_leader_epoch_of_every_version_survive_a_restart() {
    let broker = start().await;
    let topic = broker.create_topic("t", 9).await;
    let mut client = broker.client().await;
    for version in 2..=10 {
        client.call_in(version, &commit(topic, &[(i32::from(version) - 2, version.into())])).await;
    }
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    let all = client.call_in(7, &offset_fetch::Request { topics: None, ..request(topic, false) }).await;
    let found = all.topics[0]
        .partitions
        .iter()
        .map(|partition| (partition.committed_offset, partition.committed_leader_epoch, partition.metadata.as_deref()));
    let expected = (2..=10).map(|version| (version, if version < 6 { -1 } else { 7 }, Some("note")));
    assert_eq!(found.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    for version in 1..=10 {
        let response = client.call_in(version, &request(topic, false)).await;
        let offset = if version < 8 {
            response.topics[0].partitions[0].committed_offset
        } else {
            response.groups[0].topics[0].partitions[0].committed_offset
        };
        assert_eq!(offset, 2);
    }
}

#[tokio::test]
async fn without_a_coordinator_the_first_version_has_the_error_at_each_partition() {
    let broker = start().await;
    let topic = broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    client.call(&commit(topic, &[(0, 5)])).await;
    broker.engine.close().await.expect("it closes");
    let response = client.call_in(1, &request(topic, false)).await;
    assert_eq!(response.topics[0].partitions[0].error_code, ErrorCode::NOT_COORDINATOR);
    assert_eq!(client.call_in(2, &request(topic, false)).await.error_code, ErrorCode::NOT_COORDINATOR);
}

#[tokio::test]
async fn a_group_with_members_accepts_only_commits_of_its_present_generation() {
    let broker = start().await;
    let topic = broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let joined = classic::join_alone(&mut client, 3, &classic::join("")).await;
    for (generation, offset, expected) in [
        (joined.generation_id, 1, ErrorCode::NONE),
        (joined.generation_id + 1, 2, ErrorCode::ILLEGAL_GENERATION),
        (-1, 3, ErrorCode::UNKNOWN_MEMBER_ID),
    ] {
        let request = offset_commit::Request {
            member_id: joined.member_id.clone(),
            generation_id_or_member_epoch: generation,
            ..commit(topic, &[(0, offset)])
        };
        assert_eq!(codes(client.call(&request).await), [expected]);
    }
    assert_eq!(fetch(&mut client, true).await, (ErrorCode::NONE, 1));
}

#[tokio::test]
async fn an_offset_is_deleted_by_a_negative_commit_and_on_request_if_no_member_reads_its_topic() {
    let broker = start().await;
    let topic = broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let partitions = vec![offset_delete::RequestPartition { partition_index: 0 }];
    let delete = offset_delete::Request {
        group_id: GROUP.into(),
        topics: vec![offset_delete::RequestTopic { name: "t".into(), partitions }],
    };
    assert_eq!(client.call(&delete).await.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    client.call(&commit(topic, &[(0, 5)])).await;
    let member = join_natively(&broker).await.expect("it may join").member_id;
    for (code, offset) in [(ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC, 5), (ErrorCode::NONE, -1)] {
        assert_eq!(client.call(&delete).await.topics[0].partitions[0].error_code, code);
        assert_eq!(fetch(&mut client, false).await.1, offset);
        client.call(&classic::leave(member.as_str(), None)).await;
    }
    for (committed, expected) in [(5, 5), (-2, -1)] {
        client.call(&commit(topic, &[(0, committed)])).await;
        assert_eq!(fetch(&mut client, false).await.1, expected);
    }
}

#[tokio::test]
async fn a_consumer_of_either_protocol_without_a_commit_has_a_lag_and_an_unknown_start() {
    for is_classic in [true, false] {
        let broker = start().await;
        broker.create_topic("t", 1).await;
        let mut client = broker.client().await;
        if is_classic {
            let mut join = classic::join("");
            join.protocol_type = "consumer".into();
            // A subscription to `t`, without user data.
            join.protocols[0].metadata = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff".to_vec().into();
            classic::join_alone(&mut client, 3, &join).await;
        } else {
            assert_eq!(client.call(&crate::consumers::join()).await.error_code, ErrorCode::NONE);
        }
        let who = Principal::anonymous();
        let described = broker.engine.describe_group(&who, &group()).await.expect("a group");
        assert_eq!(described.forecast, Forecast::KEEPS_UP, "the start makes no difference without records");

        produce(&broker.engine, "t", vec![record("", "a"), record("", "b")]).await;
        let described = broker.engine.describe_group(&who, &group()).await.expect("a group");
        assert_eq!((described.uncommitted[0].start, described.uncommitted[0].lag), (None, 2));
        assert_eq!(described.forecast, Forecast { lacks_start: true, ..Forecast::UNAVAILABLE });
        assert_eq!(broker.engine.group_lags().await[0].1.uncommitted, 2);
    }
}
