//! Work whose owner has its permissions only from the groups of a company login.

use super::*;
use crate::queues::webhooks::Endpoint;

const LIFETIME_MS: i64 = 60_000;
const EXPIRED: &str = "its remembered groups have expired";
const SQL: &str = "CREATE STREAM shop (a INT); CREATE STREAM shop_copy AS SELECT a FROM shop";

async fn wait_for_text(broker: &Secured, path: &str, text: &str) {
    let what = format!("{path} has {text}");
    patiently(&what, async || broker.get(path).await.json().to_string().contains(text)).await;
}

#[tokio::test]
async fn a_query_a_webhook_and_an_inlet_wait_from_the_expiry_until_the_next_login() {
    let provider = Provider::start().await;
    let endpoint = Endpoint::start().await;
    let broker = Secured::start(|options| {
        options.jwt = Some(provider.jwt_settings());
        options.owner_groups_ms = Some(LIFETIME_MS.cast_unsigned());
        endpoint.allow(options);
    })
    .await;
    broker.grant("group:readers", "develop", "shop").await;
    let jwt = provider.jwt(&broker, 0);
    let statements = broker.request_as(&jwt, Method::POST, "/v1/sql").header("accept", "application/json");
    broker.send(statements.json(&json!({ "sql": SQL }))).await.expect(200);
    for (path, document) in [
        ("/v1/queues/shop_jobs", json!({ "topic": "shop" })),
        ("/v1/queues/shop_jobs/webhook", json!({ "url": endpoint.url() })),
        ("/v1/inlets/shop", json!({ "topic": "shop" })),
    ] {
        broker.json_as(&jwt, Method::PUT, path, &document).await.expect(201);
    }

    broker.advance(LIFETIME_MS).await;
    for path in ["/v1/processors/shop_copy", "/v1/queues/shop_jobs/webhook", "/v1/inlets/shop"] {
        wait_for_text(&broker, path, EXPIRED).await;
    }
    broker.json(Method::POST, "/in/shop", &json!({ "a": 1 })).await.expect(503);

    let caller = broker.get_as(&jwt, "/v1/whoami").await.json();
    assert_eq!(caller["owner_groups_expire_at"], broker.clock.now().0 + LIFETIME_MS);
    broker.json(Method::POST, "/in/shop", &json!({ "a": 2 })).await.expect(200);
    wait_for_text(&broker, "/v1/topics/shop_copy/records?from=earliest", r#"{"a":2}"#).await;
    let requests = r#"levada_webhook_requests_total{queue="shop_jobs"}"#;
    patiently("the webhook sends again", async || broker.metric(requests).await > 0).await;
}
