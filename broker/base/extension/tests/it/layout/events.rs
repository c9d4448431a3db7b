//! The JSON form of the calls of a stateful module, and the checks of its results.

use bytes::Bytes;
use levada_extension::{
    EmittedPart, EmittedRecord, Event, EventRecord, Events, Fields, JsonFormError, ModuleResultError, Moment, Reaction,
    TopicAliases, Update, decode_reactions, decode_states, encode_events, encode_states,
};
use levada_model::limits::{JSON_INTEGER_MAX, MODULE_ACCUMULATOR_BYTES_MAX, TIMER_STEPS_BEHIND_MAX};
use levada_model::{Header, Offset, PartitionIndex, Timestamp, TopicName};

const TIMER: Event<'static> = Event {
    key: "b4",
    time: Timestamp(900),
    state: Some(b"\"orders\""),
    timer: None,
    record: None,
    place: 0,
    must_reach: None,
};

const RECORD: EventRecord<'static> = EventRecord {
    topic: "shop",
    partition: PartitionIndex(3),
    offset: Offset(8),
    key: None,
    value: Some(br#"{"id":"a17"}"#),
    headers: &[],
};

fn of_record(record: EventRecord<'_>) -> Event<'_> {
    Event { key: "a17", time: Timestamp(1000), state: None, record: Some(record), ..TIMER }
}

fn with_call<R>(events: &[Event<'_>], run: impl FnOnce(&Events<'_>) -> R) -> R {
    let sources = vec![(TopicName::new("shop").expect("a name"), "orders".to_owned())];
    let names = TopicAliases { sources, outputs: vec!["problems".to_owned()] };
    run(&Events {
        moment: Moment { time: Timestamp(0), seed: 0 },
        names: &names,
        state_bytes_max: MODULE_ACCUMULATOR_BYTES_MAX,
        events,
    })
}

fn encode(events: &[Event<'_>], fields: Fields) -> Result<String, JsonFormError> {
    with_call(events, |call| encode_events(call, fields))
}

fn decode(answer: &str, events: &[Event<'_>]) -> Result<Vec<Reaction>, ModuleResultError> {
    with_call(events, |call| decode_reactions(answer.to_owned(), call))
}

/// The error for the result of one event.
fn error(result: &str, event: Event<'_>) -> String {
    decode(&format!("[{result}]"), &[event]).expect_err(result).to_string()
}

#[test]
fn the_examples_of_the_contract_are_written_and_read() {
    let page = include_str!("../../../../../../plugins/wit/stateful-0.1.0/events.md");
    let examples: Vec<_> = page.split("```json\n").skip(1).filter_map(|rest| rest.split("\n```").next()).collect();
    let events = [of_record(RECORD), TIMER];
    assert_eq!(encode(&events, Fields::VALUE).as_deref(), Ok(examples[0]));
    let value = EmittedPart::Given(Some(Bytes::from(r#"{"status":"unpaid"}"#)));
    let unpaid = EmittedRecord { value, ..EmittedRecord::default() };
    let expected = vec![
        Reaction { state: Update::Set("\"orders\"".into()), timer: Update::Set(Timestamp(1_801_000)), emit: vec![] },
        Reaction { state: Update::Remove, timer: Update::Keep, emit: vec![(Some(0), unpaid)] },
    ];
    assert_eq!(decode(examples[1], &events), Ok(expected));
}

#[test]
fn an_event_has_its_members_and_the_declared_parts_in_a_fixed_order() {
    let headers = [Header { name: "h".to_owned(), value: None }];
    let record = EventRecord { topic: "bank", key: Some(b"k"), value: Some(b" 1.50\n"), headers: &headers, ..RECORD };
    let event = Event { key: "\"", state: Some(b"[]"), timer: Some(Timestamp(5)), ..of_record(record) };
    let head = r#"[{"key":"\"","time":1000,"state":[],"timer":5,"source":"bank","record":{"#;
    let parts =
        r#""key":"k","value":1.50,"headers":[["h",null]],"timestamp":1000,"topic":"bank","partition":3,"offset":8"#;
    assert_eq!(encode(&[event], Fields::from_bits(u8::MAX)), Ok(format!("{head}{parts}}}}}]")));
    assert_eq!(encode(&[event], Fields::default()), Ok(format!("{head}}}}}]")));
}

#[test]
fn a_value_must_be_json_even_if_it_is_not_declared_but_a_key_only_if_it_is() {
    for fields in [Fields::default(), Fields::VALUE] {
        for value in [&b"words"[..], b"", b"1},\"state\":{", b"\"\xff\""] {
            let events = [TIMER, of_record(EventRecord { value: Some(value), ..RECORD })];
            assert_eq!(encode(&events, fields), Err(JsonFormError::Record { place: 1, part: "value", wanted: "JSON" }));
        }
        assert!(encode(&[of_record(EventRecord { value: None, ..RECORD })], fields).is_ok(), "a tombstone");
        let [marked, plain] =
            ["\u{feff}1", "1"].map(|text| of_record(EventRecord { value: Some(text.as_bytes()), ..RECORD }));
        assert_eq!(encode(&[marked], fields), encode(&[plain], fields), "a byte order mark is ignored");
    }
    let binary_key = [of_record(EventRecord { key: Some(b"\xff"), ..RECORD })];
    assert!(encode(&binary_key, Fields::VALUE).is_ok());
    assert!(encode(&binary_key, Fields::KEY).is_err());
}

#[test]
fn absent_keeps_and_null_removes() {
    let answer = r#"[{}, {"emit": null, "timer": null, "state": null}, {"state": false, "timer": 0, "emit": []}]"#;
    let expected = vec![
        Reaction::default(),
        Reaction { state: Update::Remove, timer: Update::Remove, emit: vec![] },
        Reaction { state: Update::Set("false".into()), timer: Update::Set(Timestamp(0)), emit: vec![] },
    ];
    assert_eq!(decode(answer, &[of_record(RECORD); 3]), Ok(expected));
}

#[test]
fn a_result_of_another_form_is_rejected_with_its_cause() {
    for (result, cause) in [
        ("", "0 items; expected 1"),
        ("{},{}", "2 items; expected 1"),
        ("{}]x", "trailing characters"),
        ("null", "expected an object"),
        ("[1,2,[]]", "expected an object"),
        (r#"{"emit":[[null,null,1,false,null,null]]}"#, "expected an object"),
        (r#"{"emit":{}}"#, "expected an array"),
        (r#"{"stat":1}"#, "unknown field `stat`"),
        (r#"{"state":1,"state":2}"#, "duplicate field"),
        (r#"{"timer":1.5}"#, "floating point"),
        (r#"{"timer":9007199254740992}"#, "at most 2^53 - 1"),
        (r#"{"emit":[{"topic":"a"}]}"#, "unknown field `topic`"),
        (r#"{"emit":[{"to":"problem"}]}"#, "\"problem\", but the processor has problems"),
        (r#"{"emit":[{"value":1,"tombstone":true}]}"#, "a tombstone has a value"),
        (r#"{"emit":[{"timestamp":-1}]}"#, "the timestamp -1"),
    ] {
        let error = error(result, of_record(RECORD));
        assert!(error.contains(cause), "{result}: {error}");
    }
}

#[test]
fn each_limit_can_be_reached_but_not_passed() {
    let state = |bytes: usize| format!(r#"{{"state":{}}}"#, "1".repeat(bytes));
    let records = |count: usize| format!(r#"{{"emit":[{}]}}"#, vec!["{}"; count].join(","));
    let headers = |count: usize| format!(r#"{{"emit":[{{"headers":[{}]}}]}}"#, vec![r#"["",null]"#; count].join(","));
    let timer = |time: usize| format!(r#"{{"timer":{time}}}"#);
    let limits: [(&dyn Fn(usize) -> String, usize); 4] = [
        (&state, MODULE_ACCUMULATOR_BYTES_MAX),
        (&records, 100),
        (&headers, 1000),
        (&timer, usize::try_from(JSON_INTEGER_MAX).expect("64 bits")),
    ];
    for (result, max) in limits {
        assert!(decode(&format!("[{}]", result(max)), &[of_record(RECORD)]).is_ok(), "{max}");
        assert!(error(&result(max + 1), of_record(RECORD)).contains("at most"), "{max}");
    }
    let large = vec![b'1'; 1 << 20];
    let copies = error(&records(33), of_record(EventRecord { value: Some(&large), ..RECORD }));
    assert!(copies.contains("bytes of records in all"), "a small result stands for large records: {copies}");
}

#[test]
fn a_timer_needs_values_for_its_records_and_may_only_set_a_later_timer() {
    assert!(error(r#"{"emit":[{"key":"k"}]}"#, TIMER).contains("without a value"));
    assert!(decode(r#"[{"emit":[{"value":null},{"tombstone":true}],"timer":901}]"#, &[TIMER]).is_ok());
    assert!(error(r#"{"timer":900}"#, TIMER).contains("only set a later one"));
    assert!(decode(r#"[{"timer":-5}]"#, &[of_record(RECORD)]).is_ok(), "the broker raises it");

    let far_behind = |steps: i64| Event { must_reach: Some(Timestamp(910 + 10 * steps)), ..TIMER };
    assert!(decode(r#"[{"timer":910}]"#, &[far_behind(TIMER_STEPS_BEHIND_MAX)]).is_ok());
    assert!(error(r#"{"timer":910}"#, far_behind(TIMER_STEPS_BEHIND_MAX + 1)).contains("timers without end"));
}

#[test]
fn a_migration_returns_a_state_for_each_state() {
    assert_eq!((encode_states(&[]), encode_states(&[b"1", b"{}"])), ("[]".to_owned(), "[1,{}]".to_owned()));
    assert_eq!(decode_states("[ 1.50, {} ]".to_owned(), 2), Ok(vec!["1.50".into(), "{}".into()]));
    assert_eq!(decode_states("[1]".to_owned(), 2), Err(ModuleResultError::Count { expected: 2, got: 1 }));
    assert_eq!(decode_states("[1,null]".to_owned(), 2), Err(ModuleResultError::Null { item: 1 }));
}
