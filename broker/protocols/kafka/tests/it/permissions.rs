//! Which permissions each request needs, and that a client without one of them learns and changes nothing.
//!
//! The file is long because it covers every kind of request.

use std::collections::BTreeSet;

use bytes::BytesMut;
use levada_access::{AccessChange, Grant, Pattern};
use levada_kafka::codec::{Api, ApiRequest, Decoder};
use levada_kafka::messages::{self as m, fetch, metadata, produce};
use levada_kafka::{APIS, ErrorCode, TestClient};
use levada_log::NewBatch;
use levada_model::Operation::{self, Alter, Create, Delete, Describe, Read, Write};
use levada_model::ResourceKind::{self, Cluster, Group, Topic, TransactionalId};
use levada_model::{Principal, ProducerEpoch, ProducerId, Sequence};
use uuid::Uuid;

use crate::classic::{self, GROUP};
use crate::harness::{Broker, START};
use crate::principals::subject;
use crate::records::{BY_NAME, batch, batch_with, fetch, fetch_request, produce, produce_request, waiting_fetch};
use crate::{acls, consumers, offsets, queue_admin, queues};

type Permission = (ResourceKind, Operation);

/// The requests with which a client logs in. `logins` tests them.
const OPEN: [&str; 3] = ["ApiVersions", "SaslHandshake", "SaslAuthenticate"];
const TRANSACTION: &str = "billing-1";

/// What a request does for a client with all its permissions.
#[derive(Clone, Copy, PartialEq)]
enum Effect {
    /// The request changes what [`Table::state`] has.
    Changes,
    /// The request leaves [`Table::state`] unchanged.
    Keeps,
    /// The request lists this name. Without the permission, the response has no error and omits the name.
    Lists(&'static str),
}
use Effect::{Changes, Keeps, Lists};

/// Sends each request without a login, without each of its permissions, and at last with only these.
struct Table {
    broker: Broker,
    client: TestClient,
    topic_id: Uuid,
    checked: BTreeSet<&'static str>,
}

/// A request without its type, so that the checks are compiled once.
struct Row<'a> {
    api: &'static Api,
    frame: Vec<u8>,
    needs: &'a [Permission],
    effect: Effect,
    print_response: &'a dyn Fn(BytesMut) -> String,
}

impl Table {
    async fn row<R: ApiRequest>(
        &mut self,
        version: i16,
        needs: &[Permission],
        effect: Effect,
        request: R,
    ) -> R::Response {
        let frame = TestClient::frame(version, 1, &request);
        let print_response = &|frame| format!("{:?}", response::<R>(version, frame));
        response::<R>(version, self.check(Row { api: R::API, frame, needs, effect, print_response }).await)
    }

    async fn check(&mut self, Row { api, frame, needs, effect, print_response }: Row<'_>) -> BytesMut {
        self.checked.insert(api.name);
        let before = self.state().await;
        let mut stranger = self.broker.client().await;
        stranger.send_bytes(&frame).await;
        assert_eq!(stranger.receive_frame().await, None, "{} without a login", api.name);
        assert_eq!(self.state().await, before, "{} without a login", api.name);
        for missing in needs {
            let all = ResourceKind::ALL.into_iter().flat_map(|kind| Operation::ALL.map(|operation| (kind, operation)));
            let others: Vec<_> =
                all.filter(|(kind, operation)| *kind != missing.0 || !operation.includes(missing.1)).collect();
            let (response, has_changed) = self.send(&others, &frame).await;
            let text = print_response(response);
            let is_rejected = match effect {
                Lists(name) => error_codes(&text).is_empty() && !text.contains(&format!("{name:?}")),
                _ => error_codes(&text) == [denial(missing.0)].into(),
            };
            assert!(is_rejected && !has_changed, "{} without {missing:?}: {has_changed}, {text}", api.name);
        }
        let (response, has_changed) = self.send(needs, &frame).await;
        let text = print_response(response.clone());
        let is_served = error_codes(&text).into_iter().all(|code| code == ErrorCode::ELECTION_NOT_NEEDED.0);
        assert!(is_served && has_changed == (effect == Changes), "{}: {has_changed}, {text}", api.name);
        assert!(!matches!(effect, Lists(name) if !text.contains(&format!("{name:?}"))), "{}: {text}", api.name);
        response
    }

    /// The response, and whether the state has changed.
    async fn send(&mut self, allowed: &[Permission], frame: &[u8]) -> (BytesMut, bool) {
        self.broker.allow_only("a", allowed).await;
        let before = self.state().await;
        self.client.send_bytes(frame).await;
        (self.client.receive_frame().await.expect("a response"), self.state().await != before)
    }

    /// All that requests can change.
    async fn state(&self) -> String {
        let engine = &self.broker.engine;
        let who = &Principal::operator();
        let group = &consumers::group();
        let mut topics = engine.list_topics(who, None, usize::MAX).expect("a page").topics;
        topics.retain(|topic| !topic.internal);
        let groups = engine.list_kafka_groups(who).await.expect("a list").into_iter().map(|(name, _)| name);
        let of_group = (
            engine.describe_kafka_group(who, group).await,
            engine.kafka_offsets(who, group).await,
            engine.group_session_timeout(who, group).await,
        );
        let queue = &queues::queue();
        let of_queue = (engine.describe_queue(who, queue).await, engine.queue_settings(who, queue).await);
        let transactions = engine.list_transactional_ids(who, None).await;
        let access = engine.describe_access(who);
        format!("{:?}", (topics, groups.collect::<Vec<_>>(), of_group, of_queue, transactions, access))
    }

    async fn records(&mut self) {
        let read = &[(Topic, Read)];
        self.row(BY_NAME, &[(Topic, Write)], Changes, produce_request(0, batch(&["a", "b"]))).await;
        let mut by_id = (produce_request(0, batch(&["c"])), fetch_request(&[0]));
        (by_id.0.topic_data[0].topic_id, by_id.1.topics[0].topic_id) = (self.topic_id, self.topic_id);
        self.row(13, &[(Topic, Write)], Changes, by_id.0).await;
        self.row(BY_NAME, read, Keeps, fetch_request(&[0])).await;
        self.row(18, read, Keeps, by_id.1).await;
        let topics = vec![m::list_offsets::Topic { name: "t".into(), partitions: vec![Default::default()] }];
        self.row(11, &[(Topic, Describe)], Keeps, m::list_offsets::Request { topics, ..Default::default() }).await;
        let topics = vec![m::offset_for_leader_epoch::OffsetForLeaderTopic {
            topic: "t".into(),
            partitions: vec![Default::default()],
        }];
        self.row(4, &[(Topic, Describe)], Keeps, m::offset_for_leader_epoch::Request { topics, replica_id: -1 }).await;
        let topics = vec![m::describe_producers::TopicRequest { name: "t".into(), partition_indexes: vec![0] }];
        self.row(0, read, Keeps, m::describe_producers::Request { topics }).await;
        for offset in [1, -1] {
            let partitions = vec![m::delete_records::Partition { partition_index: 0, offset }];
            let topics = vec![m::delete_records::Topic { name: "t".into(), partitions }];
            self.row(2, &[(Topic, Delete)], Changes, m::delete_records::Request { topics, timeout_ms: 0 }).await;
        }
    }

    async fn topics(&mut self) {
        let describe = &[(Topic, Describe)];
        self.row(13, describe, Lists("t"), metadata::Request::default()).await;
        self.row(13, describe, Keeps, metadata_of("t")).await;
        self.row(13, &[(Topic, Describe), (Topic, Create)], Changes, metadata_of("automatic")).await;
        self.row(0, describe, Lists("t"), m::describe_topic_partitions::Request::default()).await;
        let topics = vec![m::describe_topic_partitions::TopicRequest { name: "t".into() }];
        self.row(0, describe, Keeps, m::describe_topic_partitions::Request { topics, ..Default::default() }).await;
        for (validate_only, effect) in [(true, Keeps), (false, Changes)] {
            let new = m::create_topics::CreatableTopic {
                name: "u".into(),
                num_partitions: 1,
                replication_factor: 1,
                ..Default::default()
            };
            let request = m::create_topics::Request { topics: vec![new], validate_only, ..Default::default() };
            self.row(7, &[(Topic, Create)], effect, request).await;
        }
        let topics = vec![m::create_partitions::Topic { name: "u".into(), count: 2, assignments: None }];
        self.row(3, &[(Topic, Alter)], Changes, m::create_partitions::Request { topics, ..Default::default() }).await;
        let request = m::delete_topics::Request { topic_names: vec!["u".into()], ..Default::default() };
        self.row(5, &[(Topic, Delete)], Changes, request).await;
    }

    async fn configs(&mut self) {
        use m::{alter_configs as alter, describe_configs as describe, incremental_alter_configs as incremental};
        let settings =
            [(Topic, 2, "t", "retention.ms"), (Group, 32, GROUP, "consumer.session.timeout.ms"), (Cluster, 4, "1", "")];
        for (kind, resource_type, resource_name, key) in settings {
            let (effect, count) = if kind == Cluster { (Keeps, 0) } else { (Changes, 1) };
            let resources = vec![describe::Resource {
                resource_type,
                resource_name: resource_name.into(),
                configuration_keys: None,
            }];
            self.row(4, &[(kind, Describe)], Keeps, describe::Request { resources, ..Default::default() }).await;
            let configs = vec![alter::AlterableConfig { name: key.into(), value: Some("60000".into()) }; count];
            let resources = vec![alter::Resource { resource_type, resource_name: resource_name.into(), configs }];
            self.row(2, &[(kind, Alter)], effect, alter::Request { resources, validate_only: false }).await;
            let configs =
                vec![
                    incremental::AlterableConfig { name: key.into(), config_operation: 0, value: Some("90000".into()) };
                    count
                ];
            let resources =
                vec![incremental::AlterConfigsResource { resource_type, resource_name: resource_name.into(), configs }];
            self.row(1, &[(kind, Alter)], effect, incremental::Request { resources, validate_only: false }).await;
        }
        self.row(1, &[(Topic, Describe)], Lists("t"), m::list_config_resources::Request::default()).await;
        self.row(1, &[(Group, Describe)], Lists(GROUP), m::list_config_resources::Request::default()).await;
    }

    async fn cluster(&mut self) {
        use m::{alter_partition_reassignments as reassign, elect_leaders as elect};
        let describe = &[(Cluster, Describe)];
        let alter = &[(Cluster, Alter)];
        self.row(2, &[], Keeps, m::describe_cluster::Request::default()).await;
        self.row(5, describe, Keeps, m::describe_log_dirs::Request::default()).await;
        self.row(0, describe, Keeps, m::list_partition_reassignments::Request::default()).await;
        for topic_partitions in [None, Some(vec![elect::TopicPartitions { topic: "t".into(), partitions: vec![0] }])] {
            self.row(2, alter, Keeps, elect::Request { topic_partitions, ..Default::default() }).await;
        }
        let partitions = vec![reassign::ReassignablePartition { partition_index: 0, replicas: Some(vec![1]) }];
        let topics = vec![reassign::ReassignableTopic { name: "t".into(), partitions }];
        self.row(1, alter, Keeps, reassign::Request { topics, ..Default::default() }).await;

        let creations = vec![acls::acl("User:b", acls::TOPIC, "t", acls::READ)];
        self.row(3, alter, Changes, m::create_acls::Request { creations }).await;
        self.row(3, describe, Keeps, acls::all_acls()).await;
        for effect in [Changes, Keeps] {
            self.row(3, alter, effect, m::delete_acls::Request { filters: vec![acls::of_principal("User:b")] }).await;
        }
        self.row(0, alter, Changes, acls::set_password("b", "secret", 4_096)).await;
        self.row(0, describe, Keeps, m::describe_user_scram_credentials::Request::default()).await;
        for (validate_only, effect) in [(true, Keeps), (false, Changes)] {
            let entries = vec![acls::quota("user", Some("b"), "producer_byte_rate", 1.0)];
            self.row(1, alter, effect, m::alter_client_quotas::Request { entries, validate_only }).await;
        }
        self.row(1, describe, Keeps, m::describe_client_quotas::Request::default()).await;
    }

    async fn groups(&mut self) {
        let member = &[(Group, Read)];
        let consumer = &[(Group, Read), (Topic, Read)];
        let describe = &[(Group, Describe)];
        self.row(3, describe, Keeps, m::find_coordinator::Request { key: GROUP.into(), ..Default::default() }).await;
        let joined = self.row(3, member, Changes, classic::join("")).await;
        self.row(5, member, Changes, classic::sync(&joined)).await;
        self.row(4, member, Keeps, classic::beat(&joined)).await;
        self.row(5, describe, Lists(GROUP), m::list_groups::Request::default()).await;
        self.row(6, describe, Keeps, m::describe_groups::Request { groups: vec![GROUP.into()], ..Default::default() })
            .await;
        self.row(5, member, Changes, classic::leave(&joined.member_id, None)).await;

        self.row(9, consumer, Changes, offsets::commit(Uuid::nil(), &[(0, 1)])).await;
        self.row(9, &[(Group, Describe), (Topic, Describe)], Keeps, offsets::request(Uuid::nil(), false)).await;
        let all = m::offset_fetch::Request { group_id: GROUP.into(), ..Default::default() };
        let (response, _) = self.send(describe, &TestClient::frame(7, 1, &all)).await;
        assert_eq!(self::response::<m::offset_fetch::Request>(7, response), Default::default());
        let topics = vec![m::offset_delete::RequestTopic { name: "t".into(), partitions: vec![Default::default()] }];
        self.row(
            0,
            &[(Group, Delete), (Topic, Read)],
            Changes,
            m::offset_delete::Request { group_id: GROUP.into(), topics },
        )
        .await;
        self.row(9, consumer, Changes, offsets::commit(Uuid::nil(), &[(0, 2)])).await;
        self.row(2, &[(Group, Delete)], Changes, m::delete_groups::Request { groups_names: vec![GROUP.into()] }).await;

        self.row(
            1,
            consumer,
            Changes,
            m::consumer_group_heartbeat::Request { group_id: "new".into(), ..consumers::join() },
        )
        .await;
        let request = m::consumer_group_describe::Request { group_ids: vec!["new".into()], ..Default::default() };
        self.row(1, describe, Keeps, request).await;
    }

    async fn queues(&mut self) {
        let worker = &[(Group, Read), (Topic, Read)];
        let describe = &[(Group, Describe)];
        self.row(1, &[(Group, Alter)], Changes, queue_admin::set(&[("share.delivery.count.limit", "3")])).await;
        let dead_letters = queue_admin::set(&[("errors.deadletterqueue.topic.name", "automatic")]);
        self.row(1, &[(Group, Alter), (Topic, Write)], Changes, dead_letters).await;
        self.row(1, worker, Changes, queues::heartbeat(0)).await;
        self.row(1, describe, Keeps, queue_admin::describe_request()).await;
        self.row(5, describe, Lists(queues::QUEUE), m::list_groups::Request::default()).await;
        self.row(1, &[(Group, Describe), (Topic, Describe)], Keeps, queue_admin::offsets_request(Some(&[0]))).await;

        self.row(BY_NAME, &[(Topic, Write)], Changes, produce_request(0, batch(&["job"]))).await;
        let fetched = self.row(2, worker, Changes, queues::waiting_fetch(self.topic_id, 0)).await;
        let offset = fetched.responses[0].partitions[0].acquired_records[0].first_offset;
        // A denial for the topic uses up its epoch, so one row cannot check both permissions.
        let accept = queues::acknowledge(self.topic_id, 1, &[(offset, offset, &[queues::ACCEPT])]);
        let (denied, has_changed) = self.send(&[(Group, Read)], &TestClient::frame(2, 1, &accept)).await;
        let denied = format!("{:?}", response::<m::share_acknowledge::Request>(2, denied));
        assert_eq!((error_codes(&denied), has_changed), ([denial(Topic)].into(), false));
        let accept = m::share_acknowledge::Request { share_session_epoch: 2, ..accept };
        self.row(2, &[(Group, Read)], Keeps, m::share_acknowledge::Request { topics: Vec::new(), ..accept.clone() })
            .await;
        let accept = m::share_acknowledge::Request { share_session_epoch: 3, ..accept };
        assert!(self.send(worker, &TestClient::frame(2, 1, &accept)).await.1);

        let leave = m::share_group_heartbeat::Request { subscribed_topic_names: None, ..queues::heartbeat(-1) };
        self.row(1, &[(Group, Read)], Changes, leave).await;
        self.row(0, &[(Group, Alter), (Topic, Read)], Changes, queue_admin::alter_offsets(&[(0, offset)])).await;
        self.row(0, &[(Group, Delete), (Topic, Read)], Changes, queue_admin::delete_offsets(&["t"])).await;
        let groups_names = vec![queues::QUEUE.into()];
        self.row(2, &[(Group, Delete)], Changes, m::delete_groups::Request { groups_names }).await;
    }

    /// The last rows: the markers of a transaction change its topic after the response.
    async fn transactions(&mut self) {
        let write = (TransactionalId, Write);
        let describe = &[(TransactionalId, Describe)];
        let request = m::find_coordinator::Request {
            key_type: 1,
            coordinator_keys: vec![TRANSACTION.into()],
            ..Default::default()
        };
        self.row(6, describe, Keeps, request).await;
        self.row(5, &[], Keeps, m::init_producer_id::Request::default()).await;
        let m::init_producer_id::Response { producer_id, producer_epoch, .. } =
            self.row(4, &[write], Changes, init(TRANSACTION)).await;
        let request = m::add_partitions_to_txn::Request {
            v3_and_below_transactional_id: TRANSACTION.into(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![m::add_partitions_to_txn::Topic { name: "t".into(), partitions: vec![0] }],
        };
        self.row(3, &[write, (Topic, Write)], Changes, request).await;
        self.row(
            7,
            &[write, (Topic, Write)],
            Changes,
            produce_as(Some(TRANSACTION), (producer_id, producer_epoch), true),
        )
        .await;
        let request = m::add_offsets_to_txn::Request {
            transactional_id: TRANSACTION.into(),
            producer_id,
            producer_epoch,
            group_id: GROUP.into(),
        };
        self.row(3, &[write, (Group, Read)], Changes, request).await;
        let request = m::txn_offset_commit::Request {
            transactional_id: TRANSACTION.into(),
            group_id: GROUP.into(),
            producer_id,
            producer_epoch,
            topics: vec![m::txn_offset_commit::RequestTopic { name: "t".into(), partitions: vec![Default::default()] }],
            ..Default::default()
        };
        self.row(3, &[write, (Group, Read), (Topic, Read)], Changes, request).await;
        self.row(0, describe, Keeps, m::describe_transactions::Request { transactional_ids: vec![TRANSACTION.into()] })
            .await;
        self.row(2, describe, Lists(TRANSACTION), m::list_transactions::Request::default()).await;
        let request =
            m::end_txn::Request { transactional_id: TRANSACTION.into(), producer_id, producer_epoch, committed: true };
        self.row(3, &[write], Changes, request).await;
    }
}

fn response<R: ApiRequest>(version: i16, frame: BytesMut) -> R::Response {
    let is_flexible = R::API.is_flexible(version);
    // The header has the correlation id, and no tagged field.
    let body = frame[4 + usize::from(is_flexible)..].into();
    Decoder::new(body, version, is_flexible).read().expect("a valid response")
}

/// The errors anywhere in a printed response.
fn error_codes(text: &str) -> BTreeSet<i16> {
    let codes = text.split("ErrorCode(").filter_map(|rest| rest.split_once(')')?.0.parse().ok());
    codes.filter(|code| *code != 0).collect()
}

fn denial(kind: ResourceKind) -> i16 {
    match kind {
        Topic => 29,
        Group => 30,
        Cluster => 31,
        _ => 53,
    }
}

fn metadata_of(topic: &str) -> metadata::Request {
    let topics = Some(vec![metadata::RequestTopic { name: Some(topic.into()), ..Default::default() }]);
    metadata::Request { topics, include_topic_authorized_operations: true, ..Default::default() }
}

fn init(id: &str) -> m::init_producer_id::Request {
    m::init_producer_id::Request {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        ..Default::default()
    }
}

fn produce_as(id: Option<&str>, pair: (i64, i16), transactional: bool) -> produce::Request {
    let producer = Some((ProducerId(pair.0), ProducerEpoch(pair.1), Sequence(0)));
    let batch = batch_with(NewBatch { producer, transactional, ..NewBatch::default() }, &[("a", START.0)]);
    produce::Request { transactional_id: id.map(Into::into), ..produce_request(0, batch) }
}

/// A principal that may write to all topics, with a transactional id of its own name.
async fn producer(broker: &Broker, principal: &str) -> (TestClient, (i64, i16)) {
    let (mut client, _) = broker.user(principal, &[(Topic, Write)]).await;
    let grant = Grant::new(TransactionalId, Pattern::Literal, principal, &[Write]);
    broker.change_access(vec![AccessChange::Grant(subject(principal), grant)]).await;
    let started = client.call(&init(principal)).await;
    assert_eq!(started.error_code, ErrorCode::NONE);
    (client, (started.producer_id, started.producer_epoch))
}

async fn start() -> Broker {
    let broker = classic::start().await;
    broker.create_topic("t", 1).await;
    broker
}

#[tokio::test]
async fn every_request_needs_a_login_and_each_of_its_permissions() {
    let broker = Broker::start_with(|options| {
        (options.auto_create_topics, options.groups.rebalance_interval) = (true, std::time::Duration::ZERO);
    })
    .await;
    let topic_id = broker.create_topic("t", 1).await;
    let (client, _) = broker.user("a", &[]).await;
    let mut table = Table { broker, client, topic_id, checked: OPEN.into() };
    table.records().await;
    table.topics().await;
    table.configs().await;
    table.cluster().await;
    table.groups().await;
    table.queues().await;
    table.transactions().await;
    assert_eq!(table.checked, APIS.iter().map(|api| api.name).collect(), "every request has a row");
}

#[tokio::test]
async fn metadata_is_the_same_for_a_hidden_topic_and_a_missing_one_and_names_the_allowed_operations() {
    let broker = start().await;
    let (mut client, _) = broker.user("a", &[(Group, Describe)]).await;
    for topic in ["t", "missing"] {
        let error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
        let expected = metadata::ResponseTopic { error_code, name: Some(topic.into()), ..Default::default() };
        assert_eq!(client.call(&metadata_of(topic)).await.topics, [expected]);
    }
    // The first step of a join makes no call of the engine.
    assert_eq!(client.call(&classic::join("")).await.error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    broker.allow_only("a", &[(Topic, Write)]).await;
    let request = metadata::Request { include_cluster_authorized_operations: true, ..metadata_of("t") };
    let response = client.call_in(10, &request).await;
    // Write, Describe and DescribeConfigs; IdempotentWrite.
    assert_eq!(response.topics[0].topic_authorized_operations, 1 << 4 | 1 << 8 | 1 << 10);
    assert_eq!(response.cluster_authorized_operations, 1 << 12);
}

#[tokio::test]
async fn a_waiting_fetch_that_loses_its_permission_gets_the_error_and_keeps_its_connection() {
    let broker = start().await;
    let (mut client, _) = broker.user("a", &[(Topic, Read)]).await;
    let sent = client.send(BY_NAME, &waiting_fetch(&[0], 1)).await;
    broker.wait_for_metric("requests_total{api=\"Fetch\"} 1").await;
    broker.allow_only("a", &[(Topic, Write)]).await;
    assert_eq!(client.receive(sent).await.responses[0].partitions[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(produce(&mut client, &produce_request(0, batch(&["a"]))).await.error_code, ErrorCode::NONE);
}

/// Kafka CVE-2018-1288.
#[tokio::test]
async fn a_client_that_names_a_replica_is_a_consumer() {
    let broker = start().await;
    let (mut writer, pair) = producer(&broker, "writer").await;
    assert_eq!(produce(&mut writer, &produce_as(Some("writer"), pair, true)).await.error_code, ErrorCode::NONE);
    let (mut client, _) = broker.user("a", &Operation::ALL.map(|operation| (Cluster, operation))).await;
    let request = fetch::Request { replica_id: 1, isolation_level: 1, ..fetch_request(&[0]) };
    assert_eq!(fetch(&mut client, &request).await[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    broker.allow_only("a", &[(Topic, Read)]).await;
    // A follower would get the batch of the open transaction.
    let read = fetch(&mut client, &request).await.remove(0);
    assert_eq!((read.error_code, read.high_watermark, read.records.0.concat().len()), (ErrorCode::NONE, 1, 0));
    // LeaderAndIsr, WriteTxnMarkers and AlterPartition, which Kafka's brokers send to each other.
    assert!(APIS.iter().all(|api| ![4, 27, 56].contains(&api.key)));
}

/// kafka-rest#525.
#[tokio::test]
async fn each_connection_has_its_own_principal() {
    let broker = start().await;
    let (mut writer, _) = broker.user("writer", &[(Topic, Write)]).await;
    let (mut reader, _) = broker.user("reader", &[(Topic, Read)]).await;
    let none = ErrorCode::NONE;
    let denied = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
    for (client, expected) in [(&mut writer, (none, denied)), (&mut reader, (denied, none))] {
        let produced = produce(client, &produce_request(0, batch(&["a"]))).await.error_code;
        assert_eq!((produced, fetch(client, &fetch_request(&[0])).await[0].error_code), expected);
    }
}

/// Kafka CVE-2018-17196.
#[tokio::test]
async fn no_produce_writes_into_the_transaction_of_another_principal() {
    let broker = start().await;
    let (mut owner, pair) = producer(&broker, "owner").await;
    let (mut other, _) = producer(&broker, "other").await;
    let denied = produce(&mut other, &produce_as(Some("owner"), pair, true)).await;
    assert_eq!(denied.error_code, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    // The owner's producer id, with a request or a batch that hides its transactional id.
    for (id, transactional) in
        [(None, true), (None, false), (Some("owner"), false), (Some("other"), true), (Some("other"), false)]
    {
        let result = produce(&mut other, &produce_as(id, pair, transactional)).await;
        assert_ne!(result.error_code, ErrorCode::NONE, "{id:?} {transactional}");
    }
    let stored = produce(&mut owner, &produce_as(Some("owner"), pair, true)).await;
    assert_eq!((stored.error_code, stored.base_offset), (ErrorCode::NONE, 0));
}

/// Pulsar CVE-2026-105931.
#[tokio::test]
async fn a_client_lists_only_its_own_transactional_ids() {
    let broker = start().await;
    let _ = producer(&broker, "other").await;
    let (mut client, _) = producer(&broker, "own").await;
    let listed = client.call(&m::list_transactions::Request::default()).await.transaction_states;
    assert_eq!(listed.iter().map(|state| state.transactional_id.as_str()).collect::<Vec<_>>(), ["own"]);
}

/// NATS CVE-2026-33215.
#[tokio::test]
async fn no_client_acts_for_the_member_of_another_principal() {
    let broker = start().await;
    let (mut owner, _) = broker.user("a", &[(Group, Read)]).await;
    let (mut other, _) = broker.user("b", &[(Group, Read)]).await;
    let join = m::join_group::Request { group_instance_id: Some("pod-1".into()), ..classic::join("") };
    let joined = owner.call(&join).await;
    owner.call(&classic::sync(&joined)).await;
    let codes = [
        other.call(&join).await.error_code,
        other.call(&classic::beat(&joined)).await.error_code,
        other.call(&classic::leave(&joined.member_id, None)).await.error_code,
        other.call(&classic::leave("", Some("pod-1"))).await.error_code,
    ];
    assert_eq!(codes, [ErrorCode::GROUP_AUTHORIZATION_FAILED; 4]);
    assert_eq!(owner.call(&classic::beat(&joined)).await.error_code, ErrorCode::NONE);
}
