//! The credentials of web pages: the cookie of the dashboard, its one-time links, and the tickets of other pages.

use http::{Method, StatusCode};
use serde_json::json;

use super::{bearer, cookie_of, get_with, log_in, request_with, session, whoami};
use crate::harness::Harness;
use crate::secured::Secured;
use crate::ws::client::Client;

const PAGE: (&str, &str) = ("origin", "https://app.example.test");

#[tokio::test]
async fn a_session_ends_with_a_logout_with_its_token_and_after_twelve_hours() {
    let broker = Secured::start(|_| {}).await;
    let kept = broker.token("a").await;
    let revoked = broker.token("a").await;
    let first = log_in(&broker, &json!({ "token": kept.secret })).await.expect(200);
    assert!(first.header("set-cookie").ends_with("; Max-Age=43200; Path=/; HttpOnly; SameSite=Strict"), "{first:?}");
    let cookies = [cookie_of(&first), session(&broker, &revoked.secret).await, session(&broker, &kept.secret).await];
    assert_eq!(first.json(), get_with(&broker, "/v1/whoami", &[("cookie", &cookies[0])]).await.json());

    let logout =
        request_with(&broker, Method::DELETE, "/v1/session", &[("cookie", &cookies[0]), ("origin", &broker.url(""))]);
    assert!(broker.send(logout).await.expect(204).header("set-cookie").contains("=; Max-Age=0; "));
    broker.delete(&format!("/v1/tokens/{}", revoked.id)).await.expect(204);
    broker.advance(43_200_000 - 1).await;
    for (cookie, expected) in cookies.iter().zip(["unauthenticated", "unauthenticated", "a"]) {
        assert_eq!(whoami(&broker, &[("cookie", cookie)]).await, expected);
    }
    broker.advance(1).await;
    assert_eq!(whoami(&broker, &[("cookie", &cookies[2])]).await, "unauthenticated");
    broker.get_as(&kept.secret, "/v1/whoami").await.expect(200);
}

async fn login_code(broker: &Harness) -> serde_json::Value {
    json!({ "code": broker.send(broker.request(Method::POST, "/v1/login-codes")).await.expect(200).json()["code"] })
}

#[tokio::test]
async fn a_link_works_once_and_for_an_hour() {
    let broker = Secured::start(|_| {}).await;
    let used = login_code(&broker).await;
    let late = login_code(&broker).await;
    assert_eq!(log_in(&broker, &used).await.expect(200).json()["principal"], "operator");
    log_in(&broker, &used).await.expect(401);
    broker.advance(3_600_000).await;
    log_in(&broker, &late).await.expect(401);
}

#[tokio::test]
async fn the_cookie_works_only_for_the_brokers_own_pages() {
    let broker = Secured::start(|options| options.server.allowed_origins = vec![PAGE.1.to_owned()]).await;
    let cookie = session(&broker, broker.token.as_deref().expect("it is secured")).await;
    let cookie = ("cookie", cookie.as_str());
    let own = broker.url("");
    for (headers, is_own) in [
        (&[cookie][..], false),
        (&[cookie, PAGE], false),
        (&[cookie, ("origin", "http://127.0.0.1:1")], false),
        (&[cookie, ("origin", "null")], false),
        (&[cookie, ("origin", &own)], true),
    ] {
        let create = request_with(&broker, Method::POST, "/v1/topics", headers).json(&json!({ "name": "t" }));
        let answer = broker.send(create).await.expect(if is_own { 201 } else { 403 });
        assert!(!answer.headers.contains_key("access-control-allow-credentials"));
        assert_eq!(Client::open_with(&broker, headers).await.err(), (!is_own).then_some(StatusCode::FORBIDDEN));
    }
    for foreign in [PAGE, ("sec-fetch-site", "same-site")] {
        assert_eq!(whoami(&broker, &[cookie, foreign]).await, "cross-site");
    }
}

#[tokio::test]
async fn behind_a_proxy_with_https_the_cookie_is_secure_and_each_cluster_has_its_own() {
    let proxied =
        Secured::start(|options| options.server.public_url = Some("https://Broker.example.org:443/".to_owned())).await;
    let answer = log_in(&proxied, &json!({ "token": proxied.token })).await.expect(200);
    let cookie = cookie_of(&answer);
    assert!(cookie.starts_with("__Host-") && answer.header("set-cookie").ends_with("; Secure"), "{answer:?}");
    let create = request_with(
        &proxied,
        Method::POST,
        "/v1/topics",
        &[("cookie", &cookie), ("origin", "https://broker.example.org")],
    );
    proxied.send(create.json(&json!({ "name": "t" }))).await.expect(201);

    let other = Secured::start(|_| {}).await;
    let of_other = session(&other, other.token.as_deref().expect("it is secured")).await;
    let both = format!("{}; {of_other}", cookie.trim_start_matches("__Host-"));
    assert_eq!(whoami(&other, &[("cookie", &both)]).await, "operator");
}

/// Creates the topics `own` and `other`, and a ticket for the first.
async fn ticket_of_own(broker: &Harness) -> String {
    broker.topic("own").await;
    broker.topic("other").await;
    let ticket = broker.json(Method::POST, "/v1/tickets", &json!({ "topics": ["own"] })).await.expect(201).json();
    ticket["ticket"].as_str().expect("text").to_owned()
}

async fn check_that_any_page_reads_only_its_topic(broker: &Harness, ticket: &str) {
    for (path, status) in
        [("/v1/topics/own/records", 200), ("/v1/topics/other/records", 403), ("/v1/cluster", 403), ("/v1/whoami", 403)]
    {
        let in_query = get_with(broker, &format!("{path}?ticket={ticket}"), &[PAGE]).await;
        let in_header = get_with(broker, path, &[PAGE, ("authorization", &bearer(ticket))]).await;
        assert_eq!(in_query.expect(status).header("access-control-allow-origin"), PAGE.1);
        assert_eq!(in_header.expect(status).header("access-control-allow-origin"), "*");
    }
    let path = format!("/v1/topics/own/records?ticket={ticket}");
    let stream =
        broker.stream(request_with(broker, Method::GET, &path, &[PAGE, ("accept", "text/event-stream")])).await;
    assert_eq!(
        (stream.status(), &stream.headers()["access-control-allow-origin"]),
        (StatusCode::OK, &PAGE.1.try_into().expect("text"))
    );
    let asking = [PAGE, ("access-control-request-method", "GET"), ("access-control-request-headers", "authorization")];
    let preflight =
        broker.send(request_with(broker, Method::OPTIONS, "/v1/topics/own/records", &asking)).await.expect(200);
    assert_eq!(preflight.header("access-control-allow-methods"), "GET,HEAD,POST");
    assert!(!preflight.headers.contains_key("access-control-allow-credentials"));

    let records = json!([{ "value": 1 }]);
    for (path, body) in
        [("/v1/topics/own/records", json!({ "records": records })), ("/v1/tickets", json!({ "topics": ["own"] }))]
    {
        broker
            .send(request_with(broker, Method::POST, &format!("{path}?ticket={ticket}"), &[PAGE]).json(&body))
            .await
            .expect(403);
    }
    log_in(broker, &json!({ "token": ticket })).await.expect(if broker.token.is_some() { 403 } else { 401 });
    let protocol = format!("levada.v1, levada.token.{ticket}");
    let mut socket =
        Client::open_with(broker, &[PAGE, ("sec-websocket-protocol", &protocol)]).await.expect("a WebSocket");
    socket.expect("welcome").await;
    socket.send(json!({ "type": "produce", "id": 1, "topic": "own", "records": records })).await;
    assert_eq!(socket.refusal().await.1, "denied");
    socket.send(json!({ "type": "subscribe", "id": 2, "topics": ["other"] })).await;
    assert_eq!(socket.refusal().await.1, "denied");
    socket.send(json!({ "type": "subscribe", "id": 3, "topics": ["own"] })).await;
    socket.expect("subscribed").await;

    // A page that has no ticket gains nothing by naming one.
    let invented = get_with(broker, "/v1/topics/own/records?ticket=lvt_a.b", &[PAGE]).await.expect(401);
    assert_eq!(invented.header("access-control-allow-origin"), PAGE.1, "a page must see that it needs a new ticket");
    let invented =
        Client::open_with(broker, &[PAGE, ("sec-websocket-protocol", "levada.v1, levada.token.lvt_a.b")]).await;
    assert_eq!(invented.err(), Some(StatusCode::UNAUTHORIZED));
    assert_eq!(get_with(broker, "/v1/login?ticket=lvt_a.b", &[PAGE]).await.header("access-control-allow-origin"), "");
}

#[tokio::test]
async fn a_ticket_reads_its_topics_from_any_page_until_it_expires() {
    let broker = Secured::start(|_| {}).await;
    let ticket = ticket_of_own(&broker).await;
    check_that_any_page_reads_only_its_topic(&broker, &ticket).await;
    let with_token = broker.send(broker.request(Method::GET, "/v1/topics").header(PAGE.0, PAGE.1)).await;
    assert_eq!(with_token.header("access-control-allow-origin"), "", "a token needs --allowed-origins");
    broker.advance(600_000).await;
    get_with(&broker, &format!("/v1/topics/own/records?ticket={ticket}"), &[]).await.expect(401);
}

#[tokio::test]
async fn a_ticket_has_the_same_limits_on_a_broker_without_a_login() {
    let broker = Harness::start(|_| {}).await;
    check_that_any_page_reads_only_its_topic(&broker, &ticket_of_own(&broker).await).await;
}

#[tokio::test]
async fn a_ticket_ends_with_the_grant_and_with_the_token_of_its_maker() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    broker.grant("a", "consume", "t").await;
    let token = broker.token("a").await;
    let ticket = broker
        .json_as(&token.secret, Method::POST, "/v1/tickets", &json!({ "topics": ["t"] }))
        .await
        .expect(201)
        .json();
    let path = format!("/v1/topics/t/records?ticket={}", ticket["ticket"].as_str().expect("text"));
    get_with(&broker, &path, &[]).await.expect(200);
    let presets = json!({ "presets": [{ "to": "a", "preset": "consume", "prefix": "t" }] });
    broker.json(Method::POST, "/v1/grants/revoke", &presets).await.expect(200);
    get_with(&broker, &path, &[]).await.expect(403);
    broker.delete(&format!("/v1/tokens/{}", token.id)).await.expect(204);
    get_with(&broker, &path, &[]).await.expect(401);
}
