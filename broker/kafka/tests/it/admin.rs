//! Creating, changing and deleting topics, and their settings.

use levada_kafka::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig};
use levada_kafka::messages::{
    alter_configs, create_partitions, create_topics, delete_records, delete_topics, describe_configs,
    incremental_alter_configs as incremental, list_config_resources,
};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::ConfigKey;
use serde_json::json;

use crate::harness::{Broker, me, name};
use crate::metadata::topics;
use crate::records::{batch, store};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

pub(crate) fn new_topic(
    name: &str,
    num_partitions: i32,
    replication_factor: i16,
    settings: &[(&str, &str)],
) -> CreatableTopic {
    let configs = settings
        .iter()
        .map(|(name, value)| CreatableTopicConfig { name: (*name).into(), value: Some((*value).into()) });
    CreatableTopic {
        name: name.into(),
        num_partitions,
        replication_factor,
        configs: configs.collect(),
        assignments: Vec::new(),
    }
}

fn assigned_to(node: i32) -> CreatableTopic {
    let assignments =
        [1, 0].map(|partition_index| CreatableReplicaAssignment { partition_index, broker_ids: vec![node] });
    CreatableTopic { assignments: assignments.into(), ..new_topic(&format!("on-{node}"), -1, -1, &[]) }
}

/// Each setting as `name=value/source`.
async fn describe(client: &mut TestClient, resource_type: i8, name: &str, keys: Option<&[&str]>) -> Vec<String> {
    let configuration_keys = keys.map(|keys| keys.iter().map(|key| (*key).into()).collect());
    let resources = vec![describe_configs::Resource { resource_type, resource_name: name.into(), configuration_keys }];
    let result = client.call(&describe_configs::Request { resources, ..Default::default() }).await.results.remove(0);
    result
        .configs
        .into_iter()
        .map(|it| format!("{}={}/{}", it.name, it.value.expect("a value"), it.config_source))
        .collect()
}

async fn alter(client: &mut TestClient, (config_operation, name, value): (i8, &str, &str), validate_only: bool) -> i16 {
    let configs = vec![incremental::AlterableConfig { name: name.into(), config_operation, value: Some(value.into()) }];
    let resources =
        vec![incremental::AlterConfigsResource { resource_type: TOPIC, resource_name: "t".into(), configs }];
    client.call(&incremental::Request { resources, validate_only }).await.responses[0].error_code.0
}

#[tokio::test]
async fn each_new_topic_has_its_own_result_and_a_validation_has_the_same_ones() {
    let broker = Broker::start().await;
    broker.create_topic("old", 1).await;
    let cases = [
        (new_topic("__CruiseControlMetrics", -1, -1, &[]), 0, ""),
        (assigned_to(1), 0, ""),
        (assigned_to(2), 39, "node 1"),
        (new_topic("old", 1, 1, &[]), 36, "exists"),
        (new_topic("__processor.a", 1, 1, &[]), 17, "reserved"),
        (new_topic("a", 0, 1, &[]), 37, "not 0"),
        (new_topic("b", 1, 3, &[]), 38, "one node"),
        (new_topic("c", 1, 1, &[("retention.ms", "soon")]), 40, "retention.ms"),
        (new_topic("d", 1, 1, &[("colour", "red")]), 40, "colour"),
        (new_topic("e", 1, 1, &[("unclean.leader.election.enable", "true")]), 40, "unclean.leader.election.enable"),
    ];
    for (validate_only, count) in [(true, 1), (false, 3)] {
        let topics = cases.iter().map(|(topic, ..)| topic.clone()).collect();
        let response =
            broker.client().await.call(&create_topics::Request { topics, validate_only, timeout_ms: 0 }).await;
        assert_eq!(response.topics.len(), cases.len());
        for (result, (_, code, words)) in response.topics.iter().zip(&cases) {
            let message = result.error_message.as_deref().unwrap_or_default();
            assert!(result.error_code.0 == *code && message.contains(words), "{result:?}");
        }
        let listed = broker.client().await.call(&list_config_resources::Request { resource_types: vec![TOPIC] }).await;
        assert_eq!(listed.config_resources.len(), count);
    }
}

#[tokio::test]
async fn settings_are_returned_as_they_were_sent_with_their_sources() {
    let broker = Broker::start().await;
    let settings = [
        ("flush.messages", "7"),
        ("min.cleanable.dirty.ratio", "0.25"),
        ("retention.ms", "9223372036854775807"),
        ("unclean.leader.election.enable", "false"),
    ];
    let request = create_topics::Request { topics: vec![new_topic("t", 2, 1, &settings)], ..Default::default() };
    let created = broker.client().await.call(&request).await.topics.remove(0).configs.expect("its settings");
    assert!(ConfigKey::all().iter().all(|key| created.iter().any(|setting| setting.name == key.name)));
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    let mut all = describe(&mut client, TOPIC, "t", None).await;
    assert_eq!(all.len(), created.len());
    all.retain(|setting| !setting.ends_with("/5"));
    assert_eq!(all, settings.map(|(name, value)| format!("{name}={value}/1")));
    assert_eq!(
        describe(&mut client, TOPIC, "t", Some(&["cleanup.policy", "colour"])).await,
        ["cleanup.policy=delete/5"]
    );
}

#[tokio::test]
async fn the_broker_describes_the_settings_that_tools_need_at_their_start() {
    let broker = Broker::start().await;
    let keys = ["auto.create.topics.enable", "default.replication.factor", "message.max.bytes"];
    let expected =
        ["auto.create.topics.enable=false/4", "default.replication.factor=1/5", "message.max.bytes=1048576/5"];
    assert_eq!(describe(&mut broker.client().await, BROKER, "1", Some(&keys)).await, expected);
}

#[tokio::test]
async fn settings_change_one_by_one_or_all_together() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "preallocate": "true" })).await;
    let (mut client, mut before) = (broker.client().await, json!({ "preallocate": "true" }));
    for (change, code, after) in [
        ((1, "preallocate", ""), 0, json!({})),
        ((2, "retention.ms", "5"), 40, json!({})),
        ((2, "cleanup.policy", "compact"), 0, json!({ "cleanup.policy": "delete,compact" })),
        ((3, "cleanup.policy", "delete"), 0, json!({ "cleanup.policy": "compact" })),
        ((0, "retention.ms", "-7"), 40, json!({ "cleanup.policy": "compact" })),
        ((0, "retention.ms", "5"), 0, json!({ "cleanup.policy": "compact", "retention.ms": 5 })),
    ] {
        for (validate_only, expected) in [(true, &before), (false, &after)] {
            assert_eq!(alter(&mut client, change, validate_only).await, code, "{change:?}");
            assert_eq!(json!(broker.engine.describe_topic(&me(), &name("t")).expect("it exists").config), *expected);
        }
        before = after;
    }
    let configs = vec![alter_configs::AlterableConfig { name: "segment.ms".into(), value: Some("9".into()) }];
    let resources = vec![alter_configs::Resource { resource_type: TOPIC, resource_name: "t".into(), configs }];
    client.call(&alter_configs::Request { resources, validate_only: false }).await;
    let config = broker.engine.describe_topic(&me(), &name("t")).expect("it exists").config;
    assert_eq!(json!(config), json!({ "segment.ms": 9 }));
}

#[tokio::test]
async fn partitions_can_only_be_added() {
    let broker = Broker::start().await;
    broker.create_topic("t", 2).await;
    let mut client = broker.client().await;
    for (count, validate_only, expected) in
        [(2, false, (37, 2)), (10_001, true, (37, 2)), (3, true, (0, 2)), (3, false, (0, 3))]
    {
        let wanted = vec![create_partitions::Topic { name: "t".into(), count, assignments: None }];
        let response = client.call(&create_partitions::Request { topics: wanted, validate_only, timeout_ms: 0 }).await;
        assert_eq!(
            (response.results[0].error_code.0, topics(&mut client, &["t"], false).await[0].partitions.len()),
            expected
        );
    }
}

#[tokio::test]
async fn each_deleted_topic_has_a_result_by_name_or_by_id() {
    let broker = Broker::start().await;
    let (ids, mut client) =
        ([broker.create_topic("a", 1).await, broker.create_topic("b", 1).await], broker.client().await);
    let topics = ids.map(|topic_id| delete_topics::DeleteTopicState { name: None, topic_id }).into();
    let request = delete_topics::Request { topics, topic_names: vec!["c".into(), "a".into()], timeout_ms: 0 };
    for (version, expected) in [(1, [(Some("c"), 3), (Some("a"), 0)]), (6, [(None, 100), (Some("b"), 0)])] {
        let results = client.call_in(version, &request).await.responses;
        assert_eq!(results.iter().map(|it| (it.name.as_deref(), it.error_code.0)).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn deleting_records_at_or_below_the_log_start_succeeds_and_changes_nothing() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    store(&mut client, 0, batch(&["a", "b", "c"])).await;
    for (offset, low_watermark) in [(2, 2), (2, 2), (0, 2), (4, -1), (-2, -1), (-1, 3)] {
        let partitions = vec![delete_records::Partition { partition_index: 0, offset }];
        let request = delete_records::Request {
            topics: vec![delete_records::Topic { name: "t".into(), partitions }],
            timeout_ms: 0,
        };
        let result = &client.call(&request).await.topics[0].partitions[0];
        let code = if low_watermark < 0 { ErrorCode::OFFSET_OUT_OF_RANGE } else { ErrorCode::NONE };
        assert_eq!((result.error_code, result.low_watermark), (code, low_watermark), "{offset}");
    }
}
