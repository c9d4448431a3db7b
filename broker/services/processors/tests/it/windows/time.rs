//! When windows close: by records and by idle time. Late records, and times that are wrong.

use levada_engine::{Idempotence, ProduceRequest};
use levada_model::TransactionalId;

use super::*;

fn idle(idle_ms: u64) -> OperatorSpec {
    OperatorSpec { idle_ms: Some(idle_ms), ..final_count() }
}

async fn until_stream_time(broker: &Broker, time: i64) {
    long_wait()
        .until("stream time has moved", async || {
            info(broker).await.tasks.first().is_some_and(|task| task.stream_time == Some(time))
        })
        .await;
}

#[tokio::test]
async fn each_record_updates_its_window_and_the_row_has_the_bounds_in_key_and_value() {
    for guarantee in [Guarantee::ExactlyOnce, Guarantee::AtLeastOnce] {
        let broker =
            Broker::running(ProcessorSpec { guarantee, ..aggregating(windowed(TUMBLING, 5, EmitSpec::Changes)) }).await;
        broker.process("a@1 b@2 a@3 a@11 b@4").await;
        assert_eq!(broker.rows().await, ["a[0,10)=1", "b[0,10)=1", "a[0,10)=2", "a[10,20)=1", "b[0,10)=2"]);
        let key = r#"{"key":"a","window_start":0,"window_end":10}"#;
        let row = record(key, r#"{"key":"a","window_start":0,"window_end":10,"value":2}"#).record;
        assert_eq!(broker.read("out").await[2], (Timestamp(3), row));
        let task = info(&broker).await.tasks.remove(0);
        assert_eq!((task.records_in, task.records_out, task.state_entries), (5, 5, 3));
    }
}

#[tokio::test]
async fn a_late_record_is_counted_logged_and_stored_in_the_late_topic() {
    let late = OperatorSpec { late: Some(name("late")), ..windowed(TUMBLING, 5, EmitSpec::Final) };
    let mut broker = Broker::running(aggregating(late)).await;
    broker.process("a@1 a@12 a@9 a@15 a@9").await;
    assert_eq!(broker.rows().await, ["a[0,10)=2"]);
    let [(time, late)] = &broker.read("late").await[..] else { panic!("one late record") };
    assert_eq!((time.0, &late.value), (9, &event("a", 9).record.value));
    assert_eq!(
        ["original_offset", "late_windows", "stream_time"].map(|name| header(late, name)),
        ["4", "[[0,10]]", "15"]
    );
    let log = broker.processors.processor_logs(&me(), &called(P), 0, 100).await.expect("a log");
    assert!(log.lines.iter().any(|line| line.message.contains("its time 9 is 6 ms before")), "{log:?}");
    broker.cut_power();
    broker.process("a@8").await;
    assert_eq!(broker.total(|task| task.dropped_late).await, 2, "the count and the stream time are part of the state");
}

#[tokio::test]
async fn a_session_closes_after_its_gap_and_not_at_its_end() {
    let broker = Broker::running(aggregating(windowed(WindowShape::Session { gap_ms: 5 }, 0, EmitSpec::Final))).await;
    broker.process("a@0 b@5").await;
    assert!(broker.rows().await.is_empty());
    broker.process("b@6").await;
    assert_eq!(broker.rows().await, ["a[0,0)=1"]);
}

#[tokio::test]
async fn hopping_windows_that_advance_by_their_size_are_tumbling() {
    let hopping = WindowShape::Hopping { size_ms: 10, advance_ms: 10 };
    let broker = Broker::running(aggregating(windowed(hopping, 0, EmitSpec::Final))).await;
    broker.process("a@1 a@9 a@10 a@20").await;
    assert_eq!(broker.rows().await, ["a[0,10)=2", "a[10,20)=1"]);
}

#[tokio::test]
async fn a_time_that_is_a_day_ahead_counts_in_its_window_and_makes_no_record_late() {
    for partitions in [1, 2] {
        let broker = Broker::new(partitions).await;
        put(&broker, ProcessorSpec { timestamp: Some("/t".to_owned()), ..aggregating(by_pointer(count())) }).await;
        let tomorrow = START.0 + 86_400_000;
        let ahead = ProduceRecord { timestamp: Some(Timestamp(1)), ..event("a", tomorrow) };
        let now = START.0;
        produce(&broker, "in", vec![event("a", now), ahead, event("a", now)]).await;
        broker.catch_up().await;
        let row = |start: i64, count| format!("a[{start},{})={count}", start + 10);
        assert_eq!(broker.rows().await, [row(now, 1), row(tomorrow, 1), row(now, 2)]);
        assert_eq!(broker.read("out").await[1].0, Timestamp(START.0 + 3_600_000), "the latest that the sink accepts");
    }
}

#[tokio::test]
async fn records_without_a_valid_time_or_number_are_counted_and_move_no_time() {
    for partitions in [1, 2] {
        let broker = Broker::new(partitions).await;
        let sum = OperatorSpec { kind: OperatorKind::Sum("/n".to_owned()), ..by_pointer(final_count()) };
        put(&broker, ProcessorSpec { timestamp: Some("/t".to_owned()), ..aggregating(sum) }).await;
        let skipped = [
            r#"{"k":"a","t":"soon"}"#,
            r#"{"k":"a","t":-1}"#,
            r#"{"k":"a","t":9007199254740992}"#,
            r#"{"k":"a","t":1e400}"#,
            "not JSON",
        ];
        let used =
            [r#"{"k":"a","t":1,"n":9007199254740993}"#, r#"{"k":"a","t":2,"n":"7,5"}"#, r#"{"k":"a","t":3,"n":2}"#];
        produce(&broker, "in", skipped.iter().chain(&used).map(|value| record("a", value)).collect()).await;
        broker.process("a@10").await;
        assert_eq!(broker.rows().await, ["a[0,10)=9007199254740995"]);
        assert_eq!((broker.total(|task| task.skipped).await, broker.total(|task| task.not_numbers).await), (4, 2));
    }
}

#[tokio::test]
async fn idle_time_closes_a_window_and_records_advance_the_time_again() {
    let broker = Broker::running(aggregating(idle(2))).await;
    broker.process("a@1 a@2").await;
    broker.bench.clock.advance(7);
    until_stream_time(&broker, 9).await;
    assert!(broker.rows().await.is_empty());
    broker.bench.clock.advance(1);
    until_stream_time(&broker, 10).await;
    assert_eq!(broker.rows().await, ["a[0,10)=2"]);
    broker.bench.clock.advance(20);
    until_stream_time(&broker, 30).await;
    broker.process("a@25 a@31 a@40").await;
    assert_eq!(broker.rows().await, ["a[0,10)=2", "a[30,40)=1"]);
    assert_eq!(broker.total(|task| task.dropped_late).await, 1);
}

#[tokio::test]
async fn downtime_is_no_idle_time_also_behind_the_repartition_task() {
    for partitions in [1, 2] {
        let mut broker = Broker::new(partitions).await;
        put(&broker, aggregating(by_pointer(idle(2)))).await;
        broker.process("a@1 a@2").await;
        let disk = broker.disk.restart();
        broker.bench.clock.advance(15_000);
        broker = broker.start_on(disk, u64::MAX);
        broker.catch_up().await;
        levada_harness::pass(Duration::from_millis(300)).await;
        broker.process("a@3").await;
        idle_until_rows(&broker, &["a[0,10)=3"]).await;
    }
}

#[tokio::test]
async fn a_skipped_time_that_is_too_large_does_not_end_idle_time_after_a_restart() {
    let mut broker = Broker::new(2).await;
    put(&broker, ProcessorSpec { timestamp: Some("/t".to_owned()), ..aggregating(by_pointer(idle(2))) }).await;
    produce(&broker, "in", vec![record("a", r#"{"k":"a","t":1767225605000000000}"#)]).await;
    broker.process("a@1").await;
    let disk = broker.disk.restart();
    broker = broker.start_on(disk, u64::MAX);
    idle_until_rows(&broker, &["a[0,10)=1"]).await;
}

#[tokio::test]
async fn a_source_with_an_open_transaction_is_not_idle_and_its_other_partition_is() {
    let broker = Broker::new(2).await;
    put(&broker, aggregating(idle(2))).await;
    let [silent, busy] = [0, 1].map(|partition| key_of_partition(partition, 2));
    broker.process(&format!("{silent}@1 {busy}@1")).await;
    let id = TransactionalId::new("slow").expect("an id");
    let producer = broker.init_transactional_producer(&me(), &id, 60_000).await.expect("started");
    let transaction = broker.begin_transaction(&me(), producer.id, producer.epoch).await.expect("begun");
    let once = Idempotence::Transaction { transaction, sequence: None };
    let request = ProduceRequest { records: vec![event(&busy, 2)], once, ..ProduceRequest::default() };
    broker.produce(&me(), &name("in"), request).await.expect("stored");
    broker.bench.clock.advance(100);
    until_stream_time(&broker, 101).await;
    broker.end_transaction(&me(), transaction, TransactionOutcome::Commit).await.expect("committed");
    broker.process(&format!("{busy}@10")).await;
    assert_eq!(broker.rows().await, [format!("{silent}[0,10)=1"), format!("{busy}[0,10)=2")]);
    assert!(!broker.has_topic(GROUPS), "each key is in its partition");
}

#[tokio::test]
async fn a_larger_grace_sends_no_final_row_twice() {
    let broker = Broker::running(aggregating(final_count())).await;
    broker.process("a@1 a@12").await;
    put(&broker, aggregating(windowed(TUMBLING, 50, EmitSpec::Final))).await;
    broker.process("a@2 a@69 a@13 a@70").await;
    assert_eq!(broker.rows().await, ["a[0,10)=1", "a[10,20)=2"]);
}

/// Lets the broker's clock run until the sink has these rows.
async fn idle_until_rows(broker: &Broker, rows: &[&str]) {
    long_wait()
        .until("the window closes", async || {
            broker.bench.clock.advance(5);
            !broker.rows().await.is_empty()
        })
        .await;
    assert_eq!(broker.rows().await, rows);
}
