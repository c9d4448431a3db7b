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
use crate::records::{batch, list_offset, store};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
pub(crate) const GROUP: i8 = 32;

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
pub(crate) async fn describe(
    client: &mut TestClient,
    resource_type: i8,
    name: &str,
    keys: Option<&[&str]>,
) -> Vec<String> {
    let configuration_keys = keys.map(|keys| keys.iter().map(|key| (*key).into()).collect());
    let resources = vec![describe_configs::Resource { resource_type, resource_name: name.into(), configuration_keys }];
    let result = client.call(&describe_configs::Request { resources, ..Default::default() }).await.results.remove(0);
    result
        .configs
        .into_iter()
        .map(|config| format!("{}={}/{}", config.name, config.value.as_deref().unwrap_or("null"), config.config_source))
        .collect()
}

async fn alter(client: &mut TestClient, change: (i8, &str, &str), validate_only: bool) -> i16 {
    alter_resource(client, (TOPIC, "t"), change, validate_only).await
}

async fn alter_resource(
    client: &mut TestClient,
    (resource_type, resource_name): (i8, &str),
    (config_operation, name, value): (i8, &str, &str),
    validate_only: bool,
) -> i16 {
    let configs = vec![incremental::AlterableConfig { name: name.into(), config_operation, value: Some(value.into()) }];
    let resources =
        vec![incremental::AlterConfigsResource { resource_type, resource_name: resource_name.into(), configs }];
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
    let mut client = broker.client().await;
    let mut before = json!({ "preallocate": "true" });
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
async fn a_compacted_topic_with_records_gets_no_further_partitions() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({"cleanup.policy": "compact"})).await;
    let mut client = broker.client().await;
    store(&mut client, 0, batch(&["a"])).await;
    for validate_only in [true, false] {
        let wanted = vec![create_partitions::Topic { name: "t".into(), count: 2, assignments: None }];
        let response = client.call(&create_partitions::Request { topics: wanted, validate_only, timeout_ms: 0 }).await;
        assert_eq!(response.results[0].error_code, ErrorCode::POLICY_VIOLATION);
    }
    assert_eq!(topics(&mut client, &["t"], false).await[0].partitions.len(), 1);
}

#[tokio::test]
async fn each_deleted_topic_has_a_result_by_name_or_by_id() {
    let broker = Broker::start().await;
    let ids = [broker.create_topic("a", 1).await, broker.create_topic("b", 1).await];
    let mut client = broker.client().await;
    let topics = ids.map(|topic_id| delete_topics::DeleteTopicState { name: None, topic_id }).into();
    let request = delete_topics::Request { topics, topic_names: vec!["c".into(), "a".into()], timeout_ms: 0 };
    for (version, expected) in [(1, [(Some("c"), 3), (Some("a"), 0)]), (6, [(None, 100), (Some("b"), 0)])] {
        let results = client.call_in(version, &request).await.responses;
        assert_eq!(
            results.iter().map(|result| (result.name.as_deref(), result.error_code.0)).collect::<Vec<_>>(),
            expected
        );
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

#[tokio::test]
async fn records_are_deleted_only_if_the_cleanup_policy_contains_delete() {
    for (policy, expected) in [("compact", (ErrorCode::POLICY_VIOLATION, 0)), ("compact,delete", (ErrorCode::NONE, 1))]
    {
        let broker = Broker::start().await;
        broker.create_topic_with("t", 1, json!({ "cleanup.policy": policy })).await;
        let mut client = broker.client().await;
        store(&mut client, 0, batch(&["a"])).await;
        let partitions = vec![delete_records::Partition { partition_index: 0, offset: -1 }];
        let topics = vec![delete_records::Topic { name: "t".into(), partitions }];
        let response = client.call(&delete_records::Request { topics, timeout_ms: 0 }).await;
        assert_eq!((response.topics[0].partitions[0].error_code, list_offset(&mut client, -2, 0).await.0), expected);
    }
}

#[tokio::test]
async fn a_topic_that_a_request_names_twice_gets_one_error_and_does_not_change() {
    let broker = Broker::start().await;
    let mut client = broker.client().await;
    let wanted = ["twice", "t", "twice"].map(|name| new_topic(name, 1, 1, &[])).into();
    let created = client.call(&create_topics::Request { topics: wanted, ..Default::default() }).await.topics;
    assert_eq!(
        created.iter().map(|topic| (topic.name.as_str(), topic.error_code.0)).collect::<Vec<_>>(),
        [("twice", 42), ("t", 0)]
    );
    assert_eq!(topics(&mut client, &["twice"], false).await[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);

    let wanted = [2, 3].map(|count| create_partitions::Topic { name: "t".into(), count, assignments: None }).into();
    let grown = client.call(&create_partitions::Request { topics: wanted, ..Default::default() }).await.results;
    let configs = vec![alter_configs::AlterableConfig { name: "segment.ms".into(), value: Some("9".into()) }];
    let resources = vec![alter_configs::Resource { resource_type: TOPIC, resource_name: "t".into(), configs }; 2];
    let altered = client.call(&alter_configs::Request { resources, validate_only: false }).await.responses;
    let request = delete_topics::Request { topic_names: vec!["t".into(); 2], ..Default::default() };
    let deleted = client.call_in(5, &request).await.responses;
    assert_eq!([grown.len(), altered.len(), deleted.len()], [1; 3]);
    assert_eq!([grown[0].error_code, altered[0].error_code, deleted[0].error_code], [ErrorCode::INVALID_REQUEST; 3]);
    assert_eq!(broker.engine.describe_topic(&me(), &name("t")).expect("it exists").partition_count, 1);
}

#[tokio::test]
async fn a_setting_of_the_broker_can_be_deleted_but_not_set() {
    let broker = Broker::start().await;
    let mut client = broker.client().await;
    for (operation, code) in [(1, 0), (0, 40)] {
        let change = (operation, "leader.replication.throttled.rate", "1000");
        assert_eq!(alter_resource(&mut client, (BROKER, "1"), change, false).await, code);
    }
}

#[tokio::test]
async fn the_broker_describes_its_rack() {
    let in_rack = Broker::start_with(|options| options.cluster.rack = Some("west".into())).await;
    for (broker, expected) in [(in_rack, "broker.rack=west/4"), (Broker::start().await, "broker.rack=null/5")] {
        assert_eq!(describe(&mut broker.client().await, BROKER, "1", Some(&["broker.rack"])).await, [expected]);
    }
}

#[tokio::test]
async fn the_session_timeout_of_a_group_is_set_before_the_group_exists_and_survives_restarts() {
    const KEY: &str = "consumer.session.timeout.ms";
    let mut broker = Broker::start().await;
    for (change, validate_only, code, value) in [
        ((0, KEY, "50000"), true, 0, "45000/5"),
        ((0, KEY, "50000"), false, 0, "50000/8"),
        ((0, KEY, "5999"), false, 40, "50000/8"),
        ((0, KEY, "soon"), false, 40, "50000/8"),
        ((0, "streams.num.standby.replicas", "1"), false, 40, "50000/8"),
        ((1, KEY, ""), false, 0, "45000/5"),
    ] {
        assert_eq!(alter_resource(&mut broker.client().await, (GROUP, "g"), change, validate_only).await, code);
        broker = broker.restart().await;
        let mut client = broker.client().await;
        assert_eq!(describe(&mut client, GROUP, "g", Some(&[KEY])).await, [format!("{KEY}={value}")]);
        let listed = client.call(&list_config_resources::Request { resource_types: vec![GROUP] }).await;
        assert_eq!(listed.config_resources.len(), usize::from(value.ends_with("/8")));
    }
}

#[tokio::test]
async fn a_topic_without_a_number_of_partitions_gets_that_of_the_broker() {
    let broker = Broker::start_with(|options| (options.auto_create_topics, options.num_partitions) = (true, 3)).await;
    let mut client = broker.client().await;
    client
        .call(&create_topics::Request { topics: vec![new_topic("created", -1, -1, &[])], ..Default::default() })
        .await;
    let found = topics(&mut client, &["created", "automatic"], true).await;
    assert_eq!(found.iter().map(|topic| topic.partitions.len()).collect::<Vec<_>>(), [3, 3]);
    assert_eq!(describe(&mut client, BROKER, "1", Some(&["num.partitions"])).await, ["num.partitions=3/4"]);
}

#[tokio::test]
async fn a_topic_that_names_no_retention_or_resets_it_gets_that_of_the_broker() {
    let broker =
        Broker::start_with(|options| (options.auto_create_topics, options.default_retention_ms) = (true, Some(-1)))
            .await;
    let mut client = broker.client().await;
    let new = vec![new_topic("created", 1, 1, &[]), new_topic("t", 1, 1, &[("retention.ms", "5")])];
    client.call(&create_topics::Request { topics: new, ..Default::default() }).await;
    topics(&mut client, &["automatic"], true).await;
    assert_eq!(describe(&mut client, TOPIC, "t", Some(&["retention.ms"])).await, ["retention.ms=5/1"]);
    assert_eq!(alter(&mut client, (1, "retention.ms", ""), false).await, 0);
    for topic in ["created", "automatic", "t"] {
        assert_eq!(
            describe(&mut client, TOPIC, topic, Some(&["retention.ms"])).await,
            ["retention.ms=-1/1"],
            "{topic}"
        );
    }
    assert_eq!(describe(&mut client, BROKER, "1", Some(&["log.retention.ms"])).await, ["log.retention.ms=-1/4"]);
}

#[tokio::test]
async fn a_size_that_only_kafka_accepts_is_capped() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    for (name, sent, used) in [
        ("segment.bytes", "2147483647", "1073741824"),
        ("segment.bytes", "14", "1024"),
        ("max.message.bytes", "2147483647", "268435456"),
        ("retention.bytes", "-2", "-1"),
    ] {
        assert_eq!(alter(&mut client, (0, name, sent), false).await, 0, "{name}={sent}");
        assert_eq!(describe(&mut client, TOPIC, "t", Some(&[name])).await, [format!("{name}={used}/1")]);
    }
    assert_eq!(alter(&mut client, (0, "segment.bytes", "-1"), false).await, ErrorCode::INVALID_CONFIG.0);
}
