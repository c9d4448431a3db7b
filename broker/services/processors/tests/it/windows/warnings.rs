//! A processor says why it does not use records: the cause, the pointer and one offset.

use levada_model::TimeUnit;

use super::*;

/// The warning of a processor after these values, which have no keys. Its log must have the same cause.
async fn warning_for(spec: ProcessorSpec, values: &[Option<&str>]) -> String {
    let broker = Broker::running(spec).await;
    produce(&broker, "in", values.iter().map(|value| keyless(*value)).collect()).await;
    broker.catch_up().await;
    let warning = pause(&broker, true).await.warning().unwrap_or_default();
    let log = broker.processors.processor_logs(&me(), &called(P), 0, 100).await.expect("a log");
    assert!(warning.is_empty() || log.lines.iter().any(|line| line.message == warning), "{warning}: {log:?}");
    warning
}

fn keyless(value: Option<&str>) -> ProduceRecord {
    let record = Record { value: value.map(|value| value.to_owned().into()), ..Record::default() };
    ProduceRecord { record, ..event("", 1) }
}

fn grouped_by(pointer: &str) -> ProcessorSpec {
    aggregating(OperatorSpec { group_by: Some(KeyPointers::One(pointer.to_owned())), ..count() })
}

fn picking(pointer: &str) -> ProcessorStep {
    ProcessorStep::Map { pick: Some(vec![pointer.to_owned()]), set: Vec::new() }
}

fn timed(time_unit: Option<TimeUnit>) -> ProcessorSpec {
    ProcessorSpec { timestamp: Some("/t".to_owned()), time_unit, ..grouped_by("/k") }
}

#[tokio::test]
async fn each_cause_is_in_the_status_and_the_log_with_its_pointer_and_an_offset() {
    let sum = OperatorSpec { kind: OperatorKind::Sum("/amuont".to_owned()), ..by_pointer(count()) };
    let rekey = ProcessorStep::Rekey(KeyPointers::One("/after/id".to_owned()));
    let order = Some(r#"{"k":"a","amount":5,"user":{"id":"7"}}"#);
    let cases = [
        (aggregating(count()), order, "the group is the record's key", "it has no key"),
        (grouped_by("/user.id"), order, "group_by finds no key at /user.id", "it has only /amount, /k, /user"),
        (grouped_by("/user/name"), order, "at /user/name of the value", "it has only /user/id"),
        (grouped_by("/k"), Some("k=a"), "at /k of the value", "it is not JSON"),
        (aggregating(sum), order, "sum finds no number at /amuont", "it has only /amount, /k, /user"),
        (timed(None), Some(r#"{"t":"01/02/2026"}"#), "no time at /t", "the order of day and month is not known"),
        (timed(None), Some(r#"{"k":"a","t":-5}"#), "the time is before 1970", "it is -5 ms"),
        (timed(None), Some(r#"{"k":"a","t":1767225605}"#), "went to the dead letters", r#"set "unit":"s""#),
        (timed(Some(TimeUnit::Seconds)), Some(r#"{"k":"a","t":1767225605000}"#), r#""unit":"ms""#, "it has 1767"),
        (spec(vec![equals("/user/id", json!(7))]), order, "filter of step 0", r#"it has "7" there"#),
        (spec(vec![exists("/stauts")]), order, "no value of the tested type at /stauts", "it has only"),
        (spec(vec![filter("/stauts", JsonTest::NotEquals(json!(1)))]), order, "at /stauts in none", "it has only"),
        (spec(vec![picking("/idd")]), order, "map of step 0, which finds a value at /idd in none", "it has only"),
        (timed(None), Some(r#"{"k":"a","t":"20260131"}"#), "looks like a date", "20260131"),
        (spec(vec![rekey.clone()]), Some(r#"{"after":null}"#), "rekey of step 0", "it has null at /after"),
        (spec(vec![rekey]), None, r#"of a tombstone: to keep deletes"#, "it has no value"),
        (failing(Then::Skip, spec(vec![picking("/k")])), Some("k=a"), "skipped by on_error", "the value is not JSON"),
    ];
    for (spec, value, cause, detail) in cases {
        let warning = warning_for(ProcessorSpec { keeps_null_keys: false, ..spec }, &[value, value]).await;
        assert!(warning.starts_with("2 records ") && warning.contains(cause), "{cause}: {warning}");
        assert!(warning.contains("(offset 0 of in partition 0: ") && warning.contains(detail), "{detail}: {warning}");
    }
}

#[tokio::test]
async fn a_group_that_no_record_has_is_null_and_gets_advice() {
    let warning = warning_for(aggregating(count()), &[Some("{}"); 2]).await;
    assert!(warning.starts_with("2 records in the group null, because no record has a key"), "{warning}");
}

#[tokio::test]
async fn records_that_are_used_or_dropped_on_purpose_give_no_warning() {
    let cases = [
        (grouped_by("/k"), ["\u{feff}{\"k\":\"a\"}", r#"{"k":"a"}"#]),
        (timed(Some(TimeUnit::Milliseconds)), [r#"{"k":"a","t":1767225605}"#; 2]),
        (spec(vec![equals("/status", json!("paid"))]), [r#"{"status":"open"}"#; 2]),
        (spec(vec![equals("/optional", json!(1))]), ["{}", r#"{"optional":1}"#]),
        (spec(vec![picking("/optional")]), ["{}", r#"{"optional":1}"#]),
        (spec(vec![filter("/deleted", JsonTest::NotEquals(json!(true)))]), ["{}", r#"{"deleted":true}"#]),
    ];
    for (spec, values) in cases {
        assert_eq!(warning_for(spec, &values.map(Some)).await, "");
    }
}

#[tokio::test]
async fn late_records_are_a_warning_while_they_are_many() {
    let mut broker = Broker::running(aggregating(count())).await;
    broker.process("a@20 a@1").await;
    broker.cut_power();
    broker.process("a@21").await;
    let warning = "1 record late for a window: raise grace_ms, or sort the input by time (offset 1 of in partition 0: its \
        time is 19 ms before the stream time)";
    assert_eq!(info(&broker).await.warning().as_deref(), Some(warning));
    broker.process(&["a@22"; 100].join(" ")).await;
    assert_eq!(info(&broker).await.warning(), None);
    broker.process(&["a@1"; 1_000].join(" ")).await;
    assert!(info(&broker).await.warning().is_some_and(|warning| warning.starts_with("1001 records late")));
}

#[tokio::test]
async fn a_warning_ends_with_a_new_document_or_a_day_after_a_small_share() {
    let broker = Broker::running(ProcessorSpec { keeps_null_keys: false, ..aggregating(count()) }).await;
    produce(&broker, "in", vec![keyless(None)]).await;
    broker.process(&["a@1"; 200].join(" ")).await;
    assert!(info(&broker).await.warning().is_some());
    broker.bench.clock.advance(24 * 60 * 60 * 1_000);
    assert_eq!(info(&broker).await.warning(), None);

    produce(&broker, "in", vec![keyless(None)]).await;
    broker.catch_up().await;
    assert!(info(&broker).await.warning().is_some_and(|warning| warning.starts_with("2 records skipped")));
    assert_eq!(put(&broker, documented(json!("other"), aggregating(count()))).await.0.warning(), None);
}

#[tokio::test]
async fn an_aggregate_over_the_updates_of_another_is_refused() {
    let sum = OperatorKind::Sum("/value".to_owned());
    let cases = [
        (count(), sum.clone(), Some(r#"set "emit":"final""#)),
        (OperatorSpec { window: None, ..count() }, sum.clone(), Some("read them as a table")),
        (final_count(), sum, None),
        (count(), OperatorKind::Max("/value".to_owned()), None),
    ];
    for (earlier, kind, remedy) in cases {
        let broker = Broker::running(aggregating(earlier)).await;
        let mut later = ProcessorSpec { sink: name("late"), ..aggregating(OperatorSpec { kind, ..count() }) };
        later.sources[0].topic = name("out");
        let refusal = broker.processors.put_processor(&me(), &called("later"), later).await.err();
        assert_eq!(refusal.is_some(), remedy.is_some(), "{refusal:?}");
        if let Some(remedy) = remedy {
            let Some(ProcessorError::Document(fields)) = refusal else { panic!("{refusal:?}") };
            assert!(fields[0].1.contains(remedy), "{fields:?}");
        }
    }
}
