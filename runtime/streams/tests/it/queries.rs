//! Queries, and the text of keys and rows.

use levada_extension::NativeAggregator;
use levada_model::{Offset, Timestamp};
use levada_streams::{Emit, StateQuery, Windows, group_key, sink_records};

use crate::support::{Concat, TUMBLING, Task, all, events, keyed};

#[test]
fn each_condition_of_a_query_selects_its_windows() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.rows("b@1 ab@2 a@3 a@11");
    task.commit(b"");
    let rows = ["a 0..10 x@3", "a 10..20 x@11", "ab 0..10 x@2", "b 0..10 x@1"];
    assert_eq!(task.state(StateQuery { key: Some("a".into()), ..all() }), rows[..2]);
    assert_eq!(task.state(StateQuery { key: Some("c".into()), ..all() }), rows[..0]);
    assert_eq!(task.state(StateQuery { prefix: Some("a".into()), ..all() }), rows[..3]);
    assert_eq!(task.state(StateQuery { key_from: Some("ab".into()), key_to: Some("b".into()), ..all() }), [rows[2]]);
    assert_eq!(task.state(StateQuery { from: Some(Timestamp(10)), ..all() }), [rows[1]]);
    assert_eq!(task.state(StateQuery { to: Some(Timestamp(0)), ..all() }), [rows[0], rows[2], rows[3]]);
    assert_eq!(task.state(StateQuery { open: Some(false), ..all() }), [rows[0], rows[2], rows[3]]);
    let first = task.search(&Concat(1), all()).remove(0);
    assert_eq!(task.state(StateQuery { after: Some(("a".into(), first.window)), limit: 2, ..all() }), rows[1..3]);
}

#[test]
fn a_search_of_several_steps_finds_the_first_keys_and_the_largest_values() {
    let sum = NativeAggregator::Sum("".parse().expect("a pointer")).build();
    let mut input = events("x@0=9007199254740992 z@0=-0.5 a@0=-3");
    input.extend((0..25_000).rev().map(|number| (format!("k{number:05}"), 0, Some("-2".to_owned()))));
    input.extend(events("y@0=9007199254740993"));
    let mut task = Task::new(Windows::None, Emit::Changes);
    task.process(&*sum, &keyed(&input));
    task.commit(b"");
    for (largest_first, keys) in [(false, ["a", "k00000", "k00001"]), (true, ["y", "x", "z"])] {
        let entries = task.search(&*sum, StateQuery { largest_first, limit: 3, ..all() });
        assert_eq!(entries.iter().map(|entry| &*entry.key).collect::<Vec<_>>(), keys);
    }
}

#[test]
fn a_window_that_began_in_an_earlier_input_has_no_offsets() {
    let mut task = Task::new(TUMBLING, Emit::Changes);
    task.rows("a@1");
    task.operator.set_input_version(1);
    task.rows("a@2 b@2 b@3");
    task.commit(b"");
    let offsets: Vec<_> = task.search(&Concat(1), all()).into_iter().map(|entry| entry.offsets).collect();
    assert_eq!(offsets, [None, Some(Offset(1)..=Offset(2))]);
}

#[test]
fn a_group_key_is_a_text_other_json_or_an_array() {
    assert_eq!(group_key(&[Some(r#""a\u00e9""#)]), "aé");
    assert_eq!(group_key(&[Some("1.50")]), "1.50");
    assert_eq!(group_key(&[Some(r#""\u00e9""#), Some("7")]), r#"["é",7]"#);
    assert_eq!([group_key(&[None]), group_key(&[Some("null")])], [levada_model::NULL_KEY; 2]);
    assert_eq!([group_key(&[Some("1"), None]), group_key(&[Some("null"), Some("1")])], ["[1,null]", "[null,1]"]);
}

#[test]
fn a_sink_record_has_the_bounds_of_its_window_in_key_and_value() {
    let session = Windows::Session { gap_ms: 5 };
    let value = r#"{"key":"\"","window_start":1,"window_end":2,"value":"xx"}"#;
    for (windows, plain_key, row, key, value) in [
        (session, false, 1, r#"{"key":"\"","window_start":1,"window_end":1}"#, None),
        (session, false, 2, r#"{"key":"\"","window_start":1,"window_end":2}"#, Some(value)),
        (session, true, 2, "\"", Some(value)),
        (Windows::None, false, 1, "\"", Some(r#"{"key":"\"","value":"xx"}"#)),
    ] {
        let rows = Task::new(windows, Emit::Changes).process(&Concat(1), &keyed(&events("\"@1 \"@2"))).rows;
        let record = sink_records(&rows, plain_key).remove(row);
        assert_eq!((record.key, record.value), (Some(key.into()), value.map(Into::into)));
    }
}
