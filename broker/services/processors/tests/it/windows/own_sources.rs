//! Sources with their own group key and time.

use levada_harness::processors::parsed;

use super::*;

/// Counts in tumbling windows.
fn counting(mut more: Value) -> ProcessorSpec {
    more["window"] = json!({"tumbling": {"size_ms": 10_000, "grace_ms": 60_000}});
    more["aggregate"] = json!({"count": {}});
    parsed(&more)
}

#[tokio::test]
async fn each_source_of_an_aggregate_has_its_own_key_and_time_or_those_of_the_document() {
    let broker = Broker::new(2).await;
    for topic in ["own", "plain"] {
        broker.create(topic, 1).await;
    }
    produce(&broker, "in", records("a@1 b@10001")).await;
    let own = [r#"{"who":"a","at":2}"#, r#"{"who":"b","at":11}"#, r#"{"k":"a","at":3}"#];
    produce(&broker, "own", own.map(|value| record("other", value)).into()).await;
    let plain = ProduceRecord { timestamp: Some(Timestamp(3)), ..record("a", r#"{"k":"b","t":10001}"#) };
    produce(&broker, "plain", vec![plain]).await;
    let sources = json!([
        {"topic": "in"},
        {"topic": "own", "group_by": {"json": "/who"}, "timestamp": {"json": "/at", "unit": "s"}},
        {"topic": "plain", "group_by": "key", "timestamp": "record"},
    ]);
    put(&broker, counting(json!({"sources": sources, "group_by": {"json": "/k"}, "timestamp": {"json": "/t"}}))).await;
    broker.catch_up().await;
    assert_eq!(
        broker.state().await,
        ["a[0,10000)=3", "b[10000,20000)=2", &format!("{}[0,10000)=1", levada_model::NULL_KEY)]
    );

    let who = me();
    let processor = called(P);
    let explained = broker.processors.explain_window(&who, &processor, "a".to_owned(), Some(Timestamp(0))).await;
    let explained = explained.expect("it is there");
    let times: Vec<_> = explained.records.iter().map(|record| (&*record.topic, record.time)).collect();
    assert_eq!((times, explained.matches), (vec![("in", 1), ("plain", 3), ("own", 2_000)], Some(true)));
}

#[tokio::test]
async fn the_key_of_the_source_decides_whether_records_are_repartitioned() {
    let pointer = json!({"json": "/k"});
    for (of_source, of_document, is_repartitioned) in
        [(&pointer, &json!("key"), true), (&json!("key"), &pointer, false)]
    {
        let broker = Broker::new(2).await;
        let sources = json!([{"topic": "in", "group_by": of_source}]);
        put(&broker, counting(json!({"sources": sources, "group_by": of_document}))).await;
        assert_eq!(broker.has_topic(GROUPS), is_repartitioned);
    }
}

#[tokio::test]
async fn a_key_that_moves_from_the_document_to_its_source_keeps_the_state() {
    let broker = Broker::running(counting(json!({"group_by": {"json": "/k"}}))).await;
    broker.process("a@1").await;
    put(&broker, counting(json!({"sources": [{"topic": "in", "group_by": {"json": "/k"}}]}))).await;
    broker.process("a@2").await;
    assert_eq!(broker.state().await, ["a[0,10000)=2"]);
}

#[tokio::test]
async fn a_processor_without_state_gives_records_the_time_of_their_source() {
    let spec = parsed(&json!({"sources": [{"topic": "in", "timestamp": {"json": "/t", "unit": "s"}}]}));
    let broker = Broker::running(spec).await;
    broker.process("a@7").await;
    caught_up(&broker).await;
    assert_eq!(broker.read("out").await[0].0, Timestamp(7_000));
}
