//! Failures of the login that other products had.

use http::Method;
use serde_json::json;

use super::{bearer, detail, get_with, log_in, request_with, session, whoami};
use crate::log::Log;
use crate::raw::Raw;
use crate::scenarios::all_operations::{filled, method_of};
use crate::secured::Secured;
use crate::ws::client::Client;

/// Pulsar CVE-2026-105869: a bad token counted as anonymous, and its roles were accepted.
#[tokio::test]
async fn an_invalid_credential_is_not_anonymous_and_the_next_one_is_not_tried() {
    let broker = Secured::start(|_| {}).await;
    broker.grant("everyone", "admin", "").await;
    let token = broker.token("a").await.secret;
    let cookie = session(&broker, &token).await;
    get_with(&broker, "/v1/topics", &[("cookie", &cookie)]).await.expect(200);
    let other_secret = format!("{}{}", &token[..21], "0".repeat(72));
    for wrong in
        [bearer(&other_secret), bearer(&token[..92]), bearer("a.b.c"), bearer(""), token.clone(), String::new()]
    {
        get_with(&broker, "/v1/topics", &[("authorization", &wrong), ("cookie", &cookie)]).await.expect(401);
    }
    get_with(&broker, "/v1/topics", &[("sec-websocket-protocol", "levada.token.x"), ("cookie", &cookie)])
        .await
        .expect(401);
    get_with(&broker, "/v1/topics?ticket=lvt_a.b", &[("cookie", &cookie)]).await.expect(401);
}

/// Karapace CVE-2025-61673: the check was skipped for a request without `Authorization`.
#[tokio::test]
async fn without_a_credential_every_route_but_the_open_ones_is_401() {
    let broker = Secured::start(|_| {}).await;
    let mut open = Vec::new();
    for (path, method, operation) in broker.contract.operations() {
        let answer = broker.send(broker.request_without_login(method_of(method), &filled(path))).await;
        assert_eq!(answer.status != 401, operation["security"] == json!([]), "{method} {path}: {answer:?}");
        if answer.status != 401 {
            open.push(format!("{method} {path}"));
        }
    }
    let session = ["post /v1/session", "get /v1/session/oidc", "get /v1/session/oidc/callback"];
    open.sort_by_key(|operation| operation.split_once(' ').expect("two words").1.to_owned());
    assert_eq!(open, [["get /healthz", "get /readyz", "get /v1/login"], session].concat());
    for path in ["/", "/ui/topics", "/plain.js", "/docs/", "/openapi.json"] {
        get_with(&broker, path, &[]).await.expect(200);
    }
    for path in ["/nowhere", "/docsx", "/v1/login/", "/v1/session", "//v1/topics", "/v1/%74opics"] {
        get_with(&broker, path, &[]).await.expect(401);
    }
    for method in [Method::HEAD, Method::OPTIONS] {
        broker.send(broker.request_without_login(method, "/v1/topics")).await.expect(401);
    }
}

/// Pulsar CVE-2023-30428: a header made the REST producer act as an administrator.
#[tokio::test]
async fn no_header_names_a_principal() {
    let broker = Secured::start(|_| {}).await;
    let token = bearer(&broker.token("a").await.secret);
    for name in [
        "x-original-principal",
        "x-forwarded-user",
        "x-remote-user",
        "levada-principal",
        "from",
        "ssl-client-subject-dn",
    ] {
        assert_eq!(whoami(&broker, &[(name, "operator"), ("x-forwarded-for", "127.0.0.1")]).await, "unauthenticated");
        assert_eq!(whoami(&broker, &[(name, "operator"), ("authorization", &token)]).await, "a");
    }
    let basic =
        broker.request_without_login(Method::GET, "/v1/whoami").basic_auth("operator", token.strip_prefix("Bearer "));
    assert_eq!(broker.send(basic).await.json()["principal"], "a");
}

/// kafka-rest#525: all users of the REST interface shared one identity.
#[tokio::test]
async fn each_request_of_one_connection_has_its_own_principal() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    broker.grant("a", "consume", "t").await;
    let [a, b] = [broker.token("a").await, broker.token("b").await]
        .map(|token| format!("authorization: Bearer {}\r\n", token.secret));
    let mut connection = Raw::connect(broker.node.address()).await;
    for (header, status) in [(a.as_str(), 200), (&b, 403), ("", 401), (&a, 200)] {
        connection.send(format!("GET /v1/topics/t/records HTTP/1.1\r\nhost: localhost\r\n{header}\r\n")).await;
        connection.answer().await.expect("an answer").expect(status);
    }
}

/// redpanda#3634: a login on a secondary interface gave all permissions.
#[tokio::test]
async fn every_way_to_log_in_has_the_same_permissions() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("own").await;
    broker.topic("other").await;
    broker.grant("a", "produce", "own").await;
    let token = broker.token("a").await.secret;
    let header = bearer(&token);
    let cookie = session(&broker, &token).await;
    let origin = broker.url("");
    let protocol = format!("levada.v1, levada.token.{token}");
    for (topic, status, frame) in [("own", 200, "produced"), ("other", 403, "error")] {
        let path = format!("/v1/topics/{topic}/records");
        let records = json!([{ "value": 1 }]);
        let basic = broker.request_without_login(Method::POST, &path).basic_auth("", Some(&token));
        for request in [basic, request_with(&broker, Method::POST, &path, &[("cookie", &cookie), ("origin", &origin)])]
        {
            broker.send(request.json(&json!({ "records": records }))).await.expect(status);
        }
        for credential in
            [("authorization", header.as_str()), ("sec-websocket-protocol", &protocol), ("cookie", &cookie)]
        {
            let mut socket = Client::open_with(&broker, &[credential, ("origin", &origin)]).await.expect("a WebSocket");
            socket.expect("welcome").await;
            socket.send(json!({ "type": "produce", "id": 1, "topic": topic, "records": records })).await;
            socket.expect(frame).await;
        }
    }
    assert_eq!(broker.get("/v1/topics/other").await.json()["partitions"][0]["high_watermark"], 0);
}

/// RabbitMQ CVE-2024-51988: a deletion over HTTP skipped the check of the permission.
#[tokio::test]
async fn a_deletion_needs_its_permission_and_does_not_reveal_the_topic() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    for preset in ["produce", "consume", "monitor"] {
        broker.grant("a", preset, "").await;
    }
    let token = broker.token("a").await.secret;
    for path in ["/v1/topics/t", "/v1/topics/absent"] {
        let denied =
            broker.send(broker.request_as(&token, Method::DELETE, path).header("if-match", "*")).await.expect(403);
        assert!(detail(&denied).starts_with("a may not delete topic "), "{denied:?}");
    }
    broker.get("/v1/topics/t").await.expect(200);
}

/// Grafana CVE-2023-1387: a token in the URL was accepted, and leaked.
#[tokio::test]
async fn a_token_in_the_url_is_rejected_and_neither_logged_nor_repeated() {
    let broker = Secured::start(|_| {}).await;
    let token = broker.token("a").await.secret;
    let mut log = Log::record();
    let mut shown = String::new();
    for name in ["ticket", "token", "access_token", "%74icket"] {
        shown += &detail(&get_with(&broker, &format!("/v1/topics?{name}={token}"), &[]).await.expect(401));
        shown += &detail(&broker.get(&format!("/v1/topics?{name}={token}")).await.expect(if name == "ticket" {
            401
        } else {
            400
        }));
    }
    for path in ["/v1/tokens/", "/v1/principals/"] {
        shown += &detail(&broker.delete(&format!("{path}{token}")).await.expect(400));
    }
    shown += &log.text_so_far();
    assert!(shown.contains("path=\"/v1/tokens/lvd_\"") && !shown.contains(&token[21..40]), "{shown}");
}

/// RabbitMQ CVE-2025-50200: the node logged the header `Authorization`.
#[tokio::test]
async fn no_log_metric_error_or_list_has_a_secret() {
    let mut log = Log::record();
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    broker.grant("a", "consume", "t").await;
    let token = broker.token("a").await.secret;
    let code = broker.send(broker.request_as(&token, Method::POST, "/v1/login-codes")).await.json()["code"].clone();
    let ticket =
        broker.json_as(&token, Method::POST, "/v1/tickets", &json!({ "topics": ["t"] })).await.json()["ticket"].clone();
    log_in(&broker, &json!({ "code": code })).await.expect(200);
    let cookie = session(&broker, &token).await;
    let operator = broker.token.clone().expect("it is secured");
    let secrets = [token.as_str(), &operator, &cookie, code.as_str().expect("text"), ticket.as_str().expect("text")];
    let mut shown = Vec::new();
    for sent in secrets.iter().flat_map(|secret| [*secret, &secret[..secret.len() - 1]]) {
        for (name, value) in
            [("authorization", bearer(sent)), ("authorization", sent.to_owned()), ("cookie", sent.to_owned())]
        {
            for path in
                ["/v1/topics/t/records", "/v1/topics/absent?no_such", &format!("/v1/topics/t/records?ticket={sent}&x")]
            {
                shown.extend(get_with(&broker, path, &[(name, &value), ("origin", "http://other.test")]).await.body);
            }
        }
        shown.extend(log_in(&broker, &json!({ "code": sent })).await.body);
    }
    broker.advance(120_000).await;
    for path in ["/metrics", "/v1/tokens", "/v1/whoami", "/v1/topics/__audit/records"] {
        shown.extend(broker.get(path).await.expect(200).body);
    }
    let shown = log.text_so_far() + &String::from_utf8_lossy(&shown);
    assert!(shown.contains("message=responded"), "the log was recorded");
    for secret in secrets {
        assert!(!shown.contains(&secret[secret.len() - 30..secret.len() - 10]), "{shown}");
    }
}
