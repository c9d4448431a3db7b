//! What an inlet costs: the processor time of a signed delivery, against `/values` with an idempotency key. Each
//! request has a new id.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering};

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER;
use levada_model::{Clock, SystemClock};
use serde_json::json;

use super::cases::{JSON, Setting, ask, create};
use super::security::print_cpu_time;
use crate::measuring::load::{self, RequestSource, request};
use crate::measuring::process::Server;

const CONNECTIONS: usize = 16;
pub(crate) const SECRET: &str = "whsec_bench";
const BODY_BYTES: usize = 1024;

#[derive(Clone, Copy)]
enum Sender {
    /// An event's id and type are in headers.
    GitHub,
    /// An event's id and type are in the body.
    Stripe,
    Values,
}

pub(crate) fn signed(setting: &Setting<'_>) {
    let server = Server::levada(&setting.fresh("inlets"));
    create(&server, "t", 1, "page-cache");
    for (preset, sender) in [("github", Sender::GitHub), ("stripe", Sender::Stripe)] {
        let document = json!({ "topic": "t", "preset": preset, "secret": SECRET }).to_string();
        ask(&server, &request("PUT", &format!("/v1/inlets/{preset}"), &[JSON], document.as_bytes()));
        let rounds = (0..setting.rounds).map(|_| {
            [sender, Sender::Values].map(|sender| {
                let sources = (0..CONNECTIONS).map(|_| Box::new(sender) as Box<dyn RequestSource>);
                load::run_sources(&server, sources.collect(), setting.duration)
            })
        });
        let what = format!("a signed delivery of 1 KiB, preset {preset}");
        print_cpu_time(&what, "/values with an idempotency key", &rounds.collect::<Vec<_>>());
    }
}

impl RequestSource for Sender {
    fn next(&mut self) -> Cow<'_, [u8]> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let id = format!("evt_{:024}", COUNT.fetch_add(1, Ordering::Relaxed));
        let items = r#"{"sku":"tea-green-100g","quantity":2,"amount":1999},"#.repeat(17);
        let start = format!(r#"{{"id":"{id}","type":"order.paid","items":[{items}null],"note":""#);
        let body = format!("{start:x<width$}\"}}", width = BODY_BYTES - 2);
        Cow::Owned(match self {
            Self::GitHub => {
                let signature = format!("sha256={}", sign(&body));
                let headers = [
                    JSON,
                    ("X-Hub-Signature-256", &*signature),
                    ("X-GitHub-Delivery", &*id),
                    ("X-GitHub-Event", "push"),
                ];
                request("POST", "/in/github", &headers, body.as_bytes())
            }
            Self::Stripe => {
                let time = SystemClock.now().0 / 1_000;
                let signature = format!("t={time},v1={}", sign(&format!("{time}.{body}")));
                request("POST", "/in/stripe", &[JSON, ("Stripe-Signature", &signature)], body.as_bytes())
            }
            Self::Values => request("POST", "/v1/topics/t/values", &[JSON, ("Idempotency-Key", &id)], body.as_bytes()),
        })
    }

    fn answered(&mut self, body: &[u8]) -> bool {
        assert!(matches!(self, Self::Values) || body.starts_with(br#"{"stored":1,"#), "each delivery is new and valid");
        true
    }
}

pub(crate) fn sign(text: &str) -> String {
    HEXLOWER.encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), text.as_bytes()).as_ref())
}
