//! Valid and invalid frames of clients.

use super::*;
use crate::GroupStart;
use crate::record_query::AcksWord;
use crate::ws::FrameId;

fn read(text: &str) -> Result<ClientFrame, BadFrame> {
    read_frame(&Bytes::copy_from_slice(text.as_bytes()))
}

/// A subscription with these further members, or the pointer of its first error.
fn subscribe(members: &str) -> Result<Box<Subscribe>, String> {
    match read(&format!(r#"{{"type":"subscribe","id":1,{members}}}"#)) {
        Ok(ClientFrame::Subscribe(subscribe)) => Ok(subscribe),
        Ok(other) => panic!("{other:?}"),
        Err(bad) => Err(bad.problem.errors[0].pointer.clone()),
    }
}

fn start_of(more: &str) -> Result<StreamStart, String> {
    match subscribe(&format!(r#""topics":["t"]{more}"#))?.of {
        StreamOf::Topics { start, .. } => Ok(start),
        other @ StreamOf::Group { .. } => panic!("{other:?}"),
    }
}

fn filter_of(more: &str) -> Option<StreamFilter> {
    subscribe(&format!(r#""topics":["t"]{more}"#)).expect("valid").filter
}

fn member_of(more: &str) -> Result<(String, JoinGroup, Option<String>), String> {
    match subscribe(&format!(r#""group":"g"{more}"#))?.of {
        StreamOf::Group { group, join, cursor } => Ok((group, *join, cursor)),
        other @ StreamOf::Topics { .. } => panic!("{other:?}"),
    }
}

#[test]
fn every_frame_is_read_whatever_the_order_of_its_members() {
    let id = FrameId::Text("a".into());
    for (text, frame) in [
        (r#"{"type":"ping"}"#, ClientFrame::Ping { id: None }),
        (r#"{"id":7,"type":"ping"}"#, ClientFrame::Ping { id: Some(FrameId::Number(7)) }),
        (r#"{"id":"a","t\u0079pe":"unsubscribe"}"#, ClientFrame::Unsubscribe { id: id.clone() }),
        (r#"{"number":3,"type":"sync","id":"a"}"#, ClientFrame::Sync { id: id.clone(), number: 3 }),
        (r#"{"cursor":"x","type":"commit","id":"a"}"#, ClientFrame::Commit { id: id.clone(), cursor: "x".into() }),
        (
            r#" {"type":"credit","id":"a","records":0,"bytes":9007199254740991} "#,
            ClientFrame::Credit(id.clone(), Credit { records: Some(0), bytes: Some(JSON_INTEGER_MAX) }),
        ),
        (
            r#"{"records":[ {"value":1} ],"acks":"none","topic":"t","type":"produce","id":"a"}"#,
            ClientFrame::Produce(Produce {
                id: id.clone(),
                topic: "t".into(),
                acks: AcksWord::None,
                idempotency_key: None,
                expected_offset: None,
                transaction: None,
                records: Bytes::from_static(br#"[ {"value":1} ]"#),
            }),
        ),
    ] {
        assert_eq!(read(text), Ok(frame), "{text}");
    }
}

#[test]
fn a_subscription_with_sql_has_the_fields_of_a_request_and_no_others() {
    let fields =
        r#""sql":"SELECT ?","params":[1.10],"from":"earliest","idle_ms":1,"wait_ms":2,"interval_ms":3,"cursor":"c""#;
    let request = strict::from_json(format!("{{{fields}}}").as_bytes()).expect("a request");
    let frame = read(&format!(r#"{{"type":"subscribe","id":1,{fields}}}"#));
    assert_eq!(frame, Ok(ClientFrame::Query { id: FrameId::Number(1), request: Box::new(request) }));
    for (members, pointer) in [
        (r#""sql":"x","topics":["t"]"#, "/topics"),
        (r#""sql":"x","params":1"#, "/params"),
        (r#""sql":null"#, "/sql"),
        (r#""topics":["t"],"wait_ms":1"#, "/wait_ms"),
    ] {
        assert_eq!(subscribe(members), Err(pointer.to_owned()), "{members}");
    }
}

#[test]
fn a_subscription_has_one_start() {
    assert_eq!(start_of(""), Ok(StreamStart::Default));
    assert_eq!(start_of(r#","from":5"#), Ok(StreamStart::At(5)));
    assert_eq!(start_of(r#","from":"tail:5""#), Ok(StreamStart::From("tail:5".into())));
    assert_eq!(start_of(r#","cursor":"c""#), Ok(StreamStart::Cursor("c".into())));
    let position = GroupPlace { topic: "t".into(), partition: 0, offset: 3 };
    let positions = r#","positions":[{"topic":"t","partition":0,"offset":3}]"#;
    assert_eq!(start_of(positions), Ok(StreamStart::Positions(vec![position])));
    for (two, pointer) in [
        (r#","from":5,"cursor":"c""#, "/from"),
        (r#","positions":[],"cursor":"c""#, "/positions"),
        (r#","from":-1"#, "/from"),
        (r#","from":1.5"#, "/from"),
        (r#","from":9007199254740992"#, "/from"),
        (r#","positions":[{"topic":"t","partition":0,"offset":-1}]"#, "/positions/0/offset"),
        (r#","positions":[["t",0,1]]"#, "/positions/0"),
        (r#","isolation":"dirty""#, "/isolation"),
        (r#","filter":7"#, "/filter"),
        (r#","filter_config":{}"#, "/filter_config"),
        (r#","filter":"module:x","format":"batches""#, "/filter"),
    ] {
        assert_eq!(start_of(two), Err(pointer.to_owned()), "{two}");
    }
}

#[test]
fn a_filter_may_have_a_config_which_is_kept_as_it_is() {
    assert_eq!(filter_of(""), None);
    assert_eq!(
        filter_of(r#","filter":"module:x@2""#),
        Some(StreamFilter { module: "module:x@2".to_owned(), config: None })
    );
    let config = Some("{\"a\": 1}".to_owned());
    assert_eq!(
        filter_of(r#","filter":"module:x@2","filter_config":{"a": 1}"#),
        Some(StreamFilter { module: "module:x@2".to_owned(), config })
    );
}

#[test]
fn a_member_joins_with_the_fields_of_a_join() {
    let (group, join, cursor) = member_of("").expect("the group alone");
    assert_eq!((group.as_str(), join, cursor), ("g", JoinGroup::new(Vec::new()), None));
    let more = r#","topics":["t"],"from":"time:7","instance_id":"i","session_timeout_ms":100,"cursor":"c""#;
    let (_, join, cursor) = member_of(more).expect("all of it");
    assert_eq!((join.topics, join.start, cursor), (vec!["t".to_owned()], GroupStart::Time(7), Some("c".to_owned())));
    assert_eq!((join.instance_id, join.session_timeout_ms), (Some("i".to_owned()), 100));
    for (wrong, pointer) in [
        (r#","from":5"#, "/from"),
        (r#","from":"tail:5""#, "/from"),
        (r#","assignor":"fair""#, "/assignor"),
        (r#","session_timeout_ms":99"#, "/session_timeout_ms"),
        (r#","positions":[]"#, "/positions"),
        (r#","isolation":"read_uncommitted""#, "/isolation"),
        (r#","topics":[]"#, "/topics"),
        (r#","topics":["a","a"]"#, "/topics/1"),
        (r#","topics":["a",7]"#, "/topics/1"),
        (r#","filter":"module:x""#, "/filter"),
    ] {
        assert_eq!(member_of(wrong), Err(pointer.to_owned()), "{wrong}");
    }
    let plain = r#"{"type":"subscribe","id":1,"topics":["t"],"assignor":"range"}"#;
    assert_eq!(read(plain).expect_err("no group").problem.errors[0].pointer, "/assignor");
}

#[test]
fn an_invalid_frame_is_reported_with_its_id_and_a_pointer() {
    let one = Some(FrameId::Number(1));
    let long = format!(r#"{{"type":"ping","id":"{}"}}"#, "i".repeat(65));
    for (text, id, code, pointer) in [
        ("", None, ErrorCode::InvalidJson, None),
        ("nonsense", None, ErrorCode::InvalidJson, None),
        (r#"{"id":1,"type":"ping""#, None, ErrorCode::InvalidJson, None),
        (r#"{"id":1,"x":2,"type":"ping"]"#, None, ErrorCode::InvalidJson, None),
        ("[]", None, ErrorCode::InvalidField, Some("")),
        ("7", None, ErrorCode::InvalidField, Some("")),
        (r#"{"id":1}"#, one.clone(), ErrorCode::InvalidField, Some("")),
        (r#"{"id":1,"type":"shout"}"#, one.clone(), ErrorCode::InvalidField, Some("/type")),
        (r#"{"id":1,"type":null}"#, one.clone(), ErrorCode::InvalidField, Some("/type")),
        (r#"{"id":1,"type":"ping","type":"ping"}"#, one.clone(), ErrorCode::InvalidField, Some("/type")),
        (r#"{"id":1,"type":"ping","a/b":1}"#, one.clone(), ErrorCode::InvalidField, Some("/a~1b")),
        (r#"{"id":1,"type":"ping","topic":"t"}"#, one.clone(), ErrorCode::InvalidField, Some("/topic")),
        (r#"{"type":"ping","id":null}"#, None, ErrorCode::InvalidField, Some("/id")),
        (r#"{"type":"ping","id":""}"#, None, ErrorCode::InvalidField, Some("/id")),
        (r#"{"type":"ping","id":-1}"#, None, ErrorCode::InvalidField, Some("/id")),
        (&long, None, ErrorCode::InvalidField, Some("/id")),
        (r#"{"type":"credit","id":1}"#, one.clone(), ErrorCode::InvalidField, Some("")),
        (r#"{"type":"credit","id":1,"records":-1}"#, one.clone(), ErrorCode::InvalidField, Some("/records")),
        (r#"{"type":"credit","id":1,"records":0.5}"#, one.clone(), ErrorCode::InvalidField, Some("/records")),
        (r#"{"type":"credit","id":1,"bytes":9007199254740992}"#, one.clone(), ErrorCode::InvalidField, Some("/bytes")),
        (r#"{"type":"subscribe","id":1}"#, one.clone(), ErrorCode::InvalidField, Some("")),
        (r#"{"type":"subscribe","id":1,"topics":[]}"#, one.clone(), ErrorCode::InvalidField, Some("/topics")),
        (r#"{"type":"subscribe","id":1,"topics":["a","a"]}"#, one.clone(), ErrorCode::InvalidField, Some("/topics/1")),
        (r#"{"type":"subscribe","id":1,"topics":[7]}"#, one.clone(), ErrorCode::InvalidField, Some("/topics/0")),
        (r#"{"type":"produce","id":1,"topic":"t"}"#, one.clone(), ErrorCode::InvalidField, Some("")),
        (r#"{"type":"produce","topic":"t","records":[]}"#, None, ErrorCode::InvalidField, Some("")),
        (
            r#"{"type":"produce","id":1,"topic":"t","acks":"some","records":[]}"#,
            one,
            ErrorCode::InvalidField,
            Some("/acks"),
        ),
    ] {
        let bad = read(text).expect_err(text);
        let pointers: Vec<_> = bad.problem.errors.iter().map(|error| error.pointer.as_str()).collect();
        assert_eq!((bad.id, bad.problem.code), (id, code), "{text}");
        assert_eq!(pointers, pointer.as_slice(), "{text}: {}", bad.problem.detail);
    }
}

#[test]
fn the_credential_of_authenticate_is_read_and_never_printed() {
    let frame = read(r#"{"type":"authenticate","token":"lvd_secret"}"#).expect("valid");
    assert!(!format!("{frame:?}").contains("secret"), "{frame:?}");
    assert_eq!(frame, ClientFrame::Authenticate(Authenticate { id: None, token: "lvd_secret".into() }));
    assert_eq!(read(r#"{"type":"authenticate"}"#).expect_err("no token").problem.detail, "the field token is missing");
}

#[test]
fn depth_costs_nothing() {
    let deep = format!(r#"{{"type":"ping","id":{}1{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(read(&deep).expect_err("no id").problem.errors[0].pointer, "/id");
    let open = format!(r#"{{"type":"ping","id":{}"#, "[".repeat(100_000));
    assert_eq!(read(&open).expect_err("it ends early").problem.code, ErrorCode::InvalidJson);
}

#[test]
fn frames_of_a_queue_have_only_their_own_members() {
    let id = FrameId::Number(1);
    let queue = StreamQueue { queue: "q".into(), lock_ms: Some(500), form: StreamForm::Text };
    let subscribed = read(r#"{"type":"subscribe","id":1,"queue":"q","lock_ms":500,"format":"text"}"#);
    assert_eq!(subscribed, Ok(ClientFrame::Queue(id.clone(), queue)));
    let body = r#""accept":["a"],"release":["b"],"delay_ms":1,"extend":["c"],"lock_ms":2,"reject":["d"],"reason":"e""#;
    let over_http = strict::from_json(format!("{{{body}}}").as_bytes()).expect("valid");
    let frame = read(&format!(r#"{{"type":"acknowledge","id":1,{body}}}"#));
    assert_eq!(frame, Ok(ClientFrame::Acknowledge(id, Box::new(over_http))));
    for (members, pointer) in [
        (r#""queue":"q","topics":["t"]"#, "/topics"),
        (r#""queue":"q","from":"earliest""#, "/from"),
        (r#""queue":"q","format":"batches""#, "/format"),
        (r#""topics":["t"],"lock_ms":500"#, "/lock_ms"),
    ] {
        assert_eq!(subscribe(members), Err(pointer.to_owned()));
    }
}
