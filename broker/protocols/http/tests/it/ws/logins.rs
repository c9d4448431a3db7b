//! The login of a socket: its end, its renewal, tickets, and lost permissions.

use http::Method;
use levada_access::Quota;
use levada_harness::Wait;
use levada_model::{Clock, Principal, ResourceKind, Timestamp};
use serde_json::{Value, json};

use super::client::{Client, offsets};
use crate::harness::Harness;
use crate::raw::PATIENCE;
use crate::read::users::{LIFETIME_MS, Loss, User, new_token};
use crate::secured::Secured;

/// Opens a socket as a browser does. The client checks that the response names only `levada.v1`.
pub(crate) async fn open(node: &Secured, user: &User) -> Client {
    let protocols = format!("levada.token.{}, levada.v1", user.token);
    let mut client =
        Client::open_with(&node.harness, &[("sec-websocket-protocol", &protocols)]).await.expect("a socket");
    client.expect("welcome").await;
    client
}

/// Makes the subscription `s` a member of the group `g`, and waits for its partition.
pub(super) async fn join(client: &mut Client, credit: u64) {
    let subscribed = client.subscribe(json!({ "group": "g", "session_timeout_ms": 120_000 })).await;
    client.credit(credit).await;
    if subscribed["state"] != "stable" {
        client.until("rebalance").await;
    }
}

/// Asserts that the first error is about the login, and that the socket is then closed.
async fn expect_end(client: &mut Client, loss: Loss) {
    let error = client.until("error").await;
    assert_eq!(error["id"], Value::Null, "{error}");
    loss.assert_in(&error["problem"]);
    assert_eq!(client.closed().await.expect("a reason").0, 1008);
}

async fn has_no_member(node: &Secured) {
    Wait::within(PATIENCE)
        .until("the group has no member", async || {
            node.get("/v1/groups/g").await.expect(200).json()["members"] == json!([])
        })
        .await;
}

async fn authenticate(client: &mut Client, user: &User) -> Value {
    client.send(json!({ "type": "authenticate", "id": "a", "token": user.token })).await;
    client.next().await
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn a_socket_is_closed_whether_it_is_idle_waits_has_no_credit_or_is_a_member() {
    let node = Secured::with_topics(|_| {}).await;
    node.store("t", 1).await;
    for loss in [Loss::Expiry, Loss::Revocation] {
        let user = node.user("user").await;
        let mut clients = Vec::new();
        for _ in 0..4 {
            clients.push(open(&node, &user).await);
        }
        let [_idle, waiting, without_credit, member] = &mut clients[..] else { unreachable!() };
        waiting.subscribe(json!({})).await;
        waiting.credit(10).await;
        without_credit.subscribe(json!({ "from": "earliest" })).await;
        join(member, 10).await;
        node.lose(&user, loss).await;
        for client in &mut clients {
            expect_end(client, loss).await;
        }
        has_no_member(&node).await;
    }
}

/// Pulsar CVE-2023-31007: a connection outlives its credential.
#[tokio::test]
async fn a_socket_whose_peer_reads_nothing_is_dropped() {
    let node =
        Secured::with_topics(|options| options.server.ws_slow_reader_timeout = std::time::Duration::from_secs(600))
            .await;
    let user = node.user("user").await;
    node.store("t", 500_000).await;
    let mut client = open(&node, &user).await;
    // Together they are more than the buffers of a connection.
    for id in 0..30 {
        client.send(json!({ "type": "subscribe", "id": id, "topics": ["t"], "from": "earliest" })).await;
        client.send(json!({ "type": "credit", "id": id, "records": 1 })).await;
    }
    let has = async |line: &str| String::from_utf8_lossy(&node.get("/metrics").await.body).contains(line);
    Wait::within(PATIENCE)
        .until("all have subscribed", async || has("levada_websocket_subscriptions 30\n").await)
        .await;
    node.lose(&user, Loss::Revocation).await;
    Wait::within(PATIENCE)
        .until("the socket and its subscriptions have ended", async || {
            has("levada_websocket_subscriptions 0\n").await && has("levada_websockets 0\n").await
        })
        .await;
}

#[tokio::test]
async fn a_socket_without_a_login_is_closed_when_the_login_is_turned_on() {
    let harness = Harness::start(|_| {}).await;
    let mut client = Client::open(&harness).await;
    new_token(harness.node.engine().expect("it is open"), "first", None).await;
    assert_eq!(client.refusal().await, (Value::Null, "unauthenticated".to_owned()));
    assert_eq!(client.closed().await.expect("a reason").0, 1008);
}

#[tokio::test]
async fn a_lost_permission_ends_only_the_subscription_that_needs_it() {
    let node = Secured::with_topics(|_| {}).await;
    let topic = Loss::Grant(ResourceKind::Topic, "t");
    let group = Loss::Grant(ResourceKind::Group, "g");
    let filter = json!({ "filter": "module:m" });
    let module = Loss::Grant(ResourceKind::Module, "m");
    let cases = [(Some(json!({})), topic), (Some(filter), module), (None, topic), (None, group)];
    for (number, (wish, loss)) in cases.iter().enumerate() {
        for credit in [0, 10] {
            let user = node.user(&format!("user-{number}-{credit}")).await;
            let mut client = open(&node, &user).await;
            client.send(json!({ "type": "subscribe", "id": "other", "topics": ["other"] })).await;
            client.until("caught_up").await;
            match wish {
                Some(wish) => {
                    client.subscribe(wish.clone()).await;
                    client.credit(credit).await;
                }
                None => join(&mut client, credit).await,
            }
            // A credit that arrived after the end of its subscription would get an error of its own.
            client.send(json!({ "type": "ping" })).await;
            client.until("pong").await;
            node.lose(&user, *loss).await;
            let error = client.until("error").await;
            assert_eq!(error["id"], "s");
            loss.assert_in(&error["problem"]);
            client.send(json!({ "type": "credit", "id": "other", "records": 1 })).await;
            node.store("other", 1).await;
            assert_eq!(client.expect("records").await["id"], "other");
            if wish.is_none() {
                has_no_member(&node).await;
            }
        }
    }
}

#[tokio::test]
async fn a_paused_subscription_sees_a_lost_permission() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let loss = Loss::Grant(ResourceKind::Topic, "t");
    node.use_up(&user, Quota::BytesOut).await;
    let mut client = open(&node, &user).await;
    client.subscribe(json!({})).await;
    client.credit(1).await;
    node.lose(&user, loss).await;
    loss.assert_in(&client.until("error").await["problem"]);
}

#[tokio::test]
async fn after_expiring_a_new_token_continues_the_subscription_and_ends_it_in_turn() {
    let node = Secured::with_topics(|_| {}).await;
    let old = node.user("user").await;
    let mut client = open(&node, &old).await;
    client.subscribe(json!({})).await;
    client.expect("caught_up").await;
    client.credit(10).await;
    node.pass_time_of_day(LIFETIME_MS - 30_001).await;
    client.answers().await;
    node.pass_time_of_day(1).await;
    assert_eq!(client.next().await, json!({ "type": "expiring", "expires_in_ms": 30_000 }));

    let stranger = node.user("stranger").await;
    let new = node.user("user").await;
    let mistyped = User { token: new.token[..new.token.len() - 1].to_owned(), name: new.name.clone(), id: new.id };
    for (wrong, words) in [(&stranger, "another principal"), (&mistyped, "mistyped")] {
        let error = authenticate(&mut client, wrong).await;
        assert_eq!((&error["id"], &error["problem"]["status"]), (&json!("a"), &json!(401)), "{error}");
        assert!(error.to_string().contains(words) && !error.to_string().contains(&wrong.token[20..]), "{error}");
    }
    let renewed = authenticate(&mut client, &new).await;
    assert_eq!(renewed, json!({ "type": "authenticated", "id": "a", "expires_in_ms": LIFETIME_MS }));
    node.pass_time_of_day(30_000).await;
    node.lose(&old, Loss::Revocation).await;
    node.store("t", 1).await;
    assert_eq!(offsets(&client.records(1).await), [0]);
    client.expect("caught_up").await;

    // A rotation moves the end of the login.
    node.engine().rotate_token(&Principal::operator(), new.id, 10_000).await.expect("a token");
    assert_eq!(client.expect("expiring").await["expires_in_ms"], 10_000);
    node.pass_time_of_day(10_000).await;
    expect_end(&mut client, Loss::Expiry).await;
}

#[tokio::test]
async fn a_short_login_is_announced_after_half_of_it_and_ends_without_a_notification() {
    let node = Secured::with_topics(|_| {}).await;
    let mut client = open(&node, &node.ticket(&node.user("user").await, 100).await).await;
    client.answers().await;
    node.clock.set(Timestamp(node.clock.now().0 + 50));
    assert_eq!(client.expect("expiring").await["expires_in_ms"], 50);
    node.clock.set(Timestamp(node.clock.now().0 + 50));
    expect_end(&mut client, Loss::Expiry).await;
}

#[tokio::test]
async fn a_ticket_only_reads_its_topics_is_renewed_and_ends_with_its_token() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let mut client = open(&node, &node.ticket(&user, 60_000).await).await;
    for frame in [
        json!({ "type": "subscribe", "id": 1, "topics": ["t", "other"] }),
        json!({ "type": "subscribe", "id": 2, "topics": ["t"], "group": "g" }),
        json!({ "type": "subscribe", "id": 3, "topics": ["t"], "filter": "module:m" }),
        json!({ "type": "produce", "id": 4, "topic": "t", "records": [{ "value": 1 }] }),
    ] {
        client.send(frame.clone()).await;
        assert_eq!(client.refusal().await, (frame["id"].clone(), "denied".to_owned()));
    }
    client.subscribe(json!({})).await;
    client.credit(10).await;
    for offset in 0..3 {
        node.pass_time_of_day(30_000).await;
        client.until("expiring").await;
        client.send(json!({ "type": "authenticate", "token": node.ticket(&user, 60_000).await.token })).await;
        client.until("authenticated").await;
        node.store("t", 1).await;
        assert_eq!(offsets(&client.records(1).await), [offset]);
    }
    node.lose(&user, Loss::Revocation).await;
    expect_end(&mut client, Loss::Revocation).await;
}

#[tokio::test]
async fn a_renewal_with_a_ticket_ends_the_subscriptions_that_it_does_not_allow() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let mut client = open(&node, &user).await;
    client.subscribe(json!({ "topics": ["other"] })).await;
    client.expect("caught_up").await;
    assert_eq!(authenticate(&mut client, &node.ticket(&user, 600_000).await).await["type"], "authenticated");
    assert_eq!(client.refusal().await, (json!("s"), "denied".to_owned()));
}

#[tokio::test]
async fn a_handshake_without_the_protocol_does_not_repeat_the_token() {
    let node = Secured::with_topics(|_| {}).await;
    let token = node.user("user").await.token;
    let headers = [
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
        ("sec-websocket-protocol", &format!("levada.token.{token}")),
    ];
    let request = node.request_without_login(Method::GET, "/v1/ws");
    let answer = node.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await;
    assert!(!format!("{:?}", answer.expect(400)).contains(&token[20..]));
}
