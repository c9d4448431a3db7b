//! Records and windows that fail. The module traps on a value with `trap`, and on the result of key `bad`.

use std::sync::atomic::Ordering;

use super::*;

async fn with_module(partitions: u32) -> Broker {
    let broker = Broker::new(partitions).await;
    modules::put(&broker, "m", module(&["aggregator"], json!({}))).await;
    broker
}

fn poison(time: i64) -> ProduceRecord {
    ProduceRecord { timestamp: Some(Timestamp(time)), ..record("a", "trap") }
}

#[tokio::test]
async fn one_failing_record_in_a_large_fold_is_a_dead_letter_and_nothing_counts_twice() {
    for sources in [&["in"][..], &["late", "in"]] {
        let broker = with_module(1).await;
        let mut all = vec![event("a", 1); 5_000];
        all[3_777] = poison(99);
        produce(&broker, "in", all).await;
        let sources = sources.iter().map(|topic| from(topic, StartPosition::Earliest)).collect();
        put(&broker, ProcessorSpec { sources, ..aggregating(by_module("m", final_count())) }).await;
        broker.process("a@10").await;
        assert_eq!(broker.rows().await, ["a[0,10)=4999"], "its time has closed no window");
        let [(_, letter)] = &broker.read("in.dead-letter").await[..] else { panic!("one letter") };
        assert_eq!(letter.value, poison(99).record.value);
        let headers = ["original_topic", "original_offset", "module", "attempts"].map(|name| header(letter, name));
        assert_eq!(headers, ["in", "3777", "m", "2"]);
    }
}

#[tokio::test]
async fn a_processor_that_stops_at_a_record_or_a_window_answers_queries_and_continues_there() {
    for (failing_record, offset) in [(poison(2), Some(1)), (event("bad", 2), None)] {
        let broker = with_module(1).await;
        produce(&broker, "in", vec![event("a", 1), failing_record, event("a", 3)]).await;
        put(&broker, failing(Then::Pause, aggregating(by_module("m", count())))).await;
        assert_eq!(failed(&broker).await.1, offset);
        assert_eq!(broker.state().await, ["a[0,10)=1"]);
        put(&broker, failing(Then::Skip, aggregating(by_module("m", count())))).await;
        broker.catch_up().await;
        assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2"]);
    }
}

#[tokio::test]
async fn a_step_that_stops_the_repartition_task_loses_no_record_of_another_partition() {
    let broker = Broker::new(2).await;
    modules::put(&broker, "f", module(&["transform"], json!({}))).await;
    produce(&broker, "in", in_partition(0, records("a@1 reject@3 a@5"))).await;
    produce(&broker, "in", in_partition(1, records("a@0 a@4 a@10"))).await;
    let spec = ProcessorSpec { steps: vec![transform("f")], ..aggregating(by_pointer(final_count())) };
    put(&broker, failing(Then::Pause, spec.clone())).await;
    assert_eq!(failed(&broker).await.1, Some(1));
    put(&broker, failing(Then::Skip, spec)).await;
    broker.catch_up().await;
    assert_eq!(broker.rows().await, ["a[0,10)=4"]);
}

#[tokio::test]
async fn a_window_without_a_result_has_one_dead_letter() {
    for (emit, errors) in [(EmitSpec::Changes, 2), (EmitSpec::Final, 1)] {
        let broker = with_module(1).await;
        put(&broker, aggregating(by_module("m", windowed(TUMBLING, 0, emit)))).await;
        broker.process("bad@1 a@2 bad@3 c@4 z@10").await;
        assert_eq!(broker.rows().await[..2], ["a[0,10)=1", "c[0,10)=1"]);
        let [(_, letter)] = &broker.read("p.state-dead-letter").await[..] else { panic!("one letter") };
        assert_eq!(letter.key, Some(r#"{"key":"bad","window_start":0,"window_end":10}"#.into()));
        assert!(letter.value.as_ref().is_some_and(|accumulator| !accumulator.is_empty()));
        assert_eq!(header(letter, "original_topic"), STATE, "a redrive does not send it to the source");
        assert_eq!(broker.total(|task| task.errors).await, errors);
    }
}

#[tokio::test]
async fn rows_that_the_sink_refuses_or_fails_on_are_dead_letters_and_the_others_stay_in_order() {
    let broker = Broker::new(1).await;
    modules::put(&broker, "v", module(&["transform"], json!({}))).await;
    broker.delete_topic(&me(), &name("out")).await.expect("deleted");
    create(&broker, "out", 1, &[("validator", json!("module:v")), ("retention.ms", json!(-1))]).await;
    produce(&broker, "in", records("a@1 reject@2 a@3 trap@4 a@5")).await;
    put(&broker, failing(Then::Pause, aggregating(count()))).await;
    assert!(failed(&broker).await.0.starts_with(r#"the window 0 to 10 of key "reject" failed"#));
    put(&broker, aggregating(count())).await;
    broker.catch_up().await;
    assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2", "a[0,10)=3"]);
    assert_eq!(broker.read("p.state-dead-letter").await.len(), 2);
}

#[tokio::test]
async fn a_busy_host_is_no_error_of_a_record() {
    let broker = with_module(1).await;
    put(&broker, aggregating(by_module("m", count()))).await;
    broker.host.0.busy.store(true, Ordering::SeqCst);
    produce(&broker, "in", records("a@1")).await;
    long_wait().until("the task waits", async || info(&broker).await.tasks[0].waiting.is_some()).await;
    broker.host.0.busy.store(false, Ordering::SeqCst);
    broker.process("a@2").await;
    assert_eq!(broker.rows().await, ["a[0,10)=1", "a[0,10)=2"]);
}
