//! The workers of share groups: their heartbeats, sessions, fetches and acknowledgements. Their topic is `t`.

use levada_kafka::messages::{share_acknowledge, share_fetch, share_group_heartbeat};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::Operation::{Read, Write};
use levada_model::ResourceKind::{Group, Topic};
use levada_model::{GroupName, limits};
use uuid::Uuid;

use crate::classic::pass;
use crate::consumers;
use crate::harness::{Broker, me};
use crate::queue_admin::set;
use crate::records::{self, batch, store};

pub(crate) const QUEUE: &str = "jobs";
const GAP: i8 = 0;
pub(crate) const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;
const RECORD_LIMIT: i8 = 1;
const LOCK_MS: i64 = 30_000;

/// The first and the last offset, and the types.
type Acknowledgement<'a> = (i64, i64, &'a [i8]);

/// A connection that counts the epochs of its session. It uses partition 0.
pub(crate) struct Worker {
    pub(crate) client: TestClient,
    member: Option<String>,
    topic: Uuid,
    epoch: i32,
}

impl Worker {
    pub(crate) async fn connect(broker: &Broker, topic: Uuid) -> Self {
        Self { client: broker.client().await, member: Some("member".into()), topic, epoch: 0 }
    }

    async fn other_member(broker: &Broker, topic: Uuid) -> Self {
        Self { member: Some("other".into()), ..Self::connect(broker, topic).await }
    }

    /// Waits for records, and returns their [`outline`]. With a limit it uses the mode `record_limit`.
    pub(crate) async fn receive(&mut self, limit: Option<i32>) -> String {
        let mut request = waiting_fetch(self.topic, self.next_epoch());
        request.member_id.clone_from(&self.member);
        if let Some(limit) = limit {
            (request.share_acquire_mode, request.max_records) = (RECORD_LIMIT, limit);
        }
        outline(&self.client.call(&request).await)
    }

    pub(crate) async fn acknowledge(&mut self, batches: &[Acknowledgement<'_>]) -> ErrorCode {
        let mut request = acknowledge(self.topic, self.next_epoch(), batches);
        request.member_id.clone_from(&self.member);
        let response = self.client.call(&request).await;
        assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
        response.responses[0].partitions[0].error_code
    }

    fn next_epoch(&mut self) -> i32 {
        self.epoch += 1;
        self.epoch - 1
    }
}

pub(crate) fn queue() -> GroupName {
    GroupName::new(QUEUE).expect("a name")
}

pub(crate) fn heartbeat(member_epoch: i32) -> share_group_heartbeat::Request {
    share_group_heartbeat::Request {
        group_id: QUEUE.into(),
        member_id: "member".into(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: (member_epoch == 0).then(|| vec!["t".into()]),
    }
}

/// A fetch of partition 0 that does not wait.
pub(crate) fn fetch(topic_id: Uuid, share_session_epoch: i32) -> share_fetch::Request {
    share_fetch::Request {
        group_id: Some(QUEUE.into()),
        member_id: Some("member".into()),
        share_session_epoch,
        max_records: 500,
        topics: vec![share_fetch::FetchTopic { topic_id, partitions: vec![Default::default()] }],
        ..Default::default()
    }
}

pub(crate) fn waiting_fetch(topic_id: Uuid, epoch: i32) -> share_fetch::Request {
    share_fetch::Request { max_wait_ms: i32::MAX, ..fetch(topic_id, epoch) }
}

pub(crate) fn acknowledge(topic_id: Uuid, epoch: i32, batches: &[Acknowledgement<'_>]) -> share_acknowledge::Request {
    let is_renew_ack = batches.iter().any(|(.., types)| types.contains(&RENEW));
    let batches = batches.iter().map(|&(first_offset, last_offset, types)| share_acknowledge::AcknowledgementBatch {
        first_offset,
        last_offset,
        acknowledge_types: types.into(),
    });
    let partition =
        share_acknowledge::AcknowledgePartition { partition_index: 0, acknowledgement_batches: batches.collect() };
    share_acknowledge::Request {
        group_id: Some(QUEUE.into()),
        member_id: Some("member".into()),
        share_session_epoch: epoch,
        is_renew_ack,
        topics: vec![share_acknowledge::AcknowledgeTopic { topic_id, partitions: vec![partition] }],
    }
}

/// A queue with one member. Partition 0 of its topic has these batches, and partition 1 has none.
pub(crate) async fn start(batches: &[&[&str]]) -> (Broker, Uuid, Worker) {
    let broker = Broker::start().await;
    let topic = broker.create_topic("t", 2).await;
    let mut worker = Worker::connect(&broker, topic).await;
    assert_eq!(worker.client.call(&heartbeat(0)).await.error_code, ErrorCode::NONE);
    for texts in batches {
        store(&mut worker.client, 0, batch(texts)).await;
    }
    (broker, topic, worker)
}

/// Each acquired range as `FIRST-LAST#DELIVERY`.
fn outline(response: &share_fetch::Response) -> String {
    assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
    let ranges = response.responses.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| {
        assert_eq!((partition.error_code, partition.acknowledge_error_code), (ErrorCode::NONE, ErrorCode::NONE));
        &partition.acquired_records
    });
    let ranges = ranges.map(|range| format!("{}-{}#{}", range.first_offset, range.last_offset, range.delivery_count));
    ranges.collect::<Vec<_>>().join(" ")
}

fn with_accept(mut request: share_fetch::Request, first_offset: i64, last_offset: i64) -> share_fetch::Request {
    let batch = share_fetch::AcknowledgementBatch { first_offset, last_offset, acknowledge_types: vec![ACCEPT] };
    request.topics[0].partitions[0].acknowledgement_batches.push(batch);
    request
}

/// The numbers of unfinished, locked and dead-lettered records.
async fn counts(broker: &Broker) -> (u64, u64, u64) {
    let queue = broker.engine.describe_queue(&me(), &queue()).await.expect("a queue");
    (queue.lag, queue.locked, queue.dead_letters)
}

#[tokio::test]
async fn each_member_gets_all_partitions_and_a_new_queue_starts_where_its_setting_says() {
    for (reset, expected) in [("latest", "1-1#1"), ("earliest", "0-0#1")] {
        let broker = Broker::start().await;
        let topic_id = broker.create_topic("t", 2).await;
        let mut worker = Worker::connect(&broker, topic_id).await;
        store(&mut worker.client, 0, batch(&["old"])).await;
        worker.client.call(&set(&[("share.auto.offset.reset", reset), ("share.heartbeat.interval.ms", "700")])).await;
        for member_id in ["first", "second"] {
            let join = share_group_heartbeat::Request { member_id: member_id.into(), ..heartbeat(0) };
            let joined = worker.client.call(&join).await;
            let all = share_group_heartbeat::TopicPartitions { topic_id, partitions: vec![0, 1] };
            assert_eq!(joined.assignment.map(|assignment| assignment.topic_partitions), Some(vec![all]));
            assert_eq!((joined.heartbeat_interval_ms, joined.member_id.as_deref()), (700, Some(member_id)));
        }
        store(&mut worker.client, 0, batch(&["new"])).await;
        assert_eq!(worker.receive(Some(1)).await, expected);
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_fetch_reads_only_the_batches_of_its_locks_and_sends_large_ones_from_their_file() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let broker = Broker::start_on_disk(dir.path());
    let topic = broker.create_topic("t", 1).await;
    let mut worker = Worker::connect(&broker, topic).await;
    assert_eq!(worker.client.call(&heartbeat(0)).await.error_code, ErrorCode::NONE);
    let small = batch(&["a", "b"]);
    let large = batch(&[&"a".repeat(50_000), "b"]);
    for stored in [&small, &small, &small, &large, &large, &large] {
        store(&mut worker.client, 0, stored.clone()).await;
    }
    // The first fetch also reads the outline.
    assert_eq!(worker.receive(Some(2)).await, "0-1#1");

    for (max_records, acquired, batches, read_bytes, mapped_bytes) in [
        (2, "2-3#1", "2-3", small.len(), 0),
        (2, "4-5#1", "4-5", small.len(), 0),
        (1, "6-6#1", "6-7", large.len(), large.len()),
        (2, "7-8#1", "6-7, 8-9", 2 * large.len(), 2 * large.len()),
    ] {
        let before = broker.engine.stats();
        let request = waiting_fetch(topic, worker.next_epoch());
        let request = share_fetch::Request { share_acquire_mode: RECORD_LIMIT, max_records, ..request };
        let response = worker.client.call(&request).await;
        let after = broker.engine.stats();
        let records = response.responses[0].partitions[0].records.clone();
        let sent = records::outline(&levada_kafka::messages::fetch::PartitionData { records, ..Default::default() });
        assert_eq!((outline(&response).as_str(), sent.as_str()), (acquired, batches));
        let counted = (after.read_bytes - before.read_bytes, after.mapped_bytes - before.mapped_bytes);
        assert_eq!(counted, (read_bytes as u64, mapped_bytes as u64), "{acquired}");
    }
}

#[tokio::test]
async fn an_invalid_heartbeat_and_one_for_a_consumer_group_are_rejected() {
    let (_broker, _, Worker { mut client, .. }) = start(&[]).await;
    client.call(&consumers::join()).await;
    for (request, code) in [
        (heartbeat(-2), ErrorCode::INVALID_REQUEST),
        (share_group_heartbeat::Request { subscribed_topic_names: None, ..heartbeat(0) }, ErrorCode::INVALID_REQUEST),
        (share_group_heartbeat::Request { member_id: String::new(), ..heartbeat(0) }, ErrorCode::INVALID_REQUEST),
        (share_group_heartbeat::Request { member_id: "other".into(), ..heartbeat(1) }, ErrorCode::UNKNOWN_MEMBER_ID),
        (heartbeat(99), ErrorCode::FENCED_MEMBER_EPOCH),
        (
            share_group_heartbeat::Request { group_id: consumers::group().into(), ..heartbeat(0) },
            ErrorCode::GROUP_ID_NOT_FOUND,
        ),
    ] {
        assert_eq!(client.call(&request).await.error_code, code, "{request:?}");
    }
    let into_queue =
        levada_kafka::messages::consumer_group_heartbeat::Request { group_id: QUEUE.into(), ..consumers::join() };
    assert_eq!(client.call(&into_queue).await.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
}

#[tokio::test]
async fn both_acquire_modes_return_whole_batches_and_only_one_locks_them_whole() {
    let (_broker, topic, mut worker) = start(&[&["a", "b", "c"], &["d", "e", "f"]]).await;
    let two = share_fetch::Request { max_records: 2, ..waiting_fetch(topic, 0) };
    let whole = worker.client.call_in(1, &two).await;
    let exact = share_fetch::Request { share_acquire_mode: RECORD_LIMIT, share_session_epoch: 1, ..two };
    let exact = worker.client.call(&exact).await;
    assert_eq!([outline(&whole), outline(&exact)], ["0-2#1", "3-4#1"]);
    for response in [whole, exact] {
        assert_eq!(response.responses[0].partitions[0].records.0.concat().len(), batch(&["a", "b", "c"]).len());
        assert_eq!(i64::from(response.acquisition_lock_timeout_ms), LOCK_MS);
    }
}

#[tokio::test]
async fn each_offset_of_a_batch_can_have_its_own_type() {
    let (broker, _, mut worker) = start(&[&["a", "b", "c", "d", "e", "f"]]).await;
    assert_eq!(worker.receive(None).await, "0-5#1");
    let batches: &[Acknowledgement<'_>] = &[(0, 3, &[ACCEPT, RELEASE, RELEASE, GAP]), (4, 4, &[REJECT])];
    assert_eq!(worker.acknowledge(batches).await, ErrorCode::NONE);
    assert_eq!(worker.receive(None).await, "1-2#2");
    levada_harness::patiently("the dead letter is stored", async || counts(&broker).await == (3, 3, 1)).await;
}

#[tokio::test]
async fn an_invalid_acknowledgement_or_one_missing_lock_changes_nothing_in_its_partition() {
    let (broker, topic, mut worker) = start(&[&["a", "b", "c"]]).await;
    assert_eq!(worker.receive(Some(2)).await, "0-1#1");
    let mut other = Worker::other_member(&broker, topic).await;
    assert_eq!(other.receive(None).await, "2-2#1");
    let invalid: [Acknowledgement<'_>; 7] = [
        (0, 1, &[ACCEPT]),
        (2, 1, &[ACCEPT]),
        (-1, 1, &[ACCEPT]),
        (1, i64::MAX, &[ACCEPT]),
        (1, 1, &[]),
        (1, 3, &[ACCEPT, ACCEPT]),
        (1, 1, &[5]),
    ];
    for batch in invalid {
        assert_eq!(worker.acknowledge(&[(0, 0, &[ACCEPT]), batch]).await, ErrorCode::INVALID_REQUEST, "{batch:?}");
    }
    for last in [2, i64::MAX - 1] {
        assert_eq!(worker.acknowledge(&[(0, last, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);
    }
    let renew = acknowledge(topic, worker.next_epoch(), &[(0, 0, &[RENEW])]);
    let in_version_1 = worker.client.call_in(1, &renew).await;
    assert_eq!(in_version_1.responses[0].partitions[0].error_code, ErrorCode::INVALID_REQUEST);
    assert_eq!(counts(&broker).await, (3, 3, 0));
}

#[tokio::test]
async fn a_renewed_lock_outlasts_the_others_and_a_renewal_fetches_nothing() {
    let (broker, topic, mut worker) = start(&[&["a", "b"]]).await;
    assert_eq!(worker.receive(None).await, "0-1#1");
    pass(&broker, LOCK_MS - 1).await;
    assert_eq!(worker.acknowledge(&[(0, 0, &[RENEW])]).await, ErrorCode::NONE);
    pass(&broker, 2).await;
    let renewal = share_fetch::Request { is_renew_ack: true, ..waiting_fetch(topic, worker.next_epoch()) };
    assert_eq!(outline(&worker.client.call(&renewal).await), "");
    assert_eq!(worker.acknowledge(&[(1, 1, &[ACCEPT])]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(worker.receive(None).await, "1-1#2");

    worker.client.call(&set(&[("share.renew.acknowledge.enable", "false")])).await;
    assert_eq!(worker.acknowledge(&[(0, 0, &[RENEW])]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(worker.acknowledge(&[(0, 1, &[ACCEPT])]).await, ErrorCode::NONE);
}

#[tokio::test]
async fn a_fetch_stores_its_acknowledgements_before_it_waits() {
    let (broker, topic, mut worker) = start(&[&["a", "b"]]).await;
    worker.client.call(&set(&[("share.partition.max.record.locks", "2")])).await;
    assert_eq!(worker.receive(None).await, "0-1#1");
    store(&mut worker.client, 0, batch(&["c"])).await;
    // The partition has no free lock until the accept is stored.
    let response = worker.client.call(&with_accept(waiting_fetch(topic, 1), 0, 1)).await;
    assert_eq!((outline(&response), counts(&broker).await), ("2-2#1".into(), (1, 1, 0)));
}

#[tokio::test]
async fn a_session_keeps_its_partitions_until_the_client_forgets_them() {
    let (broker, topic_id, mut worker) = start(&[]).await;
    assert_eq!(outline(&worker.client.call(&fetch(topic_id, 0)).await), "");
    let sent = worker.client.send(2, &share_fetch::Request { topics: Vec::new(), ..waiting_fetch(topic_id, 1) }).await;
    let mut producer = broker.client().await;
    store(&mut producer, 0, batch(&["a"])).await;
    assert_eq!(outline(&worker.client.receive(sent).await), "0-0#1");

    store(&mut producer, 0, batch(&["b"])).await;
    store(&mut producer, 1, batch(&["c", "d"])).await;
    let mut request = with_accept(waiting_fetch(topic_id, 2), 0, 0);
    request.topics[0].partitions.push(share_fetch::FetchPartition { partition_index: 1, ..Default::default() });
    request.forgotten_topics_data.push(share_fetch::ForgottenTopic { topic_id, partitions: vec![0] });
    assert_eq!((outline(&worker.client.call(&request).await), counts(&broker).await), ("0-1#1".into(), (3, 2, 0)));
}

#[tokio::test]
async fn closing_a_session_or_the_connection_that_opened_it_expires_its_locks() {
    let (broker, topic, mut worker) = start(&[&["a", "b"]]).await;
    assert_eq!(worker.receive(None).await, "0-1#1");
    let closed = worker.client.call(&with_accept(waiting_fetch(topic, -1), 0, 0)).await;
    assert_eq!(outline(&closed), "");
    let mut other = Worker::connect(&broker, topic).await;
    assert_eq!(other.receive(None).await, "1-1#2");
    other.client.send(2, &waiting_fetch(topic, 1)).await;
    broker.wait_for_metric("requests_total{api=\"ShareFetch\"} 4").await;
    drop(other);
    assert_eq!(Worker::other_member(&broker, topic).await.receive(None).await, "1-1#3");
}

#[tokio::test]
async fn another_connection_continues_and_closes_a_session() {
    let (broker, topic, mut first) = start(&[&["a"], &["b"], &["c"]]).await;
    assert_eq!(first.receive(Some(1)).await, "0-0#1");
    let mut second = Worker { epoch: 1, ..Worker::connect(&broker, topic).await };
    assert_eq!(second.acknowledge(&[(0, 0, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(second.receive(None).await, "1-2#1");
    for kind in [RELEASE, RENEW] {
        assert_eq!(second.acknowledge(&[(0, 0, &[kind])]).await, ErrorCode::INVALID_RECORD_STATE);
    }
    let waiting = first.client.send(2, &waiting_fetch(topic, second.next_epoch())).await;
    broker.wait_for_metric("requests_total{api=\"ShareFetch\"} 3").await;
    drop(second);

    let mut third = Worker { epoch: -1, ..Worker::connect(&broker, topic).await };
    assert_eq!(third.acknowledge(&[(1, 1, &[ACCEPT])]).await, ErrorCode::NONE);
    assert_eq!(first.client.receive(waiting).await.error_code, ErrorCode::SHARE_SESSION_NOT_FOUND);
    assert_eq!(third.receive(None).await, "2-2#2");
}

#[tokio::test]
async fn a_new_session_keeps_the_locks_of_its_member_and_outlasts_the_connection_of_the_old_one() {
    let (broker, topic, mut old) = start(&[&["a"], &["b"], &["c"], &["d"]]).await;
    for expected in ["0-0#1", "1-1#1"] {
        old.epoch = 0;
        assert_eq!(old.receive(Some(1)).await, expected);
    }
    let mut new = Worker::connect(&broker, topic).await;
    assert_eq!(new.receive(Some(1)).await, "2-2#1");
    // The end of this member's lock shows that the connection has ended.
    let mut witness = Worker { member: Some("other".into()), epoch: 0, ..old };
    assert_eq!(witness.receive(None).await, "3-3#1");
    drop(witness);
    assert_eq!(new.receive(None).await, "3-3#2");
    assert_eq!(new.acknowledge(&[(0, 3, &[RENEW])]).await, ErrorCode::NONE);
}

#[tokio::test]
async fn another_principal_neither_finds_nor_replaces_a_session() {
    let (broker, topic, _) = start(&[]).await;
    let (mut owner, _) = broker.user("a", &[(Group, Read), (Topic, Read)]).await;
    let (mut stranger, _) = broker.user("b", &[(Group, Read), (Topic, Read)]).await;
    assert_eq!(owner.call(&fetch(topic, 0)).await.error_code, ErrorCode::NONE);
    assert_eq!(owner.call(&fetch(topic, 1)).await.error_code, ErrorCode::NONE);
    for epoch in [2, -1] {
        assert_eq!(stranger.call(&fetch(topic, epoch)).await.error_code, ErrorCode::SHARE_SESSION_NOT_FOUND);
    }
    assert_eq!(stranger.call(&fetch(topic, 0)).await.error_code, ErrorCode::NONE);
    assert_eq!(owner.call(&fetch(topic, 2)).await.error_code, ErrorCode::NONE);
}

#[tokio::test]
async fn a_connection_opens_a_limited_number_of_sessions() {
    let (_broker, topic, Worker { mut client, .. }) = start(&[]).await;
    let most = limits::KAFKA_SHARE_SESSIONS_MAX;
    let accepted = (0..most).map(|member| (member, 0, ErrorCode::NONE));
    let refused = (most, 0, ErrorCode::SHARE_SESSION_LIMIT_REACHED);
    for (member, epoch, code) in accepted.chain([refused, (0, -1, ErrorCode::NONE), (most, 0, ErrorCode::NONE)]) {
        let request = share_fetch::Request { member_id: Some(member.to_string()), ..fetch(topic, epoch) };
        assert_eq!(client.call(&request).await.error_code, code, "{member}");
    }
}

#[tokio::test]
async fn a_request_that_does_not_fit_its_session_is_rejected_and_changes_nothing() {
    let (_broker, topic, mut worker) = start(&[&["a"]]).await;
    assert_eq!(worker.receive(None).await, "0-0#1");
    let partitions = (0..=limits::PARTITIONS_MAX.cast_signed())
        .map(|partition_index| share_fetch::FetchPartition { partition_index, ..Default::default() });
    let too_many = vec![share_fetch::FetchTopic { topic_id: topic, partitions: partitions.collect() }];
    let other = Some("other".to_owned());
    for (request, code) in [
        (fetch(topic, 2), ErrorCode::INVALID_SHARE_SESSION_EPOCH),
        (share_fetch::Request { group_id: other.clone(), ..fetch(topic, 1) }, ErrorCode::SHARE_SESSION_NOT_FOUND),
        (share_fetch::Request { member_id: other, ..fetch(topic, 1) }, ErrorCode::SHARE_SESSION_NOT_FOUND),
        (share_fetch::Request { member_id: None, ..fetch(topic, 1) }, ErrorCode::INVALID_REQUEST),
        (share_fetch::Request { share_acquire_mode: 2, ..fetch(topic, 1) }, ErrorCode::INVALID_REQUEST),
        (share_fetch::Request { topics: too_many, ..fetch(topic, 1) }, ErrorCode::INVALID_REQUEST),
    ] {
        assert_eq!(worker.client.call(&request).await.error_code, code);
    }
    assert_eq!(worker.acknowledge(&[(0, 0, &[RENEW])]).await, ErrorCode::NONE);
    let mut client = worker.client;
    assert_eq!(client.call(&acknowledge(topic, 0, &[])).await.error_code, ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    let unknown = client.call(&fetch(Uuid::max(), 0)).await;
    assert_eq!(unknown.responses[0].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[tokio::test]
async fn a_waiting_fetch_that_loses_its_permission_gets_no_record() {
    let (broker, topic, _) = start(&[]).await;
    let (mut client, _) = broker.user("a", &[(Group, Read), (Topic, Read)]).await;
    let (mut producer, _) = broker.user("b", &[(Topic, Write)]).await;
    let sent = client.send(2, &waiting_fetch(topic, 0)).await;
    broker.wait_for_metric("requests_total{api=\"ShareFetch\"} 1").await;
    broker.allow_only("a", &[(Group, Read)]).await;
    store(&mut producer, 0, batch(&["secret"])).await;
    assert_eq!(client.receive(sent).await.responses[0].partitions[0].records.0.concat().len(), 0);
    let next = client.call(&waiting_fetch(topic, 1)).await;
    assert_eq!(next.responses[0].partitions[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
}
