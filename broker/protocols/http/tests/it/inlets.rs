//! Inlets. Not here: decoders and clusters (the tests of the program), and the libraries of the presets' makers
//! (`.ci/presets`).

mod context;
mod documents;
mod hang_ups;
mod letters;
mod logins;
mod repeats;

use aws_lc_rs::hmac;
use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};

const SECRET: &str = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX";

/// Stores the inlet `name` for the topic `t`.
pub(crate) async fn put(harness: &Harness, name: &str, mut document: Value) -> Answer {
    document["topic"] = json!("t");
    harness.json(Method::PUT, &format!("/v1/inlets/{name}"), &document).await
}

/// Posts to `/in/PATH`, without a token.
async fn deliver(harness: &Harness, path: &str, headers: &[(&str, &str)], body: &str) -> Answer {
    let request = harness.request_without_login(Method::POST, &format!("/in/{path}")).body(body.to_owned());
    harness.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await
}

/// Posts as GitHub does.
async fn deliver_signed(harness: &Harness, path: &str, secret: &str, id: &str, body: &str) -> Answer {
    let signature = format!("sha256={}", sign(secret, body.as_bytes()));
    deliver(harness, path, &[("x-hub-signature-256", &signature), ("x-github-delivery", id)], body).await
}

fn sign(secret: &str, bytes: &[u8]) -> String {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), bytes);
    tag.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The stored values, the repeated values and the dead letters of a successful delivery.
#[track_caller]
fn counts(answer: Answer) -> [u64; 3] {
    let counts = answer.expect(200).json();
    ["stored", "repeated", "dead_letters"].map(|name| counts[name].as_u64().expect("a count"))
}
