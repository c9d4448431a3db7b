//! What clients learn about versions, nodes and topics.

use levada_engine::AlterTopic;
use levada_kafka::messages::{
    api_versions, describe_cluster, describe_log_dirs, describe_topic_partitions, find_coordinator, metadata,
};
use levada_kafka::{AdvertisedAddress, ErrorCode, InvalidAddress, TestClient};
use levada_model::limits::KAFKA_AUTO_CREATED_TOPICS_MAX;

use crate::harness::{Broker, me, name};
use crate::records::{batch, store};

pub(crate) async fn topics(client: &mut TestClient, names: &[&str], create: bool) -> Vec<metadata::ResponseTopic> {
    let topics = names.iter().map(|name| metadata::RequestTopic { name: Some((*name).into()), ..Default::default() });
    let request =
        metadata::Request { topics: Some(topics.collect()), allow_auto_topic_creation: create, ..Default::default() };
    client.call(&request).await.topics
}

#[tokio::test]
async fn the_offered_versions_are_the_whole_ranges_of_one_release_and_produce_begins_at_zero() {
    let broker = Broker::start().await;
    let response = broker.client().await.call(&api_versions::Request::default()).await;
    let offered =
        response.api_keys.iter().map(|api| format!("{}:{}-{}", api.api_key, api.min_version, api.max_version));
    let expected = "0:0-13 1:4-18 2:1-11 3:0-13 8:2-10 9:1-10 10:0-6 11:0-9 12:0-4 13:0-5 14:0-5 15:0-6 16:0-5 17:0-1 \
                    18:0-4 19:2-7 20:1-6 21:0-2 22:0-5 23:2-4 24:0-3 25:0-4 26:0-5 28:0-5 29:1-3 30:1-3 31:1-3 32:1-4 \
                    33:0-2 35:1-5 36:0-2 37:0-3 42:0-2 43:0-2 44:0-1 45:0-1 46:0-0 47:0-0 48:0-1 49:0-1 50:0-0 51:0-0 \
                    60:0-2 61:0-0 65:0-0 66:0-2 68:0-1 69:0-1 74:0-1 75:0-0 76:1-1 77:1-1 78:1-2 79:1-2 90:0-1 91:0-0 \
                    92:0-0";
    assert_eq!(offered.collect::<Vec<_>>().join(" "), expected);
    let features =
        response.finalized_features.iter().map(|feature| format!("{}={}", feature.name, feature.max_version_level));
    assert_eq!(features.collect::<Vec<_>>(), ["group.version=1", "share.version=1", "transaction.version=2"]);
    assert_eq!(response.finalized_features_epoch, 0);
}

#[tokio::test]
async fn a_newer_version_of_api_versions_gets_the_range_in_version_zero() {
    let broker = Broker::start().await;
    let mut client = broker.client().await;
    client.send(5, &api_versions::Request::default()).await;
    assert_eq!(
        client.receive_frame().await.expect("a response")[..],
        [0, 0, 0, 1, 0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 4]
    );
    assert_eq!(client.call(&api_versions::Request::default()).await.error_code, ErrorCode::NONE);
}

#[tokio::test]
async fn broker_controller_and_coordinator_have_the_same_advertised_address() {
    let plain = Broker::start().await;
    let mapped =
        Broker::start().await.with_options(|options| options.endpoints[0].advertise = "kafka.example:7".parse().ok());
    for (broker, host, port) in
        [(&plain, "127.0.0.1", plain.listener.address().port().into()), (&mapped, "kafka.example", 7)]
    {
        let mut client = broker.client().await;
        let all = client.call(&metadata::Request::default()).await;
        assert_eq!(
            all.brokers,
            [metadata::ResponseBroker { node_id: all.controller_id, host: host.into(), port, rack: None }]
        );
        let cluster = client.call(&describe_cluster::Request::default()).await;
        assert_eq!(
            (&*cluster.brokers[0].host, cluster.brokers[0].port, Some(cluster.cluster_id)),
            (host, port, all.cluster_id)
        );
        let request = find_coordinator::Request { key: "g".into(), key_type: 0, coordinator_keys: vec!["g".into()] };
        let old = client.call_in(0, &request).await;
        let new = client.call(&request).await.coordinators.remove(0);
        assert_eq!([(&*old.host, old.port), (&*new.host, new.port)], [(host, port); 2]);
    }
}

#[tokio::test]
async fn a_missing_topic_is_created_and_described_at_once_if_client_and_broker_allow_it() {
    let strict = Broker::start().await;
    let broker = Broker::start_with(|options| options.auto_create_topics = true).await;
    assert_eq!(topics(&mut strict.client().await, &["t"], true).await[0].error_code.0, 3);
    let mut client = broker.client().await;
    assert_eq!(topics(&mut client, &["t"], false).await[0].error_code.0, 3);
    let found = topics(&mut client, &["t", "a b", "__audit", "__strimzi_store", "t"], true).await;
    let found: Vec<_> = found.iter().map(|topic| (topic.error_code.0, topic.partitions.len())).collect();
    assert_eq!(found, [(0, 1), (17, 0), (3, 0), (0, 1)]);
}

#[tokio::test]
async fn one_request_creates_a_limited_number_of_topics_and_the_next_one_creates_the_others() {
    let broker = Broker::start_with(|options| options.auto_create_topics = true).await;
    let names: Vec<_> = (0..KAFKA_AUTO_CREATED_TOPICS_MAX + 2).map(|number| format!("t{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let mut client = broker.client().await;
    for (create, code) in [(true, 5), (false, 3), (true, 0)] {
        let codes: Vec<_> = topics(&mut client, &names, create).await.iter().map(|topic| topic.error_code.0).collect();
        assert_eq!(codes, [vec![0; KAFKA_AUTO_CREATED_TOPICS_MAX], vec![code; 2]].concat());
    }
}

#[tokio::test]
async fn null_means_all_topics_except_the_internal_ones_and_an_id_finds_its_topic() {
    let broker = Broker::start().await;
    let topic_id = broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let id = levada_model::TransactionalId::new("creates-an-internal-topic").expect("a valid id");
    broker.engine.init_transactional_producer(&me(), &id, 1_000).await.expect("a producer");
    let by_id = vec![metadata::RequestTopic { topic_id, name: None }];
    for (version, topics, expected) in
        [(0, Some(vec![]), "t"), (1, Some(vec![]), ""), (1, None, "t"), (12, Some(by_id), "t")]
    {
        let found = client.call_in(version, &metadata::Request { topics, ..Default::default() }).await.topics;
        assert_eq!(found.into_iter().filter_map(|topic| topic.name).collect::<String>(), expected);
    }
}

#[tokio::test]
async fn retiring_partitions_are_listed_without_gaps_and_accept_batches_until_they_are_empty() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 4, serde_json::json!({ "retention.ms": 1_000 })).await;
    let mut client = broker.client().await;
    store(&mut client, 2, batch(&["a"])).await;
    let change = AlterTopic { partitions: Some(1), ..AlterTopic::default() };
    broker.engine.alter_topic(&me(), &name("t"), change).await.expect("it shrinks");
    let listed = topics(&mut client, &["t"], false).await.remove(0).partitions;
    assert_eq!(
        listed.iter().map(|partition| (partition.partition_index, partition.leader_id)).collect::<Vec<_>>(),
        [(0, 1), (1, 1), (2, 1)]
    );
    assert_eq!((store(&mut client, 1, batch(&["b"])).await, store(&mut client, 2, batch(&["c"])).await), (0, 1));
    for _ in 0..2 {
        broker.clock.advance(2_000);
        broker.engine.run_maintenance().await;
    }
    assert_eq!(topics(&mut client, &["t"], false).await[0].partitions.len(), 1);
}

#[tokio::test]
async fn a_partition_without_a_leader_has_the_error_and_its_last_epoch() {
    let broker = Broker::start().await;
    let id = broker.create_topic("t", 2).await;
    for partition in [0, 1] {
        store(&mut broker.client().await, partition, batch(&["a"])).await;
    }
    broker.engine.close().await.expect("it closes");
    // The directory of partition 1 gets the files of partition 0.
    for path in broker.disk.paths().iter().filter(|path| path.contains(&format!("{id}/0/"))) {
        broker.disk.overwrite(path.replace("/0/", "/1/"), &broker.disk.contents(path));
    }
    let broker = broker.restart().await;
    let listed = topics(&mut broker.client().await, &["t"], false).await.remove(0).partitions;
    let found: Vec<_> =
        listed.iter().map(|partition| (partition.error_code.0, partition.leader_id, partition.leader_epoch)).collect();
    assert_eq!(found, [(0, 1, 0), (5, -1, 0)]);
}

#[tokio::test]
async fn pages_of_partitions_have_each_partition_once() {
    let broker = Broker::start().await;
    for (topic, partitions) in [("a", 3), ("b", 1), ("c", 1)] {
        broker.create_topic(topic, partitions).await;
    }
    let mut request = describe_topic_partitions::Request { response_partition_limit: 2, ..Default::default() };
    for expected in ["a[0, 1]", "a[2]b[0]", "c[0]"] {
        let page = broker.client().await.call(&request).await;
        let found = page.topics.into_iter().map(|topic| {
            let numbers: Vec<_> = topic.partitions.iter().map(|partition| partition.partition_index).collect();
            format!("{}{numbers:?}", topic.name.expect("a name"))
        });
        assert_eq!(found.collect::<String>(), expected);
        request.cursor = page.next_cursor;
    }
    assert_eq!(request.cursor, None);
}

#[tokio::test]
async fn the_log_directory_has_the_sizes_of_the_requested_partitions() {
    let broker = Broker::start().await;
    broker.create_topic("t", 2).await;
    let mut client = broker.client().await;
    let size = batch(&["a"]).len() as i64;
    store(&mut client, 1, batch(&["a"])).await;
    let one = vec![describe_log_dirs::DescribableLogDirTopic { topic: "t".into(), partitions: vec![1, 7] }];
    for (topics, expected) in [(None, vec![0, size]), (Some(one), vec![size])] {
        let topic = &client.call(&describe_log_dirs::Request { topics }).await.results[0].topics[0];
        assert_eq!(topic.partitions.iter().map(|partition| partition.partition_size).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn an_advertised_address_is_one_that_a_client_can_connect_to() {
    for (text, host) in [("kafka_1.example:7", "kafka_1.example"), ("10.0.0.1:7", "10.0.0.1"), ("[::1]:7", "::1")] {
        assert_eq!(text.parse(), Ok(AdvertisedAddress { host: host.to_owned(), port: 7 }));
        assert_eq!(AdvertisedAddress { host: host.to_owned(), port: 7 }.to_string(), text);
    }
    for text in ["a", ":7", "a:0", "a:65536", "0.0.0.0:7", "[::]:7", "::1:7", "PLAINTEXT://a:7"] {
        assert_eq!(text.parse::<AdvertisedAddress>(), Err(InvalidAddress), "{text}");
    }
}
