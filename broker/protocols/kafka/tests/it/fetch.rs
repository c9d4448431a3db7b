//! Fetch and the lookups: limits, waits, gaps, isolation and leader epochs.

use levada_engine::{AlterTopic, BatchesRequest, ProduceRecord, ProduceRequest, TransactionHandle, TransactionOutcome};
use levada_kafka::messages::fetch::Request;
use levada_kafka::messages::offset_for_leader_epoch as epochs;
use levada_kafka::{ErrorCode, TestClient};
use levada_log::NewBatch;
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Record, Sequence, TransactionalId};
use serde_json::json;

use crate::harness::{Broker, LONG, START, me, name};
use crate::records::{
    BY_NAME, batch, batch_with, batches, fetch, fetch_request, list_offset, outline, store, waiting_fetch,
};

async fn start(partitions: u32) -> (Broker, TestClient) {
    let broker = Broker::start().await;
    broker.create_topic_with("t", partitions, json!({ "cleanup.policy": "compact" })).await;
    let client = broker.client().await;
    (broker, client)
}

async fn outlines(client: &mut TestClient, request: &Request) -> Vec<String> {
    fetch(client, request).await.iter().map(outline).collect()
}

/// Begins a transaction with two records in a partition.
async fn open_transaction(broker: &Broker, id: &str, partition: u32) -> TransactionHandle {
    let engine = &broker.engine;
    let id = TransactionalId::new(id).expect("a valid id");
    let producer = engine.init_transactional_producer(&me(), &id, 60_000).await.expect("a producer");
    let handle = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
    let producer = Some((handle.producer_id, handle.producer_epoch, Sequence(0)));
    let bytes = batch_with(NewBatch { producer, transactional: true, ..NewBatch::default() }, &[("x", START.0 + 9); 2]);
    let partition = PartitionIndex(partition);
    let transaction = Some(handle);
    let request = BatchesRequest { partition, bytes, acks: Default::default(), expected_offset: None, transaction };
    engine.produce_batches(&me(), &name("t"), request).await.expect("it is stored");
    handle
}

async fn abort(broker: &Broker, transaction: TransactionHandle) {
    broker.engine.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.expect("it ends");
}

#[tokio::test]
async fn after_its_wait_and_on_errors_a_partition_has_empty_records_and_never_null() {
    let (_broker, mut client) = start(3).await;
    // The client of the tests rejects null records.
    let idle = fetch(&mut client, &Request { max_wait_ms: 5, ..waiting_fetch(&[0], 1) }).await;
    assert_eq!((idle[0].error_code, idle[0].high_watermark, &*outline(&idle[0])), (ErrorCode::NONE, 0, ""));
    let partitions = fetch(&mut client, &waiting_fetch(&[0, 1, -1, 0], 1)).await;
    assert_eq!(partitions.iter().map(|data| data.error_code.0).collect::<Vec<_>>(), [0, 1, 1, 3]);
    let mut internal = waiting_fetch(&[0], 1);
    internal.topics[0].topic = "__consumer_offsets".into();
    assert_eq!(fetch(&mut client, &internal).await[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[tokio::test]
async fn a_client_that_asks_for_a_session_gets_none_and_waits_for_the_bytes_of_all_partitions() {
    let (broker, mut client) = start(3).await;
    let two_batches = 2 * batch(&["a"]).len() as i32;
    let sent = client.send(BY_NAME, &Request { session_epoch: 0, ..waiting_fetch(&[0, 0, 0], two_batches) }).await;
    broker.wait_for_metric("requests_total{api=\"Fetch\"} 1").await;
    for partition in [2, 0] {
        store(&mut broker.client().await, partition, batch(&["a"])).await;
    }
    let response = client.receive(sent).await;
    assert_eq!((response.error_code, response.session_id), (ErrorCode::NONE, 0));
    let found: Vec<_> =
        response.responses[0].partitions.iter().map(|data| (batches(data).len(), data.high_watermark)).collect();
    assert_eq!(found, [(1, 1), (0, 0), (1, 1)], "the idle partition has its high watermark too");
    let incremental = client.call(&Request { session_id: 7, session_epoch: 1, ..Request::default() }).await;
    assert_eq!(incremental.error_code, ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
}

#[tokio::test]
async fn a_partition_at_its_limit_ends_the_wait_for_more_bytes() {
    let (_broker, mut client) = start(1).await;
    for _ in 0..3 {
        store(&mut client, 0, batch(&["a"])).await;
    }
    let mut request = waiting_fetch(&[0], 1 << 20);
    for (limit, expected) in [(1, "0-0"), (2 * batch(&["a"]).len() as i32 + 1, "0-0, 1-1")] {
        request.topics[0].partitions[0].partition_max_bytes = limit;
        assert_eq!(outlines(&mut client, &request).await, [expected]);
    }
}

#[tokio::test]
async fn partitions_take_turns_when_a_response_has_space_for_one() {
    let (_broker, mut client) = start(3).await;
    for partition in 0..3 {
        store(&mut client, partition, batch(&["a"])).await;
    }
    for (max_bytes, expected) in
        [(0, ["0-0", "", ""]), (100, ["", "0-0", ""]), (1, ["", "", "0-0"]), (150, ["0-0", "0-0", ""])]
    {
        assert_eq!(outlines(&mut client, &Request { max_bytes, ..waiting_fetch(&[0, 0, 0], 1) }).await, expected);
    }
}

#[tokio::test]
async fn a_waiting_fetch_ends_when_its_topic_is_deleted() {
    let (broker, mut client) = start(1).await;
    let sent = client.send(BY_NAME, &waiting_fetch(&[0], 1)).await;
    broker.wait_for_metric("requests_total{api=\"Fetch\"} 1").await;
    broker.engine.delete_topic(&me(), &name("t")).await.expect("it is deleted");
    assert_eq!(client.receive(sent).await.responses[0].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[tokio::test]
async fn a_read_of_a_compacted_offset_never_returns_only_older_records() {
    let (broker, mut client) = start(1).await;
    store(&mut client, 0, batch(&["kept", "a", "a"])).await;
    store(&mut client, 0, batch(&["a"])).await;
    broker.engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
    assert_eq!(outlines(&mut client, &fetch_request(&[0])).await, ["0-2, 3-3"]);
    assert_eq!(outlines(&mut client, &fetch_request(&[1])).await, ["3-3"]);
    assert_eq!(outlines(&mut client, &Request { max_bytes: 1, ..fetch_request(&[1]) }).await, ["gap 1-2"]);
}

#[tokio::test]
async fn a_gap_batch_moves_a_consumer_to_the_end_of_a_compacted_topic() {
    let (broker, mut client) = start(1).await;
    store(&mut client, 0, batch(&["kept"])).await;
    let tombstone =
        ProduceRecord { record: Record { key: Some("a".into()), ..Record::default() }, ..Default::default() };
    let request = ProduceRequest { records: vec![tombstone; 3], ..Default::default() };
    broker.engine.produce(&me(), &name("t"), request).await.expect("they are stored");
    // A tombstone is removed a day after its first compaction.
    for _ in 0..3 {
        broker.engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("it is compacted");
        broker.clock.advance(2 * 24 * 60 * 60 * 1000);
    }
    let data = fetch(&mut client, &waiting_fetch(&[0], 1 << 20)).await.remove(0);
    assert_eq!((&*outline(&data), data.high_watermark), ("0-0, gap 1-3", 4));
    let gap = &batches(&data)[1];
    let marker = gap.records().expect("plain").next().expect("one record").expect("valid");
    assert_eq!((gap.header().attributes, marker.offset), (0x20, Offset(3)));
    assert_eq!((marker.record.key, marker.record.value), (Some(vec![0, 0, 0, 1].into()), Some(vec![0; 6].into())));
}

#[tokio::test]
async fn only_read_committed_omits_aborted_batches_and_stops_at_an_open_transaction() {
    let (broker, mut client) = start(1).await;
    store(&mut client, 0, batch(&["a"])).await;
    let one = open_transaction(&broker, "one", 0).await;
    let two = open_transaction(&broker, "two", 0).await;
    let three = open_transaction(&broker, "three", 0).await;
    let committed = Request { isolation_level: 1, ..fetch_request(&[0]) };
    for (transaction, stable, expected) in
        [(two, 1, "0-0"), (one, 5, "0-0, gap 1-4"), (three, 10, "0-0, marker 7-7, marker 8-8, marker 9-9")]
    {
        abort(&broker, transaction).await;
        let data = fetch(&mut client, &committed).await.remove(0);
        assert_eq!(
            (&*outline(&data), data.last_stable_offset, data.aborted_transactions),
            (expected, stable, Some(vec![]))
        );
        assert_eq!(list_offset(&mut client, -1, 1).await, (stable, -1));
    }
    let data = fetch(&mut client, &fetch_request(&[0])).await.remove(0);
    assert!(outline(&data).starts_with("0-0, 1-2, 3-4, 5-6, marker") && data.aborted_transactions.is_none());
    assert_eq!((list_offset(&mut client, -3, 0).await.0, list_offset(&mut client, -3, 1).await.0), (1, 0));
}

#[tokio::test]
async fn a_lookup_finds_the_first_record_of_a_time_and_the_largest_timestamp() {
    let (broker, mut client) = start(1).await;
    assert_eq!(list_offset(&mut client, -3, 0).await, (-1, -1));
    store(&mut client, 0, batch_with(NewBatch::default(), &[("a", 99), ("b", 10), ("c", 20), ("d", 50)])).await;
    store(&mut client, 0, batch_with(NewBatch::default(), &[("e", 50), ("f", 30)])).await;
    broker.engine.truncate_topic(&me(), &name("t"), vec![(PartitionIndex(0), Offset(1))]).await.expect("truncated");
    let times = [(0, (1, 10)), (11, (2, 20)), (50, (3, 50)), (51, (-1, -1))];
    let special = [(-1, (6, -1)), (-2, (1, -1)), (-3, (3, 50)), (-4, (1, -1)), (-5, (-1, -1)), (-6, (-1, -1))];
    for (time, expected) in times.into_iter().chain(special) {
        assert_eq!(list_offset(&mut client, time, 0).await, expected, "{time}");
    }
}

#[tokio::test]
async fn leader_epochs_have_their_true_ends_and_a_gap_has_the_epoch_of_its_offsets() {
    let (broker, mut client) = start(2).await;
    abort(&broker, open_transaction(&broker, "one", 1).await).await;
    // A partition that becomes active again gets the next epoch.
    for partitions in [1, 2, 1, 2] {
        let change = AlterTopic { partitions: Some(partitions), may_move_keys: true, ..AlterTopic::default() };
        broker.engine.alter_topic(&me(), &name("t"), change).await.expect("it is changed");
    }
    store(&mut client, 1, batch(&["a"])).await;
    for (current_leader_epoch, leader_epoch, expected) in [
        (2, 0, (0, 0, 3)),
        (-1, 1, (0, 0, 3)),
        (2, 2, (0, 2, 4)),
        (2, 3, (0, -1, -1)),
        (1, 0, (74, -1, -1)),
        (3, 0, (75, -1, -1)),
    ] {
        let partitions = vec![epochs::OffsetForLeaderPartition { partition: 1, current_leader_epoch, leader_epoch }];
        let topics = vec![epochs::OffsetForLeaderTopic { topic: "t".into(), partitions }];
        let end = &client.call(&epochs::Request { topics, replica_id: -1 }).await.topics[0].partitions[0];
        assert_eq!((end.error_code.0, end.leader_epoch, end.end_offset), expected);
    }
    let data =
        fetch(&mut client, &Request { isolation_level: 1, max_bytes: 1, ..fetch_request(&[0, 0]) }).await.remove(1);
    assert_eq!((&*outline(&data), batches(&data)[0].header().leader_epoch), ("gap 0-1", LeaderEpoch(0)));
}

#[tokio::test]
async fn omitted_batches_count_for_the_limit_of_a_response() {
    let (broker, mut client) = start(2).await;
    for partition in 0..2 {
        abort(&broker, open_transaction(&broker, "one", partition).await).await;
    }
    let request = Request { isolation_level: 1, max_bytes: 1, ..fetch_request(&[0, 0]) };
    assert_eq!(outlines(&mut client, &request).await, ["gap 0-1", ""]);
    assert_eq!(outlines(&mut client, &request).await, ["", "gap 0-1"]);
}

#[tokio::test]
async fn a_bit_that_flips_after_a_fetch_is_reported_and_its_batch_is_not_sent_again() {
    let (broker, mut client) = start(1).await;
    for text in ["first", "flips", "third"] {
        store(&mut client, 0, batch(&[text])).await;
    }
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    assert_eq!(outlines(&mut client, &fetch_request(&[0])).await, ["0-0, 1-1, 2-2"]);
    let segment = broker.disk.paths().into_iter().find_map(|path| {
        let at = broker.disk.contents(&path).windows(5).position(|bytes| bytes == b"flips")?;
        path.ends_with(".log").then_some((path, at))
    });
    let (path, at) = segment.expect("a segment has the record");
    broker.disk.corrupt(&path, at as u64, 1);
    assert_eq!(outlines(&mut client, &fetch_request(&[0])).await, ["0-0, 2-2"]);
    assert_eq!(broker.engine.stats().damaged_ranges, 1);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn recent_batches_are_sent_from_their_file_and_the_first_fetch_after_a_minute_finds_damage() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let broker = Broker::start_on_disk(dir.path());
    let topic = broker.create_topic("t", 2).await;
    let mut client = broker.client().await;
    let large = batch(&[&"a".repeat(100_000), "b"]);
    for partition in [0, 0, 0, 1] {
        store(&mut client, partition, large.clone()).await;
    }
    assert_eq!(outlines(&mut client, &fetch_request(&[3, 0])).await, ["2-3, 4-5", "0-1"]);
    assert_eq!(broker.engine.stats().mapped_bytes, 3 * large.len() as u64);

    let segment = dir.path().join(format!("log/{topic}/0/00000000000000000000.log"));
    let file = std::fs::File::options().write(true).open(segment).expect("it exists");
    std::os::unix::fs::FileExt::write_all_at(&file, b"c", 1_000).expect("it is written");
    // The tail cache has only the newest batches.
    store(&mut client, 0, batch(&[&"a".repeat(300_000)])).await;
    broker.clock.advance(60_000);
    assert_eq!(outlines(&mut client, &fetch_request(&[0])).await, ["2-3, 4-5, 6-6"]);
    assert_eq!(broker.engine.stats().mapped_bytes, 3 * large.len() as u64);
}
