//! Stateful modules: what the SDK rejects, and its support for tests.

use levada_plugin::testing::{CALL, TestKey, TestOutput, TestRecord, migrate_state};
use levada_plugin::{Emitted, Event, Fault, Fields, Module, NoConfig, Reaction, Stateful};
use serde_json::{Value, json};

use crate::scripted::Scripted;

/// Always has this reaction.
struct Fixed(Reaction<Option<u64>>);

impl Module for Fixed {
    type Config = NoConfig;
    const FIELDS: Fields = Fields::empty();

    fn new(_: NoConfig) -> Result<Self, String> {
        Ok(Self(Reaction::new()))
    }
}

impl Stateful for Fixed {
    type State = Option<u64>;

    fn handle(&self, _: Event<'_, Option<u64>>) -> Result<Reaction<Option<u64>>, Fault> {
        Ok(self.0.clone())
    }
}

fn failure(reaction: Reaction<Option<u64>>, state: Option<Value>) -> String {
    let module = Fixed(reaction.timer_ms(5));
    let mut key = TestKey::new(&module, "k");
    key.state = state;
    let Err(Fault::Failed(reason)) = key.try_record("orders", &TestRecord::value("1")) else { panic!("it passed") };
    assert_eq!(key.timer_ms, None, "a failed event changes nothing");
    reason
}

#[test]
fn an_event_has_the_state_the_timer_and_the_record_of_the_test() {
    let mut key = TestKey::new(&Scripted, "a\"b");
    key.record(&TestRecord::value(r#"{"state":{"does":"echo"},"after_ms":5}"#).at(10));
    let headers = vec![("h".to_owned(), Some("v".into()))];
    let tombstone = TestRecord { key: Some("own".into()), value: None, headers, timestamp_ms: 12 };
    let record = json!(["test", "own", null, [["h", "v"]], "test", 0, 0]);
    let state = json!({ "does": "echo" });
    assert_eq!(key.record(&tombstone)[0].json(), json!(["a\"b", 12, state, 15, record, CALL.time_ms, CALL.seed]));
    assert_eq!(key.fire_timer()[0].json(), json!(["a\"b", 15, state, null, null, CALL.time_ms, CALL.seed]));
    assert_eq!((key.state, key.timer_ms), (Some(state), None));
}

#[test]
fn each_part_of_an_emitted_record_can_be_set() {
    let headers = vec![("h".to_owned(), None)];
    let emitted = Emitted::new().no_key().tombstone().headers(headers.clone()).timestamp_ms(3);
    let module = Fixed(Reaction::new().emit_to("audit", emitted).emit(Emitted::new().value("null")));
    let expected = [
        TestOutput { to: Some("audit".to_owned()), record: TestRecord { headers, ..TestRecord::default() }.at(3) },
        TestOutput { to: None, record: TestRecord::new("own", "null").at(9) },
    ];
    assert_eq!(TestKey::new(&module, "k").record(&TestRecord::new("own", "1").at(9)), expected);
}

#[test]
fn what_has_no_json_form_fails_the_event() {
    let injected = Emitted::new().value(r#"1,"to":"other""#);
    assert!(failure(Reaction::new().emit(injected), None).contains("is not JSON"));
    assert!(failure(Reaction::new().emit(Emitted::new().key([0xff])), None).contains("is not UTF-8"));
    assert!(failure(Reaction::new().state(None), None).contains("state is null"));
    assert!(failure(Reaction::new(), Some(json!("a text"))).contains("raise STATE_VERSION"));
}

#[test]
fn by_default_only_the_present_version_can_be_migrated() {
    let module = Fixed(Reaction::new());
    assert_eq!(migrate_state(&module, 0, &json!(7)), Ok(json!(7)));
    assert_eq!(migrate_state(&module, 1, &json!(7)), Err(Fault::Unsupported));
    assert_eq!(migrate_state(&Scripted, 1, &json!(7)), Ok(json!({ "state": 7 })));
}
