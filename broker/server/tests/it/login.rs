//! The login of requests: which credentials count where, and the routes that manage them.

use http::Method;
use serde_json::json;

use crate::secured::Secured;

#[tokio::test]
async fn a_token_has_the_permissions_of_its_principal_until_it_expires_or_is_revoked() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("telemetry.a").await;
    let (first, second) = (broker.token("sensor").await, broker.token("sensor").await);
    let (path, records) = ("/v1/topics/telemetry.a/records", json!({ "records": [{ "value": 1 }] }));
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
