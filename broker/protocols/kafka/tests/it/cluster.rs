//! Three nodes: what clients learn about them, where replicas go, and what a stopped node changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_engine::{
    ClusterOptions, ClusterTiming, Engine, OffsetCommit, PeerError, PeerFuture, PeerMessage, Peers, StartPosition,
};
use levada_harness::Wait;
use levada_kafka::messages::create_topics::{CreatableReplicaAssignment, CreatableTopic};
use levada_kafka::messages::{
    add_partitions_to_txn, alter_configs, alter_partition_reassignments as reassign, create_partitions, create_topics,
    describe_cluster, describe_log_dirs, describe_topic_partitions, elect_leaders, find_coordinator, list_groups,
    list_partition_reassignments, metadata, offset_commit, offset_delete, produce, txn_offset_commit,
};
use levada_kafka::{ErrorCode, KafkaEndpoint, TestClient};
use levada_model::GroupName;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use uuid::Uuid;

use crate::admin::new_topic;
use crate::harness::{Broker, LONG, me, name};
use crate::metadata::topics;
use crate::offsets::{codes, commit};
use crate::records::{self, batch, fetch, outline, produce_request, store, waiting_fetch};

/// The engines of one process.
#[derive(Default)]
struct Engines {
    by_address: Mutex<BTreeMap<String, Engine>>,
    /// While this is set, node 3 gets no metadata. That ends when a node asks the controller for the newest ones.
    lag_start: watch::Sender<Option<Instant>>,
}

struct Cluster {
    engines: Arc<Engines>,
    brokers: Vec<Broker>,
}

impl Peers for Engines {
    fn call(&self, address: &str, name: &'static str, message: PeerMessage) -> PeerFuture {
        let lag = self.lag_start.borrow().map(|start| start.elapsed());
        // On a busy machine, node 3 may lose its controller before it asks. Then it sends greetings, which have no
        // parts.
        let is_lost = message.parts.is_empty() && lag > Some(ClusterOptions::default().election_timeout);
        let asks = message.parts.iter().any(|part| part.ends_with(br#""read_index""#));
        if name == "quorum-raft" && (asks || is_lost) {
            self.lag_start.send_replace(None);
        }
        let mut lag_start = self.lag_start.subscribe();
        // After a change, this call makes the other nodes ask the controller.
        let is_refused = name == "catch-up" && lag.is_some();
        let is_held = name == "quorum-raft" && address == "node-3:8080";
        let engine = if is_refused { None } else { self.by_address.lock().get(address).cloned() };
        Box::pin(async move {
            lag_start.wait_for(|start| !is_held || start.is_none()).await.map_err(|_| PeerError::Refused)?;
            Ok(engine.ok_or(PeerError::Refused)?.serve_peer(name, message).await?)
        })
    }
}

impl Cluster {
    /// The first `with_kafka` nodes register a Kafka address. No node is taken for dead or slow, however busy the
    /// machine is.
    async fn start(with_kafka: usize) -> Self {
        let mut cluster = Self { engines: Arc::default(), brokers: Vec::new() };
        let never = 100 * LONG.as_millis() as u64;
        for node in 1..=3 {
            let broker = Broker::start_in(ClusterOptions {
                peers: Some(cluster.engines.clone()),
                advertise: format!("node-{node}:8080"),
                kafka_address: (node <= with_kafka).then(|| format!("node-{node}:9092")),
                kafka_listeners: (node > 1)
                    .then(|| ("inside".to_owned(), format!("inside-{node}:19092")))
                    .into_iter()
                    .collect(),
                rack: Some(format!("rack-{node}")),
                join: if node > 1 { vec!["node-1:8080".to_owned()] } else { Vec::new() },
                voters: 1,
                timing: ClusterTiming {
                    session_ms: never,
                    replica_lag_ms: never,
                    preferred_leader_ms: never,
                    ..ClusterTiming::default()
                },
                ..ClusterOptions::default()
            });
            cluster.engines.by_address.lock().insert(format!("node-{node}:8080"), broker.engine.clone());
            broker.engine.ready().await.expect("it joins");
            cluster.brokers.push(broker);
        }
        cluster
    }

    /// A client of a node that has the newest metadata.
    async fn client(&self, node: usize) -> TestClient {
        self.brokers[node - 1].engine.confirm_metadata().await.expect("a quorum");
        self.brokers[node - 1].client().await
    }

    async fn create(&self, topic: CreatableTopic) -> (i16, i16) {
        let request = create_topics::Request { topics: vec![topic], ..Default::default() };
        let result = self.client(2).await.call(&request).await.topics.remove(0);
        (result.error_code.0, result.replication_factor)
    }

    /// Creates a topic of which node 3 learns only when it asks the controller.
    async fn create_with_lag(&self, name: &str) -> Uuid {
        self.engines.lag_start.send_replace(Some(Instant::now()));
        let topics = vec![CreatableTopic { name: name.into(), ..assigned(&[&[1]], &[]) }];
        let request = create_topics::Request { topics, ..Default::default() };
        self.client(1).await.call(&request).await.topics[0].topic_id
    }

    /// The preferred read replica and the batches that a node returns to a consumer.
    async fn fetch_in_rack(&self, node: usize, rack: &str, offset: i64) -> (i32, String) {
        let mut request = waiting_fetch(&[offset], 1);
        request.rack_id = rack.into();
        let data = fetch(&mut self.client(node).await, &request).await.remove(0);
        (data.preferred_read_replica, outline(&data))
    }

    async fn stop(&self, node: usize) {
        self.brokers[node - 1].engine.close().await.expect("it closes");
    }

    /// Waits until node 1 describes the partitions of `t` so: leader, epoch, replicas, in-sync replicas, offline
    /// replicas.
    async fn wait_for(&self, expected: &[&str]) {
        let mut client = self.client(1).await;
        let wait = Wait::within(LONG);
        loop {
            let found = topics(&mut client, &["t"], false).await.remove(0).partitions.into_iter().map(|partition| {
                format!(
                    "{} e{} {:?} {:?} {:?}",
                    partition.leader_id,
                    partition.leader_epoch,
                    partition.replica_nodes,
                    partition.isr_nodes,
                    partition.offline_replicas
                )
            });
            let found: Vec<_> = found.collect();
            if found == expected {
                return;
            }
            wait.pause(&format!("{found:?} is {expected:?}")).await;
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let engines = std::mem::take(&mut *self.engines.by_address.lock());
        drop(engines);
    }
}

fn assigned(replicas: &[&[i32]], settings: &[(&str, &str)]) -> CreatableTopic {
    let assignments = (0..)
        .zip(replicas)
        .map(|(partition_index, ids)| CreatableReplicaAssignment { partition_index, broker_ids: ids.to_vec() });
    CreatableTopic { assignments: assignments.collect(), ..new_topic("t", -1, -1, settings) }
}

async fn move_to(client: &mut TestClient, replicas: Option<&[i32]>) -> i16 {
    let partitions =
        vec![reassign::ReassignablePartition { partition_index: 0, replicas: replicas.map(<[i32]>::to_vec) }];
    let topics = vec![reassign::ReassignableTopic { name: "t".into(), partitions }];
    client.call(&reassign::Request { topics, ..Default::default() }).await.responses[0].partitions[0].error_code.0
}

async fn elect(client: &mut TestClient, election_type: i8, partitions: Option<Vec<i32>>) -> Vec<i16> {
    let topic_partitions =
        partitions.map(|partitions| vec![elect_leaders::TopicPartitions { topic: "t".into(), partitions }]);
    let response = client.call(&elect_leaders::Request { election_type, topic_partitions, ..Default::default() }).await;
    response
        .replica_election_results
        .iter()
        .flat_map(|topic| &topic.partition_result)
        .map(|result| result.error_code.0)
        .collect()
}

#[tokio::test]
async fn clients_learn_all_nodes_and_leaders_and_what_a_stopped_node_changes() {
    let cluster = Cluster::start(3).await;
    assert_eq!(cluster.create(assigned(&[&[3, 2], &[1, 2]], &[("min.insync.replicas", "2")])).await, (0, 2));
    cluster.wait_for(&["3 e0 [3, 2] [3, 2] []", "1 e0 [1, 2] [1, 2] []"]).await;
    let mut client = cluster.client(2).await;
    let all = client.call(&metadata::Request::default()).await;
    let brokers: Vec<_> = all
        .brokers
        .iter()
        .map(|broker| (broker.node_id, &*broker.host, broker.rack.as_deref().expect("a rack")))
        .collect();
    assert_eq!(brokers, [(1, "node-1", "rack-1"), (2, "127.0.0.1", "rack-2"), (3, "node-3", "rack-3")]);
    assert_eq!((all.controller_id, store(&mut client, 0, batch(&["a"])).await), (1, 0));
    let logs =
        cluster.client(1).await.call(&describe_log_dirs::Request { topics: None }).await.results.remove(0).topics;
    assert_eq!(logs[0].partitions.iter().map(|partition| partition.partition_index).collect::<Vec<_>>(), [1]);

    cluster.stop(3).await;
    cluster.wait_for(&["2 e1 [3, 2] [2] [3]", "1 e0 [1, 2] [1, 2] []"]).await;
    let mut client = cluster.client(2).await;
    let page = client.call(&describe_topic_partitions::Request::default()).await;
    assert_eq!(page.topics[0].partitions[0].eligible_leader_replicas, Some(vec![3]));
    for (include_fenced_brokers, fenced) in [(false, &[false; 2][..]), (true, &[false, false, true])] {
        let found = client.call(&describe_cluster::Request { include_fenced_brokers, ..Default::default() }).await;
        assert_eq!(found.brokers.iter().map(|broker| broker.is_fenced).collect::<Vec<_>>(), fenced);
    }
    for (acks, code) in [(-1, ErrorCode::NOT_ENOUGH_REPLICAS), (1, ErrorCode::NONE)] {
        let request = produce::Request { acks, ..produce_request(0, batch(&["b"])) };
        assert_eq!(records::produce(&mut client, &request).await.error_code, code);
    }
    assert_eq!(elect(&mut client, 0, Some(vec![0, 1, 2])).await, [80, 84, 3]);
}

#[tokio::test]
async fn replicas_are_placed_as_requested_and_moved_by_reassignments() {
    let cluster = Cluster::start(3).await;
    for (factor, expected) in [(-1, (0, 3)), (2, (0, 2)), (4, (38, -1)), (0, (38, -1))] {
        assert_eq!(cluster.create(new_topic(&format!("f{factor}"), 1, factor, &[])).await, expected);
    }
    for replicas in [&[&[1, 1][..]][..], &[&[4]], &[&[]], &[&[1], &[1, 2]]] {
        assert_eq!(cluster.create(assigned(replicas, &[])).await.0, 39, "{replicas:?}");
    }
    cluster.create(assigned(&[&[1, 3]], &[])).await;
    let mut client = cluster.client(2).await;
    // This resets all settings, and must keep the number of replicas.
    let resources = vec![alter_configs::Resource { resource_type: 2, resource_name: "t".into(), configs: Vec::new() }];
    client.call(&alter_configs::Request { resources, validate_only: false }).await;
    store(&mut client, 0, batch(&["a"])).await;
    for (replicas, code) in [(None, 85), (Some(&[1, 7][..]), 39), (Some(&[1, 2, 3]), 39), (Some(&[2, 1]), 0)] {
        assert_eq!(move_to(&mut client, replicas).await, code, "{replicas:?}");
    }
    cluster.wait_for(&["1 e1 [2, 1] [2, 1] []"]).await;
    assert_eq!([elect(&mut client, 1, Some(vec![0])).await, elect(&mut client, 0, None).await], [[84], [0]]);
    let assignments = Some(vec![create_partitions::Assignment { broker_ids: vec![3, 1] }]);
    let topics = vec![create_partitions::Topic { name: "t".into(), count: 2, assignments }];
    client.call(&create_partitions::Request { topics, ..Default::default() }).await;
    cluster.wait_for(&["2 e2 [2, 1] [2, 1] []", "3 e0 [3, 1] [3, 1] []"]).await;

    cluster.stop(3).await;
    assert_eq!(move_to(&mut client, Some(&[2, 3])).await, 0);
    let list = list_partition_reassignments::Request::default();
    let moving = cluster.client(1).await.call(&list).await.topics.remove(0).partitions.remove(0);
    assert_eq!((moving.replicas, moving.adding_replicas, moving.removing_replicas), (vec![2, 3, 1], vec![3], vec![1]));
    assert_eq!((move_to(&mut client, None).await, client.call(&list).await.topics), (0, Vec::new()));
}

#[tokio::test]
async fn another_broker_serves_the_partitions_and_groups_of_a_node_without_a_listener() {
    let cluster = Cluster::start(2).await;
    cluster.create(assigned(&[&[3]], &[])).await;
    cluster.wait_for(&["2 e0 [3] [3] []"]).await;
    let mut client = cluster.client(2).await;
    store(&mut client, 0, batch(&["a", "b"])).await;
    assert_eq!(outline(&fetch(&mut client, &waiting_fetch(&[0], 1)).await[0]), "0-1");

    let engine = &cluster.brokers[0].engine;
    let mut by_broker = BTreeMap::<_, Vec<_>>::new();
    let coordinator_keys = (0..9).map(|number| format!("g{number}")).collect();
    for found in client.call(&find_coordinator::Request { coordinator_keys, ..Default::default() }).await.coordinators {
        let node = engine.group_coordinator(&found.key).await.expect("a coordinator").0;
        assert_eq!(found.node_id, node.min(2).cast_signed());
        let commit = OffsetCommit { topic: name("t"), partition: Default::default(), offset: StartPosition::Latest };
        let group = GroupName::new(&found.key).expect("a name");
        engine.commit_group_offsets(&me(), &group, vec![commit], false).await.expect("a commit");
        by_broker.entry(found.node_id as usize).or_default().push(found.key);
    }
    for node in [1, 2] {
        let listed = cluster.client(node).await.call(&list_groups::Request::default()).await.groups;
        assert_eq!(listed.into_iter().map(|group| group.group_id).collect::<Vec<_>>(), by_broker[&node]);
    }
}

#[tokio::test]
async fn the_leader_sends_a_consumer_to_the_in_sync_replica_in_its_rack() {
    let cluster = Cluster::start(3).await;
    cluster.create(assigned(&[&[1, 2]], &[])).await;
    store(&mut cluster.client(1).await, 0, batch(&["a", "b"])).await;
    // At the end of the log too, without a wait.
    for offset in [0, 2] {
        assert_eq!(cluster.fetch_in_rack(1, "rack-2", offset).await, (2, String::new()));
    }
    for (node, rack) in [(2, "rack-2"), (2, "rack-1"), (1, "rack-1"), (1, "rack-3"), (1, "other"), (1, "")] {
        assert_eq!(cluster.fetch_in_rack(node, rack, 0).await, (-1, "0-1".to_owned()), "{rack} at node {node}");
    }
    cluster.stop(2).await;
    assert_eq!(cluster.fetch_in_rack(1, "rack-2", 0).await, (-1, "0-1".to_owned()));
}

#[tokio::test]
async fn a_node_whose_metadata_lag_asks_the_controller_about_the_topics_of_offsets_and_transactions() {
    let cluster = Cluster::start(3).await;
    let mut client = cluster.client(3).await;
    // The requests name no group and no transaction. A partition gets the error for that only if the node has found it.
    let no_group = ErrorCode::INVALID_GROUP_ID;
    let no_transaction = ErrorCode::INVALID_REQUEST;
    let id = cluster.create_with_lag("by-id").await;
    let request = offset_commit::Request { group_id: String::new(), ..commit(id, &[(0, 1), (1, 1)]) };
    assert_eq!(codes(client.call(&request).await), [no_group, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]);

    cluster.create_with_lag("pending").await;
    let topics = vec![txn_offset_commit::RequestTopic { name: "pending".into(), partitions: vec![Default::default()] }];
    let response = client.call(&txn_offset_commit::Request { topics, ..Default::default() }).await;
    assert_eq!(response.topics[0].partitions[0].error_code, no_transaction);

    cluster.create_with_lag("deleted").await;
    let topics = vec![offset_delete::RequestTopic { name: "deleted".into(), partitions: vec![Default::default()] }];
    let response = client.call(&offset_delete::Request { topics, ..Default::default() }).await;
    assert_eq!(response.topics[0].partitions[0].error_code, no_group);

    cluster.create_with_lag("added").await;
    let v3_and_below_topics = vec![add_partitions_to_txn::Topic { name: "added".into(), partitions: vec![0] }];
    let response = client.call(&add_partitions_to_txn::Request { v3_and_below_topics, ..Default::default() }).await;
    assert_eq!(response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code, no_transaction);
}

#[tokio::test]
async fn a_node_without_a_controller_rejects_the_offset_of_an_unknown_topic_with_a_retriable_code() {
    let cluster = Cluster::start(3).await;
    let mut client = cluster.client(3).await;
    cluster.engines.by_address.lock().remove("node-1:8080");
    assert_eq!(codes(client.call(&commit(Uuid::max(), &[(0, 1)])).await), [ErrorCode::COORDINATOR_NOT_AVAILABLE]);
}

#[tokio::test]
async fn a_client_gets_the_addresses_of_its_own_endpoint_for_the_nodes_that_have_it() {
    let mut cluster = Cluster::start(3).await;
    let third = cluster.brokers.remove(2).with_options(|options| {
        let listen = options.endpoints[0].listen;
        options.endpoints = Vec::from(
            [(None, "node-3:9092"), (Some("inside".to_owned()), "inside-3:19092")]
                .map(|(name, advertise)| KafkaEndpoint { name, listen, advertise: advertise.parse().ok() }),
        );
    });
    Wait::within(LONG)
        .until("node 2 has published its listener", async || {
            !third.engine.describe_cluster().nodes[1].kafka_listeners.is_empty()
        })
        .await;
    assert_eq!(cluster.create(assigned(&[&[1]], &[])).await.0, 0);
    third.engine.confirm_metadata().await.expect("a quorum");
    let expected = [("node-1:9092 node-2:9092 node-3:9092", 1), ("inside-2:19092 inside-3:19092", 3)];
    for (endpoint, (addresses, leader)) in third.listener.endpoints().iter().zip(expected) {
        let mut client = TestClient::connect(endpoint.listen).await;
        let brokers = client.call(&metadata::Request::default()).await.brokers;
        assert_eq!(
            brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect::<Vec<_>>().join(" "),
            addresses
        );
        assert_eq!(topics(&mut client, &["t"], false).await[0].partitions[0].leader_id, leader);
        let request = find_coordinator::Request { key: "g".into(), key_type: 0, coordinator_keys: vec!["g".into()] };
        let found = client.call(&request).await.coordinators.remove(0);
        assert!(brokers.iter().any(|broker| (&broker.host, broker.port) == (&found.host, found.port)), "{found:?}");
        store(&mut client, 0, batch(&["a"])).await;
    }
}
