//! What a request says around its values, such as who has sent them, becomes headers.

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::*;
use crate::produce::{assert_says, column};

#[tokio::test]
async fn each_value_gets_the_members_of_its_own_envelope() {
    const PATH: &str = "/v1/topics/t/values?values_pointer=/streams/*/values";
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let streams = json!([{ "values": [1, 2], "stream": { "app": "a" } }, { "values": [3] }]);
    let body = json!([{ "streams": streams, "host": "x" }, { "streams": [{ "stream": 7, "values": [4] }] }]);
    harness.json(Method::POST, &format!("{PATH}&keep_members=/host,/streams/*/stream"), &body).await.expect(200);
    assert_eq!(column(&harness, "t", "value").await, json!([1, 2, 3, 4]));
    let both = json!([["host", "x"], ["stream", r#"{"app":"a"}"#]]);
    assert_eq!(column(&harness, "t", "headers").await, json!([both, both, [["host", "x"]], [["stream", "7"]]]));

    for (path, members, words) in [
        (PATH, "host", "JSON pointers"),
        (PATH, "/streams", "beside the path"),
        (PATH, "/other/*/stream", "beside the path"),
        (PATH, "/stream,/streams/*/stream", "different last names"),
        ("/v1/topics/t/values?format=json", "/host", "values_pointer"),
    ] {
        let answer = harness.json(Method::POST, &format!("{path}&keep_members={members}"), &body).await;
        assert_says(&answer.expect(400), words);
    }
}

#[tokio::test]
async fn the_presets_keep_their_context_in_headers_beside_the_options_of_the_user() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let options = json!({ "keep_members": "/sentAt" });
    put(&harness, "segment", json!({ "preset": "segment", "secret": SECRET, "options": options })).await.expect(201);
    let batch = json!({ "writeKey": SECRET, "batch": [{ "n": 1 }], "context": { "app": "till" }, "sentAt": "now" });
    deliver(&harness, "segment", &[], &batch.to_string()).await.expect(200);
    let single = json!({ "n": 2, "context": {} });
    deliver(&harness, "segment", &[("authorization", SECRET)], &single.to_string()).await.expect(200);

    let options = json!({ "keep_headers": "x-own" });
    put(&harness, "shop", json!({ "preset": "shopify", "secret": SECRET, "options": options })).await.expect(201);
    let signature = BASE64_STANDARD.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), b"3"));
    let headers = [("x-shopify-shop-domain", "a.example"), ("x-own", "1"), ("x-shopify-hmac-sha256", &signature)];
    deliver(&harness, "shop", &headers, "3").await.expect(200);

    assert_eq!(column(&harness, "t", "value").await, json!([{ "n": 1 }, single, 3]));
    let of_batch = json!([["context", r#"{"app":"till"}"#], ["sentAt", "now"]]);
    let of_shop = json!([["x-shopify-shop-domain", "a.example"], ["x-own", "1"]]);
    assert_eq!(column(&harness, "t", "headers").await, json!([of_batch, [], of_shop]));
}
