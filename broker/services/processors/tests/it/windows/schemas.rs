//! Sources and sinks with schemas, for all kinds of processors and their dry runs. An order decodes to
//! `{"k":"a","n":1}`.

mod sink_formats;

use std::assert_matches;
use std::collections::BTreeMap;

use levada_api::RedriveOutcome;
use levada_engine::{Redrive, RedriveError, RedriveFailure};
use levada_extension::{ModuleWorld, Verdict, partition_of_key};
use levada_harness::processors::parsed;
use levada_harness::schemas::{AVRO_ORDER, OrderForm, Orders, avro_string, framed, register};
use levada_harness::{Calls, Effect, eventually, pass, simulate};
use levada_model::{SchemaId, SchemaType};
use levada_processors::{DryRun, DryRunInput, DryRunOutput};

use super::*;

const STRING: &str = r#""string""#;

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct RedriveFailed(#[from] RedriveError);

impl RedriveFailure for RedriveFailed {
    fn refusal(&self) -> Option<String> {
        None
    }
}

impl Broker {
    async fn with_orders(partitions: u32, form: OrderForm) -> (Self, Orders) {
        let broker = Self::new(partitions).await;
        let orders = Orders::register(&broker, "in", form).await;
        (broker, orders)
    }

    async fn run(&self, document: Value, records: Vec<ProduceRecord>) {
        offsets(&produce(self, "in", records).await);
        put(self, parsed(&document)).await;
        caught_up(self).await;
    }

    /// Like `run`, for a definition that has no sink format because 0.4.0 has stored it.
    async fn run_without_format(&self, document: Value, records: Vec<ProduceRecord>) {
        offsets(&produce(self, "in", records).await);
        levada_harness::processors::put_without_defaults(self, parsed(&document)).await;
        caught_up(self).await;
    }

    async fn records_of(&self, topic: &str) -> Vec<Record> {
        self.read(topic).await.into_iter().map(|(_, record)| record).collect()
    }

    async fn alter(&self, topic: &str, setting: &str, value: &str) {
        let config = BTreeMap::from([(setting.to_owned(), Some(json!(value)))]);
        self.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await.expect("altered");
    }
}

fn above(n: u8) -> Value {
    json!({"filter": {"json": "/n", "greater": n}})
}

fn at(time: i64, record: ProduceRecord) -> ProduceRecord {
    ProduceRecord { timestamp: Some(Timestamp(time)), ..record }
}

/// The record with its key as an Avro string.
fn keyed(id: SchemaId, mut order: ProduceRecord) -> ProduceRecord {
    let key = order.record.key.expect("an order has a key");
    order.record.key = Some(framed(id, &avro_string(str::from_utf8(&key).expect("text"))));
    order
}

/// Whether a record is the original with more headers.
fn has_all_of(record: &Record, original: &Record) -> bool {
    (&record.key, &record.value) == (&original.key, &original.value) && record.headers.starts_with(&original.headers)
}

#[tokio::test]
async fn unchanged_parts_keep_their_bytes_and_changed_ones_are_json_without_a_frame_header() {
    for form in OrderForm::ALL {
        let (broker, orders) = Broker::with_orders(1, form).await;
        let key = register(&broker, "in-key", SchemaType::Avro, STRING).await;
        let small = keyed(key, orders.record("a", 1));
        let large = keyed(key, orders.record("b", 9));
        modules::put(&broker, "f", module(&["transform"], json!({}))).await;
        let passing = [above(5), json!({"select": {"where": "ROWKEY = 'b'"}}), json!({"transform": {"module": "f"}})];
        broker.run_without_format(json!({"steps": passing}), vec![small, large.clone()]).await;
        for step in [json!({"map": {"pick": ["/n"]}}), json!({"rekey": {"json": "/n"}})] {
            put(&broker, parsed(&json!({"steps": [step]}))).await;
            produce(&broker, "in", vec![large.clone()]).await;
            caught_up(&broker).await;
        }
        let found = broker.records_of("out").await;
        let mapped = Record { value: Some(r#"{"n":9}"#.into()), headers: Vec::new(), ..large.record.clone() };
        let rekeyed = Record { key: Some("9".into()), ..large.record.clone() };
        assert_eq!(found, [large.record, mapped, rekeyed], "{form:?}");
    }
}

#[tokio::test]
async fn a_record_that_does_not_decode_follows_on_error_and_a_redrive_sends_its_bytes_back() {
    for form in OrderForm::ALL {
        let (broker, orders) = Broker::with_orders(1, form).await;
        broker.create("in.dead-letter", 1).await;
        broker.alter("in.dead-letter", "schema.required", "both").await;
        let unknown = Orders { id: SchemaId(77), ..orders }.record("c", 3);
        let records = vec![orders.record("a", 1), orders.broken("b"), unknown, record("d", r#"{"n":4}"#)];
        broker.run(json!({"steps": [{"map": {"pick": ["/n"]}}]}), records.clone()).await;
        assert_eq!(out(&broker, "out", 0).await, [r#"{"n":1}"#, r#"{"n":4}"#]);
        assert_eq!(counted(&broker, 4).await.errors, 2);
        let letters = broker.records_of("in.dead-letter").await;
        assert!(has_all_of(&letters[0], &records[1].record) && has_all_of(&letters[1], &records[2].record));
        assert!(header(&letters[0], "error").starts_with("the value does not fit schema 1"), "{letters:?}");
        assert!(header(&letters[1], "error").starts_with("the value names schema 77"), "{letters:?}");

        pause(&broker, true).await;
        let rate = None;
        let to = None;
        let from = None;
        let wait = Duration::from_secs(60);
        let remaining = Vec::new();
        let redrive = Redrive { max: 9, rate, max_redrives: 1, to, force: true, from, dry_run: false, wait, remaining };
        let report =
            broker.redrive::<RedriveFailed>(&me(), &name("in.dead-letter"), redrive, None).await.expect("it runs");
        assert!(report.results.iter().all(|result| result.outcome == RedriveOutcome::Sent));
        let again = broker.records_of("in").await.split_off(4);
        assert!(has_all_of(&again[0], &records[1].record) && has_all_of(&again[1], &records[2].record));
    }
}

#[tokio::test]
async fn a_processor_that_pauses_stops_at_the_record_that_does_not_decode() {
    let (broker, orders) = Broker::with_orders(1, OrderForm::Avro).await;
    produce(&broker, "in", vec![orders.record("a", 1), orders.broken("b"), orders.record("c", 3)]).await;
    put(&broker, failing(Then::Pause, spec(vec![]))).await;
    assert_eq!(failed(&broker).await.1, Some(1));
    assert_eq!(broker.records_of("out").await, [orders.record("a", 1).record]);
    put(&broker, failing(Then::Skip, spec(vec![]))).await;
    pause(&broker, false).await;
    caught_up(&broker).await;
    assert_eq!(broker.records_of("out").await.len(), 2);
    let warning = info(&broker).await.warning().expect("a warning");
    assert!(warning.contains("offset 1 of in partition 0: the value does not fit schema 1"), "{warning}");
}

#[tokio::test]
async fn a_running_processor_follows_the_subject_and_the_setting_of_its_source() {
    let broker = Broker::new(1).await;
    let orders = Orders::register(&broker, "other", OrderForm::Avro).await;
    put(&broker, spec(vec![exists("/n")])).await;
    for n in 1..=5 {
        match n {
            2 => broker.alter("in", "schema.decode", "any").await,
            3 => broker.alter("in", "schema.decode", "subject").await,
            4 => drop(register(&broker, "in-value", SchemaType::Avro, AVRO_ORDER).await),
            5 => broker.alter("in", "schema.decode", "none").await,
            _ => (),
        }
        produce(&broker, "in", vec![orders.record("a", n)]).await;
        caught_up(&broker).await;
    }
    assert_eq!(broker.records_of("out").await, [2, 4].map(|n| orders.record("a", n).record));
}

#[tokio::test]
async fn records_whose_text_is_too_large_together_pass_in_parts() {
    let broker = Broker::new(1).await;
    let field = "x".repeat(100_000);
    let schema = json!({"type": "record", "name": "R", "fields": [{"name": field, "type": "null"}]});
    let id = register(&broker, "in-value", SchemaType::Avro, &schema.to_string()).await;
    let mut small = record("k", "");
    small.record.value = Some(framed(id, &[]));
    broker.run(json!({}), vec![small.clone(); 200]).await;
    assert_eq!(broker.records_of("out").await, vec![small.record; 200]);
    assert_eq!(counted(&broker, 200).await.errors, 0);
}

#[tokio::test]
async fn a_row_in_the_format_kafka_reads_the_stored_key_and_the_decoded_value() {
    let (broker, orders) = Broker::with_orders(1, OrderForm::Header).await;
    let key = register(&broker, "in-key", SchemaType::Avro, STRING).await;
    let mut order = orders.record("a", 7);
    let number = i64::from(key.0) << 24;
    order.record.key = Some(number.to_be_bytes().to_vec().into());
    let row = json!({"columns": "id BIGINT KEY, n INT", "format": {"key": "kafka"}});
    broker.run(json!({"row": row, "steps": [{"select": {"columns": "id + n AS sum"}}]}), vec![order.clone()]).await;
    let value = Some(json!({"sum": number + 7}).to_string().into());
    assert_eq!(broker.records_of("out").await, [Record { value, headers: Vec::new(), ..order.record }]);
}

#[tokio::test]
async fn a_sink_row_gives_its_format_also_to_an_unchanged_key_and_value() {
    let (broker, orders) = Broker::with_orders(1, OrderForm::Header).await;
    let order = keyed(register(&broker, "in-key", SchemaType::Avro, STRING).await, orders.record("a", 7));
    broker.run(json!({"sink": {"topic": "out", "row": {}}}), vec![order]).await;
    let as_json = Record { key: Some("a".into()), value: Some(r#"{"k":"a","n":7}"#.into()), headers: Vec::new() };
    assert_eq!(broker.records_of("out").await, [as_json]);
}

#[test]
fn windows_of_several_sources_group_by_decoded_keys_and_late_records_keep_their_bytes() {
    simulate(1, async {
        let (broker, avro) = Broker::with_orders(2, OrderForm::Header).await;
        broker.create("more", 1).await;
        let protobuf = Orders::register(&broker, "more", OrderForm::Protobuf).await;
        let key = register(&broker, "in-key", SchemaType::Avro, STRING).await;
        produce(&broker, "more", vec![at(2, protobuf.record("a", 20))]).await;
        let document = json!({
            "sources": [{"topic": "in"}, {"topic": "more"}], "window": {"tumbling": {"size_ms": 10, "grace_ms": 0}}, "emit": "final",
            "aggregate": {"sum": {"json": "/n"}}, "late": {"topic": "late"},
        });
        let records = [at(1, avro.record("a", 1)), at(3, avro.broken("a")), at(15, avro.record("a", 2))];
        broker.run(document, records.map(|record| keyed(key, record)).into()).await;
        long_wait().until("the window is closed", async || !broker.rows().await.is_empty()).await;
        assert_eq!(broker.rows().await, ["a[0,10)=21"]);
        assert_eq!(broker.records_of("in.dead-letter").await.len(), 1);
        let explained = broker.processors.explain_window(&me(), &called(P), "a".into(), Some(Timestamp(10))).await;
        assert_eq!(explained.expect("a window").matches, Some(true));

        let late = keyed(key, at(4, avro.record("a", 3)));
        produce(&broker, "in", vec![late.clone()]).await;
        long_wait().until("the record is late", async || !broker.read("late").await.is_empty()).await;
        assert!(has_all_of(&broker.records_of("late").await[0], &late.record));
    });
}

#[tokio::test]
async fn a_window_is_explained_from_the_decoded_records_of_its_source() {
    let (broker, orders) = Broker::with_orders(1, OrderForm::Protobuf).await;
    let document =
        json!({"window": {"tumbling": {"size_ms": 10, "grace_ms": 0}}, "aggregate": {"sum": {"json": "/n"}}});
    broker
        .run(document, vec![at(1, orders.record("a", 1)), at(2, orders.broken("a")), at(3, orders.record("a", 4))])
        .await;
    assert!(!broker.has_topic(GROUPS));
    let explained = broker.processors.explain_window(&me(), &called(P), "a".into(), Some(Timestamp(0))).await;
    let explained = explained.expect("a window");
    assert_eq!((explained.recomputed, explained.records.len()), (Some("5".into()), 2));
}

#[tokio::test]
async fn a_join_of_tables_matches_the_decoded_keys_and_fields_of_two_formats() {
    let (broker, avro) = Broker::with_orders(1, OrderForm::Avro).await;
    broker.create("more", 1).await;
    let protobuf = Orders::register(&broker, "more", OrderForm::Protobuf).await;
    let key = register(&broker, "in-key", SchemaType::Avro, STRING).await;
    produce(&broker, "more", vec![protobuf.record("a", 20)]).await;
    let [left, right] = [("in", "l"), ("more", "r")].map(|(topic, side)| {
        let row = json!({"kind": "table", "columns": "id STRING PRIMARY KEY, n INT"});
        json!({"topic": topic, "row": row, "steps": [{"select": {"columns": format!("n AS {side}")}}]})
    });
    let document = json!({
        "sources": [{"topic": "in"}, {"topic": "more"}], "join": {"kind": "inner", "left": left, "right": right},
        "steps": [{"select": {"columns": "l + r AS sum"}}],
    });
    broker.run(document, vec![keyed(key, avro.record("a", 1))]).await;
    long_wait().until("the rows are joined", async || !broker.read("out").await.is_empty()).await;
    assert_eq!(broker.records_of("out").await, [record("a", r#"{"sum":21}"#).record]);
}

#[test]
fn a_stateful_module_reads_json_and_passes_stored_bytes_also_after_a_repartitioning() {
    simulate(1, async {
        for (form, partitions) in [(OrderForm::Avro, 1), (OrderForm::Protobuf, 2), (OrderForm::Header, 2)] {
            let (broker, orders) = Broker::with_orders(partitions, form).await;
            let order = keyed(register(&broker, "in-key", SchemaType::Avro, STRING).await, orders.record("a", 7));
            let twice = super::stateful::json_module(json!({}), |_, event| {
                let value: Value =
                    serde_json::from_slice(event.record.and_then(|record| record.value).ok_or("no value")?)
                        .expect("JSON");
                Ok(json!({"emit": [{}, {"value": value["n"]}]}))
            });
            broker.host.0.joins_jobs.store(true, std::sync::atomic::Ordering::SeqCst);
            modules::put(&broker, "twice", twice).await;
            broker
                .run_without_format(
                    json!({"group_by": {"json": "/k"}, "stateful": {"module": "twice"}}),
                    vec![order.clone()],
                )
                .await;
            long_wait().until("both are emitted", async || broker.read("out").await.len() == 2).await;
            assert_eq!(broker.has_topic(GROUPS), partitions > 1);
            let changed = Record { value: Some("7".into()), headers: Vec::new(), ..order.record.clone() };
            assert_eq!(broker.records_of("out").await, [order.record, changed], "{form:?}");
        }
    });
}

#[tokio::test]
async fn a_sink_that_requires_a_schema_gets_encoded_outputs_and_those_that_do_not_fit_follow_on_error() {
    let (broker, avro) = Broker::with_orders(1, OrderForm::Header).await;
    let protobuf = Orders::register(&broker, "out", OrderForm::Protobuf).await;
    broker.alter("out", "schema.required", "value").await;
    let records = vec![avro.record("a", 1), record("b", r#"{"k":"b","extra":1}"#), record("c", r#"{"k":"c"}"#)];
    broker.run(json!({"steps": [{"map": {"set": {"/n": 5}}}]}), records.clone()).await;
    assert_eq!(broker.records_of("out").await, ["a", "c"].map(|k| protobuf.record(k, 5).record));
    let [letter] = &broker.records_of("in.dead-letter").await[..] else { panic!("one letter") };
    assert!(has_all_of(letter, &records[1].record) && header(letter, "error").contains("extra"), "{letter:?}");
}

#[tokio::test]
async fn the_rows_of_an_aggregate_get_the_schemas_of_their_sink_row_and_the_partition_of_the_encoded_key() {
    let broker = Broker::new(2).await;
    broker.create("sums", 5).await;
    let orders = Orders::register(&broker, "sums", OrderForm::Avro).await;
    let key = register(&broker, "sums-key", SchemaType::Avro, STRING).await;
    let row = json!({
        "key": ["k"], "format": {"key": "avro", "value": "avro"},
        "key_schema": {"id": key.0}, "value_schema": {"id": orders.id.0, "fields": ["k", "n"]},
    });
    let document = json!({
        "row": {"columns": "k STRING"}, "group_by": {"json": "/k"}, "sink": {"topic": "sums", "row": row},
        "aggregate": {"sql": {"input": "k STRING KEY", "calls": "COUNT(*) AS n"}},
    });
    let keys = ["a", "b", "c", "d"];
    broker.run(document, keys.map(|k| event(k, 1)).into()).await;
    for k in keys {
        let wanted = keyed(key, orders.record(k, 1)).record;
        let partition = partition_of_key(wanted.key.as_ref().expect("a key"), 5);
        let has_it = async || {
            let fetched = fetch(&broker, "sums", partition, StartPosition::Earliest).await.expect("a read");
            fetched.records().any(|stored| stored.expect("sound").record == wanted)
        };
        until("the row is in the partition of its encoded key", has_it).await;
    }
}

#[tokio::test]
async fn dry_runs_of_processors_and_modules_get_json_and_list_the_records_that_do_not_decode() {
    for form in OrderForm::ALL {
        let (broker, orders) = Broker::with_orders(1, form).await;
        produce(&broker, "in", vec![orders.record("a", 1), orders.broken("b"), orders.record("c", 9)]).await;
        let document = parsed(&json!({"steps": [above(5)]}));
        let tried = broker.processors.dry_run_processor(&me(), document, StartPosition::Earliest, 9, None, None).await;
        let tried = tried.expect("it runs");
        let [row] = &tried.rows[..] else { panic!("{:?}", tried.rows) };
        assert_eq!(row.record, orders.record("c", 9).record);
        assert_eq!(row.decoded[1].as_ref().expect("it has a schema").text, r#"{"k":"c","n":9}"#);
        assert_eq!(
            (tried.records_in, tried.failed.iter().map(|failure| failure.offset).collect::<Vec<_>>()),
            (3, vec![1])
        );

        modules::put(&broker, "f", module(&["transform"], json!({}))).await;
        let input = DryRunInput::Topic { topic: name("in"), from: StartPosition::Earliest, max_records: 9 };
        let world = ModuleWorld::Transform;
        let config = json!({"drop": r#""n":9"#}).to_string();
        let request =
            DryRun { world, version: None, script: None, config, input, compare_with: None, partition_count: None };
        let tried =
            broker.processors.dry_run_module(&me(), &modules::named("f"), request).await.expect("it runs").tried;
        assert_matches!(&tried.output, Ok(DryRunOutput::Verdicts(all)) if *all == [Verdict::Pass, Verdict::Drop]);
        let [(1, fault)] = &tried.faults[..] else { panic!("{:?}", tried.faults) };
        assert!(fault.to_string().contains("does not fit schema 1"), "{fault}");
    }
}

#[test]
fn a_task_at_a_node_that_lags_waits_for_the_first_schema_and_for_a_later_one() {
    simulate(1, async {
        let cluster = super::cluster::start(3, 3).await;
        let controller = cluster.controller().await;
        let partition = u32::from(cluster.leader("in", 0).await == controller);
        let worker = cluster.leader("in", partition).await;
        let other = cluster.node(controller);
        assert_ne!(worker, controller);
        put(&other, parsed(&json!({"steps": [{"map": {"pick": ["/n"]}}], "guarantee": "at-least-once"}))).await;
        super::cluster::process(&other, in_partition(partition, [record("", "{}")])).await;
        for (n, doc) in [(1, "first"), (2, "second")] {
            let lag = cluster.block(Calls::all().to(worker).named("quorum-raft"), Effect::Hold);
            let text = AVRO_ORDER.replacen('{', &format!(r#"{{"doc":"{doc}","#), 1);
            let orders =
                Orders { form: OrderForm::Avro, id: register(&other, "in-value", SchemaType::Avro, &text).await };
            for record in [record("", "{}"), orders.record("a", n)] {
                offsets(&produce(&other, "in", in_partition(partition, [record])).await);
                pass(Duration::from_millis(200)).await;
                assert_eq!(out(&other, "out", 0).await.len(), 2 * usize::from(n), "only the plain record passes");
            }
            assert!(!cluster.node(worker).processors.engine().image().registry.schemas.contains_key(&orders.id));
            cluster.lift(lag);
            eventually("the record is processed", async || has_caught_up(&other).await).await;
        }
        assert_eq!(out(&other, "out", 0).await, ["{}", "{}", r#"{"n":1}"#, "{}", r#"{"n":2}"#]);
    });
}
