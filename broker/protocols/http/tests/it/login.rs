//! The login of requests: which credentials count where, and the routes that manage them.

mod browsers;
mod cases;
pub(crate) mod company;
mod management;
mod quotas;

use http::Method;
use reqwest::RequestBuilder;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};
use crate::secured::Secured;

/// Sends a token or a code to `POST /v1/session`.
pub(crate) async fn log_in(broker: &Harness, body: &Value) -> Answer {
    broker.send(broker.request_without_login(Method::POST, "/v1/session").json(body)).await
}

/// The first cookie that a response sets, as a browser sends it.
pub(crate) fn cookie_of(answer: &Answer) -> String {
    answer.header("set-cookie").split(';').next().expect("a first part").to_owned()
}

/// The cookie of a new session of this token.
pub(crate) async fn session(broker: &Harness, token: &str) -> String {
    cookie_of(&log_in(broker, &json!({ "token": token })).await.expect(200))
}

/// A request that has only these headers.
pub(crate) fn request_with(broker: &Harness, method: Method, path: &str, headers: &[(&str, &str)]) -> RequestBuilder {
    headers.iter().fold(broker.request_without_login(method, path), |request, (name, value)| {
        request.header(*name, value.as_bytes())
    })
}

/// `GET path` with only these headers.
pub(crate) async fn get_with(broker: &Harness, path: &str, headers: &[(&str, &str)]) -> Answer {
    broker.send(request_with(broker, Method::GET, path, headers)).await
}

/// The principal of a request with these headers, or the code of its problem.
async fn whoami(broker: &Harness, headers: &[(&str, &str)]) -> String {
    let answer = get_with(broker, "/v1/whoami", headers).await;
    answer.json()["principal"].as_str().map_or_else(|| answer.code(), str::to_owned)
}

fn bearer(secret: &str) -> String {
    format!("Bearer {secret}")
}

/// The `detail` of a problem.
fn detail(answer: &Answer) -> String {
    answer.json()["detail"].as_str().expect("a problem").to_owned()
}

#[tokio::test]
async fn a_token_has_the_permissions_of_its_principal_until_it_expires_or_is_revoked() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("telemetry.a").await;
    let first = broker.token("sensor").await;
    let second = broker.token("sensor").await;
    let path = "/v1/topics/telemetry.a/records";
    let records = json!({ "records": [{ "value": 1 }] });
    assert_eq!(broker.json_as(&first.secret, Method::POST, path, &records).await.expect(403).code(), "denied");
    broker.grant("sensor", "produce", "telemetry.").await;
    broker.json_as(&first.secret, Method::POST, path, &records).await.expect(200);
    broker.get_as(&first.secret, path).await.expect(403);

    broker.delete(&format!("/v1/tokens/{}", first.id)).await.expect(204);
    let revoked = broker.json_as(&first.secret, Method::POST, path, &records).await.expect(401);
    assert_eq!(
        (revoked.code().as_str(), revoked.header("www-authenticate")),
        ("unauthenticated", "Bearer realm=\"levada\"")
    );
    broker.advance(365 * 24 * 60 * 60 * 1000 - 1).await;
    broker.get_as(&second.secret, "/v1/whoami").await.expect(200);
    broker.advance(1).await;
    broker.get_as(&second.secret, "/v1/whoami").await.expect(401);
}

#[tokio::test]
async fn only_a_write_of_a_program_is_offered_basic() {
    let broker = Secured::start(|options| options.server.allowed_origins = vec!["http://127.0.0.1:1".to_owned()]).await;
    for (path, is_browser, challenges) in [
        ("/v1/topics/t/values", false, 2),
        ("/topics/t", false, 2),
        ("/v1/topics/t/values", true, 1),
        ("/v1/topics", false, 1),
    ] {
        let request = broker.request_without_login(Method::POST, path);
        let request = if is_browser { request.header("origin", "http://127.0.0.1:1") } else { request };
        let response = request.send().await.expect("a response");
        let offered: Vec<_> = response.headers().get_all("www-authenticate").iter().collect();
        assert_eq!(offered, ["Bearer realm=\"levada\"", "Basic realm=\"levada\""][..challenges], "{path}");
    }
}

#[tokio::test]
async fn the_first_credential_counts_and_each_only_in_its_place() {
    let broker = Secured::start(|_| {}).await;
    let [a, b, c] =
        [broker.token("a").await, broker.token("b").await, broker.token("c").await].map(|token| token.secret);
    let header = bearer(&a);
    let protocol = format!("levada.v1, levada.token.{b}");
    let cookie = session(&broker, &c).await;
    let all = [("authorization", header.as_str()), ("sec-websocket-protocol", &protocol), ("cookie", &cookie)];
    for (skipped, expected) in ["a", "b", "c", "unauthenticated"].into_iter().enumerate() {
        assert_eq!(whoami(&broker, &all[skipped..]).await, expected);
    }
    assert_eq!(whoami(&broker, &[("authorization", &format!("bEARER  {a}"))]).await, "a");
    assert_eq!(whoami(&broker, &[("cookie", &format!("other=é; {cookie}; last"))]).await, "c");
    for (user, password, status) in
        [("", a.as_str(), 200), ("any", &a, 200), (&a, "", 200), (&a, "x", 401), ("", "", 401)]
    {
        let basic = broker.request_without_login(Method::GET, "/v1/whoami").basic_auth(user, Some(password));
        assert!(!broker.send(basic).await.expect(status).header("www-authenticate").contains("Basic"));
    }
    let (name, value) = cookie.split_once('=').expect("a pair");
    assert_eq!(whoami(&broker, &[("authorization", &bearer(value))]).await, "unauthenticated");
    assert_eq!(whoami(&broker, &[("cookie", &format!("{name}={c}"))]).await, "unauthenticated");
    assert_eq!(whoami(&broker, &[all[0], all[0]]).await, "unauthenticated");
}

#[tokio::test]
async fn no_body_is_read_before_the_login_except_a_small_one_of_a_session() {
    let broker = Secured::start(|_| {}).await;
    for (path, status) in [("/v1/topics/t/records", 401), ("/v1/session", 413)] {
        let head = "host: a\r\ncontent-type: application/json\r\ncontent-length: 20000\r\nexpect: 100-continue";
        let answer =
            crate::raw::exchange(broker.node.address(), format!("POST {path} HTTP/1.1\r\n{head}\r\n\r\n")).await;
        answer.expect("an answer").expect(status);
    }
}

#[tokio::test]
async fn a_flood_of_failed_logins_locks_nobody_out() {
    let broker = Secured::start(|_| {}).await;
    let own = broker.token("a").await.secret;
    let operator = broker.token.clone().expect("it is secured");
    let failing = async {
        for n in 0..100 {
            // These have the right ids, as guesses of the secrets would.
            let wrong = [&operator, &own].map(|right| format!("{}{n:072}", &right[..21]));
            log_in(&broker, &json!({ "token": wrong[0] })).await.expect(401);
            for wrong in wrong {
                broker.get_as(&wrong, "/v1/whoami").await.expect(401);
            }
        }
    };
    let working = async {
        for _ in 0..20 {
            broker.get("/v1/whoami").await.expect(200);
        }
    };
    tokio::join!(failing, working);
    assert_eq!(whoami(&broker, &[("cookie", &session(&broker, &operator).await)]).await, "operator");
    broker.get_as(&own, "/v1/whoami").await.expect(200);
    assert_eq!(broker.metric("levada_http_failed_logins_total").await, 300);
}

#[tokio::test]
async fn without_a_login_any_credential_passes_and_only_the_operator_turns_it_on() {
    let broker = Harness::start(|_| {}).await;
    for header in ["Bearer wrong", "Basic ?", "Digest a", "Bearer a.b.c"] {
        assert_eq!(whoami(&broker, &[("authorization", header)]).await, "anonymous");
    }
    let body = json!({ "principal": "a" });
    let operator = broker.node.operator_token().expose();
    broker.json(Method::POST, "/v1/tokens", &body).await.expect(401);
    assert_eq!(
        broker.get("/v1/login").await.json(),
        json!({ "required": false, "oidc": false, "tls": false, "warnings": [] })
    );
    broker.send(broker.request(Method::POST, "/v1/tokens").bearer_auth(operator).json(&body)).await.expect(201);
    assert_eq!(broker.get("/v1/login").await.json()["required"], true);
    broker.get("/v1/topics").await.expect(401);
}

async fn warning(broker: &Harness, headers: &[(&str, &str)]) -> Value {
    get_with(broker, "/v1/login", headers).await.expect(200).json()["warnings"][0]["code"].clone()
}

#[tokio::test]
async fn a_forwarded_request_needs_a_credential_unless_authentication_is_off() {
    let auto = Harness::start(|_| {}).await;
    let off = Harness::start(|options| options.auth = levada_node::LoginMode::Off).await;
    let operator = format!("Bearer {}", auto.node.operator_token().expose());
    for name in ["forwarded", "via", "x-forwarded-for", "X-Forwarded-Host", "x-real-ip", "cf-connecting-ip"] {
        let forwarded = (name, "192.0.2.1");
        for path in ["/v1/topics", "/metrics", "/subjects", "/v1/ws"] {
            let problem = get_with(&auto, path, &[forwarded]).await.expect(401).json();
            assert!(problem.to_string().contains("--auth=off"), "{problem}");
        }
        get_with(&auto, "/v1/topics", &[forwarded, ("authorization", "Bearer wrong")]).await.expect(401);
        get_with(&auto, "/v1/topics", &[forwarded, ("authorization", &operator)]).await.expect(200);
        get_with(&auto, "/readyz", &[forwarded]).await.expect(200);
        get_with(&off, "/v1/topics", &[forwarded]).await.expect(200);
        for (broker, is_required) in [(&auto, true), (&off, false)] {
            assert_eq!(get_with(broker, "/v1/login", &[forwarded]).await.expect(200).json()["required"], is_required);
        }
    }
    get_with(&auto, "/v1/topics", &[]).await.expect(200);
}

#[tokio::test]
async fn a_public_name_turns_the_login_on_and_an_open_or_unencrypted_broker_gets_a_warning() {
    assert_eq!(warning(&Harness::start(|_| {}).await, &[]).await, Value::Null);
    for (auth, status, expected) in
        [(levada_node::LoginMode::Auto, 401, Value::Null), (levada_node::LoginMode::Off, 200, json!("auth-off"))]
    {
        let named = Harness::start(|options| {
            (options.auth, options.server.public_url) = (auth, Some("https://broker.example.org".to_owned()));
        });
        let named = named.await;
        get_with(&named, "/v1/topics", &[]).await.expect(status);
        assert_eq!(warning(&named, &[]).await, expected);
    }

    for (auth, public_url, expected) in [
        (levada_node::LoginMode::Off, None, json!("auth-off")),
        (levada_node::LoginMode::Auto, None, json!("no-tls")),
        (levada_node::LoginMode::Auto, Some("https://broker.example.org"), Value::Null),
    ] {
        let broker = Harness::start(|options| {
            (options.auth, options.server.public_url) = (auth, public_url.map(str::to_owned));
            options.server.listen = "0.0.0.0:0".parse().expect("an address");
        });
        assert_eq!(warning(&broker.await, &[("via", "1.1 proxy")]).await, expected);
    }
}

#[tokio::test]
async fn with_a_login_any_host_is_served_unless_the_hosts_are_named() {
    for (hosts, status) in [(vec![], 200), (vec!["broker.example.org".to_owned()], 421)] {
        let broker = Secured::start(|options| options.server.allowed_hosts = hosts).await;
        broker.send(broker.request(Method::GET, "/v1/topics").header("host", "other.example.org")).await.expect(status);
    }
}
