//! No secret reaches the log, an error, the metrics, the audit topic or the printed configuration.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures_util::{SinkExt as _, StreamExt as _};
use levada_access::Invitation;
use levada_harness::patiently;
use levada_kafka::TestClient;
use levada_kafka::messages::{sasl_authenticate, sasl_handshake};
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, Url};
use serde_json::json;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::tungstenite::{Error, Message};

use super::provider::Provider;
use super::start::JWT_FLAGS;
use super::{Broker, Home, JWT};
use crate::program::{http_client, run, write_file};

const OIDC_SECRET: &str = "the-brokers-own-secret-at-its-provider-7f3a9c1e5b";
const OIDC_CODE: &str = "what-the-provider-gives-to-the-browser-9b4e1d7c3a";
const CLUSTER_SECRET: &str = "what-all-nodes-of-this-cluster-share-2d8e6a4c0f";

/// RabbitMQ logged the `Authorization` header (CVE-2025-50200), and Grafana let a token in a URL leak (CVE-2023-1387).
#[tokio::test]
async fn no_secret_is_shown_after_every_kind_of_credential_was_sent_to_every_place() {
    let home = Home::new();
    let provider = Provider::start();
    write_file(&home.path("oidc-secret"), OIDC_SECRET);
    write_file(&home.path("cluster-secret"), CLUSTER_SECRET);
    let flags = format!(
        "--log-level=trace --kafka-listen=127.0.0.1:0 --cluster-secret-file=cluster-secret {JWT_FLAGS} \
         --oidc-issuer={} --oidc-client-id=levada --oidc-client-secret-file=oidc-secret --maintenance-interval-ms=2000",
        provider.issuer
    );
    let broker = home.start(&flags);
    broker.levada("topic create t").ok();
    broker.levada("grant everyone consume").ok();
    let token = broker.secret("token create a");
    let revoked = broker.secret("token create a");
    broker.levada(&format!("token revoke {revoked}")).ok();
    let first_link = broker.ready["login_link"].as_str().expect("a link");
    let session = broker.open_link(first_link).await;
    let cookie = session.headers()["set-cookie"].to_str().expect("text").split([';', '=']).collect::<Vec<_>>();
    let [cookie_name, session, ..] = cookie[..] else { panic!("a cookie") };
    let codes =
        [first_link, &broker.secret("login-link")].map(|link| link.rsplit('=').next().expect("a code").to_owned());
    let operator = home.read("levada-data/operator-token");
    let good = [&token, &revoked, operator.trim(), session, &codes[0], &codes[1], &broker.secret("ticket t"), JWT];

    let mut responses = Vec::new();
    for secret in good.into_iter().flat_map(|good| [good.to_owned(), good[..good.len() - 2].to_owned()]) {
        responses.extend(over_http(&broker, cookie_name, &secret).await);
        responses.push(over_websocket(&broker, &secret, &token).await);
        responses.push(over_websocket(&broker, &token, &secret).await);
        responses.push(over_kafka(&broker, "OAUTHBEARER", format!("n,,\x01auth=Bearer {secret}\x01\x01")).await);
        responses.push(over_kafka(&broker, "SCRAM-SHA-256", format!("n,,n={secret},r=nonce")).await);
        responses.push(over_kafka(&broker, "SCRAM-SHA-512", format!("\0a\0{secret}")).await);
    }
    let mut others = through_provider(&broker, &provider, &mut responses).await;
    let responses = responses.join("\n");
    // Each interface has accepted a secret, and has rejected one.
    for sign in ["HTTP 200", "HTTP 401", r#""type":"authenticated""#, "WebSocket 401", "Kafka 0", "Kafka 58"] {
        assert!(responses.contains(sign), "{sign}: {responses}");
    }

    let metrics = text(http_client().get(format!("{}/metrics", broker.url)).bearer_auth(operator.trim())).await;
    let printed = run(&mut home.serve(&format!("{flags} --print-config")), b"").ok();
    // The maintenance writes the sums of logins. A shutdown does so too, but does not wait for a slow disk.
    patiently("the last login is audited", async || broker.levada("audit --from earliest").out.contains("jwt:bob"))
        .await;
    let log = broker.stop();
    let broker = home.start("--log-level=trace");
    let (invitation, invited_logs) = invite_node(&broker);
    others.extend(invitation.into_iter().chain([OIDC_SECRET, CLUSTER_SECRET].map(str::to_owned)));
    for words in ["denied", "jwt:bob", "accept invited node"] {
        patiently(words, async || broker.levada("audit --from earliest").out.contains(words)).await;
    }
    let audit = broker.levada("audit --from earliest --output ndjson").ok();
    assert!(metrics.contains("levada_ready") && printed.contains("oidc-secret") && log.contains("/v1/whoami"));
    let log = log + &home.read("log") + &invited_logs;
    for (place, shown) in
        [("responses", responses), ("metrics", metrics), ("config", printed), ("log", log), ("audit", audit)]
    {
        for secret in good.into_iter().chain(others.iter().map(String::as_str)) {
            // The start of a token is its id, and that of a JWT or a ticket has only its claims.
            let parts =
                secret.as_bytes()[secret.len() - 42..].windows(12).map(|part| str::from_utf8(part).expect("ASCII"));
            let line = parts
                .into_iter()
                .find_map(|part| shown.contains(part).then(|| shown.lines().find(|line| line.contains(part))));
            assert_eq!(line.flatten(), None, "a secret is in the {place}");
        }
    }
}

/// A company login, and a second one with the used code. Returns their secrets.
async fn through_provider(broker: &Broker<'_>, provider: &Provider, responses: &mut Vec<String>) -> Vec<String> {
    let browser = reqwest::Client::builder().no_proxy().redirect(Policy::none()).build().expect("a client");
    let begun = browser.get(format!("{}/v1/session/oidc", broker.url)).send().await.expect("a response");
    let attempt = header(&begun, "set-cookie");
    let page = Url::parse(&header(&begun, "location")).expect("a URL");
    let [state, nonce] =
        ["state", "nonce"].map(|name| page.query_pairs().find(|(own, _)| own == name).expect(name).1.into_owned());
    let basic = BASE64_STANDARD.encode(format!("levada:{OIDC_SECRET}"));
    let mut secrets = vec![provider.approve(&nonce), attempt.clone(), OIDC_CODE.to_owned(), basic];
    for is_accepted in [true, false] {
        let callback = format!("{}/v1/session/oidc/callback?code={OIDC_CODE}&state={state}", broker.url);
        let response = browser.get(callback).header("cookie", &attempt).send().await.expect("a response");
        let location = header(&response, "location");
        assert!(if is_accepted { location == "/" } else { location.contains("invalid_grant") }, "{location}");
        if is_accepted {
            secrets.push(header(&response, "set-cookie"));
        }
        responses.push(location);
    }
    secrets
}

/// The value of a response header, without the attributes of a cookie.
fn header(response: &reqwest::Response, name: &str) -> String {
    response.headers()[name].to_str().expect("text").split(';').next().expect("a first part").to_owned()
}

/// Lets a node start with a damaged invitation, and then join with the whole one. Returns its secrets, and all that was
/// printed.
fn invite_node(broker: &Broker<'_>) -> ([String; 2], String) {
    let guest = Home::new();
    let written = broker.levada("cluster invite invitation");
    let text = broker.home.read("invitation");
    write_file(&guest.path("damaged"), &text[1..]);
    write_file(&guest.path("whole"), &text);
    let rejected = run(&mut guest.serve("--cluster-secret-file=damaged"), b"").failed(2);
    assert!(rejected.contains("the invitation is incomplete"), "{rejected}");
    let flags = "--log-level=trace --cluster-secret-file=whole";
    let config = run(&mut guest.serve(&format!("{flags} --print-config")), b"").ok();
    let log = guest.start(flags).stop();
    let secret = Invitation::parse(&text).expect("it is whole").expect("it is one").secret;
    let encoded = text.split('.').next().expect("a first part").to_owned();
    ([secret, encoded], [written.out, written.err, rejected, config, log].join("\n"))
}

/// Sends a secret to each place of a request that takes one, and to those where users put one by mistake.
async fn over_http(broker: &Broker<'_>, cookie_name: &str, secret: &str) -> Vec<String> {
    let http = http_client();
    let url = &broker.url;
    let whoami = format!("{url}/v1/whoami");
    let session = format!("{url}/v1/session");
    let mut responses = Vec::new();
    for request in [
        http.get(&whoami).bearer_auth(secret),
        http.get(&whoami).basic_auth("a", Some(secret)),
        http.get(&whoami).basic_auth(secret, Some("")),
        http.get(&whoami).header("authorization", secret),
        http.get(&whoami).header("cookie", format!("{cookie_name}={secret}")),
        http.get(&whoami).query(&[("access_token", secret)]),
        http.get(format!("{url}/v1/topics/t/records")).query(&[("ticket", secret)]),
        http.get(format!("{session}/oidc/callback")).query(&[("code", secret), ("state", secret)]),
        http.post(&session).header("origin", url).json(&json!({ "token": secret })),
        http.post(&session).header("origin", url).json(&json!({ "code": secret })),
        http.post(&session).header("origin", url).json(&json!({ "password": secret })),
        http.post(&session).header("origin", url).json(secret),
    ] {
        responses.push(text(request).await);
    }
    responses
}

/// The status and the body of the response.
async fn text(request: RequestBuilder) -> String {
    let response = request.send().await.expect("a response");
    format!("HTTP {} {}", response.status(), response.text().await.expect("a body"))
}

/// Logs in with one secret, and continues with another. Returns what the server has sent.
async fn over_websocket(broker: &Broker<'_>, first: &str, second: &str) -> String {
    let address = broker.url.trim_start_matches("http://");
    let mut request = format!("ws://{address}/v1/ws").into_client_request().expect("a URL");
    let protocols = format!("levada.v1, levada.token.{first}");
    request.headers_mut().insert("sec-websocket-protocol", protocols.parse().expect("a header"));
    match tokio_tungstenite::client_async(request, TcpStream::connect(address).await.expect("it listens")).await {
        Ok((mut socket, response)) => {
            let frame = json!({ "type": "authenticate", "id": 1, "token": second });
            socket.send(Message::text(frame.to_string())).await.expect("it is open");
            let frames: Vec<_> = socket
                .take(2)
                .map(|frame| frame.map(|message| message.to_string()).unwrap_or_default())
                .collect()
                .await;
            format!("WebSocket {:?} {}", response.headers(), frames.concat())
        }
        Err(Error::Http(response)) => {
            format!(
                "WebSocket {} {}",
                response.status(),
                String::from_utf8_lossy(response.body().as_deref().unwrap_or_default())
            )
        }
        Err(error) => panic!("{error}"),
    }
}

/// Sends the first message of an exchange of SASL. Returns the response.
async fn over_kafka(broker: &Broker<'_>, mechanism: &str, message: String) -> String {
    let address = serde_json::from_value(broker.ready["kafka_address"].clone()).expect("an address");
    let mut client = TestClient::connect(address).await;
    client.call(&sasl_handshake::Request { mechanism: mechanism.to_owned() }).await;
    let response = client.call(&sasl_authenticate::Request { auth_bytes: message.into() }).await;
    format!("Kafka {} {response:?}", response.error_code.0)
}
