//! What Kafka's tools do with queues: descriptions, offsets, settings and deletion.

use levada_kafka::messages::{
    alter_configs, alter_share_group_offsets as alter, delete_groups, delete_share_group_offsets as delete,
    describe_groups, describe_share_group_offsets as offsets, incremental_alter_configs as incremental,
    list_config_resources, list_groups, share_group_describe,
};
use levada_kafka::{ErrorCode, TestClient};

use crate::admin::{GROUP, describe};
use crate::consumers;
use crate::harness::Broker;
use crate::queues::{ACCEPT, QUEUE, Worker, heartbeat, start};

const DELIVERIES: &str = "share.delivery.count.limit";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

pub(crate) fn set(settings: &[(&str, &str)]) -> incremental::Request {
    let configs = settings.iter().map(|&(name, value)| incremental::AlterableConfig {
        name: name.into(),
        config_operation: 0,
        value: Some(value.into()),
    });
    let resource = incremental::AlterConfigsResource {
        resource_type: GROUP,
        resource_name: QUEUE.into(),
        configs: configs.collect(),
    };
    incremental::Request { resources: vec![resource], validate_only: false }
}

pub(crate) fn describe_request() -> share_group_describe::Request {
    share_group_describe::Request { group_ids: vec![QUEUE.into()], include_authorized_operations: false }
}

/// A request for the queue's offsets in these partitions of `t`, or in all.
pub(crate) fn offsets_request(partitions: Option<&[i32]>) -> offsets::Request {
    let topics =
        partitions.map(|indexes| vec![offsets::RequestTopic { topic_name: "t".into(), partitions: indexes.into() }]);
    offsets::Request { groups: vec![offsets::RequestGroup { group_id: QUEUE.into(), topics }] }
}

pub(crate) fn alter_offsets(starts: &[(i32, i64)]) -> alter::Request {
    let partitions =
        starts.iter().map(|&(partition_index, start_offset)| alter::RequestPartition { partition_index, start_offset });
    let topics = vec![alter::RequestTopic { topic_name: "t".into(), partitions: partitions.collect() }];
    alter::Request { group_id: QUEUE.into(), topics }
}

pub(crate) fn delete_offsets(topics: &[&str]) -> delete::Request {
    let topics = topics.iter().map(|name| delete::RequestTopic { topic_name: (*name).into() });
    delete::Request { group_id: QUEUE.into(), topics: topics.collect() }
}

/// The start and the lag of each partition.
async fn starts(client: &mut TestClient, partitions: Option<&[i32]>) -> Vec<(i64, i64)> {
    let group = client.call(&offsets_request(partitions)).await.groups.remove(0);
    assert_eq!(group.error_code, ErrorCode::NONE);
    group
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|partition| (partition.start_offset, partition.lag))
        .collect()
}

async fn delete_queue(client: &mut TestClient) -> ErrorCode {
    client.call(&delete_groups::Request { groups_names: vec![QUEUE.into()] }).await.results[0].error_code
}

async fn list(client: &mut TestClient, types: &[&str]) -> Vec<String> {
    let request =
        list_groups::Request { types_filter: types.iter().map(|kind| (*kind).into()).collect(), ..Default::default() };
    let response = client.call(&request).await;
    assert_eq!(response.error_code, ErrorCode::NONE);
    response
        .groups
        .iter()
        .map(|group| format!("{} {} {}", group.group_id, group.group_type, group.group_state))
        .collect()
}

#[tokio::test]
async fn a_queue_is_listed_and_described_as_a_share_group_and_deleted_when_it_has_no_members() {
    let (_broker, topic_id, Worker { mut client, .. }) = start(&[]).await;
    client.call(&consumers::join()).await;
    assert_eq!(list(&mut client, &[]).await.len(), 2);
    assert_eq!(list(&mut client, &["Share"]).await, ["jobs share Stable"]);
    let member = client.call(&describe_request()).await.groups.remove(0).members.remove(0);
    let all = share_group_describe::TopicPartitions { topic_id, topic_name: "t".into(), partitions: vec![0, 1] };
    assert_eq!((&*member.member_id, &*member.client_id, &*member.client_host), ("member", "test", "/127.0.0.1"));
    assert_eq!((member.subscribed_topic_names, member.assignment.topic_partitions), (vec!["t".into()], vec![all]));

    let as_classic = describe_groups::Request { groups: vec![QUEUE.into()], ..Default::default() };
    assert_eq!(client.call(&as_classic).await.groups[0].error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    let of_consumers =
        share_group_describe::Request { group_ids: vec![consumers::group().into()], ..describe_request() };
    assert_eq!(client.call(&of_consumers).await.groups[0].error_code, ErrorCode::GROUP_ID_NOT_FOUND);

    assert_eq!(delete_queue(&mut client).await, ErrorCode::NON_EMPTY_GROUP);
    assert_eq!(client.call(&heartbeat(-1)).await.member_epoch, -1);
    assert_eq!(list(&mut client, &["share"]).await, ["jobs share Empty"]);
    assert_eq!(delete_queue(&mut client).await, ErrorCode::NONE);
    assert_eq!(delete_queue(&mut client).await, ErrorCode::GROUP_ID_NOT_FOUND);
}

#[tokio::test]
async fn offsets_show_the_oldest_unfinished_record_and_change_only_without_members() {
    let (_broker, _, mut worker) = start(&[&["a", "b", "c", "d"]]).await;
    worker.receive(None).await;
    worker.acknowledge(&[(0, 0, &[ACCEPT]), (2, 2, &[ACCEPT])]).await;
    let client = &mut worker.client;
    assert_eq!(starts(client, None).await, [(1, 2), (0, 0)]);
    assert_eq!(starts(client, Some(&[7, 0])).await, [(-1, -1), (1, 2)]);
    assert_eq!(client.call(&alter_offsets(&[(0, 0)])).await.error_code, ErrorCode::NON_EMPTY_GROUP);
    assert_eq!(client.call(&delete_offsets(&["t"])).await.error_code, ErrorCode::NON_EMPTY_GROUP);

    client.call(&heartbeat(-1)).await;
    let altered = client.call(&alter_offsets(&[(0, 2), (0, 3), (1, -1), (7, 0)])).await.responses.remove(0);
    assert_eq!(altered.partitions.iter().map(|partition| partition.error_code.0).collect::<Vec<_>>(), [0, 42, 42, 3]);
    assert_eq!(worker.acknowledge(&[(3, 3, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(worker.receive(None).await, "2-3#1");

    let deleted = worker.client.call(&delete_offsets(&["missing", "t"])).await.responses;
    assert_eq!(deleted.iter().map(|topic| topic.error_code.0).collect::<Vec<_>>(), [3, 0]);
    assert_eq!(starts(&mut worker.client, None).await, []);
}

#[tokio::test]
async fn new_offsets_create_a_queue_unless_all_are_invalid() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    for (start, expected) in [(-1, &[][..]), (0, &["jobs share Empty"])] {
        assert_eq!(starts(&mut client, None).await, []);
        assert_eq!(client.call(&alter_offsets(&[(0, start)])).await.error_code, ErrorCode::NONE);
        assert_eq!(list(&mut client, &[]).await, expected);
    }
}

#[tokio::test]
async fn the_settings_of_a_queue_are_set_before_it_exists_all_or_none() {
    let broker = Broker::start().await;
    let mut client = broker.client().await;
    let keys = Some(&[SESSION_TIMEOUT, DELIVERIES][..]);
    let both = set(&[(SESSION_TIMEOUT, "50000"), (DELIVERIES, "3")]);
    let defaults = [format!("{SESSION_TIMEOUT}=45000/5"), format!("{DELIVERIES}=5/5")];
    for (request, code) in [
        (incremental::Request { validate_only: true, ..both.clone() }, ErrorCode::NONE),
        (set(&[(SESSION_TIMEOUT, "1"), (DELIVERIES, "3")]), ErrorCode::INVALID_CONFIG),
        (set(&[(SESSION_TIMEOUT, "50000"), (DELIVERIES, "0")]), ErrorCode::INVALID_CONFIG),
        (set(&[("share.unknown", "1"), (DELIVERIES, "3")]), ErrorCode::INVALID_CONFIG),
    ] {
        assert_eq!(client.call(&request).await.responses[0].error_code, code, "{request:?}");
        assert_eq!(describe(&mut client, GROUP, QUEUE, keys).await, defaults);
    }
    client.call(&both).await;
    let expected = [format!("{SESSION_TIMEOUT}=50000/8"), format!("{DELIVERIES}=3/8")];
    assert_eq!(describe(&mut client, GROUP, QUEUE, keys).await, expected);
    let listed = client.call(&list_config_resources::Request { resource_types: vec![GROUP] }).await;
    assert_eq!((listed.config_resources.len(), list(&mut client, &[]).await.len()), (1, 0));

    let resources =
        vec![alter_configs::Resource { resource_type: GROUP, resource_name: QUEUE.into(), configs: Vec::new() }];
    client.call(&alter_configs::Request { resources, validate_only: false }).await;
    assert_eq!(describe(&mut client, GROUP, QUEUE, keys).await, defaults);
}
