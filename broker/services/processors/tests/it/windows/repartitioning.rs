//! Records that are not in the partition of their group.

use super::*;

#[tokio::test]
async fn history_of_several_partitions_and_sources_is_merged_by_time_and_no_record_is_late() {
    let mut broker = Broker::new(2).await;
    broker.create("more", 1).await;
    // The first partition has more records than one read returns.
    for (topic, partition, step) in [("in", 0, 1), ("in", 1, 10), ("more", 0, 100)] {
        produce(&broker, topic, in_partition(partition, (0..12_000).step_by(step).map(|time| event("a", time)))).await;
    }
    let sources = ["in", "more"].map(|topic| from(topic, StartPosition::Earliest)).into();
    put(
        &broker,
        ProcessorSpec {
            sources,
            ..aggregating(windowed(WindowShape::Tumbling { size_ms: 1_000 }, 0, EmitSpec::Final))
        },
    )
    .await;
    long_wait()
        .until("a part is repartitioned", async || {
            broker
                .describe_topic(&me(), &name(GROUPS))
                .expect("there")
                .partitions
                .iter()
                .any(|partition| partition.high_watermark.0 > 0)
        })
        .await;
    broker.cut_power();
    broker.process("a@12000").await;
    let wanted: Vec<_> = (0..12).map(|n| format!("a[{},{})=1110", n * 1_000, (n + 1) * 1_000)).collect();
    assert_eq!(broker.rows().await, wanted);
    let topics: Vec<_> = info(&broker).await.tasks.iter().map(|task| task.topic.clone()).collect();
    assert_eq!(topics, ["in", "in", "more", GROUPS, GROUPS]);
}

#[tokio::test]
async fn a_record_with_the_most_headers_is_repartitioned_and_can_be_late() {
    let broker = Broker::new(2).await;
    let mut full = records("a@1 a@15 a@2");
    full.iter_mut().for_each(|produced| {
        produced.record.headers.resize(1_000, levada_model::Header { name: "h".into(), value: None })
    });
    let last = full.split_off(2);
    put(&broker, aggregating(OperatorSpec { late: Some(name("late")), ..final_count() })).await;
    for part in [full, last] {
        let other = 1 - levada_extension::partition_of_key(b"a", 2);
        produce(&broker, "in", in_partition(other, part)).await;
        broker.catch_up().await;
        long_wait().until("the first window is closed", async || broker.rows().await == ["a[0,10)=1"]).await;
    }
    assert!(broker.has_topic(GROUPS));
    long_wait().until("the late record is stored", async || broker.read("late").await.len() == 1).await;
}

#[tokio::test]
async fn more_or_fewer_partitions_move_no_key_away_from_its_window() {
    let key = key_of_partition(3, 4);
    let mut broker = Broker::running(aggregating(count())).await;
    broker.process(&format!("{key}@1 {key}@2")).await;
    assert!(!broker.has_topic(GROUPS));
    for partitions in [4, 7, 2] {
        broker.resize_source(partitions).await;
        broker.process(&format!("{key}@3")).await;
    }
    broker.cut_power();
    broker.process(&format!("{key}@4")).await;
    assert_eq!(broker.rows().await, [1, 2, 3, 4, 5, 6].map(|count| format!("{key}[0,10)={count}")));
    assert_eq!(broker.describe_topic(&me(), &name(GROUPS)).expect("there").partition_count, 1);
}

#[tokio::test]
async fn a_producer_with_another_partitioner_splits_no_group() {
    let broker = Broker::new(2).await;
    put(&broker, aggregating(count())).await;
    let key = key_of_partition(0, 2);
    broker.process(&format!("{key}@1")).await;
    produce(&broker, "in", in_partition(1, [event(&key, 2)])).await;
    broker.process(&format!("{key}@3")).await;
    assert_eq!(broker.rows().await, [1, 2, 3].map(|count| format!("{key}[0,10)={count}")));
    assert_eq!(broker.state().await, [format!("{key}[0,10)=3")]);
}

#[tokio::test]
async fn history_of_a_producer_with_another_partitioner_is_not_late() {
    let broker = Broker::new(2).await;
    let key = key_of_partition(0, 2);
    for partition in [0, 1] {
        produce(&broker, "in", in_partition(partition, [1, 11, 21].map(|time| event(&key, time)))).await;
    }
    put(&broker, aggregating(final_count())).await;
    broker.catch_up().await;
    assert_eq!(broker.rows().await, [format!("{key}[0,10)=2"), format!("{key}[10,20)=2")]);
}

#[tokio::test]
async fn a_source_that_is_created_again_is_read_from_its_start_into_the_same_windows() {
    for partitions in [1, 2] {
        let broker = Broker::new(partitions).await;
        put(&broker, aggregating(by_pointer(count()))).await;
        broker.process("a@1 a@2").await;
        broker.delete_topic(&me(), &name("in")).await.expect("deleted");
        assert_eq!(failed(&broker).await.0, "the source topic in was deleted");
        broker.create("in", 1).await;
        produce(&broker, "in", records("a@3")).await;
        pause(&broker, false).await;
        broker.catch_up().await;
        assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2", "a[0,10)=3"]);
    }
}

#[tokio::test]
async fn a_repartitioned_record_that_is_late_has_its_own_key_and_its_place_in_the_source() {
    let broker = Broker::new(2).await;
    put(&broker, aggregating(OperatorSpec { late: Some(name("late")), ..by_pointer(count()) })).await;
    let mut late = event("a", 1);
    late.record.key = Some("own".into());
    for record in [event("a", 20), late.clone()] {
        produce(&broker, "in", in_partition(1, [record])).await;
        broker.catch_up().await;
    }
    let (_, found) = broker.read("late").await.remove(0);
    assert_eq!((&found.key, &found.value, found.headers.len()), (&late.record.key, &late.record.value, 5));
    assert_eq!(
        ["original_topic", "original_partition", "original_offset"].map(|name| header(&found, name)),
        ["in", "1", "1"]
    );
}

#[tokio::test]
async fn repartitioned_records_are_deleted_after_they_are_processed() {
    let broker = Broker::new(1).await;
    broker.create("more", 1).await;
    let large = ProduceRecord { timestamp: Some(Timestamp(1)), ..record("a", &"x".repeat(1_000_000)) };
    for _ in 0..60 {
        produce(&broker, "in", vec![large.clone()]).await;
    }
    let sources = ["in", "more"].map(|topic| from(topic, StartPosition::Earliest)).into();
    put(&broker, ProcessorSpec { sources, ..aggregating(count()) }).await;
    broker.catch_up().await;
    pause(&broker, true).await;
    let groups = broker.describe_topic(&me(), &name(GROUPS)).expect("there").partitions.remove(0);
    assert!(groups.log_start_offset > Offset(0), "{groups:?}");
    assert_eq!(broker.state().await, ["a[0,10)=60"]);
}

#[tokio::test]
async fn the_steps_of_several_partitions_run_at_once_and_their_records_stay_in_the_order_of_time() {
    let broker = Broker::new(3).await;
    modules::put(&broker, "f", module(&["transform"], json!({ "gated": true }))).await;
    for partition in 0..3 {
        let times = (0..10).map(|n| (n * 3 + i64::from(partition)) * 10);
        produce(&broker, "in", in_partition(partition, times.map(|time| event("a", time)))).await;
    }
    broker.host.hold(true);
    put(&broker, ProcessorSpec { steps: vec![transform("f")], ..aggregating(by_pointer(count())) }).await;
    until("the module has a call for each partition", async || broker.host.0.calls.lock().len() == 3).await;
    broker.host.hold(false);
    broker.catch_up().await;
    assert_eq!(broker.rows().await, (0..30).map(|n| format!("a[{},{})=1", n * 10, n * 10 + 10)).collect::<Vec<_>>());
    assert_eq!(broker.host.0.calls.lock().len(), 3, "no batch passes the steps twice");
}

#[tokio::test]
async fn an_aggregator_gets_the_place_of_each_record_in_its_source() {
    let broker = Broker::new(2).await;
    broker.create("more", 1).await;
    modules::put(&broker, "m", module(&["aggregator"], json!({}))).await;
    // The times alternate between the partitions.
    for (topic, partition) in [("in", 0), ("in", 1), ("more", 0)] {
        let placed = (0..3).map(|offset| ProduceRecord {
            timestamp: Some(Timestamp(offset)),
            ..record("a", &format!("at {topic} {partition} {offset}"))
        });
        produce(&broker, topic, in_partition(partition, placed)).await;
    }
    let mut spec = aggregating(by_module("m", count()));
    spec.sources.push(from("more", StartPosition::Earliest));
    put(&broker, spec).await;
    broker.catch_up().await;
    assert_eq!(broker.state().await, ["a[0,10)=9"]);
}
