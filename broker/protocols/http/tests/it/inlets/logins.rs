//! Signatures, secrets and tokens of senders, and the permissions and quotas of owners.

use aws_lc_rs::digest;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use levada_model::Clock;
use levada_model::limits::{INLET_AGE_MS_DEFAULT, INLET_DELIVERIES_LISTED_MAX};

use super::*;
use crate::bodies::gzip;
use crate::produce::{assert_says, column, count, read};
use crate::secured::Secured;

#[tokio::test]
async fn a_signature_covers_the_sent_bytes_and_a_recent_time() {
    const EVENT: &str = r#"{"id":"evt_1","type":"charge.succeeded"}"#;
    let broker = Secured::start(|_| {}).await;
    put(&broker, "a", json!({ "preset": "stripe", "secret": SECRET })).await.expect(201);
    let now = broker.clock.now().0 / 1_000;
    let age = INLET_AGE_MS_DEFAULT.cast_signed() / 1_000 + 2;
    let [old, right, early] =
        [now - age, now, now + age].map(|time| sign(SECRET, format!("{time}.{EVENT}").as_bytes()));
    for (header, body, words) in [
        (format!("t={now},v1={right}"), "{", "does not match"),
        (format!("t={now},v1={old}"), EVENT, "does not match"),
        (format!("t={now},v0={right},v1=,v1={}", &right[..62]), EVENT, "does not match"),
        (format!("v1={right}"), EVENT, "no time"),
        (format!("t={},v1={old},t={now}", now - age), EVENT, "max_age_ms"),
        (format!("t={},v1={early}", now + age), EVENT, "max_age_ms"),
    ] {
        assert_says(&deliver(&broker, "a", &[("stripe-signature", &header)], body).await.expect(401), words);
    }
    assert_says(&broker.json(Method::POST, "/in/a", &json!({})).await.expect(401), "no header stripe-signature");
    let header = format!("t={now},v1={old},v1={right}");
    assert_eq!(counts(deliver(&broker, "a/b?format=csv", &[("stripe-signature", &header)], EVENT).await), [1, 0, 0]);
    let headers = column(&broker, "t", "headers").await.to_string();
    assert!(headers.contains("evt_1") && headers.contains("charge.succeeded"), "{headers}");

    for (seconds, status) in [(now, 200), (now - age, 401)] {
        for zeros in ["000", "000000", "000000000"] {
            let signature = sign(SECRET, format!("{seconds}{zeros}.{EVENT}").as_bytes());
            let header = format!("t={seconds}{zeros}, v1={signature}");
            deliver(&broker, "a", &[("stripe-signature", &header)], EVENT).await.expect(status);
        }
    }

    let packed = gzip(EVENT.as_bytes());
    let header = format!("t={now},v1={}", sign(SECRET, &[format!("{now}.").as_bytes(), &packed].concat()));
    let request =
        broker.request(Method::POST, "/in/a").header("stripe-signature", header).header("content-encoding", "gzip");
    assert_eq!(counts(broker.send(request.body(packed)).await), [0, 1, 0]);
}

#[tokio::test]
async fn a_challenge_is_echoed_in_a_sandbox_and_not_stored() {
    const BODY: &str = r#"{"type":"url_verification","challenge":"<b>3e"}"#;
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    put(&broker, "a", json!({ "preset": "slack", "secret": SECRET })).await.expect(201);
    assert_eq!(deliver(&broker, "a", &[], BODY).await.expect(200).body, "<b>3e");
    assert_eq!(deliver(&broker, "a", &[], "ssl_check=1&token=legacy").await.expect(200).body, "");
    assert_eq!(broker.get("/v1/inlets").await.json()["inlets"][0].get("health"), None);
    deliver(&broker, "a", &[("x-slack-signature", "v0=00")], BODY).await.expect(401);
    deliver(&broker, "a", &[], r#"{"text":"&ssl_check=1&"}"#).await.expect(401);
    let time = (broker.clock.now().0 / 1_000).to_string();
    let signature = format!("v0={}", sign(SECRET, format!("v0:{time}:{BODY}").as_bytes()));
    let answer =
        deliver(&broker, "a", &[("x-slack-signature", &signature), ("x-slack-request-timestamp", &time)], BODY).await;
    assert_eq!(answer.body, "<b>3e");
    let headers = ["content-type", "x-content-type-options", "content-security-policy"].map(|name| answer.header(name));
    assert_eq!(headers, ["text/plain; charset=utf-8", "nosniff", "sandbox; default-src 'none'"]);

    let challenge = json!({ "when": "query:mode", "expected": "subscribe", "echo": "query:text" });
    put(&broker, "b", json!({ "secret": SECRET, "secret_in": ["query:token"], "challenge": challenge }))
        .await
        .expect(201);
    assert_eq!(broker.get(&format!("/in/b?token={SECRET}&mode=subscribe&text=a+b")).await.body, "a b");
    broker.get("/in/b?token=wrong&mode=subscribe&text=a").await.expect(401);
    put(&broker, "c", json!({ "preset": "github", "secret": SECRET, "challenge": challenge })).await.expect(201);
    assert_eq!(broker.get("/in/c?mode=subscribe&text=a").await.expect(200).body, "a");
    broker.get("/in/c?mode=other&text=a").await.expect(401);
    assert_eq!(count(&broker, "t").await, 0);
}

#[tokio::test]
async fn a_test_of_the_address_needs_the_secret_and_a_get_with_data_is_not_lost() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "a", json!({ "secret": "s", "secret_in": ["path", "query:key"] })).await.expect(201);
    for method in [Method::GET, Method::HEAD] {
        for (path, status) in [("/in/a/s", 200), ("/in/a?key=s", 200), ("/in/a/wrong", 401)] {
            harness.send(harness.request(method.clone(), path)).await.expect(status);
        }
    }
    assert_eq!(counts(harness.get("/in/a/s").await), [0, 0, 0]);
    assert_eq!(harness.get("/v1/inlets").await.json()["inlets"][0]["health"]["status"], 401);
    assert_eq!(counts(harness.get("/in/a/s?Body=tea").await), [0, 0, 1]);
}

#[tokio::test]
async fn only_an_inlet_with_a_secret_accepts_any_host_and_origin() {
    for hosts in [vec![], vec!["localhost".to_owned()]] {
        let harness = Harness::start(|options| options.server.allowed_hosts = hosts).await;
        put(&harness, "secret", json!({ "secret": "s" })).await.expect(201);
        put(&harness, "open", json!({})).await.expect(201);
        for (header, refusal) in [(("host", "tunnel.example"), 421), (("origin", "https://other.example"), 403)] {
            for (path, status) in [("secret/s", 200), ("secret/wrong", 401), ("open", refusal), ("absent", refusal)] {
                deliver(&harness, path, &[header], "1").await.expect(status);
            }
        }
        let through_tunnel = [("host", "tunnel.example"), ("x-forwarded-for", "192.0.2.1")];
        deliver(&harness, "secret/s", &through_tunnel, "1").await.expect(200);
        harness.send(harness.request(Method::GET, "/v1/inlets").header("host", "tunnel.example")).await.expect(421);
        deliver(&harness, "open", &[("x-forwarded-for", "192.0.2.1")], "1").await.expect(401);
    }
}

#[tokio::test]
async fn an_image_on_another_sites_page_stores_nothing_in_an_inlet_without_a_secret() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "open", json!({})).await.expect(201);
    for method in [Method::GET, Method::HEAD] {
        for site in ["cross-site", "same-site"] {
            let image = harness.request(method.clone(), "/in/open?a=1").header("sec-fetch-site", site);
            assert_eq!(harness.send(image).await.status, 403, "{method} from {site}");
        }
    }
    assert_eq!(harness.get("/v1/inlets/open/deliveries").await.expect(200).json()["deliveries"], json!([]));
    harness.get("/in/open?a=1").await.expect(200);
}

#[tokio::test]
async fn a_signed_address_covers_the_body_whose_hash_it_has() {
    const BODY: &str = r#"{"a":1}"#;
    let harness = Harness::start(|_| {}).await;
    let hash = digest::digest(&digest::SHA256, BODY.as_bytes());
    let hash: String = hash.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    for (name, template, body, status) in
        [("a", "{url}{fields}", BODY, 200), ("b", "{url}{fields}", "", 401), ("c", "{fields}", BODY, 401)]
    {
        let signature = json!({ "header": "x-signature", "template": template });
        put(&harness, name, json!({ "secret": SECRET, "signature": signature })).await.expect(201);
        let path = format!("{name}?bodySHA256={hash}");
        let signed = template.replace("{url}", &format!("https://tunnel.example/in/{path}")).replace("{fields}", "");
        let signature = sign(SECRET, signed.as_bytes());
        let headers = [("host", "tunnel.example"), ("x-forwarded-proto", "https"), ("x-signature", &signature)];
        deliver(&harness, &path, &headers, body).await.expect(status);
    }
}

#[tokio::test]
async fn an_address_is_signed_with_or_without_its_port() {
    let harness = Harness::start(|_| {}).await;
    let signature = json!({ "header": "x-signature", "template": "{url}{fields}" });
    put(&harness, "sms", json!({ "secret": SECRET, "signature": signature })).await.expect(201);
    for (scheme, host, signed_host, status) in [
        ("https", "tunnel.example:8443", "tunnel.example:8443", 200),
        ("https", "tunnel.example:8443", "tunnel.example", 200),
        ("https", "tunnel.example:8443", "tunnel.example:443", 401),
        ("https", "tunnel.example", "tunnel.example:443", 200),
        ("https", "tunnel.example", "tunnel.example:80", 401),
        ("http", "tunnel.example", "tunnel.example:80", 200),
        ("http", "[::1]:8080", "[::1]", 200),
        ("http", "[::1]", "[::1]:80", 200),
    ] {
        let signature = sign(SECRET, format!("{scheme}://{signed_host}/in/sms?at=1:2Bodyhi").as_bytes());
        let form = ("content-type", "application/x-www-form-urlencoded");
        let headers = [("host", host), ("x-forwarded-proto", scheme), ("x-signature", &signature), form];
        let answer = deliver(&harness, "sms?at=1:2", &headers, "Body=hi").await;
        assert_eq!(answer.status, status, "{signed_host} at {scheme}://{host}");
    }
}

#[tokio::test]
async fn a_replaced_secret_is_valid_for_its_time() {
    let broker = Secured::start(|_| {}).await;
    for (mut document, wait_ms, valid) in [
        (json!({ "secret": "a" }), 0, "a"),
        (json!({ "secret": "b", "old_secret_ms": 1_000 }), 999, "ab"),
        (json!({ "secret": "b" }), 1, "b"),
        (json!({ "secret": "c" }), 3_600_000, "bc"),
        (json!({ "old_secret_ms": 0 }), 0, "c"),
    ] {
        document["preset"] = json!("github");
        assert!(put(&broker, "a", document).await.status.is_success());
        broker.clock.advance(wait_ms);
        for secret in ["a", "b", "c"] {
            deliver_signed(&broker, "a", secret, "1", "{}").await.expect(if valid.contains(secret) {
                200
            } else {
                401
            });
        }
    }
}

#[tokio::test]
async fn no_record_letter_or_description_has_a_credential() {
    let broker = Secured::start(|_| {}).await;
    let places = ["authorization", "path", "header:x-key", "query:key", "body:/key"];
    let options = json!({ "keep_headers": "authorization,cookie,x-key,x-original-uri,x-hub-signature,x-plain" });
    put(&broker, "a", json!({ "secret": SECRET, "secret_in": places, "options": options })).await.expect(201);
    let [user, password] =
        [format!("{SECRET}:"), format!("me:{SECRET}")].map(|pair| format!("Basic {}", BASE64_STANDARD.encode(pair)));
    let in_path = format!("a/{SECRET}/more");
    let in_query = format!("a?key={SECRET}");
    let in_body = format!(r#"{{"key" : "{SECRET}"}}"#);
    for (path, header, body) in [
        ("a", ("authorization", &*format!("Bearer {SECRET}")), "1"),
        ("a", ("authorization", &*user), "2"),
        ("a", ("authorization", &*password), "3"),
        ("a", ("x-key", SECRET), in_body.trim_end_matches('}')),
        (&*in_path, ("x-original-uri", &*in_path), "4"),
        (&*in_query, ("x-original-uri", &*in_query), "5"),
        ("a", ("x-plain", "kept"), &*in_body),
    ] {
        deliver(&broker, path, &[header, ("cookie", SECRET), ("x-hub-signature", SECRET)], body).await.expect(200);
    }
    deliver(&broker, "a/wrong?key=", &[("cookie", SECRET), ("authorization", "Basic Og==")], "6").await.expect(401);
    let seen = json!([
        read(&broker, "t", 0, "").await,
        read(&broker, "t.dead-letter", 0, "").await,
        broker.get("/v1/inlets").await.json(),
        broker.get("/v1/inlets/a/deliveries").await.json(),
    ]);
    let seen = seen.to_string();
    assert!(seen.contains("kept") && !seen.contains(SECRET) && !seen.contains("Basic"), "{seen}");
}

#[tokio::test]
async fn an_inlet_without_a_secret_needs_a_token_for_its_topic_and_takes_no_ticket_or_cookie() {
    let broker = Secured::start(|_| {}).await;
    put(&broker, "a", json!({})).await.expect(201);
    let token = broker.token("ada").await.secret;
    broker.json_as(&token, Method::POST, "/in/a", &json!(1)).await.expect(403);
    broker.get_as(&token, "/v1/inlets/a").await.expect(404);
    broker.grant("ada", "develop", "t").await;
    broker.json_as(&token, Method::POST, "/in/a", &json!(1)).await.expect(200);
    let writes = json!({ "subject": "ana", "writes": { "t": { "key": "ana" } } });
    let issued = broker.json_as(&token, Method::POST, "/v1/tickets", &writes).await.expect(201).json();
    broker.json_as(issued["ticket"].as_str().expect("text"), Method::POST, "/in/a", &json!(1)).await.expect(403);
    let origin = broker.url("");
    let login = broker.request_without_login(Method::POST, "/v1/session").header("origin", &origin);
    let session = broker.send(login.json(&json!({ "token": token }))).await;
    let (cookie, _) = session.header("set-cookie").split_once(';').expect("a session");
    deliver(&broker, "a", &[("cookie", cookie), ("origin", &origin)], "2").await.expect(401);
}

#[tokio::test]
async fn an_inlet_has_the_present_quotas_and_permissions_of_its_owner_and_strangers_use_none() {
    let broker = Secured::start(|_| {}).await;
    broker.grant("ada", "develop", "t").await;
    let document = json!({ "topic": "t", "preset": "github", "secret": SECRET });
    broker.json_as(&broker.token("ada").await.secret, Method::PUT, "/v1/inlets/a", &document).await.expect(201);
    broker.json(Method::PATCH, "/v1/quotas/ada", &json!({ "requests_per_second": 2 })).await.expect(200);
    for status in [200, 200, 429] {
        for _ in 0..INLET_DELIVERIES_LISTED_MAX {
            deliver_signed(&broker, "a", "wrong", "1", "{}").await.expect(401);
        }
        deliver_signed(&broker, "a", SECRET, "1", "{}").await.expect(status);
    }
    let listed = broker.get("/v1/inlets/a/deliveries").await.json();
    assert_eq!(listed["deliveries"].as_array().expect("a list").len(), 3 + INLET_DELIVERIES_LISTED_MAX);

    broker.json(Method::PATCH, "/v1/principals/ada", &json!({ "disabled": true })).await.expect(200);
    assert_eq!(deliver_signed(&broker, "a", SECRET, "2", "{}").await.expect(503).code(), "inlet-unavailable");
    assert_eq!(put(&broker, "a", document).await.json()["owner"], "operator");
    assert_eq!(counts(deliver_signed(&broker, "a", SECRET, "2", "{}").await), [1, 0, 0]);
}

#[tokio::test]
async fn a_compressed_body_without_its_header_has_an_id_and_loses_its_secret() {
    let harness = Harness::start(|_| {}).await;
    let document = json!({ "secret": SECRET, "secret_in": ["path", "body:/key"], "id": "body:/id" });
    put(&harness, "a", document).await.expect(201);
    for expected in [[1, 0, 0], [0, 1, 0]] {
        let body = gzip(json!({ "id": 1, "key": SECRET }).to_string().as_bytes());
        assert_eq!(
            counts(harness.send(harness.request(Method::POST, &format!("/in/a/{SECRET}")).body(body)).await),
            expected
        );
    }
    assert_eq!(column(&harness, "t", "value").await, json!([{ "id": 1, "key": "" }]));
}

#[tokio::test]
async fn a_secret_can_be_the_whole_header_or_the_whole_pair_of_basic() {
    let harness = Harness::start(|_| {}).await;
    let [pair, only_user] = ["me:word", "me:"].map(|pair| format!("Basic {}", BASE64_STANDARD.encode(pair)));
    for (name, secret, right, wrong) in [("a", "Key word", "Key word", "word"), ("b", "me:word", &pair, &only_user)] {
        put(&harness, name, json!({ "secret": secret })).await.expect(201);
        deliver(&harness, name, &[("authorization", right)], "1").await.expect(200);
        deliver(&harness, name, &[("authorization", wrong)], "1").await.expect(401);
    }
}

#[tokio::test]
async fn no_record_has_a_token_of_slack() {
    const FORM: &str = "application/x-www-form-urlencoded";
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    put(&broker, "a", json!({ "preset": "slack", "secret": SECRET })).await.expect(201);
    let time = (broker.clock.now().0 / 1_000).to_string();
    for (media, body) in [
        ("application/json", r#"{"event":{"token":"it stays"},"token": "legacy"}"#),
        ("application/json", r#"{"event":{"bot_access_token":"legacy","text":"it stays &ssl_check=1&"}}"#),
        (FORM, "token=legacy&text=it+stays"),
        (FORM, "payload=%7B%22bot_access_token%22%3A%22legacy%22%2C%22text%22%3A%22it+stays%22%7D"),
        (FORM, "payload=%7B%22token%22%3A%22legacy%22%2C%22text%22%3A%22it+stays%22%7D"),
    ] {
        let signature = format!("v0={}", sign(SECRET, format!("v0:{time}:{body}").as_bytes()));
        let headers =
            [("content-type", media), ("x-slack-signature", &*signature), ("x-slack-request-timestamp", &*time)];
        assert_eq!(deliver(&broker, "a", &headers, body).await.status, 200);
    }
    let seen = json!(read(&broker, "t", 0, "").await).to_string();
    assert_eq!(["it stays", "legacy"].map(|text| seen.matches(text).count()), [5, 0], "{seen}");
}

#[tokio::test]
async fn a_body_from_which_the_secret_cannot_be_removed_is_not_kept() {
    let broker = Secured::start(|_| {}).await;
    put(&broker, "a", json!({ "preset": "segment", "secret": SECRET })).await.expect(201);
    let text = json!({ "writeKey": SECRET }).to_string();
    let utf16 = crate::produce::utf16(&text);
    let packed = gzip(text.as_bytes());
    let cut = packed[..packed.len() - 4].to_vec();
    for (header, body, expected) in [
        ("x-plain", utf16, [1, 0, 0]),
        ("x-plain", gzip(&packed), [0, 0, 1]),
        ("x-cut", cut, [0, 0, 1]),
        ("ce-specversion", packed, [0, 0, 1]),
    ] {
        let request = broker.request_without_login(Method::POST, "/in/a").bearer_auth(SECRET);
        assert_eq!(counts(broker.send(request.header(header, "1.0").body(body)).await), expected, "{header}");
    }
    assert_eq!(read(&broker, "t", 0, "").await["records"][0]["value"], json!({ "writeKey": "" }));
    for offset in 0..3 {
        assert_eq!(crate::produce::raw_value(&broker, "t.dead-letter", 0, offset).await, b"");
    }
    let report = crate::redrive::redrive(&broker, "t.dead-letter", json!({})).await.expect(200).json();
    assert_eq!(crate::redrive::outcomes(&report), ["skipped"; 3]);
}
