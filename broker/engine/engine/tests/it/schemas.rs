//! Schemas in produces and reads: the two settings, modules, retries, limits, and nodes that lag. Not here: the
//! registry's calls.

use std::assert_matches;

use bytes::Bytes;
use levada_engine::{
    Acks, BatchesRequest, Engine, Idempotence, ProduceError, ProduceRecord, ProduceRequest, RecordFault, SchemaCause,
    StartPosition, keep_stored,
};
use levada_extension::partition_of_key;
use levada_fake_host::module;
use levada_harness::modules::{engine, put};
use levada_harness::schemas::{OrderForm, Orders, avro_string, framed, register};
use levada_harness::{Bench, START, create, fetch, me, name, p, produce, record, request, try_alter};
use levada_log::{BatchBuilder, NewBatch};
use levada_model::{Header, LeaderEpoch, Offset, Record, SchemaType};
use serde_json::json;

const ORDER: &str = r#"{"k":"a","n":1}"#;

/// The decoded values in partition 0; none for a record that is not decoded.
async fn decoded(engine: &Engine, topic: &str) -> Vec<Option<Bytes>> {
    let fetched = fetch(engine, topic, 0, StartPosition::Earliest).await.expect("a read");
    let records = fetched.records().map(|record| record.expect("it is sound").record);
    records.map(|record| fetched.decoder.clone()?.decode_record(&record).ok()??.value).collect()
}

async fn produce_batch(engine: &Engine, records: &[ProduceRecord]) -> Result<(), ProduceError> {
    let mut builder = BatchBuilder::new(NewBatch::default(), 0);
    records.iter().for_each(|new| builder.push(START, &new.record));
    let bytes = builder.finish().expect("it is not compressed").stamp(Offset(0), LeaderEpoch(0)).bytes()[..].into();
    let request = BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction: None };
    engine.produce_batches(&me(), &name("t"), request).await.map(drop)
}

fn causes(error: ProduceError) -> Vec<(usize, SchemaCause)> {
    let (ProduceError::Records(faults) | ProduceError::BatchRecords { faults, .. }) = error else { panic!("{error}") };
    let causes = faults.into_iter().map(|(index, fault)| match fault {
        RecordFault::Schema(fault) => (index, fault.cause),
        other => panic!("{other}"),
    });
    causes.collect()
}

#[tokio::test]
async fn a_topic_decodes_the_schemas_that_its_setting_names() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    let own = Orders::register(&engine, "t", OrderForm::Avro).await;
    let foreign = Orders::register(&engine, "u", OrderForm::Protobuf).await;
    for topic in ["t", "t.dead-letter"] {
        create(&engine, topic, 1, &[]).await;
        produce(&engine, topic, vec![own.record("a", 1), foreign.record("a", 1)]).await;
        assert_eq!(decoded(&engine, topic).await, [Some(ORDER.into()), None]);
    }
    try_alter(&engine, "t", &[("schema.decode", json!("any"))]).await.expect("altered");
    assert_eq!(decoded(&engine, "t").await, [Some(ORDER.into()), Some(ORDER.into())]);
    // A number of Java's LongSerializer, which begins as a frame does.
    let key = Some(Bytes::copy_from_slice(&1_700_000_000_000_i64.to_be_bytes()));
    let mut decoder = fetch(&engine, "t", 0, StartPosition::Earliest).await.expect("a read").decoder.expect("any");
    assert_eq!(decoder.decode_record(&Record { key, ..Record::default() }), Ok(None));

    try_alter(&engine, "t", &[("schema.decode", json!("none"))]).await.expect("altered");
    assert_eq!(decoded(&engine, "t").await, [None, None]);
    let error = try_alter(&engine, "t", &[("schema.required", json!("value"))]).await.expect_err("nothing could fit");
    assert!(error.to_string().contains("as long as schema.decode is \"none\""), "{error}");
}

#[tokio::test]
async fn a_required_schema_checks_the_payload_of_records_and_of_batches() {
    for form in OrderForm::ALL {
        let (bench, _) = Bench::sim();
        let engine = bench.open();
        create(&engine, "t", 1, &[]).await;
        let orders = Orders::register(&engine, "t", form).await;
        let mut tombstone = record("k", "");
        tombstone.record.value = None;
        let records = [orders.record("a", 1), orders.broken("a"), tombstone, record("k", ORDER)];
        produce_batch(&engine, &records).await.expect("nothing is required yet");
        try_alter(&engine, "t", &[("schema.required", json!("value"))]).await.expect("altered");

        let in_batch = causes(produce_batch(&engine, &records).await.expect_err("two are wrong"));
        assert_matches!(in_batch[..], [(1, SchemaCause::Mismatch { .. }), (3, SchemaCause::NoFrame)], "{in_batch:?}");
        let error = engine.produce(&me(), &name("t"), request(records.to_vec())).await.expect_err("one is wrong");
        assert_eq!(causes(error), in_batch[..1]);
        produce_batch(&engine, &[records[0].clone(), records[2].clone()]).await.expect("both fit");
        produce(&engine, "t", vec![records[3].clone()]).await;
        assert_eq!(decoded(&engine, "t").await[4..], [Some(ORDER.into()), None, Some(ORDER.into())]);
    }
}

#[tokio::test]
async fn a_key_lands_where_java_puts_it_and_a_retry_finds_it_after_a_new_version() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 64, &[("schema.required", json!("key"))]).await;
    let id = register(&engine, "t-key", SchemaType::Avro, r#""string""#).await;
    let once = Idempotence::Key { key: "once".to_owned(), body_digest: [1; 32] };
    let keyed = ProduceRequest { once, ..request(vec![record("ann", "1"), record("bob", "2")]) };
    let first = engine.produce(&me(), &name("t"), keyed.clone()).await.expect("stored");
    let places: Vec<_> = first.records.into_iter().map(|placed| placed.expect("stored")).collect();
    assert_eq!(places[0].partition.0, partition_of_key(&framed(id, &avro_string("ann")), 64));

    let newer = register(&engine, "t-key", SchemaType::Avro, r#"["null","string"]"#).await;
    assert_ne!(places[0].partition.0, partition_of_key(&framed(newer, b"\x02\x06ann"), 64));
    let again = engine.produce(&me(), &name("t"), keyed).await.expect("it was stored");
    // The bytes no longer say which record is in which partition.
    let mut found: Vec<_> = again.records.into_iter().map(|placed| placed.expect("stored")).collect();
    found.sort_by_key(|placed| placed.partition != places[0].partition);
    assert_eq!((again.duplicate, found), (true, places));
}

#[tokio::test]
async fn a_validator_and_a_partitioner_get_decoded_records() {
    let (engine, _host) = engine();
    put(&engine, "rules", module(&["transform"], json!({}))).await;
    put(&engine, "by-length", module(&["partitioner"], json!({}))).await;
    let validator = [("validator", json!("module:rules")), ("validator.config", json!({ "drop": r#""n":2"# }))];
    create(&engine, "t", 1, &validator).await;
    let orders = Orders::register(&engine, "t", OrderForm::Avro).await;
    let records = [orders.record("a", 1), orders.record("a", 2)];
    let error = engine.produce(&me(), &name("t"), request(records.to_vec())).await.expect_err("rejected");
    assert_matches!(&error, ProduceError::Records(all) if matches!(all[..], [(1, RecordFault::Rejected { .. })]));
    assert_matches!(produce_batch(&engine, &records).await, Err(ProduceError::Rejected { record: 1, .. }));

    create(&engine, "u", 16, &[("partitioner", json!("module:by-length")), ("schema.required", json!("key"))]).await;
    register(&engine, "u-key", SchemaType::Avro, r#""string""#).await;
    let placed = produce(&engine, "u", vec![record("ann", "1")]).await.records.remove(0).expect("stored");
    assert_eq!(placed.partition, p(3));
}

#[tokio::test]
async fn an_output_keeps_the_stored_bytes_and_the_frame_header_of_each_unchanged_part() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let stored = Orders::register(&engine, "t", OrderForm::Header).await.record("a", 1).record;
    let mut decoder =
        fetch(&engine, "t", 0, StartPosition::Earliest).await.expect("a read").decoder.expect("a subject");
    let decoded = decoder.decode_record(&stored).expect("it fits").expect("it has a frame");
    assert_eq!(decoded, record("a", ORDER).record);

    let other = Header { name: "seen".to_owned(), value: None };
    let mut rekeyed = Record { key: None, headers: vec![other.clone()], ..decoded.clone() };
    keep_stored(&stored, &decoded, &mut rekeyed);
    assert_eq!(
        rekeyed,
        Record { key: None, value: stored.value.clone(), headers: vec![other, stored.headers[0].clone()] }
    );
    let mut changed = record("a", "{}").record;
    keep_stored(&stored, &decoded, &mut changed);
    assert_eq!(changed, record("a", "{}").record);
}

#[tokio::test]
async fn a_small_request_that_would_grow_beyond_the_limit_is_refused() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("schema.required", json!("value"))]).await;
    let field = json!({ "name": "text", "type": "string", "default": "x".repeat(1_000_000) });
    let schema = json!({ "type": "record", "name": "Large", "fields": [field] });
    register(&engine, "t-value", SchemaType::Avro, &schema.to_string()).await;
    let error = engine.produce(&me(), &name("t"), request(vec![record("k", "{}"); 10_000])).await.expect_err("10 GB");
    assert_eq!(causes(error), (134..10_000).map(|index| (index, SchemaCause::TooLarge)).collect::<Vec<_>>());
}
