//! `sink.format`, the warning of a definition without it, and dry runs that show what is stored.

use levada_model::WarningCode;
use levada_processors::ProcessorDryRun;

use super::super::stateful::json_module;
use super::*;

impl Broker {
    async fn try_out(&self, document: &Value) -> ProcessorDryRun {
        let who = me();
        let tried = self.processors.dry_run_processor(&who, parsed(document), StartPosition::Earliest, 9, None, None);
        tried.await.expect("it runs")
    }

    /// Runs a definition, and checks that its dry run has had the records of the sink.
    async fn try_and_run(&self, document: Value, records: Vec<ProduceRecord>) -> (ProcessorDryRun, Vec<Record>) {
        offsets(&produce(self, "in", records).await);
        let tried = self.try_out(&document).await;
        put(self, parsed(&document)).await;
        long_wait().until("the rows are stored", async || self.read("out").await.len() >= tried.rows.len()).await;
        caught_up(self).await;
        let stored = self.records_of("out").await;
        assert_eq!(tried.rows.iter().map(|row| row.record.clone()).collect::<Vec<_>>(), stored);
        (tried, stored)
    }

    async fn mixed_formats(&self) -> Vec<String> {
        let warnings = info(self).await.warnings;
        let mixed = warnings.iter().filter(|warning| warning.code == WarningCode::MixedFormats);
        mixed.map(ToString::to_string).collect()
    }
}

/// A definition that changes all orders except those whose `n` is 5.
fn setting_five(format: Option<&str>) -> Value {
    let mut document = json!({"steps": [{"map": {"set": {"/n": 5}}}], "sink": {"topic": "out"}});
    if let Some(format) = format {
        document["sink"]["format"] = format.into();
    }
    document
}

fn five_as_json(k: &str) -> Record {
    record(k, &format!(r#"{{"k":"{k}","n":5}}"#)).record
}

#[tokio::test]
async fn json_converts_unchanged_keys_and_values_too() {
    for form in OrderForm::ALL {
        let (broker, orders) = Broker::with_orders(1, form).await;
        let key = register(&broker, "in-key", SchemaType::Avro, STRING).await;
        let records = vec![keyed(key, orders.record("a", 1)), keyed(key, orders.record("b", 5))];
        let (tried, stored) = broker.try_and_run(setting_five(Some("json")), records).await;
        assert_eq!(stored, ["a", "b"].map(five_as_json), "{form:?}");
        assert_eq!((tried.warning, broker.mixed_formats().await), (None, Vec::new()));
    }
}

#[tokio::test]
async fn source_encodes_changed_keys_and_values_with_the_schema_of_their_input() {
    for form in [OrderForm::Avro, OrderForm::Protobuf] {
        let (broker, orders) = Broker::with_orders(1, form).await;
        let key = register(&broker, "in-key", SchemaType::Avro, STRING).await;
        let mut other_key = orders.record("a", 1);
        other_key.record.key = Some("other".into());
        let mut document = setting_five(Some("source"));
        document["steps"] = json!([document["steps"][0], {"rekey": {"json": "/k"}}]);
        let records = vec![keyed(key, other_key), keyed(key, orders.record("b", 5))];
        let (tried, stored) = broker.try_and_run(document, records).await;
        assert_eq!(stored, ["a", "b"].map(|k| keyed(key, orders.record(k, 5)).record), "{form:?}");
        let decoded = tried.rows[0].decoded.clone().map(|part| part.map(|part| (part.id, part.text)));
        assert_eq!(decoded, [Some((key, "a".into())), Some((orders.id, r#"{"k":"a","n":5}"#.into()))]);
    }
}

#[tokio::test]
async fn with_source_an_output_that_does_not_fit_the_schema_fails_its_record() {
    let (broker, orders) = Broker::with_orders(1, OrderForm::Avro).await;
    let document = json!({"steps": [{"map": {"set": {"/extra": 1}}}], "sink": {"topic": "out", "format": "source"}});
    let records = vec![orders.record("a", 1), record("b", "{}")];
    let (tried, stored) = broker.try_and_run(document, records).await;
    assert_eq!(stored, [record("b", r#"{"extra":1}"#).record]);
    let [letter] = &broker.records_of("in.dead-letter").await[..] else { panic!("one letter") };
    let [failure] = &tried.failed[..] else { panic!("{:?}", tried.failed) };
    assert!(failure.reason.contains("the value does not fit schema 1"), "{failure:?}");
    assert_eq!(header(letter, "error"), failure.reason);
}

#[tokio::test]
async fn without_a_format_the_second_format_in_any_task_warns_until_the_definition_has_one() {
    let (broker, orders) = Broker::with_orders(2, OrderForm::Avro).await;
    broker.run_without_format(setting_five(None), in_partition(0, [orders.record("a", 5)])).await;
    assert_eq!((broker.try_out(&setting_five(None)).await.warning, broker.mixed_formats().await), (None, Vec::new()));

    offsets(&produce(&broker, "in", in_partition(1, [orders.record("b", 1)])).await);
    caught_up(&broker).await;
    let [warning] = &broker.mixed_formats().await[..] else { panic!("one warning") };
    assert!(warning.starts_with("the values in out have mixed formats"), "{warning}");
    assert!(warning.ends_with("(1 with a schema, 1 without)"), "{warning}");
    let tried = broker.try_out(&setting_five(None)).await;
    assert_eq!(tried.warning, None, "a new definition has one format");
    let rows: Vec<_> = tried.rows.into_iter().map(|row| row.record).collect();
    assert_eq!(rows, [five_as_json("a"), five_as_json("b")]);

    put(&broker, parsed(&setting_five(Some("json")))).await;
    assert_eq!(broker.mixed_formats().await, [""; 0]);
}

#[tokio::test]
async fn a_dry_run_encodes_for_a_sink_that_requires_a_schema_and_lists_what_the_sink_refuses() {
    let (broker, avro) = Broker::with_orders(1, OrderForm::Avro).await;
    let protobuf = Orders::register(&broker, "out", OrderForm::Protobuf).await;
    broker.alter("out", "schema.required", "value").await;
    let records = vec![avro.record("a", 1), record("b", r#"{"k":"b","extra":1}"#), avro.record("c", 5)];
    let (tried, stored) = broker.try_and_run(setting_five(Some("json")), records).await;
    assert_eq!(stored, ["a", "c"].map(|k| protobuf.record(k, 5).record));
    assert_eq!(tried.rows[0].decoded[1].as_ref().map(|value| value.id), Some(protobuf.id));
    let [failure] = &tried.failed[..] else { panic!("{:?}", tried.failed) };
    assert!(failure.offset == 1 && failure.reason.starts_with("out refuses the record"), "{failure:?}");

    // Without a format, the unchanged order keeps a schema that the sink does not accept.
    let tried = broker.try_out(&setting_five(None)).await;
    assert_eq!(tried.failed.iter().map(|failure| failure.offset).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn the_records_of_a_stateful_module_follow_the_format_also_after_a_repartitioning() {
    simulate(1, async {
        for (format, partitions) in [(None, 1), (None, 2), (Some("json"), 1), (Some("json"), 2)] {
            let (broker, orders) = Broker::with_orders(partitions, OrderForm::Avro).await;
            broker.host.0.joins_jobs.store(true, std::sync::atomic::Ordering::SeqCst);
            modules::put(&broker, "twice", json_module(json!({}), |_, _| Ok(json!({"emit": [{}, {"value": 7}]}))))
                .await;
            let sink = &setting_five(format)["sink"];
            let document = json!({"group_by": {"json": "/k"}, "stateful": {"module": "twice"}, "sink": sink});
            let (tried, stored) = broker.try_and_run(document, vec![orders.record("a", 5)]).await;
            assert_eq!(stored, [five_as_json("a"), record("a", "7").record]);
            assert_eq!((tried.warning, broker.mixed_formats().await), (None, Vec::new()));
        }
    });
}

#[tokio::test]
async fn a_dry_run_names_the_outputs_that_the_definition_of_a_stateful_module_lacks() {
    let broker = Broker::new(1).await;
    let routing = json_module(json!({}), |_, event| Ok(json!({"emit": [{"to": event.key}]})));
    modules::put(&broker, "routing", routing).await;
    offsets(&produce(&broker, "in", ["weak", "known", "strong", "weak"].map(|key| record(key, "1")).into()).await);
    let stateful = json!({"module": "routing", "outputs": {"known": {"topic": "late"}}});
    let tried = broker.try_out(&json!({"stateful": stateful})).await;
    assert_eq!(tried.missing_outputs.iter().collect::<Vec<_>>(), ["strong", "weak"]);
    assert_eq!((tried.rows.len(), tried.failed.len()), (1, 3));
}
