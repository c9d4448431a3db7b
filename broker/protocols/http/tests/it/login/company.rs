//! Company logins: JWTs, and OpenID Connect with a small provider.

mod owners;

use std::collections::BTreeMap;
use std::sync::Arc;

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::Method;
use levada_access::{JwtAlgorithm, JwtIssuer, JwtRules, Secret, UserClaims};
use levada_engine::Presented;
use levada_harness::patiently;
use levada_http::OidcOptions;
use levada_model::{Clock, RequestSource};
use levada_node::{JwtSettings, ServerOptions};
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use reqwest::Url;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::{bearer, cookie_of, get_with, whoami};
use crate::contract::Contract;
use crate::harness::Answer;
use crate::secured::{Secured, Token};

const CALLBACK: &str = "/v1/session/oidc/callback";

fn pair(seed: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).expect("any seed is a key")
}

fn jwks(seed: u8) -> Value {
    let x = BASE64_URL_SAFE_NO_PAD.encode(pair(seed).public_key());
    json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "kid": seed.to_string(), "x": x }] })
}

fn sign(seed: u8, alg: &str, claims: &Value) -> String {
    let header = json!({ "alg": alg, "kid": seed.to_string() });
    let message = [&header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    let signature =
        if alg == "none" { String::new() } else { BASE64_URL_SAFE_NO_PAD.encode(pair(seed).sign(message.as_bytes())) };
    format!("{message}.{signature}")
}

/// Claims that are valid for five minutes. The members of `more` replace others.
fn claims(broker: &Secured, issuer: &str, more: &Value) -> Value {
    let exp = broker.clock.now().0 / 1000 + 300;
    let mut claims = json!({ "iss": issuer, "aud": "levada", "sub": "ada", "exp": exp, "groups": ["readers"] });
    claims.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
    claims
}

async fn start_with_jwts() -> Secured {
    let [issuer, audience] = ["issuer", "levada"].map(str::to_owned);
    let rules = JwtRules { issuer, audience, algorithms: JwtAlgorithm::ALL.into(), claims: UserClaims::default() };
    let issuer = Arc::new(JwtIssuer::new(jwks(1).to_string().as_bytes(), rules).expect("a key set"));
    Secured::start_under(Arc::new(Contract::load()), |_| {}, |engine| engine.access.jwt = Some(issuer)).await
}

/// Pulsar CVE-2021-22160: a JWT with `alg: none` was accepted.
#[tokio::test]
async fn a_jwt_counts_only_with_its_signature_and_until_it_expires() {
    let broker = start_with_jwts().await;
    broker.topic("t").await;
    broker.grant("group:readers", "consume", "t").await;
    let claims = claims(&broker, "issuer", &json!({}));
    for (seed, alg, status) in [(1, "none", 401), (2, "EdDSA", 401), (1, "EdDSA", 200)] {
        broker.get_as(&sign(seed, alg, &claims), "/v1/topics/t/records").await.expect(status);
    }
    broker.advance(300_000).await;
    broker.get_as(&sign(1, "EdDSA", &claims), "/v1/topics/t/records").await.expect(401);
}

/// Grafana CVE-2023-3128: an e-mail address, which any user could set, identified the account.
#[tokio::test]
async fn a_jwt_has_only_the_grants_of_its_sub() {
    let broker = start_with_jwts().await;
    broker.grant("jwt:ada@example.org", "admin", "").await;
    broker.grant("ada", "admin", "").await;
    for sub in ["ada", "operator"] {
        let more = json!({ "sub": sub, "email": "ada@example.org", "preferred_username": "ada@example.org" });
        let jwt = sign(1, "EdDSA", &claims(&broker, "issuer", &more));
        assert_eq!(whoami(&broker, &[("authorization", &bearer(&jwt))]).await, format!("jwt:{sub}"));
        broker.get_as(&jwt, "/v1/principals").await.expect(403);
    }
}

/// A provider without pages: the test tells it who has logged in.
struct Provider {
    issuer: String,
    state: Arc<Mutex<ProviderState>>,
    _serving: JoinSet<()>,
}

#[derive(Default)]
struct ProviderState {
    discovery: Value,
    seed: u8,
    /// For each unused code, the query with which the login began and the ID token.
    codes: BTreeMap<String, (BTreeMap<String, String>, String)>,
    discoveries: usize,
    key_requests: usize,
    is_down: bool,
    /// The response of `UserInfo`; none: it fails.
    user_info: Option<Value>,
}

/// A login that a browser has begun.
struct Attempt {
    cookie: String,
    query: BTreeMap<String, String>,
}

impl Provider {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let issuer = format!("http://{}", listener.local_addr().expect("an address"));
        let discovery = json!({
            "issuer": issuer, "authorization_endpoint": format!("{issuer}/login?tenant=1"),
            "token_endpoint": format!("{issuer}/token"), "jwks_uri": format!("{issuer}/keys"),
            "userinfo_endpoint": format!("{issuer}/me"),
        });
        let state = Arc::new(Mutex::new(ProviderState { discovery, ..ProviderState::default() }));
        let mut serving = JoinSet::new();
        serving.spawn(serve(listener, Arc::clone(&state)));
        Self { issuer, state, _serving: serving }
    }

    async fn start_broker(&self, contract: Arc<Contract>) -> Secured {
        let oidc = Some(options(&self.issuer));
        Secured::start_under(contract, |options| options.server.oidc = oidc, |_| {}).await
    }

    fn jwt_settings(&self) -> JwtSettings {
        let rules = JwtRules {
            issuer: self.issuer.clone(),
            audience: "levada".to_owned(),
            algorithms: JwtAlgorithm::ALL.into(),
            claims: UserClaims::default(),
        };
        JwtSettings { keys: format!("{}/keys", self.issuer).into(), rules }
    }

    fn jwt(&self, broker: &Secured, seed: u8) -> String {
        sign(seed, "EdDSA", &claims(broker, &self.issuer, &json!({})))
    }

    /// Lets the user log in, and returns the path to which the provider redirects.
    fn approve(&self, broker: &Secured, attempt: &Attempt, more: &Value) -> String {
        let mut claims = claims(broker, &self.issuer, more);
        claims.as_object_mut().expect("an object").entry("nonce").or_insert(json!(attempt.query["nonce"]));
        let mut state = self.state.lock();
        let code = format!("code-{}", attempt.query["nonce"]);
        let id_token = sign(state.seed, "EdDSA", &claims);
        state.codes.insert(code.clone(), (attempt.query.clone(), id_token));
        format!("{CALLBACK}?code={code}&state={}&session_state=1", attempt.query["state"])
    }

    /// A whole login; returns the last response of the broker.
    async fn log_in(&self, broker: &Secured, more: &Value) -> Answer {
        let attempt = begin(broker).await;
        get_with(broker, &self.approve(broker, &attempt, more), &[("cookie", &attempt.cookie)]).await.expect(303)
    }
}

impl ProviderState {
    fn respond(&mut self, head: &str, body: &str) -> (u16, Value) {
        if head.starts_with("GET /.well-known/openid-configuration ") {
            self.discoveries += 1;
            return (200, self.discovery.clone());
        }
        if head.starts_with("GET /keys ") {
            self.key_requests += 1;
            return if self.is_down { (503, Value::Null) } else { (200, jwks(self.seed)) };
        }
        if head.starts_with("GET /me ") {
            assert!(head.contains("Bearer access"), "{head}");
            return self.user_info.clone().map_or((500, Value::Null), |info| (200, info));
        }
        let form = query_of(&format!("http://form.test/?{body}"));
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(&form["code_verifier"]));
        let is_client = head.contains(&format!("Basic {}", BASE64_STANDARD.encode("levada:s%2Bcret")));
        match self.codes.remove(&form["code"]) {
            Some((query, id_token))
                if is_client
                    && query["code_challenge"] == challenge
                    && query["redirect_uri"] == form["redirect_uri"] =>
            {
                (200, json!({ "id_token": id_token, "access_token": "access" }))
            }
            _ => (400, json!({ "error": "invalid_grant" })),
        }
    }
}

async fn serve(listener: TcpListener, state: Arc<Mutex<ProviderState>>) {
    loop {
        let mut stream = BufReader::new(listener.accept().await.expect("a connection").0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.expect("a line") > "\r\n".len() {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = String::new();
        (&mut stream).take(length.unwrap_or(0)).read_to_string(&mut body).await.expect("a body");
        let (status, json) = state.lock().respond(&head, &body);
        // The broker does not read all of a response that is too large.
        let _ = stream.write_all(format!("HTTP/1.1 {status} \r\nconnection: close\r\n\r\n{json}").as_bytes()).await;
    }
}

fn options(issuer: &str) -> OidcOptions {
    let [issuer, client_id, secret] = [issuer, "levada", "s+cret"].map(str::to_owned);
    OidcOptions {
        issuer,
        client_id,
        client_secret: Some(Secret::new(secret)),
        scopes: None,
        claims: UserClaims::default(),
    }
}

fn query_of(url: &str) -> BTreeMap<String, String> {
    Url::parse(url).expect("a URL").query_pairs().into_owned().collect()
}

async fn begin(broker: &Secured) -> Attempt {
    let answer = get_with(broker, "/v1/session/oidc", &[]).await.expect(303);
    assert!(answer.header("set-cookie").ends_with("; Max-Age=600; Path=/; HttpOnly; SameSite=Lax"), "{answer:?}");
    Attempt { cookie: cookie_of(&answer), query: query_of(answer.header("location")) }
}

#[track_caller]
fn assert_shows(answer: &Answer, words: &str) {
    let error = answer
        .header("location")
        .strip_prefix("/#login-error=")
        .map(|error| percent_decode_str(error).decode_utf8_lossy());
    assert!(
        error.is_some_and(|error| error.contains(words)) && answer.header("set-cookie").is_empty(),
        "{words}: {answer:?}"
    );
}

/// A company login ends in a session that outlives the ID token. The scenario of the contract calls it.
pub(crate) async fn log_in_through_a_provider(contract: Arc<Contract>) {
    let provider = Provider::start().await;
    let broker = provider.start_broker(contract).await;
    assert_eq!(broker.get("/v1/login").await.json()["oidc"], true);
    let query = begin(&broker).await.query;
    let sent =
        ["tenant", "response_type", "scope", "code_challenge_method", "redirect_uri"].map(|name| query[name].as_str());
    assert_eq!(sent, ["1", "code", "openid", "S256", &broker.url(CALLBACK)]);
    let done = provider.log_in(&broker, &json!({})).await;
    assert_eq!(done.header("location"), "/");
    broker.advance(3_600_000).await;
    let caller = get_with(&broker, "/v1/whoami", &[("cookie", &cookie_of(&done))]).await.expect(200).json();
    assert_eq!((&caller["principal"], &caller["groups"]), (&json!("jwt:ada"), &json!(["readers"])));
}

#[tokio::test]
async fn only_the_browser_that_has_begun_a_login_finishes_it_and_only_once() {
    let provider = Provider::start().await;
    let broker = provider.start_broker(Arc::new(Contract::load())).await;
    let own = begin(&broker).await;
    let other = begin(&broker).await;
    let callback = provider.approve(&broker, &own, &json!({}));
    let cookie = [("cookie", own.cookie.as_str())];
    assert_shows(&get_with(&broker, &callback, &[]).await, "has not begun the login");
    assert_shows(&get_with(&broker, &callback, &[("cookie", &other.cookie)]).await, "has not begun the login");
    assert_shows(&get_with(&broker, &format!("{callback}&iss=other"), &cookie).await, "another provider");
    let declined = format!("{CALLBACK}?state={}&error=access_denied", own.query["state"]);
    assert_shows(&get_with(&broker, &declined, &cookie).await, "not logged you in: \"access_denied\"");
    assert_eq!(get_with(&broker, &callback, &cookie).await.header("location"), "/");
    assert_shows(&get_with(&broker, &callback, &cookie).await, "status 400 (\"invalid_grant\")");

    let stolen = provider.approve(&broker, &own, &json!({})).replace(&own.query["state"], &other.query["state"]);
    assert_shows(&get_with(&broker, &stolen, &[("cookie", &other.cookie)]).await, "invalid_grant");
    for (more, words) in [
        (json!({ "nonce": "other" }), "its nonce"),
        (json!({ "aud": "other" }), "its aud"),
        (json!({ "iss": "other" }), "its iss"),
        (json!({ "exp": 1 }), "has expired"),
    ] {
        assert_shows(&provider.log_in(&broker, &more).await, words);
    }
    broker.json(Method::PATCH, "/v1/principals/jwt:ada", &json!({ "disabled": true })).await.expect(200);
    assert_shows(&provider.log_in(&broker, &json!({})).await, "is disabled");
    assert_eq!(provider.state.lock().discoveries, 1, "failures do not make the broker ask again at once");

    provider.state.lock().seed = 2;
    broker.clock.advance(5_000);
    assert_eq!(provider.log_in(&broker, &json!({ "sub": "bob" })).await.header("location"), "/", "it finds a new key");
}

#[tokio::test]
async fn a_provider_that_cannot_be_used_is_shown_and_asked_again_later() {
    let provider = Provider::start().await;
    let broker = provider.start_broker(Arc::new(Contract::load())).await;
    let right = provider.state.lock().discovery.clone();
    for (field, value, words) in [
        ("issuer", "https://other.test".to_owned(), "calls itself \"https://other.test\""),
        ("authorization_endpoint", "javascript:1".to_owned(), "no authorization_endpoint with https"),
        ("authorization_endpoint", "http://login.example.test".to_owned(), "no authorization_endpoint with https"),
        ("padding", "x".repeat(300_000), "more than 262144 bytes"),
    ] {
        provider.state.lock().discovery[field] = json!(value);
        assert_shows(&get_with(&broker, "/v1/session/oidc", &[]).await, words);
        provider.state.lock().discovery = right.clone();
        assert_shows(&get_with(&broker, "/v1/session/oidc", &[]).await, words);
        broker.clock.advance(5_000);
    }
    assert_eq!(provider.log_in(&broker, &json!({})).await.header("location"), "/");
}

#[tokio::test]
async fn the_options_name_the_scopes_and_the_claim_of_the_principal() {
    let provider = Provider::start().await;
    provider.state.lock().discovery["scopes_supported"] = json!(["openid", "profile", "groups"]);
    for (scopes, sent) in [
        (None, "openid groups"),
        (Some(&["openid"][..]), "openid"),
        (Some(&["profile", "email"]), "openid profile email"),
    ] {
        let scopes = scopes.map(|scopes| scopes.iter().copied().map(str::to_owned).collect());
        let claims = UserClaims { subject: "oid".to_owned(), ..UserClaims::default() };
        let oidc = Some(OidcOptions { scopes, claims, ..options(&provider.issuer) });
        let broker = Secured::start(|options| options.server.oidc = oidc).await;
        let attempt = begin(&broker).await;
        assert_eq!(attempt.query["scope"], sent);
        let declined = format!("{CALLBACK}?state={}&error=invalid_scope&error_description=no", attempt.query["state"]);
        assert_shows(&get_with(&broker, &declined, &[("cookie", &attempt.cookie)]).await, "--oidc-scopes");
        let cookie = cookie_of(&provider.log_in(&broker, &json!({ "oid": "7" })).await);
        assert_eq!(whoami(&broker, &[("cookie", &cookie)]).await, "jwt:7");
    }
}

#[tokio::test]
async fn user_info_adds_the_groups_and_the_name_that_the_id_token_lacks() {
    let provider = Provider::start().await;
    let broker = provider.start_broker(Arc::new(Contract::load())).await;
    let info = json!({ "sub": "ada", "groups": ["devs"], "email": "ada@example.org" });
    for (in_token, info, expected) in [
        (Value::Null, Some(&info), json!(["devs"])),
        (json!([]), Some(&info), json!([])),
        (Value::Null, None, json!([])),
    ] {
        provider.state.lock().user_info = info.cloned();
        let cookie = cookie_of(&provider.log_in(&broker, &json!({ "groups": in_token })).await);
        assert_eq!(get_with(&broker, "/v1/whoami", &[("cookie", &cookie)]).await.json()["groups"], expected);
    }
    for other in [json!({ "sub": "bob", "groups": ["devs"] }), json!({ "groups": ["devs"] }), json!([])] {
        provider.state.lock().user_info = Some(other);
        assert_shows(&provider.log_in(&broker, &json!({ "groups": null })).await, "its sub is not that of");
    }
    broker.advance(0).await;
    patiently("the audit topic names the person", async || {
        let entries = broker.get("/v1/topics/__audit/records?from=earliest").await.body;
        String::from_utf8_lossy(&entries).contains("ada@example.org")
    })
    .await;
}

#[tokio::test]
async fn an_unknown_key_is_fetched_at_a_limited_rate_and_the_old_keys_stay_while_the_provider_is_down() {
    for (is_down, new_status, old_status) in [(false, 200, 401), (true, 401, 200)] {
        let provider = Provider::start().await;
        let broker = Secured::start(|options| options.jwt = Some(provider.jwt_settings())).await;
        let [old, new] = [0, 1].map(|seed| provider.jwt(&broker, seed));
        patiently("the broker has the keys", async || {
            broker.engine().authenticate(Presented::Bearer(&old), RequestSource::default()).is_ok()
        })
        .await;
        provider.state.lock().seed = 1;
        provider.state.lock().is_down = is_down;
        broker.get_as(&new, "/v1/whoami").await.expect(new_status);
        broker.get_as(&old, "/v1/whoami").await.expect(old_status);
        for seed in 2..22 {
            broker.get_as(&provider.jwt(&broker, seed), "/v1/whoami").await.expect(401);
        }
        assert!(provider.state.lock().key_requests < 10);
    }
}

#[tokio::test]
async fn the_token_of_a_company_login_has_its_groups_and_never_outlives_it() {
    let broker = start_with_jwts().await;
    let mut secret = sign(1, "EdDSA", &claims(&broker, "issuer", &json!({})));
    let own = json!({ "principal": "jwt:ada", "never_expires": true });
    for other in [json!({ "principal": "jwt:bob" }), json!({ "principal": "jwt:ada", "groups": ["admins"] })] {
        broker.json_as(&secret, Method::POST, "/v1/tokens", &other).await.expect(403);
    }
    broker.json(Method::POST, "/v1/tokens", &own).await.expect(422);
    let revoked = Token::of(&broker.json_as(&secret, Method::POST, "/v1/tokens", &own).await.expect(201));
    broker.send(broker.request_as(&secret, Method::DELETE, &format!("/v1/tokens/{}", revoked.id))).await.expect(204);
    broker.get_as(&revoked.secret, "/v1/whoami").await.expect(401);
    for _ in 0..2 {
        secret = Token::of(&broker.json_as(&secret, Method::POST, "/v1/tokens", &own).await.expect(201)).secret;
        assert_eq!(broker.get_as(&secret, "/v1/whoami").await.json()["groups"], json!(["readers"]));
        broker.advance(150_000).await;
    }
    broker.get_as(&secret, "/v1/whoami").await.expect(401);
}

#[tokio::test]
async fn a_credential_of_the_wrong_kind_or_length_gets_its_own_cause() {
    let broker = start_with_jwts().await;
    let long = sign(1, "EdDSA", &claims(&broker, "issuer", &json!({ "padding": "x".repeat(13_000) })));
    for (secret, words) in
        [(&*long, "too long; the limit is 16 KiB"), ("secret", "only with SCRAM"), ("my.secret", "only with SCRAM")]
    {
        let detail = super::detail(&broker.get_as(secret, "/v1/whoami").await.expect(401));
        assert!(detail.contains(words), "{detail}");
    }
}

#[test]
fn an_issuer_needs_https_and_a_public_url_has_no_path() {
    for issuer in ["https://login.example.test/realms/a", "http://localhost:1", "http://[::1]:1"] {
        ServerOptions { oidc: Some(options(issuer)), ..ServerOptions::default() }.check().expect(issuer);
    }
    for issuer in ["http://login.example.test", "login.example.test", "https://a.test/?b", "https://u:hidden@a.test"] {
        let error =
            ServerOptions { oidc: Some(options(issuer)), ..ServerOptions::default() }.check().expect_err(issuer);
        assert!(error.name == "--oidc-issuer" && !error.to_string().contains("hidden"), "{error}");
    }
    for url in ["", "broker.example.test", "ftp://a.test", "https://a.test/levada", "https://u@a.test"] {
        let error =
            ServerOptions { public_url: Some(url.to_owned()), ..ServerOptions::default() }.check().expect_err(url);
        assert_eq!(error.name, "--public-url");
    }
}
