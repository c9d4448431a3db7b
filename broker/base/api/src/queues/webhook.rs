//! The webhook of a queue. `Debug` and the errors of a body show neither its secret nor the values of its headers.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::strict::{self, secret_if_there, secret_text, unique_names, whole_if_there};
use crate::{Problem, ProcessorStep, SecretText};

/// The definition of a webhook, which posts the records of a queue to a URL.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"url": "https://example.com/orders", "concurrency": 8, "timeout_ms": 15000, "body": "value"}))]
pub struct PutWebhook {
    /// An `http` or `https` URL without credentials. It must be allowed by `--webhook-allow` or, with a `reply_topic`,
    /// by `--webhook-reply-allow`.
    pub url: String,
    /// Maximum number of concurrent requests, at most 256. Defaults to 8.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 256)]
    pub concurrency: Option<u32>,
    /// The timeout of each request, at most 300000. Defaults to 15000.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 300_000)]
    pub timeout_ms: Option<u64>,
    /// The steps that are applied to each record, as in a processor. Each output record becomes one request.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<ProcessorStep>,
    /// The body of each request. Defaults to `value`.
    #[serde(default)]
    pub body: WebhookBodyWord,
    /// An existing topic that receives a reply for each successful request, in the same transaction that accepts the
    /// record. A reply has the record's key, and a value such as `{"status":200,"body":{"city":"Porto"}}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply_topic: Option<String>,
    /// Whether each reply also has a `record` field, which holds the record before the steps, as a read returns it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reply_with_record: bool,
    /// HTTP statuses from 400 to 499 that are stored as replies instead of counting as failures, such as `[404]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reply_statuses: Vec<u16>,
    /// Additional headers for each request, such as `{"Authorization":"Bearer …"}` or a `Content-Type`. Their values
    /// are never returned in a response. If absent, an existing webhook keeps its headers, and the origin of its URL
    /// must then stay the same. `{}` removes the headers.
    // The schema is no map, because Java clients send `{}` for an absent map.
    #[serde(default, deserialize_with = "headers", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub headers: Option<BTreeMap<String, SecretText>>,
    /// The signing secret: `whsec_` followed by Base64. If absent, a new webhook gets a random secret, and an existing
    /// webhook keeps its secret.
    #[serde(default, deserialize_with = "secret_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub secret: Option<SecretText>,
}

impl PutWebhook {
    /// Reads a definition that a user has written.
    ///
    /// # Errors
    /// As [`strict::from_json`].
    pub fn from_body(body: &[u8]) -> Result<Self, Problem> {
        strict::from_json(body)
    }
}

/// The body of a webhook's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum WebhookBodyWord {
    /// The bytes of the value, as `application/json` if they are JSON.
    #[default]
    Value,
    /// The record, as reads return it.
    Record,
}

/// A webhook, which posts the records of a queue to a URL.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Webhook {
    /// The webhook's queue.
    pub queue: String,
    /// The principal that set the webhook's URL. The webhook runs with this principal's permissions.
    pub owner: String,
    /// The webhook's URL. A client without the `alter` permission on the queue sees only the origin.
    pub url: String,
    /// Maximum number of concurrent requests.
    pub concurrency: u32,
    /// The timeout of each request.
    pub timeout_ms: u64,
    /// The steps for each record.
    pub steps: Vec<ProcessorStep>,
    /// The body of each request.
    pub body: WebhookBodyWord,
    /// The topic that receives the webhook's replies; absent if replies are not stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reply_topic: Option<String>,
    /// True if each reply also includes the record; absent otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reply_with_record: bool,
    /// HTTP statuses from 400 to 499 that are stored as replies instead of counting as failures, such as `[404]`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reply_statuses: Vec<u16>,
    /// A warning that the replies flow back into the queue's own topic; absent if they do not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// The names of the additional headers; absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub header_names: Vec<String>,
    /// The signing secret. It is returned only in the response that generates it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub secret: Option<SecretText>,
    /// The last failure since the webhook's sender started; null if there was none.
    #[schema(required = true)]
    pub last_error: Option<WebhookFailure>,
}

/// A failure of a webhook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct WebhookFailure {
    /// When the failure occurred, in milliseconds since 1970.
    pub at: i64,
    /// What failed. It never includes any of the endpoint's response body.
    pub reason: String,
    /// Number of failures since the last success; 0 if the webhook works again.
    pub failures_in_a_row: u64,
}

fn headers<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<BTreeMap<String, SecretText>>, D::Error> {
    let headers = unique_names(deserializer)?.into_iter().map(|(name, value)| Ok((name, secret_text(value)?)));
    let headers = headers.collect::<Result<_, &str>>();
    headers.map(Some).map_err(|rule| D::Error::custom(format_args!("{rule} as the value of each header")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn neither_errors_nor_debug_show_a_secret_or_a_header() {
        for (field, pointer) in [
            (r#""secret":31415926"#, "/secret"),
            (r#""secret":["31415926"]"#, "/secret"),
            (r#""headers":"Authorization: 31415926""#, "/headers"),
            (r#""headers":[["Authorization","31415926"]]"#, "/headers"),
            (r#""headers":{"Authorization":31415926}"#, "/headers"),
        ] {
            let problem = from_json::<PutWebhook>(format!(r#"{{"url":"u",{field}}}"#).as_bytes()).expect_err(field);
            assert_eq!(problem.errors[0].pointer, pointer, "{problem:?}");
            assert!(!format!("{problem:?}").contains("31415926"), "{problem:?}");
        }
        let body = br#"{"url":"u","secret":"31415926","headers":{"Authorization":"31415926"}}"#;
        let webhook: PutWebhook = from_json(body).expect("valid");
        assert!(!format!("{webhook:?}").contains("31415926"), "{webhook:?}");
    }
}
