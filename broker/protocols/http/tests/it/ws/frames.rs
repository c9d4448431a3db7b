//! Invalid frames: the errors, and when the socket is closed.

use futures_util::SinkExt;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use super::client::Client;
use crate::harness::Harness;

#[tokio::test]
async fn invalid_frames_are_rejected_and_the_socket_stays_open() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    let deep = format!(r#"{{"type":"ping","id":{}1{}}}"#, "[".repeat(100_000), "]".repeat(100_000));
    for (text, id, code) in [
        ("nonsense", Value::Null, "invalid-json"),
        ("", Value::Null, "invalid-json"),
        (r#"{"type":"ping""#, Value::Null, "invalid-json"),
        ("[]", Value::Null, "invalid-field"),
        (r#"{"id":7}"#, json!(7), "invalid-field"),
        (r#"{"type":"shout","id":"a"}"#, json!("a"), "invalid-field"),
        (r#"{"type":"ping","type":"ping","id":"a"}"#, json!("a"), "invalid-field"),
        (r#"{"type":"ping","id":"a","id":"b"}"#, json!("b"), "invalid-field"),
        (r#"{"type":"ping","id":"a","more":1}"#, json!("a"), "invalid-field"),
        (deep.as_str(), Value::Null, "invalid-field"),
        (r#"{"type":"credit","id":"s","records":1}"#, json!("s"), "unknown-subscription"),
        (r#"{"type":"commit","id":"s","cursor":"x"}"#, json!("s"), "unknown-subscription"),
        (r#"{"type":"unsubscribe","id":"s"}"#, json!("s"), "unknown-subscription"),
        (r#"{"type":"subscribe","id":1,"topics":["nowhere"]}"#, json!(1), "topic-not-found"),
        (r#"{"type":"subscribe","id":1,"topics":["a b"]}"#, json!(1), "invalid-topic-name"),
        (r#"{"type":"subscribe","id":1,"topics":["t"],"from":"soon"}"#, json!(1), "invalid-cursor"),
        (r#"{"type":"subscribe","id":1,"topics":["t"],"cursor":"AAAA"}"#, json!(1), "invalid-cursor"),
        (r#"{"type":"subscribe","id":1,"topics":["t"],"from":999}"#, json!(1), "offset-beyond-end"),
        (r#"{"type":"subscribe","id":1,"topics":["t"],"filter":"x"}"#, json!(1), "invalid-field"),
        (r#"{"type":"subscribe","id":1,"topics":["t"],"filter":"module:x"}"#, json!(1), "module-not-found"),
    ] {
        client.text(text).await;
        assert_eq!(client.refusal().await, (id, code.to_owned()), "{text}");
    }
    client.answers().await;
}

#[tokio::test]
async fn a_second_subscription_with_the_same_id_is_rejected_until_the_first_has_ended() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({})).await;
    client.expect("caught_up").await;
    client.send(json!({ "type": "subscribe", "id": "s", "topics": ["t"] })).await;
    assert_eq!(client.refusal().await, (json!("s"), "subscription-exists".to_owned()));
    client.send(json!({ "type": "commit", "id": "s", "cursor": "x" })).await;
    assert_eq!(client.refusal().await.1, "invalid-field", "no group, nothing to commit to");
    client.send(json!({ "type": "unsubscribe", "id": "s" })).await;
    assert_eq!(client.expect("unsubscribed").await["id"], "s");
    client.subscribe(json!({})).await;
}

#[tokio::test]
async fn the_number_of_subscriptions_of_a_socket_is_limited() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    for id in 0..101 {
        client.send(json!({ "type": "subscribe", "id": id, "topics": ["t"] })).await;
    }
    assert_eq!(client.until("error").await["problem"]["code"], "too-many-subscriptions");
}

#[tokio::test]
async fn a_hundred_consecutive_invalid_frames_close_the_socket() {
    let harness = Harness::start(|_| {}).await;
    let mut client = Client::open(&harness).await;
    for _ in 0..2 {
        for _ in 0..99 {
            client.text("{").await;
            assert_eq!(client.refusal().await.1, "invalid-json");
        }
        client.answers().await;
    }
    // Subscriptions that cannot begin count like frames that cannot be read.
    for n in 0..100 {
        client.text(if n % 2 == 0 { "{" } else { r#"{"type":"credit","id":"s","records":1}"# }).await;
    }
    let (code, reason) = client.closed().await.expect("a reason");
    assert_eq!((code, reason.as_str()), (1008, "100 frames in a row were invalid"));
}

#[tokio::test]
async fn binary_and_too_large_messages_close_the_socket() {
    let harness = Harness::start(|options| options.server.max_body_bytes = 1_000).await;
    let first = OpCode::Data(Data::Text);
    let on = OpCode::Data(Data::Continue);
    for (messages, code) in [
        (vec![Message::binary(vec![1, 2, 3])], 1003),
        (vec![fragment(vec![0xff, 0xfe], first, true)], 1007),
        (vec![Message::text(" ".repeat(1_001))], 1009),
        (vec![fragment(vec![b' '; 600], first, false), fragment(vec![b' '; 600], on, true)], 1009),
        (vec![fragment(vec![b'{'], on, true)], 1002),
    ] {
        let mut client = Client::open(&harness).await;
        for message in messages {
            // The server may have disconnected before everything is sent.
            let _ = client.inner.send(message).await;
        }
        assert_eq!(client.closed().await.expect("a reason").0, code);
    }
}

fn fragment(payload: Vec<u8>, opcode: OpCode, is_last: bool) -> Message {
    Message::Frame(Frame::message(payload, opcode, is_last))
}

#[tokio::test]
async fn fragments_are_joined_and_control_frames_may_come_between() {
    let harness = Harness::start(|_| {}).await;
    let mut client = Client::open(&harness).await;
    let frame = r#"{"type":"ping","id":"é"}"#.as_bytes();
    for (at, byte) in frame.iter().enumerate() {
        let opcode = OpCode::Data(if at == 0 { Data::Text } else { Data::Continue });
        let part = Frame::message(vec![*byte], opcode, at + 1 == frame.len());
        client.inner.send(Message::Frame(part)).await.expect("the server reads");
        if at == 5 {
            client.inner.send(Message::Ping("between".into())).await.expect("the server reads");
        }
    }
    assert_eq!(client.next().await, json!({ "type": "pong", "id": "é" }));
}

#[tokio::test]
async fn frames_sent_before_the_welcome_are_processed_after_it() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open_with(&harness, &[]).await.expect("a socket");
    client.send(json!({ "type": "ping", "id": 1 })).await;
    client.send(json!({ "type": "subscribe", "id": "s", "topics": ["t"] })).await;
    assert_eq!(client.next().await["type"], "welcome");
    assert_eq!(client.next().await, json!({ "type": "pong", "id": 1 }));
    client.expect("subscribed").await;
}
