//! Transactions of clients that follow KIP-890, and of older ones.

use std::time::Duration;

use bytes::BytesMut;
use levada_engine::TransactionOutcome;
use levada_kafka::messages::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn, fetch,
    init_producer_id, list_transactions, produce, txn_offset_commit,
};
use levada_kafka::{ErrorCode, TestClient};
use levada_log::{BatchBuf, BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, Principal, ProducerEpoch, ProducerId, Record, Sequence, Timestamp};

use crate::classic::{self, GROUP, pass};
use crate::harness::Broker;
use crate::offsets;

const ID: &str = "billing-1";
const TIMEOUT_MS: i32 = 5_000;
const NONE: ErrorCode = ErrorCode::NONE;

/// A producer to partition 0 of `t`. Each record has a number as its timestamp.
struct Producer {
    client: TestClient,
    is_older: bool,
    pair: (i64, i16),
    sequence: i32,
}

impl Producer {
    async fn start(broker: &Broker, is_older: bool) -> Self {
        let mut producer = Self { client: broker.client().await, is_older, pair: (-1, -1), sequence: 0 };
        assert_eq!(producer.init(5).await, NONE);
        producer
    }

    async fn init(&mut self, version: i16) -> ErrorCode {
        let (producer_id, producer_epoch) = self.pair;
        let request = init_producer_id::Request {
            transactional_id: Some(ID.into()),
            transaction_timeout_ms: TIMEOUT_MS,
            producer_id,
            producer_epoch,
        };
        let response = self.client.call_in(version, &request).await;
        if response.error_code == NONE {
            (self.pair, self.sequence) = ((response.producer_id, response.producer_epoch), 0);
        }
        response.error_code
    }

    async fn add(&mut self, version: i16, partitions: &[i32]) -> Vec<ErrorCode> {
        let request = add_partitions_to_txn::Request {
            v3_and_below_transactional_id: ID.into(),
            v3_and_below_producer_id: self.pair.0,
            v3_and_below_producer_epoch: self.pair.1,
            v3_and_below_topics: vec![add_partitions_to_txn::Topic {
                name: "t".into(),
                partitions: partitions.to_vec(),
            }],
        };
        let topic = self.client.call_in(version, &request).await.results_by_topic_v3_and_below.remove(0);
        topic.results_by_partition.iter().map(|partition| partition.partition_error_code).collect()
    }

    async fn produce(&mut self, sequence: i32, number: i64) -> ErrorCode {
        let producer = Some((ProducerId(self.pair.0), ProducerEpoch(self.pair.1), Sequence(sequence)));
        let mut batch = BatchBuilder::new(NewBatch { producer, transactional: true, ..NewBatch::default() }, 0);
        batch.push(Timestamp(number), &Record::default());
        let batch = batch.finish().expect("no compression").stamp(Offset(0), LeaderEpoch(-1));
        let partition_data = vec![produce::PartitionProduceData { index: 0, records: Some(batch.bytes()[..].into()) }];
        let topic_data = vec![produce::TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
        let request = produce::Request { transactional_id: Some(ID.into()), acks: -1, timeout_ms: 120_000, topic_data };
        self.client.call_in(if self.is_older { 7 } else { 12 }, &request).await.responses[0].partition_responses[0]
            .error_code
    }

    /// Stores a record, as a correct client does.
    async fn send(&mut self, number: i64) {
        if self.is_older {
            assert_eq!(self.add(3, &[0]).await, [NONE]);
        }
        assert_eq!(self.produce(self.sequence, number).await, NONE);
        self.sequence += 1;
    }

    async fn add_group(&mut self) {
        let request = add_offsets_to_txn::Request {
            transactional_id: ID.into(),
            producer_id: self.pair.0,
            producer_epoch: self.pair.1,
            group_id: GROUP.into(),
        };
        assert_eq!(self.client.call(&request).await.error_code, NONE);
    }

    async fn commit_offset(&mut self, member_id: &str, generation_id: i32, committed_offset: i64) -> ErrorCode {
        let partitions = vec![txn_offset_commit::RequestPartition { committed_offset, ..Default::default() }];
        let request = txn_offset_commit::Request {
            transactional_id: ID.into(),
            group_id: GROUP.into(),
            producer_id: self.pair.0,
            producer_epoch: self.pair.1,
            generation_id,
            member_id: member_id.into(),
            group_instance_id: None,
            topics: vec![txn_offset_commit::RequestTopic { name: "t".into(), partitions }],
        };
        self.client.call_in(if self.is_older { 3 } else { 5 }, &request).await.topics[0].partitions[0].error_code
    }

    async fn end(&mut self, committed: bool) -> ErrorCode {
        let request = end_txn::Request {
            transactional_id: ID.into(),
            producer_id: self.pair.0,
            producer_epoch: self.pair.1,
            committed,
        };
        let response = self.client.call_in(if self.is_older { 4 } else { 5 }, &request).await;
        if !self.is_older && response.error_code == NONE {
            (self.pair, self.sequence) = ((response.producer_id, response.producer_epoch), 0);
        }
        response.error_code
    }
}

async fn start() -> Broker {
    let broker = classic::start().await;
    broker.create_topic_with("t", 2, serde_json::json!({ "retention.ms": -1 })).await;
    broker
}

/// The numbers of the committed records. No transaction may be open.
async fn committed(broker: &Broker) -> Vec<i64> {
    let mut client = broker.client().await;
    let mut numbers = Vec::new();
    let mut fetch_offset = 0;
    loop {
        let partitions = vec![fetch::Partition { fetch_offset, partition_max_bytes: 1 << 20, ..Default::default() }];
        let topics = vec![fetch::Topic { topic: "t".into(), partitions, ..Default::default() }];
        let response = client.call_in(12, &fetch::Request { isolation_level: 1, topics, ..Default::default() }).await;
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.error_code, partition.last_stable_offset), (NONE, partition.high_watermark));
        let mut bytes = BytesMut::from(&partition.records.0.concat()[..]);
        if bytes.is_empty() {
            return numbers;
        }
        while !bytes.is_empty() {
            let header = *BatchBuf::parse(&mut bytes).expect("a valid batch").header();
            if !header.is_control() {
                numbers.push(header.max_timestamp.0);
            }
            fetch_offset = header.next_offset().0.cast_signed();
        }
    }
}

#[tokio::test]
async fn a_producer_commits_and_aborts_transactions_in_a_row_across_restarts_and_retries() {
    for is_older in [false, true] {
        let mut broker = start().await;
        let mut producer = Producer::start(&broker, is_older).await;
        for number in 1..=5 {
            producer.send(number).await;
            if number == 2 {
                broker = broker.restart().await;
                producer.client = broker.client().await;
            }
            assert_eq!(producer.produce(producer.sequence - 1, number).await, NONE, "a retry");
            let pair = producer.pair;
            assert_eq!(producer.end(number != 4).await, NONE);
            if number == 3 {
                broker = broker.restart().await;
                producer.client = broker.client().await;
            }
            producer.pair = pair;
            assert_eq!(producer.end(number != 4).await, NONE, "a retry");
        }
        assert_eq!(committed(&broker).await, [1, 2, 3, 5]);
    }
}

#[tokio::test]
async fn a_second_producer_aborts_the_transaction_of_the_first_and_fences_it() {
    for is_older in [false, true] {
        let broker = start().await;
        let mut first = Producer::start(&broker, is_older).await;
        first.send(1).await;
        let mut second = Producer::start(&broker, is_older).await;
        second.send(2).await;
        let old_code = ErrorCode::INVALID_PRODUCER_EPOCH;
        let new_code = ErrorCode::PRODUCER_FENCED;
        assert_eq!([first.produce(1, 3).await, first.commit_offset("", -1, 1).await], [old_code; 2]);
        assert_eq!([first.add(1, &[0]).await[0], first.init(3).await], [old_code; 2]);
        assert_eq!([first.add(2, &[0]).await[0], first.init(4).await, first.end(true).await], [new_code; 3]);
        assert_eq!(second.end(true).await, NONE);
        assert_eq!(committed(&broker).await, [2]);
    }
}

#[tokio::test]
async fn an_older_client_cannot_continue_after_a_timeout_or_an_abort_by_an_operator() {
    let mut broker = start().await;
    let who = Principal::anonymous();
    for is_timeout in [false, true] {
        let mut producer = Producer::start(&broker, true).await;
        producer.send(1).await;
        if is_timeout {
            pass(&broker, TIMEOUT_MS.into()).await;
        } else {
            let open = broker.engine.transactions(&who, None, 1).await.expect("a list").transactions[0].transaction;
            broker.engine.end_transaction(&who, open, TransactionOutcome::Abort).await.expect("it is open");
        }
        assert_eq!(producer.produce(1, 2).await, ErrorCode::INVALID_PRODUCER_EPOCH);
        broker = broker.restart().await;
        producer.client = broker.client().await;
        assert_eq!([producer.add(3, &[0]).await[0], producer.end(true).await], [ErrorCode::PRODUCER_FENCED; 2]);
    }
    Producer::start(&broker, true).await;
    assert_eq!(committed(&broker).await, [0; 0]);
}

#[tokio::test]
async fn after_a_timeout_a_newer_client_gets_the_codes_of_an_old_epoch_and_can_abort_and_continue() {
    let broker = start().await;
    let mut producer = Producer::start(&broker, false).await;
    producer.send(1).await;
    pass(&broker, TIMEOUT_MS.into()).await;
    let codes = [producer.produce(1, 2).await, producer.commit_offset("", -1, 1).await, producer.end(true).await];
    let old_epoch = ErrorCode::INVALID_PRODUCER_EPOCH;
    assert_eq!(codes, [old_epoch, old_epoch, ErrorCode::PRODUCER_FENCED]);
    assert_eq!(producer.end(false).await, NONE);
    producer.send(3).await;
    assert_eq!(producer.end(true).await, NONE);
    assert_eq!(committed(&broker).await, [3]);
}

#[tokio::test]
async fn late_requests_of_an_older_client_neither_begin_nor_extend_nor_end_a_transaction() {
    let broker = start().await;
    let mut producer = Producer::start(&broker, true).await;
    let invalid = ErrorCode::INVALID_TXN_STATE;
    assert_eq!([producer.end(true).await, producer.produce(0, 9).await], [invalid; 2]);
    producer.send(1).await;
    assert_eq!([producer.end(true).await, producer.end(true).await, producer.end(false).await], [NONE, NONE, invalid]);
    assert_eq!(
        producer.add(3, &[0, 2]).await,
        [ErrorCode::OPERATION_NOT_ATTEMPTED, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
    );
    assert_eq!(producer.add(3, &[1]).await, [NONE]);
    assert_eq!([producer.produce(1, 9).await, producer.commit_offset("", -1, 1).await], [invalid; 2]);
    assert_eq!(producer.add(3, &[0]).await, [NONE]);
    assert_eq!(
        [producer.produce(0, 1).await, producer.produce(2, 9).await],
        [ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER; 2]
    );
    producer.send(2).await;
    assert_eq!(producer.end(true).await, NONE);
    assert_eq!(committed(&broker).await, [1, 2]);
}

#[tokio::test]
async fn a_running_producer_gets_a_new_epoch_and_the_same_one_if_the_response_was_lost() {
    for is_older in [false, true] {
        let broker = start().await;
        let mut producer = Producer::start(&broker, is_older).await;
        producer.send(1).await;
        producer.end(true).await;
        producer.send(2).await;
        let old = producer.pair;
        assert_eq!(producer.init(4).await, NONE);
        let new = std::mem::replace(&mut producer.pair, old);
        assert_eq!((producer.init(4).await, producer.pair, new > old), (NONE, new, true));
        producer.send(3).await;
        producer.end(true).await;
        assert_eq!(committed(&broker).await, [1, 3]);
        Producer::start(&broker, is_older).await;
        producer.pair = old;
        assert_eq!(producer.init(4).await, ErrorCode::PRODUCER_FENCED);
    }
}

#[tokio::test]
async fn offsets_of_a_transaction_are_unstable_until_it_ends_and_need_the_present_generation() {
    let broker = start().await;
    let mut client = broker.client().await;
    let joined = classic::join_alone(&mut client, 3, &classic::join("")).await;
    let mut stable = -1;
    for (is_older, commits, offset) in [(false, true, 1), (false, false, 2), (true, true, 3), (true, false, 4)] {
        let mut producer = Producer::start(&broker, is_older).await;
        if is_older {
            producer.add_group().await;
        }
        assert_eq!(producer.commit_offset("", -1, 8).await, NONE, "a producer need not name the member");
        assert_eq!(producer.commit_offset(&joined.member_id, joined.generation_id, offset).await, NONE);
        assert_eq!(producer.commit_offset(&joined.member_id, -1, 9).await, ErrorCode::ILLEGAL_GENERATION);
        assert_eq!(offsets::fetch(&mut client, true).await, (ErrorCode::UNSTABLE_OFFSET_COMMIT, -1));
        assert_eq!(offsets::fetch(&mut client, false).await, (NONE, stable));
        assert_eq!(producer.end(commits).await, NONE);
        stable = if commits { offset } else { stable };
        assert_eq!(offsets::fetch(&mut client, true).await, (NONE, stable));
    }
}

#[tokio::test]
async fn an_end_without_a_result_gets_codes_that_clients_retry_until_it_succeeds() {
    let broker = start().await;
    let mut producer = Producer::start(&broker, false).await;
    producer.send(1).await;
    broker.engine.close().await.expect("it closes");
    assert_eq!(producer.end(true).await, ErrorCode::NOT_COORDINATOR);
    let broker = broker.restart().await;
    producer.client = broker.client().await;
    assert_eq!(producer.end(true).await, NONE);
    assert_eq!(committed(&broker).await, [1]);
}

#[tokio::test]
async fn a_producer_starts_only_with_a_valid_id_and_timeout() {
    let broker = start().await;
    let mut client = broker.client().await;
    for (id, transaction_timeout_ms, expected) in [
        (None, i32::MAX, NONE),
        (Some(ID), 1, NONE),
        (Some(ID), 0, ErrorCode::INVALID_TRANSACTION_TIMEOUT),
        (Some(ID), i32::MAX, ErrorCode::INVALID_TRANSACTION_TIMEOUT),
        (Some(""), 1_000, ErrorCode::INVALID_REQUEST),
        (Some("__processor.p"), 1_000, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED),
    ] {
        let request = init_producer_id::Request {
            transactional_id: id.map(Into::into),
            transaction_timeout_ms,
            ..Default::default()
        };
        assert_eq!(client.call(&request).await.error_code, expected);
    }
    let mut guessing = Producer { client, is_older: false, pair: (7, 0), sequence: 0 };
    assert_eq!(guessing.end(true).await, ErrorCode::INVALID_PRODUCER_ID_MAPPING);
}

#[tokio::test]
async fn an_option_sets_the_longest_timeout() {
    let broker = Broker::start_with(|options| options.transaction_timeout_max = Duration::from_hours(1)).await;
    let mut client = broker.client().await;
    for (transaction_timeout_ms, expected) in [(3_600_000, NONE), (3_600_001, ErrorCode::INVALID_TRANSACTION_TIMEOUT)] {
        let request = init_producer_id::Request {
            transactional_id: Some(ID.into()),
            transaction_timeout_ms,
            ..Default::default()
        };
        assert_eq!(client.call(&request).await.error_code, expected);
    }
}

#[tokio::test]
async fn the_list_of_transactions_is_empty_on_a_new_broker_and_has_filters() {
    let broker = start().await;
    let mut client = broker.client().await;
    assert_eq!(client.call(&list_transactions::Request::default()).await, list_transactions::Response::default());
    let mut producer = Producer::start(&broker, true).await;
    producer.send(1).await;
    pass(&broker, 1_000).await;
    let all = list_transactions::Request {
        state_filters: vec!["Ongoing".into(), "Odd".into()],
        producer_id_filters: vec![producer.pair.0],
        duration_filter: 999,
        transactional_id_pattern: Some("billing-.".into()),
    };
    let listed = client.call(&all).await;
    assert_eq!([&listed.transaction_states[0].transactional_id, &listed.unknown_state_filters[0]], [ID, "Odd"]);
    for request in [
        list_transactions::Request { state_filters: vec!["Empty".into()], ..all.clone() },
        list_transactions::Request { producer_id_filters: vec![7], ..all.clone() },
        list_transactions::Request { duration_filter: 1_000, ..all.clone() },
        list_transactions::Request { transactional_id_pattern: Some("billing".into()), ..all },
    ] {
        assert_eq!(client.call(&request).await.transaction_states, []);
    }
}

#[tokio::test]
async fn the_coordinator_and_the_partition_describe_the_same_producer() {
    let broker = start().await;
    let mut client = broker.client().await;
    let mut producer = Producer::start(&broker, true).await;
    producer.send(1).await;
    producer.send(2).await;
    for expected in [("Ongoing", 1, 0), ("CompleteCommit", 0, -1)] {
        let request = describe_transactions::Request { transactional_ids: vec![ID.into(), "other".into()] };
        let ids = client.call(&request).await.transaction_states;
        let topics = vec![describe_producers::TopicRequest { name: "t".into(), partition_indexes: vec![0, 2] }];
        let partitions = client.call(&describe_producers::Request { topics }).await.topics.remove(0).partitions;
        let id = &ids[0];
        let state = &partitions[0].active_producers[0];
        assert_eq!((id.transaction_state.as_str(), id.topics.len(), state.current_txn_start_offset), expected);
        assert_eq!(
            (state.producer_id, state.producer_epoch, state.last_sequence),
            (id.producer_id, id.producer_epoch.into(), 1)
        );
        assert_eq!(
            [ids[1].error_code, partitions[1].error_code],
            [ErrorCode::TRANSACTIONAL_ID_NOT_FOUND, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION]
        );
        producer.end(true).await;
    }
}
